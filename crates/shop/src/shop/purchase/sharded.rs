//! `sharded`: the stock of each ticket in several keys. Safe, and sells the last ticket too.
//!
//! **Idea.** Optimistic purchases of one ticket make each other fail because they all write the same key. So its stock is
//! split into parts before the sale, each a key of its own, and each buyer takes from its own part: with sixteen parts,
//! sixteen buyers no longer meet.
//!
//! **Compares.** The transaction compares the revision of the last write of every key it writes: the part (or parts) taken
//! from, and the user's purchases. It also compares the ticket's, which it does not write, for the price is read there;
//! as purchases do not write tickets, that causes no conflicts. The event's count is not touched while the stock is split.
//!
//! **Why it is safe.** No part can go below zero, and the parts together are the stock: moving tickets between parts is
//! one conditional transaction in which the sum stays. When a buyer's part has too few, it reads *all* parts and the ticket,
//! at one revision. Only if they have too few together is the order refused; else it takes what it needs from its own and
//! from the fullest, and brings home half of what the last of those has left.
//!
//! **Before and after the sale** the stock moves between the tickets and their parts. Each step is one conditional transaction for one
//! ticket, so that no ticket is lost or counted twice at any revision, even if the program fails between two steps.
//!
//! **Cost.** One round trip while the buyer's part lasts, because the buyer caches it; a conflict costs one more (the
//! failure branch reads all parts), and so does a part that runs dry. Near the end of the stock all buyers use the same
//! parts, and it is as slow as `optimistic`. The total requires a read of all parts.

use std::sync::Arc;

use itertools::Itertools;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::footprint::Leases;
use ticketcd_base::settings::limits;
use ticketcd_base::settings::problem::{Checked, Problem, between};
use ticketcd_base::settings::types::{ATTEMPTS, BACK_OFF, ReadMode};
use ticketcd_base::settings::units::Span;
use ticketcd_client::etcd::{CallError, RecordingClient};
use ticketcd_history::annotation::{OrderOutcome, Purpose};
use ticketcd_history::request::{Request, Response, ResponseBody, Txn, TxnOp};
use ticketcd_history::run_info::StockLayout;
use ticketcd_model::Keyspace;
use ticketcd_model::records::{EventRecord, PurchasedTicket, Ticket};

use super::checkout::{Checkout, RetryPolicy, TxnOutcome};
use super::each_event::{EventStep, for_each_event};
use super::stock::{Part, ReadError, Stock, fetch, reads_with_parts};
use super::strategy::{
    ActiveStrategy, Buying, MovingStock, StrategyContext, StrategyError, StrategyGenerator, StrategyScope, StrategySettings,
};
use super::write::{Write, change, no_ticket, price_of, put_if_unchanged};
use crate::shop::{Order, Shop, delete, get, json, put, scan, unchanged};

/// Attempts at one step of moving the stock before and after the sale, after conflicts or lost responses.
const MOVES_MAX: u32 = 5;

/// Splits each ticket's stock across several keys. This is safe.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ShardedSettings {
    /// Number of keys that each ticket's stock is split across.
    pub shards: u8,
    /// Maximum number of transactions to try before an order ends as a conflict.
    pub attempts: u32,
    /// Maximum backoff after the first conflict. It doubles with each further conflict, up to 100 times this value unless etcd is
    /// overloaded.
    pub back_off: Span,
    /// Consistency of the stock reads.
    pub read: ReadMode,
}

impl Default for ShardedSettings {
    fn default() -> Self {
        Self { shards: 16, attempts: ATTEMPTS, back_off: BACK_OFF, read: ReadMode::Linearizable }
    }
}

