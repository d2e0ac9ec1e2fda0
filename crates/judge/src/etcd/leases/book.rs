//! Everything that the record has about each lease: the calls that name it, and the keys that were attached to it.

use std::hash::Hash;
use std::ops::RangeInclusive;

use itertools::Itertools;
use rustc_hash::FxHashMap;
use serde::{Deserialize, Serialize};

use crate::core::check::SequencedRevision;
use crate::core::key_space::KeyRange;
use crate::core::spill::Sorter;
use crate::etcd::calls::{Call, deletions, puts};
use crate::etcd::revision_bounds::RevisionBounds;
use ticketcd_history::api_error::ApiError;
use ticketcd_history::call::{CallOutcome, Invoke, Return};
use ticketcd_history::election::ElectionRequest;
use ticketcd_history::request::{Delete, Request, Response, ResponseBody, TxnOp, executed, lock_key};
use ticketcd_history::{Blob, Nanos, Revision};

pub(super) const SECOND: Nanos = 1_000_000_000;

/// The TTL in seconds of the lease that a member grants for a lock call without one (`defaultSessionTTL` in etcd's `concurrency/session.go`).
const LOCK_TTL: i64 = 60;

#[derive(Default)]
pub(super) struct Book {
    /// By the id of their lease.
    entries: Sorter<Entry>,
    /// The keys that are attached now, each with its lease.
    attached: FxHashMap<Blob, (i64, Attachment)>,
    pub(super) keys_attached: u64,
    /// Responses that show whether a lease still exists: all that name one, except its grant.
    pub(super) responses: u64,
    /// The smallest TTL that any lease was granted.
    pub(super) ttl_min: Option<i64>,
    /// Revisions in which acknowledged calls deleted keys.
    authored: RevisionSet,
    /// Deletions with an unknown outcome, and when they were first requested.
    uncertain_keys: FxHashMap<Blob, Nanos>,
    uncertain_ranges: Vec<(Delete, Nanos)>,
    /// The same for `Resign`, which deletes a key only if it has this create revision.
    resignations: FxHashMap<(Blob, Revision), Nanos>,
    /// Whether a lease may exist whose id no client received.
    pub(super) has_unknown_grants: bool,
    pub(super) lists: Vec<List>,
    bounds: RevisionBounds<(i64, Use, Vec<Blob>)>,
}

/// A bitmap, because a load may delete a key in every revision.
#[derive(Default)]
struct RevisionSet(FxHashMap<Revision, u128>);

impl RevisionSet {
    fn insert(&mut self, revision: Revision) {
        *self.0.entry(revision >> 7).or_default() |= 1 << (revision & 127);
    }

    fn contains(&self, revision: Revision) -> bool {
        self.0.get(&(revision >> 7)).is_some_and(|bits| bits & (1 << (revision & 127)) != 0)
    }
}

/// A part of a [`Lease`].
#[derive(Serialize, Deserialize)]
enum Entry {
    Use(Use),
    Attachment(Attachment),
    KeyList(Box<KeyList>),
}

type KeyList = (Use, Vec<Blob>, RangeInclusive<Revision>);

/// The entries of a book that is complete.
pub(super) struct Entries(Sorter<Entry>);

impl Entries {
    /// Assembles one lease at a time, in the order of their ids.
    pub(super) fn leases(&mut self) -> impl Iterator<Item = (i64, Lease)> {
        self.0.sorted().peekable().batching(|entries| {
            let (id, mut lease) = (entries.peek()?.0, Lease::default());
            while let Some((_, entry)) = entries.next_if(|(other, _)| *other == id) {
                match entry {
                    Entry::Use(used) => lease.uses.push(used),
                    Entry::Attachment(attachment) => lease.attachments.push(attachment),
                    Entry::KeyList(list) => lease.key_lists.push(*list),
                }
            }
            lease.attachments.sort_unstable_by_key(|attachment| attachment.number);
            Some((id, lease))
        })
    }
}

