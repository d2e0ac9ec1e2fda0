//! Detects gaps in the log on a shared cluster. Other clients' revisions lie between the run's own revisions, and no collector
//! delivers them.
//!
//! Since revision numbers are not consecutive, three other rules show that none of the run's revisions is missing:
//!
//! * What one collector delivered, every other collector that was open at the time must deliver too.
//! * The versions of a key are consecutive. A put raises the version by one and keeps the create revision, and after a deletion the key
//!   starts again at version 1. If a store does not count versions, each event's previous value identifies the write before it.
//! * At the end, every member has each key in the version that was delivered last.

use std::cmp::Ordering;
use std::collections::VecDeque;

use rustc_hash::FxHashMap;

use super::keep_lowest;
use crate::core::key_space::FIRST_REVISION;
use ticketcd_history::audit::{AuditClosed, AuditPage, AuditStage};
use ticketcd_history::request::KeyValue;
use ticketcd_history::watch::WatchEvent;
use ticketcd_history::{Blob, MemberIndex, Revision};

/// The most deletions that are remembered.
const DELETED_MAX: usize = 4_096;

/// What is known of the keys under the prefix of a run.
#[derive(Default)]
pub(super) struct PrefixLog {
    /// Whether there was no key when the log began: then every key begins at version 1.
    began_empty: bool,
    last_versions: FxHashMap<Blob, Version>,
    /// The most recent deletions. A lease may expire after a member was audited but before that audit is recorded.
    deleted: VecDeque<(Revision, Blob)>,
    audits: FxHashMap<MemberIndex, Comparison>,
}

/// The last version of a key that was delivered.
struct Version {
    create_revision: Revision,
    mod_revision: Revision,
    version: i64,
}

impl Version {
    /// Compares the put `kv` with the version that should follow this one. `Equal` means that it follows directly, `Greater` that a write
    /// in between is missing, and `Less` that the key went back to an older version.
    fn compare_with_next_put(&self, kv: &KeyValue, previous: Option<&KeyValue>) -> Ordering {
        kv.create_revision.cmp(&self.create_revision).then_with(|| match (self.version, kv.version) {
            // This store does not count versions, so the event's previous value must identify the last write.
            (0, 0) => previous.map_or(Ordering::Equal, |previous| previous.mod_revision.cmp(&self.mod_revision)),
            (last, next) => next.cmp(&last.saturating_add(1)),
        })
    }

    /// Whether `kv` is this version. If the store does not count versions, the `mod_revision` must match instead.
    fn matches(&self, kv: &KeyValue) -> bool {
        (self.create_revision, self.version) == (kv.create_revision, kv.version)
            && (self.version != 0 || self.mod_revision == kv.mod_revision)
    }
}

/// The content of a member, compared with what was delivered.
#[derive(Default)]
struct Comparison {
    matching_keys: usize,
    /// The first revision that is in the content and was not delivered.
    undelivered: Option<Revision>,
}

/// What the content of a member shows about the log.
pub(super) enum AuditResult {
    /// The content matches what was delivered, so the log is complete up to this revision.
    Complete(Revision),
    /// The content includes this revision, which was not delivered.
    Undelivered(Revision),
}

impl PrefixLog {
    /// `began_empty` says whether there was no key when the log began.
    pub(super) fn new(began_empty: bool) -> Self {
        Self { began_empty, ..Self::default() }
    }

    /// Applies the events of the log's next revision. If they show that an earlier change to one of their keys is missing, returns the
    /// earliest revision that this change can have had.
    ///
    /// `next` is the revision after the log's head. It is returned if a version goes back, because that excuses no earlier findings.
    pub(super) fn apply_and_find_gap(&mut self, events: &[WatchEvent], next: Revision) -> Option<Revision> {
        let mut missing = None;
        for WatchEvent { deleted, kv, previous } in events {
            if *deleted {
                // If we never saw the deleted key, its creation is missing, and could have been at any time.
                if self.last_versions.remove(&kv.key).is_none() && self.began_empty {
                    keep_lowest(&mut missing, FIRST_REVISION);
                }
                if self.deleted.len() == DELETED_MAX {
                    self.deleted.pop_front();
                }
                self.deleted.push_back((kv.mod_revision, kv.key.clone()));
                continue;
            }
            let KeyValue { create_revision, mod_revision, version, .. } = *kv;
            let earliest = match self.last_versions.insert(kv.key.clone(), Version { create_revision, mod_revision, version }) {
                Some(last) => match last.compare_with_next_put(kv, previous.as_deref()) {
                    Ordering::Equal => continue,
                    Ordering::Greater => last.mod_revision.saturating_add(1),
                    Ordering::Less => next,
                },
                // The key is new to us, but this put did not create it.
                None if self.began_empty && (!matches!(version, 0 | 1) || create_revision != mod_revision) => {
                    create_revision.max(FIRST_REVISION)
                }
                None => continue,
            };
            keep_lowest(&mut missing, earliest.min(next));
        }
        missing
    }

