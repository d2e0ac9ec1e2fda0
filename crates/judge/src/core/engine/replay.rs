//! Derives what the checks need from the raw events. It pairs requests with their responses, merges the revision log, and tracks the faults
//! and the highest revision that the cluster is known to have reached.

use rustc_hash::FxHashMap;

use super::batch::{CallRequest, EntryEvents, Events, Fact, Implied, LogEntry};
use super::call_ids::CallIds;
use super::follow_on::Triggers;
use crate::core::audits::{MemberSet, member_bit};
use crate::core::check::{FaultWindow, View};
use crate::core::revision_log::{Offer, RevisionLog};
use crate::explain::fault_name;
use ticketcd_history::Revision;
use ticketcd_history::call::{CallId, CallOutcome, Invoke, Return};
use ticketcd_history::event::{Event, FaultEvent, FaultStage};
use ticketcd_history::fault::{DiskChange, FaultAction};
use ticketcd_history::integrity::RecordFlaw;
use ticketcd_history::names::FaultKind;
use ticketcd_history::request::Request;
use ticketcd_history::watch::{WatchBatch, WatchBody};

/// What is known about the history so far.
#[derive(Default)]
pub(super) struct ReplayState {
    pub(super) events: u64,
    /// The requests without a response.
    open_calls: FxHashMap<CallId, CallRequest>,
    pub(super) call_ids: CallIds,
    pub(super) lost_drivers: Vec<RecordFlaw>,
    pub(super) log: RevisionLog,
    /// Interprets each revision for the checks that need more than its events, such as the shop's checks.
    view: Option<Box<dyn View>>,
    /// The kind of each planned fault, and whether etcd promises to survive it.
    planned: FxHashMap<u32, (FaultKind, bool)>,
    /// The faults so far, in the order they were injected.
    pub(super) faults: Vec<FaultWindow>,
    pub(super) triggers: Triggers,
    /// Whether the record has its last event.
    pub(super) complete: bool,
    /// The highest revision of an acknowledged write.
    acknowledged: Revision,
    /// The highest revision that a member had when it was audited.
    pub(super) audited: Revision,
    /// The members that were audited.
    pub(super) audited_members: MemberSet,
    /// Whether a call ended after the first audit.
    pub(super) was_used_after_audit: bool,
}

impl ReplayState {
    pub(super) fn new(view: Option<Box<dyn View>>) -> Self {
        Self { view, ..Self::default() }
    }

    /// Processes the next batch of events, and appends the facts that it derives for the checks to `implied`.
    pub(super) fn process(&mut self, events: Events<'_>, implied: &mut Vec<Implied>) {
        for (index, event) in events.as_slice().iter().enumerate() {
            self.events += 1;
            let mut imply = |fact| implied.push(Implied { event_index: index, fact });
            // Two thirds of all events are requests and responses, which checks observe as calls.
            let is_traffic = matches!(event, Event::Invoke(_) | Event::Return(_));
            if !is_traffic || matches!(event, Event::Invoke(Invoke { request: Request::Compact(_), .. })) {
                imply(Fact::Event);
                self.triggers.observe(event);
            } else if matches!(event, Event::Invoke(Invoke { request: request @ Request::Txn(_), .. }) if request.may_write()) {
                imply(Fact::Event);
            }
            match event {
                Event::Invoke(invoke) => {
                    self.call_ids.observe_request(invoke);
                    self.open_calls.insert(invoke.id, CallRequest::Current(index));
                }
                Event::Return(returned) => match self.open_calls.remove(&returned.id) {
                    Some(request) => {
                        self.observe_return(returned);
                        if let Some(error) = returned.outcome.api_error()
                            && let Some(invoke) = request.invoke(events.as_slice())
                        {
                            self.triggers.rejected(invoke, error);
                        }
                        imply(Fact::Call(request));
                    }
                    None => self.call_ids.observe_unmatched_response(returned.id),
                },
                Event::WorkerClosed(closed) => self.call_ids.observe_worker_closed(closed),
                Event::WatchOpened(opened) => {
                    let begins_key_space = self.log.observe_watch_opened(opened);
                    if begins_key_space {
                        imply(Fact::KeySpaceStart);
                    }
                }
                Event::WatchBatch(batch) => self.observe_watch_batch(batch, &mut imply),
                Event::Fault(fault) => {
                    self.observe_fault(fault);
                    if let Some(restore) = event.restore().filter(|restore| restore.is_bumped()) {
                        // The bump compacts everything, so no missing revision can come any more.
                        self.release_held_revisions(true, &mut imply);
                        self.log.bump(restore);
                    }
                }
                Event::AuditPage(page) => self.log.observe_audit_page(page),
                Event::AuditClosed(closed) => {
                    self.log.observe_audit_end(closed);
                    if let Ok(facts) = &closed.outcome {
                        self.audited = self.audited.max(facts.after.revision);
                        self.audited_members |= member_bit(closed.member);
                    }
                }
                Event::QueryClosed(query) => self.call_ids.mark_as_load_worker(query.worker),
                Event::Invalid(_) => self.call_ids.mark_run_abandoned(),
                Event::DriverLost(lost) => {
                    self.call_ids.mark_run_abandoned();
                    self.lost_drivers.push(RecordFlaw::DriverLost { driver: lost.driver.name(), cause: lost.cause });
                }
                Event::Ended(_) => {
                    self.call_ids.check_workers_closed();
                    self.complete = true;
                }
                _ => {}
            }
        }
        // Calls that are still open refer to their request by its index in this batch, so those requests must now be kept alive.
        for event in events.as_slice() {
            if let Event::Invoke(invoke) = event
                && let Some(request @ CallRequest::Current(_)) = self.open_calls.get_mut(&invoke.id)
            {
                *request = CallRequest::Earlier(request.to_kept(events));
            }
        }
    }

