//! A sale by transactions with compares on the tickets' own records: buyers order, lose races and cancel. `reads` is what they search.

use super::reads::name_revision;
use super::{Demand, RequestOutcome, SaleGenerator};
use crate::mutation::Mutation;
use crate::run::BROKEN;
use ticketcd_history::Revision;
use ticketcd_history::annotation::OrderOutcome;
use ticketcd_history::call::Invoke;
use ticketcd_history::event::{Event, MemberChange};
use ticketcd_history::member::ProcessExit;
use ticketcd_history::request::{Request, Txn, TxnOp};

/// The share of orders that lose a race.
const RACES_PERMILLE: u64 = 150;

/// Tickets of a type that are not sold for good before the mutation has happened.
const SPARED: i64 = 8;

impl SaleGenerator<'_> {
    /// A buyer orders. When another one is faster, it tries again.
    pub(super) fn buy(&mut self) {
        let Demand { buyer, user, event, items } = self.demand();
        // A mutation that waits for its occasion may need tickets: then the last ones come back.
        let is_needed = self.writer.plan.is_pending() && self.left(&event, items[0].0) <= SPARED;
        let order = match self.shop.read(buyer, &user, &event, &items) {
            Ok(basket) => {
                if self.random.permille(RACES_PERMILLE) {
                    let (rival, other) = self.rival(buyer);
                    let order = self.shop.buy(rival, &other, &event, &items, RequestOutcome::Responded);
                    self.maybe_cancel(order, is_needed);
                }
                let outcome = self.outcome();
                self.shop.commit_again(basket, outcome)
            }
            Err(order) => order,
        };
        self.maybe_cancel(order, is_needed);
    }

    /// Plants a violation in a member, a read or an order. Returns `false` if the sale is not in a suitable state, so that the caller tries
    /// again later.
    pub(super) fn mutate_sale(&mut self, mutation: Mutation) -> bool {
        if mutation == Mutation::Crash {
            self.shop.etcd.stop(BROKEN, Some(MemberChange::Exited { exit: ProcessExit::Code(2), expected: false }));
            // The member never restarts. Mark everything as delivered, so that the cluster keeps no changes for its watch.
            self.shop.etcd.member(BROKEN).delivered = Revision::MAX;
            return true;
        }
        let mut demand = self.demand();
        let kind = demand.items[0].0;
        let left = self.left(&demand.event, kind);
        let is_oversell = mutation == Mutation::Oversell;
        if !is_oversell && left <= 2 {
            // The others need a ticket to spare, and some need two orders.
            return false;
        }
        demand.items = vec![(kind, if is_oversell { left + 1 } else { 1 })];
        match mutation.check() {
            "reads" | "serializable" => self.mutate_read(mutation, &demand),
            "real_time" | "sessions" if !is_named_wrongly(mutation) => self.mutate_read(mutation, &demand),
            _ => self.mutate_order(mutation, &demand),
        }
        true
    }

    /// An order or a cancellation with a mutation: of what is decided, of what is written, or of what is recorded of it.
    fn mutate_order(&mut self, mutation: Mutation, Demand { buyer, user, event, items }: &Demand) {
        let (rival, other) = self.rival(*buyer);
        let mut earlier = 0;
        if is_named_wrongly(mutation) {
            let (first, of) = if mutation == Mutation::WriteWentBack { (rival, &other) } else { (*buyer, user) };
            self.shop.buy(first, of, event, items, RequestOutcome::Responded);
            earlier = self.shop.revision();
            // Everything that was held back arrives.
            self.shop.sample();
        }
        let mut basket = match mutation {
            Mutation::UnreturnedTicket | Mutation::LostRefund | Mutation::LostCancellation | Mutation::CancelledTwice => {
                let order = self.shop.buy(*buyer, user, event, items, RequestOutcome::Responded);
                if mutation == Mutation::CancelledTwice {
                    self.shop.cancel(order, RequestOutcome::Responded);
                }
                self.shop.read_to_cancel(order)
            }
            Mutation::CancelledUnbought => {
                let order = self.shop.buy(*buyer, user, event, items, RequestOutcome::Refused);
                self.shop.read_to_cancel(order)
            }
            _ => self.shop.read_carelessly(*buyer, user, event, items),
        };
        match mutation {
            Mutation::FalseRefusal => return self.shop.refuse(basket.order),
            Mutation::StockAboveTotal => basket.takes[0].1 = -self.stock,
            Mutation::VanishedTicket => basket.takes[0].1 += 1,
            Mutation::UnreturnedTicket => basket.takes[0].1 = 0,
            Mutation::AlteredOrder => {
                basket.takes[0].1 += 1;
                basket.items[0].1 += 1;
            }
            Mutation::LostUpdate | Mutation::WrongBranch => {
                self.shop.buy(rival, &other, event, items, RequestOutcome::Responded);
            }
            Mutation::DuplicateOrder => {
                self.shop.commit(basket.clone(), true, RequestOutcome::UnknownApplied);
                // The buyer does not give up.
                self.shop.etcd.events.pop();
                basket = self.shop.look_again(basket);
            }
            _ => {}
        }
        let outcome = match mutation {
            Mutation::LostOrder | Mutation::LostCancellation => RequestOutcome::RespondedNotApplied,
            Mutation::RefusedButApplied => RequestOutcome::RefusedButApplied,
            Mutation::WrongBranch | Mutation::IgnoredSuccess => RequestOutcome::WrongBranch,
            _ => RequestOutcome::Responded,
        };
        let compares = if mutation == Mutation::LostUpdate { Vec::new() } else { basket.compares() };
        // The ticket, the event, and the purchases.
        let mut changes = self.shop.changes(&basket);
        match mutation {
            Mutation::TotalChanged => replace_last(&mut changes[0], "\"total_quantity\":", "\"total_quantity\":1"),
            Mutation::EventCounter => drop(changes.remove(1)),
            Mutation::WrongPrice => replace_last(&mut changes[2], "49.90", "49.91"),
            _ => {}
        }
        let outcome = self.shop.transact(basket.caller(), compares, changes, outcome);
        self.shop.close_after(&basket, outcome, 1);
        self.mutate_record(mutation, earlier);
    }

    /// Mutates what the record contains of the last order, or what came of it.
    fn mutate_record(&mut self, mutation: Mutation, earlier: Revision) {
        let is_annotation = |event: &Event| matches!(event, Event::OrderPlaced(_) | Event::OrderClosed(_));
        let etcd = &mut self.shop.etcd;
        let Some(Event::OrderClosed(closed)) = etcd.events.last_mut() else { return };
        match mutation {
            Mutation::WrongReceipt => closed.paid_cents += 1,
            Mutation::LostRefund => closed.paid_cents = 0,
            _ if is_named_wrongly(mutation) => {
                closed.outcome = OrderOutcome::Sold { revision: earlier };
                name_revision(etcd.last_response(), earlier);
            }
            Mutation::UnauthoredWrite => {
                self.shop.write(vec![(self.shop.keys().meta("ghost"), Some("written without a request".into()))]);
            }
            Mutation::PhantomOrder => etcd.events.retain(|event| !is_annotation(event)),
            Mutation::TwiceApplied => {
                let sent = etcd.events.iter_mut().rev().find_map(sent).cloned().unwrap_or_default();
                etcd.cluster.execute_branch(&sent, true);
            }
            Mutation::AlteredWrite => {
                let sent = etcd.events.iter_mut().rev().find_map(sent);
                sent.and_then(|txn| txn.success.last_mut()).into_iter().for_each(|entry| replace_last(entry, "20:00", "20:01"));
            }
            _ => {}
        }
    }
}

/// Whether the response to a write names a revision that was known before.
fn is_named_wrongly(mutation: Mutation) -> bool {
    matches!(mutation, Mutation::WriteWentBack | Mutation::WriteBeforeRead | Mutation::WritesOutOfOrder)
}

/// The transaction that a call sent.
fn sent(event: &mut Event) -> Option<&mut Txn> {
    match event {
        Event::Invoke(Invoke { request: Request::Txn(txn), .. }) => Some(txn),
        _ => None,
    }
}

/// Replaces the last occurrence of a text in what is written.
fn replace_last(operation: &mut TxnOp, from: &str, to: &str) {
    let TxnOp::Put(put) = operation else { return };
    let mut text = put.value.to_text();
    if let Some(place) = text.rfind(from) {
        text.replace_range(place..place + from.len(), to);
    }
    put.value = text.into();
}
