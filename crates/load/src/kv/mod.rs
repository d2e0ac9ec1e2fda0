//! Plain reads and writes of keys, with optional watchers and leases, like the loads of etcd's own `benchmark` tool. Every value is
//! unique, so the checks can trace each revision to the request that wrote it.

mod leases;
mod renewals;
mod sequence;
mod settings;
mod watchers;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use ticketcd_base::settings::streams::stream;
use ticketcd_base::settings::types::Popularity as PopularitySettings;
use ticketcd_client::etcd::audit::successor;
use ticketcd_client::etcd::{RecordingClient, Watches};
use ticketcd_history::annotation::Purpose;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::request::{Put, Range, Request, ResponseBody, Txn, TxnOp, delete, get, put};
use ticketcd_history::{Blob, Nanos};
use ticketcd_model::Keyspace;

use self::leases::{Lease, Leases};
use self::sequence::Sequence;
pub use self::settings::KvSettings;
use self::settings::LeaseTerms;
use super::choice::{Popularity, Weights, random_index};
use super::seeder::Seeder;
use super::worker::{Pending, Values, Worker, call_etcd, record_operation_end};
use super::workload::{ActiveWorkload, Opening, SeedError};

/// The initial keys are written in transactions of at most this many keys.
const SEED_BATCH_KEYS: u32 = 100;
/// How often a client tries to read back its last write, and how long it pauses in between.
const READ_BACK_ATTEMPTS: u32 = 5;
const READ_BACK_PAUSE: Duration = Duration::from_millis(500);

/// What the clients of the workload share.
struct KvWorkload {
    settings: KvSettings,
    keys: Keyspace,
    /// The number of clients, over all processes.
    clients: u32,
    seed: u64,
    mix: Weights,
    /// The numbers of the next keys, if the scenario sets `sequential_keys`.
    sequence: Mutex<Sequence>,
    /// Which keys are hot. `None` if all keys are equally popular.
    popularity: Option<Popularity>,
    /// Present if the workload has watchers and its workers run in this process.
    watches: Option<Watches>,
    /// Set before the load starts, if the workload has leases.
    leases: OnceLock<Arc<Leases>>,
}

struct KvWorker {
    shared: Arc<KvWorkload>,
    client: RecordingClient,
    rng: ChaCha8Rng,
    values: Values,
    /// The key of this worker's latest put or deletion, which may have been part of a transaction.
    last_written_key: Option<Blob>,
}

impl KvWorkload {
    /// Creates a workload whose keys are all under the prefix of `keys`.
    fn new(settings: &KvSettings, clients: u32, seed: u64, keys: Keyspace, watches: Option<Watches>) -> Self {
        let is_skewed = settings.popularity != PopularitySettings::Uniform;
        let popularity = is_skewed.then(|| Popularity::new(settings.popularity, settings.key_space_size as usize));
        Self {
            settings: settings.clone(),
            keys,
            clients,
            seed,
            mix: settings.mix(),
            sequence: Mutex::new(Sequence::new(settings.keys_per_write_max(), 0, 1)),
            popularity,
            watches,
            leases: OnceLock::new(),
        }
    }

    /// Writes every key once, in batches, so that reads and deletions find something. Other loads need no initial keys.
    async fn write_initial_keys(&self, seeder: &mut Seeder<'_>) -> Result<(), SeedError> {
        let KvSettings { key_size, val_size, .. } = self.settings;
        let key_count = self.settings.initial_key_count();
        let mut values = Values::new(seeder.worker(), val_size);
        let batch_size = SEED_BATCH_KEYS.min(seeder.batch_bytes() as u32 / (key_size + val_size)).max(1);
        for first in (0..key_count).step_by(batch_size as usize) {
            let batch = first..first.saturating_add(batch_size).min(key_count);
            let mut puts = || batch.clone().map(|number| TxnOp::Put(self.put_unique_value(u64::from(number), &mut values))).collect();
            seeder.write(|| Txn { success: puts(), ..Txn::default() }).await?;
        }
        Ok(())
    }

