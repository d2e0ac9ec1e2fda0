//! How many purchase transactions were sent again because they had got no response.

use std::hash::{Hash as _, Hasher as _};

use rustc_hash::{FxHashMap, FxHasher};
use ticketcd_history::annotation::Purpose;
use ticketcd_history::call::{CallOutcome, Invoke};
use ticketcd_history::request::{Request, TxnOp};

use crate::measuring::calls::CallStep;
use crate::measuring::traffic::Stage;

#[derive(Default)]
pub(crate) struct Resends {
    /// For each worker, the fingerprint of its last purchase that got no response.
    unanswered: FxHashMap<u32, u64>,
    pub(crate) count: u64,
}

impl Resends {
    pub(crate) fn observe(&mut self, step: &CallStep<'_>) {
        let CallStep::Returned { call, returned } = step else { return };
        // The orders that are in flight when a sale ends are in its figures, so their resends count too.
        let is_counted = call.class.is_measured() || call.class.stage == Stage::After;
        // With failover, a request that could not be sent to one member goes to the next. That is not a resend.
        if !is_counted || returned.retried {
            return;
        }
        let Some(purchase) = fingerprint(&call.invoke) else { return };
        let worker = returned.id.worker;
        if self.unanswered.get(&worker) == Some(&purchase) {
            self.count += 1;
        }
        match returned.outcome {
            CallOutcome::Unknown { .. } => {
                self.unanswered.insert(worker, purchase);
            }
            CallOutcome::Ok(_) => {
                self.unanswered.remove(&worker);
            }
            CallOutcome::Refused { .. } => {}
        }
    }
}

/// A hash of a purchase transaction's orders and writes, or `None` for any other request.
fn fingerprint(invoke: &Invoke) -> Option<u64> {
    let Request::Txn(txn) = &invoke.request else { return None };
    if invoke.purpose != Purpose::Purchase || invoke.orders.is_empty() {
        return None;
    }
    let mut hasher = FxHasher::default();
    invoke.orders.hash(&mut hasher);
    for operation in &txn.success {
        if let TxnOp::Put(put) = operation {
            (&put.key, &put.value).hash(&mut hasher);
        }
    }
    Some(hasher.finish())
}
