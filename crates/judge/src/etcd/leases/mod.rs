//! Leases: each lives for the granted time, counted from its last renewal.
//!
//! It judges every lease in the record, whatever its purpose: a lock, a reservation, or anything else.
//!
//! A lease must live for the granted time, counted from when the last acknowledged grant or keep-alive was sent: etcd starts
//! to count when it applies it, which is later. Two things contradict that: the deletion of an attached key that no client
//! requested, and a response that the lease does not exist, if either is received before that time. etcd does not promise how
//! soon a lease expires afterwards.
//!
//! The leader counts the time of leases. Early expiries that may have happened across a change of leader are only counted,
//! because a member that was no longer the leader may have responded to a keep-alive.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::hash::Hash;

use rustc_hash::{FxHashMap, FxHashSet};

use crate::core::anomalies::{Anomalies, evidence, one_reason};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::check::{Basis, Check, CheckInfo, End, Observation, ObservationKind, SequencedRevision};
use crate::core::key_space::KeyRange;
use crate::core::shared_cluster::SharedScope;
use crate::core::verdict::{Anomaly, Finding};
use crate::explain::call_name;
use ticketcd_history::call::{CallId, CallOutcome, Invoke, Return};
use ticketcd_history::event::{Event, MemberSample};
use ticketcd_history::request::{Answer, AnswerBody, Delete, Put, Request, Txn, TxnOp, lock_key};
use ticketcd_history::{Blob, MemberIndex, Nanos, Revision, seconds};

pub static CHECK: CheckInfo = CheckInfo {
    name: "leases",
    promise: "A lease, and every key attached to it, lives at least for the time that was granted.",
    source: "etcd's API guarantees (the TTL of a lease)",
    kinds: &[&EARLY_EXPIRY, &LOST_LEASE],
    basis: Basis::Log,
    view: None,
    online: false,
    if_shared: SharedScope::NotPossible("any client may revoke a lease, and etcd does not record which did"),
};

static EARLY_EXPIRY: AnomalyKind =
    AnomalyKind::new("early_expiry", "A key was deleted by the expiry of its lease before the lease's time to live had passed.")
        .ambiguous_if_shared("a revocation or a deletion by another client");
static LOST_LEASE: AnomalyKind =
    AnomalyKind::new("lost_lease", "A response reports that a lease does not exist before its time to live has passed.")
        .ambiguous_if_shared("a revocation or a deletion by another client");

const NANOS_PER_SECOND: Nanos = 1_000_000_000;

/// The name of the gRPC code for a lease that does not exist.
const NOT_FOUND: &str = "NotFound";

#[derive(Default)]
pub struct Leases {
    leases: FxHashMap<i64, Lease>,
    /// The keys that are attached to a lease.
    attached: FxHashMap<Blob, i64>,
    /// Deletions of attached keys whose author is unknown.
    deletions: BTreeMap<Revision, Vec<Deletion>>,
    /// Revisions in which acknowledged calls deleted keys and which the log has not reached.
    authored: FxHashSet<Revision>,
    /// Responses that a lease does not exist, while it had to live.
    denials: Vec<Denial>,
    /// Leases whose revocation was requested, and when it was first.
    revoked: FxHashMap<i64, Nanos>,
    /// Deletions with an unknown outcome, and when they were first requested.
    uncertain_keys: FxHashMap<Blob, Nanos>,
    uncertain_ranges: Vec<(Delete, Nanos)>,
    terms: Terms,
    /// Responses that show whether a lease still exists: all that name one, except its grant.
    responses: u64,
    /// Writes of a key that attached it to a lease.
    keys_attached: u64,
}

struct Lease {
    /// The renewal with the latest expiry.
    renewal: Renewal,
    /// Acknowledged grants: with more than one, an id names several leases, and nothing is certain.
    grants: u32,
}

/// A grant or keep-alive that was acknowledged.
#[derive(Clone, Copy)]
struct Renewal {
    sent: Nanos,
    done: Nanos,
    owed_until: Nanos,
}

struct Deletion {
    key: Blob,
    lease: i64,
    at: Nanos,
}

