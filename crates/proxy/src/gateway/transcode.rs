//! From the JSON mapping of Protocol Buffers to their binary form.

use base64::Engine as _;
use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use prost::encoding::{WireType, encode_key, encode_varint};
use serde_json::Value;
use ticketcd_wire::pb::{Field, FieldKind};

/// As lenient as Go's decoder.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent).with_decode_allow_trailing_bits(true),
);

/// None if a value has the wrong type. Unknown fields are ignored, as the gateway does.
pub(super) fn encode(fields: &[Field], value: &Value) -> Option<Vec<u8>> {
    let mut encoded = Vec::new();
    for (name, value) in value.as_object()? {
        let Some(field) = fields.iter().find(|field| field.name == name || field.json_name == name) else { continue };
        let values = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
        for value in values.iter().filter(|value| !value.is_null()) {
            encode_field(field, value, &mut encoded)?;
        }
    }
    Some(encoded)
}

fn encode_field(field: &Field, value: &Value, encoded: &mut Vec<u8>) -> Option<()> {
    let mut varint = |value: u64| {
        encode_key(field.number, WireType::Varint, encoded);
        encode_varint(value, encoded);
    };
    let bytes = match field.kind {
        FieldKind::Integer => return integer(value).map(varint),
        FieldKind::Bool => return value.as_bool().map(|is_true| varint(is_true.into())),
        FieldKind::Enum(variants) => {
            let by_name = variants.iter().find(|(name, _)| value == name).map(|(_, number)| *number);
            return by_name.or_else(|| integer(value)).map(varint);
        }
        FieldKind::Bytes => BASE64.decode(value.as_str()?.replace('-', "+").replace('_', "/").replace(['\r', '\n'], "")).ok()?,
        FieldKind::Text => value.as_str()?.into(),
        FieldKind::Message(fields) => encode(fields, value)?,
    };
    encode_key(field.number, WireType::LengthDelimited, encoded);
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
