//! The search for the highest rate that a cluster holds.
//!
//! A single stall spoils a step, and near the limit chance decides: a search that believes every step ends anywhere. This one keeps a
//! probability for every rate that may be the capacity, as psychophysics does to find a threshold of perception (QUEST, Watson and Pelli
//! 1983), and takes the next step where it tells most.
//!
//! Which rate comes next depends only on how the steps before it went, so that the run and everyone who reads its record come to the
//! same capacity.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::metric::Unit;
use ticketcd_base::settings::period::Period;

use crate::measuring::bottleneck::LimitResult;
use crate::measuring::figure::{Figure, Unfinished};
use crate::measuring::latency::Statistic;

/// The first rate, as a share of what buyers reach who do not think.
const FIRST_SHARE: f64 = 0.7;

/// The candidates for the capacity differ by this ratio. `BELOW` of them lie below the first rate, and `ABOVE` above it.
const RATIO: f64 = 1.01;
const BELOW: i32 = 460;
const ABOVE: i32 = 140;

/// How many times less likely a candidate is before any step, for each factor of e between it and the first rate.
const FARTHER: f64 = 2.7;

/// The capacity is held in nine of ten steps.
const HELD_ODDS: f64 = 9.0;
/// At this multiple of the capacity, one of two steps is held.
const EVEN: f64 = 1.11;

/// Steps whose outcome has another cause than their rate: a stall of the machine, or luck.
const BY_CHANCE: f64 = 0.04;
const BY_CHANCE_OVERLOADED: f64 = 0.005;

/// The capacity is confirmed once it is known to within this factor, or after `STEPS_MAX` steps.
const KNOWN_TO: f64 = 1.08;
const STEPS_MAX: u32 = 14;

/// How much the cluster holds.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct CapacityResult {
    /// The highest rate at which everything is met in nine of ten steps, operations a second, and never more than a step met; none
    /// when no step met everything. Orders that ended without a sale are not counted.
    pub per_second: Option<f64>,
    /// Where the steps of this search place it, with a probability of 90%. The interval does not cover how much one search differs from the
    /// next. None unless a rate above the interval was tried and missed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub interval_per_second: Option<(f64, f64)>,
    /// The lowest rate above it at which something was missed; none when nothing was.
    pub missed_at_per_second: Option<f64>,
    /// Whether a longer step has confirmed the answer. The load may have ended before.
    pub is_confirmed: bool,
    /// Whether the cluster may hold more: the limit was this program or its machine, no rate was missed, or the search ended
    /// before it tried the rates just above.
    pub is_lower_bound: bool,
    /// What was missed there.
    pub missed: Vec<String>,
    /// What limited the cluster there.
    pub limited_by: LimitResult,
    /// Every step, in its order.
    pub steps: Vec<CapacityStep>,
}

impl CapacityResult {
    /// A search that held no rate has the capacity 0, so that it counts as the worst of its kind instead of dropping out.
    pub(crate) fn figure(&self) -> Figure {
        Figure::exact(self.per_second.unwrap_or(0.0), Unit::PerSecond).at_least_for(self.is_lower_bound.then_some(Unfinished::Search))
    }
}

/// A rate that was tried.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct CapacityStep {
    /// The part of the run, as in the latencies: `step 3`.
    pub phase: Period,
    /// The rate, operations a second.
    pub offered_per_second: f64,
    /// Operations per second that succeeded.
    pub succeeded_per_second: f64,
    /// Median response time of the load's main operation.
    pub p50_ms: Option<f64>,
    /// Its 99th percentile.
    pub p99_ms: Option<f64>,
    /// The statistics of that response time that depend on a lower bound.
    pub at_least: Vec<Statistic>,
    /// Operations that failed, from 0 to 1.
    pub failed_share: f64,
    /// Operations that were not made because every buyer was busy, from 0 to 1.
    pub shed_share: f64,
    /// Operations that were orders and were sold, from 0 to 1.
    pub sold_share: f64,
    /// Operations that were orders, and were refused as sold out or given up after conflicts, from 0 to 1.
    pub unsold_share: f64,
    /// What was missed; nothing where the cluster held the rate.
    pub missed: Vec<String>,
}

impl CapacityStep {
    pub(crate) fn unsold_share_of_orders(&self) -> f64 {
        if self.unsold_share > 0.0 { self.unsold_share / (self.unsold_share + self.sold_share) } else { 0.0 }
    }
}

/// How a cluster held a rate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StepOutcome {
    /// Everything was met.
    Held,
    /// Something was missed, perhaps by chance.
    Missed,
    /// It was far from keeping up.
    Overloaded,
}

/// The search for the highest rate, operations a second.
#[derive(Clone, Debug)]
pub struct Search {
    /// Each rate that may be the capacity, with its probability.
    candidates: Vec<(f64, f64)>,
    /// The rate of the next step.
    rate: f64,
    steps: u32,
    /// Whether a longer step has confirmed the capacity.
    pub(crate) is_over: bool,
}

