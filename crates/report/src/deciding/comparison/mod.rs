//! Two sets of runs, side by side: what changed from the baseline to the candidate, how sure that is, and whether they may be
//! compared at all.
//!
//! Everything is read from `result.json`, `latency.hlog` and `scenario.toml` of the run directories. Only runs of earlier versions are
//! judged again.

mod clues;
mod comparable;
mod gate;
mod intended;
mod measures;
mod pairs;
pub(crate) mod side;
#[cfg(test)]
mod worse_never_passes;
mod worsening;

use itertools::Itertools as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::metric::{Metric, Unit};

use self::measures::{Measure, measures};
use crate::deciding::estimate::{REPETITIONS_MIN, Role, SPREAD_OF_RUNS, pairs_min};
use crate::deciding::matrix::VariedSetting;
use crate::deciding::matrix::criteria::{criteria, gated_in_pairs};
use crate::deciding::matrix::variants::Variant;

pub use crate::deciding::gate_rule::GateRule;
pub use clues::{Clue, ClueKind, Suspect};
pub use comparable::{Difference, Mismatch, Subject};
pub use gate::{Gate, GateCheck, GateOutcome, GateReason, GateSubject};
pub use intended::{etcd_flag, settings_to_accept};
pub use side::{ComparedRun, Run, Side, SideError, read};

/// Version of the shape of a comparison as JSON. It grows when a field changes its meaning or goes; new fields may come any time.
pub const SCHEMA_VERSION: u32 = 2;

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
    /// How many pairs the runs form, if `run --gate` made them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pairs: Option<usize>,
    /// The least probability with which all intervals together contain the true change, if there are enough runs for intervals.
    pub confidence: f64,
    /// Changes that are smaller than this share are inconclusive, whatever the interval.
    pub smallest_change: f64,
    /// The names of the metrics that say which side is faster: those that a gate was given, or else those that suit the load.
    #[serde(default)]
    pub main_metrics: Vec<String>,
    /// The figures.
    pub metrics: Vec<MetricChange>,
    /// Figures of the members that can explain a change, the ones that moved furthest first.
    #[serde(default)]
    pub clues: Vec<Clue>,
    /// What the clues blame, the most likely first. None unless the candidate looks slower.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub suspects: Option<Vec<Suspect>>,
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
    /// The figure of the baseline: the geometric mean of its runs, or the arithmetic mean for a share or if a run has none of it.
    pub baseline: f64,
    /// The same for the candidate.
    pub candidate: f64,
    /// The change from baseline to candidate as a share of the baseline; for shares the difference. An outage of zero counts as
    /// one millisecond.
    pub change: f64,
    /// The lower end of the change's confidence interval. With fewer than three runs a side, it is the least change between two runs.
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

    /// A change of this figure, with the sign that makes worse positive.
    fn worsening(&self, change: f64) -> f64 {
        if self.more_is_better { -change } else { change }
    }

    /// Whether a lower bound may hide that the candidate is worse.
    fn may_be_worse(&self) -> bool {
        if self.more_is_better { self.baseline_is_lower_bound } else { self.candidate_is_lower_bound }
    }

    /// Whether a lower bound may hide that it is better.
    fn may_be_better(&self) -> bool {
        if self.more_is_better { self.candidate_is_lower_bound } else { self.baseline_is_lower_bound }
    }

    /// Whether it describes what clients got. The members' resources don't, and they also grow when a faster run gets more done.
    pub(crate) fn is_of_load(&self) -> bool {
        !matches!(self.of(), Some(Metric::Members(_)))
    }

    /// A size by which changes can be ordered, so that halving and doubling count alike.
    pub(crate) fn size(&self) -> f64 {
        if self.unit == Unit::Share { self.change.abs() } else { self.change.ln_1p().abs() }
    }
}

