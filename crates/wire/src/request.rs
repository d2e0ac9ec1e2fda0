//! Converts requests between the history's types and etcd's messages. The client encodes requests, and the proxy decodes them.

use bytes::Bytes;
use prost::Message;
use ticketcd_history::Blob;
use ticketcd_history::election::{ElectionRequest, LeaderKey};
use ticketcd_history::request::{
    Compact, Compare, CompareTarget, Delete, Put, Range, Relation, Request, RevisionFilter, Sort, SortOrder, SortTarget, Txn, TxnOp,
};

use crate::pb::etcdserverpb::compare::{CompareResult, CompareTarget as Target, TargetUnion};
use crate::pb::etcdserverpb::range_request::{SortOrder as PbSortOrder, SortTarget as PbSortTarget};
use crate::pb::etcdserverpb::request_op::Request as Operation;
use crate::pb::{Method, etcdserverpb as pb, v3electionpb, v3lockpb};
use crate::transport::MESSAGE_PREFIX_BYTES;

/// Enough for a purchase, so that the buffer of a request rarely has to grow.
const USUAL_BYTES: usize = 1024;

/// The method to call for a request, and the gRPC message to send. Returns `None` for watches and for what `etcd-client` sends.
pub(crate) fn encode(request: &Request) -> Option<(Method, Bytes)> {
    Some(match request {
        Request::Range(range) => (if range.stream { Method::RangeStream } else { Method::Range }, grpc_message(&range_to_pb(range))),
        Request::Put(put) => (Method::Put, grpc_message(&put_to_pb(put))),
        Request::Delete(delete) => (Method::DeleteRange, grpc_message(&delete_to_pb(delete))),
        Request::Txn(txn) => (Method::Txn, grpc_message(&txn_to_pb(txn))),
        &Request::Compact(Compact { revision, physical }) => (Method::Compact, grpc_message(&pb::CompactionRequest { revision, physical })),
        &Request::LeaseGrant { id, ttl } => (Method::LeaseGrant, grpc_message(&pb::LeaseGrantRequest { id, ttl })),
        &Request::LeaseKeepAlive { id } => (Method::LeaseKeepAlive, grpc_message(&pb::LeaseKeepAliveRequest { id })),
        &Request::LeaseRevoke { id } => (Method::LeaseRevoke, grpc_message(&pb::LeaseRevokeRequest { id })),
        &Request::LeaseTimeToLive { id, keys } => (Method::LeaseTimeToLive, grpc_message(&pb::LeaseTimeToLiveRequest { id, keys })),
        Request::Leases => (Method::LeaseLeases, grpc_message(&pb::LeaseLeasesRequest {})),
        Request::Lock { name, lease } => (Method::Lock, grpc_message(&v3lockpb::LockRequest { name: to_vec(name), lease: *lease })),
        Request::Unlock { key } => (Method::Unlock, grpc_message(&v3lockpb::UnlockRequest { key: to_vec(key) })),
        Request::Election(election) => encode_election(election),
        Request::Maintenance(_) | Request::Membership(_) | Request::Auth(_) | Request::TrialWatch { .. } => {
            return None;
        }
    })
}

fn encode_election(request: &ElectionRequest) -> (Method, Bytes) {
    let leader_to_pb = |LeaderKey { name, key, created, lease }: &LeaderKey| {
        Some(v3electionpb::LeaderKey { name: to_vec(name), key: to_vec(key), rev: *created, lease: *lease })
    };
    match request {
        ElectionRequest::Campaign { name, lease, value } => {
            (Method::Campaign, grpc_message(&v3electionpb::CampaignRequest { name: to_vec(name), lease: *lease, value: to_vec(value) }))
        }
        ElectionRequest::Proclaim { leader, value } => {
            (Method::Proclaim, grpc_message(&v3electionpb::ProclaimRequest { leader: leader_to_pb(leader), value: to_vec(value) }))
        }
        ElectionRequest::Leader { name } => (Method::Leader, grpc_message(&v3electionpb::LeaderRequest { name: to_vec(name) })),
        ElectionRequest::Resign { leader } => (Method::Resign, grpc_message(&v3electionpb::ResignRequest { leader: leader_to_pb(leader) })),
    }
}

pub(crate) fn grpc_message(message: &impl Message) -> Bytes {
    grpc_frame(|buffer| message.encode(buffer).expect("a vector grows as needed"))
}

