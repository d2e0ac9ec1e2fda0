//! The calls and watches in the bytes of one connection.
//!
//! A call has a response only with its final status. Whatever ends it before leaves its outcome unknown: the member may have applied it.
//! What cannot be read is counted and not recorded, and is passed on all the same.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use rustc_hash::FxHashMap;
use ticketcd_client::etcd::errors::classify_status;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::program::UNREADABLE_CONNECTION;
use ticketcd_history::request::{Request, Response};
use ticketcd_history::watch::WatchEnd;
use ticketcd_wire::pb::Method;
use ticketcd_wire::response::Reply;
use ticketcd_wire::{request, response};

use crate::frames::{Frame, Frames, Messages, PREFACE, Side};
use crate::gateway::Gateway;
use crate::hpack::Fields;
use crate::journal::{Call, Journal};
use crate::watches::Watches;

/// The largest messages that are read. etcd refuses requests above 2 MiB unless it is configured otherwise.
const REQUEST_BYTES_MAX: usize = 16 << 20;
const RESPONSE_BYTES_MAX: usize = 512 << 20;

/// How many transactions a recorded request or response may nest. Every reader of the record recurses into them.
pub(crate) const NESTING_MAX: u32 = 16;

/// gRPC's codes.
const OK: i32 = 0;
const UNKNOWN: i32 = 2;

/// Why a stream is followed no further.
enum End {
    /// The member's trailers.
    Status {
        code: i32,
        message: String,
    },
    /// One side reset the stream.
    Reset(Side),
    /// One side closed the connection.
    Closed(Side),
    Unreadable,
}

/// Who has ended a connection.
#[derive(Clone, Copy)]
pub(crate) enum Closer {
    Program,
    Member,
    /// A fault at the instance's gate. To the program, it looks like the member.
    Fault,
}

impl From<Side> for Closer {
    fn from(side: Side) -> Self {
        match side {
            Side::Program => Self::Program,
            Side::Member => Self::Member,
        }
    }
}

pub(crate) struct Tap {
    /// None once the bytes cannot be read.
    protocol: Option<Protocol>,
    has_program_spoken: bool,
    streams: FxHashMap<u32, Stream>,
    pub(crate) journal: Journal,
}

enum Protocol {
    /// From the program and from the member.
    Http2(Box<[Frames; 2]>),
    Http1(Box<Gateway>),
}

struct Stream {
    path: Arc<[u8]>,
    /// From the program and from the member.
    messages: [Messages; 2],
    exchange: Exchange,
}

enum Exchange {
    /// The request has not come yet.
    Expected(Method),
    Unary {
        call: Call,
        /// The response so far. That of `RangeStream` comes in several chunks.
        reply: Option<Reply>,
    },
    /// Its responses come in the order of its requests.
    KeepAlive(VecDeque<Call>),
    Watch(Watches),
}

impl Tap {
    pub(crate) fn new(journal: Journal) -> Self {
        let protocol = Some(Protocol::Http2(Box::new([Frames::of_client(), Frames::default()])));
        Self { protocol, has_program_spoken: false, streams: FxHashMap::default(), journal }
    }

    /// Reads the next bytes that one side has sent.
    pub(crate) fn read(&mut self, from: Side, bytes: &[u8]) {
        let Some(mut protocol) = self.protocol.take() else { return };
        let is_first = from == Side::Program && !bytes.is_empty() && !std::mem::replace(&mut self.has_program_spoken, true);
        if is_first && !bytes.iter().zip(PREFACE).all(|(byte, expected)| byte == expected) {
            protocol = Protocol::Http1(Box::default());
        }
        self.journal.read_clock();
        let read = match &mut protocol {
            Protocol::Http2(frames) => frames[from as usize].read(bytes, |frame| self.frame(from, frame)),
            Protocol::Http1(gateway) => gateway.read(from, bytes, &mut |from, frame| self.frame(from, frame)),
        };
        if read.is_some() {
            self.protocol = Some(protocol);
        } else {
            self.journal.pass(UNREADABLE_CONNECTION);
            self.end_above(0, &End::Unreadable);
        }
    }

