//! The protobuf messages of etcd's Raft library and of its WAL, with the fields that are used here.

use prost::Message;
use prost::bytes::Bytes;
use ticketcd_history::fault;
use ticketcd_history::protocol::{self, Command, LogPosition, MessageBody, hash};

use super::memo::Memo;

/// The hash and the command of recent large requests.
///
/// Each entry passes every member's disk and every follower's link, and the members wait while it is hashed. The history's format fixes
/// SHA-256, which takes milliseconds per megabyte on a processor without instructions for it.
static LARGE_REQUESTS: Memo<(u64, Option<Command>)> = Memo::new();
const LARGE_REQUEST_BYTES: usize = 16 << 10;

/// etcd rejects a longer message.
pub(super) const MESSAGE_BYTES_MAX: u64 = 512 << 20;

/// The kind of entry that has a request. The others change the membership.
pub(crate) const REQUEST: u64 = 0;
pub(crate) const CONF_CHANGE: u64 = 1;

/// The types of messages.
const PROPOSAL: u64 = 2;
pub(super) const APPEND: u64 = 3;
const APPEND_RESPONSE: u64 = 4;
const VOTE: u64 = 5;
const VOTE_RESPONSE: u64 = 6;
const SNAPSHOT: u64 = 7;
const HEARTBEAT: u64 = 8;
const HEARTBEAT_RESPONSE: u64 = 9;
const READ_INDEX: u64 = 15;
const READ_INDEX_RESPONSE: u64 = 16;
const PRE_VOTE: u64 = 17;
const PRE_VOTE_RESPONSE: u64 = 18;

#[derive(Message)]
pub(super) struct RaftMessage {
    #[prost(uint64, tag = "1")]
    pub(super) kind: u64,
    #[prost(uint64, tag = "3")]
    pub(super) from: u64,
    #[prost(uint64, tag = "4")]
    pub(super) term: u64,
    #[prost(uint64, tag = "5")]
    pub(super) log_term: u64,
    #[prost(uint64, tag = "6")]
    pub(super) index: u64,
    #[prost(message, repeated, tag = "7")]
    pub(super) entries: Vec<Entry>,
    #[prost(uint64, tag = "8")]
    pub(super) commit: u64,
    #[prost(message, required, tag = "9")]
    pub(super) snapshot: RaftSnapshot,
    #[prost(bool, tag = "10")]
    pub(super) reject: bool,
    #[prost(bytes = "bytes", tag = "12")]
    pub(super) context: Bytes,
}

#[derive(Message)]
pub(crate) struct Entry {
    #[prost(uint64, tag = "1")]
    pub(crate) kind: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) term: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) index: u64,
    #[prost(bytes = "bytes", tag = "4")]
    pub(crate) data: Bytes,
}

#[derive(Message)]
pub(crate) struct ConfChange {
    #[prost(uint64, tag = "2")]
    pub(crate) kind: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) member_id: u64,
}

#[derive(Message)]
struct InternalRaftRequest {
    #[prost(message, optional, tag = "4")]
    put: Option<Put>,
    #[prost(message, required, tag = "6")]
    txn: Txn,
}

#[derive(Message)]
struct CompactionRequest {
    #[prost(int64, tag = "1")]
    revision: i64,
    #[prost(bool, tag = "2")]
    physical: bool,
}

/// The bytes that a physical compaction at this revision has in its entry.
pub(crate) fn physical_compaction(revision: i64) -> Vec<u8> {
    /// The field `compaction` of `InternalRaftRequest`.
    const TAG: u32 = 7;
    let mut field = Vec::new();
    prost::encoding::message::encode(TAG, &CompactionRequest { revision, physical: true }, &mut field);
    field
}

#[derive(Message)]
struct Txn {
    #[prost(message, repeated, tag = "2")]
    success: Vec<RequestOp>,
}

#[derive(Message)]
struct RequestOp {
    #[prost(message, optional, tag = "2")]
    put: Option<Put>,
}

#[derive(Message)]
struct Put {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    value: Bytes,
}

#[derive(Message)]
pub(crate) struct RaftSnapshot {
    #[prost(bytes = "vec", tag = "1")]
    pub(crate) v2_store: Vec<u8>,
    #[prost(message, required, tag = "2")]
    pub(crate) metadata: Metadata,
}

#[derive(Message)]
pub(crate) struct Metadata {
    #[prost(message, required, tag = "1")]
    pub(crate) membership: Membership,
    #[prost(uint64, tag = "2")]
    pub(crate) index: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) term: u64,
}

#[derive(Message)]
pub(crate) struct Membership {
    #[prost(uint64, repeated, tag = "1")]
    pub(crate) voters: Vec<u64>,
    #[prost(uint64, repeated, tag = "2")]
    pub(crate) learners: Vec<u64>,
}

#[derive(Message)]
pub(crate) struct HardState {
    #[prost(uint64, tag = "1")]
    pub(crate) term: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) vote: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) commit: u64,
}

