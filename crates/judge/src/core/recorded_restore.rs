//! The restore that ends a timeline, as the engine and the checks see it.

use ticketcd_history::event::Event;
use ticketcd_history::restore::Restore;
use ticketcd_history::{MemberIndex, Nanos};

/// A restore in the history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordedRestore {
    /// The position of its fault in the plan, from 0.
    pub fault: u32,
    pub at: Nanos,
    pub restore: Restore,
    /// The survivor of `--force-new-cluster`, if it exited in time when it was asked to shut down.
    pub stopped_survivor: Option<MemberIndex>,
}

impl RecordedRestore {
    pub(super) fn in_event(event: &Event) -> Option<Self> {
        let Event::Fault(fault) = event else { return None };
        Some(Self { fault: fault.fault, at: fault.at, restore: event.restore()?, stopped_survivor: None })
    }
}
