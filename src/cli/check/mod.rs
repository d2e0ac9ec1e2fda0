//! `ticketcd check`: judge a run directory again, or a history of another tool, without a cluster.

mod imported;

use std::fs;
use std::io::{Error, ErrorKind};
use std::path::{Path, PathBuf};

use clap::{ValueEnum, ValueHint};
use itertools::Itertools;
use ticketcd_base::printable::shell;
use ticketcd_base::settings::units::Span;
use ticketcd_history::reader::HistoryError;
use ticketcd_history::run_dir::{RunDir, RunDirError};
use ticketcd_report::{Report, ReportError, RunResult};

use super::memory::Memory;
use super::output::{Judged, conclude};
use super::{Exit, Failure};
use crate::scenario;

#[derive(clap::Args)]
pub(super) struct Args {
    /// A run directory, or another tool's history file
    #[arg(value_name = "RUN_DIR|FILE", value_hint = ValueHint::AnyPath)]
    path: PathBuf,
    /// Format of the input
    #[arg(long, value_enum, default_value_t = Format::Run)]
    format: Format,
    /// Time limit for checking an imported history [default: 60s]
    #[arg(long, value_name = "TIME")]
    timeout: Option<Span>,
    /// Initial value of every register in an imported history [default: nil]
    #[arg(long, value_name = "VALUE")]
    initial: Option<String>,
    /// Memory limit, such as 2GiB. If the check needs more, the exit code is 6 [default: 90% of the available memory]
    #[arg(long, value_name = "SIZE")]
    memory: Option<Memory>,
    #[command(flatten)]
    judged: Judged,
}

/// What can be judged.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Format {
    /// A run directory
    Run,
    /// A history from Jepsen's etcd test (jepsen.log, history.txt or history.edn), with reads, writes and compare-and-set on registers
    JepsenEtcd,
    /// Register operations as JSON lines (docs/reference/import.md)
    Jsonl,
}

pub(super) fn execute(args: Args) -> Result<Exit, Failure> {
    if args.format != Format::Run {
        return Memory::bound(args.memory, move || imported::execute(&args))?;
    }
    if let Some(what) = args.timeout.map(|_| "--timeout limits the search").or(args.initial.map(|_| "--initial sets the registers")) {
        return Err(Failure::Usage(format!("{what} of an imported history (--format jepsen-etcd or jsonl); omit it for a run directory")));
    }
    let report = build_report(&args.path, args.memory, "check")?;
    // It is judged here and now: that the run was interrupted is part of what is reported, but no reason to fail.
    let result = RunResult { exit_code: report.result.verdict.exit_code(), ..report.result };
    conclude(&result, &args.path, &args.judged)
}

/// Judges a run directory within this much memory. `verb` is what a failure says cannot be done with it.
pub(super) fn build_report(directory: &Path, memory: Option<Memory>, verb: &str) -> Result<Report, Failure> {
    let refused = |error| Failure::Usage(format!("cannot {verb} {}: {error}\n{}", directory.display(), remedy(directory, &error)));
    let path = directory.to_owned();
    Memory::bound(memory, move || ticketcd_report::build(&path, scenario::terms))?.map_err(refused)
}

/// Judges a run again whose `result.json` an earlier version wrote.
pub(super) fn rebuild(directory: &Path) -> Result<Report, String> {
    let path = directory.to_owned();
    let built = Memory::bound(None, move || ticketcd_report::build(&path, scenario::terms)).map_err(|failure| failure.to_string())?;
    built.map_err(|error| error.to_string())
}

/// Most runs that are listed; a directory may have hundreds.
const RUNS_MAX: usize = 8;

/// What to do when a run directory cannot be checked, in a sentence: each cause has its own remedy.
fn remedy(path: &Path, error: &ReportError) -> String {
    use ReportError::{History, RunDir};
    let remedy = match error {
        RunDir(RunDirError::Io { error, .. }) | History(HistoryError::Io { error, .. }) | ReportError::File { error, .. } => {
            return of_file(path, error);
        }
        RunDir(RunDirError::TooNew { .. }) | History(HistoryError::TooNew { .. }) => concat!(
            "It was written by a newer ticketcd: check it with that version, or upgrade this one (",
            env!("CARGO_PKG_VERSION"),
            ")."
        ),
        RunDir(RunDirError::TooOld { .. }) | History(HistoryError::TooOld { .. }) => {
            "Check it with the version of ticketcd that wrote it, or run its scenario again: ticketcd run RUN_DIR/scenario.toml."
        }
        RunDir(RunDirError::Malformed { .. }) => "Its run.json is damaged: copy the run directory again from its origin.",
        RunDir(RunDirError::File(_)) | History(HistoryError::File(_)) => {
            "Copy the run directory again from its origin, with the files themselves instead of links."
        }
        ReportError::TwoRuns => "Copy each run directory separately and completely from its origin.",
        History(HistoryError::NotAHistory { .. } | HistoryError::Malformed { .. }) => {
            "Its history.zst is damaged or not a history: copy the run directory again from its origin."
        }
    };
    remedy.to_owned()
}

fn of_file(path: &Path, error: &Error) -> String {
    if error.kind() == ErrorKind::PermissionDenied {
        return "Permission denied: run as the user who owns it, or change its permissions.".to_owned();
    }
    if path.is_file() {
        return of_other_than_directory(path);
    }
    let run = RunDir::new(path);
    if run.run_info().is_file() && !run.history().exists() {
        return "Its history.zst is missing: copy the whole run directory again from its origin.".to_owned();
    }
    let entries = fs::read_dir(path).into_iter().flatten().flatten().map(|entry| entry.path());
    let runs = entries.filter(|entry| RunDir::new(entry).run_info().is_file()).sorted().collect_vec();
    if runs.is_empty() {
        "Pass a run directory, such as reports/NAME-TIME. A run that was killed before it recorded anything cannot be checked.".to_owned()
    } else {
        let more = if runs.len() > RUNS_MAX { format!(" and {} more", runs.len() - RUNS_MAX) } else { String::new() };
        let named = runs.iter().take(RUNS_MAX).map(|run| run.display()).join(", ");
        format!("It is not a run directory but contains some; pass one of them: {named}{more}.")
    }
}

fn of_other_than_directory(path: &Path) -> String {
    match path.parent().filter(|parent| RunDir::new(*parent).run_info().is_file()) {
        Some(parent) => {
            // A bare file name has the empty path as its parent.
            let parent = if parent.as_os_str().is_empty() { Path::new(".") } else { parent };
            format!("It is a file of a run directory; pass the directory: ticketcd check {}", shell::word(&parent.to_string_lossy()))
        }
        None => "It is a file, not a run directory. For a history of another tool add --format jepsen-etcd or --format jsonl.".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unreadable_run_gets_advice_about_permissions() {
        let error = RunDirError::Io { path: "r/run.json".into(), error: ErrorKind::PermissionDenied.into() };
        assert!(remedy(Path::new("r"), &error.into()).starts_with("Permission denied"));
    }
}
