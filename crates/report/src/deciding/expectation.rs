//! The verdict a run is expected to end with.

use std::fmt;
use std::str::FromStr;

use ticketcd_base::settings::{did_you_mean, nearest};
use ticketcd_judge::checks::check_names;

/// A verdict that `expect` and `--expect` can name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Expectation {
    Pass,
    /// A violation, found by the check with this name or by any.
    Violation(Option<String>),
    Unknown,
    /// Correct, but an objective was missed.
    ObjectiveMissed,
    Invalid,
    /// The program of `exec` failed.
    ProgramFailed,
}

impl Expectation {
    const WORDS: [(&str, Self); 6] = [
        ("pass", Self::Pass),
        ("violation", Self::Violation(None)),
        ("unknown", Self::Unknown),
        ("objective_missed", Self::ObjectiveMissed),
        ("invalid", Self::Invalid),
        ("program_failed", Self::ProgramFailed),
    ];

    /// What may be written.
    const FORMS: &str =
        "pass, violation, violation:CHECK (such as violation:oversell), unknown, objective_missed, invalid or program_failed";
}

/// Why a text is not an [`Expectation`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ExpectationError {
    #[error("{text:?} is not a verdict: use one of {}{}", Expectation::FORMS, did_you_mean(*nearest))]
    UnknownVerdict { text: String, nearest: Option<&'static str> },
    #[error("there is no check {text:?}; did you mean `violation:{nearest}`?")]
    MisspeltCheck { text: String, nearest: &'static str },
    #[error("there is no check {text:?}; the checks are {}", check_names().join(", "))]
    UnknownCheck { text: String },
}

impl FromStr for Expectation {
    type Err = ExpectationError;

    fn from_str(text: &str) -> Result<Self, ExpectationError> {
        if let Some((_, verdict)) = Self::WORDS.into_iter().find(|(word, _)| *word == text) {
            return Ok(verdict);
        }
        if let Some(check) = text.strip_prefix("violation:") {
            return Ok(Self::Violation(Some(named_check(check)?)));
        }
        let word = text.split(':').next().unwrap_or(text);
        let nearest = nearest(word, Self::WORDS.map(|(word, _)| word)).filter(|near| *near != word);
        Err(ExpectationError::UnknownVerdict { text: text.to_owned(), nearest })
    }
}

/// The name of a check. A misspelt one would never be met, which only the end of a run would show.
fn named_check(text: &str) -> Result<String, ExpectationError> {
    let names = check_names();
    // As they are written in tables and on command lines.
    let name = text.replace([' ', '-'], "_");
    if names.contains(&name.as_str()) {
        return Ok(name);
    }
    match nearest(&name, names.iter().copied()) {
        Some(nearest) => Err(ExpectationError::MisspeltCheck { text: text.to_owned(), nearest }),
        None => Err(ExpectationError::UnknownCheck { text: text.to_owned() }),
    }
}

impl fmt::Display for Expectation {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Violation(Some(check)) => write!(formatter, "violation:{check}"),
            verdict => formatter.write_str(Self::WORDS.iter().find(|(_, of)| of == verdict).map_or("", |(word, _)| *word)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Expectation;

    #[test]
    fn what_is_written_is_what_is_read() {
        for text in ["pass", "violation", "violation:oversell", "violation:real_time", "unknown", "objective_missed", "invalid"] {
            assert_eq!(text.parse::<Expectation>().unwrap().to_string(), text);
        }
    }

    #[test]
    fn anything_else_is_refused_with_a_hint() {
        for text in ["", "green", "violation:", "violation:Over Sell", "pass:oversell", "PASS "] {
            assert!(text.parse::<Expectation>().is_err(), "{text}");
        }
        for text in ["violation:real time", "violation:real-time"] {
            assert_eq!(text.parse::<Expectation>().unwrap().to_string(), "violation:real_time");
        }
        let error = "violation:reel-time".parse::<Expectation>().unwrap_err().to_string();
        assert!(error.contains("did you mean `violation:real_time`?"), "{error}");
        let error = "violation:nonsense".parse::<Expectation>().unwrap_err().to_string();
        assert!(error.contains("the checks are divergence, "), "{error}");
        let error = "violations:oversell".parse::<Expectation>().unwrap_err().to_string();
        assert!(error.contains("did you mean `violation`?"), "{error}");
    }
}
