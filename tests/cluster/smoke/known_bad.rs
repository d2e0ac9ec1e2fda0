//! A known-bad release of etcd must be convicted by the whole tool.

use serde_json::Value;

use crate::retries::report_retry;
use crate::support::ticketcd;

/// The bug is a race, so the release may get away even on an idle machine.
const TRIES: u64 = 5;

#[test]
fn etcd_3_5_1_is_convicted_of_letting_members_drift_apart() {
    let directory = tempfile::tempdir().unwrap();
    for seed in 1..=TRIES {
        if seed > 1 {
            report_retry(&format!("convicting etcd 3.5.1: attempt {seed} of {TRIES}"));
        }
        let out = format!("run-{seed}");
        let output =
            ticketcd(&["run", "crash-recovery", "--etcd", "3.5.1", "--fail-fast", "--json", "--seed", &seed.to_string(), "--out", &out])
                .current_dir(directory.path())
                .run();
        let result = output.json();
        assert!(result["etcd"]["known_bad"].as_str().is_some_and(|bug| bug.contains("13766")), "the run says what it ran on");
        match output.code {
            Some(1) => return convicted_of_divergence(&result),
            Some(0) => {}
            _ => panic!("{output}"),
        }
    }
    panic!("not convicted in {TRIES} tries");
}

fn convicted_of_divergence(result: &Value) {
    let checks = result["checks"].as_array().unwrap();
    let guilty = checks
        .iter()
        .filter(|check| check["verdict"] == "violation" && ["divergence", "replicas"].contains(&check["name"].as_str().unwrap()));
    let stories: Vec<&Value> =
        guilty.flat_map(|check| check["anomalies"].as_array().unwrap()).map(|group| &group["first"]["explanation"]).collect();
    let names_members = |explanation: &&Value| ["m1", "m2", "m3"].iter().filter(|name| explanation.to_string().contains(*name)).count() > 1;
    assert!(stories.iter().any(names_members), "it says what differs between which members: {stories:#?}");
}
