//! One stream to one member, on a connection of its own. It forwards requests and responses, and knows no watch.

use std::convert::Infallible;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use ticketcd_history::watch::{WatchBody, WatchEnd};
use ticketcd_history::{Nanos, Revision};
use ticketcd_wire::watch::{WatchRequest, WatchRequests, WatchResponse, WatchResponses};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use crate::etcd::client::Client;
use crate::etcd::connection::Remote;
use crate::etcd::watch::{contents, failed, open_stream_to, response_or_end};
use crate::record::{Clock, Sink};

/// Longest time for a stream to be set up.
const OPEN_TIMEOUT: Duration = Duration::from_secs(2);
/// A slow stream is read for the first of these times, and then not for the second. That is too short for it to count as silent.
const SLOW_READING: Duration = Duration::from_millis(500);
const SLOW_PAUSE: Duration = Duration::from_secs(2);

pub(super) struct StreamEvent {
    pub(super) stream: u32,
    /// When it happened.
    pub(super) at: Nanos,
    /// A message: for which watch (-1 for all of them), with its header's revision. Or that the stream is broken, and why: nothing more
    /// will come.
    pub(super) message: Result<(i64, Revision, WatchBody), WatchEnd>,
}

/// The task of a stream. It forwards until the stream breaks or this is dropped.
pub(super) struct Forwarder {
    requests: mpsc::UnboundedSender<WatchRequest>,
    reader: Arc<Reader>,
    _task: AbortOnDropHandle<()>,
}

struct Reader {
    stream: u32,
    is_slow: bool,
    events: mpsc::Sender<StreamEvent>,
    clock: Clock,
    open_timeout: Duration,
    /// Messages that the manager has not processed yet; each is counted before it is sent.
    unprocessed: AtomicU64,
    /// Whether nothing more had arrived when it last looked.
    is_waiting: AtomicBool,
}

impl Forwarder {
    /// Starts the task. Its first request must create a watch.
    pub(super) fn start(stream: u32, client: Client, is_slow: bool, events: mpsc::Sender<StreamEvent>, sink: &Sink) -> Self {
        let (clock, open_timeout) = (sink.clock(), sink.stretched(OPEN_TIMEOUT));
        let (requests, received) = mpsc::unbounded_channel();
        let reader = Arc::new(Reader {
            stream,
            is_slow,
            events,
            clock,
            open_timeout,
            unprocessed: AtomicU64::new(0),
            is_waiting: AtomicBool::new(false),
        });
        let of_task = Arc::clone(&reader);
        let task = tokio::spawn(async move {
            let Err(end) = of_task.forward(&client, received).await;
            of_task.report(Err(end)).await;
        });
        Self { requests, reader, _task: AbortOnDropHandle::new(task) }
    }

    pub(super) fn send(&self, request: WatchRequest) {
        // A stream that has ended reports that itself.
        let _ = self.requests.send(request);
    }

    pub(super) fn note_processed(&self) {
        self.reader.unprocessed.fetch_sub(1, Ordering::AcqRel);
    }

    pub(super) fn has_unprocessed(&self) -> bool {
        self.reader.unprocessed.load(Ordering::Acquire) > 0
    }

    /// Whether the stream has nothing left to read, and every message was processed.
    pub(super) fn is_idle(&self) -> bool {
        self.reader.is_waiting.load(Ordering::Acquire) && !self.has_unprocessed()
    }
}

impl Reader {
    /// Opens the stream with its first watch, and forwards until it ends; the error is why.
    async fn forward(&self, client: &Client, mut requests: mpsc::UnboundedReceiver<WatchRequest>) -> Result<Infallible, WatchEnd> {
        let Some(WatchRequest::Create(first)) = requests.recv().await else { return Err(WatchEnd::NotOpened) };
        let remote = if self.is_slow { Remote::narrow } else { Remote::new };
        let remote = remote(client.endpoint(), client.security());
        let opened = tokio::time::timeout(self.open_timeout, open_stream_to(&remote, first)).await;
        let stream = opened.map_err(|_| WatchEnd::NotOpened)?.map_err(failed)?;
        // Concurrently: a slow stream sends while it does not read.
        tokio::select! {
            ended = send(stream.requests, requests) => ended,
            ended = self.receive(stream.responses) => ended,
        }
    }

    async fn receive(&self, mut responses: WatchResponses) -> Result<Infallible, WatchEnd> {
        let mut pause_at = Instant::now() + SLOW_READING;
        loop {
            let mut response = self.next(&mut responses).await?;
            // The fragments of a response follow each other directly.
            while response.is_fragment {
                let mut rest = self.next(&mut responses).await?;
                if rest.id == response.id {
                    rest.prepend(response);
                } else {
                    self.pass_on(response).await?;
                }
                response = rest;
            }
            self.pass_on(response).await?;
            if self.is_slow && Instant::now() >= pause_at {
                tokio::time::sleep(SLOW_PAUSE).await;
                pause_at = Instant::now() + SLOW_READING;
            }
        }
    }

    async fn next(&self, responses: &mut WatchResponses) -> Result<WatchResponse, WatchEnd> {
        let arrived = poll_fn(|context| {
            let polled = responses.poll_next(context);
            self.is_waiting.store(polled.is_pending(), Ordering::Release);
            polled
        });
        response_or_end(arrived.await)
    }

    async fn pass_on(&self, response: WatchResponse) -> Result<(), WatchEnd> {
        let id = response.id;
        let (revision, body) = contents(response)?;
        self.unprocessed.fetch_add(1, Ordering::AcqRel);
        self.report(Ok((id, revision, body))).await;
        Ok(())
    }

    async fn report(&self, message: Result<(i64, Revision, WatchBody), WatchEnd>) {
        // A manager that is gone has aborted this task, too.
        let _ = self.events.send(StreamEvent { stream: self.stream, at: self.clock.now(), message }).await;
    }
}

async fn send(mut stream: WatchRequests, mut requests: mpsc::UnboundedReceiver<WatchRequest>) -> Result<Infallible, WatchEnd> {
    loop {
        stream.send(&requests.recv().await.ok_or(WatchEnd::Closed)?);
    }
}
