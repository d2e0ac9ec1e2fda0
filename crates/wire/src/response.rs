//! Decodes etcd's responses into the history's types, for both the client and the proxy.

use bytes::Bytes;
use etcd_client::ResponseHeader;
use etcd_client::proto::PbResponseHeader;
use prost::Message as _;
use ticketcd_history::Blob;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::election::{ElectionRequest, ElectionResponse};
use ticketcd_history::request::{KeyValue, RangeResponse, Request, ResponseBody, ResponseOp, TxnResponse};

use crate::pb::etcdserverpb::response_op::Response as Operation;
use crate::pb::{etcdserverpb as pb, mvccpb, v3electionpb, v3lockpb};
use crate::request::leader_from_pb;

/// A response of etcd that the protocol does not allow: it has no header, or does not fit the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the response {0}")]
pub struct Malformed(&'static str);

impl Malformed {
    /// In place of a gRPC code.
    pub const CODE: &str = CallOutcome::MALFORMED;
    pub const NO_HEADER: Self = Self("has no header");
    pub const OTHER_CLUSTER: Self = Self("is of another cluster");
    pub(crate) const NO_KEY: Self = Self("has an event without a key");
    pub(crate) const UNKNOWN_EVENT: Self = Self("has an event of an unknown type");
    const UNDECODABLE: Self = Self("failed to decode as protobuf");
    const NO_RESPONSE: Self = Self("has an operation without a response");
    const NO_LEADER: Self = Self("names no leader of the election");
    const TOO_DEEP: Self = Self("has too deeply nested transactions");
}

impl From<prost::DecodeError> for Malformed {
    fn from(_: prost::DecodeError) -> Self {
        Self::UNDECODABLE
    }
}

pub type Decoded<T> = Result<T, Malformed>;

/// A response whose header is not checked yet.
#[derive(Debug)]
pub struct Reply {
    pub header: Option<ResponseHeader>,
    pub body: ResponseBody,
}

impl Reply {
    /// Adds the next chunk of a `RangeStream` response, as etcd's own client does. Only the last chunk has a header, `more` and `count`.
    pub fn append_chunk(&mut self, chunk: Self) {
        self.header = chunk.header.or(self.header.take());
        match (&mut self.body, chunk.body) {
            (ResponseBody::Range(whole), ResponseBody::Range(RangeResponse { mut kvs, more, count })) => {
                whole.kvs.append(&mut kvs);
                whole.more |= more;
                if count != 0 {
                    whole.count = count;
                }
            }
            (_, other) => self.body = other,
        }
    }
}

/// Decodes the response to `request`, or one chunk of it for `RangeStream`. It may nest up to `nesting_max` transactions.
pub fn decode(request: &Request, message: Bytes, nesting_max: u32) -> Decoded<Reply> {
    let (header, body) = match request {
        Request::Range(range) => {
            let response = if range.stream {
                pb::RangeStreamResponse::decode(message.clone())?.range_response.unwrap_or_default()
            } else {
                pb::RangeResponse::decode(message.clone())?
            };
            // A single key is often cached, and must not keep a buffer.
            let found = if response.kvs.len() > 1 { SharedCopy::of(&message).range(&response) } else { range_from_pb(&response) };
            (response.header, ResponseBody::Range(found))
        }
        Request::Put(_) => {
            let pb::PutResponse { header, prev_kv } = pb::PutResponse::decode(message)?;
            (header, ResponseBody::Put { prev_kv: prev_kv.as_ref().map(key_value_from_pb).map(Box::new) })
        }
        Request::Delete(_) => {
            let pb::DeleteRangeResponse { header, deleted, prev_kvs } = pb::DeleteRangeResponse::decode(message)?;
            (header, ResponseBody::Delete { deleted, prev_kvs: key_values_from_pb(&prev_kvs) })
        }
        Request::Txn(_) => {
            let pb::TxnResponse { header, succeeded, responses } = pb::TxnResponse::decode(message)?;
            (header, ResponseBody::Txn { succeeded, responses: operations_from_pb(&responses, nesting_max)? })
        }
        Request::Compact(_) => (pb::CompactionResponse::decode(message)?.header, ResponseBody::Compact),
        Request::LeaseGrant { .. } => {
            let pb::LeaseGrantResponse { header, id, ttl, .. } = pb::LeaseGrantResponse::decode(message)?;
            (header, ResponseBody::Lease { id, ttl })
        }
        Request::LeaseKeepAlive { .. } => {
            let pb::LeaseKeepAliveResponse { header, id, ttl } = pb::LeaseKeepAliveResponse::decode(message)?;
            (header, ResponseBody::Lease { id, ttl })
        }
        Request::LeaseRevoke { id } => (pb::LeaseRevokeResponse::decode(message)?.header, ResponseBody::Lease { id: *id, ttl: 0 }),
        Request::LeaseTimeToLive { .. } => {
            let pb::LeaseTimeToLiveResponse { header, id, ttl, granted_ttl, keys } = pb::LeaseTimeToLiveResponse::decode(message)?;
            (header, ResponseBody::LeaseTimeToLive { id, ttl, granted: granted_ttl, keys: keys.iter().map(Blob::from).collect() })
        }
        Request::Leases => {
            let pb::LeaseLeasesResponse { header, leases } = pb::LeaseLeasesResponse::decode(message)?;
            (header, ResponseBody::Leases(leases.iter().map(|lease| lease.id).collect()))
        }
        Request::Lock { .. } => {
            let v3lockpb::LockResponse { header, key } = v3lockpb::LockResponse::decode(message)?;
            (header, ResponseBody::Lock { key: key.into() })
        }
        Request::Unlock { .. } => (v3lockpb::UnlockResponse::decode(message)?.header, ResponseBody::Unlock),
        Request::Election(request) => {
            let (header, response) = decode_election(request, message)?;
            (header, ResponseBody::Election(Box::new(response)))
        }
        // This package neither encodes nor decodes these requests, so it never sees their responses.
        Request::Maintenance(_) | Request::Membership(_) | Request::Auth(_) | Request::TrialWatch { .. } => {
            return Err(Malformed::UNDECODABLE);
        }
    };
    Ok(Reply { header: header.map(ResponseHeader), body })
}

/// The files in `proto/` leave out the auth service.
#[derive(prost::Message)]
struct AuthStatusResponse {
    #[prost(uint64, tag = "3")]
    auth_revision: u64,
}

pub(crate) fn auth_revision(message: Bytes) -> Decoded<u64> {
    Ok(AuthStatusResponse::decode(message)?.auth_revision)
}

fn decode_election(request: &ElectionRequest, message: Bytes) -> Decoded<(Option<PbResponseHeader>, ElectionResponse)> {
    Ok(match request {
        ElectionRequest::Campaign { .. } => {
            let v3electionpb::CampaignResponse { header, leader } = v3electionpb::CampaignResponse::decode(message)?;
            (header, ElectionResponse::Elected(leader_from_pb(leader.ok_or(Malformed::NO_LEADER)?)))
        }
        ElectionRequest::Leader { .. } => {
            let v3electionpb::LeaderResponse { header, kv } = v3electionpb::LeaderResponse::decode(message)?;
            (header, ElectionResponse::Leader(key_value_from_pb(&kv.ok_or(Malformed::NO_LEADER)?)))
        }
        ElectionRequest::Proclaim { .. } => (v3electionpb::ProclaimResponse::decode(message)?.header, ElectionResponse::Done),
        ElectionRequest::Resign { .. } => (v3electionpb::ResignResponse::decode(message)?.header, ElectionResponse::Done),
    })
}

/// Converts the responses to the operations of a transaction, in which `nesting_left` more transactions may be nested.
fn operations_from_pb(operations: &[pb::ResponseOp], nesting_left: u32) -> Decoded<Vec<TxnResponse>> {
    let mut responses = Vec::with_capacity(operations.len());
    for operation in operations {
        let (header, body) = match operation.response.as_ref().ok_or(Malformed::NO_RESPONSE)? {
            Operation::ResponseRange(range) => (&range.header, ResponseOp::Range(range_from_pb(range))),
            Operation::ResponsePut(put) => {
                (&put.header, ResponseOp::Put { prev_kv: put.prev_kv.as_ref().map(key_value_from_pb).map(Box::new) })
            }
            Operation::ResponseDeleteRange(delete) => {
                (&delete.header, ResponseOp::Delete { deleted: delete.deleted, prev_kvs: key_values_from_pb(&delete.prev_kvs) })
            }
            Operation::ResponseTxn(txn) => {
                let responses = operations_from_pb(&txn.responses, nesting_left.checked_sub(1).ok_or(Malformed::TOO_DEEP)?)?;
                (&txn.header, ResponseOp::Txn { succeeded: txn.succeeded, responses })
            }
        };
        // The header of an operation carries only a revision, and may be missing.
        responses.push(TxnResponse { revision: header.map_or(0, |header| header.revision), body });
    }
    Ok(responses)
}

/// One copy of a message for all of its keys and values. The recorder's thread frees one buffer faster than many small ones.
pub(crate) struct SharedCopy<'message> {
    message: &'message [u8],
    copy: Blob,
}

