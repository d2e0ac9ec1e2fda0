//! The record: a clock, ids, a bounded queue of events, and a thread that hands each event to every reader.
//!
//! Producers wait when the queue is full, and the wait is counted: no event is ever dropped.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use ticketcd_history::driver::DriverIndex;
use ticketcd_history::event::Event;
use ticketcd_history::merging::clock::UNCERTAINTY_MAX;
use ticketcd_history::{Nanos, nanos};
use tokio::sync::mpsc;

pub mod clock;
mod recorder;
pub mod unanswered;

pub use clock::Clock;
pub use recorder::{Lane, Reader, Recorder, RecorderError};
pub use unanswered::Unanswered;

/// Events that may wait for the recorder before producers have to.
const QUEUE_LENGTH: usize = 65_536;

/// Pause between two attempts of a producer that cannot await room in the queue.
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
    unanswered: Unanswered,
    /// Whether the events are merged with those of other processes.
    is_merged: bool,
}

impl Sink {
    /// The producers' end of a recorder's queue. The clock starts now.
    fn new(queue: Option<mpsc::Sender<Event>>, is_merged: bool) -> Self {
        Self { clock: Clock::start(), queue, shared: Arc::new(Shared { is_merged, ..Shared::default() }) }
    }

    /// The sink of a driver, and the other end of its queue, from which the coordinator's polls are served.
    pub fn of_driver(driver: DriverIndex, clock: Clock) -> (Self, mpsc::Receiver<Event>) {
        let (queue, events) = mpsc::channel(QUEUE_LENGTH);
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
        let Err(mpsc::error::TrySendError::Full(event)) = queue.try_send(event) else { return };
        let since = Instant::now();
        // A closed queue means that the recorder failed, which `Recorder::finish` reports.
        let _ = queue.send(event).await;
        self.shared.waited.fetch_add(nanos(since.elapsed()), Ordering::Relaxed);
    }

    /// Records an event from code that cannot await. While the queue is full it blocks the thread; the recorder has another one.
    pub fn record_blocking(&self, mut event: Event) {
        let Some(queue) = &self.queue else { return };
        while let Err(mpsc::error::TrySendError::Full(rejected)) = queue.try_send(event) {
            event = rejected;
            std::thread::sleep(RETRY_PAUSE);
            self.shared.waited.fetch_add(nanos(RETRY_PAUSE), Ordering::Relaxed);
        }
    }

    /// How many events wait for the recorder.
    pub fn backlog(&self) -> usize {
        self.queue.as_ref().map_or(0, |queue| queue.max_capacity() - queue.capacity())
    }

    /// Waits until what was recorded so far precedes, in the history, whatever any other process records from then on. This is Spanner's
    /// commit wait.
    pub async fn outlast_clock_error(&self) {
        if self.shared.is_merged {
            tokio::time::sleep(UNCERTAINTY_MAX).await;
        }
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

    /// The requests that were given up without an answer: the drain has to outlast them.
    pub fn unanswered(&self) -> &Unanswered {
        &self.shared.unanswered
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_history::event::Ended;
    use ticketcd_history::request::Request;

    use super::*;

    #[tokio::test]
    async fn a_discarding_sink_takes_events_without_a_recorder() {
        let sink = Sink::discarding();
        for at in 0..100_000 {
            sink.record(Event::Ended(Ended { at, interrupted: false, stopped: None })).await;
        }
        assert_eq!(sink.waited(), 0);
    }

    #[test]
    fn clones_share_ids_and_unanswered_calls() {
        let (sink, clone) = (Sink::discarding(), Sink::discarding());
        assert_eq!((clone.next_worker(), sink.next_worker()), (0, 0), "two sinks share nothing");
        let clone = sink.clone();
        assert_eq!((clone.next_worker(), sink.next_worker(), clone.next_subscription()), (1, 2, 0));
        clone.unanswered().note(&Request::Unlock { key: "lock".into() }, 7);
        assert_eq!(sink.unanswered().given_up().unconditional, 7);
    }
}
