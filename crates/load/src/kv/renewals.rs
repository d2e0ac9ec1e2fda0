//! Keeps leases alive in the background. Like etcd's Go client, it renews each lease after a third of its TTL.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::panic::resume_unwind;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use rustc_hash::FxHashSet;
use ticketcd_client::etcd::RecordingClient;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::api_error::ApiError;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::request::Request;
use ticketcd_history::{Nanos, nanos};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{sleep, sleep_until};
use tokio_util::sync::CancellationToken;

use super::leases::Lease;
use crate::worker::{call_etcd, record_operation_end};

const RENEWALS_PER_TTL: u32 = 3;
/// The most renewals in flight. More clients are added only while renewals are due and every client is busy.
const CLIENTS_MAX: usize = 256;
/// The pause after a failed renewal. A member that is down refuses at once, and retries without a pause would flood the history.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// How far the end of the run has got. Ending many leases takes long, and the others must stay alive meanwhile.
#[derive(Default)]
pub(super) struct Shutdown {
    /// Renewals after the load are not timed.
    pub(super) is_load_over: AtomicBool,
    /// The leases that need no further renewal.
    pub(super) revoked: Mutex<FxHashSet<i64>>,
    /// Ends all renewals.
    pub(super) done: CancellationToken,
}

/// The next renewal of a lease. Renewals are ordered by when they are due.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Renewal {
    due: Nanos,
    id: i64,
    interval: Nanos,
}

impl Renewal {
    pub(super) fn first_of(lease: Lease) -> Self {
        let interval = nanos(lease.ttl / RENEWALS_PER_TTL);
        Self { due: lease.requested_at.saturating_add(interval), id: lease.id, interval }
    }

    /// Sends and records the keep-alive. Returns the client, and the next renewal unless the lease has ended.
    async fn send(self, mut client: RecordingClient, shutdown: Arc<Shutdown>) -> (RecordingClient, Option<Self>) {
        if shutdown.revoked.lock().contains(&self.id) {
            return (client, None);
        }
        let purpose = if shutdown.is_load_over.load(Ordering::Relaxed) { Purpose::Settle } else { Purpose::Renew };
        let sent = client.sink().now();
        let outcome = call_etcd(&mut client, purpose, Request::LeaseKeepAlive { id: self.id }).await;
        let is_renewed = matches!(outcome, CallOutcome::Ok(_));
        if purpose == Purpose::Renew {
            record_operation_end(&client, purpose, self.due, sent, is_renewed).await;
        }
        let due = if is_renewed {
            Some(sent.saturating_add(self.interval))
        } else if outcome.api_error() == Some(ApiError::LeaseNotFound) {
            None
        } else {
            client.rotate();
            sleep(RETRY_PAUSE).await;
            Some(client.sink().now())
        };
        (client, due.map(|due| Self { due, ..self }))
    }
}

/// Renews the leases that arrive through `added` until the shutdown is done. The requests are spread over all `members`, by forks of `client`.
pub(super) async fn keep_alive(
    mut client: RecordingClient,
    members: usize,
    mut added: mpsc::UnboundedReceiver<Renewal>,
    shutdown: Arc<Shutdown>,
) {
    let clock = client.sink().clock();
    let mut new_client = || {
        client.rotate();
        client.fork()
    };
    let mut idle: VecDeque<RecordingClient> = (0..members).map(|_| new_client()).collect();
    let mut busy: JoinSet<(RecordingClient, Option<Renewal>)> = JoinSet::new();
    let mut schedule: BinaryHeap<Reverse<Renewal>> = BinaryHeap::new();
    loop {
        while busy.len() < CLIENTS_MAX
            && let Some(Reverse(renewal)) = schedule.peek().copied().filter(|next| next.0.due <= clock.now())
        {
            schedule.pop();
            busy.spawn(renewal.send(idle.pop_front().unwrap_or_else(&mut new_client), Arc::clone(&shutdown)));
        }
        let next_due = schedule.peek().map(|next| next.0.due).filter(|_| busy.len() < CLIENTS_MAX);
        tokio::select! {
            () = shutdown.done.cancelled() => break,
            Some(renewal) = added.recv() => schedule.push(Reverse(renewal)),
            Some(done) = busy.join_next() => {
                let (client, next) = done.unwrap_or_else(|error| resume_unwind(error.into_panic()));
                idle.push_back(client);
                schedule.extend(next.map(Reverse));
            }
            () = sleep_until(clock.instant(next_due.unwrap_or(0)).into()), if next_due.is_some() => {}
        }
    }
    idle.extend(busy.join_all().await.into_iter().map(|(client, _)| client));
    for client in idle {
        client.close().await;
    }
}
