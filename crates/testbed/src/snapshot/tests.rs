//! The readers on small files that are built here. `tests/cluster/snapshot.rs` runs them on the files of a real etcd.

use std::fs;
use std::io::Write as _;

use prost::encoding::{bytes, uint64};
use tempfile::TempDir;

use super::raft::crc32c;
use super::tarball::tests::with_records;
use super::*;
use crate::release::zip::ZipError;
use crate::release::zip::tests::{FLAGS_AT, patched, stored};

const PAGE_BYTES: usize = 4096;
const ROOM_BYTES: u64 = 1 << 20;
/// The pages of [`database`] that follow the two meta pages.
const ROOT_PAGE: usize = 2;
const KEY_PAGE: usize = 3;

fn page_header(id: u64, kind: u16, elements: usize) -> Vec<u8> {
    [&id.to_le_bytes()[..], &kind.to_le_bytes(), &u16::try_from(elements).unwrap().to_le_bytes(), &[0; 4]].concat()
}

fn leaf(id: u64, entries: &[(&str, &[u8])]) -> Vec<u8> {
    let mut page = page_header(id, 2, entries.len());
    let mut data = Vec::new();
    for (number, (key, value)) in entries.iter().enumerate() {
        let distance = (entries.len() - number) * 16 + data.len();
        page.extend([0, distance, key.len(), value.len()].into_iter().flat_map(|field| u32::try_from(field).unwrap().to_le_bytes()));
        data.extend([key.as_bytes(), value].concat());
    }
    [page, data].concat()
}

fn inline_bucket(entries: &[(&str, &[u8])]) -> Vec<u8> {
    [vec![0; 16], leaf(0, entries)].concat()
}

fn meta_page(id: u64) -> Vec<u8> {
    let format = [0xED0C_DAED_u32, 2, 4096, 0].map(u32::to_le_bytes).concat();
    // The root page, its counter, the list of free pages, the number of pages, and the transaction.
    let fields = [format, [ROOT_PAGE as u64, 0, u64::MAX, 4, id].map(u64::to_le_bytes).concat()].concat();
    [&page_header(id, 4, 0)[..], &fields, &crate::bolt::fnv1a(&fields).to_le_bytes()].concat()
}

/// A database without members that has applied the log up to `applied_index`.
fn database(version: &str, applied_index: u64) -> Vec<u8> {
    let cluster = inline_bucket(&[("clusterVersion", version.as_bytes())]);
    let keys = [KEY_PAGE as u64, 0].map(u64::to_le_bytes).concat();
    let meta = inline_bucket(&[("consistent_index", &applied_index.to_be_bytes())]);
    let root = leaf(ROOT_PAGE as u64, &[("cluster", &cluster), ("key", &keys), ("meta", &meta)]);
    let key_value = Message::default().bytes(1, b"a").0;
    let mut pages = [meta_page(0), meta_page(1), root, leaf(KEY_PAGE as u64, &[("1", &key_value), ("2", &key_value)])];
    pages.iter_mut().for_each(|page| page.resize(PAGE_BYTES, 0));
    pages.concat()
}

/// A protobuf message, written by field number as etcd's `.proto` files define them.
#[derive(Default)]
struct Message(Vec<u8>);

impl Message {
    fn number(mut self, field: u32, value: u64) -> Self {
        uint64::encode(field, &value, &mut self.0);
        self
    }

    fn bytes(mut self, field: u32, value: &[u8]) -> Self {
        bytes::encode(field, &value.to_vec(), &mut self.0);
        self
    }
}

fn wal_record(kind: u64, data: &Message) -> Vec<u8> {
    let record = Message::default().number(1, kind).bytes(3, &data.0).0;
    let padding = record.len().next_multiple_of(8) - record.len();
    let mut frame = (record.len() as u64).to_le_bytes();
    frame[7] = if padding == 0 { 0 } else { 0x80 | u8::try_from(padding).unwrap() };
    [&frame[..], &record, &vec![0; padding]].concat()
}

fn entry(index: u64, request: &Message) -> Vec<u8> {
    wal_record(2, &Message::default().number(3, index).bytes(4, &request.0))
}

fn entries(indices: std::ops::RangeInclusive<u64>) -> Vec<u8> {
    indices.flat_map(|index| entry(index, &Message::default())).collect()
}

fn commit(index: u64) -> Vec<u8> {
    wal_record(3, &Message::default().number(3, index))
}

