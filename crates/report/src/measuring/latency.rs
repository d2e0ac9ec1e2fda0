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
use ticketcd_history::annotation::Purpose;

use crate::measuring::windows::{SECOND, Window};
use crate::numbers::{count, milliseconds, tenths};

pub use ticketcd_base::settings::metric::{Clock, Statistic, Timed};

/// The largest latency a histogram holds apart: an hour, in microseconds.
const MICROSECONDS_MAX: u64 = 3_600_000_000;

/// One finished operation. Kept small: there are millions.
pub struct Sample {
    /// When it was meant to start.
    pub due: Nanos,
    /// From sent to done, microseconds.
    pub service_us: u32,
    /// From due to done, microseconds.
    pub response_us: u32,
    pub purpose: Purpose,
    /// Whether it was an order that was sold.
    pub sold: bool,
    /// Whether it got no response in time: it took at least as long as that.
    pub no_response: bool,
}

impl Sample {
    /// When it ended.
    pub fn done(&self) -> Nanos {
        self.due.saturating_add(u64::from(self.response_us) * 1000)
    }

    pub fn is_of(&self, operation: Timed) -> bool {
        match operation {
            Timed::SoldPurchase => self.sold && self.purpose == Purpose::Purchase,
            Timed::All(purpose) => self.purpose == purpose,
            // No operation of a worker, and measured apart.
            Timed::Delivery(_) => false,
        }
    }

    /// A sample from an operation's three moments.
    pub fn new(purpose: Purpose, due: Nanos, sent: Nanos, done: Nanos, sold: bool) -> Self {
        // 71 minutes, which no operation takes: no run is longer.
        let microseconds = |from: Nanos| u32::try_from(done.saturating_sub(from) / 1000).unwrap_or(u32::MAX);
        Self { due, service_us: microseconds(sent), response_us: microseconds(due.min(sent)), purpose, sold, no_response: false }
    }
}

/// Percentiles of one kind of operation in one window on one clock. Milliseconds. Operations that were refused or ended with an error
/// are not timed: how soon a cluster refuses is no measure of its speed. One without a response counts with the time that its client
/// waited for it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LatencyLine {
    /// What was timed: `purchase`, `purchase.sold`, `search`, …
    pub operation: Timed,
    /// `steady` is the whole counted load; then `before fault 1`, `during fault 1`, `after fault 1`, …
    pub phase: String,
    /// Which clock.
    pub clock: Clock,
    /// Operations that were timed.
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
    /// The percentiles of this line that were computed from too few operations, and may be too low by any amount.
    #[serde(default)]
    pub too_few_for: Vec<Statistic>,
}

/// A statistic of a latency line, with what a reader must know about it.
#[derive(Clone, Copy)]
pub struct LatencyFigure {
    /// Its value, milliseconds.
    pub ms: f64,
    /// Whether it was computed from too few operations.
    pub is_uncertain: bool,
}

impl LatencyLine {
    pub fn figure(&self, statistic: Statistic) -> LatencyFigure {
        let ms = match statistic {
            Statistic::P50 => self.p50_ms,
            Statistic::P90 => self.p90_ms,
            Statistic::P95 => self.p95_ms,
            Statistic::P99 => self.p99_ms,
            Statistic::P999 => self.p999_ms,
            Statistic::Max => self.max_ms,
            Statistic::Mean => self.mean_ms,
        };
        LatencyFigure { ms, is_uncertain: self.too_few_for.contains(&statistic) }
    }
}

impl LatencyFigure {
    /// With its unit: `12 ms`, `~12 ms`.
    pub fn with_unit(self) -> String {
        self.marked(milliseconds(self.ms))
    }

    /// For a table whose heading has the unit: `12.3`, `~12.3`.
    pub fn in_table(self) -> String {
        self.marked(tenths(self.ms))
    }

    fn marked(self, figure: String) -> String {
        if self.is_uncertain { format!("~{figure}") } else { figure }
    }

    /// What the mark means, for below a table.
    pub fn legend() -> String {
        let [p95, p99, p999] = [Statistic::P95, Statistic::P99, Statistic::P999].map(|statistic| count(statistic.operations_min()));
        format!("~ too few operations: a p95 needs {p95}, a p99 {p99}, a p99.9 {p999}")
    }
}

/// All latency of a run: a line for every operation, window and clock that saw any. Beside them the spectra: of the first window every
/// kind of operation on both clocks, and of the other windows the first kind of operation as its buyers saw it.
pub fn measure(samples: &[Sample], windows: &[Window]) -> (Vec<LatencyLine>, Vec<Spectrum>) {
    measure_in_order(samples, windows, &operations(samples))
}

/// The same for a user's program: its most important operation is the one that it sent most often.
pub(crate) fn measure_by_frequency(samples: &[Sample], windows: &[Window]) -> (Vec<LatencyLine>, Vec<Spectrum>) {
    let mut operations = operations(samples);
    operations.sort_by_cached_key(|operation| std::cmp::Reverse(samples.iter().filter(|sample| sample.is_of(*operation)).count()));
    measure_in_order(samples, windows, &operations)
}