/// Puts what `encode` appends behind gRPC's prefix: a zero byte for "not compressed", and the length.
fn grpc_frame(encode: impl FnOnce(&mut Vec<u8>)) -> Bytes {
    let mut buffer = Vec::with_capacity(USUAL_BYTES);
    buffer.extend([0; MESSAGE_PREFIX_BYTES]);
    encode(&mut buffer);
    // etcd rejects a request of 4 GiB by its length alone.
    let length = u32::try_from(buffer.len() - MESSAGE_PREFIX_BYTES).unwrap_or(u32::MAX);
    buffer[1..MESSAGE_PREFIX_BYTES].copy_from_slice(&length.to_be_bytes());
    buffer.into()
}

pub(crate) fn to_vec(blob: &Blob) -> Vec<u8> {
    blob.as_bytes().to_vec()
}

fn range_to_pb(range: &Range) -> pb::RangeRequest {
    let sort_order = match range.sort.order {
        SortOrder::None => PbSortOrder::None,
        SortOrder::Ascend => PbSortOrder::Ascend,
        SortOrder::Descend => PbSortOrder::Descend,
    };
    let sort_target = match range.sort.target {
        SortTarget::Key => PbSortTarget::Key,
        SortTarget::Version => PbSortTarget::Version,
        SortTarget::CreateRevision => PbSortTarget::Create,
        SortTarget::ModRevision => PbSortTarget::Mod,
        SortTarget::Value => PbSortTarget::Value,
    };
    let filter = range.revision_filter();
    pb::RangeRequest {
        key: to_vec(&range.key),
        range_end: to_vec(&range.range_end),
        limit: range.limit,
        revision: range.revision,
        sort_order: sort_order.into(),
        sort_target: sort_target.into(),
        serializable: range.serializable,
        keys_only: range.keys_only,
        count_only: range.count_only,
        min_mod_revision: filter.min_mod,
        max_mod_revision: filter.max_mod,
        min_create_revision: filter.min_create,
        max_create_revision: filter.max_create,
    }
}

fn put_to_pb(&Put { ref key, ref value, lease, prev_kv, ignore_value, ignore_lease }: &Put) -> pb::PutRequest {
    pb::PutRequest { key: to_vec(key), value: to_vec(value), lease, prev_kv, ignore_value, ignore_lease }
}

fn delete_to_pb(delete: &Delete) -> pb::DeleteRangeRequest {
    pb::DeleteRangeRequest { key: to_vec(&delete.key), range_end: to_vec(&delete.range_end), prev_kv: delete.prev_kv }
}

fn txn_to_pb(txn: &Txn) -> pb::TxnRequest {
    let operation_to_pb = |operation: &TxnOp| pb::RequestOp {
        request: Some(match operation {
            TxnOp::Range(range) => Operation::RequestRange(range_to_pb(range)),
            TxnOp::Put(put) => Operation::RequestPut(put_to_pb(put)),
            TxnOp::Delete(delete) => Operation::RequestDeleteRange(delete_to_pb(delete)),
            TxnOp::Txn(nested) => Operation::RequestTxn(txn_to_pb(nested)),
        }),
    };
    pb::TxnRequest {
        compare: txn.compares.iter().map(compare_to_pb).collect(),
        success: txn.success.iter().map(operation_to_pb).collect(),
        failure: txn.failure.iter().map(operation_to_pb).collect(),
    }
}

fn compare_to_pb(compare: &Compare) -> pb::Compare {
    let result = match compare.relation {
        Relation::Equal => CompareResult::Equal,
        Relation::Greater => CompareResult::Greater,
        Relation::Less => CompareResult::Less,
        Relation::NotEqual => CompareResult::NotEqual,
    };
    let (target, operand) = match &compare.target {
        CompareTarget::Version(version) => (Target::Version, TargetUnion::Version(*version)),
        CompareTarget::CreateRevision(revision) => (Target::Create, TargetUnion::CreateRevision(*revision)),
        CompareTarget::ModRevision(revision) => (Target::Mod, TargetUnion::ModRevision(*revision)),
        CompareTarget::Value(value) => (Target::Value, TargetUnion::Value(to_vec(value))),
        CompareTarget::Lease(lease) => (Target::Lease, TargetUnion::Lease(*lease)),
    };
    let key = to_vec(&compare.key);
    let range_end = to_vec(&compare.range_end);
    pb::Compare { result: result.into(), target: target.into(), key, range_end, target_union: Some(operand) }
}

