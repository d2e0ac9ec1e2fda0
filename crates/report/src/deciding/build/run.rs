//! A run directory's description and scenario, which every stage of building a result reads.

use std::fmt::Display;
use std::io::Read as _;
use std::path::Path;

use ticketcd_history::run_dir::{RunDir, RunDirError};
use ticketcd_history::run_file::{self, RunFileError, SCENARIO_BYTES_MAX};
use ticketcd_history::run_info::RunInfo;

use crate::deciding::terms::{Amounts, Terms};

pub(super) struct Run<'path> {
    pub(super) directory: &'path Path,
    pub(super) info: RunInfo,
    /// The scenario's terms, or why they cannot be read. A run without them is still checked, but cannot pass.
    pub(super) scenario: Result<Terms, String>,
}

impl<'path> Run<'path> {
    pub(super) fn open<E: Display>(directory: &'path Path, parse: fn(&str, &str) -> Result<Terms, E>) -> Result<Self, RunDirError> {
        let run_dir = RunDir::new(directory);
        Ok(Self { directory, info: run_dir.read_info()?, scenario: read_terms(&run_dir, parse) })
    }

    pub(super) fn terms(&self) -> Option<&Terms> {
        self.scenario.as_ref().ok()
    }

    pub(super) fn amounts(&self) -> Amounts {
        self.terms().map(|terms| terms.amounts).unwrap_or_default()
    }
}

fn read_terms<E: Display>(run_dir: &RunDir, parse: fn(&str, &str) -> Result<Terms, E>) -> Result<Terms, String> {
    let path = run_dir.scenario();
    let unreadable = |error: RunFileError| format!("cannot read {error}");
    let (file, _) = run_file::open_path(&path, SCENARIO_BYTES_MAX).map_err(unreadable)?;
    let text = std::io::read_to_string(file.take(SCENARIO_BYTES_MAX));
    let text = text.map_err(|error| unreadable(RunFileError::Io { path: path.clone(), error }))?;
    parse(&path.display().to_string(), &text).map_err(|error| error.to_string())
}
