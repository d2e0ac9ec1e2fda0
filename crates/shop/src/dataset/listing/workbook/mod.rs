//! Finding the catalogue among the sheets of an `.xlsx` workbook.

mod grid;
mod unpack;
mod values;

use std::cmp::Reverse;
use std::io::Cursor;

use calamine::{Reader as _, SheetType, SheetVisible, Xlsx};
use itertools::Itertools as _;
use ticketcd_base::printable::cell;
use ticketcd_base::settings::catalogue::{ColumnNames, Listing};

use super::columns::Header;
use super::sheet::{Sheet, TITLE_ROWS_MAX, best_header};
use super::{ListingError, WorkbookProblem, listing_of};

pub(super) const SIGNATURE: &[u8] = b"PK\x03\x04";
pub(super) const UNPACKED_BYTES_MAX: usize = 32 << 20;
pub(super) const PARTS_MAX: usize = 1_000;
pub(super) const SHEETS_MAX: usize = 50;
pub(super) const CELLS_MAX: usize = 1_000_000;

type Workbook = Xlsx<Cursor<Vec<u8>>>;

pub(super) fn parse(bytes: &[u8], names: &ColumnNames) -> Result<Listing, ListingError> {
    let unpacked = unpack::uncompressed(bytes)?;
    let was_calculated = !must_be_calculated(&unpacked);
    let mut workbook = Workbook::new(Cursor::new(unpacked)).map_err(WorkbookProblem::from)?;
    let sheets = workbook.sheets_metadata().iter().filter(|sheet| sheet.typ == SheetType::WorkSheet).cloned().collect_vec();
    match sheets.len() {
        0 => return Err(ListingError::Workbook),
        1..=SHEETS_MAX => {}
        _ => return Err(WorkbookProblem::TooLarge.into()),
    }
    let (mut usage, mut tables) = (grid::Usage::default(), Vec::new());
    for sheet in sheets.iter().filter(|sheet| sheet.visible == SheetVisible::Visible) {
        let records = grid::records(&mut workbook, &sheet.name, was_calculated, &mut usage)?;
        if let Some((_, header)) = best_header(records.iter().take(TITLE_ROWS_MAX).map(|row| (None, row.clone())), names) {
            tables.push((Header::likeness(&header.cells, names), &sheet.name, header, records));
        }
    }
    let complete = tables.iter().filter(|(likeness, ..)| likeness.is_complete()).map(|(_, name, ..)| name).collect_vec();
    if complete.len() > 1 {
        return Err(WorkbookProblem::SeveralSheets(complete.iter().join(", ")).into());
    }
    let best = tables.into_iter().min_by_key(|(likeness, ..)| Reverse(*likeness));
    let (_, name, header, records) = best.ok_or(WorkbookProblem::NothingVisible)?;
    let listing = Sheet::new(None, header, records.into_iter(), names).and_then(|sheet| listing_of(&sheet));
    let mut listing = listing.map_err(|error| ListingError::InSheet { error: Box::new(error), sheet: name.clone() })?;
    if sheets.len() > 1 {
        let others = sheets.iter().map(|sheet| &sheet.name).filter(|other| *other != name).join(", ");
        listing.remarks.insert(0, format!("the catalogue is the sheet \"{}\"; these sheets are ignored: {}", cell(name), cell(&others)));
    }
    Ok(listing)
}

/// Whether the workbook asks to be calculated when it is opened, or is calculated only on demand. Programs that write workbooks say one or
/// the other. calamine reports neither.
fn must_be_calculated(unpacked: &[u8]) -> bool {
    let is_set_to = |flag: &[u8], first_letters: &[u8]| {
        unpacked.windows(flag.len()).positions(|text| text == flag).any(|at| {
            let value = unpacked[at + flag.len()..].iter().take(16).find(|letter| !b"=\"' \t\r\n".contains(letter));
            value.is_some_and(|letter| first_letters.contains(letter))
        })
    };
    is_set_to(b"fullCalcOnLoad", b"1t") || (is_set_to(b"calcMode", b"m") && is_set_to(b"calcOnSave", b"0f"))
}
