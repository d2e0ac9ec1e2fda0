//! The shop's checks on runs whose log does not explain what the members hold in the end.

use std::convert::Infallible;
use std::sync::Arc;

use itertools::Itertools as _;
use ticketcd_history::audit::AuditStage;
use ticketcd_history::event::Event;
use ticketcd_history::request::KeyValue;
use ticketcd_history::run_info::StockLayout;
use ticketcd_history::watch::WatchEvent;
use ticketcd_history::{MemberIndex, OrderKey, Revision};

use super::oversell::{MEMBERS_RECOUNTED, SALES_SPREAD};
use crate::checks::{is_of_shop, standard_checks};
use crate::core::restores::RunJudge;
use crate::core::verdict::{Finding, RevenueRow, TicketSales};
use crate::testing::RequestOutcome::{Responded, UnknownApplied};
use crate::testing::{Record, RequestOutcome, Shape, Simulation, finding_of};

const PRICE: i64 = 4_990;

fn hall() -> Simulation {
    let shape = Shape { events: 1, kinds: vec!["pink".to_owned()], stock: 4, layout: StockLayout::Seated, ..Shape::default() };
    let mut shop = Simulation::new(&shape);
    shop.open_halls("e1");
    shop
}

fn buy(shop: &mut Simulation, buyer: u32, seats: &[u32], outcome: RequestOutcome) -> OrderKey {
    let basket = shop.read_seats(buyer, &format!("u{buyer}"), "e1", &seats.iter().map(|seat| ("pink", *seat)).collect_vec());
    shop.commit(basket, true, outcome)
}

/// The findings of the shop's checks, as for a run directory.
fn judge(record: &Record) -> Vec<Finding> {
    let mut judge = RunJudge::new(&record.info, standard_checks);
    judge.observe_batch(&Arc::new(record.events.clone()));
    let read = |observe: &mut dyn FnMut(&[Event])| {
        observe(&record.events);
        Ok::<(), Infallible>(())
    };
    let Ok(judgement) = judge.finish_with(None, Vec::new(), read);
    judgement.findings.into_iter().filter(|finding| is_of_shop(&finding.name)).collect()
}

fn harms(findings: &[Finding]) -> Vec<(&str, u64)> {
    findings.iter().flat_map(|finding| &finding.anomalies).map(|group| (group.kind.as_str(), group.count)).sorted().collect()
}

fn sales(findings: &[Finding]) -> &TicketSales {
    findings.iter().find_map(|finding| finding.sales.as_ref()).unwrap()
}

fn revenue(findings: &[Finding]) -> &RevenueRow {
    findings.iter().find_map(|finding| finding.revenue.first()).unwrap()
}

/// What was delivered for a revision.
fn delivered(mut record: Record, revision: Revision) -> Vec<WatchEvent> {
    let mut found = Vec::new();
    record.each_delivery(|_, events| {
        if events.first().is_some_and(|event| event.kv.mod_revision == revision) {
            found.clone_from(events);
        }
    });
    found
}

/// These members deliver other events for a revision, which the cluster then takes back.
fn take_back(record: &mut Record, members: &[u8], lost: &[WatchEvent]) {
    record.each_delivery(|member, events| {
        if members.contains(&member.0) && events.first().is_some_and(|event| event.kv.mod_revision == lost[0].kv.mod_revision) {
            *events = lost.to_vec();
        }
    });
}

fn edit_final_data(record: &mut Record, members: &[u8], edit: impl Fn(&mut Vec<KeyValue>)) {
    for event in &mut record.events {
        if let Event::AuditPage(page) = event
            && page.stage == AuditStage::Restarted
            && members.contains(&page.member.0)
        {
            edit(&mut page.kvs);
        }
    }
}

/// A sell-out in which a lost revision gave seat 3 to buyer 2. The revision that took its place gave that buyer seats 1 and 2.
fn sale_with_a_lost_revision(delivered_by: &[u8]) -> Record {
    let mut before = hall();
    buy(&mut before, 2, &[3], UnknownApplied);
    let revision = before.revision();
    let lost = delivered(before.cut(), revision);

    let mut shop = hall();
    buy(&mut shop, 2, &[1, 2], Responded);
    buy(&mut shop, 1, &[4], Responded);
    buy(&mut shop, 3, &[3], Responded);
    let late = shop.place(4, "u4", "e1", &[("pink", 1)]);
    shop.end_without_seats(late);
    shop.close_halls("e1");
    let mut record = shop.finish();
    take_back(&mut record, delivered_by, &lost);
    record
}