    /// Records the end of the connection, and whether the program has lost it.
    pub(crate) async fn close(mut self, by: Closer) {
        self.journal.read_clock();
        let side = match by {
            Closer::Program => Side::Program,
            Closer::Member | Closer::Fault => Side::Member,
        };
        self.end_above(0, &End::Closed(side));
        let is_lost = match by {
            Closer::Program => false,
            Closer::Member => !self.expects_close(),
            Closer::Fault => true,
        };
        if is_lost {
            self.journal.disconnected();
        }
        self.journal.close().await;
    }

    /// Many HTTP/1 clients use a connection for one request, and leave it to the member to close it.
    fn expects_close(&self) -> bool {
        matches!(&self.protocol, Some(Protocol::Http1(gateway)) if gateway.expects_close())
    }

    fn frame(&mut self, from: Side, frame: Frame<'_>) {
        match (from, frame) {
            (Side::Program, Frame::Headers { stream, fields: Fields { path: Some(path), .. }, .. }) => self.begin(stream, path),
            (Side::Member, Frame::Headers { stream, fields, is_last: true }) => self.end(stream, &status(&fields)),
            (_, Frame::Data { stream, bytes }) => self.data(from, stream, bytes),
            (_, Frame::Reset { stream }) => self.end(stream, &End::Reset(from)),
            (Side::Member, Frame::GoAway { last }) => self.end_above(last, &End::Closed(from)),
            (_, Frame::Headers { .. } | Frame::GoAway { .. }) => {}
        }
    }

    fn begin(&mut self, id: u32, path: Arc<[u8]>) {
        let exchange = match Method::from_path(&path) {
            Some(Method::LeaseKeepAlive) => Exchange::KeepAlive(VecDeque::new()),
            Some(Method::Watch) => Exchange::Watch(Watches::new(&mut self.journal)),
            Some(method) => Exchange::Expected(method),
            None => return self.journal.pass(&method_name(&path)),
        };
        // A client that uses an id twice loses its connection.
        self.end(id, &End::Unreadable);
        self.streams.insert(id, Stream { path, messages: Default::default(), exchange });
    }

    fn data(&mut self, from: Side, id: u32, bytes: &[u8]) {
        let Some(Stream { path, messages, exchange }) = self.streams.get_mut(&id) else { return };
        let journal = &mut self.journal;
        let bytes_max = if from == Side::Program { REQUEST_BYTES_MAX } else { RESPONSE_BYTES_MAX };
        let read = messages[from as usize].read(bytes, bytes_max, |message| {
            journal.largest = journal.largest.max(message.len());
            if from == Side::Program { exchange.request(message, journal) } else { exchange.response(message, journal) }
        });
        if read.is_none() {
            journal.pass(&format!("{} (compressed, too large or malformed)", method_name(path)));
            self.end(id, &End::Unreadable);
        }
    }

    fn end(&mut self, id: u32, end: &End) {
        if let Some(stream) = self.streams.remove(&id) {
            stream.exchange.end(end, &mut self.journal);
        }
    }

    fn end_above(&mut self, last: u32, end: &End) {
        for (_, stream) in self.streams.extract_if(|id, _| *id > last) {
            stream.exchange.end(end, &mut self.journal);
        }
    }
}

impl Exchange {
    fn request(&mut self, message: Bytes, journal: &mut Journal) -> Option<()> {
        match self {
            Self::Expected(method) => {
                *self = Self::Unary { call: journal.invoke(request::decode(*method, message, NESTING_MAX)?), reply: None }
            }
            Self::Unary { .. } => return None,
            Self::KeepAlive(calls) => calls.push_back(journal.invoke(request::decode(Method::LeaseKeepAlive, message, NESTING_MAX)?)),
            Self::Watch(watches) => watches.request(message, journal)?,
        }
        Some(())
    }

