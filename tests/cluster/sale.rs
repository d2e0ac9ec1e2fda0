//! Faults that wait for the sale, and what a run says about the sale that it tested. The figures are counted from the history.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::path::Path;

use itertools::Itertools as _;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::call::{CallOutcome, Return};
use ticketcd_history::event::{Event, FaultEvent, FaultStage};
use ticketcd_history::reader::HistoryReader;
use ticketcd_history::request::{Request, TxnOp};
use ticketcd_history::run_dir::RunDir;
use ticketcd_history::watch::{WatchBatch, WatchBody};
use ticketcd_history::{Nanos, Revision};
use ticketcd_model::records::{Ticket, parse};

use crate::support::orders::reconciled_orders;
use crate::support::{Output, Prerequisite, Ticketcd, Until, find_check, read_json, require, ticketcd};

fn command(arguments: &str, out: &Path) -> Ticketcd {
    ticketcd(&["run", "--seed", "1", "--out"]).arg(out).args(&arguments.split_whitespace().collect::<Vec<_>>())
}

fn run(arguments: &str, out: &Path) -> Output {
    command(arguments, out).run()
}

fn events(run: &Path) -> impl Iterator<Item = Event> {
    HistoryReader::open(&RunDir::new(run).history()).unwrap().map(Result::unwrap)
}

/// The latest revision that had been shown at each of these moments. The collectors can be seconds behind, so responses count too.
pub fn revisions_shown_at(run: &Path, moments: &[Nanos]) -> Vec<Revision> {
    let shown = events(run).filter_map(|event| match event {
        Event::Return(Return { done, outcome: CallOutcome::Ok(response), .. }) => Some((done, response.revision)),
        Event::WatchBatch(WatchBatch { at, body: WatchBody::Events(events), .. }) => Some((at, events.last()?.kv.mod_revision)),
        _ => None,
    });
    let shown = shown.collect_vec();
    let latest = |moment: &Nanos| shown.iter().filter(|(at, _)| at <= moment).map(|(_, revision)| *revision).max().unwrap_or(0);
    moments.iter().map(latest).collect()
}

/// The open orders and the tickets left when each fault began, and the tickets left in the end. The shop has one ticket type.
fn at_faults(run: &Path) -> (Vec<(usize, i64)>, i64) {
    let (mut orders, mut stock, mut faults) = (BTreeMap::new(), BTreeMap::new(), Vec::new());
    for event in HistoryReader::open(&RunDir::new(run).history()).unwrap() {
        match event.unwrap() {
            Event::OrderPlaced(placed) => drop(orders.insert(placed.order, placed.sent..u64::MAX)),
            Event::OrderClosed(closed) => orders.get_mut(&closed.order).unwrap().end = closed.done,
            Event::Fault(FaultEvent { at, stage: FaultStage::Injected { .. }, .. }) => faults.push(at),
            Event::WatchBatch(WatchBatch { body: WatchBody::Events(events), .. }) => {
                for event in events {
                    if let Ok(ticket) = parse::<Ticket>(event.kv.value.as_bytes()) {
                        stock.insert(event.kv.mod_revision, ticket.current_quantity);
                    }
                }
            }
            _ => {}
        }
    }
    let left = |revision: Revision| *stock.range(..=revision).next_back().unwrap().1;
    let open_orders = faults.iter().map(|at| orders.values().filter(|open| open.contains(at)).count());
    (open_orders.zip(revisions_shown_at(run, &faults).into_iter().map(left)).collect(), left(Revision::MAX))
}

#[test]
#[ignore = "extended"]
fn the_batched_concert_sells_out_and_every_fault_meets_thousands_of_orders() {
    let out = tempfile::tempdir().unwrap();
    run("concert --strategy batched", out.path()).expect_code(0).expect_unwrapped("5,000 of 5,000 sold").expect_unwrapped("249,500.00");
    let (faults, left) = at_faults(out.path());
    assert!(matches!(faults[..], [(2_000.., 2_500..3_750), (2_000.., 1_000..2_250), (2_000.., 1..750)]), "{faults:?}");
    assert_eq!(left, 0);
}

