//! Imitates the storage layer of a Kubernetes API server, by sending the requests that its `etcd3` package sends.
//!
//! An object is written in a transaction that compares its last seen `mod_revision`, and that reads the object instead if it has changed.
//! A list is read in pages at the revision of the first page, and a watch continues from the revision of a list. Event objects expire,
//! and many of them share one lease. Reads that an API server serves from its watch cache never reach etcd, so they are left out.

mod settings;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rand_chacha::ChaCha8Rng;
use rustc_hash::FxHashMap;
use ticketcd_base::settings::streams::stream;
use ticketcd_client::etcd::audit::successor;
use ticketcd_client::etcd::watches::{Start, WatchRequest, Watches};
use ticketcd_client::etcd::{CallError, RecordingClient};
use ticketcd_history::annotation::Purpose;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::request::{Put, Range, Request, Response, ResponseBody, ResponseOp, Txn, TxnOp, TxnResponse, delete, get, put, scan};
use ticketcd_history::run_info::EtcdInfo;
use ticketcd_history::store::Feature;
use ticketcd_history::{Blob, Nanos, Revision};
use ticketcd_model::Keyspace;

pub use self::settings::KubernetesSettings;
use super::choice::{Weights, random_index};
use super::seeder::Seeder;
use super::worker::{ANY_LEASE_ID, NO_LEASE, Pending, Values, Worker, call_etcd, record_operation_end};
use super::workload::{ActiveWorkload, Opening, SeedError};

/// Several clients write the objects of each namespace, so that they sometimes conflict, as controllers and the scheduler do.
const CLIENTS_PER_NAMESPACE: u32 = 4;
/// How often a write is attempted before the client gives up because of conflicts.
const WRITE_ATTEMPTS: u32 = 5;
/// The initial objects are written in transactions of at most this many objects.
const SEED_BATCH_OBJECTS: usize = 50;
/// How many of their revisions a driver reads at a time.
const REVISIONS_PER_PAGE: i64 = 1_000;

/// How long an Event object lives. This is the default of the API server's `--event-ttl`.
const EVENT_TTL_SECONDS: i64 = 3_600;
/// How long a lease is reused for new Event objects. Its TTL is longer by this time, so that no object expires early.
const LEASE_REUSE_TIME: Duration = Duration::from_secs(60);
const OBJECTS_PER_LEASE_MAX: u32 = 1_000;
/// Older leases are revoked after the load. They could expire during the audit, and change the members while they are compared.
const LEASE_AGE_MAX: Duration = Duration::from_mins(45);

/// What the clients of the workload share.
struct KubernetesWorkload {
    settings: KubernetesSettings,
    keys: Keyspace,
    seed: u64,
    mix: Weights,
    /// The known objects of each namespace.
    namespaces: Vec<ObjectCache>,
    /// The lease that new Event objects are attached to. A lease for each object would cost etcd more than the objects themselves.
    event_lease: tokio::sync::Mutex<Option<SharedLease>>,
    /// When each lease was requested, and its id. Every new leader extends all leases, so even the oldest may still exist.
    granted_leases: Mutex<VecDeque<(Instant, i64)>>,
    watches: Option<Watches>,
}

struct SharedLease {
    id: i64,
    requested_at: Instant,
    attached_objects: u32,
}

/// An object that is written before the load.
struct InitialObject {
    namespace: usize,
    key: Blob,
}

/// One client of the API server.
struct KubernetesWorker {
    shared: Arc<KubernetesWorkload>,
    number: u32,
    client: RecordingClient,
    rng: ChaCha8Rng,
    values: Values,
    created_count: u32,
}

impl KubernetesWorkload {
    /// Creates a workload under the prefix of `keys`, with enough namespaces for this number of clients. Without `watches`, every
    /// operation that opens a watch fails.
    fn new(settings: &KubernetesSettings, clients: u32, seed: u64, keys: Keyspace, watches: Option<Watches>) -> Self {
        let mix = Weights(vec![
            (Purpose::Update, settings.update),
            (Purpose::Create, settings.create),
            (Purpose::Delete, settings.delete),
            (Purpose::Event, settings.event),
            (Purpose::Get, settings.get),
            (Purpose::List, settings.list),
            (Purpose::Watch, settings.watch),
        ]);
        let namespaces = (0..clients.div_ceil(CLIENTS_PER_NAMESPACE).max(1)).map(|_| ObjectCache::default()).collect();
        Self {
            settings: settings.clone(),
            keys,
            seed,
            mix,
            namespaces,
            event_lease: None.into(),
            granted_leases: Mutex::default(),
            watches,
        }
    }

