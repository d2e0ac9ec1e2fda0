//! The short pauses of ticketcd's processes, as under a container's CPU limit or on a crowded machine.
//!
//! Unlike a long freeze, each of them is harmless, and a busy machine has a few in every run. So they count only by what they add up to,
//! or by the operations that they actually delayed.

use std::collections::BTreeMap;
use std::time::Duration;

use ticketcd_base::settings::fate::{Fate, FateColumn, FateMetric};
use ticketcd_base::settings::metric::{Clock, Metric, Statistic, Timed, Unit};
use ticketcd_history::annotation::Purpose;
use ticketcd_history::driver::{DriverIndex, Paused};
use ticketcd_history::{Nanos, seconds};

use crate::measuring::operations::{Outcome, Sample};
use crate::measuring::ranked::Ranked;
use crate::measuring::spool::Spool;
use crate::measuring::windows::{SECOND, Window};

/// From this length on, a pause is a freeze that is reported by itself.
const FREEZE_MIN: Nanos = SECOND / 4;

/// If the pauses take this share of the time, they can change figures in ways that cannot be traced to single operations.
const FREQUENT_SHARE_MIN: f64 = 0.1;

pub fn is_short(pause: &Paused) -> bool {
    pause.until.saturating_sub(pause.from) < FREEZE_MIN
}

/// The end and the length of each pause, by process. The coordinator is `None`.
#[derive(Default)]
pub(crate) struct ShortPauses(BTreeMap<Option<DriverIndex>, Spool<(Nanos, Nanos)>>);

/// The short pauses of one process in a window.
#[derive(Clone, Copy)]
pub(crate) struct PauseTotal {
    pub(crate) driver: Option<DriverIndex>,
    pub(crate) first_began: Nanos,
    pub(crate) pauses: u64,
    pub(crate) seconds: f64,
    /// Their share of the window.
    pub(crate) share: f64,
    pub(crate) longest_ms: f64,
}

impl PauseTotal {
    pub(crate) fn are_frequent(&self) -> bool {
        self.share >= FREQUENT_SHARE_MIN
    }
}

impl ShortPauses {
    pub(crate) fn add(&mut self, pause: &Paused) {
        self.0.entry(pause.driver).or_default().push((pause.until, pause.until.saturating_sub(pause.from)));
    }

    /// For each process that had any in a window.
    pub(crate) fn totals(&self, window: &Window) -> impl Iterator<Item = PauseTotal> {
        self.0.iter().filter_map(|(driver, pauses)| {
            let pauses = pauses.range(window.from..window.until);
            let lengths = pauses.clone().map(|(_, length)| length);
            let total = seconds(lengths.clone().sum());
            Some(PauseTotal {
                driver: *driver,
                first_began: pauses.clone().next().map(|(ended, length)| ended - length)?,
                pauses: pauses.count() as u64,
                seconds: total,
                share: (total / window.seconds()).min(1.0),
                longest_ms: seconds(lengths.max()?) * 1e3,
            })
        })
    }

    /// The process that paused most in a window.
    pub(crate) fn worst(&self, window: &Window) -> Option<PauseTotal> {
        self.totals(window).max_by(|one, other| one.seconds.total_cmp(&other.seconds))
    }

    /// The best value that a metric might have had without the pauses. `None` if they cannot have changed it.
    pub(crate) fn best_without(
        &self,
        metric: Metric,
        value: f64,
        window: &Window,
        samples: &Spool<Sample>,
        wait_bound: Duration,
    ) -> Option<f64> {
        let worst = self.worst(window)?;
        let are_frequent = worst.are_frequent();
        // A process that is often stopped may fall behind its schedule, and that queue is not etcd's either.
        let own_clock = |clock| if are_frequent { Clock::Service } else { clock };
        let in_proportion = value * (1.0 - worst.share) - worst.longest_ms;
        let orders = samples.due(window.due()).filter(|sample| sample.purpose == Purpose::Purchase);
        let samples = samples.due(window.due()).filter(|sample| sample.counts_in(window));
        match metric {
            Metric::Latency { operation, clock, statistic }
                if !matches!(operation, Timed::Delivery(_)) && statistic != Statistic::Stddev =>
            {
                let timed = samples.filter(|sample| sample.is_of(operation) && sample.microseconds(clock).is_some());
                let with_pauses = milliseconds_of(statistic, timed.clone().map(|sample| sample.took_us(clock)))?;
                let without_pauses = milliseconds_of(statistic, timed.map(|sample| self.running_us(&sample, own_clock(clock))))?;
                Some(value - (with_pauses - without_pauses))
            }
            Metric::Fates(FateMetric::WaitedOverBound(_) | FateMetric::Cell(_, _, FateColumn::WaitedOverBound)) => {
                let is_long = |microseconds| Duration::from_micros(microseconds) > wait_bound;
                let is_own = |order: &Sample| is_long(order.response_us) && !is_long(self.running_us(order, own_clock(Clock::Response)));
                Some(value - orders.filter(is_own).count() as f64)
            }
            Metric::Fates(FateMetric::Cell(_, _, FateColumn::P50 | FateColumn::P99)) => Some(in_proportion),
            _ if !are_frequent => None,
            Metric::ShedShare => Some(0.0),
            Metric::FailedShare
            | Metric::UnknownShare
            | Metric::FailedRequests
            | Metric::Fates(FateMetric::Cell(_, Fate::GaveUp | Fate::Failed, FateColumn::Count) | FateMetric::ChargedAfterLeaving) => {
                let failed = samples.filter(|sample| sample.outcome.is_failure());
                let is_own = |sample: &Sample| {
                    sample.outcome == Outcome::TimedOut && 2 * self.running_us(sample, Clock::Service) <= sample.service_us
                };
                Some(value * (1.0 - failed.clone().filter(is_own).count() as f64 / failed.count().max(1) as f64))
            }
            // The members report these themselves.
            Metric::Members(_) => None,
            // Timers decide these, and they keep running. Only the moments at which their beginning and their end are seen can be late.
            Metric::Outage(_) | Metric::LeaderOutage | Metric::Recovery | Metric::LeaseLateness => Some(value - 2.0 * worst.longest_ms),
            _ if metric.unit() == Unit::Milliseconds => Some(in_proportion),
            // The load needs time to get going after each pause, so allow for that loss twice.
            _ if metric.unit() == Unit::PerSecond => Some(value / (1.0 - worst.share).powi(2).max(f64::EPSILON)),
            _ => None,
        }
    }

