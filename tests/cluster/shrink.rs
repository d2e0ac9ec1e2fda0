//! `ticketcd shrink` on real etcd: what is left of a scenario still shows the violation.

use std::fs;

use crate::support::{Until, ticketcd};

/// Buyers who read, check and write back, with a fault and a mix that the violation does not need.
const SCENARIO: &str = r#"
name = "crowded"
[cluster]
members = 1
election_timeout = "500ms"
heartbeat_interval = "50ms"
[dataset]
events = 1
ticket_types = 1
stock = { min = 100, max = 100 }
[load]
buyers = 40
warm_up = "0s"
operations_min = 200
strategy = "naive"
mix = { purchase = 90, search = 10 }
[[fault]]
at = "500ms"
inject.reset = { on.clients = "leader" }
"#;

#[test]
#[ignore = "extended"]
fn what_an_oversold_event_does_not_need_is_left_out() {
    let directory = tempfile::tempdir().unwrap();
    let run = directory.path().join("run");
    fs::write(directory.path().join("crowded.toml"), SCENARIO).unwrap();
    let end = Until::Elapsed { time: "2s", because: "the load has to end both with its fault and after `shrink` has removed it" };
    ticketcd(&["run", "crowded.toml", "--seed", "1", "--out", "run"]).until(end).current_dir(&directory).run().expect_code(1);
    ticketcd(&["shrink", "run", "--for", "60s", "--jobs", "5"])
        .current_dir(&directory)
        .run()
        .expect_code(0)
        .expect_stdout("of 5 runs by")
        .expect_stdout("run it: ticketcd run ");
    // The headline is about the oversell, although the lost updates behind it are more frequent.
    let shortest = fs::read_to_string(run.join("shrunk-oversold.toml")).unwrap();
    assert!(!shortest.contains("[[fault]]") && shortest.contains("naive"), "{shortest}");
    let left = fs::read_dir(&run).unwrap().filter(|entry| entry.as_ref().unwrap().file_name().to_str().unwrap().starts_with("shrinking"));
    assert_eq!(left.count(), 0);

    let result = fs::read_to_string(run.join("result.json")).unwrap();
    fs::write(run.join("result.json"), result.replace(r#""verdict": "violation""#, r#""verdict": "pass""#)).unwrap();
    ticketcd(&["shrink", "run"])
        .current_dir(&directory)
        .run()
        .expect_code(64)
        .expect_stderr("cannot shrink run: the run has no violation to shrink");
}
