//! Finding and revoking the leases that ticketcd granted for a prefix. A lease of another client is never revoked, even if it has keys
//! under the prefix. Neither is a lease of ours to which another client has attached a key.

use std::collections::{BTreeMap, BTreeSet};

use ticketcd_client::etcd::CallError;
use ticketcd_client::etcd::errors::Cause;
use ticketcd_client::etcd::remains::list_leases;
use ticketcd_client::record::LeaseTag;
use ticketcd_client::space::Cost;
use ticketcd_history::Blob;
use ticketcd_history::request::{KeyValue, Range, Request, Response, ResponseBody, Sort, SortOrder, SortTarget};
use ticketcd_model::Keyspace;
use tokio::task::JoinSet;

use super::grammar::Name;
use super::ownership::between;
use super::{DatasetError, Removed, Seeder, Target};

/// etcd commits its database for each revocation, and other clients' requests wait behind them. Its own expiry also has 16 in flight.
const REVOCATIONS_IN_FLIGHT: usize = 16;
/// Keys whose leases are read in one request, which makes the member load their values.
const KEYS_PER_LEASE_READ: usize = 100;

pub(super) struct Revoker<'a> {
    keys: &'a Keyspace,
    tag: LeaseTag,
    target: &'a Target,
    /// The leases of the prefix that have not been handled yet. `None` if the cluster did not list them, so that only keys lead to leases.
    listed: Option<Vec<i64>>,
    handled: BTreeSet<i64>,
}

impl<'a> Revoker<'a> {
    pub(super) async fn new(keys: &'a Keyspace, target: &'a Target) -> Self {
        let tag = LeaseTag::of_prefix(keys.prefix().as_bytes());
        let all = list_leases(&target.clients, target.timeout).await;
        let listed = all.map(|ids| ids.into_iter().filter(|id| LeaseTag::of_lease(*id) == tag).collect());
        Self { keys, tag, target, listed, handled: BTreeSet::new() }
    }

    /// Whether the leases of the prefix can be found only by going through all its keys.
    pub(super) fn needs_keys(&self) -> bool {
        self.listed.is_none()
    }

    /// The leases to revoke before this page of keys is deleted. No lease is returned twice.
    pub(super) async fn leases_of(&mut self, seeder: &mut Seeder, page: &[KeyValue]) -> Result<Vec<i64>, DatasetError> {
        if let Some(listed) = &mut self.listed {
            return Ok(std::mem::take(listed));
        }
        let mut ids = Vec::new();
        let candidates = page.split(|kv| !may_have_lease(&kv.key, self.keys));
        for part in candidates.flat_map(|neighbours| neighbours.chunks(KEYS_PER_LEASE_READ)) {
            // From 3.7 on, a read of keys alone omits their leases, unless it sorts by value.
            let sort = Sort { order: SortOrder::Ascend, target: SortTarget::Value };
            let keys = between(&part[0].key, &part[part.len() - 1].key);
            let (_, found) = seeder.range(Range { keys_only: true, sort, ..keys }).await?;
            ids.extend(found.kvs.iter().map(|kv| kv.lease).filter(|id| LeaseTag::of_lease(*id) == self.tag && self.handled.insert(*id)));
        }
        Ok(ids)
    }

    /// Revokes leases as long as there is room for the tombstones of their keys. `progress` gets the number of keys removed so far.
    /// Returns how many leases it spared because of another client's key.
    pub(super) async fn revoke(&self, ids: &[i64], removed: &mut Removed, mut progress: impl FnMut(usize)) -> Result<u64, DatasetError> {
        let mut spared = 0;
        for batch in ids.chunks(REVOCATIONS_IN_FLIGHT).take_while(|_| !self.target.stop.is_cancelled()) {
            let (leases, shared): (Vec<_>, Vec<_>) = self.inspect(batch).await?.into_iter().partition(|(_, keys)| self.are_own(keys));
            spared += shared.len() as u64;
            let revocation = |(id, keys): &(i64, Vec<Blob>)| {
                let cost = Cost::of_deletions(keys.iter().map(|key| key.as_bytes().len()));
                (Request::LeaseRevoke { id: *id }, Some(cost))
            };
            let responses = self.send_all("revoke a lease", leases.iter().map(revocation), is_lease_gone).await;
            for ((_, keys), response) in leases.iter().zip(&responses) {
                if let Ok(Some(_)) = response {
                    removed.leases += 1;
                    removed.keys += keys.len();
                }
            }
            if let Some(error) = responses.into_iter().find_map(Result::err) {
                return Err(error);
            }
            progress(removed.keys);
        }
        Ok(spared)
    }

    /// Whether the cluster has listed a lease of the prefix itself that has only our keys.
    pub(super) async fn has_revocable_lease(&self) -> Result<bool, DatasetError> {
        let Some(ids) = &self.listed else { return Ok(false) };
        for batch in ids.chunks(REVOCATIONS_IN_FLIGHT) {
            if self.inspect(batch).await?.iter().any(|(_, keys)| self.are_own(keys)) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The id and the keys of each of these leases that has not ended.
    async fn inspect(&self, ids: &[i64]) -> Result<Vec<(i64, Vec<Blob>)>, DatasetError> {
        let requests = ids.iter().map(|&id| (Request::LeaseTimeToLive { id, keys: true }, None));
        let responses = self.send_all("inspect a lease", requests, is_gone_or_forbidden).await;
        let responses: Vec<Option<Response>> = responses.into_iter().collect::<Result<_, _>>()?;
        let alive = responses.into_iter().flatten().filter_map(|response| match response.body {
            ResponseBody::LeaseTimeToLive { id, granted: 1.., keys, .. } => Some((id, keys)),
            _ => None,
        });
        Ok(alive.collect())
    }

    /// A revocation deletes all keys of the lease. Tested by `a_run_leaves_what_another_client_writes_under_its_prefix`.
    fn are_own(&self, keys: &[Blob]) -> bool {
        keys.iter().all(|key| may_have_lease(key, self.keys))
    }

    /// Sends requests about leases concurrently, each with its cost if it has one. The responses are in the same order, and `None` for an
    /// error that `is_expected`.
    async fn send_all(
        &self,
        what: &'static str,
        requests: impl Iterator<Item = (Request, Option<Cost>)>,
        is_expected: fn(&CallError) -> bool,
    ) -> Vec<Result<Option<Response>, DatasetError>> {
        let mut tasks = JoinSet::new();
        for (position, (request, cost)) in requests.enumerate() {
            let mut seeder = Seeder::new(self.target, position);
            tasks.spawn(async move {
                let response = seeder.request_costing(what, &request, cost, is_expected).await;
                seeder.close().await;
                (position, response)
            });
        }
        BTreeMap::from_iter(tasks.join_all().await).into_values().collect()
    }
}

/// Whether ticketcd attaches keys with this name to its leases.
fn may_have_lease(key: &Blob, keys: &Keyspace) -> bool {
    Name::of(key, keys).is_some_and(Name::may_have_lease)
}

fn is_lease_gone(error: &CallError) -> bool {
    error.cause() == Some(Cause::LeaseNotFound)
}

/// A user may not inspect a lease with a key outside their permissions, and ticketcd writes no such key.
fn is_gone_or_forbidden(error: &CallError) -> bool {
    is_lease_gone(error) || error.cause() == Some(Cause::NotPermitted)
}
