//! The buyers of the shop: what they do, for whom, and which events they prefer.

mod order_generator;
mod settings;
mod watch_workload;

use std::collections::VecDeque;
use std::sync::Arc;

pub use order_generator::OrderGenerator;
use rand_chacha::ChaCha8Rng;
pub use settings::{ShopSettings, write_dataset};
use ticketcd_base::settings::streams::stream;
use ticketcd_base::settings::types::{Mix, ReadMode};
use ticketcd_client::etcd::RecordingClient;
use ticketcd_history::annotation::{OrderClosed, OrderOutcome, Purpose};
use ticketcd_history::call::CallOutcome;
use ticketcd_history::event::Event;
use ticketcd_history::request::{Compare, CompareTarget, Range, Relation, Request, Txn, TxnOp};
use ticketcd_history::{Nanos, OrderKey};
use ticketcd_shop::shop::{Cancel, Cancelling, Order, PurchaseResult, RetryPolicy, Shop, StockCache, put, queries, scan};
pub use watch_workload::WatchWorkload;

use super::choice::{Weights, position};
use super::settings::Load;
use super::worker::{Pending, Worker, close_operation};
use super::workload::ActiveWorkload;

/// Orders that a buyer can cancel, at most; the oldest is dropped first and is then never cancelled.
const CANCELLABLE_MAX: usize = 64;

/// The buyers of a shop, and what they share; none of it changes.
pub struct ShopWorkload {
    seed: u64,
    shop: Shop,
    cancelling: Cancelling,
    has_cancellations: bool,
    /// Draws their orders and queries.
    orders: OrderGenerator,
    mix: Weights,
    purchase_reads: ReadMode,
    query_reads: ReadMode,
    /// The watches of the load, if there are any.
    watches: Option<WatchWorkload>,
}

impl ShopWorkload {
    /// The buyers of a load. Without `watches`, an operation that opens one is not answered.
    pub fn new(load: &Load, seed: u64, shop: Shop, generator: OrderGenerator, watches: Option<WatchWorkload>) -> Self {
        Self {
            seed,
            shop,
            cancelling: Cancelling(RetryPolicy::new(load.cancellations.attempts, load.cancellations.back_off)),
            has_cancellations: load.mix.cancel > 0,
            orders: generator,
            mix: weights(&load.mix),
            purchase_reads: load.strategy.read(),
            query_reads: load.queries.read,
            watches,
        }
    }
}

/// The mix of a scenario. With no weight at all everything is a purchase.
fn weights(mix: &Mix) -> Weights {
    Weights(vec![
        (Purpose::Purchase, mix.purchase),
        (Purpose::Search, mix.search),
        (Purpose::Orders, mix.orders),
        (Purpose::Revenue, mix.revenue),
        (Purpose::RangeCompare, mix.range_compare),
        (Purpose::Cancel, mix.cancel),
        (Purpose::Watcher, mix.watcher),
    ])
}

impl ActiveWorkload for ShopWorkload {
    fn worker(self: Arc<Self>, number: u32, client: RecordingClient) -> Box<dyn Worker> {
        Box::new(Buyer {
            number,
            common: Arc::clone(&self),
            caller: client,
            cache: StockCache::new(stream(self.seed, "back-off", number)).with_intentions(stream(self.seed, "intentions", number)),
            cancellable: CancellableOrders::default(),
            choices: stream(self.seed, "choices", number),
            orders: 0,
            range_compares: 0,
        })
    }

    fn close(&self) -> Pending<'_, ()> {
        Box::pin(self.shop.close())
    }
}

/// A buyer: one operation at a time, each recorded from beginning to end. It keeps its stock cache and its count of orders over all
/// phases of a run.
struct Buyer {
    number: u32,
    common: Arc<ShopWorkload>,
    caller: RecordingClient,
    cache: StockCache,
    cancellable: CancellableOrders,
    /// Draws what to do.
    choices: ChaCha8Rng,
    orders: u32,
    range_compares: u32,
}

impl Buyer {
    async fn run_one(&mut self, due: Nanos) -> bool {
        let common = Arc::clone(&self.common);
        let (keys, orders) = (&common.shop.keys, &common.orders);
        let sampled = common.mix.sample(&mut self.choices);
        let is_query = matches!(sampled, Purpose::Search | Purpose::Orders | Purpose::Revenue);
        self.caller.set_read_mode(if is_query { common.query_reads } else { common.purchase_reads });
        let sent = self.caller.sink().now();
        let responded = match sampled {
            Purpose::Search => queries::search(keys, &mut self.caller, &orders.generate_search(&mut self.choices)).await.is_ok(),
            Purpose::Orders => queries::orders_of(keys, &mut self.caller, orders.user_of_order(self.number, self.orders)).await.is_ok(),
            Purpose::Revenue => {
                // Without events there is no type, and the revenue of no type is zero.
                let kind = orders.sample_type(&mut self.choices).unwrap_or_default();
                queries::revenue_of(keys, &mut self.caller, kind).await.is_ok()
            }
            Purpose::Watcher => match &common.watches {
                Some(watches) => watches.open(orders, keys, self.number, self.caller.member(), &mut self.choices).await,
                None => false,
            },
            Purpose::RangeCompare => self.write_range_compare(&common.shop).await,
            Purpose::Cancel => return self.cancel(&common, due).await,
            _ => return self.purchase(&common, due).await,
        };
        close_operation(&self.caller, sampled, due, sent, responded).await
    }

