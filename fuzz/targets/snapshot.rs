//! What `--snapshot` reads: a database, a data directory with its WAL and `.snap` files, or an archive of either.
//!
//! An input without a separator is one file. Otherwise it is a data directory in parts, and the first byte of each selects its kind: see
//! [`write_directory`]. Checksums are corrected, so that a mutation reaches the code behind them.
#![no_main]

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use libfuzzer_sys::fuzz_target;
use ticketcd_fuzz::{memory_directory, split, write};
use ticketcd_testbed::release::{EtcdBinary, Version};
use ticketcd_testbed::snapshot::{self, Destination};

const SEPARATOR: &[u8] = b"\n--part ";
const PAGE_BYTES: usize = 4096;
const TAR_BLOCK_BYTES: usize = 512;
/// For all that is unpacked from one input.
const ROOM_BYTES: u64 = 2 << 20;

static DIRECTORY: LazyLock<PathBuf> = LazyLock::new(|| memory_directory().keep());

/// Data of 3.5 is checked for the blockers of this upgrade. No binary is run.
static ETCD: LazyLock<[EtcdBinary; 2]> = LazyLock::new(|| [etcd(6), etcd(7)]);

fn etcd(minor: u16) -> EtcdBinary {
    EtcdBinary {
        path: PathBuf::new(),
        version: Version::new(3, minor, 0),
        git_sha: String::new(),
        go_version: String::new(),
        sha256: String::new(),
        known_bad: None,
    }
}

fuzz_target!(|input: &[u8]| {
    match split(input, SEPARATOR).as_slice() {
        [file] => {
            let path = DIRECTORY.join("backup");
            write(&path, &with_tar_checksums(file));
            check(&path, &ETCD[0]);
        }
        [release, parts @ ..] => {
            let path = DIRECTORY.join("member");
            write_directory(&path, parts);
            check(&path, &ETCD[usize::from(*release == b"7")]);
            fs::remove_dir_all(path).expect("a directory in memory");
        }
        [] => {}
    }
});

fn check(path: &Path, etcd: &EtcdBinary) {
    if let Err(problem) = snapshot::check(path, Destination { etcd, later: &[], members: 1, flags: &[] }, ROOM_BYTES) {
        assert!(!problem.to_string().is_empty());
    }
}

fn write_directory(member: &Path, parts: &[&[u8]]) {
    for folder in ["snap", "wal"] {
        fs::create_dir_all(member.join(folder)).expect("a directory in memory");
    }
    let mut database = Vec::new();
    for (number, part) in parts.iter().enumerate().take(64) {
        let name = format!("{:016x}-{number:016x}", 0);
        match part {
            // A page of the database without its trailing zeros, which would attract most mutations.
            [b'p', page @ ..] => database.extend(padded_page(page)),
            // What follows the last page, such as a snapshot's hash.
            [b't', trailer @ ..] => database.extend(trailer),
            [b'w', segment @ ..] => write(&member.join(format!("wal/{name}.wal")), segment),
            [b's', snapshot @ ..] => write(&member.join(format!("snap/{name}.snap")), &snap_file(snapshot)),
            [b'S', file @ ..] => write(&member.join(format!("snap/{name}.snap")), file),
            _ => {}
        }
    }
    write(&member.join("snap/db"), &database);
}

/// A meta page of bbolt has its magic number at 16, and at 72 the FNV-1a hash from there on.
fn padded_page(content: &[u8]) -> Vec<u8> {
    let mut page = content.to_vec();
    page.resize(content.len().max(1).next_multiple_of(PAGE_BYTES), 0);
    if page[16..20] == 0xED0C_DAED_u32.to_le_bytes() {
        let hash =
            page[16..72].iter().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3));
        page[72..80].copy_from_slice(&hash.to_le_bytes());
    }
    page
}

/// Wraps a snapshot of Raft in a message with its CRC-32C.
fn snap_file(snapshot: &[u8]) -> Vec<u8> {
    let shift = |crc: u32, _| (crc >> 1) ^ ((crc & 1) * 0x82f6_3b78);
    let crc = !snapshot.iter().fold(u32::MAX, |crc, byte| (0..8).fold(crc ^ u32::from(*byte), shift));
    [&[0x08][..], &varint(crc.into()), &[0x12], &varint(snapshot.len() as u64), snapshot].concat()
}

fn varint(mut number: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    while number >= 0x80 {
        bytes.push(number as u8 | 0x80);
        number >>= 7;
    }
    bytes.push(number as u8);
    bytes
}

/// A tar header has `ustar` at 257, and at 148 the sum of its bytes in octal.
fn with_tar_checksums(file: &[u8]) -> Vec<u8> {
    let mut file = file.to_vec();
    for header in file.as_chunks_mut::<TAR_BLOCK_BYTES>().0.iter_mut().filter(|block| block[257..].starts_with(b"ustar")) {
        header[148..156].fill(b' ');
        let sum: u32 = header.iter().copied().map(u32::from).sum();
        header[148..155].copy_from_slice(format!("{sum:06o}\0").as_bytes());
    }
    file
}
