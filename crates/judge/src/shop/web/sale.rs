//! The tickets of each type, as the buyers and the shop's own books count them.

use itertools::Itertools as _;
use rustc_hash::FxHashMap;
use ticketcd_history::annotation::{OrderClosed, OrderOutcome, OrderPlaced, RejectionCause};
use ticketcd_history::run_info::RunInfo;
use ticketcd_history::web_shop::{ListedOrder, Offer, WebShopEvent, WebShopInfo};
use ticketcd_history::{Blob, Nanos, OrderId, OrderKey};

use crate::core::check::SequencedRevision;
use crate::core::verdict::Anomaly;
use crate::shop::anomaly;
use crate::shop::replay::{self, ShopChange};

#[derive(Default)]
pub(super) struct Sale {
    pub(super) shop: WebShopInfo,
    run_tag: Box<str>,
    /// In the order of their offers.
    pub(super) types: Vec<TicketType>,
    positions: FxHashMap<(Blob, Blob), usize>,
    pub(super) open: FxHashMap<OrderKey, Order>,
    /// The end of the last order.
    pub(super) now: Nanos,
    reading: Reading,
}

#[derive(Default, PartialEq)]
enum Reading {
    #[default]
    Missing,
    Failed(String),
    MayBeFirstPage(String),
    Complete,
}

#[derive(Default)]
pub(super) struct TicketType {
    pub(super) offer: Offer,
    pub(super) confirmed: i64,
    /// In orders that are open, or whose outcome is unknown.
    pub(super) uncertain: i64,
    /// When the shop first refused a single ticket as sold out. This counts only if unconfirmed orders could have bought the rest.
    pub(super) gone_at: Option<Nanos>,
    /// By the final reading.
    pub(super) left: Option<i64>,
    pub(super) listed: i64,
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
    Unknown,
}

pub(super) struct Order {
    pub(super) key: OrderKey,
    pub(super) user: Blob,
    pub(super) lines: Vec<Line>,
    pub(super) outcome: Outcome,
    /// When it was answered.
    pub(super) at: Nanos,
    /// The ids in its confirmations.
    pub(super) ids: Vec<Blob>,
    pub(super) paid_cents: Option<i64>,
}

pub(super) struct Line {
    /// Its position in [`Sale::types`].
    pub(super) kind: usize,
    pub(super) quantity: i64,
    /// The tickets that had not been confirmed to anybody when the order was sent.
    pub(super) unsold_before: i64,
    /// Whether none was known to be left then.
    pub(super) was_gone: bool,
}

impl Order {
    pub(super) fn tickets(&self) -> impl Iterator<Item = (usize, i64)> {
        self.lines.iter().map(|line| (line.kind, line.quantity))
    }
}

impl TicketType {
    /// `pink tickets of ‘The wandering station’`
    pub(super) fn name(&self) -> String {
        format!("{} tickets of ‘{}’", self.offer.kind.to_text(), self.offer.event_name)
    }

    pub(super) fn unsold(&self) -> i64 {
        self.offer.total.saturating_sub(self.confirmed)
    }

