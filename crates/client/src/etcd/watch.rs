//! A watch of one member, on a connection of its own: the load does not delay it, and a dead connection dies with it.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use ticketcd_history::event::Event;
use ticketcd_history::request::Range;
use ticketcd_history::watch::{WatchBatch, WatchBody, WatchClosed, WatchEnd, WatchOpened, WatchOptions, WatchRole};
use ticketcd_history::{Blob, MemberIndex, Revision};
use ticketcd_wire::response::{Decoded, Malformed};
use ticketcd_wire::watch::{NewWatch, WatchRequest, WatchResponse, WatchStream};

use super::channel::Channel;
use super::client::Client;
use super::client_error::ClientError;
use super::connection::Remote;
use super::errors::states_unsupported;
use super::known_members::{Expected, OtherMember};
use crate::record::Sink;

/// The id that a watch is requested with, to see what becomes of it.
const TRIAL_ID: i64 = 1_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchRange {
    /// First key.
    pub key: Blob,
    /// First key behind the range; empty for a single key.
    pub range_end: Blob,
    /// The revision to start from; 0 for "now".
    pub start_revision: Revision,
}

pub struct Watch {
    stream: WatchStream,
    expected: Option<Arc<Expected>>,
}

impl Watch {
    /// Asks the client's member for a watch. A message is never cut in pieces, so that a revision arrives whole.
    ///
    /// # Errors
    /// When the member cannot be reached or refuses. It may take for ever: the caller sets the bound.
    pub async fn open(client: &Client, range: &WatchRange) -> Result<Self, ClientError> {
        Self::open_with(client, range, false).await
    }

    /// The same, with the previous value of each event if `previous` is set.
    pub(super) async fn open_with(client: &Client, range: &WatchRange, previous: bool) -> Result<Self, ClientError> {
        let WatchRange { key, range_end, start_revision } = range.clone();
        let options = WatchOptions { previous, ..WatchOptions::default() };
        let stream = open_stream(client, NewWatch { id: 0, key, range_end, start_revision, options }).await?;
        Ok(Self { stream, expected: client.expected.clone() })
    }

    /// Asks for a bookmark, which comes as a message. A member that has not caught up may not respond.
    pub fn request_progress(&mut self) {
        self.stream.requests.send(&WatchRequest::Progress);
    }

    /// The next message: the revision in its header, and its content. Cancel safe.
    ///
    /// # Errors
    /// When the stream is broken or has ended, or comes from another member than the client's.
    pub async fn message(&mut self) -> Result<(Revision, WatchBody), WatchEnd> {
        let response = response_or_end(self.stream.responses.receive().await)?;
        let sender = response.header.as_ref().map_or(0, |header| header.member_id());
        if self.expected.as_ref().is_some_and(|expected| !expected.admits(sender)) {
            return Err(failed(OtherMember(sender)));
        }
        contents(response)
    }
}

/// Watches a range of keys from a past revision until the first events arrive, and records that as a client's watch. The check `watch`
/// then verifies that the member still has those events.
pub async fn record_past_events(
    client: &Client,
    member: MemberIndex,
    keys: Range,
    start_revision: Revision,
    timeout: Duration,
    sink: &Sink,
) {
    let subscription = sink.next_subscription();
    let opened = WatchOpened::collector(subscription, member, start_revision, sink.now());
    let opened = WatchOpened { role: WatchRole::Client, key: keys.key, range_end: keys.range_end, ..opened };
    let range = WatchRange { key: opened.key.clone(), range_end: opened.range_end.clone(), start_revision };
    sink.record(Event::WatchOpened(opened)).await;
    let read = async {
        let mut watch = Watch::open(client, &range).await.map_err(failed)?;
        loop {
            let (revision, body) = watch.message().await?;
            let end = match body {
                WatchBody::Created | WatchBody::Progress => None,
                WatchBody::Events(_) => Some(WatchEnd::Closed),
                WatchBody::Cancelled { .. } => Some(WatchEnd::Cancelled),
            };
            sink.record(Event::WatchBatch(WatchBatch { subscription, at: sink.now(), revision, body })).await;
            if let Some(end) = end {
                return Ok(end);
            }
        }
    };
    let (Ok(end) | Err(end)) = tokio::time::timeout(timeout, read).await.unwrap_or(Err(WatchEnd::Silent));
    let at = sink.now();
    sink.record(Event::WatchClosed(WatchClosed { subscription, at, read_until: at, end })).await;
}

/// Opens a stream with its first watch, on a connection of its own.
pub(super) async fn open_stream(client: &Client, first: NewWatch) -> Result<WatchStream, ClientError> {
    open_stream_to(&Remote::new(client.endpoint(), client.security()), first).await
}

pub(super) async fn open_stream_to(remote: &Arc<Remote>, first: NewWatch) -> Result<WatchStream, ClientError> {
    let channel = Channel::open(remote).await?;
    WatchStream::open(&channel.transport, first).await.map_err(|error| ClientError::from_etcd(&remote.endpoint, &error))
}

/// Whether the server uses the id that a watch is requested with. A member does, and etcd's `grpc-proxy` does not. `None` when the
/// watch is refused or gets no response. It may take for ever: the caller sets the bound.
pub async fn uses_requested_watch_id(client: &Client, key: &str) -> Option<bool> {
    let response = request_id(client, key.into()).await?;
    (response.body == WatchBody::Created).then_some(response.id == TRIAL_ID)
}

/// Whether the server states that it does not support watch ids of the client. It may take for ever: the caller sets the bound.
pub(super) async fn refuses_requested_watch_id(client: &Client, key: &Blob) -> bool {
    let body = request_id(client, key.clone()).await.map(|response| response.body);
    matches!(body, Some(WatchBody::Cancelled { reason, .. }) if states_unsupported(&reason))
}

/// The first response to a watch that is requested with an id.
async fn request_id(client: &Client, key: Blob) -> Option<WatchResponse> {
    let mut stream = open_stream(client, NewWatch { id: TRIAL_ID, key, ..NewWatch::default() }).await.ok()?;
    response_or_end(stream.responses.receive().await).ok()
}

pub(super) fn failed(error: impl Display) -> WatchEnd {
    WatchEnd::Failed { error: error.to_string() }
}

pub(super) fn response_or_end(received: Result<Option<Decoded<WatchResponse>>, etcd_client::Error>) -> Result<WatchResponse, WatchEnd> {
    received.map_err(failed)?.ok_or(WatchEnd::EndedByMember)?.map_err(failed)
}

/// The revision in the header of a response, and its content.
///
/// # Errors
/// When it is not a response of etcd.
pub(super) fn contents(response: WatchResponse) -> Result<(Revision, WatchBody), WatchEnd> {
    let header = response.header.ok_or(Malformed::NO_HEADER).map_err(failed)?;
    Ok((header.revision(), response.body))
}
