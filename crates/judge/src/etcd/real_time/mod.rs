//! Real time: if A completed before B was sent, B happens after A, so revision(B) ≥ revision(A), and strictly greater if B
//! wrote.
//!
//! Source: etcd's API guarantees promise strict serializability of key-value operations; the order between operations that do
//! not overlap is Herlihy and Wing's real-time order ("Linearizability: a correctness condition for concurrent objects",
//! 1990). As the header of every response carries its revision, the guarantee becomes one comparison.
//!
//! Any successful response raises the bound: its revision existed when it arrived. Only linearizable ranges, puts, deletions
//! and transactions are judged against it. Serializable reads may be stale, a read at an explicit revision is as old as
//! requested, and lease and cluster calls promise nothing about revisions. A range within a transaction is judged at its own
//! sub-header.
//!
//! Operations are recorded nearly in the order of time, so each is compared as it ends, in constant time; one that was
//! recorded late is compared with those that were judged before. For each revision only the earliest operation that showed it
//! is kept, and the latest that was judged at it; older ones are on disk. An operation that is wrong for two reasons counts once.

#[cfg(test)]
mod tests;

use std::ops::Range;

use itertools::Itertools;
use serde::{Deserialize, Serialize};

use super::calls::{Call, revision_read};
use crate::core::anomalies::{Anomalies, evidence};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::anomaly_table::{ActorHeading, AnomalyRow, AnomalyTable};
use crate::core::check::{Basis, Check, CheckInfo, End, Observation, ObservationKind};
use crate::core::evidence::Evidence;
use crate::core::galloping::partition_point_from_end;
use crate::core::shared_cluster::SharedScope;
use crate::core::spill::{SpillList, threshold};
use crate::core::verdict::{Anomaly, Finding};
use crate::explain::order_names;
use ticketcd_history::call::{CallId, CallOutcome, Invoke, Return};
use ticketcd_history::names::CheckName;
use ticketcd_history::request::{Request, Response, ResponseBody};
use ticketcd_history::run_info::RunInfo;
use ticketcd_history::{MemberIndex, Nanos, OrderKey, Revision, seconds};

pub static CHECK: CheckInfo = CheckInfo {
    name: CheckName::RealTime.as_str(),
    promise: "Operations are linearizable: each one sees everything that was acknowledged before it was sent.",
    source: "Herlihy and Wing, “Linearizability” (1990); etcd's API guarantees",
    kinds: &[&STALE_READ, &WRITE_WENT_BACK, &BEYOND_WHAT_EXISTS],
    basis: Basis::EarlierResponses,
    view: None,
    online: true,
    if_shared: SharedScope::Full("a revision orders the requests of all clients"),
};

pub static OPERATIONS_COMPARED: Evidence = Evidence::new(&CHECK, "operations_compared");

static STALE_READ: AnomalyKind = AnomalyKind::new(
    "stale_read",
    "A linearizable read or a transaction saw stale data: a newer state had already been observed before it was sent.",
);
pub static WRITE_WENT_BACK: AnomalyKind = AnomalyKind::new(
    "write_went_back",
    "A write was acknowledged with a revision that had already been observed before the write was sent.",
);
/// A response with a revision that never existed: later responses look old in comparison.
pub(super) static BEYOND_WHAT_EXISTS: AnomalyKind =
    AnomalyKind::new("beyond_what_exists", "A response reported a revision that no member had reached by the end of the run.")
        .with_details("Later responses look stale by comparison, so they are reported as consequences of this anomaly.")
        .explaining(Basis::EarlierResponses);

#[derive(Default)]
pub struct RealTime {
    run_tag: String,
    /// When a revision was first known to exist, and from which operation.
    known: Frontier,
    /// When the last operation that is judged by a revision was sent.
    judged: Frontier,
    /// The operation with the highest revision of all.
    highest: Option<Mark>,
    operations: u64,
    compared: u64,
    anomalies: Anomalies,
}

