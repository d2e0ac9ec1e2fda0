//! The parts of a run that figures and objectives refer to. Scenarios and results call such a part a phase, and write it as text.

use std::fmt;

use serde::{Deserialize, Serialize};
use ticketcd_history::schema_of_text;

/// A part of the measurement window. Steps and faults are numbered from 1.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub enum Period {
    /// `steady`: the whole measurement window.
    #[default]
    Steady,
    /// `step 2` of a rate search.
    Step(usize),
    /// `during fault 1`.
    Fault(When, usize),
    /// Any other text. A scenario with it is rejected, but a stored result still opens.
    Other(String),
}

/// Where a period lies in relation to its fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum When {
    Before,
    During,
    After,
}

impl When {
    pub const ALL: [Self; 3] = [Self::Before, Self::During, Self::After];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Before => "before",
            Self::During => "during",
            Self::After => "after",
        }
    }
}

impl Period {
    pub fn is_steady(&self) -> bool {
        *self == Self::Steady
    }

    /// The number of the fault that it belongs to.
    pub fn fault(&self) -> Option<usize> {
        if let Self::Fault(_, number) = self { Some(*number) } else { None }
    }
}

impl From<&str> for Period {
    fn from(text: &str) -> Self {
        let number = text.rsplit(' ').next().and_then(|word| word.parse().ok()).filter(|number: &usize| *number > 0);
        let numbered =
            number.into_iter().flat_map(|number| When::ALL.map(|when| Self::Fault(when, number)).into_iter().chain([Self::Step(number)]));
        // Only the exact spelling counts, so that every text is written back as it was read.
        numbered.chain([Self::Steady]).find(|period| period.to_string() == text).unwrap_or_else(|| Self::Other(text.to_owned()))
    }
}

impl From<String> for Period {
    fn from(text: String) -> Self {
        text.as_str().into()
    }
}

impl From<Period> for String {
    fn from(period: Period) -> Self {
        period.to_string()
    }
}

impl fmt::Display for Period {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Steady => out.write_str("steady"),
            Self::Step(number) => write!(out, "step {number}"),
            Self::Fault(when, number) => write!(out, "{} fault {number}", when.as_str()),
            Self::Other(text) => out.write_str(text),
        }
    }
}

schema_of_text!(Period);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_exact_spelling_is_recognised_and_any_text_is_kept() {
        let known = ["steady", "step 2", "after fault 12"];
        assert_eq!(known.map(Period::from), [Period::Steady, Period::Step(2), Period::Fault(When::After, 12)]);
        let others = ["", "Steady", "during fault 0", "during fault 01", "during fault +1", "near fault 1"];
        assert_eq!(others.map(Period::from), others.map(|text| Period::Other(text.to_owned())));
        assert!(known.into_iter().chain(others).all(|text| Period::from(text).to_string() == text));
    }
}
