//! From the bytes of a catalogue to its text.

use chardetng::{EncodingDetector, Iso2022JpDetection, Utf8Detection};
use encoding_rs::{Encoding, WINDOWS_1252};
use itertools::Itertools as _;
use ticketcd_history::text;

use super::ListingError;

/// How `.xlsx` and `.ods` files begin, and how `.xls` files do.
const WORKBOOKS: [&[u8]; 2] = [b"PK\x03\x04", b"\xD0\xCF\x11\xE0"];

/// The text, with `\n` at the end of each line, and the name of its encoding if that had to be guessed.
pub(super) fn decode(bytes: &[u8]) -> Result<(String, Option<&'static str>), ListingError> {
    if WORKBOOKS.iter().any(|start| bytes.starts_with(start)) {
        return Err(ListingError::Workbook);
    }
    let (text, guessed) = match String::from_utf8(text::decode(bytes)?) {
        Ok(text) => (text, None),
        Err(legacy) => {
            let encoding = guess(legacy.as_bytes())?;
            (encoding.decode_without_bom_handling(legacy.as_bytes()).0.into_owned(), Some(encoding.name()))
        }
    };
    Ok((with_line_feeds(&text), guessed))
}

pub(super) fn decode_western(bytes: &[u8]) -> String {
    with_line_feeds(&WINDOWS_1252.decode_without_bom_handling(bytes).0)
}

fn with_line_feeds(text: &str) -> String {
    text.replace("\r\n", "\n").replace('\r', "\n")
}

fn guess(bytes: &[u8]) -> Result<&'static Encoding, ListingError> {
    let lines = (1..).zip(bytes.split(|byte| *byte == b'\n')).filter(|(_, line)| !line.is_ascii());
    let (utf8, legacy): (Vec<_>, Vec<_>) = lines.partition(|(_, line)| str::from_utf8(line).is_ok());
    if let Some(&(line, _)) = legacy.first().filter(|_| utf8.len() >= legacy.len()) {
        return Err(ListingError::MixedEncodings { line });
    }
    // The detector goes by letters, and takes the pound sign of a price for a Polish Ł.
    let has_pounds = bytes.iter().tuple_windows().any(|(before, sign, digit)| before.is_ascii() && *sign == 0xA3 && digit.is_ascii_digit());
    // These are the euro, the no-break space, the pound and the yen, unless they begin a word.
    let is_sign = |byte: u8, next: u8| matches!(byte, 0x80 | 0xA0 | 0xA3 | 0xA5) && !next.is_ascii_alphabetic();
    let has_only_signs = bytes.iter().chain(b" ").tuple_windows().all(|(byte, next)| byte.is_ascii() || is_sign(*byte, *next));
    if has_pounds || has_only_signs {
        return Ok(WINDOWS_1252);
    }
    let mut detector = EncodingDetector::new(Iso2022JpDetection::Deny);
    detector.feed(bytes, true);
    Ok(detector.guess(None, Utf8Detection::Deny))
}
