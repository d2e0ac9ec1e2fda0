//! The search for an order of operations, within limits.

use std::hash::Hash;
use std::time::{Duration, Instant};

use rustc_hash::{FxHashMap, FxHashSet};

use super::call_list::{CallList, HEAD, call_of, called_at};
use super::memo::Placed;
use super::{Decision, Model, Operation};

/// Steps between two readings of the clock.
const STEPS_BETWEEN_CLOCK_READINGS: u64 = 4_096;

/// An estimate of what the memo takes for a set beside its words: the state, and its place in the table.
const MEMO_ENTRY_WORDS: usize = 8;

/// The default limit of memory, in bytes.
pub const MEMORY_BYTES_MAX: usize = 2 << 30;

/// How far a search may go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// How long it may take; `None` for no limit.
    pub time_max: Option<Duration>,
    /// Bytes that its memo may take.
    pub memory_bytes_max: usize,
    /// Steps that it may take for one object: a limit that is the same on every machine.
    pub steps_max: u64,
}

impl Default for Limits {
    /// The default limit of memory, and no other.
    fn default() -> Self {
        Self { memory_bytes_max: MEMORY_BYTES_MAX, ..Self::NONE }
    }
}

impl Limits {
    pub const NONE: Self = Self { time_max: None, memory_bytes_max: usize::MAX, steps_max: u64::MAX };

    /// The default limit of memory, and a limit of time.
    pub fn of_time(time_max: Duration) -> Self {
        Self { time_max: Some(time_max), ..Self::default() }
    }

    /// When a search that starts now must end; `None` for never.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.time_max.and_then(|time_max| Instant::now().checked_add(time_max))
    }
}

/// The limit that ended a search without a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    /// [`Limits::time_max`].
    Time,
    /// [`Limits::memory_bytes_max`].
    Memory,
    /// [`Limits::steps_max`].
    Steps,
}

/// The result of a search.
pub(super) struct Found<State> {
    pub(super) decision: Decision,
    /// Operations tried, each as often as it was.
    pub(super) steps: u64,
    /// The states in which the watched operation was tried and could not give its recorded response.
    pub(super) refused_in: FxHashSet<State>,
}

/// Searches for an order of operations within limits. `watched` is the index of an operation whose refusing states are collected.
pub(super) fn search<M: Model>(
    model: &M,
    operations: &[Operation<M::Action>],
    limits: &Limits,
    deadline: Option<Instant>,
    watched: Option<usize>,
) -> Found<M::State> {
    let numbers = numbers(operations);
    let twins = earlier_twins(operations);
    let responded = operations.iter().filter(|operation| operation.done.is_some()).count();
    let mut list = CallList::new(operations);
    let mut placed = Placed::new(responded, operations.len() - responded);
    // The sets of operations that were tried, each with the state that it led to.
    let mut memo = FxHashSet::default();
    let mut memo_words = 0;
    let mut path: Vec<(usize, M::State)> = Vec::new();
    let mut state = model.initial();
    let mut left = responded;
    let mut found = Found { decision: Decision::Linearizable, steps: 0, refused_in: FxHashSet::default() };
    let mut position = list.after(HEAD);
    while left > 0 {
        found.steps += 1;
        if memo_words > limits.memory_bytes_max / size_of::<u64>() {
            return Found { decision: Decision::Unknown(Limit::Memory), ..found };
        } else if found.steps > limits.steps_max {
            return Found { decision: Decision::Unknown(Limit::Steps), ..found };
        } else if found.steps.is_multiple_of(STEPS_BETWEEN_CLOCK_READINGS) && deadline.is_some_and(|deadline| Instant::now() >= deadline) {
            return Found { decision: Decision::Unknown(Limit::Time), ..found };
        }
        let Some(operation) = called_at(position) else {
            // A return, or the end: the operation that returns here has not been placed, so the last choice was wrong.
            let Some((operation, before)) = path.pop() else { return Found { decision: Decision::NotLinearizable, ..found } };
            let has_response = operations[operation].done.is_some();
            state = before;
            list.put_back(operation);
            placed.remove(has_response, numbers[operation]);
            left += usize::from(has_response);
            position = list.after(call_of(operation));
            continue;
        };
        position = list.after(position);
        if twins[operation].is_some_and(|twin| !placed.contains(false, numbers[twin])) {
            continue;
        }
        if let Some(next) = model.step(&state, &operations[operation].action) {
            let has_response = operations[operation].done.is_some();
            placed.insert(has_response, numbers[operation]);
            let set = placed.words();
            let words = set.len() + MEMO_ENTRY_WORDS;
            if memo.insert((set, next.clone())) {
                memo_words += words;
                path.push((operation, std::mem::replace(&mut state, next)));
                list.lift(operation);
                left -= usize::from(has_response);
                position = list.after(HEAD);
            } else {
                placed.remove(has_response, numbers[operation]);
            }
        } else if watched == Some(operation) {
            found.refused_in.insert(state.clone());
        }
    }
    found
}

/// For each operation of unknown outcome, the last one with the same action that was called before it. That twin can take its place in
/// any order, so the search need not try an operation until its twin is placed.
fn earlier_twins<Action: Eq + Hash>(operations: &[Operation<Action>]) -> Vec<Option<usize>> {
    let mut unknown: Vec<usize> = (0..operations.len()).filter(|index| operations[*index].done.is_none()).collect();
    unknown.sort_by_key(|index| operations[*index].call);
    let mut twins = vec![None; operations.len()];
    let mut last_with_action = FxHashMap::default();
    for index in unknown {
        twins[index] = last_with_action.insert(&operations[index].action, index);
    }
    twins
}

/// The number of each operation among those with a response, or among those without.
fn numbers<Action>(operations: &[Operation<Action>]) -> Vec<usize> {
    let (mut responded, mut without_response) = (0, 0);
    let number = |operation: &Operation<Action>| {
        let counter = if operation.done.is_some() { &mut responded } else { &mut without_response };
        *counter += 1;
        *counter - 1
    };
    operations.iter().map(number).collect()
}
