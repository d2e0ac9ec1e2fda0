//! Tables and outcomes, as every output shows them: a terminal, Markdown, and a page.

use askama::Template;
use ticketcd_base::terminal::{self, Screen};

/// What an outcome means to its reader: its colour on a terminal and on a page, and its sign on a page and in Markdown.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Tone {
    pub(super) style: anstyle::Style,
    pub(super) class: &'static str,
    sign: &'static str,
    emoji: &'static str,
}

pub(super) const GOOD: Tone = Tone { style: terminal::GOOD, class: "pass", sign: "✓", emoji: "✅" };
pub(super) const DOUBTFUL: Tone = Tone { style: terminal::WARNING, class: "unknown", sign: "?", emoji: "❔" };
pub(super) const WAIVED: Tone = Tone { style: terminal::WARNING, class: "unknown", sign: "✗", emoji: "⚠️" };
pub(super) const BAD: Tone = Tone { style: terminal::BAD, class: "violation", sign: "✗", emoji: "❌" };

/// The outcome of a check or an objective in a word, with its tone.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Outcome(pub(super) &'static str, pub(super) Tone);

impl Outcome {
    /// For a terminal: as wide as the longest one, and in capitals what fails the run.
    pub(super) fn on(self, screen: Screen) -> String {
        let Self(word, tone) = self;
        let word = if tone == BAD { word.to_uppercase() } else { word.to_owned() };
        screen.paint(tone.style, &format!("{word:<9}"))
    }

    /// For a page: `✓ pass`.
    pub(super) fn signed(self) -> String {
        format!("{} {}", self.1.sign, self.0)
    }

    /// For Markdown: `✅ pass`.
    pub(super) fn markdown(self) -> String {
        format!("{} {}", self.1.emoji, self.0)
    }
}

/// A table. Its template is that of the pages.
#[derive(Template)]
#[template(path = "table.html")]
pub(super) struct Table {
    /// What the style sheet knows it by.
    class: &'static str,
    columns: Vec<Column>,
    rows: Vec<Row>,
}

struct Column {
    heading: String,
    class: &'static str,
}

