//! Reads `history.zst` up to its end, or up to the first frame that is incomplete or damaged.

use std::fs::File;
use std::io::{self, BufReader, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::vec;

use zstd::stream::raw::{DParameter, Decoder as Decompressor, InBuffer, Operation as _, OutBuffer};

use crate::coding::{Input, Recorded as _};
use crate::dictionary;
use crate::event::Event;
use crate::frame::{
    CHECKSUM_BYTES, Chain, Closing, FILE_HEADER_BYTES, FRAME_HEADER_BYTES, FrameHeader, MAGIC, RECORD_HEADER_BYTES, STREAM_VERSION,
    WINDOW_LOG, first_chain, frame_hash, older_chain,
};
use crate::integrity::{ChainBreak, Tail};
use crate::read_progress::ReadProgress;
use crate::run_file::{self, RunFileError, io_reason};
use crate::run_info::{FORMAT_VERSION, OLDEST_FORMAT_VERSION};
use crate::spares::Spares;

/// Larger frames are rare, and their memory is not worth keeping.
const SPARE_BYTES_MAX: usize = 1 << 20;

/// A history file cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum HistoryError {
    /// The file cannot be read.
    #[error("{}: {}", path.display(), io_reason(error))]
    Io { path: PathBuf, error: io::Error },
    /// The file is not safe to read, for example because it is a symbolic link.
    #[error("{0}")]
    File(RunFileError),
    /// The file does not begin like a history.
    #[error("{}: this file is not a ticketcd history", path.display())]
    NotAHistory { path: PathBuf },
    /// A newer version of the tool wrote it.
    #[error("{}: format version {found} is newer than {FORMAT_VERSION}, the newest that this version of ticketcd reads", path.display())]
    TooNew { path: PathBuf, found: u32 },
    /// An older version of the tool wrote it.
    #[error("{}: format version {found} is older than {OLDEST_FORMAT_VERSION}, the oldest that this version of ticketcd reads: use the version of ticketcd that wrote it", path.display())]
    TooOld { path: PathBuf, found: u32 },
    /// An intact frame contains an invalid event, so the writer had a bug. Events are numbered from 1.
    #[error("{}: event {number} is malformed", path.display())]
    Malformed { path: PathBuf, number: u64 },
}

impl From<RunFileError> for HistoryError {
    fn from(error: RunFileError) -> Self {
        match error {
            RunFileError::Io { path, error } => Self::Io { path, error },
            error => Self::File(error),
        }
    }
}

/// The events of a history file, in the order they were recorded. Frames are decoded one at a time. Keys and values point into their
/// frame, so a frame stays in memory for as long as any of its events does.
pub struct HistoryReader {
    path: PathBuf,
    version: u32,
    file: BufReader<File>,
    decompressor: Decompressor<'static>,
    /// How many bytes of the file have not been read yet.
    left: u64,
    progress: Option<Arc<ReadProgress>>,
    /// The last frame as it is in the file.
    encoded: Vec<u8>,
    frame_bytes: usize,
    buffers: Spares<Vec<u8>>,
    /// Events of the last frame that were not returned yet.
    batch: vec::IntoIter<Event>,
    events: u64,
    /// The number that the next frame must have, and the hash that it must carry.
    frames: u32,
    chain: Chain,
    tail: Tail,
    /// The last frame's dictionary, which is kept so that its memory can be reused.
    dictionary: dictionary::Read,
    /// The error to return after the events that were decoded last.
    malformed: Option<HistoryError>,
    ended: bool,
}

struct Frame {
    /// The frame starts at the beginning of this buffer, which may be longer than the frame.
    buffer: Arc<Vec<u8>>,
    bytes: usize,
    records: u32,
}

