//! What a user's program did that is unsafe although etcd kept its guarantees. These are warnings: the record shows requests, not
//! what the program meant by them.
//!
//! Each rule relates the requests of one process to each other and to the log of revisions. A warning needs a revision that shows the
//! harm: an unguarded write that overwrote nothing, a retry that was applied once and a gap without a change are not reported.
//!
//! Each rule also says whether it could have raised its warning at all: the record may be incomplete, or the situation that the rule is
//! about may never have arisen. See [`Unchecked`].

mod ending;
mod holdings;
mod lost_update;
mod reads;
mod registration_lost;
mod repeated_write;
mod stale_holder;
mod stalled;
mod steps;
pub mod swimlanes;
#[cfg(test)]
mod tests;
mod unchecked;
mod warnings;
mod watch_gap;
mod watch_lost;
mod watches;

use std::fmt;

use rustc_hash::{FxHashMap, FxHashSet};

use self::ending::Ending;
use self::holdings::Holdings;
use self::lost_update::LostUpdates;
use self::reads::{Read, Reads};
use self::registration_lost::LostRegistrations;
use self::repeated_write::RepeatedWrites;
use self::stale_holder::StaleHolders;
use self::stalled::Stalls;
use self::steps::Commits;
use self::swimlanes::Swimlane;
pub use self::unchecked::{NotChecked, NotCheckedCause, Unchecked};
pub use self::warnings::Acceptance;
use self::warnings::Warnings;
use self::watch_gap::WatchGaps;
use self::watch_lost::LostWatches;
use self::watches::Watches;
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::check::FaultWindow;
use crate::core::key_space::Versions;
use crate::core::verdict::AnomalyGroup;
use ticketcd_history::call::{CallId, CallOutcome, Invoke, Return};
use ticketcd_history::event::{Event, Phase, PhaseBegan};
use ticketcd_history::program::{Instance, ProgramChange, ProgramEvent};
use ticketcd_history::request::{Range, RangeResponse, Request, Response, ResponseBody, ResponseOp, TxnOp, executed};
use ticketcd_history::watch::{WatchBatch, WatchBody, WatchEvent, WatchRole};
use ticketcd_history::{MemberIndex, Nanos, Revision};

/// Every kind of warning.
pub static WARNINGS: [&AnomalyKind; 8] = [
    &lost_update::KIND,
    &repeated_write::KIND,
    &watch_gap::KIND,
    &watch_gap::AFTER_LIST,
    &stale_holder::KIND,
    &watch_lost::KIND,
    &registration_lost::KIND,
    &stalled::KIND,
];

const SECOND: Nanos = 1_000_000_000;

/// Recorded in place of a process that was not found.
const UNKNOWN_PROCESS: u32 = 0;

/// Follows the requests of a program.
#[derive(Default)]
pub struct Conduct {
    instances: FxHashMap<u32, Instance>,
    /// The process of each worker and stream of the program.
    workers: FxHashMap<u32, Process>,
    streams: FxHashMap<u32, Process>,
    open: FxHashMap<CallId, Invoke>,
    has_unrecorded: bool,
    has_unrecorded_leases: bool,
    has_named_instances: bool,
    /// Workers of a process that was not found. That matters once one of them has written, or has got a response.
    unknown_workers: FxHashSet<u32>,
    has_unknown_process: bool,
    /// The highest revision in a response to the program.
    newest_seen: Revision,
    /// When the load ended, and the newest revision then. What a program does as it shuts down shows nothing about its liveness.
    load_over: Option<(Nanos, Revision)>,
    /// The processes that were alive then; none if the run was stopped early.
    running: Option<FxHashSet<u32>>,
    /// The last revision that each process was acknowledged.
    last_writes: FxHashMap<Process, Revision>,
    versions: Versions,
    commits: Commits,
    reads: Reads,
    watches: Watches,
    holdings: Holdings,
    lost_updates: LostUpdates,
    repeated_writes: RepeatedWrites,
    watch_gaps: WatchGaps,
    stale_holders: StaleHolders,
    lost_registrations: LostRegistrations,
    stalls: Stalls,
    warnings: Warnings,
}

