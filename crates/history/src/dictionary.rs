//! The compression dictionary of a frame. Each key, value and key-value is written in full once, and afterwards as a reference.
//!
//! A purchase names its keys in its compares, its writes and its reads, and most key-values of a run come several times within a few
//! milliseconds: each member delivers every change to its collector, and many clients read a hot key before it changes again. In full
//! they would be most of a history, and of the time to read it.
//!
//! A reference counts mentions backwards: -1 is what was mentioned last, in full or by a reference, -2 what was mentioned before it.
//! So one purchase is written much like the next, whatever it is about, and a history compresses well.

use std::hash::BuildHasher as _;

use rustc_hash::{FxBuildHasher, FxHashMap};
use serde::{Deserialize, Serialize};

use crate::{Blob, Revision};

/// A key with its value and what etcd keeps about it, as responses and watches have it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct KeyValue {
    pub key: Blob,
    pub value: Blob,
    pub create_revision: Revision,
    /// Revision of its last write.
    pub mod_revision: Revision,
    /// Times it was written since it was created.
    pub version: i64,
    /// The lease it is attached to; 0 for none.
    pub lease: i64,
}

impl KeyValue {
    /// Whether it has only a key and a revision, as a deletion does.
    pub fn is_bare(&self) -> bool {
        (self.version, self.create_revision, self.lease) == (0, 0, 0) && self.value.is_empty()
    }

    /// The same, with parts of the same buffers: unlike a clone, it keeps all of them. For what is soon dropped.
    pub fn share(&self) -> Self {
        Self { key: self.key.share(), value: self.value.share(), ..*self }
    }
}

/// References to key-values in a frame, at most. One has a byte or a few, and what it becomes takes a hundred times the memory: without
/// a limit, a small file could exhaust it.
const REFERENCES_MAX: u32 = 1 << 16;

/// Shorter blobs are always written in full: a reference would hardly be shorter, and others would be further away.
const KNOWN_BYTES_MIN: usize = 8;

/// More memory than this is not worth keeping from one frame for the next: few records are that large.
const KEPT_BYTES_MAX: usize = 2 << 20;

/// What the writer of a frame has mentioned.
#[derive(Default)]
pub(crate) struct Written {
    /// The keys and values, one after the other. The events that had them are gone, and would have to be looked for in memory.
    bytes: Vec<u8>,
    blobs: Mentioned<Span>,
    key_values: Mentioned<KeyValueSpans>,
    references: u32,
    forgets: bool,
}

/// Things by their hash, each with the number of its last mention.
#[derive(Default)]
struct Mentioned<Thing> {
    last: FxHashMap<u64, (Thing, u32)>,
    mentions: u32,
}

impl<Thing> Mentioned<Thing> {
    /// Counts a mention. Returns how many others there were since the last one of the same thing; `None` when it was not mentioned yet.
    /// A thing is compared with, and kept among, these bytes.
    fn mention(
        &mut self,
        hash: u64,
        bytes: &mut Vec<u8>,
        is_same: impl FnOnce(&Thing, &[u8]) -> bool,
        keep: impl FnOnce(&mut Vec<u8>) -> Thing,
    ) -> Option<u32> {
        let number = self.mentions;
        self.mentions += 1;
        match self.last.get_mut(&hash) {
            Some((known, last)) if is_same(known, bytes) => Some(number - std::mem::replace(last, number) - 1),
            _ => {
                self.last.insert(hash, (keep(bytes), number));
                None
            }
        }
    }

    fn clear(&mut self) {
        self.last.clear();
        self.mentions = 0;
    }
}

impl Written {
    /// One that remembers nothing: everything is written in full.
    pub(crate) fn nothing() -> Self {
        Self { forgets: true, ..Self::default() }
    }

    /// Where the last mention of a blob is, counted backwards from 0. `None` when it is to be written in full.
    pub(crate) fn blob(&mut self, blob: &Blob) -> Option<u32> {
        if blob.len() < KNOWN_BYTES_MIN || self.forgets {
            return None;
        }
        let blob = blob.as_bytes();
        let hash = FxBuildHasher.hash_one(blob);
        self.blobs.mention(hash, &mut self.bytes, |known, bytes| known.of(bytes) == blob, |bytes| Span::append(bytes, blob))
    }

    pub(crate) fn key_value(&mut self, key_value: &KeyValue) -> Option<u32> {
        if self.references == REFERENCES_MAX || self.forgets {
            return None;
        }
        let (key, value) = (key_value.key.as_bytes(), key_value.value.as_bytes());
        let KeyValue { create_revision, mod_revision, version, lease, .. } = *key_value;
        let is_same = |known: &KeyValueSpans, bytes: &[u8]| {
            (known.create_revision, known.mod_revision, known.version, known.lease) == (create_revision, mod_revision, version, lease)
                && (known.key.of(bytes), known.value.of(bytes)) == (key, value)
        };
        let keep = |bytes: &mut Vec<u8>| {
            let (key, value) = (Span::append(bytes, key), Span::append(bytes, value));
            KeyValueSpans { key, value, create_revision, mod_revision, version, lease }
        };
        // This distinguishes nearly all key-values of a run.
        let hash = FxBuildHasher.hash_one((mod_revision, key));
        let back = self.key_values.mention(hash, &mut self.bytes, is_same, keep);
        self.references += u32::from(back.is_some());
        back
    }

    /// How often the frame refers to a key-value.
    pub(crate) fn references(&self) -> u32 {
        self.references
    }

    /// Begins a frame.
    pub(crate) fn clear(&mut self) {
        self.bytes.clear();
        self.bytes.shrink_to(KEPT_BYTES_MAX);
        self.blobs.clear();
        self.key_values.clear();
        self.references = 0;
    }
}

