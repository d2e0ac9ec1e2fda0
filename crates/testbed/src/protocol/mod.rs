//! Records the Raft protocol from outside: the messages on peer connections, and the records in the WAL. Faults can wait for both.
//!
//! What cannot be decoded is recorded as such, so that the checks report unknown and not a violation.

pub(crate) mod http;
pub(crate) mod log_lines;
mod peer_tap;
pub(crate) mod raftpb;
mod streams;
#[cfg(test)]
mod tests;
pub mod trigger;
mod wal_tap;

use ticketcd_history::MemberIndex;
use ticketcd_history::event::Event;
use ticketcd_history::protocol::{ProtocolEvent, Step};

pub(crate) use peer_tap::PeerTap;
use trigger::{Hold, MessageType, Moment, TriggerEvent, Triggers};
pub(crate) use wal_tap::WalTap;

use crate::record::Sink;

/// Bytes that are not in the format of etcd 3.4 to 3.7.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Undecodable;

impl From<prost::DecodeError> for Undecodable {
    fn from(_: prost::DecodeError) -> Self {
        Self
    }
}

/// What link proxies and disks report the members' steps to. Cloning shares it.
#[derive(Clone, Debug)]
pub(crate) struct Observer {
    sink: Sink,
    pub(crate) triggers: Triggers,
}

impl Observer {
    pub(crate) fn new(sink: Sink) -> Self {
        Self { sink, triggers: Triggers::default() }
    }

    /// Returns when the step is in the recorder's queue, so that it precedes whatever the caller causes next.
    fn record(&self, member: MemberIndex, step: Step) {
        self.sink.record_blocking(Event::Protocol(ProtocolEvent { member, at: self.sink.now(), step }));
    }

    /// Records the steps in bytes that a link proxy has read. It may forward them when the hold is released.
    pub(crate) fn read(&self, steps: Vec<(MemberIndex, Step)>) -> Hold {
        let mut hold = Hold::default();
        for (member, step) in steps {
            if let Step::Sent(message) = &step {
                hold.join(self.triggers.pass(member, &TriggerEvent::Send(MessageType::of(&message.body)), Moment::Before));
            }
            self.record(member, step);
        }
        hold
    }
}
