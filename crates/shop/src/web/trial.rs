//! Finds out whether the description fits the shop, so that a wrong one cannot accuse it.
//!
//! A trial order does that before the sale. It must not take a ticket type's last ticket, which is what the buyers are to race for. If every
//! type has only one, the responses of the sale itself are held to the same rules.

use itertools::Itertools as _;
use ticketcd_history::OrderKey;
use ticketcd_history::event::Event;
use ticketcd_history::web_shop::ListedOrder;

use super::api::OrderListing;
use super::browser::Limits;
use super::buying::Answer;
use super::opening::{RESPONSE_BYTES_MAX, eventually};
use super::session::{Exchange, Mismatch, Session, Visitor};
use super::template::Values;
use super::{LAG_MAX, PATIENT, WebShop};
use crate::shop::Order;

/// Buyers count their orders from 1.
const TRIAL: OrderKey = OrderKey { buyer: 0, sequence: 0 };

const OTHER_SEATS: &str = "`seats` does not find exactly one seat for an order of one ticket";
const OTHER_UNIT: &str =
    "`amount` is off by a factor of 100; check shop.amounts_in_cents, and whether the shop takes {price} or {price_cents}";

/// The first order that the shop confirmed, as its list should have it.
#[derive(Debug)]
pub(super) struct FirstSale(ListedOrder);

impl WebShop {
    pub fn has_trial_order(&self) -> bool {
        self.has_spare_ticket
    }

    /// Whether the shop has confirmed any order.
    pub fn has_sold(&self) -> bool {
        self.first_sale.get().is_some()
    }

    /// Until an order has succeeded, the rules may be mistaking confirmations for refusals.
    pub(super) fn is_description_proved(&self) -> bool {
        self.has_trial_order() || self.has_sold()
    }

    /// Buys one ticket of the most plentiful type, and looks for it in the stock and in the list. Returns whether the shop is known to keep
    /// a buyer's connection open.
    pub(super) async fn try_description(&self) -> Result<bool, Mismatch> {
        let before =
            |_, total, left| (left != total).then(|| format!("before the sale, the shop has {left} tickets where the dataset has {total}"));
        eventually(LAG_MAX, || self.read_stock(&before)).await?;
        let Some(offer) = self.catalogue.most_plentiful().filter(|_| self.has_trial_order()) else { return Ok(false) };

        let user = self.catalogue.users[self.trial_user()].clone();
        let items = vec![(offer.ticket.kind.clone(), 1)];
        let order = Order { key: TRIAL, user, event: offer.event.id.clone(), items, due: self.sink.now() };
        let mut session = Session::new(Visitor::User(self.trial_user()), 0, Limits { response_bytes: RESPONSE_BYTES_MAX, ..PATIENT });
        let id = self.place_trial_order(&mut session, &order, offer.ticket.price.0).await?;
        let stays_connected = session.stays_connected().await;

        let after =
            |read, total, left| (read == offer.index && left == total).then(|| format!("`left` is still {left} after the trial order"));
        let lag = if self.api.buy.accepted.is_empty() { LAG_MAX } else { PATIENT.time };
        eventually(lag, || self.read_stock(&after)).await?;
        let FirstSale(expected) = self.first_sale_of(&order, id.as_deref());
        eventually(lag, || self.find_trial_order(offer.event_position, &expected)).await?;
        Ok(stays_connected)
    }

    /// The first user may be the one who reads the list, so the second user orders. This exposes a list of only the reader's own orders.
    fn trial_user(&self) -> usize {
        1 % self.users.len()
    }

    pub(super) fn first_sale_of(&self, order: &Order, id: Option<&str>) -> FirstSale {
        let (_, _, lines) = self.parts_of(order);
        FirstSale(ListedOrder {
            id: id.map(Into::into),
            order: Some(order.key),
            user: Some(order.user.as_str().into()),
            lines: self.offers_in(order),
            amount_cents: Some(lines.iter().map(|line| line.ticket.price.0 * line.quantity).sum()),
            seats: Vec::new(),
        })
    }

    /// Returns the shop's id for it.
    async fn place_trial_order(&self, session: &mut Session, order: &Order, price: i64) -> Result<Option<String>, Mismatch> {
        session.log_in(self).await?;
        let (event, own, lines) = self.parts_of(order);
        self.sink.record(Event::OrderPlaced(order.placed(self.sink.now()))).await;
        let exchange =
            session.send(self, "buy", &self.api.buy.request, Values { event, own: &own, lines: &lines, ..Values::default() }, None).await;
        let answer = self.answer_in(&exchange);
        // If the description does not fit, the order stays open, so that nothing is concluded from a misread answer.
        let id = self.accept_trial_answer(&exchange, &answer, price)?;
        self.close_own_order(order, answer).await;
        Ok(id)
    }

