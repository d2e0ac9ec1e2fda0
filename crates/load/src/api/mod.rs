//! Sends every kind of KV, watch and lease request, with random options, to a few keys that all clients contend for.
//!
//! The workload does not validate responses; the checks compare each response with a replay of the key space. Its job is to reach the
//! edge cases in which a wrong implementation differs from a correct one. That is why ranges start and end at keys that exist, compares
//! and filters use revisions and values that were read a moment ago, and old revisions are close to the compacted revision.

mod invalid;
mod keys;
mod leases;
mod recreation;
mod requests;
mod session;
mod settings;
mod watches;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rand_chacha::ChaCha8Rng;
use ticketcd_base::settings::generator::Generator;
use ticketcd_base::settings::streams::stream;
use ticketcd_client::etcd::errors::Cause;
use ticketcd_client::etcd::{CallError, CollectorProgress, RecordingClient, Watches};
use ticketcd_history::Nanos;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::request::{Compact, Delete, KeyValue, Range, Request, ResponseBody, Txn, TxnOp, delete, put};

use self::keys::Keys;
use self::leases::Leases;
use self::requests::RequestGenerator;
use self::session::Session;
pub use self::settings::ApiSettings;
use super::choice::Weights;
use super::worker::{Pending, Values, Worker, call_etcd, record_operation_end};
use super::workload::{ActiveWorkload, Opening, SeedError, WorkloadContext};

/// The size of an ordinary value.
const VALUE_BYTES: u32 = 8;
/// How often the large values are written and deleted.
const LARGE_VALUES_INTERVAL: Duration = Duration::from_secs(3);
/// The initial keys are written in transactions of this many puts.
const SEED_BATCH_KEYS: usize = 8;
/// The percentage of invalid operations that are compactions, if the scenario compacts.
const COMPACTION_PERCENT: u32 = 30;
/// The percentage of reads that use `RangeStream`, if etcd supports it.
const RANGE_STREAM_PERCENT: u32 = 25;

/// What the clients of the workload share.
struct ApiWorkload {
    settings: ApiSettings,
    seed: u64,
    mix: Weights,
    keys: Keys,
    /// Whether every key in the cluster belongs to this run. Only then may a range be open-ended.
    owns_key_space: bool,
    /// The workload compacts only if the scenario's housekeeping does too.
    may_compact: bool,
    /// How far the collectors have got. A collector is a watch that records every revision of one member for the checks.
    collectors: CollectorProgress,
    /// Without these, every operation that opens a watch fails.
    watches: Option<Watches>,
    /// Cleared as soon as a member turns out not to implement `RangeStream`.
    has_range_stream: AtomicBool,
    /// `None` during a round, and in all processes but the first. Rounds that overlap would slow each other down until they occupy every client.
    large_values_due: Mutex<Option<Instant>>,
}

struct ApiWorker {
    shared: Arc<ApiWorkload>,
    client: RecordingClient,
    rng: ChaCha8Rng,
    values: Values,
    leases: Leases,
    session: Option<Session>,
    /// A few neighbouring shared keys, as this worker last read them.
    recently_read: Vec<KeyValue>,
}

impl ApiWorkload {
    fn new(settings: &ApiSettings, context: &WorkloadContext<'_>) -> Self {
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
            seed: context.plan.seed,
            mix,
            keys: Keys::new(context.plan.keys, settings.keys, context.owns_key_space),
            owns_key_space: context.owns_key_space,
            may_compact: !context.plan.housekeeping.compact_every.0.is_zero(),
            collectors: context.progress.clone(),
            watches: context.watches.clone(),
            has_range_stream: AtomicBool::new(true),
            large_values_due: Mutex::new(Some(Instant::now())),
        }
    }

    /// Writes every shared key once, in small batches, and then closes `client`.
    async fn write_initial_keys(&self, mut client: RecordingClient) -> Result<(), CallError> {
        let mut values = Values::new(client.worker(), VALUE_BYTES);
        for batch in self.keys.shared_keys().chunks(SEED_BATCH_KEYS) {
            let success = batch.iter().map(|key| TxnOp::Put(put(key.clone(), values.next_unique()))).collect();
            CallError::response(call_etcd(&mut client, Purpose::Seed, Request::Txn(Txn { success, ..Txn::default() })).await)?;
        }
        client.close().await;
        Ok(())
    }

    /// Returns true if the large values are due to be written. Only one caller per round gets true.
    fn claim_large_values_round(&self) -> bool {
        self.large_values_due.lock().take_if(|due| *due <= Instant::now()).is_some()
    }
}

