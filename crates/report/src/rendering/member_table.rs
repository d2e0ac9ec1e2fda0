//! A row for each member, and the remarks about members, for the terminal, Markdown and the page.

use itertools::Itertools as _;
use ticketcd_base::settings::metric::DiskWrite;
use ticketcd_base::settings::period::Period;

use crate::deciding::result::RunResult;
use crate::measuring::figure::{Figure, Measured, NotMeasured};
use crate::measuring::latency::{Clock, LatencyLine, Statistic, line_of};
use crate::measuring::member_figures::MemberFigures;
use crate::measuring::member_outages::OutageState;
use crate::measuring::member_remarks::RemarkKind;
use crate::measuring::resources::MemberResources;
use crate::numbers::{count, counted, list, size};
use crate::rendering::operation_table::{explain_marks, operation_title};
use crate::table::Table;

/// Stands for a figure that was not measured.
const MISSING: &str = "–";

/// Each member's response time for the main operation, and the figures from its own metrics.
pub(crate) fn member_table(result: &RunResult) -> Table {
    let operation = result.measured_main(Clock::Response).map_or_else(|| "response".to_owned(), |line| operation_title(line.operation));
    let [p50, p99] = ["p50", "p99"].map(|percentile| format!("#{operation} {percentile}"));
    let mut headings = vec!["Member", &p50, &p99, "#fsync p99", "#commit p99", "#leader changes", "#memory", "#database"];
    headings.extend(result.member_figures.iter().any(|member| slowness(result, member).is_some()).then_some("remark"));
    let is_measured = |member: &MemberFigures| member.outcomes.due() > 0 || resources(result, member).is_some();
    if !result.member_figures.iter().any(is_measured) {
        return Table::new(&headings);
    }
    let table = Table::new(&headings).with(result.member_figures.iter().map(|member| {
        let own = resources(result, member);
        let latency = latencies(result, member).map(|figure| figure.as_ref().ok().map(Figure::in_cell));
        let disk = DiskWrite::ALL.map(|write| Some(own?.disk(write)?.p99.in_table()));
        let sizes = [own.map(|own| own.resident_mib), own.map(|own| own.database_mib)].map(|mib| mib.filter(|mib| *mib > 0.0).map(size));
        let figures = latency.into_iter().chain(disk).chain([own.map(|own| count(own.leader_changes))]).chain(sizes);
        let figures = figures.map(|figure| figure.unwrap_or_else(|| MISSING.to_owned()));
        [title(result, member)].into_iter().chain(figures).chain([slowness(result, member).unwrap_or_default().to_owned()])
    }));
    table.without_columns_of(MISSING)
}

/// What the marks in the table mean, for those that it has.
pub(crate) fn marks(result: &RunResult) -> Vec<String> {
    let figures: Vec<Figure> = result.member_figures.iter().flat_map(|member| latencies(result, member)).flatten().collect();
    let buckets = has_disk_times(result).then(|| "≤ at most: etcd reports these times in buckets (1 ms, 2 ms, 4 ms and so on)".to_owned());
    explain_marks(&figures).into_iter().chain(buckets).collect()
}

fn has_disk_times(result: &RunResult) -> bool {
    result.resources.members.iter().any(|member| member.fsync.is_some() || member.backend_commit.is_some())
}

/// The ways in which the table could mislead a reader.
pub(crate) fn caveats(result: &RunResult) -> Vec<String> {
    // A member that is out of service misses leader changes, so the column can understate them.
    let seen = result.resources.members.iter().map(|member| member.leader_changes).max();
    let unseen = result.leader_changes.filter(|all| seen.is_some_and(|seen| *all > seen));
    let unseen = unseen.map(|all| format!("The cluster had {}.", counted(all, "leader change")));
    // The remarks about disks leave these members out, although they may have the highest figures in the table.
    let paused = result.member_outages.iter().filter(|outage| outage.state == OutageState::Paused).map(|outage| &outage.member);
    let paused = list(paused.unique(), "and");
    let paused =
        (has_disk_times(result) && !paused.is_empty()).then(|| format!("The disk times of {paused} may include a pause of the process."));
    paused.into_iter().chain(left_out(result)).chain(unseen).collect()
}

fn left_out(result: &RunResult) -> Option<String> {
    let operation = result.measured_main(Clock::Response)?.operation;
    let counted_in = |lines: &[LatencyLine]| line_of(lines, operation, &Period::Steady, Clock::Response).map_or(0, |line| line.count);
    let members = || result.member_figures.iter();
    let all: u64 = members().map(|member| counted_in(&member.latency)).sum();
    let kept: u64 = members().map(|member| counted_in(member.latency_with_quorum.as_ref().unwrap_or(&member.latency))).sum();
    (kept < all).then(|| {
        let (some, all) = (count(all - kept), count(all));
        format!("The members' latencies leave out {some} of {all} timed operations, which ran without a quorum or just afterwards.")
    })
}

/// The remarks, each with a label for its subject.
pub(crate) fn remarks(result: &RunResult) -> Vec<(&'static str, String)> {
    let label = |kind| match kind {
        RemarkKind::SlowDisk | RemarkKind::SlowResponses => "Slow member",
        RemarkKind::DiskAboveAdvice | RemarkKind::DiskNearAdvice | RemarkKind::DiskStall => "Disk",
        RemarkKind::DatabaseGrowth => "Quota",
        RemarkKind::MemoryGrowth => "Memory",
    };
    result.member_remarks.iter().map(|remark| (label(remark.kind), remark.sentence.clone())).collect()
}

fn resources<'run>(result: &'run RunResult, member: &MemberFigures) -> Option<&'run MemberResources> {
    result.resources.members.iter().find(|resources| resources.name == member.name)
}

fn latencies(result: &RunResult, member: &MemberFigures) -> [Measured; 2] {
    let lines = member.latency_with_quorum.as_ref().unwrap_or(&member.latency);
    let line = result.measured_main(Clock::Response).and_then(|main| line_of(lines, main.operation, &Period::Steady, Clock::Response));
    [Statistic::P50, Statistic::P99].map(|statistic| Ok(line.ok_or(NotMeasured::NoMemberLatency)?.figure(statistic)))
}

/// `m1 (leader)` if it led for more than half of the measurement window.
fn title(result: &RunResult, member: &MemberFigures) -> String {
    if 2.0 * member.led_seconds > result.load.seconds { format!("{} (leader)", member.name) } else { member.name.clone() }
}

fn slowness(result: &RunResult, member: &MemberFigures) -> Option<&'static str> {
    result.member_remarks.iter().filter(|remark| remark.members.contains(&member.name)).find_map(|remark| match remark.kind {
        RemarkKind::SlowDisk => Some("slow disk"),
        RemarkKind::SlowResponses => Some("slow"),
        RemarkKind::DiskStall => Some("disk stall"),
        _ => None,
    })
}
