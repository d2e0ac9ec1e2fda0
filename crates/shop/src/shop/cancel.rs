//! Cancelling an order. Safe under every strategy that compares the revisions of what it writes.
//!
//! **Idea.** A cancellation is an order of its own with negative quantities: the same array gets one more entry, which names
//! the order that it cancels and repeats its unit prices. Nothing is ever removed, so that the sum over the array is always
//! what the user has, and a lost entry stays a lost entry.
//!
//! **Where the tickets go.** To where the stock is when it is read: to a shard of the ticket while its stock is split into
//! shards (the ticket and the event's count stay as they are, as in a purchase from a shard), else to the ticket and the
//! event. The keys of its seats are deleted, and while their hall is open that is all it takes to put them on sale again.
//!
//! **Compares.** As in the optimistic purchase, the transaction compares the revision of the last write of *every* key that it
//! writes. The purchase array is one of them: that the order is there and not yet cancelled is known of the very value
//! that the transaction replaces, so that two cancellations of one order cannot both happen.
//!
//! **Cost.** Two round trips: the prices that were paid are in the array and nowhere else. A conflict costs one more, for
//! the failure branch reads the same keys. A cancellation without a response is never tried again.

use ticketcd_client::etcd::RecordingClient;
use ticketcd_history::annotation::{CancelPlaced, OrderOutcome, Purpose, RejectionCause};
use ticketcd_history::request::{KeyValue, Txn, TxnOp};
use ticketcd_history::{Blob, Nanos, OrderKey};
use ticketcd_model::Cents;
use ticketcd_model::records::{HallRecord, Purchase, PurchasedTicket, parse_purchases};

use super::purchase::refusal::rejected;
use super::purchase::stock::{ReadError, Stock, fetch, found, reads_with_parts, record};
use super::purchase::write::{append, change, price_of, put_if_unchanged};
use super::purchase::{BuyerState, PurchaseResult, Receipt, RetryPolicy, TxnOutcome, send};
use super::{Order, Shop, delete, get, json, put, scan, unchanged};

/// A cancellation of an order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cancel {
    /// Its own key: it is an order too.
    pub key: OrderKey,
    pub order: Order,
    /// When it was meant to start.
    pub due: Nanos,
}

impl Cancel {
    /// The cancellation as it is recorded when its buyer starts it at `sent`.
    pub fn placed(&self, sent: Nanos) -> CancelPlaced {
        CancelPlaced {
            order: self.key,
            cancels: self.order.key,
            user: self.order.user.as_str().into(),
            event: self.order.event.as_str().into(),
            items: self.order.items.iter().map(|(kind, quantity)| (kind.as_str().into(), -quantity)).collect(),
            due: self.due,
            sent,
        }
    }
}

/// How orders are cancelled: the attempts, and the pauses between them.
#[derive(Clone, Copy, Debug)]
pub struct Cancelling(pub RetryPolicy);

impl Cancelling {
    /// Cancels the order. `Sold` means that the cancellation was applied; the amount paid is then negative.
    pub async fn cancel(&self, shop: &Shop, caller: &mut RecordingClient, state: &mut BuyerState, cancel: &Cancel) -> PurchaseResult {
        state.forget_cancelled(&cancel.order.event);
        let Order { event, user, .. } = &cancel.order;
        let reads = || [reads_with_parts(&shop.keys, event, user), vec![TxnOp::Range(scan(shop.keys.halls_of(Some(event))))]].concat();
        let mut attempts = 0;
        let cancelling = async {
            let mut responses = fetch(caller, Purpose::Cancel, reads(), true).await?;
            while attempts < self.0.attempts_max {
                self.0.back_off(attempts, state).await;
                let halls = found(responses.last().ok_or(ReadError::Shape)?)?;
                let Refund { txn, tickets, seats, paid } = work_out(shop, &Stock::parse(&shop.keys, &responses)?, halls, cancel)?;
                attempts += 1;
                // The failure branch reads what the next attempt needs.
                match send(caller, Purpose::Cancel, cancel.key, Txn { failure: reads(), ..txn }).await? {
                    TxnOutcome::Applied(revision) => {
                        shop.strategy.cancelled(event, &tickets);
                        state.gate.iter().for_each(|gate| gate.seats_returned(seats.iter()));
                        return Ok(Receipt { revision, paid });
                    }
                    TxnOutcome::Conflict(now) => responses = now,
                }
            }
            Err(OrderOutcome::Conflict)
        };
        PurchaseResult::new(cancelling.await, attempts)
    }
}

