//! Runs that test less than they were asked to, and must say so.

use serde_json::Value;

use crate::support::{Until, read_json, ticketcd};

const SALE: &str = r#"
    name = "earned"
    cluster = { election_timeout = "500ms", heartbeat_interval = "50ms" }
    dataset = { events = 4, ticket_types = 2, stock = 5000, users = 20 }
    load = { buyers = 40, warm_up = "0s", arrivals.constant.rate = 30 }
"#;

const AFTER_THE_FAULTS: Until = Until::FaultsAreOver { operations: 1 };

fn run(faults: &str, end: Until<'_>, flags: &[&str], code: i32, text: &str) -> Value {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("sale.toml"), format!("{SALE}fault = [{faults}]")).unwrap();
    let command = ticketcd(&["run", "sale.toml", "--out", "run"]).until(end).args(flags);
    command.current_dir(&directory).run().expect_code(code).expect_unwrapped(text);
    read_json(&directory.path().join("run/result.json"))
}

fn statuses(result: &Value) -> Vec<String> {
    let words = |entry: &Value| format!("{} {}", entry["kind"].as_str().unwrap(), entry["status"].as_str().unwrap());
    result["requested"].as_array().unwrap().iter().map(words).collect()
}

#[test]
fn a_fault_that_finds_nothing_to_do_makes_the_run_invalid_unless_it_may_miss() {
    for (may_miss, code, text, status) in [(false, 4, "affected nothing", "fault not_tested"), (true, 0, "had no effect", "fault skipped")]
    {
        let fault = format!("{{ at = '1s', may_miss = {may_miss}, inject.compact.keep_revisions = 1_000_000 }}");
        let result = run(&fault, AFTER_THE_FAULTS, &["--set", "cluster.members=1"], code, text);
        assert_eq!(statuses(&result), ["load tested", status]);
        assert_eq!(result["coverage"]["faults"], serde_json::json!([]));
    }
}

#[test]
fn a_skipped_fault_is_on_record_and_the_objectives_of_the_others_are_judged() {
    let faults = "{ at = '0s', optional = true, inject.disconnect = { target = 'm1', for = '1s' } },
        { at = '1s', inject.pause = { target = 'm1', for = '500ms' } }";
    let flags = ["--set", "cluster.members=1", "--objective", "purchases_per_second during fault 2 above 100000"];
    let result = run(faults, AFTER_THE_FAULTS, &flags, 3, "The run skipped the disconnect fault");
    assert_eq!(statuses(&result), ["load tested", "objective tested", "fault tested", "fault skipped"]);
}

#[test]
fn a_small_part_of_a_total_meets_no_objective() {
    let flags = ["--set", "cluster.members=1", "--total", "100000", "--objective", "purchases_per_second above 0"];
    let end = Until::Elapsed { time: "2s", because: "the time must be up long before the total is reached" };
    let result = run("", end, &flags, 2, "unknown, stopped early");
    assert_eq!(statuses(&result), ["load not_tested", "objective not_tested"]);
}

#[test]
fn a_transfer_to_the_member_that_already_leads_is_a_real_transfer() {
    let faults = "{ at = '500ms', inject.move_leader.to = 'm1' }, { at = '0s', after_previous = true, inject.move_leader.to = 'm1' }";
    let result = run(faults, AFTER_THE_FAULTS, &[], 0, "PASS");
    assert!(result["faults"][1]["effects"].to_string().contains("m1 became the leader in term"), "{:#}", result["faults"]);
}