#[test]
fn lost_updates_are_counted_however_many_buyers_there_are() {
    let out = tempfile::tempdir().unwrap();
    let output = run("contention --strategy naive --buyers 500 --total 2000 --set dataset.users=2000 --json", out.path());
    let mut stock = BTreeMap::new();
    for event in HistoryReader::open(&RunDir::new(out.path()).history()).unwrap() {
        let Event::WatchBatch(WatchBatch { body: WatchBody::Events(events), .. }) = event.unwrap() else { continue };
        stock.extend(events.iter().filter_map(|event| Some((event.kv.mod_revision, parse::<Ticket>(event.kv.value.as_bytes()).ok()?))));
    }
    let too_high = stock.values().tuple_windows().filter(|(before, after)| after.current_quantity >= before.current_quantity).count();
    let result = output.expect_code(1).json();
    let groups = find_check(&result, "conservation")["anomalies"].as_array().unwrap();
    let reported = groups.iter().find(|group| group["kind"] == "lost_update").unwrap()["count"].as_u64().unwrap();
    assert!(too_high > 500 && reported as usize >= too_high * 9 / 10, "{reported} of {too_high}");
}

/// A sale by seat, as its history shows it.
struct SeatSale {
    /// The purchase transactions in flight and the seats sold when each fault began.
    at_faults: Vec<(usize, usize)>,
    /// The keys of the seats, in the order in which they were written.
    seats: Vec<String>,
    /// The transactions that tried to write one of the last five.
    for_last_five: usize,
    /// The different buyers who sent one before a collector had seen that seat sold.
    buyers_for_last_five: usize,
    /// The transactions that were sent for an order whose previous one had got no response.
    resent: usize,
}

impl SeatSale {
    fn of(run: &Path) -> Self {
        let (mut transactions, mut seats, mut faults) = (HashMap::new(), BTreeMap::new(), Vec::new());
        let (mut unanswered, mut resent, mut orders) = (HashSet::new(), 0, HashMap::new());
        for event in HistoryReader::open(&RunDir::new(run).history()).unwrap() {
            match event.unwrap() {
                Event::Invoke(invoke) if !invoke.orders.is_empty() => {
                    orders.insert(invoke.id, invoke.orders[0]);
                    let Request::Txn(txn) = invoke.request else { panic!("{invoke:?}") };
                    let keys =
                        txn.success.iter().filter_map(|write| if let TxnOp::Put(put) = write { Some(put.key.to_text()) } else { None });
                    transactions.insert(invoke.id, (invoke.sent..u64::MAX, keys.collect_vec(), invoke.orders[0]));
                }
                Event::Return(returned) => {
                    let Some(order) = orders.remove(&returned.id) else { continue };
                    resent += usize::from(unanswered.contains(&order) && !returned.retried);
                    transactions.get_mut(&returned.id).unwrap().0.end = returned.done;
                    match returned.outcome {
                        CallOutcome::Ok(_) => drop(unanswered.remove(&order)),
                        CallOutcome::Unknown { .. } => drop(unanswered.insert(order)),
                        CallOutcome::Refused { .. } => drop(transactions.remove(&returned.id)),
                    }
                }
                Event::Fault(FaultEvent { at, stage: FaultStage::Injected { .. }, .. }) => faults.push(at),
                Event::WatchBatch(WatchBatch { at, body: WatchBody::Events(events), .. }) => {
                    for event in events.iter().filter(|event| event.kv.key.as_bytes().starts_with(b"seat:")) {
                        seats.entry((event.kv.mod_revision, event.kv.key.to_text())).or_insert(at);
                    }
                }
                _ => {}
            }
        }
        let in_flight = |at| transactions.values().filter(|(open, ..)| open.contains(&at)).count();
        let sold_by = |shown: Revision| seats.keys().filter(|(revision, _)| *revision <= shown).count();
        let at_faults = faults.iter().copied().map(in_flight).zip(revisions_shown_at(run, &faults).into_iter().map(sold_by)).collect();
        let last_five: HashMap<_, _> = seats.iter().rev().take(5).map(|((_, key), at)| (key.clone(), *at)).collect();
        let for_last_five = transactions.values().filter(|(_, keys, _)| keys.iter().any(|key| last_five.contains_key(key))).count();
        let in_time = transactions.values().filter(|(open, keys, _)| keys.iter().any(|key| last_five.get(key) >= Some(&open.start)));
        let buyers_for_last_five = in_time.map(|(.., order)| order.buyer).unique().count();
        Self { at_faults, seats: seats.into_keys().map(|(_, key)| key).collect(), for_last_five, buyers_for_last_five, resent }
    }
}

mod alone {
    use ticketcd_report::numbers::count;

    use super::*;

