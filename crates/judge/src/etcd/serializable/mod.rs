//! Serializable: a read that may be stale still has a revision that existed, and a member does not go back.
//!
//! Source: etcd's API documentation of `RangeRequest.serializable` ("served locally without needing to reach consensus",
//! "stale data" allowed). What remains guaranteed is that the state is one of the cluster's and, because a member's own state
//! only advances while its process runs, that a member's later responses are never older than its earlier ones: monotonic
//! reads in the sense of Terry et al. ("Session Guarantees for Weakly Consistent Replicated Data", 1994), with the member's
//! process as the session. The content at that revision is verified by `reads`.
//!
//! Any response of a member raises the revision that it is known to have reached; only serializable ranges, and transactions
//! that contain nothing else, are judged by it, from when they were sent. A restart resets it, also for requests in flight
//! during it, because etcd's API promises nothing about such reads across a restart.
//!
//! How many of them were stale is no finding, but worth knowing: they missed a write that some member had shown before they were sent.

#[cfg(test)]
mod tests;

use rustc_hash::FxHashMap;

use super::calls::{Call, revision_read};
use super::real_time::{BEYOND_WHAT_EXISTS, never_existed};
use super::responders::Responders;
use crate::core::anomalies::{Anomalies, evidence};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::check::{Basis, Check, CheckInfo, End, Observation, ObservationKind};
use crate::core::evidence::Evidence;
use crate::core::reached::{Mark, Reached};
use crate::core::shared_cluster::SharedScope;
use crate::core::verdict::{Anomaly, Finding};
use crate::explain::quantity::duration;
use ticketcd_history::call::{CallOutcome, Invoke, Return};
use ticketcd_history::event::Event;
use ticketcd_history::names::CheckName;
use ticketcd_history::request::{Request, Response};
use ticketcd_history::run_info::{Gateway, RunInfo};
use ticketcd_history::{Nanos, Revision, seconds};

pub static CHECK: CheckInfo = CheckInfo {
    name: CheckName::Serializable.as_str(),
    promise: "A serializable read may be stale, but it returns a state that really existed, and never an older state than that member returned before.",
    source: "etcd's API (`RangeRequest.serializable`)",
    kinds: &[&MEMBER_WENT_BACK, &BEYOND_WHAT_EXISTS],
    basis: Basis::EarlierResponses,
    view: None,
    online: false,
    if_shared: SharedScope::Full("a revision orders the requests of all clients"),
};

pub static READS_JUDGED: Evidence = Evidence::new(&CHECK, "reads_judged");
pub static READS_STALE: Evidence = Evidence::new(&CHECK, "reads_stale");

static MEMBER_WENT_BACK: AnomalyKind =
    AnomalyKind::new("member_went_back", "A serializable read returned an older state than the same member had returned before.")
        .ambiguous_if_shared("a restart of the member");

/// Revisions that are remembered of each member.
const MARKS_MAX: usize = 1 << 16;

#[derive(Default)]
pub struct Serializable {
    responders: Responders,
    /// What the process of each member was known to have reached, and since when it has run.
    reached: FxHashMap<u64, (Nanos, Reached<Call>)>,
    /// The same of the whole cluster.
    shown: Reached,
    stale: u64,
    /// The longest time for which a stale read's member had missed a write.
    stalest: Nanos,
    /// The highest revision of a serializable read.
    highest: Option<Mark<Call>>,
    judged: u64,
    compared: u64,
    anomalies: Anomalies,
}

