//! Holds operations back, so that a load stays within the pace that is safe for the other clients of an existing cluster.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use ticketcd_client::space::{Reservation, Wallet};
use ticketcd_history::impact::HeldBack;
use tokio::time::sleep;

/// The leases of this much time may be granted at once, so that a Poisson load below the limit is not held back at its peaks.
const BURST: Duration = Duration::from_millis(250);
const RETRY_PAUSE: Duration = Duration::from_millis(2);

/// How fast a load may leave leases behind, over all its processes.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Pace {
    /// How many leases may be left behind per second; `None` for any number.
    pub leases_per_second: Option<f64>,
    /// How many leases an average operation leaves behind.
    pub leases_per_operation: f64,
}

impl Pace {
    pub const UNLIMITED: Self = Self { leases_per_second: None, leases_per_operation: 0.0 };

    /// The pace of one of several processes that share a load.
    #[must_use]
    pub fn shared_by(self, processes: usize) -> Self {
        let leases_per_second = self.leases_per_second.map(|rate| rate / processes.max(1) as f64);
        Self { leases_per_second, ..self }
    }
}

/// Decides when the operations of one process may start: when there is room for their writes, and for their leases.
#[derive(Debug)]
pub struct Throttle {
    wallet: Arc<Wallet>,
    state: Mutex<State>,
    /// Waiting clients line up here, and only the first one keeps trying.
    line: tokio::sync::Mutex<()>,
}

#[derive(Debug)]
struct State {
    pace: Pace,
    /// The leases that may be granted now, as of `refilled_at`.
    leases_left: f64,
    refilled_at: Instant,
    held_back: HeldBack,
}

/// Why an operation may not start yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Lacking {
    Space,
    Leases,
}

impl State {
    fn take_leases(&mut self, leases: f64, now: Instant) -> Result<(), Lacking> {
        let Some(rate) = self.pace.leases_per_second else { return Ok(()) };
        if leases <= 0.0 {
            return Ok(());
        }
        let earned = now.saturating_duration_since(self.refilled_at).as_secs_f64() * rate;
        self.leases_left = (self.leases_left + earned).min((rate * BURST.as_secs_f64()).max(leases));
        self.refilled_at = now;
        if self.leases_left < leases {
            return Err(Lacking::Leases);
        }
        self.leases_left -= leases;
        Ok(())
    }
}

impl Default for Throttle {
    /// A throttle that holds nothing back until it is given a pace, or its wallet is given terms.
    fn default() -> Self {
        Self::new(Arc::default())
    }
}

impl Throttle {
    pub fn new(wallet: Arc<Wallet>) -> Self {
        let state =
            State { pace: Pace::UNLIMITED, leases_left: f64::INFINITY, refilled_at: Instant::now(), held_back: HeldBack::default() };
        Self { wallet, state: Mutex::new(state), line: tokio::sync::Mutex::default() }
    }

    /// What the writes of this process draw on.
    pub fn wallet(&self) -> &Arc<Wallet> {
        &self.wallet
    }

    pub fn pace(&self) -> Pace {
        self.state.lock().pace
    }

    pub fn set_pace(&self, pace: Pace) {
        self.state.lock().pace = pace;
    }

    pub(crate) fn held_back(&self) -> HeldBack {
        HeldBack { delayed_writes: self.wallet.delayed_writes(), ..self.state.lock().held_back }
    }

    /// The room for an operation, if one may start now. If not, it counts as held back.
    pub(crate) fn try_operation(&self) -> Option<Reservation> {
        let admitted = self.admit(Instant::now());
        match admitted {
            Ok(_) => {}
            Err(Lacking::Space) => self.state.lock().held_back.for_space += 1,
            Err(Lacking::Leases) => self.state.lock().held_back.for_leases += 1,
        }
        admitted.ok()
    }

    /// Waits until an operation may start. It is cancel safe.
    pub(crate) async fn await_operation(&self) -> Reservation {
        match self.try_operation() {
            Some(reservation) => reservation,
            None => self.wait_in_line(|| self.admit(Instant::now())).await,
        }
    }

    /// Waits until a lease that is not part of an operation may be granted and left to expire. It is cancel safe.
    pub(crate) async fn await_lease(&self) {
        self.wait_in_line(|| self.state.lock().take_leases(1.0, Instant::now())).await;
    }

    fn admit(&self, now: Instant) -> Result<Reservation, Lacking> {
        let reservation = self.wallet.reserve().ok_or(Lacking::Space)?;
        let mut state = self.state.lock();
        let leases = state.pace.leases_per_operation;
        state.take_leases(leases, now)?;
        Ok(reservation)
    }

    async fn wait_in_line<T>(&self, take: impl Fn() -> Result<T, Lacking>) -> T {
        let _first = self.line.lock().await;
        loop {
            if let Ok(taken) = take() {
                return taken;
            }
            sleep(RETRY_PAUSE).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_client::space::{Limit, Terms};

    use super::*;

    #[test]
    fn operations_start_only_while_there_is_room_for_their_writes() {
        let throttle = Throttle::default();
        let writes = Limit { room: 1_000_000_000, window: 400_000 };
        throttle.wallet().expect_operations_of(100_000.0);
        throttle.wallet().set_terms(Terms { writes, ..Terms::UNLIMITED }, None);
        let started: Vec<Reservation> = (0..10).filter_map(|_| throttle.try_operation()).collect();
        assert_eq!(started.len(), 3);
        assert_eq!(throttle.held_back(), HeldBack { for_space: 7, ..HeldBack::default() });
        drop(started);
        assert!(throttle.try_operation().is_some());
    }

    #[test]
    fn operations_start_as_fast_as_their_leases_may_be_granted() {
        let throttle = Throttle::default();
        throttle.set_pace(Pace { leases_per_second: Some(100.0), leases_per_operation: 0.5 });
        let began = Instant::now();
        let started = (0..=10_000).filter(|ms| throttle.admit(began + Duration::from_millis(*ms)).is_ok()).count();
        // Ten seconds at 200 operations a second, and the first burst of 50.
        assert!((2_049..=2_050).contains(&started), "{started}");
    }
}
