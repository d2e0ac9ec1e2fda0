//! The responses that drivers got, until the history has caught up with them.
//!
//! A driver's clock is known only within an interval, and its events are merged at their earliest time. A response can therefore stand in
//! the history before the sync or the message that led to it. Its `done` is the latest time, so it is judged once that has passed. Where
//! the history ends sooner, it is not judged.

use std::collections::BTreeMap;

use ticketcd_history::Nanos;
use ticketcd_history::call::{CallId, Invoke};
use ticketcd_history::driver::DriverIndex;
use ticketcd_history::event::{Event, MemberSample};
use ticketcd_history::protocol::ProtocolEvent;

#[derive(Default)]
pub(super) struct DriverResponses(BTreeMap<(Nanos, CallId), Invoke>);

impl DriverResponses {
    /// Keeps the call if a driver made it, and returns whether it did.
    pub(super) fn hold(&mut self, invoke: &Invoke, done: Nanos) -> bool {
        let is_of_driver = DriverIndex::of_worker(invoke.id.worker).is_some();
        if is_of_driver {
            self.0.insert((done, invoke.id), invoke.clone());
        }
        is_of_driver
    }

    /// Takes the next call that had certainly ended before this event, with its `done`.
    pub(super) fn take_before(&mut self, event: &Event) -> Option<(Invoke, Nanos)> {
        // These are on the coordinator's own clock. The samples go on even if no member syncs or sends anything.
        let (Event::Protocol(ProtocolEvent { at, .. }) | Event::Sample(MemberSample { at, .. })) = event else { return None };
        let ((done, _), invoke) = self.0.first_entry().filter(|first| first.key().0 < *at)?.remove_entry();
        Some((invoke, done))
    }
}
