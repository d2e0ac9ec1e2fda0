//! Reaches one verdict from many findings.
//!
//! The first verdict that has a reason wins. In order, and with their exit codes, they are: violation (1), program failed (7), invalid (4),
//! unknown (2), objective missed (3) and pass (0). An interrupted run exits with 130, unless it found a violation.

use itertools::Itertools as _;
use ticketcd_history::annotation::RejectionCause;
use ticketcd_history::event::LoadStopped;
use ticketcd_judge::core::cause::{Cause, Standing};
use ticketcd_judge::core::verdict::{AnomalyGroup, Finding, Verdict};
use ticketcd_judge::etcd::divergence;
use ticketcd_judge::known_bugs::{FollowOnFailures, KnownBug};

use crate::deciding::account::{self, Entry};
use crate::deciding::blame::harm::Harms;
use crate::deciding::expectation::Expectation;
use crate::deciding::objectives::{ObjectiveOutcome, ObjectiveResult};
use crate::deciding::program::ProgramResult;
use crate::deciding::result::{About, RunResult, RunVerdict};
use crate::deciding::run_facts::RunFacts;
use crate::deciding::statement::Statement;
use crate::deciding::statement::requests::Subject;
use crate::deciding::terms::Amounts;
use crate::deciding::waivers::{WaiverResult, cut_short_by, is_waived, standing};
use crate::measuring::in_flight::Unit;
use crate::measuring::statistics::{LoadModel, LoadResult, Statistics};

/// A run that sheds more than this share of its undisturbed load did not test its scenario.
const SHED_SHARE_MAX: f64 = 0.5;

/// A run in which more than this share of the undisturbed operations failed shows little about its load.
const FAILED_SHARE_MAX: f64 = 0.5;

/// The same for errors alone. A timeout still counts towards the latencies, but an error is left out, and so flatters them.
const ERROR_SHARE_MAX: f64 = 0.25;

/// How many reasons for inconclusive checks are given in full. A truncated history leaves about twenty checks without evidence.
const INCONCLUSIVE_MAX: usize = 3;

/// How many untested faults get a reason of their own. `requested` in the result lists all of them.
const UNTESTED_MAX: usize = 10;

/// The exit code of a run that was interrupted, unless it found a violation.
const EXIT_INTERRUPTED: u8 = 130;

/// A verdict, with its reasons as sentences and the exit code of the run.
#[derive(Clone)]
pub(crate) struct Ruling {
    pub(crate) verdict: RunVerdict,
    pub(crate) reasons: Vec<String>,
    /// What each of the reasons is about.
    pub(crate) subjects: Vec<About>,
    pub(crate) exit_code: u8,
}

/// What the scenario demands of a run, and which parts of the run directory could not be read.
#[derive(Clone, Copy, Default)]
pub(crate) struct Conditions<'run> {
    pub(crate) amounts: Amounts,
    /// The concurrency below which the run is invalid.
    pub(crate) in_flight_min: Option<u32>,
    /// Whether the scenario has purchases. If so, a run that sold nothing has shown nothing.
    pub(crate) is_to_sell: bool,
    /// What is missing from the history. This explains why checks lack evidence.
    pub(crate) record_lacks: Option<&'run str>,
    /// Why the scenario cannot be read. Its objectives are then unknown.
    pub(crate) no_scenario: Option<&'run str>,
}

/// Sets the verdict of a result from its checks, objectives and waivers, and from how the run went.
///
/// `is_to_sell` says that the scenario has purchases, `record_lacks` what is missing from the history, and `no_scenario` why the scenario
/// cannot be read.
pub fn decide(result: &mut RunResult, statistics: &Statistics, is_to_sell: bool, record_lacks: Option<&str>, no_scenario: Option<&str>) {
    result.checks = with_standings(&result.checks, &result.known);
    let conditions = Conditions { is_to_sell, record_lacks, no_scenario, ..Conditions::default() };
    let ruling = rule(RunFacts::from(&*result), statistics, conditions);
    result.verdict = ruling.verdict;
    result.reasons = ruling.reasons;
    result.about.reasons = ruling.subjects;
    result.exit_code = ruling.exit_code;
}

