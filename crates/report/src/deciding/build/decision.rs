//! The third stage: compares the measurements with what the scenario demands, and reaches the verdict.

use ticketcd_history::reader::HistoryError;
use ticketcd_judge::core::restores::read_again;
use ticketcd_judge::core::verdict::Finding;

use super::measurements::Measurements;
use super::reading::Record;
use super::run::Run;
use crate::deciding::account::{self, Account};
use crate::deciding::decide::{self, Conditions, Ruling};
use crate::deciding::objective_result::ObjectiveResult;
use crate::deciding::program::{ProgramRecord, ProgramResult};
use crate::deciding::rollback::{Explanation, Revisions};
use crate::deciding::run_facts::RunFacts;
use crate::deciding::waivers::WaiverResult;
use crate::deciding::{capacity, flaws, objectives};
use crate::measuring::rollback::Rollback;

/// The verdict, and everything else that was decided on the way to it.
pub(super) struct Decision {
    pub(super) ruling: Ruling,
    /// The findings, in which each group of anomalies now says whether it counts against the run.
    pub(super) checks: Vec<Finding>,
    pub(super) objectives: Vec<ObjectiveResult>,
    pub(super) known: Vec<WaiverResult>,
    pub(super) program: Option<ProgramResult>,
    pub(super) account: Account,
    pub(super) rollback: Option<Rollback>,
    /// A sentence about what is missing from the history, if anything is.
    pub(super) record_lacks: Option<String>,
}

pub(super) fn decide(
    run: &Run<'_>,
    measurements: &Measurements,
    record: &Record,
    program: Option<ProgramRecord>,
) -> Result<Decision, HistoryError> {
    let statistics = &measurements.statistics;
    let record_lacks = flaws::sentence(&record.flaws, statistics.ended);
    let objectives = judge_objectives(run, measurements);
    let known = judge_waivers(run, &measurements.findings);
    let program = program.map(|program| program.finish(&measurements.findings, &known, &record.fault_windows, record_lacks.is_none()));
    let checks = decide::with_standings(&measurements.findings, &known);

    let facts = RunFacts {
        sources: run.info.sources(),
        load: &measurements.load,
        faults: &measurements.faults,
        tickets: measurements.tickets.as_ref(),
        revenue: &measurements.revenue,
        capacity: statistics.capacity.as_ref(),
        write_without_majority: measurements.write_without_majority.as_ref(),
        checks: &checks,
        objectives: &objectives,
        known: &known,
        program: program.as_ref(),
        // A rollback explains a verdict, but never changes it.
        rollback: None,
    };
    let account = account::settle(facts, statistics, run.amounts());
    let ruling = decide::rule(facts, statistics, conditions(run, record_lacks.as_deref()));
    let explanation = look_for_rollback(run, record, facts, &ruling)?;

    let decision = Decision { ruling, checks, objectives, known, program, account, rollback: None, record_lacks };
    Ok(match explanation {
        Some(Explanation { rollback, checks, ruling }) => Decision { rollback: Some(rollback), checks, ruling, ..decision },
        None => decision,
    })
}

fn judge_objectives(run: &Run<'_>, measurements: &Measurements) -> Vec<ObjectiveResult> {
    let Some(terms) = run.terms() else { return Vec::new() };
    let of_whole_run = capacity::of_the_run(terms, &measurements.statistics);
    objectives::judge_for(terms.amounts, &of_whole_run, &measurements.statistics, &measurements.readings)
}

fn judge_waivers(run: &Run<'_>, findings: &[Finding]) -> Vec<WaiverResult> {
    let Some(terms) = run.terms() else { return Vec::new() };
    let waivers = WaiverResult::all(&terms.known, findings, run.info.etcd.release(), &run.info.started);
    if terms.may_oversell { waivers } else { waivers.into_iter().map(WaiverResult::without_oversell).collect() }
}

fn conditions<'run>(run: &'run Run<'_>, record_lacks: Option<&'run str>) -> Conditions<'run> {
    let sources = run.info.sources();
    let has_purchases = sources.has_orders && run.terms().is_some_and(|terms| terms.is_to_sell);
    Conditions {
        amounts: run.amounts(),
        in_flight_min: run.terms().and_then(|terms| terms.in_flight_min),
        is_to_sell: sources.api.is_some() || has_purchases,
        record_lacks,
        no_scenario: run.scenario.as_ref().err().map(String::as_str),
    }
}

/// Reads the history again if the findings suggest that the whole cluster went back to an earlier revision.
fn look_for_rollback(run: &Run<'_>, record: &Record, facts: RunFacts<'_>, ruling: &Ruling) -> Result<Option<Explanation>, HistoryError> {
    // The restores of a scenario are recorded, and need not be inferred.
    let has_planned_restore = !record.losses.is_empty();
    if has_planned_restore || !Revisions::may_explain(facts) {
        return Ok(None);
    }
    let mut revisions = Revisions::new(&run.info);
    read_again(run.directory, &mut |events| events.iter().for_each(|event| revisions.observe(event)))?;
    Ok(revisions.explain(facts, run.info.members.len(), ruling))
}
