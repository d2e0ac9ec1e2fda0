//! All of the shop's checks on a sale by seat.

use itertools::Itertools as _;
use ticketcd_history::OrderKey;
use ticketcd_history::driver::DriverInfo;
use ticketcd_history::event::Event;
use ticketcd_history::run_info::StockLayout;
use ticketcd_history::watch::{WatchBatch, WatchBody};

use super::oversell::{self, RACE_FOR_LAST_SEATS, SEATS_SOLD_TWICE};
use crate::checks::{is_of_shop, standard_checks};
use crate::core::engine::Judge;
use crate::core::verdict::{Finding, HallSales, Place, Verdict};
use crate::testing::RequestOutcome::{self, Responded, UnknownApplied};
use crate::testing::{Record, Shape, Simulation, finding_of};

fn hall(seats: i64) -> Simulation {
    let shape = Shape { events: 1, kinds: vec!["pink".to_owned()], stock: seats, layout: StockLayout::Seated, ..Shape::default() };
    let mut shop = Simulation::new(&shape);
    shop.open_halls("e1");
    shop
}

fn buy(shop: &mut Simulation, buyer: u32, seats: &[u32], outcome: RequestOutcome) -> OrderKey {
    let basket = shop.read_seats(buyer, &format!("u{buyer}"), "e1", &seats.iter().map(|seat| ("pink", *seat)).collect_vec());
    shop.commit(basket, true, outcome)
}

/// Buyers 1 and 2 both look at a seat, and then both write it.
fn collide(shop: &mut Simulation, seat: u32, with_compares: bool, second: RequestOutcome) {
    let baskets = [1, 2].map(|buyer| shop.read_seats(buyer, &format!("u{buyer}"), "e1", &[("pink", seat)]));
    for (basket, outcome) in baskets.into_iter().zip([Responded, second]) {
        shop.commit(basket, with_compares, outcome);
    }
}

fn close(mut shop: Simulation) -> Record {
    shop.close_halls("e1");
    shop.finish()
}

fn judge(record: &Record) -> Vec<Finding> {
    let mut judge = Judge::new(&record.info, standard_checks(&record.info));
    record.events.iter().for_each(|event| judge.observe(event));
    judge.finish(None).findings.into_iter().filter(|finding| is_of_shop(&finding.name)).collect()
}

fn kinds(findings: &[Finding]) -> Vec<&str> {
    findings.iter().flat_map(|finding| &finding.anomalies).map(|group| group.kind.as_str()).sorted_unstable().collect()
}

fn of_oversell(findings: &[Finding]) -> &Finding {
    findings.iter().find(|finding| finding.is(&oversell::CHECK)).unwrap()
}

fn first_hall(findings: &[Finding]) -> &HallSales {
    &of_oversell(findings).sales.as_ref().unwrap().halls[0]
}

#[test]
fn races_lost_responses_and_resold_seats_pass_while_the_hall_is_open_and_after_it() {
    for is_closed in [false, true] {
        let mut shop = hall(4);
        collide(&mut shop, 1, true, Responded);
        let cancelled = buy(&mut shop, 3, &[2, 3], Responded);
        shop.cancel(cancelled, UnknownApplied);
        buy(&mut shop, 4, &[2], Responded);
        buy(&mut shop, 5, &[4], UnknownApplied);
        let late = shop.place(6, "u6", "e1", &[("pink", 2)]);
        shop.end_without_seats(late);
        let findings = judge(&if is_closed { close(shop) } else { shop.finish() });
        assert!(findings.iter().all(|finding| finding.verdict == Verdict::Pass), "{findings:#?}");
        assert!(matches!(first_hall(&findings).places[..], [Place::Sold, Place::Sold, Place::Free, Place::Sold]));
    }
}

#[test]
fn sold_out_is_false_while_a_seat_is_free() {
    let mut shop = hall(3);
    buy(&mut shop, 1, &[1, 2], Responded);
    let order = shop.place(2, "u2", "e1", &[("pink", 1)]);
    shop.end_without_seats(order);
    assert!(kinds(&judge(&close(shop))).contains(&"refused_though_available"));
}

#[test]
fn a_seat_with_two_owners_is_found_in_an_empty_hall_and_its_table_shows_only_recorded_steps() {
    let looks = ["1 looks at seat 7: it is free", "2 looks at seat 7: it is free", "1 buys seat 7", "2 buys seat 7"];
    let compares = ["1 buys seat 7 if it is free", "2 buys seat 7 if it is free"];
    for (with_compares, outcome, steps) in [(false, Responded, &looks[..]), (true, RequestOutcome::WrongBranch, &compares[..])] {
        let mut shop = hall(1_000);
        collide(&mut shop, 7, with_compares, outcome);
        let findings = judge(&close(shop));
        assert_eq!(kinds(&findings), ["counters_differ_from_records", "seat_confirmed_twice", "seat_sold_twice", "surplus_tickets"]);
        let table = of_oversell(&findings).anomalies[0].first.table.as_ref().unwrap();
        assert_eq!(table.rows.iter().map(|row| format!("{} {}", row.actor, row.action)).collect_vec(), steps);
        assert_eq!(SEATS_SOLD_TWICE.count_in(&findings), Some(1));
    }
}

