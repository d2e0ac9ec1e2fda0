//! Crowds whose table of outcomes is known, or is worked out a second time, one fan after the other.

use std::collections::BTreeMap;

use itertools::Itertools as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use ticketcd_base::settings::fate::Fate;
use ticketcd_base::terminal::Screen;
use ticketcd_history::annotation::{OrderClosed, OrderOutcome, OrderPlaced};
use ticketcd_history::driver::Paused;
use ticketcd_history::event::Event;
use ticketcd_history::impact::{HeldBack, Impact};
use ticketcd_history::program::ProgramInfo;
use ticketcd_history::run_info::{CrowdInfo, FORMAT_VERSION, RunInfo};
use ticketcd_history::web_shop::{ListedOrder, Offer, WebShopEvent, WebShopInfo};
use ticketcd_history::{Nanos, OrderKey};
use ticketcd_synth::testing::{Record, RequestOutcome, Shape, Simulation};

use super::history::{History, MS, OPEN_LOOP, Run};
use crate::deciding::objectives::ObjectiveOutcome::{Met, Missed, Unknown};
use crate::measuring::fates::FateTable;
use crate::rendering::summary;
use crate::writing::export::write_orders;

const PATIENCE: Nanos = 5_000 * MS;

fn crowd(fans: u32) -> Option<CrowdInfo> {
    Some(CrowdInfo { fans, over_nanos: 10_000 * MS, patience_nanos: PATIENCE, timeout_nanos: 3_000 * MS })
}

fn shop(stock: i64) -> Simulation {
    Simulation::new(&Shape { events: 1, stock, ..Shape::default() })
}

fn arrive(shop: &mut Simulation, fan: u32, kind: &str, quantity: i64) -> OrderKey {
    shop.place(fan, &format!("u{fan}"), "e1", &[(kind, quantity)])
}

fn serve(shop: &mut Simulation, order: OrderKey, outcome: RequestOutcome) {
    if let Ok(basket) = shop.decide(order, false) {
        shop.commit(basket, true, outcome);
    }
}

fn run_of(Record { info, mut events }: Record, fans: u32) -> Run {
    // The simulation makes each order due when it is placed, but a fan's further orders are due at its arrival.
    let mut arrivals = BTreeMap::new();
    for event in &mut events {
        if let Event::OrderPlaced(placed) = event {
            placed.due = *arrivals.entry(placed.order.buyer).or_insert(placed.due);
        }
    }
    Run::of(&RunInfo { crowd: crowd(fans), ..info }, &events, OPEN_LOOP)
}

fn table(run: &Run) -> &FateTable {
    run.report.result.fates.as_ref().unwrap()
}

fn counts(run: &Run) -> Vec<(Fate, u64)> {
    table(run).rows.iter().map(|row| (row.fate, row.count)).collect()
}

fn measured(run: &Run, metric: &str) -> Option<f64> {
    let bound = if metric.ends_with("p50") || metric.ends_with("p99") { "1s" } else { "1" };
    run.decide(&format!("{metric} below {bound}")).measured
}

fn export(run: &Run) -> Vec<BTreeMap<String, String>> {
    let mut file = Vec::new();
    write_orders(&run.report, &mut file).unwrap();
    csv::Reader::from_reader(file.as_slice()).into_deserialize().map(Result::unwrap).collect()
}

/// Ten fans for six pink tickets, of whom one never arrives.
fn troubled_sale() -> Run {
    let mut shop = shop(6);
    let first = arrive(&mut shop, 0, "pink", 2);
    serve(&mut shop, first, RequestOutcome::Responded);
    // Four tickets are left when these two arrive, which is enough for only one of them.
    let in_time = arrive(&mut shop, 1, "pink", 4);
    let too_greedy = arrive(&mut shop, 2, "pink", 5);
    let impatient = arrive(&mut shop, 3, "yellow", 1);
    for (fan, outcome) in [(4, RequestOutcome::UnknownApplied), (5, RequestOutcome::UnknownNotApplied), (6, RequestOutcome::Responded)] {
        let order = arrive(&mut shop, fan, "pink", 2);
        serve(&mut shop, order, outcome);
    }
    let too_late = arrive(&mut shop, 7, "pink", 1);
    serve(&mut shop, too_late, RequestOutcome::Responded);
    let second_choice = arrive(&mut shop, 7, "yellow", 1);
    serve(&mut shop, second_choice, RequestOutcome::Responded);
    shop.wait(2_000 * MS);
    serve(&mut shop, in_time, RequestOutcome::Responded);
    serve(&mut shop, too_greedy, RequestOutcome::Responded);
    shop.wait(PATIENCE);
    serve(&mut shop, impatient, RequestOutcome::Responded);
    arrive(&mut shop, 8, "yellow", 1);
    run_of(shop.finish(), 10)
}

