//! Readers of histories that other tools wrote, see `docs/reference/import.md`. Each returns the histories of registers, or an error with
//! the position in the file.

mod builder;
mod edn;
pub mod jepsen;
pub mod json_lines;

use std::io::BufRead;

use self::builder::Builder;
use super::register::Registers;
use ticketcd_history::bounded;
use ticketcd_history::io_reason;

/// The process that injects Jepsen's faults. What it does is no operation on a register, so its lines are skipped.
const NEMESIS: &str = "nemesis";

/// A file that is not a history, with the position of the first problem.
#[derive(Debug, thiserror::Error)]
#[error("line {line}{}: {problem}", .column.map(|column| format!(", column {column}")).unwrap_or_default())]
pub struct ImportError {
    /// The line, from 1.
    line: u64,
    /// The column in characters, from 1; `None` if the line as a whole is the problem.
    column: Option<u64>,
    /// What is wrong there, and what was expected.
    problem: String,
}

/// A line of a file, with its number.
#[derive(Clone, Copy)]
struct Line<'text> {
    number: u64,
    text: &'text str,
}

impl Line<'_> {
    fn error(self, byte: usize, problem: impl Into<String>) -> ImportError {
        let before = self.text.char_indices().take_while(|(at, _)| *at < byte).count();
        ImportError { line: self.number, column: Some(before as u64 + 1), problem: problem.into() }
    }
}

/// What a process calls on a register.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
enum Function {
    Read,
    Write,
    #[serde(rename = "cas")]
    CompareAndSet,
}

impl Function {
    fn from_name(name: &str) -> Option<Self> {
        [Self::Read, Self::Write, Self::CompareAndSet].into_iter().find(|function| function.name() == name)
    }

    /// The name in imported files.
    fn name(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::CompareAndSet => "cas",
        }
    }
}

/// A line has one operation. A whole history on one line would otherwise be held in memory.
const LINE_BYTES_MAX: u64 = 16 << 20;

/// Reads a file. `add` adds a line, given with its number, to the history; `expected` is what an operation looks like.
fn read_lines(
    input: impl BufRead,
    expected: &str,
    mut add: impl FnMut(&mut Builder, u64, &[u8]) -> Result<(), ImportError>,
) -> Result<Registers, ImportError> {
    let mut builder = Builder::default();
    for (number, line) in (1..).zip(bounded::lines(input, LINE_BYTES_MAX)) {
        builder.line = number;
        let line = line.map_err(|error| builder.error(format!("cannot read the file: {}", io_reason(&error))))?;
        // Such a file would be read as a single line, and could pass on its first operation alone.
        if number == 1 && line.trim_ascii_end().contains(&b'\r') {
            return Err(
                builder.error("a carriage return alone does not end a line; save the file with Unix or Windows line endings".to_owned())
            );
        }
        add(&mut builder, number, &line)?;
    }
    if builder.histories.is_empty() {
        builder.line = builder.line.max(1);
        return Err(builder.error(format!("no operation was found. Expected {expected}")));
    }
    Ok(builder.finish())
}
