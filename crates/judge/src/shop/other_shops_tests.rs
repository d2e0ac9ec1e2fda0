//! Shops that are not written like ours: each rule rejects a broken one, and accepts its nearest correct neighbour.

use serde_json::{Value, json};
use ticketcd_history::annotation::{NO_REVISION, OrderOutcome, Purpose};
use ticketcd_history::driver::DriverInfo;
use ticketcd_history::event::{Event, Phase, PhaseBegan};
use ticketcd_history::program::ProgramInfo;
use ticketcd_history::{Blob, Nanos};

use crate::checks::{check_infos, is_of_shop};
use crate::core::verdict::Verdict;
use crate::testing::{Record, RequestOutcome, Shape, Simulation, anomalies_of, finding_of};

const SECOND: Nanos = 1_000_000_000;
const NONE: [&str; 0] = [];

fn shop() -> Simulation {
    Simulation::new(&Shape::default())
}

fn entry(id: &str, quantity: i64) -> Value {
    json!({ "id": id, "date": "", "tickets": [{ "type": "pink", "quantity": quantity, "price": 49.9 }] })
}

fn refund(id: &str, quantity: i64) -> Value {
    let mut refund = entry(id, -quantity);
    refund["cancels"] = "a".into();
    refund
}

/// Takes pink tickets from the stock and replaces a user's purchases, in one revision.
fn store(shop: &mut Simulation, taken: i64, purchases: &[Value]) {
    let lowered = |key: Blob| {
        let mut value: Value = serde_json::from_slice(shop.value(&key).unwrap().as_bytes()).unwrap();
        value["current_quantity"] = (value["current_quantity"].as_i64().unwrap() - taken).into();
        (key, value)
    };
    let keys = shop.keys();
    let writes = [lowered(keys.ticket("e1", "pink")), lowered(keys.event("e1")), (keys.purchase("ann", "e1"), json!(purchases))];
    shop.write(writes.map(|(key, value)| (key, Some(value.to_string().into()))).into());
}

fn program(steps: &[(i64, &[Value])]) -> Record {
    let mut shop = shop();
    steps.iter().for_each(|(taken, purchases)| store(&mut shop, *taken, purchases));
    let mut record = shop.finish();
    record.info.program = Some(ProgramInfo::default());
    record
}

/// The record of a script that gave this answer to every order that the simulation did not sell.
fn answering(shop: Simulation, answer: &OrderOutcome) -> Record {
    let mut record = shop.finish();
    record.info.strategy = "command".into();
    for event in &mut record.events {
        match event {
            Event::OrderClosed(closed) if closed.paid_cents == 0 => closed.outcome = answer.clone(),
            // The simulation has no drain, so the seeding stands in for the barrier that ends it.
            Event::Invoke(invoke) if invoke.purpose == Purpose::Seed => invoke.purpose = Purpose::Barrier,
            _ => {}
        }
    }
    record
}

fn found(record: &Record) -> Vec<String> {
    ["oversell", "conservation", "revenue", "ledger", "refusal", "answers"]
        .into_iter()
        .flat_map(|check| anomalies_of(record, check))
        .collect()
}

#[test]
fn every_anomaly_of_the_shop_has_advice() {
    let mut kinds = check_infos().into_iter().filter(|check| is_of_shop(check.name)).flat_map(|check| check.kinds);
    assert_eq!(kinds.find(|kind| kind.details.is_empty()), None);
}

#[test]
fn a_programs_ids_take_effect_once_and_stay() {
    let after_a = |taken, purchases: &[Value]| found(&program(&[(2, &[entry("a", 2)]), (taken, purchases)]));
    assert_eq!(after_a(2, &[entry("a", 2), entry("b", 2)]), NONE);
    assert_eq!(after_a(2, &[entry("a", 2), entry("a", 2)]), ["duplicate_order"]);
    assert_eq!(after_a(0, &[entry("b", 2)]), ["lost_order"]);
    assert_eq!(after_a(-2, &[]), NONE, "it is cancelled by removing it");
    assert_eq!(after_a(-2, &[entry("a", 2), refund("x", 1), refund("y", 1)]), NONE, "it is cancelled in parts");
    assert_eq!(after_a(-2, &[entry("a", 2), refund("x", 1), refund("x", 1)]), ["duplicate_order"]);
    assert_eq!(after_a(0, &[entry("a", 2), entry("b", 4), refund("x", 2), refund("y", 2)]), ["cancelled_twice"]);
}

