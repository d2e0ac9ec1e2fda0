//! Leases: each lives for the granted time after its last renewal (`early`) and not much longer (`late`); its end removes it with all its
//! keys (`ended`); and what the lease service reports of it is right (`fields`).
//!
//! It judges every lease in the record, whatever its purpose: a lock, a reservation, or anything else. What a call may have done is known
//! only when it has ended, so the leases are judged at the end, one at a time. Until then their calls and keys wait on disk.

mod book;
mod conditions;
mod early;
mod ended;
mod fields;
mod late;
pub mod lateness;
#[cfg(test)]
mod tests;

use rustc_hash::FxHashSet;

use self::book::{Book, Entries, Use, UseResult};
use self::conditions::Conditions;
use self::late::CalmIntervals;
use self::lateness::Delays;
use crate::core::anomalies::{Anomalies, evidence};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::check::{Basis, Check, CheckInfo, End, Observation, ObservationKind};
use crate::core::evidence::Evidence;
use crate::core::shared_cluster::SharedScope;
use crate::core::spill::Sorter;
use crate::core::verdict::{Anomaly, Finding};
use crate::explain::quantity::counted;
use ticketcd_history::audit::AuditClosed;
use ticketcd_history::call::{CallOutcome, Return};
use ticketcd_history::driver::DriverIndex;
use ticketcd_history::event::{Event, MemberSample};
use ticketcd_history::names::CheckName;
use ticketcd_history::request::Request;
use ticketcd_history::run_info::{LeaseCheckpoints, RunInfo};
use ticketcd_history::store::Feature;
use ticketcd_history::{MemberIndex, Nanos, Revision};

pub static CHECK: CheckInfo = CheckInfo {
    name: CheckName::Leases.as_str(),
    promise: "A lease lasts for its granted TTL, and when it ends, every key attached to it is deleted.",
    source: "etcd's API guarantees (the TTL of a lease)",
    kinds: &[&EARLY_EXPIRY, &LOST_LEASE, &REVOKED_AFTER_PAUSE, &LATE_EXPIRY, &PARTIAL_END, &LEASE_OUTLIVED, &WRONG_LEASE_RESPONSE],
    basis: Basis::Log,
    view: None,
    online: false,
    if_shared: SharedScope::NotPossible("any client may revoke a lease, and etcd does not record which did"),
};

pub static LEASES: Evidence = Evidence::new(&CHECK, "leases");
pub static EXPIRIES_JUDGED: Evidence = Evidence::new(&CHECK, "expiries_judged");
/// Leases that expired by their checkpoint under a later leader.
pub static CHECKPOINTS_HONOURED: Evidence = Evidence::new(&CHECK, "checkpoints_honoured");

const BY_ANOTHER_CLIENT: &str = "a revocation or a deletion by another client";

static EARLY_EXPIRY: AnomalyKind = AnomalyKind::new("early_expiry", "A lease expired before its TTL had passed, which deleted a key.")
    .ambiguous_if_shared(BY_ANOTHER_CLIENT)
    .needing_every_request();
static LOST_LEASE: AnomalyKind =
    AnomalyKind::new("lost_lease", "A response or an audit reported a lease as missing before its TTL had passed.")
        .ambiguous_if_shared(BY_ANOTHER_CLIENT)
        .needing_every_request();
static REVOKED_AFTER_PAUSE: AnomalyKind = AnomalyKind::new(
    "revoked_after_pause",
    "A lease was revoked early by a leader that resumed after a pause or a stalled fsync, and had missed the lease's keep-alives.",
)
.describing_its_bug("Every etcd release does this occasionally. You can waive it in a scenario as `etcd/resumed-leader`.")
.ambiguous_if_shared(BY_ANOTHER_CLIENT)
.needing_every_request();
static LATE_EXPIRY: AnomalyKind = AnomalyKind::new(
    "late_expiry",
    "A lease expired much too late, although a single leader was committing writes and no fault was active.",
)
.with_details(
    "The limit is the TTL plus 5 s, plus an allowance for the leases queued ahead of it: each lease that was due in the previous 30 s \
     adds 2 ms, or an eighth of the slowest write if that is longer. After a fault or an election, the clock starts two TTLs later, \
     unless a lease checkpoint limits the renewal. Shorter delays are reported as lease lateness.",
)
.ambiguous_if_shared("a keep-alive, or the expiry of many leases, of another client")
.needing_every_request();
static PARTIAL_END: AnomalyKind = AnomalyKind::new(
    "partial_end",
    "A key is still attached to a lease that was revoked, or to an expired lease whose other keys were deleted.",
)
.ambiguous_if_shared(BY_ANOTHER_CLIENT)
.needing_every_request();
static LEASE_OUTLIVED: AnomalyKind =
    AnomalyKind::new("lease_outlived", "A lease was used successfully, or found by an audit, after it was known to have ended.")
        .ambiguous_if_shared("a grant or a deletion by another client")
        .needing_every_request();
