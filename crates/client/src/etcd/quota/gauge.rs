//! Reads the size and the quota of the member at one address.

use std::time::Duration;

use ticketcd_history::event::MemberStatus;
use ticketcd_history::request::Range;

use crate::etcd::errors::Cause;
use crate::etcd::public_status::SIZE_AGE_MAX;
use crate::etcd::{Client, ClientError, metrics};
use crate::space::{NO_QUOTA, Reading};

/// By default, etcd commits its database every 100 ms, and a write counts towards the size only from then on.
const COMMIT_LAG: Duration = Duration::from_millis(150);
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a member that responds may take for its metrics. Without them a small quota would be taken for the default one.
const METRICS_TIMEOUT: Duration = Duration::from_secs(5);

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

pub(super) struct Gauge {
    pub(super) client: Client,
    /// The member that has to respond here, if the address comes from the member list. On another machine, an advertised address such as
    /// `localhost` may lead to another cluster.
    pub(super) expected_id: Option<u64>,
    /// The member that responded last.
    pub(super) member_id: Option<u64>,
    /// Whether the member shows its size only in its metrics, which cost it far more time than a status.
    pub(super) needs_metrics: bool,
    /// Whether the status has no member id. Such a store, like kine, is not etcd, and has neither a quota nor the NOSPACE alarm.
    pub(super) is_without_quota: bool,
    /// Whether the metrics have been asked for a quota that the status lacks.
    has_sought_quota: bool,
}

impl Gauge {
    pub(super) fn new(client: Client, expected_id: Option<u64>) -> Self {
        Self { client, expected_id, member_id: None, needs_metrics: false, is_without_quota: false, has_sought_quota: false }
    }

    /// `None` if the member does not report its size.
    pub(super) async fn read(&mut self) -> Option<Reading> {
        let Some(mut reading) = self.read_size().await else {
            // A member that restarts may come back with another quota.
            self.has_sought_quota = false;
            return None;
        };
        if reading.quota_bytes.is_none() && !self.needs_metrics && !self.has_sought_quota {
            self.has_sought_quota = true;
            // Behind a load balancer, the metrics may come from another member.
            let metrics = metrics::read_size(METRICS_TIMEOUT, self.client.endpoint(), self.client.security()).await;
            reading.quota_bytes = metrics.filter(|metrics| metrics.member_id == reading.member_id).and_then(|metrics| metrics.quota_bytes);
        }
        Some(reading)
    }

    async fn read_size(&mut self) -> Option<Reading> {
        let reading = match self.read_status().await {
            Ok(reading) => {
                self.needs_metrics = false;
                self.is_without_quota = reading.member_id == 0;
                reading
            }
            // Some releases show their status only to `root`, and a learner lets no user log in.
            Err(error)
                if error.is_refusal() || matches!(error.cause(), Some(Cause::Learner | Cause::NotPermitted | Cause::TokenNotAccepted)) =>
            {
                self.needs_metrics = true;
                metrics::read_size(METRICS_TIMEOUT, self.client.endpoint(), self.client.security()).await?
            }
            Err(_) => return None,
        };
        if reading.database_bytes == 0 || self.expected_id.is_some_and(|id| id != reading.member_id) {
            return None;
        }
        self.member_id = Some(reading.member_id);
        // Some stores do not say how much of their file is in use.
        let in_use_bytes = if reading.in_use_bytes == 0 { reading.database_bytes } else { reading.in_use_bytes };
        Some(Reading { in_use_bytes, ..reading })
    }

    async fn read_status(&self) -> Result<Reading, ClientError> {
        let status = self.client.ask(STATUS_TIMEOUT, |etcd| async { etcd.maintenance_client().status().await }).await?;
        let mut revision = status.header().map_or(0, |header| header.revision());
        // Every etcd is at least at revision 1. A store such as kine has its revision only in the header of a read.
        if revision == 0 {
            let any = Range { key: self.client.probe_key(), keys_only: true, ..Range::default() };
            revision = self.client.range(&any, STATUS_TIMEOUT).await?.revision;
        }
        // etcd disables the quota for a negative one.
        let quota = u64::try_from(status.db_size_quota()).unwrap_or(NO_QUOTA);
        Ok(Reading {
            member_id: status.header().map_or(0, |header| header.member_id()),
            revision,
            database_bytes: status.db_size().unsigned_abs(),
            in_use_bytes: status.raft_used_db_size().unsigned_abs(),
            quota_bytes: (quota > 0).then_some(quota),
            is_full: status.errors().iter().any(|error| error.contains("NOSPACE")),
        })
    }
}