/// A response that a lease does not exist.
struct Denial {
    lease: i64,
    call: CallId,
    member: MemberIndex,
    done: Nanos,
    renewal: Renewal,
}

impl Check for Leases {
    fn info(&self) -> &'static CheckInfo {
        &CHECK
    }

    fn observe(&mut self, observation: &Observation<'_>) {
        match observation {
            Observation::Call(invoke, returned) => self.call(invoke, *returned),
            Observation::Revision(revision) => self.revision(revision),
            Observation::Event(Event::Sample(MemberSample { status: Some(status), at, .. })) => self.terms.seen(status.raft_term, *at),
            _ => {}
        }
    }

    fn observes(&self, kind: ObservationKind) -> bool {
        use ObservationKind::{Call, Event, Read, Revision};
        matches!(kind, Event | Read | Call | Revision)
    }

    /// Whether the run shows how long any lease lived. A grant alone does not.
    fn applies(&self) -> bool {
        self.responses + self.keys_attached > 0
    }

    fn finish(self: Box<Self>, end: &End<'_>) -> Finding {
        let records_every_write = end.info.testbed.records_every_write();
        let (mut anomalies, mut judged, mut across_leader_change) = (Anomalies::new(), 0, 0);
        let deletions = self.deletions.iter().flat_map(|(revision, deletions)| deletions.iter().map(|deletion| (*revision, deletion)));
        let mut ended_early = |kind, renewal: Renewal, at: Nanos, anomaly: Anomaly| {
            if self.terms.may_change_within(renewal.sent, at) {
                across_leader_change += 1;
            } else if records_every_write || end.info.is_shared() {
                anomalies.add(kind, at, anomaly);
            }
        };
        for (revision, deletion) in deletions {
            let Some(renewal) = self.owed(deletion.lease).filter(|_| !self.is_requested(deletion)) else { continue };
            judged += 1;
            if deletion.at < renewal.owed_until {
                ended_early(&EARLY_EXPIRY, renewal, deletion.at, deletion.describe(revision, renewal));
            }
        }
        for denial in &self.denials {
            if self.owed(denial.lease).is_some() && !self.is_revoked(denial.lease, denial.done) {
                ended_early(&LOST_LEASE, denial.renewal, denial.done, denial.describe());
            }
        }
        let reasons = [
            (!records_every_write, "Clients that are not recorded may have revoked leases or deleted keys."),
            (end.log.missing > 0, "The log of revisions has a gap."),
            (end.log.diverged_from.is_some(), "The members disagree about the content of a revision, so there is no single log to replay."),
        ];
        let reasons: Vec<String> = reasons.into_iter().filter(|(is_so, _)| *is_so).map(|(_, reason)| reason.to_owned()).collect();
        let counts = evidence([
            ("leases", self.leases.len() as u64),
            ("responses_judged", self.responses),
            ("keys_attached", self.keys_attached),
            ("expiries_judged", judged),
            ("early_across_leader_change", across_leader_change),
        ]);
        let finding = anomalies.into_finding(&CHECK, counts, one_reason(&reasons));
        let remark = format!("{across_leader_change} leases ended early, but the leader may have changed meanwhile.");
        Finding { reason: finding.reason.or((across_leader_change > 0).then_some(remark)), ..finding }
    }
}

impl Leases {
    fn call(&mut self, invoke: &Invoke, returned: Option<&Return>) {
        if let Request::LeaseRevoke { id } = invoke.request {
            note_first(&mut self.revoked, id, invoke.sent);
        }
        match returned.map(|returned| (returned, &returned.outcome)) {
            Some((returned, CallOutcome::Ok(answer))) => self.answered(invoke, returned.done, answer),
            Some((returned, CallOutcome::Refused { code, .. })) => {
                if let (Some(lease), true) = (named_lease(&invoke.request), code == NOT_FOUND) {
                    self.denied(lease, invoke, returned.done);
                }
                self.note_uncertain(invoke);
            }
            Some((_, CallOutcome::Unknown { .. })) | None => self.note_uncertain(invoke),
        }
    }

