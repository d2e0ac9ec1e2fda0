//! The figures that are compared, and how sure a change is: a bootstrap over runs and over blocks of intervals.
//!
//! Each resample takes as many runs of a side as it has, with repetition, and of each run as many intervals as it has, in blocks of
//! intervals that follow one another (Künsch 1989: neighbouring seconds are alike, and single ones would pretend to be independent).
//! The change is computed from both sides of the resample. The interval is what lies between the outer quantiles of all resamples, which
//! come from a constant seed. A resample cannot leave the range of the runs, so Student's t over whole runs widens the interval.

use itertools::Itertools as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use ticketcd_base::settings::fate::{Demand, Fate, FateColumn, FateMetric};
use ticketcd_base::settings::metric::{Clock, Metric, Resource, Statistic, Timed, Unit};
use ticketcd_base::settings::period::{Period, When};
use ticketcd_history::annotation::Purpose;

use super::runs::{plausible, relative};
use super::side::{Latencies, Run, Side, quantile};
use super::{ChangeOutcome, MetricChange, metric_of};
use crate::measuring::figure::Figure;
use crate::measuring::figures::{COSTS, FAULTS_MAX};
use crate::measuring::latency::tag;
use crate::measuring::series::SecondResult;

/// With this many, the outermost quantile of a comparison of ten figures is the fifth resample from the end.
pub(super) const RESAMPLES: usize = 2_000;

/// Intervals of one run, at most: a long run is compared in longer intervals.
const INTERVALS_MAX: usize = 120;

/// Intervals that a side needs before a lack of spread among them means anything.
const INTERVALS_MIN: usize = 5;

/// One figure of both sides.
pub(super) struct Measure {
    pub(super) metric: Metric,
    /// The position of the fault that it is of; none for the whole load.
    fault: Option<usize>,
    baseline: Pool,
    candidate: Pool,
    /// For each side, the value from which on its figure is only a lower bound. Latencies are in microseconds.
    bounds_from: [Option<f64>; 2],
}

impl Measure {
    pub(super) fn name(&self) -> String {
        self.fault.map_or_else(|| self.metric.to_string(), |fault| format!("{} during fault {}", self.metric, fault + 1))
    }

    /// The figure of each run, for the baseline and for the candidate.
    pub(super) fn of_runs(&self) -> [Vec<f64>; 2] {
        [&self.baseline, &self.candidate].map(|side| side.runs.iter().filter_map(|run| side.of(run.iter())).collect())
    }

    /// Whether a side has so few seconds with data that resamples may all be alike just because there is nothing else to sample.
    pub(super) fn is_thin(&self) -> bool {
        [&self.baseline, &self.candidate].iter().any(|side| side.runs.iter().map(Vec::len).sum::<usize>() < INTERVALS_MIN)
    }
}

/// What an interval of a run contributes to a figure, which is a quantile of all latencies together, or else the sum of the parts by
/// the sum of the wholes.
#[derive(Clone, Default)]
struct Interval {
    part: f64,
    whole: f64,
    latencies: Latencies,
}

impl Interval {
    fn quotient(part: f64, whole: f64) -> Self {
        Self { part, whole, latencies: Latencies::new() }
    }

    fn sum(intervals: &[Self]) -> Self {
        let (part, whole) = intervals.iter().fold((0.0, 0.0), |(part, whole), interval| (part + interval.part, whole + interval.whole));
        let counts = intervals.iter().flat_map(|interval| &interval.latencies).copied().into_grouping_map().sum();
        Self { part, whole, latencies: counts.into_iter().sorted().collect() }
    }
}

/// The quantiles of latency that are compared. The 99.9th percentile needs more operations than most runs have.
const QUANTILES: [(Statistic, f64); 3] = [(Statistic::P50, 0.5), (Statistic::P95, 0.95), (Statistic::P99, 0.99)];

/// The harms that no latency of purchases shows. They are compared if any run had them, and the other outcomes only if they are named.
const HARMS: [FateMetric; 5] = [
    FateMetric::WaitedOverBound(Demand::Fans),
    FateMetric::Cell(Demand::Fans, Fate::GaveUp, FateColumn::Count),
    FateMetric::Overtaken,
    FateMetric::ChargedAfterLeaving,
    FateMetric::Cell(Demand::Orders, Fate::SoldOut, FateColumn::WaitedOverBound),
];

/// What a figure is computed from in each second, whose length is given.
type Part = fn(&SecondResult, f64) -> Interval;

