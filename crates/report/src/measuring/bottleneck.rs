//! What limited the run, decided from figures that were taken during the counted load.
//!
//! It is a diagnosis and no verdict: each threshold is a judgement, and is documented with its reason. When nothing was
//! measured, the bottleneck is reported as not known.

use itertools::Itertools as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_history::impact::Impact;

use crate::measuring::operations::OutcomeCounts;
use crate::measuring::resources::{MemberResources, ResourcesResult};

/// Above this share of a machine's processor time something always waits for a processor: some idle time is left even by
/// a load that could use more, between one wake-up and the next.
const PROCESSORS_BUSY_SHARE: f64 = 0.85;

/// A member that exceeds both this ratio to the others and this duration slows its clients down, and all clients when it leads.
const SLOWER: f64 = 4.0;
const SLOW_MS: f64 = 5.0;

/// A member that syncs its log or commits its database for more than half of the time has hardly time to gather the next
/// batch: from there on, a slower disk is a slower cluster.
const DISK_BUSY_SHARE: f64 = 0.5;

/// What makes up more than half of the time that a purchase takes is what a purchase waits for.
const PURCHASE_TIME_SHARE: f64 = 0.5;

/// What makes up more than half of the time that a proposal takes is what a proposal waits for.
const PROPOSAL_TIME_SHARE: f64 = 0.5;

/// A proposal of a follower travels to the leader, to the followers, back, and to the followers again.
const ROUND_TRIPS_OF_A_PROPOSAL: f64 = 2.0;

/// When more transactions are lost to other buyers than succeed, buyers slow each other down.
pub(super) const ATTEMPTS_LOST_SHARE: f64 = 0.5;

/// Buyers that wait for our recorder for more than a tenth of the time are slowed visibly.
const RECORDER_WAIT_SHARE: f64 = 0.1;

/// A program that sleeps for 20 ms at a time and waits for a processor for a third of the time wakes up 10 ms late: so do its requests.
const OWN_LATE_SHARE: f64 = 0.33;

/// Near the quota: the alarm goes off at the next larger batch.
const QUOTA_SHARE: f64 = 0.95;

/// An open load of which less than this is shed has been made: single operations are shed at the peaks of a Poisson process.
const SHED_SHARE: f64 = 0.01;

/// With enough clients nothing is shed, and a cluster that falls behind shows in operations that time out or end after the load.
const OVERDUE_SHARE: f64 = 0.1;

/// A smaller part of the load than this, between faults, is too little to judge the cluster by.
const UNDISTURBED_SHARE: f64 = 0.25;

/// Acquiring a free lock is one of four requests. When most requests in flight wait for a lock, they wait for each other.
const QUEUED_SHARE: f64 = 0.6;

/// Buyers of a closed load of whom fewer than half are waiting for a response spend most of their time thinking: the pace is theirs.
const WAITING_SHARE: f64 = 0.5;

/// Other programs with more than this share of the processor time change a run by more than what one compares. On an idle machine
/// the kernel and the container engine take about a twentieth.
const DISTURBED_SHARE: f64 = 0.15;

/// What limited a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum LimitKind {
    /// Nothing: the load that was asked for was met.
    Nothing,
    /// This program: its processor time, or its recorder.
    OwnClient,
    /// Processor time of the members.
    ServerCpu,
    /// Processor time that other programs on the machine took.
    OtherPrograms,
    /// One member, which is far slower than the others.
    OneMember,
    /// The members' disks.
    Disk,
    /// The way between members.
    Network,
    /// The quota of the database.
    Quota,
    /// Buyers that buy the same tickets.
    Conflicts,
    /// The time an answer takes, while nothing that was measured was near its limit.
    #[serde(rename = "answer_time")]
    ResponseTime,
    /// Not known: nothing was measured.
    NotKnown,
    /// The members' apply loop: entries are committed faster than they are applied.
    Apply,
    /// The queue for a lock or an election.
    Lock,
}

/// What limited a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LimitResult {
    /// The kind of limit.
    pub by: LimitKind,
    /// In a sentence, with the figures behind it.
    pub sentence: String,
    /// Other resources near their limit, in sentences.
    pub also: Vec<String>,
}

impl Default for LimitResult {
    fn default() -> Self {
        Self::new(Limit::NoSamples, [])
    }
}

impl LimitResult {
    fn new<'run>(limit: Limit<'run>, also: impl IntoIterator<Item = Limit<'run>>) -> Self {
        Self { by: limit.kind(), sentence: limit.to_string(), also: also.into_iter().map(|other| other.to_string()).collect() }
    }

    /// The sentence, if there is evidence for it. That no measured resource was busy does not show what the limit was.
    pub(crate) fn shown(&self) -> Option<&str> {
        (!matches!(self.by, LimitKind::NotKnown | LimitKind::ResponseTime)).then_some(&self.sentence)
    }
}