    /// By how much the stock has fallen.
    pub(super) fn taken(&self) -> Option<i64> {
        Some(self.offer.total.saturating_sub(self.left?))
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

impl Sale {
    pub(super) fn new(info: &RunInfo, shop: WebShopInfo) -> Self {
        Self { shop, run_tag: info.run_tag.as_str().into(), ..Self::default() }
    }

    pub(super) fn place(&mut self, placed: &OrderPlaced) {
        let line = |(kind, quantity): &(Blob, i64)| {
            let kind = *self.positions.get(&(placed.event.clone(), kind.clone()))?;
            add(&mut self.types[kind].uncertain, *quantity);
            let unsold_before = self.types[kind].unsold();
            Some(Line { kind, quantity: *quantity, unsold_before, was_gone: unsold_before <= 0 || self.types[kind].gone_at.is_some() })
        };
        let (key, user, lines) = (placed.order, placed.user.clone(), placed.items.iter().filter_map(line).collect());
        self.open.insert(key, Order { key, user, lines, outcome: Outcome::Unknown, at: placed.sent, ids: Vec::new(), paid_cents: None });
    }

    pub(super) fn close(&mut self, closed: &OrderClosed) -> Option<Order> {
        let order = self.open.remove(&closed.order)?;
        let outcome = match closed.outcome {
            OrderOutcome::Sold { .. } => Outcome::Sold,
            OrderOutcome::SoldOut => Outcome::SoldOut,
            OrderOutcome::Rejected { cause: RejectionCause::ShopUnavailable, .. } => Outcome::Unavailable,
            OrderOutcome::Rejected { .. } | OrderOutcome::Conflict => Outcome::Refused,
            OrderOutcome::Unknown => Outcome::Unknown,
        };
        for (kind, quantity) in order.tickets().filter(|_| outcome != Outcome::Unknown) {
            add(&mut self.types[kind].uncertain, quantity.saturating_neg());
            add(&mut self.types[kind].confirmed, if outcome == Outcome::Sold { quantity } else { 0 });
        }
        if let (Outcome::SoldOut, [Line { kind, quantity: 1, .. }]) = (outcome, order.lines.as_slice()) {
            let kind = &mut self.types[*kind];
            kind.gone_at = kind.gone_at.or((kind.unsold() <= kind.uncertain).then_some(closed.done));
        }
        self.now = self.now.max(closed.done);
        Some(Order { outcome, at: closed.done, paid_cents: order.paid_cents.or(closed.receipt()), ..order })
    }

    pub(super) fn observe(&mut self, event: &WebShopEvent) {
        match event {
            WebShopEvent::Offered(offer) => {
                self.positions.insert((offer.event.clone(), offer.kind.clone()), self.types.len());
                self.types.push(TicketType { offer: offer.clone(), ..TicketType::default() });
            }
            WebShopEvent::Confirmed { order, ids, is_free } => {
                self.open.entry(*order).and_modify(|order| (order.ids, order.paid_cents) = (ids.clone(), is_free.then_some(0)));
            }
            WebShopEvent::Left { offer, tickets } => {
                if let Some(kind) = self.types.get_mut(*offer as usize) {
                    kind.left = Some(*tickets);
                }
            }
            WebShopEvent::Listed(entry) => self.tickets_in(entry).for_each(|(kind, quantity)| add(&mut self.types[kind].listed, quantity)),
            WebShopEvent::Read { list_doubt: None } => self.reading = Reading::Complete,
            WebShopEvent::Read { list_doubt: Some(doubt) } => self.reading = Reading::MayBeFirstPage(doubt.clone()),
            WebShopEvent::NotRead { reason } => self.reading = Reading::Failed(reason.clone()),
            WebShopEvent::Unanswered { .. } | WebShopEvent::Doubt { .. } => {}
        }
    }

    pub(super) fn count_stored(&mut self, revision: &SequencedRevision<'_>) {
        for change in replay::changes(revision) {
            let ShopChange::Purchases { event, added, removed, .. } = change else { continue };
            for (purchases, sign) in [(added, 1), (removed, -1)] {
                for line in purchases.iter().flat_map(|purchase| &purchase.tickets) {
                    if let Some(kind) = self.positions.get(&(event.clone(), line.kind.as_str().into())) {
                        add(&mut self.types[*kind].stored, line.quantity.saturating_mul(sign));
                    }
                }
            }
        }
    }

    pub(super) fn tickets_in<'entry>(&self, entry: &'entry ListedOrder) -> impl Iterator<Item = (usize, i64)> + use<'entry> {
        let types = self.types.len();
        entry.lines.iter().map(|(offer, quantity)| (*offer as usize, *quantity)).filter(move |(kind, _)| *kind < types)
    }

    /// Why there is no final reading.
    pub(super) fn unread(&self) -> Option<String> {
        match &self.reading {
            Reading::Missing => Some("The run ended before the shop's books were read.".to_owned()),
            Reading::Failed(reason) => Some(format!("The shop's books could not be read ({reason}).")),
            Reading::MayBeFirstPage(_) | Reading::Complete => None,
        }
    }

    /// Whether the list is known to have every order. That is so if it accounts for every ticket that has left the stock.
    pub(super) fn is_list_complete(&self) -> bool {
        let agrees = || self.types.iter().all(|kind| kind.taken() == Some(kind.listed));
        self.shop.lists_orders && (self.reading == Reading::Complete || self.unread().is_none() && agrees())
    }

    /// Why tickets that are missing from the list need not be lost.
    pub(super) fn list_doubt(&self) -> Option<String> {
        let Reading::MayBeFirstPage(doubt) = &self.reading else { return None };
        (!self.is_list_complete())
            .then(|| format!("Tickets are missing from the shop's list of orders, but it may be incomplete: {doubt}."))
    }

    pub(super) fn id(&self, order: &Order) -> String {
        OrderId { run: self.run_tag.clone(), key: order.key }.to_string()
    }

    /// `2 pink + 1 green of ‘The wandering station’`
    pub(super) fn in_words(&self, tickets: impl IntoIterator<Item = (usize, i64)>) -> String {
        let by_event = tickets.into_iter().chunk_by(|(kind, _)| &self.types[*kind].offer.event_name);
        let line = |(kind, quantity): (usize, i64)| format!("{quantity} {}", self.types[kind].offer.kind.to_text());
        by_event.into_iter().map(|(event, lines)| format!("{} of ‘{event}’", lines.map(line).join(" + "))).join(" and ")
    }
}

/// An anomaly in which two counts differ that should not.
pub(super) fn difference(one: i64, other: i64, sentence: String) -> Anomaly {
    Anomaly { severity: one.abs_diff(other), ..anomaly(None, &[], Vec::new(), vec![sentence]) }
}
