//! The record: a clock, ids, a bounded queue of events, and a thread that hands each event to every reader.
//!
//! Producers wait when the queue is full, and the wait is counted: no event is ever dropped.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use ticketcd_history::driver::DriverIndex;
use ticketcd_history::event::Event;
use ticketcd_history::merging::clock::UNCERTAINTY_MAX;
use ticketcd_history::restore::Restore;
use ticketcd_history::{Nanos, nanos};
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

mod backlog;
pub mod clock;
mod guest;
pub mod losses;
pub mod outstanding;
mod pauses;
mod recorder;

pub use clock::Clock;
pub use guest::{Guest, LeaseTag};
pub use outstanding::OutstandingCalls;
pub use pauses::PauseWatch;
pub use recorder::{DriverQueue, Reader, Recorder, RecorderError};

/// Events that may wait for the recorder before producers have to.
const QUEUE_LENGTH: usize = 65_536;

/// Further room in the queue for producers that cannot await. They run on the thread that carries the members' heartbeats, so if the
/// load could fill their room, a slow recorder would cause elections.
const QUEUE_RESERVE: usize = 65_536;

/// Pause between two attempts to find room in the queue.
const RETRY_PAUSE: Duration = Duration::from_millis(1);

/// What every producer of a run needs: the clock, ids and the queue of events. Cloning shares all of it.
#[derive(Clone, Debug)]
pub struct Sink {
    clock: Clock,
    /// None when nothing is recorded.
    queue: Option<mpsc::Sender<Event>>,
    shared: Arc<Shared>,
}

#[derive(Debug, Default)]
struct Shared {
    workers: AtomicU32,
    subscriptions: AtomicU32,
    waited: AtomicU64,
    /// How many producers wait for room in the queue.
    waiting: AtomicU32,
    /// They line up here, and only the first one looks for room.
    line: tokio::sync::Mutex<()>,
    backlog: backlog::Backlog,
    outstanding: OutstandingCalls,
    guest: OnceLock<Guest>,
    losses: losses::Losses,
    interrupted: OnceLock<CancellationToken>,
    /// The scenario's `time_scale`.
    time_factor: OnceLock<f64>,
    /// Whether the events are merged with those of other processes.
    is_merged: bool,
    /// How uncertain the time of a driver's event may be, once the distance of the drivers is known.
    clock_uncertainty: OnceLock<Duration>,
    /// How often the cluster was restored, and the last restore.
    restores: watch::Sender<(u32, Option<Restore>)>,
}

/// The restores of the cluster that a task has not handled yet.
#[derive(Clone, Debug)]
pub struct Restores(watch::Receiver<(u32, Option<Restore>)>);

impl Restores {
    /// Waits for the next restore. It is cancel safe.
    pub async fn next(&mut self) -> Restore {
        while self.0.changed().await.is_ok() {
            if let (_, Some(restore)) = *self.0.borrow_and_update() {
                return restore;
            }
        }
        std::future::pending().await
    }
}

/// A producer's wait for room in the queue. It is counted when it ends, even if the producer is cancelled.
struct Waiting<'sink> {
    shared: &'sink Shared,
    since: Instant,
}

impl<'sink> Waiting<'sink> {
    fn begin(shared: &'sink Shared) -> Self {
        shared.waiting.fetch_add(1, Ordering::Relaxed);
        Self { shared, since: Instant::now() }
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.shared.waiting.fetch_sub(1, Ordering::Relaxed);
        self.shared.waited.fetch_add(nanos(self.since.elapsed()), Ordering::Relaxed);
    }
}

impl Sink {
    /// The producers' end of a recorder's queue. The clock starts now.
    fn new(queue: Option<mpsc::Sender<Event>>, is_merged: bool) -> Self {
        Self { clock: Clock::start(), queue, shared: Arc::new(Shared { is_merged, ..Shared::default() }) }
    }

    /// The sink of a driver, and the other end of its queue, from which the coordinator's polls are served.
    pub fn of_driver(driver: DriverIndex, clock: Clock) -> (Self, mpsc::Receiver<Event>) {
        let (queue, events) = mpsc::channel(QUEUE_LENGTH + QUEUE_RESERVE);
        let first = driver.first_id();
        let shared = Shared { workers: first.into(), subscriptions: first.into(), is_merged: true, ..Shared::default() };
        (Self { clock, queue: Some(queue), shared: Arc::new(shared) }, events)
    }

    /// Nothing is recorded: for commands that are no run.
    pub fn discarding() -> Self {
        Self::new(None, false)
    }

