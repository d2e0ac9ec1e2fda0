//! Watch: every watch receives all events of its range, once, in order, complete and unaltered.
//!
//! Source: etcd's API guarantees that a watch is *ordered*, *unique*, *reliable* (no part of the history is skipped), *atomic*
//! (a revision's events are never split over messages), *resumable*, and *bookmarkable* (after a progress notification for a
//! revision nothing at or below it is delivered). In addition, nothing below the requested start is delivered, previous values
//! and creations are correct, filters apply, and a watch is cancelled exactly if it needs a revision below the compaction.
//!
//! Each watch is compared with the merged log of the collectors, restricted to its range. A message is judged when the log has
//! reached its revisions. Completeness is required up to the last event or progress notification.
//!
//! A watch from "now" (start revision 0) has an unknown start: from etcd 3.4.38, 3.5.22 and 3.6.2 on, the header of `created`
//! is read after the watch was registered. The start is above every revision that the member is known to have reached when the
//! request was sent, and at most one above the header's revision. Revisions between may be delivered or not; once one of them
//! is delivered, everything after it must be, too.
//!
//! A watch that its owner closed is *stalled* if it lacks a matching event and the member had ten seconds to send it: the
//! watch was created and open for that long, the member's collector had received the event that long before, the client had
//! read the whole stream at the end of that time, and no fault was in force meanwhile. A missing cancellation is reported
//! after the same time. If such a watch shared its member with more unsynced watches than etcd processes, and compactions ran,
//! it is *starved*: that is a known bug of etcd.
//!
//! On an overloaded machine, a stream can carry less than is written. A watch is behind rather than stalled if it received events during
//! those ten seconds, or if its stream was still delivering to another watch what the collector had received ten seconds earlier.
//!
//! The workload `kv` can have more watchers than a member is able to serve, and closes them only after the last write. Such a watch is
//! behind rather than stalled if its member was still sending events to other watches during those ten seconds.
//!
//! Revisions that the log has already forgotten when a watch opens are counted and not judged. A previous value may be missing
//! only if a compaction may have removed it.

mod client_watch;
mod members;
#[cfg(test)]
mod tests;
mod unsynced;
mod watched_ranges;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use itertools::Itertools;
use rustc_hash::FxHashMap;

use client_watch::{ClientWatch, Dialect, Message, Report, Violation};
use members::Members;
use unsynced::Unsynced;
use watched_ranges::WatchedRanges;

use crate::core::anomalies::{Anomalies, evidence};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::check::{Basis, Check, CheckInfo, End, Observation, ObservationKind};
use crate::core::key_space::{KeyRange, Versions};
use crate::core::shared_cluster::SharedScope;
use crate::core::spill::{SpillMap, threshold};
use crate::core::verdict::{Anomaly, Finding};
use crate::known_bugs::KnownBug;
use ticketcd_history::call::Invoke;
use ticketcd_history::event::Event;
use ticketcd_history::names::CheckName;
use ticketcd_history::request::{Request, prefix_end};
use ticketcd_history::run_info::{RunInfo, WorkloadKind};
use ticketcd_history::watch::{WatchBatch, WatchBody, WatchClosed, WatchEnd, WatchOpened, WatchRole};
use ticketcd_history::{MemberIndex, Nanos, Revision, seconds};

pub static CHECK: CheckInfo = CheckInfo {
    name: CheckName::Watch.as_str(),
    promise: "A watch receives every event in its range exactly once, in order, complete and unaltered.",
    source: "etcd's API guarantees of watches",
    kinds: &[
        &MISSED_EVENT,
        &UNORDERED,
        &DUPLICATED_EVENT,
        &BOOKMARK_BROKEN,
        &BELOW_START,
        &SPLIT_REVISION,
        &WRONG_PREVIOUS,
        &PREVIOUS_MISSING_AT_CREATION,
        &ALTERED_EVENT,
        &STALLED,
        &STARVED,
        &RESUMED_ELSEWHERE,
        &COMPACTION_IGNORED,
        &UNREQUESTED_EVENT,
        &CANCELLED_WITHOUT_CAUSE,
    ],
    basis: Basis::Log,
    view: None,
    online: false,
    if_shared: SharedScope::Full("the run watches only keys under the prefix"),
};

