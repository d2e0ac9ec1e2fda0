//! Finds what belongs to a prefix on an existing cluster: its keys, and the leases that have its [`LeaseTag`] in their ids.

use std::time::Duration;

use ticketcd_history::request::{Range, Request, ResponseBody};
use ticketcd_model::Keyspace;

use super::errors::is_refusal;
use super::{CallError, Client};
use crate::record::LeaseTag;

/// How many keys there are under a prefix, from the first member that responds.
pub async fn count_keys(clients: &[Client], keys: &Keyspace, timeout: Duration) -> Option<u64> {
    for client in clients {
        let counted = client.range(&Range { count_only: true, ..keys.everything() }, timeout).await;
        if let Ok(ResponseBody::Range(found)) = counted.map(|response| response.body) {
            return u64::try_from(found.count).ok();
        }
    }
    None
}

/// The ids of all leases, from the first member that responds. A store that cannot list leases counts as having none.
///
/// `None` if no member lists them. Recent releases do so only for a user who may read the keys of all leases.
pub async fn list_leases(clients: &[Client], timeout: Duration) -> Option<Vec<i64>> {
    for client in clients {
        // A member lists the leases that it has applied, so a linearizable read has to bring it up to date first.
        let any = Range { key: client.probe_key(), count_only: true, ..Range::default() };
        if client.range(&any, timeout).await.is_err_and(|error| !error.is_refusal()) {
            continue;
        }
        match CallError::response(client.call(&Request::Leases, timeout).await).map(|response| response.body) {
            Ok(ResponseBody::Leases(ids)) => return Some(ids),
            Err(error) if error.is_unsupported() => return Some(Vec::new()),
            Err(error) if is_refusal(&error.code) => return None,
            _ => {}
        }
    }
    None
}

/// How many leases belong to a key prefix, if a member lists the leases.
pub async fn count_leases(clients: &[Client], prefix: &str, timeout: Duration) -> Option<u64> {
    let tag = LeaseTag::of_prefix(prefix.as_bytes());
    Some(list_leases(clients, timeout).await?.into_iter().filter(|id| LeaseTag::of_lease(*id) == tag).count() as u64)
}
