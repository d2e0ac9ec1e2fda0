//! What one hot event costs `seats`, compared with `optimistic` on one event and on so many that its buyers hardly ever conflict.
//!
//! `cargo bench --bench seats -- [FILE] [ROUNDS] [SECONDS]` prints the table, and writes it into FILE if it has `seats` markers.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "it prints for developers")]

#[path = "peers/cluster.rs"]
mod cluster;
#[path = "driver/tables.rs"]
mod tables;

use std::path::Path;
use std::process::Command;

use ticketcd_report::RunResult;

use tables::spread;

/// The name of each row, its strategy and its number of events. The first row is compared with the others.
const CASES: [(&str, &str, u32); 3] = [
    ("`seats`, one event", "seats", 1),
    ("`optimistic`, 30,000 events", "optimistic", 30_000),
    ("`optimistic`, one event", "optimistic", 1),
];

#[derive(Clone, Copy, Debug, Default)]
struct SalesRate {
    orders_per_second: f64,
    transactions_per_sale: f64,
}

fn main() {
    let (document, rounds, seconds) = tables::arguments(3, 10);
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let runtime = ticketcd::cli::runtime().expect("a runtime");
    let (testbed, endpoints) = runtime.block_on(cluster::start());
    let round = |round: usize| {
        let mut sales = [SalesRate::default(); CASES.len()];
        // The database grows, so each case goes first in turn.
        for case in (0..CASES.len()).map(|step| (round + step) % CASES.len()) {
            sales[case] = sell(CASES[case], &endpoints, seconds, &scratch.path().join(format!("{round}-{case}")));
        }
        eprintln!("{sales:.2?}");
        sales
    };
    let all: Vec<_> = (0..rounds as usize).map(round).collect();
    runtime.block_on(testbed.stop());

    let mut table = "| sale | transactions per sale | orders sold by `seats`, ratio |\n|---|---:|---:|\n".to_owned();
    for (case, (name, ..)) in CASES.iter().enumerate() {
        let transactions = spread(all.iter().map(|sales| sales[case].transactions_per_sale).collect(), 2);
        let ratios = all.iter().map(|sales| sales[0].orders_per_second / sales[case].orders_per_second).collect();
        let ratio = if case == 0 { String::new() } else { spread(ratios, 2) };
        table.push_str(&format!("| {name} | {transactions} | {ratio} |\n"));
    }
    table.push_str(&format!("\n{}", cluster::method(rounds, seconds)));
    println!("{table}");
    if let Some(path) = document {
        tables::replace(&path, "seats", &table);
    }
}

fn sell((name, strategy, events): (&str, &str, u32), endpoints: &str, seconds: u64, out: &Path) -> SalesRate {
    let mut run = Command::new(env!("CARGO_BIN_EXE_ticketcd"));
    run.args(["run", "contention", "--json", "--buyers", "1000", "--strategy", strategy, "--endpoints", endpoints]);
    run.args(["--duration", &format!("{seconds}s"), "--set", &format!("dataset.events={events}")]);
    run.args(["--set", "dataset.popularity=uniform", "--set", "load.warm_up=3s", "--out"]).arg(out);
    let output = run.output().expect("ticketcd starts");
    assert!(output.status.success(), "{name} did not pass: {}", String::from_utf8_lossy(&output.stderr));
    let RunResult { load, .. } = serde_json::from_slice(&output.stdout).expect("a result");
    let transactions_per_sale = load.attempts.and_then(|attempts| attempts.per_success()).expect("a sale");
    SalesRate { orders_per_second: load.purchases_per_second, transactions_per_sale }
}
