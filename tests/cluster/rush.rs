//! The scenario `rush` on real etcd: thousands of purchase transactions are in flight when each fault begins.

use std::collections::HashMap;
use std::fs;
use std::path::Path;

use ticketcd_history::Nanos;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::event::{Event, FaultEvent, FaultStage};
use ticketcd_history::reader::HistoryReader;
use ticketcd_history::run_dir::RunDir;
use ticketcd_report::{RunResult, RunVerdict};

use crate::support::{Prerequisite, Ticketcd, Until, require, ticketcd, unwrapped};

/// Runs the scenario into a directory, after `adjust` has added to the command. Returns its result and its summary.
fn rush(out: &Path, adjust: impl FnOnce(Ticketcd) -> Ticketcd) -> (RunResult, String) {
    let output = adjust(ticketcd(&["run", "rush", "--seed", "1", "--out"]).arg(out)).env_remove("COLUMNS").run();
    let result = fs::read(RunDir::new(out).result()).unwrap_or_else(|error| panic!("{error}: {output}"));
    (serde_json::from_slice(&result).unwrap(), output.stdout)
}

/// The purchase transactions in flight at the last full millisecond before each fault, counted without the code of the report.
fn transactions_at_faults(run: &Path) -> Vec<u64> {
    let mut transactions = HashMap::new();
    let mut faults = Vec::new();
    for event in HistoryReader::open(&RunDir::new(run).history()).unwrap() {
        match event.unwrap() {
            Event::Invoke(invoke) if invoke.purpose == Purpose::Purchase && invoke.request.may_write() => {
                transactions.insert(invoke.id, invoke.sent..Nanos::MAX);
            }
            Event::Return(returned) => {
                transactions.entry(returned.id).and_modify(|span| span.end = returned.done);
            }
            Event::Fault(FaultEvent { at, stage: FaultStage::Injected { .. }, .. }) => faults.push(at - at % 1_000_000),
            _ => {}
        }
    }
    faults.iter().map(|at| transactions.values().filter(|span| span.contains(at)).count() as u64).collect()
}

#[test]
#[ignore = "extended"]
fn thousands_of_transactions_meet_every_fault_and_the_summary_fits_one_screen() {
    require(Prerequisite::Fuse);
    let out = tempfile::tempdir().unwrap();
    let (result, summary) = rush(out.path(), |command| command.env("TICKETCD_TIME_SCALE", ""));
    assert_eq!(result.verdict, RunVerdict::Pass, "{summary}");

    let counted = transactions_at_faults(out.path());
    assert!(counted.len() == 4 && counted.iter().all(|transactions| *transactions >= 2_000), "{counted:?}");
    let reported: Vec<u64> = result.faults.iter().map(|fault| fault.in_flight.unwrap().transactions).collect();
    assert_eq!(reported, counted);
    assert!(result.tickets.as_ref().unwrap().types_sold_out_in_faults > 0, "{summary}");
    assert!(2 * (result.load.sold + result.load.sold_out) > result.load.orders(), "{summary}");

    assert!(crate::support::undisturbed_lines(&summary) <= 24, "{summary}");
    for label in ["Tickets", "Revenue", "Throughput", "got tickets", "sold out", "Fault", "Untested", "Report"] {
        assert!(summary.contains(&format!("\n  {label} ")), "{label} is not in:\n{summary}");
    }
}

const SMALLER_SHOP: &str = "dataset.events=200";

#[test]
fn an_unsafe_shop_oversells_and_the_summary_begins_with_the_evidence() {
    let out = tempfile::tempdir().unwrap();
    let (result, summary) =
        rush(out.path(), |command| command.until(Until::Operations(8_000)).set(&[SMALLER_SHOP]).args(&["--strategy", "naive"]));
    assert!(result.first_violation(Some("oversell")).is_some(), "{summary}");
    let summary = unwrapped(&summary);
    assert!(summary.find("stock in etcd").unwrap() < summary.find(" Tickets ").unwrap(), "{summary}");
}

#[test]
fn a_run_with_less_in_flight_than_its_scenario_demands_is_invalid() {
    let out = tempfile::tempdir().unwrap();
    // One transaction carries the orders of many buyers.
    let batched = ["--strategy", "batched", "--set", "load.buyers=1000", "--set", "load.in_flight_min=1000"];
    let (result, summary) = rush(out.path(), |command| command.until(Until::Operations(2_000)).set(&[SMALLER_SHOP]).args(&batched));
    assert_eq!((result.verdict, result.exit_code), (RunVerdict::Invalid, 4), "{summary}");
    assert!(result.reasons[0].contains("but load.in_flight_min demands 1,000"), "{summary}");
}
