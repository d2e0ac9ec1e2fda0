//! Tables for people. Where a table does not fit with its words whole, each row is a block of lines, one for each cell.

use comfy_table::presets::NOTHING;
use comfy_table::{CellAlignment, ColumnConstraint, ContentArrangement, Width};
use itertools::Itertools;
use textwrap::core::display_width;

use super::Screen;
use crate::printable;

/// Columns of text, as wide as their content or wrapped between words to fit the screen.
#[derive(Clone, Debug)]
pub struct Table {
    columns: Vec<Column>,
    rows: Vec<Vec<String>>,
    indent: usize,
}

#[derive(Clone, Debug)]
struct Column {
    heading: String,
    is_number: bool,
}

/// Space between two columns; one blank where the screen is too narrow for it.
const GAP: usize = 2;

impl Table {
    /// A table with these headings; those that begin with `#` are of numbers, which are aligned at the right.
    pub fn new(headings: &[&str]) -> Self {
        let column = |heading: &&str| match heading.strip_prefix('#') {
            Some(heading) => Column { heading: printable::cell(heading), is_number: true },
            None => Column { heading: printable::cell(heading), is_number: false },
        };
        Self { columns: headings.iter().map(column).collect(), rows: Vec::new(), indent: 0 }
    }

    /// The same, indented by this many spaces.
    #[must_use]
    pub fn indented(mut self, indent: usize) -> Self {
        self.indent = indent;
        self
    }

    pub fn row(&mut self, cells: impl IntoIterator<Item = String>) {
        self.rows.push(cells.into_iter().map(|cell| printable::cell(&cell)).collect());
    }

    /// The table, with a line break at the end; nothing without rows.
    pub fn render(&self, screen: Screen) -> String {
        if self.rows.is_empty() {
            return String::new();
        }
        let space = screen.table_columns().map(|columns| columns.saturating_sub(self.indent));
        let has_headings = self.columns.iter().all(|column| !column.heading.is_empty());
        if has_headings && space.is_some_and(|space| self.width_of_words(1) > space) {
            return self.blocks(screen);
        }
        let gap = if space.is_none_or(|space| self.width_of_words(GAP) <= space) { GAP } else { 1 };
        let headings = match space {
            Some(space) if self.width() > space => self.narrow_headings(),
            _ => self.columns.iter().map(|column| column.heading.clone()).collect(),
        };
        let widths = self.column_widths(&headings, gap, space.unwrap_or(usize::MAX));
        let mut table = comfy_table::Table::new();
        table.load_style(NOTHING).set_content_arrangement(ContentArrangement::Disabled);
        if self.columns.iter().any(|column| !column.heading.is_empty()) {
            table.set_header(headings);
        }
        table.add_rows(&self.rows);
        for (position, (column, laid_out)) in self.columns.iter().zip(table.column_iter_mut()).enumerate() {
            // The last column needs no space behind it.
            let gap = if position + 1 < self.columns.len() { gap } else { 0 };
            laid_out.set_padding((0, u16::try_from(gap).unwrap_or(0)));
            if column.is_number {
                laid_out.set_cell_alignment(CellAlignment::Right);
            }
            let width = u16::try_from(widths[position].max(1) + gap).unwrap_or(u16::MAX);
            laid_out.set_constraint(ColumnConstraint::Absolute(Width::Fixed(width)));
        }
        let indent = " ".repeat(self.indent);
        table.trim_fmt().lines().map(|line| if line.is_empty() { "\n".to_owned() } else { format!("{indent}{line}\n") }).collect()
    }

    /// The width of each column. The widest text gives way first, and figures last. Words stay whole, even if the table does not fit then.
    fn column_widths(&self, headings: &[String], gap: usize, space: usize) -> Vec<usize> {
        let widest = |(position, heading): (usize, &String)| heading.lines().chain(self.cells(position).skip(1)).map(display_width).max();
        let mut widths: Vec<usize> = headings.iter().enumerate().map(|column| widest(column).unwrap_or(0)).collect();
        let narrowest: Vec<usize> = (0..widths.len()).map(|position| self.word(position)).collect();
        let total = widths.iter().sum::<usize>() + gap * widths.len().saturating_sub(1);
        for _ in space..total {
            let flexible = (0..widths.len()).filter(|position| widths[*position] > narrowest[*position]);
            let Some(position) = flexible.max_by_key(|position| (!self.columns[*position].is_number, widths[*position])) else { break };
            widths[position] -= 1;
        }
        widths
    }

