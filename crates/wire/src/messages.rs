//! The responses of etcd as the history has them.
//!
//! They are read from the messages themselves: the methods of `etcd-client` for them copy everything once more, and panic when a
//! field is missing that etcd always sets.

use etcd_client::proto::{PbEvent, PbKeyValue, PbPutResponse, PbRangeResponse, PbResponseOp, PbTxnOpResponse, PbTxnResponse};
use etcd_client::{EventType, WatchResponse};
use ticketcd_history::Blob;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::request::{AnswerBody, KeyValue, RangeAnswer, TxnAnswer, TxnAnswerBody};
use ticketcd_history::watch::{WatchBody, WatchEvent};

/// An answer of etcd that the protocol does not allow: it has no header, or does not fit the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the response {0}")]
pub struct Malformed(&'static str);

impl Malformed {
    /// In place of a gRPC code.
    pub const CODE: &str = CallOutcome::MALFORMED;
    pub const NO_HEADER: Self = Self("has no header");
    pub const OTHER_CLUSTER: Self = Self("is of another cluster");
    const NO_KEY: Self = Self("has an event without a key");
    const UNKNOWN_EVENT: Self = Self("has an event of an unknown type");
    const NO_RESPONSE: Self = Self("has an operation without a response");
}

/// The options of `etcd-client` have a method without an argument for each flag.
pub trait WithIf: Sized {
    fn with_if(self, is_set: bool, with_flag: fn(Self) -> Self) -> Self {
        if is_set { with_flag(self) } else { self }
    }
}

impl<Options> WithIf for Options {}

pub fn range_answer(response: &PbRangeResponse) -> RangeAnswer {
    RangeAnswer { kvs: key_values(&response.kvs), more: response.more, count: response.count }
}

pub fn txn_answer(response: &PbTxnResponse) -> Result<AnswerBody, Malformed> {
    Ok(AnswerBody::Txn { succeeded: response.succeeded, responses: operation_answers(response)? })
}

fn operation_answers(response: &PbTxnResponse) -> Result<Vec<TxnAnswer>, Malformed> {
    convert_all(&response.responses, operation_answer)
}

/// Collecting results would not allocate for their number, but grow the vector step by step.
fn convert_all<From, To>(all: &[From], mut convert: impl FnMut(&From) -> Result<To, Malformed>) -> Result<Vec<To>, Malformed> {
    let mut converted = Vec::with_capacity(all.len());
    for one in all {
        converted.push(convert(one)?);
    }
    Ok(converted)
}

fn operation_answer(response: &PbResponseOp) -> Result<TxnAnswer, Malformed> {
    let (header, body) = match response.response.as_ref().ok_or(Malformed::NO_RESPONSE)? {
        PbTxnOpResponse::ResponseRange(range) => (&range.header, TxnAnswerBody::Range(range_answer(range))),
        PbTxnOpResponse::ResponsePut(put) => (&put.header, TxnAnswerBody::Put { prev_kv: previous(put) }),
        PbTxnOpResponse::ResponseDeleteRange(delete) => {
            (&delete.header, TxnAnswerBody::Delete { deleted: delete.deleted, prev_kvs: key_values(&delete.prev_kvs) })
        }
        PbTxnOpResponse::ResponseTxn(txn) => {
            (&txn.header, TxnAnswerBody::Txn { succeeded: txn.succeeded, responses: operation_answers(txn)? })
        }
    };
    // A sub-header carries a revision and nothing else; protobuf leaves out what is zero.
    Ok(TxnAnswer { revision: header.as_ref().map_or(0, |header| header.revision), body })
}

pub fn previous(response: &PbPutResponse) -> Option<Box<KeyValue>> {
    response.prev_kv.as_ref().map(|kv| Box::new(key_value(kv)))
}

pub fn key_values(kvs: &[PbKeyValue]) -> Vec<KeyValue> {
    kvs.iter().map(key_value).collect()
}

fn key_value(kv: &PbKeyValue) -> KeyValue {
    key_value_with(kv, kv.key.as_slice().into(), kv.value.as_slice().into())
}

fn key_value_with(kv: &PbKeyValue, key: Blob, value: Blob) -> KeyValue {
    KeyValue { key, value, create_revision: kv.create_revision, mod_revision: kv.mod_revision, version: kv.version, lease: kv.lease }
}

pub fn watch_body(response: &WatchResponse) -> Result<WatchBody, Malformed> {
    // A watch that starts below the compaction receives one response that is both "created" and "cancelled".
    Ok(if response.canceled() {
        WatchBody::Cancelled { compact_revision: response.compact_revision(), reason: response.cancel_reason().to_owned() }
    } else if response.created() {
        WatchBody::Created
    } else if response.events().is_empty() {
        WatchBody::Progress
    } else {
        WatchBody::Events(events(&response.0.events)?)
    })
}

fn events(events: &[PbEvent]) -> Result<Vec<WatchEvent>, Malformed> {
    let mut blobs = Blob::packed(events.iter().flat_map(|event| &event.kv).flat_map(|kv| [&kv.key[..], &kv.value[..]]));
    convert_all(events, |one| event(one, &mut blobs))
}

/// `blobs` go on with its key and its value.
fn event(event: &PbEvent, blobs: &mut impl Iterator<Item = Blob>) -> Result<WatchEvent, Malformed> {
    let (Some(kv), Some(key), Some(value)) = (&event.kv, blobs.next(), blobs.next()) else { return Err(Malformed::NO_KEY) };
    let kv = key_value_with(kv, key, value);
    let previous = event.prev_kv.as_ref().map(|kv| Box::new(key_value(kv)));
    let deleted = EventType::try_from(event.r#type).map_err(|_| Malformed::UNKNOWN_EVENT)? == EventType::Delete;
    Ok(WatchEvent { deleted, kv, previous })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_operation_without_a_response_is_malformed() {
        let txn = PbTxnResponse { responses: vec![PbResponseOp { response: None }], ..PbTxnResponse::default() };
        assert_eq!(txn_answer(&txn), Err(Malformed::NO_RESPONSE));
        let nested = PbResponseOp { response: Some(PbTxnOpResponse::ResponseTxn(txn)) };
        let txn = PbTxnResponse { responses: vec![nested], ..PbTxnResponse::default() };
        assert_eq!(txn_answer(&txn), Err(Malformed::NO_RESPONSE));
    }

    #[test]
    fn an_event_of_an_unknown_type_or_without_a_key_is_malformed() {
        let received = |r#type, kv| events(&[PbEvent { r#type, kv, prev_kv: None }]);
        assert!(received(1, Some(PbKeyValue::default())).is_ok_and(|events| events[0].deleted));
        assert_eq!(received(2, Some(PbKeyValue::default())), Err(Malformed::UNKNOWN_EVENT));
        assert_eq!(received(0, None), Err(Malformed::NO_KEY));
    }
}
