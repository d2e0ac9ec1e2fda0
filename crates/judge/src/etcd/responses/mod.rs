//! Responses: each has the parts that its request determines, and a header that is right.
//!
//! Source: etcd's API. A `TxnResponse` has one response for each operation of the branch that was taken, of that operation's kind, with
//! the revision of the key space after it. A `ResponseHeader` names the cluster, the member and its Raft term, and terms only increase
//! (Ongaro and Ousterhout, 2014). Its revision is the newest one, also where a range reads an old one; `real_time` judges all others.
//!
//! A member applies its log again after a restart, and may come back under another id: ids and terms are compared within one process.

#[cfg(test)]
mod tests;

use rustc_hash::FxHashMap;

use super::calls::Call;
use super::responders::Responders;
use super::revision_bounds::RevisionBounds;
use crate::core::anomalies::{Anomalies, evidence};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::check::{Basis, Check, CheckInfo, End, Observation, ObservationKind};
use crate::core::shared_cluster::SharedScope;
use crate::core::verdict::Finding;
use ticketcd_history::call::{CallOutcome, Invoke};
use ticketcd_history::event::{Event, MemberSample};
use ticketcd_history::names::CheckName;
use ticketcd_history::request::{Request, Response, ResponseBody, ResponseOp, Txn, TxnOp, TxnResponse, executed};
use ticketcd_history::run_info::RunInfo;
use ticketcd_history::{MemberIndex, Nanos, Revision};

pub static CHECK: CheckInfo = CheckInfo {
    name: CheckName::Responses.as_str(),
    promise: "Every response has a correct header and contains the parts that its request calls for.",
    source: "etcd's API (`TxnResponse`, `ResponseHeader`)",
    kinds: &[&MALFORMED_RESPONSE, &WRONG_PARTS, &WRONG_MEMBER, &TERM_WENT_BACK, &STALE_HEADER],
    basis: Basis::Audits,
    view: None,
    online: false,
    if_shared: SharedScope::Full("a response is compared with its own request"),
};

static MALFORMED_RESPONSE: AnomalyKind =
    AnomalyKind::new("malformed_response", "A response is missing its header or another part, or has the wrong cluster ID.")
        .ambiguous_if_shared("a proxy or a load balancer in between");
static WRONG_PARTS: AnomalyKind = AnomalyKind::new(
    "wrong_parts",
    "The responses inside a transaction do not match the operations of the executed branch in number, kind or revision.",
);
static WRONG_MEMBER: AnomalyKind =
    AnomalyKind::new("wrong_member", "A response header identifies a different member from the one that sent the response.")
        .undetectable_if_shared("a member may have been replaced");
static TERM_WENT_BACK: AnomalyKind =
    AnomalyKind::new("term_went_back", "A response header has a lower Raft term than an earlier response from the same process.")
        .undetectable_if_shared("a member may have been restarted");
static STALE_HEADER: AnomalyKind = AnomalyKind::new(
    "stale_header",
    "A linearizable range request for an old revision returned a stale header: a newer revision had already been observed before the request was sent.",
);

#[derive(Default)]
pub struct Responses {
    run_tag: String,
    is_shared: bool,
    responders: Responders,
    processes: FxHashMap<MemberIndex, Process>,
    bounds: RevisionBounds<()>,
    responses: u64,
    /// A stream that a fault cuts can look like one that ended without its last message: decided when all faults are known.
    malformed: Vec<Malformed>,
    anomalies: Anomalies,
}

/// What is known of the running process of a member.
#[derive(Default)]
struct Process {
    since: Nanos,
    /// The id in its status.
    id: Option<u64>,
    /// Its highest term, and when that was first received.
    term: u64,
    term_received: Nanos,
}

struct Malformed {
    call: Call,
    sent: Nanos,
    done: Nanos,
    message: String,
}

impl Check for Responses {
    fn info(&self) -> &'static CheckInfo {
        &CHECK
    }

    fn observes(&self, kind: ObservationKind) -> bool {
        matches!(kind, ObservationKind::Event | ObservationKind::Read | ObservationKind::Call)
    }

    fn observe(&mut self, observation: &Observation<'_>) {
        match observation {
            Observation::Call(invoke, Some(returned)) => match &returned.outcome {
                CallOutcome::Ok(response) => self.responded(invoke, returned.done, response),
                CallOutcome::Unknown { code, message } if code == CallOutcome::MALFORMED => {
                    let call = Call::new(invoke);
                    self.malformed.push(Malformed { call, sent: invoke.sent, done: returned.done, message: message.clone() });
                }
                CallOutcome::Unknown { .. } | CallOutcome::Refused { .. } => {}
            },
            Observation::Event(Event::Member(event)) => {
                self.responders.observe(event);
                self.processes.insert(event.member, Process { since: event.at, ..Process::default() });
            }
            Observation::Event(Event::Sample(MemberSample { member, at, took, status: Some(status) })) => {
                let process = self.processes.entry(*member).or_default();
                if at.saturating_sub(*took) > process.since {
                    process.id.get_or_insert(status.member_id);
                }
            }
            _ => {}
        }
    }

    fn applies(&self) -> bool {
        self.responses > 0 || !self.malformed.is_empty()
    }

    fn alarm(&self) -> Option<String> {
        self.anomalies.alarm()
    }

    fn finish(mut self: Box<Self>, end: &End<'_>) -> Finding {
        for Malformed { call, sent, done, message } in &self.malformed {
            if !end.faults.iter().any(|fault| fault.is_in_force(*sent, *done)) {
                let anomaly = call.contradicted(&self.run_tag, *done, "received a response", format!("However, {message}."));
                self.anomalies.add(&MALFORMED_RESPONSE, *done, anomaly);
            }
        }
        self.anomalies.into_finding(&CHECK, evidence([("responses", self.responses)]), None)
    }
}

