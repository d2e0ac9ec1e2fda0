//! Notices when this process was frozen, so that the delay is not charged to etcd.

use std::io;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use ticketcd_history::driver::{DriverIndex, Paused};
use ticketcd_history::event::Event;
use ticketcd_history::nanos;

use super::Sink;

const NAP: Duration = Duration::from_millis(5);

/// A container that has used up its CPU limit is stopped for a part of every 100 ms, so even pauses this short can add up.
const PAUSE_MIN: Duration = Duration::from_millis(10);

/// Records the pauses of this process until it is dropped. It has a thread of its own, because a busy runtime is not a pause.
pub struct PauseWatch {
    _running: mpsc::Sender<()>,
}

impl PauseWatch {
    /// `driver` is `None` in the coordinator.
    ///
    /// # Errors
    /// When the thread cannot be started.
    pub fn start(driver: Option<DriverIndex>, sink: Sink) -> io::Result<Self> {
        let (running, dropped) = mpsc::channel();
        std::thread::Builder::new().name("pauses".to_owned()).spawn(move || {
            let mut from = sink.now();
            while dropped.recv_timeout(NAP) == Err(RecvTimeoutError::Timeout) {
                let until = sink.now();
                if until - from >= nanos(NAP + PAUSE_MIN) {
                    sink.record_blocking(Event::Paused(Paused { from, until, driver }));
                    // A wait for room in the queue is no pause.
                    from = sink.now();
                } else {
                    from = until;
                }
            }
        })?;
        Ok(Self { _running: running })
    }
}
