//! Finds out whether the log explains the members' final data, and from which revision on it may be stitched from several histories.

use std::collections::BTreeMap;
use std::hash::BuildHasher as _;

use rustc_hash::{FxBuildHasher, FxHashMap};
use ticketcd_history::audit::{AuditPage, AuditStage};
use ticketcd_history::call::{CallId, CallOutcome};
use ticketcd_history::event::Event;
use ticketcd_history::run_info::RunInfo;
use ticketcd_history::watch::WatchEvent;
use ticketcd_history::{Blob, MemberIndex, Revision};

use crate::core::audits::{Audits, MemberSet, member_bit};
use crate::core::check::{View, Viewed};
use crate::core::engine::LogReader;

/// The log alone does not show what the members hold.
pub(super) struct Doubt {
    /// `None` if the log is still the true history of some member.
    pub(super) stitched_from: Option<Revision>,
}

pub(super) struct LogReview {
    prefix: Blob,
    reader: LogReader,
    /// The first and the last revision of the log so far.
    first: Option<Revision>,
    last: Revision,
    /// The last write of each key in the log.
    keys: FxHashMap<Blob, LastWrite>,
    /// Where the log was when each open write was sent.
    open_writes: FxHashMap<CallId, Revision>,
    /// The lowest revision that a write got although it had been delivered before that write was sent. Collectors resume after their last
    /// revision, so if all members go back, none of them delivers the new content.
    reused_from: Option<Revision>,
    audits: Audits,
    /// For each audit, the lowest revision of a write that either it or the log lacks.
    differences: BTreeMap<(AuditStage, MemberIndex), Revision>,
}

struct LastWrite {
    revision: Revision,
    /// `None` for a deletion.
    value_hash: Option<u64>,
    /// The members that have the key, by the stage of the audit.
    audited_on: [MemberSet; 2],
}

/// The keys that a revision changed, each with the hash of its new value.
type Changes = Vec<(Blob, Option<u64>)>;

#[derive(Debug)]
struct ChangedKeys;

impl View for ChangedKeys {
    fn read(&mut self, events: &[WatchEvent]) -> Viewed {
        let change = |event: &WatchEvent| (event.kv.key.clone(), (!event.deleted).then(|| FxBuildHasher.hash_one(&event.kv.value)));
        Box::new(events.iter().map(change).collect::<Changes>())
    }
}

impl LogReview {
    pub(super) fn new(info: &RunInfo) -> Self {
        Self {
            prefix: info.prefix.as_str().into(),
            reader: LogReader::new(Box::new(ChangedKeys)),
            first: None,
            last: 0,
            keys: FxHashMap::default(),
            open_writes: FxHashMap::default(),
            reused_from: None,
            audits: Audits::default(),
            differences: BTreeMap::new(),
        }
    }

    pub(super) fn observe(&mut self, event: &Event) {
        self.reader.observe(event);
        self.take_revisions();
        self.audits.observe(event);
        match event {
            Event::Invoke(invoke) if invoke.request.may_write() => drop(self.open_writes.insert(invoke.id, self.last)),
            Event::Return(returned) => {
                if let Some(delivered) = self.open_writes.remove(&returned.id)
                    && let CallOutcome::Ok(response) = &returned.outcome
                    && response.wrote()
                    && response.revision <= delivered
                {
                    self.reused_from = Some(response.revision.min(self.reused_from.unwrap_or(Revision::MAX)));
                }
            }
            Event::AuditPage(page) => self.compare(page),
            _ => {}
        }
    }

    fn take_revisions(&mut self) {
        for viewed in self.reader.take_revisions() {
            self.first.get_or_insert(viewed.revision);
            self.last = viewed.revision;
            let Ok(changes) = viewed.view.downcast::<Changes>() else { continue };
            for (key, value_hash) in changes.into_iter().filter(|(key, _)| key.as_bytes().starts_with(self.prefix.as_bytes())) {
                self.keys.insert(key, LastWrite { revision: viewed.revision, value_hash, audited_on: [0; 2] });
            }
        }
    }

    fn compare(&mut self, page: &AuditPage) {
        let logged = self.first.unwrap_or(Revision::MAX)..=self.last;
        for kv in page.kvs.iter().filter(|kv| kv.key.as_bytes().starts_with(self.prefix.as_bytes())) {
            let differs_at = match self.keys.get_mut(&kv.key) {
                Some(write) if write.revision > page.revision => continue,
                Some(write) => {
                    write.audited_on[page.stage as usize] |= member_bit(page.member);
                    if write.revision == kv.mod_revision && write.value_hash == Some(FxBuildHasher.hash_one(&kv.value)) {
                        continue;
                    }
                    write.revision.max(kv.mod_revision)
                }
                None => kv.mod_revision,
            };
            if logged.contains(&differs_at) {
                let lowest = self.differences.entry((page.stage, page.member)).or_insert(differs_at);
                *lowest = differs_at.min(*lowest);
            }
        }
    }

    /// `None` if the log explains every audit.
    pub(super) fn finish(mut self) -> Option<Doubt> {
        self.reader.finish();
        self.take_revisions();
        let log = self.reader.summary();
        let mut is_any_different = false;
        // An audit that agrees with the log confirms it only if its member was not behind.
        let mut up_to_date = Vec::new();
        for stage in [AuditStage::Healed, AuditStage::Restarted] {
            for (member, facts) in self.audits.facts(stage) {
                let difference = self.lowest_difference(stage, member, facts.content_revision());
                is_any_different |= difference.is_some();
                if self.audits.up_to_date(stage) & member_bit(member) != 0 {
                    up_to_date.push(difference);
                }
            }
        }
        // A gap explains any difference, and the checks already allow for it.
        let differences: Option<Vec<Revision>> = up_to_date.into_iter().collect();
        let unexplained_from = differences.and_then(|differences| differences.into_iter().max()).filter(|_| log.missing == 0);
        let stitched_from = [log.diverged_from, self.reused_from, unexplained_from].into_iter().flatten().min();
        (is_any_different || stitched_from.is_some()).then_some(Doubt { stitched_from })
    }

    fn lowest_difference(&self, stage: AuditStage, member: MemberIndex, read_at: Revision) -> Option<Revision> {
        let should_exist = self.keys.values().filter(|write| write.value_hash.is_some() && write.revision <= read_at);
        let missing = should_exist.filter(|write| write.audited_on[stage as usize] & member_bit(member) == 0);
        missing.map(|write| write.revision).chain(self.differences.get(&(stage, member)).copied()).min()
    }
}
