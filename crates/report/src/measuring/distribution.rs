//! The distribution of latencies of which some are only lower bounds, and the range in which each of its statistics must lie.

use hdrhistogram::Histogram;
use ticketcd_base::settings::metric::{Clock, Statistic};

use crate::measuring::operations::{Outcome, Sample};
use crate::measuring::ranked::{empty_histogram, record};

pub use crate::measuring::figure::Unmeasured;

/// The latencies of some operations on one clock.
#[derive(Clone)]
pub struct Distribution {
    clock: Clock,
    /// Microseconds, with every lower bound as it is.
    pub(crate) histogram: Histogram<u64>,
    /// The same without the lower bounds, once there are any.
    measured: Option<Histogram<u64>>,
    /// How long the operations took that ended with an error or a sold-out response, once there are any.
    left_out: Option<Histogram<u64>>,
    pub unmeasured: Unmeasured,
}

impl Distribution {
    pub fn new(clock: Clock) -> Self {
        Self::exact(clock, empty_histogram())
    }

    /// Latencies that were all measured.
    pub(crate) fn exact(clock: Clock, histogram: Histogram<u64>) -> Self {
        Self { clock, histogram, measured: None, left_out: None, unmeasured: Unmeasured::default() }
    }

    pub(crate) fn collect(samples: impl Iterator<Item = Sample>, clock: Clock) -> Self {
        let mut distribution = Self::new(clock);
        samples.for_each(|sample| distribution.add(&sample));
        distribution
    }

    /// The median and the p99 for a series, and which of the two are lower bounds.
    pub(crate) fn median_and_tail(&self) -> ([Option<f64>; 2], Vec<Statistic>) {
        let shown = [Statistic::P50, Statistic::P99];
        let percentiles = shown.map(|statistic| (self.count() > 0).then(|| self.at_least(statistic)));
        (percentiles, shown.into_iter().filter(|statistic| self.is_lower_bound(*statistic)).collect())
    }

    pub fn add(&mut self, sample: &Sample) {
        match sample.outcome {
            Outcome::Succeeded => {}
            Outcome::Declined | Outcome::Error => self.unmeasured.rejected += 1,
            Outcome::GaveUp | Outcome::Abandoned => self.unmeasured.gave_up += 1,
            Outcome::TimedOut => self.unmeasured.timed_out += 1,
            Outcome::Shed => self.unmeasured.shed += 1,
            Outcome::Unfinished => self.unmeasured.unfinished += 1,
        }
        self.unmeasured.declined += u64::from(sample.outcome == Outcome::Declined);
        self.unmeasured.sold_out += u64::from(sample.is_refusal());
        if sample.outcome == Outcome::Error || sample.is_refusal() {
            return record(self.left_out.get_or_insert_with(empty_histogram), sample.took_us(self.clock), 1);
        }
        if let Some(microseconds) = sample.microseconds(self.clock) {
            self.add_time(microseconds, sample.outcome.is_lower_bound());
        }
    }

    pub(crate) fn add_time(&mut self, microseconds: u64, is_lower_bound: bool) {
        if is_lower_bound {
            self.measured.get_or_insert_with(|| self.histogram.clone());
            let (ms, shortest) = (microseconds as f64 / 1e3, &mut self.unmeasured.shortest_bound_ms);
            *shortest = Some(shortest.map_or(ms, |shortest| shortest.min(ms)));
        } else if let Some(measured) = &mut self.measured {
            record(measured, microseconds, 1);
        }
        record(&mut self.histogram, microseconds, 1);
    }

    /// Adds operations that were all cut short or shed.
    pub(crate) fn add_lower_bounds(&mut self, other: &Self) {
        self.unmeasured.shed += other.unmeasured.shed;
        for recorded in other.histogram.iter_recorded() {
            self.measured.get_or_insert_with(|| self.histogram.clone());
            record(&mut self.histogram, recorded.value_iterated_to(), recorded.count_at_value());
        }
    }

    /// How many latencies it has, lower bounds included.
    pub fn count(&self) -> u64 {
        self.histogram.len()
    }

