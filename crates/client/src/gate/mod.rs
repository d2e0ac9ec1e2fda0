//! The sale gate: it follows how far a sale has come, triggers the faults that wait for a share of it, and holds purchases back so that
//! those faults meet the sale on any machine. Every hold is bounded, and is recorded with its fault.
//!
//! The count comes from the purchase records in etcd, so it includes the orders whose response was lost. That count is a little late, and
//! one batch can sell hundreds of tickets. So a fault is triggered by the purchase transaction that *could* reach its point. Later
//! transactions wait until the fault is in place, and so does that one if it could carry the sale far past the point, or to its end.
//!
//! A sale by seat is different: its transactions in flight can claim most of the hall long before they have sold it, and making them
//! wait would leave the fault nothing to meet. There a fault is triggered by the sales themselves. Only the claims for the last few
//! seats wait, so that the sale cannot end first. They trigger the fault while most claims are still in flight. Buyers who
//! are waiting to resend a claim that timed out come back for it, because those who were stuck behind earlier faults time out together,
//! and can be half of the crowd.
//!
//! A fault may also wait for the recovery from the previous one. A sale that is faster than that recovery is held a little *before* the
//! fault's point, so that it is running again when it triggers the fault.
//!
//! All of this lets a large crowd carry the sale past a point, or trigger a fault long before it. `exact` prevents both, at the price of
//! fewer transactions in flight.
//!
//! Fans are never held. Their gate only counts, and triggers each fault when its share is sold.

mod barrier;
mod exact;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::OnceLock;
use std::time::Duration;

use parking_lot::Mutex;
use ticketcd_base::settings::units::Share;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::fault::{FaultEffect, NotInjected};
use ticketcd_history::{Blob, Revision, nanos};
use tokio_util::sync::CancellationToken;

use self::barrier::Barrier;
use self::exact::{ClaimedSeats, Queue};

/// A sale counts as close to a point within a twentieth of its stock.
const CLOSE_DIVISOR: u64 = 20;
/// The most seats that stay unclaimed until every fault is in place.
const WITHHELD_SEATS_MAX: u64 = 5;
/// A fault begins when a tenth of the claims are waiting for it, because it is meant to meet the others in flight.
const WAITING_ONE_IN: u64 = 10;

#[derive(Debug)]
pub struct SaleGate {
    stock: OnceLock<u64>,
    /// In the order in which the sale reaches them.
    points: Vec<Point>,
    /// How long claims for the last seats wait for other claims, before they trigger their fault anyway.
    gathering_max: Duration,
    ends_sold_out: bool,
    has_exact_shares: bool,
    may_hold: bool,
    tally: Mutex<Tally>,
    sold_out: CancellationToken,
}

/// A fault that waits for the sale.
#[derive(Clone, Copy, Debug)]
pub struct GatedFault {
    /// Its position in the plan.
    pub fault: u32,
    pub share: Share,
    /// Whether it also waits for the recovery from the previous fault.
    pub follows: bool,
    /// How long purchases wait for it before the sale goes on without it.
    pub hold_max: Duration,
}

/// Where a fault waits.
#[derive(Debug)]
struct Point {
    fault: u32,
    share: Share,
    /// Lifted when the fault waits for nothing but the sale.
    approach: Barrier,
    /// With exact shares, the purchases for which there is no room before the fault.
    queue: Queue,
    /// Cancelled when the first claim waits for the fault.
    gathering: CancellationToken,
    reached: CancellationToken,
    /// Lifted when the fault is in place.
    passage: Barrier,
}

#[derive(Debug, Default)]
struct Tally {
    /// The tickets in the purchase records, as of this revision.
    stored: i64,
    revision: Revision,
    /// The tickets of acknowledged transactions at later revisions, and their sum.
    acknowledged: BTreeMap<Revision, u64>,
    acknowledged_tickets: u64,
    /// The transactions in flight, by the first key that they compare. Only one of such rivals can win.
    rivals: HashMap<Blob, Rivals>,
    /// The tickets that the transactions in flight can sell.
    in_flight_tickets: u64,
    /// The seats that have been claimed, and not cancelled since. No others can have been sold.
    claimed: HashSet<Blob>,
    /// The claims that are in flight or wait for a fault, and those that wait.
    claims: u64,
    waiting_claims: u64,
    /// With exact shares, this takes the place of `claimed` and of the counts of claims.
    seats: ClaimedSeats,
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

    /// How many more tickets may be sold if this purchase joins those in flight.
    fn added_by(&self, tickets: u64, compared: Option<&Blob>) -> u64 {
        tickets.saturating_sub(compared.and_then(|key| self.rivals.get(key)).map_or(0, |rivals| rivals.tickets_max))
    }
}

