//! Orders, and the calls that were made for them.

use super::Explain;
use ticketcd_history::annotation::RejectionCause;
use ticketcd_history::call::CallId;
use ticketcd_history::{OrderId, OrderKey};

/// A call of a run, for an order if it was made for one: `5/12 (worker/call) for order k3f-7-1`.
pub fn call_name(CallId { worker, sequence }: CallId, run_tag: &str, order: Option<OrderKey>) -> String {
    let order: String = order_names(run_tag, order.as_slice()).iter().map(|order| format!(" for order {order}")).collect();
    format!("{worker}/{sequence} (worker/call){order}")
}

/// The ids of a run's orders.
pub fn order_names(run_tag: &str, orders: &[OrderKey]) -> Vec<String> {
    orders.iter().map(|key| OrderId { run: run_tag.into(), key: *key }.to_string()).collect()
}

impl Explain for RejectionCause {
    fn in_words(&self) -> String {
        match self {
            Self::Unstated => "without a recorded cause",
            Self::InvalidOrder => "invalid order",
            Self::NotFound => "event, ticket type or order not found",
            Self::UnreadableValue => "stored value not readable",
            Self::Overflow => "price or count too large",
            Self::Unavailable => "member unavailable",
            Self::TimedOut => "read without response",
            Self::RefusedByEtcd => "error from etcd",
            Self::HeldBack => "held back by ticketcd to protect the quota",
            Self::NoLock => "no lease or lock granted",
            Self::NotPaid => "reserved but not paid",
            Self::Cancelled => "cancelled by the buyer",
            Self::ReservationLost => "reservation expired or unknown",
            Self::Shop => "refused by the shop",
            Self::SeatTaken => "the chosen seat was taken",
            Self::ShopUnavailable => "while the shop was unavailable",
            Self::Script => "rejected by the script",
            Self::ScriptFailed => "script failed",
            Self::StrategyEnded => "the load had ended",
        }
        .to_owned()
    }
}
