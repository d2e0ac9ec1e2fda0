//! The metrics by which two sides are compared, and how each of them changed.

use itertools::Itertools as _;
use ticketcd_base::settings::fate::{Demand, Fate, FateColumn, FateMetric};
use ticketcd_base::settings::metric::{Clock, Metric, Resource, Statistic, Timed, Unit};
use ticketcd_base::settings::period::{Period, When};

use super::side::{Run, Side, sides_of};
use super::{ChangeOutcome, MetricChange, metric_of};
use crate::deciding::estimate::{Estimate, REPETITIONS_MIN, Role, Sides, repetitions_min};
use crate::deciding::matrix::criteria::response;
use crate::measuring::figure::Figure;
use crate::measuring::figures::{COSTS, FAULTS_MAX};

/// The percentiles of latency that are compared. The 99.9th needs more operations than most runs have.
const PERCENTILES: [Statistic; 3] = [Statistic::P50, Statistic::P95, Statistic::P99];

/// Rates and medians of fewer operations than this often differ by a fifth by chance alone.
const OPERATIONS_MIN: f64 = 200.0;

/// The same for a percentile with fewer operations beyond it.
const BEYOND_PERCENTILE_MIN: f64 = 10.0;

/// However few the operations, chance does not explain a larger ratio than this.
const RATIO_BEYOND_CHANCE: f64 = 10.0;

/// The harms that no latency of purchases shows. They are compared if any run had them, and the other outcomes only if they are named.
const HARMS: [FateMetric; 5] = [
    FateMetric::WaitedOverBound(Demand::Fans),
    FateMetric::Cell(Demand::Fans, Fate::GaveUp, FateColumn::Count),
    FateMetric::Overtaken,
    FateMetric::ChargedAfterLeaving,
    FateMetric::Cell(Demand::Orders, Fate::SoldOut, FateColumn::WaitedOverBound),
];

/// One metric on both sides.
pub(super) struct Measure {
    pub(super) metric: Metric,
    /// The position of the fault that it is of; none for the whole load.
    fault: Option<usize>,
    pub(super) sides: Sides,
    /// For each side, whether a run's figure is only a lower bound.
    are_lower_bounds: [bool; 2],
    /// Whether the runs made so few operations that one run's figure says little.
    is_thin: bool,
}

impl Measure {
    /// None unless every run has a figure that can be compared.
    fn of(metric: Metric, fault: Option<usize>, baseline: &Side, candidate: &Side) -> Option<Self> {
        let phase = fault.map_or(Period::Steady, |index| Period::Fault(When::During, index + 1));
        // An upper bound of an outage says nothing about a change, and two buckets of a histogram would pretend to differ exactly twofold.
        let is_comparable = |figure: &&Figure| !figure.is_upper_bound() && figure.bucket().is_none();
        let sides =
            sides_of(baseline, candidate, |run| run.result.figures.get(metric, &phase).filter(is_comparable).map(Figure::compared_value))?;
        let figures = [baseline, candidate].map(|side| side.iter().filter_map(|run| run.result.figures.get(metric, &phase)).collect_vec());
        let all = || figures.iter().flatten();
        let is_below = |figure: &Figure, needed: f64| figure.samples.is_some_and(|samples| (samples as f64) < needed);
        let is_thin = match metric {
            Metric::Latency { statistic, .. } => {
                let needed = statistic.quantile().map_or(0.0, |quantile| BEYOND_PERCENTILE_MIN / (1.0 - quantile)).max(OPERATIONS_MIN);
                all().any(|figure| is_below(figure, needed))
            }
            _ => metric.unit() == Unit::PerSecond && all().all(|figure| is_below(figure, OPERATIONS_MIN)),
        };
        let are_lower_bounds = figures.each_ref().map(|side| side.iter().any(|figure| figure.is_open_ended()));
        Some(Self { metric, fault, sides, are_lower_bounds, is_thin })
    }

    #[cfg(test)]
    pub(super) fn exact(metric: Metric, sides: Sides) -> Self {
        Self { metric, fault: None, sides, are_lower_bounds: [false; 2], is_thin: false }
    }

    pub(super) fn name(&self) -> String {
        self.fault.map_or_else(|| self.metric.to_string(), |fault| format!("{} during fault {}", self.metric, fault + 1))
    }

    /// The share of the pairs in which the candidate was worse by more than the threshold.
    pub(super) fn share_of_pairs_beyond(&self, threshold: f64) -> f64 {
        let sign = if self.metric.is_more_better() { -1.0 } else { 1.0 };
        let [baseline, candidate] = &self.sides.figures;
        let changes = baseline.iter().zip(candidate).filter_map(|(before, after)| relative(self.metric, *before, *after));
        changes.filter(|change| sign * change > threshold).count() as f64 / self.sides.runs() as f64
    }

