//! Keeps the result of a long run small. This comes last, so the verdict and the objectives have seen everything.

use itertools::Itertools as _;

use crate::deciding::result::{Omitted, RunResult};
use crate::measuring::fault_kinds;
use crate::numbers::LONG_SECONDS;

/// More faults than this are summarised by kind, and a long run lists only this many.
pub(crate) const FAULTS_MAX: usize = 100;
/// The periods of leadership, and the outages of members, that a long run lists.
const PERIODS_MAX: usize = 500;

/// How many of the first faults have figures of their own.
pub(crate) fn listed_faults(load_seconds: f64, faults: usize) -> usize {
    if load_seconds > LONG_SECONDS { faults.min(FAULTS_MAX) } else { faults }
}

pub(crate) fn condense(mut result: RunResult) -> RunResult {
    if result.faults.len() > FAULTS_MAX {
        result.fault_kinds = fault_kinds::summarize(&result.faults);
    }
    if result.load.seconds <= LONG_SECONDS {
        return result;
    }
    result.member_outages.sort_by(|one, other| one.from_seconds.total_cmp(&other.from_seconds));
    result.omitted = Omitted {
        faults: cut(&mut result.faults, FAULTS_MAX),
        leadership: cut(&mut result.leadership, PERIODS_MAX),
        member_outages: cut(&mut result.member_outages, PERIODS_MAX),
    };
    result.member_outages.sort_by(|one, other| one.member.cmp(&other.member));
    let each = result.interval_seconds();
    for stock in &mut result.stock {
        // The last second of each interval stands for it, and the first disagreement about the revenue must not vanish.
        let intervals = stock.seconds.chunk_by(|one, next| one.second / each == next.second / each);
        let kept = intervals.flat_map(|seconds| seconds.iter().find(|second| second.residual_cents != 0).into_iter().chain(seconds.last()));
        stock.seconds = kept.dedup().cloned().collect();
    }
    result
}

/// Returns how many entries were removed.
fn cut<T>(list: &mut Vec<T>, length: usize) -> u64 {
    let removed = list.len().saturating_sub(length);
    list.truncate(length);
    removed as u64
}