/// Decides the verdict. The checks in `facts` must come from [`with_standings`].
pub(crate) fn rule(facts: RunFacts<'_>, statistics: &Statistics, conditions: Conditions<'_>) -> Ruling {
    let account = account::entries(facts, statistics, conditions.amounts);
    let (faults, other_requests) = account.iter().partition(|entry| matches!(entry.subject, Subject::Fault(..) | Subject::RandomFaults));
    let case = Case { facts, statistics, conditions, load: &statistics.load(), faults, other_requests };

    let by_precedence = [
        (RunVerdict::Violation, violations(facts)),
        (RunVerdict::ProgramFailed, facts.program.into_iter().flat_map(ProgramResult::failures).map(Statement::Reported).collect()),
        (RunVerdict::Invalid, case.reasons_invalid()),
        (RunVerdict::Unknown, case.reasons_unknown()),
        (RunVerdict::ObjectiveMissed, missed_objectives(facts).map(Statement::Objective).collect()),
    ];
    let (verdict, reasons) = by_precedence.into_iter().find(|(_, reasons)| !reasons.is_empty()).unwrap_or((RunVerdict::Pass, Vec::new()));
    let is_interrupted = statistics.interrupted && verdict != RunVerdict::Violation;
    Ruling {
        verdict,
        reasons: reasons.iter().map(Statement::sentence).collect(),
        subjects: reasons.iter().map(Statement::about).collect(),
        exit_code: if is_interrupted { EXIT_INTERRUPTED } else { verdict.exit_code() },
    }
}

/// Everything that is needed to decide whether a run tested what it was meant to test.
struct Case<'run> {
    facts: RunFacts<'run>,
    statistics: &'run Statistics,
    conditions: Conditions<'run>,
    load: &'run LoadResult,
    /// The account's entries for faults.
    faults: Vec<&'run Entry<'run>>,
    /// Its entries for the load and the objectives.
    other_requests: Vec<&'run Entry<'run>>,
}

impl<'run> Case<'run> {
    /// Why the run is invalid. A truncated history is not judged here, because the checks report the missing evidence.
    fn reasons_invalid(&self) -> Vec<Statement<'run>> {
        let statistics = self.statistics;
        // An environment failure comes first: it may be why a step failed or a fault was not injected.
        let mut reasons = statistics.environment_failures.reasons().into_iter().map(Statement::Environment).collect_vec();
        reasons.extend(statistics.invalid.iter().map(Statement::Invalid));
        reasons.extend(self.facts.write_without_majority.map(Statement::NoMajority));
        if !statistics.ended || statistics.interrupted {
            return reasons;
        }
        if let Some(minimum) = self.conditions.in_flight_min {
            reasons.extend(too_few_in_flight(self.facts, minimum, self.conditions.is_to_sell));
        }
        reasons.extend(not_tested(&self.faults, RunVerdict::Invalid).take(UNTESTED_MAX));
        if reasons.is_empty() && self.load.achieved == 0 {
            reasons.push(Statement::NothingCompleted(statistics.stopped.as_ref()));
        }
        let offer = statistics.undisturbed_offer();
        if offer.offered > 0 && offer.shed as f64 > SHED_SHARE_MAX * offer.offered as f64 {
            reasons.push(Statement::MostShed { offer, has_faults: !self.facts.faults.is_empty() });
        }
        reasons
    }

    /// Why the run lacks the evidence for a pass. A cause comes before its consequences.
    fn reasons_unknown(&self) -> Vec<Statement<'run>> {
        let facts = self.facts;
        let inconclusive = inconclusive_by_reason(facts);
        let mut reasons = Vec::new();
        if let Some(lack) = self.conditions.record_lacks {
            reasons.push(Statement::Reported(lack.to_owned()));
        }
        reasons.extend(inconclusive.iter().take(INCONCLUSIVE_MAX).cloned().map(Statement::Inconclusive));
        reasons.extend(facts.program.and_then(ProgramResult::missing_evidence).map(Statement::Reported));
        reasons.extend(not_tested(&self.other_requests, RunVerdict::Unknown));
        reasons.extend(self.conditions.no_scenario.map(Statement::ScenarioUnreadable));
        if facts.checks.is_empty() {
            reasons.push(Statement::NoCheckRan);
        }
        // A stalled sale explains why faults were not tested.
        if !self.has_stalled() {
            // The faults after the first untested one share its cause.
            reasons.extend(not_tested(&self.faults, RunVerdict::Unknown).next());
        }
        reasons.extend(self.too_few_successes());

        let further_checks = inconclusive.iter().skip(INCONCLUSIVE_MAX).flatten().map(|finding| finding.name.as_str()).collect_vec();
        if !further_checks.is_empty() {
            reasons.push(Statement::MoreInconclusive(further_checks));
        }
        if reasons.is_empty() {
            // Whatever else the account lists as not tested, the run must not pass.
            let untested = self.other_requests.iter().chain(&self.faults).filter(|entry| entry.verdict().is_some());
            reasons.extend(untested.filter(|_| !self.statistics.interrupted).find_map(|entry| statement(entry)));
        }
        if !reasons.is_empty() {
            reasons.extend(missed_objectives(facts).map(Statement::MissedAnyway));
        }
        reasons
    }

    /// Why the load achieved too little to show anything.
    fn too_few_successes(&self) -> Vec<Statement<'run>> {
        let load = self.load;
        let mut reasons = Vec::new();
        // Sales in the warm-up don't count because they meet no faults, and sales after the load because they meet no load.
        let nothing_sold = self.conditions.is_to_sell && load.sold_in_time() + load.accepted() == 0;
        // The advice to use a longer load would not help a sale that has stalled, but a failing script is worth reporting.
        let is_explained_by_stall = self.has_stalled() && load.rejected_because(RejectionCause::ScriptFailed) == 0;
        if nothing_sold && self.statistics.interrupted && (load.sold > 0 || load.sold_out + load.rejected == 0) {
            reasons.push(Statement::InterruptedBeforeFirstSale);
        } else if nothing_sold && !is_explained_by_stall {
            reasons.push(Statement::NothingSold(load));
        }
        // If a waived bug crashed a member, operations are expected to fail.
        if cut_short_by(self.facts.known).is_some_and(|bug| bug.follow_on == Some(FollowOnFailures::MemberDown)) {
            return reasons;
        }
        if let Some(many_failed) = many_failed(self.statistics, load) {
            reasons.push(many_failed);
        } else if !nothing_sold {
            reasons.extend(nothing_succeeded(load));
        }
        reasons
    }

    fn has_stalled(&self) -> bool {
        matches!(self.statistics.stopped, Some(LoadStopped::Stalled { .. }))
    }
}

