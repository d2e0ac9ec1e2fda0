//! How each member fared, and what stands out about them.

use itertools::Itertools as _;
use ticketcd_base::settings::period::Period;

use super::Facts;
use crate::measuring::latency::{Clock, LatencyLine, Timed, line_of};
use crate::measuring::member_figures::MemberFigures;
use crate::measuring::member_outages::OutageState;
use crate::measuring::member_remarks::{MemberRemark, RemarkKind};
use crate::measuring::resources::MemberResources;

pub(crate) struct Members<'run> {
    /// The operation whose response times the rows have.
    pub(crate) operation: Option<Timed>,
    /// Empty if no member was measured.
    pub(crate) rows: Vec<Member<'run>>,
    /// What the members' own metrics show.
    pub(crate) resources: &'run [MemberResources],
    pub(crate) has_disk_times: bool,
    /// The members whose disk times may include a pause of their process.
    pub(crate) paused: Vec<&'run str>,
    /// How many of how many timed operations the rows leave out, because they ran without a quorum or just afterwards.
    pub(crate) left_out: Option<[u64; 2]>,
    /// The cluster's leader changes, if no member saw all of them. A member that is out of service misses some.
    pub(crate) unseen_leader_changes: Option<u64>,
    pub(crate) remarks: &'run [MemberRemark],
}

pub(crate) struct Member<'run> {
    pub(crate) name: &'run str,
    /// Whether it led for more than half of the measurement window.
    pub(crate) mostly_led: bool,
    pub(crate) latency: Option<&'run LatencyLine>,
    pub(crate) resources: Option<&'run MemberResources>,
    /// The first remark which says that it was slower than the others.
    pub(crate) slowness: Option<RemarkKind>,
}

impl Members<'_> {
    /// Whether a remark is about more than disks that are slower than etcd advises.
    pub(crate) fn has_trouble(&self) -> bool {
        self.remarks.iter().any(|remark| is_trouble(remark.kind))
    }
}

pub(crate) fn is_trouble(kind: RemarkKind) -> bool {
    kind != RemarkKind::DiskAboveAdvice
}

impl<'run> Facts<'run> {
    pub(crate) fn members(self) -> Members<'run> {
        let result = self.result;
        let resources = &result.resources.members;
        let operation = self.main_latency().map(|line| line.operation);
        let line_in = |lines: &'run [LatencyLine]| line_of(lines, operation?, &Period::Steady, Clock::Response);
        let with_quorum = |member: &'run MemberFigures| line_in(member.latency_with_quorum.as_ref().unwrap_or(&member.latency));
        let row = |member: &'run MemberFigures| {
            let mut kinds = result.member_remarks.iter().filter(|remark| remark.members.contains(&member.name)).map(|remark| remark.kind);
            Member {
                name: &member.name,
                mostly_led: 2.0 * member.led_seconds > result.load.seconds,
                latency: with_quorum(member),
                resources: resources.iter().find(|resources| resources.name == member.name),
                slowness: kinds.find(|kind| matches!(kind, RemarkKind::SlowDisk | RemarkKind::SlowResponses | RemarkKind::DiskStall)),
            }
        };
        let rows = result.member_figures.iter().map(row).collect_vec();
        let is_any_measured =
            rows.iter().any(|row| row.resources.is_some()) || result.member_figures.iter().any(|member| member.outcomes.due() > 0);

        let timed: u64 = result.member_figures.iter().filter_map(|member| line_in(&member.latency)).map(|line| line.count).sum();
        let kept: u64 = rows.iter().filter_map(|row| row.latency).map(|line| line.count).sum();
        let has_disk_times = resources.iter().any(|member| member.fsync.is_some() || member.backend_commit.is_some());
        let paused = result.member_outages.iter().filter(|outage| has_disk_times && outage.state == OutageState::Paused);
        let seen_changes = resources.iter().map(|member| member.leader_changes).max();
        Members {
            operation,
            rows: if is_any_measured { rows } else { Vec::new() },
            resources,
            has_disk_times,
            paused: paused.map(|outage| outage.member.as_str()).unique().collect(),
            left_out: (kept < timed).then(|| [timed - kept, timed]),
            unseen_leader_changes: result.leader_changes.filter(|all| seen_changes.is_some_and(|seen| *all > seen)),
            remarks: &result.member_remarks,
        }
    }
}
