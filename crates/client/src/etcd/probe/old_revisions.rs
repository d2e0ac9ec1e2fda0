//! The probe of old revisions, whose responses the check `reads` compares with the log.
//!
//! A member rebuilds its key index when it starts or installs a snapshot. An index that has lost the past still has the right newest
//! revision, and `HashKV` hashes the database, so the audit would notice nothing.

use std::iter::successors;

use ticketcd_history::Revision;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::api_error::ApiError;
use ticketcd_history::request::{Range, Request};

use super::{Probed, Session, failure};
use crate::etcd::CallError;
use crate::etcd::collector::range_of;

/// A response counts every key, however few it returns.
const KEYS_MAX: i64 = 200;

/// The checks remember about twice as many revisions.
const DISTANCE_MAX: Revision = 16_384;

impl Session<'_> {
    /// Reads all keys at some revisions, from the newest back to `compacted`.
    pub(super) async fn old_revisions(&mut self, compacted: Revision) -> Probed {
        let at = |revision| Request::Range(Range { revision, limit: KEYS_MAX, keys_only: true, ..range_of("") });
        let newest = self.call("Range", at(0)).await?.revision;
        for revision in old_revisions(newest, compacted) {
            let outcome = self.recorded.call(Purpose::Settle, &[], at(revision)).await;
            // The member may have compacted by itself. The check `compaction` decides whether it was right to reject the read.
            if outcome.api_error() == Some(ApiError::Compacted) {
                break;
            }
            CallError::response(outcome).map_err(|error| failure("Range at an old revision", error))?;
        }
        Ok(())
    }
}

/// Revisions at growing distances, and the oldest one that a compaction has left.
fn old_revisions(newest: Revision, compacted: Revision) -> impl Iterator<Item = Revision> {
    let oldest = compacted.max(newest - DISTANCE_MAX).max(1);
    let by_distance = successors(Some(1), |distance| Some(distance * 4)).map(move |distance| newest - distance);
    by_distance.take_while(move |revision| *revision > oldest).chain((oldest < newest).then_some(oldest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reads_go_back_to_the_compaction_and_stay_within_what_the_checks_remember() {
        let revisions = |newest, compacted| Vec::from_iter(old_revisions(newest, compacted));
        assert_eq!(revisions(100, 70), [99, 96, 84, 70]);
        assert_eq!(revisions(5, 0), [4, 1]);
        assert_eq!(revisions(70, 70), [] as [Revision; 0]);
        assert_eq!(revisions(100_000, 0).last(), Some(&83_616));
    }
}
