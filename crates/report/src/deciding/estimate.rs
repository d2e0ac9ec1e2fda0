//! Whether one side's runs lie above another's, and by how much. Matrices, comparisons and gates all ask here.
//!
//! Each run gives one figure, because the seconds of a run are far more alike than two runs are. Figures are compared by their
//! logarithms if they can be, because a slow machine multiplies a time instead of adding to it.

use itertools::Itertools as _;
use statrs::distribution::{ContinuousCDF as _, StudentsT};
use statrs::statistics::Statistics as _;
use ticketcd_base::settings::metric::{Metric, Statistic, Timed, Unit};

/// From this many runs of a side on, their spread is known.
pub(crate) const REPETITIONS_MIN: usize = 3;

/// The same for outages and failed requests, which depend on a random election timeout: of three runs a side, all of one side are above
/// all of the other once in ten comparisons; of six, once in 462.
const OUTAGE_REPETITIONS_MIN: usize = 6;

/// Single runs of one plan differ by as much as this, on a machine that does nothing else.
pub(crate) const SPREAD_OF_RUNS: f64 = 0.2;

/// The same for a figure that one election or one stall can decide.
pub(crate) const SPREAD_OF_STALLS: f64 = 0.5;

/// Fewer than [`OUTAGE_REPETITIONS_MIN`] runs can agree so closely by chance that a tiny difference would look certain.
const SMALLEST_OF_FEW_RUNS: f64 = 0.05;

/// The precision of the sequential test's normal prior on the change, measured in standard deviations of a pair. This value makes the
/// interval narrowest for the 10 to 30 pairs that fit into a CI job.
const PRIOR_PRECISION: f64 = 1.0;

/// Runs that each side needs for a change of a metric to be conclusive.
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

/// What a figure is asked for, which decides how sure its interval must be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// The user or the plan chose it, before anyone saw the figures.
    Main,
    /// It is one of about ten others, of which one easily differs by chance.
    Other,
    /// It only helps to explain a change. No gate stops for it, so it is looked at once, even in pairs.
    Clue,
}

impl Role {
    /// The chance that its interval misses the true change.
    pub(crate) fn error(self) -> f64 {
        if self == Self::Other { 0.005 } else { 0.05 }
    }
}

/// What is known about a figure's noise before any run.
#[derive(Clone, Copy)]
pub(crate) struct Noise {
    /// Whether the figure is a share, which changes by percentage points.
    pub(crate) is_share: bool,
    /// The runs from which on their spread is known.
    pub(crate) runs_min: usize,
    /// By how much one or two runs may differ by chance.
    pub(crate) spread: f64,
}

impl From<Metric> for Noise {
    fn from(metric: Metric) -> Self {
        let runs_min = repetitions_min(metric).max(REPETITIONS_MIN);
        let is_tail = matches!(metric, Metric::Latency { statistic, .. } if !matches!(statistic, Statistic::P50 | Statistic::Mean));
        let spread = if is_tail || runs_min == OUTAGE_REPETITIONS_MIN { SPREAD_OF_STALLS } else { SPREAD_OF_RUNS };
        Self { is_share: metric.unit() == Unit::Share, runs_min, spread }
    }
}

/// The figure of each run on two sides.
#[derive(Clone, Debug)]
pub(crate) struct Sides {
    pub(crate) figures: [Vec<f64>; 2],
    /// Whether the figures at the same position come from a pair of a gate.
    pub(crate) are_pairs: bool,
}

impl Sides {
    /// Each figure comes with the number of its run's pair, if a gate made the run. Half a pair is left out.
    pub(crate) fn new([one, other]: [Vec<(Option<u32>, f64)>; 2]) -> Self {
        if one.iter().chain(&other).any(|(pair, _)| pair.is_none()) {
            return Self { figures: [one, other].map(|side| side.into_iter().map(|(_, figure)| figure).collect()), are_pairs: false };
        }
        let with_partner = |(pair, figure): &(Option<u32>, f64)| Some((*figure, other.iter().find(|(same, _)| same == pair)?.1));
        let pairs: (Vec<f64>, Vec<f64>) = one.iter().filter_map(with_partner).unzip();
        Self { figures: pairs.into(), are_pairs: true }
    }

