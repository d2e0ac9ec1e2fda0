//! The throughput and latency of each kind of operation of a benchmark, as a table for the terminal and for Markdown.

use ticketcd_base::settings::period::Period;
use ticketcd_history::annotation::Purpose;

use crate::deciding::result::RunResult;
use crate::measuring::figure::Figure;
use crate::measuring::latency::{Clock, LatencyLine, Statistic, Timed, grants_per_second, is_load};
use crate::numbers::{count, rate};
use crate::table::Table;

/// Where the watch latency comes from, unless the workload `kv` has watchers.
pub(crate) const OWN_WATCHES: &str = "ticketcd's own watches";

const STATISTICS: [Statistic; 4] = [Statistic::P50, Statistic::P95, Statistic::P99, Statistic::Max];

/// A row for each kind of operation in the measurement window. The counts of the load's rows add up to those behind its error rate.
pub(crate) fn operation_table(result: &RunResult) -> Table {
    let mut table = Table::new(&["Operation", "#succeeded", "#failed", "#throughput", "#p50", "#p95", "#p99", "#max"]);
    let (mut completed, mut failed) = (0, 0);
    let (load, others): (Vec<_>, Vec<_>) = measured_lines(result).partition(|line| is_load(line.operation));
    let latencies = |line: &LatencyLine| STATISTICS.map(|statistic| line.figure(statistic).in_cell());
    let row = |line: &LatencyLine| {
        let (ended, errors) = ended_and_failed(line);
        // A few compactions have no meaningful rate.
        let is_maintenance = matches!(line.operation, Timed::All(Purpose::Housekeeping | Purpose::Defragment));
        let counts =
            [count(ended.saturating_sub(errors)), count(errors), if is_maintenance { String::new() } else { rate(line.per_second) }];
        // A watch receives each write once for each member, so a count of deliveries would only confuse.
        let counts = if matches!(line.operation, Timed::Delivery(_)) { Default::default() } else { counts };
        [operation_title(line.operation)].into_iter().chain(counts).chain(latencies(line))
    };
    for line in load {
        let (ended, errors) = ended_and_failed(line);
        (completed, failed) = (completed + ended, failed + errors);
        table.row("", String::new(), row(line));
    }
    // A kind of which every operation was rejected has no latency, and so no line.
    let (all_failed, all_ended) = result.load.failed_of_ended();
    let other_failed = all_failed.saturating_sub(failed);
    let rest = [all_ended.saturating_sub(completed).saturating_sub(other_failed), other_failed];
    if rest != [0, 0] && !table.is_empty() {
        let blanks = std::iter::repeat_with(String::new);
        table.row("", String::new(), ["other".to_owned()].into_iter().chain(rest.map(count)).chain(blanks));
    }
    table.with(others.into_iter().map(row))
}

fn ended_and_failed(line: &LatencyLine) -> (u64, u64) {
    let unmeasured = &line.unmeasured;
    let ended = (line.count + unmeasured.rejected).saturating_sub(unmeasured.shed + unmeasured.unfinished);
    // What the shop declined has no latency either, but has not failed.
    (ended, unmeasured.rejected.saturating_sub(unmeasured.declined) + unmeasured.timed_out)
}

/// What the marks in the table mean, for those that it has.
pub(crate) fn legend(result: &RunResult) -> Vec<String> {
    let figures: Vec<_> = measured_lines(result).flat_map(|line| STATISTICS.map(|statistic| line.figure(statistic))).collect();
    let uncounted = [
        ([Purpose::Housekeeping, Purpose::Defragment], "Compactions and defragmentations"),
        ([Purpose::Grant, Purpose::Renew], "Lease grants and background renewals"),
    ];
    let is_shown = |purposes: &[Purpose; 2]| measured_lines(result).any(|line| purposes.map(Timed::All).contains(&line.operation));
    let uncounted = uncounted.into_iter().filter(|(purposes, _)| is_shown(purposes));
    let uncounted = uncounted.map(|(_, kinds)| format!("{kinds} are not part of the load's totals."));
    let is_of_collectors = result.watchers.is_none() && measured_lines(result).any(|line| line.operation == Timed::Delivery(None));
    let collectors = is_of_collectors.then(|| format!("Watch latency is measured on {OWN_WATCHES}, for acknowledged writes only."));
    let orders = result.load.order_counts();
    let of_sale = result.load.left_out_of_shares().map(|left_out| format!("The operations are counted {left_out}."));
    let unsold = (orders.gave_up + orders.declined > 0).then(|| "Orders that gave up or were declined count as succeeded.".to_owned());
    let acquire = grants_per_second(&result.latency, &Period::Steady)
        .map(|_| "acquire is the first part of lock: the wait for the grant.".to_owned());
    explain_marks(&figures).into_iter().chain(of_sale).chain(unsold).chain(uncounted).chain(acquire).chain(collectors).collect()
}

/// What a table of latencies leaves out, and why the rows for sales and for a member's watch can exceed the figures that they seem to be a part of.
pub(crate) fn explain_subsets(result: &RunResult) -> Vec<String> {
    let steady = || result.latency.iter().filter(|line| line.phase.is_steady());
    let mut lines = Vec::from_iter(result.load.left_out_of_shares().map(|left_out| format!("The operations are timed {left_out}.")));
    if steady().any(|line| line.operation == Timed::SoldPurchase && line.count > result.load.sold) {
        lines.push("sold purchase includes the orders that were cut short, because they might have been sold.".to_owned());
    }
    let longest = |of_member: bool| {
        let deliveries = steady().filter(|line| matches!(line.operation, Timed::Delivery(member) if member.is_some() == of_member));
        deliveries.map(|line| line.max_ms).fold(0.0, f64::max)
    };
    if longest(true) > longest(false) {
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

fn measured_lines(result: &RunResult) -> impl Iterator<Item = &LatencyLine> {
    result.latency.iter().filter(|line| line.phase.is_steady()).filter(|line| match line.operation {
        Timed::All(_) => line.clock == Clock::Response,
        Timed::Delivery(member) => member.is_none(),
        Timed::SoldPurchase => false,
    })
}
