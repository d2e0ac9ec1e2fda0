//! What large databases and long runs cost ticketcd itself: its peak memory and CPU time, the time of the audit and the checks, and the run directory.
//!
//! `cargo bench --bench large -- [CASE…]` prints a table, and each command on standard error. All cases together take about an hour.
//! `SCALE=0.01` shrinks every case, and `TICKETCD=PATH` measures another build of the program. It needs Linux.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "it prints for developers")]

use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, SystemTime};
use std::{env, fs, thread};

const POLL_INTERVAL: Duration = Duration::from_millis(10);
const MIB: f64 = 1_048_576.0;

/// The load is as short as possible, because these cases are about the keys that are written before it.
const DATABASE: &str = "kv --clients 8 --rate 10 --duration 2s --set load.timeout=30s --etcd-flag=--quota-backend-bytes=8589934592";
/// With a million of these keys, the audit waits about 30 s for the members to hash their databases, or 2 s if their data is in memory
/// (`TMPDIR=/dev/shm`).
const SMALL_VALUES: &str = "--set load.workload.kv={put=1,range=1,val_size=1000,key_space_size=SIZE}";
const LARGE_VALUES: &str = "--set load.workload.kv={put=1,range=1,val_size=500000,key_space_size=SIZE}";

/// Shows whether memory grows with the length of a run. The checks' large buffers have fixed limits, but the checks keep a record of each
/// write whose response was lost and, if users or roles change, of each lease.
const SOAK: &str = r#"kv --rate 200 --duration SIZEs --set load.members=failover --set load.housekeeping.compact_every=20s
    --set load.workload.kv={put=1,put_ttl="5s",txn=2,range=1,val_size=256,key_space_size=10000,watchers=3,leases=100,lease_ttl="30s"}"#;
const FAULTS: &str = r#"--set random_faults={every_min="15s",every_max="25s",pool=[{kill={target="any"}},{terminate={target="leader"}},{pause={target="follower",for="2s"}}]}"#;

const SALE: &str =
    "quickstart --no-faults --clients 1000 --set load.strategy=batched --set load.mix={purchase=1} --set load.arrivals={closed={}}
    --set dataset={users=50000,events=4,ticket_types=1,stock={min=10000000,max=10000000}} --set load.housekeeping.compact_every=1s";
/// The load is extended until it has enough orders. The time scale raises the limit of that extension to five minutes.
const UNTIL_ENOUGH: &str = "--set load.operations_min=SIZE --duration 100ms --set load.warm_up=0s --set time_scale=10
    --set cluster.election_timeout=100ms --set cluster.heartbeat_interval=10ms";

/// Ten fans come for each ticket. The size is the number of tickets.
const CROWD: &str = "sale --tickets SIZE --fans SIZE0";
/// At their full sizes, both crowds arrive at 2,000 fans per second, which two cores can serve.
const TENTH_PACE: &str = "--over 50s";
const PACE: &str = "--over 500s";
/// They are patient, so that all of them wait together while the leader is replaced.
const AT_ONCE: &str = "sale --tickets SIZE --fans SIZE --over 0s --set load.fans.patience=2m --set load.timeout=60s";
const KILL_LEADER: &str = r#"--set fault=[{when.event.sold="10%",inject.kill.target="leader"}]"#;

/// Each case has a name, a size with its unit, and the arguments of `ticketcd run`, in which that size replaces `SIZE`.
const CASES: [(&str, f64, &str, [&str; 2]); 10] = [
    ("small-values-tenth", 100_000.0, "keys of 1 KB", [DATABASE, SMALL_VALUES]),
    ("small-values", 1_000_000.0, "keys of 1 KB", [DATABASE, SMALL_VALUES]),
    ("large-values-tenth", 200.0, "keys of 500 KB", [DATABASE, LARGE_VALUES]),
    ("large-values", 2_000.0, "keys of 500 KB", [DATABASE, LARGE_VALUES]),
    ("soak-tenth", 240.0, "s", [SOAK, FAULTS]),
    ("soak", 2_400.0, "s", [SOAK, FAULTS]),
    ("sale", 1_000_000.0, "orders", [SALE, UNTIL_ENOUGH]),
    ("fans-tenth", 10_000.0, "tickets, for ten times as many fans", [CROWD, TENTH_PACE]),
    ("fans", 100_000.0, "tickets, for ten times as many fans", [CROWD, PACE]),
    ("fans-at-once", 30_000.0, "fans", [AT_ONCE, KILL_LEADER]),
];