    /// The runs of the side that has fewer.
    pub(crate) fn runs(&self) -> usize {
        self.figures[0].len().min(self.figures[1].len())
    }
}

/// How the second side's figure stands to the first side's.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Estimate {
    /// The mean of the first side. It is the geometric mean, unless the figure is a share or a run has none of it.
    pub(crate) before: f64,
    /// The same for the second side.
    pub(crate) after: f64,
    /// The least and the most that `after` may truly be, if `before` is taken as given. They include the noise of both sides.
    pub(crate) plausible: [f64; 2],
    /// Whether the runs tell the sides apart.
    pub(crate) is_apart: bool,
    /// The runs that each side needs for a confidence interval, if it has fewer. Until then, `plausible` is only the range of the runs.
    pub(crate) runs_needed: Option<usize>,
}

impl Estimate {
    /// None if a side has no figure.
    pub(crate) fn of(sides: &Sides, noise: Noise, role: Role) -> Option<Self> {
        let runs = Some(sides.runs()).filter(|runs| *runs > 0)?;
        let has_logarithms = !noise.is_share && sides.figures.iter().flatten().all(|figure| *figure > 0.0);
        let scaled = |figure: &f64| if has_logarithms { figure.ln() } else { *figure };
        let [one, other] = sides.figures.each_ref().map(|figures| figures.iter().map(scaled).collect_vec());
        let [before, after] = sides.figures.each_ref().map(|figures| mean(figures, has_logarithms));
        let (margin, runs_needed) = if sides.are_pairs {
            let differences = one.iter().zip(&other).map(|(one, other)| other - one).collect_vec();
            (paired_margin(&differences, role), pairs_min(role))
        } else {
            (independent_margin(&one, &other, role.error()), noise.runs_min)
        };
        let Some(margin) = margin.filter(|_| runs >= runs_needed) else {
            let (lowest, highest) = (|side: &[f64]| side.min(), |side: &[f64]| side.max());
            let steps = [lowest(&other) - highest(&one), highest(&other) - lowest(&one)];
            let plausible = steps.map(|step| shifted(before, step, has_logarithms));
            // A gate can add pairs, so it never needs to guess.
            let is_apart = !sides.are_pairs && have_a_gap(sides, noise);
            return Some(Self { before, after, plausible, is_apart, runs_needed: Some(runs_needed) });
        };
        let plausible = [-margin, margin].map(|step| shifted(after, step, has_logarithms));
        let is_tiny = runs < OUTAGE_REPETITIONS_MIN && before.max(after) <= before.min(after) * (1.0 + SMALLEST_OF_FEW_RUNS);
        let is_apart = !is_tiny && (plausible[0] > before || plausible[1] < before);
        Some(Self { before, after, plausible, is_apart, runs_needed: None })
    }
}

/// Runs that agree exactly keep their figure, without the rounding of a logarithm.
fn mean(figures: &[f64], is_geometric: bool) -> f64 {
    figures.iter().copied().all_equal_value().unwrap_or_else(|_| if is_geometric { figures.geometric_mean() } else { figures.mean() })
}

/// Whether the ranges of a few runs are further apart than chance usually puts them.
fn have_a_gap(sides: &Sides, noise: Noise) -> bool {
    let gap = if sides.runs() < REPETITIONS_MIN { noise.spread } else { SPREAD_OF_RUNS };
    let is_below = |low: &[f64], high: &[f64]| high.min() > if noise.is_share { low.max() + gap } else { low.max() * (1.0 + gap) };
    let [one, other] = &sides.figures;
    is_below(one, other) || is_below(other, one)
}

/// Half the width of Student's t interval for the difference between two means.
fn independent_margin(one: &[f64], other: &[f64], error: f64) -> Option<f64> {
    let [runs, other_runs] = [one, other].map(|side| side.len() as f64);
    let [variance, other_variance] = [one, other].map(|side| side.variance());
    let freedom = runs + other_runs - 2.0;
    let pooled = (variance * (runs - 1.0) + other_variance * (other_runs - 1.0)) / freedom;
    let margin = student(freedom, error)? * (pooled * (1.0 / runs + 1.0 / other_runs)).sqrt();
    // Pooling lets steady runs vouch for noisy ones, which Welch's t does not.
    let [part, other_part] = [variance / runs, other_variance / other_runs];
    if part + other_part > 0.0 {
        let freedom = (part + other_part).powi(2) / (part.powi(2) / (runs - 1.0) + other_part.powi(2) / (other_runs - 1.0));
        return Some(margin.max(student(freedom, error)? * (part + other_part).sqrt()));
    }
    Some(margin)
}

