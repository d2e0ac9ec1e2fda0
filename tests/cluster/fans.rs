//! Sales to fans on real clusters. What the fans did is counted from the history.

use std::collections::{BTreeMap, BTreeSet};

use itertools::Itertools as _;
use tempfile::TempDir;
use ticketcd_history::annotation::{OrderClosed, OrderOutcome, OrderPlaced};
use ticketcd_history::event::{Event, FaultEvent, FaultStage};
use ticketcd_history::fault::FaultEffect;
use ticketcd_history::reader::HistoryReader;
use ticketcd_history::run_dir::RunDir;
use ticketcd_history::{Nanos, OrderKey};
use ticketcd_shop::shop::purchase::Strategy;

use crate::support::manual::words;
use crate::support::{Output, Ticketcd, ticketcd};

const MILLISECOND: Nanos = 1_000_000;
/// One member that elects itself at once.
const QUICK: &str = "--members 1 --set cluster.election_timeout=100ms --set cluster.heartbeat_interval=10ms";
/// Other tests share the machine, and must not make these fans give up.
const PATIENT: &str = "--set load.fans.patience=60s --set load.timeout=20s";

struct Sale {
    output: Output,
    events: Vec<Event>,
    _directory: TempDir,
}

impl Sale {
    fn run(line: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let words = words(line);
        let command = ticketcd(&["run", "sale", "--seed", "1", "--out"]).arg(directory.path());
        let output = command.args(&words.iter().map(String::as_str).collect_vec()).run();
        let history = HistoryReader::open(&RunDir::new(directory.path()).history()).unwrap_or_else(|error| panic!("{error}\n{output}"));
        Self { output, events: history.map(Result::unwrap).collect(), _directory: directory }
    }

    fn placed(&self) -> Vec<&OrderPlaced> {
        self.events.iter().filter_map(|event| if let Event::OrderPlaced(placed) = event { Some(placed) } else { None }).collect()
    }

    fn closed(&self) -> BTreeMap<OrderKey, &OrderClosed> {
        let closed = self.events.iter().filter_map(|event| if let Event::OrderClosed(closed) = event { Some(closed) } else { None });
        closed.map(|closed| (closed.order, closed)).collect()
    }

    fn unanswered(&self) -> usize {
        self.closed().values().filter(|closed| matches!(closed.outcome, OrderOutcome::Unknown | OrderOutcome::Rejected { .. })).count()
    }

    /// What the orders ask for, whoever placed them.
    fn wishes(&self) -> Vec<String> {
        self.placed().iter().map(|order| format!("{} {:?}", order.event.to_text(), order.items)).sorted().collect()
    }
}

/// The unoptimised build can need longer for it than fans wait by default, so these wait longer. The tests are not about speed.
pub fn first_sale_of_the_readme() -> Ticketcd {
    let readme = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/README.md")).unwrap();
    let line = readme.lines().find(|line| line.starts_with("ticketcd run sale")).unwrap();
    ticketcd(&words(line).iter().skip(1).map(String::as_str).collect_vec()).set(&["load.fans.patience=60s"])
}

#[test]
fn each_fan_orders_once_on_schedule_and_the_fault_holds_nobody() {
    let sale = Sale::run(&format!("--fans 400 --over 4s --tickets 300 --fault 'kill leader at 50%' {PATIENT}"));
    sale.output.expect_code(0).expect_unwrapped("300 of 300 sold").expect_stderr("of 300 tickets to 400 fans within 4 s");
    sale.output.expect_stderr(" s  sold out");
    let placed = sale.placed();
    assert!(placed.len() == 400 && placed.iter().map(|order| &order.user).all_unique());
    let gaps = placed.iter().map(|order| order.due).sorted().tuple_windows().map(|(earlier, later)| later - earlier);
    assert!(gaps.into_iter().all(|gap| gap.abs_diff(10 * MILLISECOND) <= 1));
    assert_eq!(sale.unanswered(), 0);
    let reached = sale.events.iter().find_map(|event| match event {
        Event::Fault(FaultEvent { stage: FaultStage::Effect(FaultEffect::SaleReached { sold, held, .. }), .. }) => Some((*sold, *held)),
        _ => None,
    });
    assert!(matches!(reached, Some((150..300, 0))), "{reached:?}");
}

#[test]
fn the_default_crowd_sells_out_with_every_strategy() {
    for strategy in Strategy::names_with_defaults() {
        let sale = Sale::run(&format!("--tickets 20 --events 2 --strategy {strategy} {QUICK} {PATIENT}"));
        let placed = sale.placed();
        assert!(placed.len() > 20 && placed.iter().map(|order| &order.user).all_unique(), "{strategy}");
        // Some fans of `hold` never pay, and the unsafe strategies may sell any number.
        if !["naive", "naive-seats", "two-step", "hold"].contains(&strategy) {
            sale.output.expect_code(0).expect_unwrapped("20 of 20 sold");
            assert_eq!(sale.unanswered(), 0, "{strategy}");
        }
    }
}

#[test]
fn fans_try_again_after_errors_and_lost_responses_unless_they_may_not() {
    let faulty = "--fans 150 --over 3s --tickets 400 --events 4 --set \"fault=[{ at = '0s', inject.lose_responses = { target = 'all', for = '2s' } }]\"";
    for strategy in ["seats", "optimistic", "sharded", "quoted"] {
        let sale = Sale::run(&format!("{faulty} --strategy {strategy} {QUICK} {PATIENT}"));
        sale.output.expect_code(0);
        assert_eq!((sale.placed().len(), sale.unanswered()), (150, 0), "{strategy}");
    }
    let sale = Sale::run(&format!("{faulty} --set load.fans.retries=0 {QUICK} {PATIENT}"));
    assert!(sale.unanswered() > 0, "{}", sale.output);
}

