//! `ticketcd capacity`, with a load that is over soon.

use serde_json::Value;

use crate::support::{Until, read_json, ticketcd};

#[test]
fn a_search_ends_with_a_rate_that_was_held_and_one_that_was_not() {
    let directory = tempfile::tempdir().unwrap();
    let out = directory.path().join("run").display().to_string();
    // Four clients over slow links hold some rate, and not every one. The links decide which: a limit of the machine would move with
    // what else runs on it.
    let slow_links = r#"fault=[{at="0s",inject.latency={on.peers="all",delay="5ms",for="29s"}}]"#;
    let arguments = ["capacity", "kv", "--objective", "put.response.p99 below 1s", "--set", "load.buyers=4", "--set", slow_links];
    let shorter = ["--set", "load.arrivals.search.step=1s", "--json", "--out", &out];
    let end =
        Until::Elapsed { time: "30s", because: "a search measures rates in steps of time, and the slow links must last for all of them" };
    let output = ticketcd(&arguments).args(&shorter).until(end).run();
    let result = output.json();
    let capacity = &result["capacity"];
    let missed_at = capacity["missed_at_per_second"].as_f64().unwrap_or_else(|| panic!("{capacity}"));
    let steps = capacity["steps"].as_array().unwrap();
    assert!(missed_at > 0.0 && !capacity["missed"].as_array().unwrap().is_empty(), "{capacity}");
    let held = capacity["per_second"].as_f64().unwrap_or_else(|| panic!("{capacity}"));
    let is_held = |step: &Value| step["missed"].as_array().unwrap().is_empty();
    assert!(0.0 < held && held < missed_at && steps.iter().any(is_held), "{capacity}");
    assert_eq!(result["verdict"], "pass", "{}", result["reasons"]);

    let is_development = cfg!(debug_assertions);
    assert_eq!(result["tool_profile"], if is_development { "dev" } else { "release" });
    for text in [output.stderr, result["notes"].to_string()] {
        assert_eq!(text.contains("development build"), is_development, "{text}");
    }

    let alone = read_json(&directory.path().join("run/capacity.json"));
    let schema: Value = serde_json::from_str(include_str!("../../docs/capacity.schema.json")).unwrap();
    jsonschema::validate(&schema, &alone).unwrap();
    assert_eq!((&alone["steps"], &alone["verdict"]), (&capacity["steps"], &result["verdict"]));

    let again = ticketcd(&["check", &out, "--json"]).run().json();
    assert_eq!(&again["capacity"], capacity, "the answer is in the record");
}

#[test]
fn the_scenarios_objectives_hold_unless_a_flag_replaces_them() {
    let directory = tempfile::tempdir().unwrap();
    let scenario = directory.path().join("slo.toml");
    std::fs::write(
        &scenario,
        "name = 'slo'\nload.workload.kv = { put = 1, range = 1 }\nobjective = [{ metric = 'range.response.p99', below = '7ms' }]",
    )
    .unwrap();
    let plan = |flags: &[&str]| ticketcd(&["capacity", "--dry-run"]).arg(&scenario).args(flags).run().expect_code(0).stdout.clone();
    let (own, replaced) = (plan(&[]), plan(&["--objective", "put.response.p99 below 9ms"]));
    assert!(own.contains("range.response.p99 below 7ms") && !own.contains("put.response"), "{own}");
    assert!(replaced.contains("put.response.p99 below 9ms") && !replaced.contains("range.response"), "{replaced}");
}

#[test]
#[ignore = "extended"]
fn a_member_with_a_slow_cpu_has_the_highest_status_latency() {
    let directory = tempfile::tempdir().unwrap();
    let out = directory.path().join("run");
    let slow = r#"fault=[{at="0s",inject.slow_cpu={target="m2",share_percent=10,for="4s"}}]"#;
    let arguments = ["run", "kv", "--seed", "1", "--json", "--set", slow, "--set", "load.buyers=4"];
    let end = Until::Elapsed { time: "4s", because: "the latencies are compared over the whole load, so it must end when the fault does" };
    let result = ticketcd(&arguments).until(end).arg("--out").arg(out).run().json();
    let members = result["resources"]["members"].as_array().unwrap();
    let slowest = members.iter().max_by(|one, other| one["status_ms"].as_f64().unwrap().total_cmp(&other["status_ms"].as_f64().unwrap()));
    assert_eq!(slowest.unwrap()["name"], "m2", "{members:#?}");
}
