//! Latency on both clocks: service time from when a request was sent, response time from when it was meant to be sent, so
//! that a stall delays, and is seen to delay, everything that was due meanwhile (no coordinated omission).

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io::Write;
use std::time::{Duration, SystemTime};

use hdrhistogram::Histogram;
use hdrhistogram::serialization::V2DeflateSerializer;
use hdrhistogram::serialization::interval_log::{IntervalLogWriterBuilder, Tag};
use itertools::Itertools as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::metric::Metric;
use ticketcd_base::settings::period::Period;
use ticketcd_history::annotation::Purpose;

use crate::measuring::distribution::{Distribution, Unmeasured, percentile_ms};
use crate::measuring::figure::Figure;
use crate::measuring::intervals::Intervals;
use crate::measuring::ramp_up::{counted_at, rated_at};
use crate::measuring::spool::Spool;
use crate::measuring::windows::Window;

pub use ticketcd_base::settings::metric::{Clock, Statistic, Timed};

pub use crate::measuring::operations::Sample;

/// Percentiles of one kind of operation in one window on one clock, in milliseconds. Rejected operations are left out, because a quick
/// refusal does not make a cluster fast. So are sold-out responses, and the load after a sell-out. Operations that timed out, were shed or
/// did not finish count with their lower bounds.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LatencyLine {
    /// What was timed: `purchase`, `purchase.sold`, `search`, …
    pub operation: Timed,
    /// `steady` is the whole counted load; then `before fault 1`, `during fault 1`, `after fault 1`, …
    pub phase: Period,
    /// Which clock.
    pub clock: Clock,
    /// Operations that have a latency or a lower bound of it.
    pub count: u64,
    /// Operations per second that succeeded.
    pub per_second: f64,
    /// Of these, orders sold a second.
    pub sold_per_second: f64,
    /// Median.
    pub p50_ms: f64,
    /// 90th percentile.
    pub p90_ms: f64,
    /// 95th percentile.
    pub p95_ms: f64,
    /// 99th percentile.
    pub p99_ms: f64,
    /// 99.9th percentile.
    pub p999_ms: f64,
    /// The longest.
    pub max_ms: f64,
    /// The mean.
    pub mean_ms: f64,
    /// The standard deviation.
    pub stddev_ms: f64,
    /// The percentiles of this line that were computed from too few operations, and may be too low by any amount.
    pub too_few_for: Vec<Statistic>,
    /// The statistics of this line that depend on a lower bound: their true values may be any amount higher.
    pub at_least: Vec<Statistic>,
    /// The operations whose latency was not measured.
    pub unmeasured: Unmeasured,
}

impl LatencyLine {
    pub fn figure(&self, statistic: Statistic) -> Figure {
        let ms = match statistic {
            Statistic::P50 => self.p50_ms,
            Statistic::P90 => self.p90_ms,
            Statistic::P95 => self.p95_ms,
            Statistic::P99 => self.p99_ms,
            Statistic::P999 => self.p999_ms,
            Statistic::Max => self.max_ms,
            Statistic::Mean => self.mean_ms,
            Statistic::Stddev => self.stddev_ms,
        };
        Figure { is_uncertain: self.too_few_for.contains(&statistic), ..Figure::milliseconds(ms).based_on(self.count) }
            .at_least_if(self.at_least.contains(&statistic))
    }
}

const CLOCKS: [Clock; 2] = [Clock::Response, Clock::Service];

/// The histograms of one window, for each kind of operation.
pub(crate) struct Histograms<'window> {
    window: &'window Window,
    by_purpose: BTreeMap<Purpose, Tally>,
    sold_purchases: Tally,
}

struct Tally {
    /// In the order of [`CLOCKS`].
    latencies: [Distribution; 2],
    due: u64,
    has_sales: bool,
    /// What counts in the rates.
    succeeded: u64,
    sold: u64,
}

impl Default for Tally {
    fn default() -> Self {
        Self { latencies: CLOCKS.map(Distribution::new), due: 0, has_sales: false, succeeded: 0, sold: 0 }
    }
}

