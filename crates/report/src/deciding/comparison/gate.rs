//! The decision of `compare --gate`: whether a candidate passes, fails, or cannot be judged.
//!
//! Each run, each gated metric and the share of failed operations get a check. One failed check fails the gate. A pass needs
//! at least one judged metric and no undecided check.
//!
//! An interval can only fail a metric. It plays no part in a pass, because a slow run widens it, and must not help the candidate by that.

use itertools::Itertools as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use statrs::statistics::Statistics as _;
use ticketcd_base::settings::metric::Metric;

use super::bootstrap::{Measure, measures};
use super::runs::Worsening;
use super::side::{Run, Side};
use super::{Comparison, Difference, MetricChange, REPETITIONS_MIN, SPREAD_OF_RUNS, Subject, metric_of};
use crate::deciding::matrix::{LEADER_SHARE_DIFFERENCE_MAX, leader_share, places_leader};
use crate::deciding::result::RunVerdict;
use crate::measuring::bottleneck::{disturbance, is_disturbance_unknown};
use crate::measuring::figure::Figure;
use crate::measuring::figures::COSTS;
use crate::measuring::settling::SteadyState;

/// A kind of operation that the baseline's runs made less often than this may be missing from a candidate's run by chance.
const OPERATIONS_MIN: u64 = 10;

/// However few operations the baseline failed, the candidate's share of failures may be this much higher.
const FAILED_SHARE_SLACK: f64 = 0.01;

/// What a gate demands of a candidate.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct GateRule {
    /// The share by which a metric may become worse.
    pub threshold: f64,
    /// The names of the gated metrics. If there are none, every metric is gated.
    pub metrics: Vec<String>,
}

impl GateRule {
    /// By how much the share of failed operations may grow from the baseline's. A threshold that was chosen for a latency, such as
    /// 40%, would let a candidate fail that share of its operations, so it applies to the baseline's failures instead.
    pub(crate) fn failed_share_threshold(&self, baseline: f64) -> f64 {
        (self.threshold * baseline).max(FAILED_SHARE_SLACK).min(self.threshold)
    }
}

/// What a gate decided, and why.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Gate {
    /// The decision.
    pub outcome: GateOutcome,
    /// 0 if the gate passed, and 2 if it is undecided. If it failed, 1 for a candidate with a violation and 3 otherwise.
    pub exit_code: u8,
    /// The decision and its main reason in a sentence, which is the first line of the other outputs.
    pub summary: String,
    /// What was demanded.
    pub rule: GateRule,
    /// A check for each run and each gated metric, the most serious first.
    pub checks: Vec<GateCheck>,
}

/// The outcome of a gate or of one of its checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum GateOutcome {
    /// The candidate is wrong or worse.
    Failed,
    /// The runs cannot show whether the candidate is acceptable.
    Undecided,
    /// The candidate is acceptable.
    Passed,
}

/// What a gate found for one run or one metric.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct GateCheck {
    /// What was checked.
    pub subject: GateSubject,
    /// The run's directory or the metric's name.
    pub name: String,
    /// None for a metric that could not be judged, but gives no reason to hold the candidate back.
    pub outcome: Option<GateOutcome>,
    /// Why.
    pub reason: GateReason,
}

/// What a check is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum GateSubject {
    /// A run or a matrix of the candidate.
    Candidate,
    /// A run of the baseline.
    Baseline,
    /// A metric.
    Metric,
    /// The share of failed operations, which every gate judges, because a latency leaves them out.
    Failures,
}

