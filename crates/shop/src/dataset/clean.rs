//! Removing the keys under a prefix and the leases that ticketcd granted for them, and nothing else.

use std::fmt;
use std::ops::RangeInclusive;

use ticketcd_client::etcd::InvalidResponse;
use ticketcd_client::etcd::audit::{Cursor, successor};
use ticketcd_client::etcd::quota::{Room, tombstone_bytes};
use ticketcd_history::quantity::keys_and_leases;
use ticketcd_history::request::{Delete, KeyValue, Range, Request, Response, ResponseBody, Txn, TxnOp};
use ticketcd_history::{Blob, Revision};
use ticketcd_model::Keyspace;

use super::revoke::Revoker;
use super::{DatasetError, Progress, READ, Seeder, Target};

const REMOVE: &str = "remove a page of keys";

/// Removes every key that begins with the prefix, and the leases of the prefix. Returns how many keys there were.
///
/// # Errors
/// As for [`CleanUp::remove_all`].
pub async fn clean(keys: &Keyspace, target: &Target, progress: impl FnMut(Progress)) -> Result<usize, DatasetError> {
    let mut clean_up = CleanUp::new(keys, target, None);
    clean_up.remove_all(progress).await.map(|()| clean_up.removed.keys)
}

/// What a clean-up has removed so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Removed {
    /// This includes the keys that went with their leases.
    pub keys: usize,
    pub leases: usize,
}

impl fmt::Display for Removed {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(keys_and_leases(self.keys as u64, self.leases as u64).as_deref().unwrap_or("0 keys"))
    }
}

/// The removal of what is under a prefix. It stops before its tombstones take a member's database too close to the quota.
pub struct CleanUp<'a> {
    keys: &'a Keyspace,
    target: &'a Target,
    room: Room,
    pub removed: Removed,
}

impl<'a> CleanUp<'a> {
    /// `quota` is the members' quota in bytes, if the user gave one.
    pub fn new(keys: &'a Keyspace, target: &'a Target, quota: Option<u64>) -> Self {
        Self { keys, target, room: Room::new(&target.clients, quota), removed: Removed::default() }
    }

    /// Revokes the leases of the prefix, which removes the keys that are attached to them. All other keys stay.
    ///
    /// # Errors
    /// When no member responds, when the database is too close to its quota, or when it is stopped.
    pub async fn revoke_leases(&mut self, progress: impl FnMut(Progress)) -> Result<(), DatasetError> {
        self.run(false, progress).await
    }

    /// Revokes the leases of the prefix, and removes its keys page by page.
    ///
    /// # Errors
    /// When the prefix is empty, and as for [`revoke_leases`](Self::revoke_leases).
    pub async fn remove_all(&mut self, progress: impl FnMut(Progress)) -> Result<(), DatasetError> {
        if self.keys.prefix().is_empty() {
            return Err(DatasetError::NoPrefix);
        }
        self.run(true, progress).await
    }

    async fn run(&mut self, removes_keys: bool, mut progress: impl FnMut(Progress)) -> Result<(), DatasetError> {
        let mut seeder = Seeder::new(self.target, 0);
        let outcome = self.walk(&mut seeder, removes_keys, &mut progress).await;
        seeder.close().await;
        outcome
    }

