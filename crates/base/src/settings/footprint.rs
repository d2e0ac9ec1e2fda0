//! What a workload or a step uses of the resources that all clients of a cluster share. A key prefix separates none of them.
//!
//! These types have no `Default`, so that a new workload has to give a figure for each resource.

use super::units::Target;

/// What a workload or a step uses of a cluster.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Footprint {
    pub space: Space,
    pub leases: Leases,
    /// The most watches that are open at once, over all members.
    pub watches: u32,
    /// The size of the largest response, in bytes. A member builds each response in memory in full.
    pub read_bytes: u64,
    pub blocked: Blocked,
}

impl Footprint {
    pub const NONE: Self = Self { space: Space::NONE, leases: Leases::NONE, watches: 0, read_bytes: 0, blocked: Blocked::None };

    /// The footprint of a step that only stops these members from responding.
    pub const fn blocking(target: Target) -> Self {
        Self { blocked: Blocked::AtOnce(target), ..Self::NONE }
    }
}

/// The use of the space quota.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Space {
    /// The bytes that writes add to the database, including etcd's overhead. Every revision counts until it is compacted.
    pub bytes: Amount,
    /// The most bytes that a single operation adds.
    pub operation_bytes_max: u64,
    /// The size of the largest write request that is sent regularly. Members keep recent requests in memory.
    pub request_bytes: u64,
    /// The keys that are created. Removing a key adds a tombstone to the database, so this is what the clean-up costs.
    pub keys: Amount,
    /// The usual length of a key, without the run's prefix.
    pub key_bytes: u32,
}

impl Space {
    pub const NONE: Self = Self { bytes: Amount::NONE, operation_bytes_max: 0, request_bytes: 0, keys: Amount::NONE, key_bytes: 0 };
}

/// The use of the leader's queue of expiring leases. Leases that an operation revokes before it ends don't count.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Leases {
    /// The leases that are left to expire.
    pub expiring: Amount,
    /// The leases that are kept alive. They all expire together if the run is killed.
    pub renewed: Amount,
}

impl Leases {
    pub const NONE: Self = Self { expiring: Amount::NONE, renewed: Amount::NONE };

    /// This many leases, which are kept alive throughout the load.
    pub fn held(count: u32) -> Self {
        Self { renewed: Amount::fixed(count.into()), ..Self::NONE }
    }

    /// The leases that an average operation leaves behind.
    pub fn per_operation(&self) -> f64 {
        self.expiring.per_operation + self.renewed.per_operation
    }
}

/// The members that don't respond to anybody for a while.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Blocked {
    None,
    OneAtATime(Target),
    AtOnce(Target),
}

/// A quantity that grows with the number of operations.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Amount {
    /// How much there is before the first operation.
    pub initial: f64,
    /// How much an average operation adds.
    pub per_operation: f64,
    /// The most that all operations together can add.
    pub added_max: f64,
}

impl Amount {
    pub const NONE: Self = Self::fixed(0.0);

    pub const fn fixed(initial: f64) -> Self {
        Self { initial, per_operation: 0.0, added_max: 0.0 }
    }

    pub const fn growing(initial: f64, per_operation: f64) -> Self {
        Self { initial, per_operation, added_max: f64::INFINITY }
    }

    /// The same amount, but operations stop adding to it once they have added this much.
    #[must_use]
    pub const fn adding_at_most(self, added_max: f64) -> Self {
        Self { added_max, ..self }
    }

    /// How much this many operations add.
    pub fn added_by(&self, operations: f64) -> f64 {
        (self.per_operation * operations).min(self.added_max)
    }

    /// How much there is after this many operations.
    pub fn after(&self, operations: f64) -> f64 {
        self.initial + self.added_by(operations)
    }
}