/// What [`Conduct`] has found.
#[derive(Default)]
pub struct Conclusion {
    /// By kind, the earliest first.
    pub warnings: Vec<AnomalyGroup>,
    /// Each acceptance, and how many warnings it covered.
    pub accepted: Vec<(Acceptance, u64)>,
    /// The kinds that could not have been raised.
    pub not_checked: Vec<NotChecked>,
    pub swimlanes: Vec<Swimlane>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Process {
    instance: Option<Instance>,
    id: u32,
}

impl fmt::Display for Process {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.instance {
            Some(instance) => write!(formatter, "{} (process {})", instance.name(), self.id),
            None => write!(formatter, "process {}", self.id),
        }
    }
}

/// A request of the program, as a warning names it.
#[derive(Clone, Copy)]
struct Sent {
    process: Process,
    id: CallId,
    member: MemberIndex,
    at: Nanos,
}

impl Sent {
    fn new(process: Process, invoke: &Invoke) -> Self {
        Self { process, id: invoke.id, member: invoke.member, at: invoke.sent }
    }

    /// `call 5/12 to m2`.
    fn name(self) -> String {
        format!("call {}/{} to {}", self.id.worker, self.id.sequence, self.member.name())
    }
}

impl Conduct {
    pub fn accepting(accepted: &[Acceptance]) -> Self {
        Self { warnings: Warnings::accepting(accepted), ..Self::default() }
    }

    pub fn observe(&mut self, event: &Event) {
        match event {
            Event::Program(ProgramEvent { at, change }) => self.note(*at, change),
            Event::Phase(PhaseBegan { phase: Phase::LoadOver, at }) => self.load_over = Some((*at, self.log_end())),
            Event::Fault(fault) => self.stalls.fault(fault),
            Event::Invoke(invoke) => self.invoked(invoke),
            Event::Return(returned) => self.returned(returned),
            Event::WatchOpened(opened) if opened.role == WatchRole::Client => {
                let Some(process) = self.streams.get(&opened.stream) else { return };
                self.watches.opened(*process, opened);
            }
            Event::WatchBatch(batch) => self.delivered(batch),
            Event::WatchClosed(closed) => self.watches.closed(closed),
            _ => return,
        }
        self.lost_updates.judge(&self.versions);
        self.watch_gaps.judge(&self.versions, &self.watches);
    }

    /// Why the record is too incomplete to rule out any kind of warning, if it is.
    pub fn unchecked(&self) -> Option<Unchecked> {
        let reasons = [
            (self.has_unrecorded, Unchecked::Unrecorded),
            (self.has_unknown_process, Unchecked::UnknownProcess),
            (self.workers.is_empty(), Unchecked::NoRequests),
            (self.newest_seen > self.log_end(), Unchecked::LogEnds(self.log_end())),
        ];
        reasons.into_iter().find_map(|(applies, reason)| applies.then_some(reason))
    }

