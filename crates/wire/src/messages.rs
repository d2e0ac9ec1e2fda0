//! Requests and answers as the record knows them, to and from the ones of `etcd-client`.
//!
//! Answers are read from the messages themselves: the methods of `etcd-client` for them copy everything once more, and panic when a
//! field is missing that etcd always sets.

use etcd_client::proto::{PbEvent, PbKeyValue, PbPutResponse, PbRangeResponse, PbResponseOp, PbTxnOpResponse, PbTxnResponse};
use etcd_client::{Compare, CompareOp, DeleteOptions, EventType, GetOptions, PutOptions, WatchResponse};
use ticketcd_history::call::CallOutcome;
use ticketcd_history::request::{
    AnswerBody, Delete, Guard, GuardTarget, KeyValue, Put, Range, RangeAnswer, Relation, RevisionFilter, SortOrder, SortTarget, Txn,
    TxnAnswer, TxnAnswerBody, TxnOp,
};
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

pub(super) fn get_options(range: &Range) -> GetOptions {
    let RevisionFilter { min_mod, max_mod, min_create, max_create } = range.revision_filter();
    GetOptions::new()
        .with_range(range.range_end.as_bytes())
        .with_revision(range.revision)
        .with_limit(range.limit)
        .with_if(range.serializable, GetOptions::with_serializable)
        .with_if(range.keys_only, GetOptions::with_keys_only)
        .with_if(range.count_only, GetOptions::with_count_only)
        .with_sort(sort_target(range.sort.target), sort_order(range.sort.order))
        .with_min_mod_revision(min_mod)
        .with_max_mod_revision(max_mod)
        .with_min_create_revision(min_create)
        .with_max_create_revision(max_create)
}

fn sort_target(target: SortTarget) -> etcd_client::SortTarget {
    match target {
        SortTarget::Key => etcd_client::SortTarget::Key,
        SortTarget::Version => etcd_client::SortTarget::Version,
        SortTarget::CreateRevision => etcd_client::SortTarget::Create,
        SortTarget::ModRevision => etcd_client::SortTarget::Mod,
        SortTarget::Value => etcd_client::SortTarget::Value,
    }
}

fn sort_order(order: SortOrder) -> etcd_client::SortOrder {
    match order {
        SortOrder::None => etcd_client::SortOrder::None,
        SortOrder::Ascend => etcd_client::SortOrder::Ascend,
        SortOrder::Descend => etcd_client::SortOrder::Descend,
    }
}

pub(super) fn put_options(put: &Put) -> PutOptions {
    PutOptions::new()
        .with_lease(put.lease)
        .with_if(put.prev_kv, PutOptions::with_prev_key)
        .with_if(put.ignore_value, PutOptions::with_ignore_value)
        .with_if(put.ignore_lease, PutOptions::with_ignore_lease)
}

pub fn delete_options(delete: &Delete) -> DeleteOptions {
    DeleteOptions::new().with_range(delete.range_end.as_bytes()).with_if(delete.prev_kv, DeleteOptions::with_prev_key)
}

pub(super) fn txn(txn: &Txn) -> etcd_client::Txn {
    let guards: Vec<_> = txn.guards.iter().map(compare).collect();
    let success: Vec<_> = txn.success.iter().map(operation).collect();
    let failure: Vec<_> = txn.failure.iter().map(operation).collect();
    etcd_client::Txn::new().when(guards).and_then(success).or_else(failure)
}

fn operation(operation: &TxnOp) -> etcd_client::TxnOp {
    match operation {
        TxnOp::Range(range) => etcd_client::TxnOp::get(range.key.as_bytes(), Some(get_options(range))),
        TxnOp::Put(put) => etcd_client::TxnOp::put(put.key.as_bytes(), put.value.as_bytes(), Some(put_options(put))),
        TxnOp::Delete(delete) => etcd_client::TxnOp::delete(delete.key.as_bytes(), Some(delete_options(delete))),
        TxnOp::Txn(nested) => etcd_client::TxnOp::txn(txn(nested)),
    }
}

fn compare(guard: &Guard) -> Compare {
    let key = guard.key.as_bytes();
    let relation = match guard.relation {
        Relation::Equal => CompareOp::Equal,
        Relation::NotEqual => CompareOp::NotEqual,
        Relation::Greater => CompareOp::Greater,
        Relation::Less => CompareOp::Less,
    };
    let compare = match &guard.target {
        GuardTarget::Version(version) => Compare::version(key, relation, *version),
        GuardTarget::CreateRevision(revision) => Compare::create_revision(key, relation, *revision),
        GuardTarget::ModRevision(revision) => Compare::mod_revision(key, relation, *revision),
        GuardTarget::Value(value) => Compare::value(key, relation, value.as_bytes()),
        GuardTarget::Lease(lease) => Compare::lease(key, relation, *lease),
    };
    compare.with_range(guard.range_end.as_bytes())
}

pub fn range_answer(response: &PbRangeResponse) -> RangeAnswer {
    RangeAnswer { kvs: key_values(&response.kvs), more: response.more, count: response.count }
}

pub fn txn_answer(response: &PbTxnResponse) -> Result<AnswerBody, Malformed> {
    Ok(AnswerBody::Txn { succeeded: response.succeeded, responses: operation_answers(response)? })
}

fn operation_answers(response: &PbTxnResponse) -> Result<Vec<TxnAnswer>, Malformed> {
    response.responses.iter().map(operation_answer).collect()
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
    KeyValue {
        key: kv.key.as_slice().into(),
        value: kv.value.as_slice().into(),
        create_revision: kv.create_revision,
        mod_revision: kv.mod_revision,
        version: kv.version,
        lease: kv.lease,
    }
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
        WatchBody::Events(response.0.events.iter().map(event).collect::<Result<_, _>>()?)
    })
}

fn event(event: &PbEvent) -> Result<WatchEvent, Malformed> {
    let kv = key_value(event.kv.as_ref().ok_or(Malformed::NO_KEY)?);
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
        let received = |r#type, kv| event(&PbEvent { r#type, kv, prev_kv: None });
        assert!(received(1, Some(PbKeyValue::default())).is_ok_and(|event| event.deleted));
        assert_eq!(received(2, Some(PbKeyValue::default())), Err(Malformed::UNKNOWN_EVENT));
        assert_eq!(received(0, None), Err(Malformed::NO_KEY));
    }
}
