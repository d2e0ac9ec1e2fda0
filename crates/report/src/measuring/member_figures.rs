//! The load as each member served it, and each member's figures over time.

use std::collections::BTreeMap;

use itertools::Itertools as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::metric::DiskWrite;
use ticketcd_history::MemberIndex;
use ticketcd_history::metrics::{MemberMetrics, MetricsSample};

use crate::measuring::disk_latency::{BucketBounds, DiskHistogram};
use crate::measuring::distribution::Distribution;
use crate::measuring::intervals::{Interval, Intervals};
use crate::measuring::latency::{Clock, Histograms, LatencyLine, Statistic};
use crate::measuring::leadership::LeaderPeriod;
use crate::measuring::member_outages::{MemberOutage, without_quorum};
use crate::measuring::operations::{OutcomeCounts, Sample};
use crate::measuring::resources::new_leaders;
use crate::measuring::statistics::Statistics;
use crate::measuring::windows::{FOLLOW_ON_TIME, SECOND, Window};
use crate::numbers::MIB;

/// The operations that one member served in the measurement window, and its figures over time. `resources.members` has the totals of
/// its own metrics.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct MemberFigures {
    /// `m1`, …
    pub name: String,
    /// How long it was the leader during the measurement window.
    pub led_seconds: f64,
    /// What became of its operations. Operations that reached no member, such as shed ones, belong to none.
    pub outcomes: OutcomeCounts,
    /// The latency of each kind of its operations.
    pub latency: Vec<LatencyLine>,
    /// The same without the operations that ran while the cluster had no quorum, or just after. Clients with failover send all of those
    /// to the first member that returns, which makes that member look slow. None if there were no such operations.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub latency_with_quorum: Option<Vec<LatencyLine>>,
    /// Its figures second by second. A window of more than 600 s is divided into longer intervals.
    pub series: Vec<MemberInterval>,
}

/// A member's figures in one interval. Those from its own metrics are none where it could not be read.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct MemberInterval {
    /// When the interval begins, in seconds since the measurement window began.
    pub second: u64,
    /// Its operations of all kinds that were due in the interval.
    pub operations: u64,
    /// How many of them failed.
    pub failed: u64,
    /// Their median response time, in milliseconds.
    pub response_p50_ms: Option<f64>,
    /// The 99th percentile of their response time.
    pub response_p99_ms: Option<f64>,
    /// The response time percentiles that depend on a lower bound.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub response_at_least: Vec<Statistic>,
    /// The 99th percentile of its WAL fsyncs.
    pub fsync_p99: Option<BucketBounds>,
    /// The 99th percentile of its backend commits.
    pub backend_commit_p99: Option<BucketBounds>,
    /// New leaders that it saw.
    pub leader_changes: Option<u64>,
    /// Its CPU use, in percent of one core.
    pub cpu_percent: Option<f64>,
    /// Its memory at the last sample of the interval.
    pub resident_mib: Option<f64>,
    /// The size of its database.
    pub database_mib: Option<f64>,
    /// How much of the database was in use.
    pub database_in_use_mib: Option<f64>,
    /// The quota of its database.
    pub quota_mib: Option<f64>,
}

impl MemberInterval {
    fn add_operations(&mut self, due: impl Iterator<Item = Sample>) {
        let mut latencies = Distribution::new(Clock::Response);
        for sample in due {
            latencies.add(&sample);
            self.operations += 1;
            self.failed += u64::from(sample.outcome.is_failure());
        }
        ([self.response_p50_ms, self.response_p99_ms], self.response_at_least) = latencies.median_and_tail();
    }

    fn add_sizes(&mut self, last: &MemberMetrics) {
        // A metric that a store does not publish is recorded as 0.
        [self.resident_mib, self.database_mib, self.database_in_use_mib, self.quota_mib] =
            [last.resident_bytes, last.database_bytes, last.database_in_use_bytes, last.quota_bytes]
                .map(|bytes| (bytes > 0).then(|| bytes as f64 / MIB));
    }

