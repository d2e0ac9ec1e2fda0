//! The time that the charts of a run cover. They all share it, so that a moment has the same place in each of them.

use super::axis::Axis;
use super::chart::Intervals;
use crate::facts::timeline::Series;
use crate::numbers::seconds;

/// How long the axis goes on after the last event of a sale, as a share of the time until that event.
const TAIL_SHARE: f64 = 0.2;

/// The axis ends early only if the sale would otherwise fill less than this share of it.
const FILLED_SHARE_MIN: f64 = 0.8;

/// Both ends are in seconds since the run began.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct TimeAxis {
    pub(super) start: f64,
    pub(super) end: f64,
}

impl TimeAxis {
    /// The measurement window.
    pub(super) fn of_load(series: &Series<'_>) -> Self {
        Self { start: series.from_seconds, end: series.from_seconds + series.seconds }
    }

    /// Ends soon after the last event. A short sale at the beginning of a long load would otherwise be a vertical line.
    pub(super) fn ending_after(self, last_event: f64) -> Self {
        let length = (last_event - self.start) * (1.0 + TAIL_SHARE);
        let is_worthwhile = length > 0.0 && length < FILLED_SHARE_MIN * (self.end - self.start);
        if is_worthwhile { Self { end: self.start + length, ..self } } else { self }
    }

    pub(super) fn axis(self) -> Axis {
        Axis::precise_seconds(self.start, self.end)
    }

    /// The intervals of the measurement window, drawn on this axis.
    pub(super) fn intervals(self, series: &Series<'_>) -> Intervals {
        let load = Self::of_load(series);
        Intervals { start: load.start, each: series.interval_seconds as f64, end: Some(load.end), shared_axis: Some(self) }
    }

    /// How the axis differs from the measurement window, in sentences.
    pub(super) fn remarks(self, series: &Series<'_>) -> Vec<String> {
        let load = Self::of_load(series);
        // A difference that the rounded times don't show needs no explanation.
        let is_before = |one: f64, other: f64| one < other && seconds(one) != seconds(other);
        let mut remarks = Vec::new();
        if is_before(self.start, load.start) {
            remarks.push(format!("The warm-up lasted until {}, and only its sales are drawn.", seconds(load.start)));
        }
        if is_before(self.end, load.end) {
            let (drawn, whole) = (seconds(self.end), seconds(load.end));
            remarks.push(format!("The charts end at {drawn}. The load ran on until {whole}, with nothing left to sell."));
        }
        remarks
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::deciding::result::RunResult;
    use crate::facts::Facts;
    use crate::measuring::series::SecondResult;
    use crate::measuring::statistics::LoadResult;
    use crate::measuring::windows::FaultResult;
    use crate::testing::found_by_ledger;

    fn run_of_a_minute() -> RunResult {
        RunResult { load: LoadResult { began_seconds: 2.0, seconds: 60.0, ..LoadResult::default() }, ..RunResult::default() }
    }

    #[test]
    fn an_axis_that_ends_early_says_so() {
        let result = run_of_a_minute();
        let series = Facts::from(&result).series();
        let whole = TimeAxis::of_load(&series);
        assert!(whole.remarks(&series).is_empty());
        assert_eq!(whole.ending_after(50.0), whole);
        let remark = "The charts end at 14.0 s. The load ran on until 62.0 s, with nothing left to sell.";
        assert_eq!(whole.ending_after(12.0).remarks(&series), [remark]);
    }

    #[test]
    fn late_faults_failures_and_violations_stay_on_the_axis() {
        let mut result = run_of_a_minute();
        result.faults.push(FaultResult { start_seconds: Some(20.0), end_seconds: Some(25.0), ..FaultResult::default() });
        assert_eq!(seconds(Facts::from(&result).last_incident()), "27.0 s");
        result.series.push(SecondResult { second: 40, failed: 1, ..SecondResult::default() });
        assert_eq!(seconds(Facts::from(&result).last_incident()), "43.0 s");
        result.checks.push(found_by_ledger("lost_order", "An order was lost."));
        result.checks[0].anomalies[0].first.at_seconds = Some(50.0);
        assert_eq!(seconds(Facts::from(&result).last_incident()), "50.0 s");
        result.faults[0].end_seconds = None;
        assert_eq!(seconds(Facts::from(&result).last_incident()), "62.0 s");
    }
}
