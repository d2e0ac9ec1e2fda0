//! The simulated cluster: a key space by revision, leases, and the writes of other clients. Every synthetic run is executed
//! on it, whatever the strategy, and so are the small histories that tests are written with.
//!
//! It keeps etcd's promises. A mutation breaks one of them, from outside: by executing a branch
//! whose compares do not hold, by responding without executing, by editing a response, a delivery or an audit.

mod execute;
mod key_space;

use std::collections::BTreeMap;

use self::key_space::KeySpace;
use crate::random::Random;
use crate::run::SECOND;
use ticketcd_history::run_info::RunInfo;
use ticketcd_history::{Blob, Nanos, Revision};

/// Replaced values that are kept where a run may be of any size: staleness reaches back no further.
pub(crate) const RETAINED: usize = 2_048;

/// The first lease that the cluster chooses itself.
const FIRST_LEASE: i64 = 0x7001;

/// The share of requests on a shared cluster that come after writes of other clients.
const PRECEDED_PERMILLE: u64 = 400;

/// Writes of others between two requests, at most.
const WRITES_MAX: u64 = 12;

#[derive(Clone, Copy, Debug)]
struct Lease {
    /// Seconds granted.
    ttl: i64,
    /// When it was last granted or kept alive, by the cluster's own clock.
    renewed: Nanos,
}

#[derive(Debug)]
pub(crate) struct Cluster {
    pub(crate) keys: KeySpace,
    leases: BTreeMap<i64, Lease>,
    /// The id of the next lease whose client chooses none.
    pub(crate) next_lease: i64,
    /// Clients beside those of the run: they write between its requests, outside its prefix.
    others: Option<Random>,
}

impl Cluster {
    /// The cluster of a run, without keys: one of its own, or one that others use too. It keeps `retained` replaced values.
    pub(crate) fn new(info: &RunInfo, retained: usize) -> Self {
        let mut others = info.is_shared().then(|| Random::new(info.seed, 5));
        let mut keys = KeySpace::new(retained);
        // They have used it since long before the run began.
        keys.revision += others.as_mut().map_or(0, |random| random.between(1, 100_000) as Revision);
        Self { keys, leases: BTreeMap::new(), next_lease: FIRST_LEASE, others }
    }

    /// Other clients may write now.
    pub(crate) fn let_others_write(&mut self) {
        if self.others.as_mut().is_some_and(|random| random.permille(PRECEDED_PERMILLE)) {
            self.others_have_written();
        }
    }

    /// Other clients have written for a while.
    pub(crate) fn others_have_written(&mut self) {
        if let Some(random) = &mut self.others {
            self.keys.revision += random.between(1, WRITES_MAX) as Revision;
        }
    }

    /// The revision of the last write.
    pub(crate) fn revision(&self) -> Revision {
        self.keys.revision
    }

    /// The revision of the last write of a key; 0 when it does not exist.
    pub(crate) fn written(&self, key: &Blob) -> Revision {
        self.keys.get(key).map_or(0, |kv| kv.mod_revision)
    }

    /// The leases that exist, in order.
    pub(crate) fn lease_ids(&self) -> Vec<i64> {
        self.leases.keys().copied().collect()
    }

    /// When a lease expires unless it is kept alive.
    pub(crate) fn expires(&self, lease: i64) -> Option<Nanos> {
        self.leases.get(&lease).map(|lease| lease.renewed + Nanos::try_from(lease.ttl).unwrap_or(0) * SECOND)
    }

    /// A lease ends: by revocation, or because it expired. Its keys are deleted in one revision.
    pub(crate) fn end_lease(&mut self, lease: i64) {
        self.let_others_write();
        self.leases.remove(&lease);
        self.keys.delete_attached(lease);
        self.keys.commit();
    }
}
