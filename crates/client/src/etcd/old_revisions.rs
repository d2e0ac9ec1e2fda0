//! Reads old revisions through every member, for the check `reads`.
//!
//! A member rebuilds its key index when it starts or installs a snapshot. An index that has lost the past still has the right newest
//! revision, and `HashKV` hashes the database, so the audit would notice nothing.

use std::iter::successors;
use std::time::Duration;

use ticketcd_history::Revision;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::request::{Range, Request};

use super::ask_all;
use super::client::Client;
use super::collector::range_of;
use super::recording_client::RecordingClient;
use crate::record::Sink;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// A response counts every key, however few it returns.
const KEYS_MAX: i64 = 200;

/// The checks remember about twice as many revisions.
const DISTANCE_MAX: Revision = 16_384;

/// Reads the key space at some revisions from `newest` back to `compacted`. `clients` are in the order of the members.
pub async fn read_old_revisions(clients: &[Client], newest: Revision, compacted: Revision, sink: &Sink) {
    let read_through = |member, _| {
        let mut caller = RecordingClient::new(clients.to_vec(), member, RESPONSE_TIMEOUT, sink.clone());
        async move {
            for revision in old_revisions(newest, compacted) {
                let range = Range { revision, limit: KEYS_MAX, keys_only: true, ..range_of("") };
                // The member may have compacted by itself. The checks decide whether it was right to reject the read.
                if !matches!(caller.call(Purpose::Settle, &[], Request::Range(range)).await, CallOutcome::Ok(_)) {
                    break;
                }
            }
            caller.close().await;
        }
    };
    ask_all(clients, read_through).await;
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
