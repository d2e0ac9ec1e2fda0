//! Builds the result of a run from its run directory.
//!
//! Each stage takes what the stages before it returned, and returns a new value: `reading` feeds the history to the checks and the
//! observers, `measurements` computes the figures, `decision` reaches the verdict, and this file puts them together.

mod decision;
pub(crate) mod diagnosis;
mod measurements;
mod notes;
mod reading;
mod run;

use std::fmt::Display;
use std::path::{Path, PathBuf};

use ticketcd_history::reader::HistoryError;
use ticketcd_history::releases::ReleasePeriod;
use ticketcd_history::run_dir::RunDirError;
use ticketcd_history::run_info::RunInfo;
use ticketcd_history::{MemberIndex, io_reason};
use ticketcd_judge::core::restores::Loss;
use ticketcd_judge::core::verdict::TicketSales;
use ticketcd_judge::explain;

use self::decision::Decision;
use self::measurements::Measurements;
use self::reading::{Reading, Record};
use self::run::Run;
use crate::deciding::result::{MemberResult, ReleaseResult, RunResult, RunVerdict, SCHEMA_VERSION, Subjects};
use crate::deciding::terms::Terms;
use crate::deciding::{long_run, staging};
use crate::measuring::buyer_names::BuyerNames;
use crate::measuring::figures::Figures;
use crate::measuring::latency::write_log;
use crate::measuring::restores::RestoreResult;
use crate::measuring::statistics::Statistics;

