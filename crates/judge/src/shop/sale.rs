//! What the buyers ordered and what the shop responded, counted for each ticket type. It knows no key, so it serves every shop.
//!
//! An order without a definite response may take effect at any time, so it can excuse an anomaly and never proves one.

use itertools::Itertools as _;
use rustc_hash::FxHashMap;
use ticketcd_history::annotation::{OrderClosed, OrderOutcome, OrderPlaced, RejectionCause};
use ticketcd_history::event::Event;
use ticketcd_history::run_info::{RunInfo, StockLayout};
use ticketcd_history::web_shop::{ListedOrder, Offer, REQUESTS_PER_ORDER_MAX, SentAs, WebShopEvent, WebShopInfo};
use ticketcd_history::{Blob, Nanos, OrderId, OrderKey};

use super::event_by_id;
use crate::core::phrase::Phrase;

#[derive(Default)]
pub(super) struct SaleTally {
    /// All false unless the buyers ordered from a web shop.
    pub(super) shop: WebShopInfo,
    run_tag: Box<str>,
    /// Whether a refused order may keep its tickets until a reservation expires.
    reserves: bool,
    /// A web shop's types are in the order of their offers.
    pub(super) types: Vec<TicketType>,
    positions: FxHashMap<(Blob, Blob), usize>,
    pub(super) open: FxHashMap<OrderKey, Order>,
    /// The end of the last order.
    pub(super) now: Nanos,
    /// A web shop's seats have names, which get their numbers here.
    seat_numbers: FxHashMap<Blob, u32>,
    seat_names: Vec<Blob>,
    pub(super) reading: Reading,
    /// Whether the load is over, so that each further order is a lone one.
    pub(super) is_last_call: bool,
}

/// How the final reading of a web shop's stock and orders went.
#[derive(Default, PartialEq)]
pub(super) enum Reading {
    #[default]
    Missing,
    Failed(String),
    MayBeFirstPage(String),
    Complete,
}

#[derive(Default)]
pub(super) struct TicketType {
    pub(super) offer: Offer,
    /// The stock when the sale began. `None` until the offer is known, because the history may show an order before the stock.
    pub(super) initial: Option<i64>,
    /// Less those that may have been cancelled.
    pub(super) confirmed: i64,
    /// In cancellations, whatever their outcome.
    pub(super) cancelled: i64,
    /// In orders that are open or accepted, or whose outcome is unknown.
    pub(super) uncertain: i64,
    /// The most that all orders so far can have held at any time, and the part of it that refused orders hold no more.
    pub(super) ordered: i64,
    refused: i64,
    /// When the shop first refused a single ticket as sold out. This counts only if unconfirmed orders could have bought the rest.
    pub(super) gone_at: Option<Nanos>,
    pub(super) books: Books,
}

/// What a web shop's own books say about a ticket type.
#[derive(Default)]
pub(super) struct Books {
    pub(super) left: Option<i64>,
    pub(super) listed: i64,
    /// Whether the list has all of its orders, although it may lack those of other types.
    pub(super) is_listed_in_full: bool,
    /// In ticketcd's keys.
    pub(super) stored: i64,
}

/// How an order ended for its buyer.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Outcome {
    Sold,
    SoldOut,
    Refused,
    /// The shop was out of service, so that the order says nothing about the stock.
    Unavailable,
    Accepted,
    Unknown,
}

#[derive(Clone)]
pub(super) struct Order {
    pub(super) key: OrderKey,
    pub(super) user: Blob,
    pub(super) lines: Vec<Line>,
    pub(super) outcome: Outcome,
    /// When it got its response.
    pub(super) at: Nanos,
    pub(super) sent: Nanos,
    idempotency_key: Option<Blob>,
    /// The ids in its confirmations.
    pub(super) ids: Vec<Blob>,
    pub(super) paid_cents: Option<i64>,
    /// Each with the position of its ticket type.
    pub(super) seats: Vec<(usize, u32)>,
}

#[derive(Clone)]
pub(super) struct Line {
    /// Its position in [`SaleTally::types`].
    pub(super) kind: usize,
    pub(super) quantity: i64,
    /// The tickets that had not been confirmed to anybody when the order was sent.
    pub(super) unsold_before: i64,
    /// Whether none was known to be left then.
    pub(super) was_gone: bool,
    /// An order that is refused later than this one was sent may have held tickets in the meantime.
    pub(super) refused_before: i64,
}

impl Order {
    pub(super) fn tickets(&self) -> impl Iterator<Item = (usize, i64)> {
        self.lines.iter().map(|line| (line.kind, line.quantity))
    }
}

impl TicketType {
    /// `pink `, or nothing if the shop never hears of ticket types.
    pub(super) fn adjective(&self) -> String {
        let kind = self.offer.sent_as.as_ref().map_or_else(|| self.offer.kind.to_text(), |sent| sent.kind.clone());
        if kind.is_empty() { kind } else { kind + " " }
    }

