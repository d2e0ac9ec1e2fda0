//! From a run directory to its result: one pass over the record, for the checks and the statistics together.

use std::fmt::Display;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use ticketcd_base::settings::metric::Timed;
use ticketcd_base::settings::period::Period;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::call::{CallOutcome, Return};
use ticketcd_history::event::Event;
use ticketcd_history::read_ahead::ReadAhead;
use ticketcd_history::reader::{HistoryError, HistoryReader};
use ticketcd_history::releases::ReleasePeriod;
use ticketcd_history::run_dir::{RunDir, RunDirError};
use ticketcd_history::run_file::{self, RunFileError, SCENARIO_BYTES_MAX};
use ticketcd_history::run_info::{PodInfo, Profile, RunInfo, TestbedInfo};
use ticketcd_history::sources::Sources;
use ticketcd_history::{MemberIndex, Nanos, io_reason};
use ticketcd_judge::checks::standard_checks;
use ticketcd_judge::core::engine::Judgement;
use ticketcd_judge::core::restores::{Loss, Losses, RecordedRestore, RunJudge, read_again};
use ticketcd_judge::core::verdict::{Finding, TicketSales};
use ticketcd_judge::etcd::leases::lateness::LeaseExpiry;
use ticketcd_judge::etcd::protocol::walkthrough::Walkthroughs;
use ticketcd_judge::etcd::reads::RANGES_WITHOUT_LEASES;
use ticketcd_judge::explain;
use ticketcd_judge::shop::retelling::Retelling;

use crate::deciding::decide::decide_for;
use crate::deciding::program::ProgramRecord;
use crate::deciding::result::{MemberResult, ReleaseResult, RunResult, RunVerdict, SCHEMA_VERSION, TicketsResult};
use crate::deciding::rollback::Revisions;
use crate::deciding::statement::notes::{Note, of_restored};
use crate::deciding::terms::{Terms, time_scale_note};
use crate::deciding::waivers::WaiverResult;
use crate::deciding::{account, capacity, flaws, long_run, objectives};
use crate::measuring::bottleneck::{self, Demand, Pressure, Slowdown};
use crate::measuring::buyer_names::BuyerNames;
use crate::measuring::coverage_points::{CoveragePoint, CoveragePoints};
use crate::measuring::delivery::Deliveries;
use crate::measuring::emergency_stop::EmergencyStop;
use crate::measuring::latency::{self, Clock, Order};
use crate::measuring::list_sizes::ListSizes;
use crate::measuring::majority::Majority;
use crate::measuring::member_outages::{MemberOutages, OutageState};
use crate::measuring::member_remarks::Evidence;
use crate::measuring::outages::Charge;
use crate::measuring::resources::ResourcesResult;
use crate::measuring::restores::RestoreResult;
use crate::measuring::sale_points::SalePoints;
use crate::measuring::settling::Settling;
use crate::measuring::statistics::{LoadModel, Statistics};
use crate::measuring::windows::{FaultHistory, FaultResult, Timeline};
use crate::measuring::{drift, member_figures, series, upgrade};

