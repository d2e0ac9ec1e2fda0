//! Asks the shop once more, after the load, for the tickets that it has called sold out although it has not confirmed them to anybody.
//!
//! During the load, every order in flight may hold tickets, so a large crowd excuses any "sold out". A lone order has no such excuse.

use std::time::Duration;

use itertools::Itertools as _;
use parking_lot::Mutex;
use ticketcd_history::OrderKey;
use ticketcd_history::annotation::OrderOutcome;
use ticketcd_history::event::Event;
use ticketcd_history::web_shop::{OfferIndex, WebShopEvent};
use tokio::time::sleep;

use super::template::Values;
use super::{PATIENT, WebShop};
use crate::shop::Order;

/// A user may have reached a limit, and an instance may be down, so other buyers try too.
const BUYERS_MAX: usize = 4;
const PAUSE: Duration = Duration::from_secs(1);

/// What the shop has said about each ticket type.
#[derive(Debug)]
pub(super) struct Claims(Mutex<Vec<Claim>>);

#[derive(Debug)]
struct Claim {
    unconfirmed: i64,
    /// The smallest order that was refused as sold out, and among those the latest.
    refusal: Option<Refusal>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
struct Refusal {
    quantity: i64,
    buyer: usize,
}

impl Claims {
    pub(super) fn new(totals: impl Iterator<Item = i64>) -> Self {
        Self(Mutex::new(totals.map(|total| Claim { unconfirmed: total, refusal: None }).collect()))
    }

    pub(super) fn note_sale(&self, lines: &[(OfferIndex, i64)]) {
        let mut claims = self.0.lock();
        for (offer, quantity) in lines {
            claims[*offer as usize].unconfirmed -= quantity;
        }
    }

    pub(super) fn note_sold_out(&self, lines: &[(OfferIndex, i64)], buyer: usize) {
        let mut claims = self.0.lock();
        // One ticket type that has run out explains the refusal of the whole order.
        if lines.iter().any(|(offer, quantity)| claims[*offer as usize].unconfirmed < *quantity) {
            return;
        }
        for &(offer, quantity) in lines {
            let refusal = &mut claims[offer as usize].refusal;
            if refusal.is_none_or(|earlier| quantity <= earlier.quantity) {
                *refusal = Some(Refusal { quantity, buyer });
            }
        }
    }

    /// For each ticket type, the refusal that its confirmations don't explain.
    fn unexplained(&self) -> Vec<Option<Refusal>> {
        self.0.lock().iter().map(|claim| claim.refusal.filter(|refusal| refusal.quantity <= claim.unconfirmed)).collect()
    }
}

impl WebShop {
    /// Whether [`Self::make_last_call`] has anything to ask for.
    pub fn needs_last_call(&self) -> bool {
        self.is_description_proved() && self.claims.unexplained().iter().any(Option::is_some)
    }

    /// Places the orders one at a time. Call it once the shop has finished the orders of the load. Returns whether one of the new orders
    /// may have taken tickets.
    pub async fn make_last_call(&self) -> bool {
        // The orders show it if the shop stays down.
        _ = self.await_ready(0, PATIENT.time).await;
        self.record(WebShopEvent::LastCall { at: self.sink.now() }).await;
        let types = self.catalogue.events.iter().flat_map(|event| event.kinds.iter().map(move |ticket| (&event.id, &ticket.kind)));
        let refused = types.zip(self.claims.unexplained()).filter_map(|(ticket, refusal)| Some((ticket, refusal?))).collect_vec();
        let mut may_have_sold = false;
        for ((event, kind), refusal) in refused {
            let outcomes = self.ask_again(event, kind, refusal).await;
            may_have_sold |= outcomes != [OrderOutcome::SoldOut];
            if !outcomes.iter().any(is_about_stock) {
                let name = &self.events[self.positions[event]].name;
                let reason = format!(
                    "The shop called tickets of ‘{name}’ sold out without having confirmed them to anybody, and refused or failed every \
                     order for them after the load. See its logs under instances/."
                );
                self.record(WebShopEvent::Doubt { reason }).await;
                break;
            }
        }
        may_have_sold
    }

    /// The buyer who was refused asks first, because its instance may be the only one that is wrong.
    async fn ask_again(&self, event: &str, kind: &str, refusal: Refusal) -> Vec<OrderOutcome> {
        let mut outcomes = Vec::new();
        for turn in 0..BUYERS_MAX {
            let buyer = (refusal.buyer + turn) % self.buyers.len();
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_refusal_that_the_confirmations_do_not_explain_is_tried_again() {
        let claims = Claims::new([3, 3].into_iter());
        claims.note_sold_out(&[(0, 2)], 7);
        claims.note_sold_out(&[(0, 3)], 8);
        assert_eq!(claims.unexplained(), [Some(Refusal { quantity: 2, buyer: 7 }), None]);
        claims.note_sale(&[(0, 2)]);
        claims.note_sold_out(&[(0, 2), (1, 1)], 9);
        assert_eq!(claims.unexplained(), [None, None]);
        claims.note_sold_out(&[(0, 1), (1, 1)], 9);
        assert_eq!(claims.unexplained(), [Some(Refusal { quantity: 1, buyer: 9 }); 2]);
    }
}
