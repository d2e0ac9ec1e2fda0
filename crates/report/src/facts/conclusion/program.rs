//! The conclusion of a run whose program has warnings.

use itertools::Itertools as _;
use ticketcd_judge::core::verdict::{AnomalyGroup, Verdict};
use ticketcd_judge::program::kinds;

use super::Conclusion;
use crate::deciding::result::RunResult;
use crate::facts::Facts;
use crate::numbers::list;

/// What the program did wrong, and whose fault that is. None without warnings.
pub(super) fn conclude(result: &RunResult) -> Option<Conclusion<'static>> {
    let program = result.program.as_ref().filter(|program| !program.warnings.is_empty())?;
    let mistakes = list(program.warnings.iter().map(mistake).unique(), "and");
    let is_from_restore = program.warnings.iter().all(|group| group.is(&kinds::WATCH_AHEAD));
    let blame = match program.etcd {
        Verdict::Pass if is_from_restore && !Facts::from(result).has_waived_violation() => {
            "etcd kept its guarantees; the cause is the restore."
        }
        Verdict::Pass if !Facts::from(result).has_waived_violation() => "etcd kept its guarantees, so the fix belongs in the program.",
        Verdict::Unknown => "The requests point to the program, but this run has too little evidence to rule out etcd.",
        Verdict::Pass | Verdict::Violation => "The requests point to the program, but the checks found a violation in this run too.",
    };
    Some(Conclusion { headline: format!("Your program {mistakes}."), blame: Some(blame.to_owned()), ..Conclusion::default() })
}

/// What a program with this kind of warning did.
fn mistake(group: &AnomalyGroup) -> &'static str {
    let mistakes = [
        (&kinds::LOST_UPDATE, "lost an update"),
        (&kinds::APPLIED_TWICE, "applied a write twice"),
        (&kinds::WATCH_GAP, "missed a watch event"),
        (&kinds::LIST_WATCH_GAP, "missed a watch event"),
        (&kinds::WATCH_AHEAD, "kept waiting for a revision from before the restore"),
        (&kinds::STALE_HOLDER, "wrote under a lock that it had lost"),
        (&kinds::WATCH_LOST, "never reopened a broken watch"),
        (&kinds::REGISTRATION_LOST, "never restored an expired key"),
        (&kinds::STALLED, "stopped working after a fault"),
        (&kinds::LEASE_LEAK, "let its leases pile up"),
    ];
    mistakes.into_iter().find(|(kind, _)| group.is(kind)).map_or("made an unsafe request", |(_, words)| words)
}
