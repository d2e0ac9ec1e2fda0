//! Variants in the order of one metric, and which of them the runs can tell apart.

use ticketcd_base::settings::metric::{Metric, Statistic, Timed};

use super::variants::Variant;
use crate::deciding::spread::Median;
use crate::measuring::figure::Figure;

/// From this many runs of a variant on, their spread is known.
pub(crate) const REPETITIONS_MIN: usize = 3;

/// The same for outages and failed requests, of which a run has one figure. It depends on a random election timeout: of three runs a side,
/// all of one side are above all of the other once in ten comparisons; of six, once in 462.
const OUTAGE_REPETITIONS_MIN: usize = 6;

/// Single runs of one plan differ by more than the seconds of each do: by as much as this, on a machine that does nothing else.
/// With fewer than [`REPETITIONS_MIN`] runs on a side, a smaller change is no result.
pub(crate) const SPREAD_OF_RUNS: f64 = 0.2;

/// An election timeout is random, so one or two runs of the same plan often differ by this much in their outages, and in what follows from them.
const SPREAD_OF_ELECTIONS: f64 = 0.5;

/// The ranges of a few runs often miss each other by chance, but rarely by more than this.
const GAP_OF_FEW_RUNS: f64 = 0.05;

/// Runs that each side needs for a change of a metric to be conclusive. One figure of each run shows nothing about the spread by itself.
pub(crate) fn repetitions_min(metric: Metric) -> usize {
    match metric {
        Metric::Outage(_) | Metric::LeaderOutage | Metric::FailedRequests => OUTAGE_REPETITIONS_MIN,
        // The length of an outage decides how many wait, and for how long.
        Metric::Fates(_) => OUTAGE_REPETITIONS_MIN,
        // A single stall decides the tail of a run's watch latency, so it varies as widely as an outage.
        Metric::Latency { operation: Timed::Delivery(_), statistic: Statistic::P99, .. } => OUTAGE_REPETITIONS_MIN,
        Metric::Members(_) | Metric::Capacity | Metric::Latency { operation: Timed::Delivery(_), .. } => REPETITIONS_MIN,
        _ => 1,
    }
}

/// The metrics that `compare` has tested, each with the position of the better variant if there is one. Its test sees every second
/// of the runs, so it overrules their ranges.
pub(crate) type Tested = [(Metric, Option<usize>)];

pub(crate) struct Entry<'a> {
    pub(crate) variant: &'a Variant<'a>,
    /// Where the user listed it.
    pub(crate) position: usize,
    pub(crate) figure: Figure,
    spread: Median,
}

pub(crate) struct Ranking<'a> {
    pub(crate) metric: Metric,
    /// The best variant, and those that the runs cannot tell from it.
    pub(crate) leaders: Vec<Entry<'a>>,
    /// The rest, the best first.
    pub(crate) beaten: Vec<Entry<'a>>,
    /// The fewest runs that a variant has, and how many it takes to rely on the result.
    pub(crate) runs: usize,
    pub(crate) runs_needed: usize,
}

impl<'a> Ranking<'a> {
    /// None unless every variant has the metric. An upper bound of an outage mostly shows the clients' timeout, so it ranks nothing.
    pub(crate) fn of(variants: &[&'a Variant<'a>], metric: Metric, tested: &Tested) -> Option<Self> {
        let entry = |(position, &variant): (usize, &&'a Variant<'a>)| {
            let figure = variant.median(metric).filter(|figure| !figure.is_upper_bound())?;
            Some(Entry { variant, position, figure, spread: Median::of(variant.values(metric))? })
        };
        let mut entries: Vec<Entry> = variants.iter().enumerate().map(entry).collect::<Option<_>>()?;
        let sign = if metric.is_more_better() { -1.0 } else { 1.0 };
        entries.sort_by(|one, other| (sign * one.figure.value).total_cmp(&(sign * other.figure.value)));
        let runs = variants.iter().map(|variant| variant.values(metric).len()).min()?;
        let runs_needed = repetitions_min(metric).max(REPETITIONS_MIN);
        let gap = match runs {
            ..REPETITIONS_MIN if runs_needed == OUTAGE_REPETITIONS_MIN => SPREAD_OF_ELECTIONS,
            _ if runs < runs_needed => SPREAD_OF_RUNS,
            ..OUTAGE_REPETITIONS_MIN => GAP_OF_FEW_RUNS,
            _ => 0.0,
        };
        let (best, test) = (entries.remove(0), tested.iter().find(|(of, _)| *of == metric));
        let (beaten, mut leaders): (Vec<_>, Vec<_>) = entries.into_iter().partition(|other| {
            let [small, large] = by_size(&best, other);
            let is_apart = test.map_or(large.spread.low > small.spread.high * (1.0 + gap), |(_, better)| *better == Some(best.position));
            // A figure that is only a lower bound cannot be shown to be the smaller one.
            is_apart && small.figure.value < large.figure.value && !small.figure.is_lower_bound()
        });
        leaders.insert(0, best);
        Some(Self { metric, leaders, beaten, runs, runs_needed })
    }

    /// Whether a variant that was left out of the ranking looks clearly better than the leader, who then is no winner.
    pub(crate) fn is_outdone_by(&self, unranked: &Variant) -> bool {
        let (Some(leader), Some(rival)) = (self.leaders.first(), unranked.median(self.metric)) else { return false };
        if self.metric.is_more_better() {
            rival.value > leader.figure.value * (1.0 + SPREAD_OF_RUNS)
        } else {
            leader.figure.value > rival.value * (1.0 + SPREAD_OF_RUNS) && !rival.is_lower_bound()
        }
    }
}

pub(crate) fn by_size<'e, 'a>(one: &'e Entry<'a>, other: &'e Entry<'a>) -> [&'e Entry<'a>; 2] {
    if one.figure.value <= other.figure.value { [one, other] } else { [other, one] }
}