/// The reason for a check's outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case", tag = "kind", content = "value")]
pub enum GateReason {
    /// The run's own verdict.
    Verdict(RunVerdict),
    /// The run was interrupted or stopped early.
    CutShort,
    /// ticketcd slowed the run's load down.
    Slowed,
    /// A driver of the run was lost or paused during the load.
    DriverInterrupted,
    /// Other programs disturbed the run.
    Disturbed,
    /// It could not be measured whether other programs disturbed the run.
    MachineUnmeasured,
    /// The run's rate had not settled.
    Unsettled,
    /// The matrix lacks some of its runs.
    RunsMissing,
    /// The metric's change is within the threshold.
    Within,
    /// The metric's whole interval is beyond the threshold.
    Regressed,
    /// The metric's change is beyond the threshold, but part of its interval is not.
    Unconfirmed,
    /// One side's clients talked to the leader far more than the other side's, which saves a round trip.
    OtherLeader,
    /// The metric is within the threshold over all runs together, but beyond it if every run counts alike.
    UnevenRuns,
    /// Each side needs this many runs before the metric can be judged.
    RunsNeeded(usize),
    /// The outcome depends on a figure that is only a lower bound.
    LowerBound,
    /// The latency leaves out most operations of a run, because they failed.
    MostlyFailed,
    /// The orders that were served are within the threshold, but those that found the tickets sold out are not.
    SlowRefusals,
    /// The metric is a latency or a rate, and a run was a staged sale, which has neither.
    Staged,
    /// A run of the candidate has no figure for the metric.
    NotInCandidate,
    /// A run of the baseline has no figure for the metric.
    NotInBaseline,
    /// The metric is not one of those by which these runs are compared.
    NotCompared,
}

/// Decides a gate, and leaves its `summary` empty. `is_forced` accepts disturbed and unsettled runs, but no run that did not pass or did not finish.
pub(super) fn decide(
    rule: &GateRule,
    comparison: &Comparison,
    measures: &[Measure],
    baseline: &Side,
    candidate: &Side,
    is_forced: bool,
) -> Gate {
    let mut checks = candidate.iter().map(|run| check_run(run, GateSubject::Candidate, is_forced)).collect_vec();
    checks.extend(candidate.iter().filter_map(|run| run.incomplete_matrix.clone()).unique().map(|name| GateCheck {
        subject: GateSubject::Candidate,
        name,
        outcome: Some(GateOutcome::Undecided),
        reason: GateReason::RunsMissing,
    }));
    checks.extend(baseline.iter().map(|run| check_run(run, GateSubject::Baseline, is_forced)));
    // The figures of runs that are not comparable must not accuse the candidate either.
    if !is_forced && has_unequal_leaders(comparison, baseline, candidate) {
        let (subject, outcome) = (GateSubject::Candidate, Some(GateOutcome::Undecided));
        let undecided = |run: &Run| GateCheck { subject, name: run.described.directory.clone(), outcome, reason: GateReason::OtherLeader };
        checks.extend(candidate.first().map(undecided));
    } else if is_forced || comparison.mismatches.is_empty() {
        checks.extend(check_metrics(rule, comparison, measures, baseline, candidate));
        checks.extend(check_failures(rule, comparison, measures, baseline, candidate));
    }
    let is_violation =
        |check: &GateCheck| check.subject == GateSubject::Candidate && check.reason == GateReason::Verdict(RunVerdict::Violation);
    checks.sort_by_key(|check| (!is_violation(check), check.outcome.is_none(), check.outcome));
    let has_metrics = checks.iter().any(|check| check.subject == GateSubject::Metric);
    let (outcome, verdict) = match checks.first().and_then(|check| check.outcome) {
        Some(GateOutcome::Failed) if checks.iter().any(is_violation) => (GateOutcome::Failed, RunVerdict::Violation),
        Some(GateOutcome::Failed) => (GateOutcome::Failed, RunVerdict::ObjectiveMissed),
        Some(GateOutcome::Passed) if has_metrics => (GateOutcome::Passed, RunVerdict::Pass),
        _ => (GateOutcome::Undecided, RunVerdict::Unknown),
    };
    Gate { outcome, exit_code: verdict.exit_code(), summary: String::new(), rule: rule.clone(), checks }
}