/// An operation at one of its ends.
#[derive(Clone, Copy, Serialize, Deserialize)]
struct Mark {
    at: Nanos,
    /// Revision, member and kind in one word: there are millions of marks.
    packed: u64,
    call: CallId,
    order: OrderKey,
}

/// The kinds of operations: what each is called, without an article, and whether it wrote.
const KINDS: [(&str, bool); 7] = [
    ("read", false),
    ("read-only transaction", false),
    ("put", true),
    ("deletion", true),
    ("transaction", true),
    ("call", false),
    ("transaction whose compare failed", false),
];

/// The index of read-only transactions among them.
const TRANSACTION: u64 = 1;
/// The index of transactions that would have written if their compares had held.
const FAILED_TRANSACTION: u64 = 6;

/// Orders are numbered from 1: this stands for none.
const NO_ORDER: OrderKey = OrderKey { buyer: 0, sequence: 0 };

impl Mark {
    fn new(at: Nanos, revision: Revision, kind: u64, invoke: &Invoke) -> Self {
        let revision = u64::try_from(revision).unwrap_or(0);
        let packed = revision << 11 | u64::from(invoke.member.0) << 3 | kind;
        Self { at, packed, call: invoke.id, order: invoke.orders.first().copied().unwrap_or(NO_ORDER) }
    }

    fn revision(self) -> Revision {
        (self.packed >> 11) as Revision
    }

    fn call(self) -> Call {
        Call { id: self.call, member: MemberIndex((self.packed >> 3) as u8), order: (self.order != NO_ORDER).then_some(self.order) }
    }

    fn kind(self) -> (&'static str, bool) {
        KINDS[(self.packed & 7) as usize]
    }

    /// The highest revision that may have been known before it: a write has its own revision.
    fn bound_max(&self) -> Revision {
        self.revision() - Revision::from(self.wrote())
    }

    fn wrote(self) -> bool {
        self.kind().1
    }

    fn describe(self, run_tag: &str) -> String {
        let (what, _) = self.kind();
        format!("the {what} {}", self.call().describe(run_tag))
    }
}

/// Marks in the order of time, each higher than the ones before it. There are never more than revisions.
#[derive(Default)]
struct Frontier {
    marks: SpillList<Mark>,
    added: usize,
}

impl Frontier {
    /// Whenever this many marks have been added, all but this many move to disk.
    const RECENT: usize = threshold(16_384);

    /// Adds a mark, unless one that is as early has as high a revision. Removes later ones that are not higher.
    fn add_earliest(&mut self, mark: Mark) {
        let place = self.place_after(mark.at);
        if place.checked_sub(1).and_then(|last| self.marks.recent.get(last)).is_some_and(|before| before.revision() >= mark.revision()) {
            return;
        }
        let useless = self.marks.recent.iter().skip(place).take_while(|later| later.revision() <= mark.revision()).count();
        self.replace(place..place + useless, mark);
    }

    /// Adds a mark, unless one that is as late has as low a bound. Removes earlier ones that are not lower.
    fn add_latest(&mut self, mark: Mark) {
        self.marks.load_while(|first| first.bound_max() >= mark.bound_max());
        let place = self.place_after(mark.at);
        if self.marks.recent.get(place).is_some_and(|later| later.bound_max() <= mark.bound_max()) {
            return;
        }
        let useless = self.marks.recent.iter().take(place).rev().take_while(|before| before.bound_max() >= mark.bound_max()).count();
        self.replace(place - useless..place, mark);
    }

    /// Puts a mark in the place of others: of none or one, nearly always.
    fn replace(&mut self, places: Range<usize>, mark: Mark) {
        match (places.len(), self.marks.recent.get_mut(places.start)) {
            (0, _) => self.marks.recent.insert(places.start, mark),
            (1, Some(only)) => *only = mark,
            _ => drop(self.marks.recent.splice(places, [mark])),
        }
        self.added += 1;
        if self.added.is_multiple_of(Self::RECENT) {
            self.marks.spill(self.marks.recent.len().saturating_sub(Self::RECENT));
        }
    }

