//! Two sets of runs, side by side: what changed from the baseline to the candidate, how sure that is, and whether they may be
//! compared at all.
//!
//! Everything is read from `result.json`, `latency.hlog` and `scenario.toml` of the run directories. Only runs of earlier versions are
//! judged again.

mod bootstrap;
mod comparable;
mod gate;
mod intended;
mod runs;
pub(crate) mod side;
#[cfg(test)]
mod worse_never_passes;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::metric::{Metric, Unit};

use crate::deciding::matrix::ranking::{REPETITIONS_MIN, SPREAD_OF_RUNS, repetitions_min};

pub use comparable::{Difference, Mismatch, Subject};
pub use gate::{Gate, GateCheck, GateOutcome, GateReason, GateRule, GateSubject};
pub use intended::{etcd_flag, settings_to_accept};
pub use side::{ComparedRun, Side, SideError, read};

/// Version of the shape of a comparison as JSON. It grows when a field changes its meaning or goes; new fields may come any time.
pub const SCHEMA_VERSION: u32 = 1;

/// How sure all intervals of one comparison are together: with many figures, each one's interval is wider.
const CONFIDENCE: f64 = 0.95;
const GATED_WEIGHT: f64 = 50.0;

/// What two sets of runs have to say about each other.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Comparison {
    /// [`SCHEMA_VERSION`].
    pub schema_version: u32,
    /// The runs that are compared with.
    pub baseline: Vec<ComparedRun>,
    /// The runs that are compared.
    pub candidate: Vec<ComparedRun>,
    /// What was varied: the strategy, the build of etcd, and the settings that differ on purpose.
    pub differences: Vec<Difference>,
    /// Why the two sides are not comparable, if they were compared nevertheless.
    #[serde(rename = "obstacles")]
    pub mismatches: Vec<Mismatch>,
    /// The probability with which all intervals contain the true change.
    pub confidence: f64,
    /// Changes that are smaller than this share are inconclusive, whatever the interval.
    pub smallest_change: f64,
    /// The figures.
    pub metrics: Vec<MetricChange>,
    /// The decision of `--gate`, if that was given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gate: Option<Gate>,
}

impl Comparison {
    pub(crate) fn change(&self, name: &str) -> Option<&MetricChange> {
        self.metrics.iter().find(|change| change.metric == name)
    }
}

/// The metric in a name such as `outage.write.max during fault 1`.
fn metric_of(name: &str) -> Option<Metric> {
    name.split(' ').next()?.parse().ok()
}

/// One figure on both sides.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct MetricChange {
    /// `purchases_per_second`, `purchase.response.p99`, … as in objectives; of one fault, `outage.write.max during fault 1`.
    pub metric: String,
    /// Its unit.
    pub unit: Unit,
    /// Whether a larger figure is the better one.
    pub more_is_better: bool,
    /// The figure of the baseline, over all its runs.
    pub baseline: f64,
    /// The figure of the candidate, over all its runs.
    pub candidate: f64,
    /// The change from baseline to candidate as a share of the baseline; for shares the difference. An outage of zero counts as
    /// one millisecond.
    pub change: f64,
    /// The lower end of the change's confidence interval.
    pub low: f64,
    /// The upper end of it.
    pub high: f64,
    /// Whether the baseline's true figure may be higher, because operations timed out or were shed, or because the load ended before
    /// an outage or the rate search did. An increase is then inconclusive.
    pub baseline_is_lower_bound: bool,
    /// The same for the candidate's figure. A decrease is then inconclusive.
    pub candidate_is_lower_bound: bool,
    /// The runs that each side needs before this metric can have an outcome, if it has fewer. Its interval means nothing until then.
    pub runs_needed: Option<usize>,
    /// What follows.
    pub outcome: ChangeOutcome,
}

/// What follows from a change and its interval.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ChangeOutcome {
    /// The candidate is better.
    Improved,
    /// The candidate is worse.
    Regressed,
    /// The data shows neither.
    Inconclusive,
}

impl MetricChange {
    /// Its metric, without the fault that it is of.
    pub(crate) fn of(&self) -> Option<Metric> {
        metric_of(&self.metric)
    }

    /// Whether the figure certainly became worse by more than this share.
    pub fn regressed_by(&self, threshold: f64) -> bool {
        self.outcome == ChangeOutcome::Regressed && self.least_change().abs() > threshold
    }

    /// The end of the interval that is nearer to no change; 0 when the interval contains it.
    fn least_change(&self) -> f64 {
        if self.low > 0.0 { self.low } else { self.high.min(0.0) }
    }

