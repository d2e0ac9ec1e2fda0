//! The throughput and latency of each kind of operation of a benchmark, as a table for the terminal and for Markdown.

use ticketcd_history::annotation::Purpose;

use crate::facts::Facts;
use crate::facts::latency::{Operation, ResponseTimes};
use crate::measuring::figure::Figure;
use crate::measuring::latency::{Statistic, Timed};
use crate::numbers::{count, rate};
use crate::table::Table;

/// Where the watch latency comes from, unless the workload `kv` has watchers.
pub(crate) const OWN_WATCHES: &str = "ticketcd's own watches";

const STATISTICS: [Statistic; 4] = [Statistic::P50, Statistic::P95, Statistic::P99, Statistic::Max];

/// A row for each kind of operation in the measurement window.
pub(crate) fn operation_table(facts: Facts<'_>) -> Table {
    let operations = facts.operations();
    let row = |Operation { line, counts, per_second }: &Operation<'_>| {
        let counts = counts.map(|counts| counts.map(count)).unwrap_or_default();
        let latencies = STATISTICS.map(|statistic| line.figure(statistic).in_cell());
        [operation_title(line.operation)].into_iter().chain(counts).chain([per_second.map(rate).unwrap_or_default()]).chain(latencies)
    };
    let headings = ["Operation", "#succeeded", "#failed", "#throughput", "#p50", "#p95", "#p99", "#max"];
    let mut table = Table::new(&headings).with(operations.of_load.iter().map(row));
    if let Some(counts) = operations.untimed {
        let blanks = std::iter::repeat_with(String::new);
        table.row("", String::new(), ["other".to_owned()].into_iter().chain(counts.map(count)).chain(blanks));
    }
    table.with(operations.others.iter().map(row))
}

/// What the marks in the table mean, for those that it has.
pub(crate) fn legend(facts: Facts<'_>) -> Vec<String> {
    let operations = facts.operations();
    let lines = || operations.of_load.iter().chain(&operations.others).map(|operation| operation.line);
    let figures: Vec<_> = lines().flat_map(|line| STATISTICS.map(|statistic| line.figure(statistic))).collect();
    let mut legend = explain_marks(&figures);
    legend.extend(operations.scope.map(|scope| format!("The operations are counted {scope}.")));
    if operations.counts_unsold_as_succeeded {
        legend.push("Orders that gave up or were declined count as succeeded.".to_owned());
    }
    let uncounted = [
        ([Purpose::Housekeeping, Purpose::Defragment], "Compactions and defragmentations"),
        ([Purpose::Grant, Purpose::Renew], "Lease grants and background renewals"),
    ];
    for (purposes, kinds) in uncounted {
        if lines().any(|line| purposes.map(Timed::All).contains(&line.operation)) {
            legend.push(format!("{kinds} are not part of the load's totals."));
        }
    }
    if operations.times_lock_waits {
        legend.push("acquire is the first part of lock: the wait for the grant.".to_owned());
    }
    if facts.watch_latency().is_some_and(|latency| latency.is_of_own_watches) {
        legend.push(format!("Watch latency is measured on {OWN_WATCHES}, for acknowledged writes only."));
    }
    legend
}

/// What a table of latencies leaves out, and why the rows for sales and for a member's watch can exceed the figures that they seem to be a part of.
pub(crate) fn explain_subsets(times: &ResponseTimes<'_>) -> Vec<String> {
    let mut lines = Vec::from_iter(times.scope.map(|scope| format!("The operations are timed {scope}.")));
    if times.sales_include_unfinished {
        lines.push("sold purchase includes the orders that were cut short, because they might have been sold.".to_owned());
    }
    if times.has_member_caught_up {
        lines.push("The events with which a member caught up after a fault count in full only in its own row.".to_owned());
    }
    lines
}

/// A line for each mark that any of these figures has.
pub(crate) fn explain_marks(figures: &[Figure]) -> Vec<String> {
    let uncertain = figures.iter().any(|figure| figure.is_uncertain).then(Figure::legend);
    let lower_bound = figures.iter().any(|figure| figure.is_lower_bound()).then(|| Figure::LOWER_BOUND_LEGEND.to_owned());
    uncertain.into_iter().chain(lower_bound).collect()
}

/// What was timed, for the first column of a table: `purchase`, `sold purchase`, `range guard`.
pub(crate) fn operation_title(operation: Timed) -> String {
    match operation {
        Timed::SoldPurchase => "sold purchase".to_owned(),
        Timed::Delivery(None) => "watch latency".to_owned(),
        Timed::Delivery(Some(member)) => format!("· at {}", member.name()),
        operation => operation.name().replace('_', " "),
    }
}
