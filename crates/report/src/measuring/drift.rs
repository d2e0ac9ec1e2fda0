//! Whether the members' memory, their databases or the latency drifted during a soak.
//!
//! The load is divided into equal periods. The first is left out, because caches and the key space are still filling. The levels of the
//! others are compared, so whatever rises and falls within a period, as with garbage collection and compaction, is no drift.

use std::ops::Range;

use itertools::Itertools as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::metric::{Clock, Statistic, Timed};
use ticketcd_history::metrics::MemberMetrics;
use ticketcd_history::{MemberIndex, Nanos, seconds};

use crate::measuring::distribution::Distribution;
use crate::measuring::ranked::Ranked;
use crate::measuring::statistics::Statistics;
use crate::measuring::windows::{SECOND, Window};
use crate::numbers::MIB;

/// A shorter load cannot tell a drift from a slow start.
const LOAD_MIN: Nanos = 30 * 60 * SECOND;
const PERIODS: u64 = 6;
/// The samples that each period needs. A p99 needs more.
const SAMPLES_MIN: u64 = 20;
/// A level may go against a trend by this share of the whole change.
const SETBACK_SHARE: f64 = 0.2;

/// How the figures of a load of at least 30 minutes developed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct DriftResult {
    /// The length of each of the six periods of the load. The first period is not compared.
    pub period_seconds: f64,
    /// The figures that had enough samples in every period.
    pub figures: Vec<Drift>,
}

/// How one figure developed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Drift {
    /// Which figure.
    #[serde(flatten)]
    pub subject: DriftSubject,
    /// What its levels show.
    pub trend: Trend,
    /// Its level in each period: the median size in MiB, or the latency in milliseconds.
    pub levels: Vec<f64>,
    /// The 90th percentile of a size in each period, in MiB. A latency has none.
    pub peaks: Vec<f64>,
    /// Whether any of the levels depends on operations that timed out or were shed.
    pub is_lower_bound: bool,
}

/// A figure that can drift.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "of", rename_all = "snake_case")]
pub enum DriftSubject {
    /// A member's resident memory.
    Memory {
        /// `m1`, …
        member: String,
        /// How often ticketcd restarted the member during the load. Restarts can hide a leak.
        restarts: u64,
    },
    /// The size of a member's database file.
    Database {
        /// `m1`, …
        member: String,
    },
    /// The response time of the main operation, away from faults.
    Latency {
        /// What was timed.
        operation: Timed,
        /// The median or the p99.
        statistic: Statistic,
    },
}

/// What the levels of a figure show, from the least alarming to the most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Trend {
    /// They hardly differ.
    Steady,
    /// They went down, and stayed down.
    Falling,
    /// They differ, but not in one direction.
    Varying,
    /// Operations that timed out or were shed leave it open.
    Unknown,
    /// They hardly differ, but the last period's peak is higher than all earlier ones.
    LatePeak,
    /// They went up, and stayed up.
    Rising,
}

impl DriftSubject {
    /// The least change from a level that counts: a share of it, and an amount in its unit.
    fn threshold(&self, level: f64) -> f64 {
        match self {
            Self::Memory { .. } => (0.1 * level).max(16.0),
            Self::Database { .. } => (0.1 * level).max(1.0),
            Self::Latency { .. } => (0.25 * level).max(1.0),
        }
    }

    /// The `peaks` must confirm a trend, because the medians of a slow sawtooth depend on where the periods cut it.
    fn trend(&self, levels: &[f64], peaks: &[f64]) -> Option<Trend> {
        let (lowest, highest) = levels.iter().copied().minmax().into_option()?;
        let (threshold, change) = (self.threshold(lowest), levels.last()? - levels.first()?);
        let (last_peak, earlier_peaks) = peaks.split_last()?;
        let earlier_peak = earlier_peaks.iter().copied().fold(0.0, f64::max);
        // A leak in a large process takes long to reach a share of its size.
        let keeps_rising = levels.is_sorted_by(|one, next| one < next) && change >= self.threshold(0.0);
        let is_trend = (change.abs() >= threshold || keeps_rising)
            && levels.windows(2).all(|pair| (pair[1] - pair[0]) / change >= -SETBACK_SHARE)
            && (last_peak - peaks.first()?) / change >= 0.5;
        Some(match is_trend {
            true if change > 0.0 => Trend::Rising,
            true => Trend::Falling,
            false if keeps_rising || highest - lowest >= threshold => Trend::Varying,
            false if last_peak - earlier_peak >= self.threshold(earlier_peak) => Trend::LatePeak,
            false => Trend::Steady,
        })
    }
}

/// None if the load is too short, or nothing has enough samples.
pub(crate) fn measure(statistics: &Statistics, operation: Option<Timed>) -> Option<DriftResult> {
    // A search changes its rate on purpose.
    let load =
        &statistics.timeline.load().filter(|load| load.until - load.from + SECOND >= LOAD_MIN && statistics.timeline.steps.is_empty())?;
    let members = || statistics.resources.members();
    let memory = members().filter_map(|member| {
        let subject = DriftSubject::Memory { member: member.name(), restarts: statistics.resources.starts(member, load) };
        of_size(subject, statistics, member, load, |metrics| metrics.resident_bytes)
    });
    let databases = members().filter_map(|member| {
        of_size(DriftSubject::Database { member: member.name() }, statistics, member, load, |metrics| metrics.database_bytes)
    });
    let latency = operation.into_iter().flat_map(|operation| of_latency(statistics, operation, load));
    let figures = memory.chain(databases).chain(latency).collect_vec();
    (!figures.is_empty()).then(|| DriftResult { period_seconds: seconds((load.until - load.from) / PERIODS), figures })
}

