//! A sale by reservations: they are confirmed, cancelled, or expire and are released.

use super::{Demand, RequestOutcome, SaleGenerator};
use crate::mutation::Mutation;
use crate::run::SECOND;
use crate::simulation::HeldOrder;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::request::{Request, ResponseBody, Sort, SortOrder, SortTarget};

/// Open reservations, before some of them end.
const HELD_MAX: usize = 12;

/// Seconds that a reservation is granted.
const TTL_SECONDS: i64 = 60;

impl SaleGenerator<'_> {
    pub(super) fn sell_by_reservation(&mut self) {
        let Demand { buyer, user, event, items } = self.demand();
        match self.shop.reserve(buyer, &user, &event, &items, TTL_SECONDS) {
            Ok(held) => self.held.push(held),
            Err(order) => self.shop.forget(order),
        }
        if self.held.len() >= HELD_MAX {
            for _ in 0..HELD_MAX / 2 {
                let index = self.random.below(self.held.len() as u64) as usize;
                let held = self.held.swap_remove(index);
                self.end_reservation(&held);
            }
        }
    }

    pub(super) fn end_reservations(&mut self) {
        std::mem::take(&mut self.held).iter().for_each(|held| self.end_reservation(held));
    }

    fn end_reservation(&mut self, held: &HeldOrder) {
        let buyer = held.order.buyer;
        match self.random.below(10) {
            0 => {
                self.shop.let_go(held);
                self.shop.revoke(buyer, held.lease);
            }
            1 => {
                // Too late to be confirmed.
                self.shop.expire(held.lease);
                self.shop.confirm(held, RequestOutcome::Responded);
                self.shop.release(held);
            }
            2 => {
                self.shop.keep_alive(buyer, held.lease);
                self.shop.confirm(held, RequestOutcome::UnknownApplied);
            }
            _ => {
                self.shop.confirm(held, RequestOutcome::Responded);
                self.shop.revoke(buyer, held.lease);
                return self.maybe_cancel(held.order, false);
            }
        }
        self.shop.forget(held.order);
    }

    pub(super) fn mutate_reservation(&mut self, mutation: Mutation) -> bool {
        let Demand { buyer, user, event, items } = self.demand();
        match mutation {
            Mutation::WrongOrder => {
                self.list_in_wrong_order(buyer);
                return true;
            }
            Mutation::OverReserved => {
                let all = [(items[0].0, self.left(&event, items[0].0) + 1)];
                let basket = self.shop.read_carelessly(buyer, &user, &event, &all);
                // The reservation is not used again.
                self.shop.reserve_seen(&basket, TTL_SECONDS);
                return true;
            }
            _ => {}
        }
        let Ok(held) = &self.shop.reserve(buyer, &user, &event, &items, TTL_SECONDS) else { return false };
        let shop = &mut self.shop;
        match mutation {
            Mutation::EarlyRelease => shop.release_alive(held),
            Mutation::DoubleRelease => {
                shop.expire(held.lease);
                shop.release(held);
                shop.reserve_without_stock(held);
                shop.release_without_compares(held);
            }
            Mutation::ConfirmedAfterExpiry => {
                shop.expire(held.lease);
                shop.confirm_with_compares(held, Vec::new(), RequestOutcome::Responded);
                return true;
            }
            Mutation::UnreleasedPurchase => {
                shop.confirm_and_keep(held);
                return true;
            }
            Mutation::LeakedHold => shop.expire(held.lease),
            _ => {
                shop.wait(SECOND);
                shop.expire_at_once(held.lease);
                shop.release(held);
            }
        }
        shop.reject(held.order, "the hold is gone");
        true
    }

    /// Lists the last keys of the shop, and receives the first two of them in the wrong order.
    fn list_in_wrong_order(&mut self, worker: u32) {
        let sort = Sort { order: SortOrder::Descend, target: SortTarget::Key };
        let range = ticketcd_history::request::Range { limit: 5, sort, ..self.shop.keys().everything() };
        let response = self.shop.etcd.request((worker, Purpose::Search, Vec::new()), Request::Range(range));
        if let ResponseBody::Range(range) = &mut response.body {
            range.kvs.swap(0, 1);
        }
    }
}
