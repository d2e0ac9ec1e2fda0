//! Which process held which lock, election or leased key, and when.
//!
//! Every recipe of etcd's clients is made of leased keys. Either all candidates try to create the same key, or each creates one that is
//! named after its lease, and the oldest holds. Both create under a compare, which distinguishes them from a mere registration.

use std::collections::{BTreeMap, BTreeSet};

use rustc_hash::{FxHashMap, FxHashSet};

use super::watches::Watches;
use super::{Process, SECOND, Sent};
use crate::core::key_space::Versions;
use ticketcd_history::program::queue_of;
use ticketcd_history::request::{Put, Request, Response, ResponseBody, Txn, TxnOp, lock_key};
use ticketcd_history::watch::WatchEvent;
use ticketcd_history::{Blob, Nanos, Revision};

#[derive(Default)]
pub(super) struct Holdings {
    pub(super) leases: BTreeMap<i64, Lease>,
    /// In the order of their creation.
    pub(super) entries: Vec<Entry>,
    /// Positions in `entries` of those that exist: by key, and by claim.
    live: FxHashMap<Blob, usize>,
    queues: FxHashMap<Blob, BTreeSet<usize>>,
    /// The keys that were put under a compare on themselves, or by the lock or election service.
    contested: FxHashSet<Blob>,
    queued: FxHashSet<Blob>,
    /// Positions in `entries` of the contested ones.
    by_process: FxHashMap<Process, Vec<usize>>,
    /// The keys that each process failed to create at its last attempt, because another process held them.
    refused: FxHashMap<Process, FxHashSet<Blob>>,
}

pub(super) struct Lease {
    /// The last to have attached a key to it, or else the one that it was granted to.
    pub(super) process: Process,
    pub(super) ttl: Nanos,
    pub(super) granted: Nanos,
    /// When the last request was sent that renewed it, if any did.
    pub(super) renewed: Option<Nanos>,
    pub(super) renewals: u64,
    /// The longest time from the grant or a renewal to the next renewal.
    pub(super) longest_interval: Nanos,
    /// When etcd first responded to a keep-alive that it is gone.
    pub(super) reported_expired: Option<Nanos>,
    pub(super) revoked: Option<Nanos>,
}

impl Lease {
    /// It does not expire before this.
    pub(super) fn deadline(&self) -> Nanos {
        self.renewed.unwrap_or(self.granted).saturating_add(self.ttl)
    }

    fn renew(&mut self, sent: Nanos) {
        self.longest_interval = self.longest_interval.max(sent.saturating_sub(self.renewed.unwrap_or(self.granted)));
        self.renewed = self.renewed.max(Some(sent));
        self.renewals += 1;
    }
}

#[derive(Clone, Copy)]
pub(super) struct Moment {
    pub(super) revision: Revision,
    pub(super) at: Nanos,
}

/// A key, for as long as it had one lease.
pub(super) struct Entry {
    pub(super) key: Blob,
    /// What it is held or waited for with: the name of its queue, or else the key itself.
    pub(super) claim: Blob,
    pub(super) is_contested: bool,
    pub(super) process: Process,
    pub(super) lease: i64,
    pub(super) created: Moment,
    /// From when it was the oldest of its claim.
    pub(super) held: Option<Moment>,
    pub(super) ended: Option<Moment>,
    is_deleted: bool,
}

impl Entry {
    pub(super) fn holds_at(&self, revision: Revision) -> bool {
        self.held.is_some_and(|held| held.revision <= revision) && self.ended.is_none_or(|ended| revision <= ended.revision)
    }

    pub(super) fn is_queued(&self) -> bool {
        self.key != self.claim
    }
}

/// Whether a put of a transaction competes for a lock or an election: its key is leased, and compared first.
pub(super) fn is_contest(txn: &Txn, put: &Put) -> bool {
    put.lease != 0 && txn.compares.iter().any(|compare| compare.key == put.key)
}

impl Holdings {
    pub(super) fn sent(&mut self, process: Process, request: &Request) {
        if let Some((name, lease)) = request.queues_at() {
            self.contested.insert(lock_key(name, lease));
            self.attach(process, lease);
        }
        match request {
            Request::Put(put) => self.attach(process, put.lease),
            Request::Txn(txn) => {
                for operation in txn.operations() {
                    let TxnOp::Put(put) = operation else { continue };
                    self.attach(process, put.lease);
                    if is_contest(txn, put) {
                        self.contested.insert(put.key.clone());
                    }
                }
            }
            _ => {}
        }
    }

    fn attach(&mut self, process: Process, lease: i64) {
        if let Some(lease) = self.leases.get_mut(&lease) {
            lease.process = process;
        }
    }

