//! How each order went about getting its seats, by its recorded requests. An explanation shows only these steps.

use rustc_hash::FxHashMap;
use ticketcd_history::annotation::{OrderOutcome, Purpose};
use ticketcd_history::call::{CallOutcome, Invoke, Return};
use ticketcd_history::event::Event;
use ticketcd_history::request::{Compare, CompareTarget, Relation, Request, Response, ResponseBody, ResponseOp, TxnOp};
use ticketcd_history::{Blob, Nanos, OrderKey};
use ticketcd_model::{Keyspace, ShopKey};

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Claim {
    /// The history shows nothing but the write.
    #[default]
    Plain,
    /// Its transaction required the seats to be free.
    IfFree,
    /// A read that was sent at this time found the seats free, and the write had no such compare.
    AfterLook(Nanos),
}

#[derive(Default)]
pub(super) struct Claims {
    /// Of the orders that may yet be written.
    by_order: FxHashMap<OrderKey, Claim>,
    /// When each worker sent its last read, and the keys that the read found missing.
    looks: FxHashMap<u32, (Nanos, Vec<Blob>)>,
}

/// The keys of the seats that a request would write.
pub(super) fn claimed_keys<'call>(keys: &Keyspace, invoke: &'call Invoke) -> impl Iterator<Item = &'call Blob> {
    let operations = if let Request::Txn(txn) = &invoke.request { txn.success.as_slice() } else { &[] };
    let written = operations.iter().filter_map(|operation| if let TxnOp::Put(put) = operation { Some(&put.key) } else { None });
    written.filter(|key| matches!(keys.parse(key.as_bytes()), Some(ShopKey::Seat { .. })))
}

impl Claims {
    pub(super) fn observe(&mut self, keys: &Keyspace, event: &Event) {
        match event {
            Event::Invoke(invoke @ Invoke { request: Request::Txn(txn), purpose: Purpose::Purchase, .. }) => {
                let Some(order) = invoke.orders.first().filter(|_| claimed_keys(keys, invoke).next().is_some()) else { return };
                let must_be_free = |compare: &Compare, key: &Blob| {
                    let is_zero = matches!(compare.target, CompareTarget::CreateRevision(0) | CompareTarget::ModRevision(0));
                    compare.key == *key && is_zero && compare.relation == Relation::Equal
                };
                let look =
                    self.looks.remove(&invoke.id.worker).filter(|(_, free)| claimed_keys(keys, invoke).all(|key| free.contains(key)));
                let is_conditional = claimed_keys(keys, invoke).all(|key| txn.compares.iter().any(|compare| must_be_free(compare, key)));
                self.by_order
                    .insert(*order, if is_conditional { Claim::IfFree } else { look.map_or(Claim::Plain, |(at, _)| Claim::AfterLook(at)) });
            }
            Event::OrderClosed(closed) if !matches!(closed.outcome, OrderOutcome::Sold { .. } | OrderOutcome::Unknown) => {
                self.by_order.remove(&closed.order);
            }
            _ => {}
        }
    }

    pub(super) fn call(&mut self, invoke: &Invoke, returned: &Return) {
        let (Request::Txn(txn), Purpose::Purchase, false) = (&invoke.request, invoke.purpose, invoke.request.may_write()) else { return };
        let CallOutcome::Ok(Response { body: ResponseBody::Txn { responses, .. }, .. }) = &returned.outcome else { return };
        let missing = txn.success.iter().zip(responses).filter_map(|(operation, response)| match (operation, &response.body) {
            (TxnOp::Range(range), ResponseOp::Range(found)) if found.count == 0 => Some(range.key.clone()),
            _ => None,
        });
        self.looks.insert(invoke.id.worker, (invoke.sent, missing.collect()));
    }

    /// The claim of an order that has now been written.
    pub(super) fn take(&mut self, order: OrderKey) -> Claim {
        self.by_order.remove(&order).unwrap_or_default()
    }
}
