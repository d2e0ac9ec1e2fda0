//! Which keys each lease had: a request that names a lease needs a permission for all of them.

use std::collections::{BTreeMap, BTreeSet};

use crate::core::check::SequencedRevision;
use ticketcd_history::request::{Request, Response};
use ticketcd_history::{Blob, Nanos, Revision};

#[derive(Default)]
pub(super) struct LeaseKeys {
    /// The keys that were attached to leases and never changed afterwards, each with its lease and when that was received.
    attached: BTreeMap<Blob, (i64, Nanos)>,
    /// The same for those that were, in the order of these changes.
    detached: Vec<(Blob, i64, Nanos, Moment)>,
    /// Every key that each lease had at any time.
    ever: BTreeMap<i64, BTreeSet<Blob>>,
    /// Whether a key was attached without being followed here.
    pub(super) is_incomplete: bool,
}

/// A revision, and a place within it that tells whether a call was decided before or after the revision's changes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Moment(Revision, Phase);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Put,
    Deletion,
    After,
}

impl Moment {
    /// The latest moment at which an allowed call was decided. A response may carry the revision of another call's write.
    pub(super) fn of_decision(request: &Request, response: &Response) -> Self {
        let phase = match request {
            // A revocation makes a revision only if it deletes keys.
            Request::LeaseRevoke { .. } => Phase::Deletion,
            _ if response.wrote() => Phase::Put,
            _ => Phase::After,
        };
        Self(response.revision, phase)
    }

    /// For a response that carries no revision.
    pub(super) const UNKNOWN: Self = Self(Revision::MAX, Phase::After);
}

impl LeaseKeys {
    pub(super) fn observe_revision(&mut self, sequenced: &SequencedRevision<'_>) {
        for event in sequenced.events {
            let (key, lease) = (&event.kv.key, event.kv.lease);
            if let Some((old_lease, since)) = self.attached.remove(key) {
                let phase = if event.deleted { Phase::Deletion } else { Phase::Put };
                self.detached.push((key.clone(), old_lease, since, Moment(sequenced.revision, phase)));
            }
            if !event.deleted && lease != 0 {
                self.attached.insert(key.clone(), (lease, sequenced.at));
                self.ever.entry(lease).or_default().insert(key.clone());
            }
        }
    }

    /// The keys that were certainly attached to a lease, or to any, from before a time until a moment.
    pub(super) fn certain(&self, lease: Option<i64>, before: Nanos, until: Moment) -> impl Iterator<Item = &Blob> {
        let for_good = self.attached.iter().map(|(key, (id, since))| (key, *id, *since));
        let first = self.detached.partition_point(|(.., detached)| detached.0 < until.0);
        let later = self.detached[first..].iter().filter(move |(.., detached)| *detached >= until);
        let for_now = later.map(|(key, id, since, _)| (key, *id, *since));
        for_good.chain(for_now).filter(move |(_, id, since)| lease.is_none_or(|lease| lease == *id) && *since < before).map(|(key, ..)| key)
    }

    /// All keys that a lease can have had at any time. None if they are not known, or if the lease never had one.
    pub(super) fn possible(&self, lease: i64) -> Option<&BTreeSet<Blob>> {
        self.ever.get(&lease).filter(|_| !self.is_incomplete)
    }
}
