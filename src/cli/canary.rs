//! `ticketcd canary`: which known bugs a release of etcd shows.

use std::ops::ControlFlow;
use std::path::PathBuf;

use clap::ValueHint;
use ticketcd_base::printable;
use ticketcd_base::settings::types::Canary;
use ticketcd_base::terminal::note;
use ticketcd_judge::known_bugs::{KNOWN_BUGS, KnownBug};
use ticketcd_report::canary::{BugResult, CanaryResult, CanaryRun, Outcome, render};
use ticketcd_report::ending::Ending;
use ticketcd_report::matrix::MatrixResult;
use ticketcd_report::numbers::seconds;
use ticketcd_testbed::release::EtcdBinary;
use ticketcd_testbed::testbed::local;

use super::hunt::{known_bug, resolve};
use super::output::create_directory;
use super::report::refresh_index;
use super::series::{keep_violation, save};
use super::skip_flag::SkipFlag;
use super::{Exit, Failure, ending, interruptible, note_wrapped, offered, print_as};
use crate::run::RunOptions;
use crate::run::directory::DEFAULT_PARENT;
use crate::run::suite::{Ended, Suite, run_suite};
use crate::scenario::{Scenario, canaries};

/// The name of the suite in `matrix.json`.
const NAME: &str = "canary";

/// How often a canary runs, each time with another seed, while it shows nothing although the release is known to have the bug.
const TRIES: u64 = 3;

#[derive(clap::Args)]
pub(super) struct Args {
    /// etcd version, or the path of an etcd binary
    #[arg(long, value_name = "VERSION|PATH", value_hint = ValueHint::FilePath)]
    etcd: Option<String>,
    /// Test only for this bug, such as etcd#18667. You can repeat this flag
    #[arg(long, value_name = "BUG", value_delimiter = ',', value_parser = offered::canary(known_bug), hide_possible_values = true)]
    only: Vec<KnownBug>,
    /// Output directory for all runs. It must be new or empty, and gets a combined report and JUnit file [default: reports/canary-BUG-TIME
    /// for each run]
    #[arg(long, value_name = "DIR", value_hint = ValueHint::DirPath)]
    out: Option<PathBuf>,
    #[command(flatten)]
    skip: SkipFlag,
    /// Print the result as JSON instead of the table
    #[arg(long)]
    json: bool,
}

pub(super) async fn execute(args: Args) -> Result<Exit, Failure> {
    let etcd = resolve(args.etcd).await?;
    let version = etcd.version.to_string();
    let wanted = KNOWN_BUGS.iter().filter(|bug| args.only.is_empty() || args.only.contains(bug));
    let trial = |bug| Ok(Trial { bug, canary: runnable_canary(bug, args.skip)?, result: BugResult::new(bug, &version) });
    let trials = wanted.map(trial).collect::<Result<_, Failure>>()?;
    let out = args.out.map(|out| create_directory(Some(&out), NAME)).transpose()?;
    let interrupted = interruptible("healing faults, checking the current run and printing what was shown")?;
    let matrix = MatrixResult::new(NAME.to_owned(), 1, 1, Vec::new());
    let mut suite = Canaries { etcd: &etcd, trials, matrix, out };
    let ended = run_suite(&mut suite, 1, &interrupted).await;
    if suite.out.is_none() && suite.trials.iter().any(|trial| !trial.result.runs.is_empty()) {
        refresh_index(DEFAULT_PARENT.as_ref());
    }
    let bugs = suite.trials.into_iter().map(|trial| trial.result).collect();
    let result = CanaryResult::new(version, etcd.path.display().to_string(), interrupted.is_cancelled(), bugs);
    let shown = keep_violation(Exit(result.exit_code), ended).and_then(|()| print_as(args.json, &result, render));
    if let Some(out) = &suite.out {
        ending::record(&shown.as_ref().map_or_else(|failure| Ending::aborted(failure), |_| result.ending()), out);
    }
    shown?;
    Ok(Exit(result.exit_code))
}