    /// Goes through the prefix until it is empty. A further pass finds the keys that were skipped, or were written behind the cursor.
    async fn walk(&mut self, seeder: &mut Seeder, removes_keys: bool, progress: &mut impl FnMut(Progress)) -> Result<(), DatasetError> {
        let everything = Range { keys_only: true, ..self.keys.everything() };
        let (mut revoker, mut total) = (None, 0);
        loop {
            let mut cursor = Cursor::of_small(everything.clone());
            // The first keys that this pass deleted, and the revision at which they were read.
            let mut first_deleted: Option<(RangeInclusive<Blob>, Revision)> = None;
            while let Some(page) = cursor.request() {
                let is_whole_prefix = page.key == everything.key;
                let (read_at, found) = seeder.range(page).await?;
                if let Some((keys, revision)) = &first_deleted
                    && found.kvs.iter().any(|kv| keys.contains(&kv.key) && kv.mod_revision <= *revision)
                {
                    return Err(DatasetError::Malformed { what: REMOVE, invalid: InvalidResponse::NotDeleted });
                }
                total = self.removed.keys.saturating_add(count(READ, found.count)?).max(total);
                let revoker = match &mut revoker {
                    Some(revoker) => revoker,
                    None => revoker.insert(Revoker::new(self.keys, self.target).await),
                };
                // Leases go first, because a key may be the only trace of its lease.
                let leases = revoker.leases_of(seeder, &found.kvs).await?;
                revoker.revoke(&leases, &mut self.room, &mut self.removed, |done| progress(Progress { done, total })).await?;
                if self.target.stop.is_cancelled() {
                    return Err(DatasetError::Interrupted { done: self.removed.keys, total });
                }
                if (is_whole_prefix && found.kvs.is_empty()) || !(removes_keys || revoker.needs_keys()) {
                    return Ok(());
                }
                // After a revocation, some keys of this page may be gone. The next pass finds the others.
                if removes_keys
                    && leases.is_empty()
                    && let Some((first, last)) = found.kvs.first().zip(found.kvs.last())
                {
                    self.delete(seeder, &found.kvs).await?;
                    progress(Progress { done: self.removed.keys, total });
                    if first_deleted.is_none() {
                        // Read this page again, because a store that only pretends to delete would keep us here for ever.
                        first_deleted = Some((first.key.clone()..=last.key.clone(), read_at));
                        continue;
                    }
                }
                cursor.advance(&found);
            }
            if !removes_keys {
                return Ok(());
            }
        }
    }

    /// Deletes one page of keys, so that no single request holds the cluster up.
    async fn delete(&mut self, seeder: &mut Seeder, mut page: &[KeyValue]) -> Result<(), DatasetError> {
        while !page.is_empty() {
            let costs: Vec<u64> = page.iter().map(|kv| tombstone_bytes(kv.key.len())).collect();
            let (fitting, rest) = page.split_at(self.room.take(&costs).await?);
            let (first, last) = (&fitting[0], &fitting[fitting.len() - 1]);
            let delete = Delete { key: first.key.clone(), range_end: successor(&last.key), ..Delete::default() };
            let deleted = match seeder.request(REMOVE, &Request::Delete(delete)).await {
                Ok(Response { body: ResponseBody::Delete { deleted, .. }, .. }) => count(REMOVE, deleted)?,
                Ok(_) => return Err(DatasetError::Malformed { what: REMOVE, invalid: InvalidResponse::Kind }),
                Err(DatasetError::Unsupported { .. }) => delete_each(seeder, fitting).await?,
                Err(error) => return Err(error),
            };
            self.removed.keys = self.removed.keys.saturating_add(deleted);
            page = rest;
        }
        Ok(())
    }
}

fn count(what: &'static str, keys: i64) -> Result<usize, DatasetError> {
    usize::try_from(keys).map_err(|_| DatasetError::Malformed { what, invalid: InvalidResponse::Count })
}

/// Deletes keys as a Kubernetes API server does, for a store without `DeleteRange`. Returns how many it deleted: a key that was written
/// meanwhile stays for the next pass.
async fn delete_each(seeder: &mut Seeder, found: &[KeyValue]) -> Result<usize, DatasetError> {
    let mut deleted = 0;
    for KeyValue { key, mod_revision, .. } in found {
        let delete = TxnOp::Delete(Delete { key: key.clone(), ..Delete::default() });
        let response = seeder.request(REMOVE, &Request::Txn(Txn::change(key, *mod_revision, delete))).await?;
        deleted += usize::from(response.wrote());
    }
    Ok(deleted)
}
