//! The response to a range, compared with the key space.

use std::cmp::Ordering;
use std::iter::FusedIterator;

use itertools::{EitherOrBoth, Itertools};
use rustc_hash::{FxHashMap, FxHashSet};

use super::{MISSING_KEY, PHANTOM_KEY, TORN_READ, WRONG_COUNT, WRONG_ORDER, WRONG_PREV_KV, WRONG_VALUE};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::excerpt::{excerpt, first_difference};
use crate::core::galloping::partition_point_from_end;
use crate::core::key_space::{KeyRange, Versions, version_at};
use crate::core::wrong_field::wrong_field;
use ticketcd_history::program::is_hashed;
use ticketcd_history::request::{KeyValue, Range, RangeResponse, RevisionFilter, Sort, SortOrder, SortTarget, TxnOp, TxnResponse};
use ticketcd_history::secrets::is_masked;
use ticketcd_history::{Blob, Revision};

/// `initialStreamChunkLimit` of etcd.
const FIRST_CHUNK_KEYS: usize = 10;

/// The state that a range reads.
#[derive(Clone, Copy)]
pub(super) struct View<'call> {
    pub(super) revision: Revision,
    /// If its own transaction wrote the revision: the operations before it, with their responses. Only those are visible.
    pub(super) own_writes: Option<&'call [(&'call TxnOp, &'call TxnResponse)]>,
}

impl View<'_> {
    /// The key space at a revision.
    pub(super) fn at(revision: Revision) -> Self {
        Self { revision, own_writes: None }
    }

    pub(super) fn is_covered(&self, versions: &Versions) -> bool {
        versions.covers(self.revision) && (self.own_writes.is_none() || versions.covers(self.revision - 1))
    }

    /// The keys of a range as it sees them, in order.
    pub(super) fn range<'view>(&'view self, range: KeyRange<'view>, versions: &'view Versions) -> impl Iterator<Item = &'view KeyValue> {
        // A transaction can read a key before it deletes it.
        let since = self.revision - Revision::from(self.own_writes.is_some());
        versions.chains_since(range, since).filter_map(|chain| self.version(chain))
    }

    /// A key as it sees it.
    fn get<'view>(&self, key: &Blob, versions: &'view Versions) -> Option<&'view KeyValue> {
        self.version(versions.chain(key.as_bytes()))
    }

    /// The version that it sees among those of one key.
    fn version<'chain>(&self, chain: &'chain [KeyValue]) -> Option<&'chain KeyValue> {
        let Some(own_writes) = self.own_writes else { return version_at(chain, self.revision) };
        let before = version_at(chain, self.revision - 1);
        let changes = count_changes(own_writes, &chain.first()?.key, before.is_some());
        if changes == 0 {
            return before;
        }
        let earlier = partition_point_from_end(chain, chain.len(), |version| version.mod_revision < self.revision);
        version_at(&chain[..chain.len().min(earlier + changes)], self.revision)
    }
}

/// How often these operations of a transaction change a key, given whether it existed before them.
fn count_changes(operations: &[(&TxnOp, &TxnResponse)], key: &Blob, mut exists: bool) -> usize {
    let mut changes = 0;
    for (operation, _) in operations {
        exists = match operation {
            TxnOp::Put(put) if put.key == *key => true,
            TxnOp::Delete(delete) if exists && KeyRange::new(&delete.key, &delete.range_end).contains(key.as_bytes()) => false,
            _ => continue,
        };
        changes += 1;
    }
    changes
}

/// A difference between a response and the key space.
pub(super) struct Mismatch {
    pub(super) kind: &'static AnomalyKind,
    /// `None` if it concerns a whole range. The start of a range need not be a key.
    pub(super) key: Option<Blob>,
    /// In words, as the rest of a sentence that begins with "However".
    pub(super) what: String,
    /// Whether the returned content existed at some other revision.
    pub(super) is_real: bool,
    /// If a key was returned with wrong content, its first field that is wrong.
    pub(super) field: Option<String>,
}

impl Mismatch {
    /// If other keys of the same response match its revision, this one is of another.
    pub(super) fn beside(mut self, others_agree: bool) -> Self {
        if others_agree && *self.kind == WRONG_VALUE && self.is_real {
            self.kind = &TORN_READ;
            self.what.push_str("; other keys of the same response match that revision");
        }
        self
    }
}

