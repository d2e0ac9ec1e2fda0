//! Latency on both clocks: service time from when a request was sent, response time from when it was meant to be sent, so
//! that a stall delays, and is seen to delay, everything that was due meanwhile (no coordinated omission).

use std::io::Write;
use std::time::{Duration, SystemTime};

use hdrhistogram::Histogram;
use hdrhistogram::serialization::V2DeflateSerializer;
use hdrhistogram::serialization::interval_log::{IntervalLogWriterBuilder, Tag};
use itertools::Itertools as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::metric::Metric;
use ticketcd_history::Nanos;

use crate::measuring::distribution::{Distribution, Unmeasured, percentile_ms};
use crate::measuring::figure::Figure;
use crate::measuring::ramp_up::counted_at;
use crate::measuring::windows::{SECOND, Window};

pub use ticketcd_base::settings::metric::{Clock, Statistic, Timed};

pub(crate) use crate::measuring::distribution::empty_histogram;
pub use crate::measuring::operations::Sample;

/// Percentiles of one kind of operation in one window on one clock, in milliseconds. Rejected operations are left out, because a quick
/// refusal does not make a cluster fast. Operations that timed out, were shed or did not finish count with their lower bounds.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LatencyLine {
    /// What was timed: `purchase`, `purchase.sold`, `search`, …
    pub operation: Timed,
    /// `steady` is the whole counted load; then `before fault 1`, `during fault 1`, `after fault 1`, …
    pub phase: String,
    /// Which clock.
    pub clock: Clock,
    /// Operations that have a latency or a lower bound of it.
    pub count: u64,
    /// Operations per second that succeeded.
    #[serde(default)]
    pub per_second: f64,
    /// Of these, orders sold a second.
    pub sold_per_second: f64,
    /// Median.
    pub p50_ms: f64,
    /// 90th percentile.
    pub p90_ms: f64,
    /// 95th percentile.
    #[serde(default)]
    pub p95_ms: f64,
    /// 99th percentile.
    pub p99_ms: f64,
    /// 99.9th percentile.
    pub p999_ms: f64,
    /// The longest.
    pub max_ms: f64,
    /// The mean.
    #[serde(default)]
    pub mean_ms: f64,
    /// The standard deviation.
    #[serde(default)]
    pub stddev_ms: f64,
    /// The percentiles of this line that were computed from too few operations, and may be too low by any amount.
    #[serde(default)]
    pub too_few_for: Vec<Statistic>,
    /// The statistics of this line that depend on a lower bound: their true values may be any amount higher.
    #[serde(default)]
    pub at_least: Vec<Statistic>,
    /// The operations whose latency was not measured.
    #[serde(default)]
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

/// All latency of a run: a line for every operation, window and clock that saw any. Beside them the spectra: of the first window every
/// kind of operation on both clocks, and of the other windows the first kind of operation as its buyers saw it.
pub fn measure(samples: &[Sample], windows: &[Window]) -> (Vec<LatencyLine>, Vec<PercentileDistribution>) {
    measure_in_order(samples, windows, &operations(samples))
}

/// The same for a user's program: its most important operation is the one that it sent most often.
pub(crate) fn measure_by_frequency(samples: &[Sample], windows: &[Window]) -> (Vec<LatencyLine>, Vec<PercentileDistribution>) {
    let mut operations = operations(samples);
    operations.sort_by_cached_key(|operation| {
        (operation.is_housekeeping(), std::cmp::Reverse(samples.iter().filter(|sample| sample.is_of(*operation)).count()))
    });
    measure_in_order(samples, windows, &operations)
}