#[test]
fn every_fan_ends_in_exactly_one_way() {
    let run = troubled_sale();
    assert_eq!(
        counts(&run),
        [(Fate::GotTickets, 3), (Fate::SoldOut, 2), (Fate::GaveUp, 3), (Fate::Unfinished, 1), (Fate::NeverArrived, 1)]
    );
    let metrics = ["fans.overtaken", "fans.charged_after_leaving", "fans.waited_over_bound", "fans.gave_up.p99"];
    assert_eq!(metrics.map(|metric| measured(&run, metric)), [2.0, 2.0, 3.0, 5_000.0].map(Some));
    // The two fans without an outcome might have waited too long as well, and so might the two who gave up at once.
    let outcomes = [3, 7, 8].map(|bound| run.decide(&format!("fans.waited_over_bound below {bound}")).outcome);
    assert_eq!(outcomes, [Missed, Unknown, Met]);
    assert_eq!(run.decide("fans.got_tickets.p99 below 4s").outcome, Unknown, "half of the crowd got no response");
    assert_eq!(["orders.waited_over_bound", "fans.refused.p50"].map(|metric| measured(&run, metric)), [None, None]);
}

#[test]
fn every_output_has_the_table_and_the_harms() {
    let run = troubled_sale();
    let on_terminal = summary::render(&run.report.result, Screen::plain(80));
    assert!(on_terminal.lines().all(|line| line.chars().count() <= 80), "{on_terminal}");
    assert!(run.summary().contains("sold out 2 2.0 s 2.0 s 2 gave up 3"), "{on_terminal}");
    assert!(!on_terminal.contains("buyers") && !on_terminal.contains("Latency"), "{on_terminal}");
    for text in [run.summary(), run.file("summary.md"), run.file("report.html"), summary::brief(&run.report.result, Screen::none())] {
        for phrase in ["10 fans", "aited over 1 s", "never arrived", "2 fans were overtaken", "2 fans were charged after leaving"] {
            assert!(text.contains(phrase), "{phrase:?} is not in:\n{text}");
        }
    }
}

/// What the naive definition makes of a fan.
#[derive(Debug, PartialEq)]
struct Fan {
    fate: &'static str,
    wait_us: u64,
    is_overtaken: bool,
    is_charged: bool,
}

fn naive_fans(events: &[Event], stock: i64, bought: &[OrderKey]) -> BTreeMap<u32, Fan> {
    let placed = events.iter().filter_map(|event| if let Event::OrderPlaced(placed) = event { Some(placed) } else { None }).collect_vec();
    let closed = events.iter().filter_map(|event| if let Event::OrderClosed(closed) = event { Some(closed) } else { None }).collect_vec();
    let arrival = |fan: u32| placed.iter().find(|order| order.order.buyer == fan).unwrap().due;
    let came_in_time = |wish: &&&OrderPlaced| {
        let (kind, quantity) = &wish.items[0];
        let rivals = placed.iter().filter(|other| bought.contains(&other.order) && other.items[0].0 == *kind);
        let earlier = rivals.filter(|other| arrival(other.order.buyer) <= arrival(wish.order.buyer));
        stock - earlier.map(|other| other.items[0].1).sum::<i64>() >= *quantity
    };
    let describe = |fan: u32| {
        let last = closed.iter().rfind(|order| order.order.buyer == fan).unwrap();
        let wait = last.done - arrival(fan);
        let fate = match last.outcome {
            _ if wait / 1_000 > PATIENCE / 1_000 => "gave_up",
            OrderOutcome::Sold { .. } => "got_tickets",
            OrderOutcome::SoldOut => "sold_out",
            _ => "gave_up",
        };
        let (kind, quantity) = &placed.iter().find(|order| order.order == last.order).unwrap().items[0];
        let sold = placed.iter().filter(|other| bought.contains(&other.order) && other.items[0].0 == *kind).map(|other| other.items[0].1);
        let has_missed_out =
            fate == "sold_out" || fate == "gave_up" && !bought.contains(&last.order) && stock - sold.sum::<i64>() < *quantity;
        let is_overtaken = has_missed_out && placed.iter().filter(|order| order.order.buyer == fan).any(|order| came_in_time(&order));
        Fan { fate, wait_us: wait.min(PATIENCE) / 1_000, is_overtaken, is_charged: fate == "gave_up" && bought.contains(&last.order) }
    };
    placed.iter().map(|order| order.order.buyer).unique().map(|fan| (fan, describe(fan))).collect()
}