#[test]
fn a_confirmation_without_a_response_is_judged_by_what_was_stored() {
    let confirmed = |outcome, orders| {
        let mut shop = shop();
        (0..orders).for_each(|buyer| _ = shop.buy(buyer, "ann", "e1", &[("pink", 6)], outcome));
        found(&answering(shop, &OrderOutcome::Sold { revision: NO_REVISION }))
    };
    assert_eq!(confirmed(RequestOutcome::UnknownApplied, 1), NONE);
    assert_eq!(confirmed(RequestOutcome::UnknownNotApplied, 1), ["lost_order"]);
    assert_eq!(confirmed(RequestOutcome::UnknownNotApplied, 2), ["lost_order", "confirmed_beyond_stock"]);
}

#[test]
fn on_several_clocks_a_cancellation_excuses_a_confirmation_just_before_it() {
    let cancelled_after = |wait, drivers, tickets| {
        let mut shop = shop();
        let first = shop.buy(0, "ann", "e1", &[("pink", 2)], RequestOutcome::Responded);
        shop.buy(0, "bob", "e1", &[("pink", 6)], RequestOutcome::UnknownNotApplied);
        shop.buy(1, "cid", "e1", &[("pink", tickets)], RequestOutcome::UnknownNotApplied);
        shop.wait(wait);
        shop.cancel(first, RequestOutcome::Responded);
        let mut record = answering(shop, &OrderOutcome::Sold { revision: NO_REVISION });
        record.info.drivers = DriverInfo::sharing(2, drivers);
        (anomalies_of(&record, "answers"), finding_of(&record, "answers").unwrap().evidence.get("excused_by_cancellations").copied())
    };
    let accused = (vec!["confirmed_beyond_stock".to_owned()], None);
    assert_eq!(cancelled_after(SECOND / 2, 2, 4), (vec![], Some(1)));
    assert_eq!(cancelled_after(SECOND / 2, 2, 5), accused, "it frees too few tickets");
    assert_eq!(cancelled_after(2 * SECOND, 2, 4), accused, "no clock is that far off");
    assert_eq!(cancelled_after(0, 0, 4), accused, "there is only one clock");
}

#[test]
fn the_measured_error_of_the_clocks_decides_which_cancellations_excuse() {
    let found = |error| {
        let mut shop = shop();
        let first = shop.buy(0, "ann", "e1", &[("pink", 2)], RequestOutcome::Responded);
        shop.buy(0, "bob", "e1", &[("pink", 6)], RequestOutcome::UnknownNotApplied);
        shop.buy(1, "cid", "e1", &[("pink", 4)], RequestOutcome::UnknownNotApplied);
        shop.wait(SECOND / 10);
        shop.cancel(first, RequestOutcome::Responded);
        let mut record = answering(shop, &OrderOutcome::Sold { revision: NO_REVISION });
        record.measure_clocks(2, error);
        anomalies_of(&record, "answers")
    };
    assert_eq!(found(SECOND / 10), NONE);
    assert_eq!(found(SECOND / 1_000), ["confirmed_beyond_stock"]);
}

#[test]
fn a_drivers_last_confirmations_prove_nothing_if_the_record_is_cut_short() {
    let cut_after = |wait| {
        let mut shop = shop();
        (0..2).for_each(|buyer| _ = shop.buy(buyer, "ann", "e1", &[("pink", 6)], RequestOutcome::UnknownNotApplied));
        shop.wait(wait);
        shop.sample();
        let mut record = answering(shop, &OrderOutcome::Sold { revision: NO_REVISION });
        record.info.drivers = DriverInfo::sharing(2, 2);
        record.events.pop();
        finding_of(&record, "answers").unwrap().verdict
    };
    assert_eq!([cut_after(0), cut_after(2 * SECOND)], [Verdict::Unknown, Verdict::Violation]);
}

