//! Creations, renames and removals that are not synced yet, and what a power cut leaves of them.
//!
//! A file system journals these changes, so each is atomic and a cut loses the last ones. A sync of a directory commits its changes and all
//! before them. On ext4, so does every sync that writes metadata: that of a new file, a new length or a new block. POSIX promises
//! none of this, and etcd relies on the part about new files for its first log and its snapshots. On ext4 an `fdatasync` of overwritten
//! blocks commits nothing, not even the rename of its own file.

use std::collections::VecDeque;
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use super::{NameOrder, SyncScope};

/// Beyond this many changes the oldest is committed, as a journal does after some seconds.
const CHANGES_MAX: usize = 32;

/// The same for the size of the removed files that are kept for them, unless it is one file.
const REMOVED_BYTES_MAX: u64 = 256 << 20;

/// The changes of directories that a power cut can undo. All paths are those in the storage of the disk.
#[derive(Debug)]
pub(super) struct Directories {
    /// Where removed and replaced files are kept, on the file system of the storage.
    removed: PathBuf,
    /// The oldest first.
    changes: VecDeque<Change>,
    /// How many changes there were so far.
    count: u64,
    /// How many of those the journal has committed with the sync of a file.
    journaled: u64,
}

#[derive(Debug)]
struct Change {
    /// How many changes there were before this one.
    before: u64,
    path: PathBuf,
    /// What had this name before.
    replaced: Option<Replaced>,
    kind: Kind,
}

#[derive(Debug)]
enum Kind {
    Created { number: u64 },
    Renamed { number: u64, from: PathBuf },
    Removed,
}

#[derive(Debug)]
enum Replaced {
    File { kept_at: PathBuf, bytes: u64 },
    EmptyDirectory,
}

impl Directories {
    pub(super) fn new(removed: PathBuf) -> Self {
        Self { removed, changes: VecDeque::new(), count: 0, journaled: 0 }
    }

    /// How many changes there were so far.
    pub(super) fn count(&self) -> u64 {
        self.count
    }

    /// The file or directory with this number was created.
    pub(super) fn created(&mut self, number: u64, path: PathBuf) {
        self.push(Change { before: self.count, path, replaced: None, kind: Kind::Created { number } });
    }

    /// Renames the file or directory with this number.
    pub(super) fn rename(&mut self, number: u64, from: &Path, to: &Path) -> io::Result<()> {
        self.replace(to, Kind::Renamed { number, from: from.to_owned() }, |to| fs::rename(from, to))
    }

    /// Removes a file or a directory with `remove`.
    pub(super) fn remove(&mut self, path: &Path, remove: impl FnOnce(&Path) -> io::Result<()>) -> io::Result<()> {
        self.replace(path, Kind::Removed, remove)
    }

    fn replace(&mut self, path: &Path, kind: Kind, replace: impl FnOnce(&Path) -> io::Result<()>) -> io::Result<()> {
        let change = Change { before: self.count, path: path.to_owned(), replaced: self.keep(path)?, kind };
        let result = replace(path);
        if result.is_ok() {
            self.push(change)
        } else {
            change.forget()
        }
        result
    }

    /// Keeps what has this name, if anything does.
    fn keep(&self, path: &Path) -> io::Result<Option<Replaced>> {
        match fs::symlink_metadata(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
            Ok(metadata) if metadata.is_dir() => Ok(Some(Replaced::EmptyDirectory)),
            Ok(metadata) => {
                let kept_at = self.removed.join(self.count.to_string());
                fs::hard_link(path, &kept_at)?;
                Ok(Some(Replaced::File { kept_at, bytes: metadata.len() }))
            }
        }
    }

    fn push(&mut self, change: Change) {
        self.changes.push_back(change);
        self.count += 1;
        while self.changes.len() > CHANGES_MAX || (self.changes.len() > 1 && self.removed_bytes() > REMOVED_BYTES_MAX) {
            self.commit(1);
        }
    }

    fn removed_bytes(&self) -> u64 {
        self.changes.iter().map(|change| if let Some(Replaced::File { bytes, .. }) = change.replaced { bytes } else { 0 }).sum()
    }

    /// No cut undoes the oldest `changes` any more.
    fn commit(&mut self, changes: usize) {
        self.changes.drain(..changes).for_each(Change::forget);
    }

