//! Recognising Mac Roman, the encoding of Excel's "Macintosh" CSV, which the encoding detector does not know.

use encoding_rs::{Encoding, MACINTOSH};
use itertools::Itertools as _;

/// Whether the file looks like Western European text when it is read as Mac Roman.
pub(super) fn is_plausible(bytes: &[u8]) -> bool {
    beyond_ascii(&MACINTOSH.decode_without_bom_handling(bytes).0).all(|(before, letter, after)| match letter {
        _ if "€£¥\u{a0}‘’“”„«»–—…¡¿°ºª•·®©™".contains(letter) => true,
        'À'..='Ÿ' if letter.is_uppercase() => !has_wrong_case(before, letter, after),
        'À'..='Ÿ' if letter.is_lowercase() => {
            !after.is_uppercase() && (before.is_ascii_alphabetic() || after.is_ascii_alphabetic() || "àé".contains(letter))
        }
        _ => false,
    })
}

/// Whether another encoding garbles the accents of Mac Roman, as in "S‹o Jo‹o", "CafŽ" and "Canci—n".
///
/// Most dashes and apostrophes within words are no evidence, because they also occur in correct text.
pub(super) fn is_garbled_by(encoding: &'static Encoding, bytes: &[u8]) -> bool {
    let has_accents = bytes.iter().any(|byte| matches!(byte, 0x81..=0x9F | 0xA7 | 0xD5));
    let is_garbled = |(before, letter, after): (char, char, char)| match letter {
        '\u{80}'..='\u{9f}' | '\u{fffd}' | 'ˆ' => true,
        '‡' | '‰' | '‹' | '›' | 'ƒ' | '§' => before.is_alphabetic() || after.is_alphabetic(),
        '—' => (before, after) == ('i', 'n'),
        // The detector takes the ü of "Zürich" for Polish, where this letter follows hardly any consonant.
        'ź' => before.is_ascii_alphabetic() && !"aeiouydr".contains(before.to_ascii_lowercase()),
        // This is another script in the middle of a Latin word.
        '\u{370}'..='\u{1dff}' | '\u{3040}'..='\u{faff}' if before.is_ascii_alphabetic() && after.is_ascii_lowercase() => true,
        _ => has_wrong_case(before, letter, after),
    };
    has_accents && beyond_ascii(&encoding.decode_without_bom_handling(bytes).0).any(is_garbled)
}

fn has_wrong_case(before: char, letter: char, after: char) -> bool {
    letter.is_uppercase() && (before.is_lowercase() || (before.is_alphabetic() && after.is_lowercase()))
}

/// Each character that is not ASCII, between its neighbours.
fn beyond_ascii(text: &str) -> impl Iterator<Item = (char, char, char)> {
    " ".chars().chain(text.chars()).chain([' ']).tuple_windows().filter(|(_, letter, _): &(char, char, char)| !letter.is_ascii())
}
