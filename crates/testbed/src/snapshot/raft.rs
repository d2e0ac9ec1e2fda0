//! What a member keeps beside its database: the snapshot of Raft that it would start from, with the v2 store, and the WAL since then.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, BufReader, Read, Seek as _};

use prost::Message;
use prost::bytes::Bytes;
use serde::Deserialize;
use ticketcd_base::settings::units::ReleaseLine;

use super::Problem;
use super::database::Database;
use super::files::Files;
use super::progress::Progress;
use crate::protocol::raftpb::{CONF_CHANGE, ConfChange, Entry, Membership, Metadata, REQUEST, RaftSnapshot, SnapshotRecord};
use crate::protocol::wal::{Payload, Record};

/// The kinds of changes of the membership. A promotion adds a voter.
const ADD_VOTER: u64 = 0;
const REMOVE: u64 = 1;
const ADD_LEARNER: u64 = 3;
/// A larger `.snap` file has a v2 store that etcd itself could not send to a member.
const BYTES_MAX: u64 = 512 << 20;
/// From this release line on, a member starts from the WAL's record of a snapshot and ignores the `.snap` files.
const WITHOUT_SNAP_FILES: ReleaseLine = ReleaseLine { major: 3, minor: 7 };

/// The messages of etcd, with the fields that are used here.
#[derive(Message)]
struct SnapshotFile {
    #[prost(uint32, tag = "1")]
    crc: u32,
    /// A [`RaftSnapshot`].
    #[prost(bytes = "bytes", tag = "2")]
    data: Bytes,
}

/// A request of the v2 API. One of v3 has no method.
#[derive(Message)]
pub(super) struct V2Request {
    #[prost(string, tag = "2")]
    pub(super) method: String,
    #[prost(string, tag = "3")]
    pub(super) path: String,
}

