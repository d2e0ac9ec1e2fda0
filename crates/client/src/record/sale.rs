//! How far a sale has come, for the faults that wait for it and for a load that ends with it.
//!
//! The count comes from the purchase records in etcd, so it includes the orders whose response was lost. That count is a little late, and
//! one batch can sell hundreds of tickets. So a fault is triggered by the purchase transaction that *could* reach its point. Later
//! transactions wait until the fault is in place, and so does that one if it could carry the sale far past the point, or to its end.
//!
//! A sale by seat is different: its transactions in flight can claim most of the hall long before they have sold it, and making them
//! wait would leave the fault nothing to meet. There a fault is triggered by the sales themselves. Only the claims for the last few
//! seats wait, so that the sale cannot end first. They trigger the fault while most claims are still in flight.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::OnceLock;
use std::time::Instant;

use parking_lot::Mutex;
use ticketcd_base::settings::units::Share;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::fault::{FaultEffect, NotInjected};
use ticketcd_history::request::Txn;
use ticketcd_history::{Blob, OrderKey, Revision, nanos};
use tokio_util::sync::CancellationToken;

/// A sale may pass a point by a twentieth of its stock.
const OVERSHOOT_DIVISOR: u64 = 20;
/// The most seats that stay unclaimed until every fault is in place.
const WITHHELD_SEATS_MAX: u64 = 5;
/// A fault begins when a quarter of the claims are waiting for it. If it began later, too few transactions would still be in flight. If it
/// began earlier, few buyers would be ready to compete for the last five seats.
const WAITING_ONE_IN: u64 = 4;

#[derive(Debug)]
pub struct SaleProgress {
    stock: OnceLock<u64>,
    /// In the order in which the sale reaches them.
    points: Vec<Point>,
    tally: Mutex<Tally>,
    sold_out: CancellationToken,
}

/// Where a fault waits.
#[derive(Debug)]
struct Point {
    fault: u32,
    share: Share,
    reached: CancellationToken,
    /// When the first purchase began to wait.
    held_since: OnceLock<Instant>,
    released: CancellationToken,
}

#[derive(Debug, Default)]
struct Tally {
    /// The tickets in the purchase records, as of this revision.
    stored: i64,
    revision: Revision,
    /// The tickets of acknowledged transactions at later revisions, and their sum.
    acknowledged: BTreeMap<Revision, u64>,
    acknowledged_tickets: u64,
    /// The tickets that each open order asks for.
    orders: HashMap<OrderKey, u64>,
    /// The transactions in flight, by the first key that they compare. Only one of such rivals can win.
    rivals: HashMap<Blob, Rivals>,
    /// The tickets that the transactions in flight can sell.
    in_flight_tickets: u64,
    /// The keys of the seats that each open order is about to claim.
    chosen: HashMap<OrderKey, Vec<Blob>>,
    /// The seats that have been claimed, and not cancelled since. No others can have been sold.
    claimed: HashSet<Blob>,
    /// The claims that are in flight or wait for a fault, and those that wait.
    claims: u64,
    waiting_claims: u64,
}

#[derive(Debug, Default)]
struct Rivals {
    transactions: u32,
    tickets_max: u64,
}

impl Tally {
    fn sold(&self) -> u64 {
        self.acknowledged_tickets.saturating_add_signed(self.stored)
    }
}

impl SaleProgress {
    /// Takes the number of each fault that waits for the sale, with its share of the tickets.
    pub fn new(points: impl IntoIterator<Item = (u32, Share)>) -> Self {
        let token = CancellationToken::new;
        let point = |(fault, share)| Point { fault, share, reached: token(), held_since: OnceLock::new(), released: token() };
        let mut points: Vec<Point> = points.into_iter().map(point).collect();
        points.sort_by_key(|point| point.share);
        Self { stock: OnceLock::new(), points, tally: Mutex::default(), sold_out: token() }
    }

    /// Call this before the first order.
    pub fn open(&self, stock: u64) {
        self.stock.get_or_init(|| stock);
    }

    fn stock(&self) -> u64 {
        self.stock.get().copied().unwrap_or(u64::MAX)
    }

    /// A revision has added this many tickets to the purchase records.
    pub fn store(&self, revision: Revision, tickets: i64) {
        let mut tally = self.tally.lock();
        (tally.stored, tally.revision) = (tally.stored.saturating_add(tickets), revision);
        while let Some(known) = tally.acknowledged.first_entry().filter(|first| *first.key() <= revision).map(|first| first.remove()) {
            tally.acknowledged_tickets -= known;
        }
        // The purchases of drivers and of a user's program are seen only here.
        let stored = tally.stored.max(0).unsigned_abs();
        self.trigger_by_sales(stored, &tally);
        if stored >= self.stock() {
            self.sold_out.cancel();
        }
    }

