//! The `Worker` trait, and the helpers that the workers of all workloads use.

use std::pin::Pin;
use std::sync::LazyLock;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ticketcd_client::etcd::RecordingClient;
use ticketcd_history::annotation::{Purpose, QueryClosed};
use ticketcd_history::call::CallOutcome;
use ticketcd_history::event::Event;
use ticketcd_history::request::Request;
use ticketcd_history::{Blob, Nanos};
use tokio_util::sync::CancellationToken;

use super::fans::Visit;

/// A boxed future, which lets a trait object have asynchronous methods.
pub type Pending<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// The lease id that means "no lease" in a put.
pub const NO_LEASE: i64 = 0;
/// The lease id that lets etcd choose the id in a grant.
pub const ANY_LEASE_ID: i64 = 0;
/// The range end that means "to the end of the key space".
pub const OPEN_END: [u8; 1] = [0];

/// One simulated client. It runs one operation at a time, and records each operation in the history.
pub trait Worker: Send + Sync {
    /// The etcd client that this worker sends its requests through.
    fn client(&mut self) -> &mut RecordingClient;

    /// Runs one operation that was scheduled to start at `due`. Returns whether the operation got a response, which is false if it was
    /// rejected or if its outcome is unknown.
    fn operate(&mut self, due: Nanos) -> Pending<'_, bool>;

    /// Makes the next operation a fan's visit. Only the shop has fans.
    fn assign_fan(&mut self, _visit: Visit) {}

    /// Tells the worker what will end the next interval of the load, in case it pauses within an operation.
    fn begin_interval(&mut self, _stop: &CancellationToken) {}

    /// How long to pause in a closed loop after an operation without a response, so that an overloaded cluster can recover.
    fn back_off(&mut self) -> Duration {
        Duration::ZERO
    }

    /// Releases what the worker holds, such as leases, and marks its part of the history as complete.
    fn close(self: Box<Self>) -> Pending<'static, ()>;
}

/// Sends a request and records it in the history under `purpose`, without linking it to any ticket order.
pub fn call_etcd(client: &mut RecordingClient, purpose: Purpose, request: Request) -> impl Future<Output = CallOutcome> {
    client.call(purpose, &[], request)
}

/// Records that an operation ends now. The report measures its response time from `due` and its service time from `sent`. Returns
/// `responded` unchanged, so that `Worker::operate` can end with this call. The operations of a background client are not recorded, because
/// they are not measured.
pub async fn record_operation_end(client: &RecordingClient, purpose: Purpose, due: Nanos, sent: Nanos, responded: bool) -> bool {
    if client.is_in_background() {
        return responded;
    }
    let sink = client.sink();
    let closed = QueryClosed { worker: client.worker(), purpose, due, sent, done: sink.now(), responded };
    sink.record(Event::QueryClosed(closed)).await;
    responded
}

/// A value's id has 48 bits. This many hold the number of the worker, and the other 31 count that worker's values.
const WORKER_BITS: u32 = 17;
/// The length of a value's id in base64.
const ID_BYTES: usize = 8;
/// The letters that follow the id, as often as the value's size needs. All workers share them, because a value can have megabytes.
static PADDING: LazyLock<String> = LazyLock::new(|| "abcdefghijklmnopqrstuvwxyz".repeat(256));

/// Produces the values that one worker writes. Every value is unique, so the checks can trace each revision to the request that wrote it.
pub struct Values {
    worker: u32,
    count: u64,
    size: usize,
}

impl Values {
    /// Creates a source of values with `size` bytes, or 8 if `size` is smaller. No other source may use the same `worker` number.
    pub fn new(worker: u32, size: u32) -> Self {
        Self { worker, count: 0, size: (size as usize).max(ID_BYTES) }
    }

    /// Creates the source of values for the load's worker with this number. These sources count down from the highest possible number,
    /// because the client that writes the initial keys uses a low one.
    pub fn for_load_worker(number: u32, size: u32) -> Self {
        Self::new((1 << WORKER_BITS) - 1 - number, size)
    }

    /// Returns a value that has not been used before: an id made of the counter and the worker's number, followed by the padding.
    pub fn next_unique(&mut self) -> Blob {
        self.count += 1;
        let id = (self.count << WORKER_BITS) | u64::from(self.worker);
        // The low six bytes become eight characters in base64.
        let [_, _, low_bytes @ ..] = id.to_be_bytes();
        let mut value = URL_SAFE_NO_PAD.encode(low_bytes);
        value.reserve_exact(self.size - ID_BYTES);
        while value.len() < self.size {
            value.push_str(&PADDING[..PADDING.len().min(self.size - value.len())]);
        }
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
        let values: BTreeSet<Blob> = (0..1_000).flat_map(|_| workers.each_mut().map(Values::next_unique)).collect();
        assert_eq!(values.len(), 3_000);
        assert!(values.iter().all(|value| value.len() == 8));
        assert_eq!([300, 100_000].map(|size| Values::new(1, size).next_unique().len()), [300, 100_000]);
    }
}
