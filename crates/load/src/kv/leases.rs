//! The leases of the workload `kv`, from their grant to the end of the run.
//!
//! Every lease has exactly one key, which is named after it. If a later put could overwrite that key, the lease would expire without
//! deleting anything, and nobody could see when. The keys also list the leases that are left after the load. None of those may expire
//! during the audit, because that would change the members while they are compared.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use ticketcd_base::settings::limits;
use ticketcd_base::settings::units::Span;
use ticketcd_client::etcd::{CallError, RecordingClient};
use ticketcd_history::annotation::Purpose;
use ticketcd_history::api_error::ApiError;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::request::{Put, Range, Request, ResponseBody, get, put, scan};
use ticketcd_history::{Blob, Nanos, nanos};
use ticketcd_model::Keyspace;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::renewals::{Renewal, Shutdown, keep_alive};
use super::settings::{KvSettings, LeaseTerms};
use crate::throttle::Throttle;
use crate::worker::{ANY_LEASE_ID, Values, call_etcd};
use crate::workload::{Opening, SeedError};

/// How many requests are in flight while the leases are created before the load, and while they are revoked after it.
const CONCURRENT_REQUESTS: usize = 128;
/// The same for revocations on an existing cluster. etcd commits its database for each one, and other clients' requests wait behind them.
const GUEST_REVOCATIONS: usize = 16;
/// How long one of those requests may take, and how often it is attempted, each time at the next member.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const ATTEMPTS: u32 = 4;

/// etcd expires leases in the order of their deadlines, so it is enough to wait for one in this many. That takes etcd at least half a second.
const AWAITED_ONE_IN: usize = 500;
/// How many such leases are remembered. They stand for more leases than etcd can expire in half an hour.
const AWAITED_MAX: usize = 4_000;
/// How long the wait for one such lease lasts after its TTL, before the remaining leases are revoked instead.
const EXPIRY_PATIENCE: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// A lease that has this long left after the load outlasts the drain and the audit.
const AUDIT_TIME: Duration = Duration::from_secs(40);
/// The audit takes a second longer for this many bytes of initial keys, on a slow machine.
const AUDITED_BYTES_PER_SECOND: u64 = 5 << 20;
/// How long leases are still revoked once the run has been stopped, if the cluster ends with the run.
const STOPPED_PATIENCE: Duration = Duration::from_secs(10);

/// The sources of the initial leases' values count up from here. Lower numbers are for the initial keys, and the workers count down.
const FIRST_VALUE_SOURCE: u32 = 1_000;

/// The length of a lease id in hexadecimal.
const ID_DIGITS: usize = 16;

/// A lease that etcd has granted.
#[derive(Clone, Copy)]
pub(super) struct Lease {
    pub(super) id: i64,
    /// The granted TTL. etcd raises a TTL that is below its minimum.
    pub(super) ttl: Duration,
    pub(super) requested_at: Nanos,
}

impl Lease {
    pub(super) fn request(terms: LeaseTerms) -> Request {
        Request::LeaseGrant { id: ANY_LEASE_ID, ttl: Span(terms.ttl).lease_seconds() }
    }

    /// The lease in the response to a grant that was sent at `requested_at`.
    pub(super) fn granted(outcome: CallOutcome, requested_at: Nanos) -> Result<Self, CallError> {
        match CallError::response(outcome)?.body {
            ResponseBody::Lease { id, ttl } if ttl > 0 => {
                Ok(Self { id, ttl: Duration::from_secs(ttl.unsigned_abs()).min(limits::SPAN_MAX), requested_at })
            }
            _ => Err(CallError { code: CallOutcome::MALFORMED.to_owned(), message: "the response to a grant has no lease".to_owned() }),
        }
    }

    fn deadline(self) -> Nanos {
        self.requested_at.saturating_add(nanos(self.ttl))
    }
}

/// The last lease to expire in each recent group of [`AWAITED_ONE_IN`] leases.
#[derive(Default)]
struct AwaitedLeases {
    leases: VecDeque<Lease>,
    added: usize,
}

impl AwaitedLeases {
    fn add(&mut self, lease: Lease) {
        match self.leases.back_mut().filter(|_| !self.added.is_multiple_of(AWAITED_ONE_IN)) {
            Some(last) => *last = std::cmp::max_by_key(*last, lease, |lease| lease.deadline()),
            None => self.leases.push_back(lease),
        }
        self.added += 1;
        if self.leases.len() > AWAITED_MAX {
            self.leases.pop_front();
        }
    }
}

