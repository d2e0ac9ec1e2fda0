//! A run shows that it is alive by renewing a lease whose id follows from its prefix.
//!
//! No key is attached to the lease, so neither its expiry nor its return changes anything that the checks look at. If a fault lets it
//! expire, the run grants it again. Tested by `a_running_run_is_left_alone_even_after_it_has_lost_its_lease`.

use std::time::Duration;

use ticketcd_base::printable;
use ticketcd_base::terminal::note;
use ticketcd_client::etcd::errors::{Cause, is_refusal};
use ticketcd_client::etcd::{CallError, Client};
use ticketcd_client::record::LeaseTag;
use ticketcd_history::request::{Request, ResponseBody};
use ticketcd_model::Keyspace;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

use super::{DatasetError, PAUSE, Seeder, Target};

/// A clean-up after `kill -9` has to wait this long, and a run may be cut off from the cluster for this long.
const TTL_SECONDS: i64 = 10;
const RENEWAL_INTERVAL: Duration = Duration::from_millis(500);
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the lease must stay away, so that a run has had time to grant it again.
const ABSENCE_MIN: Duration = Duration::from_secs(3);
/// A new leader renews all leases, so a single renewal need not be the run's.
const RENEWALS_MIN: u32 = 2;

/// Renews the lease of a prefix until it is stopped or dropped.
pub(super) struct Heartbeat {
    id: i64,
    clients: Vec<Client>,
    renewing: AbortOnDropHandle<()>,
}

impl Heartbeat {
    /// Returns once the lease exists.
    pub(super) async fn start(keys: &Keyspace, target: &Target) -> Result<Self, DatasetError> {
        let id = lease_of(keys);
        let deadline = Instant::now() + target.retry_timeout;
        for client in target.clients.iter().cycle() {
            match renew(client, id, target.timeout).await {
                Ok(()) => break,
                Err(error) if is_refusal(&error.code) || Instant::now() >= deadline => {
                    return Err(DatasetError::Unreachable { what: "grant the run's lease", message: error.to_string() });
                }
                Err(_) => sleep(PAUSE).await,
            }
        }
        let clients = target.clients.clone();
        let renewing = AbortOnDropHandle::new(tokio::spawn(keep_renewing(clients.clone(), id)));
        Ok(Self { id, clients, renewing })
    }

    /// Revokes the lease through whichever member responds first. If none does, the lease expires.
    pub(super) async fn stop(self) {
        let Self { id, clients, renewing } = self;
        renewing.abort();
        // The task was aborted, so an error is expected.
        let _ = renewing.await;
        let revoke = |client: Client| async move { CallError::response(client.call(&Request::LeaseRevoke { id }, RENEWAL_TIMEOUT).await) };
        let mut revocations: JoinSet<_> = clients.into_iter().map(revoke).collect();
        while let Some(revoked) = revocations.join_next().await {
            if matches!(revoked, Ok(Ok(_))) {
                return;
            }
        }
    }
}

async fn keep_renewing(clients: Vec<Client>, id: i64) {
    for client in clients.iter().cycle() {
        while renew(client, id, RENEWAL_TIMEOUT).await.is_ok() {
            sleep(RENEWAL_INTERVAL).await;
        }
        sleep(PAUSE).await;
    }
}

/// Renews the lease, or grants it if it does not exist.
async fn renew(client: &Client, id: i64, timeout: Duration) -> Result<(), CallError> {
    match CallError::response(client.call(&Request::LeaseKeepAlive { id }, timeout).await) {
        Ok(response) if matches!(response.body, ResponseBody::Lease { ttl: 1.., .. }) => Ok(()),
        Err(error) if error.cause() != Some(Cause::LeaseNotFound) => Err(error),
        _ => CallError::response(client.call(&Request::LeaseGrant { id, ttl: TTL_SECONDS }, timeout).await).map(drop),
    }
}

/// Whether a run is renewing the lease of the prefix. The lease of a killed run exists for a while, so this watches the lease until it is
/// renewed or has expired.
pub(super) async fn is_alive(seeder: &mut Seeder, keys: &Keyspace) -> Result<bool, DatasetError> {
    note(format_args!("Waiting to see whether the run under {} is still going on …", printable::cell(keys.prefix())));
    let mut renewals = 0;
    // Unless it is renewed, the lease expires by then.
    let mut latest_expiry = None;
    let mut absent_since = None;
    while !seeder.stop.is_cancelled() {
        let asked = Instant::now();
        match time_left(seeder, lease_of(keys)).await? {
            None if absent_since.get_or_insert(asked).elapsed() >= ABSENCE_MIN => return Ok(false),
            None => {}
            Some(left) => {
                absent_since = None;
                // etcd rounds the time down to whole seconds.
                let expiry = Instant::now() + left + Duration::from_secs(1);
                if asked + left > *latest_expiry.get_or_insert(expiry) {
                    renewals += 1;
                    latest_expiry = Some(expiry);
                }
                if renewals >= RENEWALS_MIN {
                    return Ok(true);
                }
            }
        }
        sleep(PAUSE).await;
    }
    Err(DatasetError::Interrupted { done: 0, total: 0 })
}

/// `None` if the lease does not exist, or has less than a second left.
async fn time_left(seeder: &mut Seeder, id: i64) -> Result<Option<Duration>, DatasetError> {
    let is_gone = |error: &CallError| error.cause() == Some(Cause::LeaseNotFound);
    let response = seeder.request_unless("look up the run's lease", &Request::LeaseTimeToLive { id, keys: false }, is_gone).await?;
    Ok(match response.map(|response| response.body) {
        // Only a broken store reports more, and the sum with an instant could overflow.
        Some(ResponseBody::LeaseTimeToLive { ttl: ttl @ 1.., .. }) => Some(Duration::from_secs(ttl.min(u32::MAX.into()).unsigned_abs())),
        _ => None,
    })
}

fn lease_of(keys: &Keyspace) -> i64 {
    LeaseTag::of_prefix(keys.prefix().as_bytes()).heartbeat_lease()
}
