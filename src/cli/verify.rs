//! `ticketcd verify`: whether a build of etcd is correct, by a fixed suite of scenarios.

use std::path::PathBuf;
use std::time::Duration;

use clap::ValueHint;
use ticketcd_base::settings::streams::stream;
use ticketcd_base::settings::units::Span;
use ticketcd_history::run_info::EtcdInfo;
use ticketcd_judge::known_bugs::{bugs_of, outdated_table_remark};
use ticketcd_report::configurations::Configurations;
use ticketcd_report::matrix::MatrixResult;
use ticketcd_report::summary::Verbosity;
use ticketcd_report::verification::Verification;
use ticketcd_report::{RunResult, RunVerdict, verification_text};
use ticketcd_testbed::fault::prepare_restores;
use ticketcd_testbed::release::EtcdBinary;
use ticketcd_testbed::testbed::{Backend, Prepared};

use super::ending::record_failure;
use super::etcd_config::EtcdConfigFlag;
use super::kubernetes_flags::KubernetesFlags;
use super::output::{Judged, append_step_summary};
use super::run::new_seed;
use super::run_flags::{BackendFlags, EXISTING, ExternalFlags, RunFlags, etcd_override};
use super::series::{Policy, SeriesEntry, run_series};
use super::skip_flag::SkipFlag;
use super::{Exit, Failure, matrix, print_as, shown};
use crate::run::{self, RunError};
use crate::scenario::configuration::Configurator;
use crate::scenario::suite::{self, Target};
use crate::scenario::types::{Inject, RunsOn, ScheduledFault};
use crate::scenario::{self, Scenario};
use crate::tasks::blocking;

/// The name of the suite in `matrix.json`, and of its directory.
const NAME: &str = "verify";

/// The budget for which one more seed is planned. A pass takes longer, so the budget is used up, and the last runs are skipped.
const ROUND: Duration = Duration::from_secs(300);

/// The shortest budget that is accepted. It is enough for the first third of the suite.
const BUDGET_MIN: Duration = Duration::from_secs(150);

/// Seeds, at most: a day.
const ROUNDS_MAX: u32 = 288;

/// Runs at a time by default, at most: more would compete for the disk.
const JOBS_MAX: u8 = 8;

const BEYOND_THE_SUITE: &str = "The suite never uses cluster discovery, users from client certificates, or the gRPC proxy. It does \
     not test upgrades either; `ticketcd rehearse` does.";

const ONLY_LOCAL: &str = "Availability, generated requests, other configurations, crash points, recovery procedures, the rush, the quota, TLS, permissions, the election API, membership changes and \
     the canaries were not tested, because they need the local backend.";

