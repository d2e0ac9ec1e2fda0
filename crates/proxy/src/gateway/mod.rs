//! Requests to etcd's JSON gateway, read as the gRPC calls that the gateway makes of them.

mod transcode;

use std::collections::VecDeque;

use serde_json::{Deserializer, Value};
use ticketcd_wire::http1::{Direction, Part, Reader};
use ticketcd_wire::pb::{Field, Method, MethodSchema};

use crate::frames::{Frame, Side};
use crate::hpack::Fields;

/// The largest JSON value that is read.
const VALUE_BYTES_MAX: usize = 256 << 20;

/// Requests that may wait for their responses.
const PIPELINE_MAX: usize = 1_000;

/// The header of a compressed gRPC message, which stands for any that cannot be read.
const UNREADABLE: [u8; 5] = [1, 0, 0, 0, 0];

const GRPC_UNKNOWN: i64 = 2;

type Each<'tap> = dyn FnMut(Side, Frame<'_>) + 'tap;

#[derive(Default)]
pub(crate) struct Gateway {
    /// From the program and from the member.
    readers: [Reader; 2],
    bodies: [Body; 2],
    /// The request that is being read, and those whose response is not complete.
    request: Option<Exchange>,
    outstanding: VecDeque<Exchange>,
    streams: u32,
    /// Of the response that is being read.
    status: u16,
    is_chunked: bool,
    /// Whether the last complete response was the one after which the program wanted the connection to be closed.
    has_sent_last_response: bool,
}

#[derive(Clone, Copy)]
struct Exchange {
    stream: u32,
    /// None for what is not recorded.
    method: Option<&'static MethodSchema>,
    is_head: bool,
    /// Whether the program wants the connection to be closed after the response.
    is_last: bool,
}

/// JSON values that follow each other.
#[derive(Default)]
struct Body {
    incomplete: Vec<u8>,
    has_values: bool,
    is_malformed: bool,
}

impl Gateway {
    /// None if the bytes are not HTTP/1.1.
    pub(crate) fn read(&mut self, from: Side, bytes: &[u8], each: &mut Each<'_>) -> Option<()> {
        self.readers[from as usize].push(bytes);
        let direction = if from == Side::Program { Direction::Requests } else { Direction::Responses };
        while let Some(part) = self.readers[from as usize].next(direction).ok()? {
            if from == Side::Program { self.request(part, each)? } else { self.response(part, each)? }
        }
        Some(())
    }

    /// Whether the program has asked the member to close the connection, and has all of its responses.
    pub(crate) fn expects_close(&self) -> bool {
        self.has_sent_last_response && self.outstanding.is_empty()
    }

    fn request(&mut self, part: Part, each: &mut Each<'_>) -> Option<()> {
        let body = &mut self.bodies[Side::Program as usize];
        match (part, self.request) {
            (Part::Request { path, is_head, asks_to_close, .. }, _) => {
                self.streams = self.streams.checked_add(1).filter(|_| self.outstanding.len() < PIPELINE_MAX)?;
                let method = grpc_method(&path);
                // A watch has no last response, so a member that ends one has interrupted the program.
                let is_last = asks_to_close && !matches!(method, Some(Method::Watch));
                let exchange = Exchange { stream: self.streams, method: method.map(Method::schema), is_head, is_last };
                let path = exchange.method.map_or(path.as_str(), |method| method.path).as_bytes().into();
                let fields = Fields { path: Some(path), ..Fields::default() };
                each(Side::Program, Frame::Headers { stream: exchange.stream, fields, is_last: false });
                self.request = Some(exchange);
                self.outstanding.push_back(exchange);
                *body = Body::default();
            }
            (Part::Body(bytes), Some(Exchange { stream, method: Some(method), .. })) => {
                body.read(&bytes).iter().for_each(|value| message(Side::Program, stream, method.request, Some(value), each));
            }
            (Part::End, Some(Exchange { stream, method: Some(method), .. })) if !body.is_whole() => {
                message(Side::Program, stream, method.request, None, each);
            }
            // The gateway takes an empty body as an empty message.
            (Part::End, Some(Exchange { stream, method: Some(method), .. })) if !body.has_values && !method.streams_responses => {
                message(Side::Program, stream, method.request, Some(&Value::Object(serde_json::Map::new())), each);
            }
            _ => {}
        }
        Some(())
    }

