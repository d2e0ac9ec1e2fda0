//! Removing the keys under a prefix and the leases that ticketcd granted for them, and nothing else.

use std::fmt;

use ticketcd_client::etcd::InvalidResponse;
use ticketcd_client::etcd::audit::successor;
use ticketcd_client::etcd::quota::{Room, tombstone_bytes};
use ticketcd_history::quantity::keys_and_leases;
use ticketcd_history::request::{Delete, KeyValue, Range, Request, Response, ResponseBody, Txn, TxnOp};
use ticketcd_model::Keyspace;

use super::revoke::Revoker;
use super::{DatasetError, Progress, READ, Seeder, Target};

/// Keys in a page: one deletion each, so that no single request holds the cluster up.
const PAGE_KEYS: i64 = 1000;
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

    async fn walk(&mut self, seeder: &mut Seeder, removes_keys: bool, progress: &mut impl FnMut(Progress)) -> Result<(), DatasetError> {
        let mut page = Range { limit: PAGE_KEYS, keys_only: true, ..self.keys.everything() };
        let mut revoker = None;
        // The last key that was deleted, and the revision of that: until then, whatever is there was written later.
        let mut deleted_to = None;
        loop {
            let (read_at, found) = seeder.range(page.clone()).await?;
            if let Some((key, revision)) = &deleted_to
                && found.kvs.iter().any(|kv| kv.key <= *key && kv.mod_revision <= *revision)
            {
                return Err(DatasetError::Malformed { what: REMOVE, invalid: InvalidResponse::NotDeleted });
            }
            let total = self.removed.keys.saturating_add(count(READ, found.count)?);
            let revoker = match &mut revoker {
                Some(revoker) => revoker,
                None => revoker.insert(Revoker::new(self.keys, self.target).await),
            };
            // Leases go first, because a key may be the only trace of its lease.
            let leases = revoker.leases_of(seeder, &found.kvs).await?;
            if !leases.is_empty() {
                revoker.revoke(&leases, &mut self.room, &mut self.removed, |done| progress(Progress { done, total })).await?;
            }
            let Some(last) = found.kvs.last().filter(|_| !self.target.stop.is_cancelled()) else {
                let is_done = found.kvs.is_empty() && !self.target.stop.is_cancelled();
                return if is_done { Ok(()) } else { Err(DatasetError::Interrupted { done: self.removed.keys, total }) };
            };
            if !leases.is_empty() {
                // Keys of this page may be gone now.
                continue;
            }
            if !removes_keys {
                page.key = successor(&last.key);
                if found.more && revoker.needs_keys() { continue } else { return Ok(()) }
            }
            let costs: Vec<u64> = found.kvs.iter().map(|kv| tombstone_bytes(kv.key.len())).collect();
            let fitting = &found.kvs[..self.room.take(&costs).await?];
            let (first, last) = (&fitting[0], &fitting[fitting.len() - 1]);
            let delete = Delete { key: first.key.clone(), range_end: successor(&last.key), ..Delete::default() };
            let (deleted, revision) = match seeder.request(REMOVE, &Request::Delete(delete)).await {
                Ok(Response { body: ResponseBody::Delete { deleted, .. }, revision, .. }) => (count(REMOVE, deleted)?, revision),
                Ok(_) => return Err(DatasetError::Malformed { what: REMOVE, invalid: InvalidResponse::Kind }),
                Err(DatasetError::Unsupported { .. }) => (delete_each(seeder, fitting).await?, read_at),
                Err(error) => return Err(error),
            };
            self.removed.keys = self.removed.keys.saturating_add(deleted);
            deleted_to = Some((last.key.clone(), revision));
            progress(Progress { done: self.removed.keys, total });
        }
    }
}

fn count(what: &'static str, keys: i64) -> Result<usize, DatasetError> {
    usize::try_from(keys).map_err(|_| DatasetError::Malformed { what, invalid: InvalidResponse::Count })
}

/// Deletes keys as a Kubernetes API server does, for a store without `DeleteRange`. Returns how many it deleted: a key that was written
/// meanwhile stays for the next page.
async fn delete_each(seeder: &mut Seeder, found: &[KeyValue]) -> Result<usize, DatasetError> {
    let mut deleted = 0;
    for KeyValue { key, mod_revision, .. } in found {
        let delete = TxnOp::Delete(Delete { key: key.clone(), ..Delete::default() });
        let response = seeder.request(REMOVE, &Request::Txn(Txn::change(key, *mod_revision, delete))).await?;
        deleted += usize::from(response.wrote());
    }
    Ok(deleted)
}