    pub(super) fn responded(&mut self, call: Sent, done: Nanos, request: &Request, response: &Response) {
        if let (Request::Txn(txn), ResponseBody::Txn { succeeded, .. }) = (request, &response.body) {
            self.note_attempts(call.process, txn, *succeeded);
        }
        let ResponseBody::Lease { id, ttl } = response.body else { return };
        match (request, self.leases.get_mut(&id)) {
            (Request::LeaseGrant { .. }, _) => {
                let ttl = ttl.unsigned_abs().saturating_mul(SECOND);
                self.leases.insert(
                    id,
                    Lease {
                        process: call.process,
                        ttl,
                        granted: call.at,
                        renewed: None,
                        renewals: 0,
                        longest_interval: 0,
                        reported_expired: None,
                        revoked: None,
                    },
                );
            }
            (Request::LeaseKeepAlive { .. }, Some(lease)) if ttl > 0 => lease.renew(call.at),
            (Request::LeaseKeepAlive { .. }, Some(lease)) => lease.reported_expired = lease.reported_expired.or(Some(done)),
            (Request::LeaseRevoke { .. }, Some(lease)) => lease.revoked = Some(done),
            _ => {}
        }
    }

    fn note_attempts(&mut self, process: Process, txn: &Txn, succeeded: bool) {
        for (branch, was_taken) in [(!succeeded, false), (succeeded, true)] {
            for operation in txn.branch(branch) {
                match operation {
                    TxnOp::Put(put) if is_contest(txn, put) => {
                        let refused = self.refused.entry(process).or_default();
                        _ = if was_taken { refused.remove(&put.key) } else { refused.insert(put.key.clone()) };
                    }
                    _ => {}
                }
            }
        }
    }

    /// Whether a process is a standby at the end of the load: it failed to create a key that still exists, and it watches that key.
    pub(super) fn waits_for_key(&self, process: Process, watches: &Watches, versions: &Versions, last: Revision, end: Nanos) -> bool {
        let mut refused = self.refused.get(&process).into_iter().flatten();
        refused.any(|key| versions.get(key.as_bytes(), last).is_some() && watches.is_watching(process, key, end))
    }

    pub(super) fn committed(&mut self, at: Nanos, event: &WatchEvent) {
        let key = &event.kv.key;
        let now = Moment { revision: event.kv.mod_revision, at };
        if let Some(&position) = self.live.get(key) {
            if !event.deleted && self.entries[position].lease == event.kv.lease {
                return;
            }
            self.end(position, now, event.deleted);
        }
        let lease = event.kv.lease;
        let Some(process) = self.leases.get(&lease).filter(|_| !event.deleted).map(|lease| lease.process) else { return };
        let is_contested = self.contested.contains(key);
        let claim = queue_of(key.as_bytes(), lease).filter(|_| is_contested).map_or_else(|| key.clone(), |name| name.to_vec().into());
        let position = self.entries.len();
        let queue = self.queues.entry(claim.clone()).or_default();
        let held = queue.is_empty().then_some(now);
        queue.insert(position);
        self.live.insert(key.clone(), position);
        if is_contested {
            self.by_process.entry(process).or_default().push(position);
        }
        if claim != *key {
            self.queued.insert(key.clone());
        }
        self.entries.push(Entry {
            key: key.clone(),
            claim,
            is_contested,
            process,
            lease,
            created: now,
            held,
            ended: None,
            is_deleted: false,
        });
    }

    fn end(&mut self, position: usize, now: Moment, is_deleted: bool) {
        let entry = &mut self.entries[position];
        entry.ended = Some(now);
        entry.is_deleted = is_deleted;
        self.live.remove(&entry.key);
        let Some(queue) = self.queues.get_mut(&entry.claim) else { return };
        queue.remove(&position);
        match queue.first() {
            Some(next) => drop(self.entries[*next].held.get_or_insert(now)),
            None => drop(self.queues.remove(&entry.claim)),
        }
    }

    /// When an entry was deleted because its lease expired, if it was.
    pub(super) fn expiry(&self, entry: &Entry) -> Option<Moment> {
        let lease = self.leases.get(&entry.lease)?;
        entry.ended.filter(|ended| entry.is_deleted && lease.revoked.is_none() && ended.at >= lease.deadline())
    }

    pub(super) fn has_contest(&self) -> bool {
        !self.contested.is_empty()
    }

    /// Whether a key has been one of the queue of a lock or an election.
    pub(super) fn is_queued(&self, key: &Blob) -> bool {
        self.queued.contains(key)
    }

    /// The entries of a process in locks and elections.
    pub(super) fn contested_by(&self, process: Process) -> impl DoubleEndedIterator<Item = &Entry> {
        self.by_process.get(&process).into_iter().flatten().map(|position| &self.entries[*position])
    }

    /// Whether a process holds other locks and elections in the end than it did at some time.
    pub(super) fn has_other_role(&self, process: Process, than_at: Nanos) -> bool {
        let held_at = |at: Nanos| {
            let holds = |entry: &&Entry| entry.held.is_some_and(|held| held.at <= at) && entry.ended.is_none_or(|ended| ended.at > at);
            self.contested_by(process).filter(holds).map(|entry| &entry.claim).collect::<BTreeSet<_>>()
        };
        held_at(than_at) != held_at(Nanos::MAX)
    }
}
