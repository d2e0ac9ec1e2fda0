//! Finds versions that contradict each other, without a search. A history without such a conflict may still have no valid order.

use std::collections::BTreeMap;

use rustc_hash::FxHashMap;

use super::versioned::{Known, VersionedAction, initial_version, known_versions};
use super::{Value, Version};
use crate::linearizability::Operation;

/// Why the version that an operation returned is impossible. Operations are given by their index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum VersionConflict {
    /// It claims a write or a value for version 0.
    BeforeFirstWrite,
    /// This operation has a later version, or already had the one that it wrote, and returned before it was called.
    WentBack { earlier: usize },
    /// This operation wrote the same version.
    WrittenTwice { other: usize },
    /// This operation shows another value for a version.
    TwoValues { other: usize, version: Version },
    /// More versions up to its own lack an acknowledged write than other writes had been called. With `value`, only the versions and the
    /// writes of that value are counted.
    TooFewWrites { value: Option<Value>, needed: u64, called: u64 },
}

/// The first operation to return with an impossible version, and why it is impossible.
pub(super) fn find(operations: &[Operation<VersionedAction>], initial: Value) -> Option<(usize, VersionConflict)> {
    let gaps = Gaps::new(operations, initial);
    let mut returned = Returned::default();
    for (done, index) in super::returns(operations) {
        let Operation { action, call, .. } = operations[index];
        let Some(version) = action.version else { continue };
        let writes = action.action.written().is_some();
        let fills_version_zero = writes && version == 0 || action.shown().any(|(version, value)| version == 0 && value != initial);
        if fills_version_zero && initial_version(initial).is_some() {
            return Some((index, VersionConflict::BeforeFirstWrite));
        }
        if let Some(conflict) = returned.conflict(action, version, call).or_else(|| gaps.conflict(action, version, done)) {
            return Some((index, conflict));
        }
        returned.add(index, action, version, done);
    }
    None
}

/// What the operations that have returned so far showed.
#[derive(Default)]
struct Returned {
    writers: FxHashMap<Version, usize>,
    values: FxHashMap<Version, (Value, usize)>,
    /// The returns that raised the highest version, in their order.
    records: Vec<Record>,
}

struct Record {
    done: u64,
    version: Version,
    index: usize,
}

impl Returned {
    fn conflict(&self, action: VersionedAction, version: Version, call: u64) -> Option<VersionConflict> {
        let writes = action.action.written().is_some();
        if writes && let Some(&other) = self.writers.get(&version) {
            return Some(VersionConflict::WrittenTwice { other });
        }
        let before_call = &self.records[..self.records.partition_point(|record| record.done < call)];
        if let Some(highest) = before_call.last().filter(|highest| highest.version > version || writes && highest.version == version) {
            return Some(VersionConflict::WentBack { earlier: highest.index });
        }
        action.shown().find_map(|(version, value)| {
            let &(known, other) = self.values.get(&version)?;
            (known != value).then_some(VersionConflict::TwoValues { other, version })
        })
    }

    fn add(&mut self, index: usize, action: VersionedAction, version: Version, done: u64) {
        if action.action.written().is_some() {
            self.writers.insert(version, index);
        }
        for (version, value) in action.shown() {
            self.values.entry(version).or_insert((value, index));
        }
        if self.records.last().is_none_or(|highest| highest.version < version) {
            self.records.push(Record { done, version, index });
        }
    }
}

/// The versions that no acknowledged write claims, and the writes without a version that may have produced them. All lists are sorted.
#[derive(Default)]
struct Gaps {
    /// The version from which writes are counted.
    first: Version,
    /// The later versions that are not gaps.
    acknowledged: Vec<Version>,
    /// The gaps whose value is known.
    by_value: FxHashMap<Value, Vec<Version>>,
    calls: Vec<u64>,
    calls_by_value: FxHashMap<Value, Vec<u64>>,
}

impl Gaps {
    fn new(operations: &[Operation<VersionedAction>], initial: Value) -> Self {
        let known: BTreeMap<Version, Known> = known_versions(operations);
        let first = initial_version(initial).or_else(|| known.keys().next().copied()).unwrap_or_default();
        let mut gaps = Self { first, ..Self::default() };
        for (version, known) in known.into_iter().filter(|(version, _)| *version > first) {
            if known.has_writer {
                gaps.acknowledged.push(version);
            } else if let Some(value) = known.value {
                gaps.by_value.entry(value).or_default().push(version);
            }
        }
        let without_version = operations.iter().filter(|operation| operation.action.version.is_none());
        let mut writes: Vec<_> = without_version.filter_map(|write| Some((write.call, write.action.action.written()?))).collect();
        writes.sort_unstable();
        for (call, value) in writes {
            gaps.calls.push(call);
            gaps.calls_by_value.entry(value).or_default().push(call);
        }
        gaps
    }

    /// If an operation reports version N, then versions 1 to N were written before it returned, each by a different write.
    fn conflict(&self, action: VersionedAction, version: Version, done: u64) -> Option<VersionConflict> {
        let too_few = |value, needed, called| (needed > called).then_some(VersionConflict::TooFewWrites { value, needed, called });
        let needed = version - self.first - count_up_to(&self.acknowledged, version);
        too_few(None, needed, count_up_to(&self.calls, done)).or_else(|| {
            action.shown().find_map(|(_, value)| {
                let needed = count_up_to(self.by_value.get(&value)?, version);
                let called = self.calls_by_value.get(&value).map_or(0, |calls| count_up_to(calls, done));
                too_few(Some(value), needed, called)
            })
        })
    }
}

fn count_up_to(sorted: &[u64], last: u64) -> u64 {
    sorted.partition_point(|number| *number <= last) as u64
}