#[test]
fn a_buyer_without_a_response_was_promised_nothing() {
    let mut shop = hall(10);
    collide(&mut shop, 7, false, UnknownApplied);
    let findings = judge(&close(shop));
    assert!(kinds(&findings).contains(&"seat_sold_twice") && !kinds(&findings).contains(&"seat_confirmed_twice"));
}

#[test]
fn a_cancellation_after_the_second_confirmation_excuses_nothing() {
    let mut shop = hall(10);
    collide(&mut shop, 7, false, Responded);
    shop.cancel(OrderKey { buyer: 1, sequence: 1 }, Responded);
    let findings = judge(&close(shop));
    assert!(kinds(&findings).contains(&"seat_sold_twice") && kinds(&findings).contains(&"seat_confirmed_twice"));
}

#[test]
fn on_several_clocks_a_later_cancellation_excuses_only_within_their_error() {
    let found = |error| {
        let mut shop = hall(10);
        collide(&mut shop, 7, false, Responded);
        shop.wait(100_000_000);
        shop.cancel(OrderKey { buyer: 1, sequence: 1 }, Responded);
        let mut record = close(shop);
        record.measure_clocks(3, error);
        finding_of(&record, "answers").unwrap().verdict
    };
    assert_eq!([found(100_000_000), found(1_000_000)], [Verdict::Pass, Verdict::Violation]);
}

#[test]
fn a_record_that_is_cut_short_may_lack_another_drivers_cancellation() {
    let cut_with = |drivers| {
        let mut shop = hall(10);
        collide(&mut shop, 7, false, Responded);
        let mut record = shop.finish();
        record.info.drivers = DriverInfo::sharing(3, drivers);
        record.events.pop();
        finding_of(&record, "answers").unwrap().verdict
    };
    assert_eq!([cut_with(0), cut_with(3)], [Verdict::Violation, Verdict::Unknown]);
}

#[test]
fn a_receipt_for_another_seat_or_for_none_is_found() {
    for told in [vec![("pink".into(), 4)], Vec::new()] {
        let mut shop = hall(10);
        buy(&mut shop, 1, &[3], Responded);
        let mut record = close(shop);
        let closed = record.events.iter_mut().find_map(|event| if let Event::OrderClosed(closed) = event { Some(closed) } else { None });
        closed.unwrap().seats = told;
        assert_eq!(kinds(&judge(&record)), ["wrong_seats"]);
    }
}

#[test]
fn the_race_counts_each_transaction_for_the_last_five_seats_once() {
    let mut shop = hall(7);
    let losers = [(10, vec![1]), (11, vec![3]), (12, vec![6, 7]), (13, vec![2, 4])].map(|(buyer, seats)| {
        shop.read_seats(buyer, &format!("u{buyer}"), "e1", &seats.into_iter().map(|seat| ("pink", seat)).collect_vec())
    });
    for (buyer, seats) in [(1, &[1, 2][..]), (2, &[3]), (3, &[4, 5]), (4, &[6]), (5, &[7])] {
        buy(&mut shop, buyer, seats, Responded);
    }
    for basket in losers {
        shop.commit(basket, true, Responded);
    }
    // Four winners, and every loser but the first.
    assert_eq!(RACE_FOR_LAST_SEATS.count_in(&judge(&close(shop))), Some(7));
}

#[test]
fn a_hall_of_a_million_is_a_sample_that_hides_no_double_sale() {
    let mut shop = hall(1_000_000);
    buy(&mut shop, 3, &[201, 402], Responded);
    collide(&mut shop, 999_999, false, Responded);
    let findings = judge(&close(shop));
    let HallSales { sold, seats_per_place, places, .. } = first_hall(&findings);
    assert_eq!((*sold, *seats_per_place, places.len()), (3, 200, 5_000));
    assert!(matches!(places[..], [Place::Free, Place::Sold, Place::Free, .., Place::SoldTwice]));
}

#[test]
fn a_gap_in_the_log_accuses_nobody() {
    for hides_cancellation in [false, true] {
        let mut shop = hall(10);
        let first = buy(&mut shop, 1, &[7], Responded);
        let hidden = shop.revision() + i64::from(hides_cancellation);
        shop.cancel(first, Responded);
        buy(&mut shop, 2, &[7], Responded);
        let mut record = close(shop);
        for event in &mut record.events {
            if let Event::WatchBatch(WatchBatch { body: WatchBody::Events(events), .. }) = event {
                events.retain(|event| event.kv.mod_revision != hidden);
            }
        }
        let findings = judge(&record);
        assert_eq!((kinds(&findings), of_oversell(&findings).verdict), (Vec::new(), Verdict::Unknown));
    }
}