/// Whether the election, and no setting, had one side's clients talk to the leader far more than the other side's.
fn has_unequal_leaders(comparison: &Comparison, baseline: &Side, candidate: &Side) -> bool {
    let is_intended = |difference: &Difference| {
        // A matrix sets the leader by itself, so it takes a value on both sides to show that the user moved it.
        let is_chosen = difference.key != "cluster.leader" || difference.baseline.is_some() == difference.candidate.is_some();
        difference.subject == Subject::Strategy || places_leader(&difference.key) && is_chosen
    };
    let share = |side: &Side| side.iter().filter_map(|run| leader_share(&run.result)).mean();
    !comparison.differences.iter().any(is_intended) && (share(baseline) - share(candidate)).abs() > LEADER_SHARE_DIFFERENCE_MAX
}

fn check_run(run: &Run, subject: GateSubject, is_forced: bool) -> GateCheck {
    use RunVerdict::{Invalid, ObjectiveMissed, Pass, ProgramFailed, Unknown, Violation};
    let result = &run.result;
    let verdict = GateReason::Verdict(result.verdict);
    let (outcome, reason) = match result.verdict {
        Violation | ObjectiveMissed | ProgramFailed if subject == GateSubject::Candidate => (GateOutcome::Failed, verdict),
        _ if result.interrupted || result.stopped_early => (GateOutcome::Undecided, GateReason::CutShort),
        _ if result.was_slowed() => (GateOutcome::Undecided, GateReason::Slowed),
        _ if result.was_interrupted_by_driver() => (GateOutcome::Undecided, GateReason::DriverInterrupted),
        Unknown | Invalid | ProgramFailed => (GateOutcome::Undecided, verdict),
        _ if !is_forced && disturbance(&result.resources, result.members.len()).is_some() => {
            (GateOutcome::Undecided, GateReason::Disturbed)
        }
        _ if !is_forced && is_disturbance_unknown(&result.resources, result.members.len()) => {
            (GateOutcome::Undecided, GateReason::MachineUnmeasured)
        }
        _ if !is_forced && result.load.steady_state.is_some_and(|state| state != SteadyState::Reached) => {
            (GateOutcome::Undecided, GateReason::Unsettled)
        }
        // A baseline with a bug was still measured in full, and the change that fixes the bug must be able to pass.
        Pass | Violation | ObjectiveMissed => (GateOutcome::Passed, verdict),
    };
    GateCheck { subject, name: run.described.directory.clone(), outcome: Some(outcome), reason }
}

fn check_metrics(rule: &GateRule, comparison: &Comparison, measures: &[Measure], baseline: &Side, candidate: &Side) -> Vec<GateCheck> {
    let runs = || baseline.iter().chain(candidate);
    let (mut required, mut others) = (rule.metrics.clone(), Vec::new());
    if required.is_empty() {
        // A rate search is about its capacity, so it cannot pass on the members' memory alone.
        required.extend(runs().any(|run| run.result.capacity.is_some()).then(|| Metric::Capacity.to_string()));
        required.extend(vanished(comparison, baseline, candidate));
        required.extend(grown_upper_bounds(rule, baseline, candidate));
        // The first line reports one check, which should be the largest change.
        let largest_first = comparison.metrics.iter().sorted_by(|one, other| other.change.abs().total_cmp(&one.change.abs()));
        others.extend(largest_first.filter(|change| change.of() != Some(Metric::FailedShare)).map(|change| &change.metric));
    }
    let check = |name: &String| {
        let (metric, is_required) = (metric_of(name), required.contains(name));
        let lacks = |side: &Side| metric.is_some_and(|metric| side.iter().any(|run| run.figure(metric).is_none()));
        let undecided = Some(GateOutcome::Undecided);
        let measure = measures.iter().find(|measure| Some(measure.metric) == metric && measure.name() == *name);
        let worsening = measure.and_then(|measure| Worsening::of(measure.metric, measure.of_runs()));
        let is_suspect = worsening.is_some_and(|worsening| is_suspect(worsening, rule));
        let [failed_before, fails_now] = [baseline, candidate].map(|side| side.iter().any(|run| has_mostly_failed(run, metric)));
        let (outcome, reason) = match comparison.change(name) {
            Some(change) if change.regressed_by(rule.threshold) => (Some(GateOutcome::Failed), GateReason::Regressed),
            Some(_) if fails_now && !failed_before => (undecided, GateReason::MostlyFailed),
            Some(change) => match judge(change, rule, is_required, is_suspect) {
                (outcome, _) if failed_before && outcome != undecided => (undecided.filter(|_| is_required), GateReason::MostlyFailed),
                (Some(GateOutcome::Passed), _) if metric.is_some_and(|metric| has_slower_refusals(metric, rule, baseline, candidate)) => {
                    (undecided, GateReason::SlowRefusals)
                }
                judged => judged,
            },
            None if metric.is_some_and(Metric::is_timing) && runs().any(|run| run.result.is_staged) => (undecided, GateReason::Staged),
            None if lacks(candidate) => (undecided, GateReason::NotInCandidate),
            None if lacks(baseline) => (undecided, GateReason::NotInBaseline),
            None => (undecided, GateReason::NotCompared),
        };
        GateCheck { subject: GateSubject::Metric, name: name.clone(), outcome, reason }
    };
    let mut checks = required.iter().chain(others).unique().map(check).collect_vec();
    if checks.iter().all(|check| check.outcome.is_none()) {
        checks.iter_mut().for_each(|check| check.outcome = Some(GateOutcome::Undecided));
    }
    checks
}

