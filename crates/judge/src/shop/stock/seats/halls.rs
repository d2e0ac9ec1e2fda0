//! The halls as a report draws them. Their size does not depend on the stock.

use std::cmp::Reverse;

use itertools::Itertools as _;

use super::{SeatBook, SeatOwners};
use crate::core::verdict::{HallSales, Place};
use crate::shop::stock::EventStock;

const HALLS_MAX: usize = 12;
/// The places of all halls together, if they were equally large. A small hall beside a large one may have `PLACES_MIN`.
const PLACES: u64 = 6_000;
const PLACES_MIN: u64 = 500;

impl SeatBook {
    /// The halls in the order of the catalogue. If there are too many, those with double sales come first, then those that sold most.
    pub(in crate::shop) fn halls(&self, events: &[EventStock]) -> Vec<HallSales> {
        let empty = SeatOwners::default();
        let tickets = events.iter().flat_map(|event| event.tickets.iter().map(move |ticket| (event, ticket)));
        let halls = tickets.enumerate().filter_map(|(position, (event, ticket))| {
            let seats = u32::try_from(ticket.total?).ok().filter(|seats| *seats > 0)?;
            Some((position, event, ticket, seats, self.halls.get(&(event.id.clone(), ticket.kind.clone())).unwrap_or(&empty)))
        });
        let shown =
            halls.k_smallest_by_key(HALLS_MAX, |(position, .., hall)| (Reverse((hall.sold_twice.len(), hall.owners.len())), *position));
        let shown = shown.sorted_by_key(|(position, ..)| *position).collect_vec();
        let all_seats: u64 = shown.iter().map(|(.., seats, _)| u64::from(*seats)).sum();
        let sales = shown.into_iter().map(|(_, event, ticket, seats, hall)| {
            let seats_per_place = round_up(u64::from(seats).div_ceil((PLACES * u64::from(seats) / all_seats).max(PLACES_MIN)));
            HallSales {
                event: event.title(events),
                kind: ticket.kind.to_text(),
                seats: seats.into(),
                sold: hall.owners.len() as u64,
                sold_twice: hall.sold_twice.len() as u64,
                seats_per_place: seats_per_place.into(),
                places: hall.places(seats, seats_per_place),
            }
        });
        sales.collect()
    }
}

impl SeatOwners {
    /// Buyers pick their seats at random, so the first seat of each place is a fair sample of the hall. A place that is sold if any of its
    /// seats is would make an empty hall look full. A place is marked as sold twice if any of its seats was.
    fn places(&self, seats: u32, seats_per_place: u32) -> Vec<Place> {
        let place = |seat| if self.owners.get(&seat).is_some_and(|owners| !owners.is_empty()) { Place::Sold } else { Place::Free };
        let mut places = (1..=seats).step_by(seats_per_place as usize).map(place).collect_vec();
        for seat in &self.sold_twice {
            if let Some(place) = places.get_mut((seat.saturating_sub(1) / seats_per_place) as usize) {
                *place = Place::SoldTwice;
            }
        }
        places
    }
}

/// The next number of the series 1, 2, 5, 10, 20, …
fn round_up(seats: u64) -> u32 {
    let series = (0..9).flat_map(|power| [1, 2, 5].map(|digit| digit * 10_u32.pow(power)));
    series.into_iter().find(|round| u64::from(*round) >= seats).unwrap_or(u32::MAX)
}
