//! etcd's messages as the record has them. Responses about keys are decoded by `ticketcd_wire`, like those to our own client.
//!
//! Each function returns none for a message that is malformed, or has a variant that is not known here. Messages come as [`Bytes`]:
//! from a slice, `prost` would copy every value twice.

use bytes::Bytes;
use etcd_client::proto::{
    PbCampaignResponse, PbCompactionResponse, PbCompare, PbCompareTarget, PbLeaderKey, PbLeaderResponse, PbLeaseGrantResponse,
    PbLeaseKeepAliveResponse, PbLeaseLeasesResponse, PbLeaseRevokeResponse, PbLeaseTimeToLiveResponse, PbLockResponse, PbProclaimResponse,
    PbResponseHeader, PbTargetUnion, PbTxnOpRequest, PbTxnRequest, PbTxnRequestOp, PbUnlockResponse,
};
use etcd_client::{CompareOp, WatchFilterType};
use prost::Message;
use ticketcd_history::Blob;
use ticketcd_history::election::{ElectionRequest, ElectionResponse, LeaderKey};
use ticketcd_history::request::{
    Compact, Compare, CompareTarget, Delete, Put, Range, Relation, Request, Response, ResponseBody, ResponseOp, RevisionFilter, Sort,
    SortOrder, SortTarget, Txn, TxnOp, TxnResponse,
};
use ticketcd_history::watch::WatchOptions;
use ticketcd_wire::decode::{self, Decoded, Reply};
use ticketcd_wire::watch::{NewWatch, WatchRequest};

use crate::proto::{self, WatchRequestUnion};

/// How deep transactions may be nested: every reader of the record recurses into them. `prost` limits its own recursion, at about 50.
pub(crate) const NESTING_MAX: u32 = 16;

pub(crate) type ReadRequest = fn(Bytes) -> Option<Request>;

/// The methods that are recorded.
pub(crate) enum Method {
    /// One request, and one response; that of `RangeStream` in chunks.
    Unary(ReadRequest),
    KeepAlive,
    Watch,
}

impl Method {
    pub(crate) fn of(path: &[u8]) -> Option<Self> {
        Some(Self::Unary(match path {
            b"/etcdserverpb.KV/Range" => |message| kv_request(PbTxnOpRequest::RequestRange(decode(message)?)),
            b"/etcdserverpb.KV/RangeStream" => range_stream,
            b"/etcdserverpb.KV/Put" => |message| kv_request(PbTxnOpRequest::RequestPut(decode(message)?)),
            b"/etcdserverpb.KV/DeleteRange" => |message| kv_request(PbTxnOpRequest::RequestDeleteRange(decode(message)?)),
            b"/etcdserverpb.KV/Txn" => |message| txn(decode(message)?, NESTING_MAX).map(Request::Txn),
            b"/etcdserverpb.KV/Compact" => |message| {
                decode(message).map(|proto::CompactionRequest { revision, physical }| Request::Compact(Compact { revision, physical }))
            },
            b"/etcdserverpb.Lease/LeaseGrant" => {
                |message| decode(message).map(|proto::LeaseGrantRequest { id, ttl }| Request::LeaseGrant { id, ttl })
            }
            b"/etcdserverpb.Lease/LeaseRevoke" => |message| decode(message).map(|proto::IdRequest { id }| Request::LeaseRevoke { id }),
            b"/etcdserverpb.Lease/LeaseTimeToLive" => {
                |message| decode(message).map(|proto::LeaseTimeToLiveRequest { id, keys }| Request::LeaseTimeToLive { id, keys })
            }
            b"/etcdserverpb.Lease/LeaseLeases" => |_| Some(Request::Leases),
            b"/v3lockpb.Lock/Lock" => {
                |message| decode(message).map(|proto::LockRequest { name, lease }| Request::Lock { name: name.into(), lease })
            }
            b"/v3lockpb.Lock/Unlock" => |message| decode(message).map(|proto::UnlockRequest { key }| Request::Unlock { key: key.into() }),
            b"/v3electionpb.Election/Campaign" => |message| {
                let proto::CampaignRequest { name, lease, value } = decode(message)?;
                Some(election(ElectionRequest::Campaign { name: name.into(), lease, value: value.into() }))
            },
            b"/v3electionpb.Election/Leader" => {
                |message| decode(message).map(|proto::CampaignRequest { name, .. }| election(ElectionRequest::Leader { name: name.into() }))
            }
            b"/v3electionpb.Election/Proclaim" => |message| {
                let proto::ProclaimRequest { leader, value } = decode(message)?;
                Some(election(ElectionRequest::Proclaim { leader: leader_key(leader?), value: value.into() }))
            },
            b"/v3electionpb.Election/Resign" => |message| {
                let proto::ProclaimRequest { leader, .. } = decode(message)?;
                Some(election(ElectionRequest::Resign { leader: leader_key(leader?) }))
            },
            b"/etcdserverpb.Lease/LeaseKeepAlive" => return Some(Self::KeepAlive),
            b"/etcdserverpb.Watch/Watch" => return Some(Self::Watch),
            _ => return None,
        }))
    }
}

