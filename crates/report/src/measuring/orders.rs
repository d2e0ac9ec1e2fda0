//! What became of the orders of a sale. The progress lines, the summary and the matrix all take their words from here.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_history::annotation::{OrderOutcome, RejectionCause};

use crate::numbers::nonzero_counts;

/// How an order ended for its buyer. The fields of [`OrderCounts`] explain the variants.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) enum OrderResult {
    Sold,
    Accepted,
    SoldOut,
    GaveUp,
    Declined,
    ScriptFailed,
    Failed,
}

impl OrderResult {
    pub(crate) fn of(outcome: &OrderOutcome, has_failed: bool) -> Self {
        match outcome {
            OrderOutcome::Sold { .. } => Self::Sold,
            OrderOutcome::Accepted => Self::Accepted,
            OrderOutcome::SoldOut => Self::SoldOut,
            OrderOutcome::Conflict => Self::GaveUp,
            OrderOutcome::Rejected { cause: RejectionCause::ScriptFailed, .. } if !has_failed => Self::ScriptFailed,
            OrderOutcome::Rejected { .. } if !has_failed => Self::Declined,
            OrderOutcome::Rejected { .. } | OrderOutcome::Unknown => Self::Failed,
        }
    }

    /// The name of the field that counts it.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Sold => "sold",
            Self::Accepted => "accepted",
            Self::SoldOut => "sold_out",
            Self::GaveUp => "gave_up",
            Self::Declined => "declined",
            Self::ScriptFailed => "script_failed",
            Self::Failed => "failed",
        }
    }
}

/// What became of orders. Each order is in exactly one of these counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OrderCounts {
    /// The buyer got the tickets.
    pub sold: u64,
    /// A web shop took the order, and decided later.
    #[serde(default)]
    pub accepted: u64,
    /// Too few tickets were left.
    pub sold_out: u64,
    /// The buyer stopped trying, after conflicts with other buyers or in the queue for a lock.
    pub gave_up: u64,
    /// The cluster worked, but the shop did not complete the order, for example because the buyer never paid.
    pub declined: u64,
    /// The purchase script crashed, timed out or broke the protocol.
    pub script_failed: u64,
    /// The cluster returned an error or did not respond in time. The order may have been carried out nevertheless.
    pub failed: u64,
    /// The record ends before the order does.
    pub unfinished: u64,
}

impl OrderCounts {
    /// Counts an order that was closed. It `has_failed` if [`super::failures::Failures`] says so.
    pub fn add(&mut self, outcome: &OrderOutcome, has_failed: bool) {
        *match OrderResult::of(outcome, has_failed) {
            OrderResult::Sold => &mut self.sold,
            OrderResult::Accepted => &mut self.accepted,
            OrderResult::SoldOut => &mut self.sold_out,
            OrderResult::GaveUp => &mut self.gave_up,
            OrderResult::Declined => &mut self.declined,
            OrderResult::ScriptFailed => &mut self.script_failed,
            OrderResult::Failed => &mut self.failed,
        } += 1;
    }

    /// The counts other than `sold` that are not zero, each with its word: `58 sold out`, `3 failed`.
    pub fn unsold(&self) -> Vec<String> {
        nonzero_counts(&[
            (self.accepted, "accepted"),
            (self.sold_out, "sold out"),
            (self.gave_up, "gave up"),
            (self.declined, "declined"),
            (self.script_failed, "lost to script errors (see script.log)"),
            (self.failed, "failed"),
            (self.unfinished, "unfinished"),
        ])
    }
}
