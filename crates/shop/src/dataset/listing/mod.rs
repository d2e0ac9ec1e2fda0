//! Reading a user's catalogue from a CSV file or an `.xlsx` workbook, or from the copy that a run has saved.
//!
//! Whatever has only one sensible reading is accepted. Everything else is rejected with its row, because a wrong price or quantity would
//! go unnoticed: all checks would pass on it.

mod columns;
mod dates;
mod encoding;
mod error;
mod events;
mod numbers;
mod preview;
mod saved;
mod sheet;
mod synonyms;
#[cfg(test)]
mod tests;
mod workbook;

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use sha2::{Digest, Sha256};
use ticketcd_base::settings::catalogue::{ColumnNames, Listing};
use ticketcd_history::blob::to_hex;

pub use columns::Column;
pub use error::{CellProblem, ListingError, RowProblem, WorkbookProblem};
pub(crate) use numbers::amount;
pub use saved::{SAVED_BYTES_MAX, to_saved};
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
    read_with(path, &ColumnNames::default(), None)
}

/// Reads the catalogue in a file that has the user's own headings or encoding.
///
/// # Errors
/// As for [`read`].
pub fn read_with(path: &Path, names: &ColumnNames, encoding: Option<&str>) -> Result<Listing, ListingError> {
    // Opening a pipe could block for ever.
    if !path.metadata()?.is_file() {
        return Err(ListingError::NotAFile);
    }
    let mut bytes = Vec::new();
    File::open(path)?.take(SAVED_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    parse_with(bytes, names, encoding)
}

/// Reads the catalogue in the content of a file.
///
/// # Errors
/// When it is too large, is not a catalogue, or could be read in more than one way.
pub fn parse(bytes: Vec<u8>) -> Result<Listing, ListingError> {
    parse_with(bytes, &ColumnNames::default(), None)
}

/// Reads the catalogue in the content of a file that has the user's own headings or encoding.
///
/// # Errors
/// As for [`parse`].
pub fn parse_with(bytes: Vec<u8>, names: &ColumnNames, encoding: Option<&str>) -> Result<Listing, ListingError> {
    if bytes.starts_with(saved::SIGNATURE) {
        return saved::parse(&bytes);
    }
    if bytes.len() > FILE_BYTES_MAX {
        return Err(ListingError::TooLarge);
    }
    let listing =
        if bytes.starts_with(workbook::SIGNATURE) { workbook::parse(&bytes, names)? } else { parse_csv(&bytes, names, encoding)? };
    Ok(Listing { sha256: to_hex(&Sha256::digest(&bytes)), ..listing })
}

fn parse_csv(bytes: &[u8], names: &ColumnNames, encoding: Option<&str>) -> Result<Listing, ListingError> {
    let decoded = encoding::decode(bytes, encoding)?;
    let listing = Sheet::parse(&decoded.text, names).and_then(|sheet| listing_of(&sheet));
    let Some(encoding) = decoded.guessed else { return listing };
    let mut listing = listing.map_err(|error| ListingError::InGuessedEncoding { error: Box::new(error), encoding })?;
    let advice = "save it as UTF-8, or name its encoding, as in --set dataset.encoding=macintosh";
    listing.remarks.insert(0, format!("the catalogue was read as {encoding}; if names look wrong, {advice}"));
    Ok(listing)
}

fn listing_of(sheet: &Sheet) -> Result<Listing, ListingError> {
    let (numbers, dates) = (numbers::read(sheet)?, dates::read(&sheet.rows)?);
    let first_rows = preview::first_rows(&sheet.rows, &numbers, &dates);
    let events = events::collect(&sheet.rows, numbers, &dates)?;
    let remarks = [sheet.header.remark(), sheet.remark(), sheet.remark_on_sums()].into_iter().flatten();
    Ok(Listing { events, first_rows, remarks: remarks.chain(dates::remarks(&sheet.rows, &dates)).collect(), sha256: String::new() })
}