/// Decodes the request of a call. Returns `None` if the message is malformed, uses an enum value that is unknown here, or nests more than
/// `nesting_max` transactions. The messages of a watch stream have their own type, `WatchRequest`.
pub fn decode(method: Method, message: Bytes, nesting_max: u32) -> Option<Request> {
    let election = |request| Request::Election(Box::new(request));
    Some(match method {
        Method::Range | Method::RangeStream => {
            Request::Range(Range { stream: method == Method::RangeStream, ..range_from_pb(parse(message)?)? })
        }
        Method::Put => Request::Put(put_from_pb(parse(message)?)),
        Method::DeleteRange => Request::Delete(delete_from_pb(parse(message)?)),
        Method::Txn => Request::Txn(txn_from_pb(parse(message)?, nesting_max)?),
        Method::Compact => {
            parse(message).map(|pb::CompactionRequest { revision, physical }| Request::Compact(Compact { revision, physical }))?
        }
        Method::LeaseGrant => parse(message).map(|pb::LeaseGrantRequest { id, ttl }| Request::LeaseGrant { id, ttl })?,
        Method::LeaseRevoke => parse(message).map(|pb::LeaseRevokeRequest { id }| Request::LeaseRevoke { id })?,
        Method::LeaseKeepAlive => parse(message).map(|pb::LeaseKeepAliveRequest { id }| Request::LeaseKeepAlive { id })?,
        Method::LeaseTimeToLive => parse(message).map(|pb::LeaseTimeToLiveRequest { id, keys }| Request::LeaseTimeToLive { id, keys })?,
        Method::LeaseLeases => Request::Leases,
        Method::Lock => parse(message).map(|v3lockpb::LockRequest { name, lease }| Request::Lock { name: name.into(), lease })?,
        Method::Unlock => parse(message).map(|v3lockpb::UnlockRequest { key }| Request::Unlock { key: key.into() })?,
        Method::Campaign => {
            let v3electionpb::CampaignRequest { name, lease, value } = parse(message)?;
            election(ElectionRequest::Campaign { name: name.into(), lease, value: value.into() })
        }
        Method::Proclaim => {
            let v3electionpb::ProclaimRequest { leader, value } = parse(message)?;
            election(ElectionRequest::Proclaim { leader: leader_from_pb(leader?), value: value.into() })
        }
        Method::Leader => election(ElectionRequest::Leader { name: parse::<v3electionpb::LeaderRequest>(message)?.name.into() }),
        Method::Resign => {
            election(ElectionRequest::Resign { leader: leader_from_pb(parse::<v3electionpb::ResignRequest>(message)?.leader?) })
        }
        Method::Watch => return None,
    })
}

fn parse<T: Message + Default>(message: Bytes) -> Option<T> {
    T::decode(message).ok()
}

pub(crate) fn leader_from_pb(v3electionpb::LeaderKey { name, key, rev, lease }: v3electionpb::LeaderKey) -> LeaderKey {
    LeaderKey { name: name.into(), key: key.into(), created: rev, lease }
}

fn range_from_pb(range: pb::RangeRequest) -> Option<Range> {
    let order = match range.sort_order.try_into().ok()? {
        PbSortOrder::None => SortOrder::None,
        PbSortOrder::Ascend => SortOrder::Ascend,
        PbSortOrder::Descend => SortOrder::Descend,
    };
    let target = match range.sort_target.try_into().ok()? {
        PbSortTarget::Key => SortTarget::Key,
        PbSortTarget::Version => SortTarget::Version,
        PbSortTarget::Create => SortTarget::CreateRevision,
        PbSortTarget::Mod => SortTarget::ModRevision,
        PbSortTarget::Value => SortTarget::Value,
    };
    let filter = RevisionFilter {
        min_mod: range.min_mod_revision,
        max_mod: range.max_mod_revision,
        min_create: range.min_create_revision,
        max_create: range.max_create_revision,
    };
    Some(Range {
        key: range.key.into(),
        range_end: range.range_end.into(),
        revision: range.revision,
        limit: range.limit,
        serializable: range.serializable,
        keys_only: range.keys_only,
        count_only: range.count_only,
        sort: Sort { order, target },
        filter: if filter == RevisionFilter::default() { None } else { Some(Box::new(filter)) },
        stream: false,
    })
}

fn put_from_pb(pb::PutRequest { key, value, lease, prev_kv, ignore_value, ignore_lease }: pb::PutRequest) -> Put {
    Put { key: key.into(), value: value.into(), lease, prev_kv, ignore_value, ignore_lease }
}

