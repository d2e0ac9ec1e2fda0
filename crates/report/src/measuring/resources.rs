//! What the members and this machine were busy with during the counted load, from the samples of the record.

use std::collections::BTreeMap;
use std::ops::Range;

use itertools::Itertools as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::metric::{DiskWrite, Resource, Statistic};
use ticketcd_history::event::{Event, MemberChange, MemberEvent};
use ticketcd_history::fault::{FaultAction, ProcessAction, ProcessOperation};
use ticketcd_history::metrics::{Bucket, HostSample, MemberMetrics, MetricsSample, Timer};
use ticketcd_history::{MemberIndex, Nanos};

use crate::measuring::disk_latency::{DiskHistogram, DiskLatency, slowest_between};
use crate::measuring::drivers::Drivers;
use crate::measuring::growth::{self, Growth};
use crate::measuring::ranked::Ranked;
use crate::measuring::space_alarm::has_reached_quota;
use crate::measuring::spool::{Record, Spool};
use crate::measuring::windows::{SECOND, Timeline, Window};
use crate::numbers::MIB;

/// A member whose last sample is older than this at the end of the load has no trend.
const SAMPLE_AGE_MAX: Nanos = 3 * SECOND;

/// The members are read once more when the load ends. That sample arrives within this time, or not at all.
const CLOSING_SAMPLE_TIME: Nanos = SECOND;

/// A disk write that takes longer than this is a stall, which must not be lost because it ended just outside a window.
const STALL_US: u64 = 64_000;

/// What the cluster and the machine were busy with. Without samples, which not every run can take, its parts are empty.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ResourcesResult {
    /// The members that could be read at least twice, in their order.
    #[serde(serialize_with = "crate::json::a_line_each")]
    pub members: Vec<MemberResources>,
    /// Typical latency of a proposal: the pending proposals of all members, divided by the entries applied per second.
    pub proposal_ms: Option<f64>,
    /// The machine that this program ran on; on a cluster of our own, the members' too.
    pub host: Option<HostResources>,
}

impl ResourcesResult {
    /// The same without the disk figures of these members. A process that is frozen during an fsync counts the whole pause as that fsync.
    pub(crate) fn without_disks_of(mut self, frozen: &[String]) -> Self {
        for member in self.members.iter_mut().filter(|member| frozen.contains(&member.name)) {
            (member.fsync, member.fsync_ms, member.fsync_share) = (None, None, 0.0);
            (member.backend_commit, member.backend_commit_ms, member.backend_commit_share) = (None, None, 0.0);
        }
        self
    }

    /// What the member needed that needed most: bytes, processors or milliseconds. For a percentile of disk writes, that is the upper
    /// bound of its bucket. None when no member has the figure.
    pub fn most(&self, resource: Resource) -> Option<f64> {
        let of = |member: &MemberResources| match resource {
            // A metric that a store does not publish is recorded as 0.
            Resource::Memory => Some(member.resident_mib * MIB).filter(|bytes| *bytes > 0.0),
            Resource::Database => Some(member.database_mib * MIB).filter(|bytes| *bytes > 0.0),
            Resource::Processor => Some(member.cpu_percent / 100.0),
            Resource::Disk(DiskWrite::Fsync, Statistic::Mean) => member.fsync_ms,
            Resource::Disk(DiskWrite::Commit, Statistic::Mean) => member.backend_commit_ms,
            Resource::Disk(write, statistic) => Some(member.disk(write)?.bucket(statistic)?.figure_ms()),
        };
        self.members.iter().filter_map(of).reduce(f64::max)
    }
}

impl MemberResources {
    pub fn disk(&self, write: DiskWrite) -> Option<&DiskLatency> {
        match write {
            DiskWrite::Fsync => self.fsync.as_ref(),
            DiskWrite::Commit => self.backend_commit.as_ref(),
        }
    }
}

