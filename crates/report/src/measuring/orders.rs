//! What became of the orders of a sale. The progress lines, the summary and the matrix all take their words from here.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_history::annotation::{OrderOutcome, RejectionCause};

use crate::numbers::nonzero_counts;

/// How an order ended for its buyer. The fields of [`OrderCounts`] explain the variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum OrderResult {
    Sold,
    Accepted,
    SoldOut,
    GaveUp,
    Declined,
    ScriptFailed,
    Failed,
    Unfinished,
}

impl OrderResult {
    pub(crate) fn of(outcome: &OrderOutcome, has_failed: bool) -> Self {
        match outcome {
            OrderOutcome::Sold { .. } => Self::Sold,
            OrderOutcome::Accepted => Self::Accepted,
            OrderOutcome::SoldOut => Self::SoldOut,
            OrderOutcome::Conflict => Self::GaveUp,
            OrderOutcome::Rejected { cause: RejectionCause::ScriptFailed, .. } => Self::ScriptFailed,
            OrderOutcome::Rejected { cause: RejectionCause::StrategyEnded, .. } if !has_failed => Self::Unfinished,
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
            Self::Unfinished => "unfinished",
        }
    }
}

/// What became of orders. Each order is in exactly one of these counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OrderCounts {
    /// The buyer got the tickets.
    pub sold: u64,
    /// A web shop took the order, and decided later.
    pub accepted: u64,
    /// Too few tickets were left.
    pub sold_out: u64,
    /// The buyer stopped trying, after conflicts with other buyers or in the queue for a lock.
    pub gave_up: u64,
    /// The cluster worked, but the shop did not complete the order, for example because the buyer never paid.
    pub declined: u64,
    /// The purchase script crashed, timed out or broke the protocol. These orders are failed operations too.
    pub script_failed: u64,
    /// The cluster returned an error or did not respond in time. The order may have been carried out nevertheless.
    pub failed: u64,
    /// The end of the run, or Ctrl-C, cut the order short.
    pub unfinished: u64,
}

impl OrderCounts {
    /// Counts an order that was closed. It `has_failed` if [`super::failures::Failures`] says so.
    pub fn add(&mut self, outcome: &OrderOutcome, has_failed: bool) {
        self.count(OrderResult::of(outcome, has_failed));
    }

    pub(crate) fn count(&mut self, result: OrderResult) {
        *match result {
            OrderResult::Sold => &mut self.sold,
            OrderResult::Accepted => &mut self.accepted,
            OrderResult::SoldOut => &mut self.sold_out,
            OrderResult::GaveUp => &mut self.gave_up,
            OrderResult::Declined => &mut self.declined,
            OrderResult::ScriptFailed => &mut self.script_failed,
            OrderResult::Failed => &mut self.failed,
            OrderResult::Unfinished => &mut self.unfinished,
        } += 1;
    }

    pub fn total(&self) -> u64 {
        let parts = [self.sold, self.accepted, self.sold_out, self.gave_up, self.declined, self.all_failed(), self.unfinished];
        parts.into_iter().fold(0, u64::saturating_add)
    }

    /// The orders that got no proper response, whoever lost them.
    pub fn all_failed(&self) -> u64 {
        self.failed.saturating_add(self.script_failed)
    }

    /// The orders that are not among `some`.
    #[must_use]
    pub fn without(&self, some: &Self) -> Self {
        Self {
            sold: self.sold.saturating_sub(some.sold),
            accepted: self.accepted.saturating_sub(some.accepted),
            sold_out: self.sold_out.saturating_sub(some.sold_out),
            gave_up: self.gave_up.saturating_sub(some.gave_up),
            declined: self.declined.saturating_sub(some.declined),
            script_failed: self.script_failed.saturating_sub(some.script_failed),
            failed: self.failed.saturating_sub(some.failed),
            unfinished: self.unfinished.saturating_sub(some.unfinished),
        }
    }

    /// The counts other than `sold` that are not zero, each with its word: `58 sold out`, `3 failed`.
    pub fn unsold(&self) -> Vec<String> {
        nonzero_counts(&[
            (self.accepted, "accepted"),
            (self.sold_out, "sold out"),
            (self.gave_up, "gave up"),
            (self.declined, "declined"),
            (self.script_failed, "failed because of the script (see script.log)"),
            (self.failed, "failed"),
            (self.unfinished, "unfinished"),
        ])
    }
}