/// Fans are served in any order, some lose their response, and some try the other ticket type. Also returns the orders that took effect.
fn random_sale(seed: u64, fans: u32, stock: i64) -> (Record, Vec<OrderKey>) {
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    let mut shop = shop(stock);
    let mut waiting = Vec::new();
    let mut served = Vec::new();
    let mut arrivals = 0..fans;
    while !arrivals.is_empty() || !waiting.is_empty() {
        shop.wait(random.random_range(0..300) * MS);
        if (waiting.is_empty() || random.random_bool(0.55))
            && let Some(fan) = arrivals.next()
        {
            waiting.push(arrive(&mut shop, fan, "pink", random.random_range(1..=4)));
            continue;
        }
        let order = waiting.swap_remove(random.random_range(0..waiting.len()));
        let outcome = match random.random_range(0..10) {
            0 => RequestOutcome::UnknownApplied,
            1 => RequestOutcome::UnknownNotApplied,
            _ => RequestOutcome::Responded,
        };
        match shop.decide(order, false) {
            Ok(basket) => served.push(shop.commit(basket, true, outcome)),
            Err(_) if order.sequence == 1 && random.random_bool(0.5) => waiting.push(arrive(&mut shop, order.buyer, "yellow", 3)),
            Err(_) => {}
        }
    }
    served.retain(|order| shop.has_bought(*order));
    (shop.finish(), served)
}

#[test]
fn the_table_and_the_export_agree_with_the_naive_definition() {
    const FANS: u32 = 60;
    const STOCK: i64 = 30;
    let mut harms = [0, 0];
    for seed in 0..12 {
        let (record, bought) = random_sale(seed, FANS, STOCK);
        let expected = naive_fans(&record.events, STOCK, &bought);
        let run = run_of(record, FANS);

        let rows = export(&run);
        let last_orders = rows.iter().filter(|row| !row["fate"].is_empty()).collect_vec();
        assert_eq!(last_orders.len(), FANS as usize);
        for row in last_orders {
            let fan = &expected[&row["buyer"].parse().unwrap()];
            let wait_ms = format!("{:.3}", fan.wait_us as f64 / 1e3);
            let cells = ["fate", "wait_ms", "overtaken", "charged_after_leaving"].map(|column| row[column].as_str());
            assert_eq!(cells, [fan.fate, &wait_ms, &fan.is_overtaken.to_string(), &fan.is_charged.to_string()], "seed {seed}: {row:?}");
        }

        assert_eq!(table(&run).total(), u64::from(FANS));
        for (fate, waits) in expected.values().map(|fan| (fan.fate, fan.wait_us as f64 / 1e3)).into_group_map() {
            let waits = waits.into_iter().sorted_by(f64::total_cmp).collect_vec();
            let percentile = |share: f64| waits[(share * waits.len() as f64).ceil() as usize - 1];
            let over_bound = waits.iter().filter(|wait| **wait > 1_000.0).count() as f64;
            let cells =
                [("count", waits.len() as f64), ("p50", percentile(0.5)), ("p99", percentile(0.99)), ("waited_over_bound", over_bound)];
            for (column, value) in cells {
                let figure = measured(&run, &format!("fans.{fate}.{column}")).unwrap();
                // Histograms keep three digits.
                assert!((figure - value).abs() <= 0.001 * value, "seed {seed}: {fate}.{column} is {figure}, not {value}");
            }
        }
        let overtaken = expected.values().filter(|fan| fan.is_overtaken).count();
        let charged = expected.values().filter(|fan| fan.is_charged).count();
        let figures = ["fans.overtaken", "fans.charged_after_leaving"].map(|metric| measured(&run, metric));
        assert_eq!(figures, [overtaken, charged].map(|fans| Some(fans as f64)), "seed {seed}");
        harms = [harms[0] + overtaken, harms[1] + charged];
    }
    assert!(harms.iter().all(|fans| *fans >= 10), "the seeds provoke too few harms: {harms:?}");
}

/// A web shop with two tickets. Each fan asks for one, and has its arrival and its end in milliseconds.
fn web_sale(fans: &[(Nanos, Nanos, OrderOutcome)], listed: Option<&[u32]>) -> Run {
    web_sale_with(Vec::new(), fans, listed)
}

