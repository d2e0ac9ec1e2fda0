//! What members send each other and sync to their disks: terms, indexes and hashes, never the content of an entry.
//!
//! A cause precedes its effect in the history. A message is recorded before the link proxy forwards its last byte, and a sync before the
//! disk responds to it.

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::coding::recorded;
use crate::request::{Request, TxnOp};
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
    /// The link proxy began to forward one of its [delayed](Message::delayed) messages.
    Delivered(Message),
    /// It synced or opened its backend, which has the entries up to this consistent index. `None` if the file could not be decoded.
    BackendCommitted { index: Option<u64> },
    /// It synced the `.snap` file of a snapshot at this index.
    SnapshotSaved { index: u64 },
    /// It stored the leader's backend for a snapshot at this index, as a `.snap.db` file.
    SnapshotReceived { index: u64 },
    /// It cut its WAL: a new segment begins at this index.
    WalCut { index: u64 },
    /// It removed a segment of its WAL. The remaining ones begin at this index.
    WalReleased { index: u64 },
}

recorded!(enum Step {
    0 => WalObserved, 1 => Sent(value), 2 => Synced(value), 3 => Recovered(value), 4 => UndecodedTraffic, 5 => UndecodedWal,
    6 => Delivered(value), 7 => BackendCommitted { index }, 8 => SnapshotSaved { index }, 9 => SnapshotReceived { index },
    10 => WalCut { index }, 11 => WalReleased { index },
});

impl Step {
    /// The message that its receiver can have from this step on.
    pub fn delivered(&self) -> Option<&Message> {
        match self {
            Self::Sent(message) if !message.dropped && !message.delayed => Some(message),
            Self::Delivered(message) => Some(message),
            _ => None,
        }
    }

    /// The entries that it sends, syncs or recovers.
    pub fn entries(&self) -> impl Iterator<Item = &Entry> {
        let (sent, stored): (&[Entry], &[WalRecord]) = match self {
            Self::Sent(Message { body: MessageBody::Append { entries, .. }, .. }) => (entries, &[]),
            Self::Synced(records) | Self::Recovered(records) => (&[], records),
            _ => (&[], &[]),
        };
        sent.iter().chain(stored.iter().filter_map(|record| if let WalRecord::Entry(entry) = record { Some(entry) } else { None }))
    }
}

/// A Raft message that commits its sender to something. Pre-votes, rejections and forwarded requests do not, and are not recorded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Message {
    pub to: MemberIndex,
    pub term: u64,
    pub body: MessageBody,
    /// Whether a fault dropped it at once.
    pub dropped: bool,
    /// The sender's member id, which distinguishes it from a member that it replaced; 0 where that was not recorded.
    #[serde(default)]
    pub sender_id: u64,
    /// Whether it has to wait in the link proxy. It then arrives with a [`Step::Delivered`], or never.
    #[serde(default)]
    pub delayed: bool,
}

recorded!(Message { to, term, body, dropped; sender_id, delayed });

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
    /// The [`hash`] of its data.
    pub hash: u64,
    pub is_conf_change: bool,
    /// `None` for any other entry, and for one that could not be decoded.
    #[serde(default)]
    pub command: Option<Command>,
}

recorded!(Entry { position, hash, is_conf_change; command });

/// What an entry asks for. A change of membership has the id of its member, and may still be rejected when it is applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Command {
    /// A put, or a transaction with puts in its success branch: the hash of the last one.
    Write(u64),
    /// It also promotes a learner.
    AddVoter(u64),
    AddLearner(u64),
    RemoveMember(u64),
    UpdateMember(u64),
}

recorded!(enum Command {
    0 => Write(value), 1 => AddVoter(value), 2 => AddLearner(value), 3 => RemoveMember(value), 4 => UpdateMember(value),
});

impl Command {
    pub fn write(key: &[u8], value: &[u8]) -> Self {
        Self::Write(hash(&[key, value]))
    }

    /// The command that identifies the entry of a request.
    pub fn of(request: &Request) -> Option<Self> {
        let put = match request {
            Request::Put(put) => put,
            Request::Txn(txn) => txn.success.iter().rev().find_map(|step| if let TxnOp::Put(put) = step { Some(put) } else { None })?,
            _ => return None,
        };
        Some(Self::write(put.key.as_bytes(), put.value.as_bytes()))
    }
}

/// The first 8 bytes of the SHA-256 of the concatenated parts.
pub fn hash(parts: &[&[u8]]) -> u64 {
    parts.iter().fold(Sha256::new(), Sha256::chain_update).finalize().first_chunk().copied().map_or(0, u64::from_be_bytes)
}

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
