//! A user's own data for members to begin with: a snapshot or a copy of a data directory, plain or in an archive.
//!
//! The user's files are only read, and no etcd is started on them. Members get a copy of the database alone, restored by `etcdutl`
//! with the membership of the testbed: they never learn the addresses of the user's cluster. What a restore erases is checked here.
//!
//! Everything here blocks, for a time that grows with the database.

mod blockers;
mod database;
mod error;
mod files;
mod progress;
mod raft;
mod revisions;
mod room;
mod tarball;
#[cfg(test)]
mod tests;

use std::fs::File;
use std::io::Seek as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ticketcd_history::Blob;
use ticketcd_history::quantity::{counted, size};
use ticketcd_history::run_info::Restored;

pub(crate) use database::has_valid_hash;
pub use error::{Blocker, Problem, SnapshotError};
pub(crate) use revisions::Revisions;

use ticketcd_base::platform;
use ticketcd_base::settings::units::ReleaseLine;

use crate::release::{EtcdBinary, Etcdutl, ReleaseError, RestoredMember, Version};
use database::Database;
use files::Files;
use raft::RaftState;
use room::Room;

/// The cluster that is to begin with a snapshot.
#[derive(Clone, Copy, Debug)]
pub struct Destination<'cluster> {
    /// The etcd that its members begin with; the oldest where they differ.
    pub etcd: &'cluster EtcdBinary,
    /// Those that they run afterwards.
    pub later: &'cluster [EtcdBinary],
    pub members: u8,
    /// The user's flags for every member.
    pub flags: &'cluster [String],
}

/// How much longer a member may take to start on a database of this size: etcd reads every revision to build its index.
pub(crate) fn loading_time(bytes: u64) -> Duration {
    /// More than twice what was measured on a busy machine.
    const SECONDS_PER_GIB: u64 = 30;
    /// A member that reports an absurd size must not make a run wait for ever.
    const BYTES_MAX: u64 = 100 << 30;
    Duration::from_secs((bytes.min(BYTES_MAX) * SECONDS_PER_GIB) >> 30)
}

/// A snapshot that was checked, and that members can begin with.
#[derive(Debug)]
pub struct Snapshot {
    /// What the user named, absolute.
    pub path: PathBuf,
    /// What the record keeps about it.
    pub restored: Restored,
    /// Whether it has etcd's user `root`, whose password is not known.
    pub has_root: bool,
    /// Keys in ascending order that divide the key space into parts of a few MiB.
    pub boundaries: Vec<Blob>,
    /// What was found, and what of it the members do not get, as lines for the user.
    pub remarks: Vec<String>,
    /// The size of the database.
    pub(crate) bytes: u64,
    /// A copy of it without a name, which lasts as long as it is open.
    _database: File,
    /// Where `etcdutl` can open that copy.
    database_path: PathBuf,
    etcdutl: Etcdutl,
}

impl Snapshot {
    /// Unpacks and checks what is at a path. The quick checks come first.
    ///
    /// # Errors
    /// When members could not begin with it, or the cluster that it is from could not be upgraded.
    pub fn open(path: &Path, destination: Destination<'_>) -> Result<Self, SnapshotError> {
        Self::checked(path, destination).map_err(|problem| SnapshotError { path: path.to_owned(), problem: Box::new(problem) })
    }

    fn checked(path: &Path, destination: Destination<'_>) -> Result<Self, Problem> {
        if !platform::current().is_linux() {
            return Err(Problem::NeedsLinux);
        }
        let Checked { copy, database, raft, boundaries } = Checked::read(path, destination, Room::in_temporary_directory()?)?;
        let restored = Restored {
            has_wal: raft.has_wal,
            had_space_alarm: database.has_space_alarm,
            had_corruption_alarm: database.has_corruption_alarm,
            has_authentication: database.has_authentication(),
        };
        Ok(Self {
            path: std::path::absolute(path)?,
            restored,
            has_root: database.has_root,
            boundaries,
            remarks: remarks(&database, &raft, &destination.etcd.version),
            bytes: database.bytes,
            database_path: platform::current().path_of(&copy).ok_or(Problem::NeedsLinux)?,
            _database: copy,
            etcdutl: Etcdutl::of(destination.etcd)?,
        })
    }