/// What one member was busy with: means over the counted load, times of faults included.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct MemberResources {
    /// `m1`, …
    pub name: String,
    /// Seconds of the load that the figures are from: when it was down or silent there are none.
    pub seconds: f64,
    /// Mean time to make an entry of its log durable.
    pub fsync_ms: Option<f64>,
    /// Share of the time that it did that.
    pub fsync_share: f64,
    /// Percentiles of its WAL fsyncs. None if it made none, or if the record has no histogram buckets.
    pub fsync: Option<DiskLatency>,
    /// Mean time to make a batch of changes to its database durable.
    pub backend_commit_ms: Option<f64>,
    /// Share of the time that it did that.
    pub backend_commit_share: f64,
    /// Percentiles of its backend commits.
    pub backend_commit: Option<DiskLatency>,
    /// Mean round trip to its peers. A member measures it 5 s after its start and then every 30 s: without a measurement in this time
    /// it is the last one before, and a run may have none.
    pub peer_round_trip_ms: Option<f64>,
    /// 90th percentile of the response time of its status, which needs neither its disk nor another member.
    pub status_ms: Option<f64>,
    /// Whether it led for most of the time.
    pub leads: bool,
    /// Processor time, in percent of one processor.
    pub cpu_percent: f64,
    /// How many CPUs it may use (GOMAXPROCS), where its release publishes that.
    pub processors: Option<u64>,
    /// Typical time from the commit of an entry until it was applied: the median backlog, divided by the entries applied per second.
    pub apply_wait_ms: Option<f64>,
    /// Memory, at most.
    pub resident_mib: f64,
    /// Size of its database, at most.
    pub database_mib: f64,
    /// How much of that was in use, at most.
    pub database_in_use_mib: f64,
    /// The quota of its database.
    pub quota_mib: f64,
    /// How its database grew, if it was still growing at the end.
    pub database_growth: Option<Growth>,
    /// How long after the end the database would reach its quota at that rate.
    pub seconds_until_quota: Option<f64>,
    /// How its memory grew, if it was still growing at the end.
    pub memory_growth: Option<Growth>,
    /// New leaders it saw. The first leader that it learns of after a restart is not counted.
    pub leader_changes: u64,
    /// Median number of pending proposals.
    pub proposals_pending: u64,
    /// Proposals that failed.
    pub proposals_failed: u64,
    /// Entries that took it unusually long to apply.
    pub slow_applies: u64,
    /// Whether it raised the NOSPACE alarm. An alarm that another member or a client raised does not count.
    pub no_space: bool,
}

/// What this machine was busy with: means over the counted load.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct HostResources {
    /// Processors the machine has, by its own count.
    pub processors: f64,
    /// Processor time of everything on the machine, in percent of all processors.
    pub busy_percent: f64,
    /// Processor time of this program, with its drivers on this machine, in percent of one processor.
    pub own_cpu_percent: f64,
    /// Memory of this program, at most.
    pub own_resident_mib: f64,
    /// Share of the time that this program, or the driver that did so most, waited for a processor when it wanted to wake up.
    pub own_late_share: f64,
    /// Processor time of the thread that records all events, in percent of one processor.
    pub recorder_cpu_percent: f64,
    /// The same for the thread of the link proxies.
    pub proxies_cpu_percent: f64,
}

#[derive(Default)]
pub struct Samples {
    members: BTreeMap<MemberIndex, Spool<MetricsSample>>,
    host: Spool<HostSample>,
    pub(crate) drivers: Drivers,
    /// What members said of themselves.
    statuses: Spool<StatusSample>,
    /// When the processes of members started and ended.
    lives: Vec<MemberEvent>,
}

/// A status response of a member.
#[derive(Clone, Serialize, Deserialize)]
struct StatusSample {
    member: MemberIndex,
    at: Nanos,
    took: Nanos,
    leads: bool,
    /// The last entry that it had applied.
    applied: u64,
    database_bytes: u64,
    /// Whether it had raised the NOSPACE alarm.
    no_space: bool,
}

impl Record for StatusSample {
    fn span(&self) -> (Nanos, Nanos) {
        (self.at, self.at)
    }
}

