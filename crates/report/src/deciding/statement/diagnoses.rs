//! The bottleneck of a run, and the remarks about its members.

use std::fmt;

use itertools::Itertools as _;

use crate::measuring::bottleneck::{CpuShares, Limit, LimitKind, Slowdown};
use crate::measuring::disk_latency::bound;
use crate::measuring::member_remarks::{Outlier, Remark};
use crate::numbers::{count, counted, counted_were, list, mebibytes, milliseconds, percent, precise_percent, size, time_left};

impl fmt::Display for Limit<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = match *self {
            Self::KeptUp { offered, shed, excludes_faults } => {
                let scope = if excludes_faults { ", not counting faults and the seconds around them" } else { "" };
                let shed = format!("{} of {} shed{scope}", count(shed), counted(offered, "operation"));
                format!("nothing: the cluster kept up with the requested rate ({shed})")
            }
            Self::Thinking { waiting_share } => format!(
                "nothing: the cluster kept up with the load; typically {} of the clients were waiting for a response and the rest were in \
                 their think time",
                percent(waiting_share)
            ),
            Self::Slowed(slowdown) => format!("ticketcd: it slowed the load down {slowdown}"),
            Self::Quota(member) => match [member.database_mib, member.quota_mib].map(mebibytes) {
                [database, quota] if member.no_space => {
                    format!("the quota: {} raised its NOSPACE alarm at {database} of {quota}", member.name)
                }
                [database, quota] => format!("the quota: {}'s database uses {database} of the {quota} allowed", member.name),
            },
            Self::Recorder(share) => {
                format!("ticketcd: clients spent {} of their time waiting for their requests to be recorded", percent(share))
            }
            Self::LockQueue { queued, requests } => {
                let (queued, all) = (count(queued), counted(requests, "request"));
                format!("the queue for a lock: typically {queued} of {all} in flight were waiting for one")
            }
            Self::Conflicts(share) => {
                let share = precise_percent(share);
                format!("conflicts: {share} of the completed transactions failed because another client changed the same keys first")
            }
            Self::OneMember { member, what, ms, others_ms } => {
                let (role, [own, others]) = (if member.leads { "the leader" } else { "a follower" }, [ms, others_ms].map(milliseconds));
                format!("{}, {role}: {what} is {own} on this member, but at most {others} on the others", member.name)
            }
            Self::HostCpu(shares) => host_cpu(shares),
            Self::OwnCpu(share) => {
                format!("ticketcd: it got too little CPU time and spent {} of the time waiting for a CPU", percent(share))
            }
            Self::OwnThread { work, share } => {
                format!("ticketcd: the one thread of its {work} used {} of a CPU, so etcd may be faster than this", percent(share))
            }
            Self::MemberCpu { member, share, processors } => {
                format!("the members' CPU time: {} used {} of its {}", member.name, percent(share), counted(processors, "CPU"))
            }
            Self::FsyncBusy { share, mean_ms } => {
                let mean = mean_ms.map(|mean| format!(" ({} per fsync)", milliseconds(mean))).unwrap_or_default();
                format!("the disk: a majority of members spent {} of the time in WAL fsync{mean}", percent(share))
            }
            Self::CommitBusy(share) => format!("the disk: a majority of members spent {} of the time in database commits", percent(share)),
            Self::FsyncLatency { mean_ms, share } => {
                let (mean, share) = (milliseconds(mean_ms), percent(share));
                format!("the disk: WAL fsync takes {mean} on a majority of members, which is {share} of the median latency")
            }
            Self::Apply { wait_ms } => {
                format!("the apply loop: on a majority of members, a committed entry waits {} before it is applied", milliseconds(wait_ms))
            }
            Self::Network { round_trip_ms, proposal_ms, own_ms } => {
                let [round_trip, proposal, own] = [round_trip_ms, proposal_ms, own_ms].map(milliseconds);
                format!(
                    "the network: a round trip between members takes at least {round_trip}, and replicating a write takes {proposal}, \
                     of which only {own} is spent inside a member"
                )
            }
            Self::NoneNear => "not known: no measured resource was near its limit".to_owned(),
            Self::Disturbed => "not known: too little of the load ran undisturbed".to_owned(),
            Self::NoSamples => "not known: there are too few samples of the members and of this machine".to_owned(),
        };
        out.write_str(&text)
    }
}

