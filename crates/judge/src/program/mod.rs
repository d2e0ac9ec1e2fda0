//! What a user's program did that is unsafe although etcd kept its guarantees. These are warnings: the record shows requests, not
//! what the program meant by them.
//!
//! Each rule relates the requests of one process to each other and to the log of revisions. A warning needs a revision that shows the
//! harm: an unguarded write that overwrote nothing, a retry that was applied once and a gap without a change are not reported.
//!
//! Each rule also relies on what a process did *not* do. Where the record cannot show that, the result says so: see [`Unchecked`].

mod lost_update;
mod repeated_write;
#[cfg(test)]
mod tests;
mod watch_gap;

use std::fmt;

use rustc_hash::FxHashMap;

use self::lost_update::LostUpdates;
use self::repeated_write::RepeatedWrites;
use self::watch_gap::WatchGaps;
use crate::core::anomalies::Anomalies;
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::check::FaultWindow;
use crate::core::key_space::Versions;
use crate::core::verdict::AnomalyGroup;
use ticketcd_history::call::{CallId, CallOutcome, Invoke, Return};
use ticketcd_history::event::Event;
use ticketcd_history::program::{ProgramChange, ProgramEvent};
use ticketcd_history::request::{Answer, AnswerBody, Range, RangeAnswer, Request, TxnAnswerBody, TxnOp, carried_out};
use ticketcd_history::watch::{WatchBatch, WatchBody, WatchEvent, WatchOpened, WatchRole};
use ticketcd_history::{MemberIndex, Nanos, Revision};

/// Every kind of warning.
pub static WARNINGS: [&AnomalyKind; 3] = [&lost_update::KIND, &repeated_write::KIND, &watch_gap::KIND];

/// Recorded in place of a process that was not found.
const UNKNOWN_PROCESS: u32 = 0;

/// The gRPC services whose requests the rules relate.
const SERVICES: [&str; 2] = ["etcdserverpb.KV/", "etcdserverpb.Watch/"];

/// Why a program may have done something unsafe without a warning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unchecked {
    /// What is missing may excuse any process, so there is no warning at all.
    Unrecorded,
    /// Requests of an unknown process are left out: taken as one process, several would have seen each other's writes.
    UnknownProcess,
    NoRequests,
    /// The program has seen a later revision than this one, at which the log ends.
    LogEnds(Revision),
}

impl fmt::Display for Unchecked {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unrecorded => formatter.write_str("the proxy could not record some reads, writes or watch events"),
            Self::UnknownProcess => formatter.write_str("the process behind a connection was not found (on macOS this needs lsof)"),
            Self::NoRequests => formatter.write_str("no request was recorded"),
            Self::LogEnds(revision) => write!(formatter, "the log of revisions is incomplete after revision {revision}"),
        }
    }
}

/// Follows the requests of a program.
#[derive(Default)]
pub struct Conduct {
    /// The process of each worker, stream and watch of the program.
    workers: FxHashMap<u32, u32>,
    streams: FxHashMap<u32, u32>,
    watches: FxHashMap<u32, u32>,
    /// Watches that etcd has not created yet. One that it never creates cannot break.
    unconfirmed: FxHashMap<u32, WatchOpened>,
    open: FxHashMap<CallId, Invoke>,
    has_unrecorded: bool,
    has_unknown_process: bool,
    /// The highest revision in a response to the program.
    newest_seen: Revision,
    versions: Versions,
    lost_updates: LostUpdates,
    repeated_writes: RepeatedWrites,
    watch_gaps: WatchGaps,
    warnings: Anomalies,
}

/// A request of the program, as a warning names it.
#[derive(Clone, Copy)]
struct Sent {
    process: u32,
    id: CallId,
    member: MemberIndex,
    at: Nanos,
}

impl Sent {
    fn new(process: u32, invoke: &Invoke) -> Self {
        Self { process, id: invoke.id, member: invoke.member, at: invoke.sent }
    }

    /// `call 5/12 to m2`.
    fn name(self) -> String {
        format!("call {}/{} to {}", self.id.worker, self.id.sequence, self.member.name())
    }
}

impl Conduct {
    pub fn observe(&mut self, event: &Event) {
        match event {
            Event::Program(ProgramEvent { change, .. }) => self.note(change),
            Event::Invoke(invoke) => {
                let Some(process) = self.workers.get(&invoke.id.worker) else { return };
                self.lost_updates.sent(Sent::new(*process, invoke), &invoke.request);
                self.open.insert(invoke.id, invoke.clone());
            }
            Event::Return(returned) => self.returned(returned),
            Event::WatchOpened(opened) if opened.role == WatchRole::Client => {
                let Some(process) = self.streams.get(&opened.stream) else { return };
                self.watches.insert(opened.subscription, *process);
                self.unconfirmed.insert(opened.subscription, opened.clone());
            }
            Event::WatchBatch(batch) => self.delivered(batch),
            Event::WatchClosed(closed) => {
                self.watches.remove(&closed.subscription);
                self.unconfirmed.remove(&closed.subscription);
                self.watch_gaps.closed(closed);
            }
            _ => return,
        }
        self.lost_updates.judge(&self.versions, &mut self.warnings);
        self.watch_gaps.judge(&self.versions);
    }