/// The metrics that are levels rather than totals.
#[derive(Clone, Copy, Serialize, Deserialize)]
struct Gauges {
    incarnation: u32,
    resident_bytes: u64,
    database_bytes: u64,
    database_in_use_bytes: u64,
    proposals_pending: u64,
    apply_backlog: Option<u64>,
}

/// What one pass over a member's samples yields: by how much its totals grew, and its gauges.
#[derive(Default)]
struct Usage {
    nanos: Nanos,
    growth: MemberMetrics,
    fsyncs: DiskHistogram,
    commits: DiskHistogram,
    gauges: Spool<(Nanos, Gauges)>,
    last: Option<MetricsSample>,
}

impl Usage {
    fn add(&mut self, sample: MetricsSample) {
        let Some(now) = sample.metrics.as_deref() else { return };
        let MemberMetrics { resident_bytes, database_bytes, database_in_use_bytes, proposals_pending, apply_backlog, .. } = *now;
        let incarnation = sample.incarnation;
        let gauges = Gauges { incarnation, resident_bytes, database_bytes, database_in_use_bytes, proposals_pending, apply_backlog };
        self.gauges.push((sample.at, gauges));
        if let Some(earlier) = self.last.take() {
            self.fsyncs.add(DiskWrite::Fsync, &earlier, &sample);
            self.commits.add(DiskWrite::Commit, &earlier, &sample);
            // Totals begin anew with each start.
            if let Some(then) = earlier.metrics.filter(|_| earlier.incarnation == incarnation) {
                self.nanos += sample.at.saturating_sub(earlier.at);
                self.add_growth(&then, now);
            }
        }
        self.last = Some(sample);
    }

    fn add_growth(&mut self, then: &MemberMetrics, now: &MemberMetrics) {
        let add = |sum: &mut u64, then: u64, now: u64| *sum = sum.saturating_add(now.saturating_sub(then));
        let add_timer = |sum: &mut Timer, then: Timer, now: Timer| {
            add(&mut sum.count, then.count, now.count);
            add(&mut sum.sum_us, then.sum_us, now.sum_us);
        };
        let growth = &mut self.growth;
        add_timer(&mut growth.fsync, then.fsync, now.fsync);
        add_timer(&mut growth.backend_commit, then.backend_commit, now.backend_commit);
        add_timer(&mut growth.peer_round_trip, then.peer_round_trip, now.peer_round_trip);
        add(&mut growth.cpu_us, then.cpu_us, now.cpu_us);
        add(&mut growth.leader_changes, new_leaders(then), new_leaders(now));
        add(&mut growth.proposals_failed, then.proposals_failed, now.proposals_failed);
        add(&mut growth.slow_applies, then.slow_applies, now.slow_applies);
    }
}

impl Samples {
    pub fn observe(&mut self, event: &Event) {
        match event {
            Event::Metrics(sample) => self.members.entry(sample.member).or_default().push(sample.clone()),
            Event::DriverSample(_) | Event::DriverLost(_) | Event::Paused(_) => self.drivers.observe(event),
            Event::Member(change) => self.lives.push(change.clone()),
            Event::Host(sample) => self.host.push(sample.clone()),
            Event::Sample(sample) => {
                let Some(status) = &sample.status else { return };
                let no_space = has_reached_quota(status);
                let (leads, applied) = (status.leader_id == status.member_id && !status.lacks_raft(), status.applied_index);
                let database_bytes = status.database_bytes.unsigned_abs();
                self.statuses.push(StatusSample {
                    member: sample.member,
                    at: sample.at,
                    took: sample.took,
                    leads,
                    applied,
                    database_bytes,
                    no_space,
                });
            }
            _ => {}
        }
    }

    /// The members whose metrics were requested, in their order.
    pub(crate) fn members(&self) -> impl Iterator<Item = MemberIndex> {
        self.members.keys().copied()
    }

    /// The samples of a member that have its metrics.
    pub(crate) fn readable(&self, member: MemberIndex, moments: Range<Nanos>) -> impl DoubleEndedIterator<Item = MetricsSample> {
        self.members.get(&member).map(|samples| samples.range(moments)).into_iter().flatten().filter(|sample| sample.metrics.is_some())
    }

