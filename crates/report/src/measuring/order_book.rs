//! Every order of a run, joined with the purchase records that it left in etcd.
//!
//! A record can appear long after its buyer gave up, and can be repeated or overwritten at any time, so no order is final before the
//! history ends. The facts about the orders are therefore sorted on disk, and joined at the end.

mod fans;
mod web_shop;

use std::collections::BTreeMap;

use itertools::Itertools as _;
use rustc_hash::FxHashMap;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::fate::Fate;
use ticketcd_history::annotation::{CancelPlaced, NO_REVISION, OrderOutcome, OrderPlaced};
use ticketcd_history::event::Event;
use ticketcd_history::run_info::{CrowdInfo, RunInfo};
use ticketcd_history::web_shop::WebShopEvent;
use ticketcd_history::{Blob, Nanos, OrderId, OrderKey, Revision};
use ticketcd_judge::core::Sorter;
use ticketcd_judge::core::restores::{RecordedRestore, Timeline};
use ticketcd_judge::shop::changes::{ShopChange, ShopChanges};
use ticketcd_model::Cents;
use ticketcd_model::records::Purchase;

use self::fans::{Harms, Stock};
use self::web_shop::WebShopBooks;
use crate::measuring::fates::Wait;
use crate::measuring::operations::Operations;
use crate::measuring::orders::OrderResult;
use crate::measuring::statistics::Statistics;

/// An order or a cancellation, or the part of it that one event tells.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Order {
    pub(crate) request: Request,
    /// None if no buyer of the run placed it, as in a purchase by a user's program.
    pub(crate) placement: Option<Placement>,
    /// None if the history ends before the order does.
    pub(crate) result: Option<OrderResult>,
    /// The amount on the buyer's receipt.
    pub(crate) receipt: Option<Cents>,
    /// The revision that first wrote the order. If that is unknown, the revision in the buyer's response.
    pub(crate) revision: Option<Revision>,
    /// How often etcd holds it in the end, and what those records add up to.
    pub(crate) records: i64,
    pub(crate) tickets: i64,
    pub(crate) cents: i128,
    /// The price of each ticket type in its records.
    pub(crate) prices: BTreeMap<String, Cents>,
    /// The seats of each ticket type in its records. For a cancellation, these are the seats that it gave back.
    pub(crate) seats: BTreeMap<String, Vec<u32>>,
    /// Whether `tickets`, `cents` and `prices` follow from the web shop's response, because the order has no record.
    pub(crate) is_by_answer: bool,
    pub(crate) is_unknown: bool,
    /// The idempotency key that a web shop received.
    pub(crate) key: Option<String>,
    /// Its entry in the table of outcomes, if it has one. In a crowd, only a fan's last order does.
    pub(crate) wait: Option<Wait>,
    /// Present in a fan's last order.
    pub(crate) harms: Option<Harms>,
}

/// Who asked for what.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Request {
    pub(crate) id: String,
    pub(crate) at: Nanos,
    pub(crate) user: String,
    pub(crate) event: String,
    pub(crate) quantities: BTreeMap<String, i64>,
    pub(crate) cancels: Option<String>,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Placement {
    pub(crate) buyer: u32,
    pub(crate) is_measured: bool,
    /// When the order was meant to start, which is when its fan arrived.
    pub(crate) due: Nanos,
}

impl Order {
    /// Whether it is a web shop's order whose outcome is unknown.
    pub(crate) fn is_unresolved(&self) -> bool {
        self.is_by_answer && (self.is_unknown || self.result.is_none())
    }

    /// Keeps the wait only if the table of outcomes counts the order, and gives an order that never ended the wait that is known.
    fn with_final_wait(self, statistics: &Statistics) -> Self {
        let counted = self.placement.filter(|placement| placement.is_measured && self.request.cancels.is_none());
        let unfinished = |placement: Placement| {
            let microseconds = statistics.known_until(placement.buyer).saturating_sub(placement.due) / 1_000;
            Wait { fate: Fate::Unfinished, microseconds, is_lower_bound: true }
        };
        Self { wait: counted.map(|placement| self.wait.unwrap_or_else(|| unfinished(placement))), ..self }
    }

