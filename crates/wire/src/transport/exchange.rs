//! Long-lived streams on which every request gets exactly one response, as lease keep-alives do.
//!
//! A stream carries one request at a time, and is used again only after the response has arrived. A caller that gives up drops its stream,
//! which cancels it, so a late response can never be taken for the response to another request. Sending several requests at once would gain
//! nothing, because etcd handles the requests of one stream in turn.

use std::future::poll_fn;
use std::task::{Context, Waker};

use bytes::Bytes;
use h2::SendStream;
use http::HeaderValue;
use tonic::Status;

use super::{Messages, Transport};

/// The most unused streams that a connection keeps open. They count against the server's `--max-concurrent-streams`.
const IDLE_STREAMS_MAX: usize = 64;

pub(super) struct IdleStream {
    method: &'static str,
    /// etcd checks every request against the token that its stream was opened with.
    token: Option<HeaderValue>,
    requests: SendStream<Bytes>,
    responses: Messages,
}

impl Transport {
    /// Sends one message on an idle stream of this method, or on a new stream if there is none, and waits for one message in response.
    pub(crate) async fn exchange(&self, method: &'static str, message: Bytes) -> Result<Bytes, Status> {
        let token = self.token.lock().clone();
        let mut stream = match self.take_idle_stream(method, token.as_ref()) {
            Some(mut stream) => {
                // An error in sending reaches the caller with the response.
                let _ = stream.requests.send_data(message, false);
                stream
            }
            None => {
                let (requests, responses) = self.stream(method, message).await?;
                IdleStream { method, token, requests, responses }
            }
        };
        let response = poll_fn(|context| stream.responses.poll_next(context)).await?;
        let response = response.ok_or_else(|| Status::unavailable("the stream ended without a response"))?;
        let mut idle = self.idle_streams.lock();
        if idle.len() < IDLE_STREAMS_MAX {
            idle.push(stream);
        }
        Ok(response)
    }

    /// Returns a stream that can take a request. On the way it drops streams that have ended, have received something that nobody asked
    /// for, or have an old token.
    fn take_idle_stream(&self, method: &'static str, token: Option<&HeaderValue>) -> Option<IdleStream> {
        loop {
            let mut stream = self.idle_streams.lock().pop()?;
            let is_quiet = stream.responses.poll_next(&mut Context::from_waker(Waker::noop())).is_pending() && stream.responses.is_empty();
            if is_quiet && stream.method == method && stream.token.as_ref() == token {
                return Some(stream);
            }
        }
    }
}
