//! The confirmed tickets of a type, less those that may have been cancelled, never exceed its stock.

use std::collections::VecDeque;

use ticketcd_history::Nanos;

use crate::shop::sale::{Order, SaleTally};

#[derive(Default)]
pub(super) struct ConfirmedStock {
    /// The confirmations beyond the stock that a cancellation may yet excuse, the oldest first.
    suspects: VecDeque<Suspect>,
    pub(super) excused: u64,
}

struct Suspect {
    order: Order,
    /// The time of the latest confirmation that `sold` includes.
    at: Nanos,
    /// The position of each of its ticket types, and how many of that type had been sold, including those that were cancelled again.
    sold: Vec<(usize, i64)>,
}

impl ConfirmedStock {
    /// `sale` already includes the order.
    pub(super) fn confirm(&mut self, sale: &SaleTally, order: &Order) {
        let types = || order.tickets().map(|(position, _)| (position, &sale.types[position]));
        if types().any(|(_, kind)| kind.unsold() < 0) {
            let sold = types().map(|(position, kind)| (position, kind.confirmed.saturating_add(kind.cancelled))).collect();
            self.suspects.push_back(Suspect { order: order.clone(), at: sale.now, sold });
        }
    }

    /// Takes the next order up to this time that the cancellations so far don't excuse, and says what is wrong with it.
    pub(super) fn take_unexcused(&mut self, sale: &SaleTally, until: Nanos) -> Option<(Order, String)> {
        while let Some(Suspect { order, sold, .. }) = self.suspects.pop_front_if(|suspect| suspect.at <= until) {
            let net = |(position, sold): (usize, i64)| (&sale.types[position], sold.saturating_sub(sale.types[position].cancelled));
            if let Some((kind, confirmed)) = sold.into_iter().map(net).find(|(kind, confirmed)| *confirmed > kind.offer.total) {
                let (adjective, total) = (kind.adjective(), kind.offer.total);
                return Some((order, format!("was confirmed, which brought the confirmed {adjective}tickets to {confirmed} of {total}")));
            }
            self.excused += 1;
        }
        None
    }
}
