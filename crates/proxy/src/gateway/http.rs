//! One direction of a connection as messages of HTTP/1.1 (RFC 9112).

use bytes::{Buf as _, Bytes, BytesMut};
use httparse::{EMPTY_HEADER, Header, Status};

use crate::frames::Side;

const HEAD_BYTES_MAX: usize = 1 << 20;
const HEADERS_MAX: usize = 128;

pub(super) enum Part {
    /// The head of a request, without its query.
    Request {
        path: String,
        is_head: bool,
    },
    Response {
        status: u16,
    },
    Body(Bytes),
    End,
}

#[derive(Default)]
pub(super) struct Reader {
    buffer: BytesMut,
    state: State,
}

#[derive(Clone, Copy, Default)]
enum State {
    #[default]
    Head,
    /// The number of bytes that are left of the body.
    Sized(u64),
    ChunkSize,
    Chunk(u64),
    /// Lines up to an empty one: none after a chunk, the trailers after the last.
    Lines {
        is_last: bool,
    },
}

pub(super) struct Malformed;

impl Reader {
    pub(super) fn push(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    /// The message whose head was just read has no body, whatever its headers say.
    pub(super) fn skip_body(&mut self) {
        self.state = State::Sized(0);
    }

    /// None if more bytes are needed.
    pub(super) fn next(&mut self, from: Side) -> Result<Option<Part>, Malformed> {
        loop {
            match self.state {
                State::Head => return self.head(from),
                State::Sized(0) => return Ok(Some(self.end())),
                State::Sized(left) => return Ok(self.body(left, State::Sized)),
                State::Chunk(0) => self.state = State::Lines { is_last: false },
                State::Chunk(left) => return Ok(self.body(left, State::Chunk)),
                State::ChunkSize => {
                    let Status::Complete((length, size)) = httparse::parse_chunk_size(&self.buffer).map_err(|_| Malformed)? else {
                        return self.wait();
                    };
                    self.buffer.advance(length);
                    self.state = if size == 0 { State::Lines { is_last: true } } else { State::Chunk(size) };
                }
                State::Lines { is_last } => {
                    let Some(length) = self.buffer.windows(2).position(|pair| pair == b"\r\n") else { return self.wait() };
                    self.buffer.advance(length + 2);
                    match (length, is_last) {
                        (0, true) => return Ok(Some(self.end())),
                        (0, false) => self.state = State::ChunkSize,
                        _ => {}
                    }
                }
            }
        }
    }

    fn head(&mut self, from: Side) -> Result<Option<Part>, Malformed> {
        let mut headers = [EMPTY_HEADER; HEADERS_MAX];
        let (length, part, state) = if from == Side::Program {
            let mut request = httparse::Request::new(&mut headers);
            let Status::Complete(length) = request.parse(&self.buffer).map_err(|_| Malformed)? else { return self.wait() };
            let path = request.path.unwrap_or_default().split('?').next().unwrap_or_default().to_owned();
            (length, Part::Request { path, is_head: request.method == Some("HEAD") }, framing(request.headers)?)
        } else {
            let mut response = httparse::Response::new(&mut headers);
            let Status::Complete(length) = response.parse(&self.buffer).map_err(|_| Malformed)? else { return self.wait() };
            (length, Part::Response { status: response.code.unwrap_or_default() }, framing(response.headers)?)
        };
        self.buffer.advance(length);
        self.state = state;
        Ok(Some(part))
    }

    fn body(&mut self, left: u64, rest: fn(u64) -> State) -> Option<Part> {
        let length = self.buffer.len().min(usize::try_from(left).unwrap_or(usize::MAX));
        self.state = rest(left - length as u64);
        (length > 0).then(|| Part::Body(self.buffer.split_to(length).freeze()))
    }

    fn end(&mut self) -> Part {
        self.state = State::Head;
        Part::End
    }

    fn wait(&self) -> Result<Option<Part>, Malformed> {
        if self.buffer.len() > HEAD_BYTES_MAX { Err(Malformed) } else { Ok(None) }
    }
}

fn framing(headers: &[Header<'_>]) -> Result<State, Malformed> {
    let value = |name: &str| headers.iter().find(|header| header.name.eq_ignore_ascii_case(name)).map(|header| header.value);
    if value("transfer-encoding").is_some() {
        return Ok(State::ChunkSize);
    }
    let length = value("content-length").map_or(Some(0), |digits| str::from_utf8(digits).ok()?.trim().parse().ok());
    length.map(State::Sized).ok_or(Malformed)
}
