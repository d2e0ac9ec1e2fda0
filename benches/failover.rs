//! Whether `load.members = "failover"` sees what an application sees: ticketcd and etcd's Go client put to one cluster at the same time while
//! a member is away. And what failover costs without faults.
//!
//! `cargo bench --bench failover -- [FILE] [ROUNDS] [SECONDS]` prints the tables, and writes them into FILE if it has `failover` markers.
//! It needs Go. Verdicts are ignored: ticketcd rightly reports the other client's writes as having no author.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "it prints for developers")]

#[path = "peers/go.rs"]
mod go;
#[path = "driver/tables.rs"]
mod tables;

use std::fs;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use serde_json::Value;
use ticketcd_history::run_dir::RunDir;
use ticketcd_report::RunResult;
use ticketcd_report::numbers::counted;

use tables::spread;

const PUTS_PER_SECOND: u32 = 300;
const TIMEOUT: &str = "2s";
/// Enough that none is missing while every request waits for its timeout.
const CLIENTS: u32 = 800;
const STEP_TIMEOUT: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The name of each row, and its fault. A rolling upgrade has the faults of `rehearse`.
const CASES: [(&str, Option<&str>); 5] = [
    ("follower killed, 6 s", Some(r#"kill={target="follower",restart_after="6s"}"#)),
    ("leader killed, 6 s", Some(r#"kill={target="leader",restart_after="6s"}"#)),
    ("follower restarted gracefully, 6 s", Some(r#"terminate={target="follower",restart_after="6s"}"#)),
    ("follower paused, 6 s", Some(r#"pause={target="follower",for="6s"}"#)),
    ("rolling upgrade, 3.6 to 3.7", None),
];

/// What one client saw.
#[derive(Debug)]
struct Seen {
    failed: f64,
    outage_seconds: f64,
}

fn main() {
    let (document, rounds, seconds) = tables::arguments(5, 10);
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let peers = go::build(scratch.path());
    let measured = [availability(&peers, scratch.path(), rounds), throughput(scratch.path(), rounds, seconds)].join("\n\n");
    println!("{measured}");
    if let Some(path) = document {
        tables::replace(&path, "failover", &measured);
    }
}

fn availability(peers: &Path, scratch: &Path, rounds: u64) -> String {
    let mut table =
        "| fault | failed, ticketcd | failed, Go | longest outage, ticketcd | longest outage, Go | largest difference in a round |\n\
                     |---|---:|---:|---:|---:|---:|\n"
            .to_owned();
    for (case, (name, fault)) in CASES.iter().enumerate() {
        let all: Vec<[Seen; 2]> =
            (0..rounds).map(|round| side_by_side(peers, *fault, &scratch.join(format!("run-{case}-{round}")))).collect();
        eprintln!("{name}: {all:.3?}");
        let failed = |client: usize| spread(all.iter().map(|round| round[client].failed).collect(), 0);
        let outage = |client: usize| spread(all.iter().map(|round| round[client].outage_seconds).collect(), 2);
        let largest = |figure: fn(&Seen) -> f64| all.iter().map(|[ours, go]| (figure(ours) - figure(go)).abs()).fold(0.0, f64::max);
        let differences =
            format!("{}, {:.2} s", counted(largest(|seen| seen.failed) as u64, "request"), largest(|seen| seen.outage_seconds));
        table.push_str(&format!("| {name} | {} | {} | {} s | {} s | {differences} |\n", failed(0), failed(1), outage(0), outage(1)));
    }
    let etcd = ticketcd_testbed::release::resolve(None).map(|etcd| etcd.info().version).unwrap_or_default();
    table.push_str(&format!(
        "\nMedian (lowest–highest) of {rounds} rounds on three members of etcd {etcd}. Each client starts {PUTS_PER_SECOND} puts per second, \
         with a timeout of {TIMEOUT}."
    ));
    table
}

/// What ticketcd and the Go client saw of one fault.
fn side_by_side(peers: &Path, fault: Option<&str>, out: &Path) -> [Seen; 2] {
    let mut run = Command::new(env!("CARGO_BIN_EXE_ticketcd"));
    match fault {
        Some(fault) => run.args(["run", "kv", "--set", &format!(r#"fault=[{{at="3s",inject.{fault}}}]"#), "--set", "load.duration=60s"]),
        None => run.args(["rehearse", "kv", "--from", "3.6", "--to", "3.7"]),
    };
    for setting in [
        "load.workload.kv={put=100,range=0,txn=0}",
        "load.members=failover",
        "load.ends_with_faults=true",
        &format!("load.arrivals={{constant.rate={PUTS_PER_SECOND}}}"),
        &format!("load.timeout={TIMEOUT}"),
        &format!("load.buyers={CLIENTS}"),
    ] {
        run.args(["--set", setting]);
    }
    let mut run = run.arg("--out").arg(out).stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("ticketcd starts");

    // Faults are planned when the counted load begins.
    let faults =
        |stage: &str| fs::read_to_string(out.join("faults.jsonl")).unwrap_or_default().matches(&format!(r#"{{"{stage}":"#)).count();
    wait_until(&mut run, || faults("planned") > 0);
    let members = RunDir::new(out).read_info().expect("run.json").members;
    let endpoints = members.into_iter().map(|member| member.endpoint).collect::<Vec<_>>().join(",");
    let mut application = Command::new(peers);
    application.args(["put-at-rate", &endpoints, &PUTS_PER_SECOND.to_string(), TIMEOUT]).stdin(Stdio::piped()).stdout(Stdio::piped());
    let application = application.spawn().expect("the Go client starts");
    wait_until(&mut run, || faults("healed") == faults("planned"));
    // The load goes on for two seconds after its last fault. So does the Go client, nearly: then the members are restarted for the audit.
    sleep(Duration::from_millis(1_800));
    let written = application.wait_with_output().expect("the Go client ends with its input").stdout;
    run.wait().expect("ticketcd ends");

    let go: Value = serde_json::from_slice(&written).expect("JSON from the Go client");
    let [failed, outage_seconds] = ["failed", "outage_seconds"].map(|name| go[name].as_f64().expect("a number"));
    let result = result(out);
    let ours = result.availability.expect("a load").whole;
    let ours =
        Seen { failed: (ours.failed_requests + result.load.shed) as f64, outage_seconds: ours.write_outage.expect("writes").seconds };
    [ours, Seen { failed, outage_seconds }]
}

fn wait_until(run: &mut Child, condition: impl Fn() -> bool) {
    let began = Instant::now();
    while !condition() {
        assert!(run.try_wait().expect("the state of ticketcd").is_none() && began.elapsed() < STEP_TIMEOUT, "the run did not get that far");
        sleep(POLL_INTERVAL);
    }
}

fn result(out: &Path) -> RunResult {
    serde_json::from_slice(&fs::read(out.join("result.json")).expect("result.json")).expect("a result")
}

/// The throughput of `kv` with failover as a ratio of that with pinned clients, in turns.
fn throughput(scratch: &Path, rounds: u64, seconds: u64) -> String {
    let rate = |mode: &str, round: u64| {
        let out = scratch.join(format!("{mode}-{round}"));
        let mut run = Command::new(env!("CARGO_BIN_EXE_ticketcd"));
        run.args(["run", "kv", "--set", &format!("load.members={mode}"), "--set", &format!("load.duration={seconds}s"), "--out"]).arg(&out);
        assert!(run.output().expect("ticketcd starts").status.success(), "the run with {mode} clients did not pass");
        result(&out).load.operations_per_second
    };
    // Twice as many as the other table has: the difference is small. The order alternates, for a machine that becomes slower.
    let pairs = 2 * rounds;
    let ratio = |round: u64| {
        let first = round.is_multiple_of(2).then(|| rate("failover", round));
        let pinned = rate("pinned", round);
        first.unwrap_or_else(|| rate("failover", round)) / pinned
    };
    let ratios = spread((0..pairs).map(ratio).collect(), 2);
    format!(
        "Without faults, `kv` reaches {ratios} of the throughput of `pinned` with `failover`: {pairs} pairs of runs of {seconds} s, in turns."
    )
}
