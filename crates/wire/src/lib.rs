//! The requests of a load on their way to etcd and back.
//!
//! Reads and writes of keys bypass `etcd-client` and `tonic`, whose layers cost more CPU time than deciding a purchase does. This package is
//! optimised in every build. Its futures are boxed: those of an `async fn` would be compiled by the caller.

mod encode;
pub mod messages;
pub mod transport;

use std::pin::Pin;

use etcd_client::proto::{PbDeleteResponse, PbPutResponse, PbRangeResponse, PbRangeStreamResponse, PbResponseHeader, PbTxnResponse};
use etcd_client::{Client, ResponseHeader, WatchOptions, WatchStream};
use ticketcd_history::request::{AnswerBody, Delete, Put, Range, RangeAnswer, Txn};

use crate::messages::Malformed;
use crate::transport::{RESPONSE_BYTES_MAX, Transport};

type Pending<'call, T> = Pin<Box<dyn Future<Output = Result<T, etcd_client::Error>> + Send + 'call>>;

/// A response whose header is not checked yet.
pub struct Reply {
    pub header: Option<ResponseHeader>,
    pub body: Result<AnswerBody, Malformed>,
}

impl Reply {
    fn new(header: Option<PbResponseHeader>, body: AnswerBody) -> Self {
        Self { header: header.map(ResponseHeader), body: Ok(body) }
    }
}

pub fn range<'call>(transport: &'call Transport, range: &'call Range) -> Pending<'call, Reply> {
    Box::pin(async {
        let response: PbRangeResponse = transport.call("/etcdserverpb.KV/Range", encode::message(range)).await?.decode_next()?;
        Ok(Reply::new(response.header, AnswerBody::Range(messages::range_answer(&response))))
    })
}

/// Reads a range in chunks, and merges them as etcd's own client does: only the last one has a header, `more` and `count`.
pub fn range_stream<'call>(transport: &'call Transport, range: &'call Range) -> Pending<'call, Reply> {
    Box::pin(async {
        let mut chunks = transport.call("/etcdserverpb.KV/RangeStream", encode::message(range)).await?;
        let mut header = None;
        let mut whole = RangeAnswer::default();
        while !chunks.is_empty() {
            let chunk = chunks.decode_next::<PbRangeStreamResponse>()?.range_response.unwrap_or_default();
            header = chunk.header.or(header);
            let RangeAnswer { kvs, more, count } = messages::range_answer(&chunk);
            whole.kvs.extend(kvs);
            whole.more |= more;
            if count != 0 {
                whole.count = count;
            }
        }
        Ok(Reply::new(header, AnswerBody::Range(whole)))
    })
}

pub fn put<'call>(transport: &'call Transport, put: &'call Put) -> Pending<'call, Reply> {
    Box::pin(async {
        let response: PbPutResponse = transport.call("/etcdserverpb.KV/Put", encode::message(put)).await?.decode_next()?;
        Ok(Reply::new(response.header, AnswerBody::Put { prev_kv: messages::previous(&response) }))
    })
}

pub fn delete<'call>(transport: &'call Transport, delete: &'call Delete) -> Pending<'call, Reply> {
    Box::pin(async {
        let response: PbDeleteResponse = transport.call("/etcdserverpb.KV/DeleteRange", encode::message(delete)).await?.decode_next()?;
        Ok(Reply::new(
            response.header,
            AnswerBody::Delete { deleted: response.deleted, prev_kvs: messages::key_values(&response.prev_kvs) },
        ))
    })
}

pub fn txn<'call>(transport: &'call Transport, txn: &'call Txn) -> Pending<'call, Reply> {
    Box::pin(async {
        let response: PbTxnResponse = transport.call("/etcdserverpb.KV/Txn", encode::message(txn)).await?.decode_next()?;
        Ok(Reply { header: response.header.map(ResponseHeader), body: messages::txn_answer(&response) })
    })
}

/// Opens a stream with its first watch.
pub fn watch<'call>(client: &Client, key: &'call [u8], options: WatchOptions) -> Pending<'call, WatchStream> {
    let mut watches = client.watch_client().max_decoding_message_size(RESPONSE_BYTES_MAX);
    Box::pin(async move { watches.watch(key, Some(options)).await })
}