#[derive(Default)]
pub(super) struct Lease {
    /// In the order in which they ended.
    pub(super) uses: Vec<Use>,
    pub(super) attachments: Vec<Attachment>,
    /// The keys that responses listed, and the revisions at which that can have been.
    pub(super) key_lists: Vec<KeyList>,
}

/// A call that names a lease.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Use {
    pub(super) call: Call,
    pub(super) sent: Nanos,
    /// When it ended; never, if the record does not have its end.
    pub(super) done: Nanos,
    /// The revision in its response; 0 without one.
    pub(super) revision: Revision,
    pub(super) result: UseResult,
}

/// TTLs are seconds.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum UseResult {
    Granted {
        requested: i64,
        ttl: i64,
    },
    MaybeGranted,
    /// A grant failed, because the lease exists.
    Taken,
    Renewed {
        ttl: i64,
    },
    MaybeRenewed,
    Revoked,
    MaybeRevoked,
    /// A key was put with it.
    Attached,
    Inspected {
        ttl: i64,
        granted: i64,
    },
    /// It does not exist, by the leader alone: the response to a keep-alive or a request for the TTL.
    DeniedByLeader,
    /// It does not exist, by consensus: the error of a put or a revocation.
    Denied,
    /// The response is about another lease.
    Confused {
        id: i64,
    },
    /// The response has keys that were not requested.
    UnrequestedKeys,
}

/// A key had the lease from one revision until before another.
#[derive(Serialize, Deserialize)]
pub(super) struct Attachment {
    /// Its position among the attachments of all leases.
    number: u64,
    pub(super) key: Blob,
    created: Revision,
    pub(super) from: Revision,
    pub(super) until: Revision,
    /// When its deletion was received, if that is how it ended.
    pub(super) deleted_at: Option<Nanos>,
}

/// The leases that a member listed.
pub(super) struct List {
    pub(super) call: Call,
    pub(super) sent: Nanos,
    pub(super) done: Nanos,
    pub(super) ids: Vec<i64>,
}

/// A grant or keep-alive that was acknowledged, and until when it obliges etcd to keep the lease.
#[derive(Clone, Copy)]
pub(super) struct Renewal {
    pub(super) sent: Nanos,
    pub(super) owed_until: Nanos,
}

pub(super) fn ttl_nanos(ttl: i64) -> Nanos {
    Nanos::try_from(ttl).unwrap_or(0).saturating_mul(SECOND)
}

impl Use {
    pub(super) fn renewal(&self) -> Option<Renewal> {
        let (UseResult::Granted { ttl, .. } | UseResult::Renewed { ttl }) = self.result else { return None };
        Some(Renewal { sent: self.sent, owed_until: self.sent.saturating_add(ttl_nanos(ttl)) })
    }

    pub(super) fn may_renew(&self) -> bool {
        matches!(self.result, UseResult::Granted { .. } | UseResult::Renewed { .. } | UseResult::MaybeRenewed)
    }
}

impl Lease {
    /// Its grant and the granted TTL, if it has exactly one: otherwise its id names several leases, or one of another client.
    pub(super) fn grant(&self) -> Option<(&Use, i64)> {
        let mut grants = self.uses.iter().filter(|used| matches!(used.result, UseResult::Granted { .. } | UseResult::MaybeGranted));
        let first = grants.next()?;
        let UseResult::Granted { ttl, .. } = first.result else { return None };
        // A later attempt to take the id can have succeeded only after the lease had ended: it changes nothing before that.
        let is_later_attempt = |other: &Use| other.result == UseResult::MaybeGranted && other.sent > first.done;
        grants.all(is_later_attempt).then_some((first, ttl))
    }

    pub(super) fn may_be_granted_again(&self) -> bool {
        self.uses.iter().any(|used| used.result == UseResult::MaybeGranted)
    }

    /// When a revocation that may have succeeded was first sent; never, if none was.
    pub(super) fn revoke_sent(&self) -> Nanos {
        let revocations = self.uses.iter().filter(|used| matches!(used.result, UseResult::Revoked | UseResult::MaybeRevoked));
        revocations.map(|used| used.sent).min().unwrap_or(Nanos::MAX)
    }