static MISSED_EVENT: AnomalyKind = AnomalyKind::new("missed_event", "A watch skipped an event and received a later one.");
static UNORDERED: AnomalyKind = AnomalyKind::new("unordered", "A watch received an event after a later one.");
static DUPLICATED_EVENT: AnomalyKind = AnomalyKind::new("duplicated_event", "A watch received an event twice.");
static BOOKMARK_BROKEN: AnomalyKind = AnomalyKind::new(
    "bookmark_broken",
    "A watch received a progress notification before all the events that it covers, or received an event older than an earlier notification.",
);
static BELOW_START: AnomalyKind = AnomalyKind::new("below_start", "A watch received an event older than its start revision.");
static SPLIT_REVISION: AnomalyKind = AnomalyKind::new(
    "split_revision",
    "A watch received one revision's events split across several messages that were not marked as fragments.",
);
static WRONG_PREVIOUS: AnomalyKind =
    AnomalyKind::new("wrong_previous", "A watch event's previous value differs from the value that was actually replaced.");
static PREVIOUS_MISSING_AT_CREATION: AnomalyKind = AnomalyKind::new(
    "previous_missing_at_creation",
    "A watch requested previous values, but its first events arrived without them.",
)
.describing_its_bug(
    "Every etcd release has this bug, because it looks up those events before it registers the request for previous values. You can \
     waive it in a scenario as `etcd/prev-kv-at-creation`.",
)
.undetectable_if_shared("another client may have compacted the previous values");
static ALTERED_EVENT: AnomalyKind = AnomalyKind::new("altered_event", "A watch received an event that differs from what was committed.");
static STALLED: AnomalyKind = AnomalyKind::new("stalled", "An open watch received nothing although events in its range were committed.")
    .ambiguous_if_shared("a disturbance of the network");
static STARVED: AnomalyKind = AnomalyKind::new(
    "starved",
    "A watch from an old revision received nothing in time, or was not cancelled, while its member had more than 512 unsynced watches \
     and compactions were running.",
)
.describing_its_bug("This is etcd#22294, which affects every release. You can waive it in a scenario under that name.")
.ambiguous_if_shared("a disturbance of the network");
static RESUMED_ELSEWHERE: AnomalyKind =
    AnomalyKind::new("resumed_elsewhere", "A watch was resumed after a revision that it had not received.");
static COMPACTION_IGNORED: AnomalyKind =
    AnomalyKind::new("compaction_ignored", "A watch that started below the compacted revision was not cancelled.")
        .ambiguous_if_shared("a restart of the member");
static UNREQUESTED_EVENT: AnomalyKind = AnomalyKind::new(
    "unrequested_event",
    "A watch received an event that was outside its range, was excluded by its filter, or came after the watch had ended.",
);
static CANCELLED_WITHOUT_CAUSE: AnomalyKind = AnomalyKind::new(
    "cancelled_without_cause",
    "A member cancelled a watch although no revision that the watch needed had been compacted.",
)
.undetectable_if_shared("a proxy in between cancels watches when it loses its own");

/// How long a member may take, without a fault, to send what a watch must receive: nanoseconds.
const PATIENCE: Nanos = 10_000_000_000;

/// How long a progress request may remain without a response before it was probably ignored: nanoseconds.
const RESPONSE_MAX: Nanos = 10_000_000_000;

/// After this many revisions, what the open watches do not need moves to disk.
const REVISIONS_PER_TRIM: u64 = threshold(16_384) as u64;

/// A violation by something that was not received in time.
struct Stall {
    kind: &'static AnomalyKind,
    /// When the time limit began, and when the violation was found.
    from: Nanos,
    at: Nanos,
    anomaly: Anomaly,
}

