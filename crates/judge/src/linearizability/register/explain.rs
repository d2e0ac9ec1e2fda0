//! Judges the histories of registers, and explains in English which operation contradicts the others.

use std::time::Duration;

use itertools::Itertools;
use rustc_hash::FxHashSet;
use ticketcd_history::quantity::count;

use super::sources::{self, Unsourced};
use super::unique_values::{self, Conflict};
use super::version_conflicts::{self, VersionConflict};
use super::versioned::{VersionedAction, VersionedRegister, VersionedState};
use super::{Action, Register, Registers, Value, Values};
use crate::linearizability::{
    Decision, Evidence, History, Limit, Limits, MEMORY_BYTES_MAX, Model, Operation, Outcome, check_with_evidence, check_within,
};

/// The most overlapping operations that are named.
const OVERLAPPING_MAX: usize = 8;

/// The most states of a register that are named.
const STATES_MAX: usize = 8;

/// Once a violation is proved, a search only adds detail. It may take this many steps, and [`DETAIL_STEPS_PER_OPERATION`] on top.
const DETAIL_STEPS: u64 = 50_000;
const DETAIL_STEPS_PER_OPERATION: u64 = 100;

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

/// A register with or without versions.
trait RegisterModel: Model<Action: Copy + Into<Action> + Into<VersionedAction>> {
    fn holding(initial: Value) -> Self;

    fn describe_state(state: &Self::State, values: &Values) -> String;

    /// What is wrong with the versions of a history, if that shows without a search.
    fn impossible_version(_operations: &[Operation<Self::Action>], _registers: &Registers) -> Option<Proof> {
        None
    }
}

impl RegisterModel for Register {
    fn holding(initial: Value) -> Self {
        Self { initial }
    }

    fn describe_state(state: &Value, values: &Values) -> String {
        values.name(*state).to_owned()
    }
}

impl RegisterModel for VersionedRegister {
    fn holding(initial: Value) -> Self {
        Self::new(initial)
    }

    fn describe_state(state: &VersionedState, values: &Values) -> String {
        let value = values.name(state.value);
        state.version.map_or_else(|| value.to_owned(), |version| format!("{value} at version {version}"))
    }

    fn impossible_version(operations: &[Operation<VersionedAction>], registers: &Registers) -> Option<Proof> {
        let (index, conflict) = version_conflicts::find(operations, registers.initial)?;
        Some(Proof::new(&operations[index], explain_version(conflict, operations, &registers.values), &registers.values))
    }
}

/// An operation that is shown to be impossible without a search.
struct Proof {
    /// The line on which it returns.
    line: u64,
    operation: String,
    reason: String,
}

impl Proof {
    fn new(operation: &Operation<impl Copy + Into<VersionedAction>>, reason: String, values: &Values) -> Self {
        Self { line: operation.done.unwrap_or_default(), operation: describe(operation, values), reason }
    }

    fn find<M: RegisterModel>(operations: &[Operation<M::Action>], registers: &Registers) -> Option<Self> {
        let of_value = sources::find(operations, registers.initial).map(|unsourced| {
            Self::new(&operations[unsourced.observer], explain_unsourced(unsourced, operations, registers), &registers.values)
        });
        of_value.into_iter().chain(M::impossible_version(operations, registers)).min_by_key(|proof| proof.line)
    }

    fn in_words(&self, of: &str) -> Vec<String> {
        let Self { line, operation, reason } = self;
        vec![format!("The operation{of} that returns on line {line} fits nowhere."), format!("It is {operation}."), reason.clone()]
    }
}

/// Judges the histories of registers within a time. If no operation got a response, they are linearizable, which shows nothing.
pub fn judge(registers: &Registers, time_max: Duration) -> Judgement {
    if registers.versions.is_empty() {
        judge_as::<Register>(&registers.histories, registers, time_max)
    } else {
        judge_as::<VersionedRegister>(&registers.with_versions(), registers, time_max)
    }
}