/// A diagnosis, with the figures that it rests on. A lone number is a share, from 0 to 1.
#[derive(Clone, Copy)]
pub(crate) enum Limit<'run> {
    KeptUp { offered: u64, shed: u64, excludes_faults: bool },
    Thinking { waiting_share: f64 },
    Slowed(Slowdown),
    Quota(&'run MemberResources),
    Recorder(f64),
    LockQueue { queued: u64, requests: u64 },
    Conflicts(f64),
    OneMember { member: &'run MemberResources, what: &'static str, ms: f64, others_ms: f64 },
    HostCpu(CpuShares),
    OwnCpu(f64),
    OwnThread { work: &'static str, share: f64 },
    MemberCpu { member: &'run MemberResources, share: f64, processors: u64 },
    FsyncBusy { share: f64, mean_ms: Option<f64> },
    CommitBusy(f64),
    FsyncLatency { mean_ms: f64, share: f64 },
    Apply { wait_ms: f64 },
    Network { round_trip_ms: f64, proposal_ms: f64, own_ms: f64 },
    NoneNear,
    Disturbed,
    NoSamples,
}

impl Limit<'_> {
    fn kind(self) -> LimitKind {
        match self {
            Self::KeptUp { .. } | Self::Thinking { .. } => LimitKind::Nothing,
            Self::Slowed(_) | Self::Recorder(_) | Self::OwnCpu(_) | Self::OwnThread { .. } => LimitKind::OwnClient,
            Self::Quota(_) => LimitKind::Quota,
            Self::LockQueue { .. } => LimitKind::Lock,
            Self::Conflicts(_) => LimitKind::Conflicts,
            Self::OneMember { .. } => LimitKind::OneMember,
            Self::HostCpu(shares) => shares.largest(),
            Self::MemberCpu { .. } => LimitKind::ServerCpu,
            Self::FsyncBusy { .. } | Self::CommitBusy(_) | Self::FsyncLatency { .. } => LimitKind::Disk,
            Self::Apply { .. } => LimitKind::Apply,
            Self::Network { .. } => LimitKind::Network,
            Self::NoneNear => LimitKind::ResponseTime,
            Self::Disturbed | Self::NoSamples => LimitKind::NotKnown,
        }
    }
}

/// Who had which share of this machine's CPU time.
#[derive(Clone, Copy)]
pub(crate) struct CpuShares {
    pub(crate) processors: f64,
    pub(crate) busy: f64,
    pub(crate) members: f64,
    pub(crate) own: f64,
    pub(crate) others: f64,
    /// Whether `others` includes a member. A store that is not etcd reports no CPU time, and a short load may have one sample of a member.
    pub(crate) lacks_a_member: bool,
}

impl CpuShares {
    /// `local_members` is the number of members that run on this machine; none if they run elsewhere.
    fn of(resources: &ResourcesResult, local_members: Option<usize>) -> Option<Self> {
        let host = resources.host.as_ref()?;
        let of_all = |percent_of_one: f64| percent_of_one / 100.0 / host.processors;
        let members = local_members.map_or(0.0, |_| resources.members.iter().map(|member| of_all(member.cpu_percent)).sum());
        let (busy, own) = (host.busy_percent / 100.0, of_all(host.own_cpu_percent));
        let lacks_a_member = local_members.is_some_and(|all| members == 0.0 || resources.members.len() < all);
        Some(Self { processors: host.processors, busy, members, own, others: (busy - members - own).max(0.0), lacks_a_member })
    }

    pub(crate) fn largest(self) -> LimitKind {
        match self {
            Self { members, own, others, .. } if others > members.max(own) => LimitKind::OtherPrograms,
            Self { members, own, .. } if own >= members => LimitKind::OwnClient,
            _ => LimitKind::ServerCpu,
        }
    }
}

/// Whether the cluster met the demand. A bottleneck is named only on evidence that it did not.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub enum Demand {
    /// An open-loop load was served. The counts may leave out the time around faults.
    KeptUp { offered: u64, shed: u64, excludes_faults: bool },
    /// Most clients of a closed-loop load were in their think time.
    Thinking { waiting_share: f64 },
    /// An open-loop load fell behind, or the clients of a closed-loop load were mostly waiting.
    Exceeded,
    /// Faults covered too much of the load to tell, or the load was too short.
    #[default]
    NotKnown,
}

