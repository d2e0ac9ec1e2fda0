//! Small sales with known answers. The shop has ten tickets at 5.00.

use ticketcd_history::OrderKey;
use ticketcd_history::annotation::{NO_REVISION, OrderClosed, OrderOutcome, OrderPlaced};
use ticketcd_history::event::{Ended, Event};
use ticketcd_history::program::ProgramInfo;
use ticketcd_history::run_info::RunInfo;
use ticketcd_history::web_shop::{ListedOrder, Offer, WebShopEvent, WebShopInfo};

use super::{ACCEPTED_LISTED, ACCEPTED_UNLISTED, ACCEPTED_UNLISTED_IN_STOCK, TICKETS_UNCONFIRMED};
use crate::checks::{is_of_shop, standard_checks};
use crate::core::engine::Judge;
use crate::core::verdict::{Finding, Verdict};
use crate::shop::refusal::NONE_LEFT;

const SOLD: OrderOutcome = OrderOutcome::Sold { revision: NO_REVISION };
const REFUSED: OrderOutcome = OrderOutcome::Conflict;
const ACCEPTED: OrderOutcome = OrderOutcome::Accepted;
const UNKNOWN: OrderOutcome = OrderOutcome::Unknown;

#[derive(Clone, Copy, Debug, PartialEq)]
enum MatchedBy {
    Key,
    Id,
    Quantity,
}

const ALL: [MatchedBy; 3] = [MatchedBy::Key, MatchedBy::Id, MatchedBy::Quantity];

/// The anomalies, and the checks whose verdict is unknown.
fn judge(by: MatchedBy, orders: &[(i64, OrderOutcome)], listed: &[(u32, i64)], left: Option<i64>, is_list_complete: bool) -> Vec<String> {
    let shop = WebShopInfo { lists_orders: true, lists_keys: by == MatchedBy::Key, reads_stock: left.is_some(), ..WebShopInfo::default() };
    outline(findings(shop, by, orders, listed, left, is_list_complete))
}

pub(super) fn outline(findings: Vec<Finding>) -> Vec<String> {
    let mut found = Vec::new();
    for finding in findings {
        found.extend((finding.verdict == Verdict::Unknown).then(|| format!("{} unknown", finding.name)));
        found.extend(finding.anomalies.into_iter().map(|group| group.kind));
    }
    found
}

/// An entry of `listed` is the position of an order, and a quantity.
fn findings(
    shop: WebShopInfo,
    by: MatchedBy,
    orders: &[(i64, OrderOutcome)],
    listed: &[(u32, i64)],
    left: Option<i64>,
    is_list_complete: bool,
) -> Vec<Finding> {
    let (key, of_shop) = (|sequence| OrderKey { buyer: 1, sequence }, |event| Event::WebShop(Box::new(event)));
    let id = |sequence: u32| (by == MatchedBy::Id).then(|| sequence.to_string().into());
    let offer = Offer { event: "e".into(), event_name: "Show".to_owned(), kind: "pink".into(), total: 10, price_cents: 500, sent_as: None };
    let mut events = vec![of_shop(WebShopEvent::Offered(offer))];
    for (sequence, (quantity, outcome)) in (0..).zip(orders.iter().cloned()) {
        let (order, items) = (key(sequence), vec![("pink".into(), quantity)]);
        events.push(Event::OrderPlaced(OrderPlaced { order, user: "u".into(), event: "e".into(), items, due: 1, sent: 1 }));
        events.extend(
            [SOLD, ACCEPTED]
                .contains(&outcome)
                .then(|| of_shop(WebShopEvent::Confirmed { order, ids: Vec::from_iter(id(sequence)), is_free: false, seats: Vec::new() })),
        );
        events.push(Event::OrderClosed(OrderClosed { order, done: 2, outcome, paid_cents: 0, attempts: 1, seats: Vec::new() }));
    }
    events.extend(left.map(|tickets| of_shop(WebShopEvent::Left { offer: 0, tickets })));
    for &(sequence, quantity) in listed {
        let entry = ListedOrder {
            id: id(sequence),
            order: shop.lists_keys.then(|| key(sequence)),
            lines: vec![(0, quantity)],
            ..ListedOrder::default()
        };
        events.push(of_shop(WebShopEvent::Listed(entry)));
    }
    events.push(of_shop(WebShopEvent::Read { list_doubt: (!is_list_complete).then(String::new), doubted: Vec::new() }));
    judge_events(shop, events)
}

