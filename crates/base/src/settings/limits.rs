//! The bounds of the numbers in a scenario.

use std::ops::RangeInclusive;
use std::time::Duration;

/// Longest load, and longest span of anything within it.
pub const SPAN_MAX: Duration = Duration::from_hours(7 * 24);
/// Longest request timeout.
pub const TIMEOUT_MAX: Duration = Duration::from_secs(60);
/// Longest delay of a sync: a member that is killed ends only after it.
pub const SYNC_DELAY_MAX: Duration = Duration::from_secs(10);
/// Longest time to live of a lease: the end of a run waits for those that are left.
pub const LEASE_TTL_MAX: Duration = Duration::from_secs(60);
/// A stall that is rarer than this happens in no run.
pub const STALL_EVERY_MAX: u32 = 1_000_000;
/// etcd refuses a longer election timeout.
pub const ELECTION_TIMEOUT_MAX: Duration = Duration::from_secs(50);
/// etcd refuses an election timeout of fewer heartbeats.
pub const HEARTBEATS_PER_ELECTION: u32 = 5;
/// How many members a cluster may have: etcd recommends no more.
pub const MEMBERS: RangeInclusive<u8> = 1..=7;

/// Most buyers: each is a task and has a latency record.
pub const BUYERS_MAX: u32 = 100_000;
/// Most users.
pub const USERS_MAX: u32 = 1_000_000;
/// Longest value of a new shop, in bytes: just below what etcd takes in one request by default (`--max-request-bytes`).
pub const SHOP_VALUE_BYTES_MAX: u32 = 1_500_000;
/// Most events. The search index lists all events with a word in one value, where each id takes 39 bytes.
pub const EVENTS_MAX: u32 = SHOP_VALUE_BYTES_MAX / 39;
/// Most ticket types of an event: there are as many colours.
pub const TICKET_TYPES_MAX: u8 = 12;
/// Most tickets of one type.
pub const STOCK_MAX: u32 = 1_000_000_000;
/// Highest price of a ticket. It allows for currencies in which a ticket costs millions.
pub const PRICE_MAX: u32 = 100_000_000;
/// Largest Zipf exponent: beyond it, practically everything is about one event.
pub const ZIPF_MAX: f64 = 10.0;
/// Most tickets in one line of an order.
pub const QUANTITY_MAX: u32 = 100;
/// Most transactions for one order.
pub const ATTEMPTS_MAX: u32 = 1_000;
/// Fewest operations in a transaction of a batch: below, nothing would be batched.
pub const TXN_OPERATIONS_MIN: u32 = 8;
/// Most operations in a transaction of a batch: etcd's own limit is 128, and can be raised.
pub const TXN_OPERATIONS_MAX: u32 = 10_000;
/// Operations that etcd accepts in one transaction by default.
pub const TXN_OPERATIONS_OF_ETCD: u32 = 128;
/// Most shards of a ticket: the ticket and all its shards are written in one transaction.
pub const SHARDS_MAX: u8 = 64;
/// Most watchers at the same time.
pub const WATCHERS_MAX: u32 = 10_000;
/// Most watch streams of watchers to one member.
pub const WATCH_STREAMS_MAX: u8 = 64;
/// Most revisions that compactions keep: more than any run writes.
pub const REVISIONS_MAX: u32 = 100_000_000;
/// Most connections to one member.
pub const CHANNELS_MAX: u16 = 10_000;
/// Largest weight in a mix.
pub const WEIGHT_MAX: u32 = 1_000_000;
/// Longest key, in bytes.
pub const KEY_BYTES_MAX: u32 = 1_024;
/// Shortest value: it has an id, by which the request that wrote it is recognised.
pub const VALUE_BYTES_MIN: u32 = 8;
/// Longest value on any cluster. etcd advises against requests of more than 10 MiB, and a recorded event must hold several values.
pub const VALUE_BYTES_MAX: u32 = 16 << 20;
/// Most random faults in a run: the plan and the result list every one.
pub const RANDOM_FAULTS_MAX: u32 = 250_000;
/// Most keys.
pub const KEYS_MAX: u32 = 10_000_000;
/// Most operations that an objective can ask for.
pub const OPERATIONS_MAX: u32 = 1_000_000_000;
/// Highest rate a second.
pub const RATE_MAX: f64 = 1_000_000.0;
/// Largest share of the calibrated rate: ten times what the cluster can do.
pub const SHARE_MAX: f64 = 10.0;
/// Longest name.
pub const NAME_LENGTH_MAX: usize = 64;
/// Largest file, in bytes.
pub const FILE_BYTES_MAX: u64 = 1024 * 1024;
