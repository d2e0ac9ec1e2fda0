//! The parts of a purchase that most strategies share: the buyer's cached stock, the requests, and the retry policy.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use ticketcd_base::settings::units::Span;
use ticketcd_client::etcd::{CallError, RecordingClient};
use ticketcd_client::gate::SaleGate;
use ticketcd_history::annotation::{OrderOutcome, Purpose, RejectionCause};
use ticketcd_history::call::CallOutcome;
use ticketcd_history::request::{Request, Response, ResponseBody, Txn, TxnResponse};
use ticketcd_history::{Blob, OrderKey, Revision};
use ticketcd_model::Cents;
use tokio_util::sync::CancellationToken;

use super::patience::Patience;
use super::refusal::refused;
use super::resend::settle;
use super::session::Session;
use super::stock::{Stock, fetch, reads, reads_with_parts};
use crate::shop::{Order, Shop};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PurchaseResult {
    pub outcome: OrderOutcome,
    /// The amount paid, which is zero unless the order was sold.
    pub paid: Cents,
    /// How many write transactions were sent for the order.
    pub attempts: u32,
    /// The seats that were sold, each with its ticket type.
    pub seats: Vec<(Blob, u32)>,
}

/// What a buyer gets for an order that was fulfilled.
#[derive(Clone, Copy, Debug)]
pub struct Receipt {
    /// The revision of the transaction that entered the purchase.
    pub revision: Revision,
    pub paid: Cents,
}

impl PurchaseResult {
    pub fn new(sale: Result<Receipt, OrderOutcome>, attempts: u32) -> Self {
        match sale {
            Ok(Receipt { revision, paid }) => Self { outcome: OrderOutcome::Sold { revision }, paid, attempts, seats: Vec::new() },
            Err(outcome) => Self { outcome, paid: Cents(0), attempts, seats: Vec::new() },
        }
    }
}

/// What an order writes, or the outcome that it ends with.
type Decision<T> = Result<T, OrderOutcome>;

/// An order that is being bought.
pub struct Checkout<'a> {
    pub shop: &'a Shop,
    pub caller: &'a mut RecordingClient,
    /// What the buyer keeps between orders.
    pub cache: &'a mut BuyerState,
    pub order: &'a Order,
    /// The only seat that the order may get. Without one, the strategy chooses the seats.
    pub(in crate::shop) chosen_seat: Option<u32>,
    /// How many write transactions have been sent for the order.
    pub attempts: u32,
    /// Whether a step of the order may have taken tickets, even if the order fails later.
    pub(crate) may_hold_tickets: bool,
    /// Whether one of a purchase script's requests has failed.
    pub(super) has_failed_request: bool,
    /// The seats for the receipt, once they are sold.
    pub seats: Vec<(Blob, u32)>,
    /// The keys of the seats that the order's next transactions claim.
    pub(super) claimed: Vec<Blob>,
    /// Whether a read of the stock includes its shards.
    pub reads_parts: bool,
    /// Whether the cached stock comes from an up-to-date read during this order.
    is_current: bool,
    /// Whether the next read must be linearizable.
    reads_latest: bool,
    /// How long the order's last transaction took.
    pub(super) last_round_trip: Duration,
    /// The round-trip times of the order's last two transactions. A transaction that did not conflict counts as zero.
    conflicts_took: [Duration; 2],
}

/// The response to a conditional transaction.
#[derive(Debug, PartialEq, Eq)]
pub enum TxnOutcome {
    /// The transaction was applied at this revision.
    Applied(Revision),
    /// A compare failed, so nothing was written. This holds the responses of the failure branch.
    Conflict(Vec<TxnResponse>),
}

impl<'a> Checkout<'a> {
    pub fn new(shop: &'a Shop, caller: &'a mut RecordingClient, cache: &'a mut BuyerState, order: &'a Order) -> Self {
        let reads_latest = !caller.reads_may_be_stale();
        cache.forget_if_restored(caller.sink().restore_count());
        Self {
            shop,
            caller,
            cache,
            order,
            chosen_seat: None,
            attempts: 0,
            may_hold_tickets: false,
            has_failed_request: false,
            seats: Vec::new(),
            claimed: Vec::new(),
            reads_parts: false,
            is_current: false,
            reads_latest,
            last_round_trip: Duration::ZERO,
            conflicts_took: [Duration::ZERO; 2],
        }
    }

