//! The confirmed tickets of a type, less those that may have been cancelled, never exceed its stock.

use std::collections::VecDeque;

use ticketcd_history::Nanos;
use ticketcd_history::annotation::CancelPlaced;

use super::clocks::Clocks;
use crate::shop::sale::{Order, SaleTally};

#[derive(Default)]
pub(super) struct ConfirmedStock {
    /// The confirmations beyond the stock that a cancellation may yet excuse, the oldest first.
    suspects: VecDeque<Suspect>,
    /// The cancellations since the oldest of them.
    cancellations: Vec<Cancellation>,
    pub(super) excused: u64,
}

struct Cancellation {
    sent: Nanos,
    /// The position of the ticket type.
    kind: usize,
    tickets: i64,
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

    /// `sale` already includes the cancellation.
    pub(super) fn cancel(&mut self, sale: &SaleTally, placed: &CancelPlaced) {
        let Some(oldest) = self.suspects.front() else { return self.cancellations.clear() };
        self.cancellations.retain(|cancellation| cancellation.sent > oldest.at);
        for (kind, negated) in &placed.items {
            let cancellation = |kind| Cancellation { sent: placed.sent, kind, tickets: negated.saturating_neg() };
            self.cancellations.extend(sale.position(&placed.event, kind).map(cancellation));
        }
    }

    /// The cancelled tickets of a type, without those whose cancellation was sent after `until`.
    fn cancelled(&self, sale: &SaleTally, kind: usize, until: Nanos) -> i64 {
        let too_late = self.cancellations.iter().filter(|cancellation| cancellation.kind == kind && cancellation.sent > until);
        too_late.map(|cancellation| cancellation.tickets).fold(sale.types[kind].cancelled, i64::saturating_sub)
    }

    /// Takes the next order up to this time that the cancellations so far don't excuse, and says what is wrong with it.
    pub(super) fn take_unexcused(&mut self, sale: &SaleTally, clocks: &Clocks, until: Nanos) -> Option<(Order, String)> {
        while let Some(Suspect { order, at, sold }) = self.suspects.pop_front_if(|suspect| suspect.at <= until) {
            let cancelled = |position| self.cancelled(sale, position, clocks.latest_before(at));
            let net = |(position, sold): (usize, i64)| (&sale.types[position], sold.saturating_sub(cancelled(position)));
            if let Some((kind, confirmed)) = sold.into_iter().map(net).find(|(kind, confirmed)| *confirmed > kind.offer.total) {
                let (adjective, total) = (kind.adjective(), kind.offer.total);
                return Some((order, format!("was confirmed, which brought the confirmed {adjective}tickets to {confirmed} of {total}")));
            }
            self.excused += 1;
        }
        None
    }
}
