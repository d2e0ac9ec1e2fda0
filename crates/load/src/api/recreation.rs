//! The three requests of etcd#22376: a transaction deletes a key and puts it again, a compaction at that revision drops the new value, and
//! the next read of the key ends the member.

use std::time::{Duration, Instant};

use ticketcd_client::etcd::CollectorProgress;
use ticketcd_history::Revision;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::request::{Compact, Request, Txn, TxnOp};
use ticketcd_shop::shop::{delete, put};

use super::{ApiWorker, ApiWorkload, is_response};

/// How long to wait for the collectors before a compaction is skipped, and how often to ask them.
const COLLECTORS_TIMEOUT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

impl ApiWorkload {
    pub(super) fn recreates_keys(&self) -> bool {
        self.settings.compact_recreated_keys && self.surroundings.owns_key_space && self.surroundings.compacts
    }
}

impl ApiWorker {
    pub(super) async fn recreate_and_compact(&mut self) -> bool {
        // etcd rejects a put within a deleted range, unless the range is open-ended.
        let range = self.shared.keys.tail();
        let success = vec![TxnOp::Delete(delete(range.clone())), TxnOp::Put(put(range.key.clone(), self.values.fresh()))];
        let revision = match self.call(Purpose::Delete, Request::Txn(Txn { success, ..Txn::default() })).await {
            CallOutcome::Ok(response) => response.revision,
            outcome => return is_response(&outcome),
        };
        let progress = self.shared.surroundings.progress.clone();
        // A revision that a collector has yet to store is evidence.
        if await_collectors(&progress, revision).await
            && let CallOutcome::Ok(_) = self.call(Purpose::Delete, Request::Compact(Compact { revision, physical: true })).await
        {
            progress.note_compaction(revision);
        }
        is_response(&self.call(Purpose::Delete, Request::Range(range)).await)
    }
}

/// Returns whether every collector stored the revision in time.
async fn await_collectors(progress: &CollectorProgress, revision: Revision) -> bool {
    let deadline = Instant::now() + COLLECTORS_TIMEOUT;
    while progress.of_each().into_iter().any(|stored| stored < revision) {
        if Instant::now() >= deadline {
            return false;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    true
}
