//! The rules that need only the buyers' side. An order without a definite answer may take effect at any time, so it can excuse an answer
//! and never refutes one.

use itertools::Itertools as _;
use rustc_hash::{FxHashMap, FxHashSet};
use ticketcd_history::annotation::{CancelPlaced, OrderClosed, OrderOutcome, OrderPlaced};
use ticketcd_history::run_info::{RunInfo, StockLayout};
use ticketcd_history::web_shop::REQUESTS_PER_ORDER_MAX;
use ticketcd_history::{Blob, OrderId, OrderKey, seconds};
use ticketcd_model::{Cents, Total};

use super::seats::{ConfirmedSeats, SharedSeat};
use super::{CONFIRMED_BEYOND_STOCK, FALSE_SOLD_OUT, SEAT_CONFIRMED_TWICE, WRONG_AMOUNT};
use crate::core::anomalies::Anomalies;
use crate::core::anomaly_kind::AnomalyKind;
use crate::shop::anomaly;

/// A ticket type when the sale begins.
#[derive(Clone, Copy)]
pub(super) struct Offer {
    pub(super) total: i64,
    pub(super) left: i64,
    pub(super) price: Cents,
}

#[derive(Default)]
pub(super) struct BoxOffice {
    run_tag: Box<str>,
    /// Whether a refused order may keep its tickets until a reservation expires.
    reserves: bool,
    /// How many reservations one order can hold, if it is sent several times.
    reservations_max: i128,
    /// Only on one clock is it certain which orders were sent before an answer.
    has_one_clock: bool,
    /// The position in `tallies` of each event's ticket types.
    positions: FxHashMap<Blob, FxHashMap<Blob, usize>>,
    tallies: Vec<Tally>,
    open: FxHashMap<OrderKey, Vec<Line>>,
    seats: ConfirmedSeats,
    pub(super) is_web_shop: bool,
    /// The open orders that were confirmed with an amount of zero.
    pub(super) free: FxHashSet<OrderKey>,
    /// The answers that were judged.
    pub(super) confirmations: u64,
    pub(super) refusals: u64,
    pub(super) anomalies: Anomalies,
}

/// The tickets of one type in all orders so far.
#[derive(Default)]
struct Tally {
    event: String,
    kind: String,
    offer: Option<Offer>,
    ordered: i128,
    refused: i128,
    /// Less those that may have been cancelled.
    confirmed: i128,
}

struct Line {
    tally: usize,
    quantity: i64,
    /// An order that is refused later than this may have held tickets in the meantime.
    refused_before: i128,
}

impl BoxOffice {
    pub(super) fn new(info: &RunInfo) -> Self {
        let reserves = info.layout == StockLayout::Held || info.reservation_nanos.is_some();
        let reservations_max =
            if reserves && info.sources().api.is_some_and(|shop| shop.repeats_orders) { REQUESTS_PER_ORDER_MAX.into() } else { 1 };
        Self {
            reservations_max,
            run_tag: info.run_tag.as_str().into(),
            reserves,
            is_web_shop: info.sources().api.is_some(),
            has_one_clock: info.drivers.is_empty(),
            ..Self::default()
        }
    }

    pub(super) fn offer(&mut self, event: &Blob, kind: &Blob, offer: Offer) {
        let position = self.position(event, kind);
        self.tallies[position].offer.get_or_insert(offer);
    }

    /// Gives a ticket type's event the name to explain it by.
    pub(super) fn name(&mut self, event: &Blob, kind: &Blob, name: &str) {
        let position = self.position(event, kind);
        self.tallies[position].event = format!("‘{name}’");
    }

    pub(super) fn place(&mut self, placed: &OrderPlaced) {
        let line = |(kind, quantity): &(Blob, i64)| {
            let tally = self.position(&placed.event, kind);
            self.tallies[tally].ordered += self.reservations_max * i128::from(*quantity);
            Line { tally, quantity: *quantity, refused_before: self.tallies[tally].refused }
        };
        let lines = placed.items.iter().map(line).collect();
        self.open.insert(placed.order, lines);
    }

    pub(super) fn cancel(&mut self, placed: &CancelPlaced) {
        self.seats.cancel(placed);
        for (kind, negated) in &placed.items {
            let position = self.position(&placed.event, kind);
            self.tallies[position].confirmed += i128::from(*negated);
        }
    }

