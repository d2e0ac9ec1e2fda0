//! The encodings of Raft messages on the routes of etcd's `rafthttp`.
//!
//! Most messages travel on *streams*: a member sends a `GET` request to a peer, whose chunked response never ends.

use prost::Message as _;
use ticketcd_history::fault;
use ticketcd_wire::http1::{Direction, Malformed, Part, Reader};

use super::Undecodable;
use super::raftpb::{APPEND, Entry, MESSAGE_BYTES_MAX, RaftMessage, holdable_type};

/// The kinds of frames on a `msgappv2` stream.
const KEEP_ALIVE: u8 = 0;
const ENTRIES: u8 = 1;
const WHOLE_MESSAGE: u8 = 2;

/// The size of a length or another number, which is big-endian.
const LENGTH_BYTES: usize = 8;

/// The end of a chunked body.
pub(super) const LAST_CHUNK: &[u8] = b"0\r\n\r\n";

/// The smallest piece of a request or a response that can be decoded, with its bytes.
#[derive(Debug)]
pub(super) struct Frame {
    pub(super) bytes: Vec<u8>,
    /// The type of the message, if a link may hold it back.
    pub(super) kind: Option<fault::RaftMessage>,
    pub(super) message: Result<Option<RaftMessage>, Undecodable>,
}

impl Frame {
    fn without_message(bytes: Vec<u8>) -> Self {
        Self { bytes, kind: None, message: Ok(None) }
    }

    pub(super) fn undecodable(bytes: Vec<u8>) -> Self {
        Self { bytes, kind: None, message: Err(Undecodable) }
    }
}

/// Splits a response into frames as it arrives. Together, their bytes are an equivalent response with one chunk for each message.
#[derive(Debug)]
pub(super) enum ResponseDecoder {
    Stream {
        reader: Reader,
        body: BodyDecoder,
    },
    /// The response is not a stream, so its bytes stay as they are.
    Opaque,
}

impl ResponseDecoder {
    pub(super) fn new(codec: Codec) -> Self {
        if codec == Codec::Other { Self::Opaque } else { Self::Stream { reader: Reader::default(), body: BodyDecoder::new(codec) } }
    }

    /// Returns the frames that these bytes complete.
    pub(super) fn read(&mut self, bytes: &[u8]) -> Vec<Frame> {
        let Self::Stream { reader, body } = self else { return vec![Frame::without_message(bytes.to_vec())] };
        reader.push(bytes);
        let mut frames = Vec::new();
        let mut last = loop {
            let Some(part) = reader.next(Direction::Responses).transpose() else { return frames };
            match part {
                Ok(Part::Response { head, status: 200, is_chunked: true }) => frames.push(Frame::without_message(head.to_vec())),
                Ok(Part::Response { head, status: 200, .. } | Part::Request { head, .. }) => break Frame::undecodable(head.to_vec()),
                // The peer has refused the request.
                Ok(Part::Response { head, .. }) => break Frame::without_message(head.to_vec()),
                Ok(Part::Body(content)) => {
                    frames.extend(body.read(&content, false).into_iter().map(|frame| Frame { bytes: chunk(&frame.bytes), ..frame }));
                }
                Ok(Part::End) => break Frame::without_message(LAST_CHUNK.to_vec()),
                Err(Malformed) => break Frame::undecodable(Vec::new()),
            }
        };
        last.bytes.extend(reader.take_unread());
        frames.push(last);
        *self = Self::Opaque;
        frames
    }
}

/// Encodes `content` as one chunk of a chunked body.
pub(super) fn chunk(content: &[u8]) -> Vec<u8> {
    [format!("{:x}\r\n", content.len()).as_bytes(), content, b"\r\n"].concat()
}

/// Splits the content of a body into frames as it arrives.
#[derive(Debug)]
pub(super) struct BodyDecoder {
    codec: Codec,
    /// The beginning of the next frame.
    content: Vec<u8>,
}

impl BodyDecoder {
    pub(super) fn new(codec: Codec) -> Self {
        Self { codec, content: Vec::new() }
    }

    /// Returns the frames that this piece of the body completes.
    pub(super) fn read(&mut self, content: &[u8], has_ended: bool) -> Vec<Frame> {
        self.content.extend_from_slice(content);
        let mut frames = Vec::new();
        let mut rest = self.content.as_slice();
        while !rest.is_empty() {
            let mut after_frame = rest;
            let message = match self.codec.decode_frame(&mut after_frame, has_ended) {
                Ok(message) => Ok(message),
                Err(Stop::Undecodable) => Err(Undecodable),
                Err(Stop::Incomplete) => break,
            };
            let (frame, _) = rest.split_at(rest.len() - after_frame.len());
            let kind = match self.codec {
                Codec::Messages { .. } => frame.get(LENGTH_BYTES..).and_then(holdable_type),
                _ => None,
            };
            frames.push(Frame { bytes: frame.to_vec(), kind, message });
            rest = after_frame;
        }
        self.content.drain(..self.content.len() - rest.len());
        frames
    }
}

