//! The space quota: how much of it ticketcd may use, and what removing keys costs.
//!
//! A deletion adds a tombstone to the database, and etcd does not check deletions against the quota. If they take the database over the
//! quota, the next put by any client raises the `NOSPACE` alarm, and the cluster rejects all writes until an operator steps in.

use std::collections::BTreeMap;
use std::time::Duration;

use ticketcd_history::MemberIndex;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::event::MemberStatus;
use ticketcd_history::maintenance::{MaintenanceRequest, MaintenanceResponse};
use ticketcd_history::request::{Request, Response, ResponseBody};
use tokio::time::{Instant, sleep};

use super::public_status::SIZE_AGE_MAX;
use super::{Client, ask_all, metrics};

/// The quota of a member that rejects no write.
pub const NO_QUOTA: u64 = u64::MAX;
/// etcd's own default, in bytes.
const DEFAULT_QUOTA: u64 = 2 << 30;

/// By default, etcd commits its database every 100 ms, and a write counts towards the size only from then on.
const COMMIT_LAG: Duration = Duration::from_millis(150);
/// The longest `--backend-batch-interval` that is provided for. After this time, a write counts as committed even if no size has changed.
pub const COMMIT_INTERVAL_MAX: Duration = Duration::from_secs(30);
/// Fewer bytes than this may fit into the pages that are in use already, so their commit may never show.
const NOTICEABLE_BYTES: u64 = 64 << 10;
/// How long [`Room`] relies on one reading of the sizes. Other clients write too.
const READING_AGE_MAX: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(2);
/// How long a member that responds may take for its metrics. Without them a small quota would be taken for the default one.
const METRICS_TIMEOUT: Duration = Duration::from_secs(5);

/// The size of a member's database at which it rejects writes, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Quota(pub u64);

impl Quota {
    /// The quota that is `known`, or else etcd's default. `None` if the member has no quota, or has outgrown the default.
    pub fn of(known: Option<u64>, database_bytes: u64) -> Option<Self> {
        let assumed = (database_bytes < DEFAULT_QUOTA).then_some(DEFAULT_QUOTA);
        known.or(assumed).filter(|quota| *quota != NO_QUOTA).map(Self)
    }

    /// What a load and its clean-up together are planned to stay below: 90%. The rest is for other clients.
    pub fn planned_max(self) -> u64 {
        self.0 - self.0 / 10
    }

    /// What ticketcd's writes and deletions must not exceed, even if its plan was wrong: 95%.
    pub fn hard_max(self) -> u64 {
        self.0 - self.0 / 20
    }
}

/// The bytes that removing a key of this length adds to the database, at most. A tombstone consists of the key and 37 bytes, and the
/// database's pages are not filled completely.
pub fn tombstone_bytes(key_bytes: usize) -> u64 {
    with_margin(key_bytes as u64 + 40)
}

fn with_margin(bytes: u64) -> u64 {
    bytes.saturating_add(bytes / 2)
}

/// How long it can take until a write counts towards the database size in a status of this kind, with etcd's default settings.
pub fn size_lag(status: &MemberStatus) -> Duration {
    // A status without versions was put together from the member's public pages.
    if status.versions.is_some() { COMMIT_LAG } else { COMMIT_LAG + SIZE_AGE_MAX }
}

/// The quota in a member's metrics. Before etcd 3.6, the status does not contain it.
pub async fn from_metrics(client: &Client) -> Option<u64> {
    let metrics = metrics::read_within(METRICS_TIMEOUT, client.endpoint(), client.security()).await?;
    Some(metrics.quota_bytes).filter(|quota| *quota > 0)
}

/// A member has no room for further writes or deletions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NearQuota {
    pub database_bytes: u64,
    pub quota: Quota,
    /// The member has stopped responding, so the size is the last one that it reported.
    pub is_silent: bool,
}

