//! How much a cluster holds: the highest rate at which every objective is met.
//!
//! A load that searches for it keeps one rate after the other for some seconds each, as [`crate::measuring::rate_search`] says.

use itertools::Itertools as _;
use schemars::JsonSchema;
use serde::Serialize;
use ticketcd_base::settings::metric::{Metric, Unit};
use ticketcd_base::settings::types::Objective;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::event::RateStep;

use crate::deciding::objectives::{self, ObjectiveOutcome};
use crate::deciding::result::{RunResult, RunVerdict};
use crate::deciding::statement::objectives::interrupted;
use crate::deciding::terms::Terms;
use crate::measuring::bottleneck::{self, Demand, LimitKind, LimitResult, Pressure, Slowdown};
use crate::measuring::drivers::INTERRUPTED_SHARE_MAX;
use crate::measuring::figure::{Figure, NotMeasured};
use crate::measuring::latency::{self, Clock, LatencyLine, Statistic, main_line, per_second, succeeded_in};
use crate::measuring::metrics;
use crate::measuring::operations::{Outcome, OutcomeCounts};
use crate::measuring::rate_search::{CapacityResult, CapacityStep, Search, StepOutcome};
use crate::measuring::statistics::Statistics;
use crate::measuring::windows::Window;
use crate::numbers::{percent, rate, whole};
use crate::table::Table;

/// Operations that may fail, and that may be left out because every buyer is busy.
const LOST_SHARE_MAX: f64 = 0.01;
/// A cluster that leaves this share of its operations undone is overloaded. A latency that is too high may come from a single stall.
const OVERLOAD_SHARE: f64 = 0.1;

/// Version of the shape of `capacity.json`. It grows when a field changes its meaning or goes; new fields may come any time.
const SCHEMA_VERSION: u32 = 1;

/// The content of `capacity.json`: the answer alone, for programs that ask for nothing else.
#[derive(Serialize, JsonSchema)]
pub(crate) struct CapacityFile<'run> {
    /// [`SCHEMA_VERSION`].
    schema_version: u32,
    /// Name of the scenario.
    scenario: &'run str,
    /// Version of etcd.
    etcd_version: &'run str,
    /// How the run ended: the answer counts only where the checks passed.
    verdict: RunVerdict,
    #[serde(flatten)]
    capacity: &'run CapacityResult,
}

impl<'run> CapacityFile<'run> {
    /// None when the run did not search.
    pub(crate) fn of(result: &'run RunResult) -> Option<Self> {
        let RunResult { scenario, etcd_version, verdict, capacity, .. } = result;
        Some(Self { schema_version: SCHEMA_VERSION, scenario, etcd_version, verdict: *verdict, capacity: capacity.as_ref()? })
    }
}

pub fn capacity_schema() -> serde_json::Value {
    schemars::schema_for!(CapacityFile).to_value()
}

/// The objectives that a rate must meet. Others are about the run.
fn is_about_steps(objective: &&Objective) -> bool {
    objective.phase.is_steady() && objective.metric.parse() != Ok(Metric::Capacity)
}

/// The objectives that are about a run as a whole. That includes one that has stopped a search.
pub(crate) fn of_the_run(terms: &Terms, statistics: &Statistics) -> Vec<Objective> {
    let has_stopped = |objective: &Objective| statistics.breach.as_ref().is_some_and(|breach| breach.objective == *objective);
    let is_of_run = |objective: &&Objective| !terms.arrivals.is_search() || !is_about_steps(objective) || has_stopped(objective);
    terms.objectives.iter().filter(is_of_run).cloned().collect()
}

/// Judges the last step, as soon as it is recorded.
pub fn judge_last(objectives: &[Objective], statistics: &Statistics) -> Option<StepOutcome> {
    let (window, step) = statistics.timeline.step_windows().zip(&statistics.timeline.steps).last()?;
    let (lines, _) = latency::measure(&statistics.samples, std::slice::from_ref(&window), latency::Order::OfMetrics);
    Some(outcome(&judge_step(window, step, objectives, statistics, &lines)))
}