    /// Reads the stock: one round trip.
    pub async fn read(&mut self) -> Result<Stock, OrderOutcome> {
        let keys = &self.shop.keys;
        let Order { event, user, .. } = self.order;
        let reads = if self.reads_parts { reads_with_parts(keys, event, user) } else { reads(keys, event, &[user]) };
        let responses = fetch(self.caller, Purpose::Purchase, reads, self.reads_latest).await?;
        self.is_current = self.reads_latest;
        Ok(Stock::parse(&self.shop.keys, &responses)?)
    }

    /// Remembers the stock that the failure branch of a transaction has read: the next attempt starts from it.
    pub fn learn(&mut self, responses: &[TxnResponse]) -> Result<(), OrderOutcome> {
        self.cache.put(&self.order.event, Stock::parse(&self.shop.keys, responses)?);
        self.is_current = true;
        Ok(())
    }

    /// Returns the receipt for an order that was written at `revision`, and caches `after`, the stock after the sale.
    pub fn sold(&mut self, revision: Revision, after: Stock, paid: Cents) -> Receipt {
        self.cache.put(&self.order.event, after.sold_at(revision));
        Receipt { revision, paid }
    }

    /// Computes the next attempt from the cached stock, or from a new read if nothing is cached, and backs off after a conflict.
    ///
    /// A write's compares detect a stale stock, but nothing protects a refusal. So if `work_out` refuses the order and the stock may be
    /// stale, the stock is read again and the order is decided again.
    ///
    /// # Errors
    /// The refusal, if it is based on the current stock, or a conflict if no attempt is left.
    pub async fn next_attempt<T>(&mut self, retries: RetryPolicy, mut work_out: impl FnMut(&mut Stock) -> Decision<T>) -> Decision<T> {
        let has_paused = self.may_try(retries.attempts_max) && self.wait_out_overload(retries).await;
        while self.may_try(retries.attempts_max) {
            let mut stock = match self.cache.take(&self.order.event) {
                Some(stock) => stock,
                None => self.read().await?,
            };
            match work_out(&mut stock) {
                Ok(write) => {
                    if !has_paused {
                        retries.back_off(self.attempts, self.cache).await;
                    }
                    return Ok(write);
                }
                Err(outcome) if self.is_current => {
                    self.cache.put(&self.order.event, stock);
                    return Err(outcome);
                }
                Err(_) => self.reads_latest = true,
            }
        }
        Err(OrderOutcome::Conflict)
    }

    /// Whether the order has an attempt left. After Ctrl-C, or once its fan has left, it gets no second one.
    pub(super) fn may_try(&self, attempts_max: u32) -> bool {
        let is_abandoned = || self.caller.sink().interrupted().is_cancelled() || self.cache.has_left();
        self.attempts < attempts_max && (self.attempts == 0 || !is_abandoned())
    }

    /// Pauses if the last conflicts show an overload, and returns whether it did. The cached stock is dropped, since it will be stale.
    async fn wait_out_overload(&mut self, retries: RetryPolicy) -> bool {
        let Some(limit) = retries.overload_pause(self.conflicts_took) else { return false };
        self.cache.take(&self.order.event);
        let pause = tokio::time::sleep(limit.mul_f64(self.cache.random.random()));
        self.caller.sink().interrupted().run_until_cancelled(pause).await;
        true
    }