fn measure_in_order(samples: &[Sample], windows: &[Window], operations: &[Timed]) -> (Vec<LatencyLine>, Vec<Spectrum>) {
    let (mut lines, mut spectra) = (Vec::new(), Vec::new());
    for (index, window) in windows.iter().enumerate() {
        for operation in operations.iter().copied() {
            let within: Vec<&Sample> = samples.iter().filter(|sample| sample.is_of(operation) && window.contains(sample.due)).collect();
            if within.is_empty() {
                continue;
            }
            let (per_second, sold_per_second) = rates(samples, window, operation);
            for clock in [Clock::Response, Clock::Service] {
                let histogram = histogram(within.iter().copied(), clock);
                lines.push(LatencyLine { per_second, sold_per_second, ..line(operation, &window.name, clock, &histogram) });
                let is_drawn = matches!(operation, Timed::All(_)) && (index == 0 || operations.first() == Some(&operation));
                if is_drawn && (index == 0 || clock == Clock::Response) {
                    let (phase, count) = (window.name.clone(), histogram.len());
                    spectra.push(Spectrum { operation, phase, clock, count, points: points(&histogram) });
                }
            }
        }
    }
    (lines, spectra)
}

pub(crate) fn line_of<'lines>(lines: &'lines [LatencyLine], operation: Timed, phase: &str, clock: Clock) -> Option<&'lines LatencyLine> {
    lines.iter().find(|line| line.operation == operation && line.phase == phase && line.clock == clock)
}

/// The latency of the most important operation of the load in one phase, on one clock: of purchases, where there are any.
pub(crate) fn main_line<'lines>(lines: &'lines [LatencyLine], phase: &str, clock: Clock) -> Option<&'lines LatencyLine> {
    lines.iter().find(|line| line.phase == phase && line.clock == clock && matches!(line.operation, Timed::All(_)))
}

/// What succeeded in a window, whenever it was due: operations a second, and orders sold a second.
fn rates(samples: &[Sample], window: &Window, operation: Timed) -> (f64, f64) {
    let ended = samples.iter().filter(|sample| sample.is_of(operation) && !sample.no_response && window.contains(sample.done()));
    let (operations, sold) = ended.fold((0_u64, 0_u64), |(all, sold), sample| (all + 1, sold + u64::from(sample.sold)));
    (operations as f64 / window.seconds(), sold as f64 / window.seconds())
}

/// The latencies of one kind of operation in one window on one clock, as far into the tail as there are operations.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Spectrum {
    /// What was timed.
    pub operation: Timed,
    /// `steady`, `before fault 1`, …
    pub phase: String,
    /// Which clock.
    pub clock: Clock,
    /// Operations.
    pub count: u64,
    /// Percentiles in ascending order: 0, 10, …, 90, 91, …, 99, 99.1, … as far as an operation lies beyond, then 100.
    pub points: Vec<SpectrumPoint>,
}

/// A percentile of a spectrum.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SpectrumPoint {
    /// Which, from 0 to 100.
    pub percentile: f64,
    /// The latency that so many operations did not exceed, milliseconds.
    pub ms: f64,
}

