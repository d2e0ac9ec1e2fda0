//! What a sale sends besides purchases: seat maps, reads of past revenue, and the requests of background clients.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fs;
use std::path::Path;

use ticketcd_history::annotation::{OrderOutcome, Purpose};
use ticketcd_history::call::{CallId, CallOutcome, Invoke, Return};
use ticketcd_history::event::Event;
use ticketcd_history::reader::HistoryReader;
use ticketcd_history::request::{Request, Response, ResponseBody, TxnOp};
use ticketcd_history::run_dir::RunDir;
use ticketcd_history::writer::HistoryWriter;
use ticketcd_judge::checks::check_run;
use ticketcd_judge::core::verdict::Verdict;

use crate::support::{Output, Until, find_check, read_json, ticketcd};

/// Runs a sale by seat on one member, in `DIRECTORY/run`, and expects it to pass.
fn run(directory: &Path, end: Until<'_>, rest: &str) -> Output {
    let hall = "name = 'mine'\ncluster.members = 1\ndataset = { users = 40, events = 1, ticket_types = 1, stock = 30_000 }";
    fs::write(directory.join("mine.toml"), format!("{hall}\n[load]\nbuyers = 4\nstrategy = 'seats'\n{rest}")).unwrap();
    let output = ticketcd(&["run", "mine.toml", "--seed", "1", "--out", "run"]).until(end).current_dir(directory).run();
    output.expect_code(0);
    output
}

fn events(run: &Path) -> Vec<Event> {
    HistoryReader::open(&RunDir::new(run).history()).unwrap().map(Result::unwrap).collect()
}

/// The calls with this purpose, in the order in which they returned.
fn calls(events: &[Event], purpose: Purpose) -> Vec<(&Invoke, &Return)> {
    let mut sent = HashMap::new();
    let mut calls = Vec::new();
    for event in events {
        match event {
            Event::Invoke(invoke) if invoke.purpose == purpose => drop(sent.insert(invoke.id, invoke)),
            Event::Return(returned) => calls.extend(sent.remove(&returned.id).map(|invoke| (invoke, returned))),
            _ => {}
        }
    }
    calls
}

/// The verdict of the check `reads` on a copy of the run in which the response to one call is changed.
fn verdict_after_change(run: &Path, call: CallId, change: impl Fn(&mut Response)) -> Verdict {
    let copy = tempfile::tempdir().unwrap();
    fs::create_dir_all(copy.path().join("members")).unwrap();
    fs::copy(run.join("run.json"), copy.path().join("run.json")).unwrap();
    let mut writer = HistoryWriter::create(&RunDir::new(copy.path()).history()).unwrap();
    for mut event in events(run) {
        if let Event::Return(Return { id, outcome: CallOutcome::Ok(response), .. }) = &mut event
            && *id == call
        {
            change(response);
        }
        writer.append(&event).unwrap();
    }
    writer.finish(RunDir::new(copy.path()).bound_files().unwrap()).unwrap();
    check_run(copy.path()).unwrap().findings.iter().find(|finding| finding.name == "reads").unwrap().verdict
}

fn change_last_value(response: &mut Response) {
    let ResponseBody::Range(found) = &mut response.body else { panic!("{response:?}") };
    found.kvs.last_mut().unwrap().value = r#"{"order":"other-1-1"}"#.into();
}

