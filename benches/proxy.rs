//! What the recording proxy of `ticketcd exec` costs: etcd's Go client on one cluster, directly, through etcd's own `grpc-proxy`, and through
//! the recording proxy, in turns. And how much memory a short run takes, and a long one.
//!
//! `cargo bench --bench proxy -- [FILE] [ROUNDS] [SECONDS]` prints the tables, and writes them into FILE if it has `proxy` markers.
//! It needs Go.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "it prints for developers")]

#[path = "peers/go.rs"]
mod go;
#[path = "driver/tables.rs"]
mod tables;

use std::fs;
use std::io;
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use serde_json::Value;
use ticketcd::scenario::types::Cluster;
use ticketcd_client::etcd::{Client, Collectors, Endpoint};
use ticketcd_client::record::{Reader, Recorder, Sink};
use ticketcd_history::event::Event;
use ticketcd_history::writer::HistoryWriter;
use ticketcd_proxy::{Options, Ports, Proxy, Recordable, Values};
use ticketcd_report::numbers::count;
use ticketcd_testbed::testbed::{Prepared, Route, StartOptions};
use tokio::runtime::Runtime;

use tables::spread;

/// As in the program.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const CLIENTS: &str = "64";
const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The lengths of the runs whose memory is measured, in those of one measurement of throughput.
const RUN_LENGTHS: [u64; 2] = [4, 16];

#[derive(Clone, Copy)]
enum Way {
    Direct,
    GrpcProxy,
    Recorded,
    /// As in a run: every member sends every write to a collector, too.
    RecordedAndCollected,
}

const WAYS: [Way; 4] = [Way::Direct, Way::GrpcProxy, Way::Recorded, Way::RecordedAndCollected];

struct Bench<'files> {
    runtime: Runtime,
    peers: &'files Path,
    scratch: &'files Path,
    seconds: u64,
    members: Vec<Endpoint>,
    clients: Vec<Client>,
    grpc_proxies: Vec<GrpcProxy>,
}

/// One for each member, as the recording proxy has a port for each.
struct GrpcProxy {
    process: Child,
    address: String,
}

struct History(HistoryWriter);

fn main() {
    let (document, rounds, seconds) = tables::arguments(5, 2);
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let peers = go::build(scratch.path());
    let measured = [throughput(&peers, scratch.path(), rounds, seconds), memory(&peers, scratch.path(), seconds)].join("\n\n");
    println!("{measured}");
    if let Some(path) = document {
        tables::replace(&path, "proxy", &measured);
    }
}

fn throughput(peers: &Path, scratch: &Path, rounds: u64, seconds: u64) -> String {
    let runtime = ticketcd::cli::runtime().expect("a runtime");
    let prepared = Prepared::for_upgrade(&Cluster::default(), &[]).expect("etcd is installed");
    let testbed = runtime.block_on(prepared.start(StartOptions::new(env!("CARGO_BIN_EXE_ticketcd").into()), Sink::discarding()));
    let testbed = testbed.expect("a cluster");
    runtime.block_on(testbed.await_healthy(TIMEOUT)).expect("a healthy cluster");
    let members: Vec<_> = testbed.members().map(|member| testbed.access(member, Route::Load).expect("a member").endpoint).collect();
    let clients = runtime.block_on(testbed.clients(Route::Harness, 1)).expect("clients");
    let grpc_proxies = members.iter().map(|member| GrpcProxy::start(&prepared.etcd().path, member, scratch)).collect();
    let bench = Bench { runtime, peers, scratch, seconds, members, clients, grpc_proxies };

    let mut table =
        "| request | direct, per second | `grpc-proxy` | recording proxy | the same with collectors | recording proxy relative to `grpc-proxy` |\n\
                     |---|---:|---:|---:|---:|---:|\n"
            .to_owned();
    // It warms the cluster up, and writes the keys.
    bench.rate("put", Way::Direct);
    for request in ["put", "get"] {
        let all: Vec<_> = (0..rounds).map(|round| bench.round(request, round)).collect();
        let ratio = |of: Way, by: Way| spread(all.iter().map(|rates| rates[of as usize] / rates[by as usize]).collect(), 2);
        let ratios = WAYS[1..].iter().map(|way| ratio(*way, Way::Direct)).collect::<Vec<_>>().join(" | ");
        let direct = spread(all.iter().map(|rates| rates[Way::Direct as usize]).collect(), 0);
        table.push_str(&format!("| {request} | {direct} | {ratios} | {} |\n", ratio(Way::Recorded, Way::GrpcProxy)));
    }
    bench.runtime.block_on(testbed.stop());
    let etcd = prepared.etcd().version;
    format!(
        "{table}\nThroughput as a ratio of the direct one in the same round: median (lowest–highest) of {rounds} rounds of {seconds} s on three \
         members of etcd {etcd}, with {CLIENTS} clients and values of 256 bytes."
    )
}

