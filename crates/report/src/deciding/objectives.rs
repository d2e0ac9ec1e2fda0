//! Whether a run met the objectives of its scenario.

use itertools::Itertools as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::metric::{Access, DiskWrite, Metric, Resource, Statistic, Timed, Unit, UnknownMetric};
use ticketcd_base::settings::types::Objective;
use ticketcd_base::settings::units::Bound;
use ticketcd_history::annotation::Purpose;

use crate::measuring::availability::Outage;
use crate::measuring::disk_latency::BucketBounds;
use crate::measuring::distribution::{Distribution, Unmeasured};
use crate::measuring::latency::{LatencyLine, due_in, line_of, per_second, succeeded_in};
use crate::measuring::member_figures::by_member;
use crate::measuring::resources::ResourcesResult;
use crate::measuring::statistics::{LoadModel, Statistics};
use crate::numbers::{MIB, count, counted, with_unit};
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
    /// Whether the true value may be any amount higher, because operations timed out, were shed or did not finish.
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
pub(crate) fn judge_one(objective: &Objective, measured: Result<Measured, NotMeasured>) -> ObjectiveResult {
    let metric = objective.metric.parse::<Metric>().ok();
    let unit = metric.map_or(Unit::Share, Metric::unit);
    let bound = objective.below.or(objective.above);
    let side = if objective.below.is_some() { "below" } else { "above" };
    let wanted = bound.map(|bound| format!("{side} {}", describe_bound(bound, unit))).unwrap_or_default();
    let name = match objective.phase.as_str() {
        "steady" => objective.metric.clone(),
        phase => format!("{} {phase}", objective.metric),
    };
    // Validation guarantees a bound of the right kind.
    let (outcome, sentence) = match (&measured, bound.and_then(|bound| unit.of(bound))) {
        (Ok(measured), Some(limit)) => {
            let at_least = if measured.is_lower_bound { "at least " } else { "" };
            let value = measured
                .bucket
                .map_or_else(|| format!("{at_least}{}", describe_value(measured.value, limit, unit)), BucketBounds::in_words);
            let place = measured.member.as_ref().map(|member| format!(" on {member}")).unwrap_or_default();
            let mut sentence = format!("{name} was {value}{place}; required: {wanted}");
            let mut outcome = measured.compare(limit, objective.below.is_some());
            let operations = counted(measured.operations, if measured.bucket.is_some() { "disk write" } else { "operation" });
            let mut remarks = Vec::new();
            if let Some(least) = objective.operations_min.map(u64::from).filter(|least| measured.operations < *least) {
                outcome = ObjectiveOutcome::Unknown;
                remarks.push(format!("based on only {operations}, but operations_min is {}", count(least)));
            } else if outcome == ObjectiveOutcome::Unknown {
                remarks.push(measured.explain_unknown(metric));
            } else if measured.is_lower_bound {
                remarks.extend(measured.unmeasured.lower_bounds());
            } else if measured.is_uncertain {
                remarks.push(format!("based on only {operations}"));
            }
            remarks.extend(measured.unmeasured.left_out());
            remarks.extend(measured.stall_caveat.map(str::to_owned));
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
        measured: measured.as_ref().ok().map(|measured| measured.value),
        bucket: measured.as_ref().ok().and_then(|measured| measured.bucket),
        is_lower_bound: measured.as_ref().is_ok_and(|measured| measured.is_lower_bound),
        operations: measured.as_ref().ok().map(|measured| measured.operations),
        unit,
        outcome,
        sentence,
    }
}

/// The value of a metric, and what it was computed from.
#[derive(Default)]
pub(crate) struct Measured {
    value: f64,
    /// The most that the true value can be. It may be infinite.
    at_most: f64,
    is_lower_bound: bool,
    operations: u64,
    /// Whether these are too few for such a figure.
    is_uncertain: bool,
    unmeasured: Unmeasured,
    model: Option<LoadModel>,
    stall_caveat: Option<&'static str>,
    /// The bucket that the true value lies in, for a percentile from one of etcd's histograms.
    bucket: Option<BucketBounds>,
    /// The member that the value is from, if it is the highest of several.
    member: Option<String>,
}

impl Measured {
    pub(crate) fn of(value: f64, operations: u64) -> Self {
        Self { value, at_most: value, operations, ..Self::default() }
    }

    fn of_outage(Outage { seconds, is_lower_bound, .. }: Outage, requests: u64) -> Self {
        let value = seconds * 1e3;
        Self { at_most: if is_lower_bound { f64::INFINITY } else { value }, is_lower_bound, ..Self::of(value, requests) }
    }

    /// A percentile of disk writes, on the member where it is highest.
    fn of_disks(resources: &ResourcesResult, write: DiskWrite, statistic: Statistic) -> Option<Self> {
        let members =
            resources.members.iter().filter_map(|member| Some((member, member.disk(write)?.count, member.disk(write)?.bucket(statistic)?)));
        let (member, writes, bucket) = members.rev().max_by(|one, other| one.2.ceiling_ms().total_cmp(&other.2.ceiling_ms()))?;
        Some(Self {
            is_lower_bound: bucket.at_most_ms.is_none(),
            is_uncertain: writes < statistic.operations_min(),
            bucket: Some(bucket),
            member: Some(member.name.clone()),
            ..Self::of(bucket.figure_ms(), writes)
        })
    }

    /// An objective is decided only if every value that the metric may have gives the same outcome.
    fn compare(&self, limit: f64, must_be_below: bool) -> ObjectiveOutcome {
        // No disk write takes exactly as long as a bucket's bound, so a limit at either bound is decided.
        let range = self.bucket.map_or([self.value, self.at_most], |bucket| [bucket.above_ms.next_up(), bucket.ceiling_ms().next_down()]);
        match range.map(|value| if must_be_below { value < limit } else { value > limit }) {
            [true, true] => ObjectiveOutcome::Met,
            [false, false] => ObjectiveOutcome::Missed,
            _ => ObjectiveOutcome::Unknown,
        }
    }

    /// Why the lower bounds leave an objective open, and which settings would decide it.
    fn explain_unknown(&self, metric: Option<Metric>) -> String {
        if let Some(BucketBounds { above_ms, at_most_ms }) = self.bucket {
            let bounds = [Some(above_ms).filter(|ms| *ms > 0.0), at_most_ms].into_iter().flatten().map(|ms| format!("{ms}ms")).join(" or ");
            return format!("etcd's histogram is no more precise than that; to decide it, use {bounds} as the bound");
        }
        let Unmeasured { timed_out, gave_up, shed, unfinished, .. } = self.unmeasured;
        let timeout = match metric {
            Some(Metric::LeaseLateness) => return "the run ended while a lease was overdue; to decide it, raise load.duration".to_owned(),
            Some(Metric::Outage(_) | Metric::LeaderOutage) => {
                return "the load ended in the middle of an outage; to decide it, raise load.duration".to_owned();
            }
            Some(Metric::Latency { operation, .. } | Metric::SlowestMember { operation, .. })
                if matches!(operation, Timed::All(Purpose::Housekeeping | Purpose::Defragment)) =>
            {
                "use a bound below the fixed timeout of housekeeping"
            }
            _ if self.model == Some(LoadModel::Program) => "raise the program's timeout above the bound",
            _ => "raise load.timeout above the bound",
        };
        let remedies = [
            (timed_out, timeout),
            (gave_up, "let buyers wait longer (load.strategy)"),
            (shed, "add clients (load.buyers)"),
            (unfinished, "let the run finish"),
        ];
        let remedies = remedies.into_iter().filter(|(operations, _)| *operations > 0).map(|(_, remedy)| remedy).join(" and ");
        format!("the true value is unknown because {}; to decide it, {remedies}", self.unmeasured.lower_bounds().unwrap_or_default())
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
    #[error("every such operation in that phase was rejected or shed")]
    NothingTimed,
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
    #[error("no lease was seen to expire under one leader, on a cluster that ticketcd started")]
    NoExpiry,
    #[error("the metrics of no member could be read twice in that phase")]
    NoMemberMetrics,
    #[error("no member's metrics show a {} in that phase", .0.title())]
    NoDiskWrites(DiskWrite),
    #[error("no such operation in that phase is known to have been served by a member")]
    NoMemberLatency,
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
            let samples = || due_in(&statistics.samples, window).filter(|sample| sample.is_of(operation));
            let has_none = || operation == Timed::SoldPurchase || samples().next().is_none();
            let missing = || if has_none() { NotMeasured::NoLatency } else { NotMeasured::NothingTimed };
            let line = line_of(latency, operation, phase, clock).ok_or_else(missing)?;
            let figure = line.figure(statistic);
            let is_exact = line.unmeasured.lower_bounds().is_none();
            let is_disturbed = !matches!(operation, Timed::Delivery(_)) && statistics.timeline.disturbed(window.from, window.until, 0);
            Ok(Measured {
                value: figure.ms,
                at_most: if is_exact { figure.ms } else { Distribution::collect(samples(), clock).at_most(statistic) },
                is_lower_bound: figure.is_lower_bound,
                operations: line.count,
                is_uncertain: figure.is_uncertain,
                unmeasured: line.unmeasured,
                model: statistics.model,
                stall_caveat: load.stall_caveat().filter(|_| is_disturbed),
                ..Measured::default()
            })
        }
        Metric::SlowestMember { operation, clock, statistic } => {
            let samples = || due_in(&statistics.samples, window).filter(|sample| sample.is_of(operation));
            let members = by_member(samples(), clock);
            let timed = || members.iter().filter(|(_, latencies)| latencies.count() > 0);
            let slowest = timed().max_by(|(_, one), (_, other)| one.at_least(statistic).total_cmp(&other.at_least(statistic)));
            let (member, latencies) = slowest.ok_or(NotMeasured::NoMemberLatency)?;
            // An operation that was cut short before it reached a member might have gone to any of them.
            let at_most = |latencies: &Distribution| {
                let mut latencies = latencies.clone();
                samples()
                    .filter(|sample| sample.member.is_none() && sample.outcome.is_lower_bound())
                    .for_each(|sample| latencies.add(sample));
                latencies.at_most(statistic)
            };
            let value = latencies.at_least(statistic);
            Ok(Measured {
                at_most: timed().map(|(_, latencies)| at_most(latencies)).fold(value, f64::max),
                is_lower_bound: timed().any(|(_, latencies)| latencies.is_lower_bound(statistic)),
                is_uncertain: latencies.count() < statistic.operations_min(),
                unmeasured: Distribution::collect(samples(), clock).unmeasured,
                model: statistics.model,
                stall_caveat: load.stall_caveat().filter(|_| statistics.timeline.disturbed(window.from, window.until, 0)),
                member: Some(member.name()),
                ..Measured::of(value, latencies.count())
            })
        }
        Metric::LeaseLateness => {
            let (worst, is_lower_bound) = statistics.lease_expiry.and_then(|expiry| expiry.worst()).ok_or(NotMeasured::NoExpiry)?;
            Ok(Measured {
                is_lower_bound,
                at_most: if is_lower_bound { f64::INFINITY } else { worst },
                ..Measured::of(worst, load.achieved)
            })
        }
        Metric::LeaderChanges => {
            let changes = statistics.timeline.leadership.changes(window.from, window.until).ok_or(NotMeasured::NoLeaderReported)?;
            Ok(Measured::of(changes as f64, load.achieved))
        }
        Metric::PurchasesPerSecond | Metric::OperationsPerSecond if window.until <= window.from => Err(NotMeasured::NoDuration),
        Metric::PurchasesPerSecond => {
            let (_, sold) = succeeded_in(statistics.samples.iter(), window);
            Ok(Measured::of(per_second(sold, window), sold))
        }
        Metric::OperationsPerSecond => Ok(Measured::of(load.operations_per_second, load.succeeded_in_time())),
        Metric::Capacity => {
            let capacity = statistics.capacity.as_ref().ok_or(NotMeasured::NoSearch)?;
            Ok(Measured::of(capacity.per_second.unwrap_or(0.0), load.achieved))
        }
        Metric::Outage(access) => {
            let outage = statistics.outages.in_window(window, &statistics.timeline).outage(access);
            let outage = outage.ok_or(NotMeasured::NoRequestOf(access))?;
            Ok(Measured::of_outage(outage, statistics.outages.requests(Some(access), window)))
        }
        Metric::LeaderOutage => {
            let outage = statistics.outages.in_window(window, &statistics.timeline).leader_outage.ok_or(NotMeasured::NoLeaderReported)?;
            Ok(Measured::of_outage(outage, statistics.outages.requests(None, window)))
        }
        Metric::FailedRequests => {
            let failed = statistics.outages.in_window(window, &statistics.timeline).failed_requests;
            match statistics.outages.requests(None, window).max(failed) {
                0 => Err(NotMeasured::NoRequest),
                requests => Ok(Measured::of(failed as f64, requests)),
            }
        }
        Metric::Members(resource) => {
            let resources = statistics.resources.during(window);
            let measured = match resource {
                Resource::Disk(write, statistic) if statistic != Statistic::Mean => Measured::of_disks(&resources, write, statistic),
                _ => resources.most(resource).map(|most| Measured::of(most, load.achieved)),
            };
            measured.ok_or(match resource {
                Resource::Disk(write, _) if !resources.members.is_empty() => NotMeasured::NoDiskWrites(write),
                _ => NotMeasured::NoMemberMetrics,
            })
        }
        Metric::ShedShare | Metric::FailedShare | Metric::UnknownShare | Metric::ConflictShare => match load.share(metric) {
            Some((part, all)) if all > 0 => Ok(Measured::of(part as f64 / all as f64, all)),
            _ if metric == Metric::ShedShare => Err(NotMeasured::NothingDue),
            _ if metric == Metric::ConflictShare => Err(NotMeasured::NoOrder),
            _ => Err(NotMeasured::NothingEnded),
        },
    }
}

/// A measured value in the usual format, or with more digits if it would look like the limit that it is compared with.
fn describe_value(value: f64, limit: f64, unit: Unit) -> String {
    let usual = with_unit(value, unit);
    match unit {
        _ if value == limit || usual != with_unit(limit, unit) => usual,
        Unit::Milliseconds => format!("{} ms", decimal(value, if value < 10.0 { 3 } else { 1 })),
        Unit::PerSecond => format!("{}/s", decimal(value, 2)),
        Unit::Share | Unit::Processors => format!("{}%", decimal(value * 100.0, 3)),
        Unit::Bytes | Unit::Count => usual,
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
