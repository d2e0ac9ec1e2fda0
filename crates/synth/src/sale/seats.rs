//! A sale by seat.

use super::{Demand, RequestOutcome, SaleGenerator};
use crate::mutation::Mutation;
use ticketcd_history::annotation::OrderOutcome;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::event::Event;

/// The share of orders that have a rival for their seats.
const RACES_PERMILLE: u64 = 150;
/// The seats that a buyer tries, from a random one on. Looking for the last seats would take quadratic time.
const LOOKS_MAX: usize = 1_024;

impl SaleGenerator<'_> {
    pub(super) fn sell_seats(&mut self) {
        let Demand { buyer, user, event, items } = self.demand();
        let mut seats = Vec::new();
        for &(kind, quantity) in &items {
            let free = self.free_seats(&event, kind, quantity as usize);
            if free.len() < quantity as usize {
                // Only a buyer who has seen the whole hall knows that it is sold out.
                let is_known = self.stock <= LOOKS_MAX as i64;
                let order = self.shop.place(buyer, &user, &event, &items);
                self.shop.end_without_seats(order, is_known);
                return self.shop.forget(order);
            }
            seats.extend(free.into_iter().map(|seat| (kind, seat)));
        }
        let basket = self.shop.read_seats(buyer, &user, &event, &seats);
        // A mutation that waits for its occasion needs free seats.
        let is_needed = self.writer.plan.is_pending();
        if self.random.permille(RACES_PERMILLE) {
            let (rival, other) = self.rival(buyer);
            let faster = self.shop.read_seats(rival, &other, &event, &seats[..1]);
            let order = self.shop.commit(faster, true, RequestOutcome::Responded);
            self.maybe_cancel(order, is_needed);
        }
        let outcome = self.outcome();
        let order = self.shop.commit(basket, true, outcome);
        self.maybe_cancel(order, is_needed);
    }

    fn free_seats(&mut self, event: &str, kind: &str, wanted: usize) -> Vec<u32> {
        let (seats, first) = (self.stock as u32, self.random.below(self.stock as u64) as u32);
        let tried = (0..seats).take(LOOKS_MAX).map(|step| (first + step) % seats + 1);
        tried.filter(|seat| self.shop.value(&self.shop.keys().seat(event, kind, *seat)).is_none()).take(wanted).collect()
    }

    pub(super) fn mutate_seats(&mut self, mutation: Mutation) -> bool {
        let Demand { buyer, user, event, items } = self.demand();
        let (kind, (rival, other)) = (items[0].0, self.rival(buyer));
        let [seat, next] = self.free_seats(&event, kind, 2)[..] else { return false };
        let mut basket = self.shop.read_seats(buyer, &user, &event, &[(kind, seat)]);
        if mutation != Mutation::WrongSeatKey {
            let faster =
                self.shop.read_seats(rival, &other, &event, &[(kind, if mutation == Mutation::SeatConfirmedTwice { next } else { seat })]);
            self.shop.commit(faster, true, RequestOutcome::Responded);
        }
        let mut changes = self.shop.changes(&basket);
        let (compares, outcome) = match mutation {
            Mutation::SeatSoldTwice => (Vec::new(), RequestOutcome::Responded),
            Mutation::SeatCompareIgnored => (basket.compares(), RequestOutcome::WrongBranch),
            _ => (basket.compares(), RequestOutcome::Responded),
        };
        if mutation == Mutation::WrongSeatKey {
            let mut wrong = basket.clone();
            wrong.seats[0].1 = next;
            changes[0] = self.shop.changes(&wrong).swap_remove(0);
        }
        let mut outcome = self.shop.transact(basket.caller(), compares, changes, outcome);
        match (mutation, self.shop.etcd.events.last_mut()) {
            (Mutation::SeatConfirmedTwice, _) => basket.seats[0].1 = next,
            (Mutation::SeatCompareIgnored, Some(Event::Return(returned))) => {
                returned.outcome =
                    CallOutcome::Unknown { code: "Unavailable".to_owned(), message: "etcdserver: request timed out".to_owned() };
                outcome = Some(OrderOutcome::Unknown);
            }
            _ => {}
        }
        self.shop.close_after(&basket, outcome, 1);
        true
    }
}