/// Judges a step by the latencies of its part of the run, which are among `lines`.
fn judge_step(window: Window, step: &RateStep, objectives: &[Objective], statistics: &Statistics, lines: &[LatencyLine]) -> CapacityStep {
    let share = |part: u64, all: u64| part as f64 / all.max(1) as f64;
    let mut outcomes = OutcomeCounts::default();
    let (mut sold, mut unsold) = (0, 0);
    for sample in statistics.samples.due(window.due()).filter(|sample| sample.is_load()) {
        outcomes.add(sample.outcome);
        if sample.purpose == Purpose::Purchase && matches!(sample.outcome, Outcome::Succeeded | Outcome::GaveUp) {
            *if sample.sold { &mut sold } else { &mut unsold } += 1;
        }
    }
    // The step's own count includes the operations that were held back.
    let is_slowed = step.shed > outcomes.shed && statistics.was_slowed();
    // An older record has the shed operations of a step only in the step's own count.
    outcomes.shed = outcomes.shed.max(step.shed);
    let failed_share = share(outcomes.failed(), outcomes.ended());
    let shed_share = share(outcomes.shed, outcomes.due());
    let (succeeded, _) = succeeded_in(&statistics.samples, &window);
    let succeeded_per_second = per_second(succeeded, window.seconds());

    let mut missed = Vec::from_iter(interruption(&window, statistics));
    if shed_share > LOST_SHARE_MAX {
        let fate = if is_slowed { "shed, or held back by ticketcd" } else { "shed because every client was busy" };
        missed.push(format!("{} {fate}", percent(shed_share)));
    }
    // An objective of the scenario takes the place of this bound.
    if failed_share > LOST_SHARE_MAX && !objectives.iter().any(|objective| objective.metric.parse() == Ok(Metric::FailedShare)) {
        missed.push(format!("{} failed", percent(failed_share)));
    }
    for objective in objectives.iter().filter(is_about_steps) {
        let Ok(metric) = objective.metric.parse::<Metric>() else { continue };
        // These are counted for each step; elsewhere they exist for the whole load only.
        let measured = match metric {
            Metric::FailedShare => Ok(Figure::exact(failed_share, Unit::Share).based_on(outcomes.ended())),
            Metric::ShedShare => Ok(Figure::exact(shed_share, Unit::Share).based_on(outcomes.due())),
            Metric::OperationsPerSecond => Ok(Figure::exact(succeeded_per_second, Unit::PerSecond).based_on(succeeded)),
            _ => metrics::measure(metric, &window.name, statistics, lines),
        };
        // Such a step is reported as mostly unsold. If it were missed, the stock would pass for the cluster's limit.
        if matches!(measured, Err(NotMeasured::SoldOut)) {
            continue;
        }
        let judged = objectives::judge_one(&Objective { operations_min: None, ..objective.clone() }, &measured, false, None);
        if judged.outcome != ObjectiveOutcome::Met {
            let value = judged.value().unwrap_or_else(|| "not measured".to_owned());
            missed.push(format!("{metric} {value}"));
        }
    }
    let main = main_line(lines, &window.name, Clock::Response);
    CapacityStep {
        offered_per_second: step.millihertz as f64 / 1e3,
        succeeded_per_second,
        p50_ms: main.map(|line| line.p50_ms),
        p99_ms: main.map(|line| line.p99_ms),
        at_least: main.map(|line| line.at_least.clone()).unwrap_or_default(),
        failed_share,
        shed_share,
        sold_share: share(sold, outcomes.ended()),
        unsold_share: share(unsold, outcomes.ended()),
        missed,
        phase: window.name,
    }
}

/// The frozen or lost driver that kept a step from offering its rate, in words.
fn interruption(window: &Window, statistics: &Statistics) -> Option<String> {
    let longest = statistics.resources.drivers.interruptions_of_any_length(window).into_iter().next()?;
    (longest.seconds >= INTERRUPTED_SHARE_MAX * window.seconds()).then(|| interrupted(&longest, None))
}

fn outcome(step: &CapacityStep) -> StepOutcome {
    match step.missed.is_empty() {
        true => StepOutcome::Held,
        false if step.shed_share.max(step.failed_share) >= OVERLOAD_SHARE => StepOutcome::Overloaded,
        false => StepOutcome::Missed,
    }
}

