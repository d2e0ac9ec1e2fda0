//! `ticketcd capacity`: how much a cluster holds.

use clap::ValueHint;
use ticketcd_base::settings::types::Objective;
use ticketcd_history::run_info::Profile;
use ticketcd_report::result::DEVELOPMENT_BUILD;

use crate::scenario::{self, Override, Scenario};

use super::load_flags::not_applicable;
use super::output::Judged;
use super::run_flags::{LiveFlags, RunFlags};
use super::scenario_flags::objective;
use super::{Exit, Failure, offered, run};

/// Enough clients to keep up a rate while some of them wait for a response.
const BUYERS_MIN: u32 = 512;

/// What is demanded when nothing is named.
const BOUND: &str = "below 50ms";

/// If no rate meets the other objectives, the run has missed this one.
const ANY_CAPACITY: &str = "capacity_per_second above 0";

const OBJECTIVE_HELP: &str = "An SLO to meet, such as 'put.response.p99 below 20ms'. You can repeat this flag [default: the scenario's \
                              objectives, or else the main operation's p99 below 50ms]";

/// The load of a search that may take two minutes with everything around it.
const DURATION: &str = "80s";

#[derive(clap::Args)]
#[command(mut_arg("objective", |objective| objective.help(OBJECTIVE_HELP)))]
#[command(mut_arg("fault", not_applicable("the search has no faults. To test a rate under faults, use `ticketcd run --rate`")))]
#[command(mut_arg("fans", not_applicable("it searches for a rate. To test a crowd, use `ticketcd run sale --fans`")))]
#[command(mut_arg("over", not_applicable("it searches for a rate. To test a crowd, use `ticketcd run sale --fans`")))]
#[command(mut_arg("total", not_applicable("the load lasts until the search is complete")))]
#[command(mut_arg("rate", not_applicable("it searches for the rate itself. To test a fixed rate, use `ticketcd run --rate`")))]
pub(super) struct Args {
    /// Built-in scenario or scenario file. Its arrivals and scheduled faults are ignored [default: the quickstart shop]
    #[arg(value_parser = offered::scenario(), hide_possible_values = true, value_hint = ValueHint::FilePath)]
    scenario: Option<String>,
    #[command(flatten)]
    flags: RunFlags,
    #[command(flatten, next_help_heading = clap::builder::Resettable::<clap::builder::Str>::Reset)]
    judged: Judged,
    /// Validate the scenario and print the plan, without running it
    #[arg(long)]
    dry_run: bool,
}

pub(super) async fn execute(args: Args) -> Result<Exit, Failure> {
    let Args { scenario, mut flags, judged, dry_run } = args;
    if flags.vary.varies("load.arrivals.constant") {
        return Err(Failure::usage("`capacity` searches for the rate itself; to compare fixed rates, use `ticketcd run --vary rate=A,B`"));
    }
    let name = scenario.as_deref().unwrap_or(SHOP);
    let Scenario { load, objectives, .. } = scenario::load_for_reading(name, &[], |_| {})?;
    // The search has no faults, and it misses objectives on purpose.
    let own = objectives.into_iter().filter(|own| own.phase.fault().is_none()).map(|own| Objective { abort: false, ..own });
    let mut own = own.map(toml::Table::try_from).collect::<Result<Vec<_>, _>>().map_err(|error| Failure::Usage(error.to_string()))?;
    if own.is_empty() {
        own.push(objective(&format!("{}.response.p99 {BOUND}", load.workload_settings().main_operation()))?);
    }
    own.push(objective(ANY_CAPACITY)?);
    if !flags.changes.objective.is_empty() {
        flags.changes.objective.push(ANY_CAPACITY.to_owned());
    }
    let duration = flags.budget.map_or_else(|| DURATION.to_owned(), |budget| budget.to_string());
    let shop = lasting_shop("capacity", "The highest rate that the cluster holds.").filter(|_| scenario.is_none());
    let search = [
        Override::new("objective", own),
        Override::new("fault", toml::value::Array::new()),
        Override::new("load.arrivals.search", toml::Table::new()),
        Override::new("load.buyers", load.buyers.max(BUYERS_MIN)),
        Override::new("load.duration", duration),
        Override::unset("load.ends_sold_out"),
        Override::unset("dataset.scarce_events"),
        Override::unset("reaches"),
    ];
    flags.presets = shop.chain(search).collect();
    if dry_run {
        return run::dry_run(name, &flags, &judged).await;
    }
    if Profile::CURRENT == Profile::Dev {
        super::note_wrapped(&format!("warning: {DEVELOPMENT_BUILD}"));
    }
    run::run_and_conclude(name, &flags, LiveFlags::default(), &judged).await
}

/// The scenario whose shop commands use that need none.
pub(super) const SHOP: &str = "quickstart";

/// What changes in that scenario, for a run of this name: its stock lasts. Buyers seldom meet at one ticket, so that latency shows what the
/// members do and not who lost a race.
pub(super) fn lasting_shop(name: &str, description: &str) -> impl Iterator<Item = Override> {
    let overrides = [
        Override::new("name", name),
        Override::new("description", description),
        Override::new("dataset.popularity", "uniform"),
        Override::new("dataset.stock.min", 4_000),
        Override::new("dataset.stock.max", 16_000),
        Override::unset("dataset.scarce_events"),
        Override::unset("reaches"),
        Override::new("load.warm_up", "1s"),
    ];
    overrides.into_iter()
}