/// A run directory cannot be judged.
#[derive(Debug, thiserror::Error)]
pub enum ReportError {
    /// A file is missing or cannot be read or written.
    #[error("{}: {}", .path.display(), io_reason(.error))]
    File { path: PathBuf, error: std::io::Error },
    /// It is no run directory, or one of another format.
    #[error(transparent)]
    RunDir(#[from] RunDirError),
    /// Its history cannot be read.
    #[error(transparent)]
    History(#[from] HistoryError),
    /// Its files are of two runs.
    #[error("run.json and history.zst belong to different runs: no member in run.json responded to a request in the history")]
    TwoRuns,
}

/// A result, with the data of the other report files.
pub struct Report {
    pub result: RunResult,
    /// Whether the history is truncated, or lacks revisions.
    pub is_partial: bool,
    pub(crate) statistics: Statistics,
    /// What was sold over time, if the run was a sale.
    pub(crate) sales: Option<TicketSales>,
    /// What each restore lost.
    pub(crate) losses: Vec<Loss>,
    /// Empty unless the buyers go by their names.
    pub(crate) buyer_names: BuyerNames,
    /// The run directory, for reporters that look for more than one reading shows.
    pub(crate) directory: PathBuf,
}

impl Report {
    /// A term for which the run has reported two leaders.
    pub fn term_with_two_leaders(&self) -> Option<u64> {
        self.statistics.timeline.leadership.term_with_two_leaders()
    }
}

/// Judges a run directory and gathers its statistics.
///
/// # Errors
/// When the directory has no readable record. A truncated record is judged as far as it is readable.
pub fn build<E: Display>(directory: &Path, terms: fn(&str, &str) -> Result<Terms, E>) -> Result<Report, ReportError> {
    build_with_scenario(directory, read_terms(&RunDir::new(directory), terms))
}

/// `scenario` holds the terms of the run's scenario, or why they cannot be read.
fn build_with_scenario(directory: &Path, scenario: Result<Terms, String>) -> Result<Report, ReportError> {
    let info = RunDir::new(directory).read_info()?;
    let (terms, TestbedInfo { members_on_this_host, restored, .. }) = (scenario.as_ref().ok(), info.testbed);
    let sources = info.sources();
    let is_to_sell = sources.api.is_some() || sources.has_orders && terms.is_some_and(|terms| terms.is_to_sell);
    let program_terms = terms.map(|terms| terms.program.clone()).unwrap_or_default();
    let mut program = info.program.clone().map(|info| ProgramRecord::new(info, program_terms));
    let (mut statistics, mut walkthroughs) = (Statistics::default(), Walkthroughs::default());
    let (mut coverage_points, mut member_outages) = (CoveragePoints::new(&info, directory), MemberOutages::default());
    let (mut revisions, mut list_sizes) = (Revisions::new(&info), ListSizes::new(&info));
    let model = terms.map(|terms| if terms.arrivals.is_closed() { LoadModel::ClosedLoop } else { LoadModel::OpenLoop });
    statistics.model = if sources.has_orders { model } else { Some(LoadModel::Program) };
    (statistics.deliveries, statistics.drivers) = (Deliveries::new(&info), info.drivers.clone());
    statistics.outages.may_idle = terms.is_some_and(|terms| terms.amounts.may_idle);
    (statistics.concurrency.script_copies, statistics.reliance.writes_may_be_sales) = (info.script_copies, !sources.has_orders);
    let (mut majority, mut sale_points) = (Majority::new(&info), SalePoints::new(&info));
    let is_constant = sources.has_planned_requests && terms.is_some_and(|terms| terms.amounts.is_constant);
    let mut settling = is_constant.then(|| Settling::new(model == Some(LoadModel::OpenLoop)));
    let mut emergency_stop = terms.and_then(|terms| EmergencyStop::new(&terms.objectives));
    let mut buyer_names = terms.filter(|terms| terms.names_buyers).map(|_| BuyerNames::default());
    let (mut judgement, restores) = judge_history(directory, &info, |event| {
        if let Some(emergency_stop) = &mut emergency_stop {
            emergency_stop.observe(event);
        }
        settling.iter_mut().for_each(|settling| settling.observe(event));
        buyer_names.iter_mut().for_each(|names| names.observe(event));
        let step = statistics.observe_and_pair(event);
        majority.observe(event, &statistics.timeline);
        coverage_points.observe(event);
        if let Some(step) = &step {
            list_sizes.observe(step);
        }
        sale_points.observe(event, step.as_ref(), &statistics.calls);
        member_outages.observe(event);
        walkthroughs.observe(event);
        program.iter_mut().for_each(|program| program.observe(event));
    })?;

    statistics.breach = emergency_stop.and_then(EmergencyStop::into_breach);
    let mut losses = Losses::new(&info.run_tag, &restores);
    if !restores.is_empty() {
        read_again(directory, &mut |events| events.iter().for_each(|event| losses.observe(event)))?;
        program.iter_mut().try_for_each(|program| program.follow_restores(directory, &restores))?;
    }
    let losses = losses.finish();
    if let Some(mut retelling) = Retelling::new(&info, &judgement.findings) {
        read_again(directory, &mut |events| events.iter().for_each(|event| retelling.observe(event)))?;
        retelling.finish(&mut judgement.findings);
    }
    let buyer_names = buyer_names.unwrap_or_default().finish();
    buyer_names.apply_to(&mut judgement.findings);
    let is_partial = !judgement.complete || judgement.missing_revisions > 0;
    let notes = notes_on_history(&info, &judgement, &list_sizes, &statistics);
    let drivers = statistics.resources.drivers.results(&info.drivers, statistics.timeline.load().as_ref());
    let sales = judgement.findings.iter_mut().find_map(|finding| finding.sales.take());
    // A restore takes the later sales out of the log, so the sale would seem to have ended early.
    if let Some(sales) = sales.as_ref().filter(|_| restores.is_empty()) {
        sale_points.mark_late_faults(sales, &mut statistics.timeline);
    }
    let coverage = statistics.reliance.conclude(&info, &mut judgement.findings, &statistics.timeline.faults);
    let mut result = RunResult { drivers, coverage, notes, walkthroughs: walkthroughs.finish(), ..describe(info) };
    result.restores = losses.iter().map(RestoreResult::new).collect();
    result.coverage.coverage_points = coverage_points.into_reached(&judgement.findings);
    add_findings(&mut result, judgement.findings, sales.as_ref(), &mut statistics);
    if let Some(sales) = &sales {
        let reached = &mut result.coverage.coverage_points;
        reached.extend(sale_points.into_reached(sales, &result.checks, &statistics, reached.contains(&CoveragePoint::SnapshotInstalled)));
    }
    result.member_outages = statistics.timeline.load().map(|load| member_outages.finish(result.members.len(), &load)).unwrap_or_default();
    add_measurements(&mut result, &statistics, sources);
    // The live page can add faults to any scenario.
    if let Some(settling) = settling.filter(|_| result.faults.is_empty()) {
        (result.load.steady_state, result.load.slow_start) = (settling.state(), settling.slow_start(&statistics));
    }
    if sources.has_orders {
        add_own_load(&mut result, &mut statistics, terms, members_on_this_host);
    }
    // What limits a user's program is mostly the program, of which nothing is measured.
    if sources.has_planned_requests {
        result.load.members = terms.map(|terms| terms.members);
        result.limited_by =
            bottleneck::decide(&evidence(&result, &statistics), &pressure(&result, &statistics, terms, members_on_this_host));
        result.notes.extend(script_start_up(&result, &statistics).map(|took| Note::ScriptStartUp(took).to_string()));
    }
    if let Some(terms) = terms {
        apply_terms(&mut result, &mut statistics, terms, sources);
    }

    let record_lacks = flaws::sentence(&judgement.flaws, statistics.ended);
    result.program = program.map(|program| program.finish(&result.checks, &result.known, &judgement.faults, record_lacks.is_none()));
    result.write_without_majority = majority.finish(&statistics.timeline);
    let amounts = terms.map(|terms| terms.amounts).unwrap_or_default();
    account::record(&mut result, &statistics, amounts);
    decide_for(amounts, &mut result, &statistics, is_to_sell, record_lacks.as_deref(), scenario.as_ref().err().map(String::as_str));
    if Revisions::may_explain(&result) {
        read_again(directory, &mut |events| events.iter().for_each(|event| revisions.observe(event)))?;
        revisions.explain(&mut result);
    }
    // A flaw of the record is reported once: as a note, unless it is already the first reason.
    let record_lacks = record_lacks.filter(|lack| result.reasons.first() != Some(lack));
    let of_restored = restored.map(|restored| of_restored(restored, &result)).unwrap_or_default();
    result.notes.splice(0..0, of_restored.into_iter().chain(record_lacks));
    long_run::condense(&mut result);
    Ok(Report { result, is_partial, statistics, sales, losses, buyer_names, directory: directory.to_owned() })
}

/// Runs the checks over the history, and passes each event to `observe` on the way. Returns the verdict and the restores.
fn judge_history(
    directory: &Path,
    info: &RunInfo,
    mut observe: impl FnMut(&Event),
) -> Result<(Judgement, Vec<RecordedRestore>), ReportError> {
    let mut judge = RunJudge::new(info, standard_checks);
    let members: Vec<u64> = info.members.iter().map(|member| member.member_id).collect();
    let (mut has_own_responses, mut has_foreign_responses) = (false, false);
    let mut reader = ReadAhead::new(HistoryReader::open(&RunDir::new(directory).history())?);
    for events in reader.by_ref() {
        let events = events?;
        for event in events.iter() {
            observe(event);
            if let Event::Return(Return { outcome: CallOutcome::Ok(response), .. }) = event {
                *if members.contains(&response.member_id) { &mut has_own_responses } else { &mut has_foreign_responses } = true;
            }
        }
        judge.observe_batch(&events);
    }
    // Judged by another run's description, all orders would be lost. Members may be replaced in a run, but not all of them at once.
    // Behind a gateway, `run.json` has the id of whichever member happened to respond first.
    let knows_members = !members.is_empty() && !members.contains(&0) && info.testbed.gateway.is_none();
    if knows_members && has_foreign_responses && !has_own_responses {
        return Err(ReportError::TwoRuns);
    }
    let restores = judge.restores().to_vec();
    Ok((judge.finish(directory, reader.tail().flaws(directory))?, restores))
}

/// What could not be checked, and what was unusual about the load.
fn notes_on_history(info: &RunInfo, judgement: &Judgement, list_sizes: &ListSizes, statistics: &Statistics) -> Vec<String> {
    let notes = [
        info.testbed.gateway.map(Note::NotCompared),
        list_sizes.finish().map(Note::Lists),
        statistics.stopped.as_ref().map(Note::StoppedEarly),
        (statistics.tokens_renewed > 0).then_some(Note::TokensRenewed(statistics.tokens_renewed)),
        RANGES_WITHOUT_LEASES.count_in(&judgement.findings).map(Note::LeasesOmitted),
    ];
    let notes = judgement
        .left_out
        .iter()
        .map(|check| Note::LeftOut(check))
        .chain(notes.into_iter().flatten())
        .chain(Note::of_skipped(&info.skipped));
    explain::store(&info.etcd).into_iter().chain(notes.map(|note| note.to_string())).collect()
}

/// Adds the findings and the figures that the checks computed. It also completes the statistics, which need to know when tickets sold out.
fn add_findings(result: &mut RunResult, mut findings: Vec<Finding>, sales: Option<&TicketSales>, statistics: &mut Statistics) {
    result.revenue = findings.iter_mut().flat_map(|finding| std::mem::take(&mut finding.revenue)).collect();
    result.stock = findings.iter_mut().flat_map(|finding| std::mem::take(&mut finding.stock)).collect();
    result.tickets = sales.map(|sales| tickets(sales, &statistics.timeline));
    statistics.finish(sales.map(|sales| sales.sold_out_at.clone()).unwrap_or_default());
    result.lease_expiry = LeaseExpiry::extract(&mut findings);
    statistics.lease_expiry = result.lease_expiry;
    result.checks = findings;
}

/// Adds the figures that every kind of run has.
fn add_measurements(result: &mut RunResult, statistics: &Statistics, sources: Sources) {
    let timeline = &statistics.timeline;
    result.interrupted = statistics.interrupted;
    result.impact.clone_from(&statistics.impact);
    result.load = statistics.load();
    result.load.in_flight_peak = timeline.load().map(|load| statistics.in_flight.peak(&load));
    result.load.connections = statistics.connections.result();
    result.load.interruptions = timeline.load().map(|load| statistics.resources.drivers.interruptions(&load)).unwrap_or_default();
    result.faults = faults(statistics);
    result.availability = statistics.outages.of_load(timeline);
    let order = if sources.has_orders { Order::OfMetrics } else { Order::ByFrequency };
    let windows = timeline.windows_up_to(long_run::listed_faults(result));
    (result.latency, result.distributions) = latency::measure(&statistics.samples, &windows, order);
    result.latency.extend(statistics.deliveries.lines(result.load.seconds));
    result.watchers = statistics.deliveries.watchers(result.load.seconds);
    result.resources = timeline.load().map(|load| statistics.resources.during(&load)).unwrap_or_default();
    result.upgrade = upgrade::steps(statistics, &result.faults, &result.latency, &result.etcd.version);
    result.series = series::seconds(statistics);
    result.leadership = statistics.outages.leader_periods(timeline);
    add_member_figures(result, statistics);
    add_releases(&mut result.members, statistics);
    if statistics.releases.differ() && result.etcd.release().is_some() {
        result.etcd_version = explain::releases(statistics.releases.versions());
    }
}

fn add_member_figures(result: &mut RunResult, statistics: &Statistics) {
    let timeline = &statistics.timeline;
    result.leader_changes = timeline.load().and_then(|load| timeline.leadership.changes(load.from..load.until, load.owns_its_end));
    result.member_figures = member_figures::measure(statistics, result.members.len(), &result.member_outages, &result.leadership);
    let members = Evidence {
        statistics,
        resources: &evidence(result, statistics),
        outages: &result.member_outages,
        attempts_lost_share: statistics.attempts_lost_share(),
        operation: result.measured_main(Clock::Service).map(|line| line.operation),
    };
    (result.member_remarks, result.drift) = (members.remarks(), drift::measure(statistics, members.operation));
}

/// What the diagnoses of the whole load may rest on.
pub(crate) fn evidence(result: &RunResult, Statistics { timeline, resources, .. }: &Statistics) -> ResourcesResult {
    // The owner of an existing cluster may have frozen a member that stopped responding.
    let silent = result.member_outages.iter().filter(|outage| result.impact.is_some() && outage.state == OutageState::Unresponsive);
    let silent: Vec<_> = silent.map(|outage| outage.member.clone()).collect();
    let mut evidence = timeline.load().map(|load| resources.as_evidence(&load, timeline).without_disks_of(&silent)).unwrap_or_default();
    // etcd reports a moving average that starts at zero, so its first probe shows only an eighth of the round trip.
    if let Some(added_ms) = result.peer_round_trip.map(|added| added.shortest_ns as f64 / 1e6) {
        for member in &mut evidence.members {
            member.peer_round_trip_ms = Some(added_ms.max(member.peer_round_trip_ms.unwrap_or_default()));
        }
    }
    evidence
}

/// Adds the figures that are known only if ticketcd generated the load itself.
fn add_own_load(result: &mut RunResult, statistics: &mut Statistics, terms: Option<&Terms>, members_on_this_host: bool) {
    if let Some(terms) = terms.filter(|terms| terms.arrivals.is_search()) {
        statistics.capacity = capacity::result(statistics, &terms.objectives, &result.latency, members_on_this_host);
        result.capacity.clone_from(&statistics.capacity);
    }
    if terms.is_some_and(|terms| !terms.arrivals.is_closed()) {
        result.load.start_lateness = statistics.start_lateness();
    }
}

/// Compares the run with what its scenario demands: the objectives, the waivers and the minimum concurrency.
fn apply_terms(result: &mut RunResult, statistics: &mut Statistics, terms: &Terms, sources: Sources) {
    let rate = |of| latency::line_of(&result.latency, Timed::All(of), &Period::Steady, Clock::Response).map_or(0.0, |line| line.per_second);
    let keys_per_txn = terms.keys_per_txn.filter(|_| sources.has_planned_requests);
    statistics.keys_per_second = keys_per_txn.map(|keys| rate(Purpose::Put) + f64::from(keys) * rate(Purpose::Txn));
    result.load.keys_per_second = statistics.keys_per_second;
    result.objectives = objectives::judge_for(terms.amounts, &capacity::of_the_run(terms, statistics), statistics, &result.latency);
    result.known = WaiverResult::all(&terms.known, &result.checks, result.etcd.release(), &result.started);
    if !terms.may_oversell {
        result.known = std::mem::take(&mut result.known).into_iter().map(WaiverResult::without_oversell).collect();
    }
    statistics.in_flight_min = terms.in_flight_min;
    result.notes.extend((terms.scenario_sha256 != result.scenario_sha256).then(|| Note::ScenarioModified.to_string()));
    // A shop that accepts orders and decides later does not show why it refused one, or when it sold the last ticket.
    let is_visible = |point: CoveragePoint| result.load.accepted() == 0 || !point.is_refusal() && point != CoveragePoint::FaultInMidSale;
    let is_missed = |point: &&CoveragePoint| point.is_of_sale() && is_visible(**point) && !result.coverage.coverage_points.contains(point);
    result.coverage.missed_situations = terms.reaches.iter().filter(is_missed).copied().collect();
    result.time_scale = terms.amounts.time_scale;
    // The advice is about ticketcd's own clients.
    if sources.has_orders {
        result.notes.extend(result.time_scale.map(time_scale_note));
        result.notes.extend(terms.advice.iter().cloned());
        let offered = result.load.offered;
        let missed = terms.amounts.total.map(u64::from).filter(|total| offered < *total);
        result.notes.extend(missed.map(|total| Note::TotalMissed { offered, total }.to_string()));
    }
    result.notes.extend(WaiverResult::notes_on_unused(&result.known));
    if result.capacity.is_some() && result.tool_profile == Some(Profile::Dev) {
        result.notes.push(Note::DevelopmentBuild.to_string());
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
        pods: info.pods,
        detours: Some(info.testbed.detours).filter(|detours| detours.peers || detours.clients),
        requested: info.skipped.into_iter().map(Into::into).collect(),
        ..RunResult::default()
    }
}

/// Adds the releases that the members ran.
fn add_releases(members: &mut [MemberResult], statistics: &Statistics) {
    for (index, member) in (0..).map(MemberIndex).zip(members) {
        let period = |period: &ReleasePeriod| ReleaseResult {
            version: period.version.clone(),
            from_seconds: statistics.timeline.seconds(period.from),
            until_seconds: statistics.timeline.seconds(period.until),
        };
        member.releases = statistics.releases.of(index).iter().map(period).collect();
    }
}

/// The terms of the resolved scenario in the run directory, or why it cannot be read.
fn read_terms<E: Display>(run: &RunDir, terms: fn(&str, &str) -> Result<Terms, E>) -> Result<Terms, String> {
    let path = run.scenario();
    let unreadable = |error: RunFileError| format!("cannot read {error}");
    let (file, _) = run_file::open_path(&path, SCENARIO_BYTES_MAX).map_err(unreadable)?;
    let text = std::io::read_to_string(file.take(SCENARIO_BYTES_MAX));
    let text = text.map_err(|error| unreadable(RunFileError::Io { path: path.clone(), error }))?;
    terms(&path.display().to_string(), &text).map_err(|error| error.to_string())
}

/// The seconds until a purchase script's first request, if they are more than a tenth of the measurement.
fn script_start_up(result: &RunResult, statistics: &Statistics) -> Option<f64> {
    let took = ticketcd_history::seconds(statistics.outages.first_sent?) - result.load.began_seconds;
    (result.load.script_copies.is_some() && took > result.load.seconds / 10.0).then_some(took)
}

/// How loaded the cluster was. Without a readable scenario the load model is not known.
fn pressure(result: &RunResult, statistics: &Statistics, terms: Option<&Terms>, members_on_this_host: bool) -> Pressure {
    let load = &result.load;
    let in_flight = statistics.in_flight_median();
    // A load of less than a second has no median, and no share is computed.
    let buyers_waited = f64::from(in_flight.unwrap_or(0)) * load.seconds;
    let window = statistics.timeline.load().unwrap_or_default();
    // Clients that spent most of the load waiting for an outage to end show no limit of the cluster.
    let leaderless = result.availability.as_ref().and_then(|availability| availability.whole.leader_outage);
    let in_faults: f64 = result.faults.iter().filter_map(|fault| Some(fault.availability.as_ref()?.write_outage?.seconds)).sum();
    let demand = match terms {
        _ if leaderless.is_some_and(|outage| outage.seconds > load.seconds / 2.0) || in_faults > load.seconds / 2.0 => None,
        _ if script_start_up(result, statistics).is_some() || result.was_interrupted_by_driver() => None,
        Some(terms) if terms.arrivals.is_closed() => {
            in_flight.map(|waiting| Demand::of_closed_loop(f64::from(waiting) / f64::from(terms.buyers), load.outcomes.unwrap_or_default()))
        }
        Some(_) => {
            let has_faults = statistics.timeline.disturbed(window.from, window.until, 0);
            Some(Demand::of_open_loop(
                load.outcomes.unwrap_or_default(),
                load.succeeded_late,
                has_faults.then(|| statistics.undisturbed_offer()),
            ))
        }
        None => None,
    };
    Pressure {
        demand: demand.unwrap_or_default(),
        queued_and_requests: statistics.in_flight.typical_queue(&window),
        recorder_wait_share: if buyers_waited > 0.0 { load.recorder_wait_seconds / buyers_waited } else { 0.0 },
        attempts_lost_share: statistics.attempts_lost_share(),
        purchase_ms: result.measured_main(Clock::Service).map(|line| line.p50_ms),
        members_on_this_host,
        shares_node_with_member: result.pods.iter().any(|pod| pod.is_member() && Some(&pod.node) == result.node_of(PodInfo::COORDINATOR)),
        members: statistics.resources.members().count(),
        slowdown: statistics.impact.as_ref().and_then(Slowdown::of),
    }
}

fn tickets(sales: &TicketSales, timeline: &Timeline) -> TicketsResult {
    let in_faults = sales.sold_out_at.iter().filter(|at| timeline.disturbed(**at, at.saturating_add(1), 0));
    TicketsResult {
        stock: sales.stock,
        sold: sales.sold,
        types: sales.types,
        types_sold_out: sales.sold_out_at.len() as u64,
        types_sold_out_in_faults: in_faults.count() as u64,
    }
}

fn faults(statistics: &Statistics) -> Vec<FaultResult> {
    let since = |at| statistics.timeline.seconds(at);

    // Why a fault was not injected, where the record has no reason.
    let never_due = format!("the run {} before the fault was due", if statistics.interrupted { "was interrupted" } else { "ended" });
    let end = |history: &FaultHistory| history.until.unwrap_or(Nanos::MAX);
    let failed_operations = statistics.failed_operations.by_fault(&statistics.timeline);
    let [availability, during] = [Charge::Share, Charge::InFull].map(|charge| statistics.outages.by_fault(&statistics.timeline, charge));
    let describe = |(index, history): (usize, &FaultHistory)| FaultResult {
        in_flight: history.from.map(|from| statistics.in_flight.at(from)),
        requests_met: history.from.map(|from| statistics.in_flight.requests_between(from, end(history))),
        types_sold_out: history.from.map_or(0, |from| statistics.types_sold_out(from, end(history))),
        availability: availability[index].clone(),
        availability_during: during[index].clone().filter(|_| during[index] != availability[index]),
        failed_operations: history.from.map(|_| failed_operations[index]),
        start_seconds: history.from.map(since),
        end_seconds: history.until.map(since),
        without_sales_seconds: history.from.and_then(|from| series::without_sales(&statistics.sales, from, history.until)),
        trouble: history.described.trouble.clone().or_else(|| history.from.is_none().then(|| never_due.clone())),
        ..history.described.clone()
    };
    statistics.timeline.faults.iter().enumerate().map(describe).collect()
}
