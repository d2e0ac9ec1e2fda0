//! A stream of Raft messages between two members, taken apart into its messages.
//!
//! A member asks another with `GET /raft/stream/message/…` for everything that one has to tell it. The response is one HTTP response that never
//! ends, in chunks; in it, each message has its length before it, 8 bytes, and is encoded as `raftpb.Message`. A second stream,
//! `GET /raft/stream/msgapp/…`, has nothing but new entries of the log. Each is encoded by what came before it, so that they keep their order.

use ticketcd_history::fault::RaftMessage;

use crate::protocol::http::{self, HEAD_BYTES_MAX};
use crate::protocol::raftpb::MESSAGE_BYTES_MAX;

/// The beginning of a request for such a stream.
const REQUEST: &[u8] = b"GET /raft/stream/message/";

/// The same for the stream of new entries.
const REQUEST_APPENDS: &[u8] = b"GET /raft/stream/msgapp/";

/// The bytes before each message that give its length.
const LENGTH_BYTES: usize = 8;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct RaftMessages(u16);

impl RaftMessages {
    pub const NONE: Self = Self(0);

    pub fn contains(self, message: RaftMessage) -> bool {
        self.0 & 1 << message as u16 != 0
    }

    #[must_use]
    pub fn or(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

impl FromIterator<RaftMessage> for RaftMessages {
    fn from_iter<T: IntoIterator<Item = RaftMessage>>(messages: T) -> Self {
        Self(messages.into_iter().fold(0, |all, message| all | 1 << message as u16))
    }
}

/// Takes a response apart as it arrives. What goes on is in chunks of whole messages, so that it can be put in any order.
#[derive(Debug)]
pub(super) enum RaftStream {
    /// The head of the response, as far as it is here.
    Head(Vec<u8>),
    Body(Body),
    /// It is not what was expected: its bytes go on as they are.
    Opaque,
}

/// The chunks of a response.
#[derive(Debug)]
pub(super) struct Body {
    chunks: http::Body,
    /// The beginning of a message.
    message: Vec<u8>,
}

/// Bytes that go on together.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Parcel {
    pub(super) bytes: Vec<u8>,
    /// The type of the message in them, where it is known and may be held back.
    pub(super) message: Option<RaftMessage>,
}

impl Parcel {
    /// Its message without the framing of the chunk and of the stream.
    pub(super) fn encoded_message(&self) -> Option<&[u8]> {
        let chunk = self.bytes.splitn(2, |byte| *byte == b'\n').nth(1)?;
        chunk.strip_suffix(b"\r\n")?.get(LENGTH_BYTES..)
    }
}

/// Whether the response to this request has nothing but new entries of the log.
pub(super) fn asks_for_appends(request: &[u8]) -> bool {
    request.starts_with(REQUEST_APPENDS)
}

impl RaftStream {
    /// What the listener responds to a connection's first request, if that asks for a stream of messages.
    pub(super) fn responding(request: &[u8]) -> Option<Self> {
        request.starts_with(REQUEST).then(|| Self::Head(Vec::new()))
    }

    /// Takes in what arrived, and gives what can go on.
    pub(super) fn take_apart(&mut self, bytes: &[u8]) -> Vec<Parcel> {
        match self {
            Self::Opaque => vec![Parcel { bytes: bytes.to_vec(), message: None }],
            Self::Body(body) => body.take_apart(bytes),
            Self::Head(head) => {
                head.extend(bytes);
                let end = head.windows(4).position(|window| window == b"\r\n\r\n").map(|at| at + 4);
                if end.is_none() && head.len() <= HEAD_BYTES_MAX {
                    return Vec::new();
                }
                let rest = head.split_off(end.unwrap_or(head.len()));
                let head = std::mem::take(head);
                let chunks = http::Body::after(&head);
                let is_stream = end.is_some() && head.starts_with(b"HTTP/1.1 200") && matches!(chunks, http::Body::Chunked { .. });
                *self = if is_stream { Self::Body(Body { chunks, message: Vec::new() }) } else { Self::Opaque };
                let mut parcels = vec![Parcel { bytes: head, message: None }];
                if !rest.is_empty() {
                    parcels.extend(self.take_apart(&rest));
                }
                parcels
            }
        }
    }
}

impl Body {
    fn take_apart(&mut self, mut bytes: &[u8]) -> Vec<Parcel> {
        let mut parcels = Vec::new();
        while !bytes.is_empty() {
            let has_ended = self.chunks.read(&mut bytes, &mut self.message);
            parcels.extend(std::iter::from_fn(|| self.next_message()));
            if has_ended {
                parcels.push(Parcel { bytes: b"0\r\n\r\n".to_vec(), message: None });
            }
        }
        parcels
    }

