//! Text that knows which events and buyers it mentions, so that it can be retold with their names.
//!
//! A check knows an event by its id and a buyer by a number. Their names are known only when the whole history has been read.

use std::fmt;
use std::ops::Add;

/// Something that has a name, apart from its id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Mention {
    /// An event of the shop, by its id.
    Event(String),
    Buyer(u32),
}

/// A sentence, or a part of one. Use `+` to append text or another phrase.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Phrase {
    parts: Vec<Part>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Part {
    text: String,
    mention: Option<Mention>,
}

impl Phrase {
    /// A phrase in which the whole `text` stands for `mention`.
    pub(crate) fn mentioning(mention: Mention, text: String) -> Self {
        Self { parts: vec![Part { text, mention: Some(mention) }] }
    }

    pub(crate) fn mentions(&self) -> impl Iterator<Item = &Mention> {
        self.parts.iter().filter_map(|part| part.mention.as_ref())
    }

    /// The text, with a name for each mention that has one.
    pub(crate) fn with_names(&self, name_of: impl Fn(&Mention) -> Option<String>) -> String {
        self.parts.iter().map(|part| part.mention.as_ref().and_then(&name_of).unwrap_or_else(|| part.text.clone())).collect()
    }
}

impl From<String> for Phrase {
    fn from(text: String) -> Self {
        Self { parts: vec![Part { text, mention: None }] }
    }
}

impl From<&str> for Phrase {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

impl<Next: Into<Self>> Add<Next> for Phrase {
    type Output = Self;

    fn add(mut self, next: Next) -> Self {
        self.parts.append(&mut next.into().parts);
        self
    }
}

impl fmt::Display for Phrase {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.parts.iter().try_for_each(|part| out.write_str(&part.text))
    }
}