impl<'message> SharedCopy<'message> {
    pub(crate) fn of(message: &'message [u8]) -> Self {
        Self { message, copy: Blob::shareable(message) }
    }

    fn range(&self, range: &pb::RangeResponse) -> RangeResponse {
        RangeResponse { kvs: range.kvs.iter().map(|kv| self.key_value(kv)).collect(), more: range.more, count: range.count }
    }

    /// Converts a key-value that was decoded from the message.
    pub(crate) fn key_value(&self, kv: &mvccpb::KeyValue) -> KeyValue {
        let &mvccpb::KeyValue { ref key, ref value, create_revision, mod_revision, version, lease } = kv;
        KeyValue { key: self.part(key), value: self.part(value), create_revision, mod_revision, version, lease }
    }

    fn part(&self, field: &[u8]) -> Blob {
        // `prost` returns each field as a slice of the message, except for a field that was absent.
        let start = field.as_ptr().addr().wrapping_sub(self.message.as_ptr().addr());
        let same_bytes = self.copy.as_bytes().get(start..start.saturating_add(field.len()));
        self.copy.share_part(same_bytes.unwrap_or(field))
    }
}

fn range_from_pb(range: &pb::RangeResponse) -> RangeResponse {
    RangeResponse { kvs: key_values_from_pb(&range.kvs), more: range.more, count: range.count }
}