#[derive(Default)]
pub struct Watch {
    /// The release of etcd, from `run.json`; none for another store.
    release: Option<String>,
    dialect: Dialect,
    /// Whether others use the cluster too: then compactions and restarts are not recorded.
    is_shared: bool,
    /// A user's program may watch keys that never change, and compact past the proxy.
    has_planned_requests: bool,
    has_every_request: bool,
    /// Whether the load may ask for more events than the members can send.
    may_overload: bool,
    watches: FxHashMap<u32, ClientWatch>,
    /// The watches that have ended and have no waiting messages. A later event may still refer to one.
    retired: SpillMap<ClientWatch>,
    /// The open watches of each stream.
    streams: FxHashMap<u32, BTreeSet<u32>>,
    /// Progress requests of each stream without a response yet. etcd ignores some of them.
    outstanding: FxHashMap<u32, VecDeque<Nanos>>,
    /// When each stream last showed that it had a backlog.
    backlogged: FxHashMap<u32, Nanos>,
    ranges: WatchedRanges,
    members: Members,
    unsynced: Unsynced,
    /// Watches with waiting messages that may be ready.
    listed: Vec<u32>,
    /// Watches whose next message waits for the log to reach a revision.
    held: BTreeMap<Revision, Vec<u32>>,
    newest: Revision,
    /// Revisions of the log so far.
    applied: u64,
    collectors: FxHashMap<u32, MemberIndex>,
    opened: u64,
    resumed: u64,
    messages: u64,
    /// Messages with events or a progress notification.
    deliveries: u64,
    received: Report,
    compacted_starts: u64,
    /// Stalls that a fault may excuse: decided when all faults are known.
    stalls: Vec<Stall>,
    anomalies: Anomalies,
}

impl Check for Watch {
    fn info(&self) -> &'static CheckInfo {
        &CHECK
    }

    fn observe(&mut self, observation: &Observation<'_>) {
        match observation {
            Observation::Event(event) => self.event(event),
            Observation::Call(invoke, Some(returned)) => self.members.responded(invoke, returned),
            Observation::Revision(sequenced) => {
                if sequenced.versions.covers(sequenced.revision) {
                    self.newest = sequenced.revision;
                    self.ranges.apply(sequenced.events, sequenced.versions);
                    // The watches whose next message the log has reached.
                    while let Some(first) = self.held.first_entry().filter(|first| *first.key() <= self.newest) {
                        self.listed.extend(first.remove());
                    }
                    self.trim();
                }
                self.check_waiting_messages(sequenced.versions);
            }
            Observation::Call(_, None) | Observation::Replayed(_) | Observation::Irregularity(_) | Observation::Disagreement(_) => {}
        }
    }

    fn observes(&self, kind: ObservationKind) -> bool {
        use ObservationKind::{Call, Event, Read, Revision};
        matches!(kind, Event | Read | Call | Revision)
    }

    fn replays(&self) -> bool {
        true
    }

    fn applies(&self) -> bool {
        let has_received = || self.deliveries > 0 || !self.anomalies.is_empty();
        self.opened > 0 && (self.has_planned_requests || has_received())
    }

    fn alarm(&self) -> Option<String> {
        self.anomalies.alarm()
    }

    fn finish(mut self: Box<Self>, end: &End<'_>) -> Finding {
        self.check_waiting_messages(end.versions);
        let unchecked: usize = self.watches.values().map(|watch| watch.waiting.len()).sum();
        for Stall { kind, from, at, anomaly } in std::mem::take(&mut self.stalls) {
            if !end.faults.iter().any(|fault| fault.is_in_force(from, at)) {
                self.anomalies.add(kind, at, anomaly);
            }
        }
        let received = &self.received;
        let lacking = if received.events + received.bookmarks == 0 && self.compacted_starts == 0 {
            Some("No watch received anything that could be checked.".to_owned())
        } else if unchecked > 0 && end.info.testbed.records_every_write() {
            Some(format!("{unchecked} messages carry revisions that the unbroken log does not contain."))
        } else {
            // On a cluster that others use too, progress notifications also carry revisions of other clients.
            end.log.gap().filter(|_| self.is_shared)
        };
        let counts = evidence([
            ("watches", self.opened),
            ("resumed", self.resumed),
            ("messages", self.messages),
            ("events", received.events),
            ("previous_values", received.previous),
            ("bookmarks", received.bookmarks),
            ("compacted_starts", self.compacted_starts),
            ("revisions_too_old", received.too_old),
        ]);
        self.anomalies.into_finding(&CHECK, counts, lacking)
    }
}

