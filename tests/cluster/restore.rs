//! Disaster recovery as steps of a scenario. What a step reports as lost is counted again here, from the history alone.

use std::collections::{BTreeSet, HashMap};
use std::fs;
use std::path::Path;

use serde_json::Value;
use ticketcd_history::Revision;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::event::{Event, MemberChange};
use ticketcd_history::reader::HistoryReader;
use ticketcd_history::run_dir::RunDir;
use ticketcd_history::watch::WatchBody;

use crate::support::orders::reconciled_orders;
use crate::support::{Output, Prerequisite, Until, newest_of_line, read_json, require, restoring, ticketcd};

/// A small sale, to which each test adds its faults.
const SALE: &str = r#"
name = "recovery"
[dataset]
users = 50
events = 3
stock = { min = 5_000, max = 5_000 }
[load]
buyers = 8
members = "failover"
warm_up = "0s"
timeout = "5s"
arrivals.closed = { think = "50ms" }
"#;

fn run(directory: &Path, faults: &str, arguments: &[&str]) -> Output {
    fs::write(directory.join("recovery.toml"), format!("{SALE}{faults}")).unwrap();
    let command = ticketcd(&["run", "recovery.toml", "--seed", "1", "--out", "run"]).until(Until::FaultsAreOver { operations: 50 });
    command.args(arguments).current_dir(directory).run()
}

/// What the history shows of a recovery, without the event that announces it.
#[derive(Default)]
struct Seen {
    /// The revisions of the purchases that were acknowledged by the old cluster.
    old_writes: BTreeSet<Revision>,
    /// The first revision that the new cluster delivered.
    first_new_revision: Option<Revision>,
}

/// The new cluster begins with the `starts`th start of a member's process.
fn seen(run: &Path, starts: usize) -> Seen {
    let (mut seen, mut started, mut old_calls, mut new_watches) = (Seen::default(), 0, HashMap::new(), BTreeSet::new());
    for event in HistoryReader::open(&RunDir::new(run).history()).unwrap().map(Result::unwrap) {
        match event {
            Event::Member(event) => started += usize::from(matches!(event.change, MemberChange::Started { .. })),
            Event::Invoke(invoke) if started < starts => drop(old_calls.insert(invoke.id, invoke.purpose)),
            Event::Return(returned) => match (old_calls.remove(&returned.id), returned.outcome) {
                (Some(Purpose::Purchase), CallOutcome::Ok(response)) if response.wrote() => drop(seen.old_writes.insert(response.revision)),
                _ => {}
            },
            Event::WatchBatch(batch) if started >= starts => match batch.body {
                WatchBody::Created => drop(new_watches.insert(batch.subscription)),
                WatchBody::Events(events) if new_watches.contains(&batch.subscription) => {
                    seen.first_new_revision.get_or_insert(events[0].kv.mod_revision);
                }
                _ => {}
            },
            _ => {}
        }
    }
    seen
}

/// Asserts that the result and the list of lost writes have exactly these revisions.
fn assert_lost(run: &Path, expected: &BTreeSet<Revision>) {
    let restore = &read_json(&run.join("result.json"))["restores"][0];
    assert_eq!([&restore["lost_writes"], &restore["lost_orders"]], [expected.len(); 2], "{restore}");
    let lines = fs::read_to_string(run.join("lost-writes.jsonl")).unwrap();
    let listed = lines.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()["revision"].as_i64().unwrap());
    assert_eq!(&listed.collect::<BTreeSet<_>>(), expected);
    let exported = reconciled_orders(run).into_iter().filter(|order| order["outcome"] == "sold" && order["records"] == "0");
    assert_eq!(&exported.map(|order| order["revision"].parse().unwrap()).collect::<BTreeSet<Revision>>(), expected);
}

fn restore_with_bump(bump: Revision) {
    let etcd = restoring(7);
    let directory = tempfile::tempdir().unwrap();
    let faults = format!(
        "[[fault]]\nat = \"1s\"\ninject.save_snapshot = {{ target = \"follower\" }}\n\
         [[fault]]\nat = \"2s\"\nafter_previous = true\ninject.restore = {{ bump_revision = {bump} }}\n"
    );
    let output = run(directory.path(), &faults, &["--etcd", etcd.path.to_str().unwrap()]);
    output.expect_code(0).expect_unwrapped("no order was lost or duplicated except in the planned recovery");
    let run = directory.path().join("run");
    let Seen { mut old_writes, first_new_revision } = seen(&run, 4);
    let lost = old_writes.split_off(&(first_new_revision.unwrap() - bump));
    assert!(!lost.is_empty(), "{output}");
    assert_lost(&run, &lost);
    ticketcd(&["check"]).arg(&run).run().expect_code(0).expect_unwrapped(&format!("{} acknowledged write", lost.len()));
}