    pub async fn sold_out(&self) {
        self.sold_out.cancelled().await;
    }

    pub fn order_placed(&self, order: OrderKey, tickets: u64) {
        self.tally.lock().orders.insert(order, tickets);
    }

    pub fn order_closed(&self, order: OrderKey) {
        let mut tally = self.tally.lock();
        tally.orders.remove(&order);
        tally.chosen.remove(&order);
    }

    /// The next transactions of this order claim the seats with these keys.
    pub fn seats_chosen<'key>(&self, order: OrderKey, seats: impl Iterator<Item = &'key Blob>) {
        if self.pending_points().next().is_some() {
            self.tally.lock().chosen.insert(order, seats.cloned().collect());
        }
    }

    /// The seats with these keys have been cancelled.
    pub fn seats_returned<'key>(&self, seats: impl Iterator<Item = &'key Blob>) {
        let mut tally = self.tally.lock();
        seats.for_each(|seat| _ = tally.claimed.remove(seat));
    }

    fn pending_points(&self) -> impl Iterator<Item = &Point> {
        self.points.iter().filter(|point| !point.released.is_cancelled())
    }

    /// Counts a transaction as in flight, and waits for the faults whose points it can reach.
    pub(crate) async fn admit(&self, orders: &[OrderKey], txn: &Txn) -> Admitted<'_> {
        let seats = orders.first().and_then(|order| self.tally.lock().chosen.get(order).cloned());
        match seats {
            Some(seats) => self.admit_claim(orders, seats).await,
            None => self.admit_rival(orders, txn.compares.first().map(|compare| compare.key.clone())).await,
        }
    }

    async fn admit_claim(&self, orders: &[OrderKey], seats: Vec<Blob>) -> Admitted<'_> {
        let mut admitted = self.add_in_flight(orders, None).0;
        admitted.claim = Some(Claim::Sent);
        self.tally.lock().claims += 1;
        for point in self.pending_points() {
            {
                let mut tally = self.tally.lock();
                let new = seats.iter().filter(|seat| !tally.claimed.contains(*seat)).count();
                if new == 0 || (tally.claimed.len() + new) as u64 + self.withheld(point) <= self.stock() {
                    tally.claimed.extend(seats);
                    break;
                }
                (tally.waiting_claims, admitted.claim) = (tally.waiting_claims + 1, Some(Claim::Waiting));
                self.trigger_by_claims(&tally);
            }
            point.held_since.get_or_init(Instant::now);
            point.released.cancelled().await;
            self.tally.lock().waiting_claims -= 1;
            admitted.claim = Some(Claim::Sent);
        }
        admitted
    }

    /// Triggers the faults of a sale by seat whose time has come.
    fn trigger_by_claims(&self, tally: &Tally) {
        let is_draining = tally.waiting_claims > 0 && tally.waiting_claims * WAITING_ONE_IN >= tally.claims;
        if let Some(next) = self.pending_points().next().filter(|_| is_draining) {
            next.reached.cancel();
        }
        self.trigger_by_sales(tally.sold(), tally);
    }

    /// Triggers the faults whose share is sold. If the sale has stopped at a fault's withheld seats and there are still claims, only
    /// waiting claims trigger that fault. Otherwise, buyers who are stuck behind an earlier fault would miss the race for those seats.
    fn trigger_by_sales(&self, sold: u64, tally: &Tally) {
        for point in self.pending_points() {
            let needed = point.share.of(self.stock());
            let is_left_to_claims = tally.claims > 0 && sold == needed && needed + self.withheld(point) == self.stock();
            if sold >= needed && !is_left_to_claims {
                point.reached.cancel();
            }
        }
    }

    /// The seats that stay unclaimed until this fault is in place.
    fn withheld(&self, point: &Point) -> u64 {
        (self.stock() - point.share.of(self.stock())).clamp(1, WITHHELD_SEATS_MAX)
    }

    /// Admits any other purchase. Those that compete for the same thing, `compared`, are taken to succeed one at a time.
    pub async fn admit_rival(&self, orders: &[OrderKey], compared: Option<Blob>) -> Admitted<'_> {
        let (admitted, reach) = self.add_in_flight(orders, compared);
        for point in self.pending_points() {
            let (stock, needed) = (self.stock(), point.share.of(self.stock()));
            let is_close = (needed..stock.min(needed.saturating_add(stock / OVERSHOOT_DIVISOR))).contains(&reach);
            if is_close && !point.reached.is_cancelled() && stock - needed > stock / OVERSHOOT_DIVISOR {
                // This one goes ahead, so that the fault meets a purchase on its way through etcd.
                point.reached.cancel();
            } else if point.reached.is_cancelled() || reach >= needed {
                point.held_since.get_or_init(Instant::now);
                point.reached.cancel();
                point.released.cancelled().await;
            }
        }
        admitted
    }

    /// Also returns how many tickets may be sold once the transactions in flight have ended.
    fn add_in_flight(&self, orders: &[OrderKey], compared: Option<Blob>) -> (Admitted<'_>, u64) {
        let mut tally = self.tally.lock();
        let tickets: u64 = orders.iter().filter_map(|order| tally.orders.get(order)).sum();
        let mut added = tickets;
        if let Some(key) = &compared {
            let rivals = tally.rivals.entry(key.clone()).or_default();
            added = tickets.saturating_sub(rivals.tickets_max);
            rivals.tickets_max += added;
            rivals.transactions += 1;
        }
        tally.in_flight_tickets += added;
        (Admitted { sale: self, compared, tickets, written_at: None, claim: None }, tally.sold().saturating_add(tally.in_flight_tickets))
    }

    /// The point of a fault, if it has one.
    pub fn point(&self, fault: u32) -> Option<SalePoint<'_>> {
        self.points.iter().find(|point| point.fault == fault).map(|point| SalePoint { sale: self, point })
    }
}

