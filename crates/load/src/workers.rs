//! The workers of this process.
//!
//! In the closed model a worker begins when its last operation is over and it has thought. In the open model operations are handed out when
//! they are due, whether the cluster keeps up or not.

use std::collections::VecDeque;
use std::ops::Range;
use std::panic::resume_unwind;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use rand_distr::Exp1;
use ticketcd_base::settings::streams::stream;
use ticketcd_base::settings::types::{Arrivals as ArrivalSettings, Pinning};
use ticketcd_client::etcd::{Balancer, Client, RecordingClient, member_of_worker};
use ticketcd_client::record::{Clock, Sink};
use ticketcd_history::Nanos;
use ticketcd_history::event::ShedOperation;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use super::arrivals::Arrivals;
use super::generator::{Counts, Generator, Interval, ShedQueue};
use super::settings::Load as LoadSettings;
use super::worker::{Pending, Worker};
use super::workload::ActiveWorkload;

/// Pause after an operation without a response. A member that is down refuses at once: workers that retry at once
/// would fill the record with refusals and take processor time from the members that are up.
const NO_RESPONSE_PAUSE: Duration = Duration::from_millis(50);

/// How long an operation that finds every worker busy waits for one before it is shed. Response time counts from when it
/// was due, so the wait is not hidden.
const QUEUE_WAIT_MAX: Nanos = Duration::from_millis(100).as_nanos() as Nanos;

/// The balancer for clients of this load, if they fail over. `clients` are in the order of the members.
pub fn balancer(settings: &LoadSettings, clients: &[Client]) -> Option<Arc<Balancer>> {
    (settings.members == Pinning::Failover).then(|| Balancer::start(clients, settings.keep_alive))
}

/// The part of a load that one process runs.
#[derive(Clone, Debug)]
pub struct Share {
    /// The numbers of its workers.
    pub workers: Range<u32>,
    /// Of every so many arrivals it takes the one at `position`. All processes generate the same arrivals from the seed.
    pub of: usize,
    pub position: usize,
}

impl Share {
    pub fn whole(settings: &LoadSettings) -> Self {
        Self { workers: 0..settings.buyers, of: 1, position: 0 }
    }
}

pub struct Workers {
    workload: Arc<dyn ActiveWorkload>,
    /// None while they work.
    idle: Mutex<Vec<Running>>,
    counters: Arc<Counters>,
    shed: ShedQueue,
    share: Share,
    seed: u64,
    sink: Sink,
}

impl Generator for Workers {
    fn generate<'a>(&'a self, interval: Interval, over: &'a CancellationToken) -> Pending<'a, ()> {
        Box::pin(async move {
            let workers = self.take();
            let workers = if let ArrivalSettings::Closed(closed) = &interval.arrivals {
                let work = |worker: Running| worker.work_until(closed.think.0, self.sink.clock(), over.clone());
                workers.into_iter().map(work).collect::<JoinSet<_>>().join_all().await
            } else {
                let random = stream(self.seed, "arrivals", interval.stream);
                self.dispatch(workers, Arrivals::new(interval.arrivals, interval.base_rate, interval.duration, random), over).await
            };
            *self.idle.lock().unwrap_or_else(PoisonError::into_inner) = workers;
        })
    }

    fn counts(&self) -> Counts {
        Counts { recorder_wait: self.sink.waited(), ..*self.counters.lock() }
    }

    fn take_shed(&self, limit: usize) -> Vec<ShedOperation> {
        self.shed.take(limit)
    }

    fn close(&self) -> Pending<'_, ()> {
        Box::pin(async {
            // Together, for a worker whose member hangs takes its time.
            self.take().into_iter().map(|running| running.worker.close()).collect::<JoinSet<()>>().join_all().await;
            self.workload.close().await;
        })
    }
}

impl Workers {
    /// Workers that do what `workload` does. `clients` are in the order of the members, one each, at least one.
    pub fn new(
        settings: &LoadSettings,
        share: Share,
        seed: u64,
        workload: Box<dyn ActiveWorkload>,
        clients: &[Client],
        sink: Sink,
    ) -> Self {
        let workload: Arc<dyn ActiveWorkload> = workload.into();
        let counters = Arc::new(Counters::default());
        let balancer = balancer(settings, clients);
        let worker = |number: u32| {
            let member = member_of_worker(number as usize, clients);
            let client = RecordingClient::new(clients.to_vec(), member, settings.timeout.0, sink.clone()).through(balancer.clone());
            let (worker, thoughts) = (Arc::clone(&workload).worker(number, client), stream(seed, "thoughts", number));
            Running { worker, thoughts, pinning: settings.members, counters: Arc::clone(&counters) }
        };
        let idle = Mutex::new(share.workers.clone().map(worker).collect());
        Self { workload, idle, counters, shed: ShedQueue::default(), share, seed, sink }
    }