    /// Writes the objects that exist before the load, and caches their revisions. They are written in batches, unless the store (such as
    /// kine) accepts only the single-key transactions of an API server.
    async fn write_initial_objects(&self, seeder: &mut Seeder<'_>, store: &EtcdInfo) -> Result<(), SeedError> {
        let mut values = Values::new(seeder.worker(), self.settings.object_size);
        let objects: Vec<InitialObject> = self.initial_objects().collect();
        let batch_size_max = SEED_BATCH_OBJECTS.min(seeder.batch_bytes() / self.settings.object_size as usize).max(1);
        let batch_size = if store.supports(Feature::Transactions) { batch_size_max } else { 1 };
        for batch in objects.chunks(batch_size) {
            let mut put_object = |object: &InitialObject| put(object.key.clone(), values.next_unique());
            let txn = || match batch {
                [only] => Txn::create(put_object(only)),
                several => Txn { success: several.iter().map(&mut put_object).map(TxnOp::Put).collect(), ..Txn::default() },
            };
            let revision = seeder.write(txn).await?;
            for object in batch {
                self.namespaces[object.namespace].insert_or_advance(&object.key, revision);
            }
        }
        Ok(())
    }

    /// Reads the revisions of the initial objects, which another process has written. Otherwise the first write of each would conflict.
    async fn cache_initial_objects(&self, client: &mut RecordingClient) -> Result<(), CallError> {
        let namespaces: FxHashMap<Blob, usize> = self.initial_objects().map(|object| (object.key, object.namespace)).collect();
        let mut range = Range { limit: REVISIONS_PER_PAGE, keys_only: true, ..scan(self.prefix_of_all_namespaces()) };
        loop {
            let response = CallError::response(call_etcd(client, Purpose::Seed, Request::Range(range.clone())).await)?;
            let ResponseBody::Range(page) = response.body else { return Ok(()) };
            for (object, namespace) in page.kvs.iter().filter_map(|object| Some((object, namespaces.get(&object.key)?))) {
                self.namespaces[*namespace].insert_or_advance(&object.key, object.mod_revision);
            }
            let Some(last) = page.kvs.last().filter(|_| page.more) else { return Ok(()) };
            range.key = successor(&last.key);
        }
    }

    /// Lists the objects that exist before the load, spread evenly over the namespaces.
    fn initial_objects(&self) -> impl Iterator<Item = InitialObject> {
        (0..self.settings.objects).map(|number| {
            let namespace = number as usize % self.namespaces.len();
            InitialObject { namespace, key: self.object_key(namespace, format_args!("seeded-{number}")) }
        })
    }

    fn prefix_of_all_namespaces(&self) -> Blob {
        self.keys.key("registry/pods/")
    }

    /// The key prefix that a client in this namespace lists: its own namespace, or all of them if the scenario says so.
    fn listed_prefix(&self, namespace: usize) -> Blob {
        if self.settings.list_all_namespaces { self.prefix_of_all_namespaces() } else { self.object_key(namespace, "") }
    }

    fn object_key(&self, namespace: usize, name: impl std::fmt::Display) -> Blob {
        self.keys.key(format_args!("registry/pods/namespace-{namespace}/{name}"))
    }