    pub(super) fn answer(&mut self, closed: &OrderClosed) {
        let Some(lines) = self.open.remove(&closed.order) else { return };
        for line in &lines {
            match closed.outcome {
                OrderOutcome::Sold { .. } => self.tallies[line.tally].confirmed += i128::from(line.quantity),
                OrderOutcome::Unknown => {}
                _ if self.reserves => {}
                _ => self.tallies[line.tally].refused += i128::from(line.quantity),
            }
        }
        if lines.iter().any(|line| self.tallies[line.tally].offer.is_none()) {
            return;
        }
        if matches!(closed.outcome, OrderOutcome::Sold { .. }) {
            self.confirmations += 1;
            for (kind, seat) in &closed.seats {
                let line = lines.iter().find(|line| self.tallies[line.tally].kind.as_bytes() == kind.as_bytes());
                line.into_iter().for_each(|line| self.seats.confirm(line.tally, *seat, closed));
            }
            self.report(&CONFIRMED_BEYOND_STOCK, closed, &lines, self.beyond_stock(&lines));
            let paid = closed.receipt().or_else(|| self.free.remove(&closed.order).then_some(0));
            self.report(&WRONG_AMOUNT, closed, &lines, paid.and_then(|paid| self.wrong_amount(&lines, paid)));
        } else if closed.outcome == OrderOutcome::SoldOut && self.has_one_clock {
            self.refusals += 1;
            self.report(&FALSE_SOLD_OUT, closed, &lines, self.false_sold_out(&lines));
        }
    }

    /// Call this at the end, when every cancellation is known.
    pub(super) fn report_shared_seats(&mut self) {
        for SharedSeat { tally, seat, first, second } in self.seats.shared(self.has_one_clock) {
            let Tally { event, kind, .. } = &self.tallies[*tally];
            let [earlier, later] =
                [first, second].map(|confirmation| OrderId { run: self.run_tag.clone(), key: confirmation.order }.to_string());
            let explanation = vec![
                format!("At {:.3} s, order {later} was confirmed with {kind} seat {seat} of event {event}.", seconds(second.at)),
                format!("Order {earlier} had been confirmed with that seat at {:.3} s, and had not been cancelled.", seconds(first.at)),
            ];
            self.anomalies.add(&SEAT_CONFIRMED_TWICE, second.at, anomaly(None, &[], vec![earlier, later], explanation));
        }
    }

    fn beyond_stock(&self, lines: &[Line]) -> Option<String> {
        let (_, Tally { confirmed, kind, .. }, offer) =
            self.offers(lines).find(|(_, tally, offer)| tally.confirmed > offer.total.into())?;
        Some(format!("was confirmed, which brought the confirmed {kind} tickets to {confirmed} of {}", offer.total))
    }

    fn wrong_amount(&self, lines: &[Line], paid: i64) -> Option<String> {
        let due = self.offers(lines).map(|(line, _, offer)| offer.price.times(line.quantity)).fold(0, i128::saturating_add);
        (due != i128::from(paid)).then(|| format!("was charged {}, but these tickets cost {}", Cents(paid), Total(due)))
    }

    fn false_sold_out(&self, lines: &[Line]) -> Option<String> {
        let spare = |(line, tally, offer): (&Line, &Tally, Offer)| i128::from(offer.left) - (tally.ordered - line.refused_before);
        let scarcest @ (line, tally, _) = self.offers(lines).min_by_key(|of_line| spare(*of_line))?;
        let left = spare(scarcest) + i128::from(line.quantity);
        (spare(scarcest) >= 0).then(|| format!("was refused as sold out, but the other orders left at least {left} {}", tally.kind))
    }

    fn offers<'office>(&'office self, lines: &'office [Line]) -> impl Iterator<Item = (&'office Line, &'office Tally, Offer)> {
        lines.iter().filter_map(|line| Some((line, &self.tallies[line.tally], self.tallies[line.tally].offer?)))
    }

    fn report(&mut self, kind: &'static AnomalyKind, closed: &OrderClosed, lines: &[Line], what: Option<String>) {
        let (Some(what), Some(first)) = (what, lines.first()) else { return };
        let (id, event) = (OrderId { run: self.run_tag.clone(), key: closed.order }.to_string(), &self.tallies[first.tally].event);
        let ordered = lines.iter().map(|line| format!("{} {}", line.quantity, self.tallies[line.tally].kind)).join(" + ");
        let sentence = format!("At {:.3} s, order {id} for tickets ({ordered}) to event {event} {what}.", seconds(closed.done));
        self.anomalies.add(kind, closed.done, anomaly(None, &[], vec![id], vec![sentence]));
    }

    fn position(&mut self, event: &Blob, kind: &Blob) -> usize {
        if let Some(position) = self.positions.get(event).and_then(|kinds| kinds.get(kind)) {
            return *position;
        }
        self.positions.entry(event.clone()).or_default().insert(kind.clone(), self.tallies.len());
        self.tallies.push(Tally { event: event.to_text(), kind: kind.to_text(), ..Tally::default() });
        self.tallies.len() - 1
    }
}
