//! `ticketcd scenario`.

use clap::{Subcommand, ValueHint};
use ticketcd_base::settings::metric::Metric;
use ticketcd_base::terminal::{Screen, Table};

use super::load_flags::LoadFlags;
use super::{Exit, Failure, offered, print};
use crate::scenario::{self, Embedded};

#[derive(Subcommand)]
pub(super) enum Command {
    /// List the built-in scenarios
    List,
    /// List the metrics that objectives (SLOs) can use
    Metrics,
    /// Validate a scenario and print it
    Show {
        /// Name of a built-in scenario, or path of a scenario file
        #[arg(value_parser = offered::scenario(), hide_possible_values = true, value_hint = ValueHint::FilePath)]
        scenario: String,
        #[command(flatten)]
        changes: Box<LoadFlags>,
        /// Print every key, including the defaults. Any flag that changes the scenario implies this
        #[arg(long)]
        resolved: bool,
    },
}

pub(super) fn execute(command: Command) -> Result<Exit, Failure> {
    match command {
        Command::List => print(&list(scenario::library())?),
        Command::Metrics => print(&metrics()),
        Command::Show { scenario, changes, resolved } => {
            // The file is validated first: errors are reported instead of printing it.
            let is_for_program = scenario::Source::is_built_in(&scenario) && scenario.starts_with("exec");
            let overrides = changes.overrides(super::run::new_seed(), is_for_program)?;
            let loaded = scenario::load_for_reading(&scenario, &overrides, |scenario| changes.adjust(scenario))?;
            if resolved || changes.no_faults || !overrides.is_empty() {
                print(&loaded.to_resolved_toml())
            } else {
                print(&scenario::Source::find(&scenario)?.text)
            }
        }
    }
}

/// Scenarios with their descriptions. A lesson is called by its name alone.
pub(super) fn list(scenarios: &[Embedded]) -> Result<String, Failure> {
    let mut table = Table::new(&["", ""]);
    for embedded in scenarios {
        let loaded = scenario::parse(embedded.name, embedded.text)?;
        table.row([embedded.name.trim_start_matches(scenario::LESSON_PREFIX).to_owned(), loaded.description]);
    }
    Ok(table.render(Screen::of_stdout()))
}

/// The operations of each workload that have latency metrics.
const OPERATIONS: [(&str, &str); 7] = [
    ("shop", "purchase, purchase.sold, search, orders, revenue, past_revenue, seat_map, cancel, board, range_guard"),
    ("kv", "put, range, txn, list, delete, keep_alive, grant, renew"),
    ("kubernetes", "get, list, watch, create, update, delete, event"),
    ("api", "put, range, txn, delete, watch, lease, invalid"),
    ("coordination", "lock, acquire, election, lease"),
    ("auth", "put, range, txn, delete, watch, lease, admin"),
    ("maintenance", "compact, defragment"),
];

const LATENCY_PARTS: [(&str, &str); 2] = [
    ("CLOCK", "response (timed from when the operation was due) or service (from when it was sent)"),
    ("STATISTIC", "p50, p90, p95, p99, p99.9, max, mean or stddev (standard deviation)"),
];

const OF_MEMBERS: [(&str, &str); 3] = [
    ("members.OPERATION.CLOCK.STATISTIC", "latency, such as members.put.response.p99"),
    ("members.fsync.STATISTIC", "WAL fsync time; etcd recommends a p99 below 10 ms"),
    ("members.commit.STATISTIC", "backend commit time; etcd recommends a p99 below 25 ms"),
];

const OF_FATES: [(&str, &str); 6] = [
    ("fans.OUTCOME.FIGURE", "one cell of the table, such as fans.sold_out.p99"),
    ("  OUTCOME", "got_tickets, accepted, sold_out, refused or gave_up"),
    ("  FIGURE", "count, p50, p99 or waited_over_bound"),
    ("fans.waited_over_bound", "fans who waited longer than load.wait_bound"),
    ("fans.overtaken", "fans who came in time, but lost their tickets to later fans"),
    ("fans.charged_after_leaving", "fans who gave up, and whose order still went through"),
];

const OF_ORDERS: &str = "Any other sale has orders.OUTCOME.FIGURE, with the further outcome `failed`, and orders.waited_over_bound.";

const BUCKETS: &str = "etcd reports fsync and commit times in buckets, so use 1ms, 2ms, 4ms, 8ms, 16ms and so on as bounds. An objective \
                       whose bound lies inside the measured bucket is unknown. These times have an exact mean, but no stddev.";

fn metrics() -> String {
    let screen = Screen::of_stdout();
    let rows = |rows: &[(&str, &str)], indent: &str| -> String {
        let width = rows.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
        rows.iter().map(|(name, text)| screen.wrapped(&format!("{indent}{name:<width$}  "), text)).collect()
    };
    let marked = |metric: Metric| if metric.has_parts() { metric.to_string() } else { format!("{metric} *") };
    let described: Vec<(String, &str)> = Metric::descriptions().map(|(metric, text)| (marked(metric), text)).collect();
    let others: Vec<(&str, &str)> = described.iter().map(|(name, text)| (name.as_str(), *text)).collect();
    [
        screen.wrapped("", "Latency: OPERATION.CLOCK.STATISTIC, such as purchase.response.p99"),
        rows(&[("OPERATION", "depends on the workload:")], "  "),
        rows(&OPERATIONS, "               "),
        rows(&LATENCY_PARTS, "  "),
        "\nWhat became of a crowd of fans, over the whole load:\n".to_owned(),
        rows(&OF_FATES, "  "),
        screen.wrapped("  ", OF_ORDERS),
        "\nWatch latency, from sending a write until a watch receives it:\n".to_owned(),
        rows(
            &[
                ("delivery.service.STATISTIC", "on all members, while they are reachable"),
                ("delivery.m1.service.STATISTIC", "on one member: m1, m2, …"),
            ],
            "  ",
        ),
        "\nThe slowest member:\n".to_owned(),
        rows(&OF_MEMBERS, "  "),
        screen.wrapped("  ", BUCKETS),
        "\nOther metrics (* for the whole load only, not for the phases of a fault):\n".to_owned(),
        rows(&others, "  "),
        "\nUse a metric in an [[objective]] table, or on the command line:\n".to_owned(),
        "  --objective 'purchase.response.p99 below 250ms'\n  --objective 'outage.write.max during fault 1 below 3s'\n".to_owned(),
    ]
    .concat()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn the_list_of_metrics_has_exactly_the_operations_that_are_timed() {
        let listed: BTreeSet<String> = OPERATIONS.iter().flat_map(|(_, names)| names.split(", ")).map(str::to_owned).collect();
        assert_eq!(listed, Metric::OPERATIONS.map(|operation| operation.name()).into());
    }
}
