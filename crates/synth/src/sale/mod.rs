//! A sale that is generated step by step: the steps are random, and the [`Simulation`] executes one after the other. Then responses and
//! deliveries are delayed, so that calls overlap.
//!
//! One file for each strategy: what its buyers do, and its mutations.

mod ending;
mod hold;
mod lock;
mod protocol;
mod reads;
mod seats;
mod sharded;
mod tickets;

use std::collections::BTreeSet;

use rustc_hash::FxHashMap;

use std::io;

use crate::delays::Delays;
use crate::event_writer::EventWriter;
use crate::mutation::Mutation;
use crate::random::Random;
use crate::run::{BROKEN, Generated, KILLED, MILLISECOND, SECOND, Size};
use crate::simulation::{HeldOrder, RequestOutcome, Shape, Simulation, quantity};
use crate::strategy::Strategy;
use ticketcd_history::annotation::OrderOutcome;
use ticketcd_history::event::{Event, LoadSample};
use ticketcd_history::run_info::RunInfo;
use ticketcd_history::watch::{WatchBatch, WatchBody, WatchEvent};
use ticketcd_history::{Nanos, OrderKey};

/// The names of an event's ticket types.
const KINDS: [&str; 2] = ["pink", "yellow"];

/// Runs of fewer operations have no fault: it would take up most of them. Searches take less time than orders.
const OPERATIONS_WITH_FAULT: u64 = 1_500;
const SEARCHES_WITH_FAULT: u64 = 5_000;

/// How long the killed member stays away, at most: what it misses is kept in memory.
const OUTAGE_MAX: Nanos = 2 * SECOND;

/// The time between two events: some four thousand operations a second.
const PACE: Nanos = MILLISECOND / 10;

/// The share of steps that are followed by a delivery of a collector.
const DELIVERED_PERMILLE: u64 = 400;

/// The share of orders that are cancelled.
const CANCELLED_PERMILLE: u64 = 60;

/// A sale that is being generated.
pub(crate) struct SaleGenerator<'sink> {
    size: Size,
    strategy: Strategy,
    shop: Simulation,
    random: Random,
    delays: Delays,
    writer: EventWriter<'sink>,
    made: Generated,
    events: Vec<String>,
    kinds: &'static [&'static str],
    /// Tickets of each type before the sale.
    stock: i64,
    /// The seats of each event and ticket type that no buyer has found taken since they were last cancelled.
    open_seats: FxHashMap<(String, String), BTreeSet<u32>>,
    users: u64,
    /// Reservations that have not ended yet.
    held: Vec<HeldOrder>,
    /// The fault in force and when it began.
    fault: Option<(u32, Nanos)>,
    /// When the load was sampled last, and the operations since then.
    sampled: Nanos,
    begun: u64,
}

/// What a buyer orders.
struct Demand {
    buyer: u32,
    user: String,
    event: String,
    items: Vec<(&'static str, i64)>,
}

impl<'sink> SaleGenerator<'sink> {
    pub(crate) fn new(info: &RunInfo, size: &Size, strategy: Strategy, writer: EventWriter<'sink>) -> Self {
        let kinds = &KINDS[..size.ticket_types().into()];
        let events = size.events();
        // Calls for each order, and tickets that it takes, on average: the tickets are sold out when some four fifths of the calls are made.
        let orders = size.operations
            / match strategy {
                Strategy::Optimistic => 8,
                Strategy::Sharded | Strategy::Seats => 3,
                Strategy::Hold | Strategy::Lock | Strategy::FencedLock => 6,
            };
        let stock = ((orders * 5 / 4) as i64 / i64::from(size.tickets)).max(6);
        let shape = Shape { events, kinds: kinds.iter().map(|kind| (*kind).to_owned()).collect(), stock, ..Shape::default() };
        let mut shop = Simulation::with_info(info.clone(), &shape);
        shop.etcd.pace = PACE;
        shop.etcd.prompt_collectors = 0;
        Self {
            size: *size,
            strategy,
            shop,
            random: Random::new(size.seed, 2),
            delays: Delays::new(size.seed),
            writer,
            made: Generated::default(),
            events: (1..=events).map(|number| format!("e{number}")).collect(),
            kinds,
            stock,
            open_seats: FxHashMap::default(),
            users: (size.operations / 20).max(u64::from(size.buyers)).max(10),
            held: Vec::new(),
            fault: None,
            sampled: 0,
            begun: 0,
        }
    }