    pub fn clock(&self) -> Clock {
        self.clock
    }

    /// Sets the factor for [`Self::stretched`]. Only the first call has an effect.
    pub fn stretch_by(&self, factor: f64) {
        self.shared.time_factor.get_or_init(|| factor);
    }

    /// One of ticketcd's own intervals or timeouts, at the pace of the scenario. On a slow machine, work that kept its usual pace would
    /// take the CPU time that the scenario was slowed down to free.
    pub fn stretched(&self, time: Duration) -> Duration {
        self.shared.time_factor.get().map_or(time, |factor| time.mul_f64(*factor))
    }

    /// Now, on the run's clock.
    pub fn now(&self) -> Nanos {
        self.clock.now()
    }

    /// A moment of the run as an instant, to sleep until.
    pub fn instant(&self, at: Nanos) -> Instant {
        self.clock.instant(at)
    }

    /// Records an event. Waits while the queue is full. After the recorder has failed events are discarded: its failure
    /// ends the run.
    pub async fn record(&self, event: Event) {
        let Some(queue) = &self.queue else { return };
        if matches!(event, Event::WatchBatch(_) | Event::AuditPage(_)) {
            self.await_room().await;
        }
        let has_room = || queue.capacity() > QUEUE_RESERVE || queue.is_closed();
        if self.shared.waiting.load(Ordering::Relaxed) > 0 || !has_room() {
            let _waiting = Waiting::begin(&self.shared);
            let _first = self.shared.line.lock().await;
            while !has_room() {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        }
        self.record_blocking(event);
    }

    /// Waits while too many bytes are queued. Whoever makes calls does this between operations, where it adds to no call's latency.
    pub async fn await_room(&self) {
        let is_full = || self.shared.backlog.is_full(|| self.backlog()) && !self.is_closed();
        if is_full() {
            let began = Instant::now();
            while is_full() {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            self.shared.waited.fetch_add(nanos(began.elapsed()), Ordering::Relaxed);
        }
    }

    /// Records an event from code that cannot await. It blocks the thread only once the reserve of the queue is full too.
    pub fn record_blocking(&self, mut event: Event) {
        let Some(queue) = &self.queue else { return };
        let bytes = event.payload_bytes();
        while let Err(mpsc::error::TrySendError::Full(rejected)) = queue.try_send(event) {
            event = rejected;
            std::thread::sleep(RETRY_PAUSE);
            self.shared.waited.fetch_add(nanos(RETRY_PAUSE), Ordering::Relaxed);
        }
        self.shared.backlog.add(bytes, || self.backlog());
    }

    /// Whether the recorder has failed, so that events are discarded.
    pub fn is_closed(&self) -> bool {
        self.queue.as_ref().is_some_and(mpsc::Sender::is_closed)
    }

    /// How many events wait for the recorder.
    pub fn backlog(&self) -> usize {
        self.queue.as_ref().map_or(0, |queue| queue.max_capacity() - queue.capacity())
    }

    /// Waits until what was recorded so far precedes, in the history, whatever any other process records from then on. This is Spanner's
    /// commit wait.
    pub async fn outlast_clock_error(&self) {
        if self.shared.is_merged {
            tokio::time::sleep(self.clock_uncertainty()).await;
        }
    }

    /// How uncertain the time of a driver's event may be.
    pub fn clock_uncertainty(&self) -> Duration {
        self.shared.clock_uncertainty.get().copied().unwrap_or(UNCERTAINTY_MAX)
    }

    /// Sets [`Self::clock_uncertainty`]. Every process of a run must set the same before any driver sends a request.
    pub fn allow_clock_uncertainty(&self, uncertainty: Duration) {
        self.shared.clock_uncertainty.get_or_init(|| uncertainty);
    }

    /// How long producers have waited for the recorder so far, all together.
    pub fn waited(&self) -> Nanos {
        self.shared.waited.load(Ordering::Relaxed)
    }

    /// A number for a new worker: a task whose calls follow each other.
    pub fn next_worker(&self) -> u32 {
        self.shared.workers.fetch_add(1, Ordering::Relaxed)
    }

    /// A number for a new watch.
    pub fn next_subscription(&self) -> u32 {
        self.shared.subscriptions.fetch_add(1, Ordering::Relaxed)
    }

    /// Tells this process's clients that the cluster is an existing one. Call it before the first request.
    pub fn become_guest(&self, guest: Guest) {
        self.shared.guest.get_or_init(|| guest);
    }

    /// `None` unless the cluster is an existing one.
    pub fn guest(&self) -> Option<&Guest> {
        self.shared.guest.get()
    }

    /// Cancelled once the user has interrupted the run. This process's buyers then stop retrying.
    pub fn interrupted(&self) -> &CancellationToken {
        self.shared.interrupted.get_or_init(CancellationToken::new)
    }

    /// Sets the token of [`Self::interrupted`]. Call it before the first order.
    pub fn follow_interrupt(&self, interrupted: CancellationToken) {
        self.shared.interrupted.get_or_init(|| interrupted);
    }

    /// What the fault `lose_responses` does to this process's buyers.
    pub fn losses(&self) -> &losses::Losses {
        &self.shared.losses
    }

    /// Tells this process that the cluster was restored.
    pub fn announce_restore(&self, restore: Restore) {
        self.shared.restores.send_modify(|restores| *restores = (restores.0 + 1, Some(restore)));
    }

    /// How often the cluster was restored. Revisions that were learnt under a lower count may belong to other writes now.
    pub fn restore_count(&self) -> u32 {
        self.shared.restores.borrow().0
    }

    /// Follows the restores from now on.
    pub fn restores(&self) -> Restores {
        Restores(self.shared.restores.subscribe())
    }

    /// The requests that were given up without a response: the drain has to outlast them.
    pub fn outstanding(&self) -> &OutstandingCalls {
        &self.shared.outstanding
    }
}

#[deprecated(note = "renamed to `OutstandingCalls`")]
pub type Unanswered = OutstandingCalls;

#[deprecated(note = "renamed to `DriverQueue`")]
pub type Lane = DriverQueue;

#[cfg(test)]
mod tests {
    use ticketcd_history::event::Ended;
    use ticketcd_history::request::{KeyValue, Request};
    use ticketcd_history::watch::{WatchBatch, WatchBody, WatchEvent};

    use super::*;

    #[tokio::test]
    async fn a_discarding_sink_takes_events_without_a_recorder() {
        let sink = Sink::discarding();
        for at in 0..100_000 {
            sink.record(Event::Ended(Ended { at, interrupted: false, stopped: None })).await;
        }
        assert_eq!(sink.waited(), 0);
    }

    #[tokio::test]
    async fn a_queue_that_the_load_has_filled_still_takes_the_events_of_links() {
        let (sink, mut events) = Sink::of_driver(DriverIndex { position: 0 }, Clock::start());
        let event = || Event::Ended(Ended { at: 0, interrupted: false, stopped: None });
        for _ in 0..QUEUE_LENGTH {
            sink.record(event()).await;
        }
        let mut of_load = Box::pin(sink.record(event()));
        tokio::time::timeout(Duration::ZERO, &mut of_load).await.expect_err("the load waits");
        sink.record_blocking(event());
        assert_eq!((sink.backlog(), sink.waited()), (QUEUE_LENGTH + 1, 0));
        events.recv_many(&mut Vec::new(), 2).await;
        of_load.await;
        assert_eq!(sink.backlog(), QUEUE_LENGTH);
    }

    #[test]
    fn clones_share_ids_and_outstanding_calls() {
        let (sink, clone) = (Sink::discarding(), Sink::discarding());
        assert_eq!((clone.next_worker(), sink.next_worker()), (0, 0), "two sinks share nothing");
        let clone = sink.clone();
        assert_eq!((clone.next_worker(), sink.next_worker(), clone.next_subscription()), (1, 2, 0));
        clone.outstanding().add(&Request::Unlock { key: "lock".into() }, 7);
        assert_eq!(sink.outstanding().given_up().unconditional, 7);
    }

    #[tokio::test]
    async fn a_few_large_events_fill_the_queue() {
        let (sink, mut events) = Sink::of_driver(DriverIndex { position: 0 }, Clock::start());
        let kv = KeyValue { value: vec![0_u8; backlog::BYTES_MAX / 4].into(), ..KeyValue::default() };
        let body = WatchBody::Events(vec![WatchEvent::new(false, kv)]);
        let large = Event::WatchBatch(WatchBatch { subscription: 0, at: 0, revision: 2, body });
        for _ in 0..4 {
            sink.record(large.clone()).await;
        }
        let mut fifth = Box::pin(sink.record(large));
        tokio::time::timeout(Duration::ZERO, &mut fifth).await.expect_err("the watch waits");
        events.recv().await;
        fifth.await;
        assert_eq!(sink.backlog(), 4);
    }
}