    /// An operation's latency without the pauses. It is not known which process sent it, so this takes the one that paused longest.
    fn running_us(&self, sample: &Sample, clock: Clock) -> u64 {
        let done = sample.done();
        let began = done.saturating_sub(sample.took_us(clock).saturating_mul(1_000));
        let overlap = |(ended, length): (Nanos, Nanos)| ended.min(done).saturating_sub((ended - length).max(began));
        let paused = self.0.values().map(|pauses| pauses.range(began..done.saturating_add(FREEZE_MIN)).map(overlap).sum::<Nanos>());
        sample.took_us(clock).saturating_sub(paused.max().unwrap_or(0) / 1_000)
    }
}

/// The mean, a percentile or the maximum of some latencies.
fn milliseconds_of(statistic: Statistic, microseconds: impl Iterator<Item = u64>) -> Option<f64> {
    let mut sum = 0.0;
    let ranked: Ranked = microseconds.inspect(|latency| sum += *latency as f64).collect();
    let count = ranked.count() as f64;
    let rank = (statistic.quantile().unwrap_or(1.0) * count).ceil() as u64;
    let at_rank = ranked.nth(rank.checked_sub(1)?)? as f64;
    let microseconds = if statistic == Statistic::Mean { sum / count } else { at_rank };
    Some(microseconds / 1e3)
}

#[cfg(test)]
mod tests {
    use ticketcd_history::annotation::{Purpose, QueryClosed};
    use ticketcd_history::event::{Event, Phase, PhaseBegan};

    use super::*;
    use crate::deciding::objectives::ObjectiveOutcome::{self, Met, Missed, Unknown};
    use crate::deciding::objectives::judge;
    use crate::measuring::latency;
    use crate::measuring::statistics::Statistics;

    const MILLISECOND: Nanos = SECOND / 1_000;

    /// Ten seconds of puts that take etcd `etcd_ms`, while ticketcd is stopped for the first 80 ms of every `period_ms`.
    fn throttled(period_ms: u64, etcd_ms: u64) -> Statistics {
        let next_running = |at: u64| at.max(at - at % period_ms + 80) * MILLISECOND;
        let mut statistics = Statistics::default();
        statistics.observe(&Event::Phase(PhaseBegan { phase: Phase::Measurement, at: 0 }));
        for at in (0..10_000).step_by(10) {
            if at % period_ms == 0 {
                statistics.observe(&Event::Paused(Paused { from: at * MILLISECOND, until: next_running(at), driver: None }));
            }
            let sent = next_running(at);
            let done = next_running(sent / MILLISECOND + etcd_ms);
            let put = QueryClosed { worker: 0, purpose: Purpose::Put, due: at * MILLISECOND, sent, done, responded: true };
            statistics.observe(&Event::QueryClosed(put));
        }
        statistics.observe(&Event::Phase(PhaseBegan { phase: Phase::LoadOver, at: 10 * SECOND }));
        statistics
    }

    fn outcome(statistics: &Statistics, metric: &str, bound: &str) -> ObjectiveOutcome {
        let (lines, _) = latency::measure(&statistics.samples, &statistics.timeline.windows(), latency::Order::OfMetrics);
        let judged = judge(&[toml::from_str(&format!("metric = '{metric}'\n{bound}")).unwrap()], statistics, &lines).remove(0);
        assert_eq!(judged.sentence.contains("pauses of up to 80 ms"), judged.outcome == Unknown, "{judged:?}");
        judged.outcome
    }

    #[test]
    fn short_pauses_withdraw_only_the_misses_that_they_can_explain() {
        for (period_ms, etcd_ms, metric, bound, expected) in [
            (100, 2, "put.response.p90", "below = '50ms'", Unknown),
            (100, 2, "put.response.mean", "below = '20ms'", Unknown),
            (100, 2, "put.response.p90", "below = '100ms'", Met),
            (100, 500, "put.response.p90", "below = '50ms'", Missed),
            (100, 2, "operations_per_second", "above = 300", Unknown),
            (100, 2, "operations_per_second", "above = 10000", Missed),
            (2_000, 2, "put.response.p99", "below = '50ms'", Unknown),
            (2_000, 2, "put.response.max", "below = '50ms'", Unknown),
            (2_000, 60, "put.response.p99", "below = '50ms'", Missed),
            (2_000, 2, "operations_per_second", "above = 300", Missed),
        ] {
            assert_eq!(outcome(&throttled(period_ms, etcd_ms), metric, bound), expected, "{metric} {bound}, {period_ms}, {etcd_ms}");
        }
    }

    #[test]
    fn short_pauses_are_reported_only_if_they_take_much_of_the_time() {
        let reported = |period_ms| {
            let statistics = throttled(period_ms, 2);
            let interruptions = statistics.resources.drivers.interruptions_of_any_length(&statistics.timeline.load().unwrap());
            interruptions.first().map(|interruption| interruption.seconds.round())
        };
        assert_eq!([100, 2_000].map(reported), [Some(8.0), None]);
    }
}
