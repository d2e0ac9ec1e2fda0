//! Answers: the shop's responses to its buyers must be consistent, whatever it has stored.

mod clocks;
mod limit;
mod seats;
mod stock;

use ticketcd_history::annotation::CancelPlaced;
use ticketcd_history::event::{Event, MemberSample};
use ticketcd_history::names::CheckName;
use ticketcd_history::run_info::RunInfo;
use ticketcd_history::web_shop::{Offer, WebShopEvent};
use ticketcd_history::{Nanos, seconds};
use ticketcd_model::{Cents, Total};

use self::clocks::Clocks;
use self::limit::Limit;
use self::seats::ConfirmedSeats;
use self::stock::ConfirmedStock;
use super::anomaly;
use super::replay::{self, ShopChange};
use super::sale::{Line, Order, Outcome, SaleTally, own_offer};
use crate::core::anomalies::{Anomalies, evidence};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::check::{Check, CheckInfo, End, Observation, ObservationKind};
use crate::core::evidence::Evidence;
use crate::core::phrase::Phrase;
use crate::core::verdict::Finding;

pub static CHECK: CheckInfo = CheckInfo {
    name: CheckName::Answers.as_str(),
    promise: "The shop confirms no more tickets than exist and no seat to two buyers, keeps its limit for each user, charges the list price, and answers \"sold out\" only if other orders could have taken the tickets.",
    source: "the shop's promises to its buyers",
    kinds: &[&CONFIRMED_BEYOND_STOCK, &WRONG_AMOUNT, &FALSE_SOLD_OUT, &SEAT_CONFIRMED_TWICE, &LIMIT_EXCEEDED],
    ..super::SHOP_CHECK
};

pub static CONFIRMED_BEYOND_STOCK: AnomalyKind =
    AnomalyKind::new("confirmed_beyond_stock", "The buyers were promised more tickets than exist.")
        .with_details("Confirm an order only after its tickets have been taken from the stock.");
pub static WRONG_AMOUNT: AnomalyKind = AnomalyKind::new("wrong_amount", "A buyer paid something other than the price of the tickets.")
    .with_details("Record each line with the price of a single ticket, exactly as the ticket has it.");
pub static FALSE_SOLD_OUT: AnomalyKind = AnomalyKind::new(
    "false_sold_out",
    "An order was answered \"sold out\", although all other orders together cannot have taken the tickets.",
)
.with_details("Answer \"sold out\" only if too few tickets are left, and return the tickets of failed orders.");
pub static SEAT_CONFIRMED_TWICE: AnomalyKind =
    AnomalyKind::new("seat_confirmed_twice", "Two buyers had a confirmation for the same seat at the same time.")
        .with_details("Confirm a seat only after a transaction has taken it on the condition that it was free.");
pub static LIMIT_EXCEEDED: AnomalyKind = AnomalyKind::new("limit_exceeded", "A user got more tickets for an event than the shop allows.")
    .with_details("Keep each user's count in a key, and compare and raise it in the transaction that stores the order.");

/// The seats in confirmations.
pub static SEATS_CONFIRMED: Evidence = Evidence::new(&CHECK, "seats_confirmed");
/// The different seats that two buyers had a confirmation for.
pub static SEATS_CONFIRMED_TWICE: Evidence = Evidence::new(&CHECK, "seats_confirmed_twice");
/// The confirmations beyond the stock that a cancellation may have preceded, within the error of the drivers' clocks.
static EXCUSED_BY_CANCELLATIONS: Evidence = Evidence::new(&CHECK, "excused_by_cancellations");
/// The orders that asked for more than their user could still get. Without any, the limit was not tested.
pub static ORDERS_BEYOND_LIMIT: Evidence = Evidence::new(&CHECK, "orders_beyond_limit");
/// How often a user had two orders in flight, of which the limit allowed only one.
pub static RACES_FOR_LIMIT: Evidence = Evidence::new(&CHECK, "races_for_the_limit");

