//! How much runs of one plan differ: of each metric the median, and an interval for it.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::metric::{Metric, Unit};

/// How sure an interval is, where there are enough runs.
const CONFIDENCE: f64 = 0.95;

/// A metric over several runs of one plan.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct MetricSpread {
    /// `purchases_per_second`, `purchase.response.p99`, … as in objectives; of the whole counted load.
    pub metric: String,
    /// What it is counted in.
    pub unit: Unit,
    /// How many runs have it.
    pub runs: u64,
    /// The median of these runs.
    pub median: f64,
    /// Lower end of an interval for the median of all runs that could be made of this plan.
    pub low: f64,
    /// Upper end of it.
    pub high: f64,
    /// The probability with which such an interval holds that median, from 0 to 1: at least 0.95 from six runs on, 0 of one run.
    pub confidence: f64,
    /// Whether the figure of any run is a lower bound, so that the true median and interval may be higher.
    pub is_lower_bound: bool,
    /// Whether the figure of any run is an upper bound, so that they may be lower.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_upper_bound: bool,
}

/// The spread of every metric that any of these runs has, in the order in which metrics are listed.
pub fn spreads<'run>(
    runs: impl Iterator<Item = &'run BTreeMap<String, f64>> + Clone,
    is_lower_bound: impl Fn(&str) -> bool,
    is_upper_bound: impl Fn(&str) -> bool,
) -> Vec<MetricSpread> {
    let spread = |(metric, name): (Metric, String)| {
        let values: Vec<f64> = runs.clone().filter_map(|figures| figures.get(&name).copied()).collect();
        let runs = values.len() as u64;
        let Median { median, low, high, confidence } = Median::of(values)?;
        Some(MetricSpread {
            is_lower_bound: is_lower_bound(&name),
            is_upper_bound: is_upper_bound(&name),
            metric: name,
            unit: metric.unit(),
            runs,
            median,
            low,
            high,
            confidence,
        })
    };
    Metric::all().filter_map(spread).collect()
}

/// The median of some measurements, and an interval for the median of all that could be made.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Median {
    pub median: f64,
    /// Lower end of the interval.
    pub low: f64,
    /// Upper end of it.
    pub high: f64,
    /// As in [`MetricSpread::confidence`].
    pub confidence: f64,
}

impl Median {
    /// Of these measurements, in any order; `None` when there are none.
    pub fn of(mut values: Vec<f64>) -> Option<Self> {
        values.sort_by(f64::total_cmp);
        let (low, high, confidence) = interval(&values)?;
        // Of an even number, the mean of the two in the middle.
        let (lower, upper) = (values.get((values.len() - 1) / 2)?, values.get(values.len() / 2)?);
        Some(Self { median: f64::midpoint(*lower, *upper), low, high, confidence })
    }
}

/// An interval for the median that assumes nothing about how runs are distributed: each run lies on either side of the true median like
/// a coin, so that the k-th smallest and the k-th largest value have it between them unless fewer than k lie on one side. The narrowest
/// interval of at least [`CONFIDENCE`], or with fewer than six runs all of them, with the confidence that they give.
fn interval(ascending: &[f64]) -> Option<(f64, f64, f64)> {
    let runs = ascending.len();
    let mut best = None;
    // The chance that exactly k of the runs lie below the median, and that at most k do.
    let (mut exactly, mut at_most) = (0.5_f64.powi(i32::try_from(runs).ok()?), 0.0);
    for below in 0..runs.div_ceil(2) {
        at_most += exactly;
        let confidence = (1.0 - 2.0 * at_most).max(0.0);
        if below > 0 && confidence < CONFIDENCE {
            break;
        }
        best = Some((*ascending.get(below)?, *ascending.get(runs - 1 - below)?, confidence));
        exactly *= (runs - below) as f64 / (below + 1) as f64;
    }
    best
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(values: &[f64]) -> Option<MetricSpread> {
        let runs: Vec<BTreeMap<String, f64>> =
            values.iter().map(|value| BTreeMap::from([("operations_per_second".to_owned(), *value)])).collect();
        spreads(runs.iter(), |_| false, |_| false).pop()
    }

    #[test]
    fn the_interval_of_few_runs_is_all_of_them_with_the_confidence_that_they_give() {
        let spread = of(&[30.0, 10.0, 20.0]).unwrap();
        assert_eq!((spread.median, spread.low, spread.high, spread.confidence, spread.runs), (20.0, 10.0, 30.0, 0.75, 3));
        let spread = of(&[4.0, 1.0]).unwrap();
        assert_eq!((spread.median, spread.confidence), (2.5, 0.5));
        let alone = of(&[7.0]).unwrap();
        assert_eq!((alone.median, alone.low, alone.high, alone.confidence), (7.0, 7.0, 7.0, 0.0));
        assert_eq!(of(&[]), None);
    }

    #[test]
    fn many_runs_have_a_narrower_interval_of_the_stated_confidence() {
        let six = of(&[1.0, 2.0, 3.0, 4.0, 5.0, 6.0]).unwrap();
        assert_eq!((six.low, six.high, six.confidence), (1.0, 6.0, 1.0 - 2.0 / 64.0));
        // From tables of the sign test: of 20 runs, the 6th smallest and the 6th largest.
        let values: Vec<f64> = (1..=20).map(f64::from).collect();
        let twenty = of(&values).unwrap();
        assert_eq!((twenty.median, twenty.low, twenty.high), (10.5, 6.0, 15.0));
        assert!((twenty.confidence - 0.958_6).abs() < 1e-4, "{twenty:?}");
    }
}
