//! Writes a workload's initial keys, which can be gigabytes.

use std::time::{Duration, Instant};

use ticketcd_client::etcd::seeding::Target;
use ticketcd_client::etcd::{CallError, CollectorProgress, RecordingClient};
use ticketcd_history::Revision;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::request::{Request, Txn};
use tokio::time::{sleep, timeout};

use crate::worker::call_etcd;
use crate::workload::{SeedError, seeding_client};

/// The collectors may be up to twice this many bytes behind. etcd sends a watch that has fallen behind 1,000 revisions in one message,
/// however large they are.
const CHECKPOINT_BYTES: usize = 8 << 20;
/// Well below etcd's limit of 1.5 MiB for a request.
const BATCH_BYTES_MAX: usize = 512 << 10;
const POLL_INTERVAL: Duration = Duration::from_millis(5);
const RETRY_PAUSE: Duration = Duration::from_millis(200);

pub(crate) struct Seeder<'run> {
    target: &'run Target,
    client: RecordingClient,
    /// `None` once a collector has stopped delivering, so that it delays the keys only once.
    collectors: Option<&'run CollectorProgress>,
    /// The revision that the collectors have to reach by the next checkpoint, and the bytes that were written after it.
    checkpoint: Revision,
    bytes_since_checkpoint: usize,
}

impl<'run> Seeder<'run> {
    pub(crate) fn new(target: &'run Target, collectors: &'run CollectorProgress) -> Self {
        Self { target, client: seeding_client(target), collectors: Some(collectors), checkpoint: 0, bytes_since_checkpoint: 0 }
    }

    pub(crate) fn worker(&self) -> u32 {
        self.client.worker()
    }

    /// How many bytes of keys and values to write in one transaction. A small quota allows fewer.
    pub(crate) fn batch_bytes(&self) -> usize {
        self.target.batch_bytes().min(BATCH_BYTES_MAX)
    }

    /// Sends the transaction that `build` returns, and returns its revision. A member that commits a large database can miss a deadline
    /// or lose its leadership, so a transaction without a response is built again, with new values, and sent to the next member.
    pub(crate) async fn write(&mut self, mut build: impl FnMut() -> Txn) -> Result<Revision, SeedError> {
        let give_up = Instant::now() + self.target.retry_timeout;
        while !self.target.stop.is_cancelled() {
            let request = Request::Txn(build());
            self.bytes_since_checkpoint += request.payload_bytes();
            let outcome = call_etcd(&mut self.client, Purpose::Seed, request).await;
            let is_transient =
                matches!(&outcome, CallOutcome::Unknown { code, .. } if code != CallOutcome::MALFORMED) && outcome.cause().is_none();
            if self.target.stop.is_cancelled() && !matches!(outcome, CallOutcome::Ok(_)) {
                break;
            }
            if !is_transient || Instant::now() >= give_up {
                let revision = CallError::response(outcome)?.revision;
                self.pace(revision).await;
                return Ok(revision);
            }
            self.client.rotate();
            sleep(RETRY_PAUSE).await;
        }
        Err(SeedError::Stopped)
    }

    /// Lets the recorder and the collectors catch up.
    async fn pace(&mut self, written: Revision) {
        self.target.sink.await_room().await;
        let Some(collectors) = self.collectors.filter(|_| self.bytes_since_checkpoint >= CHECKPOINT_BYTES) else { return };
        let (checkpoint, target) = (self.checkpoint, self.target);
        let caught_up = async {
            while collectors.of_each().iter().any(|collected| *collected < checkpoint) && !target.stop.is_cancelled() {
                sleep(POLL_INTERVAL).await;
            }
        };
        self.collectors = timeout(target.retry_timeout, caught_up).await.is_ok().then_some(collectors);
        (self.checkpoint, self.bytes_since_checkpoint) = (written, 0);
    }

    /// Marks this client's part of the history as complete.
    pub(crate) async fn close(self) {
        self.client.close().await;
    }
}
