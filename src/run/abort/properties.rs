//! Trouble that stops a load also stops it when it is worse, and when a long healthy time came before it.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use ticketcd_history::annotation::{Purpose, QueryClosed};
use ticketcd_history::call::{CallId, CallOutcome, Invoke, Return};
use ticketcd_history::event::{Event, LoadSample, MemberSample, MemberStatus, Phase, PhaseBegan};
use ticketcd_history::metrics::{Bucket, MemberMetrics, MetricsSample};
use ticketcd_history::outage_probe::OutageProbe;
use ticketcd_history::request::{Put, Range, Request, Response, ResponseBody};
use ticketcd_history::{MemberIndex, Nanos};
use ticketcd_report::emergency_stop::EmergencyStop;

const MILLISECOND: Nanos = 1_000_000;

const QUICK_MS: u64 = 5;

/// The latency and the outage that the conditions allow.
const BOUND_MS: u64 = 1_000;

const CONDITIONS: [(&str, &str); 8] = [
    ("failed_share", "5%"),
    ("failed_share", "30%"),
    ("put.response.p50", "1s"),
    ("put.response.p90", "1s"),
    ("put.service.p99", "1s"),
    ("put.response.max", "1s"),
    ("put.response.mean", "1s"),
    ("outage.write.max", "1s"),
];

/// A put. Times are in milliseconds.
#[derive(Clone, Copy, Debug)]
struct Operation {
    due: u64,
    took: u64,
    ending: Ending,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Ending {
    Succeeded,
    Refused,
    TimedOut,
}

fn healthy(from: u64, until: u64, every: u64) -> impl Iterator<Item = Operation> {
    (from..until).step_by(every as usize).map(|due| Operation { due, took: QUICK_MS, ending: Ending::Succeeded })
}

fn events(operations: &[Operation], until: u64) -> Vec<Event> {
    let mut events = vec![Event::Phase(PhaseBegan { phase: Phase::Measurement, at: 0 })];
    events.extend((0..=until).step_by(1_000).map(|at| Event::Load(LoadSample { at: at * MILLISECOND, ..LoadSample::default() })));
    for (number, Operation { due, took, ending }) in (1..).zip(operations) {
        // Quick operations never overlap, so one worker makes them all.
        let worker = if *took <= QUICK_MS { 0 } else { number };
        let (id, purpose, sent, done) = (CallId { worker, sequence: 1 }, Purpose::Put, due * MILLISECOND, (due + took) * MILLISECOND);
        let outcome = match ending {
            Ending::Succeeded => {
                CallOutcome::Ok(Response { revision: 7, body: ResponseBody::Put { prev_kv: None }, member_id: 1, raft_term: 2 })
            }
            Ending::Refused => CallOutcome::Refused { code: "Unavailable".to_owned(), message: "connection refused".to_owned() },
            Ending::TimedOut => CallOutcome::Unknown { code: CallOutcome::TIMEOUT.to_owned(), message: String::new() },
        };
        events.extend([
            Event::Invoke(Invoke { id, member: MemberIndex(0), sent, purpose, orders: Vec::new(), request: Request::Put(Put::default()) }),
            Event::Return(Return { id, done, outcome, retried: false }),
            Event::QueryClosed(QueryClosed { worker, purpose, due: sent, sent, done, responded: *ending == Ending::Succeeded }),
        ]);
    }
    events.sort_by_key(Event::time);
    events.retain(|event| event.time() <= Some(until * MILLISECOND));
    events
}

/// The millisecond in which a condition stops a load, and why.
fn stop((metric, below): (&str, &str), events: &[Event]) -> Option<(u64, String)> {
    let objective = toml::from_str(&format!("metric = \"{metric}\"\nbelow = \"{below}\"\nabort = true")).unwrap();
    let mut watch = EmergencyStop::new(&[objective]).unwrap();
    events.iter().find_map(|event| Some((event.time().unwrap_or_default() / MILLISECOND, watch.observe(event)?.to_string())))
}

/// How long after it began a condition stops trouble that follows a healthy load.
fn stopped_after(condition: (&str, &str), healthy_ms: u64, trouble: &[Operation], length_ms: u64) -> Option<u64> {
    let later = trouble.iter().map(|operation| Operation { due: operation.due + healthy_ms, ..*operation });
    let operations: Vec<_> = healthy(0, healthy_ms, 20).chain(later).collect();
    let (at, _) = stop(condition, &events(&operations, healthy_ms + length_ms))?;
    Some(at.checked_sub(healthy_ms).expect("a healthy load is not stopped"))
}

/// Stretches of two seconds, each with its own rate and its own share of slow and failed operations.
fn trouble() -> impl Strategy<Value = Vec<Operation>> {
    let stretch = (prop::sample::select(vec![50_u64, 200, 1_000]), 0..=100_u64, 0..=100_u64, 1..4 * BOUND_MS);
    prop::collection::vec(stretch, 1..6).prop_map(|stretches| {
        let operations = (0..).zip(stretches).flat_map(|(number, (every, slow_percent, failed_percent, slow_ms))| {
            // The factors spread the slow and the failed ones over the stretch.
            (0..).zip(healthy(number * 2_000, (number + 1) * 2_000, every)).map(move |(index, operation): (u64, _)| Operation {
                took: if index * 37 % 100 < slow_percent { slow_ms } else { operation.took },
                ending: if index * 61 % 100 < failed_percent { Ending::Refused } else { Ending::Succeeded },
                ..operation
            })
        });
        operations.collect()
    })
}

const TROUBLE_MS: u64 = 20_000;

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn failing_or_delaying_operations_never_keeps_a_load_from_stopping(
        trouble in trouble(),
        changes in prop::collection::vec((any::<prop::sample::Index>(), 1..30_usize, prop::option::of(BOUND_MS..3 * BOUND_MS)), 1..4),
    ) {
        for condition in CONDITIONS {
            let mut worse = trouble.clone();
            for (first, count, delay) in &changes {
                for operation in worse.iter_mut().skip(first.index(trouble.len())).take(*count) {
                    match delay {
                        // Moving a success to another second can change that second's share of failures either way.
                        Some(_) if condition.0 == "failed_share" => {}
                        Some(_) if condition.0.starts_with("outage") => *operation = Operation { took: TROUBLE_MS, ..*operation },
                        Some(delay) => operation.took += delay,
                        None => operation.ending = Ending::Refused,
                    }
                }
            }
            let [before, after] = [&trouble, &worse].map(|operations| stopped_after(condition, 6_000, operations, TROUBLE_MS));
            prop_assert!(before.is_none() || after.is_some(), "{condition:?} stopped only the better load, after {before:?} ms");
        }
    }

