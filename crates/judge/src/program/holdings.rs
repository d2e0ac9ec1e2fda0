//! Tracks which process held which lock, election or leased key, and when.
//!
//! etcd's clients build locks and elections from leased keys, in one of two ways. Either all candidates try to create the same key, or they
//! form a *queue*: each creates a key that is named after its lease, and the oldest key holds the lock. In both cases the key is created
//! under a compare on itself, which distinguishes it from a plain registration.

use std::collections::{BTreeMap, BTreeSet};

use rustc_hash::{FxHashMap, FxHashSet};

use super::steps::{Actor, Commits};
use super::watches::Watches;
use super::{Process, ProgramCall, SECOND};
use crate::core::key_space::Versions;
use ticketcd_history::program::queue_of;
use ticketcd_history::request::{Put, Request, Response, ResponseBody, Txn, TxnOp, lock_key};
use ticketcd_history::watch::WatchEvent;
use ticketcd_history::{Blob, Nanos, Revision};

#[derive(Default)]
pub(super) struct Holdings {
    pub(super) leases: BTreeMap<i64, Lease>,
    /// Every key that has had a lease, in the order of creation. The other fields refer to them by index.
    pub(super) leased_keys: Vec<LeasedKey>,
    /// The leased keys that still exist, by key.
    existing: FxHashMap<Blob, usize>,
    /// The existing keys that hold or wait for each resource. The first one is the holder.
    queues: FxHashMap<Blob, BTreeSet<usize>>,
    /// Keys that compete for a lock or an election: they were put under a compare on themselves, or by etcd's lock or election API.
    lock_keys: FxHashSet<Blob>,
    /// The lock keys that were a place in a queue.
    queue_keys: FxHashSet<Blob>,
    lock_keys_by_process: FxHashMap<Process, Vec<usize>>,
    /// The keys that each process failed to create at its last attempt, because another process held them.
    refused: FxHashMap<Process, FxHashSet<Blob>>,
    /// When each lock key was deleted without a compare and without a response.
    unanswered_unlocks: FxHashMap<Blob, BTreeMap<Nanos, Process>>,
}

pub(super) struct Lease {
    /// The process that last attached a key to the lease, or else the process that it was granted to.
    pub(super) process: Process,
    pub(super) ttl: Nanos,
    pub(super) granted: Nanos,
    /// When the last successful keep-alive was sent.
    pub(super) last_renewed: Option<Nanos>,
    pub(super) renewals: u64,
    /// The longest time from the grant or a renewal to the next renewal.
    pub(super) longest_renewal_interval: Nanos,
    /// When etcd first responded to a keep-alive that the lease no longer exists.
    pub(super) reported_expired: Option<Nanos>,
    pub(super) revoked: Option<Nanos>,
}

impl Lease {
    /// The lease cannot expire before this time.
    pub(super) fn earliest_expiry(&self) -> Nanos {
        self.last_renewed.unwrap_or(self.granted).saturating_add(self.ttl)
    }

    /// Records a successful keep-alive that was sent at `sent`.
    fn renew(&mut self, sent: Nanos) {
        self.longest_renewal_interval = self.longest_renewal_interval.max(sent.saturating_sub(self.last_renewed.unwrap_or(self.granted)));
        self.last_renewed = self.last_renewed.max(Some(sent));
        self.renewals += 1;
    }
}

/// A revision, together with a time at which it was the newest.
#[derive(Clone, Copy)]
pub(super) struct Moment {
    pub(super) revision: Revision,
    pub(super) at: Nanos,
}

/// A key during the time that it was attached to one lease.
pub(super) struct LeasedKey {
    pub(super) key: Blob,
    /// What the key holds or waits for: the name of the lock or election if the key is in a queue, and otherwise the key itself.
    pub(super) resource: Blob,
    /// Whether the key competes for a lock or an election, as opposed to being a plain registration.
    pub(super) is_lock_key: bool,
    /// Whether the key is a place in the queue of a lock or an election.
    pub(super) is_queue_key: bool,
    pub(super) process: Process,
    pub(super) lease: i64,
    pub(super) created: Moment,
    /// When it became the oldest key of its resource, and therefore the holder.
    pub(super) acquired: Option<Moment>,
    /// When it was deleted, or put again with another lease or none.
    pub(super) ended: Option<Moment>,
    is_deleted: bool,
    /// When the previous turn with this key was unlocked without a response. Repeating that unlock releases this turn.
    pub(super) unanswered_unlock: Option<(Nanos, Process)>,
}

