//! Finding the table in the text of a catalogue: its separator, its header, and the rows that list tickets.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use csv::{ReaderBuilder, StringRecord};
use itertools::Itertools as _;
use ticketcd_base::settings::catalogue::ColumnNames;
use unicode_normalization::UnicodeNormalization as _;

use super::columns::{Header, Likeness};
use super::numbers::currency;
use super::{CELL_CHARACTERS_MAX, CellProblem, Column, ListingError, RowProblem};

const SEPARATORS: [u8; 4] = *b",;\t|";
/// How far the header is searched for.
const TITLE_BYTES_MAX: usize = 64 << 10;
pub(super) const TITLE_ROWS_MAX: usize = 100;
const SKIPPED_ROWS_SHOWN: usize = 30;
const TOTALS: [&str; 7] = ["total", "totals", "subtotal", "grand total", "sum", "summe", "gesamt"];
const OTHER_TOTALS: [&str; 8] = ["gesamtsumme", "zwischensumme", "insgesamt", "totaux", "somme", "suma", "totales", "soma"];
const DEFAULT_TICKET_TYPE: &str = "Standard";

pub(super) struct Sheet {
    /// `None` in a workbook.
    pub(super) separator: Option<u8>,
    pub(super) header: Header,
    pub(super) header_row: usize,
    /// Each has a value in every required column.
    pub(super) rows: Vec<Row>,
    /// The numbers of the other rows that are not empty.
    skipped: Vec<usize>,
}

pub(super) struct Row {
    pub(super) number: usize,
    cells: BTreeMap<Column, String>,
}

/// A row of the file, before its columns are known.
#[derive(Clone)]
pub(super) struct Record<'text> {
    pub(super) number: usize,
    pub(super) cells: Vec<String>,
    /// Empty in a workbook.
    pub(super) written: &'text str,
    /// The positions of a workbook's error cells, and of its formulas without a result.
    pub(super) broken: Vec<usize>,
    /// The cells of a workbook that are merged with one in an earlier row, by position.
    pub(super) merged: BTreeMap<usize, MergedCell>,
}

/// A workbook stores the value of merged cells only in the first of them.
#[derive(Clone)]
pub(super) struct MergedCell {
    pub(super) first_row: usize,
    pub(super) text: String,
}

impl Sheet {
    pub(super) fn parse(text: &str, names: &ColumnNames) -> Result<Self, ListingError> {
        let top = &text[..text.floor_char_boundary(TITLE_BYTES_MAX)];
        let candidates = SEPARATORS
            .into_iter()
            .flat_map(|separator| records(top, separator).take(TITLE_ROWS_MAX).map(move |row| (Some(separator), row)));
        let Some((Some(separator), header)) = best_header(candidates, names) else { return Err(ListingError::Empty) };
        Self::new(Some(separator), header, records(text, separator), names)
    }

    pub(super) fn new<'text>(
        separator: Option<u8>,
        header: Record<'_>,
        records: impl Iterator<Item = Record<'text>>,
        names: &ColumnNames,
    ) -> Result<Self, ListingError> {
        let likeness = Header::likeness(&header.cells, names);
        let is_header = match header.shape() {
            Shape::Headings => true,
            Shape::TooFewHeadings | Shape::SingleCell => likeness != Likeness::default(),
            Shape::Data => likeness.has_several_columns(),
        };
        if !is_header {
            return Err(ListingError::NoHeader);
        }
        let header_row = header.number;
        let header = Header::new(header.cells, names).map_err(|problem| problem.at(header_row))?;
        let (mut rows, mut kept, mut skipped) = (Vec::new(), Vec::new(), Vec::new());
        for record in records.filter(|record| record.number != header_row) {
            if record.number < header_row || record.cells == header.cells {
                skipped.push(record.number);
                continue;
            }
            if let Some(separator) = separator {
                record.check_shape(&header, separator.into()).map_err(|problem| problem.at(record.number))?;
            }
            let cells = header.positions.iter().filter_map(|(column, position)| Some((*column, record.cells.get(*position)?.clone())));
            let mut row = Row { number: record.number, cells: cells.collect() };
            let was_decoration = row.is_decoration(&header);
            // A heading that is two rows high is no value.
            let merged = |column: Column| record.merged.get(header.positions.get(&column)?).filter(|cell| cell.first_row > header_row);
            for (column, text) in &mut row.cells {
                if let Some(cell) = merged(*column) {
                    // A merged quantity is ambiguous: each row may have that many tickets, or the rows may divide them.
                    *text = if *column == Column::Quantity { String::new() } else { cell.text.clone() };
                }
            }
            // Merged cells can complete a row, but they don't turn a subtotal or a note into an error.
            if record.is_comment() || (was_decoration && (row.is_decoration(&header) || row.check(&header).is_err())) {
                skipped.push(row.number);
            } else if let Some(cell) = merged(Column::Quantity) {
                return Err(RowProblem::MergedQuantity(cell.first_row).at(row.number));
            } else if record.written.strip_prefix('#').is_some_and(|rest| !rest.starts_with(char::is_numeric)) {
                return Err(RowProblem::CommentedOut.at(row.number));
            } else if let Some((column, _)) = header.positions.iter().find(|(_, position)| record.broken.contains(position)) {
                return Err(row.error(*column, CellProblem::NoResult));
            } else {
                row.check(&header)?;
                rows.push(row);
                kept.push(record);
            }
        }
        if separator == Some(b',') {
            check_split_numbers(&header, &kept)?;
        }
        Ok(Self { separator, header, header_row, rows, skipped })
    }

    /// An empty ticket type normally gives a sum away. Without that column, "Jazz Total" could as well be the name of an event.
    pub(super) fn remark_on_sums(&self) -> Option<String> {
        let is_total = |word: &str| TOTALS.contains(&word) || OTHER_TOTALS.contains(&word);
        let untyped = self.rows.iter().filter(|row| row.text(Column::TicketType).is_empty());
        let sums = untyped.filter(|row| folded(row.text(Column::Event)).split([' ', ':', '-']).any(is_total));
        let shown = sums.map(|row| row.number).take(SKIPPED_ROWS_SHOWN).join(", ");
        (!shown.is_empty()).then(|| format!("these rows of the catalogue are sold as events, so delete them if they are sums: {shown}"))
    }

    /// Lists the skipped rows, because one of them may have been meant for sale.
    pub(super) fn remark(&self) -> Option<String> {
        let shown = self.skipped.iter().take(SKIPPED_ROWS_SHOWN).join(", ");
        let more = match self.skipped.len().saturating_sub(SKIPPED_ROWS_SHOWN) {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        match self.skipped.len() {
            0 => None,
            1 => Some(format!("row {shown} of the catalogue is skipped as a heading, a note or a total")),
            _ => Some(format!("rows {shown}{more} of the catalogue are skipped as headings, notes or totals")),
        }
    }
}

