//! A stream of etcd's Watch service.

use std::future::poll_fn;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use etcd_client::{Error, ResponseHeader};
use h2::SendStream;
use prost::Message as _;
use ticketcd_history::watch::{WatchBody, WatchEvent, WatchOptions};
use ticketcd_history::{Blob, Revision};

use crate::Pending;
use crate::pb::etcdserverpb::watch_create_request::FilterType;
use crate::pb::etcdserverpb::watch_request::RequestUnion;
use crate::pb::mvccpb::event::EventType;
use crate::pb::{Method, etcdserverpb as pb, mvccpb};
use crate::request::{grpc_message, to_vec};
use crate::response::{Decoded, Malformed, SharedCopy};
use crate::transport::{Messages, Transport};

pub enum WatchRequest {
    Create(NewWatch),
    Cancel {
        id: i64,
    },
    /// Asks for the revision that all watches of the stream have reached.
    Progress,
}

impl WatchRequest {
    fn encode(&self) -> Bytes {
        let request = match self {
            Self::Create(watch) => RequestUnion::CreateRequest(watch.to_pb()),
            Self::Cancel { id } => RequestUnion::CancelRequest(pb::WatchCancelRequest { watch_id: *id }),
            Self::Progress => RequestUnion::ProgressRequest(pb::WatchProgressRequest {}),
        };
        grpc_message(&pb::WatchRequest { request_union: Some(request) })
    }

    /// Returns `None` if the message is malformed, or is a kind of request that is unknown here.
    pub fn decode(message: Bytes) -> Option<Self> {
        Some(match pb::WatchRequest::decode(message).ok()?.request_union? {
            RequestUnion::CreateRequest(create) => Self::Create(NewWatch::from_pb(create)),
            RequestUnion::CancelRequest(cancel) => Self::Cancel { id: cancel.watch_id },
            RequestUnion::ProgressRequest(_) => Self::Progress,
        })
    }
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

impl NewWatch {
    fn to_pb(&self) -> pb::WatchCreateRequest {
        let no_put = self.options.no_put.then_some(FilterType::Noput);
        let no_delete = self.options.no_delete.then_some(FilterType::Nodelete);
        pb::WatchCreateRequest {
            key: to_vec(&self.key),
            range_end: to_vec(&self.range_end),
            start_revision: self.start_revision,
            progress_notify: self.options.progress,
            filters: no_put.into_iter().chain(no_delete).map(i32::from).collect(),
            prev_kv: self.options.previous,
            watch_id: self.id,
            fragment: self.options.fragment,
        }
    }

    fn from_pb(create: pb::WatchCreateRequest) -> Self {
        let options = WatchOptions {
            previous: create.prev_kv,
            progress: create.progress_notify,
            fragment: create.fragment,
            no_put: create.filters.contains(&FilterType::Noput.into()),
            no_delete: create.filters.contains(&FilterType::Nodelete.into()),
        };
        // etcd replaces the empty key in the same way, before it looks at anything else in the request.
        let key = if create.key.is_empty() { [0].into() } else { create.key.into() };
        Self { id: create.watch_id, key, range_end: create.range_end.into(), start_revision: create.start_revision, options }
    }
}

#[derive(Debug)]
pub struct WatchResponse {
    pub header: Option<ResponseHeader>,
    /// The id of the watch, or -1 for all watches of the stream.
    pub id: i64,
    /// Whether it responds to a request for a new watch, which was created or rejected.
    pub is_confirmation: bool,
    /// Whether the next response has more of its events.
    pub is_fragment: bool,
    pub body: WatchBody,
}

impl WatchResponse {
    pub fn decode(message: Bytes) -> Decoded<Self> {
        let response = pb::WatchResponse::decode(message.clone())?;
        let events = events_from_pb(&response.events, &message)?;
        // A watch that starts below the compaction receives one response that is both "created" and "cancelled".
        let body = if response.canceled {
            WatchBody::Cancelled { compact_revision: response.compact_revision, reason: response.cancel_reason }
        } else if response.created {
            WatchBody::Created
        } else if events.is_empty() {
            WatchBody::Progress
        } else {
            WatchBody::Events(events)
        };
        let header = response.header.map(ResponseHeader);
        Ok(Self { header, id: response.watch_id, is_confirmation: response.created, is_fragment: response.fragment, body })
    }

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

/// Converts the events that were decoded from `message`.
fn events_from_pb(events: &[mvccpb::Event], message: &[u8]) -> Decoded<Vec<WatchEvent>> {
    let copy = SharedCopy::of(message);
    let mut converted = Vec::with_capacity(events.len());
    for event in events {
        converted.push(WatchEvent {
            deleted: EventType::try_from(event.r#type).map_err(|_| Malformed::UNKNOWN_EVENT)? == EventType::Delete,
            kv: copy.key_value(event.kv.as_ref().ok_or(Malformed::NO_KEY)?),
            previous: event.prev_kv.as_ref().map(|previous| Box::new(copy.key_value(previous))),
        });
    }
    Ok(converted)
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
            let (requests, responses) = transport.stream(Method::Watch.schema().path, WatchRequest::Create(first).encode()).await?;
            Ok(Self { requests: WatchRequests(requests), responses: WatchResponses(responses) })
        })
    }
}

pub struct WatchRequests(SendStream<Bytes>);

impl WatchRequests {
    /// Queues a request. If the stream is broken, its responses say so.
    pub fn send(&mut self, request: &WatchRequest) {
        let _ = self.0.send_data(request.encode(), false);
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
        Poll::Ready(Ok(message.map(WatchResponse::decode)))
    }
}
