//! ticketcd beside etcd's own `benchmark` tool, on puts, ranges, transactions, locks, watches and lease keep-alives.
//!
//! `make bench-compare` measures them in turns on one cluster and writes the table into `docs/reference/performance.md`. It needs Go, which
//! builds the version of the tool that `benchmark/go.mod` names. `cargo bench --bench benchmark -- [FILE] [ROUNDS] [SECONDS]` runs it alone.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "it prints for developers")]

mod cluster;
#[path = "../driver/tables.rs"]
mod tables;

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike as _;
use serde_json::Value;

use tables::spread;

/// The key that `benchmark range` reads, and the size of all values except those under the lock.
const RANGE_KEY: &str = "00000000";
const VALUE_BYTES: usize = 256;

/// The same load in the terms of both programs.
struct Load {
    name: &'static str,
    /// The workload with its settings, and the operation whose figures count.
    workload: &'static str,
    settings: &'static str,
    operation: &'static str,
    /// The arguments of `benchmark`, and its flags for the number of requests and their rate.
    arguments: &'static str,
    total_flag: &'static str,
    rate_flag: &'static str,
    /// How the clients send for the throughput, and for the latency.
    saturated: Pace,
    paced: Pace,
}

/// How many clients send, and at which total rate. Without a rate they send as fast as they can.
#[derive(Clone, Copy)]
struct Pace {
    clients: u32,
    rate: Option<u32>,
}

const SATURATED: Pace = Pace { clients: 64, rate: None };
const ONE_CLIENT: Pace = Pace { clients: 1, rate: None };
const WATCHERS: f64 = 100.0;

const LOADS: [Load; 6] = [
    Load {
        name: "puts",
        workload: "kv",
        settings: "put=1,key_space_size=10000",
        operation: "put",
        arguments: "put --key-size=8 --val-size=256 --key-space-size=10000",
        total_flag: "--total",
        rate_flag: "--rate",
        saturated: SATURATED,
        paced: Pace { clients: 64, rate: Some(300) },
    },
    Load {
        name: "ranges of one key",
        workload: "kv",
        settings: "only=\"range\",key_space_size=1,limit=1",
        operation: "range",
        arguments: "range 00000000",
        total_flag: "--total",
        rate_flag: "--rate",
        saturated: SATURATED,
        paced: Pace { clients: 64, rate: Some(300) },
    },
    Load {
        name: "transactions of 16 puts",
        workload: "kv",
        settings: "only=\"txn\",txn_ops=16,key_space_size=10000,sequential_keys=true",
        operation: "txn",
        arguments: "txn-put --key-size=8 --val-size=256 --key-space-size=10000 --txn-ops=16",
        total_flag: "--total",
        rate_flag: "--rate",
        saturated: SATURATED,
        paced: Pace { clients: 64, rate: Some(100) },
    },
    // `stm` waits for its rate limit while it holds the lock, so the latency is measured with a single client.
    Load {
        name: "a read and a write under one lock",
        workload: "coordination",
        settings: "lock=1,election=0,names=1,hold=\"0s\",lease_ttl=\"60s\"",
        operation: "lock",
        arguments: "stm --stm-locker=lock-rpc --keys=1 --txn-wr-percent=100",
        total_flag: "--total",
        rate_flag: "",
        saturated: SATURATED,
        paced: ONE_CLIENT,
    },
    // `watch-latency` always has a single writer.
    Load {
        name: "events for 100 watchers of one key",
        workload: "kv",
        settings: "put=1,key_space_size=1,watchers=100,watch=\"key\"",
        operation: "delivery",
        arguments: "watch-latency --key-size=8 --val-size=256 --streams=10 --watchers-per-stream=10",
        total_flag: "--put-total",
        rate_flag: "--put-rate",
        saturated: ONE_CLIENT,
        paced: Pace { clients: 1, rate: Some(50) },
    },
    // `lease-keepalive` cannot keep a rate, so the latency is measured with a single client, for which nothing queues. It calls
    // `KeepAliveOnce`, whereas ticketcd renews like an application that calls `KeepAlive`.
    Load {
        name: "lease keep-alives",
        workload: "kv",
        settings: "only=\"keep_alive\"",
        operation: "keep_alive",
        arguments: "lease-keepalive",
        total_flag: "--total",
        rate_flag: "",
        saturated: SATURATED,
        paced: ONE_CLIENT,
    },
];