/// Rejects a row in which the comma of `29,50` or `1,200` seems to have pushed a number into a column of text.
fn check_split_numbers(header: &Header, records: &[Record<'_>]) -> Result<(), ListingError> {
    let [price, quantity] = [Column::Price, Column::Quantity].map(|column| header.positions[&column]);
    let next = price.max(quantity) + 1;
    let holds_text = match header.positions.iter().find(|(_, position)| **position == next) {
        Some((column, _)) => matches!(column, Column::Location | Column::Kind | Column::Currency),
        None => records.iter().any(|record| record.cells.get(next).is_none_or(|cell| cell.contains(char::is_alphabetic))),
    };
    for Record { number, cells, written, .. } in records.iter().filter(|_| holds_text) {
        let digits = |at: usize| cells.get(at).filter(|cell| cell.bytes().all(|byte| byte.is_ascii_digit())).map_or(0, String::len);
        let splits_price = !cells[price].contains(['.', ',']) && (1..=3).contains(&digits(price + 1));
        let splits_quantity = (1..=3).contains(&digits(quantity)) && digits(quantity + 1) == 3;
        if (splits_price || splits_quantity) && digits(next) > 0 && !written.contains(&format!("\"{}\"", cells[next])) {
            return Err(RowProblem::SplitNumber(cells[next].clone()).at(*number));
        }
    }
    Ok(())
}

/// The row and the separator that yield all required columns, or else the row whose cells the user should be offered as headings.
pub(super) fn best_header<'text>(
    candidates: impl Iterator<Item = (Option<u8>, Record<'text>)>,
    names: &ColumnNames,
) -> Option<(Option<u8>, Record<'text>)> {
    candidates.min_by_key(|(_, row)| {
        let likeness = Header::likeness(&row.cells, names);
        let shape = if likeness.is_complete() { Shape::Headings } else { row.shape() };
        // A value such as "Tickets" or "Seats" can be a heading too, so a row of data must not win by its likeness.
        let likeness = if shape == Shape::Data { Likeness::default() } else { likeness };
        (shape, Reverse(likeness), row.number)
    })
}

/// What a row looks like, whatever its words. The likeliest header comes first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Shape {
    Headings,
    TooFewHeadings,
    Data,
    /// A title, or a row that was split at the wrong separator.
    SingleCell,
}

/// The rows that are not empty.
fn records(text: &str, separator: u8) -> impl Iterator<Item = Record<'_>> {
    let mut reader = ReaderBuilder::new().delimiter(separator).has_headers(false).flexible(true).from_reader(text.as_bytes());
    let (mut record, mut number) = (StringRecord::new(), 0);
    let all = std::iter::from_fn(move || {
        let start = reader.position().byte() as usize;
        // A flexible reader of valid text in memory has nothing to fail on.
        reader.read_record(&mut record).ok().filter(|is_read| *is_read)?;
        let consumed = text.get(start..reader.position().byte() as usize).unwrap_or_default();
        // The reader skips empty lines, but a spreadsheet counts them.
        let written = consumed.trim_start_matches('\n');
        number += consumed.len() - written.len() + 1;
        Some(Record { number, cells: record.iter().map(tidy).collect(), written, broken: Vec::new(), merged: BTreeMap::new() })
    });
    all.filter(|record| record.cells.iter().any(|cell| !cell.is_empty()))
}