fn host_cpu(shares: CpuShares) -> String {
    let whose = match shares.largest() {
        LimitKind::OwnClient => "ticketcd's CPU time",
        LimitKind::ServerCpu => "the members' CPU time",
        _ if shares.lacks_a_member => "CPU time of the members or of other programs on this machine",
        _ => "probably CPU time of other programs on this machine",
    };
    let members = if shares.members > 0.0 { format!("members {}, ", percent(shares.members)) } else { String::new() };
    let rest = if shares.lacks_a_member { "unmeasured members and other programs" } else { "other programs" };
    let [busy, own, others] = [shares.busy, shares.own, shares.others].map(percent);
    let cpus_were = counted_were(shares.processors as u64, "CPU");
    format!("{whose}: {busy} of {cpus_were} busy ({members}ticketcd {own}, {rest} {others})")
}

/// The end of a sentence: `so that the writes in flight could not fill the database`.
impl fmt::Display for Slowdown {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let leases = self.lease_limit.map(|limit| {
            format!("so that other clients' leases expire on time (at most {} new leases/s without --allow leases)", count(limit.into()))
        });
        let space = self.for_space.then_some("so that the writes in flight could not fill the database");
        out.write_str(&leases.as_deref().into_iter().chain(space).join(", and "))?;
        if self.delayed_writes > 0 {
            write!(out, " (the latencies include the waits of {})", counted(self.delayed_writes, "write"))?;
        }
        Ok(())
    }
}

impl fmt::Display for Remark {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = list(self.members().iter(), "and");
        let context = |outlier: &Outlier| {
            let when = outlier.fault.map(|fault| format!(" during fault {}", fault + 1)).unwrap_or_default();
            (when, outlier.statistic, list(outlier.others.iter(), "and"))
        };
        match self {
            Self::SlowDisk(outlier, bucket) => {
                let ((when, statistic, others), took, most) = (context(outlier), bucket.in_words(), bound(outlier.others_ms));
                write!(out, "{names} had a slow disk{when}: its {statistic} WAL fsync took {took}, but at most {most} on {others}.")
            }
            Self::SlowResponses { outlier, operation, latency, excludes_outages } => {
                let ((when, statistic, others), operation) = (context(outlier), operation.name().replace('_', " "));
                let (own, most) = (latency.with_unit(), milliseconds(outlier.others_ms));
                let scope = if *excludes_outages { "apart from outages and elections, " } else { "" };
                write!(
                    out,
                    "{names} responded slowly{when}: {scope}its {statistic} service time for {operation} was {own}, but at most \
                     {most} on {others}."
                )
            }
            Self::DiskAboveAdvice { write, limit_ms, p99 } => {
                let with = |words: &String| list(p99.iter().filter(|(_, bucket)| bucket.in_words() == *words).map(|(name, _)| name), "and");
                let buckets = p99.iter().map(|(_, bucket)| bucket.in_words()).unique();
                let figures = buckets.map(|words| format!("{words} on {}", with(&words))).join("; ");
                write!(out, "The {} p99 was above the {} that etcd recommends: {figures}.", write.title(), bound(*limit_ms))
            }
            Self::DiskStall { longest, .. } => {
                write!(out, "The disk stalled on {names}: the longest WAL fsync took {}.", longest.in_words())
            }
            Self::DatabaseGrowth { growth, quota_mib, seconds_left, measured_on: Some(other), .. } => write!(
                out,
                "{other}'s database was still growing at the end, by {}/s, and had {}. {names} has to store the same data within a quota \
                 of {}, {}.",
                size(growth.mib_per_second()),
                size(growth.to_mib),
                mebibytes(*quota_mib),
                if *seconds_left > 0.0 {
                    format!("which it reaches in about {} at that rate, unless a compaction frees space first", time_left(*seconds_left))
                } else {
                    "which it may exceed as soon as it catches up".to_owned()
                }
            ),
            Self::DatabaseGrowth { growth, quota_mib, seconds_left, .. } => write!(
                out,
                "{names}'s database was still growing at the end, by {}/s. At that rate it goes from {} to its quota of {} in about {}, \
                 unless a compaction frees space first.",
                size(growth.mib_per_second()),
                size(growth.to_mib),
                mebibytes(*quota_mib),
                time_left(*seconds_left)
            ),
        }
    }
}
