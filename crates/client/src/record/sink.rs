//! The producers' end of the queue of events.
//!
//! Producers wait when the queue is full, and the wait is counted: no event is ever dropped.

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use ticketcd_history::driver::DriverIndex;
use ticketcd_history::event::Event;
use ticketcd_history::{Nanos, nanos};
use tokio::sync::mpsc;

use super::backlog::Backlog;
use super::{Clock, RunState};

/// Events that may wait for the recorder before producers have to.
pub(super) const QUEUE_LENGTH: usize = 65_536;

/// Further room in the queue for producers that cannot await. They run on the thread that carries the members' heartbeats, so if the
/// load could fill their room, a slow recorder would cause elections.
pub(super) const QUEUE_RESERVE: usize = 65_536;

/// Pause between two attempts to find room in the queue.
const RETRY_PAUSE: Duration = Duration::from_millis(1);

/// Takes the events of a run. All clones write to the same queue.
///
/// Whoever records an event also needs the run's clock and ids, so a sink dereferences to the [`RunState`] that it was opened for. Code
/// that records nothing should hold only that state, because the recorder cannot finish while a sink exists.
#[derive(Clone, Debug)]
pub struct Sink {
    /// `None` when nothing is recorded.
    queue: Option<mpsc::Sender<Event>>,
    congestion: Arc<Congestion>,
    state: Arc<RunState>,
}

/// How full the queue is, and who waits for it.
#[derive(Debug, Default)]
struct Congestion {
    backlog: Backlog,
    /// How many producers are waiting for room in the queue.
    waiting: AtomicU32,
    /// They line up here, and only the first one looks for room.
    line: tokio::sync::Mutex<()>,
    /// The total time that producers have waited, in nanoseconds.
    waited: AtomicU64,
}

/// A producer's wait for room in the queue. It is counted when it ends, even if the producer is cancelled.
struct Waiting<'sink> {
    congestion: &'sink Congestion,
    since: Instant,
}

impl<'sink> Waiting<'sink> {
    fn begin(congestion: &'sink Congestion) -> Self {
        congestion.waiting.fetch_add(1, Ordering::Relaxed);
        Self { congestion, since: Instant::now() }
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.congestion.waiting.fetch_sub(1, Ordering::Relaxed);
        self.congestion.waited.fetch_add(nanos(self.since.elapsed()), Ordering::Relaxed);
    }
}

impl Sink {
    /// Creates a queue, and returns both of its ends.
    pub(super) fn open(state: RunState) -> (Self, mpsc::Receiver<Event>) {
        let (queue, events) = mpsc::channel(QUEUE_LENGTH + QUEUE_RESERVE);
        (Self { queue: Some(queue), congestion: Arc::default(), state: Arc::new(state) }, events)
    }

    /// The sink of a driver, and the other end of its queue, from which the coordinator's polls are served.
    pub fn of_driver(driver: DriverIndex, clock: Clock) -> (Self, mpsc::Receiver<Event>) {
        Self::open(RunState::of_driver(driver, clock))
    }

    /// A sink that records nothing, for commands that are not a run.
    pub fn discarding() -> Self {
        Self { queue: None, congestion: Arc::default(), state: Arc::new(RunState::of_single_process()) }
    }

    pub fn state(&self) -> &Arc<RunState> {
        &self.state
    }

    /// Records an event. Waits while the queue is full. Once the recorder has failed, events are discarded, because its
    /// failure ends the run anyway.
    pub async fn record(&self, event: Event) {
        let Some(queue) = &self.queue else { return };
        if matches!(event, Event::WatchBatch(_) | Event::AuditPage(_)) {
            self.await_room().await;
        }
        let has_room = || queue.capacity() > QUEUE_RESERVE || queue.is_closed();
        if self.congestion.waiting.load(Ordering::Relaxed) > 0 || !has_room() {
            let _waiting = Waiting::begin(&self.congestion);
            let _first = self.congestion.line.lock().await;
            while !has_room() {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        }
        self.record_blocking(event);
    }

    /// Waits while too many bytes are queued. Workers call this between operations, so that the wait adds to no latency.
    pub async fn await_room(&self) {
        let is_full = || self.congestion.backlog.is_full(|| self.backlog()) && !self.is_closed();
        if is_full() {
            let began = Instant::now();
            while is_full() {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            self.congestion.waited.fetch_add(nanos(began.elapsed()), Ordering::Relaxed);
        }
    }

    /// Records an event from code that cannot await. It blocks the thread only once the reserve of the queue is full too.
    pub fn record_blocking(&self, mut event: Event) {
        let Some(queue) = &self.queue else { return };
        let bytes = event.payload_bytes();
        while let Err(mpsc::error::TrySendError::Full(rejected)) = queue.try_send(event) {
            event = rejected;
            std::thread::sleep(RETRY_PAUSE);
            self.congestion.waited.fetch_add(nanos(RETRY_PAUSE), Ordering::Relaxed);
        }
        self.congestion.backlog.add(bytes, || self.backlog());
    }

    /// Whether the recorder has failed, so that events are discarded.
    pub fn is_closed(&self) -> bool {
        self.queue.as_ref().is_some_and(mpsc::Sender::is_closed)
    }

    /// How many events wait for the recorder.
    pub fn backlog(&self) -> usize {
        self.queue.as_ref().map_or(0, |queue| queue.max_capacity() - queue.capacity())
    }

    /// How long producers have waited for the recorder so far, all together.
    pub fn waited(&self) -> Nanos {
        self.congestion.waited.load(Ordering::Relaxed)
    }
}

impl Deref for Sink {
    type Target = RunState;

    fn deref(&self) -> &RunState {
        &self.state
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_history::event::Ended;
    use ticketcd_history::request::{KeyValue, Request};
    use ticketcd_history::watch::{WatchBatch, WatchBody, WatchEvent};

    use super::super::backlog::BYTES_MAX;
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
        let kv = KeyValue { value: vec![0_u8; BYTES_MAX / 4].into(), ..KeyValue::default() };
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