    fn response(&mut self, part: Part, each: &mut Each<'_>) -> Option<()> {
        let Exchange { stream, method, is_head, is_last } = *self.outstanding.front()?;
        let body = &mut self.bodies[Side::Member as usize];
        match (part, method) {
            // A WebSocket.
            (Part::Response { status: 101, .. }, _) => {
                each(Side::Member, Frame::Data { stream, bytes: &UNREADABLE });
                return None;
            }
            (Part::Response { status, is_chunked, .. }, _) => {
                self.status = status;
                self.is_chunked = is_chunked;
                *body = Body::default();
                if is_head {
                    self.readers[Side::Member as usize].skip_body();
                }
            }
            (Part::Body(bytes), Some(method)) => {
                for value in body.read(&bytes) {
                    let payload = if method.streams_responses { value.get("result") } else { Some(&value) };
                    match payload.filter(|_| self.status == 200) {
                        Some(payload) => message(Side::Member, stream, method.response, Some(payload), each),
                        None => fail(stream, &value, each),
                    }
                }
            }
            (Part::End, _) if self.status < 200 => {}
            (Part::End, _) => {
                // A large response to an HTTP/1.0 client has no length, and lasts until the connection is closed. The reader takes its body
                // for empty, which must not be blamed on the member.
                let is_read = body.is_whole() && (body.has_values || self.is_chunked);
                match self.status {
                    200 if is_read => end(stream, 0, "", each),
                    200 => each(Side::Member, Frame::Data { stream, bytes: &UNREADABLE }),
                    status => end(stream, GRPC_UNKNOWN, &format!("HTTP status {status}"), each),
                }
                self.outstanding.pop_front();
                self.has_sent_last_response = is_last;
            }
            (Part::Body(_) | Part::Request { .. }, _) => {}
        }
        Some(())
    }
}

impl Body {
    /// The values that are complete with these bytes.
    fn read(&mut self, bytes: &[u8]) -> Vec<Value> {
        self.is_malformed |= self.incomplete.len() > VALUE_BYTES_MAX;
        if self.is_malformed {
            return Vec::new();
        }
        self.incomplete.extend_from_slice(bytes);
        // A large value is not parsed anew with each part of it.
        if !bytes.trim_ascii_end().ends_with(b"}") && !bytes.contains(&b'\n') {
            return Vec::new();
        }
        let mut reader = Deserializer::from_slice(&self.incomplete).into_iter();
        let mut values = Vec::new();
        let mut length = 0;
        while let Some(value) = reader.next() {
            match value {
                Ok(value) => values.push(value),
                Err(error) => {
                    self.is_malformed = !error.is_eof();
                    break;
                }
            }
            length = reader.byte_offset();
        }
        self.incomplete = self.incomplete.split_off(length);
        self.has_values |= !values.is_empty();
        values
    }

    fn is_whole(&self) -> bool {
        !self.is_malformed && self.incomplete.trim_ascii().is_empty()
    }
}

/// The gRPC method that the gateway calls for a URL path, if it is one that is recorded.
fn grpc_method(path: &str) -> Option<Method> {
    Some(match path.strip_prefix("/v3/").or_else(|| path.strip_prefix("/v3beta/"))? {
        "kv/range" => Method::Range,
        "kv/put" => Method::Put,
        "kv/deleterange" => Method::DeleteRange,
        "kv/txn" => Method::Txn,
        "kv/compaction" => Method::Compact,
        "lease/grant" | "kv/lease/grant" => Method::LeaseGrant,
        "lease/revoke" | "kv/lease/revoke" => Method::LeaseRevoke,
        "lease/timetolive" | "kv/lease/timetolive" => Method::LeaseTimeToLive,
        "lease/leases" | "kv/lease/leases" => Method::LeaseLeases,
        "lease/keepalive" | "kv/lease/keepalive" => Method::LeaseKeepAlive,
        "watch" => Method::Watch,
        "lock/lock" => Method::Lock,
        "lock/unlock" => Method::Unlock,
        "election/campaign" => Method::Campaign,
        "election/proclaim" => Method::Proclaim,
        "election/leader" => Method::Leader,
        "election/resign" => Method::Resign,
        _ => return None,
    })
}

/// Passes a value on as a gRPC message; without one, or if it does not fit these fields, as one that cannot be read.
fn message(from: Side, stream: u32, fields: &[Field], value: Option<&Value>, each: &mut Each<'_>) {
    let framed = |encoded: Vec<u8>| Some([&[0], &u32::try_from(encoded.len()).ok()?.to_be_bytes()[..], &encoded].concat());
    let bytes = value.and_then(|value| transcode::encode(fields, value)).and_then(framed);
    each(from, Frame::Data { stream, bytes: bytes.as_deref().unwrap_or(&UNREADABLE) });
}

/// The error of a stream is an object under `error`, whose code etcd 3.5 calls `grpc_code`.
fn fail(stream: u32, value: &Value, each: &mut Each<'_>) {
    let error = value.get("error").filter(|error| error.is_object()).unwrap_or(value);
    let code = ["grpc_code", "code"].into_iter().find_map(|name| error.get(name)?.as_i64()).filter(|code| *code != 0);
    end(stream, code.unwrap_or(GRPC_UNKNOWN), error["message"].as_str().unwrap_or_default(), each);
}

fn end(stream: u32, code: i64, message: &str, each: &mut Each<'_>) {
    let fields = Fields {
        path: None,
        status: Some(code.to_string().as_bytes().into()),
        message: Some(message.replace('%', "%25").as_bytes().into()),
    };
    each(Side::Member, Frame::Headers { stream, fields, is_last: true });
}
