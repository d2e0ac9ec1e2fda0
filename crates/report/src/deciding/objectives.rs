//! Whether a run met the objectives of its scenario.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::metric::{Access, Metric, Timed, Unit, UnknownMetric};
use ticketcd_base::settings::types::Objective;

use crate::measuring::latency::{LatencyLine, line_of};
use crate::measuring::statistics::Statistics;
use crate::numbers::{count, counted, with_unit};
use crate::table::{BAD, DOUBTFUL, GOOD, Outcome};

/// An objective, with what was measured.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ObjectiveResult {
    /// Which figure.
    pub metric: String,
    /// Of which part of the run.
    pub phase: String,
    /// It had to be less than this, as in the scenario.
    pub below: Option<String>,
    /// It had to be more than this, as in the scenario.
    pub above: Option<String>,
    /// The operations that it had to be computed from, at least.
    #[serde(default)]
    pub operations_min: Option<u32>,
    /// What it was; none when it could not be measured.
    pub measured: Option<f64>,
    /// How many operations it was computed from; none when it could not be measured.
    #[serde(default)]
    pub operations: Option<u64>,
    /// What that is counted in.
    pub unit: Unit,
    /// What follows.
    pub outcome: ObjectiveOutcome,
    /// The objective, and what was measured or why nothing was, in a sentence.
    pub sentence: String,
}

/// The outcome of an objective.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ObjectiveOutcome {
    /// It was met.
    Met,
    /// It was not.
    Missed,
    /// It could not be measured.
    Unknown,
}

impl ObjectiveOutcome {
    pub(crate) fn shown(self) -> Outcome {
        match self {
            Self::Met => Outcome("met", GOOD),
            Self::Missed => Outcome("missed", BAD),
            Self::Unknown => Outcome("unknown", DOUBTFUL),
        }
    }
}

/// Compares every objective to what was measured.
pub fn judge(objectives: &[Objective], statistics: &Statistics, latency: &[LatencyLine]) -> Vec<ObjectiveResult> {
    let judge = |objective: &Objective| {
        let metric = objective.metric.parse::<Metric>().map_err(NotMeasured::from);
        judge_one(objective, metric.and_then(|metric| measure(metric, &objective.phase, statistics, latency)))
    };
    objectives.iter().map(judge).collect()
}

/// Compares an objective to what was measured, or says why nothing was.
pub(crate) fn judge_one(objective: &Objective, measured: Result<Measured, NotMeasured>) -> ObjectiveResult {
    let unit = objective.metric.parse().map_or(Unit::Share, |metric: Metric| metric.unit());
    let bound = objective.below.or(objective.above);
    let side = if objective.below.is_some() { "below" } else { "above" };
    let wanted = bound.map(|bound| format!("{side} {bound}")).unwrap_or_default();
    let name = match objective.phase.as_str() {
        "steady" => objective.metric.clone(),
        phase => format!("{} {phase}", objective.metric),
    };
    // Validation guarantees a bound of the right kind.
    let (outcome, sentence) = match (&measured, bound.and_then(|bound| unit.of(bound))) {
        (Ok(measured), Some(limit)) => {
            let was = format!("{name} was {}", in_words(measured.value, unit));
            let few = format!("of {} only", counted(measured.operations, "operation"));
            let met = if objective.below.is_some() { measured.value < limit } else { measured.value > limit };
            let outcome = if met { ObjectiveOutcome::Met } else { ObjectiveOutcome::Missed };
            match objective.operations_min.map(u64::from).filter(|least| measured.operations < *least) {
                Some(least) => (ObjectiveOutcome::Unknown, format!("{was}, but {few}; required: {wanted}, of at least {}", count(least))),
                None if measured.is_uncertain => (outcome, format!("{was}, {few}; required: {wanted}")),
                None => (outcome, format!("{was}; required: {wanted}")),
            }
        }
        (Err(reason), _) => (ObjectiveOutcome::Unknown, format!("{name} (required: {wanted}) was not measured: {reason}")),
        (_, None) => (ObjectiveOutcome::Unknown, format!("{name} was not measured: the objective has no bound")),
    };
    ObjectiveResult {
        metric: objective.metric.clone(),
        phase: objective.phase.clone(),
        below: objective.below.map(|bound| bound.to_string()),
        above: objective.above.map(|bound| bound.to_string()),
        operations_min: objective.operations_min,
        measured: measured.as_ref().ok().map(|measured| measured.value),
        operations: measured.as_ref().ok().map(|measured| measured.operations),
        unit,
        outcome,
        sentence,
    }
}