impl StrategySettings for ShardedSettings {
    fn check(&self, scope: &StrategyScope<'_>) -> Checked {
        scope.retries(self.attempts, self.back_off)?;
        let (path, shards, types_max) = (scope.at("shards"), self.shards, scope.types_max);
        between(&path, shards.into(), 1, limits::SHARDS_MAX.into())?;
        let needed = types_max.saturating_mul(u32::from(shards) + 1).saturating_add(1);
        let accepted = scope.txn_operations_max;
        if needed > accepted {
            let message = format!(
                "an order of {types_max} ticket types may need all {shards} shards of each, the tickets and the purchases: {needed} \
                 operations in one transaction, and etcd accepts {accepted}"
            );
            return Err(Problem::new(path, message)
                .help(format!("use fewer shards, or raise etcd's limit: add \"--max-txn-ops={needed}\" to cluster.flags")));
        }
        Ok(())
    }

    fn leases(&self, _: u32) -> Leases {
        Leases::NONE
    }

    fn read(&self) -> ReadMode {
        self.read
    }

    fn layout(&self) -> StockLayout {
        StockLayout::Sharded
    }

    fn start(&self, _context: &StrategyContext<'_>) -> Arc<dyn ActiveStrategy> {
        Arc::new(self.clone())
    }

    fn generate(generator: &mut StrategyGenerator<'_>) -> Option<Self> {
        Some(Self {
            shards: generator.values.pick(&[1, 2, 8, 16, 30]),
            attempts: generator.attempts,
            back_off: generator.back_off,
            read: generator.read,
        })
    }
}

impl ActiveStrategy for ShardedSettings {
    fn buy<'a>(&'a self, checkout: &'a mut Checkout<'_>) -> Buying<'a> {
        Box::pin(async move {
            let (shop, order) = (checkout.shop, checkout.order);
            let retries = RetryPolicy::new(self.attempts, self.back_off);
            // The part that a buyer takes from: neighbours are spread, so that any few buyers have different ones.
            let home = order.key.buyer.wrapping_mul(0x9e37_79b1).rotate_left(16) % u32::from(self.shards.max(1));
            checkout.reads_parts = true;
            // Other parts are taken from only after all were read for this order.
            let mut from_home = checkout.cache.take(&order.event).and_then(|stock| work_out(shop, &stock, order, home, false).ok());
            loop {
                let write = match from_home.take() {
                    Some(write) => write,
                    None => checkout.next_attempt(retries, |stock| work_out(shop, stock, order, home, true)).await?,
                };
                match checkout.send_purchase(write.txn, false).await? {
                    TxnOutcome::Applied(revision) => return Ok(checkout.sold(revision, write.after, write.paid)),
                    TxnOutcome::Conflict(responses) => checkout.learn(&responses)?,
                }
            }
        })
    }

    fn prepare<'a>(&'a self, shop: &'a Shop, caller: &'a mut RecordingClient, events: &'a [String]) -> MovingStock<'a> {
        Box::pin(move_stock(&shop.keys, caller, events, Move::Split(self.shards.into())))
    }

    fn restore<'a>(&'a self, shop: &'a Shop, caller: &'a mut RecordingClient, events: &'a [String]) -> MovingStock<'a> {
        Box::pin(move_stock(&shop.keys, caller, events, Move::Fold))
    }
}

/// The purchase, which also compares the tickets whose prices are charged. Without `all` parts it takes from that of its buyer only.
fn work_out(shop: &Shop, stock: &Stock, order: &Order, home: u32, all: bool) -> Result<Write, OrderOutcome> {
    stock.left_of_event(order)?;
    let mut after = stock.clone();
    let (mut changes, mut prices, mut lines, mut changed) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
    for (kind, quantity) in &order.items {
        let key = shop.keys.ticket(&order.event, kind);
        let ticket = after.tickets.get_mut(kind).ok_or_else(no_ticket)?;
        lines.push(PurchasedTicket { kind: kind.clone(), quantity: *quantity, price: Some(ticket.value.price), seats: Vec::new() });
        if take(&mut after.parts, kind, home, *quantity, all, &mut changed) {
            prices.push(unchanged(key, ticket.mod_revision));
            continue;
        }
        // All parts together have too few: what was never split, or has been put back, is in the ticket itself.
        let split: i64 = stock.parts_of(kind).map(|part| part.left).sum();
        ticket.value.current_quantity -= quantity - split;
        if !all || ticket.value.current_quantity < 0 {
            return Err(OrderOutcome::SoldOut);
        }
        take(&mut after.parts, kind, home, split, true, &mut changed);
        changes.push(change(key, ticket));
    }
    changes.extend(changed.into_iter().map(|at| after.parts[at].change(&shop.keys, &order.event)));
    let paid = price_of(&lines)?;
    changes.push(after.enter(shop, order, lines)?);
    let mut txn = put_if_unchanged(changes, reads_with_parts(&shop.keys, &order.event, &order.user));
    txn.compares.extend(prices);
    Ok(Write { txn, paid, after })
}

