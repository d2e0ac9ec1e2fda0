//! A watch of one member, on a connection of its own: the load does not delay it, and a dead connection dies with it.

use std::fmt::Display;
use std::sync::Arc;

use etcd_client::{WatchOptions, WatchResponse, WatchStream};
use ticketcd_history::watch::{WatchBody, WatchEnd};
use ticketcd_history::{Blob, Revision};
use ticketcd_wire::messages::{Malformed, WithIf as _, watch_body};

use super::client::Client;
use super::client_error::ClientError;
use super::connection::{self, Remote};
use super::errors::states_unsupported;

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

pub struct Watch(WatchStream);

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
        let options = WatchOptions::new().with_range(range.range_end.as_bytes()).with_start_revision(range.start_revision);
        open_stream(client, &range.key, options.with_if(previous, WatchOptions::with_prev_key)).await.map(Self)
    }

    /// Asks for a bookmark, which comes as a message. A member that has not caught up may not answer.
    pub async fn request_progress(&mut self) -> Result<(), WatchEnd> {
        self.0.request_progress().await.map_err(failed)
    }

    /// The next message: the revision in its header, and its content. Cancel safe.
    ///
    /// # Errors
    /// When the stream is broken or has ended.
    pub async fn message(&mut self) -> Result<(Revision, WatchBody), WatchEnd> {
        contents(&self.0.message().await.map_err(failed)?.ok_or(WatchEnd::EndedByMember)?)
    }
}

/// Opens a stream with its first watch, on a connection of its own.
pub(super) async fn open_stream(client: &Client, key: &Blob, options: WatchOptions) -> Result<WatchStream, ClientError> {
    open_stream_to(&Remote::new(client.endpoint(), client.security()), key, options).await
}

pub(super) async fn open_stream_to(remote: &Arc<Remote>, key: &Blob, options: WatchOptions) -> Result<WatchStream, ClientError> {
    let connection = connection::open(remote).await?;
    ticketcd_wire::watch(&connection, key.as_bytes(), options).await.map_err(|error| ClientError::from_etcd(&remote.endpoint, &error))
}

/// Whether who answers uses the id that a watch is requested with. A member does, and etcd's `grpc-proxy` does not. `None` when the
/// watch is refused or not answered. It may take for ever: the caller sets the bound.
pub async fn uses_requested_watch_id(client: &Client, key: &str) -> Option<bool> {
    let response = request_id(client, &key.into()).await?;
    (response.created() && !response.canceled()).then(|| response.watch_id() == TRIAL_ID)
}

/// Whether who answers states that it does not support watch ids of the client. It may take for ever: the caller sets the bound.
pub(super) async fn refuses_requested_watch_id(client: &Client, key: &Blob) -> bool {
    request_id(client, key).await.is_some_and(|response| response.canceled() && states_unsupported(response.cancel_reason()))
}

/// The first response to a watch that is requested with an id.
async fn request_id(client: &Client, key: &Blob) -> Option<WatchResponse> {
    open_stream(client, key, WatchOptions::new().with_watch_id(TRIAL_ID)).await.ok()?.message().await.ok()?
}

pub(super) fn failed(error: impl Display) -> WatchEnd {
    WatchEnd::Failed { error: error.to_string() }
}

/// The revision in the header of a response, and its content.
///
/// # Errors
/// When it is not a response of etcd.
pub(super) fn contents(response: &WatchResponse) -> Result<(Revision, WatchBody), WatchEnd> {
    let header = response.header().ok_or(Malformed::NO_HEADER).map_err(failed)?;
    Ok((header.revision(), watch_body(response).map_err(failed)?))
}
