//! As much of protobuf as it takes to respond wrongly: fields by their number.

/// A message that is being written.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Message(pub Vec<u8>);

impl Message {
    pub fn number(mut self, field: u64, value: i64) -> Self {
        self.varint(field << 3);
        self.varint(value.cast_unsigned());
        self
    }

    pub fn bytes(mut self, field: u64, value: &[u8]) -> Self {
        self.varint(field << 3 | 2);
        self.varint(value.len() as u64);
        self.0.extend_from_slice(value);
        self
    }

    pub fn message(self, field: u64, value: &Self) -> Self {
        self.bytes(field, &value.0)
    }

    fn varint(&mut self, mut value: u64) {
        while value >= 0x80 {
            self.0.push(value as u8 | 0x80);
            value >>= 7;
        }
        self.0.push(value as u8);
    }
}

/// A field of a message that was received.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Field {
    Number(i64),
    Bytes(Vec<u8>),
}

/// The fields of a message of ticketcd, which is valid.
pub fn fields(mut bytes: &[u8]) -> Vec<(u64, Field)> {
    let mut fields = Vec::new();
    while !bytes.is_empty() {
        let tag = read_varint(&mut bytes);
        let field = match tag & 7 {
            0 => Field::Number(read_varint(&mut bytes).cast_signed()),
            2 => {
                let length = usize::try_from(read_varint(&mut bytes)).unwrap();
                let (value, rest) = bytes.split_at(length);
                bytes = rest;
                Field::Bytes(value.to_vec())
            }
            other => panic!("wire type {other}"),
        };
        fields.push((tag >> 3, field));
    }
    fields
}

fn read_varint(bytes: &mut &[u8]) -> u64 {
    let (mut value, mut shift) = (0, 0);
    loop {
        let (&byte, rest) = bytes.split_first().unwrap();
        *bytes = rest;
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return value;
        }
        shift += 7;
    }
}

/// The last number of this field; 0 when it is left out.
pub fn number(fields: &[(u64, Field)], wanted: u64) -> i64 {
    let number = |(field, value): &(u64, Field)| match value {
        Field::Number(number) if *field == wanted => Some(*number),
        _ => None,
    };
    fields.iter().rev().find_map(number).unwrap_or(0)
}

/// Every value of this field.
pub fn all(fields: &[(u64, Field)], wanted: u64) -> Vec<Vec<u8>> {
    let bytes = |(field, value): &(u64, Field)| match value {
        Field::Bytes(bytes) if *field == wanted => Some(bytes.clone()),
        _ => None,
    };
    fields.iter().filter_map(bytes).collect()
}

/// The value of this field; empty when it is left out.
pub fn bytes(fields: &[(u64, Field)], wanted: u64) -> Vec<u8> {
    all(fields, wanted).pop().unwrap_or_default()
}
