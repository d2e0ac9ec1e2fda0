//! The changes to the shop, exactly as its checks see them. An export that is built on them adds up to the checks' figures.

use ticketcd_history::event::Event;
use ticketcd_history::run_info::RunInfo;
use ticketcd_history::{Nanos, Revision};

use super::replay;
pub use super::replay::{EventState, ShopChange};
use crate::core::engine::{LogReader, ViewedRevision};

/// Pass it the events of one timeline in order, then call [`ShopChanges::finish`].
pub struct ShopChanges(LogReader);

impl ShopChanges {
    pub fn new(info: &RunInfo) -> Self {
        Self(LogReader::new(replay::view(info)))
    }

    /// Returns the changes that this event adds to the log, each with its revision and the time at which it was first seen.
    pub fn observe(&mut self, event: &Event) -> impl Iterator<Item = (Revision, Nanos, ShopChange)> {
        self.0.observe(event);
        self.take()
    }

    /// Returns the changes that were waiting for a gap in the log to close.
    pub fn finish(&mut self) -> impl Iterator<Item = (Revision, Nanos, ShopChange)> {
        self.0.finish();
        self.take()
    }

    fn take(&mut self) -> impl Iterator<Item = (Revision, Nanos, ShopChange)> {
        self.0.take_revisions().flat_map(|ViewedRevision { revision, at, view }| {
            let changes = view.downcast::<Vec<ShopChange>>().map(|changes| *changes).unwrap_or_default();
            changes.into_iter().map(move |change| (revision, at, change))
        })
    }
}
