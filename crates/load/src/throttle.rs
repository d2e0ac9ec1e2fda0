//! Holds operations back, so that a load stays within the pace that is safe for the other clients of an existing cluster.

use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use ticketcd_history::impact::HeldBack;
use tokio::time::sleep;

/// The leases of this much time may be granted at once, so that a Poisson load below the limit is not held back at its peaks.
const BURST: Duration = Duration::from_millis(250);
const RETRY_PAUSE: Duration = Duration::from_millis(2);

/// How fast a load may go, over all its processes.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Pace {
    /// How many more operations may start. Their writes fit into the database.
    pub operations: u64,
    /// Increases with every new value of `operations`. A driver receives each value several times, and must use it only once.
    pub allowance_number: u64,
    /// How many leases may be left behind per second; `None` for any number.
    pub leases_per_second: Option<f64>,
    /// How many leases an average operation leaves behind.
    pub leases_per_operation: f64,
}

impl Pace {
    pub const UNLIMITED: Self = Self { operations: u64::MAX, allowance_number: 0, leases_per_second: None, leases_per_operation: 0.0 };

    /// The pace of one of several processes that share a load.
    #[must_use]
    pub fn shared_by(self, processes: usize) -> Self {
        let processes = processes.max(1);
        let leases_per_second = self.leases_per_second.map(|rate| rate / processes as f64);
        Self { operations: self.operations.div_ceil(processes as u64), leases_per_second, ..self }
    }
}

/// Decides when the operations of one process may start.
#[derive(Debug)]
pub struct Throttle {
    state: Mutex<State>,
    /// Waiting clients line up here, and only the first one keeps trying.
    line: tokio::sync::Mutex<()>,
}

#[derive(Debug)]
struct State {
    pace: Pace,
    operations_left: u64,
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
    fn take_operation(&mut self, now: Instant) -> Result<(), Lacking> {
        let operations_left = self.operations_left.checked_sub(1).ok_or(Lacking::Space)?;
        self.take_leases(self.pace.leases_per_operation, now)?;
        self.operations_left = operations_left;
        Ok(())
    }

    fn take_leases(&mut self, leases: f64, now: Instant) -> Result<(), Lacking> {
        let Some(rate) = self.pace.leases_per_second.filter(|_| leases > 0.0) else { return Ok(()) };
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
    /// A throttle that holds nothing back until it is given a pace.
    fn default() -> Self {
        let (pace, held_back) = (Pace::UNLIMITED, HeldBack::default());
        let state = State { pace, operations_left: pace.operations, leases_left: f64::INFINITY, refilled_at: Instant::now(), held_back };
        Self { state: Mutex::new(state), line: tokio::sync::Mutex::default() }
    }
}

impl Throttle {
    pub fn pace(&self) -> Pace {
        self.state.lock().pace
    }

    /// Changes the pace.
    pub fn update(&self, change: impl FnOnce(&mut Pace)) {
        let mut state = self.state.lock();
        let number = state.pace.allowance_number;
        change(&mut state.pace);
        if state.pace.allowance_number != number {
            state.operations_left = state.pace.operations;
        }
    }

    pub(crate) fn held_back(&self) -> HeldBack {
        self.state.lock().held_back
    }

    /// Whether an operation may start now. If not, it counts as held back.
    pub(crate) fn try_operation(&self) -> bool {
        let mut state = self.state.lock();
        let taken = state.take_operation(Instant::now());
        match taken {
            Ok(()) => {}
            Err(Lacking::Space) => state.held_back.for_space += 1,
            Err(Lacking::Leases) => state.held_back.for_leases += 1,
        }
        taken.is_ok()
    }

    /// Waits until an operation may start. It is cancel safe.
    pub(crate) async fn await_operation(&self) {
        if !self.try_operation() {
            self.wait_in_line(State::take_operation).await;
        }
    }

    /// Waits until a lease that is not part of an operation may be granted and left to expire. It is cancel safe.
    pub(crate) async fn await_lease(&self) {
        self.wait_in_line(|state, now| state.take_leases(1.0, now)).await;
    }

    async fn wait_in_line(&self, take: fn(&mut State, Instant) -> Result<(), Lacking>) {
        let _first = self.line.lock().await;
        while take(&mut self.state.lock(), Instant::now()).is_err() {
            sleep(RETRY_PAUSE).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_allowance_is_used_once_however_often_it_arrives() {
        let throttle = Throttle::default();
        let started = |allowance_number| {
            throttle.update(|pace| *pace = Pace { operations: 5, allowance_number, ..Pace::UNLIMITED }.shared_by(2));
            (0..10).filter(|_| throttle.try_operation()).count()
        };
        assert_eq!([1, 1, 2].map(started), [3, 0, 3]);
        assert_eq!(throttle.held_back(), HeldBack { for_leases: 0, for_space: 24 });
    }

    #[test]
    fn operations_start_as_fast_as_their_leases_may_be_granted() {
        let throttle = Throttle::default();
        throttle.update(|pace| (pace.leases_per_second, pace.leases_per_operation) = (Some(100.0), 0.5));
        let (mut state, began) = (throttle.state.lock(), Instant::now());
        let started = (0..=10_000).filter(|ms| state.take_operation(began + Duration::from_millis(*ms)).is_ok()).count();
        // Ten seconds at 200 operations a second, and the first burst of 50.
        assert!((2_049..=2_050).contains(&started), "{started}");
    }
}
