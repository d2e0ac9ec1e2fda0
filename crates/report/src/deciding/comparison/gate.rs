//! The decision of `--gate`: whether a candidate passes, fails, or cannot be judged.
//!
//! Each run, each gated metric and the share of failed operations get a check. One failed check fails the gate. A pass needs
//! at least one judged metric and no undecided check.
//!
//! A slow run widens an interval, and must not help the candidate by that. So between stored runs, which are too few for narrow intervals,
//! an interval can only fail a metric. `pairs.rs` judges the metrics of runs that came in pairs.

use itertools::Itertools as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use statrs::statistics::Statistics as _;
use ticketcd_base::settings::metric::Metric;

use super::measures::{Measure, measures};
use super::side::{Run, Side};
use super::worsening::Worsening;
use super::{Comparison, Difference, GateRule, MetricChange, Subject, metric_of, pairs};
use crate::deciding::estimate::{REPETITIONS_MIN, SPREAD_OF_RUNS};
use crate::deciding::matrix::{LEADER_SHARE_DIFFERENCE_MAX, leader_share, places_leader};
use crate::deciding::result::RunVerdict;
use crate::measuring::bottleneck::{disturbance, is_disturbance_unknown};
use crate::measuring::figure::Figure;
use crate::measuring::figures::COSTS;
use crate::measuring::settling::SteadyState;

/// A kind of operation that the baseline's runs made less often than this may be missing from a candidate's run by chance.
const OPERATIONS_MIN: u64 = 10;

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
    /// Over pairs: the change is below half the threshold, and the interval rules out twice the threshold.
    LikelyWithin,
    /// Over pairs: the change is beyond one and a half times the threshold, and the interval rules out no change.
    LikelyRegressed,
    /// Over pairs: a latency that was not named is higher, but so is the rate, so the two sides were not under the same load.
    MoreWork,
    /// Over pairs: the interval is too wide for a decision.
    TooNoisy,
    /// The metric's change is beyond the threshold, but part of its interval is not.
    Unconfirmed,
    /// One side's clients talked to the leader far more than the other side's, which saves a round trip.
    OtherLeader,
    /// The metric is within the threshold by the geometric mean of the runs, but beyond it by their arithmetic mean.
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

/// What a gate goes by, besides the comparison.
#[derive(Clone, Copy)]
pub(super) struct Evidence<'a> {
    pub(super) baseline: &'a Side,
    pub(super) candidate: &'a Side,
    pub(super) measures: &'a [Measure],
}