    fn accept_trial_answer(&self, exchange: &Exchange<'_>, answer: &Answer, price: i64) -> Result<Option<String>, Mismatch> {
        Err(match answer {
            Answer::Sold { id: None, .. } if self.api.buy.id.is_some() => exchange.lacks("id"),
            Answer::Sold { cents: None, .. } if self.api.buy.amount.is_some() => exchange.lacks("amount"),
            Answer::Sold { cents: Some(cents), .. } if is_in_another_unit(*cents, price) => exchange.mismatch(OTHER_UNIT),
            Answer::Sold { seats, .. } if self.api.buy.seats.is_some() && seats.len() != 1 => exchange.mismatch(OTHER_SEATS),
            Answer::Sold { id, .. } | Answer::Accepted { id } => return Ok(id.clone()),
            Answer::SoldOut => exchange.mismatch("the response to the trial order matches `sold_out`, although nothing has been sold"),
            Answer::Refused(_) => exchange.mismatch("the response to the trial order matches `refused`"),
            Answer::Unknown { reason, .. } | Answer::NotSent(reason) => {
                exchange.mismatch(format!("the trial order was not confirmed: {reason}"))
            }
        })
    }

    /// Without a trial order, nothing is concluded from a confirmation of one ticket that would have failed the trial.
    pub(super) fn unless_misread(&self, exchange: &Exchange<'_>, answer: Answer, order: Values<'_>) -> Answer {
        if !self.has_trial_order()
            && let (Answer::Sold { .. }, [line]) = (&answer, order.lines)
            && line.quantity == 1
            && let Err(mismatch) = self.accept_trial_answer(exchange, &answer, line.ticket.price.0)
        {
            return Answer::Unknown { reason: mismatch.to_string(), timed_out: false };
        }
        answer
    }

    async fn find_trial_order(&self, event: usize, expected: &ListedOrder) -> Result<(), Mismatch> {
        let Some(listing) = &self.api.orders else { return Ok(()) };
        // A second event and a second user show whether the request really selects by them.
        let events = [event, (event + 1) % self.events.len()].into_iter().dedup().collect_vec();
        let list = self.read_orders(listing, &events, self.users.len().min(2)).await?;
        let problem = match list.entries.as_slice() {
            [] => Some("the trial order is not in the list; check `each`, `event`, `only`, `as_each_user` and the paging"),
            [found] => misfit(listing, found, expected),
            _ => Some(
                "the list has several entries after one trial order; check `each`, and that the request selects the right user and event",
            ),
        };
        problem.map_or(Ok(()), |problem| Err(Mismatch { key: "orders", problem: problem.to_owned(), transcript: list.first_transcript }))
    }

    /// Without a trial order, the final stock and list count only if they show the first sale as the description promises.
    pub(super) fn check_untried_books(&self, stock: &[i64], entries: &[ListedOrder]) -> Result<(), Mismatch> {
        let mismatch = |key, problem: &str| Err(Mismatch { key, problem: problem.to_owned(), transcript: String::new() });
        if self.has_trial_order() {
            return Ok(());
        }
        let Some(FirstSale(expected)) = self.first_sale.get() else {
            // A shop that only accepts orders confirms none.
            let may_only_accept = !self.api.buy.accepted.is_empty();
            return if may_only_accept { Ok(()) } else { mismatch("buy", "no order was confirmed, so the rules may not fit the shop") };
        };
        if expected.lines.iter().any(|(offer, _)| stock.get(*offer as usize) == Some(&1)) {
            return mismatch("stock", "`left` is still 1 after that ticket was sold");
        }
        // A list may have an entry for each ticket type of an order.
        let (Some(listing), [_]) = (&self.api.orders, expected.lines.as_slice()) else { return Ok(()) };
        let problems = entries.iter().map(|found| misfit(listing, found, expected)).collect_vec();
        match problems.as_slice() {
            _ if problems.contains(&None) => Ok(()),
            [Some(problem)] => mismatch("orders", problem),
            _ => mismatch("orders", "no entry matches the first order that was confirmed; check `each`, `only`, the fields and the paging"),
        }
    }
}

/// Why an entry of the list is not the expected order, which is the first one that the shop confirmed.
fn misfit(listing: &OrderListing, found: &ListedOrder, expected: &ListedOrder) -> Option<&'static str> {
    let tickets: i64 = expected.lines.iter().map(|(_, quantity)| quantity).sum();
    if found.lines != expected.lines {
        Some("the first order is listed with other tickets; check `type` and `quantity`")
    } else if found.id.is_some() && expected.id.is_some() && found.id != expected.id {
        Some("`id` differs from shop.buy.id")
    } else if listing.key.is_some() && found.order != expected.order {
        Some("`key` is not what the first order was sent with")
    } else if found.user.is_some() && found.user != expected.user {
        Some("`user` is not the {user} of the first order")
    } else if found.amount_cents.zip(expected.amount_cents).is_some_and(|(cents, price)| is_in_another_unit(cents, price)) {
        Some(OTHER_UNIT)
    } else if listing.seats.is_some() && tickets == 1 && found.seats.len() != 1 {
        Some(OTHER_SEATS)
    } else {
        None
    }
}

fn is_in_another_unit(cents: i64, price: i64) -> bool {
    cents != price && cents != 0 && (cents == price.saturating_mul(100) || cents.abs_diff(price / 100) <= 1)
}