fn decode<T: Message + Default>(message: Bytes) -> Option<T> {
    T::decode(message).ok()
}

fn election(request: ElectionRequest) -> Request {
    Request::Election(Box::new(request))
}

fn leader_key(PbLeaderKey { name, key, rev, lease }: PbLeaderKey) -> LeaderKey {
    LeaderKey { name: name.into(), key: key.into(), created: rev, lease }
}

/// A range, a put and a deletion are the same messages inside and outside a transaction, and `etcd-client` exports them only as operations.
fn kv_request(request: PbTxnOpRequest) -> Option<Request> {
    Some(match operation(request, NESTING_MAX)? {
        TxnOp::Range(range) => Request::Range(range),
        TxnOp::Put(put) => Request::Put(put),
        TxnOp::Delete(delete) => Request::Delete(delete),
        TxnOp::Txn(txn) => Request::Txn(*txn),
    })
}

fn range_stream(message: Bytes) -> Option<Request> {
    let Request::Range(range) = kv_request(PbTxnOpRequest::RequestRange(decode(message)?))? else { return None };
    Some(Request::Range(Range { stream: true, ..range }))
}

fn txn(request: PbTxnRequest, nesting_left: u32) -> Option<Txn> {
    let branch = |branch: Vec<PbTxnRequestOp>| branch.into_iter().map(|op| operation(op.request?, nesting_left)).collect::<Option<_>>();
    Some(Txn {
        compares: request.compare.into_iter().map(compare).collect::<Option<_>>()?,
        success: branch(request.success)?,
        failure: branch(request.failure)?,
    })
}

fn operation(request: PbTxnOpRequest, nesting_left: u32) -> Option<TxnOp> {
    Some(match request {
        PbTxnOpRequest::RequestRange(range) => {
            let filter = RevisionFilter {
                min_mod: range.min_mod_revision,
                max_mod: range.max_mod_revision,
                min_create: range.min_create_revision,
                max_create: range.max_create_revision,
            };
            TxnOp::Range(Range {
                key: range.key.into(),
                range_end: range.range_end.into(),
                revision: range.revision,
                limit: range.limit,
                serializable: range.serializable,
                keys_only: range.keys_only,
                count_only: range.count_only,
                sort: sort(range.sort_order, range.sort_target)?,
                filter: (filter != RevisionFilter::default()).then(|| Box::new(filter)),
                stream: false,
            })
        }
        PbTxnOpRequest::RequestPut(put) => TxnOp::Put(Put {
            key: put.key.into(),
            value: put.value.into(),
            lease: put.lease,
            prev_kv: put.prev_kv,
            ignore_value: put.ignore_value,
            ignore_lease: put.ignore_lease,
        }),
        PbTxnOpRequest::RequestDeleteRange(delete) => {
            TxnOp::Delete(Delete { key: delete.key.into(), range_end: delete.range_end.into(), prev_kv: delete.prev_kv })
        }
        PbTxnOpRequest::RequestTxn(nested) => TxnOp::Txn(Box::new(txn(nested, nesting_left.checked_sub(1)?)?)),
    })
}

