//! Objectives that end the load as soon as they are missed, so that a run does not press on against a cluster that suffers.

use std::collections::HashMap;
use std::io;

use hdrhistogram::Histogram;
use ticketcd_history::annotation::{OrderOutcome, Purpose};
use ticketcd_history::event::{Event, Phase};
use ticketcd_history::{Nanos, OrderKey};
use tokio_util::sync::CancellationToken;

use crate::record::Reader;
use crate::report::failures::{Failure, Failures};
use crate::report::numbers::with_unit;
use crate::scenario::metric::{Clock, Metric, Statistic, Timed};
use crate::scenario::types::Objective;
use crate::terminal::{Screen, note};

/// How often the figures are compared.
const PERIOD_NANOS: Nanos = 1_000_000_000;

/// Operations without which nothing is missed yet: the first few say little.
const OPERATIONS_MIN: u64 = 100;

/// Significant digits of the latencies.
const DIGITS: u8 = 3;

/// Compares the operations so far with the objectives that end the load. The final verdict is made from the whole record all the same.
#[derive(Default)]
pub(super) struct Abort {
    objectives: Vec<Watched>,
    stop: CancellationToken,
    /// When the counted load began.
    steady: Option<Nanos>,
    compared: Nanos,
    /// When the orders and cancellations that are not closed were due and sent, and which of the two they are.
    open: HashMap<OrderKey, (Purpose, Nanos, Nanos)>,
    failures: Failures,
    operations: Ended,
    orders: Ended,
}

#[derive(Clone, Copy, Debug, Default)]
struct Ended {
    all: u64,
    failed: u64,
    unknown: u64,
    conflicts: u64,
}

/// An objective, and the latencies that it is about.
struct Watched {
    objective: Objective,
    metric: Metric,
    /// The bound, in the unit of the metric.
    bound: f64,
    /// Microseconds.
    latencies: Histogram<u64>,
}

impl Abort {
    /// Watches those objectives that end the load; `None` when there is none.
    pub(super) fn new(objectives: &[Objective], stop: CancellationToken) -> io::Result<Option<Self>> {
        let mut watched = Vec::new();
        for objective in objectives.iter().filter(|objective| objective.abort) {
            // Both were checked with the scenario.
            let Ok(metric) = objective.metric.parse::<Metric>() else { continue };
            let Some(bound) = objective.below.and_then(|bound| metric.unit().of(bound)) else { continue };
            let latencies = Histogram::new(DIGITS).map_err(io::Error::other)?;
            watched.push(Watched { objective: objective.clone(), metric, bound, latencies });
        }
        let is_any = !watched.is_empty();
        Ok(is_any.then(|| Self { objectives: watched, stop, ..Self::default() }))
    }

    /// Counts an operation that ended, with the outcome if it is an order, and compares the objectives once a second.
    fn close(&mut self, purpose: Purpose, [due, sent, done]: [Nanos; 3], failure: Option<Failure>, outcome: Option<&OrderOutcome>) {
        if self.steady.is_none_or(|steady| due < steady) {
            return;
        }
        self.operations.all += 1;
        self.operations.failed += u64::from(failure.is_some());
        self.operations.unknown += u64::from(failure.is_some_and(Failure::is_unknown));
        if let Some(outcome) = outcome {
            self.orders.all += 1;
            self.orders.unknown += u64::from(matches!(outcome, OrderOutcome::Unknown));
            self.orders.conflicts += u64::from(matches!(outcome, OrderOutcome::Conflict));
        }
        // As in the report: how soon a cluster refuses is no measure of its speed.
        let is_refused =
            matches!(failure, Some(Failure::Refused | Failure::Error)) || matches!(outcome, Some(OrderOutcome::Rejected { .. }));
        let is_sold = matches!(outcome, Some(OrderOutcome::Sold { .. }));
        for watched in self.objectives.iter_mut().filter(|_| !is_refused) {
            let Metric::Latency { operation, clock, .. } = watched.metric else { continue };
            if operation == Timed::All(purpose) || is_sold && operation == Timed::SoldPurchase {
                let since = if clock == Clock::Response { due } else { sent };
                // It grows with what it is given.
                let _ = watched.latencies.record(done.saturating_sub(since) / 1_000);
            }
        }
        if done >= self.compared + PERIOD_NANOS && !self.stop.is_cancelled() {
            self.compared = done;
            if let Some((Watched { objective, metric, .. }, value)) = self.missed() {
                let below = objective.below.map(|bound| bound.to_string()).unwrap_or_default();
                let text = format!("\n{metric} is {}, not below {below}. Stopping the load.", with_unit(value, metric.unit()));
                note(Screen::of_stderr().message(&text));
                self.stop.cancel();
            }
        }
    }

    /// The first objective that the operations so far miss, with its figure.
    fn missed(&self) -> Option<(&Watched, f64)> {
        let share = |part: u64, of: Ended| (of.all >= OPERATIONS_MIN).then(|| part as f64 / of.all as f64);
        // A load without orders has other operations.
        let asked = if self.orders.all > 0 { self.orders } else { self.operations };
        self.objectives.iter().find_map(|watched| {
            let value = match watched.metric {
                Metric::FailedShare => share(self.operations.failed, self.operations),
                Metric::UnknownShare => share(asked.unknown, asked),
                Metric::ConflictShare => share(self.orders.conflicts, self.orders),
                Metric::Latency { statistic, .. } => statistic_of(&watched.latencies, statistic),
                _ => None,
            };
            value.filter(|value| *value >= watched.bound).map(|value| (watched, value))
        })
    }
}