fn missed_objectives(facts: RunFacts<'_>) -> impl Iterator<Item = &ObjectiveResult> {
    facts.objectives.iter().filter(|objective| objective.outcome == ObjectiveOutcome::Missed)
}

/// A reason for each request that was not tested and therefore leads to this verdict.
fn not_tested<'run>(entries: &[&'run Entry<'run>], verdict: RunVerdict) -> impl Iterator<Item = Statement<'run>> {
    let leading_to_it = entries.iter().filter(move |entry| entry.verdict() == Some(verdict) && !entry.is_symptom());
    leading_to_it.filter_map(|entry| statement(entry))
}

fn statement<'run>(entry: &'run Entry<'run>) -> Option<Statement<'run>> {
    Some(Statement::NotTested(&entry.subject, entry.gap()?))
}

/// A copy of the findings in which each group of anomalies says whether it counts against the run.
pub(crate) fn with_standings(findings: &[Finding], known: &[WaiverResult]) -> Vec<Finding> {
    let mut findings = findings.to_vec();
    for finding in &mut findings {
        let standings: Vec<Standing> = finding.anomalies.iter().map(|group| standing(known, finding, group)).collect();
        for (group, standing) in finding.anomalies.iter_mut().zip(standings) {
            // If a group has a cause and still counts as a violation, only the cause was waived. Readers must see the group on its own.
            if standing == Standing::Violation {
                group.set_cause(None);
            }
            group.standing = Some(standing);
        }
    }
    findings
}

