//! How a gate judges a metric if its runs came in pairs, and when it needs no more of them.
//!
//! The intervals hold however often they are looked at, so the gate may stop as soon as one of them allows a decision. If the whole
//! interval is on one side of the threshold, that decides. A noisy machine would need hours to narrow it so far. So the gate also passes if
//! the change is below half the threshold and the interval rules out twice the threshold. Likewise, it fails if the change is beyond one
//! and a half times the threshold and the interval rules out no change.

#[cfg(test)]
mod tests;

use super::gate::GateOutcome::{Failed, Passed, Undecided};
use super::{ChangeOutcome, Gate, GateCheck, GateOutcome, GateReason, GateSubject, MetricChange};

/// Judges a metric that the gate must show to be acceptable.
pub(super) fn judge_main(change: &MetricChange, threshold: f64) -> (GateOutcome, GateReason) {
    let worsening = change.worsening(change.change);
    let at_worst = change.worsening(change.low).max(change.worsening(change.high));
    match change.runs_needed {
        Some(pairs) => (Undecided, GateReason::RunsNeeded(pairs)),
        None if change.regressed_by(threshold) => (Failed, GateReason::Regressed),
        None if change.outcome == ChangeOutcome::Regressed && worsening > 1.5 * threshold => (Failed, GateReason::LikelyRegressed),
        None if change.may_be_worse() => (Undecided, GateReason::LowerBound),
        None if at_worst <= threshold => (Passed, GateReason::Within),
        None if at_worst < 2.0 * threshold && worsening < 0.5 * threshold => (Passed, GateReason::LikelyWithin),
        None => (Undecided, GateReason::TooNoisy),
    }
}

/// The same for any other metric. On a noisy machine, no number of pairs would show that a p99 is acceptable, so such a metric holds the
/// candidate back only if it certainly became worse.
pub(super) fn judge_other(change: &MetricChange, threshold: f64) -> (Option<GateOutcome>, GateReason) {
    if change.worsening(change.change) <= threshold {
        return (Some(Passed), GateReason::Within);
    }
    ((change.outcome == ChangeOutcome::Regressed).then_some(Undecided), GateReason::Unconfirmed)
}

impl Gate {
    /// Whether another pair could still change the decision. A gate that has passed goes on while any metric looks too bad.
    pub fn wants_more_pairs(&self) -> bool {
        let is_lasting = |check: &GateCheck| {
            let is_of_run = matches!(check.subject, GateSubject::Candidate | GateSubject::Baseline);
            let is_unmeasured = matches!(
                check.reason,
                GateReason::Staged | GateReason::NotInCandidate | GateReason::NotInBaseline | GateReason::NotCompared
            );
            check.outcome == Some(Undecided) && (is_of_run || is_unmeasured)
        };
        match self.outcome {
            Failed => false,
            Undecided => !self.checks.iter().any(is_lasting),
            Passed => self.checks.iter().any(|check| check.reason == GateReason::Unconfirmed),
        }
    }
}
