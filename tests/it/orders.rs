//! The exported orders add up to the figures of the run. They are added up here, without any of ticketcd's code.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use itertools::Itertools as _;

use crate::support::{read_json, ticketcd};

/// The cells of a row, by their column.
type Row = BTreeMap<String, String>;

/// A count, or an amount in cents.
fn number(cell: &str) -> i64 {
    if cell.is_empty() { 0 } else { cell.replace('.', "").parse().unwrap() }
}

fn sum(rows: &[Row], column: &str) -> i64 {
    rows.iter().map(|row| number(&row[column])).sum()
}

/// Exports the orders of a run, and asserts that they have its revenue, its tickets and its outcomes.
pub fn reconciled_orders(run: &Path) -> Vec<Row> {
    let (file, name) = (run.with_extension("csv"), run.display());
    ticketcd(&["report"]).arg(run).arg("--orders-csv").arg(&file).run().expect_code(0);
    let rows: Vec<Row> = csv::Reader::from_path(file).unwrap().deserialize().try_collect().unwrap();
    let result = read_json(&run.join("result.json"));
    let revenue: i64 = result["revenue"].as_array().unwrap().iter().map(|row| row["records_cents"].as_i64().unwrap()).sum();
    assert!(revenue > 0, "{name} sold nothing");
    assert_eq!(sum(&rows, "amount"), revenue, "{name}");
    assert_eq!(sum(&rows, "tickets"), result["tickets"]["sold"], "{name}");
    assert!(rows.iter().map(|row| &row["order"]).all_unique(), "{name}");
    assert!(rows.iter().map(|row| number(&row["at_seconds"])).is_sorted(), "{name}");
    for (outcome, count) in result["load"]["order_outcomes"].as_object().unwrap() {
        let counted = rows.iter().filter(|row| row["outcome"] == *outcome && row["is_measured"] == "true" && row["cancels"].is_empty());
        assert_eq!(counted.count(), *count, "{outcome} in {name}");
    }
    rows
}

fn generated(flag: &str, value: &str) -> Vec<Row> {
    let directory = tempfile::tempdir().unwrap();
    let run = directory.path().join(value);
    ticketcd(&["history", "generate", "--operations", "3000", "--buyers", "20", flag, value, "--out"]).arg(&run).run().expect_code(0);
    reconciled_orders(&run)
}

#[test]
fn the_orders_add_up_wherever_a_strategy_keeps_the_stock() {
    for strategy in ["optimistic", "sharded", "hold", "fenced-lock"] {
        let rows = generated("--strategy", strategy);
        assert!(rows.iter().all(|row| row["receipt"].is_empty() || row["receipt"] == row["amount"]), "{strategy}");
    }
}

#[test]
fn a_lost_or_duplicated_order_stands_out() {
    for (mutation, records) in [("lost-order", "0"), ("duplicate-order", "2")] {
        let rows = generated("--mutation", mutation);
        let odd = rows.iter().filter(|row| !row["receipt"].is_empty() && row["receipt"] != row["amount"]);
        assert_eq!(odd.map(|row| &row["records"]).collect_vec(), [records], "{mutation}");
    }
}

#[test]
fn the_orders_of_every_stored_format_add_up() {
    let directory = tempfile::tempdir().unwrap();
    for format in ["format-3", "format-4", "format-5"] {
        let stored = Path::new(env!("CARGO_MANIFEST_DIR")).join("crates/history/tests/golden").join(format).join("run");
        let run = directory.path().join(format);
        assert!(Command::new("cp").arg("-R").arg(stored).arg(&run).status().unwrap().success());
        reconciled_orders(&run);
    }
}

/// The event, the ticket type, the price in cents, and the event's name in the export.
const CATALOGUE: [(&str, &str, i64, &str); 4] = [
    ("Café \"Müller\", live", "Stalls; row 1", 4_990, "Café \"Müller\", live"),
    ("Café \"Müller\", live", "Entry: 19:30", 12_005, "Café \"Müller\", live"),
    ("=1+1", "<script>", 7, "'=1+1"),
    ("<script>", "Standing", 1_999, "<script>"),
];

#[test]
fn a_catalogue_that_is_sold_while_the_leader_is_killed_earns_the_revenue_of_the_summary() {
    let directory = tempfile::tempdir().unwrap();
    let amount = |cents: i64| format!("{}.{:02}", cents / 100, cents % 100);
    let mut catalogue = csv::Writer::from_path(directory.path().join("catalogue.csv")).unwrap();
    catalogue.write_record(["event", "ticket type", "price", "quantity"]).unwrap();
    for (event, kind, cents, _) in CATALOGUE {
        catalogue.write_record([event, kind, &amount(cents), "50000"]).unwrap();
    }
    catalogue.flush().unwrap();
    let scenario = r#"
        name = "own-prices"
        dataset.users = 50
        [load]
        buyers = 12
        warm_up = "0s"
        duration = "5m"
        ends_with_faults = true
        mix = { purchase = 3, cancel = 1 }
        [[fault]]
        at = "1s"
        inject.kill = { target = "leader", restart_after = "1s" }
    "#;
    std::fs::write(directory.path().join("sale.toml"), scenario).unwrap();
    let arguments = ["run", "sale.toml", "--catalogue", "catalogue.csv", "--seed", "1", "--out", "run", "--etcd"];
    let output = ticketcd(&arguments).arg(crate::support::etcd_binary()).current_dir(directory.path()).run();
    output.expect_code(0).expect_stdout("kill leader");

    let rows = reconciled_orders(&directory.path().join("run"));
    for row in &rows {
        let price = |wanted: &str| CATALOGUE.iter().find(|(_, kind, _, event)| *event == row["event"] && *kind == wanted).unwrap().2;
        let ordered: BTreeMap<String, i64> = serde_json::from_str(&row["ordered"]).unwrap();
        let worth: i64 = ordered.iter().map(|(kind, quantity)| quantity * price(kind)).sum();
        assert_eq!(number(&row["amount"]), number(&row["records"]) * worth, "{row:?}");
    }
    let revenue = format!("Revenue {} (", amount(sum(&rows, "amount")));
    assert!(output.unwrapped().replace(',', "").contains(&revenue), "{revenue} is not in {output}");
    assert!(!std::fs::read_to_string(directory.path().join("run/report.html")).unwrap().contains("<script"));
}
