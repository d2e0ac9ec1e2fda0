//! Keys and values as etcd sees them: bytes, shared rather than copied.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::Range;
use std::sync::{Arc, OnceLock};

use serde::de::value::MapAccessDeserializer;
use serde::de::{Error, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::spill::Block;

/// The bytes of a key or a value.
///
/// Short ones are held in place: a copy costs less than memory of their own, and less than counting the owners of a shared buffer.
/// Longer ones of an event that was read from a file are a part of the buffer they were decoded from, so that decoding copies
/// nothing. A clone owns its bytes: what a check keeps does not keep a whole buffer. Clones of a clone share them.
///
/// In JSON they are a string where they are UTF-8, and `{"hex": "00ff"}` where they are not. In a binary format, in which the judge
/// keeps recent revisions, they are bytes.
pub struct Blob(Bytes);

/// Names, numbers and the keys of users are no longer than this; a key with the id of an event usually is. No more would fit beside
/// the length without making every blob larger.
const SHORT_MAX: usize = 22;

enum Bytes {
    /// The first `length` of these bytes.
    Short { length: u8, bytes: [u8; SHORT_MAX] },
    /// A part of a buffer that others use too.
    Part { buffer: Arc<Vec<u8>>, start: u32, length: u32 },
    /// Bytes of its own, which clones share.
    Whole(Arc<[u8]>),
    /// Bytes on disk, which clones share.
    Spilled(Arc<Spilled>),
}

struct Spilled {
    block: Block,
    loaded: OnceLock<Box<[u8]>>,
}

impl Spilled {
    #[cold]
    fn load(&self) -> &[u8] {
        self.loaded.get_or_init(|| self.block.read().into())
    }
}

/// Events are moved several times before they are checked, and most of their fields are blobs.
const _: () = assert!(size_of::<Blob>() == 24);

impl Blob {
    /// The part of a buffer that lies in a range; none when the buffer has no such part, or one of 4 GiB or more.
    #[inline]
    pub(crate) fn part(buffer: &Arc<Vec<u8>>, range: Range<usize>) -> Option<Self> {
        let bytes = buffer.get(range.clone())?;
        if let Some(short) = Self::short(bytes) {
            return Some(short);
        }
        let start = u32::try_from(range.start).ok()?;
        let length = u32::try_from(bytes.len()).ok()?;
        Some(Self(Bytes::Part { buffer: Arc::clone(buffer), start, length }))
    }

    /// A copy whose [parts](Self::share_part) are not copied again. That is cheaper to pass to another thread than an allocation for each.
    pub fn shareable(bytes: &[u8]) -> Self {
        Self::part(&Arc::new(bytes.to_vec()), 0..bytes.len()).unwrap_or_else(|| bytes.into())
    }

    /// None when there are too many bytes.
    #[inline]
    fn short(source: &[u8]) -> Option<Self> {
        let mut bytes = [0; SHORT_MAX];
        bytes.get_mut(..source.len())?.copy_from_slice(source);
        Some(Self(Bytes::Short { length: source.len() as u8, bytes }))
    }

    /// The same bytes. Unlike a clone it keeps the whole buffer that they are a part of.
    pub(crate) fn share(&self) -> Self {
        match &self.0 {
            Bytes::Part { buffer, start, length } => Self(Bytes::Part { buffer: Arc::clone(buffer), start: *start, length: *length }),
            _ => self.clone(),
        }
    }

    /// Some of its bytes, as a part of the same buffer: for what does not outlive the event. Bytes from elsewhere are copied.
    pub fn share_part(&self, part: &[u8]) -> Self {
        let Bytes::Part { buffer, start, length } = &self.0 else { return part.into() };
        let offset = part.as_ptr().addr().wrapping_sub(self.as_bytes().as_ptr().addr());
        let is_within = offset.saturating_add(part.len()) <= *length as usize;
        let start = is_within.then(|| *start as usize + offset);
        start.and_then(|start| Self::part(buffer, start..start + part.len())).unwrap_or_else(|| part.into())
    }

    /// An equal blob whose bytes are in the [temporary file](crate::spill). Comparing or hashing it reads them each time.
    pub fn spill(&self) -> Self {
        Self(Bytes::Spilled(Arc::new(Spilled { block: Block::new(&self.read()), loaded: OnceLock::new() })))
    }

    #[inline]
    pub fn is_spilled(&self) -> bool {
        matches!(self.0, Bytes::Spilled(_))
    }

    /// The bytes. Unlike [`Self::as_bytes`], this does not bring a spilled blob back into memory for good.
    #[inline]
    pub fn read(&self) -> Cow<'_, [u8]> {
        match &self.0 {
            Bytes::Spilled(spilled) => spilled.block.read().into(),
            _ => self.as_bytes().into(),
        }
    }

    #[cold]
    fn cmp_spilled(&self, other: &Self) -> Ordering {
        self.read().cmp(&other.read())
    }

    #[inline]
    pub fn as_bytes(&self) -> &[u8] {
        match &self.0 {
            Bytes::Short { length, bytes } => bytes.get(..usize::from(*length)).unwrap_or_default(),
            Bytes::Part { buffer, start, length } => {
                let start = *start as usize;
                buffer.get(start..start + *length as usize).unwrap_or_default()
            }
            Bytes::Whole(bytes) => bytes,
            Bytes::Spilled(spilled) => spilled.load(),
        }
    }

    /// The bytes as text, if that is what they are.
    pub fn as_str(&self) -> Option<&str> {
        std::str::from_utf8(self.as_bytes()).ok()
    }

    /// The bytes as text for a person to read.
    pub fn to_text(&self) -> String {
        String::from_utf8_lossy(&self.read()).into_owned()
    }

    /// Whether there are no bytes.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The number of bytes.
    #[inline]
    pub fn len(&self) -> usize {
        match &self.0 {
            Bytes::Short { length, .. } => usize::from(*length),
            Bytes::Part { length, .. } => *length as usize,
            Bytes::Whole(bytes) => bytes.len(),
            Bytes::Spilled(spilled) => spilled.block.len(),
        }
    }
}

