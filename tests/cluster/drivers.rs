//! Load from several processes with wrong clocks, on real etcd. `tests/kubernetes` has them in pods.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use ticketcd::drivers::SKEW_VARIABLE;
use ticketcd_history::event::Event;
use ticketcd_history::reader::HistoryReader;

use crate::seeded_bugs::seeded_etcd;
use crate::support::{Running, Ticketcd, Until, eventually, find_check, ticketcd, unwrapped};

const SKEW: &str = "2000:200,-2000:-200,0:0";

/// Bugs that no release of etcd has fixed, and that watches and a paused leader meet now and then.
const WAIVER: &str = r#"known=[
    {issue="etcd/prev-kv-at-creation",check="watch",until="9999-12-31"},
    {issue="etcd/resumed-leader",check="leases",until="9999-12-31"},
]"#;

/// A run of three drivers whose clocks are wrong, into the folder `run`.
fn command(directory: &Path, scenario: &str, settings: &[&str]) -> Ticketcd {
    ticketcd(&["run", scenario, "--drivers", "3", "--json", "--out", "run"]).set(settings).env(SKEW_VARIABLE, SKEW).current_dir(directory)
}

fn explanation(anomaly: &Value) -> String {
    anomaly["explanation"].as_array().unwrap().iter().map(|sentence| sentence.as_str().unwrap()).collect::<Vec<_>>().join(" ")
}

#[test]
fn wrong_clocks_are_measured_and_accuse_nobody_under_leases_watches_and_faults() {
    let directory = tempfile::tempdir().unwrap();
    let settings = ["load.buyers=30", "load.mix.board=5", "load.housekeeping.compact_every=2s", WAIVER];
    let result = command(directory.path(), "holds", &settings).until(Until::FaultsAreOver { operations: 500 }).run().json();
    assert_eq!(result["verdict"], "pass", "{}", result["reasons"]);
    for (name, evidence) in
        [("real_time", "operations_compared"), ("sessions", "operations_compared"), ("watch", "events"), ("leases", "leases")]
    {
        assert!(find_check(&result, name)["evidence"][evidence].as_u64().unwrap_or(0) > 0, "{}", find_check(&result, name));
    }
    for (driver, offset_ms) in result["drivers"].as_array().unwrap().iter().zip([2_000.0, -2_000.0, 0.0]) {
        // The clocks have drifted by some milliseconds, and the error is at most 25 ms.
        assert!((driver["clock_offset_ms"].as_f64().unwrap() - offset_ms).abs() < 100.0, "{driver}");
        assert!(driver["clock_error_ms"].as_f64().unwrap() > 0.0, "{driver}");
    }
}

#[test]
#[ignore = "extended"]
fn every_kind_of_request_and_compactions_from_several_drivers_pass() {
    let directory = tempfile::tempdir().unwrap();
    let settings = ["load.housekeeping.compact_every=500ms", "load.housekeeping.keep_revisions=200", "cluster.members=1", WAIVER];
    let end = Until::Elapsed { time: "8s", because: "compactions and progress notifications come at intervals of time" };
    let result = command(directory.path(), "api", &settings).until(end).run().json();
    assert_eq!(result["verdict"], "pass", "{}", result["reasons"]);
    // `RangeStream` came with etcd 3.7.
    let has_range_stream = crate::support::etcd().version.minor >= 7;
    let not_exercised: &[&str] = if has_range_stream {
        &["ticket_sale", "locks", "elections", "permissions", "alarms", "raft", "wal"]
    } else {
        &["ticket_sale", "range_stream", "locks", "elections", "permissions", "alarms", "raft", "wal"]
    };
    assert_eq!(result["coverage"]["not_exercised"], serde_json::json!(not_exercised));
}

#[test]
fn drivers_share_an_open_loop_rate() {
    let directory = tempfile::tempdir().unwrap();
    let settings = ["cluster.members=1", "load.arrivals={constant={rate=\"30/s\"}}", "fault=[]", WAIVER];
    let end = Until::Elapsed { time: "4s", because: "the number of operations in a given time shows the rate" };
    let result = command(directory.path(), "kubernetes", &settings).until(end).run().json();
    assert_eq!(result["verdict"], "pass", "{}", result["reasons"]);
    // A driver may begin late on a busy machine, and is stopped on time.
    assert!((60..=120).contains(&result["load"]["offered"].as_u64().unwrap()), "{}", result["load"]);
}

/// With one buyer each, two calls of different buyers are of different drivers.
#[test]
fn a_stale_read_across_drivers_is_detected() {
    let directory = tempfile::tempdir().unwrap();
    let lag = r#"fault=[{at="500ms",inject.latency={on={peers="follower"},delay="300ms",for="4s"}}]"#;
    let settings = ["load.buyers=3", "load.workload.kv.range=100", "load.workload.kv.key_space_size=10", lag];
    let run = command(directory.path(), "kv", &settings).until(Until::FaultsAreOver { operations: 100 });
    let result = run.arg("--etcd").arg(seeded_etcd()).env("SEEDED_BUG", "range-serializable").run().json();
    let stale = &find_check(&result, "real_time")["anomalies"][0];
    assert_eq!((&result["verdict"], &stale["kind"]), (&"violation".into(), &"stale_read".into()), "{}", result["reasons"]);
    let text = explanation(&stale["worst"]);
    let workers: Vec<u32> = text.split(' ').filter_map(|word| word.split_once('/')?.0.parse().ok()).collect();
    assert!(matches!(workers[..], [acknowledged, read] if acknowledged != read && acknowledged.min(read) >= 50_000_000), "{text}");
}