/// The leases of one process.
pub(super) struct Leases {
    keys: LeaseKeys,
    /// A client to fork others from.
    client: RecordingClient,
    /// The ids of the leases that were created before the load.
    population: Mutex<Vec<i64>>,
    /// The leases that are left to expire soon enough for the run to wait for them.
    expiring: Mutex<AwaitedLeases>,
    renewals: mpsc::UnboundedSender<Renewal>,
    renewer: Mutex<Option<AbortOnDropHandle<()>>>,
    shutdown: Arc<Shutdown>,
    /// The shortest TTL of the leases that are renewed, and the first deadline of those that are neither renewed nor awaited.
    renewed_ttl_min: AtomicU64,
    first_late_deadline: AtomicU64,
    audit_time: Duration,
    /// Present on an existing cluster.
    throttle: Option<Arc<Throttle>>,
    /// Cancelled when the run is stopped early.
    stop: CancellationToken,
}

impl Leases {
    /// Starts the task that renews leases. There are no leases yet.
    pub(super) fn start(settings: &KvSettings, keys: &Keyspace, opening: &Opening<'_>) -> Self {
        let (renewals, added) = mpsc::unbounded_channel();
        let shutdown = Arc::new(Shutdown::default());
        let renewer = tokio::spawn(keep_alive(opening.client.fork(), opening.members, added, Arc::clone(&shutdown)));
        let initial_bytes = u64::from(settings.initial_key_count()) * settings.bytes_per_key();
        Self {
            keys: LeaseKeys { keys: keys.clone(), process: opening.position, key_size: settings.key_size as usize },
            client: opening.client.fork(),
            population: Mutex::default(),
            expiring: Mutex::default(),
            renewals,
            renewer: Mutex::new(Some(AbortOnDropHandle::new(renewer))),
            shutdown,
            renewed_ttl_min: AtomicU64::new(Nanos::MAX),
            first_late_deadline: AtomicU64::new(Nanos::MAX),
            audit_time: AUDIT_TIME + Duration::from_secs(initial_bytes / AUDITED_BYTES_PER_SECOND),
            throttle: opening.throttle.cloned(),
            stop: opening.stop.clone(),
        }
    }

    /// Creates `count` leases with one key each. Renewals begin at once, because this may take longer than the TTL.
    pub(super) async fn create_population(self: &Arc<Self>, count: usize, terms: LeaseTerms, value_size: u32) -> Result<(), SeedError> {
        let mut tasks = JoinSet::new();
        for (first, mut client) in self.clients(count.min(CONCURRENT_REQUESTS)).into_iter().enumerate() {
            let leases = Arc::clone(self);
            tasks.spawn(async move {
                let mut values = Values::new(FIRST_VALUE_SOURCE + (leases.keys.process * CONCURRENT_REQUESTS + first) as u32, value_size);
                let mut created = Ok(());
                for _ in (first..count).step_by(CONCURRENT_REQUESTS) {
                    created = leases.create(&mut client, terms, &mut values).await;
                    if created.is_err() {
                        break;
                    }
                }
                client.close().await;
                created
            });
        }
        tasks.join_all().await.into_iter().collect()
    }

    async fn create(&self, client: &mut RecordingClient, terms: LeaseTerms, values: &mut Values) -> Result<(), SeedError> {
        // Leases that are not renewed expire as fast as they were granted.
        if let Some(throttle) = self.throttle.as_ref().filter(|_| !terms.is_renewed) {
            self.stop.run_until_cancelled(throttle.await_lease()).await;
        }
        if self.stop.is_cancelled() {
            return Err(SeedError::Stopped);
        }
        let requested_at = client.sink().now();
        let lease = Lease::granted(call_with_retries(client, Purpose::Seed, || Lease::request(terms)).await, requested_at)?;
        let attach = || Request::Put(self.put_with(lease, terms, values.next_unique()));
        CallError::response(call_with_retries(client, Purpose::Seed, attach).await)?;
        self.track(lease, terms);
        self.population.lock().push(lease.id);
        Ok(())
    }

    /// The id of a lease that was created before the load. `choose` gets their number and returns an index.
    pub(super) fn choose_from_population(&self, choose: impl FnOnce(usize) -> Option<usize>) -> Option<i64> {
        let population = self.population.lock();
        population.get(choose(population.len())?).copied()
    }

    /// Builds the put of a lease's key.
    pub(super) fn put_with(&self, lease: Lease, terms: LeaseTerms, value: Blob) -> Put {
        Put { lease: lease.id, ..put(self.keys.key(terms.is_renewed, lease.id), value) }
    }