    /// Returns the lease for one more Event object. It reuses the current lease unless that is too old or has too many objects, and
    /// otherwise grants a new one. Returns `None` if the grant failed.
    async fn lease_for_event(&self, client: &mut RecordingClient) -> Option<i64> {
        // The mutex is held during the grant, so that other clients wait for this lease instead of granting their own.
        let mut current = self.event_lease.lock().await;
        if let Some(lease) = current.as_mut()
            && lease.attached_objects < OBJECTS_PER_LEASE_MAX
            && lease.requested_at.elapsed() < LEASE_REUSE_TIME
        {
            lease.attached_objects += 1;
            return Some(lease.id);
        }
        let requested_at = Instant::now();
        let request = Request::LeaseGrant { id: ANY_LEASE_ID, ttl: EVENT_TTL_SECONDS + LEASE_REUSE_TIME.as_secs() as i64 };
        let response = CallError::response(call_etcd(client, Purpose::Event, request).await).ok()?;
        let ResponseBody::Lease { id, .. } = response.body else { return None };
        *current = Some(SharedLease { id, requested_at, attached_objects: 1 });
        self.granted_leases.lock().push_back((requested_at, id));
        Some(id)
    }

    /// Removes and returns a lease that could expire during an audit that begins `now`.
    fn take_old_lease(&self, now: Instant) -> Option<i64> {
        self.granted_leases.lock().pop_front_if(|(requested_at, _)| now - *requested_at > LEASE_AGE_MAX).map(|(_, id)| id)
    }
}

impl ActiveWorkload for KubernetesWorkload {
    fn worker(self: Arc<Self>, number: u32, client: RecordingClient) -> Box<dyn Worker> {
        let rng = stream(self.seed, "choices", number);
        let values = Values::for_load_worker(number, self.settings.object_size);
        Box::new(KubernetesWorker { shared: self, number, client, rng, values, created_count: 0 })
    }

    fn open<'a>(&'a self, opening: Opening<'a>) -> Pending<'a, Result<(), SeedError>> {
        Box::pin(async move {
            // The process that has written the objects knows their revisions.
            if !self.namespaces[0].0.lock().list.is_empty() {
                return Ok(());
            }
            let mut client = opening.client.fork();
            let cached = opening.stop.run_until_cancelled(self.cache_initial_objects(&mut client)).await;
            client.close().await;
            Ok(cached.ok_or(SeedError::Stopped)??)
        })
    }
}

impl KubernetesWorker {
    /// Samples an operation from the mix, runs it in this client's namespace, and records it. Returns whether etcd responded.
    async fn run_random_operation(&mut self, due: Nanos) -> bool {
        let shared = Arc::clone(&self.shared);
        let namespace = (self.number / CLIENTS_PER_NAMESPACE) as usize % shared.namespaces.len();
        let cache = &shared.namespaces[namespace];
        let mut purpose = shared.mix.sample(&mut self.rng);
        let object = match purpose {
            Purpose::Update | Purpose::Delete | Purpose::Get => cache.sample(&mut self.rng),
            _ => None,
        };
        let sent = self.client.sink().now();
        let responded = match (purpose, object) {
            (Purpose::Update | Purpose::Delete, Some(object)) => self.update_or_delete(purpose, cache, object).await,
            (Purpose::Get, Some(object)) => self.send(purpose, Request::Range(get(object.key))).await.is_some(),
            (Purpose::Event, _) => self.create_event(&shared, namespace).await,
            (Purpose::List, _) => self.list_in_pages(purpose, shared.listed_prefix(namespace)).await.is_some(),
            (Purpose::Watch, _) => self.list_and_watch(&shared, namespace).await,
            // Either a create was sampled, or the namespace has no object to update, delete or get.
            _ => {
                purpose = Purpose::Create;
                let key = shared.object_key(namespace, self.next_object_name());
                self.create_if_absent(purpose, &key, NO_LEASE).await.inspect(|revision| cache.insert_or_advance(&key, *revision)).is_some()
            }
        };
        record_operation_end(&self.client, purpose, due, sent, responded).await
    }

    /// Sends a request. Returns the response, or `None` if the request failed.
    async fn send(&mut self, purpose: Purpose, request: Request) -> Option<Response> {
        CallError::response(call_etcd(&mut self.client, purpose, request).await).ok()
    }

