//! What it costs to split a load among drivers: the coordinator's work for each operation, the throughput of three drivers beside one, and
//! recording and checking the events of 32 beside those of one process.
//!
//! `cargo bench --bench drivers -- [FILE] [ROUNDS] [EXPONENT]` prints the tables, and writes them into FILE if it has markers for them.
//! The synthetic run has 10^EXPONENT operations.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "it prints for developers")]

mod coordinator;
mod merging;
#[path = "../driver/tables.rs"]
mod tables;

use std::path::Path;
use std::process::{Command, Stdio};

use ticketcd_report::RunResult;

use tables::spread;

/// As in the program: events are allocated on one thread and freed on another.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Each pair takes minutes.
const MERGE_ROUNDS_MAX: u64 = 3;

fn main() {
    if merging::measure_if_asked() {
        return;
    }
    let (document, rounds, exponent) = tables::arguments(5, 7);
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let ceilings = coordinator::table(scratch.path(), rounds);
    println!("{ceilings}");
    if let Some(path) = &document {
        tables::replace(path, "coordinator", &ceilings);
    }
    let merged = merging::table(scratch.path(), rounds.min(MERGE_ROUNDS_MAX), exponent as u32);
    let measured = format!("{}\n{merged}", throughput(scratch.path(), rounds));
    println!("{measured}");
    if let Some(path) = document {
        tables::replace(&path, "drivers", &measured);
    }
}

fn throughput(scratch: &Path, rounds: u64) -> String {
    const VARIANTS: [(&str, Option<&str>); 3] = [("the run's own process", None), ("1 driver", Some("1")), ("3 drivers", Some("3"))];
    let round = |round| VARIANTS.map(|(name, drivers)| operations_per_second(drivers, &scratch.join(format!("{name}-{round}"))));
    let all: Vec<[f64; 3]> = (0..rounds).map(round).collect();
    let mut table = "| load from | operations per second | of 1 driver in the same round |\n|---|---:|---:|\n".to_owned();
    for (position, (name, _)) in VARIANTS.iter().enumerate() {
        let rates = spread(all.iter().map(|round| round[position]).collect(), 0);
        let ratios = spread(all.iter().map(|round| round[position] / round[1]).collect(), 2);
        table.push_str(&format!("| {name} | {rates} | {ratios} |\n"));
    }
    table
}

/// Of the scenario `kv`, whose clients never think.
fn operations_per_second(drivers: Option<&str>, directory: &Path) -> f64 {
    let mut run = Command::new(env!("CARGO_BIN_EXE_ticketcd"));
    run.args(["run", "kv", "--json", "--seed", "1", "--set", "load.buyers=384", "--set", "load.duration=8s", "--out"]).arg(directory);
    run.args(drivers.iter().flat_map(|drivers| ["--drivers", drivers]));
    let output = run.stderr(Stdio::null()).output().expect("ticketcd runs");
    let result: RunResult = serde_json::from_slice(&output.stdout).expect("a result");
    assert!(output.status.success(), "{:?}", result.reasons);
    result.load.operations_per_second
}