/// A purchase transaction in flight.
pub struct Admitted<'sale> {
    sale: &'sale SaleProgress,
    compared: Option<Blob>,
    tickets: u64,
    written_at: Option<Revision>,
    /// `None` unless it claims seats.
    claim: Option<Claim>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Claim {
    Waiting,
    Sent,
}

impl Admitted<'_> {
    pub(crate) fn end(mut self, outcome: &CallOutcome) {
        if let CallOutcome::Ok(response) = outcome {
            self.written_at = response.wrote().then_some(response.revision);
        }
    }
}

impl Drop for Admitted<'_> {
    fn drop(&mut self) {
        let tally = &mut *self.sale.tally.lock();
        if let Some(revision) = self.written_at.filter(|revision| *revision > tally.revision) {
            *tally.acknowledged.entry(revision).or_default() += self.tickets;
            tally.acknowledged_tickets += self.tickets;
        }
        match self.compared.as_ref().and_then(|key| tally.rivals.remove_entry(key)) {
            None => tally.in_flight_tickets -= self.tickets,
            Some((_, Rivals { transactions: 1, tickets_max })) => tally.in_flight_tickets -= tickets_max,
            Some((key, rivals)) => drop(tally.rivals.insert(key, Rivals { transactions: rivals.transactions - 1, ..rivals })),
        }
        if let Some(claim) = self.claim {
            tally.claims -= 1;
            tally.waiting_claims -= u64::from(claim == Claim::Waiting);
            self.sale.trigger_by_claims(tally);
        }
    }
}

/// A fault's end of its point. Purchases wait there until this is dropped.
pub struct SalePoint<'sale> {
    sale: &'sale SaleProgress,
    point: &'sale Point,
}

impl SalePoint<'_> {
    pub async fn reached(&self) {
        self.point.reached.cancelled().await;
    }

    /// What to record if the load ends first.
    pub fn missed(&self) -> NotInjected {
        NotInjected::SaleTooSlow { sold: self.sale.tally.lock().sold(), needed: self.point.share.of(self.sale.stock()) }
    }

    /// Lets the sale go on, and returns what to record.
    pub fn release(self) -> FaultEffect {
        let held = self.point.held_since.get().map_or(0, |since| nanos(since.elapsed()));
        let sold = self.sale.tally.lock().sold();
        FaultEffect::SaleReached { sold, stock: self.sale.stock(), held }
    }
}

impl Drop for SalePoint<'_> {
    fn drop(&mut self) {
        self.point.released.cancel();
    }
}

#[cfg(test)]
mod tests {
    use std::pin::Pin;
    use std::time::Duration;

    use ticketcd_history::request::{Compare, CompareTarget, Relation};
    use tokio::time::timeout;

    use super::*;

    /// A sale of ten tickets, with a fault at the last one.
    fn sale() -> SaleProgress {
        let sale = SaleProgress::new([(0, "100%".parse().unwrap())]);
        sale.open(10);
        sale
    }

