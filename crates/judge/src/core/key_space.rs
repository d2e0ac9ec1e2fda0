//! The content of etcd at each of the most recent revisions. Responses, compares and watches are checked against it.
//!
//! Every key has a chain of versions. A replaced version is kept while its replacement is within the last [`WINDOW`] revisions, so memory
//! is bounded by the existing keys and the recent writes. Beyond a fixed budget, values are kept on disk.
//!
//! One revision may change a key several times, because etcd accepts a transaction that deletes an open-ended range and puts a key in it
//! (see `checkIntervals` in etcd's `v3rpc/key.go`). The state at a revision is the state after its last event.
//!
//! On a shared cluster, only the keys under the run's prefix are known, and only from the start of the run. The revisions of other clients
//! leave those keys unchanged.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Bound;

use itertools::Itertools;
use parking_lot::Mutex;
use rustc_hash::{FxHashMap, FxHashSet};

use crate::core::excerpt::first_difference;
use crate::core::galloping::partition_point_from_end;
use crate::core::spill::{ValueBudget, threshold};
pub use ticketcd_history::KeyRange;
use ticketcd_history::request::KeyValue;
use ticketcd_history::restore::{Bumps, Restore};
use ticketcd_history::watch::WatchEvent;
use ticketcd_history::{Blob, Revision};

/// How many revisions back the key space is known. Responses are rarely more than a few seconds of writes behind the collectors. Older
/// responses are counted but not checked.
pub const WINDOW: Revision = 32_768;

/// An empty key space has revision 1: the first revision with an event is the next.
pub const FIRST_REVISION: Revision = 2;

/// The most prefixes that get their own sorted index. Each new key is compared with all of them.
const PREFIXES_MAX: usize = 8;

/// A sweep visits every key, so it waits for as many changes as there are keys, and for at least this many.
const CHANGES_PER_SWEEP_MIN: usize = 1 << 16;

const LARGE_KEYS_MIN: usize = threshold(100_000);

/// The key space, at any of the last revisions.
#[derive(Debug, Default)]
pub struct Versions {
    /// The versions of each key, oldest first and at least one; a [bare](KeyValue::is_bare) one is a deletion.
    chains: FxHashMap<Blob, Vec<KeyValue>>,
    /// The keys of `chains` that lie in ranges that have been read.
    sorted_keys: SortedKeys,
    /// The same without the deleted keys, of which the window can hold thousands under the name of one lock.
    existing_keys: SortedKeys,
    /// The deletions within the window, oldest first.
    deletions: VecDeque<(Revision, Blob)>,
    /// The last revision that was applied, or 0 if none was.
    newest: Revision,
    /// Whether a revision is missing: later states are then unknown.
    broken: bool,
    changes_since_sweep: usize,
    values: ValueBudget,
    /// Set where only a part of the key space is known.
    known_range: Option<Box<KnownRange>>,
    bumps: Bumps,
}

/// The only range of keys that is known on a shared cluster.
#[derive(Debug)]
struct KnownRange {
    key: Blob,
    end: Blob,
    /// The revisions within the window, oldest first. They are listed because other clients' revisions lie between them.
    revisions: VecDeque<Revision>,
}

impl Versions {
    /// Starts the key space at `revision` instead of at etcd's first revision. Only the range from `key` to `end` will be known, and it
    /// must have been empty at that revision.
    pub(crate) fn begin_with_empty_range(&mut self, key: &Blob, end: &Blob, revision: Revision) {
        self.newest = revision;
        self.known_range = Some(Box::new(KnownRange { key: key.clone(), end: end.clone(), revisions: VecDeque::from([revision]) }));
    }

