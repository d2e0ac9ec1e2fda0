//! What etcd keeps in its database: its version, members, alarms and users, and where its keys lie.

use std::collections::BTreeSet;
use std::fs::File;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::os::unix::fs::FileExt as _;

use prost::Message as _;
use serde::Deserialize;
use sha2::{Digest as _, Sha256};
use ticketcd_base::settings::units::ReleaseLine;
use ticketcd_history::Blob;

use super::Problem;
use super::progress::Progress;
use crate::bolt::{self, Bolt, Bucket, Entry};

const HASH_BYTES: u64 = 32;
/// A database is a multiple of this, so that the hash behind it shows in the length of a file.
const SECTOR_BYTES: u64 = 512;
/// The mean size of a part of the key space.
const PART_BYTES: u64 = 4 << 20;
/// What a key counts in a part beside its value: a part has a few thousand keys at most.
const KEY_BYTES: u64 = 2048;
/// etcd's number for the alarm CORRUPT; the other one is NOSPACE.
const CORRUPT: u64 = 2;

/// A member as the database lists it. From 3.6 on this list is the membership.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Member {
    pub(super) id: u64,
    #[serde(default)]
    pub(super) name: String,
    #[serde(default)]
    pub(super) is_learner: bool,
}

#[derive(prost::Message)]
struct Alarm {
    #[prost(uint64, tag = "2")]
    kind: u64,
}

#[derive(prost::Message)]
struct KeyValue {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
}

/// All but the keys.
#[derive(Debug, Default)]
pub(super) struct Database {
    pub(super) bytes: u64,
    /// The release line that wrote it, where that is known.
    pub(super) line: Option<ReleaseLine>,
    /// The last record of the Raft log that it holds.
    pub(super) applied_index: u64,
    pub(super) members: Vec<Member>,
    pub(super) has_space_alarm: bool,
    pub(super) has_corruption_alarm: bool,
    pub(super) has_root: bool,
    /// The buckets of alarms and of the membership.
    of_cluster: Vec<Bucket>,
    /// The position of the byte that enables authentication, if it does.
    authentication: Option<u64>,
}

impl Database {
    pub(super) fn read(file: &File) -> Result<Self, Problem> {
        let bolt = Bolt::open(file)?;
        let mut buckets = bolt.buckets()?;
        if buckets.remove(&b"key"[..]).is_none() || !buckets.contains_key(&b"meta"[..]) {
            return Err(Problem::NoDatabase);
        }
        let mut database = Self { bytes: bolt.bytes(), ..Self::default() };
        for (name, bucket) in buckets {
            bolt.visit(bucket, |entry| database.take(&name, &entry))?;
            if matches!(name.as_slice(), b"alarm" | b"members" | b"members_removed") {
                database.of_cluster.push(bucket);
            }
        }
        Ok(database)
    }

    fn take(&mut self, name: &[u8], entry: &Entry<'_>) -> Result<(), Problem> {
        match (name, entry.key) {
            (b"meta", b"storageVersion") | (b"cluster", b"clusterVersion") => {
                // A new cluster has version 3.0 until its members have agreed on one.
                let line = ReleaseLine::of_version(&String::from_utf8_lossy(entry.value)).filter(|line| line.major == 3 && line.minor > 0);
                self.line = self.line.max(line);
            }
            (b"meta", b"consistent_index") => self.applied_index = entry.value.try_into().map_or(0, u64::from_be_bytes),
            (b"members", _) => {
                self.members.push(serde_json::from_slice(entry.value).map_err(|_| Problem::Damaged("a member is malformed"))?);
            }
            (b"alarm", alarm) => {
                let is_corrupt = Alarm::decode(alarm).is_ok_and(|alarm| alarm.kind == CORRUPT);
                self.has_corruption_alarm |= is_corrupt;
                self.has_space_alarm |= !is_corrupt;
            }
            (b"auth", b"authEnabled") if entry.value == [1] => self.authentication = Some(entry.position),
            (b"authUsers", b"root") => self.has_root = true,
            _ => {}
        }
        Ok(())
    }

    pub(super) fn has_authentication(&self) -> bool {
        self.authentication.is_some()
    }

    /// Removes from a copy what belongs to the user's cluster: its members with their addresses, which `etcdctl` 3.4 would leave, its
    /// alarms, and the demand for a password. Users and roles stay.
    pub(super) fn detach(&self, copy: &File) -> Result<(), Problem> {
        let disabling = self.authentication.map(|position| (position, &[0][..]));
        let mut writes = self.of_cluster.iter().copied().map(Bucket::emptying).chain(disabling);
        writes.try_for_each(|(position, bytes)| copy.write_all_at(bytes, position)).map_err(Problem::Unwritable)
    }
}

/// Whether a snapshot that a member has sent ends with its SHA-256. Otherwise `etcdutl snapshot restore` rejects it.
pub(crate) fn has_valid_hash(file: &File) -> Result<bool, Problem> {
    match verify_hash(file) {
        Ok(()) => Ok(file.metadata()?.len() % SECTOR_BYTES == HASH_BYTES),
        Err(Problem::Incomplete { .. } | Problem::Damaged(_)) => Ok(false),
        Err(problem) => Err(problem),
    }
}

/// Verifies the SHA-256 at the end of a snapshot. A copy of a member's database has none.
pub(super) fn verify_hash(file: &File) -> Result<(), Problem> {
    let found = file.metadata()?.len();
    let hashed = found - found % SECTOR_BYTES;
    match found % SECTOR_BYTES {
        0 => return Ok(()),
        HASH_BYTES => {}
        1..HASH_BYTES => return Err(Problem::Incomplete { found, expected: hashed + HASH_BYTES }),
        _ => return Err(Problem::Damaged("other data follows the database")),
    }
    let mut hash = Sha256::new();
    let mut progress = Progress::of("verifying its hash");
    let mut buffer = vec![0; 1 << 20];
    for position in (0..hashed).step_by(buffer.len()) {
        buffer.truncate(usize::try_from(hashed - position).unwrap_or(usize::MAX));
        file.read_exact_at(&mut buffer, position)?;
        hash.update(&buffer);
        progress.add(buffer.len());
    }
    let mut expected = [0; 32];
    file.read_exact_at(&mut expected, hashed)?;
    if hash.finalize()[..] == expected { Ok(()) } else { Err(Problem::Damaged("its content does not match its SHA-256")) }
}

/// Keys in ascending order that divide the key space into parts of a few MiB. Every page with keys is checked on the way.
///
/// The database is ordered by revisions. Each is chosen with a probability that grows with its size, so that no key needs to be sorted
/// but the chosen ones, and no order of writes makes a part large.
pub(super) fn boundaries(file: &File) -> Result<Vec<Blob>, Problem> {
    let bolt = Bolt::open(file)?;
    let revisions = bolt.buckets()?.remove(&b"key"[..]).ok_or(Problem::NoDatabase)?;
    let hasher = BuildHasherDefault::<DefaultHasher>::default();
    let mut progress = Progress::of("checking its pages");
    let mut boundaries = BTreeSet::new();
    bolt.visit::<Problem>(revisions, |bolt::Entry { key: revision, value, .. }| {
        progress.add(value.len());
        if hasher.hash_one(revision) % PART_BYTES < value.len() as u64 + KEY_BYTES {
            boundaries.insert(KeyValue::decode(value).map_err(|_| Problem::Damaged("a key is malformed"))?.key);
        }
        Ok(())
    })?;
    // A range that ends at one of these has another meaning.
    Ok(boundaries.into_iter().filter(|key| key.as_slice() > &[0][..]).map(Blob::from).collect())
}