fn web_sale_with(further: Vec<Event>, fans: &[(Nanos, Nanos, OrderOutcome)], listed: Option<&[u32]>) -> Run {
    let mut events = History::lasting(10_000 * MS).events;
    events.extend(further);
    let offer = Offer { event: "e".into(), kind: "pink".into(), total: 2, price_cents: 100, ..Offer::default() };
    events.insert(0, Event::WebShop(Box::new(WebShopEvent::Offered(offer))));
    for ((arrival, end, outcome), buyer) in fans.iter().cloned().zip(0..) {
        let order = OrderKey { buyer, sequence: 1 };
        let due = arrival * MS;
        let items = vec![("pink".into(), 1)];
        events.push(Event::OrderPlaced(OrderPlaced { order, user: "u".into(), event: "e".into(), items, due, sent: due }));
        events.push(Event::OrderClosed(OrderClosed { order, done: end * MS, outcome, paid_cents: 0, attempts: 1, seats: Vec::new() }));
    }
    let entry =
        |buyer: &u32| ListedOrder { order: Some(OrderKey { buyer: *buyer, sequence: 1 }), lines: vec![(0, 1)], ..ListedOrder::default() };
    let reading = listed.into_iter().flatten().map(entry).map(WebShopEvent::Listed);
    let reading = reading.chain([WebShopEvent::Read { list_doubt: None, doubted: Vec::new() }]);
    events.extend(reading.map(|event| Event::WebShop(Box::new(event))));
    let shop =
        WebShopInfo { reports_sold_out: true, lists_orders: listed.is_some(), lists_keys: listed.is_some(), ..WebShopInfo::default() };
    let program = Some(ProgramInfo { web_shop: Some(shop), ..ProgramInfo::default() });
    let info = RunInfo { format_version: FORMAT_VERSION, program, crowd: crowd(fans.len() as u32), ..RunInfo::default() };
    Run::of(&info, &events, OPEN_LOOP)
}

const SOLD: OrderOutcome = OrderOutcome::Sold { revision: 0 };

#[test]
fn a_web_shop_without_a_list_leaves_the_harms_open() {
    let fans = [(1, 500, OrderOutcome::Unknown), (2, 500, OrderOutcome::Accepted), (3, 900, OrderOutcome::SoldOut), (4, 6_000, SOLD)];
    let run = web_sale(&fans, None);
    assert_eq!(counts(&run), [(Fate::Accepted, 1), (Fate::SoldOut, 1), (Fate::GaveUp, 2)]);
    let text = run.summary();
    // If the first fan's order was lost, the second and the last fan got the tickets, and overtook the other two.
    assert!(text.contains("At least 1 fan was charged after leaving") && text.contains("Up to 2 fans were overtaken"), "{text}");
    assert_eq!(run.decide("fans.charged_after_leaving below 2").outcome, Unknown);
    assert_eq!(export(&run)[0]["charged_after_leaving"], "unknown");

    let listed = web_sale(&fans, Some(&[1, 3]));
    assert_eq!(listed.decide("fans.charged_after_leaving below 2").outcome, Met);
    assert_eq!(measured(&listed, "fans.overtaken"), Some(2.0));
}

#[test]
fn fans_who_arrive_together_do_not_overtake_each_other() {
    let overtaken =
        |arrival| measured(&web_sale(&[(arrival, 900, OrderOutcome::SoldOut), (5, 10, SOLD), (5, 20, SOLD)], None), "fans.overtaken");
    assert_eq!([4, 5, 6].map(overtaken), [1.0, 0.0, 0.0].map(Some));
}

#[test]
fn a_wait_that_ticketcd_may_have_caused_misses_no_objective() {
    let outcomes = |own_doing: Vec<Event>, end_ms| {
        let run = web_sale_with(own_doing, &[(1_000, end_ms, SOLD)], None);
        ["fans.waited_over_bound below 1", "fans.got_tickets.p50 below 1s"].map(|objective| run.decide(objective).outcome)
    };
    let pause = || Event::Paused(Paused { from: 1_500 * MS, until: 1_700 * MS, driver: None });
    let held_back = Impact { held_back: HeldBack { for_leases: 1, ..HeldBack::default() }, ..Impact::default() };
    assert_eq!(outcomes(Vec::new(), 2_100), [Missed; 2]);
    assert_eq!(outcomes(vec![pause()], 2_100), [Unknown; 2]);
    assert_eq!(outcomes(vec![pause()], 3_000), [Missed; 2], "the pause is too short to explain that");
    assert_eq!(outcomes(vec![Event::Impact(Box::new(held_back))], 3_000), [Unknown; 2]);
}

#[test]
fn a_late_receipt_does_not_lengthen_the_sale() {
    let mut shop = shop(2);
    for (fan, kind) in [(0, "pink"), (1, "yellow")] {
        let order = arrive(&mut shop, fan, kind, 2);
        serve(&mut shop, order, RequestOutcome::Responded);
    }
    shop.wait(PATIENCE);
    let last_sale = |record: Record| run_of(record, 2).report.result.tickets.unwrap().last_sale_seconds.unwrap();
    let prompt = shop.finish();
    let mut late = Record { info: prompt.info.clone(), events: prompt.events.clone() };
    for event in &mut late.events {
        if let Event::OrderClosed(closed) = event {
            closed.done += 3_000 * MS;
        }
    }
    assert_eq!(last_sale(late), last_sale(prompt));
}
