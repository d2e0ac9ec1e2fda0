//! The merged log, restricted to each watched range and filter.

use std::collections::BTreeSet;

use rustc_hash::FxHashMap;
use serde::{Deserialize, Serialize};

use crate::core::galloping::partition_point_from_end;
use crate::core::key_space::{KeyRange, Versions, version_at};
use crate::core::revision_log::event_hash;
use crate::core::spill::{SpillList, threshold};
use ticketcd_history::request::{KeyValue, prefix_end};
use ticketcd_history::watch::{WatchEvent, WatchOpened};
use ticketcd_history::{Blob, Revision};

/// Changes of one range that are kept on disk; beyond that, old ones that no open watch needs are dropped.
const CHANGES_MAX: usize = 1 << 18;
/// Fewer changes of a range are not worth moving to disk.
const SPILLED_MIN: usize = threshold(32);

/// A change of one key, with what is needed to recognise it.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Change {
    pub(super) revision: Revision,
    pub(super) key: Blob,
    pub(super) deleted: bool,
    /// A hash of the event.
    pub(super) content: u64,
    /// These are in the hash too, and are kept to say which field of an altered event is wrong.
    pub(super) version: i64,
    pub(super) create_revision: Revision,
    pub(super) lease: i64,
    /// The key as it was before.
    pub(super) previous: Previous,
}

impl Change {
    fn new(deleted: bool, kv: &KeyValue, previous: Previous) -> Self {
        let KeyValue { version, create_revision, lease, mod_revision: revision, .. } = *kv;
        Self { revision, key: kv.key.clone(), deleted, content: event_hash(deleted, kv), version, create_revision, lease, previous }
    }
}

/// The previous value of a change. etcd reads it at the revision before, even if the change is the second of its key in one revision,
/// and sends none for a creation (`sendLoop` in its `v3rpc/watch.go`).
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) enum Previous {
    None,
    /// The hash and the revision of the event that wrote it.
    Some(u64, Revision),
    /// It is no longer known.
    Forgotten,
}

impl Previous {
    /// The previous value that the event of a change should carry, given the known versions of its key.
    fn expected_for(deleted: bool, kv: &KeyValue, chain: &[KeyValue]) -> Self {
        let is_creation = |kv: &KeyValue| kv.version == 1 || kv.create_revision == kv.mod_revision;
        if !deleted && is_creation(kv) {
            return Self::None;
        }
        match chain.first() {
            // The first version that is kept: the one before it is known only if there was none.
            Some(first) if first.mod_revision == kv.mod_revision && !is_creation(first) => Self::Forgotten,
            _ => version_at(chain, kv.mod_revision - 1).map_or(Self::None, |kv| Self::Some(event_hash(false, kv), kv.mod_revision)),
        }
    }
}

/// The events that a watch asks for.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Selection {
    key: Blob,
    end: Blob,
    no_put: bool,
    no_delete: bool,
}

impl Selection {
    fn of(WatchOpened { key, range_end, options, .. }: &WatchOpened) -> Self {
        Self { key: key.clone(), end: range_end.clone(), no_put: options.no_put, no_delete: options.no_delete }
    }

    fn range(&self) -> KeyRange<'_> {
        KeyRange::new(&self.key, &self.end)
    }

    fn is_filtered_out(&self, deleted: bool) -> bool {
        if deleted { self.no_delete } else { self.no_put }
    }
}

/// The changes of one range that pass its filters, in order.
pub(super) struct WatchedRange {
    selection: Selection,
    /// All of its changes since this revision are known.
    pub(super) known_from: Revision,
    changes: SpillList<Change>,
}

#[derive(Default)]
pub(super) struct WatchedRanges {
    ranges: Vec<WatchedRange>,
    by_range: FxHashMap<Selection, usize>,
    /// Ranges of one key or of all keys with a prefix, by key or prefix; all others have the empty prefix.
    by_start: FxHashMap<Blob, Vec<usize>>,
    /// The lengths of those prefixes.
    lengths: BTreeSet<usize>,
}

