//! The shop as a workload.

use std::sync::Arc;

use ticketcd_base::settings::generator::Generator;
use ticketcd_base::settings::problem::Checked;
use ticketcd_base::settings::types::{ReadMode, Watchers};
use ticketcd_history::run_info::StockLayout;
use ticketcd_history::store::Feature;
use ticketcd_shop::dataset::{self, Catalogue, Dataset, DatasetError, LoadOptions, Target};
use ticketcd_shop::shop::{Shop, StrategyContext};

use super::{OrderGenerator, ShopWorkload, WatchWorkload};
use crate::settings::Load;
use crate::worker::Pending;
use crate::workload::{
    ActiveWorkload, Footprint, OVERHEAD_BYTES, SeedError, Seeded, WorkloadContext, WorkloadPlan, WorkloadSettings, seeding_client, share,
};

/// Bytes that one purchase writes, about: a ticket, the event, and the purchases of its user, with what etcd stores beside a key.
const PURCHASE_BYTES: u64 = 2_000;

/// The shop has no table of its own in a scenario: its settings are `dataset` and keys of `load`, and are checked and drawn with those.
pub struct ShopSettings;

impl WorkloadSettings for ShopSettings {
    fn check(&self, _: &str, _: u32) -> Checked {
        Ok(())
    }

    fn weights(&self, load: &Load) -> Vec<(&'static str, u32)> {
        load.weights().map(|(key, weight)| (if key == "board" { "watch" } else { key }, weight)).to_vec()
    }

    fn main_operation(&self) -> &'static str {
        "purchase"
    }

    fn needs(&self, load: &Load) -> Vec<Feature> {
        let strategy = &load.strategy;
        let wanted = [
            (Feature::Transactions, true),
            (Feature::SerializableReads, [strategy.read(), load.queries.read].contains(&ReadMode::Serializable)),
            (Feature::Leases, strategy.relies_on_locks() || strategy.layout() == StockLayout::Held),
            (Feature::Locks, strategy.relies_on_locks()),
        ];
        wanted.into_iter().filter_map(|(feature, is_needed)| is_needed.then_some(feature)).collect()
    }

    fn watches(&self, load: &Load) -> Option<Watchers> {
        (load.mix.watcher > 0).then(|| load.watchers.clone())
    }

    fn footprint(&self, plan: &WorkloadPlan<'_>, operations: f64) -> Result<Footprint, DatasetError> {
        let mix = &plan.load.mix;
        let writes = operations * share(mix.purchase + mix.range_compare + mix.cancel, &plan.load.weights());
        let dataset = generate(plan)?;
        let bytes = dataset.entries.iter().map(|entry| (entry.key.len() + entry.value.len()) as u64 + OVERHEAD_BYTES).sum();
        // No more is sold than is for sale.
        let for_sale: u64 = dataset.catalogue.events.iter().flat_map(|event| &event.kinds).map(|kind| kind.total.unsigned_abs()).sum();
        Ok(Footprint { keys: dataset.entries.len() as u64, bytes, load_bytes: for_sale.min(writes as u64) * PURCHASE_BYTES })
    }

    fn start(&self, context: &WorkloadContext<'_>) -> Result<Box<dyn ActiveWorkload>, DatasetError> {
        Ok(buyers(context, open_shop(context), &generate(&context.plan)?.catalogue))
    }

    fn seed<'a>(&'a self, context: &'a WorkloadContext<'a>, target: &'a Target) -> Pending<'a, Result<Seeded, SeedError>> {
        Box::pin(async move {
            let catalogue = write_dataset(&context.plan, target).await?;
            let shop = open_shop(context);
            let events: Vec<String> = catalogue.events.iter().map(|event| event.id.clone()).collect();
            let mut client = seeding_client(target);
            shop.prepare(&mut client, &events).await.map_err(SeedError::Stock)?;
            client.close().await;
            Ok(Seeded { workload: buyers(context, shop.clone(), &catalogue), sale: Some((shop, catalogue)) })
        })
    }

    fn generate(_: &mut Generator<'_>, _: [u32; 7]) -> Self {
        Self
    }
}

/// Writes the dataset of a run, verifies it, and returns what it sells.
pub async fn write_dataset(plan: &WorkloadPlan<'_>, target: &Target) -> Result<Arc<Catalogue>, SeedError> {
    let dataset = generate(plan)?;
    let written = async {
        dataset::load(&dataset, target, LoadOptions::default(), |_| {}).await?;
        dataset::verify(&dataset, target, |_| {}).await
    };
    match written.await {
        // A dataset that was cut short is no shop to sell in.
        _ if target.stop.is_cancelled() => Err(SeedError::Stopped),
        Err(error) => Err(error.into()),
        Ok(_) => Ok(dataset.catalogue),
    }
}

fn generate(plan: &WorkloadPlan<'_>) -> Result<Dataset, DatasetError> {
    Dataset::generate(plan.dataset, plan.seed, plan.keys)
}

fn open_shop(context: &WorkloadContext<'_>) -> Shop {
    let load = context.plan.load;
    let strategy = load.strategy.start(&StrategyContext { buyers: load.buyers, supervision: context.supervision });
    Shop { keys: context.plan.keys.clone(), run_tag: context.run_tag.into(), date: context.date.into(), strategy }
}

fn buyers(context: &WorkloadContext<'_>, shop: Shop, catalogue: &Catalogue) -> Box<dyn ActiveWorkload> {
    let WorkloadPlan { load, dataset, seed, .. } = context.plan;
    let orders = OrderGenerator::new(load, dataset.popularity, catalogue);
    let watches = context.watches.clone().map(|watches| WatchWorkload::new(watches, &load.housekeeping));
    Box::new(ShopWorkload::new(load, seed, shop, orders, watches))
}
