//! The decoder of one peer connection. Link faults use it to hold single Raft messages back, and the recorder to record them.
//!
//! Members reuse connections, so a health probe may precede a snapshot or a stream. The recorder therefore needs every request, not only
//! the first.

use ticketcd_history::protocol::{Message, Step};
use ticketcd_history::{MemberIndex, fault};
use ticketcd_wire::http1::{Direction, Part, Reader};

use super::Undecodable;
use super::streams::{BodyDecoder, Codec, Frame, ResponseDecoder};

/// Whether this request asks for the stream of Raft messages, each of which a link can hold back on its own.
pub(crate) fn asks_for_messages(request: &[u8]) -> bool {
    request.starts_with(b"GET /raft/stream/message/")
}

/// Whether this request asks for the stream of new log entries. Each append on it is encoded relative to the one before, so a link can
/// only hold the whole stream back.
pub(crate) fn asks_for_appends(request: &[u8]) -> bool {
    request.starts_with(b"GET /raft/stream/msgapp/")
}

/// Bytes that must stay together, with the Raft message in them.
///
/// The parcels of a response can be forwarded in its place. Each message is an HTTP chunk of its own, so they may be reordered.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Parcel {
    pub(crate) bytes: Vec<u8>,
    /// The type of the message, if a link may hold it back.
    pub(crate) kind: Option<fault::RaftMessage>,
    /// What to record, and for which member.
    pub(crate) step: Option<(MemberIndex, Step)>,
}

/// Decodes both directions of a connection into [`Parcel`]s.
#[derive(Debug)]
pub(crate) struct PeerTap {
    listener: MemberIndex,
    /// Unknown until a request names its sender: a probe does not.
    dialer: Option<MemberIndex>,
    requests: Reader,
    request_body: BodyDecoder,
    response: ResponseDecoder,
    /// Cleared at the first traffic that cannot be decoded.
    is_recording: bool,
    /// Whether the link proxy forwards the parcels of responses. It then needs them even if nothing is recorded.
    is_splitting: bool,
}

impl PeerTap {
    pub(crate) fn new(listener: MemberIndex, first_request: &[u8], is_recording: bool) -> Self {
        let is_splitting = asks_for_messages(first_request);
        // While recording, each request replaces this decoder with one for its own response.
        let response = ResponseDecoder::new(if is_splitting { Codec::Messages { is_recorded: false } } else { Codec::Other });
        let request_body = BodyDecoder::new(Codec::Other);
        Self { listener, dialer: None, requests: Reader::default(), request_body, response, is_recording, is_splitting }
    }

    /// Returns the parcels that these bytes of the dialer complete. `identify` finds the sender in the head of a request.
    pub(crate) fn requested(&mut self, bytes: &[u8], dropped: bool, identify: impl Fn(&[u8]) -> Option<MemberIndex>) -> Vec<Parcel> {
        if !self.is_recording {
            return Vec::new();
        }
        let frames = self.read_requests(bytes, identify).unwrap_or_else(|_| vec![Frame::undecodable(Vec::new())]);
        self.parcels(frames, self.dialer.map(|dialer| (dialer, self.listener)), dropped)
    }

    /// Returns the parcels that these bytes of the listener complete.
    pub(crate) fn responded(&mut self, bytes: &[u8], dropped: bool) -> Vec<Parcel> {
        if !self.is_recording && !self.is_splitting {
            return Vec::new();
        }
        let frames = self.response.read(bytes);
        self.parcels(frames, self.dialer.map(|dialer| (self.listener, dialer)), dropped)
    }

    fn read_requests(&mut self, bytes: &[u8], identify: impl Fn(&[u8]) -> Option<MemberIndex>) -> Result<Vec<Frame>, Undecodable> {
        let mut frames = Vec::new();
        self.requests.push(bytes);
        while let Some(part) = self.requests.next(Direction::Requests).map_err(|_| Undecodable)? {
            match part {
                Part::Request { head, .. } => {
                    let (request_codec, response_codec) = Codec::for_request_and_response(&head)?;
                    self.dialer = self.dialer.or_else(|| identify(&head));
                    self.request_body = BodyDecoder::new(request_codec);
                    self.response = ResponseDecoder::new(response_codec);
                }
                Part::Body(content) => frames.extend(self.request_body.read(&content, false)),
                Part::End => frames.extend(self.request_body.read(&[], true)),
                Part::Response { .. } => return Err(Undecodable),
            }
        }
        Ok(frames)
    }

    /// Pairs each frame with the step to record. `link` is the sender and the receiver, where both are known.
    ///
    /// A frame that cannot be decoded, or a message from an unknown member, ends the recording with one [`Step::UndecodedTraffic`].
    fn parcels(&mut self, frames: Vec<Frame>, link: Option<(MemberIndex, MemberIndex)>, dropped: bool) -> Vec<Parcel> {
        let mut parcels = Vec::new();
        let is_unrecordable = |frame: &Frame| frame.message.as_ref().map_or(true, |message| message.is_some() && link.is_none());
        if self.is_recording && frames.iter().any(is_unrecordable) {
            self.is_recording = false;
            parcels.push(Parcel { bytes: Vec::new(), kind: None, step: Some((self.listener, Step::UndecodedTraffic)) });
        }
        for Frame { bytes, kind, message } in frames {
            let step = match (message, link) {
                (Ok(Some(message)), Some((from, to))) if self.is_recording => message.recorded().map(|body| {
                    (from, Step::Sent(Message { to, term: message.term, body, dropped, sender_id: message.from, delayed: false }))
                }),
                _ => None,
            };
            parcels.push(Parcel { bytes, kind, step });
        }
        parcels
    }
}