/// The room that is left in the fullest member of a cluster. It reads the members' sizes again while it is being used up.
pub struct Room {
    clients: Vec<Client>,
    /// The quota that the user gave. A smaller one that a member reports takes precedence.
    named_quota: Option<u64>,
    /// The bytes that are left, and the member that has the fewest. `None` if nothing limits them, or no member has reported its size.
    left: Option<(u64, NearQuota)>,
    read_at: Option<Instant>,
    /// The bytes that have been handed out in all.
    taken: u64,
    accounts: BTreeMap<MemberIndex, Account>,
}

impl Room {
    pub fn new(clients: &[Client], named_quota: Option<u64>) -> Self {
        Self { clients: clients.to_vec(), named_quota, left: None, read_at: None, taken: 0, accounts: BTreeMap::new() }
    }

    /// Takes the room for as many of these writes as fit, in their order, and returns their number. `costs` are in bytes.
    ///
    /// # Errors
    /// When not even the first one fits.
    pub async fn take(&mut self, costs: &[u64]) -> Result<usize, NearQuota> {
        let is_short = self.left.is_some_and(|(left, _)| left < costs.iter().sum());
        if is_short || self.read_at.is_none_or(|at| at.elapsed() > READING_AGE_MAX) {
            self.read().await;
        }
        // The costs are upper bounds, so the next commit may show that there is more room.
        while self.left.zip(costs.first()).is_some_and(|((left, _), cost)| left < *cost)
            && self.accounts.values().any(Account::expects_commit)
        {
            self.read().await;
        }
        let Some((left, fullest)) = &mut self.left else { return Ok(costs.len()) };
        let fitting = costs.iter().map_while(|cost| left.checked_sub(*cost).map(|rest| *left = rest)).count();
        self.taken += costs[..fitting].iter().sum::<u64>();
        if fitting == 0 && !costs.is_empty() { Err(*fullest) } else { Ok(fitting) }
    }

    async fn read(&mut self) {
        if self.read_at.is_some() && self.left.is_some() {
            sleep(COMMIT_LAG).await;
        }
        let read = |member, client: Client| {
            let (named, reported) = (self.named_quota, self.accounts.get(&member).and_then(|account| account.usage.reported_quota));
            async move { Usage::read_knowing(&client, named, reported).await }
        };
        for (member, usage) in ask_all(&self.clients, read).await {
            if let Some(usage) = usage {
                self.accounts.entry(member).or_insert_with(|| Account::new(usage)).update(usage, self.taken);
            } else if let Some(account) = self.accounts.get_mut(&member) {
                account.is_silent = true;
            }
        }
        self.read_at = Some(Instant::now());
        if self.accounts.values().all(|account| account.is_silent) {
            return;
        }
        // Deleting keys is the first step of the recovery from a full database, and can do no further harm.
        let is_full = self.accounts.values().any(|account| !account.is_silent && account.usage.is_full());
        let rooms = self.accounts.values().filter_map(|account| account.room(self.taken));
        self.left = rooms.min_by_key(|(left, _)| *left).filter(|_| !is_full);
    }
}

/// A member's last reading, and how much of the room that was handed out is missing from it.
#[derive(Clone, Copy)]
struct Account {
    usage: Usage,
    /// The bytes that had been handed out at that reading.
    taken: u64,
    uncommitted: u64,
    committed_at: Instant,
    is_silent: bool,
}

impl Account {
    fn new(usage: Usage) -> Self {
        Self { usage, taken: 0, uncommitted: 0, committed_at: Instant::now(), is_silent: false }
    }

    fn update(&mut self, usage: Usage, taken: u64) {
        let recent = taken - self.taken;
        self.uncommitted += recent;
        if usage.in_use_bytes() != self.usage.in_use_bytes() || self.committed_at.elapsed() > COMMIT_INTERVAL_MAX {
            // The commit includes everything before the last reading, and as much of the rest as the growth accounts for.
            let growth = usage.in_use_bytes().saturating_sub(self.usage.in_use_bytes());
            self.uncommitted = self.uncommitted.saturating_sub(with_margin(growth)).min(recent);
            self.committed_at = Instant::now();
        }
        (self.usage, self.taken, self.is_silent) = (usage, taken, false);
    }

    fn expects_commit(&self) -> bool {
        self.uncommitted >= NOTICEABLE_BYTES && self.committed_at.elapsed() <= COMMIT_INTERVAL_MAX
    }