fn snapshot_record(index: u64, term: u64) -> Vec<u8> {
    wal_record(5, &Message::default().number(1, index).number(2, term))
}

/// A `.snap` file of term 2. Its v2 store has one key, which is named after the index: a blocker then shows which file was read.
fn snap_file(index: u64) -> Vec<u8> {
    let key = serde_json::json!({ "Path": format!("/1/at-{index}") });
    let store = serde_json::json!({ "Root": { "Path": "/", "Children": { "1": { "Path": "/1", "Children": { "key": key } } } } });
    let metadata = Message::default().number(2, index).number(3, 2);
    let snapshot = Message::default().bytes(1, store.to_string().as_bytes()).bytes(2, &metadata.0).0;
    Message::default().number(1, crc32c(&snapshot).into()).bytes(2, &snapshot).0
}

fn data_directory(database: &[u8], snap_files: &[&[u8]], wal: &[&[u8]]) -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    for (kind, files) in [("snap", snap_files), ("wal", wal)] {
        let folder = directory.path().join("member").join(kind);
        fs::create_dir_all(&folder).unwrap();
        for (number, content) in files.iter().enumerate() {
            fs::write(folder.join(format!("{:016x}-{number:016x}.{kind}", 0)), content).unwrap();
        }
    }
    fs::write(directory.path().join("member/snap/db"), database).unwrap();
    directory
}

/// Checks a path for members of etcd 3.`minor`.
fn check_for(minor: u16, path: &Path) -> Result<Vec<String>, Problem> {
    let etcd = EtcdBinary {
        path: PathBuf::new(),
        version: Version::new(3, minor, 0),
        git_sha: String::new(),
        go_version: String::new(),
        sha256: String::new(),
        known_bad: None,
    };
    check(path, Destination { etcd: &etcd, later: &[], members: 1, flags: &[] }, ROOM_BYTES)
}

fn check_file(content: &[u8]) -> Result<Vec<String>, Problem> {
    let mut file = tempfile::NamedTempFile::new().unwrap();
    file.write_all(content).unwrap();
    check_for(5, file.path())
}

/// The blockers of the upgrade to 3.6, for a member that has applied 30 entries.
fn blockers_of(snap_files: &[&[u8]], wal: &[&[u8]]) -> Vec<Blocker> {
    match check_for(6, data_directory(&database("3.5.0", 30), snap_files, wal).path()) {
        Ok(_) => Vec::new(),
        Err(Problem::Blocked(blockers)) => blockers,
        Err(other) => panic!("{other}"),
    }
}

