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
use crate::measuring::figure::{Measured, NotMeasured};
use crate::measuring::latency::{self, Clock, LatencyLine, Seconds, Statistic, Timed, line_of};
use crate::measuring::member_outages::{MemberOutage, without_quorum};
use crate::measuring::operations::{OutcomeCounts, Sample};
use crate::measuring::resources::new_leaders;
use crate::measuring::statistics::Statistics;
use crate::measuring::windows::{FOLLOW_ON_TIME, SECOND, Window};
use crate::numbers::MIB;

/// The most intervals that `result.json` has for each member, so that its size doesn't grow with the length of the run.
const INTERVALS_MAX: u64 = 600;

/// The operations that one member served in the measurement window, and its figures over time. `resources.members` has the totals of
/// its own metrics.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct MemberFigures {
    /// `m1`, …
    pub name: String,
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
    fn add_operations(&mut self, due: &[&Sample]) {
        let distribution = Distribution::collect(due.iter().copied(), Clock::Response);
        let shown = [Statistic::P50, Statistic::P99];
        [self.response_p50_ms, self.response_p99_ms] = shown.map(|of| (distribution.count() > 0).then(|| distribution.at_least(of)));
        self.response_at_least = shown.into_iter().filter(|statistic| distribution.is_lower_bound(*statistic)).collect();
        self.operations = due.len() as u64;
        self.failed = due.iter().filter(|sample| sample.outcome.is_failure()).count() as u64;
    }

    fn add_sizes(&mut self, last: &MemberMetrics) {
        // A metric that a store does not publish is recorded as 0.
        [self.resident_mib, self.database_mib, self.database_in_use_mib, self.quota_mib] =
            [last.resident_bytes, last.database_bytes, last.database_in_use_bytes, last.quota_bytes]
                .map(|bytes| (bytes > 0).then(|| bytes as f64 / MIB));
    }

    /// Adds what happened between pairs of consecutive samples.
    fn add_differences(&mut self, samples: &[(&MetricsSample, &MetricsSample)]) {
        let pairs = || samples.iter().copied();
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
pub(crate) fn measure(statistics: &Statistics, members: usize, outages: &[MemberOutage]) -> Vec<MemberFigures> {
    let Some(load) = statistics.timeline.load() else { return Vec::new() };
    let each = Seconds::new(&load).count.div_ceil(INTERVALS_MAX).max(1);
    // A single member has no others to be compared with.
    let periods = if members > 1 { without_quorum(outages, members) } else { Vec::new() };
    let lacked_quorum = |sample: &Sample| {
        // Members need a moment to catch up afterwards.
        let [from, until] = [sample.due.saturating_sub(FOLLOW_ON_TIME), sample.done()].map(|at| statistics.timeline.seconds(at));
        periods.get(periods.partition_point(|(_, ended)| *ended < from)).is_some_and(|(began, _)| *began <= until)
    };
    let is_skewed = statistics.samples.iter().any(|sample| sample.member.is_some() && lacked_quorum(sample));
    let lines = |samples: &[Sample]| latency::measure(samples, std::slice::from_ref(&load)).0;
    let figures = |member: MemberIndex| {
        let mut samples: Vec<Sample> = statistics.samples.iter().filter(|sample| sample.member == Some(member)).copied().collect();
        let mut outcomes = OutcomeCounts::default();
        samples.iter().filter(|sample| sample.is_load()).for_each(|sample| outcomes.add(sample.outcome));
        let latency = lines(&samples);
        samples.retain(|sample| !lacked_quorum(sample));
        let latency_with_quorum = is_skewed.then(|| lines(&samples));
        MemberFigures { name: member.name(), outcomes, latency, latency_with_quorum, series: series(statistics, member, &load, each) }
    };
    known_members(statistics, members).into_iter().map(figures).collect()
}

pub(crate) fn known_members(statistics: &Statistics, members: usize) -> Vec<MemberIndex> {
    let served = statistics.samples.iter().filter_map(|sample| sample.member);
    let listed = (0..=u8::MAX).take(members).map(MemberIndex);
    listed.chain(statistics.resources.members()).chain(served).unique().sorted_unstable().collect()
}

/// A member's figures in intervals of `each` seconds.
pub(crate) fn series(statistics: &Statistics, member: MemberIndex, load: &Window, each: u64) -> Vec<MemberInterval> {
    let seconds = Seconds::new(load);
    let served = statistics.samples.iter().filter(|sample| sample.member == Some(member) && sample.is_load());
    let due = served.into_group_map_by(|sample| seconds.index(sample.due) / each);
    let read = statistics.resources.readable(member, load);
    let last: BTreeMap<u64, &MemberMetrics> =
        read.iter().filter_map(|sample| Some((seconds.index(sample.at) / each, sample.metrics.as_deref()?))).collect();
    // A sample describes the second that ends with it. Placed any later, a slow fsync would seem to follow the slow responses it caused.
    let pairs = read.iter().copied().tuple_windows::<(_, _)>();
    let pairs = pairs.into_group_map_by(|(_, later)| seconds.index(later.at.saturating_sub(SECOND / 2)) / each);
    let interval = |index: u64| {
        let mut interval = MemberInterval { second: index * each, ..MemberInterval::default() };
        if let Some(due) = due.get(&index) {
            interval.add_operations(due);
        }
        if let Some(last) = last.get(&index) {
            interval.add_sizes(last);
        }
        if let Some(pairs) = pairs.get(&index) {
            interval.add_differences(pairs);
        }
        interval
    };
    (0..seconds.count.div_ceil(each)).map(interval).collect()
}

/// The latencies of these operations at each member.
pub(crate) fn by_member<'run>(samples: impl Iterator<Item = &'run Sample>, clock: Clock) -> BTreeMap<MemberIndex, Distribution> {
    let mut distributions = BTreeMap::new();
    for (member, sample) in samples.filter_map(|sample| Some((sample.member?, sample))) {
        distributions.entry(member).or_insert_with(|| Distribution::new(clock)).add(sample);
    }
    distributions
}

/// A statistic at the member where it is highest. It is a lower bound if that is true of any member's figure.
pub(crate) fn slowest(members: &[MemberFigures], operation: Timed, clock: Clock, statistic: Statistic) -> Measured {
    let figures = || members.iter().filter_map(|member| Some(line_of(&member.latency, operation, "steady", clock)?.figure(statistic)));
    let highest = figures().max_by(|one, other| one.value.total_cmp(&other.value)).ok_or(NotMeasured::NoMemberLatency)?;
    Ok(highest.at_least_if(figures().any(|figure| figure.is_lower_bound())))
}