    pub(crate) fn run(mut self) -> io::Result<Generated> {
        self.mutate_dataset();
        match self.strategy {
            Strategy::Sharded => self.events.iter().for_each(|event| self.shop.open(event, sharded::SHARDS)),
            Strategy::Seats => self.events.iter().for_each(|event| self.shop.open_halls(event)),
            _ => {}
        }
        while !self.is_over() {
            let mutation = self.writer.plan.due().filter(|mutation| mutation.is_in_a_step());
            if mutation.is_some_and(|mutation| self.mutate(mutation)) {
                self.writer.plan.done();
            } else {
                self.step();
            }
            if self.shop.etcd.now >= self.sampled + SECOND {
                self.sample_load();
            }
            self.break_member();
            self.deliver();
            self.flush();
            self.writer.check()?;
        }
        self.end_reservations();
        self.flush();
        self.sample_load();
        match self.strategy {
            Strategy::Sharded => self.events.iter().for_each(|event| self.shop.settle(event)),
            Strategy::Seats => self.events.iter().for_each(|event| self.shop.close_halls(event)),
            _ => {}
        }
        self.close();
        self.writer.finish()?;
        Ok(Generated { revision: self.shop.revision(), events: self.writer.events, ..self.made })
    }

    /// What buyers do next.
    fn step(&mut self) {
        match self.strategy {
            Strategy::Optimistic => self.search_and_buy(),
            Strategy::Sharded => self.sell_from_shards(),
            Strategy::Seats => self.sell_seats(),
            Strategy::Hold => self.sell_by_reservation(),
            Strategy::Lock | Strategy::FencedLock => self.sell_under_lock(),
        }
    }

    /// Mutates, if this is the occasion.
    fn mutate(&mut self, mutation: Mutation) -> bool {
        match self.strategy {
            Strategy::Optimistic => self.mutate_sale(mutation),
            Strategy::Sharded => self.mutate_shards(mutation),
            Strategy::Seats => self.mutate_seats(mutation),
            Strategy::Hold => self.mutate_reservation(mutation),
            Strategy::Lock | Strategy::FencedLock => self.mutate_lock(mutation),
        }
    }

    /// Whether the sale is over. A mutation may need more operations.
    fn is_over(&self) -> bool {
        let beyond = self.size.operations.saturating_mul(2).saturating_add(10_000);
        self.made.operations >= if self.writer.plan.is_pending() { beyond } else { self.size.operations }
    }

    /// Writes what was recorded since the last time.
    fn flush(&mut self) {
        for event in self.shop.etcd.events.drain(..) {
            self.made.operations += u64::from(matches!(&event, Event::Invoke(invoke) if invoke.id.worker < 2 * self.size.buyers));
            self.begun += u64::from(matches!(&event, Event::OrderClosed(_) | Event::QueryClosed(_)));
            if let Event::OrderClosed(closed) = &event {
                self.made.sold += u64::from(matches!(closed.outcome, OrderOutcome::Sold { .. }) && closed.paid_cents > 0);
            }
            self.delays.enqueue(event, &mut self.writer);
        }
        self.writer.plan.is_due = self.made.operations >= self.size.operations / 2;
    }

    /// Collectors deliver at their own pace.
    fn deliver(&mut self) {
        for member in self.shop.etcd.indices() {
            if self.random.permille(DELIVERED_PERMILLE) {
                self.shop.etcd.deliver(member);
            }
        }
        self.mutate_delivery();
    }

    /// Mutates what the collector of the broken member has just delivered.
    fn mutate_delivery(&mut self) {
        let subscription = self.shop.etcd.member(BROKEN).subscription;
        let Some(mutation) = self.writer.plan.due() else { return };
        if mutation == Mutation::RewrittenRevision {
            return self.rewrite_revision();
        }
        let Some(Event::WatchBatch(batch)) = self.shop.etcd.events.last_mut() else { return };
        let (true, WatchBody::Events(events)) = (batch.subscription == subscription, &mut batch.body) else { return };
        let Some(second) = mutate_events(mutation, events) else { return };
        if !second.is_empty() {
            let batch = WatchBatch { body: WatchBody::Events(second), ..batch.clone() };
            self.shop.etcd.events.push(Event::WatchBatch(batch));
        }
        self.writer.plan.done();
    }

    /// The collector of the broken member reconnects and receives its last revision again, with other content. Waits for a revision
    /// that no other collector has delivered.
    fn rewrite_revision(&mut self) {
        let etcd = &mut self.shop.etcd;
        let revision = etcd.revision();
        let subscription = etcd.member(BROKEN).subscription;
        if etcd.indices().any(|member| member != BROKEN && etcd.member(member).delivered == revision) {
            return;
        }
        let Some(Event::WatchBatch(batch)) = etcd.events.last() else { return };
        let (true, WatchBody::Events(events)) = (batch.subscription == subscription, &batch.body) else { return };
        let mut again: Vec<WatchEvent> = events.iter().filter(|event| event.kv.mod_revision == revision).cloned().collect();
        if mutate_events(Mutation::Divergence, &mut again).is_some() {
            etcd.reconnect_collector(BROKEN, revision);
            etcd.notify_collector(BROKEN, WatchBody::Events(again));
            self.writer.plan.done();
        }
    }

