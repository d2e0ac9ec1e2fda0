//! The run's clock, and that of the machine.

use std::time::{Duration, Instant, SystemTime};

use chrono::{DateTime, Utc};
use serde::{Deserialize, Serialize};
use ticketcd_history::{Nanos, nanos};

/// A clock that counts nanoseconds from its start. Copies agree.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    began: Instant,
    /// What it showed then.
    origin: Nanos,
    drift_ppm: i32,
}

/// How wrong a clock is made, to test that the checks do not depend on it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Skew {
    /// By how much it is ahead.
    pub offset_ms: i32,
    /// By how much it runs faster.
    pub drift_ppm: i32,
}

const MILLION: i64 = 1_000_000;

impl Clock {
    pub fn start() -> Self {
        Self { began: Instant::now(), origin: 0, drift_ppm: 0 }
    }

    /// The clock of a driver. It begins at the time of its machine, so that its offset is that between two machines.
    pub fn of_machine(skew: Skew) -> Self {
        Self {
            began: Instant::now(),
            origin: unix_nanos().saturating_add_signed(i64::from(skew.offset_ms) * MILLION),
            drift_ppm: skew.drift_ppm,
        }
    }

    pub fn now(&self) -> Nanos {
        let elapsed = nanos(self.began.elapsed());
        (self.origin + elapsed).saturating_add_signed(self.drift(elapsed))
    }

    /// A moment of this clock as an instant, to sleep until.
    pub fn instant(&self, at: Nanos) -> Instant {
        let shown = at.saturating_sub(self.origin);
        self.began + Duration::from_nanos(shown.saturating_add_signed(-self.drift(shown)))
    }

    fn drift(&self, during: Nanos) -> i64 {
        (during / 1_000).cast_signed().saturating_mul(self.drift_ppm.into()) / 1_000
    }
}

/// Sleeps briefly, and returns by how much it woke up late: then this process waited for a CPU.
pub async fn oversleep() -> Duration {
    const NAP: Duration = Duration::from_millis(20);
    let asleep = Instant::now();
    tokio::time::sleep(NAP).await;
    asleep.elapsed().saturating_sub(NAP)
}

/// The time of this machine. A clock that is set beyond the year 2116 shows that, so that differences do not overflow.
pub fn unix_nanos() -> Nanos {
    nanos(SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default()).min(1 << 62)
}

/// From 1970 to 30 December 9999: every time zone has a date for all of it.
const CALENDAR: Duration = Duration::from_secs(253_402_128_000);

/// What the clock of the machine shows. It may be set to anything: a time outside of the calendar is its first or last moment.
pub fn wall_time() -> DateTime<Utc> {
    dated(SystemTime::now())
}

fn dated(time: SystemTime) -> DateTime<Utc> {
    time.clamp(SystemTime::UNIX_EPOCH, SystemTime::UNIX_EPOCH + CALENDAR).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_that_is_set_beyond_the_calendar_still_has_a_date() {
        let year = Duration::from_secs(365 * 86_400);
        for years in [0, 8_029, 8_030, 20_000, 100_000] {
            let shown = dated(SystemTime::UNIX_EPOCH + year * years);
            for zone in [-12, 0, 14] {
                let zone = chrono::FixedOffset::east_opt(zone * 3_600).unwrap();
                assert!(!shown.with_timezone(&zone).format("%d-%m-%Y %H:%M").to_string().is_empty());
            }
        }
        assert_eq!(dated(SystemTime::UNIX_EPOCH + year * 20_000).to_string(), "9999-12-30 00:00:00 UTC");
        assert_eq!(dated(SystemTime::UNIX_EPOCH - year * 20_000), DateTime::UNIX_EPOCH);
    }
}
