//! Objectives that end the load as soon as they are missed, so that a run does not press on against a cluster that suffers.

use std::collections::BTreeMap;
use std::io;

use ticketcd_base::settings::metric::{Clock, Metric, Resource, Statistic};
use ticketcd_base::settings::types::Objective;
use ticketcd_base::terminal::{Screen, note};
use ticketcd_client::record::Reader;
use ticketcd_history::annotation::{OrderOutcome, Purpose};
use ticketcd_history::event::{Event, Phase};
use ticketcd_history::metrics::MetricsSample;
use ticketcd_history::{MemberIndex, Nanos};
use ticketcd_report::disk_latency::DiskHistogram;
use ticketcd_report::distribution::Distribution;
use ticketcd_report::numbers::with_unit;
use ticketcd_report::operations::{EndedOperation, Operations, Sample};
use tokio_util::sync::CancellationToken;

/// How often the figures are compared.
const PERIOD_NANOS: Nanos = 1_000_000_000;

/// Operations without which nothing is missed yet: the first few say little.
const OPERATIONS_MIN: u64 = 100;

/// Compares the operations so far with the objectives that end the load. The final verdict is made from the whole record all the same.
#[derive(Default)]
pub(super) struct Abort {
    objectives: Vec<Watched>,
    stop: CancellationToken,
    compared: Nanos,
    accounting: Operations,
    operations: Ended,
    orders: Ended,
    /// When the measurement window began, while it lasts.
    measuring_since: Option<Nanos>,
    /// The last readable sample of each member in the measurement window.
    samples: BTreeMap<MemberIndex, MetricsSample>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Ended {
    all: u64,
    failed: u64,
    unknown: u64,
    conflicts: u64,
}

/// An objective, and the measurements that it is about.
struct Watched {
    metric: Metric,
    /// The bound, in the unit of the metric.
    bound: f64,
    latencies: Distribution,
    /// The disk writes of each member, if the metric is about those.
    disks: BTreeMap<MemberIndex, DiskHistogram>,
    /// The largest memory or database of any member so far, if the metric is about that.
    peak_bytes: u64,
}

impl Abort {
    /// Watches those objectives that end the load; `None` when there is none.
    pub(super) fn new(objectives: &[Objective], stop: CancellationToken) -> Option<Self> {
        let mut watched = Vec::new();
        for objective in objectives.iter().filter(|objective| objective.abort) {
            // Both were checked with the scenario.
            let Ok(metric) = objective.metric.parse::<Metric>() else { continue };
            let Some(bound) = objective.below.and_then(|bound| metric.unit().of(bound)) else { continue };
            let latencies = Distribution::new(if let Metric::Latency { clock, .. } = metric { clock } else { Clock::Response });
            watched.push(Watched { metric, bound, latencies, disks: BTreeMap::new(), peak_bytes: 0 });
        }
        let is_any = !watched.is_empty();
        is_any.then(|| Self { objectives: watched, stop, ..Self::default() })
    }

    /// Counts an operation that this event has ended.
    fn count(&mut self, EndedOperation { sample, failed, .. }: &EndedOperation, event: &Event) {
        self.add_latency(sample);
        if !sample.is_load() {
            return;
        }
        self.operations.all += 1;
        self.operations.failed += u64::from(failed.is_some());
        self.operations.unknown += u64::from(failed.as_ref().is_some_and(|failed| failed.failure.is_unknown()));
        if let Event::OrderClosed(closed) = event
            && sample.purpose == Purpose::Purchase
        {
            self.orders.all += 1;
            self.orders.unknown += u64::from(closed.outcome == OrderOutcome::Unknown);
            self.orders.conflicts += u64::from(closed.outcome == OrderOutcome::Conflict);
        }
    }

    fn add_latency(&mut self, sample: &Sample) {
        for watched in &mut self.objectives {
            if matches!(watched.metric, Metric::Latency { operation, .. } if sample.is_of(operation)) {
                watched.latencies.add(sample);
            }
        }
    }

