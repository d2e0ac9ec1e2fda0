//! One subscription: its request, what it received, and the violations in that.

use std::collections::{BTreeSet, VecDeque};

use itertools::Itertools;
use serde::{Deserialize, Serialize};

use super::watched_ranges::{Change, Previous, WatchedRange};
use super::{
    ALTERED_EVENT, BELOW_START, BOOKMARK_BROKEN, DUPLICATED_EVENT, MISSED_EVENT, PATIENCE, PREVIOUS_MISSING_AT_CREATION, SPLIT_REVISION,
    STALLED, UNORDERED, UNREQUESTED_EVENT, WRONG_PREVIOUS,
};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::excerpt::{excerpt, first_few};
use crate::core::revision_log::event_hash;
use crate::core::wrong_field::wrong_field;
use ticketcd_history::request::KeyValue;
use ticketcd_history::run_info::EtcdInfo;
use ticketcd_history::store::Feature;
use ticketcd_history::watch::{WatchEvent, WatchOpened};
use ticketcd_history::{Blob, Nanos, Revision, seconds};

/// How long after the confirmation a message may arrive that etcd had prepared before it: nanoseconds.
const RIGHT_BEHIND: Nanos = 100_000_000;

/// Skipped revisions that are remembered, because they may still come late.
const MISSED_MAX: usize = 4_096;

/// How the events of a store that is not etcd may differ from etcd's.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct Dialect {
    lacks_versions: bool,
    volunteers_previous: bool,
    fills_deletions: bool,
}

impl Dialect {
    pub(super) fn for_store(store: &EtcdInfo) -> Self {
        Self {
            lacks_versions: !store.supports(Feature::KeyVersions),
            volunteers_previous: !store.supports(Feature::OptionalPrevKv),
            fills_deletions: !store.supports(Feature::BareDeleteEvents),
        }
    }
}

/// A watch that is being judged.
#[derive(Serialize, Deserialize)]
pub(super) struct ClientWatch {
    dialect: Dialect,
    pub(super) opened: WatchOpened,
    /// The compacted revision of its member, if that is known to be above its start: then it must be cancelled.
    pub(super) compacted: Option<Revision>,
    pub(super) cancelled: bool,
    /// Whether it has ended on our side. What arrives before the member has confirmed that is not recorded.
    pub(super) is_closed: bool,
    /// When the member confirmed it; none before.
    pub(super) created: Option<Nanos>,
    /// Progress responses of its stream that may precede it: the number of outstanding progress requests when it was opened.
    /// etcd sends the confirmation of a watch and progress responses on different paths, and either may come first.
    pub(super) overtaken: usize,
    /// Whether older progress requests were outstanding too. etcd has probably ignored them, unless the stream has a long backlog.
    pub(super) follows_old_requests: bool,
    /// The revision in the header of `created`.
    created_revision: Revision,
    /// Messages that wait for the log, in order.
    pub(super) waiting: VecDeque<Message>,
    /// The revision up to which it received everything, as its owner counts: it resumes after this.
    pub(super) received: Revision,
    pub(super) range: Option<usize>,
    /// The highest revision of an event that it received, judged or not.
    pub(super) last_received: Revision,
    /// When it last received events.
    pub(super) last_events: Nanos,
    /// Whether it has received a previous value.
    has_previous: bool,
    /// Whether `received` is only the revision of the `created` header: a watch from "now" that has received nothing yet.
    pub(super) is_start_unknown: bool,
    /// The first revision that it may receive. For a watch from "now": the one above what its member was known to have reached
    /// when it was opened.
    lowest: Revision,
    /// The first revision that it must receive; none for a watch from "now" that was not created yet.
    first: Option<Revision>,
    /// Everything before this revision was received or missed; none until its start is known.
    pub(super) next: Option<Revision>,
    last_event: Revision,
    bookmark: Revision,
    partial: Option<Partial>,
    missed: BTreeSet<Revision>,
}

/// A message, or the end.
#[derive(Serialize, Deserialize)]
pub(super) enum Message {
    /// Events, and the highest revision whose compaction had been requested by then.
    Events(Nanos, Vec<WatchEvent>, Revision),
    /// A progress notification: everything up to the revision was sent.
    Bookmark(Nanos, Revision),
    /// Its owner closed it. The member's collector had delivered everything up to the revision `owed` long before.
    Closed { at: Nanos, read_until: Nanos, owed: Revision },
    /// Its stream broke, or the member cancelled it.
    Broken,
}

/// What all watches received, and the violations in the last message.
#[derive(Default)]
pub(super) struct Report {
    pub(super) events: u64,
    pub(super) bookmarks: u64,
    pub(super) previous: u64,
    pub(super) too_old: u64,
    pub(super) violations: Vec<Violation>,
}

