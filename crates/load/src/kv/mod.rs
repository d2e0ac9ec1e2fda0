//! Plain reads and writes of keys, as etcd's own `benchmark` makes them. Every value is unique, so that each revision can be attributed
//! to the request that wrote it.

mod settings;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use ticketcd_base::settings::streams::stream;
use ticketcd_base::settings::types::Popularity as PopularitySettings;
use ticketcd_client::etcd::{CallError, RecordingClient};
use ticketcd_history::annotation::Purpose;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::request::{Put, Range, Request, Txn, TxnOp};
use ticketcd_history::{Blob, Nanos};
use ticketcd_model::Keyspace;
use ticketcd_shop::shop::{get, put};

pub use self::settings::KvSettings;
use super::choice::{Popularity, Weights};
use super::worker::{Pending, Values, Worker, close_operation};
use super::workload::ActiveWorkload;

/// Keys that one transaction writes before the load.
const KEYS_TOGETHER: u32 = 100;
/// Bytes of such a transaction, at most.
const BYTES_TOGETHER: u32 = 512 * 1024;

/// Reads and writes of plain keys.
struct KvWorkload {
    settings: KvSettings,
    keys: Keyspace,
    seed: u64,
    mix: Weights,
    /// The next key, where they are written one after the other.
    next: AtomicU64,
    /// Which keys are hot, if any.
    popularity: Option<Popularity>,
}

struct KvWorker {
    shared: Arc<KvWorkload>,
    client: RecordingClient,
    choices: ChaCha8Rng,
    values: Values,
    /// The key that it wrote last.
    written: Option<Blob>,
}

impl KvWorkload {
    /// Reads and writes below the prefix of `keys`.
    fn new(settings: &KvSettings, seed: u64, keys: Keyspace) -> Self {
        let mix = Weights(vec![(Purpose::Put, settings.put), (Purpose::Range, settings.range), (Purpose::Txn, settings.txn)]);
        let is_skewed = settings.popularity != PopularitySettings::Uniform;
        let popularity = is_skewed.then(|| Popularity::new(settings.popularity, settings.key_space_size as usize));
        Self { settings: settings.clone(), keys, seed, mix, next: AtomicU64::new(0), popularity }
    }

    /// Writes every key, where the load will read them.
    async fn prepare(&self, mut client: RecordingClient) -> Result<(), CallError> {
        let KvSettings { key_space_size, key_size, val_size, .. } = self.settings;
        let written = self.settings.seeded_keys();
        let mut values = Values::new(client.worker(), val_size);
        let together = KEYS_TOGETHER.min(BYTES_TOGETHER / (key_size + val_size)).max(1);
        for first in (0..written).step_by(together as usize) {
            let keys = first..first.saturating_add(together).min(key_space_size);
            let puts = keys.map(|number| TxnOp::Put(self.put(u64::from(number), &mut values))).collect();
            let request = Request::Txn(Txn { success: puts, ..Txn::default() });
            CallError::response(client.call(Purpose::Seed, &[], request).await)?;
        }
        client.close().await;
        Ok(())
    }

    /// The key with this number: as many bytes as the settings say, in the order of the numbers.
    fn key(&self, number: u64) -> Blob {
        let width = self.settings.key_size as usize;
        self.keys.key(format_args!("{number:0width$}"))
    }

    /// The end of a range of keys before the one with this number: behind all keys where there is no such key.
    fn range_end(&self, number: u64) -> Blob {
        // A colon follows the digits.
        if number < self.settings.key_space_size.into() { self.key(number) } else { self.keys.key(":") }
    }

    fn put(&self, number: u64, values: &mut Values) -> Put {
        put(self.key(number), values.fresh())
    }

    /// The number of the first of `count` keys.
    fn sample(&self, count: u32, random: &mut ChaCha8Rng) -> u64 {
        let size = u64::from(self.settings.key_space_size);
        if let Some(popularity) = &self.popularity {
            return popularity.sample(random).unwrap_or(0) as u64;
        }
        match self.settings.sequential_keys {
            true => self.next.fetch_add(u64::from(count), Ordering::Relaxed) % size,
            false => random.random_range(0..size),
        }
    }
}