/// A run directory cannot be judged.
#[derive(Debug, thiserror::Error)]
pub enum ReportError {
    /// A file is missing or cannot be read or written.
    #[error("{}: {}", .path.display(), io_reason(.error))]
    File { path: PathBuf, error: std::io::Error },
    /// The path is not a run directory, or the run has an unsupported format.
    #[error(transparent)]
    RunDir(#[from] RunDirError),
    /// The history cannot be read.
    #[error(transparent)]
    History(#[from] HistoryError),
    /// The files belong to different runs.
    #[error("run.json and history.zst belong to different runs: no member in run.json responded to a request in the history")]
    TwoRuns,
}

/// A result, and the further data that the report files are written from.
pub struct Report {
    pub result: RunResult,
    /// Whether the history is truncated, or lacks revisions.
    pub is_partial: bool,
    pub(crate) statistics: Statistics,
    /// What was sold over time, if the run was a sale.
    pub(crate) sales: Option<TicketSales>,
    /// What each restore lost.
    pub(crate) losses: Vec<Loss>,
    /// Empty unless the scenario refers to buyers by name.
    pub(crate) buyer_names: BuyerNames,
    /// The run directory, for the reports that read the history again.
    pub(crate) directory: PathBuf,
}

impl Report {
    /// Writes the content of `latency.hlog`.
    pub(crate) fn write_latency_log(&self, output: impl std::io::Write) -> std::io::Result<()> {
        let statistics = &self.statistics;
        let timed = if statistics.is_staged { None } else { statistics.timeline.load() };
        write_log(output, &statistics.samples, timed.as_ref(), self.result.load.sold > 0)
    }

    /// A Raft term in which the members reported two different leaders, if there was one.
    pub fn term_with_two_leaders(&self) -> Option<u64> {
        self.statistics.timeline.leadership.term_with_two_leaders()
    }
}

/// Judges a run directory and gathers its statistics. `terms` parses the run's scenario, given its path and its text.
///
/// # Errors
/// If the directory has no readable history. A truncated history is judged as far as it can be read.
pub fn build<E: Display>(directory: &Path, terms: fn(&str, &str) -> Result<Terms, E>) -> Result<Report, ReportError> {
    build_report(Run::open(directory, terms)?)
}

/// This is separate from [`build`] so that it is not generic, and is compiled only once.
fn build_report(run: Run<'_>) -> Result<Report, ReportError> {
    let Reading { observers, findings, record, program, buyer_names, orders_of_fans } = reading::read(&run)?;
    let measurements = measurements::measure(&run, observers, findings, &record, orders_of_fans);
    let decision = decision::decide(&run, &measurements, &record, program)?;
    Ok(assemble(run, record, measurements, decision, buyer_names))
}

fn assemble(run: Run<'_>, record: Record, measurements: Measurements, decision: Decision, buyer_names: BuyerNames) -> Report {
    let (subjects_of_notes, notes) = notes::notes(&run, &record, &measurements, &decision).into_iter().unzip();
    let time_scale = run.amounts().time_scale;
    let statistics = measurements.statistics;
    let described = describe(run.info);
    let has_mixed_releases = statistics.releases.differ() && described.etcd.release().is_some();

    let result = RunResult {
        verdict: decision.ruling.verdict,
        reasons: decision.ruling.reasons,
        about: Subjects { reasons: decision.ruling.subjects, notes: subjects_of_notes },
        exit_code: decision.ruling.exit_code,
        interrupted: statistics.interrupted,
        stopped_early: decision.account.stopped_early,
        etcd_version: if has_mixed_releases { explain::releases(statistics.releases.versions()) } else { described.etcd_version },
        members: with_releases(described.members, &statistics),
        time_scale,
        drivers: measurements.drivers,
        tickets: measurements.tickets,
        is_staged: statistics.is_staged,
        fates: statistics.fates.clone(),
        figures: Figures::of(measurements.readings),
        load: measurements.load,
        availability: measurements.availability,
        limited_by: measurements.diagnosis.limited_by,
        resources: measurements.resources,
        latency: measurements.latency,
        distributions: measurements.distributions,
        series: measurements.series,
        member_figures: measurements.member_figures,
        member_remarks: measurements.diagnosis.member_remarks,
        drift: measurements.diagnosis.drift,
        leader_changes: measurements.leader_changes,
        stock: measurements.stock,
        leadership: measurements.leadership,
        member_outages: measurements.member_outages,
        faults: decision.account.mark_untested(measurements.faults),
        upgrade: measurements.upgrade,
        capacity: statistics.capacity.clone(),
        objectives: decision.objectives,
        known: decision.known,
        program: decision.program,
        // The parts that were skipped before the run began come last.
        requested: decision.account.requested.into_iter().chain(described.requested).collect(),
        write_without_majority: measurements.write_without_majority,
        checks: decision.checks,
        coverage: measurements.coverage,
        watchers: measurements.watchers,
        lease_expiry: statistics.lease_expiry,
        rollback: decision.rollback,
        restores: record.losses.iter().map(RestoreResult::new).collect(),
        walkthroughs: measurements.walkthroughs,
        impact: statistics.impact.clone(),
        revenue: measurements.revenue,
        notes,
        ..described
    };
    Report {
        result: staging::without_timings(long_run::condense(result)),
        is_partial: record.is_partial,
        statistics,
        sales: measurements.sales,
        losses: record.losses,
        buyer_names,
        directory: run.directory.to_owned(),
    }
}

/// The content of `run.json` as a result, with everything else empty.
pub fn describe(info: RunInfo) -> RunResult {
    let members = info.members.iter().map(|member| MemberResult {
        name: member.name.clone(),
        id: format!("{:x}", member.member_id),
        log: member.log.clone(),
        releases: Vec::new(),
    });
    RunResult {
        schema_version: SCHEMA_VERSION,
        exit_code: RunVerdict::default().exit_code(),
        seed: info.seed,
        scenario: info.scenario,
        scenario_sha256: info.scenario_sha256,
        expected: info.expect,
        strategy: info.strategy,
        layout: info.layout,
        reserves: info.reservation_nanos.is_some(),
        started: info.started,
        tool_version: env!("CARGO_PKG_VERSION").to_owned(),
        tool_profile: info.tool_profile,
        etcd_version: explain::version(&info.etcd),
        members: members.collect(),
        left_out_members: info.left_out_members,
        peer_round_trip: info.testbed.peer_round_trip,
        etcd: info.etcd,
        host: info.host,
        crowd: info.crowd,
        pods: info.pods,
        detours: Some(info.testbed.detours).filter(|detours| detours.peers || detours.clients),
        requested: info.skipped.into_iter().map(Into::into).collect(),
        ..RunResult::default()
    }
}

/// Adds to each member the releases of etcd that it ran.
fn with_releases(members: Vec<MemberResult>, statistics: &Statistics) -> Vec<MemberResult> {
    let release = |period: &ReleasePeriod| ReleaseResult {
        version: period.version.clone(),
        from_seconds: statistics.timeline.seconds(period.from),
        until_seconds: statistics.timeline.seconds(period.until),
    };
    let with_releases = |(index, member)| MemberResult { releases: statistics.releases.of(index).iter().map(release).collect(), ..member };
    (0..).map(MemberIndex).zip(members).map(with_releases).collect()
}