    fn decide(&mut self, smallest_change: f64) {
        let certain = self.least_change();
        // A figure that is only a lower bound cannot be shown to be the smaller one.
        let is_open = if certain > 0.0 { self.baseline_is_lower_bound } else { self.candidate_is_lower_bound };
        self.outcome = if is_open || certain == 0.0 || certain.abs() < smallest_change {
            ChangeOutcome::Inconclusive
        } else if (certain > 0.0) == self.more_is_better {
            ChangeOutcome::Improved
        } else {
            ChangeOutcome::Regressed
        };
    }
}

/// Compares two sides.
///
/// # Errors
/// When they are not comparable, unless that is accepted: every reason.
pub fn compare(baseline: &Side, candidate: &Side, is_forced: bool) -> Result<Comparison, Vec<Mismatch>> {
    compare_varied(baseline, candidate, &[], is_forced)
}

/// Compares two sides that are meant to differ in the `varied` scenario keys and etcd flags. The variants of a matrix may always differ in
/// the settings that it varied.
///
/// # Errors
/// As for [`compare`].
pub fn compare_varied(baseline: &Side, candidate: &Side, varied: &[String], is_forced: bool) -> Result<Comparison, Vec<Mismatch>> {
    decide(baseline, candidate, varied, is_forced, None)
}

/// Compares two sides, and decides a gate if there is a `rule`. The gate's `summary` is left empty.
pub(crate) fn decide(
    baseline: &Side,
    candidate: &Side,
    varied: &[String],
    is_forced: bool,
    rule: Option<&GateRule>,
) -> Result<Comparison, Vec<Mismatch>> {
    decide_with(bootstrap::RESAMPLES, baseline, candidate, varied, is_forced, rule)
}

fn decide_with(
    resamples: usize,
    baseline: &Side,
    candidate: &Side,
    varied: &[String],
    is_forced: bool,
    rule: Option<&GateRule>,
) -> Result<Comparison, Vec<Mismatch>> {
    let [of_baseline, of_candidate] = [baseline, candidate].map(|side| side.first().map(side::Run::varied_keys).unwrap_or_default());
    let varied: Vec<&String> = of_baseline.iter().filter(|key| of_candidate.contains(key)).chain(varied).collect();
    let is_intended = |difference: &Difference| varied.iter().any(|key| intended::explains(key, difference));
    let (differences, mismatches) = comparable::examine(baseline, candidate, is_intended);
    if !is_forced && mismatches.iter().any(|mismatch| rule.is_none() || mismatch.is_in_setup()) {
        return Err(mismatches);
    }
    let runs_min = baseline.len().min(candidate.len());
    let smallest_change = if runs_min < REPETITIONS_MIN { SPREAD_OF_RUNS } else { 0.0 };
    let gated = rule.map_or(&[][..], |rule| &rule.metrics);
    let measures = bootstrap::measures(baseline, candidate, gated);
    let is_decided = |metric: Metric| runs_min >= repetitions_min(metric);
    // The intervals share the 5% chance of an error. Metrics that a gate names get most of it, which makes their intervals narrower.
    let gated: Vec<Metric> = gated.iter().filter_map(|name| metric_of(name)).collect();
    let weight = |metric: Metric| if gated.contains(&metric) { GATED_WEIGHT } else { 1.0 };
    let weights: f64 = measures.iter().filter(|measure| is_decided(measure.metric)).map(|measure| weight(measure.metric)).sum();
    let mut metrics = Vec::new();
    for measure in &measures {
        let level = 1.0 - (1.0 - CONFIDENCE) * weight(measure.metric) / weights.max(weight(measure.metric));
        let Some(mut change) = bootstrap::change(measure, level, resamples) else { continue };
        if !is_decided(measure.metric) {
            change.runs_needed = Some(repetitions_min(measure.metric));
        } else if change.low == change.high && runs_min < REPETITIONS_MIN && measure.is_thin() {
            change.runs_needed = Some(REPETITIONS_MIN);
        } else {
            change.decide(smallest_change);
        }
        metrics.push(change);
    }
    let described = |side: &Side| side.iter().map(|run| run.described.clone()).collect();
    let mut comparison = Comparison {
        schema_version: SCHEMA_VERSION,
        baseline: described(baseline),
        candidate: described(candidate),
        differences,
        mismatches,
        confidence: CONFIDENCE,
        smallest_change,
        metrics,
        gate: None,
    };
    comparison.gate = rule.map(|rule| gate::decide(rule, &comparison, &measures, baseline, candidate, is_forced));
    Ok(comparison)
}

pub fn comparison_schema() -> serde_json::Value {
    schemars::schema_for!(Comparison).to_value()
}