#[test]
fn an_oversell_is_explained_by_orders_of_different_drivers() {
    let directory = tempfile::tempdir().unwrap();
    let settings = ["cluster.members=1", "load.buyers=3", "dataset.events=1", "dataset.ticket_types=1"];
    let result = command(directory.path(), "naive-oversell", &settings).until(Until::Operations(300)).run().json();
    let groups = find_check(&result, "conservation")["anomalies"].as_array().unwrap();
    let text = explanation(&groups.iter().find(|group| group["kind"] == "lost_update").unwrap()["first"]);
    assert!(text.contains("Driver d") && text.matches(" placed ").count() >= 2, "{text}");
}

/// The drivers that a run has started.
fn drivers_of(coordinator: u32) -> Vec<i32> {
    let threads = std::fs::read_dir(format!("/proc/{coordinator}/task")).unwrap().flatten();
    let children: String = threads.filter_map(|thread| std::fs::read_to_string(thread.path().join("children")).ok()).collect();
    let is_driver = |pid: &i32| std::fs::read(format!("/proc/{pid}/cmdline")).is_ok_and(|line| line.ends_with(b"\0driver\0"));
    children.split_whitespace().map(|pid| pid.parse().unwrap()).filter(is_driver).collect()
}

/// Starts a run, and waits until its record has this many events of a kind.
async fn started(run: Ticketcd, directory: &Path, count: usize, is_awaited: fn(&Event) -> bool) -> Running {
    let run = run.stdout(Stdio::piped()).stderr(Stdio::null()).spawn();
    let events = || HistoryReader::open(&directory.join("run/history.zst")).into_iter().flatten().flatten();
    eventually("the load runs", async || events().filter(is_awaited).count() >= count).await;
    run
}

fn is_order(event: &Event) -> bool {
    matches!(event, Event::OrderClosed(_))
}

#[tokio::test]
async fn a_lost_driver_does_not_withdraw_an_oversell() {
    let directory = tempfile::tempdir().unwrap();
    let settings = ["cluster.members=1", "dataset.stock={min=5,max=5}"];
    // The loss of the driver ends the load long before it reaches this total.
    let run = command(directory.path(), "naive-oversell", &settings).until(Until::Operations(1_000_000));
    let run = started(run, directory.path(), 200, is_order).await;
    kill(Pid::from_raw(drivers_of(run.id())[0]), Signal::SIGKILL).unwrap();
    let result = run.finish().json();
    assert_eq!([&result["verdict"], &find_check(&result, "oversell")["verdict"]], ["violation"; 2], "{}", result["reasons"]);
    assert_eq!(result["load"]["interruptions"][0]["is_lost"], true);
}

/// Its leases expire and its watches end, and neither is etcd's fault.
#[tokio::test]
async fn a_lost_driver_accuses_nobody_under_every_kind_of_request() {
    let directory = tempfile::tempdir().unwrap();
    let end = Until::Elapsed { time: "4s", because: "the lost driver's leases must expire while the other drivers go on" };
    // The minimum keeps the load going until the kill, even if the machine stalls.
    let run = command(directory.path(), "api", &["cluster.members=1", "load.operations_min=800", WAIVER]).until(end);
    let run = started(run, directory.path(), 200, |event| matches!(event, Event::QueryClosed(_))).await;
    kill(Pid::from_raw(drivers_of(run.id())[0]), Signal::SIGKILL).unwrap();
    let result = run.finish().json();
    assert_eq!(result["verdict"], "unknown", "{}", result["reasons"]);
}

#[tokio::test]
async fn a_frozen_driver_makes_an_objective_unknown_and_is_named() {
    let directory = tempfile::tempdir().unwrap();
    let settings = ["cluster.members=1", "load.warm_up=0s", "load.arrivals={constant={rate=30}}"];
    let end = Until::Elapsed { time: "5s", because: "the driver must be frozen for two seconds of the load's schedule" };
    let run = command(directory.path(), "kv", &settings).until(end).args(&["--objective", "put.response.max below 1s"]);
    let run = started(run, directory.path(), 5, |event| matches!(event, Event::QueryClosed(_))).await;
    let driver = Pid::from_raw(drivers_of(run.id())[0]);
    kill(driver, Signal::SIGSTOP).unwrap();
    tokio::time::sleep(Duration::from_secs(2)).await;
    kill(driver, Signal::SIGCONT).unwrap();
    let objective = &run.finish().json()["objectives"][0];
    assert!(objective["outcome"] == "unknown" && objective["sentence"].as_str().unwrap().contains("was frozen"), "{objective}");
}

