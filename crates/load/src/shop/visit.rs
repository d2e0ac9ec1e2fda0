//! What a fan does in the shop.

use std::sync::Arc;

use ticketcd_base::settings::streams::stream;
use ticketcd_history::annotation::{OrderOutcome, RejectionCause};
use ticketcd_history::event::Event;
use ticketcd_history::{Nanos, OrderKey};
use ticketcd_shop::shop::{Order, Patience, PurchaseResult};

use super::{Buyer, has_response, record_order_end};
use crate::fans::Visit;

impl Buyer {
    /// Places a fan's order, and after "sold out" the orders for the fan's other choices. Returns whether the last one got a response.
    pub(super) async fn visit(&mut self, Visit { fan, is_held_back }: Visit, arrival: Nanos) -> bool {
        let shared = Arc::clone(&self.shared);
        let Some(fans) = &shared.fans else { return false };
        let orders = &shared.order_generator;
        let mut wishes = stream(shared.seed, "fans", fan.place);
        let Some((event, items)) = orders.generate_order(&mut wishes) else { return false };
        let leaves_at = self.client.sink().instant(arrival) + fans.patience.0;
        self.state.patience = Some(Patience::new(leaves_at.into(), fans.retries));
        self.client.set_read_mode(shared.purchase_reads);

        let key = OrderKey { buyer: fan.number, sequence: 1 };
        let mut order = Order { key, user: orders.user_of(fan.number).to_owned(), event: event.to_owned(), items, due: arrival };
        if is_held_back {
            return self.turn_away(&order).await;
        }
        let mut tried = Vec::new();
        loop {
            let outcome = self.place(&shared, order.clone()).await;
            let may_choose_again =
                order.key.sequence <= fans.other_choices && !self.state.has_left() && !self.state.load_over.is_cancelled();
            if outcome != OrderOutcome::SoldOut || !may_choose_again {
                return has_response(&outcome);
            }
            // The fan wants as many of the other tickets as of the first type in the order.
            let quantity = order.items.first().map_or(1, |(_, quantity)| *quantity);
            tried.extend(order.items.iter().map(|(kind, _)| (order.event.clone(), kind.clone())));
            let Some((event, kind)) = orders.other_choice(&tried, &mut wishes) else { return true };
            order.key.sequence += 1;
            order.event = event;
            order.items = vec![(kind, quantity)];
        }
    }

    /// Records an order that is not sent, so that its fan still counts.
    async fn turn_away(&self, order: &Order) -> bool {
        let sink = self.client.sink();
        sink.record(Event::OrderPlaced(order.placed(sink.now()))).await;
        let reason = "ticketcd held the order back to protect the cluster's other clients".to_owned();
        let outcome = OrderOutcome::Rejected { reason, cause: RejectionCause::HeldBack };
        record_order_end(&self.client, order.key, PurchaseResult::new(Err(outcome), 0)).await
    }
}
