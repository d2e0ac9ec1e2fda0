//! What whole runs say about a metric, when each run gives one figure and every run counts alike.

use statrs::distribution::{ContinuousCDF as _, StudentsT};
use statrs::statistics::Statistics as _;
use ticketcd_base::settings::metric::{Metric, Unit};

use super::CONFIDENCE;
use crate::deciding::matrix::ranking::{REPETITIONS_MIN, repetitions_min};

/// The change from one figure to another as a share of the first; for shares the difference. Times are in microseconds.
pub(super) fn relative(metric: Metric, before: f64, after: f64) -> Option<f64> {
    match metric.unit() {
        Unit::Share => Some(after - before),
        // A baseline that never lost its leader has no outage, which counts as one millisecond.
        _ if matches!(metric, Metric::Outage(_) | Metric::LeaderOutage) => Some((after - before) / before.max(1e3)),
        // Often the baseline has none.
        Unit::Count => Some((after - before) / before.max(1.0)),
        Unit::Milliseconds | Unit::PerSecond | Unit::Bytes | Unit::Processors => (before > 0.0).then(|| after / before - 1.0),
    }
}

/// By how much the candidate is worse than the baseline; negative if it is better. Neither figure falls when a candidate run gets worse, or
/// when a bad one is added. A percentile of all runs together can, because a slower run has fewer operations and so weighs less.
#[derive(Clone, Copy)]
pub(super) struct Worsening {
    /// By the mean of each side's runs.
    pub(super) mean: f64,
    /// By the arithmetic mean, which a single slow run moves further than the geometric mean that latencies have above.
    pub(super) arithmetic_mean: f64,
    /// The part of it that would be certain if the candidate's runs agreed exactly, so that only the baseline were noisy. No interval
    /// confirms more than this.
    pub(super) beyond_noise: f64,
}

impl Worsening {
    pub(super) fn of(metric: Metric, [baseline, candidate]: [Vec<f64>; 2]) -> Option<Self> {
        // One stall can multiply the percentile of a run, and would decide an arithmetic mean alone.
        let is_geometric = matches!(metric, Metric::Latency { .. });
        let mean = |runs: &[f64]| if is_geometric { runs.iter().map(|run| run.max(1.0)).geometric_mean() } else { runs.mean() };
        let (before, after) = (mean(&baseline), mean(&candidate));
        let sign = if metric.is_more_better() { -1.0 } else { 1.0 };
        let is_spread_known = baseline.len() >= repetitions_min(metric).max(REPETITIONS_MIN);
        let has_logarithms = metric.unit() != Unit::Share && baseline.iter().all(|run| *run > 0.0);
        let freedom = (baseline.len() + candidate.len().max(REPETITIONS_MIN) - 2) as f64;
        let error = (variance(&baseline, has_logarithms) / baseline.len() as f64).sqrt();
        let margin = if is_spread_known { student(freedom, (1.0 - CONFIDENCE) / 2.0)? * error } else { 0.0 };
        let at_best = shifted(after, -sign * margin, has_logarithms);
        let worsening = |before, after| Some(sign * relative(metric, before, after)?);
        let arithmetic_mean = worsening(baseline.mean(), candidate.mean())?;
        Some(Self { mean: worsening(before, after)?, arithmetic_mean, beyond_noise: worsening(before, at_best)? })
    }
}

/// Student's t interval around the candidate's figure, from the spread of the runs on both sides. None with too few runs.
pub(super) fn plausible(figure: f64, of_runs: &[Vec<f64>; 2], tail: f64, is_ratio: bool) -> Option<[f64; 2]> {
    let runs = Some(of_runs.each_ref().map(Vec::len)).filter(|runs| runs.iter().all(|runs| *runs >= REPETITIONS_MIN))?;
    let has_logarithms = is_ratio && of_runs.iter().flatten().all(|value| *value > 0.0);
    let ([one, other], [of_one, of_other]) = (runs.map(|runs| runs as f64), of_runs.each_ref().map(|runs| variance(runs, has_logarithms)));
    let freedom = one + other - 2.0;
    let pooled = (of_one * (one - 1.0) + of_other * (other - 1.0)) / freedom;
    let mut margin = student(freedom, tail)? * (pooled * (1.0 / one + 1.0 / other)).sqrt();
    // Pooling lets many steady runs outvote a few noisy ones, which Welch's t does not. Between sides of one size the errors are equal.
    let [part, other_part] = [of_one / one, of_other / other];
    if runs[0] != runs[1] && part + other_part > 0.0 {
        let freedom = (part + other_part).powi(2) / (part.powi(2) / (one - 1.0) + other_part.powi(2) / (other - 1.0));
        margin = margin.max(student(freedom, tail)? * (part + other_part).sqrt());
    }
    Some([-margin, margin].map(|step| shifted(figure, step, has_logarithms)))
}

