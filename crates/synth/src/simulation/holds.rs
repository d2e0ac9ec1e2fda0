//! A sale with reservations: reserve, then confirm, cancel, or let the lease run out.

use super::orders::{Basket, delete, lines, put, unchanged};
use super::records::json;
use super::{RequestOutcome, SEEDER, Simulation};
use ticketcd_history::annotation::{OrderOutcome, Purpose, RejectionCause};
use ticketcd_history::request::{Compare, CompareTarget, Put, Relation, TxnOp};
use ticketcd_history::{Blob, OrderKey, Revision};
use ticketcd_model::records::HoldRecord;

/// An order whose tickets are reserved.
#[derive(Clone, Debug)]
pub struct HeldOrder {
    pub order: OrderKey,
    pub lease: i64,
    /// The key of the reservation's record.
    pub record: Blob,
    /// The key that carries the lease.
    alive: Blob,
    reserved: Revision,
}

impl HeldOrder {
    /// The record is unchanged, and the key with the lease exists, or does not.
    fn compares(&self, is_alive: bool) -> Vec<Compare> {
        let relation = if is_alive { Relation::Greater } else { Relation::Equal };
        let alive = Compare { key: self.alive.clone(), range_end: Blob::default(), target: CompareTarget::CreateRevision(0), relation };
        vec![unchanged(self.record.clone(), self.reserved), alive]
    }
}

impl Simulation {
    /// Reserves: stock goes down, the record and the key with the lease are written. `Err` when it is sold out.
    pub fn reserve(&mut self, buyer: u32, user: &str, event: &str, items: &[(&str, i64)], ttl: i64) -> Result<HeldOrder, OrderKey> {
        let basket = self.read(buyer, user, event, items)?;
        Ok(self.reserve_seen(&basket, ttl))
    }

    /// Reserves what was seen just now, whether it is enough or not.
    pub(crate) fn reserve_seen(&mut self, basket: &Basket, ttl: i64) -> HeldOrder {
        let order = basket.order;
        let lease = self.grant(order.buyer, ttl);
        let id = self.order_id(order);
        let (record, alive) = (self.keys.hold(&basket.event, &id), self.keys.hold_alive(&basket.event, &id));
        let mut compares = basket.compares();
        compares.push(unchanged(record.clone(), 0));
        let mut changes = self.stock_changes(basket);
        changes.push(put(record.clone(), hold_record(basket)));
        changes.push(TxnOp::Put(Put { key: alive.clone(), lease, ..Put::default() }));
        self.transact(basket.caller(), compares, changes, RequestOutcome::Responded);
        HeldOrder { order, lease, record, alive, reserved: self.revision() }
    }

    /// Confirms a reservation: it becomes a purchase, unless it is over.
    pub fn confirm(&mut self, held: &HeldOrder, outcome: RequestOutcome) {
        self.confirm_with_compares(held, held.compares(true), outcome);
    }

    /// Confirms a reservation with other compares than it should.
    pub fn confirm_with_compares(&mut self, held: &HeldOrder, compares: Vec<Compare>, outcome: RequestOutcome) {
        self.confirm_deleting(held, compares, &[&held.record, &held.alive], outcome);
    }

    /// Confirms a reservation and forgets to delete its record.
    pub(crate) fn confirm_and_keep(&mut self, held: &HeldOrder) {
        self.confirm_deleting(held, held.compares(true), &[&held.alive], RequestOutcome::Responded);
    }

    fn confirm_deleting(&mut self, held: &HeldOrder, mut compares: Vec<Compare>, deleted: &[&Blob], outcome: RequestOutcome) {
        let basket = self.basket(held.order);
        let purchases = self.keys.purchase(&basket.user, &basket.event);
        let basket = self.fill(basket, [purchases], false);
        compares.extend(basket.compares());
        let mut changes: Vec<TxnOp> = deleted.iter().map(|key| delete(key)).collect();
        changes.push(self.entry(&basket));
        match self.transact(basket.caller(), compares, changes, outcome) {
            Some(OrderOutcome::Conflict) => self.reject(held.order, "the hold expired"),
            outcome => _ = self.close_after(&basket, outcome, 1),
        }
    }

    /// The buyer gives its reservation up: the stock goes back.
    pub fn let_go(&mut self, held: &HeldOrder) {
        self.give_back(held, (held.order.buyer, Purpose::Purchase), held.compares(true), &[&held.record, &held.alive]);
        self.reject(held.order, "given up");
    }

    /// A reservation that expired is released: the stock goes back.
    pub fn release(&mut self, held: &HeldOrder) {
        self.give_back(held, (SEEDER, Purpose::Release), held.compares(false), &[&held.record, &held.alive]);
    }

    /// A reservation is released whatever its state: a strategy that forgets to look.
    pub fn release_without_compares(&mut self, held: &HeldOrder) {
        self.give_back(held, (SEEDER, Purpose::Release), Vec::new(), &[&held.record, &held.alive]);
    }

    /// A reservation that is alive is released: a strategy that takes the wrong key for the one that keeps it alive.
    pub(crate) fn release_alive(&mut self, held: &HeldOrder) {
        self.give_back(held, (SEEDER, Purpose::Release), Vec::new(), &[&held.record]);
    }

    /// A reservation that ended is written again without taking stock: a buyer that resends half of its request.
    pub(crate) fn reserve_without_stock(&mut self, held: &HeldOrder) {
        let basket = self.basket(held.order);
        let record = put(held.record.clone(), hold_record(&basket));
        self.transact(basket.caller(), Vec::new(), vec![record], RequestOutcome::Responded);
    }

    /// The order ends without tickets.
    pub(crate) fn reject(&mut self, order: OrderKey, reason: &str) {
        self.close(order, OrderOutcome::Rejected { reason: reason.to_owned(), cause: RejectionCause::NotPaid }, 0, 1);
    }

    fn give_back(&mut self, held: &HeldOrder, (worker, purpose): (u32, Purpose), mut compares: Vec<Compare>, deleted: &[&Blob]) {
        let mut basket = self.basket(held.order);
        basket.takes = basket.items.iter().map(|(kind, quantity)| (self.keys.ticket(&basket.event, kind), -quantity)).collect();
        let counter = self.keys.event(&basket.event);
        let basket = self.fill(basket, [counter], false);
        compares.extend(basket.compares());
        let mut changes = self.stock_changes(&basket);
        changes.extend(deleted.iter().map(|key| delete(key)));
        self.transact((worker, purpose, vec![held.order]), compares, changes, RequestOutcome::Responded);
    }
}

fn hold_record(basket: &Basket) -> Blob {
    json(&HoldRecord { user: basket.user.clone(), tickets: lines(&basket.items) })
}
