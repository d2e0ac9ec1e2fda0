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
    /// Cluster, faults and dataset: a built-in scenario, such as exec-shop, or the path of a scenario file [default: exec; with
    /// --instances, exec-instances]
    #[arg(value_parser = offered::scenario(), hide_possible_values = true, value_hint = ValueHint::FilePath)]
    scenario: Option<String>,
    /// The program and its arguments; {endpoints} is replaced by the value of ETCDCTL_ENDPOINTS
    #[arg(last = true, required = true, value_hint = ValueHint::CommandWithArguments)]
    command: Vec<OsString>,
    /// Start N copies, each with its own {instance} (from 1), free {port}, {port2} and {port3}, and log
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=16))]
    instances: Option<u8>,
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
    /// Fail the run for a warning, such as a lost update, a stale lock holder or a watch that never came back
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
    overrides.extend(args.instances.map(|instances| Override::new("program.instances", i64::from(instances))));
    let name = args.scenario.as_deref().unwrap_or(if args.instances.is_some() { "exec-instances" } else { "exec" });
    let scenario = scenario::load_adjusted(name, &overrides, |scenario| {
        args.changes.extend(scenario);
        // So that `--set 'fault=[]'` is enough for a short program.
        scenario.load.ends_with_faults &= !scenario.faults.is_empty();
        serve_gateway(&mut scenario.cluster.flags);
    })?;
    let options = RunOptions::new(scenario, args.seed.unwrap_or_else(new_seed), args.out);
    let options = RunOptions { program: Some(args.command), fail_fast: args.fail_fast, ..options };
    run_once(options, args.live, &args.judged).await
}

/// Switches the JSON gateway on, as etcd has it by default, unless the user has decided.
fn serve_gateway(flags: &mut Vec<String>) {
    if !flags.iter().any(|flag| flag.starts_with("--enable-grpc-gateway")) {
        flags.push("--enable-grpc-gateway=true".to_owned());
    }
}
