//! Stores that speak etcd's API without being etcd, such as kine, and what they lack of it.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A part of etcd's API that every release of etcd has, and that a compatible store may lack.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Feature {
    /// Transactions of any shape. Without them a store takes those of a Kubernetes API server: one write, guarded by its key's `mod_revision`.
    Transactions,
    /// `DeleteRange`.
    DeleteRange,
    /// Reads that a member answers from its own state.
    SerializableReads,
    /// Ranges with a sort order.
    SortedReads,
    /// Leases that can be looked up, renewed and revoked. Without them a lease is only a time to live for its keys.
    Leases,
    /// The lock service.
    Locks,
    /// Watch ids that the client chooses.
    WatchIds,
    /// A status with the member's id, its leader and its revision.
    RaftStatus,
    /// The `version` of a key. Without it, it is always 0.
    KeyVersions,
    /// Previous values only where they are requested. Without it, events and deletions may always have them.
    OptionalPrevKv,
    /// Deletion events with nothing but their key and revision.
    BareDeleteEvents,
}

/// A store that is not etcd. The version that it reports is that of the API it imitates.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CompatibleStore {
    /// What it was found to lack. A run neither uses nor checks that.
    pub lacks: BTreeSet<Feature>,
}
