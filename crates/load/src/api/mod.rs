//! Every kind of request of the KV, watch and lease services, with random options, on a few keys that all clients contend for.
//!
//! The workload expects nothing of a response: the checks compare each with the replayed key space. Its job is to reach the cases in which
//! a wrong implementation differs from a right one. So the bounds of ranges are keys that exist, compares and filters use revisions and
//! values that were read a moment ago, and old revisions are near the compacted one.

mod invalid;
mod keys;
mod leases;
mod recreation;
mod requests;
mod settings;
mod watches;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use rand_chacha::ChaCha8Rng;
use ticketcd_base::settings::generator::Generator;
use ticketcd_base::settings::streams::stream;
use ticketcd_client::etcd::errors::Cause;
use ticketcd_client::etcd::{CallError, CollectorProgress, RecordingClient, Watches};
use ticketcd_history::Nanos;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::request::{Compact, Delete, KeyValue, Range, Request, ResponseBody, Txn, TxnOp};
use ticketcd_model::Keyspace;
use ticketcd_shop::shop::{delete, put};

use self::keys::Keys;
use self::leases::Leases;
use self::requests::Requests;
pub use self::settings::ApiSettings;
use super::choice::Weights;
use super::worker::{Pending, Values, Worker, close_operation};
use super::workload::ActiveWorkload;

/// Bytes of an ordinary value.
const VALUE_BYTES: u32 = 8;
/// How often the large values are written and deleted.
const LARGE_EVERY: Duration = Duration::from_secs(3);
/// Puts in one transaction before the load.
const SEEDED_TOGETHER: usize = 8;

/// What the workload may do to its cluster, and what it knows of it.
pub struct Surroundings {
    /// Whether there are no keys of others: only then may a range be open-ended.
    pub owns_key_space: bool,
    /// Whether the scenario compacts: only then does the workload.
    pub compacts: bool,
    pub progress: CollectorProgress,
    /// Without them, an operation that opens a watch fails.
    pub watches: Option<Watches>,
}

pub struct ApiWorkload {
    settings: ApiSettings,
    seed: u64,
    mix: Weights,
    keys: Keys,
    surroundings: Surroundings,
    /// Cleared by the first member that lacks `RangeStream`.
    has_range_stream: AtomicBool,
    large_due: Mutex<Instant>,
}

struct ApiWorker {
    shared: Arc<ApiWorkload>,
    client: RecordingClient,
    random: ChaCha8Rng,
    values: Values,
    leases: Leases,
    /// Shared keys as this worker last read them.
    seen: Vec<KeyValue>,
}

impl ApiWorkload {
    pub fn new(settings: &ApiSettings, seed: u64, keys: &Keyspace, surroundings: Surroundings) -> Self {
        let mix = Weights(vec![
            (Purpose::Put, settings.put),
            (Purpose::Range, settings.range),
            (Purpose::Txn, settings.txn),
            (Purpose::Delete, settings.delete),
            (Purpose::Lease, settings.lease),
            (Purpose::Watch, settings.watch),
            (Purpose::Invalid, settings.invalid),
        ]);
        Self {
            settings: settings.clone(),
            seed,
            mix,
            keys: Keys::new(keys, settings.keys, surroundings.owns_key_space),
            surroundings,
            has_range_stream: AtomicBool::new(true),
            large_due: Mutex::new(Instant::now()),
        }
    }

    /// Bytes of the large values that a load of this length writes.
    pub fn large_bytes(settings: &ApiSettings, duration: Duration) -> u64 {
        let rounds = duration.as_secs() / LARGE_EVERY.as_secs() + 1;
        rounds * Keys::LARGE * u64::from(settings.large_value_size)
    }

    /// Writes the shared keys.
    pub async fn prepare(&self, mut client: RecordingClient) -> Result<(), CallError> {
        let mut values = Values::new(client.worker(), VALUE_BYTES);
        for keys in self.keys.shared().chunks(SEEDED_TOGETHER) {
            let success = keys.iter().map(|key| TxnOp::Put(put(key.clone(), values.fresh()))).collect();
            CallError::response(client.call(Purpose::Seed, &[], Request::Txn(Txn { success, ..Txn::default() })).await)?;
        }
        client.close().await;
        Ok(())
    }

    /// Whether it is time for the large values. Only one worker finds that it is.
    fn take_large_turn(&self) -> bool {
        let mut due = self.large_due.lock().unwrap_or_else(PoisonError::into_inner);
        let is_due = *due <= Instant::now();
        if is_due {
            *due = Instant::now() + LARGE_EVERY;
        }
        is_due
    }
}

impl ActiveWorkload for ApiWorkload {
    fn worker(self: Arc<Self>, number: u32, client: RecordingClient) -> Box<dyn Worker> {
        let random = stream(self.seed, "choices", number);
        let values = Values::of_load(number, VALUE_BYTES);
        Box::new(ApiWorker { shared: self, client, random, values, leases: Leases::default(), seen: Vec::new() })
    }
}