impl Check for Serializable {
    fn info(&self) -> &'static CheckInfo {
        &CHECK
    }

    fn observes(&self, kind: ObservationKind) -> bool {
        matches!(kind, ObservationKind::Event | ObservationKind::Read | ObservationKind::Call)
    }

    fn observe(&mut self, observation: &Observation<'_>) {
        match observation {
            Observation::Event(Event::Member(event)) => self.responders.observe(event),
            Observation::Call(invoke, Some(Return { done, outcome: CallOutcome::Ok(response), .. })) => {
                self.responded(invoke, *done, response)
            }
            _ => {}
        }
    }

    fn applies(&self) -> bool {
        // etcd's `grpc-proxy` serves such reads from a cache, which may go back.
        self.judged > 0 && self.responders.gateway != Some(Gateway::Proxy)
    }

    fn alarm(&self) -> Option<String> {
        self.anomalies.alarm()
    }

    fn finish(mut self: Box<Self>, end: &End<'_>) -> Finding {
        if let (Some(read), Some(exists)) = (self.highest, end.last_that_existed())
            && read.revision > exists
        {
            let explanation = vec![received(&read, 3), never_existed(exists)];
            self.anomalies.add(&BEYOND_WHAT_EXISTS, read.at, anomaly(explanation, &read, exists));
        }
        let counts = evidence([(READS_JUDGED.name, self.judged), ("reads_compared", self.compared), (READS_STALE.name, self.stale)]);
        let remark = (self.stale > 0).then(|| format!("The stalest read missed a write that was {} old.", duration(self.stalest)));
        self.anomalies.into_finding(&CHECK, counts, None).or_remark(remark)
    }
}

impl Serializable {
    pub fn new(info: &RunInfo) -> Self {
        Self { responders: Responders::new(info), ..Self::default() }
    }

    fn responded(&mut self, invoke: &Invoke, at: Nanos, response: &Response) {
        let (source, responder) = (Call { order: None, ..Call::new(invoke) }, self.responders.identify(invoke, response));
        if let Some(revision) = serializable_read(&invoke.request, response) {
            let read = Mark { at, revision, source };
            self.judged += 1;
            if self.highest.is_none_or(|highest| revision > highest.revision) {
                self.highest = Some(read);
            }
            if let Some(missed) = self.shown.first_above(revision).filter(|missed| missed.at < invoke.sent) {
                self.stale += 1;
                self.stalest = self.stalest.max(invoke.sent - missed.at);
            }
            let reached = responder.and_then(|(member, since)| self.reached.get(&member).filter(|(of, _)| *of == since));
            if let Some(before) = reached.and_then(|(_, reached)| reached.before(invoke.sent)) {
                self.compared += 1;
                if revision < before.revision {
                    let (sent, who) = (seconds(invoke.sent), source.describe(""));
                    let explanation = vec![
                        received(before, 6),
                        format!("At {sent:.6} s, after that and with no restart in between, call {who} was sent to the same member."),
                        format!("The response carried the older revision {revision}: the member went back."),
                    ];
                    self.anomalies.add(&MEMBER_WENT_BACK, at, anomaly(explanation, &read, before.revision));
                }
            }
        }
        self.shown.record(at, response.revision, ());
        self.shown.keep_last(MARKS_MAX);
        // The response to a defragmentation has no header.
        if let Some((member, since)) = responder.filter(|_| response.revision > 0) {
            let (of, reached) = self.reached.entry(member).or_default();
            // What the previous process had reached does not bind this one.
            if std::mem::replace(of, since) != since {
                *reached = Reached::default();
            }
            reached.record(at, response.revision, source);
            reached.keep_last(MARKS_MAX);
        }
    }
}

/// The revision of a response that may be stale: to a serializable range, or to a transaction that contains nothing else.
fn serializable_read(request: &Request, response: &Response) -> Option<Revision> {
    let is_serializable = match request {
        Request::Range(range) => range.serializable && range.revision <= 0,
        Request::Txn(txn) => (!txn.success.is_empty() || !txn.failure.is_empty()) && !request.is_linearizable(),
        _ => false,
    };
    if is_serializable { revision_read(request, response, false) } else { None }
}

fn received(mark: &Mark<Call>, digits: usize) -> String {
    format!("At {:.digits$} s call {} received a response with revision {}.", seconds(mark.at), mark.source.describe(""), mark.revision)
}

fn anomaly(explanation: Vec<String>, read: &Mark<Call>, other: Revision) -> Anomaly {
    Anomaly { severity: read.revision.abs_diff(other), ..read.source.anomaly("", read.revision, explanation) }
}