impl ActiveWorkload for ApiWorkload {
    fn worker(self: Arc<Self>, number: u32, client: RecordingClient) -> Box<dyn Worker> {
        let rng = stream(self.seed, "choices", number);
        let values = Values::for_load_worker(number, VALUE_BYTES);
        Box::new(ApiWorker { shared: self, client, rng, values, leases: Leases::default(), session: None, recently_read: Vec::new() })
    }

    /// Leaves the large values to the first process.
    fn open<'a>(&'a self, opening: Opening<'a>) -> Pending<'a, Result<(), SeedError>> {
        self.large_values_due.lock().take_if(|_| opening.position > 0);
        Box::pin(std::future::ready(Ok(())))
    }
}

impl ApiWorker {
    /// Samples an operation from the mix, runs it and records it. Returns whether etcd responded, even if with an API error.
    async fn run_random_operation(&mut self, due: Nanos) -> bool {
        let purpose = self.shared.mix.sample(&mut self.rng);
        let sent = self.client.sink().now();
        let responded = match purpose {
            Purpose::Put if self.shared.claim_large_values_round() => self.run_large_values_round().await,
            Purpose::Put => self.generate_and_send(purpose, |requests| Request::Put(requests.random_put())).await,
            Purpose::Delete if self.shared.compacts_recreated_keys() => self.recreate_and_compact().await,
            Purpose::Delete => self.generate_and_send(purpose, |requests| Request::Delete(requests.random_delete())).await,
            Purpose::Txn => {
                self.refresh_recently_read(purpose).await
                    && self.generate_and_send(purpose, |requests| Request::Txn(requests.random_txn())).await
            }
            Purpose::Lease => self.run_random_lease_operation().await,
            Purpose::Watch => self.open_random_watch().await,
            Purpose::Invalid if self.shared.may_compact && self.random().percent(COMPACTION_PERCENT) => self.compact_at_edge_case().await,
            Purpose::Invalid => self.generate_and_send(purpose, invalid::random_invalid_request).await,
            _ => self.read_random_range().await,
        };
        record_operation_end(&self.client, purpose, due, sent, responded).await;
        if self.shared.settings.sessions {
            self.maintain_session().await;
        }
        responded
    }

