//! The catalogue as a run saves it: only the events that were read, without the file's other columns, sheets and properties.

use itertools::Itertools as _;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::catalogue::{ListedEvent, ListedTicket, Listing};
use ticketcd_base::settings::limits::{PRICE_MAX, STOCK_MAX};

use super::numbers::NUMBER_MAX;
use super::{CELL_CHARACTERS_MAX, EVENTS_MAX, ListingError, TICKET_TYPES_MAX};

pub(super) const SIGNATURE: &[u8] = br#"{"ticketcd_catalogue":"#;

/// A workbook is compressed, so its events can take far more room than the file did.
pub const SAVED_BYTES_MAX: u64 = 128 << 20;

#[derive(Serialize, Deserialize)]
struct Saved {
    ticketcd_catalogue: Vec<ListedEvent>,
    /// The hash of the user's file, so that a repeated run is known to have the same catalogue.
    sha256: String,
}

/// The content of a file that is read back as the same catalogue.
pub fn to_saved(listing: &Listing) -> Vec<u8> {
    // Text and finite numbers always have a form in JSON.
    serde_json::to_vec(&Saved { ticketcd_catalogue: listing.events.clone(), sha256: listing.sha256.clone() }).unwrap_or_default()
}

/// Anyone could have edited the run directory, so this applies the same limits as the spreadsheet parser.
pub(super) fn parse(bytes: &[u8]) -> Result<Listing, ListingError> {
    let Saved { ticketcd_catalogue: events, sha256 } = serde_json::from_slice(bytes).map_err(|_| ListingError::DamagedCopy)?;
    let is_wanted = |event: &ListedEvent| event.popularity != Some(0.0) && event.tickets.iter().any(|ticket| ticket.quantity > 0);
    let is_valid = events.len() <= EVENTS_MAX
        && events.iter().all(is_valid_event)
        && events.iter().any(is_wanted)
        && events.iter().map(|event| event.popularity.is_some()).all_equal();
    if is_valid { Ok(Listing { events, sha256, ..Listing::default() }) } else { Err(ListingError::DamagedCopy) }
}

fn is_valid_event(event: &ListedEvent) -> bool {
    let ListedEvent { name, location, kind, date, popularity, tickets } = event;
    [location, kind].into_iter().flatten().chain([name]).all(|text| is_name(text))
        // It consists of the cells for the day and the time.
        && date.as_ref().is_none_or(|date| date.chars().count() <= 2 * CELL_CHARACTERS_MAX + 1)
        && popularity.is_none_or(|weight| (0.0..=NUMBER_MAX).contains(&weight))
        && (1..=TICKET_TYPES_MAX).contains(&tickets.len())
        && tickets.iter().all(is_valid_ticket)
        && tickets.iter().map(|ticket| &ticket.kind).all_unique()
}

fn is_valid_ticket(ticket: &ListedTicket) -> bool {
    is_name(&ticket.kind) && (0..=i64::from(PRICE_MAX) * 100).contains(&ticket.price_cents) && ticket.quantity <= STOCK_MAX
}

fn is_name(text: &str) -> bool {
    (1..=CELL_CHARACTERS_MAX).contains(&text.chars().count())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_saved_catalogue_has_the_same_events_and_nothing_else() {
        let file = "event,ticket type,price,quantity,popularity,date,fee\nA: b,VIP,1.10,2,0.1,2030-01-02,confidential\nC,x,0,7,3,,\n";
        let original = super::super::parse(file.into()).unwrap();
        let saved = String::from_utf8(to_saved(&original)).unwrap();
        let again = super::super::parse(saved.clone().into()).unwrap();
        assert_eq!((again.events, again.sha256), (original.events, original.sha256));
        assert!(!saved.contains("confidential"), "{saved}");
        for (old, new) in [(":110", ":-1"), ("\"VIP\"", "\"\""), (":0.1", ":null"), (":7", ":4000000000"), ("]", "")] {
            assert!(matches!(super::super::parse(saved.replace(old, new).into()), Err(ListingError::DamagedCopy)), "{new}");
        }
    }
}
