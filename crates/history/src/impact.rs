//! What a run did to a cluster that outlives it: how it was slowed down to spare the other clients, and what remains of it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Revision;
use crate::coding::recorded;

/// What a run did to an existing cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Impact {
    /// The operations that ticketcd delayed or did not send, including those of the warm-up.
    pub held_back: HeldBack,
    /// The most leases that the load could leave behind per second, and fewer while expiry was late; none if there was no limit.
    pub lease_limit: Option<u32>,
    /// The keys that the clean-up removed. The workload may have removed others before.
    pub keys_removed: u64,
    /// The leases that the clean-up revoked.
    pub leases_revoked: u64,
    /// The run's keys that were still there afterwards; none if they could not be counted.
    pub keys_left: Option<u64>,
    /// The run's leases that were still there afterwards; none if they could not be counted.
    pub leases_left: Option<u64>,
    /// Why the clean-up did not remove everything.
    pub obstacle: Option<Obstacle>,
    /// The command that removes what is left. A run without a key prefix has none.
    pub clean_command: Option<String>,
    /// The size of one member's database before the run, in bytes. It is the member that grew most, or the largest if none grew.
    pub database_bytes_before: u64,
    /// The same after the clean-up; none if no member reported it.
    pub database_bytes_after: Option<u64>,
    /// The cluster's revision after the clean-up, or 0 if no member reported it.
    pub revision: Revision,
    /// `etcdctl` with the flags that reach this cluster; none if the store is not etcd, or is reachable only from a pod.
    pub etcdctl: Option<String>,
    /// The member whose defragmentation got no response, and may still be running.
    pub unfinished_defragmentation: Option<String>,
    /// The keys under the run's prefix that the clean-up left alone, because nothing shows that the run wrote them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub foreign_keys: Option<ForeignKeys>,
}

recorded!(Impact {
    held_back,
    lease_limit,
    keys_removed,
    leases_revoked,
    keys_left,
    leases_left,
    obstacle,
    clean_command,
    database_bytes_before,
    database_bytes_after,
    revision,
    etcdctl,
    unfinished_defragmentation;
    foreign_keys
});

impl Impact {
    /// Whether it is certain that no key and no lease of the run is left.
    pub fn is_clean(&self) -> bool {
        (self.keys_left, self.leases_left) == (Some(0), Some(0))
    }
}

/// Keys under a prefix that may belong to another application.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ForeignKeys {
    /// How many there are.
    pub count: u64,
    /// The first few of them. Long keys are shortened, and unprintable characters are escaped.
    pub examples: Vec<String>,
    /// How many of ticketcd's leases were left to expire, because revoking them would have deleted another client's key.
    pub leases: u64,
    /// The `etcdctl` command that deletes every key under the prefix, whoever wrote it.
    pub delete_command: Option<String>,
}

recorded!(ForeignKeys { count, examples, leases, delete_command });

/// How many operations were held back, for each reason.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HeldBack {
    /// Their leases would have delayed the expiry of other clients' leases.
    pub for_leases: u64,
    /// Together with the operations in flight, they could have filled the database.
    pub for_space: u64,
    /// Writes that had to wait for room in the middle of an operation. The wait counts in that operation's latency.
    #[serde(default, skip_serializing_if = "crate::coding::is_default")]
    pub delayed_writes: u64,
}

recorded!(HeldBack { for_leases, for_space; delayed_writes });

impl HeldBack {
    pub fn total(self) -> u64 {
        self.for_leases.saturating_add(self.for_space).saturating_add(self.delayed_writes)
    }
}

/// Why a clean-up did not remove everything.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Obstacle {
    /// The user asked to keep the keys.
    Kept,
    /// Further deletions would have taken the database too close to its quota.
    NearQuota,
    /// A request failed with this error.
    Failed { error: String },
}

recorded!(enum Obstacle { 0 => Kept, 1 => NearQuota, 2 => Failed { error } });