/// Half the width of the interval for the mean of the differences within pairs. Whatever slowed both runs of a pair is not in them.
fn paired_margin(differences: &[f64], role: Role) -> Option<f64> {
    let pairs = differences.len() as f64;
    let errors = if role == Role::Clue { student(pairs - 1.0, role.error()) } else { sequential(pairs, role.error()) };
    Some(errors? * (differences.variance() / pairs).sqrt())
}

/// The fewest pairs that give an interval.
pub(crate) fn pairs_min(role: Role) -> usize {
    /// More than any role needs.
    const ENOUGH: usize = 20;
    (REPETITIONS_MIN..ENOUGH).find(|pairs| role == Role::Clue || sequential(*pairs as f64, role.error()).is_some()).unwrap_or(ENOUGH)
}

/// What takes the place of Student's t if the interval is looked at after every pair: the chance that it *ever* misses the true mean is
/// at most `error`. None while there are too few pairs.
///
/// This is the Gaussian-mixture confidence sequence of Wang and Ramdas, "Anytime-valid t-tests and confidence sequences for Gaussian means
/// with unknown variance" (arXiv:2310.03722). With n pairs, x = t² / (n - 1) and q = `prior_weight`, their test martingale is
/// √q · ((1 + x) / (1 + qx))^(n/2). A mean is ruled out when that reaches 1 / `error`, which is solved for t here.
fn sequential(pairs: f64, error: f64) -> Option<f64> {
    let prior_weight = PRIOR_PRECISION / (PRIOR_PRECISION + pairs);
    let ratio = (error * error * prior_weight).powf(1.0 / pairs);
    (ratio > prior_weight).then(|| ((pairs - 1.0) * (1.0 - ratio) / (ratio - prior_weight)).sqrt())
}

/// The value of Student's t that is exceeded, in either direction, with the probability `error`.
pub(super) fn student(freedom: f64, error: f64) -> Option<f64> {
    Some(StudentsT::new(0.0, 1.0, freedom).ok()?.inverse_cdf(1.0 - error / 2.0))
}

pub(super) fn shifted(figure: f64, step: f64, is_logarithm: bool) -> f64 {
    if is_logarithm { figure * step.exp() } else { (figure + step).max(0.0) }
}

#[cfg(test)]
mod tests {
    use rand::{RngExt as _, SeedableRng as _};
    use rand_chacha::ChaCha8Rng;

    use super::*;
    use crate::testing::noise;

    fn of_rates(figures: [Vec<f64>; 2], are_pairs: bool, role: Role) -> Estimate {
        Estimate::of(&Sides { figures, are_pairs }, Metric::PurchasesPerSecond.into(), role).unwrap()
    }

    #[test]
    fn the_margin_of_three_runs_a_side_is_the_one_in_the_tables() {
        // Both sides have a variance of 1, and 97.5% of Student's t with four degrees of freedom lie below 2.776.
        let margin = independent_margin(&[1.0, 2.0, 3.0], &[9.0, 10.0, 11.0], 0.05).unwrap();
        assert!((margin - 2.776 * (2.0_f64 / 3.0).sqrt()).abs() < 0.001, "{margin}");
    }

    #[test]
    fn the_sequential_interval_ends_where_the_martingale_reaches_its_bound() {
        let differences: [f64; 8] = [0.3, 0.1, 0.25, 0.4, -0.05, 0.2, 0.15, 0.35];
        let edge = differences.mean() - paired_margin(&differences, Role::Main).unwrap();
        // The paper states it in the sum and the sum of squares.
        let sum: f64 = differences.iter().map(|difference| difference - edge).sum();
        let squares: f64 = differences.iter().map(|difference| (difference - edge).powi(2)).sum();
        let weight = 8.0 + PRIOR_PRECISION;
        let martingale = (PRIOR_PRECISION / weight).sqrt() * (weight * squares / (weight * squares - sum * sum)).powi(4);
        assert!((martingale - 20.0).abs() < 1e-9, "{martingale}");
        assert_eq!([Role::Main, Role::Other, Role::Clue].map(pairs_min), [5, 7, 3]);
    }

