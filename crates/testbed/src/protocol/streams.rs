//! The encodings of Raft messages on the routes of etcd's `rafthttp`.

use prost::Message as _;

use super::Undecodable;
use super::raftpb::{APPEND, Entry, MESSAGE_BYTES_MAX, RaftMessage};

/// The kinds of frames on a `msgappv2` stream.
const KEEP_ALIVE: u8 = 0;
const ENTRIES: u8 = 1;
const WHOLE_MESSAGE: u8 = 2;

/// What the body of a request or a response contains.
#[derive(Debug)]
pub(super) enum Codec {
    /// The response to `GET /raft/stream/message/…`: messages, each behind its length.
    Messages,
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
    /// Those of a request with this head and of its response.
    pub(super) fn of(head: &[u8]) -> Result<(Self, Self), Undecodable> {
        let mut words = head.splitn(3, |byte| *byte == b' ').skip(1);
        let path = words.next().unwrap_or_default();
        match path {
            _ if !words.next().is_some_and(|rest| rest.starts_with(b"HTTP/1.1")) => Err(Undecodable),
            b"/raft" => Ok((Self::Pipeline, Self::Other)),
            b"/raft/snapshot" => Ok((Self::Snapshot, Self::Other)),
            _ if path.starts_with(b"/raft/stream/message/") => Ok((Self::Other, Self::Messages)),
            _ if path.starts_with(b"/raft/stream/msgapp/") => Ok((Self::Other, Self::Appends { term: 0, index: 0 })),
            _ if path.starts_with(b"/raft/") && path != b"/raft/probing" => Err(Undecodable),
            _ => Ok((Self::Other, Self::Other)),
        }
    }

    /// Removes the complete messages from the content of a body.
    pub(super) fn decode(&mut self, content: &mut Vec<u8>, has_ended: bool) -> Result<Vec<RaftMessage>, Undecodable> {
        let mut messages = Vec::new();
        let mut rest = content.as_slice();
        while !rest.is_empty() {
            let mut attempt = rest;
            match self.frame(&mut attempt, has_ended) {
                Ok(message) => messages.extend(message),
                Err(Stop::Incomplete) => break,
                Err(Stop::Undecodable) => return Err(Undecodable),
            }
            rest = attempt;
        }
        content.drain(..content.len() - rest.len());
        Ok(messages)
    }

    fn frame(&mut self, bytes: &mut &[u8], has_ended: bool) -> Result<Option<RaftMessage>, Stop> {
        match self {
            Self::Messages => Ok(Some(RaftMessage::decode(sized(bytes)?)?)),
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
    let (number, rest) = bytes.split_first_chunk().ok_or(Stop::Incomplete)?;
    *bytes = rest;
    Ok(u64::from_be_bytes(*number))
}

/// Bytes behind their length.
fn sized<'content>(bytes: &mut &'content [u8]) -> Result<&'content [u8], Stop> {
    let length = Some(number(bytes)?).filter(|length| *length <= MESSAGE_BYTES_MAX).and_then(|length| usize::try_from(length).ok());
    bytes.split_off(..length.ok_or(Stop::Undecodable)?).ok_or(Stop::Incomplete)
}
