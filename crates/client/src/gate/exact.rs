//! Makes a fault come at its share, however large the crowd is.
//!
//! A purchase queues while those in flight could sell the rest of the share. Once the share is sold, the queue moves up by a small *margin*
//! of the stock and then triggers the fault, so that the fault meets purchases on their way through etcd.
//!
//! The queue limits only how many tickets are at stake. A claim for a seat that another buyer has claimed goes ahead, so etcd still
//! decides every race.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use parking_lot::Mutex;
use ticketcd_history::Blob;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use super::{Admitted, Point, SaleGate, Tally};

/// A fault comes within 4% of the stock of its share.
const MARGIN_DIVISOR: u64 = 25;

/// What the claims of this process have done to the seats.
#[derive(Debug, Default)]
pub(super) struct ClaimedSeats {
    sold: HashSet<Blob>,
    /// The seats that may be sold at any moment, each with its claims in flight. One that has none was claimed by a transaction without a
    /// response, which may still be applied.
    at_stake: HashMap<Blob, u32>,
}

impl ClaimedSeats {
    /// How many more seats a claim for these would put at stake.
    fn added_by(&self, seats: &[Blob]) -> u64 {
        seats.iter().filter(|seat| !self.sold.contains(*seat) && !self.at_stake.contains_key(*seat)).count() as u64
    }

    fn claim(&mut self, seats: &[Blob]) {
        for seat in seats.iter().filter(|seat| !self.sold.contains(*seat)) {
            *self.at_stake.entry(seat.clone()).or_default() += 1;
        }
    }

    pub(super) fn sell(&mut self, seats: &[Blob]) {
        for seat in seats {
            self.at_stake.remove(seat);
            self.sold.insert(seat.clone());
        }
    }

    /// Ends a claim that is not known to have won.
    pub(super) fn withdraw(&mut self, seats: &[Blob], is_answered: bool) {
        for seat in seats {
            let Some(claims) = self.at_stake.get_mut(seat) else { continue };
            *claims = claims.saturating_sub(1);
            if *claims == 0 && is_answered {
                self.at_stake.remove(seat);
            }
        }
    }

    pub(super) fn put_back(&mut self, seat: &Blob) {
        self.sold.remove(seat);
    }

    /// A buyer may give up without a response, and its seats must not block the queue for ever.
    fn forget_unanswered(&mut self) {
        self.at_stake.retain(|_, claims| *claims > 0);
    }
}

#[derive(Debug, Default)]
pub(super) struct Queue {
    /// Wakes one purchase at a time, because thousands may be waiting. Each that leaves the queue wakes the next.
    turn: Notify,
    waits: Mutex<Waits>,
}

#[derive(Debug, Default)]
struct Waits {
    purchases: u64,
    /// Since when the queue has not been empty.
    since: Option<Instant>,
    longest: Duration,
}

impl Waits {
    fn longest(&self) -> Duration {
        self.longest.max(self.since.map(|since| since.elapsed()).unwrap_or_default())
    }
}

impl Queue {
    pub(super) fn longest_wait(&self) -> Duration {
        self.waits.lock().longest()
    }
}

/// A purchase's place in the queue for a fault.
struct Place<'sale> {
    sale: &'sale SaleGate,
    point: &'sale Point,
}

impl<'sale> Place<'sale> {
    fn new(sale: &'sale SaleGate, point: &'sale Point) -> Self {
        let mut waits = point.queue.waits.lock();
        waits.purchases += 1;
        waits.since.get_or_insert_with(Instant::now);
        Self { sale, point }
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        {
            let mut waits = self.point.queue.waits.lock();
            waits.purchases -= 1;
            if waits.purchases == 0 {
                waits.longest = waits.longest();
                waits.since = None;
            }
        }
        self.sale.advance_queues(self.sale.sold());
    }
}

impl SaleGate {
    /// The same gate, but purchases queue so that each fault comes at its share.
    #[must_use]
    pub fn with_exact_shares(self) -> Self {
        Self { has_exact_shares: true, ..self }
    }

    pub fn has_exact_shares(&self) -> bool {
        self.has_exact_shares
    }