impl Search {
    /// Begins below what buyers reach who do not think.
    pub fn new(peak: f64) -> Self {
        Self::from_first(FIRST_SHARE * peak)
    }

    /// The search whose first step had this rate.
    pub(crate) fn from_first(rate: f64) -> Self {
        let candidate = |step: i32| {
            let distance = f64::from(step) * RATIO.ln();
            (rate * distance.exp(), FARTHER.powf(-distance.abs()))
        };
        Self { candidates: (-BELOW..=ABOVE).map(candidate).collect(), rate, steps: 0, is_over: false }
    }

    /// The rate of the next step; none when the capacity is known.
    pub fn next_rate(&self) -> Option<f64> {
        (!self.is_over && self.rate >= 1.0).then_some(self.rate)
    }

    /// Whether the next step is a longer one, which shows whether the capacity holds.
    pub fn is_confirming(&self) -> bool {
        let is_known = self.quantile(0.95) <= KNOWN_TO * self.quantile(0.05) || self.steps >= STEPS_MAX;
        is_known && self.steps > 0 && !self.is_over
    }

    /// The rate that the capacity is below with this probability.
    pub(crate) fn quantile(&self, probability: f64) -> f64 {
        let mut left = probability * self.candidates.iter().map(|(_, weight)| weight).sum::<f64>();
        let found = self.candidates.iter().find(|(_, weight)| {
            left -= weight;
            left <= 0.0
        });
        found.or(self.candidates.last()).map_or(0.0, |(rate, _)| *rate)
    }

    /// Takes in how the next step went.
    pub fn observe(&mut self, outcome: StepOutcome) {
        self.observe_at(self.rate, outcome);
    }

    /// Takes in how a step with this rate went.
    pub(crate) fn observe_at(&mut self, rate: f64, outcome: StepOutcome) {
        self.is_over = self.is_confirming() && outcome == StepOutcome::Held;
        let by_chance = if outcome == StepOutcome::Overloaded { BY_CHANCE_OVERLOADED } else { BY_CHANCE };
        for (candidate, weight) in &mut self.candidates {
            // The odds fall by a power of the rate, and are even where that is said above.
            let odds = HELD_ODDS * (*candidate / rate).powf(HELD_ODDS.ln() / EVEN.ln());
            let held = (odds / (1.0 + odds)).clamp(by_chance, 1.0 - by_chance);
            *weight *= if outcome == StepOutcome::Held { held } else { 1.0 - held };
        }
        self.steps += 1;
        // While the capacity is not known, the step tells most where both outcomes are as likely.
        self.rate = if self.is_confirming() { self.quantile(0.5) } else { EVEN * self.quantile(0.5) };
    }
}

#[cfg(test)]
mod tests {
    use rand::{RngExt as _, SeedableRng as _};
    use rand_chacha::ChaCha8Rng;

    use super::*;

    /// Searches a cluster that holds this rate in nine of ten steps. Returns the capacity found and the number of steps.
    fn found(peak: f64, holds: f64, seed: u64) -> (f64, u32) {
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        let mut search = Search::new(peak);
        while let Some(rate) = search.next_rate().filter(|_| search.steps < 100) {
            let odds = HELD_ODDS * (holds / rate).powi(25);
            search.observe(match random.random_bool(0.97 * odds / (1.0 + odds)) {
                true => StepOutcome::Held,
                false if rate > 1.5 * holds => StepOutcome::Overloaded,
                false => StepOutcome::Missed,
            });
        }
        (search.quantile(0.5), search.steps)
    }

    #[test]
    fn the_highest_rate_is_found_wherever_it_is_although_steps_go_wrong() {
        for (peak, holds) in [(1_000.0, 650.0), (1_000.0, 60.0), (1_000.0, 1_500.0), (20.0, 13.0)] {
            let mut all: Vec<(f64, u32)> = (0..40).map(|seed| found(peak, holds, seed)).collect();
            all.sort_by(|one, other| one.0.total_cmp(&other.0));
            let (lowest, highest) = (all[2].0 / holds, all[37].0 / holds);
            assert!(lowest > 0.9 && highest < 1.1, "{lowest} to {highest} of {holds}");
            assert!(all.iter().all(|(_, steps)| *steps <= 20), "{all:?}");
        }
    }

    #[test]
    fn a_cluster_that_holds_nothing_ends_the_search() {
        let mut search = Search::new(50.0);
        while search.next_rate().is_some() {
            search.observe(StepOutcome::Overloaded);
        }
        assert!(search.steps < 20 && !search.is_over, "{}", search.steps);
    }

    #[test]
    fn a_capacity_that_is_not_confirmed_becomes_a_lower_one() {
        let mut search = Search::new(1_000.0);
        while !search.is_confirming() {
            let is_held = search.rate < 600.0;
            search.observe(if is_held { StepOutcome::Held } else { StepOutcome::Missed });
        }
        let before = search.rate;
        search.observe(StepOutcome::Missed);
        assert!(search.quantile(0.5) < before && !search.is_over);
        while !search.is_over {
            search.observe(StepOutcome::Held);
        }
    }
}