/// The value of a metric, and what it was computed from.
pub(crate) struct Measured {
    value: f64,
    operations: u64,
    /// Whether these are too few for such a figure.
    is_uncertain: bool,
}

impl Measured {
    pub(crate) fn of(value: f64, operations: u64) -> Self {
        Self { value, operations, is_uncertain: false }
    }
}

/// Why a metric has no value.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NotMeasured {
    #[error(transparent)]
    UnknownMetric(#[from] UnknownMetric),
    #[error("the load did not begin")]
    NoLoad,
    #[error("the run has no phase `{0}`")]
    NoPhase(String),
    #[error("no such operation completed in that phase")]
    NoLatency,
    #[error("the load has no duration")]
    NoDuration,
    #[error("the load has not searched for it (load.arrivals.search)")]
    NoSearch,
    #[error("the load sent no {} in that phase", .0.request())]
    NoRequestOf(Access),
    #[error("the load sent no write and no linearizable read in that phase")]
    NoRequest,
    #[error("none of the members that were sampled reported itself as the leader")]
    NoLeaderReported,
    #[error("the metrics of no member could be read twice in that phase")]
    NoMemberMetrics,
    #[error("no operation was due")]
    NothingDue,
    #[error("no order was placed")]
    NoOrder,
    #[error("no operation ended")]
    NothingEnded,
}

/// The value of a metric, or why it has none. Without operations there is none, rather than a good one.
pub(crate) fn measure(metric: Metric, phase: &str, statistics: &Statistics, latency: &[LatencyLine]) -> Result<Measured, NotMeasured> {
    let windows = statistics.timeline.windows();
    let window = windows.iter().find(|window| window.name == phase).ok_or_else(|| match phase {
        "steady" => NotMeasured::NoLoad,
        _ => NotMeasured::NoPhase(phase.to_owned()),
    })?;
    let load = statistics.load();
    match metric {
        Metric::Latency { operation, clock, statistic } => {
            let line = line_of(latency, operation, phase, clock).ok_or(NotMeasured::NoLatency)?;
            let figure = line.figure(statistic);
            Ok(Measured { value: figure.ms, operations: line.count, is_uncertain: figure.is_uncertain })
        }
        Metric::PurchasesPerSecond | Metric::OperationsPerSecond if window.until <= window.from => Err(NotMeasured::NoDuration),
        Metric::PurchasesPerSecond => {
            let sold = statistics.samples.iter().filter(|sample| sample.is_of(Timed::SoldPurchase) && window.contains(sample.due)).count();
            Ok(Measured::of(sold as f64 / window.seconds(), sold as u64))
        }
        Metric::OperationsPerSecond => Ok(Measured::of(load.operations_per_second, load.succeeded())),
        Metric::Capacity => {
            let capacity = statistics.capacity.as_ref().ok_or(NotMeasured::NoSearch)?;
            Ok(Measured::of(capacity.per_second.unwrap_or(0.0), load.achieved))
        }
        Metric::Outage(access) => {
            let outage = statistics.outages.of(window, &statistics.timeline).outage(access);
            let outage = outage.ok_or(NotMeasured::NoRequestOf(access))?;
            Ok(Measured::of(outage.seconds * 1e3, statistics.outages.requests(Some(access), window)))
        }
        Metric::LeaderOutage => {
            let outage = statistics.outages.of(window, &statistics.timeline).leader_outage.ok_or(NotMeasured::NoLeaderReported)?;
            Ok(Measured::of(outage.seconds * 1e3, statistics.outages.requests(None, window)))
        }
        Metric::FailedRequests => {
            let failed = statistics.outages.of(window, &statistics.timeline).failed_requests;
            match statistics.outages.requests(None, window).max(failed) {
                0 => Err(NotMeasured::NoRequest),
                requests => Ok(Measured::of(failed as f64, requests)),
            }
        }
        Metric::Members(resource) => {
            let most = statistics.resources.during(window).most(resource);
            Ok(Measured::of(most.ok_or(NotMeasured::NoMemberMetrics)?, load.achieved))
        }
        Metric::ShedShare | Metric::FailedShare | Metric::UnknownShare | Metric::ConflictShare => match load.share(metric) {
            Some((part, all)) if all > 0 => Ok(Measured::of(part as f64 / all as f64, all)),
            _ if metric == Metric::ShedShare => Err(NotMeasured::NothingDue),
            _ if metric == Metric::ConflictShare => Err(NotMeasured::NoOrder),
            _ => Err(NotMeasured::NothingEnded),
        },
    }
}

