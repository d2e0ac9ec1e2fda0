//! The settings of the workload `kv`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::generator::Generator;
use ticketcd_base::settings::limits;
use ticketcd_base::settings::problem::{Checked, Problem, between};
use ticketcd_base::settings::types::{Popularity, ReadMode};
use ticketcd_client::etcd::seeding::Target;
use ticketcd_history::store::Feature;

use super::KvWorkload;
use crate::worker::Pending;
use crate::workload::{
    Behaviours, Footprint, OVERHEAD_BYTES, RandomWeights, SeedError, Started, WorkloadContext, WorkloadPlan, WorkloadSettings,
    check_weights, fraction_of_mix, seeding_client,
};

/// A transaction with more bytes of values than this counts as large.
const LARGE_TXN_BYTES: u32 = 100_000;

/// A workload that writes and reads plain keys.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct KvSettings {
    /// Weight of single-key writes, as in `benchmark put`.
    pub put: u32,
    /// Weight of range requests for `limit` keys, as in `benchmark range`. The keys are written before the load starts.
    pub range: u32,
    /// Weight of transactions that each contain `txn_ops` writes, as in `benchmark txn-put`.
    pub txn: u32,
    /// Size of a key in bytes, excluding the cluster's key prefix.
    pub key_size: u32,
    /// Size of a value in bytes.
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
    /// the request reads every key.
    pub limit: u32,
    /// Consistency of range requests.
    pub read: ReadMode,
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
            key_size: 8,
            val_size: 8,
            key_space_size: 1,
            sequential_keys: false,
            popularity: Popularity::Uniform,
            txn_ops: 1,
            limit: 1,
            read: ReadMode::Linearizable,
        }
    }
}

impl KvSettings {
    /// How many keys are written before the load: all of them if the load has range requests, and otherwise none.
    pub(super) fn initial_key_count(&self) -> u32 {
        if self.range == 0 { 0 } else { self.key_space_size }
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
        between(&path_of("txn_ops"), self.txn_ops, 1, txn_operations_max)?;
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
        if self.txn_ops > self.key_space_size {
            let message = format!("each of the {} writes of a transaction needs a different key", self.txn_ops);
            return Err(Problem::new(path_of("txn_ops"), message).help("set key_space_size to at least as many"));
        }
        if u64::from(self.txn_ops) * u64::from(self.key_size + self.val_size) > u64::from(limits::VALUE_BYTES_MAX) {
            let message = format!("a transaction would have more than {} bytes, which etcd rejects", limits::VALUE_BYTES_MAX);
            return Err(Problem::new(path_of("txn_ops"), message));
        }
        Ok(())
    }

    fn weights(&self) -> Vec<(&'static str, u32)> {
        vec![("put", self.put), ("range", self.range), ("txn", self.txn)]
    }

    fn main_operation(&self) -> &'static str {
        "put"
    }

    fn needs(&self) -> Vec<Feature> {
        match self.read {
            ReadMode::Linearizable => vec![Feature::Transactions],
            ReadMode::Serializable => vec![Feature::Transactions, Feature::SerializableReads],
        }
    }

    fn behaviours(&self) -> Behaviours {
        Behaviours { writes_large_txns: self.txn > 0 && self.val_size * self.txn_ops > LARGE_TXN_BYTES, ..Behaviours::default() }
    }

    /// Estimates the size of the initial keys, and of the puts among `operations`, including those inside transactions.
    fn footprint(&self, _: &WorkloadPlan<'_>, operations: f64) -> Result<Footprint, SeedError> {
        let bytes_per_key = u64::from(self.key_size) + u64::from(self.val_size) + OVERHEAD_BYTES;
        let mix = self.weights();
        let puts = operations * (fraction_of_mix(self.put, &mix) + fraction_of_mix(self.txn, &mix) * f64::from(self.txn_ops));
        let keys = u64::from(self.initial_key_count());
        Ok(Footprint { keys, bytes: keys * bytes_per_key, load_bytes: puts as u64 * bytes_per_key })
    }

    fn start(&self, context: &WorkloadContext<'_>) -> Started {
        Ok(Box::new(KvWorkload::new(self, context.plan.seed, context.plan.keys.clone())))
    }

    fn seed<'a>(&'a self, context: &'a WorkloadContext<'a>, target: &'a Target) -> Pending<'a, Started> {
        Box::pin(async move {
            let workload = KvWorkload::new(self, context.plan.seed, context.plan.keys.clone());
            workload.write_initial_keys(seeding_client(target)).await?;
            Ok(Box::new(workload) as _)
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

    #[test]
    fn settings_that_etcd_or_the_key_space_have_no_room_for_are_refused() {
        let refused = |change: fn(&mut KvSettings)| {
            let mut settings = KvSettings { key_space_size: 1_000, ..KvSettings::default() };
            change(&mut settings);
            settings.check("kv", 128).unwrap_err().path
        };
        assert_eq!(refused(|kv| kv.put = 0), "kv");
        assert_eq!(refused(|kv| kv.key_size = 2), "kv.key_size");
        assert_eq!(refused(|kv| (kv.key_space_size, kv.txn_ops) = (1, 2)), "kv.txn_ops");
        assert_eq!(refused(|kv| (kv.val_size, kv.txn_ops) = (100_000, 100)), "kv.txn_ops");
        assert_eq!(refused(|kv| kv.txn_ops = 129), "kv.txn_ops");
        let widest = KvSettings { key_size: 3, key_space_size: 1_000, ..KvSettings::default() };
        assert_eq!(widest.check("kv", 128), Ok(()));
    }
}
