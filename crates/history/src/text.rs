//! Text files as editors, Windows and spreadsheets save them, decoded in one place for every reader.
//!
//! A byte-order mark is no part of the text. UTF-16 becomes UTF-8; without a mark it is known by its zero bytes, which no text has. Where
//! the first line ends with a carriage return alone, as on old Macs, every line does. Anything else stays as it is, so that positions are
//! those of the file.

use std::io::{self, BufRead, Cursor, ErrorKind, Read};

/// Bytes that are decoded at a time.
const CHUNK_BYTES: u64 = 64 << 10;

/// Reads a text file as UTF-8 in which `\n` or `\r\n` ends each line. Bytes that are no UTF-8 are passed on: the reader of the format knows
/// what to say about them.
#[derive(Debug)]
pub struct TextReader<R> {
    inner: R,
    encoding: Option<Encoding>,
    /// Whether the first line ends with a carriage return alone, once it has ended.
    has_lone_returns: Option<bool>,
    /// The last chunk, decoded.
    text: Cursor<Vec<u8>>,
    /// The end of that chunk, where its meaning depends on what follows: half of a character, or a carriage return.
    rest: Vec<u8>,
    is_over: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Encoding {
    Utf8,
    Utf16 { is_big_endian: bool },
}

/// The whole text of a file.
///
/// # Errors
/// When it is UTF-32, or not the UTF-16 that it seems to be.
pub fn decode(bytes: &[u8]) -> io::Result<Vec<u8>> {
    let mut text = Vec::with_capacity(bytes.len());
    TextReader::new(bytes).read_to_end(&mut text)?;
    Ok(text)
}

impl<R: BufRead> TextReader<R> {
    /// Reads what `inner` reads, from its beginning.
    pub fn new(inner: R) -> Self {
        Self { inner, encoding: None, has_lone_returns: None, text: Cursor::default(), rest: Vec::new(), is_over: false }
    }

    /// Decodes the next chunk. Only the last one may be empty.
    fn next_chunk(&mut self) -> io::Result<Vec<u8>> {
        let mut bytes = std::mem::take(&mut self.rest);
        let read = (&mut self.inner).take(CHUNK_BYTES).read_to_end(&mut bytes)?;
        self.is_over = (read as u64) < CHUNK_BYTES;
        let encoding = match self.encoding {
            Some(encoding) => encoding,
            None => *self.encoding.insert(detect(&mut bytes)?),
        };
        let rest_bytes = match (encoding, bytes.as_slice()) {
            _ if self.is_over => 0,
            (Encoding::Utf8, [.., b'\r']) => 1,
            (Encoding::Utf16 { is_big_endian: true }, [.., 0, b'\r'] | [.., 0xD8..0xDC, _]) => 2,
            (Encoding::Utf16 { is_big_endian: false }, [.., b'\r', 0] | [.., _, 0xD8..0xDC]) => 2,
            _ => 0,
        };
        self.rest = bytes.split_off(bytes.len() - rest_bytes);
        let mut text = match encoding {
            Encoding::Utf8 => bytes,
            Encoding::Utf16 { is_big_endian } => from_utf16(&bytes, is_big_endian)?,
        };
        if self.has_lone_returns.is_none() {
            let line_end = text.iter().position(|byte| matches!(byte, b'\r' | b'\n'));
            self.has_lone_returns = line_end.map(|end| text[end] == b'\r' && text.get(end + 1) != Some(&b'\n'));
        }
        if self.has_lone_returns == Some(true) {
            text.iter_mut().filter(|byte| **byte == b'\r').for_each(|byte| *byte = b'\n');
        }
        Ok(text)
    }
}

fn from_utf16(bytes: &[u8], is_big_endian: bool) -> io::Result<Vec<u8>> {
    let broken = || io::Error::new(ErrorKind::InvalidData, "it begins like UTF-16 text, but is not valid UTF-16; save it as UTF-8");
    let (pairs, []) = bytes.as_chunks() else { return Err(broken()) };
    let unit = if is_big_endian { u16::from_be_bytes } else { u16::from_le_bytes };
    let text: Result<String, _> = char::decode_utf16(pairs.iter().copied().map(unit)).collect();
    text.map(String::into_bytes).map_err(|_| broken())
}

/// The encoding of a text by its first bytes. A mark is removed.
fn detect(bytes: &mut Vec<u8>) -> io::Result<Encoding> {
    let (encoding, mark_bytes) = match bytes.as_slice() {
        [0xFF, 0xFE, 0, 0, ..] | [0, 0, 0xFE, 0xFF, ..] | [1..=u8::MAX, 0, 0, 0, ..] | [0, 0, 0, 1..=u8::MAX, ..] => {
            return Err(io::Error::new(ErrorKind::InvalidData, "it is UTF-32 text; save it as UTF-8"));
        }
        [0xEF, 0xBB, 0xBF, ..] => (Encoding::Utf8, 3),
        [0xFF, 0xFE, ..] => (Encoding::Utf16 { is_big_endian: false }, 2),
        [0xFE, 0xFF, ..] => (Encoding::Utf16 { is_big_endian: true }, 2),
        [1..=u8::MAX, 0, ..] => (Encoding::Utf16 { is_big_endian: false }, 0),
        [0, 1..=u8::MAX, ..] => (Encoding::Utf16 { is_big_endian: true }, 0),
        _ => (Encoding::Utf8, 0),
    };
    bytes.drain(..mark_bytes);
    Ok(encoding)
}

impl<R: BufRead> BufRead for TextReader<R> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if self.text.fill_buf()?.is_empty() && !self.is_over {
            self.text = Cursor::new(self.next_chunk()?);
        }
        self.text.fill_buf()
    }

    fn consume(&mut self, amount: usize) {
        self.text.consume(amount);
    }
}