    /// Keeps a lease alive from now on, or remembers to wait for its expiry.
    pub(super) fn track(&self, lease: Lease, terms: LeaseTerms) {
        if terms.is_renewed {
            self.renewed_ttl_min.fetch_min(nanos(lease.ttl), Ordering::Relaxed);
            // The task ends only after the last worker.
            let _ = self.renewals.send(Renewal::first_of(lease));
        } else if lease.ttl <= limits::LEASE_TTL_MAX {
            self.expiring.lock().add(lease);
        } else {
            self.first_late_deadline.fetch_min(lease.deadline(), Ordering::Relaxed);
        }
    }

    /// Waits for the short leases that were left to expire, and revokes the others. etcd commits its database for every revocation, so
    /// revoking many leases takes minutes. Leases that outlast the audit are therefore left to the end of the cluster, or to the run's
    /// clean-up. Renewed leases on an existing cluster are the exception, because they would all expire together during a long clean-up.
    pub(super) async fn close(&self) {
        self.shutdown.is_load_over.store(true, Ordering::Relaxed);
        let mut client = self.client.fork();
        let may_stay = |time_left: Nanos| time_left >= nanos(self.audit_time);
        let have_expired = self.await_expiry(&mut client).await;
        // A lease that is kept alive always has two thirds of its TTL left.
        if self.throttle.is_some() || !may_stay(self.renewed_ttl_min.load(Ordering::Relaxed) / 3 * 2) {
            self.revoke_all(&mut client, true).await;
        }
        if !have_expired || !may_stay(self.first_late_deadline.load(Ordering::Relaxed).saturating_sub(client.sink().now())) {
            self.revoke_all(&mut client, false).await;
        }
        client.close().await;
        self.shutdown.done.cancel();
        let renewer = self.renewer.lock().take();
        if let Some(renewer) = renewer
            && let Err(error) = renewer.await
            && error.is_panic()
        {
            std::panic::resume_unwind(error.into_panic());
        }
    }

    /// Waits until the leases that were left to expire have done so. Revoking them instead would hide exactly those that are the latest.
    /// Their lateness is reported with the rest, although the cluster is otherwise idle by then. Returns whether all of them are gone.
    async fn await_expiry(&self, client: &mut RecordingClient) -> bool {
        let mut expiring = Vec::from(std::mem::take(&mut *self.expiring.lock()).leases);
        expiring.sort_unstable_by_key(|lease| lease.deadline());
        for lease in expiring {
            let deadline = client.sink().instant(lease.deadline());
            self.stop.run_until_cancelled(sleep_until(deadline.into())).await;
            if !self.await_empty(client, get(self.keys.key(false, lease.id))).await {
                return false;
            }
        }
        // A new leader changes the order of the deadlines, and a put without a response may have written a key that is not tracked.
        let has_later_leases = self.first_late_deadline.load(Ordering::Relaxed) < Nanos::MAX;
        has_later_leases || self.await_empty(client, Range { limit: 1, ..scan(self.keys.prefix(false)) }).await
    }

    /// Waits until a range has no keys. Returns false if that takes too long, or if the run is stopped.
    async fn await_empty(&self, client: &mut RecordingClient, range: Range) -> bool {
        let give_up = Instant::now() + EXPIRY_PATIENCE;
        while self.keys_in(client, range.clone()).await.is_none_or(|keys| !keys.is_empty()) {
            if self.stop.is_cancelled() || Instant::now() > give_up {
                return false;
            }
            sleep(POLL_INTERVAL).await;
        }
        true
    }

    /// Revokes every lease that still has its key, among those that were renewed or those that were not.
    async fn revoke_all(&self, client: &mut RecordingClient, is_renewed: bool) {
        let keys = self.keys_in(client, scan(self.keys.prefix(is_renewed))).await.unwrap_or_default();
        let ids: Arc<[i64]> = keys.iter().filter_map(lease_of_key).collect();
        let mut tasks = JoinSet::new();
        let is_guest = self.throttle.is_some();
        let in_flight = if is_guest { GUEST_REVOCATIONS } else { CONCURRENT_REQUESTS };
        for (first, mut client) in self.clients(ids.len().min(in_flight)).into_iter().enumerate() {
            let (ids, stop, shutdown) = (Arc::clone(&ids), self.stop.clone(), Arc::clone(&self.shutdown));
            tasks.spawn(async move {
                let mut stopped_at = None;
                for &id in ids.iter().skip(first).step_by(in_flight) {
                    shutdown.revoked.lock().insert(id);
                    let outcome = call_with_retries(&mut client, Purpose::Settle, || Request::LeaseRevoke { id }).await;
                    let is_out_of_time = stop.is_cancelled() && stopped_at.get_or_insert_with(Instant::now).elapsed() > STOPPED_PATIENCE;
                    if (is_out_of_time && !is_guest) || !has_response(&outcome) {
                        break;
                    }
                }
                client.close().await;
            });
        }
        tasks.join_all().await;
    }