    #[test]
    fn the_concert_sells_each_seat_once_with_thousands_of_transactions_in_flight() {
        let out = tempfile::tempdir().unwrap();
        let directory = out.path().join("run");
        // It has the machine to itself, so it can fit its times to it as a user's run does.
        let output = ticketcd(&["run", "concert", "--seed", "1", "--out"]).arg(&directory).env("TICKETCD_TIME_SCALE", "").run();
        output.expect_code(0).expect_unwrapped("5,000 of 5,000 sold").expect_unwrapped("249,500.00");
        let SeatSale { at_faults, seats, for_last_five, buyers_for_last_five, resent } = SeatSale::of(&directory);
        assert!(matches!(at_faults[..], [(2_000.., 1..5_000), (2_000.., 1..5_000), (2_000.., 4_000..5_000)]), "{at_faults:?}");
        assert!(seats.len() == 5_000 && seats.iter().all_unique());
        let result = read_json(&directory.join("result.json"));
        let reported = result["faults"].as_array().unwrap().iter().map(|fault| fault["tickets_sold"].as_u64().unwrap()).collect_vec();
        assert!(reported.iter().zip(&at_faults).all(|(reported, (_, sold))| *reported >= *sold as u64), "{reported:?}, {at_faults:?}");
        let counted = |what: &str| find_check(&result, "oversell")["evidence"][format!("{what}_for_last_five_seats")].as_u64().unwrap();
        assert_eq!(counted("transactions"), for_last_five as u64);
        // The winner's response can show a sale before any collector does.
        assert!((6..=buyers_for_last_five as u64).contains(&counted("buyers")), "{} of {buyers_for_last_five}", counted("buyers"));
        output.expect_unwrapped(&format!("{} buyers raced for the last five seats", count(counted("buyers"))));
        output.expect_unwrapped("ticketcd holds purchases for its faults; for timings, use --fans");
        assert!(result["faults"].as_array().unwrap().iter().any(|fault| fault["held_seconds"].is_number()), "{}", result["faults"]);
        assert_eq!(result["load"]["resent_transactions"], resent);
        output.expect_unwrapped("leader pause, full restart or power loss.");
        assert_eq!(find_check(&result, "raft")["verdict"], "pass");

        let summary = ticketcd(&["check"]).arg(&directory).env("COLUMNS", "100").run().stdout;
        assert!(crate::support::undisturbed_lines(&summary) <= 22 && summary.contains("sold by then"), "{summary}");

        let rows = reconciled_orders(&directory);
        let listed = rows.iter().filter(|row| !row["seats"].is_empty());
        let numbers =
            listed.flat_map(|row| serde_json::from_str::<BTreeMap<String, Vec<u32>>>(&row["seats"]).unwrap().into_values().flatten());
        assert!(numbers.sorted_unstable().eq(1..=5_000));
        let page = std::fs::read_to_string(directory.join("report.html")).unwrap();
        assert!(page.contains("5,000 of 5,000 seats sold") && page.contains("<path class=\"once\""));
    }