/// The figures that both sides have. One that only repeats another is left out, unless it is `named`.
///
/// Each run's stored figure decides whether it has a metric, and what its value is. Its intervals only show how much that value varies.
pub(super) fn measures(baseline: &Side, candidate: &Side, named: &[String]) -> Vec<Measure> {
    let runs = || baseline.iter().chain(candidate);
    let measure = |metric: Metric, fault: Option<usize>, quantile: f64, of: &dyn Fn(&Run, &Figure) -> Option<Vec<Interval>>| {
        let phase = fault.map_or(Period::Steady, |index| Period::Fault(When::During, index + 1));
        let intervals = |run: &Run| Some(merged(&of(run, run.result.figures.get(metric, &phase)?).filter(|all| !all.is_empty())?));
        let side = |side: &Side| Some(Pool::new(side.iter().map(intervals).collect::<Option<_>>()?, quantile));
        let bound = |run: &Run| shortest_bound(run.result.figures.get(metric, &phase)?);
        let bounds_from = [baseline, candidate].map(|side| side.iter().filter_map(bound).reduce(f64::min));
        Some(Measure { metric, fault, baseline: side(baseline)?, candidate: side(candidate)?, bounds_from })
    };
    // A run has one value of such a metric, and the runs are compared by their mean. Times are compared in microseconds.
    let once = |metric: Metric, fault: Option<usize>| {
        let scale = if metric.unit() == Unit::Milliseconds { 1e3 } else { 1.0 };
        measure(metric, fault, 0.0, &|_, figure| Some(vec![Interval::quotient(figure.value * scale, 1.0)]))
    };
    let members = Resource::ALL.into_iter().filter_map(|resource| once(Metric::Members(resource), None));
    // Runs that searched for it kept one rate after the other: figures of their whole load say nothing.
    if let Some(capacity) = once(Metric::Capacity, None) {
        return std::iter::once(capacity).chain(members).collect();
    }
    let parts: [(Metric, Part); 4] = [
        (Metric::PurchasesPerSecond, |second, length| Interval::quotient(second.sold as f64, length)),
        (Metric::OperationsPerSecond, |second, length| {
            Interval::quotient(second.sale.map_or(second.achieved, |sale| sale.succeeded_in_time) as f64, length)
        }),
        (Metric::ShedShare, |second, _| {
            let (shed, due) = second.sale.map_or((second.shed, second.offered), |sale| (sale.outcomes.shed, sale.outcomes.due()));
            Interval::quotient(shed as f64, due as f64)
        }),
        (Metric::FailedShare, |second, _| {
            // By when operations were due, so that those that failed after the load ended count, as they do in the run's own share.
            let outcomes = second.sale.map_or(second.outcomes, |sale| sale.outcomes);
            Interval::quotient(outcomes.failed() as f64, outcomes.ended() as f64)
        }),
    ];
    let mut measures =
        parts.into_iter().filter_map(|(metric, part)| measure(metric, None, 0.0, &|run, _| Some(quotients(run, part)))).collect_vec();
    for operation in Metric::OPERATIONS {
        let tag = tag(operation, Clock::Response);
        let interval = |latencies: &Latencies| Interval { latencies: latencies.clone(), ..Interval::default() };
        let latencies = |run: &Run, _: &Figure| Some(run.latency.get(&tag)?.values().map(interval).collect());
        if operation == Timed::SoldPurchase && !names_sales(named) && runs().all(has_sold_all) {
            continue;
        }
        for (statistic, quantile) in QUANTILES {
            measures.extend(measure(Metric::Latency { operation, clock: Clock::Response, statistic }, None, quantile, &latencies));
        }
    }
    let delivery = |statistic| Metric::Latency { operation: Timed::Delivery(None), clock: Clock::Service, statistic };
    let per_run = [Metric::KeysPerSecond, Metric::GrantsPerSecond, delivery(Statistic::P50), delivery(Statistic::P99)];
    measures.extend(per_run.into_iter().filter_map(|metric| once(metric, None)));
    // An outage that was measured without the probe is only an upper bound, which says nothing about a change.
    let is_measured = |metric: &Metric| !runs().filter_map(|run| run.figure(*metric)).any(Figure::is_upper_bound);
    for fault in disturbed_parts(&runs().collect::<Vec<_>>()) {
        measures.extend(COSTS.into_iter().filter(is_measured).filter_map(|metric| once(metric, fault)));
    }
    let is_of_interest = |metric: &Metric| {
        let has_occurred = runs().any(|run| run.figure(*metric).is_some_and(|figure| figure.value > 0.0));
        named.contains(&metric.to_string()) || HARMS.map(Metric::Fates).contains(metric) && has_occurred
    };
    measures.extend(FateMetric::all().map(Metric::Fates).filter(is_of_interest).filter_map(|metric| once(metric, None)));
    measures.extend(members);
    measures
}

