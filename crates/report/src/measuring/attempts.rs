//! How often the load's compare-and-swap transactions failed their compares.

use rustc_hash::FxHashMap;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_history::annotation::Purpose;
use ticketcd_history::call::{CallOutcome, Return};
use ticketcd_history::event::Event;
use ticketcd_history::request::{Request, Response, ResponseBody};

use crate::measuring::traffic::Class;

/// The purchases, updates and deletions of the measurement window that were transactions with compares, and got a response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AttemptsResult {
    /// Transactions whose compares held.
    pub succeeded: u64,
    /// Transactions whose compares failed.
    pub failed_compares: u64,
    /// The most transactions in a row whose compares failed for one client.
    pub failed_in_a_row_max: u64,
}

impl AttemptsResult {
    pub fn all(self) -> u64 {
        self.succeeded.saturating_add(self.failed_compares)
    }

    /// None if none succeeded.
    pub fn per_success(self) -> Option<f64> {
        (self.succeeded > 0).then(|| self.all() as f64 / self.succeeded as f64)
    }
}

#[derive(Default)]
struct Worker {
    /// Whether its open call is such a transaction.
    is_swapping: bool,
    failed_in_a_row: u64,
}

#[derive(Default)]
pub(crate) struct Attempts {
    workers: FxHashMap<u32, Worker>,
    counts: AttemptsResult,
}

impl Attempts {
    pub(crate) fn observe(&mut self, event: &Event, class: Option<Class>) {
        match event {
            // Other operations choose their compares at random, or expect them to fail.
            Event::Invoke(invoke) => {
                self.workers.entry(invoke.id.worker).or_default().is_swapping = class.is_some_and(Class::is_measured)
                    && matches!(invoke.purpose, Purpose::Purchase | Purpose::Update | Purpose::Delete)
                    && matches!(&invoke.request, Request::Txn(txn) if !txn.compares.is_empty());
            }
            Event::Return(Return { id, outcome: CallOutcome::Ok(Response { body: ResponseBody::Txn { succeeded, .. }, .. }), .. }) => {
                let Some(Worker { is_swapping: true, failed_in_a_row: in_a_row }) = self.workers.get_mut(&id.worker) else { return };
                *in_a_row = if *succeeded { 0 } else { *in_a_row + 1 };
                self.counts.succeeded += u64::from(*succeeded);
                self.counts.failed_compares += u64::from(!*succeeded);
                self.counts.failed_in_a_row_max = self.counts.failed_in_a_row_max.max(*in_a_row);
            }
            Event::WorkerClosed(closed) => drop(self.workers.remove(&closed.worker)),
            _ => {}
        }
    }

    /// None if the load sent no such transaction.
    pub(crate) fn result(&self) -> Option<AttemptsResult> {
        (self.counts.all() > 0).then_some(self.counts)
    }
}
