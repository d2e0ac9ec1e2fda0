//! The state of a member for a user who may not request its status. etcd 3.4.42 to 3.4.45, 3.5.28 to 3.5.31 and 3.6.0 to 3.6.11 show it
//! to the role `root` only, but every member serves the same facts to anybody: on its page of variables, its metrics, and in the header
//! of each response.

use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use ticketcd_history::event::MemberStatus;
use ticketcd_history::request::Response;

use super::client_error::ClientError;
use super::endpoint::{Endpoint, Security};
use super::metrics;
use super::raft_state::RaftState;

/// How long the size of a database counts as known: its page is large.
pub(super) const SIZE_AGE_MAX: Duration = Duration::from_secs(1);

/// What is kept between two requests.
#[derive(Debug, Default)]
pub(super) struct PublicStatus {
    /// Whether the member has refused to show its status.
    pub(super) is_needed: AtomicBool,
    size: Mutex<Option<(Instant, [i64; 2])>>,
}

impl PublicStatus {
    /// The status, as far as everybody sees it; `None` when the member does not respond, or serves these pages elsewhere.
    pub(super) async fn read(
        &self,
        endpoint: &Endpoint,
        security: &Security,
        any_read: impl Future<Output = Result<Response, ClientError>>,
    ) -> Option<MemberStatus> {
        let (raft, response, [database_bytes, in_use_bytes]) =
            tokio::join!(RaftState::read(endpoint, security), any_read, self.database_bytes(endpoint, security));
        let (raft, response) = (raft?, response.ok()?);
        Some(MemberStatus {
            member_id: response.member_id,
            leader_id: raft.leader_id,
            raft_term: raft.term,
            leader_term: raft.term,
            applied_index: raft.applied_index,
            revision: response.revision,
            database_bytes,
            database_in_use_bytes: in_use_bytes,
            is_learner: false,
            // Alarms are in the status alone; a write reports that of a full database.
            errors: Box::default(),
            versions: None,
        })
    }

    /// The size of the database, and the part of it that is in use.
    async fn database_bytes(&self, endpoint: &Endpoint, security: &Security) -> [i64; 2] {
        if let Some((_, bytes)) = self.size.lock().filter(|(read, _)| read.elapsed() < SIZE_AGE_MAX) {
            return bytes;
        }
        let metrics = metrics::read(endpoint, security).await;
        let bytes = metrics.map(|metrics| [metrics.database_bytes, metrics.database_in_use_bytes]);
        let bytes = bytes.map(|bytes| bytes.map(|bytes| i64::try_from(bytes).unwrap_or_default()));
        let mut size = self.size.lock();
        // A database that seemed empty after a failed request would be a false figure.
        let bytes = bytes.or(size.map(|(_, earlier)| earlier)).unwrap_or_default();
        *size = Some((Instant::now(), bytes));
        bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_failed_request_keeps_the_last_size() {
        let long_ago = Instant::now().checked_sub(SIZE_AGE_MAX * 2).unwrap();
        let status = PublicStatus { size: Mutex::new(Some((long_ago, [900, 800]))), ..PublicStatus::default() };
        let nowhere = Endpoint::Unix("/nonexistent/client:1".into());
        assert_eq!(status.database_bytes(&nowhere, &Security::default()).await, [900, 800]);
    }
}