pub struct Answers {
    sale: SaleTally,
    /// A web shop may use ticketcd's keys in its own way, so only its offers say what is on sale.
    reads_keys: bool,
    clocks: Clocks,
    /// The history has every event before this time.
    reached: Nanos,
    stock: ConfirmedStock,
    seats: ConfirmedSeats,
    limit: Option<Limit>,
    /// The responses that were judged.
    confirmations: u64,
    refusals: u64,
    anomalies: Anomalies,
}

impl Answers {
    pub fn new(info: &RunInfo) -> Self {
        let sale = SaleTally::new(info);
        Self {
            limit: sale.shop.limit_per_user.map(Limit::new),
            sale,
            reads_keys: info.sources().api.is_none(),
            clocks: Clocks::new(info.drivers.len()),
            reached: 0,
            stock: ConfirmedStock::default(),
            seats: ConfirmedSeats::default(),
            confirmations: 0,
            refusals: 0,
            anomalies: Anomalies::default(),
        }
    }

    fn judge(&mut self, order: &Order) {
        self.clocks.note_order(order.at.saturating_sub(order.sent));
        if order.lines.is_empty() || order.lines.iter().any(|line| self.sale.types[line.kind].initial.is_none()) {
            return;
        }
        let over_limit = self.limit.as_mut().and_then(|limit| limit.count_response(&self.sale, order));
        self.report(&LIMIT_EXCEEDED, order, over_limit);
        if order.outcome == Outcome::Sold {
            self.confirmations += 1;
            self.seats.confirm(&self.sale, order);
            self.stock.confirm(&self.sale, order);
            self.report_beyond_stock(self.settled_until());
            self.report(&WRONG_AMOUNT, order, self.wrong_amount(order));
        } else if order.outcome == Outcome::SoldOut && self.clocks.are_one() {
            self.refusals += 1;
            self.report(&FALSE_SOLD_OUT, order, self.false_sold_out(order));
        }
    }

    /// The history so far has every cancellation that can have preceded a confirmation up to this time.
    ///
    /// A driver's events are merged at their earliest time, so a sale can stand before the cancellation that freed its tickets.
    fn settled_until(&self) -> Nanos {
        let now = self.reached.max(self.sale.now);
        if self.clocks.are_one() { Nanos::MAX } else { now.saturating_sub(self.clocks.margin_max()) }
    }

    fn report_beyond_stock(&mut self, until: Nanos) {
        while let Some((order, what)) = self.stock.take_unexcused(&self.sale, &self.clocks, until) {
            self.report(&CONFIRMED_BEYOND_STOCK, &order, Some(what));
        }
    }

    fn wrong_amount(&self, order: &Order) -> Option<String> {
        let (paid, price) = (order.paid_cents?, |kind: usize| Cents(self.sale.types[kind].offer.price_cents));
        let due = order.tickets().map(|(kind, quantity)| price(kind).times(quantity)).fold(0, i128::saturating_add);
        (due != i128::from(paid)).then(|| format!("was charged {}, but these tickets cost {}", Cents(paid), Total(due)))
    }

    fn false_sold_out(&self, order: &Order) -> Option<String> {
        let stock = |line: &Line| self.sale.types[line.kind].initial.unwrap_or(0);
        let wanted = |line: &Line| self.sale.types[line.kind].ordered.saturating_sub(line.refused_before);
        let line =
            order.lines.iter().min_by_key(|line| stock(line).saturating_sub(wanted(line))).filter(|line| stock(line) >= wanted(line))?;
        let (others, stock, kind) = (wanted(line).saturating_sub(line.quantity), stock(line), self.sale.types[line.kind].adjective());
        Some(format!(
            "was refused as sold out, but the responses to all other orders account for at most {others} of {stock} {kind}tickets"
        ))
    }