/// Takes `quantity` from the part `home` of a type or, where others may be looked into, from it and the fullest others,
/// and then moves half of what the last of those has left to `home`. Whether there was enough; if not, nothing is taken.
fn take(parts: &mut [Part], kind: &str, home: u32, quantity: i64, others: bool, changed: &mut Vec<usize>) -> bool {
    let mut positions: Vec<usize> = parts.iter().positions(|part| part.kind == kind && (others || part.number == home)).collect();
    // The own part first, then the fullest.
    positions.sort_by_key(|at| (parts[*at].number != home, -parts[*at].left));
    if positions.iter().map(|at| parts[*at].left).sum::<i64>() < quantity {
        return false;
    }
    let mut missing = quantity;
    let mut last = None;
    for at in positions.iter().copied() {
        let taken = parts[at].left.min(missing);
        if taken > 0 {
            parts[at].left -= taken;
            missing -= taken;
            changed.push(at);
            last = Some(at);
        }
    }
    let home = positions.first().copied().filter(|at| parts[*at].number == home);
    if let (Some(home), Some(last)) = (home, last)
        && home != last
        && parts[last].left > 1
    {
        let moved = parts[last].left / 2;
        parts[last].left -= moved;
        parts[home].left += moved;
        if !changed.contains(&home) {
            changed.push(home);
        }
    }
    true
}

/// Where the stock of each ticket moves.
#[derive(Clone, Copy)]
enum Move {
    /// Into this number of parts.
    Split(u32),
    /// Back into the ticket.
    Fold,
}

/// Moves the stock of the events, one ticket in each step.
async fn move_stock(keys: &Keyspace, caller: &mut RecordingClient, events: &[String], to: Move) -> Result<(), StrategyError> {
    for_each_event(caller, events, &(keys, to)).await
}

impl EventStep for (&Keyspace, Move) {
    async fn take(&self, caller: &mut RecordingClient, event: &str) -> Result<(), StrategyError> {
        let (keys, to) = *self;
        let tickets = read(keys, caller, event).await?.tickets;
        for (position, kind) in tickets.keys().enumerate() {
            let plan = |stock: &Stock| match to {
                Move::Split(shards) => split_ticket(keys, event, kind, shards, stock),
                Move::Fold => fold_ticket(keys, event, kind, position + 1 == tickets.len(), stock),
            };
            step(keys, caller, event, plan).await?;
        }
        Ok(())
    }
}

/// Writes what `plan` makes of the stock. A step without a response is safe to repeat: the compares of the lost one fail once the new one is
/// written, and the new one is not needed if the lost one was written.
async fn step(
    keys: &Keyspace,
    caller: &mut RecordingClient,
    event: &str,
    plan: impl Fn(&Stock) -> Option<Txn>,
) -> Result<(), StrategyError> {
    let mut reason = format!("other clients wrote it in each of {MOVES_MAX} attempts");
    for _ in 0..MOVES_MAX {
        let stock = read(keys, caller, event).await?;
        let Some(txn) = plan(&stock) else { return Ok(()) };
        match CallError::response(caller.call(Purpose::Settle, &[], Request::Txn(txn)).await) {
            Ok(Response { body: ResponseBody::Txn { succeeded: true, .. }, .. }) => return Ok(()),
            Ok(_) => {}
            Err(error) => {
                reason = error.to_string();
                caller.rotate();
            }
        }
    }
    Err(format!("event {event}: the stock could not be moved: {reason}").into())
}