    /// Compares a page of a member's content with the versions that were delivered. Only the audit after healing is used.
    pub(super) fn observe_audit_page(&mut self, page: &AuditPage) {
        if page.stage != AuditStage::Healed {
            return;
        }
        let comparison = self.audits.entry(page.member).or_default();
        let deleted_after_audit =
            |key: &Blob| self.deleted.iter().rev().any(|(revision, deleted)| *revision > page.revision && deleted == key);
        for kv in &page.kvs {
            match self.last_versions.get(&kv.key) {
                Some(last) if last.matches(kv) => comparison.matching_keys += 1,
                // The member has an older version, so it lags or has lost data. That does not indicate a gap in the log.
                Some(last) if last.mod_revision >= kv.mod_revision => {}
                None if deleted_after_audit(&kv.key) => {}
                _ => keep_lowest(&mut comparison.undelivered, kv.mod_revision),
            }
        }
    }

    /// Finishes the comparison with a member's content. Returns `None` if it shows neither that the log is complete nor that it has a gap.
    pub(super) fn observe_audit_end(&mut self, closed: &AuditClosed) -> Option<AuditResult> {
        let comparison = self.audits.remove(&closed.member).unwrap_or_default();
        let facts = closed.outcome.as_ref().ok().filter(|_| self.began_empty)?;
        match comparison.undelivered {
            Some(revision) => Some(AuditResult::Undelivered(revision)),
            None => (comparison.matching_keys == self.last_versions.len()).then(|| AuditResult::Complete(facts.content_revision())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ticketcd_history::audit::{AuditFacts, AuditStatus};

    fn put(key: &str, (create_revision, mod_revision, version): (Revision, Revision, i64)) -> WatchEvent {
        let kv = KeyValue { key: key.into(), create_revision, mod_revision, version, ..KeyValue::default() };
        WatchEvent::new(false, kv)
    }

    fn deleted(key: &str, revision: Revision) -> WatchEvent {
        WatchEvent::new(true, KeyValue { key: key.into(), mod_revision: revision, ..KeyValue::default() })
    }

    /// A member has this content at a revision.
    fn audited(log: &mut PrefixLog, revision: Revision, content: &[WatchEvent]) -> Option<AuditResult> {
        let (stage, member) = (AuditStage::Healed, MemberIndex(0));
        log.observe_audit_page(&AuditPage { stage, member, revision, kvs: content.iter().map(|event| event.kv.clone()).collect() });
        let status = AuditStatus { applied_index: 1, revision: revision + 9, hash: 0, compact_revision: 0 };
        let facts = AuditFacts { before: status.clone(), after: status, leases: Vec::new(), read_at: Some(revision), members: None };
        log.observe_audit_end(&AuditClosed { stage, member, at: 0, outcome: Ok(Box::new(facts)) })
    }

    #[test]
    fn versions_of_a_key_follow_each_other() {
        const NEXT: Revision = 25;
        let before = [put("a", (10, 10, 1)), put("a", (10, 17, 2)), put("b", (18, 18, 1)), deleted("b", 19)];
        for (event, missing, why) in [
            (put("a", (10, 30, 3)), None, "the next version"),
            (put("b", (30, 30, 1)), None, "it begins again after its deletion"),
            (put("a", (10, 30, 4)), Some(18), "a version is skipped"),
            (put("a", (30, 30, 1)), Some(18), "it was deleted in between"),
            (put("c", (9, 30, 2)), Some(9), "a key begins at version 1"),
            (deleted("c", 30), Some(FIRST_REVISION), "it was created at some time"),
            (put("a", (10, 30, 2)), Some(NEXT), "a lost version excuses nothing before it"),
        ] {
            let mut log = PrefixLog::new(true);
            assert_eq!(log.apply_and_find_gap(&before, 1), None);
            assert_eq!(log.apply_and_find_gap(&[event], NEXT), missing, "{why}");
        }
    }

    #[test]
    fn the_content_of_a_member_shows_what_was_not_delivered() {
        let (a, b) = (put("a", (10, 10, 1)), put("b", (12, 12, 1)));
        let mut log = PrefixLog::new(true);
        log.apply_and_find_gap(std::slice::from_ref(&a), 10);
        assert!(matches!(audited(&mut log, 40, std::slice::from_ref(&a)), Some(AuditResult::Complete(40))));
        assert!(matches!(audited(&mut log, 40, &[a.clone(), b.clone()]), Some(AuditResult::Undelivered(12))));
        assert!(audited(&mut log, 40, &[]).is_none(), "a member lacks what was delivered");
        // A lease expires after the members were read, and before that is recorded.
        log.apply_and_find_gap(std::slice::from_ref(&b), 11);
        log.apply_and_find_gap(&[deleted("b", 45)], 13);
        assert!(matches!(audited(&mut log, 40, &[a, b]), Some(AuditResult::Complete(40))));
    }
}
