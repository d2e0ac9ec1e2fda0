//! What is known of a web shop beyond its orders and their outcomes. Requests and responses are not recorded: they may hold credentials.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::coding::recorded;
use crate::{Blob, Nanos, OrderKey};

/// What the scenario's description of a web shop lets the checks see.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct WebShopInfo {
    /// Whether it keeps its stock and its purchases in ticketcd's keys.
    pub uses_keys: bool,
    /// Whether the shop has a separate response for "sold out".
    pub reports_sold_out: bool,
    /// Whether orders have an idempotency key, so that buyers repeat them.
    pub repeats_orders: bool,
    /// Whether a confirmation has the amount that was charged.
    pub reports_amounts: bool,
    /// Whether the stock is read at the end.
    pub reads_stock: bool,
    /// Whether the orders are listed at the end.
    pub lists_orders: bool,
    /// Whether that list has amounts.
    pub lists_amounts: bool,
    /// Whether that list has the key with which each order was sent.
    pub lists_keys: bool,
    /// Whether the shop may accept an order and decide later.
    pub accepts_orders: bool,
    /// Whether a confirmation has the seats that were sold.
    pub reports_seats: bool,
    /// Whether the list of orders has them.
    pub lists_seats: bool,
    /// The most tickets that one user may buy for one event, if the shop has such a limit.
    pub limit_per_user: Option<u32>,
}

/// A buyer with an idempotency key may click twice, and then repeat the order twice.
pub const REQUESTS_PER_ORDER_MAX: u8 = 4;

/// A ticket type, by the position of its [`Offer`] among all offers.
pub type OfferIndex = u32;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WebShopEvent {
    Offered(Offer),
    /// Comes just before the end of a sold or accepted order. There are several `ids` if its repetitions were confirmed with different ones.
    /// `is_free` means that the amount was zero, which [`OrderClosed`](crate::annotation::OrderClosed) also uses for a missing amount.
    Confirmed {
        order: OrderKey,
        ids: Vec<Blob>,
        is_free: bool,
        /// Empty unless the order is for one ticket type.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        seats: Vec<Blob>,
    },
    /// Comes just before the end of an order whose outcome is unknown.
    Unanswered {
        order: OrderKey,
        reason: String,
        timed_out: bool,
    },
    /// The stock after the drain.
    Left {
        offer: OfferIndex,
        tickets: i64,
    },
    Listed(ListedOrder),
    /// The final reading is over. `list_doubt` says why the list may be only a first page.
    Read {
        list_doubt: Option<String>,
        /// The only ticket types whose orders are in doubt. Empty if all are.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        doubted: Vec<OfferIndex>,
    },
    NotRead {
        reason: String,
    },
    /// The answers as a whole are not what the description promises, so they cannot earn a pass.
    Doubt {
        reason: String,
    },
    /// The idempotency key under which the shop knows an order. Comes before the end of that order.
    Keyed {
        order: OrderKey,
        key: Blob,
    },
    /// The load is over, and so are the shop's reservations. Each order from now on is a lone one for tickets that the shop has called
    /// sold out, and is not part of the load.
    LastCall {
        at: Nanos,
    },
}

recorded!(enum WebShopEvent {
    0 => Offered(value), 1 => Confirmed { order, ids, is_free; seats }, 2 => Unanswered { order, reason, timed_out },
    3 => Left { offer, tickets }, 4 => Listed(value), 5 => Read { list_doubt; doubted }, 6 => NotRead { reason }, 7 => Doubt { reason },
    8 => Keyed { order, key }, 9 => LastCall { at },
});

/// A ticket type that is on sale.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offer {
    pub event: Blob,
    pub event_name: String,
    pub kind: Blob,
    pub total: i64,
    pub price_cents: i64,
    /// Earlier versions did not record it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sent_as: Option<SentAs>,
}

recorded!(Offer { event, event_name, kind, total, price_cents; sent_as });

/// How an order names a ticket type to the shop. A part that the order leaves out is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SentAs {
    pub event: String,
    pub kind: String,
}

recorded!(SentAs { event, kind });

/// An entry in the shop's list of orders. One order may have several.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ListedOrder {
    /// The shop's own id.
    pub id: Option<Blob>,
    /// The order whose key it has.
    pub order: Option<OrderKey>,
    pub user: Option<Blob>,
    /// Ticket types of one event, each with its quantity.
    pub lines: Vec<(OfferIndex, i64)>,
    pub amount_cents: Option<i64>,
    /// The seats of all lines, each with its ticket type.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub seats: Vec<(OfferIndex, Blob)>,
}

recorded!(ListedOrder { id, order, user, lines, amount_cents; seats });