    fn report(&mut self, kind: &'static AnomalyKind, order: &Order, what: Option<String>) {
        let Some(what) = what else { return };
        let (id, tickets) = (self.sale.known_as(order), self.sale.in_words(order.tickets()));
        let sentence = Phrase::from(format!("At {:.3} s, order {id} for ", seconds(order.at))) + tickets + format!(" {what}.");
        self.anomalies.add(kind, order.at, anomaly(None, &[], vec![self.sale.id(order.key)], vec![sentence]));
    }
}

impl Check for Answers {
    fn info(&self) -> &'static CheckInfo {
        &CHECK
    }

    fn observes(&self, kind: ObservationKind) -> bool {
        matches!(kind, ObservationKind::Annotation | ObservationKind::Event | ObservationKind::Revision)
    }

    fn observe(&mut self, observation: &Observation<'_>) {
        if let Observation::Event(Event::Sample(MemberSample { at, .. }) | Event::CancelPlaced(CancelPlaced { sent: at, .. })) = observation
        {
            self.reached = self.reached.max(*at);
            self.report_beyond_stock(self.settled_until());
        }
        match observation {
            Observation::Event(event) => match (self.sale.observe(event), event) {
                (Some(order), _) => self.judge(&order),
                (None, Event::CancelPlaced(placed)) => {
                    self.seats.cancel(placed);
                    self.stock.cancel(&self.sale, placed);
                }
                (None, Event::DriverSample(sample)) => self.clocks.note_sample(sample),
                (None, Event::WebShop(event)) if let (WebShopEvent::Listed(entry), Some(limit)) = (&**event, &mut self.limit) => {
                    limit.count_entry(&self.sale, entry);
                }
                (None, _) => {}
            },
            Observation::Revision(revision) if self.reads_keys => {
                for change in replay::changes(revision) {
                    if let ShopChange::Ticket { event, kind, before: None, after: Some(ticket) } = change {
                        let offer = Offer { total: ticket.total_quantity, price_cents: ticket.price.0, ..own_offer(event, kind) };
                        self.sale.offer(offer, ticket.current_quantity);
                    }
                }
            }
            _ => {}
        }
    }

    fn applies(&self) -> bool {
        self.confirmations + self.refusals > 0 || self.limit.as_ref().is_some_and(Limit::has_sales)
    }

    fn alarm(&self) -> Option<String> {
        self.anomalies.alarm()
    }

    fn finish(mut self: Box<Self>, end: &End<'_>) -> Finding {
        let until = if end.complete { Nanos::MAX } else { self.settled_until() };
        self.report_beyond_stock(until);
        let is_unsettled =
            self.seats.drop_suspects_after(until) || self.stock.take_unexcused(&self.sale, &self.clocks, Nanos::MAX).is_some();
        let shared = self.seats.report_shared(&self.sale, &self.clocks, &mut self.anomalies);
        self.limit.iter().for_each(|limit| limit.report_listed(&self.sale, &mut self.anomalies));
        let unsettled = (is_unsettled && self.anomalies.is_empty())
            .then(|| "The record ends too soon to tell whether cancellations had freed the tickets of its last confirmations.".to_owned());
        let mut counts = evidence([("confirmations", self.confirmations), ("refusals", self.refusals)]);
        let optional = [
            (&SEATS_CONFIRMED, self.seats.confirmed),
            (&SEATS_CONFIRMED_TWICE, shared),
            (&EXCUSED_BY_CANCELLATIONS, self.stock.excused),
            (&ORDERS_BEYOND_LIMIT, self.limit.as_ref().map_or(0, Limit::orders_beyond)),
            (&RACES_FOR_LIMIT, self.limit.as_ref().map_or(0, Limit::races)),
        ];
        counts.extend(optional.into_iter().filter(|(_, count)| *count > 0).map(|(evidence, count)| (evidence.name.to_owned(), count)));
        self.anomalies.into_finding(&CHECK, counts, self.seats.doubt().or(unsettled))
    }
}
