//! Merges the deliveries of all collectors into one log of revisions.
//!
//! Each revision is taken from the collector that delivers it first, and later deliveries are compared with it by hash. There is no
//! majority vote: if members disagree about a revision, that is reported and not repaired. The log keeps each revision's hash and who
//! delivered it. It keeps the events only for a while, to describe disagreements.
//!
//! On a shared cluster, collectors deliver only the keys under the run's prefix, so revision numbers are not consecutive. The module
//! `prefix_log` explains how gaps are detected there.

mod prefix_log;

use std::collections::BTreeMap;
use std::hash::BuildHasher;

use rustc_hash::{FxBuildHasher, FxHashMap};
use serde::{Deserialize, Serialize};

use self::prefix_log::{AuditResult, PrefixLog};
use crate::core::audits::members_in;
use crate::core::key_space::FIRST_REVISION;
use crate::core::spill::{SpillMap, ValueBudget};
use ticketcd_history::audit::{AuditClosed, AuditPage};
use ticketcd_history::request::KeyValue;
use ticketcd_history::restore::{Bumps, Restore};
use ticketcd_history::watch::{WatchBatch, WatchBody, WatchEvent, WatchOpened, WatchRole};
use ticketcd_history::{Blob, MemberIndex, Nanos, Revision};

/// The merged log. It passes revisions on in order, and keeps only what it needs to compare later deliveries.
#[derive(Default)]
pub struct RevisionLog {
    collectors: BTreeMap<u32, Collector>,
    /// The last revision delivered by each member.
    reached: FxHashMap<MemberIndex, Revision>,
    /// The compacted revision that each member reported. A watch delivers that revision without its deletions.
    compacted: FxHashMap<MemberIndex, Revision>,
    /// The last revision that was appended. `None` until a collector shows where the log starts.
    head: Option<Revision>,
    /// The first slot of the log.
    first_slot: Revision,
    /// The highest slot in `delivered`.
    last_slot: Option<Revision>,
    /// What was delivered of each revision, by [slot](Self::slot_of).
    delivered: SpillMap<Delivered>,
    /// Revisions that arrived early, and wait for the ones before them.
    held: BTreeMap<Revision, Held>,
    /// The events of the last revisions.
    recent: RecentEvents,
    /// Set if the collectors watch only a prefix, and so do not deliver the revisions of other clients.
    prefix_log: Option<Box<PrefixLog>>,
    /// An audit has confirmed that the log is complete up to this revision.
    complete_until: Revision,
    bumps: Bumps,
    /// The counts so far. [`RevisionLog::summary`] fills in the remaining fields.
    summary: LogSummary,
}

/// How complete and consistent the revision log is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogSummary {
    /// The last revision before which none is missing; 0 if there is none.
    pub unbroken_until: Revision,
    pub revisions: u64,
    /// Revisions that no collector delivered.
    pub missing: u64,
    pub first_missing: Option<Revision>,
    /// If collectors watch only a prefix, the first gap may be noticed only at this later revision. Until then the checks assumed that the
    /// log was complete, and `first_missing` is the earliest revision that may be missing.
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
    /// The first revision of which the checks saw only a part, because its first collector split it over several messages. Findings from
    /// there on may be consequences.
    pub partial_from: Option<Revision>,
    /// The first revision that was delivered only after later ones had been passed on, because a collector had skipped it: findings
    /// from there on may be consequences. Only where collectors do not watch everything.
    pub late_from: Option<Revision>,
    /// How many keys there were under the prefix before the log began, where they were counted.
    pub keys_before: Option<u64>,
}

impl LogSummary {
    /// If revisions are missing, a sentence that says from where on the log was not checked.
    pub fn gap(&self) -> Option<String> {
        if self.missing == 0 {
            return None;
        }
        Some(format!("Revisions are missing after {}: later ones were not checked.", self.unbroken_until))
    }
}

