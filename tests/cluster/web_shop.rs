//! Buyers at a web shop: the example, and `tests/scripts/web_shop.py` with its quirks.

use std::fs;
use std::io::ErrorKind;
use std::net::TcpListener;

use nix::sys::resource::{UsageWho, getrusage};
use serde_json::Value;
use tempfile::TempDir;

use crate::support::{Output, Until, find_check, read_json, ticketcd};

const SCENARIO: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/scripts/web_shop.toml");
const SHOP: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/scripts/web_shop.py");
const EXAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/examples/web-shop/shop.py");
const SECRET: &str = "s3same&co";

struct WebShopRun {
    directory: TempDir,
    output: Output,
}

impl WebShopRun {
    fn run(scenario: &str, settings: &[&str], command: &[&str]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let exec = ticketcd(&["exec", scenario, "--seed", "1", "--out", "run"]).set(settings).arg("--").args(command);
        Self { output: exec.env("SHOP_SECRET", SECRET).current_dir(directory.path()).run(), directory }
    }

    /// Runs `SCENARIO` with another end of the load, which overrides the settings.
    fn run_until(end: Until<'_>, settings: &[&str], command: &[&str]) -> Self {
        let end = end.settings();
        let end: Vec<&str> = end.iter().map(String::as_str).collect();
        Self::run(SCENARIO, &[settings, &end].concat(), command)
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
    let correct = WebShopRun::run("exec-web", &[], &command);
    correct.output.expect_code(0).expect_unwrapped("no order was lost or duplicated, and revenue adds up");
    correct.output.expect_unwrapped("did not cover seat numbers, limits per user, cancellations or order lookups");
    assert!(crate::support::undisturbed_lines(&correct.output.stdout) <= 24 && correct.output.runs == 1, "{}", correct.output);
    // Half of the buyers waited for the stalled instance.
    let slowest = correct.json("run/result.json")["latency"][0]["max_ms"].as_f64();
    assert!(slowest > Some(3_500.0), "{slowest:?}");
    let broken = WebShopRun::run("exec-web", &[], &[&command[..], &["--broken"]].concat());
    broken.expect_anomaly("oversell", "oversold");
    broken.output.expect_stdout("overwrites revision").expect_unwrapped("Write the stock only if its mod_revision is unchanged");
    assert!(!broken.output.stdout.contains("Bottleneck") && !broken.output.stdout.contains("Caveat"), "{}", broken.output);
}

#[test]
fn buyers_repeat_their_orders_and_the_figures_are_the_shops_own() {
    let sale = WebShopRun::at("stumbles", &[]);
    sale.output.expect_code(0).expect_stdout("61 of 61 sold").expect_stdout("152.50 (stock counters, purchase records and receipts agree)");
    let seen = sale.json("seen.json");
    assert!(seen["sold"] == 61 && seen["repeated"].as_u64() > Some(5), "{seen}");
    assert_eq!(sale.json("run/result.json")["load"]["unknown"], 0);

    let run = sale.directory.path().join("run");
    ticketcd(&["report", ".", "--orders-csv", "orders.csv"]).current_dir(&run).run().expect_code(0);
    let rows = csv::Reader::from_path(run.join("orders.csv")).unwrap().into_records();
    let sold: Vec<_> = rows.map(Result::unwrap).filter(|row| &row[6] == "sold").collect();
    assert_eq!(sold.iter().map(|row| row[5].parse::<f64>().unwrap()).sum::<f64>(), 152.5);
    assert!(sold.iter().all(|row| seen[format!("key {}", row[20].trim_start_matches('\''))] == row[4].parse::<u64>().unwrap()), "{seen}");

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
        WebShopRun::at(quirk, &["shop.orders.request.route=GET /orders?from={offset}&limit=999", "load.buyers=1"])
            .expect_anomaly(check, kind);
    }
}

