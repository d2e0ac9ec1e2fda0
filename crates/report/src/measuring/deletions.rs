//! How many of the load's deletions found nothing to delete. Those cost etcd less, so they flatter its rate and latency.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_history::call::CallOutcome;
use ticketcd_history::request::{Response, ResponseBody};

use crate::measuring::calls::CallStep;

/// The `DeleteRange` requests of the measurement window that got a response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeletionsResult {
    pub all: u64,
    /// Those that found no key.
    pub missed: u64,
}

impl DeletionsResult {
    pub(crate) fn observe(&mut self, step: Option<&CallStep<'_>>) {
        if let Some(CallStep::Returned { call, returned }) = step
            && call.class.is_measured()
            && let CallOutcome::Ok(Response { body: ResponseBody::Delete { deleted, .. }, .. }) = &returned.outcome
        {
            self.all += 1;
            self.missed += u64::from(*deleted == 0);
        }
    }
}
