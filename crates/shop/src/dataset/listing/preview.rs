//! The first rows of a catalogue as they were understood, so that a dry run reveals a wrong column, encoding or date.

use itertools::{Itertools as _, izip};
use ticketcd_base::printable;
use ticketcd_history::quantity::count;

use super::Column;
use super::dates::Date;
use super::numbers::Numbers;
use super::sheet::Row;

const ROWS_SHOWN: usize = 3;

pub(super) fn first_rows(rows: &[Row], numbers: &[Numbers], dates: &[Date]) -> Vec<String> {
    let lines = izip!(rows, numbers, dates).take(ROWS_SHOWN).map(|(row, numbers, date)| {
        let cents = numbers.price_cents.unsigned_abs();
        let (quantity, price) = (count(numbers.quantity.into()), format!("{}.{:02}", count(cents / 100), cents % 100));
        let when = format!("{} {}", date.spelled_out(), row.text(Column::Time));
        let event = [row.text(Column::Event), row.text(Column::Location), when.trim()];
        let event = event.iter().filter(|part| !part.is_empty()).join(", ");
        printable::cell(&format!("row {}: {quantity} \"{}\" at {price} for {event}", row.number, row.ticket_type()))
    });
    lines.collect()
}