    /// The flag that gives members room for it, unless the user has set a quota: its cluster may have one above the default.
    pub fn quota_flag(&self, flags: &[String]) -> Option<String> {
        /// The largest that etcd recommends.
        const LEAST: u64 = 8 << 30;
        quota_of(flags).is_none().then(|| format!("{QUOTA}{}", LEAST.max(self.bytes.saturating_mul(2))))
    }

    /// How much longer than on an empty database a member may take to start.
    pub fn loading_time(&self) -> Duration {
        loading_time(self.bytes)
    }

    /// Makes the data directory of a member.
    ///
    /// # Errors
    /// When `etcdutl` fails.
    pub fn restore(&self, member: &RestoredMember) -> Result<(), ReleaseError> {
        self.etcdutl.restore(&self.database_path, member, 0)
    }
}

/// Checks what is at a path as [`Snapshot::open`] does, and returns its [remarks](Snapshot::remarks). It runs no program and downloads
/// nothing. `room` is the number of bytes that the copies may take in the temporary directory.
///
/// # Errors
/// When members could not begin with it, or the cluster that it is from could not be upgraded.
pub fn check(path: &Path, destination: Destination<'_>, room: u64) -> Result<Vec<String>, Problem> {
    let Checked { database, raft, .. } = Checked::read(path, destination, Room::of(room))?;
    Ok(remarks(&database, &raft, &destination.etcd.version))
}

/// All that is read from the user's files.
struct Checked {
    /// The database without the membership of the user's cluster.
    copy: File,
    database: Database,
    raft: RaftState,
    boundaries: Vec<Blob>,
}

impl Checked {
    fn read(path: &Path, destination: Destination<'_>, mut room: Room) -> Result<Self, Problem> {
        let mut files = Files::at(path, &mut room)?;
        let database = Database::read(&files.database)?;
        check_release(database.line, &destination.etcd.version)?;
        check_quota(database.bytes, destination.flags)?;
        let raft = RaftState::read(&files, &database)?;
        let blockers = blockers::find(&database, &raft, destination);
        if !blockers.is_empty() {
            return Err(Problem::Blocked(blockers));
        }
        let copies = u64::from(destination.members) + u64::from(!files.is_copy);
        room.check(database.bytes.saturating_mul(copies))?;
        database::verify_hash(&files.database)?;
        let boundaries = database::boundaries(&files.database)?;
        files.database.rewind()?;
        let copy = if files.is_copy { files.database } else { room.spool(&mut files.database, "copying")? };
        database.detach(&copy)?;
        Ok(Self { copy, database, raft, boundaries })
    }
}

const QUOTA: &str = "--quota-backend-bytes=";

fn quota_of(flags: &[String]) -> Option<i64> {
    flags.iter().rev().find_map(|flag| flag.strip_prefix(QUOTA)?.parse().ok())
}

fn check_quota(bytes: u64, flags: &[String]) -> Result<(), Problem> {
    const DEFAULT: u64 = 2 << 30;
    // A negative one disables the quota, and 0 is etcd's default.
    let quota = quota_of(flags).and_then(|quota| u64::try_from(quota).ok()).map(|quota| if quota == 0 { DEFAULT } else { quota });
    match quota {
        Some(quota) if bytes >= quota => Err(Problem::AboveQuota { bytes, quota }),
        _ => Ok(()),
    }
}

/// An older etcd may start on newer data, and leave it in a state that the next release refuses.
fn check_release(written_by: Option<ReleaseLine>, etcd: &Version) -> Result<(), Problem> {
    match written_by {
        Some(line) if line > etcd.line() => Err(Problem::Newer { line, etcd: etcd.clone() }),
        Some(line) if line.minor + 1 < etcd.minor => Err(Problem::TooOld { line, etcd: etcd.clone() }),
        _ => Ok(()),
    }
}

fn remarks(database: &Database, raft: &RaftState, etcd: &Version) -> Vec<String> {
    let written_by = database.line.map(|line| format!(", written by etcd {line}")).unwrap_or_default();
    let mut remarks = vec![format!("the database has {}{written_by}", size(database.bytes))];
    if let Some(line) = database.line.filter(|line| *line < etcd.line()) {
        remarks.push(format!("warning: members begin with etcd {etcd}, so the rolling upgrade from {line} is not part of this run"));
    }
    let unapplied = raft.last_index.saturating_sub(database.applied_index);
    if raft.has_wal && unapplied > 0 {
        remarks.push(format!(
            "warning: the WAL is ahead of the database by {}, which members do not get; copy the directory after a clean shutdown",
            counted(unapplied, "record")
        ));
    }
    remarks
}
