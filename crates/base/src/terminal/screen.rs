//! What a text is laid out for: how wide it may be, and whether it is coloured. What is too long for a line continues below its beginning.

use std::os::fd::AsFd;

use anstream::stream::RawStream;
use anstream::{AutoStream, ColorChoice};
use anstyle::{AnsiColor, Style};
use itertools::Itertools;
use textwrap::core::display_width;
use textwrap::{Options, WordSeparator, WordSplitter, WrapAlgorithm};

/// The width of text that is not printed on a terminal.
pub const COLUMNS: usize = 100;

pub const GOOD: Style = AnsiColor::Green.on_default().bold();
pub const BAD: Style = AnsiColor::Red.on_default().bold();
/// An outcome that shows nothing, or something to look at.
pub const WARNING: Style = AnsiColor::Yellow.on_default().bold();
pub const TITLE: Style = Style::new().bold();

/// Holds words together; shown as a blank.
const NO_BREAK: &str = "\u{a0}";

/// Holds a number and its unit together; shown as a blank.
const FIGURE_SPACE: char = '\u{2007}';

const UNITS: [&str; 8] = ["µs", "ms", "s", "min", "h", "KiB", "MiB", "GiB"];

/// The screen that a text is laid out for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Screen {
    /// The width of the terminal; none where there is none.
    columns: Option<usize>,
    is_terminal: bool,
    is_coloured: bool,
}

impl Screen {
    /// The screen behind standard output.
    pub fn of_stdout() -> Self {
        Self::of(&std::io::stdout())
    }

    /// The screen behind standard error.
    pub fn of_stderr() -> Self {
        Self::of(&std::io::stderr())
    }

    /// A terminal of a known width, without colours.
    pub const fn plain(columns: usize) -> Self {
        Self { columns: Some(columns), is_terminal: true, is_coloured: false }
    }

    /// No screen, as behind a pipe: text has [`COLUMNS`], tables are as wide as their content, nothing is coloured.
    pub const fn none() -> Self {
        Self { columns: None, is_terminal: false, is_coloured: false }
    }

    fn of(stream: &(impl RawStream + AsFd)) -> Self {
        let of_terminal = || terminal_size::terminal_size_of(stream).map(|(width, _)| usize::from(width.0));
        let is_terminal = stream.is_terminal();
        let columns = if is_terminal { of_terminal() } else { None };
        // As for the help texts: without a terminal the variable names a width.
        let columns = columns.or_else(|| std::env::var("COLUMNS").ok()?.parse().ok()).filter(|columns| *columns > 0);
        Self { columns, is_terminal, is_coloured: is_coloured(stream) }
    }

    /// The width of text.
    pub fn columns(self) -> usize {
        self.columns.unwrap_or(COLUMNS)
    }

    /// The width of tables. Without a terminal they are as wide as their content: a program reads them line by line.
    pub fn table_columns(self) -> Option<usize> {
        self.columns
    }

    /// Whether people read along. Lines that programs look for are wrapped on a terminal only.
    pub fn is_terminal(self) -> bool {
        self.is_terminal
    }

    /// The text in a style, where there are colours.
    pub fn paint(self, style: Style, text: &str) -> String {
        if self.is_coloured { format!("{style}{text}{style:#}") } else { text.to_owned() }
    }

    /// `text` behind `lead`, wrapped between words, with a line break at the end. A word that is longer than a line stays whole.
    pub fn wrapped(self, lead: &str, text: &str) -> String {
        format!("{}\n", self.filled(lead, text).trim_end())
    }

    fn filled(self, lead: &str, text: &str) -> String {
        let indent = " ".repeat(display_width(lead));
        let options = between_words(self.columns()).initial_indent(lead).subsequent_indent(&indent);
        // Of an empty text it would leave nothing, not even the lead.
        if text.is_empty() { lead.to_owned() } else { textwrap::fill(&with_units_attached(text), options).replace(FIGURE_SPACE, " ") }
    }

    /// Parts behind `lead`, with `separator` between them, such as " · ", wrapped between parts only. A line that continues ends with
    /// the separator.
    pub fn wrapped_parts(self, lead: &str, parts: &[impl AsRef<str>], separator: &str) -> String {
        let separator = format!("{} ", separator.trim_end().replace(' ', NO_BREAK));
        let parts: Vec<String> = parts.iter().map(|part| part.as_ref().replace(' ', NO_BREAK)).collect();
        let filled = self.wrapped(lead, &parts.join(&separator));
        filled.replace(NO_BREAK, " ")
    }

    /// A message of one or more lines. On a terminal, a line that is too long continues below its first word; elsewhere, where
    /// programs may search it, each line stays whole.
    pub fn message(self, text: &str) -> String {
        // A secret could no longer be found once it is wrapped.
        let text = ticketcd_history::secrets::mask(text);
        if !self.is_terminal() {
            return text.into_owned();
        }
        let wrapped = |line: &str| {
            let (lead, text) = line.split_at(lead_length(line));
            self.filled(lead, text)
        };
        let end = if text.ends_with('\n') { "\n" } else { "" };
        text.lines().map(wrapped).join("\n") + end
    }
}