    /// Whether one transaction for this many tickets would carry the sale past a fault that is not due yet. A batch must then be split.
    pub fn would_overshoot(&self, tickets: u64) -> bool {
        let next = self.pending_points().find(|point| self.has_exact_shares && !point.reached.is_cancelled());
        next.is_some_and(|point| self.sold().saturating_add(tickets) > self.limit(point))
    }

    fn margin(&self) -> u64 {
        self.stock() / MARGIN_DIVISOR
    }

    /// The tickets to sell before a fault. Even a fault at 100% must meet a sale.
    fn target(&self, point: &Point) -> u64 {
        point.share.of(self.stock()).min(self.stock().saturating_sub(1))
    }

    /// The tickets that may be sold or at stake until a fault is in place. A late fault keeps half of what is left for afterwards.
    fn limit(&self, point: &Point) -> u64 {
        let target = self.target(point);
        target + self.margin().min((self.stock() - target) / 2)
    }

    /// Lets the next purchase look for room, and triggers the faults whose share is sold and for which nobody queues.
    pub(super) fn advance_queues(&self, sold: u64) {
        for point in self.pending_points() {
            point.queue.turn.notify_one();
            if sold >= self.target(point) && point.queue.waits.lock().purchases == 0 {
                point.reached.cancel();
            }
        }
    }

    pub(super) async fn queue_claim(&self, seats: &[Blob]) -> Admitted<'_> {
        // Claims count as in flight while they queue, which tells how much the whole crowd wants.
        let mut admitted = self.add_in_flight(&mut self.tally.lock(), seats.len() as u64, None).0;
        let enter = |point: Option<&Point>, tally: &mut Tally| {
            let Some(point) = point else { return Some(Vec::new()) };
            let is_sold = tally.sold() >= self.target(point);
            let is_small_crowd = tally.in_flight_tickets <= self.margin();
            let limit = if is_sold || is_small_crowd { self.limit(point) } else { self.target(point) };
            let reach = tally.sold() + tally.seats.at_stake.len() as u64;
            let added = tally.seats.added_by(seats);
            if added == 0 || (reach < limit && reach + added < self.stock()) {
                tally.seats.claim(seats);
                return Some(seats.to_vec());
            }
            // If nothing is at stake, this claim would take the last seat, and there may be no smaller one.
            if is_sold || tally.seats.at_stake.is_empty() {
                point.reached.cancel();
            }
            None
        };
        admitted.seats = self.wait_for_room(enter).await;
        admitted
    }

    /// Few such purchases can be in flight, so the one that could complete the share triggers the fault on its way to etcd.
    pub(super) async fn queue_rival(&self, tickets: u64, compared: Option<Blob>) -> Admitted<'_> {
        let enter = |point: Option<&Point>, tally: &mut Tally| {
            if let Some(point) = point {
                let reach = tally.sold().saturating_add(tally.in_flight_tickets + tally.added_by(tickets, compared.as_ref()));
                let is_close = tally.sold() + self.margin() >= self.target(point);
                let fits = reach <= self.limit(point);
                // If nothing is in flight, no room will come free for an order that is too large.
                if (is_close && reach >= self.target(point)) || (!fits && tally.in_flight_tickets == 0) {
                    point.reached.cancel();
                }
                if !fits {
                    return None;
                }
            }
            Some(self.add_in_flight(tally, tickets, compared.clone()).0)
        };
        self.wait_for_room(enter).await
    }

    /// Queues until `enter` admits the purchase. It is given the next fault, and must admit every purchase once there is none.
    async fn wait_for_room<T>(&self, enter: impl Fn(Option<&Point>, &mut Tally) -> Option<T>) -> T {
        let mut place: Option<Place<'_>> = None;
        loop {
            self.approach().await;
            let next = self.pending_points().next();
            let entered = enter(next, &mut self.tally.lock());
            if let Some(entered) = entered {
                return entered;
            }
            let Some(point) = next else { continue };
            if place.as_ref().is_none_or(|place| place.point.fault != point.fault) {
                place = Some(Place::new(self, point));
            }
            if point.reached.is_cancelled() {
                point.passage.wait().await;
                continue;
            }
            tokio::select! {
                () = point.passage.lifted() => {}
                turn = timeout(self.gathering_max, point.queue.turn.notified()) => {
                    if turn.is_err() {
                        self.tally.lock().seats.forget_unanswered();
                    }
                }
            }
        }
    }
}
