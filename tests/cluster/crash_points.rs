//! The mechanisms of `verify` on a correct etcd: crash points, availability probes, slow applies and the minimum of operations.
//! `seeded_bugs.rs` shows that they detect bugs.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use serde_json::Value;
use ticketcd_history::call::Invoke;
use ticketcd_history::event::{Event, MemberChange, MemberEvent};
use ticketcd_history::reader::HistoryReader;
use ticketcd_history::request::Request;
use ticketcd_history::run_dir::RunDir;

use crate::support::{Output, Prerequisite, Ticketcd, Until, find_check, newest_of_line, require, ticketcd};

/// A load that leaves the machine to the members.
pub const LIGHT_LOAD: [&str; 6] = [
    "cluster.election_timeout=500ms",
    "cluster.heartbeat_interval=50ms",
    "load.buyers=3",
    "load.warm_up=0s",
    "load.arrivals={closed={think='50ms'}}",
    "load.workload={kv={put=1,range=1,key_space_size=3}}",
];

/// Enough operations for the checks of a run without faults.
const BRIEF_LOAD: Until = Until::Operations(50);

fn command(directory: &Path, settings: &[&str]) -> Ticketcd {
    ticketcd(&["run", "kv", "--json", "--seed", "1", "--out", "run"]).set(&LIGHT_LOAD).set(settings).current_dir(directory)
}

/// Runs the load until the faults in `settings` are over.
fn run(directory: &Path, settings: &[&str]) -> Output {
    command(directory, settings).until(Until::FaultsAreOver { operations: 20 }).run()
}

