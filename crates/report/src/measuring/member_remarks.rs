//! What an operator should notice about the members: one that is slower than the others, disks that are slower than etcd recommends,
//! and a database or memory that keeps growing.
//!
//! A remark is a diagnosis and changes no verdict. Each one needs enough samples, and must hold wherever in its bucket a percentile lies.

use itertools::Itertools as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::metric::{Clock, DiskWrite, Statistic, Timed};
use ticketcd_history::annotation::Purpose;

use crate::measuring::bottleneck::ATTEMPTS_LOST_SHARE;
use crate::measuring::disk_latency::{BucketBounds, DiskLatency};
use crate::measuring::figure::Figure;
use crate::measuring::growth::Growth;
use crate::measuring::member_figures::by_member;
use crate::measuring::member_outages::MemberOutage;
use crate::measuring::operations::Sample;
use crate::measuring::resources::{MemberResources, ResourcesResult};
use crate::measuring::statistics::Statistics;
use crate::measuring::windows::{FOLLOW_ON_TIME, Window};

/// The percentiles by which members are compared. Each has the samples that it needs, and the factor by which a slow member exceeds
/// the others. The tail needs more of both, because a few slow samples happen on any machine.
const DISK_TESTS: [Test; 2] = [Test::new(Statistic::P50, "median", 10, 2.0, 5.0), Test::new(Statistic::P99, "p99", 500, 4.0, 25.0)];

/// A follower forwards writes to the leader, which can double their latency without anything being wrong.
const LATENCY_TESTS: [Test; 2] = [Test::new(Statistic::P50, "median", 20, 3.0, 10.0), Test::new(Statistic::P99, "p99", 500, 4.0, 100.0)];

/// etcd's FAQ recommends a p99 below these.
const RECOMMENDED_MS: [(DiskWrite, f64); 2] = [(DiskWrite::Fsync, 10.0), (DiskWrite::Commit, 25.0)];

/// A forecast reaches at most this many times as far as the measurement. A few seconds show nothing about the next hours.
const FORECAST_FACTOR: f64 = 100.0;

/// The faults during which members are compared separately. A crash loop has many more.
const FAULTS_MAX: usize = 12;

/// Something that an operator should notice about the members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MemberRemark {
    /// What it is about.
    pub kind: RemarkKind,
    /// The members that it is about: `m1`, …
    pub members: Vec<String>,
    /// The remark, with the figures behind it.
    pub sentence: String,
}

/// What a remark is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RemarkKind {
    /// A member's WAL fsyncs were much slower than the other members' fsyncs.
    SlowDisk,
    /// A member responded much more slowly than the others, and its fsyncs don't explain that.
    SlowResponses,
    /// The p99 of WAL fsyncs or backend commits was above what etcd recommends.
    DiskAboveAdvice,
    /// A single WAL fsync took longer than a second, which a percentile hides.
    DiskStall,
    /// The database was still growing at the end.
    DatabaseGrowth,
}

/// A remark, with the figures that it rests on.
pub(crate) enum Remark {
    SlowDisk(Outlier, BucketBounds),
    SlowResponses { outlier: Outlier, operation: Timed, latency: Figure, excludes_outages: bool },
    DiskAboveAdvice { write: DiskWrite, limit_ms: f64, p99: Vec<(String, BucketBounds)> },
    DiskStall { members: Vec<String>, longest: BucketBounds },
    DatabaseGrowth { member: String, growth: Growth, quota_mib: f64, seconds_left: f64, measured_on: Option<String> },
}

impl Remark {
    pub(crate) fn members(&self) -> Vec<String> {
        match self {
            Self::SlowDisk(Outlier { member, .. }, _)
            | Self::SlowResponses { outlier: Outlier { member, .. }, .. }
            | Self::DatabaseGrowth { member, .. } => vec![member.clone()],
            Self::DiskAboveAdvice { p99, .. } => p99.iter().map(|(member, _)| member.clone()).collect(),
            Self::DiskStall { members, .. } => members.clone(),
        }
    }

    /// A slow disk explains its member's slow responses during the same fault, and over the whole load.
    fn explains(&self, other: &Self) -> bool {
        let (Self::SlowDisk(disk, _), Self::SlowResponses { outlier: responses, .. }) = (self, other) else { return false };
        disk.member == responses.member && (responses.fault.is_none() || responses.fault == disk.fault)
    }

    fn result(&self) -> MemberRemark {
        let kind = match self {
            Self::SlowDisk(..) => RemarkKind::SlowDisk,
            Self::SlowResponses { .. } => RemarkKind::SlowResponses,
            Self::DiskAboveAdvice { .. } => RemarkKind::DiskAboveAdvice,
            Self::DiskStall { .. } => RemarkKind::DiskStall,
            Self::DatabaseGrowth { .. } => RemarkKind::DatabaseGrowth,
        };
        MemberRemark { kind, members: self.members(), sentence: self.to_string() }
    }
}