    /// Applies the events of the next revision. `after_hole` says that an earlier revision is missing. From the first gap on nothing is
    /// applied, because the effect of the missing revisions is unknown.
    pub fn apply(&mut self, revision: Revision, events: &[WatchEvent], after_hole: bool) {
        let continues = match self.newest {
            _ if self.known_range.is_some() => revision > self.newest,
            0 => revision == FIRST_REVISION,
            newest => revision == newest + 1,
        };
        self.broken |= after_hole || !continues;
        if self.broken {
            return;
        }
        if let Some(known_range) = &mut self.known_range {
            if known_range.is_full() {
                known_range.revisions.pop_front();
            }
            known_range.revisions.push_back(revision);
        }
        self.newest = revision;
        let oldest = self.oldest();
        while self.deletions.pop_front_if(|(deleted_at, _)| *deleted_at < oldest).is_some() {}
        for event in events {
            let Some(chain) = self.chains.get_mut(&event.kv.key) else {
                let key = event.kv.key.clone();
                self.sorted_keys.insert(&key);
                if !event.deleted {
                    self.existing_keys.insert(&key);
                }
                self.chains.insert(key.clone(), vec![version_from_event(event, key, &mut self.values)]);
                continue;
            };
            // All versions of a key share one allocation for its name.
            let key = chain.last().map_or_else(|| event.kv.key.clone(), |last| last.key.clone());
            if event.deleted {
                self.existing_keys.remove(&key);
                self.deletions.push_back((revision, key.clone()));
            } else if chain.last().is_some_and(KeyValue::is_bare) {
                self.existing_keys.insert(&key);
            }
            if chain.len() == 1 {
                // A `Vec` would make room for four, which most keys of a large database never need.
                chain.reserve_exact(1);
            }
            chain.push(version_from_event(event, key, &mut self.values));
            // Wait until half of the chain is outdated, because removing versions moves the rest, and a hot key has thousands.
            if chain.get(chain.len() / 2).is_some_and(|middle| middle.mod_revision <= oldest) {
                drop_outdated(chain, oldest, &mut self.values);
            }
        }
        self.changes_since_sweep += events.len();
        if self.changes_since_sweep > self.chains.len().max(CHANGES_PER_SWEEP_MIN) {
            self.sweep();
        }
    }

    /// Skips the revisions that a restore has bumped over. The keys stay as they are.
    pub(crate) fn bump(&mut self, restore: Restore) {
        if restore.is_bumped() && self.known_range.is_none() {
            self.broken |= self.newest.max(FIRST_REVISION - 1) != restore.kept;
            if !self.broken {
                self.newest = restore.resumed;
                self.bumps.add(restore);
            }
        }
    }

    /// Whether the state at a revision is known.
    pub fn covers(&self, revision: Revision) -> bool {
        self.newest > 0 && revision >= self.oldest() && revision <= self.newest && revision >= FIRST_REVISION - 1
    }

    /// Whether a revision is missing, so that no later state will be known.
    pub fn is_broken(&self) -> bool {
        self.broken
    }

    /// Whether a second copy would cost much memory.
    pub(crate) fn is_large(&self) -> bool {
        self.chains.len() > LARGE_KEYS_MIN || self.values.is_half_used()
    }

    /// The last revision that is known.
    pub fn newest(&self) -> Revision {
        self.newest
    }

    /// A key at a revision that is [covered](Self::covers); `None` if it did not exist.
    pub fn get(&self, key: &[u8], revision: Revision) -> Option<&KeyValue> {
        version_at(self.chain(key), revision)
    }

    /// The known versions of a key, oldest first.
    pub(crate) fn chain(&self, key: &[u8]) -> &[KeyValue] {
        self.chains.get(key).map_or(&[], Vec::as_slice)
    }

    /// The keys of a range, in order, at a revision that is [covered](Self::covers).
    pub fn range<'versions>(&'versions self, range: KeyRange<'versions>, revision: Revision) -> impl Iterator<Item = &'versions KeyValue> {
        self.chains_since(range, revision).filter_map(move |chain| version_at(chain, revision))
    }

