//! The layout of `history.zst`.
//!
//! ```text
//! file    = "TKTHIST\n"  format version: u32  frame*  [closing frame]
//! frame   = compressed bytes: u32  bytes: u32  records: u32  number: u32  chain: 32 bytes  compressed  checksum: 4 bytes
//! record  = bytes: u32  an event in CBOR
//! closing = a frame without records, whose content is a `Closing` in CBOR
//! ```
//! All numbers are little-endian, and the checksum counts towards the compressed bytes. All frames form one zstd stream, so that a frame
//! can refer to the data of earlier ones. The stream is flushed after each frame, so every complete frame is readable even after a crash.
//!
//! Frames are numbered from 0. Each carries the BLAKE3 hash of the previous frame, which in turn covers everything before it, so a reader
//! notices a frame that was removed, duplicated, swapped or replaced. A frame's checksum is the beginning of its own hash. The closing
//! frame contains the totals and the hashes of the files that belong to the history. A history without it was not finished.
//!
//! Up to format version 4, a frame's header is followed only by a separate zstd frame, which has zstd's own checksum. Its chain is the
//! SHA-256 of the previous frame's chain and the previous frame itself.

use sha2::{Digest, Sha256};

use crate::coding::recorded;

pub(crate) const MAGIC: [u8; 8] = *b"TKTHIST\n";

/// Bytes before the first frame.
pub(crate) const FILE_HEADER_BYTES: usize = MAGIC.len() + 4;

/// Bytes before the compressed bytes of a frame.
pub(crate) const FRAME_HEADER_BYTES: usize = 16 + CHAIN_BYTES;

const CHAIN_BYTES: usize = 32;

pub(crate) const RECORD_HEADER_BYTES: usize = 4;

/// The length of the checksum that follows a frame's compressed bytes. The checksum is the beginning of the frame's hash.
pub(crate) const CHECKSUM_BYTES: usize = 4;

/// Repetitions are found over 2 MiB, as a power of two. Over more, a history is hardly smaller.
pub(crate) const WINDOW_LOG: u32 = 21;

/// The first format version whose frames are one stream.
pub(crate) const STREAM_VERSION: u32 = 5;

/// The most a frame of one record may hold, uncompressed and compressed. A header with a larger size is damaged.
pub(crate) const FRAME_BYTES_MAX: usize = 64 << 20;

/// The most a frame of several records may hold, uncompressed: what decoding one frame takes is bounded.
pub const SHARED_FRAME_BYTES_MAX: usize = 1 << 20;

/// The most records of a frame. An event takes many times the memory of its shortest record.
pub(crate) const RECORDS_MAX: u32 = 1 << 14;

/// A hash of everything before a frame.
pub(crate) type Chain = [u8; CHAIN_BYTES];

/// What stands before the compressed bytes of a frame.
pub(crate) struct FrameHeader {
    /// Compressed bytes that follow, with the checksum.
    pub(crate) compressed_bytes: u32,
    /// Bytes they decompress to.
    pub(crate) bytes: u32,
    /// Records in them; none in the closing frame.
    pub(crate) records: u32,
    /// Frames before it.
    pub(crate) number: u32,
    /// The hash of everything before it.
    pub(crate) chain: Chain,
}

/// The content of the last frame of a finished history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Closing {
    pub events: u64,
    /// The files that belong to the history, as they were when it was finished.
    pub files: Vec<BoundFile>,
}

recorded!(Closing { events, files });

/// A file that belongs to a history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BoundFile {
    /// Its path, relative to the run directory.
    pub name: String,
    /// SHA-256 of its bytes.
    pub sha256: [u8; 32],
}

recorded!(BoundFile { name, sha256 });

/// The hash of a frame without its checksum, which the next one carries, from format version 5 on. In one piece, BLAKE3 hashes its
/// chunks side by side.
pub(crate) fn frame_hash(encoded: &[u8]) -> Chain {
    blake3::hash(encoded).into()
}

/// The hash that the first frame carries.
pub(crate) fn first_chain(version: u32, file_header: &[u8]) -> Chain {
    if version < STREAM_VERSION { Sha256::digest(file_header).into() } else { blake3::hash(file_header).into() }
}

/// The hash that the frame behind a frame carries, up to format version 4.
pub(crate) fn older_chain(header: &FrameHeader, compressed: &[u8]) -> Chain {
    Sha256::new().chain_update(header.chain).chain_update(header.encode()).chain_update(compressed).finalize().into()
}

impl FrameHeader {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let numbers = [self.compressed_bytes, self.bytes, self.records, self.number].map(u32::to_le_bytes);
        [numbers.as_flattened(), &self.chain].concat()
    }

    /// `None` when the numbers cannot be those of a frame.
    pub(crate) fn decode(encoded: &[u8; FRAME_HEADER_BYTES]) -> Option<Self> {
        let (numbers, chain) = encoded.split_last_chunk()?;
        let numbers: [[u8; 4]; 4] = numbers.as_chunks::<4>().0.try_into().ok()?;
        let [compressed_bytes, bytes, records, number] = numbers.map(u32::from_le_bytes);
        let header = Self { compressed_bytes, bytes, records, number, chain: *chain };
        let bytes_max = if records == 1 { FRAME_BYTES_MAX } else { SHARED_FRAME_BYTES_MAX };
        let plausible = (1..=FRAME_BYTES_MAX).contains(&(compressed_bytes as usize))
            && (1..=bytes_max).contains(&(bytes as usize))
            && records <= RECORDS_MAX;
        if plausible { Some(header) } else { None }
    }
}