    /// The same window, but including the sample of a member that was taken when the load ended.
    fn with_closing_sample(&self, member: MemberIndex, window: &Window) -> Window {
        let closing = self.readable(member, window.until..window.until.saturating_add(CLOSING_SAMPLE_TIME)).next();
        match closing {
            Some(sample) if window.ends_load() => Window { until: sample.at + 1, ..window.clone() },
            _ => window.clone(),
        }
    }

    /// The most memory or the largest database that any member reported in a window, even if it was read only once. None for another
    /// resource.
    pub(crate) fn peak(&self, resource: Resource, window: &Window) -> Option<f64> {
        let peaks = self.members().map(|member| self.peak_of(member, resource, &self.with_closing_sample(member, window)));
        peaks.max().filter(|bytes| *bytes > 0).map(|bytes| bytes as f64)
    }

    /// A member's status has the size of its database too, and is read more often than its metrics.
    fn peak_of(&self, member: MemberIndex, resource: Resource, window: &Window) -> u64 {
        let by_metrics = self.readable(member, window.from..window.until).filter_map(|sample| size(resource, &sample)).max().unwrap_or(0);
        if resource != Resource::Database {
            return by_metrics;
        }
        let statuses = self.statuses.range(window.from..window.until).filter(|status| status.member == member);
        statuses.map(|status| status.database_bytes).fold(by_metrics, u64::max)
    }

    /// The largest size in the first samples after a window that has no closing sample. A growing size peaks at the very end of a window.
    pub(crate) fn size_after(&self, resource: Resource, window: &Window) -> Option<f64> {
        if window.ends_load() {
            return None;
        }
        let next = |member| self.readable(member, window.until..window.until.saturating_add(SAMPLE_AGE_MAX)).next();
        self.members().filter_map(|member| size(resource, &next(member)?)).max().map(|bytes| bytes as f64)
    }

    /// How often ticketcd started a member's process in a window.
    pub(crate) fn starts(&self, member: MemberIndex, window: &Window) -> u64 {
        let changes = self.lives.iter().filter(|event| event.member == member && window.contains(event.at));
        changes.filter(|event| matches!(event.change, MemberChange::Started { .. })).count() as u64
    }

    /// The members whose use of a resource in a window is not known, although they were running. `measured` are the window's figures.
    pub(crate) fn unmeasured(&self, resource: Resource, window: &Window, measured: &ResourcesResult) -> Vec<String> {
        let is_unmeasured = |member: &MemberIndex| {
            let was_sampled = self.members[member].range(window.from..window.until).next().is_some();
            let has_figures = measured.members.iter().any(|figures| figures.name == member.name());
            let is_complete = has_figures && self.is_seen_to_end(*member, resource, window);
            was_sampled && !is_complete && !self.was_down(*member, window)
        };
        self.members().filter(is_unmeasured).map(|member| member.name()).collect()
    }

    fn was_down(&self, member: MemberIndex, window: &Window) -> bool {
        let changes = || self.lives.iter().filter(|event| event.member == member);
        let has_exited = |event: &MemberEvent| matches!(event.change, MemberChange::Exited { .. });
        // A member that has just started may not have been read yet.
        let is_recent = |event: &MemberEvent| event.at >= window.from.max(window.until.saturating_sub(SAMPLE_AGE_MAX));
        changes().rfind(|event| event.at < window.until).is_some_and(|event| has_exited(event) || is_recent(event))
    }

    /// Whether a member could still be read at the end of a window, and was not stuck in an fsync that never returned.
    fn is_seen_to_end(&self, member: MemberIndex, resource: Resource, window: &Window) -> bool {
        let Some(last_inside) = self.readable(member, 0..window.until).next_back() else { return false };
        let after = self.readable(member, window.until..Nanos::MAX).next_back();
        let last = after.as_ref().unwrap_or(&last_inside);
        let is_stuck = |(then, now): (&MemberMetrics, &MemberMetrics)| then.fsync.count == now.fsync.count && now.proposals_pending > 0;
        let never_returned = matches!(resource, Resource::Disk(DiskWrite::Fsync, _))
            && after.is_some()
            && last_inside.metrics.as_deref().zip(last.metrics.as_deref()).is_some_and(is_stuck);
        window.until.saturating_sub(last.at) <= SAMPLE_AGE_MAX && !never_returned
    }