    /// As [`Self::chains`], but without the keys that have been gone since a revision that is [covered](Self::covers).
    pub(crate) fn chains_since<'versions>(
        &'versions self,
        range: KeyRange<'versions>,
        revision: Revision,
    ) -> impl Iterator<Item = &'versions [KeyValue]> {
        self.chains_of(range, move || {
            let existing = self.chains.iter().filter(|(_, chain)| !chain.last().is_some_and(KeyValue::is_bare)).map(|(key, _)| key);
            let mut keys = self.existing_keys.keys_in_range(range, existing);
            let sorted = keys.len();
            let deleted_since = self.deletions.iter().rev().take_while(|(deleted_at, _)| *deleted_at > revision).map(|(_, key)| key);
            keys.extend(deleted_since.filter(|key| range.contains(key.as_bytes())).cloned());
            if keys.len() > sorted {
                keys.sort();
                keys.dedup();
            }
            keys
        })
    }

    /// The first revision from which on every change is still known.
    pub fn known_from(&self) -> Revision {
        self.oldest().max(FIRST_REVISION - 1) + 1
    }

    /// The known versions of each key of a range, oldest first; a [bare](KeyValue::is_bare) one is a deletion.
    pub fn chains<'versions>(&'versions self, range: KeyRange<'versions>) -> impl Iterator<Item = &'versions [KeyValue]> {
        self.chains_of(range, move || self.sorted_keys.keys_in_range(range, self.chains.keys()))
    }

    /// The chains of a range, whose `keys` are only needed if it can have more than one.
    fn chains_of(&self, range: KeyRange<'_>, keys: impl FnOnce() -> Vec<Blob>) -> impl Iterator<Item = &[KeyValue]> {
        let single = if range.end.is_empty() { self.chains.get(range.key) } else { None };
        let several = if range.end.is_empty() { Vec::new() } else { keys() };
        single.into_iter().chain(several.into_iter().filter_map(|key| self.chains.get(&key))).map(Vec::as_slice)
    }

    /// Whether `kv` is exactly one of the versions that are kept of its key.
    pub fn knows(&self, kv: &KeyValue) -> bool {
        self.chains.get(&kv.key).is_some_and(|chain| chain.contains(kv))
    }

    /// Whether the keys of a range are known. On a shared cluster, only those under the run's prefix are.
    pub fn includes(&self, range: KeyRange<'_>) -> bool {
        self.known_range.as_ref().is_none_or(|known_range| KeyRange::new(&known_range.key, &known_range.end).encloses(range))
    }

    /// The revision whose preceding state will be forgotten when the next revision is applied. A check that still needs that state must
    /// copy it now.
    pub(crate) fn next_to_leave_window(&self) -> Option<Revision> {
        match &self.known_range {
            None => Some(self.oldest() + 1),
            Some(known_range) => known_range.revisions.get(1).copied().filter(|_| known_range.is_full()),
        }
    }

    /// The oldest revision whose state is kept.
    fn oldest(&self) -> Revision {
        self.known_range.as_ref().map_or_else(|| self.bumps.before(self.newest, WINDOW), |known_range| known_range.revisions[0])
    }

    /// Drops all versions and deleted keys that no revision in the window needs. [`Self::apply`] only trims the keys that it changes.
    fn sweep(&mut self) {
        let oldest = self.oldest();
        self.changes_since_sweep = 0;
        self.chains.retain(|key, chain| {
            drop_outdated(chain, oldest, &mut self.values);
            let gone = matches!(chain.as_slice(), [only] if only.is_bare() && only.mod_revision <= oldest);
            if gone {
                self.sorted_keys.remove(key);
            }
            !gone
        });
    }
}

impl KnownRange {
    /// Whether the window is full, so that the next revision pushes out the oldest.
    fn is_full(&self) -> bool {
        Revision::try_from(self.revisions.len()).is_ok_and(|count| count > WINDOW)
    }
}

/// The prefix that all keys of a range share.
fn common_prefix(range: KeyRange<'_>) -> &[u8] {
    // In etcd, a `range_end` of a single zero byte means that the range has no end.
    let end = if range.end == [0] { &[] } else { range.end };
    &range.key[..first_difference(range.key, end)]
}

/// Sorted indexes of keys, for range reads.
///
/// Most reads are of single keys, and ranges cover few of those keys. An index is therefore built only for the prefix of a range, when that
/// range is first read. The mutex lets this happen behind a shared reference.
#[derive(Debug, Default)]
struct SortedKeys(Mutex<Vec<PrefixIndex>>);

#[derive(Debug)]
struct PrefixIndex {
    prefix: Blob,
    sorted: BTreeSet<Blob>,
    /// Keys that were added since the index was last used. They are sorted lazily, because many ranges are read only once.
    unsorted: Vec<Blob>,
}

impl PrefixIndex {
    /// Brings the index up to date and returns it.
    fn sorted(&mut self) -> &mut BTreeSet<Blob> {
        self.sorted.extend(self.unsorted.drain(..));
        &mut self.sorted
    }
}

