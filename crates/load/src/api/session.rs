//! A lease that a worker keeps alive for the whole load, as a service does with its registration.
//!
//! The other leases are renewed at random, so few of them outlive their TTL. Only one that does can show whether a new leader, or a member
//! that has restarted, knows that it was renewed and which keys it still has.

use std::time::{Duration, Instant};

use ticketcd_history::annotation::Purpose;
use ticketcd_history::api_error::ApiError;
use ticketcd_history::request::{Request, put};

use super::ApiWorker;

const TTL_SECONDS: i64 = 3;
/// etcd's Go client renews a lease after a third of its TTL.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(1);
/// After this percentage of renewals, a key is attached to the lease and then overwritten without it.
const DETACHING_PERCENT: u32 = 25;

#[derive(Clone, Copy)]
pub(super) struct Session {
    pub(super) lease: i64,
    renewed: Instant,
}

impl ApiWorker {
    /// Renews the worker's session if that is due, or begins one if it has none.
    pub(super) async fn maintain_session(&mut self) {
        let now = Instant::now();
        let Some(Session { lease, renewed }) = self.session else {
            self.session = self.grant_lease_with_keys(TTL_SECONDS).await.map(|lease| Session { lease, renewed: now });
            return;
        };
        if now - renewed < RENEWAL_INTERVAL {
            return;
        }
        let outcome = self.send(Purpose::Lease, Request::LeaseKeepAlive { id: lease }).await;
        if outcome.api_error() == Some(ApiError::LeaseNotFound) {
            self.session = None;
            return;
        }
        self.session = Some(Session { lease, renewed: now });
        if self.random().percent(DETACHING_PERCENT) {
            let key = self.random_key_of(lease);
            self.attach(key.clone(), lease).await;
            let detached = put(key, self.values.next_unique());
            self.send(Purpose::Lease, Request::Put(detached)).await;
        }
    }
}