    /// Adds a later part of the same order.
    fn merge(mut self, later: Self) -> Self {
        if later.placement.is_some() || self.request.id.is_empty() {
            (self.request, self.placement) = (later.request, later.placement);
        }
        if self.revision.is_none() || self.records == 0 && later.records > 0 {
            self.revision = later.revision;
        }
        self.prices.extend(later.prices);
        self.seats.extend(later.seats);
        Self {
            result: self.result.or(later.result),
            is_unknown: self.is_unknown || later.is_unknown,
            key: self.key.or(later.key),
            wait: self.wait.or(later.wait),
            receipt: self.receipt.or(later.receipt),
            records: self.records + later.records,
            tickets: self.tickets.saturating_add(later.tickets),
            cents: self.cents.saturating_add(later.cents),
            ..self
        }
    }
}

/// Pass it the history, then call [`OrderBook::finish`].
pub(crate) struct OrderBook<'run> {
    /// The history without what restores have lost. None if there was no restore.
    surviving: Option<Timeline<'run>>,
    changes: ShopChanges,
    operations: Operations,
    orders: Orders,
}

#[derive(Default)]
pub(crate) struct Orders {
    run_tag: String,
    crowd: Option<CrowdInfo>,
    stock: Stock,
    /// The name, type, location and date of each event, by its id.
    pub(crate) events: FxHashMap<String, [String; 4]>,
    /// The id by which a web shop knows each event.
    pub(crate) sent_events: FxHashMap<String, String>,
    /// Present if the orders went to a web shop.
    books: Option<WebShopBooks>,
    /// The parts of this run's orders, by order.
    parts: Sorter<Order>,
    /// Whole orders, by time.
    by_time: Sorter<Order>,
}

impl<'run> OrderBook<'run> {
    pub(crate) fn new(info: &RunInfo, restores: &'run [RecordedRestore]) -> Self {
        Self {
            surviving: (!restores.is_empty()).then(|| Timeline::after(restores)),
            changes: ShopChanges::new(info),
            operations: Operations::default(),
            orders: Orders {
                run_tag: info.run_tag.clone(),
                crowd: info.crowd,
                books: info.sources().api.map(WebShopBooks::new),
                ..Orders::default()
            },
        }
    }

    pub(crate) fn observe(&mut self, events: &[Event]) {
        // A restore rolls back the purchase records, but the buyers keep their receipts.
        events.iter().for_each(|event| self.observe_buyers(event));
        if self.orders.books.as_ref().is_some_and(|books| !books.are_in_etcd()) {
            return;
        }
        let surviving = self.surviving.as_mut().map(|timeline| timeline.rewrite(events));
        for event in surviving.as_deref().unwrap_or(events) {
            self.changes.observe(event).for_each(|change| self.orders.add_change(change));
        }
    }

    fn observe_buyers(&mut self, event: &Event) {
        let ended = self.operations.observe(event);
        match event {
            Event::OrderPlaced(OrderPlaced { order, user, event: id, items, due, sent })
            | Event::CancelPlaced(CancelPlaced { order, user, event: id, items, due, sent, .. }) => {
                let name = |key| OrderId { run: self.orders.run_tag.as_str().into(), key }.to_string();
                let cancels = if let Event::CancelPlaced(placed) = event { Some(name(placed.cancels)) } else { None };
                let quantities = items.iter().map(|(kind, quantity)| (kind.to_text(), *quantity)).collect();
                let request = Request { id: name(*order), at: *sent, user: user.to_text(), event: id.to_text(), quantities, cancels };
                let placement = Some(Placement { buyer: order.buyer, is_measured: self.operations.counts(*due), due: *due });
                self.orders.add_part(*order, Order { request, placement, ..Order::default() });
            }
            Event::OrderClosed(closed) => {
                let Some(ended) = ended else { return };
                let result = ended.sample.order;
                let revision = if let OrderOutcome::Sold { revision } = closed.outcome { Some(revision) } else { None };
                let (revision, receipt) = (revision.filter(|revision| *revision != NO_REVISION), closed.receipt().map(Cents));
                let is_unknown = matches!(closed.outcome, OrderOutcome::Unknown | OrderOutcome::Accepted);
                let wait = Wait::of_order(&ended.sample);
                self.orders.add_part(closed.order, Order { result, receipt, revision, is_unknown, wait, ..Order::default() });
            }
            Event::WebShop(event) if let WebShopEvent::Keyed { order, key } = &**event => {
                self.orders.add_part(*order, Order { key: Some(key.to_text()), ..Order::default() });
            }
            Event::WebShop(event) => {
                if let Some((key, entry)) = self.orders.books.as_mut().and_then(|books| books.observe(event)) {
                    self.orders.add_part(key, entry);
                }
                if let WebShopEvent::Offered(offer) = &**event {
                    self.orders.stock.offer(&offer.event, &offer.kind, offer.total);
                    self.orders.events.entry(offer.event.to_text()).or_default()[0].clone_from(&offer.event_name);
                    let sent = offer.sent_as.as_ref().filter(|sent| !sent.event.is_empty());
                    self.orders.sent_events.extend(sent.map(|sent| (offer.event.to_text(), sent.event.clone())));
                }
            }
            // Shed operations never became orders, and would only pile up.
            Event::Load(_) => drop(self.operations.take_shed()),
            _ => {}
        }
    }

