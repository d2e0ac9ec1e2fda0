//! The storage of a Kubernetes API server: the requests that its `etcd3` package makes, without an API server.
//!
//! Objects are written in transactions that compare the `mod_revision` that was last seen, and read the object where it has changed.
//! Lists are read in pages at the revision of the first page, and a watch follows a list from its revision on. Event objects expire, and
//! many share a lease. Reads that an API server answers from its watch cache do not reach etcd, and are not made here either.

mod settings;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use rand_chacha::ChaCha8Rng;
use rustc_hash::FxHashMap;
use ticketcd_base::settings::streams::stream;
use ticketcd_client::etcd::audit::successor;
use ticketcd_client::etcd::watches::{Start, WatchRequest, Watches};
use ticketcd_client::etcd::{CallError, RecordingClient};
use ticketcd_history::annotation::Purpose;
use ticketcd_history::request::{Put, Range, Request, Response, ResponseBody, ResponseOp, Txn, TxnOp, TxnResponse};
use ticketcd_history::run_info::EtcdInfo;
use ticketcd_history::store::Feature;
use ticketcd_history::{Blob, Nanos, Revision};
use ticketcd_model::Keyspace;
use ticketcd_shop::shop::{delete, get, put, scan};

pub use self::settings::KubernetesSettings;
use super::choice::{Weights, position};
use super::worker::{Pending, Values, Worker, close_operation};
use super::workload::ActiveWorkload;

/// Workers that write the objects of one namespace: controllers and a scheduler meet there, and sometimes conflict.
const WORKERS_OF_NAMESPACE: u32 = 4;
/// Transactions for one write before it ends as a conflict, as often as an API server tries.
const ATTEMPTS: u32 = 5;
/// Objects that one transaction writes before the load.
const OBJECTS_TOGETHER: usize = 50;
/// Bytes of such a transaction, at most.
const BYTES_TOGETHER: usize = 512 * 1024;

/// The storage of an API server.
struct KubernetesWorkload {
    settings: KubernetesSettings,
    keys: Keyspace,
    seed: u64,
    mix: Weights,
    /// What is known of the objects of each namespace.
    namespaces: Vec<Cache>,
    /// The lease that new Event objects are attached to: a lease for each would cost etcd more than the objects.
    lease: tokio::sync::Mutex<Option<SharedLease>>,
    watches: Option<Watches>,
}

/// One client of the API server.
struct KubernetesWorker {
    shared: Arc<KubernetesWorkload>,
    number: u32,
    client: RecordingClient,
    choices: ChaCha8Rng,
    values: Values,
    created: u32,
}

impl KubernetesWorkload {
    /// The storage below the prefix of `keys`, for so many workers. Without `watches`, an operation that opens one is not answered.
    fn new(settings: &KubernetesSettings, workers: u32, seed: u64, keys: Keyspace, watches: Option<Watches>) -> Self {
        let mix = Weights(vec![
            (Purpose::Update, settings.update),
            (Purpose::Create, settings.create),
            (Purpose::Delete, settings.delete),
            (Purpose::Event, settings.event),
            (Purpose::Get, settings.get),
            (Purpose::List, settings.list),
            (Purpose::Watch, settings.watch),
        ]);
        let namespaces = (0..workers.div_ceil(WORKERS_OF_NAMESPACE).max(1)).map(|_| Cache::default()).collect();
        let settings = settings.clone();
        Self { settings, keys, seed, mix, namespaces, lease: None.into(), watches }
    }

    /// Writes the objects that there are before the load: many in one transaction, where the store takes such a transaction.
    async fn prepare(&self, mut client: RecordingClient, store: &EtcdInfo) -> Result<(), CallError> {
        let mut values = Values::new(client.worker(), self.settings.object_size);
        let objects: Vec<(usize, Blob)> = self.seeded().collect();
        let together = OBJECTS_TOGETHER.min(BYTES_TOGETHER / self.settings.object_size as usize).max(1);
        let together = if store.supports(Feature::Transactions) { together } else { 1 };
        for objects in objects.chunks(together) {
            let mut write = |(_, key): &(usize, Blob)| put(key.clone(), values.fresh());
            let request = Request::Txn(match objects {
                [only] => Txn::create(write(only)),
                several => Txn { success: several.iter().map(write).map(TxnOp::Put).collect(), ..Txn::default() },
            });
            let response = CallError::response(client.call(Purpose::Seed, &[], request).await)?;
            for (namespace, key) in objects {
                self.namespaces[*namespace].learn(key, response.revision);
            }
        }
        client.close().await;
        Ok(())
    }

