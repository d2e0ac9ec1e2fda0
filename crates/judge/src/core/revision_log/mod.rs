//! Merges the deliveries of all collectors into one log of revisions.
//!
//! Each revision is taken from the collector that delivers it first; later deliveries of it are compared by a hash. Nothing is
//! merged by majority: a revision about which members disagree is reported, not repaired. Only the hash of a revision and its
//! deliverers are kept; its events only for a while, to describe differences.
//!
//! On a cluster that others use too, collectors deliver only the keys under the run's prefix: `foreign` describes what then takes
//! the place of consecutive numbers.

mod foreign;

use std::collections::BTreeMap;
use std::hash::BuildHasher;

use rustc_hash::{FxBuildHasher, FxHashMap};

use self::foreign::{Audited, ForeignRevisions};
use crate::core::audits::members_of;
use crate::core::key_space::FIRST_REVISION;
use ticketcd_history::audit::{AuditClosed, AuditPage};
use ticketcd_history::request::KeyValue;
use ticketcd_history::watch::{WatchBatch, WatchBody, WatchEvent, WatchOpened, WatchRole};
use ticketcd_history::{MemberIndex, Nanos, Revision};

#[derive(Default)]
pub struct RevisionLog {
    collectors: BTreeMap<u32, Collector>,
    /// The last revision delivered by each member.
    reached: FxHashMap<MemberIndex, Revision>,
    /// The compacted revision that each member reported. A watch delivers that revision without its deletions.
    compacted: FxHashMap<MemberIndex, Revision>,
    /// The last revision that was passed on. `None` before any collector shows where the log starts.
    position: Option<Revision>,
    /// The state of each revision from `known_from` on.
    known_from: Revision,
    hashes: Vec<u64>,
    delivered_by: Vec<u16>,
    held: BTreeMap<Revision, Held>,
    /// The events of the last revisions.
    recent: Recent,
    /// Set where no collector watches everything: revisions of others are then not delivered.
    foreign: Option<Box<ForeignRevisions>>,
    /// The log is known to be complete up to this revision, because members had that content.
    complete_until: Revision,
    /// What the log has come to, except for what [`RevisionLog::summary`] adds.
    so_far: LogSummary,
}

/// What a log of revisions came to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogSummary {
    /// The last revision before which none is missing; 0 if there is none.
    pub unbroken_until: Revision,
    pub revisions: u64,
    /// Revisions that no collector delivered.
    pub missing: u64,
    pub first_missing: Option<Revision>,
    /// Where collectors do not watch everything, the first gap may show only at this later revision. Up to it, the checks took the log
    /// for complete, and `first_missing` is the earliest place that the gap may have.
    pub gap_noticed_at: Option<Revision>,
    /// Deliveries: a revision that two collectors delivered counts twice.
    pub deliveries: u64,
    /// Deliveries that were compared with another of the same revision, and agreed.
    pub compared: u64,
    /// Collectors that were opened.
    pub subscriptions: u64,
    pub members: usize,
    /// The lowest revision of which members delivered different content: the root cause of every finding there or later.
    pub diverged_from: Option<Revision>,
    /// The first revision that was passed on only in part, because its first collector had split it: findings from there on
    /// may be consequences.
    pub partial_from: Option<Revision>,
    /// The first revision that was delivered only after later ones had been passed on, because a collector had skipped it: findings
    /// from there on may be consequences. Only where collectors do not watch everything.
    pub late_from: Option<Revision>,
    /// How many keys there were under the prefix before the log began, where they were counted.
    pub keys_before: Option<u64>,
}

impl LogSummary {
    /// Why a replay of the log does not cover everything, if it does not.
    pub fn gap(&self) -> Option<String> {
        (self.missing > 0).then(|| format!("Revisions are missing after {}: later ones were not checked.", self.unbroken_until))
    }
}

/// A subscription that collects.
struct Collector {
    member: MemberIndex,
    /// The first revision that it must deliver.
    start: Revision,
    /// The first revision that it may deliver. For a watch from "now" it is unknown: from etcd 3.4.38, 3.5.22 and 3.6.2 on,
    /// the header of `created` is read after the watch was registered, so that revisions up to it may be delivered, too.
    lowest: Revision,
    /// The last revision, and the hash of its last delivery.
    last: Option<(Revision, u64)>,
    whole_key_space: bool,
    /// The disagreement about its last revision: reported when that revision is complete, because the rest may still come.
    disagreement: Option<Disagreement>,
}

