//! What an operator should notice about the members: one that is slower than the others, disks that are slower than etcd recommends,
//! and a database or memory that keeps growing.
//!
//! A remark is a diagnosis and changes no verdict. Each one needs enough samples, and must hold wherever in its bucket a percentile lies.

use itertools::Itertools as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::metric::{Clock, DiskWrite, Statistic, Timed};

use crate::measuring::disk_latency::{DiskLatency, bound};
use crate::measuring::member_figures::by_member;
use crate::measuring::member_outages::MemberOutage;
use crate::measuring::operations::Sample;
use crate::measuring::resources::{MemberResources, ResourcesResult};
use crate::measuring::statistics::Statistics;
use crate::measuring::windows::{FOLLOW_ON_TIME, Window};
use crate::numbers::{list, mebibytes, milliseconds, seconds, size, time_left};

/// The percentiles by which members are compared. Each has the samples that it needs, and the factor by which a slow member exceeds
/// the others. The tail needs more of both, because a few slow samples happen on any machine.
const DISK_TESTS: [Test; 2] = [Test::new(Statistic::P50, "median", 10, 2.0, 5.0), Test::new(Statistic::P99, "p99", 500, 4.0, 25.0)];

/// A follower forwards writes to the leader, which can double their latency without anything being wrong.
const LATENCY_TESTS: [Test; 2] = [Test::new(Statistic::P50, "median", 20, 3.0, 10.0), Test::new(Statistic::P99, "p99", 500, 4.0, 100.0)];

/// etcd's FAQ recommends a p99 below these.
const RECOMMENDED_MS: [(DiskWrite, f64); 2] = [(DiskWrite::Fsync, 10.0), (DiskWrite::Commit, 25.0)];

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
    /// The p99 of WAL fsyncs lies in the bucket that contains etcd's recommendation.
    DiskNearAdvice,
    /// A single WAL fsync took longer than a second, which a percentile hides.
    DiskStall,
    /// The database was still growing at the end.
    DatabaseGrowth,
    /// Memory was still growing at the end.
    MemoryGrowth,
}

struct Test {
    statistic: Statistic,
    name: &'static str,
    samples_min: u64,
    factor: f64,
    difference_ms: f64,
}

/// The range in which a member's percentile lies.
struct Standing {
    member: String,
    low_ms: f64,
    high_ms: f64,
    in_words: String,
}

impl Test {
    const fn new(statistic: Statistic, name: &'static str, samples_min: u64, factor: f64, difference_ms: f64) -> Self {
        Self { statistic, name, samples_min, factor, difference_ms }
    }

    /// Each member that is certainly slower than at least half of the others, with the highest figure and the names of those others.
    fn slow<'all>(&self, all: &'all [Standing]) -> Vec<(&'all Standing, f64, String)> {
        let slow = |one: &'all Standing| {
            let is_faster = |other: &&Standing| one.low_ms >= (self.factor * other.high_ms).max(other.high_ms + self.difference_ms);
            let faster: Vec<&Standing> = all.iter().filter(is_faster).collect();
            let highest = faster.iter().map(|other| other.high_ms).reduce(f64::max)?;
            (2 * faster.len() + 1 >= all.len()).then(|| (one, highest, list(faster.iter().map(|other| &other.member), "and")))
        };
        all.iter().filter_map(slow).collect()
    }
}

/// What the remarks are made from.
pub(crate) struct Evidence<'run> {
    pub(crate) statistics: &'run Statistics,
    pub(crate) resources: &'run ResourcesResult,
    pub(crate) outages: &'run [MemberOutage],
    /// The operation by whose latency members are compared.
    pub(crate) operation: Option<Timed>,
    /// A database that is further than this from its quota gets no remark.
    pub(crate) quota_horizon_seconds: f64,
}

