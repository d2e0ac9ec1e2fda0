//! The settings of the workload `kv`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::generator::Generator;
use ticketcd_base::settings::limits;
use ticketcd_base::settings::problem::{Checked, Problem, between};
use ticketcd_base::settings::types::{Popularity, ReadMode};
use ticketcd_history::store::Feature;
use ticketcd_shop::dataset::{DatasetError, Target};

use super::KvWorkload;
use crate::settings::Load;
use crate::worker::Pending;
use crate::workload::{
    ActiveWorkload, Footprint, OVERHEAD_BYTES, SeedError, Seeded, WorkloadContext, WorkloadPlan, WorkloadSettings, check_weights,
    seeding_client, share,
};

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

/// It was not there in earlier scenarios.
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
    fn mix(&self) -> [(&'static str, u32); 3] {
        [("put", self.put), ("range", self.range), ("txn", self.txn)]
    }

    /// How many keys are written before the load: all of them if it reads any, else none.
    pub(super) fn seeded_keys(&self) -> u32 {
        if self.range == 0 { 0 } else { self.key_space_size }
    }

    fn workload(&self, plan: &WorkloadPlan<'_>) -> KvWorkload {
        KvWorkload::new(self, plan.seed, plan.keys.clone())
    }
}

impl WorkloadSettings for KvSettings {
    fn check(&self, path: &str, txn_operations_max: u32) -> Checked {
        let at = |key: &str| format!("{path}.{key}");
        check_weights(path, self.mix())?;
        between(&at("key_size"), self.key_size, 1, limits::KEY_BYTES_MAX)?;
        between(&at("val_size"), self.val_size, limits::VALUE_BYTES_MIN, limits::VALUE_BYTES_MAX)?;
        between(&at("key_space_size"), self.key_space_size, 1, limits::KEYS_MAX)?;
        between(&at("txn_ops"), self.txn_ops, 1, txn_operations_max)?;
        between(&at("limit"), self.limit, 1, limits::KEYS_MAX)?;
        self.popularity.check(&at("popularity"))?;
        if self.sequential_keys && !is_uniform(&self.popularity) {
            return Err(
                Problem::new(at("popularity"), "has no effect on keys that are written one after the other").help("leave one of them out")
            );
        }
        let digits = (self.key_space_size - 1).checked_ilog10().map_or(1, |digits| digits + 1);
        if digits > self.key_size {
            let message = format!("{} bytes have no room for the numbers of {} keys", self.key_size, self.key_space_size);
            return Err(Problem::new(at("key_size"), message).help(format!("set it to at least {digits}")));
        }
        if self.txn_ops > self.key_space_size {
            let message = format!("each of the {} writes of a transaction needs a different key", self.txn_ops);
            return Err(Problem::new(at("txn_ops"), message).help("set key_space_size to at least as many"));
        }
        if u64::from(self.txn_ops) * u64::from(self.key_size + self.val_size) > u64::from(limits::VALUE_BYTES_MAX) {
            let most = limits::VALUE_BYTES_MAX;
            return Err(Problem::new(at("txn_ops"), format!("a transaction would have more than {most} bytes, which etcd rejects")));
        }
        Ok(())
    }

    fn weights(&self, _: &Load) -> Vec<(&'static str, u32)> {
        self.mix().to_vec()
    }

    fn main_operation(&self) -> &'static str {
        "put"
    }

    fn needs(&self, _: &Load) -> Vec<Feature> {
        match self.read {
            ReadMode::Linearizable => vec![Feature::Transactions],
            ReadMode::Serializable => vec![Feature::Transactions, Feature::SerializableReads],
        }
    }

    fn footprint(&self, _: &WorkloadPlan<'_>, operations: f64) -> Result<Footprint, DatasetError> {
        let bytes = u64::from(self.key_size) + u64::from(self.val_size) + OVERHEAD_BYTES;
        let puts = operations * (share(self.put, &self.mix()) + share(self.txn, &self.mix()) * f64::from(self.txn_ops));
        let keys = u64::from(self.seeded_keys());
        Ok(Footprint { keys, bytes: keys * bytes, load_bytes: puts as u64 * bytes })
    }

    fn start(&self, context: &WorkloadContext<'_>) -> Result<Box<dyn ActiveWorkload>, DatasetError> {
        Ok(Box::new(self.workload(&context.plan)))
    }

    fn seed<'a>(&'a self, context: &'a WorkloadContext<'a>, target: &'a Target) -> Pending<'a, Result<Seeded, SeedError>> {
        Box::pin(async move {
            let workload = self.workload(&context.plan);
            workload.prepare(seeding_client(target)).await?;
            Ok(Seeded::without_sale(workload))
        })
    }

    fn generate(generator: &mut Generator<'_>, [put, range, txn, ..]: [u32; 7]) -> Self {
        let key_space_size = generator.magnitude(32, 20_000);
        Self {
            put: put.max(1),
            range,
            txn,
            val_size: generator.one_of(&[8, 1_024, 16_384], 8),
            key_space_size,
            txn_ops: generator.one_of(&[1, 4, 32], 1),
            limit: generator.one_of(&[1, 10, 1_000], 1),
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
