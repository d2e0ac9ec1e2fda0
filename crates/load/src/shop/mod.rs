//! The shop workload: buyers who purchase and cancel tickets, run queries and open watches.

mod box_office;
mod crowds;
mod last_call;
mod on_offer;
mod order_generator;
mod settings;
mod visit;
mod watch_workload;

use std::any::Any;
use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

pub use box_office::{BoxOffice, Wish};
pub use last_call::LastCall;
pub use order_generator::{ORDERS_PER_TURN, OrderGenerator};
use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;
pub use settings::{ShopSettings, write_dataset};
use ticketcd_base::settings::streams::stream;
use ticketcd_base::settings::types::{Mix, ReadMode};
use ticketcd_client::etcd::RecordingClient;
use ticketcd_client::gate::SaleGate;
use ticketcd_history::annotation::{OrderClosed, OrderOutcome, Purpose};
use ticketcd_history::call::CallOutcome;
use ticketcd_history::event::Event;
use ticketcd_history::request::{Compare, CompareTarget, Range, Relation, Request, Txn, TxnOp, put, scan};
use ticketcd_history::{Nanos, OrderKey, Revision};
use ticketcd_shop::dataset::Catalogue;
// A scenario has the shop's settings directly in `[load]`, so that table needs their types.
pub use ticketcd_shop::shop::purchase::{Alternatives, OptimisticSettings, Strategy};
use ticketcd_shop::shop::{BuyerState, Cancel, Cancelling, Order, PurchaseResult, RetryPolicy, Shop, queries};
use tokio_util::sync::CancellationToken;
pub use watch_workload::WatchWorkload;

use self::crowds::{CrowdOrder, Crowds};
use super::choice::{Weights, random_index};
use super::fans::{Fans, Visit};
use super::worker::{Pending, Worker, call_etcd, record_operation_end};
use super::workload::{ActiveWorkload, Opening, SeedError};

/// The number of recent orders that a buyer remembers and may cancel.
const CANCELLABLE_MAX: usize = 64;

/// How many seats a buyer asks for in each page of a seat map. The Kubernetes API server reads its lists in pages of these sizes.
const PAGE_SEATS: RangeInclusive<u32> = 500..=10_000;

/// What all the buyers of a shop share.
pub struct ShopWorkload {
    seed: u64,
    buyers: u32,
    fans: Option<Fans>,
    shop: Shop,
    gate: OnceLock<Arc<SaleGate>>,
    cancelling: Cancelling,
    has_cancellations: bool,
    order_generator: OrderGenerator,
    crowds: Option<Crowds>,
    /// Present if a script sells, and reserves tickets first.
    last_call: Option<Arc<LastCall>>,
    mix: Weights,
    purchase_reads: ReadMode,
    query_reads: ReadMode,
    watches: Option<WatchWorkload>,
}

impl ShopWorkload {
    /// Creates the workload. `settings` can be a scenario's `&Load`. Without `watches`, every operation that opens a watch fails.
    pub fn new<'a>(
        settings: impl Into<ShopSettings<'a>>,
        seed: u64,
        shop: Shop,
        order_generator: OrderGenerator,
        watches: Option<WatchWorkload>,
    ) -> Self {
        let ShopSettings { fans, buyers, strategy, mix, queries, cancellations, .. } = settings.into();
        Self {
            seed,
            buyers,
            fans: fans.cloned(),
            shop,
            gate: OnceLock::new(),
            cancelling: Cancelling(RetryPolicy::new(cancellations.attempts, cancellations.back_off)),
            has_cancellations: mix.cancel > 0,
            order_generator,
            crowds: None,
            last_call: None,
            mix: operation_weights(mix),
            purchase_reads: strategy.read(),
            query_reads: queries.read,
            watches,
        }
    }

    /// Returns `workload` as a `ShopWorkload`, or `None` if it is another workload.
    pub fn downcast(workload: &dyn ActiveWorkload) -> Option<&Self> {
        (workload as &dyn Any).downcast_ref()
    }

    /// Sends all purchases through `gate`. Call it before the first worker is created.
    pub fn sell_through(&self, gate: Arc<SaleGate>) {
        self.gate.get_or_init(|| gate);
    }

    pub fn shop(&self) -> &Shop {
        &self.shop
    }

    pub fn last_call(&self) -> Option<Arc<LastCall>> {
        self.last_call.clone()
    }

    /// The events and tickets that are for sale.
    pub fn catalogue(&self) -> &Catalogue {
        &self.order_generator.catalogue
    }
}