    /// Adds what happened between pairs of consecutive samples.
    fn add_differences(&mut self, samples: &[(MetricsSample, MetricsSample)]) {
        let pairs = || samples.iter();
        [self.fsync_p99, self.backend_commit_p99] = DiskWrite::ALL.map(|write| {
            let mut histogram = DiskHistogram::default();
            pairs().for_each(|(earlier, later)| histogram.add(write, earlier, later));
            histogram.latency().map(|latency| latency.p99)
        });
        let (mut cpu_us, mut elapsed_us) = (0.0, 0.0);
        for (earlier, later) in pairs().filter(|(earlier, later)| earlier.incarnation == later.incarnation) {
            let Some((then, now)) = earlier.metrics.as_deref().zip(later.metrics.as_deref()) else { continue };
            self.leader_changes = Some(self.leader_changes.unwrap_or(0).saturating_add(new_leaders(now).saturating_sub(new_leaders(then))));
            cpu_us += now.cpu_us.saturating_sub(then.cpu_us) as f64;
            elapsed_us += later.at.saturating_sub(earlier.at) as f64 / 1e3;
        }
        self.cpu_percent = (elapsed_us > 0.0).then(|| 100.0 * cpu_us / elapsed_us);
    }
}

/// The figures of the first `members` members, and of any others that served an operation or were sampled.
pub(crate) fn measure(
    statistics: &Statistics,
    members: usize,
    outages: &[MemberOutage],
    leadership: &[LeaderPeriod],
) -> Vec<MemberFigures> {
    let Some(load) = statistics.timeline.load() else { return Vec::new() };

    // A single member has no others to be compared with.
    let periods = if members > 1 { without_quorum(outages, members) } else { Vec::new() };
    let lacked_quorum = |sample: &Sample| {
        // Members need a moment to catch up afterwards.
        let [from, until] = [sample.due.saturating_sub(FOLLOW_ON_TIME), sample.done()].map(|at| statistics.timeline.seconds(at));
        periods.get(periods.partition_point(|(_, ended)| *ended < from)).is_some_and(|(began, _)| *began <= until)
    };
    let (mut is_skewed, mut figures) = (false, Vec::new());
    for member in known_members(statistics, members) {
        let (mut outcomes, mut all, mut with_quorum) = (OutcomeCounts::default(), Histograms::new(&load), Histograms::new(&load));
        for sample in statistics.samples.iter().filter(|sample| sample.member == Some(member)) {
            if sample.is_load() {
                outcomes.add(sample.outcome);
            }
            all.add(&sample);
            match periods.as_slice() {
                [] => {}
                _ if lacked_quorum(&sample) => is_skewed = true,
                _ => with_quorum.add(&sample),
            }
        }
        let [latency, with_quorum] = [all, with_quorum].map(|histograms| histograms.lines(&histograms.operations()));
        let series = series(statistics, member, &load, Intervals::limited(&load)).collect();
        let name = member.name();
        let led = leadership.iter().filter(|period| period.member == name);
        let led_seconds =
            led.fold(0.0, |sum, period| sum + (period.until_seconds.min(load.seconds()) - period.from_seconds.max(0.0)).max(0.0));
        figures.push(MemberFigures { name, led_seconds, outcomes, latency, latency_with_quorum: Some(with_quorum), series });
    }
    if !is_skewed {
        figures.iter_mut().for_each(|member| member.latency_with_quorum = None);
    }
    figures
}

pub(crate) fn known_members(statistics: &Statistics, members: usize) -> Vec<MemberIndex> {
    let served = statistics.serving_members.iter().copied();
    let listed = (0..=u8::MAX).take(members).map(MemberIndex);
    listed.chain(statistics.resources.members()).chain(served).unique().sorted_unstable().collect()
}

/// A member's figures in each interval.
pub(crate) fn series(
    statistics: &Statistics,
    member: MemberIndex,
    load: &Window,
    intervals: Intervals,
) -> impl Iterator<Item = MemberInterval> {
    let mut pairs = statistics.resources.readable(member, load.from..load.until).tuple_windows::<(_, _)>().peekable();
    intervals.all().map(move |Interval { second, moments, end, length }| {
        let mut interval = MemberInterval { second, ..MemberInterval::default() };
        if let Some(last) = statistics.resources.readable(member, end - length..end).next_back().and_then(|sample| sample.metrics) {
            interval.add_sizes(&last);
        }
        // A sample describes the second that ends with it. Any later, a slow fsync would seem to follow the slow responses it caused.
        interval.add_differences(&pairs.peeking_take_while(|(_, later)| later.at.saturating_sub(SECOND / 2) < moments.end).collect_vec());
        interval.add_operations(statistics.samples.due(moments).filter(|sample| sample.member == Some(member) && sample.is_load()));
        interval
    })
}

/// The latencies of these operations at each member.
pub(crate) fn by_member(samples: impl Iterator<Item = Sample>, clock: Clock) -> BTreeMap<MemberIndex, Distribution> {
    let mut distributions = BTreeMap::new();
    for (member, sample) in samples.filter_map(|sample| Some((sample.member?, sample))) {
        distributions.entry(member).or_insert_with(|| Distribution::new(clock)).add(&sample);
    }
    distributions
}
