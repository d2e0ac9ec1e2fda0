//! One worker's lease operations, from granting a lease to using its id after it has ended.

use std::collections::VecDeque;

use ticketcd_base::settings::generator::Generator;
use ticketcd_history::Blob;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::api_error::ApiError;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::request::{Put, Request, Response, ResponseBody, put};

use super::{ApiWorker, is_response};
use crate::worker::{ANY_LEASE_ID, NO_LEASE, call_etcd};

/// How many short leases a worker uses at the same time.
const SHORT_LEASES_MAX: usize = 2;
/// How many abandoned leases a worker remembers. Older ones expired long ago.
const ABANDONED_MAX: usize = 64;
/// The shortest of these is below etcd's minimum TTL, so etcd raises it.
const SHORT_TTLS_SECONDS: [i64; 3] = [1, 2, 3];
/// This is long enough to survive a restart of the whole cluster.
const LONG_TTL_SECONDS: i64 = 120;
/// How many different keys can be attached to one lease.
const KEYS_PER_LEASE: u8 = 8;

/// The ids of one worker's leases.
#[derive(Default)]
pub(super) struct Leases {
    /// Short leases that the worker renews from time to time.
    short: Vec<i64>,
    /// Short leases that are left to expire, oldest first.
    abandoned: VecDeque<i64>,
    /// A lease that lasts until the end of the load.
    long: Option<i64>,
}

impl Leases {
    /// Picks the long lease or one of the short ones. Returns `NO_LEASE` if the choice falls on a long lease that does not exist yet.
    pub(super) fn random_live_lease(&self, random: &mut Generator<'_>) -> i64 {
        let long = self.long.unwrap_or(NO_LEASE);
        if random.percent(30) || self.short.is_empty() { long } else { random.pick(&self.short) }
    }

    /// Stops renewing a short lease, so that it expires. Its id is remembered for later requests about an expired lease.
    fn abandon(&mut self, id: i64) {
        self.short.retain(|other| *other != id);
        self.abandoned.push_back(id);
        if self.abandoned.len() > ABANDONED_MAX {
            self.abandoned.pop_front();
        }
    }
}

/// Samples a lease id from so large a range that it is almost certainly not in use.
pub(super) fn unused_lease_id(random: &mut Generator<'_>) -> i64 {
    random.number(1 << 32..i64::MAX)
}

impl ApiWorker {
    /// Grants a lease if this worker lacks its long lease or a short one, and otherwise runs a random operation on one of its leases.
    /// Returns whether etcd responded.
    pub(super) async fn run_random_lease_operation(&mut self) -> bool {
        if self.leases.long.is_none() {
            self.leases.long = self.grant_lease_with_keys(LONG_TTL_SECONDS).await;
            return self.leases.long.is_some();
        }
        if self.leases.short.len() < SHORT_LEASES_MAX {
            let ttl = self.random().pick(&SHORT_TTLS_SECONDS);
            let granted = self.grant_lease_with_keys(ttl).await;
            self.leases.short.extend(granted);
            return granted.is_some();
        }
        let mut random = Generator::new(&mut self.rng);
        let short = random.pick(&self.leases.short);
        let live = self.leases.random_live_lease(&mut random);
        let abandoned = if self.leases.abandoned.is_empty() { live } else { random.pick(self.leases.abandoned.make_contiguous()) };
        match random.number(0..100_u32) {
            0..8 => self.revoke_and_reuse(short).await,
            8..16 => {
                self.leases.abandon(short);
                self.read_time_to_live(short).await
            }
            16..26 => self.read_time_to_live(abandoned).await,
            26..55 => self.keep_alive(live).await,
            55..75 => self.read_time_to_live(live).await,
            75..85 => self.attach_key(live).await,
            85..95 => self.send_lease_request(Request::Leases).await,
            // etcd must reject this grant, because the id is already in use.
            _ => self.send_lease_request(Request::LeaseGrant { id: self.leases.long.unwrap_or(live), ttl: LONG_TTL_SECONDS }).await,
        }
    }