impl Tally {
    fn add(&mut self, sample: &Sample, window: &Window) {
        if sample.counts_in(window) {
            self.due += 1;
            self.has_sales |= sample.sold;
            self.latencies.iter_mut().for_each(|latencies| latencies.add(sample));
        }
        if rated_at(sample, window).is_some() {
            self.succeeded += 1;
            self.sold += u64::from(sample.sold);
        }
    }
}

impl<'window> Histograms<'window> {
    pub(crate) fn new(window: &'window Window) -> Self {
        Self { window, by_purpose: BTreeMap::new(), sold_purchases: Tally::default() }
    }

    fn of(samples: &Spool<Sample>, window: &'window Window) -> Self {
        let mut histograms = Self::new(window);
        samples.range(window.due()).for_each(|sample| histograms.add(&sample));
        histograms
    }

    pub(crate) fn add(&mut self, sample: &Sample) {
        self.by_purpose.entry(sample.purpose).or_default().add(sample, self.window);
        if sample.is_of(Timed::SoldPurchase) {
            self.sold_purchases.add(sample, self.window);
        }
    }

    fn tally(&self, operation: Timed) -> Option<&Tally> {
        match operation {
            Timed::All(purpose) => self.by_purpose.get(&purpose),
            Timed::SoldPurchase => Some(&self.sold_purchases),
            Timed::Delivery(_) => None,
        }
    }

    /// The operations that have any latency, on each clock.
    fn timed(&self, operations: &[Timed]) -> impl Iterator<Item = (Timed, Clock, &Tally, &Distribution)> {
        let tallies = operations.iter().filter_map(|operation| Some((*operation, self.tally(*operation)?)));
        let all = tallies.flat_map(|(operation, tally)| {
            CLOCKS.into_iter().zip(&tally.latencies).map(move |(clock, latencies)| (operation, clock, tally, latencies))
        });
        all.filter(|(.., latencies)| latencies.count() > 0)
    }

    /// The kinds of operation that were due, in the order of the metrics.
    pub(crate) fn operations(&self) -> Vec<Timed> {
        let was_due = |operation: &Timed| self.tally(*operation).is_some_and(|tally| tally.due > 0);
        possible_operations(self.sold_purchases.has_sales).filter(was_due).collect()
    }

    pub(crate) fn lines(&self, operations: &[Timed]) -> Vec<LatencyLine> {
        let lines = self.timed(operations).map(|(operation, clock, tally, latencies)| {
            // The other orders of this line were cut short, and are no sales.
            let succeeded = if operation == Timed::SoldPurchase { tally.sold } else { tally.succeeded };
            let seconds = if operation.is_housekeeping() { self.window.seconds() } else { self.window.until_sold_out().seconds() };
            let [per_second, sold_per_second] = [succeeded, tally.sold].map(|operations| per_second(operations, seconds));
            LatencyLine { per_second, sold_per_second, ..summarize(operation, &self.window.name, clock, latencies) }
        });
        lines.collect()
    }

    fn spectra(&self, operations: &[Timed]) -> impl Iterator<Item = PercentileDistribution> {
        self.timed(operations).filter(|(operation, ..)| matches!(operation, Timed::All(_))).map(|(operation, clock, _, latencies)| {
            let (phase, count) = (self.window.name.clone(), latencies.count());
            PercentileDistribution { operation, phase, clock, count, points: points(&latencies.histogram) }
        })
    }
}

/// Orders that were cut short are listed as sold purchases only if there were sales at all.
fn possible_operations(has_sales: bool) -> impl Iterator<Item = Timed> {
    Metric::OPERATIONS.into_iter().filter(move |operation| has_sales || *operation != Timed::SoldPurchase)
}

/// Which operation is the most important one, and comes first.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Order {
    OfMetrics,
    /// For a user's program: the one that it sent most often.
    ByFrequency,
}

