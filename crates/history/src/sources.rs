//! The evidence that a run has. The checks, the coverage, the situations and the advice ask for the fact that they rely on, and never what
//! kind of run this is. A new kind of run therefore needs a constructor here, and no new case elsewhere.

use crate::names::StrategyName;
use crate::web_shop::WebShopInfo;

/// Whose code sent the requests to etcd. It decides who gets the blame for a violation of the shop's rules, and how to address them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Author {
    /// A built-in strategy or workload.
    Ticketcd,
    /// A user's purchase script.
    Script,
    Program,
    WebShop,
}

/// What the history of a run can show. It has no `Default`, because no set of evidence is right for every run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sources {
    pub author: Author,
    /// No request of the load can be missing. A user's program may bypass the recording proxy.
    pub has_every_request: bool,
    /// ticketcd chose the requests, so it knows what each one was for, and which kinds of request the run should have sent.
    pub has_planned_requests: bool,
    /// Values are recorded as they were sent, not as hashes.
    pub has_plain_values: bool,
    /// The buyers' orders are recorded, with the shop's responses.
    pub has_orders: bool,
    /// The purchase transactions and the purchase records carry the ids of those orders.
    pub has_order_ids: bool,
    /// The stock and the purchases are in ticketcd's keys, so they are known at every revision.
    pub has_shop_keys: bool,
    /// The remaining stock is known, at least at the end.
    pub has_stock: bool,
    /// The amounts that the buyers paid can be compared with the purchase records.
    pub has_receipts: bool,
    /// What the shop's HTTP API shows, if the buyers used one.
    pub api: Option<WebShopInfo>,
}

impl Sources {
    /// For a load that ticketcd's own clients send.
    pub fn of_strategy(name: &StrategyName) -> Self {
        Self {
            author: if *name == StrategyName::Command { Author::Script } else { Author::Ticketcd },
            has_every_request: true,
            has_planned_requests: true,
            has_plain_values: true,
            has_orders: true,
            has_order_ids: true,
            has_shop_keys: true,
            has_stock: true,
            has_receipts: true,
            api: None,
        }
    }

    /// For a user's program behind the recording proxy. `api` is set if it is a web shop.
    pub fn of_program(api: Option<WebShopInfo>) -> Self {
        Self {
            author: if api.is_some() { Author::WebShop } else { Author::Program },
            has_every_request: false,
            has_planned_requests: false,
            has_plain_values: false,
            has_orders: api.is_some(),
            has_order_ids: false,
            has_shop_keys: api.is_none_or(|api| api.uses_keys),
            has_stock: api.is_none_or(|api| api.uses_keys || api.reads_stock),
            // With ticketcd's keys, the revenue is counted from the stored purchases, which cannot be matched with the buyers' orders.
            has_receipts: api.is_some_and(|api| api.reports_amounts && !api.uses_keys),
            api,
        }
    }
}
