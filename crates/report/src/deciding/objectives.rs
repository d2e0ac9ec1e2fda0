//! Whether a run met the objectives of its scenario.

use ticketcd_base::settings::metric::{Metric, Timed, Unit};
use ticketcd_base::settings::types::Objective;
use ticketcd_history::annotation::Purpose;

use crate::deciding::account::share_of_load;
use crate::deciding::statement::objectives::{Judged, Void, interrupted};
use crate::deciding::terms::Amounts;
use crate::measuring::drivers::INTERRUPTED_SHARE_MAX;
use crate::measuring::emergency_stop::Breach;
use crate::measuring::figure::{Figure, Measured, NotMeasured};
use crate::measuring::latency::LatencyLine;
use crate::measuring::metrics::measure;
use crate::measuring::statistics::{LoadModel, Statistics};
use crate::measuring::windows::Window;
use crate::numbers::{counted, milliseconds};

pub use crate::deciding::objective_result::{ObjectiveOutcome, ObjectiveResult};

/// An objective about the whole load is not met by a smaller part of it than this.
const LOAD_SHARE_MIN: f64 = 0.5;

/// A pause cannot explain a percentile if it delayed less than this share of the operations beyond that percentile.
const TAIL_SHARE_MAX: f64 = 0.1;

/// The two parts of a phase such as `during fault 2`: the first word, and the fault's number from 1.
#[deprecated(note = "match on `Period::Fault`")]
pub fn fault_of_phase(phase: &str) -> Option<(&str, usize)> {
    let (when, number) = phase.split_once(" fault ")?;
    Some((when, number.parse().ok().filter(|number| *number > 0)?))
}

/// Compares every objective to what was measured.
pub fn judge(objectives: &[Objective], statistics: &Statistics, latency: &[LatencyLine]) -> Vec<ObjectiveResult> {
    judge_for(Amounts::default(), objectives, statistics, latency)
}

/// Like [`judge`], but also takes into account how much of the requested load ran.
pub(crate) fn judge_for(
    amounts: Amounts,
    objectives: &[Objective],
    statistics: &Statistics,
    latency: &[LatencyLine],
) -> Vec<ObjectiveResult> {
    let is_mostly_missing = share_of_load(statistics, amounts).is_some_and(|share| share < LOAD_SHARE_MIN);
    let judge = |objective: &Objective, is_mostly_missing: bool| {
        let metric = objective.metric.parse::<Metric>().map_err(NotMeasured::UnknownMetric);
        let measured = metric.and_then(|metric| measure(metric, &objective.phase, statistics, latency));
        let untested = match objective.phase.fault() {
            Some(number) => statistics.timeline.faults.get(number - 1).filter(|fault| !fault.was_tested()).map(|_| Void::FaultUntested),
            None => is_mostly_missing.then_some(Void::LoadMissing),
        };
        let breach = statistics.breach.as_ref().filter(|breach| breach.objective == *objective);
        let judged = unless_within_clock_error(judge_one(objective, &measured, statistics.was_slowed(), untested), objective, statistics);
        let judged = unless_writes_were_delayed(judged, statistics);
        let judged = unless_purchases_were_held(judged, objective, statistics);
        // A stop cuts an outage short just past its bound, so the breach always looks like a narrow miss.
        unless_interrupted(with_breach(judged, breach), objective, statistics)
    };
    // A load that a missed objective has stopped is as long as the user wanted it to be.
    let is_aborted = objectives.iter().any(|objective| objective.abort && judge(objective, false).outcome == ObjectiveOutcome::Missed);
    objectives.iter().map(|objective| judge(objective, is_mostly_missing && !is_aborted)).collect()
}