    /// Tracks the highest revision of an acknowledged write, which the log must reach, and whether a call ended after an audit.
    fn observe_return(&mut self, returned: &Return) {
        if let CallOutcome::Ok(response) = &returned.outcome
            && response.revision > self.acknowledged
            && response.wrote()
        {
            self.acknowledged = response.revision;
        }
        self.was_used_after_audit |= self.audited_members != 0;
    }

    /// Appends the facts that follow from the end of the history: pending disagreements, the revisions that were still held back, and the
    /// calls that never ended, in the order in which they were sent.
    pub(super) fn finish(&mut self, implied: &mut Vec<Implied>) {
        let mut imply = |fact| implied.push(Implied { event_index: 0, fact });
        for disagreement in self.log.take_pending_disagreements() {
            imply(Fact::Disagreement(Box::new(disagreement)));
        }
        self.release_held_revisions(true, &mut imply);
        // Every revision that the run is known to have reached should have been delivered.
        self.log.end_at(self.acknowledged, self.audited);
        let mut never_ended: Vec<CallRequest> = self.open_calls.drain().map(|(_, request)| request).collect();
        never_ended.sort_unstable_by_key(|request| request.invoke(&[]).map(|invoke| (invoke.sent, invoke.id)));
        for request in never_ended {
            imply(Fact::Call(request));
        }
    }

    /// Adds each revision in a collector's message to the log, and passes the resulting facts to `imply`. Other watches are ignored.
    fn observe_watch_batch(&mut self, batch: &WatchBatch, imply: &mut impl FnMut(Fact)) {
        let WatchBody::Events(events) = &batch.body else { return self.log.observe_status_message(batch) };
        let mut end = 0;
        for events in events.chunk_by(|one, next| one.kv.mod_revision == next.kv.mod_revision) {
            let begin = end;
            let revision = events[0].kv.mod_revision;
            end += events.len();
            let Some(offer) = self.log.add_delivery(batch.subscription, batch.at, revision, events) else { return };
            let Offer { is_next, irregularity, disagreement } = offer;
            if let Some(irregularity) = irregularity {
                imply(Fact::Irregularity(Box::new(irregularity)));
            }
            if let Some(disagreement) = disagreement {
                imply(Fact::Disagreement(Box::new(disagreement)));
            }
            if is_next {
                let view = self.view.as_mut().map(|view| view.read(events));
                let after_hole = self.log.has_hole();
                let events = EntryEvents::Within(begin..end);
                imply(Fact::Revision(Box::new(LogEntry { revision, at: batch.at, events, view, after_hole })));
            }
            self.release_held_revisions(false, imply);
        }
    }

    /// Passes on the held-back revisions that need not wait any longer. If `record_ends`, that is all of them.
    fn release_held_revisions(&mut self, record_ends: bool, imply: &mut impl FnMut(Fact)) {
        while let Some((revision, held)) = self.log.release_next_held(record_ends) {
            let view = self.view.as_mut().map(|view| view.read(&held.events));
            let events = EntryEvents::Held(held.events);
            let after_hole = self.log.has_hole();
            imply(Fact::Revision(Box::new(LogEntry { revision, at: held.at, events, view, after_hole })));
        }
    }

    /// Opens a fault's window when it is injected, and closes it when it is healed. A fault that is never healed stays in force.
    fn observe_fault(&mut self, event: &FaultEvent) {
        let FaultEvent { fault, at, .. } = *event;
        match &event.stage {
            FaultStage::Planned { kind, survivable, .. } => {
                self.planned.insert(fault, (kind.clone(), *survivable));
            }
            FaultStage::Injected { actions, members, leader } => {
                // If the plan is missing from the history, assume that the fault is survivable, so that it excuses nothing.
                let (kind, survivable) = self.planned.get(&fault).cloned().unwrap_or_else(|| ("fault".into(), true));
                let refusing_disks = actions.iter().filter_map(|action| match action {
                    FaultAction::Disk { member, change: DiskChange::Full | DiskChange::Failing } => Some(*member),
                    _ => None,
                });
                let hits_leader = leader.is_some_and(|leader| members.contains(&leader.member));
                let kills_leader = hits_leader && [FaultKind::Kill, FaultKind::PowerLoss].contains(&kind);
                self.faults.push(FaultWindow {
                    fault,
                    name: fault_name(kind.as_str(), members, actions, *leader),
                    members: members.clone(),
                    refusing_disks: refusing_disks.collect(),
                    is_pause: kind == FaultKind::Pause,
                    corrupts: actions.iter().any(FaultAction::corrupts),
                    leader_sync_delay: actions.iter().find_map(|action| match action {
                        FaultAction::Disk { change: DiskChange::Slow { delay }, .. } if hits_leader => Some(*delay),
                        _ => None,
                    }),
                    ends_term: kind == FaultKind::MoveLeader || kills_leader,
                    from: at,
                    until: None,
                    survivable,
                });
            }
            FaultStage::Healed { .. } => {
                for window in self.faults.iter_mut().filter(|window| window.fault == fault && window.until.is_none()) {
                    window.until = Some(at);
                }
            }
            FaultStage::NotInjected(_) | FaultStage::Effect(_) | FaultStage::Assessed(_) | FaultStage::NotRecovered { .. } => {}
        }
    }
}
