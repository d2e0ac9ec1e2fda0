//! The time that the charts of a run cover. They all share it, so that a moment has the same place in each of them.

use ticketcd_history::sources::Author;

use super::axis::Axis;
use super::chart::Intervals;
use crate::deciding::result::RunResult;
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
    pub(super) fn of_load(result: &RunResult) -> Self {
        let start = result.load.began_seconds;
        Self { start, end: start + result.load.seconds }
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
    pub(super) fn intervals(self, result: &RunResult) -> Intervals {
        let load = Self::of_load(result);
        Intervals { start: load.start, each: result.interval_seconds() as f64, end: Some(load.end), shared_axis: Some(self) }
    }

    /// How the axis differs from the measurement window, in sentences.
    pub(super) fn remarks(self, result: &RunResult) -> Vec<String> {
        let load = Self::of_load(result);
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

/// The last moment at which the timeline has something to show apart from sales, in seconds since the run began.
pub(super) fn last_incident(result: &RunResult) -> f64 {
    let load = TimeAxis::of_load(result);
    let omitted = &result.omitted;
    let is_incomplete = omitted.faults > 0 || omitted.leadership > 0 || omitted.member_outages > 0;
    let has_foreign_code = result.sources().author != Author::Ticketcd;
    // These can show something at any time.
    if is_incomplete || has_foreign_code || result.drift.is_some() || super::members::has_trouble(result) {
        return load.end;
    }
    let injected = result.faults.iter().filter(|fault| fault.start_seconds.is_some());
    let faults = injected.map(|fault| fault.end_seconds.unwrap_or(f64::MAX));
    let outages = result.member_outages.iter().map(|outage| outage.until_seconds);
    let leader_changes = result.leadership.iter().flat_map(|leader| [leader.from_seconds, leader.until_seconds]);
    let leader_changes = leader_changes.filter(|at| *at < result.load.seconds);
    let troubled = result.series.iter().filter(|second| second.failed + second.shed > 0);
    let failures = troubled.map(|second| (second.second + result.interval_seconds()) as f64);
    let write_outage = result.availability.as_ref().and_then(|availability| availability.whole.write_outage);
    let stall = write_outage.map(|outage| outage.start_seconds + outage.seconds);
    let groups = result.checks.iter().flat_map(|finding| &finding.anomalies);
    let anomalies = groups.filter_map(|group| group.first.at_seconds).map(|at| at - load.start);
    let last = faults.chain(outages).chain(leader_changes).chain(failures).chain(stall).chain(anomalies).fold(0.0, f64::max);
    load.start + last.min(result.load.seconds)
}

#[cfg(test)]
mod tests {
    use super::*;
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
        let whole = TimeAxis::of_load(&result);
        assert!(whole.remarks(&result).is_empty());
        assert_eq!(whole.ending_after(50.0), whole);
        let remark = "The charts end at 14.0 s. The load ran on until 62.0 s, with nothing left to sell.";
        assert_eq!(whole.ending_after(12.0).remarks(&result), [remark]);
    }

    #[test]
    fn late_faults_failures_and_violations_stay_on_the_axis() {
        let mut result = run_of_a_minute();
        result.faults.push(FaultResult { start_seconds: Some(20.0), end_seconds: Some(25.0), ..FaultResult::default() });
        assert_eq!(seconds(last_incident(&result)), "27.0 s");
        result.series.push(SecondResult { second: 40, failed: 1, ..SecondResult::default() });
        assert_eq!(seconds(last_incident(&result)), "43.0 s");
        result.checks.push(found_by_ledger("lost_order", "An order was lost."));
        result.checks[0].anomalies[0].first.at_seconds = Some(50.0);
        assert_eq!(seconds(last_incident(&result)), "50.0 s");
        result.faults[0].end_seconds = None;
        assert_eq!(seconds(last_incident(&result)), "62.0 s");
    }
}
