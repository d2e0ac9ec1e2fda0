//! A gRPC response: its messages and its status.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, Bytes, BytesMut};
use http::header::CONTENT_TYPE;
use http::{HeaderMap, Response, StatusCode};
use http_body::Body as _;
use tonic::{Code, Status};

use super::body::StreamedBody;

/// Before each message: whether it is compressed, and its length.
pub(crate) const MESSAGE_PREFIX_BYTES: usize = 5;

/// A range, or a watch that catches up, can be far above gRPC's default of 4 MiB.
const RESPONSE_BYTES_MAX: usize = 512 << 20;

const CONTENT_TYPE_LETTERS_MAX: usize = 60;
/// How much memory a message gets for the bytes that its prefix only announces.
const RESERVED_BYTES_MAX: usize = 4 << 20;

/// The messages of a call that have not been taken yet.
pub(crate) struct Messages {
    received: Bytes,
    /// None after the status OK.
    body: Option<StreamedBody>,
}

impl Messages {
    pub(super) fn from_response(response: Response<StreamedBody>) -> Result<Self, Status> {
        let (head, body) = response.into_parts();
        // A response without a message may have its status in the headers.
        if let Some(status) = status_in(&head.headers) {
            return status.map(|()| Self { received: Bytes::new(), body: None });
        }
        if head.status != StatusCode::OK {
            return Err(Status::new(code_of(head.status), format!("HTTP status {}, without a gRPC status", head.status)));
        }
        // The first bytes of a web page would be read as the length of a message.
        if let Some(other) = head.headers.get(CONTENT_TYPE).filter(|kind| !is_grpc(kind.as_bytes())) {
            let other: String = String::from_utf8_lossy(other.as_bytes()).chars().take(CONTENT_TYPE_LETTERS_MAX).collect();
            return Err(Status::unknown(format!("the response has the content type {other:?} instead of gRPC; is this endpoint etcd?")));
        }
        Ok(Self { received: Bytes::new(), body: Some(body) })
    }

    /// Reads the response to its end.
    pub(super) async fn receive_all(mut self) -> Result<Self, Status> {
        while poll_fn(|context| self.poll_frame(context)).await? {}
        Ok(self)
    }

    /// Reads no further than to the end of the next message. `None` after the last one.
    pub(crate) fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Bytes>, Status>> {
        while self.received.len() < MESSAGE_PREFIX_BYTES + self.announced_bytes() && ready!(self.poll_frame(context))? {}
        Poll::Ready(if self.is_empty() { Ok(None) } else { self.pop_message().map(Some) })
    }

    /// Receives a frame. Returns whether there was one with data.
    fn poll_frame(&mut self, context: &mut Context<'_>) -> Poll<Result<bool, Status>> {
        let Some(body) = &mut self.body else { return Poll::Ready(Ok(false)) };
        let Some(frame) = ready!(Pin::new(body).poll_frame(context)).transpose()? else {
            return Poll::Ready(Err(Status::internal("the response ended without a gRPC status")));
        };
        if let Some(status) = frame.trailers_ref().and_then(status_in) {
            self.body = None;
            return Poll::Ready(status.map(|()| false));
        }
        self.extend(frame.into_data().unwrap_or_default());
        if self.received.len().max(self.announced_bytes()) > RESPONSE_BYTES_MAX {
            let limit = RESPONSE_BYTES_MAX >> 20;
            return Poll::Ready(Err(Status::out_of_range(format!("the response is too large: the limit is {limit} MiB"))));
        }
        Poll::Ready(Ok(true))
    }

    /// Most messages have one frame, which is not copied.
    fn extend(&mut self, data: Bytes) {
        if self.is_empty() {
            self.received = data;
            return;
        }
        // From the third frame on the buffer is not shared, and grows in place.
        let missing = (MESSAGE_PREFIX_BYTES + self.announced_bytes()).saturating_sub(self.received.len());
        let mut received = BytesMut::from(std::mem::take(&mut self.received));
        received.reserve(missing.min(RESERVED_BYTES_MAX));
        received.extend_from_slice(&data);
        self.received = received.freeze();
    }

    /// The length in the prefix of the next message; 0 until that is complete.
    fn announced_bytes(&self) -> usize {
        self.received.first_chunk::<MESSAGE_PREFIX_BYTES>().map_or(0, |&[_, length @ ..]| u32::from_be_bytes(length) as usize)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.received.is_empty()
    }

    /// Removes the first of the messages that were received, and returns it without its prefix.
    pub(crate) fn pop_message(&mut self) -> Result<Bytes, Status> {
        match (self.received.try_get_u8(), self.received.try_get_u32()) {
            (Ok(0), Ok(length)) if length as usize <= self.received.len() => Ok(self.received.split_to(length as usize)),
            (Ok(1..), _) => Err(Status::internal("the response is compressed, although the request did not allow that")),
            _ => Err(Status::internal("the response has no complete message")),
        }
    }
}

/// `application/grpc`, alone or followed by a format or a parameter.
fn is_grpc(content_type: &[u8]) -> bool {
    const GRPC: &[u8] = b"application/grpc";
    let Some((start, rest)) = content_type.split_at_checked(GRPC.len()) else { return false };
    start.eq_ignore_ascii_case(GRPC) && matches!(rest.first(), None | Some(b'+' | b';'))
}

fn status_in(headers: &HeaderMap) -> Option<Result<(), Status>> {
    if headers.get(Status::GRPC_STATUS)? == "0" { Some(Ok(())) } else { Status::from_header_map(headers).map(Err) }
}

/// What gRPC makes of the error of an HTTP proxy (`http-grpc-status-mapping.md` in its repository).
fn code_of(status: StatusCode) -> Code {
    match status.as_u16() {
        400 => Code::Internal,
        401 => Code::Unauthenticated,
        403 => Code::PermissionDenied,
        404 => Code::Unimplemented,
        429 | 502..=504 => Code::Unavailable,
        _ => Code::Unknown,
    }
}