impl Demand {
    /// `waiting_share` is the share of the clients that were waiting for a response in the middle of the load.
    pub(crate) fn of_closed_loop(waiting_share: f64, outcomes: OutcomeCounts) -> Self {
        if waiting_share >= WAITING_SHARE {
            Self::Exceeded
        } else if outcomes.failed() as f64 > OVERDUE_SHARE * outcomes.due() as f64 {
            // Clients also think after a failure, so their idleness does not show that the cluster kept up.
            Self::NotKnown
        } else {
            Self::Thinking { waiting_share }
        }
    }

    /// `undisturbed` are the operations that were offered and shed away from faults, if there were any faults.
    pub(crate) fn of_open_loop(outcomes: OutcomeCounts, succeeded_late: u64, undisturbed: Option<(u64, u64)>) -> Self {
        let (due, overdue) = (outcomes.due(), succeeded_late + outcomes.timed_out + outcomes.unfinished);
        let exceeds = |part: u64, share: f64, all: u64| part as f64 > share * all as f64;
        let failed_in_faults = undisturbed.is_some() && exceeds(outcomes.errors, OVERDUE_SHARE, due);
        match undisturbed {
            // Failing quickly is not keeping up.
            _ if due == 0 || outcomes.errors > due / 2 => Self::NotKnown,
            _ if !failed_in_faults && !exceeds(outcomes.shed, SHED_SHARE, due) && !exceeds(overdue, OVERDUE_SHARE, due) => {
                Self::KeptUp { offered: due, shed: outcomes.shed, excludes_faults: false }
            }
            None => Self::Exceeded,
            Some((offered, _)) if !exceeds(offered, UNDISTURBED_SHARE, due) => Self::NotKnown,
            Some((offered, shed)) if exceeds(shed, SHED_SHARE, offered) => Self::Exceeded,
            Some((offered, shed)) => Self::KeptUp { offered, shed, excludes_faults: true },
        }
    }

    /// No fan is ever shed, so only the waits show whether the cluster kept up with a crowd. `slow_share` waited longer than the bound.
    pub(crate) fn for_crowd(self, slow_share: f64, has_faults: bool) -> Self {
        match self {
            Self::KeptUp { .. } if slow_share > OVERDUE_SHARE && has_faults => Self::NotKnown,
            Self::KeptUp { .. } if slow_share > OVERDUE_SHARE => Self::Exceeded,
            _ => self,
        }
    }
}

/// How loaded the cluster was, in addition to the resource samples.
#[derive(Default)]
pub struct Pressure {
    pub demand: Demand,
    /// At a typical moment, the requests that were waiting for a lock, and all requests in flight.
    pub queued_and_requests: (u64, u64),
    /// Share of the duration of operations that buyers spent waiting for the recorder.
    pub recorder_wait_share: f64,
    /// Share of all transactions that failed because another buyer came first.
    pub attempts_lost_share: f64,
    /// Median time of a purchase from when it was sent.
    pub purchase_ms: Option<f64>,
    /// Whether the members run on this machine.
    pub members_on_this_host: bool,
    /// Whether a member's pod runs on this machine although the members as a whole don't.
    pub shares_node_with_member: bool,
    /// How many members there are, with those whose metrics could not be read twice.
    pub members: usize,
    /// The members to which the load sent nothing.
    pub unused_members: Vec<String>,
    /// Why ticketcd held operations back, if it did.
    pub slowdown: Option<Slowdown>,
}

/// Why ticketcd held operations back to spare an existing cluster.
#[derive(Clone, Copy)]
pub struct Slowdown {
    /// The new leases that were allowed per second, if that limit held operations back.
    pub(crate) lease_limit: Option<u32>,
    pub(crate) for_space: bool,
    /// The writes that waited for room in the middle of an operation.
    pub(crate) delayed_writes: u64,
}

impl Slowdown {
    /// None if nothing was held back.
    pub(crate) fn of(impact: &Impact) -> Option<Self> {
        let lease_limit = (impact.held_back.for_leases > 0).then(|| impact.lease_limit.unwrap_or(0));
        let delayed_writes = impact.held_back.delayed_writes;
        let for_space = impact.held_back.for_space > 0 || delayed_writes > 0;
        (impact.held_back.total() > 0).then_some(Self { lease_limit, for_space, delayed_writes })
    }
}