    /// The stalls at the edges of a window, which the samples within it do not show. etcd counts a write only when it returns, and a
    /// member makes one write at a time. So a write that was still running when the window ended shows up in the first later sample
    /// with a higher count of writes.
    fn stalls_at_edges(&self, member: MemberIndex, write: DiskWrite, window: &Window) -> Vec<Bucket> {
        let across = |at: Nanos| {
            let last = self.readable(member, 0..at).next_back()?;
            let mut after = self.readable(member, at..Nanos::MAX).take_while(|later| later.incarnation == last.incarnation);
            after.find_map(|later| Some((later.at, *slowest_between(write, &last, &later)?)))
        };
        // What precedes other windows may be slow for a reason of its own, such as the previous fault.
        let first_inside = self.readable(member, window.from..window.until).next().map(|sample| sample.at);
        let at_start = window.fault.and_then(|_| across(window.from)).filter(|(at, _)| Some(*at) == first_inside);
        // A write ends at most one sampling period before its sample, so a short one that shows late began after the window.
        let may_span_end = |(at, bucket): &(Nanos, Bucket)| {
            bucket.at_most_us.is_none_or(|us| at.saturating_sub(window.until) <= SAMPLE_AGE_MAX.saturating_add(us.saturating_mul(1_000)))
        };
        let at_end = window.owns_its_end.then(|| across(window.until)).flatten().filter(may_span_end);
        at_start.into_iter().chain(at_end).map(|(_, bucket)| bucket).filter(|bucket| bucket.above_us >= STALL_US).collect()
    }

    /// The figures of a part of the run.
    pub fn during(&self, window: &Window) -> ResourcesResult {
        let applied_per_second = self.applied_per_second(window);
        let members: Vec<MemberResources> =
            self.members().filter_map(|member| self.of_member(member, window, applied_per_second)).collect();
        let host = host_resources(self.host.range(window.from..window.until));
        let pending: u64 = members.iter().map(|member| member.proposals_pending).sum();
        let proposal_ms = applied_per_second.map(|rate| pending as f64 / rate * 1e3);
        let with_drivers = |host: HostResources| HostResources {
            own_cpu_percent: host.own_cpu_percent + self.drivers.local_cpu_percent(window),
            own_late_share: host.own_late_share.max(self.drivers.late_share_max(window)),
            ..host
        };
        ResourcesResult { members, proposal_ms, host: host.map(with_drivers) }
    }

    /// The figures of a part of the run as evidence for a diagnosis. A member that is paused in the middle of a disk write reports the
    /// pause as that write's duration, so its figures say nothing about its disk.
    pub(crate) fn as_evidence(&self, window: &Window, timeline: &Timeline) -> ResourcesResult {
        let paused = timeline.active(window.from, window.until).flat_map(|(_, fault)| &fault.actions).filter_map(|action| match action {
            FaultAction::Process(ProcessAction { member, operation: ProcessOperation::Pause, .. }) => Some(*member),
            _ => None,
        });
        self.during(window).without_disks_of(&paused.unique().map(MemberIndex::name).collect_vec())
    }

    /// Entries that the cluster applied a second. Nothing while it applied none.
    fn applied_per_second(&self, window: &Window) -> Option<f64> {
        let mut statuses = self.statuses.range(window.from..window.until);
        let first = statuses.next()?;
        let last = statuses.max_by_key(|status| status.applied)?;
        let seconds = last.at.saturating_sub(first.at) as f64 / 1e9;
        let applied = last.applied.saturating_sub(first.applied) as f64;
        (seconds > 0.0 && applied > 0.0).then(|| applied / seconds)
    }