/// The last revision that was received, with the changes that it lacked: usually none.
#[derive(Serialize, Deserialize)]
struct Partial {
    revision: Revision,
    at: Nanos,
    missing: Vec<Change>,
}

pub(super) struct Violation {
    pub(super) kind: &'static AnomalyKind,
    pub(super) at: Nanos,
    pub(super) revision: Revision,
    pub(super) key: Option<Blob>,
    /// In words, as the rest of a sentence that begins with its time.
    pub(super) what: String,
    /// For an altered event, the field that is wrong.
    pub(super) field: Option<String>,
    /// Set for something that was not received in time: until when its stream was read.
    pub(super) read_until: Option<Nanos>,
}

impl Violation {
    /// A violation of a watch as a whole.
    pub(super) fn new(kind: &'static AnomalyKind, at: Nanos, revision: Revision, what: String) -> Self {
        Self { kind, at, revision, key: None, what, field: None, read_until: None }
    }

    fn about(self, key: &Blob) -> Self {
        Self { key: Some(key.clone()), ..self }
    }
}

impl Message {
    /// The revision that the log must have reached.
    pub(super) fn needs(&self) -> Revision {
        match self {
            Self::Events(_, events, _) => events.iter().map(|event| event.kv.mod_revision).max().unwrap_or(0),
            Self::Bookmark(_, revision) | Self::Closed { owed: revision, .. } => *revision,
            Self::Broken => 0,
        }
    }
}

impl ClientWatch {
    /// `had` is the revision that its member is known to have reached when the request was sent.
    pub(super) fn new(opened: &WatchOpened, compacted: Option<Revision>, overtaken: usize, had: Revision, dialect: Dialect) -> Self {
        let start = opened.start_revision;
        Self {
            dialect,
            opened: opened.clone(),
            compacted,
            cancelled: false,
            is_closed: false,
            created: None,
            overtaken,
            follows_old_requests: false,
            created_revision: 0,
            waiting: VecDeque::new(),
            received: start.max(1) - 1,
            range: None,
            last_received: 0,
            last_events: 0,
            has_previous: false,
            is_start_unknown: start <= 0,
            lowest: if start > 0 { start } else { had + 1 },
            first: (start > 0).then_some(start),
            next: None,
            last_event: 0,
            bookmark: 0,
            partial: None,
            missed: BTreeSet::new(),
        }
    }

    /// The member confirmed it, with its header's revision: a watch from "now" must deliver everything above that.
    pub(super) fn create(&mut self, at: Nanos, revision: Revision) {
        self.created.get_or_insert(at);
        self.created_revision = revision;
        if self.first.is_none() {
            self.first = Some(revision + 1);
            self.received = revision;
        }
    }

    /// Whether a message that arrives then may have been prepared before the confirmation.
    pub(super) fn is_just_created(&self, at: Nanos) -> bool {
        self.created.is_none_or(|created| at < created + RIGHT_BEHIND)
    }

    /// Whether its stream's progress response may belong to an old request. etcd handles a stream's requests in order, so such a response
    /// has no later revision than `created`, and is queued before any of this watch's events.
    pub(super) fn may_have_overtaken(&self, revision: Revision) -> bool {
        self.follows_old_requests && revision <= self.created_revision && self.last_received == 0
    }

    /// Its owner takes a progress notification at its word.
    pub(super) fn notified(&mut self, revision: Revision) {
        self.received = revision.max(self.received);
        self.is_start_unknown = false;
    }

    /// It received an event of this revision, and therefore everything from its start up to it.
    pub(super) fn delivered(&mut self, revision: Revision) {
        self.last_received = revision.max(self.last_received);
        self.received = if self.is_start_unknown { revision } else { revision.max(self.received) };
        self.is_start_unknown = false;
    }

    /// Why its member had no cause to cancel it, as the rest of a sentence. A watch that was never created may have been refused.
    pub(super) fn needless_cancel(&self, compact_revision: Revision) -> Option<String> {
        let needed = self.opened.start_revision.max(self.last_received + 1);
        match compact_revision {
            0 => self.created.map(|_| "its member cancelled it, without a request and without a compaction.".to_owned()),
            // Releases that accept a negative start take it for a revision below every compaction.
            _ if compact_revision > needed || (self.opened.start_revision < 0 && self.last_received == 0) => None,
            _ => Some(format!(
                "it was cancelled for a compaction at revision {compact_revision}, but needed nothing below revision {needed}."
            )),
        }
    }