fn delete_from_pb(pb::DeleteRangeRequest { key, range_end, prev_kv }: pb::DeleteRangeRequest) -> Delete {
    Delete { key: key.into(), range_end: range_end.into(), prev_kv }
}

fn txn_from_pb(txn: pb::TxnRequest, nesting_left: u32) -> Option<Txn> {
    let operation_from_pb = |operation: pb::RequestOp| {
        Some(match operation.request? {
            Operation::RequestRange(range) => TxnOp::Range(range_from_pb(range)?),
            Operation::RequestPut(put) => TxnOp::Put(put_from_pb(put)),
            Operation::RequestDeleteRange(delete) => TxnOp::Delete(delete_from_pb(delete)),
            Operation::RequestTxn(nested) => TxnOp::Txn(Box::new(txn_from_pb(nested, nesting_left.checked_sub(1)?)?)),
        })
    };
    Some(Txn {
        compares: txn.compare.into_iter().map(compare_from_pb).collect::<Option<_>>()?,
        success: txn.success.into_iter().map(operation_from_pb).collect::<Option<_>>()?,
        failure: txn.failure.into_iter().map(operation_from_pb).collect::<Option<_>>()?,
    })
}

fn compare_from_pb(compare: pb::Compare) -> Option<Compare> {
    let relation = match compare.result.try_into().ok()? {
        CompareResult::Equal => Relation::Equal,
        CompareResult::Greater => Relation::Greater,
        CompareResult::Less => Relation::Less,
        CompareResult::NotEqual => Relation::NotEqual,
    };
    let target = match (compare.target.try_into().ok()?, compare.target_union) {
        (Target::Version, Some(TargetUnion::Version(version))) => CompareTarget::Version(version),
        (Target::Create, Some(TargetUnion::CreateRevision(revision))) => CompareTarget::CreateRevision(revision),
        (Target::Mod, Some(TargetUnion::ModRevision(revision))) => CompareTarget::ModRevision(revision),
        (Target::Value, Some(TargetUnion::Value(value))) => CompareTarget::Value(value.into()),
        (Target::Lease, Some(TargetUnion::Lease(lease))) => CompareTarget::Lease(lease),
        // etcd reads only the operand that belongs to the target, and treats a missing operand as zero (`compareKV`).
        (Target::Version, _) => CompareTarget::Version(0),
        (Target::Create, _) => CompareTarget::CreateRevision(0),
        (Target::Mod, _) => CompareTarget::ModRevision(0),
        (Target::Value, _) => CompareTarget::Value(Blob::default()),
        (Target::Lease, _) => CompareTarget::Lease(0),
    };
    Some(Compare { key: compare.key.into(), range_end: compare.range_end.into(), target, relation })
}

#[cfg(test)]
mod tests {
    use etcd_client::proto::PbTxnRequest;
    use etcd_client::{self as library, Compare as PbCompare, CompareOp, DeleteOptions, GetOptions, PutOptions};

    use super::*;

    #[track_caller]
    fn assert_same(ours: &Txn, theirs: library::Txn) {
        let expected = PbTxnRequest::from(theirs).encode_to_vec();
        let message = encode_and_decode(&Request::Txn(ours.clone()));
        assert_eq!(message, [&[0], &(expected.len() as u32).to_be_bytes()[..], &expected].concat());
    }

    /// Returns the gRPC message, after checking that the proxy reads the same request from it.
    #[track_caller]
    fn encode_and_decode(request: &Request) -> Bytes {
        let (method, message) = encode(request).unwrap();
        let method = Method::from_path(method.schema().path.as_bytes()).unwrap();
        assert_eq!(decode(method, message.slice(MESSAGE_PREFIX_BYTES..), 1).as_ref(), Some(request));
        message
    }

    #[track_caller]
    fn assert_same_operation(ours: TxnOp, theirs: library::TxnOp) {
        let nested = Txn { failure: vec![ours], ..Txn::default() };
        let ours = Txn { success: vec![TxnOp::Txn(Box::new(nested))], ..Txn::default() };
        assert_same(&ours, library::Txn::new().and_then([library::TxnOp::txn(library::Txn::new().or_else([theirs]))]));
    }

