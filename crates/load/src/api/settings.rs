//! The settings of the workload `api`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::generator::Generator;
use ticketcd_base::settings::limits;
use ticketcd_base::settings::problem::{Checked, between};
use ticketcd_base::settings::types::Watchers;
use ticketcd_base::settings::units::Span;
use ticketcd_client::etcd::seeding::Target;
use ticketcd_history::store::Feature;

use super::ApiWorkload;
use super::keys::Keys;
use crate::worker::Pending;
use crate::workload::{
    Amount, Behaviours, Blocked, Footprint, Leases, OVERHEAD_BYTES, RandomWeights, SeedError, Space, Started, WorkloadContext,
    WorkloadPlan, WorkloadSettings, check_weights, fraction_of_mix, operation_bytes_max, seeding_client,
};

/// etcd sends a watch that is behind at most this many revisions at a time.
const CATCH_UP_BATCH_REVISIONS: u32 = 1_000;

/// The usual length of a key.
const KEY_BYTES: u32 = 32;
/// The keys on a client's three leases, and on those that it has left to expire.
const LEASED_KEYS_PER_CLIENT: f64 = 48.0;
/// The share of lease operations after which a lease is left to expire.
const ABANDONING_SHARE: f64 = 0.1;

/// A workload that sends every kind of request. If you set `load.housekeeping.compact_every`, it also compacts, and then reads and watches
/// near the compacted revision.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ApiSettings {
    /// Number of keys, which all clients share.
    pub keys: u32,
    /// Weight of puts, including those with `prev_kv`, `ignore_value`, `ignore_lease` or a lease.
    pub put: u32,
    /// Weight of range requests, which vary in limit, count, sort order, revision filters and revision. They include `RangeStream` if etcd
    /// supports it.
    pub range: u32,
    /// Weight of transactions. They cover every compare target and operator, multiple compares, and nesting.
    pub txn: u32,
    /// Weight of deletes, both of single keys and of ranges.
    pub delete: u32,
    /// Weight of lease operations: grant, attach, keep alive, inspect, list, revoke, and leave to expire.
    pub lease: u32,
    /// Let each client also keep one lease with a TTL of 3 s alive throughout the load, between its operations. It attaches keys to that
    /// lease, and takes them off again.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub sessions: bool,
    /// Weight of new watches. They may start in the past or the future, and may be filtered, fragmented or read slowly.
    pub watch: u32,
    /// Percentage of new watches that are read slowly, which forces the member to hold back their events.
    pub slow_watch_percent: u32,
    /// Maximum number of revisions in the past at which a watch starts. When a watch is behind, etcd sends it 1,000 revisions at a time.
    pub watch_back_max: u32,
    /// Weight of requests that etcd must reject, such as a transaction that puts a key twice.
    pub invalid: u32,
    /// Size in bytes of the 12 large values that are written and deleted every few seconds. etcd fragments a watch response that exceeds
    /// `--max-request-bytes` plus 512 KiB.
    pub large_value_size: u32,
    /// Let transactions that write also read old revisions. Before etcd 3.7, this makes members diverge (etcd#18667).
    pub old_reads_in_writes: bool,
    /// Let some reads request a negative revision, which means the latest revision. etcd rejects such a read inside a transaction
    /// (etcd#13871).
    pub negative_revisions: bool,
    /// Make every delete open-ended, put its key again in the same transaction, and then compact at that revision, which crashes a member
    /// (etcd#22376). This needs `load.housekeeping.compact_every`, and is ignored on an existing cluster.
    pub compact_recreated_keys: bool,
}

impl Default for ApiSettings {
    fn default() -> Self {
        Self {
            keys: 48,
            put: 18,
            range: 28,
            txn: 26,
            delete: 4,
            lease: 18,
            sessions: false,
            watch: 3,
            slow_watch_percent: 3,
            watch_back_max: 500,
            invalid: 3,
            large_value_size: 64 * 1_024,
            old_reads_in_writes: false,
            negative_revisions: false,
            compact_recreated_keys: false,
        }
    }
}

/// The large values only have to make a watch response that etcd fragments, and one transaction may read all of them several times.
const LARGE_VALUE_BYTES_MAX: u32 = 512 << 10;

