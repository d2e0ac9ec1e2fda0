//! Keeps the [account of the space that is left](crate::space) up to date: finds every member of a cluster, and follows its size.
//!
//! Every member applies every write, so learners count too, and so do members that are not among the endpoints or that join later.

mod gauge;
mod held_write;
mod unprotected;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use ticketcd_history::nanos;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

use super::{Client, ClientError, ListedMember, errors};
use crate::record::{Guest, Sink};
use crate::space::{Ledger, NearQuota, Plan, Reading, Wallet};
use gauge::Gauge;

pub use gauge::{from_metrics, size_lag};
pub(super) use held_write::{HeldWrite, overtake_lost_writes};
pub use unprotected::{UnknownQuota, Unprotected};

/// How often a member is read. By default, etcd commits its database every 100 ms.
const READING_INTERVAL: Duration = Duration::from_millis(100);
/// The same while writes may be waiting for the next commit.
const TIGHT_READING_INTERVAL: Duration = Duration::from_millis(20);
/// A member that shows its size only in its metrics, or does not respond, is read this many times less often.
const SLOW_READING_FACTOR: u32 = 5;
const LISTING_INTERVAL: Duration = Duration::from_secs(2);
const LISTING_TIMEOUT: Duration = Duration::from_secs(2);
/// More members than this are not followed. etcd recommends at most seven.
const MEMBERS_MAX: usize = 32;

/// The account of one command on a cluster that ticketcd did not start. It follows the members until it is dropped.
pub struct Account {
    books: Arc<Books>,
    unprotected: Vec<Unprotected>,
    _readers: JoinSet<()>,
}

/// What the account shares with the tasks that read the members.
struct Books {
    state: Mutex<State>,
    wallet: Arc<Wallet>,
    /// The quota that the user gave. A smaller one that a member reports takes precedence.
    named_quota: Option<u64>,
    opened: Instant,
}

struct State {
    ledger: Ledger,
    plan: Plan,
    /// The members' names, by their ids.
    names: BTreeMap<u64, String>,
    /// The quotas that the members have reported, by their ids. Before etcd 3.6, most readings lack it.
    quotas: BTreeMap<u64, u64>,
}

impl Account {
    /// Reads every member of the cluster that these clients lead to. Nothing is changed.
    pub async fn open(clients: &[Client], named_quota: Option<u64>, plan: Plan) -> Self {
        let state = State { ledger: Ledger::default(), plan, names: BTreeMap::new(), quotas: BTreeMap::new() };
        let books = Arc::new(Books { state: Mutex::new(state), wallet: Arc::default(), named_quota, opened: Instant::now() });
        let listing = list_members(clients).await;
        let listed = listing.as_deref().unwrap_or_default();
        books.learn_members(listed);

        let given = read_all(clients.iter().map(|client| Gauge::new(client.clone(), None)).collect(), &books).await;
        let mut roster = Roster {
            clients: clients.to_vec(),
            given_ids: given.iter().filter_map(|gauge| gauge.member_id).collect(),
            readers: BTreeMap::new(),
            books: Arc::clone(&books),
        };
        let others = read_all(roster.new_gauges(listed).await, &books).await;
        let unprotected = unprotected::find(&books.state.lock().ledger, &listing, &given);

        roster.follow(others);
        let mut readers: JoinSet<()> = given.into_iter().map(|gauge| follow(gauge, Arc::clone(&books))).collect();
        readers.spawn(roster.keep_current());
        Self { books, unprotected, _readers: readers }
    }

    /// What the writes and deletions of this process draw on.
    pub fn wallet(&self) -> &Arc<Wallet> {
        &self.books.wallet
    }

    /// A sink for requests that draw on this account, and are not recorded.
    pub fn unrecorded_sink(&self) -> Sink {
        let sink = Sink::discarding();
        self.pay_for(&sink);
        sink
    }

    /// Makes the requests of a command that is not a run draw on this account.
    pub fn pay_for(&self, sink: &Sink) {
        sink.become_guest(Guest::new("", 0, false).paying_from(Arc::clone(self.wallet())));
    }

    /// Call it before the first write or deletion.
    ///
    /// # Errors
    /// When the quota of a member is unknown, and the user has named none.
    pub fn require_quota(&self) -> Result<(), UnknownQuota> {
        self.refuse(self.unprotected.clone())
    }

    /// The same for a single order, which is meant to work while a member is down. A member that so small a write could fill is at the
    /// mercy of any client's next write.
    ///
    /// # Errors
    /// When a member that responds has an unknown quota, and the user has named none.
    pub fn require_quota_of_responding(&self) -> Result<(), UnknownQuota> {
        self.refuse(
            self.unprotected.iter().filter(|gap| matches!(gap, Unprotected::UnknownQuota(_) | Unprotected::NoSize)).cloned().collect(),
        )
    }

    fn refuse(&self, gaps: Vec<Unprotected>) -> Result<(), UnknownQuota> {
        // A full database takes only deletions, and they can do no further harm.
        if gaps.is_empty() || self.books.named_quota.is_some() || self.wallet().terms().is_full() {
            return Ok(());
        }
        Err(UnknownQuota(gaps))
    }

    /// What the account could not find out when it was opened. Tell the user before the first write.
    pub fn unprotected(&self) -> &[Unprotected] {
        &self.unprotected
    }

    pub fn set_plan(&self, plan: Plan) {
        let mut state = self.books.state.lock();
        state.plan = plan;
        self.books.publish(&state);
    }

    /// The member with the least room, unless no member has a quota.
    pub fn fullest(&self) -> Option<NearQuota> {
        self.wallet().fullest()
    }

    /// How much a load and its clean-up can add in all, in bytes.
    pub fn capacity(&self) -> u64 {
        self.books.state.lock().ledger.capacity()
    }
}