    /// Processes the next message, now that the log has reached it.
    pub(super) fn check_message(&mut self, message: Message, range: &mut WatchedRange, report: &mut Report) {
        self.next = self.next.or(self.first).map(|next| next.max(range.known_from));
        if let Some(next) = self.next.filter(|next| *next <= message.needs()) {
            range.load_from(next);
        }
        match message {
            Message::Events(at, events, compacted) => {
                self.has_previous |= events.iter().any(|event| event.previous.is_some());
                let mut last = 0;
                for events in events.chunk_by(|one, next| one.kv.mod_revision == next.kv.mod_revision) {
                    let revision = events[0].kv.mod_revision;
                    if revision < last {
                        let what = format!("it received revision {revision} after revision {last}, in one message.");
                        report.violations.push(Violation::new(&UNORDERED, at, revision, what));
                    }
                    last = last.max(revision);
                    range.load_from(revision);
                    self.revision(at, events, compacted, range, report);
                }
            }
            Message::Bookmark(at, revision) => self.bookmark(at, revision, range, report),
            Message::Closed { at, read_until, owed } => {
                self.give_up_partial(report);
                if let Some(change) = self.owed(owed, range).first() {
                    let delivered = format!("the member had delivered that to its collector more than {} s earlier", seconds(PATIENCE));
                    let what = format!("its owner closed it before it had received {}: {delivered}.", change.describe());
                    report.violations.push(Violation { read_until: Some(read_until), ..change.violation(&STALLED, at, what) });
                }
            }
            Message::Broken => self.give_up_partial(report),
        }
    }

    /// Judges the events of one revision in a message: at least one. `compacted` is as in [`Message::Events`].
    fn revision(&mut self, at: Nanos, events: &[WatchEvent], compacted: Revision, range: &WatchedRange, report: &mut Report) {
        let revision = events[0].kv.mod_revision;
        report.events += events.len() as u64;
        let mut violation = |kind, what| report.violations.push(Violation::new(kind, at, revision, what).about(&events[0].kv.key));
        if self.first.is_none() {
            return violation(&BELOW_START, format!("it received revision {revision} before the member had confirmed the watch."));
        }
        if revision < self.lowest {
            let although = match self.opened.start_revision {
                start @ 1.. => format!("it starts at revision {start}"),
                _ => format!("the member had already reached revision {} when the watch was opened", self.lowest - 1),
            };
            return violation(&BELOW_START, format!("it received revision {revision}, although {although}."));
        }
        if revision < range.known_from {
            report.too_old += 1;
            self.last_event = self.last_event.max(revision);
            return;
        }
        if let Some(partial) = self.partial.as_mut().filter(|partial| partial.revision == revision)
            && let missing = undelivered(&partial.missing, events)
            && missing.len() < partial.missing.len()
        {
            partial.missing = missing;
            return violation(&SPLIT_REVISION, format!("it received the events of revision {revision} in more than one message."));
        }
        if revision <= self.last_event.max(self.bookmark) {
            let (last, bookmark) = (self.last_event, self.bookmark);
            let was_missed = self.missed.remove(&revision);
            let (kind, when) = if revision > last {
                (&BOOKMARK_BROKEN, format!("after a progress notification for revision {bookmark}"))
            } else if was_missed {
                (&UNORDERED, format!("only after revision {last}"))
            } else {
                (&DUPLICATED_EVENT, format!("a second time, after revision {last}"))
            };
            violation(kind, format!("it received revision {revision} {when}."));
            self.last_event = last.max(revision);
            return;
        }
        self.give_up_partial(report);
        for changes in self.owed(revision - 1, range).chunk_by(|one, other| one.revision == other.revision) {
            let skipped = &changes[0];
            let what = format!("it received revision {revision} without revision {}, which changed {}.", skipped.revision, keys(changes));
            report.violations.push(skipped.violation(&MISSED_EVENT, at, what));
            self.miss(skipped.revision);
        }
        let expected = range.between(revision, revision);
        self.compare(at, events, range, compacted, report);
        self.partial = Some(Partial { revision, at, missing: undelivered(expected, events) });
        self.next = Some(revision + 1);
        self.last_event = revision;
    }