/// The first difference between a response and the key space; `None` if there is none.
pub(super) fn mismatch(range: &Range, found: &RangeResponse, view: View<'_>, versions: &Versions) -> Option<Mismatch> {
    if range.range_end.is_empty() {
        // Most reads are of one key, and its look-up costs less than the iterators of a range do.
        let expected = view.get(&range.key, versions);
        mismatch_with(expected.into_iter(), range, found, view, versions)
    } else {
        mismatch_with(view.range(KeyRange::new(&range.key, &range.range_end), versions).fuse(), range, found, view, versions)
    }
}

/// The same, given the keys that the range has.
fn mismatch_with<'key>(
    mut expected: impl FusedIterator<Item = &'key KeyValue>,
    range: &Range,
    found: &RangeResponse,
    view: View<'_>,
    versions: &Versions,
) -> Option<Mismatch> {
    let limit = usize::try_from(range.limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX);
    if range.sort != Sort::default() || range.revision_filter() != RevisionFilter::default() {
        return sorted_mismatch(range, found, expected.collect(), limit, versions);
    }
    let mut responded = found.kvs.iter();
    for (agreeing, right) in expected.by_ref().take(if range.count_only { 0 } else { limit }).enumerate() {
        let Some(kv) = responded.next() else { return Some(missing(right)) };
        if kv.key != right.key {
            return Some(if kv.key < right.key { differing(kv, None, versions) } else { missing(right) });
        }
        if !same(kv, right, range.keys_only) {
            let stored = |kv: &KeyValue| view.get(&kv.key, versions);
            let others_agree = agreeing > 0 || responded.any(|kv| stored(kv).is_some_and(|right| same(kv, right, range.keys_only)));
            return Some(differing(kv, Some(right), versions).beside(others_agree));
        }
    }
    if let Some(kv) = responded.next() {
        return Some(differing(kv, None, versions));
    }
    let count = found.kvs.len() + expected.count();
    wrong_count(range, found, count, !range.count_only && count > limit)
}

/// Whether a wrong response is one that etcd/stream-unpinned can produce: the first chunk is right and does not finish the range, and
/// every key after it is either right or newer than the header.
pub(super) fn is_unpinned_stream(range: &Range, found: &RangeResponse, view: View<'_>, versions: &Versions) -> bool {
    if !range.stream || range.revision >= 0 || range.count_only {
        return false;
    }
    let chunk_keys = usize::try_from(range.limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX).min(FIRST_CHUNK_KEYS);
    let Some((first, later)) = found.kvs.split_at_checked(chunk_keys) else { return false };
    let mut expected = view.range(KeyRange::new(&range.key, &range.range_end), versions);
    let is_right =
        |kv: &KeyValue, right: Option<&KeyValue>| right.is_some_and(|right| kv.key == right.key && same(kv, right, range.keys_only));
    first.iter().all(|kv| is_right(kv, expected.next()))
        && expected.next().is_some()
        && found.kvs.is_sorted_by(|one, next| one.key < next.key)
        && later.iter().all(|kv| kv.mod_revision > view.revision || is_right(kv, view.get(&kv.key, versions)))
}

/// The first difference between the previous values that a write returned and the keys that it replaced.
pub(super) fn previous_mismatch<'key>(
    is_requested: bool,
    returned: &[KeyValue],
    replaced: impl Iterator<Item = &'key KeyValue>,
    versions: &Versions,
) -> Option<Mismatch> {
    if !is_requested {
        let key = returned.first()?.key.clone();
        let what = format!("the response has the previous value of {}, which was not requested", key.to_text());
        return Some(Mismatch { kind: &WRONG_PREV_KV, key: Some(key), what, is_real: false, field: None });
    }
    let mismatch = returned.iter().zip_longest(replaced).find_map(|pair| match pair {
        EitherOrBoth::Both(kv, right) if kv == right => None,
        EitherOrBoth::Both(kv, right) if kv.key == right.key => Some(differing(kv, Some(right), versions)),
        EitherOrBoth::Both(_, right) | EitherOrBoth::Right(right) => Some(missing(right)),
        EitherOrBoth::Left(kv) => Some(differing(kv, None, versions)),
    })?;
    // A wrong value is the same anomaly wherever it is returned.
    let kind = if *mismatch.kind == WRONG_VALUE { &WRONG_VALUE } else { &WRONG_PREV_KV };
    Some(Mismatch { kind, what: format!("among the previous values {}", mismatch.what), ..mismatch })
}