    /// The key with this number. It is padded with zeros to `key_size` digits, so keys sort in numerical order.
    fn key(&self, number: u64) -> Blob {
        let width = self.settings.key_size as usize;
        self.keys.key(format_args!("{number:0width$}"))
    }

    /// The exclusive end of a range that stops before the key with this number. If there is no such key, the range covers the last key.
    fn range_end(&self, number: u64) -> Blob {
        // In ASCII, the colon sorts right after the digits.
        if number < self.settings.key_space_size.into() { self.key(number) } else { self.keys.key(":") }
    }

    /// The range of the numbered keys and the keys of leases. It ends before the keys that the run itself writes under `meta:`.
    fn all_keys(&self) -> Range {
        Range { key: self.keys.key("0"), range_end: self.keys.meta(""), ..Range::default() }
    }

    /// Makes a read return as much as the settings ask for.
    fn read_of(&self, range: Range) -> Range {
        Range { count_only: self.settings.count_only, keys_only: self.settings.keys_only, ..range }
    }

    /// Builds a put of a new value to the key with this number.
    fn put_unique_value(&self, number: u64, values: &mut Values) -> Put {
        put(self.key(number), values.next_unique())
    }

    /// Chooses the number of the first of `count` consecutive keys: by popularity, in sequence, or uniformly, as the settings say.
    fn sample_key_number(&self, count: u32, rng: &mut ChaCha8Rng) -> u64 {
        let key_count = u64::from(self.settings.key_space_size);
        if let Some(popularity) = &self.popularity {
            popularity.sample(rng).unwrap_or(0) as u64
        } else if self.settings.sequential_keys {
            self.sequence.lock().take(count) % key_count
        } else {
            rng.random_range(0..key_count)
        }
    }
}

/// The number of the key at which a range request starts: the sampled key, or an earlier one if needed to read `limit` keys.
fn range_start(sampled: u64, settings: &KvSettings) -> u64 {
    sampled.min(settings.key_space_size.saturating_sub(settings.limit).into())
}

impl ActiveWorkload for KvWorkload {
    fn worker(self: Arc<Self>, number: u32, client: RecordingClient) -> Box<dyn Worker> {
        let rng = stream(self.seed, "choices", number);
        let values = Values::for_load_worker(number, self.settings.val_size);
        Box::new(KvWorker { client: client.reading(self.settings.read), shared: self, rng, values, last_written_key: None })
    }

    /// Creates the leases first, so that the watchers do not receive their keys.
    fn open<'a>(&'a self, opening: Opening<'a>) -> Pending<'a, Result<(), SeedError>> {
        Box::pin(async move {
            let settings = &self.settings;
            *self.sequence.lock() = Sequence::new(settings.keys_per_write_max(), opening.position, opening.processes);
            if settings.has_leases() {
                let leases = self.leases.get_or_init(|| Arc::new(Leases::start(settings, &self.keys, &opening)));
                let count = opening.share_of(settings.population_size(self.clients)).len();
                leases.create_population(count, settings.population_terms(), settings.val_size).await?;
            }
            self.open_watchers(&opening).await
        })
    }

    fn close(&self) -> Pending<'_, ()> {
        Box::pin(async {
            if let Some(leases) = self.leases.get() {
                leases.close().await;
            }
        })
    }
}

