//! Joins calls with their ends while a file is read.

use rustc_hash::FxHashMap;

use super::{Function, ImportError};
use crate::linearizability::register::{Action, NOTHING, Registers, Value, Values, Version};
use crate::linearizability::{History, Operation};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    /// It succeeded: a read with this value, and any operation with the register's version afterwards, if the file gives it.
    Ok(Value, Option<Version>),
    /// A compare-and-set found another value and wrote nothing.
    Mismatch,
    NotExecuted,
    Unknown,
}

struct OpenCall {
    function: Function,
    history: usize,
    arguments: [Value; 2],
    line: u64,
}

/// A history that is being read. The moment of a call or an end is the number of its line.
#[derive(Default)]
pub(super) struct Builder {
    /// The number of the current line, from 1.
    pub(super) line: u64,
    pub(super) values: Values,
    /// By the line of the call.
    versions: FxHashMap<u64, Version>,
    keys: FxHashMap<String, usize>,
    /// The operations that have ended, without those that constrain nothing.
    pub(super) histories: Vec<History<Action>>,
    /// By process.
    open: FxHashMap<String, OpenCall>,
}

impl Builder {
    /// A problem of the current line as a whole.
    pub(super) fn error(&self, problem: String) -> ImportError {
        ImportError { line: self.line, column: None, problem }
    }

    /// The number of a value; `None` is no value.
    pub(super) fn number(&mut self, value: Option<String>) -> Value {
        value.map_or(NOTHING, |value| self.values.number(&value))
    }

    pub(super) fn call(&mut self, process: &str, key: &str, function: Function, arguments: [Value; 2]) -> Result<(), ImportError> {
        if let Some(OpenCall { line: since, .. }) = self.open.get(process) {
            return Err(self.error(format!(
                "process {process} calls again, although its call on line {since} has not ended; a process makes one call at a time"
            )));
        }
        let history = *self.keys.entry(key.to_owned()).or_insert_with(|| {
            self.histories.push(History { key: key.to_owned(), operations: Vec::new() });
            self.histories.len() - 1
        });
        self.open.insert(process.to_owned(), OpenCall { function, history, arguments, line: self.line });
        Ok(())
    }

    /// The call of a process ends. `repeated` are its arguments, if the line has them again.
    pub(super) fn end(
        &mut self,
        process: &str,
        function: Function,
        key: Option<&str>,
        end: End,
        repeated: Option<[Value; 2]>,
    ) -> Result<(), ImportError> {
        let Some(call) = self.open.remove(process) else {
            return Err(self.error(format!("process {process} has no call in progress that could end here")));
        };
        if call.function != function {
            let (called, ended) = (call.function.name(), function.name());
            return Err(self.error(format!("process {process} called {called}, but {ended} ends here")));
        }
        let called = &self.histories[call.history].key;
        if let Some(ended) = key.filter(|key| key != called) {
            return Err(self.error(format!("process {process} called on key {called:?}, but a call on key {ended:?} ends here")));
        }
        if repeated.is_some_and(|repeated| repeated != call.arguments) {
            return Err(self.error(format!("process {process} called {} with other values on line {}", function.name(), call.line)));
        }
        self.add(process.to_owned(), &call, end);
        Ok(())
    }

    fn add(&mut self, process: String, call: &OpenCall, end: End) {
        let done = (end != End::Unknown).then_some(self.line);
        let action = match (call.function, call.arguments, end) {
            (Function::Read, _, End::Ok(value, _)) => Action::Read(value),
            (Function::Write, [value, _], End::Ok(..) | End::Unknown) => Action::Write(value),
            (Function::Read | Function::Write, ..) | (.., End::NotExecuted) => return,
            (Function::CompareAndSet, [from, to], _) => Action::CompareAndSet { from, to, succeeded: done.map(|_| end != End::Mismatch) },
        };
        if let End::Ok(_, Some(version)) = end {
            self.versions.insert(call.line, version);
        }
        self.histories[call.history].operations.push(Operation { process, action, call: call.line, done });
    }

    /// The histories. Calls that never ended have an unknown outcome.
    pub(super) fn finish(mut self) -> Registers {
        for (process, call) in std::mem::take(&mut self.open) {
            self.add(process, &call, End::Unknown);
        }
        self.histories.iter_mut().for_each(|history| history.operations.sort_unstable_by_key(|operation| operation.call));
        Registers { histories: self.histories, values: self.values, versions: self.versions, initial: NOTHING }
    }
}
