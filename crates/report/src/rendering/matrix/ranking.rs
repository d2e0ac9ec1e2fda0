//! Variants in the order of one metric, and which of them the runs can tell apart.

use itertools::Itertools as _;
use ticketcd_base::settings::metric::{Metric, Statistic, Timed, Unit};

use super::columns::title;
use super::variants::Variant;
use crate::deciding::spread::Median;
use crate::measuring::figure::Figure;
use crate::numbers::{list, precise_percent, rounded};

/// From this many runs of a variant on, their spread is known.
pub(crate) const REPETITIONS_MIN: usize = 3;

/// The same for outages and failed requests, of which a run has one figure. It depends on a random election timeout: of three runs a side,
/// all of one side are above all of the other once in ten comparisons; of six, once in 462.
const OUTAGE_REPETITIONS_MIN: usize = 6;

/// Single runs of one plan differ by more than the seconds of each do: by as much as this, on a machine that does nothing else.
/// With fewer than [`REPETITIONS_MIN`] runs on a side, a smaller change is no result.
pub(crate) const SPREAD_OF_RUNS: f64 = 0.2;

/// The ranges of a few runs often miss each other by chance, but rarely by more than this.
const GAP_OF_FEW_RUNS: f64 = 0.05;

/// From this ratio on, "4 times as much" is easier to grasp than "75% less".
const FACTOR_MIN: f64 = 3.0;

/// Runs that each side needs for a change of a metric to be conclusive. One figure of each run shows nothing about the spread by itself.
pub(crate) fn repetitions_min(metric: Metric) -> usize {
    match metric {
        Metric::Outage(_) | Metric::LeaderOutage | Metric::FailedRequests => OUTAGE_REPETITIONS_MIN,
        // A single stall decides the tail of a run's watch latency, so it varies as widely as an outage.
        Metric::Latency { operation: Timed::Delivery(_), statistic: Statistic::P99, .. } => OUTAGE_REPETITIONS_MIN,
        Metric::Members(_) | Metric::Capacity | Metric::Latency { operation: Timed::Delivery(_), .. } => REPETITIONS_MIN,
        _ => 1,
    }
}

/// The metrics that `compare` has tested, each with the position of the better variant if there is one. Its test sees every second
/// of the runs, so it overrules their ranges.
pub(crate) type Tested = [(Metric, Option<usize>)];

pub(super) struct Entry<'a> {
    pub(super) variant: &'a Variant<'a>,
    /// Where the user listed it.
    position: usize,
    pub(super) figure: Figure,
    spread: Median,
}

pub(super) struct Ranking<'a> {
    pub(super) metric: Metric,
    /// The best variant, and those that the runs cannot tell from it.
    pub(super) leaders: Vec<Entry<'a>>,
    /// The rest, the best first.
    pub(super) beaten: Vec<Entry<'a>>,
    /// The fewest runs that a variant has, and how many it takes to rely on the result.
    pub(super) runs: usize,
    pub(super) runs_needed: usize,
}

