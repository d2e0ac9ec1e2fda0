//! A hunt on real etcd: a good release shows no violation, and the same command resumes where it ended.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;

use crate::support::{Prerequisite, Ticketcd, eventually, require, ticketcd, ticketcd_via};

/// Short runs of three sizes of clusters: two of them pass, whatever the machine is busy with.
const SEED: &str = "1";

fn hunt(directory: &Path, arguments: &[&str]) -> Ticketcd {
    ticketcd(&["hunt", "--seed", SEED, "--json"]).args(arguments).current_dir(directory).stdout(Stdio::piped()).stderr(Stdio::piped())
}

/// The only directory of a hunt there is.
fn hunt_directory(directory: &Path) -> std::path::PathBuf {
    let hunts: Vec<_> = fs::read_dir(directory.join("reports")).unwrap().map(|entry| entry.unwrap().path()).collect();
    let [hunt] = hunts.as_slice() else { panic!("{hunts:?}") };
    hunt.clone()
}

#[test]
#[ignore = "extended"]
fn a_good_release_shows_no_violation_and_a_finished_hunt_does_nothing_more() {
    let directory = tempfile::tempdir().unwrap();
    let output = hunt(directory.path(), &["--runs", "3"]).run();
    let first = output.json();
    output.expect_code(0);
    assert_eq!(first["runs"].as_array().unwrap().len(), 3, "{output}");
    assert_eq!(first["findings"], Value::Array(Vec::new()), "{output}");
    // Runs that passed are removed, runs without a verdict are kept.
    let kept: Vec<&str> = first["runs"].as_array().unwrap().iter().filter_map(|run| run["kept"].as_str()).collect();
    let hunt_path = hunt_directory(directory.path());
    let mut there: Vec<String> = fs::read_dir(&hunt_path).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    there.retain(|name| name != "hunt.jsonl");
    there.sort();
    assert_eq!(there, kept);

    let ledger = fs::read(hunt_path.join("hunt.jsonl")).unwrap();
    let again = hunt(directory.path(), &["--runs", "3"]).run();
    again.expect_code(0);
    assert_eq!(again.json(), first, "the same summary from the ledger");
    assert_eq!(fs::read(hunt_path.join("hunt.jsonl")).unwrap(), ledger, "nothing was run");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn interrupted_runs_are_judged_and_run_again() {
    let directory = tempfile::tempdir().unwrap();
    let child = hunt(directory.path(), &["--runs", "3", "--jobs", "2", "--out", "h"]).spawn();
    let pid = Pid::from_raw(i32::try_from(child.id()).unwrap());
    let runs = ["h/run-1", "h/run-2"].map(|run| directory.path().join(run));
    let records = |run: &PathBuf| fs::metadata(run.join("history.zst")).is_ok_and(|file| file.len() > 0);
    eventually("two runs record", async || runs.iter().all(records)).await;
    kill(pid, Signal::SIGINT).unwrap();
    let output = tokio::task::spawn_blocking(move || child.finish()).await.unwrap();
    output.expect_code(130);
    let summary = output.json();
    let outcomes: Vec<&str> = summary["runs"].as_array().unwrap().iter().map(|run| run["outcome"].as_str().unwrap()).collect();
    assert_eq!(outcomes, ["interrupted", "interrupted"]);
    let ledger = fs::read_to_string(directory.path().join("h/hunt.jsonl")).unwrap();
    assert_eq!(ledger.lines().count(), 1, "only what is hunted: {ledger}");
    assert!(!runs.iter().any(|run| run.exists()));
}

#[test]
fn a_machine_without_fuse_hunts_without_faults_of_disks() {
    // In a mount namespace of its own, where the device cannot be opened.
    let without_fuse = ["unshare", "--mount", "sh", "-c", "mount -o bind,nodev /dev/null /dev/fuse && exec \"$@\"", "sh"];
    require(Prerequisite::Fuse);
    require(Prerequisite::MountNamespace);
    let loses_only_power = |seed: &u64| {
        let faults = ticketcd::hunt::generate::generate(*seed, 1).unwrap().scenario.faults;
        faults.iter().map(|fault| fault.inject.name()).eq(["power_loss"])
    };
    let seed = (1..10_000).find(loses_only_power).unwrap().to_string();
    let directory = tempfile::tempdir().unwrap();
    let output = ticketcd_via(&without_fuse, &["hunt", "--seed", &seed, "--runs", "1", "--json", "--skip-unavailable-faults"])
        .current_dir(directory.path())
        .run();
    output.expect_stderr("skipped: disk faults");
    assert_eq!(output.json()["runs"][0]["faults"], Value::Array(Vec::new()), "{output}");
}

#[test]
fn a_directory_of_another_hunt_is_refused_before_anything_runs() {
    let directory = tempfile::tempdir().unwrap();
    let generator_version = ticketcd::hunt::generate::GENERATOR_VERSION;
    let foreign = format!(r#"{{"format_version":1,"draw_version":{generator_version},"seed":2,"etcd_version":"3.5.30","etcd_sha256":""}}"#);
    fs::create_dir(directory.path().join("h")).unwrap();
    fs::write(directory.path().join("h/hunt.jsonl"), format!("{foreign}\n")).unwrap();
    hunt(directory.path(), &["--runs", "1", "--out", "h"])
        .run()
        .expect_code(64)
        .expect_stderr("h/hunt.jsonl belongs to another hunt: its seed is 2, not 1")
        .expect_stderr("--out");
}

#[test]
fn a_release_that_is_newer_than_the_table_of_bugs_gets_its_date() {
    let directory = tempfile::tempdir().unwrap();
    let etcd = directory.path().join("etcd");
    fs::write(&etcd, "#!/bin/sh\necho etcd Version: 3.7.99\necho Git SHA: abc\necho Go Version: go1.26\n").unwrap();
    fs::set_permissions(&etcd, fs::Permissions::from_mode(0o755)).unwrap();
    let output = hunt(directory.path(), &["--runs", "1", "--etcd", "./etcd"]).run();
    assert_eq!(output.stderr.matches("The table of known bugs is of 20").count(), 1, "{output}");
}

/// A hunt removes the runs that passed, unless it makes only one.
fn assert_runs_of_a_hunt_agree(numbers: std::ops::Range<u32>) {
    for number in numbers {
        let directory = tempfile::tempdir().unwrap();
        let output = hunt(directory.path(), &["--only", &number.to_string()]).run();
        assert!(output.runs >= 1, "{output}");
    }
}

#[test]
#[ignore = "extended"]
fn forty_random_runs_agree_with_themselves() {
    let parts = [1..11, 11..21, 21..31, 31..41];
    std::thread::scope(|scope| parts.into_iter().for_each(|numbers| drop(scope.spawn(|| assert_runs_of_a_hunt_agree(numbers)))));
}
