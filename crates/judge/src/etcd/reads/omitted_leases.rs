//! Reads of keys only that return a leased key without its lease.
//!
//! From 3.7.0 on, etcd serves such a read from its index, which knows no leases, unless the read is sorted by value (`FastKeysOnly` in
//! etcd's `server/etcdserver/txn/range.go`). That is counted and not a violation. An earlier release must return the lease.

use ticketcd_history::Nanos;
use ticketcd_history::event::{Event, MemberSample};
use ticketcd_history::known_bugs::{KEYS_WITHOUT_LEASES, KnownBug};
use ticketcd_history::run_info::RunInfo;

use crate::core::verdict::Anomaly;

const SUSPECTS_MAX: usize = 1_000;

#[derive(Default)]
pub(super) struct OmittedLeases {
    /// Whether any member may run a release that omits leases.
    is_known: bool,
    responses: u64,
    /// They wait for the end of the run, because an upgraded member may serve a read before its new release is recorded.
    suspects: Vec<(Nanos, Anomaly)>,
}

fn omits_leases(release: &str) -> bool {
    KnownBug::named(KEYS_WITHOUT_LEASES).is_some_and(|bug| bug.is_in(release))
}

impl OmittedLeases {
    pub(super) fn new(info: &RunInfo) -> Self {
        // A gateway hides the releases of the members behind it.
        Self { is_known: info.testbed.gateway.is_some() || info.etcd.release().is_none_or(omits_leases), ..Self::default() }
    }

    pub(super) fn observe(&mut self, event: &Event) {
        if let Event::Sample(MemberSample { status: Some(status), .. }) = event {
            self.is_known = self.is_known || status.versions.as_ref().is_some_and(|versions| omits_leases(&versions.etcd));
        }
    }

    pub(super) fn add(&mut self, at: Nanos, anomaly: impl FnOnce() -> Anomaly) {
        self.responses += 1;
        if !self.is_known && self.suspects.len() < SUSPECTS_MAX {
            self.suspects.push((at, anomaly()));
        }
    }

    /// The number of responses that are accepted, and the anomalies among the others.
    pub(super) fn finish(self) -> (u64, Vec<(Nanos, Anomaly)>) {
        if self.is_known { (self.responses, Vec::new()) } else { (0, self.suspects) }
    }
}