/// A revision that is held back until the ones before it come.
pub struct Held {
    pub at: Nanos,
    pub events: Vec<WatchEvent>,
    /// Where collectors do not watch everything: whether one that delivered it covers everything between the log and it.
    is_connected: bool,
}

/// The events of the last revisions, to describe differences. They are kept serialized, because hardly any is ever read.
#[derive(Default)]
struct Recent(BTreeMap<Revision, Vec<u8>>);

impl Recent {
    /// Revisions that are kept.
    const COUNT_MAX: usize = 8_192;

    fn remember(&mut self, revision: Revision, events: &[WatchEvent]) {
        let oldest = if self.0.len() < Self::COUNT_MAX { None } else { self.0.pop_first() };
        let mut bytes = oldest.map(|(_, bytes)| bytes).unwrap_or_default();
        bytes.clear();
        // An event that cannot be encoded could not have been recorded.
        if let Ok(bytes) = postcard::to_extend(events, bytes) {
            self.0.insert(revision, bytes);
        }
    }

    fn get(&self, revision: Revision) -> Option<Vec<WatchEvent>> {
        postcard::from_bytes(self.0.get(&revision)?).ok()
    }
}

/// The result of a delivery.
#[derive(Default)]
pub struct Offer {
    /// Whether it is the next revision of the log. Otherwise it was delivered before, or is [held back](RevisionLog::next_held).
    pub is_next: bool,
    /// How it is out of place in the collector's own stream.
    pub irregularity: Option<Irregularity>,
    /// A disagreement about the revision before this one on the same watch.
    pub disagreement: Option<Disagreement>,
}

/// A delivery that violates the guarantees of a watch on the whole key space.
#[derive(Debug)]
pub struct Irregularity {
    pub kind: IrregularityKind,
    pub member: MemberIndex,
    pub subscription: u32,
    pub revision: Revision,
    /// The revision it conflicts with: the one delivered before it, or the start of the watch.
    pub against: Revision,
    pub at: Nanos,
}

/// What is wrong with a delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IrregularityKind {
    /// It was delivered to this subscription before.
    Duplicate,
    /// Its events came in several messages.
    Split,
    /// A later revision was delivered before it.
    OutOfOrder,
    /// It is below the start revision.
    BeforeStart,
    /// Revisions before it were skipped.
    Gap,
    /// A revision before it was skipped that another collector delivered: `against` is that one. Only where collectors do not watch
    /// everything.
    Skipped,
}

/// Two deliveries of a revision with different content, by two members or by one.
#[derive(Clone, Debug)]
pub struct Disagreement {
    pub revision: Revision,
    /// When the second content was delivered.
    pub at: Nanos,
    pub member: MemberIndex,
    pub events: Vec<WatchEvent>,
    /// Who delivered the first content.
    pub others: Vec<MemberIndex>,
    /// The first content, if it is still kept.
    pub other_events: Option<Vec<WatchEvent>>,
}

impl RevisionLog {
    /// A watch was opened; watches that are not collectors are ignored. Returns whether the key space begins with it: the record then does
    /// not have its first revisions, and there was no key in the range.
    pub fn open(&mut self, opened: &WatchOpened) -> bool {
        if opened.role != WatchRole::Collector {
            return false;
        }
        // Only such a watch delivers every revision.
        let whole_key_space = opened.is_of_everything();
        let mut began_empty = false;
        if self.collectors.is_empty() {
            began_empty = opened.keys_before == Some(0) && opened.start_revision > 0;
            self.so_far.keys_before = opened.keys_before;
            self.foreign = (!whole_key_space).then(|| Box::new(ForeignRevisions::new(began_empty)));
            if self.foreign.is_some() && opened.keys_before.is_none() {
                // Nothing shows what there was before.
                self.miss(opened.start_revision);
            }
        }
        let (member, start) = (opened.member, opened.start_revision);
        let collector = Collector { member, start, lowest: start, last: None, whole_key_space, disagreement: None };
        self.collectors.insert(opened.subscription, collector);
        self.so_far.subscriptions += 1;
        self.reached.entry(opened.member).or_default();
        if opened.start_revision > 0 {
            self.begin_at(opened.start_revision);
        }
        began_empty
    }

    /// A message of a collector without events. A collector from "now" must deliver everything after the revision of its
    /// `created` header, and one that starts below the compaction is cancelled.
    pub fn note(&mut self, batch: &WatchBatch) {
        let Some(collector) = self.collectors.get_mut(&batch.subscription) else { return };
        match batch.body {
            WatchBody::Created if collector.start == 0 => {
                let start = batch.revision.saturating_add(1);
                collector.start = start;
                self.begin_at(start);
            }
            WatchBody::Cancelled { compact_revision, .. } => {
                let compacted = self.compacted.entry(collector.member).or_default();
                *compacted = compact_revision.max(*compacted);
            }
            WatchBody::Created | WatchBody::Events(_) | WatchBody::Progress => {}
        }
    }

