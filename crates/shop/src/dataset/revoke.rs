//! Finding and revoking the leases that ticketcd granted for a prefix. A lease of another client is never revoked, even if it has keys
//! under the prefix.

use std::collections::{BTreeMap, BTreeSet};

use ticketcd_client::etcd::CallError;
use ticketcd_client::etcd::audit::successor;
use ticketcd_client::etcd::errors::Cause;
use ticketcd_client::etcd::quota::{Room, tombstone_bytes};
use ticketcd_client::etcd::remains::list_leases;
use ticketcd_client::record::LeaseTag;
use ticketcd_history::Blob;
use ticketcd_history::request::{KeyValue, Range, Request, Response, ResponseBody, Sort, SortOrder, SortTarget};
use ticketcd_model::Keyspace;
use tokio::task::JoinSet;

use super::{DatasetError, Removed, Seeder, Target};

/// etcd commits its database for each revocation, and other clients' requests wait behind them. Its own expiry also has 16 in flight.
const REVOCATIONS_IN_FLIGHT: usize = 16;
/// Keys whose leases are read in one request, which makes the member load their values.
const KEYS_PER_LEASE_READ: usize = 100;

pub(super) struct Revoker<'a> {
    keys: &'a Keyspace,
    target: &'a Target,
    /// The cluster's leases that have not been handled yet. `None` if the cluster did not list them, so that only keys lead to leases.
    listed: Option<BTreeMap<LeaseTag, Vec<i64>>>,
    handled: BTreeSet<i64>,
}

impl<'a> Revoker<'a> {
    pub(super) async fn new(keys: &'a Keyspace, target: &'a Target) -> Self {
        let listed = list_leases(&target.clients, target.timeout).await.map(|ids| {
            let mut by_tag: BTreeMap<LeaseTag, Vec<i64>> = BTreeMap::new();
            ids.into_iter().for_each(|id| by_tag.entry(LeaseTag::of_lease(id)).or_default().push(id));
            by_tag
        });
        Self { keys, target, listed, handled: BTreeSet::new() }
    }

    /// Whether the leases of the prefix can be found only by going through all its keys.
    pub(super) fn needs_keys(&self) -> bool {
        self.listed.is_none()
    }

    /// The leases to revoke before this page of keys is deleted. No lease is returned twice.
    pub(super) async fn leases_of(&mut self, seeder: &mut Seeder, page: &[KeyValue]) -> Result<Vec<i64>, DatasetError> {
        let prefix = self.keys.prefix().as_bytes();
        // `dataset clean --prefix ticketcd/` also removes the runs whose prefixes are one level below.
        let folders: BTreeSet<&[u8]> = page.iter().filter_map(|kv| folder(kv.key.as_bytes(), prefix.len())).collect();
        let tags: BTreeSet<LeaseTag> = folders.into_iter().chain([prefix]).map(LeaseTag::of_prefix).collect();
        if let Some(listed) = &mut self.listed {
            return Ok(tags.iter().filter_map(|tag| listed.remove(tag)).flatten().collect());
        }
        let mut ids = Vec::new();
        for part in page.chunks(KEYS_PER_LEASE_READ) {
            // From 3.7 on, a read of keys alone omits their leases, unless it sorts by value.
            let sort = Sort { order: SortOrder::Ascend, target: SortTarget::Value };
            let (key, range_end) = (part[0].key.clone(), successor(&part[part.len() - 1].key));
            let (_, found) = seeder.range(Range { key, range_end, keys_only: true, sort, ..Range::default() }).await?;
            ids.extend(
                found.kvs.iter().map(|kv| kv.lease).filter(|id| tags.contains(&LeaseTag::of_lease(*id)) && self.handled.insert(*id)),
            );
        }
        Ok(ids)
    }

    /// Revokes leases as long as there is room for the tombstones of their keys. `progress` gets the number of keys removed so far.
    pub(super) async fn revoke(
        &self,
        ids: &[i64],
        room: &mut Room,
        removed: &mut Removed,
        mut progress: impl FnMut(usize),
    ) -> Result<(), DatasetError> {
        for batch in ids.chunks(REVOCATIONS_IN_FLIGHT).take_while(|_| !self.target.stop.is_cancelled()) {
            let inspected = self.send_all("inspect a lease", batch.iter().map(|&id| Request::LeaseTimeToLive { id, keys: true })).await?;
            let mut leases: Vec<(i64, Vec<Blob>)> =
                inspected.into_iter().flatten().filter_map(|response| self.own_keys(response)).collect();
            while !leases.is_empty() {
                let costs: Vec<u64> = leases.iter().map(|(_, keys)| keys.iter().map(|key| tombstone_bytes(key.len())).sum()).collect();
                let fitting: Vec<_> = leases.drain(..room.take(&costs).await?).collect();
                let responses = self.send_all("revoke a lease", fitting.iter().map(|&(id, _)| Request::LeaseRevoke { id })).await?;
                for ((_, keys), _) in fitting.iter().zip(responses).filter(|(_, response)| response.is_some()) {
                    removed.leases += 1;
                    removed.keys += keys.len();
                }
            }
            progress(removed.keys);
        }
        Ok(())
    }

    /// A lease's id and keys, unless it has ended, or revoking it would remove a key outside the prefix.
    fn own_keys(&self, response: Response) -> Option<(i64, Vec<Blob>)> {
        let ResponseBody::LeaseTimeToLive { id, granted: 1.., keys, .. } = response.body else { return None };
        keys.iter().all(|key| key.as_bytes().starts_with(self.keys.prefix().as_bytes())).then_some((id, keys))
    }

    /// Sends requests about leases concurrently. The responses are in the same order, and `None` where the lease has ended.
    async fn send_all(&self, what: &'static str, requests: impl Iterator<Item = Request>) -> Result<Vec<Option<Response>>, DatasetError> {
        let mut tasks = JoinSet::new();
        for (position, request) in requests.enumerate() {
            let mut seeder = Seeder::new(self.target, position);
            tasks.spawn(async move {
                let response = seeder.request_unless(what, &request, is_lease_gone).await;
                seeder.close().await;
                (position, response)
            });
        }
        BTreeMap::from_iter(tasks.join_all().await).into_values().collect()
    }
}

fn is_lease_gone(error: &CallError) -> bool {
    error.cause() == Some(Cause::LeaseNotFound)
}

/// The start of a key, up to and including the first slash after the prefix.
fn folder(key: &[u8], prefix_length: usize) -> Option<&[u8]> {
    let slash = key.get(prefix_length..)?.iter().position(|byte| *byte == b'/')?;
    key.get(..=prefix_length + slash)
}
