//! The balance of one process, shared by its tasks. It makes a write wait until the balance allows it.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use ticketcd_history::MemberIndex;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::request::Request;
use tokio::time::{Instant, sleep};

use super::balance::{Balance, Charge, Denial, Fate};
use super::cost::Cost;
use super::ledger::NearQuota;
use super::terms::Terms;

const RETRY_PAUSE: Duration = Duration::from_millis(5);
/// How long a write waits although there is no room. A run stops its load meanwhile, and may then use what it had set aside.
const NEAR_QUOTA_PATIENCE: Duration = Duration::from_secs(1);
/// The expected cost of an operation is an average over about this many operations.
const AVERAGED_OPERATIONS: f64 = 32.0;

/// Why a write was not sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum NoRoom {
    #[error("ticketcd did not send this write, because a member's database is too near its quota")]
    NearQuota,
    #[error("ticketcd did not send this write, because no member's size showed that the earlier writes were committed")]
    Unconfirmed,
}

#[derive(Debug)]
pub struct Wallet(Mutex<State>);

#[derive(Debug)]
struct State {
    balance: Balance,
    fullest: Option<NearQuota>,
    /// The average over recent operations of the cost of their largest write, in bytes.
    operation_bytes: f64,
    /// Whether a write or an operation was denied because of the room, in this process or in one of its drivers.
    has_run_out: bool,
    delayed_writes: u64,
}

impl Default for Wallet {
    /// A wallet that allows everything until it is given terms.
    fn default() -> Self {
        let balance = Balance::new(Terms::UNLIMITED);
        Self(Mutex::new(State { balance, fullest: None, operation_bytes: 0.0, has_run_out: false, delayed_writes: 0 }))
    }
}

impl Wallet {
    pub fn terms(&self) -> Terms {
        self.0.lock().balance.terms()
    }

    /// `fullest` is the member that the terms come from, where this process reads the members itself.
    pub fn set_terms(&self, terms: Terms, fullest: Option<NearQuota>) {
        let mut state = self.0.lock();
        state.balance.set_terms(terms);
        state.fullest = fullest;
    }

    /// The terms for one of this many drivers.
    pub fn terms_for(&self, drivers: usize) -> Terms {
        self.0.lock().balance.terms_for(drivers)
    }

    /// The member with the least room.
    pub fn fullest(&self) -> Option<NearQuota> {
        self.0.lock().fullest.clone()
    }

    /// The payload up to which a writer should combine keys in one request, in bytes. A larger request would need a wider margin.
    pub fn batch_bytes(&self) -> usize {
        let terms = self.terms();
        usize::try_from(terms.writes.and(terms.deletions).window / 2).unwrap_or(usize::MAX)
    }

    /// Whether something was denied because there is no room left, and not merely delayed.
    pub fn has_run_out(&self) -> bool {
        self.0.lock().has_run_out
    }

    /// Notes that a driver has run out of room.
    pub fn note_run_out(&self) {
        self.0.lock().has_run_out = true;
    }

    /// How many writes had to wait in the middle of a measured operation.
    pub fn delayed_writes(&self) -> u64 {
        self.0.lock().delayed_writes
    }

    /// Sets what an operation is expected to write, until the operations themselves have shown it.
    pub fn expect_operations_of(&self, bytes: f64) {
        self.0.lock().operation_bytes = bytes;
    }

    /// Admits one operation of the load, unless its writes would have to wait.
    pub fn reserve(self: &Arc<Self>) -> Option<Reservation> {
        let mut state = self.0.lock();
        let bytes = state.operation_bytes as u64;
        match state.balance.reserve(bytes) {
            Ok(()) => Some(Reservation { wallet: Arc::clone(self), bytes, largest_write: None }),
            Err(denial) => {
                state.has_run_out |= denial == Denial::NearQuota;
                None
            }
        }
    }