impl LeasedKey {
    /// Whether this key held its resource at `revision`.
    pub(super) fn holds_at(&self, revision: Revision) -> bool {
        self.acquired.is_some_and(|acquired| acquired.revision <= revision) && self.ended.is_none_or(|ended| revision <= ended.revision)
    }
}

/// Whether a put competes for a lock or an election: it has a lease, and its transaction compares the same key.
pub(super) fn is_lock_attempt(txn: &Txn, put: &Put) -> bool {
    put.lease != 0 && txn.compares.iter().any(|compare| compare.key == put.key)
}

impl Holdings {
    /// Records which keys a request may create as lock keys, and that `process` owns the leases that it uses. This is done when the request
    /// is sent, because a collector may deliver the new key before the response arrives.
    pub(super) fn observe_request(&mut self, process: Process, request: &Request) {
        if let Some((name, lease)) = request.queues_at() {
            self.lock_keys.insert(lock_key(name, lease));
            self.set_lease_owner(process, lease);
        }
        match request {
            Request::Put(put) => self.set_lease_owner(process, put.lease),
            Request::Txn(txn) => {
                for operation in txn.operations() {
                    let TxnOp::Put(put) = operation else { continue };
                    self.set_lease_owner(process, put.lease);
                    if is_lock_attempt(txn, put) {
                        self.lock_keys.insert(put.key.clone());
                    }
                }
            }
            _ => {}
        }
    }

    fn set_lease_owner(&mut self, process: Process, lease: i64) {
        if let Some(lease) = self.leases.get_mut(&lease) {
            lease.process = process;
        }
    }

