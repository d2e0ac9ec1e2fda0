//! The workers that run in this process.
//!
//! In a closed-loop load, a worker starts its next operation after the previous one has ended and its think time has passed. In an
//! open-loop load, operations are handed to the workers when they are due, whether or not the cluster keeps up. A fan who finds no
//! idle worker gets a new one.

use std::collections::VecDeque;
use std::panic::resume_unwind;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use rand_distr::Exp1;
use ticketcd_base::settings::streams::stream;
use ticketcd_base::settings::types::{Arrivals as ArrivalSettings, Pinning};
use ticketcd_client::etcd::{Balancer, Client, RecordingClient, find_leader, member_of_worker};
use ticketcd_client::record::{Clock, Sink};
use ticketcd_client::space::Reservation;
use ticketcd_history::event::{Connecting, Event, ShedOperation};
use ticketcd_history::{MemberIndex, Nanos};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};
use tokio_util::sync::CancellationToken;

use super::arrivals::Arrivals;
use super::fans::{Fan, Fans, Visit};
use super::generator::{Counts, Interval, LoadGenerator, ShedQueue};
use super::settings::Load as LoadSettings;
use super::share::Share;
use super::throttle::Throttle;
use super::worker::{Pending, Worker};
use super::workload::{ActiveWorkload, Opening, SeedError};

/// The pause after an operation that got no response. A member that is down refuses connections immediately, so workers that retried
/// without a pause would fill the history with refusals and take CPU time from the members that are up.
const NO_RESPONSE_PAUSE: Duration = Duration::from_millis(50);

/// How long an operation waits for a free worker before it is shed (dropped and counted). Response time is measured from when the
/// operation was due, so it includes this wait.
const QUEUE_WAIT_MAX: Nanos = Duration::from_millis(100).as_nanos() as Nanos;

/// How often the progress of opening the connections is recorded.
const CONNECTING_INTERVAL: Duration = Duration::from_millis(250);

/// How many logins each member gets at a time, from all processes together. A login keeps one of the member's CPUs busy for a tenth of a
/// second, and an existing cluster needs its CPUs for others too.
const LOGINS: u32 = 8;
const LOGINS_AS_GUEST: u32 = 2;

/// Starts a balancer over `clients` (one per member, in member order) if the scenario's clients fail over between members.
pub fn balancer(settings: &LoadSettings, clients: &[Client]) -> Option<Arc<Balancer>> {
    if settings.members == Pinning::Failover { Some(Balancer::start(clients, settings.keep_alive)) } else { None }
}

/// How many more operations may become due in an interval, if that is limited.
#[derive(Clone)]
struct Allowance {
    shared: Option<Arc<AtomicU64>>,
    /// Whether one more operation is set aside for this worker.
    has_own: bool,
}

impl Allowance {
    fn new(total: Option<u64>) -> Self {
        Self { shared: total.map(|total| Arc::new(AtomicU64::new(total))), has_own: false }
    }

    /// A worker's view of the allowance, with one operation set aside for it if any is left.
    fn for_worker(&mut self) -> Self {
        Self { has_own: self.take(), shared: self.shared.clone() }
    }

    /// Takes one operation from the allowance. Returns false if none is left.
    fn take(&mut self) -> bool {
        let Some(left) = &self.shared else { return true };
        std::mem::take(&mut self.has_own) || left.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1)).is_ok()
    }
}

/// An operation of an open loop that is due, and is waiting for a worker.
struct Arrival {
    due: Nanos,
    /// On an existing cluster, the room for its writes.
    reservation: Option<Reservation>,
}

/// The workers of this process, as a [`LoadGenerator`].
pub struct Workers {
    workload: Arc<dyn ActiveWorkload>,
    /// Holds the workers between intervals, and is empty while an interval runs.
    idle: Mutex<Vec<CountedWorker>>,
    /// The counts so far, shared by all workers.
    counters: Arc<Mutex<Counts>>,
    shed: ShedQueue,
    share: Share,
    fans: Option<Fans>,
    seed: u64,
    sink: Sink,
    /// One client for each member, and the balancer if the workers fail over.
    clients: Vec<Client>,
    balancer: Option<Arc<Balancer>>,
    pinning: Pinning,
    /// The members in `only_members`.
    chosen: Vec<MemberIndex>,
    /// The leader at the start of the load, if all workers are to use it.
    first_leader: OnceLock<MemberIndex>,
    timeout: Duration,
    /// Present on an existing cluster.
    throttle: Option<Arc<Throttle>>,
}

