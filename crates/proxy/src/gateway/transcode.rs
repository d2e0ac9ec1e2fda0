//! From the JSON mapping of Protocol Buffers to their binary form.

use base64::Engine as _;
use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use prost::encoding::{WireType, encode_key, encode_varint};
use serde_json::Value;

use super::schema::{Kind, Message};

/// As lenient as Go's decoder.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent).with_decode_allow_trailing_bits(true),
);

/// None if a value has the wrong type. Unknown fields are ignored, as the gateway does.
pub(super) fn encode(schema: Message, value: &Value) -> Option<Vec<u8>> {
    let mut encoded = Vec::new();
    for (name, value) in value.as_object()? {
        let Some((number, _, kind)) = schema().iter().find(|(_, field, _)| is_named(field, name)) else { continue };
        let values = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
        for value in values.iter().filter(|value| !value.is_null()) {
            field(*number, kind, value, &mut encoded)?;
        }
    }
    Some(encoded)
}

/// A field has its own name, and that in lower camel case.
fn is_named(field: &str, name: &str) -> bool {
    let mut is_new_word = false;
    let camel = field.chars().filter_map(|letter| {
        let is_first = std::mem::replace(&mut is_new_word, letter == '_');
        (letter != '_').then(|| if is_first { letter.to_ascii_uppercase() } else { letter })
    });
    field == name || camel.eq(name.chars())
}

fn field(number: u32, kind: &Kind, value: &Value, encoded: &mut Vec<u8>) -> Option<()> {
    let mut varint = |value: u64| {
        encode_key(number, WireType::Varint, encoded);
        encode_varint(value, encoded);
    };
    let bytes = match kind {
        Kind::Integer => return integer(value).map(varint),
        Kind::Bool => return value.as_bool().map(|is_true| varint(is_true.into())),
        Kind::Enum(names) => {
            return names.iter().position(|name| value == name).map(|position| position as u64).or_else(|| integer(value)).map(varint);
        }
        Kind::Bytes => BASE64.decode(value.as_str()?.replace('-', "+").replace('_', "/").replace(['\r', '\n'], "")).ok()?,
        Kind::Text => value.as_str()?.into(),
        Kind::Message(schema) => encode(*schema, value)?,
    };
    encode_key(number, WireType::LengthDelimited, encoded);
    encode_varint(bytes.len() as u64, encoded);
    encoded.extend(bytes);
    Some(())
}

/// Signed or not, as a number or as a string.
fn integer(value: &Value) -> Option<u64> {
    let number: i128 = match value {
        Value::String(digits) => digits.parse().ok()?,
        Value::Number(number) => {
            number.as_i128().or_else(|| number.as_f64().filter(|float| float.fract() == 0.0).map(|float| float as i128))?
        }
        _ => return None,
    };
    u64::try_from(number).ok().or_else(|| i64::try_from(number).ok().map(i64::cast_unsigned))
}
