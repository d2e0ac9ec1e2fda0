//! Generated sales to fans. Every figure that the summary prints about the crowd is counted again from the exported orders, without any
//! of ticketcd's code. `TICKETCD_TEST_SEEDS=1..51` chooses the seeds of the extended test.

use std::collections::BTreeMap;

use itertools::Itertools as _;
use ticketcd_base::settings::generator::Generator;
use ticketcd_base::settings::streams::stream;

use crate::guest::chosen_seeds;
use crate::support::manual::words;
use crate::support::orders::{Row, number};
use crate::support::ticketcd;

const ROWS: [&str; 4] = ["got tickets", "sold out", "refused", "gave up"];

struct Wish {
    line: String,
    fans: usize,
    bound_ms: u32,
}

fn generate(seed: u64) -> Wish {
    let mut random = stream(seed, "fans", 0);
    let mut values = Generator::new(&mut random);
    let fans = values.magnitude(20, 600);
    let tickets = values.magnitude(10, 600);
    let bound_ms = values.pick(&[5, 100, 1_000]);
    let over_seconds = values.number(0..=3);
    let mut flags = vec![
        format!("--fans {fans} --tickets {tickets} --over {over_seconds}s --set load.wait_bound={bound_ms}ms"),
        format!("--strategy {}", values.pick(&["seats", "seats", "optimistic", "batched", "sharded", "hold", "fenced-lock"])),
        format!("--set load.timeout={}ms --set load.fans.patience={}ms", values.pick(&[400, 1_500]), values.pick(&[300, 1_000, 3_000])),
        format!("--set load.quantity_max={} --set cluster.election_timeout=500ms", values.number(1..=4)),
    ];
    if values.percent(40) {
        flags.push(format!("--events 2 --set load.fans.other_choices={}", values.number(0..=1)));
    }
    if values.percent(20) {
        flags.push("--drivers 2".to_owned());
    }
    if values.percent(75) {
        let fault = values.pick(&["kill leader", "pause leader", "partition leader", "pause all"]);
        // By the clock, because impatient fans on a busy machine may never buy a given share, and the run would then be invalid.
        // By this time, a tenth of the fans who can get a ticket have arrived.
        let at_ms = over_seconds * 100 * tickets.min(fans) / fans;
        flags.push(format!("--fault '{fault} at {at_ms}ms for 700ms'"));
    }
    Wish { line: format!("run sale --seed {seed} {}", flags.join(" ")), fans: fans as usize, bound_ms }
}

/// The cells of the summary's line that begins with this label.
fn cells<'summary>(summary: &'summary str, label: &str) -> Option<Vec<&'summary str>> {
    let rest = summary.lines().find_map(|line| line.trim_start().strip_prefix(label)?.strip_prefix("  "))?;
    Some(rest.split("  ").map(str::trim).filter(|cell| !cell.is_empty()).collect())
}

fn count(cell: &str) -> usize {
    cell.replace(',', "").parse().unwrap_or_else(|_| panic!("{cell:?} is not a count"))
}

/// Whether a printed time, such as `~1.2 s`, is this many milliseconds within its rounding and the histogram's precision.
fn is_printed_as(cell: &str, milliseconds: f64) -> bool {
    let (digits, unit) = cell.trim_start_matches(['~', '≥']).split_once(' ').unwrap();
    let unit_ms = BTreeMap::from([("µs", 0.001), ("ms", 1.0), ("s", 1_000.0)])[unit];
    let last_digit = 0.1_f64.powi(digits.split_once('.').map_or(0, |(_, fraction)| fraction.len() as i32));
    (digits.parse::<f64>().unwrap() * unit_ms - milliseconds).abs() <= last_digit * unit_ms / 2.0 + milliseconds * 0.002 + 0.001
}

/// The number before these words in the summary, or 0 if it lacks them.
fn count_before(summary: &str, phrases: [&str; 2]) -> usize {
    let before = phrases.iter().find_map(|phrase| summary.split_once(phrase));
    before.map_or(0, |(before, _)| count(before.split_whitespace().last().unwrap()))
}

fn expect_recount(seed: u64) {
    let Wish { line, fans, bound_ms } = generate(seed);
    let directory = tempfile::tempdir().unwrap();
    let run = |line: &str| {
        ticketcd(&words(line).iter().map(String::as_str).collect_vec()).env("COLUMNS", "300").current_dir(directory.path()).run()
    };
    let output = run(&format!("{line} --out run"));
    // An impatient crowd may test too little for a pass, but stock etcd must never be accused.
    assert!(matches!(output.code, Some(0 | 2)), "{output}");
    run("report run --orders-csv orders.csv");
    let orders: Vec<Row> = csv::Reader::from_path(directory.path().join("orders.csv")).unwrap().deserialize().try_collect().unwrap();
    let last_orders = orders.iter().filter(|order| !order["fate"].is_empty()).collect_vec();
    assert!(last_orders.len() == fans && last_orders.iter().map(|order| &order["user"]).all_unique(), "{output}");

    let summary = &output.stdout;
    let mut printed_fans = 0;
    for label in ROWS {
        let own = last_orders.iter().filter(|order| order["fate"] == label.replace(' ', "_"));
        let waits = own.map(|order| order["wait_ms"].parse::<f64>().unwrap()).sorted_by(f64::total_cmp).collect_vec();
        let Some(printed) = cells(summary, label) else {
            assert!(waits.is_empty(), "no row for {label}\n{output}");
            continue;
        };
        printed_fans += count(printed[0]);
        assert_eq!(count(printed[0]), waits.len(), "{label}\n{output}");
        for (cell, percent) in [(printed[1], 50), (printed[2], 99)].into_iter().filter(|_| !waits.is_empty()) {
            let wait = waits[(waits.len() * percent).div_ceil(100) - 1];
            assert!(is_printed_as(cell, wait), "p{percent} of {label} is {wait} ms\n{output}");
        }
        // The export rounds the waits to microseconds.
        let over = |slack: f64| waits.iter().filter(|wait| **wait > f64::from(bound_ms) + slack).count();
        assert!((over(0.001)..=over(-0.001)).contains(&count(printed[3])), "{} of {label} waited too long\n{output}", over(0.0));
    }
    assert_eq!(printed_fans, fans, "{output}");

    let marked = |column: &str| last_orders.iter().filter(|order| order[column] == "true").count();
    assert_eq!(count_before(summary, [" fans were overtaken", " fan was overtaken"]), marked("overtaken"), "{output}");
    assert_eq!(count_before(summary, [" fans were charged", " fan was charged"]), marked("charged_after_leaving"), "{output}");
    let charged = last_orders.iter().filter(|order| order["fate"] == "gave_up" && number(&order["tickets"]) > 0);
    assert_eq!(charged.count(), marked("charged_after_leaving"), "{output}");
    let sold: i64 = orders.iter().map(|order| number(&order["tickets"])).sum();
    assert_eq!(count(cells(summary, "Tickets").unwrap()[0].split(' ').next().unwrap()), sold as usize, "{output}");
    if let Some(revenue) = cells(summary, "Revenue") {
        let printed = number(&revenue[0].split(' ').next().unwrap().replace(',', ""));
        assert_eq!(printed, orders.iter().map(|order| number(&order["amount"])).sum::<i64>(), "{output}");
    }
}

#[test]
fn a_few_crowds_add_up() {
    (1..=3).for_each(expect_recount);
}

#[test]
#[ignore = "extended"]
fn many_crowds_add_up() {
    chosen_seeds().for_each(expect_recount);
}
