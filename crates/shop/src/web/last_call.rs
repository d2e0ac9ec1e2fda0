//! Asks the shop once more, after the load, for the tickets that it has called sold out although it has not confirmed them to anybody.
//!
//! During the load, every order in flight may hold tickets, so a large crowd excuses any "sold out". A lone order has no such excuse.

use std::time::Duration;

use itertools::Itertools as _;
use ticketcd_history::OrderKey;
use ticketcd_history::annotation::OrderOutcome;
use ticketcd_history::event::Event;
use ticketcd_history::web_shop::WebShopEvent;
use tokio::time::sleep;

use super::template::Values;
use super::{PATIENT, WebShop};
use crate::shop::Order;
use crate::shop::claims::Refusal;

/// A user may have reached a limit, and an instance may be down, so other buyers try too.
const BUYERS_MAX: usize = 4;
const PAUSE: Duration = Duration::from_secs(1);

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