impl Evidence<'_> {
    pub(crate) fn remarks(&self) -> Vec<MemberRemark> {
        let (timeline, members) = (&self.statistics.timeline, &self.resources.members);
        // A slow disk makes few fsyncs, so a short fault can vanish in the percentiles of the whole load.
        let faults = (0..timeline.faults.len()).filter_map(|index| timeline.during(index)).take(FAULTS_MAX);
        let windows: Vec<Window> = timeline.load().into_iter().chain(faults).collect();
        let disks = windows.iter().flat_map(|window| slow_disks(&self.statistics.resources.during(window).members, window));
        let responses = windows.iter().flat_map(|window| self.slow_responses(window));
        let mut remarks: Vec<MemberRemark> = disks.chain(responses).unique_by(|remark| remark.members.clone()).collect();
        remarks.extend(RECOMMENDED_MS.into_iter().filter_map(|(write, limit)| above_advice(members, write, limit)));
        remarks.extend(near_advice(members));
        remarks.extend(disk_stall(members));
        remarks.extend(database_growth(members, self.quota_horizon_seconds));
        remarks.extend(memory_growth(members));
        remarks
    }

    /// Compares service times, because the wait for a free client is not the member's doing.
    fn slow_responses(&self, window: &Window) -> Vec<MemberRemark> {
        let Some(operation) = self.operation else { return Vec::new() };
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
        let samples = self.statistics.samples.iter().filter(|sample| sample.is_of(operation) && window.contains(sample.due));
        let distributions = by_member(samples.filter(|sample| !met_outage(sample)), Clock::Service);
        let mut remarks = Vec::new();
        for test in &LATENCY_TESTS {
            let measured = distributions.iter().filter(|(_, latencies)| latencies.count() >= test.samples_min);
            let standings = measured.map(|(member, latencies)| {
                let (low_ms, high_ms) = (latencies.at_least(test.statistic), latencies.at_most(test.statistic));
                let at_least = if high_ms > low_ms { "at least " } else { "" };
                Standing { member: member.name(), low_ms, high_ms, in_words: format!("{at_least}{}", milliseconds(low_ms)) }
            });
            for (Standing { member, in_words, .. }, others_ms, others) in test.slow(&standings.collect_vec()) {
                let sentence = format!(
                    "{member} responded slowly{}: its {} service time for {} was {in_words}, but at most {} on {others}.",
                    when(window),
                    test.name,
                    operation.name().replace('_', " "),
                    milliseconds(others_ms)
                );
                remarks.push(MemberRemark { kind: RemarkKind::SlowResponses, members: vec![member.clone()], sentence });
            }
        }
        remarks
    }
}

/// ` during fault 1`, or nothing for the whole load.
fn when(window: &Window) -> String {
    window.fault.map(|_| format!(" {}", window.name)).unwrap_or_default()
}

fn slow_disks(members: &[MemberResources], window: &Window) -> Vec<MemberRemark> {
    let mut remarks = Vec::new();
    for test in &DISK_TESTS {
        let standings = members.iter().filter_map(|member| {
            let bucket = member.fsync.as_ref().filter(|fsync| fsync.count >= test.samples_min)?.bucket(test.statistic)?;
            Some(Standing {
                member: member.name.clone(),
                low_ms: bucket.above_ms,
                high_ms: bucket.ceiling_ms(),
                in_words: bucket.in_words(),
            })
        });
        for (Standing { member, in_words, .. }, others_ms, others) in test.slow(&standings.collect_vec()) {
            let sentence = format!(
                "{member} had a slow disk{}: its {} WAL fsync took {in_words}, but at most {} on {others}.",
                when(window),
                test.name,
                bound(others_ms)
            );
            remarks.push(MemberRemark { kind: RemarkKind::SlowDisk, members: vec![member.clone()], sentence });
        }
    }
    remarks
}

/// Whether the p99 is above a limit, on more evidence than a slow write or two. With few writes, a lower percentile must show it.
fn p99_exceeds(latency: &DiskLatency, limit_ms: f64) -> bool {
    let percentiles = [(Statistic::P50, latency.p50), (Statistic::P90, latency.p90), (Statistic::P99, latency.p99)];
    percentiles.into_iter().any(|(statistic, bucket)| latency.count >= statistic.operations_min() && bucket.above_ms >= limit_ms)
}