pub(super) fn judge_events(shop: WebShopInfo, mut events: Vec<Event>) -> Vec<Finding> {
    let info = RunInfo { program: Some(ProgramInfo { web_shop: Some(shop), ..ProgramInfo::default() }), ..RunInfo::default() };
    events.push(Event::Ended(Ended { at: 3, interrupted: false, stopped: None }));
    let mut judge = Judge::new(&info, standard_checks(&info).into_iter().filter(|check| is_of_shop(check.info().name)).collect());
    events.iter().for_each(|event| judge.observe(event));
    judge.finish(None).findings
}

#[test]
fn unknown_orders_may_go_either_way_and_an_order_may_have_several_entries() {
    let orders = [(2, SOLD), (3, UNKNOWN), (9, UNKNOWN), (1, REFUSED), (1, OrderOutcome::SoldOut)];
    for by in ALL {
        assert_eq!(judge(by, &orders, &[(0, 1), (0, 1), (1, 3)], Some(5), true), [""; 0], "{by:?}");
    }
}

#[test]
fn a_missing_order_is_lost_only_if_the_list_is_complete() {
    for by in ALL {
        let with = |left, is_complete| judge(by, &[(2, SOLD), (1, SOLD)], &[(0, 2)], left, is_complete);
        assert_eq!(with(None, true), ["lost_order"], "{by:?}");
        assert_eq!(with(None, false), ["ledger unknown"], "{by:?}");
        assert_eq!(with(Some(7), false), ["conservation unknown", "ledger unknown"], "{by:?}");
    }
}

#[test]
fn an_extra_entry_is_named_as_exactly_as_the_list_allows() {
    let with = |extra| ALL.map(|by| judge(by, &[(2, SOLD), (1, REFUSED)], &[(0, 2), extra], None, true).join(" "));
    assert_eq!(with((0, 2)), ["duplicate_order", "duplicate_order", "phantom_order"]);
    assert_eq!(with((0, 1)), ["altered_order", "altered_order", "phantom_order"]);
    assert_eq!(with((1, 1)), ["refused_but_applied", "phantom_order", "phantom_order"]);
    assert_eq!(with((7, 1)), ["phantom_order"; 3]);
}

#[test]
fn the_stock_must_fall_by_what_was_sold() {
    let with = |left, is_complete| judge(MatchedBy::Key, &[(2, SOLD), (1, UNKNOWN)], &[(0, 2)], Some(left), is_complete).join(" ");
    assert_eq!([9, 8, 7, 6].map(|left| with(left, true)), ["surplus_tickets", "", "vanished_tickets", "vanished_tickets"]);
    assert_eq!([9, 8, 7, 6].map(|left| with(left, false)), ["surplus_tickets", "", "conservation unknown", "vanished_tickets"]);
}

#[test]
fn an_unknown_order_oversells_only_if_it_is_listed() {
    let with = |listed| judge(MatchedBy::Key, &[(9, SOLD), (2, UNKNOWN)], listed, None, true).join(" ");
    assert_eq!([with(&[(0, 9)]), with(&[(0, 9), (1, 2)])], ["", "oversold"]);
}

#[test]
fn mostly_unknown_answers_are_no_pass() {
    assert_eq!(judge(MatchedBy::Key, &[(1, SOLD), (1, UNKNOWN), (1, UNKNOWN)], &[(0, 1)], None, true), ["oversell unknown"]);
}

