//! A register: a value that is read, written, and compared-and-set.

mod explain;
mod sources;
mod unique_values;
mod version_conflicts;
pub(super) mod versioned;

pub use explain::{Judgement, judge};
pub use versioned::Version;

use rustc_hash::FxHashMap;

use self::versioned::VersionedAction;
use super::{History, Model, Operation};

/// A value by its number in [`Values`]; 0 is no value, which a register holds before the first write unless stated otherwise.
pub type Value = u32;

pub const NOTHING: Value = 0;

/// An operation on a register, with its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Action {
    /// A read that returned a value.
    Read(Value),
    Write(Value),
    /// A write on condition that the register holds a value.
    CompareAndSet {
        from: Value,
        to: Value,
        /// Whether it was written; `None` if unknown.
        succeeded: Option<bool>,
    },
}

impl Action {
    /// The value that the response proves the register to have held just before.
    fn found(self) -> Option<Value> {
        match self {
            Self::Read(value) | Self::CompareAndSet { from: value, succeeded: Some(true), .. } => Some(value),
            Self::Write(_) | Self::CompareAndSet { .. } => None,
        }
    }

    /// The value that it writes if it takes effect.
    fn written(self) -> Option<Value> {
        match self {
            Self::Read(_) | Self::CompareAndSet { succeeded: Some(false), .. } => None,
            Self::Write(value) | Self::CompareAndSet { to: value, .. } => Some(value),
        }
    }

    /// The value that the response proves the register to have held just afterwards.
    fn left(self) -> Option<Value> {
        match self {
            Self::Read(value) | Self::Write(value) | Self::CompareAndSet { to: value, succeeded: Some(true), .. } => Some(value),
            Self::CompareAndSet { .. } => None,
        }
    }
}

/// The moment and the index of every return, in the order of time.
fn returns<A>(operations: &[Operation<A>]) -> Vec<(u64, usize)> {
    let mut returns: Vec<_> = operations.iter().enumerate().filter_map(|(index, operation)| Some((operation.done?, index))).collect();
    returns.sort_unstable();
    returns
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Register {
    /// The value before the first operation.
    pub initial: Value,
}

impl Model for Register {
    type State = Value;
    type Action = Action;

    fn initial(&self) -> Value {
        self.initial
    }

    fn step(&self, state: &Value, action: &Action) -> Option<Value> {
        match *action {
            Action::Read(value) => (value == *state).then_some(*state),
            Action::Write(value) => Some(value),
            Action::CompareAndSet { from, to, succeeded } => match (from == *state, succeeded) {
                (true, Some(true) | None) => Some(to),
                (false, Some(false) | None) => Some(*state),
                _ => None,
            },
        }
    }

    fn without_response(&self, action: &Action) -> Option<Action> {
        match *action {
            Action::Read(_) => None,
            Action::Write(value) => Some(Action::Write(value)),
            Action::CompareAndSet { from, to, .. } => Some(Action::CompareAndSet { from, to, succeeded: None }),
        }
    }

    /// A value without a source needs no search. Nor does a history of reads and writes in which every value that is read was written once.
    fn shortcut(&self, operations: &[Operation<Action>]) -> Option<bool> {
        if sources::find(operations, self.initial).is_some() {
            return Some(false);
        }
        unique_values::decide(operations, self.initial).map(|decided| decided.is_ok())
    }
}

/// The histories of registers, as an importer reads them.
#[derive(Clone, Debug, Default)]
pub struct Registers {
    /// The history of each register. Moments are line numbers of the imported file, from 1.
    pub histories: Vec<History<Action>>,
    pub values: Values,
    /// The versions that responses gave, by the moment of the operation's call.
    pub versions: FxHashMap<u64, Version>,
    /// What every register holds before the first operation: [`NOTHING`] unless [`Registers::starting_with`] states otherwise.
    pub initial: Value,
}

impl Registers {
    /// The same histories of registers that initially hold a value. `nil` is no value.
    #[must_use]
    pub fn starting_with(mut self, value: &str) -> Self {
        self.initial = self.values.number(value);
        self
    }

    pub fn model(&self) -> Register {
        Register { initial: self.initial }
    }

    /// The histories, with the version of each operation that has one.
    pub(super) fn with_versions(&self) -> Vec<History<VersionedAction>> {
        let with_version = |Operation { process, action, call, done }: &Operation<Action>| {
            let action = VersionedAction { action: *action, version: self.versions.get(call).copied() };
            Operation { process: process.clone(), action, call: *call, done: *done }
        };
        let with_versions = |History { key, operations }: &History<Action>| History {
            key: key.clone(),
            operations: operations.iter().map(with_version).collect(),
        };
        self.histories.iter().map(with_versions).collect()
    }
}

/// The values of a history, by number.
#[derive(Clone, Debug, Default)]
pub struct Values {
    numbers: FxHashMap<String, Value>,
    /// Those from 1 on: [`NOTHING`] is `nil`.
    names: Vec<String>,
}

impl Values {
    /// The number of a value; that of `nil` is [`NOTHING`].
    pub fn number(&mut self, name: &str) -> Value {
        if name == "nil" {
            return NOTHING;
        }
        if let Some(number) = self.numbers.get(name) {
            return *number;
        }
        self.names.push(name.to_owned());
        let number = Value::try_from(self.names.len()).unwrap_or(Value::MAX);
        self.numbers.insert(name.to_owned(), number);
        number
    }

    pub fn name(&self, number: Value) -> &str {
        (number as usize).checked_sub(1).and_then(|index| self.names.get(index)).map_or("nil", String::as_str)
    }
}
