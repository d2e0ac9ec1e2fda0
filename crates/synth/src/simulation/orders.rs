//! Orders and cancellations, whatever the layout: read, decide, write.

use std::collections::BTreeMap;

use super::etcd::Caller;
use super::locks::LockHolder;
use super::records::{append, json, quantity, with_quantity};
use super::{PRICE, Simulation};
use ticketcd_history::annotation::{CancelPlaced, OrderClosed, OrderOutcome, OrderPlaced, Purpose, RejectionCause};
use ticketcd_history::call::CallOutcome;
use ticketcd_history::event::Event;
use ticketcd_history::request::{Compare, CompareTarget, Delete, KeyValue, Put, Range, Relation, Request, Txn, TxnOp};
use ticketcd_history::{Blob, OrderKey, Revision};
use ticketcd_model::records::{Purchase, PurchasedTicket, Seat};

/// What becomes of the transaction of an order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestOutcome {
    /// It is executed, and the response arrives.
    Responded,
    /// It is executed, and the response is lost.
    UnknownApplied,
    /// It is lost on its way, and the buyer does not know.
    UnknownNotApplied,
    /// It is executed after its sender gave up.
    UnknownLate,
    /// It is refused with a definite error.
    Refused,
    /// The record ends before the response.
    NeverEnded,
    /// Violation: it is refused with a definite error, and executed.
    RefusedButApplied,
    /// Violation: it is acknowledged, and not executed.
    RespondedNotApplied,
    /// Violation: the branch is executed that its compares do not choose.
    WrongBranch,
}

/// What a buyer has seen when it decides.
#[derive(Clone, Debug)]
pub struct Basket {
    pub order: OrderKey,
    purpose: Purpose,
    pub(super) user: String,
    pub(crate) event: String,
    pub(crate) items: Vec<(String, i64)>,
    /// Where it takes its tickets from, and how many.
    pub(crate) takes: Vec<(Blob, i64)>,
    /// The seats that it buys or gives back, each with its ticket type.
    pub(crate) seats: Vec<(String, u32)>,
    cancels: Option<OrderKey>,
    seen: BTreeMap<Blob, Option<KeyValue>>,
    /// The lock whose key its transaction compares, instead of the keys that were read.
    fence: Option<Compare>,
}

impl Simulation {
    /// An order, bought safely: read, decide, one transaction with compares.
    pub fn buy(&mut self, buyer: u32, user: &str, event: &str, items: &[(&str, i64)], outcome: RequestOutcome) -> OrderKey {
        self.read(buyer, user, event, items).map_or_else(|sold_out| sold_out, |basket| self.commit(basket, true, outcome))
    }

    /// The first half of an order: it is placed and the stock in the tickets is read. `Err` with the order when it is sold out.
    pub fn read(&mut self, buyer: u32, user: &str, event: &str, items: &[(&str, i64)]) -> Result<Basket, OrderKey> {
        let order = self.place(buyer, user, event, items);
        self.decide(order, false)
    }

    /// The same with a stale-able, serializable read.
    pub fn read_serializable(&mut self, buyer: u32, user: &str, event: &str, items: &[(&str, i64)]) -> Result<Basket, OrderKey> {
        let order = self.place(buyer, user, event, items);
        self.decide(order, true)
    }

    /// The same by a strategy that does not check the stock.
    pub(crate) fn read_carelessly(&mut self, buyer: u32, user: &str, event: &str, items: &[(&str, i64)]) -> Basket {
        let order = self.place(buyer, user, event, items);
        self.look_at_stock(order, false)
    }

    /// A buyer that knows the stock gives up without reading it again.
    pub fn refuse(&mut self, order: OrderKey) {
        self.close(order, OrderOutcome::SoldOut, 0, 0);
    }

    /// A buyer places an order, and nothing is sent for it yet.
    pub fn place(&mut self, buyer: u32, user: &str, event: &str, items: &[(&str, i64)]) -> OrderKey {
        let order = self.next_order(buyer);
        let items: Vec<(String, i64)> = items.iter().map(|(kind, quantity)| ((*kind).to_owned(), *quantity)).collect();
        let placed = OrderPlaced { order, user: user.into(), event: event.into(), items: blobs(&items), due: 0, sent: 0 };
        self.etcd.record(|sent| Event::OrderPlaced(OrderPlaced { due: sent, sent, ..placed }));
        self.placed
            .insert(order, Basket { user: user.to_owned(), event: event.to_owned(), items, ..Basket::new(order, Purpose::Purchase) });
        order
    }

    /// The stock in the tickets is read for an order that was placed. `Err` when it is sold out.
    pub fn decide(&mut self, order: OrderKey, serializable: bool) -> Result<Basket, OrderKey> {
        let basket = self.look_at_stock(order, serializable);
        if basket.is_in_stock() {
            Ok(basket)
        } else {
            self.refuse(order);
            Err(order)
        }
    }