impl WorkloadSettings for ApiSettings {
    fn check(&self, path: &str, _txn_operations_max: u32) -> Checked {
        between(&format!("{path}.keys"), self.keys, 8, 1_000)?;
        between(&format!("{path}.large_value_size"), self.large_value_size, limits::VALUE_BYTES_MIN, LARGE_VALUE_BYTES_MAX)?;
        between(&format!("{path}.slow_watch_percent"), self.slow_watch_percent, 0, 100)?;
        between(&format!("{path}.watch_back_max"), self.watch_back_max, 1, 30_000)?;
        check_weights(path, &self.weights())
    }

    fn weights(&self) -> Vec<(&'static str, u32)> {
        let Self { put, range, txn, delete, lease, watch, invalid, .. } = *self;
        vec![("put", put), ("range", range), ("txn", txn), ("delete", delete), ("lease", lease), ("watch", watch), ("invalid", invalid)]
    }

    fn main_operation(&self) -> &'static str {
        "put"
    }

    fn needs(&self) -> Vec<Feature> {
        vec![Feature::Transactions, Feature::DeleteRange, Feature::SerializableReads, Feature::SortedReads, Feature::Leases]
    }

    /// The settings of the clients' watches, if the mix includes any. Only a few watches share each stream, because a single watch that
    /// lags stops etcd from sending progress notifications on its whole stream.
    fn watches(&self) -> Option<Watchers> {
        (self.watch > 0).then_some(Watchers { open_max: 24, streams: 3, progress_every: Span::milliseconds(250) })
    }

    fn behaviours(&self) -> Behaviours {
        Behaviours {
            exercises_leases: true,
            reads_old_revisions_in_writes: self.old_reads_in_writes,
            requests_watch_fragments: true,
            watches_from_far_behind: self.watch_back_max > CATCH_UP_BATCH_REVISIONS,
            ..Behaviours::default()
        }
    }

    fn footprint(&self, plan: &WorkloadPlan<'_>) -> Result<Footprint, SeedError> {
        let fraction = |weight| fraction_of_mix(weight, &self.weights());
        let write_bytes = (u64::from(KEY_BYTES) + plan.keys.prefix().len() as u64 + OVERHEAD_BYTES) as f64;
        // A transaction writes two keys on average.
        let writes = fraction(self.put + 2 * self.txn + self.delete + self.lease);
        let large_bytes = Keys::LARGE_VALUE_COUNT * u64::from(self.large_value_size);
        Ok(Footprint {
            space: Space {
                bytes: Amount::growing(f64::from(self.keys) * write_bytes, writes * write_bytes),
                // One put operation every few seconds writes all the large values.
                operation_bytes_max: operation_bytes_max(large_bytes, self.large_value_size.into()),
                request_bytes: 2 * write_bytes as u64,
                keys: Amount::growing(self.keys.into(), fraction(self.lease))
                    .adding_at_most(f64::from(plan.clients) * LEASED_KEYS_PER_CLIENT),
                key_bytes: KEY_BYTES,
            },
            leases: Leases {
                expiring: Amount::growing(0.0, fraction(self.lease) * ABANDONING_SHARE),
                ..Leases::held(plan.clients * (3 + u32::from(self.sessions)))
            },
            watches: self.watches().map_or(0, |watches| watches.open_max),
            read_bytes: large_bytes,
            blocked: Blocked::None,
        })
    }

    fn start(&self, context: &WorkloadContext<'_>) -> Started {
        Ok(Box::new(ApiWorkload::new(self, context)))
    }

    fn seed<'a>(&'a self, context: &'a WorkloadContext<'a>, target: &'a Target) -> Pending<'a, Started> {
        Box::pin(async move {
            let workload = ApiWorkload::new(self, context);
            workload.write_initial_keys(seeding_client(target)).await?;
            Ok(Box::new(workload) as _)
        })
    }

    /// Generates random settings. Puts, ranges and transactions always have some weight, because the checks would otherwise have nothing
    /// to judge. The weights of deletes, watches and invalid requests are scaled down, so that these stay a small part of the load.
    fn generate(random: &mut Generator<'_>, weights: &mut RandomWeights) -> Self {
        Self {
            keys: random.magnitude(8, 500),
            put: weights.next_weight().max(5),
            range: weights.next_weight().max(5),
            txn: weights.next_weight().max(5),
            delete: weights.next_weight().div_ceil(4),
            lease: weights.next_weight(),
            watch: weights.next_weight().div_ceil(10),
            invalid: weights.next_weight().div_ceil(4),
            large_value_size: random.pick(&[8, 65_536]),
            old_reads_in_writes: random.percent(50),
            ..Self::default()
        }
    }
}