impl KvWorker {
    /// Builds a request on random keys: a range of `limit` keys, a transaction that puts `txn_ops` consecutive keys, a deletion or a put.
    fn random_request(&mut self, purpose: Purpose) -> Request {
        let Self { shared, rng, values, last_written_key, .. } = self;
        let settings = &shared.settings;
        match purpose {
            Purpose::Range => {
                let first = range_start(shared.sample_key_number(1, rng), settings);
                let range_end = shared.range_end(first + u64::from(settings.limit));
                Request::Range(shared.read_of(Range {
                    key: shared.key(first),
                    range_end,
                    limit: settings.limit.into(),
                    ..Range::default()
                }))
            }
            Purpose::Txn => {
                let first = shared.sample_key_number(settings.txn_ops, rng);
                *last_written_key = Some(shared.key(first));
                let numbers = (0..u64::from(settings.txn_ops)).map(|offset| (first + offset) % u64::from(settings.key_space_size));
                let puts = numbers.map(|number| TxnOp::Put(shared.put_unique_value(number, values))).collect();
                Request::Txn(Txn { success: puts, ..Txn::default() })
            }
            Purpose::Delete => {
                let key = last_written_key.insert(shared.key(shared.sample_key_number(1, rng)));
                Request::Delete(delete(get(key.clone())))
            }
            _ => {
                let put = shared.put_unique_value(shared.sample_key_number(1, rng), values);
                *last_written_key = Some(put.key.clone());
                Request::Put(put)
            }
        }
    }

    /// Sends the one request of a plain put, range, transaction or deletion. Returns whether it succeeded.
    async fn send_random_request(&mut self, purpose: Purpose) -> bool {
        let request = self.random_request(purpose);
        let outcome = match purpose {
            // `read` applies the scenario's read mode, linearizable or serializable.
            Purpose::Range => self.client.read(purpose, request).await,
            _ => call_etcd(&mut self.client, purpose, request).await,
        };
        matches!(outcome, CallOutcome::Ok(_))
    }

    /// Grants a lease and puts its key. The grant is also timed by itself. Returns whether both requests succeeded.
    async fn put_with_lease(&mut self, terms: LeaseTerms) -> bool {
        let Self { shared, client, values, last_written_key, .. } = self;
        let Some(leases) = shared.leases.get() else { return false };
        let sent = client.sink().now();
        let granted = Lease::granted(call_etcd(client, Purpose::Grant, Lease::request(terms)).await, sent);
        record_operation_end(client, Purpose::Grant, sent, sent, granted.is_ok()).await;
        let Ok(lease) = granted else { return false };
        let put = leases.put_with(lease, terms, values.next_unique());
        *last_written_key = Some(put.key.clone());
        let is_written = matches!(call_etcd(client, Purpose::Put, Request::Put(put)).await, CallOutcome::Ok(_));
        // An application would not keep a lease alive after its put has failed.
        if is_written {
            leases.track(lease, terms);
        }
        is_written
    }

    /// Renews one of the leases that were created before the load. Returns whether it succeeded.
    async fn keep_alive(&mut self) -> bool {
        let Self { shared, client, rng, .. } = self;
        let sampled = shared.leases.get().and_then(|leases| leases.choose_from_population(|count| random_index(count, rng)));
        let Some(id) = sampled else { return false };
        matches!(call_etcd(client, Purpose::KeepAlive, Request::LeaseKeepAlive { id }).await, CallOutcome::Ok(_))
    }

    /// Reads a key that this client wrote. This may be the only read of the run, so it has to outlast an election or a stalled disk that
    /// happens to come just as the load ends.
    async fn read_back(&mut self, key: Blob) {
        let interrupted = self.client.sink().interrupted().clone();
        for attempt in 1..=READ_BACK_ATTEMPTS {
            let outcome = call_etcd(&mut self.client, Purpose::Range, Request::Range(get(key.clone()))).await;
            if matches!(outcome, CallOutcome::Ok(_)) || attempt == READ_BACK_ATTEMPTS {
                return;
            }
            let Some(()) = interrupted.run_until_cancelled(tokio::time::sleep(READ_BACK_PAUSE)).await else { return };
        }
    }

