//! One direction of a connection as frames of HTTP/2 (RFC 9113), and the data of a stream as messages of gRPC.

use bytes::{Bytes, BytesMut};

use crate::hpack::{self, Fields};

/// What a client begins with.
pub(crate) const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

const FRAME_HEADER_BYTES: usize = 9;
const MESSAGE_HEADER_BYTES: usize = 5;

/// The largest block of headers that is read: that of gRPC's own server.
const BLOCK_BYTES_MAX: usize = 16 << 20;

pub(crate) const DATA: u8 = 0;
pub(crate) const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const GOAWAY: u8 = 7;
const CONTINUATION: u8 = 9;

pub(crate) const END_STREAM: u8 = 0x01;
pub(crate) const END_HEADERS: u8 = 0x04;
const PADDED: u8 = 0x08;
const PRIORITY: u8 = 0x20;

/// An end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    Program,
    Member,
}

/// The frames that change the state of a call.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Frame<'bytes> {
    Headers {
        stream: u32,
        fields: Fields,
        is_last: bool,
    },
    Data {
        stream: u32,
        bytes: &'bytes [u8],
    },
    Reset {
        stream: u32,
    },
    /// No stream above this one will get a response.
    GoAway {
        last: u32,
    },
}

/// Splits a byte stream into length-prefixed pieces.
#[derive(Default)]
struct Pieces {
    /// The start of the next piece.
    buffer: BytesMut,
}

impl Pieces {
    /// Passes on each piece that is complete with these bytes. None as soon as one of the two functions returns none.
    fn split<const HEADER: usize>(
        &mut self,
        bytes: &[u8],
        length: impl Fn(&[u8; HEADER]) -> Option<usize>,
        mut each: impl FnMut([u8; HEADER], Bytes) -> Option<()>,
    ) -> Option<()> {
        self.buffer.extend_from_slice(bytes);
        while let Some(&header) = self.buffer.first_chunk() {
            let end = HEADER + length(&header)?;
            if end > self.buffer.len() {
                break;
            }
            let body = self.buffer.split_to(end).freeze().slice(HEADER..);
            if self.buffer.is_empty() {
                // An idle stream must not keep the allocation of its largest message.
                self.buffer = BytesMut::new();
            }
            each(header, body)?;
        }
        Some(())
    }
}

#[derive(Default)]
pub(crate) struct Frames {
    /// What is still to come before the first frame.
    preface: &'static [u8],
    pieces: Pieces,
    headers: Headers,
}

#[derive(Default)]
struct Headers {
    decoder: hpack::Decoder,
    /// The block that is being continued, and whether its first frame ended the stream.
    block: Vec<u8>,
    is_last: bool,
}

impl Frames {
    pub(crate) fn of_client() -> Self {
        Self { preface: PREFACE, ..Self::default() }
    }

    /// None if the bytes are not HTTP/2.
    pub(crate) fn read(&mut self, bytes: &[u8], mut each: impl FnMut(Frame<'_>)) -> Option<()> {
        let (preface, bytes) = bytes.split_at(self.preface.len().min(bytes.len()));
        self.preface = self.preface.strip_prefix(preface)?;
        let length = |header: &[u8; FRAME_HEADER_BYTES]| Some(u32::from_be_bytes([0, header[0], header[1], header[2]]) as usize);
        self.pieces.split(bytes, length, |[_, _, _, kind, flags, stream @ ..], body| {
            let stream = stream_id(stream);
            match kind {
                DATA => each(Frame::Data { stream, bytes: unpadded(flags, &body)? }),
                HEADERS | CONTINUATION => {
                    self.headers.add(kind, flags, &body)?;
                    if flags & END_HEADERS != 0 {
                        each(Frame::Headers { stream, fields: self.headers.finish()?, is_last: self.headers.is_last });
                    }
                }
                RST_STREAM => each(Frame::Reset { stream }),
                GOAWAY => each(Frame::GoAway { last: stream_id(*body.first_chunk()?) }),
                _ => {}
            }
            Some(())
        })
    }
}

impl Headers {
    fn add(&mut self, kind: u8, flags: u8, mut body: &[u8]) -> Option<()> {
        if kind == HEADERS {
            self.is_last = flags & END_STREAM != 0;
            body = unpadded(flags, body)?.get(if flags & PRIORITY == 0 { 0 } else { 5 }..)?;
        }
        self.block.extend_from_slice(body);
        (self.block.len() <= BLOCK_BYTES_MAX).then_some(())
    }

