//! Reproduces etcd#22376 with three requests. A transaction deletes a key and puts it again, a compaction at that revision wrongly drops
//! the new value, and the next read of the key crashes the member.

use std::time::{Duration, Instant};

use ticketcd_client::etcd::CollectorProgress;
use ticketcd_history::Revision;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::request::{Compact, Request, Txn, TxnOp, delete, put};

use super::{ApiWorker, ApiWorkload, is_response};

/// If the collectors take longer than this to catch up, the compaction is skipped.
const COLLECTORS_TIMEOUT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

impl ApiWorkload {
    /// Whether deletes are replaced by the reproduction of etcd#22376, which needs an open-ended delete and a compaction.
    pub(super) fn compacts_recreated_keys(&self) -> bool {
        self.settings.compact_recreated_keys && self.owns_key_space && self.may_compact
    }
}

impl ApiWorker {
    /// Deletes a key and puts it again in one transaction, compacts at that revision, and reads the key. This crashes a member that has
    /// the bug etcd#22376. Returns whether etcd responded.
    pub(super) async fn recreate_and_compact(&mut self) -> bool {
        // etcd rejects a put into a range that the same transaction deletes, but it overlooks this if the range is open-ended.
        let range = self.shared.keys.range_from_last_shared_key();
        let success = vec![TxnOp::Delete(delete(range.clone())), TxnOp::Put(put(range.key.clone(), self.values.next_unique()))];
        let revision = match self.send(Purpose::Delete, Request::Txn(Txn { success, ..Txn::default() })).await {
            CallOutcome::Ok(response) => response.revision,
            outcome => return is_response(&outcome),
        };
        let collectors = self.shared.collectors.clone();
        // The checks need every revision, so none may be compacted before all collectors have recorded it.
        if wait_for_collectors(&collectors, revision).await
            && let CallOutcome::Ok(_) = self.send(Purpose::Delete, Request::Compact(Compact { revision, physical: true })).await
        {
            collectors.note_compaction(revision);
        }
        is_response(&self.send(Purpose::Delete, Request::Range(range)).await)
    }
}

/// Waits until every collector (the watch that records a member's revisions) has reached `revision`. Returns false on timeout.
async fn wait_for_collectors(collectors: &CollectorProgress, revision: Revision) -> bool {
    let deadline = Instant::now() + COLLECTORS_TIMEOUT;
    while collectors.of_each().into_iter().any(|recorded| recorded < revision) {
        if Instant::now() >= deadline {
            return false;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    true
}
