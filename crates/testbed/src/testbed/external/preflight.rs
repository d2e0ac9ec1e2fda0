//! The look at a cluster before a run: who is there, and whether the run may do what it needs. It changes no key.

use std::time::{Duration, Instant};

use ticketcd_base::printable;
use ticketcd_client::etcd::{Client, Endpoint, member_at, quota};
use ticketcd_history::call::CallOutcome;
use ticketcd_history::request::{Put, Range, Request, ResponseBody, Txn, TxnOp};
use ticketcd_history::run_info::Gateway;
use ticketcd_history::{Blob, MemberIndex, Revision};
use ticketcd_model::Keyspace;
use tokio::task::JoinSet;

use super::ExternalError;
use super::discovery::{PERMISSION_DENIED, TIMEOUT, Used};

/// Requests whose median is shown as the response time of a member.
const PROBES: usize = 9;

/// How long it is measured how many writes the cluster takes, and with how many clients at most.
const MEASUREMENT: Duration = Duration::from_millis(150);
const WRITERS_MAX: u32 = 64;

/// A member, as it was found before the run.
#[derive(Clone, Debug)]
pub struct FoundMember {
    /// Its place in the run.
    pub index: MemberIndex,
    /// Its name in the cluster; empty where the user may not read it.
    pub name: String,
    pub id: u64,
    /// Where it was asked.
    pub endpoint: Endpoint,
    pub version: String,
    pub is_leader: bool,
    /// Median response time of a serializable read.
    pub response_time: Duration,
    pub database_bytes: u64,
    /// The size at which it refuses writes, bytes; `None` where it does not show it.
    pub quota_bytes: Option<u64>,
    /// Set where this is not one member but an address that leads to several: the rest is about the one that responded.
    pub gateway: Option<Gateway>,
}

/// Describes what a run uses of a cluster.
///
/// # Errors
/// When a member does not respond any more, or does not vote.
pub(super) async fn describe(used: &[Used]) -> Result<Vec<FoundMember>, ExternalError> {
    let mut members = Vec::new();
    for (position, Used { client, status, gateway, name }) in used.iter().enumerate() {
        let endpoint = client.endpoint();
        let server = client.server(TIMEOUT).await.map_err(ExternalError::not_reachable)?;
        if server.is_learner {
            return Err(ExternalError::learner(endpoint));
        }
        let quota_bytes = match server.quota_bytes {
            Some(quota) => Some(quota),
            None => quota::from_metrics(client).await,
        };
        members.push(FoundMember {
            index: member_at(position),
            name: name.clone(),
            id: status.member_id,
            endpoint: endpoint.clone(),
            version: server.version,
            is_leader: status.leader_id == status.member_id && !status.lacks_raft(),
            response_time: response_time(client).await,
            database_bytes: u64::try_from(status.database_bytes).unwrap_or_default(),
            quota_bytes,
            gateway: *gateway,
        });
    }
    Ok(members)
}

/// The median time of a read that the member serves by itself.
async fn response_time(client: &Client) -> Duration {
    let nothing = Range { key: "ticketcd/".into(), serializable: true, count_only: true, ..Range::default() };
    let mut times = Vec::new();
    for _ in 0..PROBES {
        let asked = Instant::now();
        // Whether it may be read is found out below the prefix of the run; an error takes as long as a response.
        let _ = client.range(&nothing, TIMEOUT).await;
        times.push(asked.elapsed());
    }
    times.sort_unstable();
    times[PROBES / 2]
}

/// How many writes a second the cluster takes from this many clients, by a short measurement with transactions that can never succeed:
/// they go through consensus and onto the disk like others, and change nothing.
pub(super) async fn write_rate(client: &Client, keys: &Keyspace, clients: u32) -> f64 {
    let began = Instant::now();
    let mut writers = JoinSet::new();
    for _ in 0..clients.min(WRITERS_MAX) {
        let (client, write) = (client.clone(), Request::Txn(never(keys.meta("permission"))));
        writers.spawn(async move {
            let mut written = 0_u32;
            while began.elapsed() < MEASUREMENT && matches!(client.call(&write, TIMEOUT).await, CallOutcome::Ok(_)) {
                written += 1;
            }
            written
        });
    }
    let written: u32 = writers.join_all().await.into_iter().sum();
    f64::from(written) / began.elapsed().as_secs_f64()
}

/// A transaction that would write a key, and can never succeed. Every store takes one of this shape.
fn never(key: Blob) -> Txn {
    Txn::change(&key.clone(), Revision::MAX, TxnOp::Put(Put { key, ..Put::default() }))
}

/// Finds out whether the user may read and write below the prefix, and how many keys are there. The transaction that asks for it
/// can never succeed, so that nothing is written; etcd checks the permissions for both of its branches nevertheless.
///
/// # Errors
/// When it may not, or the member does not respond.
pub(super) async fn keys_below(client: &Client, keys: &Keyspace, user: Option<&str>) -> Result<u64, ExternalError> {
    let write = never(keys.meta("permission"));
    let everything = Range { count_only: true, ..keys.everything() };
    let mut count = 0;
    for (request, what) in [(Request::Txn(write), "write"), (Request::Range(everything), "read")] {
        match client.call(&request, TIMEOUT).await {
            CallOutcome::Ok(response) => {
                if let ResponseBody::Range(range) = response.body {
                    count = u64::try_from(range.count).unwrap_or_default();
                }
            }
            CallOutcome::Refused { code, .. } if code == PERMISSION_DENIED => {
                let (user, prefix) = (user.unwrap_or_default(), keys.prefix());
                let grant = format!("etcdctl role grant-permission ROLE --prefix=true readwrite {prefix}");
                return Err(ExternalError(format!("user {user:?} may not {what} keys below {prefix:?}: grant it `{grant}`")));
            }
            CallOutcome::Refused { code, message } | CallOutcome::Unknown { code, message } => {
                let (code, message) = (printable::cell(&code), printable::cell(&message));
                return Err(ExternalError(format!("{} returned {code}: {message}", client.endpoint())));
            }
        }
    }
    Ok(count)
}