/// Pairs each kind of operation with its weight in the scenario. If every weight is 0, the first kind (a purchase) is always sampled.
fn operation_weights(mix: &Mix) -> Weights {
    Weights(vec![
        (Purpose::Purchase, mix.purchase),
        (Purpose::Search, mix.search),
        (Purpose::Orders, mix.orders),
        (Purpose::Revenue, mix.revenue),
        (Purpose::PastRevenue, mix.past_revenue),
        (Purpose::SeatMap, mix.seat_map),
        (Purpose::RangeCompare, mix.range_compare),
        (Purpose::Cancel, mix.cancel),
        (Purpose::Watcher, mix.watcher),
    ])
}

impl ActiveWorkload for ShopWorkload {
    fn worker(self: Arc<Self>, number: u32, client: RecordingClient) -> Box<dyn Worker> {
        Box::new(Buyer::new(self, number, client))
    }

    fn open<'a>(&'a self, opening: Opening<'a>) -> Pending<'a, Result<(), SeedError>> {
        if let Some(crowds) = &self.crowds {
            crowds.divide(opening.position, opening.processes);
        }
        Box::pin(std::future::ready(Ok(())))
    }

    /// Stops the purchase strategy's background tasks and processes.
    fn close(&self) -> Pending<'_, ()> {
        Box::pin(self.shop.close())
    }
}

/// One client of the shop. It keeps its state and its counters across all phases of a run.
struct Buyer {
    number: u32,
    shared: Arc<ShopWorkload>,
    client: RecordingClient,
    state: BuyerState,
    cancellable: CancellableOrders,
    rng: ChaCha8Rng,
    /// How many orders and cancellations this buyer has placed.
    order_count: u32,
    range_compare_count: u32,
    last_purchase: Option<LastPurchase>,
    /// Present if the next operation is a fan's visit.
    next_visit: Option<Visit>,
}

/// When a buyer's latest confirmed order was written.
#[derive(Clone, Copy)]
struct LastPurchase {
    revision: Revision,
    /// After another restore, the cluster may not have that revision.
    restore_count: u32,
}

impl Buyer {
    /// Creates a buyer with its own random streams, which depend only on the seed and the buyer's number.
    fn new(shared: Arc<ShopWorkload>, number: u32, client: RecordingClient) -> Self {
        Self {
            number,
            client,
            state: BuyerState::new(stream(shared.seed, "back-off", number))
                .with_intentions(stream(shared.seed, "intentions", number))
                .with_cancellations(shared.has_cancellations)
                .in_sale(shared.buyers, shared.gate.get().cloned()),
            cancellable: CancellableOrders::default(),
            rng: stream(shared.seed, "choices", number),
            order_count: 0,
            range_compare_count: 0,
            last_purchase: None,
            next_visit: None,
            shared,
        }
    }

