//! Each member's figures over time, as comma-separated values.

use std::io::{self, Write};

use itertools::Itertools as _;

use crate::deciding::build::Report;
use crate::measuring::intervals::Intervals;
use crate::measuring::latency::Statistic;
use crate::measuring::member_figures::{known_members, series};

const COLUMNS: &str = "second,member,operations,failed,response_p50_ms,response_p99_ms,p99_is_lower_bound,fsync_p99_above_ms,\
                       fsync_p99_at_most_ms,commit_p99_above_ms,commit_p99_at_most_ms,leader_changes,cpu_percent,memory_mib,database_mib,\
                       database_in_use_mib,quota_mib";

/// Writes a line for each member and each second of the measurement window. A figure that was not measured is left empty.
pub fn write_members(report: &Report, output: &mut dyn Write) -> io::Result<()> {
    writeln!(output, "{COLUMNS}")?;
    let Report { statistics, result, .. } = report;
    let Some(load) = statistics.timeline.load() else { return output.flush() };
    let decimals =
        |figures: &[Option<f64>]| figures.iter().map(|figure| figure.map(|value| format!("{value:.3}")).unwrap_or_default()).join(",");
    for member in known_members(statistics, result.members.len()) {
        for row in series(statistics, member, &load, Intervals::lasting(1, &load)) {
            let disks = [row.fsync_p99, row.backend_commit_p99];
            let disks = disks.map(|bucket| [bucket.map(|bucket| bucket.above_ms), bucket.and_then(|bucket| bucket.at_most_ms)]);
            let cells = [
                format!("{},{},{},{}", row.second, member.name(), row.operations, row.failed),
                decimals(&[row.response_p50_ms, row.response_p99_ms]),
                row.response_at_least.contains(&Statistic::P99).to_string(),
                decimals(disks.as_flattened()),
                row.leader_changes.map(|changes| changes.to_string()).unwrap_or_default(),
                decimals(&[row.cpu_percent, row.resident_mib, row.database_mib, row.database_in_use_mib, row.quota_mib]),
            ];
            writeln!(output, "{}", cells.join(","))?;
        }
    }
    output.flush()
}