/// The scenario that reproduces a bug and what it must show, if there is one and this machine can inject its faults.
fn runnable_canary(bug: &KnownBug, skip: SkipFlag) -> Result<Option<(&'static Scenario, &'static Canary)>, Failure> {
    let mut canaries = canaries().iter().filter_map(|scenario| Some((scenario, scenario.canary.as_ref()?)));
    let Some((scenario, expected)) = canaries.find(|(_, expected)| expected.bug == bug.name) else { return Ok(None) };
    let testbed = local::capabilities(&scenario.cluster);
    if let Err(missing) = scenario.faults.iter().try_for_each(|fault| fault.inject.available(&testbed)) {
        skip.allow(&format!("the canary of {} cannot run, because {missing}", bug.name))?;
        note_wrapped(&format!("{}: not run, because {missing}", bug.name));
        return Ok(None);
    }
    if let Some(missing) = scenario.lack_of_wal(&testbed) {
        skip.allow(&format!("the canary of {} cannot check the WAL, because {missing}", bug.name))?;
    }
    Ok(Some((scenario, expected)))
}

/// A bug that is looked for, and what its runs have shown so far.
struct Trial {
    bug: &'static KnownBug,
    canary: Option<(&'static Scenario, &'static Canary)>,
    result: BugResult,
}

impl Trial {
    /// A canary runs until it shows something, or was tried often enough.
    fn needs_run(&self) -> bool {
        let BugResult { runs, outcome, is_affected, .. } = &self.result;
        let is_open = *outcome == Outcome::NoEvidence || *outcome == Outcome::NotShown && *is_affected;
        runs.is_empty() || is_open && (runs.len() as u64) < TRIES
    }
}

struct Canaries<'a> {
    etcd: &'a EtcdBinary,
    trials: Vec<Trial>,
    matrix: MatrixResult,
    /// Where the runs and the matrix are written, if they have a common directory.
    out: Option<PathBuf>,
}

impl Suite for Canaries<'_> {
    /// The index of the trial, and what its canary must show.
    type Key = (usize, &'static Canary);
    type Error = Failure;

    fn plan(&mut self, _: usize) -> Result<Option<(Self::Key, RunOptions)>, Failure> {
        let mut open = self.trials.iter().enumerate().filter(|(_, trial)| trial.needs_run());
        let Some((index, (canary, expected))) = open.find_map(|(index, trial)| Some((index, trial.canary?))) else { return Ok(None) };
        let seed = self.trials[index].result.runs.len() as u64 + 1;
        let directory = self.out.as_ref().map(|out| out.join(format!("{}-{seed}", canary.name)));
        let mut scenario = canary.clone();
        scenario.cluster.etcd = Some(self.etcd.path.display().to_string().into());
        // The first violation ends the load: members that differ would keep the end of the run waiting until they agree.
        let options = RunOptions { fail_fast: true, is_quiet: true, is_wal_optional: true, ..RunOptions::new(scenario, seed, directory) };
        Ok(Some(((index, expected), options)))
    }

    fn observe(&mut self, (index, expected): Self::Key, ended: Ended) -> Result<ControlFlow<()>, Failure> {
        let finished = ended.outcome?;
        let Trial { bug, result, .. } = &mut self.trials[index];
        let outcome = Outcome::of(&finished.result, expected, bug);
        let took = ended.took.as_secs_f64();
        let directory = finished.directory.display().to_string();
        note(format_args!("{}: {} · {} · {}", bug.name, outcome.in_words(), seconds(took), printable::text(&directory)));
        result.add(CanaryRun { seed: finished.result.seed, outcome, seconds: took, directory });
        if let Some(out) = &self.out {
            let name = finished.directory.file_name().unwrap_or_default().display().to_string();
            self.matrix.finish(bug.name, &finished.result, bug.name.to_owned(), name);
            save(&self.matrix, out)?;
        }
        Ok(ControlFlow::Continue(()))
    }
}
