//! How events are encoded: in CBOR (RFC 8949), of which they need a part.
//!
//! A struct is the array of its fields. A variant of an enum is an array of its number and the array of its fields; in an enum without
//! any fields it is its number alone. [`recorded`] implements that for a type, in both directions, from one list.

use std::ops::Range;
use std::sync::Arc;

use crate::dictionary::{KeyValue, KeyValueSpans, Mention, Read, Span, Written};
use crate::{Blob, MemberIndex, OrderKey};

/// Lists within each other, at most, so that a file cannot exhaust the stack: whatever contains its own kind does so in a list. A protobuf
/// decoder accepts no more than a hundred messages within each other, and a nested transaction takes two of them.
const LISTS_MAX: u8 = 51;

/// Elements of a list that room is made for before they are decoded: a file cannot reserve memory by a count that it claims.
/// A page of an audit fits.
const RESERVED_MAX: u64 = 1_024;

/// The major types of CBOR (section 3.1) that are used.
pub(crate) const UNSIGNED: u8 = 0;
const NEGATIVE: u8 = 1;
const BYTES: u8 = 2;
const TEXT: u8 = 3;
pub(crate) const ARRAY: u8 = 4;
const SIMPLE: u8 = 7;

const FALSE: u8 = 0xf4;
const TRUE: u8 = 0xf5;
const NULL: u8 = 0xf6;

/// Something that events consist of.
pub(crate) trait Recorded: Sized {
    fn encode(&self, output: &mut Output);

    /// `None` when something else comes next.
    fn decode(input: &mut Input<'_>) -> Option<Self>;

    /// Shows the visitor all bytes and text within it. `field` is the name of the field that holds it.
    fn visit(&mut self, _field: &str, _visitor: &mut dyn Visitor) {}
}

/// Sees, and may change, all bytes and text of an event, including those of fields that are added later.
pub(crate) trait Visitor {
    fn blob(&mut self, field: &str, blob: &mut Blob);

    fn text(&mut self, text: &mut String);
}

/// What a frame has so far.
#[derive(Default)]
pub(crate) struct Output {
    pub(crate) bytes: Vec<u8>,
    pub(crate) written: Written,
    /// Where something is only measured: the bytes of its strings, which are counted and not written.
    counted: Option<u64>,
}

/// The bytes that something takes without any reference.
pub(crate) fn bytes_in_full(value: &impl Recorded) -> u64 {
    let mut output = Output { bytes: Vec::new(), written: Written::nothing(), counted: Some(0) };
    value.encode(&mut output);
    output.bytes.len() as u64 + output.counted.unwrap_or(0)
}

impl Output {
    /// Writes a major type with its argument, in as few bytes as possible.
    #[inline]
    pub(crate) fn head(&mut self, major: u8, argument: u64) {
        // Most arguments are this small, and writing one costs less than a call.
        if argument < 0x18 { self.bytes.push(major << 5 | argument as u8) } else { self.long_head(major, argument) }
    }

    fn long_head(&mut self, major: u8, argument: u64) {
        let major = major << 5;
        let [a, b, c, d, e, f, g, h] = argument.to_be_bytes();
        match argument {
            ..=0xff => self.bytes.extend_from_slice(&[major | 0x18, h]),
            0x100..=0xffff => self.bytes.extend_from_slice(&[major | 0x19, g, h]),
            0x1_0000..=0xffff_ffff => self.bytes.extend_from_slice(&[major | 0x1a, e, f, g, h]),
            _ => self.bytes.extend_from_slice(&[major | 0x1b, a, b, c, d, e, f, g, h]),
        }
    }

    fn string(&mut self, major: u8, bytes: &[u8]) {
        self.head(major, bytes.len() as u64);
        match &mut self.counted {
            Some(counted) => *counted += bytes.len() as u64,
            None => self.bytes.extend_from_slice(bytes),
        }
    }