/// What the reader of a frame has come across: where it is, not the things themselves, which would be counted by each of their owners.
#[derive(Default)]
pub(crate) struct Read {
    /// Each mentioned blob.
    blobs: Vec<Span>,
    key_values: Vec<KeyValueSpans>,
    /// The places of the mentioned ones in the list above.
    mentions: Vec<u32>,
    references: u32,
}

/// Where the bytes of a blob are among others.
#[derive(Clone, Copy, Default)]
pub(crate) struct Span {
    pub(crate) start: u32,
    pub(crate) end: u32,
}

impl Span {
    /// Adds bytes to others. A frame, and all that it mentions, has far less than 4 GiB.
    fn append(all: &mut Vec<u8>, bytes: &[u8]) -> Self {
        let start = all.len() as u32;
        all.extend_from_slice(bytes);
        Self { start, end: all.len() as u32 }
    }

    fn of(self, all: &[u8]) -> &[u8] {
        all.get(self.start as usize..self.end as usize).unwrap_or_default()
    }
}

/// A key-value whose bytes are among others.
#[derive(Clone, Copy, Default)]
pub(crate) struct KeyValueSpans {
    pub(crate) key: Span,
    pub(crate) value: Span,
    pub(crate) create_revision: Revision,
    pub(crate) mod_revision: Revision,
    pub(crate) version: i64,
    pub(crate) lease: i64,
}

impl Read {
    /// Adds a blob that was read in full.
    #[inline]
    pub(crate) fn add_blob(&mut self, blob: Span) {
        if (blob.end - blob.start) as usize >= KNOWN_BYTES_MIN {
            self.blobs.push(blob);
        }
    }

    /// A blob that was mentioned before.
    pub(crate) fn blob(&mut self, back: u64) -> Option<Span> {
        let blob = *self.blobs.iter().nth_back(back.try_into().ok()?)?;
        self.blobs.push(blob);
        Some(blob)
    }

    /// Adds a key-value that was read in full.
    pub(crate) fn add_key_value(&mut self, key_value: KeyValueSpans) {
        self.mentions.push(u32::try_from(self.key_values.len()).unwrap_or(u32::MAX));
        self.key_values.push(key_value);
    }

    /// One that was mentioned before. `None` when there is none, or the frame has had its references.
    pub(crate) fn key_value(&mut self, back: u64) -> Option<KeyValueSpans> {
        let place = *self.mentions.iter().nth_back(back.try_into().ok()?)?;
        self.mentions.push(place);
        self.key_value_at(place.into())
    }

    /// The one that was read in full after this many others: what format version 4 refers to.
    pub(crate) fn key_value_at(&mut self, place: u64) -> Option<KeyValueSpans> {
        self.references = self.references.checked_add(1).filter(|references| *references <= REFERENCES_MAX)?;
        self.key_values.get(usize::try_from(place).ok()?).copied()
    }

    /// Begins a frame.
    pub(crate) fn clear(&mut self) {
        self.blobs.clear();
        self.key_values.clear();
        self.mentions.clear();
        self.references = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key_value(key: &str, mod_revision: i64) -> KeyValue {
        KeyValue { key: key.into(), value: "v".into(), create_revision: 2, mod_revision, version: 1, lease: 0 }
    }

    #[test]
    fn only_what_is_equal_refers_to_an_earlier_one() {
        let mut written = Written::default();
        let (first, later) = (key_value("a", 2), key_value("a", 3));
        let other_value = KeyValue { value: "w".into(), ..first.clone() };
        assert_eq!([&first, &later, &first, &first, &later].map(|one| written.key_value(one)), [None, None, Some(1), Some(0), Some(2)]);
        // The same hash: the last one is known, and a reference to it is right.
        assert_eq!([&other_value, &other_value, &first, &first].map(|one| written.key_value(one)), [None, Some(0), None, Some(0)]);
    }

    #[test]
    fn a_reader_finds_what_the_writer_refers_to() {
        let blobs = ["event:one", "ticket:one", "event:one", "short", "event:one", "ticket:one", "ticket:two", "event:one"].map(Blob::from);
        let (mut written, mut read) = (Written::default(), Read::default());
        let mut bytes = Vec::new();
        for blob in &blobs {
            let found = match written.blob(blob) {
                Some(back) => read.blob(back.into()).unwrap(),
                None => {
                    let start = bytes.len() as u32;
                    bytes.extend_from_slice(blob.as_bytes());
                    let written = Span { start, end: bytes.len() as u32 };
                    read.add_blob(written);
                    written
                }
            };
            assert_eq!(&bytes[found.start as usize..found.end as usize], blob.as_bytes());
        }
        assert_eq!(bytes, b"event:oneticket:oneshortticket:two");
        assert!(read.blob(7).is_none() && read.blob(u64::MAX).is_none());
    }

    #[test]
    fn references_are_bounded_on_both_sides() {
        let (mut written, mut read) = (Written::default(), Read::default());
        let one = key_value("a", 2);
        written.key_value(&one);
        let (key, value) = (Span { start: 0, end: 1 }, Span { start: 1, end: 2 });
        read.add_key_value(KeyValueSpans { key, value, create_revision: 2, mod_revision: 2, version: 1, lease: 0 });
        for _ in 0..REFERENCES_MAX {
            assert_eq!(written.key_value(&one), Some(0));
            assert_eq!(read.key_value(0).map(|found| found.mod_revision), Some(2));
        }
        assert_eq!(written.key_value(&one), None);
        assert!(read.key_value(0).is_none());
    }
}
