//! Splits one direction of a connection into HTTP/1.1 messages (RFC 9112), as etcd's JSON gateway and its peers send them.

use bytes::{Buf as _, Bytes, BytesMut};
use httparse::{EMPTY_HEADER, Header, Status};

/// How much of an incomplete head or line is buffered before it counts as malformed.
pub const HEAD_BYTES_MAX: usize = 1 << 20;
const HEADERS_MAX: usize = 128;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    Requests,
    Responses,
}

/// A message is its head, any number of pieces of its body, and its end. Each `head` holds the bytes as they were sent.
#[derive(Debug, PartialEq, Eq)]
pub enum Part {
    Request {
        head: Bytes,
        /// The path without its query.
        path: String,
        is_head: bool,
        /// Whether the client asks the server to close the connection after its response.
        asks_to_close: bool,
    },
    Response {
        head: Bytes,
        status: u16,
        is_chunked: bool,
    },
    Body(Bytes),
    End,
}

#[derive(Debug, Default)]
pub struct Reader {
    buffer: BytesMut,
    state: State,
}

#[derive(Clone, Copy, Debug, Default)]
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

#[derive(Debug, PartialEq, Eq)]
pub struct Malformed;

impl Reader {
    pub fn push(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    /// The message whose head was just read has no body, whatever its headers say.
    pub fn skip_body(&mut self) {
        self.state = State::Sized(0);
    }

    /// Removes the bytes that have been pushed but not yet read.
    pub fn take_unread(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.buffer).into()
    }

    /// None if more bytes are needed.
    pub fn next(&mut self, direction: Direction) -> Result<Option<Part>, Malformed> {
        loop {
            match self.state {
                State::Head => return self.head(direction),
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

    fn head(&mut self, direction: Direction) -> Result<Option<Part>, Malformed> {
        let mut headers = [EMPTY_HEADER; HEADERS_MAX];
        if direction == Direction::Requests {
            let mut request = httparse::Request::new(&mut headers);
            let Status::Complete(length) = request.parse(&self.buffer).map_err(|_| Malformed)? else { return self.wait() };
            self.state = framing(request.headers)?;
            let path = request.path.unwrap_or_default().split('?').next().unwrap_or_default().to_owned();
            let is_head = request.method == Some("HEAD");
            let asks_to_close = asks_to_close(&request);
            Ok(Some(Part::Request { head: self.buffer.split_to(length).freeze(), path, is_head, asks_to_close }))
        } else {
            let mut response = httparse::Response::new(&mut headers);
            let Status::Complete(length) = response.parse(&self.buffer).map_err(|_| Malformed)? else { return self.wait() };
            self.state = framing(response.headers)?;
            let (status, is_chunked) = (response.code.unwrap_or_default(), matches!(self.state, State::ChunkSize));
            Ok(Some(Part::Response { head: self.buffer.split_to(length).freeze(), status, is_chunked }))
        }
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

/// HTTP/1.1 keeps a connection open by default, whereas HTTP/1.0 closes it (RFC 9112, section 9.3).
fn asks_to_close(request: &httparse::Request<'_, '_>) -> bool {
    let has_option = |wanted: &[u8]| {
        let headers = request.headers.iter().filter(|header| header.name.eq_ignore_ascii_case("connection"));
        let mut options = headers.flat_map(|header| header.value.split(|byte| *byte == b','));
        options.any(|option| option.trim_ascii().eq_ignore_ascii_case(wanted))
    };
    let is_http_1_0 = request.version == Some(0);
    has_option(b"close") || (is_http_1_0 && !has_option(b"keep-alive"))
}

fn framing(headers: &[Header<'_>]) -> Result<State, Malformed> {
    let value = |name: &str| headers.iter().find(|header| header.name.eq_ignore_ascii_case(name)).map(|header| header.value);
    if value("transfer-encoding").is_some() {
        return Ok(State::ChunkSize);
    }
    let length = value("content-length").map_or(Some(0), |digits| str::from_utf8(digits).ok()?.trim().parse().ok());
    length.map(State::Sized).ok_or(Malformed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endless_head_is_malformed_and_its_bytes_are_kept() {
        let head = [&b"HTTP/1.1 200 "[..], &vec![b'x'; HEAD_BYTES_MAX]].concat();
        let mut reader = Reader::default();
        reader.push(&head[..HEAD_BYTES_MAX]);
        assert_eq!(reader.next(Direction::Responses), Ok(None));
        reader.push(&head[HEAD_BYTES_MAX..]);
        assert_eq!(reader.next(Direction::Responses), Err(Malformed));
        assert!(reader.take_unread() == head);
    }
}
