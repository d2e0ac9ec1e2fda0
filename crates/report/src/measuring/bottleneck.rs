//! What limited the run, decided from figures that were taken during the counted load.
//!
//! It is a diagnosis and no verdict: each threshold is a judgement, and is documented with its reason. When nothing was
//! measured, the bottleneck is reported as not known.

use itertools::Itertools as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_history::impact::{HeldBack, Impact};

use crate::measuring::operations::OutcomeCounts;
use crate::measuring::resources::{HostResources, MemberResources, ResourcesResult};
use crate::numbers::{count, counted, mebibytes, milliseconds, percent};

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
const ATTEMPTS_LOST_SHARE: f64 = 0.5;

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
        let sentence = "not known: there are too few samples of the members and of this machine".to_owned();
        Self { by: LimitKind::NotKnown, sentence, also: Vec::new() }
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
    pub(crate) fn of_closed_loop(waiting_share: f64) -> Self {
        if waiting_share < WAITING_SHARE { Self::Thinking { waiting_share } } else { Self::Exceeded }
    }

    /// `undisturbed` are the operations that were offered and shed away from faults, if there were any faults.
    pub(crate) fn of_open_loop(outcomes: OutcomeCounts, succeeded_late: u64, undisturbed: Option<(u64, u64)>) -> Self {
        let (due, overdue) = (outcomes.due(), succeeded_late + outcomes.timed_out + outcomes.unfinished);
        let exceeds = |part: u64, share: f64, all: u64| part as f64 > share * all as f64;
        match undisturbed {
            _ if due == 0 => Self::NotKnown,
            _ if !exceeds(outcomes.shed, SHED_SHARE, due) && !exceeds(overdue, OVERDUE_SHARE, due) => {
                Self::KeptUp { offered: due, shed: outcomes.shed, excludes_faults: false }
            }
            None => Self::Exceeded,
            Some((offered, _)) if !exceeds(offered, UNDISTURBED_SHARE, due) => Self::NotKnown,
            Some((offered, shed)) if exceeds(shed, SHED_SHARE, offered) => Self::Exceeded,
            Some((offered, shed)) => Self::KeptUp { offered, shed, excludes_faults: true },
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
    /// How many members there are, with those whose metrics could not be read twice.
    pub members: usize,
    /// Why ticketcd held operations back, if it did.
    pub slowdown: Option<String>,
}

/// Why ticketcd held operations back to spare an existing cluster, as the end of a sentence; `None` if it did not.
pub(crate) fn slowdown(impact: &Impact) -> Option<String> {
    let HeldBack { for_leases, for_space } = impact.held_back;
    let limit = count(impact.lease_limit.unwrap_or(0).into());
    let reasons = [
        (for_leases, format!("so that other clients' leases expire on time (at most {limit} new leases/s without --allow leases)")),
        (for_space, "so that the writes in flight could not fill the database".to_owned()),
    ];
    Some(reasons.into_iter().filter(|(operations, _)| *operations > 0).map(|(_, reason)| reason).join(", and "))
        .filter(|text| !text.is_empty())
}

pub fn decide(resources: &ResourcesResult, pressure: &Pressure) -> LimitResult {
    if let Some(reason) = &pressure.slowdown {
        return LimitResult { by: LimitKind::OwnClient, sentence: format!("ticketcd: it slowed the load down {reason}"), also: Vec::new() };
    }
    if resources.members.is_empty() && resources.host.is_none() {
        return LimitResult::default();
    }
    // Causes before their effects: a full quota refuses instead of slowing down, and conflicts keep CPUs busy.
    let near = [
        quota(&resources.members),
        recorder(pressure),
        lock_queue(pressure),
        conflicts(pressure),
        one_member(&resources.members),
        processors(resources, pressure),
        own_processor(resources),
        member_processors(&resources.members),
        disk(&resources.members, pressure),
        apply_loop(resources),
        network(resources),
    ];
    let mut near = near.into_iter().flatten();
    let (by, sentence) = match pressure.demand {
        // A full quota refuses writes, however few there are.
        demand if demand == Demand::Exceeded || quota(&resources.members).is_some() => {
            near.next().unwrap_or_else(|| (LimitKind::ResponseTime, response_time(resources, pressure)))
        }
        Demand::KeptUp { offered, shed, excludes_faults } => {
            let scope = if excludes_faults { ", not counting faults and the seconds around them" } else { "" };
            let shed = format!("{} of {} shed{scope}", count(shed), counted(offered, "operation"));
            (LimitKind::Nothing, format!("nothing: the cluster kept up with the requested rate ({shed})"))
        }
        Demand::Thinking { waiting_share } => {
            let clients = format!("typically {} of the clients were waiting for a response", percent(waiting_share));
            (LimitKind::Nothing, format!("nothing: the cluster kept up with the load; {clients} and the rest were in their think time"))
        }
        Demand::Exceeded | Demand::NotKnown => (LimitKind::NotKnown, "not known: too little of the load ran undisturbed".to_owned()),
    };
    LimitResult { by, sentence, also: near.map(|(_, sentence)| sentence).collect() }
}

fn lock_queue(pressure: &Pressure) -> Option<(LimitKind, String)> {
    let (queued, requests) = pressure.queued_and_requests;
    let sentence =
        || format!("the queue for a lock: typically {} of {} in flight were waiting for one", count(queued), counted(requests, "request"));
    (queued > 1 && queued as f64 >= QUEUED_SHARE * requests as f64).then(|| (LimitKind::Lock, sentence()))
}

fn quota(members: &[MemberResources]) -> Option<(LimitKind, String)> {
    let near = |member: &&MemberResources| member.quota_mib > 0.0 && member.database_mib >= QUOTA_SHARE * member.quota_mib;
    let member = members.iter().find(|member| member.no_space).or_else(|| members.iter().find(near))?;
    let (name, [database, quota]) = (&member.name, [member.database_mib, member.quota_mib].map(mebibytes));
    let sentence = if member.no_space {
        format!("the quota: {name} raised its NOSPACE alarm at {database} of {quota}")
    } else {
        format!("the quota: {name}'s database uses {database} of the {quota} allowed")
    };
    Some((LimitKind::Quota, sentence))
}

fn recorder(pressure: &Pressure) -> Option<(LimitKind, String)> {
    let share = pressure.recorder_wait_share;
    let sentence = || format!("ticketcd: clients spent {} of their time waiting for their requests to be recorded", percent(share));
    (share >= RECORDER_WAIT_SHARE).then(|| (LimitKind::OwnClient, sentence()))
}

fn conflicts(pressure: &Pressure) -> Option<(LimitKind, String)> {
    let share = pressure.attempts_lost_share;
    let sentence =
        || format!("conflicts: {} of all transactions failed because another client changed the same keys first", percent(share));
    (share >= ATTEMPTS_LOST_SHARE).then(|| (LimitKind::Conflicts, sentence()))
}

/// A figure of a member, where it was measured.
type Figure = fn(&MemberResources) -> Option<f64>;

fn one_member(members: &[MemberResources]) -> Option<(LimitKind, String)> {
    let figures: [(&str, Figure); 2] = [("WAL fsync", |member| member.fsync_ms), ("a status request", |member| member.status_ms)];
    figures.into_iter().find_map(|(what, figure)| {
        let times = members.iter().filter_map(|member| Some((figure(member)?, member)));
        let ((slowest, member), (next, _)) = times.sorted_by(|(one, _), (other, _)| other.total_cmp(one)).next_tuple()?;
        let role = if member.leads { "the leader" } else { "a follower" };
        let takes = format!("{what} takes {} on this member, but at most {} on the others", milliseconds(slowest), milliseconds(next));
        (slowest >= SLOW_MS && slowest >= SLOWER * next).then(|| (LimitKind::OneMember, format!("{}, {role}: {takes}", member.name)))
    })
}

/// Processors may be free, and this program may not use them: a container has its limits.
fn own_processor(resources: &ResourcesResult) -> Option<(LimitKind, String)> {
    let share = resources.host.as_ref()?.own_late_share;
    let sentence = || format!("ticketcd: it got too little CPU time and spent {} of the time waiting for a CPU", percent(share));
    (share >= OWN_LATE_SHARE).then(|| (LimitKind::OwnClient, sentence()))
}

fn processors(resources: &ResourcesResult, pressure: &Pressure) -> Option<(LimitKind, String)> {
    let host = resources.host.as_ref()?;
    let busy = host.busy_percent / 100.0;
    if busy < PROCESSORS_BUSY_SHARE {
        return None;
    }
    let (members, own, others) = shares(host, resources, pressure.members_on_this_host);
    // A store that is not etcd has no metrics that state its CPU time, and a short load may have one sample of a member.
    let lacks_a_member = pressure.members_on_this_host && (members == 0.0 || resources.members.len() < pressure.members);
    let of_members = if members > 0.0 { format!("members {}, ", percent(members)) } else { String::new() };
    let rest = if lacks_a_member { "unmeasured members and other programs" } else { "other programs" };
    let parts = format!("{of_members}ticketcd {}, {rest} {}", percent(own), percent(others));
    let (kind, whose) = if others > members.max(own) && lacks_a_member {
        (LimitKind::OtherPrograms, "CPU time of the members or of other programs on this machine")
    } else if others > members.max(own) {
        (LimitKind::OtherPrograms, "CPU time of other programs on this machine")
    } else if own >= members {
        (LimitKind::OwnClient, "ticketcd's CPU time")
    } else {
        (LimitKind::ServerCpu, "the members' CPU time")
    };
    Some((kind, format!("{whose}: {} of {:.0} CPUs were busy ({parts})", percent(busy), host.processors)))
}

/// A member that uses all the CPUs that it may, on whichever machine it runs.
fn member_processors(members: &[MemberResources]) -> Option<(LimitKind, String)> {
    let shares = members.iter().filter_map(|member| {
        let processors = member.processors?;
        Some((member.cpu_percent / 100.0 / processors as f64, processors, member))
    });
    let (share, processors, member) = shares.max_by(|one, other| one.0.total_cmp(&other.0))?;
    let sentence = || format!("the members' CPU time: {} used {} of its {}", member.name, percent(share), counted(processors, "CPU"));
    (share >= PROCESSORS_BUSY_SHARE).then(|| (LimitKind::ServerCpu, sentence()))
}

/// The share of a machine's processor time that went to programs other than this one and the members, which ran there too.
pub fn others_share(resources: &ResourcesResult) -> Option<f64> {
    resources.host.as_ref().map(|host| shares(host, resources, true).2)
}

/// The CPU share of other programs, if it is so large that the figures of a run with this many `members` cannot be compared. `None` if a
/// member has no CPU metrics: its CPU time would count as theirs.
pub(crate) fn disturbance(resources: &ResourcesResult, members: usize) -> Option<f64> {
    others_share(resources).filter(|share| resources.members.len() >= members && *share > DISTURBED_SHARE)
}

/// The shares that the members, this program and all others had of the machine's processor time.
fn shares(host: &HostResources, resources: &ResourcesResult, members_on_this_host: bool) -> (f64, f64, f64) {
    let of_all = |percent_of_one: f64| percent_of_one / 100.0 / host.processors;
    let members = if members_on_this_host { resources.members.iter().map(|member| of_all(member.cpu_percent)).sum() } else { 0.0 };
    let own = of_all(host.own_cpu_percent);
    (members, own, (host.busy_percent / 100.0 - members - own).max(0.0))
}

fn disk(members: &[MemberResources], pressure: &Pressure) -> Option<(LimitKind, String)> {
    // Without members the disk limits nothing.
    let fsync_share = majority(members, |member| Some(member.fsync_share)).unwrap_or(0.0);
    let commit_share = majority(members, |member| Some(member.backend_commit_share)).unwrap_or(0.0);
    let fsync_ms = majority(members, |member| member.fsync_ms);
    let of_a_purchase = part_of_a_purchase(fsync_ms, pressure);
    let mean = fsync_ms.map(|mean| format!(" ({} per fsync)", milliseconds(mean))).unwrap_or_default();
    let sentence = if fsync_share >= DISK_BUSY_SHARE {
        format!("the disk: a majority of members spent {} of the time in WAL fsync{mean}", percent(fsync_share))
    } else if commit_share >= DISK_BUSY_SHARE {
        format!("the disk: a majority of members spent {} of the time in database commits", percent(commit_share))
    } else if let (Some(share), Some(mean)) = (of_a_purchase, fsync_ms) {
        format!(
            "the disk: WAL fsync takes {} on a majority of members, which is {} of the median latency",
            milliseconds(mean),
            percent(share)
        )
    } else {
        return None;
    };
    Some((LimitKind::Disk, sentence))
}

/// A proposal is pending until it is applied: where most of that time lies after its commit, neither disk nor network explains it.
fn apply_loop(resources: &ResourcesResult) -> Option<(LimitKind, String)> {
    let wait = majority(&resources.members, |member| member.apply_wait_ms)?;
    let proposal = resources.proposal_ms?;
    let sentence =
        || format!("the apply loop: on a majority of members, a committed entry waits {} before it is applied", milliseconds(wait));
    (wait >= SLOW_MS && wait >= PROPOSAL_TIME_SHARE * proposal).then(|| (LimitKind::Apply, sentence()))
}

/// A member that has quick disks and responds at once, and whose proposals take long all the same, waits for the network if the round trip
/// to its peers accounts for that time.
fn network(resources: &ResourcesResult) -> Option<(LimitKind, String)> {
    let members = &resources.members;
    let own = majority(members, |member| Some(member.fsync_ms? + member.status_ms?))?;
    let proposal = resources.proposal_ms.filter(|took| members.len() > 1 && *took >= SLOW_MS && *took >= SLOWER * own)?;
    let round_trip = majority(members, |member| member.peer_round_trip_ms)?;
    if ROUND_TRIPS_OF_A_PROPOSAL * round_trip < PROPOSAL_TIME_SHARE * proposal {
        return None;
    }
    let [proposal, own, round_trip] = [proposal, own, round_trip].map(milliseconds);
    let sentence = format!(
        "the network: a round trip between members takes {round_trip}, and a proposal takes {proposal}, of which \
         only {own} is a member's own work"
    );
    Some((LimitKind::Network, sentence))
}

/// The share that something has of the median purchase, when that is most of it.
fn part_of_a_purchase(part_ms: Option<f64>, pressure: &Pressure) -> Option<f64> {
    let share = part_ms? / pressure.purchase_ms.filter(|whole| *whole > 0.0)?;
    // The mean of the parts may exceed the median of the wholes.
    (share >= PURCHASE_TIME_SHARE).then_some(share.min(1.0))
}

fn response_time(resources: &ResourcesResult, pressure: &Pressure) -> String {
    let purchase = pressure.purchase_ms.map(|median| format!(" (median {})", milliseconds(median))).unwrap_or_default();
    let mut figures = Vec::new();
    figures.extend(resources.host.as_ref().map(|host| format!("CPUs {:.0}% busy", host.busy_percent)));
    figures.extend(majority(&resources.members, |member| member.fsync_ms).map(|mean| format!("WAL fsync {}", milliseconds(mean))));
    let figures = if figures.is_empty() { String::new() } else { format!(" ({})", figures.join(", ")) };
    match not_measured(resources, pressure) {
        Some(missing) => format!("response latency{purchase}: no measured resource was near its limit{figures}, but {missing}"),
        None => format!("response latency{purchase}: no resource was near its limit{figures}"),
    }
}

/// What may have been the limit without showing in the samples.
fn not_measured(resources: &ResourcesResult, pressure: &Pressure) -> Option<String> {
    let Some(busiest) = resources.members.iter().max_by(|one, other| one.cpu_percent.total_cmp(&other.cpu_percent)) else {
        return Some("the members' metrics were not available".to_owned());
    };
    let MemberResources { name, cpu_percent, processors, .. } = busiest;
    let is_unknown = processors.is_none() && !pressure.members_on_this_host;
    is_unknown.then(|| format!("{name} used {cpu_percent:.0}% of a CPU and does not report how many CPUs it has"))
}

/// What a majority of the members reaches: a write waits for as many, not for the slowest.
fn majority(members: &[MemberResources], figure: Figure) -> Option<f64> {
    members.iter().filter_map(figure).sorted_by(|left, right| right.total_cmp(left)).nth(members.len() / 2)
}

#[cfg(test)]
mod tests {
    use super::*;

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
            HostResources { processors: 4.0, busy_percent: 30.0, own_cpu_percent: 20.0, own_resident_mib: 50.0, own_late_share: 0.05 };
        ResourcesResult { members: ["m1", "m2", "m3"].map(member).to_vec(), host: Some(host), proposal_ms: None }
    }

    /// Buyers who do not think, and wait 10 ms for each response.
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
    fn when_nothing_is_near_its_limit_it_is_the_response_time() {
        assert_limit(&calm(), &pressed(), LimitKind::ResponseTime, &["10 ms", "30% busy", "1.0 ms"]);
    }

    #[test]
    fn a_load_that_was_met_was_limited_by_nothing() {
        let thinking = Pressure { demand: Demand::of_closed_loop(0.2), ..pressed() };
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
        let limit = decide(&resources, &Pressure { demand: Demand::of_closed_loop(0.2), ..pressed() });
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
        assert_limit(&slow(30.0, 0.5, false), &pressed(), LimitKind::OneMember, &["m2, a follower", "fsync takes 30 ms on this member"]);
        assert_limit(
            &slow(1.0, 40.0, true),
            &pressed(),
            LimitKind::OneMember,
            &["m2, the leader", "a status request takes 40 ms on this member"],
        );
        assert_limit(&slow(3.0, 1.5, true), &pressed(), LimitKind::ResponseTime, &[]);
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
        assert_limit(&busy(20.0, 20.0), &pressed(), LimitKind::OtherPrograms, &["other programs 75%"]);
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
        assert_limit(&slow(60.0, 4.0), &pressed(), LimitKind::Network, &["takes 60 ms, of which only 5.0 ms", "takes 21 ms"]);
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
    fn the_cpu_of_a_member_on_another_machine_is_named_or_said_to_be_unknown() {
        let remote = Pressure { members_on_this_host: false, ..pressed() };
        let busy = |processors| {
            let mut resources = calm();
            resources.members[1] = MemberResources { cpu_percent: 190.0, processors, ..member("m2") };
            resources
        };
        assert_limit(&busy(Some(2)), &remote, LimitKind::ServerCpu, &["m2 used 95% of its 2 CPUs"]);
        assert_limit(&busy(Some(8)), &remote, LimitKind::ResponseTime, &["no resource was near its limit"]);
        assert_limit(&busy(None), &remote, LimitKind::ResponseTime, &["no measured resource", "m2 used 190% of a CPU"]);
        let without_metrics = ResourcesResult { members: Vec::new(), ..calm() };
        assert_limit(&without_metrics, &remote, LimitKind::ResponseTime, &["metrics were not available"]);
    }

    #[test]
    fn refusals_and_conflicts_come_before_what_they_cause() {
        let mut resources = calm();
        resources.host.as_mut().unwrap().busy_percent = 95.0;
        let losing = Pressure { attempts_lost_share: 0.6, ..pressed() };
        assert_limit(&resources, &losing, LimitKind::Conflicts, &["60% of all transactions"]);
        assert_eq!(decide(&resources, &losing).also.len(), 1);
        let waiting = Pressure { recorder_wait_share: 0.2, ..losing };
        assert_limit(&resources, &waiting, LimitKind::OwnClient, &["20% of their time"]);
        resources.members[1].no_space = true;
        let met = Pressure { demand: Demand::of_closed_loop(0.1), ..pressed() };
        assert_limit(&resources, &met, LimitKind::Quota, &["m2 raised its NOSPACE alarm at 10 MiB of 2,048 MiB"]);
        let mut near = calm();
        near.members[0].database_mib = 2000.0;
        assert_limit(&near, &pressed(), LimitKind::Quota, &["m1's database uses 2,000 MiB of the 2,048 MiB allowed"]);
    }
}
