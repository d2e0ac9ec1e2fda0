//! Compares the seats in the members' final data, if the log does not explain it: the keys, the orders that list them, and the receipts.

use std::collections::BTreeMap;

use itertools::Itertools as _;
use ticketcd_history::Blob;

use super::seats::{in_words, seats_of};
use super::{BLOCKED_SEAT, Ledger, Occurrence, WRONG_SEATS};
use crate::core::phrase::Phrase;
use crate::core::verdict::Anomaly;
use crate::shop::final_data::{Entry, Holdings};
use crate::shop::{anomaly, event_by_id};

impl Ledger {
    pub(super) fn judge_final_seats(&mut self, members: &[Holdings]) {
        self.report_blocked_seats(members);
        for holdings in members {
            for entry in &holdings.entries {
                self.compare_final_seats(holdings, entry);
            }
        }
    }

    /// A seat is one anomaly, however many members block it.
    fn report_blocked_seats(&mut self, members: &[Holdings]) {
        let mut blocked: BTreeMap<_, (&String, Vec<&Holdings>)> = BTreeMap::new();
        for holdings in members {
            for (hall, ticket) in &holdings.tickets {
                for (seat, order) in ticket.seat_keys.iter().filter(|(seat, _)| !ticket.seat_owners.contains_key(seat)) {
                    blocked.entry((hall, *seat)).or_insert((order, Vec::new())).1.push(holdings);
                }
            }
        }
        let cancelled =
            |holdings: &Holdings| holdings.entries.iter().filter_map(|entry| entry.purchase.cancels.clone()).sorted().collect_vec();
        let cancelled: BTreeMap<_, _> = members.iter().map(|holdings| (holdings.member, cancelled(holdings))).collect();
        for (((event, kind), seat), (order, blocking)) in blocked {
            let first = blocking[0];
            let members = blocking.iter().map(|holdings| holdings.member.name()).collect_vec();
            let event = event.to_text();
            let kind = kind.to_text();
            let why = if cancelled[&first.member].binary_search(order).is_ok() { "was cancelled" } else { "is not stored with that seat" };
            let explanation = vec![
                Phrase::from(format!("In the end, {kind} seat {seat} of "))
                    + event_by_id(&event)
                    + format!(" is taken on {}, so nobody can buy it there.", members.join(", ")),
                format!("Its key names order {order}, which {why}.").into(),
            ];
            let anomaly = anomaly(Some(first.revision), &[self.keys.seat(event, &kind, seat)], vec![order.clone()], explanation);
            self.anomalies.add(&BLOCKED_SEAT, first.at, Anomaly { members, ..anomaly });
        }
    }

    fn compare_final_seats(&mut self, holdings: &Holdings, entry: &Entry) {
        let Entry { user, event, purchase } = entry;
        let Some(id) = purchase.id.as_ref().filter(|_| purchase.cancels.is_none()) else { return };
        let Some(key) = self.ids.of(user.as_bytes(), event.as_bytes(), purchase) else { return };
        let listed = seats_of(purchase);
        // If the key names another order that lists the seat too, that is a double sale, which `oversell` reports.
        let lacks_key = |(kind, seat): &(Blob, u32)| {
            let Some(ticket) = holdings.of_type(event, kind) else { return false };
            let owners = ticket.seat_owners.get(seat).filter(|owners| owners.contains(id));
            owners.is_some_and(|owners| ticket.seat_keys.get(seat).is_none_or(|named| !owners.contains(named)))
        };
        let without_key = listed.iter().filter(|seat| lacks_key(seat)).cloned().collect_vec();
        let receipt = self.seats.as_ref().and_then(|records| records.receipt(key));
        let mismatch = match receipt {
            Some(receipt) if *receipt != listed => format!("its receipt lists {}", in_words(receipt)),
            _ if !without_key.is_empty() => format!("the hall does not give it {}", in_words(&without_key)),
            _ => return,
        };
        let audit = Some((holdings.stage, holdings.member));
        let occurrence = Occurrence { key, user: user.as_bytes(), event: event.as_bytes(), purchase, audit };
        let explanation = format!("in the end its entry on {} lists {}, but {mismatch}", holdings.member.name(), in_words(&listed));
        self.report(&WRONG_SEATS, &occurrence, Some(holdings.revision), explanation);
    }
}
