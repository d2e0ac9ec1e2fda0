//! File names that are not UTF-8. A zip of Windows has them in the code page of its machine, and does not say which that is.
//!
//! No library covers both kinds of code page. `chardetng` guesses those of Asia and Russia, but lacks those of DOS, which Western zips use,
//! and reads "Müller" as "M〕ler". The `zip` crate reads every such name as code page 437, which garbles all other scripts.

use std::borrow::Cow;

use chardetng::{EncodingDetector, Iso2022JpDetection, Utf8Detection};
use encoding_rs::Encoding;

/// The upper half of code page 850, which zips from Western Europe use. It has the letters of code page 437 in the same places.
/// `encoding_rs` has neither.
const CODE_PAGE_850: &str = "ÇüéâäàåçêëèïîìÄÅÉæÆôöòûùÿÖÜø£Ø×ƒáíóúñÑªº¿®¬½¼¡«»░▒▓│┤ÁÂÀ©╣║╗╝¢¥┐└┴┬├─┼ãÃ╚╔╩╦╠═╬¤\
                             ðÐÊËÈıÍÎÏ┘┌█▄¦Ì▀ÓßÔÒõÕµþÞÚÛÙýÝ¯´\u{ad}±‗¾¶§÷¸°¨·¹³²■\u{a0}";

/// The names of one folder or archive as text. The encoding is guessed from all of them: one name is too short for that.
pub(super) fn decode(names: &[Vec<u8>]) -> Vec<String> {
    let legacy = names.iter().filter(|name| str::from_utf8(name).is_err());
    let is_letter = |byte: &u8| byte.is_ascii() || western(*byte).is_alphabetic();
    let is_of_dos = legacy.clone().filter(|name| is_mostly_ascii(name)).flatten().all(is_letter);
    let is_western = |name: &[u8]| is_of_dos && is_mostly_ascii(name);
    let mut detector = EncodingDetector::new(Iso2022JpDetection::Deny);
    for name in legacy.filter(|name| !is_western(name)) {
        detector.feed(name, false);
        detector.feed(b"\n", false);
    }
    let guessed = detector.guess(None, Utf8Detection::Deny);
    names.iter().map(|name| decode_one(name, (!is_western(name)).then_some(guessed))).collect()
}

/// Code page 850 is the last resort: it has a character for every byte, so that different names stay different.
fn decode_one(name: &[u8], guessed: Option<&'static Encoding>) -> String {
    let decoded = str::from_utf8(name).ok().map(Cow::from).or_else(|| guessed?.decode_without_bom_handling_and_without_replacement(name));
    decoded.map_or_else(|| name.iter().copied().map(western).collect(), String::from)
}

fn western(byte: u8) -> char {
    byte.checked_sub(0x80).and_then(|index| CODE_PAGE_850.chars().nth(index.into())).unwrap_or(char::from(byte))
}

/// Whether its words are in the Latin alphabet, with some accents.
fn is_mostly_ascii(name: &[u8]) -> bool {
    let words = name.split(|byte| byte.is_ascii() && !byte.is_ascii_alphabetic());
    let letters: Vec<u8> = words.filter(|word| !word.is_ascii()).flatten().copied().collect();
    let accented = letters.iter().filter(|byte| !byte.is_ascii()).count();
    accented * 2 < letters.len()
}

#[cfg(test)]
mod tests {
    use encoding_rs::{BIG5, EUC_KR, GBK, IBM866, SHIFT_JIS, UTF_8, WINDOWS_1251, WINDOWS_1252};

    use super::*;

    #[test]
    fn the_names_of_a_class_are_read_in_the_encoding_of_its_country() {
        for (encoding, class) in [
            (GBK, ["张伟", "王芳", "李小龙"]),
            (BIG5, ["陳怡君", "林志明", "黃淑芬"]),
            // The second byte of 能 is a backslash.
            (SHIFT_JIS, ["山田太郎", "能登さくら", "佐藤花子"]),
            (EUC_KR, ["김민준", "이서연", "박지훈"]),
            (IBM866, ["Иванов Пётр", "Смирнова Анна", "Кузнецов"]),
            (WINDOWS_1251, ["Иванов Пётр", "Смирнова Анна", "Кузнецов"]),
            (WINDOWS_1252, ["Jürgen Müller", "François", "Søren"]),
            (UTF_8, ["अनन्या", "e\u{301}le\u{300}ve", "محمد"]),
        ] {
            let paths = class.map(|name| format!("{name}_4711_assignsubmission_file_/buy.py"));
            assert_eq!(decode(&paths.each_ref().map(|path| encoding.encode(path).0.into_owned())), paths, "{encoding:?}");
        }
        assert_eq!(CODE_PAGE_850.chars().count(), 128);
        let of_dos = [&b"M\x81ller"[..], b"\x82l\x8ave", b"Jo\xc6o Wei\xe1"].map(<[u8]>::to_vec);
        assert_eq!(decode(&of_dos), ["Müller", "élève", "João Weiß"]);
    }
}
