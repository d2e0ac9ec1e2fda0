//! An etcd client that records each call twice: before it is sent, and when it returns.

use std::sync::Arc;
use std::time::Duration;

use ticketcd_base::settings::types::ReadMode;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::auth::{ANONYMOUS, AuthRequest};
use ticketcd_history::call::{CallId, CallOutcome, Invoke, Return};
use ticketcd_history::event::{Event, TokensRenewed, WorkerClosed};
use ticketcd_history::request::{Request, TxnOp};
use ticketcd_history::{MemberIndex, OrderKey};
use tokio::time::{Instant, sleep};

use super::balancer::Balancer;
use super::client::Client;
use super::overload::Overload;
use super::{errors, quota};
use crate::record::Sink;
use crate::record::losses::{Loss, NOTICED_AFTER};
use crate::space::{Cost, Payment, Reservation};

/// One worker, which makes one call at a time and records all of its calls. It has a client for each member, and either sends to a fixed
/// member or lets a balancer choose the member.
pub struct RecordingClient {
    clients: Vec<Client>,
    member: MemberIndex,
    balancer: Option<Arc<Balancer>>,
    timeout: Duration,
    read_mode: ReadMode,
    is_in_background: bool,
    sink: Sink,
    worker: u32,
    sequence: u32,
    overload: Overload,
    /// On an existing cluster, the database space that is reserved for the current operation of the load.
    reservation: Option<Reservation>,
}

impl RecordingClient {
    /// A new worker that sends to `member`. `clients` are in the order of the members.
    pub fn new(clients: Vec<Client>, member: MemberIndex, timeout: Duration, sink: Sink) -> Self {
        let worker = sink.next_worker();
        Self {
            clients,
            member,
            balancer: None,
            timeout,
            read_mode: ReadMode::Linearizable,
            is_in_background: false,
            sink,
            worker,
            sequence: 0,
            overload: Overload::default(),
            reservation: None,
        }
    }

    /// Returns this worker with the given mode for its [`read`](Self::read)s.
    pub fn reading(self, read_mode: ReadMode) -> Self {
        Self { read_mode, ..self }
    }

    /// Returns this worker with failover if there is a balancer. The balancer then chooses the member for each call.
    pub fn through(self, balancer: Option<Arc<Balancer>>) -> Self {
        Self { balancer, ..self }
    }

    /// Returns this worker as a background client. All its calls, and those of its forks, are recorded with [`Purpose::Background`].
    pub fn in_background(self) -> Self {
        Self { is_in_background: true, ..self }
    }

    pub fn is_in_background(&self) -> bool {
        self.is_in_background
    }

    /// Sets the read mode of further [`read`](Self::read)s.
    pub fn set_read_mode(&mut self, read_mode: ReadMode) {
        self.read_mode = read_mode;
    }

    /// Another worker with the same clients, member, balancer, timeout and read mode: for calls that run concurrently with this one's.
    #[must_use]
    pub fn fork(&self) -> Self {
        let fork = Self::new(self.clients.clone(), self.member, self.timeout, self.sink.clone());
        Self { read_mode: self.read_mode, balancer: self.balancer.clone(), is_in_background: self.is_in_background, ..fork }
    }

    /// Makes all further calls as another user with the same password, and without failover. The first such call records the login.
    /// Returns whether the login succeeded; if not, the caller should try again. [`ANONYMOUS`] gets no token, and needs none.
    pub async fn authenticate_as(&mut self, user: &str) -> bool {
        for client in &mut self.clients {
            let Ok(user_client) = client.as_user(user).await else { return false };
            *client = user_client;
        }
        self.balancer = None;
        let request = Request::Auth(Box::new(AuthRequest::Authenticate { user: user.to_owned() }));
        matches!(self.call(Purpose::Admin, &[], request).await, CallOutcome::Ok(_)) || user == ANONYMOUS
    }

    pub fn worker(&self) -> u32 {
        self.worker
    }

    /// The sink that records this worker's calls.
    pub fn sink(&self) -> &Sink {
        &self.sink
    }

    /// How long a call may take, unless it has a timeout of its own.
    pub fn timeout(&self) -> Duration {
        self.timeout
    }

    /// What its calls so far say about an overload of the cluster.
    pub fn overload(&self) -> Overload {
        self.overload
    }

    /// The member that this worker sends to. With a balancer, this is a member that is ready, which the worker can use for its watches.
    pub fn member(&self) -> MemberIndex {
        self.balancer.as_ref().map_or(self.member, |balancer| balancer.ready_member(self.member))
    }

    /// Sends to the next member from now on.
    pub fn rotate(&mut self) {
        let next = (self.member.index() + 1) % self.clients.len();
        self.member = super::member_at(next);
    }

    /// Sends the following calls to this member.
    pub fn move_to(&mut self, member: MemberIndex) {
        self.member = member;
    }