/// A statistic of latencies, milliseconds; none while there are too few.
fn statistic_of(latencies: &Histogram<u64>, statistic: Statistic) -> Option<f64> {
    if latencies.len() < statistic.operations_min().max(OPERATIONS_MIN) {
        return None;
    }
    let microseconds = match (statistic, statistic.quantile()) {
        (_, Some(quantile)) => latencies.value_at_quantile(quantile) as f64,
        (Statistic::Max, None) => latencies.max() as f64,
        (_, None) => latencies.mean(),
    };
    Some(microseconds / 1_000.0)
}

impl Reader for Abort {
    fn observe(&mut self, event: &Event) -> io::Result<()> {
        self.failures.observe(event);
        match event {
            Event::Phase(phase) if phase.phase == Phase::Steady => self.steady = Some(phase.at),
            Event::OrderPlaced(order) => drop(self.open.insert(order.order, (Purpose::Purchase, order.due, order.sent))),
            Event::CancelPlaced(cancel) => drop(self.open.insert(cancel.order, (Purpose::Cancel, cancel.due, cancel.sent))),
            Event::OrderClosed(order) => {
                let failure = self.failures.of_order(order.order, &order.outcome).map(|failed| failed.failure);
                if let Some((purpose, due, sent)) = self.open.remove(&order.order) {
                    let outcome = Some(&order.outcome).filter(|_| purpose == Purpose::Purchase);
                    self.close(purpose, [due, sent, order.done], failure, outcome);
                }
            }
            Event::QueryClosed(query) => {
                let failure = self.failures.of_query(query).map(|failed| failed.failure);
                self.close(query.purpose, [query.due, query.sent, query.done], failure, None);
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_history::annotation::{OrderClosed, OrderPlaced};
    use ticketcd_history::event::PhaseBegan;

    use super::*;

    const MILLISECOND: Nanos = 1_000_000;

    /// Whether a load is stopped in which every order takes so long, and one of ten ends with this outcome instead of a sale.
    fn is_stopped(objective: (&str, &str), latency: Nanos, tenth: &OrderOutcome, orders: u32) -> bool {
        let objective = Objective {
            metric: objective.0.to_owned(),
            phase: "steady".to_owned(),
            below: Some(objective.1.parse().unwrap()),
            above: None,
            operations_min: None,
            abort: true,
        };
        let stop = CancellationToken::new();
        let mut abort = Abort::new(&[objective], stop.clone()).unwrap().unwrap();
        abort.observe(&Event::Phase(PhaseBegan { phase: Phase::Steady, at: 0 })).unwrap();
        for sequence in 0..orders {
            let (order, due) = (OrderKey { buyer: 1, sequence }, Nanos::from(sequence) * 10 * MILLISECOND);
            let (user, event) = ("ann".into(), "e1".into());
            abort.observe(&Event::OrderPlaced(OrderPlaced { order, user, event, items: Vec::new(), due, sent: due })).unwrap();
            let outcome = if sequence % 10 == 0 { tenth.clone() } else { OrderOutcome::Sold { revision: 7 } };
            let closed = OrderClosed { order, done: due + latency, outcome, paid_cents: 0, attempts: 1 };
            abort.observe(&Event::OrderClosed(closed)).unwrap();
        }
        stop.is_cancelled()
    }

    #[test]
    fn a_missed_objective_stops_the_load_once_there_are_enough_orders() {
        let p99 = ("purchase.response.p99", "20ms");
        assert!(is_stopped(p99, 30 * MILLISECOND, &OrderOutcome::Unknown, 1_000));
        assert!(!is_stopped(p99, 30 * MILLISECOND, &OrderOutcome::Unknown, 200), "too few for a p99");
        assert!(!is_stopped(p99, 10 * MILLISECOND, &OrderOutcome::Unknown, 1_000));
        assert!(is_stopped(("unknown_share", "5%"), MILLISECOND, &OrderOutcome::Unknown, 1_000));
        assert!(!is_stopped(("unknown_share", "5%"), MILLISECOND, &OrderOutcome::Conflict, 1_000));
        assert!(is_stopped(("conflict_share", "5%"), MILLISECOND, &OrderOutcome::Conflict, 1_000));
    }

    /// Whether a load of plain writes is stopped of which one of ten fails.
    fn is_stopped_without_orders(objective: &str, below: &str) -> bool {
        use ticketcd_history::annotation::QueryClosed;

        let objective = toml::from_str(&format!("metric = \"{objective}\"\nbelow = \"{below}\"\nabort = true")).unwrap();
        let stop = CancellationToken::new();
        let mut abort = Abort::new(&[objective], stop.clone()).unwrap().unwrap();
        abort.observe(&Event::Phase(PhaseBegan { phase: Phase::Steady, at: 0 })).unwrap();
        for number in 0..1_000 {
            let (due, answered) = (number * 10 * MILLISECOND, number % 10 != 0);
            let done = due + 5 * MILLISECOND;
            abort.observe(&Event::QueryClosed(QueryClosed { worker: 1, purpose: Purpose::Put, due, sent: due, done, answered })).unwrap();
        }
        stop.is_cancelled()
    }

    #[test]
    fn a_load_without_orders_is_stopped_too() {
        for metric in ["failed_share", "unknown_share"] {
            assert!(is_stopped_without_orders(metric, "5%") && !is_stopped_without_orders(metric, "20%"), "{metric}");
        }
        assert!(is_stopped_without_orders("put.response.p99", "4ms") && !is_stopped_without_orders("put.response.p99", "6ms"));
    }
}
