//! `--abort-if` stops a load during an outage, however well the load went before.

use std::fs;

use crate::support::{Until, read_json, ticketcd};

/// The fault lasts far longer than the load may take to stop.
const OUTAGE: &str = r#"
name = "outage"
cluster.members = 1
load = { clients = 4, warm_up = "0s", workload.kv = { only = "put", key_space_size = 100 } }
fault = [{ at = "3s", inject.pause = { target = "m1", for = "37s" } }]
"#;

#[test]
fn a_search_that_was_stopped_misses_the_objective() {
    let directory = tempfile::tempdir().unwrap();
    let search = ticketcd(&["capacity", "kv", "--members", "1", "--abort-if", "put.response.max>0.001ms", "--json"]);
    let result = search.current_dir(directory.path()).run().json();
    let stop = result["objectives"].as_array().unwrap().iter().find(|objective| objective["metric"] == "put.response.max").unwrap();
    assert!(result["exit_code"] != 0 && stop["outcome"] == "missed", "{}", result["objectives"]);
}

#[test]
fn an_outage_stops_the_load_and_misses_the_objective() {
    for (condition, words) in [("failed_share>20%", "failed_share was"), ("outage.write.max>2500ms", "outage.write.max was at least")] {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("outage.toml"), OUTAGE).unwrap();
        let run = ticketcd(&["run", "outage.toml", "--out", "out", "--abort-if", condition]).until(Until::Stopped);
        let output = run.current_dir(directory.path()).run();
        output.expect_code(3).expect_unwrapped(words).expect_unwrapped("Stopping the load");
        let result = read_json(&directory.path().join("out/result.json"));
        assert!(result["stopped_early"] == true && result["load"]["seconds"].as_f64().unwrap() < 15.0, "{}", result["load"]);
        ticketcd(&["check", "out"]).current_dir(directory.path()).run().expect_code(3);
    }
}
