//! Checks on one thread, which share one key space.

use std::collections::BTreeMap;

use super::batch::{CallRequest, Events, Fact, Implied, KeptEvent, LogEntry};
use crate::core::check::{Check, End, Observation, ReplayedCall, SequencedRevision};
use crate::core::key_space::Versions;
use crate::core::panic_guard::GuardedChecks;
use crate::core::verdict::Finding;
use ticketcd_history::Revision;
use ticketcd_history::call::{CallOutcome, Invoke, Return};
use ticketcd_history::event::Event;
use ticketcd_history::request::Request;

pub(super) struct CheckGroup {
    pub(super) checks: GuardedChecks,
    /// Whether a check compares responses with the key space. Otherwise it stays empty.
    replays: bool,
    versions: Versions,
    /// Requests and their returns that wait until the log has reached the revision of the response: only then can they be compared
    /// with the key space.
    waiting: BTreeMap<Revision, Vec<(KeptEvent, KeptEvent)>>,
}

impl CheckGroup {
    pub(super) fn new(checks: Vec<Box<dyn Check>>) -> Self {
        let replays = checks.iter().any(|check| check.replays());
        Self { checks: GuardedChecks::new(checks), replays, versions: Versions::default(), waiting: BTreeMap::new() }
    }

    /// Passes on a batch.
    pub(super) fn take(&mut self, events: Events<'_>, implied: &[Implied]) {
        for (index, fact) in implied {
            match (fact, events.as_slice().get(*index)) {
                (Fact::Event, Some(event)) => self.checks.show(&Observation::Event(event)),
                (Fact::KeySpaceStart, Some(Event::WatchOpened(opened))) => {
                    self.versions.begin(&opened.key, &opened.range_end, opened.start_revision - 1);
                }
                (Fact::Event | Fact::KeySpaceStart, _) => {}
                (Fact::Call(request), _) => self.call(request, *index, events),
                (Fact::Revision(entry), cause) => self.revision(entry, cause),
                (Fact::Irregularity(irregularity), _) => self.checks.show(&Observation::Irregularity(irregularity)),
                (Fact::Disagreement(disagreement), _) => self.checks.show(&Observation::Disagreement(disagreement)),
            }
        }
    }

    /// Passes on a call when it ends, and once more when the log has reached the revision of its response.
    fn call(&mut self, request: &CallRequest, index: usize, events: Events<'_>) {
        let Some(invoke) = request.invoke(events.as_slice()) else { return };
        let returned = if let Some(Event::Return(returned)) = events.as_slice().get(index) { Some(returned) } else { None };
        self.checks.show(&Observation::Call(invoke, returned));
        let Some(replayed) = returned.filter(|_| self.replays).and_then(|returned| replayed(invoke, returned, &self.versions)) else {
            return;
        };
        if replayed.response.revision <= self.versions.newest() {
            self.checks.show(&Observation::Replayed(&replayed));
        } else if self.versions.is_broken() {
            // The log never reaches its revision, nor those of the waiting ones.
            self.waiting.clear();
        } else {
            self.waiting.entry(replayed.response.revision).or_default().push((request.keep(events), events.keep(index)));
        }
    }

    /// Passes on the next revision of the log, and the calls that waited for it. `cause` is the event that implies it.
    fn revision(&mut self, entry: &LogEntry, cause: Option<&Event>) {
        let LogEntry { revision, at, after_hole, .. } = *entry;
        let events = entry.events.get(cause);
        if self.replays {
            self.versions.apply(revision, events, after_hole);
        }
        let versions = &self.versions;
        let sequenced = SequencedRevision { revision, at, events, view: entry.view.as_deref(), after_hole, versions };
        self.checks.show(&Observation::Revision(&sequenced));
        while let Some(first) = self.waiting.first_entry().filter(|first| *first.key() <= versions.newest()) {
            for (request, returned) in first.remove() {
                if let (Event::Invoke(invoke), Event::Return(returned)) = (request.get(), returned.get())
                    && let Some(replayed) = replayed(invoke, returned, versions)
                {
                    self.checks.show(&Observation::Replayed(&replayed));
                }
            }
        }
    }

    /// The record has ended: a finding of each check that applies.
    pub(super) fn finish(self, end: &End<'_>) -> Vec<Finding> {
        self.checks.finish(&End { versions: &self.versions, ..*end })
    }
}

/// A call whose response can be compared with the key space: only those about keys can.
fn replayed<'run>(invoke: &'run Invoke, returned: &'run Return, versions: &'run Versions) -> Option<ReplayedCall<'run>> {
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
