//! Whether ticketcd's own doing, and not etcd, may have decided an objective. The objective is then unknown.

use ticketcd_base::settings::metric::{Metric, Timed, Unit};
use ticketcd_base::settings::types::Objective;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::seconds;

use crate::deciding::objective_result::ObjectiveOutcome::{Met, Missed, Unknown};
use crate::deciding::objective_result::ObjectiveResult;
use crate::deciding::statement::objectives::interrupted;
use crate::measuring::drivers::INTERRUPTED_SHARE_MAX;
use crate::measuring::statistics::{LoadModel, Statistics};
use crate::measuring::windows::Window;
use crate::numbers::{counted, milliseconds};

/// A pause cannot explain a percentile if it delayed less than this share of the operations beyond that percentile.
const TAIL_SHARE_MAX: f64 = 0.1;

/// Makes an objective unknown if the drivers' clocks, or requests that ticketcd held back, can explain its outcome.
pub(super) fn unless_distorted(result: ObjectiveResult, objective: &Objective, statistics: &Statistics) -> ObjectiveResult {
    let decided = Decided::new(&result, objective, statistics);
    let doubt = decided.and_then(|decided| decided.clock_error().or_else(|| decided.delayed_writes()).or_else(|| decided.held_purchases()));
    with_doubt(result, doubt)
}

/// Makes an objective unknown if a frozen or lost process of ticketcd can explain its outcome.
pub(super) fn unless_interrupted(result: ObjectiveResult, objective: &Objective, statistics: &Statistics) -> ObjectiveResult {
    let doubt = Decided::new(&result, objective, statistics).and_then(|decided| decided.interruption());
    with_doubt(result, doubt)
}

fn with_doubt(result: ObjectiveResult, doubt: Option<String>) -> ObjectiveResult {
    let Some(doubt) = doubt else { return result };
    ObjectiveResult { outcome: Unknown, sentence: format!("{}, but {doubt}", result.sentence), ..result }
}

/// An objective that was met or missed. The methods that return a sentence each give one reason to doubt that.
struct Decided<'run> {
    result: &'run ObjectiveResult,
    statistics: &'run Statistics,
    metric: Metric,
    /// In the unit of the metric.
    bound: f64,
    must_be_below: bool,
    /// The time that the figure describes. There is none if the load never began.
    window: Option<Window>,
}

impl<'run> Decided<'run> {
    fn new(result: &'run ObjectiveResult, objective: &Objective, statistics: &'run Statistics) -> Option<Self> {
        if result.outcome == Unknown {
            return None;
        }
        let metric = objective.metric.parse::<Metric>().ok()?;
        let bound = metric.unit().of(objective.below.or(objective.above)?)?;
        let describes_sale = is_latency(metric) || matches!(metric.unit(), Unit::PerSecond | Unit::Share);
        let phase = statistics.timeline.windows().into_iter().find(|window| window.name == objective.phase);
        let window = phase.map(|phase| if describes_sale && !phase.is_sold_out(phase.from) { phase.until_sold_out() } else { phase });
        Some(Self { result, statistics, metric, bound, must_be_below: objective.below.is_some(), window })
    }

    /// Whether the outcome would be the opposite if the figure had this value.
    fn is_overturned_by(&self, value: f64) -> bool {
        let would_be_met = if self.must_be_below { value < self.bound } else { value > self.bound };
        would_be_met != (self.result.outcome == Met)
    }

    /// Watch latency and outages are timed across the clocks of two processes, so the error of a driver's clock can explain a narrow miss.
    /// It can also shorten an outage, which lies between the latest times of two responses.
    fn clock_error(&self) -> Option<String> {
        let error_ms = self.statistics.resources.drivers.widening_ms();
        let value = self.result.measured.filter(|_| error_ms > 0.0)?;
        let is_outage = matches!(self.metric, Metric::Outage(_));
        let (corrected, effect) = match self.result.outcome {
            Missed if is_outage || matches!(timed(self.metric), Some(Timed::Delivery(_))) => ((value - error_ms).max(0.0), "added"),
            Met if is_outage => (value + error_ms, "hidden"),
            _ => return None,
        };
        self.is_overturned_by(corrected).then(|| format!("the error of the drivers' clocks may have {effect} {}", milliseconds(error_ms)))
    }

    /// A write that waits for room in an existing cluster makes its operation slower, or makes it fail.
    fn delayed_writes(&self) -> Option<String> {
        let delayed_writes = self.statistics.impact.as_ref()?.held_back.delayed_writes;
        let can_explain = delayed_writes > 0 && self.result.outcome == Missed && !matches!(self.metric, Metric::Members(_));
        can_explain.then(|| format!("ticketcd delayed {} to protect the quota", counted(delayed_writes, "write")))
    }