    /// Samples numbers and choices from this worker's random stream.
    fn random(&mut self) -> Generator<'_> {
        Generator::new(&mut self.rng)
    }

    /// Creates a generator of random requests, from what this worker currently knows about keys, leases and revisions.
    fn request_generator(&mut self) -> RequestGenerator<'_> {
        RequestGenerator {
            random: Generator::new(&mut self.rng),
            values: &mut self.values,
            keys: &self.shared.keys,
            recently_read: &self.recently_read,
            leases: &self.leases,
            newest_revision: self.shared.collectors.newest(),
            compacted_revision: self.shared.collectors.compacted(),
            settings: &self.shared.settings,
        }
    }

    /// Sends a request through this worker's client, which records it in the history.
    async fn send(&mut self, purpose: Purpose, request: Request) -> CallOutcome {
        call_etcd(&mut self.client, purpose, request).await
    }

    /// Sends the request that `generate` builds. Returns whether etcd responded, even if with an API error.
    async fn generate_and_send(&mut self, purpose: Purpose, generate: fn(&mut RequestGenerator<'_>) -> Request) -> bool {
        let request = generate(&mut self.request_generator());
        is_response(&self.send(purpose, request).await)
    }

    /// Reads a few neighbouring keys, so that the next requests can use their current revisions and values in compares and filters.
    /// Returns whether the read succeeded.
    async fn refresh_recently_read(&mut self, purpose: Purpose) -> bool {
        let range = self.shared.keys.random_narrow_range(&mut Generator::new(&mut self.rng));
        let CallOutcome::Ok(response) = self.send(purpose, Request::Range(range)).await else { return false };
        if let ResponseBody::Range(found) = response.body {
            self.recently_read = found.kvs;
        }
        true
    }

    /// Sends a random read, sometimes as a `RangeStream`. If etcd does not implement `RangeStream`, it sends a plain range request
    /// instead, and no worker tries a stream again. Returns whether etcd responded.
    async fn read_random_range(&mut self) -> bool {
        if self.shared.has_range_stream.load(Ordering::Relaxed) && self.random().percent(RANGE_STREAM_PERCENT) {
            let range = self.request_generator().random_range_stream();
            let outcome = self.send(Purpose::Range, Request::Range(range)).await;
            let responded = is_response(&outcome);
            if CallError::response(outcome).err().and_then(|error| error.cause()) != Some(Cause::Unimplemented) {
                return responded;
            }
            self.shared.has_range_stream.store(false, Ordering::Relaxed);
        }
        self.generate_and_send(Purpose::Range, |requests| Request::Range(requests.random_range())).await
    }

    /// Runs the round that this worker has claimed, and schedules the next one.
    async fn run_large_values_round(&mut self) -> bool {
        let next = Instant::now() + self.client.sink().stretched(LARGE_VALUES_INTERVAL);
        let responded = self.write_and_delete_large_values().await;
        *self.shared.large_values_due.lock() = Some(next);
        responded
    }

    /// Writes the large values, watches and reads them, and then deletes them all in one revision. With their previous values, the
    /// delete events can exceed one watch response, which makes etcd fragment it. Returns whether etcd responded to every write.
    async fn write_and_delete_large_values(&mut self) -> bool {
        let shared = Arc::clone(&self.shared);
        for key in shared.keys.large_value_keys() {
            let mut value = self.values.next_unique().as_bytes().to_vec();
            value.resize(shared.settings.large_value_size as usize, b'.');
            if !is_response(&self.send(Purpose::Put, Request::Put(put(key, value.into()))).await) {
                return false;
            }
        }
        let large_values = shared.keys.large_value_range();
        self.open_fragmented_watch(large_values.clone()).await;
        let stream = shared.has_range_stream.load(Ordering::Relaxed);
        self.send(Purpose::Put, Request::Range(Range { stream, ..large_values.clone() })).await;
        let prev_kv = self.random().percent(30);
        is_response(&self.send(Purpose::Put, Request::Delete(Delete { prev_kv, ..delete(large_values) })).await)
    }

    /// Requests a compaction at the compacted revision or far in the future, both of which etcd must reject, or at the revision right
    /// after the compacted one, which is valid. Returns whether etcd responded.
    async fn compact_at_edge_case(&mut self) -> bool {
        let collectors = self.shared.collectors.clone();
        let compacted = collectors.compacted();
        // The checks need every revision, so none may be compacted before all collectors have recorded it.
        let may_advance = collectors.of_each().into_iter().all(|recorded| recorded > compacted + 1);
        let revision = match self.random().number(0..3_u8) {
            0 if compacted > 0 => compacted,
            1 if compacted > 0 && may_advance => compacted + 1,
            _ => collectors.newest() + requests::FAR_AHEAD,
        };
        let physical = self.random().percent(50);
        let outcome = self.send(Purpose::Invalid, Request::Compact(Compact { revision, physical })).await;
        if revision == compacted + 1 && matches!(outcome, CallOutcome::Ok(_)) {
            collectors.note_compaction(revision);
        }
        is_response(&outcome)
    }
}

/// Whether etcd processed the request. An API error such as "lease not found" counts, because the checks decide whether it was correct.
fn is_response(outcome: &CallOutcome) -> bool {
    matches!(outcome, CallOutcome::Ok(_)) || outcome.api_error().is_some()
}

impl Worker for ApiWorker {
    fn client(&mut self) -> &mut RecordingClient {
        &mut self.client
    }

    fn operate(&mut self, due: Nanos) -> Pending<'_, bool> {
        Box::pin(self.run_random_operation(due))
    }

    fn close(mut self: Box<Self>) -> Pending<'static, ()> {
        Box::pin(async move {
            self.revoke_all_leases().await;
            self.client.close().await;
        })
    }
}