    /// Samples an operation from the mix, runs it and records it. Returns whether it got a response.
    async fn run_random_operation(&mut self, due: Nanos) -> bool {
        let shared = Arc::clone(&self.shared);
        let keys = &shared.shop.keys;
        let orders = &shared.order_generator;
        let purpose = shared.mix.sample(&mut self.rng);
        let is_query = matches!(purpose, Purpose::Search | Purpose::Orders | Purpose::Revenue | Purpose::PastRevenue | Purpose::SeatMap);
        self.client.set_read_mode(if is_query { shared.query_reads } else { shared.purchase_reads });
        let sent = self.client.sink().now();
        let responded = match purpose {
            Purpose::Search => queries::search(keys, &mut self.client, &orders.generate_search(&mut self.rng)).await.is_ok(),
            Purpose::Orders => {
                queries::orders_of(keys, &mut self.client, orders.user_of_order(self.number, self.order_count)).await.is_ok()
            }
            Purpose::Revenue => {
                // A dataset without events has no event types. The empty type is queried then, and its revenue is zero.
                let event_type = orders.sample_event_type(&mut self.rng).unwrap_or_default();
                queries::revenue_of(keys, &mut self.client, event_type).await.is_ok()
            }
            Purpose::PastRevenue => self.read_past_revenue(&shared).await,
            Purpose::SeatMap => self.read_seat_map(&shared).await,
            Purpose::Watcher => match &shared.watches {
                Some(watches) => watches.open_random_watch(orders, keys, self.number, self.client.member(), &mut self.rng).await,
                None => false,
            },
            Purpose::RangeCompare => self.write_with_range_compare(&shared.shop).await,
            // Cancellations and purchases record their own end, with the order's outcome.
            Purpose::Cancel if shared.gate.get().is_none_or(|gate| gate.takes_cancellations()) => {
                return self.cancel_random_order(&shared, due).await;
            }
            _ => return self.purchase(&shared, due).await,
        };
        record_operation_end(&self.client, purpose, due, sent, responded).await
    }

    /// Reads the revenue of a random event type as it was at this buyer's last purchase, or else as it is now. Returns whether it got a
    /// response.
    async fn read_past_revenue(&mut self, shared: &ShopWorkload) -> bool {
        let event_type = shared.order_generator.sample_event_type(&mut self.rng).unwrap_or_default();
        let revision = match self.last_purchase {
            Some(purchase) if purchase.restore_count == self.client.sink().restore_count() => purchase.revision,
            _ => 0,
        };
        queries::past_revenue_of(&shared.shop.keys, &mut self.client, event_type, revision).await.is_ok()
    }

    /// Reads the seat map of a ticket type. Returns whether it got a response.
    async fn read_seat_map(&mut self, shared: &ShopWorkload) -> bool {
        // The order is never placed. It only selects an event and a ticket type, so that popular events get more readers.
        let Some((event, items)) = shared.order_generator.generate_order(&mut self.rng) else { return false };
        let Some((ticket_type, _quantity)) = items.first() else { return false };
        let page_seats = self.rng.random_range(PAGE_SEATS) as usize;
        queries::seat_map(&shared.shop.keys, &mut self.client, event, ticket_type, page_seats).await.is_ok()
    }

    /// Generates an order and places it. Returns whether it got a response.
    async fn purchase(&mut self, shared: &ShopWorkload, due: Nanos) -> bool {
        let Some(order) = self.next_order(shared, due) else { return false };
        has_response(&self.place(shared, order).await)
    }

    /// Buys an order with the scenario's strategy, and records its start and its outcome.
    async fn place(&mut self, shared: &ShopWorkload, mut order: Order) -> OrderOutcome {
        shared.shop.strategy.fit(&mut order);
        let key = order.key;
        let sink = self.client.sink().clone();
        sink.record(Event::OrderPlaced(order.placed(sink.now()))).await;
        let restore_count = sink.restore_count();
        let result = shared.shop.buy(&mut self.client, &mut self.state, &order).await;
        shared.order_generator.note(&order, &result.outcome);
        if let Some(last_call) = &shared.last_call {
            last_call.note(&order, &result.outcome);
        }
        if let OrderOutcome::Sold { revision } = result.outcome {
            self.last_purchase = Some(LastPurchase { revision, restore_count });
            if shared.has_cancellations {
                self.cancellable.add(order);
            }
        }
        let outcome = result.outcome.clone();
        record_order_end(&self.client, key, result).await;
        outcome
    }

