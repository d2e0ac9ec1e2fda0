//! What a fan does in the shop.

use std::sync::Arc;

use ticketcd_base::settings::streams::stream;
use ticketcd_history::annotation::OrderOutcome;
use ticketcd_history::{Nanos, OrderKey};
use ticketcd_shop::shop::{Order, Patience};

use super::{Buyer, has_response};
use crate::fans::Fan;

impl Buyer {
    /// Places a fan's order, and after "sold out" the orders for the fan's other choices. Returns whether the last one got a response.
    pub(super) async fn visit(&mut self, fan: Fan, arrival: Nanos) -> bool {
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
}