/// A computed cancellation, before it is sent. Its quantities and its amount are negative.
struct Refund {
    txn: Txn,
    tickets: Vec<PurchasedTicket>,
    /// The keys of the seats that it frees.
    seats: Vec<Blob>,
    paid: Cents,
}

fn work_out(shop: &Shop, stock: &Stock, halls: &[KeyValue], cancel: &Cancel) -> Result<Refund, OrderOutcome> {
    let order = &cancel.order;
    let bought = tickets_of(shop, stock, cancel)?;
    let missing = |key: &Blob| rejected(RejectionCause::NotFound, format!("{} does not exist", key.to_text()));
    let overflow = || rejected(RejectionCause::Overflow, "a count or an amount overflows");
    let event_key = shop.keys.event(&order.event);
    let mut event = stock.event.clone().ok_or_else(|| missing(&event_key))?;
    let left = event.value.current_quantity;
    let (mut changes, mut lines, mut open_halls) = (Vec::new(), Vec::new(), Vec::new());
    for line in bought {
        // Data of the original project has none.
        line.price.ok_or_else(|| rejected(RejectionCause::UnreadableValue, "the price paid for the order is not recorded"))?;
        let more = |quantity: i64| quantity.checked_add(line.quantity).ok_or_else(overflow);
        let parts: Vec<_> = stock.parts_of(&line.kind).collect();
        // Any part is correct. Cancellations are spread over the parts to avoid conflicts.
        let turn = (cancel.key.buyer.wrapping_add(cancel.key.sequence) as usize).checked_rem(parts.len());
        let hall_key = shop.keys.hall(&order.event, &line.kind);
        if let Some(hall) = halls.iter().find(|hall| hall.key == hall_key) {
            if !record::<HallRecord>(hall)?.value.is_open {
                return Err(rejected(RejectionCause::StrategyEnded, "the seats are being counted at the end of the sale"));
            }
            open_halls.push(unchanged(hall_key, hall.mod_revision));
        } else if let Some(mut part) = turn.map(|turn| parts[turn].clone()) {
            part.left = more(part.left)?;
            changes.push(part.change(&shop.keys, &order.event));
        } else {
            let key = shop.keys.ticket(&order.event, &line.kind);
            let mut ticket = stock.tickets.get(&line.kind).ok_or_else(|| missing(&key))?.clone();
            ticket.value.current_quantity = more(ticket.value.current_quantity)?;
            event.value.current_quantity = more(event.value.current_quantity)?;
            changes.push(change(key, &mut ticket));
        }
        lines.push(PurchasedTicket { quantity: -line.quantity, ..line });
    }
    if event.value.current_quantity != left {
        changes.push(change(event_key, &mut event));
    }
    let paid = price_of(&lines).map_err(|_| overflow())?;
    let (id, cancels) = (Some(shop.order_id(cancel.key)), Some(shop.order_id(order.key)));
    let element = Purchase { id, date: shop.date.to_string(), tickets: lines, cancels };
    let purchases = append(stock.purchases.value.as_bytes(), json(&element).as_bytes())?;
    changes.push((put(shop.keys.purchase(&order.user, &order.event), purchases), stock.purchases.mod_revision));
    let mut txn = put_if_unchanged(changes, Vec::new());
    txn.compares.extend(open_halls);
    // The purchases show that the seats are still this order's, so they need no compare.
    let seats = element.tickets.iter().flat_map(|line| line.seats.iter().map(|seat| shop.keys.seat(&order.event, &line.kind, *seat)));
    let seats: Vec<Blob> = seats.collect();
    txn.success.extend(seats.iter().map(|key| TxnOp::Delete(delete(get(key.clone())))));
    Ok(Refund { txn, tickets: element.tickets, seats, paid })
}

/// The tickets of the order, if it is entered and not cancelled.
fn tickets_of(shop: &Shop, stock: &Stock, cancel: &Cancel) -> Result<Vec<PurchasedTicket>, OrderOutcome> {
    let no_order = || rejected(RejectionCause::NotFound, "there is no such order");
    if stock.purchases.mod_revision == 0 {
        return Err(no_order());
    }
    let key = || shop.keys.purchase(&cancel.order.user, &cancel.order.event).to_text();
    let purchases = parse_purchases(stock.purchases.value.as_bytes()).map_err(|source| ReadError::Json { key: key(), source })?;
    let id = shop.order_id(cancel.order.key);
    if purchases.iter().any(|purchase| purchase.cancels.as_ref() == Some(&id)) {
        return Err(rejected(RejectionCause::Cancelled, "it is already cancelled"));
    }
    let bought = purchases.into_iter().find(|purchase| purchase.id.as_ref() == Some(&id));
    Ok(bought.ok_or_else(no_order)?.tickets)
}