    fn take(&self) -> Vec<Running> {
        std::mem::take(&mut self.idle.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// The open model: dispatches the arrivals until `over`, each to the worker that has been idle for longest. In-flight operations
    /// complete. Returns the workers.
    async fn dispatch(&self, workers: Vec<Running>, arrivals: Arrivals, over: &CancellationToken) -> Vec<Running> {
        let (counters, clock) = (&self.counters, self.sink.clock());
        let began = clock.now();
        let own = arrivals.skip(self.share.position).step_by(self.share.of);
        let mut arrivals = own.map(|offset| began.saturating_add(offset)).peekable();
        let mut waiting: VecDeque<Nanos> = VecDeque::new();
        // A shed operation would have waited at least until a worker is free again, so it is kept until then.
        let mut shed: Vec<Nanos> = Vec::new();
        let end_waits = |shed: &mut Vec<Nanos>, now: Nanos| {
            self.shed.extend(shed.drain(..).map(|due| ShedOperation { due, waited: now.saturating_sub(due) }));
        };
        let mut idle: VecDeque<Running> = workers.into();
        let mut busy: JoinSet<Running> = JoinSet::new();
        // Whatever was due then and still waits has found no free buyer.
        let mut looked_at = 0;
        loop {
            let now = clock.now();
            while let Some(due) = arrivals.next_if(|due| *due <= now) {
                counters.lock().offered += 1;
                waiting.push_back(due);
            }
            // If this process was late, an operation may be overdue without having looked for a worker. It gets that chance first.
            while let Some(due) = waiting.pop_front_if(|due| *due <= looked_at && now - *due > QUEUE_WAIT_MAX) {
                counters.lock().shed += 1;
                shed.push(due);
            }
            if !shed.is_empty() && !idle.is_empty() {
                end_waits(&mut shed, now);
            }
            while !waiting.is_empty()
                && let Some(mut worker) = idle.pop_front()
                && let Some(due) = waiting.pop_front()
            {
                if due <= looked_at {
                    counters.lock().waited_for_buyer += 1;
                }
                busy.spawn(async move {
                    worker.operate(due).await;
                    worker
                });
            }
            looked_at = now;
            let next = arrivals.peek().map(|due| Instant::from_std(clock.instant(*due)));
            tokio::select! {
                () = over.cancelled() => break,
                // A load that lost a worker is not the load of the scenario.
                Some(done) = busy.join_next() => idle.push_back(done.unwrap_or_else(|error| resume_unwind(error.into_panic()))),
                () = sleep_until(next.unwrap_or_else(Instant::now)), if next.is_some() => {}
            }
        }
        counters.lock().shed += waiting.len() as u64;
        shed.extend(waiting);
        if let Some(done) = busy.join_next().await {
            idle.push_back(done.unwrap_or_else(|error| resume_unwind(error.into_panic())));
        }
        end_waits(&mut shed, clock.now());
        idle.extend(busy.join_all().await);
        idle.into()
    }
}

/// A worker of a load, whose operations are counted.
struct Running {
    worker: Box<dyn Worker>,
    /// Draws the pauses between its operations.
    thoughts: ChaCha8Rng,
    pinning: Pinning,
    counters: Arc<Counters>,
}

impl Running {
    /// Runs one operation that was due at `due`. Returns whether it was answered.
    async fn operate(&mut self, due: Nanos) -> bool {
        if self.pinning == Pinning::Balanced {
            self.worker.client().rotate();
        }
        self.counters.lock().started += 1;
        let responded = self.worker.operate(due).await;
        let mut counts = self.counters.lock();
        counts.ended += 1;
        counts.responded += u64::from(responded);
        responded
    }

    /// The closed model: works until `over`; the in-flight operation completes.
    async fn work_until(mut self, think_mean: Duration, clock: Clock, over: CancellationToken) -> Self {
        // Workers start spread over the first think time.
        let mut thought: f64 = if think_mean.is_zero() { 0.0 } else { self.thoughts.random() };
        let mut rest = Duration::ZERO;
        loop {
            let pause = think_mean.mul_f64(thought).max(rest);
            if !pause.is_zero() {
                // Both ends are an end of the pause.
                let _ = timeout(pause, over.cancelled()).await;
            }
            if over.is_cancelled() {
                return self;
            }
            self.counters.lock().offered += 1;
            let responded = self.operate(clock.now()).await;
            thought = if think_mean.is_zero() { 0.0 } else { self.thoughts.sample(Exp1) };
            rest = if responded { Duration::ZERO } else { NO_RESPONSE_PAUSE };
        }
    }
}

/// The counts so far, shared by all workers.
#[derive(Default)]
struct Counters(Mutex<Counts>);

impl Counters {
    fn lock(&self) -> MutexGuard<'_, Counts> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
