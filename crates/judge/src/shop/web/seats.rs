//! No seat is in two of the orders that a web shop lists.

use std::collections::hash_map::Entry;

use rustc_hash::{FxHashMap, FxHashSet};
use ticketcd_history::web_shop::{ListedOrder, OfferIndex};
use ticketcd_history::{Blob, OrderKey};

use crate::core::anomalies::Anomalies;
use crate::shop::anomaly;
use crate::shop::oversell::{SEAT_SALES, SEAT_SOLD_TWICE, SEATS_SOLD_TWICE};
use crate::shop::sale::SaleTally;

#[derive(Default)]
pub(super) struct ListedSeats {
    owners: FxHashMap<(OfferIndex, Blob), Owner>,
    sold_twice: FxHashSet<(OfferIndex, Blob)>,
    sales: u64,
    /// The entries that do not have one seat for each ticket. The description probably misreads them, so their seats are left out.
    miscounted: u64,
}

#[derive(PartialEq)]
struct Owner {
    order: Option<OrderKey>,
    id: Option<Blob>,
    user: Option<Blob>,
}

impl Owner {
    fn in_words(&self) -> String {
        let order = self.id.as_ref().map_or_else(|| "an order".to_owned(), |id| format!("order {}", id.to_text()));
        self.user.iter().fold(order, |order, user| format!("{order} of {}", user.to_text()))
    }
}

impl ListedSeats {
    pub(super) fn observe(&mut self, sale: &SaleTally, entry: &ListedOrder, anomalies: &mut Anomalies) {
        let tickets = sale.tickets_in(entry).map(|(_, quantity)| quantity).fold(0, i64::saturating_add);
        if sale.shop.lists_seats && entry.seats.len() as i64 != tickets {
            self.miscounted += 1;
            return;
        }
        for (position, seat @ (offer, name)) in entry.seats.iter().enumerate() {
            let Some(kind) = sale.types.get(*offer as usize) else { continue };
            self.sales += 1;
            let second = Owner { order: entry.order, id: entry.id.clone(), user: entry.user.clone() };
            match self.owners.entry(seat.clone()) {
                Entry::Vacant(free) => _ = free.insert(second),
                // The ledger reports an order that is listed twice. An id alone does not show that, because two orders may share it.
                Entry::Occupied(first) if *first.get() == second && second.order.is_some() && !entry.seats[..position].contains(seat) => {}
                Entry::Occupied(first) => {
                    let place = format!("{}seat {}{}", kind.adjective(), name.to_text(), kind.of_event());
                    let owners = match [first.get(), &second].map(Owner::in_words) {
                        [_, second] if entry.seats[..position].contains(seat) => format!("twice in {second}"),
                        [first, second] if first == second => "in two entries".to_owned(),
                        [first, second] => format!("in both {first} and {second}"),
                    };
                    let sentence = format!("After the sale, the shop lists {place} {owners}.");
                    let orders = [first.get().order, second.order].into_iter().flatten().map(|order| sale.id(order)).collect();
                    anomalies.add(&SEAT_SOLD_TWICE, sale.now, anomaly(None, &[], orders, vec![sentence]));
                    self.sold_twice.insert(seat.clone());
                }
            }
        }
    }

    pub(super) fn evidence(&self) -> impl Iterator<Item = (&'static str, u64)> {
        [(SEAT_SALES.name, self.sales), (SEATS_SOLD_TWICE.name, self.sold_twice.len() as u64)].into_iter().filter(|(_, count)| *count > 0)
    }

    pub(super) fn doubt(&self) -> Option<String> {
        let entries = Some(self.miscounted).filter(|entries| *entries > 0)?;
        Some(format!("In {entries} of the listed orders, shop.orders.seats did not find one seat for each ticket."))
    }
}
