//! Leases, and the locks that a buyer takes under its lease.

use std::time::{Duration, Instant};

use ticketcd_base::settings::units::Span;
use ticketcd_client::etcd::errors::{self, Cause};
use ticketcd_client::etcd::{CallError, RecordingClient};
use ticketcd_history::annotation::{OrderOutcome, Purpose, RejectionCause};
use ticketcd_history::call::CallOutcome;
use ticketcd_history::request::{Compare, Relation, Request, Response, ResponseBody};
use ticketcd_history::{Blob, Revision};
use tokio_util::sync::CancellationToken;

use super::refusal::rejected;
use crate::shop::{created, delete, get};

/// A lease from its owner's view: etcd counts its time from when it handles the request, which is later than when the owner
/// sent it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Lease {
    pub(super) id: i64,
    /// The time to live that etcd granted. It can be longer than requested.
    pub(super) ttl: Duration,
    renewed: Instant,
}

impl Lease {
    /// Requests a lease with at least this time to live.
    pub(super) async fn grant(caller: &mut RecordingClient, ttl: Duration) -> Result<Self, OrderOutcome> {
        let renewed = Instant::now();
        let request = Request::LeaseGrant { id: 0, ttl: Span(ttl).lease_seconds() };
        match CallError::response(caller.call(Purpose::Purchase, &[], request).await).map(|response| response.body) {
            Ok(ResponseBody::Lease { id, ttl: ttl @ 0.. }) => Ok(Self { id, ttl: Duration::from_secs(ttl as u64), renewed }),
            Ok(_) => Err(rejected(RejectionCause::NoLock, "the response to a lease request has no lease")),
            Err(error) => Err(rejected(RejectionCause::NoLock, format!("no lease was granted: {error}"))),
        }
    }

    /// Renews it. Returns whether it may still exist: it has expired when the member reports so, or when no response came for its
    /// whole time to live.
    async fn keep_alive(&mut self, caller: &mut RecordingClient) -> bool {
        let asked = Instant::now();
        match caller.call(Purpose::Purchase, &[], Request::LeaseKeepAlive { id: self.id }).await {
            CallOutcome::Ok(Response { body: ResponseBody::Lease { ttl, .. }, .. }) if ttl > 0 => {
                self.renewed = asked;
                true
            }
            CallOutcome::Ok(_) => false,
            CallOutcome::Refused { code, message } if errors::cause(&code, &message) == Some(Cause::LeaseNotFound) => false,
            CallOutcome::Refused { .. } | CallOutcome::Unknown { .. } => self.renewed.elapsed() < self.ttl,
        }
    }
}

/// Revokes a lease, if there is one, with every key attached to it. When the request gets no response, the lease expires by itself.
pub(super) async fn revoke(lease: Option<Lease>, caller: &mut RecordingClient) {
    if let Some(Lease { id, .. }) = lease {
        caller.call(Purpose::Purchase, &[], Request::LeaseRevoke { id }).await;
    }
}

/// A lock that was acquired. Only etcd knows whether it is still held.
pub(super) struct Held {
    key: Blob,
    /// A revision at which it existed.
    since: Revision,
}

impl Held {
    /// The fence: the key of the lock exists and was not created after the lock was acquired. Then it existed all the time, and
    /// no other buyer held the lock.
    pub(super) fn fence(&self) -> Vec<Compare> {
        let created = |revision, relation| Compare { relation, ..created(self.key.clone(), revision) };
        vec![created(0, Relation::Greater), created(self.since.saturating_add(1), Relation::Less)]
    }
}

/// A buyer's lease for its locks, and the worker that keeps it alive while the buyer waits for one.
pub(super) struct Session {
    lease: Option<Lease>,
    /// The time to live that is requested.
    ttl: Duration,
    renewer: RecordingClient,
}

impl Session {
    /// A session without a lease yet.
    pub(super) fn new(caller: &RecordingClient, ttl: Duration) -> Self {
        Self { lease: None, ttl, renewer: caller.fork() }
    }