fn judge_as<M: RegisterModel>(histories: &[History<M::Action>], registers: &Registers, time_max: Duration) -> Judgement {
    let mut limits = Limits::of_time(time_max);
    let mut judged = histories;
    // One proof decides for all registers, so none of them is searched before all have been looked at.
    let proved = histories.iter().find_map(|history| Some((history, Proof::find::<M>(&history.operations, registers)?)));
    if let Some((history, _)) = proved {
        judged = std::slice::from_ref(history);
        limits.steps_max = DETAIL_STEPS + DETAIL_STEPS_PER_OPERATION * history.operations.len() as u64;
    }
    let proof = proved.map(|(_, proof)| proof);
    let outcome = check_with_evidence(&M::holding(registers.initial), judged, &limits);
    let decisive = outcome.history.map(|history| &judged[history]);
    let all = || histories.iter().flat_map(|history| &history.operations);
    let initial = decisive.filter(|_| outcome.decision == Decision::NotLinearizable);
    let initial = initial.and_then(|history| other_initial::<M>(registers.initial, history, &limits));
    Judgement {
        decision: outcome.decision,
        operations: all().count() as u64,
        unknown: all().filter(|operation| operation.done.is_none()).count() as u64,
        keys: histories.len() as u64,
        steps: outcome.steps,
        linearizable_from: initial.map(|initial| registers.values.name(initial).to_owned()),
        explanation: decisive.map_or_else(Vec::new, |history| explain(&outcome, proof.as_ref(), history, registers)),
    }
}

/// The initial value from which a history that is not linearizable would be. It can only be the one value that the register held at
/// some moment and that no operation writes.
fn other_initial<M: RegisterModel>(assumed: Value, history: &History<M::Action>, limits: &Limits) -> Option<Value> {
    let actions = || history.operations.iter().map(|operation| Into::<Action>::into(operation.action));
    let written: FxHashSet<Value> = actions().filter_map(Action::written).chain([assumed]).collect();
    let initial = actions().filter_map(Action::found).filter(|value| !written.contains(value)).all_equal_value().ok()?;
    let decision = check_within(&M::holding(initial), std::slice::from_ref(history), limits);
    (decision == Decision::Linearizable).then_some(initial)
}

fn explain<M: RegisterModel>(
    outcome: &Outcome<M>,
    proof: Option<&Proof>,
    history: &History<M::Action>,
    registers: &Registers,
) -> Vec<String> {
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
        (Decision::NotLinearizable, None) => proof.map_or_else(
            || vec![format!("The history{of} is not linearizable. The search for the offending operation reached a limit.")],
            |proof| proof.in_words(&of),
        ),
        (Decision::NotLinearizable, Some(evidence)) => {
            let line = evidence.prefix[evidence.invalid_index].done.unwrap_or_default();
            match proof {
                // The prefix ends later if it has to wait for a write to fail. The operation that saw the value is the clearer culprit.
                Some(proof) if proof.line < line => proof.in_words(&of),
                Some(proof) if proof.line == line => explain_evidence(evidence, Some(&proof.reason), &of, registers),
                _ => explain_evidence(evidence, None, &of, registers),
            }
        }
    }
}