    /// The highest mark before a time.
    fn highest_before(&mut self, at: Nanos) -> Option<Mark> {
        let place = at.checked_sub(1).map_or(0, |before| self.place_after(before));
        self.marks.recent.get(place.checked_sub(1)?).copied()
    }

    /// Removes the marks after a time whose bound is below a revision.
    fn take_lower_after(&mut self, at: Nanos, below: Revision) -> Vec<Mark> {
        let place = self.place_after(at);
        let lower = self.marks.recent.iter().skip(place).take_while(|mark| mark.bound_max() < below).count();
        self.marks.recent.splice(place..place + lower, []).collect()
    }

    /// The index after the marks up to and at a time.
    fn place_after(&mut self, at: Nanos) -> usize {
        self.marks.load_while(|first| first.at > at);
        partition_point_from_end(&self.marks.recent, self.marks.recent.len(), |mark| mark.at <= at)
    }
}

impl Check for RealTime {
    fn info(&self) -> &'static CheckInfo {
        &CHECK
    }

    fn observes(&self, kind: ObservationKind) -> bool {
        matches!(kind, ObservationKind::Read | ObservationKind::Call)
    }

    fn observe(&mut self, observation: &Observation<'_>) {
        let Observation::Call(invoke, Some(returned)) = observation else { return };
        let CallOutcome::Ok(response) = &returned.outcome else { return };
        self.learn(invoke, returned, response);
        self.track_linearizable_call(invoke, response);
    }

    fn alarm(&self) -> Option<String> {
        self.anomalies.alarm()
    }

    fn finish(mut self: Box<Self>, end: &End<'_>) -> Finding {
        if let (Some(highest), Some(exists)) = (self.highest, end.last_that_existed())
            && highest.revision() > exists
        {
            let (what, revision) = (highest.describe(&self.run_tag), highest.revision());
            let sent = format!("At {:.6} s {what} was sent. Its response carried revision {revision}.", seconds(highest.at));
            let anomaly = highest.call().anomaly(&self.run_tag, revision, vec![sent, never_existed(exists)]);
            self.anomalies.add(&BEYOND_WHAT_EXISTS, highest.at, Anomaly { severity: revision.abs_diff(exists), ..anomaly });
        }
        let unknown = (self.compared == 0).then(|| "No operation started after another had completed.".to_owned());
        let counts = evidence([("operations_judged", self.operations), (OPERATIONS_COMPARED.name, self.compared)]);
        self.anomalies.into_finding(&CHECK, counts, unknown)
    }
}

impl RealTime {
    pub fn new(info: &RunInfo) -> Self {
        Self { run_tag: info.run_tag.clone(), ..Self::default() }
    }

    /// The revision of any response existed at that time.
    fn learn(&mut self, invoke: &Invoke, returned: &Return, response: &Response) {
        // Nearly always another one showed as much, and no later.
        if self.known.marks.recent.last().is_some_and(|last| last.at <= returned.done && last.revision() >= response.revision) {
            return;
        }
        let mark = Mark::new(returned.done, response.revision, kind_of(&invoke.request, response), invoke);
        for late in self.judged.take_lower_after(mark.at, mark.revision()) {
            self.accuse(mark, late);
        }
        self.known.add_earliest(mark);
    }

    /// Compares an operation with what was known when it was sent.
    fn hold(&mut self, judged: Mark) {
        self.operations += 1;
        if self.highest.is_none_or(|highest| judged.revision() > highest.revision()) {
            self.highest = Some(judged);
        }
        let bound = self.known.highest_before(judged.at);
        self.compared += u64::from(bound.is_some());
        match bound {
            Some(bound) if bound.revision() > judged.bound_max() => self.accuse(bound, judged),
            _ => self.judged.add_latest(judged),
        }
    }