fn periods(load: &Window) -> impl Iterator<Item = Range<Nanos>> {
    let length = (load.until - load.from) / PERIODS;
    (1..PERIODS).map(move |period| load.from + period * length..load.from + (period + 1) * length)
}

fn of_size(
    subject: DriftSubject,
    statistics: &Statistics,
    member: MemberIndex,
    load: &Window,
    bytes: fn(&MemberMetrics) -> u64,
) -> Option<Drift> {
    let (mut levels, mut peaks) = (Vec::new(), Vec::new());
    for period in periods(load) {
        let sizes = statistics.resources.readable(member, period).filter_map(|sample| sample.metrics.as_deref().map(bytes));
        // A metric that a store does not publish is recorded as 0.
        let sizes: Ranked = sizes.filter(|bytes| *bytes > 0).collect();
        if sizes.count() < SAMPLES_MIN {
            return None;
        }
        levels.push(sizes.median()? as f64 / MIB);
        // A higher percentile would follow a short spike, for example during a snapshot.
        peaks.push(sizes.p90()? as f64 / MIB);
    }
    Some(Drift { trend: subject.trend(&levels, &peaks)?, subject, levels, peaks, is_lower_bound: false })
}

fn of_latency(statistics: &Statistics, operation: Timed, load: &Window) -> Vec<Drift> {
    let calm = |period| statistics.away_from_faults(statistics.samples.due(period).filter(move |sample| sample.is_of(operation)));
    let periods = periods(load).map(|period| Distribution::collect(calm(period), Clock::Response)).collect_vec();
    let has_samples = |statistic: &Statistic| periods.iter().all(|period| period.count() >= statistic.operations_min().max(SAMPLES_MIN));
    let drift = |statistic| {
        let subject = DriftSubject::Latency { operation, statistic };
        let levels = periods.iter().map(|period| period.at_least(statistic)).collect_vec();
        let is_lower_bound = periods.iter().any(|period| period.is_lower_bound(statistic));
        let trend = match subject.trend(&levels, &levels)? {
            Trend::Rising if !periods.first()?.is_lower_bound(statistic) => Trend::Rising,
            _ if is_lower_bound => Trend::Unknown,
            trend => trend,
        };
        Some(Drift { subject, trend, levels, peaks: Vec::new(), is_lower_bound })
    };
    [Statistic::P50, Statistic::P99].into_iter().filter(has_samples).filter_map(drift).collect()
}

#[cfg(test)]
mod tests {
    use ticketcd_history::annotation::Purpose;
    use ticketcd_history::event::{Event, Phase};
    use ticketcd_history::metrics::MetricsSample;

    use super::*;
    use crate::measuring::operations::{Outcome, Sample};

    /// The trend in a load that has 240 moments, at each of which `add` records something.
    fn trend(minutes: u64, add: impl Fn(&mut Statistics, u64, Nanos)) -> Option<Trend> {
        let (mut statistics, length) = (Statistics::default(), minutes * 60 * SECOND);
        statistics.timeline.phases = vec![(Phase::Measurement, 0), (Phase::LoadOver, length)];
        (0..240).for_each(|step| add(&mut statistics, step, length / 240 * step));
        Some(measure(&statistics, Some(Timed::All(Purpose::Put)))?.figures[0].trend)
    }

    fn of_database(minutes: u64, mib: impl Fn(u64) -> u64) -> Option<Trend> {
        trend(minutes, |statistics, step, at| {
            let metrics = Some(Box::new(MemberMetrics { database_bytes: mib(step) << 20, ..MemberMetrics::default() }));
            statistics.observe(&Event::Metrics(MetricsSample { member: MemberIndex(0), incarnation: 1, at, metrics }));
        })
    }

    #[test]
    fn a_sawtooth_is_no_drift_whatever_its_period_but_does_not_hide_one() {
        for period in 2..=120 {
            let trend = of_database(60, |step| 10 + 1_000 * (step % period) / period);
            assert!(matches!(trend, Some(Trend::Steady | Trend::Varying)), "{period}: {trend:?}");
        }
        assert_eq!(of_database(60, |step| 100 + step % 7 * 50 + step), Some(Trend::Rising));
        assert_eq!(of_database(60, |step| 500 - step), Some(Trend::Falling));
    }

    #[test]
    fn a_leak_shows_although_it_is_late_or_slow_or_follows_a_spike() {
        assert_eq!(of_database(60, |step| 200 + step.saturating_sub(222) * 100), Some(Trend::LatePeak));
        assert_eq!(of_database(30, |step| 1_000 + step * 6 / 10), Some(Trend::Rising));
        assert_eq!(of_database(60, |step| if step == 50 { 826 } else { 200 + step * 5 / 2 }), Some(Trend::Rising));
    }

    #[test]
    fn a_slow_start_is_no_drift_and_a_short_or_unsampled_load_has_none() {
        assert_eq!(of_database(60, |step| 1 + step.min(40)), Some(Trend::Steady));
        assert_eq!(of_database(29, |step| 1 + step), None);
        assert_eq!(of_database(60, |step| if step < 210 { 50 } else { 0 }), None);
    }

    #[test]
    fn timeouts_can_show_a_rise_but_never_a_steady_latency() {
        for (first_timeout, expected) in [(0, Trend::Unknown), (160, Trend::Rising), (240, Trend::Steady)] {
            let found = trend(60, |statistics, step, at| {
                let (took, outcome) = if step < first_timeout { (1_000, Outcome::Succeeded) } else { (SECOND, Outcome::TimedOut) };
                statistics.samples.push(Sample::new(Purpose::Put, at, at, at + took, false).with_outcome(outcome));
            });
            assert_eq!(found, Some(expected));
        }
    }
}
