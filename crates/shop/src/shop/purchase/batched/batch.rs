//! A batch: orders for one event, and the one transaction that fulfils as many of them as possible. Pure, and exact.

use rustc_hash::{FxHashMap, FxHashSet};
use ticketcd_history::annotation::OrderOutcome;
use ticketcd_history::request::{Txn, TxnResponse};
use ticketcd_history::{Blob, OrderId, Revision};
use ticketcd_model::records::Purchase;
use ticketcd_model::{Cents, Keyspace};

use super::super::stock::{ReadError, Seen, Stock, found, raw};
use super::super::write::{append, change, inner, put_if_unchanged};
use crate::shop::{Order, json, put, unchanged};

/// Users whose purchases are cached. A full cache is cleared, which costs one conflict per user.
const USERS_MAX: usize = 200_000;

/// The event of a batcher, and how its orders are entered.
pub struct BatchContext {
    pub keys: Keyspace,
    pub run_tag: Box<str>,
    pub date: Box<str>,
    pub event: String,
}

/// An event as its batcher last saw or wrote it, with the purchases of its users.
#[derive(Default)]
pub struct Known {
    /// The event and its tickets.
    stock: Stock,
    /// By user, the value of the user's purchase key for this event.
    arrays: FxHashMap<String, Seen<Blob>>,
}

impl Known {
    /// Stores the responses to [`reads`](super::super::stock::reads). For other users the purchases stay.
    ///
    /// # Errors
    /// When a value is not what the shop keeps under its key.
    pub fn learn(&mut self, keys: &Keyspace, users: &[&str], responses: &[TxnResponse]) -> Result<(), ReadError> {
        let [event, tickets, arrays @ ..] = responses else { return Err(ReadError::Shape) };
        self.stock = Stock::of_event(keys, event, tickets)?;
        for (user, array) in users.iter().zip(arrays) {
            self.enter((*user).to_owned(), raw(found(array)?));
        }
        Ok(())
    }

    /// Stores what a batch has written at `revision`.
    pub fn sold_at(&mut self, revision: Revision, mut stock: Stock, arrays: Vec<(String, Blob)>) {
        stock.written_at(revision);
        self.stock = stock;
        for (user, value) in arrays {
            self.enter(user, Seen { value, mod_revision: revision });
        }
    }

    /// A user's purchases. For an unknown user none are assumed; the compare detects a wrong assumption.
    fn array(&self, user: &str) -> Seen<Blob> {
        self.arrays.get(user).cloned().unwrap_or_default()
    }

    fn enter(&mut self, user: String, array: Seen<Blob>) {
        if self.arrays.len() >= USERS_MAX && !self.arrays.contains_key(&user) {
            self.arrays.clear();
        }
        self.arrays.insert(user, array);
    }
}

/// How many of `orders`, from the first, fit into a transaction of `operations` compares, writes or reads. At least one: etcd
/// rejects a single order that is too large.
pub fn fitting<'order>(orders: impl Iterator<Item = &'order Order>, operations: usize) -> usize {
    let (mut users, mut kinds) = (FxHashSet::default(), FxHashSet::default());
    let fits = |order: &&'order Order| {
        users.insert(order.user.as_str());
        kinds.extend(order.items.iter().map(|(kind, _)| kind.as_str()));
        // A key for each user and each ticket, and the event. A failed batch reads as many or fewer.
        users.len() + kinds.len().max(1) < operations
    };
    orders.take_while(fits).count().max(1)
}

/// A computed batch, before it is sent.
pub struct Batch {
    /// It reads nothing when it fails: as many reads as writes would go through consensus with every batch, and hardly any batch
    /// fails.
    pub txn: Txn,
    /// The result of each order, in their sequence: the amount paid, or why it is refused.
    pub results: Vec<Result<Cents, OrderOutcome>>,
    /// The event and its tickets after it.
    pub stock: Stock,
    /// The purchases of each user after it.
    pub arrays: Vec<(String, Blob)>,
}

impl Batch {
    /// Decides on each order in turn, given what is known and what the orders before it take. One that cannot be served is
    /// refused alone.
    pub fn new<'order>(context: &BatchContext, known: &Known, orders: &[&'order Order]) -> Self {
        let (keys, event) = (&context.keys, context.event.as_str());
        let mut stock = known.stock.clone();
        // By user, the new elements of the purchases, with commas between them.
        let mut elements: FxHashMap<&str, Vec<u8>> = FxHashMap::default();
        // Types of which there are too few for an order.
        let mut short: FxHashSet<&str> = FxHashSet::default();
        let decide = |order: &&'order Order| -> Result<Cents, OrderOutcome> {
            inner(known.array(&order.user).value.as_bytes())?;
            let taken = stock.take(order, None);
            if taken.is_err() && order.fault().is_none() {
                let is_short = |kind, quantity| stock.tickets.get(kind).is_none_or(|ticket| ticket.value.current_quantity < quantity);
                short.extend(order.items.iter().find(|(kind, quantity)| is_short(kind, *quantity)).map(|(kind, _)| kind.as_str()));
            }
            let (tickets, paid) = taken?;
            let id = OrderId { run: context.run_tag.clone(), key: order.key }.to_string();
            let element = json(&Purchase { id: Some(id), date: context.date.to_string(), tickets, cancels: None });
            let elements = elements.entry(&order.user).or_default();
            if !elements.is_empty() {
                elements.push(b',');
            }
            elements.extend_from_slice(element.as_bytes());
            Ok(paid)
        };
        let results = orders.iter().map(decide).collect();

        // Tickets that refusals rest on are compared although they are not written: a batch that succeeds proves its refusals.
        let (mut changes, mut proofs) = (Vec::new(), Vec::new());
        for ((kind, ticket), (_, before)) in stock.tickets.iter_mut().zip(&known.stock.tickets) {
            let key = keys.ticket(event, kind);
            if ticket != before {
                changes.push(change(key, ticket));
            } else if short.contains(kind.as_str()) {
                proofs.push(unchanged(key, ticket.mod_revision));
            }
        }
        let unknown = short.into_iter().filter(|kind| !known.stock.tickets.contains_key(*kind));
        proofs.extend(unknown.map(|kind| unchanged(keys.ticket(event, kind), 0)));
        if !elements.is_empty() {
            changes.extend(stock.event.as_mut().map(|record| change(keys.event(event), record)));
        }
        let mut arrays = Vec::with_capacity(elements.len());
        for user in orders.iter().map(|order| order.user.as_str()) {
            let Some(elements) = elements.remove(user) else { continue };
            let array = known.array(user);
            let Ok(longer) = append(array.value.as_bytes(), &elements) else { continue };
            changes.push((put(keys.purchase(user, event), longer.clone()), array.mod_revision));
            arrays.push((user.to_owned(), longer));
        }
        let mut txn = put_if_unchanged(changes, Vec::new());
        txn.compares.extend(proofs);
        Self { txn, results, stock, arrays }
    }
}
