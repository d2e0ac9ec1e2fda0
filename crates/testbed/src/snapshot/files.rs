//! Finds the files of etcd in what the user named: a file, a data directory, or an archive of either.
//!
//! Formats are detected by content, because backups have any name. What is unpacked goes into files without a name: no path of an archive
//! is ever created, and nothing is left however the program ends.

use std::collections::BTreeMap;
use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind, Read, Seek as _};
use std::path::Path;

use flate2::read::MultiGzDecoder;

use super::room::Room;
use super::{Problem, tarball};
use crate::bolt;
use crate::release::zip;

/// Archives within archives, such as a compressed tar file in a zip file.
const DEPTH_MAX: usize = 4;
/// As much of a file tells its format.
const BEGINNING_BYTES: u64 = 512;
const UNPACKING: &str = "unpacking";

/// The files of one member.
pub(super) struct Files {
    pub(super) database: File,
    /// Whether the database is a copy, which may be changed.
    pub(super) is_copy: bool,
    /// The segments of the WAL, the oldest first.
    pub(super) wal: Vec<File>,
    /// The snapshots of Raft, which hold the v2 store, the oldest first.
    pub(super) raft_snapshots: Vec<File>,
}

impl Files {
    /// Opens a member's files from a data directory, a database file or an archive. An archive is unpacked into temporary files, which
    /// count against the byte budget `room`.
    pub(super) fn at(path: &Path, room: &mut Room) -> Result<Self, Problem> {
        if fs::metadata(path)?.is_dir() {
            let member = [path.join("member"), path.to_owned()].into_iter().find(|member| member.join("snap/db").is_file());
            return Self::of_member(&member.ok_or(Problem::NoDatabase)?);
        }
        let mut file = open_unused(path)?;
        let format = Format::of(&beginning(&mut file)?);
        file.rewind()?;
        let mut unpacked = Unpacked { room, database: None, wal: BTreeMap::new(), raft_snapshots: BTreeMap::new() };
        match format {
            Format::Database => return Ok(Self { database: file, is_copy: false, wal: Vec::new(), raft_snapshots: Vec::new() }),
            Format::Empty => return Err(Problem::Empty),
            Format::Unsupported(name) => return Err(Problem::Compression(name)),
            Format::Archive(Container::Zip) => unpacked.take_zip(file, 0)?,
            _ => unpacked.take("", &mut file, None, 0)?,
        }
        let (_, database) = unpacked.database.ok_or(Problem::NoDatabase)?;
        let wal = unpacked.wal.into_values().collect();
        Ok(Self { database, is_copy: true, wal, raft_snapshots: unpacked.raft_snapshots.into_values().collect() })
    }

    fn of_member(member: &Path) -> Result<Self, Problem> {
        Ok(Self {
            database: open_unused(&member.join("snap/db"))?,
            is_copy: false,
            wal: numbered_files(&member.join("wal"), WAL)?,
            raft_snapshots: numbered_files(&member.join("snap"), RAFT_SNAPSHOT)?,
        })
    }
}

const WAL: &str = ".wal";
const RAFT_SNAPSHOT: &str = ".snap";

/// Whether a file is named as etcd does: two numbers in hexadecimal, which order the files, and this ending.
fn is_numbered(name: &str, ending: &str) -> bool {
    name.strip_suffix(ending).is_some_and(|stem| stem.len() == 33 && stem.bytes().all(|byte| byte == b'-' || byte.is_ascii_hexdigit()))
}

fn numbered_files(directory: &Path, ending: &str) -> io::Result<Vec<File>> {
    let entries = match fs::read_dir(directory) {
        // With --wal-dir the WAL is elsewhere.
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?.collect::<io::Result<Vec<_>>>()?,
    };
    let numbered = entries.iter().filter(|entry| is_numbered(&entry.file_name().to_string_lossy(), ending));
    let mut paths: Vec<_> = numbered.map(fs::DirEntry::path).filter(|path| path.is_file()).collect();
    paths.sort();
    paths.iter().map(File::open).collect()
}

