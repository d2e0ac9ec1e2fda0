//! Loading the scenarios of recorded runs in order to run them again, with the user's consent where they need it.

use std::fmt::Display;
use std::path::{Path, PathBuf};

use ticketcd_base::printable::{self, shell};
use ticketcd_base::terminal::note;
use ticketcd_history::run_dir::RunDir;
use ticketcd_history::run_info::RunInfo;
use ticketcd_report::{RunResult, Stored, synthetic};
use ticketcd_testbed::release::Version;
use ticketcd_testbed::testbed::local;

use super::heal::is_confirmed;
use super::{Failure, note_wrapped};
use crate::run::inputs::{InputError, Restorer, describe_hand_faults};
use crate::scenario::{Scenario, WAL};
use crate::tasks::blocking;

#[derive(Clone, Copy, clap::Args)]
pub(super) struct Consent {
    /// Run the scripts and programs that the run directory specifies, and write to its existing cluster, without asking for
    /// confirmation. Use it only if you trust the directory
    #[arg(long)]
    pub(super) yes: bool,
}

/// Why a command does not repeat the run in `directory`.
pub(super) fn refusal(command: &str, directory: &Path, reason: impl Display) -> Failure {
    Failure::Usage(format!("cannot {command} {}: {reason}", directory.display()))
}

/// The description of a run, unless its directory is not enough to repeat it. `etcd` is what the user wants in place of the recorded one.
pub(super) fn info(command: &str, directory: &Path, etcd: Option<&str>) -> Result<RunInfo, Failure> {
    let run = RunDir::new(directory);
    let info = run.read_info().map_err(|error| refusal(command, directory, error))?;
    if synthetic::is_synthetic(&info.etcd) {
        let again = synthetic::command(&info.etcd).map(|command| format!("; generate it again with: {command} --out NEW_DIR"));
        return Err(refusal(command, directory, format_args!("it is a synthetic run{}", again.unwrap_or_default())));
    }
    if info.program.is_none() {
        return Ok(info);
    }
    // The scenario may contain the path of a binary that only the other machine has.
    let is_missing = !info.etcd.path.is_empty() && !Path::new(&info.etcd.path).exists();
    let version = info.etcd.version.parse::<Version>().ok().filter(|_| is_missing).map(|version| version.to_string());
    let etcd = etcd.or(version.as_deref()).map(|etcd| format!(" {}", shell::option("etcd", etcd))).unwrap_or_default();
    let again = format!("ticketcd exec {}{etcd} --seed {} -- COMMAND", shell::word(&run.scenario().to_string_lossy()), info.seed);
    let mut lines = vec![format!("the command of its program is not recorded; repeat it with: {again}")];
    let hand_faults = describe_hand_faults(directory);
    if !hand_faults.is_empty() {
        lines.push(format!("That command lacks the faults that were injected by hand: {}.", hand_faults.join(", ")));
    }
    Err(refusal(command, directory, lines.join("\n")))
}

/// The stored result of a run.
pub(super) fn result(command: &str, directory: &Path) -> Result<RunResult, Failure> {
    let stored = Stored::read(directory, &super::check::rebuild).map(Stored::into_result);
    stored.map_err(|error| refusal(command, directory, format_args!("{error}; `ticketcd report` writes it again")))
}

/// The scenarios of these runs, ready for this machine. `source` is the directory that the user named, and `etcd` replaces the binary
/// that the members start with.
pub(super) async fn scenarios(
    source: &Path,
    runs: Vec<(PathBuf, RunInfo)>,
    etcd: Option<String>,
    consent: Consent,
) -> Result<Vec<Scenario>, Failure> {
    let source = source.to_owned();
    let restore = move || {
        let failed = |error| failure(&source, error);
        let mut restorer = Restorer::new(etcd);
        let scenarios = runs.iter().map(|(directory, info)| restorer.scenario(directory, info)).collect::<Result<Vec<_>, _>>();
        let mut scenarios = scenarios.map_err(failed)?;
        for (scenario, (_, info)) in scenarios.iter_mut().zip(&runs) {
            // A run that was allowed to do without the WAL can be repeated on the same machine.
            if info.skipped.iter().any(|part| part.name == WAL) {
                scenario.leave_out_wal(&local::capabilities(&scenario.cluster));
            }
        }
        ask(&source, &restorer.actions(), consent)?;
        restorer.finish().map_err(failed)?.iter().for_each(|sentence| note_wrapped(&format!("note: {}", printable::text(sentence))));
        Ok::<_, Failure>(scenarios)
    };
    blocking(restore).await?
}

/// As [`scenarios`], for a single run.
pub(super) async fn scenario(directory: &Path, info: RunInfo, etcd: Option<String>, consent: Consent) -> Result<Scenario, Failure> {
    let mut scenarios = scenarios(directory, vec![(directory.to_owned(), info)], etcd, consent).await?;
    scenarios.pop().ok_or_else(|| Failure::Internal("a run has no scenario".to_owned()))
}

fn ask(source: &Path, actions: &[&str], consent: Consent) -> Result<(), Failure> {
    if actions.is_empty() {
        return Ok(());
    }
    note_wrapped(&format!("Repeating {} needs your consent, because it would:", printable::text(&source.to_string_lossy())));
    // They are neither wrapped nor shortened: the user must see exactly what will run.
    actions.iter().for_each(|action| note(format_args!("  {}", printable::text(action))));
    if consent.yes || is_confirmed()? {
        return Ok(());
    }
    Err(Failure::usage("nothing was run; review the list above, and pass --yes if you trust this run directory"))
}

fn failure(source: &Path, error: InputError) -> Failure {
    match error {
        InputError::Scenario(error) => error.into(),
        error => Failure::Repeat { directory: source.to_owned(), error: Box::new(error) },
    }
}
