//! A run from beginning to end: the one module that uses all others.
//!
//! [`run`] prepares what can fail before anything is started, `conduct` starts the testbed, `phases` runs the load on it,
//! and what is left in the run directory is judged by the same code that `ticketcd check` uses.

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
    /// The scenario, overrides applied.
    pub scenario: Scenario,
    pub seed: u64,
    /// Where to write; `reports/NAME-TIME` when it is not given.
    pub directory: Option<PathBuf>,
    /// Whether faults that the testbed cannot inject are left out; else the run is refused for them.
    pub skip_unavailable_faults: bool,
    /// Whether the load stops as soon as a check that runs meanwhile finds a violation.
    pub fail_fast: bool,
    /// Whether every check that can find a violation during the load runs meanwhile, and not only the cheap ones.
    pub checks_thoroughly: bool,
    /// The only checks that run meanwhile, if not all of them do.
    pub only_online_checks: Option<Vec<String>>,
    /// Whether a constant load goes on beyond its duration, within a limit, until its rate has settled.
    pub awaits_steady_state: bool,
    /// Whether progress is shown on a terminal only, and the caller is the one to say that the etcd is known to be bad.
    pub is_quiet: bool,
    /// Where the run is shown while it happens.
    pub page: Option<Page>,
    /// The class whose taps are the orders, in place of generated ones.
    pub classroom: Option<Classroom>,
    pub kind: RunKind,
    /// How long the run may take, from the start of its cluster to its verdict. The load is stopped in time for that.
    pub budget: Option<Span>,
}

impl RunOptions {
    /// A run of a whole scenario to its end.
    pub fn new(scenario: Scenario, seed: u64, directory: Option<PathBuf>) -> Self {
        Self { scenario, seed, directory, ..Self::default() }
    }
}

/// A run that is over and judged.
#[derive(Clone, Debug)]
pub struct Finished {
    pub result: RunResult,
    /// Where it is recorded.
    pub directory: PathBuf,
}

/// Runs a scenario and judges it. Ctrl-C ends the load, heals what is broken and judges what there is.
///
/// # Errors
/// When nothing could be run, with nothing changed; or when the record could not be kept.
pub async fn run(options: RunOptions) -> Result<Finished, RunError> {
    run_until(options, None).await
}

/// Looks at the existing cluster of a scenario, as a run does before it begins; `None` for one that the run starts for itself. Nothing
/// is changed.
///
/// # Errors
/// What the run would be refused for.
pub async fn preflight(options: RunOptions) -> Result<Option<Preflight>, RunError> {
    let mut run = PlannedRun::new(options);
    let prepared = prepare(&mut run, None).await?;
    run.skip_unavailable(&prepared.capabilities());
    inspect(&mut run, &prepared).await
}

/// Checks that a prepared cluster allows the run, and looks at it if it already exists.
async fn inspect(run: &mut PlannedRun, prepared: &Prepared) -> Result<Option<Preflight>, RunError> {
    run.check_capabilities(&prepared.capabilities())?;
    note_left_out(&quorum::admit(run, prepared).await?);
    let Some(guard) = Guard::admit(run, prepared, &Keyspace::new(prepared.prefix(&new_run_tag()))).await? else { return Ok(None) };
    Preflight::inspect(run, prepared, &guard).await.map(Some)
}

/// Names the faults that were left out.
pub fn note_left_out(faults: &[(&'static str, Unavailable)]) {
    for (name, why) in faults {
        note(Screen::of_stderr().message(&format!("skipped: {}, because {why}", name.replace('_', " "))));
    }
}

/// Finds what the testbed of a scenario needs, and writes it into the scenario: the record names what ran, so that running it again runs
/// the same.
async fn prepare(run: &mut PlannedRun, pods: Option<RunPods>) -> Result<Prepared, RunError> {
    let scenario = &mut run.options.scenario;
    let wanted = scenario.scaled().cluster;
    let mut later = Vec::new();
    // No other testbed replaces a member's etcd.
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

/// Names the releases of the members where they differ.
///
/// # Errors
/// When etcd does not support them together, or one after the other.
async fn check_releases(run: &PlannedRun, prepared: &Prepared) -> Result<(), RunError> {
    let plan = run.plan.clone();
    let versions = prepared.versions();
    if versions.iter().any(|version| Some(version) != versions.first()) {
        let names: Vec<String> = versions.iter().map(ToString::to_string).collect();
        let members = (0..).map(MemberIndex).zip(names.iter().map(|name| vec![name.as_str()]));
        note(Screen::of_stderr().message(&format!("members run etcd {}", explain::releases(members))));
    }
    if !prepared.found().is_empty() {
        // It runs already, and no member of it is replaced.
        return Ok(());
    }
    let checked = blocking(move || fault::check_releases(&plan, &versions)).await?;
    checked.map_err(|error| RunError::Releases(error.into()))
}

/// A run that was started, and has a record however it went on.
struct Recorded {
    directory: PathBuf,
    conducted: Result<(), RunError>,
}

/// Runs a scenario and judges it. `interrupted` ends the run; without that token, the run watches for Ctrl-C itself.
async fn run_until(mut options: RunOptions, interrupted: Option<CancellationToken>) -> Result<Finished, RunError> {
    adapt_to_machine(vec![&mut options.scenario]).await?;
    let page = options.page.clone();
    let is_quiet = options.is_quiet;
    let run = PlannedRun::new(options);
    run.check_program()?;
    for remark in run.options.scenario.dataset.listing().filter(|_| !is_quiet).into_iter().flat_map(|listing| &listing.remarks) {
        note(Screen::of_stderr().message(&format!("note: {remark}")));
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
    let is_alone = site.pod().map_or(!run.options.is_quiet, |pod| pod.is_alone);
    note_left_out(&run.skip_unavailable(&prepared.capabilities()));
    let etcd = prepared.etcd();
    if let Some(bug) = etcd.known_bad.as_ref().filter(|_| is_alone) {
        tracing::warn!("etcd {} {bug}. Choose another release with --etcd, unless you want to reproduce it", etcd.version);
    }
    if let Some(remark) = etcd.release().and_then(outdated_table_remark).filter(|_| is_alone) {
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
        note(Preflight::inspect(&run, &prepared, guard).await?.render(Screen::of_stderr()).trim_end());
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
async fn evaluate(Recorded { directory: path, conducted }: Recorded, page: Option<Page>, is_quiet: bool) -> Result<Finished, RunError> {
    let directory = path.clone();
    // The record is worth judging even when it could not be completed.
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
        page.conclude(result);
    }
    // The failure may well be that nothing can be written.
    let record_failure = |failure: &RunError| drop(ticketcd_report::conclusion::ending::Ending::aborted(failure).record(&path));
    match (conducted, &judged) {
        // A violation dominates a later failure of the run.
        (Err(failure), Ok(result)) if result.verdict == ticketcd_report::RunVerdict::Violation => tracing::error!("{failure}"),
        (conducted, _) => conducted.inspect_err(record_failure)?,
    }
    let result =
        judged.map_err(|error| RunError::Internal(format!("cannot check {}: {error}", path.display()))).inspect_err(record_failure)?;
    Ok(Finished { result, directory: path })
}
