//! The records that each sync of a member's WAL makes durable.
//!
//! A segment is read when it is synced, from where the last sync ended, so no write needs decoding. etcd flushes whole records before it
//! syncs. If a build does not, a record that is only partly written counts for the next sync.

use std::collections::HashMap;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use parking_lot::Mutex;
use ticketcd_history::MemberIndex;
use ticketcd_history::protocol::{LogPosition, Step, WalRecord};

use super::Observer;
use super::raftpb::{HardState, SnapshotRecord};
use super::wal::{Payload, Record};

/// Records the WAL of one member. Its disk knows each file by a number.
#[derive(Debug)]
pub(crate) struct WalTap {
    member: MemberIndex,
    observer: Observer,
    segments: Mutex<HashMap<u64, Offsets>>,
}

#[derive(Debug, Default)]
struct Offsets {
    /// Up to here it is synced and recorded.
    recorded: u64,
    /// The end of the last write since it was opened. etcd only appends, so what follows is left over from before, and may be torn:
    /// etcd syncs a torn segment when it closes it for the repair.
    written: u64,
}

/// The records of a segment that no recorded sync covers.
pub(crate) struct Unsynced {
    number: u64,
    pub(super) records: Vec<WalRecord>,
    /// The offset behind the last of them.
    end: u64,
    /// Whether nothing but free space, or the beginning of a record, follows them.
    pub(super) is_whole: bool,
}

impl WalTap {
    pub(crate) fn new(member: MemberIndex, observer: Observer) -> Self {
        observer.record(member, Step::WalObserved);
        Self { member, observer, segments: Mutex::default() }
    }

    /// Whether a file of a data directory is a segment. The first one is prepared in `wal.tmp`, each later one as `N.tmp`.
    pub(crate) fn is_segment(path: &Path) -> bool {
        let is_in_wal = path.parent().and_then(Path::file_stem).is_some_and(|directory| directory == "wal");
        is_in_wal && path.extension().is_some_and(|extension| extension == "wal" || extension == "tmp")
    }

    /// A segment was opened, as each is after a restart.
    pub(crate) fn opened(&self, number: u64, segment: &File) {
        self.segments.lock().entry(number).or_default().written = 0;
        let Unsynced { records, .. } = self.read(number, segment, u64::MAX);
        if !records.is_empty() {
            self.observer.record(self.member, Step::Recovered(records));
        }
    }

    /// A part of a segment is written. After a crash during a cut, etcd overwrites the segment that it had prepared.
    pub(crate) fn written(&self, number: u64, part: Range<u64>) {
        let mut segments = self.segments.lock();
        let offsets = segments.entry(number).or_default();
        offsets.written = part.end;
        if part.start < offsets.recorded {
            offsets.recorded = 0;
        }
    }

    /// What a sync that begins now will cover.
    pub(crate) fn unsynced(&self, number: u64, segment: &File) -> Unsynced {
        let written = self.segments.lock().entry(number).or_default().written;
        self.read(number, segment, written)
    }

    fn read(&self, number: u64, segment: &File, until: u64) -> Unsynced {
        let end = self.segments.lock().entry(number).or_default().recorded;
        let mut unsynced = Unsynced { number, records: Vec::new(), end, is_whole: false };
        unsynced.is_whole = unsynced.read(segment, until).is_ok();
        unsynced
    }

    /// That sync has completed.
    pub(crate) fn synced(&self, Unsynced { number, records, end, is_whole }: Unsynced) {
        self.segments.lock().entry(number).or_default().recorded = end;
        self.observer.record(self.member, if is_whole { Step::Synced(records) } else { Step::UndecodedWal });
    }
}

impl Unsynced {
    /// Reads up to an offset, the end of the file, or the zeros that etcd has preallocated.
    fn read(&mut self, segment: &File, until: u64) -> io::Result<()> {
        let length = segment.metadata()?.len();
        let size = length.min(until);
        while self.end < size {
            let mut offset = self.end;
            let read_exact = |buffer: &mut [u8]| {
                let start = offset;
                offset += buffer.len() as u64;
                // The preallocated zeros would complete the record, and it would decode as an entry that nobody wrote.
                if offset > size { Err(io::ErrorKind::UnexpectedEof.into()) } else { segment.read_exact_at(buffer, start) }
            };
            let (record, padding) = match Record::read(read_exact, length) {
                Ok(Some(read)) => read,
                Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => return Err(error),
                _ => break,
            };
            self.records.extend(record.into_payload()?.map(recorded));
            self.end = offset + u64::from(padding);
        }
        Ok(())
    }
}

/// What the history keeps of a record.
fn recorded(payload: Payload) -> WalRecord {
    match payload {
        Payload::Entry(entry) => WalRecord::Entry(entry.recorded()),
        Payload::HardState(HardState { term, vote, commit }) => WalRecord::HardState { term, vote, commit },
        Payload::Snapshot(SnapshotRecord { term, index, .. }) => WalRecord::Snapshot(LogPosition { term, index }),
    }
}