    /// The same storage where another process has [prepared](Self::prepare) it. The first write of each object conflicts, and reads it.
    fn prepared_elsewhere(self) -> Self {
        self.seeded().for_each(|(namespace, key)| self.namespaces[namespace].learn(&key, 1));
        self
    }

    /// The namespace and the key of each object that there is before the load.
    fn seeded(&self) -> impl Iterator<Item = (usize, Blob)> {
        let namespaces = (0..self.settings.objects).map(|number| (number as usize % self.namespaces.len(), number));
        namespaces.map(|(namespace, number)| (namespace, self.object(namespace, format_args!("seeded-{number}"))))
    }

    fn all_objects(&self) -> Blob {
        self.keys.key("registry/pods/")
    }

    /// The prefix of the objects that a client of this namespace lists.
    fn listed_prefix(&self, namespace: usize) -> Blob {
        if self.settings.list_all_namespaces { self.all_objects() } else { self.object(namespace, "") }
    }

    fn object(&self, namespace: usize, name: impl std::fmt::Display) -> Blob {
        self.keys.key(format_args!("registry/pods/namespace-{namespace}/{name}"))
    }
}

impl ActiveWorkload for KubernetesWorkload {
    fn worker(self: Arc<Self>, number: u32, client: RecordingClient) -> Box<dyn Worker> {
        let choices = stream(self.seed, "choices", number);
        let values = Values::of_load(number, self.settings.object_size);
        Box::new(KubernetesWorker { shared: self, number, client, choices, values, created: 0 })
    }
}

impl KubernetesWorker {
    async fn run_one(&mut self, due: Nanos) -> bool {
        let shared = Arc::clone(&self.shared);
        let namespace = (self.number / WORKERS_OF_NAMESPACE) as usize % shared.namespaces.len();
        let objects = &shared.namespaces[namespace];
        let sampled = shared.mix.sample(&mut self.choices);
        // Where no object is known, one is created instead of changed.
        let object = match sampled {
            Purpose::Update | Purpose::Delete | Purpose::Get => objects.sample(&mut self.choices),
            _ => None,
        };
        let sent = self.client.sink().now();
        let mut purpose = sampled;
        let responded = match (sampled, object) {
            (Purpose::Update | Purpose::Delete, Some((key, seen))) => self.write(sampled, objects, key, seen).await,
            (Purpose::Get, Some((key, _))) => self.call(sampled, Request::Range(get(key))).await.is_some(),
            (Purpose::Event, _) => self.create_event(&shared, namespace).await,
            (Purpose::List, _) => self.list(sampled, shared.listed_prefix(namespace)).await.is_some(),
            (Purpose::Watch, _) => self.watch(&shared, namespace).await,
            _ => {
                purpose = Purpose::Create;
                let key = shared.object(namespace, self.next_name());
                self.put_new(purpose, &key, 0).await.inspect(|revision| objects.learn(&key, *revision)).is_some()
            }
        };
        close_operation(&self.client, purpose, due, sent, responded).await
    }

    async fn call(&mut self, purpose: Purpose, request: Request) -> Option<Response> {
        CallError::response(self.client.call(purpose, &[], request).await).ok()
    }