    /// The same without a decision.
    fn look_at_stock(&mut self, order: OrderKey, serializable: bool) -> Basket {
        let mut basket = self.basket(order);
        basket.takes = basket.items.iter().map(|(kind, quantity)| (self.keys.ticket(&basket.event, kind), *quantity)).collect();
        let others = [self.keys.event(&basket.event), self.keys.purchase(&basket.user, &basket.event)];
        self.fill(basket, others, serializable)
    }

    /// The second half of an order: writes what was decided, with compares on what was read or, naively, without.
    pub fn commit(&mut self, basket: Basket, with_compares: bool, outcome: RequestOutcome) -> OrderKey {
        let compares = match (&basket.fence, with_compares) {
            (Some(fence), _) => vec![fence.clone()],
            (None, true) => basket.compares(),
            (None, false) => Vec::new(),
        };
        let outcome = self.transact(basket.caller(), compares, self.changes(&basket), outcome);
        self.close_after(&basket, outcome, 1)
    }

    /// The same by a buyer that tries once more when it loses a race, with what the response contained.
    pub(crate) fn commit_again(&mut self, mut basket: Basket, outcome: RequestOutcome) -> OrderKey {
        let first = self.transact(basket.caller(), basket.compares(), self.changes(&basket), outcome);
        if first != Some(OrderOutcome::Conflict) {
            return self.close_after(&basket, first, 1);
        }
        basket.seen.iter_mut().for_each(|(key, seen)| *seen = self.etcd.cluster.keys.get(key).cloned());
        if !basket.is_in_stock() {
            return self.close_after(&basket, Some(OrderOutcome::SoldOut), 1);
        }
        let second = self.transact(basket.caller(), basket.compares(), self.changes(&basket), RequestOutcome::Responded);
        self.close_after(&basket, second, 2)
    }

    /// An order is closed by the outcome of its transaction, if that has ended.
    pub(crate) fn close_after(&mut self, basket: &Basket, outcome: Option<OrderOutcome>, attempts: u32) -> OrderKey {
        if let Some(outcome) = outcome {
            let tickets: i64 = basket.items.iter().map(|(_, quantity)| quantity).sum();
            let paid_cents = if matches!(outcome, OrderOutcome::Sold { .. }) { PRICE.0.saturating_mul(tickets) } else { 0 };
            let seats = basket.seats.iter().filter(|_| paid_cents > 0).map(|(kind, seat)| (kind.as_str().into(), *seat)).collect();
            self.etcd.record(|done| Event::OrderClosed(OrderClosed { order: basket.order, done, outcome, paid_cents, attempts, seats }));
        }
        basket.order
    }

    pub(super) fn close(&mut self, order: OrderKey, outcome: OrderOutcome, paid_cents: i64, attempts: u32) {
        self.etcd.record(|done| Event::OrderClosed(OrderClosed { order, done, outcome, paid_cents, attempts, seats: Vec::new() }));
    }

    /// Whether the entry of an order is there.
    pub fn has_bought(&self, order: OrderKey) -> bool {
        let Some(Basket { user, event, .. }) = self.placed.get(&order) else { return false };
        let id = format!("\"id\":\"{}\"", self.order_id(order));
        self.value(&self.keys.purchase(user, event)).is_some_and(|purchases| purchases.to_text().contains(&id))
    }

    /// An order is cancelled, safely: what it bought goes back to where a buyer of the layout would put it.
    pub fn cancel(&mut self, order: OrderKey, outcome: RequestOutcome) -> OrderKey {
        let basket = self.read_to_cancel(order);
        self.commit(basket, true, outcome)
    }

    /// The first half of a cancellation.
    pub fn read_to_cancel(&mut self, cancels: OrderKey) -> Basket {
        let mut basket = Basket { cancels: Some(cancels), purpose: Purpose::Cancel, ..self.basket(cancels) };
        basket.order = self.next_order(cancels.buyer);
        basket.items.iter_mut().for_each(|(_, quantity)| *quantity = -*quantity);
        let (user, event) = (basket.user.as_str().into(), basket.event.as_str().into());
        let placed = CancelPlaced { order: basket.order, cancels, user, event, items: blobs(&basket.items), due: 0, sent: 0 };
        self.etcd.record(|sent| Event::CancelPlaced(CancelPlaced { due: sent, sent, ..placed }));
        if !basket.seats.is_empty() {
            let purchases = self.keys.purchase(&basket.user, &basket.event);
            return self.fill(basket, [purchases], false);
        }
        let is_sharded = self.value(&self.keys.shard(&basket.event, &basket.items[0].0, 0)).is_some();
        let place =
            |kind: &String| if is_sharded { self.keys.shard(&basket.event, kind, 0) } else { self.keys.ticket(&basket.event, kind) };
        basket.takes = basket.items.iter().map(|(kind, quantity)| (place(kind), *quantity)).collect();
        let purchases = self.keys.purchase(&basket.user, &basket.event);
        // While stock is in shards, the counter of the event is not kept.
        let counter = (!is_sharded).then(|| self.keys.event(&basket.event));
        self.fill(basket, [purchases].into_iter().chain(counter), false)
    }

