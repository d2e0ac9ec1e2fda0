//! Writes `history.zst`.

use std::fs::File;
use std::io::{self, Write};
use std::path::Path;
use std::time::{Duration, Instant};

use zstd::stream::raw::CParameter;
use zstd::stream::write::Encoder;

use crate::coding::{Output, Recorded as _};
use crate::event::Event;
use crate::frame::{
    BoundFile, CHECKSUM_BYTES, Chain, Closing, FRAME_BYTES_MAX, FrameHeader, MAGIC, RECORD_HEADER_BYTES, RECORDS_MAX,
    SHARED_FRAME_BYTES_MAX, WINDOW_LOG, first_chain, frame_hash,
};
use crate::run_info::FORMAT_VERSION;

/// A frame is ended when it has this many bytes and records. More would only keep more events in memory while they are checked.
const FRAME_BYTES: usize = 64 << 10;
const FRAME_RECORDS: u32 = 1 << 9;

/// A frame of large records grows to this size instead. A value is written once in each frame that mentions it, so a frame should reach
/// from a write to its deliveries, and from one list to the next.
const LARGE_FRAME_BYTES: usize = SHARED_FRAME_BYTES_MAX / 4 * 3;
/// Each reference to a key-value takes as much memory as a whole one once it is read.
const FRAME_REFERENCES: u32 = 1 << 14;

/// A frame is ended when its first event has waited this long. Together with the time until the next [`HistoryWriter::flush_if_due`],
/// this means that a crash of ticketcd loses at most 250 ms of events.
const FRAME_AGE: Duration = Duration::from_millis(200);

/// Speed matters more than the last few percent of compression.
const COMPRESSION_LEVEL: i32 = 1;

/// The size of the compressor's hash table, as a power of two. The default of 14 does not stay in the CPU's cache beside a load.
const HASH_LOG: u32 = 12;

/// Takes the frames of a history, in their order.
pub trait FrameSink {
    /// Writes a frame with this many records. It may leave `content` empty.
    fn write(&mut self, content: &mut Vec<u8>, records: u32) -> io::Result<()>;

    /// Returns when every frame is on disk.
    fn finish(self) -> io::Result<()>;
}

/// Compresses frames and links them in a hash chain. Each frame is written to the file in one piece, without buffering.
pub struct FrameFile {
    file: File,
    compressor: Encoder<'static, Vec<u8>>,
    /// The number of frames written so far.
    frames: u32,
    /// The hash of everything written so far.
    chain: Chain,
}

impl FrameFile {
    /// Creates the file.
    ///
    /// # Errors
    /// When it exists already or cannot be created.
    pub fn create(path: &Path) -> io::Result<Self> {
        let mut file = File::create_new(path)?;
        let header = [&MAGIC[..], &FORMAT_VERSION.to_le_bytes()[..]].concat();
        file.write_all(&header)?;
        let mut compressor = Encoder::new(Vec::new(), COMPRESSION_LEVEL)?;
        compressor.window_log(WINDOW_LOG)?;
        compressor.set_parameter(CParameter::HashLog(HASH_LOG))?;
        Ok(Self { file, compressor, frames: 0, chain: first_chain(FORMAT_VERSION, &header) })
    }
}

impl FrameSink for FrameFile {
    fn write(&mut self, content: &mut Vec<u8>, records: u32) -> io::Result<()> {
        self.compressor.write_all(content)?;
        self.compressor.flush()?;
        let size = |bytes: usize| u32::try_from(bytes).map_err(io::Error::other);
        let encoded = self.compressor.get_mut();
        let header = FrameHeader {
            compressed_bytes: size(encoded.len() + CHECKSUM_BYTES)?,
            bytes: size(content.len())?,
            records,
            number: self.frames,
            chain: self.chain,
        };
        encoded.splice(..0, header.encode());
        self.chain = frame_hash(encoded);
        encoded.extend(self.chain.iter().take(CHECKSUM_BYTES));
        self.file.write_all(encoded)?;
        encoded.clear();
        self.frames = self.frames.checked_add(1).ok_or_else(|| io::Error::other("the history has reached its limit of 2^32 frames"))?;
        Ok(())
    }

    fn finish(self) -> io::Result<()> {
        self.file.sync_all()
    }
}