#[test]
fn a_fan_who_has_left_sends_nothing_more() {
    let times = "--set load.fans.patience=1s --set load.timeout=300ms";
    let sale = Sale::run(&format!("--fans 100 --over 5s --tickets 500 --fault 'pause m1 at 1s for 2s' --members 1 {times}"));
    let left_at: BTreeMap<OrderKey, Nanos> = sale.placed().iter().map(|order| (order.order, order.due + 1_000 * MILLISECOND)).collect();
    let mut tried = BTreeSet::new();
    let mut resent = 0;
    for event in &sale.events {
        let Event::Invoke(invoke) = event else { continue };
        for order in invoke.orders.iter().filter(|order| !tried.insert(**order)) {
            // The decision to resend comes a moment before the request is recorded.
            assert!(invoke.sent < left_at[order] + 500 * MILLISECOND, "{invoke:?}");
            resent += 1;
        }
    }
    assert!(resent > 0 && sale.unanswered() > 0, "{}", sale.output);
}

#[test]
fn a_fan_may_try_other_tickets() {
    let line =
        format!("--fans 60 --over 1s --tickets 40 --events 2 --set dataset.ticket_types=2 --set load.quantity_max=1 {QUICK} {PATIENT}");
    let sale = Sale::run(&format!("{line} --set dataset.popularity.zipf=5 --set load.fans.other_choices=3"));
    sale.output.expect_code(0).expect_unwrapped("40 of 40 sold");
    let closed = sale.closed();
    for orders in sale.placed().into_iter().into_group_map_by(|order| order.order.buyer).values() {
        let (last, earlier) = orders.split_last().unwrap();
        assert!(orders.iter().map(|order| (&order.event, &order.items)).all_unique() && orders.iter().map(|order| order.due).all_equal());
        assert!(earlier.iter().all(|order| closed[&order.order].outcome == OrderOutcome::SoldOut));
        assert!(orders.len() == 4 || matches!(closed[&last.order].outcome, OrderOutcome::Sold { .. }), "{orders:?}");
    }
}

#[test]
fn drivers_serve_the_same_crowd() {
    let line =
        format!("--fans 101 --over 0s --tickets 500 --events 3 --set load.quantity_min=2 --set load.quantity_max=4 {QUICK} {PATIENT}");
    let [alone, divided] = ["", "--drivers 3"].map(|drivers| Sale::run(&format!("{line} {drivers}")));
    divided.output.expect_code(0);
    assert_eq!(alone.wishes(), divided.wishes());
    assert_eq!(divided.placed().iter().map(|order| &order.user).unique().count(), 101);
    assert_eq!(BTreeSet::from_iter(divided.placed().iter().map(|order| order.items[0].1)), BTreeSet::from([2, 3, 4]));
}

#[test]
fn a_purchase_script_serves_fans() {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/examples/buy.py");
    let sale = Sale::run(&format!(
        "--fans 40 --over 1s --tickets 20 --set \"load.strategy.command.run=['python3', '{script}']\" {QUICK} {PATIENT}"
    ));
    sale.output.expect_code(0).expect_unwrapped("20 of 20 sold");
    assert_eq!((sale.placed().len(), sale.unanswered()), (40, 0));
}

#[test]
fn a_script_that_crashes_is_not_hidden_by_a_second_try() {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/examples/buy.py");
    let directory = tempfile::tempdir().unwrap();
    let marker = directory.path().join("crashed");
    let wrapper = directory.path().join("crash-once.sh");
    std::fs::write(&wrapper, format!("mkdir {} && read -r order && exit 1\nexec python3 {script}\n", marker.display())).unwrap();
    let run = format!("--set \"load.strategy.command.run=['sh', '{}']\"", wrapper.display());
    let sale = Sale::run(&format!("--fans 40 --over 1s --tickets 20 {run} {QUICK} {PATIENT}"));
    sale.output.expect_unwrapped("1 order failed because of the script");
}

#[test]
fn a_total_gives_every_buyer_one_order_before_any_gets_a_second() {
    let sale = Sale::run("--buyers 200 --tickets 100 --total 200 --set load.quantity_max=1 --fault 'kill follower at 50%'");
    let buyers = sale.placed().iter().map(|order| order.order.buyer).sorted().collect_vec();
    assert!(buyers.into_iter().eq(0..200), "{}", sale.output);
}

mod alone {
    use super::*;
    use crate::support::read_json;

    #[test]
    fn the_first_sale_of_the_readme_has_thousands_of_transactions_in_flight_without_staging() {
        let out = tempfile::tempdir().unwrap();
        let output = first_sale_of_the_readme().arg("--out").arg(out.path()).run();
        output.expect_code(0).expect_unwrapped("5,000 of 5,000 sold");
        let mut in_flight = BTreeSet::new();
        let mut is_fault_active = false;
        let mut peak = 0;
        for event in HistoryReader::open(&RunDir::new(out.path()).history()).unwrap() {
            match event.unwrap() {
                Event::Invoke(invoke) if !invoke.orders.is_empty() => drop(in_flight.insert(invoke.id)),
                Event::Return(returned) => drop(in_flight.remove(&returned.id)),
                Event::Fault(FaultEvent { stage: FaultStage::Injected { .. }, .. }) => is_fault_active = true,
                Event::Fault(FaultEvent { stage: FaultStage::Healed { .. }, .. }) => is_fault_active = false,
                _ if is_fault_active => peak = peak.max(in_flight.len()),
                _ => {}
            }
        }
        assert!(peak >= 2_000, "{peak}\n{output}");
        assert_eq!(read_json(&out.path().join("result.json"))["is_staged"], false);
    }
}