impl Books {
    fn enter(&self, gauge: &Gauge, reading: Option<Reading>) {
        let mut state = self.state.lock();
        match (reading, gauge.member_id) {
            (Some(reading), _) => {
                let id = reading.member_id;
                state.quotas.extend(reading.quota_bytes.map(|quota| (id, quota)));
                let reported = state.quotas.get(&id).copied();
                let quota_bytes = reported.into_iter().chain(self.named_quota).min();
                // A user may name a smaller quota than the member has, and then etcd still takes writes.
                let is_full = reading.is_full || reported.is_some_and(|quota| reading.database_bytes >= quota);
                let name = state.names.get(&id).cloned().unwrap_or_else(|| gauge.client.endpoint().to_string());
                state.ledger.observe(&name, Reading { quota_bytes, is_full, ..reading }, nanos(self.opened.elapsed()));
            }
            (None, Some(id)) => state.ledger.miss(id),
            (None, None) => return,
        }
        self.publish(&state);
    }

    /// An empty list says nothing: a store that is not etcd, or a proxy, lists no member with an id.
    fn learn_members(&self, listed: &[ListedMember]) {
        if listed.is_empty() {
            return;
        }
        let mut state = self.state.lock();
        let named = listed.iter().filter(|member| !member.name.is_empty());
        state.names = named.map(|member| (member.id, member.name.clone())).collect();
        state.ledger.retain(|id| listed.iter().any(|member| member.id == id));
        self.publish(&state);
    }

    fn publish(&self, state: &State) {
        self.wallet.set_terms(state.ledger.terms(state.plan), state.ledger.fullest(state.plan));
    }
}

/// The members that the given clients do not lead to.
struct Roster {
    clients: Vec<Client>,
    /// The members that responded to the given clients.
    given_ids: BTreeSet<u64>,
    /// The tasks that read the others, by member id and address.
    readers: BTreeMap<(u64, String), AbortOnDropHandle<()>>,
    books: Arc<Books>,
}

impl Roster {
    /// A gauge for each address that is not being read yet.
    async fn new_gauges(&self, listed: &[ListedMember]) -> Vec<Gauge> {
        let Some(first) = self.clients.first() else { return Vec::new() };
        let with_tls = first.endpoint().parts().is_some_and(|parts| parts.with_tls);
        let mut gauges = Vec::new();
        for member in listed.iter().filter(|member| !self.given_ids.contains(&member.id)) {
            for endpoint in member.own_endpoints(listed, with_tls) {
                if !self.readers.contains_key(&(member.id, endpoint.to_string()))
                    && let Ok(client) = Client::connect_lazily(&endpoint, first.security()).await
                {
                    gauges.push(Gauge::new(client, Some(member.id)));
                }
            }
        }
        gauges
    }

    fn follow(&mut self, gauges: Vec<Gauge>) {
        for gauge in gauges {
            let key = (gauge.expected_id.unwrap_or(0), gauge.client.endpoint().to_string());
            let task = tokio::spawn(follow(gauge, Arc::clone(&self.books)));
            self.readers.insert(key, AbortOnDropHandle::new(task));
        }
    }

    /// Follows members that join, and forgets those that are removed. It never returns.
    async fn keep_current(mut self) {
        loop {
            sleep(LISTING_INTERVAL).await;
            let Ok(listed) = list_members(&self.clients).await else { continue };
            let is_listed = |id: u64, address: &str| {
                let member = listed.iter().find(|member| member.id == id);
                member.is_some_and(|member| member.own_endpoints(&listed, false).iter().any(|endpoint| endpoint.to_string() == address))
            };
            self.readers.retain(|(id, address), _| is_listed(*id, address));
            self.books.learn_members(&listed);
            let gauges = self.new_gauges(&listed).await;
            self.follow(gauges);
        }
    }
}

/// The members that have an id, from the first client that gets the list.
async fn list_members(clients: &[Client]) -> Result<Vec<ListedMember>, ClientError> {
    let mut failure = ClientError::NoEndpoint;
    for client in clients {
        match client.member_list(LISTING_TIMEOUT).await {
            Ok(listed) => return Ok(listed.into_iter().filter(|member| member.id != 0).take(MEMBERS_MAX).collect()),
            Err(ClientError::Call { code, message, .. }) if errors::is_unsupported(&code, &message) => return Ok(Vec::new()),
            Err(error) if error.is_refusal() => return Err(error),
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

/// Reads each gauge once, all at the same time.
async fn read_all(gauges: Vec<Gauge>, books: &Arc<Books>) -> Vec<Gauge> {
    let read = |mut gauge: Gauge| {
        let books = Arc::clone(books);
        async move {
            let reading = gauge.read().await;
            books.enter(&gauge, reading);
            gauge
        }
    };
    gauges.into_iter().map(read).collect::<JoinSet<Gauge>>().join_all().await
}

/// Reads one gauge for ever.
async fn follow(mut gauge: Gauge, books: Arc<Books>) {
    let mut is_slow = gauge.needs_metrics;
    loop {
        let interval = if books.wallet.is_tight() { TIGHT_READING_INTERVAL } else { READING_INTERVAL };
        sleep(if is_slow { interval * SLOW_READING_FACTOR } else { interval }).await;
        let earlier = gauge.member_id;
        let reading = gauge.read().await;
        // The address has failed over, so nothing is known about its earlier member any more.
        if let Some(earlier) = earlier.filter(|earlier| gauge.member_id != Some(*earlier)) {
            books.state.lock().ledger.miss(earlier);
        }
        books.enter(&gauge, reading);
        is_slow = gauge.needs_metrics || reading.is_none();
    }
}
