//! `run --gate` from the command line to its decision, its files and what it blames.

use std::fs;
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use itertools::Itertools as _;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::support::{Prerequisite, Until, etcd_binary, read_json, require, ticketcd};

/// Two clients that put keys. Each test slows one side down many times over, so that no busy machine can hide it.
const SCENARIO: &str = r#"name = "mine"
cluster.members = 1
load = { buyers = 2, warm_up = "0s", workload.kv = { put = 1, range = 0 } }
"#;

const BRIEFLY: Until = Until::Elapsed { time: "1200ms", because: "the sides differ in how much they get done in the same time" };

fn directory_with(scenario: &str) -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("mine.toml"), scenario).unwrap();
    directory
}

fn red_cases(gate: &Path) -> usize {
    let junit = fs::read_to_string(gate.join("junit.xml")).unwrap();
    junit.matches("<failure ").count() + junit.matches("<error ").count()
}

#[test]
fn a_slower_candidate_fails_after_pairs_in_random_order_and_every_output_says_so() {
    let directory = directory_with(SCENARIO);
    let at = directory.path();
    let slower = "load.arrivals.closed.think=0ms,500ms";
    let gated = ticketcd(&["run", "mine.toml", "--vary", slower, "--gate", "15%", "--seed", "1", "--out", "gate"]);
    let gated = gated.until(BRIEFLY).current_dir(at).env("GITHUB_STEP_SUMMARY", at.join("step.md")).run();
    gated.expect_code(3).expect_stderr("after 5 pairs: operations_per_second -");
    let headline = gated.stdout.lines().next().unwrap();
    assert!(headline.starts_with("Gate failed: operations_per_second went from "), "{}", gated.text());

    let gate = at.join("gate");
    let matrix = read_json(&gate.join("matrix.json"));
    let pairs = matrix["rows"].as_array().unwrap().iter().tuples().collect_vec();
    assert!(pairs.iter().all(|(first, second)| first["seed"] == second["seed"] && first["variant"] != second["variant"]), "{matrix}");
    assert_eq!(pairs.iter().map(|(first, _)| first["variant"].as_str()).unique().count(), 2, "one side always ran first");
    let comparison = read_json(&gate.join("comparison.json"));
    assert!(comparison["gate"]["summary"] == headline && comparison["pairs"] == pairs.len(), "{comparison}");
    let page = fs::read_to_string(gate.join("report.html")).unwrap();
    for run in pairs.iter().flat_map(|(first, second)| [first, second]).map(|row| row["directory"].as_str().unwrap()) {
        assert!(page.contains(&format!("href=\"{run}/report.html\"")) && gate.join(run).join("report.html").exists(), "{run}");
    }
    assert!(red_cases(&gate) > 0 && fs::read_to_string(at.join("step.md")).unwrap().starts_with("### Gate failed"));

    // `compare` sees the same pairs, whichever side is the baseline.
    let compare = |sides: [&str; 2]| {
        ticketcd(&["compare", "--gate=15%", "--metric=operations_per_second", "--html", "page.html", sides[0], "--", sides[1]])
            .current_dir(at)
            .run()
    };
    compare(["gate/baseline", "gate/candidate"]).expect_code(3).expect_stdout(headline);
    compare(["gate/candidate", "gate/baseline"]).expect_code(0).expect_stdout("Gate passed: operations_per_second went from ");
    assert!(fs::read_to_string(at.join("page.html")).unwrap().contains("href=\"gate/baseline-1/report.html\""));
}

#[test]
fn a_violation_of_the_candidate_ends_the_gate_at_once() {
    let scenario = "name = \"mine\"\ncluster.members = 1\ndataset = { events = 1, ticket_types = 1, stock = 60 }\n\
        load = { buyers = 20, warm_up = \"0s\" }\n";
    let directory = directory_with(scenario);
    let gated = ticketcd(&["run", "mine.toml", "--strategy", "optimistic,naive", "--gate", "15%", "--out", "gate"]);
    gated
        .until(Until::Operations(300))
        .current_dir(directory.path())
        .run()
        .expect_code(1)
        .expect_stdout("Gate failed: the candidate run candidate-1 had a violation");
    assert!(!directory.path().join("gate/candidate-2").exists());
}

