//! A sale under locks, whose leases expire now and then while another client waits.

use super::{Demand, RequestOutcome, SaleGenerator, Strategy};
use crate::mutation::Mutation;
use crate::run::SECOND;

/// Seconds granted to the holder of a lock, and to a client that waits for one.
const TTL_SECONDS: i64 = 10;
const WAITING_TTL_SECONDS: i64 = 60;

/// The share of orders that receive no response.
const UNKNOWN_PERMILLE: u64 = 10;

impl SaleGenerator<'_> {
    pub(super) fn sell_under_lock(&mut self) {
        let is_fenced = self.strategy == Strategy::FencedLock;
        let Demand { buyer, user, event, items } = self.demand();
        let lock = self.shop.lock(buyer, &event, TTL_SECONDS);
        // The waiting client is another worker: a worker makes one call at a time.
        let waiter = buyer + self.size.buyers;
        let waiting = self.random.permille(150).then(|| self.shop.ask_for_lock(waiter, &event, WAITING_TTL_SECONDS));
        let outcome = if self.random.permille(UNKNOWN_PERMILLE) { RequestOutcome::UnknownApplied } else { RequestOutcome::Responded };
        let order = match self.shop.read(buyer, &user, &event, &items) {
            Ok(basket) => {
                // Without a fence the write would be applied: that would not be a valid run.
                if is_fenced && self.random.permille(80) {
                    self.shop.expire(lock.lease);
                }
                self.shop.commit(if is_fenced { basket.fenced_by(&lock) } else { basket }, false, outcome)
            }
            Err(order) => order,
        };
        self.shop.forget(order);
        self.shop.unlock(buyer, &lock);
        if let Some(waiting) = waiting {
            self.shop.grant_lock(&waiting);
            self.shop.revoke(waiter, waiting.lease);
        }
    }

    pub(super) fn mutate_lock(&mut self, mutation: Mutation) -> bool {
        let Demand { buyer, user, event, items } = self.demand();
        let lock = self.shop.lock(buyer, &event, TTL_SECONDS);
        match mutation {
            Mutation::LostLease => {
                self.shop.deny_lease(buyer, lock.lease);
                self.shop.revoke(buyer, lock.lease);
                return true;
            }
            Mutation::EarlyLockExpiry => {
                self.shop.wait(SECOND);
                self.shop.expire_at_once(lock.lease);
                return true;
            }
            _ => {}
        }
        // A client that waits for the lock receives the response that it holds it.
        let waiter = buyer + self.size.buyers;
        let waiting = self.shop.ask_for_lock(waiter, &event, TTL_SECONDS);
        self.shop.grant_lock(&waiting);
        let basket = self.shop.read(waiter, &user, &event, &items);
        let bought = basket.map(|basket| self.shop.commit(basket.fenced_by(&waiting), false, RequestOutcome::Responded));
        self.shop.unlock(buyer, &lock);
        self.shop.unlock(waiter, &waiting);
        bought.is_ok()
    }
}