fn key_values_from_pb(kvs: &[mvccpb::KeyValue]) -> Vec<KeyValue> {
    kvs.iter().map(key_value_from_pb).collect()
}

fn key_value_from_pb(kv: &mvccpb::KeyValue) -> KeyValue {
    let &mvccpb::KeyValue { ref key, ref value, create_revision, mod_revision, version, lease } = kv;
    KeyValue { key: key.into(), value: value.into(), create_revision, mod_revision, version, lease }
}

#[cfg(test)]
mod tests {
    use etcd_client::proto::{
        PbDeleteResponse, PbEvent, PbKeyValue, PbPutResponse, PbRangeResponse, PbResponseOp, PbTxnOpResponse, PbTxnResponse,
        PbWatchResponse,
    };
    use ticketcd_history::request::{Range, Txn};
    use ticketcd_history::watch::{WatchBody, WatchEvent};

    use super::*;
    use crate::NESTING_MAX;
    use crate::watch::WatchResponse;

    const HEADER: PbResponseHeader = PbResponseHeader { cluster_id: u64::MAX, member_id: 2, revision: 300, raft_term: 4 };

    fn generated(version: i64) -> PbKeyValue {
        PbKeyValue { key: b"key".into(), value: vec![b'v'; 200], create_revision: 128, mod_revision: 1 << 40, version, lease: -7 }
    }

    fn expected(version: i64) -> KeyValue {
        KeyValue { key: "key".into(), value: [b'v'; 200].into(), create_revision: 128, mod_revision: 1 << 40, version, lease: -7 }
    }

    fn txn(message: &[u8]) -> Decoded<Reply> {
        decode(&Request::Txn(Txn::default()), Bytes::copy_from_slice(message), NESTING_MAX)
    }

    fn watch(message: &[u8]) -> Decoded<WatchResponse> {
        WatchResponse::decode(Bytes::copy_from_slice(message))
    }

    fn txn_of(responses: impl IntoIterator<Item = PbTxnOpResponse>) -> PbTxnResponse {
        let responses = responses.into_iter().map(|response| PbResponseOp { response: Some(response) }).collect();
        PbTxnResponse { header: Some(HEADER), succeeded: true, responses }
    }

    fn every_operation() -> Vec<u8> {
        let range = PbRangeResponse { header: Some(HEADER), kvs: vec![generated(1), generated(2)], more: true, count: 9 };
        let put = PbPutResponse { header: None, prev_kv: Some(generated(3)) };
        let delete = PbDeleteResponse { header: Some(HEADER), deleted: 5, prev_kvs: vec![generated(4)] };
        let operations = [
            PbTxnOpResponse::ResponseRange(range),
            PbTxnOpResponse::ResponsePut(put),
            PbTxnOpResponse::ResponseDeleteRange(delete),
            PbTxnOpResponse::ResponseTxn(PbTxnResponse::default()),
        ];
        txn_of(operations).encode_to_vec()
    }