/// The WAL's record of a snapshot, which is written after the `.snap` file.
#[derive(Message)]
pub(crate) struct SnapshotRecord {
    #[prost(uint64, tag = "1")]
    pub(crate) index: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) term: u64,
    #[prost(message, required, tag = "3")]
    pub(crate) membership: Membership,
}

/// The type of an encoded [`RaftMessage`], if it is one that a link may hold back.
///
/// Only the first two fields are read, which are the type and the receiver. A message without a receiver only keeps a stream alive.
pub(super) fn holdable_type(encoded: &[u8]) -> Option<fault::RaftMessage> {
    const TYPE_TAG: u8 = 1 << 3;
    const RECEIVER_TAG: u8 = 2 << 3;
    let [TYPE_TAG, kind, RECEIVER_TAG, 1..=u8::MAX, ..] = *encoded else { return None };
    Some(match u64::from(kind) {
        PROPOSAL => fault::RaftMessage::Proposal,
        APPEND => fault::RaftMessage::Append,
        APPEND_RESPONSE => fault::RaftMessage::AppendResponse,
        VOTE | PRE_VOTE => fault::RaftMessage::Vote,
        VOTE_RESPONSE | PRE_VOTE_RESPONSE => fault::RaftMessage::VoteResponse,
        HEARTBEAT => fault::RaftMessage::Heartbeat,
        HEARTBEAT_RESPONSE => fault::RaftMessage::HeartbeatResponse,
        READ_INDEX => fault::RaftMessage::ReadIndex,
        READ_INDEX_RESPONSE => fault::RaftMessage::ReadIndexResponse,
        _ => return None,
    })
}

impl RaftMessage {
    /// What the history keeps of it, if anything. The heartbeats that only keep a stream alive have no term.
    pub(super) fn recorded(&self) -> Option<MessageBody> {
        let position = LogPosition { term: self.log_term, index: self.index };
        let context = || (!self.context.is_empty()).then(|| hash(&[&self.context]));
        let Metadata { term, index, .. } = self.snapshot.metadata;
        Some(match self.kind {
            _ if self.reject || self.term == 0 => return None,
            APPEND => {
                MessageBody::Append { after: position, entries: self.entries.iter().map(Entry::recorded).collect(), commit: self.commit }
            }
            APPEND_RESPONSE => MessageBody::AppendAccepted { index: self.index },
            VOTE => MessageBody::VoteRequest { last: position },
            VOTE_RESPONSE => MessageBody::VoteGranted,
            SNAPSHOT => MessageBody::Snapshot { last: LogPosition { term, index } },
            HEARTBEAT => MessageBody::Heartbeat { commit: self.commit, context: context() },
            HEARTBEAT_RESPONSE => MessageBody::HeartbeatResponse { context: context() },
            _ => return None,
        })
    }
}

impl Entry {
    pub(super) fn recorded(&self) -> protocol::Entry {
        let position = LogPosition { term: self.term, index: self.index };
        let identify = || (hash(&[&self.data]), self.command());
        let is_large_request = self.kind == REQUEST && self.data.len() >= LARGE_REQUEST_BYTES;
        let (hash, command) = if is_large_request { LARGE_REQUESTS.get_or_compute(&self.data, identify) } else { identify() };
        protocol::Entry { position, hash, is_conf_change: self.kind != REQUEST, command }
    }

    fn command(&self) -> Option<Command> {
        match self.kind {
            REQUEST => {
                let InternalRaftRequest { put, txn } = InternalRaftRequest::decode(self.data.clone()).ok()?;
                let Put { key, value } = put.or_else(|| txn.success.into_iter().rev().find_map(|operation| operation.put))?;
                Some(Command::write(&key, &value))
            }
            CONF_CHANGE => {
                let ConfChange { kind, member_id } = ConfChange::decode(self.data.clone()).ok()?;
                let by_kind = [Command::AddVoter, Command::RemoveMember, Command::UpdateMember, Command::AddLearner];
                by_kind.get(usize::try_from(kind).ok()?).map(|command| command(member_id))
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_of_a_large_entry_are_recorded_by_their_own_content_and_position() {
        for (index, middle_byte) in [(7, 0), (7, 0), (7, 1), (8, 0)] {
            let mut value = vec![0; 2 * LARGE_REQUEST_BYTES];
            value[LARGE_REQUEST_BYTES] = middle_byte;
            let command = Some(Command::write(b"key", &value));
            let put = Some(Put { key: "key".into(), value: value.into() });
            let data = InternalRaftRequest { put, txn: Txn::default() }.encode_to_vec();
            let position = LogPosition { term: 2, index };
            let expected = protocol::Entry { position, hash: hash(&[&data]), is_conf_change: false, command };
            let entry = Entry { kind: REQUEST, term: 2, index, data: data.into() };
            assert_eq!(entry.recorded(), expected);
            assert_eq!(LARGE_REQUESTS.get_or_compute(&entry.data, || panic!("hashed again")), (expected.hash, command));
            assert_ne!(Entry { kind: CONF_CHANGE, ..entry }.recorded().command, command);
        }
    }
}