    fn accuse(&mut self, known: Mark, judged: Mark) {
        let (kind, must) = if judged.wrote() { (&WRITE_WENT_BACK, "greater than") } else { (&STALE_READ, "at least") };
        let (bound, revision) = (known.revision(), judged.revision());
        let meaning = "it does not include what had already been acknowledged";
        let explanation = vec![
            format!("At {:.6} s {} completed with revision {bound}.", seconds(known.at), known.describe(&self.run_tag)),
            format!("At {:.6} s, after that, {} was sent.", seconds(judged.at), judged.describe(&self.run_tag)),
            format!("The revision of its response must be {must} {bound}, but is {revision}: {meaning}."),
        ];
        let calls = [known.call(), judged.call()];
        let orders = order_names(&self.run_tag, &calls.iter().filter_map(|call| call.order).collect_vec());
        let members = calls.iter().map(|call| call.member.name()).dedup().collect();
        let (severity, revision) = (bound.abs_diff(revision), Some(revision));
        let table = Some(steps(known, judged));
        let suspect = Some(judged.call().member.name());
        let anomaly = Anomaly { explanation, table, severity, revision, orders, members, suspect, ..Anomaly::default() };
        self.anomalies.add(kind, judged.at, anomaly);
    }

    fn track_linearizable_call(&mut self, invoke: &Invoke, response: &Response) {
        if !invoke.request.is_linearizable() {
            return;
        }
        let wrote = response.wrote();
        let kind = kind_of(&invoke.request, response);
        match revision_read(&invoke.request, response, wrote) {
            Some(read) if !wrote => self.hold(Mark::new(invoke.sent, read, kind, invoke)),
            // A range before the write in its transaction has the revision before the write's; anything lower is stale.
            Some(read) if read + 1 < response.revision => self.hold(Mark::new(invoke.sent, read, TRANSACTION, invoke)),
            _ => {}
        }
        if wrote {
            self.hold(Mark::new(invoke.sent, response.revision, kind, invoke));
        }
    }
}

/// How an operation came to miss what a client already `knew`.
fn steps(knew: Mark, missed: Mark) -> AnomalyTable {
    let step = |mark: Mark, action: String| AnomalyRow { actor: mark.call.worker.to_string(), action, ..AnomalyRow::default() };
    let request = |mark: Mark| format!("a {}", mark.kind().0);
    let response = |mark: Mark| format!("gets revision {} from {}", mark.revision(), mark.call().member.name());
    let (caption, lowest) = if missed.wrote() {
        ("etcd gave a write a revision that a client had already seen.".to_owned(), knew.revision() + 1)
    } else {
        (format!("A client saw a revision, and afterwards {} returned an older one.", request(missed)), knew.revision())
    };
    let rows = vec![
        AnomalyRow { at_seconds: Some(seconds(knew.at)), ..step(knew, format!("{} for {}", response(knew), request(knew))) },
        AnomalyRow { at_seconds: Some(seconds(missed.at)), ..step(missed, format!("then sends {}", request(missed))) },
        AnomalyRow { remark: format!("should be at least {lowest}"), ..step(missed, response(missed)) },
    ];
    AnomalyTable { caption, actor_heading: ActorHeading::Client, rows, ..AnomalyTable::default() }
}

/// The index of an operation's kind.
fn kind_of(request: &Request, response: &Response) -> u64 {
    let has_failed = matches!(response.body, ResponseBody::Txn { succeeded: false, .. });
    match (request, response.wrote()) {
        (Request::Range(_), _) => 0,
        (Request::Txn(_), false) if has_failed && request.may_write() => FAILED_TRANSACTION,
        (Request::Txn(_), false) => TRANSACTION,
        (Request::Put(_), _) => 2,
        (Request::Delete(_), true) => 3,
        (Request::Txn(_), true) => 4,
        _ => 5,
    }
}

/// Why the revision of a response never existed, in a sentence.
pub(super) fn never_existed(last: Revision) -> String {
    format!("The last revision of the log and of every audited member is {last}: no such state ever existed.")
}