/// Encodes events into the frames of a history file.
pub struct HistoryWriter<Frames = FrameFile> {
    frames: Frames,
    frame: Output,
    records: u32,
    began: Option<Instant>,
    /// Events in the frames that have ended.
    events: u64,
}

impl HistoryWriter {
    /// Creates the file.
    ///
    /// # Errors
    /// When it exists already or cannot be created.
    pub fn create(path: &Path) -> io::Result<Self> {
        FrameFile::create(path).map(Self::new)
    }
}

impl<Frames: FrameSink> HistoryWriter<Frames> {
    pub fn new(frames: Frames) -> Self {
        Self { frames, frame: Output::default(), records: 0, began: None, events: 0 }
    }

    /// Adds an event. It is in the file after the next [`flush`](Self::flush), at the latest when the frame is full.
    ///
    /// # Errors
    /// When the file cannot be written, or the event is larger than a frame may be.
    pub fn append(&mut self, event: &Event) -> io::Result<()> {
        let is_alone = self.records == 0;
        let start = self.frame.bytes.len();
        self.frame.bytes.extend_from_slice(&[0; RECORD_HEADER_BYTES]);
        encode(event, &mut self.frame);
        let bytes = self.frame.bytes.len() - start - RECORD_HEADER_BYTES;
        let bytes_max = if is_alone { FRAME_BYTES_MAX } else { SHARED_FRAME_BYTES_MAX };
        if self.frame.bytes.len() > bytes_max {
            // End the frame without this event, and make sure that later events cannot refer to it. It may fit into a frame of its own.
            self.frame.bytes.truncate(start);
            self.flush()?;
            self.frame.written.clear();
            if is_alone {
                let message = format!("an event of {bytes} bytes is too large to be recorded");
                return Err(io::Error::new(io::ErrorKind::InvalidData, message));
            }
            return self.append(event);
        }
        // A frame is far smaller than 4 GiB.
        self.frame.bytes[start..start + RECORD_HEADER_BYTES].copy_from_slice(&(bytes as u32).to_le_bytes());
        self.records += 1;
        self.began.get_or_insert_with(Instant::now);
        let bytes_wanted = if self.records >= FRAME_RECORDS { FRAME_BYTES } else { LARGE_FRAME_BYTES };
        let is_full =
            self.frame.bytes.len() >= bytes_wanted || self.frame.written.references() >= FRAME_REFERENCES || self.records == RECORDS_MAX;
        if is_full { self.flush() } else { Ok(()) }
    }

    /// Ends the frame if its first event has waited for 200 ms. Call it at least every 50 ms. It usually only reads the clock.
    pub fn flush_if_due(&mut self) -> io::Result<()> {
        if self.began.is_some_and(|began| began.elapsed() >= FRAME_AGE) { self.flush() } else { Ok(()) }
    }

    /// Ends the frame. With a [`FrameFile`], everything appended so far can then be read from the file.
    pub fn flush(&mut self) -> io::Result<()> {
        if self.records == 0 {
            return Ok(());
        }
        self.write_frame()
    }

    fn write_frame(&mut self) -> io::Result<()> {
        let bytes = self.frame.bytes.len();
        self.frames.write(&mut self.frame.bytes, self.records)?;
        self.events += u64::from(self.records);
        self.frame.bytes.clear();
        // The next frame is likely to be as large, and growing would copy it.
        self.frame.bytes.reserve(bytes.clamp(FRAME_BYTES, SHARED_FRAME_BYTES_MAX) + (16 << 10));
        self.frame.written.clear();
        self.records = 0;
        self.began = None;
        Ok(())
    }

    /// Ends the last frame, writes the closing frame and syncs the file to disk. `files` are the run's other files that belong to the
    /// history. They must not change afterwards.
    pub fn finish(mut self, files: Vec<BoundFile>) -> io::Result<()> {
        self.flush()?;
        Closing { events: self.events, files }.encode(&mut self.frame);
        self.write_frame()?;
        self.frames.finish()
    }
}

/// This is not generic, so that it is compiled here, and not in a package that is optimised for size.
#[inline(never)]
fn encode(event: &Event, frame: &mut Output) {
    event.encode(frame);
}