impl Watch {
    pub fn new(info: &RunInfo) -> Self {
        Self {
            release: info.etcd.release().map(str::to_owned),
            dialect: Dialect::for_store(&info.etcd),
            is_shared: info.is_shared(),
            has_planned_requests: info.sources().has_planned_requests,
            has_every_request: info.sources().has_every_request,
            may_overload: info.workload == WorkloadKind::Kv,
            ..Self::default()
        }
    }

    fn event(&mut self, event: &Event) {
        match event {
            Event::Invoke(Invoke { request: Request::Compact(compact), .. }) => self.members.requested.sent(compact.revision),
            Event::Member(event) => self.members.get_or_insert(event.member).restarted(event.at),
            Event::WatchOpened(opened) if opened.role == WatchRole::Collector => {
                self.collectors.insert(opened.subscription, opened.member);
            }
            Event::WatchOpened(opened) => self.open(opened),
            Event::WatchBatch(batch) => match self.collectors.get(&batch.subscription) {
                Some(member) => self.collected(*member, batch),
                None => self.message(batch),
            },
            Event::ProgressRequested(asked) => self.outstanding.entry(asked.stream).or_default().push_back(asked.at),
            Event::StreamProgress(progress) => {
                if let Some(outstanding) = self.outstanding.get_mut(&progress.stream) {
                    outstanding.pop_front();
                }
                for subscription in self.streams.get(&progress.stream).cloned().unwrap_or_default() {
                    let Some(watch) = self.watches.get_mut(&subscription) else { continue };
                    // Another store may ignore most requests, so that counting them would excuse nearly every response.
                    if self.release.is_none() && !watch.is_just_created(progress.at) {
                        (watch.overtaken, watch.follows_old_requests) = (0, false);
                    }
                    // Progress responses come in the order of the requests, also before the watch is confirmed.
                    if watch.overtaken > 0 {
                        watch.overtaken -= 1;
                    } else if watch.created.is_some() && watch.may_have_overtaken(progress.revision) {
                        watch.notified(progress.revision);
                    } else if watch.created.is_some() {
                        self.bookmark(subscription, progress.at, progress.revision);
                    }
                }
            }
            Event::WatchClosed(closed) => self.close(closed),
            _ => {}
        }
    }

    fn collected(&mut self, member: MemberIndex, batch: &WatchBatch) {
        match &batch.body {
            WatchBody::Events(events) => {
                let Some(revision) = events.last().map(|event| event.kv.mod_revision) else { return };
                let member = self.members.get_or_insert(member);
                member.note_delivery(batch.at, revision);
                member.collected.record(batch.at, revision, ());
                // Only deliveries of a while ago are looked up.
                member.collected.forget_before(batch.at.saturating_sub(2 * PATIENCE));
            }
            WatchBody::Cancelled { compact_revision, .. } => self.members.has_compacted(*compact_revision),
            WatchBody::Created | WatchBody::Progress => {}
        }
    }

    fn open(&mut self, opened: &WatchOpened) {
        self.opened += 1;
        if let Some(resumed) = opened.resumes {
            self.recall(resumed);
        }
        let member = self.members.get_or_insert(opened.member);
        let newest = member.reached.newest();
        let certain = member.compacted.revision_by(opened.at);
        // A member that was restarted unnoticed may have gone back.
        let had = if self.is_shared { 0 } else { member.reached.revision_by(opened.at) };
        let compacted = (opened.start_revision > 0 && opened.start_revision < certain).then_some(certain);
        self.compacted_starts += u64::from(compacted.is_some());
        let outstanding = self.outstanding.get(&opened.stream).into_iter().flatten();
        let overtaken = outstanding.clone().rev().take_while(|asked| opened.at.saturating_sub(**asked) < RESPONSE_MAX).count();
        if (1..=newest).contains(&opened.start_revision) {
            self.unsynced.open(opened.subscription, opened.member, opened.stream, newest, opened.at);
        }
        let mut watch = ClientWatch::new(opened, compacted, overtaken, had, self.dialect);
        watch.follows_old_requests = outstanding.count() > overtaken;
        if let Some(before) = opened.resumes.and_then(|resumes| self.watches.get(&resumes)) {
            self.resumed += 1;
            if opened.start_revision > before.received + 1 {
                let what = format!(
                    "it resumes watch {}, which had received everything up to revision {}, at revision {}: \
                     the revisions in between are skipped.",
                    before.opened.subscription, before.received, opened.start_revision
                );
                self.report(opened, Violation::new(&RESUMED_ELSEWHERE, opened.at, opened.start_revision, what));
            }
        }
        self.streams.entry(opened.stream).or_default().insert(opened.subscription);
        self.watches.insert(opened.subscription, watch);
    }

