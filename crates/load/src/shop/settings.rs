//! The settings of the workload `shop`, and how it is seeded and started.

use std::sync::Arc;

use ticketcd_base::settings::problem::Checked;
use ticketcd_base::settings::types::{Cancellations, Mix, Queries, ReadMode, Watchers};
use ticketcd_client::etcd::Watches;
use ticketcd_client::etcd::seeding::Target;
use ticketcd_history::run_info::StockLayout;
use ticketcd_history::store::Feature;
use ticketcd_shop::dataset::{self, Catalogue, Dataset, DatasetError, LoadOptions};
use ticketcd_shop::shop::purchase::LISTED_SEATS_MAX;
use ticketcd_shop::shop::{Shop, StrategyContext};

use super::{Crowds, LastCall, OrderGenerator, PAGE_SEATS, ShopWorkload, Strategy, WatchWorkload};
use crate::fans::Fans;
use crate::worker::Pending;
use crate::workload::{
    ActiveWorkload, Amount, Behaviours, Blocked, Footprint, Leases, OVERHEAD_BYTES, SeedError, Space, Started, WorkloadContext,
    WorkloadPlan, WorkloadSettings, fraction_of_mix, operation_bytes_max, seeding_client,
};

/// The approximate bytes that one purchase writes: a ticket, the event and the user's purchases, plus etcd's overhead for each.
const PURCHASE_BYTES: u64 = 2_000;
/// The approximate bytes that each seat adds to a purchase: its key, its value, its number in the purchases and etcd's overhead.
const SEAT_BYTES: u64 = 300;
/// The usual length of the key of a user's purchases.
const KEY_BYTES: u32 = 64;
/// The usual bytes of a key of the dataset, with its value and etcd's overhead.
const ENTRY_BYTES: f64 = 400.0;
/// The size that the pages of a query aim for.
const QUERY_PAGE_BYTES: u64 = 256 << 10;

/// The keys of a scenario's `[load]` table that configure the shop. Unlike the other workloads, the shop has no table of its own.
#[derive(Clone, Copy)]
pub struct ShopSettings<'a> {
    pub fans: Option<&'a Fans>,
    /// The number of buyers, or of fans.
    pub buyers: u32,
    pub buyers_per_user: u32,
    pub ends_sold_out: bool,
    pub strategy: &'a Strategy,
    pub mix: &'a Mix,
    pub quantity_min: u32,
    pub quantity_max: u32,
    pub types_max: u32,
    pub queries: &'a Queries,
    pub cancellations: &'a Cancellations,
    pub watchers: &'a Watchers,
}

impl ShopSettings<'_> {
    /// The weights in `load.mix`, each with its key in the scenario.
    pub fn weights_by_key(&self) -> Vec<(&'static str, u32)> {
        vec![
            ("purchase", self.mix.purchase),
            ("search", self.mix.search),
            ("orders", self.mix.orders),
            ("revenue", self.mix.revenue),
            ("past_revenue", self.mix.past_revenue),
            ("seat_map", self.mix.seat_map),
            ("range_guard", self.mix.range_compare),
            ("cancel", self.mix.cancel),
            ("board", self.mix.watcher),
        ]
    }

    /// The share of the operations that write.
    fn order_share(&self) -> f64 {
        fraction_of_mix(self.mix.purchase + self.mix.range_compare + self.mix.cancel, &self.weights())
    }

    /// How many orders of average size buy all tickets.
    fn orders_for_stock(&self, plan: &WorkloadPlan<'_>) -> f64 {
        let SaleSize { tickets, .. } = size_of_sale(plan);
        tickets / (f64::midpoint(1.0, self.types_max.into()) * f64::midpoint(self.quantity_min.into(), self.quantity_max.into()))
    }

    /// The most keys for seats that one order creates.
    fn seats_per_order(&self) -> u64 {
        if self.strategy.layout() == StockLayout::Seated { u64::from(self.types_max) * u64::from(self.quantity_max) } else { 0 }
    }

    /// The space that the keys of seats add to a sale of this many tickets.
    fn with_seats(&self, space: Space, tickets: f64) -> Space {
        let per_order = self.seats_per_order();
        let per_operation = self.order_share() * per_order as f64;
        let at_most = if per_order > 0 { tickets } else { 0.0 };
        let add = |amount: Amount, each: f64| Amount {
            per_operation: amount.per_operation + per_operation * each,
            added_max: amount.added_max + at_most * each,
            ..amount
        };
        Space {
            bytes: add(space.bytes, SEAT_BYTES as f64),
            keys: add(space.keys, 1.0),
            operation_bytes_max: space.operation_bytes_max + per_order * SEAT_BYTES,
            request_bytes: space.request_bytes + per_order * SEAT_BYTES,
            ..space
        }
    }

    /// Starts the purchase strategy, and returns a shop that sells with it.
    fn open_shop(&self, context: &WorkloadContext<'_>) -> Shop {
        let strategy = self.strategy.start(&StrategyContext { buyers: self.buyers, supervision: context.supervision });
        Shop { keys: context.plan.keys.clone(), run_tag: context.run_tag.into(), date: context.date.into(), strategy }
    }

    /// Creates the workload whose buyers order from `catalogue` in `shop`.
    pub fn workload(
        &self,
        plan: &WorkloadPlan<'_>,
        watches: Option<Watches>,
        shop: Shop,
        catalogue: &Catalogue,
    ) -> Box<dyn ActiveWorkload> {
        Box::new(self.shop_workload(plan, watches, shop, catalogue))
    }

    fn shop_workload(&self, plan: &WorkloadPlan<'_>, watches: Option<Watches>, shop: Shop, catalogue: &Catalogue) -> ShopWorkload {
        let order_generator = OrderGenerator::new(*self, plan.dataset.popularity, catalogue);
        let watches = watches.map(|watches| WatchWorkload::new(watches, plan.housekeeping, self.strategy.layout()));
        let crowds = Crowds::new(catalogue, plan.seed, self.buyers, plan.duration);
        ShopWorkload { crowds, ..ShopWorkload::new(*self, plan.seed, shop, order_generator, watches) }
    }
}