/// Judges the share of failed operations, unless the user has named it, and so has chosen its threshold.
fn check_failures(rule: &GateRule, comparison: &Comparison, measures: &[Measure], baseline: &Side, candidate: &Side) -> Option<GateCheck> {
    let name = Metric::FailedShare.to_string();
    // A search overloads the cluster on purpose, and its capacity counts only the operations that succeeded.
    let is_search = baseline.iter().chain(candidate).any(|run| run.result.capacity.is_some());
    if is_search || rule.metrics.contains(&name) {
        return None;
    }
    let undecided = Some(GateOutcome::Undecided);
    let (outcome, reason) = match comparison.change(&name) {
        Some(change) => {
            let rule = GateRule { threshold: rule.failed_share_threshold(change.baseline), metrics: Vec::new() };
            let measure = measures.iter().find(|measure| measure.metric == Metric::FailedShare);
            let worsening = measure.and_then(|measure| Worsening::of(measure.metric, measure.of_runs()));
            match change.regressed_by(rule.threshold) {
                true => (Some(GateOutcome::Failed), GateReason::Regressed),
                false => judge(change, &rule, false, worsening.is_some_and(|worsening| is_suspect(worsening, &rule))),
            }
        }
        None if candidate.iter().any(|run| run.figure(Metric::FailedShare).is_none()) => (undecided, GateReason::NotInCandidate),
        None => (undecided, GateReason::NotInBaseline),
    };
    Some(GateCheck { subject: GateSubject::Failures, name, outcome, reason })
}

/// The metrics that every baseline run has and a candidate run lacks, if both sides had the same load. Losing a figure must not be a way
/// to pass.
fn vanished(comparison: &Comparison, baseline: &Side, candidate: &Side) -> Vec<String> {
    if comparison.differences.iter().any(|difference| difference.subject == Subject::Strategy || difference.key.starts_with("load.")) {
        return Vec::new();
    }
    let is_common = |metric: Metric| {
        baseline.iter().all(|run| run.figure(metric).is_some_and(|figure| figure.samples.is_none_or(|all| all >= OPERATIONS_MIN)))
    };
    let of_baseline = measures(baseline, baseline, &[]).into_iter().map(|measure| measure.metric);
    let is_lacking = |metric: Metric| candidate.iter().any(|run| run.figure(metric).is_none());
    let lacking = of_baseline.filter(|metric| is_lacking(*metric) && is_common(*metric));
    lacking.map(|metric| metric.to_string()).collect()
}

