//! Answers: the shop's answers to its buyers must be consistent, whatever it has stored.
//!
//! The rules are in `box_office.rs` and `seats.rs`, and know no key. This file only tells them what is on sale.

mod box_office;
mod seats;

use ticketcd_history::event::Event;
use ticketcd_history::run_info::RunInfo;
use ticketcd_history::web_shop::WebShopEvent;
use ticketcd_model::Cents;

use self::box_office::{BoxOffice, Offer};
use super::replay::{self, ShopChange};
use crate::core::anomalies::evidence;
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::check::{Check, CheckInfo, End, Observation, ObservationKind};
use crate::core::verdict::Finding;

pub static CHECK: CheckInfo = CheckInfo {
    name: "answers",
    promise: "The shop confirms no more tickets than exist and no seat to two buyers, charges the list price, and answers \"sold out\" only if other orders could have taken the tickets.",
    source: "the shop's promises to its buyers",
    kinds: &[&CONFIRMED_BEYOND_STOCK, &WRONG_AMOUNT, &FALSE_SOLD_OUT, &SEAT_CONFIRMED_TWICE],
    ..super::SHOP_CHECK
};

pub static CONFIRMED_BEYOND_STOCK: AnomalyKind =
    AnomalyKind::new("confirmed_beyond_stock", "The buyers were promised more tickets than exist.")
        .with_details("Confirm an order only after its tickets have been taken from the stock.");
pub static WRONG_AMOUNT: AnomalyKind = AnomalyKind::new("wrong_amount", "A buyer paid something other than the price of the tickets.")
    .with_details("Record each line with the price of a single ticket, exactly as the ticket has it.");
pub static FALSE_SOLD_OUT: AnomalyKind =
    AnomalyKind::new("false_sold_out", "A buyer heard \"sold out\", although all other orders together cannot have taken the tickets.")
        .with_details("Answer \"sold out\" only if tickets are really short, and return those of orders that failed.");
pub static SEAT_CONFIRMED_TWICE: AnomalyKind =
    AnomalyKind::new("seat_confirmed_twice", "Two buyers had a confirmation for the same seat at the same time.")
        .with_details("Confirm a seat only after a transaction has taken it on the condition that it was free.");

pub struct Answers(BoxOffice);

impl Answers {
    pub fn new(info: &RunInfo) -> Self {
        Self(BoxOffice::new(info))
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
        match observation {
            Observation::Event(Event::OrderPlaced(placed)) => self.0.place(placed),
            Observation::Event(Event::CancelPlaced(placed)) => self.0.cancel(placed),
            Observation::Event(Event::OrderClosed(closed)) => self.0.answer(closed),
            Observation::Event(Event::WebShop(event)) => match &**event {
                WebShopEvent::Offered(offer) => {
                    self.0.name(&offer.event, &offer.kind, &offer.event_name);
                    self.0.offer(
                        &offer.event,
                        &offer.kind,
                        Offer { total: offer.total, left: offer.total, price: Cents(offer.price_cents) },
                    );
                }
                WebShopEvent::Confirmed { order, is_free: true, .. } => drop(self.0.free.insert(*order)),
                _ => {}
            },
            // A web shop may use the same keys in its own way.
            Observation::Revision(revision) if !self.0.is_web_shop => {
                for change in replay::changes(revision) {
                    if let ShopChange::Ticket { event, kind, before: None, after: Some(ticket) } = change {
                        self.0.offer(
                            event,
                            kind,
                            Offer { total: ticket.total_quantity, left: ticket.current_quantity, price: ticket.price },
                        );
                    }
                }
            }
            _ => {}
        }
    }

    fn applies(&self) -> bool {
        self.0.confirmations + self.0.refusals > 0
    }

    fn finish(mut self: Box<Self>, _: &End<'_>) -> Finding {
        self.0.report_shared_seats();
        let counts = evidence([("confirmations", self.0.confirmations), ("refusals", self.0.refusals)]);
        self.0.anomalies.into_finding(&CHECK, counts, None)
    }
}
