//! The leases of one worker, from their grant until after their end.

use std::collections::VecDeque;

use ticketcd_base::settings::generator::Generator;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::api_error::ApiError;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::request::{Put, Request, Response, ResponseBody};
use ticketcd_shop::shop::put;

use super::{ApiWorker, is_response};

/// Leases that a worker uses at the same time.
const IN_USE_MAX: usize = 2;
/// Leases that a worker remembers after it has left them to expire. Older ones have expired long ago.
const ABANDONED_MAX: usize = 64;
/// Seconds. etcd raises the first to its minimum.
const SHORT_TTLS: [i64; 3] = [1, 2, 3];
/// Seconds: it outlives restarts of the whole cluster.
const LONG_TTL: i64 = 120;

#[derive(Default)]
pub(super) struct Leases {
    /// Short ones, which are kept alive now and then.
    in_use: Vec<i64>,
    /// Short ones that are left to expire, the oldest first.
    abandoned: VecDeque<i64>,
    /// One that lives until the end of the load.
    long: Option<i64>,
}

impl Leases {
    /// One to attach a key to; 0 if there is none.
    pub(super) fn any(&self, generator: &mut Generator<'_>) -> i64 {
        let long = self.long.unwrap_or(0);
        if generator.percent(30) { long } else { generator.one_of(&self.in_use, long) }
    }

    fn abandon(&mut self, id: i64) {
        self.in_use.retain(|other| *other != id);
        self.abandoned.push_back(id);
        if self.abandoned.len() > ABANDONED_MAX {
            self.abandoned.pop_front();
        }
    }
}

/// An id that no lease has, as good as certainly.
pub(super) fn unknown_lease(generator: &mut Generator<'_>) -> i64 {
    generator.number(1 << 32..i64::MAX)
}

impl ApiWorker {
    pub(super) async fn use_lease(&mut self) -> bool {
        if self.leases.long.is_none() {
            self.leases.long = self.grant(LONG_TTL).await;
            return self.leases.long.is_some();
        }
        if self.leases.in_use.len() < IN_USE_MAX {
            let ttl = self.generator().one_of(&SHORT_TTLS, 1);
            let granted = self.grant(ttl).await;
            self.leases.in_use.extend(granted);
            return granted.is_some();
        }
        let mut generator = Generator::new(&mut self.random);
        let short = generator.one_of(&self.leases.in_use, 0);
        let any = self.leases.any(&mut generator);
        let old = generator.one_of(self.leases.abandoned.make_contiguous(), any);
        match generator.number(0..100_u32) {
            0..8 => self.revoke(short).await,
            8..16 => {
                self.leases.abandon(short);
                self.inspect(short).await
            }
            16..26 => self.inspect(old).await,
            26..55 => self.keep_alive(any).await,
            55..75 => self.inspect(any).await,
            75..85 => self.attach(any).await,
            85..95 => self.ask(Request::Leases).await,
            // The id is taken.
            _ => self.ask(Request::LeaseGrant { id: self.leases.long.unwrap_or(any), ttl: LONG_TTL }).await,
        }
    }

    /// Ends every lease that may be left: none is to expire during the audit, or to stay on an existing cluster.
    pub(super) async fn revoke_all(&mut self) {
        let Leases { in_use, abandoned, long } = std::mem::take(&mut self.leases);
        for id in long.into_iter().chain(in_use).chain(abandoned) {
            if !self.ask(Request::LeaseRevoke { id }).await {
                return;
            }
        }
    }

    async fn ask(&mut self, request: Request) -> bool {
        is_response(&self.call(Purpose::Lease, request).await)
    }

    /// Grants a lease, with an id of etcd's choice or of ours, and attaches keys to it.
    async fn grant(&mut self, ttl: i64) -> Option<i64> {
        let mut generator = self.generator();
        let id = if generator.percent(50) { 0 } else { unknown_lease(&mut generator) };
        let keys = generator.number(1..=3_u8);
        let outcome = self.call(Purpose::Lease, Request::LeaseGrant { id, ttl }).await;
        let CallOutcome::Ok(Response { body: ResponseBody::Lease { id, .. }, .. }) = outcome else { return None };
        for _ in 0..keys {
            self.attach(id).await;
        }
        Some(id)
    }

    async fn attach(&mut self, lease: i64) -> bool {
        let number = self.generator().number(0..8);
        let attached = Put { lease, ..put(self.shared.keys.of_lease(lease, number), self.values.fresh()) };
        self.ask(Request::Put(attached)).await
    }

    async fn inspect(&mut self, id: i64) -> bool {
        let keys = self.generator().percent(70);
        self.ask(Request::LeaseTimeToLive { id, keys }).await
    }

    /// Renews a lease, and reads how long it lives now.
    async fn keep_alive(&mut self, id: i64) -> bool {
        let outcome = self.call(Purpose::Lease, Request::LeaseKeepAlive { id }).await;
        if outcome.api_error() == Some(ApiError::LeaseNotFound) {
            self.leases.in_use.retain(|other| *other != id);
            self.leases.long.take_if(|long| *long == id);
        }
        is_response(&outcome) && self.inspect(id).await
    }

    /// Revokes a lease, and tries to use it afterwards.
    async fn revoke(&mut self, id: i64) -> bool {
        if !self.ask(Request::LeaseRevoke { id }).await {
            self.leases.abandon(id);
            return false;
        }
        self.leases.in_use.retain(|other| *other != id);
        match self.generator().number(0..4_u8) {
            0 => self.attach(id).await,
            1 => self.ask(Request::LeaseRevoke { id }).await,
            2 => self.ask(Request::Leases).await,
            _ => self.inspect(id).await && self.ask(Request::LeaseKeepAlive { id }).await,
        }
    }
}
