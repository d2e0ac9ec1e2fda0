//! One worker of a load, and what the workers of all workloads share.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ticketcd_client::etcd::RecordingClient;
use ticketcd_history::annotation::{Purpose, QueryClosed};
use ticketcd_history::event::Event;
use ticketcd_history::{Blob, Nanos};
pub use ticketcd_shop::shop::purchase::Pending;

/// One worker: it does one operation at a time, and each is recorded from beginning to end.
pub trait Worker: Send + Sync {
    fn client(&mut self) -> &mut RecordingClient;

    /// Runs one operation that was due at `due`. Returns whether it was answered: an operation that was rejected or whose
    /// outcome is unknown was not.
    fn operate(&mut self, due: Nanos) -> Pending<'_, bool>;

    /// Ends what it keeps, and marks its record as complete.
    fn close(self: Box<Self>) -> Pending<'static, ()>;
}

/// Records the end of an operation that is no order. Returns whether it was answered.
pub async fn close_operation(client: &RecordingClient, purpose: Purpose, due: Nanos, sent: Nanos, responded: bool) -> bool {
    let sink = client.sink();
    let closed = QueryClosed { worker: client.worker(), purpose, due, sent, done: sink.now(), responded };
    sink.record(Event::QueryClosed(closed)).await;
    responded
}

/// Bits of the number of a worker in an id; 31 are left for its count.
const WORKER_BITS: u32 = 17;
/// Bytes of the id of a value.
const ID_BYTES: usize = 8;

/// The values of one worker, of a given length. Each is written once only: a revision can be attributed to the request that wrote it.
pub struct Values {
    worker: u32,
    written: u64,
    /// Bytes behind the id.
    filling: String,
}

impl Values {
    /// Values of `size` bytes, at least 8. No other worker has this number.
    pub fn new(worker: u32, size: u32) -> Self {
        Self { worker, written: 0, filling: ('a'..='z').cycle().take((size as usize).saturating_sub(ID_BYTES)).collect() }
    }

    /// The values of the worker of a load with this number, in whichever process it runs. They are numbered from the top: what writes the
    /// keys before the load has one of the first numbers.
    pub fn of_load(number: u32, size: u32) -> Self {
        Self::new((1 << WORKER_BITS) - 1 - number, size)
    }

    /// A value that none was before.
    pub fn fresh(&mut self) -> Blob {
        self.written += 1;
        let id = (self.written << WORKER_BITS) | u64::from(self.worker);
        // Six bytes are eight characters.
        let [_, _, bytes @ ..] = id.to_be_bytes();
        let mut value = URL_SAFE_NO_PAD.encode(bytes);
        value.push_str(&self.filling);
        value.into()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn values_have_their_size_and_are_written_once() {
        let mut workers = [Values::new(1, 8), Values::new(2, 8), Values::new(100_000, 8)];
        let values: BTreeSet<Blob> = (0..1_000).flat_map(|_| workers.each_mut().map(Values::fresh)).collect();
        assert_eq!(values.len(), 3_000);
        assert!(values.iter().all(|value| value.len() == 8));
        assert_eq!(Values::new(1, 300).fresh().len(), 300);
    }
}
