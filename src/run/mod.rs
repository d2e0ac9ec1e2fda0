//! A run from beginning to end. This is the only module that uses all the others.
//!
//! [`run`] first does the preparations that can fail, before anything is started. Then `conduct` starts the testbed, and `phases` runs
//! the load on it. Finally, the run directory is evaluated by the same code that `ticketcd check` uses.

mod abort;
mod capacity;
mod compressor;
mod conduct;
mod context;
mod control_plane;
pub mod directory;
mod disruptions;
mod drain_and_audit;
mod dry_run;
mod exec;
mod generated;
mod guard;
mod headroom;
mod host;
pub mod inputs;
pub mod interrupt;
pub mod kubernetes;
mod launcher;
mod load_source;
mod no_space;
mod open_files;
mod phases;
mod planned;
mod preflight;
mod quorum;
mod readers;
pub mod rehearsal;
mod sale;
mod setup;
mod site;
mod speed;
mod stall;
mod steady_state;
mod stuck_members;
pub mod suite;
mod visit;
mod workload_load;

use std::path::PathBuf;
use std::sync::Arc;

use ticketcd_base::settings::units::Span;
use ticketcd_base::terminal::{Screen, note};
use ticketcd_history::MemberIndex;
use ticketcd_judge::explain;
use ticketcd_judge::known_bugs::outdated_table_remark;
use ticketcd_model::Keyspace;
use ticketcd_report::RunResult;
use ticketcd_testbed::fault;
use ticketcd_testbed::testbed::kubernetes::RunPods;
use ticketcd_testbed::testbed::{Backend, Prepared, Provided};
use tokio_util::sync::CancellationToken;

use crate::classroom::Classroom;
use crate::live::{Page, while_checking};
use crate::scenario::{self, RunKind, Scenario, Unavailable};

pub use dry_run::{DryRun, DryRunDetails, dry_run};
use guard::Guard;
pub use headroom::Estimate;
use inputs::Gathered;
pub use launcher::describe;
use planned::PlannedRun;
pub use preflight::Preflight;
pub(crate) use setup::EXTENSION_MAX;
pub use setup::RunError;
use setup::{Setup, new_run_tag};
use site::Site;
pub use speed::adapt_to_machine;

use crate::tasks::blocking;
pub(crate) use setup::{base36, purchase_date};

#[derive(Clone, Debug, Default)]
pub struct RunOptions {
    /// The scenario, with all overrides applied.
    pub scenario: Scenario,
    pub seed: u64,
    /// The run directory. The default is `reports/NAME-TIME`.
    pub directory: Option<PathBuf>,
    /// Whether faults that the testbed cannot inject are skipped. Otherwise such a fault causes the run to be refused.
    pub skip_unavailable_faults: bool,
    /// Whether the run does without its record of the WAL on a machine that has no FUSE, even if it may skip no fault.
    pub is_wal_optional: bool,
    /// Whether the load stops as soon as an online check (one that runs during the load) finds a violation.
    pub fail_fast: bool,
    /// Whether every check that can find a violation during the load runs online, and not only the cheap ones.
    pub checks_thoroughly: bool,
    /// If set, only these checks run online.
    pub only_online_checks: Option<Vec<String>>,
    /// Whether a constant load goes on beyond its duration, within a limit, until its rate has settled.
    pub awaits_steady_state: bool,
    /// Whether to show progress only on a terminal, and to leave the warning about a known-bad etcd release to the caller.
    pub is_quiet: bool,
    /// Whether the progress shows every step of a fault, with its process ids and links.
    pub is_verbose: bool,
    /// The live page that shows the run while it happens.
    pub page: Option<Page>,
    /// The class whose students place the orders, which replace the generated orders.
    pub classroom: Option<Classroom>,
    pub kind: RunKind,
    /// How long the run may take, from the start of its cluster to its verdict. The load is stopped in time for that.
    pub budget: Option<Span>,
}

impl RunOptions {
    fn may_skip_wal(&self) -> bool {
        self.skip_unavailable_faults || self.is_wal_optional
    }

    /// The default options, which run the whole scenario to its end.
    pub fn new(scenario: Scenario, seed: u64, directory: Option<PathBuf>) -> Self {
        Self { scenario, seed, directory, ..Self::default() }
    }
}

/// A run that has ended and has been evaluated.
#[derive(Clone, Debug)]
pub struct Finished {
    pub result: RunResult,
    /// The run directory.
    pub directory: PathBuf,
}