/// A member that was certainly slower than at least half of the others.
pub(crate) struct Outlier {
    pub(crate) member: String,
    /// The fault during which it was; none for the whole load.
    pub(crate) fault: Option<usize>,
    pub(crate) statistic: &'static str,
    /// The faster members, and the highest figure among them.
    pub(crate) others: Vec<String>,
    pub(crate) others_ms: f64,
}

struct Test {
    statistic: Statistic,
    name: &'static str,
    samples_min: u64,
    factor: f64,
    difference_ms: f64,
}

/// The range in which a member's percentile lies, and the figure that shows it.
struct Standing<F> {
    member: String,
    low_ms: f64,
    high_ms: f64,
    figure: F,
}

impl Test {
    const fn new(statistic: Statistic, name: &'static str, samples_min: u64, factor: f64, difference_ms: f64) -> Self {
        Self { statistic, name, samples_min, factor, difference_ms }
    }

    fn outliers<F: Clone>(&self, all: &[Standing<F>], window: &Window) -> Vec<(Outlier, F)> {
        let outlier = |one: &Standing<F>| {
            let is_faster = |other: &&Standing<F>| one.low_ms >= (self.factor * other.high_ms).max(other.high_ms + self.difference_ms);
            let others_ms = all.iter().filter(is_faster).map(|other| other.high_ms).reduce(f64::max)?;
            let others = all.iter().filter(is_faster).map(|other| other.member.clone()).collect_vec();
            (2 * others.len() + 1 >= all.len()).then(|| {
                (Outlier { member: one.member.clone(), fault: window.fault, statistic: self.name, others, others_ms }, one.figure.clone())
            })
        };
        all.iter().filter_map(outlier).collect()
    }
}

/// What the remarks are made from.
pub(crate) struct Evidence<'run> {
    pub(crate) statistics: &'run Statistics,
    pub(crate) resources: &'run ResourcesResult,
    pub(crate) outages: &'run [MemberOutage],
    /// The operation by whose latency members are compared.
    pub(crate) operation: Option<Timed>,
    /// The share of transactions whose compares failed.
    pub(crate) attempts_lost_share: f64,
}

impl Evidence<'_> {
    pub(crate) fn remarks(&self) -> Vec<MemberRemark> {
        let (timeline, members) = (&self.statistics.timeline, &self.resources.members);
        // A slow disk makes few fsyncs, so a short fault can vanish in the percentiles of the whole load.
        let faults = (0..timeline.faults.len()).filter_map(|index| timeline.during(index)).take(FAULTS_MAX);
        let windows: Vec<Window> = timeline.load().into_iter().chain(faults).collect();
        let disks_in = |window| slow_disks(&self.statistics.resources.as_evidence(window, timeline).members, window);
        let disks = windows.iter().flat_map(disks_in).collect_vec();
        let responses = windows.iter().flat_map(|window| self.slow_responses(window));
        let responses =
            responses.filter(|responses| !disks.iter().any(|disk| disk.explains(responses))).unique_by(Remark::members).collect_vec();
        let mut remarks = disks.into_iter().unique_by(Remark::members).chain(responses).collect_vec();
        remarks.extend(RECOMMENDED_MS.into_iter().filter_map(|(write, limit)| above_advice(members, write, limit)));
        remarks.extend(disk_stall(members));
        remarks.extend(database_growth(members));
        remarks.iter().map(Remark::result).collect()
    }

    /// Compares service times, because the wait for a free client is not the member's doing.
    fn slow_responses(&self, window: &Window) -> Vec<Remark> {
        let Some(operation) = self.operation else { return Vec::new() };
        // Under contention, the time of a purchase shows how often its buyer had to retry, not how fast the member responded.
        if matches!(operation, Timed::SoldPurchase | Timed::All(Purpose::Purchase)) && self.attempts_lost_share >= ATTEMPTS_LOST_SHARE {
            return Vec::new();
        }
        let timeline = &self.statistics.timeline;
        let elections = timeline.leadership.elections().sorted().collect_vec();
        // Each outage's beginning, with the latest end of any outage that had begun by then.
        let mut outages = self.outages.iter().map(|outage| (outage.from_seconds, outage.until_seconds)).collect_vec();
        outages.sort_by(|one, other| one.0.total_cmp(&other.0));
        for index in 1..outages.len() {
            outages[index].1 = outages[index].1.max(outages[index - 1].1);
        }
        // A member that was down, cut off or without a leader is not slow, and it needs a moment to catch up afterwards.
        let met_outage = |sample: &Sample| {
            let [from, until] = [sample.due.saturating_sub(FOLLOW_ON_TIME), sample.done()].map(|at| timeline.seconds(at));
            let next_election = elections.get(elections.partition_point(|at| *at < sample.due));
            let begun = &outages[..outages.partition_point(|(began, _)| *began <= until)];
            next_election.is_some_and(|at| *at <= sample.done()) || begun.last().is_some_and(|(_, ended)| from <= *ended)
        };
        let samples = self.statistics.samples.due(window.from..window.until).filter(|sample| sample.is_of(operation));
        let mut excludes_outages = false;
        let calm = samples.filter(|sample| {
            let is_excluded = met_outage(sample);
            excludes_outages |= is_excluded;
            !is_excluded
        });
        let distributions = by_member(calm, Clock::Service);
        let outliers = LATENCY_TESTS.iter().flat_map(|test| {
            let measured = distributions.iter().filter(|(_, latencies)| latencies.count() >= test.samples_min);
            let standings = measured.map(|(member, latencies)| {
                let (low_ms, high_ms) = (latencies.at_least(test.statistic), latencies.at_most(test.statistic));
                Standing { member: member.name(), low_ms, high_ms, figure: Figure::milliseconds(low_ms).at_least_if(high_ms > low_ms) }
            });
            test.outliers(&standings.collect_vec(), window)
        });
        outliers.map(|(outlier, latency)| Remark::SlowResponses { outlier, operation, latency, excludes_outages }).collect()
    }
}