    fn message(&mut self, batch: &WatchBatch) {
        self.messages += 1;
        self.recall(batch.subscription);
        // An unrecorded compaction may have removed any previous value, so a missing one is then not reported.
        let possible = if self.is_shared || !self.has_every_request { Revision::MAX } else { self.members.compacted_max() };
        let Some(watch) = self.watches.get_mut(&batch.subscription) else { return };
        let message = match &batch.body {
            WatchBody::Created => {
                self.members.get_or_insert(watch.opened.member).record_reached(batch.at, batch.revision);
                return watch.create(batch.at, batch.revision);
            }
            WatchBody::Events(_) if watch.cancelled || watch.is_closed => {
                let opened = watch.opened.clone();
                let what = "it received events after the member had confirmed its end.".to_owned();
                return self.report(&opened, Violation::new(&UNREQUESTED_EVENT, batch.at, batch.revision, what));
            }
            WatchBody::Events(events) => {
                let last = events.iter().map(|event| event.kv.mod_revision).max().unwrap_or(0);
                watch.delivered(last);
                let member = self.members.get_or_insert(watch.opened.member);
                member.note_delivery(batch.at, last);
                member.last_events = member.last_events.max(batch.at);
                watch.last_events = batch.at;
                // A watch from an earlier revision receives old events without any backlog.
                if watch.opened.start_revision == 0 && last <= member.collected.revision_by(batch.at.saturating_sub(PATIENCE)) {
                    self.backlogged.insert(watch.opened.stream, batch.at);
                }
                self.unsynced.received(batch.subscription, last, batch.at);
                if let Some(compacted) = watch.compacted.take() {
                    let (opened, start) = (watch.opened.clone(), watch.opened.start_revision);
                    let what = format!(
                        "it received revision {last} instead of being cancelled, although it starts at revision {start}, below the compacted revision {compacted} of the member."
                    );
                    self.report(&opened, Violation::new(&COMPACTION_IGNORED, batch.at, start, what));
                }
                Message::Events(batch.at, events.clone(), possible)
            }
            WatchBody::Progress => return self.bookmark(batch.subscription, batch.at, batch.revision),
            WatchBody::Cancelled { compact_revision, .. } => {
                watch.cancelled = true;
                watch.compacted = None;
                let stream = watch.opened.stream;
                if let Some(what) = watch.needless_cancel(*compact_revision).filter(|_| !self.is_shared) {
                    let opened = watch.opened.clone();
                    self.report(&opened, Violation::new(&CANCELLED_WITHOUT_CAUSE, batch.at, batch.revision, what));
                }
                self.members.has_compacted(*compact_revision);
                if *compact_revision > 0 {
                    self.unsynced.cancelled(batch.subscription, batch.at);
                }
                self.leave_stream(batch.subscription, stream, batch.at);
                Message::Broken
            }
        };
        self.push(batch.subscription, message);
    }

    /// A progress notification: a watch received everything up to the revision.
    fn bookmark(&mut self, subscription: u32, at: Nanos, revision: Revision) {
        let Some(watch) = self.watches.get_mut(&subscription) else { return };
        watch.notified(revision);
        self.unsynced.received(subscription, revision, at);
        self.push(subscription, Message::Bookmark(at, revision));
    }

