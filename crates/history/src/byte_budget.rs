//! Bytes that several threads hold together, up to a limit: a queue that is bounded by what is in it and not by how many things.

use std::sync::{Arc, Condvar, Mutex, PoisonError};

/// A limit that is shared. Something larger than the limit is let through when nothing else is held.
#[derive(Clone, Debug)]
pub struct ByteBudget {
    shared: Arc<Shared>,
    bytes_max: u64,
}

#[derive(Debug, Default)]
struct Shared {
    held: Mutex<Amount>,
    freed: Condvar,
}

#[derive(Debug, Default)]
struct Amount {
    bytes: u64,
    peak: u64,
}

/// Bytes that are held until this is dropped.
#[derive(Debug)]
pub struct Held {
    shared: Arc<Shared>,
    bytes: u64,
}

impl ByteBudget {
    /// A budget of this many bytes.
    pub fn new(bytes_max: u64) -> Self {
        Self { shared: Arc::default(), bytes_max }
    }

    /// Holds this many bytes, once there is room for them.
    pub fn hold(&self, bytes: u64) -> Held {
        let held = self.shared.held.lock().unwrap_or_else(PoisonError::into_inner);
        let is_full = |held: &mut Amount| held.bytes > 0 && held.bytes.saturating_add(bytes) > self.bytes_max;
        let mut held = self.shared.freed.wait_while(held, is_full).unwrap_or_else(PoisonError::into_inner);
        held.bytes = held.bytes.saturating_add(bytes);
        held.peak = held.peak.max(held.bytes);
        Held { shared: Arc::clone(&self.shared), bytes }
    }

    /// The most bytes that were held at a time.
    pub fn peak(&self) -> u64 {
        self.shared.held.lock().unwrap_or_else(PoisonError::into_inner).peak
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        let mut held = self.shared.held.lock().unwrap_or_else(PoisonError::into_inner);
        held.bytes = held.bytes.saturating_sub(self.bytes);
        drop(held);
        self.shared.freed.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;
    use std::thread;
    use std::time::Duration;

    use super::*;

    #[test]
    fn who_finds_no_room_waits_until_there_is_some() {
        let budget = ByteBudget::new(10);
        let (first, second) = (budget.hold(6), budget.hold(4));
        let (sender, receiver) = channel();
        let waiting = thread::spawn({
            let budget = budget.clone();
            move || {
                let held = budget.hold(5);
                sender.send(()).unwrap();
                held
            }
        });
        drop(second);
        assert!(receiver.recv_timeout(Duration::from_millis(50)).is_err(), "6 and 5 are more than 10");
        drop(first);
        receiver.recv_timeout(Duration::from_secs(30)).unwrap();
        drop(waiting.join().unwrap());
        drop(budget.hold(1_000));
        assert_eq!(budget.peak(), 1_000);
    }
}