#[test]
fn a_gate_that_cannot_work_is_refused_before_any_run() {
    let directory = directory_with(SCENARIO);
    for (flags, reason) in [
        ("--gate 15%", "exactly two variants, and these flags make 1"),
        ("--gate 15% --vary clients=1,2,3", "these flags make 3"),
        ("--gate 0.15 --vary clients=1,2", "a percentage above zero"),
        ("--gate 100% --vary clients=1,2", "no rate can fall by 100%"),
        ("--gate 0% --vary clients=1,2", "a percentage above zero"),
        ("--gate 15% --vary clients=1,2 --runs 3", "cannot be used with"),
        ("--gate 15% --vary clients=1,2 --budget 10s", "at least 5 pairs"),
        ("--gate 15% --vary clients=1,2 --metric put.response.p50,purchases_per_second", "--metric: "),
    ] {
        let refused =
            ticketcd(&["run", "mine.toml", "--out", "gate"]).args(&flags.split(' ').collect_vec()).current_dir(directory.path()).run();
        refused.expect_code(64).expect_unwrapped(reason);
        assert!(!directory.path().join("gate").exists());
    }
}

#[test]
#[ignore = "extended"]
fn a_faster_candidate_passes_with_a_green_report_and_rerun_is_a_gate_again() {
    let directory = directory_with(SCENARIO);
    let command = |arguments: &[&str]| ticketcd(arguments).current_dir(directory.path());
    command(&[
        "run",
        "mine.toml",
        "--vary",
        "load.arrivals.closed.think=500ms,0ms",
        "--gate",
        "15%",
        "--metric",
        "operations_per_second",
        "--out",
        "gate",
    ])
    .until(BRIEFLY)
    .run()
    .expect_code(0);
    assert_eq!(red_cases(&directory.path().join("gate")), 0);
    command(&["rerun", "gate", "--out", "again"]).run().expect_code(0).expect_stdout("Gate passed: operations_per_second");
}

#[test]
#[ignore = "extended"]
fn a_slower_network_and_a_slower_disk_are_each_blamed() {
    require(Prerequisite::Fuse);
    let disk = "[[fault]]\nat = \"0s\"\ninject.disk = { target = \"all\", trouble.slow_sync = \"1ms\", for = \"2s\" }\n";
    for (scenario, varied, suspect) in [
        (SCENARIO.replace("members = 1", "members = 3"), "cluster.peer_round_trip=0ms,150ms", "network"),
        (SCENARIO.to_owned() + disk, "fault.0.inject.disk.trouble.slow_sync=1ms,200ms", "disk"),
    ] {
        let directory = directory_with(&scenario);
        let gated = ticketcd(&["run", "mine.toml", "--vary", varied, "--gate", "15%", "--json", "--out", "gate"]);
        let gated = gated.until(Until::Elapsed { time: "2500ms", because: "the members' metrics are read once a second" });
        let comparison = gated.current_dir(directory.path()).run().expect_code(3).json();
        assert_eq!(comparison["suspects"][0], suspect, "{}", comparison["clues"]);
    }
}

#[test]
fn an_interrupted_gate_is_no_pass_and_cannot_be_rerun_with_one_build_for_both_sides() {
    let directory = directory_with(SCENARIO);
    let at = directory.path();
    let builds = format!("{0},{0}", etcd_binary().display());
    let gated = ticketcd(&["run", "mine.toml", "--etcd", &builds, "--gate", "15%", "--out", "gate"])
        .until(BRIEFLY)
        .current_dir(at)
        .stdout(Stdio::piped())
        .spawn();
    let deadline = Instant::now() + Duration::from_mins(2);
    while !["gate/baseline-2", "gate/candidate-2"].iter().any(|run| at.join(run).exists()) {
        assert!(Instant::now() < deadline, "the second pair never began");
        std::thread::sleep(Duration::from_millis(50));
    }
    kill(Pid::from_raw(gated.id().cast_signed()), Signal::SIGINT).unwrap();
    gated.finish().expect_code(130).expect_stdout("Gate could not decide: ");
    assert!(red_cases(&at.join("gate")) > 0 && read_json(&at.join("gate/comparison.json"))["gate"]["exit_code"] == 2);
    ticketcd(&["rerun", "gate", "--etcd", "3.7"]).current_dir(at).run().expect_code(64).expect_unwrapped("would replace both builds");
}
