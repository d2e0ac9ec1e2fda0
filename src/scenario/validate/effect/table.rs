//! Which sender of load reads which key of a scenario. A test fails for a key that is missing here.

use super::Sender::{self, Buyers, Program, Script, WebShop, Workload};
use super::needs::{self, Need};

/// Keys that have an effect under the same conditions.
pub(super) struct Row {
    /// A key that ends in `.*` stands for a table with everything in it.
    pub(super) keys: &'static [&'static str],
    pub(super) readers: &'static [Sender],
    /// What the rest of the scenario must be like.
    pub(super) need: Option<&'static Need>,
}

const ALL: &[Sender] = &[Buyers, Script, Workload, WebShop, Program];
/// ticketcd schedules their operations.
const SCHEDULED: &[Sender] = &[Buyers, Script, Workload, WebShop];
/// ticketcd connects them to etcd.
const CONNECTED: &[Sender] = &[Buyers, Script, Workload];
/// ticketcd chooses their orders.
const ORDERING: &[Sender] = &[Buyers, Script, WebShop];
const OWN_SHOP: &[Sender] = &[Buyers, Script];
const SELLING: &[Sender] = &[Buyers, Script, WebShop, Program];
const EXEC: &[Sender] = &[WebShop, Program];

const fn read_by(readers: &'static [Sender], keys: &'static [&'static str]) -> Row {
    Row { keys, readers, need: None }
}

const fn read_if(readers: &'static [Sender], need: &'static Need, keys: &'static [&'static str]) -> Row {
    Row { keys, readers, need: Some(need) }
}

