//! Runs on a store that is not etcd: real kine on SQLite, at the version that `tools/kine` pins.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::OnceLock;
use std::time::Duration;

use etcd_client::GetOptions;
use serde_json::{Value, json};
use tempfile::TempDir;
use ticketcd_client::etcd::{Endpoint, Security};
use tokio::process::{Child, Command};

use crate::support::{Output, Prerequisite, Ticketcd, Until, eventually, read_json, require, ticketcd};

/// How long a command may take at the very most: a child that hangs fails the test.
const PATIENCE: Duration = Duration::from_secs(240);

/// No watch is cancelled while events flow: kine goes on sending them (docs/findings/kine.md).
const WITHOUT_CANCELLATIONS: [&str; 2] = ["--set", "load.workload.kubernetes.watches_max=1000"];

/// The one kind of anomaly that this causes.
const AFTER_CANCELLATION: &str = "watch unrequested_event";

fn kine_binary() -> &'static Path {
    static BUILT: OnceLock<PathBuf> = OnceLock::new();
    BUILT.get_or_init(|| {
        let _building = crate::support::lock("kine");
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tools/kine");
        let output = std::process::Command::new(script).arg(env!("CARGO_TARGET_TMPDIR")).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap().trim_end().into()
    })
}

/// A kine with a database of its own; it ends when it is dropped.
struct Kine {
    _process: Child,
    directory: TempDir,
    url: String,
}

impl Kine {
    async fn start(flags: &[&str]) -> Self {
        require(Prerequisite::Go);
        let directory = tempfile::tempdir().unwrap();
        let log = directory.path().join("kine.log");
        let mut command = Command::new(kine_binary());
        command.args(["--listen-address", "127.0.0.1:0", "--metrics-bind-address", "0"]).args(flags).current_dir(directory.path());
        let process = command.stdout(Stdio::null()).stderr(File::create(&log).unwrap()).kill_on_drop(true).spawn().unwrap();
        let url = || {
            let text = fs::read_to_string(&log).unwrap();
            let (line, _) = text.split_once("Kine available at ")?.1.split_once('\n')?;
            line.split([' ', '"']).next().map(str::to_owned)
        };
        eventually("kine listens", async || url().is_some()).await;
        Self { _process: process, url: url().unwrap(), directory }
    }

    async fn run(&self, arguments: &[&str]) -> Output {
        self.run_at(&self.url, arguments).await
    }

    async fn run_at(&self, endpoints: &str, arguments: &[&str]) -> Output {
        self.command(endpoints, arguments).run_within(PATIENCE).await
    }

    async fn run_until(&self, end: Until<'_>, arguments: &[&str]) -> Output {
        self.command(&self.url, arguments).until(end).run_within(PATIENCE).await
    }

    fn command(&self, endpoints: &str, arguments: &[&str]) -> Ticketcd {
        ticketcd(arguments).args(&["--endpoints", endpoints]).current_dir(self.directory.path()).stdin(Stdio::null())
    }

    fn text(&self, file: &str) -> String {
        fs::read_to_string(self.directory.path().join(file)).unwrap()
    }

    fn json(&self, file: &str) -> Value {
        read_json(&self.directory.path().join(file))
    }

    /// Its revision, and every key with its last write.
    async fn content(&self) -> (i64, Vec<(String, i64)>) {
        let mut client = ticketcd_client::etcd::client::open(&Endpoint::Url(self.url.clone()), &Security::default()).await.unwrap();
        let found = client.get("", Some(GetOptions::new().with_all_keys())).await.unwrap();
        let keys: Vec<_> = found.kvs().iter().map(|kv| (kv.key_str().unwrap().to_owned(), kv.mod_revision())).collect();
        assert!(!keys.is_empty(), "kine has keys of its own");
        (found.header().unwrap().revision(), keys)
    }
}

/// The kinds of anomalies of a run, each behind its check.
fn anomalies(result: &Value) -> BTreeSet<String> {
    let of_check = |check: &Value| {
        let name = |group: &Value| format!("{} {}", check["name"].as_str().unwrap(), group["kind"].as_str().unwrap());
        check["anomalies"].as_array().unwrap().iter().map(name).collect::<Vec<_>>()
    };
    result["checks"].as_array().unwrap().iter().flat_map(of_check).collect()
}