    /// The log begins at the earliest start, as long as nothing was passed on.
    fn begin_at(&mut self, start: Revision) {
        let before_first = start.max(FIRST_REVISION) - 1;
        if self.so_far.revisions == 0 && self.position.is_none_or(|position| before_first < position) {
            self.position = Some(before_first);
        }
    }

    /// Processes all events that one message of a collector has for one revision. `None` if it belongs to no collector.
    pub fn offer(&mut self, subscription: u32, at: Nanos, revision: Revision, events: &[WatchEvent]) -> Option<Offer> {
        let collector = self.collectors.get_mut(&subscription)?;
        self.so_far.deliveries += 1;
        let member = collector.member;
        let hash = content_hash(events);
        let compacted = self.compacted.get(&member).copied().unwrap_or(0);
        let skipped = self.foreign.as_ref().and_then(|foreign| foreign.between(collector.delivered_until().max(compacted), revision));
        let own = collector.irregularity(revision, hash, compacted).or(skipped.map(|skipped| (IrregularityKind::Skipped, skipped)));
        let mut irregularity = own.map(|(kind, against)| Irregularity { kind, member, subscription, revision, against, at });
        if collector.last.is_none_or(|(last, _)| revision >= last) {
            collector.last = Some((revision, hash));
        }
        let whole_key_space = collector.whole_key_space;
        // What a compaction removed is not delivered.
        let covered_from = if whole_key_space { collector.start } else { collector.start.max(compacted.saturating_add(1)) };
        let reached = self.reached.entry(member).or_default();
        *reached = revision.max(*reached);

        if revision <= compacted {
            // Not the complete revision, so no evidence of its content.
            return Some(Offer { irregularity, ..Offer::default() });
        }
        let position = *self.position.get_or_insert(revision.saturating_sub(1));
        let is_connected = covered_from <= position.saturating_add(1);
        let (mut is_next, mut disagreement) = (false, None);
        // Without a slot it is before the start of the log, or implausibly far ahead of it.
        if let Some(slot) = self.slot(revision) {
            let deliverers = self.delivered_by.get(slot).copied().unwrap_or(0);
            if deliverers != 0 && irregularity.as_ref().is_some_and(|irregularity| irregularity.kind == IrregularityKind::Split) {
                if deliverers == bit(member) {
                    self.complete(slot, revision, events);
                } else {
                    self.reconcile(subscription, slot, events);
                }
                return Some(Offer { irregularity, ..Offer::default() });
            } else if deliverers != 0 {
                if self.hashes.get(slot) == Some(&hash) {
                    self.so_far.compared += 1;
                    self.mark(slot, hash, member);
                } else {
                    let others = members_of(deliverers.into()).collect();
                    let other_events = self.recent.get(revision);
                    disagreement = Some(Disagreement { revision, at, member, events: events.to_vec(), others, other_events });
                }
                if let Some(held) = self.held.get_mut(&revision) {
                    held.is_connected |= is_connected;
                }
            } else if revision > position {
                self.mark(slot, hash, member);
                self.recent.remember(revision, events);
                let follows = if whole_key_space { revision == position.saturating_add(1) } else { is_connected };
                is_next = follows && self.held.is_empty();
                if is_next {
                    self.pass_on(revision, events);
                } else {
                    self.held.insert(revision, Held { at, events: events.to_vec(), is_connected: follows });
                }
            } else if self.foreign.is_some() {
                self.mark(slot, hash, member);
                self.recent.remember(revision, events);
                self.miss(revision);
                lower(&mut self.so_far.late_from, revision);
                irregularity = irregularity.or_else(|| self.skipping(subscription, revision, at));
            }
        }
        // The revision that it delivered before is complete now.
        let collector = self.collectors.get_mut(&subscription)?;
        let whole = std::mem::replace(&mut collector.disagreement, disagreement);
        whole.iter().for_each(|whole| lower(&mut self.so_far.diverged_from, whole.revision));
        Some(Offer { is_next, irregularity, disagreement: whole })
    }

    /// The record ends: the disagreements about the revisions that were delivered last.
    pub fn last_disagreements(&mut self) -> Vec<Disagreement> {
        let last: Vec<Disagreement> = self.collectors.values_mut().filter_map(|collector| collector.disagreement.take()).collect();
        last.iter().for_each(|last| lower(&mut self.so_far.diverged_from, last.revision));
        last
    }

