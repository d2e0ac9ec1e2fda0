//! What is wrong with a document that does not fit the types, in words.

use std::fmt;
use std::ops::Range;

use itertools::Itertools;
use serde::de::{Error, Expected, Unexpected};
use toml::de::DeValue;

use super::keys::paths;
use super::nearest;
use super::read::span_of;

/// Places that are named, at most: a key such as `for` is in too many to be of help.
const NAMED_MAX: usize = 4;

/// A document that does not fit the types.
#[derive(Debug, thiserror::Error)]
#[error("{}", self.message())]
pub(super) struct Mistake {
    kind: MistakeKind,
    /// The keys that lead to the value that is wrong or has the wrong content; none for the document as a whole.
    steps: Vec<String>,
}

#[derive(Debug)]
enum MistakeKind {
    /// There is no such key or choice. The names are those that there are.
    Unknown { what: &'static str, name: String, names: &'static [&'static str] },
    /// A table lacks a key.
    MissingKey(&'static str),
    /// A value is not what its type expects.
    Unexpected(String),
    /// Anything else, as a sentence.
    Refused(String),
}

impl Mistake {
    fn new(kind: MistakeKind) -> Self {
        Self { kind, steps: Vec::new() }
    }

    /// Something else is where `expected` belongs.
    pub(super) fn expected(expected: &dyn Expected) -> Self {
        Self::new(MistakeKind::Unexpected(match expected.to_string().as_str() {
            "a boolean" => "true or false".to_owned(),
            "a sequence" => "a list".to_owned(),
            "a string" => "text".to_owned(),
            "f64" => "a number".to_owned(),
            "u8" => format!("an integer from 0 to {}", u8::MAX),
            "u32" => format!("an integer from 0 to {}", u32::MAX),
            words => words.to_owned(),
        }))
    }

    /// The same in the value of a key, or at an index of a list.
    #[must_use]
    pub(super) fn below(mut self, step: String, value: Option<&DeValue<'_>>) -> Self {
        if let MistakeKind::Unexpected(expected) = &self.kind {
            self.kind = MistakeKind::Refused(match value {
                Some(value) => format!("{} is not {expected}", in_words(value)),
                None => format!("{expected} is missing"),
            });
        }
        self.steps.insert(0, step);
        self
    }

    /// The key or choice that there is not.
    fn unknown(&self) -> Option<&str> {
        if let MistakeKind::Unknown { name, .. } = &self.kind { Some(name) } else { None }
    }

    /// The path of the key that is wrong: the one of an override that caused it.
    pub(super) fn key(&self) -> String {
        self.steps.iter().map(String::as_str).chain(self.unknown()).join(".")
    }

    /// Where it is in the text of the document.
    pub(super) fn span_in(&self, text: &str) -> Range<usize> {
        span_of(text, self.steps.iter().map(String::as_str), self.unknown())
    }

    /// What is wrong, as a sentence.
    pub(super) fn message(&self) -> String {
        let place = if self.steps.is_empty() { "a scenario".to_owned() } else { format!("`{}`", self.steps.join(".")) };
        match &self.kind {
            MistakeKind::Unknown { what, name, .. } => format!("unknown {what} `{name}` in {place}"),
            MistakeKind::MissingKey(key) => format!("the key `{key}` is missing in {place}"),
            MistakeKind::Unexpected(message) | MistakeKind::Refused(message) => format!("{place}: {message}"),
        }
    }

    /// What to do about it.
    pub(super) fn help(&self) -> Option<String> {
        let path = self.steps.join(".");
        match &self.kind {
            MistakeKind::Unknown { what, name, names } => belongs_to(&path, name).or_else(|| match nearest(name, names.iter().copied()) {
                Some(near) => Some(format!("did you mean `{near}`?")),
                None => Some(format!("the {what}s here are {}", names.join(", "))),
            }),
            _ if path == "load.strategy.command" => Some(
                "give it a command: `strategy.command = { run = [\"python3\", \"buy.py\"] }` in [load], or on the command line \
                 --set 'load.strategy.command.run=[\"python3\", \"buy.py\"]'; see docs/reference/strategies.md"
                    .to_owned(),
            ),
            _ => None,
        }
    }
}

/// Where the unknown key `key` of the table `table` belongs, as a sentence; none when nothing in the same part of a scenario has a key of
/// that name. Settings of a strategy belong under that strategy.
fn belongs_to(table: &str, key: &str) -> Option<String> {
    let part = table.split('.').next().filter(|part| !part.is_empty())?;
    let is_it = |path: &String| path.starts_with(part) && path.ends_with(&format!(".{key}")) && !path.starts_with("load.alternatives");
    let (mut places, others): (Vec<_>, Vec<_>) = paths().into_iter().filter(is_it).partition(|path| path.starts_with("load.strategy."));
    if others.len() <= NAMED_MAX {
        places.extend(others);
    }
    let (last, leading) = places.split_last()?;
    let leading = leading.iter().map(|path| format!("`{path}`")).join(", ");
    Some(if leading.is_empty() { format!("it belongs to `{last}`") } else { format!("it belongs to {leading} or `{last}`") })
}

fn in_words(value: &DeValue<'_>) -> String {
    match value {
        DeValue::String(text) => format!("the text {text:?}"),
        DeValue::Integer(number) => format!("the number {number}"),
        DeValue::Float(number) => format!("the number {number}"),
        DeValue::Boolean(flag) => flag.to_string(),
        DeValue::Datetime(_) => "a date".to_owned(),
        DeValue::Array(_) => "a list".to_owned(),
        DeValue::Table(_) => "a table".to_owned(),
    }
}

/// What the types report while they are read from a document.
impl Error for Mistake {
    fn custom<T: fmt::Display>(message: T) -> Self {
        Self::new(MistakeKind::Refused(message.to_string()))
    }

    fn invalid_type(_found: Unexpected<'_>, expected: &dyn Expected) -> Self {
        Self::expected(expected)
    }

    fn invalid_value(_found: Unexpected<'_>, expected: &dyn Expected) -> Self {
        Self::expected(expected)
    }

    fn unknown_field(name: &str, names: &'static [&'static str]) -> Self {
        Self::new(MistakeKind::Unknown { what: "key", name: name.to_owned(), names })
    }

    fn unknown_variant(name: &str, names: &'static [&'static str]) -> Self {
        Self::new(MistakeKind::Unknown { what: "choice", name: name.to_owned(), names })
    }

    fn missing_field(key: &'static str) -> Self {
        Self::new(MistakeKind::MissingKey(key))
    }
}

#[cfg(test)]
mod tests {
    use super::belongs_to;

    #[test]
    fn a_setting_in_the_wrong_place_names_the_right_one() {
        let place = |table, key| belongs_to(table, key).unwrap_or_default();
        assert_eq!(place("load", "shards"), "it belongs to `load.strategy.sharded.shards`");
        assert_eq!(place("load", "hold"), "it belongs to `load.strategy.hold`");
        assert_eq!(place("load", "lock"), "it belongs to `load.strategy.lock` or `load.workload.coordination.lock`");
        assert_eq!(
            place("load.strategy.naive", "ttl"),
            "it belongs to `load.strategy.fenced-lock.ttl`, `load.strategy.hold.ttl` or `load.strategy.lock.ttl`"
        );
        let attempts = place("load", "attempts");
        assert!(attempts.contains("`load.strategy.sharded.attempts`") && attempts.ends_with(" or `load.cancellations.attempts`"));
        assert!(place("load", "read").contains("`load.queries.read`"));
        assert_eq!(belongs_to("load", "zebra"), None);
        assert_eq!(belongs_to("", "buyers"), None);
    }
}