    /// Compares the events of a revision with what the log has of it.
    fn compare(&self, at: Nanos, events: &[WatchEvent], range: &WatchedRange, compacted: Revision, report: &mut Report) {
        let revision = events[0].kv.mod_revision;
        let expected = range.between(revision, revision);
        for event in events {
            let logged = logged(event, expected, self.dialect);
            let field = if let Err(Alteration::OtherContent(field)) = &logged { Some(field.clone()) } else { None };
            let wrong = match (logged, range.excludes(event)) {
                (_, Some(reason)) => Some((&UNREQUESTED_EVENT, format!("it received the change of {}, although {reason}.", name(event)))),
                (Err(alteration), _) => Some((&ALTERED_EVENT, format!("it received {}.", alteration.describe(event)))),
                (Ok(change), _) if self.opened.options.previous || (self.dialect.volunteers_previous && event.previous.is_some()) => {
                    report.previous += u64::from(event.previous.is_some());
                    self.wrong_previous(at, event, change, compacted)
                }
                (Ok(_), _) if event.previous.is_some() => {
                    Some((&WRONG_PREVIOUS, format!("it received the previous value of {} without having requested it.", name(event))))
                }
                (Ok(_), _) => None,
            };
            report
                .violations
                .extend(wrong.map(|(kind, what)| Violation { field, ..Violation::new(kind, at, revision, what).about(&event.kv.key) }));
        }
        if !is_same_sequence(expected, events) {
            let repeated = events.iter().map(|event| &event.kv.key).duplicates();
            report.violations.extend(repeated.filter_map(|key| wrong_repetition(at, key, events, expected)).next());
        }
    }

    /// What is wrong with the previous value of an event.
    fn wrong_previous(&self, at: Nanos, event: &WatchEvent, of: &Change, compacted: Revision) -> Option<(&'static AnomalyKind, String)> {
        match (&event.previous, of.previous) {
            (Some(received), Previous::Some(before, _)) if event_hash(false, received) == before => None,
            (None, Previous::None) | (_, Previous::Forgotten) => None,
            // A previous value that was compacted cannot be sent.
            (None, Previous::Some(..)) if of.revision <= compacted => None,
            (None, Previous::Some(..)) => {
                // etcd holds such messages back until the watch is confirmed, and sends them directly afterwards.
                let is_unprepared = !self.has_previous && self.created.is_some_and(|created| at < created + RIGHT_BEHIND);
                let kind = if is_unprepared { &PREVIOUS_MISSING_AT_CREATION } else { &WRONG_PREVIOUS };
                let although = "although there was one and no compaction had removed it";
                Some((kind, format!("it requested previous values and received none for {}, {although}.", name(event))))
            }
            (Some(received), expected) => {
                let but = match expected {
                    Previous::Some(_, revision) if revision == received.mod_revision => "with other content than was written".to_owned(),
                    Previous::Some(_, revision) => format!("the key was last written at revision {revision}"),
                    _ => "the key did not exist before".to_owned(),
                };
                let received = format!("version {} of revision {}", received.version, received.mod_revision);
                Some((&WRONG_PREVIOUS, format!("it received {received} as the previous value of {}, but {but}.", name(event))))
            }
        }
    }

    fn bookmark(&mut self, at: Nanos, revision: Revision, range: &WatchedRange, report: &mut Report) {
        report.bookmarks += 1;
        if self.partial.as_ref().is_some_and(|partial| partial.revision <= revision) {
            self.give_up_partial(report);
        }
        let owed = self.owed(revision, range);
        if let (Some(first), Some(last)) = (owed.first(), owed.last()) {
            let more =
                if first.revision < last.revision { format!(", nor later ones up to revision {}", last.revision) } else { String::new() };
            let lacking = first.describe();
            let what = format!("it received a progress notification for revision {revision}, but had not received {lacking}{more}.");
            report.violations.push(first.violation(&BOOKMARK_BROKEN, at, what));
            owed.iter().for_each(|change| self.miss(change.revision));
        }
        self.next = self.next.map(|next| next.max(revision + 1));
        self.bookmark = self.bookmark.max(revision);
    }

    /// What it should have received up to a revision and did not.
    fn owed<'range>(&self, revision: Revision, range: &'range WatchedRange) -> &'range [Change] {
        self.next.map_or(&[], |next| range.between(next, revision))
    }

    fn give_up_partial(&mut self, report: &mut Report) {
        let Some(Partial { revision, at, missing }) = self.partial.take() else { return };
        let Some(first) = missing.first() else { return };
        let what = format!("it received only a part of revision {revision}, without the change of {}.", keys(&missing));
        report.violations.push(first.violation(&MISSED_EVENT, at, what));
    }

    fn miss(&mut self, revision: Revision) {
        self.missed.insert(revision);
        if self.missed.len() > MISSED_MAX {
            self.missed.pop_first();
        }
    }
}

impl Change {
    fn is_like(&self, event: &WatchEvent) -> bool {
        self.deleted == event.deleted && self.key == event.kv.key
    }