    /// Reads every key, in one response or page by page. Returns whether all requests succeeded.
    async fn list(&mut self) -> bool {
        let mut range = self.shared.read_of(Range { limit: self.shared.settings.page_size.into(), ..self.shared.all_keys() });
        loop {
            let CallOutcome::Ok(response) = self.client.read(Purpose::List, Request::Range(range.clone())).await else { return false };
            let ResponseBody::Range(page) = response.body else { return false };
            let Some(last) = page.kvs.last().filter(|_| page.more) else { return true };
            range.key = successor(&last.key);
            // Only the first page asks for revision 0, which means the latest.
            if range.revision == 0 {
                range.revision = response.revision;
            }
        }
    }
}

impl Worker for KvWorker {
    fn client(&mut self) -> &mut RecordingClient {
        &mut self.client
    }

    /// Samples an operation from the mix, runs it, and records it. Returns whether it succeeded.
    fn operate(&mut self, due: Nanos) -> Pending<'_, bool> {
        Box::pin(async move {
            let purpose = self.shared.mix.sample(&mut self.rng);
            let sent = self.client.sink().now();
            let succeeded = match (purpose, self.shared.settings.put_terms()) {
                (Purpose::Put, Some(terms)) => self.put_with_lease(terms).await,
                (Purpose::KeepAlive, _) => self.keep_alive().await,
                (Purpose::List, _) => self.list().await,
                _ => self.send_random_request(purpose).await,
            };
            record_operation_end(&self.client, purpose, due, sent, succeeded).await
        })
    }

    /// Reads back the key of the last write before closing, because a write-only load would never show that its writes can be read.
    fn close(mut self: Box<Self>) -> Pending<'static, ()> {
        Box::pin(async move {
            if let Some(key) = self.last_written_key.take() {
                self.read_back(key).await;
            }
            self.client.close().await;
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shared(settings: KvSettings) -> KvWorkload {
        KvWorkload::new(&settings, 1, 1, Keyspace::new("p/"), None)
    }

    #[test]
    fn keys_have_the_order_of_their_numbers_and_ranges_end_behind_the_last() {
        let shared = shared(KvSettings { key_size: 4, key_space_size: 1_000, ..KvSettings::default() });
        assert_eq!((shared.key(7), shared.key(42), shared.range_end(999)), ("p/0007".into(), "p/0042".into(), "p/0999".into()));
        assert!(shared.range_end(1_000) > shared.key(999) && shared.range_end(1_000) < Blob::from("p/meta:"));
    }

    #[test]
    fn keys_are_sampled_in_turn_or_at_random() {
        let mut random = stream(1, "choices", 0);
        let settings = KvSettings { key_space_size: 5, ..KvSettings::default() };
        let in_turn = shared(KvSettings { sequential_keys: true, ..settings.clone() });
        let sampled: Vec<u64> = (0..7).map(|_| in_turn.sample_key_number(1, &mut random)).collect();
        assert_eq!(sampled, [0, 1, 2, 3, 4, 0, 1]);
        let hot = shared(KvSettings { popularity: PopularitySettings::Zipf(1.0), ..settings.clone() });
        let first = (0..1_000).filter(|_| hot.sample_key_number(1, &mut random) == 0).count();
        // A weight of 1 of 1 + 1/2 + 1/3 + 1/4 + 1/5.
        assert!(first.abs_diff(438) < 80, "{first}");
        let at_random = shared(settings);
        let mut sampled: Vec<u64> = (0..100).map(|_| at_random.sample_key_number(1, &mut random)).collect();
        assert!(!sampled.is_sorted());
        sampled.sort_unstable();
        sampled.dedup();
        assert_eq!(sampled, [0, 1, 2, 3, 4]);
    }

    #[test]
    fn a_range_begins_early_enough_to_read_its_limit() {
        let start = |sampled, limit| range_start(sampled, &KvSettings { key_space_size: 100, limit, ..KvSettings::default() });
        assert_eq!([start(99, 1), start(50, 10), start(95, 10), start(50, 100), start(50, 500)], [99, 50, 90, 0, 0]);
    }
}