    /// The time for which ticketcd holds purchases for a fault adds to their latency and lowers their rate.
    fn held_purchases(&self) -> Option<String> {
        let value = self.result.measured.filter(|_| self.result.outcome == Missed)?;
        let window = self.window.as_ref()?;
        let (held_seconds, without_holds) = match self.metric {
            metric if matches!(timed(metric), Some(Timed::SoldPurchase | Timed::All(Purpose::Purchase))) => {
                // An order that is still waiting after that has missed the bound by itself.
                let held = self.seconds_held(seconds(window.from), seconds(window.until) + self.bound / 1_000.0);
                (held, (value - held * 1_000.0).max(0.0))
            }
            Metric::PurchasesPerSecond | Metric::OperationsPerSecond => {
                let held = self.seconds_held(seconds(window.from), seconds(window.until));
                (held, value * window.seconds() / (window.seconds() - held).max(f64::EPSILON))
            }
            _ => return None,
        };
        (held_seconds > 0.0 && self.is_overturned_by(without_holds))
            .then(|| format!("ticketcd held purchases for up to {} to place its faults", milliseconds(held_seconds * 1_000.0)))
    }

    /// The length of all holds that touch a part of the run. A hold ends when its fault is in place.
    fn seconds_held(&self, from_seconds: f64, until_seconds: f64) -> f64 {
        let holds = self.statistics.timeline.faults.iter().filter_map(|fault| Some((fault.from, fault.described.held_seconds?)));
        let touches = |end: f64, length: f64| end >= from_seconds && end - length <= until_seconds;
        holds.filter(|(end, length)| end.is_none_or(|end| touches(seconds(end), *length))).map(|(_, length)| length).sum()
    }

    fn interruption(&self) -> Option<String> {
        let window = self.window.as_ref()?;
        let interruptions = self.statistics.resources.drivers.interruptions(window);
        let longest = interruptions.first()?;
        let paused_seconds: f64 = interruptions.iter().map(|interruption| interruption.seconds).sum();
        let can_explain = paused_seconds >= self.deciding_pause_seconds(window)? && !self.outlasts_own_freezes(window, paused_seconds);
        can_explain.then(|| interrupted(longest, None))
    }

    /// The shortest pause that can explain the outcome. `None` if no pause can.
    fn deciding_pause_seconds(&self, window: &Window) -> Option<f64> {
        let margin = self.result.measured.map_or(0.0, |measured| (measured - self.bound).abs());
        let enough_to_lighten_load = INTERRUPTED_SHARE_MAX * window.seconds();
        Some(match (self.result.outcome, self.metric) {
            // Nobody knows whether an outage went on during a pause. A long pause can also cause an election, because the members' links
            // pass through ticketcd.
            (_, Metric::Outage(_) | Metric::LeaderOutage) => enough_to_lighten_load.min(margin / 1_000.0),
            // A pause only adds to a latency, but a long one lightens the load.
            (Met, _) => enough_to_lighten_load,
            // The members report these themselves, and a lighter load does not make them worse.
            (_, Metric::Members(_)) => return None,
            (_, Metric::Latency { statistic, .. } | Metric::SlowestMember { statistic, .. }) => {
                statistic.quantile().map_or(0.0, |quantile| (1.0 - quantile) * TAIL_SHARE_MAX) * window.seconds()
            }
            (_, metric) if metric.unit() == Unit::PerSecond => enough_to_lighten_load,
            (_, metric) if metric.unit() == Unit::Share => margin * TAIL_SHARE_MAX * window.seconds(),
            _ => 0.0,
        })
    }

    /// Whether the outcome stands although a run without drivers was frozen. Such a freeze stops the whole load, whereas a frozen driver
    /// leaves a lighter load running, so its effect on the clients' figures is known much better.
    fn outlasts_own_freezes(&self, window: &Window, paused_seconds: f64) -> bool {
        let Some(freezes) = self.statistics.resources.drivers.freezes_of_only_process(window) else { return false };
        let must_be_fast = self.metric.unit() == Unit::PerSecond && !self.must_be_below;
        match (self.result.outcome, self.metric) {
            // A freeze only makes these figures worse.
            (Met, metric) if is_latency(metric) || metric.unit() == Unit::Share => self.must_be_below,
            (Met, _) => must_be_fast,
            // In a closed loop, each freeze delays only the operations that are in flight.
            (_, Metric::Latency { statistic, .. }) if self.statistics.model == Some(LoadModel::ClosedLoop) => {
                let Some(in_flight) = self.statistics.load().in_flight_peak else { return false };
                let delayed = freezes as f64 * in_flight.orders.max(in_flight.requests) as f64;
                let operations = self.result.operations.unwrap_or(0) as f64;
                let beyond_percentile = statistic.quantile().map_or(0.0, |quantile| (1.0 - quantile) * operations);
                delayed < beyond_percentile * TAIL_SHARE_MAX
            }
            _ => {
                // The load may need as long again to get going after a freeze.
                let running_seconds = window.seconds() - 2.0 * paused_seconds;
                let best_rate = self.result.measured.map(|rate| rate * window.seconds() / running_seconds);
                must_be_fast && running_seconds > 0.0 && best_rate.is_some_and(|best_rate| !self.is_overturned_by(best_rate))
            }
        }
    }
}

/// The operations whose latency a metric is, if it is one.
fn timed(metric: Metric) -> Option<Timed> {
    match metric {
        Metric::Latency { operation, .. } | Metric::SlowestMember { operation, .. } => Some(operation),
        _ => None,
    }
}

fn is_latency(metric: Metric) -> bool {
    timed(metric).is_some()
}