    /// The keys in a range, or `None` if no member responded.
    async fn keys_in(&self, client: &mut RecordingClient, range: Range) -> Option<Vec<Blob>> {
        let request = || Request::Range(Range { keys_only: true, ..range.clone() });
        let response = CallError::response(call_with_retries(client, Purpose::Settle, request).await).ok()?;
        let ResponseBody::Range(found) = response.body else { return None };
        Some(found.kvs.into_iter().map(|kv| kv.key).collect())
    }

    /// This many clients, spread over the members.
    fn clients(&self, count: usize) -> Vec<RecordingClient> {
        let mut original = self.client.fork();
        let fork = |_| {
            original.rotate();
            original.fork()
        };
        (0..count).map(fork).collect()
    }
}

/// Sends a request that is not part of the load to one member after the other, until one of them responds.
async fn call_with_retries(client: &mut RecordingClient, purpose: Purpose, mut request: impl FnMut() -> Request) -> CallOutcome {
    for _ in 1..ATTEMPTS {
        let outcome = client.call_within(REQUEST_TIMEOUT, purpose, &[], request()).await;
        if has_response(&outcome) {
            return outcome;
        }
        client.rotate();
        sleep(POLL_INTERVAL).await;
    }
    call_etcd(client, purpose, request()).await
}

fn has_response(outcome: &CallOutcome) -> bool {
    matches!(outcome, CallOutcome::Ok(_)) || outcome.api_error() == Some(ApiError::LeaseNotFound)
}

/// The keys of one process's leases, such as `lease/0/renewed/694d77aa9e38260f`.
struct LeaseKeys {
    keys: Keyspace,
    process: usize,
    key_size: usize,
}

impl LeaseKeys {
    fn folder(&self, is_renewed: bool) -> String {
        format!("lease/{}/{}/", self.process, if is_renewed { "renewed" } else { "expiring" })
    }

    fn prefix(&self, is_renewed: bool) -> Blob {
        self.keys.key(self.folder(is_renewed))
    }

    /// The id is padded with zeros if the key would otherwise be shorter than `key_size`.
    fn key(&self, is_renewed: bool, id: i64) -> Blob {
        let folder = self.folder(is_renewed);
        let width = self.key_size.saturating_sub(folder.len()).max(ID_DIGITS);
        self.keys.key(format_args!("{folder}{id:0width$x}"))
    }
}

fn lease_of_key(key: &Blob) -> Option<i64> {
    let digits = key.as_bytes().last_chunk::<ID_DIGITS>()?;
    u64::from_str_radix(str::from_utf8(digits).ok()?, 16).ok().map(u64::cast_signed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_key_of_a_lease_contains_its_id_and_is_padded_to_the_key_size() {
        let key = |key_size, id| LeaseKeys { keys: Keyspace::new("p/"), process: 2, key_size }.key(true, id);
        assert_eq!(key(8, 255), "p/lease/2/renewed/00000000000000ff".into());
        assert_eq!(key(100, 255).len(), "p/".len() + 100);
        for id in [1, i64::MAX, -7] {
            assert_eq!([8, 100].map(|size| lease_of_key(&key(size, id))), [Some(id); 2]);
        }
    }

    #[test]
    fn a_long_run_remembers_few_leases_and_among_them_the_last_to_expire() {
        let mut awaited = AwaitedLeases::default();
        let count = (AWAITED_ONE_IN * (AWAITED_MAX + 2)) as i64;
        for id in 0..count {
            awaited.add(Lease { id, ttl: Duration::from_secs(if id == count - 7 { 9 } else { 2 }), requested_at: id.unsigned_abs() });
        }
        assert_eq!((awaited.leases.len(), awaited.leases.back().unwrap().id), (AWAITED_MAX, count - 7));
    }

    #[test]
    fn a_scaled_ttl_is_rounded_up() {
        for (milliseconds, ttl) in [(3_000, 3), (3_250, 4)] {
            let terms = LeaseTerms { ttl: Duration::from_millis(milliseconds), is_renewed: false };
            assert_eq!(Lease::request(terms), Request::LeaseGrant { id: ANY_LEASE_ID, ttl });
        }
    }
}
