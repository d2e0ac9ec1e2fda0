//! The records of the shop as text. They are read and written with every order, and searching them is faster than parsing them.

use std::ops::Range;

use ticketcd_history::Blob;
use ticketcd_history::request::KeyValue;
use ticketcd_model::records::Purchase;

const QUANTITY: &str = "\"current_quantity\":";

/// How many tickets are left by a record of a ticket, a shard or an event; 0 when it has no such field.
pub(crate) fn quantity(kv: &KeyValue) -> i64 {
    let text = kv.value.as_str().unwrap_or_default();
    quantity_in(text).and_then(|place| text[place].parse().ok()).unwrap_or(0)
}

/// The same record with `quantity` tickets left.
pub(crate) fn with_quantity(kv: &KeyValue, quantity: i64) -> Blob {
    let mut text = kv.value.to_text();
    if let Some(place) = quantity_in(&text) {
        text.replace_range(place, &quantity.to_string());
    }
    text.into()
}

fn quantity_in(text: &str) -> Option<Range<usize>> {
    let start = text.rfind(QUANTITY)? + QUANTITY.len();
    let digits = text.get(start..)?.find(|letter: char| !letter.is_ascii_digit() && letter != '-')?;
    Some(start..start + digits)
}

/// The purchases so far with one more entry.
pub(crate) fn append(before: Option<&KeyValue>, entry: &Purchase) -> Blob {
    let mut value = before.and_then(|kv| kv.value.as_bytes().strip_suffix(b"]")).unwrap_or(b"[").to_vec();
    if value.ends_with(b"}") {
        value.push(b',');
    }
    value.extend_from_slice(json(entry).as_bytes());
    value.push(b']');
    value.into()
}

/// A record of the shop as it is written.
pub(crate) fn json(value: &impl serde::Serialize) -> Blob {
    // Serializing fails only for maps with keys that are not strings, and records of the shop have none.
    serde_json::to_vec(value).unwrap_or_default().into()
}