    /// Sends a transaction that buys something for the order.
    ///
    /// # Errors
    /// The order's outcome: rejected if etcd refused the transaction, or unknown if no valid response arrived.
    pub async fn send(&mut self, txn: Txn) -> Result<TxnOutcome, OrderOutcome> {
        if self.caller.sink().restore_count() != self.cache.restore_count {
            let reason = "the cluster was restored after the stock was read".to_owned();
            return Err(OrderOutcome::Rejected { reason, cause: RejectionCause::Unavailable });
        }
        let responded = txn_outcome(self.transact(txn).await);
        let took = if matches!(responded, Ok(TxnOutcome::Conflict(_))) { self.last_round_trip } else { Duration::ZERO };
        self.conflicts_took = [self.conflicts_took[1], took];
        responded
    }

    /// Like [`Self::send`], but resends the transaction if its response is lost and `resends` is set. A fan always resends. That is safe
    /// only if the transaction compares the user's purchases, and reads the stock when a compare fails.
    pub(super) async fn send_purchase(&mut self, txn: Txn, resends: bool) -> Result<TxnOutcome, OrderOutcome> {
        if !resends && !self.is_for_fan() {
            return self.send(txn).await;
        }
        match self.send(txn.clone()).await {
            Err(OrderOutcome::Unknown) => settle(self, &txn).await.ok_or(OrderOutcome::Unknown),
            responded => responded,
        }
    }

    /// Sends a transaction that may write the order, once the sale gate admits it.
    pub(super) async fn transact(&mut self, txn: Txn) -> CallOutcome {
        self.attempts += 1;
        let admitted = match &self.cache.gate {
            Some(gate) if self.claimed.is_empty() => Some(gate.admit_rival(self.order.tickets(), contested_key(&txn)).await),
            // Without compares, every claim for a seat sells it once more.
            Some(gate) if gate.has_exact_shares() && txn.compares.is_empty() => Some(gate.admit_rival(self.order.tickets(), None).await),
            Some(gate) => Some(gate.admit_claim(&self.claimed).await),
            None => None,
        };
        let began = Instant::now();
        let outcome = self.caller.call(Purpose::Purchase, &[self.order.key], Request::Txn(txn)).await;
        self.last_round_trip = began.elapsed();
        self.may_hold_tickets |= matches!(&outcome, CallOutcome::Ok(response) if response.wrote());
        if let Some(admitted) = admitted {
            admitted.end(&outcome);
        }
        outcome
    }
}

/// The key that a purchase competes for with others.
pub(super) fn contested_key(txn: &Txn) -> Option<Blob> {
    txn.compares.first().map(|compare| compare.key.clone())
}

/// Sends a transaction for an order without waiting for the sale gate.
///
/// # Errors
/// As for [`Checkout::send`].
pub async fn send(caller: &mut RecordingClient, purpose: Purpose, order: OrderKey, txn: Txn) -> Result<TxnOutcome, OrderOutcome> {
    txn_outcome(caller.call(purpose, &[order], Request::Txn(txn)).await)
}

fn txn_outcome(outcome: CallOutcome) -> Result<TxnOutcome, OrderOutcome> {
    match outcome {
        CallOutcome::Ok(Response { revision, body: ResponseBody::Txn { succeeded: true, .. }, .. }) => Ok(TxnOutcome::Applied(revision)),
        CallOutcome::Ok(Response { body: ResponseBody::Txn { responses, .. }, .. }) => Ok(TxnOutcome::Conflict(responses)),
        CallOutcome::Ok(_) | CallOutcome::Unknown { .. } => Err(OrderOutcome::Unknown),
        CallOutcome::Refused { code, message } => Err(refused(&CallError { code, message })),
    }
}

/// How many events a buyer caches. The least recently used one is evicted. Older stock has usually changed, and a failed transaction costs
/// etcd more than the read that the cache would save.
const EVENTS_MAX: usize = 4;
/// How many events a buyer caches if their stock is sharded. Such stock stays valid for longer, because few buyers write the same shard.
const SPLIT_EVENTS_MAX: usize = 64;

/// Limits the back-off. A few buyers cannot overload etcd, and buyers who all stayed away would miss the end of an outage. With this limit,
/// one of them comes back about every 5 ms.
const PAUSE_PER_BUYER: Duration = Duration::from_millis(10);

