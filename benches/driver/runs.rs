//! What whole runs take besides their load: how late operations begin, how long the verdict takes, and how large the history is.

use std::fmt::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Instant;

use serde_json::Value;
use ticketcd_history::event::Event;
use ticketcd_history::reader::HistoryReader;
use ticketcd_history::run_dir::RunDir;

use crate::spread;

/// Purchases that begin at a given rate, not when the last one has ended.
const SCENARIO: &str = r#"
name = "runs"
description = "Purchases at 60% of what the cluster can do."

[dataset]
users = 1_000
events = 200
stock = { min = 1_000_000, max = 1_000_000 }
popularity = "uniform"

[load]
buyers = 256
arrivals.poisson = { rate = "60%" }
"#;

/// A run, measured.
struct Measured {
    /// The latest of 99 in 100 operations, in milliseconds.
    late_ms: f64,
    purchases_per_second: f64,
    /// From the end of the load to the end of the program, in seconds.
    verdict_seconds: f64,
    /// Of the history, for each request.
    bytes_per_call: f64,
}

/// Runs the program the given number of times, and describes what that took.
pub(crate) fn table(runs: u64) -> String {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let scenario = scratch.path().join("runs.toml");
    std::fs::write(&scenario, SCENARIO).expect("a scenario");
    let measured: Vec<Measured> = (1..=runs).map(|seed| measure(&scenario, &scratch.path().join(seed.to_string()), seed)).collect();
    let mut table = "| a whole run | |\n|---|---:|\n".to_owned();
    let mut row = |what: &str, figure: fn(&Measured) -> f64, decimals: usize| {
        // Writing to a string does not fail.
        let _ = writeln!(table, "| {what} | {} |", spread(measured.iter().map(figure).collect(), decimals));
    };
    row("purchases/s, 60% of what the cluster can do", |one| one.purchases_per_second, 0);
    row("99% of them begin at most this late, ms", |one| one.late_ms, 1);
    row("from the end of the load to the verdict, s", |one| one.verdict_seconds, 1);
    row("history, bytes per request", |one| one.bytes_per_call, 0);
    table
}

fn measure(scenario: &Path, directory: &Path, seed: u64) -> Measured {
    let began = Instant::now();
    let mut run = Command::new(env!("CARGO_BIN_EXE_ticketcd"));
    run.arg("run").arg(scenario).args(["--seed", &seed.to_string(), "--out"]).arg(directory);
    let status = run.stdout(Stdio::null()).status().expect("the program starts");
    let seconds = began.elapsed().as_secs_f64();
    assert!(status.success(), "the run with seed {seed} ended with {status}");
    let result = std::fs::read(directory.join("result.json")).expect("a result");
    let result: Value = serde_json::from_slice(&result).expect("a result in JSON");
    let number = |pointer: &str| result.pointer(pointer).and_then(Value::as_f64).unwrap_or_else(|| panic!("no {pointer}"));
    let history = RunDir::new(directory).history();
    let is_call = |event: &Event| matches!(event, Event::Invoke(_));
    let calls = HistoryReader::open(&history).expect("a history").filter(|event| event.as_ref().is_ok_and(is_call)).count();
    let bytes = std::fs::metadata(&history).expect("a history").len();
    Measured {
        late_ms: number("/load/start_lateness/p99_ms"),
        purchases_per_second: number("/load/purchases_per_second"),
        verdict_seconds: seconds - number("/load/began_seconds") - number("/load/seconds"),
        bytes_per_call: bytes as f64 / calls.max(1) as f64,
    }
}
