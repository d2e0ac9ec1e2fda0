//! What the rest of a scenario must be like for a key to have an effect.

use ticketcd_base::settings::limits::HEARTBEATS_PER_ELECTION;
use ticketcd_base::settings::units::Span;
use ticketcd_shop::web::Api;

use super::Sender;
use crate::scenario::Scenario;
use crate::scenario::types::{Cluster, TimeScale, Workload};

pub(super) struct Need {
    pub(super) holds: fn(&Scenario, Sender) -> bool,
    /// The keys that decide it, as far as a matrix can vary them.
    pub(super) keys: &'static [&'static str],
    /// The end of a sentence that begins with "this setting would have no effect, because".
    pub(super) lack: &'static str,
    pub(super) remedy: &'static str,
}

/// The keys that decide which operations a workload has.
const WEIGHTS: &[&str] = &[
    "load.workload.kv.only",
    "load.workload.kv.put",
    "load.workload.kv.range",
    "load.workload.kv.delete",
    "load.workload.kv.txn",
    "load.workload.kv.list",
    "load.workload.kubernetes.list",
    "load.workload.kubernetes.watch",
    "load.workload.api.txn",
    "load.workload.api.watch",
    "load.background.workload",
];

/// Whether the workload has one of these operations.
pub(super) fn sends(scenario: &Scenario, operations: &[&str]) -> bool {
    scenario.load.workload_settings().weights().iter().any(|(name, weight)| *weight > 0 && operations.contains(name))
}

pub(super) fn compacts(scenario: &Scenario) -> bool {
    !scenario.load.housekeeping.compact_every.0.is_zero()
}

fn of_shop(scenario: &Scenario, holds: fn(&Api) -> bool) -> bool {
    scenario.shop.as_deref().is_none_or(holds)
}

pub(super) static SCALABLE: Need = Need {
    holds: |scenario, _| scenario.time_scale != Some(TimeScale::Auto) || scenario.adapts_to_machine(),
    keys: &["objective", "cluster", "load.arrivals"],
    lack: "\"auto\" does not apply with objectives, a rate search, timeouts in etcd's flags or a remote cluster",
    remedy: "give a number, or remove it",
};

pub(super) static PEERS: Need = Need {
    holds: |Scenario { cluster, .. }, _| cluster.members > 1,
    keys: &["cluster.members"],
    lack: "a single member has no peers",
    remedy: "use more members, or remove this setting",
};

pub(super) static OWN_HEARTBEAT: Need = Need {
    holds: |Scenario { cluster, .. }, _| {
        // A short election timeout is valid only with a short heartbeat interval.
        !cluster.exists() || cluster.election_timeout.0 < Cluster::default().heartbeat_interval.0 * HEARTBEATS_PER_ELECTION
    },
    keys: &[],
    lack: "an existing cluster keeps its own settings",
    remedy: "remove it, and configure the members themselves",
};

pub(super) static OWN_MEMBERS: Need = Need {
    holds: |scenario, _| !scenario.cluster.exists(),
    keys: &[],
    lack: "an existing cluster keeps its own settings",
    remedy: "remove it, and configure the members themselves",
};

pub(super) static VOLUMES: Need = Need {
    holds: |scenario, _| scenario.cluster.kubernetes.as_ref().is_none_or(|pods| pods.storage_class.is_some()),
    keys: &["cluster.kubernetes.storage_class"],
    lack: "the members have no volumes",
    remedy: "set cluster.kubernetes.storage_class, or remove it",
};

pub(super) static SECRET: Need = Need {
    holds: |scenario, _| scenario.cluster.kubernetes.as_ref().is_none_or(|pods| pods.secret.is_some()),
    keys: &[],
    lack: "there is no Secret",
    remedy: "pass its name with --secret, or remove this setting",
};

pub(super) static SELECTOR: Need = Need {
    holds: |scenario, _| scenario.cluster.selector().is_some(),
    keys: &[],
    lack: "no existing pods are selected",
    remedy: "select them with --selector, or remove this setting",
};

pub(super) static SHOP: Need = Need {
    holds: |scenario, sender| sender != Sender::Program || scenario.program_sells(),
    keys: &[],
    lack: "the program gets no shop",
    remedy: "set program.sells = true, or remove this setting",
};

pub(super) static CATALOGUE: Need = Need {
    holds: |scenario, _| scenario.dataset.catalogue.is_some(),
    keys: &["dataset.catalogue"],
    lack: "there is no catalogue",
    remedy: "pass the file with --catalogue, or remove this setting",
};

pub(super) static GENERATED_EVENTS: Need = Need {
    holds: |scenario, _| scenario.dataset.catalogue.is_none(),
    keys: &["dataset.catalogue"],
    lack: "the catalogue replaces it",
    remedy: "remove it, and change the catalogue instead",
};

