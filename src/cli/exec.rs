//! `ticketcd exec`: run a user's program as the load of a scenario.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::ValueHint;

use crate::run::RunOptions;
use crate::scenario::{self, Override};

use super::output::Judged;
use super::run::{new_seed, run_once};
use super::run_flags::{ClusterFlags, LiveFlags};
use super::scenario_flags::ScenarioFlags;
use super::{Exit, Failure, offered};

#[derive(clap::Args)]
pub(super) struct Args {
    /// Cluster, faults and dataset: a built-in scenario, such as exec-shop, or the path of a scenario file
    #[arg(default_value = "exec", value_parser = offered::scenario(), hide_possible_values = true, value_hint = ValueHint::FilePath)]
    scenario: String,
    /// The program and its arguments; {endpoints} is replaced by the value of ETCDCTL_ENDPOINTS
    #[arg(last = true, required = true, value_hint = ValueHint::CommandWithArguments)]
    command: Vec<OsString>,
    /// Seed of the plan [default: random]
    #[arg(long)]
    seed: Option<u64>,
    /// Output directory, must be new or empty [default: reports/NAME-TIME]
    #[arg(long, value_name = "DIR", value_hint = ValueHint::DirPath)]
    out: Option<PathBuf>,
    #[command(flatten)]
    cluster: ClusterFlags,
    #[command(flatten)]
    changes: ScenarioFlags,
    /// Fail the run for a lost update, a write applied twice, or a watch resumed with a gap
    #[arg(long)]
    fail_on_warnings: bool,
    /// Record all values as they are, instead of hashing those that are not the shop's
    #[arg(long)]
    record_values: bool,
    /// Stop the program as soon as an online check reports a violation
    #[arg(long)]
    fail_fast: bool,
    #[command(flatten)]
    live: LiveFlags,
    #[command(flatten)]
    judged: Judged,
}

pub(super) async fn execute(args: Args) -> Result<Exit, Failure> {
    // Flags are shorthands for keys, so that they end up in the resolved scenario.
    let mut overrides = [args.changes.overrides()?, args.cluster.overrides()].concat();
    overrides.extend(args.fail_on_warnings.then(|| Override::new("program.fail_on_warnings", true)));
    overrides.extend(args.record_values.then(|| Override::new("program.record_values", true)));
    let scenario = scenario::load_adjusted(&args.scenario, &overrides, |scenario| args.changes.extend(scenario))?;
    let options = RunOptions::new(scenario, args.seed.unwrap_or_else(new_seed), args.out);
    let options = RunOptions { program: Some(args.command), fail_fast: args.fail_fast, ..options };
    run_once(options, args.live, &args.judged).await
}