impl<'a> Ranking<'a> {
    /// None unless every variant has the metric.
    pub(super) fn of(variants: &[&'a Variant<'a>], metric: Metric, tested: &Tested) -> Option<Self> {
        let entry = |(position, &variant): (usize, &&'a Variant<'a>)| {
            Some(Entry { variant, position, figure: variant.median(metric)?, spread: Median::of(variant.values(metric))? })
        };
        let mut entries: Vec<Entry> = variants.iter().enumerate().map(entry).collect::<Option<_>>()?;
        let sign = if metric.unit() == Unit::PerSecond { -1.0 } else { 1.0 };
        entries.sort_by(|one, other| (sign * one.figure.value).total_cmp(&(sign * other.figure.value)));
        let runs = variants.iter().map(|variant| variant.values(metric).len()).min()?;
        let runs_needed = repetitions_min(metric).max(REPETITIONS_MIN);
        let gap = match runs {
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

    /// `among` limits a superlative if other variants were left out.
    pub(super) fn sentence(&self, among: &str) -> String {
        let title = title(self.metric);
        let names = list(self.leaders.iter().map(|entry| entry.variant.name()), "and");
        let figures = list(self.leaders.iter().map(|entry| self.amount(entry)).dedup(), "and");
        let is_sale = self.metric == Metric::PurchasesPerSecond;
        let (did, did_best) = match self.metric {
            Metric::PurchasesPerSecond => ("sold".to_owned(), format!("sold the most{among}")),
            metric if metric.unit() == Unit::PerSecond => (format!("had a {title} of"), format!("had the highest {title}{among}")),
            _ => (format!("had a {title} of"), format!("had the lowest {title}{among}")),
        };
        let finding = match (&self.leaders[..], &self.beaten[..]) {
            ([only], []) if only.variant.settings.is_empty() && self.runs > 1 => {
                return format!("The median run of {names} {did} {figures}.");
            }
            ([_], []) => return format!("{names} {did} {figures}."),
            ([_, _] | [_, _, _], []) => return format!("The runs cannot tell {names} apart in {title}: {figures}."),
            (all, []) => return format!("The runs cannot tell {} variants apart in {title}.", all.len()),
            ([best], [other]) => {
                // What was listed first is the baseline.
                let [small, large] = by_size(best, other);
                let is_large_first = large.position > small.position || large.figure.value >= FACTOR_MIN * small.figure.value;
                let (one, other) = if is_large_first { (large, small) } else { (small, large) };
                let (name, relation) = (one.variant.name(), self.relation(one, other));
                let claim = if is_sale { format!("{name} sold {relation}") } else { format!("{name} had {relation}") };
                format!("{claim} {}: {} against {}", other.variant.name(), self.amount(one), self.amount(other))
            }
            ([best], [next, ..]) if is_sale => {
                format!("{names} {did_best}: {figures}, {} {}, the next best", self.relation(best, next), next.variant.name())
            }
            ([_], [next, ..]) => {
                format!("{names} {did_best}: {figures}, against {} for {}, the next best", self.amount(next), next.variant.name())
            }
            _ => format!("{names} {did_best} ({figures}), and the runs cannot tell them apart"),
        };
        match self.runs {
            runs if runs >= self.runs_needed => format!("{finding}."),
            1 => format!("Judging by a single run, {finding}."),
            runs => format!("Judging by only {runs} runs, {finding}."),
        }
    }

    fn amount(&self, entry: &Entry) -> String {
        let amount = entry.figure.with_unit();
        if self.metric == Metric::PurchasesPerSecond { amount.replace("/s", " orders/s") } else { amount }
    }

    /// `53% less than`, `12% higher put p99 than`, `37 times the throughput of`.
    fn relation(&self, one: &Entry, other: &Entry) -> String {
        let (ratio, title) = (one.figure.value / other.figure.value, title(self.metric));
        let at_least = if one.figure.is_lower_bound() || other.figure.is_lower_bound() { "at least " } else { "" };
        let [times, more, less] = match self.metric {
            Metric::PurchasesPerSecond => ["as much as", "more than", "less than"].map(str::to_owned),
            _ => [format!("the {title} of"), format!("higher {title} than"), format!("lower {title} than")],
        };
        match ratio {
            _ if !ratio.is_finite() => more,
            ..1.0 => format!("{at_least}{} {less}", precise_percent(1.0 - ratio)),
            ..2.0 => format!("{at_least}{} {more}", precise_percent(ratio - 1.0)),
            _ => format!("{at_least}{} times {times}", rounded(ratio)),
        }
    }
}

fn by_size<'e, 'a>(one: &'e Entry<'a>, other: &'e Entry<'a>) -> [&'e Entry<'a>; 2] {
    if one.figure.value <= other.figure.value { [one, other] } else { [other, one] }
}
