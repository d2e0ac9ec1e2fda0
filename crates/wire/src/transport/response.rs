//! A whole gRPC response: its status and its messages.

use std::future::poll_fn;
use std::pin::Pin;

use bytes::{Buf as _, Bytes, BytesMut};
use http::{HeaderMap, Response, StatusCode};
use http_body::Body as _;
use tonic::{Code, Status};

use super::body::ResponseBody;

/// Before each message: whether it is compressed, and its length.
pub(crate) const MESSAGE_PREFIX_BYTES: usize = 5;

/// A range, or a watch that catches up, can be far above gRPC's default of 4 MiB.
pub(crate) const RESPONSE_BYTES_MAX: usize = 512 << 20;

/// The messages of a successful call that are not decoded yet.
pub(crate) struct Messages(Bytes);

impl Messages {
    /// Reads a response to its end.
    pub(super) async fn receive(response: Response<ResponseBody>) -> Result<Self, Status> {
        let (head, mut body) = response.into_parts();
        // A response without a message may have its status in the headers.
        if let Some(status) = status_in(&head.headers) {
            return status.map(|()| Self(Bytes::new()));
        }
        if head.status != StatusCode::OK {
            return Err(Status::new(code_of(head.status), format!("HTTP status {}, without a gRPC status", head.status)));
        }
        let mut messages = Self(Bytes::new());
        while let Some(frame) = poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await.transpose()? {
            if let Some(status) = frame.trailers_ref().and_then(status_in) {
                return status.map(|()| messages);
            }
            messages = messages.extended(frame.into_data().unwrap_or_default());
            if messages.0.len().max(messages.announced_bytes()) > RESPONSE_BYTES_MAX {
                return Err(Status::out_of_range(format!("the response is too large: the limit is {} MiB", RESPONSE_BYTES_MAX >> 20)));
            }
        }
        Err(Status::internal("the response ended without a gRPC status"))
    }

    /// Most responses have one frame, which is not copied.
    fn extended(self, data: Bytes) -> Self {
        if self.is_empty() {
            return Self(data);
        }
        // From the third frame on the buffer is not shared, and grows in place.
        let mut received = BytesMut::from(self.0);
        received.extend_from_slice(&data);
        Self(received.freeze())
    }

    /// The length in the prefix of the next message; 0 until that is complete.
    fn announced_bytes(&self) -> usize {
        self.0.first_chunk::<MESSAGE_PREFIX_BYTES>().map_or(0, |&[_, length @ ..]| u32::from_be_bytes(length) as usize)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn decode_next<Message: prost::Message + Default>(&mut self) -> Result<Message, Status> {
        let length = match (self.0.try_get_u8(), self.0.try_get_u32()) {
            (Ok(0), Ok(length)) if length as usize <= self.0.len() => length as usize,
            (Ok(1..), _) => return Err(Status::internal("the response is compressed, although the request did not allow that")),
            _ => return Err(Status::internal("the response has no complete message")),
        };
        Message::decode(self.0.split_to(length)).map_err(|error| Status::internal(error.to_string()))
    }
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