impl WorkloadSettings for ShopSettings<'_> {
    /// Checks nothing, because the shop's settings are validated with the rest of the `[load]` table.
    fn check(&self, _path: &str, _txn_operations_max: u32) -> Checked {
        Ok(())
    }

    /// The weights in `load.mix`. The scenario key `board` is reported as `watch`, which is what the other workloads call it.
    fn weights(&self) -> Vec<(&'static str, u32)> {
        self.weights_by_key().into_iter().map(|(key, weight)| (if key == "board" { "watch" } else { key }, weight)).collect()
    }

    fn main_operation(&self) -> &'static str {
        "purchase"
    }

    /// The shop always needs transactions. The other API features depend on the purchase strategy and the read modes.
    fn needs(&self) -> Vec<Feature> {
        let strategy = self.strategy;
        let features = [
            (Feature::Transactions, true),
            (Feature::SerializableReads, [strategy.read(), self.queries.read].contains(&ReadMode::Serializable)),
            (Feature::Leases, strategy.relies_on_locks() || strategy.layout() == StockLayout::Held),
            (Feature::Locks, strategy.relies_on_locks()),
        ];
        features.into_iter().filter_map(|(feature, is_needed)| is_needed.then_some(feature)).collect()
    }

    /// The settings of the buyers' watches, if the mix includes any.
    fn watches(&self) -> Option<Watchers> {
        if self.mix.watcher > 0 { Some(self.watchers.clone()) } else { None }
    }

    /// The `quoted` strategy reads the price at an old revision, inside the transaction that makes the purchase.
    fn behaviours(&self) -> Behaviours {
        Behaviours { reads_old_revisions_in_writes: matches!(self.strategy, Strategy::Quoted(_)), ..Behaviours::default() }
    }

    /// Generates the dataset to measure its size.
    fn footprint(&self, plan: &WorkloadPlan<'_>) -> Result<Footprint, SeedError> {
        let orders = self.order_share();
        let dataset = generate_dataset(plan)?;
        let bytes: u64 = dataset.entries.iter().map(|entry| (entry.key.len() + entry.value.len()) as u64 + OVERHEAD_BYTES).sum();
        let tickets = dataset.catalogue.stock();
        let largest_value = dataset.entries.iter().map(|entry| entry.value.len() as u64).fold(PURCHASE_BYTES, u64::max);
        // There cannot be more purchases than tickets, and each user has one key for each event.
        let purchase_keys = tickets.min(u64::from(plan.dataset.users) * dataset.catalogue.events.len() as u64);
        let per_operation = |of_orders: Amount| Amount { per_operation: of_orders.per_operation * orders, ..of_orders };
        let Leases { expiring, renewed } = self.strategy.leases(self.buyers);
        let query_bytes = if self.mix.revenue > 0 || self.mix.past_revenue > 0 { bytes.min(QUERY_PAGE_BYTES) } else { PURCHASE_BYTES };
        let page_seats = if self.mix.seat_map > 0 { LISTED_SEATS_MAX.max(*PAGE_SEATS.end()) } else { LISTED_SEATS_MAX };
        let listed_seats = if self.seats_per_order() > 0 { tickets.min(page_seats.into()) } else { 0 };
        Ok(Footprint {
            space: self.with_seats(
                Space {
                    bytes: Amount::growing(bytes as f64, orders * PURCHASE_BYTES as f64).adding_at_most((tickets * PURCHASE_BYTES) as f64),
                    operation_bytes_max: operation_bytes_max(PURCHASE_BYTES * u64::from(self.types_max), largest_value),
                    request_bytes: PURCHASE_BYTES,
                    keys: Amount::growing(dataset.entries.len() as f64, orders).adding_at_most(purchase_keys as f64),
                    key_bytes: KEY_BYTES,
                },
                tickets as f64,
            ),
            leases: Leases { expiring: per_operation(expiring), renewed: per_operation(renewed) },
            watches: self.watches().map_or(0, |watches| watches.open_max),
            read_bytes: query_bytes.max(listed_seats * SEAT_BYTES),
            blocked: Blocked::None,
        })
    }

    /// Does without generating the dataset, and assumes one index key for each event.
    fn estimated_space(&self, plan: &WorkloadPlan<'_>) -> Space {
        let dataset = plan.dataset;
        let users = f64::from(dataset.users);
        let SaleSize { events, all_types, tickets } = size_of_sale(plan);
        let scarce = dataset.scarce();
        let keys = users + 2.0 * events + all_types + f64::from(scarce.events) * (2.0 + f64::from(scarce.ticket_types));
        let orders = self.order_share();
        let purchase_bytes = PURCHASE_BYTES as f64;
        let space = Space {
            bytes: Amount::growing(keys * ENTRY_BYTES, orders * purchase_bytes).adding_at_most(tickets * purchase_bytes),
            operation_bytes_max: PURCHASE_BYTES,
            request_bytes: PURCHASE_BYTES,
            keys: Amount::growing(keys, orders).adding_at_most(tickets.min(users * events)),
            key_bytes: KEY_BYTES,
        };
        self.with_seats(space, tickets)
    }

    fn estimated_orders(&self, plan: &WorkloadPlan<'_>) -> [Amount; 2] {
        let orders = Amount::growing(0.0, self.order_share());
        // Cancelled tickets are sold again.
        [orders, if self.mix.cancel > 0 { orders } else { orders.adding_at_most(self.orders_for_stock(plan)) }]
    }

    /// Each cancellation undoes a purchase.
    fn operations_to_sell_out(&self, plan: &WorkloadPlan<'_>) -> f64 {
        let net_purchases = (self.mix.purchase + self.mix.range_compare).saturating_sub(self.mix.cancel);
        self.orders_for_stock(plan) / fraction_of_mix(net_purchases, &self.weights())
    }

    /// Writes the dataset, lets the strategy move the stock to the keys that it sells from, and starts the workload.
    fn seed<'a>(&'a self, context: &'a WorkloadContext<'a>, target: &'a Target) -> Pending<'a, Started> {
        Box::pin(async move {
            let catalogue = write_dataset(&context.plan, target).await?;
            let shop = self.open_shop(context);
            let events: Vec<String> = catalogue.events.iter().map(|event| event.id.clone()).collect();
            let mut client = seeding_client(target);
            shop.prepare(&mut client, &events).await.map_err(SeedError::Prepare)?;
            client.close().await;
            let reserves_for = if let Strategy::Command(script) = self.strategy { script.reserves_for } else { None };
            let last_call = reserves_for.map(|lasts| Arc::new(LastCall::new(self.open_shop(context), lasts.0, self.buyers, &catalogue)));
            let workload = self.shop_workload(&context.plan, context.watches.clone(), shop, &catalogue);
            Ok(Box::new(ShopWorkload { last_call, ..workload }) as Box<dyn ActiveWorkload>)
        })
    }

    /// Starts the workload on a dataset that another process has written. The same seed generates the same catalogue here.
    fn start(&self, context: &WorkloadContext<'_>) -> Started {
        Ok(self.workload(&context.plan, context.watches.clone(), self.open_shop(context), &generate_dataset(&context.plan)?.catalogue))
    }
}

