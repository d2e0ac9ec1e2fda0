//! The messages of a call, to and from its HTTP/2 stream.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, Waker, ready};

use bytes::Bytes;
use h2::{Reason, RecvStream, SendStream};
use http_body::{Body as _, Frame};
use tonic::Status;
use tonic::body::Body;

use super::keep_alive::Call;

/// Sends the messages of a request. Only one that has more to come, such as a watch, needs a task.
///
/// There is no backpressure: `h2` keeps what the server's window does not admit yet. Streams of requests to etcd are small.
pub(super) fn send(mut messages: Body, mut stream: SendStream<Bytes>) {
    if poll_send(&mut messages, &mut stream, &mut Context::from_waker(Waker::noop())).is_pending() {
        // An error reaches the caller with the response.
        tokio::spawn(poll_fn(move |context| poll_send(&mut messages, &mut stream, context)));
    }
}

/// Ready when the messages or the stream have ended.
fn poll_send(messages: &mut Body, stream: &mut SendStream<Bytes>, context: &mut Context<'_>) -> Poll<Result<(), h2::Error>> {
    // Held back until it is known whether it is the last: a unary request then has one DATA frame instead of two.
    let mut held = None;
    loop {
        let next = match Pin::new(&mut *messages).poll_frame(context) {
            Poll::Ready(None) => return Poll::Ready(stream.send_data(held.unwrap_or_default(), true)),
            // A gRPC request has no trailers.
            Poll::Ready(Some(Ok(frame))) => Some(frame.into_data().unwrap_or_default()),
            Poll::Ready(Some(Err(_))) => {
                stream.send_reset(Reason::CANCEL);
                return Poll::Ready(Ok(()));
            }
            Poll::Pending => None,
        };
        if let Some(data) = std::mem::replace(&mut held, next) {
            stream.send_data(data, false)?;
        }
        if held.is_none() {
            return stream.poll_reset(context).map_ok(drop);
        }
    }
}

/// The messages and trailers of a response.
pub(super) struct StreamedBody {
    stream: RecvStream,
    call: Call,
}

impl StreamedBody {
    pub(super) fn new(stream: RecvStream, call: Call) -> Self {
        Self { stream, call }
    }

    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Frame<Bytes>>, h2::Error>> {
        let Some(data) = ready!(self.stream.poll_data(context)).transpose()? else {
            return self.stream.poll_trailers(context).map_ok(|trailers| trailers.map(Frame::trailers));
        };
        self.stream.flow_control().release_capacity(data.len())?;
        Poll::Ready(Ok(Some(Frame::data(data))))
    }
}

impl http_body::Body for StreamedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        Poll::Ready(match ready!(self.poll_next(context)) {
            Ok(frame) => frame.map(Ok),
            // This is how a server stops the request after its response (RFC 9113, section 8.1).
            Err(error) if error.is_reset() && error.reason() == Some(Reason::NO_ERROR) => None,
            Err(error) => Some(Err(self.call.failure(error).into())),
        })
    }

    fn is_end_stream(&self) -> bool {
        self.stream.is_end_stream()
    }
}
