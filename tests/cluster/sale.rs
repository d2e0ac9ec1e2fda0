//! Faults that wait for the sale, and what a run says about the sale that it tested. The figures are counted from the history.

use std::collections::BTreeMap;
use std::path::Path;

use ticketcd_history::event::{Event, FaultEvent, FaultStage};
use ticketcd_history::reader::HistoryReader;
use ticketcd_history::run_dir::RunDir;
use ticketcd_history::watch::{WatchBatch, WatchBody};
use ticketcd_model::records::{Ticket, parse};

use crate::support::{Output, ticketcd};

fn run(arguments: &str, out: &Path) -> Output {
    ticketcd(&["run", "--seed", "1", "--out"]).arg(out).args(&arguments.split_whitespace().collect::<Vec<_>>()).run()
}

/// The open orders and the tickets left when each fault began, and the tickets left in the end. The shop has one ticket type.
fn at_faults(run: &Path) -> (Vec<(usize, i64)>, i64) {
    let (mut orders, mut stock, mut faults) = (BTreeMap::new(), BTreeMap::new(), Vec::new());
    for event in HistoryReader::open(&RunDir::new(run).history()).unwrap() {
        match event.unwrap() {
            Event::OrderPlaced(placed) => drop(orders.insert(placed.order, placed.sent..u64::MAX)),
            Event::OrderClosed(closed) => orders.get_mut(&closed.order).unwrap().end = closed.done,
            Event::Fault(FaultEvent { at, stage: FaultStage::Injected { .. }, .. }) => faults.push(at),
            Event::WatchBatch(WatchBatch { at, body: WatchBody::Events(events), .. }) => {
                for event in events {
                    if let Ok(ticket) = parse::<Ticket>(event.kv.value.as_bytes()) {
                        stock.entry(event.kv.mod_revision).or_insert((at, ticket.current_quantity));
                    }
                }
            }
            _ => {}
        }
    }
    let left = |when| stock.values().rfind(|(at, _)| *at <= when).unwrap().1;
    (faults.into_iter().map(|at| (orders.values().filter(|open| open.contains(&at)).count(), left(at))).collect(), left(u64::MAX))
}

#[test]
fn the_concert_sells_out_and_every_fault_meets_thousands_of_orders() {
    let out = tempfile::tempdir().unwrap();
    run("concert", out.path()).expect_code(0).expect_unwrapped("5,000 of 5,000 sold").expect_unwrapped("249,500.00");
    let (faults, left) = at_faults(out.path());
    assert!(matches!(faults[..], [(2_000.., 2_500..3_750), (2_000.., 1_000..2_250), (2_000.., 1..750)]), "{faults:?}");
    assert_eq!(left, 0);
}

const SMALL: &str = "concert --members 1 --stock 60 --price 2.50 --buyers 30 --no-faults";

#[test]
fn a_naive_concert_oversells() {
    let out = tempfile::tempdir().unwrap();
    run(&format!("{SMALL} --strategy naive"), out.path()).expect_code(1).expect_unwrapped("tickets were sold, but only 60 exist");
}

#[test]
fn a_sale_with_ample_stock_does_not_claim_the_last_ticket() {
    let out = tempfile::tempdir().unwrap();
    let output = run("quickstart --members 1 --stock 100000 --buyers 20 --duration 2s --no-faults", out.path());
    output.expect_code(0).expect_unwrapped("the last ticket was never at stake");
}

#[test]
fn a_sale_that_is_over_before_its_only_fault_is_unknown() {
    let directory = tempfile::tempdir().unwrap();
    let scenario = r#"
        name = "late"
        cluster.members = 1
        dataset = { events = 1, ticket_types = 1, stock = 20 }
        load = { buyers = 10, warm_up = "0s", duration = "6s", arrivals.closed.think = "20ms" }
        fault = [{ at = "4s", inject.kill = { target = "leader", restart_after = "100ms" } }]"#;
    std::fs::write(directory.path().join("late.toml"), scenario).unwrap();
    ticketcd(&["run", "late.toml", "--out", "run"]).current_dir(directory.path()).run().expect_code(2);
    assert!(matches!(at_faults(&directory.path().join("run")).0[..], [(_, 0)]));
}

#[test]
fn a_sale_in_which_most_orders_lose_their_race_names_a_better_strategy() {
    let out = tempfile::tempdir().unwrap();
    let output = run("concert --members 1 --buyers 200 --duration 3s --no-faults --strategy optimistic", out.path());
    output.expect_unwrapped("Try --strategy batched");
}