struct Row {
    class: &'static str,
    /// The page that the first cell leads to; empty where it leads to none.
    link: String,
    /// Each with the class of its column.
    cells: Vec<(&'static str, String)>,
}

impl Table {
    /// A table with these headings: `#` stands before those of numbers, `!` before those of outcomes.
    pub(super) fn new(headings: &[&str]) -> Self {
        let column = |heading: &&str| match heading.strip_prefix('!') {
            Some(heading) => Column { heading: heading.to_owned(), class: "mark" },
            None => Column { heading: (*heading).to_owned(), class: if heading.starts_with('#') { "number" } else { "" } },
        };
        Self { class: "", columns: headings.iter().map(column).collect(), rows: Vec::new() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// The same under a name that the style sheet knows.
    pub(super) fn named(self, class: &'static str) -> Self {
        Self { class, ..self }
    }

    pub(super) fn with<Cells: IntoIterator<Item = String>>(mut self, rows: impl IntoIterator<Item = Cells>) -> Self {
        rows.into_iter().for_each(|cells| self.row("", String::new(), cells));
        self
    }

    /// One more row, of a class that colours its outcome. Its first cell leads to a page where there is a link.
    pub(super) fn row(&mut self, class: &'static str, link: String, cells: impl IntoIterator<Item = String>) {
        let cells = self.columns.iter().map(|column| column.class).zip(cells).collect();
        self.rows.push(Row { class, link, cells });
    }

    /// The same without the columns in which every cell is `blank`.
    pub(super) fn without_columns_of(mut self, blank: &str) -> Self {
        for index in (0..self.columns.len()).rev() {
            if self.rows.iter().all(|row| row.cells.get(index).is_some_and(|(_, cell)| cell == blank)) {
                self.columns.remove(index);
                for row in &mut self.rows {
                    row.cells.remove(index);
                }
            }
        }
        self
    }

    /// The table on a terminal, indented by `indent` columns; nothing without rows.
    pub(super) fn on(&self, screen: Screen, indent: usize) -> String {
        let headings: Vec<&str> = self.columns.iter().map(|column| column.heading.as_str()).collect();
        let mut table = terminal::Table::new(&headings).indented(indent);
        self.rows.iter().for_each(|row| table.row(row.cells.iter().map(|(_, cell)| cell.clone())));
        table.render(screen)
    }

    /// The table in Markdown, with an empty line behind it; nothing without rows.
    pub(super) fn markdown(&self) -> String {
        if self.rows.is_empty() {
            return String::new();
        }
        let line = |cells: Vec<String>| format!("| {} |\n", cells.join(" | "));
        let headings = line(self.columns.iter().map(|column| plain(column.name())).collect());
        let rule = |column: &Column| if column.class == "number" { "---:" } else { "---" }.to_owned();
        let rows = self.rows.iter().map(|row| line(row.cells.iter().map(|(_, cell)| plain(cell)).collect()));
        format!("{headings}{}{}\n", line(self.columns.iter().map(rule).collect()), rows.collect::<String>())
    }
}

impl Column {
    fn name(&self) -> &str {
        self.heading.trim_start_matches('#')
    }

    fn title(&self) -> String {
        as_title(self.name())
    }
}

/// A heading on a page. Names such as `etcd` and `p99` begin in lower case everywhere.
pub(super) fn as_title(text: &str) -> String {
    let is_name = text.starts_with("etcd") || text.contains('_') || text.chars().nth(1).is_some_and(|letter| letter.is_ascii_digit());
    if is_name { text.to_owned() } else { capitalized(text) }
}

/// A text whose first letter is a capital.
pub(super) fn capitalized(text: &str) -> String {
    let mut letters = text.chars();
    letters.next().map_or_else(String::new, |first| format!("{}{}", first.to_uppercase(), letters.as_str()))
}

/// A text without anything that Markdown or HTML would read as markup, on one line.
pub(super) fn plain(text: &str) -> String {
    let mut plain = String::with_capacity(text.len());
    for letter in text.chars() {
        match letter {
            '\\' | '`' | '*' | '_' | '[' | ']' | '|' | '#' | '~' => plain.extend(['\\', letter]),
            '<' => plain.push_str("&lt;"),
            '>' => plain.push_str("&gt;"),
            '&' => plain.push_str("&amp;"),
            letter if letter.is_control() => plain.push(' '),
            letter => plain.push(letter),
        }
    }
    plain
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_has_the_same_cells_everywhere() {
        let mut table = Table::new(&["strategy", "!verdict", "#p99"]);
        table.row(BAD.class, "a/report.html".to_owned(), ["a <b>", "violation", "12 ms"].map(str::to_owned));
        assert_eq!(table.on(Screen::none(), 0), "strategy  verdict      p99\na <b>     violation  12 ms\n");
        assert_eq!(table.markdown(), "| strategy | verdict | p99 |\n| --- | --- | ---: |\n| a &lt;b&gt; | violation | 12 ms |\n\n");
        let page = table.to_string();
        for part in [
            "<th scope=\"col\">Strategy</th>",
            "<th scope=\"col\" class=\"number\">p99</th>",
            "<tr class=\"violation\"><th scope=\"row\"><a href=\"a/report.html\">a &#60;b&#62;</a></th>",
            "<td class=\"mark\">violation</td><td class=\"number\">12 ms</td></tr>",
        ] {
            assert!(page.contains(part), "{part} is not in {page}");
        }
    }

    #[test]
    fn what_a_cluster_wrote_is_text_and_no_markup() {
        assert_eq!(plain("a|b <img> [x](y)\n\u{1b}[31m"), "a\\|b &lt;img&gt; \\[x\\](y)  \\[31m");
    }
}