/// A reason for each kind of violation, and one for all checks that failed only as a consequence. The harm to buyers comes first. A
/// rollback that is the root cause comes next, and replaces the disagreement between members that it explains.
pub(crate) fn violations(facts: RunFacts<'_>) -> Vec<Statement<'_>> {
    let RunFacts { checks, known, rollback, write_without_majority, .. } = facts;
    let is_rolled_back = rollback.is_some_and(|rollback| rollback.is_root_cause);
    let mut reasons = Vec::new();
    let mut consequences = Vec::new();
    for finding in checks.iter().filter(|finding| finding.verdict == Verdict::Violation && !is_waived(known, finding)) {
        let with_standing = |standing| finding.anomalies.iter().filter(move |group| group.standing.as_ref() == Some(standing));
        let own = with_standing(&Standing::Violation).map(|group| Statement::Violation { finding, group, known }).collect_vec();
        match with_standing(&Standing::Consequence).find_map(|group| Some((group.consequence_of.as_deref()?, &group.cause))) {
            _ if is_rolled_back && finding.name == divergence::CHECK.name => {}
            _ if !own.is_empty() => reasons.extend(own),
            Some((_, Some(Cause::Divergence { .. }))) if is_rolled_back => {}
            Some((cause, _)) => consequences.push((cause, finding.name.as_str())),
            None => reasons.push(Statement::CheckFailed(finding)),
        }
    }
    for cause in consequences.iter().map(|(cause, _)| *cause).unique() {
        let checks = consequences.iter().filter(|(other, _)| *other == cause).map(|(_, check)| *check).collect();
        reasons.push(Statement::Consequences { cause, checks });
    }
    reasons.extend(write_without_majority.filter(|write| write.is_cut_proved).map(Statement::NoMajority));
    if let Some(rollback) = rollback {
        reasons.insert(if is_rolled_back { 0 } else { reasons.len() }, Statement::Rollback(rollback));
    }
    Harms::of(facts).all().map(Statement::Reported).into_iter().chain(reasons).collect()
}

/// The checks that leave the run without a verdict.
pub(crate) fn inconclusive<'run>(facts: impl Into<RunFacts<'run>>) -> impl Iterator<Item = &'run Finding> {
    let RunFacts { checks, known, .. } = facts.into();
    checks.iter().filter(move |finding| is_inconclusive(finding, known, cut_short_by(known)))
}

/// The same checks, grouped so that a reason that several of them share is given once.
fn inconclusive_by_reason(facts: RunFacts<'_>) -> Vec<Vec<&Finding>> {
    let is_alike = |one: &Finding, other: &Finding| match (&one.grounds, &other.grounds) {
        (Some(ours), Some(theirs)) if one.anomalies.is_empty() && other.anomalies.is_empty() => ours.agrees_with(theirs),
        _ => false,
    };
    let mut groups: Vec<Vec<&Finding>> = Vec::new();
    for finding in inconclusive(facts) {
        match groups.iter_mut().find(|group| group.iter().all(|other| is_alike(finding, other))) {
            Some(group) => group.push(finding),
            None => groups.push(vec![finding]),
        }
    }
    groups
}

/// Whether a check leaves the run without a verdict. A lack of evidence that the `waived_bug` explains does not.
fn is_inconclusive(finding: &Finding, known: &[WaiverResult], waived_bug: Option<&KnownBug>) -> bool {
    let mut doubtful = finding.anomalies.iter().filter(|group| group.standing == Some(Standing::Inconclusive)).peekable();
    let is_open = finding.verdict == Verdict::Unknown || is_waived(known, finding) && doubtful.peek().is_some();
    let is_explained = waived_bug.is_some_and(|bug| {
        let is_caused_by_bug =
            |group: &AnomalyGroup| group.cause.as_ref().is_none_or(Cause::is_violation) && group.known_bug.as_deref() == Some(bug.name);
        bug.can_starve(&finding.name) && !finding.has_internal_error() && doubtful.all(is_caused_by_bug)
    });
    is_open && !is_explained
}

/// Why the run is invalid, if it lacked the concurrency that its scenario demands. The fault that met the least load decides, and in a run
/// without faults the peak does.
fn too_few_in_flight(facts: RunFacts<'_>, minimum: u32, is_sale: bool) -> Option<Statement<'static>> {
    let unit = Unit::of(facts.sources, is_sale);
    let at_faults = (1..).zip(facts.faults).filter_map(|(number, fault)| Some((Some(number), (unit.count)(fault.in_flight?))));
    let at_peak = facts.load.in_flight_peak.map(|peak| (None, (unit.count)(peak)));
    let (fault, in_flight) = at_faults.min_by_key(|(_, in_flight)| *in_flight).or(at_peak)?;
    (in_flight < minimum.into()).then_some(Statement::TooFewInFlight { fault, in_flight, minimum, unit: unit.noun })
}

/// A throughput of 0/s shows nothing about the load, whatever caused it. A user's program has its own rules for what it must have done.
fn nothing_succeeded(load: &LoadResult) -> Option<Statement<'_>> {
    let has_no_rate = load.achieved > 0 && load.succeeded_in_time() == 0 && load.model != Some(LoadModel::Program);
    has_no_rate.then_some(Statement::NothingSucceeded(load))
}