    /// Like the final result, this uses a member's metrics only once the member has been read twice.
    fn add_metrics(&mut self, sample: &MetricsSample) {
        let Some(metrics) = &sample.metrics else { return };
        let Some(earlier) = self.samples.insert(sample.member, sample.clone()) else { return };
        for watched in &mut self.objectives {
            match watched.metric {
                Metric::Members(Resource::Memory) => watched.peak_bytes = watched.peak_bytes.max(metrics.resident_bytes),
                Metric::Members(Resource::Database) => watched.peak_bytes = watched.peak_bytes.max(metrics.database_bytes),
                Metric::Members(Resource::Disk(write, _)) => watched.disks.entry(sample.member).or_default().add(write, &earlier, sample),
                _ => {}
            }
        }
    }

    /// Stops the load if an objective is missed. It looks once a second.
    fn compare(&mut self, now: Nanos) {
        if now < self.compared + PERIOD_NANOS || self.stop.is_cancelled() {
            return;
        }
        self.compared = now;
        if let Some((Watched { metric, bound, latencies, disks, .. }, value)) = self.missed() {
            let is_lower_bound =
                !disks.is_empty() || matches!(metric, Metric::Latency { statistic, .. } if latencies.is_lower_bound(*statistic));
            let at_least = if is_lower_bound { "at least " } else { "" };
            let [value, bound] = [value, *bound].map(|figure| with_unit(figure, metric.unit()));
            note(Screen::of_stderr().message(&format!("\n{metric} is {at_least}{value}, not below {bound}. Stopping the load.")));
            self.stop.cancel();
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
                Metric::Latency { statistic, .. } => {
                    let is_enough = watched.latencies.count() >= statistic.operations_min().max(OPERATIONS_MIN);
                    is_enough.then(|| watched.latencies.at_least(statistic))
                }
                Metric::Members(Resource::Disk(_, statistic)) => {
                    let disks = watched.disks.values().filter_map(DiskHistogram::latency);
                    // A slow disk makes few writes, so a median that is too high decides the higher percentiles before they have enough.
                    let floors = disks.filter_map(|disk| {
                        let enough = [Statistic::P50, statistic].into_iter().filter(|of| disk.count >= of.operations_min());
                        enough.filter_map(|of| Some(disk.bucket(of)?.above_ms)).reduce(f64::max)
                    });
                    floors.reduce(f64::max)
                }
                Metric::Members(_) => (watched.peak_bytes > 0).then_some(watched.peak_bytes as f64),
                _ => None,
            };
            value.filter(|value| *value >= watched.bound).map(|value| (watched, value))
        })
    }
}

impl Reader for Abort {
    fn observe(&mut self, event: &Event) -> io::Result<()> {
        if let Some(ended) = self.accounting.observe(event).filter(|ended| ended.is_counted) {
            self.count(&ended, event);
            self.compare(ended.sample.done());
        } else if let Event::Load(sample) = event {
            self.accounting.take_shed().iter().for_each(|shed| self.add_latency(shed));
            self.compare(sample.at);
        } else if let Event::Phase(began) = event {
            let is_over = matches!(began.phase, Phase::LoadOver | Phase::Drain);
            self.measuring_since = self.measuring_since.or((began.phase == Phase::Measurement).then_some(began.at)).filter(|_| !is_over);
        } else if let Event::Metrics(sample) = event
            && self.measuring_since.is_some_and(|since| since <= sample.at)
        {
            self.add_metrics(sample);
            self.compare(sample.at);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_history::OrderKey;
    use ticketcd_history::annotation::{OrderClosed, OrderPlaced, QueryClosed};
    use ticketcd_history::event::{LoadSample, PhaseBegan, ShedOperation};
    use ticketcd_history::metrics::{Bucket, MemberMetrics};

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
        assert!(!is_stopped(p99, 30 * MILLISECOND, &OrderOutcome::Unknown, 200), "too few for a p99");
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
                abort
                    .observe(&Event::Metrics(MetricsSample { member: MemberIndex(1), incarnation: 1, at: second * PERIOD_NANOS, metrics }))
                    .unwrap();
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
}