static WRONG_LEASE_RESPONSE: AnomalyKind =
    AnomalyKind::new("wrong_lease_response", "A response contained the wrong lease ID, TTL, list of attached keys or list of leases.")
        .ambiguous_if_shared("a request of another client, or a restart of a member")
        .needing_every_request();

#[derive(Default)]
pub struct Leases {
    /// Whether the store has no leases of its own: what it grants is a time to live, and the same id may come again.
    is_unsupported: bool,
    run_tag: String,
    book: Book,
    conditions: Conditions,
    audits: Vec<Audit>,
}

/// The leases of a member at rest.
struct Audit {
    member: MemberIndex,
    at: Nanos,
    revision: Revision,
    /// In order.
    ids: Vec<i64>,
}

impl Audit {
    fn has(&self, id: i64) -> bool {
        self.ids.binary_search(&id).is_ok()
    }
}

/// The judgement of all leases, as far as it has come.
struct Review<'run> {
    run_tag: &'run str,
    book: &'run Book,
    conditions: &'run Conditions,
    audits: &'run [Audit],
    /// The last revision whose attachments are known.
    log_end: Revision,
    /// Whether a lease without a recorded grant cannot exist.
    knows_every_lease: bool,
    granted: u64,
    /// Keys that were deleted by an expiry.
    expiries: u64,
    revocations: u64,
    /// Whether leases were left to expire and were overdue, and not one expired.
    never_expired: bool,
    early_across_leader_change: u64,
    checkpoints: Option<LeaseCheckpoints>,
    checkpoints_honoured: u64,
    lateness: Delays,
    anomalies: Anomalies,
}

impl Check for Leases {
    fn info(&self) -> &'static CheckInfo {
        &CHECK
    }

    fn observe(&mut self, observation: &Observation<'_>) {
        match observation {
            Observation::Call(invoke, returned) => {
                self.book.call(invoke, *returned);
                if let Some(Return { done, outcome: CallOutcome::Ok(response), .. }) = returned {
                    // A driver's `done` is the latest possible time, and the term may have ended before it.
                    let earliest = if DriverIndex::of_worker(invoke.id.worker).is_some() { invoke.sent } else { *done };
                    self.conditions.note_term(invoke.member, response.raft_term, earliest, *done);
                    if matches!(invoke.request, Request::LeaseKeepAlive { .. }) {
                        self.conditions.note_keep_alive(invoke.member, response.raft_term, invoke.sent, *done);
                    }
                    if self.book.has_leases() && response.wrote() {
                        self.conditions.note_write(invoke.sent, *done, response.revision);
                    }
                }
            }
            Observation::Revision(revision) => self.book.revision(revision),
            Observation::Event(Event::Sample(MemberSample { member, status: Some(status), at, .. })) => {
                self.conditions.note_term(*member, status.raft_term, *at, *at);
            }
            Observation::Event(event @ Event::Fault(fault)) if event.restore().is_some() => self.conditions.restart_terms(fault.at),
            // Where the content is read at a revision, the member is not at rest and its leases are not requested.
            Observation::Event(Event::AuditClosed(AuditClosed { member, at, outcome: Ok(facts), .. })) if facts.read_at.is_none() => {
                self.audits.push(Audit { member: *member, at: *at, revision: facts.after.revision, ids: facts.leases.clone() });
            }
            _ => {}
        }
    }

    fn observes(&self, kind: ObservationKind) -> bool {
        use ObservationKind::{Call, Event, Read, Revision};
        matches!(kind, Event | Read | Call | Revision)
    }

    /// Whether the run shows how long any lease lived. A grant alone does not.
    fn applies(&self) -> bool {
        !self.is_unsupported && self.book.responses + self.book.keys_attached > 0
    }

    fn finish(mut self: Box<Self>, end: &End<'_>) -> Finding {
        let records_every_write = end.info.testbed.records_every_write();
        self.conditions.close(end.faults);
        let entries = self.book.close();
        let review = self.review(entries, end);
        let reasons = [
            (!records_every_write, "Clients that are not recorded may have revoked leases or deleted keys."),
            (end.log.missing > 0, "The log of revisions has a gap."),
            (end.log.diverged_from.is_some(), "The members disagree about the content of a revision, so there is no single log to replay."),
            (review.never_expired, "Leases were left to expire and none did; the load was too short to tell whether they ever do."),
        ];
        let reasons: Vec<String> = reasons.into_iter().filter(|(is_so, _)| *is_so).map(|(_, reason)| reason.to_owned()).collect();
        let mut counts = evidence([
            (LEASES.name, review.granted),
            ("responses_judged", self.book.responses),
            ("keys_attached", self.book.keys_attached),
            (EXPIRIES_JUDGED.name, review.expiries),
            ("revocations_judged", review.revocations),
            ("early_across_leader_change", review.early_across_leader_change),
        ]);
        counts.extend(review.lateness.evidence());
        counts.extend(review.checkpoints.map(|_| (CHECKPOINTS_HONOURED.name.to_owned(), review.checkpoints_honoured)));
        let early = review.early_across_leader_change;
        let remark = format!("{} ended early, but the leader may have changed in between.", counted(early, "lease"));
        // A log that starts late lacks the attachments before it.
        let anomalies = if end.info.records_every_write() { review.anomalies } else { Anomalies::default() };
        let finding = anomalies.into_finding(&CHECK, counts, reasons);
        finding.or_remark((early > 0).then_some(remark))
    }
}