    /// ` of event 17`, with the id that the shop receives.
    pub(super) fn of_event(&self) -> Phrase {
        match &self.offer.sent_as {
            Some(sent) if sent.event.is_empty() => Phrase::default(),
            Some(sent) => Phrase::from(" of ") + event_by_id(&sent.event),
            None => format!(" of ‘{}’", self.offer.event_name).into(),
        }
    }

    /// `pink tickets of event 17`
    pub(super) fn name(&self) -> String {
        format!("{}tickets{}", self.adjective(), self.of_event())
    }

    pub(super) fn unsold(&self) -> i64 {
        self.offer.total.saturating_sub(self.confirmed)
    }

    /// In cents.
    pub(super) fn worth(&self, tickets: i64) -> i64 {
        self.offer.price_cents.saturating_mul(tickets)
    }
}

/// The numbers come from the shop or from a file, and may be anything.
pub(super) fn add(sum: &mut i64, more: i64) {
    *sum = sum.saturating_add(more);
}

impl SaleTally {
    pub(super) fn new(info: &RunInfo) -> Self {
        let reserves = info.layout == StockLayout::Held || info.reservation_nanos.is_some();
        Self { shop: info.sources().api.unwrap_or_default(), run_tag: info.run_tag.as_str().into(), reserves, ..Self::default() }
    }

    /// Returns the order that the event has ended, which the counts then include.
    pub(super) fn observe(&mut self, event: &Event) -> Option<Order> {
        match event {
            Event::OrderPlaced(placed) => self.place(placed),
            Event::CancelPlaced(placed) => placed.items.iter().for_each(|(kind, negated)| {
                let kind = self.position_or_new(&placed.event, kind);
                add(&mut self.types[kind].confirmed, *negated);
                add(&mut self.types[kind].cancelled, negated.saturating_neg());
            }),
            Event::OrderClosed(closed) => return self.close(closed),
            Event::WebShop(event) => self.observe_web_shop(event),
            _ => {}
        }
        None
    }

    /// Puts a ticket type on sale, of which `left` tickets are still there.
    pub(super) fn offer(&mut self, offer: Offer, left: i64) {
        let position = self.position_or_new(&offer.event, &offer.kind);
        let kind = &mut self.types[position];
        if kind.initial.is_none() {
            (kind.offer, kind.initial) = (offer, Some(left));
        }
    }

    pub(super) fn position(&self, event: &Blob, kind: &Blob) -> Option<usize> {
        self.positions.get(&(event.clone(), kind.clone())).copied()
    }

    fn position_or_new(&mut self, event: &Blob, kind: &Blob) -> usize {
        *self.positions.entry((event.clone(), kind.clone())).or_insert_with(|| {
            self.types.push(TicketType { offer: own_offer(event, kind), ..TicketType::default() });
            self.types.len() - 1
        })
    }

    fn place(&mut self, placed: &OrderPlaced) {
        // Each request of a repeated order can leave a reservation behind.
        let copies = if self.reserves && self.shop.repeats_orders && !self.is_last_call { REQUESTS_PER_ORDER_MAX.into() } else { 1 };
        let line = |(kind, quantity): &(Blob, i64)| {
            let position = self.position_or_new(&placed.event, kind);
            let kind = &mut self.types[position];
            add(&mut kind.uncertain, *quantity);
            add(&mut kind.ordered, quantity.saturating_mul(copies));
            let was_gone = kind.unsold() <= 0 || kind.gone_at.is_some();
            Line { kind: position, quantity: *quantity, unsold_before: kind.unsold(), was_gone, refused_before: kind.refused }
        };
        let order = Order {
            key: placed.order,
            user: placed.user.clone(),
            lines: placed.items.iter().map(line).collect(),
            outcome: Outcome::Unknown,
            at: placed.sent,
            sent: placed.sent,
            idempotency_key: None,
            ids: Vec::new(),
            paid_cents: None,
            seats: Vec::new(),
        };
        self.open.insert(placed.order, order);
    }

    fn close(&mut self, closed: &OrderClosed) -> Option<Order> {
        let mut order = self.open.remove(&closed.order)?;
        let outcome = match closed.outcome {
            OrderOutcome::Sold { .. } => Outcome::Sold,
            OrderOutcome::SoldOut => Outcome::SoldOut,
            OrderOutcome::Rejected { cause: RejectionCause::ShopUnavailable, .. } => Outcome::Unavailable,
            OrderOutcome::Rejected { .. } | OrderOutcome::Conflict => Outcome::Refused,
            OrderOutcome::Accepted => Outcome::Accepted,
            OrderOutcome::Unknown => Outcome::Unknown,
        };
        for (kind, quantity) in order.tickets().filter(|_| !matches!(outcome, Outcome::Accepted | Outcome::Unknown)) {
            let kind = &mut self.types[kind];
            add(&mut kind.uncertain, quantity.saturating_neg());
            match outcome {
                Outcome::Sold => add(&mut kind.confirmed, quantity),
                _ if self.reserves => {}
                _ => add(&mut kind.refused, quantity),
            }
        }
        if let (Outcome::SoldOut, [Line { kind, quantity: 1, .. }]) = (outcome, order.lines.as_slice()) {
            let kind = &mut self.types[*kind];
            kind.gone_at = kind.gone_at.or((kind.unsold() <= kind.uncertain).then_some(closed.done));
        }
        let line_of = |kind: &Blob| order.lines.iter().find(|line| self.types[line.kind].offer.kind == *kind);
        order.seats.extend(closed.seats.iter().filter_map(|(kind, seat)| Some((line_of(kind)?.kind, *seat))));
        self.now = self.now.max(closed.done);
        Some(Order { outcome, at: closed.done, paid_cents: order.paid_cents.or(closed.receipt()), ..order })
    }

