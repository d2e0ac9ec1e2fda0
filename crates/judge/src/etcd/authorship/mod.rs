//! Authorship: every revision has exactly one author, and contains exactly what that author sent.
//!
//! Source: etcd's API guarantees call every completed operation durable and atomic, and its data model makes each writing
//! request one revision of its own; that nothing appears without a write follows from Herlihy and Wing's linearizability
//! ("Linearizability: a correctness condition for concurrent objects", 1990), and Jepsen's analyses call a violation a phantom
//! or an aborted read.
//!
//! The author of a revision is an acknowledged write whose keys, values and leases equal its events in order; or one attempt
//! with an unknown outcome, recognised by its puts, whose compares held before it (or did not, for the failure branch); or the
//! end of one lease, which deletes keys attached to it (a lock call that is given up deletes its key, which is attached to its
//! lease, too). Each call is a separate attempt, so a request that a client sends twice may be applied twice.
//!
//! On a cluster that others use too, only the revisions that change a key under the run's prefix are judged. One without an author
//! was written by another client: that is no violation, but what else is found in the shop's data may be its consequence.
//!
//! The check judges the unbroken log from its beginning on. It keeps revisions and acknowledgements until they match, attempts with an unknown
//! outcome, and (on disk) every acknowledgement, to recognise an author that appears a second time. For a revision without an author
//! it also keeps the previous state of the keys that it changed and of those that the compares of attempts refer to by then. A
//! compare on any other key is not judged once the key space before the revision is forgotten, and its attempt may be the
//! author.

mod attempts;
mod content;
#[cfg(test)]
mod tests;

use std::cell::OnceCell;
use std::collections::BTreeMap;

use rustc_hash::FxHashMap;
use serde::{Deserialize, Serialize};

use attempts::{AttemptLog, Contradiction, Delivered, Unclaimed};
use content::{content_hash, difference_to_response, missing_version, wrongly_stored_field};

use super::calls::Call;
use crate::core::anomalies::{Anomalies, evidence};
use crate::core::anomaly_kind::{AnomalyKind, Symptom};
use crate::core::check::{Basis, Check, CheckInfo, End, Observation, ObservationKind, ReplayedCall, SequencedRevision};
use crate::core::evidence::Evidence;
use crate::core::excerpt::first_few;
use crate::core::key_space::FIRST_REVISION;
use crate::core::shared_cluster::SharedScope;
use crate::core::spill::{SpillMap, ValueBudget, threshold};
use crate::core::verdict::{Anomaly, Finding};
use crate::explain::order_names;
use ticketcd_history::audit::AuditClosed;
use ticketcd_history::call::{CallId, CallOutcome, Invoke, Return};
use ticketcd_history::event::Event;
use ticketcd_history::names::CheckName;
use ticketcd_history::request::ResponseBody;
use ticketcd_history::run_info::RunInfo;
use ticketcd_history::store::Feature;
use ticketcd_history::{Nanos, Revision, seconds};

pub static CHECK: CheckInfo = CheckInfo {
    name: CheckName::Authorship.as_str(),
    promise: "Every revision was written by exactly one author (a request or a lease expiry), and contains exactly what that author sent.",
    source: "etcd's API guarantees (operations are atomic and durable)",
    kinds: &[&UNAUTHORED, &ALTERED, &TWICE_APPLIED, &TWO_AUTHORS, &ACKNOWLEDGED_BUT_ABSENT, &REFUSED_BUT_WRITTEN, &WRITTEN_DESPITE_COMPARE],
    basis: Basis::Log,
    view: None,
    online: false,
    if_shared: SharedScope::WithinPrefix("the requests of other clients are not recorded"),
};

pub static ACKNOWLEDGED: Evidence = Evidence::new(&CHECK, "acknowledged");
pub static ATTEMPTS_WITHOUT_RESPONSE: Evidence = Evidence::new(&CHECK, "attempts_without_response");
pub static RESOLVED_ATTEMPTS: Evidence = Evidence::new(&CHECK, "resolved_attempts");

static UNAUTHORED: AnomalyKind = AnomalyKind::new("unauthored", "No recorded request or lease expiry accounts for a revision.")
    .ambiguous_if_shared("a write of another client")
    .needing_every_request()
    .explaining(Basis::OwnKeys);
static ALTERED: AnomalyKind = AnomalyKind::new("altered", "A revision's content differs from the request that wrote it.");
static TWICE_APPLIED: AnomalyKind = AnomalyKind::new("twice_applied", "A request was applied twice.");
static TWO_AUTHORS: AnomalyKind = AnomalyKind::new("two_authors", "Two writes were acknowledged with the same revision.");
static ACKNOWLEDGED_BUT_ABSENT: AnomalyKind =
    AnomalyKind::new("acknowledged_but_absent", "A write was acknowledged with a revision that does not exist.");
