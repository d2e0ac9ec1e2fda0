//! Grouping the rows of a catalogue into events. Rows belong together if they have the same name, location and date.

use std::cmp::Reverse;
use std::collections::HashMap;

use itertools::{Itertools as _, izip};
use ticketcd_base::settings::catalogue::{ListedEvent, ListedTicket};

use super::dates::Date;
use super::numbers::Numbers;
use super::sheet::{Row, folded};
use super::{CellProblem, Column, EVENTS_MAX, ListingError, RowProblem, TICKET_TYPES_MAX};

/// A row with its values.
struct Offer<'sheet> {
    row: &'sheet Row,
    kind: &'sheet str,
    numbers: Numbers,
}

pub(super) fn collect(rows: &[Row], numbers: Vec<Numbers>, dates: &[Date]) -> Result<Vec<ListedEvent>, ListingError> {
    let has_popularity = numbers.iter().any(|numbers| numbers.popularity.is_some());
    let [names, locations, kinds] = [Column::Event, Column::Location, Column::Kind].map(|column| usual_spellings(rows, column));
    let locations = fill_gaps(rows, &names, Column::Location, &locations)?;
    let dates = fill_gaps(rows, &names, Column::Date, &dates.iter().map(Date::stored).collect_vec())?;
    let times = fill_gaps(rows, &names, Column::Time, &usual_spellings(rows, Column::Time))?;
    let dates = izip!(dates, times).map(|(date, time)| format!("{date} {time}"));
    let offers = izip!(rows, kinds, numbers).map(|(row, kind, numbers)| Offer { row, kind, numbers });
    let groups = izip!(names, locations, dates).zip(offers).into_group_map();
    let mut events = Vec::new();
    for ((name, location, date), offers) in groups.into_iter().sorted_by_key(|(_, offers)| offers[0].row.number) {
        let first_row = offers[0].row.number;
        if events.len() == EVENTS_MAX {
            return Err(RowProblem::TooManyEvents.at(first_row));
        }
        let kind = shared(&offers, Column::Kind, |offer| given(offer.kind))?;
        let popularity = shared(&offers, Column::Popularity, |offer| offer.numbers.popularity)?;
        if has_popularity && popularity.is_none() {
            return Err(RowProblem::Empty(Column::Popularity).at(first_row));
        }
        events.push(ListedEvent {
            name: name.to_owned(),
            location: given(location),
            kind,
            date: given(date.trim()),
            popularity,
            tickets: tickets(&offers)?,
        });
    }
    let mut on_sale = events.iter().filter(|event| event.tickets.iter().any(|ticket| ticket.quantity > 0)).peekable();
    on_sale.peek().ok_or(ListingError::NoTickets)?;
    if on_sale.all(|event| event.popularity == Some(0.0)) { Err(ListingError::NoDemand) } else { Ok(events) }
}

fn given(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.to_owned())
}

/// The values of a column, each in its most frequent spelling, so that one "BERLIN" does not make another event or another index.
fn usual_spellings(rows: &[Row], column: Column) -> Vec<&str> {
    let texts = || rows.iter().map(|row| row.text(column));
    let counts = texts().counts();
    let mut usual = HashMap::new();
    let by_frequency = texts().unique().sorted_by_cached_key(|text| Reverse(counts[text]));
    let replacements: HashMap<&str, &str> = by_frequency.map(|text| (text, *usual.entry(folded(text)).or_insert(text))).collect();
    texts().map(|text| replacements[text]).collect()
}

/// People often fill in only the first row of an event. That is clear unless several events have its name.
fn fill_gaps<'text>(rows: &[Row], names: &[&str], column: Column, values: &[&'text str]) -> Result<Vec<&'text str>, ListingError> {
    let known = names.iter().zip(values.iter().copied()).filter(|(_, value)| !value.is_empty()).unique().into_group_map();
    let filled = izip!(rows, names, values).map(|(row, name, value)| match (*value, known.get(name).map(Vec::as_slice)) {
        ("", Some([only])) => Ok(*only),
        ("", Some(_)) => Err(RowProblem::Empty(column).at(row.number)),
        (value, _) => Ok(value),
    });
    filled.collect()
}

/// The value on which the rows of an event agree, if any of them has one.
fn shared<T: PartialEq>(offers: &[Offer<'_>], column: Column, value: impl Fn(&Offer<'_>) -> Option<T>) -> Result<Option<T>, ListingError> {
    let mut values = offers.iter().filter_map(|offer| Some((offer.row, value(offer)?)));
    let Some((first_row, first)) = values.next() else { return Ok(None) };
    match values.find(|(_, other)| *other != first) {
        Some((row, _)) => Err(row.error(column, CellProblem::Differs(first_row.number))),
        None => Ok(Some(first)),
    }
}

fn tickets(offers: &[Offer<'_>]) -> Result<Vec<ListedTicket>, ListingError> {
    let mut rows_by_type = HashMap::new();
    let tickets = offers.iter().map(|Offer { row, numbers, .. }| {
        let kind = row.ticket_type();
        match rows_by_type.insert(folded(kind), row.number) {
            Some(earlier) if row.text(Column::TicketType).is_empty() => Err(row.error(Column::Event, CellProblem::RepeatedEvent(earlier))),
            Some(earlier) => Err(row.error(Column::TicketType, CellProblem::Repeated(earlier))),
            None if rows_by_type.len() > TICKET_TYPES_MAX => Err(row.error(Column::Event, CellProblem::TooManyTypes)),
            None => Ok(ListedTicket { kind: kind.to_owned(), price_cents: numbers.price_cents, quantity: numbers.quantity }),
        }
    });
    tickets.collect()
}
