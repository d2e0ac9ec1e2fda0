//! The space quota: how much of it ticketcd may use, and what removing keys costs.
//!
//! A deletion adds a tombstone to the database, and etcd does not check deletions against the quota. If they take the database over the
//! quota, the next put by any client raises the `NOSPACE` alarm, and the cluster rejects all writes until an operator steps in.

use std::time::Duration;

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

/// etcd commits its database every 100 ms, and a write counts towards the size only from then on.
const COMMIT_LAG: Duration = Duration::from_millis(150);
/// How long [`Room`] relies on one reading of the sizes. Other clients write too.
const READING_AGE_MAX: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(2);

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
    (key_bytes as u64 + 40) * 3 / 2
}

/// How long it can take until a write counts towards the database size in a status of this kind.
pub fn size_lag(status: &MemberStatus) -> Duration {
    // A status without versions was put together from the member's public pages.
    if status.versions.is_some() { COMMIT_LAG } else { COMMIT_LAG + SIZE_AGE_MAX }
}

/// The quota in a member's metrics. Before etcd 3.6, the status does not contain it.
pub async fn from_metrics(client: &Client) -> Option<u64> {
    metrics::read(client.endpoint(), client.security()).await.map(|metrics| metrics.quota_bytes).filter(|quota| *quota > 0)
}

/// A member has no room for further writes or deletions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NearQuota {
    pub database_bytes: u64,
    pub quota: Quota,
}

/// The room that is left in the fullest member of a cluster. It reads the members' sizes again while it is being used up.
pub struct Room {
    clients: Vec<Client>,
    /// The quota that the user gave. A smaller one that a member reports takes precedence.
    named_quota: Option<u64>,
    /// The bytes that are left, and the member that has the fewest. `None` if nothing limits them, or no member has reported its size.
    left: Option<(u64, NearQuota)>,
    read_at: Option<Instant>,
}

impl Room {
    pub fn new(clients: &[Client], named_quota: Option<u64>) -> Self {
        Self { clients: clients.to_vec(), named_quota, left: None, read_at: None }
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
        let Some((left, fullest)) = &mut self.left else { return Ok(costs.len()) };
        let fitting = costs.iter().map_while(|cost| left.checked_sub(*cost).map(|rest| *left = rest)).count();
        if fitting == 0 && !costs.is_empty() { Err(*fullest) } else { Ok(fitting) }
    }

    async fn read(&mut self) {
        if self.read_at.is_some() && self.left.is_some() {
            sleep(COMMIT_LAG).await;
        }
        let named_quota = self.named_quota;
        let readings = ask_all(&self.clients, |_, client| async move { Usage::read(&client, named_quota).await }).await;
        let readings: Vec<Usage> = readings.into_iter().filter_map(|(_, usage)| usage).collect();
        self.read_at = Some(Instant::now());
        // Deleting keys is the first step of the recovery from a full database, and can do no further harm.
        if readings.iter().any(Usage::is_full) {
            self.left = None;
        } else if !readings.is_empty() {
            self.left = readings.iter().filter_map(Usage::room).min_by_key(|(left, _)| *left);
        }
    }
}

/// The size of one member's database, and its quota.
#[derive(Clone, Copy, Debug)]
pub struct Usage {
    pub database_bytes: u64,
    /// The part of the database that a compaction has freed. etcd reuses it before the file grows.
    free_bytes: u64,
    pub quota: Option<Quota>,
    has_alarm: bool,
}

impl Usage {
    /// `None` if the member does not report its size.
    pub async fn read(client: &Client, named_quota: Option<u64>) -> Option<Self> {
        let (database_bytes, in_use_bytes, has_alarm) = match client.call(&Request::Maintenance(MaintenanceRequest::Status), TIMEOUT).await
        {
            CallOutcome::Ok(Response { body: ResponseBody::Maintenance(MaintenanceResponse::Status(status)), .. }) => {
                let has_alarm = status.errors.iter().any(|error| error.contains("NOSPACE"));
                (status.database_bytes.unsigned_abs(), status.database_in_use_bytes.unsigned_abs(), has_alarm)
            }
            // Some releases show their status only to `root`.
            _ => metrics::read(client.endpoint(), client.security())
                .await
                .map(|page| (page.database_bytes, page.database_in_use_bytes, false))?,
        };
        let reported = match client.server(TIMEOUT).await.ok().and_then(|server| server.quota_bytes) {
            Some(quota) => Some(quota),
            None => from_metrics(client).await,
        };
        let quota = Quota::of(reported.into_iter().chain(named_quota).min(), database_bytes);
        let free_bytes = if in_use_bytes == 0 { 0 } else { database_bytes.saturating_sub(in_use_bytes) };
        Some(Self { database_bytes, free_bytes, quota, has_alarm })
    }

    fn is_full(&self) -> bool {
        self.has_alarm || self.quota.is_some_and(|quota| self.database_bytes >= quota.0)
    }

    /// The bytes that can be added before the database exceeds `size_max`. Half of the free pages are left to other clients.
    pub fn room_below(&self, size_max: u64) -> u64 {
        size_max.saturating_sub(self.database_bytes).saturating_add(self.free_bytes / 2)
    }

    fn room(&self) -> Option<(u64, NearQuota)> {
        let quota = self.quota?;
        Some((self.room_below(quota.hard_max()), NearQuota { database_bytes: self.database_bytes, quota }))
    }
}