#[test]
fn a_restore_loses_exactly_the_writes_after_its_snapshot() {
    restore_with_bump(0);
}

#[test]
#[ignore = "extended"]
fn a_restore_with_a_revision_bump_loses_the_same() {
    restore_with_bump(1_000_000_000);
}

#[test]
#[ignore = "extended"]
fn a_new_cluster_from_a_partitioned_member_loses_what_that_member_missed() {
    let directory = tempfile::tempdir().unwrap();
    // The partition outlasts an election, so that the majority writes without m2 even if m2 was the leader.
    let faults = "[[fault]]\nat = \"1s\"\ninject.partition = { isolate = \"m2\", for = \"7s\" }\n\
                  [[fault]]\nat = \"7s\"\ninject.force_new_cluster = { survivor = \"m2\", after = \"0s\" }\n";
    let output = run(directory.path(), faults, &["--set", "load.members=pinned"]);
    output.expect_code(0).expect_unwrapped("all members hold the same data").expect_unwrapped("force new cluster from m2");
    let run = directory.path().join("run");
    let kept = read_json(&run.join("result.json"))["restores"][0]["kept_revision"].as_i64().unwrap();
    // The pass shows that this revision is right: with any other, the log would have a gap or two authors for one revision.
    let lost = seen(&run, 5).old_writes.split_off(&(kept + 1));
    assert!(!lost.is_empty(), "{output}");
    assert_lost(&run, &lost);
}

#[test]
#[ignore = "extended"]
fn a_surviving_leader_is_shut_down_cleanly() {
    let directory = tempfile::tempdir().unwrap();
    let faults = "[[fault]]\nat = \"1s\"\ninject.force_new_cluster = { survivor = \"leader\", after = \"0s\" }\n";
    // Behind link proxies, the leader does not notice at once that its followers are dead.
    let settings = ["--set", "cluster.peer_round_trip=2ms", "--set", "cluster.flags=['--strict-reconfig-check=false']"];
    run(directory.path(), faults, &settings).expect_code(0);
    let recorded = fs::read_to_string(directory.path().join("run/faults.jsonl")).unwrap();
    assert!(recorded.contains(r#""operation":"terminate","result":{"succeeded":"done"}"#), "{recorded}");
}

#[test]
fn a_recovery_that_cannot_work_is_refused_with_advice() {
    let directory = tempfile::tempdir().unwrap();
    let fault = |inject: &str| format!("[[fault]]\nat = \"1s\"\ninject.{inject}\n");
    let force = fault("force_new_cluster = {}");
    for (faults, arguments, advice) in [
        (fault("restore = {}"), &[][..], "add an earlier fault with `inject.save_snapshot = {}`"),
        (fault("force_new_cluster = { survivor = \"all\" }"), &[], "must be a single member"),
        (force.repeat(9), &[], "a run can restore the cluster 8 times"),
        (force.clone(), &["--set", "cluster.auth=true"], "and cluster.jwt if cluster.auth is set"),
        (force.clone(), &["--set", "load.drivers=2"], "remove load.drivers"),
        (String::new(), &["--etcd-flag=--force-new-cluster"], "inject.force_new_cluster"),
    ] {
        run(directory.path(), &faults, arguments).expect_code(64).expect_unwrapped(advice);
    }
}

#[test]
fn a_restore_of_etcd_3_4_beside_a_fault_of_a_disk_is_refused() {
    require(Prerequisite::Fuse);
    let directory = tempfile::tempdir().unwrap();
    let fault = |(at, inject)| format!("[[fault]]\nat = \"{at}s\"\ninject.{inject}\n");
    let faults = [(1, "save_snapshot = {}"), (3, "power_loss = { target = \"follower\" }"), (9, "restore = {}")].map(fault).concat();
    let etcd = newest_of_line(4);
    let output = run(directory.path(), &faults, &["--etcd", etcd.path.to_str().unwrap()]);
    output.expect_code(64).expect_unwrapped("use etcd 3.5 or later, or remove those faults");
}
