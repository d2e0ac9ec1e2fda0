//! Judges the histories of registers, and explains in English which operation contradicts the others.

use std::time::Duration;

use itertools::Itertools;
use rustc_hash::FxHashSet;

use super::unique_values::{self, Conflict};
use super::{Action, Register, Registers, Value, Values};
use crate::linearizability::{
    Decision, Evidence, History, Limit, Limits, MEMORY_BYTES_MAX, Operation, Outcome, check_with_evidence, check_within,
};

/// The most overlapping operations that are named.
const OVERLAPPING_MAX: usize = 8;

/// The verdict on the histories of registers.
#[derive(Clone, Debug)]
pub struct Judgement {
    pub decision: Decision,
    /// Operations that constrain the order.
    pub operations: u64,
    /// Of these, operations of unknown outcome.
    pub unknown: u64,
    /// Registers.
    pub keys: u64,
    /// Operations tried, each as often as it was.
    pub steps: u64,
    /// The initial value from which the register that is not linearizable would be, if there is one: a value that was read and that
    /// no operation writes.
    pub linearizable_from: Option<String>,
    /// What is known of a history that is not linearizable or undecided, in sentences; empty if all are linearizable.
    pub explanation: Vec<String>,
}

/// Judges the histories of registers within a time. If no operation got a response, they are linearizable, which shows nothing.
pub fn judge(registers: &Registers, time_max: Duration) -> Judgement {
    let (model, limits) = (registers.model(), Limits::of_time(time_max));
    let outcome = check_with_evidence(&model, &registers.histories, &limits);
    let decisive = outcome.history.map(|history| &registers.histories[history]);
    let all = || registers.histories.iter().flat_map(|history| &history.operations);
    let initial = decisive.filter(|_| outcome.decision == Decision::NotLinearizable);
    let initial = initial.and_then(|history| other_initial(model, history, &limits));
    Judgement {
        decision: outcome.decision,
        operations: all().count() as u64,
        unknown: all().filter(|operation| operation.done.is_none()).count() as u64,
        keys: registers.histories.len() as u64,
        steps: outcome.steps,
        linearizable_from: initial.map(|initial| registers.values.name(initial).to_owned()),
        explanation: decisive.map_or_else(Vec::new, |history| explain(&outcome, history, registers)),
    }
}

/// The initial value from which a history that is not linearizable would be. It can only be the one value that the register held at
/// some moment and that no operation writes.
fn other_initial(register: Register, history: &History<Action>, limits: &Limits) -> Option<Value> {
    let operations = &history.operations;
    let mut written = FxHashSet::from_iter([register.initial]);
    written.extend(operations.iter().filter_map(|operation| match operation.action {
        Action::Write(value) | Action::CompareAndSet { to: value, .. } => Some(value),
        Action::Read(_) => None,
    }));
    let found = operations.iter().filter_map(|operation| match operation.action {
        Action::Read(value) | Action::CompareAndSet { from: value, succeeded: Some(true), .. } => Some(value),
        Action::Write(_) | Action::CompareAndSet { .. } => None,
    });
    let initial = found.filter(|value| !written.contains(value)).all_equal_value().ok()?;
    let decision = check_within(&Register { initial }, std::slice::from_ref(history), limits);
    (decision == Decision::Linearizable).then_some(initial)
}

fn explain(outcome: &Outcome<Register>, history: &History<Action>, registers: &Registers) -> Vec<String> {
    let of = if history.key.is_empty() { String::new() } else { format!(" of key {:?}", history.key) };
    let Outcome { decision, steps, evidence, .. } = outcome;
    match (decision, evidence) {
        (Decision::Linearizable, _) => Vec::new(),
        (Decision::Unknown(limit), _) => {
            let limit = match limit {
                Limit::Time => "time limit".to_owned(),
                Limit::Memory => format!("memory limit of {} GiB", MEMORY_BYTES_MAX >> 30),
                Limit::Steps => "limit of steps".to_owned(),
            };
            let operations = history.operations.len();
            vec![format!(
                "The {operations} operations{of} are undecided: the search reached its {limit} after {steps} steps without finding a \
                 valid order or ruling one out."
            )]
        }
        (Decision::NotLinearizable, None) => {
            vec![format!("The history{of} is not linearizable. The search for the offending operation reached a limit.")]
        }
        (Decision::NotLinearizable, Some(evidence)) => explain_evidence(evidence, &of, registers),
    }
}