    /// The next revision that was held back and is now next: the ones before it were delivered, or every member is past them,
    /// or the record ends.
    pub fn next_held(&mut self, record_ends: bool) -> Option<(Revision, Held)> {
        let (&revision, held) = self.held.first_key_value()?;
        let position = self.position?;
        let missing_before = match &self.foreign {
            None => u64::try_from(revision.saturating_sub(position).saturating_sub(1)).unwrap_or(0),
            Some(_) => u64::from(!held.is_connected),
        };
        let everyone_is_past = || self.reached.values().all(|reached| *reached >= revision);
        if missing_before > 0 && !record_ends && !everyone_is_past() {
            return None;
        }
        self.miss_after(position, missing_before);
        let held = self.held.remove(&revision)?;
        self.pass_on(revision, &held.events);
        Some((revision, held))
    }

    /// The record ends: the highest revision that an acknowledged write had, and the highest that any member had. What is between
    /// the log and them is missing.
    pub fn end_at(&mut self, acknowledged: Revision, reached: Revision) {
        let Some(position) = self.position else { return };
        if self.foreign.is_none() {
            self.miss_after(position, u64::try_from(reached.max(acknowledged).saturating_sub(position)).unwrap_or(0));
        } else if acknowledged > position.max(self.complete_until) {
            // Members also reach revisions of other clients.
            self.miss(acknowledged);
        }
    }

    /// A page of a member's content, which shows whether the log is complete where revisions of others are not delivered.
    pub fn compare(&mut self, page: &AuditPage) {
        if let Some(foreign) = &mut self.foreign {
            foreign.compare(page);
        }
    }

    /// The end of a member's content.
    pub fn audited(&mut self, closed: &AuditClosed) {
        match self.foreign.as_mut().and_then(|foreign| foreign.audited(closed)) {
            Some(Audited::Complete(revision)) => self.complete_until = self.complete_until.max(revision),
            Some(Audited::Undelivered(revision)) if self.has_hole() => self.miss(revision),
            Some(Audited::Undelivered(revision)) => self.notice_gap(revision, Revision::MAX),
            None => {}
        }
    }

    pub fn summary(&self) -> LogSummary {
        let unbroken_until = match (self.so_far.revisions, self.so_far.first_missing) {
            (0, _) => 0,
            (_, Some(missing)) => missing - 1,
            (_, None) => self.position.unwrap_or(0).max(self.complete_until),
        };
        LogSummary { unbroken_until, members: self.reached.len(), ..self.so_far }
    }

    /// Whether the next revision comes after one that no collector delivered.
    pub fn has_hole(&self) -> bool {
        self.so_far.missing > 0
    }

    fn pass_on(&mut self, revision: Revision, events: &[WatchEvent]) {
        let next = self.position.unwrap_or(0).saturating_add(1);
        match self.foreign.as_mut().and_then(|foreign| foreign.follow(events, next)) {
            // The known gap explains it, and what was found before that gap stands.
            Some(_) if self.has_hole() => self.miss(next),
            Some(earliest) => self.notice_gap(earliest, revision),
            None => {}
        }
        self.position = Some(revision);
        self.so_far.revisions += 1;
    }

    /// The log has its first gap somewhere between these revisions.
    fn notice_gap(&mut self, earliest: Revision, noticed_at: Revision) {
        self.so_far.gap_noticed_at = Some(noticed_at);
        self.miss(earliest);
    }

    /// At least one revision is missing, at or after this one.
    fn miss(&mut self, revision: Revision) {
        self.so_far.missing = self.so_far.missing.saturating_add(1);
        lower(&mut self.so_far.first_missing, revision);
    }

    /// So many revisions directly after this one are missing.
    fn miss_after(&mut self, position: Revision, count: u64) {
        if count > 0 {
            self.so_far.missing = self.so_far.missing.saturating_add(count);
            self.so_far.first_missing.get_or_insert(position + 1);
        }
    }

    /// Another collector went past a revision without delivering it.
    fn skipping(&self, deliverer: u32, skipped: Revision, at: Nanos) -> Option<Irregularity> {
        let compacted = |member: &MemberIndex| self.compacted.get(member).copied().unwrap_or(0);
        self.collectors.iter().find_map(|(&subscription, &Collector { member, start, last, .. })| {
            let (revision, _) = last.filter(|(last, _)| *last > skipped)?;
            let must = start.max(compacted(&member).saturating_add(1)) <= skipped && subscription != deliverer;
            must.then_some(Irregularity { kind: IrregularityKind::Skipped, member, subscription, revision, against: skipped, at })
        })
    }

