//! Finds what a user's program did that is unsafe even though etcd kept its guarantees. These are warnings, not violations, because the
//! history shows only the program's requests and not what it meant by them.
//!
//! Each rule relates the requests of one process to each other and to the revision log. A warning needs a revision that shows the harm. For
//! example, a write without a compare is not reported if it overwrote nothing, and neither is a retry that was applied only once.
//!
//! Each rule also reports whether it could have raised its warning at all: the history may be incomplete, or the run may never have
//! provoked the mistake. See [`Unchecked`].

mod holdings;
mod lead_up;
mod lease_leak;
mod load_end;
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
mod watch_ahead;
mod watch_gap;
mod watch_lost;
mod watches;

use std::fmt;

use rustc_hash::{FxHashMap, FxHashSet};

use self::holdings::{Holdings, Moment};
use self::load_end::LoadEnd;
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
use self::watch_ahead::WatchesAhead;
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
use ticketcd_history::restore::Restore;
use ticketcd_history::watch::{WatchBatch, WatchBody, WatchEvent, WatchRole};
use ticketcd_history::{MemberIndex, Nanos, Revision};

/// The kinds of warning by name.
pub mod kinds {
    pub use super::lease_leak::KIND as LEASE_LEAK;
    pub use super::lost_update::KIND as LOST_UPDATE;
    pub use super::registration_lost::KIND as REGISTRATION_LOST;
    pub use super::repeated_write::KIND as APPLIED_TWICE;
    pub use super::stale_holder::KIND as STALE_HOLDER;
    pub use super::stalled::KIND as STALLED;
    pub use super::watch_ahead::KIND as WATCH_AHEAD;
    pub use super::watch_gap::{AFTER_LIST as LIST_WATCH_GAP, KIND as WATCH_GAP};
    pub use super::watch_lost::KIND as WATCH_LOST;
}

/// Every kind of warning.
pub static WARNINGS: [&AnomalyKind; 10] = [
    &lost_update::KIND,
    &repeated_write::KIND,
    &watch_gap::KIND,
    &watch_gap::AFTER_LIST,
    &stale_holder::KIND,
    &watch_lost::KIND,
    &registration_lost::KIND,
    &stalled::KIND,
    &watch_ahead::KIND,
    &lease_leak::KIND,
];

const SECOND: Nanos = 1_000_000_000;

/// The process id that the proxy records when it cannot find the process behind a connection.
const UNKNOWN_PROCESS: u32 = 0;

/// Tracks the requests of a program, and applies every warning rule to them.
#[derive(Default)]
pub struct Conduct {
    /// The instance that each process id belongs to.
    instances: FxHashMap<u32, Instance>,
    /// The process behind each worker and each watch stream that the proxy recorded.
    workers: FxHashMap<u32, Process>,
    streams: FxHashMap<u32, Process>,
    calls_in_flight: FxHashMap<CallId, Invoke>,
    /// Whether the proxy forwarded reads, writes or watches without recording them.
    has_unrecorded_requests: bool,
    has_unrecorded_leases: bool,
    has_named_instances: bool,
    /// Workers whose process was not found. They matter only once they may have written or have received a response.
    unknown_workers: FxHashSet<u32>,
    has_unknown_process: bool,
    /// The highest revision in a response to the program.
    newest_revision_seen: Revision,
    /// Set when the load has ended. What a program does while it shuts down says nothing about its liveness.
    load_over: Option<Moment>,
    /// The ids of the processes that were alive when the load ended, or `None` if the run was stopped early.
    running_at_load_end: Option<FxHashSet<u32>>,
    /// The revision of each process's last acknowledged write.
    last_writes: FxHashMap<Process, Revision>,
    versions: Versions,
    commits: Commits,
    reads: Reads,
    watches: Watches,
    holdings: Holdings,
    lost_updates: LostUpdates,
    repeated_writes: RepeatedWrites,
    watch_gaps: WatchGaps,
    watches_ahead: WatchesAhead,
    stale_holders: StaleHolders,
    lost_registrations: LostRegistrations,
    stalls: Stalls,
    warnings: Warnings,
}