fn points(histogram: &Histogram<u64>) -> Vec<SpectrumPoint> {
    // What lies beyond a percentile, in millionths of millionths, from a whole down by tenths of each power of ten.
    const WHOLE: u64 = 1_000_000_000_000;
    let powers = std::iter::successors(Some(WHOLE), |power| (*power > 10).then_some(power / 10));
    let beyond = powers.flat_map(|power| (2..=10).rev().map(move |tenths| power / 10 * tenths));
    let reached = beyond.take_while(|beyond| u128::from(*beyond) * u128::from(histogram.len()) >= u128::from(WHOLE));
    let point = |below: f64| SpectrumPoint { percentile: below / (WHOLE / 100) as f64, ms: percentile_ms(histogram, below / WHOLE as f64) };
    let longest = SpectrumPoint { percentile: 100.0, ms: histogram.max() as f64 / 1e3 };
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
/// operation belongs to the second in which it was due. Histograms are compressed, because HdrHistogram's own tools read no others.
pub fn write_log(mut output: impl Write, samples: &[Sample], load: Option<&Window>) -> std::io::Result<()> {
    let mut serializer = V2DeflateSerializer::new();
    let mut log = IntervalLogWriterBuilder::new()
        .add_comment("microseconds; a tag is operation.clock; times count from the start of the steady phase")
        .with_base_time(SystemTime::UNIX_EPOCH)
        .begin_log_with(&mut output, &mut serializer)?;
    let Some(load) = load else { return Ok(()) };
    let operations = operations(samples);
    let mut samples: Vec<&Sample> = samples.iter().filter(|sample| load.contains(sample.due)).collect();
    samples.sort_by_key(|sample| sample.due);
    let second = |sample: &Sample| (sample.due - load.from) / SECOND;
    for interval in samples.chunk_by(|one, next| second(one) == second(next)) {
        let from = interval.first().map_or(0, |sample| second(sample)) * SECOND;
        let length = Duration::from_nanos(SECOND.min(load.until - load.from - from));
        for (operation, clock) in operations.iter().copied().cartesian_product([Clock::Response, Clock::Service]) {
            let histogram = histogram(interval.iter().copied().filter(|sample| sample.is_of(operation)), clock);
            if !histogram.is_empty() {
                log.write_histogram(&histogram, Duration::from_nanos(from), length, Tag::new(&tag(operation, clock)))
                    .map_err(|error| std::io::Error::other(format!("{error:?}")))?;
            }
        }
    }
    Ok(())
}

/// A percentile of a histogram of microseconds, in milliseconds.
pub(crate) fn percentile_ms(histogram: &Histogram<u64>, share: f64) -> f64 {
    histogram.value_at_quantile(share) as f64 / 1e3
}

fn operations(samples: &[Sample]) -> Vec<Timed> {
    Metric::OPERATIONS.into_iter().filter(|operation| samples.iter().any(|sample| sample.is_of(*operation))).collect()
}

/// A histogram of microseconds.
pub(crate) fn empty_histogram() -> Histogram<u64> {
    Histogram::new_with_bounds(1, MICROSECONDS_MAX, 3).unwrap_or_else(|_| unreachable!("constant bounds are valid"))
}

pub(crate) fn histogram<'a>(samples: impl Iterator<Item = &'a Sample>, clock: Clock) -> Histogram<u64> {
    let mut histogram = empty_histogram();
    for sample in samples {
        histogram.saturating_record(u64::from(match clock {
            Clock::Service => sample.service_us,
            Clock::Response => sample.response_us,
        }));
    }
    histogram
}

/// The line of a histogram, without its rates.
pub(crate) fn line(operation: Timed, phase: &str, clock: Clock, histogram: &Histogram<u64>) -> LatencyLine {
    let too_few = |statistic: &Statistic| histogram.len() < statistic.operations_min();
    LatencyLine {
        operation,
        phase: phase.to_owned(),
        clock,
        count: histogram.len(),
        per_second: 0.0,
        sold_per_second: 0.0,
        p50_ms: percentile_ms(histogram, 0.5),
        p90_ms: percentile_ms(histogram, 0.9),
        p95_ms: percentile_ms(histogram, 0.95),
        p99_ms: percentile_ms(histogram, 0.99),
        p999_ms: percentile_ms(histogram, 0.999),
        max_ms: histogram.max() as f64 / 1000.0,
        mean_ms: histogram.mean() / 1000.0,
        too_few_for: Statistic::PERCENTILES.into_iter().filter(too_few).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn steady() -> Window {
        Window { name: "steady".to_owned(), from: 0, until: 1_000_000_000, fault: None }
    }

    #[test]
    fn an_operation_that_started_late_is_slow_on_the_response_clock_only() {
        let samples = [Sample::new(Purpose::Purchase, 1_000_000, 9_000_000, 10_000_000, true)];
        let (lines, _) = measure(&samples, &[steady()]);
        let of = |clock| lines.iter().find(|line| line.clock == clock).unwrap();
        assert_eq!(of(Clock::Service).max_ms, 1.0);
        assert!((of(Clock::Response).max_ms - 9.0).abs() < 0.01);
        assert_eq!(of(Clock::Response).sold_per_second, 1.0);
    }

    #[test]
    fn a_spectrum_reaches_as_far_into_the_tail_as_there_are_operations() {
        let purchase = |ms: Nanos| Sample::new(Purpose::Purchase, 0, 0, ms * 1_000_000, true);
        let samples: Vec<Sample> = (1..=1_000).map(purchase).collect();
        let (_, spectra) = measure(&samples, &[steady(), Window { name: "before fault 1".to_owned(), ..steady() }]);
        let which: Vec<_> = spectra.iter().map(|spectrum| (spectrum.phase.as_str(), spectrum.clock)).collect();
        assert_eq!(which, [("steady", Clock::Response), ("steady", Clock::Service), ("before fault 1", Clock::Response)]);
        let points = &spectra[0].points;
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
        assert!(measure(&samples, &[steady()]).0.is_empty());
    }

    #[test]
    fn the_log_can_be_read_back() {
        use hdrhistogram::serialization::interval_log::{IntervalLogIterator, LogEntry};
        let purchase = |due| Sample::new(Purpose::Purchase, due, due, due + 5_000_000, true);
        let samples = [purchase(2_100_000_000), purchase(0), purchase(1), Sample::new(Purpose::Search, 3, 3, 4, false)];
        let mut log = Vec::new();
        let load = Window { until: 2_500_000_000, ..steady() };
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
