//! A workload for etcd's lock and election APIs. It does not validate responses; the `exclusion` and `leases` checks do that.
//!
//! Its job is to change the queues while clients are waiting in them: waiters give up, their leases are revoked, and former leaders use
//! their leader keys after they have resigned.

mod settings;

use std::sync::Arc;
use std::time::Duration;

use rand_chacha::ChaCha8Rng;
use ticketcd_base::settings::generator::Generator;
use ticketcd_base::settings::streams::stream;
use ticketcd_base::settings::units::Span;
use ticketcd_client::etcd::RecordingClient;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::election::{ElectionRequest, ElectionResponse, LeaderKey};
use ticketcd_history::request::{Put, Request, Response, ResponseBody, get, put};
use ticketcd_history::{Blob, Nanos};
use ticketcd_model::Keyspace;
use tokio::time::sleep;

pub use self::settings::CoordinationSettings;
use super::choice::Weights;
use super::worker::{ANY_LEASE_ID, Pending, Values, Worker, call_etcd, record_operation_end};
use super::workload::{ActiveWorkload, WorkloadPlan};

const VALUE_BYTES: u32 = 8;
/// The default TTL, to which the other times belong. A lease is used for much longer, so it survives only if its keep-alives work.
const LEASE_TTL: Duration = Duration::from_secs(3);
/// How long a client usually waits for a lock or for leadership.
const PATIENT_TIMEOUT: Duration = Duration::from_millis(1_500);
/// How long an impatient client waits before it gives up.
const IMPATIENT_TIMEOUT: Duration = Duration::from_millis(80);
/// The percentage of waits that are impatient.
const IMPATIENT_PERCENT: u32 = 25;
/// The percentage of patient waits during which the client revokes its own lease.
const REVOKING_PERCENT: u32 = 6;
/// How long a client holds a lock or leadership. The longest time is enough for the impatient waiters to give up.
const HOLD_TIMES_MS: [u64; 4] = [0, 0, 20, 200];

/// What the clients of the workload share.
struct CoordinationWorkload {
    keys: Keyspace,
    seed: u64,
    mix: Weights,
    /// The number of locks, and also the number of elections.
    names: u32,
    lease_ttl: Duration,
    /// A fixed hold time, which makes the workload a benchmark.
    hold: Option<Duration>,
}

/// A client that competes for locks and in elections.
struct Participant {
    shared: Arc<CoordinationWorkload>,
    client: RecordingClient,
    rng: ChaCha8Rng,
    values: Values,
    lease: Option<i64>,
    /// The leader key with which this client last resigned, if that was under its current lease.
    resigned_key: Option<LeaderKey>,
}

/// How a wait for a lock or for leadership ended.
enum WaitOutcome {
    Acquired(ResponseBody),
    /// The client gave up on purpose, by timing out early or by revoking its lease.
    GaveUp,
    Failed,
}

impl CoordinationWorkload {
    fn new(settings: &CoordinationSettings, plan: &WorkloadPlan<'_>) -> Self {
        let mix = Weights(vec![(Purpose::Lock, settings.lock), (Purpose::Election, settings.election)]);
        let hold = settings.hold.map(|hold| hold.0);
        Self { keys: plan.keys.clone(), seed: plan.seed, mix, names: settings.names, lease_ttl: settings.lease_ttl.0, hold }
    }

    /// Keeps a time in proportion to the TTL.
    fn scaled(&self, time: Duration) -> Duration {
        time.mul_f64(self.lease_ttl.div_duration_f64(LEASE_TTL))
    }
}

impl ActiveWorkload for CoordinationWorkload {
    fn worker(self: Arc<Self>, number: u32, client: RecordingClient) -> Box<dyn Worker> {
        let rng = stream(self.seed, "choices", number);
        let values = Values::for_load_worker(number, VALUE_BYTES);
        Box::new(Participant { shared: self, client, rng, values, lease: None, resigned_key: None })
    }
}