    /// Why the warnings are incomplete, if they are.
    pub fn unchecked(&self) -> Option<Unchecked> {
        let reasons = [
            (self.has_unrecorded, Unchecked::Unrecorded),
            (self.has_unknown_process, Unchecked::UnknownProcess),
            (self.workers.is_empty(), Unchecked::NoRequests),
            (self.newest_seen > self.log_end(), Unchecked::LogEnds(self.log_end())),
        ];
        reasons.into_iter().find_map(|(applies, reason)| applies.then_some(reason))
    }

    /// The warnings by kind, the earliest first.
    pub fn finish(mut self, faults: &[FaultWindow]) -> Vec<AnomalyGroup> {
        if self.has_unrecorded {
            return Vec::new();
        }
        self.repeated_writes.finish(&mut self.warnings);
        self.watch_gaps.finish(&mut self.warnings);
        self.warnings.into_warnings(faults)
    }

    /// A new cluster is at revision 1, which has no event.
    fn log_end(&self) -> Revision {
        self.versions.newest().max(1)
    }

    fn note(&mut self, change: &ProgramChange) {
        match change {
            ProgramChange::Worker { process: UNKNOWN_PROCESS, .. } | ProgramChange::WatchStream { process: UNKNOWN_PROCESS, .. } => {
                self.has_unknown_process = true;
            }
            ProgramChange::Worker { worker, process } => drop(self.workers.insert(*worker, *process)),
            ProgramChange::WatchStream { stream, process } => drop(self.streams.insert(*stream, *process)),
            ProgramChange::Unrecorded { method, .. } => self.has_unrecorded |= SERVICES.iter().any(|service| method.starts_with(service)),
            ProgramChange::Started { .. } | ProgramChange::Exited { .. } => {}
        }
    }

    fn returned(&mut self, returned: &Return) {
        if let CallOutcome::Ok(answer) = &returned.outcome
            && answer.wrote()
        {
            self.repeated_writes.acknowledged(answer.revision);
        }
        let Some(invoke) = self.open.remove(&returned.id) else { return };
        let Some(process) = self.workers.get(&invoke.id.worker) else { return };
        let call = Sent::new(*process, &invoke);
        self.lost_updates.returned(call, &invoke.request, returned);
        self.repeated_writes.returned(call, &invoke.request, returned);
        let CallOutcome::Ok(answer) = &returned.outcome else { return };
        self.newest_seen = self.newest_seen.max(answer.revision);
        for (range, found, revision) in reads(&invoke.request, answer) {
            self.lost_updates.read(call, returned.done, range, found);
            self.watch_gaps.read(call.process, range, revision);
        }
    }

    fn delivered(&mut self, batch: &WatchBatch) {
        let process = self.watches.get(&batch.subscription).copied();
        if let Some(process) = process {
            self.newest_seen = self.newest_seen.max(batch.revision);
            if batch.body == WatchBody::Created
                && let Some(opened) = self.unconfirmed.remove(&batch.subscription)
            {
                self.watch_gaps.opened(process, &opened);
            }
            self.watch_gaps.received(batch);
        }
        let WatchBody::Events(events) = &batch.body else { return };
        match process {
            Some(process) => events.iter().for_each(|event| self.lost_updates.notified(process, &event.kv)),
            None => self.collected(events),
        }
    }

    /// Takes each revision from the first collector that delivers it. After a gap in the log nothing is judged.
    fn collected(&mut self, events: &[WatchEvent]) {
        for events in events.chunk_by(|one, next| one.kv.mod_revision == next.kv.mod_revision) {
            let revision = events[0].kv.mod_revision;
            if revision == self.log_end() + 1 {
                self.versions.apply(revision, events, false);
                self.repeated_writes.committed(revision, events);
            }
        }
    }
}

/// The ranges that a call read the keys of, each with its answer and the revision that it shows.
fn reads<'call>(request: &'call Request, answer: &'call Answer) -> Vec<(&'call Range, &'call RangeAnswer, Revision)> {
    let read = |range: &'call Range, found: &'call RangeAnswer| {
        (!range.count_only).then_some((range, found, if range.revision > 0 { range.revision } else { answer.revision }))
    };
    match (request, &answer.body) {
        (Request::Range(range), AnswerBody::Range(found)) => Vec::from_iter(read(range, found)),
        (Request::Txn(txn), AnswerBody::Txn { succeeded, responses }) => carried_out(txn, *succeeded, responses)
            .filter_map(|(operation, response)| match (operation, &response.body) {
                (TxnOp::Range(range), TxnAnswerBody::Range(found)) => read(range, found),
                _ => None,
            })
            .collect(),
        _ => Vec::new(),
    }
}