    /// The last round trip to its peers that a member measured before a moment.
    fn round_trip_before(&self, member: MemberIndex, until: Nanos) -> Option<f64> {
        let totals = self.readable(member, 0..until).rev().filter_map(|sample| Some(sample.metrics.as_ref()?.peer_round_trip));
        // Totals begin at zero.
        let (later, earlier) = totals.chain([Timer::default()]).tuple_windows().find(|(later, earlier)| later.count > earlier.count)?;
        mean_ms(Timer { count: later.count - earlier.count, sum_us: later.sum_us.saturating_sub(earlier.sum_us) })
    }

    /// A member's figures; nothing when it could not be read twice in one life, for only then is there a difference.
    fn of_member(&self, member: MemberIndex, window: &Window, applied_per_second: Option<f64>) -> Option<MemberResources> {
        // The closing sample alone makes no second one, because it may follow the first within milliseconds.
        self.readable(member, window.from..window.until).nth(1)?;
        let window = &self.with_closing_sample(member, window);
        let mut usage = Usage::default();
        self.readable(member, window.from..window.until).for_each(|sample| usage.add(sample));
        let Usage { nanos, growth, fsyncs, commits, gauges, last } = usage;
        let (last, seconds, count) = (last.filter(|_| nanos > 0)?, nanos as f64 / 1e9, gauges.iter().count());
        let MemberMetrics { quota_bytes, processors, .. } = *last.metrics?;
        let quota_mib = quota_bytes as f64 / MIB;
        let with_stalls = |write, mut histogram: DiskHistogram, mut timer: Timer| {
            for stall in self.stalls_at_edges(member, write, window) {
                histogram.add_one(&stall);
                timer = Timer { count: timer.count.saturating_add(1), sum_us: timer.sum_us.saturating_add(stall.above_us) };
            }
            (histogram.latency(), mean_ms(timer))
        };
        let (fsync, fsync_ms) = with_stalls(DiskWrite::Fsync, fsyncs, growth.fsync);
        let (backend_commit, backend_commit_ms) = with_stalls(DiskWrite::Commit, commits, growth.backend_commit);
        let over_time = |gauge: fn(Gauges) -> u64| gauges.iter().map(move |(at, gauges)| (at, gauge(gauges)));
        let most_mib = |gauge| over_time(gauge).map(|(_, bytes)| bytes).max().unwrap_or(0) as f64 / MIB;
        let backlog = gauges.iter().filter_map(|(_, gauges)| gauges.apply_backlog).collect::<Ranked>().nth(count as u64 / 2);
        // A restarted member grows quickly while it catches up, which says nothing about the load.
        let has_trend = gauges.iter().nth(count / 2 - 1)?.1.incarnation == last.incarnation && window.until - last.at <= SAMPLE_AGE_MAX;
        let trend = |gauge, threshold| growth::at_end(over_time(gauge), threshold).filter(|_| has_trend);
        let database_growth = trend(|gauges| gauges.database_bytes, &growth::DATABASE)
            .filter(|growth| growth.survives_compaction(over_time(|gauges| gauges.database_in_use_bytes)));
        let statuses = || self.statuses.range(window.from..window.until).filter(|status| status.member == member);
        // Records of earlier builds do not say how long a status took.
        let status_nanos: Ranked = statuses().map(|status| status.took).filter(|took| *took > 0).collect();
        Some(MemberResources {
            name: member.name(),
            seconds,
            fsync_ms,
            fsync_share: growth.fsync.sum_us as f64 / 1e6 / seconds,
            fsync,
            backend_commit,
            backend_commit_ms,
            backend_commit_share: growth.backend_commit.sum_us as f64 / 1e6 / seconds,
            peer_round_trip_ms: mean_ms(growth.peer_round_trip).or_else(|| self.round_trip_before(member, window.until)),
            status_ms: status_nanos.p90().map(|nanos| nanos as f64 / 1e6),
            leads: 2 * statuses().filter(|status| status.leads).count() > statuses().count(),
            cpu_percent: growth.cpu_us as f64 / 1e4 / seconds,
            processors,
            apply_wait_ms: backlog.zip(applied_per_second).map(|(backlog, rate)| backlog as f64 / rate * 1e3),
            resident_mib: most_mib(|gauges| gauges.resident_bytes),
            database_mib: self.peak_of(member, Resource::Database, window) as f64 / MIB,
            database_in_use_mib: most_mib(|gauges| gauges.database_in_use_bytes),
            quota_mib,
            database_growth,
            seconds_until_quota: database_growth.and_then(|growth| growth.seconds_until(quota_mib)),
            memory_growth: trend(|gauges| gauges.resident_bytes, &growth::MEMORY),
            leader_changes: growth.leader_changes,
            // The median: while a fault is in force, proposals pile up.
            proposals_pending: gauges.iter().map(|(_, gauges)| gauges.proposals_pending).collect::<Ranked>().median()?,
            proposals_failed: growth.proposals_failed,
            slow_applies: growth.slow_applies,
            no_space: statuses().any(|status| status.no_space),
        })
    }
}