    pub fn finish(mut self, faults: &[FaultWindow]) -> Conclusion {
        let (at, last_revision) = self.load_over.unwrap_or((0, self.log_end()));
        let swimlanes = swimlanes::swimlanes(&self.holdings, &self.watches, at);
        if self.has_unrecorded {
            let not_checked = WARNINGS.iter().map(|kind| Unchecked::Unrecorded.for_warning(kind)).collect();
            return Conclusion { swimlanes, not_checked, ..Conclusion::default() };
        }
        let incomplete = self.unchecked();
        let unrecorded_leases = self.has_unrecorded_leases.then_some(Unchecked::UnrecordedLeases);
        let is_running = |process: &Process| self.running.as_ref().is_some_and(|running| running.contains(&process.id));
        let running: FxHashSet<Process> = self.workers.values().chain(self.streams.values()).copied().filter(is_running).collect();
        let ending = Ending { at, running: &running, faults, commits: &self.commits };
        let (watches, reads, holdings, versions, commits) = (&self.watches, &self.reads, &self.holdings, &self.versions, &self.commits);
        let warnings = &mut self.warnings;

        // What a process never did again shows only in a whole record.
        let mut liveness = [incomplete.or(unrecorded_leases).or(self.running.is_none().then_some(Unchecked::StoppedEarly)); 3];
        if liveness[0].is_none() {
            let is_waiting = |process| holdings.waits_for_key(process, watches, versions, last_revision, at);
            liveness = [
                LostWatches { watches, reads, holdings, versions, last_revision }.judge(&ending, warnings),
                self.lost_registrations.judge(holdings, versions, &ending, warnings),
                self.stalls.judge(holdings, is_waiting, &ending, warnings),
            ]
            .map(|own| unless_not_applicable(own, ending.hindrance()));
        }
        let [watch_lost, registration_lost, stalled] = liveness;
        let (watch_gap, list_watch_gap) = self.watch_gaps.finish(watches, reads, commits, warnings);
        let stale_holder = match unrecorded_leases {
            None => self.stale_holders.finish(holdings, &self.repeated_writes, commits, last_revision, warnings),
            reason => reason,
        };
        let lost_update = self.lost_updates.finish(versions, commits, warnings);
        let applied_twice = self.repeated_writes.finish(versions, commits, warnings);

        let has_outsider = self.has_named_instances && running.iter().any(|process| process.instance.is_none());
        let provoked_by_faults = |own| unless_not_applicable(own, has_outsider.then_some(Unchecked::OutsideInstances));
        for (kind, reason) in [
            (&lost_update::KIND, lost_update),
            (&repeated_write::KIND, provoked_by_faults(applied_twice)),
            (&watch_gap::KIND, provoked_by_faults(watch_gap)),
            (&watch_gap::AFTER_LIST, list_watch_gap),
            (&stale_holder::KIND, provoked_by_faults(stale_holder)),
            (&watch_lost::KIND, provoked_by_faults(watch_lost)),
            (&registration_lost::KIND, provoked_by_faults(registration_lost)),
            (&stalled::KIND, provoked_by_faults(stalled)),
        ] {
            warnings.note_unchecked(kind, incomplete.or(reason));
        }
        let (warnings, accepted, not_checked) = self.warnings.finish(faults);
        Conclusion { warnings, accepted, not_checked, swimlanes }
    }

    /// A new cluster is at revision 1, which has no event.
    fn log_end(&self) -> Revision {
        self.versions.newest().max(1)
    }

    fn process(&self, id: u32) -> Process {
        Process { instance: self.instances.get(&id).copied(), id }
    }

    fn note(&mut self, at: Nanos, change: &ProgramChange) {
        match change {
            ProgramChange::Worker { worker, process: UNKNOWN_PROCESS } => drop(self.unknown_workers.insert(*worker)),
            ProgramChange::WatchStream { process: UNKNOWN_PROCESS, .. } => self.has_unknown_process = true,
            ProgramChange::Belongs { process, instance } => drop(self.instances.insert(*process, *instance)),
            ProgramChange::Worker { worker, process } => drop(self.workers.insert(*worker, self.process(*process))),
            ProgramChange::WatchStream { stream, process } => drop(self.streams.insert(*stream, self.process(*process))),
            ProgramChange::Unrecorded { method, .. } => {
                let hidden = unchecked::hidden_by(method);
                self.has_unrecorded |= hidden == Some(Unchecked::Unrecorded);
                self.has_unrecorded_leases |= hidden == Some(Unchecked::UnrecordedLeases);
            }
            ProgramChange::InstanceExited { .. } => self.has_named_instances = true,
            ProgramChange::Running { processes } => self.running = Some(processes.iter().copied().collect()),
            ProgramChange::Disconnected { process } if self.load_over.is_none() => self.stalls.hit(self.process(*process), at, None),
            _ => {}
        }
    }

    fn invoked(&mut self, invoke: &Invoke) {
        self.has_unknown_process |= invoke.request.may_write() && self.unknown_workers.contains(&invoke.id.worker);
        let Some(process) = self.workers.get(&invoke.id.worker) else { return };
        let call = Sent::new(*process, invoke);
        self.lost_updates.sent(call, &invoke.request);
        self.holdings.sent(call.process, &invoke.request);
        if self.load_over.is_none() {
            self.lost_registrations.sent(call, &invoke.request);
        }
        self.open.insert(invoke.id, invoke.clone());
    }

