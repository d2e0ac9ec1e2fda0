//! Raft messages in a link proxy: each is recorded when it is read, and a delayed one again when it is delivered.

use prost::Message as _;
use ticketcd_history::MemberIndex;
use ticketcd_history::protocol::{Message, Step};

use super::Observer;
use super::raftpb::RaftMessage;
use super::trigger::{Hold, Moment};

/// The messages that end in some bytes, with their senders. It travels with those bytes, and is dropped if they are.
#[derive(Debug, Default)]
pub(crate) struct InTransit(Vec<(MemberIndex, Message)>);

impl InTransit {
    /// Takes out the message that is encoded like this, if it is among them.
    pub(crate) fn split_off(&mut self, encoded: &[u8]) -> Self {
        let Ok(wanted) = RaftMessage::decode(encoded) else { return Self::default() };
        let body = wanted.recorded();
        let place = self.0.iter().position(|(_, message)| message.term == wanted.term && Some(&message.body) == body.as_ref());
        Self(place.map(|place| self.0.remove(place)).into_iter().collect())
    }

    pub(crate) fn append(&mut self, other: &mut Self) {
        self.0.append(&mut other.0);
    }
}

impl Observer {
    /// Records the steps in bytes that a link proxy has read. It may forward them when the hold is released.
    pub(crate) fn read(&self, steps: Vec<(MemberIndex, Step)>, is_link_delaying: bool) -> (InTransit, Hold) {
        let mut hold = Hold::default();
        let mut messages = InTransit::default();
        for (member, mut step) in steps {
            if let Step::Sent(message) = &mut step {
                hold.join(self.triggers.pass_message(member, message, Moment::Before));
                message.delayed = !message.dropped && (is_link_delaying || !hold.is_released());
                messages.0.push((member, message.clone()));
            }
            self.record(member, step);
        }
        (messages, hold)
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