impl SaleGate {
    /// `timeout` is the buyers' own: they wait no longer for each other than they would for etcd.
    pub fn new(faults: impl IntoIterator<Item = GatedFault>, timeout: Duration, ends_sold_out: bool) -> Self {
        let point = |GatedFault { fault, share, follows, hold_max }| {
            let [approach, passage] = [hold_max; 2].map(Barrier::new);
            if !follows {
                approach.lift();
            }
            Point {
                fault,
                share,
                approach,
                queue: Queue::default(),
                gathering: CancellationToken::new(),
                reached: CancellationToken::new(),
                passage,
            }
        };
        let mut points: Vec<Point> = faults.into_iter().map(point).collect();
        points.sort_by_key(|point| point.share);
        let (stock, tally, sold_out) = Default::default();
        Self { stock, points, gathering_max: timeout, ends_sold_out, has_exact_shares: false, may_hold: true, tally, sold_out }
    }

    /// Makes the gate admit every purchase at once.
    #[must_use]
    pub fn without_holds(self) -> Self {
        Self { may_hold: false, ..self }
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

    pub fn is_sold_out(&self) -> bool {
        self.sold_out.is_cancelled()
    }

    /// The tickets that are known to be sold, net of cancellations.
    pub fn sold(&self) -> u64 {
        self.tally.lock().sold()
    }

    /// A sale that is to sell out takes no cancellations near its end, because they would keep putting tickets back on sale.
    pub fn takes_cancellations(&self) -> bool {
        !self.ends_sold_out || self.sold() < self.stock() - self.stock() / CLOSE_DIVISOR
    }

    /// The seats with these keys have been cancelled.
    pub fn seats_returned<'key>(&self, seats: impl Iterator<Item = &'key Blob>) {
        let mut tally = self.tally.lock();
        for seat in seats {
            tally.claimed.remove(seat);
            tally.seats.put_back(seat);
        }
    }

    fn pending_points(&self) -> impl Iterator<Item = &Point> {
        self.points.iter().filter(|point| !point.passage.is_lifted())
    }

    /// Waits while the sale is close to a fault that still waits for the previous one.
    async fn approach(&self) {
        let mut previous = 0;
        for point in &self.points {
            let needed = point.share.of(self.stock());
            // The previous fault keeps at least half of the sales between the two.
            let run_up = (self.stock() / CLOSE_DIVISOR).min((needed - previous) / 2);
            if !point.passage.is_lifted() {
                if !point.approach.is_lifted() && self.sold() >= needed - run_up {
                    point.approach.wait().await;
                }
                return;
            }
            previous = needed;
        }
    }