/// What one program measured in one turn.
#[derive(Clone, Copy, Debug)]
struct Figures {
    per_second: f64,
    median_ms: f64,
    /// The CPU time of the whole process, divided by what `per_second` counts.
    cpu_us: f64,
}

struct Bench<'scratch> {
    scratch: &'scratch Path,
    benchmark: PathBuf,
    endpoints: String,
    seconds: u64,
}

fn main() {
    let (document, rounds, seconds) = tables::arguments(7, 5);
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let benchmark = build(scratch.path());
    let runtime = ticketcd::cli::runtime().expect("a runtime");
    let (testbed, endpoints) = runtime.block_on(cluster::start());
    runtime.block_on(async {
        let mut client = etcd_client::Client::connect(endpoints.split(',').collect::<Vec<_>>(), None).await.expect("a client");
        client.put(RANGE_KEY, vec![b'v'; VALUE_BYTES], None).await.expect("the key to read");
    });
    let bench = Bench { scratch: scratch.path(), benchmark, endpoints, seconds };
    let rows: String = LOADS.iter().map(|load| bench.row(load, rounds)).collect();
    runtime.block_on(testbed.stop());
    let table = format!(
        "| load | `benchmark`, per second | throughput, ratio | CPU time, ratio | `benchmark`, median ms | median latency, ratio |\n\
         |---|---:|---:|---:|---:|---:|\n\
         {rows}\n{}",
        cluster::method(rounds, seconds)
    );
    println!("{table}");
    if let Some(path) = document {
        tables::replace(&path, "benchmark", &table);
    }
}

fn build(scratch: &Path) -> PathBuf {
    let binary = scratch.join("benchmark");
    let module = Path::new(env!("CARGO_MANIFEST_DIR")).join("benches/peers/benchmark");
    let mut go = Command::new("go");
    go.args(["build", "-trimpath", "-o"]).arg(&binary).arg("go.etcd.io/etcd/v3/tools/benchmark").current_dir(module);
    assert!(go.status().expect("Go is on the PATH").success(), "etcd's benchmark tool is not built");
    binary
}

