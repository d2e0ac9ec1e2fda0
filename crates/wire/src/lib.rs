//! etcd's messages, their conversion to and from the history's types, and the gRPC transport that carries them.
//!
//! The requests of a load bypass `etcd-client` and `tonic`, whose layers cost more CPU time than deciding a purchase does. This package is
//! optimised in every build. Its futures are boxed, because an `async fn` would be compiled in the caller's package.

pub mod http1;
pub mod pb;
pub mod reflection;
pub mod request;
pub mod response;
pub mod transport;
pub mod watch;

use std::pin::Pin;

use pb::Method;
use response::{Decoded, Reply};
use ticketcd_history::api_error::ApiError;
use ticketcd_history::request::{Range, RangeResponse, Request, ResponseBody};
use tonic::Status;
use transport::Transport;

/// How many transactions a response may nest. The history cannot store deeper ones.
const NESTING_MAX: u32 = 48;

type Pending<'call, T> = Pin<Box<dyn Future<Output = Result<T, etcd_client::Error>> + Send + 'call>>;

/// Sends a request of the KV, lease, lock or election service. Returns `None` for other services.
///
/// The outer result holds errors of the transport and of etcd. The inner result says whether the response was malformed.
pub fn call<'call>(transport: &'call Transport, request: &'call Request) -> Option<Pending<'call, Decoded<Reply>>> {
    let (method, message) = request::encode(request)?;
    Some(Box::pin(async move {
        if method == Method::LeaseKeepAlive {
            return match response::decode(request, transport.exchange(method.schema().path, message).await?, NESTING_MAX) {
                // etcd reports a missing lease with a TTL of 0 instead of an error, so that the stream stays open for other leases.
                Ok(Reply { body: ResponseBody::Lease { id, ttl: ..=0 }, .. }) if *request == (Request::LeaseKeepAlive { id }) => {
                    Err(Status::not_found(ApiError::LEASE_GONE).into())
                }
                reply => Ok(reply),
            };
        }
        let mut messages = transport.call(method.schema().path, message).await?;
        if method != Method::RangeStream {
            return Ok(response::decode(request, messages.pop_message()?, NESTING_MAX));
        }
        let mut whole = Reply { header: None, body: ResponseBody::Range(RangeResponse::default()) };
        while !messages.is_empty() {
            match response::decode(request, messages.pop_message()?, NESTING_MAX) {
                Ok(chunk) => whole.append_chunk(chunk),
                malformed => return Ok(malformed),
            }
        }
        Ok(Ok(whole))
    }))
}

/// Reads a range in a single response.
pub fn range<'call>(transport: &'call Transport, range: &Range) -> Pending<'call, Decoded<Reply>> {
    let request = Request::Range(Range { stream: false, ..range.clone() });
    Box::pin(async move { call(transport, &request).expect("`call` sends every range").await })
}

/// Reads the revision of a member's auth store. `etcd-client` has no call for that.
pub fn auth_revision(transport: &Transport) -> Pending<'_, Decoded<u64>> {
    Box::pin(async move {
        let mut messages = transport.call("/etcdserverpb.Auth/AuthStatus", request::grpc_message(&())).await?;
        Ok(response::auth_revision(messages.pop_message()?))
    })
}
