//! Whether ticketcd's own doing, and not etcd, may have decided an objective. The objective is then unknown.

use ticketcd_base::settings::metric::{Metric, Unit};
use ticketcd_base::settings::types::Objective;

use crate::deciding::objective_result::ObjectiveOutcome::{Met, Missed, Unknown};
use crate::deciding::objective_result::ObjectiveResult;
use crate::deciding::statement::objectives::interrupted;
use crate::measuring::doubts::{Doubt, timed};
use crate::measuring::drivers::INTERRUPTED_SHARE_MAX;
use crate::measuring::figures::Reading;
use crate::measuring::statistics::Statistics;
use crate::numbers::{counted, milliseconds};

/// A pause cannot explain a percentile if it delayed less than this share of the operations beyond that percentile.
const TAIL_SHARE_MAX: f64 = 0.1;

/// Makes an objective unknown if the drivers' clocks, or requests that ticketcd held back, can explain its outcome.
pub(super) fn unless_distorted(result: ObjectiveResult, objective: &Objective, reading: &Reading) -> ObjectiveResult {
    let decided = Decided::new(&result, objective, reading);
    let doubt = decided.and_then(|decided| decided.clock_error().or_else(|| decided.delayed_writes()).or_else(|| decided.delayed_fans()));
    with_doubt(result, doubt)
}

/// Makes an objective unknown if a frozen or lost process of ticketcd can explain its outcome.
pub(super) fn unless_interrupted(result: ObjectiveResult, objective: &Objective, reading: &Reading) -> ObjectiveResult {
    let doubt = Decided::new(&result, objective, reading).and_then(|decided| decided.interruption());
    with_doubt(result, doubt)
}

/// Makes a missed objective unknown if the short pauses of ticketcd can explain it. That takes a pass over the operations, so it is
/// worked out only here, and is not among the doubts of every figure.
pub(super) fn unless_throttled(
    result: ObjectiveResult,
    objective: &Objective,
    reading: &Reading,
    statistics: &Statistics,
) -> ObjectiveResult {
    let has_stopped_load = statistics.breach.as_ref().is_some_and(|breach| breach.objective == *objective);
    let doubt = Decided::new(&result, objective, reading).and_then(|decided| decided.short_pauses(statistics, has_stopped_load));
    with_doubt(result, doubt)
}

fn with_doubt(result: ObjectiveResult, doubt: Option<String>) -> ObjectiveResult {
    let Some(doubt) = doubt else { return result };
    let doubted = |sentence: &String| format!("{sentence}, but {doubt}");
    ObjectiveResult {
        outcome: Unknown,
        sentence: doubted(&result.sentence),
        sentence_without_caveat: result.sentence_without_caveat.as_ref().map(doubted),
        ..result
    }
}

/// An objective that was met or missed. The methods that return a sentence each give one reason to doubt that.
struct Decided<'run> {
    result: &'run ObjectiveResult,
    metric: Metric,
    doubts: &'run [Doubt],
    /// The length of the time that the figure describes.
    seconds: f64,
    /// In the unit of the metric.
    bound: f64,
    must_be_below: bool,
}

impl<'run> Decided<'run> {
    fn new(result: &'run ObjectiveResult, objective: &Objective, reading: &'run Reading) -> Option<Self> {
        if result.outcome == Unknown {
            return None;
        }
        let Reading { metric, scope, doubts, .. } = reading;
        let bound = metric.unit().of(objective.below.or(objective.above)?)?;
        Some(Self { result, metric: *metric, doubts, seconds: scope.seconds, bound, must_be_below: objective.below.is_some() })
    }

    /// Whether the outcome would be the opposite if the figure had this value.
    fn is_overturned_by(&self, value: f64) -> bool {
        let would_be_met = if self.must_be_below { value < self.bound } else { value > self.bound };
        would_be_met != (self.result.outcome == Met)
    }

    /// Watch latency and outages are timed across the clocks of two processes, so the error of a driver's clock can explain a narrow miss.
    /// It can also shorten an outage, which lies between the latest times of two responses.
    fn clock_error(&self) -> Option<String> {
        let error_ms = self.doubts.iter().find_map(|doubt| if let Doubt::ClockError { ms } = doubt { Some(*ms) } else { None })?;
        let value = self.result.measured?;
        let (corrected, effect) = match self.result.outcome {
            Missed => ((value - error_ms).max(0.0), "added"),
            Met if matches!(self.metric, Metric::Outage(_)) => (value + error_ms, "hidden"),
            _ => return None,
        };
        self.is_overturned_by(corrected).then(|| format!("the error of the drivers' clocks may have {effect} {}", milliseconds(error_ms)))
    }

