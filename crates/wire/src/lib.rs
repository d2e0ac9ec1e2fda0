//! The requests of a load on their way to etcd and back.
//!
//! `etcd-client`, `tonic` and `prost` are generic, so their code is compiled where it is used. This package uses them for what a load sends
//! and receives all the time, and is optimised in every build. Its futures are boxed: those of an `async fn` would be compiled by the caller.

pub mod messages;
pub mod transport;

use std::pin::Pin;

use etcd_client::{Client, KvClient, ResponseHeader, WatchOptions, WatchStream};
use ticketcd_history::request::{AnswerBody, Put, Range, RangeAnswer, Txn};

use crate::messages::Malformed;

/// The largest answer that is read, bytes. A range or a watch that catches up can be far above tonic's 4 MiB.
const MESSAGE_BYTES_MAX: usize = 512 << 20;

type Pending<'call, T> = Pin<Box<dyn Future<Output = Result<T, etcd_client::Error>> + Send + 'call>>;

/// A response whose header is not checked yet.
pub struct Reply {
    pub header: Option<ResponseHeader>,
    pub body: Result<AnswerBody, Malformed>,
}

/// The service of keys, with room for large answers.
pub fn kv(client: &Client) -> KvClient {
    client.kv_client().max_decoding_message_size(MESSAGE_BYTES_MAX)
}

pub fn range<'call>(client: &'call Client, range: &'call Range) -> Pending<'call, Reply> {
    Box::pin(async {
        let mut response = kv(client).get(range.key.as_bytes(), Some(messages::get_options(range))).await?;
        Ok(Reply { header: response.take_header(), body: Ok(AnswerBody::Range(messages::range_answer(&response.0))) })
    })
}

/// Reads a range in chunks, and merges them as etcd's own client does: only the last one has a header, `more` and `count`.
pub fn range_stream<'call>(client: &'call Client, range: &'call Range) -> Pending<'call, Reply> {
    Box::pin(async {
        let mut chunks = kv(client).get_stream(range.key.as_bytes(), Some(messages::get_options(range))).await?;
        let mut header = None;
        let mut whole = RangeAnswer::default();
        while let Some(mut chunk) = chunks.message().await? {
            header = chunk.take_header().or(header);
            let RangeAnswer { kvs, more, count } = messages::range_answer(&chunk.0);
            whole.kvs.extend(kvs);
            whole.more |= more;
            if count != 0 {
                whole.count = count;
            }
        }
        Ok(Reply { header, body: Ok(AnswerBody::Range(whole)) })
    })
}

pub fn put<'call>(client: &'call Client, put: &'call Put) -> Pending<'call, Reply> {
    Box::pin(async {
        let mut response = kv(client).put(put.key.as_bytes(), put.value.as_bytes(), Some(messages::put_options(put))).await?;
        Ok(Reply { header: response.take_header(), body: Ok(AnswerBody::Put { prev_kv: messages::previous(&response.0) }) })
    })
}

pub fn txn<'call>(client: &'call Client, txn: &'call Txn) -> Pending<'call, Reply> {
    Box::pin(async {
        let mut response = kv(client).txn(messages::txn(txn)).await?;
        Ok(Reply { header: response.take_header(), body: messages::txn_answer(&response.0) })
    })
}

/// Opens a stream with its first watch.
pub fn watch<'call>(client: &Client, key: &'call [u8], options: WatchOptions) -> Pending<'call, WatchStream> {
    let mut watches = client.watch_client().max_decoding_message_size(MESSAGE_BYTES_MAX);
    Box::pin(async move { watches.watch(key, Some(options)).await })
}
