//! Text files as editors, Windows and spreadsheets save them, decoded in one place for every reader.
//!
//! A byte-order mark says whether a file is UTF-8 or UTF-16, and is not part of the text. A file without a mark stays as it is. Bytes that
//! are not UTF-8 are passed on, because only the reader of the format can report their position or try another encoding.

use std::io::{self, BufRead, BufReader, ErrorKind, Read};

use encoding_rs::{Encoding, UTF_8};
use encoding_rs_io::DecodeReaderBytesBuilder;

/// Reads a file that may be too large for memory. Invalid UTF-16 becomes U+FFFD.
pub fn reader(file: impl Read) -> impl BufRead {
    BufReader::new(DecodeReaderBytesBuilder::new().utf8_passthru(true).strip_bom(true).build(file))
}

/// The whole text of a file.
///
/// # Errors
/// When it has the mark of UTF-16 but is not valid UTF-16, or has zero bytes, as UTF-32 and UTF-16 without a mark do.
pub fn decode(bytes: &[u8]) -> io::Result<Vec<u8>> {
    let invalid = |problem: &str| io::Error::new(ErrorKind::InvalidData, format!("{problem}; save it as UTF-8"));
    let text = match Encoding::for_bom(bytes) {
        None => bytes.to_vec(),
        Some((encoding, mark_bytes)) if encoding == UTF_8 => bytes[mark_bytes..].to_vec(),
        Some((encoding, mark_bytes)) => {
            let text = encoding.decode_without_bom_handling_and_without_replacement(&bytes[mark_bytes..]);
            text.ok_or_else(|| invalid("it begins like UTF-16 text, but is not valid UTF-16"))?.into_owned().into_bytes()
        }
    };
    if text.contains(&0) {
        return Err(invalid("it has zero bytes, so it is not text, or is UTF-32, or is UTF-16 without a byte-order mark"));
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "name = \"Größe 𝄞\"\nlast\n";

    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[track_caller]
    fn assert_decoded(bytes: &[u8], text: &[u8]) {
        let mut streamed = Vec::new();
        reader(bytes).read_to_end(&mut streamed).unwrap();
        assert_eq!(streamed, text);
        assert_eq!(decode(bytes).unwrap(), text);
    }

    #[test]
    fn a_text_is_the_same_in_every_encoding() {
        let marked = format!("\u{feff}{TEXT}");
        for bytes in [TEXT.into(), marked.clone().into_bytes(), utf16(&marked, u16::to_le_bytes), utf16(&marked, u16::to_be_bytes)] {
            assert_decoded(&bytes, TEXT.as_bytes());
        }
    }

    #[test]
    fn line_ends_and_other_encodings_are_left_to_the_reader_of_the_format() {
        for bytes in [&b"a\r\nb\rc\r\n"[..], b"", b"7", b"Gr\xF6\xDFe"] {
            assert_decoded(bytes, bytes);
        }
        assert_decoded(b"\xEF\xBB\xBFGr\xF6\xDFe", b"Gr\xF6\xDFe");
    }

    #[test]
    fn what_cannot_be_decoded_is_an_error_that_says_what_to_do() {
        let utf32 = |text: &str| text.chars().flat_map(|letter| u32::from(letter).to_le_bytes()).collect();
        for bytes in [
            utf32(TEXT),
            utf32(&format!("\u{feff}{TEXT}")),
            utf16(TEXT, u16::to_le_bytes),
            b"\xFF\xFEa".to_vec(),
            b"\xFF\xFE\0\xD8a\0".to_vec(),
        ] {
            let error = decode(&bytes).unwrap_err().to_string();
            assert!(error.ends_with("save it as UTF-8"), "{error}");
        }
    }
}
