//! Makes users order twice at once, just when a shop's limit per user allows only one of the two orders.
//!
//! Each buyer is one user and sends one order at a time, so this would otherwise never happen. One such race is staged before the load,
//! because a slow load may never have two orders in flight. Further ones happen under the load's faults: while such an order is at the
//! shop, the next buyer to order places a copy of it instead of its own order. Nobody waits, and the load has no extra orders.

use parking_lot::Mutex;
use rustc_hash::FxHashMap;
use ticketcd_history::OrderKey;
use ticketcd_history::annotation::OrderOutcome;
use ticketcd_history::event::Event;

use super::session::{Mismatch, Session, Visitor};
use super::template::Values;
use super::{PATIENT, WebShop};
use crate::dataset::Offer;
use crate::shop::Order;

/// The staged race first buys up to the limit, one ticket at a time.
const STAGED_LIMIT_MAX: i64 = 100;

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
    has_raced: bool,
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
        let mut state = self.state.lock();
        if let Some(original) = state.to_copy.pop() {
            state.has_raced = true;
            *order = Order { key: order.key, due: order.due, ..original };
        }
    }

    /// Whether the user can certainly buy this many more tickets for the event.
    pub(super) fn has_room(&self, user: &str, event: &str, tickets: i64) -> bool {
        tickets <= self.room(user, event)
    }

    fn room(&self, user: &str, event: &str) -> i64 {
        self.limit - self.state.lock().claimed.get(&(user.to_owned(), event.to_owned())).copied().unwrap_or(0)
    }

    /// Counts an order's tickets for its user. Call it before the order is sent if it `may_be_copied`.
    pub(super) fn begin(&self, order: &Order, may_be_copied: bool) {
        let tickets = order.tickets().cast_signed();
        let mut state = self.state.lock();
        let claimed = state.claimed.entry((order.user.clone(), order.event.clone())).or_default();
        *claimed += tickets;
        if may_be_copied && *claimed <= self.limit && *claimed + tickets > self.limit {
            state.to_copy.push(order.clone());
        }
    }

    pub(super) fn end(&self, order: &Order, was_refused: bool) {
        let mut state = self.state.lock();
        state.to_copy.retain(|waiting| waiting.key != order.key);
        if was_refused && let Some(claimed) = state.claimed.get_mut(&(order.user.clone(), order.event.clone())) {
            *claimed -= order.tickets().cast_signed();
        }
    }
}

impl WebShop {
    /// Lets one user buy until a single ticket is left of the limit, and then order two at once. It leaves half of the stock to the load.
    pub(super) async fn race_limit(&self) -> Result<(), Mismatch> {
        let Some(race) = self.limit_race.as_ref().filter(|race| race.limit <= STAGED_LIMIT_MAX) else { return Ok(()) };
        let most_plentiful = self.catalogue.most_plentiful();
        let Some(Offer { event, ticket, .. }) = most_plentiful.filter(|offer| race.limit < offer.ticket.total / 2) else { return Ok(()) };
        // The first user is raced during the load, and the second has placed the trial order.
        let user = 2 % self.users.len();
        let name = &self.catalogue.users[user];
        let mut first = Session::new(Visitor::User(user), 0, PATIENT);
        let mut second = Session::new(Visitor::User(user), 1 % self.ports.len(), PATIENT);
        // No buyer of the load has these numbers.
        let order = |browser: usize, sequence: u32| Order {
            key: OrderKey { buyer: (self.buyers.len() + browser) as u32, sequence },
            user: name.clone(),
            event: event.id.clone(),
            items: vec![(ticket.kind.clone(), 1)],
            due: self.sink.now(),
        };
        let room = u32::try_from(race.room(name, &event.id)).unwrap_or(0);
        for sequence in 1..room {
            if !self.is_granted(&mut first, order(0, sequence)).await {
                return Ok(());
            }
        }
        if room > 0 {
            first.log_in(self).await?;
            second.log_in(self).await?;
            let granted = tokio::join!(self.is_granted(&mut first, order(0, room)), self.is_granted(&mut second, order(1, 1)));
            race.state.lock().has_raced = granted != (false, false);
        }
        Ok(())
    }

    async fn is_granted(&self, session: &mut Session, order: Order) -> bool {
        self.sink.record(Event::OrderPlaced(order.placed(self.sink.now()))).await;
        let (event, own, lines) = self.parts_of(&order);
        let answer = Box::pin(self.ask(session, Values { event, own: &own, lines: &lines, ..Values::default() })).await;
        matches!(self.close_own_order(&order, answer).await, OrderOutcome::Sold { .. } | OrderOutcome::Accepted)
    }

    /// Why the declared limit has not been tested, unless no event has enough tickets to exceed it.
    pub(super) fn unraced_limit(&self) -> Option<String> {
        let race = self.limit_race.as_ref().filter(|race| !race.state.lock().has_raced)?;
        let can_be_exceeded =
            self.catalogue.events.iter().any(|event| event.kinds.iter().map(|ticket| ticket.total).sum::<i64>() > race.limit);
        can_be_exceeded.then(|| {
            "No user had two orders in flight at the limit, so shop.limit_per_user was not tested. Use more stock, several buyers without a \
             rate, and a load that is long enough, or orders that are large enough (load.quantity_max), for users to reach the limit."
                .to_owned()
        })
    }
}

#[cfg(test)]
mod tests {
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
        race.begin(&order("ann", 1), true);
        assert_eq!(next_user(), "bob");
        race.end(&order("ann", 1), false);
        race.begin(&order("ann", 2), true);
        race.end(&order("ann", 2), true);
        assert_eq!(next_user(), "bob");
        race.begin(&order("ann", 3), true);
        assert_eq!([next_user(), next_user()], ["ann", "bob"]);
        race.begin(&order("ann", 4), true);
        assert_eq!(next_user(), "bob");
    }
}