fn names_sales(named: &[String]) -> bool {
    named.iter().any(|name| matches!(metric_of(name), Some(Metric::Latency { operation: Timed::SoldPurchase, .. })))
}

/// Whether every timed purchase was sold. If so, `purchase.sold` would only repeat `purchase`.
fn has_sold_all(run: &Run) -> bool {
    let latencies = |operation| run.latency.get(&tag(operation, Clock::Response));
    latencies(Timed::All(Purpose::Purchase)) == latencies(Timed::SoldPurchase)
}

/// The value from which on a figure is only a lower bound. The latencies of several runs are pooled, so a run's shortest lower bound
/// counts even if its own percentile is below it. It is in microseconds.
fn shortest_bound(figure: &Figure) -> Option<f64> {
    let of_latency = figure.unmeasured().shortest_bound_ms.map(|ms| (ms * 1e3).round());
    of_latency.or(figure.is_open_ended().then_some(0.0))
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

fn quotients(run: &Run, part: Part) -> Vec<Interval> {
    let with_stock = run.result.series.iter().filter(|second| second.sale.is_none_or(|sale| sale.seconds > 0.0));
    with_stock.map(|second| part(second, second.sale.map_or(second.length_seconds, |sale| sale.seconds))).collect()
}

/// The same in at most [`INTERVALS_MAX`] intervals, each of several that follow one another.
fn merged(seconds: &[Interval]) -> Vec<Interval> {
    let together = seconds.len().div_ceil(INTERVALS_MAX).max(1);
    seconds.chunks(together).map(Interval::sum).collect()
}

/// The change of a figure with its interval. `None` when a side has no such figure.
pub(super) fn change(measure: &Measure, level: f64, resamples: usize) -> Option<MetricChange> {
    let Measure { metric, baseline, candidate, bounds_from, .. } = measure;
    let unit = metric.unit();
    let change = |before, after| relative(*metric, before, after);
    let (before, after) = (baseline.figure()?, candidate.figure()?);
    let mut random = ChaCha8Rng::seed_from_u64(1);
    // With one figure on each side, all resamples are the same.
    let resamples = if [baseline, candidate].iter().all(|side| side.runs.iter().flatten().count() == 1) { 1 } else { resamples };
    let changes = (0..resamples).filter_map(|_| change(baseline.resample(&mut random)?, candidate.resample(&mut random)?));
    let changes: Vec<f64> = changes.sorted_by(f64::total_cmp).collect();
    let quantile = |share: f64| changes.get((share * (changes.len().saturating_sub(1)) as f64).round() as usize).copied();
    let tail = (1.0 - level) / 2.0;
    let [least, most] = plausible(after, &measure.of_runs(), tail, unit != Unit::Share).unwrap_or([after; 2]);
    let scale = if unit == Unit::Milliseconds { 1e-3 } else { 1.0 };
    Some(MetricChange {
        metric: measure.name(),
        unit,
        more_is_better: metric.is_more_better(),
        baseline: before * scale,
        candidate: after * scale,
        change: change(before, after)?,
        low: quantile(tail)?.min(change(before, least)?),
        high: quantile(1.0 - tail)?.max(change(before, most)?),
        baseline_is_lower_bound: bounds_from[0].is_some_and(|shortest| shortest <= before),
        candidate_is_lower_bound: bounds_from[1].is_some_and(|shortest| shortest <= after),
        runs_needed: None,
        outcome: ChangeOutcome::Inconclusive,
    })
}

/// The runs of one side, ready to be sampled from.
struct Pool {
    /// Their intervals name latencies by their position in the list of all.
    runs: Vec<Vec<Interval>>,
    quantile: f64,
    /// All latencies of the side, ascending.
    latencies: Vec<u64>,
}

impl Pool {
    fn new(mut runs: Vec<Vec<Interval>>, quantile: f64) -> Self {
        let counts = runs.iter().flatten().flat_map(|interval| &interval.latencies);
        let latencies: Vec<u64> = counts.map(|(latency, _)| *latency).sorted_unstable().dedup().collect();
        for (latency, _) in runs.iter_mut().flatten().flat_map(|interval| &mut interval.latencies) {
            *latency = latencies.partition_point(|known| known < latency) as u64;
        }
        Self { runs, quantile, latencies }
    }

    fn figure(&self) -> Option<f64> {
        self.of(self.runs.iter().flatten())
    }

    fn resample(&self, random: &mut ChaCha8Rng) -> Option<f64> {
        let mut sampled = Vec::new();
        for _ in &self.runs {
            let run = self.runs.get(random.random_range(0..self.runs.len()))?;
            // Neighbours are alike, but several blocks are needed for the spread to show.
            for block in run.chunks((run.len() as f64).cbrt().ceil().max(1.0) as usize) {
                // Blocks continue at the beginning, so that every interval is sampled equally often.
                sampled.extend(run.iter().cycle().skip(random.random_range(0..run.len())).take(block.len()));
            }
        }
        self.of(sampled.into_iter())
    }

    fn of<'pool>(&self, intervals: impl Iterator<Item = &'pool Interval>) -> Option<f64> {
        let mut counts: Latencies = self.latencies.iter().map(|latency| (*latency, 0)).collect();
        let (mut part, mut whole) = (0.0, 0.0);
        for interval in intervals {
            part += interval.part;
            whole += interval.whole;
            for (position, count) in &interval.latencies {
                counts.get_mut(*position as usize)?.1 += count;
            }
        }
        quantile(&counts, self.quantile).or((whole > 0.0).then(|| part / whole))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A figure of one run on each side.
    fn measure(metric: &str, baseline: Vec<Interval>, candidate: Vec<Interval>) -> Measure {
        Measure {
            metric: metric.parse().unwrap(),
            fault: None,
            baseline: Pool::new(vec![baseline], 0.5),
            candidate: Pool::new(vec![candidate], 0.5),
            bounds_from: [None; 2],
        }
    }

    /// A number of seconds that have roughly the same count.
    fn rates(count: f64) -> Vec<Interval> {
        (0..20).map(|second| Interval::quotient(count + f64::from(second % 3), 1.0)).collect()
    }

    fn latencies(microseconds: u64) -> Vec<Interval> {
        let latencies = (0..20).map(|second| vec![(microseconds + second % 4, 50), (10 * microseconds, 1)]);
        latencies.map(|latencies| Interval { latencies, ..Interval::default() }).collect()
    }

    #[test]
    fn a_change_lies_within_its_interval() {
        let change = change(&measure("purchases_per_second", rates(100.0), rates(50.0)), 0.95, RESAMPLES).unwrap();
        assert!((change.change + 0.5).abs() < 0.01, "{change:?}");
        assert!(change.low <= change.change && change.change <= change.high && change.high < -0.4, "{change:?}");
    }

    #[test]
    fn three_runs_that_happen_to_lie_above_three_others_are_no_change() {
        let side = |rates: [f64; 3]| Pool::new(rates.map(|rate| vec![Interval::quotient(rate, 1.0); 10]).into(), 0.5);
        let sides = Measure {
            baseline: side([100.0, 104.0, 108.0]),
            candidate: side([110.0, 115.0, 120.0]),
            ..measure("purchases_per_second", vec![], vec![])
        };
        let change = change(&sides, 0.995, RESAMPLES).unwrap();
        assert!(change.low < 0.0 && change.high > change.change, "{change:?}");
    }

    #[test]
    fn the_same_runs_do_not_differ() {
        for measure in [
            measure("purchases_per_second", rates(100.0), rates(100.0)),
            measure("purchase.response.p50", latencies(2_000), latencies(2_000)),
        ] {
            let change = change(&measure, 0.95, RESAMPLES).unwrap();
            assert!(change.change == 0.0 && change.low <= 0.0 && change.high >= 0.0, "{change:?}");
        }
    }

    #[test]
    fn quantiles_are_of_all_latencies_together_in_milliseconds() {
        let change = change(&measure("purchase.response.p50", latencies(2_000), latencies(22_000)), 0.95, RESAMPLES).unwrap();
        assert!((change.baseline - 2.0).abs() < 0.01 && (change.candidate - 22.0).abs() < 0.01, "{change:?}");
        assert!(change.low > 9.0, "{change:?}");
    }

    #[test]
    fn without_a_baseline_there_is_no_change() {
        assert!(change(&measure("purchases_per_second", rates(0.0), Vec::new()), 0.95, RESAMPLES).is_none());
        let shares = |share| vec![Interval::quotient(share, 1.0); 5];
        let change = change(&measure("shed_share", shares(0.0), shares(0.25)), 0.95, RESAMPLES).unwrap();
        assert_eq!((change.change, change.low, change.high), (0.25, 0.25, 0.25));
    }

    #[test]
    fn a_long_run_is_merged_without_losing_any_count() {
        let seconds: Vec<Interval> = (0..1_000).map(|second| Interval::quotient(f64::from(second), 1.0)).collect();
        let merged = merged(&seconds);
        assert!(merged.len() <= INTERVALS_MAX);
        let Interval { part, whole, .. } = Interval::sum(&merged);
        assert_eq!((part, whole), (499_500.0, 1_000.0));
    }
}