#[test]
fn an_unknown_order_explains_revenue_only_if_the_list_can_mean_it() {
    let revenue = |by, extra| {
        let shop = WebShopInfo { lists_orders: true, lists_keys: by == MatchedBy::Key, reports_amounts: true, ..WebShopInfo::default() };
        let all = findings(shop, by, &[(2, SOLD), (1, UNKNOWN), (1, REFUSED)], &[(0, 2), extra], None, true);
        let revenue = all.into_iter().find(|finding| finding.name == "revenue").unwrap();
        (revenue.verdict, revenue.revenue[0].unknown_cents)
    };
    assert_eq!(revenue(MatchedBy::Key, (1, 1)), (Verdict::Pass, 500));
    assert_eq!(revenue(MatchedBy::Key, (1, 2)), (Verdict::Violation, 500), "it is listed twice");
    assert_eq!(revenue(MatchedBy::Key, (2, 1)), (Verdict::Violation, 0), "the refused order is listed");
    assert_eq!(revenue(MatchedBy::Quantity, (2, 1)), (Verdict::Pass, 500));
    assert_eq!(revenue(MatchedBy::Quantity, (2, 2)), (Verdict::Violation, 500));
}

#[test]
fn a_shop_sells_out_although_the_last_tickets_were_not_confirmed() {
    let with = |unknown, left| {
        let shop = WebShopInfo { reads_stock: true, ..WebShopInfo::default() };
        let orders = [(7, SOLD), (unknown, UNKNOWN), (1, OrderOutcome::SoldOut), (2, OrderOutcome::SoldOut)];
        let all = findings(shop, MatchedBy::Quantity, &orders, &[], Some(left), true);
        let oversell = all.iter().find(|finding| finding.name == "oversell").unwrap();
        let sold_out = oversell.sales.as_ref().unwrap().sold_out_at.len();
        (sold_out, oversell.evidence.get(NONE_LEFT.name).copied(), TICKETS_UNCONFIRMED.count_in(&all))
    };
    assert_eq!(with(3, 0), (1, Some(1), Some(3)));
    assert_eq!(with(2, 3), (0, None, None), "the refusals are false");
}

#[test]
fn an_accepted_order_is_sold_if_it_is_listed_and_otherwise_turned_down() {
    let orders = [(4, ACCEPTED), (4, ACCEPTED), (4, ACCEPTED), (1, ACCEPTED)];
    for by in ALL {
        assert_eq!(judge(by, &orders, &[(0, 4), (1, 4)], Some(2), true), [""; 0], "{by:?}");
        assert_eq!(judge(by, &orders, &[(0, 4), (1, 4), (2, 4)], None, true), ["oversold"], "{by:?}");
        assert_eq!(judge(by, &orders, &[(0, 4), (1, 4)], None, false), ["ledger unknown"], "{by:?}");
        assert_eq!(judge(by, &orders, &[(0, 4)], None, true), ["oversell unknown"], "{by:?}: only the trial order was sold");
    }
    assert_eq!(judge(MatchedBy::Id, &orders, &[(0, 4), (3, 1), (3, 1)], None, true), ["duplicate_order"]);
    let shop = WebShopInfo { lists_orders: true, ..WebShopInfo::default() };
    let all = findings(shop, MatchedBy::Id, &orders, &[(0, 4), (1, 4)], None, true);
    assert_eq!(
        [&ACCEPTED_LISTED, &ACCEPTED_UNLISTED, &ACCEPTED_UNLISTED_IN_STOCK].map(|orders| orders.count_in(&all)),
        [2, 2, 1].map(Some)
    );
    let partial = findings(shop, MatchedBy::Id, &orders, &[(0, 4), (1, 4)], None, false);
    assert_eq!(ACCEPTED_UNLISTED_IN_STOCK.count_in(&partial), Some(0));
    let has_sales = |all: &[Finding]| all.iter().any(|finding| finding.sales.is_some());
    assert!(has_sales(&all) && !has_sales(&partial), "a part of the list does not show how much was sold");
}

#[test]
fn a_stock_that_agrees_with_the_list_is_not_blamed_for_a_refused_order_in_it() {
    assert_eq!(judge(MatchedBy::Key, &[(2, SOLD), (1, REFUSED)], &[(0, 2), (1, 1)], Some(7), true), ["refused_but_applied"]);
}
