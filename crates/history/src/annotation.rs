//! Annotations record the intent behind a client's calls: orders, cancellations, queries, and the purpose of each call.
//!
//! Nothing at the etcd level depends on annotations: a history without any is judged by the same etcd checks.

use serde::{Deserialize, Serialize};

use crate::coding::recorded;
use crate::{Blob, Nanos, OrderKey, Revision};

/// What a call is for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Purpose {
    /// Not known.
    #[default]
    Unstated,
    /// Buying.
    Purchase,
    /// Searching events.
    Search,
    /// Reading one's own orders.
    Orders,
    /// Revenue per event type.
    Revenue,
    /// Cancelling an order.
    Cancel,
    /// Traffic of the scenario that is no shop business: the transactions with a range compare.
    #[serde(rename = "range_guard")]
    RangeCompare,
    /// Writing or verifying the dataset.
    Seed,
    /// The write through each member that ends the drain.
    Barrier,
    /// Compaction.
    Housekeeping,
    /// A watcher opens its watch.
    #[serde(rename = "board")]
    Watcher,
    /// Defragmentation.
    Defragment,
    /// Returning what an expired hold had reserved.
    Release,
    /// Moving stock to where a strategy keeps it, and back when the sale is over.
    Settle,
    /// Writing a key.
    Put,
    /// Reading keys.
    Range,
    /// Writing keys in a transaction.
    Txn,
    /// Updating an object that has not changed.
    Update,
    /// Creating an object.
    Create,
    /// Deleting an object that has not changed.
    Delete,
    /// Creating an object that expires with a lease.
    Event,
    /// Reading an object.
    Get,
    /// Reading all objects, page by page.
    List,
    /// Reading all objects, and opening a watch from there on.
    Watch,
    /// Granting, using, inspecting or ending a lease.
    Lease,
    /// Sending a request that etcd must reject.
    Invalid,
    /// Waiting for a lock, holding and releasing it.
    Lock,
    /// Taking part in an election.
    Election,
    /// Changing users, roles or alarms.
    Admin,
    /// Renewing a lease, as an operation of the load.
    KeepAlive,
    /// Granting the lease that a put needs.
    Grant,
    /// Renewing a lease in the background, because a third of its TTL has passed.
    Renew,
    /// Waiting for a lock until it is granted.
    Acquire,
    /// Reading which seats are taken, and by whom.
    SeatMap,
    /// Reading the revenue as it was at an earlier revision.
    PastRevenue,
    /// Any request of a background client. It belongs to no operation of the load.
    Background,
}

recorded!(number Purpose {
    0 => Unstated, 1 => Purchase, 2 => Search, 3 => Orders, 4 => Revenue, 5 => Cancel, 6 => RangeCompare, 7 => Seed, 8 => Barrier,
    9 => Housekeeping, 10 => Watcher, 11 => Defragment, 12 => Release, 13 => Settle, 14 => Put, 15 => Range, 16 => Txn, 17 => Update,
    18 => Create, 19 => Delete, 20 => Event, 21 => Get, 22 => List, 23 => Watch, 24 => Lease, 25 => Invalid, 26 => Lock, 27 => Election,
    28 => Admin, 29 => KeepAlive, 30 => Grant, 31 => Renew, 32 => Acquire, 33 => SeatMap, 34 => PastRevenue, 35 => Background,
});

/// An order, recorded before the first request is sent for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OrderPlaced {
    pub order: OrderKey,
    pub user: Blob,
    pub event: Blob,
    /// Ticket type and quantity, each type once.
    pub items: Vec<(Blob, i64)>,
    /// When it was meant to start.
    pub due: Nanos,
    /// When it started.
    pub sent: Nanos,
}

recorded!(OrderPlaced { order, user, event, items, due, sent });

/// The cancellation of an earlier order. A cancellation is itself an order, with its own id and its own entry in the purchases. Like any
/// order it ends with an [`OrderClosed`], in which `Sold` means that the cancellation was carried out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CancelPlaced {
    /// The cancellation's own key.
    pub order: OrderKey,
    pub cancels: OrderKey,
    pub user: Blob,
    pub event: Blob,
    /// What the cancelled order bought, each type once, with the quantities negated, as in its entry.
    pub items: Vec<(Blob, i64)>,
    /// When it was meant to start.
    pub due: Nanos,
    /// When it started.
    pub sent: Nanos,
}

recorded!(CancelPlaced { order, cancels, user, event, items, due, sent });