    #[test]
    fn the_hard_concert_sells_out_through_every_state_and_its_faults_take_turns() {
        require(Prerequisite::Fuse);
        let out = tempfile::tempdir().unwrap();
        let output = ticketcd(&["run", "hard-concert", "--seed", "1", "--out"]).arg(out.path()).env("TICKETCD_TIME_SCALE", "").run();
        output.expect_code(0).expect_unwrapped("10,000 of 10,000 sold");
        output.expect_unwrapped("Survived compaction, defragmentation, snapshot transfer, leader pause, full restart, power loss");
        let logs = ["m1", "m2", "m3"].map(|member| std::fs::read_to_string(out.path().join(format!("members/{member}.log"))).unwrap());
        for message in ["finished scheduled compaction", "finished defragmenting", "applied snapshot", "promote member"] {
            assert!(logs.iter().any(|log| log.contains(message)), "no member logged {message:?}");
        }
        let result = read_json(&out.path().join("result.json"));
        let faults = result["faults"].as_array().unwrap();
        let sold = faults.iter().map(|fault| fault["tickets_sold"].as_u64().unwrap()).collect_vec();
        let shares = [300, 1_500, 2_700, 3_800, 4_500, 4_600, 4_800, 6_000, 7_000, 7_000, 8_700];
        assert_eq!(sold.len(), shares.len() + 3);
        // Cancellations in flight can take the count a little below the share that triggered the fault.
        assert!(sold.iter().zip(shares).all(|(sold, share)| (share - 50..share + 700).contains(sold)), "{sold:?}");
        assert!(sold[shares.len()..].iter().all(|sold| (9_500..10_000).contains(sold)), "{sold:?}");
        // Only the second transfer and the slow disk of m3 are meant to overlap with other faults.
        let is_injection = |event| match event {
            Event::Fault(FaultEvent { fault: 6 | 9, .. }) => None,
            Event::Fault(FaultEvent { stage: FaultStage::Injected { .. }, .. }) => Some(true),
            Event::Fault(FaultEvent { stage: FaultStage::Healed { .. }, .. }) => Some(false),
            _ => None,
        };
        assert_eq!(events(out.path()).filter_map(is_injection).collect_vec(), [true, false].repeat(12));
        for (check, evidence) in [("watch", "events"), ("leases", "expiries_judged"), ("durability", "restarts")] {
            assert!(find_check(&result, check)["evidence"][evidence].as_u64() > Some(0), "{check} has no {evidence}");
        }
        assert!(result["load"]["cancelled"].as_u64() > Some(0));
        let purposes: HashSet<_> =
            events(out.path()).filter_map(|event| if let Event::Invoke(invoke) = event { Some(invoke.purpose) } else { None }).collect();
        for purpose in [Purpose::SeatMap, Purpose::PastRevenue, Purpose::Background] {
            assert!(purposes.contains(&purpose), "no request for {purpose:?}");
        }
        assert_eq!(find_check(&result, "reads")["evidence"]["ranges_too_old"], 0);
    }

    #[test]
    #[ignore = "extended"]
    fn four_drivers_sell_each_seat_once_and_every_fault_meets_the_sale() {
        let out = tempfile::tempdir().unwrap();
        let output = command("concert --drivers 4", out.path()).env("TICKETCD_TIME_SCALE", "").run();
        output.expect_code(0).expect_unwrapped("5,000 of 5,000 sold");
        let SeatSale { at_faults, seats, .. } = SeatSale::of(out.path());
        assert!(matches!(at_faults[..], [(1.., 1..5_000), (1.., 1..5_000), (1.., 1..5_000)]), "{at_faults:?}");
        assert!(seats.len() == 5_000 && seats.iter().all_unique());
    }
}

/// Runs a small concert with ten seeds, and asserts that each oversells and has all these sentences.
pub fn assert_oversold_with_ten_seeds(concert: impl Fn(Ticketcd) -> Ticketcd, sentences: &[&str]) {
    for seed in 1..=10 {
        let out = tempfile::tempdir().unwrap();
        let small = ticketcd(&[
            "run",
            "concert",
            "--members",
            "1",
            "--stock",
            "200",
            "--buyers",
            "150",
            "--no-faults",
            "--seed",
            &seed.to_string(),
        ]);
        let small = small.set(&["cluster.election_timeout=100ms", "cluster.heartbeat_interval=10ms"]).arg("--out").arg(out.path());
        let output = concert(small).run();
        let sold = ticketcd_report::numbers::count(SeatSale::of(out.path()).seats.len() as u64);
        output.expect_code(1).expect_unwrapped(&format!("{sold} tickets were sold, but only 200 exist."));
        sentences.iter().for_each(|sentence| _ = output.expect_unwrapped(sentence));
    }
}

#[test]
fn looking_before_writing_oversells_and_the_strategy_is_blamed() {
    assert_oversold_with_ten_seeds(
        |concert| concert.args(&["--strategy", "naive-seats"]),
        &[
            "`naive-seats` sold seats that were already taken. etcd kept its guarantees.",
            "Two buyers saw the same seat free",
            "--strategy seats",
        ],
    );
}

#[test]
#[ignore = "extended"]
fn seats_are_cancelled_and_resold_under_faults_while_queries_run() {
    let out = tempfile::tempdir().unwrap();
    let output = run("quickstart --strategy seats --set load.mix.cancel=15 --json", out.path());
    let result = output.expect_code(0).json();
    assert!(result["load"]["cancelled"].as_u64() > Some(0) && result["tickets"]["types_sold_out"].as_u64() > Some(0), "{}", result["load"]);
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
    let output = command("quickstart --members 1 --stock 100000 --buyers 20", out.path()).until(Until::Operations(300)).run();
    output.expect_code(0).expect_unwrapped("the last one was never at stake");
}

