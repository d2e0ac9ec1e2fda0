//! ticketcd's buyers and k6 order from one trivial shop, in turns.
//!
//! `cargo bench --bench web_shop -- [FILE] [ROUNDS] [SECONDS]` prints the table, and writes it into FILE if that has `web_shop` markers.
//! It needs Linux, Go, and k6 on the PATH (`micromamba install -c conda-forge k6`).

#![allow(clippy::print_stdout, reason = "it prints for developers")]

#[path = "../driver/tables.rs"]
mod tables;

use std::fs;
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::Duration;

use nix::sys::wait::{Id, WaitPidFlag, waitid};
use nix::unistd::Pid;
use serde_json::Value;
use tables::spread;

const FILES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/benches/web_shop");
/// The unit of the times in `/proc`.
const TICK_MICROSECONDS: f64 = 10_000.0;

/// Orders per second, and microseconds of CPU time per order.
type Figures = [f64; 2];

struct Shop(Child);

impl Drop for Shop {
    fn drop(&mut self) {
        self.0.kill().and_then(|()| self.0.wait()).expect("the shop ends");
    }
}

fn main() {
    let (document, rounds, seconds) = tables::arguments(5, 8);
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let (shop, duration) = (scratch.path().join("shop"), format!("{seconds}s"));
    cpu_microseconds(Command::new("go").args(["build", "-o"]).arg(&shop).arg("shop.go"));
    let pairs: Vec<_> = (0..rounds).map(|_| (with_ticketcd(&shop, &duration), with_k6(&shop, &duration))).collect();
    let mut table = "| | ticketcd | k6 | ratio |\n|---|---:|---:|---:|".to_owned();
    for (index, name) in ["orders per second", "CPU time per order, µs"].into_iter().enumerate() {
        let column =
            |of: fn(f64, f64) -> f64, decimals| spread(pairs.iter().map(|(ours, k6)| of(ours[index], k6[index])).collect(), decimals);
        table += &format!("\n| {name} | {} | {} | {} |", column(|ours, _| ours, 0), column(|_, k6| k6, 0), column(|ours, k6| ours / k6, 2));
    }
    println!("{table}");
    if let Some(path) = document {
        tables::replace(&path, "web_shop", &table);
    }
}

/// The CPU time includes recording the orders, checking them and writing the reports.
fn with_ticketcd(shop: &Path, duration: &str) -> Figures {
    let run = tempfile::tempdir().expect("a temporary directory");
    let mut command = Command::new(env!("CARGO_BIN_EXE_ticketcd"));
    command.args(["exec", "scenario.toml", "--duration", duration, "--out"]).arg(run.path());
    let cpu = cpu_microseconds(command.arg("--").arg(shop).args(["{port}", "{endpoints}"]));
    let [rate, orders] = read(&run.path().join("result.json"), ["/load/purchases_per_second", "/load/sold"]);
    [rate, cpu / orders]
}

fn with_k6(shop: &Path, duration: &str) -> Figures {
    let address = TcpListener::bind("127.0.0.1:0").and_then(|listener| listener.local_addr()).expect("a free port");
    let _shop = Shop(Command::new(shop).arg(address.port().to_string()).spawn().expect("the shop starts"));
    assert!((0..100).map(|_| sleep(Duration::from_millis(50))).any(|()| TcpStream::connect(address).is_ok()), "the shop does not listen");
    let (mut command, summary) = (Command::new("k6"), shop.with_extension("json"));
    command.args(["run", "k6.js", "--quiet", "--no-usage-report", "--address=", "--duration", duration, "--summary-export"]).arg(&summary);
    let cpu = cpu_microseconds(command.env("SHOP", format!("http://{address}/orders")));
    let [rate, orders] = read(&summary, ["/metrics/http_reqs/rate", "/metrics/http_reqs/count"]);
    [rate, cpu / orders]
}

/// Runs a command. Its children, which are the shop and etcd, don't count.
fn cpu_microseconds(command: &mut Command) -> f64 {
    let mut child = command.current_dir(FILES).stdout(Stdio::null()).spawn().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    waitid(Id::Pid(Pid::from_raw(child.id().cast_signed())), WaitPidFlag::WEXITED | WaitPidFlag::WNOWAIT).expect("it ends");
    let stat = fs::read_to_string(format!("/proc/{}/stat", child.id())).expect("it is not reaped yet");
    assert!(child.wait().expect("its exit").success(), "{command:?} failed");
    // `utime` and `stime`, see proc_pid_stat(5).
    stat.split(' ').skip(13).take(2).map(|ticks| ticks.parse::<f64>().expect("a number") * TICK_MICROSECONDS).sum()
}

fn read(file: &Path, pointers: [&str; 2]) -> [f64; 2] {
    let json: Value = serde_json::from_slice(&fs::read(file).expect("a result")).expect("JSON");
    pointers.map(|pointer| json.pointer(pointer).and_then(Value::as_f64).expect(pointer))
}
