//! The stock and the prices of a generated shop. Each is written as one number, or as a table with `min` and `max`.

use std::fmt;
use std::marker::PhantomData;
use std::ops::RangeInclusive;

use schemars::JsonSchema;
use serde::de::value::MapAccessDeserializer;
use serde::de::{Error, IntoDeserializer, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use ticketcd_history::quantity::count;

use super::limits::PRICE_MAX;
use super::problem::Problem;

/// The initial stock of each ticket type is sampled uniformly between `min` and `max`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[schemars(deny_unknown_fields, extend("type" = ["object", "integer"]))]
pub struct Stock {
    /// Smallest initial stock.
    pub min: u32,
    /// Largest initial stock.
    pub max: u32,
}

/// The price of each ticket type is sampled uniformly between `min` and `max`.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, JsonSchema)]
#[schemars(deny_unknown_fields, extend("type" = ["object", "number"]))]
pub struct Prices {
    /// Lowest price, with at most two decimals.
    pub min: f64,
    /// Highest price, with at most two decimals.
    pub max: f64,
}

impl Prices {
    /// # Errors
    /// When a bound is not a price, or the bounds are in the wrong order.
    pub fn in_cents(self) -> Result<RangeInclusive<i64>, Problem> {
        let range = format!("0 to {}", count(PRICE_MAX.into()));
        let cents = |path: &str, price: f64| {
            let message = format!("{price} is not a price from {range} with at most two decimals");
            price_in_cents(price).ok_or_else(|| Problem::new(path, message).range(range.as_str()))
        };
        let cents = cents("dataset.price.min", self.min)?..=cents("dataset.price.max", self.max)?;
        if cents.is_empty() {
            return Err(Problem::new("dataset.price.min", format!("the lowest price ({}) is above the highest ({})", self.min, self.max)));
        }
        Ok(cents)
    }
}

/// `None` if the price is out of range or has a fraction of a cent. The rounding error of a float is not such a fraction.
pub fn price_in_cents(price: f64) -> Option<i64> {
    let cents = (price * 100.0).round();
    ((0.0..=PRICE_MAX.into()).contains(&price) && (price * 100.0 - cents).abs() < 1e-5).then_some(cents as i64)
}

impl<'de> Deserialize<'de> for Stock {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(NumberOrBounds(PhantomData)).map(|Bounds { min, max }| Self { min, max })
    }
}

impl<'de> Deserialize<'de> for Prices {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(NumberOrBounds(PhantomData)).map(|Bounds { min, max }| Self { min, max })
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Bounds<Number> {
    min: Number,
    max: Number,
}

impl<'de, Number: Copy + Deserialize<'de>> Bounds<Number> {
    fn exactly<E: Error>(number: impl IntoDeserializer<'de, E>) -> Result<Self, E> {
        Number::deserialize(number.into_deserializer()).map(|number| Self { min: number, max: number })
    }
}

/// An untagged enum would do the same, but its errors would not say which key is wrong.
struct NumberOrBounds<Number>(PhantomData<Number>);

impl<'de, Number: Copy + Deserialize<'de>> Visitor<'de> for NumberOrBounds<Number> {
    type Value = Bounds<Number>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a number, or a range such as { min = 10, max = 50 }")
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<Self::Value, E> {
        Bounds::exactly(number)
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<Self::Value, E> {
        Bounds::exactly(number)
    }

    fn visit_map<A: MapAccess<'de>>(self, table: A) -> Result<Self::Value, A::Error> {
        Bounds::deserialize(MapAccessDeserializer::new(table))
    }
}