/// All latency of a run: a line for every operation, window and clock that saw any. Beside them the spectra: of the first window every
/// kind of operation on both clocks, and of the other windows the first kind of operation as its buyers saw it. The first window must
/// include the others.
pub(crate) fn measure(samples: &Spool<Sample>, windows: &[Window], order: Order) -> (Vec<LatencyLine>, Vec<PercentileDistribution>) {
    let mut windows = windows.iter().map(|window| Histograms::of(samples, window));
    let Some(whole) = windows.next() else { return Default::default() };
    let mut operations = whole.operations();
    if order == Order::ByFrequency {
        operations.sort_by_key(|operation| (operation.is_housekeeping(), Reverse(whole.tally(*operation).map(|tally| tally.due))));
    }
    let (mut lines, mut spectra) = (whole.lines(&operations), whole.spectra(&operations).collect_vec());
    for part in windows {
        lines.extend(part.lines(&operations));
        spectra.extend(part.spectra(operations.get(..1).unwrap_or_default()).filter(|spectrum| spectrum.clock == Clock::Response));
    }
    (lines, spectra)
}

pub(crate) fn line_of<'lines>(lines: &'lines [LatencyLine], operation: Timed, phase: &Period, clock: Clock) -> Option<&'lines LatencyLine> {
    lines.iter().find(|line| line.operation == operation && line.phase == *phase && line.clock == clock)
}

/// The rate at which locks were granted, if the waits for them were timed.
pub(crate) fn grants_per_second(lines: &[LatencyLine], phase: &Period) -> Option<f64> {
    line_of(lines, Timed::All(Purpose::Acquire), phase, Clock::Response).map(|line| line.per_second)
}

/// The latency of the most important operation of the load in one phase, on one clock: of purchases, where there are any.
pub(crate) fn main_line<'lines>(lines: &'lines [LatencyLine], phase: &Period, clock: Clock) -> Option<&'lines LatencyLine> {
    lines.iter().find(|line| line.phase == *phase && line.clock == clock && is_load(line.operation))
}

/// Whether the operation is part of the load, and not housekeeping, a watch delivery or a subset of another operation.
pub(crate) fn is_load(operation: Timed) -> bool {
    matches!(operation, Timed::All(_)) && !operation.is_housekeeping()
}

/// How many successes of the load count in the rate of a window.
pub(crate) fn rated_in(samples: &Spool<Sample>, window: &Window) -> u64 {
    samples.range(window.due()).filter(|sample| sample.is_load() && rated_at(sample, window).is_some()).count() as u64
}

/// How many operations of the load succeeded in a window, sold-out responses included, and how many of them were sales.
pub(crate) fn succeeded_in(samples: &Spool<Sample>, window: &Window) -> (u64, u64) {
    let succeeded = samples.range(window.due()).filter(|sample| sample.is_load() && counted_at(sample, window).is_some());
    succeeded.fold((0, 0), |(all, sold), sample| (all + 1, sold + u64::from(sample.sold)))
}

/// A run that was cut short can have an empty window, and JSON cannot hold an infinite rate.
pub(crate) fn per_second(count: u64, seconds: f64) -> f64 {
    if seconds > 0.0 { count as f64 / seconds } else { 0.0 }
}

/// The latencies of one kind of operation in one window on one clock, as far into the tail as there are operations.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Spectrum")]
pub struct PercentileDistribution {
    /// What was timed.
    pub operation: Timed,
    /// `steady`, `before fault 1`, …
    pub phase: Period,
    /// Which clock.
    pub clock: Clock,
    /// Operations.
    pub count: u64,
    /// Percentiles in ascending order: 0, 10, …, 90, 91, …, 99, 99.1, … as far as an operation lies beyond, then 100.
    pub points: Vec<PercentilePoint>,
}

/// A percentile of a spectrum.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "SpectrumPoint")]
pub struct PercentilePoint {
    /// Which, from 0 to 100.
    pub percentile: f64,
    /// The latency that so many operations did not exceed, milliseconds.
    pub ms: f64,
}

fn points(histogram: &Histogram<u64>) -> Vec<PercentilePoint> {
    // What lies beyond a percentile, in millionths of millionths, from a whole down by tenths of each power of ten.
    const WHOLE: u64 = 1_000_000_000_000;
    let powers = std::iter::successors(Some(WHOLE), |power| (*power > 10).then_some(power / 10));
    let beyond = powers.flat_map(|power| (2..=10).rev().map(move |tenths| power / 10 * tenths));
    let reached = beyond.take_while(|beyond| u128::from(*beyond) * u128::from(histogram.len()) >= u128::from(WHOLE));
    let point =
        |below: f64| PercentilePoint { percentile: below / (WHOLE / 100) as f64, ms: percentile_ms(histogram, below / WHOLE as f64) };
    let longest = PercentilePoint { percentile: 100.0, ms: histogram.max() as f64 / 1e3 };
    reached.map(|beyond| point((WHOLE - beyond) as f64)).chain([longest]).collect()
}