    /// Writes a blob, or a reference to it. Returns where the frame has it in full.
    fn blob(&mut self, blob: &[u8]) -> Span {
        let mention = self.written.blob(blob, &self.bytes);
        if let Mention::Again { back, known } = mention {
            self.head(NEGATIVE, back.into());
            return known;
        }
        self.string(BYTES, blob);
        // A frame is far smaller than 4 GiB.
        let span = Span { start: self.bytes.len().saturating_sub(blob.len()) as u32, end: self.bytes.len() as u32 };
        if let Mention::First(first) = mention {
            self.written.place_blob(first, span);
        }
        span
    }
}

/// The content of a frame, of which a part has been decoded.
pub(crate) struct Input<'frame> {
    /// Long keys and values become parts of this buffer, which begins with the content.
    buffer: &'frame Arc<Vec<u8>>,
    content: &'frame [u8],
    pub(crate) position: usize,
    /// Lists that are being decoded, each within the one before it.
    lists: u8,
    read: &'frame mut Read,
}

impl<'frame> Input<'frame> {
    /// Reads the first `bytes` bytes of a buffer. What was read before is forgotten, and only its memory used again.
    pub(crate) fn new(buffer: &'frame Arc<Vec<u8>>, bytes: usize, read: &'frame mut Read) -> Self {
        read.clear();
        Self { buffer, content: buffer.get(..bytes).unwrap_or_default(), position: 0, lists: 0, read }
    }

    /// Reads a head of this major type with its argument. `None`, and nothing is read, when something else comes next.
    #[inline]
    pub(crate) fn head(&mut self, major: u8) -> Option<u64> {
        // With another major type, the difference is none of these.
        let bytes = match self.content.get(self.position)?.wrapping_sub(major << 5) {
            argument @ 0..=0x17 => {
                self.position += 1;
                return Some(u64::from(argument));
            }
            long @ 0x18..=0x1b => 1_usize << (long - 0x18),
            _ => return None,
        };
        let rest = self.content.get(self.position + 1..)?;
        // Eight bytes are read whatever its length is: a branch for each length would often be predicted wrongly.
        let argument = match rest.first_chunk() {
            Some(next) => u64::from_be_bytes(*next) >> (64 - 8 * bytes),
            None => argument_at_end(rest, bytes)?,
        };
        self.position += 1 + bytes;
        Some(argument)
    }

    /// Reads this byte, if it comes next.
    #[inline]
    fn take(&mut self, byte: u8) -> bool {
        let is_next = self.content.get(self.position) == Some(&byte);
        self.position += usize::from(is_next);
        is_next
    }

    /// Passes over the next `bytes` bytes. Returns their positions.
    #[inline]
    fn pass(&mut self, bytes: u64) -> Option<Range<usize>> {
        let start = self.position;
        let end = start.checked_add(usize::try_from(bytes).ok()?).filter(|end| *end <= self.content.len())?;
        self.position = end;
        Some(start..end)
    }

    fn string(&mut self, major: u8) -> Option<&'frame [u8]> {
        let length = self.head(major)?;
        let positions = self.pass(length)?;
        self.content.get(positions)
    }

    /// Reads a field that is left out where it, and all behind it, have their default.
    #[inline]
    pub(crate) fn optional<Field: Recorded + Default>(&mut self, left: &mut u64) -> Option<Field> {
        let Some(rest) = left.checked_sub(1) else { return Some(Field::default()) };
        *left = rest;
        if self.take(NULL) { Some(Field::default()) } else { Field::decode(self) }
    }

    /// Passes over fields that a later version added.
    #[cold]
    pub(crate) fn skip(&mut self, mut left: u64) -> Option<()> {
        while left > 0 {
            left -= 1;
            let major = self.content.get(self.position)? >> 5;
            let argument = self.head(major)?;
            match major {
                UNSIGNED | NEGATIVE | SIMPLE => {}
                BYTES | TEXT => {
                    self.pass(argument)?;
                }
                ARRAY => left = left.checked_add(argument)?,
                _ => return None,
            }
        }
        Some(())
    }

    #[inline]
    fn span(&mut self) -> Option<Span> {
        let Some(length) = self.head(BYTES) else {
            let back = self.head(NEGATIVE)?;
            return self.read.blob(back);
        };
        let positions = self.pass(length)?;
        // A frame is far smaller than 4 GiB.
        let span = Span { start: positions.start as u32, end: positions.end as u32 };
        self.read.add_blob(span);
        Some(span)
    }

    #[inline]
    fn blob(&self, span: Span) -> Option<Blob> {
        // Half of all range ends are empty.
        if span.start == span.end { Some(Blob::default()) } else { Blob::part(self.buffer, span.start as usize..span.end as usize) }
    }

    /// A key-value in full, or one that was mentioned before.
    #[inline]
    fn key_value(&mut self) -> Option<KeyValueSpans> {
        if let Some(back) = self.head(NEGATIVE) {
            return self.read.key_value(back);
        }
        if let Some(place) = self.head(UNSIGNED) {
            return self.read.key_value_at(place);
        }
        let mut left = self.head(ARRAY)?.checked_sub(5)?;
        let key = self.span()?;
        let value = self.span()?;
        let create_revision = i64::decode(self)?;
        let mod_revision = i64::decode(self)?;
        let version = i64::decode(self)?;
        let lease = self.optional(&mut left)?;
        if left > 0 {
            self.skip(left)?;
        }
        let key_value = KeyValueSpans { key, value, create_revision, mod_revision, version, lease };
        self.read.add_key_value(key_value);
        Some(key_value)
    }
}

