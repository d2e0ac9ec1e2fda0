//! How many purchase transactions were sent again because they had got no response.

use std::hash::{Hash as _, Hasher as _};

use rustc_hash::{FxHashMap, FxHasher};
use ticketcd_history::annotation::Purpose;
use ticketcd_history::call::{CallOutcome, Invoke, Return};
use ticketcd_history::event::Event;
use ticketcd_history::request::{Request, TxnOp};

use crate::measuring::traffic::{Class, Stage};

#[derive(Default)]
pub(crate) struct Resends {
    /// By worker: the fingerprint of its purchase in flight, and of its last one that got no response.
    in_flight: FxHashMap<u32, u64>,
    unanswered: FxHashMap<u32, u64>,
    pub(crate) count: u64,
}

impl Resends {
    pub(crate) fn observe(&mut self, event: &Event, class: Option<Class>) {
        match event {
            // The orders that are in flight when a sale ends are in its figures, so their resends count too.
            Event::Invoke(invoke) if class.is_some_and(|class| class.is_measured() || class.stage == Stage::After) => {
                self.in_flight.extend(fingerprint(invoke).map(|fingerprint| (invoke.id.worker, fingerprint)));
            }
            Event::Return(Return { id, outcome, retried, .. }) => {
                // With failover, a request that could not be sent to one member goes to the next.
                let Some(sent) = self.in_flight.remove(&id.worker).filter(|_| !retried) else { return };
                self.count += u64::from(self.unanswered.get(&id.worker) == Some(&sent));
                match outcome {
                    CallOutcome::Unknown { .. } => drop(self.unanswered.insert(id.worker, sent)),
                    CallOutcome::Ok(_) => drop(self.unanswered.remove(&id.worker)),
                    CallOutcome::Refused { .. } => {}
                }
            }
            _ => {}
        }
    }
}

/// Of a purchase transaction's orders and writes.
fn fingerprint(invoke: &Invoke) -> Option<u64> {
    let (Request::Txn(txn), Purpose::Purchase, false) = (&invoke.request, invoke.purpose, invoke.orders.is_empty()) else { return None };
    let mut hasher = FxHasher::default();
    invoke.orders.hash(&mut hasher);
    for operation in &txn.success {
        if let TxnOp::Put(put) = operation {
            (&put.key, &put.value).hash(&mut hasher);
        }
    }
    Some(hasher.finish())
}
