//! Whether a run met the objectives of its scenario.

use itertools::Itertools as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::metric::{Metric, Unit};
use ticketcd_base::settings::types::Objective;
use ticketcd_base::settings::units::Bound;

use crate::measuring::disk_latency::BucketBounds;
use crate::measuring::figure::{Figure, NotMeasured, Precision, Timeout, Unfinished};
use crate::measuring::latency::LatencyLine;
use crate::measuring::metrics::measure;
use crate::measuring::statistics::Statistics;
use crate::numbers::{MIB, count, counted, list, with_unit};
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
    /// What it was; none when it could not be measured. For a percentile of disk writes, this is the upper bound of its bucket.
    pub measured: Option<f64>,
    /// Both bounds of that bucket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bucket: Option<BucketBounds>,
    /// Whether the true value may be any amount higher, because operations timed out, were shed or did not finish,
    /// because something was still going on when measuring ended, or because a member could not be measured.
    #[serde(default)]
    pub is_lower_bound: bool,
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

impl ObjectiveResult {
    /// The measured value with its unit, or its bucket.
    pub(crate) fn value(&self) -> Option<String> {
        self.bucket.map(BucketBounds::in_table).or_else(|| self.measured.map(|value| with_unit(value, self.unit)))
    }
}

/// The outcome of an objective.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ObjectiveOutcome {
    /// It holds, however long the operations that timed out or were shed would have taken.
    Met,
    /// It fails, whatever those operations would have taken.
    Missed,
    /// It could not be measured, it depends on those operations, or its bound lies inside a bucket of etcd's histogram.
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
        let result = judge_one(objective, metric.and_then(|metric| measure(metric, &objective.phase, statistics, latency)));
        if statistics.impact.as_ref().is_some_and(|impact| impact.held_back.total() > 0) { at_reduced_load(result) } else { result }
    };
    objectives.iter().map(judge).collect()
}

/// A load that ticketcd slowed down is not the one that the objective is about. It may meet a limit that the whole load would exceed, and
/// miss a rate that the whole load would reach. Its pauses also look like outages.
fn at_reduced_load(result: ObjectiveResult) -> ObjectiveResult {
    let is_rate = result.unit == Unit::PerSecond;
    let is_decided = match result.outcome {
        ObjectiveOutcome::Met => is_rate,
        ObjectiveOutcome::Missed => !is_rate && !matches!(result.metric.parse(), Ok(Metric::Outage(_))),
        ObjectiveOutcome::Unknown => true,
    };
    if is_decided {
        return result;
    }
    let sentence = format!("{}, but ticketcd slowed the load down to protect the cluster's other clients", result.sentence);
    ObjectiveResult { outcome: ObjectiveOutcome::Unknown, sentence, ..result }
}

