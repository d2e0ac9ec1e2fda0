//! The responses of etcd's KV and Watch services, read from protobuf (`rpc.proto`, `kv.proto`) directly into the types of the history.
//!
//! The generated types would allocate for every key and value, and the history again. Here a message is copied once, and its keys and
//! values are parts of that copy. A field that is not known is skipped; a known one of another wire type is an error.

use etcd_client::ResponseHeader;
use etcd_client::proto::{PbKeyValue, PbResponseHeader};
use ticketcd_history::Blob;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::request::{KeyValue, RangeResponse, ResponseBody, ResponseOp, TxnResponse};
use ticketcd_history::watch::{WatchBody, WatchEvent};

use crate::protobuf::Value::{Bytes, Number};
use crate::protobuf::fields;
use crate::watch::WatchResponse;

/// Transactions within a transaction, at most: the history holds no deeper ones, and each takes room on the stack.
const NESTING_MAX: u8 = 48;

/// A response of etcd that the protocol does not allow: it has no header, or does not fit the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the response {0}")]
pub struct Malformed(&'static str);

impl Malformed {
    /// In place of a gRPC code.
    pub const CODE: &str = CallOutcome::MALFORMED;
    pub const NO_HEADER: Self = Self("has no header");
    pub const OTHER_CLUSTER: Self = Self("is of another cluster");
    pub(crate) const UNDECODABLE: Self = Self("failed to decode as protobuf");
    const NO_KEY: Self = Self("has an event without a key");
    const UNKNOWN_EVENT: Self = Self("has an event of an unknown type");
    const NO_RESPONSE: Self = Self("has an operation without a response");
    const TOO_DEEP: Self = Self("has too deeply nested transactions");
}

pub type Decoded<T> = Result<T, Malformed>;

/// A response whose header is not checked yet.
#[derive(Debug)]
pub struct Reply {
    pub header: Option<ResponseHeader>,
    pub body: ResponseBody,
}

pub fn range(message: &[u8]) -> Decoded<Reply> {
    reply(message, Message::range)
}

/// One chunk of the response to `RangeStream`.
pub fn range_chunk(message: &[u8]) -> Decoded<Reply> {
    range(first_field(message)?.unwrap_or_default())
}

pub fn put(message: &[u8]) -> Decoded<Reply> {
    reply(message, Message::put)
}

pub fn delete(message: &[u8]) -> Decoded<Reply> {
    reply(message, Message::delete)
}

pub fn txn(message: &[u8]) -> Decoded<Reply> {
    reply(message, |whole, txn| whole.txn(txn, NESTING_MAX))
}

pub fn watch(message: &[u8]) -> Decoded<WatchResponse> {
    let whole = Message(Blob::shareable(message));
    whole.watch(whole.0.as_bytes())
}

/// A key-value of a response that `etcd-client` has decoded.
pub fn key_value_of(PbKeyValue { key, create_revision, mod_revision, version, value, lease }: PbKeyValue) -> KeyValue {
    KeyValue { key: key.into(), value: value.into(), create_revision, mod_revision, version, lease }
}

/// The response to an operation is the same message, whether it was sent alone or in a transaction.
fn reply(message: &[u8], operation: impl FnOnce(&Message, &[u8]) -> Decoded<ResponseOp>) -> Decoded<Reply> {
    let whole = Message(Blob::shareable(message));
    let body = match operation(&whole, whole.0.as_bytes())? {
        ResponseOp::Range(range) => ResponseBody::Range(range),
        ResponseOp::Put { prev_kv } => ResponseBody::Put { prev_kv },
        ResponseOp::Delete { deleted, prev_kvs } => ResponseBody::Delete { deleted, prev_kvs },
        ResponseOp::Txn { succeeded, responses } => ResponseBody::Txn { succeeded, responses },
    };
    Ok(Reply { header: header(message)?, body })
}

/// The field with the number 1, which etcd writes first.
fn first_field(message: &[u8]) -> Decoded<Option<&[u8]>> {
    for field in fields(message) {
        match field? {
            (1, Bytes(first)) => return Ok(Some(first)),
            (1, _) => return Err(Malformed::UNDECODABLE),
            _ => {}
        }
    }
    Ok(None)
}

fn header(response: &[u8]) -> Decoded<Option<ResponseHeader>> {
    let Some(message) = first_field(response)? else { return Ok(None) };
    let mut header = PbResponseHeader::default();
    for field in fields(message) {
        match field? {
            (1, Number(id)) => header.cluster_id = id.cast_unsigned(),
            (2, Number(id)) => header.member_id = id.cast_unsigned(),
            (3, Number(revision)) => header.revision = revision,
            (4, Number(term)) => header.raft_term = term.cast_unsigned(),
            (1..=4, _) => return Err(Malformed::UNDECODABLE),
            _ => {}
        }
    }
    Ok(Some(ResponseHeader(header)))
}

/// A whole message. Each method decodes a part of its bytes.
struct Message(Blob);

impl Message {
    fn range(&self, part: &[u8]) -> Decoded<ResponseOp> {
        let mut range = RangeResponse::default();
        for field in fields(part) {
            match field? {
                (2, Bytes(kv)) => range.kvs.push(self.key_value(kv)?),
                (3, Number(more)) => range.more = more != 0,
                (4, Number(count)) => range.count = count,
                (2..=4, _) => return Err(Malformed::UNDECODABLE),
                _ => {}
            }
        }
        Ok(ResponseOp::Range(range))
    }

    fn put(&self, part: &[u8]) -> Decoded<ResponseOp> {
        let mut prev_kv = None;
        for field in fields(part) {
            match field? {
                (2, Bytes(kv)) => prev_kv = Some(Box::new(self.key_value(kv)?)),
                (2, _) => return Err(Malformed::UNDECODABLE),
                _ => {}
            }
        }
        Ok(ResponseOp::Put { prev_kv })
    }

    fn delete(&self, part: &[u8]) -> Decoded<ResponseOp> {
        let mut deleted = 0;
        let mut prev_kvs = Vec::new();
        for field in fields(part) {
            match field? {
                (2, Number(count)) => deleted = count,
                (3, Bytes(kv)) => prev_kvs.push(self.key_value(kv)?),
                (2..=3, _) => return Err(Malformed::UNDECODABLE),
                _ => {}
            }
        }
        Ok(ResponseOp::Delete { deleted, prev_kvs })
    }

    /// `levels` more transactions may be nested in it.
    fn txn(&self, part: &[u8], levels: u8) -> Decoded<ResponseOp> {
        let mut succeeded = false;
        let mut responses = Vec::new();
        for field in fields(part) {
            match field? {
                (2, Number(flag)) => succeeded = flag != 0,
                (3, Bytes(operation)) => responses.push(self.operation(operation, levels)?),
                (2..=3, _) => return Err(Malformed::UNDECODABLE),
                _ => {}
            }
        }
        Ok(ResponseOp::Txn { succeeded, responses })
    }

    fn operation(&self, part: &[u8], levels: u8) -> Decoded<TxnResponse> {
        for field in fields(part) {
            let (number, Bytes(response)) = field? else { continue };
            let body = match number {
                1 => self.range(response)?,
                2 => self.put(response)?,
                3 => self.delete(response)?,
                4 => self.txn(response, levels.checked_sub(1).ok_or(Malformed::TOO_DEEP)?)?,
                _ => continue,
            };
            // A sub-header carries a revision and nothing else; protobuf leaves out what is zero.
            return Ok(TxnResponse { revision: header(response)?.map_or(0, |header| header.revision()), body });
        }
        Err(Malformed::NO_RESPONSE)
    }

    fn watch(&self, part: &[u8]) -> Decoded<WatchResponse> {
        let mut response =
            WatchResponse { header: header(part)?, id: 0, is_confirmation: false, is_fragment: false, body: WatchBody::Progress };
        let mut is_cancelled = false;
        let mut compact_revision = 0;
        let mut reason = String::new();
        let mut events = Vec::new();
        for field in fields(part) {
            match field? {
                (2, Number(id)) => response.id = id,
                (3, Number(flag)) => response.is_confirmation = flag != 0,
                (4, Number(flag)) => is_cancelled = flag != 0,
                (5, Number(revision)) => compact_revision = revision,
                (6, Bytes(text)) => reason = String::from_utf8_lossy(text).into_owned(),
                (7, Number(flag)) => response.is_fragment = flag != 0,
                (11, Bytes(event)) => events.push(self.event(event)?),
                (2..=7 | 11, _) => return Err(Malformed::UNDECODABLE),
                _ => {}
            }
        }
        // A watch that starts below the compaction receives one response that is both "created" and "cancelled".
        if is_cancelled {
            response.body = WatchBody::Cancelled { compact_revision, reason };
        } else if response.is_confirmation {
            response.body = WatchBody::Created;
        } else if !events.is_empty() {
            response.body = WatchBody::Events(events);
        }
        Ok(response)
    }

    fn event(&self, part: &[u8]) -> Decoded<WatchEvent> {
        let mut deleted = false;
        let mut kv = None;
        let mut previous = None;
        for field in fields(part) {
            match field? {
                (1, Number(kind @ 0..=1)) => deleted = kind == 1,
                (1, Number(_)) => return Err(Malformed::UNKNOWN_EVENT),
                (2, Bytes(current)) => kv = Some(self.key_value(current)?),
                (3, Bytes(before)) => previous = Some(Box::new(self.key_value(before)?)),
                (1..=3, _) => return Err(Malformed::UNDECODABLE),
                _ => {}
            }
        }
        Ok(WatchEvent { deleted, kv: kv.ok_or(Malformed::NO_KEY)?, previous })
    }

    fn key_value(&self, part: &[u8]) -> Decoded<KeyValue> {
        let mut kv = KeyValue::default();
        for field in fields(part) {
            match field? {
                (1, Bytes(key)) => kv.key = self.0.share_part(key),
                (2, Number(revision)) => kv.create_revision = revision,
                (3, Number(revision)) => kv.mod_revision = revision,
                (4, Number(version)) => kv.version = version,
                (5, Bytes(value)) => kv.value = self.0.share_part(value),
                (6, Number(lease)) => kv.lease = lease,
                (1..=6, _) => return Err(Malformed::UNDECODABLE),
                _ => {}
            }
        }
        Ok(kv)
    }
}

#[cfg(test)]
mod tests {
    use etcd_client::proto::{
        PbDeleteResponse, PbEvent, PbPutResponse, PbRangeResponse, PbResponseOp, PbTxnOpResponse, PbTxnResponse, PbWatchResponse,
    };
    use prost::Message as _;

    use super::*;

    const HEADER: PbResponseHeader = PbResponseHeader { cluster_id: u64::MAX, member_id: 2, revision: 300, raft_term: 4 };

    fn generated(version: i64) -> PbKeyValue {
        PbKeyValue { key: b"key".into(), value: vec![b'v'; 200], create_revision: 128, mod_revision: 1 << 40, version, lease: -7 }
    }

    fn expected(version: i64) -> KeyValue {
        key_value_of(generated(version))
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
    fn a_transaction_is_read_as_prost_wrote_it() {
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
    fn a_truncated_message_is_malformed_whenever_prost_rejects_it() {
        let message = every_operation();
        for end in 0..message.len() {
            assert_eq!(txn(&message[..end]).is_ok(), PbTxnResponse::decode(&message[..end]).is_ok(), "{end} bytes");
        }
    }

    #[test]
    fn the_responses_of_a_watch_are_read_as_prost_wrote_them() {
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
        assert_eq!(range(&every_operation()).unwrap_err(), Malformed::UNDECODABLE);
    }

    #[test]
    fn nesting_is_bounded() {
        let nested = |levels| (0..levels).fold(txn_of([]), |inner, _| txn_of([PbTxnOpResponse::ResponseTxn(inner)])).encode_to_vec();
        assert!(txn(&nested(NESTING_MAX)).is_ok());
        assert_eq!(txn(&nested(NESTING_MAX + 1)).unwrap_err(), Malformed::TOO_DEEP);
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