/// The argument of a head within the last eight bytes.
#[cold]
fn argument_at_end(rest: &[u8], bytes: usize) -> Option<u64> {
    Some(rest.get(..bytes)?.iter().fold(0, |argument, byte| argument << 8 | u64::from(*byte)))
}

/// Whether a field need not be written.
pub(crate) fn is_default<Field: Default + PartialEq>(field: &Field) -> bool {
    *field == Field::default()
}

/// Implements [`Recorded`] for a type from the list of its fields, or of its variants with their numbers. The order of fields and the
/// numbers of variants are the format: new ones come last, and none is ever removed.
///
/// Fields behind a semicolon are left out where they, and all behind them, have their default. The field behind a plus sign is always
/// written, and has its default in records of builds that did not know it.
macro_rules! recorded {
    (number $name:ident { $($number:literal => $variant:ident),+ $(,)? }) => {
        impl $crate::coding::Recorded for $name {
            fn encode(&self, output: &mut $crate::coding::Output) {
                output.head($crate::coding::UNSIGNED, match self { $(Self::$variant => $number),+ });
            }

            #[inline]
            fn decode(input: &mut $crate::coding::Input<'_>) -> Option<Self> {
                match input.head($crate::coding::UNSIGNED)? {
                    $($number => Some(Self::$variant),)+
                    _ => None,
                }
            }
        }
    };
    (enum $name:ident { $($number:literal => $variant:ident $(($value:ident))? $({
        $($field:ident),* $(; $($optional:ident),+)? $(+ $added:ident)?
    })?),+ $(,)? }) => {
        impl $crate::coding::Recorded for $name {
            fn encode(&self, output: &mut $crate::coding::Output) {
                output.head($crate::coding::ARRAY, 2);
                match self {
                    $(Self::$variant $(($value))? $({ $($field,)* $($($optional,)+)? $($added,)? })? => {
                        output.head($crate::coding::UNSIGNED, $number);
                        $crate::coding::encode_fields!(output: $($value)? $($($field),* $(; $($optional),+)? $(+ $added)?)?);
                    })+
                }
            }

            #[inline]
            fn decode(input: &mut $crate::coding::Input<'_>) -> Option<Self> {
                if input.head($crate::coding::ARRAY)? != 2 {
                    return None;
                }
                match input.head($crate::coding::UNSIGNED)? {
                    $($number => {
                        $crate::coding::decode_fields!(input: $($value)? $($($field),* $(; $($optional),+)? $(+ $added)?)?);
                        Some(Self::$variant $(($value))? $({ $($field,)* $($($optional,)+)? $($added,)? })?)
                    })+
                    _ => None,
                }
            }

            fn visit(&mut self, _: &str, visitor: &mut dyn $crate::coding::Visitor) {
                match self {
                    $(Self::$variant $(($value))? $({ $($field,)* $($($optional,)+)? $($added,)? })? => {
                        $crate::coding::visit_fields!(visitor: $($value)? $($($field)* $($($optional)+)? $($added)?)?);
                    })+
                }
            }
        }
    };
    ($name:ident { $($field:ident),* $(,)? $(; $($optional:ident),+)? $(+ $added:ident)? }) => {
        impl $crate::coding::Recorded for $name {
            fn encode(&self, output: &mut $crate::coding::Output) {
                let Self { $($field,)* $($($optional,)+)? $($added,)? } = self;
                $crate::coding::encode_fields!(output: $($field),* $(; $($optional),+)? $(+ $added)?);
            }

            #[inline]
            fn decode(input: &mut $crate::coding::Input<'_>) -> Option<Self> {
                $crate::coding::decode_fields!(input: $($field),* $(; $($optional),+)? $(+ $added)?);
                Some(Self { $($field,)* $($($optional,)+)? $($added,)? })
            }

            fn visit(&mut self, _: &str, visitor: &mut dyn $crate::coding::Visitor) {
                let Self { $($field,)* $($($optional,)+)? $($added,)? } = self;
                $crate::coding::visit_fields!(visitor: $($field)* $($($optional)+)? $($added)?);
            }
        }
    };
}