    fn answered(&mut self, invoke: &Invoke, done: Nanos, answer: &Answer) {
        self.terms.seen(answer.raft_term, done);
        match (&invoke.request, &answer.body) {
            (Request::LeaseGrant { .. } | Request::LeaseKeepAlive { .. }, AnswerBody::Lease { id, ttl }) => match Nanos::try_from(*ttl) {
                Ok(ttl) if ttl > 0 => self.renewed(*id, ttl, invoke, done),
                _ => self.denied(*id, invoke, done),
            },
            (Request::LeaseTimeToLive { .. }, AnswerBody::LeaseTimeToLive { id, ttl: ..0, .. }) => self.denied(*id, invoke, done),
            // Its response does not show whether it deleted the key.
            (Request::Unlock { .. }, _) => self.note_uncertain(invoke),
            (request, _) => self.responses += u64::from(named_lease(request).is_some()),
        }
        let deletes = answer.wrote() && deletions(&invoke.request).next().is_some();
        if deletes && self.deletions.remove(&answer.revision).is_none() {
            self.authored.insert(answer.revision);
        }
    }

    fn renewed(&mut self, id: i64, ttl: Nanos, invoke: &Invoke, done: Nanos) {
        let is_grant = matches!(invoke.request, Request::LeaseGrant { .. });
        self.responses += u64::from(!is_grant);
        let owed_until = invoke.sent.saturating_add(ttl.saturating_mul(NANOS_PER_SECOND));
        let renewal = Renewal { sent: invoke.sent, done, owed_until };
        let lease = self.leases.entry(id).or_insert(Lease { renewal, grants: 0 });
        lease.grants += u32::from(is_grant);
        if owed_until > lease.renewal.owed_until {
            lease.renewal = renewal;
        }
    }

    /// A response reports that a lease does not exist: at some time between the request and the response it did not.
    fn denied(&mut self, id: i64, invoke: &Invoke, done: Nanos) {
        self.responses += 1;
        let Some(Lease { renewal, .. }) = self.leases.get(&id) else { return };
        if renewal.done <= invoke.sent && done < renewal.owed_until {
            self.denials.push(Denial { lease: id, call: invoke.id, member: invoke.member, done, renewal: *renewal });
        }
    }

    /// What a request may have deleted, whatever its outcome.
    fn note_uncertain(&mut self, invoke: &Invoke) {
        // etcd itself removes a lock call that was given up from the queue: it deletes the key.
        match &invoke.request {
            Request::Lock { name, lease } => note_first(&mut self.uncertain_keys, lock_key(name, *lease), invoke.sent),
            Request::Unlock { key } => note_first(&mut self.uncertain_keys, key.clone(), invoke.sent),
            _ => {}
        }
        for delete in deletions(&invoke.request) {
            if delete.range_end.is_empty() {
                note_first(&mut self.uncertain_keys, delete.key.clone(), invoke.sent);
            } else {
                self.uncertain_ranges.push((delete.clone(), invoke.sent));
            }
        }
    }

    fn revision(&mut self, revision: &SequencedRevision<'_>) {
        // After a gap, the lease of a key is unknown.
        if revision.after_hole {
            return;
        }
        let authored = self.authored.remove(&revision.revision);
        for event in revision.events {
            let key = &event.kv.key;
            if event.deleted {
                if let Some(lease) = self.attached.remove(key).filter(|_| !authored) {
                    let deletion = Deletion { key: key.clone(), lease, at: revision.at };
                    self.deletions.entry(revision.revision).or_default().push(deletion);
                }
            } else if event.kv.lease != 0 {
                self.keys_attached += 1;
                self.attached.insert(key.clone(), event.kv.lease);
            } else if !self.attached.is_empty() {
                self.attached.remove(key);
            }
        }
    }

    /// The renewal with the latest expiry; none if the id names several leases.
    fn owed(&self, lease: i64) -> Option<Renewal> {
        self.leases.get(&lease).filter(|lease| lease.grants <= 1).map(|lease| lease.renewal)
    }

    fn is_revoked(&self, lease: i64, at: Nanos) -> bool {
        self.revoked.get(&lease).is_some_and(|sent| *sent <= at)
    }

