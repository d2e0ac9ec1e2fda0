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

const MOST_PAIRS: f64 = 0.75;

/// Judges a metric that the gate must show to be acceptable.
pub(super) fn judge_main(change: &MetricChange, threshold: f64) -> (GateOutcome, GateReason) {
    let worsening = change.worsening(change.change);
    let at_worst = change.worsening(change.low).max(change.worsening(change.high));
    // No rate can fall by 100%, so ruling that out shows nothing.
    let rules_out_twice = at_worst < 2.0 * threshold && (!change.more_is_better || 2.0 * threshold < 1.0);
    match change.runs_needed {
        Some(pairs) => (Undecided, GateReason::RunsNeeded(pairs)),
        None if change.regressed_by(threshold) => (Failed, GateReason::Regressed),
        None if change.outcome == ChangeOutcome::Regressed && worsening > 1.5 * threshold => (Failed, GateReason::LikelyRegressed),
        None if change.may_be_worse() => (Undecided, GateReason::LowerBound),
        None if at_worst <= threshold => (Passed, GateReason::Within),
        None if rules_out_twice && worsening < 0.5 * threshold => (Passed, GateReason::LikelyWithin),
        None => (Undecided, GateReason::TooNoisy),
    }
}

/// The same for any other metric, unless its whole interval is beyond the threshold. On a noisy machine, no number of pairs would show that
/// a p99 is acceptable, so it has to look clearly bad to hold the candidate back. That must not depend on the interval, which one more
/// stall would widen.
pub(super) fn judge_other(change: &MetricChange, share_of_pairs_beyond: f64, threshold: f64) -> (Option<GateOutcome>, GateReason) {
    let worsening = change.worsening(change.change);
    match change.runs_needed {
        // Under faults, some latencies usually include timeouts on both sides. That alone must not block every candidate.
        _ if change.may_be_worse() && !change.may_be_better() => (Some(Undecided), GateReason::LowerBound),
        _ if worsening <= threshold => (Some(Passed), GateReason::Within),
        Some(pairs) => (Some(Undecided), GateReason::RunsNeeded(pairs)),
        None if worsening > 2.0 * threshold || share_of_pairs_beyond >= MOST_PAIRS => (Some(Undecided), GateReason::Unconfirmed),
        None => (None, GateReason::Unconfirmed),
    }
}

impl Gate {
    /// Whether another pair could still change the decision. A gate that has passed goes on while any metric looks too bad.
    pub fn wants_more_pairs(&self) -> bool {
        let is_lasting = |check: &GateCheck| {
            // Further elections can even out who talked to the leader.
            let is_of_run =
                matches!(check.subject, GateSubject::Candidate | GateSubject::Baseline) && check.reason != GateReason::OtherLeader;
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