/// Writes the array of the fields that these variables refer to.
macro_rules! encode_fields {
    ($output:ident: $($field:ident),* $(; $($optional:ident),+)? $(+ $added:ident)?) => {
        let always = <[&str]>::len(&[$(stringify!($field),)* $(stringify!($added))?]);
        let are_default: &[bool] = &[$($($crate::coding::is_default($optional)),+)?];
        let optional = are_default.iter().rposition(|is_default| !is_default).map_or(0, |last| last + 1);
        $output.head($crate::coding::ARRAY, (always + optional) as u64);
        $($crate::coding::Recorded::encode($field, $output);)*
        $($crate::coding::Recorded::encode($added, $output);)?
        $(
            let mut places = 0..optional;
            $(if places.next().is_some() {
                $crate::coding::Recorded::encode($optional, $output);
            })+
        )?
    };
}

/// Reads the array of these fields into variables of their names.
macro_rules! decode_fields {
    ($input:ident: $($field:ident),* $(; $($optional:ident),+)? $(+ $added:ident)?) => {
        #[allow(unused_mut, reason = "most types have no optional fields")]
        let mut left = $input.head($crate::coding::ARRAY)?.checked_sub(<[&str]>::len(&[$(stringify!($field)),*]) as u64)?;
        $(let $field = $crate::coding::Recorded::decode($input)?;)*
        $($(let $optional = $input.optional(&mut left)?;)+)?
        $(let $added = $input.optional(&mut left)?;)?
        if left > 0 {
            $input.skip(left)?;
        }
    };
}

/// Visits the fields that these variables refer to.
macro_rules! visit_fields {
    ($visitor:ident:) => {
        let _ = &$visitor;
    };
    ($visitor:ident: $($field:ident)+) => {
        $($crate::coding::Recorded::visit($field, stringify!($field), $visitor);)+
    };
}

pub(crate) use {decode_fields, encode_fields, recorded, visit_fields};

recorded!(OrderKey { buyer, sequence });

impl Recorded for u64 {
    fn encode(&self, output: &mut Output) {
        output.head(UNSIGNED, *self);
    }

    #[inline]
    fn decode(input: &mut Input<'_>) -> Option<Self> {
        input.head(UNSIGNED)
    }
}

impl Recorded for i64 {
    fn encode(&self, output: &mut Output) {
        match u64::try_from(*self) {
            Ok(number) => output.head(UNSIGNED, number),
            // -1 is 0, -2 is 1.
            Err(_) => output.head(NEGATIVE, !*self as u64),
        }
    }

    #[inline]
    fn decode(input: &mut Input<'_>) -> Option<Self> {
        match input.head(UNSIGNED) {
            Some(number) => number.try_into().ok(),
            None => Self::try_from(input.head(NEGATIVE)?).ok().map(|number| !number),
        }
    }
}

/// Numbers that are written like wider ones.
macro_rules! recorded_as {
    ($($narrow:ty => $wide:ty),+) => {$(
        impl Recorded for $narrow {
            fn encode(&self, output: &mut Output) {
                <$wide>::from(*self).encode(output);
            }

            #[inline]
            fn decode(input: &mut Input<'_>) -> Option<Self> {
                <$wide>::decode(input)?.try_into().ok()
            }
        }
    )+};
}

recorded_as!(u8 => u64, u32 => u64, i32 => i64);

impl Recorded for bool {
    fn encode(&self, output: &mut Output) {
        output.bytes.push(if *self { TRUE } else { FALSE });
    }

