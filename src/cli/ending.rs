//! Makes a command's `junit.xml` and `summary.md` agree with its exit code.

use std::path::Path;

use ticketcd_report::RunResult;
use ticketcd_report::ending::Ending;
use ticketcd_report::expectation::Expectation;

use super::{Failure, note_wrapped};

/// A file that cannot be written does not change the exit code, which is what the file was meant to explain.
pub(super) fn record(ending: &Ending, directory: &Path) {
    if let Err(error) = ending.record(directory) {
        note_wrapped(&format!("warning: {error}"));
    }
}

pub(super) fn record_expectation(expected: &Expectation, result: &RunResult, directory: &Path) {
    if let Some(ending) = Ending::of_expectation(expected, result.into()) {
        record(&ending, directory);
    }
}

/// For `inspect_err`, on a failure that ends the command.
pub(super) fn record_failure(directory: &Path) -> impl Fn(&Failure) {
    move |failure| record(&Ending::aborted(failure), directory)
}
