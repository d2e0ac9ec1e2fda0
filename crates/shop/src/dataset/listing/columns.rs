//! The columns of a catalogue, and how they are recognised in its header.

use std::collections::BTreeMap;
use std::fmt;

use itertools::Itertools as _;
use ticketcd_base::printable;
use ticketcd_base::settings::catalogue::ColumnNames;

use super::numbers::currency;
use super::sheet::{folded, tidy};
use super::{RowProblem, synonyms};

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
    pub(super) const REQUIRED: [Self; 3] = [Self::Event, Self::Price, Self::Quantity];
    /// If the file has these columns, every row must fill them in.
    pub(super) const MAIN: [Self; 4] = [Self::Event, Self::TicketType, Self::Price, Self::Quantity];
    const OPTIONAL: [Self; 7] = [Self::TicketType, Self::Location, Self::Kind, Self::Date, Self::Time, Self::Popularity, Self::Currency];

    fn all() -> impl Iterator<Item = Self> {
        Self::REQUIRED.into_iter().chain(Self::OPTIONAL)
    }

    /// The scenario key that sets its heading.
    pub(super) fn setting(self) -> String {
        format!("dataset.columns.{self}").replace(' ', "_")
    }

    /// The heading that the user has set for it.
    fn mapped(self, names: &ColumnNames) -> Option<&str> {
        let heading = match self {
            Self::Event => &names.event,
            Self::TicketType => &names.ticket_type,
            Self::Price => &names.price,
            Self::Quantity => &names.quantity,
            Self::Location => &names.location,
            Self::Kind => &names.kind,
            Self::Date => &names.date,
            Self::Time => &names.time,
            Self::Popularity => &names.popularity,
            Self::Currency => &names.currency,
        };
        heading.as_deref()
    }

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

/// How much a row looks like the header. The fields are in the order of their importance.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Likeness {
    required_columns: usize,
    has_ticket_type: bool,
    is_english: bool,
}

impl Likeness {
    /// One known heading can be a value by chance, but two hardly.
    pub(super) fn has_several_columns(self) -> bool {
        self.required_columns > 1
    }

    pub(super) fn is_complete(self) -> bool {
        self.required_columns == Column::REQUIRED.len()
    }
}

/// The cells of a row, in the forms in which they are compared with known headings.
struct Headings<'row> {
    cells: &'row [String],
    keys: Vec<String>,
    /// `None` if all main columns have their usual English headings. An extra column such as "data" or "local" is then unlikely to be
    /// Portuguese, and reading it would change the events of recorded runs.
    synonym_keys: Option<Vec<String>>,
}

impl<'row> Headings<'row> {
    fn new(cells: &'row [String]) -> Self {
        let keys = cells.iter().map(|cell| key(cell)).collect_vec();
        let is_named = |column: &Column| column.headings().iter().any(|group| keys.iter().any(|key| is_one_of(key, group)));
        let synonym_keys = (!Column::MAIN.iter().all(is_named)).then(|| cells.iter().map(|cell| synonyms::key(cell)).collect());
        Self { cells, keys, synonym_keys }
    }

    /// The positions that fit a column best. Only the user can assign a position that is already taken.
    fn find(&self, column: Column, names: &ColumnNames, taken: &BTreeMap<Column, usize>) -> Vec<usize> {
        if let Some(heading) = column.mapped(names).map(|heading| folded(&tidy(heading))) {
            return self.cells.iter().positions(|cell| !cell.is_empty() && folded(cell) == heading).collect();
        }
        let english = column.headings().iter().map(|group| self.keys.iter().positions(|key| is_one_of(key, group)).collect_vec());
        let others = synonyms::groups(column).iter().map(|group| {
            self.synonym_keys.iter().flatten().positions(|key| !key.is_empty() && group.split(' ').contains(key.as_str())).collect_vec()
        });
        // Alternating lets a specific heading such as "Veranstaltung" win over a vague one such as "Name".
        let mut free = english.interleave(others).update(|found| found.retain(|position| !taken.values().contains(position)));
        free.find(|found| !found.is_empty()).unwrap_or_default()
    }
}