    /// Of the renewals that were acknowledged by a time, the last one.
    pub(super) fn renewal_by(&self, at: Nanos) -> Option<Renewal> {
        let ended = &self.uses[..self.uses.partition_point(|used| used.done <= at)];
        ended.iter().rev().filter(|used| used.done <= at).find_map(Use::renewal)
    }
}

impl Book {
    pub(super) fn has_leases(&self) -> bool {
        !self.entries.is_empty() || self.keys_attached > 0
    }

    /// Takes out all entries when the history has ended.
    pub(super) fn close(&mut self) -> Entries {
        for (id, attachment) in std::mem::take(&mut self.attached).into_values() {
            self.entries.push(id, Entry::Attachment(attachment));
        }
        Entries(std::mem::take(&mut self.entries))
    }

    pub(super) fn call(&mut self, invoke: &Invoke, returned: Option<&Return>) {
        let done = returned.map_or(Nanos::MAX, |returned| returned.done);
        let outcome = returned.map(|returned| &returned.outcome);
        if let Some((name, 0)) = invoke.request.queues_at() {
            self.locked_without_lease(name, invoke, done, outcome);
        }
        match outcome {
            Some(CallOutcome::Ok(response)) => self.responded(invoke, done, response),
            Some(outcome @ CallOutcome::Refused { .. }) if outcome.api_error().is_some() => {
                self.rejected(invoke, done, outcome.api_error())
            }
            outcome => self.without_response(invoke, done, !matches!(outcome, Some(CallOutcome::Refused { .. }))),
        }
    }

    /// The member grants a lease itself before it waits for the lock. Only the key in a response names that lease.
    fn locked_without_lease(&mut self, name: &Blob, invoke: &Invoke, done: Nanos, outcome: Option<&CallOutcome>) {
        if let Some(CallOutcome::Ok(Response { revision, body: ResponseBody::Lock { key }, .. })) = outcome
            && let Some(id) = lease_in_lock_key(name, key)
        {
            self.add(id, invoke, done, *revision, UseResult::Granted { requested: LOCK_TTL, ttl: LOCK_TTL });
        } else {
            self.has_unknown_grants = true;
        }
    }

    fn add(&mut self, id: i64, invoke: &Invoke, done: Nanos, revision: Revision, result: UseResult) -> Use {
        let used = Use { call: Call::new(invoke), sent: invoke.sent, done, revision, result };
        match result {
            UseResult::Granted { ttl, .. } => self.ttl_min = Some(self.ttl_min.map_or(ttl, |least| least.min(ttl))),
            UseResult::MaybeGranted | UseResult::MaybeRenewed | UseResult::MaybeRevoked => {}
            _ => self.responses += 1,
        }
        self.entries.push(id, Entry::Use(used));
        used
    }

