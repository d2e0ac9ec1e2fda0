//! `ticketcd rehearse`: an etcd upgrade under load, member by member.

use std::path::PathBuf;

use clap::ValueHint;
use ticketcd_base::settings::types::Pinning;
use ticketcd_report::numbers::counted;
use ticketcd_testbed::release::{UpgradePath, upgrade_path};

use super::capacity::{SHOP, lasting_shop};
use super::load_flags::not_applicable;
use super::output::Judged;
use super::run::{new_seed, run_once};
use super::run_flags::{LiveFlags, RunFlags};
use super::scenario_flags::ScenarioFlags;
use super::{Exit, Failure, note_wrapped, offered};
use crate::run::rehearsal;
use crate::scenario::{self, Override, Scenario};
use crate::tasks::blocking;

const NO_FAILOVER: &str = "warning: the clients of this scenario keep sending to a member that is down; to see what an application would, \
                           add --set load.members=failover";

#[derive(clap::Args)]
// clap does not wrap its own, which is wider than 80 columns.
#[command(override_usage = "ticketcd rehearse [OPTIONS] --from <ETCD> --to <ETCD> [SCENARIO]")]
#[command(mut_arg("duration", not_applicable("the load lasts until the upgrade is complete")))]
#[command(mut_arg("total", not_applicable("the load lasts until the upgrade is complete")))]
#[command(mut_arg("fault", not_applicable("it schedules its own faults, if you pass --faults")))]
#[command(mut_arg("no_faults", not_applicable("it only injects faults if you pass --faults")))]
pub(super) struct Args {
    /// Built-in scenario or scenario file. Its faults are ignored [default: the quickstart shop]
    #[arg(value_parser = offered::scenario(), hide_possible_values = true, value_hint = ValueHint::FilePath)]
    scenario: Option<String>,
    /// Version, release line or binary to upgrade from
    #[arg(long, value_name = "VERSION|PATH", value_hint = ValueHint::FilePath)]
    from: String,
    /// Version, release line or binary to upgrade to
    #[arg(long, value_name = "VERSION|PATH", value_hint = ValueHint::FilePath)]
    to: String,
    /// Downgrade again afterwards, using etcd's downgrade API
    #[arg(long)]
    back: bool,
    /// Start from your own data, and verify that it is unchanged. Pass a snapshot or a copy of a data directory, either as it is or packed
    /// with gzip, zstd, zip or tar. Problems that block an upgrade from 3.5 to 3.6 can only be found in a data directory. A file of up
    /// to 1 MiB is copied into the run directory
    #[arg(long, value_name = "FILE|DIR", value_hint = ValueHint::AnyPath)]
    snapshot: Option<PathBuf>,
    /// Kill and partition members during the rehearsal
    #[arg(long)]
    faults: bool,
    /// Seed for the random choices of the run [default: random]
    #[arg(long)]
    seed: Option<u64>,
    /// Output directory. It must be new or empty [default: reports/NAME-TIME]
    #[arg(long, value_name = "DIR", value_hint = ValueHint::DirPath)]
    out: Option<PathBuf>,
    #[command(flatten)]
    changes: ScenarioFlags,
    /// Stop the load as soon as a violation is found
    #[arg(long)]
    fail_fast: bool,
    #[command(flatten)]
    judged: Judged,
}

pub(super) async fn execute(args: Args) -> Result<Exit, Failure> {
    let (from, to, back) = (args.from.clone(), args.to.clone(), args.back);
    // It may install a release.
    let path = blocking(move || upgrade_path(&from, &to, back)).await??;
    path.warnings.iter().for_each(|warning| note_wrapped(&format!("warning: {warning}")));
    let scenario = scenario_of(&args, &path)?;
    let way: Vec<String> = path.releases.iter().map(|etcd| etcd.version.to_string()).collect();
    note_wrapped(&format!("rehearsing etcd {} with {}", way.join(" → "), counted(scenario.cluster.members.into(), "member")));
    let flags = RunFlags { out: args.out, fail_fast: args.fail_fast, ..RunFlags::default() };
    run_once(flags.options(scenario, args.seed.unwrap_or_else(new_seed)), LiveFlags::default(), &args.judged).await
}

/// The load of the default scenario. It is open-loop and far below what the cluster reaches, so that latencies show the upgrade and not
/// an overloaded machine. It has buyers to spare for the requests that wait for an election.
fn default_load(with_faults: bool) -> Vec<Override> {
    let mut overrides = vec![Override::new("load.buyers", 300), Override::new("load.arrivals.poisson.rate", "20%")];
    if with_faults {
        // Transactions that compare a range are the quickest to show that a killed member has lost its place.
        overrides.extend([Override::new("load.mix.purchase", 60), Override::new("load.mix.range_guard", 40)]);
    }
    overrides
}

/// The scenario of the rehearsal, checked like one from a file.
fn scenario_of(args: &Args, path: &UpgradePath) -> Result<Scenario, Failure> {
    let shop =
        lasting_shop("rehearsal", "An etcd upgrade under load.").chain(default_load(args.faults)).filter(|_| args.scenario.is_none());
    let overrides: Vec<Override> = shop.chain(args.changes.overrides(args.seed.unwrap_or_default(), false)?).collect();
    let rehearse = |scenario: &mut Scenario| {
        args.changes.extend(scenario);
        if let Some(snapshot) = &args.snapshot {
            scenario.cluster.snapshot = Some(snapshot.clone());
        }
        rehearsal::rehearse(scenario, path, args.faults);
    };
    let scenario = scenario::load_adjusted(args.scenario.as_deref().unwrap_or(SHOP), &overrides, rehearse)?;
    if scenario.load.members != Pinning::Failover {
        note_wrapped(NO_FAILOVER);
    }
    Ok(scenario.reparsed("rehearsal")?)
}