/// How often the members logged a message.
fn logged(directory: &Path, message: &str) -> usize {
    let log = |member: u8| fs::read_to_string(directory.join(format!("run/members/m{member}.log"))).unwrap();
    (1..=3).map(|member| log(member).matches(&format!(r#""msg":"{message}""#)).count()).sum()
}

fn covered(result: &Value, operation: &str) -> Vec<String> {
    serde_json::from_value(result["coverage"]["crash_points"][operation]["covered"].clone()).unwrap()
}

#[test]
fn each_crash_interrupts_one_defragmentation_which_is_then_repeated() {
    require(Prerequisite::Fuse);
    let directory = tempfile::tempdir().unwrap();
    let at = directory.path();
    let result = run(at, &[r#"fault=[{at="0s",inject.crash_points={during="defragment"}}]"#]).expect_code(0).json();
    let covered = covered(&result, "a defragmentation");
    for step in ["write 1 of the defragmented copy", "rename 1 of the defragmented copy"] {
        assert!(covered.iter().any(|covered| covered == step), "{step} is not in {covered:?}");
    }
    // etcd's own log is the known answer: each crash leaves one defragmentation unfinished, and costs a start before and one after its
    // repetition.
    let finished = logged(at, "finished defragment");
    assert_eq!(logged(at, "starting defragment") - finished, covered.len());
    assert!(finished > covered.len(), "{finished} finished, for {covered:?}");
    assert_eq!(logged(at, "starting an etcd server"), 2 * 3 + 2 * covered.len());
}

#[test]
#[ignore = "extended"]
fn a_member_crashes_after_each_kind_of_change_and_shows_what_it_has_kept() {
    require(Prerequisite::Fuse);
    let directory = tempfile::tempdir().unwrap();
    let at = directory.path();
    let crash = r#"fault=[{at="0s",inject.crash_points={during="change_state"}}]"#;
    let flags = "cluster.flags=['--strict-reconfig-check=false','--bcrypt-cost=4']";
    // Without writes of the load, no change has to be given up.
    let result = run(at, &["load.workload.kv.put=0", flags, crash]).expect_code(0).json();
    assert_eq!(covered(&result, "a series of changes").len(), 22);
    assert_eq!(logged(at, "starting an etcd server"), 2 * 3 + 22);
    // One for each crash, two in each audit, and one for each member across the restart.
    assert_eq!(find_check(&result, "replicas")["evidence"]["auth_comparisons"], 22 + 2 * 2 + 3);
    let read = ticketcd(&["history", "cat", "run", "--kind", "admissions"]).current_dir(at).run();
    let readings_with = |text: &str| read.expect_code(0).stdout.lines().filter(|line| line.contains(text)).count();
    // The permission exists from the second change of its series to the fifth.
    assert_eq!([readings_with("no_space"), readings_with(r#""access":"read""#)], [1, 4], "{read}");
    assert_eq!(readings_with("unix://absent:"), 2, "after MemberAdd and after MemberUpdate: {read}");
    let invoked = ticketcd(&["history", "cat", "run", "--kind", "invoke"]).current_dir(at).run();
    let events: Vec<Value> = invoked.expect_code(0).stdout.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let revisions_of = |kind| events.iter().filter_map(move |event| event["invoke"]["request"][kind]["revision"].as_i64());
    assert!(revisions_of("Range").any(|read| revisions_of("Compact").any(|compacted| read == compacted - 1)));
}

#[test]
#[ignore = "extended"]
fn every_batch_of_a_compaction_counts_as_found() {
    require(Prerequisite::Fuse);
    let directory = tempfile::tempdir().unwrap();
    let flags = "cluster.flags=['--compaction-batch-limit=1','--compaction-sleep-interval=1ms']";
    let crash = r#"fault=[{at="0s",inject.crash_points={during="compact",time_limit="1ms"}}]"#;
    let result = run(directory.path(), &[flags, crash]).expect_code(0).json();
    // The fault's own keys have 18 revisions. Each batch that removes one of the 10 old ones writes its pages, and then the root.
    let found = result["coverage"]["crash_points"]["a compaction"]["found"].as_array().unwrap();
    assert!(found.contains(&"write 20 of the database".into()), "{found:?}");
    assert_eq!(covered(&result, "a compaction").len(), 1);
}

#[test]
#[ignore = "extended"]
fn a_membership_change_begins_with_its_entry_in_the_wal() {
    require(Prerequisite::Fuse);
    let directory = tempfile::tempdir().unwrap();
    let flags = "cluster.flags=['--strict-reconfig-check=false']";
    let crash = r#"fault=[{at="0s",inject.crash_points={during="change_membership",time_limit="1ms"}}]"#;
    run(directory.path(), &[flags, crash]).expect_code(0);
    let recorded = fs::read_to_string(directory.path().join("run/faults.jsonl")).unwrap();
    assert!(recorded.contains(r#""steps":["write 1 of the WAL","#) && recorded.contains("write 1 of the database"), "{recorded}");
}

#[test]
#[ignore = "extended"]
fn members_install_one_snapshot_after_another() {
    require(Prerequisite::Fuse);
    let directory = tempfile::tempdir().unwrap();
    let at = directory.path();
    let flags = r#"cluster.flags=["--snapshot-count=10","--snapshot-catchup-entries=20"]"#;
    let crash = r#"fault=[{at="0s",inject.crash_points={during="install_snapshot",time_limit="4s"}}]"#;
    let result = run(at, &[flags, crash]).expect_code(0).json();
    let covered = covered(&result, "a snapshot installation");
    assert!(!covered.is_empty() && logged(at, "sending database snapshot") > covered.len(), "{covered:?}");
}

#[test]
fn an_operation_that_never_happens_makes_the_run_invalid() {
    require(Prerequisite::Fuse);
    let directory = tempfile::tempdir().unwrap();
    let crash = r#"fault=[{at="0s",inject.crash_points={during="take_snapshot"}}]"#;
    run(directory.path(), &[crash]).expect_code(4).expect_stdout("no member began a snapshot; set");
}

#[test]
#[ignore = "extended"]
fn every_probe_succeeds_on_a_grown_cluster_with_every_setting() {
    let directory = tempfile::tempdir().unwrap();
    let flags = r#"cluster.flags=["--enable-grpc-gateway=true","--max-request-bytes=5000000","--max-txn-ops=1000000","--bcrypt-cost=4"]"#;
    let switches = ["tls", "auth", "jwt", "grows", "check_availability", "record_protocol"].map(|key| format!("cluster.{key}=true"));
    let settings: Vec<&str> = switches.iter().map(String::as_str).chain([flags]).collect();
    // etcd splits the flag for its tokens at these characters.
    let scratch = directory.path().join("a=b,c");
    fs::create_dir(&scratch).unwrap();
    let result = command(directory.path(), &settings).until(BRIEF_LOAD).env("TMPDIR", scratch).run().expect_code(0).json();
    // Fifteen probes through each member, one more after its restart, and two for each member that joined.
    assert_eq!(find_check(&result, "availability")["evidence"]["probes_succeeded"], 16 * 3 + 2 * 2);
    assert!(logged(directory.path(), "promote member") >= 2);
    assert!(fs::read_to_string(directory.path().join("run/members/m3.log")).unwrap().contains("--auth-token=jwt"));
}

/// The probe waits for two compactions of 13 s each, which is longer than its three attempts together.
#[test]
fn a_member_that_is_told_to_compact_slowly_is_not_accused() {
    let directory = tempfile::tempdir().unwrap();
    let settings = [
        "cluster.members=1",
        "cluster.check_availability=true",
        "cluster.flags=['--compaction-batch-limit=1','--compaction-sleep-interval=100ms']",
        "load.workload.kv.key_space_size=130",
        "fault=[{at='0s',inject.compact={physical=false}}]",
    ];
    let result = run(directory.path(), &settings).expect_code(0).json();
    assert_eq!(find_check(&result, "availability")["evidence"]["failed_attempts"], 0);
}

#[test]
fn old_revisions_are_read_through_every_member_after_its_last_restart() {
    let directory = tempfile::tempdir().unwrap();
    let result = command(directory.path(), &["cluster.check_availability=true"]).until(BRIEF_LOAD).run().expect_code(0).json();
    assert_eq!(find_check(&result, "reads")["evidence"]["ranges_too_old"], 0);
    let events = HistoryReader::open(&RunDir::new(directory.path().join("run")).history()).unwrap().map(Result::unwrap);
    let mut old_reads = BTreeMap::new();
    for event in events {
        match event {
            Event::Member(MemberEvent { member, change: MemberChange::Started { .. }, .. }) => drop(old_reads.insert(member, 0)),
            Event::Invoke(Invoke { member, request: Request::Range(range), .. }) if range.revision > 0 => {
                *old_reads.entry(member).or_default() += 1;
            }
            _ => {}
        }
    }
    assert!(old_reads.len() == 3 && old_reads.values().all(|reads| *reads >= 3), "{old_reads:?}");
}

/// etcd 3.4 responds to alarm requests without a header.
#[test]
fn an_old_release_is_not_accused_of_being_unavailable() {
    let old = newest_of_line(4);
    let directory = tempfile::tempdir().unwrap();
    let etcd = format!("cluster.etcd={}", old.path.display());
    let settings = [&etcd, "cluster.members=1", "cluster.check_availability=true"];
    let result = command(directory.path(), &settings).until(BRIEF_LOAD).run().expect_code(0).json();
    assert_eq!(find_check(&result, "availability")["evidence"]["probes_succeeded"], 12);
}

/// With the v2 API, etcd 3.5 has neither `/livez` nor `/readyz`.
#[test]
fn a_release_with_the_v2_api_is_not_accused_of_being_unavailable() {
    let directory = tempfile::tempdir().unwrap();
    let etcd = format!("cluster.etcd={}", newest_of_line(5).path.display());
    let settings = [&etcd, "cluster.flags=['--enable-v2']", "cluster.members=1", "cluster.check_availability=true"];
    let result = command(directory.path(), &settings).until(BRIEF_LOAD).run().expect_code(0).json();
    assert_eq!(find_check(&result, "availability")["evidence"]["probes_succeeded"], 12);
}

/// A member of 3.4 panics on an entry that it doesn't know.
#[test]
fn the_audit_sends_nothing_that_an_old_member_cannot_apply() {
    let (old, new) = (newest_of_line(4), newest_of_line(5));
    let directory = tempfile::tempdir().unwrap();
    let etcd = format!("cluster.etcd=['{}','{1}','{1}']", old.path.display(), new.path.display());
    let result = command(directory.path(), &[&etcd]).until(BRIEF_LOAD).run().expect_code(0).json();
    assert_eq!(find_check(&result, "replicas")["evidence"]["auth_comparisons"], 2 * 2);
}

#[test]
fn a_slow_database_delays_commits_and_not_the_wal() {
    require(Prerequisite::Fuse);
    let directory = tempfile::tempdir().unwrap();
    let slow = r#"fault=[{at="0s",inject.disk={target="m1",trouble.slow_database="600ms",for="3s"}}]"#;
    run(directory.path(), &["load.timeout=10s", slow]).expect_code(0);
    let log = fs::read_to_string(directory.path().join("run/members/m1.log")).unwrap();
    assert!(log.contains("apply request took too long"));
    let faults = fs::read_to_string(directory.path().join("run/faults.jsonl")).unwrap();
    let delayed =
        faults.lines().find_map(|line| serde_json::from_str::<Value>(line).unwrap().pointer("/stage/effect/syncs_delayed/syncs")?.as_u64());
    // The syncs of the database follow each other, so there is time for five. Delayed syncs of the WAL would add as many.
    assert!(delayed.is_some_and(|syncs| (1..=6).contains(&syncs)), "{delayed:?}");
}

#[test]
#[ignore = "extended"]
fn a_defragmentation_fails_on_a_nearly_full_disk_and_the_member_keeps_running() {
    require(Prerequisite::Fuse);
    let directory = tempfile::tempdir().unwrap();
    let at = directory.path();
    let faults =
        r#"fault=[{at="0s",inject.disk={target="m1",trouble="nearly_full",for="4s"}},{at="200ms",inject.defragment={target="m1"}}]"#;
    run(at, &[faults]).expect_code(0);
    assert!(fs::read_to_string(at.join("run/members/m1.log")).unwrap().contains("no space left on device"));
    assert_eq!((logged(at, "failed to defragment"), logged(at, "finished defragment")), (1, 0));
    assert_eq!(logged(at, "starting an etcd server"), 2 * 3);
}

#[test]
fn a_short_load_is_extended_to_its_minimum_or_is_invalid() {
    let run_for = |minimum: &str| {
        let directory = tempfile::tempdir().unwrap();
        let end = Until::Elapsed { time: "1s", because: "the test is about a load whose time is up before it has done enough" };
        command(directory.path(), &["cluster.members=1", &format!("load.operations_min={minimum}")]).until(end).run()
    };
    // Three clients that think for 50 ms need more than 2 s for these.
    let result = run_for("150").expect_code(0).json();
    assert!(result["load"]["seconds"].as_f64().is_some_and(|seconds| (2.0..30.0).contains(&seconds)), "{}", result["load"]);
    run_for("1000000").expect_code(4).expect_stdout("The run was too short");
}