/// A key that a response lacks.
fn missing(right: &KeyValue) -> Mismatch {
    let what =
        format!("the response lacks {}, which had version {} since revision {}", right.key.to_text(), right.version, right.mod_revision);
    Mismatch { kind: &MISSING_KEY, key: Some(right.key.clone()), what, is_real: false, field: None }
}

/// A difference in the counts of a response whose keys are right.
fn wrong_count(range: &Range, found: &RangeResponse, count: usize, more: bool) -> Option<Mismatch> {
    let what = match (usize::try_from(found.count) == Ok(count), found.more == more) {
        (false, _) => format!("the response counts {} keys instead of {count}", found.count),
        (true, false) if more => "the response does not report that more keys follow after its limit".to_owned(),
        (true, false) => "the response reports that more keys follow, and none do".to_owned(),
        (true, true) => return None,
    };
    Some(miscounted(&range.key, &range.range_end, what))
}

/// A wrong count of one key, or of the range from `key` to `range_end`.
pub(super) fn miscounted(key: &Blob, range_end: &Blob, what: String) -> Mismatch {
    if range_end.is_empty() {
        return Mismatch { kind: &WRONG_COUNT, key: Some(key.clone()), what, is_real: false, field: None };
    }
    let what = match (key.as_bytes(), range_end.as_bytes()) {
        ([0], [0]) => format!("for the whole key space {what}"),
        (_, [0]) => format!("for the range from {} on {what}", key.to_text()),
        _ => format!("for the range from {} to {} {what}", key.to_text(), range_end.to_text()),
    };
    Mismatch { kind: &WRONG_COUNT, key: None, what, is_real: false, field: None }
}

/// A key that was returned with wrong content; `right` is `None` if it did not exist.
fn differing(kv: &KeyValue, right: Option<&KeyValue>, versions: &Versions) -> Mismatch {
    let is_same_write = |right: &KeyValue| (kv.version, kv.mod_revision) == (right.version, right.mod_revision);
    let was = match right {
        Some(right) if is_same_write(right) && kv.create_revision != right.create_revision => {
            format!("it was created at revision {}, not at {}", right.create_revision, kv.create_revision)
        }
        Some(right) if is_same_write(right) && kv.lease != right.lease => {
            format!("it had lease {:x}, not {:x}", right.lease, kv.lease)
        }
        Some(right) if is_same_write(right) && kv.value != right.value => {
            let returned = kv.value.read();
            let stored = right.value.read();
            let around = first_difference(&returned, &stored);
            format!("only the value is wrong: it was `{}`, not `{}`", excerpt(&stored, around), excerpt(&returned, around))
        }
        Some(right) => format!("it had version {} of revision {}, `{}`", right.version, right.mod_revision, shown(&right.value)),
        None => "it did not exist or is out of order".to_owned(),
    };
    let name = kv.key.to_text();
    let kind = if right.is_some() { &WRONG_VALUE } else { &PHANTOM_KEY };
    let what = format!("{name} is returned as version {} of revision {}, `{}`; {was}", kv.version, kv.mod_revision, shown(&kv.value));
    Mismatch {
        kind,
        key: Some(kv.key.clone()),
        what,
        is_real: versions.knows(kv),
        field: right.filter(|right| kv != *right).map(|right| wrong_field(kv, right)),
    }
}

/// Whether a key was returned correctly. The keys are already known to be equal.
///
/// A read of keys only may lack the lease here, because [`omitted_lease`] reports that separately.
fn same(responded: &KeyValue, right: &KeyValue, keys_only: bool) -> bool {
    let KeyValue { key: _, value, create_revision, mod_revision, version, lease } = responded;
    let counts_agree = (*create_revision, *mod_revision, *version) == (right.create_revision, right.mod_revision, right.version);
    let lease_agrees = *lease == right.lease || (keys_only && *lease == 0);
    let value_agrees = || if keys_only { value.is_empty() } else { *value == right.value };
    counts_agree && lease_agrees && value_agrees()
}

/// The first leased key that a read of keys only returned without its lease, in a response that is otherwise right.
pub(super) fn omitted_lease(range: &Range, found: &RangeResponse, view: View<'_>, versions: &Versions) -> Option<Mismatch> {
    let bare = if range.keys_only { found.kvs.as_slice() } else { &[] }.iter().filter(|kv| kv.lease == 0);
    let (kv, right) = bare.filter_map(|kv| Some((kv, view.get(&kv.key, versions)?))).find(|(_, right)| right.lease != 0)?;
    Some(differing(kv, Some(right), versions))
}

