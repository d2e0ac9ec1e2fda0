//! How often the load's compare-and-swap transactions failed their compares.

use std::collections::BTreeMap;

use rustc_hash::FxHashMap;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_history::annotation::Purpose;
use ticketcd_history::call::{CallOutcome, Return};
use ticketcd_history::event::Event;
use ticketcd_history::request::{Request, Response, ResponseBody};

use crate::measuring::calls::{Call, CallStep};
use crate::measuring::windows::{SECOND, Window};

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
pub(crate) struct Attempts {
    /// For each worker, how many of its latest transactions have failed their compares.
    failed_in_a_row: FxHashMap<u32, u64>,
    counts: AttemptsResult,
    /// For each second of the run, the transactions whose compares failed in it, and all transactions.
    by_second: BTreeMap<u64, (u64, u64)>,
}

impl Attempts {
    pub(crate) fn observe(&mut self, event: &Event, step: Option<&CallStep<'_>>) {
        if let Some(CallStep::Returned { call, returned }) = step
            && is_compare_and_swap(call)
        {
            self.count(returned);
        }
        if let Event::WorkerClosed(closed) = event {
            self.failed_in_a_row.remove(&closed.worker);
        }
    }

    fn count(&mut self, returned: &Return) {
        let CallOutcome::Ok(Response { body: ResponseBody::Txn { succeeded, .. }, .. }) = &returned.outcome else { return };
        let (failed, all) = self.by_second.entry(returned.done / SECOND).or_default();
        *failed += u64::from(!*succeeded);
        *all += 1;
        let in_a_row = self.failed_in_a_row.entry(returned.id.worker).or_default();
        if *succeeded {
            *in_a_row = 0;
            self.counts.succeeded += 1;
        } else {
            *in_a_row += 1;
            self.counts.failed_compares += 1;
            self.counts.failed_in_a_row_max = self.counts.failed_in_a_row_max.max(*in_a_row);
        }
    }

    /// The share of the transactions whose compares failed, in the seconds that lie mostly in a window.
    pub(crate) fn lost_share_in(&self, window: &Window) -> f64 {
        let [from, until] = [window.from, window.until.max(window.from)].map(|at| at.saturating_add(SECOND / 2) / SECOND);
        let (failed, all) = self.by_second.range(from..until).fold((0, 0), |sum, (_, (failed, all))| (sum.0 + failed, sum.1 + all));
        failed as f64 / all.max(1) as f64
    }

    /// `None` if the load sent no compare-and-swap transaction.
    pub(crate) fn result(&self) -> Option<AttemptsResult> {
        (self.counts.all() > 0).then_some(self.counts)
    }
}

/// Only purchases, updates and deletions count. Other operations choose their compares at random, or expect them to fail.
fn is_compare_and_swap(call: &Call) -> bool {
    call.class.is_measured()
        && matches!(call.invoke.purpose, Purpose::Purchase | Purpose::Update | Purpose::Delete)
        && matches!(&call.invoke.request, Request::Txn(txn) if !txn.compares.is_empty())
}
