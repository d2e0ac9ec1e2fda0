//! Seats, limits, amounts and ids, in a shop with two events of ten tickets at 5.00.

use ticketcd_history::annotation::{NO_REVISION, OrderClosed, OrderOutcome, OrderPlaced};
use ticketcd_history::event::Event;
use ticketcd_history::web_shop::{ListedOrder, Offer, SentAs, WebShopEvent, WebShopInfo};
use ticketcd_history::{Blob, OrderKey};

use super::tests::{judge_events, outline};
use crate::core::verdict::Finding;
use crate::shop::answers::{ORDERS_BEYOND_LIMIT, RACES_FOR_LIMIT};

#[derive(Clone)]
struct Order {
    user: &'static str,
    event: u32,
    quantity: i64,
    seats: &'static [&'static str],
    outcome: OrderOutcome,
    paid_cents: i64,
    is_listed: bool,
}

const SOLD: Order = Order {
    user: "ann",
    event: 0,
    quantity: 2,
    seats: &[],
    outcome: OrderOutcome::Sold { revision: NO_REVISION },
    paid_cents: 0,
    is_listed: true,
};

fn shop() -> WebShopInfo {
    WebShopInfo { lists_orders: true, lists_keys: true, ..WebShopInfo::default() }
}

/// The list may lack orders of the `doubted` events.
fn findings(shop: WebShopInfo, orders: &[Order], doubted: &[u32]) -> Vec<Finding> {
    let of_shop = |event| Event::WebShop(Box::new(event));
    let offer = |event: u32| {
        let sent_as = Some(SentAs { event: format!("sent-{event}"), kind: String::new() });
        Offer { event: event.to_string().into(), event_name: "Show".to_owned(), kind: "pink".into(), total: 10, price_cents: 500, sent_as }
    };
    let mut events = Vec::from([0, 1].map(|event| of_shop(WebShopEvent::Offered(offer(event)))));
    let mut list = Vec::new();
    for (sequence, Order { user, event, quantity, seats, outcome, paid_cents, is_listed }) in (0..).zip(orders.iter().cloned()) {
        let (order, items) = (OrderKey { buyer: 1, sequence }, vec![("pink".into(), quantity)]);
        let seats = |is_shown: bool| seats.iter().filter(move |_| is_shown).map(|seat| Blob::from(*seat));
        events.extend([
            Event::OrderPlaced(OrderPlaced { order, user: user.into(), event: event.to_string().into(), items, due: 1, sent: 1 }),
            of_shop(WebShopEvent::Keyed { order, key: format!("key-{sequence}").into() }),
            of_shop(WebShopEvent::Confirmed { order, ids: Vec::new(), is_free: false, seats: seats(shop.reports_seats).collect() }),
            Event::OrderClosed(OrderClosed { order, done: 2, outcome, paid_cents, attempts: 1, seats: Vec::new() }),
        ]);
        let seats = seats(shop.lists_seats).map(|seat| (event, seat)).collect();
        let entry = ListedOrder { order: Some(order), lines: vec![(event, quantity)], seats, ..ListedOrder::default() };
        list.extend(is_listed.then(|| of_shop(WebShopEvent::Listed(entry))));
    }
    events.extend(list);
    events.push(of_shop(WebShopEvent::Read { list_doubt: (!doubted.is_empty()).then(String::new), doubted: doubted.to_vec() }));
    judge_events(shop, events)
}

fn found(shop: WebShopInfo, orders: &[Order]) -> String {
    outline(findings(shop, orders, &[])).join(" ")
}

fn explanation(shop: WebShopInfo, orders: &[Order]) -> String {
    findings(shop, orders, &[]).into_iter().flat_map(|finding| finding.anomalies).next().unwrap().first.explanation.join(" ")
}

#[test]
fn a_seat_of_an_event_belongs_to_one_order() {
    let (confirming, listing) = (WebShopInfo { reports_seats: true, ..shop() }, WebShopInfo { lists_seats: true, ..shop() });
    let with = |event, seats| [Order { seats: &["A1", "A2"], ..SOLD }, Order { event, seats, ..SOLD }];
    let both = |orders: [Order; 2]| [confirming, listing].map(|shop| found(shop, &orders));
    assert_eq!(both(with(0, &["A3", "A4"])), ["", ""]);
    assert_eq!(both(with(1, &["A1", "A2"])), ["", ""]);
    assert_eq!(both(with(0, &["A2", "A3"])), ["seat_confirmed_twice", "seat_sold_twice"]);
    assert_eq!(both(with(0, &["A1"])), ["answers unknown", "oversell unknown"], "the description misreads the seats");
    assert_eq!(both(with(0, &["A3", "A3"])), ["seat_confirmed_twice", "seat_sold_twice"]);
    let text = explanation(confirming, &with(0, &["A2", "A3"]));
    assert!(text.contains("order key-1 was confirmed with seat A2 of event sent-0. Order key-0 had been"), "{text}");
}

