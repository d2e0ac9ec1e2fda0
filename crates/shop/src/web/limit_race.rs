//! Makes users order twice at once, just when a shop's limit per user allows only one of the two orders.
//!
//! Each buyer is one user and sends one order at a time, so this would otherwise never happen. While such an order is at the shop, the
//! next buyer to order places a copy of it instead of its own order. Nobody waits, and the load has no extra orders.

use parking_lot::Mutex;
use rustc_hash::FxHashMap;

use crate::shop::Order;

/// A copy takes the place of another user's order, so only one user in this many is raced. Otherwise a crowd that orders once each could
/// not buy the stock.
const ONE_USER_IN: usize = 4;

#[derive(Debug)]
pub(super) struct LimitRace {
    limit: i64,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The tickets in orders that are in flight or were not refused, by user and event.
    claimed: FxHashMap<(String, String), i64>,
    /// The orders in flight that are still to be copied.
    to_copy: Vec<Order>,
}

impl LimitRace {
    pub(super) fn new(limit: u32) -> Self {
        Self { limit: limit.into(), state: Mutex::default() }
    }

    /// The positions of the users who are raced.
    pub(super) fn users(count: usize) -> impl Iterator<Item = usize> {
        (0..count).step_by(ONE_USER_IN)
    }

    /// Turns the order into a copy of one that is in flight, if any is waiting for that.
    pub(super) fn join(&self, order: &mut Order) {
        if let Some(original) = self.state.lock().to_copy.pop() {
            *order = Order { key: order.key, due: order.due, ..original };
        }
    }

    /// Call it before an order of a raced user is sent.
    pub(super) fn begin(&self, order: &Order) {
        let tickets = tickets_in(order);
        let mut state = self.state.lock();
        let claimed = state.claimed.entry((order.user.clone(), order.event.clone())).or_default();
        *claimed += tickets;
        if *claimed <= self.limit && *claimed + tickets > self.limit {
            state.to_copy.push(order.clone());
        }
    }

    pub(super) fn end(&self, order: &Order, was_refused: bool) {
        let mut state = self.state.lock();
        state.to_copy.retain(|waiting| waiting.key != order.key);
        if was_refused && let Some(claimed) = state.claimed.get_mut(&(order.user.clone(), order.event.clone())) {
            *claimed -= tickets_in(order);
        }
    }
}

fn tickets_in(order: &Order) -> i64 {
    order.items.iter().map(|(_, quantity)| quantity).sum()
}

#[cfg(test)]
mod tests {
    use ticketcd_history::OrderKey;

    use super::*;

    fn order(user: &str, sequence: u32) -> Order {
        let key = OrderKey { buyer: 0, sequence };
        Order { key, user: user.to_owned(), event: "e".to_owned(), items: vec![("pink".to_owned(), 2)], due: 0 }
    }

    #[test]
    fn only_the_last_order_within_the_limit_is_copied_and_only_while_it_is_in_flight() {
        let race = LimitRace::new(5);
        let next_user = || {
            let mut next = order("bob", 9);
            race.join(&mut next);
            next.user
        };
        race.begin(&order("ann", 1));
        assert_eq!(next_user(), "bob");
        race.end(&order("ann", 1), false);
        race.begin(&order("ann", 2));
        race.end(&order("ann", 2), true);
        assert_eq!(next_user(), "bob");
        race.begin(&order("ann", 3));
        assert_eq!([next_user(), next_user()], ["ann", "bob"]);
        race.begin(&order("ann", 4));
        assert_eq!(next_user(), "bob");
    }
}