    #[test]
    fn a_longer_healthy_time_never_keeps_trouble_from_stopping(trouble in trouble(), condition in prop::sample::select(&CONDITIONS[..])) {
        let [short, long] = [40_000, 200_000].map(|healthy_ms| stopped_after(condition, healthy_ms, &trouble, TROUBLE_MS));
        prop_assert!(short.is_none() || long.is_some(), "only the shorter load was stopped, after {short:?} ms");
    }

    /// A closed loop in which every request times out or is refused, however few clients it has and however long they wait.
    #[test]
    fn every_condition_stops_a_total_outage(
        clients in 1..20_u64,
        (took, ending) in prop_oneof![(100..30_000_u64, Just(Ending::TimedOut)), (20..200_u64, Just(Ending::Refused))],
        healthy_seconds in 1..90_u64,
        condition in prop::sample::select(&CONDITIONS[..]),
    ) {
        // One client needs ten failures to show that most of its operations fail.
        let limit = 7_000 + took * 10_u64.div_ceil(clients);
        let attempts = (0..limit).step_by(took as usize).flat_map(|due| (0..clients).map(move |_| Operation { due, took, ending }));
        prop_assert!(stopped_after(condition, healthy_seconds * 1_000, &attempts.collect::<Vec<_>>(), limit).is_some());
    }
}

#[test]
fn a_load_that_keeps_its_bounds_is_not_stopped_by_chance() {
    use rand::RngExt as _;
    let mut random = ticketcd_base::settings::streams::stream(1, "chance", 0);
    // After a calm start, 3% of the operations fail and 0.5% are slow, at a rate at which five seconds have only a hundred.
    let mut operations: Vec<_> = healthy(0, 600_000, 50).collect();
    for operation in &mut operations[600..] {
        operation.ending = if random.random_bool(0.03) { Ending::Refused } else { Ending::Succeeded };
        operation.took = if random.random_bool(0.005) { 1_500 } else { QUICK_MS };
    }
    let events = events(&operations, 600_000);
    for condition in CONDITIONS.into_iter().filter(|(metric, _)| *metric != "put.response.max") {
        assert_eq!(stop(condition, &events), None, "{condition:?}");
    }
}