impl SortedKeys {
    /// The keys of a range, in order. If no index covers the range yet, one is built from `all`, which must be every key.
    fn keys_in_range<'all>(&self, range: KeyRange<'_>, all: impl Iterator<Item = &'all Blob>) -> Vec<Blob> {
        let mut indexes = self.0.lock();
        let mut prefix = common_prefix(range);
        let position = indexes.iter().position(|index| prefix.starts_with(index.prefix.as_bytes())).unwrap_or_else(|| {
            // The new index replaces those that it covers. If too many would remain, a single index of all keys replaces them all.
            if indexes.iter().filter(|index| !index.prefix.as_bytes().starts_with(prefix)).count() >= PREFIXES_MAX {
                prefix = &[];
            }
            indexes.retain(|index| !index.prefix.as_bytes().starts_with(prefix));
            let sorted = all.filter(|key| key.as_bytes().starts_with(prefix)).cloned().collect();
            indexes.push(PrefixIndex { prefix: prefix.into(), sorted, unsorted: Vec::new() });
            indexes.len() - 1
        });
        let from_start = indexes[position].sorted().range::<[u8], _>((Bound::Included(range.key), Bound::Unbounded));
        from_start.take_while(|key| range.contains(key.as_bytes())).cloned().collect()
    }

    fn insert(&mut self, key: &Blob) {
        for index in self.indexes_with_key(key) {
            index.unsorted.push(key.clone());
        }
    }

    fn remove(&mut self, key: &Blob) {
        for index in self.indexes_with_key(key) {
            index.sorted().remove(key);
        }
    }

    fn indexes_with_key(&mut self, key: &Blob) -> impl Iterator<Item = &mut PrefixIndex> {
        self.0.get_mut().iter_mut().filter(|index| key.as_bytes().starts_with(index.prefix.as_bytes()))
    }
}

/// The positions of those events in a revision whose key is changed again by a later event of the same revision.
pub(crate) fn superseded_events(events: &[WatchEvent]) -> FxHashSet<usize> {
    // A key can occur twice only with both a put and a deletion: etcd rejects two puts of a key, and deletes only existing keys.
    if events.iter().map(|event| event.deleted).all_equal() {
        return FxHashSet::default();
    }
    let mut last = FxHashMap::default();
    events.iter().enumerate().filter_map(|(position, event)| last.insert(&event.kv.key, position)).collect()
}

/// The version of a key at `revision`, given its chain of versions. `None` if the key did not exist then.
pub(crate) fn version_at(chain: &[KeyValue], revision: Revision) -> Option<&KeyValue> {
    let until = partition_point_from_end(chain, chain.len(), |version| version.mod_revision <= revision);
    chain[..until].last().filter(|version| !version.is_bare())
}

/// Drops the versions that no revision from `oldest` on needs.
fn drop_outdated(chain: &mut Vec<KeyValue>, oldest: Revision, values: &mut ValueBudget) {
    let until_oldest = chain.partition_point(|version| version.mod_revision <= oldest);
    chain.drain(..until_oldest.saturating_sub(1)).for_each(|version| values.release(&version.value));
    // Otherwise every key would keep the room that it needed at its busiest.
    if chain.capacity() >= 4 * chain.len() {
        chain.shrink_to_fit();
    }
}

