//! The figures of each member, on a real cluster with a known answer.

use std::fs;

use crate::support::{Prerequisite, Until, read_json, require, ticketcd};

/// A busy machine can make any fsync slower, but none of the delayed ones faster. So only lower bounds are asserted, and the slow member
/// need only be pointed out if the other disks were as fast as usual.
#[test]
fn a_follower_with_a_slow_disk_is_pointed_out() {
    const SCENARIO: &str = r#"
        name = "slow-follower"
        load = { buyers = 30, warm_up = "0s", timeout = "5s", arrivals.constant.rate = 40, workload.kv.key_space_size = 50 }
        fault = [{ at = "100ms", inject.disk = { target = "follower", trouble.slow_sync = "100ms", for = "5500ms" } }]
    "#;
    require(Prerequisite::Fuse);
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("slow.toml"), SCENARIO).unwrap();
    let end = Until::Elapsed { time: "6s", because: "the disk must be slow for nearly the whole load, or its median fsync would be fast" };
    let output = ticketcd(&["run", "slow.toml", "--seed", "1", "--out", "run", "--verbose"]).until(end).current_dir(directory.path()).run();
    let result = read_json(&directory.path().join("run/result.json"));
    let name = &result["faults"][0]["members"][0];
    let members = result["resources"]["members"].as_array().unwrap();
    let (slow, others): (Vec<_>, Vec<_>) = members.iter().partition(|member| member["name"] == *name);
    let fsync = &slow.first().unwrap_or_else(|| panic!("{name} has no metrics:\n{}", output.stdout))["fsync"];
    assert!(fsync["p99"]["above_ms"].as_f64().unwrap() >= 64.0, "{fsync}");

    let has_median = |fsync: &serde_json::Value, from_ms: f64, to_ms: f64| {
        fsync["count"].as_u64() >= Some(10) && fsync["p50"]["at_most_ms"].as_f64().is_some_and(|ms| (from_ms..=to_ms).contains(&ms))
    };
    if has_median(fsync, 128.0, f64::MAX) && others.iter().any(|other| has_median(&other["fsync"], 0.0, 32.0)) {
        let remarks = result["member_remarks"].as_array().unwrap();
        assert!(remarks.iter().any(|remark| remark["kind"] == "slow_disk" && remark["members"][0] == *name), "{remarks:?}");
        assert!(output.stdout.contains(&format!("{} had a slow disk", name.as_str().unwrap())), "{}", output.stdout);
    }

    ticketcd(&["report", "run", "--csv", "operations.csv", "--members-csv", "members.csv"])
        .current_dir(directory.path())
        .run()
        .expect_code(0);
    let file = |name: &str| fs::read_to_string(directory.path().join(name)).unwrap();
    for member in ["m1", "m2", "m3"] {
        assert!(file("operations.csv").lines().any(|line| line.ends_with(&format!(",{member}"))), "{member}");
        assert!(file("members.csv").contains(&format!("\n0,{member},")), "{member}");
    }
}