impl LoadGenerator for Workers {
    /// Runs the workers in a closed or an open loop until `stop` is cancelled, and then keeps them for the next interval.
    fn generate<'a>(&'a self, interval: Interval, stop: &'a CancellationToken) -> Pending<'a, ()> {
        Box::pin(async move {
            let mut workers = self.take_idle_workers();
            for counted in &mut workers {
                counted.worker.begin_interval(stop);
            }
            let mut allowance = Allowance::new(interval.total.map(|total| u64::from(self.share.of(total))));
            let workers = if let Some(fans) = &self.fans {
                self.serve_fans(fans, stop).await
            } else if let ArrivalSettings::Closed(closed) = &interval.arrivals {
                // Every worker gets its first operation before any gets a second one.
                let allowances: Vec<Allowance> = workers.iter().map(|_| allowance.for_worker()).collect();
                let run = |(worker, allowance): (CountedWorker, Allowance)| {
                    worker.run_closed_loop(closed.think.0, allowance, self.throttle.clone(), self.sink.clock(), stop.clone())
                };
                workers.into_iter().zip(allowances).map(run).collect::<JoinSet<_>>().join_all().await
            } else {
                let rng = stream(self.seed, "arrivals", interval.stream);
                let arrivals = Arrivals::new(interval.arrivals, interval.base_rate, interval.duration, rng);
                self.run_open_loop(workers, arrivals, allowance, stop).await
            };
            *self.idle.lock() = workers;
        })
    }

    fn counts(&self) -> Counts {
        let held_back = self.throttle.as_ref().map(|throttle| throttle.held_back()).unwrap_or_default();
        Counts { recorder_wait: self.sink.waited(), held_back, ..*self.counters.lock() }
    }

    fn take_shed(&self, limit: usize) -> Vec<ShedOperation> {
        self.shed.take(limit)
    }

    /// Closes the workers and then the workload. The workers are closed concurrently, because each may have to wait for a hung member.
    fn close(&self) -> Pending<'_, ()> {
        Box::pin(async {
            let closing: JoinSet<()> = self.take_idle_workers().into_iter().map(|counted| counted.worker.close()).collect();
            closing.join_all().await;
            self.workload.close().await;
        })
    }
}

impl Workers {
    /// Creates this process's share of the workers of `workload`, and spreads them over the members. `clients` has one client per member,
    /// in member order, and must not be empty.
    pub fn new(
        settings: &LoadSettings,
        share: Share,
        seed: u64,
        workload: Box<dyn ActiveWorkload>,
        clients: &[Client],
        sink: Sink,
    ) -> Self {
        let workers = Self {
            workload: workload.into(),
            idle: Mutex::default(),
            counters: Arc::default(),
            shed: ShedQueue::default(),
            share,
            fans: settings.fans.clone(),
            seed,
            sink,
            clients: clients.to_vec(),
            balancer: balancer(settings, clients),
            pinning: settings.members,
            chosen: settings.chosen_members(),
            first_leader: OnceLock::new(),
            timeout: settings.timeout.0,
            throttle: None,
        };
        if workers.fans.is_none() {
            *workers.idle.lock() = workers.share.workers.clone().map(|number| workers.new_worker(number)).collect();
        }
        workers
    }

    fn new_worker(&self, number: u32) -> CountedWorker {
        let client = RecordingClient::new(self.clients.clone(), self.member_of(number), self.timeout, self.sink.clone());
        CountedWorker {
            worker: Arc::clone(&self.workload).worker(number, client.through(self.balancer.clone())),
            think_time_rng: stream(self.seed, "thoughts", number),
            pinning: self.pinning,
            counters: Arc::clone(&self.counters),
        }
    }

