//! `ticketcd run`: run a scenario.

use std::hash::{BuildHasher, RandomState};

use clap::ValueHint;
use clap::builder::{Resettable, Str};
use itertools::Itertools as _;
use ticketcd_base::settings::metric::Metric;
use ticketcd_base::settings::units::Span;
use ticketcd_base::terminal::{Screen, note};
use ticketcd_report::comparison::GateRule;

use crate::run::{self, RunOptions};
use crate::scenario::RunKind;

use super::compare::percentage;
use super::dry_run::Repeated;
use super::gate::{self, PairedPlan};
use super::matrix;
use super::output::{Judged, conclude_own};
use super::report::refresh_index;
use super::run_flags::{LiveFlags, RunFlags};
use super::vary::Variation;
use super::{Exit, Failure, note_wrapped, offered};

#[derive(clap::Args)]
pub(super) struct Args {
    /// Name of a built-in scenario, or path of a scenario file. `ticketcd scenario list` shows the built-in ones
    #[arg(value_parser = offered::scenario(), hide_possible_values = true, value_hint = ValueHint::FilePath)]
    scenario: String,
    #[command(flatten)]
    flags: RunFlags,
    // Flags of existing clusters and of Kubernetes come before these, under headings of their own.
    #[command(flatten, next_help_heading = Resettable::<Str>::Reset)]
    live: LiveFlags,
    #[command(flatten)]
    judged: Judged,
    /// Validate the scenario and print the plan, without running it. The plan estimates time, memory and disk space. Nothing is started or
    /// downloaded. With --endpoints, it also shows the members and what the run would write. On Kubernetes, it prints the manifests
    #[arg(long)]
    dry_run: bool,
    /// Fail if the second of two variants is slower than the first by more than this, as in --etcd ./old,./new --gate 15%. The two run in
    /// pairs until the gate can decide, or until --budget (by default 10m) is used up. It exits with 3 if it fails, and 2 if it cannot decide
    #[arg(long, value_name = "PERCENT", value_parser = threshold, conflicts_with_all = ["runs", "expect", "live"])]
    gate: Option<f64>,
    /// Rank the variants of a matrix by this metric, such as fans.overtaken. With --gate, judge only these metrics, separated by commas.
    /// `ticketcd scenario metrics` lists all metrics
    #[arg(long, value_delimiter = ',')]
    metric: Vec<Metric>,
}

fn threshold(text: &str) -> Result<f64, &'static str> {
    // No number of pairs can show that two sides are exactly as fast, and 0.15 is more likely meant as 15% than as 0.15%.
    percentage(text).ok().filter(|share| *share > 0.0 && text.ends_with('%')).ok_or("expected a percentage above zero, such as 15%")
}

pub(super) async fn execute(mut args: Args) -> Result<Exit, Failure> {
    args.flags.metrics = std::mem::take(&mut args.metric);
    if let Some(threshold) = args.gate {
        return run_gate(args, threshold).await;
    }
    if !args.flags.metrics.is_empty() && args.flags.run_count() == 1 {
        return Err(Failure::usage("--metric ranks several runs; add --vary or --runs, or use --objective to judge a single run"));
    }
    if args.flags.metrics.len() > 1 {
        return Err(Failure::usage("a matrix is ranked by one metric; pass only one to --metric, or add --gate"));
    }
    if args.dry_run {
        return dry_run(&args.scenario, &args.flags, &args.judged).await;
    }
    run_and_conclude(&args.scenario, &args.flags, args.live, &args.judged).await
}

async fn run_gate(mut args: Args, threshold: f64) -> Result<Exit, Failure> {
    // The budget limits the number of pairs, and not the length of a run.
    let budget = args.flags.budget.take();
    let Args { scenario, flags, judged, .. } = &args;
    if threshold >= 1.0 && (flags.metrics.is_empty() || flags.metrics.iter().any(|metric| metric.is_more_better())) {
        return Err(Failure::usage("no rate can fall by 100% or more; lower --gate, or name only latencies with --metric"));
    }
    let seed = flags.first_seed();
    let variants = matrix::variants(scenario, flags)?;
    let rule = GateRule { threshold, metrics: flags.metrics.iter().map(ToString::to_string).collect() };
    let plan = PairedPlan::new(&variants, rule, budget, seed)?;
    if args.dry_run {
        let runs = plan.runs.into_iter().map(|run| flags.options(run.scenario, seed)).collect();
        return super::dry_run::execute(runs, &plan.variants, Repeated::InPairs(Span::seconds(plan.gate.budget_seconds)), judged.json)
            .await;
    }
    matrix::check_variants(&variants, flags, seed).await?;
    gate::run_pairs(plan, flags, judged).await
}

/// Validates the scenario in every variant that the flags ask for, and prints its plan.
pub(super) async fn dry_run(name: &str, flags: &RunFlags, judged: &Judged) -> Result<Exit, Failure> {
    let seed = flags.first_seed();
    let variants = matrix::variants(name, flags)?;
    let described: Vec<_> = variants.iter().map(matrix::Variant::described).collect();
    let variants = variants.into_iter().map(|variant| flags.options(variant.scenario, seed)).collect();
    super::dry_run::execute(variants, &described, Repeated::Times(flags.runs.unwrap_or(1)), judged.json).await
}

/// Runs a scenario once, or as a matrix if the flags ask for several runs, and prints the result.
pub(super) async fn run_and_conclude(name: &str, flags: &RunFlags, live: LiveFlags, judged: &Judged) -> Result<Exit, Failure> {
    let seed = flags.first_seed();
    let has_variants = !flags.vary.is_empty() || flags.strategy.len() > 1 || flags.etcd.len() > 1;
    let has_repetitions = flags.runs.is_some_and(|runs| runs > 1);
    if has_variants || has_repetitions {
        if live.live.is_some() {
            return Err(Failure::usage(
                "--live can only show a single run; remove --runs and --vary, and pass only one strategy and one etcd",
            ));
        }
        return matrix::run(name, flags, seed, judged).await;
    }
    let strategy = flags.strategy.first().map(String::as_str);
    let etcd = flags.etcd.first().map(String::as_str);
    let mut scenario = flags.load(name, strategy, etcd, &Variation::default())?;
    for line in flags.fit(&mut scenario)? {
        note_wrapped(&line);
    }
    for sentence in scenario.advice() {
        note_wrapped(&format!("note: {sentence}"));
    }
    warn_of(scenario.warnings(&RunKind::Workload));
    run_once(flags.options(scenario, seed), live, judged).await
}

/// Prints each of the scenarios' warnings once.
pub(super) fn warn_of(warnings: impl IntoIterator<Item = String>) {
    for warning in warnings.into_iter().unique() {
        note_wrapped(&format!("warning: {warning}"));
    }
}

/// Performs a single run and prints its result.
pub(super) async fn run_once(options: RunOptions, live: LiveFlags, judged: &Judged) -> Result<Exit, Failure> {
    let is_indexed = options.directory.is_none();
    let run = async |page| {
        let finished = run::run(RunOptions { page, is_verbose: judged.verbose, ..options }).await?;
        let directory = finished.directory.clone();
        Ok((finished, directory))
    };
    let finished = live.show(run).await?;
    if is_indexed && let Some(parent) = finished.directory.parent() {
        refresh_index(parent);
    }
    if Screen::of_stderr().is_terminal() {
        // The summary begins a paragraph of its own below the progress lines.
        note("");
    }
    conclude_own(&finished.result, &finished.directory, judged)
}

/// A random seed, short enough to type.
pub(super) fn new_seed() -> u64 {
    RandomState::new().hash_one(std::process::id()) % 1_000_000
}