    /// Admits a transaction that claims the seats with these keys. It counts as in flight until the result is dropped.
    pub async fn admit_claim(&self, seats: &[Blob]) -> Admitted<'_> {
        if !self.may_hold {
            return self.admit_rival(seats.len() as u64, None).await;
        }
        if self.has_exact_shares {
            return self.queue_claim(seats).await;
        }
        self.approach().await;
        let mut admitted = self.add_in_flight(&mut self.tally.lock(), seats.len() as u64, None).0;
        admitted.claim = Some(Claim::Sent);
        self.tally.lock().claims += 1;
        for point in self.pending_points() {
            {
                let mut tally = self.tally.lock();
                let new = seats.iter().filter(|seat| !tally.claimed.contains(*seat)).count();
                if new == 0 || (tally.claimed.len() + new) as u64 + self.withheld(point) <= self.stock() {
                    tally.claimed.extend(seats.iter().cloned());
                    break;
                }
                (tally.waiting_claims, admitted.claim) = (tally.waiting_claims + 1, Some(Claim::Waiting));
                self.trigger_by_claims(&tally);
            }
            point.gathering.cancel();
            point.passage.wait_until_held_for(self.gathering_max).await;
            point.reached.cancel();
            point.passage.wait().await;
            self.tally.lock().waiting_claims -= 1;
            admitted.claim = Some(Claim::Sent);
        }
        admitted
    }

    /// Returns once claims are waiting for a fault that has not begun, which may never happen.
    pub async fn gathering(&self) {
        for point in self.pending_points() {
            tokio::select! {
                biased;
                () = point.passage.lifted() => {}
                () = point.gathering.cancelled() => return,
            }
        }
        std::future::pending().await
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
        if self.has_exact_shares {
            return self.advance_queues(sold);
        }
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

    /// Admits any other purchase of this many tickets. Those that compete for the same thing, `compared`, are taken to succeed one at a
    /// time.
    pub async fn admit_rival(&self, tickets: u64, compared: Option<Blob>) -> Admitted<'_> {
        if !self.may_hold {
            return self.add_in_flight(&mut self.tally.lock(), tickets, None).0;
        }
        if self.has_exact_shares {
            return self.queue_rival(tickets, compared).await;
        }
        self.approach().await;
        let (admitted, reach) = self.add_in_flight(&mut self.tally.lock(), tickets, compared);
        for point in self.pending_points() {
            let (stock, needed) = (self.stock(), point.share.of(self.stock()));
            let is_close = (needed..stock.min(needed.saturating_add(stock / CLOSE_DIVISOR))).contains(&reach);
            if is_close && !point.reached.is_cancelled() && stock - needed > stock / CLOSE_DIVISOR {
                // This one goes ahead, so that the fault meets a purchase on its way through etcd.
                point.reached.cancel();
            } else if point.reached.is_cancelled() || reach >= needed {
                point.reached.cancel();
                point.passage.wait().await;
            }
        }
        admitted
    }

    /// Also returns how many tickets may be sold once the transactions in flight have ended.
    fn add_in_flight(&self, tally: &mut Tally, tickets: u64, compared: Option<Blob>) -> (Admitted<'_>, u64) {
        let added = tally.added_by(tickets, compared.as_ref());
        if let Some(key) = &compared {
            let rivals = tally.rivals.entry(key.clone()).or_default();
            rivals.tickets_max += added;
            rivals.transactions += 1;
        }
        tally.in_flight_tickets += added;
        let admitted = Admitted { sale: self, compared, tickets, written_at: None, is_answered: false, claim: None, seats: Vec::new() };
        (admitted, tally.sold().saturating_add(tally.in_flight_tickets))
    }

    /// The point of a fault, if it has one.
    pub fn point(&self, fault: u32) -> Option<SalePoint<'_>> {
        self.points.iter().find(|point| point.fault == fault).map(|point| SalePoint { sale: self, point })
    }
}

/// A purchase transaction in flight.
pub struct Admitted<'sale> {
    sale: &'sale SaleGate,
    compared: Option<Blob>,
    tickets: u64,
    written_at: Option<Revision>,
    /// Whether it is known if the transaction was applied.
    is_answered: bool,
    /// `None` unless it counts among the claims of `Tally`.
    claim: Option<Claim>,
    /// The seats that it has entered in `ClaimedSeats`.
    seats: Vec<Blob>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Claim {
    Waiting,
    Sent,
}

impl Admitted<'_> {
    pub fn end(mut self, outcome: &CallOutcome) {
        self.is_answered = !matches!(outcome, CallOutcome::Unknown { .. });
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
        if !self.sale.may_hold {
            self.sale.trigger_by_sales(tally.sold(), tally);
        }
        if self.sale.has_exact_shares {
            match self.written_at {
                Some(_) => tally.seats.sell(&self.seats),
                None => tally.seats.withdraw(&self.seats, self.is_answered),
            }
            self.sale.advance_queues(tally.sold());
        }
    }
}

/// A fault's end of its point. Purchases wait there until this is dropped.
pub struct SalePoint<'sale> {
    sale: &'sale SaleGate,
    point: &'sale Point,
}

impl SalePoint<'_> {
    /// Call this once the fault waits for nothing but the sale.
    pub async fn reached(&self) {
        self.point.approach.lift();
        self.point.reached.cancelled().await;
    }

    /// What to record if the load ends first.
    pub fn missed(&self) -> NotInjected {
        NotInjected::SaleTooSlow { sold: self.sale.sold(), needed: self.point.share.of(self.sale.stock()) }
    }

    /// Lets the sale go on because the fault is in place, and returns what to record.
    pub fn release(self) -> FaultEffect {
        FaultEffect::SaleReached { sold: self.sale.sold(), stock: self.sale.stock(), held: nanos(self.lift()) }
    }

    /// Lets the sale go on without the fault, and returns what to record if purchases have waited for it.
    pub fn abandon(self) -> Option<FaultEffect> {
        Some(nanos(self.lift())).filter(|held| *held > 0).map(|held| FaultEffect::HeldInVain { held })
    }

    /// Returns the longest hold.
    fn lift(&self) -> Duration {
        self.point.queue.longest_wait().max(self.point.approach.lift()).max(self.point.passage.lift())
    }
}

impl Drop for SalePoint<'_> {
    fn drop(&mut self) {
        self.lift();
    }
}
