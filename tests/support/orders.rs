//! Adds up exported orders, without any of ticketcd's code.

use std::collections::BTreeMap;
use std::path::Path;

use itertools::Itertools as _;

use super::{read_json, ticketcd};

/// The cells of a row, by their column.
pub type Row = BTreeMap<String, String>;

/// A count, or an amount in cents.
pub fn number(cell: &str) -> i64 {
    if cell.is_empty() { 0 } else { cell.replace('.', "").parse().unwrap() }
}

pub fn sum(rows: &[Row], column: &str) -> i64 {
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