fn content_of_snapshot(index: u64) -> [Blocker; 1] {
    [Blocker::V2Content { first: format!("/at-{index}") }]
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

#[test]
fn the_crc_is_castagnolis() {
    assert_eq!(crc32c(b"123456789"), 0xe306_9283);
}

#[test]
fn a_broken_snap_file_is_skipped() {
    let wal = [entries(1..=30), snapshot_record(10, 2), snapshot_record(20, 2), commit(30)].concat();
    let intact = snap_file(20);
    assert_eq!(blockers_of(&[&snap_file(10), &intact], &[&wal]), content_of_snapshot(20));
    let mut flipped = intact.clone();
    flipped[intact.iter().position(|byte| *byte == b'-').unwrap()] = b'+';
    for broken in [&[][..], &intact[..intact.len() / 2], &flipped] {
        assert_eq!(blockers_of(&[&snap_file(10), broken], &[&wal]), content_of_snapshot(10));
        assert_eq!(blockers_of(&[&snap_file(10), broken], &[]), content_of_snapshot(10), "without a WAL");
        assert_eq!(blockers_of(&[broken], &[&wal]), [], "the WAL is read from its first entry");
    }
}

#[test]
fn a_snap_file_is_skipped_unless_the_wal_records_it_as_committed() {
    let first_segment = [entries(1..=30), snapshot_record(10, 2), commit(30)].concat();
    for (case, second_segment, chosen) in [
        ("not recorded", Vec::new(), 10),
        ("recorded with another term", [snapshot_record(40, 1), commit(40)].concat(), 10),
        ("not committed", snapshot_record(40, 2), 10),
        ("committed", [snapshot_record(40, 2), commit(40)].concat(), 40),
    ] {
        assert_eq!(
            blockers_of(&[&snap_file(10), &snap_file(40)], &[&first_segment, &second_segment]),
            content_of_snapshot(chosen),
            "{case}"
        );
    }
}

#[test]
fn a_purged_wal_needs_a_snap_file_before_3_7() {
    let wal = [entries(15..=30), snapshot_record(20, 2), commit(30)].concat();
    let check_line = |minor| check_for(minor, data_directory(&database(&format!("3.{minor}.0"), 30), &[&[]], &[&wal]).path());
    assert!(matches!(check_line(6), Err(Problem::WalIncomplete(1))));
    check_line(7).unwrap();
}

#[test]
fn only_the_v2_requests_that_a_restart_replays_are_blockers() {
    let request = |index| entry(index, &Message::default().bytes(2, b"PUT").bytes(3, b"/1/a"));
    let replayed = [entries(1..=30), request(31)].concat();
    assert_eq!(blockers_of(&[], &[&replayed]), [Blocker::V2Requests { count: 1, first: "PUT /a".to_owned() }]);
    assert_eq!(blockers_of(&[], &[&replayed, &entries(31..=31)]), [], "a new leader has replaced it");
    assert_eq!(blockers_of(&[], &[&replayed[..replayed.len() - 9]]), [], "a crash has torn it");
}

#[test]
fn a_database_is_found_in_nested_archives_up_to_a_depth() {
    let database = database("3.5.0", 1);
    let nested = gzip(&stored(&[("readme", b"text"), ("a", &zstd::encode_all(&with_records(&[], &database)[..], 1).unwrap())]));
    assert_eq!(check_file(&nested).unwrap(), ["the database has 16 KiB, written by etcd 3.5"]);
    assert!(matches!(check_file(&gzip(&nested)), Err(Problem::NoDatabase)));
    let encrypted = patched(stored(&[("db", &database)]), FLAGS_AT, 1);
    assert!(matches!(check_file(&encrypted), Err(Problem::UnsupportedZip(ZipError::Encrypted))));
}

#[test]
fn a_sparse_file_must_fit_into_the_room_with_its_holes() {
    let sparse = |data: &[u8], size: u64| {
        with_records(&[("GNU.sparse.size", &size.to_string()), ("GNU.sparse.map", &format!("0,{}", data.len()))], data)
    };
    let database = database("3.5.0", 1);
    check_file(&sparse(&database, ROOM_BYTES / 2)).unwrap();
    for data in [database.clone(), with_records(&[], &database)] {
        assert!(matches!(check_file(&sparse(&data, 1 << 60)), Err(Problem::NoRoom { .. })));
    }
    assert!(matches!(check_file(&sparse(b"not of etcd", 1 << 60)), Err(Problem::NoDatabase)), "it is skipped");
}

#[test]
fn unpacking_stops_when_the_room_is_used_up() {
    let mut database = database("3.5.0", 1);
    database.resize(2 << 20, 0);
    assert!(matches!(check_file(&gzip(&database)), Err(Problem::NoRoom { free: ROOM_BYTES, .. })));
}

#[test]
fn one_intact_meta_page_is_enough() {
    let mut database = database("3.5.0", 1);
    database[PAGE_BYTES + 40] ^= 1;
    check_file(&database).unwrap();
    database[40] ^= 1;
    assert!(matches!(check_file(&database), Err(Problem::Damaged(_))));
}

#[test]
fn a_malformed_tree_is_damage() {
    let branch_to = |child: u64| [&page_header(KEY_PAGE as u64, 1, 1)[..], &[0; 8], &child.to_le_bytes()].concat();
    let key_value = Message::default().bytes(1, b"a").0;
    let mut overlapping = leaf(KEY_PAGE as u64, &[("1", &key_value), ("2", &key_value)]);
    // The distance from the second element to its key, which is now that of the first.
    overlapping[36] = 16;
    for (case, page) in [
        ("a cycle", branch_to(KEY_PAGE as u64)),
        ("a child beyond the end", branch_to(4)),
        ("another page's id", leaf(7, &[])),
        ("more elements than fit", page_header(KEY_PAGE as u64, 2, 1000)),
        ("entries that overlap", overlapping),
    ] {
        let mut database = database("3.5.0", 1);
        database[KEY_PAGE * PAGE_BYTES..][..page.len()].copy_from_slice(&page);
        assert!(matches!(check_file(&database), Err(Problem::Damaged(_))), "{case}");
    }
}
