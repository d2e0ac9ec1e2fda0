//! The concurrency of a load at one moment, as results have it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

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
