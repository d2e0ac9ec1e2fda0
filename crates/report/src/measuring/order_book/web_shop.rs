//! Makes a web shop's orders add up to what the shop has on its books, which is the revenue in the summary.
//!
//! An order is worth what the shop's list has under its key, or else what the shop confirmed. Whatever the books have beyond that cannot be
//! traced to an order, and becomes one further row for each event.

use std::collections::BTreeMap;

use ticketcd_history::web_shop::{ListedOrder, WebShopEvent, WebShopInfo};
use ticketcd_history::{Nanos, OrderKey};
use ticketcd_model::Cents;

use super::{Order, Request};
use crate::measuring::orders::OrderResult;

pub(super) struct WebShopBooks {
    shop: WebShopInfo,
    /// The event and the name of each ticket type, in the order of the offers.
    offers: Vec<(String, String)>,
    events: BTreeMap<String, Balance>,
    is_complete: bool,
    has_whole_list: bool,
    last_order_at: Nanos,
}

/// What the books have for one event, less what its orders are worth.
#[derive(Default)]
struct Balance {
    prices: BTreeMap<String, Cents>,
    tickets: i64,
    cents: i128,
}

impl Balance {
    fn add(&mut self, tickets: i64, cents: i128) {
        self.tickets = self.tickets.saturating_add(tickets);
        self.cents = self.cents.saturating_add(cents);
    }

    /// These quantities at the list prices.
    fn priced<'kind>(&self, quantities: impl IntoIterator<Item = (&'kind String, &'kind i64)>) -> Order {
        let mut order = Order::default();
        for (kind, quantity) in quantities {
            let price = self.prices.get(kind).copied().unwrap_or_default();
            order.tickets = order.tickets.saturating_add(*quantity);
            order.cents = order.cents.saturating_add(price.times(*quantity));
            order.prices.insert(kind.clone(), price);
        }
        order
    }
}

impl WebShopBooks {
    pub(super) fn new(shop: WebShopInfo) -> Self {
        Self { shop, offers: Vec::new(), events: BTreeMap::new(), is_complete: shop.uses_keys, has_whole_list: false, last_order_at: 0 }
    }

    /// Whether the books are ticketcd's keys, and not the shop's list.
    pub(super) fn are_in_etcd(&self) -> bool {
        self.shop.uses_keys
    }

    /// Whether the list shows of every order if it took effect.
    pub(super) fn shows_each_order(&self) -> bool {
        self.has_whole_list && self.shop.lists_keys
    }

    /// Returns the part of an order that an entry of the list tells, if the entry has the order's key.
    pub(super) fn observe(&mut self, event: &WebShopEvent) -> Option<(OrderKey, Order)> {
        match event {
            WebShopEvent::Offered(offer) => {
                self.offers.push((offer.event.to_text(), offer.kind.to_text()));
                self.events.entry(offer.event.to_text()).or_default().prices.insert(offer.kind.to_text(), Cents(offer.price_cents));
            }
            WebShopEvent::Listed(entry) => return self.add_listed(entry),
            WebShopEvent::Read { list_doubt, .. } => {
                self.has_whole_list = self.shop.lists_orders && list_doubt.is_none();
                self.is_complete |= self.has_whole_list;
            }
            _ => {}
        }
        None
    }

    fn add_listed(&mut self, entry: &ListedOrder) -> Option<(OrderKey, Order)> {
        let (event, _) = self.offers.get(entry.lines.first()?.0 as usize)?;
        let balance = self.events.get_mut(event)?;
        let quantities = entry.lines.iter().filter_map(|(offer, quantity)| Some((&self.offers.get(*offer as usize)?.1, quantity)));
        let priced = balance.priced(quantities);
        let listed = Order { records: 1, cents: entry.amount_cents.map_or(priced.cents, i128::from), ..priced };
        if !self.shop.uses_keys {
            balance.add(listed.tickets, listed.cents);
        }
        Some((entry.order?, listed))
    }

    /// `sign` is 1 if the purchase record was written, and -1 if it was removed. A record need not have prices.
    pub(super) fn add_stored(&mut self, record: &Order, sign: i64) {
        let balance = self.events.entry(record.request.event.clone()).or_default();
        let cents = if record.prices.is_empty() {
            balance.priced(&record.request.quantities).cents.saturating_mul(sign.into())
        } else {
            record.cents
        };
        balance.add(record.tickets, cents);
    }

    /// Completes a whole order, and takes its worth off the balance.
    pub(super) fn settle(&mut self, order: &mut Order) {
        self.last_order_at = self.last_order_at.max(order.request.at);
        let balance = self.events.entry(order.request.event.clone()).or_default();
        order.is_by_answer = order.records == 0;
        if order.is_by_answer && order.result == Some(OrderResult::Sold) {
            let confirmed = balance.priced(&order.request.quantities);
            order.tickets = confirmed.tickets;
            order.cents = confirmed.cents;
            order.prices = confirmed.prices;
        }
        balance.add(order.tickets.saturating_neg(), order.cents.saturating_neg());
    }

    /// The rows for what no order accounts for. Books that may be incomplete cannot take anything away.
    pub(super) fn into_rest(self) -> impl Iterator<Item = Order> {
        let Self { events, is_complete, last_order_at, .. } = self;
        let open = events.into_iter().filter(move |(_, rest)| rest.tickets > 0 || is_complete && (rest.tickets < 0 || rest.cents != 0));
        open.map(move |(event, Balance { prices, tickets, cents })| {
            let request = Request { at: last_order_at, event, ..Request::default() };
            Order { request, records: tickets.signum(), tickets, cents, prices, ..Order::default() }
        })
    }
}