static REFUSED_BUT_WRITTEN: AnomalyKind =
    AnomalyKind::new("refused_but_written", "A request was applied even though it was rejected with a definite error.")
        .showing(Symptom::RejectedButApplied);
/// The check `branch` finds the same in a transaction that got its response.
pub static WRITTEN_DESPITE_COMPARE: AnomalyKind = AnomalyKind::new(
    "written_despite_compare",
    "A transaction that was never acknowledged was applied although one of its compares did not hold.",
);

/// A revision that is still unclaimed after this many more will probably stay so.
const CLAIMED_WITHIN: Revision = threshold(4_096) as Revision;

#[derive(Clone, Copy, Serialize, Deserialize)]
struct Acknowledgement {
    call: CallId,
    /// The hash of what its revision contains; 0 until that is known.
    #[serde(with = "postcard::fixint::le")]
    content: u64,
}

/// For a hash of a revision's content, the first acknowledged write with that content.
type Twins = FxHashMap<u64, Option<(Revision, CallId)>>;

#[derive(Default)]
pub struct Authorship {
    records_every_write: bool,
    lacks_versions: bool,
    run_tag: String,
    /// Revisions that are not matched to an acknowledged write yet.
    unclaimed: Unclaimed,
    /// The unclaimed revisions below this one have been detached.
    detached_until: Revision,
    values: ValueBudget,
    /// Revisions that the end of a lease explains, unless a response claims them. They are not in `unclaimed`.
    lease_ends: SpillMap<Delivered>,
    lease_end_count: u64,
    /// The acknowledged write of each revision.
    acknowledgements: SpillMap<Acknowledgement>,
    /// Acknowledged writes whose revision the log has not reached, and when they were acknowledged.
    awaited: BTreeMap<Revision, (Call, Nanos)>,
    attempts: AttemptLog,
    /// The revision of each member at an audit.
    audited: Vec<(Nanos, Revision)>,
    revisions: u64,
    acknowledged: u64,
    anomalies: Anomalies,
}

impl Check for Authorship {
    fn info(&self) -> &'static CheckInfo {
        &CHECK
    }

    fn observes(&self, kind: ObservationKind) -> bool {
        use ObservationKind::{Call, Event, Replayed, Revision};
        matches!(kind, Call | Event | Replayed | Revision)
    }

    fn observe(&mut self, observation: &Observation<'_>) {
        if !self.records_every_write {
            return;
        }
        match observation {
            Observation::Revision(revision) => self.delivered(revision),
            Observation::Call(invoke, returned) => self.ended(invoke, *returned),
            Observation::Replayed(call) => self.meet(call),
            Observation::Event(Event::AuditClosed(AuditClosed { at, outcome: Ok(facts), .. })) => {
                self.audited.push((*at, facts.after.revision));
            }
            _ => {}
        }
    }

    fn applies(&self) -> bool {
        self.records_every_write
    }

    fn alarm(&self) -> Option<String> {
        self.anomalies.alarm()
    }

    fn finish(mut self: Box<Self>, end: &End<'_>) -> Finding {
        let (mut by_attempt, mut unexplained) = (0, 0);
        let attempt_count = self.attempts.len() as u64;
        let mut attempts = std::mem::take(&mut self.attempts).into_candidates(&self.unclaimed);
        let twins = OnceCell::new();
        for delivered in self.unclaimed.values() {
            if attempts.find_author(delivered.revision, &self.unclaimed, end.versions) {
                by_attempt += 1;
                continue;
            }
            let contradiction = attempts.closest(delivered, end.versions, &self.run_tag);
            // The record was truncated, so its last requests are unknown.
            if !end.complete && contradiction.as_ref().is_none_or(|(kind, ..)| [&UNAUTHORED, &WRITTEN_DESPITE_COMPARE].contains(kind)) {
                unexplained += 1;
                continue;
            }
            let (kind, author, explanation) =
                contradiction.unwrap_or_else(|| without_author(delivered, twins.get_or_init(|| self.twins())));
            // Another client may write what the run has written, too, unless it is unique to the run.
            let may_be_foreign = !end.info.sources().has_every_request || (end.info.is_shared() && !self.is_of_run(delivered));
            let kind = if may_be_foreign { &UNAUTHORED } else { kind };
            self.anomalies.add(kind, delivered.at, self.anomaly(delivered, author, explanation));
        }
        self.add_absent(end);
        let counts = evidence([
            ("revisions", self.revisions),
            (ACKNOWLEDGED.name, self.acknowledged),
            (ATTEMPTS_WITHOUT_RESPONSE.name, attempt_count),
            (RESOLVED_ATTEMPTS.name, by_attempt),
            ("leases_ended", self.lease_end_count),
        ]);
        let lacking = if self.revisions == 0 {
            Some("The log does not start at the first revision.".to_owned())
        } else {
            let cut = || format!("The record is incomplete: it may lack the authors of {unexplained} revisions.");
            end.log.gap().or_else(|| (unexplained > 0).then(cut))
        };
        self.anomalies.into_finding(&CHECK, counts, lacking)
    }
}