fn variance(runs: &[f64], of_logarithms: bool) -> f64 {
    runs.iter().map(|run| if of_logarithms { run.ln() } else { *run }).variance()
}

fn shifted(figure: f64, step: f64, is_logarithm: bool) -> f64 {
    if is_logarithm { figure * step.exp() } else { (figure + step).max(0.0) }
}

/// The value of Student's t that is exceeded with the probability `tail`.
fn student(freedom: f64, tail: f64) -> Option<f64> {
    Some(StudentsT::new(0.0, 1.0, freedom).ok()?.inverse_cdf(1.0 - tail))
}

#[cfg(test)]
mod tests {
    use itertools::Itertools as _;
    use rand::{RngExt as _, SeedableRng as _};
    use rand_chacha::ChaCha8Rng;

    use super::*;
    use crate::testing::noise;

    #[test]
    fn the_margin_of_three_runs_a_side_is_the_one_in_the_tables() {
        // Both sides have a variance of 1, and 97.5% of Student's t with four degrees of freedom lie below 2.776.
        let [low, high] = plausible(10.0, &[vec![1.0, 2.0, 3.0], vec![9.0, 10.0, 11.0]], 0.025, false).unwrap();
        let margin = 2.776 * (2.0_f64 / 3.0).sqrt();
        assert!((low - (10.0 - margin)).abs() < 0.001 && (high - (10.0 + margin)).abs() < 0.001, "{low} to {high}");
    }

    /// How many of 1,000 comparisons find a change in any of their metrics, if the candidate's are higher by `factor`.
    /// Each run has its own speed, each metric its own noise, and one run in twenty is much slower than the others.
    fn found_in_simulation(runs: usize, factor: f64, metrics: usize, tail: f64) -> usize {
        let mut random = ChaCha8Rng::seed_from_u64(7);
        let mut finds_a_change = || {
            let speeds = [1.0, factor].map(|factor| {
                (0..runs).map(|_| factor * noise(&mut random, 0.07) * if random.random_bool(0.05) { 1.4 } else { 1.0 }).collect_vec()
            });
            (0..metrics).any(|_| {
                let of_runs = speeds.each_ref().map(|speeds| speeds.iter().map(|speed| speed * noise(&mut random, 0.05)).collect_vec());
                let [before, after] = of_runs.each_ref().map(|runs| runs.iter().mean());
                let [low, high] = plausible(after, &of_runs, tail, true).unwrap();
                low > before || high < before
            })
        };
        (0..1_000).filter(|_| finds_a_change()).count()
    }

    #[test]
    fn at_most_one_in_twenty_comparisons_of_identical_plans_finds_a_change() {
        for runs in [3, 5, 10] {
            let found = found_in_simulation(runs, 1.0, 10, 0.05 / 10.0 / 2.0);
            assert!(found <= 50, "{found} of 1,000 with {runs} runs");
        }
    }

    #[test]
    fn three_runs_a_side_show_that_a_gated_metric_has_doubled() {
        let found = found_in_simulation(3, 2.0, 1, 0.04 / 2.0);
        assert!(found >= 950, "{found} of 1,000");
    }

    #[test]
    fn many_steady_runs_do_not_make_a_few_noisy_ones_look_different() {
        let mut random = ChaCha8Rng::seed_from_u64(7);
        let mut differs = || {
            let of_runs = [(10, 0.02), (3, 0.1)].map(|(runs, size)| (0..runs).map(|_| noise(&mut random, size)).collect_vec());
            let [before, after] = of_runs.each_ref().map(|runs| runs.iter().mean());
            let [low, high] = plausible(after, &of_runs, 0.025, true).unwrap();
            low > before || high < before
        };
        let found = (0..1_000).filter(|_| differs()).count();
        assert!(found <= 70, "{found} of 1,000");
    }
}