    /// The headings, on two lines where that makes their column narrower. They all end on the line above the first row.
    fn narrow_headings(&self) -> Vec<String> {
        let split = |(position, column): (usize, &Column)| {
            let heading = column.heading.as_str();
            let widest_cell = self.cells(position).skip(1).map(display_width).max().unwrap_or(0);
            let halves = heading.match_indices(' ').map(|(blank, _)| (&heading[..blank], &heading[blank + 1..]));
            match halves.min_by_key(|(upper, lower)| display_width(upper).max(display_width(lower))) {
                Some((upper, lower)) if display_width(heading) > widest_cell => format!("{upper}\n{lower}"),
                _ => heading.to_owned(),
            }
        };
        let headings: Vec<String> = self.columns.iter().enumerate().map(split).collect();
        let has_two_lines = headings.iter().any(|heading| heading.contains('\n'));
        let lowered = |heading: String| if has_two_lines && !heading.contains('\n') { format!("\n{heading}") } else { heading };
        headings.into_iter().map(lowered).collect()
    }

    /// A block of lines for each row, with the headings as labels.
    fn blocks(&self, screen: Screen) -> String {
        let label = self.columns.iter().map(|column| display_width(&column.heading)).max().unwrap_or(0);
        let block = |row: &Vec<String>| {
            let cells = self.columns.iter().zip(row).filter(|(_, cell)| !cell.is_empty());
            let line = |(column, cell): (&Column, &String)| {
                let lead = format!("{}{:<label$}{}", " ".repeat(self.indent), column.heading, " ".repeat(GAP));
                screen.wrapped(&lead, cell)
            };
            cells.map(line).collect::<String>()
        };
        self.rows.iter().map(block).join("\n")
    }

    /// The cells of a column, its heading included.
    fn cells(&self, position: usize) -> impl Iterator<Item = &str> {
        let heading = self.columns.get(position).map(|column| column.heading.as_str());
        heading.into_iter().chain(self.rows.iter().filter_map(move |row| row.get(position)).map(String::as_str))
    }

    /// The width of the longest word of a column.
    fn word(&self, position: usize) -> usize {
        self.cells(position).flat_map(|cell| cell.split(' ')).map(display_width).max().unwrap_or(0)
    }

    /// The width of the table if every cell is wrapped after each word.
    fn width_of_words(&self, gap: usize) -> usize {
        (0..self.columns.len()).map(|position| self.word(position)).sum::<usize>() + gap * self.columns.len().saturating_sub(1)
    }

    /// The width of the table if no cell is wrapped.
    fn width(&self) -> usize {
        let width = |position| self.cells(position).map(display_width).max().unwrap_or(0);
        (0..self.columns.len()).map(width).sum::<usize>() + GAP * self.columns.len().saturating_sub(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table() -> Table {
        let mut table = Table::new(&["TYPE", "#SOLD", "NOTE"]);
        table.row(["théâtre", "7", ""].map(str::to_owned));
        table.row(["pop", "12345", "x"].map(str::to_owned));
        table
    }

    #[test]
    fn columns_are_as_wide_as_their_widest_cell() {
        let lines = "TYPE      SOLD  NOTE\nthéâtre      7\npop      12345  x\n";
        assert_eq!(table().render(Screen::none()), lines);
        assert_eq!(table().render(Screen::plain(80)), lines, "nothing is stretched");
        assert_eq!(table().indented(2).render(Screen::none()), lines.lines().map(|line| format!("  {line}\n")).collect::<String>());
        assert_eq!(Table::new(&["TYPE"]).render(Screen::none()), "");
    }

    #[test]
    fn wide_letters_take_two_columns() {
        let mut table = Table::new(&["CITY", "#LEFT"]);
        table.row(["東京都", "1"].map(str::to_owned));
        assert_eq!(table.render(Screen::none()), "CITY    LEFT\n東京都     1\n");
    }

    #[test]
    fn headings_are_split_before_any_cell_is_wrapped() {
        let mut table = Table::new(&["Fault", "#requests in flight", "#write outage"]);
        table.row(["kill leader m1", "2,969", "1.6 s"].map(str::to_owned));
        let lines = ["                 requests   write", "Fault           in flight  outage", "kill leader m1      2,969   1.6 s"];
        assert_eq!(table.render(Screen::plain(33)).lines().collect::<Vec<_>>(), lines);
    }

    #[test]
    fn cells_are_wrapped_between_words_to_fit_the_screen() {
        let mut table = Table::new(&["EVENT", "NAME", "#LEFT"]);
        table.row(["49507dbe-59d9-4bd5", "a long evening of short plays", "7"].map(str::to_owned));
        let text = table.render(Screen::plain(40));
        assert!(text.lines().all(|line| line.chars().count() <= 40), "{text}");
        assert!(text.contains("49507dbe-59d9-4bd5 "), "a word stays whole: {text}");
        let words: Vec<&str> = text.split_whitespace().collect();
        assert!(["evening", "short", "plays"].iter().all(|word| words.contains(word)), "{text}");
        // A table of whole words does not fit.
        let narrow = table.render(Screen::plain(30));
        assert_eq!(narrow, "EVENT  49507dbe-59d9-4bd5\nNAME   a long evening of short\n       plays\nLEFT   7\n");
    }
}