/// What the body of a request or a response contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Codec {
    /// The response to `GET /raft/stream/message/…`: messages, each behind its length. Only the recorder needs their fields.
    Messages { is_recorded: bool },
    /// The response to `GET /raft/stream/msgapp/…`. An append that continues the one before it, which ended here, has only its entries and
    /// its commit index.
    Appends { term: u64, index: u64 },
    /// The request `POST /raft`: one message.
    Pipeline,
    /// The request `POST /raft/snapshot`: one message behind its length, and then the database.
    Snapshot,
    /// Nothing of Raft.
    Other,
}

/// Why no message was decoded.
enum Stop {
    Incomplete,
    Undecodable,
}

impl From<prost::DecodeError> for Stop {
    fn from(_: prost::DecodeError) -> Self {
        Self::Undecodable
    }
}

impl Codec {
    /// The codecs for the body of a request with this head and for the body of its response.
    pub(super) fn for_request_and_response(head: &[u8]) -> Result<(Self, Self), Undecodable> {
        let mut words = head.splitn(3, |byte| *byte == b' ').skip(1);
        let path = words.next().unwrap_or_default();
        match path {
            _ if !words.next().is_some_and(|rest| rest.starts_with(b"HTTP/1.1")) => Err(Undecodable),
            b"/raft" => Ok((Self::Pipeline, Self::Other)),
            b"/raft/snapshot" => Ok((Self::Snapshot, Self::Other)),
            _ if path.starts_with(b"/raft/stream/message/") => Ok((Self::Other, Self::Messages { is_recorded: true })),
            _ if path.starts_with(b"/raft/stream/msgapp/") => Ok((Self::Other, Self::Appends { term: 0, index: 0 })),
            _ if path.starts_with(b"/raft/") && path != b"/raft/probing" => Err(Undecodable),
            _ => Ok((Self::Other, Self::Other)),
        }
    }

    /// Consumes one frame, even an undecodable one, and returns its message if it has one.
    fn decode_frame(&mut self, bytes: &mut &[u8], has_ended: bool) -> Result<Option<RaftMessage>, Stop> {
        match self {
            Self::Messages { is_recorded: true } => Ok(Some(RaftMessage::decode(sized(bytes)?)?)),
            Self::Messages { is_recorded: false } => sized(bytes).map(|_| None),
            Self::Appends { term, index } => {
                let message = match bytes.split_off_first().copied() {
                    Some(KEEP_ALIVE) => return Ok(None),
                    Some(ENTRIES) => continued_append(bytes, *term, *index)?,
                    Some(WHOLE_MESSAGE) => RaftMessage::decode(sized(bytes)?)?,
                    _ => return Err(Stop::Undecodable),
                };
                *term = message.term;
                *index = message.entries.last().map_or(message.index, |last| last.index);
                Ok(Some(message))
            }
            Self::Pipeline if has_ended => Ok(Some(RaftMessage::decode(std::mem::take(bytes))?)),
            Self::Pipeline => Err(Stop::Incomplete),
            Self::Snapshot => {
                let message = RaftMessage::decode(sized(bytes)?)?;
                *self = Self::Other;
                Ok(Some(message))
            }
            Self::Other => {
                *bytes = &[];
                Ok(None)
            }
        }
    }
}

fn continued_append(bytes: &mut &[u8], term: u64, index: u64) -> Result<RaftMessage, Stop> {
    // Entries are decoded only when all are here, so that a long message is not decoded again with each piece of it.
    let encoded: Vec<&[u8]> = (0..number(bytes)?).map(|_| sized(bytes)).collect::<Result<_, _>>()?;
    let commit = number(bytes)?;
    let entries = encoded.into_iter().map(Entry::decode).collect::<Result<_, _>>()?;
    Ok(RaftMessage { kind: APPEND, term, log_term: term, index, entries, commit, ..RaftMessage::default() })
}

fn number(bytes: &mut &[u8]) -> Result<u64, Stop> {
    let (number, rest) = bytes.split_first_chunk::<LENGTH_BYTES>().ok_or(Stop::Incomplete)?;
    *bytes = rest;
    Ok(u64::from_be_bytes(*number))
}

/// Consumes a length and that many bytes. An impossible length consumes everything, because the end of its frame is unknown.
fn sized<'content>(bytes: &mut &'content [u8]) -> Result<&'content [u8], Stop> {
    let length = Some(number(bytes)?).filter(|length| *length <= MESSAGE_BYTES_MAX).and_then(|length| usize::try_from(length).ok());
    let Some(length) = length else {
        *bytes = &[];
        return Err(Stop::Undecodable);
    };
    bytes.split_off(..length).ok_or(Stop::Incomplete)
}
