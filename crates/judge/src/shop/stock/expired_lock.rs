//! Finds the expired lock behind a lost update, so that its table can show how two buyers came to hold the same lock. No verdict
//! depends on this.

use std::collections::VecDeque;

use rustc_hash::FxHashMap;

use super::conflict::{Conflict, StockChange};
use crate::core::check::SequencedRevision;
use crate::shop::replay::{self, ShopChange};
use ticketcd_history::call::{CallOutcome, Invoke, Return};
use ticketcd_history::request::{Request, Response, ResponseBody};
use ticketcd_history::{Blob, Nanos, OrderKey, Revision};

/// How many purchases, removals and conflicts are remembered. After a stall that outlasts them, the table leaves out the lock.
const RECENT_MAX: usize = 4096;

/// A conflict in which the later writer's lock had expired and passed to the earlier writer.
pub(super) struct ExpiredLock {
    pub(super) conflict: Conflict,
    pub(super) granted: Nanos,
    pub(super) expired: Nanos,
    pub(super) granted_again: Nanos,
}

/// The recent history of the shop's locks.
#[derive(Default)]
pub(super) struct LockTrail {
    /// The lock that each worker believes it holds.
    held: FxHashMap<u32, Grant>,
    purchases: VecDeque<(OrderKey, Grant)>,
    removals: VecDeque<Removal>,
    /// Conflicts that the log showed before their writer's call ended. Only that call tells which lock the writer relied on.
    waiting: VecDeque<Conflict>,
}

#[derive(Clone)]
struct Grant {
    key: Blob,
    at: Nanos,
}

/// The deletion of a lock's key.
struct Removal {
    key: Blob,
    revision: Revision,
    at: Nanos,
}

impl LockTrail {
    /// Follows a call. Returns the conflicts that were waiting for it, if an expired lock explains them.
    pub(super) fn call(&mut self, invoke: &Invoke, returned: &Return) -> Vec<ExpiredLock> {
        let worker = invoke.id.worker;
        match (&invoke.request, &returned.outcome) {
            (Request::Lock { .. }, CallOutcome::Ok(Response { body: ResponseBody::Lock { key }, .. })) => {
                self.held.insert(worker, Grant { key: key.clone(), at: returned.done });
            }
            // An order reads the stock in a transaction too, but what counts is the lock that its write relied on.
            (Request::Txn(_), _) if !invoke.request.may_write() => {}
            (Request::Txn(_), _) => {
                if let (Some(grant), Some(&order)) = (self.held.get(&worker), invoke.orders.first()) {
                    remember(&mut self.purchases, (order, grant.clone()));
                    let (own, others) = self.waiting.drain(..).partition(|conflict| conflict.by.order_key() == Some(order));
                    self.waiting = others;
                    return own.iter().filter_map(|conflict| self.explain(conflict)).collect();
                }
            }
            // Any other call may have released the lock, and a released lock has not expired.
            _ => drop(self.held.remove(&worker)),
        }
        Vec::new()
    }

    pub(super) fn revision(&mut self, revision: &SequencedRevision<'_>) {
        for (change, event) in replay::changes(revision).iter().zip(revision.events) {
            if matches!(change, ShopChange::Lock { held: false, .. }) {
                remember(&mut self.removals, Removal { key: event.kv.key.clone(), revision: revision.revision, at: revision.at });
            }
        }
    }

    /// Explains a new conflict, or keeps it until its writer's call ends.
    pub(super) fn conflict(&mut self, conflict: &Conflict) -> Option<ExpiredLock> {
        if !self.held.is_empty() && self.grant_of(&conflict.by).is_none() {
            remember(&mut self.waiting, conflict.clone());
        }
        self.explain(conflict)
    }

    fn explain(&self, conflict: &Conflict) -> Option<ExpiredLock> {
        let erased = conflict.erased.as_ref().filter(|erased| erased.read_at.is_some())?;
        let (first, second) = (self.grant_of(&conflict.by)?, self.grant_of(erased)?);
        let removal = self.removals.iter().rfind(|removal| removal.key == first.key && removal.revision < erased.revision)?;
        // The next buyer may hear of the expiry before a collector does.
        let expired = removal.at.min(second.at);
        (first.at < expired).then(|| ExpiredLock { conflict: conflict.clone(), granted: first.at, expired, granted_again: second.at })
    }

    fn grant_of(&self, sale: &StockChange) -> Option<&Grant> {
        let wanted = sale.order_key()?;
        self.purchases.iter().rfind(|(order, _)| *order == wanted).map(|(_, grant)| grant)
    }
}

fn remember<Item>(recent: &mut VecDeque<Item>, item: Item) {
    if recent.len() == RECENT_MAX {
        recent.pop_front();
    }
    recent.push_back(item);
}