impl Default for Blob {
    #[inline]
    fn default() -> Self {
        Self(Bytes::Short { length: 0, bytes: [0; SHORT_MAX] })
    }
}

impl Clone for Blob {
    #[inline]
    fn clone(&self) -> Self {
        match &self.0 {
            Bytes::Short { length, bytes } => Self(Bytes::Short { length: *length, bytes: *bytes }),
            Bytes::Part { .. } => Self(Bytes::Whole(self.as_bytes().into())),
            Bytes::Whole(bytes) => Self(Bytes::Whole(Arc::clone(bytes))),
            Bytes::Spilled(spilled) => Self(Bytes::Spilled(Arc::clone(spilled))),
        }
    }
}

impl PartialEq for Blob {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        match (&self.0, &other.0) {
            (Bytes::Short { length, bytes }, Bytes::Short { length: other_length, bytes: other }) => {
                length == other_length && common_prefix(bytes, other) >= usize::from(*length)
            }
            (Bytes::Spilled(_), _) | (_, Bytes::Spilled(_)) => self.len() == other.len() && self.cmp_spilled(other).is_eq(),
            _ => self.as_bytes() == other.as_bytes(),
        }
    }
}

/// How many bytes two arrays begin with alike. Two overlapping words cost less than a call of `memcmp`.
#[inline]
fn common_prefix(one: &[u8; SHORT_MAX], other: &[u8; SHORT_MAX]) -> usize {
    let head = |bytes: &[u8; SHORT_MAX]| bytes.first_chunk().map_or(0, |word| u128::from_le_bytes(*word));
    let tail = |bytes: &[u8; SHORT_MAX]| bytes.last_chunk().map_or(0, |word| u64::from_le_bytes(*word));
    match head(one) ^ head(other) {
        0 => SHORT_MAX - size_of::<u64>() + (tail(one) ^ tail(other)).trailing_zeros() as usize / 8,
        difference => difference.trailing_zeros() as usize / 8,
    }
}