    #[test]
    fn looking_after_every_pair_does_not_add_false_alarms() {
        let mut random = ChaCha8Rng::seed_from_u64(7);
        let mut alarms = |role| {
            let ever_differs = |_: &usize| {
                let figures = [(); 2].map(|()| (0..40).map(|_| noise(&mut random, 0.2)).collect_vec());
                (1..=40).any(|pairs| of_rates(figures.each_ref().map(|side| side[..pairs].to_vec()), true, role).is_apart)
            };
            (0..500).filter(ever_differs).count()
        };
        let [sequential, repeated_t_test] = [Role::Main, Role::Clue].map(&mut alarms);
        assert!(sequential <= 25 && repeated_t_test > 100, "{sequential} and {repeated_t_test} of 500");
    }

    #[test]
    fn pairs_cancel_what_slows_both_of_their_runs() {
        let machine = [100.0, 45.0, 80.0, 30.0, 95.0, 50.0];
        let slower = machine.iter().zip([0.79, 0.8, 0.81].repeat(2)).map(|(rate, factor)| rate * factor).collect_vec();
        let is_apart = |are_pairs| of_rates([machine.to_vec(), slower.clone()], are_pairs, Role::Main).is_apart;
        assert_eq!([true, false].map(is_apart), [true, false]);
    }

    #[test]
    fn figures_are_paired_by_their_numbers() {
        let sides = Sides::new([vec![(Some(1), 1.0), (Some(2), 2.0), (Some(3), 3.0)], vec![(Some(2), 20.0), (Some(1), 10.0)]]);
        assert!(sides.are_pairs);
        assert_eq!(sides.figures, [[1.0, 2.0], [10.0, 20.0]]);
    }

    #[test]
    fn three_runs_that_happen_to_lie_above_three_others_are_no_change() {
        assert!(!of_rates([vec![100.0, 104.0, 108.0], vec![110.0, 115.0, 120.0]], false, Role::Other).is_apart);
    }

    /// How many of 1,000 comparisons find a change in any of their metrics, if the candidate's are higher by `factor`.
    /// Each run has its own speed, each metric its own noise, and one run in twenty is much slower than the others.
    fn found_in_simulation(runs: usize, factor: f64, metrics: usize, role: Role) -> usize {
        let mut random = ChaCha8Rng::seed_from_u64(7);
        let mut finds_a_change = || {
            let speeds = [1.0, factor].map(|factor| {
                (0..runs).map(|_| factor * noise(&mut random, 0.07) * if random.random_bool(0.05) { 1.4 } else { 1.0 }).collect_vec()
            });
            (0..metrics).any(|_| {
                let figures = speeds.each_ref().map(|speeds| speeds.iter().map(|speed| speed * noise(&mut random, 0.05)).collect_vec());
                of_rates(figures, false, role).is_apart
            })
        };
        (0..1_000).filter(|_| finds_a_change()).count()
    }

    #[test]
    fn at_most_one_in_twenty_comparisons_of_identical_plans_finds_a_change_in_ten_further_metrics() {
        for runs in [3, 5, 10] {
            let found = found_in_simulation(runs, 1.0, 10, Role::Other);
            assert!(found <= 50, "{found} of 1,000 with {runs} runs");
        }
    }

    #[test]
    fn three_runs_a_side_show_that_a_main_metric_has_doubled() {
        let found = found_in_simulation(3, 2.0, 1, Role::Main);
        assert!(found >= 950, "{found} of 1,000");
    }

    #[test]
    fn many_steady_runs_do_not_make_a_few_noisy_ones_look_different() {
        let mut random = ChaCha8Rng::seed_from_u64(7);
        let mut differs = || {
            let figures = [(10, 0.02), (3, 0.1)].map(|(runs, size)| (0..runs).map(|_| noise(&mut random, size)).collect_vec());
            of_rates(figures, false, Role::Main).is_apart
        };
        let found = (0..1_000).filter(|_| differs()).count();
        assert!(found <= 70, "{found} of 1,000");
    }
}