/// What [`Conduct`] has found.
#[derive(Default)]
pub struct Conclusion {
    /// The warnings grouped by kind, with the earliest kind first.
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

/// Identifies a request of the program in a warning.
#[derive(Clone, Copy)]
struct ProgramCall {
    process: Process,
    id: CallId,
    member: MemberIndex,
    sent_at: Nanos,
}

impl ProgramCall {
    fn new(process: Process, invoke: &Invoke) -> Self {
        Self { process, id: invoke.id, member: invoke.member, sent_at: invoke.sent }
    }

    /// Formats the call as `call 5/12 to m2`.
    fn name(self) -> String {
        format!("call {}/{} to {}", self.id.worker, self.id.sequence, self.member.name())
    }
}

impl Conduct {
    /// Creates a tracker that counts the `accepted` warnings instead of reporting them.
    pub fn accepting(accepted: &[Acceptance]) -> Self {
        Self { warnings: Warnings::accepting(accepted), ..Self::default() }
    }

    /// Passes the next event of the history to the rules that need it.
    pub fn observe(&mut self, event: &Event) {
        match event {
            Event::Program(ProgramEvent { at, change }) => self.observe_program_change(*at, change),
            Event::Phase(PhaseBegan { phase: Phase::LoadOver, at }) => self.load_over = Some(Moment { at: *at, revision: self.log_end() }),
            Event::Fault(fault) => {
                self.stalls.observe_fault(fault);
                event.restore().into_iter().for_each(|restore| self.observe_restore(fault.at, restore));
            }
            Event::Invoke(invoke) => self.observe_request(invoke),
            Event::Return(returned) => self.observe_return(returned),
            Event::WatchOpened(opened) if opened.role == WatchRole::Client => {
                let Some(process) = self.streams.get(&opened.stream) else { return };
                self.watches.observe_opened(*process, opened);
            }
            Event::WatchBatch(batch) => self.observe_watch_batch(batch),
            Event::WatchClosed(closed) => self.watches.observe_closed(closed),
            _ => return,
        }
        self.lost_updates.check_committed_updates(&self.versions);
        self.watch_gaps.find_skipped_changes(&self.versions, &self.watches);
        self.watches_ahead.find_skipped_changes(&self.versions, &self.watches);
    }

    /// The events come from a [timeline](crate::core::restores::Timeline), so whatever the restore lost has not happened in them. A mistake
    /// among the lost writes is therefore not reported.
    fn observe_restore(&mut self, at: Nanos, restore: Restore) {
        self.versions.bump(restore);
        self.commits.bump(restore);
        // A process may have read a key again since, in a call that is lost.
        self.lost_updates.forget_reads();
        self.watch_gaps.forget_above(restore.kept);
        self.watches_ahead.observe_restore(at, restore);
    }

    /// Returns why the history is too incomplete to rule out any kind of warning, or `None` if it is complete.
    pub fn unchecked(&self) -> Option<Unchecked> {
        let reasons = [
            (self.has_unrecorded_requests, Unchecked::Unrecorded),
            (self.has_unknown_process, Unchecked::UnknownProcess),
            (self.workers.is_empty(), Unchecked::NoRequests),
            (self.newest_revision_seen > self.log_end(), Unchecked::LogEnds(self.log_end())),
        ];
        reasons.into_iter().find_map(|(applies, reason)| applies.then_some(reason))
    }