    /// A write that waits for room in an existing cluster makes its operation slower, or makes it fail.
    fn delayed_writes(&self) -> Option<String> {
        let writes = self.doubts.iter().find_map(|doubt| if let Doubt::DelayedWrites { writes } = doubt { Some(*writes) } else { None })?;
        (self.result.outcome == Missed).then(|| format!("ticketcd delayed {} to protect the quota", counted(writes, "write")))
    }

    fn delayed_fans(&self) -> Option<String> {
        let is_explained = self.result.outcome == Missed && self.doubts.contains(&Doubt::DelayedFans);
        is_explained.then(|| "ticketcd made fans wait to protect the cluster's other clients".to_owned())
    }

    fn short_pauses(&self, statistics: &Statistics, has_stopped_load: bool) -> Option<String> {
        if self.result.outcome != Missed {
            return None;
        }
        let window = statistics.timeline.windows().into_iter().find(|window| window.name == self.result.phase)?;
        let pauses = &statistics.resources.drivers.short_pauses;
        let worst = pauses.worst(&window)?;
        // A stop cuts a figure off just past its bound, so a narrow miss is no reason for doubt then.
        let is_beyond_pauses = self.metric.unit() == Unit::Milliseconds && self.bound >= 2.0 * worst.longest_ms;
        if has_stopped_load && (is_beyond_pauses || !worst.are_frequent()) {
            return None;
        }
        let best = pauses.best_without(self.metric, self.result.measured?, &window, &statistics.samples, statistics.wait_bound())?;
        self.is_overturned_by(best).then(|| {
            format!(
                "ticketcd itself had {} of up to {}, as it would under a CPU limit",
                counted(worst.pauses, "pause"),
                milliseconds(worst.longest_ms)
            )
        })
    }

    fn interruption(&self) -> Option<String> {
        self.doubts.iter().find_map(|doubt| {
            let Doubt::Paused { longest, seconds, stopped_whole_load } = doubt else { return None };
            let stands = *stopped_whole_load && self.outlasts_freezes(*seconds);
            (*seconds >= self.deciding_pause_seconds()? && !stands).then(|| interrupted(longest, None))
        })
    }

    /// The shortest pause that can explain the outcome. `None` if no pause can.
    fn deciding_pause_seconds(&self) -> Option<f64> {
        let margin = self.result.measured.map_or(0.0, |measured| (measured - self.bound).abs());
        let enough_to_lighten_load = INTERRUPTED_SHARE_MAX * self.seconds;
        Some(match (self.result.outcome, self.metric) {
            // Nobody knows whether an outage went on during a pause. A long pause can also cause an election, because the members' links
            // pass through ticketcd.
            (_, Metric::Outage(_) | Metric::LeaderOutage) => enough_to_lighten_load.min(margin / 1_000.0),
            // A pause only adds to a latency, but a long one lightens the load.
            (Met, _) => enough_to_lighten_load,
            // The members report these themselves, and a lighter load does not make them worse.
            (_, Metric::Members(_)) => return None,
            (_, Metric::Latency { statistic, .. } | Metric::SlowestMember { statistic, .. }) => {
                statistic.quantile().map_or(0.0, |quantile| (1.0 - quantile) * TAIL_SHARE_MAX) * self.seconds
            }
            (_, metric) if metric.unit() == Unit::PerSecond => enough_to_lighten_load,
            (_, metric) if metric.unit() == Unit::Share => margin * TAIL_SHARE_MAX * self.seconds,
            _ => 0.0,
        })
    }

    /// Whether the outcome stands although a run without drivers was frozen. Such a freeze stops the whole load, whereas a frozen driver
    /// leaves a lighter load running, so its effect on the clients' figures is known much better.
    fn outlasts_freezes(&self, paused_seconds: f64) -> bool {
        let must_be_fast = self.metric.unit() == Unit::PerSecond && !self.must_be_below;
        match (self.result.outcome, self.metric) {
            // A freeze only makes these figures worse.
            (Met, metric) if timed(metric).is_some() || metric.unit() == Unit::Share => self.must_be_below,
            (Met, _) => must_be_fast,
            _ => {
                // The load may need as long again to get going after a freeze.
                let running_seconds = self.seconds - 2.0 * paused_seconds;
                let best_rate = self.result.measured.map(|rate| rate * self.seconds / running_seconds);
                must_be_fast && running_seconds > 0.0 && best_rate.is_some_and(|best_rate| !self.is_overturned_by(best_rate))
            }
        }
    }
}
