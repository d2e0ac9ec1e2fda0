//! The score of the scenarios that test purchase code, on the shops in `tests/scripts/shops.py`.

use std::process::Command;

use ticketcd_report::RunResult;

use crate::support::explanations::assert_tables_are_recorded;
use crate::support::{Ticketcd, read_json, ticketcd};

const SCRIPTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/scripts");

/// Each broken shop, with an anomaly that its mistake must cause.
const VISIBLE_IN_ETCD: [(&str, &str); 13] = [
    ("blind-retry", "duplicate_order"),
    ("subtracts-one", "surplus_tickets"),
    ("looks-at-last-purchase", "duplicate_order"),
    ("refreshes-only-revisions", "lost_order"),
    ("checks-stock-once", "oversold"),
    ("any-left", "oversold"),
    ("event-unguarded", "event_counter"),
    ("version-read-late", "lost_update"),
    ("error-means-no-history", "lost_order"),
    ("records-afterwards", "vanished_tickets"),
    ("restocks-on-error", "surplus_tickets"),
    ("forces-last-attempt", "lost_update"),
    ("basket-grows", "surplus_tickets"),
];
const VISIBLE_TO_BUYERS: [(&str, &str); 5] = [
    ("stock-before-id", "refused_but_applied"),
    ("keeps-last-ticket", "refused_though_available"),
    ("remembers-sold-out", "refused_though_available"),
    ("confirms-by-reading", "refused_but_applied"),
    ("ignores-result", "lost_order"),
];
const CORRECT: [&str; 4] = ["separate-reads", "safe-retry", "value-compares", "slow"];

/// These compare every key that they write with its latest read, so no explanation may say that they lost an update.
const GUARDED: [&str; 2] = ["subtracts-one", "basket-grows"];

/// The anomalies that make `--fail-fast` end a run. Any other one might not have appeared by then.
const SEEN_DURING_THE_SALE: [&str; 4] = ["oversold", "event_counter", "vanished_tickets", "surplus_tickets"];

fn as_script(scenario: &str) -> impl Fn(&str, &[&str]) -> Ticketcd {
    move |shop, flags| {
        let script = format!("load.strategy.command.run=['python3', '{SCRIPTS}/shops.py', '{shop}']");
        ticketcd(&["run", scenario, "--seed", "1", "--out", "run"]).args(flags).set(&[&script])
    }
}

fn as_program(shop: &str, flags: &[&str]) -> Ticketcd {
    let program = ["--", "python3", "-B", &format!("{SCRIPTS}/as_program.py"), shop];
    ticketcd(&["exec", "exec-shop", "--seed", "1", "--out", "run"]).args(flags).args(&program)
}

fn score(command: impl Fn(&str, &[&str]) -> Ticketcd, broken: &[(&str, &str)], correct: &[&str]) {
    let shops = broken.iter().map(|(shop, kind)| (*shop, Some(*kind))).chain(correct.iter().map(|shop| (*shop, None)));
    let misjudged = shops.filter_map(|(shop, expected)| {
        let directory = tempfile::tempdir().unwrap();
        // It takes the whole sale to show that an anomaly is absent.
        let can_end_early = expected.is_some_and(|kind| SEEN_DURING_THE_SALE.contains(&kind)) && !GUARDED.contains(&shop);
        let flags: &[&str] = if can_end_early { &["--fail-fast"] } else { &[] };
        let (output, run) = (command(shop, flags).current_dir(directory.path()).run(), directory.path().join("run"));
        let result: RunResult = serde_json::from_value(read_json(&run.join("result.json"))).unwrap();
        assert_tables_are_recorded(&run, &result.checks);
        let has = |kind| result.checks.iter().flat_map(|finding| &finding.anomalies).any(|group| group.kind == kind);
        let is_right = match expected {
            Some(kind) => output.code == Some(1) && has(kind) && output.stdout.contains("What to do"),
            None => output.code == Some(0),
        };
        (!is_right || (GUARDED.contains(&shop) && has("lost_update"))).then(|| format!("{shop}:\n{}", output.stdout))
    });
    let (misjudged, all) = (misjudged.collect::<Vec<_>>(), broken.len() + correct.len());
    println!("{} of {all} shops were judged correctly", all - misjudged.len());
    assert!(misjudged.is_empty(), "{}", misjudged.join("\n"));
}

#[test]
fn no_shop_is_left_out() {
    let list = Command::new("python3").args([&format!("{SCRIPTS}/shops.py"), "--list"]).output().unwrap();
    assert_eq!(String::from_utf8_lossy(&list.stdout).lines().count(), VISIBLE_IN_ETCD.len() + VISIBLE_TO_BUYERS.len() + CORRECT.len());
}

#[test]
#[ignore = "extended"]
fn grade_finds_the_mistakes_that_show_in_etcd() {
    score(as_script("grade"), &VISIBLE_IN_ETCD, &[]);
}

#[test]
#[ignore = "extended"]
fn grade_finds_false_answers_and_passes_the_correct_shops() {
    score(as_script("grade"), &VISIBLE_TO_BUYERS, &CORRECT);
}

#[test]
#[ignore = "extended"]
fn quickstart_judges_every_shop() {
    score(as_script("quickstart"), &[&VISIBLE_IN_ETCD[..], &VISIBLE_TO_BUYERS].concat(), &CORRECT);
}

#[test]
fn under_exec_a_blind_retry_is_a_duplicate_and_a_safe_one_is_not() {
    score(as_program, &VISIBLE_IN_ETCD[..1], &["safe-retry"]);
}

#[test]
#[ignore = "extended"]
fn under_exec_every_mistake_that_shows_in_etcd_gets_the_same_anomaly() {
    score(as_program, &VISIBLE_IN_ETCD, &CORRECT);
}