pub(super) static STOCK_PER_TYPE: Need = Need {
    holds: |scenario, _| scenario.dataset.catalogue.is_none() && scenario.dataset.tickets.is_none(),
    keys: &["dataset.catalogue", "dataset.tickets"],
    lack: "dataset.tickets or a catalogue replaces it",
    remedy: "remove one of the two",
};

pub(super) static GENERATED_POPULARITY: Need = Need {
    holds: |scenario, _| scenario.dataset.listing().is_none_or(|listing| !listing.has_popularity()),
    keys: &["dataset.catalogue"],
    lack: "the catalogue replaces it",
    remedy: "remove it, and change the catalogue instead",
};

pub(super) static COMPACTION: Need = Need {
    holds: |scenario, _| compacts(scenario),
    keys: &["load.housekeeping.compact_every"],
    lack: "the load never compacts",
    remedy: "set load.housekeeping.compact_every, or remove this setting",
};

pub(super) static OWN_COMPACTION: Need = Need {
    holds: |scenario, _| compacts(scenario) && !scenario.cluster.exists(),
    keys: &["load.housekeeping.compact_every"],
    lack: "it needs compactions, on a cluster that ticketcd starts",
    remedy: "set load.housekeeping.compact_every and let ticketcd start the cluster, or remove this setting",
};

pub(super) static ENOUGH_OPERATIONS: Need = Need {
    holds: |Scenario { load, .. }, _| {
        let offered = load.total.map_or(load.offered_rate() * load.duration.0.as_secs_f64(), f64::from);
        load.minimum_operations().is_some() || f64::from(load.operations_min.unwrap_or(0)) <= offered
    },
    keys: &["load.arrivals", "load.total", "load.duration"],
    lack: "a load with a rate or a total is not extended, and this one has fewer operations",
    remedy: "raise load.total, the rate or load.duration, or remove this setting",
};

pub(super) static HELD_PURCHASES: Need = Need {
    holds: |scenario, _| scenario.is_staged(),
    keys: &["load.drivers", "fault"],
    lack: "purchases are held back only for a fault with `when.event.sold`, and never by drivers",
    remedy: "give a fault a share of the sale and run without drivers, or remove this setting",
};

pub(super) static BUYERS: Need = Need {
    holds: |scenario, _| scenario.load.fans.is_none(),
    keys: &[],
    lack: "it is for buyers, and this sale has fans, who arrive on their own schedule and order once each",
    remedy: "remove it, or remove the fans",
};

pub(super) static SPREAD_ARRIVALS: Need = Need {
    holds: |scenario, _| scenario.load.fans.as_ref().is_none_or(|fans| fans.over != Some(Span::default())),
    keys: &["load.fans.over"],
    lack: "the fans all come at once",
    remedy: "spread them over some time with --over, or remove this setting",
};

pub(super) static CHOICE: Need = Need {
    holds: |Scenario { dataset, .. }, _| dataset.listing().map_or(dataset.all_types() > 1, |listing| listing.ticket_types().count() > 1),
    keys: &["dataset.events", "dataset.ticket_types", "dataset.catalogue"],
    lack: "only one ticket type is on sale",
    remedy: "sell more events or ticket types, or remove this setting",
};

pub(super) static TIMED_ORDERS: Need = Need {
    holds: |scenario, _| scenario.load.is_to_sell() && !scenario.is_staged(),
    keys: &["load.mix", "fault"],
    lack: "only orders have waits, and not in a sale whose purchases are held back for its faults",
    remedy: "sell to a crowd with --fans, or remove this setting",
};

pub(super) static QUANTITIES: Need = Need {
    holds: |scenario, _| scenario.load.is_to_sell() && scenario.shop.as_ref().is_none_or(|shop| shop.orders_quantities()),
    keys: &["load.mix"],
    lack: "the load places no orders that have a quantity",
    remedy: "remove it, or add purchases to load.mix; for a web shop, put {quantity} into shop.buy.request",
};

pub(super) static SEVERAL_TYPES: Need = Need {
    holds: |scenario, _| scenario.load.is_to_sell() && scenario.shop.as_ref().is_none_or(|shop| shop.orders_several_types()),
    keys: &["load.mix"],
    lack: "the load places no orders that can have several ticket types",
    remedy: "remove it, or add purchases to load.mix; for a web shop, put a list of ticket types into shop.buy.request",
};

pub(super) static STRATEGIES: Need = Need {
    holds: |scenario, sender| {
        // A resolved scenario lists the defaults of every strategy.
        let are_defaults = scenario.load.alternatives.strategies().iter().all(|strategy| strategy.changed_settings().is_empty());
        matches!(sender, Sender::Buyers | Sender::Script) || are_defaults
    },
    keys: &["load.workload"],
    lack: "this load has no purchase strategy",
    remedy: "remove it",
};

