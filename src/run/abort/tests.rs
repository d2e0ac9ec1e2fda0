use ticketcd_history::annotation::{OrderClosed, OrderOutcome, OrderPlaced, Purpose, QueryClosed};
use ticketcd_history::event::{LoadSample, Phase, PhaseBegan, ShedOperation};
use ticketcd_history::metrics::{Bucket, MemberMetrics, MetricsSample};
use ticketcd_history::{MemberIndex, Nanos, OrderKey};

use super::*;

const MILLISECOND: Nanos = 1_000_000;
const SECOND: Nanos = 1_000 * MILLISECOND;

/// Whether a load is stopped in which every order takes so long, and one of ten ends with this outcome instead of a sale.
fn is_stopped(objective: (&str, &str), latency: Nanos, tenth: &OrderOutcome, orders: u32) -> bool {
    let objective = Objective {
        metric: objective.0.to_owned(),
        phase: "steady".into(),
        below: Some(objective.1.parse().unwrap()),
        above: None,
        operations_min: None,
        abort: true,
    };
    let stop = CancellationToken::new();
    let mut abort = Abort::new(&[objective], stop.clone()).unwrap();
    abort.observe(&Event::Phase(PhaseBegan { phase: Phase::Measurement, at: 0 })).unwrap();
    for sequence in 0..orders {
        let (order, due) = (OrderKey { buyer: 1, sequence }, Nanos::from(sequence) * 10 * MILLISECOND);
        let (user, event) = ("ann".into(), "e1".into());
        abort.observe(&Event::OrderPlaced(OrderPlaced { order, user, event, items: Vec::new(), due, sent: due })).unwrap();
        let outcome = if sequence % 10 == 0 { tenth.clone() } else { OrderOutcome::Sold { revision: 7 } };
        let closed = OrderClosed { order, done: due + latency, outcome, paid_cents: 0, attempts: 1, seats: Vec::new() };
        abort.observe(&Event::OrderClosed(closed)).unwrap();
    }
    stop.is_cancelled()
}

#[test]
fn a_missed_objective_stops_the_load_once_there_are_enough_orders() {
    let p99 = ("purchase.response.p99", "20ms");
    assert!(is_stopped(p99, 30 * MILLISECOND, &OrderOutcome::Unknown, 1_000));
    assert!(is_stopped(p99, 30 * MILLISECOND, &OrderOutcome::Unknown, 200), "no later orders could save the p99");
    assert!(!is_stopped(p99, 2 * SECOND, &OrderOutcome::Unknown, 1), "too few for a p99");
    assert!(!is_stopped(p99, 10 * MILLISECOND, &OrderOutcome::Unknown, 1_000));
    assert!(is_stopped(("unknown_share", "5%"), MILLISECOND, &OrderOutcome::Unknown, 1_000));
    assert!(!is_stopped(("unknown_share", "5%"), MILLISECOND, &OrderOutcome::Conflict, 1_000));
    assert!(is_stopped(("conflict_share", "5%"), MILLISECOND, &OrderOutcome::Conflict, 1_000));
}

/// Whether a load of plain writes is stopped of which one of ten fails.
fn is_stopped_without_orders(objective: &str, below: &str) -> bool {
    let objective = toml::from_str(&format!("metric = \"{objective}\"\nbelow = \"{below}\"\nabort = true")).unwrap();
    let stop = CancellationToken::new();
    let mut abort = Abort::new(&[objective], stop.clone()).unwrap();
    abort.observe(&Event::Phase(PhaseBegan { phase: Phase::Measurement, at: 0 })).unwrap();
    for number in 0..1_000 {
        let (due, responded) = (number * 10 * MILLISECOND, number % 10 != 0);
        let done = due + 5 * MILLISECOND;
        abort.observe(&Event::QueryClosed(QueryClosed { worker: 1, purpose: Purpose::Put, due, sent: due, done, responded })).unwrap();
    }
    stop.is_cancelled()
}

#[test]
fn shed_operations_stop_the_load_although_everything_that_was_sent_was_fast() {
    let objective = toml::from_str("metric = \"put.response.p90\"\nbelow = \"500ms\"\nabort = true").unwrap();
    let stop = CancellationToken::new();
    let mut abort = Abort::new(&[objective], stop.clone()).unwrap();
    abort.observe(&Event::Phase(PhaseBegan { phase: Phase::Measurement, at: 0 })).unwrap();
    for due in (0..200).map(|number| number * 10 * MILLISECOND) {
        let closed = QueryClosed { worker: 1, purpose: Purpose::Put, due, sent: due, done: due + MILLISECOND, responded: true };
        abort.observe(&Event::QueryClosed(closed)).unwrap();
    }
    assert!(!stop.is_cancelled());
    let shed_operations = vec![ShedOperation { due: 2_000 * MILLISECOND, waited: 900 * MILLISECOND }; 50];
    abort.observe(&Event::Load(LoadSample { at: 3_000 * MILLISECOND, shed: 50, shed_operations, ..LoadSample::default() })).unwrap();
    assert!(stop.is_cancelled());
}

#[test]
fn a_members_metrics_stop_the_load_only_when_the_bound_is_certainly_exceeded() {
    let is_stopped = |metric: &str, below: &str| {
        let objective = toml::from_str(&format!("metric = \"{metric}\"\nbelow = \"{below}\"\nabort = true")).unwrap();
        let stop = CancellationToken::new();
        let mut abort = Abort::new(&[objective], stop.clone()).unwrap();
        abort.observe(&Event::Phase(PhaseBegan { phase: Phase::Measurement, at: 0 })).unwrap();
        for second in 1..=3 {
            let fsync_buckets = vec![Bucket { above_us: 8_000, at_most_us: Some(16_000), count: 10 * second }];
            let metrics = Some(Box::new(MemberMetrics { fsync_buckets, database_bytes: second << 20, ..MemberMetrics::default() }));
            abort.observe(&Event::Metrics(MetricsSample { member: MemberIndex(1), incarnation: 1, at: second * SECOND, metrics })).unwrap();
        }
        stop.is_cancelled()
    };
    assert!(is_stopped("members.fsync.p99", "8ms") && !is_stopped("members.fsync.p99", "10ms"));
    assert!(is_stopped("members.database_max", "3MiB") && !is_stopped("members.database_max", "4MiB"));
    assert!(!is_stopped("members.commit.p99", "1ms") && !is_stopped("members.memory_max", "1MiB"), "the samples have neither");
}

#[test]
fn a_load_without_orders_is_stopped_too() {
    for metric in ["failed_share", "unknown_share"] {
        assert!(is_stopped_without_orders(metric, "5%") && !is_stopped_without_orders(metric, "20%"), "{metric}");
    }
    assert!(is_stopped_without_orders("put.response.p99", "4ms") && !is_stopped_without_orders("put.response.p99", "6ms"));
}