/// The fewest pairs with which a gate can pass.
pub fn gate_pairs_min() -> usize {
    pairs_min(Role::Main)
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
    let [of_baseline, of_candidate] = [baseline, candidate].map(|side| side.first().map(side::Run::varied_keys).unwrap_or_default());
    let varied: Vec<&String> = of_baseline.iter().filter(|key| of_candidate.contains(key)).chain(varied).collect();
    let pairs = side::pairs(baseline, candidate);
    // A gate has made both sides from one plan, so whatever differs follows from what it varied.
    let is_intended = |difference: &Difference| pairs.is_some() || varied.iter().any(|key| intended::explains(key, difference));
    let (differences, mismatches) = comparable::examine(baseline, candidate, is_intended);
    if !is_forced && mismatches.iter().any(|mismatch| rule.is_none() || mismatch.is_in_setup()) {
        return Err(mismatches);
    }
    let runs_min = baseline.len().min(candidate.len());
    let smallest_change = if runs_min < REPETITIONS_MIN && pairs.is_none() { SPREAD_OF_RUNS } else { 0.0 };
    let [baseline_runs, candidate_runs] = [baseline, candidate].map(|side| side::described(side, pairs.is_some()));
    let named = rule.map_or(&[][..], |rule| &rule.metrics);
    let variants = variants(&differences, &baseline_runs, &candidate_runs);
    let main = if named.is_empty() { main_metrics(&variants, pairs.is_some()) } else { named.to_vec() };
    let measures = measures(baseline, candidate, &main);
    // Every gate judges the failures, and a gate over pairs must be able to do so as soon as it can pass.
    let is_main = |measure: &Measure| main.contains(&measure.name()) || pairs.is_some() && measure.metric == Metric::FailedShare;
    let role = |measure: &Measure| if is_main(measure) { Role::Main } else { Role::Other };
    let metrics = measures.iter().filter_map(|measure| measure.change(role(measure))).collect_vec();
    let confidence = (1.0 - measures.iter().map(|measure| role(measure).error()).sum::<f64>()).max(0.0);
    let clues = clues::clues(baseline, candidate);
    let looks_slower = |change: &MetricChange| {
        let is_large = main.contains(&change.metric) && change.worsening(change.change) > SPREAD_OF_RUNS;
        change.is_of_load() && (change.outcome == ChangeOutcome::Regressed || is_large)
    };
    let is_faster = metrics.iter().any(|change| main.contains(&change.metric) && change.outcome == ChangeOutcome::Improved);
    let suspects = (!is_faster && metrics.iter().any(looks_slower)).then(|| clues::suspects(&clues, baseline, candidate));
    let mut comparison = Comparison {
        schema_version: SCHEMA_VERSION,
        baseline: baseline_runs,
        candidate: candidate_runs,
        differences,
        mismatches,
        pairs,
        confidence,
        smallest_change,
        main_metrics: main,
        metrics,
        clues,
        suspects,
        gate: None,
    };
    comparison.gate =
        rule.map(|rule| gate::decide(rule, &comparison, &gate::Evidence { baseline, candidate, measures: &measures }, is_forced));
    Ok(comparison)
}

/// The baseline and the candidate as the variants of a matrix, with the settings that they differ in.
pub(crate) fn variants<'a>(differences: &[Difference], baseline: &'a [ComparedRun], candidate: &'a [ComparedRun]) -> [Variant<'a>; 2] {
    let setting = |difference: &Difference, side: usize| {
        let key = match (difference.subject, difference.key.as_str()) {
            (Subject::Etcd, "version") => "etcd",
            (Subject::Etcd, _) => return None,
            (_, key) => key,
        };
        Some(VariedSetting { key: key.to_owned(), value: difference.values()[side].to_owned() })
    };
    [(0, "baseline", baseline), (1, "candidate", candidate)].map(|(side, id, runs)| Variant {
        id,
        settings: differences.iter().filter_map(|difference| setting(difference, side)).collect(),
        runs: runs.iter().filter_map(|run| run.row.as_ref()).collect(),
    })
}

/// The names of the metrics that say which side is faster, unless the user has chosen others.
fn main_metrics(variants: &[Variant; 2], are_pairs: bool) -> Vec<String> {
    if are_pairs {
        return gated_in_pairs(variants).iter().map(Metric::to_string).collect();
    }
    let is_common = |metric: &Metric| variants.iter().all(|variant| variant.median(*metric).is_some());
    let (metrics, _) = criteria(variants, &variants.each_ref());
    metrics.into_iter().find(is_common).iter().map(Metric::to_string).collect()
}

pub fn comparison_schema() -> serde_json::Value {
    schemars::schema_for!(Comparison).to_value()
}
