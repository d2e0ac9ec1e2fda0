//! The format of a WAL segment: a sequence of records, each behind a header with its length, and padded to a multiple of eight bytes.

use std::io::{self, ErrorKind};

use prost::Message;
use prost::bytes::Bytes;

use super::raftpb::{Entry, HardState, MESSAGE_BYTES_MAX, SnapshotRecord};

/// The kinds of records.
pub(super) const ENTRY_RECORD: u64 = 2;
const STATE_RECORD: u64 = 3;
const SNAPSHOT_RECORD: u64 = 5;

#[derive(Message)]
pub(crate) struct Record {
    #[prost(uint64, tag = "1")]
    pub(super) kind: u64,
    #[prost(bytes = "bytes", tag = "3")]
    pub(crate) data: Bytes,
}

/// The content of a record.
pub(crate) enum Payload {
    Entry(Entry),
    HardState(HardState),
    Snapshot(SnapshotRecord),
}

impl Record {
    /// Reads the next record, and returns it with the number of padding bytes that the caller must skip. Returns `None` at the zeros
    /// that etcd has preallocated.
    ///
    /// # Errors
    /// At the end of the file, and when the record is torn: incomplete, malformed or longer than `length_max`.
    pub(crate) fn read(mut read_exact: impl FnMut(&mut [u8]) -> io::Result<()>, length_max: u64) -> io::Result<Option<(Self, u8)>> {
        // Seven bytes of length, and one whose lowest three bits are the padding.
        let mut header = [0; 8];
        read_exact(&mut header)?;
        let padding = std::mem::take(&mut header[7]) & 0b111;
        let length = u64::from_le_bytes(header);
        if length == 0 {
            return Ok(None);
        }
        let length = usize::try_from(length).ok().filter(|_| length <= length_max.min(MESSAGE_BYTES_MAX));
        let mut bytes = vec![0; length.ok_or(ErrorKind::InvalidData)?];
        read_exact(&mut bytes)?;
        Ok(Some((Self::decode(Bytes::from(bytes))?, padding)))
    }

    /// Decodes its data. Returns `None` for checksums and metadata.
    pub(crate) fn into_payload(self) -> Result<Option<Payload>, prost::DecodeError> {
        Ok(Some(match self.kind {
            ENTRY_RECORD => Payload::Entry(Entry::decode(self.data)?),
            STATE_RECORD => Payload::HardState(HardState::decode(self.data)?),
            SNAPSHOT_RECORD => Payload::Snapshot(SnapshotRecord::decode(self.data)?),
            _ => return Ok(None),
        }))
    }
}