    /// That it was not received, or not in time.
    fn violation(&self, kind: &'static AnomalyKind, at: Nanos, what: String) -> Violation {
        Violation::new(kind, at, self.revision, what).about(&self.key)
    }

    fn describe(&self) -> String {
        format!("revision {}, which changed {}", self.revision, self.key.to_text())
    }
}

/// Whether the events are puts and deletions of the same keys as the changes, in the same order.
fn is_same_sequence(changes: &[Change], events: &[WatchEvent]) -> bool {
    changes.len() == events.len() && changes.iter().zip(events).all(|(change, event)| change.is_like(event))
}

/// The changes of a revision that its events lack. An event delivers one change of its key, even if it is altered.
fn undelivered(changes: &[Change], events: &[WatchEvent]) -> Vec<Change> {
    if is_same_sequence(changes, events) {
        return Vec::new();
    }
    let mut left = changes.to_vec();
    for event in events {
        let of_key = || left.iter().position(|change| change.key == event.kv.key);
        if let Some(position) = left.iter().position(|change| change.is_like(event)).or_else(of_key) {
            left.remove(position);
        }
    }
    left
}

/// What is wrong with several events of one key in a revision: there are more than it has changes, or they are in another order.
fn wrong_repetition(at: Nanos, key: &Blob, events: &[WatchEvent], changes: &[Change]) -> Option<Violation> {
    let revision = events.first()?.kv.mod_revision;
    let received = events.iter().filter(|event| event.kv.key == *key).map(|event| event.deleted).collect_vec();
    let logged = changes.iter().filter(|change| change.key == *key).map(|change| change.deleted).collect_vec();
    let (kind, what) = if received.len() > logged.len() {
        (&DUPLICATED_EVENT, format!("it received the change of {} in revision {revision} twice, in one message.", key.to_text()))
    } else if received.len() == logged.len() && received != logged {
        (&UNORDERED, format!("it received the changes of {} in revision {revision} in the wrong order.", key.to_text()))
    } else {
        return None;
    };
    Some(Violation::new(kind, at, revision, what).about(key))
}

/// Why an event is none of the changes of its revision.
enum Alteration {
    ImpossibleVersion,
    FilledDeletion,
    /// A deletion where the collectors got a put, or the other way round.
    OtherType,
    /// With the first field that differs from the collectors' event, in words.
    OtherContent(String),
    NotInLog,
}

impl Alteration {
    /// What was received instead.
    fn describe(&self, event: &WatchEvent) -> String {
        let WatchEvent { deleted, kv, .. } = event;
        let name = name(event);
        let kind = if *deleted { "deletion" } else { "put" };
        match self {
            Self::ImpossibleVersion => {
                format!("version {} of {name}, created at revision {}: that is impossible", kv.version, kv.create_revision)
            }
            Self::FilledDeletion => {
                format!("a deletion of {name} with a value, a version, a create revision or a lease, which a deleted key cannot have")
            }
            Self::OtherType => format!("a {kind} of {name}, where the collectors got the opposite"),
            Self::OtherContent(field) => format!(
                "`{}` for {name}, which differs from what the collectors delivered: it has {field}",
                excerpt(kv.value.as_bytes(), 0)
            ),
            Self::NotInLog => format!("a {kind} of {name}, which the log does not contain"),
        }
    }
}

/// The change that an event is, among those of its revision.
fn logged<'log>(event: &WatchEvent, changes: &'log [Change], dialect: Dialect) -> Result<&'log Change, Alteration> {
    let WatchEvent { deleted, kv, .. } = event;
    if !deleted && !dialect.lacks_versions && (kv.version == 1) != (kv.create_revision == kv.mod_revision) {
        return Err(Alteration::ImpossibleVersion);
    }
    if *deleted && !dialect.fills_deletions && !kv.is_bare() {
        return Err(Alteration::FilledDeletion);
    }
    let mut of_key = changes.iter().filter(|change| change.key == kv.key).peekable();
    let first = *of_key.peek().ok_or(Alteration::NotInLog)?;
    let content = event_hash(*deleted, kv);
    of_key.find(|change| change.content == content).ok_or_else(|| {
        let Change { version, create_revision, lease, .. } = *first;
        let right = KeyValue { version, create_revision, lease, ..kv.clone() };
        if *deleted == first.deleted { Alteration::OtherContent(wrong_field(kv, &right)) } else { Alteration::OtherType }
    })
}

fn name(event: &WatchEvent) -> String {
    format!("{} in revision {}", event.kv.key.to_text(), event.kv.mod_revision)
}

fn keys(changes: &[Change]) -> String {
    first_few(&changes.iter().map(|change| change.key.to_text()).collect::<Vec<_>>(), 3)
}
