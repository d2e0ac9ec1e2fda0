//! What makes a comparison fair: a steady state, a leader and clients in chosen places, and useful work as the measure.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use serde_json::Value;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::event::Event;
use ticketcd_history::reader::HistoryReader;
use ticketcd_history::run_dir::RunDir;

use crate::support::{Output, Until, read_json, ticketcd};

fn run(directory: &Path, scenario: &str, end: Until<'_>, flags: &[&str]) -> Output {
    fs::write(directory.join("mine.toml"), format!("name = \"mine\"\n{scenario}")).unwrap();
    ticketcd(&["run", "mine.toml", "--out", "out"]).until(end).args(flags).current_dir(directory).run()
}

/// Each operation holds a lock for 300 ms, so four clients wait 1.2 s for their turn on any machine.
const SLOW_LOCK: &str = "cluster.members = 1\n[load]\nclients = 4\nwarm_up = \"0s\"\n\
                         workload.coordination = { election = 0, names = 1, hold = \"300ms\", lease_ttl = \"60s\" }\n";

#[test]
fn a_single_run_keeps_its_duration_and_says_that_it_was_too_short() {
    let directory = tempfile::tempdir().unwrap();
    // Even with a stall of the machine, the first operation ends within the load, and the load within three response times.
    let scenario = SLOW_LOCK.replace("clients = 4", "clients = 1").replace("300ms", "2500ms");
    let end = Until::Elapsed { time: "4500ms", because: "the test is about a duration of less than three response times" };
    run(directory.path(), &scenario, end, &[]).expect_code(0).expect_unwrapped("Unsettled the load lasted less than three response times");
    let result: Value = read_json(&directory.path().join("out/result.json"));
    assert!(result["load"]["seconds"].as_f64().unwrap() < 7.5, "{}", result["load"]);
}

#[test]
fn a_comparison_waits_for_a_steady_state_and_counts_the_grants() {
    let directory = tempfile::tempdir().unwrap();
    let end = Until::Elapsed { time: "1s", because: "the comparison must extend a duration that is too short for a steady state" };
    run(directory.path(), SLOW_LOCK, end, &["--vary", "clients=1,4"]).expect_code(0).expect_unwrapped("grant rate");
    let matrix: Value = read_json(&directory.path().join("out/matrix.json"));
    let row = &matrix["rows"][1];
    assert!(row["steady_state"] == "reached" && row["operations"].as_u64().unwrap() >= 9, "{row}");
    // The hold time allows at most 3.3 grants per second, and one more at the start. A client waits for the other three.
    let figure = |name: &str| row["figures"][name].as_f64().unwrap();
    assert!((1.0..3.8).contains(&figure("grants_per_second")) && figure("acquire.response.p50") >= 850.0, "{row}");
    assert!(figure("lock.response.p50") >= figure("acquire.response.p50") + 250.0, "{row}");
}

#[test]
fn the_leader_is_placed_before_the_load_and_clients_stay_on_their_members() {
    let directory = tempfile::tempdir().unwrap();
    let scenario = "cluster.election_timeout = \"3s\"\n[load]\nworkload.kv = {}\nclients = 6\nonly_members = [\"m1\", \"m3\"]\n";
    run(directory.path(), scenario, Until::Operations(30), &["--vary", "cluster.leader=m2,m3"]).expect_code(0);
    for leader in ["m2", "m3"] {
        let out = directory.path().join(format!("out/leader-{leader}"));
        let log = fs::read_to_string(out.join(format!("members/{leader}.log"))).unwrap();
        let result: Value = read_json(&out.join("result.json"));
        assert!(log.contains("became leader") && result["series"][0]["leader"] == leader && result["leader_changes"] == 0, "{result:#}");
        let events = HistoryReader::open(&RunDir::new(&out).history()).unwrap().map(Result::unwrap);
        let members = events.filter_map(|event| match event {
            Event::Invoke(invoke) if invoke.purpose == Purpose::Put => Some(invoke.member.name()),
            _ => None,
        });
        assert_eq!(Vec::from_iter(members.collect::<BTreeSet<_>>()), ["m1", "m3"]);
    }
}

#[test]
fn members_that_do_not_exist_are_rejected() {
    let rejected = |setting: &str, reason: &str| {
        ticketcd(&["run", "kv", "--dry-run", "--set", setting]).run().expect_code(64).expect_unwrapped(reason);
    };
    rejected("cluster.leader=m4", "there is no member m4 in a cluster of 3");
    rejected("cluster.leader=follower", "this setting needs a fixed member");
    rejected("load.only_members=[\"m1\",\"m5\"]", "there is no member m5 in a cluster of 3");
}

#[test]
fn batched_talks_to_the_leader_in_every_variant_and_the_answer_says_so() {
    let directory = tempfile::tempdir().unwrap();
    let scenario = "cluster.election_timeout = \"3s\"\ndataset = { users = 10, events = 1, ticket_types = 1, stock = 1000 }\n\
                    load = { buyers = 1, strategy = \"batched\" }\n";
    let output = run(directory.path(), scenario, Until::Operations(10), &["--vary", "peer-round-trip=0ms,40ms"]);
    output.expect_code(0).expect_unwrapped("The clients talked to the leader");
    let matrix: Value = read_json(&directory.path().join("out/matrix.json"));
    assert!(matrix["rows"].as_array().unwrap().iter().all(|row| row["leader_share"] == 1.0), "{matrix:#}");
}