/// The outcome of an order, as its buyer received it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OrderClosed {
    pub order: OrderKey,
    pub done: Nanos,
    pub outcome: OrderOutcome,
    /// What was paid, in cents: the receipt. Zero unless sold; negative for a cancellation, which is refunded.
    pub paid_cents: i64,
    /// The number of transactions that were sent for the order.
    pub attempts: u32,
    /// The seats on the receipt, each with its ticket type. Empty unless seats were sold.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub seats: Vec<(Blob, u32)>,
}

recorded!(OrderClosed { order, done, outcome, paid_cents, attempts; seats });

/// The revision of an order that a script confirmed although no response shows the write. The script may have found the order later, or
/// it may have lied.
pub const NO_REVISION: Revision = 0;

impl OrderClosed {
    /// What the buyer of a confirmed order paid, in cents, if that is known.
    pub fn receipt(&self) -> Option<i64> {
        let OrderOutcome::Sold { revision } = self.outcome else { return None };
        if revision == NO_REVISION && self.paid_cents == 0 {
            return None;
        }
        Some(self.paid_cents)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OrderOutcome {
    /// The shop confirmed the order. `revision` says when it was written, and is [`NO_REVISION`] if that is unknown.
    Sold { revision: Revision },
    /// Not enough left.
    SoldOut,
    /// Refused for another reason; nothing was written.
    Rejected {
        /// The details, such as the message of an error.
        reason: String,
        #[serde(default)]
        cause: RejectionCause,
    },
    /// Given up after conflicts with other buyers; nothing was written.
    Conflict,
    /// It may or may not have happened.
    Unknown,
    /// A web shop has taken the order, and decides later. Only its list of orders shows whether the order was sold.
    Accepted,
}

recorded!(enum OrderOutcome { 0 => Sold { revision }, 1 => SoldOut, 2 => Rejected { reason + cause }, 3 => Conflict, 4 => Unknown, 5 => Accepted });

/// Why an order was rejected. Nothing was written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RejectionCause {
    /// Not recorded, as in records of earlier versions.
    #[default]
    Unstated,
    /// The order itself is invalid: it names no ticket, a type twice, or no quantity.
    InvalidOrder,
    /// The event or the ticket type does not exist, or for a cancellation the order.
    NotFound,
    /// A stored value is not what the shop keeps under its key.
    UnreadableValue,
    /// A price or a count is too large.
    Overflow,
    /// The member did not accept the request: it was down, or had no leader.
    Unavailable,
    /// A read got no response in time.
    TimedOut,
    /// etcd refused the request for another reason.
    RefusedByEtcd,
    /// The lease or the lock that the strategy needs was not granted.
    NoLock,
    /// The buyer reserved the tickets and did not pay.
    NotPaid,
    /// The buyer cancelled the reservation.
    Cancelled,
    /// The reservation had ended before it was paid, or it is unknown whether there was one.
    ReservationLost,
    /// The script of the strategy rejected the order.
    Script,
    /// The script of the strategy failed.
    ScriptFailed,
    /// The strategy ended before the order was carried out.
    StrategyEnded,
    /// A web shop refused the order.
    Shop,
    /// A web shop could not be reached, or refused the order with a server error.
    ShopUnavailable,
    /// The buyer asked for a particular seat, and somebody else had it.
    SeatTaken,
    /// ticketcd did not send the write, to protect the quota of an existing cluster.
    HeldBack,
}

recorded!(number RejectionCause {
    0 => Unstated, 1 => InvalidOrder, 2 => NotFound, 3 => UnreadableValue, 4 => Overflow, 5 => Unavailable, 6 => TimedOut,
    7 => RefusedByEtcd, 8 => NoLock, 9 => NotPaid, 10 => Cancelled, 11 => ReservationLost, 12 => Script, 13 => ScriptFailed,
    14 => StrategyEnded, 15 => Shop, 16 => ShopUnavailable, 17 => SeatTaken, 18 => HeldBack,
});

/// A query (anything that is not an order), recorded when it ends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueryClosed {
    pub worker: u32,
    pub purpose: Purpose,
    /// When it was meant to start.
    pub due: Nanos,
    /// When it started.
    pub sent: Nanos,
    /// When it ended.
    pub done: Nanos,
    #[serde(rename = "answered")]
    pub responded: bool,
}

recorded!(QueryClosed { worker, purpose, due, sent, done, responded });
