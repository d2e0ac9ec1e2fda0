//! Counts the transactions that tried to buy one of the last five seats, and the buyers who did so before the seat was sold.
//!
//! Only the end shows which seats those are. So every seat keeps its claims until five more seats have been sold after it.

use std::collections::VecDeque;

use itertools::Itertools as _;
use rustc_hash::FxHashMap;
use ticketcd_history::call::{CallId, CallOutcome, Invoke, Return};
use ticketcd_history::{Blob, Nanos};

const LAST_SEATS: usize = 5;

#[derive(Default)]
pub(super) struct Race {
    /// By the key of the seat.
    claims: FxHashMap<Blob, Vec<SeatClaim>>,
    /// Each with the time at which a collector delivered its sale.
    last_sold: VecDeque<(Blob, Nanos)>,
}

#[derive(Clone, Copy)]
struct SeatClaim {
    call: CallId,
    buyer: u32,
    sent: Nanos,
    /// When the response came, if it sold the seat.
    won_at: Option<Nanos>,
}

/// Who took part in the race.
pub(in crate::shop) struct Racers {
    pub(in crate::shop) transactions: u64,
    pub(in crate::shop) buyers: u64,
}

impl Race {
    pub(super) fn call<'call>(
        &mut self,
        invoke: &Invoke,
        returned: &Return,
        seats: impl Iterator<Item = &'call Blob>,
        is_sold: impl Fn(&Blob) -> bool,
    ) {
        // A transaction that was refused never took part, and one that ticketcd lost on purpose may not have.
        if matches!(returned.outcome, CallOutcome::Refused { .. }) || returned.outcome == CallOutcome::lost() {
            return;
        }
        let claim = SeatClaim {
            call: invoke.id,
            buyer: invoke.orders.first().map_or(invoke.id.worker, |order| order.buyer),
            sent: invoke.sent,
            won_at: matches!(&returned.outcome, CallOutcome::Ok(response) if response.wrote()).then_some(returned.done),
        };
        for seat in seats.filter(|seat| self.last_sold.iter().any(|(last, _)| last == *seat) || !is_sold(seat)) {
            self.claims.entry(seat.clone()).or_default().push(claim);
        }
    }

    pub(super) fn sold(&mut self, seat: Blob, at: Nanos) {
        self.last_sold.retain(|(earlier, _)| *earlier != seat);
        self.last_sold.push_back((seat, at));
        if self.last_sold.len() > LAST_SEATS
            && let Some((earlier, _)) = self.last_sold.pop_front()
        {
            self.claims.remove(&earlier);
        }
    }

    pub(super) fn racers(&self) -> Option<Racers> {
        let seats = || self.last_sold.iter().filter_map(|(seat, delivered)| Some((self.claims.get(seat)?, *delivered)));
        let transactions = seats().flat_map(|(claims, _)| claims).map(|claim| claim.call).unique().count() as u64;
        let in_time = seats().flat_map(|(claims, delivered)| {
            // The first sign of the sale is the winner's response or its revision, whichever came first.
            let sold_at = claims.iter().filter_map(|claim| claim.won_at).max().map_or(delivered, |won_at| won_at.min(delivered));
            claims.iter().filter(move |claim| claim.sent <= sold_at)
        });
        let buyers = in_time.map(|claim| claim.buyer).unique().count() as u64;
        (self.last_sold.len() == LAST_SEATS).then_some(Racers { transactions, buyers })
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_history::annotation::Purpose;
    use ticketcd_history::request::{Request, Txn};
    use ticketcd_history::{MemberIndex, OrderKey};

    use super::*;

    #[test]
    fn a_buyer_counts_once_however_often_it_resends_and_not_at_all_if_it_came_after_the_sale() {
        let mut race = Race::default();
        let seats = ["1", "2", "3", "4", "5"].map(Blob::from);
        seats.iter().for_each(|seat| race.sold(seat.clone(), 100));
        for (sequence, (buyer, sent)) in (1..).zip([(1, 10), (1, 20), (1, 110), (2, 99), (3, 101)]) {
            let (id, orders) = (CallId { worker: buyer, sequence }, vec![OrderKey { buyer, sequence: 1 }]);
            let request = Request::Txn(Txn::default());
            let invoke = Invoke { id, member: MemberIndex(0), sent, purpose: Purpose::Purchase, orders, request };
            let outcome = CallOutcome::Unknown { code: CallOutcome::TIMEOUT.to_owned(), message: String::new() };
            race.call(&invoke, &Return { id, done: sent + 5, outcome, retried: false }, seats[..2].iter(), |_| true);
        }
        assert!(matches!(race.racers(), Some(Racers { transactions: 5, buyers: 2 })));
    }
}
