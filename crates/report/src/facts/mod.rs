//! What there is to say about a run, as types. Each question is decided here once, and the outputs only choose and word the answers.
//!
//! [`Facts`] keeps the result to itself, so an output cannot decide anything again. Each file adds the methods for one subject.

pub(crate) mod checks;
pub mod conclusion;
pub(crate) mod diagnosis;
pub(crate) mod fates;
pub(crate) mod faults;
pub(crate) mod incidents;
pub(crate) mod latency;
pub(crate) mod load;
pub(crate) mod members;
pub(crate) mod sale_picture;
pub(crate) mod setup;
pub(crate) mod tickets;
pub(crate) mod timeline;
pub(crate) mod verdict;

use std::path::Path;

use crate::deciding::comparison::side::Run;
use crate::deciding::result::{RunResult, with_escaped_text};
use crate::deciding::stored::{MatrixWithRuns, Rebuild, StoredError, read_for_list, read_matrix_and_runs};

/// The facts of one run. Times in them count from the start of the run, unless their name says otherwise.
#[derive(Clone, Copy)]
pub struct Facts<'run> {
    result: &'run RunResult,
}

impl<'run> From<&'run RunResult> for Facts<'run> {
    fn from(result: &'run RunResult) -> Self {
        Self { result }
    }
}

impl<'run> From<&'run Run> for Facts<'run> {
    fn from(run: &'run Run) -> Self {
        Self { result: &run.result }
    }
}

/// A run that was read from its directory, with its text escaped for people.
pub(crate) struct StoredRun(RunResult);

impl StoredRun {
    /// The matrix in a directory, and the run of each of its rows if that can be read.
    pub(crate) fn of_matrix(directory: &Path, rebuild: Rebuild<'_>) -> Result<MatrixWithRuns<Self>, StoredError> {
        let (matrix, results) = read_matrix_and_runs(directory, rebuild)?;
        Ok((matrix, results.into_iter().map(|result| Some(Self(with_escaped_text(&result?)))).collect()))
    }

    pub(crate) fn facts(&self) -> Facts<'_> {
        Facts::from(&self.0)
    }
}

/// A run that was read for a list of runs. Its text is not escaped, and an old one has only its verdict, setup, load and latency.
pub(crate) struct RunInList(RunResult);

impl RunInList {
    /// None if the directory has no result that can be read.
    pub(crate) fn read(directory: &Path) -> Option<Self> {
        read_for_list(directory).map(Self)
    }

    pub(crate) fn facts(&self) -> Facts<'_> {
        Facts::from(&self.0)
    }
}