impl Participant {
    /// Waits for a random lock or election, uses it, and releases it. Returns true if that worked or if the client gave up on purpose.
    async fn acquire_and_release(&mut self, purpose: Purpose, due: Nanos) -> bool {
        let began = self.client.sink().now();
        let Some(lease) = self.renew_or_grant_lease().await else {
            self.record_acquisition(purpose, due, began, false).await;
            return false;
        };
        let number = Generator::new(&mut self.rng).number(0..self.shared.names);
        let request = if purpose == Purpose::Lock {
            Request::Lock { name: self.shared.keys.key(format_args!("mutex{number}")), lease }
        } else {
            let name = self.shared.keys.key(format_args!("election{number}"));
            Request::Election(Box::new(ElectionRequest::Campaign { name, lease, value: self.values.next_unique() }))
        };
        let outcome = self.wait_in_queue(purpose, request, lease).await;
        self.record_acquisition(purpose, due, began, matches!(outcome, WaitOutcome::Acquired(_))).await;
        let is_released = match outcome {
            WaitOutcome::Acquired(ResponseBody::Lock { key }) => self.use_lock_and_unlock(key, number).await,
            WaitOutcome::Acquired(ResponseBody::Election(response)) => self.lead_and_resign(*response).await,
            WaitOutcome::GaveUp => return true,
            WaitOutcome::Acquired(_) | WaitOutcome::Failed => false,
        };
        // After a failure, this client's key may still be in the queue and block everyone else. Revoking the lease deletes the key.
        if !is_released {
            self.revoke_lease().await;
        }
        is_released
    }

    /// Records the wait for a lock. Without a fixed hold time it is left out, because it would mostly measure other clients' sleeps.
    async fn record_acquisition(&mut self, purpose: Purpose, due: Nanos, began: Nanos, is_granted: bool) {
        if purpose == Purpose::Lock && self.shared.hold.is_some() {
            record_operation_end(&self.client, Purpose::Acquire, due, began, is_granted).await;
        }
    }

    /// Renews this client's lease, or grants a new one if it has none or etcd no longer knows it. Returns the lease's id, or `None` if
    /// a request failed.
    async fn renew_or_grant_lease(&mut self) -> Option<i64> {
        if let Some(id) = self.lease {
            let outcome = call_etcd(&mut self.client, Purpose::Lease, Request::LeaseKeepAlive { id }).await;
            if outcome.api_error().is_none() {
                return matches!(outcome, CallOutcome::Ok(_)).then_some(id);
            }
        }
        self.resigned_key = None;
        self.lease = None;
        let grant = Request::LeaseGrant { id: ANY_LEASE_ID, ttl: Span(self.shared.lease_ttl).lease_seconds() };
        let ResponseBody::Lease { id, .. } = self.send(Purpose::Lease, grant).await? else { return None };
        self.lease = Some(id);
        // The deletion of this key shows the checks when the lease ended.
        let session_key = Put { lease: id, ..put(self.shared.keys.key(format_args!("session/{id:x}")), self.values.next_unique()) };
        self.send(Purpose::Lease, Request::Put(session_key)).await.map(|_| id)
    }

    /// Sends a `Lock` or `Campaign` request, which blocks until it is this client's turn. Sometimes the client gives up on purpose, by
    /// using a short timeout or by revoking its lease while it waits.
    async fn wait_in_queue(&mut self, purpose: Purpose, request: Request, lease: i64) -> WaitOutcome {
        let mut random = Generator::new(&mut self.rng);
        let may_give_up = self.shared.hold.is_none();
        let is_impatient = may_give_up && random.percent(IMPATIENT_PERCENT);
        let [impatient, patient] = [IMPATIENT_TIMEOUT, PATIENT_TIMEOUT].map(|timeout| self.shared.scaled(timeout));
        let timeout = if is_impatient { impatient } else { patient };
        // The revocation needs a second client, because this one is busy waiting.
        let mut revoker = (may_give_up && !is_impatient && random.percent(REVOKING_PERCENT)).then(|| self.client.fork());
        let revoke_soon = async {
            let Some(client) = &mut revoker else { return };
            sleep(impatient).await;
            call_etcd(client, Purpose::Lease, Request::LeaseRevoke { id: lease }).await;
        };
        let (outcome, ()) = tokio::join!(self.client.call_within(timeout, purpose, &[], request), revoke_soon);
        if let Some(client) = revoker {
            client.close().await;
            self.lease = None;
            return WaitOutcome::GaveUp;
        }
        match outcome {
            CallOutcome::Ok(response) => WaitOutcome::Acquired(response.body),
            outcome if outcome.is_timeout() && is_impatient => WaitOutcome::GaveUp,
            _ => WaitOutcome::Failed,
        }
    }