fn measure_in_order(samples: &[Sample], windows: &[Window], operations: &[Timed]) -> (Vec<LatencyLine>, Vec<PercentileDistribution>) {
    let (mut lines, mut distributions) = (Vec::new(), Vec::new());
    for (index, window) in windows.iter().enumerate() {
        for operation in operations.iter().copied() {
            let within: Vec<&Sample> = due_in(samples, window).filter(|sample| sample.is_of(operation)).collect();
            if within.is_empty() {
                continue;
            }
            let (succeeded, sold) = succeeded_in(samples.iter().filter(|sample| sample.is_of(operation)), window);
            // The other orders of this line were cut short, and are no sales.
            let succeeded = if operation == Timed::SoldPurchase { sold } else { succeeded };
            let [per_second, sold_per_second] = [succeeded, sold].map(|operations| per_second(operations, window));
            for clock in [Clock::Response, Clock::Service] {
                let distribution = Distribution::collect(within.iter().copied(), clock);
                let histogram = &distribution.histogram;
                if histogram.is_empty() {
                    continue;
                }
                lines.push(LatencyLine { per_second, sold_per_second, ..summarize(operation, &window.name, clock, &distribution) });
                let is_drawn = matches!(operation, Timed::All(_)) && (index == 0 || operations.first() == Some(&operation));
                if is_drawn && (index == 0 || clock == Clock::Response) {
                    let (phase, count) = (window.name.clone(), histogram.len());
                    distributions.push(PercentileDistribution { operation, phase, clock, count, points: points(histogram) });
                }
            }
        }
    }
    (lines, distributions)
}

pub(crate) fn line_of<'lines>(lines: &'lines [LatencyLine], operation: Timed, phase: &str, clock: Clock) -> Option<&'lines LatencyLine> {
    lines.iter().find(|line| line.operation == operation && line.phase == phase && line.clock == clock)
}

/// The latency of the most important operation of the load in one phase, on one clock: of purchases, where there are any.
pub(crate) fn main_line<'lines>(lines: &'lines [LatencyLine], phase: &str, clock: Clock) -> Option<&'lines LatencyLine> {
    lines.iter().find(|line| line.phase == phase && line.clock == clock && is_load(line.operation))
}

/// Whether the operation is part of the load, and not housekeeping, a watch delivery or a subset of another operation.
pub(crate) fn is_load(operation: Timed) -> bool {
    matches!(operation, Timed::All(_)) && !operation.is_housekeeping()
}

/// The operations that were due in a window. The whole load has all of them, even those that began while it was being stopped.
pub(crate) fn due_in<'a>(samples: &'a [Sample], window: &'a Window) -> impl Iterator<Item = &'a Sample> {
    let is_whole_load = window.name == "steady";
    samples.iter().filter(move |sample| is_whole_load || window.contains(sample.due))
}

/// How many successes count in a window, and how many of them were sales. Every rate counts these.
pub(crate) fn succeeded_in<'a>(samples: impl Iterator<Item = &'a Sample>, window: &Window) -> (u64, u64) {
    let succeeded = samples.filter(|sample| counted_at(sample, window).is_some());
    succeeded.fold((0, 0), |(all, sold), sample| (all + 1, sold + u64::from(sample.sold)))
}

pub(crate) fn per_second(operations: u64, window: &Window) -> f64 {
    if window.until > window.from { operations as f64 / window.seconds() } else { 0.0 }
}

/// The measurement window divided into seconds. A remainder of less than half a second joins the second before it: the few operations
/// of such a sliver would look like a collapse.
#[derive(Clone, Copy)]
pub(crate) struct Seconds {
    from: Nanos,
    until: Nanos,
    pub(crate) count: u64,
}

impl Seconds {
    pub(crate) fn new(load: &Window) -> Self {
        let length = load.until - load.from;
        Self { from: load.from, until: load.until, count: (length.saturating_add(SECOND / 2) / SECOND).max(u64::from(length > 0)) }
    }

    /// The second of a moment. Whatever is later than the window belongs to its last second.
    pub(crate) fn index(self, at: Nanos) -> u64 {
        (at.saturating_sub(self.from) / SECOND).min(self.count.saturating_sub(1))
    }

    pub(crate) fn length(self, index: u64) -> Nanos {
        if index + 1 < self.count { SECOND } else { self.until - self.from - index * SECOND }
    }
}