    /// Updates or deletes an object that was last seen at a revision. After a conflict it is tried again on what the
    /// object is now; a change of an object that does not exist any more has nothing to do.
    async fn write(&mut self, purpose: Purpose, objects: &Cache, key: Blob, mut seen: Revision) -> bool {
        let is_update = purpose == Purpose::Update;
        let operation = if is_update { TxnOp::Put(put(key.clone(), self.values.fresh())) } else { TxnOp::Delete(delete(get(key.clone()))) };
        for _ in 0..ATTEMPTS {
            let request = Request::Txn(Txn::change(&key, seen, operation.clone()));
            let Some(response) = self.call(purpose, request).await else { return false };
            // The revision of the object now, if it exists.
            let (is_conflict, now) = match &response.body {
                ResponseBody::Txn { succeeded: false, responses } => (true, responses.iter().find_map(revision_of)),
                _ => (false, is_update.then_some(response.revision)),
            };
            match now {
                Some(revision) => objects.learn(&key, revision),
                None => objects.forget(&key),
            }
            let Some(revision) = now.filter(|_| is_conflict) else { break };
            seen = revision;
        }
        // etcd answered every time: where an attempt is still missing, the client has lost, not etcd.
        true
    }

    /// Creates an Event object, which expires with a lease that it shares with others.
    async fn create_event(&mut self, shared: &KubernetesWorkload, namespace: usize) -> bool {
        let Some(lease) = shared.event_lease(&mut self.client).await else { return false };
        let key = shared.keys.key(format_args!("registry/events/namespace-{namespace}/{}", self.next_name()));
        self.put_new(Purpose::Event, &key, lease).await.is_some()
    }

    /// Writes a key that does not exist. Returns the revision of the response, if there is one.
    async fn put_new(&mut self, purpose: Purpose, key: &Blob, lease: i64) -> Option<Revision> {
        let put = Put { key: key.clone(), value: self.values.fresh(), lease, ..Put::default() };
        self.call(purpose, Request::Txn(Txn::create(put))).await.map(|response| response.revision)
    }

    /// Reads all objects below a prefix in pages, all at the revision of the first one. Returns it; none if a page was not answered.
    async fn list(&mut self, purpose: Purpose, prefix: Blob) -> Option<Revision> {
        let mut range = Range { limit: self.shared.settings.page_size.into(), ..scan(prefix) };
        loop {
            let response = self.call(purpose, Request::Range(range.clone())).await?;
            if range.revision == 0 {
                range.revision = response.revision;
            }
            match response.body {
                ResponseBody::Range(page) if page.more => range.key = successor(&page.kvs.last()?.key),
                _ => return Some(range.revision),
            }
        }
    }

    /// Lists objects, and watches all objects from there on, as an API server does for its cache.
    async fn watch(&mut self, shared: &KubernetesWorkload, namespace: usize) -> bool {
        let listed = self.list(Purpose::Watch, shared.listed_prefix(namespace)).await;
        let (Some(watches), Some(revision)) = (&shared.watches, listed) else { return false };
        let Range { key, range_end, .. } = scan(shared.all_objects());
        let request = WatchRequest { key, range_end, start: Start::At(revision + 1), previous: true, progress: true };
        watches.open(request, self.client.member()).await
    }

    fn next_name(&mut self) -> String {
        self.created += 1;
        format!("{}-{}", self.client.worker(), self.created)
    }
}

/// The last write of the object that a read has found.
fn revision_of(response: &TxnResponse) -> Option<Revision> {
    let ResponseOp::Range(range) = &response.body else { return None };
    range.kvs.first().map(|object| object.mod_revision)
}

impl Worker for KubernetesWorker {
    fn client(&mut self) -> &mut RecordingClient {
        &mut self.client
    }

    fn operate(&mut self, due: Nanos) -> Pending<'_, bool> {
        Box::pin(self.run_one(due))
    }

    fn close(self: Box<Self>) -> Pending<'static, ()> {
        Box::pin(self.client.close())
    }
}

/// The revisions at which the objects of a namespace were last seen, as in the watch cache of an API server: updates are guarded by them.
#[derive(Default)]
struct Cache(Mutex<Objects>);

#[derive(Default)]
struct Objects {
    /// Each with the revision of its last known write.
    seen: Vec<(Blob, Revision)>,
    /// Where each is in the list.
    places: FxHashMap<Blob, usize>,
}