    /// The keys of a basket are read again, and the decision stays.
    pub fn look_again(&mut self, basket: Basket) -> Basket {
        let keys: Vec<Blob> = basket.seen.keys().cloned().collect();
        self.fill(basket, keys, false)
    }

    /// A basket for an order that was placed, empty of what was seen.
    pub(crate) fn basket(&self, order: OrderKey) -> Basket {
        self.placed.get(&order).cloned().expect("the order was placed")
    }

    /// Reads together, at one revision, where a basket takes its tickets from, and other keys.
    pub(super) fn fill(&mut self, mut basket: Basket, others: impl IntoIterator<Item = Blob>, serializable: bool) -> Basket {
        let mut keys: Vec<Blob> = basket.takes.iter().map(|(place, _)| place.clone()).collect();
        keys.extend(others);
        self.etcd.request(basket.caller(), reads(&keys, serializable));
        basket.seen.extend(keys.iter().map(|key| (key.clone(), self.etcd.cluster.keys.get(key).cloned())));
        basket
    }

    /// What an order writes, computed from what was seen.
    pub(crate) fn changes(&self, basket: &Basket) -> Vec<TxnOp> {
        let mut changes = self.stock_changes(basket);
        let owner = json(&Seat { order: self.order_id(basket.order) });
        let seats = basket.seats.iter().map(|(kind, seat)| self.keys.seat(&basket.event, kind, *seat));
        changes.extend(seats.map(|key| if basket.cancels.is_some() { delete(&key) } else { put(key, owner.clone()) }));
        changes.push(self.entry(basket));
        changes
    }

    /// What an order takes from, or returns to, the stock.
    pub(super) fn stock_changes(&self, basket: &Basket) -> Vec<TxnOp> {
        let counter = (self.keys.event(&basket.event), basket.takes.iter().map(|(_, quantity)| quantity).sum());
        basket.takes.iter().chain([&counter]).filter_map(|(key, taken)| basket.with_left(key, basket.left(key)? - taken)).collect()
    }

    /// The purchases with the order's entry appended.
    pub(super) fn entry(&self, basket: &Basket) -> TxnOp {
        let key = self.keys.purchase(&basket.user, &basket.event);
        let seats = |kind: &str| basket.seats.iter().filter(|(of, _)| of == kind).map(|(_, seat)| *seat).collect();
        let entry = Purchase {
            id: Some(self.order_id(basket.order)),
            date: "01-05-2026 20:00".to_owned(),
            tickets: lines(&basket.items).into_iter().map(|line| PurchasedTicket { seats: seats(&line.kind), ..line }).collect(),
            cancels: basket.cancels.map(|order| self.order_id(order)),
        };
        let value = append(basket.seen.get(&key).and_then(Option::as_ref), &entry);
        put(key, value)
    }

    pub(super) fn order_id(&self, order: OrderKey) -> String {
        format!("{}-{}-{}", self.etcd.info.run_tag, order.buyer, order.sequence)
    }

    fn next_order(&mut self, buyer: u32) -> OrderKey {
        let count = self.order_counts.entry(buyer).or_default();
        *count += 1;
        OrderKey { buyer, sequence: *count }
    }