    fn close(&mut self, closed: &WatchClosed) {
        self.unsynced.leave(closed.subscription, closed.at);
        self.recall(closed.subscription);
        let Some(watch) = self.watches.get_mut(&closed.subscription) else { return };
        watch.is_closed = true;
        let opened = watch.opened.clone();
        // A message that waits unread at the client is not late: the time limit ends with the last read.
        let until = closed.read_until.min(closed.at);
        let had_time = watch.created.is_some_and(|created| until.saturating_sub(created) > PATIENCE);
        let (compacted, is_cancelled, last_events) = (watch.compacted, watch.cancelled, watch.last_events);
        self.leave_stream(closed.subscription, opened.stream, closed.at);
        if !closed.is_intended() {
            self.unsynced.stream_ended(opened.stream, closed.at);
        }
        let message = match compacted {
            _ if is_cancelled => Message::Broken,
            // A stream whose only watch is never cancelled is silent.
            Some(compacted) if had_time && (closed.is_intended() || closed.end == WatchEnd::Silent) => {
                let (open_for, start) = (seconds(until - opened.at), opened.start_revision);
                let what = format!(
                    "it had been open for {open_for:.0} s and was not cancelled, although it starts at revision {start}, below the compacted revision {compacted} of the member."
                );
                let violation = Violation::new(&COMPACTION_IGNORED, closed.at, start, what);
                self.report(&opened, Violation { read_until: Some(until), ..violation });
                Message::Broken
            }
            _ if !closed.is_intended() => Message::Broken,
            _ => {
                let (member, since) = (self.members.get_or_insert(opened.member), until.saturating_sub(PATIENCE));
                let is_behind = last_events > since || self.backlogged.get(&opened.stream).is_some_and(|at| *at > since);
                let is_busy = is_behind || (self.may_overload && member.last_events > since);
                let owed = if had_time && !is_busy { member.collected.revision_by(since) } else { 0 };
                Message::Closed { at: closed.at, read_until: until, owed }
            }
        };
        self.push(closed.subscription, message);
    }

    /// Removes a watch from its stream. The client closes a stream without watches.
    fn leave_stream(&mut self, subscription: u32, stream: u32, at: Nanos) {
        let watches = self.streams.entry(stream).or_default();
        watches.remove(&subscription);
        if watches.is_empty() {
            self.unsynced.stream_ended(stream, at);
        }
    }

    /// Brings a watch back into `watches` if it was retired.
    fn recall(&mut self, subscription: u32) {
        if !self.watches.contains_key(&subscription) {
            self.watches.extend(self.retired.remove(subscription.into()).map(|watch| (subscription, watch)));
        }
    }

    /// Reports a violation. Whether a fault excuses that something was not received in time is decided when all faults are known.
    fn report(&mut self, watch: &WatchOpened, violation: Violation) {
        let is_in_release = |bug: &KnownBug| self.release.as_ref().is_some_and(|release| bug.is_in(release));
        let has_bug = |kind: &AnomalyKind| KnownBug::of(CHECK.name, kind.name).is_some_and(is_in_release);
        let (kind, at, anomaly) = (violation.kind, violation.at, anomaly(watch, &violation));
        let Some(read_until) = violation.read_until else {
            let is_other = *kind == PREVIOUS_MISSING_AT_CREATION && !has_bug(kind);
            return self.anomalies.add(if is_other { &WRONG_PREVIOUS } else { kind }, at, anomaly);
        };
        // A watch that was synced when it was created is not among the unsynced ones.
        let began_behind = watch.start_revision > 0;
        let was_crowded = began_behind && self.members.compacted_max() > 0 && self.unsynced.was_crowded(watch.member, watch.at);
        let kind = if was_crowded && has_bug(&STARVED) { &STARVED } else { kind };
        self.stalls.push(Stall { kind, from: read_until.saturating_sub(PATIENCE), at, anomaly });
    }

    fn push(&mut self, subscription: u32, message: Message) {
        self.deliveries += u64::from(matches!(message, Message::Events(..) | Message::Bookmark(..)));
        let Some(watch) = self.watches.get_mut(&subscription) else { return };
        // With waiting messages it is listed or held already.
        if watch.waiting.is_empty() {
            // Events are judged at once if possible. Watches that are behind receive millions after the last revision, which would pile up.
            if matches!(message, Message::Events(..))
                && message.needs() <= self.newest
                && let Some(index) = watch.range.or_else(|| self.ranges.index(&watch.opened))
            {
                watch.range = Some(index);
                watch.check_message(message, self.ranges.get(index), &mut self.received);
                return self.report_violations(subscription);
            }
            self.listed.push(subscription);
        }
        watch.waiting.push_back(message);
    }