pub fn decide(resources: &ResourcesResult, pressure: &Pressure) -> LimitResult {
    if let Some(slowdown) = pressure.slowdown {
        return LimitResult::new(Limit::Slowed(slowdown), []);
    }
    if resources.members.is_empty() && resources.host.is_none() {
        return LimitResult::default();
    }
    let Pressure { queued_and_requests: (queued, requests), recorder_wait_share, attempts_lost_share, .. } = *pressure;
    let cpu = CpuShares::of(resources, pressure.members_on_this_host.then_some(pressure.members));
    let cpu = cpu.map(|cpu| CpuShares { lacks_a_member: cpu.lacks_a_member || pressure.shares_node_with_member, ..cpu });
    let quota = quota(&resources.members);
    // A full quota refuses writes, however few there are.
    let demand = if quota.is_some() { Demand::Exceeded } else { pressure.demand };
    let network = network(resources);
    // Other programs take whatever CPU time is left while the members wait for each other.
    let cpu = cpu.filter(|cpu| network.is_none() || cpu.largest() != LimitKind::OtherPrograms);
    // Causes before their effects: a full quota refuses instead of slowing down, and conflicts keep CPUs busy.
    let near = [
        quota,
        (recorder_wait_share >= RECORDER_WAIT_SHARE).then_some(Limit::Recorder(recorder_wait_share)),
        (queued > 1 && queued as f64 >= QUEUED_SHARE * requests as f64).then_some(Limit::LockQueue { queued, requests }),
        (attempts_lost_share >= ATTEMPTS_LOST_SHARE).then_some(Limit::Conflicts(attempts_lost_share)),
        one_member(&resources.members, &pressure.unused_members),
        cpu.filter(|cpu| cpu.busy >= PROCESSORS_BUSY_SHARE).map(Limit::HostCpu),
        // CPUs may be idle while a container's limit keeps ticketcd from using them.
        resources.host.as_ref().map(|host| host.own_late_share).filter(|share| *share >= OWN_LATE_SHARE).map(Limit::OwnCpu),
        member_processors(&resources.members),
        disk(&resources.members, pressure),
        apply_loop(resources),
        network,
    ];
    let mut near = near.into_iter().flatten();
    if let Some(saturated) = own_thread(resources) {
        // It delays every request or Raft message, whether or not the load was met.
        return LimitResult::new(saturated, near);
    }
    let limit = match demand {
        Demand::Exceeded => near.next().unwrap_or(Limit::NoneNear),
        Demand::KeptUp { offered, shed, excludes_faults } => Limit::KeptUp { offered, shed, excludes_faults },
        Demand::Thinking { waiting_share } => Limit::Thinking { waiting_share },
        Demand::NotKnown => Limit::Disturbed,
    };
    LimitResult::new(limit, near)
}

/// A thread of ticketcd that has no CPU time to spare, however many CPUs are idle.
fn own_thread(resources: &ResourcesResult) -> Option<Limit<'static>> {
    let host = resources.host.as_ref()?;
    let threads = [("link proxies", host.proxies_cpu_percent / 100.0), ("recorder", host.recorder_cpu_percent / 100.0)];
    threads.into_iter().find(|(_, share)| *share >= PROCESSORS_BUSY_SHARE).map(|(work, share)| Limit::OwnThread { work, share })
}

pub(crate) fn has_saturated_thread(resources: &ResourcesResult) -> bool {
    own_thread(resources).is_some()
}

fn quota(members: &[MemberResources]) -> Option<Limit<'_>> {
    let near = |member: &&MemberResources| member.quota_mib > 0.0 && member.database_mib >= QUOTA_SHARE * member.quota_mib;
    members.iter().find(|member| member.no_space).or_else(|| members.iter().find(near)).map(Limit::Quota)
}

/// A figure of a member, where it was measured.
type Figure = fn(&MemberResources) -> Option<f64>;

/// A slow follower delays only its own clients, because a write waits for a majority of the members.
fn one_member<'run>(members: &'run [MemberResources], unused: &[String]) -> Option<Limit<'run>> {
    let is_waited_for = |member: &MemberResources| member.leads || members.len() < 3 || !unused.contains(&member.name);
    let figures: [(&str, Figure); 2] =
        [("the mean WAL fsync time", |member| member.fsync_ms), ("the p90 status response time", |member| member.status_ms)];
    figures.into_iter().find_map(|(what, figure)| {
        let times = members.iter().filter_map(|member| Some((figure(member)?, member)));
        let ((ms, member), (others_ms, _)) = times.sorted_by(|(one, _), (other, _)| other.total_cmp(one)).next_tuple()?;
        (ms >= SLOW_MS && ms >= SLOWER * others_ms && is_waited_for(member)).then_some(Limit::OneMember { member, what, ms, others_ms })
    })
}