/// What the search of a run found; none when it made no step. `lines` are all latencies of the run.
pub(crate) fn result(
    statistics: &Statistics,
    objectives: &[Objective],
    lines: &[LatencyLine],
    members_on_this_host: bool,
) -> Option<CapacityResult> {
    let steps = statistics.timeline.step_windows().zip(&statistics.timeline.steps);
    let steps: Vec<CapacityStep> = steps.map(|(window, step)| judge_step(window, step, objectives, statistics, lines)).collect();
    let mut search = Search::from_first(steps.first()?.offered_per_second);
    steps.iter().for_each(|step| search.observe_at(step.offered_per_second, outcome(step)));
    let highest_met = highest_met_step(&steps).map(|step| step.offered_per_second);
    // The estimate may lie above every rate that was met, most of all after few steps. The reported capacity must be a measured rate.
    let estimate = search.quantile(0.5);
    let per_second = highest_met.map(|met| met.min(estimate));
    let is_cut_short = !search.is_over && highest_met.is_some_and(|met| met < estimate);
    // Where something was missed just above the capacity.
    let above = steps.iter().enumerate().filter(|(_, step)| !step.missed.is_empty() && step.offered_per_second > per_second.unwrap_or(0.0));
    let there = above.min_by(|(_, one), (_, other)| one.offered_per_second.total_cmp(&other.offered_per_second));
    let limited_by = there.and_then(|(index, _)| {
        let (step, window) = statistics.timeline.steps.iter().zip(statistics.timeline.step_windows()).nth(index)?;
        if let Some(what) = interruption(&window, statistics) {
            return Some(LimitResult { by: LimitKind::OwnClient, sentence: format!("ticketcd: {what}"), also: Vec::new() });
        }
        let pressure = Pressure {
            demand: Demand::Exceeded,
            queued_and_requests: statistics.in_flight.typical_queue(&window),
            purchase_ms: main_line(lines, &window.name, Clock::Service).map(|line| line.p50_ms),
            attempts_lost_share: statistics.attempts_lost_share_in(&window),
            members_on_this_host,
            members: statistics.resources.members().count(),
            unused_members: statistics.unused_members(&window),
            slowdown: statistics.impact.as_ref().filter(|_| step.shed > 0).and_then(Slowdown::of),
            ..Pressure::default()
        };
        Some(bottleneck::decide(&statistics.resources.as_evidence(&window, &statistics.timeline), &pressure))
    });
    let limited_by = limited_by.unwrap_or_default();
    // Refusing an order takes only a read, so the refusals would make the cluster look faster than it can sell.
    let counted =
        |step: &CapacityStep| step.offered_per_second.min(estimate) * if has_unsold(step) { 1.0 - step.unsold_share } else { 1.0 };
    let has_refusals = highest_met_step(&steps).is_some_and(has_unsold);
    Some(CapacityResult {
        per_second: steps.iter().filter(|step| step.missed.is_empty()).map(counted).reduce(f64::max),
        interval_per_second: per_second.filter(|_| !has_refusals).and_then(|capacity| interval(&search, &steps, capacity)),
        missed_at_per_second: there.map(|(_, step)| step.offered_per_second),
        is_confirmed: search.is_over,
        is_lower_bound: there.is_none()
            || is_cut_short
            || has_refusals
            || matches!(limited_by.by, LimitKind::OwnClient | LimitKind::OtherPrograms),
        missed: there.map(|(_, step)| step.missed.clone()).unwrap_or_default(),
        limited_by,
        steps,
    })
}

fn highest_met_step(steps: &[CapacityStep]) -> Option<&CapacityStep> {
    steps.iter().filter(|step| step.missed.is_empty()).max_by(|one, other| one.offered_per_second.total_cmp(&other.offered_per_second))
}

fn has_unsold(step: &CapacityStep) -> bool {
    step.unsold_share > LOST_SHARE_MAX
}

/// The interval around the capacity, if steps bound it: above the highest rate that was missed, the search has only its assumptions.
fn interval(search: &Search, steps: &[CapacityStep], capacity: f64) -> Option<(f64, f64)> {
    let highest_missed = steps.iter().filter(|step| !step.missed.is_empty()).map(|step| step.offered_per_second).reduce(f64::max)?;
    let high = search.quantile(0.95);
    (high <= highest_missed).then(|| (search.quantile(0.05).min(capacity), high))
}

impl CapacityResult {
    /// The highest step that was met, if most of its orders were not sold. The search has then measured refusals.
    pub(crate) fn mostly_unsold(&self) -> Option<&CapacityStep> {
        highest_met_step(&self.steps).filter(|step| step.unsold_share > step.sold_share)
    }