/// Where a range begins: at the sampled key, or earlier if fewer than `limit` keys follow that key.
fn range_start(sampled: u64, settings: &KvSettings) -> u64 {
    sampled.min(settings.key_space_size.saturating_sub(settings.limit).into())
}

impl ActiveWorkload for KvWorkload {
    fn worker(self: Arc<Self>, number: u32, client: RecordingClient) -> Box<dyn Worker> {
        let choices = stream(self.seed, "choices", number);
        let values = Values::of_load(number, self.settings.val_size);
        Box::new(KvWorker { client: client.reading(self.settings.read), shared: self, choices, values, written: None })
    }
}

impl KvWorker {
    fn request(&mut self, purpose: Purpose) -> Request {
        let Self { shared, choices, values, written, .. } = self;
        let settings = &shared.settings;
        match purpose {
            Purpose::Range => {
                let first = range_start(shared.sample(1, choices), settings);
                let range_end = shared.range_end(first + u64::from(settings.limit));
                Request::Range(Range { key: shared.key(first), range_end, limit: settings.limit.into(), ..Range::default() })
            }
            Purpose::Txn => {
                let (first, size) = (shared.sample(settings.txn_ops, choices), u64::from(settings.key_space_size));
                let numbers = (0..u64::from(settings.txn_ops)).map(|offset| (first + offset) % size);
                let puts = numbers.map(|number| TxnOp::Put(shared.put(number, values))).collect();
                Request::Txn(Txn { success: puts, ..Txn::default() })
            }
            _ => {
                let put = shared.put(shared.sample(1, choices), values);
                *written = Some(put.key.clone());
                Request::Put(put)
            }
        }
    }
}

impl Worker for KvWorker {
    fn client(&mut self) -> &mut RecordingClient {
        &mut self.client
    }

    fn operate(&mut self, due: Nanos) -> Pending<'_, bool> {
        Box::pin(async move {
            let purpose = self.shared.mix.sample(&mut self.choices);
            let request = self.request(purpose);
            let sent = self.client.sink().now();
            let outcome = match purpose {
                Purpose::Range => self.client.read(purpose, request).await,
                _ => self.client.call(purpose, &[], request).await,
            };
            close_operation(&self.client, purpose, due, sent, matches!(outcome, CallOutcome::Ok(_))).await
        })
    }

    /// Reads what it wrote last: a load of writes alone would not show that they can be read.
    fn close(mut self: Box<Self>) -> Pending<'static, ()> {
        Box::pin(async move {
            if let Some(key) = self.written.take() {
                self.client.call(Purpose::Range, &[], Request::Range(get(key))).await;
            }
            self.client.close().await;
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shared(settings: KvSettings) -> KvWorkload {
        KvWorkload::new(&settings, 1, Keyspace::new("p/"))
    }

    #[test]
    fn keys_have_the_order_of_their_numbers_and_ranges_end_behind_the_last() {
        let shared = shared(KvSettings { key_size: 4, key_space_size: 1_000, ..KvSettings::default() });
        assert_eq!((shared.key(7), shared.key(42), shared.range_end(999)), ("p/0007".into(), "p/0042".into(), "p/0999".into()));
        assert!(shared.range_end(1_000) > shared.key(999) && shared.range_end(1_000) < Blob::from("p/meta:"));
    }

    #[test]
    fn keys_are_drawn_in_turn_or_at_random() {
        let mut random = stream(1, "choices", 0);
        let settings = KvSettings { key_space_size: 5, ..KvSettings::default() };
        let in_turn = shared(KvSettings { sequential_keys: true, ..settings.clone() });
        let sampled: Vec<u64> = (0..7).map(|_| in_turn.sample(1, &mut random)).collect();
        assert_eq!(sampled, [0, 1, 2, 3, 4, 0, 1]);
        let hot = shared(KvSettings { popularity: PopularitySettings::Zipf(1.0), ..settings.clone() });
        let first = (0..1_000).filter(|_| hot.sample(1, &mut random) == 0).count();
        // A weight of 1 of 1 + 1/2 + 1/3 + 1/4 + 1/5.
        assert!(first.abs_diff(438) < 80, "{first}");
        let at_random = shared(settings);
        let mut sampled: Vec<u64> = (0..100).map(|_| at_random.sample(1, &mut random)).collect();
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