/// Where many operations fail and no fault explains it, the checks and the latencies cover only the rest.
fn many_failed<'run>(statistics: &Statistics, load: &LoadResult) -> Option<Statement<'run>> {
    // This spares a healthy run a pass over its operations.
    if load.failed_operations == 0 {
        return None;
    }
    let tally = statistics.undisturbed();
    let undisturbed = tally.outcomes();
    let all = undisturbed.ended();
    let failed = undisturbed.failed();
    let is_too_many = failed as f64 > FAILED_SHARE_MAX * all as f64 || undisturbed.errors as f64 > ERROR_SHARE_MAX * all as f64;
    is_too_many.then_some(Statement::ManyFailed(tally))
}

/// The difference between the expected and the actual verdict, if there is one.
pub fn unmet(expectation: &Expectation, verdict: RunVerdict, findings: &[Finding]) -> Option<String> {
    let violated = findings.iter().filter(|finding| verdict == RunVerdict::Violation && finding.verdict == Verdict::Violation);
    let found: Vec<&str> = violated.map(|finding| finding.name.as_str()).collect();
    let is_met = match expectation {
        Expectation::Pass => verdict == RunVerdict::Pass,
        Expectation::Violation(check) => verdict == RunVerdict::Violation && check.as_deref().is_none_or(|check| found.contains(&check)),
        Expectation::Unknown => verdict == RunVerdict::Unknown,
        Expectation::ObjectiveMissed => verdict == RunVerdict::ObjectiveMissed,
        Expectation::Invalid => verdict == RunVerdict::Invalid,
        Expectation::ProgramFailed => verdict == RunVerdict::ProgramFailed,
    };
    let found = if found.is_empty() { String::new() } else { format!(" ({})", found.join(", ")) };
    (!is_met).then(|| format!("expected {expectation}, got {}{found}", verdict.shown().0.replace(' ', "_")))
}

#[cfg(test)]
mod tests {
    use ticketcd_base::settings::types::Objective;
    use ticketcd_history::OrderKey;
    use ticketcd_history::annotation::{OrderClosed, OrderOutcome, OrderPlaced, Purpose, QueryClosed};
    use ticketcd_history::event::{Ended, Event, Phase, PhaseBegan};

    use super::*;
    use crate::deciding::waivers::WaiverState;
    use crate::measuring::in_flight::InFlight;
    use crate::measuring::windows::{FaultHistory, FaultResult};

    fn finding(name: &str, verdict: Verdict) -> Finding {
        crate::testing::finding(name, verdict, &[])
    }

    fn ended(interrupted: bool) -> Statistics {
        let mut statistics = Statistics::default();
        statistics.observe(&Event::Ended(Ended { at: 1, interrupted, stopped: None }));
        statistics
    }

    fn objective(outcome: ObjectiveOutcome) -> ObjectiveResult {
        let objective: Objective = toml::from_str("metric = \"shed_share\"\nbelow = \"1%\"").unwrap();
        let result = crate::deciding::objectives::judge(&[objective], &Statistics::default(), &[]).remove(0);
        ObjectiveResult { outcome, ..result }
    }

    fn waiver(state: WaiverState) -> WaiverResult {
        WaiverResult { issue: "ours".to_owned(), check: "a".to_owned(), until: "2026-01-31".to_owned(), state }
    }

    fn result(checks: &[Finding], objectives: &[ObjectiveResult], known: &[WaiverResult]) -> RunResult {
        RunResult { checks: checks.to_vec(), objectives: objectives.to_vec(), known: known.to_vec(), ..RunResult::default() }
    }

    fn decide(result: &RunResult, statistics: &Statistics, is_to_sell: bool, lacks: Option<&str>, no_scenario: Option<&str>) -> RunResult {
        let mut result = result.clone();
        super::decide(&mut result, statistics, is_to_sell, lacks, no_scenario);
        result
    }

    fn decided(findings: &[Finding], statistics: &Statistics) -> RunResult {
        decide(&result(findings, &[], &[]), statistics, false, None, None)
    }

    #[test]
    fn the_fault_with_the_least_in_flight_decides_and_without_faults_the_peak() {
        let in_flight = |transactions| Some(InFlight { orders: 900, transactions, requests: 800 });
        let mut result = RunResult::default();
        result.load.in_flight_peak = in_flight(700);
        let too_few_in_flight =
            |result: &RunResult, minimum, is_sale| too_few_in_flight(result.into(), minimum, is_sale).map(|why| why.sentence());
        assert_eq!(too_few_in_flight(&result, 700, true), None);
        assert!(too_few_in_flight(&result, 701, true).unwrap().starts_with("At the peak, the load had 700 transactions"));
        result.faults = [None, in_flight(600), in_flight(1)].map(|in_flight| FaultResult { in_flight, ..FaultResult::default() }).into();
        assert!(too_few_in_flight(&result, 700, true).unwrap().starts_with("When fault 3 began, the load had 1 transaction in"));
        assert_eq!(too_few_in_flight(&result, 800, false), None);
    }