    /// The next order of the current crowd, or else an ordinary order. `None` if there is nothing to buy.
    fn next_order(&mut self, shared: &ShopWorkload, due: Nanos) -> Option<Order> {
        let crowd_order = shared.crowds.as_ref().and_then(|crowds| crowds.next_order(shared.catalogue(), due));
        if let Some(CrowdOrder { user, event, items }) = crowd_order {
            return Some(Order { key: self.next_order_key(), user, event, items, due });
        }
        let (event, items) = shared.order_generator.generate_order(&mut self.rng)?;
        let key = self.next_order_key();
        let user = shared.order_generator.user_of_order(self.number, key.sequence).to_owned();
        Some(Order { key, user, event: event.to_owned(), items, due })
    }

    /// Cancels one of this buyer's earlier orders, or buys tickets if there is nothing to cancel. Returns whether it got a response.
    async fn cancel_random_order(&mut self, shared: &ShopWorkload, due: Nanos) -> bool {
        let Some(order) = self.cancellable.remove_random(&mut self.rng) else { return self.purchase(shared, due).await };
        let cancel = Cancel { key: self.next_order_key(), order, due };
        let sink = self.client.sink().clone();
        sink.record(Event::CancelPlaced(cancel.placed(sink.now()))).await;
        let result = shared.cancelling.cancel(&shared.shop, &mut self.client, &mut self.state, &cancel).await;
        // A conflict wrote nothing, so the order can still be cancelled later.
        if result.outcome == OrderOutcome::Conflict {
            self.cancellable.add(cancel.order);
        }
        record_order_end(&self.client, cancel.key, result).await
    }

    /// Returns the identifier for this buyer's next order or cancellation, which is unique within the run.
    fn next_order_key(&mut self) -> OrderKey {
        self.order_count += 1;
        OrderKey { buyer: self.number, sequence: self.order_count }
    }

    /// Writes a key of this buyer in a transaction that compares the whole range of user keys. The compare always holds. Returns whether
    /// the transaction succeeded.
    ///
    /// This has nothing to do with selling tickets. It provokes a bug in etcd 3.5.0 and 3.5.1 (etcd#13766) that leaves members with
    /// different data after a crash. Comparing many keys is slow, which makes it more likely that a crash hits the transaction.
    async fn write_with_range_compare(&mut self, shop: &Shop) -> bool {
        self.range_compare_count += 1;
        let Range { key, range_end, .. } = scan(shop.keys.key("user:"));
        let all_users_exist = Compare { key, range_end, target: CompareTarget::CreateRevision(0), relation: Relation::Greater };
        let worker = self.client.worker();
        let unique_value = format!("{}-{worker}-{}", shop.run_tag, self.range_compare_count).into();
        let put = put(shop.keys.meta(format_args!("guard:{worker}")), unique_value);
        let txn = Txn { compares: vec![all_users_exist], success: vec![TxnOp::Put(put)], failure: Vec::new() };
        matches!(call_etcd(&mut self.client, Purpose::RangeCompare, Request::Txn(txn)).await, CallOutcome::Ok(_))
    }
}

/// False if the order was rejected or if its outcome is unknown.
fn has_response(outcome: &OrderOutcome) -> bool {
    !matches!(outcome, OrderOutcome::Unknown | OrderOutcome::Rejected { .. })
}

/// Records the outcome of an order or a cancellation. Returns whether it [has a response](has_response).
async fn record_order_end(client: &RecordingClient, order: OrderKey, result: PurchaseResult) -> bool {
    let sink = client.sink();
    let responded = has_response(&result.outcome);
    let closed = OrderClosed {
        order,
        done: sink.now(),
        outcome: result.outcome,
        paid_cents: result.paid.0,
        attempts: result.attempts,
        seats: result.seats,
    };
    sink.record(Event::OrderClosed(closed)).await;
    responded
}

