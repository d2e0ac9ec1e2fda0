//! `seats` on a real member. What was sold is read back from etcd.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use itertools::Itertools as _;
use serde_json::Value;
use ticketcd::scenario::types::{Load, Strategy};
use ticketcd_base::settings::streams::stream;
use ticketcd_client::gate::{GatedFault, SaleGate};
use ticketcd_client::record::Sink;
use ticketcd_history::annotation::{OrderOutcome, Purpose};
use ticketcd_history::call::CallOutcome;
use ticketcd_history::request::{Request, Txn};
use ticketcd_history::{Blob, OrderKey};
use ticketcd_shop::shop::queries::{event_of, revenue_of};
use ticketcd_shop::shop::{BuyerState, Cancel, Cancelling, Order, PurchaseResult, RetryPolicy, Shop, StrategyContext};
use tokio::task::JoinSet;

use crate::fixtures::shop::{EVENT, ShopFixture, is_sold, memory, order, purchases};
use crate::member::{Kept, TIMEOUT};
use crate::support::ticketcd;

fn load() -> Load {
    Load { strategy: Strategy::with_defaults("seats").unwrap(), ..Load::default() }
}

async fn open(stock: &[(&str, i64)]) -> Arc<ShopFixture> {
    let fixture = ShopFixture::new(&[], stock, &load()).await;
    fixture.shop.prepare(&mut fixture.caller(&Sink::discarding()), &[EVENT.to_owned()]).await.unwrap();
    fixture.put(fixture.keys.search_type("concert"), br#"["e1"]"#.to_vec()).await;
    Arc::new(fixture)
}

async fn close(fixture: &ShopFixture) {
    fixture.shop.restore(&mut fixture.caller(&Sink::discarding()), &[EVENT.to_owned()]).await.unwrap();
}

/// The same shop in another process, which shares nothing with the first.
fn another_process(fixture: &ShopFixture) -> Arc<Shop> {
    Arc::new(Shop { strategy: load().strategy.start(&StrategyContext::of(1)), ..(*fixture.shop).clone() })
}

/// The order that owns each seat, by the rest of the seat's key.
async fn owners(fixture: &ShopFixture) -> BTreeMap<String, String> {
    let seats = fixture.all(&"t/seat:e1:".into()).await;
    let owner = |value: &[u8]| serde_json::from_slice::<Value>(value).unwrap()["order"].as_str().unwrap().to_owned();
    seats.iter().map(|kv| (kv.key.to_text().replace("t/seat:e1:", ""), owner(kv.value.as_bytes()))).collect()
}

/// The seats on a receipt, in the form of [`owners`].
fn receipt(order: &Order, bought: &PurchaseResult) -> Vec<(String, String)> {
    let id = format!("r1-{}-{}", order.key.buyer, order.key.sequence);
    bought.seats.iter().map(|(kind, seat)| (format!("{}:{seat:010}", kind.to_text()), id.clone())).collect()
}

/// Stands in a receipt for the seats of an order whose transaction was lost five times in a row, which is rare but not impossible.
const ALL_COPIES_LOST: &str = "?";

/// Twenty buyers, spread over the shops, buy one or two pink seats at a time until none is left. Returns their receipts, sorted.
async fn sell_out(fixture: &Arc<ShopFixture>, shops: &[Arc<Shop>], sink: &Sink) -> Vec<(String, String)> {
    let mut crowd = JoinSet::new();
    for (buyer, shop) in (0..20).zip(shops.iter().cloned().cycle()) {
        let mut caller = fixture.caller(sink);
        crowd.spawn(async move {
            let (mut state, mut receipts) = (BuyerState::new(stream(1, "seats", buyer)).with_cancellations(false), Vec::new());
            for sequence in 1..1_000 {
                // Two buyers share each user.
                let order = order(buyer, sequence, &format!("u{}", buyer / 2), &[("pink", 1 + i64::from(sequence % 2))]);
                let bought = shop.buy(&mut caller, &mut state, &order).await;
                receipts.extend(receipt(&order, &bought));
                if bought.outcome == OrderOutcome::Unknown && bought.attempts >= 5 {
                    receipts.push((ALL_COPIES_LOST.to_owned(), format!("r1-{buyer}-{sequence}")));
                }
                if bought.outcome == OrderOutcome::SoldOut && order.items[0].1 == 1 {
                    return receipts;
                }
            }
            panic!("buyer {buyer} never heard that the hall is sold out");
        });
    }
    crowd.join_all().await.concat().into_iter().sorted().collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn buyers_in_two_processes_get_each_seat_once_and_the_counters_are_right_afterwards() {
    let fixture = open(&[("pink", 400), ("pink:0", 7)]).await;
    let sink = Sink::discarding();
    let receipts = sell_out(&fixture, &[Arc::clone(&fixture.shop), another_process(&fixture)], &sink).await;
    assert_eq!(receipts.len(), 400);
    assert_eq!(receipts, Vec::from_iter(owners(&fixture).await));
    for _ in 0..2 {
        close(&fixture).await;
        assert_eq!((fixture.left("pink").await, fixture.left("pink:0").await, fixture.left_of_event().await), (0, 7, 7));
    }
    assert_eq!((fixture.bought().await, owners(&fixture).await.len()), (400, 400));
    let late = fixture.buy(&sink, order(30, 1, "ann", &[("pink:0", 1)])).await;
    assert!(matches!(late.outcome, OrderOutcome::Rejected { .. }), "{late:?}");
}

#[tokio::test]
async fn after_ctrl_c_an_order_gets_no_second_attempt() {
    // Without the user's purchases at hand, the second order of a user has a conflict.
    let (fixture, sink) = (open(&[("pink", 3)]).await, Sink::discarding());
    assert!(is_sold(&fixture.buy(&sink, order(0, 1, "ann", &[("pink", 1)])).await));
    let retried = fixture.buy(&sink, order(1, 1, "ann", &[("pink", 1)])).await;
    assert!(is_sold(&retried) && retried.attempts == 2, "{retried:?}");
    sink.interrupted().cancel();
    let stopped = fixture.buy(&sink, order(2, 1, "ann", &[("pink", 1)])).await;
    assert_eq!((stopped.outcome, stopped.attempts, owners(&fixture).await.len()), (OrderOutcome::Conflict, 1, 2));
}

#[tokio::test]
async fn an_order_gets_all_its_seats_or_none() {
    let fixture = open(&[("green", 2), ("pink", 5)]).await;
    let (sink, other) = (Sink::discarding(), another_process(&fixture));
    assert!(is_sold(&fixture.buy(&sink, order(0, 1, "ann", &[("green", 1), ("pink", 2)])).await));
    assert!(is_sold(&other.buy(&mut fixture.caller(&sink), &mut memory(), &order(1, 1, "bob", &[("green", 1)])).await));
    // This process still believes that a green seat is free, so only etcd can stop it.
    let refused = fixture.buy(&sink, order(2, 1, "cid", &[("pink", 3), ("green", 1)])).await;
    assert_eq!((&refused.outcome, refused.attempts), (&OrderOutcome::SoldOut, 1));
    assert_eq!((owners(&fixture).await.len(), fixture.purchases("cid").await.len()), (4, 0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_lost_request_and_response_is_settled_by_resending() {
    let fixture = open(&[("pink", 120)]).await;
    let sink = Sink::discarding();
    let before = sink.losses().begin(1);
    let receipts = sell_out(&fixture, &[Arc::clone(&fixture.shop)], &sink).await;
    let lost = sink.losses().end(before);
    assert!(lost.writes > 0 && lost.responses > 0, "{lost:?}");
    let (unsettled, receipts): (Vec<_>, Vec<_>) = receipts.into_iter().partition(|(seat, _)| seat == ALL_COPIES_LOST);
    let settled = owners(&fixture).await.into_iter().filter(|(_, owner)| unsettled.iter().all(|(_, order)| order != owner));
    assert!(unsettled.len() <= 2, "{unsettled:?}");
    assert_eq!(receipts, settled.collect_vec());
    assert_eq!(fixture.bought().await, 120);
}

/// Two buyers with the same random pauses order from a member that does not respond. If both backed off, the one at the idle
/// gate would give up first, because it has one timeout fewer to wait for.
#[tokio::test]
async fn a_buyer_does_not_back_off_while_claims_wait_for_a_fault() {
    const SHORT: Duration = Duration::from_millis(200);
    let (fixture, sink) = (open(&[("pink", 10)]).await, Sink::discarding());
    assert!(is_sold(&fixture.buy(&sink, order(0, 1, "ann", &[("pink", 1)])).await));
    fixture.etcd.pause().await;
    let give_up = async |earlier_timeouts, gate: &Arc<SaleGate>| {
        let mut caller = fixture.caller_with(&fixture.client, &sink, SHORT);
        for _ in 0..earlier_timeouts {
            assert!(caller.call(Purpose::Purchase, &[], Request::Txn(Txn::default())).await.is_timeout());
        }
        fixture.shop.buy(&mut caller, &mut memory().in_sale(3_000, Some(Arc::clone(gate))), &order(1, 1, "bob", &[("pink", 1)])).await
    };
    let fault = GatedFault { fault: 0, share: "50%".parse().unwrap(), follows: false, hold_max: Duration::from_secs(600) };
    let [idle, gathering] = [(); 2].map(|()| Arc::new(SaleGate::new([fault], fault.hold_max, true)));
    idle.open(10);
    gathering.open(10);
    let half_of_the_hall_and_one = (0..6).map(|seat| Blob::from(format!("seat {seat}"))).collect_vec();
    tokio::select! {
        _ = gathering.admit_claim(&half_of_the_hall_and_one) => panic!("this claim must wait for the fault"),
        _ = give_up(6, &idle) => panic!("both buyers have backed off, or neither"),
        bought = give_up(7, &gathering) => assert_eq!((bought.outcome, bought.attempts), (OrderOutcome::Unknown, 5)),
    }
}

async fn cancel(fixture: &ShopFixture, shop: &Shop, order: Order) {
    let cancel = Cancel { key: OrderKey { sequence: 99, ..order.key }, order, due: 0 };
    let cancelling = Cancelling(RetryPolicy { attempts_max: 1, back_off: Duration::ZERO });
    assert!(is_sold(&cancelling.cancel(shop, &mut fixture.caller(&Sink::discarding()), &mut memory(), &cancel).await));
}

#[tokio::test]
async fn a_cancelled_seat_is_sold_again_by_a_process_that_had_seen_the_hall_sold_out() {
    let fixture = open(&[("pink", 3)]).await;
    let (kept, sink, recorder) = Kept::start();
    let first = order(0, 1, "ann", &[("pink", 2)]);
    assert!(is_sold(&fixture.buy(&sink, first.clone()).await) && is_sold(&fixture.buy(&sink, order(1, 1, "bob", &[("pink", 1)])).await));
    assert_eq!(fixture.buy(&sink, order(2, 1, "cid", &[("pink", 1)])).await.outcome, OrderOutcome::SoldOut);
    drop(sink);
    recorder.finish().unwrap();

    cancel(&fixture, &another_process(&fixture), first).await;
    assert_eq!(owners(&fixture).await.into_values().collect_vec(), ["r1-1-1"]);
    // A late copy of the cancelled purchase must not take its seats again, although they are free.
    let copy = Request::Txn(purchases(&kept.events())[0].1.clone());
    assert!(matches!(fixture.client.call(&copy, TIMEOUT).await, CallOutcome::Ok(response) if !response.wrote()));
    assert!(is_sold(&fixture.buy(&Sink::discarding(), order(2, 2, "cid", &[("pink", 2)])).await));
    assert_eq!((owners(&fixture).await.len(), fixture.bought().await), (3, 3));
}

#[tokio::test]
async fn a_hall_of_ten_million_is_one_key_and_its_queries_and_buy_are_right_during_the_sale_and_after_it() {
    let fixture = open(&[("pink", 10_000_000)]).await;
    let sink = Sink::discarding();
    assert_eq!(fixture.all(&"t/".into()).await.len(), 4, "the event, its ticket, its hall and one index");
    fixture.put(fixture.keys.user("ann"), br#"{"name":"Ann","email":"a@example.org","password":"x","role":"customer"}"#.to_vec()).await;
    let cancelled = order(0, 1, "bob", &[("pink", 4)]);
    assert!(is_sold(&fixture.buy(&sink, cancelled.clone()).await));
    cancel(&fixture, &fixture.shop, cancelled).await;
    let buy = ticketcd(&["buy", EVENT, "pink=3", "--buyer", "ann", "--prefix", "t/", "--json", "--endpoints"]);
    let bought = buy.arg(fixture.etcd.endpoint().to_string()).run_async().await.json();
    let seats = bought["tickets"][0]["seats"].as_array().unwrap().iter().map(|seat| format!("pink:{:010}", seat.as_u64().unwrap()));
    assert_eq!(owners(&fixture).await.into_keys().collect_vec(), seats.collect_vec());
    for counter in [10_000_000, 9_999_997] {
        assert_eq!(fixture.left("pink").await, counter);
        let revenue = revenue_of(&fixture.keys, &mut fixture.caller(&sink), "concert").await.unwrap();
        assert_eq!((revenue.sold, revenue.cents), (3, 14_970));
        let found = event_of(&fixture.keys, &mut fixture.caller(&sink), EVENT).await.unwrap();
        assert_eq!(found.events[0].tickets["pink"].left, 9_999_997);
        close(&fixture).await;
    }
}
