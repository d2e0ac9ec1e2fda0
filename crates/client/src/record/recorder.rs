//! The recorder: a thread that takes events from the queue and passes each one to every reader.

use std::sync::mpsc::{Receiver, SyncSender, TryRecvError, sync_channel};
use std::task::{Context, Poll, Waker};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use ticketcd_history::event::Event;
use ticketcd_history::merging::merge::{Merge, Placed};
use ticketcd_history::{Nanos, io_reason};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::{Clock, RunState, Sink};

/// How many batches from drivers may queue up for the recorder before polling the drivers blocks.
const DELIVERIES_MAX: usize = 256;
/// The index of this process's queue in a merge. The drivers' queues come after it.
const OWN_QUEUE: usize = 0;
/// How many events are passed to the readers before the recorder checks the time again.
const BATCH_LENGTH: usize = 1024;
/// Pause when the queue is empty. Producers never wake the recorder: under load that would be a system call for nearly every event.
/// Each round begins with cold CPU caches, so a few long rounds cost less than many short ones. The queue fills only slightly in this time.
const EMPTY_PAUSE: Duration = Duration::from_millis(20);
/// How often the readers can flush. The history writer ends a frame after 200 ms, so every event is in the file within 250 ms.
const IDLE_INTERVAL: Duration = Duration::from_millis(20);

/// A consumer of all events, such as the history writer, the live view or a check. An error means that an event cannot be recorded, which
/// ends the run.
pub trait Reader: Send {
    fn observe(&mut self, event: &Event) -> std::io::Result<()>;

    /// Called about every 20 ms, even if there are no events, so that the reader can flush.
    fn idle(&mut self) -> std::io::Result<()> {
        Ok(())
    }

    /// Called once, after the last event.
    fn finish(self: Box<Self>) -> std::io::Result<()> {
        Ok(())
    }
}

/// Why recording failed.
#[derive(Debug, thiserror::Error)]
pub enum RecorderError {
    /// A reader failed: most likely the disk is full.
    #[error("cannot record: {}", io_reason(.0))]
    Io(#[from] std::io::Error),
    #[error("the recorder panicked")]
    Panicked,
}

/// The thread that hands every event to every reader.
#[derive(Debug)]
pub struct Recorder {
    thread: JoinHandle<Result<(), RecorderError>>,
    ended: CancellationToken,
}

impl Recorder {
    /// Starts the thread. It ends when every clone of the sink is gone, or when a reader fails; producers never wait for
    /// a recorder that has ended.
    pub fn start(readers: Vec<Box<dyn Reader>>) -> std::io::Result<(Sink, Self)> {
        let (sink, _no_queues, recorder) = Self::with_drivers(readers, 0)?;
        Ok((sink, recorder))
    }

    /// Starts the recorder for a run with drivers, and merges the drivers' events with the sink's events. Each driver has a queue, and
    /// the thread keeps running until those queues have been dropped too.
    pub fn with_drivers(readers: Vec<Box<dyn Reader>>, drivers: usize) -> std::io::Result<(Sink, Vec<DriverQueue>, Self)> {
        let (sink, own) = Sink::open(RunState::of_coordinator(drivers));
        let (deliver, deliveries) = sync_channel(DELIVERIES_MAX);
        let queues = (1..=drivers).map(|number| DriverQueue { index: OWN_QUEUE + number, deliver: deliver.clone() }).collect();
        let source = match drivers {
            0 => Source::Own(own),
            _ => Source::Merged(Merged { own, clock: sink.clock(), deliveries, merge: Merge::new(1 + drivers) }),
        };
        let ended = CancellationToken::new();
        // A drop guard cancels the token even if a reader panics, so that the run ends then too.
        let at_end = ended.clone().drop_guard();
        let thread = std::thread::Builder::new().name("recorder".to_owned()).spawn(move || {
            let _at_end = at_end;
            hand_out(source, readers)
        })?;
        Ok((sink, queues, Self { thread, ended }))
    }

    /// A token that is cancelled when the recorder ends. If that happens while a sink still exists, the recorder has failed.
    pub fn ended(&self) -> CancellationToken {
        self.ended.clone()
    }

    /// Waits until everything is recorded. Drop every clone of the sink first.
    pub fn finish(self) -> Result<(), RecorderError> {
        self.thread.join().unwrap_or(Err(RecorderError::Panicked))
    }
}

/// The queue through which one driver's events reach the recorder. The recorder writes nothing beyond the time up to which this queue is
/// complete. Dropping the queue marks it as complete for good.
#[derive(Debug)]
pub struct DriverQueue {
    index: usize,
    deliver: SyncSender<Delivery>,
}

#[derive(Debug)]
struct Delivery {
    queue: usize,
    events: Vec<Placed>,
    complete_until: Nanos,
}

impl DriverQueue {
    /// Adds the next events, as for [`Merge::add`]. Blocks while the recorder is behind.
    pub fn add(&self, events: Vec<Placed>, complete_until: Nanos) {
        // Sending fails only if the recorder has failed, which ends the run anyway.
        let _ = self.deliver.send(Delivery { queue: self.index, events, complete_until });
    }
}

impl Drop for DriverQueue {
    fn drop(&mut self) {
        self.add(Vec::new(), Nanos::MAX);
    }
}

/// Where the recorder takes events from.
enum Source {
    Own(mpsc::Receiver<Event>),
    Merged(Merged),
}

struct Merged {
    own: mpsc::Receiver<Event>,
    clock: Clock,
    deliveries: Receiver<Delivery>,
    merge: Merge,
}

impl Source {
    /// Adds the next events to an empty batch, if there are any. Returns whether more can come.
    fn fill(&mut self, batch: &mut Vec<Event>) -> bool {
        match self {
            Self::Own(own) => {
                let received = own.poll_recv_many(&mut Context::from_waker(Waker::noop()), batch, BATCH_LENGTH);
                // An open queue that is empty returns `Pending`, so zero events mean that it is closed.
                received != Poll::Ready(0)
            }
            Self::Merged(merged) => merged.fill(batch),
        }
    }
}

impl Merged {
    fn fill(&mut self, batch: &mut Vec<Event>) -> bool {
        self.take_ready(batch);
        // Nothing is received while there is work left, so that slow readers hold up the producers.
        if !batch.is_empty() {
            return true;
        }
        let is_open = self.receive();
        self.take_ready(batch);
        is_open || !batch.is_empty()
    }