    /// The least that the statistic can be, given the lower bounds, in milliseconds.
    pub fn at_least(&self, statistic: Statistic) -> f64 {
        match statistic.quantile() {
            Some(quantile) => percentile_ms(&self.histogram, quantile),
            None if statistic == Statistic::Max => self.histogram.max() as f64 / 1e3,
            None if statistic == Statistic::Stddev => self.least_deviation() / 1e3,
            None => self.histogram.mean() / 1e3,
        }
    }

    /// The smallest standard deviation that the latencies can have, in microseconds. An operation whose lower bound is below the mean
    /// may have taken exactly the mean, and then it adds nothing to the deviation.
    fn least_deviation(&self) -> f64 {
        let Some(measured) = &self.measured else { return self.histogram.stdev() };
        let all = self.count() as f64;
        let (mut sum, mut kept) = (self.histogram.mean() * all, all);
        let mut values = Vec::new();
        // In ascending order, because each bound that is raised to the mean also raises the mean.
        for recorded in self.histogram.iter_recorded() {
            let value = self.histogram.median_equivalent(recorded.value_iterated_to()) as f64;
            let mut operations = recorded.count_at_value() as f64;
            // For a value beyond its size, a histogram returns its last count.
            let exact = if recorded.value_iterated_to() > measured.max() { 0 } else { measured.count_at(recorded.value_iterated_to()) };
            let bounds = operations - exact as f64;
            if bounds < kept && value < sum / kept {
                (sum, kept, operations) = (sum - bounds * value, kept - bounds, operations - bounds);
            }
            values.push((value, operations));
        }
        (values.iter().map(|(value, operations)| operations * (value - sum / kept).powi(2)).sum::<f64>() / all).sqrt()
    }

    /// Whether the statistic would be larger if the operations with lower bounds had taken longer.
    pub fn is_lower_bound(&self, statistic: Statistic) -> bool {
        self.measured.is_some() && self.worst_case(statistic, self.count()) > self.at_least(statistic)
    }

    /// The statistic if the operations with lower bounds had never ended, milliseconds; it may be infinite. That includes shed
    /// operations on the service clock too, so that an objective cannot be met by not sending what would have been slow.
    pub fn at_most(&self, statistic: Statistic) -> f64 {
        let unsent = if self.clock == Clock::Service { self.unmeasured.shed } else { 0 };
        self.worst_case(statistic, self.count() + unsent)
    }

    /// Like [`Self::at_most`], but also counts each error or sold-out response that would raise the statistic, with the time that its
    /// client waited. They are left out because quick ones would flatter a latency, but leaving out slow ones flatters it too.
    pub(crate) fn at_most_with_errors(mut self, statistic: Statistic) -> f64 {
        let errors = self.left_out.take().filter(|_| statistic != Statistic::Stddev);
        let errors = errors.iter().flat_map(Histogram::iter_recorded).map(|error| (error.value_iterated_to(), error.count_at_value()));
        let errors: Vec<_> = errors.enumerate().collect();
        let with_errors_from = |first: usize| {
            let mut with = self.clone();
            for (_, (microseconds, operations)) in &errors[first..] {
                with.measured.iter_mut().chain([&mut with.histogram]).for_each(|histogram| record(histogram, *microseconds, *operations));
            }
            with.at_most(statistic)
        };
        // An error raises the statistic if it is above what the slower ones make of it. Those that do are the slowest, and a sale has
        // thousands, so they are found by bisection.
        with_errors_from(
            errors.partition_point(|(position, (microseconds, _))| *microseconds as f64 / 1e3 <= with_errors_from(position + 1)),
        )
    }

    /// The statistic over the given number of operations, assuming that every unmeasured one took for ever.
    pub(crate) fn worst_case(&self, statistic: Statistic, operations: u64) -> f64 {
        let measured = self.measured.as_ref().unwrap_or(&self.histogram);
        if measured.len() == operations {
            return self.at_least(statistic);
        }
        let rank = statistic.quantile().map(|quantile| (quantile * operations as f64).ceil());
        let measured_count = measured.len() as f64;
        // Half a rank less, because the histogram rounds ranks up.
        rank.filter(|rank| *rank <= measured_count).map_or(f64::INFINITY, |rank| percentile_ms(measured, (rank - 0.5) / measured_count))
    }
}

/// A percentile of a histogram of microseconds, in milliseconds.
pub(crate) fn percentile_ms(histogram: &Histogram<u64>, share: f64) -> f64 {
    histogram.value_at_quantile(share) as f64 / 1e3
}
