//! Whether a cluster is etcd or a store that only speaks its API, and what such a store lacks.
//!
//! That is found out in two steps. [`identify`] changes nothing, and goes by what the store states itself: a request that it does not implement,
//! a status without Raft, a version that etcd never had. [`try_writes`] follows one key through its life, and only on a store that is known not
//! to be etcd: where etcd responds differently from its API, that is a bug for the checks to report.

use std::collections::BTreeSet;

use ticketcd_client::etcd::{CallError, Client, Watch, WatchRange, features};
use ticketcd_client::record::clock::wall_time;
use ticketcd_history::request::{Delete, Put, Range, Request, Response, ResponseBody, ResponseOp, Txn, TxnOp};
use ticketcd_history::store::{CompatibleStore, Feature};
use ticketcd_history::version::ReleaseLine;
use ticketcd_history::watch::{WatchBody, WatchEvent};
use ticketcd_history::{Blob, Revision};
use tokio::time::timeout;

use super::ExternalError;
use super::discovery::{TIMEOUT, Used};

/// What the first endpoint is, unless it is etcd. `prefix` is one that the user may write below.
pub(super) async fn identify(used: &[Used], prefix: &str) -> Option<CompatibleStore> {
    let Used { client, status, .. } = used.first()?;
    let unused = format!("{prefix}meta:probe:{}", wall_time().timestamp_micros()).into();
    let mut lacks = features::unimplemented(client, &unused, TIMEOUT).await;
    lacks.extend(status.lacks_raft().then_some(Feature::RaftStatus));
    let has_own_version = status.version().is_some_and(|version| ReleaseLine::of_version(version).is_none_or(|line| line.major != 3));
    (has_own_version || !lacks.is_empty()).then_some(CompatibleStore { lacks })
}

/// Why the life of a key shows nothing.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error(transparent)]
    Call(#[from] CallError),
    #[error("the key was not created")]
    NotCreated,
    #[error("the key was not deleted")]
    NotDeleted,
    #[error("the key has no create revision")]
    NoCreateRevision,
    #[error("a watch did not deliver its creation and deletion")]
    NotDelivered,
    #[error("{0} does not have the key, so the endpoints may belong to different stores")]
    NotShared(String),
}

/// Creates, reads, deletes and watches a key with the requests of a Kubernetes API server. Returns what the responses lack. `first` gets the
/// writes, and `others` must see them.
///
/// # Errors
/// When the store cannot do that: a run could only guess what its responses mean.
pub(super) async fn try_writes(first: &Client, others: &[Client], key: &Blob) -> Result<BTreeSet<Feature>, ExternalError> {
    follow_key(first, others, key).await.map_err(|failure| {
        let (endpoint, key) = (first.endpoint(), key.to_text());
        ExternalError(format!(
            "{endpoint} is not etcd, and failed a trial of Kubernetes' requests on the key {key}: {failure}. A run needs at least these: \
             check the endpoints and the store's log"
        ))
    })
}

async fn follow_key(first: &Client, others: &[Client], key: &Blob) -> Result<BTreeSet<Feature>, Failure> {
    let put = Put { key: key.clone(), value: "probe".into(), ..Put::default() };
    let created = call(first, Request::Txn(Txn::create(put))).await?;
    if !created.wrote() {
        return Err(Failure::NotCreated);
    }
    let shared = read_everywhere(others, key).await;
    // Before any failure is reported, so that the key does not stay.
    let delete = TxnOp::Delete(Delete { key: key.clone(), ..Delete::default() });
    let deleted = call(first, Request::Txn(Txn::change(key, created.revision, delete))).await?;
    shared?;
    let ResponseBody::Txn { succeeded: true, responses } = &deleted.body else { return Err(Failure::NotDeleted) };
    let events = timeout(TIMEOUT, events(first, key, created.revision)).await;
    let [creation, deletion] = events.ok().flatten().ok_or(Failure::NotDelivered)?;
    if creation.kv.create_revision == 0 {
        return Err(Failure::NoCreateRevision);
    }
    let returned_previous = responses.iter().any(|one| matches!(&one.body, ResponseOp::Delete { prev_kvs, .. } if !prev_kvs.is_empty()));
    let lacks = [
        (Feature::KeyVersions, creation.kv.version == 0),
        (Feature::OptionalPrevKv, returned_previous || deletion.previous.is_some()),
        (Feature::BareDeleteEvents, !deletion.kv.is_bare()),
    ];
    Ok(lacks.into_iter().filter_map(|(feature, is_lacking)| is_lacking.then_some(feature)).collect())
}

async fn call(client: &Client, request: Request) -> Result<Response, CallError> {
    CallError::response(client.call(&request, TIMEOUT).await)
}

/// Without a cluster id, only a key shows that several endpoints belong to one store.
async fn read_everywhere(clients: &[Client], key: &Blob) -> Result<(), Failure> {
    for client in clients {
        let response = call(client, Request::Range(Range { key: key.clone(), ..Range::default() })).await?;
        if !matches!(response.body, ResponseBody::Range(found) if !found.kvs.is_empty()) {
            return Err(Failure::NotShared(client.endpoint().to_string()));
        }
    }
    Ok(())
}

/// The creation of a key at a revision, and its deletion.
async fn events(client: &Client, key: &Blob, start_revision: Revision) -> Option<[WatchEvent; 2]> {
    let mut watch = Watch::open(client, &WatchRange { key: key.clone(), range_end: Blob::default(), start_revision }).await.ok()?;
    let mut received: Vec<WatchEvent> = Vec::new();
    while received.len() < 2 {
        match watch.message().await.ok()? {
            (_, WatchBody::Events(events)) => received.extend(events),
            (_, WatchBody::Cancelled { .. }) => return None,
            (_, WatchBody::Created | WatchBody::Progress) => {}
        }
    }
    received.try_into().ok().filter(|[creation, deletion]: &[WatchEvent; 2]| !creation.deleted && deletion.deleted)
}
