//! Whether a run met the objectives of its scenario.

use ticketcd_base::settings::metric::{Metric, Unit};
use ticketcd_base::settings::period::Period;
use ticketcd_base::settings::types::Objective;

use crate::deciding::account::share_of_load;
use crate::deciding::own_doing::{unless_distorted, unless_interrupted, unless_throttled};
use crate::deciding::statement::objectives::{Judged, Void};
use crate::deciding::terms::Amounts;
use crate::measuring::doubts::Doubt;
use crate::measuring::emergency_stop::Breach;
use crate::measuring::figure::{Caveat, Figure, Measured, NotMeasured};
use crate::measuring::figures::Reading;
use crate::measuring::metrics::missing;
use crate::measuring::statistics::Statistics;

pub use crate::deciding::objective_result::{ObjectiveOutcome, ObjectiveResult};

/// An objective about the whole load is not met by a smaller part of it than this.
const LOAD_SHARE_MIN: f64 = 0.5;

/// The metric and the phase of each objective.
pub(crate) fn wanted(objectives: &[Objective]) -> impl Iterator<Item = (Metric, Period)> {
    objectives.iter().filter_map(|objective| Some((objective.metric.parse().ok()?, objective.phase.clone())))
}

/// Measures what the objectives are about, and judges them.
#[cfg(test)]
pub(crate) fn judge(
    objectives: &[Objective],
    statistics: &Statistics,
    latency: &[crate::measuring::latency::LatencyLine],
) -> Vec<ObjectiveResult> {
    let readings = crate::measuring::figures::read(&Vec::from_iter(wanted(objectives)), statistics, latency);
    judge_for(Amounts::default(), objectives, statistics, &readings)
}

/// Compares every objective to its figure among the `readings`, and takes into account how much of the requested load ran.
pub(crate) fn judge_for(amounts: Amounts, objectives: &[Objective], statistics: &Statistics, readings: &[Reading]) -> Vec<ObjectiveResult> {
    let is_mostly_missing = share_of_load(statistics, amounts).is_some_and(|share| share < LOAD_SHARE_MIN);
    let judge = |objective: &Objective, is_mostly_missing: bool| {
        let reading = objective.metric.parse::<Metric>().map_err(NotMeasured::UnknownMetric).and_then(|metric| {
            let reading = readings.iter().find(|reading| reading.metric == metric && reading.scope.phase == objective.phase);
            reading.ok_or_else(|| missing(&objective.phase))
        });
        let reading = match reading {
            Ok(reading) => reading,
            Err(reason) => return judge_one(objective, &Err(reason), false, None),
        };
        let untested = match objective.phase.fault() {
            Some(number) => statistics.timeline.faults.get(number - 1).filter(|fault| !fault.was_tested()).map(|_| Void::FaultUntested),
            None => is_mostly_missing.then_some(Void::LoadMissing),
        };
        let breach = statistics.breach.as_ref().filter(|breach| breach.objective == *objective);
        let judged = judge_one(objective, &reading.measured, reading.doubts.contains(&Doubt::Slowed), untested);
        // A stop cuts an outage short just past its bound, so the breach always looks like a narrow miss.
        let judged = with_breach(unless_distorted(judged, objective, reading), breach);
        unless_throttled(unless_interrupted(judged, objective, reading), objective, reading, statistics)
    };
    // A load that a missed objective has stopped is as long as the user wanted it to be.
    let is_aborted = objectives.iter().any(|objective| objective.abort && judge(objective, false).outcome == ObjectiveOutcome::Missed);
    objectives.iter().map(|objective| judge(objective, is_mostly_missing && !is_aborted)).collect()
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
        sentence_without_caveat: None,
        ..result
    }
}

/// Compares an objective to what was measured, or says why nothing was. A load that ticketcd slowed down is not the one that the objective
/// is about. It may meet a limit that the whole load would exceed, and miss a rate that the whole load would reach.
/// An objective whose phase is `untested` can be missed, but not met.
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
            ObjectiveOutcome::Missed => unit == Unit::PerSecond,
            ObjectiveOutcome::Unknown => false,
        };
    let untested = untested.or(figure.filter(|figure| figure.leaves_most_out()).map(|_| Void::MostLeftOut));
    let void = is_distorted.then_some(Void::Slowed).or(untested.filter(|_| outcome == ObjectiveOutcome::Met));
    let sentence = |measured| Judged { objective, measured, unit, limit, samples_lacking, outcome, void }.to_string();
    let understates_stalls = |figure: &&Figure| matches!(figure.caveat, Some(Caveat::StuckClients | Caveat::StuckProgram));
    let without_caveat = figure.filter(understates_stalls).map(|figure| Ok(Figure { caveat: None, ..figure.clone() }));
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
        sentence: sentence(measured),
        sentence_without_caveat: without_caveat.as_ref().map(sentence),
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
    use ticketcd_history::annotation::{OrderClosed, OrderOutcome, OrderPlaced, Purpose};
    use ticketcd_history::call::{CallId, Invoke};
    use ticketcd_history::driver::{DriverIndex, DriverSample, Paused};
    use ticketcd_history::event::{Ended, Event, FaultEvent, FaultStage, Phase, PhaseBegan};
    use ticketcd_history::request::{Request, put};
    use ticketcd_history::{MemberIndex, OrderKey};

    use super::*;
    use crate::measuring::emergency_stop::EmergencyStop;
    use crate::measuring::metrics::measure;
    use crate::measuring::{figures, latency};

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
            (250, "metric = 'purchase.response.max'\nbelow = '50ms'", Unknown),
            // A short pause explains only the operations that it met, and the other nine orders were as slow.
            (50, "metric = 'purchase.response.max'\nbelow = '50ms'", Missed),
            (50, "metric = 'purchase.response.max'\nbelow = '500ms'", Met),
            (250, "metric = 'purchase.response.p50'\nbelow = '50ms'", Missed),
            (50, "metric = 'conflict_share'\nbelow = '1%'", Missed),
            (250, "metric = 'conflict_share'\nbelow = '19%'", Unknown),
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
            let readings = figures::read(&Vec::from_iter(wanted(std::slice::from_ref(&objective))), &with_clock_error(error), &[]);
            [700.0, 900.0, 1_100.0, 1_300.0].map(|ms| {
                let judged = judge_one(&objective, &Ok(Figure::exact(ms, Unit::Milliseconds)), false, None);
                unless_distorted(judged, &objective, &readings[0]).outcome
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