#[test]
fn a_revision_that_was_taken_back_harms_nobody_if_the_members_hold_what_the_buyers_were_told() {
    // If every member has delivered the lost revision, no two deliveries disagree.
    for delivered_by in [&[0][..], &[0, 1, 2]] {
        let record = sale_with_a_lost_revision(delivered_by);
        for check in ["ledger", "oversell"] {
            assert_ne!(finding_of(&record, check).unwrap().anomalies, [], "a replay of the stitched log finds harm");
        }
        let findings = judge(&record);
        assert_eq!(harms(&findings), [], "{delivered_by:?}");
        let sales = sales(&findings);
        assert_eq!((sales.sold, sales.halls[0].sold, sales.halls[0].sold_twice, sales.sold_out_at.len()), (4, 4, 0, 1));
        assert_eq!(sales.curve.last().unwrap().sold, 4);
        let revenue = revenue(&findings);
        assert_eq!([revenue.counters_cents, revenue.records_cents, revenue.receipts_cents], [4 * PRICE; 3]);
    }
}

#[test]
fn an_order_that_is_gone_in_the_end_is_lost_and_is_not_counted_as_sold() {
    let mut record = sale_with_a_lost_revision(&[0]);
    let is_of_buyer_2 = |kv: &KeyValue| kv.value.to_text().contains("r1-2-1");
    edit_final_data(&mut record, &[0, 1, 2], |kvs| kvs.retain(|kv| !is_of_buyer_2(kv)));
    let findings = judge(&record);
    let expected = [("counters_differ_from_records", 1), ("lost_order", 1), ("receipts_differ_from_records", 1), ("vanished_tickets", 1)];
    assert_eq!(harms(&findings), expected);
    assert_eq!((sales(&findings).sold, revenue(&findings).records_cents), (2, 2 * PRICE));
}

#[test]
fn members_that_differ_in_the_end_give_a_range() {
    let mut record = sale_with_a_lost_revision(&[0]);
    edit_final_data(&mut record, &[0], |kvs| kvs.retain(|kv| !kv.value.to_text().contains("r1-2-1")));
    let findings = judge(&record);
    assert!(harms(&findings).contains(&("divergent_order", 1)));
    assert_eq!((sales(&findings).sold, SALES_SPREAD.count_in(&findings)), (4, Some(2)));
}

#[test]
fn a_seat_that_two_orders_hold_in_the_end_is_sold_twice_and_differs_from_a_receipt() {
    let mut record = sale_with_a_lost_revision(&[0]);
    edit_final_data(&mut record, &[1], |kvs| kvs.iter_mut().for_each(|kv| kv.value = kv.value.to_text().replace("[4]", "[3]").into()));
    assert_eq!(harms(&judge(&record)), [("blocked_seat", 1), ("seat_sold_twice", 1), ("wrong_seats", 1)]);
}

#[test]
fn the_seats_of_a_cancelled_order_that_come_back_are_blocked() {
    for members in [&[2][..], &[0, 1, 2]] {
        let mut shop = hall();
        let cancelled = buy(&mut shop, 1, &[1, 2], Responded);
        let revision = shop.revision();
        shop.cancel(cancelled, Responded);
        buy(&mut shop, 2, &[4], Responded);
        shop.close_halls("e1");
        let mut record = shop.finish();
        let is_seat = |kv: &KeyValue| kv.key.to_text().contains("seat:");
        let seats = delivered(record.clone(), revision).into_iter().map(|event| event.kv).filter(is_seat).collect_vec();
        edit_final_data(&mut record, members, |kvs| {
            if let Some(position) = kvs.iter().position(is_seat) {
                kvs.splice(position..position, seats.clone());
            }
        });
        let findings = judge(&record);
        assert_eq!(harms(&findings), [("blocked_seat", 2)]);
        let first = &findings.iter().find_map(|finding| finding.anomalies.first()).unwrap().first;
        assert_eq!(first.members, members.iter().map(|member| MemberIndex(*member).name()).collect_vec());
        assert!(first.explanation[1].ends_with("which was cancelled."), "{first:?}");
    }
}

#[test]
fn a_stitched_sale_by_counters_has_no_lost_update() {
    let shape = Shape { events: 1, ..Shape::default() };
    let mut before = Simulation::new(&shape);
    before.buy(1, "ann", "e1", &[("pink", 7)], UnknownApplied);
    let revision = before.revision();
    let mut shop = Simulation::new(&shape);
    shop.buy(2, "bob", "e1", &[("pink", 1)], Responded);
    shop.buy(3, "cid", "e1", &[("pink", 5)], Responded);
    let mut record = shop.finish();
    take_back(&mut record, &[0], &delivered(before.cut(), revision));
    assert_ne!(finding_of(&record, "oversell").unwrap().anomalies, [], "a replay of the stitched log finds harm");
    let findings = judge(&record);
    assert_eq!((harms(&findings), sales(&findings).sold, &sales(&findings).worst), (Vec::new(), 6, &None));
}

#[test]
fn without_an_audit_a_stitched_log_gives_no_figures() {
    let mut record = sale_with_a_lost_revision(&[0]);
    record.events.retain(|event| !matches!(event, Event::AuditPage(_) | Event::AuditClosed(_)));
    let findings = judge(&record);
    assert_eq!((harms(&findings), MEMBERS_RECOUNTED.count_in(&findings)), (Vec::new(), Some(0)));
    assert!(findings.iter().all(|finding| finding.revenue.is_empty()));
}
