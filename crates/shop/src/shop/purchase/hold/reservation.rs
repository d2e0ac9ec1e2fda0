//! What the steps of a reservation write: computed from the stock as seen. Pure, and exact.

use ticketcd_history::annotation::OrderOutcome;
use ticketcd_history::request::{Put, Txn, TxnOp, TxnResponse};
use ticketcd_history::{Blob, Revision};
use ticketcd_model::records::HoldRecord;
use ticketcd_model::{Cents, Keyspace};

use crate::shop::purchase::stock::{ReadError, Stock, found, raw};
use crate::shop::purchase::write::{Change, transaction};
use crate::shop::{Order, Shop, delete, get, json, put, unchanged};

/// A reservation with the record of it in the shop.
#[derive(Debug)]
pub struct HoldEntry {
    /// The order's id.
    pub order: String,
    /// What is reserved.
    pub record: HoldRecord,
    /// The revision it was written at; 0 before.
    pub revision: Revision,
}

impl HoldEntry {
    /// The keys of its record, and of what marks it as alive.
    pub fn keys(&self, keys: &Keyspace, event: &str) -> [Blob; 2] {
        [keys.hold(event, &self.order), keys.hold_alive(event, &self.order)]
    }
}

/// Tickets for one order, out of the stock.
#[derive(Debug)]
pub struct Reservation {
    pub entry: HoldEntry,
    pub paid: Cents,
    /// What it changes in the stock.
    changes: Vec<Change>,
    after: Stock,
}

impl Reservation {
    /// Reserves the items of an order from the stock.
    ///
    /// # Errors
    /// The outcome of the order.
    pub fn of(shop: &Shop, stock: &Stock, order: &Order) -> Result<Self, OrderOutcome> {
        let mut after = stock.clone();
        let (tickets, paid) = after.take(order, None)?;
        let record = HoldRecord { user: order.user.clone(), tickets };
        let entry = HoldEntry { order: shop.order_id(order.key), record, revision: 0 };
        Ok(Self { entry, paid, changes: after.changes(&shop.keys, order), after })
    }

    /// Takes the tickets out of the stock and records for whom. The failure branch reads what the next attempt needs.
    pub fn reserve(&self, shop: &Shop, order: &Order, lease: i64) -> Txn {
        let [record, alive] = self.entry.keys(&shop.keys, &order.event);
        let mut changes = self.changes.clone();
        changes.push((put(record, json(&self.entry.record)), 0));
        let mut txn = transaction(shop, order, changes);
        txn.success.push(TxnOp::Put(Put { key: alive, lease, ..Put::default() }));
        txn
    }

    /// Sets the revision at which it was reserved.
    pub fn reserved_at(mut self, revision: Revision) -> Self {
        self.after.written_at(revision);
        self.entry.revision = revision;
        self
    }

    /// Replaces both keys by an entry in the purchases, if both are as they were reserved. Returns the stock after it, too.
    ///
    /// # Errors
    /// The outcome of the order when the purchase key does not contain a JSON array.
    pub fn confirm(&self, shop: &Shop, order: &Order) -> Result<(Txn, Stock), OrderOutcome> {
        let mut after = self.after.clone();
        let (purchases, seen) = after.enter(shop, order, self.entry.record.tickets.clone())?;
        let held = self.entry.keys(&shop.keys, &order.event);
        let mut compares: Vec<_> = held.iter().map(|key| unchanged(key.clone(), self.entry.revision)).collect();
        compares.push(unchanged(purchases.key.clone(), seen));
        let failure = compares.iter().map(|compare| TxnOp::Range(get(compare.key.clone()))).collect();
        let mut success: Vec<_> = held.into_iter().map(|key| TxnOp::Delete(delete(get(key)))).collect();
        success.push(TxnOp::Put(purchases));
        Ok((Txn { compares, success, failure }, after))
    }

    /// Whether the reservation is as it was, by the responses of a confirmation that failed: then the purchases of the user had changed.
    /// Else its lease has expired, or its tickets are already returned. Remembers the purchases that were read there.
    ///
    /// # Errors
    /// When the responses do not fit the request.
    pub fn is_alive(&mut self, responses: &[TxnResponse]) -> Result<bool, ReadError> {
        let [record, alive, purchases] = responses else { return Err(ReadError::Shape) };
        self.after.purchases = raw(found(purchases)?);
        self.after.user = Some(self.entry.record.user.clone());
        let is_unchanged = |response| Ok::<_, ReadError>(found(response)?.first().is_some_and(|kv| kv.mod_revision == self.entry.revision));
        Ok(is_unchanged(record)? && is_unchanged(alive)?)
    }
}