impl Responses {
    pub fn new(info: &RunInfo) -> Self {
        Self { run_tag: info.run_tag.clone(), is_shared: info.is_shared(), responders: Responders::new(info), ..Self::default() }
    }

    fn responded(&mut self, invoke: &Invoke, done: Nanos, response: &Response) {
        // The response to a defragmentation has no header.
        if matches!(invoke.request, Request::Maintenance(_)) {
            return;
        }
        self.responses += 1;
        if let (Request::Txn(txn), ResponseBody::Txn { succeeded, responses }) = (&invoke.request, &response.body)
            && let Some(contradiction) =
                wrong_kinds(txn, *succeeded, responses).or_else(|| wrong_revision(txn, *succeeded, responses, response))
        {
            self.add(&WRONG_PARTS, invoke, done, response, contradiction);
        }
        self.bounds.record(done, response.revision);
        if matches!(&invoke.request, Request::Range(range) if range.revision > 0 && !range.serializable) {
            let known = self.bounds.lowest(invoke);
            if response.revision < known {
                self.add(&STALE_HEADER, invoke, done, response, format!("Revision {known} existed before it was sent."));
            }
        }
        if !self.is_shared && self.responders.identify(invoke, response).is_some() {
            self.header(invoke, done, response);
        }
    }

    fn header(&mut self, invoke: &Invoke, done: Nanos, response: &Response) {
        let process = self.processes.entry(invoke.member).or_default();
        if response.raft_term > process.term {
            process.term = response.raft_term;
            process.term_received = done;
        }
        let Process { id, term, term_received, .. } = *process;
        if response.raft_term < term && term_received < invoke.sent {
            let contradiction = format!("Its header has term {}; the member had responded in term {term} before.", response.raft_term);
            self.add(&TERM_WENT_BACK, invoke, done, response, contradiction);
        }
        if let Some(id) = id.filter(|id| *id != response.member_id) {
            let contradiction = format!("Its header names member {:x}; the status of the member has the id {id:x}.", response.member_id);
            self.add(&WRONG_MEMBER, invoke, done, response, contradiction);
        }
    }

    fn add(&mut self, kind: &'static AnomalyKind, invoke: &Invoke, done: Nanos, response: &Response, contradiction: String) {
        let outcome = format!("received a response for revision {}", response.revision);
        self.anomalies.add(kind, done, Call::new(invoke).contradicted(&self.run_tag, done, &outcome, contradiction));
    }
}

/// How the responses within a transaction differ from the operations of its branch, in a sentence.
fn wrong_kinds(txn: &Txn, succeeded: bool, responses: &[TxnResponse]) -> Option<String> {
    let branch = txn.branch(succeeded);
    if branch.len() != responses.len() {
        return Some(format!("It has {} responses for a branch of {} operations.", responses.len(), branch.len()));
    }
    branch.iter().zip(responses).zip(1..).find_map(|((operation, response), number)| match (operation, &response.body) {
        (TxnOp::Range(_), ResponseOp::Range(_))
        | (TxnOp::Put(_), ResponseOp::Put { .. })
        | (TxnOp::Delete(_), ResponseOp::Delete { .. }) => None,
        (TxnOp::Txn(nested), ResponseOp::Txn { succeeded, responses }) => wrong_kinds(nested, *succeeded, responses),
        _ => Some(format!("Response {number} of a branch is not of the same kind as operation {number}.")),
    })
}

/// The first sub-header with a wrong revision, in a sentence. From the first write on it is that of the transaction, and one less before.
fn wrong_revision(txn: &Txn, succeeded: bool, responses: &[TxnResponse], response: &Response) -> Option<String> {
    let mut expected = response.revision - Revision::from(response.wrote());
    executed(txn, succeeded, responses).zip(1..).find_map(|((_, result), number)| {
        if result.wrote() {
            expected = response.revision;
        }
        // Histories of other tools have no sub-headers.
        let is_wrong = result.revision != 0 && result.revision != expected;
        is_wrong.then(|| format!("The response to its operation {number} has revision {} instead of {expected}.", result.revision))
    })
}
