//! Finds out which of the load's operations a member has committed to its database, because its size includes only those.
//!
//! etcd does not report how often it commits (`--backend-batch-interval`). The evidence of a commit is a change in the size of the file
//! or, while free pages are being reused, in the size that is in use.

use ticketcd_base::settings::footprint::Space;
use ticketcd_client::etcd::quota::COMMIT_INTERVAL_MAX;
use ticketcd_history::event::MemberStatus;
use ticketcd_history::{Nanos, Revision, nanos};

/// A member's state when its latest commit was noticed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Commit {
    at: Nanos,
    sizes: (i64, i64),
    revision: Revision,
    /// The operations that had ended. The last of them may have missed the commit, which the brake's safety factor allows for.
    pub(super) operations: u64,
}

impl Commit {
    pub(super) fn new(status: &MemberStatus, at: Nanos, operations: u64) -> Self {
        Self { at, sizes: (status.database_bytes, status.database_in_use_bytes), revision: status.revision, operations }
    }

    /// Takes in a later status, and returns how many of the operations that have `ended` are not waiting for a commit.
    pub(super) fn observe(&mut self, status: &MemberStatus, at: Nanos, ended: u64, space: &Space) -> u64 {
        let now = Self::new(status, at, ended);
        if now.sizes != self.sizes || at.saturating_sub(self.at) > nanos(COMMIT_INTERVAL_MAX) {
            *self = now;
        }
        // Operations that write nothing, such as orders after a sell-out, cause no commit and must not wait for one.
        let written_max = status.revision.abs_diff(self.revision) as f64 * space.operation_bytes_max as f64;
        let waiting_max = (written_max / space.bytes.per_operation.max(1.0)).ceil() as u64;
        self.operations.max(ended.saturating_sub(waiting_max))
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_base::settings::footprint::Amount;

    use super::*;

    /// How many of 50 operations count as committed if a member has this state after some seconds. All three figures began at 100.
    fn committed(seconds: u64, revision: Revision, database_bytes: i64, in_use_bytes: i64) -> u64 {
        let status = |revision, database_bytes, in_use| MemberStatus {
            revision,
            database_bytes,
            database_in_use_bytes: in_use,
            ..MemberStatus::default()
        };
        let space = Space { bytes: Amount::growing(0.0, 10.0), operation_bytes_max: 20, ..Space::NONE };
        Commit::new(&status(100, 100, 100), 0, 0).observe(
            &status(revision, database_bytes, in_use_bytes),
            seconds * 1_000_000_000,
            50,
            &space,
        )
    }

    #[test]
    fn writes_count_only_once_a_size_has_changed() {
        assert_eq!([committed(9, 150, 100, 100), committed(1, 150, 600, 100), committed(1, 150, 100, 90)], [0, 50, 50]);
    }

    #[test]
    fn a_load_that_changes_no_size_is_not_held_back_for_ever() {
        assert_eq!([committed(1, 100, 100, 100), committed(1, 101, 100, 100), committed(100, 150, 100, 100)], [50, 48, 50]);
    }
}