/// Whether a stream is coloured: when it is a terminal, and `NO_COLOR` does not forbid it. `CLICOLOR_FORCE` colours everything.
pub fn is_coloured(stream: &impl RawStream) -> bool {
    AutoStream::choice(stream) != ColorChoice::Never
}

/// The length of what stands before the text of a line: blanks, and the signs of a message with a source. Colours may be between them.
fn lead_length(line: &str) -> usize {
    let mut rest = line;
    loop {
        rest = rest.trim_start_matches([' ', '|', '=']);
        match rest.strip_prefix("\u{1b}[").and_then(|sequence| sequence.split_once('m')) {
            Some((_, after)) => rest = after,
            None => return line.len() - rest.len(),
        }
    }
}

/// The text with no place for a line break between a number and its unit.
fn with_units_attached(text: &str) -> String {
    let mut attached = String::with_capacity(text.len());
    for (position, word) in text.split(' ').enumerate() {
        let is_unit = UNITS.contains(&word.trim_end_matches(|sign: char| sign.is_ascii_punctuation()));
        if is_unit && attached.ends_with(|sign: char| sign.is_ascii_digit()) {
            attached.push(FIGURE_SPACE);
        } else if position > 0 {
            attached.push(' ');
        }
        attached.push_str(word);
    }
    attached
}

/// Words stay whole, and end only at blanks: paths and options are not split.
fn between_words<'options>(columns: usize) -> Options<'options> {
    Options::new(columns)
        .break_words(false)
        .word_separator(WordSeparator::AsciiSpace)
        .word_splitter(WordSplitter::NoHyphenation)
        .wrap_algorithm(WrapAlgorithm::FirstFit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_screen_with_colours_is_painted() {
        assert_eq!(Screen::plain(80).paint(BAD, "VIOLATION"), "VIOLATION");
        let coloured = Screen { is_coloured: true, ..Screen::plain(80) };
        assert_eq!(coloured.paint(TITLE, "Checks"), "\u{1b}[1mChecks\u{1b}[0m");
    }

    #[test]
    fn text_has_a_fixed_width_and_tables_have_none_without_a_terminal() {
        assert_eq!((Screen::none().columns(), Screen::none().table_columns()), (COLUMNS, None));
        assert_eq!((Screen::plain(80).columns(), Screen::plain(80).table_columns()), (80, Some(80)));
    }

    #[test]
    fn a_line_of_nothing_but_signs_is_kept() {
        assert_eq!(Screen::plain(20).message("error: x\n   |\n="), "error: x\n   |\n=");
    }

    #[test]
    fn text_that_is_too_long_continues_below_its_beginning() {
        let word = "x".repeat(30);
        let text = Screen::none().wrapped("  lead ", &[word.as_str(); 4].join(" "));
        assert_eq!(text, format!("  lead {word} {word} {word}\n       {word}\n"));
        assert!(text.lines().all(|line| line.chars().count() <= COLUMNS));
        assert_eq!(Screen::plain(40).wrapped("  lead ", "ab cd"), "  lead ab cd\n");
    }

    #[test]
    fn parts_stay_whole_and_the_separator_stands_at_the_end_of_a_line() {
        let part = "12 345 orders placed and more";
        let text = Screen::none().wrapped_parts("    ", &[part; 4], " · ");
        assert_eq!(text, format!("    {part} · {part} · {part} ·\n    {part}\n"));
    }

    #[test]
    fn a_number_stays_with_its_unit() {
        assert_eq!(Screen::plain(13).wrapped("", "it took 1,200 ms, or 2 seconds"), "it took\n1,200 ms, or\n2 seconds\n");
    }

    #[test]
    fn a_word_longer_than_a_line_stays_whole() {
        let word = "y".repeat(120);
        assert_eq!(Screen::none().wrapped("  ", &format!("a {word}")), format!("  a\n  {word}\n"));
        assert_eq!(Screen::none().wrapped("  lead  ", ""), "  lead\n");
    }

    #[test]
    fn a_message_is_wrapped_on_a_terminal_only() {
        let text = "ticketcd: there is no scenario\n = help: did you mean this one";
        assert_eq!(Screen::none().message(text), text);
        let wrapped = "ticketcd: there is no\nscenario\n = help: did you mean\n   this one";
        assert_eq!(Screen::plain(22).message(text), wrapped);
        let coloured = "\u{1b}[1m = \u{1b}[0mhelp me";
        assert_eq!(Screen::plain(8).message(coloured), "\u{1b}[1m = \u{1b}[0mhelp\n   me");
    }

    #[test]
    fn colours_and_wide_letters_are_measured_as_they_are_shown() {
        let lead = format!("{BAD}no{BAD:#} ");
        let text = Screen::plain(10).wrapped(&lead, "abc abc abc");
        assert_eq!(text, format!("{lead}abc abc\n   abc\n"));
        assert_eq!(Screen::plain(8).wrapped("", "東京 大阪"), "東京\n大阪\n");
    }
}
