//! `ticketcd exec`: run a user's program as the load of a scenario.

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};

use clap::ValueHint;
use ticketcd_base::printable::{self, shell};
use ticketcd_history::io_reason;
use ticketcd_testbed::testbed::program;

use crate::run::RunOptions;
use crate::scenario::{self, Override, RunKind};

use super::load_flags::not_applicable;
use super::output::Judged;
use super::run::{new_seed, run_once, warn_of};
use super::run_flags::{ClusterFlags, LiveFlags};
use super::scenario_flags::ScenarioFlags;
use super::skip_flag::SkipFlag;
use super::{Exit, Failure, dry_run, offered};

const OWN_LOAD: &str = "your program generates the load. To run several copies of it, use --instances";

const ONE_RUN: &str = "it makes a single run. Run it once for each value, with --set or --etcd-flag, and then use \
                       `ticketcd compare --vary KEY FIRST -- SECOND`";

#[derive(clap::Args)]
#[command(mut_arg("target_leader", not_applicable("your program chooses its members")), mut_arg("vary", not_applicable(ONE_RUN)))]
#[allow(clippy::duplicated_attributes, reason = "each mut_arg is for another flag")]
pub(super) struct Args {
    /// Built-in scenario or scenario file. It defines the cluster, the faults and the dataset. For a web shop, it also describes the
    /// HTTP API: start from a copy of exec-web [default: exec, or exec-instances with --instances]
    #[arg(value_parser = offered::scenario(), hide_possible_values = true, value_hint = ValueHint::FilePath)]
    scenario: Option<String>,
    /// Your program and its arguments. {endpoints} is replaced with the cluster's endpoints, and {endpoint} with one of them
    #[arg(last = true, required_unless_present = "dry_run", value_hint = ValueHint::CommandWithArguments)]
    command: Vec<OsString>,
    /// Start N copies of the program. Each has its own log. In the arguments, {instance} is replaced with the copy's number, counted from
    /// 1, and {port}, {port2} and {port3} with free ports
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=16))]
    instances: Option<u8>,
    /// Run this shell command once before the program starts, for example to write its initial data. It can use {endpoints} and {endpoint}
    #[arg(long, value_name = "COMMAND", value_hint = ValueHint::CommandString)]
    setup: Option<OsString>,
    /// Seed for the random choices of the run [default: random]
    #[arg(long)]
    seed: Option<u64>,
    /// Output directory. It must be new or empty [default: reports/NAME-TIME]
    #[arg(long, value_name = "DIR", value_hint = ValueHint::DirPath)]
    out: Option<PathBuf>,
    #[command(flatten)]
    cluster: ClusterFlags,
    #[command(flatten)]
    changes: ScenarioFlags,
    #[command(flatten)]
    skip: SkipFlag,
    // They only exist so that they are rejected with advice.
    #[arg(long, alias = "with", allow_hyphen_values = true)]
    vary: Vec<String>,
    /// Fail the run if the program uses etcd unsafely, even if the scenario sets program.fail_on_warnings = false. It fails by default
    #[arg(long)]
    fail_on_warnings: bool,
    /// Record values in plain text. By default, all values except the shop's are hashed
    #[arg(long)]
    record_values: bool,
    /// Stop the program as soon as a violation is found
    #[arg(long)]
    fail_fast: bool,
    #[command(flatten)]
    live: LiveFlags,
    #[command(flatten)]
    judged: Judged,
    /// Validate the scenario and print the plan, without running it. You can leave out the program
    #[arg(long)]
    dry_run: bool,
}

pub(super) async fn execute(args: Args) -> Result<Exit, Failure> {
    let seed = args.seed.unwrap_or_else(new_seed);
    // Flags are shorthands for keys, so that they end up in the resolved scenario.
    let mut overrides = [args.changes.overrides(seed, true)?, args.cluster.overrides()].concat();
    overrides.extend(args.fail_on_warnings.then(|| Override::new("program.fail_on_warnings", true)));
    overrides.extend(args.record_values.then(|| Override::new("program.record_values", true)));
    overrides.extend(args.instances.map(|instances| Override::new("program.instances", i64::from(instances))));
    let name = args.scenario.as_deref().unwrap_or(if args.instances.is_some() { "exec-instances" } else { "exec" });
    let mut has_buyers = true;
    let scenario = scenario::load_for_exec(name, &overrides, |scenario| {
        args.changes.extend(scenario);
        // So that `--set 'fault=[]'` is enough for a short program.
        scenario.load.ends_with_faults &= !scenario.faults.is_empty();
        has_buyers = scenario.shop.is_some();
        // Only named instances get a log, and {port} in their arguments.
        scenario.program.instances = scenario.program.instances.or(has_buyers.then_some(1));
        serve_gateway(&mut scenario.cluster.flags);
    });
    // This comes before any complaint about the flag's value.
    if let Some(flag) = args.changes.load.flag_for_clients().filter(|_| !has_buyers) {
        return Err(Failure::Usage(format!("{flag} does not apply to `exec` without a [shop] table: {OWN_LOAD}")));
    }
    let scenario = scenario?;
    args.command.first().map_or(Ok(()), |file| check_program(file))?;
    let kind = RunKind::Program { command: args.command, setup: args.setup };
    if !args.dry_run {
        warn_of(scenario.warnings(&kind));
    }
    let options = RunOptions::new(scenario, seed, args.out);
    let SkipFlag { skip_unavailable_faults } = args.skip;
    let options = RunOptions { kind, skip_unavailable_faults, fail_fast: args.fail_fast, checks_thoroughly: args.fail_fast, ..options };
    if args.dry_run {
        return dry_run::execute(vec![options], &[], dry_run::Repeated::Times(1), args.judged.json).await;
    }
    run_once(options, args.live, &args.judged).await
}

/// Fails with advice if the program cannot be started.
fn check_program(file: &OsStr) -> Result<(), Failure> {
    let Err(error) = program::find(file) else { return Ok(()) };
    let (path, name) = (Path::new(file), printable::cell(&file.to_string_lossy()));
    let is_path = name.contains('/');
    let advice = if is_path && path.is_file() {
        format!("make it executable with `chmod +x {}`, or put its interpreter in front of it", shell::word(&name))
    } else if path.is_file() {
        format!("to run the file in this directory, write ./{name}")
    } else if name.contains(' ') && !path.parent().is_some_and(|parent| is_path && parent.is_dir()) {
        "pass the program and its arguments as separate words, without quotes around all of them".to_owned()
    } else if !is_path {
        "there is no executable program of that name on the PATH".to_owned()
    } else if let Some(similar) = scenario::similar_file(path) {
        format!("did you mean {}?", similar.display())
    } else {
        "check the path, and build the program first if necessary".to_owned()
    };
    Err(Failure::Usage(format!("cannot run {name}: {}; {advice}", io_reason(&error))))
}

/// Switches the JSON gateway on, as etcd has it by default, unless the user has decided.
fn serve_gateway(flags: &mut Vec<String>) {
    if !flags.iter().any(|flag| flag.starts_with("--enable-grpc-gateway")) {
        flags.push("--enable-grpc-gateway=true".to_owned());
    }
}
