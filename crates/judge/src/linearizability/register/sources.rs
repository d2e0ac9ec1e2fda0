//! Finds a value that an operation saw and that nothing can have put there. This needs no search, however many outcomes are unknown.
//!
//! One pass over the calls and returns keeps the values that the register may have held so far. A write adds its value when it is called.
//! A compare-and-set does so only once the value that it expects is among them, so it cannot vouch for itself.

use rustc_hash::{FxHashMap, FxHashSet};

use super::{Action, Value};
use crate::linearizability::Operation;

/// A read, or a successful compare-and-set, that found a value without a source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Unsourced {
    /// The index of that operation.
    pub(super) observer: usize,
    pub(super) value: Value,
    /// If it is the initial value: an operation that had left another value, and returned before the observer was called.
    pub(super) replaced_by: Option<usize>,
}

/// The values that the operations called so far may have written.
struct Written {
    initial: Value,
    values: FxHashSet<Value>,
    /// What compare-and-sets would write, by the value that they expect, as long as the register cannot have held that.
    waiting: FxHashMap<Value, Vec<Value>>,
}

impl Written {
    fn called(&mut self, action: Action) {
        let Some(value) = action.written() else { return };
        if let Action::CompareAndSet { from, .. } = action
            && from != self.initial
            && !self.values.contains(&from)
        {
            self.waiting.entry(from).or_default().push(value);
            return;
        }
        let mut added = vec![value];
        while let Some(value) = added.pop() {
            self.values.insert(value);
            added.extend(self.waiting.remove(&value).unwrap_or_default());
        }
    }
}

/// The first operation to return with a value that has no source.
pub(super) fn find<A: Copy + Into<Action>>(operations: &[Operation<A>], initial: Value) -> Option<Unsourced> {
    let mut calls: Vec<&Operation<A>> = operations.iter().collect();
    calls.sort_by_key(|operation| operation.call);
    let mut calls = calls.into_iter().peekable();
    let mut written = Written { initial, values: FxHashSet::default(), waiting: FxHashMap::default() };
    let mut first_replacement: Option<(u64, usize)> = None;
    for (done, index) in super::returns(operations) {
        while let Some(called) = calls.next_if(|operation| operation.call <= done) {
            written.called(called.action.into());
        }
        let action: Action = operations[index].action.into();
        if let Some(value) = action.found().filter(|value| !written.values.contains(value)) {
            if value != initial {
                return Some(Unsourced { observer: index, value, replaced_by: None });
            }
            if let Some((_, other)) = first_replacement.filter(|(replaced, _)| *replaced < operations[index].call) {
                return Some(Unsourced { observer: index, value, replaced_by: Some(other) });
            }
        }
        if action.left().is_some_and(|value| value != initial) {
            first_replacement.get_or_insert((done, index));
        }
    }
    None
}