/// Check whether a build of etcd keeps its guarantees.
///
/// `verify` runs a fixed suite of scenarios against the build: a ticket sale, every kind of request, permissions and locks, under crashes,
/// partitions and power loss, followed by the reproducers of known bugs. It crashes members at each step of their disk operations, rehearses
/// disaster recovery, and checks that every kind of valid request succeeds afterwards. Each run gets a seeded configuration (members,
/// authentication, TLS, size limits, the pace of compaction, the number of WAL files, the JSON gateway, corruption checks and feature gates), turns on etcd's own assertions, and checks Raft
/// and the WAL. The suite takes about six minutes, because one run waits for etcd's five-minute timers, and stops at the first violation. On a slow or busy machine, all of its times are
/// stretched by a measured factor. It then takes longer, and may cover fewer crash points.
///
/// The suite needs the local backend and FUSE. With --skip-unavailable-faults, it runs as much as it can without them.
///
/// A run that ends without a verdict is repeated once, at half the pace. A known bug does not fail the suite if no patch release of the
/// same minor version fixes it, but only the findings that this bug has caused are waived.
///
/// With --endpoints, `verify` tests an existing cluster instead. It then injects no faults and writes only under a prefix. On an
/// etcd-compatible store, such as kine, it sends the requests of a Kubernetes API server and skips what the store does not support.
#[derive(clap::Args)]
#[command(mut_arg("etcd_config", |flag| flag.conflicts_with(EXISTING)))]
pub(super) struct Args {
    /// The etcd to test: a version or the path of a binary
    #[arg(long, value_name = "VERSION|PATH", value_hint = ValueHint::FilePath, conflicts_with = EXISTING)]
    etcd: Option<String>,
    #[command(flatten)]
    backend: BackendFlags,
    /// Time limit, at least 2m30s [default: run the suite once]
    ///
    /// The first runs touch every area of etcd, and runs that don't fit are skipped. Each extra five minutes adds a pass with a new
    /// seed, as far as the time allows. That covers more configurations and crash points.
    #[arg(long, value_name = "TIME")]
    budget: Option<Span>,
    /// How many runs to make at the same time [default: the number of CPUs plus one, at most 8; 1 on Docker and Kubernetes]
    #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(u8).range(1..), conflicts_with = EXISTING)]
    jobs: Option<u8>,
    /// Seed of the first pass through the suite [default: random]
    #[arg(long)]
    seed: Option<u64>,
    /// Where to write the results; must be new or empty [default: reports/verify-TIME]
    #[arg(long, value_name = "DIR", value_hint = ValueHint::DirPath)]
    out: Option<PathBuf>,
    /// Pass an extra flag to every etcd member. For example, --etcd-flag=--snapshot-count=1000. You can repeat this flag
    #[arg(long, value_name = "FLAG", allow_hyphen_values = true, conflicts_with = EXISTING)]
    etcd_flag: Vec<String>,
    #[command(flatten)]
    config: EtcdConfigFlag,
    #[command(flatten)]
    skip: SkipFlag,
    /// Print the result as JSON instead of the summary
    #[arg(long)]
    json: bool,
    /// Also list every run with its configuration, everything that was and was not tested, and the known bugs of the release
    #[arg(long, short)]
    verbose: bool,
    #[command(flatten)]
    external: ExternalFlags,
    #[command(flatten)]
    kubernetes: KubernetesFlags,
}

pub(super) async fn execute(args: Args) -> Result<Exit, Failure> {
    let rounds = args.budget.map_or(Ok(1), rounds)?;
    let mut overrides = [args.external.overrides()?, args.backend.overrides(), args.kubernetes.overrides()].concat();
    overrides.extend(args.etcd.as_deref().map(etcd_override));
    let etcd_flags = [args.config.flags(), args.etcd_flag].concat();
    let load = |name| scenario::load_adjusted(name, &overrides, |scenario| suite::adapt_cluster(scenario, &etcd_flags));
    let load_all = |kinds: &[RunsOn]| suite::names(kinds)?.into_iter().map(load).collect::<Result<Vec<Scenario>, _>>();
    // The other scenarios may not be valid on this backend.
    let mut scenarios = load_all(&[RunsOn::Any])?;

    let is_local = scenarios[0].cluster.backend == Backend::Local;
    if is_local {
        scenarios = load_all(&[RunsOn::Any, RunsOn::Local])?;
    }

    // All scenarios name the same etcd. Their own flags are fitted to its release only once that is known.
    let mut with_users_flags = scenarios[0].clone();
    with_users_flags.cluster.flags.clone_from(&etcd_flags);
    let prepared = run::describe(&with_users_flags).await?;
    if !with_users_flags.cluster.exists() {
        args.skip.require_disks(&prepared.capabilities())?;
    }
    let etcd = prepared.etcd();
    if etcd.compatible.is_some() {
        scenarios.splice(0..0, load_all(&[RunsOn::CompatibleStore])?);
    }
    let open_in = |release| bugs_of(release).into_iter().filter(|bug| bug.is_open_in_line(release)).collect();
    let open_bugs: Vec<_> = etcd.release().map(open_in).unwrap_or_default();
    let target = Target { capabilities: prepared.capabilities(), etcd: &etcd, open_bugs: &open_bugs, flags: &etcd_flags };
    let mut notes = suite::adapt(&mut scenarios, &target);
    notes.extend((!is_local).then(|| ONLY_LOCAL.to_owned()));
    notes.extend(etcd.release().map(|_| BEYOND_THE_SUITE.to_owned()));
    notes.extend(etcd.known_bad.as_ref().map(|problem| format!("etcd {} {problem}.", etcd.version)));
    notes.extend(etcd.release().and_then(outdated_table_remark));

    if is_local {
        notes.extend(leave_out_impossible_restores(&mut scenarios, &prepared, args.budget, args.skip).await?);
    }

    // Only local members can be given every setting.
    let configurator = if is_local { Some(configurator(&etcd).await?) } else { None };
    let (runs, configurations) = plan(&scenarios, args.seed.unwrap_or_else(new_seed), rounds, configurator);
    // Members that differ would keep the end of a run waiting until they agree.
    let mut flags = RunFlags { out: args.out, fail_fast: true, has_only_cheap_checks: true, ..RunFlags::default() };
    // The suite does only what is safe, and whether an existing cluster can spare a member for a defragmentation shows just before a run.
    flags.skip_unavailable_faults = args.skip.skip_unavailable_faults || scenarios.iter().any(|scenario| scenario.cluster.exists());
    let judged = Judged { json: args.json, verbose: args.verbose, ..Judged::default() };
    let policy = policy(args.jobs.or_else(|| is_local.then(default_jobs)), args.budget);
    run_plan(runs, rounds, Verification { configurations, ..Verification::new(&open_bugs, notes) }, policy, &flags, &judged).await
}