    fn returned(&mut self, returned: &Return) {
        self.has_unknown_process |= matches!(returned.outcome, CallOutcome::Ok(_)) && self.unknown_workers.contains(&returned.id.worker);
        if let CallOutcome::Ok(response) = &returned.outcome
            && response.wrote()
        {
            self.repeated_writes.acknowledged(response.revision);
        }
        let Some(invoke) = self.open.remove(&returned.id) else { return };
        let Some(process) = self.workers.get(&invoke.id.worker) else { return };
        let call = Sent::new(*process, &invoke);
        self.lost_updates.returned(call, &invoke.request, returned);
        self.repeated_writes.returned(call, &invoke.request, returned);
        if self.holdings.has_contest() {
            self.stale_holders.returned(call, &invoke.request, &returned.outcome);
        }
        if self.load_over.is_none() {
            self.stalls.returned(call, &invoke.request, returned);
        }
        if let CallOutcome::Ok(response) = &returned.outcome {
            self.responded(call, returned.done, &invoke.request, response);
        }
    }

    fn responded(&mut self, call: Sent, done: Nanos, request: &Request, response: &Response) {
        self.newest_seen = self.newest_seen.max(response.revision);
        self.holdings.responded(call, done, request, response);
        if response.wrote() {
            self.last_writes.insert(call.process, response.revision);
            self.commits.acknowledge(response.revision, call.process);
        }
        for compare in if let Request::Txn(txn) = request { txn.compares.as_slice() } else { &[] } {
            self.reads.note(&compare.key, &compare.range_end, Read { call, revision: response.revision, is_list: false });
        }
        for (range, found, revision) in reads(request, response) {
            self.lost_updates.read(call, range, found);
            self.reads.note(&range.key, &range.range_end, Read { call, revision, is_list: !found.more });
        }
    }

    fn delivered(&mut self, batch: &WatchBatch) {
        let process = self.watches.owner(batch.subscription);
        if let Some(process) = process {
            self.newest_seen = self.newest_seen.max(batch.revision);
            if let Some(created) = self.watches.received(batch) {
                self.watch_gaps.created(created, &self.watches, &self.reads, self.last_writes.get(&process).copied());
            }
        }
        let WatchBody::Events(events) = &batch.body else { return };
        match process {
            Some(process) => events.iter().for_each(|event| self.lost_updates.notified(process, &event.kv)),
            None => self.collected(batch.at, events),
        }
    }

    /// Takes each revision from the first collector that delivers it. After a gap in the log nothing is judged.
    fn collected(&mut self, at: Nanos, events: &[WatchEvent]) {
        for events in events.chunk_by(|one, next| one.kv.mod_revision == next.kv.mod_revision) {
            let revision = events[0].kv.mod_revision;
            if revision == self.log_end() + 1 {
                let at = self.commits.append(at);
                self.versions.apply(revision, events, false);
                self.repeated_writes.committed(revision, events);
                // Who held what is judged as of the end of the load, and the run revokes every lease afterwards.
                if self.load_over.is_none() {
                    events.iter().for_each(|event| self.holdings.committed(at, event));
                }
            }
        }
    }
}

/// An obstacle in the run takes precedence over a rule's own reason, unless the rule does not apply to the program anyway.
fn unless_not_applicable(own: Option<Unchecked>, hindrance: Option<Unchecked>) -> Option<Unchecked> {
    own.filter(|own| own.cause() == NotCheckedCause::NotApplicable).or(hindrance).or(own)
}

/// The ranges that a call read the keys of, each with its response and the revision that it shows.
fn reads<'call>(request: &'call Request, response: &'call Response) -> Vec<(&'call Range, &'call RangeResponse, Revision)> {
    let read = |range: &'call Range, found: &'call RangeResponse| {
        (!range.count_only).then_some((range, found, if range.revision > 0 { range.revision } else { response.revision }))
    };
    match (request, &response.body) {
        (Request::Range(range), ResponseBody::Range(found)) => Vec::from_iter(read(range, found)),
        (Request::Txn(txn), ResponseBody::Txn { succeeded, responses }) => executed(txn, *succeeded, responses)
            .filter_map(|(operation, result)| match (operation, &result.body) {
                (TxnOp::Range(range), ResponseOp::Range(found)) => read(range, found),
                _ => None,
            })
            .collect(),
        _ => Vec::new(),
    }
}

#[deprecated(note = "renamed to `swimlanes`")]
pub mod lanes {
    pub use super::swimlanes::*;
}
