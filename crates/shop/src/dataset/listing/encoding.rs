//! From the bytes of a catalogue to its text.

use chardetng::{EncodingDetector, Iso2022JpDetection, Utf8Detection};
use encoding_rs::{Encoding, MACINTOSH, WINDOWS_1252};
use itertools::Itertools as _;
use ticketcd_history::text;

use super::{ListingError, mac_roman};

/// How `.xls` files and workbooks with a password begin.
const BINARY_WORKBOOK: &[u8] = b"\xD0\xCF\x11\xE0";

pub(super) enum Decoded {
    /// The text, with `\n` at the end of each line.
    Unicode(String),
    /// A few accents are little to guess from, and a wrong guess garbles currency signs, so there are other encodings to try.
    Legacy { bytes: Vec<u8>, likeliest: &'static Encoding, others: Vec<&'static Encoding> },
}

pub(super) fn decode(bytes: &[u8]) -> Result<Decoded, ListingError> {
    if bytes.starts_with(BINARY_WORKBOOK) {
        return Err(ListingError::Workbook);
    }
    let bytes = match String::from_utf8(text::decode(bytes)?) {
        Ok(text) => return Ok(Decoded::Unicode(with_line_feeds(&text))),
        Err(legacy) => legacy.into_bytes(),
    };
    let guessed = guess(&bytes)?;
    let mac = mac_roman::is_plausible(&bytes).then_some(MACINTOSH);
    let likeliest = mac.filter(|_| mac_roman::is_garbled_by(guessed, &bytes)).unwrap_or(guessed);
    let others = [guessed, WINDOWS_1252].into_iter().chain(mac).dedup().filter(|other| *other != likeliest).collect();
    Ok(Decoded::Legacy { bytes, likeliest, others })
}

pub(super) fn decode_as(encoding: &'static Encoding, bytes: &[u8]) -> String {
    with_line_feeds(&encoding.decode_without_bom_handling(bytes).0)
}

pub(super) fn name(encoding: &'static Encoding) -> &'static str {
    if encoding == MACINTOSH { "Mac Roman" } else { encoding.name() }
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