/// The runs of all passes through the suite, each with its seed and its configuration.
fn plan(scenarios: &[Scenario], seed: u64, rounds: u32, mut configurator: Option<Configurator>) -> (Vec<SeriesEntry>, Configurations) {
    let (mut runs, mut configurations) = (Vec::new(), Configurations::default());
    for (seed, round) in matrix::seeds(seed, rounds).into_iter().zip(1..) {
        let mut random = stream(seed, "configurations", 0);
        for mut scenario in scenarios.iter().cloned() {
            let variant = suite::short_name(&scenario).to_owned();
            let directory = if rounds > 1 { format!("{variant}-{round}") } else { variant.clone() };
            if let Some(configurator) = configurator.as_mut().filter(|_| suite::is_varied(&scenario)) {
                configurations.runs.insert(directory.clone(), configurator.configure(&mut scenario, round == 1, &mut random));
                configurations.possible_pairs = configurator.possible_pairs() as u64;
            }
            runs.push(SeriesEntry { variant, directory, scenario, seed });
        }
    }
    (runs, configurations)
}

async fn configurator(etcd: &EtcdInfo) -> Result<Configurator, RunError> {
    let path = PathBuf::from(&etcd.path);
    // The binary has just been found. If it has gone since, the first run reports that.
    let gates = blocking(move || EtcdBinary::at(&path).map(|etcd| etcd.feature_gates()).unwrap_or_default()).await?;
    Ok(Configurator::new(gates, &etcd.version))
}

/// A note is one paragraph, so the lines of a message become its clauses.
fn in_one_line(message: &str) -> String {
    message.lines().map(str::trim).collect::<Vec<_>>().join("; ").replace(":; ", ": ")
}