impl Worker for Buyer {
    fn client(&mut self) -> &mut RecordingClient {
        &mut self.client
    }

    fn operate(&mut self, due: Nanos) -> Pending<'_, bool> {
        match self.next_visit.take() {
            Some(visit) => Box::pin(self.visit(visit, due)),
            None => Box::pin(self.run_random_operation(due)),
        }
    }

    fn assign_fan(&mut self, visit: Visit) {
        self.next_visit = Some(visit);
    }

    fn begin_interval(&mut self, stop: &CancellationToken) {
        self.state.load_over = stop.clone();
    }

    fn back_off(&mut self) -> Duration {
        self.state.overload_pause(&self.client)
    }

    /// Revokes the lease that the buyer may hold for locks, and marks the buyer's part of the history as complete.
    fn close(mut self: Box<Self>) -> Pending<'static, ()> {
        Box::pin(async move {
            self.state.close(&mut self.client).await;
            self.client.close().await;
        })
    }
}

/// A buyer's recent orders that are known to be sold and have not been cancelled. An order with an unknown outcome is left out, because
/// it may not exist.
#[derive(Default)]
struct CancellableOrders(VecDeque<Order>);

impl CancellableOrders {
    /// Adds a sold order. If the list is full, the oldest order is dropped and will never be cancelled.
    fn add(&mut self, order: Order) {
        if self.0.len() >= CANCELLABLE_MAX {
            self.0.pop_front();
        }
        self.0.push_back(order);
    }

    /// Removes and returns a random order, or `None` if there are no orders.
    fn remove_random(&mut self, rng: &mut ChaCha8Rng) -> Option<Order> {
        self.0.remove(random_index(self.0.len(), rng)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operations_come_by_their_weight() {
        let mix = operation_weights(&Mix { purchase: 80, search: 15, orders: 4, revenue: 1, range_compare: 0, ..Mix::default() });
        let mut random = stream(1, "mix", 0);
        let purposes: Vec<_> = (0..10_000).map(|_| mix.sample(&mut random)).collect();
        let count = |wanted| purposes.iter().filter(|sampled| **sampled == wanted).count() as i64;
        for (operation, expected) in [(Purpose::Purchase, 8000), (Purpose::Search, 1500), (Purpose::Orders, 400), (Purpose::Revenue, 100)] {
            assert!((count(operation) - expected).abs() < 200, "{operation:?}: {}", count(operation));
        }
        assert_eq!(count(Purpose::RangeCompare), 0);
        assert!(count(Purpose::Revenue) > 0);
    }

    #[test]
    fn without_weights_everything_is_a_purchase() {
        let none = Mix { purchase: 0, search: 0, orders: 0, revenue: 0, range_compare: 0, ..Mix::default() };
        assert_eq!(operation_weights(&none).sample(&mut stream(1, "mix", 0)), Purpose::Purchase);
    }

    #[test]
    fn each_is_taken_once_and_the_oldest_are_dropped() {
        let order = |sequence| Order {
            key: OrderKey { buyer: 1, sequence },
            user: "ann".to_owned(),
            event: "e1".to_owned(),
            items: vec![("pink".to_owned(), 1)],
            due: 0,
        };
        let (mut cancellable, mut random) = (CancellableOrders::default(), stream(1, "choices", 0));
        assert_eq!(cancellable.remove_random(&mut random), None);
        for sequence in 0..70 {
            cancellable.add(order(sequence));
        }
        let mut taken: Vec<u32> = std::iter::from_fn(|| cancellable.remove_random(&mut random)).map(|order| order.key.sequence).collect();
        assert!(!taken.is_sorted(), "they are taken at random");
        taken.sort_unstable();
        assert_eq!(taken, (6..70).collect::<Vec<_>>());
    }
}