    fn observe_web_shop(&mut self, event: &WebShopEvent) {
        match event {
            WebShopEvent::Offered(offer) => self.offer(offer.clone(), offer.total),
            WebShopEvent::Keyed { order, key } => _ = self.open.entry(*order).and_modify(|order| order.idempotency_key = Some(key.clone())),
            WebShopEvent::Confirmed { order, ids, is_free, seats } => {
                let Some(order) = self.open.get_mut(order) else { return };
                (order.ids, order.paid_cents) = (ids.clone(), is_free.then_some(0));
                let [line] = order.lines.as_slice() else { return };
                for seat in seats {
                    let number = self.seat_numbers.entry(seat.clone()).or_insert_with(|| {
                        self.seat_names.push(seat.clone());
                        self.seat_names.len() as u32 - 1
                    });
                    order.seats.push((line.kind, *number));
                }
            }
            WebShopEvent::Left { offer, tickets } => {
                self.types.get_mut(*offer as usize).into_iter().for_each(|kind| kind.books.left = Some(*tickets))
            }
            WebShopEvent::Listed(entry) => {
                self.tickets_in(entry).for_each(|(kind, quantity)| add(&mut self.types[kind].books.listed, quantity));
            }
            WebShopEvent::Read { list_doubt, doubted } => {
                self.reading = list_doubt.clone().map_or(Reading::Complete, Reading::MayBeFirstPage);
                self.types.iter_mut().for_each(|kind| kind.books.is_listed_in_full = !doubted.is_empty());
                for offer in doubted {
                    self.types.get_mut(*offer as usize).into_iter().for_each(|kind| kind.books.is_listed_in_full = false);
                }
            }
            WebShopEvent::NotRead { reason } => self.reading = Reading::Failed(reason.clone()),
            WebShopEvent::LastCall { .. } => {
                self.is_last_call = true;
                // Every reservation has ended, so only confirmed orders and those without a definite response can still hold tickets.
                for kind in &mut self.types {
                    kind.refused = kind.ordered.saturating_sub(kind.confirmed).saturating_sub(kind.uncertain);
                }
            }
            WebShopEvent::Unanswered { .. } | WebShopEvent::Doubt { .. } => {}
        }
    }

    pub(super) fn tickets_in<'entry>(&self, entry: &'entry ListedOrder) -> impl Iterator<Item = (usize, i64)> + use<'entry> {
        let types = self.types.len();
        entry.lines.iter().map(|(offer, quantity)| (*offer as usize, *quantity)).filter(move |(kind, _)| *kind < types)
    }

    /// The id of an order in the history.
    pub(super) fn id(&self, order: OrderKey) -> String {
        OrderId { run: self.run_tag.clone(), key: order }.to_string()
    }

    /// The id by which the shop's owner can look an order up: the key that the shop received, or else the id that it gave.
    pub(super) fn known_as(&self, order: &Order) -> String {
        order.idempotency_key.as_ref().or(order.ids.first()).map_or_else(|| self.id(order.key), Blob::to_text)
    }

    /// `pink seat 12 of event 17`
    pub(super) fn seat_in_words(&self, kind: usize, seat: u32) -> Phrase {
        let name = self.seat_names.get(seat as usize).map_or_else(|| seat.to_string(), Blob::to_text);
        Phrase::from(format!("{}seat {name}", self.types[kind].adjective())) + self.types[kind].of_event()
    }

    /// `2 pink + 1 green tickets of event 17`
    pub(super) fn in_words(&self, tickets: impl IntoIterator<Item = (usize, i64)>) -> Phrase {
        let of_event = |(event, lines): (Phrase, Vec<(usize, i64)>)| {
            let noun = if matches!(lines[..], [(_, 1)]) { "ticket" } else { "tickets" };
            let lines = lines.iter().map(|(kind, quantity)| format!("{quantity} {}", self.types[*kind].adjective())).join("+ ");
            Phrase::from(lines) + noun + event
        };
        let by_event = tickets.into_iter().chunk_by(|(kind, _)| self.types[*kind].of_event());
        let phrases = by_event.into_iter().map(|(event, lines)| of_event((event, lines.collect())));
        phrases.reduce(|earlier, next| earlier + " and " + next).unwrap_or_default()
    }
}

/// A ticket type in ticketcd's keys, without its stock and its price.
pub(super) fn own_offer(event: &Blob, kind: &Blob) -> Offer {
    let sent_as = Some(SentAs { event: event.to_text(), kind: kind.to_text() });
    Offer { event: event.clone(), kind: kind.clone(), sent_as, ..Offer::default() }
}