    #[inline]
    fn decode(input: &mut Input<'_>) -> Option<Self> {
        if input.take(FALSE) { Some(false) } else { input.take(TRUE).then_some(true) }
    }
}

impl Recorded for MemberIndex {
    fn encode(&self, output: &mut Output) {
        self.0.encode(output);
    }

    fn decode(input: &mut Input<'_>) -> Option<Self> {
        u8::decode(input).map(Self)
    }
}

impl Recorded for String {
    fn encode(&self, output: &mut Output) {
        output.string(TEXT, self.as_bytes());
    }

    fn decode(input: &mut Input<'_>) -> Option<Self> {
        std::str::from_utf8(input.string(TEXT)?).ok().map(str::to_owned)
    }

    fn visit(&mut self, _: &str, visitor: &mut dyn Visitor) {
        visitor.text(self);
    }
}

impl Recorded for [u8; 32] {
    fn encode(&self, output: &mut Output) {
        output.string(BYTES, self);
    }

    fn decode(input: &mut Input<'_>) -> Option<Self> {
        input.string(BYTES)?.try_into().ok()
    }
}

impl<Value: Recorded> Recorded for Option<Value> {
    fn encode(&self, output: &mut Output) {
        match self {
            Some(value) => value.encode(output),
            None => output.bytes.push(NULL),
        }
    }

    fn decode(input: &mut Input<'_>) -> Option<Self> {
        if input.take(NULL) { Some(None) } else { Value::decode(input).map(Some) }
    }

    fn visit(&mut self, field: &str, visitor: &mut dyn Visitor) {
        if let Some(value) = self {
            value.visit(field, visitor);
        }
    }
}

impl<Value: Recorded> Recorded for Box<Value> {
    fn encode(&self, output: &mut Output) {
        Value::encode(self, output);
    }

    fn decode(input: &mut Input<'_>) -> Option<Self> {
        Value::decode(input).map(Self::new)
    }

    fn visit(&mut self, field: &str, visitor: &mut dyn Visitor) {
        Value::visit(self, field, visitor);
    }
}

/// It is recorded as a `Vec` is.
impl Recorded for Box<[String]> {
    fn encode(&self, output: &mut Output) {
        self.to_vec().encode(output);
    }

    fn decode(input: &mut Input<'_>) -> Option<Self> {
        Vec::decode(input).map(Vec::into_boxed_slice)
    }

    fn visit(&mut self, field: &str, visitor: &mut dyn Visitor) {
        self.iter_mut().for_each(|element| element.visit(field, visitor));
    }
}

impl<First: Recorded, Second: Recorded> Recorded for (First, Second) {
    fn encode(&self, output: &mut Output) {
        let (first, second) = self;
        encode_fields!(output: first, second);
    }

    fn decode(input: &mut Input<'_>) -> Option<Self> {
        decode_fields!(input: first, second);
        Some((first, second))
    }

    fn visit(&mut self, field: &str, visitor: &mut dyn Visitor) {
        self.0.visit(field, visitor);
        self.1.visit(field, visitor);
    }
}

impl<Element: Recorded> Recorded for Vec<Element> {
    fn encode(&self, output: &mut Output) {
        output.head(ARRAY, self.len() as u64);
        self.iter().for_each(|element| element.encode(output));
    }

    fn decode(input: &mut Input<'_>) -> Option<Self> {
        let count = input.head(ARRAY)?;
        if input.lists == LISTS_MAX {
            return None;
        }
        input.lists += 1;
        // Most lists have one to three elements, and a growing `Vec` would allocate four.
        let mut list = Self::with_capacity(count.min(RESERVED_MAX) as usize);
        for _ in 0..count {
            list.push(Element::decode(input)?);
        }
        input.lists -= 1;
        Some(list)
    }

    fn visit(&mut self, field: &str, visitor: &mut dyn Visitor) {
        self.iter_mut().for_each(|element| element.visit(field, visitor));
    }
}

impl Recorded for Blob {
    fn encode(&self, output: &mut Output) {
        output.blob(self.as_bytes());
    }

    #[inline]
    fn decode(input: &mut Input<'_>) -> Option<Self> {
        let span = input.span()?;
        input.blob(span)
    }

