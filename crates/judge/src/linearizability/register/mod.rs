//! A register: a value that is read, written, and compared-and-set.

mod explain;
mod unique_values;

pub use explain::{Judgement, judge};

use rustc_hash::FxHashMap;

use super::{History, Model, Operation};

/// A value by its number in [`Values`]; 0 is no value, which a register holds before the first write unless stated otherwise.
pub type Value = u32;

pub const NOTHING: Value = 0;

/// An operation on a register, with its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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

    /// A history of reads and writes in which every value that is read was written once needs no search.
    fn shortcut(&self, operations: &[Operation<Action>]) -> Option<bool> {
        unique_values::decide(operations, self.initial).map(|decided| decided.is_ok())
    }
}

/// The histories of registers, as an importer reads them.
#[derive(Clone, Debug, Default)]
pub struct Registers {
    /// The history of each register. Moments are line numbers of the imported file, from 1.
    pub histories: Vec<History<Action>>,
    pub values: Values,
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