#[test]
fn an_accepted_order_is_settled_from_the_list() {
    let sale = WebShopRun::at("queues", &["shop.buy.accepted=[{ status = 202 }]"]);
    let listed = format!("the shop lists {} of 121 accepted orders", sale.json("seen.json")["orders"]);
    sale.output.expect_code(0).expect_stdout("61 of 61 sold").expect_unwrapped("accepted 120 ").expect_unwrapped(&listed);
    assert!(!sale.output.unwrapped().contains("no order was lost"), "{}", sale.output);
    WebShopRun::at("queues-blindly", &["shop.buy.accepted=[{ status = 202 }]"]).expect_anomaly("oversell", "oversold");
}

#[test]
fn a_seat_that_is_sold_twice_is_found_in_the_confirmations_and_in_the_list() {
    let seats = [r"shop.buy.seats={ pattern = 'A\d+' }", "shop.orders.seats={ json = '2' }"];
    let correct = WebShopRun::at("none", &seats);
    assert!(!correct.output.expect_code(0).unwrapped().contains("seat numbers"), "{}", correct.output);
    WebShopRun::at("reuses-seats", &seats[1..]).expect_anomaly("oversell", "seat_sold_twice");
    let broken = WebShopRun::at("reuses-seats", &seats[..1]);
    broken.expect_anomaly("answers", "seat_confirmed_twice");
    let text = broken.output.unwrapped();
    let key = text.split_once(" was confirmed with seat A").unwrap().0.rsplit(' ').next().unwrap();
    assert!(broken.json("seen.json")[format!("key {key}")].is_number(), "the shop never received {key}");
}

#[test]
fn a_limit_for_each_user_is_checked() {
    let limited = ["shop.limit_per_user=9", "shop.buy.request.form.user={user}", "shop.buy.refused=[{ status = 403 }]"];
    let correct = WebShopRun::at("limits", &limited);
    assert!(!correct.output.expect_code(0).unwrapped().contains("per user"), "{}", correct.output);
    WebShopRun::at("none", &limited).expect_anomaly("answers", "limit_exceeded");
    let guests = WebShopRun::at("none", &[limited[0], "shop.login.request.form={ name = 'guest' }"]);
    guests.output.expect_code(64).expect_unwrapped("no request names the user");
}

#[test]
#[ignore = "extended"]
fn a_stock_page_that_lost_its_watch_is_not_blamed_on_the_purchase() {
    let settings = [
        "dataset.stock=100000",
        "load={ buyers = 2, warm_up = '0s', timeout = '30s', arrivals.closed.think = '20ms' }",
        "shop.orders.complete=true",
    ];
    let run = |end, faults| WebShopRun::run_until(end, &[&settings[..], &[faults]].concat(), &["python3", SHOP, "caches", "100000"]);
    run(Until::Operations(200), "fault=[]").output.expect_code(0);
    let broken_watches = "fault=[{ at = '1s', inject.break_watches = { target = 'all', for = '200ms' } }]";
    let stale = run(Until::FaultsAreOver { operations: 200 }, broken_watches);
    stale.expect_anomaly("conservation", "surplus_tickets");
    assert!(!stale.output.expect_unwrapped("after its watch broke").unwrapped().contains("Revenue is off"), "{}", stale.output);
}

#[test]
fn a_list_may_end_with_no_content_or_with_not_found() {
    for status in [204, 404] {
        let route = format!("shop.orders.request.route=GET /orders?from={{offset}}&end={status}");
        WebShopRun::at("forgets", &[&route, "load.buyers=1"]).expect_anomaly("ledger", "lost_order");
    }
}

#[test]
fn a_list_that_ends_before_its_own_total_accuses_nobody() {
    let route = "shop.orders.request.route=GET /orders?from={offset}&end=404&depth=14";
    let sale = WebShopRun::at("none", &[route, "shop.orders.each={ json = 'orders' }", "load.buyers=1"]);
    sale.output.expect_code(2);
}

#[test]
fn a_server_that_hangs_up_after_each_response_loses_no_request() {
    let sale = WebShopRun::at("hangs-up", &[]);
    sale.output.expect_code(0).expect_stdout("61 of 61 sold");
    assert_eq!(sale.json("run/result.json")["load"]["unknown"], 0);
}