impl Eq for Blob {}

impl PartialOrd for Blob {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Blob {
    fn cmp(&self, other: &Self) -> Ordering {
        if self.is_spilled() || other.is_spilled() { self.cmp_spilled(other) } else { self.as_bytes().cmp(other.as_bytes()) }
    }
}

/// As its bytes are hashed: see the implementation of [`std::borrow::Borrow`].
impl Hash for Blob {
    #[inline]
    fn hash<State: Hasher>(&self, state: &mut State) {
        if self.is_spilled() { self.read().hash(state) } else { self.as_bytes().hash(state) }
    }
}

impl fmt::Debug for Blob {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:?}", self.to_text())
    }
}

impl<Source: AsRef<[u8]>> From<Source> for Blob {
    #[inline]
    fn from(source: Source) -> Self {
        let bytes = source.as_ref();
        Self::short(bytes).unwrap_or_else(|| Self(Bytes::Whole(bytes.into())))
    }
}

impl std::borrow::Borrow<[u8]> for Blob {
    fn borrow(&self) -> &[u8] {
        self.as_bytes()
    }
}

/// Bytes that are no text, in JSON.
#[derive(Serialize, Deserialize)]
struct Hex {
    hex: String,
}

/// Bytes as lower-case hexadecimal digits, two digits each.
pub fn to_hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// The bytes that digits stand for, two digits each.
fn from_hex(digits: &str) -> Option<Vec<u8>> {
    let digit = |byte: u8| char::from(byte).to_digit(16).and_then(|digit| u8::try_from(digit).ok());
    let (pairs, []) = digits.as_bytes().as_chunks() else { return None };
    pairs.iter().map(|[high, low]| Some(digit(*high)? << 4 | digit(*low)?)).collect()
}

impl Serialize for Blob {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            match self.as_str() {
                Some(text) => serializer.serialize_str(text),
                None => Hex { hex: to_hex(self.as_bytes()) }.serialize(serializer),
            }
        } else {
            serializer.serialize_bytes(self.as_bytes())
        }
    }
}