    #[test]
    fn a_violation_dominates_everything() {
        let mut statistics = ended(true);
        statistics.invalid.push(ticketcd_history::invalid::InvalidReason::NotRecorded);
        let findings = [finding("a", Verdict::Unknown), finding("b", Verdict::Violation)];
        let objectives = [objective(ObjectiveOutcome::Missed)];
        let decision = decide(&result(&findings, &objectives, &[]), &statistics, false, None, None);
        assert_eq!((decision.verdict, decision.exit_code), (RunVerdict::Violation, 1));
    }

    #[test]
    fn interrupted_precedes_invalid_precedes_unknown() {
        assert_eq!(decided(&[finding("a", Verdict::Unknown)], &ended(true)).exit_code, 130);
        assert_eq!(decided(&[finding("a", Verdict::Unknown)], &ended(false)).exit_code, 4);
        assert_eq!(decided(&[finding("a", Verdict::Unknown)], &sale()).exit_code, 2);
        assert_eq!(decided(&[], &sale()).exit_code, 2);
        assert_eq!(decided(&[finding("a", Verdict::Pass)], &sale()).exit_code, 0);
        assert_eq!(decided(&[finding("a", Verdict::Pass)], &Statistics::default()).exit_code, 2, "the load never began");
    }

    #[test]
    fn unknown_precedes_a_missed_objective_precedes_a_pass() {
        use ObjectiveOutcome::{Met, Missed, Unknown};
        let (pass, statistics) = ([finding("a", Verdict::Pass)], sale());
        let decided = |outcomes: &[ObjectiveOutcome], scenario_missing| {
            let objectives: Vec<_> = outcomes.iter().map(|outcome| objective(*outcome)).collect();
            decide(&result(&pass, &objectives, &[]), &statistics, false, None, scenario_missing)
        };
        assert_eq!(decided(&[Met, Met], None).exit_code, 0);
        let missed = decided(&[Met, Missed], None);
        assert_eq!((missed.verdict, missed.exit_code, missed.reasons.len()), (RunVerdict::ObjectiveMissed, 3, 1));
        let unknown = decided(&[Missed, Unknown], None);
        assert_eq!((unknown.verdict, unknown.exit_code), (RunVerdict::Unknown, 2));
        assert!(unknown.reasons[1].starts_with("In any case, an objective was missed: shed_share"), "{:?}", unknown.reasons);
        assert_eq!(decided(&[], Some("it is gone")).exit_code, 2, "the objectives are unknown");
    }

    #[test]
    fn many_checks_without_evidence_do_not_hide_the_reason_that_says_what_to_change() {
        let findings = ["a", "b", "c", "d", "e"].map(|name| finding(name, Verdict::Unknown));
        let reasons = decide(&result(&findings, &[], &[]), &load_of(OrderOutcome::Conflict), true, None, None).reasons;
        assert!(reasons[3].starts_with("Nothing was sold"), "{reasons:?}");
        assert_eq!(reasons[4..], ["These checks are inconclusive too: d, e."]);
    }

    #[test]
    fn what_the_record_lacks_comes_before_its_consequences() {
        let statistics = sale();
        let decided = |verdict| {
            let findings = [finding("a", verdict)];
            let record_lacks = Some("7 bytes are gone");
            decide(&result(&findings, &[], &[]), &statistics, false, record_lacks, None)
        };
        assert_eq!(decided(Verdict::Unknown).reasons, ["7 bytes are gone.", "The check `a` is inconclusive."]);
        assert_eq!(decided(Verdict::Violation).reasons, ["The check `a` found a violation."]);
        let pass = decided(Verdict::Pass);
        assert_eq!((pass.exit_code, pass.reasons), (2, vec!["7 bytes are gone.".to_owned()]), "what is missing may speak against it");
    }

    fn sale() -> Statistics {
        load_of(OrderOutcome::Sold { revision: 3 })
    }