impl Authorship {
    pub fn new(info: &RunInfo) -> Self {
        let lacks_versions = !info.etcd.supports(Feature::KeyVersions);
        Self { records_every_write: info.records_every_write(), lacks_versions, run_tag: info.run_tag.clone(), ..Self::default() }
    }

    fn delivered(&mut self, sequenced: &SequencedRevision<'_>) {
        let SequencedRevision { revision, at, events, versions, .. } = *sequenced;
        if !versions.covers(revision) {
            return;
        }
        self.revisions += 1;
        let mut delivered = Delivered::new(revision, at, events, versions);
        if delivered.lease.is_some() {
            delivered.detach(&mut self.values);
            self.lease_ends.insert(revision, delivered);
            self.lease_end_count += 1;
        } else {
            self.unclaimed.insert(revision, delivered);
        }
        let overdue = self.detached_until..revision.saturating_sub(CLAIMED_WITHIN).max(self.detached_until);
        self.detached_until = overdue.end;
        self.unclaimed.range_mut(overdue).for_each(|(_, delivered)| delivered.detach(&mut self.values));
        // The last time at which the key space before this revision is known.
        if let Some(next_to_leave_window) = versions.next_to_leave_window()
            && let Some(delivered) = self.unclaimed.get_mut(&next_to_leave_window)
        {
            delivered.save_previous_versions(self.attempts.compared_keys(delivered), versions);
        }
    }

    /// A call ended: it is an acknowledged write, or an attempt that may have written.
    fn ended(&mut self, invoke: &Invoke, returned: Option<&Return>) {
        match returned.map(|returned| (returned.done, &returned.outcome)) {
            Some((done, CallOutcome::Ok(response))) if response.wrote() => self.acknowledge(invoke, response.revision, done),
            // A lock or a campaign has put its key, unless the key was there.
            Some((_, CallOutcome::Ok(response))) if matches!(response.body, ResponseBody::Lock { .. } | ResponseBody::Election(_)) => {
                self.attempts.add(invoke, false)
            }
            Some((_, CallOutcome::Ok(_))) => {}
            // A lock call puts its key before it waits: an error does not show whether it did.
            Some((_, CallOutcome::Refused { .. })) => self.attempts.add(invoke, invoke.request.queues_at().is_none()),
            Some((_, CallOutcome::Unknown { .. })) | None => self.attempts.add(invoke, false),
        }
    }

    fn acknowledge(&mut self, invoke: &Invoke, revision: Revision, done: Nanos) {
        let author = Call::new(invoke);
        if revision < FIRST_REVISION {
            let why = "That is the revision of an empty key space: the write is lost.";
            self.lost(&ACKNOWLEDGED_BUT_ABSENT, author, (revision, ""), done, why.to_owned());
        } else if let Some(Acknowledgement { call: CallId { worker, sequence }, .. }) = self.acknowledgements.get(revision) {
            let twice = format!(", which had already been acknowledged to call {worker}/{sequence}");
            let why = "Every write has a unique revision: one of the two writes is lost.";
            self.lost(&TWO_AUTHORS, author, (revision, &twice), done, why.to_owned());
        } else {
            self.acknowledgements.insert(revision, Acknowledgement { call: invoke.id, content: 0 });
            self.awaited.insert(revision, (author, done));
        }
    }

