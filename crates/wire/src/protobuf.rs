//! The wire format of protobuf: a message is a sequence of numbered fields (<https://protobuf.dev/programming-guides/encoding/>).

use ticketcd_history::Blob;

use crate::decode::{Decoded, Malformed};

const VARINT: u64 = 0;
const FIXED_64: u64 = 1;
const LENGTH_DELIMITED: u64 = 2;
const FIXED_32: u64 = 5;

pub(crate) trait Encode {
    fn encode(&self, fields: &mut Fields);
}

/// The fields of a message that is being written. A default value is left out, except in a `oneof`.
pub(crate) struct Fields(pub(crate) Vec<u8>);

impl Fields {
    fn varint(&mut self, mut value: u64) {
        while value >= 0x80 {
            self.0.push(value as u8 | 0x80);
            value >>= 7;
        }
        self.0.push(value as u8);
    }

    pub(crate) fn number(&mut self, tag: u64, value: impl Into<i64>) {
        match value.into() {
            0 => {}
            value => self.oneof_number(tag, value),
        }
    }

    pub(crate) fn oneof_number(&mut self, tag: u64, value: i64) {
        self.varint(tag << 3 | VARINT);
        self.varint(value.cast_unsigned());
    }

    pub(crate) fn bytes(&mut self, tag: u64, value: &Blob) {
        if !value.is_empty() {
            self.oneof_bytes(tag, value);
        }
    }

    pub(crate) fn oneof_bytes(&mut self, tag: u64, value: &Blob) {
        self.varint(tag << 3 | LENGTH_DELIMITED);
        self.varint(value.len() as u64);
        self.0.extend_from_slice(value.as_bytes());
    }

    pub(crate) fn message(&mut self, tag: u64, message: &impl Encode) {
        self.varint(tag << 3 | LENGTH_DELIMITED);
        // The length is known only afterwards. Most take one byte.
        self.0.push(0);
        let start = self.0.len();
        message.encode(self);
        let length = self.0.len() - start;
        self.0[start - 1] = length as u8;
        if length >= 0x80 {
            self.0[start - 1] |= 0x80;
            self.varint(length as u64 >> 7);
            self.0[start..].rotate_left(length);
        }
    }
}

/// The value of a field that was read.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Value<'message> {
    Number(i64),
    /// Also a string, or a message.
    Bytes(&'message [u8]),
    /// Of fixed length. etcd has none.
    Other,
}

/// The number and the value of each field. An error is the last item.
pub(crate) fn fields(mut message: &[u8]) -> impl Iterator<Item = Decoded<(u64, Value<'_>)>> {
    std::iter::from_fn(move || {
        if message.is_empty() {
            return None;
        }
        let field = take_field(&mut message);
        if field.is_none() {
            message = &[];
        }
        Some(field.ok_or(Malformed::UNDECODABLE))
    })
}

fn take_field<'message>(rest: &mut &'message [u8]) -> Option<(u64, Value<'message>)> {
    let tag = take_varint(rest)?;
    let value = match tag & 7 {
        VARINT => Value::Number(take_varint(rest)?.cast_signed()),
        LENGTH_DELIMITED => {
            let length = usize::try_from(take_varint(rest)?).ok()?;
            Value::Bytes(rest.split_off(..length)?)
        }
        FIXED_64 => rest.split_off(..8).map(|_| Value::Other)?,
        FIXED_32 => rest.split_off(..4).map(|_| Value::Other)?,
        _ => return None,
    };
    Some((tag >> 3, value)).filter(|(number, _)| *number > 0)
}

fn take_varint(rest: &mut &[u8]) -> Option<u64> {
    let mut value = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let byte = *rest.split_off_first()?;
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_of_fixed_length_are_passed_over() {
        let message = [&[0x09][..], &[0xff; 8], &[0x15], &[0xff; 4], &[0x18, 0x96, 0x01]].concat();
        assert_eq!(Vec::from_iter(fields(&message)), [Ok((1, Value::Other)), Ok((2, Value::Other)), Ok((3, Value::Number(150)))]);
    }

    #[test]
    fn an_error_ends_the_fields() {
        let number_zero = [0x00, 0x01];
        let group = [0x0b, 0x0c];
        let beyond_the_end = [0x0a, 0x7f, 0x08, 0x01];
        let endless_varint = [&[0x08][..], &[0xff; 10], &[0x01]].concat();
        for message in [&number_zero[..], &group, &beyond_the_end, &endless_varint] {
            assert_eq!(Vec::from_iter(fields(message)), [Err(Malformed::UNDECODABLE)], "{message:02x?}");
        }
    }
}
