//! The log on a cluster that others use too: their revisions are between those of the run, and no collector delivers them.
//!
//! Without consecutive numbers, something else must show that nothing of the run is missing:
//!
//! * what one collector delivered, every other one that was open then must deliver, too;
//! * the versions of a key follow each other: a put raises the version by one and keeps the create revision, and after a deletion
//!   the key begins again at version 1
//!   (a store that counts no versions names the write before in the previous value of each event);
//! * at the end, every key has on each member the version that was delivered last.

use std::cmp::Ordering;
use std::collections::{BTreeMap, VecDeque};

use rustc_hash::FxHashMap;

use super::lower;
use crate::core::key_space::FIRST_REVISION;
use ticketcd_history::audit::{AuditClosed, AuditPage, AuditStage};
use ticketcd_history::request::KeyValue;
use ticketcd_history::watch::WatchEvent;
use ticketcd_history::{Blob, MemberIndex, Revision};

/// Deletions that are remembered.
const DELETED_MAX: usize = 4_096;

/// What is known of the keys under the prefix of a run.
#[derive(Default)]
pub(super) struct ForeignRevisions {
    /// The index of each revision that was delivered.
    indexes: BTreeMap<Revision, usize>,
    /// Whether there was no key when the log began: then every key begins at version 1.
    began_empty: bool,
    chains: FxHashMap<Blob, Version>,
    /// The last deletions: a lease may expire after the members were read, and before that is recorded.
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
    /// Whether a put follows it directly (equal), after a write that is missing (greater), or goes back.
    fn compare_next(&self, kv: &KeyValue, previous: Option<&KeyValue>) -> Ordering {
        kv.create_revision.cmp(&self.create_revision).then_with(|| match (self.version, kv.version) {
            (0, 0) => previous.map_or(Ordering::Equal, |previous| previous.mod_revision.cmp(&self.mod_revision)),
            (last, next) => next.cmp(&last.saturating_add(1)),
        })
    }

    fn is(&self, kv: &KeyValue) -> bool {
        (self.create_revision, self.version) == (kv.create_revision, kv.version)
            && (self.version != 0 || self.mod_revision == kv.mod_revision)
    }
}

/// The content of a member, compared with what was delivered.
#[derive(Default)]
struct Comparison {
    equal: usize,
    /// The first revision that is in the content and was not delivered.
    undelivered: Option<Revision>,
}

/// What the content of a member shows about the log.
pub(super) enum Audited {
    /// It is what was delivered: the log is complete up to this revision.
    Complete(Revision),
    /// This revision is in it and was not delivered.
    Undelivered(Revision),
}

impl ForeignRevisions {
    /// `began_empty` says whether there was no key when the log began.
    pub(super) fn new(began_empty: bool) -> Self {
        Self { began_empty, ..Self::default() }
    }

    /// The index of a revision; a new one gets the next.
    pub(super) fn index(&mut self, revision: Revision) -> usize {
        let next = self.indexes.len();
        *self.indexes.entry(revision).or_insert(next)
    }

    /// The first delivered revision between two others.
    pub(super) fn between(&self, after: Revision, before: Revision) -> Option<Revision> {
        self.indexes.range(after.checked_add(1)?..).next().map(|(revision, _)| *revision).filter(|revision| *revision < before)
    }