    /// Whether a client may have requested the deletion before it was received.
    fn is_requested(&self, Deletion { key, lease, at }: &Deletion) -> bool {
        let in_range = |delete: &Delete| KeyRange::new(&delete.key, &delete.range_end).contains(key.as_bytes());
        self.is_revoked(*lease, *at)
            || self.uncertain_keys.get(key).is_some_and(|sent| sent <= at)
            || self.uncertain_ranges.iter().any(|(delete, sent)| sent <= at && in_range(delete))
    }
}

impl Renewal {
    /// The anomaly that its lease ended at a time when it still had to live, with what shows that.
    fn missed(&self, at: Nanos, shown_by: String) -> Anomaly {
        let missing = self.owed_until.saturating_sub(at);
        let [sent, until, early] = [self.sent, self.owed_until, missing].map(seconds);
        let renewed = format!("The last acknowledged grant or keep-alive of the lease was sent at {sent:.3} s");
        let ended = format!("it ended {early:.3} s too early, without a change of leader");
        let owed = format!("{renewed}, so the lease could not expire before {until:.3} s: {ended}.");
        // The severity is in milliseconds.
        Anomaly { explanation: vec![shown_by, owed], severity: missing / 1_000_000, ..Anomaly::default() }
    }
}

impl Deletion {
    fn describe(&self, revision: Revision, renewal: Renewal) -> Anomaly {
        let (key, at, lease) = (self.key.to_text(), seconds(self.at), self.lease);
        let gone = format!(
            "At revision {revision} ({at:.3} s) {key} was deleted although no client had requested that: its lease {lease:x} had expired."
        );
        Anomaly { revision: Some(revision), keys: vec![key], ..renewal.missed(self.at, gone) }
    }
}

impl Denial {
    fn describe(&self) -> Anomaly {
        let Self { lease, call, member, done, renewal } = self;
        let (at, member, call) = (seconds(*done), member.name(), call_name(*call, "", None));
        let denied = format!(
            "At {at:.3} s {member} responded to call {call} that lease {lease:x} does not exist, although no client had revoked it."
        );
        Anomaly { members: vec![member], ..renewal.missed(*done, denied) }
    }
}

/// The raft terms that were seen. A term has one leader at most.
#[derive(Default)]
struct Terms {
    newest: u64,
    last_seen: Nanos,
    /// The interval in which the term increased.
    changes: Vec<(Nanos, Nanos)>,
}

impl Terms {
    fn seen(&mut self, term: u64, at: Nanos) {
        if term > self.newest {
            if self.newest > 0 {
                self.changes.push((self.last_seen, at));
            }
            self.newest = term;
        }
        if term == self.newest {
            self.last_seen = self.last_seen.max(at);
        }
    }

    /// Whether the leader may have changed in an interval, as far as is known.
    fn may_change_within(&self, from: Nanos, until: Nanos) -> bool {
        self.last_seen < until || self.changes.iter().any(|(last_of_old, first_of_new)| *last_of_old <= until && *first_of_new >= from)
    }
}

/// Notes a time, unless an earlier one is noted.
fn note_first<Key: Eq + Hash>(times: &mut FxHashMap<Key, Nanos>, key: Key, at: Nanos) {
    times.entry(key).and_modify(|first| *first = at.min(*first)).or_insert(at);
}

/// The lease that a request names, when it names one that must exist. Transactions may name several.
fn named_lease(request: &Request) -> Option<i64> {
    match request {
        Request::LeaseKeepAlive { id } | Request::LeaseTimeToLive { id, .. } => Some(*id),
        Request::Put(Put { lease, .. }) | Request::Lock { lease, .. } => Some(*lease).filter(|lease| *lease != 0),
        _ => None,
    }
}

fn deletions(request: &Request) -> impl Iterator<Item = &Delete> {
    let (single, txn) = match request {
        Request::Delete(delete) => (Some(delete), None),
        Request::Txn(txn) => (None, Some(txn)),
        _ => (None, None),
    };
    let of_txn = txn.into_iter().flat_map(Txn::operations);
    single.into_iter().chain(of_txn.filter_map(|operation| if let TxnOp::Delete(delete) = operation { Some(delete) } else { None }))
}