#[test]
fn a_buyer_logs_in_again_after_a_redirect_to_the_login_page() {
    let sale = WebShopRun::at("expires-sessions", &["load.buyers=1", "shop.buy.refused=[{ text = 'Please log in' }]"]);
    sale.output.expect_code(0);
    let seen = sale.json("seen.json");
    assert!(seen["sold"] == 61 && seen["logins"].as_u64() > Some(10), "{seen}");
}

#[test]
#[ignore = "extended"]
fn a_shop_with_our_keys_must_store_what_it_confirms() {
    let run = |quirk| WebShopRun::at(quirk, &["program.sells=true", "load.buyers=1"]);
    run("stores").output.expect_code(0).expect_stdout("61 of 61 sold");
    run("stores-some").expect_anomaly("ledger", "lost_order");
    run("none").output.expect_code(2);
}

#[test]
fn a_first_page_and_unclear_answers_neither_accuse_nor_pass() {
    let capped = WebShopRun::at("none", &["shop.orders.request.route=GET /orders?limit=20", "shop.orders.complete=true"]);
    capped.output.expect_code(2).expect_unwrapped("exactly 20 entries");
    WebShopRun::at("mumbles", &["load.total=20"])
        .output
        .expect_code(2)
        .expect_unwrapped("no rule in [shop.buy] matches the response (status 500)");
}

#[test]
fn the_trial_order_shows_what_does_not_fit_and_no_redirect_leaves_the_shop() {
    let elsewhere = TcpListener::bind("127.0.0.1:0").unwrap();
    let receipts = format!("RECEIPTS=http://{}", elsewhere.local_addr().unwrap());
    let sale = WebShopRun::run(SCENARIO, &[], &["env", &receipts, "python3", SHOP, "none", "61"]);
    sale.output.expect_code(4).expect_stderr("> POST /buy").expect_stderr("< 303 See Other");
    assert_eq!(sale.json("seen.json")["sold"], 1);
    elsewhere.set_nonblocking(true).unwrap();
    assert_eq!(elsewhere.accept().unwrap_err().kind(), ErrorKind::WouldBlock);

    WebShopRun::at("rambles", &[]).output.expect_code(4).expect_unwrapped("larger than 256 KiB");
    WebShopRun::at("none", &["dataset.stock=50"]).output.expect_code(4).expect_unwrapped("has 61 tickets where the dataset has 50");
}

#[test]
fn a_wrong_description_is_refused_before_anything_starts() {
    for (setting, message) in [
        ("shop.buy.request.route=POST http://shop.invalid/buy", "not a method and a path"),
        ("shop.buy.request.route=POST /buy/{evnet}", "{evnet} has no value"),
        ("shop.buy.request.route=POST /buy/{env.TICKETCD_NO_SUCH_VARIABLE}", "not set"),
        ("shop.login.request.form={ password = 'hunter2' }", "looks like a credential"),
        ("shop.buy.refused=[{ status = 409 }]", "`sold_out` has the same rule"),
        ("shop.limit_per_user=0", "must be between 1 and"),
        ("dataset.events=2", "shop.buy.request has no {event}"),
    ] {
        let sale = WebShopRun::at("none", &[setting]);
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
            "load={ buyers = 3000, warm_up = '0s', timeout = '30s' }",
            "fault=[{ at = '6s', inject.kill = { target = 'leader', restart_after = '1s' } }]",
            "shop.orders.request.route=GET /orders?from={offset}&limit=5000",
        ];
        let end = Until::FaultsAreOver { operations: 3_000 };
        let sale = WebShopRun::run_until(end, &settings, &["python3", SHOP, "waits-for-fault", "1000000"]);
        sale.output.expect_code(0);
        assert_eq!(sale.json("seen.json")["at_fault"], 3_000);
        assert_eq!(sale.json("run/result.json")["faults"][0]["in_flight"]["orders"], 3_000);
        let peak_mib = getrusage(UsageWho::RUSAGE_CHILDREN).unwrap().max_rss() >> 10;
        assert!(peak_mib < 512, "{peak_mib} MiB");
    }
}
