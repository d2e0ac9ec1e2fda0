//! The run's clock, and that of the machine.

use std::time::{Duration, Instant, SystemTime};

use jiff::Timestamp;
use ticketcd_judge::history::{Nanos, nanos};

/// A clock that counts nanoseconds from its start. Copies agree.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    began: Instant,
}

impl Clock {
    pub fn start() -> Self {
        Self { began: Instant::now() }
    }

    pub fn now(&self) -> Nanos {
        nanos(self.began.elapsed())
    }

    /// A moment of this clock as an instant, to sleep until.
    pub fn instant(&self, at: Nanos) -> Instant {
        self.began + Duration::from_nanos(at)
    }
}

/// What the clock of the machine shows. It may be set to anything: a time that no date has is the last or first one that every time
/// zone has.
pub fn wall_time() -> Timestamp {
    dated(SystemTime::now())
}

fn dated(time: SystemTime) -> Timestamp {
    let bound = if time < SystemTime::UNIX_EPOCH { Timestamp::MIN } else { Timestamp::MAX };
    Timestamp::try_from(time).unwrap_or(bound)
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
                let zone = jiff::tz::TimeZone::fixed(jiff::tz::offset(zone));
                assert!(!shown.to_zoned(zone).strftime("%d-%m-%Y %H:%M").to_string().is_empty());
            }
        }
        assert_eq!(dated(SystemTime::UNIX_EPOCH + year * 20_000), Timestamp::MAX);
        assert_eq!(dated(SystemTime::UNIX_EPOCH - year * 20_000), Timestamp::MIN);
    }
}
