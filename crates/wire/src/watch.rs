//! A stream of etcd's Watch service.

use std::future::poll_fn;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use etcd_client::{Error, ResponseHeader};
use h2::SendStream;
use ticketcd_history::watch::{WatchBody, WatchOptions};
use ticketcd_history::{Blob, Revision};

use crate::decode::{self, Decoded};
use crate::transport::{Messages, Transport};
use crate::{Pending, encode};

pub enum WatchRequest {
    Create(NewWatch),
    Cancel {
        id: i64,
    },
    /// How far all watches of the stream are.
    Progress,
}

#[derive(Default)]
pub struct NewWatch {
    /// With 0, etcd chooses one.
    pub id: i64,
    pub key: Blob,
    pub range_end: Blob,
    pub start_revision: Revision,
    pub options: WatchOptions,
}

#[derive(Debug)]
pub struct WatchResponse {
    pub header: Option<ResponseHeader>,
    /// Of its watch; -1 for all of them.
    pub id: i64,
    /// Whether it answers a request for a new watch, which was created or rejected.
    pub is_confirmation: bool,
    /// Whether the next response has more of its events.
    pub is_fragment: bool,
    pub body: WatchBody,
}

impl WatchResponse {
    /// Puts the events of the fragment that came before it in front of its own.
    pub fn prepend(&mut self, fragment: Self) {
        let WatchBody::Events(mut events) = fragment.body else { return };
        match &mut self.body {
            WatchBody::Events(rest) => events.append(rest),
            WatchBody::Progress => {}
            WatchBody::Created | WatchBody::Cancelled { .. } => return,
        }
        self.body = WatchBody::Events(events);
    }
}

/// Dropping both halves cancels the stream.
pub struct WatchStream {
    pub requests: WatchRequests,
    pub responses: WatchResponses,
}

impl WatchStream {
    /// Opens a stream with its first watch.
    pub fn open(transport: &Transport, first: NewWatch) -> Pending<'_, Self> {
        Box::pin(async {
            let first = encode::message(&WatchRequest::Create(first));
            let (requests, responses) = transport.stream("/etcdserverpb.Watch/Watch", first).await?;
            Ok(Self { requests: WatchRequests(requests), responses: WatchResponses(responses) })
        })
    }
}

pub struct WatchRequests(SendStream<Bytes>);

impl WatchRequests {
    /// Queues a request. If the stream is broken, its responses say so.
    pub fn send(&mut self, request: &WatchRequest) {
        let _ = self.0.send_data(encode::message(request), false);
    }
}

pub struct WatchResponses(Messages);

impl WatchResponses {
    /// The next one; `None` when the member has ended the stream. Cancel safe.
    pub fn receive(&mut self) -> impl Future<Output = Result<Option<Decoded<WatchResponse>>, Error>> {
        poll_fn(|context| self.poll_next(context))
    }

    pub fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Decoded<WatchResponse>>, Error>> {
        let message = ready!(self.0.poll_next(context))?;
        Poll::Ready(Ok(message.as_deref().map(decode::watch)))
    }
}