/// Watch latency and outages are timed across the clocks of two processes, so the error of a driver's clock can explain a narrow miss.
/// It can also shorten an outage, which lies between the latest times of two responses.
fn unless_within_clock_error(result: ObjectiveResult, objective: &Objective, statistics: &Statistics) -> ObjectiveResult {
    use ObjectiveOutcome::{Met, Missed};
    let widening = statistics.resources.drivers.widening_ms();
    let (Ok(metric), Some(value)) = (objective.metric.parse(), result.measured.filter(|_| widening > 0.0)) else { return result };
    let (corrected, effect) = match (metric, result.outcome) {
        (Metric::Latency { operation: Timed::Delivery(_), .. } | Metric::SlowestMember { operation: Timed::Delivery(_), .. }, Missed)
        | (Metric::Outage(_), Missed) => ((value - widening).max(0.0), "added"),
        (Metric::Outage(_), Met) => (value + widening, "hidden"),
        _ => return result,
    };
    let would_miss = judge_one(objective, &Ok(Figure::exact(corrected, result.unit)), false, None).outcome == Missed;
    if would_miss == (result.outcome == Missed) {
        return result;
    }
    let sentence = format!("{}, but the error of the drivers' clocks may have {effect} {}", result.sentence, milliseconds(widening));
    ObjectiveResult { outcome: ObjectiveOutcome::Unknown, sentence, ..result }
}

/// A write that waits for room in an existing cluster makes its operation slower, or makes it fail, through no fault of etcd.
fn unless_writes_were_delayed(result: ObjectiveResult, statistics: &Statistics) -> ObjectiveResult {
    let delayed_writes = statistics.impact.as_ref().map_or(0, |impact| impact.held_back.delayed_writes);
    let is_reported_by_members = matches!(result.metric.parse(), Ok(Metric::Members(_)));
    if delayed_writes == 0 || is_reported_by_members || result.outcome != ObjectiveOutcome::Missed {
        return result;
    }
    let sentence = format!("{}, but ticketcd delayed {} to protect the quota", result.sentence, counted(delayed_writes, "write"));
    ObjectiveResult { outcome: ObjectiveOutcome::Unknown, sentence, ..result }
}

/// The time for which ticketcd holds purchases for a fault adds to their latency and lowers their rate, through no fault of etcd.
fn unless_purchases_were_held(result: ObjectiveResult, objective: &Objective, statistics: &Statistics) -> ObjectiveResult {
    let timeline = &statistics.timeline;
    let held_seconds: f64 = timeline.faults.iter().filter_map(|fault| fault.described.held_seconds).sum();
    if held_seconds == 0.0 || result.outcome != ObjectiveOutcome::Missed {
        return result;
    }
    let (Ok(metric), Some(value)) = (objective.metric.parse(), result.measured) else { return result };
    let without_holds = match metric {
        Metric::Latency { operation, .. } | Metric::SlowestMember { operation, .. }
            if matches!(operation, Timed::SoldPurchase | Timed::All(Purpose::Purchase)) =>
        {
            (value - held_seconds * 1_000.0).max(0.0)
        }
        Metric::PurchasesPerSecond | Metric::OperationsPerSecond => {
            let Some(window) = timeline.windows().into_iter().find(|window| window.name == result.phase) else { return result };
            let seconds = window.until_sold_out().seconds();
            value * seconds / (seconds - held_seconds).max(f64::EPSILON)
        }
        _ => return result,
    };
    if judge_one(objective, &Ok(Figure::exact(without_holds, result.unit)), false, None).outcome == ObjectiveOutcome::Missed {
        return result;
    }
    let held = milliseconds(held_seconds * 1_000.0);
    let sentence = format!("{}, but ticketcd held purchases for up to {held} to place its faults", result.sentence);
    ObjectiveResult { outcome: ObjectiveOutcome::Unknown, sentence, ..result }
}