    /// Applies every rule to the complete history. Returns the warnings, and the kinds of warning that this run could not have raised.
    pub fn finish(mut self, faults: &[FaultWindow]) -> Conclusion {
        let Moment { at, revision: last_revision } = self.load_over.unwrap_or(Moment { at: 0, revision: self.log_end() });
        let swimlanes = swimlanes::build_swimlanes(&self.holdings, &self.watches, at);
        if self.has_unrecorded_requests {
            // An unrecorded request could excuse any process, so no warning is safe to raise.
            let not_checked = WARNINGS.iter().map(|kind| Unchecked::Unrecorded.for_warning(kind)).collect();
            return Conclusion { swimlanes, not_checked, ..Conclusion::default() };
        }
        self.holdings.find_repeated_unlocks(&self.commits);
        let incomplete = self.unchecked();
        let unrecorded_leases = self.has_unrecorded_leases.then_some(Unchecked::UnrecordedLeases);
        let stopped_early = self.running_at_load_end.is_none().then_some(Unchecked::StoppedEarly);
        let is_running = |process: &Process| self.running_at_load_end.as_ref().is_some_and(|running| running.contains(&process.id));
        let running: FxHashSet<Process> = self.workers.values().chain(self.streams.values()).copied().filter(is_running).collect();
        let load_end = LoadEnd { at, running: &running, faults, commits: &self.commits };
        let (watches, reads, holdings, versions, commits) = (&self.watches, &self.reads, &self.holdings, &self.versions, &self.commits);
        let warnings = &mut self.warnings;

        // Each rule adds its warnings to `warnings`, and returns the reason why it could not check this run, if there is one.
        // The liveness rules claim that a process never did something again, which only a complete history can show.
        let (watch_lost, registration_lost, stalled) = match incomplete.or(unrecorded_leases).or(stopped_early) {
            reason @ Some(_) => (reason, reason, reason),
            None => {
                let or_no_recovery = |rule_reason| prefer_run_reason(rule_reason, load_end.why_recovery_is_unchecked());
                let is_standby = |process| holdings.is_standby(process, watches, versions, Moment { at, revision: last_revision });
                (
                    or_no_recovery(LostWatches { watches, reads, holdings, versions, last_revision }.add_warnings(&load_end, warnings)),
                    or_no_recovery(self.lost_registrations.add_warnings(holdings, versions, &load_end, warnings)),
                    or_no_recovery(self.stalls.add_warnings(holdings, is_standby, &load_end, warnings)),
                )
            }
        };
        let watch_gap = self.watch_gaps.why_unchecked_after_break(watches);
        let list_watch_gap = self.watch_gaps.why_unchecked_after_list(watches);
        self.watch_gaps.add_warnings(watches, reads, commits, faults, warnings);
        let watch_ahead = self.watches_ahead.add_warnings(watches, reads, versions, &load_end, warnings);
        let stale_holder = unrecorded_leases
            .or_else(|| self.stale_holders.add_warnings(holdings, &self.repeated_writes, commits, last_revision, warnings));
        let lease_leak = unrecorded_leases.or(stopped_early).or_else(|| lease_leak::add_warnings(holdings, &load_end, warnings));
        let lost_update = self.lost_updates.add_warnings(versions, commits, warnings);
        let applied_twice = self.repeated_writes.add_warnings(versions, commits, warnings);

        // Faults are aimed at instances, so they may have missed a process that belongs to none.
        let has_outsider = self.has_named_instances && running.iter().any(|process| process.instance.is_none());
        let or_missed_by_faults = |rule_reason| prefer_run_reason(rule_reason, has_outsider.then_some(Unchecked::OutsideInstances));
        for (kind, reason) in [
            (&lost_update::KIND, lost_update),
            (&repeated_write::KIND, or_missed_by_faults(applied_twice)),
            (&watch_gap::KIND, or_missed_by_faults(watch_gap)),
            (&watch_gap::AFTER_LIST, list_watch_gap),
            (&stale_holder::KIND, or_missed_by_faults(stale_holder)),
            (&watch_lost::KIND, or_missed_by_faults(watch_lost)),
            (&registration_lost::KIND, or_missed_by_faults(registration_lost)),
            (&stalled::KIND, or_missed_by_faults(stalled)),
            (&watch_ahead::KIND, watch_ahead),
            (&lease_leak::KIND, lease_leak),
        ] {
            warnings.mark_unchecked(kind, incomplete.or(reason));
        }
        Conclusion { swimlanes, ..self.warnings.into_conclusion(faults) }
    }

