//! The charts that have a line for each member.

use super::chart::{CLASSES, Chart, Intervals, Line};
use super::faults;
use super::time_axis::TimeAxis;
use crate::facts::Facts;
use crate::measuring::disk_latency::BucketBounds;
use crate::measuring::latency::Statistic;
use crate::measuring::member_figures::MemberInterval;
use crate::numbers::mebibytes;

/// The quota is drawn once a database has reached this share of it. Any earlier, it would flatten the curves.
const QUOTA_DRAWN_SHARE: f64 = 0.1;

/// A chart for each figure that any member has.
pub(super) fn charts(facts: Facts<'_>, time: TimeAxis) -> Vec<Chart> {
    let Some(series) = facts.series().members.first().map(|member| &member.series) else { return Vec::new() };
    let each = series.get(1).map_or(1.0, |interval| interval.second as f64);
    let time = Intervals { each, ..time.intervals(&facts.series()) };
    let latency =
        |id, title, lines: Vec<Line>| (!lines.is_empty()).then(|| Chart::latency_over_time(id, title, time, lines, faults::bands(facts)));
    let size =
        |id, title: &str, lines: Vec<Line>| (!lines.is_empty()).then(|| Chart::over_time(id, title, "", time, lines, faults::bands(facts)));
    let buckets = |of: fn(&MemberInterval) -> Option<BucketBounds>| {
        lines(facts, |interval| of(interval).map(|bucket| (bucket.figure_ms(), bucket.at_most_ms.is_none())))
    };
    let sizes = |of: fn(&MemberInterval) -> Option<f64>| lines(facts, |interval| Some((of(interval)?, false)));
    let responses = lines(facts, |interval| Some((interval.response_p99_ms?, interval.response_at_least.contains(&Statistic::P99))));

    let members = facts.members().resources;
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
fn lines(facts: Facts<'_>, figure: impl Fn(&MemberInterval) -> Option<(f64, bool)>) -> Vec<Line> {
    let lines = facts.series().members.iter().zip(CLASSES.into_iter().cycle()).map(|(member, class)| {
        let values = || member.series.iter().map(&figure);
        let lower_bounds = values().map(|value| value.is_some_and(|(_, is_lower_bound)| is_lower_bound));
        Line::new(&member.name, class, values().map(|value| value.map(|(value, _)| value))).with_lower_bounds(lower_bounds)
    });
    lines.filter(|line| line.values.iter().any(Option::is_some)).collect()
}
