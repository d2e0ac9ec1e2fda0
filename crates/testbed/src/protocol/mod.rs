//! Records the Raft protocol from outside: the messages on peer connections, and what members store. Faults can wait for both.
//!
//! What cannot be decoded is recorded as such, so that the checks report unknown and not a violation.

pub(crate) mod log_lines;
mod memo;
mod peer_tap;
pub(crate) mod raftpb;
mod storage_tap;
mod streams;
#[cfg(test)]
mod tests;
mod transit;
pub mod trigger;
pub(crate) mod wal;
mod wal_tap;

use ticketcd_history::MemberIndex;
use ticketcd_history::event::Event;
use ticketcd_history::protocol::{ProtocolEvent, Step};

pub(crate) use peer_tap::{Parcel, PeerTap, asks_for_appends, asks_for_messages};
pub(crate) use storage_tap::StorageTap;
pub(crate) use transit::InTransit;
use trigger::Triggers;
pub(crate) use wal_tap::WalTap;

use ticketcd_client::record::Sink;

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
}
