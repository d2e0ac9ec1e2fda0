//! Roughly how much memory the keys and values of an event take.

use crate::call::{CallOutcome, Return};
use crate::event::Event;
use crate::request::{KeyValue, Put, Request, ResponseBody, ResponseOp, Txn, TxnOp, TxnResponse};
use crate::watch::{WatchBatch, WatchBody};

impl Event {
    /// The bytes of the keys and values that it writes, returns or delivers.
    pub fn payload_bytes(&self) -> usize {
        match self {
            Self::Invoke(invoke) => invoke.request.payload_bytes(),
            Self::Return(Return { outcome: CallOutcome::Ok(response), .. }) => match &response.body {
                ResponseBody::Range(range) => of_keys(&range.kvs),
                ResponseBody::Put { prev_kv } => of_keys(prev_kv.as_deref()),
                ResponseBody::Delete { prev_kvs, .. } => of_keys(prev_kvs),
                ResponseBody::Txn { responses, .. } => responses.iter().map(of_response).sum(),
                _ => 0,
            },
            Self::WatchBatch(WatchBatch { body: WatchBody::Events(events), .. }) => {
                events.iter().map(|event| of_keys([&event.kv]) + of_keys(event.previous.as_deref())).sum()
            }
            Self::AuditPage(page) => of_keys(&page.kvs),
            _ => 0,
        }
    }
}

impl Request {
    /// The bytes of the keys and values that it may write.
    pub fn payload_bytes(&self) -> usize {
        match self {
            Self::Put(put) => of_put(put),
            Self::Txn(txn) => of_txn(txn),
            _ => 0,
        }
    }
}

fn of_keys<'event>(kvs: impl IntoIterator<Item = &'event KeyValue>) -> usize {
    kvs.into_iter().map(|kv| size_of::<KeyValue>() + kv.key.len() + kv.value.len()).sum()
}

fn of_put(put: &Put) -> usize {
    size_of::<Put>() + put.key.len() + put.value.len()
}

fn of_txn(txn: &Txn) -> usize {
    let of_operation = |operation: &TxnOp| match operation {
        TxnOp::Put(put) => of_put(put),
        TxnOp::Txn(nested) => of_txn(nested),
        TxnOp::Range(_) | TxnOp::Delete(_) => 0,
    };
    txn.success.iter().chain(&txn.failure).map(of_operation).sum()
}

fn of_response(response: &TxnResponse) -> usize {
    match &response.body {
        ResponseOp::Range(range) => of_keys(&range.kvs),
        ResponseOp::Put { prev_kv } => of_keys(prev_kv.as_deref()),
        ResponseOp::Delete { prev_kvs, .. } => of_keys(prev_kvs),
        ResponseOp::Txn { responses, .. } => responses.iter().map(of_response).sum(),
    }
}