    /// Judges the waiting messages that the log has reached.
    fn check_waiting_messages(&mut self, versions: &Versions) {
        for subscription in std::mem::take(&mut self.listed) {
            let Some(watch) = self.watches.get_mut(&subscription) else { continue };
            if !versions.includes(KeyRange::new(&watch.opened.key, &watch.opened.range_end)) {
                watch.waiting.clear();
                continue;
            }
            let index = *watch.range.get_or_insert_with(|| self.ranges.index_or_insert(&watch.opened, versions));
            while let Some(message) = watch.waiting.pop_front_if(|message| message.needs() <= self.newest) {
                watch.check_message(message, self.ranges.get(index), &mut self.received);
            }
            if let Some(next) = watch.waiting.front() {
                self.held.entry(next.needs()).or_default().push(subscription);
            }
            self.report_violations(subscription);
        }
    }

    /// Reports the violations in the messages of this watch that have just been judged.
    fn report_violations(&mut self, subscription: u32) {
        if !self.received.violations.is_empty()
            && let Some(opened) = self.watches.get(&subscription).map(|watch| watch.opened.clone())
        {
            let violations = std::mem::take(&mut self.received.violations);
            violations.into_iter().for_each(|violation| self.report(&opened, violation));
        }
    }

    fn trim(&mut self) {
        self.applied += 1;
        if self.applied.is_multiple_of(REVISIONS_PER_TRIM) {
            let ended = self.watches.extract_if(|_, watch| (watch.is_closed || watch.cancelled) && watch.waiting.is_empty());
            for (subscription, mut watch) in ended.sorted_unstable_by_key(|(subscription, _)| *subscription) {
                watch.waiting.shrink_to_fit();
                self.retired.insert(subscription.into(), watch);
            }
            self.streams.retain(|_, watches| !watches.is_empty());
            let mut needed: FxHashMap<usize, Revision> = FxHashMap::default();
            for watch in self.watches.values() {
                let is_open = self.streams.get(&watch.opened.stream).is_some_and(|watches| watches.contains(&watch.opened.subscription));
                if let (Some(range), true) = (watch.range, is_open || !watch.waiting.is_empty()) {
                    let from = watch.next.unwrap_or(self.newest);
                    needed.entry(range).and_modify(|needed| *needed = from.min(*needed)).or_insert(from);
                }
            }
            self.ranges.trim(|range| needed.get(&range).copied().unwrap_or(Revision::MAX));
        }
    }
}

fn anomaly(watch: &WatchOpened, violation: &Violation) -> Anomaly {
    let WatchOpened { subscription, member, key, range_end: end, start_revision, at, .. } = watch;
    let range = match end.is_empty() {
        true => key.to_text(),
        false if key.as_bytes() == [0] && end.as_bytes() == [0] => "all keys".to_owned(),
        false if *end == prefix_end(key.as_bytes()) => format!("all keys with the prefix {}", key.to_text()),
        false => format!("the keys from {} to {}", key.to_text(), end.to_text()),
    };
    let start = if *start_revision > 0 { format!("revision {start_revision}") } else { "now".to_owned() };
    let opened = format!("watch {subscription} was opened at {} on {range}, from {start} on", member.name());
    Anomaly {
        explanation: vec![format!("At {:.3} s {opened}.", seconds(*at)), format!("At {:.3} s {}", seconds(violation.at), violation.what)],
        clue: Some(match &violation.field {
            Some(field) => format!("The watch was from {start} on, and got an event with {field}."),
            None => format!("The watch was from {start} on, and went wrong at revision {}.", violation.revision),
        }),
        severity: 1,
        revision: Some(violation.revision),
        keys: violation.key.iter().map(|key| key.to_text()).collect(),
        members: vec![member.name()],
        watch: Some(*subscription),
        ..Anomaly::default()
    }
}
