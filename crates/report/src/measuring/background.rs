//! Counts the requests of the background clients, which every other figure of the load leaves out.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_history::call::{CallOutcome, Return};
use ticketcd_history::error_table::Cause;

use crate::numbers::{count, counted};

/// What the clients of `load.background` sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BackgroundResult {
    /// Requests that ended. One that was retried on another member counts once.
    pub requests: u64,
    /// Of these, the ones that failed. An error about the request itself, such as "key not found", is not a failure.
    pub failed: u64,
}

impl BackgroundResult {
    pub(crate) fn count(&mut self, returned: &Return) {
        if returned.retried {
            return;
        }
        let is_served = matches!(returned.outcome, CallOutcome::Ok(_)) || returned.outcome.api_error().is_some();
        // The clients find out by trying whether the release has a newer method, such as RangeStream.
        let is_unsupported = returned.outcome.cause() == Some(Cause::Unimplemented);
        self.requests += 1;
        self.failed += u64::from(!is_served && !is_unsupported);
    }

    pub(crate) fn sentence(self) -> String {
        let failed = if self.failed > 0 { format!(" ({} failed)", count(self.failed)) } else { String::new() };
        format!("{} from other clients{failed}, counted only here", counted(self.requests, "request"))
    }
}