impl Cache {
    /// An object was written at a revision. What is known of a later one stays.
    fn learn(&self, key: &Blob, revision: Revision) {
        let mut objects = self.objects();
        let Objects { seen, places } = &mut *objects;
        let place = *places.entry(key.clone()).or_insert(seen.len());
        match seen.get_mut(place) {
            Some((_, known)) => *known = revision.max(*known),
            None => seen.push((key.clone(), revision)),
        }
    }

    /// An object does not exist any more.
    fn forget(&self, key: &Blob) {
        let mut objects = self.objects();
        let Some(place) = objects.places.remove(key) else { return };
        objects.seen.swap_remove(place);
        if let Some((moved, _)) = objects.seen.get(place).cloned() {
            objects.places.insert(moved, place);
        }
    }

    /// Draws an object; none when none is known.
    fn sample(&self, random: &mut ChaCha8Rng) -> Option<(Blob, Revision)> {
        let objects = self.objects();
        objects.seen.get(position(objects.seen.len(), random)?).cloned()
    }

    fn objects(&self) -> MutexGuard<'_, Objects> {
        // A panic elsewhere leaves nothing half changed here.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// How long an Event object lives, seconds: `--event-ttl` of an API server.
const TTL_SECONDS: i64 = 3_600;
/// How long a lease takes new objects; it lives for as much longer.
const REUSE: Duration = Duration::from_secs(60);
/// How many objects a lease takes.
const OBJECTS_MAX: u32 = 1_000;

struct SharedLease {
    id: i64,
    since: Instant,
    objects: u32,
}

impl KubernetesWorkload {
    /// The lease for one more object: the last one, or a new one when that is too old or has enough objects. None if none was granted.
    async fn event_lease(&self, client: &mut RecordingClient) -> Option<i64> {
        // Held while a lease is granted: whoever comes meanwhile waits for the same one.
        let mut last = self.lease.lock().await;
        if let Some(lease) = last.as_mut().filter(|lease| lease.objects < OBJECTS_MAX && lease.since.elapsed() < REUSE) {
            lease.objects += 1;
            return Some(lease.id);
        }
        let since = Instant::now();
        let request = Request::LeaseGrant { id: 0, ttl: TTL_SECONDS + REUSE.as_secs() as i64 };
        let response = CallError::response(client.call(Purpose::Event, &[], request).await).ok()?;
        let ResponseBody::Lease { id, .. } = response.body else { return None };
        Some(last.insert(SharedLease { id, since, objects: 1 }).id)
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_base::settings::streams::stream;

    use super::*;

    #[test]
    fn an_object_is_drawn_with_its_last_revision_until_it_is_deleted() {
        let (cache, mut random) = (Cache::default(), stream(1, "choices", 0));
        assert_eq!(cache.sample(&mut random), None);
        let keys: [Blob; 3] = ["a".into(), "b".into(), "c".into()];
        for (key, revision) in keys.iter().zip(1..) {
            cache.learn(key, revision);
        }
        cache.learn(&keys[2], 9);
        cache.learn(&keys[2], 5);
        cache.forget(&keys[0]);
        cache.forget(&keys[0]);
        let mut sampled: Vec<_> = (0..50).filter_map(|_| cache.sample(&mut random)).collect();
        sampled.sort();
        sampled.dedup();
        assert_eq!(sampled, [(keys[1].clone(), 2), (keys[2].clone(), 9)]);
        cache.forget(&keys[2]);
        cache.forget(&keys[1]);
        assert_eq!(cache.sample(&mut random), None);
    }

    #[test]
    fn a_list_reads_one_namespace_or_all() {
        let listed = |list_all_namespaces| {
            let settings = KubernetesSettings { objects: 2_000, list_all_namespaces, ..KubernetesSettings::default() };
            let workload = KubernetesWorkload::new(&settings, 40, 1, Keyspace::new("p/"), None);
            let prefix = workload.listed_prefix(1);
            workload.seeded().filter(|(_, key)| key.as_bytes().starts_with(prefix.as_bytes())).count()
        };
        assert_eq!([listed(false), listed(true)], [200, 2_000]);
    }
}