    /// Lets the following writes use the database space that was reserved for one operation on an existing cluster.
    ///
    /// Call this before the operation, and again with `None` afterwards, which releases the space that the operation did not use.
    pub fn set_reservation(&mut self, mut reservation: Option<Reservation>) {
        if let Some(reservation) = &mut reservation {
            // From now on, this operation counts towards the estimate of how much space later operations need.
            reservation.begin();
        }
        self.reservation = reservation;
    }

    /// Whether a [`read`](Self::read) may return stale data.
    pub fn reads_may_be_stale(&self) -> bool {
        self.read_mode == ReadMode::Serializable
    }

    /// Makes a call that only reads, in the worker's read mode, and records it.
    pub async fn read(&mut self, purpose: Purpose, mut request: Request) -> CallOutcome {
        if self.read_mode == ReadMode::Serializable {
            match &mut request {
                Request::Range(range) => range.serializable = true,
                Request::Txn(txn) => {
                    for operation in txn.success.iter_mut().chain(&mut txn.failure) {
                        if let TxnOp::Range(range) = operation {
                            range.serializable = true;
                        }
                    }
                }
                _ => {}
            }
        }
        self.call(purpose, &[], request).await
    }

    /// Makes a call for `orders` (none for a read) and records it.
    pub async fn call(&mut self, purpose: Purpose, orders: &[OrderKey], request: Request) -> CallOutcome {
        self.call_within(self.timeout, purpose, orders, request).await
    }

    /// Like [`call`](Self::call), but with its own timeout. Use it for a call that waits for another client, such as a lock.
    pub async fn call_within(&mut self, timeout: Duration, purpose: Purpose, orders: &[OrderKey], request: Request) -> CallOutcome {
        let cost = if self.sink.guest().is_some() { Cost::of(&request) } else { None };
        self.send(timeout, purpose, orders, request, cost).await
    }

    /// Makes a call with an explicit cost. Use it if the request does not show its cost, such as the revocation of a lease with many keys.
    pub async fn call_costing(&mut self, purpose: Purpose, request: Request, cost: Option<Cost>) -> CallOutcome {
        self.send(self.timeout, purpose, &[], request, cost).await
    }

    async fn send(
        &mut self,
        timeout: Duration,
        purpose: Purpose,
        orders: &[OrderKey],
        mut request: Request,
        cost: Option<Cost>,
    ) -> CallOutcome {
        // Every lease gets its id here, so that no workload can grant one that the clean-up would not find.
        if let (Request::LeaseGrant { id: id @ 0, .. }, Some(guest)) = (&mut request, self.sink.guest()) {
            *id = guest.next_lease_id();
        }
        // A request for a lock waits for other clients, so its timeout says nothing about etcd.
        let is_queued = request.queues_at().is_some();
        let is_lost =
            self.may_lose(purpose, &request) && self.sink.losses().hits(if request.may_write() { Loss::Write } else { Loss::Read });
        let outcome = if is_lost {
            self.record_unsent(self.member(), purpose, orders, &request, CallOutcome::lost()).await
        } else if let Some(balancer) = self.balancer.clone() {
            self.call_through(&balancer, timeout, purpose, orders, request, cost).await
        } else {
            let payment = match self.pay(self.member, purpose, cost, timeout).await {
                Ok(payment) => payment,
                Err(refusal) => return self.record_unsent(self.member, purpose, orders, &request, refusal).await,
            };
            let id = self.record_invoke(self.member, purpose, orders, &request).await;
            let client = &self.clients[self.member.index()];
            let outcome = client.call(&request, timeout).await;
            self.settle(payment, &request, &outcome);
            self.record_return(self.member, client, purpose, &request, Return { id, done: self.sink.now(), outcome, retried: false }).await
        };
        if !is_queued {
            self.overload.observe(&outcome);
        }
        outcome
    }

    /// Whether the fault `lose_responses` is active and applies to this request.
    fn may_lose(&self, purpose: Purpose, request: &Request) -> bool {
        self.sink.losses().is_active()
            && matches!((purpose, request), (Purpose::Purchase | Purpose::Cancel, Request::Range(_) | Request::Txn(_)))
    }