/// Makes an objective unknown if a frozen or lost process of ticketcd, and not etcd, may have decided it.
fn unless_interrupted(result: ObjectiveResult, objective: &Objective, statistics: &Statistics) -> ObjectiveResult {
    let Statistics { timeline, resources, .. } = statistics;
    let window = timeline.windows().into_iter().find(|window| window.name == result.phase);
    let Some((window, metric)) = window.zip(result.metric.parse::<Metric>().ok()) else { return result };
    let is_latency = matches!(metric, Metric::Latency { .. } | Metric::SlowestMember { .. });
    let describes_sale = is_latency || matches!(metric.unit(), Unit::PerSecond | Unit::Share);
    let window = if describes_sale && !window.is_sold_out(window.from) { window.until_sold_out() } else { window };
    let interruptions = resources.drivers.interruptions(&window);
    let Some(longest) = interruptions.first() else { return result };

    let paused_seconds: f64 = interruptions.iter().map(|interruption| interruption.seconds).sum();
    if outlasts_own_freezes(&result, objective, statistics, &window, paused_seconds) {
        return result;
    }

    // By how much the figure meets or misses its bound.
    let limit = objective.below.or(objective.above).and_then(|bound| metric.unit().of(bound));
    let margin = result.measured.zip(limit).map_or(0.0, |(measured, limit)| (measured - limit).abs());
    let enough_to_lighten_load = INTERRUPTED_SHARE_MAX * window.seconds();
    let deciding_seconds = match (result.outcome, metric) {
        (ObjectiveOutcome::Unknown, _) => return result,
        // Nobody knows whether an outage went on during a pause.
        (ObjectiveOutcome::Met, Metric::Outage(_) | Metric::LeaderOutage) => enough_to_lighten_load.min(margin / 1_000.0),
        // A pause only adds to a latency, but a long one lightens the load.
        (ObjectiveOutcome::Met, _) => enough_to_lighten_load,
        // The members report these themselves, and a lighter load does not make them worse.
        (_, Metric::Members(_)) => return result,
        (_, Metric::Latency { statistic, .. } | Metric::SlowestMember { statistic, .. }) => {
            statistic.quantile().map_or(0.0, |quantile| (1.0 - quantile) * TAIL_SHARE_MAX) * window.seconds()
        }
        // A long pause can also cause an election, because the members' links pass through ticketcd.
        (_, Metric::Outage(_) | Metric::LeaderOutage) => enough_to_lighten_load.min(margin / 1_000.0),
        _ if metric.unit() == Unit::PerSecond => enough_to_lighten_load,
        _ if metric.unit() == Unit::Share => margin * TAIL_SHARE_MAX * window.seconds(),
        _ => 0.0,
    };
    if paused_seconds < deciding_seconds {
        return result;
    }
    let sentence = format!("{}, but {}", result.sentence, interrupted(longest, None));
    ObjectiveResult { outcome: ObjectiveOutcome::Unknown, sentence, ..result }
}

/// Whether an outcome stands although a run without drivers was frozen. Such a freeze stops the whole load, whereas a frozen driver leaves a
/// lighter load running, so its effect on the clients' figures is known much better.
fn outlasts_own_freezes(
    result: &ObjectiveResult,
    objective: &Objective,
    statistics: &Statistics,
    window: &Window,
    paused_seconds: f64,
) -> bool {
    let Some(freezes) = statistics.resources.drivers.freezes_of_only_process(window) else { return false };
    let Ok(metric) = result.metric.parse::<Metric>() else { return false };
    let is_rate = metric.unit() == Unit::PerSecond;
    match (result.outcome, metric) {
        // A freeze only makes these figures worse.
        (ObjectiveOutcome::Met, Metric::Latency { .. } | Metric::SlowestMember { .. }) => objective.below.is_some(),
        (ObjectiveOutcome::Met, _) if metric.unit() == Unit::Share => objective.below.is_some(),
        (ObjectiveOutcome::Met, _) => is_rate && objective.above.is_some(),
        // In a closed loop, each freeze delays only the operations that are in flight.
        (ObjectiveOutcome::Missed, Metric::Latency { statistic, .. }) if statistics.model == Some(LoadModel::ClosedLoop) => {
            let Some(in_flight) = statistics.load().in_flight_peak else { return false };
            let delayed = freezes as f64 * in_flight.orders.max(in_flight.requests) as f64;
            let beyond_percentile = statistic.quantile().map_or(0.0, |quantile| (1.0 - quantile) * result.operations.unwrap_or(0) as f64);
            delayed < beyond_percentile * TAIL_SHARE_MAX
        }
        _ => {
            // The load may need as long again to get going after a freeze.
            let running_seconds = window.seconds() - 2.0 * paused_seconds;
            let best_rate = result.measured.map(|rate| rate * window.seconds() / running_seconds);
            let limit = objective.above.and_then(|bound| metric.unit().of(bound));
            is_rate && running_seconds > 0.0 && best_rate.zip(limit).is_some_and(|(best_rate, limit)| best_rate <= limit)
        }
    }
}