    #[test]
    fn compares_are_encoded_as_by_etcd_client() {
        for (relation, target, theirs) in [
            (Relation::Equal, CompareTarget::Version(0), PbCompare::version("a", CompareOp::Equal, 0)),
            (Relation::Greater, CompareTarget::CreateRevision(128), PbCompare::create_revision("a", CompareOp::Greater, 128)),
            (Relation::Less, CompareTarget::ModRevision(127), PbCompare::mod_revision("a", CompareOp::Less, 127)),
            (Relation::NotEqual, CompareTarget::Value("".into()), PbCompare::value("a", CompareOp::NotEqual, "")),
            (Relation::Equal, CompareTarget::Lease(-1), PbCompare::lease("a", CompareOp::Equal, -1)),
        ] {
            let compare = Compare { key: "a".into(), range_end: "b".into(), target, relation };
            assert_same(&Txn { compares: vec![compare], ..Txn::default() }, library::Txn::new().when([theirs.with_range("b")]));
        }
    }

    #[test]
    fn ranges_are_encoded_as_by_etcd_client() {
        let plain = Range::default;
        let options = GetOptions::new;
        let sorted = |target, order| Range { sort: Sort { order, target }, ..plain() };
        let filter = Some(Box::new(RevisionFilter { min_mod: 1, max_mod: 2, min_create: 3, max_create: 4 }));
        let filtered = options().with_min_mod_revision(1).with_max_mod_revision(2).with_min_create_revision(3).with_max_create_revision(4);
        for (ours, theirs) in [
            (Range { range_end: "b".into(), limit: 1, revision: -2, ..plain() }, options().with_range("b").with_limit(1).with_revision(-2)),
            (Range { serializable: true, ..plain() }, options().with_serializable()),
            (Range { keys_only: true, ..plain() }, options().with_keys_only()),
            (Range { count_only: true, ..plain() }, options().with_count_only()),
            (Range { filter, ..plain() }, filtered),
            (
                sorted(SortTarget::Version, SortOrder::Descend),
                options().with_sort(library::SortTarget::Version, library::SortOrder::Descend),
            ),
            (sorted(SortTarget::Value, SortOrder::Ascend), options().with_sort(library::SortTarget::Value, library::SortOrder::Ascend)),
            (sorted(SortTarget::ModRevision, SortOrder::None), options().with_sort(library::SortTarget::Mod, library::SortOrder::None)),
        ] {
            assert_same_operation(TxnOp::Range(Range { key: "a".into(), ..ours }), library::TxnOp::get("a", Some(theirs)));
        }
    }

    #[test]
    fn writes_are_encoded_as_by_etcd_client() {
        let value = [b'v'; 20_000];
        let plain = || Put { key: "a".into(), value: value.into(), ..Put::default() };
        for (ours, theirs) in [
            (Put { lease: 7, prev_kv: true, ..plain() }, PutOptions::new().with_lease(7).with_prev_key()),
            (Put { ignore_value: true, ..plain() }, PutOptions::new().with_ignore_value()),
            (Put { ignore_lease: true, ..plain() }, PutOptions::new().with_ignore_lease()),
        ] {
            assert_same_operation(TxnOp::Put(ours), library::TxnOp::put("a", value, Some(theirs)));
        }
        let delete = Delete { key: "a".into(), range_end: "b".into(), prev_kv: true };
        assert_same_operation(
            TxnOp::Delete(delete),
            library::TxnOp::delete("a", Some(DeleteOptions::new().with_range("b").with_prev_key())),
        );
    }

    #[test]
    fn every_request_is_decoded_as_it_was_sent() {
        let leader = || LeaderKey { name: "name".into(), key: "key".into(), created: 1, lease: 2 };
        let elections = [
            ElectionRequest::Campaign { name: "name".into(), lease: 1, value: "value".into() },
            ElectionRequest::Proclaim { leader: leader(), value: "value".into() },
            ElectionRequest::Leader { name: "name".into() },
            ElectionRequest::Resign { leader: leader() },
        ];
        let others = [
            Request::Range(Range { key: "a".into(), ..Range::default() }),
            Request::Range(Range { key: "a".into(), stream: true, ..Range::default() }),
            Request::Put(Put { key: "a".into(), value: "b".into(), ..Put::default() }),
            Request::Delete(Delete { key: "a".into(), ..Delete::default() }),
            Request::Compact(Compact { revision: 1, physical: true }),
            Request::LeaseGrant { id: 1, ttl: 2 },
            Request::LeaseRevoke { id: 1 },
            Request::LeaseTimeToLive { id: 1, keys: true },
            Request::Leases,
            Request::Lock { name: "name".into(), lease: 1 },
            Request::Unlock { key: "key".into() },
        ];
        for request in elections.into_iter().map(|request| Request::Election(Box::new(request))).chain(others) {
            encode_and_decode(&request);
        }
    }
}
