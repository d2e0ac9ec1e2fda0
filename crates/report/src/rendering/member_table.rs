//! A row for each member, and the remarks about members, for the terminal, Markdown and the page.

use ticketcd_base::settings::metric::DiskWrite;

use crate::facts::members::{Member, Members};
use crate::measuring::figure::Figure;
use crate::measuring::latency::Statistic;
use crate::measuring::member_remarks::{MemberRemark, RemarkKind};
use crate::numbers::{count, counted, list, size};
use crate::rendering::operation_table::{explain_marks, operation_title};
use crate::table::Table;

/// Stands for a figure that was not measured.
const MISSING: &str = "–";

/// Each member's response time for the main operation, and the figures from its own metrics.
pub(crate) fn member_table(members: &Members<'_>) -> Table {
    let operation = members.operation.map_or_else(|| "response".to_owned(), operation_title);
    let [p50, p99] = ["p50", "p99"].map(|percentile| format!("#{operation} {percentile}"));
    let mut headings = vec!["Member", &p50, &p99, "#fsync p99", "#commit p99", "#leader changes", "#memory", "#database"];
    if members.rows.iter().any(|member| member.slowness.is_some()) {
        headings.push("remark");
    }
    Table::new(&headings).with(members.rows.iter().map(cells)).without_columns_of(MISSING)
}

fn cells(member: &Member<'_>) -> impl Iterator<Item = String> + use<> {
    let own = member.resources;
    let title = if member.mostly_led { format!("{} (leader)", member.name) } else { member.name.to_owned() };
    let latency = latencies(member).map(|figure| figure.as_ref().map(Figure::in_cell));
    let disk = DiskWrite::ALL.map(|write| Some(own?.disk(write)?.p99.in_table()));
    let sizes = [own.map(|own| own.resident_mib), own.map(|own| own.database_mib)].map(|mib| mib.filter(|mib| *mib > 0.0).map(size));
    let figures = latency.into_iter().chain(disk).chain([own.map(|own| count(own.leader_changes))]).chain(sizes);
    let slowness = match member.slowness {
        Some(RemarkKind::SlowDisk) => "slow disk",
        Some(RemarkKind::DiskStall) => "disk stall",
        Some(_) => "slow",
        None => "",
    };
    [title].into_iter().chain(figures.map(|figure| figure.unwrap_or_else(|| MISSING.to_owned()))).chain([slowness.to_owned()])
}

fn latencies(member: &Member<'_>) -> [Option<Figure>; 2] {
    [Statistic::P50, Statistic::P99].map(|statistic| Some(member.latency?.figure(statistic)))
}

/// What the marks in the table mean, for those that it has.
pub(crate) fn marks(members: &Members<'_>) -> Vec<String> {
    let figures: Vec<Figure> = members.rows.iter().flat_map(latencies).flatten().collect();
    let buckets = members.has_disk_times.then(|| "≤ at most: etcd reports these times in buckets (1 ms, 2 ms, 4 ms and so on)".to_owned());
    explain_marks(&figures).into_iter().chain(buckets).collect()
}

/// The ways in which the table could mislead a reader.
pub(crate) fn caveats(members: &Members<'_>) -> Vec<String> {
    let mut caveats = Vec::new();
    if !members.paused.is_empty() {
        caveats.push(format!("The disk times of {} may include a pause of the process.", list(members.paused.iter(), "and")));
    }
    if let Some([some, all]) = members.left_out.map(|counts| counts.map(count)) {
        caveats.push(format!(
            "The members' latencies leave out {some} of {all} timed operations, which ran without a quorum or just afterwards."
        ));
    }
    caveats.extend(members.unseen_leader_changes.map(|all| format!("The cluster had {}.", counted(all, "leader change"))));
    caveats
}

/// A remark with a label for its subject.
pub(crate) fn labelled(remark: &MemberRemark) -> (&'static str, String) {
    let label = match remark.kind {
        RemarkKind::SlowDisk | RemarkKind::SlowResponses => "Slow member",
        RemarkKind::DiskAboveAdvice | RemarkKind::DiskStall => "Disk",
        RemarkKind::DatabaseGrowth => "Quota",
    };
    (label, remark.sentence.clone())
}