    /// The change with its interval. None if the baseline has nothing that a change could be a share of.
    pub(super) fn change(&self, role: Role) -> Option<MetricChange> {
        let metric = self.metric;
        let Estimate { before, after, plausible: [least, most], is_apart, runs_needed } = Estimate::of(&self.sides, metric.into(), role)?;
        // For a rate or a latency, a wide gap between single runs is a result too.
        let runs_needed = match runs_needed {
            Some(_) if self.sides.are_pairs => runs_needed,
            Some(_) if self.sides.runs() < repetitions_min(metric) => runs_needed,
            Some(_) if self.is_thin && before.max(after) < before.min(after) * RATIO_BEYOND_CHANCE => Some(REPETITIONS_MIN),
            _ => None,
        };
        let [baseline_is_lower_bound, candidate_is_lower_bound] = self.are_lower_bounds;
        // A figure that is only a lower bound cannot be shown to be the smaller one.
        let is_open = if after > before { baseline_is_lower_bound } else { candidate_is_lower_bound };
        let outcome = if !is_apart || is_open || runs_needed.is_some() {
            ChangeOutcome::Inconclusive
        } else if (after > before) == metric.is_more_better() {
            ChangeOutcome::Improved
        } else {
            ChangeOutcome::Regressed
        };
        Some(MetricChange {
            metric: self.name(),
            unit: metric.unit(),
            more_is_better: metric.is_more_better(),
            baseline: before,
            candidate: after,
            change: relative(metric, before, after)?,
            low: relative(metric, before, least)?,
            high: relative(metric, before, most)?,
            baseline_is_lower_bound,
            candidate_is_lower_bound,
            runs_needed,
            outcome,
        })
    }
}

/// The change from one figure to another as a share of the first; for shares the difference.
pub(super) fn relative(metric: Metric, before: f64, after: f64) -> Option<f64> {
    match metric.unit() {
        Unit::Share => Some(after - before),
        // A baseline that never lost its leader has no outage, which counts as one millisecond.
        _ if matches!(metric, Metric::Outage(_) | Metric::LeaderOutage) => Some((after - before) / before.max(1.0)),
        // Often the baseline has none.
        Unit::Count => Some((after - before) / before.max(1.0)),
        Unit::Milliseconds | Unit::PerSecond | Unit::Bytes | Unit::Processors => (before > 0.0).then(|| after / before - 1.0),
    }
}

/// The usual metrics that every run has, and those that are `named`.
pub(super) fn measures(baseline: &Side, candidate: &Side, named: &[String]) -> Vec<Measure> {
    let runs = baseline.iter().chain(candidate).collect_vec();
    let of_whole_load = |metric: Metric| (metric, None);
    // Runs that searched for their capacity kept one rate after the other, so the figures of their whole load say nothing.
    let is_search = runs.iter().all(|run| run.figure(Metric::Capacity).is_some());
    let mut wanted = vec![of_whole_load(Metric::Capacity)];
    if !is_search {
        wanted.extend(of_load().into_iter().map(of_whole_load));
        wanted.extend(disturbed_parts(&runs).into_iter().flat_map(|fault| COSTS.map(|metric| (metric, fault))));
        let has_occurred = |metric: &Metric| runs.iter().any(|run| run.figure(*metric).is_some_and(|figure| figure.value > 0.0));
        wanted.extend(HARMS.map(Metric::Fates).into_iter().chain([Metric::ConflictShare]).filter(has_occurred).map(of_whole_load));
        wanted.extend(named.iter().filter_map(|name| metric_of(name)).map(of_whole_load));
    }
    wanted.extend(Resource::ALL.map(Metric::Members).map(of_whole_load));
    let once_each = wanted.into_iter().unique_by(|(metric, fault)| (metric.to_string(), *fault));
    once_each.filter_map(|(metric, fault)| Measure::of(metric, fault, baseline, candidate)).collect()
}

/// The rates, shares and latencies. The latency of sold orders is not among them, because it improves when slow buyers give up.
fn of_load() -> Vec<Metric> {
    let mut metrics = vec![Metric::PurchasesPerSecond, Metric::OperationsPerSecond, Metric::ShedShare, Metric::FailedShare];
    let operations = Metric::OPERATIONS.into_iter().filter(|operation| *operation != Timed::SoldPurchase);
    metrics.extend(operations.flat_map(|operation| PERCENTILES.map(|statistic| response(operation, statistic))));
    let delivery = |statistic| Metric::Latency { operation: Timed::Delivery(None), clock: Clock::Service, statistic };
    metrics.extend([Metric::KeysPerSecond, Metric::GrantsPerSecond, delivery(Statistic::P50), delivery(Statistic::P99)]);
    metrics
}

/// The whole load of runs with faults, and each of their faults if there are several and all runs have the same.
fn disturbed_parts(runs: &[&Run]) -> Vec<Option<usize>> {
    let mut plans = runs.iter().map(|run| run.result.faults.iter().map(|fault| (&fault.kind, &fault.target)).collect::<Vec<_>>());
    match plans.all_equal_value().ok().map(|plan| plan.len()) {
        Some(0) => Vec::new(),
        Some(faults @ 2..=FAULTS_MAX) => [None].into_iter().chain((0..faults).map(Some)).collect(),
        _ => vec![None],
    }
}
