//! The settings of the workload `kv`.

use std::ops::Not;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::generator::Generator;
use ticketcd_base::settings::limits;
use ticketcd_base::settings::problem::{Checked, Problem, between, span};
use ticketcd_base::settings::types::{Popularity, ReadMode, Watchers};
use ticketcd_base::settings::units::Span;
use ticketcd_client::etcd::seeding::Target;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::store::Feature;

use super::KvWorkload;
use crate::choice::Weights;
use crate::seeder::Seeder;
use crate::sizes::{LIST_BYTES_MAX, RESPONSE_BYTES_MAX};
use crate::worker::Pending;
use crate::workload::{
    Amount, Behaviours, Blocked, Footprint, Leases, OVERHEAD_BYTES, RandomWeights, SeedError, SizeScope, Space, Started, WorkloadContext,
    WorkloadPlan, WorkloadSettings, check_weights, fraction_of_mix, operation_bytes_max,
};

/// A transaction with more bytes of values than this counts as large.
const LARGE_TXN_BYTES: u32 = 100_000;

const WATCHERS_MAX: u32 = 100_000;
/// etcd buffers 128 responses for each watch stream, and delays the watches that do not fit. With three members, this many watchers for
/// each stream of a member keep a stream below that.
const WATCHERS_PER_STREAM: u32 = 300;
const WATCH_STREAMS_MAX: u32 = 32;
/// Progress requests reveal a stream that has died. They are rare, so that they add little to the load.
const PROGRESS_INTERVAL: Span = Span::seconds(2);

/// The keys of the leases that remain after the load are read in one response, which limits their number.
const LEASES_MAX: u32 = 500_000;
/// The length of a key such as `lease/0/expiring/694d77aa9e38260f`.
const LEASE_KEY_BYTES: u32 = 33;
const DEFAULT_LEASE_TTL: Span = Span::seconds(300);

/// A workload that writes and reads plain keys, optionally with watchers and leases.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct KvSettings {
    /// Weight of single-key writes, as in `benchmark put`. It stays 1 beside other weights, so set it to 0 for a load without puts.
    pub put: u32,
    /// Weight of range requests for `limit` keys, as in `benchmark range`. The keys are written before the load starts.
    pub range: u32,
    /// Weight of transactions that each contain `txn_ops` writes, as in `benchmark txn-put`.
    pub txn: u32,
    /// Weight of lists. A list reads every key of the workload, as `etcdctl get --prefix` does. The keys are written before the load starts.
    #[serde(skip_serializing_if = "is_zero")]
    pub list: u32,
    /// Weight of deletions of single keys, as in `etcdctl del`. The keys are written before the load starts, and only puts bring them back.
    #[serde(skip_serializing_if = "is_zero")]
    pub delete: u32,
    /// Weight of keep-alives, as in `benchmark lease-keepalive`. Each one renews a lease that is sampled from `leases`.
    #[serde(skip_serializing_if = "is_zero")]
    pub keep_alive: u32,
    /// Run only this operation, and ignore the weights.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub only: Option<KvOperation>,
    /// Size of a key in bytes, excluding the cluster's key prefix.
    pub key_size: u32,
    /// Size of a value in bytes. Each request must also fit into etcd's `--max-request-bytes`, which is 1.5 MiB by default.
    pub val_size: u32,
    /// Number of distinct keys.
    pub key_space_size: u32,
    /// Write the keys in order instead of sampling them at random.
    pub sequential_keys: bool,
    /// How requests are distributed over the keys, as in YCSB. The first keys are the hot ones.
    #[serde(skip_serializing_if = "is_uniform")]
    pub popularity: Popularity,
    /// Number of writes per transaction. Each write goes to a different key.
    pub txn_ops: u32,
    /// Number of consecutive keys that a range request reads, starting at a sampled key. If the key space is no larger than this,
    /// the request reads every key. The response must not exceed 64 MiB.
    pub limit: u32,
    /// Make range requests and lists return only the number of keys, as in `benchmark range --count-only`.
    #[serde(skip_serializing_if = "Not::not")]
    pub count_only: bool,
    /// Make range requests and lists return the keys without their values, as in `benchmark range --keys-only`.
    #[serde(skip_serializing_if = "Not::not")]
    pub keys_only: bool,
    /// Consistency of range requests and lists.
    pub read: ReadMode,
    /// Maximum number of keys in each response to a list. All pages are read at the revision of the first one. With 0, a list is a single
    /// response. A response must not exceed 60 MiB.
    #[serde(skip_serializing_if = "is_zero")]
    pub page_size: u32,
    /// Number of watchers. They are spread over the members, opened before the load starts, and held until it ends.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub watchers: Option<u32>,
    /// What each of the `watchers` watches. The default is the whole prefix.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub watch: Option<WatchScope>,
    /// Make each put grant a lease with this TTL, and write a new key that is attached to the lease. The lease is left to expire unless
    /// `renew` is true.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub put_ttl: Option<Span>,
    /// Number of leases, each with one key, that are created before the load starts. They are kept alive unless `renew` is false. By
    /// default there is one for each client if the load has keep-alives, and otherwise none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leases: Option<u32>,
    /// TTL of the `leases`. The default is 5 minutes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lease_ttl: Option<Span>,
    /// Whether every lease is renewed after each third of its TTL, as etcd's Go client does. By default the `leases` are renewed, and the
    /// leases of puts are not.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub renew: Option<bool>,
}