/// A watch that collects every revision from one member.
struct Collector {
    member: MemberIndex,
    /// The first revision that it must deliver.
    start: Revision,
    /// The first revision that it may deliver. This is 0 for a watch without a start revision: from etcd 3.4.38, 3.5.22 and 3.6.2 on, the
    /// header of `created` is read after the watch is registered, so revisions up to that header's may be delivered too.
    lowest: Revision,
    last: Option<LastDelivery>,
    whole_key_space: bool,
    /// A disagreement about its last revision. It is reported only when the next revision arrives, because the rest of a split revision may
    /// still resolve it.
    disagreement: Option<Disagreement>,
}

/// The highest revision that a collector has delivered, and the hash of that delivery.
#[derive(Clone, Copy)]
struct LastDelivery {
    revision: Revision,
    hash: u64,
}

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
struct Delivered {
    /// The hash of the revision's events.
    #[serde(with = "postcard::fixint::le")]
    hash: u64,
    /// The members that delivered it, one bit each.
    by: u16,
}

/// A revision that is held back until the ones before it come.
pub struct Held {
    pub at: Nanos,
    pub events: Vec<WatchEvent>,
    /// Whether a collector that delivered it has watched since the end of the log, so that nothing can be missing in between. This is used
    /// if collectors watch only a prefix.
    is_connected: bool,
}

/// The events of the last revisions, to describe differences. A revision leaves when all members have agreed on it. They are kept
/// serialized, because hardly any is ever read.
#[derive(Default)]
struct RecentEvents {
    encoded: BTreeMap<Revision, Blob>,
    budget: ValueBudget,
    buffer: Vec<u8>,
}

impl RecentEvents {
    /// The most revisions that are kept.
    const COUNT_MAX: usize = 8_192;

    /// Stores the events of a revision. When the store is full, the oldest revision is dropped.
    fn remember(&mut self, revision: Revision, events: &[WatchEvent]) {
        if self.encoded.len() >= Self::COUNT_MAX
            && let Some((_, oldest)) = self.encoded.pop_first()
        {
            self.budget.release(&oldest);
        }
        self.buffer.clear();
        // An event that cannot be encoded could not have been recorded.
        let Ok(()) = postcard::to_extend(events, &mut self.buffer) else { return };
        if let Some(replaced) = self.encoded.insert(revision, self.budget.keep(&Blob::from(&self.buffer))) {
            self.budget.release(&replaced);
        }
    }

    fn forget(&mut self, revision: Revision) {
        if let Some(encoded) = self.encoded.remove(&revision) {
            self.budget.release(&encoded);
        }
    }

    fn get(&self, revision: Revision) -> Option<Vec<WatchEvent>> {
        postcard::from_bytes(&self.encoded.get(&revision)?.read()).ok()
    }
}

/// The result of a delivery.
#[derive(Default)]
pub struct Offer {
    /// Whether the revision was appended to the log. Otherwise it was delivered before, or is [held back](RevisionLog::release_next_held).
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
    /// Registers a collector, and ignores any other watch. Returns true if the key space starts with this watch, which means that it is the
    /// first collector, has a start revision, and found its range empty.
    pub fn observe_watch_opened(&mut self, opened: &WatchOpened) -> bool {
        if opened.role != WatchRole::Collector {
            return false;
        }
        // Only a watch of all keys delivers every revision.
        let whole_key_space = opened.is_of_everything();
        let mut began_empty = false;
        if self.collectors.is_empty() {
            began_empty = opened.keys_before == Some(0) && opened.start_revision > 0;
            self.summary.keys_before = opened.keys_before;
            self.prefix_log = if whole_key_space { None } else { Some(Box::new(PrefixLog::new(began_empty))) };
            if self.prefix_log.is_some() && opened.keys_before.is_none() {
                // Without a count of the keys under the prefix, their earlier state is unknown.
                self.mark_missing(opened.start_revision);
            }
        }
        let member = opened.member;
        let start = opened.start_revision;
        let collector = Collector { member, start, lowest: start, last: None, whole_key_space, disagreement: None };
        self.collectors.insert(opened.subscription, collector);
        self.summary.subscriptions += 1;
        self.reached.entry(opened.member).or_default();
        if opened.start_revision > 0 {
            self.begin_at(opened.start_revision);
        }
        began_empty
    }