    /// A member that has missed a reading still has to apply everything that was `taken` since its last one.
    fn room(&self, taken: u64) -> Option<(u64, NearQuota)> {
        let member = NearQuota { database_bytes: self.usage.database_bytes, quota: self.usage.quota?, is_silent: self.is_silent };
        let unseen = self.uncommitted + (taken - self.taken);
        Some((self.usage.room_below(member.quota.hard_max()).saturating_sub(unseen), member))
    }
}

/// The size of one member's database, and its quota.
#[derive(Clone, Copy, Debug)]
pub struct Usage {
    pub database_bytes: u64,
    /// The part of the database that a compaction has freed. etcd reuses it before the file grows.
    free_bytes: u64,
    pub quota: Option<Quota>,
    reported_quota: Option<u64>,
    has_alarm: bool,
}

impl Usage {
    /// `None` if the member does not report its size.
    pub async fn read(client: &Client, named_quota: Option<u64>) -> Option<Self> {
        Self::read_knowing(client, named_quota, None).await
    }

    /// A quota that the member has reported is not asked for again: if that failed, the default would take its place.
    async fn read_knowing(client: &Client, named_quota: Option<u64>, mut reported_quota: Option<u64>) -> Option<Self> {
        let size = Self::read_size(client).await?;
        if reported_quota.is_none() {
            reported_quota = match client.server(TIMEOUT).await.ok().and_then(|server| server.quota_bytes) {
                Some(quota) => Some(quota),
                None => from_metrics(client).await,
            };
        }
        let quota = Quota::of(reported_quota.into_iter().chain(named_quota).min(), size.database_bytes);
        Some(Self { quota, reported_quota, ..size })
    }

    /// Like [`Self::read`], but without the quota, which can take longer.
    pub async fn read_size(client: &Client) -> Option<Self> {
        let (database_bytes, in_use_bytes, has_alarm) = match client.call(&Request::Maintenance(MaintenanceRequest::Status), TIMEOUT).await
        {
            CallOutcome::Ok(Response { body: ResponseBody::Maintenance(MaintenanceResponse::Status(status)), .. }) => {
                let has_alarm = status.errors.iter().any(|error| error.contains("NOSPACE"));
                (status.database_bytes.unsigned_abs(), status.database_in_use_bytes.unsigned_abs(), has_alarm)
            }
            // Some releases show their status only to `root`.
            outcome => {
                let patience = if matches!(outcome, CallOutcome::Refused { .. }) { METRICS_TIMEOUT } else { metrics::TIMEOUT };
                let page = metrics::read_within(patience, client.endpoint(), client.security()).await?;
                (page.database_bytes, page.database_in_use_bytes, false)
            }
        };
        let free_bytes = if in_use_bytes == 0 { 0 } else { database_bytes.saturating_sub(in_use_bytes) };
        Some(Self { database_bytes, free_bytes, quota: None, reported_quota: None, has_alarm })
    }

    fn is_full(&self) -> bool {
        self.has_alarm || self.quota.is_some_and(|quota| self.database_bytes >= quota.0)
    }

    /// The bytes that can be added before the database exceeds `size_max`. Half of the free pages are left to other clients.
    pub fn room_below(&self, size_max: u64) -> u64 {
        size_max.saturating_sub(self.database_bytes).saturating_add(self.free_bytes / 2)
    }

    fn in_use_bytes(&self) -> u64 {
        self.database_bytes - self.free_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn room_is_not_handed_out_again_before_the_size_includes_it() {
        let usage =
            |database_bytes| Usage { database_bytes, free_bytes: 0, quota: Some(Quota(1_000)), reported_quota: None, has_alarm: false };
        let mut account = Account::new(usage(500));
        let rooms = [(500, 150), (500, 150), (600, 300), (700, 300), (800, 450)].map(|(size, taken)| {
            account.update(usage(size), taken);
            account.room(taken).unwrap().0
        });
        assert_eq!(rooms, [300, 300, 200, 250, 150]);
    }
}