/// `reason` is why the invalid operation is impossible, if that is known already.
fn explain_evidence<M: RegisterModel>(evidence: &Evidence<M>, reason: Option<&str>, of: &str, registers: &Registers) -> Vec<String> {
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
    let held: Vec<String> = states.iter().map(|state| M::describe_state(state, values)).sorted_unstable().dedup().collect();
    if (1..=STATES_MAX).contains(&held.len()) {
        explanation.push(format!("Wherever it is placed, the register holds {} at that point.", held.join(" or ")));
    }
    match reason {
        Some(reason) => explanation.push(reason.to_owned()),
        None => explanation.extend(contradiction(prefix, *initial, values)),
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

/// Why values that were each written once have no order. It is empty for other histories.
fn contradiction(operations: &[Operation<impl Copy + Into<Action>>], initial: Value, values: &Values) -> Vec<String> {
    let operations = operations.iter().map(|Operation { process, action, call, done }| Operation {
        process: process.clone(),
        action: (*action).into(),
        call: *call,
        done: *done,
    });
    let operations: Vec<Operation<Action>> = operations.collect();
    let Some(Err(Conflict { one_first, other_first })) = unique_values::decide(&operations, initial) else { return Vec::new() };
    let name = |index: usize| match operations[index].action {
        Action::Read(value) | Action::Write(value) | Action::CompareAndSet { to: value, .. } => values.name(value),
    };
    let operation = |index: usize| describe(&operations[index], values);
    let returned_before = |earlier, later| format!("{} returned before {} was called", operation(earlier), operation(later));
    let one = name(other_first.1);
    let other = name(one_first.1);
    let reason = one_first.0.map_or("the register initially held it".to_owned(), |earlier| returned_before(earlier, one_first.1));
    let opposite = returned_before(other_first.0, other_first.1);
    vec![
        format!("{one} precedes {other}, because {reason}."),
        format!("However, {other} precedes {one}, because {opposite}: a contradiction, since each value was written once."),
    ]
}

fn explain_unsourced<A>(unsourced: Unsourced, operations: &[Operation<A>], registers: &Registers) -> String
where
    A: Copy + Into<Action> + Into<VersionedAction>,
{
    let Unsourced { observer, value, replaced_by } = unsourced;
    let values = &registers.values;
    let name = values.name(value);
    if let Some(other) = replaced_by {
        let other = describe(&operations[other], values);
        return format!("The initial value {name} was gone before it was called, as {other} shows, and nothing can have written it again.");
    }
    let initial = values.name(registers.initial);
    let writers = operations.iter().filter(|operation| Into::<Action>::into(operation.action).written() == Some(value));
    let Some(first) = writers.min_by_key(|writer| writer.call) else {
        return format!("No operation writes {name}, and the register initially held {initial}. An operation that failed writes nothing.");
    };
    let first_writer = describe(first, values);
    if operations[observer].done.is_some_and(|done| done < first.call) {
        format!("The first operation that writes {name} was called only after it returned: {first_writer}.")
    } else {
        format!(
            "Until it returned, only a compare-and-set could have written {name}, and each of those expects a value that the register \
             cannot have held. The first is {first_writer}."
        )
    }
}

fn explain_version(conflict: VersionConflict, operations: &[Operation<VersionedAction>], values: &Values) -> String {
    let operation = |index: usize| describe(&operations[index], values);
    match conflict {
        VersionConflict::BeforeFirstWrite => "Version 0 is the empty register, before its first write.".to_owned(),
        VersionConflict::WentBack { earlier } => {
            format!("Its version is too low, because {} returned before it was called.", operation(earlier))
        }
        VersionConflict::WrittenTwice { other } => format!("Another operation wrote the same version: {}.", operation(other)),
        VersionConflict::TwoValues { other, version } => {
            format!("Version {version} has another value according to {}.", operation(other))
        }
        VersionConflict::TooFewWrites { value, needed, called } => {
            let writes = value.map_or_else(|| "writes".to_owned(), |value| format!("writes of {}", values.name(value)));
            format!(
                "Too few {writes} can explain its version: besides those that returned a version, it takes {}, and {} had been called.",
                count(needed),
                count(called)
            )
        }
    }
}

fn describe(operation: &Operation<impl Copy + Into<VersionedAction>>, values: &Values) -> String {
    let Operation { process, action, call, done } = operation;
    let VersionedAction { action, version } = (*action).into();
    let version = version.map(|version| format!(" at version {version}")).unwrap_or_default();
    let action = match action {
        Action::Read(value) => format!("read {}{version}", values.name(value)),
        Action::Write(value) => format!("write {}{version}", values.name(value)),
        Action::CompareAndSet { from, to, succeeded } => {
            let outcome = succeeded.map_or("of unknown outcome", |succeeded| if succeeded { "which succeeded" } else { "which failed" });
            format!("compare-and-set {} to {}, {outcome}{version}", values.name(from), values.name(to))
        }
    };
    match done {
        Some(done) => format!("process {process}: {action} (lines {call} to {done})"),
        None => format!("process {process}: {action} (line {call})"),
    }
}
