//! The flags that describe a user's own sale, as a dry run shows them.

use std::fs;

use serde_json::{Value, json};

use crate::support::manual::words;
use crate::support::{Output, ticketcd};

/// A dry run in a directory that has `mine.toml` with these keys, and a small catalogue.
pub fn dry_run_with(file: &str, line: &str) -> Output {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("mine.toml"), format!("name = 'mine'\n{file}")).unwrap();
    fs::write(directory.path().join("list.csv"), "event,price,quantity\nGala,10,30\n").unwrap();
    let words = words(line);
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    ticketcd(&words).arg("--dry-run").env("COLUMNS", "500").current_dir(directory.path()).run()
}

pub fn dry_run(line: &str) -> Output {
    dry_run_with("", line)
}

pub fn scenario(line: &str) -> Value {
    dry_run(&format!("{line} --json")).expect_code(0).json()
}

/// When each fault begins: its share if it has one, and otherwise its time.
pub fn starts(line: &str) -> Vec<String> {
    let start = |fault: &Value| fault["when"]["event"]["sold"].as_str().or(fault["at"].as_str()).unwrap().to_owned();
    scenario(line)["fault"].as_array().unwrap().iter().map(start).collect()
}

#[test]
fn the_flags_are_shorthand_for_keys_that_a_user_can_go_on_with() {
    let flags = "--events 3 --tickets 1234 --buyers 2000 --fault 'kill leader at 25%' --fault 'power loss m1,m2 at 50% for 2s'";
    let sale = scenario(&format!("run sale {flags} --set fault.1.optional=true"));
    let dataset = &sale["dataset"];
    assert_eq!([&dataset["events"], &dataset["tickets"], &dataset["users"]], [3, 1_234, 2_000]);
    assert_eq!(sale["fault"][0]["inject"], json!({ "kill": { "target": "leader", "restart_after": "1s" } }));
    assert_eq!(sale["fault"][0]["when"]["event"]["sold"], "25%");

    let shown = words(&format!("scenario show sale {flags} --set fault.1.optional=true"));
    let file = ticketcd(&shown.iter().map(String::as_str).collect::<Vec<_>>()).run().expect_code(0).stdout.replace("name = \"sale\"", "");
    assert!(file.contains("[fault.inject.power_loss]") && file.contains(r#"target = ["m1", "m2"]"#), "{file}");
    let again = dry_run_with(&file, "run mine.toml --json").expect_code(0).json();
    assert_eq!([&again["dataset"], &again["fault"]], [&sale["dataset"], &sale["fault"]]);
}

#[test]
fn the_total_replaces_the_stock_of_a_scenario_but_never_another_flag() {
    dry_run("run quickstart --tickets 600").expect_code(0).expect_text("3 ticket types per event, 600 tickets in all\n");
    dry_run("run quickstart --tickets 10").expect_code(0).expect_text("some are sold out from the start");
    dry_run("run sale --events 2 --stock 70").expect_code(0).expect_text("70 tickets per type");
    dry_run("run sale --catalogue list.csv").expect_code(0).expect_text("30 tickets worth 300.00");
    dry_run("run sale --vary tickets=10,20").expect_code(0).expect_text("tickets-20");
    dry_run_with("[dataset]\ntickets = 10", "run mine.toml").expect_code(0).expect_text("10 tickets in all");
    for (line, reason) in [
        ("run sale --tickets 5 --stock 5", "both set the number of tickets"),
        ("run sale --tickets 5 --catalogue list.csv", "the catalogue replaces this setting"),
        ("run sale --tickets 0", "--tickets 0"),
        ("run kv --tickets 5", "does not sell tickets"),
        ("run quickstart --tickets 500 --set dataset.scarce_events=2", "exact total"),
    ] {
        dry_run(line).expect_code(64).expect_text(reason);
    }
}

#[test]
fn faults_without_a_start_are_spread_over_the_sale_or_the_time() {
    let two = "--fault 'kill leader' --fault 'pause follower'";
    assert_eq!(starts(&format!("run sale {two}")), ["33%", "67%"]);
    assert_eq!(scenario(&format!("run sale {two}"))["fault"][1]["after_previous"], true);
    assert_eq!(starts("run sale --fault 'kill leader' --fault 'kill any at 20%' --fault 'kill any'"), ["10%", "20%", "60%"]);
    // The 6 s without a fault are divided into three.
    assert_eq!(starts(&format!("run kv --duration 10s {two}")), ["2s", "5s"]);
    assert_eq!(starts(&format!("exec --duration 10s {two}")), ["2s", "5s"]);
    assert_eq!(starts(&format!("run quickstart {two}")), ["4s", "9s"]);
    assert_eq!(starts(&format!("run quickstart --tickets 500 {two}")), ["33%", "67%"], "this shop sells out long before its time is up");
    assert_eq!(starts("run kv --duration 8s --fault 'kill leader at 25%'"), ["2s"]);
}

#[test]
fn random_faults_follow_from_the_seed_and_replace_those_of_the_scenario() {
    let of_sale = |seed: u32| scenario(&format!("run concert --skip-unavailable-faults --fault random --seed {seed}"))["fault"].clone();
    assert_eq!(of_sale(1), of_sale(1));
    assert_ne!(of_sale(1), of_sale(2));
    assert!(of_sale(1).as_array().unwrap().iter().all(|fault| fault["when"]["event"]["sold"].is_string()));
    dry_run("run sale --members 1 --fault random").expect_code(0);
    dry_run("run kv --fault random").expect_code(0).expect_text("Faults      1. at ").expect_text("Random faults depend on the seed");
    assert!(scenario("run soak --fault 'kill leader'")["random_faults"].is_null());
}

#[test]
fn a_mistake_in_a_fault_gets_its_position_and_an_example_that_works() {
    for (fault, column, advice) in [
        ("kil leader", 1, "did you mean `kill`?"),
        ("latency leader", 1, "[[fault]] table"),
        ("kill", 5, "the target is missing"),
        ("kill laeder", 6, "leader"),
        ("kill m7 at 5%", 6, "there is no member m7"),
        ("kill leader after 2s", 13, "expected `at` or `for`"),
        ("kill leader at 25", 16, "a time such as 2s, or a share"),
        ("kill leader at 150%", 16, "up to 100%"),
        ("kill leader at 1h", 16, "load.duration"),
        ("pause leader for 0s", 18, "0s"),
    ] {
        let output = dry_run(&format!("run sale --buyers 100 --fault 'pause any at 1%' --fault '{fault}'"));
        output
            .expect_code(64)
            .expect_text(&format!("--fault:1:{column}\n"))
            .expect_text(advice)
            .expect_text("--fault 'kill leader at 25%'");
    }
    dry_run("run sale --fault 'kill leader at 25%' --fault 'partition follower at 2s for 3s'").expect_code(0);
    dry_run("run sale --fault kill leader").expect_code(64).expect_text("--fault 'kill leader'");
    dry_run("run sale --fault 'kill leader' --no-faults").expect_code(64).expect_text("--no-faults");
    dry_run("capacity --fault 'kill leader'").expect_code(64).expect_text("does not apply");
}

#[test]
fn the_dry_run_says_when_a_fault_will_miss_the_sale_or_its_share() {
    for (line, warning) in [
        ("run sale --buyers 100 --fault 'kill leader at 20s'", "over within 1 s, before fault 1 at 20 s"),
        ("run quickstart --tickets 200", "before fault 1 at 3 s and 1 more"),
        ("run sale --buyers 100 --catalogue list.csv --fault 'kill leader at 2s'", "before fault 1 at 2 s"),
        ("run flash-sale --tickets 300 --no-faults", "calibration of the rate will probably sell all 300 tickets"),
        ("run sale --rate 5 --duration 10s --fault 'kill leader at 90%'", "end before 90% of the tickets are sold"),
        ("run sale --buyers 100 --drivers 2 --fault 'kill leader'", "drivers cannot be held back"),
        ("exec exec-shop --fault 'kill leader at 5%'", "Your program's purchases cannot be held back"),
        ("run sale --buyers 100 --tickets 10 --fault 'kill leader'", "by up to 2 tickets"),
        ("run sale --fans 100 --fault 'kill leader at 50%'", "100 fans will probably buy less than 50% of the tickets"),
        ("run sale --fans 100 --over 2s --fault 'kill leader at 5s'", "will probably have left before fault 1 at 5 s"),
        ("run sale --fans 9000 --over 30s --fault 'kill leader at 20s'", "over within 3 s, before fault 1 at 20 s"),
        ("run concert --skip-unavailable-faults", "load.exact_shares = false"),
    ] {
        dry_run(line).expect_code(0).expect_unwrapped(warning);
    }
    for line in [
        "run sale --rate 10 --fault 'kill leader at 20s'",
        "run sale --buyers 5000 --fault 'kill leader'",
        "run sale --fault 'kill leader at 20s'",
        "run sale --drivers 2 --tickets 10 --fault 'kill leader'",
        "run concert --skip-unavailable-faults --stock 500",
    ] {
        let text = dry_run(line).expect_code(0).text();
        assert!(!text.contains("warning") && !text.contains("its share"), "{line}: {text}");
    }
}

#[test]
fn what_a_flag_only_implies_gives_way_to_the_user_or_is_announced() {
    let images = "--image etcd:test --ticketcd-image ticketcd:test";
    let in_pods = "cluster.backend = 'kubernetes'";
    dry_run_with(in_pods, &format!("run mine.toml {images}")).expect_code(0).expect_text("in Kubernetes pods");
    dry_run(&format!("run kv --set cluster.backend=kubernetes {images}")).expect_code(0).expect_text("in Kubernetes pods");
    dry_run("run mine.toml --image etcd:test").expect_code(0).expect_text("in containers");
    dry_run_with("cluster.backend = 'local'", "run mine.toml --image etcd:test").expect_code(64).expect_text("for containers only");
    // On Kubernetes, a dry run prints the manifests and contacts nothing.
    let existing = "run mine.toml --endpoints etcd.invalid:2379 --ticketcd-image ticketcd:test";
    dry_run_with(in_pods, existing).expect_code(0).expect_stdout("apiVersion");

    let at_share = "--fault 'kill leader at 50%'";
    assert_eq!(scenario(&format!("run contention {at_share}"))["load"]["warm_up"], "0s");
    dry_run_with("load.warm_up = '2s'", &format!("run mine.toml {at_share}")).expect_code(64).expect_text("load.warm_up");
    dry_run_with("load.ends_sold_out = true", "run mine.toml").expect_code(0);

    let with_fault = "load.ends_with_faults = true\nfault = [{ at = '1s', inject.kill.target = 'any' }]";
    for (file, flag, setting) in [
        ("load.duration = '5s'", "--total 100", "load.duration"),
        (with_fault, "--duration 9s", "load.ends_with_faults"),
        ("time_scale = 2", "--duration 9s", "time_scale"),
        ("dataset.scarce_events = 2", "--events 3", "dataset.scarce_events"),
        ("dataset.tickets = 500", "--stock 3", "dataset.tickets"),
    ] {
        dry_run_with(file, &format!("run mine.toml {flag}")).expect_code(0).expect_stderr(&format!("the scenario's {setting} = "));
    }
    assert_eq!(dry_run_with("load.duration = '5s'", "run mine.toml --total 100 --duration 9s").stderr, "");
}

#[test]
fn the_plan_lists_every_etcd_flag_that_applies() {
    let many: String = (1..=20).map(|number| format!(" --etcd-flag=--max-wals={number} --etcd-flag=--flag-number-{number}=1")).collect();
    let output = dry_run(&format!("run hard-concert --skip-unavailable-faults{many} --etcd-flag=--snapshot-count=10000"));
    output.expect_code(0).expect_unwrapped("--max-wals=20 --flag-number-20=1 --snapshot-count=10000");
    assert!(!output.stdout.contains("--snapshot-count=200") && !output.stdout.contains("--max-wals=19"), "{output}");
}

#[test]
fn a_stock_that_the_total_replaces_is_announced() {
    let note = "dataset.stock does not apply";
    dry_run_with("[dataset]\ntickets = 500\nstock = 7", "run mine.toml").expect_code(64).expect_stderr("would have no effect");
    dry_run_with("dataset.stock = 7", "run mine.toml --tickets 500").expect_code(0).expect_stderr(note);
    assert!(!dry_run_with("dataset.tickets = 500", "run mine.toml").stderr.contains(note));
}

#[test]
fn the_variants_of_a_comparison_must_get_the_same_faults() {
    let refusal = "different faults";
    // Only the faster strategy is likely to sell out in this time.
    let timed = "load.duration = '10s'\ndataset = { events = 1, ticket_types = 1, tickets = 2000 }";
    let compared = "run mine.toml --strategy optimistic,seats";
    dry_run_with(timed, &format!("{compared} --fault 'kill leader'")).expect_code(64).expect_unwrapped(refusal);
    dry_run_with(timed, &format!("{compared} --fault 'kill leader at 50%'")).expect_code(0);
    dry_run("run kv --fault random --vary members=1,3").expect_code(64).expect_unwrapped(refusal);
    dry_run("run kv --fault random --vary members=3,5").expect_code(0);
}

#[test]
fn only_a_fault_that_takes_the_quorum_stops_the_sale_for_its_whole_length() {
    let after =
        |target: &str| dry_run(&format!("run sale --buyers 100 --fault 'kill {target} at 0s for 20s' --fault 'pause leader at 15s'"));
    after("follower").expect_code(0).expect_unwrapped("before fault 2 at 15 s");
    assert!(!after("majority").expect_code(0).text().contains("probably be over"));
}

#[test]
fn the_dry_run_warns_of_a_fault_that_waits_for_its_target_longer_than_the_sale_does() {
    let before_kill = |earlier: &str| dry_run(&format!("run sale --buyers 100 --fault '{earlier}' --fault 'kill m1 at 50%'"));
    before_kill("kill m1 at 25% for 30s").expect_code(0).expect_unwrapped("Fault 2 will probably miss the sale");
    for earlier in ["kill m1 at 25% for 3s", "kill m2 at 25% for 30s"] {
        assert!(!before_kill(earlier).expect_code(0).text().contains("It has to wait"), "{earlier}");
    }
}

#[test]
fn a_fault_at_the_very_end_of_a_timed_load_needs_a_smaller_share() {
    dry_run("run kv --fault 'kill leader at 100%'").expect_code(64).expect_text("--fault:1:16\n").expect_text("choose a smaller share");
}