#[test]
fn an_unknown_order_excuses_a_refusal_and_a_refused_one_does_not() {
    let refused_after = |outcome| {
        let mut shop = shop();
        shop.buy(1, "ann", "e1", &[("pink", 1)], outcome);
        let order = shop.place(2, "bob", "e1", &[("pink", 10)]);
        shop.refuse(order);
        anomalies_of(&shop.finish(), "answers")
    };
    assert_eq!(refused_after(RequestOutcome::UnknownNotApplied), NONE);
    assert_eq!(refused_after(RequestOutcome::Refused), ["false_sold_out"]);
}

#[test]
fn lines_of_one_type_add_up() {
    let with_lines = |quantities: &[f64]| {
        let (mut shop, mut purchase) = (shop(), entry("r1-1-1", 0));
        purchase["tickets"] = quantities.iter().map(|quantity| json!({ "type": "pink", "quantity": quantity, "price": 49.9 })).collect();
        shop.place(1, "ann", "e1", &[("pink", 3)]);
        store(&mut shop, 3, &[purchase]);
        anomalies_of(&shop.finish(), "ledger")
    };
    assert_eq!(with_lines(&[1.0, 0.0, 2.0]), NONE);
    assert_eq!(with_lines(&[1.0, 1.0]), ["altered_order"]);
}

#[test]
fn an_unreadable_value_is_quoted_and_nothing_is_concluded_from_it() {
    let mut purchase = entry("b", 1);
    purchase["tickets"][0]["price"] = 45.3985.into();
    let record = program(&[(1, &[entry("a", 1)]), (1, &[entry("a", 1), purchase])]);
    assert_eq!(found(&record), ["unreadable_value"]);
    assert!(finding_of(&record, "ledger").unwrap().anomalies[0].first.explanation[1].contains("45.3985"));
    assert_eq!(["conservation", "revenue"].map(|check| finding_of(&record, check).unwrap().verdict), [Verdict::Unknown; 2]);
}

#[test]
fn declared_reservations_must_end() {
    let reserving = |reserved, seconds: Option<u64>| {
        let mut record = program(&[(reserved, &[]), (0, &[entry("a", 2)])]);
        record.info.reservation_nanos = seconds.map(|seconds| seconds * SECOND);
        record.events.insert(record.events.len() - 1, Event::Phase(PhaseBegan { phase: Phase::LoadOver, at: 60 * SECOND }));
        record
    };
    assert_eq!(found(&reserving(2, None)), ["vanished_tickets"]);
    assert_eq!(found(&reserving(2, Some(1))), NONE);
    assert_eq!(found(&reserving(3, Some(1))), ["abandoned_reservation"]);
    assert_eq!(found(&reserving(1, Some(1))), ["surplus_tickets", "counters_differ_from_records"]);
    assert_eq!(finding_of(&reserving(3, Some(900)), "conservation").unwrap().verdict, Verdict::Unknown);
}

#[test]
fn an_event_has_stopped_selling_only_if_new_customers_are_turned_away_to_the_end() {
    let turning_away = |user, sells_again: bool| {
        let mut shop = shop();
        shop.buy(1, "ann", "e1", &[("pink", 1)], RequestOutcome::Responded);
        for _ in 0..20 {
            let basket = shop.read(1, user, "e1", &[("pink", 1)]).unwrap();
            shop.refuse(basket.order);
            shop.wait(SECOND);
        }
        if sells_again {
            shop.buy(1, "cid", "e1", &[("pink", 1)], RequestOutcome::Responded);
        }
        found(&answering(shop, &OrderOutcome::Conflict))
    };
    assert_eq!(turning_away("bob", false), ["stopped_selling"]);
    assert_eq!([turning_away("bob", true), turning_away("ann", false)], [NONE; 2]);
}