    /// Waits for a lock of etcd for up to `wait`. Requests a lease when there is none or the last one has expired, and keeps it
    /// alive until the lock is acquired or the wait ends.
    ///
    /// # Errors
    /// The outcome of the order without the lock.
    pub(super) async fn lock(&mut self, caller: &mut RecordingClient, name: Blob, wait: Duration) -> Result<Held, OrderOutcome> {
        let mut lease = self.alive(caller).await?;
        let id = lease.id;
        let over = CancellationToken::new();
        let locking = async {
            let _ends = over.drop_guard_ref();
            caller.call_within(wait, Purpose::Purchase, &[], Request::Lock { name, lease: id }).await
        };
        let (outcome, ()) = tokio::join!(locking, keep(&mut lease, &mut self.renewer, &over));
        self.lease = Some(lease);
        let outcome = match outcome {
            CallOutcome::Ok(Response { revision, body: ResponseBody::Lock { key }, .. }) => return Ok(Held { key, since: revision }),
            CallOutcome::Ok(_) => rejected(RejectionCause::NoLock, "the response to a lock request has no key"),
            CallOutcome::Unknown { code, .. } if code == CallOutcome::TIMEOUT => OrderOutcome::Conflict,
            CallOutcome::Refused { code, message } | CallOutcome::Unknown { code, message } => {
                rejected(RejectionCause::NoLock, format!("the lock could not be acquired: {}", CallError { code, message }))
            }
        };
        // Otherwise the buyer stays in the queue and blocks everyone behind it. A request in flight fails without its lease.
        revoke(self.lease.take(), caller).await;
        Err(outcome)
    }

    /// The lease, renewed when more than a third of its time has passed.
    async fn alive(&self, caller: &mut RecordingClient) -> Result<Lease, OrderOutcome> {
        if let Some(mut lease) = self.lease
            && (lease.renewed.elapsed() <= lease.ttl / 3 || lease.keep_alive(caller).await)
        {
            return Ok(lease);
        }
        Lease::grant(caller, self.ttl).await
    }

    /// Unlocks by deleting the key, as etcd's own clients do. The order has its outcome by then: a key that stays blocks other
    /// buyers but changes nothing about the purchase.
    pub(super) async fn unlock(&mut self, caller: &mut RecordingClient, held: Held) {
        if !matches!(caller.call(Purpose::Purchase, &[], Request::Delete(delete(get(held.key)))).await, CallOutcome::Ok(_)) {
            // The key would stay for as long as the buyer keeps its lease alive.
            revoke(self.lease.take(), caller).await;
        }
    }

    /// Revokes the lease and closes the worker that renews it.
    pub(super) async fn end(self, caller: &mut RecordingClient) {
        revoke(self.lease, caller).await;
        self.renewer.close().await;
    }
}

/// Keeps a lease alive until `over`, or until it has expired.
async fn keep(lease: &mut Lease, renewer: &mut RecordingClient, over: &CancellationToken) {
    loop {
        // A minimum pause, also when no response comes.
        let rest = (lease.ttl / 3).saturating_sub(lease.renewed.elapsed()).max(lease.ttl / 10);
        // A call is never dropped in flight: its end would be missing in the record.
        if tokio::time::timeout(rest, over.cancelled()).await.is_ok() || !lease.keep_alive(renewer).await {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_history::request::CompareTarget;

    use super::*;

    #[test]
    fn the_fence_rejects_a_key_that_is_gone_or_newer() {
        let fence = Held { key: "lock:e1/6b5c".into(), since: 40 }.fence();
        let holds = |created: Revision| {
            fence.iter().all(|compare| match (&compare.target, compare.relation) {
                (CompareTarget::CreateRevision(than), Relation::Greater) => created > *than,
                (CompareTarget::CreateRevision(than), Relation::Less) => created < *than,
                _ => panic!("{compare:?}"),
            })
        };
        assert_eq!([0, 1, 40, 41].map(holds), [false, true, true, false]);
    }
}