#[test]
fn a_seat_map_is_read_in_pages_at_one_revision_and_a_wrong_owner_is_a_violation() {
    let directory = tempfile::tempdir().unwrap();
    run(directory.path(), Until::Operations(300), "quantity_max = 100\nmix = { purchase = 90, seat_map = 10 }");
    let run = directory.path().join("run");
    let events = events(&run);

    // For each worker, the revision of its current map and the seats that its pages have yet to return.
    let mut maps = HashMap::new();
    let mut later_page = None;
    for (invoke, returned) in calls(&events, Purpose::SeatMap) {
        let Request::Range(range) = &invoke.request else { panic!("{invoke:?}") };
        let CallOutcome::Ok(Response { revision, body: ResponseBody::Range(page), .. }) = &returned.outcome else { panic!("{returned:?}") };
        if range.revision == 0 {
            let earlier = maps.insert(invoke.id.worker, (*revision, page.count));
            assert!(earlier.is_none_or(|(_, missing)| missing == 0), "{earlier:?}");
        } else {
            assert_eq!(range.revision, maps[&invoke.id.worker].0);
            later_page = Some(invoke.id);
        }
        maps.get_mut(&invoke.id.worker).unwrap().1 -= page.kvs.len() as i64;
        assert!(page.kvs.iter().all(|kv| kv.value.to_text().starts_with(r#"{"order":"#)));
    }
    assert_eq!(find_check(&read_json(&run.join("result.json")), "reads")["evidence"]["ranges_too_old"], 0);
    let later_page = later_page.expect("a map with several pages");
    assert_eq!(verdict_after_change(&run, later_page, |_| {}), Verdict::Pass);
    assert_eq!(verdict_after_change(&run, later_page, change_last_value), Verdict::Violation);
}

#[test]
fn buyers_share_purchase_lists_and_read_the_revenue_at_their_last_purchase() {
    let directory = tempfile::tempdir().unwrap();
    run(directory.path(), Until::Operations(300), "buyers_per_user = 2\nmix = { purchase = 70, past_revenue = 30 }");
    let events = events(&directory.path().join("run"));

    let mut buyers_of_user: BTreeMap<_, BTreeSet<u32>> = BTreeMap::new();
    let mut sales = BTreeSet::new();
    for event in &events {
        match event {
            Event::OrderPlaced(placed) => drop(buyers_of_user.entry(&placed.user).or_default().insert(placed.order.buyer)),
            Event::OrderClosed(closed) if let OrderOutcome::Sold { revision } = closed.outcome => drop(sales.insert(revision)),
            _ => {}
        }
    }
    assert_eq!(buyers_of_user.values().map(BTreeSet::len).max(), Some(2));

    // A query begins with the read of the index. Its later reads would have a revision even if it were about the present.
    let mut past_reads = 0;
    for (invoke, returned) in calls(&events, Purpose::PastRevenue) {
        let Request::Txn(txn) = &invoke.request else { continue };
        let Some(TxnOp::Range(first)) = txn.success.first() else { panic!("{txn:?}") };
        let CallOutcome::Ok(response) = &returned.outcome else { panic!("{returned:?}") };
        if first.key.to_text().contains("search:") && first.revision > 0 {
            assert!(sales.contains(&first.revision), "{first:?}");
            past_reads += u32::from(first.revision < response.revision);
        }
    }
    assert!(past_reads > 0);
}

#[test]
fn background_requests_are_checked_and_stay_out_of_the_buyers_figures() {
    let directory = tempfile::tempdir().unwrap();
    // The member stays up, so only the background clients get errors: those for their invalid requests.
    let background = "background = { clients = 3, think = '0s', workload.api = { keys = 10, invalid = 20, watch = 0 } }";
    let output = run(directory.path(), Until::Operations(400), background);
    let run = directory.path().join("run");
    let events = events(&run);
    let calls = calls(&events, Purpose::Background);
    let has_succeeded = |is_wanted: fn(&Request) -> bool| {
        calls.iter().any(|(invoke, returned)| is_wanted(&invoke.request) && matches!(returned.outcome, CallOutcome::Ok(_)))
    };
    assert!(has_succeeded(|request| matches!(request, Request::Put(_))));
    assert!(has_succeeded(|request| matches!(request, Request::Delete(_))));
    assert!(calls.iter().any(|(_, returned)| returned.outcome.api_error().is_some()));

    let result = read_json(&run.join("result.json"));
    let load = &result["load"];
    assert_eq!(load["background"], serde_json::json!({ "requests": calls.len(), "failed": 0 }));
    assert_eq!(load["offered"], 400);
    assert_eq!(load["errors"], serde_json::json!([]));
    assert!(load["in_flight_peak"]["requests"].as_u64().unwrap() <= 4, "{load}");
    let timed = result["latency"].as_array().unwrap().iter().map(|line| line["operation"].as_str().unwrap());
    assert!(timed.clone().all(|name| name.starts_with("purchase") || name.starts_with("delivery")), "{:?}", Vec::from_iter(timed));
    output.expect_unwrapped("requests from other clients, counted only here");

    let has_keys = |response: &Response| matches!(&response.body, ResponseBody::Range(found) if !found.kvs.is_empty());
    let (read, _) =
        calls.iter().find(|(_, returned)| matches!(&returned.outcome, CallOutcome::Ok(response) if has_keys(response))).unwrap();
    assert_eq!(verdict_after_change(&run, read.id, change_last_value), Verdict::Violation);
}