    fn responded(&mut self, invoke: &Invoke, done: Nanos, response: &Response) {
        // Most runs have no lease.
        if self.has_leases() {
            self.bounds.record(done, response.revision);
            while let Some((revisions, (id, used, keys))) = self.bounds.next_bounded_by(invoke, response) {
                self.entries.push(id, Entry::KeyList(Box::new((used, keys, revisions))));
            }
        }
        let (id, result) = match (&invoke.request, &response.body) {
            (&Request::LeaseGrant { id: wanted, ttl: requested }, &ResponseBody::Lease { id, ttl }) if wanted == 0 || wanted == id => {
                (id, UseResult::Granted { requested, ttl })
            }
            (&Request::LeaseKeepAlive { id: wanted }, &ResponseBody::Lease { id, ttl }) if wanted == id => {
                (id, if ttl > 0 { UseResult::Renewed { ttl } } else { UseResult::DeniedByLeader })
            }
            (&Request::LeaseTimeToLive { id: wanted, keys: wants_keys }, ResponseBody::LeaseTimeToLive { id, ttl, granted, keys })
                if wanted == *id =>
            {
                // A lease that has expired and is not revoked yet has a negative TTL too, but still the granted one.
                let exists = *ttl >= 0 || *granted > 0;
                let result = if exists { UseResult::Inspected { ttl: *ttl, granted: *granted } } else { UseResult::DeniedByLeader };
                let used = self.add(*id, invoke, done, response.revision, result);
                if wants_keys && exists {
                    self.bounds.wait(invoke, done, (*id, used, keys.clone()));
                } else if !keys.is_empty() {
                    self.add(*id, invoke, done, response.revision, UseResult::UnrequestedKeys);
                }
                return;
            }
            (&Request::LeaseRevoke { id }, _) => (id, UseResult::Revoked),
            (
                &(Request::LeaseGrant { id: wanted, .. }
                | Request::LeaseKeepAlive { id: wanted }
                | Request::LeaseTimeToLive { id: wanted, .. }),
                &(ResponseBody::Lease { id, .. } | ResponseBody::LeaseTimeToLive { id, .. }),
            ) => (wanted, UseResult::Confused { id }),
            (Request::Leases, ResponseBody::Leases(ids)) => {
                let ids = ids.iter().copied().sorted_unstable().collect();
                return self.lists.push(List { call: Call::new(invoke), sent: invoke.sent, done, ids });
            }
            (&Request::Lock { lease, .. }, _) if lease != 0 => (lease, UseResult::Attached),
            // Its response does not show whether it deleted the key.
            (Request::Unlock { .. }, _) => return self.note_uncertain(invoke),
            (Request::Election(_), _) => return self.note_resignation(invoke),
            _ => return self.wrote(invoke, done, response),
        };
        self.add(id, invoke, done, response.revision, result);
    }

    /// The leases that a completed call of the KV service attached keys to, and whether it deleted any.
    fn wrote(&mut self, invoke: &Invoke, done: Nanos, response: &Response) {
        let mut attached = 0;
        let mut has_deleted = false;
        match (&invoke.request, &response.body) {
            (Request::Put(put), _) => attached = put.lease,
            (Request::Delete(_), _) => has_deleted = response.wrote(),
            (Request::Txn(txn), ResponseBody::Txn { succeeded, responses }) if self.has_leases() => {
                for (operation, result) in executed(txn, *succeeded, responses) {
                    match operation {
                        TxnOp::Put(put) if put.lease != 0 => attached = put.lease,
                        TxnOp::Delete(_) => has_deleted |= result.wrote(),
                        _ => {}
                    }
                }
            }
            _ => {}
        }
        if attached != 0 {
            self.add(attached, invoke, done, response.revision, UseResult::Attached);
        }
        if has_deleted && self.has_leases() {
            self.authored.insert(response.revision);
        }
    }

    fn rejected(&mut self, invoke: &Invoke, done: Nanos, error: Option<ApiError>) {
        let (id, result) = match (error, &invoke.request) {
            (Some(ApiError::LeaseExists), &Request::LeaseGrant { id, .. }) => (id, UseResult::Taken),
            (Some(ApiError::LeaseNotFound), &(Request::LeaseKeepAlive { id } | Request::LeaseTimeToLive { id, .. })) => {
                (id, UseResult::DeniedByLeader)
            }
            (Some(ApiError::LeaseNotFound), &Request::LeaseRevoke { id }) => (id, UseResult::Denied),
            (Some(ApiError::LeaseNotFound), &Request::Lock { lease, .. }) => {
                self.note_uncertain(invoke);
                (lease, UseResult::Denied)
            }
            // Of several leases it is unknown which one was not found.
            (Some(ApiError::LeaseNotFound), request) => match puts(request).map(|put| put.lease).filter(|id| *id != 0).all_equal_value() {
                Ok(id) => (id, UseResult::Denied),
                Err(_) => return,
            },
            _ => return,
        };
        self.add(id, invoke, done, 0, result);
    }

    fn without_response(&mut self, invoke: &Invoke, done: Nanos, may_have_happened: bool) {
        self.note_uncertain(invoke);
        let (id, result) = match invoke.request {
            Request::LeaseRevoke { id } => (id, UseResult::MaybeRevoked),
            // In older histories it is two messages, of which the first may have renewed the lease even if the second was refused.
            Request::LeaseKeepAlive { id } => (id, UseResult::MaybeRenewed),
            Request::LeaseGrant { id: 0, .. } => return self.has_unknown_grants |= may_have_happened,
            Request::LeaseGrant { id, .. } if may_have_happened => (id, UseResult::MaybeGranted),
            _ => return,
        };
        self.add(id, invoke, done, 0, result);
    }