fn sort(order: i32, target: i32) -> Option<Sort> {
    let order = match order.try_into().ok()? {
        etcd_client::SortOrder::None => SortOrder::None,
        etcd_client::SortOrder::Ascend => SortOrder::Ascend,
        etcd_client::SortOrder::Descend => SortOrder::Descend,
    };
    let target = match target.try_into().ok()? {
        etcd_client::SortTarget::Key => SortTarget::Key,
        etcd_client::SortTarget::Version => SortTarget::Version,
        etcd_client::SortTarget::Create => SortTarget::CreateRevision,
        etcd_client::SortTarget::Mod => SortTarget::ModRevision,
        etcd_client::SortTarget::Value => SortTarget::Value,
    };
    Some(Sort { order, target })
}

fn compare(compare: PbCompare) -> Option<Compare> {
    let relation = match compare.result.try_into().ok()? {
        CompareOp::Equal => Relation::Equal,
        CompareOp::Greater => Relation::Greater,
        CompareOp::Less => Relation::Less,
        CompareOp::NotEqual => Relation::NotEqual,
    };
    let target = match (compare.target.try_into().ok()?, compare.target_union) {
        (PbCompareTarget::Version, Some(PbTargetUnion::Version(version))) => CompareTarget::Version(version),
        (PbCompareTarget::Create, Some(PbTargetUnion::CreateRevision(revision))) => CompareTarget::CreateRevision(revision),
        (PbCompareTarget::Mod, Some(PbTargetUnion::ModRevision(revision))) => CompareTarget::ModRevision(revision),
        (PbCompareTarget::Value, Some(PbTargetUnion::Value(value))) => CompareTarget::Value(value.into()),
        (PbCompareTarget::Lease, Some(PbTargetUnion::Lease(lease))) => CompareTarget::Lease(lease),
        // etcd reads only the target's own operand, and one that is not set is zero (`compareKV`).
        (PbCompareTarget::Version, _) => CompareTarget::Version(0),
        (PbCompareTarget::Create, _) => CompareTarget::CreateRevision(0),
        (PbCompareTarget::Mod, _) => CompareTarget::ModRevision(0),
        (PbCompareTarget::Value, _) => CompareTarget::Value(Blob::default()),
        (PbCompareTarget::Lease, _) => CompareTarget::Lease(0),
    };
    Some(Compare { key: compare.key.into(), range_end: compare.range_end.into(), target, relation })
}

pub(crate) fn keep_alive(message: Bytes) -> Option<Request> {
    decode(message).map(|proto::IdRequest { id }| Request::LeaseKeepAlive { id })
}

/// The response to a request; of `RangeStream`, one chunk.
pub(crate) fn response(request: &Request, message: Bytes) -> Option<Response> {
    let (header, body) = match request {
        Request::Range(range) if range.stream => kv_response(decode::range_chunk(&message))?,
        Request::Range(_) => kv_response(decode::range(&message))?,
        Request::Put(_) => kv_response(decode::put(&message))?,
        Request::Delete(_) => kv_response(decode::delete(&message))?,
        Request::Txn(_) => kv_response(decode::txn(&message))?,
        Request::Compact(_) => (decode::<PbCompactionResponse>(message)?.header, ResponseBody::Compact),
        Request::LeaseGrant { .. } => {
            let PbLeaseGrantResponse { header, id, ttl, .. } = decode(message)?;
            (header, ResponseBody::Lease { id, ttl })
        }
        Request::LeaseKeepAlive { .. } => {
            let PbLeaseKeepAliveResponse { header, id, ttl } = decode(message)?;
            (header, ResponseBody::Lease { id, ttl })
        }
        Request::LeaseRevoke { id } => (decode::<PbLeaseRevokeResponse>(message)?.header, ResponseBody::Lease { id: *id, ttl: 0 }),
        Request::LeaseTimeToLive { .. } => {
            let PbLeaseTimeToLiveResponse { header, id, ttl, granted_ttl, keys } = decode(message)?;
            (header, ResponseBody::LeaseTimeToLive { id, ttl, granted: granted_ttl, keys: keys.into_iter().map(Blob::from).collect() })
        }
        Request::Leases => {
            let PbLeaseLeasesResponse { header, leases } = decode(message)?;
            (header, ResponseBody::Leases(leases.iter().map(|lease| lease.id).collect()))
        }
        Request::Lock { .. } => {
            let PbLockResponse { header, key } = decode(message)?;
            (header, ResponseBody::Lock { key: key.into() })
        }
        Request::Unlock { .. } => (decode::<PbUnlockResponse>(message)?.header, ResponseBody::Unlock),
        Request::Election(request) => {
            let (header, response) = election_response(request, message)?;
            (header, ResponseBody::Election(Box::new(response)))
        }
        Request::Maintenance(_) | Request::Membership(_) | Request::Auth(_) | Request::TrialWatch { .. } => {
            return None;
        }
    };
    let PbResponseHeader { member_id, revision, raft_term, .. } = header.unwrap_or_default();
    Some(Response { member_id, revision, raft_term, body })
}

