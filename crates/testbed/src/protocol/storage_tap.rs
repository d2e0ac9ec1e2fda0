//! The files from which a member recovers: commits of its backend, snapshots, and which segments its WAL has.

use std::fs::{self, File};
use std::path::Path;

use parking_lot::Mutex;
use ticketcd_history::MemberIndex;
use ticketcd_history::protocol::Step;

use super::Observer;
use super::trigger::FileKind;
use crate::bolt::{Bolt, BoltError};

/// Records the file operations of one member. Each is reported when it is complete, and before it returns to etcd.
#[derive(Debug)]
pub(crate) struct StorageTap {
    member: MemberIndex,
    observer: Observer,
    /// The last one that was recorded. bbolt syncs twice for each commit, and most commits of an idle member change nothing.
    consistent_index: Mutex<Option<u64>>,
}

impl StorageTap {
    pub(crate) fn new(member: MemberIndex, observer: Observer) -> Self {
        Self { member, observer, consistent_index: Mutex::default() }
    }

    pub(crate) fn opened(&self, path: &Path, file: &File) {
        if FileKind::of(path) == Some(FileKind::Database) {
            self.read_backend(file);
        }
    }

    pub(crate) fn synced(&self, path: &Path, file: &File) {
        if FileKind::of(path) == Some(FileKind::Database) {
            self.read_backend(file);
        } else if let Some(index) = index_in_name(path, ".snap") {
            self.observer.record(self.member, Step::SnapshotSaved { index });
        }
    }

    pub(crate) fn renamed(&self, to: &Path) {
        if let Some(index) = index_in_name(to, ".wal") {
            self.observer.record(self.member, Step::WalCut { index });
        } else if let Some(index) = index_in_name(to, ".snap.db") {
            self.observer.record(self.member, Step::SnapshotReceived { index });
        }
    }

    /// `path` is absolute.
    pub(crate) fn removed(&self, path: &Path) {
        if let Some(index) = index_in_name(path, ".wal").and(path.parent()).and_then(first_index_of_wal) {
            self.observer.record(self.member, Step::WalReleased { index });
        }
    }

    fn read_backend(&self, file: &File) {
        let mut last = self.consistent_index.lock();
        let index = consistent_index(file).ok().flatten();
        if std::mem::replace(&mut *last, index) != index {
            self.observer.record(self.member, Step::BackendCommitted { index });
        }
    }
}

/// etcd names these files `[NUMBER-]INDEX.SUFFIX`, in hexadecimal.
fn index_in_name(path: &Path, suffix: &str) -> Option<u64> {
    let stem = path.file_name()?.to_str()?.strip_suffix(suffix)?;
    u64::from_str_radix(stem.rsplit('-').next()?, 16).ok()
}

fn first_index_of_wal(directory: &Path) -> Option<u64> {
    fs::read_dir(directory).ok()?.flatten().filter_map(|entry| index_in_name(&entry.path(), ".wal")).min()
}

/// 0 for a new backend, and `None` for a value of an unknown format.
fn consistent_index(backend: &File) -> Result<Option<u64>, BoltError> {
    let bolt = Bolt::open(backend)?;
    let mut index = Some(0);
    if let Some(meta) = bolt.buckets()?.remove(&b"meta"[..]) {
        bolt.visit::<BoltError>(meta, |entry| {
            if entry.key == b"consistent_index" {
                index = entry.value.try_into().ok().map(u64::from_be_bytes);
            }
            Ok(())
        })?;
    }
    Ok(index)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wal_begins_with_its_oldest_segment() {
        let directory = tempfile::tempdir().unwrap();
        for name in ["0000000000000002-00000000000000ff.wal", "0000000000000001-000000000000001a.wal", "0.tmp", "0-0.wal.broken"] {
            File::create(directory.path().join(name)).unwrap();
        }
        assert_eq!(first_index_of_wal(directory.path()), Some(26));
    }
}