/// What one buyer keeps between orders: its lease, its random streams, and the stock as it last read or wrote it. Compares make a
/// purchase safe; the cached stock only saves the read before it.
pub struct BuyerState {
    /// Events and their stock, the most recently used first.
    stocks: VecDeque<(String, Stock)>,
    pub(super) random: ChaCha8Rng,
    /// The random stream that decides what the buyer does about a reservation.
    pub(super) intentions: ChaCha8Rng,
    /// The lease under which the buyer takes locks; none before the first lock.
    pub(super) session: Option<Session>,
    /// Whether any buyer may cancel an order, so that a seat that was seen taken can be free again.
    pub(super) seats_may_return: bool,
    /// How often the cluster had been restored when the current order began.
    pub(super) restore_count: u32,
    /// Present if a fault or the end of the load waits for the sale.
    pub(crate) gate: Option<Arc<SaleGate>>,
    /// How many buyers the sale has.
    buyers: u32,
    /// Cancelled when the load ends, which cuts the buyer's back-off short.
    pub load_over: CancellationToken,
    /// Present while the orders are a fan's.
    pub patience: Option<Patience>,
}

impl BuyerState {
    /// A buyer that has read nothing yet. The random stream is for the pauses after conflicts, and for choosing seats.
    pub fn new(random: ChaCha8Rng) -> Self {
        Self {
            stocks: VecDeque::new(),
            intentions: random.clone(),
            random,
            session: None,
            seats_may_return: true,
            restore_count: 0,
            gate: None,
            buyers: 1,
            load_over: CancellationToken::new(),
            patience: None,
        }
    }

    /// Whether the current fan has left.
    pub fn has_left(&self) -> bool {
        self.patience.as_ref().is_some_and(Patience::has_run_out)
    }

    /// Makes this buyer one of `buyers` in a sale, and sends its purchases through `gate`.
    pub fn in_sale(self, buyers: u32, gate: Option<Arc<SaleGate>>) -> Self {
        Self { buyers, gate, ..self }
    }

    /// How long to pause before the next request, because the last ones timed out or etcd had too many. Zero if they did not.
    pub fn overload_pause(&mut self, caller: &RecordingClient) -> Duration {
        let overload_limit = caller.overload().pause_max(caller.timeout());
        let crowd_limit = caller.sink().stretched(PAUSE_PER_BUYER * self.buyers);
        let limit = overload_limit.min(crowd_limit);
        if limit.is_zero() { limit } else { limit.mul_f64(self.random.random()) }
    }

    /// Tells the buyer whether any order in the sale can be cancelled.
    pub fn with_cancellations(self, has_cancellations: bool) -> Self {
        Self { seats_may_return: has_cancellations, ..self }
    }

    /// Forgets all stock after a restore. The cluster may use the lost revisions again, so a compare of one could succeed by coincidence.
    fn forget_if_restored(&mut self, restore_count: u32) {
        if self.restore_count != restore_count {
            self.restore_count = restore_count;
            self.stocks.clear();
        }
    }

    /// Gives the buyer a separate random stream for its decisions about reservations, so that those decisions depend only on the seed and
    /// not on the number of conflicts.
    pub fn with_intentions(self, intentions: ChaCha8Rng) -> Self {
        Self { intentions, ..self }
    }

    /// Removes the stock of an event and returns it; [`put`](Self::put) stores it again.
    pub fn take(&mut self, event: &str) -> Option<Stock> {
        let position = self.stocks.iter().position(|(name, _)| name == event)?;
        self.stocks.remove(position).map(|(_, stock)| stock)
    }

    /// Stores the stock of an event.
    pub fn put(&mut self, event: &str, stock: Stock) {
        self.take(event);
        let capacity = if stock.parts.is_empty() { EVENTS_MAX } else { SPLIT_EVENTS_MAX };
        self.stocks.truncate(capacity - 1);
        self.stocks.push_front((event.to_owned(), stock));
    }

