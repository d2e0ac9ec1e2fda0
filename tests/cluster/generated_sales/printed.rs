//! Reads the figures of a summary, as its reader would.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// The text behind each label of a summary.
pub struct Printed(BTreeMap<String, String>);

impl Printed {
    /// Labels are indented by two columns, and what continues a line is indented further.
    pub fn on_terminal(text: &str) -> Self {
        let mut lines: Vec<(String, String)> = Vec::new();
        for line in text.lines() {
            match (line.strip_prefix("  "), lines.last_mut()) {
                (Some(rest), Some((_, text))) if rest.starts_with("    ") => *text = format!("{text} {}", rest.trim()),
                (Some(rest), _) => lines.extend(rest.split_once("  ").map(|(label, text)| (label.to_owned(), text.trim().to_owned()))),
                (None, _) => {}
            }
        }
        Self::of(lines)
    }

    /// The label is the first cell of a row.
    pub fn in_markdown(text: &str) -> Self {
        let text = text.replace('\\', "");
        let rows = text.lines().filter_map(|line| line.strip_prefix("| ")?.split_once(" |"));
        Self::of(rows.map(|(label, cells)| (label.to_owned(), cells.replace('|', " ").trim().to_owned())).collect())
    }

    /// The first line with a label counts.
    fn of(lines: Vec<(String, String)>) -> Self {
        Self(lines.into_iter().rev().collect())
    }

    /// Empty if there is no such line.
    pub fn line(&self, label: &str) -> &str {
        self.0.get(label).map_or("", String::as_str)
    }
}

/// A number as it is printed, such as `1,204.5`.
#[derive(Clone, Copy, Debug)]
pub struct Number {
    pub value: f64,
    /// By how much rounding may have changed it.
    pub rounding: f64,
}

impl Number {
    /// The number with which a word begins, after a mark such as `~` or a parenthesis.
    fn parse(word: &str) -> Option<Self> {
        let word = word.trim_start_matches(['~', '≥', '(']);
        let digits: String = word.chars().take_while(|letter| letter.is_ascii_digit() || ".,".contains(*letter)).collect();
        let digits = digits.replace(',', "");
        let digits = digits.trim_end_matches('.');
        let decimals = digits.split_once('.').map_or(0, |(_, decimals)| decimals.len());
        Some(Self { value: digits.parse().ok()?, rounding: 0.5 / 10_f64.powi(decimals as i32) })
    }

    /// The values that are printed like this.
    pub fn range(self) -> RangeInclusive<f64> {
        self.value - self.rounding..=self.value + self.rounding
    }

    pub fn count(self) -> usize {
        self.value as usize
    }
}

pub fn numbers(text: &str) -> Vec<Number> {
    text.split_whitespace().filter_map(Number::parse).collect()
}

/// The first time that follows these words, in seconds.
pub fn seconds_after(text: &str, words: &str) -> Option<Number> {
    let (_, rest) = text.split_once(words)?;
    let is_rounded_down = rest.trim_start().starts_with("at least");
    let mut rest = rest.split_whitespace();
    let number = rest.find_map(Number::parse)?;
    let number = if is_rounded_down { Number { value: number.value + number.rounding, ..number } } else { number };
    let scale = if rest.next()?.starts_with("ms") { 0.001 } else { 1.0 };
    Some(Number { value: number.value * scale, rounding: number.rounding * scale })
}

/// The count that has exactly this name in a list such as `9 = 4 sold + 5 sold out`, or 0.
pub fn count_of(text: &str, name: &str) -> usize {
    let text = text.replace(", ", "+").replace(" and ", "+");
    let parts = text.split(['=', '+', '(', ')', '·', ':']).filter_map(|part| part.trim().split_once(' '));
    parts.filter(|(_, words)| *words == name).filter_map(|(number, _)| Number::parse(number)).map(Number::count).sum()
}