/// A cell without the differences that nobody can see in a spreadsheet.
pub(super) fn tidy(cell: &str) -> String {
    // To the reader, a quotation mark after a space is ordinary text.
    let unquoted = cell.strip_prefix(' ').and_then(|rest| rest.trim().strip_prefix('"')?.strip_suffix('"')).unwrap_or(cell);
    let text = unquoted.replace(['\0', '\u{1a}', '\u{200b}', '\u{200e}', '\u{200f}', '\u{feff}'], "").split_whitespace().join(" ");
    if text.is_ascii() { text } else { text.nfc().collect() }
}

/// What all spellings of a name have in common.
pub(super) fn folded(text: &str) -> String {
    let text = text.trim_end_matches('.');
    if text.is_ascii() { text.to_ascii_lowercase() } else { text.nfkc().collect::<String>().to_lowercase() }
}

fn is_number(cell: &str) -> bool {
    cell.contains(|letter: char| letter.is_ascii_digit()) && !cell.contains(char::is_alphabetic)
}

impl Record<'_> {
    fn shape(&self) -> Shape {
        match self.cells.iter().filter(|cell| !cell.is_empty()).count() {
            0 | 1 => Shape::SingleCell,
            _ if self.cells.iter().any(|cell| is_number(cell)) => Shape::Data,
            cells if cells < Column::REQUIRED.len() => Shape::TooFewHeadings,
            _ => Shape::Headings,
        }
    }

    /// Rejects a row whose cells may have slipped into other columns, or that may have swallowed other rows.
    fn check_shape(&self, header: &Header, separator: char) -> Result<(), RowProblem> {
        let columns = header.cells.len();
        let is_like_a_row =
            |line: &str| line.split(separator).count() >= columns && line.split(separator).filter(|cell| is_number(cell)).count() >= 2;
        let lines = self.written.lines();
        // A single line may have an inch sign, which opens nothing.
        let would_swallow_a_row = || records(&format!("{}\nnext", self.written), separator as u8).count() == 1;
        let is_unbalanced = self.written.matches('"').count() % 2 == 1 && (lines.clone().count() > 1 || would_swallow_a_row());
        if is_unbalanced || lines.filter(|line| is_like_a_row(line)).count() > 1 {
            return Err(RowProblem::OpenQuote);
        }
        // A decimal comma without quotation marks can push an empty optional cell out of the table.
        let may_have_slipped = separator == ',' && columns > header.main_columns().count();
        if self.cells.iter().skip(columns).any(|extra| may_have_slipped || !extra.is_empty()) {
            return Err(RowProblem::TooManyCells { cells: self.cells.len(), columns, separator });
        }
        Ok(())
    }

    /// An event may be called "#1 Hits", so a comment must be alone in its row.
    fn is_comment(&self) -> bool {
        self.written.starts_with(['#', '`']) && self.cells.iter().skip(1).all(String::is_empty)
    }
}

impl Row {
    /// Empty if the file does not have the column.
    pub(super) fn text(&self, column: Column) -> &str {
        self.cells.get(&column).map_or("", String::as_str)
    }

    pub(super) fn ticket_type(&self) -> &str {
        self.cells.get(&Column::TicketType).map_or(DEFAULT_TICKET_TYPE, String::as_str)
    }

    pub(super) fn error(&self, column: Column, problem: CellProblem) -> ListingError {
        ListingError::Cell { row: self.number, column, text: self.text(column).to_owned(), problem }
    }

    fn says_total(&self, column: Column) -> bool {
        TOTALS.contains(&folded(self.text(column)).trim_end_matches(':'))
    }

    /// Whether it is a row of units, notes or totals.
    fn is_decoration(&self, header: &Header) -> bool {
        let is_blank = |text: &str| !text.contains(char::is_alphanumeric);
        match Column::MAIN.map(|column| self.text(column)) {
            ["", "", "", _] => true,
            ["", "", price, quantity] => (is_blank(price) || currency(&folded(price)).is_some()) && is_blank(quantity),
            [_, kind, ..] if self.says_total(Column::Event) => !kind.contains(char::is_alphabetic),
            // A row with another separator also has only one cell.
            [note, "", "", ""] => {
                SEPARATORS.iter().all(|separator| note.split(char::from(*separator)).count() < header.main_columns().count())
            }
            [label, "", "", _] => folded(label).split([' ', ':']).any(|word| TOTALS.contains(&word)),
            ["", ..] | [_, _, "", _] => self.says_total(Column::TicketType),
            _ => false,
        }
    }

    fn check(&self, header: &Header) -> Result<(), ListingError> {
        if let Some(column) = header.main_columns().find(|column| self.text(*column).is_empty()) {
            return Err(RowProblem::Empty(column).at(self.number));
        }
        if let Some((column, _)) = self.cells.iter().find(|(_, text)| text.chars().count() > CELL_CHARACTERS_MAX) {
            return Err(self.error(*column, CellProblem::TooLong));
        }
        let total = [Column::Event, Column::TicketType].into_iter().find(|column| self.says_total(*column));
        total.map_or(Ok(()), |column| Err(self.error(column, CellProblem::Subtotal)))
    }
}
