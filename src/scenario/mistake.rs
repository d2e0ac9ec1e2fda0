//! What is wrong with a document that does not fit the types, in words.

use std::fmt;
use std::ops::Range;

use itertools::Itertools;
use serde::de::{Error, Expected, Unexpected};
use toml::de::DeValue;

use super::error::describe_key;
use super::read::span_of;
use super::suggestions;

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
                Some(value) => format!("expected {expected}, but found {}", in_words(value)),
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

    pub(super) fn is_unknown_key(&self) -> bool {
        matches!(self.kind, MistakeKind::Unknown { what: "key", .. })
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
        let place = if self.steps.is_empty() { "the scenario".to_owned() } else { describe_key(&self.steps.join(".")) };
        match &self.kind {
            MistakeKind::Unknown { what, name, .. } if self.steps.is_empty() => format!("unknown {what} `{name}` at the top level"),
            MistakeKind::Unknown { what, name, .. } => format!("unknown {what} `{name}` in {place}"),
            MistakeKind::MissingKey(key) => format!("{place} is missing the key `{key}`"),
            MistakeKind::Unexpected(message) | MistakeKind::Refused(message) => format!("{place}: {message}"),
        }
    }

    /// What to do about it.
    pub(super) fn help(&self) -> Option<String> {
        let path = self.steps.join(".");
        match &self.kind {
            MistakeKind::Unknown { what: "key", name, names } => Some(suggestions::for_key(&path, name, names)),
            MistakeKind::Unknown { name, names, .. } => Some(suggestions::for_choice(&path, name, names)),
            MistakeKind::MissingKey("name") if path.is_empty() => Some("add a line such as `name = \"mine\"` at the top".to_owned()),
            _ if path == "load.members" => Some(
                "`load.members` chooses how clients pick a member; to change the size of the cluster, set `cluster.members`".to_owned(),
            ),
            _ if ["fault", "objective", "known"].contains(&path.as_str()) => {
                Some(format!("begin each entry with `[[{path}]]`, in double brackets"))
            }
            _ if path == "load.strategy.command" => Some(
                "give it a command: `strategy.command = { run = [\"python3\", \"buy.py\"] }` in [load], or on the command line \
                 --set 'load.strategy.command.run=[\"python3\", \"buy.py\"]'; see docs/reference/strategies.md"
                    .to_owned(),
            ),
            _ => None,
        }
    }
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

    fn duplicate_field(key: &'static str) -> Self {
        Self::custom(format!("`{key}` is set twice, once under its alias; remove one of the two"))
    }

    fn missing_field(key: &'static str) -> Self {
        Self::new(MistakeKind::MissingKey(key))
    }
}