#[tokio::test]
async fn kine_gets_a_verdict_that_names_what_was_not_checked_and_is_left_clean() {
    let kine = Kine::start(&[]).await;
    let (_, before) = kine.content().await;
    let run = ["run", "kubernetes", "--skip-unavailable-faults", "--out", "run"];
    let arguments = [&run[..], &WITHOUT_CANCELLATIONS, &["--set", "load.workload.kubernetes.watch=3"]].concat();
    let end = Until::Elapsed { time: "6s", because: "a total allows no fault, and the fault that is skipped here cannot end the load" };
    let output = kine.run_until(end, &[&arguments[..], &["--set", "load.operations_min=200"]].concat()).await;
    output.expect_code(0);
    assert_eq!(kine.content().await.1, before);

    let result = kine.json("run/result.json");
    let lacks = json!([
        "transactions",
        "delete_range",
        "serializable_reads",
        "sorted_reads",
        "leases",
        "locks",
        "watch_ids",
        "raft_status",
        "key_versions",
        "optional_prev_kv",
        "bare_delete_events"
    ]);
    assert_eq!(result["etcd"]["compatible"]["lacks"], lacks);
    assert_eq!(kine.json("run/run.json")["etcd"]["compatible"]["lacks"], lacks);
    let checks = result["checks"].as_array().unwrap();
    let evidence = |name: &str, of: &str| checks.iter().find(|check| check["name"] == name).unwrap()["evidence"][of].as_u64().unwrap();
    for (check, of) in [("authorship", "acknowledged"), ("branch", "compares"), ("reads", "keys"), ("watch", "previous_values")] {
        assert!(evidence(check, of) > 0, "{check} has no {of}");
    }
    assert!(checks.iter().all(|check| check["name"] != "leases"), "{checks:?}");
    for shown in [output.unwrapped(), kine.text("run/report.html"), kine.text("run/summary.md"), result["notes"].to_string()] {
        for part in ["This store is not etcd", "DeleteRange; serializable reads", "the version of a key"] {
            assert!(shown.contains(part), "{part} is not in {shown}");
        }
    }
}

#[tokio::test]
#[ignore = "extended"]
async fn verify_runs_what_the_store_supports_and_applies_no_bug_of_the_version_that_it_reports() {
    // This release of etcd loses data.
    let kine = Kine::start(&["--emulated-etcd-version", "3.5.1"]).await;
    let (_, before) = kine.content().await;
    let output = kine.run(&["verify", "--verbose", "--out", "verify"]).await;
    let result = kine.json("verify/kubernetes/result.json");
    // Whether an event follows a cancellation is up to a race.
    let mut found = anomalies(&result);
    assert_eq!((output.code, found.len()), if found.contains(AFTER_CANCELLATION) { (Some(1), 1) } else { (Some(0), 0) }, "{output}");
    found.remove(AFTER_CANCELLATION);
    assert!(found.is_empty(), "{output}");
    assert_eq!(kine.content().await.1, before);

    assert_eq!(kine.json("verify/matrix.json")["verification"]["open_bugs"], json!([]));
    assert_eq!((&result["etcd"]["version"], &result["etcd"]["known_bad"]), (&json!("3.5.1"), &Value::Null));
    assert!(!output.unwrapped().contains("etcd#") && !output.unwrapped().contains("etcd 3.5.1"), "{output}");
    for shown in [output.unwrapped(), kine.text("verify/report.html")] {
        for part in ["The scenario sale was skipped", "The scenario api was skipped", "The scenario locks was skipped", "version of a key"]
        {
            assert!(shown.contains(part), "{part} is not in {shown}");
        }
    }
}

#[tokio::test]
#[ignore = "extended"]
async fn capacity_measures_the_store_and_leaves_it_clean() {
    let kine = Kine::start(&[]).await;
    let (_, before) = kine.content().await;
    let capacity = ["capacity", "kubernetes", "--skip-unavailable-faults", "--objective", "update.response.p50 below 5s", "--out", "run"];
    let short = ["--set", "load.arrivals.search.step=1s"];
    let small = ["--set", "load.buyers=32", "--set", "load.workload.kubernetes.objects=100"];
    let end = Until::Elapsed { time: "12s", because: "a search measures rates in steps of time" };
    let output = kine.run_until(end, &[&capacity[..], &short, &small, &WITHOUT_CANCELLATIONS].concat()).await;
    let result = kine.json("run/result.json");
    // Whether a rate is sustained in so short a search is up to the machine.
    output.expect_code(if result["capacity"]["per_second"].is_null() { 3 } else { 0 });
    assert!(!result["capacity"]["steps"].as_array().unwrap().is_empty() && output.unwrapped().contains("skipped: compaction"), "{output}");
    assert_eq!(kine.content().await.1, before);
}