/// Compares an objective to what was measured, or says why nothing was.
pub(crate) fn judge_one(objective: &Objective, measured: Result<Figure, NotMeasured>) -> ObjectiveResult {
    let unit = objective.metric.parse::<Metric>().map_or(Unit::Share, Metric::unit);
    let bound = objective.below.or(objective.above);
    let side = if objective.below.is_some() { "below" } else { "above" };
    let wanted = bound.map(|bound| format!("{side} {}", describe_bound(bound, unit))).unwrap_or_default();
    let name = match objective.phase.as_str() {
        "steady" => objective.metric.clone(),
        phase => format!("{} {phase}", objective.metric),
    };
    // Validation guarantees a bound of the right kind.
    let (outcome, sentence) = match (&measured, bound.and_then(|bound| unit.of(bound))) {
        (Ok(figure), Some(limit)) => {
            let at_least = if figure.is_lower_bound() { "at least " } else { "" };
            let value =
                figure.bucket().map_or_else(|| format!("{at_least}{}", describe_value(figure.value, limit, unit)), BucketBounds::in_words);
            let place = figure.member.as_ref().map(|member| format!(" on {member}")).unwrap_or_default();
            let mut sentence = format!("{name} was {value}{place}; required: {wanted}");
            let mut outcome = compare(figure, limit, objective.below.is_some());
            let samples = counted(figure.samples.unwrap_or(0), if figure.bucket().is_some() { "disk write" } else { "operation" });
            let mut remarks = Vec::new();
            if let Some(least) = objective.operations_min.map(u64::from).filter(|least| figure.samples < Some(*least)) {
                outcome = ObjectiveOutcome::Unknown;
                remarks.push(format!("based on only {samples}, but operations_min is {}", count(least)));
            } else if outcome == ObjectiveOutcome::Unknown {
                remarks.extend(explain_unknown(&figure.precision));
            } else if figure.is_lower_bound() {
                remarks.extend(figure.unmeasured().lower_bounds());
            } else if figure.is_uncertain {
                remarks.push(format!("based on only {samples}"));
            }
            remarks.extend(figure.unmeasured().left_out());
            remarks.extend(figure.stall_caveat.map(str::to_owned));
            if !remarks.is_empty() {
                sentence += &format!(" ({})", remarks.join("; "));
            }
            (outcome, sentence)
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
        measured: measured.as_ref().ok().map(|figure| figure.value),
        bucket: measured.as_ref().ok().and_then(Figure::bucket),
        is_lower_bound: measured.as_ref().is_ok_and(Figure::is_lower_bound),
        operations: measured.as_ref().ok().and_then(|figure| figure.samples),
        unit,
        outcome,
        sentence,
    }
}

/// An objective is decided only if every value that the figure may have gives the same outcome.
fn compare(figure: &Figure, limit: f64, must_be_below: bool) -> ObjectiveOutcome {
    match figure.range().map(|value| if must_be_below { value < limit } else { value > limit }) {
        [true, true] => ObjectiveOutcome::Met,
        [false, false] => ObjectiveOutcome::Missed,
        _ => ObjectiveOutcome::Unknown,
    }
}

/// Why a figure is not exact, and which settings would decide an objective that it leaves open. `None` for an exact figure.
fn explain_unknown(precision: &Precision) -> Option<String> {
    let (why, remedy) = match precision {
        Precision::Exact | Precision::AtLeast(Unfinished::NotStored) => return None,
        Precision::Bucket(BucketBounds { above_ms, at_most_ms }) => {
            let bounds =
                [Some(*above_ms).filter(|ms| *ms > 0.0), *at_most_ms].into_iter().flatten().map(|ms| format!("{ms}ms")).join(" or ");
            ("etcd's histogram is no more precise than that".to_owned(), format!("use {bounds} as the bound"))
        }
        Precision::AtLeast(Unfinished::Outage) => {
            ("the load ended in the middle of an outage".to_owned(), "raise load.duration".to_owned())
        }
        Precision::AtLeast(Unfinished::Lease) => ("the run ended while a lease was overdue".to_owned(), "raise load.duration".to_owned()),
        Precision::AtLeast(Unfinished::Recovery) => return Some("the members did not recover from a fault".to_owned()),
        Precision::AtLeast(Unfinished::Members(names)) => (
            format!("{} could not be measured throughout that phase", list(names.iter(), "and")),
            "use a phase in which every running member responds for a few seconds".to_owned(),
        ),
        Precision::Operations { unmeasured, timeout, .. } => {
            let timeout = match timeout {
                Timeout::Load => "raise load.timeout above the bound",
                Timeout::Program => "raise the program's timeout above the bound",
                Timeout::Maintenance => "use a bound below the fixed timeout of housekeeping",
            };
            let remedies = [
                (unmeasured.timed_out, timeout),
                (unmeasured.gave_up, "let buyers wait longer (load.strategy)"),
                (unmeasured.shed, "add clients (load.buyers)"),
                (unmeasured.unfinished, "let the run finish"),
            ];
            let remedies = remedies.into_iter().filter(|(operations, _)| *operations > 0).map(|(_, remedy)| remedy).join(" and ");
            (format!("the true value is unknown because {}", unmeasured.lower_bounds()?), remedies)
        }
    };
    Some(format!("{why}; to decide it, {remedy}"))
}

/// A measured value in the usual format, or with more digits if it would look like the limit that it is compared with.
fn describe_value(value: f64, limit: f64, unit: Unit) -> String {
    let usual = with_unit(value, unit);
    match unit {
        _ if value == limit || usual != with_unit(limit, unit) => usual,
        Unit::Milliseconds => format!("{} ms", decimal(value, if value < 10.0 { 3 } else { 1 })),
        Unit::PerSecond => format!("{}/s", decimal(value, 2)),
        Unit::Share | Unit::Processors => format!("{}%", decimal(value * 100.0, 3)),
        Unit::Count => decimal(value, 3),
        Unit::Bytes => usual,
    }
}

/// A bound in the format of measured values, but never rounded: `250 ms`, `1.5 s`, `1,250 ms`, `500/s`.
fn describe_bound(bound: Bound, unit: Unit) -> String {
    match (unit, unit.of(bound)) {
        (Unit::Milliseconds, Some(ms)) if ms >= 1e3 && ms % 100.0 == 0.0 => format!("{} s", decimal(ms / 1e3, 1)),
        (Unit::Milliseconds, Some(ms)) => format!("{} ms", decimal(ms, 6)),
        (Unit::PerSecond, Some(rate)) => format!("{}/s", decimal(rate, 6)),
        (Unit::Share | Unit::Processors, Some(share)) => format!("{}%", decimal(share * 100.0, 6)),
        (Unit::Count, Some(number)) => decimal(number, 6),
        // Sizes are measured in MiB, whatever the unit of the bound.
        (Unit::Bytes, Some(bytes)) => format!("{} MiB", decimal(bytes / MIB, 2)),
        (_, None) => bound.to_string(),
    }
}

/// A number with separators, rounded to at most the given number of decimals: `1,250`, `0.75`.
fn decimal(value: f64, decimals: usize) -> String {
    let text = format!("{value:.decimals$}");
    let parts = text.split_once('.').and_then(|(whole, fraction)| Some((count(whole.parse().ok()?), fraction.trim_end_matches('0'))));
    match parts {
        Some((whole, "")) => whole,
        Some((whole, fraction)) => format!("{whole}.{fraction}"),
        None => text.clone(),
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
        let mut events = vec![Event::Phase(PhaseBegan { at: 0, phase: Phase::Measurement })];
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
        assert!(result.sentence.ends_with("(based on only 8 operations, but operations_min is 9)"), "{}", result.sentence);
        assert_eq!(judged_by(objective("purchase.sold.response.p99", Some(8))).outcome, ObjectiveOutcome::Met);
        assert_eq!(judged_by(objective("purchase.response.p99", Some(9))).outcome, ObjectiveOutcome::Met);
        // Without a least number the figure counts, and says what it is worth.
        let result = judged_by(objective("purchase.response.p99", None));
        assert!(result.outcome == ObjectiveOutcome::Met && result.sentence.contains("based on only 10 operations"), "{}", result.sentence);
        let result = judged_by(objective("purchase.response.p50", None));
        assert!(!result.sentence.contains("only"), "{}", result.sentence);
    }

    #[test]
    fn a_figure_is_compared_with_its_bound() {
        use ObjectiveOutcome::{Met, Missed};
        for (metric, phase, below, above, outcome, words) in [
            ("purchase.response.p99", "steady", Some("101ms"), None, Met, "100 ms; required: below 101 ms (based on only 10 operations)"),
            ("purchase.service.max", "steady", Some("99ms"), None, Missed, "100 ms; required: below 99 ms"),
            ("purchase.response.mean", "after fault 1", Some("1s"), None, Met, "purchase.response.mean after fault 1 was 100 ms"),
            ("purchases_per_second", "steady", None, Some("0.7"), Met, "was 0.8/s; required: above 0.7/s"),
            ("purchases_per_second", "steady", None, Some("0.8"), Missed, "was 0.8/s; required: above 0.8/s"),
            ("purchases_per_second", "after fault 1", None, Some("0.6"), Missed, "was 0.5/s; required"),
            ("operations_per_second", "steady", None, Some("0.9"), Met, "was 1.0/s"),
            ("conflict_share", "steady", Some("10%"), None, Missed, "was 20%; required: below 10%"),
            ("unknown_share", "steady", Some("0.1"), None, Met, "was 0%; required: below 10%"),
            ("purchase.service.max", "steady", Some("1250ms"), None, Met, "required: below 1,250 ms"),
            ("purchase.service.max", "steady", Some("1700ms"), None, Met, "required: below 1.7 s"),
        ] {
            let result = judged(metric, phase, below, above);
            assert_eq!(result.outcome, outcome, "{result:?}");
            assert!(result.sentence.contains(words), "{words:?} is not in {:?}", result.sentence);
            assert!(result.measured.is_some());
        }
    }

    #[test]
    fn without_operations_there_is_no_share() {
        let mut idle = Statistics::default();
        idle.observe(&Event::Phase(PhaseBegan { at: 0, phase: Phase::Measurement }));
        assert!(matches!(measure(Metric::ShedShare, "steady", &idle, &[]), Err(NotMeasured::NothingDue)));
    }

    #[test]
    fn an_unmeasured_objective_is_unknown_and_never_met() {
        for (metric, phase, words) in [
            ("search.response.p50", "steady", "no such operation completed"),
            ("purchase.response.p50", "during fault 2", "no phase `during fault 2`"),
        ] {
            let result = judged(metric, phase, Some("1h"), None);
            assert_eq!((result.outcome, result.measured), (ObjectiveOutcome::Unknown, None), "{result:?}");
            assert!(result.sentence.contains(words), "{}", result.sentence);
        }
    }
}
