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

/// Only this many bytes from each end of a long blob are hashed. That tells nearly all blobs apart, and the others are written in full.
const HASHED_END_BYTES: usize = 64;

/// What the writer of a frame has mentioned. It keeps no copies, only the positions in the frame at which things were written in full.
#[derive(Default)]
pub(crate) struct Written {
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

/// How a key, a value or a key-value is to be written.
pub(crate) enum Mention<Thing> {
    /// As a reference. `back` counts the mentions since the last one of the same thing.
    Again { back: u32, known: Thing },
    /// In full. The writer then reports its position, so that later mentions can refer to it.
    First(Unplaced),
    /// In full, and nothing will refer to it.
    Untracked,
}

/// A first mention whose position in the frame is not known yet.
pub(crate) struct Unplaced {
    hash: u64,
    number: u32,
}

impl<Thing: Copy> Mentioned<Thing> {
    #[inline]
    fn mention(&mut self, hash: u64, is_same: impl FnOnce(&Thing) -> bool) -> Mention<Thing> {
        let number = self.mentions;
        self.mentions += 1;
        match self.last.get_mut(&hash) {
            Some((known, last)) if is_same(known) => Mention::Again { back: number - std::mem::replace(last, number) - 1, known: *known },
            _ => Mention::First(Unplaced { hash, number }),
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

    /// Counts a mention of a blob in `frame`.
    #[inline]
    pub(crate) fn blob(&mut self, blob: &[u8], frame: &[u8]) -> Mention<Span> {
        if blob.len() < KNOWN_BYTES_MIN || self.forgets {
            return Mention::Untracked;
        }
        let hash = match blob.len().checked_sub(HASHED_END_BYTES).filter(|tail| *tail > HASHED_END_BYTES) {
            Some(tail) => FxBuildHasher.hash_one((&blob[..HASHED_END_BYTES], &blob[tail..], tail)),
            None => FxBuildHasher.hash_one(blob),
        };
        self.blobs.mention(hash, |known| known.of(frame) == blob)
    }

    #[inline]
    pub(crate) fn place_blob(&mut self, first: Unplaced, span: Span) {
        self.blobs.last.insert(first.hash, (span, first.number));
    }

    /// Counts a mention of a key-value in `frame`.
    #[inline]
    pub(crate) fn key_value(&mut self, key_value: &KeyValue, frame: &[u8]) -> Mention<KeyValueSpans> {
        if self.references == REFERENCES_MAX || self.forgets {
            return Mention::Untracked;
        }
        let key = key_value.key.as_bytes();
        let KeyValue { create_revision, mod_revision, version, lease, .. } = *key_value;
        let is_same = |known: &KeyValueSpans| {
            (known.create_revision, known.mod_revision, known.version, known.lease) == (create_revision, mod_revision, version, lease)
                && known.key.of(frame) == key
                && known.value.of(frame) == key_value.value.as_bytes()
        };
        // This distinguishes nearly all key-values of a run.
        let mention = self.key_values.mention(FxBuildHasher.hash_one((mod_revision, key)), is_same);
        self.references += u32::from(matches!(mention, Mention::Again { .. }));
        mention
    }

    #[inline]
    pub(crate) fn place_key_value(&mut self, first: Unplaced, spans: KeyValueSpans) {
        self.key_values.last.insert(first.hash, (spans, first.number));
    }

    /// How often the frame refers to a key-value.
    pub(crate) fn references(&self) -> u32 {
        self.references
    }

    /// Begins a frame.
    pub(crate) fn clear(&mut self) {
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
    use std::sync::Arc;

    use super::*;
    use crate::coding::{Input, Output, Recorded as _};

    fn key_value(key: &str, mod_revision: i64) -> KeyValue {
        KeyValue { key: key.into(), value: "v".into(), create_revision: 2, mod_revision, version: 1, lease: 0 }
    }

    /// Writes a key-value, and returns how far back it refers, if it does.
    fn write(output: &mut Output, key_value: &KeyValue) -> Option<u8> {
        let start = output.bytes.len();
        key_value.encode(output);
        let &[reference] = &output.bytes[start..] else { return None };
        Some(reference & 0x1f)
    }

    #[test]
    fn only_what_is_equal_refers_to_an_earlier_one() {
        let mut output = Output::default();
        let (first, later) = (key_value("a", 2), key_value("a", 3));
        let other_value = KeyValue { value: "w".into(), ..first.clone() };
        assert_eq!([&first, &later, &first, &first, &later].map(|one| write(&mut output, one)), [None, None, Some(1), Some(0), Some(2)]);
        // The same hash: the last one is known, and a reference to it is right.
        assert_eq!([&other_value, &other_value, &first, &first].map(|one| write(&mut output, one)), [None, Some(0), None, Some(0)]);
    }

    #[test]
    fn a_reader_finds_what_the_writer_refers_to() {
        // These two have the same hash.
        let [long, other_long] = ["a", "b"].map(|middle| format!("{0}{middle}{0}", "-".repeat(HASHED_END_BYTES)));
        let texts = ["event:one", "ticket:one", "event:one", "short", "event:one", &long, &long, &other_long, "event:one"];
        let blobs = texts.map(Blob::from).to_vec();
        let mut output = Output::default();
        blobs.encode(&mut output);
        let frame = Arc::new(output.bytes);
        let mut read = Read::default();
        assert_eq!(Vec::decode(&mut Input::new(&frame, frame.len(), &mut read)), Some(blobs));
        let written = String::from_utf8_lossy(&frame);
        assert_eq!(["event:one", &long, &other_long].map(|text| written.matches(text).count()), [1; 3]);
        assert!(read.blob(8).is_none() && read.blob(u64::MAX).is_none());
    }

    #[test]
    fn references_are_bounded_on_both_sides() {
        let (mut output, mut read) = (Output::default(), Read::default());
        let one = key_value("a", 2);
        write(&mut output, &one);
        let (key, value) = (Span { start: 0, end: 1 }, Span { start: 1, end: 2 });
        read.add_key_value(KeyValueSpans { key, value, create_revision: 2, mod_revision: 2, version: 1, lease: 0 });
        for _ in 0..REFERENCES_MAX {
            assert_eq!(write(&mut output, &one), Some(0));
            assert_eq!(read.key_value(0).map(|found| found.mod_revision), Some(2));
        }
        assert_eq!(write(&mut output, &one), None);
        assert!(read.key_value(0).is_none());
    }
}