    /// A counted load in which an order was placed and ended so.
    fn load_of(outcome: OrderOutcome) -> Statistics {
        let mut statistics = Statistics::default();
        let order = OrderKey { buyer: 1, sequence: 1 };
        let placed = |due| OrderPlaced { order, user: "ann".into(), event: "e1".into(), items: Vec::new(), due, sent: due };
        let closed = |done, outcome| OrderClosed { order, done, outcome, paid_cents: 0, attempts: 1, seats: Vec::new() };
        // What was sold in the warm-up does not count.
        let sold = OrderOutcome::Sold { revision: 2 };
        let events = [
            Event::Phase(PhaseBegan { phase: Phase::WarmUp, at: 0 }),
            Event::OrderPlaced(placed(1)),
            Event::OrderClosed(closed(2, sold)),
            Event::Phase(PhaseBegan { phase: Phase::Measurement, at: 10 }),
            Event::OrderPlaced(placed(11)),
            Event::OrderClosed(closed(12, outcome)),
            Event::Ended(Ended { at: 20, interrupted: false, stopped: None }),
        ];
        events.iter().for_each(|event| statistics.observe(event));
        statistics
    }

    #[test]
    fn a_load_that_was_to_sell_and_sold_nothing_is_unknown() {
        let pass = [finding("oversell", Verdict::Pass)];
        let decided = |outcome: OrderOutcome, is_to_sell| {
            let statistics = load_of(outcome);
            decide(&result(&pass, &[], &[]), &statistics, is_to_sell, None, None)
        };
        let nothing = decided(OrderOutcome::Conflict, true);
        assert_eq!((nothing.verdict, nothing.exit_code), (RunVerdict::Unknown, 2));
        assert!(nothing.reasons[0].contains("Nothing was sold in the measurement window") && nothing.reasons[0].contains("1 gave up"));
        assert_eq!(decided(OrderOutcome::Sold { revision: 3 }, true).exit_code, 0);
        assert_eq!(decided(OrderOutcome::Conflict, false).exit_code, 0, "buyers that only look around sell nothing");
    }

    #[test]
    fn what_succeeds_only_after_the_load_is_no_pass() {
        let mut late = load_of(OrderOutcome::Sold { revision: 3 });
        late.observe(&Event::Phase(PhaseBegan { phase: Phase::LoadOver, at: 11 }));
        for (is_to_sell, words) in [(true, "1 sold later"), (false, "No operation succeeded in the measurement window (1 succeeded later)")]
        {
            let result = decide(&result(&[finding("a", Verdict::Pass)], &[], &[]), &late, is_to_sell, None, None);
            assert!(result.exit_code == 2 && result.reasons.len() == 1 && result.reasons[0].contains(words), "{:?}", result.reasons);
        }
    }

    #[test]
    fn what_is_waived_does_not_fail_and_what_was_waived_does() {
        let decided = |state, verdict| {
            let found = Finding { name: "a".to_owned(), verdict, ..crate::testing::found_by_ledger("lost_order", "It is lost.") };
            let findings = [found, finding("b", Verdict::Pass)];
            let statistics = sale();
            decide(&result(&findings, &[], &[waiver(state)]), &statistics, false, None, None)
        };
        assert_eq!(decided(WaiverState::Waived, Verdict::Violation).exit_code, 0);
        assert_eq!(decided(WaiverState::Waived, Verdict::Unknown).exit_code, 2, "a lack of evidence is not what is known");
        let expired = decided(WaiverState::Expired, Verdict::Violation);
        assert_eq!(expired.exit_code, 1);
        assert!(expired.reasons[0].contains("known as ours, but its waiver expired after 2026-01-31"), "{expired:?}");
    }

    #[test]
    fn a_waived_bug_explains_only_the_lack_of_evidence_that_it_can_cause() {
        let known = [WaiverResult { issue: "etcd#18667".to_owned(), check: "any".to_owned(), ..waiver(WaiverState::Waived) }];
        let exit_code = |finding: Finding, objectives: &[ObjectiveResult]| {
            decide(&result(&[finding], objectives, &known), &sale(), false, None, None).exit_code
        };
        assert_eq!(exit_code(finding("ledger", Verdict::Unknown), &[]), 0);
        assert_eq!(exit_code(finding("raft", Verdict::Unknown), &[]), 2);
        assert_eq!(exit_code(finding("ledger", Verdict::Pass), &[objective(ObjectiveOutcome::Unknown)]), 2);
        let mut after_fault = Finding { verdict: Verdict::Unknown, ..crate::testing::found_by_ledger("lost_order", "It is lost.") };
        after_fault.anomalies[0].set_cause(Some(Cause::UnsurvivableFault { fault: "bit flip".to_owned() }));
        assert_eq!(exit_code(after_fault, &[]), 2);
    }