    /// The log goes on with these events. If a change of one of their keys is missing, returns the earliest revision that it may have had.
    /// Where a version goes back, that is `next`: the revision after the log.
    pub(super) fn follow(&mut self, events: &[WatchEvent], next: Revision) -> Option<Revision> {
        let mut missing = None;
        for WatchEvent { deleted, kv, previous } in events {
            if *deleted {
                if self.chains.remove(&kv.key).is_none() && self.began_empty {
                    lower(&mut missing, FIRST_REVISION);
                }
                if self.deleted.len() == DELETED_MAX {
                    self.deleted.pop_front();
                }
                self.deleted.push_back((kv.mod_revision, kv.key.clone()));
                continue;
            }
            let KeyValue { create_revision, mod_revision, version, .. } = *kv;
            let earliest = match self.chains.insert(kv.key.clone(), Version { create_revision, mod_revision, version }) {
                Some(last) => match last.compare_next(kv, previous.as_deref()) {
                    Ordering::Equal => continue,
                    Ordering::Greater => last.mod_revision.saturating_add(1),
                    Ordering::Less => next,
                },
                None if self.began_empty && (!matches!(version, 0 | 1) || create_revision != mod_revision) => {
                    create_revision.max(FIRST_REVISION)
                }
                None => continue,
            };
            lower(&mut missing, earliest.min(next));
        }
        missing
    }

    /// A page of a member's content.
    pub(super) fn compare(&mut self, page: &AuditPage) {
        if page.stage != AuditStage::Healed {
            return;
        }
        let comparison = self.audits.entry(page.member).or_default();
        let gone_since = |key: &Blob| self.deleted.iter().rev().any(|(revision, deleted)| *revision > page.revision && deleted == key);
        for kv in &page.kvs {
            match self.chains.get(&kv.key) {
                Some(last) if last.is(kv) => comparison.equal += 1,
                // Older than what was delivered: the member is behind, or has lost it. That is not the log's fault.
                Some(last) if last.mod_revision >= kv.mod_revision => {}
                None if gone_since(&kv.key) => {}
                _ => lower(&mut comparison.undelivered, kv.mod_revision),
            }
        }
    }

    /// The end of a member's content. `None` if it shows nothing.
    pub(super) fn audited(&mut self, closed: &AuditClosed) -> Option<Audited> {
        let comparison = self.audits.remove(&closed.member).unwrap_or_default();
        let facts = closed.outcome.as_ref().ok().filter(|_| self.began_empty)?;
        match comparison.undelivered {
            Some(revision) => Some(Audited::Undelivered(revision)),
            None => (comparison.equal == self.chains.len()).then(|| Audited::Complete(facts.content_revision())),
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
    fn audited(log: &mut ForeignRevisions, revision: Revision, content: &[WatchEvent]) -> Option<Audited> {
        let (stage, member) = (AuditStage::Healed, MemberIndex(0));
        log.compare(&AuditPage { stage, member, revision, kvs: content.iter().map(|event| event.kv.clone()).collect() });
        let status = AuditStatus { applied_index: 1, revision: revision + 9, hash: 0, compact_revision: 0 };
        let facts = AuditFacts { before: status.clone(), after: status, leases: Vec::new(), read_at: Some(revision), members: None };
        log.audited(&AuditClosed { stage, member, at: 0, outcome: Ok(Box::new(facts)) })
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
            let mut log = ForeignRevisions::new(true);
            assert_eq!(log.follow(&before, 1), None);
            assert_eq!(log.follow(&[event], NEXT), missing, "{why}");
        }
    }

    #[test]
    fn the_content_of_a_member_shows_what_was_not_delivered() {
        let (a, b) = (put("a", (10, 10, 1)), put("b", (12, 12, 1)));
        let mut log = ForeignRevisions::new(true);
        log.follow(std::slice::from_ref(&a), 10);
        assert!(matches!(audited(&mut log, 40, std::slice::from_ref(&a)), Some(Audited::Complete(40))));
        assert!(matches!(audited(&mut log, 40, &[a.clone(), b.clone()]), Some(Audited::Undelivered(12))));
        assert!(audited(&mut log, 40, &[]).is_none(), "a member lacks what was delivered");
        // A lease expires after the members were read, and before that is recorded.
        log.follow(std::slice::from_ref(&b), 11);
        log.follow(&[deleted("b", 45)], 13);
        assert!(matches!(audited(&mut log, 40, &[a, b]), Some(Audited::Complete(40))));
    }
}
