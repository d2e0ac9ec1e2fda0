//! `--abort-if` stops a load during an outage, however well the load went before.

use std::fs;

use serde_json::Value;

use crate::support::{Until, read_json, ticketcd, was_frozen};

/// The pause lasts far longer than the load may take to stop. The kill never comes, which must not make the run invalid.
const OUTAGE: &str = r#"
name = "outage"
cluster.members = 1
load = { clients = 4, warm_up = "0s", workload.kv = { only = "put", key_space_size = 100 } }
fault = [{ at = "3s", inject.pause = { target = "m1", for = "37s" } }, { at = "45s", inject.kill = { target = "m1" } }]
"#;

/// These objectives measure time. If the machine stalled for long enough to explain the miss, the right outcome is unknown.
fn is_explained_by_freeze(objective: &Value, result: &Value) -> bool {
    was_frozen(result)
        && objective["outcome"] == "unknown"
        && objective["sentence"].as_str().unwrap().contains("ticketcd itself was frozen")
}

#[test]
fn a_search_that_was_stopped_misses_the_objective() {
    let directory = tempfile::tempdir().unwrap();
    let search = ticketcd(&["capacity", "kv", "--members", "1", "--abort-if", "put.response.max>0.001ms", "--json"]);
    let result = search.current_dir(directory.path()).run().json();
    let stop = result["objectives"].as_array().unwrap().iter().find(|objective| objective["metric"] == "put.response.max").unwrap();
    let is_right = stop["outcome"] == "missed" || is_explained_by_freeze(stop, &result);
    assert!(result["exit_code"] != 0 && is_right, "{}", result["objectives"]);
}

#[test]
fn an_outage_stops_the_load_and_misses_the_objective() {
    for (condition, words) in [("failed_share>20%", "failed_share was"), ("outage.write.max>2500ms", "outage.write.max was at least")] {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("outage.toml"), OUTAGE).unwrap();
        let run = ticketcd(&["run", "outage.toml", "--out", "out", "--abort-if", condition]).until(Until::Stopped);
        let output = run.current_dir(directory.path()).run();
        output.expect_unwrapped(words).expect_unwrapped("Stopping the load");
        let result = read_json(&directory.path().join("out/result.json"));
        let code = if is_explained_by_freeze(&result["objectives"][0], &result) { 2 } else { 3 };
        output.expect_code(code);
        assert!(result["stopped_early"] == true && result["load"]["seconds"].as_f64().unwrap() < 15.0, "{}", result["load"]);
        ticketcd(&["check", "out"]).current_dir(directory.path()).run().expect_code(code);
    }
}