/// Runs a scenario and judges it. Ctrl-C ends the load, heals the faults and judges the history so far.
///
/// # Errors
/// When the run could not start, in which case nothing was changed, or when the history could not be written.
pub async fn run(options: RunOptions) -> Result<Finished, RunError> {
    run_until(options, None).await
}

/// Inspects a scenario's existing cluster without changing it, as a run does before it begins. Returns `None` if the run would start its
/// own cluster.
///
/// # Errors
/// When the run would be refused.
pub async fn preflight(options: RunOptions) -> Result<Option<Preflight>, RunError> {
    let mut run = PlannedRun::new(options);
    let prepared = prepare(&mut run, None).await?;
    run.skip_unavailable(&prepared.capabilities());
    inspect(&mut run, &prepared).await
}

/// Checks that a prepared cluster allows the run, and inspects the cluster if it already exists.
async fn inspect(run: &mut PlannedRun, prepared: &Prepared) -> Result<Option<Preflight>, RunError> {
    run.check_capabilities(&prepared.capabilities())?;
    note_left_out(&quorum::admit(run, prepared).await?);
    let keys = Keyspace::new(prepared.prefix(&new_run_tag()));
    let Some(guard) = Guard::admit(run, prepared, &keys).await? else { return Ok(None) };
    Preflight::inspect(run, prepared, &guard).await.map(Some)
}

