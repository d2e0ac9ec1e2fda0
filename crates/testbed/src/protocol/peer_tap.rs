//! The Raft messages on one peer connection.
//!
//! Members reuse connections, so a health probe may precede a snapshot or a stream. Every request is therefore read, not only the first.

use ticketcd_history::MemberIndex;
use ticketcd_history::protocol::{Message, Step};

use super::Undecodable;
use super::http::{Body, read_head};
use super::raftpb::RaftMessage;
use super::streams::Codec;

/// Decodes both directions of a connection. Its methods return the steps that bytes complete, each with its member.
#[derive(Debug)]
pub(crate) struct PeerTap {
    listener: MemberIndex,
    /// Unknown until a request names its sender: a probe does not.
    dialer: Option<MemberIndex>,
    request: Half,
    response: Half,
    has_failed: bool,
}

/// A request or a response, as far as it has arrived.
#[derive(Debug)]
struct Half {
    head: Vec<u8>,
    /// Set once the head is complete.
    body: Option<Body>,
    codec: Codec,
    /// What is not decoded yet.
    content: Vec<u8>,
}

impl Half {
    fn new(codec: Codec) -> Self {
        Self { head: Vec::new(), body: None, codec, content: Vec::new() }
    }

    fn read_body(&mut self, bytes: &mut &[u8]) -> Result<Vec<RaftMessage>, Undecodable> {
        let Some(body) = &mut self.body else { return Ok(Vec::new()) };
        let has_ended = body.read(bytes, &mut self.content);
        let messages = self.codec.decode(&mut self.content, has_ended)?;
        if has_ended {
            *self = Self::new(Codec::Other);
        }
        Ok(messages)
    }
}

impl PeerTap {
    pub(crate) fn new(listener: MemberIndex) -> Self {
        Self { listener, dialer: None, request: Half::new(Codec::Other), response: Half::new(Codec::Other), has_failed: false }
    }

    /// Takes in bytes of the dialer. `identify` finds the sender in the head of a request.
    pub(crate) fn requested(
        &mut self,
        bytes: &[u8],
        dropped: bool,
        identify: impl Fn(&[u8]) -> Option<MemberIndex>,
    ) -> Vec<(MemberIndex, Step)> {
        if self.has_failed {
            return Vec::new();
        }
        let messages = self.read_requests(bytes, identify);
        self.steps(messages, self.dialer.map(|dialer| (dialer, self.listener)), dropped)
    }

    /// Takes in bytes of the listener.
    pub(crate) fn responded(&mut self, bytes: &[u8], dropped: bool) -> Vec<(MemberIndex, Step)> {
        if self.has_failed || matches!(self.response.codec, Codec::Other) {
            return Vec::new();
        }
        let messages = self.read_stream(bytes);
        self.steps(messages, self.dialer.map(|dialer| (self.listener, dialer)), dropped)
    }

    fn read_requests(
        &mut self,
        mut bytes: &[u8],
        identify: impl Fn(&[u8]) -> Option<MemberIndex>,
    ) -> Result<Vec<RaftMessage>, Undecodable> {
        let mut messages = Vec::new();
        while !bytes.is_empty() {
            if self.request.body.is_none() && read_head(&mut self.request.head, &mut bytes)? {
                let (of_request, of_response) = Codec::of(&self.request.head)?;
                self.dialer = self.dialer.or_else(|| identify(&self.request.head));
                self.request.body = Some(Body::after(&self.request.head));
                self.request.codec = of_request;
                self.response = Half::new(of_response);
            }
            messages.extend(self.request.read_body(&mut bytes)?);
        }
        Ok(messages)
    }

    fn read_stream(&mut self, mut bytes: &[u8]) -> Result<Vec<RaftMessage>, Undecodable> {
        if self.response.body.is_none() && read_head(&mut self.response.head, &mut bytes)? {
            if !self.response.head.starts_with(b"HTTP/1.1 200") {
                self.response = Half::new(Codec::Other);
                return Ok(Vec::new());
            }
            let body @ Body::Chunked { .. } = Body::after(&self.response.head) else { return Err(Undecodable) };
            self.response.body = Some(body);
        }
        self.response.read_body(&mut bytes)
    }

    /// `link` is the sender and the receiver, where both are known.
    fn steps(
        &mut self,
        messages: Result<Vec<RaftMessage>, Undecodable>,
        link: Option<(MemberIndex, MemberIndex)>,
        dropped: bool,
    ) -> Vec<(MemberIndex, Step)> {
        match (messages, link) {
            (Ok(messages), Some((from, to))) => {
                let step = |message: &RaftMessage| {
                    let body = message.recorded()?;
                    Some(Step::Sent(Message { to, term: message.term, body, dropped, sender_id: message.from, delayed: false }))
                };
                messages.iter().filter_map(step).map(|step| (from, step)).collect()
            }
            (Ok(messages), None) if messages.is_empty() => Vec::new(),
            _ => {
                self.has_failed = true;
                vec![(self.listener, Step::UndecodedTraffic)]
            }
        }
    }
}