/// The version that an event creates. `key` is the event's key, passed separately so that all versions can share it.
fn version_from_event(event: &WatchEvent, key: Blob, values: &mut ValueBudget) -> KeyValue {
    let KeyValue { key: _, ref value, create_revision, mod_revision, version, lease } = event.kv;
    if event.deleted {
        KeyValue { key, mod_revision, ..KeyValue::default() }
    } else {
        KeyValue { key, value: values.keep(value), create_revision, mod_revision, version, lease }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(key: &str, revision: Revision, version: i64) -> WatchEvent {
        let kv = KeyValue { key: key.into(), value: "v".into(), create_revision: 2, mod_revision: revision, version, lease: 0 };
        WatchEvent::new(false, kv)
    }

    fn deleted(key: &str, revision: Revision) -> WatchEvent {
        WatchEvent::new(true, KeyValue { key: key.into(), mod_revision: revision, ..KeyValue::default() })
    }

    #[test]
    fn every_revision_shows_what_it_had() {
        let mut versions = Versions::default();
        versions.apply(2, &[put("a", 2, 1), put("c", 2, 1)], false);
        versions.apply(3, &[put("a", 3, 2), put("b", 3, 1)], false);
        versions.apply(4, &[deleted("a", 4)], false);
        let (key, end) = ("a".into(), "c".into());
        let shown = |revision| versions.range(KeyRange::new(&key, &end), revision).map(|kv| (kv.key.to_text(), kv.version)).collect();
        let shown: [Vec<(String, i64)>; 4] = [1, 2, 3, 4].map(shown);
        assert_eq!(shown, [vec![], vec![("a".into(), 1)], vec![("a".into(), 2), ("b".into(), 1)], vec![("b".into(), 1)]]);
        assert_eq!((versions.get(b"a", 3).unwrap().version, versions.get(b"a", 4)), (2, None));
        assert!(versions.covers(1) && versions.covers(4) && !versions.covers(5) && !versions.covers(0));
    }

    #[test]
    fn a_range_visits_only_the_keys_that_exist_at_its_revision_or_later() {
        let (key, end) = ("lock/".into(), "lock0".into());
        let range = KeyRange::new(&key, &end);
        // An index is built by the first read, and kept up to date from then on.
        for first_read in [3, 2_000] {
            let mut versions = Versions::default();
            for revision in 2..=2_001 {
                let name = format!("lock/{}", revision / 2 % 700);
                versions.apply(revision, &[if revision % 2 == 0 { put(&name, revision, 1) } else { deleted(&name, revision) }], false);
                if revision >= first_read {
                    assert_eq!(versions.chains_since(range, revision).count(), usize::from(revision % 2 == 0));
                }
            }
            for revision in 1..=2_001 {
                let of_all_chains = versions.chains(range).filter_map(|chain| version_at(chain, revision));
                assert_eq!(versions.range(range, revision).collect_vec(), of_all_chains.collect_vec());
            }
        }
    }

    #[test]
    fn nothing_is_known_behind_a_hole_nor_without_the_beginning() {
        let mut versions = Versions::default();
        versions.apply(2, &[put("a", 2, 1)], false);
        versions.apply(4, &[put("a", 4, 2)], true);
        versions.apply(5, &[put("a", 5, 3)], false);
        assert!(versions.covers(2) && !versions.covers(4) && !versions.covers(5));
        let mut late = Versions::default();
        late.apply(7, &[put("a", 7, 1)], false);
        late.apply(8, &[put("a", 8, 2)], false);
        assert!(!late.covers(7) && !late.covers(8));
    }

    #[test]
    fn what_left_the_window_is_forgotten() {
        let mut versions = Versions::default();
        versions.apply(2, &[put("gone", 2, 1)], false);
        versions.apply(3, &[deleted("gone", 3)], false);
        for revision in 4..4 * WINDOW {
            versions.apply(revision, &[put("hot", revision, revision), put("warm", revision, revision)], false);
        }
        assert!(!versions.chains.contains_key(&Blob::from("gone")));
        assert!(versions.chains[&Blob::from("hot")].len() as Revision <= 2 * WINDOW + 2);
        let newest = versions.newest();
        assert!(versions.covers(newest - WINDOW) && !versions.covers(newest - WINDOW - 1));
        assert_eq!(versions.get(b"hot", newest - WINDOW).unwrap().mod_revision, newest - WINDOW);
    }

    #[test]
    fn ranges_show_keys_that_came_after_the_first_was_asked_for() {
        let mut versions = Versions::default();
        let names = |versions: &Versions, revision| {
            versions.range(KeyRange::new(&"a".into(), &"\0".into()), revision).map(|kv| kv.key.to_text()).collect::<Vec<_>>()
        };
        versions.apply(2, &[put("c", 2, 1)], false);
        assert_eq!(names(&versions, 2), ["c"]);
        versions.apply(3, &[put("a", 3, 1), put("b", 3, 1)], false);
        versions.apply(4, &[deleted("c", 4)], false);
        assert_eq!((names(&versions, 3), names(&versions, 4)), (vec!["a".into(), "b".into(), "c".into()], vec!["a".into(), "b".into()]));
        versions.sweep();
        versions.apply(5, &[put("c", 5, 1)], false);
        assert_eq!(names(&versions, 5), ["a", "b", "c"]);
    }

    #[test]
    fn a_part_is_known_between_the_revisions_of_others() {
        let mut versions = Versions::default();
        versions.begin_with_empty_range(&"p/".into(), &"p0".into(), 100);
        assert!(versions.covers(100) && !versions.covers(99) && !versions.covers(101));
        versions.apply(107, &[put("p/a", 107, 1)], false);
        versions.apply(150, &[put("p/a", 150, 2)], false);
        let shown = [100, 106, 107, 149, 150].map(|revision| versions.get(b"p/a", revision).map_or(0, |kv| kv.version));
        assert_eq!((shown, versions.covers(149), versions.covers(151)), ([0, 0, 1, 1, 2], true, false));
        let includes = |key: &str, end: &str| versions.includes(KeyRange::new(&key.into(), &end.into()));
        assert!(includes("p/a", "") && includes("p/", "p0") && includes("p/a", "p/b"));
        assert!(!includes("q", "") && !includes("p/", "p1") && !includes("p/", "\0") && !includes("a", "p/b"));
        versions.apply(151, &[put("p/a", 151, 4)], true);
        assert!(versions.is_broken() && !versions.covers(151) && versions.covers(150));
    }

    #[test]
    fn a_part_is_known_for_as_many_revisions_of_its_own() {
        let mut versions = Versions::default();
        versions.begin_with_empty_range(&"p/".into(), &"p0".into(), 100);
        let revision = |number: Revision| 1_000 + 10 * number;
        (0..WINDOW + 3).for_each(|number| versions.apply(revision(number), &[put("p/a", revision(number), number + 1)], false));
        assert_eq!(versions.next_to_leave_window(), Some(revision(3)));
        assert!(versions.covers(revision(2)) && !versions.covers(revision(2) - 1));
        assert_eq!(versions.get(b"p/a", revision(3) - 1).map(|kv| kv.version), Some(3));
    }

    #[test]
    fn ranges_are_those_of_etcd() {
        let contains = |key: &str, end: &[u8], of: &str| KeyRange::new(&key.into(), &end.into()).contains(of.as_bytes());
        assert!(contains("a", b"", "a") && !contains("a", b"", "aa"));
        assert!(contains("a", b"b", "aa") && !contains("a", b"b", "b"));
        assert!(contains("a", b"\0", "z") && !contains("b", b"\0", "a"));
        let mut versions = Versions::default();
        versions.apply(2, &[put("a", 2, 1)], false);
        assert_eq!(versions.range(KeyRange::new(&"b".into(), &"a".into()), 2).count(), 0);
    }

    #[test]
    fn every_range_shows_its_keys_however_many_begin_differently() {
        let names: Vec<Blob> = (0..4 * PREFIXES_MAX).map(|number| format!("{}:{number:02}", number % (2 * PREFIXES_MAX)).into()).collect();
        let (early, late) = names.split_at(3 * PREFIXES_MAX);
        let mut index = SortedKeys::default();
        let mut present: BTreeSet<&Blob> = early.iter().collect();
        for added in std::iter::once(None).chain(late.iter().map(Some)) {
            if let Some(key) = added {
                index.insert(key);
                present.insert(key);
            }
            for first in (0..2 * PREFIXES_MAX).map(|number| format!("{number}:")) {
                let (key, end) = (Blob::from(first.as_str()), Blob::from(first.replace(':', ";")));
                let range = KeyRange::new(&key, &end);
                let expected: Vec<&Blob> = present.iter().copied().filter(|key| range.contains(key.as_bytes())).collect();
                assert_eq!(index.keys_in_range(range, present.iter().copied()).iter().collect::<Vec<_>>(), expected, "{first}");
            }
        }
        // One that goes before any range is read again.
        index.insert(&"0:new".into());
        index.remove(&"0:new".into());
        names.iter().for_each(|key| index.remove(key));
        assert_eq!(index.keys_in_range(KeyRange::new(&"".into(), &"\0".into()), std::iter::empty()), [] as [Blob; 0]);
    }
}
