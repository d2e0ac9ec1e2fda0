//! The settings of the workload `api`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::generator::Generator;
use ticketcd_base::settings::limits;
use ticketcd_base::settings::problem::{Checked, between};
use ticketcd_base::settings::types::Watchers;
use ticketcd_base::settings::units::Span;
use ticketcd_history::store::Feature;
use ticketcd_shop::dataset::{DatasetError, Target};

use super::{ApiWorkload, Surroundings};
use crate::settings::Load;
use crate::worker::Pending;
use crate::workload::{
    ActiveWorkload, Footprint, OVERHEAD_BYTES, SeedError, Seeded, WorkloadContext, WorkloadPlan, WorkloadSettings, check_weights,
    seeding_client, share,
};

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

impl ApiSettings {
    fn mix(&self) -> [(&'static str, u32); 7] {
        let Self { put, range, txn, delete, lease, watch, invalid, .. } = *self;
        [("put", put), ("range", range), ("txn", txn), ("delete", delete), ("lease", lease), ("watch", watch), ("invalid", invalid)]
    }

    fn workload(&self, context: &WorkloadContext<'_>) -> ApiWorkload {
        let surroundings = Surroundings {
            owns_key_space: context.owns_key_space,
            compacts: !context.plan.load.housekeeping.compact_every.0.is_zero(),
            progress: context.progress.clone(),
            watches: context.watches.clone(),
        };
        ApiWorkload::new(self, context.plan.seed, context.plan.keys, surroundings)
    }
}

impl WorkloadSettings for ApiSettings {
    fn check(&self, path: &str, _: u32) -> Checked {
        between(&format!("{path}.keys"), self.keys, 8, 1_000)?;
        between(&format!("{path}.large_value_size"), self.large_value_size, limits::VALUE_BYTES_MIN, limits::VALUE_BYTES_MAX / 2)?;
        between(&format!("{path}.slow_watch_percent"), self.slow_watch_percent, 0, 100)?;
        between(&format!("{path}.watch_back_max"), self.watch_back_max, 1, 30_000)?;
        check_weights(path, self.mix())
    }

    fn weights(&self, _: &Load) -> Vec<(&'static str, u32)> {
        self.mix().to_vec()
    }

    fn main_operation(&self) -> &'static str {
        "put"
    }

    fn needs(&self, _: &Load) -> Vec<Feature> {
        vec![Feature::Transactions, Feature::DeleteRange, Feature::SerializableReads, Feature::SortedReads, Feature::Leases]
    }

    /// Few watches share a stream, because one that is behind keeps etcd from sending progress notifications for all of them.
    fn watches(&self, _: &Load) -> Option<Watchers> {
        (self.watch > 0).then_some(Watchers { open_max: 24, streams: 3, progress_every: Span::milliseconds(250) })
    }

    fn footprint(&self, plan: &WorkloadPlan<'_>, operations: f64) -> Result<Footprint, DatasetError> {
        let keys = u64::from(self.keys);
        // A transaction writes two keys on average.
        let writes = operations * share(self.put + 2 * self.txn + self.delete + self.lease, &self.mix());
        let large_bytes = ApiWorkload::large_bytes(self, plan.load.duration.0);
        Ok(Footprint { keys, bytes: keys * OVERHEAD_BYTES, load_bytes: writes as u64 * OVERHEAD_BYTES + large_bytes })
    }

    fn start(&self, context: &WorkloadContext<'_>) -> Result<Box<dyn ActiveWorkload>, DatasetError> {
        Ok(Box::new(self.workload(context)))
    }

    fn seed<'a>(&'a self, context: &'a WorkloadContext<'a>, target: &'a Target) -> Pending<'a, Result<Seeded, SeedError>> {
        Box::pin(async move {
            let workload = self.workload(context);
            workload.prepare(seeding_client(target)).await?;
            Ok(Seeded::without_sale(workload))
        })
    }

    fn generate(generator: &mut Generator<'_>, [put, range, txn, delete, lease, watch, invalid]: [u32; 7]) -> Self {
        // Without writes, reads and compares the checks have nothing to judge.
        Self {
            keys: generator.magnitude(8, 500),
            put: put.max(5),
            range: range.max(5),
            txn: txn.max(5),
            delete: delete.div_ceil(4),
            lease,
            watch: watch.div_ceil(10),
            invalid: invalid.div_ceil(4),
            large_value_size: generator.one_of(&[8, 65_536], 8),
            old_reads_in_writes: generator.percent(50),
            ..Self::default()
        }
    }
}