    /// Sends a transaction with compares, and returns what it means for its order. `None` when the record ends before the response.
    pub(crate) fn transact(
        &mut self,
        caller: Caller,
        compares: Vec<Compare>,
        success: Vec<TxnOp>,
        outcome: RequestOutcome,
    ) -> Option<OrderOutcome> {
        let failure = compares.iter().map(|compare| TxnOp::Range(Range { key: compare.key.clone(), ..Range::default() })).collect();
        let txn = Txn { compares, success, failure };
        let request = Request::Txn(txn.clone());
        let id = self.etcd.invoke(caller, request.clone());
        if matches!(outcome, RequestOutcome::UnknownApplied | RequestOutcome::RefusedButApplied | RequestOutcome::NeverEnded) {
            self.etcd.execute(&request);
        }
        let code = "Unavailable".to_owned();
        Some(match outcome {
            RequestOutcome::RespondedNotApplied if self.etcd.cluster.succeeds(&txn, self.revision()) => {
                let response = self.etcd.response(id, self.revision() + 1, self.etcd.cluster.pretend(&txn));
                OrderOutcome::Sold { revision: response.revision }
            }
            RequestOutcome::Responded | RequestOutcome::RespondedNotApplied | RequestOutcome::WrongBranch => {
                let succeeds = self.etcd.cluster.succeeds(&txn, self.revision()) != (outcome == RequestOutcome::WrongBranch);
                let body = self.etcd.cluster.execute_branch(&txn, succeeds);
                self.etcd.deliver_at_once();
                let response = self.etcd.response(id, self.revision(), body);
                if succeeds { OrderOutcome::Sold { revision: response.revision } } else { OrderOutcome::Conflict }
            }
            RequestOutcome::UnknownApplied | RequestOutcome::UnknownNotApplied | RequestOutcome::UnknownLate => {
                self.etcd.end(id, CallOutcome::Unknown { code, message: "etcdserver: request timed out".to_owned() });
                if outcome == RequestOutcome::UnknownLate {
                    self.etcd.execute(&request);
                }
                OrderOutcome::Unknown
            }
            RequestOutcome::Refused | RequestOutcome::RefusedButApplied => {
                self.etcd.end(id, CallOutcome::Refused { code, message: "tcp connect error".to_owned() });
                OrderOutcome::Rejected { reason: "refused".to_owned(), cause: RejectionCause::RefusedByEtcd }
            }
            RequestOutcome::NeverEnded => return None,
        })
    }
}

impl Basket {
    pub(super) fn new(order: OrderKey, purpose: Purpose) -> Self {
        let (user, event) = (String::new(), String::new());
        Self {
            order,
            purpose,
            user,
            event,
            items: Vec::new(),
            takes: Vec::new(),
            seats: Vec::new(),
            cancels: None,
            seen: BTreeMap::new(),
            fence: None,
        }
    }

    /// The same, to be written on the condition that a lock is still held.
    pub fn fenced_by(self, lock: &LockHolder) -> Self {
        Self { fence: Some(lock.fence.clone()), ..self }
    }

    pub(crate) fn caller(&self) -> Caller {
        // Orders are numbered from 1: moving stock between keys is none.
        (self.order.buyer, self.purpose, (self.order.sequence > 0).then_some(self.order).into_iter().collect())
    }

    /// What was left there, in a ticket or a shard.
    pub(crate) fn left(&self, place: &Blob) -> Option<i64> {
        self.seen.get(place)?.as_ref().map(quantity)
    }

    /// Writes a record again with `left` tickets left.
    pub(super) fn with_left(&self, key: &Blob, left: i64) -> Option<TxnOp> {
        Some(put(key.clone(), with_quantity(self.seen.get(key)?.as_ref()?, left)))
    }

    /// Whether there was enough wherever it takes its tickets from.
    pub(super) fn is_in_stock(&self) -> bool {
        self.takes.iter().all(|(place, quantity)| self.left(place).is_some_and(|left| left >= *quantity))
    }

    /// Nothing that was seen has changed.
    pub(crate) fn compares(&self) -> Vec<Compare> {
        self.seen.iter().map(|(key, seen)| unchanged(key.clone(), seen.as_ref().map_or(0, |kv| kv.mod_revision))).collect()
    }
}

/// Reads several keys at one revision.
pub(crate) fn reads(keys: &[Blob], serializable: bool) -> Request {
    let range = |key: &Blob| TxnOp::Range(Range { key: key.clone(), serializable, ..Range::default() });
    Request::Txn(Txn { success: keys.iter().map(range).collect(), ..Txn::default() })
}

pub(crate) fn put(key: Blob, value: Blob) -> TxnOp {
    TxnOp::Put(Put { key, value, ..Put::default() })
}

pub(super) fn delete(key: &Blob) -> TxnOp {
    TxnOp::Delete(Delete { key: key.clone(), ..Delete::default() })
}

/// The key was last written by this revision; 0 when it must not exist.
pub(super) fn unchanged(key: Blob, revision: Revision) -> Compare {
    Compare { key, range_end: Blob::default(), target: CompareTarget::ModRevision(revision), relation: Relation::Equal }
}

/// Items as the lines of an entry or a hold.
pub(super) fn lines(items: &[(String, i64)]) -> Vec<PurchasedTicket> {
    items
        .iter()
        .map(|(kind, quantity)| PurchasedTicket { kind: kind.clone(), quantity: *quantity, price: Some(PRICE), seats: Vec::new() })
        .collect()
}

fn blobs(items: &[(String, i64)]) -> Vec<(Blob, i64)> {
    items.iter().map(|(kind, quantity)| (Blob::from(kind.as_str()), *quantity)).collect()
}
