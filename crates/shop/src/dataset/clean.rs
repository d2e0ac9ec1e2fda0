//! Removing everything under a prefix, and nothing else.

use ticketcd_client::etcd::InvalidResponse;
use ticketcd_client::etcd::audit::successor;
use ticketcd_history::request::{Delete, KeyValue, Range, Request, Response, ResponseBody, Txn, TxnOp};
use ticketcd_model::Keyspace;

use super::{DatasetError, Progress, READ, Seeder, Target};

/// Keys in a page: one deletion each, so that no single request holds the cluster up.
const PAGE_KEYS: i64 = 1000;
const REMOVE: &str = "remove a page of keys";

/// Removes every key that begins with the prefix, page by page. Returns how many there were.
///
/// # Errors
/// When the prefix is empty, when no member responds, or when it is stopped.
pub async fn clean(keys: &Keyspace, target: &Target, mut progress: impl FnMut(Progress)) -> Result<usize, DatasetError> {
    if keys.prefix().is_empty() {
        return Err(DatasetError::NoPrefix);
    }
    let count = |what, keys: i64| usize::try_from(keys).map_err(|_| DatasetError::Malformed { what, invalid: InvalidResponse::Count });
    let mut seeder = Seeder::new(target, 0);
    let removing = async {
        let page = Range { limit: PAGE_KEYS, keys_only: true, ..keys.everything() };
        let mut done = 0_usize;
        // The last key that was deleted, and the revision of that: until then, whatever is there was written later.
        let mut deleted_to = None;
        loop {
            let (read_at, found) = seeder.range(page.clone()).await?;
            let (Some(first), Some(last)) = (found.kvs.first(), found.kvs.last()) else { return Ok(done) };
            if let Some((key, revision)) = &deleted_to
                && found.kvs.iter().any(|kv| kv.key <= *key && kv.mod_revision <= *revision)
            {
                return Err(DatasetError::Malformed { what: REMOVE, invalid: InvalidResponse::NotDeleted });
            }
            let total = done.saturating_add(count(READ, found.count)?);
            if target.stop.is_cancelled() {
                return Err(DatasetError::Interrupted { done, total });
            }
            let delete = Delete { key: first.key.clone(), range_end: successor(&last.key), ..Delete::default() };
            let (deleted, revision) = match seeder.request(REMOVE, &Request::Delete(delete)).await {
                Ok(Response { body: ResponseBody::Delete { deleted, .. }, revision, .. }) => (count(REMOVE, deleted)?, revision),
                Ok(_) => return Err(DatasetError::Malformed { what: REMOVE, invalid: InvalidResponse::Kind }),
                Err(DatasetError::Unsupported { .. }) => (delete_each(&mut seeder, &found.kvs).await?, read_at),
                Err(error) => return Err(error),
            };
            done = done.saturating_add(deleted);
            deleted_to = Some((last.key.clone(), revision));
            progress(Progress { done, total });
        }
    };
    let removed = removing.await;
    seeder.close().await;
    removed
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
