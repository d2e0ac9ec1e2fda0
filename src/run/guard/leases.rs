//! Limits how many leases the load leaves behind per second, so that other clients' leases still expire on time.
//!
//! The leader revokes expired leases in the order of their deadlines, at most 1,000 a second, and every member commits its database for
//! each one. On a slow disk that is far fewer, so the limit starts from a measurement. During the run, a lease of the guard's own shows
//! whether expiry is late.
//!
//! Tested by `neighbour::a_load_of_expiring_leases_is_slowed_down_and_says_so` in `tests/cluster`.

use std::sync::Arc;
use std::time::Duration;

use ticketcd_base::terminal::{Screen, note};
use ticketcd_client::etcd::{CallError, Client};
use ticketcd_client::record::Sink;
use ticketcd_history::request::{Request, ResponseBody};
use ticketcd_load::Pace;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::Guard;

/// The highest limit, in leases per second. It leaves most of the leader's 1,000 revocations a second to other clients.
pub(super) const RATE_MAX: f64 = 300.0;
/// The limit while expiry is late.
const RATE_MIN: f64 = 5.0;
/// The share of the measured revocations per second that the load may use.
const MEASURED_SHARE: f64 = 0.25;
/// The measurement revokes this many leases at once, as the leader does, in each of its rounds.
const REVOCATIONS_IN_FLIGHT: usize = 16;
const MEASURED_ROUNDS: usize = 3;
const MEASURED_TTL_SECONDS: i64 = 10;

/// How much the limit recovers with each lease that expires on time.
const RECOVERY_FACTOR: f64 = 1.2;
const POLL_INTERVAL: Duration = Duration::from_millis(200);
const TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct Limiter {
    guard: Arc<Guard>,
    clients: Vec<Client>,
    sink: Sink,
    /// The limit that the measurement allows.
    rate_max: f64,
}

impl Limiter {
    /// Measures how fast the cluster revokes leases, and sets the first limit.
    pub(super) async fn measure(guard: Arc<Guard>, clients: Vec<Client>, sink: Sink) -> Self {
        let mut limiter = Self { guard, clients, sink, rate_max: RATE_MAX };
        // The fastest round counts, because a single pause of this machine says nothing about the cluster.
        let mut fastest = 0.0_f64;
        for _ in 0..MEASURED_ROUNDS {
            let ids: Vec<i64> = (0..REVOCATIONS_IN_FLIGHT).map(|_| limiter.new_id()).collect();
            limiter.send_all(&ids, |id| Request::LeaseGrant { id, ttl: MEASURED_TTL_SECONDS }).await;
            let began = Instant::now();
            let revoked = limiter.send_all(&ids, |id| Request::LeaseRevoke { id }).await;
            fastest = fastest.max(revoked as f64 / began.elapsed().as_secs_f64());
        }
        limiter.rate_max = (fastest * MEASURED_SHARE).clamp(RATE_MIN, RATE_MAX).round();
        limiter.guard.lease_limit.get_or_init(|| limiter.rate_max as u32);
        limiter.set_limit(limiter.rate_max);
        limiter
    }

    /// Lets one short lease after another expire, and slows the load down whenever one is late. It never returns.
    pub(super) async fn watch(self) {
        let (mut rate, mut has_said_so) = (self.rate_max, false);
        for client in self.clients.iter().cycle() {
            // etcd raises the TTL to its minimum.
            let id = self.new_id();
            client.call(&Request::LeaseGrant { id, ttl: 1 }, TIMEOUT).await;
            let mut was_late = false;
            while let Some(is_late) = expiry(client, id).await {
                if is_late && !std::mem::replace(&mut was_late, true) {
                    self.set_limit(RATE_MIN);
                }
                if self.guard.counts().held_back.for_leases > 0 && !std::mem::replace(&mut has_said_so, true) {
                    let slowed = "Slowing the load down, so that other clients' leases expire on time. --allow leases lifts this limit.";
                    note(Screen::of_stderr().message(&format!("\n{slowed}")));
                }
            }
            rate = (rate * if was_late { 0.5 } else { RECOVERY_FACTOR }).clamp(RATE_MIN, self.rate_max);
            self.set_limit(rate);
        }
    }

    fn new_id(&self) -> i64 {
        self.sink.guest().map_or(0, |guest| guest.next_lease_id())
    }

    /// Returns how many of the requests succeeded.
    async fn send_all(&self, ids: &[i64], request: fn(i64) -> Request) -> usize {
        let mut tasks = JoinSet::new();
        for (&id, client) in ids.iter().zip(self.clients.iter().cloned().cycle()) {
            tasks.spawn(async move { CallError::response(client.call(&request(id), TIMEOUT).await).is_ok() });
        }
        tasks.join_all().await.into_iter().filter(|has_succeeded| *has_succeeded).count()
    }

    fn set_limit(&self, rate: f64) {
        self.guard.throttle.set_pace(Pace { leases_per_second: Some(rate), leases_per_operation: self.guard.load.leases.per_operation() });
    }
}

/// Waits a moment, and returns whether the lease is overdue by a second or more. `None` once it is gone, or the member does not respond.
async fn expiry(client: &Client, id: i64) -> Option<bool> {
    sleep(POLL_INTERVAL).await;
    let response = CallError::response(client.call(&Request::LeaseTimeToLive { id, keys: false }, TIMEOUT).await).ok()?;
    // etcd reports the time left in whole seconds, rounded towards zero, and goes on counting down until it revokes the lease.
    let ResponseBody::LeaseTimeToLive { ttl, granted: 1.., .. } = response.body else { return None };
    Some(ttl < 0)
}