    /// The member that the worker or the fan with this number sends to, unless a balancer chooses.
    fn member_of(&self, number: u32) -> MemberIndex {
        match self.first_leader.get() {
            Some(leader) => *leader,
            None if self.chosen.is_empty() => member_of_worker(number as usize, &self.clients),
            None => self.chosen[number as usize % self.chosen.len()],
        }
    }

    /// Sets the throttle. If there is one, no operation starts before the throttle allows it.
    #[must_use]
    pub fn throttled_by(self, throttle: Option<Arc<Throttle>>) -> Self {
        Self { throttle, ..self }
    }

    /// Opens the workers' connections and logs them in, so that no operation waits for that. If it fails, the workers are closed.
    pub async fn connect(&self, stop: &CancellationToken) -> Result<(), SeedError> {
        let connected = stop.run_until_cancelled(self.open_connections()).await.unwrap_or(Err(SeedError::Stopped));
        if connected.is_err() {
            self.close().await;
        }
        connected
    }

    async fn open_connections(&self) -> Result<(), SeedError> {
        let members = if self.pinning == Pinning::Leader { vec![self.leader().await?] } else { self.chosen.clone() };
        let is_used = |position: usize| members.is_empty() || members.iter().any(|member| member.index() == position);
        let clients: Vec<Client> =
            self.clients.iter().enumerate().filter(|(position, _)| is_used(*position)).map(|(_, client)| client.clone()).collect();
        let logins_in_all_processes = if self.throttle.is_some() { LOGINS_AS_GUEST } else { LOGINS };
        let logins = self.share.of(logins_in_all_processes) as usize;
        let mut connecting = pin!(async {
            let Some(balancer) = &self.balancer else { return Client::connect_all(&clients, logins).await };
            balancer.connect_all(logins).await;
            Ok(())
        });
        let began = self.sink.now();
        let mut recorded = 0;
        let requested = clients.iter().map(Client::connections).sum::<usize>() as u32;
        self.sink.record(Event::Connecting(Connecting { requested, ..Connecting::default() })).await;
        loop {
            let outcome = timeout(CONNECTING_INTERVAL, &mut connecting).await;
            let open = match &self.balancer {
                Some(balancer) => balancer.connected(),
                None => clients.iter().map(Client::connected).sum(),
            };
            let opened = (open as u32).saturating_sub(recorded);
            recorded += opened;
            self.sink.record(Event::Connecting(Connecting { requested: 0, opened, took: self.sink.now() - began })).await;
            if let Ok(outcome) = outcome {
                return outcome.map_err(SeedError::Login);
            }
        }
    }

    /// Lets the workload set up what it holds throughout the load. Call this once, before the first interval. If it fails, the workers are
    /// closed, which releases what was set up so far.
    pub async fn open(&self, stop: &CancellationToken) -> Result<(), SeedError> {
        let client =
            RecordingClient::new(self.clients.clone(), MemberIndex(0), self.timeout, self.sink.clone()).through(self.balancer.clone());
        let Share { processes, position, .. } = self.share;
        let members = self.clients.len();
        let throttle = self.throttle.as_ref();
        let mut opened = self.workload.open(Opening { processes, position, client: &client, members, stop, throttle }).await;
        if opened.is_ok() && self.pinning == Pinning::Leader {
            opened = self.move_to_leader().await;
        }
        if opened.is_err() {
            self.close().await;
        }
        opened
    }

    async fn leader(&self) -> Result<MemberIndex, SeedError> {
        find_leader(&self.clients, self.timeout).await.ok_or(SeedError::NoLeader)
    }

    async fn move_to_leader(&self) -> Result<(), SeedError> {
        let leader = self.leader().await?;
        self.first_leader.get_or_init(|| leader);
        for counted in self.idle.lock().iter_mut() {
            counted.worker.client().move_to(leader);
        }
        Ok(())
    }

    fn take_idle_workers(&self) -> Vec<CountedWorker> {
        std::mem::take(&mut self.idle.lock())
    }

