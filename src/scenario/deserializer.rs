//! From a parsed TOML document to the types of a scenario.
//!
//! The `toml` crate has a deserializer too, but its errors are text. This one lets the types fill in a [`Mistake`], which knows the key that
//! is wrong and what was expected instead.

use std::iter::{Peekable, once};
use std::vec::IntoIter;

use serde::de::value::{MapAccessDeserializer, StrDeserializer};
use serde::de::{Deserialize, DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde::forward_to_deserialize_any;
use ticketcd_base::settings::units::Span;
use toml::de::{DeTable, DeValue};

use super::Scenario;
use super::mistake::Mistake;

pub(super) fn deserialize(document: &DeTable<'_>) -> Result<Scenario, Mistake> {
    let mut scenario = Scenario::deserialize(MapAccessDeserializer::new(Entries::of_table(document)))?;
    // A web shop often has so few tickets that the usual warm-up would sell them all. A load that waits for the sale counts
    // from the first ticket.
    let needs_whole_stock = scenario.shop.is_some() || scenario.follows_sale();
    if needs_whole_stock && document.get("load").and_then(|load| load.get_ref().get("warm_up")).is_none() {
        scenario.load.warm_up = Span::default();
    }
    Ok(scenario)
}

/// A value of a document; none for the settings of a choice that is written as its name.
struct Node<'doc>(Option<&'doc DeValue<'doc>>);

/// The values of a table or of a list, each with its key or index.
struct Entries<'doc>(Peekable<IntoIter<(String, Option<&'doc DeValue<'doc>>)>>);

impl<'doc> Entries<'doc> {
    fn new(entries: impl Iterator<Item = (String, Option<&'doc DeValue<'doc>>)>) -> Self {
        Self(entries.collect::<Vec<_>>().into_iter().peekable())
    }

    fn of_table(table: &'doc DeTable<'doc>) -> Self {
        Self::new(table.iter().map(|(key, value)| (key.get_ref().to_string(), Some(value.get_ref()))))
    }
}

impl<'de> SeqAccess<'de> for Entries<'_> {
    type Error = Mistake;

    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>, Mistake> {
        let Some((step, value)) = self.0.next() else { return Ok(None) };
        seed.deserialize(Node(value)).map(Some).map_err(|mistake| mistake.below(step, value))
    }
}

impl<'de> MapAccess<'de> for Entries<'_> {
    type Error = Mistake;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, Mistake> {
        let Some((key, _)) = self.0.peek() else { return Ok(None) };
        seed.deserialize(StrDeserializer::new(key)).map(Some)
    }

    fn next_value_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<T::Value, Mistake> {
        self.next_element_seed(seed)?.ok_or_else(|| Mistake::custom("a value was read before its key"))
    }
}

impl<'de> Deserializer<'de> for Node<'_> {
    type Error = Mistake;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mistake> {
        match self.0 {
            None => visitor.visit_map(Entries::new(std::iter::empty())),
            Some(DeValue::String(text)) => visitor.visit_str(text),
            Some(DeValue::Integer(number)) => match i64::from_str_radix(number.as_str(), number.radix()) {
                Ok(number) => visitor.visit_i64(number),
                Err(_) => Err(Mistake::expected(&visitor)),
            },
            Some(DeValue::Float(number)) => visitor.visit_f64(number.as_str().parse().map_err(Mistake::custom)?),
            Some(DeValue::Boolean(flag)) => visitor.visit_bool(*flag),
            Some(DeValue::Datetime(_)) => Err(Mistake::expected(&visitor)),
            Some(DeValue::Array(list)) => {
                let entries = list.iter().enumerate().map(|(index, value)| (index.to_string(), Some(value.get_ref())));
                visitor.visit_seq(Entries::new(entries))
            }
            Some(DeValue::Table(table)) => visitor.visit_map(Entries::of_table(table)),
        }
    }

    /// What is written as text is not written as a number: `3.10` would be read as `3.1`.
    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mistake> {
        match self.0 {
            Some(DeValue::String(text)) => visitor.visit_str(text),
            _ => Err(Mistake::expected(&visitor)),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mistake> {
        // A key that is written has a value.
        visitor.visit_some(self)
    }

    /// The content of a choice that has no settings.
    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mistake> {
        match self.0 {
            None => visitor.visit_unit(),
            Some(DeValue::Table(table)) if table.is_empty() => visitor.visit_unit(),
            Some(_) => Err(Mistake::custom("this choice has no settings")),
        }
    }

    /// Serde would also take a list for a table, the values in the order of the keys.
    fn deserialize_struct<V: Visitor<'de>>(self, _: &'static str, _: &'static [&'static str], visitor: V) -> Result<V::Value, Mistake> {
        match self.0 {
            None | Some(DeValue::Table(_)) => self.deserialize_any(visitor),
            Some(_) => Err(Mistake::expected(&"a table")),
        }
    }

    /// A choice is a table with one key, or a name: then its settings have their defaults.
    fn deserialize_enum<V: Visitor<'de>>(self, _: &'static str, names: &'static [&'static str], visitor: V) -> Result<V::Value, Mistake> {
        let choice = match self.0 {
            Some(DeValue::String(name)) => Entries::new(once((name.to_string(), None))),
            Some(DeValue::Table(table)) if table.len() == 1 => Entries::of_table(table),
            Some(DeValue::Table(_)) => return Err(Mistake::custom(format!("set exactly one of {}", names.join(", ")))),
            _ => return Err(Mistake::expected(&format!("one of {}", names.join(", ")).as_str())),
        };
        visitor.visit_enum(MapAccessDeserializer::new(choice))
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char string bytes byte_buf unit_struct newtype_struct seq tuple tuple_struct
        map identifier ignored_any
    }
}
