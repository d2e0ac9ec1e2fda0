//! The requests of a load on their way to etcd and back.
//!
//! Reads, writes and watches of keys bypass `etcd-client` and `tonic`, whose layers cost more CPU time than deciding a purchase does. This
//! package is optimised in every build. Its futures are boxed: those of an `async fn` would be compiled by the caller.

pub mod decode;
mod encode;
mod protobuf;
pub mod transport;
pub mod watch;

use std::pin::Pin;

use bytes::Bytes;
use ticketcd_history::request::{Delete, Put, Range, RangeResponse, ResponseBody, Txn};

use crate::decode::{Decoded, Reply};
use crate::transport::Transport;

type Pending<'call, T> = Pin<Box<dyn Future<Output = Result<T, etcd_client::Error>> + Send + 'call>>;

pub fn range<'call>(transport: &'call Transport, range: &Range) -> Pending<'call, Decoded<Reply>> {
    unary(transport, "/etcdserverpb.KV/Range", encode::message(range), decode::range)
}

pub fn put<'call>(transport: &'call Transport, put: &Put) -> Pending<'call, Decoded<Reply>> {
    unary(transport, "/etcdserverpb.KV/Put", encode::message(put), decode::put)
}

pub fn delete<'call>(transport: &'call Transport, delete: &Delete) -> Pending<'call, Decoded<Reply>> {
    unary(transport, "/etcdserverpb.KV/DeleteRange", encode::message(delete), decode::delete)
}

pub fn txn<'call>(transport: &'call Transport, txn: &Txn) -> Pending<'call, Decoded<Reply>> {
    unary(transport, "/etcdserverpb.KV/Txn", encode::message(txn), decode::txn)
}

fn unary<'call>(
    transport: &'call Transport,
    method: &'static str,
    request: Bytes,
    decode: fn(&[u8]) -> Decoded<Reply>,
) -> Pending<'call, Decoded<Reply>> {
    Box::pin(async move { Ok(decode(&transport.call(method, request).await?.take()?)) })
}

/// Reads a range in chunks, and merges them as etcd's own client does: only the last one has a header, `more` and `count`.
pub fn range_stream<'call>(transport: &'call Transport, range: &'call Range) -> Pending<'call, Decoded<Reply>> {
    Box::pin(async {
        let mut chunks = transport.call("/etcdserverpb.KV/RangeStream", encode::message(range)).await?;
        let mut header = None;
        let mut whole = RangeResponse::default();
        while !chunks.is_empty() {
            let chunk = decode::range_chunk(&chunks.take()?);
            let Ok(Reply { header: of_chunk, body: ResponseBody::Range(RangeResponse { kvs, more, count }) }) = chunk else {
                return Ok(chunk);
            };
            header = of_chunk.or(header);
            whole.kvs.extend(kvs);
            whole.more |= more;
            if count != 0 {
                whole.count = count;
            }
        }
        Ok(Ok(Reply { header, body: ResponseBody::Range(whole) }))
    })
}