    /// Forgets an event's stock after a cancellation, which changes the tickets and the event. Sharded stock stays cached, because the
    /// cancellation changes only one shard and the others may still be current.
    pub fn forget_cancelled(&mut self, event: &str) {
        self.stocks.retain(|(name, stock)| name != event || !stock.parts.is_empty());
    }

    /// Revokes the buyer's lease.
    pub async fn close(self, caller: &mut RecordingClient) {
        if let Some(session) = self.session {
            session.end(caller).await;
        }
    }
}

/// The longest pause, as a multiple of the first.
const BACK_OFF_FACTOR_MAX: u32 = 100;
/// Under overload, a pause lasts up to this many round trips, but never longer than `OVERLOAD_PAUSE_MAX`.
const OVERLOAD_ROUND_TRIPS: u32 = 4;
const OVERLOAD_PAUSE_MAX: Duration = Duration::from_secs(10);

/// How often an order is tried, and the pause after a conflict.
#[derive(Clone, Copy, Debug)]
pub struct RetryPolicy {
    /// Transactions sent before the order ends as a conflict.
    pub attempts_max: u32,
    /// Longest pause after the first conflict.
    pub back_off: Duration,
}

impl RetryPolicy {
    /// The policy with the settings of a scenario.
    pub fn new(attempts: u32, back_off: Span) -> Self {
        Self { attempts_max: attempts.max(1), back_off: back_off.0 }
    }

    /// Pauses after this number of conflicts, for a random time.
    pub async fn back_off(&self, conflicts: u32, state: &mut BuyerState) {
        if conflicts > 0 {
            tokio::time::sleep(self.pause(conflicts, state.random.random())).await;
        }
    }

    /// The pause after this number of conflicts. `jitter` is from 0 to 1.
    fn pause(&self, conflicts: u32, jitter: f64) -> Duration {
        let doubled = 1_u32.checked_shl(conflicts.saturating_sub(1)).unwrap_or(BACK_OFF_FACTOR_MAX).min(BACK_OFF_FACTOR_MAX);
        (self.back_off * doubled).mul_f64(jitter)
    }

    /// The limit for the pause after two conflicts with these round-trip times, or `None` if the cluster is not overloaded.
    ///
    /// It is overloaded if both round trips took longer than the longest ordinary back-off. That back-off is then too short to spread the
    /// buyers out, and their retries sustain the overload. A single slow round trip is not enough, because an election can cause it.
    fn overload_pause(&self, [first, second]: [Duration; 2]) -> Option<Duration> {
        let round_trip = first.min(second);
        let is_overloaded = !self.back_off.is_zero() && round_trip > self.back_off * BACK_OFF_FACTOR_MAX;
        if !is_overloaded {
            return None;
        }
        Some((round_trip * OVERLOAD_ROUND_TRIPS).min(OVERLOAD_PAUSE_MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_a_hundred_times_the_first() {
        let retries = RetryPolicy { attempts_max: 12, back_off: Duration::from_millis(2) };
        let longest: Vec<_> = [1, 2, 3, 7, 8, 40].map(|conflicts| retries.pause(conflicts, 1.0).as_millis()).into();
        assert_eq!(longest, [2, 4, 8, 128, 200, 200]);
        assert_eq!(retries.pause(5, 0.0), Duration::ZERO);
        assert_eq!(retries.pause(1, 0.5), Duration::from_millis(1));
    }

    #[test]
    fn only_two_slow_conflicts_in_a_row_are_an_overload() {
        let pause = |back_off, round_trips: [u64; 2]| {
            let retries = RetryPolicy { attempts_max: 12, back_off: Duration::from_millis(back_off) };
            retries.overload_pause(round_trips.map(Duration::from_millis)).map(|limit| limit.as_millis())
        };
        assert_eq!(pause(2, [900, 300]), Some(1_200));
        assert_eq!(pause(2, [9_000, 9_000]), Some(10_000));
        assert_eq!(pause(2, [0, 900]), None);
        assert_eq!(pause(2, [900, 200]), None);
        assert_eq!(pause(20, [900, 900]), None);
        assert_eq!(pause(0, [900, 900]), None, "no back-off was asked for");
    }
}