    /// The result in words: `812/s; at 870/s purchase.response.p99 was 61 ms`.
    pub(crate) fn sentence(&self) -> String {
        let capacity = if self.per_second.is_some() { self.figure().with_unit() } else { "no rate was held".to_owned() };
        let interval = self
            .interval_per_second
            .map(|(low, high)| format!(" ({} to {} in this search; repeat it to see how much searches differ)", whole(low), rate(high)))
            .unwrap_or_default();
        let confirmed = if self.is_confirmed || self.per_second.is_none() { "" } else { " (the load ended before that was confirmed)" };
        let above = self.missed_at_per_second.map(|missed| format!("; missed at {}: {}", rate(missed), self.missed.join(", ")));
        let unsold =
            if highest_met_step(&self.steps).is_some_and(has_unsold) { ", not counting the orders that were not sold" } else { "" };
        format!("{capacity}{unsold}{interval}{confirmed}{}", above.unwrap_or_default())
    }

    /// The steps by their rates: latency and failures against what was offered.
    pub(crate) fn table(&self) -> Table {
        let steps = self.steps.iter().sorted_by(|one, other| one.offered_per_second.total_cmp(&other.offered_per_second));
        let rows = steps.map(|step| {
            let [offered, succeeded] = [step.offered_per_second, step.succeeded_per_second].map(whole);
            let time = |(statistic, ms): (Statistic, Option<f64>)| {
                ms.map(|ms| Figure::milliseconds(ms).at_least_if(step.at_least.contains(&statistic)).in_cell()).unwrap_or_default()
            };
            let [p50, p99] = [(Statistic::P50, step.p50_ms), (Statistic::P99, step.p99_ms)].map(time);
            let [failed, shed] = [step.failed_share, step.shed_share].map(percent);
            [offered, succeeded, p50, p99, failed, shed, step.missed.join(", ")]
        });
        Table::new(&["#offered/s", "#succeeded/s", "#p50", "#p99", "#failed", "#shed", "missed"]).with(rows)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::measuring::operations::Sample;
    use crate::measuring::windows::SECOND;

    /// The result of a search of a limited number of steps, on a cluster that sheds half of any load above its limit.
    fn searched(limit: f64, steps_max: u64) -> CapacityResult {
        let mut statistics = Statistics::default();
        let mut search = Search::new(1_000.0);
        for second in 0..steps_max {
            let Some(rate) = search.next_rate() else { break };
            let offered = rate as u64;
            let shed = if rate > limit { offered / 2 } else { 0 };
            let started = offered - shed;
            let from = second * SECOND;
            let millihertz = (rate * 1e3) as u64;
            statistics.timeline.steps.push(RateStep { from, until: from + SECOND, millihertz, offered, shed, started, responded: started });
            statistics.samples.extend((0..started).map(|_| Sample::new(Purpose::Put, from, from, from + 1_000, false)));
            search.observe(judge_last(&[], &statistics).unwrap());
        }
        result(&statistics, &[], &[], true).unwrap()
    }

    #[test]
    fn one_step_that_was_met_is_a_lower_bound_without_an_interval() {
        let capacity = searched(5_000.0, 1);
        assert_eq!(capacity.sentence(), "at least 700/s (the load ended before that was confirmed)");
    }

    #[test]
    fn no_figure_of_the_result_exceeds_what_was_measured() {
        for (limit, steps) in [300.0, 720.0, 1_500.0].into_iter().cartesian_product(1..=20) {
            let capacity = searched(limit, steps);
            assert!(capacity.per_second.is_none_or(|found| found <= limit), "{capacity:?}");
            if let Some((low, high)) = capacity.interval_per_second {
                assert!((low..=high).contains(&capacity.per_second.unwrap()), "{capacity:?}");
                assert!(capacity.steps.iter().any(|step| step.offered_per_second >= high), "{capacity:?}");
            }
        }
    }

    #[test]
    fn a_finished_search_has_an_interval() {
        let capacity = searched(720.0, 30);
        assert!(capacity.is_confirmed && capacity.interval_per_second.is_some() && !capacity.is_lower_bound, "{capacity:?}");
    }

    #[test]
    fn orders_that_were_not_sold_do_not_count_as_capacity() {
        for (sold, is_void) in [(1_000, false), (750, false), (125, true)] {
            let mut statistics = Statistics::default();
            let all = 1_000;
            statistics.timeline.steps.push(RateStep {
                from: 0,
                until: SECOND,
                millihertz: all * 1_000,
                offered: all,
                shed: 0,
                started: all,
                responded: all,
            });
            statistics.samples.extend((0..all).map(|order| Sample::new(Purpose::Purchase, 0, 0, 1_000, order < sold)));
            let capacity = result(&statistics, &[], &[], true).unwrap();
            assert_eq!((capacity.per_second, capacity.mostly_unsold().is_some()), (Some(sold as f64), is_void));
        }
    }
}