impl WatchedRanges {
    /// The index of a range; a new one starts with the changes that are still known.
    pub(super) fn index_or_insert(&mut self, watch: &WatchOpened, versions: &Versions) -> usize {
        let WatchOpened { key, range_end: end, .. } = watch;
        *self.by_range.entry(Selection::of(watch)).or_insert_with_key(|selection| {
            let (index, changes) = (self.ranges.len(), past(selection, versions).into());
            self.ranges.push(WatchedRange { selection: selection.clone(), known_from: versions.known_from(), changes });
            let start = if end.is_empty() || *end == prefix_end(key.as_bytes()) { key.clone() } else { Blob::default() };
            self.lengths.insert(start.len());
            self.by_start.entry(start).or_default().push(index);
            index
        })
    }

    /// The index of a range that another watch has inserted.
    pub(super) fn index(&self, watch: &WatchOpened) -> Option<usize> {
        self.by_range.get(&Selection::of(watch)).copied()
    }

    pub(super) fn get(&mut self, index: usize) -> &mut WatchedRange {
        &mut self.ranges[index]
    }

    /// Adds a revision, which the key space already includes.
    pub(super) fn apply(&mut self, events: &[WatchEvent], versions: &Versions) {
        for event in events {
            let key = event.kv.key.as_bytes();
            let starts = self.lengths.iter().filter_map(|length| key.get(..*length)).filter_map(|start| self.by_start.get(start));
            let mut change = None;
            for &index in starts.flatten() {
                let range = &mut self.ranges[index];
                if range.selection.range().contains(key) && !range.selection.is_filtered_out(event.deleted) {
                    let new =
                        || Change::new(event.deleted, &event.kv, Previous::expected_for(event.deleted, &event.kv, versions.chain(key)));
                    range.changes.recent.push(change.get_or_insert_with(new).clone());
                }
            }
        }
    }

    /// Moves old changes to disk, but none that an open watch may still receive: `needed` returns the first such revision of a range.
    pub(super) fn trim(&mut self, needed: impl Fn(usize) -> Revision) {
        for (index, range) in self.ranges.iter_mut().enumerate() {
            let needed = needed(index);
            // The last old change stays, to show that nothing on disk is needed.
            let old = range.changes.recent.partition_point(|change| change.revision < needed).saturating_sub(1);
            if old >= SPILLED_MIN {
                range.changes.spill(old);
                range.changes.recent.shrink_to_fit();
                if let Some(forgotten) = range.changes.forget_beyond(CHANGES_MAX) {
                    range.known_from = range.known_from.max(forgotten.revision + 1);
                }
            }
        }
    }
}

impl WatchedRange {
    /// Makes the changes from this revision on available to [`Self::between`].
    pub(super) fn load_from(&mut self, revision: Revision) {
        self.changes.load_while(|first| first.revision >= revision);
    }

    /// Why an event was not requested, as a clause; `None` if it was.
    pub(super) fn excludes(&self, event: &WatchEvent) -> Option<&'static str> {
        if !self.selection.range().contains(event.kv.key.as_bytes()) {
            return Some("the key is outside its range");
        }
        self.selection.is_filtered_out(event.deleted).then_some("its filter excludes such events")
    }

    /// The changes from one revision up to and including another.
    pub(super) fn between(&self, first: Revision, last: Revision) -> &[Change] {
        let changes = &self.changes.recent;
        let changes = &changes[..partition_point_from_end(changes, changes.len(), |change| change.revision <= last)];
        &changes[partition_point_from_end(changes, changes.len(), |change| change.revision < first)..]
    }
}

/// The changes of a range, since the revision from which the key space knows all of them.
fn past(selection: &Selection, versions: &Versions) -> Vec<Change> {
    let mut changes = Vec::new();
    for chain in versions.chains(selection.range()) {
        for version in chain.iter().filter(|version| version.mod_revision >= versions.known_from()) {
            let deleted = version.is_bare();
            if !selection.is_filtered_out(deleted) {
                changes.push(Change::new(deleted, version, Previous::expected_for(deleted, version, chain)));
            }
        }
    }
    changes.sort_by_key(|change| change.revision);
    changes
}