    /// Revokes every lease that may still exist, so that none expires during the final audit or stays behind in an existing cluster.
    /// It gives up at the first request that gets no response.
    pub(super) async fn revoke_all_leases(&mut self) {
        let Leases { short, abandoned, long } = std::mem::take(&mut self.leases);
        let session = self.session.take().map(|session| session.lease);
        for id in session.into_iter().chain(long).chain(short).chain(abandoned) {
            if !self.send_lease_request(Request::LeaseRevoke { id }).await {
                return;
            }
        }
    }

    /// Sends a request as part of a lease operation. Returns whether etcd responded, even if with an API error.
    async fn send_lease_request(&mut self, request: Request) -> bool {
        is_response(&self.send(Purpose::Lease, request).await)
    }

    /// Grants a lease, with an id that either etcd or this worker chooses, and attaches up to three keys to it. Returns the id, or `None`
    /// if the grant failed.
    pub(super) async fn grant_lease_with_keys(&mut self, ttl: i64) -> Option<i64> {
        // On an existing cluster, the client chooses an id that the clean-up recognises.
        let is_guest = self.client.sink().guest().is_some();
        let mut random = self.random();
        let id = if random.percent(50) || is_guest { ANY_LEASE_ID } else { unused_lease_id(&mut random) };
        let key_count = random.number(1..=3_u8);
        let outcome = self.send(Purpose::Lease, Request::LeaseGrant { id, ttl }).await;
        let CallOutcome::Ok(Response { body: ResponseBody::Lease { id, .. }, .. }) = outcome else { return None };
        if self.random().percent(50) {
            self.use_through_next_member(id).await;
        }
        for _ in 0..key_count {
            self.attach_key(id).await;
        }
        Some(id)
    }

    /// Renews or inspects a new lease through another member, which must know the lease even if it has not applied the grant yet.
    async fn use_through_next_member(&mut self, id: i64) {
        let request = if self.random().percent(50) { Request::LeaseKeepAlive { id } } else { Request::LeaseTimeToLive { id, keys: false } };
        let mut other = self.client.fork();
        other.rotate();
        call_etcd(&mut other, Purpose::Lease, request).await;
        other.close().await;
    }

    /// Puts a key that is attached to the lease. Returns whether etcd responded.
    async fn attach_key(&mut self, lease: i64) -> bool {
        let key = self.random_key_of(lease);
        self.attach(key, lease).await
    }

    pub(super) fn random_key_of(&mut self, lease: i64) -> Blob {
        let number = self.random().number(0..KEYS_PER_LEASE);
        self.shared.keys.lease_key(lease, number)
    }

    /// Puts this key with the lease. Returns whether etcd responded.
    pub(super) async fn attach(&mut self, key: Blob, lease: i64) -> bool {
        let attached = Put { lease, ..put(key, self.values.next_unique()) };
        self.send_lease_request(Request::Put(attached)).await
    }

    /// Asks for the lease's remaining TTL, and usually for its attached keys too. Returns whether etcd responded.
    async fn read_time_to_live(&mut self, id: i64) -> bool {
        let keys = self.random().percent(70);
        self.send_lease_request(Request::LeaseTimeToLive { id, keys }).await
    }

    /// Renews a lease and then reads its remaining TTL. If the lease has expired, the worker forgets it. Returns whether etcd responded.
    async fn keep_alive(&mut self, id: i64) -> bool {
        let outcome = self.send(Purpose::Lease, Request::LeaseKeepAlive { id }).await;
        if outcome.api_error() == Some(ApiError::LeaseNotFound) {
            self.leases.short.retain(|other| *other != id);
            self.leases.long.take_if(|long| *long == id);
        }
        is_response(&outcome) && self.read_time_to_live(id).await
    }

    /// Revokes a short lease, and then sends a random request that must show that the lease is gone. Returns whether etcd responded.
    async fn revoke_and_reuse(&mut self, id: i64) -> bool {
        if !self.send_lease_request(Request::LeaseRevoke { id }).await {
            self.leases.abandon(id);
            return false;
        }
        self.leases.short.retain(|other| *other != id);
        match self.random().number(0..4_u8) {
            0 => self.attach_key(id).await,
            1 => self.send_lease_request(Request::LeaseRevoke { id }).await,
            2 => self.send_lease_request(Request::Leases).await,
            _ => self.read_time_to_live(id).await && self.send_lease_request(Request::LeaseKeepAlive { id }).await,
        }
    }
}