impl<'de> Deserialize<'de> for Blob {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct BlobVisitor;
        impl<'de> Visitor<'de> for BlobVisitor {
            type Value = Blob;
            fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.write_str("a string, or bytes as {\"hex\": \"00ff\"}")
            }
            fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<Blob, E> {
                Ok(bytes.into())
            }
            fn visit_str<E: Error>(self, text: &str) -> Result<Blob, E> {
                Ok(text.into())
            }
            fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Blob, A::Error> {
                let Hex { hex } = Hex::deserialize(MapAccessDeserializer::new(map))?;
                from_hex(&hex).map(Blob::from).ok_or_else(|| A::Error::custom("expected {\"hex\": \"00ff\"}, with two digits a byte"))
            }
        }
        if deserializer.is_human_readable() {
            deserializer.deserialize_any(BlobVisitor)
        } else {
            deserializer.deserialize_bytes(BlobVisitor)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_spilled_blob_is_compared_and_hashed_without_staying_in_memory() {
        use std::hash::BuildHasher as _;
        let [low, high] = ["a", "b"].map(|last| Blob::from("x".repeat(1_000) + last));
        let spilled = low.spill();
        assert_eq!((&spilled, spilled.cmp(&high), high.cmp(&spilled)), (&low, Ordering::Less, Ordering::Greater));
        assert_ne!(spilled, high.spill());
        assert_eq!(rustc_hash::FxBuildHasher.hash_one(&spilled), rustc_hash::FxBuildHasher.hash_one(&low));
        assert!(matches!(&spilled.0, Bytes::Spilled(spilled) if spilled.loaded.get().is_none()));
        assert_eq!(spilled.as_bytes(), low.as_bytes());
    }

    #[test]
    fn a_buffer_has_no_part_beyond_its_end() {
        let buffer = Arc::new(vec![1; 40]);
        for (range, length) in [(0..40, 40), (30..40, 10), (40..40, 0), (39..40, 1), (17..40, 23)] {
            assert_eq!(Blob::part(&buffer, range).map(|part| part.as_bytes().to_vec()), Some(vec![1; length]));
        }
        assert!(Blob::part(&buffer, 1..41).is_none() && Blob::part(&buffer, 39..41).is_none());
    }

    #[test]
    fn every_length_has_its_bytes() {
        let text = "purchase:anna.young7:event-17";
        for length in 0..=text.len() {
            let blob = Blob::from(&text[..length]);
            assert_eq!((blob.as_str(), blob.len(), blob.is_empty()), (Some(&text[..length]), length, length == 0));
            assert_eq!((&blob.clone(), &blob.share()), (&blob, &blob));
        }
    }

    #[test]
    fn only_the_bytes_within_its_length_decide_whether_two_are_equal() {
        let zeros = Arc::new(vec![0; 40]);
        for length in 0..=SHORT_MAX + 1 {
            for place in 0..=SHORT_MAX + 1 {
                let mut changed = vec![0; 40];
                changed[place] = 0x80;
                let [one, other] = [&zeros, &Arc::new(changed)].map(|buffer| Blob::part(buffer, 0..length));
                assert_eq!(one == other, place >= length, "byte {place} of {length}");
            }
            assert_ne!(Blob::part(&zeros, 0..length), Blob::part(&zeros, 0..length + 1));
        }
    }

    #[test]
    fn only_a_long_part_is_shared() {
        let buffer = Arc::new(b"?user:ann-with-a-very-long-name?".to_vec());
        let key = Blob::part(&buffer, 1..31).unwrap();
        let owners = Arc::strong_count(&buffer);
        let (name, short) = (&key.as_bytes()[5..], &key.as_bytes()[5..8]);
        let parts = [name, key.as_bytes(), short].map(|part| key.share_part(part));
        assert_eq!(parts, ["ann-with-a-very-long-name", "user:ann-with-a-very-long-name", "ann"].map(Blob::from));
        assert_eq!(Arc::strong_count(&buffer), owners + 2);
        // Bytes before, behind and outside of it, and none at all.
        let copied = [&buffer[..1], &buffer[5..], &[b'?'; 30], b"", &key.as_bytes()[30..]];
        for part in copied {
            assert_eq!(key.share_part(part).as_bytes(), part);
        }
        assert_eq!(Arc::strong_count(&buffer), owners + 2);
    }

    #[test]
    fn json_holds_every_byte() {
        let bytes: Vec<u8> = (0..=255).collect();
        for blob in [Blob::from("köy"), Blob::from(bytes), Blob::default(), Blob::from(&[0xff_u8][..])] {
            let json = serde_json::to_string(&blob).unwrap();
            assert_eq!(serde_json::from_str::<Blob>(&json).unwrap(), blob, "{json}");
        }
        for wrong in [r#"{"hex":"0"}"#, r#"{"hex":"0g"}"#, r#"{"other":"00"}"#, "{}", "1"] {
            assert!(serde_json::from_str::<Blob>(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn it_is_found_by_its_bytes() {
        let part = Blob::part(&Arc::new(b"?key?".to_vec()), 1..4).unwrap();
        let map = std::collections::HashMap::from([(Blob::from("key"), 1)]);
        assert_eq!((map.get(&part), map.get(b"key".as_slice()), map.get(&Blob::from("value"))), (Some(&1), Some(&1), None));
        assert!(part < Blob::from("value") && Blob::default() < part);
    }
}