    /// The index of a revision. `None` if it is before the log, or implausibly far ahead of it.
    fn slot(&mut self, revision: Revision) -> Option<usize> {
        /// More revisions than can be written while a watch is silent; a higher number is not a revision of this log.
        const FARTHEST_AHEAD: usize = 1 << 22;
        if let Some(foreign) = &mut self.foreign {
            return Some(foreign.index(revision));
        }
        if self.hashes.is_empty() {
            self.known_from = self.position.unwrap_or(0).saturating_add(1);
        }
        let slot = usize::try_from(revision.checked_sub(self.known_from)?).ok()?;
        (slot <= self.hashes.len().saturating_add(FARTHEST_AHEAD)).then_some(slot)
    }

    /// The rest of a revision that others delivered completely: together they may agree.
    fn reconcile(&mut self, subscription: u32, slot: usize, rest: &[WatchEvent]) {
        let Some(collector) = self.collectors.get_mut(&subscription) else { return };
        let Some(disagreement) = &mut collector.disagreement else { return };
        disagreement.events.extend_from_slice(rest);
        if self.hashes[slot] == content_hash(&disagreement.events) {
            collector.disagreement = None;
            self.so_far.compared += 1;
            self.delivered_by[slot] |= bit(collector.member);
        }
    }

    /// The rest of a revision that no other collector has delivered: later deliveries are compared with the complete one.
    fn complete(&mut self, slot: usize, revision: Revision, rest: &[WatchEvent]) {
        if let Some(held) = self.held.get_mut(&revision) {
            held.events.extend_from_slice(rest);
        } else {
            lower(&mut self.so_far.partial_from, revision);
        }
        let mut events = self.recent.get(revision).unwrap_or_default();
        events.extend_from_slice(rest);
        self.recent.remember(revision, &events);
        self.hashes[slot] = self.hashes[slot].wrapping_add(content_hash(rest));
    }

    fn mark(&mut self, slot: usize, hash: u64, member: MemberIndex) {
        if slot >= self.hashes.len() {
            self.hashes.resize(slot + 1, 0);
            self.delivered_by.resize(slot + 1, 0);
        }
        self.hashes[slot] = hash;
        self.delivered_by[slot] |= bit(member);
    }
}

impl Collector {
    /// The revision up to which it has delivered everything, or need not.
    fn delivered_until(&self) -> Revision {
        self.last.map_or(self.start.saturating_sub(1), |(last, _)| last)
    }

    /// How a delivery is irregular within this subscription.
    fn irregularity(&self, revision: Revision, hash: u64, compacted: Revision) -> Option<(IrregularityKind, Revision)> {
        let first = self.start.max(FIRST_REVISION);
        match self.last {
            _ if revision < self.lowest => Some((IrregularityKind::BeforeStart, self.lowest)),
            Some((last, content)) if revision == last && content == hash => Some((IrregularityKind::Duplicate, last)),
            Some((last, _)) if revision == last => Some((IrregularityKind::Split, last)),
            Some((last, _)) if revision < last => Some((IrregularityKind::OutOfOrder, last)),
            _ if !self.whole_key_space => None,
            Some((last, _)) if revision > last.saturating_add(1) => Some((IrregularityKind::Gap, last)),
            // Deletions at the compacted revision are not delivered: then the revision after it is the first.
            None if self.start > 0 && revision > first.max(compacted.saturating_add(1)) => Some((IrregularityKind::Gap, first - 1)),
            _ => None,
        }
    }
}

/// Lowers the first revision of a kind to this one.
fn lower(first: &mut Option<Revision>, revision: Revision) {
    *first = Some(first.map_or(revision, |first| first.min(revision)));
}

/// At most sixteen members are distinguished here; later ones share the last bit.
fn bit(member: MemberIndex) -> u16 {
    1 << member.0.min(15)
}

/// An order-independent hash of the events of a revision: the hash of a whole is the sum of the hashes of its parts.
fn content_hash(events: &[WatchEvent]) -> u64 {
    events.iter().fold(events.len() as u64, |sum, event| sum.wrapping_add(event_hash(event.deleted, &event.kv)))
}

/// A hash of an event. Of a deletion only key and revision count.
pub(crate) fn event_hash(deleted: bool, kv: &KeyValue) -> u64 {
    if deleted { FxBuildHasher.hash_one((true, &kv.key, kv.mod_revision)) } else { FxBuildHasher.hash_one((false, kv)) }
}
