//! The lock and election services. The workload expects nothing of a response: the checks `exclusion` and `leases` do.
//!
//! Its job is to make the queues change while clients wait in them: waiters give up, leases are revoked under their waiters, and
//! candidacies are used after their end.

mod settings;

use std::sync::Arc;
use std::time::Duration;

use rand_chacha::ChaCha8Rng;
use ticketcd_base::settings::generator::Generator;
use ticketcd_base::settings::streams::stream;
use ticketcd_client::etcd::RecordingClient;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::election::{ElectionRequest, ElectionResponse, LeaderKey};
use ticketcd_history::request::{Put, Request, Response, ResponseBody};
use ticketcd_history::{Blob, Nanos};
use ticketcd_model::Keyspace;
use ticketcd_shop::shop::{get, put};
use tokio::time::sleep;

pub use self::settings::CoordinationSettings;
use super::choice::Weights;
use super::worker::{Pending, Values, Worker, close_operation};
use super::workload::{ActiveWorkload, WorkloadPlan};

/// Seconds. Leases outlive it many times, so that they depend on their keep-alives.
const TTL: i64 = 3;
const VALUE_BYTES: u32 = 8;
/// How long most clients wait, and how long the impatient ones do.
const PATIENT: Duration = Duration::from_millis(1_500);
const IMPATIENT: Duration = Duration::from_millis(80);
/// How long a holder stalls: often not at all, and sometimes until the impatient ones have left.
const HOLDS_MS: [u64; 4] = [0, 0, 20, 200];

struct CoordinationWorkload {
    keys: Keyspace,
    seed: u64,
    mix: Weights,
    names: u32,
}

struct Participant {
    shared: Arc<CoordinationWorkload>,
    client: RecordingClient,
    random: ChaCha8Rng,
    values: Values,
    lease: Option<i64>,
    /// A candidacy of that lease from which it has resigned.
    resigned: Option<LeaderKey>,
}

/// How a wait in a queue ended.
enum Turn {
    Reached(ResponseBody),
    /// It gave up, or revoked its lease.
    Left,
    Failed,
}

impl CoordinationWorkload {
    fn new(settings: &CoordinationSettings, plan: &WorkloadPlan<'_>) -> Self {
        let mix = Weights(vec![(Purpose::Lock, settings.lock), (Purpose::Election, settings.election)]);
        Self { keys: plan.keys.clone(), seed: plan.seed, mix, names: settings.names }
    }
}

impl ActiveWorkload for CoordinationWorkload {
    fn worker(self: Arc<Self>, number: u32, client: RecordingClient) -> Box<dyn Worker> {
        let random = stream(self.seed, "choices", number);
        Box::new(Participant { shared: self, client, random, values: Values::of_load(number, VALUE_BYTES), lease: None, resigned: None })
    }
}

impl Participant {
    /// Returns whether etcd responded as far as the client waited.
    async fn take_part(&mut self, purpose: Purpose) -> bool {
        let Some(lease) = self.live_lease().await else { return false };
        let number = Generator::new(&mut self.random).number(0..self.shared.names);
        let request = if purpose == Purpose::Lock {
            Request::Lock { name: self.shared.keys.key(format_args!("mutex{number}")), lease }
        } else {
            election(ElectionRequest::Campaign {
                name: self.shared.keys.key(format_args!("election{number}")),
                lease,
                value: self.values.fresh(),
            })
        };
        let is_released = match self.queue(purpose, request, lease).await {
            Turn::Reached(ResponseBody::Lock { key }) => self.hold(key, number).await,
            Turn::Reached(ResponseBody::Election(response)) => self.lead(*response).await,
            Turn::Left => return true,
            Turn::Reached(_) | Turn::Failed => false,
        };
        // Its key may be left in a queue, and would keep everybody waiting.
        if !is_released {
            self.revoke().await;
        }
        is_released
    }