    /// Updates or deletes an object if it is still at its cached revision, and keeps the cache up to date. After a conflict it retries
    /// with the object's current revision, unless the object has been deleted. Returns whether etcd responded to every attempt.
    async fn update_or_delete(&mut self, purpose: Purpose, cache: &ObjectCache, object: CachedObject) -> bool {
        let CachedObject { key, revision: mut expected_revision } = object;
        let is_update = purpose == Purpose::Update;
        let operation =
            if is_update { TxnOp::Put(put(key.clone(), self.values.next_unique())) } else { TxnOp::Delete(delete(get(key.clone()))) };
        for _ in 0..WRITE_ATTEMPTS {
            // If the compare fails, this transaction reads the object instead.
            let request = Request::Txn(Txn::change(&key, expected_revision, operation.clone()));
            let Some(response) = self.send(purpose, request).await else { return false };
            let (is_conflict, current_revision) = match &response.body {
                ResponseBody::Txn { succeeded: false, responses } => (true, responses.iter().find_map(mod_revision_found)),
                _ => (false, is_update.then_some(response.revision)),
            };
            match current_revision {
                Some(revision) => cache.insert_or_advance(&key, revision),
                None => cache.remove(&key),
            }
            let Some(revision) = current_revision.filter(|_| is_conflict) else { break };
            expected_revision = revision;
        }
        // Running out of attempts is not a failure of etcd, which responded every time.
        true
    }

    /// Creates an Event object, which expires with a lease that it shares with other events. Returns whether etcd responded.
    async fn create_event(&mut self, shared: &KubernetesWorkload, namespace: usize) -> bool {
        let Some(lease) = shared.lease_for_event(&mut self.client).await else { return false };
        let key = shared.keys.key(format_args!("registry/events/namespace-{namespace}/{}", self.next_object_name()));
        self.create_if_absent(Purpose::Event, &key, lease).await.is_some()
    }

    /// Puts a new value in a transaction that requires the key to be absent. Returns the response's revision, or `None` without a response.
    async fn create_if_absent(&mut self, purpose: Purpose, key: &Blob, lease: i64) -> Option<Revision> {
        let put = Put { key: key.clone(), value: self.values.next_unique(), lease, ..Put::default() };
        self.send(purpose, Request::Txn(Txn::create(put))).await.map(|response| response.revision)
    }

    /// Reads all objects under a prefix page by page, at the revision of the first page. Returns that revision, or `None` if a page failed.
    async fn list_in_pages(&mut self, purpose: Purpose, prefix: Blob) -> Option<Revision> {
        let mut range = Range { limit: self.shared.settings.page_size.into(), ..scan(prefix) };
        loop {
            let response = self.send(purpose, Request::Range(range.clone())).await?;
            // Only the first page asks for revision 0, which means the latest.
            if range.revision == 0 {
                range.revision = response.revision;
            }
            match response.body {
                ResponseBody::Range(page) if page.more => range.key = successor(&page.kvs.last()?.key),
                _ => return Some(range.revision),
            }
        }
    }

    /// Lists objects and then watches all namespaces from the next revision, as an API server does to fill its watch cache. Returns
    /// whether etcd responded to both.
    async fn list_and_watch(&mut self, shared: &KubernetesWorkload, namespace: usize) -> bool {
        let listed_at = self.list_in_pages(Purpose::Watch, shared.listed_prefix(namespace)).await;
        let (Some(watches), Some(revision)) = (&shared.watches, listed_at) else { return false };
        let Range { key, range_end, .. } = scan(shared.prefix_of_all_namespaces());
        let request = WatchRequest { key, range_end, start: Start::At(revision + 1), previous: true, progress: true };
        watches.open(request, self.client.member()).await
    }

    /// Returns an object name that no client has used before.
    fn next_object_name(&mut self) -> String {
        self.created_count += 1;
        format!("{}-{}", self.client.worker(), self.created_count)
    }
}

/// The `mod_revision` of the object that a read inside a transaction found. `None` if it found nothing, or if the operation was not a read.
fn mod_revision_found(response: &TxnResponse) -> Option<Revision> {
    let ResponseOp::Range(range) = &response.body else { return None };
    range.kvs.first().map(|object| object.mod_revision)
}

impl Worker for KubernetesWorker {
    fn client(&mut self) -> &mut RecordingClient {
        &mut self.client
    }