/// An operation of the workload `kv`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum KvOperation {
    /// Write one key.
    Put,
    /// Read `limit` keys.
    Range,
    /// Write `txn_ops` keys in a transaction.
    Txn,
    /// Read every key.
    List,
    /// Delete one key.
    Delete,
    /// Renew a lease.
    KeepAlive,
}

impl KvOperation {
    const ALL: [(Self, &str, Purpose); 6] = [
        (Self::Put, "put", Purpose::Put),
        (Self::Range, "range", Purpose::Range),
        (Self::Txn, "txn", Purpose::Txn),
        (Self::List, "list", Purpose::List),
        (Self::Delete, "delete", Purpose::Delete),
        (Self::KeepAlive, "keep_alive", Purpose::KeepAlive),
    ];
}

/// What a watcher of the workload `kv` watches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum WatchScope {
    /// Every key of the run, so each write reaches every watcher.
    #[default]
    Prefix,
    /// One key. The first watcher gets the first key, and so on, starting over if there are more watchers than keys.
    Key,
}

/// How long a lease lasts, and whether it is kept alive.
#[derive(Clone, Copy)]
pub(super) struct LeaseTerms {
    pub(super) ttl: Duration,
    pub(super) is_renewed: bool,
}

fn is_zero(number: &u32) -> bool {
    *number == 0
}

/// Whether all keys are equally popular. This default is left out when a scenario is written to a file.
fn is_uniform(popularity: &Popularity) -> bool {
    *popularity == Popularity::Uniform
}

impl Default for KvSettings {
    fn default() -> Self {
        Self {
            put: 1,
            range: 0,
            txn: 0,
            list: 0,
            delete: 0,
            keep_alive: 0,
            only: None,
            key_size: 8,
            val_size: 8,
            key_space_size: 1,
            sequential_keys: false,
            popularity: Popularity::Uniform,
            txn_ops: 1,
            limit: 1,
            count_only: false,
            keys_only: false,
            read: ReadMode::Linearizable,
            page_size: 0,
            watchers: None,
            watch: None,
            put_ttl: None,
            leases: None,
            lease_ttl: None,
            renew: None,
        }
    }
}

impl KvSettings {
    fn new_workload(&self, context: &WorkloadContext<'_>) -> KvWorkload {
        let WorkloadPlan { clients, seed, keys, .. } = context.plan;
        KvWorkload::new(self, clients, seed, keys.clone(), context.watches.clone())
    }

    pub(super) fn keys_per_write_max(&self) -> u32 {
        if self.has(KvOperation::Txn) { self.txn_ops } else { 1 }
    }