impl Header {
    pub(super) fn likeness(cells: &[String], names: &ColumnNames) -> Likeness {
        let headings = Headings::new(cells);
        let has = |column: &Column| !headings.find(*column, names, &BTreeMap::new()).is_empty();
        Likeness {
            required_columns: Column::REQUIRED.into_iter().filter(has).count(),
            has_ticket_type: has(&Column::TicketType),
            is_english: headings.synonym_keys.is_none(),
        }
    }

    pub(super) fn new(cells: Vec<String>, names: &ColumnNames) -> Result<Self, RowProblem> {
        let headings = Headings::new(&cells);
        let (mut positions, mut missing) = (BTreeMap::new(), Vec::new());
        for column in Column::all().sorted_by_key(|column| column.mapped(names).is_none()) {
            match (&headings.find(column, names, &positions)[..], column.mapped(names)) {
                (&[position], _) => {
                    if let Some((&other, _)) = positions.iter().find(|(_, taken)| **taken == position) {
                        return Err(RowProblem::MappedTwice { one: other, other: column, heading: cells[position].clone() });
                    }
                    positions.insert(column, position);
                }
                (&[one, other, ..], _) => {
                    return Err(RowProblem::RivalColumns { column, one: cells[one].clone(), other: cells[other].clone() });
                }
                ([], None) if !Column::REQUIRED.contains(&column) => {}
                ([], heading) => missing.push((column, heading.map(str::to_owned))),
            }
        }
        let header = Self { cells, positions };
        if missing.is_empty() { Ok(header) } else { Err(header.lacks(missing)) }
    }

    fn lacks(&self, missing: Vec<(Column, Option<String>)>) -> RowProblem {
        let prices = self.unused().filter(|cell| synonyms::mentions_price(cell)).collect_vec();
        if prices.len() > 1 && missing.contains(&(Column::Price, None)) {
            return RowProblem::PricePerTier { missing, prices: listed(prices) };
        }
        RowProblem::MissingColumns { missing, found: listed(self.cells.iter().filter(|cell| !cell.is_empty())) }
    }

    fn unused(&self) -> impl Iterator<Item = &String> {
        let cells = self.cells.iter().enumerate();
        cells.filter(|(position, cell)| !cell.is_empty() && !self.positions.values().contains(position)).map(|(_, cell)| cell)
    }

    /// The columns that every row must fill in.
    pub(super) fn main_columns(&self) -> impl Iterator<Item = Column> {
        Column::MAIN.into_iter().filter(|column| self.positions.contains_key(column))
    }

    /// The currencies that the heading of the price allows, one bit for each.
    pub(super) fn currencies(&self) -> u64 {
        let heading = folded(&self.cells[self.positions[&Column::Price]]).replace("price", " ");
        heading.split(|letter: char| " ()[]_-/.,:".contains(letter)).filter_map(currency).fold(u64::MAX, |possible, sign| possible & sign)
    }

    /// Lists the columns that are not read, because one of them may be misspelled.
    pub(super) fn remark(&self) -> Option<String> {
        let ignored = listed(self.unused());
        let may_have_tiers = !self.positions.contains_key(&Column::TicketType) && self.unused().any(|cell| synonyms::mentions_price(cell));
        let advice = if may_have_tiers { "; to sell at several prices, give each ticket type a row of its own" } else { "" };
        (!ignored.is_empty()).then(|| format!("these columns of the catalogue are ignored: {ignored}{advice}"))
    }
}

/// Headings for a message. The user has to find one among them, so only a list that no spreadsheet would have is cut short.
fn listed<'row>(headings: impl IntoIterator<Item = &'row String>) -> String {
    const HEADINGS_MAX: usize = 100;
    let mut headings = headings.into_iter();
    let shown = headings.by_ref().take(HEADINGS_MAX).map(|heading| printable::cell(heading)).join(", ");
    match headings.count() {
        0 => shown,
        more => format!("{shown} and {more} more"),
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
