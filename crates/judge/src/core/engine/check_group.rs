//! A group of checks that run on the same thread and share one key space.

use std::collections::BTreeMap;

use super::batch::{CallRequest, Events, Fact, Implied, KeptEvent, LogEntry};
use crate::core::check::{Check, End, Observation, ReplayedCall, SequencedRevision};
use crate::core::isolated_checks::IsolatedChecks;
use crate::core::key_space::Versions;
use crate::core::verdict::Finding;
use ticketcd_history::Revision;
use ticketcd_history::call::{CallOutcome, Invoke, Return};
use ticketcd_history::event::Event;
use ticketcd_history::request::Request;

pub(super) struct CheckGroup {
    pub(super) checks: IsolatedChecks,
    /// Whether a check compares responses with the key space. Otherwise it stays empty.
    replays: bool,
    versions: Versions,
    /// Calls by the revision of their response. They can be compared with the key space only once the log has reached that revision.
    waiting_for_log: BTreeMap<Revision, Vec<WaitingCall>>,
}

struct WaitingCall {
    request: KeptEvent,
    returned: KeptEvent,
}

impl CheckGroup {
    pub(super) fn new(checks: Vec<Box<dyn Check>>) -> Self {
        let replays = checks.iter().any(|check| check.replays());
        Self { checks: IsolatedChecks::new(checks), replays, versions: Versions::default(), waiting_for_log: BTreeMap::new() }
    }

    pub(super) fn has_large_key_space(&self) -> bool {
        self.versions.is_large()
    }

    /// Joins the groups that have a key space into one. They must have observed the same batches.
    pub(super) fn share_key_space(groups: Vec<Self>) -> Vec<Self> {
        let (replaying, mut groups): (Vec<_>, Vec<_>) = groups.into_iter().partition(|group| group.replays);
        groups.extend(replaying.into_iter().reduce(|mut joined, group| {
            joined.checks.append(group.checks);
            joined
        }));
        groups
    }

    /// Turns each fact about a batch into observations, and passes those to the checks.
    pub(super) fn observe_batch(&mut self, events: Events<'_>, implied: &[Implied]) {
        for Implied { event_index, fact } in implied {
            match (fact, events.as_slice().get(*event_index)) {
                (Fact::Event, Some(event)) => {
                    if self.replays
                        && let Some(restore) = event.restore()
                    {
                        self.versions.bump(restore);
                    }
                    self.checks.observe(&Observation::Event(event));
                }
                (Fact::KeySpaceStart, Some(Event::WatchOpened(opened))) => {
                    self.versions.begin_with_empty_range(&opened.key, &opened.range_end, opened.start_revision - 1);
                }
                (Fact::Event | Fact::KeySpaceStart, _) => {}
                (Fact::Call(request), _) => self.observe_call(request, *event_index, events),
                (Fact::Revision(entry), cause) => self.observe_revision(entry, cause),
                (Fact::Irregularity(irregularity), _) => self.checks.observe(&Observation::Irregularity(irregularity)),
                (Fact::Disagreement(disagreement), _) => self.checks.observe(&Observation::Disagreement(disagreement)),
            }
        }
    }

    /// Passes a call to the checks. `index` is the position of its `Return` in `events`. The call is passed on a second time, as a replayed
    /// call, once the log has reached the revision of its response.
    fn observe_call(&mut self, request: &CallRequest, index: usize, events: Events<'_>) {
        let Some(invoke) = request.invoke(events.as_slice()) else { return };
        let returned = if let Some(Event::Return(returned)) = events.as_slice().get(index) { Some(returned) } else { None };
        self.checks.observe(&Observation::Call(invoke, returned));
        if !self.replays {
            return;
        }
        let Some(returned) = returned else { return };
        let Some(replayed) = replayable_call(invoke, returned, &self.versions) else { return };
        if replayed.response.revision <= self.versions.newest() {
            self.checks.observe(&Observation::Replayed(&replayed));
        } else if self.versions.is_broken() {
            // The log has a gap, so it will never reach the revision of this call or of any waiting call.
            self.waiting_for_log.clear();
        } else {
            let call = WaitingCall { request: request.to_kept(events), returned: events.to_kept(index) };
            self.waiting_for_log.entry(replayed.response.revision).or_default().push(call);
        }
    }

    /// Applies the log's next revision to the key space and passes it to the checks, followed by the calls that waited for it. `cause` is
    /// the history event that implied the revision.
    fn observe_revision(&mut self, entry: &LogEntry, cause: Option<&Event>) {
        let LogEntry { revision, at, after_hole, .. } = *entry;
        let events = entry.events.get(cause);
        if self.replays {
            self.versions.apply(revision, events, after_hole);
        }
        let versions = &self.versions;
        let sequenced = SequencedRevision { revision, at, events, view: entry.view.as_deref(), after_hole, versions };
        self.checks.observe(&Observation::Revision(&sequenced));
        while let Some(first) = self.waiting_for_log.first_entry().filter(|first| *first.key() <= versions.newest()) {
            for WaitingCall { request, returned } in first.remove() {
                if let (Event::Invoke(invoke), Event::Return(returned)) = (request.get(), returned.get())
                    && let Some(replayed) = replayable_call(invoke, returned, versions)
                {
                    self.checks.observe(&Observation::Replayed(&replayed));
                }
            }
        }
    }

    /// Returns the finding of each check that applies. The checks see this group's key space in `end`.
    pub(super) fn finish(self, end: &End<'_>) -> Vec<Finding> {
        self.checks.finish(&End { versions: &self.versions, ..*end })
    }
}

/// Returns the call as a [`ReplayedCall`] if it succeeded and reads or writes keys. No other call can be compared with the key space.
fn replayable_call<'run>(invoke: &'run Invoke, returned: &'run Return, versions: &'run Versions) -> Option<ReplayedCall<'run>> {
    match (&invoke.request, &returned.outcome) {
        (
            Request::Range(_)
            | Request::Put(_)
            | Request::Delete(_)
            | Request::Txn(_)
            | Request::Lock { .. }
            | Request::Unlock { .. }
            | Request::Election(_),
            CallOutcome::Ok(response),
        ) => Some(ReplayedCall { invoke, returned, response, versions }),
        _ => None,
    }
}