    #[test]
    fn a_reason_says_what_happened_before_it_names_the_check() {
        let reasons = decided(&[crate::testing::found_by_ledger("lost_order", "It is lost.")], &sale()).reasons;
        assert_eq!(reasons[0], "1 confirmed order was lost.");
        assert!(reasons[1].ends_with(". This happened once (ledger: lost_order).") && reasons[1].contains("acknowledged"), "{reasons:?}");
    }

    #[test]
    fn an_expectation_may_name_the_check() {
        let findings = [finding("oversell", Verdict::Violation), finding("ledger", Verdict::Pass)];
        let met = |text: &str| unmet(&text.parse().unwrap(), RunVerdict::Violation, &findings).is_none();
        assert!(met("violation") && met("violation:oversell"));
        assert!(!met("violation:ledger") && !met("pass"));
        let shown = |text: &str, verdict| unmet(&text.parse().unwrap(), verdict, &findings);
        assert_eq!(shown("violation:oversell", RunVerdict::Violation), None);
        let other = shown("violation:ledger", RunVerdict::Violation);
        assert_eq!(other.as_deref(), Some("expected violation:ledger, got violation (oversell)"));
        let other = shown("violation:real time", RunVerdict::ObjectiveMissed);
        assert_eq!(other.as_deref(), Some("expected violation:real_time, got objective_missed"));
    }

    #[test]
    fn a_run_with_more_than_a_quarter_of_errors_without_a_fault_is_no_pass() {
        let exit_code = |errors: u32| {
            let mut statistics = sale();
            for buyer in 2..13 {
                let order = OrderKey { buyer, sequence: 1 };
                let placed = OrderPlaced { order, user: "ann".into(), event: "e1".into(), items: Vec::new(), due: 13, sent: 13 };
                let outcome = match buyer < 2 + errors {
                    true => OrderOutcome::Rejected { reason: "duplicate key".to_owned(), cause: RejectionCause::RefusedByEtcd },
                    false => OrderOutcome::Sold { revision: buyer.into() },
                };
                statistics.observe(&Event::OrderPlaced(placed));
                statistics.observe(&Event::OrderClosed(OrderClosed {
                    order,
                    done: 14,
                    outcome,
                    paid_cents: 0,
                    attempts: 1,
                    seats: Vec::new(),
                }));
            }
            decided(&[finding("authorship", Verdict::Pass)], &statistics).exit_code
        };
        assert_eq!([exit_code(3), exit_code(4)], [0, 2], "of 12 operations");
    }

    #[test]
    fn a_run_of_which_most_operations_failed_without_a_fault_is_no_pass() {
        let pass = [finding("authorship", Verdict::Pass)];
        let most_failed = decided(&pass, &load_of(OrderOutcome::Unknown));
        assert_eq!((most_failed.verdict, most_failed.exit_code), (RunVerdict::Unknown, 2));
        assert!(most_failed.reasons[0].starts_with("While no fault was active, 1 of 1 operations failed"), "{:?}", most_failed.reasons);
        let mut during_a_fault = load_of(OrderOutcome::Unknown);
        during_a_fault.timeline = during_a_fault.timeline.with_faults(vec![FaultHistory { from: Some(5), ..FaultHistory::default() }]);
        let reasons = decided(&pass, &during_a_fault).reasons;
        assert!(reasons.len() == 1 && reasons[0].starts_with("No operation succeeded in the measurement window (1 failed)"), "{reasons:?}");
        let (purpose, responded) = (Purpose::Search, true);
        during_a_fault.observe(&Event::QueryClosed(QueryClosed { worker: 2, purpose, due: 13, sent: 13, done: 14, responded }));
        for worker in 3..6 {
            during_a_fault.observe(&Event::QueryClosed(QueryClosed { worker, purpose, due: 13, sent: 13, done: 14, responded: false }));
        }
        assert_eq!(decided(&pass, &during_a_fault).verdict, RunVerdict::Pass, "the fault explains that most failed");
        assert_eq!(decided(&pass, &load_of(OrderOutcome::SoldOut)).verdict, RunVerdict::Pass, "sold out is a response, not a failure");
    }
}