impl Bench<'_> {
    fn row(&self, load: &Load, rounds: u64) -> String {
        let (saturated, paced) = (self.take_turns(load, load.saturated, rounds), self.take_turns(load, load.paced, rounds));
        let cell = |turns: &[(Figures, Figures)], decimals, figure: fn(&(Figures, Figures)) -> f64| {
            spread(turns.iter().map(figure).collect(), decimals)
        };
        format!(
            "| {} | {} | {} | {} | {} | {} |\n",
            load.name,
            cell(&saturated, 0, |(_, theirs)| theirs.per_second),
            cell(&saturated, 2, |(ours, theirs)| ours.per_second / theirs.per_second),
            cell(&saturated, 2, |(ours, theirs)| ours.cpu_us / theirs.cpu_us),
            cell(&paced, 2, |(_, theirs)| theirs.median_ms),
            cell(&paced, 2, |(ours, theirs)| ours.median_ms / theirs.median_ms),
        )
    }

    /// Returns ticketcd's figures and `benchmark`'s for each round.
    fn take_turns(&self, load: &Load, pace: Pace, rounds: u64) -> Vec<(Figures, Figures)> {
        // `benchmark` sends a number of requests, so it gets as many as ticketcd has just sent.
        let mut total = 0.0;
        let round = |number: u64| {
            // Otherwise a machine that becomes slower would favour the first.
            let theirs_first = (number % 2 == 1).then(|| self.theirs(load, pace, total));
            let ours = self.ours(load, pace);
            total = (ours.per_second / events_per_request(load) * self.seconds as f64).round();
            let theirs = theirs_first.unwrap_or_else(|| self.theirs(load, pace, total));
            eprintln!("{}, {} clients at {:?}: {ours:.3?}, benchmark {theirs:.3?}", load.name, pace.clients, pace.rate);
            (ours, theirs)
        };
        (0..rounds).map(round).collect()
    }

    fn ours(&self, load: &Load, pace: Pace) -> Figures {
        let out = tempfile::tempdir_in(self.scratch).expect("a temporary directory");
        let mut run = Command::new(env!("CARGO_BIN_EXE_ticketcd"));
        run.args(["run", "kv", "--json", "--endpoints", &self.endpoints, "--out"]).arg(out.path().join("run"));
        let sizes = if load.workload == "kv" { format!("key_size=8,val_size={VALUE_BYTES},") } else { String::new() };
        run.args(["--set", &format!("load.workload={{{}={{{sizes}{}}}}}", load.workload, load.settings), "--set", "load.warm_up=0s"]);
        run.arg(format!("--duration={}s", self.seconds)).arg(format!("--clients={}", pace.clients));
        run.args(pace.rate.map(|rate| format!("--rate={rate}")));
        let (output, cpu_us) = output_of(&mut run);
        let result: Value = serde_json::from_str(&output).expect("a result in JSON");
        // `benchmark` starts its clock when it sends, which is ticketcd's service time.
        let is_wanted = |line: &&Value| line["operation"] == load.operation && line["phase"] == "steady" && line["clock"] == "service";
        let line = result["latency"].as_array().and_then(|lines| lines.iter().find(is_wanted)).expect("a latency line");
        let [per_second, median_ms] = ["per_second", "p50_ms"].map(|name| line[name].as_f64().expect("a number"));
        Figures { per_second, median_ms, cpu_us: cpu_us / (per_second * self.seconds as f64) }
    }

    fn theirs(&self, load: &Load, pace: Pace, total: f64) -> Figures {
        let mut run = Command::new(&self.benchmark);
        run.args(load.arguments.split(' ')).args(["--precise", "--conns=3", "--endpoints", &self.endpoints]);
        // It divides its clients among its connections, and only watch streams use the clients of `watch-latency`.
        let clients = if load.operation == "delivery" { 3 } else { pace.clients };
        run.arg(format!("--clients={clients}")).arg(format!("{}={total}", load.total_flag));
        run.args((!load.rate_flag.is_empty()).then(|| format!("{}={}", load.rate_flag, pace.rate.unwrap_or(1_000_000))));
        let (report, cpu_us) = output_of(&mut run);
        let numbers = |label: &'static str| {
            let rests = report.lines().filter_map(move |line| line.trim().strip_prefix(label));
            rests.map(|rest| rest.trim().trim_end_matches(" secs.").parse::<f64>().expect("a number"))
        };
        // `watch-latency` reports the puts first, and then the events, which it times from the put's response. ticketcd times them from the
        // put's request until it reads the event from the stream, so the two medians are added.
        Figures {
            per_second: numbers("Requests/sec:").next().expect("a rate") * events_per_request(load),
            median_ms: numbers("50% in").sum::<f64>() * 1e3,
            cpu_us: cpu_us / (total * events_per_request(load)),
        }
    }
}

fn events_per_request(load: &Load) -> f64 {
    if load.operation == "delivery" { WATCHERS } else { 1.0 }
}

/// What a program printed, and its CPU time in microseconds.
fn output_of(command: &mut Command) -> (String, f64) {
    let used = || getrusage(UsageWho::RUSAGE_CHILDREN).map(|usage| usage.user_time() + usage.system_time()).expect("the CPU time");
    let before = used();
    let output = command.stderr(Stdio::null()).output().expect("the program starts");
    assert!(output.status.success(), "{command:?} ended with {}", output.status);
    (String::from_utf8_lossy(&output.stdout).into_owned(), (used() - before).num_microseconds() as f64)
}
