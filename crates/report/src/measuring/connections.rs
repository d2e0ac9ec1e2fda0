//! The connections that the load opened before it began.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_history::event::{Event, Phase};
use ticketcd_history::seconds;
use ticketcd_history::watch::WatchRole;

/// The connections of the load, to all members together. They don't include those with which ticketcd observes the members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ConnectionsResult {
    /// How many were to be opened for requests.
    pub requested: u64,
    /// How many of those were open when the load began.
    pub opened: u64,
    /// How long it took to open them, including any logins.
    pub seconds: f64,
    /// How many more carried the watches that were open by then.
    pub for_watches: u64,
}

#[derive(Default)]
pub(crate) struct Connections {
    for_requests: ConnectionsResult,
    /// Each stream of watches has a connection of its own.
    watch_streams: BTreeSet<u32>,
    has_load_begun: bool,
}

impl Connections {
    pub(crate) fn observe(&mut self, event: &Event) {
        match event {
            Event::Connecting(more) => {
                let all = &mut self.for_requests;
                all.requested += u64::from(more.requested);
                all.opened += u64::from(more.opened);
                all.seconds = all.seconds.max(seconds(more.took));
            }
            Event::Phase(began) => self.has_load_begun |= began.phase != Phase::Seed,
            Event::WatchOpened(opened) if opened.role == WatchRole::Client && !self.has_load_begun => {
                self.watch_streams.insert(opened.stream);
            }
            _ => {}
        }
    }

    pub(crate) fn result(&self) -> Option<ConnectionsResult> {
        (self.for_requests.requested > 0).then_some(ConnectionsResult { for_watches: self.watch_streams.len() as u64, ..self.for_requests })
    }
}
