//! What each setting does in a matrix that varies several. Its values are ranked once for each combination of the other settings, because
//! the best value may depend on them.

use itertools::Itertools as _;
use ticketcd_base::settings::metric::Metric;

use super::VariedSetting;
use super::ranking::{Ranking, by_size};
use super::variants::Variant;
use crate::deciding::estimate::Role;

/// The largest ratio that counts in the size of an effect. A figure of zero would make it infinite.
const RATIO_MAX: f64 = 1e6;

/// A varied setting, together with those that change in step with it (`--with`).
#[derive(Clone, PartialEq)]
pub(crate) struct Factor {
    positions: Vec<usize>,
}

impl Factor {
    /// The independent factors of a matrix, in the order of its settings.
    pub(crate) fn all(variants: &[Variant]) -> Vec<Self> {
        let combinations = |positions: &[usize]| {
            let values = |variant: &Variant| positions.iter().map(|at| variant.settings.get(*at).map(ToString::to_string)).collect_vec();
            variants.iter().map(values).unique().count()
        };
        let mut factors: Vec<Self> = Vec::new();
        let positions = 0..variants.first().map_or(0, |variant| variant.settings.len());
        for position in positions.filter(|position| combinations(&[*position]) > 1) {
            match factors.iter_mut().find(|factor| combinations(&[factor.positions[0], position]) == combinations(&factor.positions[..1])) {
                Some(factor) => factor.positions.push(position),
                None => factors.push(Self { positions: vec![position] }),
            }
        }
        factors
    }

    /// Its settings in a variant.
    pub(crate) fn of<'a>(&self, variant: &'a Variant) -> Vec<&'a VariedSetting> {
        self.positions.iter().filter_map(|position| variant.settings.get(*position)).collect()
    }
}

pub(crate) struct Effect<'a> {
    pub(crate) factor: Factor,
    pub(crate) others: Vec<Factor>,
    /// A ranking for each combination of the other factors in which at least two variants can be ranked, and no unsettled one looks better.
    pub(crate) rankings: Vec<Ranking<'a>>,
    /// Whether every combination has one.
    pub(crate) is_complete: bool,
}

/// The effect of each factor on a metric, the largest first. Empty unless there are several factors.
pub(crate) fn effects<'a>(
    variants: &'a [Variant<'a>],
    ranked: &[&'a Variant<'a>],
    unsettled: &[&Variant],
    metric: Metric,
) -> Vec<Effect<'a>> {
    let factors = Factor::all(variants);
    let effect = |factor: &Factor| {
        let others = factors.iter().filter(|other| *other != factor).cloned().collect_vec();
        let combination = |variant: &Variant| others.iter().flat_map(|other| other.of(variant)).join(" ");
        let combinations = variants.iter().map(combination).unique().collect_vec();
        let ranking = |wanted: &String| {
            let rivals = ranked.iter().copied().filter(|variant| combination(variant) == *wanted).collect_vec();
            let mut unsettled = unsettled.iter().filter(|variant| combination(variant) == *wanted);
            let ranking = Ranking::of(&rivals, metric, Role::Main).filter(|_| rivals.len() > 1)?;
            (!unsettled.any(|variant| ranking.is_outdone_by(variant))).then_some(ranking)
        };
        let rankings = combinations.iter().filter_map(ranking).collect_vec();
        Effect { factor: factor.clone(), is_complete: rankings.len() == combinations.len(), rankings, others }
    };
    let effects = factors.iter().filter(|_| factors.len() > 1).map(effect);
    effects.sorted_by(|one, other| other.size().total_cmp(&one.size())).collect()
}

impl Effect<'_> {
    /// The mean logarithm of the ratio between the best and the worst value. A tie counts as no difference.
    fn size(&self) -> f64 {
        let spans = self.rankings.iter().filter_map(|ranking| {
            let [small, large] = by_size(ranking.leaders.first()?, ranking.beaten.last()?);
            Some((large.figure.value / small.figure.value).min(RATIO_MAX).ln())
        });
        spans.sum::<f64>() / self.rankings.len().max(1) as f64
    }
}