/// Opens a regular file to read it, unless an etcd has locked it.
fn open_unused(path: &Path) -> Result<File, Problem> {
    if !fs::metadata(path)?.is_file() {
        return Err(io::Error::other("it is neither a regular file nor a directory; save it to a file first").into());
    }
    let file = File::open(path)?;
    match file.try_lock_shared() {
        Err(TryLockError::WouldBlock) => return Err(Problem::InUse),
        // Not every file system has locks.
        Err(TryLockError::Error(_)) => {}
        // The user's etcd could not start meanwhile.
        Ok(()) => file.unlock()?,
    }
    Ok(file)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Format {
    Empty,
    Database,
    Archive(Container),
    Unsupported(&'static str),
    Other,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Container {
    Gzip,
    Zstd,
    Zip,
    Tar,
}

impl Format {
    fn of(beginning: &[u8]) -> Self {
        match beginning {
            [] => Self::Empty,
            [0x1f, 0x8b, ..] => Self::Archive(Container::Gzip),
            // `pzstd` begins with a frame that is skipped.
            [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => Self::Archive(Container::Zstd),
            [b'P', b'K', 3, 4, ..] => Self::Archive(Container::Zip),
            [0xfd, b'7', b'z', b'X', b'Z', ..] => Self::Unsupported("xz"),
            [b'B', b'Z', b'h', ..] => Self::Unsupported("bzip2"),
            [0x04, 0x22, 0x4d, 0x18, ..] => Self::Unsupported("lz4"),
            _ if bolt::is_database(beginning) => Self::Database,
            _ if beginning.get(257..262) == Some(b"ustar") => Self::Archive(Container::Tar),
            _ => Self::Other,
        }
    }
}

fn beginning(content: &mut dyn Read) -> io::Result<Vec<u8>> {
    let mut beginning = Vec::new();
    content.take(BEGINNING_BYTES).read_to_end(&mut beginning)?;
    Ok(beginning)
}

/// What was found in an archive so far, by the names that it has there.
struct Unpacked<'room> {
    room: &'room mut Room,
    database: Option<(String, File)>,
    wal: BTreeMap<String, File>,
    raft_snapshots: BTreeMap<String, File>,
}

/// What a file in an archive is to a member.
enum Role {
    Database,
    WalSegment,
    RaftSnapshot,
    Archive(Container),
}

impl Role {
    /// `None` for a file that is skipped.
    fn of(name: &str, format: Format, depth: usize) -> Option<Self> {
        match format {
            // Beside a member's database are those that it was receiving or defragmenting.
            Format::Database if is_numbered_database(name) || name.starts_with("db.tmp") => None,
            Format::Database => Some(Self::Database),
            _ if is_numbered(name, WAL) => Some(Self::WalSegment),
            _ if is_numbered(name, RAFT_SNAPSHOT) => Some(Self::RaftSnapshot),
            Format::Archive(container) if depth < DEPTH_MAX => Some(Self::Archive(container)),
            _ => None,
        }
    }
}

impl Unpacked<'_> {
    /// Keeps a file if it is one of etcd, and looks into it if it is an archive.
    fn take(&mut self, path: &str, content: &mut dyn Read, sparse_size: Option<u64>, depth: usize) -> Result<(), Problem> {
        let beginning = beginning(content).map_err(Problem::Archive)?;
        let content = &mut beginning.as_slice().chain(content);
        let name = path.rsplit(['/', '\\']).next().unwrap_or(path);
        let Some(role) = Role::of(name, Format::of(&beginning), depth) else { return Ok(()) };
        // A few bytes of an archive can declare a hole that would take years to read.
        sparse_size.map_or(Ok(()), |bytes| self.room.check(bytes))?;
        match role {
            Role::Database => match &self.database {
                Some((first, _)) => return Err(Problem::SeveralDatabases(first.clone(), path.to_owned())),
                None => self.database = Some((path.to_owned(), self.room.spool(content, UNPACKING)?)),
            },
            Role::WalSegment => drop(self.wal.insert(name.to_owned(), self.room.spool(content, UNPACKING)?)),
            Role::RaftSnapshot => drop(self.raft_snapshots.insert(name.to_owned(), self.room.spool(content, UNPACKING)?)),
            Role::Archive(container) => self.take_archive(container, path, content, depth)?,
        }
        Ok(())
    }

    fn take_archive(&mut self, container: Container, path: &str, content: &mut dyn Read, depth: usize) -> Result<(), Problem> {
        match container {
            Container::Gzip => self.take(path, &mut MultiGzDecoder::new(content), None, depth + 1),
            Container::Zstd => self.take(path, &mut zstd::Decoder::new(content).map_err(Problem::Archive)?, None, depth + 1),
            Container::Tar => tarball::for_each_file(content, |file| self.take(&file.path, file.content, file.sparse_size, depth + 1)),
            Container::Zip => {
                // A zip is read from its end.
                let file = self.room.spool(content, UNPACKING)?;
                self.take_zip(file, depth)
            }
        }
    }

    fn take_zip(&mut self, file: File, depth: usize) -> Result<(), Problem> {
        for entry in zip::entries(file)?.iter().filter(|entry| entry.is_file) {
            self.take(&String::from_utf8_lossy(&entry.path), &mut entry.open()?, None, depth + 1)?;
        }
        Ok(())
    }
}

/// Whether a database is named like one that a member has received from its leader.
fn is_numbered_database(name: &str) -> bool {
    name.strip_suffix(".snap.db").is_some_and(|index| index.len() == 16 && index.bytes().all(|byte| byte.is_ascii_hexdigit()))
}
