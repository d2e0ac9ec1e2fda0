//! Reading a user's catalogue from a CSV file, as spreadsheets save it.
//!
//! Whatever has only one sensible reading is accepted. Everything else is rejected with its row, because a wrong price or quantity would
//! go unnoticed: all checks would pass on it.

mod columns;
mod dates;
mod encoding;
mod error;
mod events;
mod numbers;
mod sheet;

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use encoding_rs::WINDOWS_1252;
use ticketcd_base::settings::catalogue::Listing;

pub use columns::Column;
pub use error::{CellProblem, ListingError, RowProblem};
use sheet::Sheet;

const FILE_BYTES_MAX: usize = 4 << 20;
/// The index of a word or a location lists all its events in one value.
const EVENTS_MAX: usize = 10_000;
/// `sharded` compares all ticket types of an event and up to 64 shards in one transaction, and etcd accepts 128 compares.
const TICKET_TYPES_MAX: usize = 60;
/// Names become parts of keys.
const CELL_CHARACTERS_MAX: usize = 200;

/// Reads the catalogue in a file.
///
/// # Errors
/// When the file cannot be read, and as for [`parse`].
pub fn read(path: &Path) -> Result<Listing, ListingError> {
    // Opening a pipe could block for ever.
    if !path.metadata()?.is_file() {
        return Err(ListingError::NotAFile);
    }
    let mut bytes = Vec::new();
    File::open(path)?.take(FILE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes)?;
    parse(bytes)
}

/// Reads the catalogue in the content of a file.
///
/// # Errors
/// When it is too large, is not a catalogue, or could be read in more than one way.
pub fn parse(bytes: Vec<u8>) -> Result<Listing, ListingError> {
    if bytes.len() > FILE_BYTES_MAX {
        return Err(ListingError::TooLarge);
    }
    let (text, guessed) = encoding::decode(&bytes)?;
    let listing = parse_text(&text, guessed).or_else(|error| {
        let Some(encoding) = guessed else { return Err(error) };
        // A few accents are little to guess from, and a wrong guess garbles currency signs.
        parse_text(&encoding::decode_western(&bytes), Some(WINDOWS_1252.name()))
            .map_err(|_| ListingError::InGuessedEncoding { error: Box::new(error), encoding })
    })?;
    Ok(Listing { bytes, ..listing })
}

fn parse_text(text: &str, guessed: Option<&str>) -> Result<Listing, ListingError> {
    let sheet = Sheet::parse(text)?;
    let events = events::collect(&sheet)?;
    let guess = guessed.map(|encoding| format!("the catalogue was read as {encoding}; if names look wrong, save it as UTF-8"));
    Ok(Listing { events, remarks: guess.into_iter().chain(sheet.header.remark()).chain(sheet.remark()).collect(), bytes: Vec::new() })
}
