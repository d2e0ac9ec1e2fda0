//! Asks the shop once more, after the load, for the tickets that it has called sold out although it has not confirmed them to anybody.
//!
//! During the load, every order in flight may hold tickets, so a large crowd excuses any "sold out". A lone order has no such excuse.

use std::time::Duration;

use itertools::Itertools as _;
use ticketcd_history::OrderKey;
use ticketcd_history::annotation::OrderOutcome;
use ticketcd_history::event::Event;
use ticketcd_history::web_shop::{OfferIndex, WebShopEvent};
use tokio::time::sleep;

use super::template::Values;
use super::{PATIENT, WebShop};
use crate::shop::Order;
use crate::shop::claims::Refusal;

/// A shop may throttle a user, and an instance may be down, so other buyers try too.
const BUYERS_MAX: usize = 4;
const PAUSE: Duration = Duration::from_secs(1);

/// What came of the last call.
#[derive(Debug, Default)]
pub struct LastCall {
    /// Whether one of its orders may have taken tickets.
    pub may_have_sold: bool,
    unanswered: Vec<Unanswered>,
}

/// A ticket type for which the last call got neither a sale nor a "sold out".
#[derive(Debug)]
struct Unanswered {
    event: usize,
    offer: OfferIndex,
    quantity: i64,
}

impl WebShop {
    /// Whether [`Self::make_last_call`] has anything to ask for.
    pub fn needs_last_call(&self) -> bool {
        self.is_description_proved() && self.claims.unexplained().iter().any(Option::is_some)
    }

    /// Places the orders one at a time. Call it once the shop has finished the orders of the load.
    pub async fn make_last_call(&self) -> LastCall {
        // The orders show it if the shop stays down.
        _ = self.await_ready(0, PATIENT.time).await;
        self.record(WebShopEvent::LastCall { at: self.sink.now() }).await;
        let types = self.catalogue.offers().map(|offer| (&offer.event.id, &offer.ticket.kind));
        let refusals = (0..).zip(types.zip(self.claims.unexplained())).collect_vec();
        let mut call = LastCall::default();
        let mut is_out_of_service = false;
        for (offer, ((event, kind), refusal)) in refusals {
            let Some(refusal) = refusal else { continue };
            // A shop that hangs would take its whole timeout for each further ticket type.
            let outcomes = if is_out_of_service { Vec::new() } else { self.ask_again(event, kind, refusal).await };
            call.may_have_sold |= outcomes.iter().any(|outcome| *outcome != OrderOutcome::SoldOut);
            if !outcomes.iter().any(is_about_stock) {
                is_out_of_service |= outcomes.contains(&OrderOutcome::Unknown);
                call.unanswered.push(Unanswered { event: self.positions[event], offer, quantity: refusal.quantity });
            }
        }
        call
    }

    /// Records a doubt if the last call has left a "sold out" untested for tickets that are still there. `left` has the tickets of each
    /// type according to the shop's books, or is empty if they don't say.
    pub async fn settle_last_call(&self, call: &LastCall, left: &[i64]) {
        let left_of = |offer: OfferIndex| left.get(offer as usize).copied().unwrap_or_else(|| self.claims.left_at_least(offer));
        let Some(open) = call.unanswered.iter().find(|open| left_of(open.offer) >= open.quantity) else { return };
        let reason = format!(
            "The shop called tickets of ‘{}’ sold out although {} are left, and no order for them after the load got a clear response. See \
             its logs under instances/. If it has a limit per user, use --fans, so that each order comes from a new user.",
            self.events[open.event].name,
            left_of(open.offer)
        );
        self.record(WebShopEvent::Doubt { reason }).await;
    }

    /// The buyer who was refused asks first, because its instance may be the only one that is wrong.
    async fn ask_again(&self, event: &str, kind: &str, refusal: Refusal) -> Vec<OrderOutcome> {
        let has_room = |buyer: &usize| {
            let user = &self.catalogue.users[self.user_of(*buyer)];
            self.limit_race.as_ref().is_none_or(|race| race.has_room(user, event, refusal.quantity))
        };
        let in_turn = (0..self.buyers.len()).map(|turn| (refusal.buyer + turn) % self.buyers.len());
        let buyers = in_turn.filter(has_room).take(BUYERS_MAX).collect_vec();
        let mut outcomes = Vec::new();
        for buyer in buyers {
            let outcome = self.order_alone(buyer, event, (kind.to_owned(), refusal.quantity)).await;
            let is_answered = is_about_stock(&outcome);
            outcomes.push(outcome);
            if is_answered {
                break;
            }
            sleep(PAUSE).await;
        }
        outcomes
    }

    async fn order_alone(&self, number: usize, event: &str, item: (String, i64)) -> OrderOutcome {
        let mut buyer = self.buyers[number].lock().await;
        buyer.last_sequence += 1;
        let order = Order {
            key: OrderKey { buyer: number as u32, sequence: buyer.last_sequence },
            user: self.catalogue.users[self.user_of(number)].clone(),
            event: event.to_owned(),
            items: vec![item],
            due: self.sink.now(),
        };
        self.sink.record(Event::OrderPlaced(order.placed(self.sink.now()))).await;
        let (event, own, lines) = self.parts_of(&order);
        // The load's timeout may be shorter than the shop needs even without a crowd.
        buyer.sessions[0].limit(PATIENT);
        let answer = self.ask(&mut buyer.sessions[0], Values { event, own: &own, lines: &lines, ..Values::default() }).await;
        self.close_own_order(&order, answer).await
    }
}

fn is_about_stock(outcome: &OrderOutcome) -> bool {
    matches!(outcome, OrderOutcome::Sold { .. } | OrderOutcome::Accepted | OrderOutcome::SoldOut)
}