    /// Compares an acknowledged write with its revision once both are known.
    fn meet(&mut self, call: &ReplayedCall<'_>) {
        let ReplayedCall { invoke, returned, response, versions } = *call;
        let revision = response.revision;
        if !response.wrote() || self.awaited.get(&revision).is_none_or(|(author, _)| author.id != invoke.id) {
            return;
        }
        // On a cluster that others use too, the log goes past a revision that does not exist under the prefix.
        let Some(delivered) = self.unclaimed.remove(&revision).or_else(|| self.lease_ends.remove(revision)) else { return };
        self.lease_end_count -= u64::from(delivered.lease.is_some());
        self.awaited.remove(&revision);
        self.acknowledged += 1;
        self.acknowledgements.insert(revision, Acknowledgement { call: invoke.id, content: content_hash(&delivered.events) });
        let before = versions.covers(revision - 1).then_some((versions, revision - 1));
        let without_version = || missing_version(&delivered.events).filter(|_| !self.lacks_versions);
        if let Some(difference) = difference_to_response(&invoke.request, response, &delivered.events, before).or_else(without_version) {
            let author = Call::new(invoke);
            let (at, who) = (seconds(returned.done), author.describe(&self.run_tag));
            let explanation = format!("At {at:.3} s call {who} was acknowledged with this revision, but {difference}.");
            // It takes both to see it. A member that went back acknowledges a revision long after its delivery.
            let clue = before.and_then(|before| wrongly_stored_field(&invoke.request, &delivered.events, before));
            let anomaly = Anomaly { clue, ..self.anomaly(&delivered, Some(author), explanation) };
            self.anomalies.add(&ALTERED, delivered.at.max(returned.done), anomaly);
        }
    }

    /// Acknowledged writes whose revision no member had reached at the end.
    fn add_absent(&mut self, end: &End<'_>) {
        let complete_until = if end.info.is_shared() && end.log.missing == 0 { end.log.unbroken_until } else { 0 };
        for (revision, (author, done)) in std::mem::take(&mut self.awaited) {
            let why = if revision <= complete_until {
                format!("The log of the prefix is complete up to revision {complete_until} and does not contain it: the write is lost.")
            } else {
                let later = self.audited.iter().filter(|(at, _)| *at > done).map(|(_, reached)| *reached);
                let Some(reached) = later.max().filter(|reached| *reached < revision) else { continue };
                format!("When the members were audited, the highest revision of any member was {reached}: the write is lost.")
            };
            self.lost(&ACKNOWLEDGED_BUT_ABSENT, author, (revision, ""), done, why);
        }
    }

    /// A write was acknowledged with a revision, about which there may be a remark, and is lost.
    fn lost(&mut self, kind: &'static AnomalyKind, author: Call, (revision, remark): (Revision, &str), done: Nanos, why: String) {
        let who = author.describe(&self.run_tag);
        let acknowledged = format!("At {:.3} s call {who} was acknowledged with revision {revision}{remark}.", seconds(done));
        self.anomalies.add(kind, done, author.anomaly(&self.run_tag, revision, vec![acknowledged, why]));
    }

    /// Finds the twins of all unclaimed revisions, in one pass over the acknowledgements.
    fn twins(&self) -> Twins {
        let mut twins: Twins = self.unclaimed.values().map(|delivered| (content_hash(&delivered.events), None)).collect();
        for (revision, Acknowledgement { call, content }) in self.acknowledgements.iter() {
            if let Some(twin) = twins.get_mut(&content).filter(|twin| twin.is_none_or(|(first, _)| revision < first)) {
                *twin = Some((revision, call));
            }
        }
        twins
    }

    /// Whether a revision contains an id of this run.
    fn is_of_run(&self, delivered: &Delivered) -> bool {
        let tag = self.run_tag.as_bytes();
        let has_tag = |bytes: &[u8]| !tag.is_empty() && bytes.windows(tag.len()).any(|window| window == tag);
        delivered.events.iter().any(|event| has_tag(event.kv.key.as_bytes()) || has_tag(&event.kv.value.read()))
    }

    fn anomaly(&self, delivered: &Delivered, author: Option<Call>, explanation: String) -> Anomaly {
        let keys: Vec<String> = delivered.events.iter().map(|event| event.kv.key.to_text()).collect();
        let (revision, some) = (delivered.revision, first_few(&keys, 4));
        let seen = format!("At {:.3} s revision {revision} was delivered: it changes {some}.", seconds(delivered.at));
        let orders = order_names(&self.run_tag, author.and_then(|author| author.order).as_slice());
        Anomaly { explanation: vec![seen, explanation], severity: 1, revision: Some(revision), keys, orders, ..Anomaly::default() }
    }
}

/// What a revision is without an acknowledged write or a candidate attempt, with an explanation.
fn without_author(delivered: &Delivered, twins: &Twins) -> Contradiction {
    let Some(Some((first, CallId { worker, sequence }))) = twins.get(&content_hash(&delivered.events)) else {
        let explanation = "No call was acknowledged with it, no call with an unknown outcome sent it, and no lease ending explains it.";
        return (&UNAUTHORED, None, explanation.to_owned());
    };
    let twin = format!("revision {first}, which was acknowledged to call {worker}/{sequence}");
    (&TWICE_APPLIED, None, format!("Its content equals that of {twin}; no call sent it a second time."))
}
