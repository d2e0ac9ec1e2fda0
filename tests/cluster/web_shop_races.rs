//! What a crowd hides in a web shop, and the races that it does not create by itself. The shop is `tests/scripts/crowd_shop.py`.

use std::fs;

use serde_json::Value;
use tempfile::TempDir;

use crate::support::{Output, Until, find_check, read_json, ticketcd};

const SHOP: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/scripts/crowd_shop.py");
const SCENARIO: &str = r#"
name = "crowd"
cluster.members = 1
dataset = { events = 1, ticket_types = 1, stock = 1, price = 10 }
load = { buyers = 16, duration = "3m", total = 80, timeout = "30s" }

[shop.buy]
request = { route = "POST /buy", json = { user = "{user}", key = "{order}" } }
sold = [{ status = 200 }]
sold_out = [{ status = 410 }]
refused = [{ status = 403 }]
"#;
const NO_LIMIT: u32 = 999;

struct Sale {
    directory: TempDir,
    output: Output,
}

impl Sale {
    fn run(quirk: &str, stock: u32, limit: u32, settings: &[&str]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("crowd.toml"), SCENARIO).unwrap();
        let stock = stock.to_string();
        let exec = ticketcd(&["exec", "crowd.toml", "--seed", "1", "--out", "run", "--stock", &stock]).set(settings);
        let output = exec.args(&["--", "python3", SHOP, quirk, &stock, &limit.to_string()]).current_dir(directory.path()).run();
        Self { directory, output }
    }

    fn result(&self) -> Value {
        read_json(&self.directory.path().join("run/result.json"))
    }

    fn expect_anomaly(&self, check: &str, kind: &str) {
        self.output.expect_code(1);
        let result = self.result();
        let mut found = find_check(&result, check)["anomalies"].as_array().unwrap().iter();
        assert!(found.any(|group| group["kind"] == kind), "no {kind}:\n{}", self.output.stdout);
    }

    fn exported_revenue(&self) -> f64 {
        ticketcd(&["report", "run", "--orders-csv", "orders.csv"]).current_dir(self.directory.path()).run();
        let rows = csv::Reader::from_path(self.directory.path().join("orders.csv")).unwrap().into_records();
        rows.filter_map(|row| row.unwrap()[5].parse::<f64>().ok()).sum()
    }
}

#[test]
fn a_lone_order_after_the_load_proves_a_false_sell_out() {
    let broken = Sale::run("stops-early", 20, NO_LIMIT, &[]);
    broken.expect_anomaly("answers", "false_sold_out");
    assert_eq!(broken.result()["load"]["offered"], 80, "the lone order is not part of the load");
}

#[test]
fn a_lone_order_also_proves_it_of_a_script_that_reserves() {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/scripts/keeps_the_last_ticket.py");
    let directory = tempfile::tempdir().unwrap();
    let scenario = format!(
        "name = 'script'\ncluster.members = 1\ndataset = {{ events = 1, ticket_types = 1, stock = 3 }}\n\
         load = {{ buyers = 4, quantity_max = 1, strategy.command = {{ run = ['python3', '{script}'], timeout = '30s', reserves_for = '2s' }} }}"
    );
    fs::write(directory.path().join("script.toml"), scenario).unwrap();
    let output = ticketcd(&["run", "script.toml", "--out", "run"]).until(Until::Operations(20)).current_dir(directory.path()).run();
    Sale { directory, output }.expect_anomaly("answers", "false_sold_out");
}

#[test]
fn a_limit_per_user_is_raced() {
    let settings = ["shop.limit_per_user=1"];
    // There are too few tickets for a race before the load.
    Sale::run("checks-early", 3, 1, &settings).expect_anomaly("answers", "limit_exceeded");
    let correct = Sale::run("none", 40, 1, &settings);
    assert!(!correct.output.expect_code(0).expect_stdout("16 of 40 sold").unwrapped().contains("per user"), "{}", correct.output);
}

#[test]
fn fans_sell_out_a_shop_with_a_limit_per_user() {
    let settings = ["shop.limit_per_user=1", "load.fans={ count = 60, over = '1s', patience = '60s' }"];
    let sale = Sale::run("none", 30, 1, &settings);
    sale.output.expect_code(0).expect_stdout("30 of 30 sold");
    let outcomes = &sale.result()["load"]["order_outcomes"];
    // The trial order and the race at the limit have taken a ticket each.
    assert_eq!((&outcomes["sold"], &outcomes["sold_out"], &outcomes["declined"]), (&28.into(), &32.into(), &0.into()));
    Sale::run("checks-early", 30, 1, &settings).expect_anomaly("answers", "limit_exceeded");
}

#[test]
fn a_limit_that_the_load_cannot_race_is_raced_before_it_or_does_not_pass() {
    let alone = |stock| Sale::run("checks-early", stock, 3, &["load.buyers=1", "load.total=1", "shop.limit_per_user=3"]);
    alone(40).expect_anomaly("answers", "limit_exceeded");
    alone(5).output.expect_code(2).expect_unwrapped("shop.limit_per_user was not tested");
}

#[test]
fn the_buyers_race_for_the_only_ticket() {
    Sale::run("checks-early", 1, NO_LIMIT, &["load.total=16"]).expect_anomaly("oversell", "oversold");
    Sale::run("none", 1, NO_LIMIT, &["load.total=16"]).output.expect_code(0).expect_stdout("1 of 1 sold");
}

#[test]
fn without_a_trial_order_a_wrong_description_still_accuses_nobody() {
    let list = "shop.orders={ request.route = 'GET /orders', each.json = '', user.json = 'key', complete = true }";
    Sale::run("none", 1, NO_LIMIT, &["load.total=16", list]).output.expect_code(2).expect_unwrapped("`user` is not the {user}");
}

#[test]
fn a_queue_that_is_to_sell_out_passes_only_if_it_does_and_its_export_has_what_it_sold() {
    let run = |quirk, field: &str| {
        let list = format!("shop.orders={{ request.route = 'GET /orders', each.json = '', {field}.json = '{field}', complete = true }}");
        Sale::run(quirk, 21, NO_LIMIT, &["shop.buy.accepted=[{ status = 202 }]", "load.ends_sold_out=true", &list])
    };
    let stalled = run("queue-stalls", "key");
    stalled.output.expect_code(2).expect_unwrapped("did not sell out: it ended with 16 of 21 tickets sold");
    assert_eq!(stalled.exported_revenue(), 160.0);
    let correct = run("queue", "user");
    correct.output.expect_code(0);
    assert_eq!(correct.exported_revenue(), 210.0);
}
