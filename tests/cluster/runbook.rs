//! Maintenance steps and lasting latency between members, on a real etcd.

use std::path::Path;

use ticketcd_history::call::CallOutcome;
use ticketcd_history::error_table::Cause;
use ticketcd_history::event::Event;
use ticketcd_history::reader::HistoryReader;
use ticketcd_history::run_dir::RunDir;
use ticketcd_report::RunResult;
use ticketcd_report::failure_causes::FailureCause;

use crate::support::{Until, ticketcd};

/// Runs a passing load of puts that ends with its last fault, so that it lasts as long as this machine needs.
fn run(out: &Path, settings: &[&str]) -> (RunResult, String) {
    let common = ["load.buyers=4", "load.warm_up=0s", "load.timeout=20s"];
    let command = ticketcd(&["run", "kv", "--seed", "1", "--out"]).arg(out).until(Until::FaultsAreOver { operations: 20 });
    let output = command.set(&common).set(settings).run();
    output.expect_code(0);
    (serde_json::from_slice(&std::fs::read(RunDir::new(out).result()).unwrap()).unwrap(), output.unwrapped())
}

fn events(out: &Path) -> Vec<Event> {
    HistoryReader::open(&RunDir::new(out).history()).unwrap().map(Result::unwrap).collect()
}

#[test]
fn the_load_goes_on_after_the_recovery_from_nospace() {
    let directory = tempfile::tempdir().unwrap();
    let out = directory.path().join("run");
    let (result, summary) = run(
        &out,
        &[
            "cluster.flags=['--quota-backend-bytes=4194304']",
            "load.workload.kv={put=100,range=0,txn=0,key_space_size=4,val_size=30000}",
            "load.arrivals.closed.think=20ms",
            "fault=[{at='0s',inject.recover_nospace={delay='500ms'}}]",
        ],
    );
    let fault = &result.faults[0];
    let step = fault.step.as_ref().unwrap();
    assert!(step.database_before_mib.unwrap() > 3.0 && step.database_after_mib.unwrap() < 2.0, "{step:?}");
    assert!(summary.contains("recover from NOSPACE") && summary.contains("disarmed the alarm"), "{summary}");
    let outage = fault.availability.as_ref().unwrap().write_outage.unwrap();
    assert!(outage.seconds > 0.25, "writes are rejected throughout the delay: {outage:?}");
    let is_rejected = |event: &&Event| matches!(event, Event::Return(returned) if returned.outcome.cause() == Some(Cause::NoSpace));
    let rejected = events(&out).iter().filter(is_rejected).count() as u64;
    let attributed = result.load.failures.iter().filter(|group| group.cause == FailureCause::NoSpace && group.fault == Some(1));
    assert!((1..=rejected).contains(&attributed.map(|group| group.operations).sum::<u64>()), "{:?}", result.load.failures);
}

#[test]
#[ignore = "extended"]
fn the_recovery_from_nospace_is_repeated_while_the_timetable_goes_on() {
    let directory = tempfile::tempdir().unwrap();
    let (result, _) = run(
        &directory.path().join("run"),
        &[
            "cluster.members=1",
            "cluster.flags=['--quota-backend-bytes=1048576']",
            "load.workload.kv={put=100,range=0,txn=0,key_space_size=4,val_size=30000}",
            "load.arrivals.closed.think=50ms",
            // The second fault waits for the second recovery, so neither may wait until the other is over.
            "fault=[{at='0s',inject.recover_nospace={}},\
             {at='0s',after_previous=true,inject.compact={},when.event.log='\"msg\":\"finished defragment'}]",
        ],
    );
    let kinds: Vec<&str> = result.faults.iter().map(|fault| fault.kind.as_str()).collect();
    assert!(kinds.starts_with(&["recover_nospace", "compact", "recover_nospace"]), "{kinds:?}");
}

#[test]
fn steps_follow_each_other_on_a_cluster_across_sites() {
    const ROUND_TRIP_NS: u64 = 40_000_000;
    let directory = tempfile::tempdir().unwrap();
    let out = directory.path().join("run");
    let (result, summary) = run(
        &out,
        &[
            "cluster.peer_round_trip=40ms",
            "cluster.election_timeout=2s",
            "load.workload.kv={put=100,range=0,txn=0,key_space_size=4}",
            "fault=[{at='500ms',inject.move_leader={}},{at='0s',after_previous=true,inject.defragment={target='former_leader'}},\
             {at='0s',after_previous=true,inject.compact={}}]",
        ],
    );
    assert!(summary.contains("3 members, 40 ms round trip"), "{summary}");
    let steps: Vec<&str> = result.faults[1..].iter().map(|fault| fault.step.as_ref().unwrap().summary.as_str()).collect();
    assert!(steps[0].starts_with("defragmented m") && steps[1].starts_with("compacted at revision"), "{steps:?}");

    // No write is committed without a round trip to a follower. That includes the barrier, which is written after all faults are healed.
    let mut sent = std::collections::HashMap::new();
    let mut times = Vec::new();
    for event in events(&out) {
        match event {
            Event::Invoke(invoke) => drop(sent.insert(invoke.id, invoke.sent)),
            Event::Return(returned) if matches!(&returned.outcome, CallOutcome::Ok(response) if response.wrote()) => {
                times.push(returned.done - sent[&returned.id]);
            }
            _ => {}
        }
    }
    assert!(times.iter().min().is_some_and(|shortest| *shortest >= ROUND_TRIP_NS), "{times:?}");
}