fn explain_evidence(evidence: &Evidence<Register>, of: &str, registers: &Registers) -> Vec<String> {
    let Evidence { prefix, invalid_index, states } = evidence;
    let Registers { values, initial, .. } = registers;
    let operation = &prefix[*invalid_index];
    let line = operation.done.unwrap_or_default();
    let mut explanation = vec![
        format!(
            "All operations{of} that returned before line {line} have a valid order. The operation that returns on line {line} fits nowhere."
        ),
        format!("It is {}.", describe(operation, values)),
    ];
    let held: Vec<&str> = states.iter().map(|state| values.name(*state)).sorted_unstable().collect();
    if !held.is_empty() {
        explanation.push(format!("Wherever it is placed, the register holds {} at that point.", held.join(" or ")));
    }
    if let Some(Err(conflict)) = unique_values::decide(prefix, *initial) {
        explanation.extend(contradiction(conflict, prefix, *initial, values));
    }
    let others = prefix.iter().enumerate().filter(|(index, _)| index != invalid_index).map(|(_, other)| other);
    let overlapping = others.filter(|other| other.done.is_none_or(|done| done > operation.call));
    let (unknown, known): (Vec<_>, Vec<_>) = overlapping.partition(|other| other.done.is_none());
    for (others, what) in
        [(known, "Overlapping operations"), (unknown, "Operations of unknown outcome, possible at any time after their call")]
    {
        if !others.is_empty() {
            let unnamed = others.len().saturating_sub(OVERLAPPING_MAX);
            let more = if unnamed > 0 { format!("{unnamed} more; ") } else { String::new() };
            explanation.push(format!("{what}: {more}{}.", others[unnamed..].iter().map(|other| describe(other, values)).join("; ")));
        }
    }
    explanation
}

/// Why unique values have no order.
fn contradiction(conflict: Conflict, operations: &[Operation<Action>], initial: Value, values: &Values) -> Vec<String> {
    let name = |index: usize| match operations[index].action {
        Action::Read(value) | Action::Write(value) | Action::CompareAndSet { to: value, .. } => values.name(value),
    };
    let operation = |index: usize| describe(&operations[index], values);
    let returned_before = |earlier, later| format!("{} returned before {} was called", operation(earlier), operation(later));
    match conflict {
        Conflict::NeverWritten { read } => {
            vec![format!("No operation writes {}, and the register initially held {}.", name(read), values.name(initial))]
        }
        Conflict::ReadBeforeWrite { read, write } => {
            vec![format!("{} was read before it was written: {}.", name(read), returned_before(read, write))]
        }
        Conflict::EachBeforeTheOther { one_first, other_first } => {
            let (one, other) = (name(other_first.1), name(one_first.1));
            let reason = one_first.0.map_or("the register initially held it".to_owned(), |earlier| returned_before(earlier, one_first.1));
            let opposite = returned_before(other_first.0, other_first.1);
            vec![
                format!("{one} precedes {other}, because {reason}."),
                format!("However, {other} precedes {one}, because {opposite}: a contradiction, since each value was written once."),
            ]
        }
    }
}

fn describe(operation: &Operation<Action>, values: &Values) -> String {
    let Operation { process, action, call, done } = operation;
    let action = match *action {
        Action::Read(value) => format!("read {}", values.name(value)),
        Action::Write(value) => format!("write {}", values.name(value)),
        Action::CompareAndSet { from, to, succeeded } => {
            let outcome = succeeded.map_or("of unknown outcome", |succeeded| if succeeded { "which succeeded" } else { "which failed" });
            format!("compare-and-set {} to {}, {outcome}", values.name(from), values.name(to))
        }
    };
    match done {
        Some(done) => format!("process {process}: {action} (lines {call} to {done})"),
        None => format!("process {process}: {action} (line {call})"),
    }
}