pub(super) static BACKGROUND_CLIENTS: Need = Need {
    holds: |scenario, _| scenario.load.background.clients > 0,
    keys: &["load.background.clients"],
    lack: "there are no background clients",
    remedy: "set load.background.clients, or remove this setting",
};

pub(super) static KV_WEIGHTS: Need = Need {
    holds: |scenario, _| !matches!(&scenario.load.workload, Workload::Kv(kv) if kv.only.is_some()),
    keys: WEIGHTS,
    lack: "`only` replaces the weights",
    remedy: "remove one of the two",
};

pub(super) static KV_CHOSEN_KEYS: Need = Need {
    holds: |scenario, _| sends(scenario, &["put", "txn", "range", "delete", "keep_alive"]),
    keys: WEIGHTS,
    lack: "a list reads every key",
    remedy: "remove it, or give another operation a weight",
};

pub(super) static KV_WRITES: Need = Need {
    holds: |scenario, _| sends(scenario, &["put", "txn", "delete"]),
    keys: WEIGHTS,
    lack: "the load writes no keys",
    remedy: "give `put` or `txn` a weight, or remove this setting",
};

pub(super) static KV_READS: Need = Need {
    holds: |scenario, _| sends(scenario, &["range", "list"]),
    keys: WEIGHTS,
    lack: "the load reads no keys",
    remedy: "give `range` or `list` a weight, or remove this setting",
};

pub(super) static RANGES: Need = Need {
    holds: |scenario, _| sends(scenario, &["range"]),
    keys: WEIGHTS,
    lack: "the load has no range requests",
    remedy: "give `range` a weight, or remove this setting",
};

pub(super) static LISTS: Need = Need {
    holds: |scenario, _| sends(scenario, &["list"]),
    keys: WEIGHTS,
    lack: "the load has no lists",
    remedy: "give `list` a weight, or remove this setting",
};

pub(super) static LISTS_OR_WATCHES: Need = Need {
    holds: |scenario, _| sends(scenario, &["list", "watch"]),
    keys: WEIGHTS,
    lack: "the load has no lists",
    remedy: "give `list` or `watch` a weight, or remove this setting",
};

pub(super) static TRANSACTIONS: Need = Need {
    holds: |scenario, _| sends(scenario, &["txn"]),
    keys: WEIGHTS,
    lack: "the load has no transactions",
    remedy: "give `txn` a weight, or remove this setting",
};

pub(super) static WATCHES: Need = Need {
    holds: |scenario, _| sends(scenario, &["watch"]),
    keys: WEIGHTS,
    lack: "the load opens no watches",
    remedy: "give `watch` a weight, or remove this setting",
};

pub(super) static SCHEDULED_FAULTS: Need = Need {
    holds: |scenario, _| !scenario.faults.is_empty(),
    keys: &["fault"],
    lack: "the scenario has no scheduled fault",
    remedy: "schedule a fault and give the load no total, or remove this setting",
};

pub(super) static END_WITH_FAULTS: Need = Need {
    holds: |scenario, _| scenario.load.ends_with_faults || (scenario.load.ends_sold_out && !scenario.faults.is_empty()),
    keys: &[],
    lack: "the load does not wait for the end of its faults",
    remedy: "schedule a fault and set load.ends_with_faults = true, or remove this setting",
};

pub(super) static STAFF: Need = Need {
    holds: |scenario, _| of_shop(scenario, |shop| shop.create_event.is_some() || shop.stock.is_some() || shop.orders.is_some()),
    keys: &[],
    lack: "there is nothing to create or to read",
    remedy: "describe shop.create_event, shop.stock or shop.orders, or remove this table",
};

pub(super) static AMOUNTS: Need = Need {
    holds: |scenario, _| of_shop(scenario, |shop| shop.buy.amount.is_some() || shop.orders.iter().any(|orders| orders.amount.is_some())),
    keys: &[],
    lack: "no amount is read from a response",
    remedy: "describe shop.buy.amount or shop.orders.amount, or remove this setting; to send a price in cents, use {price_cents}",
};

pub(super) static CONFIRMATIONS: Need = Need {
    holds: |scenario, _| of_shop(scenario, |shop| !shop.buy.sold.is_empty()),
    keys: &[],
    lack: "no response confirms an order",
    remedy: "describe this field in shop.orders instead",
};

pub(super) static STOCK_ENTRIES: Need = Need {
    holds: |scenario, _| of_shop(scenario, |shop| shop.stock.iter().all(|stock| stock.each.is_some())),
    keys: &[],
    lack: "it selects among the entries of a list, and there is no shop.stock.each",
    remedy: "set shop.stock.each, or remove this setting",
};