    /// Lets this process's fans in as they arrive, until `stop` is cancelled. Returns the workers after their last fans have left.
    ///
    /// A worker serves one fan after another, as a shop's threads would, so memory depends on how many fans wait at once and not on the
    /// size of the crowd.
    async fn serve_fans(&self, fans: &Fans, stop: &CancellationToken) -> Vec<CountedWorker> {
        let clock = self.sink.clock();
        let began = clock.now();
        let mut idle: Vec<CountedWorker> = Vec::new();
        let mut busy: JoinSet<CountedWorker> = JoinSet::new();
        let Share { workers, position, processes } = self.share.clone();
        for (fan, offset) in fans.arrivals(self.seed, workers, position as u32, processes as u32) {
            let arrival = began.saturating_add(offset);
            if arrival > clock.now() {
                stop.run_until_cancelled(sleep_until(clock.instant(arrival).into())).await;
            }
            if stop.is_cancelled() {
                break;
            }
            while let Some(done) = busy.try_join_next() {
                idle.push(done.unwrap_or_else(|error| resume_unwind(error.into_panic())));
            }
            let mut worker = idle.pop().unwrap_or_else(|| {
                let mut counted = self.new_worker(fan.number);
                counted.worker.begin_interval(stop);
                counted
            });
            worker.worker.client().move_to(self.member_of(fan.place));
            self.counters.lock().offered += 1;
            busy.spawn(worker.serve(fan, arrival, fans.patience.0, self.throttle.clone(), stop.clone()));
            // Thousands of fans may be due at once, and the first of them should not wait until the last has a worker.
            tokio::task::coop::consume_budget().await;
        }
        idle.extend(busy.join_all().await);
        idle
    }

    /// Runs an open-loop load until `stop` is cancelled. Each arrival goes to the worker that has been idle the longest, and is shed if
    /// no worker becomes free in time. Returns the workers after their last operations have ended.
    async fn run_open_loop(
        &self,
        workers: Vec<CountedWorker>,
        arrivals: Arrivals,
        mut allowance: Allowance,
        stop: &CancellationToken,
    ) -> Vec<CountedWorker> {
        let counters = &self.counters;
        let clock = self.sink.clock();
        let began = clock.now();
        let own_arrivals = arrivals.skip(self.share.position).step_by(self.share.processes);
        let mut arrivals = own_arrivals.map(|offset| began.saturating_add(offset)).peekable();
        let mut waiting: VecDeque<Arrival> = VecDeque::new();
        // A shed operation is reported only once a worker is free again, because that is how long it would have had to wait.
        let mut shed: Vec<Nanos> = Vec::new();
        let report_shed = |shed: &mut Vec<Nanos>, now: Nanos| {
            self.shed.extend(shed.drain(..).map(|due| ShedOperation { due, waited: now.saturating_sub(due) }));
        };
        let mut idle: VecDeque<CountedWorker> = workers.into();
        let mut busy: JoinSet<CountedWorker> = JoinSet::new();
        // If an operation was due by the previous pass of the loop and is still waiting, that pass found no free worker for it.
        let mut previous_pass = 0;
        loop {
            let now = clock.now();
            while let Some(due) = arrivals.next_if(|due| *due <= now) {
                // An operation that is held back says nothing about the cluster, so it must not count as shed or add to the latency.
                let reservation = self.throttle.as_ref().and_then(|throttle| throttle.try_operation());
                let is_held_back = self.throttle.is_some() && reservation.is_none();
                if !is_held_back && allowance.take() {
                    counters.lock().offered += 1;
                    waiting.push_back(Arrival { due, reservation });
                }
            }
            // An operation may be overdue only because this process woke up late, so each gets one pass to find a worker.
            while let Some(arrival) = waiting.pop_front_if(|arrival| arrival.due <= previous_pass && now - arrival.due > QUEUE_WAIT_MAX) {
                counters.lock().shed += 1;
                shed.push(arrival.due);
            }
            if !shed.is_empty() && !idle.is_empty() {
                report_shed(&mut shed, now);
            }
            while !waiting.is_empty()
                && let Some(mut worker) = idle.pop_front()
                && let Some(Arrival { due, reservation }) = waiting.pop_front()
            {
                if due <= previous_pass {
                    counters.lock().waited_for_client += 1;
                }
                busy.spawn(async move {
                    worker.operate(due, reservation).await;
                    worker
                });
            }
            previous_pass = now;
            let next_due = arrivals.peek().map(|due| Instant::from_std(clock.instant(*due)));
            tokio::select! {
                () = stop.cancelled() => break,
                // A worker's panic is passed on, because the load would otherwise continue with fewer clients than the scenario asks for.
                Some(done) = busy.join_next() => idle.push_back(done.unwrap_or_else(|error| resume_unwind(error.into_panic()))),
                () = sleep_until(next_due.unwrap_or_else(Instant::now)), if next_due.is_some() => {}
            }
        }
        counters.lock().shed += waiting.len() as u64;
        shed.extend(waiting.into_iter().map(|arrival| arrival.due));
        if let Some(done) = busy.join_next().await {
            idle.push_back(done.unwrap_or_else(|error| resume_unwind(error.into_panic())));
        }
        report_shed(&mut shed, clock.now());
        idle.extend(busy.join_all().await);
        idle.into()
    }
}