pub(crate) fn clock_name(clock: Clock) -> &'static str {
    match clock {
        Clock::Response => "response",
        Clock::Service => "service",
    }
}

/// A tag of the interval log, which is also the beginning of the names of its metrics: `purchase.response`.
pub(crate) fn tag(operation: Timed, clock: Clock) -> String {
    format!("{}.{}", operation.name(), clock_name(clock))
}

/// Writes the histograms of each interval of the counted load as an HDR interval log, tagged `operation.clock`, in microseconds. An
/// operation belongs to the interval in which it was due, and lower bounds are included as in the latency lines.
/// Histograms are compressed, because HdrHistogram's own tools read no others.
pub(crate) fn write_log(mut output: impl Write, samples: &Spool<Sample>, load: Option<&Window>, has_sales: bool) -> std::io::Result<()> {
    let mut serializer = V2DeflateSerializer::new();
    let mut log = IntervalLogWriterBuilder::new()
        .add_comment("microseconds; a tag is operation.clock; times count from the start of the steady phase")
        .with_base_time(SystemTime::UNIX_EPOCH)
        .begin_log_with(&mut output, &mut serializer)?;
    let Some(load) = load else { return Ok(()) };
    let operations = possible_operations(has_sales).collect_vec();
    for interval in Intervals::of(load).all() {
        let window = Window { from: interval.moments.start, until: interval.moments.end, sold_out: load.sold_out, ..Window::default() };
        let (start, length) = (Duration::from_secs(interval.second), Duration::from_nanos(interval.length));
        for (operation, clock, _, latencies) in Histograms::of(samples, &window).timed(&operations) {
            log.write_histogram(&latencies.histogram, start, length, Tag::new(&tag(operation, clock)))
                .map_err(|error| std::io::Error::other(format!("{error:?}")))?;
        }
    }
    Ok(())
}

/// The line of latencies that were all measured, without its rates.
pub(crate) fn line(operation: Timed, phase: &Period, clock: Clock, histogram: &Histogram<u64>) -> LatencyLine {
    summarize(operation, phase, clock, &Distribution::exact(clock, histogram.clone()))
}

