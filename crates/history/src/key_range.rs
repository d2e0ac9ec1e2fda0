//! A key and a range end, as the requests of etcd have them.

use crate::Blob;

/// A range of keys as etcd names it.
#[derive(Clone, Copy, Debug)]
pub struct KeyRange<'key> {
    pub key: &'key [u8],
    pub end: &'key [u8],
}

impl<'key> KeyRange<'key> {
    /// `[key, end)`; an empty end is the single key, the byte 0 means "to the end".
    pub fn new(key: &'key Blob, end: &'key Blob) -> Self {
        Self { key: key.as_bytes(), end: end.as_bytes() }
    }

    pub fn single(key: &'key Blob) -> Self {
        Self { key: key.as_bytes(), end: &[] }
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        match self.end {
            [] => key == self.key,
            [0] => key >= self.key,
            end => key >= self.key && key < end,
        }
    }

    /// Whether it contains every key of another range.
    pub fn encloses(&self, other: KeyRange<'_>) -> bool {
        let ends_within = match (self.end, other.end) {
            (_, []) => return self.contains(other.key),
            ([0], _) => true,
            (_, [0]) => false,
            (end, other) => other <= end,
        };
        other.key >= self.key && ends_within
    }
}
