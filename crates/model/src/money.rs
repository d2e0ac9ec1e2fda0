//! Exact amounts of money, without floating-point numbers.

use std::fmt;
use std::str::FromStr;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::value::RawValue;

/// An amount of money in whole cents. Sums over many orders are `i128`: see [`Cents::times`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Cents(pub i64);

impl Cents {
    /// The cost of `quantity` items at this price, in cents. The result cannot overflow.
    pub fn times(self, quantity: i64) -> i128 {
        i128::from(self.0) * i128::from(quantity)
    }
}

impl fmt::Display for Cents {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        Total(self.0.into()).fmt(formatter)
    }
}

/// A sum of amounts in cents, which may be too large for [`Cents`]. It is formatted in the same way.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Total(pub i128);

impl fmt::Display for Total {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sign = if self.0 < 0 { "-" } else { "" };
        let cents = self.0.unsigned_abs();
        write!(formatter, "{sign}{}.{:02}", cents / 100, cents % 100)
    }
}

impl Serialize for Total {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        RawValue::from_string(self.to_string()).map_err(serde::ser::Error::custom)?.serialize(serializer)
    }
}

/// A text that is not an amount of money.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not an amount with at most two decimals")]
pub struct InvalidAmount(String);

impl FromStr for Cents {
    type Err = InvalidAmount;

    fn from_str(text: &str) -> Result<Self, InvalidAmount> {
        parse_amount(text).ok_or_else(|| InvalidAmount(text.to_owned()))
    }
}

fn parse_amount(text: &str) -> Option<Cents> {
    let sign = if text.starts_with('-') { -1 } else { 1 };
    let digits = text.strip_prefix('-').unwrap_or(text);
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    // Further decimals must be zeros: 12.500 is 12.50.
    let fraction = fraction.trim_end_matches('0');
    let has_only_digits = whole.bytes().chain(fraction.bytes()).all(|byte| byte.is_ascii_digit());
    if fraction.len() > 2 || !has_only_digits {
        return None;
    }
    let digit = |place: usize| fraction.as_bytes().get(place).map_or(0, |digit| i64::from(digit - b'0'));
    let fraction_cents = digit(0) * 10 + digit(1);
    let whole_cents = whole.parse::<i64>().ok()?.checked_mul(100)?;
    let amount = whole_cents.checked_add(fraction_cents)?;
    Some(Cents(sign * amount))
}

/// Written as a JSON number with two decimals, without converting to a float. Binary formats get the number of cents.
impl Serialize for Cents {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if !serializer.is_human_readable() {
            return self.0.serialize(serializer);
        }
        Total(self.0.into()).serialize(serializer)
    }
}

/// Read from a JSON number or, as the original TickETCD wrote it, from a string.
impl<'de> Deserialize<'de> for Cents {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if !deserializer.is_human_readable() {
            return i64::deserialize(deserializer).map(Self);
        }
        let raw = <&RawValue>::deserialize(deserializer)?;
        raw.get().trim_matches('"').parse().map_err(D::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prices_round_trip_digit_for_digit() {
        for text in ["0.00", "0.07", "49.90", "100.00", "90071992547409.93", "-3.05"] {
            let cents: Cents = serde_json::from_str(text).unwrap();
            assert_eq!(serde_json::to_string(&cents).unwrap(), text);
            assert_eq!(postcard::from_bytes::<Cents>(&postcard::to_vec(&cents).unwrap()).unwrap(), cents);
        }
    }

    #[test]
    fn sums_are_written_as_amounts_are() {
        let written = [0, 7, -305, i128::from(i64::MAX) * 100].map(|cents| serde_json::to_string(&Total(cents)).unwrap());
        assert_eq!(written, ["0.00", "0.07", "-3.05", "9223372036854775807.00"]);
    }

    #[test]
    fn what_the_original_wrote_is_read_too() {
        for (text, cents) in [("\"49.9\"", 4990), ("49.9", 4990), ("50", 5000), ("12.500", 1250)] {
            assert_eq!(serde_json::from_str::<Cents>(text).unwrap(), Cents(cents));
        }
        for text in ["\"\"", "\".5\"", "1e3", "0.125", "\"--1\"", "92233720368547758.08", "null"] {
            assert!(serde_json::from_str::<Cents>(text).is_err(), "{text}");
        }
    }
}
