//! How long and how often a fan tries again after an error or a lost response.

use std::time::Duration;

use rand::RngExt as _;
use ticketcd_history::annotation::{OrderOutcome, RejectionCause};
use tokio::time::{Instant, sleep, timeout_at};

use super::checkout::Checkout;

/// The longest pause before the first retry. It doubles with each further retry, because a member that is down fails requests at once.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const DOUBLINGS_MAX: u32 = 4;

/// What is left of a fan's patience.
#[derive(Clone, Copy, Debug)]
pub struct Patience {
    leaves_at: Instant,
    retries_max: u32,
    retries: u32,
}

impl Patience {
    /// Without `retries_max`, the fan keeps trying until it leaves.
    pub fn new(leaves_at: Instant, retries_max: Option<u32>) -> Self {
        Self { leaves_at, retries_max: retries_max.unwrap_or(u32::MAX), retries: 0 }
    }

    pub fn has_run_out(&self) -> bool {
        Instant::now() >= self.leaves_at
    }
}

impl Checkout<'_> {
    pub(crate) fn is_for_fan(&self) -> bool {
        self.cache.patience.is_some()
    }

    /// Waits in one of the shop's queues.
    ///
    /// # Errors
    /// The order's outcome, if its fan leaves first.
    pub(super) async fn queue<T>(&self, turn: impl Future<Output = T>) -> Result<T, OrderOutcome> {
        match self.cache.patience {
            Some(patience) => timeout_at(patience.leaves_at, turn).await.map_err(|_| OrderOutcome::Conflict),
            None => Ok(turn.await),
        }
    }

    /// Pauses before a fan's next try. Returns false if the order is not a fan's, or if the fan does not try again.
    pub(crate) async fn await_retry(&mut self) -> bool {
        let Some(patience) = self.cache.patience.as_mut().filter(|patience| patience.retries < patience.retries_max) else { return false };
        let pause_max = FIRST_PAUSE * (1 << patience.retries.min(DOUBLINGS_MAX));
        patience.retries += 1;
        let patience = *patience;
        // A fan whose request timed out has waited long enough, unless etcd is overloaded.
        let pause = pause_max.mul_f64(self.cache.random.random_range(0.5..=1.0)).saturating_sub(self.last_round_trip);
        let pause = pause + self.cache.overload_pause(self.caller);
        let pause = pause.min(patience.leaves_at.saturating_duration_since(Instant::now()));
        if !pause.is_zero() {
            self.cache.load_over.run_until_cancelled(sleep(pause)).await;
        }
        !(patience.has_run_out() || self.cache.load_over.is_cancelled() || self.caller.sink().interrupted().is_cancelled())
    }

    /// Whether the order may start over after this outcome, and could then succeed. An order that may have left something behind, such
    /// as a reservation, must not: its second try would take tickets again. Nor does an order whose script failed, because only the last
    /// outcome is recorded, and the failure would not be counted.
    pub(in crate::shop) fn may_start_over(&self, outcome: &OrderOutcome) -> bool {
        let is_temporary = match outcome {
            OrderOutcome::Conflict => true,
            OrderOutcome::Rejected { cause: RejectionCause::Script, .. } => self.has_failed_request,
            OrderOutcome::Rejected { cause, .. } => matches!(
                cause,
                RejectionCause::Unavailable
                    | RejectionCause::TimedOut
                    | RejectionCause::RefusedByEtcd
                    | RejectionCause::NoLock
                    | RejectionCause::ShopUnavailable
            ),
            OrderOutcome::Sold { .. } | OrderOutcome::Accepted | OrderOutcome::SoldOut | OrderOutcome::Unknown => false,
        };
        is_temporary && !self.may_hold_tickets
    }
}