fn summarize(operation: Timed, phase: &Period, clock: Clock, distribution: &Distribution) -> LatencyLine {
    let [p50_ms, p90_ms, p95_ms, p99_ms, p999_ms, max_ms, mean_ms, stddev_ms] =
        Statistic::ALL.map(|statistic| distribution.at_least(statistic));
    let count = distribution.count();
    LatencyLine {
        operation,
        phase: phase.clone(),
        clock,
        count,
        per_second: 0.0,
        sold_per_second: 0.0,
        p50_ms,
        p90_ms,
        p95_ms,
        p99_ms,
        p999_ms,
        max_ms,
        mean_ms,
        stddev_ms,
        too_few_for: Statistic::PERCENTILES.into_iter().filter(|statistic| count < statistic.operations_min()).collect(),
        at_least: Statistic::ALL.into_iter().filter(|statistic| distribution.is_lower_bound(*statistic)).collect(),
        unmeasured: distribution.unmeasured,
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_history::Nanos;

    use super::*;

    fn measure(samples: &[Sample], windows: &[Window]) -> (Vec<LatencyLine>, Vec<PercentileDistribution>) {
        super::measure(&samples.iter().copied().collect(), windows, Order::OfMetrics)
    }

    #[test]
    fn an_operation_that_takes_days_is_not_cut_off() {
        let (lines, _) = measure(&[Sample::new(Purpose::Lock, 0, 0, 200_000 * 1_000_000_000, false)], &[measured()]);
        assert!((2e8..2.002e8).contains(&lines[0].max_ms), "{lines:?}");
    }

    fn measured() -> Window {
        Window { name: "steady".into(), from: 0, until: 1_000_000_000, ..Window::default() }
    }

    #[test]
    fn an_operation_that_started_late_is_slow_on_the_response_clock_only() {
        let samples = [Sample::new(Purpose::Purchase, 1_000_000, 9_000_000, 10_000_000, true)];
        let (lines, _) = measure(&samples, &[measured()]);
        let of = |clock| lines.iter().find(|line| line.clock == clock).unwrap();
        assert_eq!(of(Clock::Service).max_ms, 1.0);
        assert!((of(Clock::Response).max_ms - 9.0).abs() < 0.01);
        assert_eq!(of(Clock::Response).sold_per_second, 1.0);
    }

    #[test]
    fn a_spectrum_reaches_as_far_into_the_tail_as_there_are_operations() {
        let purchase = |ms: Nanos| Sample::new(Purpose::Purchase, 0, 0, ms * 1_000_000, true);
        let samples: Vec<Sample> = (1..=1_000).map(purchase).collect();
        let (_, distributions) = measure(&samples, &[measured(), Window { name: "before fault 1".into(), ..measured() }]);
        let which: Vec<_> = distributions.iter().map(|distribution| (distribution.phase.clone(), distribution.clock)).collect();
        assert_eq!(
            which,
            [(Period::Steady, Clock::Response), (Period::Steady, Clock::Service), ("before fault 1".into(), Clock::Response)]
        );
        let points = &distributions[0].points;
        let percentiles: Vec<f64> = points.iter().map(|point| point.percentile).collect();
        assert_eq!(percentiles[..3], [0.0, 10.0, 20.0]);
        assert_eq!(percentiles[percentiles.len() - 3..], [99.8, 99.9, 100.0]);
        let at = |percentile: f64| points.iter().find(|point| point.percentile == percentile).unwrap().ms;
        assert!((at(50.0) - 500.0).abs() < 2.0 && (at(99.9) - 999.0).abs() < 2.0 && (at(100.0) - 1_000.0).abs() < 2.0, "{points:?}");
        assert!(points.is_sorted_by(|one, next| one.percentile < next.percentile && one.ms <= next.ms));
    }

    #[test]
    fn operations_belong_to_the_window_they_were_due_in() {
        let samples = [Sample::new(Purpose::Search, 2_000_000_000, 2_000_000_000, 2_000_100_000, false)];
        assert!(measure(&samples, &[Window { name: "before fault 1".into(), ..measured() }]).0.is_empty());
    }

    #[test]
    fn the_log_can_be_read_back() {
        use hdrhistogram::serialization::interval_log::{IntervalLogIterator, LogEntry};
        let purchase = |due| Sample::new(Purpose::Purchase, due, due, due + 5_000_000, true);
        let samples = [purchase(2_100_000_000), purchase(0), purchase(1), Sample::new(Purpose::Search, 3, 3, 4, false)];
        let mut log = Vec::new();
        let load = Window { until: 2_500_000_000, ..measured() };
        write_log(&mut log, &Spool::from_iter(samples), Some(&load), true).unwrap();
        let intervals: Vec<_> = IntervalLogIterator::new(&log)
            .filter_map(|entry| match entry {
                Ok(LogEntry::Interval(interval)) => Some((
                    interval.start_timestamp().as_millis(),
                    interval.duration().as_millis(),
                    interval.tag().map(|tag| tag.as_str().to_owned()).unwrap_or_default(),
                )),
                _ => None,
            })
            .collect();
        let expected = [
            (0, 1_000, "purchase.response"),
            (0, 1_000, "purchase.service"),
            (0, 1_000, "purchase.sold.response"),
            (0, 1_000, "purchase.sold.service"),
            (0, 1_000, "search.response"),
            (0, 1_000, "search.service"),
            (2_000, 500, "purchase.response"),
            (2_000, 500, "purchase.service"),
            (2_000, 500, "purchase.sold.response"),
            (2_000, 500, "purchase.sold.service"),
        ];
        assert_eq!(intervals, expected.map(|(start, length, tag)| (start, length, tag.to_owned())));
    }
}