    /// `None` if the purchase has to wait.
    async fn buy<'sale>(sale: &'sale SaleProgress, key: &str, tickets: u64) -> Option<Admitted<'sale>> {
        let order = OrderKey { buyer: 1, sequence: 1 };
        sale.order_placed(order, tickets);
        let compare =
            Compare { key: key.into(), range_end: Blob::default(), target: CompareTarget::ModRevision(1), relation: Relation::Equal };
        timeout(Duration::ZERO, sale.admit(&[order], &Txn { compares: vec![compare], ..Txn::default() })).await.ok()
    }

    #[tokio::test]
    async fn rivals_count_once_and_the_purchase_that_can_reach_the_point_waits_for_the_fault() {
        let sale = sale();
        let rivals = [buy(&sale, "pink", 6).await, buy(&sale, "pink", 6).await];
        assert!(rivals.iter().all(Option::is_some));
        assert!(buy(&sale, "green", 4).await.is_none());
        drop(sale.point(0));
        assert!(buy(&sale, "green", 4).await.is_some());
    }

    /// Lets a buyer claim a seat.
    fn claim<'sale>(sale: &'sale SaleProgress, buyer: u32, seat: u32) -> Pin<Box<impl Future<Output = Admitted<'sale>>>> {
        let order = OrderKey { buyer, sequence: 1 };
        sale.order_placed(order, 1);
        sale.seats_chosen(order, [Blob::from(format!("seat {seat}"))].iter());
        Box::pin(async move { sale.admit(&[order], &Txn::default()).await })
    }

    async fn is_done(future: impl Future) -> bool {
        timeout(Duration::ZERO, future).await.is_ok()
    }

    #[tokio::test]
    async fn seats_trigger_a_fault_by_their_sales_and_the_last_five_wait_for_every_fault() {
        let sale = SaleProgress::new([(0, "10%".parse().unwrap()), (1, "75%".parse().unwrap())]);
        sale.open(20);
        let (early, late) = (sale.point(0).unwrap(), sale.point(1).unwrap());
        let mut in_flight = Vec::new();
        for seat in 1..=15 {
            in_flight.push(timeout(Duration::ZERO, claim(&sale, seat, seat)).await.unwrap());
        }
        assert!(!is_done(early.reached()).await, "nothing is sold yet");
        for revision in [5, 6] {
            in_flight.pop().unwrap().written_at = Some(revision);
        }
        assert!(is_done(early.reached()).await);
        drop(early);

        assert!(is_done(claim(&sale, 16, 1)).await, "a rival for a claimed seat cannot end the sale");
        let mut waiting = Vec::new();
        for seat in 16..=20 {
            assert!(!is_done(late.reached()).await, "13 claims are in flight, and {} wait", waiting.len());
            assert!(!is_done(waiting.push_mut(claim(&sale, seat + 1, seat))).await);
        }
        assert!(is_done(late.reached()).await);
        drop(late);
        for claim in waiting {
            assert!(is_done(claim).await);
        }
    }

    #[tokio::test]
    async fn a_fault_at_the_last_seats_waits_for_buyers_who_want_them_unless_there_are_none() {
        for has_buyers in [true, false] {
            let sale = SaleProgress::new([(0, "90%".parse().unwrap())]);
            sale.open(10);
            let last = sale.point(0).unwrap();
            let mut stuck = Vec::new();
            for seat in 1..=9 {
                stuck.push(claim(&sale, seat, seat).await);
            }
            sale.store(5, 9);
            assert!(!is_done(last.reached()).await);
            let mut waiting = Vec::new();
            if has_buyers {
                for buyer in 10..=12 {
                    assert!(!is_done(last.reached()).await && !is_done(waiting.push_mut(claim(&sale, buyer, 10))).await);
                }
            } else {
                stuck.clear();
            }
            assert!(is_done(last.reached()).await);
        }
    }

    #[tokio::test]
    async fn a_sale_that_sells_seats_twice_does_not_pass_its_last_fault() {
        let sale = SaleProgress::new([(0, "90%".parse().unwrap())]);
        sale.open(10);
        let (last, _in_flight) = (sale.point(0).unwrap(), claim(&sale, 1, 1).await);
        sale.store(5, 10);
        assert!(is_done(last.reached()).await);
    }

    #[tokio::test]
    async fn an_acknowledged_purchase_counts_once_before_and_after_its_record_is_seen() {
        for is_stored in [false, true] {
            let sale = sale();
            buy(&sale, "pink", 6).await.unwrap().written_at.replace(5);
            if is_stored {
                sale.store(5, 6);
            }
            assert!(buy(&sale, "pink", 3).await.is_some());
            assert!(buy(&sale, "pink", 4).await.is_none());
        }
    }
}
