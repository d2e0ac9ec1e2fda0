//! From the bytes of a catalogue to its text.

use chardetng::{EncodingDetector, Iso2022JpDetection, Utf8Detection};
use encoding_rs::Encoding;
use ticketcd_history::text;

use super::ListingError;

/// How `.xls` files and workbooks with a password begin.
const BINARY_WORKBOOK: &[u8] = b"\xD0\xCF\x11\xE0";
/// The euro, the no-break space, the pound and the yen in Windows-1252.
const PRICE_SIGNS: &[u8] = b"\x80\xA0\xA3\xA5";

pub(super) struct Decoded {
    /// It has `\n` at the end of each line.
    pub(super) text: String,
    /// The name of the encoding, if that was guessed.
    pub(super) guessed: Option<&'static str>,
}

/// `label` is the user's name for the encoding of a file that is not Unicode.
pub(super) fn decode(bytes: &[u8], label: Option<&str>) -> Result<Decoded, ListingError> {
    if bytes.starts_with(BINARY_WORKBOOK) {
        return Err(ListingError::Workbook);
    }
    let named = label.map(encoding_named).transpose()?;
    let bytes = match String::from_utf8(text::decode(bytes)?) {
        Ok(text) => return Ok(Decoded { text: with_line_feeds(&text), guessed: None }),
        Err(legacy) => legacy.into_bytes(),
    };
    let encoding = named.map_or_else(|| guess(&bytes), Ok)?;
    let text = with_line_feeds(&encoding.decode_without_bom_handling(&bytes).0);
    // A byte that the encoding does not define becomes one of these characters.
    if let Some(index) = text.lines().position(|line| line.contains(|letter| matches!(letter, '\u{80}'..='\u{9f}' | '\u{fffd}'))) {
        return Err(ListingError::OtherEncoding { line: index + 1, encoding: encoding.name() });
    }
    Ok(Decoded { text, guessed: named.is_none().then(|| encoding.name()) })
}

fn encoding_named(label: &str) -> Result<&'static Encoding, ListingError> {
    Encoding::for_label_no_replacement(label.as_bytes()).ok_or_else(|| ListingError::UnknownEncoding(label.to_owned()))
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
    // The detector is made for prose. It takes "£5" for Polish and "5 €" for Russian, so it does not get the signs that stand alone.
    let is_in_word = |byte: &u8| byte.is_ascii_alphabetic() || !byte.is_ascii();
    let mut detector = EncodingDetector::new(Iso2022JpDetection::Deny);
    for part in bytes.chunk_by(|left, right| is_in_word(left) && is_in_word(right)) {
        if !part.iter().all(|byte| PRICE_SIGNS.contains(byte)) {
            detector.feed(part, false);
        }
    }
    detector.feed(&[], true);
    Ok(detector.guess(None, Utf8Detection::Deny))
}