/// A member that uses all the CPUs that it may, on whichever machine it runs.
fn member_processors(members: &[MemberResources]) -> Option<Limit<'_>> {
    let shares = members.iter().filter_map(|member| {
        let processors = member.processors?;
        Some((member.cpu_percent / 100.0 / processors as f64, processors, member))
    });
    let (share, processors, member) = shares.max_by(|one, other| one.0.total_cmp(&other.0))?;
    (share >= PROCESSORS_BUSY_SHARE).then_some(Limit::MemberCpu { member, share, processors })
}

/// The share of a machine's processor time that went to programs other than this one and the members, which ran there too.
pub fn others_share(resources: &ResourcesResult) -> Option<f64> {
    CpuShares::of(resources, Some(resources.members.len())).map(|shares| shares.others)
}

/// The CPU share of other programs, if it is so large that the figures of a run with this many `members` cannot be compared. `None` if a
/// member has no CPU metrics: its CPU time would count as theirs.
pub(crate) fn disturbance(resources: &ResourcesResult, members: usize) -> Option<f64> {
    others_share(resources).filter(|share| resources.members.len() >= members && *share > DISTURBED_SHARE)
}

/// Whether other programs may have disturbed a run without [`disturbance`] showing it: the machine's CPU time was not measured, or much of
/// it went either to them or to a member that was not.
pub(crate) fn is_disturbance_unknown(resources: &ResourcesResult, members: usize) -> bool {
    match others_share(resources) {
        Some(share) => resources.members.len() < members && share > DISTURBED_SHARE,
        None => members > 0,
    }
}

fn disk(members: &[MemberResources], pressure: &Pressure) -> Option<Limit<'static>> {
    let busy = |figure: Figure| majority(members, figure).filter(|share| *share >= DISK_BUSY_SHARE);
    let mean_ms = majority(members, |member| member.fsync_ms);
    let latency = || {
        let (mean_ms, median_ms) = (mean_ms?, pressure.purchase_ms.filter(|median| *median > 0.0)?);
        // The mean of the parts may exceed the median of the wholes.
        (mean_ms >= PURCHASE_TIME_SHARE * median_ms).then(|| Limit::FsyncLatency { mean_ms, share: (mean_ms / median_ms).min(1.0) })
    };
    let fsync = busy(|member| Some(member.fsync_share)).map(|share| Limit::FsyncBusy { share, mean_ms });
    fsync.or_else(|| busy(|member| Some(member.backend_commit_share)).map(Limit::CommitBusy)).or_else(latency)
}

/// A proposal is pending until it is applied: where most of that time lies after its commit, neither disk nor network explains it.
fn apply_loop(resources: &ResourcesResult) -> Option<Limit<'static>> {
    let wait_ms = majority(&resources.members, |member| member.apply_wait_ms)?;
    (wait_ms >= SLOW_MS && wait_ms >= PROPOSAL_TIME_SHARE * resources.proposal_ms?).then_some(Limit::Apply { wait_ms })
}

/// A member that has quick disks and responds at once, and whose proposals take long all the same, waits for the network if the round trip
/// to its peers accounts for that time.
fn network(resources: &ResourcesResult) -> Option<Limit<'static>> {
    let members = &resources.members;
    let own_ms = majority(members, |member| Some(member.fsync_ms? + member.status_ms?))?;
    let proposal_ms = resources.proposal_ms.filter(|took| members.len() > 1 && *took >= SLOW_MS && *took >= SLOWER * own_ms)?;
    let round_trip_ms = majority(members, |member| member.peer_round_trip_ms)?;
    let explains = ROUND_TRIPS_OF_A_PROPOSAL * round_trip_ms >= PROPOSAL_TIME_SHARE * proposal_ms;
    explains.then_some(Limit::Network { round_trip_ms, proposal_ms, own_ms })
}