/// docs/findings/kine.md
#[tokio::test]
async fn a_guarded_deletion_that_succeeds_on_a_key_that_is_gone_is_a_violation() {
    let kine = Kine::start(&["--compact-min-retain", "0"]).await;
    let run = ["run", "verify-kubernetes", "--allow", "compact", "--set", "load.housekeeping={compact_every=\"200ms\",keep_revisions=1}"];
    // It needs a compaction between two deletions of one object, which a short load on a busy machine may not reach.
    for time in ["4s", "12s", "40s"] {
        let end = Until::Elapsed { time, because: "compactions come at intervals of time" };
        let out = format!("run-{time}");
        let deleting = ["--set", "load.workload.kubernetes={objects=120,create=30,delete=40,watch=0}", "--out", &out];
        let output = kine.run_until(end, &[&run[..], &deleting].concat()).await;
        if anomalies(&kine.json(&format!("{out}/result.json"))).contains("branch guard_ignored") {
            output.expect_code(1);
            return;
        }
    }
    panic!("no deletion of a compacted key succeeded");
}

#[tokio::test]
async fn what_the_store_cannot_run_is_refused_before_anything_is_written() {
    let kine = Kine::start(&[]).await;
    let before = kine.content().await;
    for scenario in ["quickstart", "kv", "api"] {
        kine.run(&["run", scenario, "--set", "cluster.flags=[]", "--out", "run"])
            .await
            .expect_code(64)
            .expect_unwrapped(&format!("the scenario {scenario} needs: transactions"))
            .expect_unwrapped("Run the scenario kubernetes");
    }
    kine.run(&["run", "verify-kubernetes", "--dry-run"]).await.expect_code(0).expect_unwrapped("This store is not etcd");
    assert_eq!(kine.content().await, before, "not even the revision has changed");
    assert!(!kine.directory.path().join("run").exists());
}

#[tokio::test]
async fn keys_that_were_kept_are_removed_by_dataset_clean() {
    let kine = Kine::start(&[]).await;
    let (_, before) = kine.content().await;
    // More than a page of keys.
    let small = ["--set", "load.workload.kubernetes={objects=1100,object_size=16,watch=0}"];
    kine.run_until(
        Until::Operations(1_000),
        &[&["run", "verify-kubernetes", "--prefix", "kept/", "--keep-data", "--out", "run"][..], &small].concat(),
    )
    .await
    .expect_code(0);
    let (_, kept) = kine.content().await;
    let (ours, others): (Vec<_>, Vec<_>) = kept.into_iter().partition(|(key, _)| key.starts_with("kept/"));
    assert!(ours.len() > 1_000 && others == before, "{others:?}");
    let output = kine.run(&["dataset", "clean", "--prefix", "kept/"]).await;
    assert!(output.code == Some(0) && output.unwrapped().replace(',', "").contains(&format!("Removed {} keys", ours.len())), "{output}");
    assert_eq!(kine.content().await.1, before);
}

/// They have no cluster id that would show it, and would be accused of diverging.
#[tokio::test]
async fn endpoints_of_two_stores_are_refused() {
    let (first, second) = (Kine::start(&[]).await, Kine::start(&[]).await);
    let (_, before) = first.content().await;
    first
        .run_at(&format!("{},{}", first.url, second.url), &["run", "verify-kubernetes", "--out", "run"])
        .await
        .expect_code(6)
        .expect_unwrapped("may belong to different stores");
    assert_eq!(first.content().await.1, before);
}

/// kine has no revision in its status, and its size need not change with each commit. Neither may hold the load back.
#[tokio::test]
async fn a_load_that_writes_a_lot_is_not_held_back() {
    let kine = Kine::start(&[]).await;
    let run = ticketcd(&["run", "kubernetes", "--endpoints", &kine.url, "--out", "large"]).until(Until::Operations(200));
    let workload = "load.workload.kubernetes={objects=20,object_size=200000,update=1,create=0,delete=0,event=0,get=0,list=0,watch=0}";
    let run = run.args(&["--clients", "4", "--skip-unavailable-faults"]).set(&[workload]);
    let output =
        run.current_dir(kine.directory.path()).env("TICKETCD_CACHE", kine.directory.path().join("cache")).run_within(PATIENCE).await;
    assert!(matches!(output.code, Some(0 | 2)), "{output}");
    let impact = &read_json(&kine.directory.path().join("large/result.json"))["impact"];
    assert!(impact["held_back"]["for_space"] == 0 && impact["keys_left"] == 0, "{output}");
    let written = fs::metadata(kine.directory.path().join("db/state.db")).unwrap().len();
    assert!(written > 15 << 20, "the load wrote only {written} bytes: {output}");
}
