//! Raft messages in a link proxy: each is recorded when it is read, and a delayed one again when it is delivered.

use ticketcd_history::MemberIndex;
use ticketcd_history::protocol::{Message, Step};

use super::trigger::{Hold, Moment};
use super::{Observer, Parcel};

/// The messages that end in some bytes, with their senders. It travels with those bytes, and is dropped if they are.
#[derive(Debug, Default)]
pub(crate) struct InTransit(Vec<(MemberIndex, Message)>);

impl InTransit {
    /// The message that this step sends, if any.
    pub(crate) fn from_step(step: Option<(MemberIndex, Step)>) -> Self {
        match step {
            Some((sender, Step::Sent(message))) => Self(vec![(sender, message)]),
            _ => Self::default(),
        }
    }

    pub(crate) fn append(&mut self, other: &mut Self) {
        self.0.append(&mut other.0);
    }
}

impl Observer {
    /// Records the steps in parcels that a link proxy has read, and marks the messages that must wait as delayed. The proxy may forward
    /// the parcels when the hold is released.
    pub(crate) fn record_arrival(&self, parcels: &mut [Parcel], is_link_delaying: bool) -> Hold {
        let mut hold = Hold::default();
        for (member, step) in parcels.iter_mut().filter_map(|parcel| parcel.step.as_mut()) {
            if let Step::Sent(message) = step {
                hold.join(self.triggers.pass_message(*member, message, Moment::Before));
                message.delayed = !message.dropped && (is_link_delaying || !hold.is_released());
            }
            self.record(*member, step.clone());
        }
        hold
    }

    /// Delivers messages with `write`. What follows them on their connection must wait for the hold.
    pub(crate) fn deliver<T>(&self, messages: &InTransit, write: impl FnOnce() -> T) -> (T, Hold) {
        for (member, message) in messages.0.iter().filter(|(_, message)| message.delayed) {
            self.record(*member, Step::Delivered(message.clone()));
        }
        let written = write();
        let mut hold = Hold::default();
        for (member, message) in &messages.0 {
            hold.join(self.triggers.pass_message(*member, message, Moment::After));
        }
        (written, hold)
    }
}
