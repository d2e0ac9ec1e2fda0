//! The entries of `[[known]]` that waive a known bug of etcd for good.

use ticketcd_base::settings::types::Known;
use ticketcd_judge::known_bugs::KnownBug;

/// Waives every check that may detect the bug, and any check if the bug has follow-on failures.
pub fn of_checks(bug: &KnownBug) -> Vec<Known> {
    let follow_on = bug.follow_on.map(|_| Known::ANY_CHECK);
    bug.checks.iter().map(|check| check.as_str()).chain(follow_on).map(|check| Known::forever(bug.name, check)).collect()
}

/// Only for what has its signature, so that no new bug is waived with it.
pub fn of_signature(bug: &KnownBug) -> Vec<Known> {
    of_checks(bug).into_iter().filter(|known| bug.kind.is_some() || known.check == Known::ANY_CHECK).collect()
}