/// Everything of an event at one revision, without purchases.
async fn read(keys: &Keyspace, caller: &mut RecordingClient, event: &str) -> Result<Stock, StrategyError> {
    let mut attempts = 0;
    loop {
        attempts += 1;
        let responses = fetch(caller, Purpose::Settle, reads_with_parts(keys, event, ""), true).await;
        match responses.and_then(|responses| Stock::parse(keys, &responses)) {
            Ok(stock) => return Ok(stock),
            // Another member may respond.
            Err(ReadError::NoResponse(_)) if attempts < MOVES_MAX => caller.rotate(),
            Err(error) => return Err(format!("event {event}: {error}").into()),
        }
    }
}

/// The ticket's stock goes into its parts, as evenly as it can. Nothing when it is split already.
fn split_ticket(keys: &Keyspace, event: &str, kind: &str, shards: u32, stock: &Stock) -> Option<Txn> {
    let ticket = stock.tickets.get(kind)?;
    if stock.parts_of(kind).next().is_some() {
        return None;
    }
    let (left, shards) = (ticket.value.current_quantity, shards.max(1));
    let (each, more) = (left / i64::from(shards), left % i64::from(shards));
    let empty = Ticket { current_quantity: 0, ..ticket.value.clone() };
    let mut changes = vec![(put(keys.ticket(event, kind), json(&empty)), ticket.mod_revision)];
    let part = |number| Part { kind: kind.to_owned(), number, left: each + i64::from(i64::from(number) < more), mod_revision: 0 };
    changes.extend((0..shards).map(|number| part(number).change(keys, event)));
    Some(put_if_unchanged(changes, Vec::new()))
}

/// The parts of a ticket go away and their stock into the ticket. With the last ticket, in the same transaction, the event
/// gets the sum of all its tickets: it is owed from the moment there are no parts any more.
fn fold_ticket(keys: &Keyspace, event: &str, kind: &str, last: bool, stock: &Stock) -> Option<Txn> {
    let own: Vec<&Part> = stock.parts_of(kind).collect();
    let (ticket, record) = (stock.tickets.get(kind)?, stock.event.as_ref()?);
    let left = own.iter().map(|part| part.left).sum::<i64>() + ticket.value.current_quantity;
    let mut txn = Txn::default();
    if !own.is_empty() {
        txn.compares.extend(own.iter().map(|part| unchanged(keys.shard(event, kind, part.number), part.mod_revision)));
        txn.compares.push(unchanged(keys.ticket(event, kind), ticket.mod_revision));
        let full = Ticket { current_quantity: left, ..ticket.value.clone() };
        txn.success.push(TxnOp::Put(put(keys.ticket(event, kind), json(&full))));
        // The range of the type "VIP" would include the shards of "VIP: Gold".
        if stock.tickets.keys().any(|other| other.strip_prefix(kind).is_some_and(|rest| rest.starts_with(':'))) {
            txn.success.extend(own.iter().map(|part| TxnOp::Delete(delete(get(keys.shard(event, kind, part.number))))));
        } else {
            txn.success.push(TxnOp::Delete(delete(scan(keys.shards_of_ticket(event, kind)))));
        }
    }
    if last {
        let others = stock.tickets.iter().filter(|(name, _)| *name != kind);
        let sum = left + others.clone().map(|(_, ticket)| ticket.value.current_quantity).sum::<i64>();
        if sum != record.value.current_quantity {
            let counted = EventRecord { current_quantity: sum, ..record.value.clone() };
            txn.compares.extend(others.map(|(name, ticket)| unchanged(keys.ticket(event, name), ticket.mod_revision)));
            if own.is_empty() {
                txn.compares.push(unchanged(keys.ticket(event, kind), ticket.mod_revision));
            }
            txn.compares.push(unchanged(keys.event(event), record.mod_revision));
            txn.success.push(TxnOp::Put(put(keys.event(event), json(&counted))));
        }
    }
    (!txn.success.is_empty()).then_some(txn)
}
