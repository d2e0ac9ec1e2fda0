//! What several targets need.

use std::fs;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tempfile::TempDir;
use ticketcd_history::event::Event;
use ticketcd_history::reader::HistoryReader;
use ticketcd_history::run_dir::RunDir;
use ticketcd_history::run_info::RunInfo;
use ticketcd_judge::checks::standard_checks;
use ticketcd_judge::core::engine::Judge;
use ticketcd_synth::{Size, run_info, write_run};

/// The run that targets change a part of.
pub const SIZE: Size = Size { operations: 40, tickets: 2, buyers: 3, seed: 9 };

/// A temporary directory. `run.sh` puts these in memory, because a target writes thousands of files a second.
pub fn memory_directory() -> TempDir {
    tempfile::tempdir().expect("a directory")
}

/// A small synthetic run. Its directory stays until the process ends.
pub struct Run {
    pub info: RunInfo,
    pub directory: PathBuf,
    pub events: Arc<Vec<Event>>,
}

impl Run {
    pub fn synthetic() -> Self {
        let directory = memory_directory().keep();
        let info = run_info(&SIZE, None);
        write_run(&directory, &info, &SIZE, None).expect("a synthetic run");
        let reader = HistoryReader::open(&RunDir::new(&directory).history()).expect("its history");
        let events = Arc::new(reader.map(|event| event.expect("an event")).collect());
        Self { info, directory, events }
    }
}

/// Judges events with all checks, on this thread.
pub fn judge(info: &RunInfo, directory: Option<&Path>, batches: impl Iterator<Item = Arc<Vec<Event>>>) {
    let mut judge = Judge::new(info, standard_checks(info));
    for batch in batches {
        judge.observe_batch(&batch);
    }
    judge.finish_flawed(directory, Vec::new());
}

/// Reads a history and judges what it holds.
pub fn read_and_judge(info: &RunInfo, path: &Path) {
    let Ok(mut reader) = HistoryReader::open(path) else { return };
    let batches = std::iter::from_fn(|| {
        let mut events = Vec::new();
        matches!(reader.next_batch(&mut events), Ok(true)).then(|| Arc::new(events))
    });
    judge(info, None, batches);
}

/// A history file of one frame with these records. Their lengths are made right, so that what is changed is an event and not where
/// it ends.
pub fn history_of(records: &[u8], version: u32) -> Vec<u8> {
    let (mut plain, mut count, mut rest) = (Vec::with_capacity(records.len()), 0_u32, records);
    while let Some((length, behind)) = rest.split_first_chunk::<4>() {
        let length = (u32::from_le_bytes(*length) as usize).min(behind.len());
        let (record, behind) = behind.split_at(length);
        plain.extend_from_slice(&(length as u32).to_le_bytes());
        plain.extend_from_slice(record);
        (count, rest) = (count + 1, behind);
    }
    let header = [&b"TKTHIST\n"[..], &version.to_le_bytes()].concat();
    let compressed = zstd::bulk::compress(&plain, 1).expect("compression");
    let chain: [u8; 32] = blake3::hash(&header).into();
    let numbers = [compressed.len() as u32 + 4, plain.len() as u32, count, 0];
    let frame = [numbers.map(u32::to_le_bytes).concat(), chain.to_vec(), compressed].concat();
    let hash = blake3::hash(&frame);
    [&header[..], &frame, &hash.as_bytes()[..4]].concat()
}

/// The same file with the lengths, numbers, hashes and checksums of its frames made right, so that what is changed is what they hold
/// and not whether it is read.
pub fn mended(history: &[u8]) -> Vec<u8> {
    let Some((header, mut rest)) = history.split_first_chunk::<12>() else { return history.to_vec() };
    let (mut mended, mut chain, mut number) = (header.to_vec(), <[u8; 32]>::from(blake3::hash(header)), 0_u32);
    while let Some((head, behind)) = rest.split_first_chunk::<48>() {
        let claimed = u32::from_le_bytes([head[0], head[1], head[2], head[3]]) as usize;
        // What stands behind it is its checksum.
        let length = claimed.min(behind.len()).saturating_sub(4);
        let (content, behind) = behind.split_at(length);
        let mut frame = [&(length as u32 + 4).to_le_bytes(), &head[4..12], &number.to_le_bytes(), &chain, content].concat();
        chain = blake3::hash(&frame).into();
        frame.extend(&chain[..4]);
        mended.extend(frame);
        (number, rest) = (number + 1, behind.get(4..).unwrap_or_default());
    }
    mended.extend(rest);
    mended
}

/// The records of the first frame of a history, as [`history_of`] takes them, and the format's version.
pub fn records_of(history: &[u8]) -> (Vec<u8>, u32) {
    let number = |at: usize| u32::from_le_bytes(history[at..at + 4].try_into().expect("four bytes"));
    // All frames are one stream, which this is the beginning of. Behind it is a checksum.
    let mut plain = vec![0; number(16) as usize];
    let mut stream = zstd::stream::read::Decoder::new(&history[60..56 + number(12) as usize]).expect("a stream");
    stream.read_exact(&mut plain).expect("a frame");
    (plain, number(8))
}

/// The parts of an input between the occurrences of `separator`. Unlike a length, a separator survives insertions and deletions.
pub fn split<'input>(input: &'input [u8], separator: &[u8]) -> Vec<&'input [u8]> {
    let mut parts = Vec::new();
    let mut rest = input;
    while let Some(position) = memchr::memmem::find(rest, separator) {
        parts.push(&rest[..position]);
        rest = &rest[position + separator.len()..];
    }
    parts.push(rest);
    parts
}

/// Writes a file of a run.
pub fn write(path: &Path, bytes: &[u8]) {
    fs::write(path, bytes).expect("a file in memory");
}
