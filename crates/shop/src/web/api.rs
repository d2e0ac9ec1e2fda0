//! The `[shop]` table of a scenario.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use ticketcd_history::web_shop::WebShopInfo;

/// The HTTP API of your web shop. With it, `ticketcd exec` sends the buyers of `load` to your program.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "ShopApi")]
pub struct Api {
    /// The amounts in responses are cents, such as `1250` for 12.50.
    #[serde(default)]
    pub amounts_in_cents: bool,
    /// Names for the generated ticket types, if the shop accepts only certain ones. By default, they are colours.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ticket_types: Vec<String>,
    /// The most tickets that one user may buy for one event, if the shop promises such a limit.
    #[schemars(range(min = 1))]
    pub limit_per_user: Option<u32>,
    /// Repeated until it succeeds on every instance. Without it, an instance is ready once it accepts connections.
    pub ready: Option<Step>,
    /// Logs in whoever creates the events and reads the stock and the orders. Without it, the first user does these things.
    pub admin_login: Option<Step>,
    /// Sent once for each event. Without it, `dataset` must describe what the shop already has.
    pub create_event: Option<Step>,
    /// Sent once for each user.
    pub register: Option<Step>,
    /// Sent by each buyer to each instance that it visits. Cookies are kept.
    pub login: Option<Step>,
    /// Places an order.
    pub buy: Buy,
    /// Reads how many tickets are left.
    pub stock: Option<StockReading>,
    /// Lists the orders.
    pub orders: Option<OrderListing>,
}

/// An HTTP request. Placeholders such as `{event}` are replaced in all of its parts.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "ShopRequest")]
pub struct Request {
    /// The method and the path, such as `POST /events/{event}/orders`.
    pub route: String,
    /// Headers, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub headers: BTreeMap<String, String>,
    /// A JSON body.
    #[schemars(extend("type" = ["object", "array"]))]
    pub json: Option<Value>,
    /// The fields of a URL-encoded form. A list repeats its field.
    #[schemars(extend("type" = "object"))]
    pub form: Option<Value>,
    /// Follow redirects to the shop's own instances, and use the last response. By default, the redirect itself is the response.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub follow_redirects: bool,
}

/// A kind of response. All of its conditions must hold.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "ShopRule")]
pub struct Rule {
    /// The status code.
    pub status: Option<u16>,
    /// Headers with their values, in which `*` stands for any text.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub headers: BTreeMap<String, String>,
    /// Fields of a JSON body with their values, in which `*` stands for any text.
    #[serde(default, skip_serializing_if = "Map::is_empty")]
    pub json: Map<String, Value>,
    /// Text that the body contains.
    pub text: Option<String>,
}

/// Where a value is in a response, or in an entry of a list.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "ShopField")]
pub struct Field {
    /// A path into JSON, such as `order.id` or `items.0.id`. An empty path means the whole value.
    pub json: Option<String>,
    /// The name of a header.
    pub header: Option<String>,
    /// A regular expression whose first group is the value. It searches `json` or `header` if one is set, and otherwise the whole text.
    pub pattern: Option<String>,
}

/// A request that prepares the sale.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "ShopStep")]
pub struct Step {
    pub request: Request,
    /// The responses that mean success. By default, that is any status below 400, except 307 and 308.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ok: Vec<Rule>,
    /// Values of the response that become placeholders, such as `save.token.json = "token"` in a login, or `save.event.json = "id"` in
    /// `create_event`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub save: BTreeMap<String, Field>,
}

/// The request that places an order. A response that matches no rule leaves the outcome unknown, and so does a timeout.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "ShopBuy")]
pub struct Buy {
    pub request: Request,
    /// The responses that confirm the order. Write `[]` if the shop only accepts orders.
    pub sold: Vec<Rule>,
    /// The responses, such as 202, with which the shop takes the order and decides later. `shop.orders` then shows whether it was sold.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub accepted: Vec<Rule>,
    /// The responses that mean that too few tickets are left. Write `[]` if the shop has none.
    pub sold_out: Vec<Rule>,
    /// The other responses that promise that nothing was bought. Write `[]` if the shop has none.
    pub refused: Vec<Rule>,
    /// The shop's id of a confirmed or accepted order.
    pub id: Option<Field>,
    /// The amount that was charged for the whole order.
    pub amount: Option<Field>,
    /// The seats of a confirmed order: a list, a single value, or all matches of a pattern.
    pub seats: Option<Field>,
}