    pub(crate) fn finish(self) -> Orders {
        let Self { mut changes, mut orders, .. } = self;
        changes.finish().for_each(|change| orders.add_change(change));
        orders
    }
}

impl Orders {
    /// Every order, by the time at which it was sent.
    pub(crate) fn by_time(&mut self, statistics: &Statistics) -> impl Iterator<Item = Order> {
        let mut parts = std::mem::take(&mut self.parts);
        match self.crowd {
            Some(crowd) => {
                let queue = self.queue(crowd, &mut parts, statistics);
                queue.decide(joined(&mut parts, statistics), |order| self.add_whole(order));
            }
            None => joined(&mut parts, statistics).for_each(|order| self.add_whole(order)),
        }
        for rest in self.books.take().into_iter().flat_map(WebShopBooks::into_rest) {
            self.add_whole(rest);
        }
        self.by_time.sorted().map(|(_, order)| order)
    }

    fn add_change(&mut self, (revision, at, change): (Revision, Nanos, ShopChange)) {
        match change {
            ShopChange::Ticket { event, kind, before: None, after: Some(ticket) } => {
                self.stock.offer(&event, &kind, ticket.current_quantity);
            }
            ShopChange::Event { event, after: Some(state) } => {
                self.events
                    .insert(event.to_text(), [state.name.to_text(), state.kind.to_text(), state.location.to_text(), state.date.to_text()]);
            }
            ShopChange::Purchases { user, event, added, removed } => {
                for (purchases, sign) in [(added, 1), (removed, -1)] {
                    for purchase in purchases {
                        let record = Order { revision: Some(revision), ..of_record(purchase, sign, at, &user, &event) };
                        if let Some(books) = &mut self.books {
                            books.add_stored(&record, sign);
                            continue;
                        }
                        match OrderKey::in_run(&self.run_tag, &record.request.id) {
                            Some(key) => self.add_part(key, record),
                            // Other sellers' ids may be missing or repeat, so their records are not joined.
                            None => self.add_whole(record),
                        }
                    }
                }
            }
            _ => {}
        }
    }

    fn add_part(&mut self, key: OrderKey, part: Order) {
        self.parts.push((i64::from(key.buyer) << u32::BITS) | i64::from(key.sequence), part);
    }

    fn add_whole(&mut self, mut order: Order) {
        if let Some(books) = &mut self.books {
            books.settle(&mut order);
        }
        self.by_time.push(order.request.at.cast_signed(), order);
    }
}

/// The whole orders, by buyer and then in the order in which that buyer placed them.
fn joined(parts: &mut Sorter<Order>, statistics: &Statistics) -> impl Iterator<Item = Order> {
    #[allow(clippy::result_large_err, reason = "`coalesce` returns both orders as an `Err`")]
    let join = |(key, order): (i64, Order), (next_key, part): (i64, Order)| {
        if key == next_key { Ok((key, order.merge(part))) } else { Err(((key, order), (next_key, part))) }
    };
    parts.sorted().coalesce(join).map(|(_, order)| order.with_final_wait(statistics))
}

/// What a purchase record tells about its order. `sign` is 1 if the record was written, and -1 if it was removed.
fn of_record(Purchase { id, tickets, cancels, .. }: Purchase, sign: i64, at: Nanos, user: &Blob, event: &Blob) -> Order {
    let request = Request { id: id.unwrap_or_default(), at, user: user.to_text(), event: event.to_text(), cancels, ..Request::default() };
    let mut order = Order { request, records: sign, ..Order::default() };
    for line in tickets {
        let quantity = line.quantity.saturating_mul(sign);
        order.tickets = order.tickets.saturating_add(quantity);
        order.cents = order.cents.saturating_add(line.price.unwrap_or_default().times(quantity));
        order.prices.extend(line.price.map(|price| (line.kind.clone(), price)));
        order.seats.extend((!line.seats.is_empty()).then(|| (line.kind.clone(), line.seats)));
        let ordered = order.request.quantities.entry(line.kind).or_default();
        *ordered = ordered.saturating_add(line.quantity);
    }
    order
}