    /// The position of the last change among the first `count` that matches.
    fn last(&self, count: u64, matches: impl Fn(&Change) -> bool) -> Option<usize> {
        self.changes.iter().rposition(|change| change.before < count && matches(change))
    }

    /// A directory was synced, by a call that began after `count` changes.
    pub(super) fn directory_synced(&mut self, directory: &Path, count: u64) {
        // Its own name counts too: what was created in it under an earlier name comes before that change.
        let concerns = |path: &PathBuf| path.parent() == Some(directory) || directory.starts_with(path);
        let last = self.last(count, |change| change.paths().any(concerns));
        self.commit(last.map_or(0, |last| last + 1));
    }

    /// A sync that began after `count` changes has committed the journal.
    pub(super) fn journal_committed(&mut self, count: u64) {
        self.journaled = self.journaled.max(count);
    }

    /// The file with this number was synced, by a call that began after `count` changes.
    pub(super) fn file_synced(&mut self, file: u64, scope: SyncScope, count: u64) {
        let is_rename = |change: &Change| matches!(change.kind, Kind::Renamed { number, .. } if number == file);
        if let Some(rename) = self.last(count, is_rename).filter(|_| scope == SyncScope::All) {
            self.journal_committed(self.changes[rename].before + 1);
        }
        let creation = self.last(count, |change| matches!(change.kind, Kind::Created { number } if number == file));
        let Some(creation) = creation.and_then(|creation| self.changes.remove(creation)) else { return };
        self.journal_committed(creation.before + 1);
        // In any order of names, the file needs its directories, and its name must have been free.
        let needed = self.last(creation.before, |change| change.paths().any(|path| creation.path.starts_with(path)));
        self.commit(needed.map_or(0, |needed| needed + 1));
    }

    /// Everything is on the disk.
    pub(super) fn write_back(&mut self) {
        self.commit(self.changes.len());
    }

    /// How many changes a cut can undo.
    pub(super) fn at_risk(&self, order: NameOrder) -> usize {
        match order {
            NameOrder::Journaled => self.changes.iter().filter(|change| change.before >= self.journaled).count(),
            NameOrder::Unordered => self.changes.len(),
        }
    }

    /// Undoes the last `changes`. The others are on the disk.
    pub(super) fn lose(&mut self, changes: usize) -> io::Result<()> {
        let lost = self.changes.split_off(self.changes.len().saturating_sub(changes));
        self.write_back();
        lost.into_iter().rev().try_for_each(Change::undo)
    }
}

impl Change {
    fn paths(&self) -> impl Iterator<Item = &PathBuf> {
        let from = if let Kind::Renamed { from, .. } = &self.kind { Some(from) } else { None };
        from.into_iter().chain([&self.path])
    }

    fn forget(self) {
        if let Some(Replaced::File { kept_at, .. }) = self.replaced {
            // One that stays is removed with the member's directory.
            let _ = fs::remove_file(kept_at);
        }
    }

