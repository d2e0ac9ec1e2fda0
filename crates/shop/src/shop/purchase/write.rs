//! Computes how an order changes the stock, and builds the transaction that writes those changes. Nothing here sends a request.

use ticketcd_history::annotation::{OrderOutcome, RejectionCause};
use ticketcd_history::request::{Put, Txn, TxnOp};
use ticketcd_history::{Blob, Revision};
use ticketcd_model::records::{Purchase, PurchasedTicket, Shard};
use ticketcd_model::{Cents, Keyspace};

use super::refusal::rejected;
use super::stock::{Part, Seen, Stock, reads};
use crate::shop::{Order, Shop, json, put, unchanged};

/// A put, and the `mod_revision` of the value that it was computed from. The revision is 0 if the key did not exist.
pub type Change = (Put, Revision);

/// A computed purchase, before it is sent.
#[derive(Debug)]
pub struct Write {
    pub txn: Txn,
    pub paid: Cents,
    /// The stock after the purchase. The changed keys have revision 0 until the write's revision is known.
    pub after: Stock,
}

/// Builds the transaction that buys an order from `stock`, at the prices of `quote` if there is one.
///
/// On success, `stock` is left empty, and the updated stock is in [`Write::after`].
///
/// # Errors
/// The outcome of an order that this stock cannot fulfil. The caller must make sure that the stock is current before it relies on that.
pub fn decide(shop: &Shop, stock: &mut Stock, order: &Order, quote: Option<&Stock>) -> Result<Write, OrderOutcome> {
    // Subtract the ordered tickets from the stock.
    let (purchased_tickets, paid) = stock.take(order, quote)?;
    let mut stock_after = std::mem::take(stock);

    // Write the reduced counters, and append the order to the user's purchases.
    let mut changes = stock_after.changes(&shop.keys, order);
    let user_purchases_change = stock_after.enter(shop, order, purchased_tickets)?;
    changes.push(user_purchases_change);
    Ok(Write { txn: transaction(shop, order, changes), paid, after: stock_after })
}

impl Stock {
    /// Takes what an order asks for, all of it or nothing. Returns the lines of the purchase, and what they cost.
    ///
    /// # Errors
    /// As for [`decide`].
    pub fn take(&mut self, order: &Order, quote: Option<&Self>) -> Result<(Vec<PurchasedTicket>, Cents), OrderOutcome> {
        let mut event_left = self.left_of_event(order)?;
        let mut lines = Vec::with_capacity(order.items.len());
        for (kind, quantity) in &order.items {
            let ticket = self.tickets.get(kind).ok_or_else(no_ticket)?;
            if ticket.value.current_quantity < *quantity {
                return Err(OrderOutcome::SoldOut);
            }
            event_left =
                event_left.checked_sub(*quantity).ok_or_else(|| rejected(RejectionCause::Overflow, "the event's count overflows"))?;
            let price = quote.unwrap_or(&*self).tickets.get(kind).ok_or_else(no_ticket)?.value.price;
            lines.push(PurchasedTicket { kind: kind.clone(), quantity: *quantity, price: Some(price), seats: Vec::new() });
        }
        let paid = price_of(&lines)?;
        for (kind, quantity) in &order.items {
            if let Some(ticket) = self.tickets.get_mut(kind) {
                ticket.value.current_quantity -= quantity;
            }
        }
        if let Some(event) = &mut self.event {
            event.value.current_quantity = event_left;
        }
        Ok((lines, paid))
    }

    /// How many tickets the order's event has left. Rejects the order if it is invalid, or if its event does not exist.
    pub fn left_of_event(&self, order: &Order) -> Result<i64, OrderOutcome> {
        match (order.fault(), &self.event) {
            (Some(fault), _) => Err(rejected(RejectionCause::InvalidOrder, fault)),
            (None, None) => Err(rejected(RejectionCause::NotFound, "no such event")),
            (None, Some(event)) => Ok(event.value.current_quantity),
        }
    }

    /// The writes for the records that [`take`](Self::take) has changed: the order's tickets and the event.
    pub fn changes(&mut self, keys: &Keyspace, order: &Order) -> Vec<Change> {
        let mut changes = Vec::with_capacity(order.items.len() + 2);
        for (kind, _) in &order.items {
            if let Some(ticket) = self.tickets.get_mut(kind) {
                changes.push(change(keys.ticket(&order.event, kind), ticket));
            }
        }
        if let Some(event) = &mut self.event {
            changes.push(change(keys.event(&order.event), event));
        }
        changes
    }

