//! Clusters that begin with a snapshot.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use serde_json::Value;
use ticketcd::record::Sink;
use ticketcd::testbed::Route;
use ticketcd_judge::history::MemberIndex;
use ticketcd_judge::history::call::CallOutcome;
use ticketcd_judge::history::request::{Put, Request};

use crate::support::{Prerequisite, require, start_testbed, ticketcd_binary};

const KEYS: usize = 2_500;

/// The database of a cluster of one member with some keys.
async fn database(directory: &Path) -> std::path::PathBuf {
    let testbed = start_testbed(directory, 1, Sink::discarding()).await.unwrap();
    testbed.await_healthy(Duration::from_secs(60)).await.unwrap();
    let client = testbed.clients(Route::Harness, 1).await.unwrap().remove(0);
    for number in 0..KEYS {
        let put = Put { key: format!("/registry/{number:05}").as_str().into(), value: "mine".into(), ..Put::default() };
        assert!(matches!(client.call(&Request::Put(put), Duration::from_secs(10)).await, CallOutcome::Ok(_)));
    }
    // A member that is killed has not written everything there yet.
    testbed.member(MemberIndex(0)).unwrap().terminate(Duration::from_secs(60)).await.unwrap();
    testbed.stop().await;
    directory.join("m1/data/member/snap/db")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_run_on_a_snapshot_leaves_its_keys_as_they_were() {
    if !require(Prerequisite::Etcdutl) {
        return;
    }
    let directory = tempfile::Builder::new().prefix("t").tempdir().unwrap();
    let database = database(directory.path()).await;
    let run = |file: &Path, out: &str| {
        let snapshot = format!("cluster.snapshot={:?}", file.display().to_string());
        let out = directory.path().join(out);
        let mut command = Command::new(ticketcd_binary());
        command.args(["run", "kv", "--json", "--set", "load.duration=2s", "--set", "load.warm_up=0s", "--set", &snapshot, "--out"]);
        command.arg(out).output().unwrap()
    };
    let passed = run(&database, "passed");
    let result: Value = serde_json::from_slice(&passed.stdout).unwrap();
    assert_eq!(result["verdict"], "pass", "{}{}", result["reasons"], String::from_utf8_lossy(&passed.stderr));
    let snapshot = result["checks"].as_array().unwrap().iter().find(|finding| finding["name"] == "snapshot").unwrap();
    assert_eq!((&snapshot["evidence"]["keys"], &snapshot["evidence"]["readings"]), (&KEYS.into(), &6.into()));

    let text = directory.path().join("notes.txt");
    std::fs::write(&text, "no snapshot").unwrap();
    let refused = run(&text, "refused");
    let error = String::from_utf8_lossy(&refused.stderr);
    assert!(!refused.status.success() && error.contains("cannot restore the snapshot"), "{error}");
}
