//! The end of the drain: a write through each member, which every member must then have applied.
//!
//! All requests that were sent before through a member's connections are ordered before the write through it.

use std::time::Duration;

use itertools::Itertools as _;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::request::{Put, Request, Txn};
use ticketcd_history::{Blob, MemberIndex, Revision};
use ticketcd_model::Keyspace;
use tokio::time::Instant;

use super::ask_all;
use super::client::Client;
use super::errors::{CallError, Cause};
use super::recording_client::RecordingClient;
use crate::record::Sink;

/// Longest time for one response: a write may wait for an election, and etcd gives up after 7 s.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(8);
/// The pause before a member is asked again.
const PAUSE: Duration = Duration::from_millis(50);

/// The barrier did not hold for all.
#[derive(Debug, thiserror::Error)]
#[error("{text}")]
pub struct BarrierError {
    /// Members through which nothing could be written in time.
    pub not_written: Vec<MemberIndex>,
    text: String,
}

/// Writes a barrier through each member and waits until all have applied the last one. Returns its revision. `clients`
/// are in the order of the members; the keys are `meta:barrier:{name}:{member}`.
///
/// # Errors
/// When a member does not get there within `timeout`.
pub async fn barrier(clients: &[Client], sink: &Sink, keys: &Keyspace, name: &str, timeout: Duration) -> Result<Revision, BarrierError> {
    let deadline = Instant::now() + timeout;
    let written = ask_all(clients, |member, _| {
        let caller = RecordingClient::new(clients.to_vec(), member, RESPONSE_TIMEOUT.min(timeout), sink.clone());
        write(caller, keys.meta(format_args!("barrier:{name}:{}", member.name())), deadline)
    });
    let written = written.await;
    // Without any write nothing needs to be applied; the error then names the members.
    let highest = written.iter().filter_map(|(_, revision)| revision.ok()).max().unwrap_or(0);
    let applied = ask_all(clients, |_, client| applied(client, highest, deadline)).await;

    let is_full = written.iter().any(|(_, revision)| *revision == Err(Some(Cause::NoSpace)));
    let not_written: Vec<_> = written.iter().filter(|(_, revision)| revision.is_err()).map(|(member, _)| *member).collect();
    let not_applied: Vec<_> = applied.iter().filter(|(_, applied)| !applied).map(|(member, _)| *member).collect();
    let names = |members: &[MemberIndex]| members.iter().map(|member| member.name()).join(", ");
    let why = if is_full { ": the database is at or near its quota" } else { "" };
    let text = match (&not_written[..], &not_applied[..]) {
        ([], []) => return Ok(highest),
        ([], members) => format!("the barrier was not applied by {}", names(members)),
        (members, _) => format!("no barrier could be written through {}{why}", names(members)),
    };
    Err(BarrierError { not_written, text })
}

/// Writes through one member until it is acknowledged, or the database has reached its quota: it takes writes again only once someone has
/// made room. Each attempt has a value of its own, so that an attempt whose response was lost can still be found in the log.
///
/// # Errors
/// The cause of the last attempt's failure, if there is one to act upon.
async fn write(mut caller: RecordingClient, key: Blob, deadline: Instant) -> Result<Revision, Option<Cause>> {
    let mut written = Err(None);
    let mut attempt = 0_u32;
    let mut has_put = true;
    while written.is_err_and(|cause| cause != Some(Cause::NoSpace)) && Instant::now() < deadline {
        if attempt > 0 {
            tokio::time::sleep(PAUSE).await;
        }
        attempt += 1;
        let put = Put { key: key.clone(), value: format!("{}-{attempt}", caller.worker()).into(), ..Put::default() };
        // A store that takes only transactions creates a key for each attempt.
        let created = |put| Txn::create(Put { key: format!("{}:{attempt}", key.to_text()).into(), ..put });
        let request = if has_put { Request::Put(put) } else { Request::Txn(created(put)) };
        let response = CallError::response(caller.call(Purpose::Barrier, &[], request).await);
        has_put &= !response.as_ref().is_err_and(CallError::is_unsupported);
        written = response.map(|response| response.revision).map_err(|error| cause_of(&error));
    }
    caller.close().await;
    written
}

/// A write that ticketcd holds back near the quota is as hopeless as one that etcd rejects.
fn cause_of(error: &CallError) -> Option<Cause> {
    if error.code == CallOutcome::NEAR_QUOTA { Some(Cause::NoSpace) } else { error.cause() }
}

async fn applied(client: Client, revision: Revision, deadline: Instant) -> bool {
    loop {
        let remaining = deadline.saturating_duration_since(Instant::now());
        let reached = client.status(remaining).await.is_ok_and(|status| status.revision >= revision);
        if reached || remaining.is_zero() {
            return reached;
        }
        tokio::time::sleep(PAUSE.min(remaining)).await;
    }
}