fn in_words(value: f64, unit: Unit) -> String {
    match unit {
        Unit::Milliseconds => format!("{value:.1} ms"),
        Unit::Share => format!("{:.2}%", value * 100.0),
        Unit::PerSecond | Unit::Bytes | Unit::Processors | Unit::Count => with_unit(value, unit),
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_history::OrderKey;
    use ticketcd_history::annotation::{OrderClosed, OrderOutcome, OrderPlaced};
    use ticketcd_history::event::{Ended, Event, FaultEvent, FaultStage, Phase, PhaseBegan};

    use super::*;
    use crate::measuring::latency;

    const SECOND: u64 = 1_000_000_000;

    /// Ten seconds of load, an order each: sold after 100 ms, the last two lost to conflicts. A fault from 4 s to 6 s.
    fn statistics() -> Statistics {
        let mut events = vec![Event::Phase(PhaseBegan { at: 0, phase: Phase::Steady })];
        for number in 0..10 {
            let order = OrderKey { buyer: number, sequence: 1 };
            let due = u64::from(number) * SECOND;
            let placed = OrderPlaced { order, user: "u".into(), event: "e".into(), items: Vec::new(), due, sent: due };
            let outcome = if number < 8 { OrderOutcome::Sold { revision: 1 } } else { OrderOutcome::Conflict };
            let closed = OrderClosed { order, done: due + SECOND / 10, outcome, paid_cents: 0, attempts: 1 };
            events.extend([Event::OrderPlaced(placed), Event::OrderClosed(closed)]);
        }
        let fault = |at, stage| Event::Fault(FaultEvent { fault: 0, at, stage });
        events.push(fault(4 * SECOND, FaultStage::Injected { members: Vec::new(), actions: Vec::new(), leader: None }));
        events.push(fault(6 * SECOND, FaultStage::Healed { actions: Vec::new(), recovered_after: 0 }));
        events.push(Event::Phase(PhaseBegan { at: 10 * SECOND, phase: Phase::Drain }));
        events.push(Event::Ended(Ended { at: 11 * SECOND, interrupted: false, stopped: None }));
        let mut statistics = Statistics::default();
        events.iter().for_each(|event| statistics.observe(event));
        statistics
    }

    fn judged(metric: &str, phase: &str, below: Option<&str>, above: Option<&str>) -> ObjectiveResult {
        let bound = |text: Option<&str>| text.map(|text| text.parse().unwrap());
        let objective = Objective {
            metric: metric.to_owned(),
            phase: phase.to_owned(),
            below: bound(below),
            above: bound(above),
            operations_min: None,
            abort: false,
        };
        judged_by(objective)
    }

    fn judged_by(objective: Objective) -> ObjectiveResult {
        let statistics = statistics();
        let (latency, _) = latency::measure(&statistics.samples, &statistics.timeline.windows());
        judge(&[objective], &statistics, &latency).remove(0)
    }

    #[test]
    fn a_figure_of_too_few_operations_is_neither_met_nor_missed() {
        let objective = |metric: &str, operations_min| Objective {
            metric: metric.to_owned(),
            phase: "steady".to_owned(),
            below: Some("1s".parse().unwrap()),
            above: None,
            operations_min,
            abort: false,
        };
        // Ten orders, of which eight were sold.
        let result = judged_by(objective("purchase.sold.response.p99", Some(9)));
        assert_eq!((result.outcome, result.operations), (ObjectiveOutcome::Unknown, Some(8)), "{result:?}");
        assert!(result.sentence.contains("of 8 operations only") && result.sentence.ends_with("of at least 9"), "{}", result.sentence);
        assert_eq!(judged_by(objective("purchase.sold.response.p99", Some(8))).outcome, ObjectiveOutcome::Met);
        assert_eq!(judged_by(objective("purchase.response.p99", Some(9))).outcome, ObjectiveOutcome::Met);
        // Without a least number the figure counts, and says what it is worth.
        let result = judged_by(objective("purchase.response.p99", None));
        assert!(result.outcome == ObjectiveOutcome::Met && result.sentence.contains("of 10 operations only"), "{}", result.sentence);
        let result = judged_by(objective("purchase.response.p50", None));
        assert!(!result.sentence.contains("only"), "{}", result.sentence);
    }

    #[test]
    fn a_figure_is_compared_with_its_bound() {
        use ObjectiveOutcome::{Met, Missed};
        for (metric, phase, below, above, outcome, words) in [
            ("purchase.response.p99", "steady", Some("101ms"), None, Met, "100.0 ms, of 10 operations only; required: below 101ms"),
            ("purchase.service.max", "steady", Some("99ms"), None, Missed, "100.0 ms; required: below 99ms"),
            ("purchase.response.mean", "after fault 1", Some("1s"), None, Met, "purchase.response.mean after fault 1 was 100.0 ms"),
            ("purchases_per_second", "steady", None, Some("0.7"), Met, "was 0.8/s; required: above 0.7"),
            ("purchases_per_second", "steady", None, Some("0.8"), Missed, "was 0.8/s; required: above 0.8"),
            ("purchases_per_second", "after fault 1", None, Some("0.6"), Missed, "was 0.5/s; required"),
            ("operations_per_second", "steady", None, Some("0.9"), Met, "was 1.0/s"),
            ("conflict_share", "steady", Some("10%"), None, Missed, "was 20.00%; required: below 10%"),
            ("unknown_share", "steady", Some("0.1"), None, Met, "was 0.00%"),
        ] {
            let result = judged(metric, phase, below, above);
            assert_eq!(result.outcome, outcome, "{result:?}");
            assert!(result.sentence.contains(words), "{words:?} is not in {:?}", result.sentence);
            assert!(result.measured.is_some());
        }
    }

    #[test]
    fn an_unmeasured_objective_is_unknown_and_never_met() {
        for (metric, phase, words) in [
            ("search.response.p50", "steady", "no such operation completed"),
            ("purchase.response.p50", "during fault 2", "no phase `during fault 2`"),
            ("shed_share", "steady", "no operation was due"),
        ] {
            let result = judged(metric, phase, Some(if metric.ends_with("share") { "5%" } else { "1h" }), None);
            assert_eq!((result.outcome, result.measured), (ObjectiveOutcome::Unknown, None), "{result:?}");
            assert!(result.sentence.contains(words), "{}", result.sentence);
        }
    }
}
