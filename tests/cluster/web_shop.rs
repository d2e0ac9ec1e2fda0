//! Buyers at a web shop: the example, and `tests/scripts/web_shop.py` with its quirks.

use std::fs;
use std::io::ErrorKind;
use std::net::TcpListener;

use nix::sys::resource::{UsageWho, getrusage};
use serde_json::Value;
use tempfile::TempDir;

use crate::support::{Output, find_check, read_json, ticketcd};

const SCENARIO: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/scripts/web_shop.toml");
const SHOP: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/scripts/web_shop.py");
const EXAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/examples/web-shop/shop.py");
const SECRET: &str = "s3same&co";

struct Sale {
    directory: TempDir,
    output: Output,
}

impl Sale {
    fn run(scenario: &str, settings: &[&str], command: &[&str]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let exec = ticketcd(&["exec", scenario, "--seed", "1", "--out", "run"]).set(settings).arg("--").args(command);
        Self { output: exec.env("SHOP_SECRET", SECRET).current_dir(directory.path()).run(), directory }
    }

    fn at(quirk: &str, settings: &[&str]) -> Self {
        Self::run(SCENARIO, settings, &["python3", SHOP, quirk, "61"])
    }

    fn json(&self, file: &str) -> Value {
        read_json(&self.directory.path().join(file))
    }

    fn expect_anomaly(&self, check: &str, kind: &str) {
        self.output.expect_code(1).expect_stdout("What to do");
        let result = self.json("run/result.json");
        let mut found = find_check(&result, check)["anomalies"].as_array().unwrap().iter();
        assert!(found.any(|group| group["kind"] == kind), "no {kind}:\n{}", self.output.stdout);
    }
}

#[test]
fn the_example_passes_and_its_broken_mode_oversells_by_a_lost_update() {
    let command = ["python3", EXAMPLE, "--port", "{port}", "--etcd", "{endpoints}"];
    Sale::run("exec-web", &[], &command).output.expect_code(0).expect_unwrapped("no order was lost or duplicated, and revenue adds up");
    let broken = Sale::run("exec-web", &[], &[&command[..], &["--broken"]].concat());
    broken.expect_anomaly("oversell", "oversold");
    broken.output.expect_stdout("overwrites revision");
}

#[test]
fn buyers_repeat_their_orders_and_the_figures_are_the_shops_own() {
    let sale = Sale::at("stumbles", &[]);
    sale.output.expect_code(0).expect_stdout("61 of 61 sold").expect_stdout("152.50 (stock counters, purchase records and receipts agree)");
    let seen = sale.json("seen.json");
    assert!(seen["sold"] == 61 && seen["repeated"].as_u64() > Some(5), "{seen}");
    assert_eq!(sale.json("run/result.json")["load"]["unknown"], 0);

    let run = sale.directory.path().join("run");
    ticketcd(&["report", ".", "--orders-csv", "orders.csv"]).current_dir(&run).run().expect_code(0);
    let rows = csv::Reader::from_path(run.join("orders.csv")).unwrap().into_records();
    assert_eq!(rows.map(|row| row.unwrap()[5].parse::<f64>().unwrap()).sum::<f64>(), 152.5);

    let events = ticketcd_history::reader::HistoryReader::open(&run.join("history.zst")).unwrap();
    let files = ["instances/i1.log", "scenario.toml", "run.json", "result.json", "report.html"];
    let mut recorded = files.map(|file| fs::read_to_string(run.join(file)).unwrap()).concat();
    recorded.extend(events.map(|event| event.unwrap().to_json().unwrap()));
    assert!(recorded.contains("POST /login") && !recorded.contains("s3same") && !recorded.contains("c00kie"));
}

#[test]
fn each_mistake_gets_its_anomaly() {
    for (quirk, check, kind) in [
        ("has-no-floor", "oversell", "oversold"),
        ("says-sold-out", "answers", "false_sold_out"),
        ("gives-away", "answers", "wrong_amount"),
        ("forgets", "ledger", "lost_order"),
        ("ignores-key", "ledger", "duplicate_order"),
    ] {
        Sale::at(quirk, &["shop.orders.request.route=GET /orders?from={offset}&limit=999", "load.buyers=1"]).expect_anomaly(check, kind);
    }
}