    /// Appends a purchase of these lines to the user's purchases, and returns the write for that key.
    ///
    /// # Errors
    /// A rejection, if the user's purchase key does not contain a JSON array.
    pub fn enter(&mut self, shop: &Shop, order: &Order, lines: Vec<PurchasedTicket>) -> Result<Change, OrderOutcome> {
        let element = Purchase { id: Some(shop.order_id(order.key)), date: shop.date.to_string(), tickets: lines, cancels: None };
        if self.user.as_ref() != Some(&order.user) {
            // Assume that this user has no purchases yet. If that is wrong, the compare fails.
            self.user = Some(order.user.clone());
            self.purchases = Seen::default();
        }
        self.purchases.value = append(self.purchases.value.as_bytes(), json(&element).as_bytes())?;
        let key = shop.keys.purchase(&order.user, &order.event);
        Ok((put(key, self.purchases.value.clone()), self.purchases.mod_revision))
    }

    /// Notes the revision at which every [`change`] of the event, its tickets and their parts was written.
    pub fn written_at(&mut self, revision: Revision) {
        let event = self.event.as_mut().map(|event| &mut event.mod_revision);
        let tickets = self.tickets.values_mut().map(|ticket| &mut ticket.mod_revision);
        let parts = self.parts.iter_mut().map(|part| &mut part.mod_revision);
        for mod_revision in event.into_iter().chain(tickets).chain(parts) {
            // `change` has set the revision of each changed key to 0.
            if *mod_revision == 0 {
                *mod_revision = revision;
            }
        }
    }

    /// The stock after a purchase was written at `revision`.
    pub fn sold_at(mut self, revision: Revision) -> Self {
        self.written_at(revision);
        self.purchases.mod_revision = revision;
        self
    }
}

impl Part {
    pub fn change(&mut self, keys: &Keyspace, event: &str) -> Change {
        let key = keys.shard(event, &self.kind, self.number);
        (put(key, json(&Shard { current_quantity: self.left })), std::mem::take(&mut self.mod_revision))
    }
}

pub fn no_ticket() -> OrderOutcome {
    rejected(RejectionCause::NotFound, "no such ticket type")
}

/// The total price of these lines. Rejects the order if the total overflows.
pub fn price_of(lines: &[PurchasedTicket]) -> Result<Cents, OrderOutcome> {
    let price: i128 = lines.iter().map(|line| line.price.unwrap_or(Cents(0)).times(line.quantity)).sum();
    i64::try_from(price).map(Cents).map_err(|_| rejected(RejectionCause::Overflow, "the price is too large"))
}

/// Returns the write for a changed record. The record's new revision is not known until the write is applied, so it is set to 0 for now.
/// A compare with 0 always fails for a key that exists.
pub fn change<T: serde::Serialize>(key: Blob, seen: &mut Seen<T>) -> Change {
    (put(key, json(&seen.value)), std::mem::take(&mut seen.mod_revision))
}

/// The conditional transaction that makes the changes of an order. Its failure branch reads what the next attempt needs.
pub fn transaction(shop: &Shop, order: &Order, changes: Vec<Change>) -> Txn {
    put_if_unchanged(changes, reads(&shop.keys, &order.event, &[&order.user]))
}

/// Builds a transaction that applies all changes only if *every* key still has the revision that its new value was computed from.
/// Comparing quantities would not be enough, because a quantity may have changed and then changed back.
pub fn put_if_unchanged(changes: Vec<Change>, failure: Vec<TxnOp>) -> Txn {
    let compares = changes.iter().map(|(put, revision)| unchanged(put.key.clone(), *revision)).collect();
    let success = changes.into_iter().map(|(put, _)| TxnOp::Put(put)).collect();
    Txn { compares, success, failure }
}

/// A JSON array with more elements: `elements` is one, or several with commas between them. What is there stays as it is,
/// byte for byte; a single object, which the original sometimes wrote, becomes the first element. Anything else rejects the order.
pub fn append(array: &[u8], elements: &[u8]) -> Result<Blob, OrderOutcome> {
    let inner = inner(array)?;
    let comma: &[u8] = if inner.is_empty() { b"" } else { b"," };
    let parts: [&[u8]; 5] = [b"[", inner, comma, elements, b"]"];
    Ok(parts.concat().into())
}

/// What is between the brackets of a JSON array; a single object is taken for an array of one. Anything else rejects the order.
pub fn inner(array: &[u8]) -> Result<&[u8], OrderOutcome> {
    match array.trim_ascii() {
        [b'[', elements @ .., b']'] => Ok(elements.trim_ascii()),
        single @ ([] | [b'{', .., b'}']) => Ok(single),
        _ => Err(rejected(RejectionCause::UnreadableValue, "the purchase key does not contain a JSON array")),
    }
}
