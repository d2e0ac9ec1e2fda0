//! Why a file is not a usable catalogue. Each text follows the name of the file, and says what to do.

use std::io;

use itertools::Itertools as _;
use ticketcd_base::printable::cell;
use ticketcd_base::settings::limits::{PRICE_MAX, STOCK_MAX};
use ticketcd_history::io_reason;
use ticketcd_history::quantity::count;

use super::workbook::{CELLS_MAX, PARTS_MAX, SHEETS_MAX, UNPACKED_BYTES_MAX};
use super::{CELL_CHARACTERS_MAX, Column, EVENTS_MAX, FILE_BYTES_MAX, TICKET_TYPES_MAX};

const HEADER: &str = "event,ticket type,price,quantity";
const SAVE_AGAIN: &str = "open it in your spreadsheet program, and save it as CSV or as .xlsx without a password";

#[derive(Debug, thiserror::Error)]
pub enum ListingError {
    #[error("{}", io_reason(.0))]
    Unreadable(#[from] io::Error),
    #[error("it is not a regular file; pass the path of a CSV or .xlsx file")]
    NotAFile,
    #[error("it is larger than the limit of {} MiB; remove some rows, or the columns that ticketcd does not read", FILE_BYTES_MAX >> 20)]
    TooLarge,
    #[error("it is a kind of workbook or archive that ticketcd cannot read; {SAVE_AGAIN}")]
    Workbook,
    #[error("it is a damaged copy of a run's catalogue; use the original file, or get an intact copy of the run")]
    DamagedCopy,
    #[error(transparent)]
    Xlsx(#[from] WorkbookProblem),
    #[error("sheet \"{}\": {error}", cell(sheet))]
    InSheet { error: Box<ListingError>, sheet: String },
    #[error("line {line} is not UTF-8, although the rest of the file is; type the accents and symbols in that line again")]
    MixedEncodings { line: usize },
    #[error("line {line} is not in {encoding}; save the file as UTF-8, or name its encoding, as in --set dataset.encoding=macintosh")]
    OtherEncoding { line: usize, encoding: &'static str },
    #[error("\"{}\" is not an encoding that ticketcd knows; set dataset.encoding to one such as windows-1252 or macintosh, or save the file as UTF-8", cell(.0))]
    UnknownEncoding(String),
    #[error("it is empty; begin it with the header `{HEADER}`, and add one row for each ticket type")]
    Empty,
    #[error(
        "it has no header that ticketcd recognises; name the columns `event`, `price` and `quantity` in row 1, or map your own \
         headings with {}",
        flags(Column::REQUIRED)
    )]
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
pub enum WorkbookProblem {
    #[error("it is damaged ({}); {SAVE_AGAIN}", cell(&.0.to_string()))]
    Zip(#[from] rawzip::Error),
    #[error("it cannot be unpacked ({}); {SAVE_AGAIN}", cell(&.0.to_string()))]
    Part(#[from] io::Error),
    #[error("it is not a valid .xlsx workbook ({}); {SAVE_AGAIN}", cell(&.0.to_string()))]
    Content(#[from] calamine::XlsxError),
    #[error(
        "it exceeds a limit for workbooks ({} MiB unpacked, {} cells, {SHEETS_MAX} sheets or {} zip entries); save the catalogue's sheet \
         as CSV",
        UNPACKED_BYTES_MAX >> 20, count(CELLS_MAX as u64), count(PARTS_MAX as u64)
    )]
    TooLarge,
    #[error("several sheets could be the catalogue ({}); merge them, or hide all but one", cell(.0))]
    SeveralSheets(String),
    #[error("its sheets are empty or hidden; unhide the catalogue, or begin a sheet with the columns `{HEADER}`")]
    NothingVisible,
}

/// A column that was not found, and the heading that the user has set for it.
type Missing = (Column, Option<String>);

fn absences(missing: &[Missing]) -> String {
    let absence = |(column, heading): &Missing| match heading {
        Some(heading) => format!("no column \"{}\" for the {column}", cell(heading)),
        None => format!("no column `{column}`"),
    };
    missing.iter().map(absence).join(" and ")
}

fn flags(columns: impl IntoIterator<Item = Column>) -> String {
    columns.into_iter().map(|column| format!("--set {}=HEADING", column.setting())).join(" ")
}

#[derive(Debug, thiserror::Error)]
pub enum RowProblem {
    #[error(
        "the header has {}; add what is missing, or pass {}, where HEADING is one of these: {}",
        absences(missing), flags(missing.iter().map(|(column, _)| *column)), found
    )]
    MissingColumns { missing: Vec<Missing>, found: String },
    #[error(
        "the header has {}, but several prices ({}); give each tier its own row under the header `{HEADER}`, as in `Gala,VIP,80,100` and \
         `Gala,Standing,30,900`, or sell at just one of the prices with {}",
        absences(missing), prices, flags(missing.iter().map(|(column, _)| *column))
    )]
    PricePerTier { missing: Vec<Missing>, prices: String },
    #[error("both {} and {} are set to \"{}\"; give each its own column", one.setting(), other.setting(), cell(heading))]
    MappedTwice { one: Column, other: Column, heading: String },
    #[error("both \"{}\" and \"{}\" could be the {column}; rename one, or choose with {}", cell(one), cell(other), flags([*column]))]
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
    #[error("the quantity is merged with that of row {0}; unmerge the cells, and give each row its own number of tickets")]
    MergedQuantity(usize),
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
    #[error(
        "is already listed in row {}; merge the two rows, or tell them apart with a column `ticket type` or with {}",
        .0, flags([Column::TicketType])
    )]
    RepeatedEvent(usize),
    #[error(
        "is a formula that has failed or was never calculated; type its value instead, or recalculate the workbook (Ctrl+Alt+F9 in Excel, \
         Ctrl+Shift+F9 in LibreOffice) and save it"
    )]
    NoResult,
    #[error("looks like the sum of other rows; delete the row, or use another name")]
    Subtotal,
    #[error("has more than {TICKET_TYPES_MAX} ticket types; split it into several events")]
    TooManyTypes,
}