    /// Tracks the outcome of lock attempts, and the grant, renewal and revocation of leases.
    pub(super) fn observe_response(&mut self, call: ProgramCall, done: Nanos, request: &Request, response: &Response) {
        if let (Request::Txn(txn), ResponseBody::Txn { succeeded, .. }) = (request, &response.body) {
            self.record_lock_attempts(call.process, txn, *succeeded);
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
                        granted: call.sent_at,
                        last_renewed: None,
                        renewals: 0,
                        longest_renewal_interval: 0,
                        reported_expired: None,
                        revoked: None,
                    },
                );
            }
            // etcd responds with a TTL of 0 if the lease no longer exists.
            (Request::LeaseKeepAlive { .. }, Some(lease)) if ttl > 0 => lease.renew(call.sent_at),
            (Request::LeaseKeepAlive { .. }, Some(lease)) => lease.reported_expired = lease.reported_expired.or(Some(done)),
            (Request::LeaseRevoke { .. }, Some(lease)) => lease.revoked = Some(done),
            _ => {}
        }
    }

    /// Updates the keys that `process` was refused: a lock attempt failed if its put is in the branch that the transaction did not take.
    fn record_lock_attempts(&mut self, process: Process, txn: &Txn, succeeded: bool) {
        for (branch, was_taken) in [(!succeeded, false), (succeeded, true)] {
            for operation in txn.branch(branch) {
                match operation {
                    TxnOp::Put(put) if is_lock_attempt(txn, put) => {
                        let refused = self.refused.entry(process).or_default();
                        _ = if was_taken { refused.remove(&put.key) } else { refused.insert(put.key.clone()) };
                    }
                    _ => {}
                }
            }
        }
    }

    /// Whether a process is a standby at the end of the load: it failed to create a key that still exists, and it watches that key.
    pub(super) fn is_standby(&self, process: Process, watches: &Watches, versions: &Versions, load_end: Moment) -> bool {
        let mut refused = self.refused.get(&process).into_iter().flatten();
        refused.any(|key| versions.get(key.as_bytes(), load_end.revision).is_some() && watches.is_watching(process, key, load_end.at))
    }

    /// Applies a committed put or deletion. The key's previous lease attachment ends, unless the put keeps that lease. A put with one of
    /// the program's leases then adds a new [`LeasedKey`], which holds its resource at once if no other key does.
    pub(super) fn apply_event(&mut self, at: Nanos, event: &WatchEvent) {
        let key = &event.kv.key;
        let now = Moment { revision: event.kv.mod_revision, at };
        if let Some(&index) = self.existing.get(key) {
            if !event.deleted && self.leased_keys[index].lease == event.kv.lease {
                return;
            }
            self.end_leased_key(index, now, event.deleted);
        }
        let lease = event.kv.lease;
        let Some(process) = self.leases.get(&lease).filter(|_| !event.deleted).map(|lease| lease.process) else { return };
        let is_lock_key = self.lock_keys.contains(key);
        let resource = queue_of(key.as_bytes(), lease).filter(|_| is_lock_key).map_or_else(|| key.clone(), |name| name.to_vec().into());
        let index = self.leased_keys.len();
        let queue = self.queues.entry(resource.clone()).or_default();
        let acquired = queue.is_empty().then_some(now);
        queue.insert(index);
        self.existing.insert(key.clone(), index);
        if is_lock_key {
            self.lock_keys_by_process.entry(process).or_default().push(index);
        }
        let is_queue_key = resource != *key;
        if is_queue_key {
            self.queue_keys.insert(key.clone());
        }
        self.leased_keys.push(LeasedKey {
            key: key.clone(),
            resource,
            is_lock_key,
            is_queue_key,
            process,
            lease,
            created: now,
            acquired,
            ended: None,
            is_deleted: false,
            unanswered_unlock: None,
        });
    }

    /// Marks a leased key as ended, and passes its resource to the next key in the queue, if there is one.
    fn end_leased_key(&mut self, index: usize, now: Moment, is_deleted: bool) {
        let leased = &mut self.leased_keys[index];
        leased.ended = Some(now);
        leased.is_deleted = is_deleted;
        self.existing.remove(&leased.key);
        let Some(queue) = self.queues.get_mut(&leased.resource) else { return };
        queue.remove(&index);
        match queue.first() {
            Some(next) => drop(self.leased_keys[*next].acquired.get_or_insert(now)),
            None => drop(self.queues.remove(&leased.resource)),
        }
    }

    /// When the key was deleted by the expiry of its lease, or `None` if it still exists or ended for another reason. etcd does not say why
    /// it deleted a key, so a deletion counts as an expiry if the lease was overdue and was never revoked.
    pub(super) fn expiry(&self, leased: &LeasedKey) -> Option<Moment> {
        let lease = self.leases.get(&leased.lease)?;
        leased.ended.filter(|ended| leased.is_deleted && lease.revoked.is_none() && ended.at >= lease.earliest_expiry())
    }

    /// When a lock key was deleted in a way that its process may not know of: by an expiry, or by a repetition of an earlier unlock.
    pub(super) fn loss(&self, leased: &LeasedKey) -> Option<Moment> {
        self.expiry(leased).or(leased.ended.filter(|_| leased.is_deleted && leased.unanswered_unlock.is_some()))
    }

    pub(super) fn observe_unanswered_delete(&mut self, key: &Blob, call: ProgramCall) {
        if self.lock_keys.contains(key) {
            self.unanswered_unlocks.entry(key.clone()).or_default().insert(call.sent_at, call.process);
        }
    }

    /// Sets [`LeasedKey::unanswered_unlock`], once the history has ended.
    pub(super) fn find_repeated_unlocks(&mut self, commits: &Commits) {
        let mut previous_turns = FxHashMap::default();
        for leased in &mut self.leased_keys {
            let Some(unlocks) = self.unanswered_unlocks.get(&leased.key) else { continue };
            let previous = previous_turns.insert(leased.key.clone(), leased.created.at);
            let unanswered = previous.and_then(|began| unlocks.range(began..leased.created.at).next_back());
            // Only the process that got no response can repeat the unlock.
            let is_ended_by = |sender: Process| match leased.ended.map(|ended| commits.author_of(ended.revision)) {
                Some(Actor::Process(author)) => author == sender,
                _ => sender == leased.process && self.leases.get(&leased.lease).is_some_and(|lease| lease.revoked.is_none()),
            };
            leased.unanswered_unlock = unanswered.map(|(at, sender)| (*at, *sender)).filter(|(_, sender)| is_ended_by(*sender));
        }
    }

    pub(super) fn has_lock_attempts(&self) -> bool {
        !self.lock_keys.is_empty()
    }

    /// Whether this key has ever been a place in the queue of a lock or an election.
    pub(super) fn is_queue_key(&self, key: &Blob) -> bool {
        self.queue_keys.contains(key)
    }

    /// The keys with which a process has held or waited for locks and elections, oldest first.
    pub(super) fn lock_keys_of(&self, process: Process) -> impl DoubleEndedIterator<Item = &LeasedKey> {
        self.lock_keys_by_process.get(&process).into_iter().flatten().map(|index| &self.leased_keys[*index])
    }

    /// Whether the locks and elections that a process holds at the end of the load differ from those that it held at `since`.
    pub(super) fn has_changed_role_since(&self, process: Process, since: Nanos) -> bool {
        let held_at = |at: Nanos| {
            let holds = |leased: &&LeasedKey| {
                leased.acquired.is_some_and(|acquired| acquired.at <= at) && leased.ended.is_none_or(|ended| ended.at > at)
            };
            self.lock_keys_of(process).filter(holds).map(|leased| &leased.resource).collect::<BTreeSet<_>>()
        };
        held_at(since) != held_at(Nanos::MAX)
    }
}
