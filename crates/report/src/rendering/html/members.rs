//! The members of a run on its page: the charts that have a line for each of them, and the remarks about them.

use super::chart::{CLASSES, Chart, Intervals, Line};
use super::faults;
use super::time_axis::TimeAxis;
use crate::deciding::result::RunResult;
use crate::measuring::disk_latency::BucketBounds;
use crate::measuring::latency::Statistic;
use crate::measuring::member_figures::MemberInterval;
use crate::measuring::member_remarks::RemarkKind;
use crate::numbers::mebibytes;
use crate::rendering::member_table;

/// The quota is drawn once a database has reached this share of it. Any earlier, it would flatten the curves.
const QUOTA_DRAWN_SHARE: f64 = 0.1;

/// Disks that are merely slower than etcd advises need neither a chart nor a warning at the top of the page.
fn is_trouble(kind: RemarkKind) -> bool {
    !matches!(kind, RemarkKind::DiskNearAdvice | RemarkKind::DiskAboveAdvice)
}

/// Whether a remark is about something that these charts show.
pub(super) fn has_trouble(result: &RunResult) -> bool {
    result.member_remarks.iter().any(|remark| is_trouble(remark.kind))
}

/// The remarks about members, each with its label.
#[derive(Default)]
pub(super) struct Remarks {
    pub(super) trouble: Vec<(&'static str, String)>,
    pub(super) advice: Vec<(&'static str, String)>,
}

pub(super) fn remarks(result: &RunResult) -> Remarks {
    let mut remarks = Remarks::default();
    for (remark, labelled) in result.member_remarks.iter().zip(member_table::remarks(result)) {
        let list = if is_trouble(remark.kind) { &mut remarks.trouble } else { &mut remarks.advice };
        list.push(labelled);
    }
    remarks
}

/// A chart for each figure that any member has.
pub(super) fn charts(result: &RunResult, time: TimeAxis) -> Vec<Chart> {
    let Some(series) = result.member_figures.first().map(|member| &member.series) else { return Vec::new() };
    let each = series.get(1).map_or(1.0, |interval| interval.second as f64);
    let time = Intervals { each, ..time.intervals(result) };
    let latency =
        |id, title, lines: Vec<Line>| (!lines.is_empty()).then(|| Chart::latency_over_time(id, title, time, lines, faults::bands(result)));
    let size = |id, title: &str, lines: Vec<Line>| {
        (!lines.is_empty()).then(|| Chart::over_time(id, title, "", time, lines, faults::bands(result)))
    };
    let buckets = |of: fn(&MemberInterval) -> Option<BucketBounds>| {
        lines(result, |interval| of(interval).map(|bucket| (bucket.figure_ms(), bucket.at_most_ms.is_none())))
    };
    let sizes = |of: fn(&MemberInterval) -> Option<f64>| lines(result, |interval| Some((of(interval)?, false)));
    let responses = lines(result, |interval| Some((interval.response_p99_ms?, interval.response_at_least.contains(&Statistic::P99))));

    let members = &result.resources.members;
    let quota = members.iter().map(|member| member.quota_mib).filter(|quota| *quota > 0.0).reduce(f64::min);
    let drawn = quota.filter(|quota| members.iter().any(|member| member.database_mib >= QUOTA_DRAWN_SHARE * quota));
    let mut databases = sizes(|interval| interval.database_mib);
    databases.extend(drawn.map(|quota| Line::new("quota", "errors", series.iter().map(|_| Some(quota)))));
    let quota = quota.map(|quota| format!(" (quota: {})", mebibytes(quota))).unwrap_or_default();
    let charts = [
        latency("member-latency", "Latency p99 (log scale)", responses),
        latency("member-fsync", "WAL fsync p99 (upper bound of its bucket, log scale)", buckets(|interval| interval.fsync_p99)),
        latency(
            "member-commit",
            "Backend commit p99 (upper bound of its bucket, log scale)",
            buckets(|interval| interval.backend_commit_p99),
        ),
        size("member-memory", "Memory in MiB", sizes(|interval| interval.resident_mib)),
        size("member-database", &format!("Database size in MiB{quota}"), databases),
    ];
    charts.into_iter().flatten().collect()
}

/// A line for each member that has the figure. `figure` also says whether a value is only a lower bound.
fn lines(result: &RunResult, figure: impl Fn(&MemberInterval) -> Option<(f64, bool)>) -> Vec<Line> {
    let lines = result.member_figures.iter().zip(CLASSES.into_iter().cycle()).map(|(member, class)| {
        let values = || member.series.iter().map(&figure);
        let lower_bounds = values().map(|value| value.is_some_and(|(_, is_lower_bound)| is_lower_bound));
        Line::new(&member.name, class, values().map(|value| value.map(|(value, _)| value))).with_lower_bounds(lower_bounds)
    });
    lines.filter(|line| line.values.iter().any(Option::is_some)).collect()
}