    fn visit(&mut self, field: &str, visitor: &mut dyn Visitor) {
        visitor.blob(field, self);
    }
}

impl Recorded for KeyValue {
    fn encode(&self, output: &mut Output) {
        let mention = output.written.key_value(self, &output.bytes);
        if let Mention::Again { back, .. } = mention {
            return output.head(NEGATIVE, back.into());
        }
        let Self { create_revision, mod_revision, version, lease, .. } = *self;
        // A lease of 0 is left out.
        let numbers = [create_revision, mod_revision, version, lease];
        let numbers = if lease == 0 { &numbers[..3] } else { &numbers };
        output.head(ARRAY, 2 + numbers.len() as u64);
        let key = output.blob(self.key.as_bytes());
        let value = output.blob(self.value.as_bytes());
        numbers.iter().for_each(|number| number.encode(output));
        if let Mention::First(first) = mention {
            output.written.place_key_value(first, KeyValueSpans { key, value, create_revision, mod_revision, version, lease });
        }
    }

    #[inline]
    fn decode(input: &mut Input<'_>) -> Option<Self> {
        let KeyValueSpans { key, value, create_revision, mod_revision, version, lease } = input.key_value()?;
        Some(Self { key: input.blob(key)?, value: input.blob(value)?, create_revision, mod_revision, version, lease })
    }

