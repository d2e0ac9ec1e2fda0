//! Why a file is not a usable catalogue. Each text follows the name of the file, and says what to do.

use std::io;

use ticketcd_base::printable::cell;
use ticketcd_base::settings::limits::{PRICE_MAX, STOCK_MAX};
use ticketcd_history::io_reason;
use ticketcd_history::quantity::count;

use super::{CELL_CHARACTERS_MAX, Column, EVENTS_MAX, FILE_BYTES_MAX, TICKET_TYPES_MAX};

const HEADER: &str = "event,ticket type,price,quantity";

#[derive(Debug, thiserror::Error)]
pub enum ListingError {
    #[error("{}", io_reason(.0))]
    Unreadable(#[from] io::Error),
    #[error("it is not a regular file; pass the path of a CSV file")]
    NotAFile,
    #[error("it is larger than the limit of {} MiB; remove some rows, or the columns that ticketcd does not read", FILE_BYTES_MAX >> 20)]
    TooLarge,
    #[error("it is a workbook or an archive; open it in your spreadsheet program, and save it as CSV")]
    Workbook,
    #[error("line {line} is not UTF-8, although the rest of the file is; type the accents and symbols in that line again")]
    MixedEncodings { line: usize },
    #[error("it is empty; begin it with the header `{HEADER}`, and add one row for each ticket type")]
    Empty,
    #[error("it has no header that ticketcd recognises; name the columns in row 1, as in `{HEADER}`")]
    NoHeader,
    #[error("it has no tickets to sell; add one row for each ticket type below the header, with a quantity above 0")]
    NoTickets,
    #[error("no event that has tickets has a popularity above 0, so nothing would be sold; raise one, or remove the column")]
    NoDemand,
    /// Rows are numbered as a spreadsheet shows them.
    #[error("row {row}: {problem}")]
    Row { row: usize, problem: RowProblem },
    #[error("row {row}: the {column} \"{}\" {problem}", cell(text))]
    Cell { row: usize, column: Column, text: String, problem: CellProblem },
    #[error("{error} (the file was read as {encoding}; if its text looks wrong, save it as UTF-8)")]
    InGuessedEncoding { error: Box<ListingError>, encoding: &'static str },
}

#[derive(Debug, thiserror::Error)]
pub enum RowProblem {
    #[error("the header has no column `{column}`; add it, or rename one of these: {}", cell(found))]
    MissingColumn { column: Column, found: String },
    #[error("both \"{}\" and \"{}\" could be the {column}; name one of them `{column}`, and rename the other", cell(one), cell(other))]
    RivalColumns { column: Column, one: String, other: String },
    #[error(
        "it has {cells} cells, but the header has {columns}; put quotation marks directly around each value that contains {separator:?}"
    )]
    TooManyCells { cells: usize, columns: usize, separator: char },
    #[error("a quotation mark is not closed, so its cell has no end; close it or remove it, and check that the file is complete")]
    OpenQuote,
    #[error("{} is in a column of text, so a comma may have split a number; put quotation marks around each number", cell(.0))]
    SplitNumber(String),
    #[error("it begins with #, so it could be a comment; delete the row, or put quotation marks around its first cell")]
    CommentedOut,
    #[error("the {0} is empty; fill it in (in every row, if cells were merged), or delete the row")]
    Empty(Column),
    #[error("a catalogue can have at most {} events; remove the rest", count(EVENTS_MAX as u64))]
    TooManyEvents,
}

impl RowProblem {
    pub(super) fn at(self, row: usize) -> ListingError {
        ListingError::Row { row, problem: self }
    }
}

#[derive(Debug, thiserror::Error)]
pub enum CellProblem {
    #[error("is longer than {CELL_CHARACTERS_MAX} characters; shorten it")]
    TooLong,
    #[error("is not a number; write it in digits, without other text")]
    NotANumber,
    #[error("is negative; write 0 or more")]
    Negative,
    #[error("could mean {thousands} or {fraction}; write it without a thousands separator, and with at most two decimals")]
    AmbiguousNumber { thousands: f64, fraction: f64 },
    #[error("must have at most two decimals, and be at most {}", count(PRICE_MAX.into()))]
    NotAPrice,
    #[error("must be a whole number, and at most {}", count(STOCK_MAX.into()))]
    NotAQuantity,
    #[error("is not in the currency of row {0}; convert the prices to one currency, so that they can be added up")]
    OtherCurrency(usize),
    #[error("is not a date; write it as 2027-05-29 or 2027-05-29 20:00, or format the column as a date before you save it")]
    NotADate,
    #[error("could begin with the day or with the month; write the dates with the year first, as in 2027-05-29")]
    AmbiguousDate,
    #[error("differs from the one in row {0}, which is for the same event; use one value for all rows of an event")]
    Differs(usize),
    #[error("is already listed for this event in row {0}; merge the two rows, or rename one")]
    Repeated(usize),
    #[error("looks like the sum of other rows; delete the row, or use another name")]
    Subtotal,
    #[error("has more than {TICKET_TYPES_MAX} ticket types; split it into several events")]
    TooManyTypes,
}