    /// Handles a collector's message that has no events. For a collector without a start revision, `created` shows from where on it must
    /// deliver. A cancellation shows up to where its member has compacted.
    pub fn observe_status_message(&mut self, batch: &WatchBatch) {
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

    /// Skips the revisions that a restore has bumped over. A log of a prefix skips revisions anyway.
    pub fn bump(&mut self, restore: Restore) {
        let Some(head) = self.head.filter(|head| self.prefix_log.is_none() && *head <= restore.kept) else { return };
        self.mark_missing_after(head, restore.kept.abs_diff(head));
        self.head = Some(restore.resumed);
        self.bumps.add(restore);
    }

    /// Moves the start of the log back to `start`, unless a revision has already been appended.
    fn begin_at(&mut self, start: Revision) {
        let before_first = start.max(FIRST_REVISION) - 1;
        if self.summary.revisions == 0 && self.head.is_none_or(|head| before_first < head) {
            self.head = Some(before_first);
        }
    }

    /// Adds what one message of a collector contains for one revision. Returns whether that revision is the next of the log, and what is
    /// wrong with the delivery. Returns `None` if the subscription is not a collector.
    pub fn add_delivery(&mut self, subscription: u32, at: Nanos, revision: Revision, events: &[WatchEvent]) -> Option<Offer> {
        let collector = self.collectors.get_mut(&subscription)?;
        self.summary.deliveries += 1;
        let member = collector.member;
        let hash = content_hash(events);
        let compacted = self.compacted.get(&member).copied().unwrap_or(0);

        // First check the delivery against the collector's own stream.
        let delivered_until = collector.delivered_until().max(compacted);
        let next_delivered = if self.prefix_log.is_some() { self.delivered.first_after(delivered_until) } else { None };
        let skipped = next_delivered.map(|(next, _)| next).filter(|next| *next < revision);
        let flaw = collector.irregularity(revision, hash, compacted).or(skipped.map(|skipped| (IrregularityKind::Skipped, skipped)));
        let mut irregularity = flaw.map(|(kind, against)| Irregularity { kind, member, subscription, revision, against, at });
        if collector.last.is_none_or(|last| revision >= last.revision) {
            collector.last = Some(LastDelivery { revision, hash });
        }
        let whole_key_space = collector.whole_key_space;
        // A collector cannot deliver what a compaction has removed.
        let covered_from = if whole_key_space { collector.start } else { collector.start.max(compacted.saturating_add(1)) };
        let reached = self.reached.entry(member).or_default();
        *reached = revision.max(*reached);
        if revision <= compacted {
            // A compacted revision lacks its deletions, so it is no evidence of the revision's content.
            return Some(Offer { irregularity, ..Offer::default() });
        }

        // Then merge it into the log. A revision without a slot is before the start of the log, or implausibly far ahead of it.
        let head = *self.head.get_or_insert(revision.saturating_sub(1));
        let is_connected = covered_from <= head.saturating_add(1);
        let mut is_next = false;
        let mut disagreement = None;
        if let Some(slot) = self.slot_of(revision) {
            let Delivered { hash: first_hash, by: deliverers } = self.delivered.get(slot).unwrap_or_default();
            let delivered = Delivered { hash, by: deliverers | deliverer_bit(member) };
            if deliverers != 0 && irregularity.as_ref().is_some_and(|irregularity| irregularity.kind == IrregularityKind::Split) {
                // This is the rest of a revision that the collector split over several messages.
                if deliverers == deliverer_bit(member) {
                    self.extend_split_revision(slot, revision, events);
                } else {
                    self.retry_comparison_with_rest(subscription, slot, events);
                }
                return Some(Offer { irregularity, ..Offer::default() });
            } else if deliverers != 0 {
                // The revision was delivered before, so the contents must agree.
                if first_hash == hash {
                    self.summary.compared += 1;
                    self.record_delivery(slot, delivered);
                    if delivered.by.count_ones() as usize == self.reached.len() {
                        self.recent.forget(revision);
                    }
                } else {
                    let others = members_in(deliverers.into()).collect();
                    let other_events = self.recent.get(revision);
                    disagreement = Some(Disagreement { revision, at, member, events: events.to_vec(), others, other_events });
                }
                if let Some(held) = self.held.get_mut(&revision) {
                    held.is_connected |= is_connected;
                }
            } else if revision > head {
                // The revision is new. It is held back if others may still come before it.
                self.record_delivery(slot, delivered);
                self.recent.remember(revision, events);
                let follows_head = if whole_key_space { revision == head.saturating_add(1) } else { is_connected };
                is_next = follows_head && self.held.is_empty();
                if is_next {
                    self.append(revision, events);
                } else {
                    self.held.insert(revision, Held { at, events: events.to_vec(), is_connected: follows_head });
                }
            } else if self.prefix_log.is_some() {
                // The revision is new, but the log has already gone past it, so another collector must have skipped it.
                self.record_delivery(slot, delivered);
                self.recent.remember(revision, events);
                self.mark_missing(revision);
                keep_lowest(&mut self.summary.late_from, revision);
                irregularity = irregularity.or_else(|| self.find_skipping_collector(subscription, revision, at));
            }
        }

        // The collector's previous revision can get no more parts, so a disagreement about it is final.
        let collector = self.collectors.get_mut(&subscription)?;
        let confirmed = std::mem::replace(&mut collector.disagreement, disagreement);
        if let Some(confirmed) = &confirmed {
            keep_lowest(&mut self.summary.diverged_from, confirmed.revision);
        }
        Some(Offer { is_next, irregularity, disagreement: confirmed })
    }

    /// Returns the disagreements about each collector's last revision. Call this when the history ends, because no later delivery will
    /// confirm them.
    pub fn take_pending_disagreements(&mut self) -> Vec<Disagreement> {
        let last: Vec<Disagreement> = self.collectors.values_mut().filter_map(|collector| collector.disagreement.take()).collect();
        for disagreement in &last {
            keep_lowest(&mut self.summary.diverged_from, disagreement.revision);
        }
        last
    }

    /// Appends and returns the first held-back revision, if it need not wait any longer. It waits for missing earlier revisions until every
    /// member is past them or the history ends, and then they are counted as missing.
    pub fn release_next_held(&mut self, record_ends: bool) -> Option<(Revision, Held)> {
        let (&revision, held) = self.held.first_key_value()?;
        let head = self.head?;
        let missing_before = match &self.prefix_log {
            None => u64::try_from(revision.saturating_sub(head).saturating_sub(1)).unwrap_or(0),
            Some(_) => u64::from(!held.is_connected),
        };
        let everyone_is_past = || self.reached.values().all(|reached| *reached >= revision);
        if missing_before > 0 && !record_ends && !everyone_is_past() {
            return None;
        }
        self.mark_missing_after(head, missing_before);
        let held = self.held.remove(&revision)?;
        self.append(revision, &held.events);
        Some((revision, held))
    }

    /// Counts the revisions that are missing at the end of the log. `acknowledged` is the highest revision of an acknowledged write, and
    /// `reached` is the highest revision that any member had.
    pub fn end_at(&mut self, acknowledged: Revision, reached: Revision) {
        let Some(head) = self.head else { return };
        if self.prefix_log.is_none() {
            self.mark_missing_after(head, u64::try_from(reached.max(acknowledged).saturating_sub(head)).unwrap_or(0));
        } else if acknowledged > head.max(self.complete_until) {
            // `reached` proves nothing here, because it includes the revisions of other clients.
            self.mark_missing(acknowledged);
        }
    }

    /// Compares a page of a member's content with the log. This is needed only if collectors watch a prefix, to detect missing revisions.
    pub fn observe_audit_page(&mut self, page: &AuditPage) {
        if let Some(prefix_log) = &mut self.prefix_log {
            prefix_log.observe_audit_page(page);
        }
    }

    /// Concludes from a member's finished audit whether the log is complete. This is needed only if collectors watch a prefix.
    pub fn observe_audit_end(&mut self, closed: &AuditClosed) {
        match self.prefix_log.as_mut().and_then(|prefix_log| prefix_log.observe_audit_end(closed)) {
            Some(AuditResult::Complete(revision)) => self.complete_until = self.complete_until.max(revision),
            Some(AuditResult::Undelivered(revision)) if self.has_hole() => self.mark_missing(revision),
            Some(AuditResult::Undelivered(revision)) => self.notice_gap(revision, Revision::MAX),
            None => {}
        }
    }

    pub fn summary(&self) -> LogSummary {
        let unbroken_until = match (self.summary.revisions, self.summary.first_missing) {
            (0, _) => 0,
            (_, Some(missing)) => missing - 1,
            (_, None) => self.head.unwrap_or(0).max(self.complete_until),
        };
        LogSummary { unbroken_until, members: self.reached.len(), ..self.summary }
    }

    /// Whether any revision is known to be missing so far.
    pub fn has_hole(&self) -> bool {
        self.summary.missing > 0
    }

    /// Makes `revision` the head of the log. If collectors watch only a prefix, its events may reveal that an earlier revision is missing.
    fn append(&mut self, revision: Revision, events: &[WatchEvent]) {
        let next = self.head.unwrap_or(0).saturating_add(1);
        match self.prefix_log.as_mut().and_then(|prefix_log| prefix_log.apply_and_find_gap(events, next)) {
            // A known gap already explains this, so the findings from before that gap remain valid.
            Some(_) if self.has_hole() => self.mark_missing(next),
            Some(earliest) => self.notice_gap(earliest, revision),
            None => {}
        }
        self.head = Some(revision);
        self.summary.revisions += 1;
    }

    /// Records the log's first gap, which lies somewhere from `earliest` up to `noticed_at`.
    fn notice_gap(&mut self, earliest: Revision, noticed_at: Revision) {
        self.summary.gap_noticed_at = Some(noticed_at);
        self.mark_missing(earliest);
    }

    /// Records that at least one revision is missing, at or after `revision`.
    fn mark_missing(&mut self, revision: Revision) {
        self.summary.missing = self.summary.missing.saturating_add(1);
        keep_lowest(&mut self.summary.first_missing, revision);
    }

    /// Records that the `count` revisions directly after `head` are missing.
    fn mark_missing_after(&mut self, head: Revision, count: u64) {
        if count > 0 {
            self.summary.missing = self.summary.missing.saturating_add(count);
            self.summary.first_missing.get_or_insert(head + 1);
        }
    }

    /// Finds a collector other than `deliverer` that should have delivered the revision `skipped`, but went past it.
    fn find_skipping_collector(&self, deliverer: u32, skipped: Revision, at: Nanos) -> Option<Irregularity> {
        let compacted = |member: &MemberIndex| self.compacted.get(member).copied().unwrap_or(0);
        self.collectors.iter().find_map(|(&subscription, &Collector { member, start, last, .. })| {
            let revision = last.map(|last| last.revision).filter(|last| *last > skipped)?;
            let had_to_deliver = start.max(compacted(&member).saturating_add(1)) <= skipped && subscription != deliverer;
            if !had_to_deliver {
                return None;
            }
            Some(Irregularity { kind: IrregularityKind::Skipped, member, subscription, revision, against: skipped, at })
        })
    }

    /// The key of a revision in `delivered`. `None` if it is before the log, or implausibly far ahead of it.
    fn slot_of(&mut self, revision: Revision) -> Option<Revision> {
        /// More revisions than can be written while a watch is silent. The limit keeps a corrupt number out of the log.
        const FARTHEST_AHEAD: Revision = 1 << 22;
        if self.prefix_log.is_some() {
            return Some(revision);
        }
        if self.last_slot.is_none() {
            self.first_slot = self.bumps.unbumped(self.head.unwrap_or(0)).saturating_add(1);
        }
        let next = self.last_slot.map_or(self.first_slot, |last| last.saturating_add(1));
        let slot = self.bumps.unbumped(revision);
        let tracked = self.first_slot..=next.saturating_add(FARTHEST_AHEAD);
        if tracked.contains(&slot) { Some(slot) } else { None }
    }

    /// Handles the rest of a split revision that another member has also delivered. The first part looked like a disagreement, which is
    /// withdrawn if the parts together match.
    fn retry_comparison_with_rest(&mut self, subscription: u32, slot: Revision, rest: &[WatchEvent]) {
        let Some(collector) = self.collectors.get_mut(&subscription) else { return };
        let Some(disagreement) = &mut collector.disagreement else { return };
        disagreement.events.extend_from_slice(rest);
        let Delivered { hash, by } = self.delivered.get(slot).unwrap_or_default();
        if hash == content_hash(&disagreement.events) {
            collector.disagreement = None;
            self.summary.compared += 1;
            self.delivered.insert(slot, Delivered { hash, by: by | deliverer_bit(collector.member) });
        }
    }

    /// Handles the rest of a split revision that no other member has delivered yet, so that later deliveries are compared with the whole
    /// revision. If the first part was already appended, the checks have seen an incomplete revision.
    fn extend_split_revision(&mut self, slot: Revision, revision: Revision, rest: &[WatchEvent]) {
        if let Some(held) = self.held.get_mut(&revision) {
            held.events.extend_from_slice(rest);
        } else {
            keep_lowest(&mut self.summary.partial_from, revision);
        }
        let mut events = self.recent.get(revision).unwrap_or_default();
        events.extend_from_slice(rest);
        self.recent.remember(revision, &events);
        let Delivered { hash, by } = self.delivered.get(slot).unwrap_or_default();
        self.delivered.insert(slot, Delivered { hash: hash.wrapping_add(content_hash(rest)), by });
    }

    fn record_delivery(&mut self, slot: Revision, delivered: Delivered) {
        self.last_slot = self.last_slot.max(Some(slot));
        self.delivered.insert(slot, delivered);
    }
}

impl Collector {
    /// The last revision that this collector has delivered, or the revision before its start.
    fn delivered_until(&self) -> Revision {
        self.last.map_or(self.start.saturating_sub(1), |last| last.revision)
    }

