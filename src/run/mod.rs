//! A run from beginning to end. This is the only module that uses all the others.
//!
//! [`run`] first makes the `plan`, which includes everything that can refuse the run. Then `conduct` starts the testbed, and `phases` runs
//! the load on it. Finally, the run directory is evaluated by the same code that `ticketcd check` uses.

mod abort;
mod capacity;
mod compressor;
mod conduct;
mod context;
pub mod directory;
mod disruptions;
mod drain_and_audit;
mod dry_run;
mod error;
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
mod measurement;
mod no_space;
mod open_files;
mod outage_probe;
mod phases;
mod plan;
mod preflight;
mod quorum;
mod readers;
pub mod rehearsal;
mod resources;
mod sale;
mod site;
mod speed;
mod stall;
mod stamps;
mod steady_state;
mod stuck_members;
pub mod suite;
mod visit;
mod workload_load;

use std::path::{Path, PathBuf};

use ticketcd_base::printable;
use ticketcd_base::settings::units::Span;
use ticketcd_base::terminal::{Screen, note};
use ticketcd_report::{ReportError, RunResult};
use ticketcd_testbed::testbed::{Backend, Prepared, local};
use tokio_util::sync::CancellationToken;

use crate::classroom::Classroom;
use crate::live::{Page, while_checking};
use crate::scenario::{self, RunKind, Scenario, Unavailable};
use crate::tasks::blocking;

pub use dry_run::{DryRun, DryRunDetails, dry_run};
pub use error::RunError;
pub use headroom::Estimate;
pub use launcher::describe;
use plan::Draft;
pub(crate) use plan::EXTENSION_MAX;
pub use preflight::Preflight;
use site::Site;
pub use speed::adapt_to_machine;
pub(crate) use stamps::{base36, purchase_date};

/// The run that a command asks for.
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
    let mut draft = Draft::new(options);
    let prepared = draft.prepare(None).await?;
    draft.skip_unavailable(&prepared.capabilities());
    plan::inspect(&mut draft, &prepared).await
}

/// Finds the reasons to refuse a run that are known without an etcd. Only the local backend's capabilities are known that early.
///
/// # Errors
/// When the run would be refused.
pub(crate) fn check_in_advance(options: RunOptions) -> Result<(), RunError> {
    let mut draft = Draft::new(options);
    draft.check_program()?;
    let cluster = &draft.scenario().cluster;
    if cluster.backend != Backend::Local {
        return Ok(());
    }
    let capabilities = local::capabilities(cluster);
    draft.skip_unavailable(&capabilities);
    draft.check_capabilities(&capabilities)
}

/// Tells the user which faults were skipped, and why.
pub fn note_left_out(faults: &[(&'static str, Unavailable)]) {
    for (name, why) in faults {
        note(Screen::of_stderr().message(&format!("skipped: {}, because {why}", name.replace('_', " "))));
    }
}

/// A run that was started, and therefore has a run directory, whether or not it succeeded.
struct Recorded {
    directory: PathBuf,
    conducted: Result<(), RunError>,
}

/// Runs a scenario and judges it. `interrupted` ends the run; without that token, the run watches for Ctrl-C itself.
pub(crate) async fn run_until(options: RunOptions, interrupted: Option<CancellationToken>) -> Result<Finished, RunError> {
    let page = options.page.clone();
    let is_quiet = options.is_quiet;
    let draft = Draft::for_this_machine(options).await?;
    draft.check_program()?;
    if !is_quiet && let Some(listing) = draft.scenario().dataset.listing() {
        for remark in &listing.remarks {
            note(Screen::of_stderr().message(&format!("note: {remark}")));
        }
    }
    let recorded = launcher::launch(draft, interrupted).await?;
    evaluate(recorded, page, is_quiet).await
}

/// Conducts a run in this process, unless it is refused.
async fn record(draft: Draft, prepared: Prepared, site: Site, interrupted: Option<CancellationToken>) -> Result<Recorded, RunError> {
    let watches_ctrl_c = interrupted.is_none();
    let (plan, resources) = plan::resolve(draft, prepared, site, interrupted.unwrap_or_default()).await?;
    let conducted = conduct::conduct(&plan, &resources, watches_ctrl_c).await;
    Ok(Recorded { directory: plan.directory().to_owned(), conducted })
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
        let written = ticketcd_report::write(&report, &directory);
        Ok((report.result, written))
    };
    let (judged, conducted) = match while_checking(&path, is_quiet, blocking(judge)).await? {
        Ok((result, written)) => {
            let written = written.map_err(|error| unwritten(&result, &path, &error));
            // If the history could not be written either, that is the better reason.
            (Ok(result), conducted.and(written))
        }
        Err::<_, ReportError>(error) => (Err(error), conducted),
    };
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

/// The failure of a run that has a verdict, but lacks some of its result files.
fn unwritten(result: &RunResult, directory: &Path, error: &ReportError) -> RunError {
    RunError::NotCarriedOut(format!(
        "the verdict is {}, but a result file cannot be written: {error}. Once that is fixed, `ticketcd report {}` writes it",
        ticketcd_report::summary::verdict_word(result.verdict),
        printable::shell::word(&directory.display().to_string())
    ))
}