    #[test]
    fn a_transaction_is_read_as_etcd_client_wrote_it() {
        let Reply { header, body } = txn(&every_operation()).unwrap();
        assert_eq!(header.unwrap().0, HEADER);
        let responses = [
            (300, ResponseOp::Range(RangeResponse { kvs: vec![expected(1), expected(2)], more: true, count: 9 })),
            (0, ResponseOp::Put { prev_kv: Some(Box::new(expected(3))) }),
            (300, ResponseOp::Delete { deleted: 5, prev_kvs: vec![expected(4)] }),
            (0, ResponseOp::Txn { succeeded: false, responses: Vec::new() }),
        ];
        let responses = responses.map(|(revision, body)| TxnResponse { revision, body }).into();
        assert_eq!(body, ResponseBody::Txn { succeeded: true, responses });
    }

    #[test]
    fn a_truncated_message_is_malformed_whenever_etcd_client_rejects_it() {
        let message = every_operation();
        for end in 0..message.len() {
            assert_eq!(txn(&message[..end]).is_ok(), PbTxnResponse::decode(&message[..end]).is_ok(), "{end} bytes");
        }
    }

    #[test]
    fn the_responses_of_a_watch_are_read_as_etcd_client_wrote_them() {
        let plain = || PbWatchResponse { header: Some(HEADER), watch_id: -1, ..PbWatchResponse::default() };
        let event = PbEvent { r#type: 1, kv: Some(generated(1)), prev_kv: Some(generated(2)) };
        let events = vec![WatchEvent { deleted: true, kv: expected(1), previous: Some(Box::new(expected(2))) }];
        let rejected = PbWatchResponse { created: true, canceled: true, compact_revision: 7, cancel_reason: "why".into(), ..plain() };
        for (sent, body) in [
            (plain(), WatchBody::Progress),
            (PbWatchResponse { created: true, ..plain() }, WatchBody::Created),
            (rejected, WatchBody::Cancelled { compact_revision: 7, reason: "why".into() }),
            (PbWatchResponse { events: vec![event], fragment: true, ..plain() }, WatchBody::Events(events)),
        ] {
            let read = watch(&sent.encode_to_vec()).unwrap();
            assert_eq!((read.header.unwrap().0, read.id, read.body), (HEADER, -1, body));
            assert_eq!((read.is_confirmation, read.is_fragment), (sent.created, sent.fragment));
        }
    }

    #[test]
    fn the_response_of_another_method_is_malformed() {
        assert_eq!(decode(&Request::Range(Range::default()), every_operation().into(), NESTING_MAX).unwrap_err(), Malformed::UNDECODABLE);
    }

    #[test]
    fn nesting_is_bounded() {
        let nested = |levels| (0..levels).fold(txn_of([]), |inner, _| txn_of([PbTxnOpResponse::ResponseTxn(inner)])).encode_to_vec();
        assert!(txn(&nested(NESTING_MAX)).is_ok());
        assert_eq!(txn(&nested(NESTING_MAX + 1)).unwrap_err(), Malformed::TOO_DEEP);
        assert_eq!(txn(&nested(100)).unwrap_err(), Malformed::UNDECODABLE, "prost has a limit of its own");
    }

    #[test]
    fn an_operation_without_a_response_is_malformed() {
        let empty = PbTxnResponse { responses: vec![PbResponseOp { response: None }], ..PbTxnResponse::default() };
        for response in [empty.clone(), txn_of([PbTxnOpResponse::ResponseTxn(empty)])] {
            assert_eq!(txn(&response.encode_to_vec()).unwrap_err(), Malformed::NO_RESPONSE);
        }
    }

    #[test]
    fn an_event_of_an_unknown_type_or_without_a_key_is_malformed() {
        let error = |r#type, kv| {
            let response = PbWatchResponse { events: vec![PbEvent { r#type, kv, prev_kv: None }], ..PbWatchResponse::default() };
            watch(&response.encode_to_vec()).err()
        };
        assert_eq!(error(1, Some(PbKeyValue::default())), None);
        assert_eq!(error(2, Some(PbKeyValue::default())), Some(Malformed::UNKNOWN_EVENT));
        assert_eq!(error(0, None), Some(Malformed::NO_KEY));
    }
}