impl<R: BufRead> Read for TextReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.fill_buf()?;
        self.text.read(buffer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "name = \"Größe 𝄞\"\nlast\n";

    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    fn marked(mark: &[u8], text: Vec<u8>) -> Vec<u8> {
        [mark.to_vec(), text].concat()
    }

    #[test]
    fn a_text_is_the_same_in_every_encoding() {
        let (little, big) = (utf16(TEXT, u16::to_le_bytes), utf16(TEXT, u16::to_be_bytes));
        for bytes in [
            TEXT.as_bytes().to_vec(),
            marked(b"\xEF\xBB\xBF", TEXT.as_bytes().to_vec()),
            marked(b"\xFF\xFE", little.clone()),
            marked(b"\xFE\xFF", big.clone()),
            little,
            big,
            TEXT.replace('\n', "\r").into_bytes(),
        ] {
            assert_eq!(String::from_utf8(decode(&bytes).unwrap()).unwrap(), TEXT, "{bytes:x?}");
        }
        // Positions are those of the file: only the reader of a format may trim.
        assert_eq!(decode(b"a\r\nb\rc\r\n").unwrap(), b"a\r\nb\rc\r\n");
        assert_eq!(decode(b"a\nb\rc\n").unwrap(), b"a\nb\rc\n");
        assert_eq!((decode(b"").unwrap(), decode(b"7").unwrap()), (Vec::new(), b"7".to_vec()));
        assert_eq!(decode(b"Gr\xF6\xDFe").unwrap(), b"Gr\xF6\xDFe", "the reader of the format reports it");
    }

    #[test]
    fn a_character_or_line_end_may_lie_across_chunks() {
        for before in (CHUNK_BYTES as usize / 2 - 3)..=(CHUNK_BYTES as usize / 2 + 1) {
            let text = format!("{}𝄞é\n", "a".repeat(before));
            assert_eq!(decode(&marked(b"\xFF\xFE", utf16(&text, u16::to_le_bytes))).unwrap(), text.as_bytes());
            let line = "a".repeat(before);
            for (end, decoded) in [("𝄞", "𝄞"), ("\r\nb\r", "\r\nb\r"), ("\r\rb", "\n\nb")] {
                for order in [u16::to_le_bytes, u16::to_be_bytes] {
                    assert_eq!(decode(&utf16(&format!("{line}{end}"), order)).unwrap(), format!("{line}{decoded}").as_bytes());
                }
            }
        }
        for before in (CHUNK_BYTES as usize - 2)..=(CHUNK_BYTES as usize + 1) {
            let line = "a".repeat(before);
            assert_eq!(decode(format!("{line}\r\nb").as_bytes()).unwrap(), format!("{line}\r\nb").as_bytes());
            assert_eq!(decode(format!("{line}\rb\r").as_bytes()).unwrap(), format!("{line}\nb\n").as_bytes());
        }
    }

    #[test]
    fn what_cannot_be_decoded_is_an_error_that_says_what_to_do() {
        let utf32: Vec<u8> = TEXT.chars().flat_map(|letter| u32::from(letter).to_le_bytes()).collect();
        for bytes in [marked(b"\xFF\xFE\0\0", utf32.clone()), utf32, b"\xFF\xFEa".to_vec(), b"\xFF\xFE\0\xD8a\0".to_vec()] {
            let error = decode(&bytes).unwrap_err().to_string();
            assert!(error.ends_with("save it as UTF-8"), "{error}");
        }
    }
}