    async fn purchase(&mut self, common: &ShopWorkload, due: Nanos) -> bool {
        let Some((event, items)) = common.orders.generate_order(&mut self.choices) else { return false };
        let key = self.next_order();
        let user = common.orders.user_of_order(self.number, key.sequence).to_owned();
        let order = Order { key, user, event: event.to_owned(), items, due };
        let sink = self.caller.sink().clone();
        sink.record(Event::OrderPlaced(order.placed(sink.now()))).await;
        let bought = common.shop.buy(&mut self.caller, &mut self.cache, &order).await;
        if common.has_cancellations && matches!(bought.outcome, OrderOutcome::Sold { .. }) {
            self.cancellable.note(order);
        }
        self.close_order(key, bought).await
    }

    /// Cancels an order. After a conflict nothing was written, so the order can be cancelled again.
    async fn cancel(&mut self, common: &ShopWorkload, due: Nanos) -> bool {
        // Without an order to cancel, the buyer buys.
        let Some(order) = self.cancellable.take(&mut self.choices) else { return self.purchase(common, due).await };
        let cancel = Cancel { key: self.next_order(), order, due };
        let sink = self.caller.sink().clone();
        sink.record(Event::CancelPlaced(cancel.placed(sink.now()))).await;
        let cancelled = common.cancelling.cancel(&common.shop, &mut self.caller, &mut self.cache, &cancel).await;
        if cancelled.outcome == OrderOutcome::Conflict {
            self.cancellable.note(cancel.order);
        }
        self.close_order(cancel.key, cancelled).await
    }

    fn next_order(&mut self) -> OrderKey {
        self.orders += 1;
        OrderKey { buyer: self.number, sequence: self.orders }
    }

    async fn close_order(&self, order: OrderKey, bought: PurchaseResult) -> bool {
        let sink = self.caller.sink();
        let responded = !matches!(bought.outcome, OrderOutcome::Unknown | OrderOutcome::Rejected { .. });
        let closed = OrderClosed { order, done: sink.now(), outcome: bought.outcome, paid_cents: bought.paid.0, attempts: bought.attempts };
        sink.record(Event::OrderClosed(closed)).await;
        responded
    }

    /// Writes the buyer's own compare key if every user of the shop exists, which they do. No shop business: comparing a *range* of keys
    /// meets a bug of etcd 3.5.0 and 3.5.1 (etcd issue 13766) that leaves members with different data after a crash. There are many
    /// users, and the longer the comparison takes, the more often a crash hits it. Returns whether it was answered.
    async fn write_range_compare(&mut self, shop: &Shop) -> bool {
        self.range_compares += 1;
        let Range { key, range_end, .. } = scan(shop.keys.key("user:"));
        let compare = Compare { key, range_end, target: CompareTarget::CreateRevision(0), relation: Relation::Greater };
        let worker = self.caller.worker();
        // No value is written twice.
        let value = format!("{}-{worker}-{}", shop.run_tag, self.range_compares).into();
        let put = put(shop.keys.meta(format_args!("guard:{worker}")), value);
        let txn = Txn { compares: vec![compare], success: vec![TxnOp::Put(put)], failure: Vec::new() };
        matches!(self.caller.call(Purpose::RangeCompare, &[], Request::Txn(txn)).await, CallOutcome::Ok(_))
    }
}

impl Worker for Buyer {
    fn client(&mut self) -> &mut RecordingClient {
        &mut self.caller
    }

    fn operate(&mut self, due: Nanos) -> Pending<'_, bool> {
        Box::pin(self.run_one(due))
    }

    /// Revokes its lease, and marks its record as complete.
    fn close(mut self: Box<Self>) -> Pending<'static, ()> {
        Box::pin(async move {
            self.cache.close(&mut self.caller).await;
            self.caller.close().await;
        })
    }
}

/// A buyer's own orders that were acknowledged as sold and not cancelled yet. An order with an unknown outcome is not among them:
/// it may not exist.
#[derive(Default)]
struct CancellableOrders(VecDeque<Order>);

impl CancellableOrders {
    /// Adds an order that was sold.
    fn note(&mut self, order: Order) {
        if self.0.len() >= CANCELLABLE_MAX {
            self.0.pop_front();
        }
        self.0.push_back(order);
    }

    /// Removes a random order and returns it.
    fn take(&mut self, random: &mut ChaCha8Rng) -> Option<Order> {
        self.0.remove(position(self.0.len(), random)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operations_come_by_their_weight() {
        let mix = weights(&Mix { purchase: 80, search: 15, orders: 4, revenue: 1, range_compare: 0, ..Mix::default() });
        let mut random = stream(1, "mix", 0);
        let generator: Vec<_> = (0..10_000).map(|_| mix.sample(&mut random)).collect();
        let count = |wanted| generator.iter().filter(|sampled| **sampled == wanted).count() as i64;
        for (operation, expected) in [(Purpose::Purchase, 8000), (Purpose::Search, 1500), (Purpose::Orders, 400), (Purpose::Revenue, 100)] {
            assert!((count(operation) - expected).abs() < 200, "{operation:?}: {}", count(operation));
        }
        assert_eq!(count(Purpose::RangeCompare), 0);
        assert!(count(Purpose::Revenue) > 0);
    }

    #[test]
    fn without_weights_everything_is_a_purchase() {
        let none = Mix { purchase: 0, search: 0, orders: 0, revenue: 0, range_compare: 0, ..Mix::default() };
        assert_eq!(weights(&none).sample(&mut stream(1, "mix", 0)), Purpose::Purchase);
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
        let (mut standing, mut random) = (CancellableOrders::default(), stream(1, "choices", 0));
        assert_eq!(standing.take(&mut random), None);
        for sequence in 0..70 {
            standing.note(order(sequence));
        }
        let mut taken: Vec<u32> = std::iter::from_fn(|| standing.take(&mut random)).map(|order| order.key.sequence).collect();
        assert!(!taken.is_sorted(), "they are taken at random");
        taken.sort_unstable();
        assert_eq!(taken, (6..70).collect::<Vec<_>>());
    }
}