#[test]
fn a_limit_holds_for_each_user_and_event_by_confirmations_and_by_the_list() {
    let shop = WebShopInfo { limit_per_user: Some(3), ..shop() };
    let after_two = |second| found(shop, &[SOLD, second]);
    assert_eq!(after_two(Order { quantity: 1, ..SOLD }), "");
    assert_eq!(after_two(Order { user: "bob", ..SOLD }), "");
    assert_eq!(after_two(Order { event: 1, ..SOLD }), "");
    assert_eq!(after_two(Order { outcome: OrderOutcome::Unknown, is_listed: false, ..SOLD }), "");
    assert_eq!(after_two(SOLD), "limit_exceeded");
    assert_eq!(after_two(Order { outcome: OrderOutcome::Accepted, ..SOLD }), "limit_exceeded");
    let tests = |quantity| {
        let refused = Order { quantity, outcome: OrderOutcome::Conflict, is_listed: false, ..SOLD };
        ORDERS_BEYOND_LIMIT.count_in(&findings(shop, &[SOLD, refused], &[]))
    };
    assert_eq!([1, 2, 9].map(tests), [None, Some(1), None], "only eight tickets are left");
}

/// An order for one of two tickets, which is in flight during `time`.
fn single(sequence: u32, time: std::ops::Range<u64>, outcome: OrderOutcome) -> [Event; 2] {
    let order = OrderKey { buyer: sequence, sequence };
    let items = vec![("pink".into(), 1)];
    [
        Event::OrderPlaced(OrderPlaced { order, user: "ann".into(), event: "e".into(), items, due: time.start, sent: time.start }),
        Event::OrderClosed(OrderClosed { order, done: time.end, outcome, paid_cents: 0, attempts: 1, seats: Vec::new() }),
    ]
}

fn offer_of_two() -> Event {
    Event::WebShop(Box::new(WebShopEvent::Offered(Offer { event: "e".into(), kind: "pink".into(), total: 2, ..Offer::default() })))
}

#[test]
fn a_limit_is_raced_only_by_orders_that_overlap() {
    let races = |sold: std::ops::Range<u64>, refused: std::ops::Range<u64>| {
        let mut events = [single(1, sold, SOLD.outcome), single(2, refused, OrderOutcome::Conflict)].concat();
        events.sort_by_key(Event::time);
        events.insert(0, offer_of_two());
        RACES_FOR_LIMIT.count_in(&judge_events(WebShopInfo { limit_per_user: Some(1), ..WebShopInfo::default() }, events))
    };
    assert_eq!([races(1..3, 2..4), races(1..4, 2..3), races(1..2, 3..4)], [Some(1), Some(1), None]);
}

#[test]
fn a_lone_refusal_that_only_an_unknown_order_excuses_does_not_pass_against_the_stock() {
    let with = |left| {
        let of_shop = |event| Event::WebShop(Box::new(event));
        let mut events = vec![offer_of_two()];
        events.extend([single(1, 1..2, SOLD.outcome), single(2, 3..4, OrderOutcome::Unknown)].concat());
        events.push(of_shop(WebShopEvent::LastCall { at: 5 }));
        events.extend(single(3, 6..7, OrderOutcome::SoldOut));
        events.push(of_shop(WebShopEvent::Left { offer: 0, tickets: left }));
        events.push(of_shop(WebShopEvent::Read { list_doubt: None, doubted: Vec::new() }));
        outline(judge_events(WebShopInfo { reads_stock: true, ..WebShopInfo::default() }, events)).join(" ")
    };
    assert_eq!([0, 1].map(with), ["", "oversell unknown"]);
}

#[test]
fn an_amount_is_the_price_of_the_tickets() {
    let shop = WebShopInfo { lists_orders: false, ..shop() };
    assert_eq!(found(shop, &[Order { paid_cents: 1_000, ..SOLD }]), "");
    assert_eq!(found(shop, &[Order { paid_cents: 999, ..SOLD }]), "wrong_amount");
    let text = explanation(shop, &[Order { paid_cents: 999, ..SOLD }]);
    assert!(text.ends_with("order key-0 for 2 tickets of event sent-0 was charged 9.99, but these tickets cost 10.00."), "{text}");
}

#[test]
fn a_list_that_may_be_capped_does_not_excuse_the_shorter_lists_of_other_events() {
    let orders = [SOLD, Order { event: 1, is_listed: false, ..SOLD }];
    assert_eq!([0, 1].map(|doubted| outline(findings(shop(), &orders, &[doubted])).join(" ")), ["lost_order", "ledger unknown"]);
}
