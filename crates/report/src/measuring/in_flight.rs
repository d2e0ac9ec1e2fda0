//! The concurrency of a load at one moment, as results have it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_history::sources::Sources;

use crate::numbers::counted;

/// What was in flight.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct InFlight {
    /// Orders without an outcome yet: their buyers were reading, writing or backing off.
    pub orders: u64,
    /// Purchase transactions without a response yet: writes for these orders.
    pub transactions: u64,
    /// Requests of the load without a response yet, these transactions included.
    pub requests: u64,
}

/// Which of these counts shows the concurrency of a load.
#[derive(Clone, Copy)]
pub(crate) struct Unit {
    pub(crate) noun: &'static str,
    pub(crate) count: fn(InFlight) -> u64,
}

impl Unit {
    /// A sale counts transactions if it can, because an order that is still queued in ticketcd doesn't test etcd.
    pub(crate) fn of(sources: Sources, is_sale: bool) -> Self {
        match (is_sale, sources.has_order_ids) {
            (true, true) => Self { noun: "transaction", count: |in_flight| in_flight.transactions },
            (true, false) => Self { noun: "order", count: |in_flight| in_flight.orders },
            (false, _) => Self { noun: "request", count: |in_flight| in_flight.requests },
        }
    }
}

impl InFlight {
    /// The larger of each count.
    pub(super) fn max(self, other: Self) -> Self {
        Self {
            orders: self.orders.max(other.orders),
            transactions: self.transactions.max(other.transactions),
            requests: self.requests.max(other.requests),
        }
    }

    /// `5,000 orders and 3,812 purchase transactions`, or without orders `64 requests`.
    pub(crate) fn in_words(self) -> String {
        match self.orders {
            0 => counted(self.requests, "request"),
            orders if self.transactions == 0 => counted(orders, "order"),
            orders => format!("{} and {}", counted(orders, "order"), counted(self.transactions, "purchase transaction")),
        }
    }
}
