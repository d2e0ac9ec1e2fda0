//! The seats that an order is trying to get, and the requests about them.

use std::sync::Arc;

use ticketcd_history::annotation::{OrderOutcome, RejectionCause};
use ticketcd_history::request::{Compare, Range, TxnOp, TxnResponse};
use ticketcd_history::{Blob, Revision};
use ticketcd_model::records::{PurchasedTicket, Seat};

use super::hall::{HallCache, Halls, Offer, SurveyNumber};
use crate::shop::purchase::checkout::{Checkout, Receipt};
use crate::shop::purchase::refusal::rejected;
use crate::shop::purchase::stock::{ReadError, Stock, counted, found, raw};
use crate::shop::purchase::write::price_of;
use crate::shop::{get, json, put, unchanged};

/// More seats than any load orders at once. `buy` takes any number, and must not build a transaction of millions.
const SEATS_MAX: u32 = 10_000;

pub(in crate::shop::purchase) struct Basket {
    lines: Vec<Line>,
    /// Whether the last attempt found one of its seats taken.
    has_lost_seat: bool,
}

/// The part of an order that is for one ticket type.
struct Line {
    hall: Arc<HallCache>,
    quantity: u32,
    /// The last survey of the hall that was sent before the order began. Only a later one can show that the order is too late.
    stale_until: SurveyNumber,
    offer: Offer,
    seats: Vec<u32>,
    keys: Vec<Blob>,
}

impl Basket {
    /// An empty basket for the order at the checkout.
    pub(in crate::shop::purchase) fn new(halls: &Halls, checkout: &Checkout<'_>) -> Result<Self, OrderOutcome> {
        let order = checkout.order;
        if let Some(fault) = order.fault() {
            return Err(rejected(RejectionCause::InvalidOrder, fault));
        }
        let line = |(kind, quantity): &(String, i64)| {
            let too_many = || rejected(RejectionCause::InvalidOrder, format!("it asks for more than {SEATS_MAX} seats of one type"));
            let quantity = u32::try_from(*quantity).ok().filter(|quantity| *quantity <= SEATS_MAX).ok_or_else(too_many)?;
            let hall = halls.of(checkout, kind);
            Ok(Line { stale_until: hall.surveys_sent(), hall, quantity, offer: Offer::default(), seats: Vec::new(), keys: Vec::new() })
        };
        Ok(Self { lines: order.items.iter().map(line).collect::<Result<_, OrderOutcome>>()?, has_lost_seat: false })
    }

    /// Chooses seats that we believe are free. Seats from the previous attempt are kept unless we have learnt that they are taken.
    ///
    /// # Errors
    /// The order's outcome, if a ticket type is sold out or cannot be read, or if the only seat that the buyer wants is taken.
    pub(in crate::shop::purchase) async fn choose(&mut self, checkout: &mut Checkout<'_>) -> Result<(), OrderOutcome> {
        if let Some(seat) = checkout.chosen_seat {
            if self.has_lost_seat {
                return Err(rejected(RejectionCause::SeatTaken, format!("seat {seat} is taken")));
            }
            self.lines.iter_mut().for_each(|line| line.seats = vec![seat]);
        }
        for line in &mut self.lines {
            line.offer = line.hall.choose(checkout, line.quantity, line.stale_until, &mut line.seats).await?;
            line.keys = line.seats.iter().map(|seat| checkout.shop.keys.seat(&line.hall.event, &line.hall.kind, *seat)).collect();
        }
        checkout.claimed = self.seat_keys().cloned().collect();
        Ok(())
    }

    pub(super) fn seat_keys(&self) -> impl Iterator<Item = &Blob> {
        self.lines.iter().flat_map(|line| &line.keys)
    }

    pub(super) fn halls_are_open(&self) -> impl Iterator<Item = Compare> {
        self.lines.iter().map(|line| unchanged(line.hall.key.clone(), line.offer.opened_at))
    }

    /// Call this if a compare failed that can only have been a hall's.
    pub(super) fn doubt_halls(&self) {
        self.lines.iter().for_each(|line| line.hall.forget_offer());
    }

    /// The lines of the purchase record.
    pub(in crate::shop::purchase) fn tickets(&self) -> Vec<PurchasedTicket> {
        let ticket = |line: &Line| PurchasedTicket {
            kind: line.hall.kind.clone(),
            quantity: line.quantity.into(),
            price: Some(line.offer.price),
            seats: line.seats.clone(),
        };
        self.lines.iter().map(ticket).collect()
    }

    /// The puts that sell the seats, and the revision of the purchases that they were computed from. Adds the order to those in `stock`.
    pub(in crate::shop::purchase) fn writes(
        &self,
        checkout: &Checkout<'_>,
        stock: &mut Stock,
    ) -> Result<(Vec<TxnOp>, Revision), OrderOutcome> {
        let (shop, order, tickets) = (checkout.shop, checkout.order, self.tickets());
        price_of(&tickets)?;
        let (purchases, revision) = stock.enter(shop, order, tickets)?;
        let owner = json(&Seat { order: shop.order_id(order.key) });
        let seats = self.seat_keys().map(|key| put(key.clone(), owner.clone()));
        Ok((seats.chain([purchases]).map(TxnOp::Put).collect(), revision))
    }

    /// Reads the user's purchases, and whether each seat is taken.
    pub(in crate::shop::purchase) fn reads(&self, checkout: &Checkout<'_>) -> Vec<TxnOp> {
        let purchases = get(checkout.shop.keys.purchase(&checkout.order.user, &checkout.order.event));
        let seats = self.seat_keys().map(|key| Range { count_only: true, ..get(key.clone()) });
        [purchases].into_iter().chain(seats).map(TxnOp::Range).collect()
    }

    /// Takes in the responses to [`reads`](Self::reads): the purchases go into `stock`, and the other buyers hear of the taken seats.
    /// Returns whether any seat is taken.
    pub(in crate::shop::purchase) fn learn(
        &mut self,
        checkout: &Checkout<'_>,
        responses: &[TxnResponse],
        stock: &mut Stock,
    ) -> Result<bool, ReadError> {
        let (purchases, counts) =
            responses.split_first().filter(|(_, counts)| counts.len() == self.seat_keys().count()).ok_or(ReadError::Shape)?;
        (stock.user, stock.purchases) = (Some(checkout.order.user.clone()), raw(found(purchases)?));
        let seats = self.lines.iter().flat_map(|line| line.seats.iter().map(move |seat| (&line.hall, *seat)));
        let mut is_any_taken = false;
        for ((hall, seat), count) in seats.zip(counts) {
            if counted(count)? > 0 {
                hall.lose(seat);
                is_any_taken = true;
            }
        }
        self.has_lost_seat = is_any_taken;
        Ok(is_any_taken)
    }
}

/// Concludes an order whose `tickets` were written at `revision`: its buyer gets the seats, and the other buyers hear that they are gone.
pub(in crate::shop::purchase) fn receipt(
    halls: &Halls,
    checkout: &mut Checkout<'_>,
    tickets: &[PurchasedTicket],
    revision: Revision,
) -> Result<Receipt, OrderOutcome> {
    let paid = price_of(tickets).map_err(|_| OrderOutcome::Unknown)?;
    for line in tickets {
        halls.of(checkout, &line.kind).win(&line.seats);
        checkout.seats.extend(line.seats.iter().map(|seat| (line.kind.as_str().into(), *seat)));
    }
    Ok(Receipt { revision, paid })
}