    /// How many keys are written before the load: all of them if the load has range requests, lists or deletions, and otherwise none.
    pub(super) fn initial_key_count(&self) -> u32 {
        let needs_keys = [KvOperation::Range, KvOperation::List, KvOperation::Delete].into_iter().any(|operation| self.has(operation));
        if needs_keys { self.key_space_size } else { 0 }
    }

    /// The weight of an operation, taking `only` into account.
    fn weight(&self, operation: KvOperation) -> u32 {
        match (self.only, operation) {
            (Some(only), _) => u32::from(only == operation),
            (None, KvOperation::Put) => self.put,
            (None, KvOperation::Range) => self.range,
            (None, KvOperation::Txn) => self.txn,
            (None, KvOperation::List) => self.list,
            (None, KvOperation::Delete) => self.delete,
            (None, KvOperation::KeepAlive) => self.keep_alive,
        }
    }

    fn has(&self, operation: KvOperation) -> bool {
        self.weight(operation) > 0
    }

    /// How many keys each transaction writes, if the load has transactions.
    pub fn keys_per_txn(&self) -> Option<u32> {
        self.has(KvOperation::Txn).then_some(self.txn_ops)
    }

    pub(super) fn mix(&self) -> Weights {
        Weights(KvOperation::ALL.map(|(operation, _, purpose)| (purpose, self.weight(operation))).into())
    }

    pub(super) fn watcher_count(&self) -> u32 {
        self.watchers.unwrap_or(0)
    }

    /// How many leases are created before a load with this many clients.
    pub(super) fn population_size(&self, clients: u32) -> u32 {
        self.leases.unwrap_or(if self.has(KvOperation::KeepAlive) { clients } else { 0 })
    }

    pub(super) fn population_terms(&self) -> LeaseTerms {
        LeaseTerms { ttl: self.lease_ttl.unwrap_or(DEFAULT_LEASE_TTL).0, is_renewed: self.renew.unwrap_or(true) }
    }

    /// The terms of the lease that each put grants, if puts have leases.
    pub(super) fn put_terms(&self) -> Option<LeaseTerms> {
        self.put_ttl.map(|ttl| LeaseTerms { ttl: ttl.0, is_renewed: self.renew.unwrap_or(false) })
    }

    pub(super) fn has_leases(&self) -> bool {
        self.put_ttl.is_some() || self.population_size(1) > 0
    }

    /// Checks that each of this many processes has a lease to send its keep-alives for. `path` is the dotted path of these settings.
    pub fn check_leases_for(&self, path: &str, processes: u32) -> Checked {
        if self.has(KvOperation::KeepAlive) && self.leases.is_some_and(|leases| leases < processes) {
            let message = if processes > 1 { "each driver needs a lease to send keep-alives for" } else { "keep-alives need a lease" };
            return Err(Problem::new(format!("{path}.leases"), message).help(format!("set it to at least {processes}")));
        }
        Ok(())
    }

    fn check_watchers(&self, path: &str) -> Checked {
        between(&format!("{path}.watchers"), self.watcher_count(), 0, WATCHERS_MAX)?;
        let problem = |message: &str, help: &str| Err(Problem::new(format!("{path}.watch"), message).help(help));
        if self.watch.is_some() && self.watchers.is_none() {
            return problem("this setting has no effect, because there are no watchers", &format!("set {path}.watchers"));
        }
        if self.watcher_count() > 0 && self.has(KvOperation::Delete) {
            let problem =
                Problem::new(format!("{path}.watchers"), "watchers time only puts, so their figures would leave out the deletions");
            return Err(problem.help("measure the two in separate runs"));
        }
        if self.watch == Some(WatchScope::Key) && self.put_ttl.is_some() {
            return problem(
                "with put_ttl every put writes a new key, which no watcher of a single key would see",
                "watch the prefix instead",
            );
        }
        Ok(())
    }

