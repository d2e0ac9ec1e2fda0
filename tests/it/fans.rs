//! How flags and files choose a crowd of fans, as a dry run shows it.

use serde_json::{Value, json};

use crate::own_sale::{dry_run, dry_run_with, scenario, starts};

fn crowd(line: &str) -> (Value, Value) {
    let fans = &scenario(line)["load"]["fans"];
    (fans["count"].clone(), fans["over"].clone())
}

#[test]
fn the_default_crowd_follows_the_stock_the_strategy_and_the_faults() {
    for (flags, count, over) in [
        ("", 1_000, "2s"),
        ("--tickets 30000", 30_000, "60s"),
        ("--set load.quantity_max=1", 1_500, "3s"),
        ("--strategy optimistic", 1_000, "20s"),
        ("--strategy naive-seats", 1_000, "0s"),
        // Half of the sale must last 3 s, and a third of the fans come after it.
        ("--fault 'kill leader at 50%'", 1_000, "9s"),
        // A quarter of the sale must last for the partition and 3 s more.
        ("--fault 'partition leader at 25% for 3s' --fault 'kill leader at 50%'", 1_000, "36s"),
        ("--catalogue list.csv", 58, "1s"),
        ("--fans 5000 --over 0s", 5_000, "0s"),
    ] {
        assert_eq!(crowd(&format!("run sale {flags}")), (json!(count), json!(over)), "{flags}");
    }
    dry_run("run sale --strategy seats,optimistic").expect_code(0).expect_unwrapped("1,000 fans within 20 s");
    assert_eq!(scenario("run sale --fans 5000")["dataset"]["users"], 5_000);
}

#[test]
fn flags_choose_between_fans_and_buyers() {
    for flags in ["--buyers 7", "--rate 50", "--total 90", "--duration 5s", "--set load.mix.cancel=10"] {
        let load = &scenario(&format!("run sale {flags}"))["load"];
        assert!(load["fans"].is_null() && load["ends_sold_out"] == true, "{flags}: {load}");
    }
    for name in ["concert --skip-unavailable-faults", "quickstart --no-faults"] {
        dry_run(&format!("run {name} --fans 9000 --over 20s")).expect_code(0).expect_unwrapped("9,000 fans within 20 s");
    }
    // This is how a run saves a crowd.
    let saved = "dataset.users = 50\nload = { duration = '12s', fans = { count = 50, over = '2s' } }";
    dry_run_with(saved, "run mine.toml --fans 900 --over 1m").expect_code(0).expect_unwrapped("900 fans within 60 s");
}

#[test]
fn faults_without_a_start_come_while_the_fans_do() {
    assert_eq!(starts("run sale --fans 5000 --fault 'kill leader'"), ["50%"]);
    assert_eq!(starts("run sale --fans 100 --over 11s --fault 'kill leader'"), ["5s"]);
}

#[test]
fn a_crowd_that_cannot_work_is_refused_with_the_reason() {
    for (line, reason) in [
        ("run sale --fans 0", "--fans 0"),
        ("run sale --fans 100 --buyers 7", "--buyers 7: `load.buyers`: this setting would have no effect"),
        ("run sale --over 5s --rate 7", "it is for buyers"),
        ("run sale --fans 200000 --over 0s", "use --over 2s or longer"),
        ("run sale --over 10s --duration 15s", "it is for buyers"),
        ("run sale --fans 100 --set dataset.users=10", "needs 100 users"),
        ("run sale --set load.fans.other_choices=1", "only one ticket type is on sale"),
        ("run sale --set load.quantity_min=3", "raise load.quantity_max too"),
        ("run sale --over 2s --fault 'kill leader at 30s'", "with --over"),
        ("run kv --fans 100", "sells none"),
    ] {
        dry_run(line).expect_code(64).expect_unwrapped(reason);
    }
    dry_run_with("load = { buyers = 7, fans = {} }", "run mine.toml").expect_code(64).expect_unwrapped("it is for buyers");
}

#[test]
fn a_total_allows_the_faults_that_must_come_before_its_end() {
    let line = "run sale --tickets 2000 --buyers 500 --total 500 --rate 100 --fault";
    dry_run(&format!("{line} 'kill leader at 1s'")).expect_code(0);
    dry_run(&format!("{line} 'kill leader at 6s'")).expect_code(64).expect_unwrapped("could end before");
}