impl HistoryReader {
    /// Opens a history file.
    ///
    /// # Errors
    /// When the file cannot be read, is not a history, or has an unsupported format version.
    pub fn open(path: &Path) -> Result<Self, HistoryError> {
        let io_error = |error| HistoryError::Io { path: path.to_owned(), error };
        let (file, length) = run_file::open_path(path, u64::MAX)?;
        let mut file = BufReader::with_capacity(1 << 16, file);
        let mut header = Vec::with_capacity(FILE_HEADER_BYTES);
        file.by_ref().take(FILE_HEADER_BYTES as u64).read_to_end(&mut header).map_err(io_error)?;
        // A writer that crashes immediately leaves an incomplete header, which counts as an empty history.
        let cut_off = header.len() < FILE_HEADER_BYTES;
        let shared = header.len().min(MAGIC.len());
        if header.get(..shared) != MAGIC.get(..shared) {
            return Err(HistoryError::NotAHistory { path: path.to_owned() });
        }
        let version = header.strip_prefix(&MAGIC).and_then(|version| version.try_into().ok()).map_or(0, u32::from_le_bytes);
        match version {
            _ if cut_off => {}
            ..OLDEST_FORMAT_VERSION => return Err(HistoryError::TooOld { path: path.to_owned(), found: version }),
            OLDEST_FORMAT_VERSION..=FORMAT_VERSION => {}
            _ => return Err(HistoryError::TooNew { path: path.to_owned(), found: version }),
        }
        let mut decompressor = Decompressor::new().map_err(io_error)?;
        // A file cannot demand more memory than the writer's window takes.
        decompressor.set_parameter(DParameter::WindowLogMax(WINDOW_LOG)).map_err(io_error)?;
        Ok(Self {
            path: path.to_owned(),
            version,
            file,
            decompressor,
            left: length.saturating_sub(FILE_HEADER_BYTES as u64),
            progress: ReadProgress::of(path),
            encoded: Vec::new(),
            frame_bytes: 0,
            buffers: Spares::default(),
            batch: Vec::new().into_iter(),
            events: 0,
            dictionary: dictionary::Read::default(),
            malformed: None,
            frames: 0,
            chain: first_chain(version, &header),
            tail: if cut_off { Tail::CutOff { bytes: header.len() as u64 } } else { Tail::NotClosed },
            ended: cut_off,
        })
    }

    /// How the file ends; known after the last event.
    pub fn tail(&self) -> &Tail {
        &self.tail
    }

    /// The bytes of the last frame that was read, uncompressed.
    pub(crate) fn frame_bytes(&self) -> u64 {
        self.frame_bytes as u64
    }

    /// Replaces the content of `events` with the events of the next frame. Returns `false` at the end of the history.
    ///
    /// # Errors
    /// When the file cannot be read, or an intact frame contains a malformed event. The events before that one are returned first, and
    /// nothing after it is read.
    pub fn next_batch(&mut self, events: &mut Vec<Event>) -> Result<bool, HistoryError> {
        events.clear();
        let had_ended = self.ended;
        // Only `decode` resets this, once it has decoded a whole frame.
        self.ended = true;
        if !had_ended && self.left > 0 {
            match self.read_frame() {
                Ok(Ok(frame)) if frame.records == 0 => self.tail = self.close(&frame),
                Ok(Ok(frame)) => self.decode(&frame, events),
                Ok(Err(broken)) => self.tail = Tail::Broken { frame: self.frames, broken },
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => self.tail = Tail::CutOff { bytes: self.left },
                Err(error) => return Err(HistoryError::Io { path: self.path.clone(), error }),
            }
        }
        if !events.is_empty() {
            return Ok(true);
        }
        match self.malformed.take() {
            Some(error) => Err(error),
            None => Ok(false),
        }
    }

    /// Appends the events of a frame to `events`. A malformed event ends the history.
    fn decode(&mut self, frame: &Frame, events: &mut Vec<Event>) {
        events.reserve(frame.records as usize);
        let mut input = Input::new(&frame.buffer, frame.bytes, &mut self.dictionary);
        events.extend((0..frame.records).map_while(|_| frame.next_event(&mut input)));
        self.events += events.len() as u64;
        self.frame_bytes = frame.bytes;
        self.ended = events.len() < frame.records as usize;
        self.malformed = if self.ended { Some(HistoryError::Malformed { path: self.path.clone(), number: self.events + 1 }) } else { None };
        if frame.bytes <= SPARE_BYTES_MAX {
            self.buffers.remember(&frame.buffer);
        }
    }

    /// Verifies the closing frame, and returns how the file ends.
    fn close(&mut self, frame: &Frame) -> Tail {
        match Closing::decode(&mut Input::new(&frame.buffer, frame.bytes, &mut self.dictionary)) {
            None => Tail::CutOff { bytes: self.left },
            Some(closing) if closing.events != self.events => Tail::Broken { frame: self.frames - 1, broken: ChainBreak::Totals },
            Some(_) if self.left > 0 => Tail::Broken { frame: self.frames, broken: ChainBreak::AfterClosing },
            Some(closing) => Tail::Closed(closing),
        }
    }