    /// Makes a call with failover. Each attempt is recorded as a separate call, and the timeout covers all attempts together.
    async fn call_through(
        &mut self,
        balancer: &Balancer,
        timeout: Duration,
        purpose: Purpose,
        orders: &[OrderKey],
        request: Request,
        cost: Option<Cost>,
    ) -> CallOutcome {
        let mut deadline = Instant::now() + timeout;
        let mut attempts = 0;
        let mut last_member = None;
        while let Some((member, client)) = balancer.pick(deadline, last_member).await {
            attempts += 1;
            last_member = Some(member);
            let payment = match self.pay(member, purpose, cost, timeout).await {
                Ok(payment) => payment,
                Err(refusal) => return self.record_unsent(member, purpose, orders, &request, refusal).await,
            };
            // ticketcd itself caused the wait for room, so the wait must not shorten etcd's time to respond.
            deadline += payment.as_ref().map_or(Duration::ZERO, Payment::waited);
            let id = self.record_invoke(member, purpose, orders, &request).await;
            let outcome = client.call_until(&request, deadline).await.unwrap_or_else(|| errors::timed_out(timeout));
            self.settle(payment, &request, &outcome);
            let done = self.sink.now();
            let pause = balancer.retry_after(attempts, &request, &outcome).filter(|pause| Instant::now() + *pause < deadline);
            let outcome =
                self.record_return(member, client, purpose, &request, Return { id, done, outcome, retried: pause.is_some() }).await;
            match pause {
                None => return outcome,
                Some(Duration::ZERO) => {}
                Some(pause) => sleep(pause).await,
            }
        }
        self.record_unsent(self.member, purpose, orders, &request, balancer.no_member(timeout)).await
    }

    /// On an existing cluster, waits until there is room for a write and charges it.
    ///
    /// # Errors
    /// The outcome of a write that may not be sent.
    async fn pay(
        &mut self,
        member: MemberIndex,
        purpose: Purpose,
        cost: Option<Cost>,
        timeout: Duration,
    ) -> Result<Option<Payment>, CallOutcome> {
        let (Some(guest), Some(cost)) = (self.sink.guest(), cost) else { return Ok(None) };
        if let Some(payment) = guest.wallet().try_pay(member, cost, self.reservation.as_mut()) {
            return Ok(Some(payment));
        }
        quota::overtake_lost_writes(guest, &self.clients);
        let write = quota::HeldWrite { member, purpose, cost, timeout };
        // Boxed, because this is rare and would otherwise enlarge the future of every request.
        Box::pin(write.await_room(guest.wallet(), self.reservation.as_mut(), self.sink.interrupted())).await.map(Some)
    }

    fn settle(&self, payment: Option<Payment>, request: &Request, outcome: &CallOutcome) {
        let (Some(guest), Some(payment)) = (self.sink.guest(), payment) else { return };
        payment.settle(request, outcome);
        if matches!(outcome, CallOutcome::Unknown { .. }) {
            quota::overtake_lost_writes(guest, &self.clients);
        }
    }

    /// Records a call that fails with `outcome` without being sent. To the application, it looks like any other failed request.
    async fn record_unsent(
        &mut self,
        member: MemberIndex,
        purpose: Purpose,
        orders: &[OrderKey],
        request: &Request,
        outcome: CallOutcome,
    ) -> CallOutcome {
        let id = self.record_invoke(member, purpose, orders, request).await;
        self.sink.record(Event::Return(Return { id, done: self.sink.now(), outcome: outcome.clone(), retried: false })).await;
        outcome
    }

    async fn record_invoke(&mut self, member: MemberIndex, purpose: Purpose, orders: &[OrderKey], request: &Request) -> CallId {
        let id = CallId { worker: self.worker, sequence: self.sequence + 1 };
        let purpose = if self.is_in_background { Purpose::Background } else { purpose };
        let invoke = Invoke { id, member, sent: self.sink.now(), purpose, orders: orders.to_vec(), request: request.clone() };
        self.sink.record(Event::Invoke(invoke)).await;
        // The sequence advances only now, so that a call that is dropped while it waits for the recorder leaves no gap.
        self.sequence = id.sequence;
        if matches!(request, Request::Compact(_)) {
            // The checks accept "compacted" from any client only after this request in the history. The wait counts in the compaction's
            // latency.
            self.sink.outlast_clock_error().await;
        }
        id
    }

    /// Records the end of a call. Returns the recorded outcome, which is the one that the application gets.
    async fn record_return(
        &self,
        member: MemberIndex,
        client: &Client,
        purpose: Purpose,
        request: &Request,
        mut returned: Return,
    ) -> CallOutcome {
        match &returned.outcome {
            CallOutcome::Unknown { .. } => self.sink.outstanding().add(request, returned.done),
            CallOutcome::Ok(response) if self.may_lose(purpose, request) && response.wrote() && self.sink.losses().hits(Loss::Response) => {
                sleep(NOTICED_AFTER).await;
                returned.outcome = CallOutcome::lost();
                returned.done = self.sink.now();
            }
            _ => {}
        }
        let tokens = client.take_renewed_tokens();
        if tokens > 0 {
            self.sink.record(Event::TokensRenewed(TokensRenewed { at: returned.done, member, tokens })).await;
        }
        let outcome = returned.outcome.share();
        self.sink.record(Event::Return(returned)).await;
        outcome
    }

    /// Records that everything this worker sent is in the history.
    pub async fn close(self) {
        let closed = WorkerClosed { worker: self.worker, last_sequence: self.sequence };
        self.sink.record(Event::WorkerClosed(closed)).await;
    }
}
