//! How many bytes of keys and values wait for the recorder. The length of the queue alone would allow far more than a machine has.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;

pub(super) const BYTES_MAX: usize = 32 << 20;

/// Smaller events are limited well enough by the length of the queue, and should not pay for a lock.
const LARGE_BYTES_MIN: usize = 1 << 10;

/// The large events in a queue. The queue's length tells which of them have left it, so its receiver does not have to.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    /// How many events of any size were ever queued.
    queued: AtomicUsize,
    /// The position and the bytes of each large event, and the sum of those bytes. Some may have left the queue.
    large: Mutex<VecDeque<(usize, usize)>>,
    bytes: AtomicUsize,
}

impl Backlog {
    /// Counts an event that has just been added to the queue, whose `length` includes it.
    pub(super) fn add(&self, bytes: usize, length: impl FnOnce() -> usize) {
        let position = self.queued.fetch_add(1, Ordering::Relaxed);
        if bytes >= LARGE_BYTES_MIN {
            self.bytes.fetch_add(bytes, Ordering::Relaxed);
            let mut large = self.large.lock();
            large.push_back((position, bytes));
            self.forget_received(&mut large, length());
        }
    }

    pub(super) fn is_full(&self, length: impl FnOnce() -> usize) -> bool {
        if self.bytes.load(Ordering::Relaxed) <= BYTES_MAX {
            return false;
        }
        self.forget_received(&mut self.large.lock(), length());
        self.bytes.load(Ordering::Relaxed) > BYTES_MAX
    }

    fn forget_received(&self, large: &mut VecDeque<(usize, usize)>, length: usize) {
        let received = self.queued.load(Ordering::Relaxed).saturating_sub(length);
        while let Some((_, bytes)) = large.pop_front_if(|(position, _)| *position < received) {
            self.bytes.fetch_sub(bytes, Ordering::Relaxed);
        }
    }
}
