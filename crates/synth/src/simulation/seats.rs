//! A sale by seat: the halls are opened before it, and their seats are subtracted from the counters after it.

use super::Simulation;
use super::orders::{Basket, delete, put};
use super::records::json;
use ticketcd_history::annotation::OrderOutcome;
use ticketcd_history::{Blob, OrderKey};
use ticketcd_model::records::HallRecord;

impl Simulation {
    pub fn open_halls(&mut self, event: &str) {
        let halls: Vec<Blob> = self.under(self.keys.tickets_of(event)).iter().map(|(kind, _)| self.keys.hall(event, kind)).collect();
        let basket = self.look_as_settler(halls.clone());
        self.settle_as(&basket, halls.into_iter().map(|hall| put(hall, json(&HallRecord { is_open: true }))).collect());
    }

    pub fn close_halls(&mut self, event: &str) {
        for (kind, ticket) in self.under(self.keys.tickets_of(event)) {
            let mut basket = self.look_as_settler([ticket.clone(), self.keys.event(event)]);
            basket.event = event.to_owned();
            basket.takes = vec![(ticket, self.seats_taken(event, &kind))];
            self.settle_as(&basket, [self.stock_changes(&basket), vec![delete(&self.keys.hall(event, &kind))]].concat());
        }
    }

    fn seats_taken(&self, event: &str, kind: &str) -> i64 {
        let seats = self.keys.count_seats(event, kind);
        self.etcd.cluster.keys.range(&seats.key, &seats.range_end).len() as i64
    }

    /// The first half of an order for these seats: it is placed, and its buyer looks at the seats and at the user's purchases.
    pub fn read_seats(&mut self, buyer: u32, user: &str, event: &str, seats: &[(&str, u32)]) -> Basket {
        let items: Vec<_> = seats.chunk_by(|one, next| one.0 == next.0).map(|line| (line[0].0, line.len() as i64)).collect();
        let order = self.place(buyer, user, event, &items);
        self.placed.entry(order).and_modify(|basket| basket.seats = seats.iter().map(|(kind, seat)| ((*kind).to_owned(), *seat)).collect());
        let keys: Vec<Blob> = seats.iter().map(|(kind, seat)| self.keys.seat(event, kind, *seat)).collect();
        self.fill(self.basket(order), keys.into_iter().chain([self.keys.purchase(user, event)]), false)
    }

    /// An order ends as sold out, after a read that was sent for it.
    pub fn end_without_seats(&mut self, order: OrderKey) {
        let basket = self.basket(order);
        let hall = self.keys.hall(&basket.event, &basket.items[0].0);
        self.fill(basket, [hall], false);
        self.close(order, OrderOutcome::SoldOut, 0, 0);
    }
}