#[test]
fn a_server_that_hangs_up_after_each_response_loses_no_request() {
    let sale = Sale::at("hangs-up", &[]);
    sale.output.expect_code(0).expect_stdout("61 of 61 sold");
    assert_eq!(sale.json("run/result.json")["load"]["unknown"], 0);
}

#[test]
fn a_buyer_logs_in_again_after_a_redirect_to_the_login_page() {
    let sale = Sale::at("expires-sessions", &["load.buyers=1", "shop.buy.refused=[{ text = 'Please log in' }]"]);
    sale.output.expect_code(0);
    let seen = sale.json("seen.json");
    assert!(seen["sold"] == 61 && seen["logins"].as_u64() > Some(10), "{seen}");
}

#[test]
fn a_shop_with_our_keys_must_store_what_it_confirms() {
    let run = |quirk| Sale::at(quirk, &["program.sells=true", "load.buyers=1"]);
    run("stores").output.expect_code(0).expect_stdout("61 of 61 sold");
    run("stores-some").expect_anomaly("ledger", "lost_order");
    run("none").output.expect_code(2);
}

#[test]
fn a_first_page_and_unclear_answers_neither_accuse_nor_pass() {
    let capped = Sale::at("none", &["shop.orders.request.route=GET /orders?limit=20", "shop.orders.complete=true"]);
    capped.output.expect_code(2).expect_unwrapped("exactly 20 entries");
    Sale::at("mumbles", &["load.total=20"])
        .output
        .expect_code(2)
        .expect_unwrapped("no rule in [shop.buy] matches the response (status 500)");
}

#[test]
fn the_trial_order_shows_what_does_not_fit_and_no_redirect_leaves_the_shop() {
    let elsewhere = TcpListener::bind("127.0.0.1:0").unwrap();
    let receipts = format!("RECEIPTS=http://{}", elsewhere.local_addr().unwrap());
    let sale = Sale::run(SCENARIO, &[], &["env", &receipts, "python3", SHOP, "none", "61"]);
    sale.output.expect_code(4).expect_stderr("> POST /buy").expect_stderr("< 303 See Other");
    assert_eq!(sale.json("seen.json")["sold"], 1);
    elsewhere.set_nonblocking(true).unwrap();
    assert_eq!(elsewhere.accept().unwrap_err().kind(), ErrorKind::WouldBlock);

    Sale::at("rambles", &[]).output.expect_code(4).expect_unwrapped("larger than 256 KiB");
    Sale::at("none", &["dataset.stock=50"]).output.expect_code(4).expect_unwrapped("has 61 tickets where the dataset has 50");
}

#[test]
fn a_wrong_description_is_refused_before_anything_starts() {
    for (setting, message) in [
        ("shop.buy.request.route=POST http://shop.invalid/buy", "not a method and a path"),
        ("shop.buy.request.route=POST /buy/{evnet}", "{evnet} has no value"),
        ("shop.buy.request.route=POST /buy/{env.TICKETCD_NO_SUCH_VARIABLE}", "not set"),
        ("shop.login.request.form={ password = 'hunter2' }", "looks like a credential"),
        ("shop.buy.refused=[{ status = 409 }]", "`sold_out` has the same rule"),
        ("dataset.events=2", "shop.buy.request has no {event}"),
    ] {
        let sale = Sale::at("none", &[setting]);
        sale.output.expect_code(64).expect_unwrapped(message);
        assert!(!sale.directory.path().join("run").exists());
    }
}

mod alone {
    use super::*;

    #[test]
    fn three_thousand_orders_are_at_the_shop_when_a_fault_begins() {
        let settings = [
            "dataset.stock=1000000",
            "load={ buyers = 3000, warm_up = '0s', duration = '10s', timeout = '30s' }",
            "fault=[{ at = '6s', inject.kill = { target = 'leader', restart_after = '1s' } }]",
            "shop.orders.request.route=GET /orders?from={offset}&limit=5000",
        ];
        let sale = Sale::run(SCENARIO, &settings, &["python3", SHOP, "waits-for-fault", "1000000"]);
        sale.output.expect_code(0);
        assert_eq!(sale.json("seen.json")["at_fault"], 3_000);
        assert_eq!(sale.json("run/result.json")["faults"][0]["in_flight"]["orders"], 3_000);
        let peak_mib = getrusage(UsageWho::RUSAGE_CHILDREN).unwrap().max_rss() >> 10;
        assert!(peak_mib < 512, "{peak_mib} MiB");
    }
}