    /// The newest revision of the log. A new cluster is already at revision 1, for which no event is delivered.
    fn log_end(&self) -> Revision {
        self.versions.newest().max(1)
    }

    fn process(&self, id: u32) -> Process {
        Process { instance: self.instances.get(&id).copied(), id }
    }

    /// Tracks what the proxy learnt about the program: which process is behind a connection, and what it could not record.
    fn observe_program_change(&mut self, at: Nanos, change: &ProgramChange) {
        match change {
            // ticketcd stops the program when the load is over, so a process that has just connected may be gone before it is looked up.
            ProgramChange::Worker { process: UNKNOWN_PROCESS, .. } | ProgramChange::WatchStream { process: UNKNOWN_PROCESS, .. }
                if self.load_over.is_some() => {}
            ProgramChange::Worker { worker, process: UNKNOWN_PROCESS } => drop(self.unknown_workers.insert(*worker)),
            ProgramChange::WatchStream { process: UNKNOWN_PROCESS, .. } => self.has_unknown_process = true,
            ProgramChange::Belongs { process, instance } => drop(self.instances.insert(*process, *instance)),
            ProgramChange::Worker { worker, process } => drop(self.workers.insert(*worker, self.process(*process))),
            ProgramChange::WatchStream { stream, process } => {
                self.lost_updates.observe_watch_stream(self.process(*process));
                self.streams.insert(*stream, self.process(*process));
            }
            ProgramChange::Unrecorded { method, .. } => {
                let hidden = unchecked::evidence_hidden_by(method);
                self.has_unrecorded_requests |= hidden == Some(Unchecked::Unrecorded);
                self.has_unrecorded_leases |= hidden == Some(Unchecked::UnrecordedLeases);
            }
            ProgramChange::Exited { .. } => self.lost_updates.observe_exit(None),
            ProgramChange::InstanceExited { instance, .. } => {
                self.has_named_instances = true;
                self.lost_updates.observe_exit(Some(*instance));
            }
            ProgramChange::Running { processes } => self.running_at_load_end = Some(processes.iter().copied().collect()),
            ProgramChange::Disconnected { process } if self.load_over.is_none() => {
                self.stalls.record_interruption(self.process(*process), at, None)
            }
            _ => {}
        }
    }

    /// Passes a request to the rules, and keeps it until it returns. Requests that are not the program's are ignored.
    fn observe_request(&mut self, invoke: &Invoke) {
        self.has_unknown_process |= invoke.request.may_write() && self.unknown_workers.contains(&invoke.id.worker);
        let Some(process) = self.workers.get(&invoke.id.worker) else { return };
        let call = ProgramCall::new(*process, invoke);
        self.lost_updates.observe_request(call, &invoke.request);
        self.holdings.observe_request(call.process, &invoke.request);
        if self.load_over.is_none() {
            self.lost_registrations.observe_request(call, &invoke.request);
        }
        self.calls_in_flight.insert(invoke.id, invoke.clone());
    }

    /// Joins the outcome of a call with its request, and passes both to the rules.
    fn observe_return(&mut self, returned: &Return) {
        self.has_unknown_process |= matches!(returned.outcome, CallOutcome::Ok(_)) && self.unknown_workers.contains(&returned.id.worker);
        if let CallOutcome::Ok(response) = &returned.outcome
            && response.wrote()
        {
            self.repeated_writes.mark_acknowledged(response.revision);
        }
        let Some(invoke) = self.calls_in_flight.remove(&returned.id) else { return };
        let Some(process) = self.workers.get(&invoke.id.worker) else { return };
        let call = ProgramCall::new(*process, &invoke);
        self.lost_updates.observe_return(call, &invoke.request, returned);
        self.repeated_writes.observe_return(call, &invoke.request, returned);
        if self.holdings.has_lock_attempts() {
            self.stale_holders.observe_return(call, &invoke.request, &returned.outcome);
            if let (Request::Delete(delete), CallOutcome::Unknown { .. }) = (&invoke.request, &returned.outcome) {
                self.holdings.observe_unanswered_delete(&delete.key, call);
            }
        }
        if self.load_over.is_none() {
            self.stalls.observe_return(call, &invoke.request, returned);
        }
        if let CallOutcome::Ok(response) = &returned.outcome {
            self.observe_response(call, returned.done, &invoke.request, response);
        }
    }