struct SaleSize {
    events: f64,
    /// The ticket types of all events together.
    all_types: f64,
    tickets: f64,
}

/// Estimates the size of the sale without generating the dataset.
fn size_of_sale(plan: &WorkloadPlan<'_>) -> SaleSize {
    let dataset = plan.dataset;
    if let Some(listing) = dataset.listing() {
        return SaleSize {
            events: listing.events.len() as f64,
            all_types: listing.ticket_types().count() as f64,
            tickets: listing.ticket_count() as f64,
        };
    }
    let events = f64::from(dataset.events);
    let all_types = events * f64::from(dataset.ticket_types);
    let mean_stock = f64::midpoint(dataset.stock.min.into(), dataset.stock.max.into());
    SaleSize { events, all_types, tickets: dataset.tickets.map_or(all_types * mean_stock, f64::from) }
}

/// Generates the run's dataset, writes it, and reads it back to verify it. Returns the catalogue of what is for sale.
pub async fn write_dataset(plan: &WorkloadPlan<'_>, target: &Target) -> Result<Arc<Catalogue>, SeedError> {
    let dataset = generate_dataset(plan)?;
    let write_and_verify = async {
        dataset::load(&dataset, target, LoadOptions::default(), |_progress| {}).await?;
        dataset::verify(&dataset, target, |_progress| {}).await
    };
    match write_and_verify.await {
        // If the run was stopped, the dataset may be incomplete whatever the result says.
        _ if target.stop.is_cancelled() => Err(SeedError::Stopped),
        Err(error) => Err(error.into()),
        Ok(_) => Ok(dataset.catalogue),
    }
}

/// Generates the shop's keys and values in memory, from the scenario's `[dataset]` table and the seed.
fn generate_dataset(plan: &WorkloadPlan<'_>) -> Result<Dataset, DatasetError> {
    Dataset::generate(plan.dataset, plan.seed, plan.keys)
}

impl From<DatasetError> for SeedError {
    fn from(error: DatasetError) -> Self {
        Self::Dataset(error.into())
    }
}