#[test]
fn a_sale_that_is_over_before_its_only_fault_is_unknown() {
    let directory = tempfile::tempdir().unwrap();
    let scenario = r#"
        name = "late"
        cluster.members = 1
        dataset = { events = 1, ticket_types = 1, stock = 20 }
        load = { buyers = 10, warm_up = "0s", arrivals.closed.think = "20ms" }
        fault = [{ at = "4s", inject.kill = { target = "leader", restart_after = "100ms" } }]"#;
    std::fs::write(directory.path().join("late.toml"), scenario).unwrap();
    let late = ticketcd(&["run", "late.toml", "--out", "run"]).until(Until::FaultsAreOver { operations: 50 });
    late.current_dir(directory.path()).run().expect_code(2);
    assert!(matches!(at_faults(&directory.path().join("run")).0[..], [(_, 0)]));
}

#[test]
fn a_sale_in_which_most_orders_lose_their_race_says_so() {
    let out = tempfile::tempdir().unwrap();
    let output = command("concert --members 1 --buyers 200 --strategy optimistic", out.path()).until(Until::Operations(600)).run();
    output.expect_unwrapped(" gave up after conflicts with other buyers");
    // A bottleneck is inferred from timings, so a run in which the machine stalled names none.
    if !crate::support::was_frozen(&read_json(&out.path().join("result.json"))) {
        output.expect_unwrapped("Bottleneck conflicts: ");
    }
}

#[test]
fn buyers_back_off_while_their_requests_time_out() {
    let out = tempfile::tempdir().unwrap();
    let pause = "fault=[{when.event.sold='10%',inject.pause={target='m1',for='10s'}}]";
    // The longest back-off grows with the number of buyers, so a small crowd would hardly show it.
    let timeouts = "--set load.timeout=500ms --set cluster.election_timeout=100ms --set cluster.heartbeat_interval=10ms";
    run(&format!("concert --members 1 --buyers 400 --stock 1000 {timeouts} --set {pause}"), out.path())
        .expect_stdout("1,000 of 1,000 sold");
    let injected = |event| match event {
        Event::Fault(FaultEvent { at, stage: FaultStage::Injected { .. }, .. }) => Some(at),
        _ => None,
    };
    let paused = events(out.path()).find_map(injected).map(|at| at..at + 10_000_000_000).unwrap();
    let (mut purchases, mut timed_out) = (HashSet::new(), 0);
    for event in events(out.path()) {
        match event {
            Event::Invoke(invoke) if invoke.purpose == Purpose::Purchase => drop(purchases.insert(invoke.id)),
            Event::Return(end) if purchases.contains(&end.id) && end.outcome.is_timeout() && paused.contains(&end.done) => timed_out += 1,
            _ => {}
        }
    }
    // A buyer who did not back off would time out twenty times during the pause. One who does times out about nine times.
    assert!((400 * 3..400 * 13).contains(&timed_out), "{timed_out}");
}

#[test]
fn a_sale_that_stalls_ends_long_before_its_time_is_up_and_does_not_pass() {
    let directory = tempfile::tempdir().unwrap();
    let scenario = r#"
        name = "stuck"
        cluster.members = 1
        dataset = { events = 1, ticket_types = 1, stock = 20 }
        fault = [{ when.event.sold = "50%", inject.kill.target = "leader" }]
        [load]
        buyers = 2
        arrivals.closed.think = "20ms"
        strategy.command = { run = ["sh", "-c", "while read order; do echo '{\"conflict\":true}'; done"], timeout = "2s" }"#;
    std::fs::write(directory.path().join("stuck.toml"), scenario).unwrap();
    let output = ticketcd(&["run", "stuck.toml", "--out", "run"]).until(Until::SoldOut).current_dir(directory.path()).run();
    output.expect_code(2).expect_unwrapped("The sale did not sell out: it stopped making progress").expect_stdout("stopped early");
    assert!(!output.stdout.contains("longer load.duration"), "{output}");
}

#[test]
fn fail_fast_stops_the_sale_at_a_missing_sync() {
    require(Prerequisite::Fuse);
    let out = tempfile::tempdir().unwrap();
    let output = run("ci-gate --stock 100000 --buyers 10 --no-faults --fail-fast --etcd-flag=--unsafe-no-fsync --json", out.path());
    let result = output.expect_code(1).expect_stderr("durability: ").json();
    assert!(result["load"]["seconds"].as_f64() < Some(30.0), "{}", result["load"]);
}