/// Decides a gate, and leaves its `summary` empty. `is_forced` accepts disturbed and unsettled runs, but no run that did not pass or did not finish.
pub(super) fn decide(rule: &GateRule, comparison: &Comparison, evidence: &Evidence, is_forced: bool) -> Gate {
    let Evidence { baseline, candidate, .. } = *evidence;
    let check_run = |run, subject| check_run(run, subject, is_forced, comparison.pairs.is_some());
    let mut checks = candidate.iter().map(|run| check_run(run, GateSubject::Candidate)).collect_vec();
    checks.extend(candidate.iter().filter_map(|run| run.incomplete_matrix.clone()).unique().map(|name| GateCheck {
        subject: GateSubject::Candidate,
        name,
        outcome: Some(GateOutcome::Undecided),
        reason: GateReason::RunsMissing,
    }));
    checks.extend(baseline.iter().map(|run| check_run(run, GateSubject::Baseline)));
    // The figures of runs that are not comparable must not accuse the candidate either.
    if !is_forced && has_unequal_leaders(comparison, baseline, candidate) {
        let (subject, outcome) = (GateSubject::Candidate, Some(GateOutcome::Undecided));
        let undecided = |run: &Run| GateCheck { subject, name: run.described.directory.clone(), outcome, reason: GateReason::OtherLeader };
        checks.extend(candidate.first().map(undecided));
    } else if is_forced || comparison.mismatches.is_empty() {
        checks.extend(check_metrics(rule, comparison, evidence));
        checks.extend(check_failures(rule, comparison, evidence));
    }
    let is_violation =
        |check: &GateCheck| check.subject == GateSubject::Candidate && check.reason == GateReason::Verdict(RunVerdict::Violation);
    checks.sort_by_key(|check| (!is_violation(check), check.outcome.is_none(), check.outcome));
    // A gate over pairs stops at its first failure, so it has not finished judging the other metrics.
    if comparison.pairs.is_some() && checks.iter().any(|check| check.outcome == Some(GateOutcome::Failed)) {
        for check in checks.iter_mut().filter(|check| matches!(check.subject, GateSubject::Metric | GateSubject::Failures)) {
            check.outcome.take_if(|outcome| *outcome == GateOutcome::Undecided);
        }
    }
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

/// In a pair, noise is as likely to hit the other side, so it is no reason to distrust a run.
fn check_run(run: &Run, subject: GateSubject, is_forced: bool, is_paired: bool) -> GateCheck {
    use RunVerdict::{Invalid, ObjectiveMissed, Pass, ProgramFailed, Unknown, Violation};
    let result = &run.result;
    let verdict = GateReason::Verdict(result.verdict);
    let needs_quiet = !is_forced && !is_paired;
    let (outcome, reason) = match result.verdict {
        Violation | ObjectiveMissed | ProgramFailed if subject == GateSubject::Candidate => (GateOutcome::Failed, verdict),
        _ if result.interrupted || result.stopped_early => (GateOutcome::Undecided, GateReason::CutShort),
        _ if result.was_slowed() => (GateOutcome::Undecided, GateReason::Slowed),
        _ if !is_paired && result.was_interrupted_by_driver() => (GateOutcome::Undecided, GateReason::DriverInterrupted),
        Unknown | Invalid | ProgramFailed => (GateOutcome::Undecided, verdict),
        _ if needs_quiet && disturbance(&result.resources, result.members.len()).is_some() => {
            (GateOutcome::Undecided, GateReason::Disturbed)
        }
        _ if needs_quiet && is_disturbance_unknown(&result.resources, result.members.len()) => {
            (GateOutcome::Undecided, GateReason::MachineUnmeasured)
        }
        _ if needs_quiet && result.load.steady_state.is_some_and(|state| state != SteadyState::Reached) => {
            (GateOutcome::Undecided, GateReason::Unsettled)
        }
        // A baseline with a bug was still measured in full, and the change that fixes the bug must be able to pass.
        Pass | Violation | ObjectiveMissed => (GateOutcome::Passed, verdict),
    };
    GateCheck { subject, name: run.described.directory.clone(), outcome: Some(outcome), reason }
}

fn check_metrics(rule: &GateRule, comparison: &Comparison, evidence: &Evidence) -> Vec<GateCheck> {
    let Evidence { baseline, candidate, measures } = *evidence;
    let are_pairs = comparison.pairs.is_some();
    let runs = || baseline.iter().chain(candidate);
    let (mut required, mut others) = (rule.metrics.clone(), Vec::new());
    if required.is_empty() {
        if are_pairs {
            required.extend_from_slice(&comparison.main_metrics);
        }
        // A rate search is about its capacity, so it cannot pass on the members' memory alone.
        required.extend(runs().any(|run| run.result.capacity.is_some()).then(|| Metric::Capacity.to_string()));
        required.extend(vanished(comparison, baseline, candidate));
        required.extend(grown_upper_bounds(rule, baseline, candidate));
        // The first line reports one check, which should be the largest change.
        let largest_first = comparison.metrics.iter().sorted_by(|one, other| other.size().total_cmp(&one.size()));
        let is_judged = |change: &&MetricChange| change.of() != Some(Metric::FailedShare) && (change.is_of_load() || !are_pairs);
        others.extend(largest_first.filter(is_judged).map(|change| &change.metric));
    }
    let is_far_higher_rate = |change: &MetricChange| change.more_is_better && change.change > rule.threshold;
    let does_more = are_pairs && comparison.main_metrics.iter().filter_map(|name| comparison.change(name)).any(is_far_higher_rate);
    let check = |name: &String| {
        let (metric, is_required) = (metric_of(name), required.contains(name));
        let lacks = |side: &Side| metric.is_some_and(|metric| side.iter().any(|run| run.figure(metric).is_none()));
        let undecided = Some(GateOutcome::Undecided);
        let measure = measures.iter().find(|measure| Some(measure.metric) == metric && measure.name() == *name);
        let judge = |change: &MetricChange| {
            if !are_pairs {
                judge(change, rule, is_required, is_suspect(measure, rule))
            } else if is_required {
                let (outcome, reason) = pairs::judge_main(change, rule.threshold);
                (Some(outcome), reason)
            } else {
                pairs::judge_other(change, measure.map_or(0.0, |measure| measure.share_of_pairs_beyond(rule.threshold)), rule.threshold)
            }
        };
        let [failed_before, fails_now] = [baseline, candidate].map(|side| side.iter().any(|run| has_mostly_failed(run, metric)));
        let (outcome, reason) = match comparison.change(name) {
            Some(change)
                if does_more && !is_required && matches!(metric, Some(Metric::Latency { .. })) && change.change > rule.threshold =>
            {
                (None, GateReason::MoreWork)
            }
            Some(change) if change.regressed_by(rule.threshold) => (Some(GateOutcome::Failed), GateReason::Regressed),
            Some(_) if fails_now && !failed_before => (undecided, GateReason::MostlyFailed),
            Some(change) => match judge(change) {
                judged @ (Some(GateOutcome::Failed), _) => judged,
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
fn check_failures(rule: &GateRule, comparison: &Comparison, evidence: &Evidence) -> Option<GateCheck> {
    let Evidence { baseline, candidate, measures } = *evidence;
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
            match change.regressed_by(rule.threshold) {
                true => (Some(GateOutcome::Failed), GateReason::Regressed),
                false => judge(change, &rule, false, is_suspect(measure, &rule)),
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
    // Pairs are judged by what the clients got, and a short run on a busy machine may lack the members' figures.
    let is_judged = |metric: Metric| comparison.pairs.is_none() || !matches!(metric, Metric::Members(_));
    let lacking = of_baseline.filter(|metric| is_judged(*metric) && is_lacking(*metric) && is_common(*metric));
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
fn is_suspect(measure: Option<&Measure>, rule: &GateRule) -> bool {
    let Some(Worsening { mean, arithmetic_mean, beyond_noise }) = measure.and_then(Worsening::of) else { return false };
    match rule.metrics.is_empty() {
        true => mean > rule.threshold && (mean > SPREAD_OF_RUNS || beyond_noise > rule.threshold),
        false => mean.max(arithmetic_mean) > rule.threshold,
    }
}

/// Judges a metric that was not shown to have regressed beyond the threshold.
fn judge(change: &MetricChange, rule: &GateRule, is_required: bool, is_suspect: bool) -> (Option<GateOutcome>, GateReason) {
    let is_beyond = |share: f64| change.worsening(share) > rule.threshold;
    let may_be_worse = change.may_be_worse();
    let may_be_better = change.may_be_better();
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
