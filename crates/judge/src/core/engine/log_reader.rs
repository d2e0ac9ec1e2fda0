//! The revision log on its own, for a reader that is not a check but must see the same revisions as the checks.

use ticketcd_history::event::Event;
use ticketcd_history::{Nanos, Revision};

use super::batch::{Events, Fact, Implied};
use super::replay::ReplayState;
use crate::core::check::{View, Viewed};
use crate::core::revision_log::LogSummary;

/// A revision of the log, as the reader's view has interpreted it.
pub(crate) struct ViewedRevision {
    pub(crate) revision: Revision,
    /// When the revision was first seen.
    pub(crate) at: Nanos,
    pub(crate) view: Viewed,
}

pub(crate) struct LogReader {
    replay: ReplayState,
    implied: Vec<Implied>,
}

impl LogReader {
    pub(crate) fn new(view: Box<dyn View>) -> Self {
        Self { replay: ReplayState::new(Some(view)), implied: Vec::new() }
    }

    pub(crate) fn observe(&mut self, event: &Event) {
        self.replay.process(Events::Single(event), &mut self.implied);
    }

    /// Releases the revisions that were waiting for a gap to close.
    pub(crate) fn finish(&mut self) {
        self.replay.finish(&mut self.implied);
    }

    pub(crate) fn summary(&self) -> LogSummary {
        self.replay.log.summary()
    }

    /// The revisions since the last call.
    pub(crate) fn take_revisions(&mut self) -> impl Iterator<Item = ViewedRevision> {
        self.implied.drain(..).filter_map(|implied| match implied.fact {
            Fact::Revision(entry) => Some(ViewedRevision { revision: entry.revision, at: entry.at, view: entry.view? }),
            _ => None,
        })
    }
}