/// The costs of faults that are not compared because they are only upper bounds, but have grown beyond the threshold. They can prove no
/// regression, and must not pass either.
fn grown_upper_bounds(rule: &GateRule, baseline: &Side, candidate: &Side) -> Vec<String> {
    let has_faults = candidate.iter().any(|run| !run.result.faults.is_empty());
    let has_grown = |metric: &Metric| {
        let [before, after] = [baseline, candidate].map(|side| side.iter().filter_map(|run| run.figure(*metric)).collect_vec());
        let mean = |figures: &[&Figure]| figures.iter().map(|figure| figure.value).mean();
        before.iter().chain(&after).any(|figure| figure.is_upper_bound())
            && mean(&after) > mean(&before) * (1.0 + rule.threshold.max(SPREAD_OF_RUNS))
    };
    COSTS.into_iter().filter(|metric| has_faults && has_grown(metric)).map(|metric| metric.to_string()).collect()
}

/// Whether the runs suggest a regression beyond the threshold. Among many metrics some are always beyond it by chance, so one that the user
/// did not name may be excused by the baseline's own noise, unless the change is large.
fn is_suspect(Worsening { mean, arithmetic_mean, beyond_noise }: Worsening, rule: &GateRule) -> bool {
    match rule.metrics.is_empty() {
        true => mean > rule.threshold && (mean > SPREAD_OF_RUNS || beyond_noise > rule.threshold),
        false => mean.max(arithmetic_mean) > rule.threshold,
    }
}

/// Judges a metric that was not shown to have regressed beyond the threshold.
fn judge(change: &MetricChange, rule: &GateRule, is_required: bool, is_suspect: bool) -> (Option<GateOutcome>, GateReason) {
    let is_beyond = |share: f64| if change.more_is_better { -share > rule.threshold } else { share > rule.threshold };
    let bounds = (change.baseline_is_lower_bound, change.candidate_is_lower_bound);
    let (may_be_worse, may_be_better) = if change.more_is_better { bounds } else { (bounds.1, bounds.0) };
    let (passed, undecided) = (Some(GateOutcome::Passed), Some(GateOutcome::Undecided));
    match change.runs_needed {
        _ if is_suspect && !is_beyond(change.change) => (undecided, GateReason::UnevenRuns),
        Some(runs) if is_suspect => (undecided, GateReason::RunsNeeded(runs)),
        _ if is_suspect && may_be_better => (undecided, GateReason::LowerBound),
        // Under faults, some latencies usually include timeouts on both sides. That alone must not block every candidate.
        _ if may_be_worse => (undecided.filter(|_| is_required || !may_be_better), GateReason::LowerBound),
        Some(runs) => (None, GateReason::RunsNeeded(runs)),
        // The whole interval is beyond the threshold, so only the unknown spread between runs kept this from being a regression.
        None if is_suspect && is_beyond(change.least_change()) => (undecided, GateReason::RunsNeeded(REPETITIONS_MIN)),
        None if is_suspect => (undecided, GateReason::Unconfirmed),
        None if is_beyond(change.change) => (passed, GateReason::Unconfirmed),
        None => (passed, GateReason::Within),
    }
}

/// A latency is compared by the orders that were served, but it is also a bound on the wait for "sold out". This is whether that wait
/// exceeds all of the baseline's figure by more than the threshold. Refusals that take a few milliseconds vary too much to tell.
fn has_slower_refusals(metric: Metric, rule: &GateRule, baseline: &Side, candidate: &Side) -> bool {
    const NOTICEABLE_MS: f64 = 100.0;
    let before = baseline.iter().filter_map(|run| run.figure(metric)).map(|figure| figure.value).fold(0.0, f64::max);
    let limit = (before * (1.0 + rule.threshold)).max(before + NOTICEABLE_MS);
    candidate.iter().filter_map(|run| run.figure(metric)).any(|figure| figure.without_refusals().is_some() && figure.value > limit)
}

/// Whether a latency leaves out more failed operations than it includes. Failing fast is a cheap way to look fast.
fn has_mostly_failed(run: &Run, metric: Option<Metric>) -> bool {
    metric.and_then(|metric| run.figure(metric)).is_some_and(Figure::leaves_most_out)
}