/// An objective that stopped the load is missed, even if the healthy time before the trouble keeps the figure of the whole load low.
fn with_breach(result: ObjectiveResult, breach: Option<&Breach>) -> ObjectiveResult {
    let Some(breach) = breach.filter(|_| result.outcome != ObjectiveOutcome::Missed) else { return result };
    let (measured, is_lower_bound) = breach.figure().unzip();
    ObjectiveResult {
        measured,
        is_lower_bound: is_lower_bound.unwrap_or_default(),
        bucket: None,
        operations: None,
        outcome: ObjectiveOutcome::Missed,
        sentence: breach.to_string(),
        ..result
    }
}

/// Compares an objective to what was measured, or says why nothing was. A load that ticketcd slowed down is not the one that the objective
/// is about. It may meet a limit that the whole load would exceed, and miss a rate that the whole load would reach. Its pauses also look
/// like outages. An objective whose phase is `untested` can be missed, but not met.
pub(crate) fn judge_one(objective: &Objective, measured: &Measured, was_slowed: bool, untested: Option<Void>) -> ObjectiveResult {
    let metric = objective.metric.parse::<Metric>().ok();
    let (unit, figure) = (metric.map_or(Unit::Share, Metric::unit), measured.as_ref().ok());
    // Validation guarantees a bound of the right kind.
    let limit = objective.below.or(objective.above).and_then(|bound| unit.of(bound));
    let samples_lacking = objective.operations_min.map(u64::from).filter(|least| figure.and_then(|figure| figure.samples) < Some(*least));
    let outcome = match (figure, limit, samples_lacking) {
        (Some(figure), Some(limit), None) => compare(figure, limit, objective.below.is_some()),
        _ => ObjectiveOutcome::Unknown,
    };
    let is_distorted = was_slowed
        && match outcome {
            ObjectiveOutcome::Met => unit != Unit::PerSecond,
            ObjectiveOutcome::Missed => unit == Unit::PerSecond || matches!(metric, Some(Metric::Outage(_))),
            ObjectiveOutcome::Unknown => false,
        };
    let untested = untested.or(figure.filter(|figure| figure.leaves_most_out()).map(|_| Void::MostLeftOut));
    let void = is_distorted.then_some(Void::Slowed).or(untested.filter(|_| outcome == ObjectiveOutcome::Met));
    ObjectiveResult {
        metric: objective.metric.clone(),
        phase: objective.phase.clone(),
        below: objective.below.map(|bound| bound.to_string()),
        above: objective.above.map(|bound| bound.to_string()),
        operations_min: objective.operations_min,
        measured: figure.map(|figure| figure.value),
        bucket: figure.and_then(Figure::bucket),
        is_lower_bound: figure.is_some_and(Figure::is_lower_bound),
        operations: figure.and_then(|figure| figure.samples),
        unit,
        outcome: if void.is_some() { ObjectiveOutcome::Unknown } else { outcome },
        sentence: Judged { objective, measured, unit, limit, samples_lacking, outcome, void }.to_string(),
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

#[cfg(test)]
mod tests {
    use ticketcd_history::annotation::{OrderClosed, OrderOutcome, OrderPlaced};
    use ticketcd_history::call::{CallId, Invoke};
    use ticketcd_history::driver::{DriverIndex, DriverSample, Paused};
    use ticketcd_history::event::{Ended, Event, FaultEvent, FaultStage, Phase, PhaseBegan};
    use ticketcd_history::request::{Request, put};
    use ticketcd_history::{MemberIndex, OrderKey};

    use super::*;
    use crate::measuring::emergency_stop::EmergencyStop;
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
            let closed = OrderClosed { order, done: due + SECOND / 10, outcome, paid_cents: 0, attempts: 1, seats: Vec::new() };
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
            phase: phase.into(),
            below: bound(below),
            above: bound(above),
            operations_min: None,
            abort: false,
        };
        judged_by(objective)
    }

    fn judged_by(objective: Objective) -> ObjectiveResult {
        let statistics = statistics();
        let (latency, _) = latency::measure(&statistics.samples, &statistics.timeline.windows(), latency::Order::OfMetrics);
        judge(&[objective], &statistics, &latency).remove(0)
    }

    #[test]
    fn a_figure_of_too_few_operations_is_neither_met_nor_missed() {
        let objective = |metric: &str, operations_min| Objective {
            metric: metric.to_owned(),
            phase: "steady".into(),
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
    fn a_frozen_driver_makes_unknown_what_it_can_explain_and_nothing_else() {
        use ObjectiveOutcome::{Met, Missed, Unknown};
        for (frozen_ms, objective, expected) in [
            (5_000, "metric = 'purchase.response.p50'\nbelow = '50ms'", Unknown),
            (5_000, "metric = 'purchase.response.p50'\nbelow = '500ms'", Unknown),
            (5_000, "metric = 'purchases_per_second'\nabove = 5", Unknown),
            (5_000, "metric = 'purchase.response.p50'\nbelow = '50ms'\nphase = 'after fault 1'", Missed),
            (50, "metric = 'purchase.response.max'\nbelow = '50ms'", Unknown),
            (50, "metric = 'purchase.response.max'\nbelow = '500ms'", Met),
            (50, "metric = 'purchase.response.p50'\nbelow = '50ms'", Missed),
            (50, "metric = 'conflict_share'\nbelow = '1%'", Missed),
            (50, "metric = 'conflict_share'\nbelow = '19%'", Unknown),
        ] {
            let mut statistics = statistics();
            let driver = Some(DriverIndex { position: 1 });
            statistics.observe(&Event::Paused(Paused { from: 0, until: frozen_ms * SECOND / 1_000, driver }));
            let judged = judge(&[toml::from_str(objective).unwrap()], &statistics, &[]).remove(0);
            assert_eq!(judged.outcome, expected, "{frozen_ms} ms: {judged:?}");
            assert_eq!(judged.sentence.contains("driver d2 was frozen"), expected == Unknown, "{judged:?}");
        }
    }

    #[test]
    fn a_hold_for_a_fault_makes_unknown_only_the_misses_that_it_can_explain() {
        use ObjectiveOutcome::{Met, Missed, Unknown};
        for (held_seconds, objective, expected) in [
            (0.08, "metric = 'purchase.response.max'\nbelow = '50ms'", Unknown),
            (0.02, "metric = 'purchase.response.max'\nbelow = '50ms'", Missed),
            (0.08, "metric = 'purchase.response.max'\nbelow = '500ms'", Met),
            (5.0, "metric = 'purchases_per_second'\nabove = 1", Unknown),
            (5.0, "metric = 'purchases_per_second'\nabove = 5", Missed),
        ] {
            let mut statistics = statistics();
            statistics.timeline.faults[0].described.held_seconds = Some(held_seconds);
            let judged = judge(&[toml::from_str(objective).unwrap()], &statistics, &[]).remove(0);
            assert_eq!(judged.outcome, expected, "{held_seconds} s: {judged:?}");
        }
    }

    #[test]
    fn a_freeze_of_a_run_without_drivers_withdraws_only_the_misses_that_it_can_explain() {
        use ObjectiveOutcome::{Met, Missed, Unknown};
        for (objective, expected) in [
            ("metric = 'purchases_per_second'\nabove = 0.5", Met),
            ("metric = 'purchases_per_second'\nabove = 1", Unknown),
            ("metric = 'purchases_per_second'\nabove = 5", Missed),
            ("metric = 'purchase.response.max'\nbelow = '500ms'", Met),
            ("metric = 'purchase.response.max'\nbelow = '50ms'", Unknown),
        ] {
            let mut statistics = statistics();
            statistics.observe(&Event::Paused(Paused { from: 0, until: 2 * SECOND, driver: None }));
            let judged = judge(&[toml::from_str(objective).unwrap()], &statistics, &[]).remove(0);
            assert_eq!(judged.outcome, expected, "{judged:?}");
        }
    }

    fn with_clock_error(error: u64) -> Statistics {
        let (mut statistics, driver) = (statistics(), DriverIndex { position: 0 });
        statistics.observe(&Event::DriverSample(DriverSample { driver, at: 0, offset: 0, error, cpu_us: 0, late_us: 0, is_local: true }));
        statistics
    }

    #[test]
    fn an_outage_that_stopped_the_load_is_missed_whatever_the_clock_error() {
        let objectives: [Objective; 1] = [toml::from_str("metric = 'outage.write.max'\nbelow = '1s'\nabort = true").unwrap()];
        let unanswered = |worker, sent| {
            let (id, request) = (CallId { worker, sequence: 1 }, Request::Put(put("key".into(), "value".into())));
            Event::Invoke(Invoke { id, member: MemberIndex(0), sent, purpose: Purpose::Put, orders: Vec::new(), request })
        };
        let mut stop = EmergencyStop::new(&objectives).unwrap();
        for event in [Event::Phase(PhaseBegan { at: 0, phase: Phase::WarmUp }), unanswered(1, 0), unanswered(2, SECOND + SECOND / 100)] {
            stop.observe(&event);
        }
        let mut statistics = with_clock_error(SECOND / 20);
        statistics.breach = stop.into_breach();
        let [judged] = &judge(&objectives, &statistics, &[])[..] else { panic!() };
        assert_eq!((judged.outcome, judged.measured), (ObjectiveOutcome::Missed, Some(1_010.0)), "{}", judged.sentence);
    }

    #[test]
    fn an_outage_within_the_clock_error_of_its_bound_is_neither_met_nor_missed() {
        use ObjectiveOutcome::{Met, Missed, Unknown};
        let objective: Objective = toml::from_str("metric = 'outage.write.max'\nbelow = '1s'").unwrap();
        let outcomes = |error| {
            let statistics = with_clock_error(error);
            [700.0, 900.0, 1_100.0, 1_300.0].map(|ms| {
                let judged = judge_one(&objective, &Ok(Figure::exact(ms, Unit::Milliseconds)), false, None);
                unless_within_clock_error(judged, &objective, &statistics).outcome
            })
        };
        assert_eq!(outcomes(0), [Met, Met, Missed, Missed]);
        assert_eq!(outcomes(SECOND / 20), [Met, Unknown, Unknown, Missed]);
    }

    #[test]
    fn without_operations_there_is_no_share() {
        let mut idle = Statistics::default();
        idle.observe(&Event::Phase(PhaseBegan { at: 0, phase: Phase::Measurement }));
        assert!(matches!(measure(Metric::ShedShare, &"steady".into(), &idle, &[]), Err(NotMeasured::NothingDue)));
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