/// The leaders that a member has seen after its first one. etcd counts the first one too, so a restart would look like an election.
pub(crate) fn new_leaders(metrics: &MemberMetrics) -> u64 {
    metrics.leader_changes.saturating_sub(1)
}

/// The memory or the database size in a sample, in bytes. None for another resource.
fn size(resource: Resource, sample: &MetricsSample) -> Option<u64> {
    let metrics = sample.metrics.as_deref()?;
    match resource {
        Resource::Memory => Some(metrics.resident_bytes),
        Resource::Database => Some(metrics.database_bytes),
        Resource::Processor | Resource::Disk(..) => None,
    }
}

fn mean_ms(timer: Timer) -> Option<f64> {
    (timer.count > 0).then(|| timer.sum_us as f64 / 1e3 / timer.count as f64)
}

fn host_resources(samples: impl DoubleEndedIterator<Item = HostSample> + Clone) -> Option<HostResources> {
    let (first, last) = (samples.clone().next()?, samples.clone().next_back()?);
    let micros = last.at.saturating_sub(first.at) as f64 / 1e3;
    let busy = last.busy_us.saturating_sub(first.busy_us) as f64;
    let all = busy + last.idle_us.saturating_sub(first.idle_us) as f64;
    if micros <= 0.0 || all <= 0.0 {
        return None;
    }
    Some(HostResources {
        // The clock of processor time is coarser than ours.
        processors: (all / micros).round().max(1.0),
        busy_percent: busy / all * 100.0,
        own_cpu_percent: last.own_cpu_us.saturating_sub(first.own_cpu_us) as f64 / micros * 100.0,
        own_late_share: last.own_late_us.saturating_sub(first.own_late_us) as f64 / micros,
        recorder_cpu_percent: last.recorder_cpu_us.saturating_sub(first.recorder_cpu_us) as f64 / micros * 100.0,
        proxies_cpu_percent: last.proxies_cpu_us.saturating_sub(first.proxies_cpu_us) as f64 / micros * 100.0,
        own_resident_mib: samples.fold(first.own_resident_bytes, |most, sample| most.max(sample.own_resident_bytes)) as f64 / MIB,
    })
}

#[cfg(test)]
mod tests {
    use ticketcd_history::event::{MemberSample, MemberStatus};

    use super::*;

    const SECOND: Nanos = 1_000_000_000;

    fn sample(seconds: u64, incarnation: u32, metrics: Option<MemberMetrics>) -> Event {
        Event::Metrics(MetricsSample { member: MemberIndex(0), incarnation, at: seconds * SECOND, metrics: metrics.map(Box::new) })
    }

    fn metrics(fsyncs: u64, fsync_us: u64, cpu_us: u64, database_bytes: u64) -> Option<MemberMetrics> {
        let fsync = Timer { count: fsyncs, sum_us: fsync_us };
        Some(MemberMetrics { fsync, cpu_us, database_bytes, ..MemberMetrics::default() })
    }

    fn during(events: &[Event], from: u64, until: u64) -> ResourcesResult {
        let mut samples = Samples::default();
        events.iter().for_each(|event| samples.observe(event));
        samples.during(&Window { name: "steady".into(), from: from * SECOND, until: until * SECOND, ..Window::default() })
    }

