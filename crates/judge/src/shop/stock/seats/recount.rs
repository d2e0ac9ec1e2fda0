//! The seats' owners by a member's final data.

use itertools::Itertools as _;
use ticketcd_history::{Blob, Nanos, seconds};
use ticketcd_model::Keyspace;

use super::claims::Claim;
use super::{Owner, SeatBook};
use crate::core::phrase::Phrase;
use crate::core::verdict::Anomaly;
use crate::shop::final_data::Holdings;
use crate::shop::stock::in_final_data;

impl SeatBook {
    /// The seats that two orders hold on this member, unless they are known to be sold twice. `name` puts an event into words.
    pub(in crate::shop::stock) fn double_sales_in(
        &mut self,
        holdings: &Holdings,
        keys: &Keyspace,
        name: impl Fn(&Blob) -> Phrase,
    ) -> Vec<Anomaly> {
        let mut found = Vec::new();
        for ((event, kind), ticket) in &holdings.tickets {
            for (seat, orders) in ticket.seat_owners.iter().filter(|(_, orders)| orders.len() > 1) {
                let hall = self.halls.entry((event.clone(), kind.clone())).or_default();
                if !hall.sold_twice.insert(*seat) {
                    continue;
                }
                // The log knows when and how the two orders were placed.
                let logged =
                    hall.unproven.get(seat).filter(|sale| orders.contains(&*sale.first.order) && orders.contains(&*sale.second.order));
                let at = logged.map_or(holdings.at, |sale| sale.second.at);
                let anomaly = logged.map(|sale| sale.anomaly(keys, name(event))).unwrap_or_else(|| {
                    let kind = kind.to_text();
                    let what = Phrase::from(format!("has {kind} seat {seat} of "))
                        + name(event)
                        + format!(" in the orders {}", orders.iter().join(" and "));
                    let anomaly = in_final_data(holdings, keys.seat(event.to_text(), &kind, *seat), 1, what);
                    Anomaly { orders: orders.iter().cloned().collect(), ..anomaly }
                });
                self.first_double_sale = Some(self.first_double_sale.map_or(at, |first| first.min(at)));
                found.push(Anomaly { at_seconds: Some(seconds(at)), ..anomaly });
            }
        }
        found
    }

    /// Makes the halls show this member's owners. A sale that the log lacks is dated at `last_sale`.
    pub(in crate::shop::stock) fn take_owners_from(&mut self, holdings: &Holdings, last_sale: Nanos) {
        for ((event, kind), hall) in &mut self.halls {
            let logged = std::mem::take(&mut hall.owners);
            for (seat, orders) in holdings.of_type(event, kind).into_iter().flat_map(|ticket| &ticket.seat_owners) {
                let owner = |order: &String| {
                    let known = logged.get(seat).into_iter().flatten().find(|owner| *owner.order == **order).cloned();
                    let revision = holdings.revision;
                    known.unwrap_or_else(|| Owner { order: order.as_str().into(), at: last_sale, revision, claim: Claim::default() })
                };
                hall.owners.insert(*seat, orders.iter().map(owner).collect());
            }
        }
    }
}