/// Finds or installs `etcdutl`. If a short budget leaves no time to build it, or it is missing and may be, removes the restores and
/// returns why.
async fn leave_out_impossible_restores(
    scenarios: &mut [Scenario],
    prepared: &Prepared,
    budget: Option<Span>,
    skip: SkipFlag,
) -> Result<Option<String>, Failure> {
    let is_restore = |fault: &ScheduledFault| matches!(fault.inject, Inject::Restore(_));
    let Some(scenario) = scenarios.iter_mut().find(|scenario| scenario.faults.iter().any(is_restore)) else { return Ok(None) };
    let (plan, mut cluster) = (scenario.fault_plan(0), scenario.cluster.clone());
    // Without `--etcd`, the scenario names no binary.
    prepared.pin(&mut cluster);
    let why = if budget.is_some_and(|budget| budget.0 < ROUND) {
        Some(format!("the budget is less than {}", Span(ROUND)))
    } else {
        let why = blocking(move || prepare_restores(&plan, &cluster)).await?.err().map(|error| in_one_line(&error.to_string()));
        if let Some(why) = &why {
            skip.allow(&format!("restoring a snapshot cannot be tested, because {}", why.trim_end_matches('.')))?;
        }
        why
    };
    scenario.faults.retain(|fault| why.is_none() || !is_restore(fault));
    Ok(why.map(|why| format!("Restoring a snapshot was not tested, because {}.", why.trim_end_matches('.'))))
}

/// A run waits for its cluster about half of the time.
fn default_jobs() -> u8 {
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    u8::try_from(processors + 1).map_or(JOBS_MAX, |jobs| jobs.min(JOBS_MAX))
}

/// How the suite is run; by default one run at a time.
pub(super) fn policy(jobs: Option<u8>, budget: Option<Span>) -> Policy {
    let jobs = jobs.unwrap_or(1);
    let stops_after = |result: &RunResult| result.verdict == RunVerdict::Violation;
    Policy { name: NAME, jobs, stops_after, is_quiet: true, repeats: true, compares: false, budget: budget.map(|budget| budget.0) }
}

/// Makes the runs of the suite up to the first violation, and shows their common verdict.
pub(super) async fn run_plan(
    runs: Vec<SeriesEntry>,
    rounds: u32,
    verification: Verification,
    policy: Policy,
    flags: &RunFlags,
    judged: &Judged,
) -> Result<Exit, Failure> {
    let seed = runs.first().map_or(0, |run| run.seed);
    let labels: Vec<String> = runs.iter().map(|run| run.directory.clone()).collect();
    let planned = runs.iter().flat_map(|run| &run.scenario.reaches).copied().collect();
    let verification = Verification { planned, runs: labels.clone(), ..verification };
    let matrix = MatrixResult { verification: Some(verification), ..MatrixResult::new(NAME.to_owned(), seed, rounds, labels) };
    let completed = run_series(runs, matrix, policy, flags, judged.expect.as_ref()).await?;
    // Reasons quote what an etcd wrote.
    let escaped = shown(&completed.matrix)?;
    let verification = escaped.verification.clone().unwrap_or_default();
    let verbosity = if judged.verbose { Verbosity::Verbose } else { Verbosity::Normal };
    let render = |screen| verification_text::render(&escaped, &verification, &completed.directory, verbosity, screen);
    print_as(judged.json, &completed.matrix, |_, screen| render(screen)).inspect_err(record_failure(&completed.directory))?;
    append_step_summary(&verification_text::markdown(&escaped, &verification));
    Ok(completed.conclude())
}

fn rounds(budget: Span) -> Result<u32, Failure> {
    if budget.0 < BUDGET_MIN {
        let minimum = Span(BUDGET_MIN);
        return Err(Failure::Usage(format!(
            "a budget of {budget} is too short: the suite needs at least {minimum}. For less, run one of its scenarios: ticketcd run api"
        )));
    }
    Ok(u32::try_from(budget.0.as_secs() / ROUND.as_secs()).map_or(ROUNDS_MAX, |rounds| rounds.clamp(1, ROUNDS_MAX)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_longer_budget_runs_more_seeds() {
        assert_eq!([150, 180, 600, 3_600].map(|seconds| rounds(Span::seconds(seconds)).unwrap()), [1, 1, 2, 12]);
        assert!(rounds(Span::seconds(149)).unwrap_err().to_string().contains("too short"));
    }

    #[test]
    fn a_message_of_several_lines_becomes_one() {
        assert_eq!(in_one_line("not available:\n  no network\n  no Go"), "not available: no network; no Go");
    }
}
