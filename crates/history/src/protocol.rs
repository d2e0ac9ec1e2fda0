//! What members send each other and sync to their WALs: terms, indexes and hashes, never the content of an entry.
//!
//! A cause precedes its effect in the history. A message is recorded before the link proxy forwards its last byte, and a sync before the
//! disk responds to it.

use serde::{Deserialize, Serialize};

use crate::coding::recorded;
use crate::{MemberIndex, Nanos};

/// A step of a member in the Raft protocol.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProtocolEvent {
    pub member: MemberIndex,
    pub at: Nanos,
    pub step: Step,
}

recorded!(ProtocolEvent { member, at, step });

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Step {
    /// Its WAL is recorded from now on, so that the absence of a sync is evidence.
    WalObserved,
    /// The link proxy read a message from it. The member may have sent it much earlier, even before a restart.
    Sent(Message),
    /// A sync of a WAL segment completed, and made these records durable.
    Synced(Vec<WalRecord>),
    /// It opened a WAL segment with these records, which no recorded sync covers. The last one may be torn.
    Recovered(Vec<WalRecord>),
    /// Traffic of one of its peer connections could not be decoded: messages may be missing from here on.
    UndecodedTraffic,
    /// One of its WAL segments could not be decoded: records may be missing from here on.
    UndecodedWal,
}

recorded!(enum Step {
    0 => WalObserved, 1 => Sent(value), 2 => Synced(value), 3 => Recovered(value), 4 => UndecodedTraffic, 5 => UndecodedWal,
});

/// A Raft message that commits its sender to something. Pre-votes, rejections and forwarded requests do not, and are not recorded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Message {
    pub to: MemberIndex,
    pub term: u64,
    pub body: MessageBody,
    /// Whether a fault dropped it at once. Any other message may have been delivered.
    pub dropped: bool,
}

recorded!(Message { to, term, body, dropped });

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MessageBody {
    /// `MsgVote`, with the end of the candidate's log.
    VoteRequest { last: LogPosition },
    /// `MsgVoteResp`
    VoteGranted,
    /// `MsgApp`
    Append { after: LogPosition, entries: Vec<Entry>, commit: u64 },
    /// `MsgAppResp`: the sender's log matches the leader's up to this index.
    AppendAccepted { index: u64 },
    /// `MsgHeartbeat`. One that confirms the leadership for a `ReadIndex` request has a context, of which this is the hash.
    Heartbeat { commit: u64, context: Option<u64> },
    /// `MsgHeartbeatResp`, which echoes the context.
    HeartbeatResponse { context: Option<u64> },
    /// `MsgSnap`
    Snapshot { last: LogPosition },
}

recorded!(enum MessageBody {
    0 => VoteRequest { last }, 1 => VoteGranted, 2 => Append { after, entries, commit }, 3 => AppendAccepted { index },
    4 => Heartbeat { commit, context }, 5 => HeartbeatResponse { context }, 6 => Snapshot { last },
});

/// A place in the Raft log. Of two logs, the one with the greater last position is more up to date.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct LogPosition {
    pub term: u64,
    pub index: u64,
}

recorded!(LogPosition { term, index });

/// An entry of the Raft log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    pub position: LogPosition,
    /// The first 8 bytes of the SHA-256 of its data.
    pub hash: u64,
    pub is_conf_change: bool,
}

recorded!(Entry { position, hash, is_conf_change });

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WalRecord {
    Entry(Entry),
    /// `vote` is the id of the member that it voted for in this term; 0 for none.
    HardState {
        term: u64,
        vote: u64,
        commit: u64,
    },
    /// A snapshot replaces the log up to here.
    Snapshot(LogPosition),
}

recorded!(enum WalRecord { 0 => Entry(value), 1 => HardState { term, vote, commit }, 2 => Snapshot(value) });
