//! How far one coordinator goes: the CPU time for each operation of its work that cannot be spread over cores.
//!
//! Three drivers saturate three members, and the kernel's figures for the coordinator's threads are read in the middle of the load.

use std::collections::HashMap;
use std::fs;
use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread;
use std::time::Duration;

use ticketcd_report::RunResult;

use crate::tables::spread;

const SAMPLED: Duration = Duration::from_secs(5);

/// It comes at the end, but the Raft traffic goes through the proxies for the whole run.
const PEER_FAULT: &str = r#"fault=[{at="7s",inject.latency={on={peers="follower"},delay="1ms",for="500ms"}}]"#;

const LOADS: [(&str, &str, &str); 4] = [
    ("puts", "put", "fault=[]"),
    ("puts, with a peer fault", "put", PEER_FAULT),
    ("reads", "range", "fault=[]"),
    ("reads, with a peer fault", "range", PEER_FAULT),
];

/// The beginning of the names of some threads, and how many independent tasks share their time. All the time of the runtime's threads is
/// charged to the three collectors, which receive the same events.
const TASKS: [(&str, f64); 5] = [("recorder", 1.0), ("compressor", 1.0), ("control-plane", 1.0), ("tokio", 3.0), ("d1", 1.0)];

pub(crate) fn table(scratch: &Path, rounds: u64) -> String {
    let mut table =
        "| load | recorder, µs | compressor, µs | proxies, µs | a collector, µs | polling a driver, µs | ceiling, per second |\n"
            .to_owned();
    table.push_str("|---|---:|---:|---:|---:|---:|---:|\n");
    for (name, operation, faults) in LOADS {
        let all: Vec<[f64; 5]> = (0..rounds).map(|round| measure(operation, faults, &scratch.join(format!("{name}-{round}")))).collect();
        let costs = [0, 1, 2, 3, 4].map(|task| spread(all.iter().map(|round| round[task]).collect(), 1));
        let ceiling = |round: &[f64; 5]| (1e3 / round.iter().copied().fold(0.0, f64::max)).floor() * 1e3;
        table.push_str(&format!("| {name} | {} | {} |\n", costs.join(" | "), spread(all.iter().map(ceiling).collect(), 0)));
    }
    table
}

/// Microseconds of each task for one operation.
fn measure(operation: &str, faults: &str, directory: &Path) -> [f64; 5] {
    let workload = format!("load.workload={{kv={{only=\"{operation}\",limit=1,key_space_size=10000}}}}");
    let mut run = Command::new(env!("CARGO_BIN_EXE_ticketcd"));
    run.args(["run", "kv", "--json", "--drivers=3", "--clients=1000", "--duration=8s", "--set", &workload, "--set", faults]);
    let mut run = run.arg("--out").arg(directory).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("ticketcd runs");
    let mut progress = BufReader::new(run.stderr.take().expect("a pipe")).lines().map_while(Result::ok);
    progress.find(|line| line.contains("measuring")).expect("the load begins");
    thread::spawn(move || progress.count());
    let before = thread_times(run.id());
    thread::sleep(SAMPLED);
    let after = thread_times(run.id());
    let result: RunResult = serde_json::from_slice(&run.wait_with_output().expect("it ends").stdout).expect("a result");
    let operations = result.load.operations_per_second * SAMPLED.as_secs_f64();
    let sum = |times: &HashMap<String, f64>, prefix| -> f64 {
        times.iter().filter(|(name, _)| name.starts_with(prefix)).map(|(_, time)| time).sum()
    };
    TASKS.map(|(prefix, tasks)| (sum(&after, prefix) - sum(&before, prefix)) / tasks / operations)
}

/// The CPU time of a process's threads in microseconds, by their names.
fn thread_times(pid: u32) -> HashMap<String, f64> {
    let mut times = HashMap::new();
    for thread in fs::read_dir(format!("/proc/{pid}/task")).expect("the process runs").flatten() {
        let [name, schedule] = ["comm", "schedstat"].map(|file| fs::read_to_string(thread.path().join(file)).unwrap_or_default());
        let nanoseconds: f64 = schedule.split(' ').next().and_then(|number| number.parse().ok()).unwrap_or_default();
        *times.entry(name).or_default() += nanoseconds / 1e3;
    }
    times
}