    /// Records what a successful call wrote and read.
    fn observe_response(&mut self, call: ProgramCall, done: Nanos, request: &Request, response: &Response) {
        self.newest_revision_seen = self.newest_revision_seen.max(response.revision);
        self.watches_ahead.observe_revision(call.process, response.revision);
        self.holdings.observe_response(call, done, request, response);
        if response.wrote() {
            self.last_writes.insert(call.process, response.revision);
            self.commits.set_author(response.revision, call.process);
        }
        // A compare also tells the process about the state of its keys, so it counts as a read.
        for compare in if let Request::Txn(txn) = request { txn.compares.as_slice() } else { &[] } {
            self.reads.record(&compare.key, &compare.range_end, Read { call, revision: response.revision, is_list: false });
        }
        for RangeRead { range, found, revision } in ranges_read(request, response) {
            self.lost_updates.observe_read(call, range, found);
            self.reads.record(&range.key, &range.range_end, Read { call, revision, is_list: !found.more });
        }
    }

    /// Handles a message of one of the program's watches. Events of any other watch come from a collector, and extend the log.
    fn observe_watch_batch(&mut self, batch: &WatchBatch) {
        let process = self.watches.owner(batch.subscription);
        if let Some(process) = process {
            self.newest_revision_seen = self.newest_revision_seen.max(batch.revision);
            if let Some(created) = self.watches.observe_batch(batch)
                && !self.watches_ahead.observe_new_watch(created, &self.watches, batch.revision)
            {
                self.watch_gaps.observe_new_watch(created, &self.watches, &self.reads, self.last_writes.get(&process).copied());
            }
            if batch.body != WatchBody::Created {
                self.watches_ahead.observe_revision(process, batch.revision);
            }
        }
        let WatchBody::Events(events) = &batch.body else { return };
        match process {
            Some(process) => events.iter().for_each(|event| self.lost_updates.mark_as_seen(process, &event.kv)),
            None => self.extend_log(batch.at, events),
        }
    }

    /// Appends the revisions among `events` that directly follow the log, and skips the others. Each revision is thus taken from the first
    /// collector that delivers it, and the log ends at its first gap.
    fn extend_log(&mut self, at: Nanos, events: &[WatchEvent]) {
        for events in events.chunk_by(|one, next| one.kv.mod_revision == next.kv.mod_revision) {
            let revision = events[0].kv.mod_revision;
            if revision == self.log_end() + 1 {
                let at = self.commits.append(at);
                self.versions.apply(revision, events, false);
                self.repeated_writes.observe_revision(revision, events);
                // The run revokes every lease after the load, which must not look as if a process had lost its lock.
                if self.load_over.is_none() {
                    events.iter().for_each(|event| self.holdings.apply_event(at, event));
                }
            }
        }
    }
}

/// Chooses which reason to report for an unchecked warning. A problem with the whole run takes precedence over the rule's own reason,
/// unless the rule does not apply to this program anyway.
fn prefer_run_reason(rule_reason: Option<Unchecked>, run_reason: Option<Unchecked>) -> Option<Unchecked> {
    rule_reason.filter(|reason| reason.cause() == NotCheckedCause::NotApplicable).or(run_reason).or(rule_reason)
}

struct RangeRead<'call> {
    range: &'call Range,
    found: &'call RangeResponse,
    /// The revision at which the keys were read.
    revision: Revision,
}

/// The ranges that a call read, directly or inside a transaction. A count shows no keys, so it is left out.
fn ranges_read<'call>(request: &'call Request, response: &'call Response) -> Vec<RangeRead<'call>> {
    let read = |range: &'call Range, found: &'call RangeResponse| {
        let revision = if range.revision > 0 { range.revision } else { response.revision };
        (!range.count_only).then_some(RangeRead { range, found, revision })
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