fn slow_disks(members: &[MemberResources], window: &Window) -> Vec<Remark> {
    let outliers = DISK_TESTS.iter().flat_map(|test| {
        let standings = members.iter().filter_map(|member| {
            let bucket = member.fsync.as_ref().filter(|fsync| fsync.count >= test.samples_min)?.bucket(test.statistic)?;
            Some(Standing { member: member.name.clone(), low_ms: bucket.above_ms, high_ms: bucket.ceiling_ms(), figure: bucket })
        });
        test.outliers(&standings.collect_vec(), window)
    });
    outliers.map(|(outlier, bucket)| Remark::SlowDisk(outlier, bucket)).collect()
}

/// Whether the p99 is above a limit, on more evidence than a slow write or two. With few writes, a lower percentile must show it.
fn p99_exceeds(latency: &DiskLatency, limit_ms: f64) -> bool {
    let percentiles = [(Statistic::P50, latency.p50), (Statistic::P90, latency.p90), (Statistic::P99, latency.p99)];
    percentiles.into_iter().any(|(statistic, bucket)| latency.count >= statistic.operations_min() && bucket.above_ms >= limit_ms)
}

fn above_advice(members: &[MemberResources], write: DiskWrite, limit_ms: f64) -> Option<Remark> {
    let above = |member: &MemberResources| Some((member.name.clone(), member.disk(write).filter(|disk| p99_exceeds(disk, limit_ms))?.p99));
    let p99 = members.iter().filter_map(above).collect_vec();
    (!p99.is_empty()).then_some(Remark::DiskAboveAdvice { write, limit_ms, p99 })
}

/// A stalled disk completes few fsyncs, so they hardly move the p99.
fn disk_stall(members: &[MemberResources]) -> Option<Remark> {
    /// etcd logs "slow fdatasync" from here on.
    const STALL_MS: f64 = 1_000.0;
    let longest = members.iter().filter_map(|member| Some((member.name.clone(), member.fsync.as_ref()?.max)));
    let (members, buckets): (Vec<_>, Vec<_>) = longest.filter(|(_, bucket)| bucket.above_ms >= STALL_MS).unzip();
    Some(Remark::DiskStall { members, longest: buckets.into_iter().max_by(|one, other| one.above_ms.total_cmp(&other.above_ms))? })
}

/// All members store the same data, and the first to reach its quota stops the writes of the whole cluster. A member that was down has no
/// trend of its own, but it catches up with the others, so their growth counts against its quota.
fn database_growth(members: &[MemberResources]) -> Option<Remark> {
    let growing = members.iter().filter_map(|member| Some((member, member.database_growth?, member.seconds_until_quota?)));
    let (measured, growth, mut seconds_left) = growing.min_by(|one, other| one.2.total_cmp(&other.2))?;
    let mut first_full = measured;
    for member in members.iter().filter(|member| member.database_growth.is_none() && member.quota_mib > 0.0) {
        let left = growth.seconds_until(member.quota_mib).unwrap_or(0.0);
        if left < seconds_left {
            first_full = member;
            seconds_left = left;
        }
    }
    if seconds_left > FORECAST_FACTOR * measured.seconds {
        return None;
    }
    let measured_on = (first_full.name != measured.name).then(|| measured.name.clone());
    Some(Remark::DatabaseGrowth { member: first_full.name.clone(), growth, quota_mib: first_full.quota_mib, seconds_left, measured_on })
}