    fn check_leases(&self, path: &str) -> Checked {
        let path_of = |key: &str| format!("{path}.{key}");
        between(&path_of("leases"), self.leases.unwrap_or(0), 0, LEASES_MAX)?;
        for (key, ttl) in [("put_ttl", self.put_ttl), ("lease_ttl", self.lease_ttl)] {
            let Some(ttl) = ttl else { continue };
            span(&path_of(key), ttl, limits::SPAN_MAX)?;
            if ttl.0.subsec_nanos() > 0 {
                return Err(Problem::new(path_of(key), format!("etcd counts a TTL in whole seconds, so it cannot be {ttl}")));
            }
        }
        let has_population = self.leases.is_some() || self.has(KvOperation::KeepAlive);
        let (key, reason, help) = if self.put_ttl.is_some() && !self.has(KvOperation::Put) {
            ("put_ttl", "the load has no puts", "give put a weight, or set leases to create leases before the load")
        } else if self.lease_ttl.is_some() && !has_population {
            ("lease_ttl", "no leases are created before the load", "set leases to their number, or use put_ttl to give each put a lease")
        } else if self.renew.is_some() && !has_population && self.put_ttl.is_none() {
            ("renew", "the load has no leases", "set put_ttl or leases")
        } else {
            return Ok(());
        };
        Err(Problem::new(path_of(key), format!("this setting has no effect, because {reason}")).help(help))
    }

    fn keys_per_list_response(&self) -> u64 {
        let keys = u64::from(self.key_space_size) + u64::from(self.leases.unwrap_or(0));
        if self.page_size == 0 { keys } else { keys.min(self.page_size.into()) }
    }

    /// What a response to a read has of a key and its value, which take this many bytes in full.
    fn returned_bytes(&self, in_full: u64) -> u64 {
        if self.count_only {
            0
        } else if self.keys_only {
            in_full - u64::from(self.val_size)
        } else {
            in_full
        }
    }

    fn check_reads(&self, path: &str) -> Checked {
        let (key, message) = if self.count_only && self.keys_only {
            ("keys_only", "this setting has no effect, because count_only returns no keys")
        } else if self.count_only && self.page_size > 0 {
            ("page_size", "this setting has no effect, because a count has no pages")
        } else {
            return Ok(());
        };
        Err(Problem::new(format!("{path}.{key}"), message).help("remove one of the two"))
    }

    pub(super) fn bytes_per_key(&self) -> u64 {
        u64::from(self.key_size) + u64::from(self.val_size) + OVERHEAD_BYTES
    }
}

impl WorkloadSettings for KvSettings {
    /// Checks the bounds of each setting, that the keys are long enough for their numbers, and that etcd accepts the transactions.
    fn check(&self, path: &str, txn_operations_max: u32) -> Checked {
        let path_of = |key: &str| format!("{path}.{key}");
        check_weights(path, &self.weights())?;
        between(&path_of("key_size"), self.key_size, 1, limits::KEY_BYTES_MAX)?;
        between(&path_of("val_size"), self.val_size, limits::VALUE_BYTES_MIN, limits::VALUE_BYTES_MAX)?;
        between(&path_of("key_space_size"), self.key_space_size, 1, limits::KEYS_MAX)?;
        between(&path_of("txn_ops"), self.txn_ops, 1, txn_operations_max).map_err(|problem| {
            let raise =
                (self.txn_ops > 0).then(|| format!("this is etcd's limit; raise it with --etcd-flag=--max-txn-ops={}", self.txn_ops));
            Problem { help: raise, ..problem }.range(format!("1 to `--max-txn-ops` ({txn_operations_max})"))
        })?;
        between(&path_of("limit"), self.limit, 1, limits::KEYS_MAX)?;
        self.popularity.check(&path_of("popularity"))?;
        if self.sequential_keys && !is_uniform(&self.popularity) {
            return Err(Problem::new(path_of("popularity"), "has no effect on keys that are written one after the other")
                .help("leave one of them out"));
        }
        // A key is its number in decimal, so it needs as many bytes as the highest number has digits.
        let digits = (self.key_space_size - 1).checked_ilog10().map_or(1, |digits| digits + 1);
        if digits > self.key_size {
            let message = format!("{} bytes have no room for the numbers of {} keys", self.key_size, self.key_space_size);
            return Err(Problem::new(path_of("key_size"), message).help(format!("set it to at least {digits}")));
        }
        if self.has(KvOperation::Txn) && self.txn_ops > self.key_space_size {
            let message = format!("each of the {} writes of a transaction needs a different key", self.txn_ops);
            return Err(Problem::new(path_of("txn_ops"), message).help("set key_space_size to at least as many"));
        }
        self.check_reads(path)?;
        self.check_watchers(path)?;
        self.check_leases(path)?;
        between(&path_of("page_size"), self.page_size, 0, limits::KEYS_MAX)
    }