/// `validate` refuses further combinations, whoever wrote them: the settings of another backend, or of an operation that is not in the mix.
#[rustfmt::skip]
pub(super) static ROWS: &[Row] = &[
    // These describe the scenario, or are for the command that they are named after.
    read_by(ALL, &["name", "description", "expect", "reaches", "canary.*", "lesson.*", "verify.*"]),
    // An objective's metric is checked in `metrics`, and a fault's target when the faults are planned.
    read_by(ALL, &["cluster.*", "known.*", "objective.*", "fault.*", "random_faults.*"]),
    read_if(ALL, &needs::SCALABLE, &["time_scale"]),
    read_if(ALL, &needs::PEERS, &["cluster.peer_round_trip"]),
    read_if(ALL, &needs::OWN_HEARTBEAT, &["cluster.heartbeat_interval"]),
    read_if(ALL, &needs::OWN_MEMBERS, &["cluster.kubernetes.member_cpu", "cluster.kubernetes.member_memory", "cluster.kubernetes.storage_class"]),
    read_if(ALL, &needs::VOLUMES, &["cluster.kubernetes.storage_size"]),
    read_if(ALL, &needs::SECRET, &["cluster.kubernetes.secret_keys"]),
    read_if(ALL, &needs::SELECTOR, &["cluster.kubernetes.port"]),

    read_if(SELLING, &needs::SHOP, &["dataset"]),
    read_by(SELLING, &["dataset.users", "dataset.catalogue"]),
    read_if(SELLING, &needs::CATALOGUE, &["dataset.columns.*", "dataset.encoding"]),
    read_if(SELLING, &needs::GENERATED_EVENTS, &["dataset.events", "dataset.ticket_types", "dataset.tickets", "dataset.price.*", "dataset.scarce_events"]),
    read_if(SELLING, &needs::STOCK_PER_TYPE, &["dataset.stock.*"]),
    read_if(ORDERING, &needs::GENERATED_POPULARITY, &["dataset.popularity.*"]),

    read_by(ALL, &["load", "load.duration", "load.in_flight_min"]),
    read_if(ALL, &needs::SCHEDULED_FAULTS, &["load.ends_with_faults"]),
    read_by(ALL, &["load.housekeeping", "load.housekeeping.compact_every", "load.housekeeping.defragment_every", "load.housekeeping.optional"]),
    read_if(ALL, &needs::COMPACTION, &["load.housekeeping.keep_revisions"]),
    read_by(SELLING, &["load.ends_sold_out"]),
    read_by(SCHEDULED, &["load.buyers", "load.clients", "load.arrivals.*", "load.total", "load.warm_up", "load.timeout"]),
    read_if(SCHEDULED, &needs::ENOUGH_OPERATIONS, &["load.operations_min"]),
    read_by(CONNECTED, &["load.members", "load.only_members", "load.keep_alive.*", "load.channels"]),
    read_by(&[Buyers, Workload], &["load.drivers"]),
    read_if(ORDERING, &needs::HELD_PURCHASES, &["load.exact_shares"]),
    read_if(ORDERING, &needs::QUANTITIES, &["load.quantity_min", "load.quantity_max"]),
    read_by(ORDERING, &["load.fans", "load.fans.count", "load.fans.over", "load.fans.patience", "load.fans.retries"]),
    read_if(ORDERING, &needs::SPREAD_ARRIVALS, &["load.fans.shape"]),
    read_if(ORDERING, &needs::CHOICE, &["load.fans.other_choices"]),
    read_if(ORDERING, &needs::TIMED_ORDERS, &["load.wait_bound"]),
    read_if(ORDERING, &needs::SEVERAL_TYPES, &["load.types_max"]),
    read_by(OWN_SHOP, &["load.strategy.*", "load.mix.*", "load.buyers_per_user", "load.queries.*", "load.cancellations.*", "load.boards.*"]),
    read_if(ALL, &needs::STRATEGIES, &["load.alternatives.*"]),
    read_by(OWN_SHOP, &["load.background", "load.background.clients"]),
    read_if(OWN_SHOP, &needs::BACKGROUND_CLIENTS, &["load.background.think", "load.background.workload"]),

    read_by(CONNECTED, &["load.workload", "load.workload.kv", "load.workload.kubernetes", "load.workload.api"]),
    read_by(CONNECTED, &["load.workload.auth.*", "load.workload.coordination.*"]),
    read_by(CONNECTED, &[
        "load.workload.kv.only", "load.workload.kv.key_size", "load.workload.kv.val_size", "load.workload.kv.key_space_size",
        "load.workload.kv.watchers", "load.workload.kv.watch", "load.workload.kv.put_ttl", "load.workload.kv.leases",
        "load.workload.kv.lease_ttl", "load.workload.kv.renew",
    ]),
    read_if(CONNECTED, &needs::KV_WEIGHTS, &[
        "load.workload.kv.put", "load.workload.kv.range", "load.workload.kv.txn", "load.workload.kv.list", "load.workload.kv.delete",
        "load.workload.kv.keep_alive",
    ]),
    read_if(CONNECTED, &needs::KV_CHOSEN_KEYS, &["load.workload.kv.popularity"]),
    read_if(CONNECTED, &needs::KV_WRITES, &["load.workload.kv.sequential_keys"]),
    read_if(CONNECTED, &needs::KV_READS, &["load.workload.kv.read", "load.workload.kv.count_only", "load.workload.kv.keys_only"]),
    read_if(CONNECTED, &needs::RANGES, &["load.workload.kv.limit"]),
    read_if(CONNECTED, &needs::LISTS, &["load.workload.kv.page_size", "load.workload.kubernetes.list_all_namespaces"]),
    read_if(CONNECTED, &needs::TRANSACTIONS, &["load.workload.kv.txn_ops", "load.workload.api.old_reads_in_writes"]),
    read_by(CONNECTED, &[
        "load.workload.kubernetes.create", "load.workload.kubernetes.delete", "load.workload.kubernetes.event",
        "load.workload.kubernetes.get", "load.workload.kubernetes.list", "load.workload.kubernetes.update",
        "load.workload.kubernetes.watch", "load.workload.kubernetes.objects", "load.workload.kubernetes.object_size",
    ]),
    read_if(CONNECTED, &needs::LISTS_OR_WATCHES, &["load.workload.kubernetes.page_size"]),
    read_if(CONNECTED, &needs::WATCHES, &[
        "load.workload.kubernetes.watches_max", "load.workload.kubernetes.progress_every",
        "load.workload.api.slow_watch_percent", "load.workload.api.watch_back_max",
    ]),
    read_by(CONNECTED, &[
        "load.workload.api.put", "load.workload.api.range", "load.workload.api.txn", "load.workload.api.delete", "load.workload.api.lease",
        "load.workload.api.watch", "load.workload.api.invalid", "load.workload.api.keys", "load.workload.api.large_value_size",
        "load.workload.api.negative_revisions", "load.workload.api.sessions",
    ]),
    read_if(CONNECTED, &needs::OWN_COMPACTION, &["load.workload.api.compact_recreated_keys"]),

    read_by(ALL, &["program"]),
    read_by(EXEC, &[
        "program.instances", "program.restart", "program.sells", "program.start_timeout", "program.stop_timeout",
        "program.fail_on_warnings", "program.accept.*", "program.record_values",
    ]),
    read_by(&[Program], &["program.begins_with_key", "program.must_exit"]),
    read_if(EXEC, &needs::END_WITH_FAULTS, &["program.recovery_time"]),
    read_if(EXEC, &needs::SHOP, &["program.reserves_for"]),

    read_by(&[WebShop], &[
        "shop", "shop.ready", "shop.register", "shop.login", "shop.create_event", "shop.ticket_types", "shop.limit_per_user",
        "shop.buy.*", "shop.stock.*", "shop.orders.*",
    ]),
    read_if(&[WebShop], &needs::STAFF, &["shop.admin_login.*"]),
    read_if(&[WebShop], &needs::AMOUNTS, &["shop.amounts_in_cents"]),
    read_if(&[WebShop], &needs::CONFIRMATIONS, &["shop.buy.amount", "shop.buy.seats"]),
    read_if(&[WebShop], &needs::STOCK_ENTRIES, &["shop.stock.event", "shop.stock.type"]),
];
