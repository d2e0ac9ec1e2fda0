//! The error of a scenario, reported once and with its place.

use std::ops::Range;

use annotate_snippets::{AnnotationKind, Group, Level, Origin, Renderer, Snippet};
use ticketcd_base::printable;
use ticketcd_base::settings::problem::Problem;

/// A longer line is not shown: its place is named.
const SHOWN_LINE_BYTES_MAX: usize = 400;

/// A scenario, or an override of one, that cannot be used. Displayed without colour.
#[derive(Debug, thiserror::Error)]
#[error("{}", self.render(false))]
pub struct ScenarioError {
    message: String,
    help: Option<String>,
    place: Option<Box<Place>>,
}

#[derive(Debug)]
struct Place {
    origin: String,
    /// From 1.
    line: usize,
    /// In characters, from 1.
    column: usize,
    /// The line's text, and the part of it that is wrong.
    excerpt: Option<(String, Range<usize>)>,
}

impl ScenarioError {
    pub(super) fn new(message: impl Into<String>) -> Self {
        Self { message: printable(&message.into()), help: None, place: None }
    }

    pub(super) fn help(mut self, help: Option<String>) -> Self {
        self.help = help.map(|help| printable(&help));
        self
    }

    /// Points at a place of `text`. Of a span over several lines the first is shown.
    pub(super) fn at(mut self, origin: &str, text: &str, span: &Range<usize>) -> Self {
        let start = text.floor_char_boundary(span.start);
        let line_start = text[..start].rfind('\n').map_or(0, |newline| newline + 1);
        let line_end = text[start..].find('\n').map_or(text.len(), |newline| start + newline);
        let line = text[line_start..line_end].trim_end_matches('\r');
        let from = (start - line_start).min(line.len());
        let to = line.floor_char_boundary(span.end.saturating_sub(line_start)).max(from);
        // An excerpt is shown as it is.
        let is_hidden = line.chars().any(|letter| letter != '\t' && printable::is_hidden(letter));
        self.place = Some(Box::new(Place {
            origin: printable(origin),
            line: text[..start].matches('\n').count() + 1,
            column: line[..from].chars().count() + 1,
            excerpt: (line.len() <= SHOWN_LINE_BYTES_MAX && !is_hidden).then(|| (line.to_owned(), from..to)),
        }));
        self
    }

    /// The whole error, for people; with colour for a terminal. It does not end in a newline.
    pub fn render(&self, styled: bool) -> String {
        let renderer = if styled { Renderer::styled() } else { Renderer::plain() };
        let mut group = Group::with_title(Level::ERROR.no_name().primary_title(&self.message));
        if let Some(Place { origin, line, column, excerpt }) = self.place.as_deref() {
            group = match excerpt {
                Some((text, span)) => {
                    let snippet = Snippet::source(text).line_start(*line).path(origin);
                    group.element(snippet.annotation(AnnotationKind::Primary.span(span.clone())))
                }
                None => group.element(Origin::path(origin).line(*line).char_column(*column)),
            };
        }
        let help = self.help.iter().map(|help| Level::HELP.message(help));
        renderer.render(&[group.elements(help)]).trim_end().to_owned()
    }
}

/// A problem as a sentence that begins with its key.
pub fn describe_problem(problem: &Problem) -> String {
    format!("{}: {}", describe_key(&problem.path), problem.message)
}

/// The key at a dotted path, for people. Paths count list entries from 0, but summaries count faults from 1, and so does this.
pub(super) fn describe_key(path: &str) -> String {
    let mut steps = path.splitn(3, '.');
    match (steps.next(), steps.next().and_then(|index| index.parse::<u32>().ok()), steps.next()) {
        (Some(list @ ("fault" | "objective")), Some(index), key) => {
            format!("{}{list} {}", key.map(|key| format!("`{key}` of ")).unwrap_or_default(), u64::from(index) + 1)
        }
        _ => format!("`{path}`"),
    }
}

/// A hostile file must not write to the terminal through its own error message.
fn printable(text: &str) -> String {
    printable::text(&text.replace(['\n', '\t'], " ")).into_owned()
}
