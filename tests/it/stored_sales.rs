//! Recordings of real sales, each of a kind that is easy to describe wrongly. `ticketcd rerun` runs one of them again.

use std::path::Path;

use ticketcd_report::RunResult;

use crate::support::{ticketcd, unwrapped};

/// Checks a stored sale, and returns its summary with single spaces between the words.
fn summary(name: &str, exit_code: i32) -> String {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/stored_sales").join(name);
    let output = ticketcd(&["check"]).arg(directory).env("COLUMNS", "1000").env_remove("GITHUB_STEP_SUMMARY").run();
    output.expect_code(exit_code);
    unwrapped(&output.stdout)
}

#[track_caller]
fn assert_says(summary: &str, phrases: &[&str]) {
    for phrase in phrases {
        assert!(summary.contains(phrase), "{phrase:?} is not in: {summary}");
    }
}

#[test]
fn every_summary_fits_80_columns() {
    let stored = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/stored_sales");
    for entry in std::fs::read_dir(&stored).unwrap() {
        let name = entry.unwrap().file_name().into_string().unwrap();
        let output = ticketcd(&["check", &name]).current_dir(&stored).env("COLUMNS", "80").env_remove("GITHUB_STEP_SUMMARY").run();
        // The last line is for programs, and stays whole.
        let (summary, _) = output.stdout.trim_end().rsplit_once('\n').unwrap();
        assert!(summary.lines().all(|line| line.chars().count() <= 80), "{summary}");
        insta::assert_snapshot!(format!("{name}_at_80"), summary);
    }
}

#[test]
fn a_missed_objective_and_its_caveat_are_given_once() {
    let summary = summary("lock-waits", 3);
    assert_eq!(["required: below 100 ms", "understate stalls"].map(|words| summary.matches(words).count()), [1, 1], "{summary}");
}

#[test]
fn the_load_after_the_sell_out_is_in_no_rate() {
    let summary = summary("runs-on", 0);
    assert_says(&summary, &["Orders 261 = 14 sold + 247 sold out"]);
    // This sale was staged, so only its result has the rate.
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/stored_sales/runs-on");
    let result: RunResult = serde_json::from_str(&ticketcd(&["check", "--json"]).arg(directory).run().stdout).unwrap();
    assert_eq!([result.load.rate_seconds(), result.load.seconds_after_sale()].map(f64::round), [3.0, 5.0]);
    assert_eq!(result.load.purchases_per_second, 14.0 / result.load.rate_seconds());
}

#[test]
fn an_old_run_that_held_purchases_has_no_timings() {
    let summary = summary("timeouts-in-partition", 2);
    assert_says(&summary, &["was not measured: a staged sale has no timings", "for timings, use --fans"]);
    assert!(!summary.contains("Throughput") && !summary.contains("p50"), "{summary}");
}

#[test]
fn requests_that_hang_beyond_the_sell_out_leave_the_outage_of_an_old_run_unknown() {
    assert_says(&summary("confirmed-late", 2), &["this run had no probe", "19 more after the load had ended"]);
}

#[test]
fn orders_that_time_out_in_a_partition_belong_to_it() {
    let summary = summary("timeouts-in-partition", 2);
    assert_says(&summary, &["26 of 45 operations (58%", "1 partition follower m1 5 1 ≤84 ms 26"]);
    assert!(!summary.contains("not due to a fault"), "{summary}");
}

#[test]
fn writes_between_two_faults_separate_their_outages() {
    assert_says(&summary("two-outages", 0), &["1 kill leader m1 19 1 ≤3.0 s 0", "2 partition leader m3 24 2 ≤3.0 s 0"]);
}

#[test]
fn an_outage_of_an_old_run_that_includes_a_hold_is_an_upper_bound() {
    assert_says(&summary("hold-between-faults", 0), &["ticketcd holds purchases for its faults", "1 kill follower m3 42 1 ≤1.2 s"]);
}

#[test]
fn a_slow_link_is_not_charged_with_the_outage_of_a_power_loss() {
    let summary = summary("fault-in-an-outage", 0);
    assert_says(&summary, &["2 power loss all 3.9 s 53 ≤3.5 s 272", "failed 272"]);
    assert_eq!(summary.matches("3.5 s").count(), 1, "{summary}");
}

#[test]
fn an_outage_of_an_old_run_whose_buyers_all_wait_at_a_partitioned_member_is_an_upper_bound() {
    assert_says(&summary("stranded-buyers", 3), &["minority m2 129 6 ≤1.0 s", "for the others it was 1.0 s", "sold out 93"]);
}

#[test]
fn an_objective_rounds_a_lower_bound_down_like_the_latency() {
    assert_says(&summary("lock-waits", 3), &["purchase.response.p99 was at least 5.8 s", "gave up 6 ≥5.8 s ≥5.8 s"]);
}

#[test]
fn a_freeze_of_ticketcd_is_no_outage() {
    assert_says(&summary("frozen", 2), &["outage.write.max was at most 49 ms", "ticketcd itself was frozen for 941 ms"]);
}

#[test]
fn orders_that_are_sold_after_ctrl_c_are_not_denied() {
    assert_says(&summary("interrupted", 2), &["before any order of its measurement window was confirmed", "got tickets 9", "unfinished 9"]);
}

#[test]
fn a_sale_that_is_too_slow_for_its_faults_blames_no_member() {
    let summary = summary("too-slow", 4);
    assert_says(
        &summary,
        &["only 12 had been sold", "Fault 2: pause leader was not injected: it had to follow a fault that was not injected"],
    );
    assert!(!summary.contains("If a member failed"), "{summary}");
}