impl V2Request {
    /// etcd 3.5 itself publishes the attributes of members and the cluster version so, and 3.6 still applies these.
    fn is_of_client(&self) -> bool {
        let is_own = self.path == "/0/version" || (self.path.starts_with("/0/members/") && self.path.ends_with("/attributes"));
        !(self.method.is_empty() || (self.method == "PUT" && is_own))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct V2Store {
    root: V2Node,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct V2Node {
    path: String,
    children: Option<BTreeMap<String, V2Node>>,
}

impl V2Node {
    fn children(&self) -> impl Iterator<Item = &Self> {
        // The v2 API lists no key that begins with an underscore, and etcd 3.6 does not look for them.
        self.children.iter().flatten().filter(|(name, _)| !name.starts_with('_')).map(|(_, child)| child)
    }

    /// What clients have stored below the root, by the rule of etcd 3.6: `/0` is the cluster's own, and `/2` has users and roles in
    /// directories that stay when they are empty.
    fn content(&self) -> Vec<String> {
        let directories = self.children().flat_map(|top| match top.path.as_str() {
            "/0" => Vec::new(),
            "/2" => top.children().collect(),
            _ => vec![top],
        });
        directories.flat_map(Self::children).map(|node| node.path.clone()).collect()
    }
}

/// The entries of the log that matter here.
enum Notable {
    Change(ConfChange),
    V2(V2Request),
}

#[derive(Debug, Default)]
pub(super) struct RaftState {
    pub(super) has_wal: bool,
    pub(super) last_index: u64,
    /// The members at the last entry that the database holds, and those that were added since.
    pub(super) members: BTreeSet<u64>,
    /// The members with a vote at that entry.
    pub(super) voters: BTreeSet<u64>,
    /// The paths in the v2 store that clients have written.
    pub(super) v2_content: Vec<String>,
    /// The v2 requests of clients that a restart replays.
    pub(super) v2_requests: Vec<V2Request>,
}

impl RaftState {
    /// Reads the files that a member has beside its database.
    pub(super) fn read(files: &Files, database: &Database) -> Result<Self, Problem> {
        let applied_index = database.applied_index;
        let mut state = starting_snapshot(files, database.line)?.map_or_else(|| Ok(Self::default()), Self::of_snapshot)?;
        if files.wal.is_empty() {
            return Ok(state);
        }
        state.has_wal = true;
        for (index, entry) in state.read_wal(&files.wal)? {
            match entry {
                Notable::Change(change) => state.apply(&change, index <= applied_index),
                Notable::V2(request) => state.v2_requests.push(request),
            }
        }
        if state.last_index < applied_index { Err(Problem::WalIncomplete(state.last_index + 1)) } else { Ok(state) }
    }

    fn of_snapshot(snapshot: RaftSnapshot) -> Result<Self, Problem> {
        const MALFORMED: Problem = Problem::Damaged("the v2 store in its .snap file is malformed");
        let Metadata { membership: Membership { voters, learners }, index, .. } = snapshot.metadata;
        let v2_content = match snapshot.v2_store.as_slice() {
            [] => Vec::new(),
            json => serde_json::from_slice::<V2Store>(json).map_err(|_| MALFORMED)?.root.content(),
        };
        let members = voters.iter().chain(&learners).copied().collect();
        Ok(Self { last_index: index, members, voters: voters.into_iter().collect(), v2_content, ..Self::default() })
    }

    /// The notable entries behind the snapshot, by their indices.
    fn read_wal(&mut self, segments: &[File]) -> Result<BTreeMap<u64, Notable>, Problem> {
        let snapshot_index = self.last_index;
        let mut notable = BTreeMap::new();
        for_each_payload(segments, |payload| {
            let Payload::Entry(entry) = payload else { return Ok(()) };
            if entry.index > self.last_index.saturating_add(1) {
                return Err(Problem::WalIncomplete(self.last_index + 1));
            }
            if entry.index <= self.last_index {
                // A new leader has replaced the log from here on.
                notable.split_off(&entry.index);
            }
            self.last_index = entry.index.max(snapshot_index);
            if entry.index > snapshot_index {
                notable.extend(notable_of(&entry).map(|found| (entry.index, found)));
            }
            Ok(())
        })?;
        Ok(notable)
    }

    fn apply(&mut self, change: &ConfChange, is_in_database: bool) {
        if matches!(change.kind, ADD_VOTER | ADD_LEARNER) {
            self.members.insert(change.member_id);
        }
        if is_in_database && change.kind == ADD_VOTER {
            self.voters.insert(change.member_id);
        }
        if is_in_database && change.kind == REMOVE {
            self.members.remove(&change.member_id);
            self.voters.remove(&change.member_id);
        }
    }
}

/// The snapshot that etcd would start from (`LoadNewestAvailable`): the newest `.snap` file that is intact and that the WAL records as
/// committed. A crash can leave a newer one that is neither. Without a WAL, it is the newest intact one.
fn starting_snapshot(files: &Files, line: Option<ReleaseLine>) -> Result<Option<RaftSnapshot>, Problem> {
    let mut recorded = committed_snapshots(&files.wal)?;
    if line >= Some(WITHOUT_SNAP_FILES) {
        let metadata = recorded.pop().map(|SnapshotRecord { index, term, membership }| Metadata { membership, index, term });
        return Ok(metadata.map(|metadata| RaftSnapshot { v2_store: Vec::new(), metadata }));
    }
    for file in files.raft_snapshots.iter().rev() {
        let Some(snapshot) = read_snap_file(file)? else { continue };
        let Metadata { index, term, .. } = snapshot.metadata;
        if files.wal.is_empty() || recorded.iter().any(|record| record.index == index && record.term == term) {
            return Ok(Some(snapshot));
        }
    }
    Ok(None)
}

/// The WAL's records of snapshots up to its last commit index, the oldest first (`ValidSnapshotEntries`).
fn committed_snapshots(segments: &[File]) -> Result<Vec<SnapshotRecord>, Problem> {
    let mut snapshots = Vec::new();
    let mut commit = 0;
    for_each_payload(segments, |payload| {
        match payload {
            Payload::Snapshot(snapshot) => snapshots.push(snapshot),
            Payload::HardState(state) => commit = state.commit,
            Payload::Entry(_) => {}
        }
        Ok(())
    })?;
    snapshots.retain(|snapshot| snapshot.index <= commit);
    Ok(snapshots)
}

/// `None` for a file that etcd skips as broken.
fn read_snap_file(file: &File) -> io::Result<Option<RaftSnapshot>> {
    let mut bytes = Vec::new();
    file.take(BYTES_MAX).read_to_end(&mut bytes)?;
    let intact = SnapshotFile::decode(Bytes::from(bytes)).ok().filter(|file| file.crc != 0 && file.crc == crc32c(&file.data));
    Ok(intact.and_then(|file| RaftSnapshot::decode(file.data).ok()))
}

/// The CRC-32 with Castagnoli's polynomial. It needs no table, because a `.snap` file rarely has more than a few kB.
pub(super) fn crc32c(bytes: &[u8]) -> u32 {
    const POLYNOMIAL: u32 = 0x82f6_3b78;
    let shift = |crc: u32, _| (crc >> 1) ^ ((crc & 1) * POLYNOMIAL);
    !bytes.iter().fold(u32::MAX, |crc, byte| (0..8).fold(crc ^ u32::from(*byte), shift))
}

fn notable_of(entry: &Entry) -> Option<Notable> {
    match entry.kind {
        REQUEST => V2Request::decode(entry.data.as_ref()).ok().filter(V2Request::is_of_client).map(Notable::V2),
        CONF_CHANGE => ConfChange::decode(entry.data.as_ref()).ok().map(Notable::Change),
        _ => None,
    }
}

/// Visits the content of each record. A record whose data is malformed is skipped.
fn for_each_payload(segments: &[File], mut visit: impl FnMut(Payload) -> Result<(), Problem>) -> Result<(), Problem> {
    let mut progress = Progress::of("reading its WAL");
    for segment in segments {
        let mut segment = BufReader::new(segment);
        segment.rewind()?;
        while let Some(record) = next_record(&mut segment) {
            progress.add(record.data.len());
            if let Ok(Some(payload)) = record.into_payload() {
                visit(payload)?;
            }
        }
    }
    Ok(())
}

/// `None` at the end of a segment, at its unused space, and at a record that a crash has torn.
fn next_record(segment: &mut impl Read) -> Option<Record> {
    let (record, padding) = Record::read(|buffer| segment.read_exact(buffer), u64::MAX).ok()??;
    segment.read_exact(&mut [0; 7][..usize::from(padding)]).ok()?;
    Some(record)
}