    fn visit(&mut self, _: &str, visitor: &mut dyn Visitor) {
        let Self { key, value, .. } = self;
        visit_fields!(visitor: key value);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::{Put, Request, Txn, TxnOp};

    const BLOBS: [&str; 3] = ["key", "", "a value of more bytes than a blob holds in place"];

    fn encode(value: &impl Recorded) -> Vec<u8> {
        let mut output = Output::default();
        value.encode(&mut output);
        output.bytes
    }

    fn decode<Value: Recorded>(bytes: &[u8]) -> Option<Value> {
        decode_from(&Arc::new(bytes.to_vec()))
    }

    fn decode_from<Value: Recorded>(buffer: &Arc<Vec<u8>>) -> Option<Value> {
        Value::decode(&mut Input::new(buffer, buffer.len(), &mut Read::default()))
    }

    /// These, decoded from one buffer, and the buffer.
    fn decoded() -> (Vec<Blob>, Arc<Vec<u8>>) {
        let buffer = Arc::new(encode(&BLOBS.map(Blob::from).to_vec()));
        (decode_from(&buffer).unwrap(), buffer)
    }

    #[test]
    fn what_is_long_is_a_part_of_the_buffer_it_was_decoded_from() {
        let (blobs, buffer) = decoded();
        assert_eq!(blobs, BLOBS.map(Blob::from));
        // The buffer here, and the one of the value.
        assert_eq!(Arc::strong_count(&buffer), 2);
    }

    #[test]
    fn a_clone_keeps_no_buffer() {
        let (blobs, buffer) = decoded();
        let clones = blobs.clone();
        let again = clones.clone();
        drop(blobs);
        assert_eq!(Arc::strong_count(&buffer), 1);
        assert_eq!((&clones, &again), (&BLOBS.map(Blob::from).into(), &clones));
        assert!(std::ptr::eq(clones[2].as_bytes(), again[2].as_bytes()), "clones of a clone share their bytes");
    }

    /// The examples of RFC 8949, appendix A.
    #[test]
    fn numbers_take_as_few_bytes_as_possible() {
        let numbers: [(i64, &[u8]); 12] = [
            (0, &[0]),
            (23, &[0x17]),
            (24, &[0x18, 24]),
            (100, &[0x18, 100]),
            (1_000, &[0x19, 0x03, 0xe8]),
            (1_000_000, &[0x1a, 0x00, 0x0f, 0x42, 0x40]),
            (1_000_000_000_000, &[0x1b, 0x00, 0x00, 0x00, 0xe8, 0xd4, 0xa5, 0x10, 0x00]),
            (-1, &[0x20]),
            (-10, &[0x29]),
            (-100, &[0x38, 99]),
            (-1_000, &[0x39, 0x03, 0xe7]),
            (i64::MIN, &[0x3b, 0x7f, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff]),
        ];
        for (number, bytes) in numbers {
            assert_eq!((encode(&number).as_slice(), decode(bytes)), (bytes, Some(number)));
        }
    }

    #[test]
    fn fields_may_be_absent_or_new_but_not_missing() {
        let key_value = KeyValue { key: "k".into(), value: "v".into(), create_revision: 300, mod_revision: -1, version: 1, lease: 0 };
        let fields = |fields: &[&[u8]]| [&[0x80 | fields.len() as u8][..], &fields.concat()].concat();
        let (key, value, created): (&[u8], &[u8], &[u8]) = (&[0x41, b'k'], &[0x41, b'v'], &[0x19, 1, 44]);
        let written = fields(&[key, value, created, &[0x20], &[1]]);
        assert_eq!(encode(&key_value), written, "a lease of 0 is left out");
        let more = [
            fields(&[key, value, created, &[0x20], &[1], &[0]]),
            fields(&[key, value, created, &[0x20], &[1], &[NULL]]),
            fields(&[key, value, created, &[0x20], &[1], &[0], &[0x82, 1, 2]]),
        ];
        for bytes in more.iter().chain([&written]) {
            assert_eq!(decode(bytes).as_ref(), Some(&key_value), "{bytes:02x?}");
        }
        assert!(decode::<KeyValue>(&fields(&[key, value, created, &[0x20]])).is_none());
        (0..written.len()).for_each(|end| assert!(decode::<KeyValue>(&written[..end]).is_none(), "{end}"));

        let put = Put { key: "k".into(), value: "v".into(), prev_kv: true, ..Put::default() };
        let written = fields(&[key, value, &[0], &[TRUE]]);
        assert_eq!((encode(&put), decode(&written)), (written, Some(put)), "a lease of 0 before another field is not left out");
    }

    #[test]
    fn a_number_stands_for_an_earlier_key_value_only() {
        let full = [0x85, 0x41, b'k', 0x41, b'v', 2, 3, 2];
        let list = |elements: &[&[u8]]| [&[0x80 | elements.len() as u8][..], &elements.concat()].concat();
        // -1 is the last one that was mentioned; 0 is the first one in the frame, as format version 4 has it.
        for reference in [0x20, 0] {
            let read: Vec<KeyValue> = decode(&list(&[&full, &[reference]])).unwrap();
            assert_eq!(read[0], read[1]);
        }
        for wrong in [list(&[&[0x20], &full]), list(&[&[0], &full]), list(&[&full, &[0x21]]), list(&[&full, &[1]])] {
            assert!(decode::<Vec<KeyValue>>(&wrong).is_none(), "{wrong:02x?}");
        }
    }

    #[test]
    fn a_number_that_does_not_fit_is_refused() {
        let largest = [0x1b, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff];
        assert_eq!((decode::<i64>(&largest), decode::<u32>(&largest), decode(&largest)), (None, None, Some(u64::MAX)));
    }

    #[test]
    fn a_list_reserves_no_memory_for_what_it_only_claims() {
        let claims = [0x9b, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff];
        assert!(decode::<Vec<KeyValue>>(&claims).is_none());
    }

    #[test]
    fn a_list_is_whole_however_much_room_was_made_for_it() {
        for count in [0, 1, RESERVED_MAX, RESERVED_MAX + 1, 3 * RESERVED_MAX + 7] {
            let list = Vec::from_iter(1..=count);
            let bytes = encode(&list);
            assert_eq!(decode(&bytes), Some(list));
            assert_eq!(decode::<Vec<u64>>(&bytes[..bytes.len() - 1]), None);
        }
    }

    /// A transaction nested to this depth.
    fn nested_txn(depth: u8) -> Request {
        let put = TxnOp::Put(Put { key: "a".into(), ..Put::default() });
        let innermost = Txn { success: vec![put], ..Txn::default() };
        Request::Txn((0..depth).fold(innermost, |txn, _| Txn { success: vec![TxnOp::Txn(Box::new(txn))], ..Txn::default() }))
    }

    #[test]
    fn nesting_is_bounded() {
        for (depth, is_read) in [(0, true), (1, true), (LISTS_MAX - 1, true), (LISTS_MAX, false)] {
            let request = nested_txn(depth);
            assert_eq!(decode(&encode(&request)), is_read.then_some(request), "{depth}");
        }
    }
}
