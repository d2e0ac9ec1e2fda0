//! Quantities with their units, in the one format that the whole program uses.

use bytesize::ByteSize;

use crate::{Nanos, seconds};

/// A duration: `12 ms`, `1.4 s`.
pub fn duration(span: Nanos) -> String {
    const SECOND: Nanos = 1_000_000_000;
    const MILLISECOND: Nanos = 1_000_000;
    match span {
        SECOND.. if span.is_multiple_of(SECOND) => format!("{} s", span / SECOND),
        SECOND.. => format!("{:.1} s", seconds(span)),
        _ if span.is_multiple_of(MILLISECOND) => format!("{} ms", span / MILLISECOND),
        _ => format!("{:.1} ms", seconds(span) * 1_000.0),
    }
}

/// A size in binary units: `16 KiB`, `1.4 GiB`.
pub fn size(bytes: u64) -> String {
    ByteSize(bytes).display().iec().to_string().replace(".0 ", " ")
}

/// A count: `277,097`.
pub fn count(number: u64) -> String {
    let digits = number.to_string();
    let thousands = digits.as_bytes().rchunks(3).rev().map(String::from_utf8_lossy);
    thousands.collect::<Vec<_>>().join(",")
}

/// A count of something that has a regular plural: `1 connection`, `3 connections`.
pub fn counted(number: u64, one: &str) -> String {
    format!("{} {one}{}", count(number), if number == 1 { "" } else { "s" })
}

/// `517 keys and 50 leases`, without a part that is zero. `None` if both are.
pub fn keys_and_leases(keys: u64, leases: u64) -> Option<String> {
    match (keys, leases) {
        (0, 0) => None,
        (keys, 0) => Some(counted(keys, "key")),
        (0, leases) => Some(counted(leases, "lease")),
        (keys, leases) => Some(format!("{} and {}", counted(keys, "key"), counted(leases, "lease"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantities_have_units_and_separators() {
        assert_eq!([12_000_000, 12_500_000, 1_400_000_000, 5_000_000_000].map(duration), ["12 ms", "12.5 ms", "1.4 s", "5 s"]);
        assert_eq!([999, 16 << 10, 1_536 << 10, (2 << 30) - 1].map(size), ["999 B", "16 KiB", "1.5 MiB", "2 GiB"]);
        assert_eq!([0, 999, 1_000, 277_097].map(count), ["0", "999", "1,000", "277,097"]);
        assert_eq!((counted(1, "byte"), counted(2_000, "byte")), ("1 byte".to_owned(), "2,000 bytes".to_owned()));
    }
}
