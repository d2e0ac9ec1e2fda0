//! `ticketcd run`: run a scenario.

use std::hash::{BuildHasher, RandomState};

use clap::ValueHint;
use clap::builder::{Resettable, Str};

use crate::run::{self, DryRun, RunOptions};
use crate::terminal::Screen;

use super::matrix;
use super::output::{Judged, conclude};
use super::report::refresh_index;
use super::run_flags::{LiveFlags, RunFlags};
use super::{Exit, Failure, note_wrapped, offered, print, print_json};

#[derive(clap::Args)]
pub(super) struct Args {
    /// Name of a built-in scenario (`ticketcd scenario list`) or path of a scenario file
    #[arg(value_parser = offered::scenario(), hide_possible_values = true, value_hint = ValueHint::FilePath)]
    scenario: String,
    #[command(flatten)]
    flags: RunFlags,
    // Flags of existing clusters and of Kubernetes come before these, under headings of their own.
    #[command(flatten, next_help_heading = Resettable::<Str>::Reset)]
    live: LiveFlags,
    #[command(flatten)]
    judged: Judged,
    /// Print what the run would do, and stop: on an existing cluster what it finds and writes, on Kubernetes its manifests
    #[arg(long)]
    dry_run: bool,
}

pub(super) async fn execute(args: Args) -> Result<Exit, Failure> {
    if args.dry_run {
        return dry_run(&args.scenario, &args.flags).await;
    }
    run_and_conclude(&args.scenario, &args.flags, args.live, &args.judged).await
}

/// Shows what a run would find on an existing cluster and do there, or what it would create on Kubernetes.
async fn dry_run(name: &str, flags: &RunFlags) -> Result<Exit, Failure> {
    let scenario = flags.load(name, flags.strategy.first().map(String::as_str), None)?;
    let options = flags.options(scenario, flags.seed.unwrap_or_else(new_seed));
    match run::dry_run(options).await? {
        Some(DryRun::Preflight(preflight)) => print(&preflight.render(Screen::of_stdout())),
        Some(DryRun::Manifests(manifests)) => print_json(&manifests),
        None => Err(Failure::usage("--dry-run needs --endpoints or --backend kubernetes")),
    }
}

/// Runs a scenario and shows how it ended.
pub(super) async fn run_and_conclude(name: &str, flags: &RunFlags, live: LiveFlags, judged: &Judged) -> Result<Exit, Failure> {
    let seed = flags.seed.unwrap_or_else(new_seed);
    if flags.strategy.len() > 1 || flags.etcd.len() > 1 || flags.runs.is_some_and(|runs| runs > 1) {
        if live.live.is_some() {
            return Err(Failure::usage("--live shows a single run, and these flags make several"));
        }
        return matrix::run(name, flags, seed, judged).await;
    }
    let mut scenario = flags.load(name, flags.strategy.first().map(String::as_str), flags.etcd.first().map(String::as_str))?;
    flags.fit(&mut scenario, 1)?.iter().for_each(|line| note_wrapped(line));
    scenario.advice().iter().for_each(|sentence| note_wrapped(&format!("note: {sentence}")));
    run_once(flags.options(scenario, seed), live, judged).await
}

/// Makes a single run, and shows how it ended.
pub(super) async fn run_once(options: RunOptions, live: LiveFlags, judged: &Judged) -> Result<Exit, Failure> {
    let is_indexed = options.directory.is_none();
    let run = async |page| {
        let finished = run::run(RunOptions { page, ..options }).await?;
        let directory = finished.directory.clone();
        Ok((finished, directory))
    };
    let finished = live.show(run).await?;
    if is_indexed && let Some(parent) = finished.directory.parent() {
        refresh_index(parent);
    }
    conclude(&finished.result, &finished.directory, judged)
}

/// A random seed, short enough to type.
pub(super) fn new_seed() -> u64 {
    RandomState::new().hash_one(std::process::id()) % 1_000_000
}