/// What a majority of the members reaches: a write waits for as many, not for the slowest.
fn majority(members: &[MemberResources], figure: Figure) -> Option<f64> {
    members.iter().filter_map(figure).sorted_by(|left, right| right.total_cmp(left)).nth(members.len() / 2)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::measuring::resources::HostResources;

    fn member(name: &str) -> MemberResources {
        MemberResources {
            name: name.to_owned(),
            seconds: 10.0,
            fsync_ms: Some(1.0),
            fsync_share: 0.1,
            cpu_percent: 20.0,
            database_mib: 10.0,
            quota_mib: 2048.0,
            ..MemberResources::default()
        }
    }

    /// An idle cluster of three on a machine of four processors.
    fn calm() -> ResourcesResult {
        let host =
            HostResources { processors: 4.0, busy_percent: 30.0, own_cpu_percent: 20.0, own_late_share: 0.05, ..HostResources::default() };
        ResourcesResult { members: ["m1", "m2", "m3"].map(member).to_vec(), host: Some(host), proposal_ms: None }
    }

    /// Buyers who do not think, and wait 10 ms for each response.
    #[test]
    fn a_saturated_thread_of_ticketcd_comes_before_the_slow_network_that_it_looks_like() {
        for (proxies_cpu_percent, recorder_cpu_percent, words) in [(95.0, 20.0, "link proxies"), (5.0, 90.0, "recorder")] {
            let mut resources = ResourcesResult { proposal_ms: Some(80.0), ..calm() };
            resources.members.iter_mut().for_each(|member| (member.peer_round_trip_ms, member.status_ms) = (Some(40.0), Some(1.0)));
            assert_eq!(decide(&resources, &pressed()).by, LimitKind::Network);
            resources.host = resources.host.map(|host| HostResources { proxies_cpu_percent, recorder_cpu_percent, ..host });
            for pressure in [pressed(), Pressure::default()] {
                let limit = decide(&resources, &pressure);
                assert!(limit.by == LimitKind::OwnClient && limit.sentence.contains(words), "{limit:?}");
            }
        }
    }

    fn pressed() -> Pressure {
        Pressure { demand: Demand::Exceeded, purchase_ms: Some(10.0), members_on_this_host: true, ..Pressure::default() }
    }

    #[track_caller]
    fn assert_limit(resources: &ResourcesResult, pressure: &Pressure, by: LimitKind, figures: &[&str]) {
        let limit = decide(resources, pressure);
        assert_eq!(limit.by, by, "{limit:?}");
        for figure in figures {
            assert!(limit.sentence.contains(figure), "{figure:?} is not in {:?}", limit.sentence);
        }
    }

    #[test]
    fn without_samples_it_is_not_known() {
        assert_limit(&ResourcesResult::default(), &pressed(), LimitKind::NotKnown, &["not known"]);
    }

    #[test]
    fn when_nothing_is_near_its_limit_no_bottleneck_is_shown() {
        assert_limit(&calm(), &pressed(), LimitKind::ResponseTime, &["not known"]);
        assert_eq!(decide(&calm(), &pressed()).shown(), None);
    }

    #[test]
    fn clients_that_think_after_many_failures_do_not_show_that_the_cluster_kept_up() {
        let demand =
            |errors| Demand::of_closed_loop(0.2, OutcomeCounts { succeeded: 90, timed_out: 5, errors, ..OutcomeCounts::default() });
        assert!(matches!([5, 6].map(demand), [Demand::Thinking { .. }, Demand::NotKnown]));
    }

    #[test]
    fn a_load_that_was_met_was_limited_by_nothing() {
        let thinking = Pressure { demand: Demand::of_closed_loop(0.2, OutcomeCounts::default()), ..pressed() };
        assert_limit(&calm(), &thinking, LimitKind::Nothing, &["20% of the clients"]);
        assert_limit(&calm(), &open(10, 0, None), LimitKind::Nothing, &["(10 of 1,000 operations shed)"]);
        assert_limit(&calm(), &open(11, 0, None), LimitKind::ResponseTime, &[]);
        assert_limit(&calm(), &open(0, 500, None), LimitKind::ResponseTime, &[]);
    }

    fn open(shed: u64, succeeded_late: u64, undisturbed: Option<(u64, u64)>) -> Pressure {
        let outcomes = OutcomeCounts { succeeded: 1_000 - shed, shed, ..OutcomeCounts::default() };
        Pressure { demand: Demand::of_open_loop(outcomes, succeeded_late, undisturbed), ..pressed() }
    }

    #[test]
    fn under_faults_a_bottleneck_needs_enough_undisturbed_load() {
        assert_limit(&calm(), &open(0, 0, Some((0, 0))), LimitKind::Nothing, &["(0 of 1,000 operations shed)"]);
        assert_limit(&calm(), &open(57, 0, Some((120, 0))), LimitKind::NotKnown, &[]);
        assert_limit(&calm(), &open(57, 0, Some((600, 0))), LimitKind::Nothing, &["0 of 600", "not counting faults"]);
        assert_limit(&calm(), &open(57, 0, Some((600, 30))), LimitKind::ResponseTime, &[]);
        let refused = OutcomeCounts { succeeded: 600, errors: 400, ..OutcomeCounts::default() };
        assert_eq!(Demand::of_open_loop(refused, 0, Some((120, 0))), Demand::NotKnown);
    }

    #[test]
    fn a_crowd_that_waited_was_not_kept_up_with() {
        let none_shed = open(0, 0, None).demand;
        let demands = [(0.05, true), (0.8, true), (0.8, false)].map(|(slow_share, has_faults)| none_shed.for_crowd(slow_share, has_faults));
        assert_eq!(demands, [none_shed, Demand::NotKnown, Demand::Exceeded]);
    }

    #[test]
    fn clients_that_wait_for_a_lock_wait_for_each_other() {
        let queued = |queued_and_requests| Pressure { queued_and_requests, ..pressed() };
        assert_limit(&calm(), &queued((59, 60)), LimitKind::Lock, &["59 of 60 requests"]);
        assert_limit(&calm(), &queued((15, 60)), LimitKind::ResponseTime, &[]);
        assert_limit(&calm(), &queued((1, 1)), LimitKind::ResponseTime, &[]);
    }

    #[test]
    fn resources_near_their_limit_are_named_although_the_load_was_reached() {
        let mut resources = calm();
        resources.host.as_mut().unwrap().busy_percent = 95.0;
        let limit = decide(&resources, &Pressure { demand: Demand::of_closed_loop(0.2, OutcomeCounts::default()), ..pressed() });
        assert_eq!((limit.by, limit.also.len()), (LimitKind::Nothing, 1));
        assert!(limit.also[0].contains("95% of 4 CPUs"), "{limit:?}");
    }

    #[test]
    fn a_member_that_is_far_slower_than_the_others_is_named() {
        let slow = |fsync_ms, status_ms, leads| {
            let mut resources = calm();
            resources.members.iter_mut().for_each(|member| member.status_ms = Some(0.5));
            resources.members[1] = MemberResources { fsync_ms: Some(fsync_ms), status_ms: Some(status_ms), leads, ..member("m2") };
            resources
        };
        assert_limit(&slow(30.0, 0.5, false), &pressed(), LimitKind::OneMember, &["m2, a follower", "mean WAL fsync time is 30 ms"]);
        assert_limit(&slow(1.0, 40.0, true), &pressed(), LimitKind::OneMember, &["m2, the leader", "p90 status response time is 40 ms"]);
        assert_limit(&slow(3.0, 1.5, true), &pressed(), LimitKind::ResponseTime, &[]);
        let elsewhere = Pressure { unused_members: vec!["m2".to_owned()], ..pressed() };
        assert_limit(&slow(30.0, 0.5, false), &elsewhere, LimitKind::ResponseTime, &[]);
        assert_limit(&slow(30.0, 0.5, true), &elsewhere, LimitKind::OneMember, &["m2, the leader"]);
    }

    #[test]
    fn a_program_that_waits_for_a_processor_is_the_limit() {
        let mut resources = calm();
        resources.host.as_mut().unwrap().own_late_share = 0.6;
        assert_limit(&resources, &pressed(), LimitKind::OwnClient, &["too little CPU time", "60%"]);
    }

    #[test]
    fn who_keeps_the_processors_busy_is_named() {
        let busy = |own, each_member| {
            let mut resources = calm();
            let host = resources.host.as_mut().unwrap();
            (host.busy_percent, host.own_cpu_percent) = (95.0, own);
            resources.members.iter_mut().for_each(|member| member.cpu_percent = each_member);
            resources
        };
        assert_limit(&busy(60.0, 100.0), &pressed(), LimitKind::ServerCpu, &["95% of 4", "members 75%", "ticketcd 15%"]);
        assert_limit(&busy(240.0, 40.0), &pressed(), LimitKind::OwnClient, &["ticketcd 60%"]);
        assert_limit(&busy(20.0, 20.0), &pressed(), LimitKind::OtherPrograms, &["probably", "other programs 75%"]);
        assert_limit(
            &busy(20.0, 0.0),
            &pressed(),
            LimitKind::OtherPrograms,
            &["of the members or of other programs", "unmeasured members and other programs 90%"],
        );
        let of_five = Pressure { members: 5, ..pressed() };
        assert_limit(&busy(20.0, 20.0), &of_five, LimitKind::OtherPrograms, &["of the members or of", "members and other programs 75%"]);
        assert_limit(&busy(60.0, 100.0), &of_five, LimitKind::ServerCpu, &["members 75%", "unmeasured members and other programs"]);
        // The processors of members elsewhere are not ours.
        let external = Pressure { members_on_this_host: false, ..pressed() };
        assert_limit(&busy(240.0, 400.0), &external, LimitKind::OwnClient, &["ticketcd 60%, other programs 35%"]);
    }

    #[test]
    fn the_disk_limits_when_a_majority_waits_for_it() {
        let mut resources = calm();
        resources.members[0].fsync_share = 0.8;
        assert_limit(&resources, &pressed(), LimitKind::ResponseTime, &[]);
        resources.members[2].fsync_share = 0.6;
        assert_limit(&resources, &pressed(), LimitKind::Disk, &["60% of the time in WAL fsync (1.0 ms per fsync)"]);
        let mut resources = calm();
        resources.members.iter_mut().for_each(|member| member.backend_commit_share = 0.5);
        assert_limit(&resources, &pressed(), LimitKind::Disk, &["50% of the time in database commits"]);
        let quick = Pressure { purchase_ms: Some(2.0), ..pressed() };
        assert_limit(&calm(), &quick, LimitKind::Disk, &["1.0 ms on a majority of members, which is 50% of the median latency"]);
    }

    #[test]
    fn the_network_limits_when_members_wait_for_nothing_else() {
        let slow = |proposal_ms, status_ms| {
            let mut resources = ResourcesResult { proposal_ms: Some(proposal_ms), ..calm() };
            resources.members.iter_mut().for_each(|member| (member.status_ms, member.peer_round_trip_ms) = (Some(status_ms), Some(21.0)));
            resources
        };
        assert_limit(&slow(60.0, 4.0), &pressed(), LimitKind::Network, &["takes 60 ms, of which only 5.0 ms", "takes at least 21 ms"]);
        let mut beside_others = slow(60.0, 4.0);
        beside_others.host.as_mut().unwrap().busy_percent = 100.0;
        assert_limit(&beside_others, &pressed(), LimitKind::Network, &[]);
        // Busy members make proposals wait, too.
        assert_limit(&slow(60.0, 40.0), &pressed(), LimitKind::ResponseTime, &[]);
        assert_limit(&slow(4.0, 0.1), &pressed(), LimitKind::ResponseTime, &[]);
        let mut alone = slow(60.0, 4.0);
        alone.members.truncate(1);
        assert_limit(&alone, &pressed(), LimitKind::ResponseTime, &[]);
    }

    #[test]
    fn slow_proposals_are_not_the_network_unless_the_round_trip_explains_them() {
        let slow = |peer_round_trip_ms, apply_wait_ms| {
            let member = MemberResources { status_ms: Some(1.0), peer_round_trip_ms, apply_wait_ms, ..member("m") };
            ResourcesResult { proposal_ms: Some(60.0), members: vec![member; 3], ..calm() }
        };
        assert_limit(&slow(Some(0.4), Some(55.0)), &pressed(), LimitKind::Apply, &["waits 55 ms"]);
        assert_limit(&slow(Some(0.4), Some(6.0)), &pressed(), LimitKind::ResponseTime, &[]);
        assert_limit(&slow(None, None), &pressed(), LimitKind::ResponseTime, &[]);
        assert_limit(&slow(Some(25.0), Some(6.0)), &pressed(), LimitKind::Network, &[]);
    }

    #[test]
    fn the_cpu_of_a_member_on_another_machine_is_named_only_if_its_cpus_are_known() {
        let remote = Pressure { members_on_this_host: false, ..pressed() };
        let busy = |processors| {
            let mut resources = calm();
            resources.members[1] = MemberResources { cpu_percent: 190.0, processors, ..member("m2") };
            resources
        };
        assert_limit(&busy(Some(2)), &remote, LimitKind::ServerCpu, &["m2 used 95% of its 2 CPUs"]);
        assert_limit(&busy(Some(8)), &remote, LimitKind::ResponseTime, &[]);
        assert_limit(&busy(None), &remote, LimitKind::ResponseTime, &["no measured resource"]);
        let without_metrics = ResourcesResult { members: Vec::new(), ..calm() };
        assert_limit(&without_metrics, &remote, LimitKind::ResponseTime, &["no measured resource"]);
    }

    #[test]
    fn refusals_and_conflicts_come_before_what_they_cause() {
        let mut resources = calm();
        resources.host.as_mut().unwrap().busy_percent = 95.0;
        let losing = Pressure { attempts_lost_share: 0.6, ..pressed() };
        assert_limit(&resources, &losing, LimitKind::Conflicts, &["60% of the completed transactions"]);
        assert_eq!(decide(&resources, &losing).also.len(), 1);
        let waiting = Pressure { recorder_wait_share: 0.2, ..losing };
        assert_limit(&resources, &waiting, LimitKind::OwnClient, &["20% of their time"]);
        resources.members[1].no_space = true;
        let met = Pressure { demand: Demand::of_closed_loop(0.1, OutcomeCounts::default()), ..pressed() };
        assert_limit(&resources, &met, LimitKind::Quota, &["m2 raised its NOSPACE alarm at 10 MiB of 2,048 MiB"]);
        let mut near = calm();
        near.members[0].database_mib = 2000.0;
        assert_limit(&near, &pressed(), LimitKind::Quota, &["m1's database uses 2,000 MiB of the 2,048 MiB allowed"]);
    }
}