    /// Renews its lease, or gets a new one. That has a key of its own, whose deletion shows when the lease ended.
    async fn live_lease(&mut self) -> Option<i64> {
        if let Some(id) = self.lease {
            let outcome = self.client.call(Purpose::Lease, &[], Request::LeaseKeepAlive { id }).await;
            if outcome.api_error().is_none() {
                return matches!(outcome, CallOutcome::Ok(_)).then_some(id);
            }
        }
        self.resigned = None;
        self.lease = None;
        let ResponseBody::Lease { id, .. } = self.call(Purpose::Lease, Request::LeaseGrant { id: 0, ttl: TTL }).await? else { return None };
        self.lease = Some(id);
        let presence = Put { lease: id, ..put(self.shared.keys.key(format_args!("session/{id:x}")), self.values.fresh()) };
        self.call(Purpose::Lease, Request::Put(presence)).await.map(|_| id)
    }

    async fn queue(&mut self, purpose: Purpose, request: Request, lease: i64) -> Turn {
        let mut generator = Generator::new(&mut self.random);
        let patience = if generator.percent(25) { IMPATIENT } else { PATIENT };
        let mut revoker = (patience == PATIENT && generator.percent(6)).then(|| self.client.fork());
        let revoking = async {
            let Some(client) = &mut revoker else { return };
            sleep(IMPATIENT).await;
            client.call(Purpose::Lease, &[], Request::LeaseRevoke { id: lease }).await;
        };
        let (outcome, ()) = tokio::join!(self.client.call_within(patience, purpose, &[], request), revoking);
        if let Some(client) = revoker {
            client.close().await;
            self.lease = None;
            return Turn::Left;
        }
        match outcome {
            CallOutcome::Ok(response) => Turn::Reached(response.body),
            outcome if outcome.is_timeout() && patience == IMPATIENT => Turn::Left,
            _ => Turn::Failed,
        }
    }

    async fn hold(&mut self, key: Blob, number: u32) -> bool {
        let guarded = self.shared.keys.key(format_args!("guarded{number}"));
        self.call(Purpose::Lock, Request::Range(get(guarded.clone()))).await;
        self.stall().await;
        let guarded = put(guarded, self.values.fresh());
        self.call(Purpose::Lock, Request::Put(guarded)).await.is_some() && self.call(Purpose::Lock, Request::Unlock { key }).await.is_some()
    }

    async fn lead(&mut self, response: ElectionResponse) -> bool {
        let ElectionResponse::Elected(leader) = response else { return false };
        // An earlier candidacy may have the same key. It must neither write nor delete that of this one.
        if let Some(earlier) = self.resigned.take() {
            let value = self.values.fresh();
            self.call(Purpose::Election, election(ElectionRequest::Proclaim { leader: earlier.clone(), value })).await;
            self.call(Purpose::Election, election(ElectionRequest::Resign { leader: earlier })).await;
        }
        let value = self.values.fresh();
        self.call(Purpose::Election, election(ElectionRequest::Proclaim { leader: leader.clone(), value })).await;
        self.stall().await;
        self.call(Purpose::Election, election(ElectionRequest::Leader { name: leader.name.clone() })).await;
        self.resigned = Some(leader.clone());
        self.call(Purpose::Election, election(ElectionRequest::Resign { leader })).await.is_some()
    }

    async fn stall(&mut self) {
        sleep(Generator::new(&mut self.random).milliseconds(&HOLDS_MS).0).await;
    }

    async fn revoke(&mut self) {
        if let Some(id) = self.lease.take() {
            self.call(Purpose::Lease, Request::LeaseRevoke { id }).await;
        }
    }

    async fn call(&mut self, purpose: Purpose, request: Request) -> Option<ResponseBody> {
        let CallOutcome::Ok(Response { body, .. }) = self.client.call(purpose, &[], request).await else { return None };
        Some(body)
    }
}

fn election(request: ElectionRequest) -> Request {
    Request::Election(Box::new(request))
}

impl Worker for Participant {
    fn client(&mut self) -> &mut RecordingClient {
        &mut self.client
    }

    fn operate(&mut self, due: Nanos) -> Pending<'_, bool> {
        Box::pin(async move {
            let purpose = self.shared.mix.sample(&mut self.random);
            let sent = self.client.sink().now();
            let responded = self.take_part(purpose).await;
            close_operation(&self.client, purpose, due, sent, responded).await
        })
    }

    fn close(mut self: Box<Self>) -> Pending<'static, ()> {
        Box::pin(async move {
            self.revoke().await;
            self.client.close().await;
        })
    }
}
