//! Why members cannot begin with a snapshot.

use std::fmt;
use std::io;
use std::path::PathBuf;

use itertools::Itertools as _;
use ticketcd_base::printable;
use ticketcd_base::settings::units::ReleaseLine;
use ticketcd_history::io_reason;
use ticketcd_history::quantity::{count, counted, size};

use crate::bolt::BoltError;
use crate::release::zip::ZipError;
use crate::release::{ReleaseError, Version};

/// What is wrong with the snapshot or the data directory at a path.
#[derive(Debug, thiserror::Error)]
#[error("cannot restore the snapshot {path}: {problem}")]
pub struct SnapshotError {
    pub path: PathBuf,
    pub problem: Box<Problem>,
}

impl SnapshotError {
    /// Whether the user's input is wrong, rather than that this machine lacks something.
    pub fn is_usage(&self) -> bool {
        !matches!(*self.problem, Problem::NoRoom { .. } | Problem::Unwritable(_) | Problem::NoTool(_))
    }
}

const AGAIN: &str = "copy it again, or save a new one with `etcdctl snapshot save`";

/// The cause, and the next step.
#[derive(Debug, thiserror::Error)]
pub enum Problem {
    #[error("restoring it needs Linux")]
    NeedsLinux,
    #[error("{}", io_reason(.0))]
    Unreadable(#[from] io::Error),
    #[error("the file is empty, so the snapshot is incomplete; {AGAIN}")]
    Empty,
    #[error(
        "it contains no etcd database; pass a file from `etcdctl snapshot save` or a data directory (with member/snap/db), plain or as \
         gzip, zstd, zip or tar"
    )]
    NoDatabase,
    #[error("it is compressed with {0}, and only gzip, zstd and zip are read; unpack it first")]
    Compression(&'static str),
    #[error("it contains more than one database ({0} and {1}); unpack it and pass one of them")]
    SeveralDatabases(String, String),
    #[error("the archive is incomplete or damaged ({}); copy it again", io_reason(.0))]
    Archive(io::Error),
    #[error("its zip cannot be read: {0}; unpack it first")]
    UnsupportedZip(ZipError),
    #[error("a running etcd is using it; pass a snapshot (`etcdctl snapshot save`), or a copy that was made while the member was stopped")]
    InUse,
    #[error("it is incomplete: the database has {} of {} bytes; {AGAIN}", count(*found), count(*expected))]
    Incomplete { found: u64, expected: u64 },
    #[error("it is damaged: {0}; {AGAIN}")]
    Damaged(&'static str),
    #[error(
        "its WAL is incomplete: record {0} is missing; copy the whole directory while the member is stopped, or pass only its \
         member/snap/db"
    )]
    WalIncomplete(u64),
    #[error("it was written by etcd {line}, which is newer than etcd {etcd}; begin with a release of {line} (--from, or --etcd)")]
    Newer { line: ReleaseLine, etcd: Version },
    #[error(
        "it was written by etcd {line}, and etcd cannot skip a release line to reach {etcd}; begin with a release of {line} (--from, or \
         --etcd)"
    )]
    TooOld { line: ReleaseLine, etcd: Version },
    #[error(
        "the database has {}, and members would reject every write with their quota of {}; raise --quota-backend-bytes in cluster.flags, \
         or omit it",
        size(*bytes), size(*quota)
    )]
    AboveQuota { bytes: u64, quota: u64 },
    #[error(
        "this member cannot be upgraded to etcd 3.6 as it is:\n{}\nThen copy the directory again. To rehearse with only its v3 keys, pass \
         its member/snap/db.",
        .0.iter().map(|blocker| format!("  {blocker}")).join("\n")
    )]
    Blocked(Vec<Blocker>),
    #[error(
        "it needs at least {} in {}, where {} are free; set TMPDIR to a directory with more room",
        size(*needed), std::env::temp_dir().display(), size(*free)
    )]
    NoRoom { needed: u64, free: u64 },
    #[error("cannot write a copy to {}: {}; set TMPDIR to another directory", std::env::temp_dir().display(), io_reason(.0))]
    Unwritable(io::Error),
    #[error(transparent)]
    NoTool(#[from] ReleaseError),
}

impl From<BoltError> for Problem {
    fn from(error: BoltError) -> Self {
        match error {
            BoltError::Unreadable(error) => Self::Unreadable(error),
            BoltError::Incomplete { found, expected } => Self::Incomplete { found, expected },
            BoltError::Damaged(what) => Self::Damaged(what),
        }
    }
}

impl From<ZipError> for Problem {
    fn from(error: ZipError) -> Self {
        match error {
            ZipError::Damaged(cause) => Self::Archive(io::Error::other(cause)),
            ZipError::Encrypted | ZipError::Method(_) | ZipError::TooManyEntries(_) => Self::UnsupportedZip(error),
        }
    }
}

/// A known cause of a failed upgrade from 3.5 to 3.6.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Blocker {
    /// The v2 store has content; `first` is a path in it.
    V2Content { first: String },
    /// The WAL has v2 requests since the last snapshot of Raft; `first` is the method and the path of one. With `--enable-v2`, even a
    /// request to `/health` adds one.
    V2Requests { count: u64, first: String },
    /// The database lists a member that is not in the cluster. `etcdctl snapshot restore` of 3.4 leaves such members behind.
    StaleMember { id: u64, name: String },
    /// The database lists a member as a learner that has a vote. etcd 3.5.1 to 3.5.19 did not write a promotion to the database.
    LostPromotion { id: u64, name: String },
}

impl fmt::Display for Blocker {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        const SNAPSHOT: &str = "restart each member without --enable-v2, once with --snapshot-count=1";
        const REPAIR: &str = "Run every member on etcd 3.5.32 or later first, which repairs it.";
        let member = |id: &u64, name: &str| format!("member {id:x} ({})", printable::cell(if name.is_empty() { "unnamed" } else { name }));
        match self {
            Self::V2Content { first } => write!(
                formatter,
                "The v2 store has content, such as {}, and 3.6 refuses to start on it. Delete it with the v2 API, and {SNAPSHOT}.",
                printable::cell(first)
            ),
            Self::V2Requests { count, first } => write!(
                formatter,
                "The WAL has {}, such as {}, and 3.6 panics when it replays one. Stop the v2 clients, delete their keys, and {SNAPSHOT}.",
                counted(*count, "v2 request"),
                printable::cell(first)
            ),
            Self::StaleMember { id, name } => write!(
                formatter,
                "The database has the stale {}, which is not in the cluster, and 3.6 takes it for a member again. {REPAIR}",
                member(id, name)
            ),
            Self::LostPromotion { id, name } => write!(
                formatter,
                "The database lacks the promotion of {}, and 3.6 may take it for a learner again. {REPAIR}",
                member(id, name)
            ),
        }
    }
}