impl ApiWorker {
    async fn run_one(&mut self, due: Nanos) -> bool {
        let purpose = self.shared.mix.sample(&mut self.random);
        let sent = self.client.sink().now();
        let responded = match purpose {
            Purpose::Put if self.shared.take_large_turn() => self.write_large().await,
            Purpose::Put => self.send(purpose, |requests| Request::Put(requests.put())).await,
            Purpose::Delete if self.shared.recreates_keys() => self.recreate_and_compact().await,
            Purpose::Delete => self.send(purpose, |requests| Request::Delete(requests.delete())).await,
            Purpose::Txn => self.look(purpose).await && self.send(purpose, |requests| Request::Txn(requests.txn())).await,
            Purpose::Lease => self.use_lease().await,
            Purpose::Watch => self.watch().await,
            Purpose::Invalid if self.shared.surroundings.compacts && self.generator().percent(30) => self.compact().await,
            Purpose::Invalid => self.send(purpose, invalid::request).await,
            _ => self.read().await,
        };
        close_operation(&self.client, purpose, due, sent, responded).await
    }

    fn generator(&mut self) -> Generator<'_> {
        Generator::new(&mut self.random)
    }

    fn requests(&mut self) -> Requests<'_> {
        let progress = &self.shared.surroundings.progress;
        Requests {
            generator: Generator::new(&mut self.random),
            values: &mut self.values,
            keys: &self.shared.keys,
            seen: &self.seen,
            leases: &self.leases,
            newest: progress.newest(),
            compacted: progress.compacted(),
            old_reads_in_writes: self.shared.settings.old_reads_in_writes,
            negative_revisions: self.shared.settings.negative_revisions,
        }
    }

    async fn call(&mut self, purpose: Purpose, request: Request) -> CallOutcome {
        self.client.call(purpose, &[], request).await
    }

    /// Sends a random request. Returns whether etcd responded to it.
    async fn send(&mut self, purpose: Purpose, make: impl FnOnce(&mut Requests<'_>) -> Request) -> bool {
        let request = make(&mut self.requests());
        is_response(&self.call(purpose, request).await)
    }

    /// Reads a few neighbouring keys, for the compares and filters of the next request.
    async fn look(&mut self, purpose: Purpose) -> bool {
        let range = self.shared.keys.narrow_range(&mut Generator::new(&mut self.random));
        let CallOutcome::Ok(response) = self.call(purpose, Request::Range(range)).await else { return false };
        if let ResponseBody::Range(found) = response.body {
            self.seen = found.kvs;
        }
        true
    }

    async fn read(&mut self) -> bool {
        if self.shared.has_range_stream.load(Ordering::Relaxed) && self.generator().percent(25) {
            let range = self.requests().range_stream();
            let outcome = self.call(Purpose::Range, Request::Range(range)).await;
            let has_response = is_response(&outcome);
            if CallError::response(outcome).err().and_then(|error| error.cause()) != Some(Cause::Unimplemented) {
                return has_response;
            }
            self.shared.has_range_stream.store(false, Ordering::Relaxed);
        }
        self.send(Purpose::Range, |requests| Request::Range(requests.range())).await
    }

    /// Writes the large values, and deletes them in one revision: with their previous values that is more than one watch response holds.
    async fn write_large(&mut self) -> bool {
        let shared = Arc::clone(&self.shared);
        for key in shared.keys.large() {
            let mut value = self.values.fresh().as_bytes().to_vec();
            value.resize(shared.settings.large_value_size as usize, b'.');
            if !is_response(&self.call(Purpose::Put, Request::Put(put(key, value.into()))).await) {
                return false;
            }
        }
        let all = shared.keys.large_range();
        self.watch_in_fragments(all.clone()).await;
        let stream = shared.has_range_stream.load(Ordering::Relaxed);
        self.call(Purpose::Put, Request::Range(Range { stream, ..all.clone() })).await;
        let prev_kv = self.generator().percent(30);
        is_response(&self.call(Purpose::Put, Request::Delete(Delete { prev_kv, ..delete(all) })).await)
    }

    /// Compacts at the edge: at the compacted revision and far in the future, which must fail, or one revision further.
    async fn compact(&mut self) -> bool {
        let progress = self.shared.surroundings.progress.clone();
        let compacted = progress.compacted();
        // A revision that a collector has yet to store is evidence.
        let has_room = progress.of_each().into_iter().all(|stored| stored > compacted + 1);
        let revision = match self.generator().number(0..3_u8) {
            0 if compacted > 0 => compacted,
            1 if compacted > 0 && has_room => compacted + 1,
            _ => progress.newest() + requests::FAR_AHEAD,
        };
        let physical = self.generator().percent(50);
        let outcome = self.call(Purpose::Invalid, Request::Compact(Compact { revision, physical })).await;
        if revision == compacted + 1 && matches!(outcome, CallOutcome::Ok(_)) {
            progress.note_compaction(revision);
        }
        is_response(&outcome)
    }
}

/// Whether etcd responded to the request itself. An error of its API is such a response: the checks judge whether it was the right one.
fn is_response(outcome: &CallOutcome) -> bool {
    matches!(outcome, CallOutcome::Ok(_)) || outcome.api_error().is_some()
}

impl Worker for ApiWorker {
    fn client(&mut self) -> &mut RecordingClient {
        &mut self.client
    }

    fn operate(&mut self, due: Nanos) -> Pending<'_, bool> {
        Box::pin(self.run_one(due))
    }

    fn close(mut self: Box<Self>) -> Pending<'static, ()> {
        Box::pin(async move {
            self.revoke_all().await;
            self.client.close().await;
        })
    }
}