    /// Reads the key that lock `number` protects, pauses, writes the key, and unlocks. Returns whether the write and the unlock succeeded.
    async fn use_lock_and_unlock(&mut self, lock_key: Blob, number: u32) -> bool {
        let protected_key = self.shared.keys.key(format_args!("guarded{number}"));
        self.send(Purpose::Lock, Request::Range(get(protected_key.clone()))).await;
        self.sleep_for_hold_time().await;
        let write = put(protected_key, self.values.next_unique());
        self.send(Purpose::Lock, Request::Put(write)).await.is_some()
            && self.send(Purpose::Lock, Request::Unlock { key: lock_key }).await.is_some()
    }

    /// After a successful campaign, proclaims a value, pauses, asks who leads, and resigns. Returns whether the resignation succeeded.
    async fn lead_and_resign(&mut self, response: ElectionResponse) -> bool {
        let ElectionResponse::Elected(leader) = response else { return false };
        // A stale leader key from the same lease may name the same etcd key as the new one. etcd must not let it overwrite or delete that.
        if let Some(stale) = self.resigned_key.take() {
            let value = self.values.next_unique();
            self.send_election_request(ElectionRequest::Proclaim { leader: stale.clone(), value }).await;
            self.send_election_request(ElectionRequest::Resign { leader: stale }).await;
        }
        let value = self.values.next_unique();
        self.send_election_request(ElectionRequest::Proclaim { leader: leader.clone(), value }).await;
        self.sleep_for_hold_time().await;
        self.send_election_request(ElectionRequest::Leader { name: leader.name.clone() }).await;
        self.resigned_key = Some(leader.clone());
        self.send_election_request(ElectionRequest::Resign { leader }).await.is_some()
    }

    async fn sleep_for_hold_time(&mut self) {
        let held = Duration::from_millis(Generator::new(&mut self.rng).pick(&HOLD_TIMES_MS));
        // Even a sleep of no time waits for the timer's next millisecond.
        if self.shared.hold != Some(Duration::ZERO) {
            sleep(self.shared.hold.unwrap_or_else(|| self.shared.scaled(held))).await;
        }
    }

    /// Revokes this client's lease, if it has one, which also removes the client from every queue.
    async fn revoke_lease(&mut self) {
        if let Some(id) = self.lease.take() {
            self.send(Purpose::Lease, Request::LeaseRevoke { id }).await;
        }
    }

    /// Sends a request of the election API. Returns the body of the response, or `None` if the request failed.
    async fn send_election_request(&mut self, request: ElectionRequest) -> Option<ResponseBody> {
        self.send(Purpose::Election, Request::Election(Box::new(request))).await
    }

    /// Sends a request. Returns the body of the response, or `None` if the request failed.
    async fn send(&mut self, purpose: Purpose, request: Request) -> Option<ResponseBody> {
        let CallOutcome::Ok(Response { body, .. }) = call_etcd(&mut self.client, purpose, request).await else { return None };
        Some(body)
    }
}

impl Worker for Participant {
    fn client(&mut self) -> &mut RecordingClient {
        &mut self.client
    }

    /// Competes once for a lock or in an election, as sampled from the mix, and records that as one operation.
    fn operate(&mut self, due: Nanos) -> Pending<'_, bool> {
        Box::pin(async move {
            let purpose = self.shared.mix.sample(&mut self.rng);
            let sent = self.client.sink().now();
            let responded = self.acquire_and_release(purpose, due).await;
            record_operation_end(&self.client, purpose, due, sent, responded).await
        })
    }

    fn close(mut self: Box<Self>) -> Pending<'static, ()> {
        Box::pin(async move {
            self.revoke_lease().await;
            self.client.close().await;
        })
    }
}