    fn take_ready(&mut self, batch: &mut Vec<Event>) {
        batch.extend(std::iter::from_fn(|| self.merge.pop()).take(BATCH_LENGTH));
    }

    /// Passes what has arrived to the merge. Returns whether more can arrive.
    fn receive(&mut self) -> bool {
        // Read the clock before the queue's length, so that every event up to that time is among the queued events.
        let is_closed = self.own.is_closed();
        let complete_until = if is_closed { Nanos::MAX } else { self.clock.now() };
        let queued = self.own.len();
        let own = std::iter::from_fn(|| self.own.try_recv().ok()).take(queued).map(Placed::from).collect();
        self.merge.add(OWN_QUEUE, own, complete_until);
        for _ in 0..DELIVERIES_MAX {
            match self.deliveries.try_recv() {
                Ok(Delivery { queue, events, complete_until }) => self.merge.add(queue, events, complete_until),
                Err(TryRecvError::Empty) => break,
                Err(TryRecvError::Disconnected) => return !is_closed,
            }
        }
        true
    }
}

fn show(event: &Event, readers: &mut [Box<dyn Reader>]) -> std::io::Result<()> {
    readers.iter_mut().try_for_each(|reader| reader.observe(event))
}

/// The recorder's main loop. Passes every event to every reader, until the source is closed or a reader fails.
fn hand_out(mut source: Source, mut readers: Vec<Box<dyn Reader>>) -> Result<(), RecorderError> {
    let mut batch = Vec::with_capacity(BATCH_LENGTH);
    let mut idle_due = Instant::now() + IDLE_INTERVAL;
    loop {
        // Check this after every batch, because under load the queue may never be empty.
        if Instant::now() >= idle_due {
            readers.iter_mut().try_for_each(|reader| reader.idle())?;
            idle_due = Instant::now() + IDLE_INTERVAL;
        }
        if !source.fill(&mut batch) {
            for reader in readers {
                reader.finish()?;
            }
            return Ok(());
        }
        if batch.is_empty() {
            std::thread::sleep(EMPTY_PAUSE);
        }
        for event in batch.drain(..) {
            // A watch message can be larger than a frame of the record.
            match event {
                Event::WatchBatch(message) => {
                    for part in message.into_parts() {
                        show(&Event::WatchBatch(part), &mut readers)?;
                    }
                }
                event => show(&event, &mut readers)?,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Sender, channel};

    use ticketcd_history::event::Ended;

    use super::super::sink::{QUEUE_LENGTH, QUEUE_RESERVE};
    use super::*;

    /// Reports its calls to the test.
    struct Spy {
        calls: Sender<&'static str>,
        fails: bool,
    }

    impl Reader for Spy {
        fn observe(&mut self, _: &Event) -> std::io::Result<()> {
            let _ = self.calls.send("event");
            if self.fails { Err(std::io::Error::other("disk full")) } else { Ok(()) }
        }
        fn idle(&mut self) -> std::io::Result<()> {
            let _ = self.calls.send("idle");
            Ok(())
        }
        fn finish(self: Box<Self>) -> std::io::Result<()> {
            let _ = self.calls.send("finish");
            Ok(())
        }
    }

    fn event() -> Event {
        Event::Ended(Ended { at: 0, interrupted: false, stopped: None })
    }

    #[tokio::test]
    async fn readers_flush_without_events_and_under_load() {
        let (calls, received) = channel();
        let (sink, recorder) = Recorder::start(vec![Box::new(Spy { calls, fails: false })]).unwrap();
        assert_eq!(received.recv().unwrap(), "idle");
        // The queue is kept busy until the reader has had its moment.
        while received.try_iter().all(|what| what != "idle") {
            for _ in 0..BATCH_LENGTH {
                sink.record(event()).await;
            }
        }
        drop(sink);
        recorder.finish().unwrap();
        assert_eq!(received.iter().last(), Some("finish"));
    }

    #[tokio::test]
    async fn a_reader_that_fails_ends_the_recorder_and_blocks_no_producer() {
        let (calls, _received) = channel();
        let (sink, recorder) = Recorder::start(vec![Box::new(Spy { calls, fails: true })]).unwrap();
        for _ in 0..QUEUE_LENGTH + QUEUE_RESERVE + 2 * BATCH_LENGTH {
            sink.record(event()).await;
        }
        recorder.ended().cancelled().await;
        assert!(matches!(recorder.finish(), Err(RecorderError::Io(_))));
    }
}
