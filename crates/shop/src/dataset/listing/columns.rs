//! The columns of a catalogue, and how they are recognised in its header.

use std::collections::BTreeMap;
use std::fmt;

use itertools::Itertools as _;
use ticketcd_base::printable;

use super::RowProblem;
use super::numbers::currency;
use super::sheet::folded;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Column {
    Event,
    TicketType,
    Price,
    Quantity,
    Location,
    Kind,
    Date,
    Time,
    Popularity,
    /// It is read only to make sure that the prices can be added up.
    Currency,
}

impl Column {
    pub(super) const REQUIRED: [Self; 4] = [Self::Event, Self::TicketType, Self::Price, Self::Quantity];
    const OPTIONAL: [Self; 6] = [Self::Location, Self::Kind, Self::Date, Self::Time, Self::Popularity, Self::Currency];

    /// Its headings in groups, beginning with its own name. A group counts only if the header has no heading of an earlier group.
    fn headings(self) -> &'static [&'static [&'static str]] {
        match self {
            Self::Event => &[&["event"], &["event name", "event title"], &["name", "title", "show"]],
            Self::TicketType => &[&["ticket type"], &["ticket", "ticket name", "ticket category", "tier"], &["type", "category"]],
            Self::Price => &[&["price"], &["ticket price", "unit price", "price per ticket"]],
            Self::Quantity => &[
                &["quantity"],
                &["qty", "stock", "tickets", "seats", "capacity", "available", "total quantity"],
                &["quantity available", "available quantity", "tickets available", "number of tickets", "number of seats"],
            ],
            Self::Location => &[&["location"], &["venue"], &["city", "place"]],
            Self::Kind => &[&["kind"], &["kind of event", "event kind", "event type", "type of event"], &["genre"], &["type", "category"]],
            Self::Date => &[&["date"], &["event date", "start date", "date time"]],
            Self::Time => &[&["time"], &["start time", "event time"]],
            Self::Popularity => &[&["popularity"]],
            Self::Currency => &[&["currency"]],
        }
    }
}

impl fmt::Display for Column {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.headings()[0][0])
    }
}

pub(super) struct Header {
    pub(super) cells: Vec<String>,
    pub(super) positions: BTreeMap<Column, usize>,
}

impl Header {
    /// How many of the required columns a row names.
    pub(super) fn likeness(cells: &[String]) -> usize {
        let keys = cells.iter().map(|cell| key(cell)).collect_vec();
        let is_named = |column: &&Column| column.headings().iter().any(|group| keys.iter().any(|key| is_one_of(key, group)));
        Column::REQUIRED.iter().filter(is_named).count()
    }

    pub(super) fn new(cells: Vec<String>) -> Result<Self, RowProblem> {
        let mut keys = cells.iter().map(|cell| key(cell)).collect_vec();
        let mut positions = BTreeMap::new();
        for column in Column::REQUIRED.into_iter().chain(Column::OPTIONAL) {
            let mut groups = column.headings().iter().map(|group| keys.iter().positions(|key| is_one_of(key, group)).collect_vec());
            match groups.find(|found| !found.is_empty()).unwrap_or_default()[..] {
                [position] => {
                    positions.insert(column, position);
                    keys[position].clear();
                }
                [one, other, ..] => return Err(RowProblem::RivalColumns { column, one: cells[one].clone(), other: cells[other].clone() }),
                [] if Column::REQUIRED.contains(&column) => return Err(RowProblem::MissingColumn { column, found: cells.join(", ") }),
                [] => {}
            }
        }
        Ok(Self { cells, positions })
    }

    /// The currencies that the heading of the price allows, one bit for each.
    pub(super) fn currencies(&self) -> u64 {
        let heading = folded(&self.cells[self.positions[&Column::Price]]).replace("price", " ");
        heading.split(|letter: char| " ()[]_-/.,:".contains(letter)).filter_map(currency).fold(u64::MAX, |possible, sign| possible & sign)
    }

    /// Lists the columns that are not read, because one of them may be misspelled.
    pub(super) fn remark(&self) -> Option<String> {
        let ignored =
            self.cells.iter().enumerate().filter(|(position, cell)| !cell.is_empty() && !self.positions.values().contains(position));
        let ignored = ignored.map(|(_, cell)| cell).join(", ");
        (!ignored.is_empty()).then(|| format!("these columns of the catalogue are ignored: {}", printable::cell(&ignored)))
    }
}

/// A heading without its case, punctuation and currency. Other units stay, so that "price in cents" is not taken for the price.
fn key(heading: &str) -> String {
    folded(heading)
        .split(|letter: char| !letter.is_alphanumeric())
        .filter(|word| !["", "in"].contains(word) && currency(word).is_none())
        .collect()
}

fn is_one_of(key: &str, headings: &[&str]) -> bool {
    !key.is_empty() && headings.iter().any(|heading| heading.bytes().filter(|byte| *byte != b' ').eq(key.bytes()))
}