    fn operate(&mut self, due: Nanos) -> Pending<'_, bool> {
        Box::pin(self.run_random_operation(due))
    }

    fn close(mut self: Box<Self>) -> Pending<'static, ()> {
        Box::pin(async move {
            let now = Instant::now();
            while let Some(id) = self.shared.take_old_lease(now) {
                let outcome = call_etcd(&mut self.client, Purpose::Settle, Request::LeaseRevoke { id }).await;
                if !matches!(outcome, CallOutcome::Ok(_)) && outcome.api_error().is_none() {
                    break;
                }
            }
            self.client.close().await;
        })
    }
}

/// The last seen revision of each object in a namespace, as in an API server's watch cache. Updates and deletes compare that revision.
#[derive(Default)]
struct ObjectCache(Mutex<CachedObjects>);

#[derive(Default)]
struct CachedObjects {
    /// The objects are in a list so that a random one can be sampled in constant time.
    list: Vec<CachedObject>,
    index_by_key: FxHashMap<Blob, usize>,
}

#[derive(Clone)]
struct CachedObject {
    key: Blob,
    /// The revision of the object's last known write.
    revision: Revision,
}

impl ObjectCache {
    /// Records that an object was written at `revision`, unless the cache already has a later revision for it.
    fn insert_or_advance(&self, key: &Blob, revision: Revision) {
        let mut objects = self.0.lock();
        let CachedObjects { list, index_by_key } = &mut *objects;
        let index = *index_by_key.entry(key.clone()).or_insert(list.len());
        match list.get_mut(index) {
            Some(known) => known.revision = known.revision.max(revision),
            None => list.push(CachedObject { key: key.clone(), revision }),
        }
    }

    /// Removes a deleted object from the cache, if it is there. The last object in the list takes its place.
    fn remove(&self, key: &Blob) {
        let mut objects = self.0.lock();
        let Some(index) = objects.index_by_key.remove(key) else { return };
        objects.list.swap_remove(index);
        if let Some(moved) = objects.list.get(index).cloned() {
            objects.index_by_key.insert(moved.key, index);
        }
    }

    /// Samples one object uniformly. Returns `None` if the cache is empty.
    fn sample(&self, rng: &mut ChaCha8Rng) -> Option<CachedObject> {
        let objects = self.0.lock();
        objects.list.get(random_index(objects.list.len(), rng)?).cloned()
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_base::settings::streams::stream;

    use super::*;

    #[test]
    fn an_object_is_sampled_with_its_last_revision_until_it_is_deleted() {
        let (cache, mut random) = (ObjectCache::default(), stream(1, "choices", 0));
        assert!(cache.sample(&mut random).is_none());
        let keys: [Blob; 3] = ["a".into(), "b".into(), "c".into()];
        for (key, revision) in keys.iter().zip(1..) {
            cache.insert_or_advance(key, revision);
        }
        cache.insert_or_advance(&keys[2], 9);
        cache.insert_or_advance(&keys[2], 5);
        cache.remove(&keys[0]);
        cache.remove(&keys[0]);
        let mut sampled: Vec<_> = (0..50).filter_map(|_| cache.sample(&mut random)).map(|object| (object.key, object.revision)).collect();
        sampled.sort();
        sampled.dedup();
        assert_eq!(sampled, [(keys[1].clone(), 2), (keys[2].clone(), 9)]);
        cache.remove(&keys[2]);
        cache.remove(&keys[1]);
        assert!(cache.sample(&mut random).is_none());
    }

    #[test]
    fn a_list_reads_one_namespace_or_all() {
        let listed = |list_all_namespaces| {
            let settings = KubernetesSettings { objects: 2_000, list_all_namespaces, ..KubernetesSettings::default() };
            let workload = KubernetesWorkload::new(&settings, 40, 1, Keyspace::new("p/"), None);
            let prefix = workload.listed_prefix(1);
            workload.initial_objects().filter(|object| object.key.as_bytes().starts_with(prefix.as_bytes())).count()
        };
        assert_eq!([listed(false), listed(true)], [200, 2_000]);
    }
}