    /// Samples the members, and the load since the last time.
    fn sample_load(&mut self) {
        self.sampled = self.shop.etcd.now;
        self.shop.sample();
        let started = std::mem::take(&mut self.begun);
        let load = LoadSample { offered: started, started, in_flight: 1, ..LoadSample::default() };
        self.shop.etcd.record(|at| Event::Load(LoadSample { at, ..load }));
    }

    /// A member is killed at two fifths of the operations and restarts at three, or earlier.
    fn break_member(&mut self) {
        let (made, fifth, now) = (self.made.operations, self.size.operations / 5, self.shop.etcd.now);
        let least = if self.strategy == Strategy::Optimistic { SEARCHES_WITH_FAULT } else { OPERATIONS_WITH_FAULT };
        if self.shop.faults == 0 && self.size.operations >= least && made >= 2 * fifth {
            self.fault = Some((self.shop.inject("kill", KILLED), now));
        } else if self.fault.is_some_and(|(_, began)| made >= 3 * fifth || now >= began + OUTAGE_MAX) {
            self.heal();
        }
    }

    fn heal(&mut self) {
        if let Some((fault, _)) = self.fault.take() {
            self.shop.heal(fault, KILLED);
        }
    }

    /// A buyer decides what to order.
    fn demand(&mut self) -> Demand {
        let event = self.events[self.random.popular(self.events.len())].clone();
        let both = self.kinds.len() > 1 && self.random.permille(200);
        let one = self.random.below(self.kinds.len() as u64) as usize;
        let chosen = if both { self.kinds } else { &self.kinds[one..=one] };
        let items = chosen.iter().map(|kind| (*kind, self.random.between(1, 2) as i64)).collect();
        let buyer = self.random.below(u64::from(self.size.buyers)) as u32;
        let user = format!("user-{}", self.random.below(self.users));
        Demand { buyer, user, event, items }
    }

    /// How many are left by the record of a ticket.
    fn left(&self, event: &str, kind: &str) -> i64 {
        self.shop.etcd.cluster.keys.get(&self.shop.keys().ticket(event, kind)).map_or(0, quantity)
    }

    /// Another buyer, with a user of its own.
    fn rival(&mut self, buyer: u32) -> (u32, String) {
        ((buyer + 1) % self.size.buyers, format!("rival-{}", self.random.below(self.users)))
    }

    fn outcome(&mut self) -> RequestOutcome {
        match self.random.below(150) {
            0 => RequestOutcome::UnknownApplied,
            1 => RequestOutcome::UnknownNotApplied,
            2 => RequestOutcome::UnknownLate,
            3 => RequestOutcome::Refused,
            _ => RequestOutcome::Responded,
        }
    }

    /// Now and then a buyer cancels its order, or because its tickets are needed.
    fn maybe_cancel(&mut self, order: OrderKey, is_needed: bool) {
        if (is_needed || self.random.permille(CANCELLED_PERMILLE)) && self.shop.has_bought(order) {
            let outcome = self.outcome();
            self.reopen_seats(order);
            let cancelled = self.shop.cancel(order, outcome);
            self.shop.forget(cancelled);
        }
        self.shop.forget(order);
    }
}

/// Mutates what a collector delivers, when it offers the occasion: gives what it delivers in a second message.
fn mutate_events(mutation: Mutation, events: &mut Vec<WatchEvent>) -> Option<Vec<WatchEvent>> {
    let revision = |event: &WatchEvent| event.kv.mod_revision;
    let last = events.last().map(revision)?;
    // What comes after it shows the gap.
    let before = events.iter().rev().map(revision).find(|before| *before != last);
    let first_of_last = events.partition_point(|event| revision(event) < last);
    match mutation {
        Mutation::MissedRevision => {
            let missed = before?;
            events.retain(|event| revision(event) != missed);
        }
        Mutation::LateDelivery => {
            let late = before?;
            events.sort_by_key(|event| revision(event) == late);
        }
        Mutation::SplitDelivery if first_of_last + 1 < events.len() => return Some(events.split_off(first_of_last + 1)),
        Mutation::DuplicateDelivery => return Some(events[first_of_last..].to_vec()),
        Mutation::Divergence => {
            let event = events.last_mut()?;
            event.kv.value = event.kv.value.to_text().replace("20:00", "20:01").into();
            event.kv.version += 1;
        }
        _ => return None,
    }
    Some(Vec::new())
}