impl Bench<'_> {
    /// The rate of each way. Each round begins with another.
    fn round(&self, request: &str, round: u64) -> [f64; WAYS.len()] {
        let mut rates = [0.0; WAYS.len()];
        for way in WAYS.into_iter().cycle().skip(round as usize).take(WAYS.len()) {
            rates[way as usize] = self.rate(request, way);
        }
        eprintln!("{request}: {rates:.0?}");
        rates
    }

    fn rate(&self, request: &str, way: Way) -> f64 {
        match way {
            Way::Direct => self.load(request, self.members.iter().map(Endpoint::to_string).collect()),
            Way::GrpcProxy => self.load(request, self.grpc_proxies.iter().map(|proxy| proxy.address.clone()).collect()),
            Way::Recorded => self.recorded(request, false),
            Way::RecordedAndCollected => self.recorded(request, true),
        }
    }

    fn recorded(&self, request: &str, collects: bool) -> f64 {
        let file = self.scratch.join("history.zst");
        let history = History(HistoryWriter::create(&file).expect("a history"));
        let (sink, recorder) = Recorder::start(vec![Box::new(Recordable::new(vec![Box::new(history)], Values::None))]).expect("a recorder");
        let ports = Ports::bind(3).expect("ports");
        let (proxy, collectors) = self.runtime.block_on(async {
            let next = self.clients[0].status(TIMEOUT).await.expect("a status").revision + 1;
            let options = Options::new(self.members.clone(), ticketcd_testbed::net::own_process);
            (Proxy::start(&ports, options, sink.clone()).expect("a proxy"), collects.then(|| Collectors::start(&self.clients, &sink, next)))
        });
        let rate = self.load(request, ports.urls());
        self.runtime.block_on(proxy.stop());
        collectors.into_iter().for_each(|collectors| self.runtime.block_on(collectors.stop()));
        drop(sink);
        recorder.finish().expect("everything is recorded");
        fs::remove_file(file).expect("the history is there");
        rate
    }

    fn load(&self, request: &str, endpoints: Vec<String>) -> f64 {
        let arguments = [request, &endpoints.join(","), CLIENTS, &format!("{}s", self.seconds)];
        let output = Command::new(self.peers).args(arguments).output().expect("the Go client starts");
        let done: Value = serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
        let [operations, seconds] = ["operations", "seconds"].map(|name| done[name].as_f64().expect("a number"));
        operations / seconds
    }
}

impl GrpcProxy {
    fn start(etcd: &str, member: &Endpoint, scratch: &Path) -> Self {
        let address = TcpListener::bind("127.0.0.1:0").and_then(|listener| listener.local_addr()).expect("a free port").to_string();
        let mut command = Command::new(etcd);
        command.args([
            "grpc-proxy",
            "start",
            "--endpoints",
            &member.to_string(),
            "--listen-addr",
            &address,
            "--advertise-client-url",
            &address,
        ]);
        let process = command.current_dir(scratch).stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("grpc-proxy starts");
        let proxy = Self { process, address };
        let began = Instant::now();
        while TcpStream::connect(&proxy.address).is_err() {
            assert!(began.elapsed() < TIMEOUT, "grpc-proxy does not listen");
            sleep(POLL_INTERVAL);
        }
        proxy
    }
}

impl Drop for GrpcProxy {
    fn drop(&mut self) {
        // It may have ended.
        let _ = self.process.kill().and_then(|()| self.process.wait());
    }
}

impl Reader for History {
    fn observe(&mut self, event: &Event) -> io::Result<()> {
        self.0.append(event)
    }

    fn idle(&mut self) -> io::Result<()> {
        self.0.flush_if_due()
    }
}

fn memory(peers: &Path, scratch: &Path, seconds: u64) -> String {
    let mut table =
        "| `ticketcd exec`, puts for | requests | resident when the program exits | peak, with the checks |\n|---:|---:|---:|---:|\n"
            .to_owned();
    for seconds in RUN_LENGTHS.map(|length| length * seconds) {
        let out = scratch.join(format!("run-{seconds}"));
        let exited = scratch.join(format!("exited-{seconds}"));
        let mut exec = Command::new(env!("CARGO_BIN_EXE_ticketcd"));
        exec.args(["exec", "--set", "fault=[]", "--set", "load.duration=1h", "--out"]).arg(&out);
        exec.args(["--", "sh", "-c", &format!(r#""$0" put {{endpoints}} {CLIENTS} {seconds}s && touch "$1""#)]).arg(peers).arg(&exited);
        let mut exec = exec.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("ticketcd starts");
        let mut resident = 0;
        let mut peak = 0;
        while exec.try_wait().expect("the state of ticketcd").is_none() {
            resident = memory_mib(exec.id(), "VmRSS:").filter(|_| !exited.exists()).unwrap_or(resident);
            peak = memory_mib(exec.id(), "VmHWM:").unwrap_or(peak);
            sleep(POLL_INTERVAL);
        }
        let result: Value = serde_json::from_slice(&fs::read(out.join("result.json")).expect("result.json")).expect("a result");
        assert_eq!(result["verdict"], "pass", "{}", result["reasons"]);
        let requests = count(result["load"]["achieved"].as_u64().expect("a number"));
        table.push_str(&format!("| {seconds} s | {requests} | {resident} MiB | {peak} MiB |\n"));
    }
    table.trim_end().to_owned()
}

/// A figure of the status of a process; none once it has ended.
fn memory_mib(process: u32, name: &str) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{process}/status")).ok()?;
    let kib: u64 = status.lines().find_map(|line| line.strip_prefix(name))?.trim().strip_suffix(" kB")?.parse().ok()?;
    Some(kib / 1024)
}