/// Tells the user which faults were skipped, and why.
pub fn note_left_out(faults: &[(&'static str, Unavailable)]) {
    for (name, why) in faults {
        note(Screen::of_stderr().message(&format!("skipped: {}, because {why}", name.replace('_', " "))));
    }
}

/// Finds what the scenario's testbed needs, such as the etcd binary, and pins those choices in the scenario. The recorded scenario then
/// specifies exactly what ran, so that the run can be repeated.
async fn prepare(run: &mut PlannedRun, pods: Option<RunPods>) -> Result<Prepared, RunError> {
    let scenario = &mut run.options.scenario;
    let wanted = scenario.scaled().cluster;
    let mut later = Vec::new();
    // Only the local testbed can replace a member's etcd binary during a run.
    if wanted.backend == Backend::Local {
        let plan = run.plan.clone();
        later = blocking(move || fault::replacements(&plan)).await?.map_err(|error| RunError::Releases(error.into()))?;
    }
    let prepared = blocking(move || Prepared::with(&wanted, &Provided { later, pods })).await??;
    let mut pinned = scenario.cluster.clone();
    prepared.pin(&mut pinned);
    scenario.set_scaled_cluster(pinned);
    if let Some(lacking) = scenario.unsupported_by(&prepared.etcd()) {
        return Err(RunError::Refused(format!(
            "this store is not etcd, and lacks what the scenario {} needs: {lacking}. Run the scenario kubernetes, or `ticketcd verify`, which \
             runs what the store supports",
            scenario.name
        )));
    }
    Ok(prepared)
}

/// Checks the members' etcd releases, and lists them for the user if they differ.
///
/// # Errors
/// When etcd does not support these releases in one cluster, or does not support a planned upgrade or downgrade.
async fn check_releases(run: &PlannedRun, prepared: &Prepared) -> Result<(), RunError> {
    let plan = run.plan.clone();
    let versions = prepared.versions();
    if versions.iter().any(|version| Some(version) != versions.first()) {
        let names: Vec<String> = versions.iter().map(ToString::to_string).collect();
        let members = (0..).map(MemberIndex).zip(names.iter().map(|name| vec![name.as_str()]));
        note(Screen::of_stderr().message(&format!("members run etcd {}", explain::releases(members))));
    }
    if !prepared.found().is_empty() {
        // The cluster is already running, and none of its members will be replaced.
        return Ok(());
    }
    let checked = blocking(move || fault::check_releases(&plan, &versions)).await?;
    checked.map_err(|error| RunError::Releases(error.into()))
}

/// A run that was started, and therefore has a run directory, whether or not it succeeded.
struct Recorded {
    directory: PathBuf,
    conducted: Result<(), RunError>,
}

/// Runs a scenario and judges it. `interrupted` ends the run; without that token, the run watches for Ctrl-C itself.
pub(crate) async fn run_until(mut options: RunOptions, interrupted: Option<CancellationToken>) -> Result<Finished, RunError> {
    adapt_to_machine(vec![&mut options.scenario]).await?;
    let page = options.page.clone();
    let is_quiet = options.is_quiet;
    let run = PlannedRun::new(options);
    run.check_program()?;
    if !is_quiet && let Some(listing) = run.options.scenario.dataset.listing() {
        for remark in &listing.remarks {
            note(Screen::of_stderr().message(&format!("note: {remark}")));
        }
    }
    let recorded = launcher::launch(run, interrupted).await?;
    evaluate(recorded, page, is_quiet).await
}

/// Conducts a run in this process, unless it is refused.
async fn record(
    mut run: PlannedRun,
    mut prepared: Prepared,
    site: Site,
    interrupted: Option<CancellationToken>,
) -> Result<Recorded, RunError> {
    let is_alone = match site.pod() {
        Some(pod) => pod.is_alone,
        None => !run.options.is_quiet,
    };
    note_left_out(&run.skip_unavailable(&prepared.capabilities()));
    let etcd = prepared.etcd();
    if is_alone && let Some(bug) = &etcd.known_bad {
        tracing::warn!("etcd {} {bug}. Choose another release with --etcd, unless you want to reproduce it", etcd.version);
    }
    if is_alone && let Some(remark) = etcd.release().and_then(outdated_table_remark) {
        note(remark);
    }
    let run_tag = new_run_tag();
    let keys = Keyspace::new(prepared.prefix(&run_tag));
    run.check_capabilities(&prepared.capabilities())?;
    note_left_out(&quorum::admit(&mut run, &prepared).await?);
    check_releases(&run, &prepared).await?;
    let plan = run.plan.clone();
    let cluster = run.options.scenario.cluster.clone();
    blocking(move || fault::prepare_restores(&plan, &cluster)).await?.map_err(|error| RunError::Restore(error.into()))?;
    let guard = Guard::admit(&run, &prepared, &keys).await?;
    if let Some(guard) = &guard {
        let preflight = Preflight::inspect(&run, &prepared, guard).await?;
        note(preflight.render(Screen::of_stderr()).trim_end());
    }
    prepared.try_writes(&keys).await?;
    let scenario = run.options.scenario.clone();
    let inputs = blocking(move || Gathered::of(scenario, &etcd)).await?;
    let watches_ctrl_c = interrupted.is_none();
    let interrupted = interrupted.unwrap_or_default();
    let setup = Setup { guard: guard.map(Arc::new), interrupted, ..Setup::new(run, prepared, inputs, run_tag, keys, site)? };
    let conducted = conduct::conduct(&setup, is_alone, watches_ctrl_c).await;
    Ok(Recorded { directory: setup.directory, conducted })
}

/// Checks the history of a run and writes its reports.
async fn evaluate(recorded: Recorded, page: Option<Page>, is_quiet: bool) -> Result<Finished, RunError> {
    let Recorded { directory: path, conducted } = recorded;
    let directory = path.clone();
    // The history is worth judging even if it is incomplete.
    let judge = move || {
        let report = ticketcd_report::build(&directory, scenario::terms)?;
        // Every test on a cluster passes through here. A cluster that broke no rule had one leader in each term.
        debug_assert!(
            report.result.verdict != ticketcd_report::RunVerdict::Pass || report.term_with_two_leaders().is_none(),
            "the run passed, but it reported two leaders in term {:?}",
            report.term_with_two_leaders()
        );
        ticketcd_report::write(&report, &directory).map(|()| report.result)
    };
    let judged = while_checking(&path, is_quiet, blocking(judge)).await?;
    if let (Some(page), Ok(result)) = (&page, &judged) {
        page.conclude(result.into());
    }
    // The failure may well be that nothing can be written.
    let record_failure = |failure: &RunError| drop(ticketcd_report::ending::Ending::aborted(failure).record(&path));
    if let Err(failure) = conducted {
        // A violation takes precedence over a later failure of the run, so in that case the failure is only logged.
        let is_violation = judged.as_ref().is_ok_and(|result| result.verdict == ticketcd_report::RunVerdict::Violation);
        if !is_violation {
            record_failure(&failure);
            return Err(failure);
        }
        tracing::error!("{failure}");
    }
    let result =
        judged.map_err(|error| RunError::Internal(format!("cannot check {}: {error}", path.display()))).inspect_err(record_failure)?;
    Ok(Finished { result, directory: path })
}