    /// Reads the next frame. Returns a `ChainBreak` if the frame is intact but out of sequence, and `UnexpectedEof` if it is not intact.
    fn read_frame(&mut self) -> io::Result<Result<Frame, ChainBreak>> {
        let cut_off = || io::Error::from(io::ErrorKind::UnexpectedEof);
        let mut encoded = [0; FRAME_HEADER_BYTES];
        self.file.read_exact(&mut encoded)?;
        let header = FrameHeader::decode(&encoded).ok_or_else(cut_off)?;
        let whole = FRAME_HEADER_BYTES as u64 + u64::from(header.compressed_bytes);
        if whole > self.left {
            return Err(cut_off());
        }
        self.encoded.clear();
        self.encoded.extend(encoded);
        self.encoded.resize(whole as usize, 0);
        self.file.read_exact(&mut self.encoded[FRAME_HEADER_BYTES..])?;
        let bytes = header.bytes as usize;
        let (content, chain) = whole_content(self.version, &header, &self.encoded).ok_or_else(cut_off)?;
        // The frame is intact, so check that it follows the previous one.
        if header.number != self.frames {
            return Ok(Err(ChainBreak::Number { found: header.number }));
        }
        if header.chain != self.chain {
            return Ok(Err(ChainBreak::Hash));
        }
        let spare = self.buffers.take().filter(|spare| spare.len() >= bytes);
        // Allocate a little extra, so that the buffer can be reused for the next frame of about the same size.
        let mut buffer = spare.unwrap_or_else(|| Arc::new(vec![0; bytes + bytes / 16 + 1]));
        let target = Arc::get_mut(&mut buffer).and_then(|buffer| buffer.get_mut(..bytes));
        target.and_then(|target| decompress(&mut self.decompressor, content, target)).ok_or_else(cut_off)?;
        let frame = Frame { buffer, bytes, records: header.records };
        if header.records > 0 && !frame.is_filled_exactly() {
            return Err(cut_off());
        }
        self.chain = chain;
        self.frames = self.frames.saturating_add(1);
        self.left -= whole;
        if let Some(progress) = &self.progress {
            progress.set_left(self.left);
        }
        Ok(Ok(frame))
    }
}

impl Iterator for HistoryReader {
    type Item = Result<Event, HistoryError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.batch.as_slice().is_empty() {
            let mut events = Vec::new();
            if let Err(error) = self.next_batch(&mut events) {
                return Some(Err(error));
            }
            self.batch = events.into_iter();
        }
        self.batch.next().map(Ok)
    }
}

impl Frame {
    /// Decodes the next record. `None` if it is malformed.
    fn next_event(&self, input: &mut Input<'_>) -> Option<Event> {
        let end = self.record_end(input.position)?;
        input.position += RECORD_HEADER_BYTES;
        let event = Event::decode(input)?;
        // The event must end exactly where the record's header says.
        if input.position == end { Some(event) } else { None }
    }

    /// The end of the record that begins at `position`, according to its header.
    fn record_end(&self, position: usize) -> Option<usize> {
        let length = u32::from_le_bytes(*self.buffer.get(position..self.bytes)?.first_chunk()?);
        (position + RECORD_HEADER_BYTES).checked_add(length as usize)
    }

    /// Whether the frame contains exactly as many records as its header says, and nothing else.
    fn is_filled_exactly(&self) -> bool {
        (0..self.records).try_fold(0, |position, _| self.record_end(position)) == Some(self.bytes)
    }
}

/// Verifies that a frame is intact, and returns its compressed content and the hash that the next frame must carry. This comes before
/// decompression, so that a damaged header cannot cause a large allocation.
fn whole_content<'frame>(version: u32, header: &FrameHeader, encoded: &'frame [u8]) -> Option<(&'frame [u8], Chain)> {
    if version < STREAM_VERSION {
        let compressed = encoded.get(FRAME_HEADER_BYTES..)?;
        let size = zstd::zstd_safe::get_frame_content_size(compressed).ok().flatten();
        if size != Some(header.bytes.into()) {
            return None;
        }
        return Some((compressed, older_chain(header, compressed)));
    }
    let (hashed, checksum) = encoded.split_last_chunk::<CHECKSUM_BYTES>()?;
    let hash = frame_hash(hashed);
    if !hash.starts_with(checksum) {
        return None;
    }
    Some((hashed.get(FRAME_HEADER_BYTES..)?, hash))
}

/// Decompresses all of `content` into `target`. Returns `None` unless the result fills `target` exactly.
fn decompress(decompressor: &mut Decompressor<'_>, content: &[u8], target: &mut [u8]) -> Option<()> {
    let mut input = InBuffer::around(content);
    let mut output = OutBuffer::around(target);
    while input.pos() < content.len() || output.pos() < output.capacity() {
        let before = (input.pos(), output.pos());
        decompressor.run(&mut input, &mut output).ok()?;
        if (input.pos(), output.pos()) == before {
            return None;
        }
    }
    Some(())
}
