//! Parses a scenario's text, and reports each mistake with its position in that text.

use std::ops::Range;

use serde_spanned::Spanned;
use ticketcd_base::settings::problem::Problem;
use toml::de::{DeTable, DeValue};

use super::deserializer::deserialize;
use super::{Scenario, ScenarioError, Source, describe_problem};

const SCHEDULE_FAULT: &str = "give it a time such as at = \"3s\", or a share of the sale such as when.event.sold = \"50%\"";
const QUOTE_TEXT: &str = "put text, times and percentages in quotation marks, such as \"10s\"";

impl Source {
    /// Parses the text into a scenario. This checks the syntax and the types, but not the values.
    pub(super) fn scenario(&self) -> Result<Scenario, ScenarioError> {
        let document = DeTable::parse(&self.text).map_err(|error| {
            let message = format!("invalid TOML: {}", error.message());
            let span = error.span().unwrap_or_default();
            if let Some((character, help)) = find_mistyped_character(&self.text, &span) {
                return self.point(message, Some(help.to_owned()), &character);
            }
            let help = if error.message().contains("must be quoted") { Some(QUOTE_TEXT.to_owned()) } else { None };
            self.point(message, help, &span)
        })?;
        let scenario = deserialize(document.get_ref())
            .map_err(|mistake| self.point(mistake.message(), mistake.help(), &mistake.span_in(&self.text)))?;
        // The types cannot say that one of two keys is required.
        let fault_tables = document.get_ref().get("fault").and_then(|faults| faults.get_ref().as_array());
        let mut faults = fault_tables.into_iter().flatten();
        match faults.find(|fault| ["at", "when"].iter().all(|key| fault.get_ref().get(*key).is_none())) {
            Some(fault) => Err(self.point("this fault is missing the key `at`".to_owned(), Some(SCHEDULE_FAULT.to_owned()), &fault.span())),
            None => Ok(scenario),
        }
    }

    /// Turns a problem with a scenario's values into an error that points to the value in the text.
    pub(super) fn locate(&self, problem: Problem) -> ScenarioError {
        let span = span_of(&self.text, problem.path.split('.'), None);
        self.point(describe_problem(&problem), problem.help, &span)
    }

    fn point(&self, message: String, help: Option<String>, span: &Range<usize>) -> ScenarioError {
        ScenarioError::new(message).help(help).at(&self.name_or_path, &self.text, span)
    }
}

/// The position of the value at `path`, or of that value's key `key`. If the text leaves the value out, this is the position of the nearest
/// enclosing value, or the beginning of the document. List entries are numbered from 0.
pub(super) fn span_of<'path>(text: &str, path: impl Iterator<Item = &'path str>, key: Option<&str>) -> Range<usize> {
    let (document, _) = DeTable::parse_recoverable(text);
    let document = Spanned::new(0..0, DeValue::Table(document.into_inner()));
    let mut here = &document;
    for step in path {
        let mut next = here.get_ref().get(step).or_else(|| here.get_ref().get(step.parse::<usize>().ok()?));
        // `clients` is an alias of `buyers`.
        if next.is_none() && step == "buyers" {
            next = here.get_ref().get("clients");
        }
        let Some(next) = next else { return here.span() };
        here = next;
    }
    let entry = key.and_then(|key| here.get_ref().as_table()?.get_key_value(key));
    entry.map_or(here.span(), |(key, _)| key.span())
}

/// Searches the line with a syntax error for a curly quotation mark, a comma in a number or an unusual space, which editors and keyboards
/// often produce. Returns the character's position, and advice on how to correct it.
fn find_mistyped_character(text: &str, span: &Range<usize>) -> Option<(Range<usize>, &'static str)> {
    let from = text.get(..span.start)?.rfind('\n').map_or(0, |newline| newline + 1);
    let line = text.get(from..)?.lines().next()?;
    line.char_indices().find_map(|(at, letter)| {
        let is_digit = |letter: Option<char>| letter.is_some_and(|letter| letter.is_ascii_digit());
        let help = match letter {
            '“' | '”' | '„' | '‟' | '‘' | '’' | '‚' | '«' | '»' | '″' => "write plain quotation marks: \"",
            ',' if from + at == span.start && is_digit(line[..at].chars().last()) && is_digit(line[at + 1..].chars().next()) => {
                "numbers cannot contain commas: write 1.5 for one and a half, and 1000 for a thousand"
            }
            letter if letter != ' ' && letter.is_whitespace() && !letter.is_ascii() => {
                "this character looks like a space but is not a plain space; replace it or delete it"
            }
            _ => return None,
        };
        Some((from + at..from + at + letter.len_utf8(), help))
    })
}

#[cfg(test)]
mod tests {
    use super::span_of;

    const TEXT: &str = "name = \"x\"\n[load]\nbuyers = 5\narrivals.spike = { base = 1, peak = 2 }\n[[fault]]\nat = \"1s\"\n[[fault]]\nat = \"2s\"\ninject.kill = { target = \"m9\" }\n";

    fn text_at(path: &str) -> &'static str {
        &TEXT[span_of(TEXT, path.split('.'), None)]
    }

    #[test]
    fn a_path_leads_to_its_value() {
        assert_eq!(text_at("name"), "\"x\"");
        assert_eq!(text_at("load.buyers"), "5");
        assert_eq!(text_at("load.arrivals.spike.peak"), "2");
        assert_eq!(text_at("fault.1.at"), "\"2s\"");
        assert_eq!(text_at("fault.1.inject.kill.target"), "\"m9\"");
        assert_eq!(&TEXT[span_of(TEXT, ["load"].into_iter(), Some("buyers"))], "buyers");
    }

    #[test]
    fn what_is_not_written_leads_to_what_is_around_it() {
        assert_eq!(text_at("load.duration"), "[load]");
        assert_eq!(text_at("fault.0.inject.kill"), "[[fault]]");
        assert_eq!(span_of(TEXT, "cluster.members".split('.'), None), 0..0);
    }
}
