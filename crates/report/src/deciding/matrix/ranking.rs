//! Variants in the order of one metric, and which of them the runs can tell apart.

use ticketcd_base::settings::metric::Metric;

use super::variants::Variant;
use crate::deciding::estimate::{Estimate, Noise, Role, SPREAD_OF_RUNS, Sides};
use crate::measuring::figure::Figure;

pub(crate) struct Entry<'a> {
    pub(crate) variant: &'a Variant<'a>,
    /// Where the user listed it.
    pub(crate) position: usize,
    pub(crate) figure: Figure,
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
    pub(crate) fn of(variants: &[&'a Variant<'a>], metric: Metric, role: Role) -> Option<Self> {
        let entry = |(position, &variant): (usize, &&'a Variant<'a>)| {
            let figure = variant.median(metric).filter(|figure| !figure.is_upper_bound())?;
            Some(Entry { variant, position, figure })
        };
        let mut entries: Vec<Entry> = variants.iter().enumerate().map(entry).collect::<Option<_>>()?;
        let sign = if metric.is_more_better() { -1.0 } else { 1.0 };
        entries.sort_by(|one, other| (sign * one.figure.value).total_cmp(&(sign * other.figure.value)));
        let runs = variants.iter().map(|variant| variant.values(metric).len()).min()?;
        let noise = Noise::from(metric);
        let best = entries.remove(0);
        let (beaten, mut leaders): (Vec<_>, Vec<_>) = entries.into_iter().partition(|other| {
            let [small, large] = by_size(&best, other);
            let sides = Sides::new([small, large].map(|entry| entry.variant.by_pair(metric)));
            let is_apart = Estimate::of(&sides, noise, role).is_some_and(|estimate| estimate.is_apart && estimate.after > estimate.before);
            // A figure that is only a lower bound cannot be shown to be the smaller one.
            is_apart && small.figure.value < large.figure.value && !small.figure.is_lower_bound()
        });
        leaders.insert(0, best);
        Some(Self { metric, leaders, beaten, runs, runs_needed: noise.runs_min })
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