fn above_advice(members: &[MemberResources], write: DiskWrite, limit_ms: f64) -> Option<MemberRemark> {
    let above =
        members.iter().filter_map(|member| Some((&member.name, member.disk(write).filter(|disk| p99_exceeds(disk, limit_ms))?.p99)));
    let above = above.collect_vec();
    let groups = above.iter().map(|(_, bucket)| bucket.in_words()).unique().map(|words| {
        let names = above.iter().filter(|(_, bucket)| bucket.in_words() == words).map(|(name, _)| name);
        format!("{words} on {}", list(names, "and"))
    });
    let figures = groups.reduce(|first, next| format!("{first}; {next}"))?;
    Some(MemberRemark {
        kind: RemarkKind::DiskAboveAdvice,
        members: above.iter().map(|(name, _)| (*name).clone()).collect(),
        sentence: format!("The {} p99 was above the {} that etcd recommends: {figures}.", write.title(), bound(limit_ms)),
    })
}

fn near_advice(members: &[MemberResources]) -> Option<MemberRemark> {
    let [(write, limit_ms), _] = RECOMMENDED_MS;
    let is_near =
        |disk: &&DiskLatency| disk.p99.above_ms < limit_ms && limit_ms < disk.p99.ceiling_ms() && p99_exceeds(disk, disk.p99.above_ms);
    let near = members.iter().filter_map(|member| Some((member.name.clone(), member.disk(write).filter(is_near)?.p99))).collect_vec();
    let (figure, names) = (near.first()?.1.in_words(), list(near.iter().map(|(name, _)| name), "and"));
    Some(MemberRemark {
        kind: RemarkKind::DiskNearAdvice,
        members: near.into_iter().map(|(name, _)| name).collect(),
        sentence: format!(
            "The {} p99 was {figure} on {names}, so it may be above the {} that etcd recommends.",
            write.title(),
            bound(limit_ms)
        ),
    })
}

/// A stalled disk completes few fsyncs, so they hardly move the p99.
fn disk_stall(members: &[MemberResources]) -> Option<MemberRemark> {
    /// etcd logs "slow fdatasync" from here on.
    const STALL_MS: f64 = 1_000.0;
    let longest = members.iter().filter_map(|member| Some((member.name.clone(), member.fsync.as_ref()?.max)));
    let stalled = longest.filter(|(_, bucket)| bucket.above_ms >= STALL_MS).collect_vec();
    let worst = stalled.iter().map(|(_, bucket)| *bucket).max_by(|one, other| one.above_ms.total_cmp(&other.above_ms))?;
    let names = list(stalled.iter().map(|(name, _)| name), "and");
    Some(MemberRemark {
        kind: RemarkKind::DiskStall,
        members: stalled.into_iter().map(|(name, _)| name).collect(),
        sentence: format!("The disk stalled on {names}: the longest WAL fsync took {}.", worst.in_words()),
    })
}

/// All members store the same data, and the first to reach its quota stops the writes of the whole cluster.
fn database_growth(members: &[MemberResources], horizon_seconds: f64) -> Option<MemberRemark> {
    let growing = members.iter().filter_map(|member| Some((member, member.database_growth?, member.seconds_until_quota?)));
    let (member, growth, left) = growing.filter(|(.., left)| *left <= horizon_seconds).min_by(|one, other| one.2.total_cmp(&other.2))?;
    let sentence = format!(
        "{}'s database was still growing at the end, by {}/s. At that rate it goes from {} to its quota of {} in about {}, unless a \
         compaction frees space first.",
        member.name,
        size(growth.mib_per_second()),
        size(growth.to_mib),
        mebibytes(member.quota_mib),
        time_left(left)
    );
    Some(MemberRemark { kind: RemarkKind::DatabaseGrowth, members: vec![member.name.clone()], sentence })
}

fn memory_growth(members: &[MemberResources]) -> Option<MemberRemark> {
    let growing = members.iter().filter_map(|member| Some((member.name.clone(), member.memory_growth?))).collect_vec();
    let (name, growth) = growing.iter().max_by(|(_, one), (_, other)| one.mib_per_second().total_cmp(&other.mib_per_second()))?;
    let sentence = format!(
        "Memory had not levelled off on {}: in the last {}, {name}'s peak rose from {} to {}.",
        list(growing.iter().map(|(name, _)| name), "and"),
        seconds(growth.seconds),
        mebibytes(growth.from_mib),
        mebibytes(growth.to_mib)
    );
    Some(MemberRemark { kind: RemarkKind::MemoryGrowth, members: growing.into_iter().map(|(name, _)| name).collect(), sentence })
}
