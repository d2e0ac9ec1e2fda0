//! The JSON values of the shop. The parsers also accept the formats of the original TickETCD: quantities as strings, `YYYY-MM-DD` dates,
//! and a single object in place of an array.

use std::borrow::Cow;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;

use super::money::Cents;

/// The value of `user:{username}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    pub name: String,
    pub email: String,
    /// Password, in clear text as in the original: the users are synthetic.
    pub password: String,
    /// `customer` or `admin`.
    pub role: String,
}

/// The value of `event:{id}`. Its strings are either owned or borrowed from the parsed value: see [`TextOf`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventRecord<Text = String> {
    pub name: Text,
    pub description: Text,
    pub location: Text,
    /// Kind of event: `concert`, `theatre`, …
    #[serde(rename = "type")]
    pub kind: Text,
    /// `DD-MM-YYYY HH:MM`.
    pub date: Text,
    /// The tickets left, over all ticket types.
    #[serde(deserialize_with = "quantity")]
    pub current_quantity: i64,
}

/// A string in a JSON value. It is borrowed, unless it contains escape sequences.
#[derive(Debug, Deserialize)]
#[serde(transparent)]
pub struct TextOf<'value>(#[serde(borrow)] pub Cow<'value, str>);

/// The value of `ticket:{event}:{type}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ticket {
    /// The number of tickets before the sale.
    #[serde(deserialize_with = "quantity")]
    pub total_quantity: i64,
    #[serde(deserialize_with = "quantity")]
    pub current_quantity: i64,
    pub price: Cents,
}

/// One element of the value of `purchase:{username}:{event}`: one order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Purchase {
    /// The order's id, `run-buyer-sequence`; the original has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// When it was bought, `DD-MM-YYYY HH:MM`.
    pub date: String,
    /// The tickets that were bought. A cancellation has negative quantities, so that the sum over the array is always the number of
    /// tickets that the user owns.
    pub tickets: Vec<PurchasedTicket>,
    /// In the entry of a cancellation, the id of the order that it cancels. Nothing is ever removed from the array.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cancels: Option<String>,
}

/// The value of `hold:record:{event}:{order id}`: tickets that are reserved, neither left nor sold.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HoldRecord {
    /// The user they are reserved for.
    pub user: String,
    /// What is reserved, at which price.
    pub tickets: Vec<PurchasedTicket>,
}

/// The value of `shard:{event}:{type}:{number}`: a part of a ticket's stock. The ticket's own `current_quantity` does not
/// count it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shard {
    /// How many are left in this part.
    #[serde(deserialize_with = "quantity")]
    pub current_quantity: i64,
}

/// The value of `meta:hall:{event}:{type}`. While this key exists, the ticket type is sold by seat: its `current_quantity` is the number
/// of seats, and each `seat:` key is one of them that is taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HallRecord {
    /// False while the taken seats are counted at the end of the sale.
    pub is_open: bool,
}

/// The value of `seat:{event}:{type}:{number}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seat {
    /// The id of the order that owns it.
    pub order: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PurchasedTicket {
    #[serde(rename = "type")]
    pub kind: String,
    #[serde(deserialize_with = "quantity")]
    pub quantity: i64,
    /// The price of one ticket at the time of the sale. The original does not store it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub price: Option<Cents>,
    /// The numbers of its seats, if it was sold by seat.
    #[serde(default, skip_serializing_if = "Vec::is_empty", deserialize_with = "seat_numbers")]
    pub seats: Vec<u32>,
}

/// The value of a `purchase:` key: an array, or the single object the original sometimes wrote. An order that was written as one entry
/// for each of its ticket types is returned as a single entry.
pub fn parse_purchases(value: &[u8]) -> Result<Vec<Purchase>, serde_json::Error> {
    match value.iter().find(|byte| !byte.is_ascii_whitespace()) {
        Some(b'{') => parse(value).map(|purchase| vec![purchase]),
        _ => parse(value).map(join_parts),
    }
}

/// Merges consecutive entries that belong to the same order and have no ticket type in common.
fn join_parts(mut entries: Vec<Purchase>) -> Vec<Purchase> {
    entries.dedup_by(|next, first| {
        let is_new = |line: &PurchasedTicket| first.tickets.iter().all(|known| known.kind != line.kind);
        let is_same_order = next.id.is_some() && next.id == first.id && next.cancels == first.cancels;
        let is_part = is_same_order && next.tickets.iter().all(is_new);
        if is_part {
            first.tickets.append(&mut next.tickets);
        }
        is_part
    });
    entries
}

/// Parses a JSON value of the shop.
pub fn parse<'value, Record: Deserialize<'value>>(value: &'value [u8]) -> Result<Record, serde_json::Error> {
    // Validating the UTF-8 once is faster than `from_slice`, which validates each string separately.
    match std::str::from_utf8(value) {
        Ok(text) => serde_json::from_str(text),
        Err(_) => serde_json::from_slice(value),
    }
}

/// Another shop may describe its seats in a field of the same name, in its own way. That must not make its purchases unreadable.
fn seat_numbers<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<u32>, D::Error> {
    let seats = Box::<RawValue>::deserialize(deserializer)?;
    Ok(serde_json::from_str(seats.get()).unwrap_or_default())
}

/// A quantity as a number or, as the original wrote it, as a string.
fn quantity<'de, D: Deserializer<'de>>(deserializer: D) -> Result<i64, D::Error> {
    struct QuantityVisitor;
    impl serde::de::Visitor<'_> for QuantityVisitor {
        type Value = i64;
        fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            formatter.write_str("an integer, or one in a string")
        }
        fn visit_i64<E: serde::de::Error>(self, number: i64) -> Result<i64, E> {
            Ok(number)
        }
        fn visit_u64<E: serde::de::Error>(self, number: u64) -> Result<i64, E> {
            i64::try_from(number).map_err(E::custom)
        }
        fn visit_f64<E: serde::de::Error>(self, number: f64) -> Result<i64, E> {
            number.to_string().parse().map_err(|_| E::invalid_value(serde::de::Unexpected::Float(number), &self))
        }
        fn visit_str<E: serde::de::Error>(self, text: &str) -> Result<i64, E> {
            text.trim().parse().map_err(E::custom)
        }
    }
    deserializer.deserialize_any(QuantityVisitor).map_err(D::Error::custom)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn purchases_of_the_original_are_read() {
        let value = br#" {"date":"2024-05-01","tickets":[{"type":"pink","quantity":"2"}]}"#;
        let purchases = parse_purchases(value).unwrap();
        assert_eq!(purchases.len(), 1);
        assert_eq!((purchases[0].tickets[0].quantity, purchases[0].id.as_deref()), (2, None));
    }

    #[test]
    fn seats_that_are_not_numbers_are_ignored() {
        for (written, seats) in [("[4, 17]", vec![4, 17]), (r#"["A4"]"#, vec![]), ("2", vec![]), ("null", vec![])] {
            let value = format!(r#"[{{"date":"2024-05-01","tickets":[{{"type":"pink","quantity":2,"seats":{written}}}]}}]"#);
            assert_eq!(parse_purchases(value.as_bytes()).unwrap()[0].tickets[0].seats, seats);
        }
    }

    #[test]
    fn ours_round_trip() {
        let value = r#"[{"id":"r1-7-3","date":"01-05-2026 20:00","tickets":[{"type":"pink","quantity":2,"price":49.90}]}]"#;
        assert_eq!(serde_json::to_string(&parse_purchases(value.as_bytes()).unwrap()).unwrap(), value);
    }
}
