//! A week with thousands of faults, in which m2 leaks memory, the databases rise and fall, and the latency creeps up.

use ticketcd_base::terminal::Screen;
use ticketcd_history::annotation::{Purpose, QueryClosed};
use ticketcd_history::call::{CallId, CallOutcome, Invoke, Return};
use ticketcd_history::event::{Event, FaultEvent, FaultStage, MemberSample, MemberStatus};
use ticketcd_history::fault::{FaultTarget, TargetRole};
use ticketcd_history::metrics::{MemberMetrics, MetricsSample};
use ticketcd_history::request::{Put, Request, Response, ResponseBody};
use ticketcd_history::run_info::MemberInfo;
use ticketcd_history::{MemberIndex, Nanos};

use super::history::{History, MS, OPEN_LOOP, timeout};
use crate::rendering::summary;
use crate::testing::figures;

const SECOND: Nanos = 1_000 * MS;
/// Every round has a fault from its 100th second to its 110th, a put that times out in it, and three puts that succeed.
const ROUND: Nanos = 300 * SECOND;
const ROUNDS: u64 = 7 * 24 * 12;
/// The round whose fault is the slowest to recover from, and which lacks the put after it.
const WORST: u64 = 1_500;

fn put(history: &mut History, round: u64, sent: Nanos, took: Nanos, responded: bool) {
    history.workers += 1;
    let (id, purpose, done) = (CallId { worker: 1, sequence: history.workers }, Purpose::Put, sent + took);
    let (member, request) = (MemberIndex((round % 3) as u8), Request::Put(Put::default()));
    let response = Response { member_id: 1, revision: history.workers.into(), raft_term: 1, body: ResponseBody::Put { prev_kv: None } };
    history.events.extend([
        Event::Invoke(Invoke { id, member, sent, purpose, orders: Vec::new(), request }),
        Event::Return(Return { id, done, outcome: if responded { CallOutcome::Ok(response) } else { timeout() }, retried: false }),
        Event::QueryClosed(QueryClosed { worker: 1, purpose, due: sent, sent, done, responded }),
    ]);
}

fn fault(history: &mut History, round: u64, from: Nanos) {
    let (kind, target) = (["kill", "pause"][round as usize % 2].into(), FaultTarget::Members(TargetRole::Any));
    let stages = [
        (from, FaultStage::Planned { kind, target, due: from, survivable: true, miss: None, by_hand: None }),
        (from, FaultStage::Injected { members: vec![MemberIndex(0)], actions: Vec::new(), leader: None }),
        (from + 10 * SECOND, FaultStage::Healed { actions: Vec::new(), recovered_after: if round == WORST { 9 } else { 1 } * SECOND }),
    ];
    history.events.extend(stages.map(|(at, stage)| Event::Fault(FaultEvent { fault: round as u32, at, stage })));
}

fn sample_members(history: &mut History, round: u64, at: Nanos) {
    for member in (0..3).map(MemberIndex) {
        let (member_id, leader_id) = (u64::from(member.0) + 1, round % 3 + 1);
        let status = Some(MemberStatus { member_id, leader_id, raft_term: round + 2, ..MemberStatus::default() });
        history.events.push(Event::Sample(MemberSample { member, at, status, took: 0 }));
        let (memory, database) = (200 + if member.0 == 1 { round / 336 * 50 } else { 0 }, 40 + round % 48);
        let metrics =
            Some(Box::new(MemberMetrics { resident_bytes: memory << 20, database_bytes: database << 20, ..MemberMetrics::default() }));
        history.events.push(Event::Metrics(MetricsSample { member, incarnation: 1, at, metrics }));
    }
}

fn week() -> History {
    let mut history = History::lasting(ROUNDS * ROUND);
    history.arrivals = Some(OPEN_LOOP);
    history.members =
        (0..3).map(|member| MemberInfo { name: MemberIndex(member).name(), member_id: 0, endpoint: String::new(), log: None }).collect();
    for round in 0..ROUNDS {
        let (start, took) = (round * ROUND, (4 + round / 336) * MS);
        if round % 4 == 0 {
            sample_members(&mut history, round, start);
        }
        put(&mut history, round, start + 99 * SECOND, took, true);
        fault(&mut history, round, start + 100 * SECOND);
        put(&mut history, round, start + 100 * SECOND, 500 * MS, false);
        if round != WORST {
            put(&mut history, round, start + 110 * SECOND, took, true);
        }
        put(&mut history, round, start + 199 * SECOND, took, true);
    }
    history
}

#[test]
fn the_report_of_a_week_is_exact_and_small_and_shows_what_drifted() {
    let run = week().into_run();
    let result = &run.report.result;
    assert_eq!((result.load.offered, result.load.failed_operations, result.unexplained_failures()), (4 * ROUNDS - 1, ROUNDS, 0));
    assert_eq!((result.series.len(), result.series.iter().map(|interval| interval.offered).sum()), (504, result.load.offered));
    assert_eq!((result.faults.len(), result.omitted.faults, result.leader_changes), (100, ROUNDS - 100, Some(503)));
    assert_eq!(figures(result)["recovery.max"], 9_000.0);
    // This fault is not listed. One put is due in its first nanosecond, and one in the first after it.
    let during = run.decide("put.response.p50 below 100ms during fault 2000");
    assert_eq!((during.operations, during.is_lower_bound), (Some(1), true));

    let text = summary::render(result, Screen::plain(100));
    let words = itertools::join(text.split_whitespace(), " ");
    for expected in [
        "succeeded in 7 d)",
        "six periods of about 1 d 4 h",
        "The median memory of m2 rose from 250 MiB to 450 MiB.",
        "The median memory of m1 and m3 was steady at 200 MiB.",
        "The median database size of m1, m2 and m3 was steady at 64 MiB.",
        "The p99 latency of put, away from faults, rose from 5.0 ms to 9.0 ms.",
        "kill 1,008 – ≤100.0 s 1501 9.0 s 1,008",
    ] {
        assert!(words.contains(expected), "{expected:?} is not in {text}");
    }
    let read = |name: &str| std::fs::read_to_string(run.directory.path().join(name)).unwrap();
    for (name, bytes_max) in [("summary.md", 10_000), ("report.html", 1_500_000), ("result.json", 2_500_000), ("latency.hlog", 200_000)] {
        assert!(read(name).len() < bytes_max, "{name} has {} bytes", read(name).len());
    }
    let page = read("report.html");
    assert!(page.contains(">3 d</span>") && page.contains("m2 rose from") && !page.contains("span band"));
}

#[test]
fn a_late_leader_and_a_late_fault_without_a_recovery_are_named_although_the_lists_omit_them() {
    let mut history = History::lasting(ROUNDS * ROUND);
    for round in 0..510 {
        sample_members(&mut history, round, round * ROUND);
        fault(&mut history, round, round * ROUND + SECOND);
    }
    // The last fault is never healed.
    history.events.pop();
    put(&mut history, 0, 510 * ROUND, MS, true);
    let run = history.into_run();
    let result = &run.report.result;
    assert!(result.omitted.leadership > 0 && result.omitted.faults > 0);
    let page = std::fs::read_to_string(run.directory.path().join("report.html")).unwrap();
    assert!(page.contains("m3 (leader)"));
    for text in [summary::render(result, Screen::plain(100)), page] {
        assert!(text.contains("Fault 510 (pause): ") && text.contains("Fault 1 (kill): it met no request"), "{text}");
    }
}
