//! Reading a sheet cell by cell. calamine's ranges are dense, so one far-away cell would make them allocate gigabytes.

use std::collections::BTreeMap;

use calamine::DataRef;
use itertools::Itertools as _;

use super::super::sheet::{MergedCell, Record};
use super::{CELLS_MAX, UNPACKED_BYTES_MAX, Workbook, WorkbookProblem, values};

/// What all sheets have used so far. Text is counted again here, because any number of cells can share one long string.
#[derive(Default)]
pub(super) struct Usage {
    cells: usize,
    text_bytes: usize,
}

impl Usage {
    fn add(&mut self, cells: usize, text_bytes: usize) -> Result<(), WorkbookProblem> {
        self.cells = self.cells.saturating_add(cells);
        self.text_bytes += text_bytes;
        if self.cells > CELLS_MAX || self.text_bytes > UNPACKED_BYTES_MAX { Err(WorkbookProblem::TooLarge) } else { Ok(()) }
    }
}

struct Cell {
    text: String,
    is_broken: bool,
}

/// The sheet without its empty rows and columns.
pub(super) fn records(
    workbook: &mut Workbook,
    sheet: &str,
    was_calculated: bool,
    usage: &mut Usage,
) -> Result<Vec<Record<'static>>, WorkbookProblem> {
    let mut cells = filled_cells(workbook, sheet, usage)?;
    // calamine reports either formats or formulas, so finding the formulas without a result takes a second pass.
    let mut reader = workbook.worksheet_cells_reader(sheet)?;
    while let Some(cell) = reader.next_cell_with_formula_metadata()? {
        // XlsxWriter, which pandas uses, stores 0 as the result of every formula.
        let is_stand_in = !was_calculated && values::is_zero(&cell.value);
        if cell.formula.is_some() && (cell.value == DataRef::Empty || is_stand_in) {
            cells.insert(cell.pos, Cell { text: "=…".to_owned(), is_broken: true });
        }
    }
    drop(reader);
    let rows = cells.keys().map(|(row, _)| *row).dedup().collect_vec();
    let columns = cells.keys().map(|(_, column)| *column).unique().sorted().collect_vec();
    usage.add(rows.len().saturating_mul(columns.len()) - cells.len(), 0)?;
    let records = rows.into_iter().map(|row| {
        let cells = columns.iter().map(|column| cells.remove(&(row, *column))).collect_vec();
        let broken = cells.iter().positions(|cell| cell.as_ref().is_some_and(|cell| cell.is_broken)).collect();
        let cells = cells.into_iter().map(|cell| cell.map(|cell| cell.text).unwrap_or_default()).collect();
        Record { number: row as usize + 1, cells, written: "", broken, merged: BTreeMap::new() }
    });
    let mut records = records.collect_vec();
    for range in workbook.merge_cells_by_sheet_name(sheet)? {
        if let Ok(position) = columns.binary_search(&range.start.1) {
            merge_down(&mut records, position, range.start.0 as usize + 1, range.end.0 as usize + 1, usage)?;
        }
    }
    Ok(records)
}

/// Tells the later rows of a merged range its value. Only the range's first column gets it, because a title that is merged across columns
/// is not also a price and a quantity.
fn merge_down(
    records: &mut [Record<'_>],
    position: usize,
    first_row: usize,
    last_row: usize,
    usage: &mut Usage,
) -> Result<(), WorkbookProblem> {
    let Ok(first) = records.binary_search_by_key(&first_row, |record| record.number) else { return Ok(()) };
    let Some((first, later)) = records[first..].split_first_mut() else { return Ok(()) };
    let text = &first.cells[position];
    for record in later.iter_mut().take_while(|record| record.number <= last_row) {
        usage.add(1, text.len())?;
        record.merged.insert(position, MergedCell { first_row, text: text.clone() });
    }
    Ok(())
}

fn filled_cells(workbook: &mut Workbook, sheet: &str, usage: &mut Usage) -> Result<BTreeMap<(u32, u32), Cell>, WorkbookProblem> {
    let mut reader = workbook.worksheet_cells_reader(sheet)?;
    let (mut cells, mut signs) = (BTreeMap::new(), BTreeMap::new());
    while let Some((cell, style)) = reader.next_cell_with_style_id()? {
        let value = cell.get_value();
        usage.add(1, if let DataRef::SharedString(text) = value { text.len() } else { 0 })?;
        let sign = signs.entry(style).or_insert_with(|| values::currency_sign(reader.styles().get(style)?.number_format.as_ref()?));
        let text = values::text(value, sign.as_deref());
        if !text.is_empty() {
            cells.insert(cell.get_position(), Cell { text, is_broken: matches!(value, DataRef::Error(_)) });
        }
    }
    Ok(cells)
}
