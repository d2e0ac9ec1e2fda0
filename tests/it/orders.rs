//! The exported orders add up to the figures of the run.

use std::path::Path;
use std::process::Command;

use itertools::Itertools as _;

use crate::support::orders::{Row, reconciled_orders};
use crate::support::ticketcd;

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