    /// Waits until a write may be sent to a member, and charges it. `operation` is the reservation of the operation that it is part of.
    /// It is cancel safe.
    ///
    /// # Errors
    /// When there is no room, or the write would have to wait for longer than `patience`.
    pub(crate) async fn pay(
        self: &Arc<Self>,
        member: MemberIndex,
        cost: Cost,
        mut operation: Option<&mut Reservation>,
        patience: Duration,
    ) -> Result<Payment, NoRoom> {
        let began = Instant::now();
        // The write's place in line replaces what its operation had reserved.
        if let Some(operation) = operation.as_deref_mut() {
            self.0.lock().balance.release(std::mem::take(&mut operation.bytes));
        }
        let mut place_in_line = None;
        loop {
            let waited = began.elapsed();
            match self.charge(member, cost, operation.as_deref_mut()) {
                Ok(charge) => return Ok(self.payment(cost, charge, waited)),
                Err(Denial::NearQuota) if waited > NEAR_QUOTA_PATIENCE.min(patience) => return Err(NoRoom::NearQuota),
                Err(_) if waited > patience => return Err(NoRoom::Unconfirmed),
                // Clients that wait for a silent member must leave the window to the others.
                Err(Denial::SilentMember) => place_in_line = None,
                Err(_) if place_in_line.is_none() => place_in_line = Some(self.hold(cost.bytes)),
                Err(_) => {}
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Notes that a write of a measured operation could not be sent at once.
    pub(crate) fn note_delay(&self) {
        self.0.lock().delayed_writes += 1;
    }

    /// Charges a write if it may be sent at once.
    pub(crate) fn try_pay(self: &Arc<Self>, member: MemberIndex, cost: Cost, operation: Option<&mut Reservation>) -> Option<Payment> {
        let charge = self.charge(member, cost, operation).ok()?;
        Some(self.payment(cost, charge, Duration::ZERO))
    }

    /// Whether an empty write through this member is needed to overtake the writes that got no response.
    pub(crate) fn needs_overtaking(&self, member: MemberIndex) -> bool {
        self.0.lock().balance.needs_overtaking(member)
    }

    /// The payment for such an empty write, which needs no room.
    pub(crate) fn pay_nothing(self: &Arc<Self>, member: MemberIndex) -> Payment {
        let charge = self.0.lock().balance.begin(member, 0);
        self.payment(Cost::default(), charge, Duration::ZERO)
    }

    /// Whether more than half of the window is in use.
    pub fn is_tight(&self) -> bool {
        self.0.lock().balance.is_tight()
    }

    fn charge(&self, member: MemberIndex, cost: Cost, operation: Option<&mut Reservation>) -> Result<Charge, Denial> {
        let mut state = self.0.lock();
        let charged = state.balance.charge(member, cost);
        state.has_run_out |= matches!(charged, Err(Denial::NearQuota));
        if let (Ok(_), Some(operation)) = (charged, operation) {
            let used = operation.bytes.min(cost.bytes);
            state.balance.release(used);
            operation.bytes -= used;
            operation.largest_write = operation.largest_write.max(Some(cost.bytes));
        }
        charged
    }

    fn payment(self: &Arc<Self>, cost: Cost, charge: Charge, waited: Duration) -> Payment {
        Payment { wallet: Arc::clone(self), cost, charge: Some(charge), waited }
    }

    fn hold(self: &Arc<Self>, bytes: u64) -> Reservation {
        self.0.lock().balance.hold(bytes);
        Reservation { wallet: Arc::clone(self), bytes, largest_write: None }
    }
}

/// The room that one operation of the load is expected to need. What it has not used is released when this is dropped.
#[derive(Debug)]
pub struct Reservation {
    wallet: Arc<Wallet>,
    bytes: u64,
    /// `None` until the operation begins.
    largest_write: Option<u64>,
}

impl Reservation {
    /// Only an operation that has begun says anything about the cost of the next ones.
    pub(crate) fn begin(&mut self) {
        self.largest_write = Some(0);
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let mut state = self.wallet.0.lock();
        state.balance.release(self.bytes);
        if let Some(bytes) = self.largest_write {
            state.operation_bytes += (bytes as f64 - state.operation_bytes) / AVERAGED_OPERATIONS;
        }
    }
}

/// A write in flight. If this is dropped before it is settled, the write counts as one without a response.
#[derive(Debug)]
pub(crate) struct Payment {
    wallet: Arc<Wallet>,
    cost: Cost,
    charge: Option<Charge>,
    waited: Duration,
}

impl Payment {
    /// How long the write had to wait for room.
    pub(crate) fn waited(&self) -> Duration {
        self.waited
    }

    pub(crate) fn settle(mut self, request: &Request, outcome: &CallOutcome) {
        self.end(match outcome {
            CallOutcome::Ok(response) => Fate::Applied { revision: response.revision, bytes: self.cost.bytes_added(request, response) },
            CallOutcome::Refused { .. } => Fate::Refused,
            CallOutcome::Unknown { .. } => Fate::Lost,
        });
    }

    fn end(&mut self, fate: Fate) {
        if let Some(charge) = self.charge.take() {
            self.wallet.0.lock().balance.settle(charge, fate);
        }
    }
}

impl Drop for Payment {
    fn drop(&mut self) {
        self.end(Fate::Lost);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::space::Limit;

    #[tokio::test]
    async fn writes_that_wait_for_a_silent_member_do_not_hold_up_the_others() {
        let wallet = Arc::new(Wallet::default());
        let limit = Limit { room: 1_000_000_000, window: 1_000_000 };
        wallet.set_terms(Terms { writes: limit, deletions: limit, committed: 1, included: 1 }, None);
        wallet.expect_operations_of(100_000.0);
        let silent = MemberIndex(0);
        let cost = Cost { bytes: 600_000, value_bytes: 0, stores: true };
        drop(wallet.try_pay(silent, cost, None).unwrap());

        let mut operation = wallet.reserve().unwrap();
        assert!(wallet.reserve().is_none());
        let mut waiting = Box::pin(wallet.pay(silent, cost, Some(&mut operation), Duration::MAX));
        tokio::time::timeout(Duration::ZERO, &mut waiting).await.expect_err("the write waits");
        assert!(wallet.reserve().is_some());
    }
}