fn main() {
    // Cargo adds a flag of its own.
    let chosen: Vec<String> = env::args().skip(1).filter(|argument| argument != "--bench").collect();
    let names = CASES.map(|(name, ..)| name);
    assert!(chosen.iter().all(|name| names.contains(&name.as_str())), "the cases are {}", names.join(", "));
    let scale: f64 = env::var("SCALE").map_or(1.0, |text| text.parse().expect("SCALE is a number"));
    let program = env::var("TICKETCD").ok().or(option_env!("CARGO_BIN_EXE_ticketcd").map(str::to_owned)).expect("TICKETCD is set");

    println!(
        "| case | size | exit code | peak memory | CPU time | audits | checks | history | run directory |\n|---|---|---:|---:|---:|---:|---:|---:|---:|"
    );
    for (name, size, unit, arguments) in CASES {
        if chosen.is_empty() || chosen.iter().any(|chosen| chosen == name) {
            let size = (size * scale).round().max(1.0).to_string();
            let out = env::temp_dir().join(format!("large-{}-{name}", std::process::id()));
            println!("| {name} | {size} {unit} | {} |", measure(&program, &arguments.join(" ").replace("SIZE", &size), &out));
        }
    }
}

/// Makes one run, and returns its cells of the table. The directory of a run that does not pass is kept.
fn measure(program: &str, arguments: &str, out: &Path) -> String {
    let quoted = arguments.split_whitespace().map(|word| if word.contains('{') { format!("'{word}'") } else { word.to_owned() });
    eprintln!("ticketcd run {} --seed 1", quoted.collect::<Vec<_>>().join(" "));
    let mut command = Command::new(program);
    command.arg("run").args(arguments.split_whitespace()).args(["--seed", "1", "--out"]).arg(out);
    let mut run = command.stdout(std::io::stderr()).stderr(Stdio::piped()).spawn().expect("ticketcd starts");
    let progress = BufReader::new(run.stderr.take().expect("a pipe"));
    let audit_began = thread::spawn(move || {
        let lines = progress.lines().map_while(Result::ok).inspect(|line| eprintln!("{line}"));
        lines.filter(|line| line.contains("auditing every member")).map(|_| SystemTime::now()).min()
    });
    let memory = peak_bytes(&run) / MIB;
    let cpu = cpu_seconds(&run);
    let (status, ended) = (run.wait().expect("ticketcd ends"), SystemTime::now());
    let audit_began = audit_began.join().expect("the progress is read").expect("the run reaches its audit");

    // The history is closed between the audits, which include a restart of all members, and the checks.
    let history = out.join("history.zst").metadata().expect("a history");
    let closed = history.modified().expect("a time");
    let [audits, checks] =
        [(audit_began, closed), (closed, ended)].map(|(from, to)| to.duration_since(from).unwrap_or_default().as_secs_f64());
    let [history, directory] = [history.len(), bytes_below(out)].map(|bytes| bytes as f64 / MIB);
    if status.success() {
        fs::remove_dir_all(out).expect("the run directory can be removed");
    }
    let code = status.code().map_or_else(|| status.to_string(), |code| code.to_string());
    format!("{code} | {memory:.0} MiB | {cpu:.1} s | {audits:.1} s | {checks:.1} s | {history:.1} MiB | {directory:.1} MiB")
}

/// Follows the peak resident memory of a process until it exits. `getrusage` would include the members, which are its descendants.
fn peak_bytes(process: &Child) -> f64 {
    let read = || {
        thread::sleep(POLL_INTERVAL);
        let status = fs::read_to_string(format!("/proc/{}/status", process.id())).ok()?;
        status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.trim().strip_suffix(" kB")?.parse::<f64>().ok())
    };
    std::iter::from_fn(read).fold(0.0, f64::max) * 1_024.0
}

/// The CPU time of a process that has exited and has not been waited for yet, without its descendants.
fn cpu_seconds(process: &Child) -> f64 {
    /// Linux reports these times in hundredths of a second.
    const TICKS_PER_SECOND: f64 = 100.0;
    /// The position of `utime` among the fields after the program's name. `stime` follows it.
    const USER_TIME: usize = 11;
    let stat = fs::read_to_string(format!("/proc/{}/stat", process.id())).expect("the process has not been waited for");
    let (_, fields) = stat.rsplit_once(')').expect("the program's name is in parentheses");
    let ticks: f64 = fields.split_whitespace().skip(USER_TIME).take(2).map(|ticks| ticks.parse::<f64>().expect("a number")).sum();
    ticks / TICKS_PER_SECOND
}

fn bytes_below(path: &Path) -> u64 {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| bytes_below(&entry.path())).sum(),
        Err(_) => path.metadata().map_or(0, |file| file.len()),
    }
}