    fn finish(&mut self) -> Option<Fields> {
        let fields = self.decoder.decode(&self.block);
        self.block.clear();
        fields
    }
}

fn stream_id(bytes: [u8; 4]) -> u32 {
    u32::from_be_bytes(bytes) & 0x7fff_ffff
}

fn unpadded(flags: u8, body: &[u8]) -> Option<&[u8]> {
    if flags & PADDED == 0 {
        return Some(body);
    }
    let (padding, rest) = body.split_first()?;
    rest.get(..rest.len().checked_sub(usize::from(*padding))?)
}

/// The messages of one direction of a stream.
#[derive(Default)]
pub(crate) struct Messages(Pieces);

impl Messages {
    /// None at a message that is compressed or larger than `bytes_max`, or for which `each` returns none.
    pub(crate) fn read(&mut self, bytes: &[u8], bytes_max: usize, mut each: impl FnMut(Bytes) -> Option<()>) -> Option<()> {
        let length = |&[compressed, length @ ..]: &[u8; MESSAGE_HEADER_BYTES]| {
            Some(u32::from_be_bytes(length) as usize).filter(|length| compressed == 0 && *length <= bytes_max)
        };
        self.0.split(bytes, length, |_, message| each(message))
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use proptest::prelude::*;

    use super::*;

    pub(crate) fn frame(kind: u8, flags: u8, stream: u32, body: &[u8]) -> Vec<u8> {
        [&(body.len() as u32).to_be_bytes()[1..], &[kind, flags], &stream.to_be_bytes(), body].concat()
    }

    fn read(chunks: std::slice::Chunks<'_, u8>) -> Option<Vec<String>> {
        let mut frames = Frames::of_client();
        let mut seen = Vec::new();
        for chunk in chunks {
            frames.read(chunk, |frame| seen.push(format!("{frame:?}")))?;
        }
        Some(seen)
    }

    #[test]
    fn frames_are_the_same_however_the_bytes_arrive() {
        let bytes = [
            PREFACE.to_vec(),
            frame(HEADERS, PADDED | PRIORITY | END_STREAM, 1, b"\x02\0\0\0\0\0\x44\x02/\0\0"),
            frame(CONTINUATION, END_HEADERS, 1, b"a"),
            frame(6, 0, 0, &[0; 8]),
            frame(DATA, PADDED, 1, b"\x01ab\0"),
            frame(RST_STREAM, 0, 1, &[0; 4]),
            frame(GOAWAY, 0, 0, &[0x80, 0, 0, 7, 0, 0, 0, 0]),
        ]
        .concat();
        let fields = Fields { path: Some(b"/a"[..].into()), ..Fields::default() };
        let headers = Frame::Headers { stream: 1, fields, is_last: true };
        let expected = [headers, Frame::Data { stream: 1, bytes: b"ab" }, Frame::Reset { stream: 1 }, Frame::GoAway { last: 7 }];
        let expected = expected.map(|frame| format!("{frame:?}"));
        for size in 1..=bytes.len() {
            assert_eq!(read(bytes.chunks(size)).unwrap(), expected, "in chunks of {size}");
        }
        assert_eq!(read(b"GET /health HTTP/1.1\r\n".chunks(3)), None);
    }

    #[test]
    fn a_message_that_is_compressed_or_too_large_is_not_read() {
        let read = |bytes: &[u8]| Messages::default().read(bytes, 2, |_| Some(()));
        assert_eq!([read(b"\0\0\0\0\x02ab"), read(b"\x01\0\0\0\x02ab"), read(b"\0\0\0\0\x03")], [Some(()), None, None]);
    }

    proptest! {
        #[test]
        fn no_frame_makes_it_panic(kind in 0..10_u8, flags: u8, body: Vec<u8>) {
            let _ = Frames::default().read(&frame(kind, flags, 1, &body), |_| {});
        }
    }
}