/// The part of a value that is shown.
fn shown(value: &Blob) -> String {
    value.to_text().chars().take(120).collect()
}

/// The first difference between the response to a sorted or filtered range and `all` keys of that range.
///
/// etcd reads the whole range, applies the filter, sorts, and applies the limit last; the count is that of the whole range
/// (`Range` in etcd's `server/etcdserver/txn`). With a limit, but neither a direction nor a filter, etcd reads only one key
/// more than the limit, in the order of the keys, and sorts those. Its sort is not stable: keys that compare as equal may come
/// in any order, and the limit may fall between any of them.
fn sorted_mismatch(range: &Range, found: &RangeResponse, all: Vec<&KeyValue>, limit: usize, versions: &Versions) -> Option<Mismatch> {
    let filter = range.revision_filter();
    let mut expected: Vec<&KeyValue> = all.iter().copied().filter(|kv| passes(&filter, kv)).collect();
    if range.sort.order == SortOrder::None && filter == RevisionFilter::default() {
        expected.truncate(limit.saturating_add(1));
    }
    // Hashes and masks are not in the order of their values: then any order may be right.
    let is_unordered =
        range.sort.target == SortTarget::Value && expected.iter().any(|kv| is_hashed(&kv.value) || is_masked(&kv.value.read()));
    expected.sort_by(|one, other| compare(range, one, other));
    let by_key: FxHashMap<&[u8], &KeyValue> = expected.iter().map(|kv| (kv.key.as_bytes(), *kv)).collect();
    let shown = if range.count_only { 0 } else { expected.len().min(limit) };
    let right = |kv: &KeyValue| by_key.get(kv.key.as_bytes()).copied();
    if let Some(wrong) = found.kvs.iter().find(|kv| right(kv).is_none_or(|right| !same(kv, right, range.keys_only))) {
        return Some(differing(wrong, right(wrong), versions));
    }
    // Each key is correct: what remains are their number and their order.
    let mut places = found.kvs.iter().filter_map(right).zip(&expected);
    if let Some((kv, place)) = places.find(|(kv, place)| !is_unordered && compare(range, kv, place) != Ordering::Equal) {
        let what = format!("the response has {} where {} belongs", kv.key.to_text(), place.key.to_text());
        return Some(Mismatch { kind: &WRONG_ORDER, key: Some(kv.key.clone()), what, is_real: false, field: None });
    }
    let mut seen = FxHashSet::default();
    if let Some(twice) = found.kvs.iter().find(|kv| !seen.insert(kv.key.as_bytes())) {
        let what = format!("the response has {} twice", twice.key.to_text());
        return Some(Mismatch { kind: &WRONG_ORDER, key: Some(twice.key.clone()), what, is_real: false, field: None });
    }
    if let Some(beyond) = found.kvs.get(shown) {
        return Some(differing(beyond, None, versions));
    }
    if found.kvs.len() < shown {
        return expected.iter().find(|kv| !seen.contains(kv.key.as_bytes())).map(|kv| missing(kv));
    }
    wrong_count(range, found, all.len(), !range.count_only && expected.len() > limit)
}

fn passes(filter: &RevisionFilter, kv: &KeyValue) -> bool {
    let within = |min, max, revision| (min == 0 || revision >= min) && (max == 0 || revision <= max);
    within(filter.min_mod, filter.max_mod, kv.mod_revision) && within(filter.min_create, filter.max_create, kv.create_revision)
}

/// How two keys compare in the requested order. Without a direction etcd sorts ascending.
fn compare(range: &Range, one: &KeyValue, other: &KeyValue) -> Ordering {
    let upwards = match range.sort.target {
        SortTarget::Key => one.key.cmp(&other.key),
        SortTarget::Version => one.version.cmp(&other.version),
        SortTarget::CreateRevision => one.create_revision.cmp(&other.create_revision),
        SortTarget::ModRevision => one.mod_revision.cmp(&other.mod_revision),
        SortTarget::Value => one.value.cmp(&other.value),
    };
    if range.sort.order == SortOrder::Descend { upwards.reverse() } else { upwards }
}