#[test]
fn a_driver_in_another_region_works_and_the_summary_states_the_coarser_check() {
    let directory = tempfile::tempdir().unwrap();
    let faults = r#"fault=[{at="1s",inject.kill={target="follower",restart_after="10ms"}}]"#;
    let settings = ["load.buyers=6", "load.housekeeping={compact_every='1s',keep_revisions=50}", faults];
    let run = command(directory.path(), "quickstart", &settings).until(Until::FaultsAreOver { operations: 30 });
    let output = run.env(SKEW_VARIABLE, "2000:200:150").run();
    let result = output.expect_code(0).json();
    assert!(result["drivers"][0]["clock_error_ms"].as_f64().unwrap() >= 75.0, "{}", result["drivers"]);
    ticketcd(&["check", "run"]).current_dir(&directory).run().expect_unwrapped("a read that is stale by less than");
}

#[tokio::test]
async fn logins_end_at_ctrl_c() {
    let directory = tempfile::tempdir().unwrap();
    // etcd needs about a minute of CPU time for these.
    let settings = ["cluster={members=1,auth=true,flags=['--bcrypt-cost=10']}", "load.buyers=900", "load.channels=900"];
    let run = command(directory.path(), "kv", &settings).set(&["load.workload.kv={only='put'}"]).until(Until::Stopped);
    let run = started(run, directory.path(), 1, |event| matches!(event, Event::Connecting(progress) if progress.opened > 0)).await;
    kill(Pid::from_raw(run.id().cast_signed()), Signal::SIGINT).unwrap();
    run.finish().expect_code(130);
    let events = HistoryReader::open(&directory.path().join("run/history.zst")).unwrap().flatten();
    let opened: u32 = events.filter_map(|event| if let Event::Connecting(progress) = event { Some(progress.opened) } else { None }).sum();
    assert!(opened < 600, "{opened}");
}

/// Its last orders are applied, and are in no record: they must not count as phantoms.
#[tokio::test]
async fn a_lost_driver_makes_unknown_what_depends_on_it() {
    let directory = tempfile::tempdir().unwrap();
    let settings = ["fault=[]", "load.buyers=30", "load.warm_up=0s", "load.arrivals.closed.think=0s"];
    let end = Until::Elapsed { time: "6s", because: "the other drivers must go on after the loss, which would end a load with a total" };
    let run = started(command(directory.path(), "quickstart", &settings).until(end), directory.path(), 30, is_order).await;
    let drivers = drivers_of(run.id());
    assert_eq!(drivers.len(), 3);
    kill(Pid::from_raw(drivers[0]), Signal::SIGKILL).unwrap();
    let result = run.finish().json();
    assert_eq!(result["verdict"], "unknown", "{}", result["reasons"]);
    assert!(result["reasons"][0].as_str().unwrap().contains("was lost (its connection ended)"), "{}", result["reasons"]);
    let verdicts = ["ledger", "authorship", "real_time", "divergence"].map(|name| find_check(&result, name)["verdict"].as_str().unwrap());
    assert_eq!(verdicts, ["unknown", "unknown", "pass", "pass"]);
    assert!(drivers.iter().all(|pid| !crate::support::is_alive(pid.cast_unsigned())));
}

#[test]
fn what_cannot_run_in_drivers_or_pods_is_rejected_before_anything_starts() {
    const PODS: &str = "--backend kubernetes --image etcd:1 --ticketcd-image ticketcd:1";
    let cases = [
        ("quickstart --drivers 0".to_owned(), "load.drivers"),
        ("quickstart --drivers 3 --set load.buyers=2".to_owned(), "3 drivers cannot share only 2 clients"),
        ("quickstart --backend kubernetes --image etcd:1".to_owned(), "no ticketcd image is specified"),
        ("quickstart --backend kubernetes --ticketcd-image ticketcd:1".to_owned(), "no etcd image is specified"),
        ("quickstart --namespace shop".to_owned(), "add --backend kubernetes"),
        (format!("quickstart {PODS} --etcd 3.7"), "pods run an image"),
        (format!("quickstart {PODS} --live=0"), "this one runs on Kubernetes"),
        (format!("verify-power-loss {PODS}"), "reach the disks of members"),
        ("quickstart --selector= --ticketcd-image ticketcd:1".to_owned(), "is empty"),
        ("quickstart --selector app=etcd --ticketcd-image ticketcd:1".to_owned(), "cannot kill a member"),
        ("kv --selector app=etcd --ticketcd-image ticketcd:1 --cacert ca.pem".to_owned(), "put it into a Secret"),
    ];
    for (arguments, expected) in cases {
        let directory = tempfile::tempdir().unwrap();
        let arguments: Vec<&str> = arguments.split(' ').collect();
        // Without kubectl, nothing can reach a cluster of whoever runs the tests.
        let output = ticketcd(&["run"]).args(&arguments).env_clear().env("PATH", directory.path()).current_dir(&directory).run();
        let printed = unwrapped(&output.stderr);
        assert!(output.code == Some(64) && printed.contains(expected), "{output}");
        assert_eq!(directory.path().read_dir().unwrap().count(), 0, "{output}");
    }
}
