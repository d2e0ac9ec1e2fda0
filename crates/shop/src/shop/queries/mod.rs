//! The queries of the shop. Each is right while tickets are being sold, for all its reads are made at one revision.

pub mod names;
pub mod orders;
pub mod revenue;
pub mod search;
pub mod seat_map;
mod snapshot;
pub mod stock;

pub use names::Named;
pub use orders::{Account, AccountEvent, account_of, orders_of};
pub use revenue::{Revenue, Revenues, past_revenue_of, revenue_of, revenue_of_all};
pub use search::{Found, FoundEvent, Search, event_of, events_of, search};
pub use seat_map::{SeatMap, seat_map};
pub use snapshot::{PAGE_KEYS_MAX, QUERY_BYTES_MAX};
pub use stock::TicketStock;

use ticketcd_base::printable;
use ticketcd_client::etcd::{CallError, InvalidResponse};
use ticketcd_history::Revision;

/// A query got no usable response.
#[derive(Debug, thiserror::Error)]
pub enum QueryError {
    /// The request was refused, or got no response.
    #[error(transparent)]
    NoResponse(#[from] CallError),
    /// What it was reading at was compacted away meanwhile, and again at every new beginning.
    #[error(
        "revision {revision} was compacted away before everything was read, {times} times in a row; \
             the cluster is compacted too often for a query of this size"
    )]
    Compacted {
        /// The last revision tried.
        revision: Revision,
        times: u32,
    },
    #[error("a response does not fit its request: {0}")]
    InvalidResponse(#[from] InvalidResponse),
    /// There is more to read than a query holds in memory.
    #[error("there is more to read than {} MiB, the limit of a query", QUERY_BYTES_MAX >> 20)]
    TooLarge,
    /// A value is not what the shop keeps under its key.
    #[error("{}: {}", printable::cell(key), printable::cell(&source.to_string()))]
    Json {
        key: String,
        /// What is wrong with its value.
        source: serde_json::Error,
    },
}