    fn undo(self) -> io::Result<()> {
        match self.kind {
            Kind::Created { .. } if self.path.is_dir() => fs::remove_dir(&self.path)?,
            Kind::Created { .. } => fs::remove_file(&self.path)?,
            Kind::Renamed { from, .. } => fs::rename(&self.path, from)?,
            Kind::Removed => {}
        }
        match self.replaced {
            Some(Replaced::File { kept_at, .. }) => fs::rename(kept_at, self.path),
            Some(Replaced::EmptyDirectory) => DirBuilder::new().mode(0o700).create(self.path),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A storage with the directories `snap` and `wal` and the file `snap/db`, whose content is `old`.
    struct Bench {
        root: tempfile::TempDir,
        directories: Directories,
    }

    impl Bench {
        fn new() -> Self {
            let root = tempfile::tempdir().unwrap();
            for directory in ["removed", "snap", "wal"] {
                fs::create_dir(root.path().join(directory)).unwrap();
            }
            fs::write(root.path().join("snap/db"), "old").unwrap();
            Self { directories: Directories::new(root.path().join("removed")), root }
        }

        fn path(&self, path: &str) -> PathBuf {
            self.root.path().join(path)
        }

        fn create(&mut self, number: u64, path: &str) {
            fs::write(self.path(path), "new").unwrap();
            self.directories.created(number, self.path(path));
        }

        fn rename(&mut self, number: u64, from: &str, to: &str) {
            self.directories.rename(number, &self.path(from), &self.path(to)).unwrap();
        }

        fn remove(&mut self, path: &str) {
            self.directories.remove(&self.path(path), |path| fs::remove_file(path)).unwrap();
        }

        fn sync_file(&mut self, number: u64, scope: SyncScope) {
            self.directories.file_synced(number, scope, self.directories.count());
        }

        fn sync_directory(&mut self, path: &str) {
            self.directories.directory_synced(&self.path(path), self.directories.count());
        }

        /// As etcd replaces its database by a defragmented one.
        fn defragmented() -> Self {
            let mut bench = Self::new();
            bench.create(1, "snap/tmp");
            bench.sync_file(1, SyncScope::Data);
            bench.rename(1, "snap/tmp", "snap/db");
            bench
        }

        fn files(&self, directory: &str) -> String {
            let paths = fs::read_dir(self.path(directory)).unwrap().map(|entry| entry.unwrap().path());
            let describe = |path: PathBuf| format!("{}={}", path.file_name().unwrap().display(), fs::read_to_string(&path).unwrap());
            let mut files: Vec<_> = paths.map(describe).collect();
            files.sort();
            files.join(" ")
        }

        /// The files of `snap` after the worst cut.
        fn cut(&mut self, order: NameOrder) -> String {
            self.directories.lose(self.directories.at_risk(order)).unwrap();
            assert_eq!(self.files("removed"), "");
            self.files("snap")
        }
    }

    #[test]
    fn the_last_changes_are_lost_and_each_as_a_whole() {
        let left = [0, 1, 2, 3].map(|lost| {
            let mut bench = Bench::new();
            bench.create(1, "snap/tmp");
            bench.rename(1, "snap/tmp", "snap/db");
            bench.remove("snap/db");
            bench.directories.lose(lost).unwrap();
            bench.files("snap")
        });
        assert_eq!(left, ["", "db=new", "db=old tmp=new", "db=old"]);
    }

    #[test]
    fn a_rename_needs_the_sync_of_its_own_directory() {
        let mut bench = Bench::defragmented();
        bench.sync_directory("wal");
        bench.sync_file(1, SyncScope::Data);
        assert_eq!(bench.cut(NameOrder::Journaled), "db=old tmp=new");
        let mut bench = Bench::defragmented();
        bench.sync_directory("snap");
        assert_eq!(bench.cut(NameOrder::Unordered), "db=new");
    }

    #[test]
    fn a_sync_covers_only_what_came_before_its_beginning() {
        let mut bench = Bench::defragmented();
        let count = bench.directories.count();
        bench.remove("snap/db");
        bench.directories.directory_synced(&bench.path("snap"), count);
        assert_eq!(bench.cut(NameOrder::Journaled), "db=new");
    }

    #[test]
    fn only_a_journal_commits_a_rename_with_the_sync_of_a_file() {
        let with_new_file = |order| {
            let mut bench = Bench::defragmented();
            bench.create(2, "snap/1.snap");
            bench.sync_file(2, SyncScope::Data);
            bench.cut(order)
        };
        assert_eq!(with_new_file(NameOrder::Journaled), "1.snap=new db=new");
        assert_eq!(with_new_file(NameOrder::Unordered), "1.snap=new db=old tmp=new");
        let mut bench = Bench::defragmented();
        bench.sync_file(1, SyncScope::All);
        assert_eq!(bench.cut(NameOrder::Journaled), "db=new");
    }

    #[test]
    fn a_synced_file_keeps_its_directory_and_its_name() {
        let mut bench = Bench::new();
        fs::create_dir(bench.path("wal/tmp")).unwrap();
        bench.directories.created(1, bench.path("wal/tmp"));
        bench.create(2, "wal/tmp/0.wal");
        bench.sync_file(2, SyncScope::Data);
        bench.remove("snap/db");
        bench.create(3, "snap/db");
        bench.sync_file(3, SyncScope::Data);
        assert_eq!(bench.cut(NameOrder::Unordered), "db=new");
        assert_eq!(bench.files("wal/tmp"), "0.wal=new");
    }

    #[test]
    fn removed_files_are_kept_within_a_bound() {
        let mut bench = Bench::new();
        for number in 0..100 {
            bench.create(number, "snap/tmp");
            bench.rename(number, "snap/tmp", "snap/db");
        }
        assert_eq!(fs::read_dir(bench.path("removed")).unwrap().count(), CHANGES_MAX / 2);
    }
}
