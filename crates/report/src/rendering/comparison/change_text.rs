//! The change of one metric, as tables and sentences show it.

use ticketcd_base::settings::metric::{Clock, Metric, Unit};

use super::{ChangeOutcome, Comparison, MetricChange};
use crate::deciding::estimate::REPETITIONS_MIN;
use crate::measuring::figure::Figure;
use crate::numbers::{count, milliseconds, tenths};

/// The figures of the baseline and the candidate.
pub(super) fn figures(metric: &MetricChange) -> [String; 2] {
    let figure = |value: f64, is_lower_bound| Figure::exact(value, metric.unit).at_least_if(is_lower_bound).in_cell();
    [figure(metric.baseline, metric.baseline_is_lower_bound), figure(metric.candidate, metric.candidate_is_lower_bound)]
}

pub(super) fn difference(metric: &MetricChange) -> String {
    let difference = change_of(metric, metric.change, false);
    match (metric.baseline_is_lower_bound, metric.candidate_is_lower_bound) {
        (false, false) => difference,
        (false, true) => format!("≥{difference}"),
        (true, false) => format!("≤{difference}"),
        (true, true) => "unknown".to_owned(),
    }
}

/// The confidence interval of a change. One without width would claim a certainty that the runs do not give.
pub(super) fn interval(metric: &MetricChange, comparison: &Comparison) -> String {
    let runs = comparison.baseline.len().min(comparison.candidate.len());
    if let Some(needed) = metric.runs_needed {
        return format!("needs {needed} {}", if comparison.pairs.is_some() { "pairs" } else { "runs" });
    }
    if metric.baseline_is_lower_bound && metric.candidate_is_lower_bound {
        return "-".to_owned();
    }
    let (higher, lower) = if metric.more_is_better { ("better", "worse") } else { ("worse", "better") };
    let ends = |is_precise| [metric.low, metric.high].map(|end| change_of(metric, end, is_precise));
    match [false, true].map(ends).into_iter().find(|[low, high]| low != high) {
        Some([low, _]) if metric.candidate_is_lower_bound => format!("{low} or {higher}"),
        Some([_, high]) if metric.baseline_is_lower_bound => format!("{high} or {lower}"),
        Some([low, high]) => format!("{low} to {high}"),
        None if runs < REPETITIONS_MIN && metric.outcome == ChangeOutcome::Inconclusive => format!("needs {REPETITIONS_MIN} runs"),
        None if runs == 1 => "a single run".to_owned(),
        None => "no spread".to_owned(),
    }
}

/// A change of this metric. An outage or a count that the baseline did not have grows by an amount, because no percentage of zero describes it.
fn change_of(metric: &MetricChange, change: f64, is_precise: bool) -> String {
    if metric.unit == Unit::Milliseconds && metric.baseline == 0.0 && change > 0.0 {
        return format!("+{}", milliseconds(change));
    }
    if metric.unit == Unit::Count && metric.baseline == 0.0 && change > 0.0 {
        return format!("+{}", count(change.ceil() as u64));
    }
    format_change(change, metric.unit, is_precise)
}

/// A change: `+3.4%`, `-12%`, `+1,730%`, `0%`. A share changes by percentage points: `+12 pp`.
pub(super) fn format_change(share: f64, unit: Unit, is_precise: bool) -> String {
    let size = (share * 100.0).abs();
    let sign = if share < 0.0 { "-" } else { "+" };
    let unit = if unit == Unit::Share { " pp" } else { "%" };
    match size {
        _ if size < 0.05 => format!("0{unit}"),
        _ if size < 9.95 || is_precise => format!("{sign}{}{unit}", tenths(size)),
        _ => format!("{sign}{}{unit}", count(size.round() as u64)),
    }
}

/// Why a figure is only a lower bound, and how to measure it exactly.
pub(super) fn explain_lower_bound(metric: &MetricChange) -> &'static str {
    match metric.of() {
        Some(Metric::Outage(_) | Metric::LeaderOutage) => {
            "Some outages are only lower bounds (≥), because they had not ended when the load did. To compare them exactly, raise \
             load.duration."
        }
        Some(Metric::Capacity) => "A capacity is only a lower bound (≥), because the search did not reach the cluster's limit.",
        Some(Metric::Latency { clock: Clock::Response, .. }) => {
            "Some latencies are only lower bounds (≥), because operations timed out or were shed. To compare them exactly, raise \
             load.timeout or add clients (load.buyers)."
        }
        _ => "A figure marked ≥ is only a lower bound: its true value may be higher.",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_have_a_sign_and_as_many_digits_as_they_need() {
        let shown = [0.0, 0.034, -0.12, 17.3, -0.0001].map(|share| format_change(share, Unit::PerSecond, false));
        assert_eq!(shown, ["0%", "+3.4%", "-12%", "+1,730%", "0%"]);
    }
}
