//! A sale by seat.

use super::{Demand, RequestOutcome, SaleGenerator};
use crate::mutation::Mutation;
use ticketcd_history::OrderKey;
use ticketcd_history::annotation::OrderOutcome;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::event::Event;

/// The share of orders that have a rival for their seats.
const RACES_PERMILLE: u64 = 150;

impl SaleGenerator<'_> {
    pub(super) fn sell_seats(&mut self) {
        let Demand { buyer, user, event, items } = self.demand();
        let mut seats = Vec::new();
        for &(kind, quantity) in &items {
            let free = self.free_seats(&event, kind, quantity as usize);
            if free.len() < quantity as usize {
                let order = self.shop.place(buyer, &user, &event, &items);
                self.shop.end_without_seats(order);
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
        let first = self.random.below(self.stock as u64) as u32 + 1;
        let hall = self.open_seats.entry((event.to_owned(), kind.to_owned())).or_insert_with(|| (1..=self.stock as u32).collect());
        let mut free = Vec::new();
        let mut taken = Vec::new();
        for &seat in hall.range(first..).chain(hall.range(..first)) {
            if free.len() == wanted {
                break;
            }
            let is_free = self.shop.value(&self.shop.keys().seat(event, kind, seat)).is_none();
            if is_free { &mut free } else { &mut taken }.push(seat);
        }
        for seat in taken {
            hall.remove(&seat);
        }
        free
    }

    /// Lets buyers look at the seats of an order again, because it is being cancelled.
    pub(super) fn reopen_seats(&mut self, order: OrderKey) {
        let basket = self.shop.basket(order);
        for (kind, seat) in basket.seats {
            if let Some(hall) = self.open_seats.get_mut(&(basket.event.clone(), kind)) {
                hall.insert(seat);
            }
        }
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