    /// Checks a delivery against this collector's earlier ones. Returns what is wrong with it, and the revision that it conflicts with.
    fn irregularity(&self, revision: Revision, hash: u64, compacted: Revision) -> Option<(IrregularityKind, Revision)> {
        let first = self.start.max(FIRST_REVISION);
        match self.last {
            _ if revision < self.lowest => Some((IrregularityKind::BeforeStart, self.lowest)),
            Some(last) if revision == last.revision && hash == last.hash => Some((IrregularityKind::Duplicate, last.revision)),
            Some(last) if revision == last.revision => Some((IrregularityKind::Split, last.revision)),
            Some(last) if revision < last.revision => Some((IrregularityKind::OutOfOrder, last.revision)),
            // A watch of a prefix is expected to skip the revisions of other keys.
            _ if !self.whole_key_space => None,
            Some(last) if revision > last.revision.saturating_add(1) => Some((IrregularityKind::Gap, last.revision)),
            // A compacted revision that only deleted keys is not delivered, so the watch may begin with the revision after it.
            None if self.start > 0 && revision > first.max(compacted.saturating_add(1)) => Some((IrregularityKind::Gap, first - 1)),
            _ => None,
        }
    }
}

/// Sets `first` to `revision`, unless it already holds a lower one.
fn keep_lowest(first: &mut Option<Revision>, revision: Revision) {
    *first = Some(first.map_or(revision, |first| first.min(revision)));
}

/// A member's bit in [`Delivered::by`]. Members beyond the sixteenth share the last bit.
fn deliverer_bit(member: MemberIndex) -> u16 {
    1 << member.0.min(15)
}

/// An order-independent hash of the events of a revision: the hash of a whole is the sum of the hashes of its parts.
fn content_hash(events: &[WatchEvent]) -> u64 {
    events.iter().fold(events.len() as u64, |sum, event| sum.wrapping_add(event_hash(event.deleted, &event.kv)))
}

/// A hash of an event. For a deletion, only the key and the revision count.
pub(crate) fn event_hash(deleted: bool, kv: &KeyValue) -> u64 {
    if deleted { FxBuildHasher.hash_one((true, &kv.key, kv.mod_revision)) } else { FxBuildHasher.hash_one((false, kv)) }
}