/// The latencies of one kind of operation in one window on one clock, as far into the tail as there are operations.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Spectrum")]
pub struct PercentileDistribution {
    /// What was timed.
    pub operation: Timed,
    /// `steady`, `before fault 1`, …
    pub phase: String,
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

/// Writes the histograms of each second of the counted load as an HDR interval log, tagged `operation.clock`, in microseconds. An
/// operation belongs to the second in which it was due, and lower bounds are included as in the latency lines.
/// Histograms are compressed, because HdrHistogram's own tools read no others.
pub fn write_log(mut output: impl Write, samples: &[Sample], load: Option<&Window>) -> std::io::Result<()> {
    let mut serializer = V2DeflateSerializer::new();
    let mut log = IntervalLogWriterBuilder::new()
        .add_comment("microseconds; a tag is operation.clock; times count from the start of the steady phase")
        .with_base_time(SystemTime::UNIX_EPOCH)
        .begin_log_with(&mut output, &mut serializer)?;
    let Some(load) = load else { return Ok(()) };
    let operations = operations(samples);
    let mut samples: Vec<&Sample> = samples.iter().collect();
    samples.sort_by_key(|sample| sample.due);
    let seconds = Seconds::new(load);
    for interval in samples.chunk_by(|one, next| seconds.index(one.due) == seconds.index(next.due)) {
        let index = interval.first().map_or(0, |sample| seconds.index(sample.due));
        let (from, length) = (index * SECOND, Duration::from_nanos(seconds.length(index)));
        for (operation, clock) in operations.iter().copied().cartesian_product([Clock::Response, Clock::Service]) {
            let histogram = Distribution::collect(interval.iter().copied().filter(|sample| sample.is_of(operation)), clock).histogram;
            if !histogram.is_empty() {
                log.write_histogram(&histogram, Duration::from_nanos(from), length, Tag::new(&tag(operation, clock)))
                    .map_err(|error| std::io::Error::other(format!("{error:?}")))?;
            }
        }
    }
    Ok(())
}

fn operations(samples: &[Sample]) -> Vec<Timed> {
    let shows = |sample: &Sample, operation: Timed| sample.is_of(operation) && (operation != Timed::SoldPurchase || sample.sold);
    Metric::OPERATIONS.into_iter().filter(|operation| samples.iter().any(|sample| shows(sample, *operation))).collect()
}

/// The line of latencies that were all measured, without its rates.
pub(crate) fn line(operation: Timed, phase: &str, clock: Clock, histogram: &Histogram<u64>) -> LatencyLine {
    summarize(operation, phase, clock, &Distribution::exact(clock, histogram.clone()))
}

fn summarize(operation: Timed, phase: &str, clock: Clock, distribution: &Distribution) -> LatencyLine {
    let [p50_ms, p90_ms, p95_ms, p99_ms, p999_ms, max_ms, mean_ms, stddev_ms] =
        Statistic::ALL.map(|statistic| distribution.at_least(statistic));
    let count = distribution.count();
    LatencyLine {
        operation,
        phase: phase.to_owned(),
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

#[deprecated(note = "renamed to `PercentileDistribution`")]
pub type Spectrum = PercentileDistribution;

#[deprecated(note = "renamed to `PercentilePoint`")]
pub type SpectrumPoint = PercentilePoint;

#[cfg(test)]
mod tests {
    use ticketcd_history::annotation::Purpose;

    use super::*;

    fn measured() -> Window {
        Window { name: "steady".to_owned(), from: 0, until: 1_000_000_000, ..Window::default() }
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
        let (_, distributions) = measure(&samples, &[measured(), Window { name: "before fault 1".to_owned(), ..measured() }]);
        let which: Vec<_> = distributions.iter().map(|distribution| (distribution.phase.as_str(), distribution.clock)).collect();
        assert_eq!(which, [("steady", Clock::Response), ("steady", Clock::Service), ("before fault 1", Clock::Response)]);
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
        assert!(measure(&samples, &[Window { name: "before fault 1".to_owned(), ..measured() }]).0.is_empty());
    }

    #[test]
    fn the_log_can_be_read_back() {
        use hdrhistogram::serialization::interval_log::{IntervalLogIterator, LogEntry};
        let purchase = |due| Sample::new(Purpose::Purchase, due, due, due + 5_000_000, true);
        let samples = [purchase(2_100_000_000), purchase(0), purchase(1), Sample::new(Purpose::Search, 3, 3, 4, false)];
        let mut log = Vec::new();
        let load = Window { until: 2_500_000_000, ..measured() };
        write_log(&mut log, &samples, Some(&load)).unwrap();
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