    /// What a request may have deleted, whatever its outcome.
    fn note_uncertain(&mut self, invoke: &Invoke) {
        // etcd itself removes a lock call that was given up from the queue: it deletes the key.
        if let Some((name, lease)) = invoke.request.queues_at() {
            note_first(&mut self.uncertain_keys, lock_key(name, lease), invoke.sent);
        }
        if let Request::Unlock { key } = &invoke.request {
            note_first(&mut self.uncertain_keys, key.clone(), invoke.sent);
        }
        self.note_resignation(invoke);
        for delete in deletions(&invoke.request) {
            if delete.range_end.is_empty() {
                note_first(&mut self.uncertain_keys, delete.key.clone(), invoke.sent);
            } else if !self.uncertain_ranges.iter().any(|(known, sent)| known == delete && *sent <= invoke.sent) {
                self.uncertain_ranges.push((delete.clone(), invoke.sent));
            }
        }
    }

    fn note_resignation(&mut self, invoke: &Invoke) {
        if let Request::Election(request) = &invoke.request
            && let ElectionRequest::Resign { leader } = &**request
        {
            note_first(&mut self.resignations, (leader.key.clone(), leader.created), invoke.sent);
        }
    }

    pub(super) fn revision(&mut self, sequenced: &SequencedRevision<'_>) {
        // After a gap, the lease of a key is unknown.
        if sequenced.after_hole {
            return;
        }
        for event in sequenced.events {
            let key = &event.kv.key;
            if !self.attached.is_empty()
                && let Some((id, attachment)) = self.attached.remove(key)
            {
                let deleted_at = event.deleted.then_some(sequenced.at);
                self.entries.push(id, Entry::Attachment(Attachment { until: sequenced.revision, deleted_at, ..attachment }));
            }
            if !event.deleted && event.kv.lease != 0 {
                let attachment = Attachment {
                    number: self.keys_attached,
                    key: key.clone(),
                    created: event.kv.create_revision,
                    from: sequenced.revision,
                    until: Revision::MAX,
                    deleted_at: None,
                };
                self.attached.insert(attachment.key.clone(), (event.kv.lease, attachment));
                self.keys_attached += 1;
            }
        }
    }

    /// The attached keys that the end of their lease deleted, because no other request can have: each with when that was received.
    pub(super) fn deleted_with<'book>(&'book self, lease: &'book Lease) -> impl Iterator<Item = (&'book Attachment, Nanos)> {
        let deleted = lease.attachments.iter().filter_map(|attachment| Some((attachment, attachment.deleted_at?)));
        deleted.filter(|(attachment, at)| !self.authored.contains(attachment.until) && !self.may_be_requested(attachment, *at))
    }

    fn may_be_requested(&self, Attachment { key, created, .. }: &Attachment, by: Nanos) -> bool {
        let in_range = |delete: &Delete| KeyRange::new(&delete.key, &delete.range_end).contains(key.as_bytes());
        self.uncertain_keys.get(key).is_some_and(|sent| *sent <= by)
            || self.resignations.get(&(key.clone(), *created)).is_some_and(|sent| *sent <= by)
            || self.uncertain_ranges.iter().any(|(delete, sent)| *sent <= by && in_range(delete))
    }
}

/// The inverse of [`lock_key`].
fn lease_in_lock_key(name: &Blob, key: &Blob) -> Option<i64> {
    let digits = key.as_bytes().strip_prefix(name.as_bytes())?.strip_prefix(b"/")?;
    i64::from_str_radix(str::from_utf8(digits).ok()?, 16).ok()
}

/// Notes a time, unless an earlier one is noted.
fn note_first<Key: Eq + Hash>(times: &mut FxHashMap<Key, Nanos>, key: Key, at: Nanos) {
    times.entry(key).and_modify(|first| *first = at.min(*first)).or_insert(at);
}