    /// The first message, once it is complete, as a chunk of its own.
    fn next_message(&mut self) -> Option<Parcel> {
        let length = u64::from_be_bytes(*self.message.first_chunk::<LENGTH_BYTES>()?);
        // Whatever this is, it goes on.
        let length = if length > MESSAGE_BYTES_MAX { self.message.len() } else { LENGTH_BYTES + usize::try_from(length).ok()? };
        if self.message.len() < length {
            return None;
        }
        let rest = self.message.split_off(length);
        let message = std::mem::replace(&mut self.message, rest);
        let bytes = [format!("{length:x}\r\n").as_bytes(), &message, b"\r\n"].concat();
        Some(Parcel { bytes, message: type_of(message.split_at(LENGTH_BYTES).1) })
    }
}

/// The type of an encoded `raftpb.Message`; `None` for types that are never held. Its first fields are the type and the receiver; the messages
/// that only keep a stream alive have no receiver.
fn type_of(message: &[u8]) -> Option<RaftMessage> {
    const TYPE: u8 = 1 << 3;
    const RECEIVER: u8 = 2 << 3;
    let [TYPE, kind, RECEIVER, 1..=u8::MAX, ..] = message else { return None };
    Some(match kind {
        2 => RaftMessage::Proposal,
        3 => RaftMessage::Append,
        4 => RaftMessage::AppendResponse,
        // Those before a vote ask whether one would be granted.
        5 | 17 => RaftMessage::Vote,
        6 | 18 => RaftMessage::VoteResponse,
        8 => RaftMessage::Heartbeat,
        9 => RaftMessage::HeartbeatResponse,
        15 => RaftMessage::ReadIndex,
        16 => RaftMessage::ReadIndexResponse,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEAD: &[u8] = b"HTTP/1.1 200 OK\r\nX-Etcd-Cluster-Id: 1\r\nTransfer-Encoding: chunked\r\n\r\n";

    /// A message of this type to member 7, as a stream has it.
    fn message(kind: u8) -> Vec<u8> {
        let encoded = [8, kind, 16, 7, 24, 9];
        [&(encoded.len() as u64).to_be_bytes()[..], &encoded].concat()
    }

    fn chunk(bytes: &[u8]) -> Vec<u8> {
        [format!("{:x}\r\n", bytes.len()).as_bytes(), bytes, b"\r\n"].concat()
    }

    /// The parcels of a response that arrives in pieces of this size.
    fn parcels(response: &[u8], size: usize) -> Vec<Parcel> {
        let mut stream = RaftStream::responding(b"GET /raft/stream/message/8e9e HTTP/1.1\r\n").unwrap();
        response.chunks(size).flat_map(|piece| stream.take_apart(piece)).collect()
    }

    #[test]
    fn messages_are_told_apart_wherever_chunks_and_reads_end() {
        let (heartbeat, acknowledgement) = (message(8), message(4));
        // One chunk has a message and a half.
        let both = [&heartbeat[..], &acknowledgement].concat();
        let response = [HEAD, &chunk(&both[..20]), &chunk(&both[20..]), b"0\r\n\r\n"].concat();
        let expected = [
            Parcel { bytes: HEAD.to_vec(), message: None },
            Parcel { bytes: chunk(&heartbeat), message: Some(RaftMessage::Heartbeat) },
            Parcel { bytes: chunk(&acknowledgement), message: Some(RaftMessage::AppendResponse) },
            Parcel { bytes: b"0\r\n\r\n".to_vec(), message: None },
        ];
        for size in [1, 2, 7, 1_000] {
            assert_eq!(parcels(&response, size), expected, "in pieces of {size}");
        }
    }

    #[test]
    fn what_keeps_a_stream_alive_and_what_is_unknown_is_never_held_back() {
        let alive = [&6_u64.to_be_bytes()[..], &[8, 8, 16, 0, 24, 0]].concat();
        let response = [HEAD, &chunk(&alive), &chunk(&message(13))].concat();
        assert!(parcels(&response, 9).iter().all(|parcel| parcel.message.is_none()));
    }

    #[test]
    fn other_responses_go_on_as_they_are() {
        let refused = b"HTTP/1.1 410 Gone\r\nContent-Length: 3\r\n\r\nno\n";
        assert_eq!(parcels(refused, 5).into_iter().flat_map(|parcel| parcel.bytes).collect::<Vec<_>>(), refused);
        assert!(RaftStream::responding(b"POST /raft HTTP/1.1\r\n").is_none());
        let endless = vec![b'x'; HEAD_BYTES_MAX + 10];
        assert_eq!(parcels(&endless, 100).into_iter().flat_map(|parcel| parcel.bytes).collect::<Vec<_>>(), endless);
    }
}