    fn check_sizes(&self, scope: &SizeScope<'_>) -> Checked {
        scope.check_request("val_size", 1, self.key_size + self.val_size)?;
        if self.has(KvOperation::Txn) {
            scope.check_request("txn_ops", self.txn_ops, self.key_size + self.val_size)?;
        }
        if self.has(KvOperation::Range) {
            let each = self.returned_bytes(if self.keys_only { self.bytes_per_key() } else { self.val_size.into() });
            scope.check_response("limit", self.limit.min(self.key_space_size).into(), each, RESPONSE_BYTES_MAX)?;
        }
        if self.has(KvOperation::List) {
            scope.check_response("page_size", self.keys_per_list_response(), self.returned_bytes(self.bytes_per_key()), LIST_BYTES_MAX)?;
        }
        Ok(())
    }

    fn weights(&self) -> Vec<(&'static str, u32)> {
        KvOperation::ALL.map(|(operation, name, _)| (name, self.weight(operation))).into()
    }

    fn main_operation(&self) -> &'static str {
        self.weights().into_iter().find(|(_, weight)| *weight > 0).map_or("put", |(name, _)| name)
    }

    fn needs(&self) -> Vec<Feature> {
        let mut needs = vec![Feature::Transactions];
        needs.extend((self.read == ReadMode::Serializable).then_some(Feature::SerializableReads));
        needs.extend(self.has(KvOperation::Delete).then_some(Feature::DeleteRange));
        needs.extend(self.has_leases().then_some(Feature::Leases));
        needs
    }

    fn watches(&self) -> Option<Watchers> {
        let count = self.watchers.filter(|count| *count > 0)?;
        let streams = count.div_ceil(WATCHERS_PER_STREAM).min(WATCH_STREAMS_MAX) as u8;
        Some(Watchers { open_max: count, streams, progress_every: PROGRESS_INTERVAL })
    }

    fn behaviours(&self) -> Behaviours {
        Behaviours {
            exercises_leases: self.has_leases(),
            writes_large_txns: self.has(KvOperation::Txn) && self.val_size * self.txn_ops > LARGE_TXN_BYTES,
            ..Behaviours::default()
        }
    }

    fn footprint(&self, plan: &WorkloadPlan<'_>) -> Result<Footprint, SeedError> {
        let fraction = |operation| fraction_of_mix(self.weight(operation), &self.weights());
        let population = f64::from(self.population_size(plan.clients));
        let leased_puts = if self.put_ttl.is_some() { fraction(KvOperation::Put) } else { 0.0 };
        let writes = fraction(KvOperation::Put) + fraction(KvOperation::Txn) * f64::from(self.txn_ops);
        let key_bytes = if self.has_leases() { self.key_size.max(LEASE_KEY_BYTES) } else { self.key_size };
        let write_bytes = u64::from(key_bytes) + u64::from(self.val_size) + plan.keys.prefix().len() as u64 + OVERHEAD_BYTES;
        let initial_keys = f64::from(self.initial_key_count()) + population;
        // Each put with a lease writes a new key. All other writes stay within the key space.
        let new_keys_max = if leased_puts > 0.0 { f64::INFINITY } else { (self.key_space_size - self.initial_key_count()).into() };
        let leases = |is_renewed: bool| {
            let initial = if self.population_terms().is_renewed == is_renewed { population } else { 0.0 };
            Amount::growing(initial, if self.put_terms().is_some_and(|terms| terms.is_renewed == is_renewed) { leased_puts } else { 0.0 })
        };
        let listed = if self.has(KvOperation::List) { self.keys_per_list_response() } else { 0 };
        let ranged = if self.has(KvOperation::Range) { self.limit.min(self.key_space_size) } else { 0 };
        let writes_max =
            if self.has(KvOperation::Txn) { self.txn_ops } else { (self.has(KvOperation::Put) || self.has(KvOperation::Delete)).into() };
        // A deletion adds a tombstone.
        let tombstones = fraction(KvOperation::Delete) * (write_bytes - u64::from(self.val_size)) as f64;
        Ok(Footprint {
            space: Space {
                bytes: Amount::growing(initial_keys * write_bytes as f64, writes * write_bytes as f64 + tombstones),
                operation_bytes_max: operation_bytes_max(u64::from(writes_max) * write_bytes, write_bytes),
                request_bytes: u64::from(writes_max.max(1)) * write_bytes,
                keys: Amount::growing(initial_keys, writes).adding_at_most(new_keys_max),
                key_bytes,
            },
            leases: Leases { expiring: leases(false), renewed: leases(true) },
            watches: self.watcher_count(),
            read_bytes: listed.max(ranged.into()) * self.returned_bytes(write_bytes),
            blocked: Blocked::None,
        })
    }

    fn key_lifetime(&self) -> Option<Duration> {
        self.put_terms().filter(|terms| !terms.is_renewed).map(|terms| terms.ttl)
    }

    fn start(&self, context: &WorkloadContext<'_>) -> Started {
        Ok(Box::new(self.new_workload(context)))
    }

    fn seed<'a>(&'a self, context: &'a WorkloadContext<'a>, target: &'a Target) -> Pending<'a, Started> {
        Box::pin(async move {
            let workload = self.new_workload(context);
            let mut seeder = Seeder::new(target, &context.progress);
            let written = workload.write_initial_keys(&mut seeder).await;
            seeder.close().await;
            written.map(|()| Box::new(workload) as _)
        })
    }

    /// Generates random settings that always include puts. The number of keys is sampled on a logarithmic scale.
    fn generate(random: &mut Generator<'_>, weights: &mut RandomWeights) -> Self {
        Self {
            put: weights.next_weight().max(1),
            range: weights.next_weight(),
            txn: weights.next_weight(),
            key_space_size: random.magnitude(32, 20_000),
            val_size: random.pick(&[8, 1_024, 16_384]),
            txn_ops: random.pick(&[1, 4, 32]),
            limit: random.pick(&[1, 10, 1_000]),
            ..Self::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scope(request_bytes_max: Option<u64>) -> SizeScope<'static> {
        SizeScope { path: "kv", clients: 1, request_bytes_max }
    }

    #[test]
    fn a_value_may_be_as_large_as_the_cluster_accepts() {
        let fits = |val_size, limit| KvSettings { val_size, ..KvSettings::default() }.check_sizes(&scope(limit)).is_ok();
        assert!(fits(1_572_000, Some(3 << 19)) && !fits(3 << 19, Some(3 << 19)));
        assert!(fits(10_000_000, Some(10 << 20)) && fits(10_000_000, None));
    }

    #[test]
    fn settings_that_etcd_or_the_key_space_have_no_room_for_are_refused() {
        let refused = |change: fn(&mut KvSettings)| {
            let mut settings = KvSettings { key_space_size: 1_000, ..KvSettings::default() };
            change(&mut settings);
            settings.check("kv", 128).and_then(|()| settings.check_sizes(&scope(Some(3 << 19)))).unwrap_err().path
        };
        assert_eq!(refused(|kv| kv.put = 0), "kv");
        assert_eq!(refused(|kv| kv.key_size = 2), "kv.key_size");
        assert_eq!(refused(|kv| (kv.txn, kv.key_space_size, kv.txn_ops) = (1, 1, 2)), "kv.txn_ops");
        assert_eq!(refused(|kv| (kv.txn, kv.val_size, kv.txn_ops) = (1, 100_000, 100)), "kv.txn_ops");
        let only_puts = KvSettings { val_size: 100_000, txn_ops: 100, ..KvSettings::default() };
        assert!(
            only_puts.check("kv", 128).and(only_puts.check_sizes(&scope(Some(3 << 19)))).is_ok(),
            "without transactions, their size does not matter"
        );
        assert_eq!(refused(|kv| kv.txn_ops = 129), "kv.txn_ops");
        assert_eq!(refused(|kv| kv.watch = Some(WatchScope::Key)), "kv.watch");
        assert_eq!(refused(|kv| kv.put_ttl = Some(Span::milliseconds(1_500))), "kv.put_ttl");
        assert_eq!(refused(|kv| (kv.only, kv.put_ttl) = (Some(KvOperation::Range), Some(Span::seconds(5)))), "kv.put_ttl");
        assert_eq!(refused(|kv| kv.lease_ttl = Some(Span::seconds(5))), "kv.lease_ttl");
        assert_eq!(refused(|kv| kv.renew = Some(true)), "kv.renew");
        assert_eq!(refused(|kv| (kv.delete, kv.watchers) = (1, Some(5))), "kv.watchers");
        assert_eq!(refused(|kv| (kv.count_only, kv.keys_only) = (true, true)), "kv.keys_only");
        assert_eq!(refused(|kv| (kv.count_only, kv.page_size) = (true, 5)), "kv.page_size");
        let keys_of_large_values =
            KvSettings { list: 1, keys_only: true, key_space_size: 1_000, val_size: 100_000, ..KvSettings::default() };
        assert!(keys_of_large_values.check_sizes(&scope(None)).is_ok());
        assert_eq!(refused(|kv| (kv.list, kv.val_size) = (1, 100_000)), "kv.page_size");
        assert_eq!(refused(|kv| (kv.range, kv.limit, kv.val_size) = (1, 100, 1_000_000)), "kv.limit");
        assert!(KvSettings { range: 1, limit: 66, val_size: 1_000_000, ..KvSettings::default() }.check_sizes(&scope(None)).is_ok());
        let widest = KvSettings { key_size: 3, key_space_size: 1_000, ..KvSettings::default() };
        assert_eq!(widest.check("kv", 128), Ok(()));
    }

    #[test]
    fn a_key_space_takes_room_before_the_load_only_if_it_is_read() {
        let initial_keys = |range| {
            let settings = KvSettings { range, key_space_size: 10_000_000, ..KvSettings::default() };
            let (load, dataset, keys) = (crate::settings::Load::default(), Default::default(), Default::default());
            settings.footprint(&load.workload_plan(&dataset, 1, &keys)).unwrap().space.keys.initial as u64
        };
        assert_eq!([0, 1].map(initial_keys), [0, 10_000_000]);
    }

    #[test]
    fn one_setting_selects_a_single_operation_and_what_it_needs() {
        let only = |operation| KvSettings { only: Some(operation), put: 70, range: 20, key_space_size: 50, ..KvSettings::default() };
        let keep_alives = only(KvOperation::KeepAlive);
        assert_eq!(keep_alives.weights(), [("put", 0), ("range", 0), ("txn", 0), ("list", 0), ("delete", 0), ("keep_alive", 1)]);
        assert_eq!((keep_alives.main_operation(), keep_alives.population_size(8), keep_alives.initial_key_count()), ("keep_alive", 8, 0));
        let lists = only(KvOperation::List);
        assert_eq!((lists.population_size(8), lists.initial_key_count()), (0, 50));
        let two_leases = KvSettings { leases: Some(2), ..keep_alives };
        assert_eq!([2, 3].map(|drivers| two_leases.check_leases_for("kv", drivers).is_ok()), [true, false]);
    }
}