fn kv_response(decoded: Decoded<Reply>) -> Option<(Option<PbResponseHeader>, ResponseBody)> {
    let Reply { header, body } = decoded.ok()?;
    let is_too_deep = matches!(&body, ResponseBody::Txn { responses, .. } if nesting(responses) > NESTING_MAX);
    (!is_too_deep).then(|| (header.map(|header| header.0), body))
}

fn election_response(request: &ElectionRequest, message: Bytes) -> Option<(Option<PbResponseHeader>, ElectionResponse)> {
    Some(match request {
        ElectionRequest::Campaign { .. } => {
            let PbCampaignResponse { header, leader } = decode(message)?;
            (header, ElectionResponse::Elected(leader_key(leader?)))
        }
        ElectionRequest::Leader { .. } => {
            let PbLeaderResponse { header, kv } = decode(message)?;
            (header, ElectionResponse::Leader(decode::key_value_of(kv?)))
        }
        // Both have only a header.
        ElectionRequest::Proclaim { .. } | ElectionRequest::Resign { .. } => {
            (decode::<PbProclaimResponse>(message)?.header, ElectionResponse::Done)
        }
    })
}

/// How deep transactions are nested in these responses.
fn nesting(responses: &[TxnResponse]) -> u32 {
    let depth = |response: &TxnResponse| match &response.body {
        ResponseOp::Txn { responses, .. } => 1 + nesting(responses),
        _ => 0,
    };
    responses.iter().map(depth).max().unwrap_or(0)
}

/// Adds a chunk of `RangeStream` to those before it. Only the last one has a header, `more` and `count`.
pub(crate) fn join(before: Response, mut chunk: Response) -> Response {
    if let (ResponseBody::Range(mut before), ResponseBody::Range(found)) = (before.body, &mut chunk.body) {
        before.kvs.append(&mut found.kvs);
        found.kvs = before.kvs;
    }
    chunk
}

pub(crate) fn watch_request(message: Bytes) -> Option<WatchRequest> {
    Some(match decode::<proto::WatchRequest>(message)?.request? {
        WatchRequestUnion::Create(create) => WatchRequest::Create(new_watch(create)),
        WatchRequestUnion::Cancel(proto::IdRequest { id }) => WatchRequest::Cancel { id },
        WatchRequestUnion::Progress(()) => WatchRequest::Progress,
    })
}

fn new_watch(create: proto::WatchCreateRequest) -> NewWatch {
    let options = WatchOptions {
        previous: create.prev_kv,
        progress: create.progress_notify,
        fragment: create.fragment,
        no_put: create.filters.contains(&WatchFilterType::NoPut.into()),
        no_delete: create.filters.contains(&WatchFilterType::NoDelete.into()),
    };
    // etcd replaces the empty key in the same way, before it looks at anything else in the request.
    let key = if create.key.is_empty() { [0].into() } else { create.key.into() };
    NewWatch { id: create.watch_id, key, range_end: create.range_end.into(), start_revision: create.start_revision, options }
}