    fn response(&mut self, message: Bytes, journal: &mut Journal) -> Option<()> {
        match self {
            Self::Expected(_) => return None,
            Self::Unary { call, reply } => {
                let chunk = response::decode(&call.request, message, NESTING_MAX).ok()?;
                match reply {
                    Some(earlier) => earlier.append_chunk(chunk),
                    None => *reply = Some(chunk),
                }
            }
            Self::KeepAlive(calls) => {
                let reply = response::decode(&calls.front()?.request, message, NESTING_MAX).ok()?;
                journal.finish(calls.pop_front()?, CallOutcome::Ok(recorded_response(reply)));
            }
            Self::Watch(watches) => watches.response(message, journal)?,
        }
        Some(())
    }

    fn end(self, end: &End, journal: &mut Journal) {
        match self {
            Self::Expected(_) => {}
            Self::Unary { call, reply } => {
                let outcome = end.outcome(&call.request, reply.map(recorded_response));
                journal.finish(call, outcome);
            }
            // Which of them an error belongs to is not known.
            Self::KeepAlive(calls) => calls.into_iter().for_each(|call| journal.finish(call, end.unknown())),
            Self::Watch(watches) => watches.close(journal, &end.of_watch()),
        }
    }
}

impl End {
    fn outcome(&self, request: &Request, response: Option<Response>) -> CallOutcome {
        match (self, response) {
            (Self::Status { code: OK, .. }, Some(response)) if response.revision > 0 => CallOutcome::Ok(response),
            (Self::Status { code: OK, .. }, _) => {
                CallOutcome::Unknown { code: CallOutcome::MALFORMED.to_owned(), message: "the response has no header".to_owned() }
            }
            (Self::Status { code, message }, _) => classify_status(request, *code, message.clone()),
            _ => self.unknown(),
        }
    }

    fn unknown(&self) -> CallOutcome {
        let code = match self {
            Self::Reset(Side::Program) | Self::Closed(Side::Program) => CallOutcome::TIMEOUT,
            Self::Unreadable => "Unreadable",
            Self::Status { .. } | Self::Reset(Side::Member) | Self::Closed(Side::Member) => "Unavailable",
        };
        CallOutcome::Unknown { code: code.to_owned(), message: self.in_words().to_owned() }
    }

    /// A watch that is no longer recorded has not broken.
    fn of_watch(&self) -> WatchEnd {
        match self {
            Self::Reset(Side::Program) | Self::Closed(Side::Program) | Self::Unreadable => WatchEnd::Closed,
            Self::Status { code: OK, .. } => WatchEnd::EndedByMember,
            _ => WatchEnd::Failed { error: self.in_words().to_owned() },
        }
    }

    fn in_words(&self) -> &str {
        match self {
            Self::Status { message, .. } if !message.is_empty() => message,
            Self::Status { .. } => "the member ended the stream",
            Self::Reset(Side::Program) => "the program cancelled the call",
            Self::Reset(Side::Member) => "the member reset the stream",
            Self::Closed(Side::Program) => "the program closed the connection",
            Self::Closed(Side::Member) => "the connection was closed",
            Self::Unreadable => "the proxy could not read the response",
        }
    }
}

/// A response without a header gets zeros for its member, revision and term.
fn recorded_response(Reply { header, body }: Reply) -> Response {
    let header = header.map(|header| header.0).unwrap_or_default();
    Response { member_id: header.member_id, revision: header.revision, raft_term: header.raft_term, body }
}

/// `etcdserverpb.KV/Put`. What follows a `?` is no part of a method, and may be anything.
fn method_name(path: &[u8]) -> String {
    String::from_utf8_lossy(path).trim_start_matches('/').split('?').next().unwrap_or_default().to_owned()
}

fn status(trailers: &Fields) -> End {
    let code = trailers.status.as_deref().and_then(|digits| str::from_utf8(digits).ok()?.parse().ok()).unwrap_or(UNKNOWN);
    let mut encoded = trailers.message.as_deref().unwrap_or_default();
    let mut message = Vec::new();
    while let Some(byte) = encoded.split_off_first() {
        let escaped = encoded.get(..2).filter(|_| *byte == b'%').and_then(|hex| u8::from_str_radix(str::from_utf8(hex).ok()?, 16).ok());
        message.push(escaped.unwrap_or(*byte));
        encoded = &encoded[if escaped.is_some() { 2 } else { 0 }..];
    }
    End::Status { code, message: String::from_utf8_lossy(&message).into_owned() }
}
