//! By how much a candidate's runs are worse than the baseline's, in measures that one more bad run can never lower.

use statrs::statistics::Statistics as _;
use ticketcd_base::settings::metric::{Metric, Unit};

use super::measures::{Measure, relative};
use crate::deciding::estimate::{Noise, REPETITIONS_MIN, Role, shifted, student};

/// Latencies are recorded in microseconds, and a geometric mean cannot include a zero.
const LATENCY_MIN_MS: f64 = 1e-3;

/// It is negative if the candidate is better. An interval would not do, because a slow run widens it.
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
    pub(super) fn of(measure: &Measure) -> Option<Self> {
        let metric = measure.metric;
        let [baseline, candidate] = &measure.sides.figures;
        // One stall can multiply the percentile of a run, and would decide an arithmetic mean alone.
        let is_geometric = matches!(metric, Metric::Latency { .. });
        let mean = |runs: &[f64]| if is_geometric { runs.iter().map(|run| run.max(LATENCY_MIN_MS)).geometric_mean() } else { runs.mean() };
        let (before, after) = (mean(baseline), mean(candidate));
        let sign = if metric.is_more_better() { -1.0 } else { 1.0 };
        let is_spread_known = baseline.len() >= Noise::from(metric).runs_min;
        let has_logarithms = metric.unit() != Unit::Share && baseline.iter().all(|run| *run > 0.0);
        let variance = baseline.iter().map(|run| if has_logarithms { run.ln() } else { *run }).variance();
        let freedom = (baseline.len() + candidate.len().max(REPETITIONS_MIN) - 2) as f64;
        let margin = if is_spread_known { student(freedom, Role::Main.error())? * (variance / baseline.len() as f64).sqrt() } else { 0.0 };
        let at_best = shifted(after, -sign * margin, has_logarithms);
        let worsening = |before, after| Some(sign * relative(metric, before, after)?);
        let arithmetic_mean = worsening(baseline.mean(), candidate.mean())?;
        Some(Self { mean: worsening(before, after)?, arithmetic_mean, beyond_noise: worsening(before, at_best)? })
    }
}
