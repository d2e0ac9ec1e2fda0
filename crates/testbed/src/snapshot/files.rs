//! Finds the files of etcd in what the user named: a file, a data directory, or an archive of either.
//!
//! Formats are detected by content, because backups have any name. What is unpacked goes into files without a name: no path of an archive
//! is ever created, and nothing is left however the program ends.

use std::collections::BTreeMap;
use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind, Read, Seek as _, Write as _};
use std::path::Path;

use flate2::read::{DeflateDecoder, MultiGzDecoder};
use rawzip::{CompressionMethod, RECOMMENDED_BUFFER_SIZE, ZipArchive};
use ticketcd_history::io_reason;

use super::progress::Progress;
use super::{Problem, bolt};

/// Archives within archives, such as a compressed tar file in a zip file.
const DEPTH_MAX: usize = 4;
/// As much of a file tells its format.
const BEGINNING_BYTES: u64 = 512;
/// What is left free in the temporary directory.
const SPARE_BYTES: u64 = 256 << 20;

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
    pub(super) fn at(path: &Path) -> Result<Self, Problem> {
        if fs::metadata(path)?.is_dir() {
            let member = [path.join("member"), path.to_owned()].into_iter().find(|member| member.join("snap/db").is_file());
            return Self::of_member(&member.ok_or(Problem::NoDatabase)?);
        }
        let mut file = open_unused(path)?;
        let format = Format::of(&beginning(&mut file)?);
        file.rewind()?;
        let mut unpacked = Unpacked::default();
        match format {
            Format::Database => return Ok(Self { database: file, is_copy: false, wal: Vec::new(), raft_snapshots: Vec::new() }),
            Format::Empty => return Err(Problem::Empty),
            Format::Unsupported(name) => return Err(Problem::Compression(name)),
            Format::Zip => unpacked.take_zip(file, 0)?,
            _ => unpacked.take("", &mut file, 0)?,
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
    Gzip,
    Zstd,
    Zip,
    Tar,
    Unsupported(&'static str),
    Other,
}

impl Format {
    fn of(beginning: &[u8]) -> Self {
        match beginning {
            [] => Self::Empty,
            [0x1f, 0x8b, ..] => Self::Gzip,
            // `pzstd` begins with a frame that is skipped.
            [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => Self::Zstd,
            [b'P', b'K', 3, 4, ..] => Self::Zip,
            [0xfd, b'7', b'z', b'X', b'Z', ..] => Self::Unsupported("xz"),
            [b'B', b'Z', b'h', ..] => Self::Unsupported("bzip2"),
            [0x04, 0x22, 0x4d, 0x18, ..] => Self::Unsupported("lz4"),
            _ if bolt::is_database(beginning) => Self::Database,
            _ if beginning.get(257..262) == Some(b"ustar") => Self::Tar,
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
#[derive(Default)]
struct Unpacked {
    database: Option<(String, File)>,
    wal: BTreeMap<String, File>,
    raft_snapshots: BTreeMap<String, File>,
}

impl Unpacked {
    /// Keeps a file if it is one of etcd, and looks into it if it is an archive.
    fn take(&mut self, path: &str, content: &mut dyn Read, depth: usize) -> Result<(), Problem> {
        let beginning = beginning(content).map_err(damaged)?;
        let content = &mut beginning.as_slice().chain(content);
        let name = path.rsplit(['/', '\\']).next().unwrap_or(path);
        match Format::of(&beginning) {
            // Beside a member's database are those that it was receiving or defragmenting.
            Format::Database if is_numbered_database(name) || name.starts_with("db.tmp") => {}
            Format::Database => match &self.database {
                Some((first, _)) => return Err(Problem::SeveralDatabases(first.clone(), path.to_owned())),
                None => self.database = Some((path.to_owned(), spool(content, "unpacking")?)),
            },
            _ if is_numbered(name, WAL) => drop(self.wal.insert(name.to_owned(), spool(content, "unpacking")?)),
            _ if is_numbered(name, RAFT_SNAPSHOT) => drop(self.raft_snapshots.insert(name.to_owned(), spool(content, "unpacking")?)),
            _ if depth >= DEPTH_MAX => {}
            Format::Gzip => self.take(path, &mut MultiGzDecoder::new(content), depth + 1)?,
            Format::Zstd => self.take(path, &mut zstd::Decoder::new(content).map_err(damaged)?, depth + 1)?,
            Format::Zip => self.take_zip(spool(content, "unpacking")?, depth)?,
            Format::Tar => self.take_tar(content, depth)?,
            Format::Empty | Format::Unsupported(_) | Format::Other => {}
        }
        Ok(())
    }

    fn take_tar(&mut self, content: &mut dyn Read, depth: usize) -> Result<(), Problem> {
        let mut tar = tar::Archive::new(content);
        for entry in tar.entries().map_err(damaged)? {
            let mut entry = entry.map_err(damaged)?;
            let path = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
            self.take(&path, &mut entry, depth + 1)?;
        }
        // The checksum of a compressed stream is at its end.
        io::copy(tar.into_inner(), &mut io::sink()).map(drop).map_err(damaged)
    }

    fn take_zip(&mut self, file: File, depth: usize) -> Result<(), Problem> {
        let damaged = |error: rawzip::Error| Problem::Archive(error.to_string());
        let mut buffer = vec![0; RECOMMENDED_BUFFER_SIZE];
        let zip = ZipArchive::from_file(file, &mut buffer).map_err(damaged)?;
        let mut headers = zip.entries(&mut buffer);
        while let Some(header) = headers.next_entry().map_err(damaged)? {
            let path = String::from_utf8_lossy(header.file_path().as_ref()).into_owned();
            let entry = zip.get_entry(header.wayfinder()).map_err(damaged)?;
            let content: Box<dyn Read> = match header.compression_method() {
                CompressionMethod::STORE => Box::new(entry.reader()),
                CompressionMethod::DEFLATE => Box::new(DeflateDecoder::new(entry.reader())),
                _ => return Err(Problem::Compression("a method of zip other than deflate")),
            };
            self.take(&path, &mut entry.verifying_reader(content), depth + 1)?;
        }
        Ok(())
    }
}

/// Whether a database is named like one that a member has received from its leader.
fn is_numbered_database(name: &str) -> bool {
    name.strip_suffix(".snap.db").is_some_and(|index| index.len() == 16 && index.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

#[expect(clippy::needless_pass_by_value, reason = "it is passed to `map_err`")]
fn damaged(error: io::Error) -> Problem {
    Problem::Archive(io_reason(&error))
}

/// A copy of a file that may be changed.
pub(super) fn copy(mut file: &File) -> Result<File, Problem> {
    file.rewind()?;
    spool(&mut file, "copying")
}

/// Writes all of `content` to a file without a name. It stops before the temporary directory is full.
fn spool(content: &mut dyn Read, activity: &'static str) -> Result<File, Problem> {
    let mut file = tempfile::tempfile().map_err(Problem::Unwritable)?;
    let mut progress = Progress::of(activity);
    let mut buffer = vec![0; 1 << 20];
    let free = free_bytes()?;
    let mut needed = SPARE_BYTES;
    loop {
        let read = content.read(&mut buffer).map_err(damaged)?;
        if read == 0 {
            file.rewind()?;
            return Ok(file);
        }
        needed += read as u64;
        if needed > free {
            return Err(Problem::NoRoom { needed, free });
        }
        file.write_all(&buffer[..read]).map_err(Problem::Unwritable)?;
        progress.add(read);
    }
}

/// Whether the temporary directory has room for so much.
pub(super) fn check_room(bytes: u64) -> Result<(), Problem> {
    let needed = bytes.saturating_add(SPARE_BYTES);
    let free = free_bytes()?;
    if needed > free { Err(Problem::NoRoom { needed, free }) } else { Ok(()) }
}

fn free_bytes() -> Result<u64, Problem> {
    let disk = nix::sys::statvfs::statvfs(&std::env::temp_dir()).map_err(|errno| Problem::Unwritable(errno.into()))?;
    #[allow(clippy::useless_conversion, reason = "it has 32 bits on macOS")]
    let blocks = u64::from(disk.blocks_available());
    Ok(blocks.saturating_mul(disk.fragment_size()))
}
