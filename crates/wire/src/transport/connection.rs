//! One HTTP/2 connection, and the two tasks that serve it: one reads and runs the protocol, one writes.

use std::future::{pending, ready};
use std::io;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use h2::SendStream;
use h2::client::{Builder, SendRequest};
use http::{Request, Response};
use tokio::io::{AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, DuplexStream};
use tokio_util::io::InspectReader;
use tokio_util::task::AbortOnDropHandle;

use super::body::StreamedBody;
use super::keep_alive::{Activity, KeepAlive};
use super::{Stream, TransportError};

/// HTTP/2 flow control: what may be on its way, bytes. The default of 64 KiB makes large ranges wait for round trips.
pub const STREAM_WINDOW_BYTES: u32 = 8 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 32 << 20;

/// Streams that are opened before the server has stated its limit: the least that RFC 9113 recommends to allow (section 6.5.2).
const EARLY_STREAMS_MAX: usize = 100;
const HEADER_LIST_BYTES_MAX: u32 = 16 << 10;

/// `h2` counts the late response to a cancelled call as an error of the server, and by default closes a connection after 1,024 of them. An
/// overloaded member causes that many timeouts within a second, and all other calls would fail with them.
const LATE_RESPONSES_MAX: usize = 1 << 20;

/// The most that is written at once.
const WRITE_BYTES_MAX: usize = 64 << 10;

/// What may wait for the socket. `h2` stops reading while it cannot queue the response to a ping, and etcd stops reading while its responses
/// are not read: with less room than etcd's flow-control window of up to 16 MiB, thousands of calls can deadlock a connection.
const UNWRITTEN_BYTES_MAX: usize = 32 << 20;

/// Clones share the connection. It is closed when the last one is dropped, and its last call has ended.
#[derive(Clone)]
pub(super) struct Connection {
    requests: SendRequest<Bytes>,
    activity: Arc<Activity>,
}

impl Connection {
    pub(super) async fn open(stream: Box<dyn Stream>, keep_alive: Option<KeepAlive>, stream_window: u32) -> Result<Self, TransportError> {
        let activity = Arc::new(Activity::new());
        let (incoming, outgoing) = tokio::io::split(stream);
        let reading = Arc::clone(&activity);
        let incoming = InspectReader::new(incoming, move |_| reading.note_read());
        let (frames, unwritten) = tokio::io::duplex(UNWRITTEN_BYTES_MAX);
        let writer = AbortOnDropHandle::new(tokio::spawn(write_coalesced(unwritten, outgoing)));
        let handshake = Builder::new()
            .initial_window_size(stream_window)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .initial_max_send_streams(EARLY_STREAMS_MAX)
            .max_header_list_size(HEADER_LIST_BYTES_MAX)
            .max_local_error_reset_streams(Some(LATE_RESPONSES_MAX))
            .enable_push(false)
            .handshake(tokio::io::join(incoming, frames));
        let (requests, mut protocol) = handshake.await.map_err(|_| TransportError::NotSent)?;
        let pings = keep_alive.zip(protocol.ping_pong());
        let watched = Arc::clone(&activity);
        let found_dead = async move {
            match pings {
                Some((keep_alive, pings)) => keep_alive.until_dead(pings, &watched).await,
                None => pending().await,
            }
        };
        tokio::spawn(async move {
            let _writer = writer;
            // However it ends, each of its calls gets the error.
            tokio::select! {
                biased;
                result = protocol => tracing::debug!("a connection has ended: {result:?}"),
                () = found_dead => tracing::debug!("a connection is closed: a keep-alive ping has failed"),
            }
        });
        Ok(Self { requests, activity })
    }

    /// Another handle, if it takes further calls: it has not ended, and the server has sent no GOAWAY.
    pub(super) fn if_open(&self) -> Option<Self> {
        // A new handle waits for no stream of its own, so that it is ready or has failed.
        let mut handle = self.clone();
        matches!(handle.requests.poll_ready(&mut Context::from_waker(Waker::noop())), Poll::Ready(Ok(()))).then_some(handle)
    }

    /// Opens a stream, has `write` send the messages of the request, and waits for the headers of the response. Dropping the future or the
    /// response cancels the call.
    pub(super) async fn send<Written>(
        mut self,
        head: Request<()>,
        write: impl FnOnce(SendStream<Bytes>) -> Written,
    ) -> Result<(Response<StreamedBody>, Written), TransportError> {
        let call = self.activity.begin_call();
        let (response, stream) = self.requests.send_request(head, false).map_err(|_| TransportError::NotSent)?;
        let written = write(stream);
        match response.await {
            Ok(response) => Ok((response.map(|stream| StreamedBody::new(stream, call)), written)),
            Err(error) if is_declined(&error) => Err(TransportError::Declined),
            Err(error) => Err(call.failure(error)),
        }
    }
}

/// `h2` fails a stream with the server's GOAWAY only if the stream is beyond the last one that the server may have processed.
fn is_declined(error: &h2::Error) -> bool {
    error.is_remote() && (error.is_go_away() || error.reason() == Some(h2::Reason::REFUSED_STREAM))
}

/// Writes frames after the tasks that are ready have run, and have added theirs. Responses arrive in batches, and so the next requests
/// leave in one system call. Nothing waits for a timer.
async fn write_coalesced(mut frames: DuplexStream, mut socket: impl AsyncWrite + Unpin) -> io::Result<()> {
    let mut batch = Vec::with_capacity(WRITE_BYTES_MAX);
    while frames.read_buf(&mut batch).await? > 0 {
        tokio::task::yield_now().await;
        let room = WRITE_BYTES_MAX.saturating_sub(batch.len());
        tokio::select! {
            biased;
            added = frames.read_buf(&mut batch), if room > 0 => drop(added?),
            () = ready(()) => {}
        }
        socket.write_all(&batch).await?;
        socket.flush().await?;
        batch.clear();
    }
    Ok(())
}
