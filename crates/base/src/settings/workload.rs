//! What a load does, and the settings of each workload beside the shop.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::limits;
use super::problem::{Checked, Problem, between, span_or_none};
use super::types::{Boards, Popularity, ReadMode};
use super::units::Span;

/// What the load does.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Workload {
    /// Sells tickets, after `load.mix` and with `load.strategy`.
    #[default]
    Shop,
    /// Writes and reads plain keys, as etcd's own `benchmark` does: the settings have the names of its flags.
    Kv(KvSettings),
    /// Does what the storage of a Kubernetes API server does.
    Kubernetes(KubernetesSettings),
    /// Sends every kind of request of the KV, watch and lease services, with random options, on a few contended keys. It tests
    /// correctness; its latencies mean little.
    Api(ApiSettings),
}

/// Plain keys and values.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct KvSettings {
    /// Weight of writes of one key, as in `benchmark put`.
    pub put: u32,
    /// Weight of reads of `limit` keys, as in `benchmark range`. The keys are written before the load.
    pub range: u32,
    /// Weight of transactions of `txn_ops` writes, as in `benchmark txn-put`.
    pub txn: u32,
    /// Bytes of a key, the prefix of the cluster not included.
    pub key_size: u32,
    /// Bytes of a value.
    pub val_size: u32,
    /// Number of different keys.
    pub key_space_size: u32,
    /// Whether keys are written one after the other. Otherwise each is sampled at random.
    pub sequential_keys: bool,
    /// How often each key is sampled, as in YCSB. The first keys are the hot ones.
    #[serde(skip_serializing_if = "is_uniform")]
    pub popularity: Popularity,
    /// Writes in a transaction, each of another key.
    pub txn_ops: u32,
    /// Keys that a range reads, at most.
    pub limit: u32,
    /// How ranges read.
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
    pub fn check(&self, path: &str, txn_operations_max: u32) -> Checked {
        let at = |key: &str| format!("{path}.{key}");
        weights(path, [("put", self.put), ("range", self.range), ("txn", self.txn)])?;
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
}

/// The storage of an API server. Weights are those of etcd requests, not of API requests, most of which the API server serves from its
/// watch cache.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct KubernetesSettings {
    /// Objects that are written before the load.
    pub objects: u32,
    /// Bytes of an object.
    pub object_size: u32,
    /// Weight of updates: a put guarded by the `mod_revision` that was last seen, and repeated after a conflict. Most of them are
    /// heartbeats of nodes.
    pub update: u32,
    /// Weight of creations: a put guarded by the absence of the key.
    pub create: u32,
    /// Weight of deletions, guarded like updates.
    pub delete: u32,
    /// Weight of creations of Event objects, which expire: they share leases.
    pub event: u32,
    /// Weight of reads of one object.
    pub get: u32,
    /// Weight of lists of all objects, in pages at one revision.
    pub list: u32,
    /// Weight of watches: a list, and a watch from its revision on.
    pub watch: u32,
    /// Objects in a page of a list, at most.
    pub page_size: u32,
    /// Watches open at the same time, at most. Opening another closes the oldest.
    pub watches_max: u32,
    /// Interval of progress requests on each watch stream; 0 for none. An API server that waits for its watch cache sends one every 100 ms.
    pub progress_every: Span,
}

impl Default for KubernetesSettings {
    fn default() -> Self {
        Self {
            objects: 1_000,
            object_size: 1_024,
            update: 60,
            create: 6,
            delete: 6,
            event: 12,
            get: 12,
            list: 3,
            watch: 1,
            page_size: 500,
            watches_max: 20,
            progress_every: Span::seconds(1),
        }
    }
}

impl KubernetesSettings {
    pub fn check(&self, path: &str) -> Checked {
        let at = |key: &str| format!("{path}.{key}");
        between(&at("objects"), self.objects, 1, limits::KEYS_MAX)?;
        between(&at("object_size"), self.object_size, limits::VALUE_BYTES_MIN, limits::VALUE_BYTES_MAX / 2)?;
        let writes = [("update", self.update), ("create", self.create), ("delete", self.delete), ("event", self.event)];
        let reads = [("get", self.get), ("list", self.list), ("watch", self.watch)];
        weights(path, writes.into_iter().chain(reads))?;
        between(&at("page_size"), self.page_size, 1, limits::KEYS_MAX)?;
        span_or_none(&at("progress_every"), self.progress_every, limits::SPAN_MAX)?;
        between(&at("watches_max"), self.watches_max, 1, limits::BOARDS_MAX)
    }

    pub fn watches(&self) -> Boards {
        Boards { open_max: self.watches_max, progress_every: self.progress_every, ..Boards::default() }
    }
}

/// Every kind of request. With `load.housekeeping.compact_every` it also compacts, and reads and watches around the compacted revision.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ApiSettings {
    /// Keys that all clients share.
    pub keys: u32,
    /// Weight of puts, with `prev_kv`, `ignore_value`, `ignore_lease` and leases.
    pub put: u32,
    /// Weight of ranges, with limit, count, sort order, revision filters and old revisions, and as `RangeStream` where etcd has it.
    pub range: u32,
    /// Weight of transactions, with every compare target and operator, several compares, and nested transactions.
    pub txn: u32,
    /// Weight of deletions of keys and ranges.
    pub delete: u32,
    /// Weight of lease operations: grant, attach, keep alive, inspect, list, revoke, and leave to expire.
    pub lease: u32,
    /// Weight of new watches: from the past or the future, filtered, fragmented, or read slowly.
    pub watch: u32,
    /// Weight of requests that etcd must reject, such as a transaction that puts a key twice.
    pub invalid: u32,
    /// Bytes of the large values, of which 12 are written and deleted every few seconds. etcd fragments a watch response above
    /// `--max-request-bytes` plus 512 KiB.
    pub large_value_size: u32,
    /// Whether transactions that write also read old revisions. Before 3.7 that makes members diverge (etcd#18667).
    pub old_reads_in_writes: bool,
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
            invalid: 3,
            large_value_size: 64 * 1_024,
            old_reads_in_writes: false,
        }
    }
}

impl ApiSettings {
    /// The weights of its operations, each with its key.
    pub fn weights(&self) -> [(&'static str, u32); 7] {
        let Self { put, range, txn, delete, lease, watch, invalid, .. } = *self;
        [("put", put), ("range", range), ("txn", txn), ("delete", delete), ("lease", lease), ("watch", watch), ("invalid", invalid)]
    }

    pub fn check(&self, path: &str) -> Checked {
        between(&format!("{path}.keys"), self.keys, 8, 1_000)?;
        between(&format!("{path}.large_value_size"), self.large_value_size, limits::VALUE_BYTES_MIN, limits::VALUE_BYTES_MAX / 2)?;
        weights(path, self.weights())
    }

    /// Few watches share a stream, because one that is behind keeps etcd from sending progress notifications for all of them.
    pub fn watches(&self) -> Boards {
        Boards { open_max: 24, streams: 3, progress_every: Span::milliseconds(250) }
    }
}

/// The weights of operations, of which one at least is not 0.
pub fn weights<'key>(path: &str, weights: impl IntoIterator<Item = (&'key str, u32)>) -> Checked {
    let mut sum = 0;
    for (key, weight) in weights {
        between(&format!("{path}.{key}"), weight, 0, limits::WEIGHT_MAX)?;
        sum += weight;
    }
    if sum == 0 { Err(Problem::new(path, "every weight is 0, so there is nothing to do")) } else { Ok(()) }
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
        assert_eq!(KubernetesSettings::default().check("kubernetes"), Ok(()));
    }
}