    #[test]
    fn totals_that_begin_anew_with_a_start_are_not_subtracted_from_each_other() {
        let events = [
            sample(0, 1, metrics(1_000, 9_000_000, 9_000_000, 1)), // before the window
            sample(10, 1, metrics(2_000, 10_000_000, 10_000_000, 3 << 20)),
            sample(12, 1, metrics(2_100, 10_200_000, 11_000_000, 4 << 20)),
            sample(13, 1, None),
            sample(14, 2, metrics(5, 100, 100, 2 << 20)),
            sample(16, 2, metrics(105, 200_100, 1_000_100, 2 << 20)),
        ];
        let resources = during(&events, 10, 20);
        let [member] = resources.members.as_slice() else { panic!("{resources:?}") };
        assert_eq!((member.name.as_str(), member.seconds), ("m1", 4.0));
        assert_eq!((member.fsync_ms, member.fsync_share), (Some(2.0), 0.1));
        assert_eq!(member.cpu_percent, 50.0);
        assert_eq!(member.database_mib, 4.0);
        assert_eq!(member.backend_commit_ms, None, "there was none");
        assert_eq!(resources.host, None);
    }

    #[test]
    fn the_latency_of_a_proposal_follows_from_the_pending_ones() {
        let status = |at: u64, applied_index| {
            let status = MemberStatus { applied_index, ..MemberStatus::default() };
            Event::Sample(MemberSample { member: MemberIndex(0), at: at * SECOND, status: Some(status), took: 0 })
        };
        let pending =
            |seconds, proposals_pending| sample(seconds, 1, Some(MemberMetrics { proposals_pending, ..MemberMetrics::default() }));
        let events = [status(10, 5_000), pending(11, 20), pending(12, 900), pending(13, 30), status(14, 9_000)];
        assert_eq!(during(&events, 10, 20).proposal_ms, Some(30.0));
        assert_eq!(during(&events[..3], 10, 20).proposal_ms, None);
    }

    #[test]
    fn the_wait_for_the_apply_loop_follows_from_its_backlog_and_the_last_round_trip_is_remembered() {
        let status = |at: u64, applied_index| {
            let status = MemberStatus { applied_index, ..MemberStatus::default() };
            Event::Sample(MemberSample { member: MemberIndex(0), at: at * SECOND, status: Some(status), took: 0 })
        };
        let peer_round_trip = Timer { count: 2, sum_us: 3_000 };
        let behind =
            |seconds| sample(seconds, 1, Some(MemberMetrics { apply_backlog: Some(40), peer_round_trip, ..MemberMetrics::default() }));
        let events = [behind(5), status(10, 5_000), behind(11), behind(12), status(14, 9_000)];
        let member = during(&events, 10, 20).members.remove(0);
        assert_eq!((member.apply_wait_ms, member.peer_round_trip_ms), (Some(40.0), Some(1.5)));
    }

    #[test]
    fn one_sample_tells_nothing() {
        assert_eq!(during(&[sample(11, 1, metrics(1, 1, 1, 1))], 10, 20), ResourcesResult::default());
    }

    #[test]
    fn the_machine_is_busy_by_all_its_processors_and_we_by_one() {
        let host = |seconds: u64, own_cpu_us, busy_us, idle_us| {
            Event::Host(HostSample {
                at: seconds * SECOND,
                own_cpu_us,
                busy_us,
                idle_us,
                own_resident_bytes: 5 << 20,
                own_late_us: own_cpu_us / 2,
                recorder_cpu_us: own_cpu_us / 5,
                proxies_cpu_us: own_cpu_us / 10,
            })
        };
        let resources = during(&[host(10, 0, 0, 0), host(11, 500_000, 1_000_000, 3_010_000)], 10, 20);
        let machine = resources.host.unwrap();
        assert_eq!((machine.processors, machine.own_cpu_percent, machine.own_resident_mib), (4.0, 50.0, 5.0));
        assert_eq!((machine.own_late_share, machine.recorder_cpu_percent, machine.proxies_cpu_percent), (0.25, 10.0, 5.0));
        assert!((machine.busy_percent - 24.94).abs() < 0.01);
    }
}