/// A workload's worker, wrapped so that its operations are counted.
struct CountedWorker {
    worker: Box<dyn Worker>,
    think_time_rng: ChaCha8Rng,
    pinning: Pinning,
    counters: Arc<Mutex<Counts>>,
}

impl CountedWorker {
    /// Runs and counts one operation that was scheduled to start at `due`. Returns whether it got a response.
    async fn operate(&mut self, due: Nanos, reservation: Option<Reservation>) -> bool {
        // A balanced client sends each operation to the next member.
        if self.pinning == Pinning::Balanced {
            self.worker.client().rotate();
        }
        self.counters.lock().started += 1;
        self.worker.client().set_reservation(reservation);
        let responded = self.worker.operate(due).await;
        self.worker.client().set_reservation(None);
        // The worker waits for the recorder between operations, so that the wait is not measured as etcd's latency.
        self.worker.client().sink().await_room().await;
        let mut counts = self.counters.lock();
        counts.ended += 1;
        counts.responded += u64::from(responded);
        responded
    }

    /// Serves a fan. Only the protection of an existing cluster can make the fan wait, and the run reports that.
    async fn serve(
        mut self,
        fan: Fan,
        arrival: Nanos,
        patience: Duration,
        throttle: Option<Arc<Throttle>>,
        stop: CancellationToken,
    ) -> Self {
        let mut reservation = None;
        if let Some(throttle) = &throttle {
            let leaves_at = self.worker.client().sink().instant(arrival) + patience;
            reservation = stop.run_until_cancelled(timeout_at(leaves_at.into(), throttle.await_operation())).await.and_then(Result::ok);
        }
        self.worker.assign_fan(Visit { fan, is_held_back: throttle.is_some() && reservation.is_none() });
        self.operate(arrival, reservation).await;
        self
    }

    /// Runs one operation after another until `stop` is cancelled, with exponentially distributed think times between them. The
    /// operation that is in flight then is allowed to finish.
    async fn run_closed_loop(
        mut self,
        think_mean: Duration,
        mut allowance: Allowance,
        throttle: Option<Arc<Throttle>>,
        clock: Clock,
        stop: CancellationToken,
    ) -> Self {
        // The first think time is uniform, which spreads out the workers' first operations.
        let mut think_factor: f64 = if think_mean.is_zero() { 0.0 } else { self.think_time_rng.random() };
        let mut pause_min = Duration::ZERO;
        loop {
            let pause = think_mean.mul_f64(think_factor).max(pause_min);
            if !pause.is_zero() {
                // Sleeps for `pause`, but wakes up early if the load is stopped.
                let _ = timeout(pause, stop.cancelled()).await;
            }
            let reservation = match &throttle {
                Some(throttle) => stop.run_until_cancelled(throttle.await_operation()).await,
                None => None,
            };
            if stop.is_cancelled() || !allowance.take() {
                return self;
            }
            self.counters.lock().offered += 1;
            let responded = self.operate(clock.now(), reservation).await;
            think_factor = if think_mean.is_zero() { 0.0 } else { self.think_time_rng.sample(Exp1) };
            pause_min = if responded { Duration::ZERO } else { self.worker.back_off().max(NO_RESPONSE_PAUSE) };
        }
    }
}