/// The request that reads the stock. It is sent for each event or ticket type if it has their placeholders.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "ShopStock")]
pub struct StockReading {
    pub request: Request,
    /// The entries, if the response is a list. The other fields are then looked up in each entry.
    pub each: Option<Field>,
    /// The event of an entry.
    pub event: Option<Field>,
    /// The ticket type of an entry.
    #[serde(rename = "type")]
    pub kind: Option<Field>,
    /// The number of tickets that are left. Its path or pattern may contain `{event}` and `{type}`.
    pub left: Field,
    /// The response leaves the number out once no ticket is left.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub missing_means_zero: bool,
}

/// The request that lists the orders. It is sent for each event or user if it has their placeholders.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "ShopOrders")]
pub struct OrderListing {
    pub request: Request,
    /// Log in as each user in turn, because the list has only that user's orders.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub as_each_user: bool,
    /// Declares that the shop never leaves orders out of the list. Without this or paging, a missing order makes the verdict unknown.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub complete: bool,
    /// The link to the next page, or the value for `{cursor}` if the request has that placeholder.
    pub next: Option<Field>,
    /// The entries of the list. The fields that describe an order are looked up in each entry.
    pub each: Field,
    /// Count only the entries that have these JSON fields, such as `{ status = "paid" }`.
    #[serde(default, skip_serializing_if = "Map::is_empty")]
    pub only: Map<String, Value>,
    /// The same id as in `shop.buy.id`.
    pub id: Option<Field>,
    /// The `{key}` or `{order}` with which the order was sent.
    pub key: Option<Field>,
    /// The `{user}` who placed the order.
    pub user: Option<Field>,
    /// The event, unless the request names it or there is only one.
    pub event: Option<Field>,
    /// The lines of an order, if it has a list of them. `type`, `quantity` and `seats` are then looked up in each line.
    pub lines: Option<Field>,
    /// The ticket type, unless each event has only one.
    #[serde(rename = "type")]
    pub kind: Option<Field>,
    /// The number of tickets, unless each order is for one.
    pub quantity: Option<Field>,
    /// The amount that was charged for the whole entry.
    pub amount: Option<Field>,
    /// The seats, as in `shop.buy.seats`.
    pub seats: Option<Field>,
}

impl Api {
    /// Whether an order can be for more than one ticket of a type.
    pub fn orders_quantities(&self) -> bool {
        self.buy.request.mentions("quantity")
    }

    /// Whether an order can be for several ticket types.
    pub fn orders_several_types(&self) -> bool {
        self.buy.request.takes_several_lines()
    }

    /// `uses_keys` says whether the shop sells the dataset that ticketcd writes to etcd.
    pub fn info(&self, uses_keys: bool) -> WebShopInfo {
        let orders = self.orders.as_ref();
        WebShopInfo {
            uses_keys,
            reports_sold_out: !self.buy.sold_out.is_empty(),
            repeats_orders: self.buy.request.mentions("key"),
            reports_amounts: self.buy.amount.is_some(),
            reads_stock: self.stock.is_some(),
            lists_orders: orders.is_some(),
            lists_amounts: orders.is_some_and(|orders| orders.amount.is_some()),
            lists_keys: orders.is_some_and(|orders| orders.key.is_some()),
            accepts_orders: !self.buy.accepted.is_empty(),
            reports_seats: self.buy.seats.is_some(),
            lists_seats: orders.is_some_and(|orders| orders.seats.is_some()),
            limit_per_user: self.limit_per_user,
        }
    }

    /// The steps that are described, each with its key.
    pub(super) fn steps(&self) -> impl Iterator<Item = (&'static str, &Step)> {
        let steps = [
            ("ready", &self.ready),
            ("admin_login", &self.admin_login),
            ("create_event", &self.create_event),
            ("register", &self.register),
            ("login", &self.login),
        ];
        steps.into_iter().filter_map(|(name, step)| Some((name, step.as_ref()?)))
    }

    pub(super) fn requests(&self) -> impl Iterator<Item = &Request> {
        let readings = self.stock.iter().map(|stock| &stock.request).chain(self.orders.iter().map(|orders| &orders.request));
        self.steps().map(|(_, step)| &step.request).chain([&self.buy.request]).chain(readings)
    }
}