impl Leases {
    pub fn new(info: &RunInfo) -> Self {
        Self {
            is_unsupported: !info.etcd.supports(Feature::Leases),
            run_tag: info.run_tag.clone(),
            conditions: Conditions::new(&info.etcd.version),
            ..Self::default()
        }
    }

    fn review(&self, mut entries: Entries, end: &End<'_>) -> Review<'_> {
        let mut review = Review {
            run_tag: &self.run_tag,
            book: &self.book,
            conditions: &self.conditions,
            audits: &self.audits,
            log_end: end.log.unbroken_until,
            knows_every_lease: end.complete && end.info.testbed.records_every_write() && !self.book.has_unknown_grants,
            granted: 0,
            expiries: 0,
            revocations: 0,
            never_expired: false,
            early_across_leader_change: 0,
            checkpoints: end.info.testbed.lease_checkpoints,
            checkpoints_honoured: 0,
            lateness: Delays::default(),
            anomalies: Anomalies::default(),
        };
        let mut abandoned = Sorter::default();
        let mut calm = CalmIntervals::new(self.conditions.calm_intervals());
        let mut only_listed: FxHashSet<i64> = self.book.lists.iter().flat_map(|list| &list.ids).copied().collect();
        for (id, lease) in entries.leases() {
            let lease = &lease;
            only_listed.remove(&id);
            review.granted += u64::from(lease.renewal_by(Nanos::MAX).is_some());
            review.grants(id, lease, self.book.ttl_min.unwrap_or(0));
            let Some((grant, ttl)) = lease.grant() else { continue };
            review.early_ends(id, lease, grant);
            calm.count_lease(review.lifetime(lease, ttl));
            if lease.may_be_granted_again() {
                continue;
            }
            review.complete_end(id, lease);
            review.final_end(id, lease, grant);
            review.ttls(id, lease, ttl);
            review.key_lists(id, lease);
            review.listed(id, lease, grant);
            review.measure_lateness(lease, ttl);
            if let Some(left) = review.abandoned(id, lease, ttl) {
                abandoned.push(late::sort_key(left.due), left);
            }
        }
        review.phantoms_in_lists(&only_listed);
        review.late_ends(abandoned, &calm);
        review
    }
}

impl Review<'_> {
    fn add(&mut self, kind: &'static AnomalyKind, at: Nanos, anomaly: Anomaly) {
        self.anomalies.add(kind, at, anomaly);
    }

    /// The response to a call is wrong, for the reason in a sentence.
    fn contradict(&mut self, kind: &'static AnomalyKind, id: i64, used: &Use, contradiction: String) {
        let response = match used.result {
            UseResult::Granted { ttl, .. } => format!("was granted lease {id:x} with a TTL of {ttl} s"),
            UseResult::Taken => format!("failed because lease {id:x} exists"),
            UseResult::Renewed { ttl } => format!("renewed lease {id:x} for {ttl} s"),
            UseResult::Revoked => format!("revoked lease {id:x}"),
            UseResult::Attached => format!("attached a key to lease {id:x}"),
            UseResult::Inspected { ttl, granted } => format!("found lease {id:x} with {ttl} s of {granted} s left"),
            UseResult::Confused { id: other } => format!("named lease {id:x} and received lease {other:x}"),
            UseResult::UnrequestedKeys => format!("received keys of lease {id:x}"),
            UseResult::Denied | UseResult::DeniedByLeader => format!("did not find lease {id:x}"),
            UseResult::MaybeGranted | UseResult::MaybeRenewed | UseResult::MaybeRevoked => format!("named lease {id:x}"),
        };
        self.add(kind, used.done, used.call.contradicted(self.run_tag, used.done, &response, contradiction));
    }
}