#[test]
fn a_stall_stops_the_load_before_its_requests_time_out() {
    let stuck = (0..4).map(|_| Operation { due: 60_000, took: 30_000, ending: Ending::TimedOut });
    let events = events(&healthy(0, 60_000, 10).chain(stuck).collect::<Vec<_>>(), 70_000);
    let reason = "outage.write.max was at least 3.0 s between 60.0 s and 63.0 s into the load; required: below 3.0 s";
    assert_eq!(stop(("outage.write.max", "3s"), &events), Some((63_000, reason.to_owned())));
    assert_eq!(stop(("put.response.p99", "1s"), &events).map(|(at, _)| at), Some(65_000));
    assert_eq!(stop(("outage.read.max", "1s"), &events), None, "the load has no reads");
}

#[test]
fn an_outage_stops_a_warm_up_and_a_load_without_writes() {
    let stuck = [Operation { due: 2_000, took: 30_000, ending: Ending::TimedOut }];
    let mut events = events(&healthy(0, 2_000, 10).chain(stuck).collect::<Vec<_>>(), 9_000);
    let stopped_at = |events: &[Event]| stop(("outage.write.max", "3s"), events).map(|(at, _)| at);
    events[0] = Event::Phase(PhaseBegan { phase: Phase::WarmUp, at: 0 });
    assert_eq!(stopped_at(&events), Some(5_000));
    for event in &mut events {
        if let Event::Invoke(invoke) = event {
            (invoke.purpose, invoke.request) = (Purpose::Range, Request::Range(Range::default()));
        }
    }
    assert_eq!(stopped_at(&events), Some(5_000));
}

#[test]
fn with_the_probe_only_an_outage_of_etcd_stops_the_load() {
    let stopped_at = |operations: &[Operation], served_until: u64| {
        let mut events = events(operations, 20_000);
        events.extend((0..served_until).step_by(20).map(|at| {
            let done = at * MILLISECOND;
            Event::OutageProbe(OutageProbe { is_write: true, member: MemberIndex(0), sent: done, done, succeeded: true })
        }));
        events.sort_by_key(Event::time);
        stop(("outage.write.max", "3s"), &events).map(|(at, _)| at)
    };
    assert_eq!(stopped_at(&[Operation { due: 2_000, took: 30_000, ending: Ending::TimedOut }], 20_000), None, "only the client is stuck");
    assert_eq!(stopped_at(&healthy(0, 1_000, 10).collect::<Vec<_>>(), 5_000), Some(8_000), "the load is idle");
}

#[test]
fn an_idle_load_and_a_pause_of_ticketcd_are_no_outage() {
    let idle: Vec<_> = healthy(0, 30_000, 10_000).collect();
    assert_eq!(stop(("outage.write.max", "1s"), &events(&idle, 30_000)), None);
    let mut paused = events(&[Operation { due: 2_100, took: 9_000, ending: Ending::Succeeded }], 12_000);
    paused.retain(|event| !matches!(event, Event::Load(sample) if (3_000..12_000).contains(&(sample.at / MILLISECOND))));
    assert_eq!(stop(("outage.write.max", "1s"), &paused), None);
}

#[test]
fn a_time_without_a_leader_stops_the_load_unless_requests_succeed() {
    let stopped_at = |served_until: u64| {
        let mut events = events(&healthy(0, served_until, 100).collect::<Vec<_>>(), 10_000);
        events.extend((0..10_000).step_by(200).map(|at| {
            let status = MemberStatus { member_id: 1, leader_id: u64::from(at < 4_000), raft_term: 2, ..MemberStatus::default() };
            Event::Sample(MemberSample { member: MemberIndex(0), at: at * MILLISECOND, status: Some(status), took: 0 })
        }));
        events.sort_by_key(Event::time);
        stop(("outage.leader.max", "2s"), &events).map(|(at, _)| at)
    };
    assert_eq!([4_000, 10_000].map(stopped_at), [Some(6_000), None]);
}

#[test]
fn an_hour_of_quick_fsyncs_does_not_hide_a_slow_disk() {
    let sample = |second: u64| {
        let quick = Bucket { above_us: 1_000, at_most_us: Some(2_000), count: 500 * second.min(3_600) };
        let slow = Bucket { above_us: 512_000, at_most_us: Some(1_024_000), count: second.saturating_sub(3_600) };
        let metrics = Some(Box::new(MemberMetrics { fsync_buckets: vec![quick, slow], ..MemberMetrics::default() }));
        Event::Metrics(MetricsSample { member: MemberIndex(0), incarnation: 1, at: second * 1_000 * MILLISECOND, metrics })
    };
    let until = |last: u64| events(&[], 0).into_iter().chain((0..=last).map(sample)).collect::<Vec<_>>();
    assert_eq!([3_600, 3_607].map(|last| stop(("members.fsync.p99", "100ms"), &until(last)).is_some()), [false, true]);
}
