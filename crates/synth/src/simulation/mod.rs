//! A small shop on the simulated cluster, operated step by step: by the sales of whole runs, and by the tests of single checks.
//!
//! [`Etcd`] records every call. `orders` is how anything is bought, whatever the layout of the stock; the files beside it are what
//! reservations, locks, shards and seats need besides.

mod etcd;
mod holds;
mod locks;
mod members;
mod orders;
mod records;
mod seats;
mod shards;

use std::collections::BTreeMap;

pub(crate) use self::etcd::Caller;
pub use self::etcd::Etcd;
pub use self::holds::HeldOrder;
pub use self::locks::LockHolder;
use self::orders::put;
pub(crate) use self::orders::reads;
pub use self::orders::{Basket, RequestOutcome};
use self::records::json;
pub(crate) use self::records::quantity;
use crate::cluster::RETAINED;
use crate::run::healthy;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::audit::AuditStage;
use ticketcd_history::event::{Ended, Event, MemberChange, Phase, PhaseBegan, WorkerClosed};
use ticketcd_history::fault::{FaultEvent, FaultStage, FaultTarget, ProcessOperation, TargetRole};
use ticketcd_history::member::ProcessExit;
use ticketcd_history::request::{Put, Request, Txn};
use ticketcd_history::run_info::{RunInfo, StockLayout};
use ticketcd_history::{Blob, MemberIndex, Nanos, OrderKey, Revision};
use ticketcd_model::records::{EventRecord, Ticket};
use ticketcd_model::{Cents, Keyspace};

/// The price of every simulated ticket.
const PRICE: Cents = Cents(4_990);

/// The worker that seeds, opens, releases and settles; buyers are workers by their own numbers.
pub(crate) const SEEDER: u32 = 1_000_000;

/// The size of a simulated shop.
#[derive(Clone, Debug)]
pub struct Shape {
    pub members: u8,
    /// Events: `e1`, `e2`, …
    pub events: u32,
    /// Ticket types of each event.
    pub kinds: Vec<String>,
    /// Tickets of each type.
    pub stock: i64,
    /// The prefix of the shop's keys.
    pub prefix: String,
    /// The purchase strategy, as the record names it.
    pub strategy: String,
    /// Where the stock is kept, by the record.
    pub layout: StockLayout,
}

impl Default for Shape {
    fn default() -> Self {
        let kinds = ["pink", "yellow"].map(str::to_owned).to_vec();
        let strategy = "optimistic".to_owned();
        Self { members: 3, events: 2, kinds, stock: 10, prefix: "shop/".to_owned(), strategy, layout: StockLayout::Plain }
    }
}

/// The `run.json` of a run of that shape.
pub fn run_info(shape: &Shape) -> RunInfo {
    let (prefix, strategy) = (shape.prefix.clone(), shape.strategy.as_str().into());
    let info = healthy(shape.members);
    RunInfo { scenario: "simulation".to_owned(), seed: 1, run_tag: "r1".to_owned(), prefix, strategy, layout: shape.layout, ..info }
}

#[derive(Clone, Debug)]
pub struct Record {
    pub info: RunInfo,
    pub events: Vec<Event>,
}

/// A shop on a cluster that keeps its promises, except where a method documents otherwise.
#[derive(Debug)]
pub struct Simulation {
    pub(crate) etcd: Etcd,
    keys: Keyspace,
    order_counts: BTreeMap<u32, u32>,
    /// How many faults were injected.
    pub(crate) faults: u32,
    /// What each order is for: its basket, before anything was seen.
    placed: BTreeMap<OrderKey, Basket>,
}

impl Simulation {
    /// A seeded shop, with a collector on every member that delivers every revision at once.
    pub fn new(shape: &Shape) -> Self {
        Self::with_info(run_info(shape), shape)
    }

    /// The same with another `run.json`.
    pub(crate) fn with_info(info: RunInfo, shape: &Shape) -> Self {
        let keys = Keyspace::new(info.prefix.as_str());
        let mut etcd = Etcd::new(info, RETAINED);
        etcd.indices().for_each(|member| etcd.start(member));
        let mut simulation = Self { etcd, keys, order_counts: BTreeMap::new(), faults: 0, placed: BTreeMap::new() };
        simulation.phase(Phase::Seed);
        simulation.seed(shape);
        simulation.phase(Phase::Measurement);
        simulation
    }

    /// The dataset before the sale.
    fn seed(&mut self, shape: &Shape) {
        let mut indexes: BTreeMap<Blob, Vec<String>> = BTreeMap::new();
        for number in 1..=shape.events {
            let event = format!("e{number}");
            let ticket = json(&Ticket { total_quantity: shape.stock, current_quantity: shape.stock, price: PRICE });
            let record = EventRecord {
                name: format!("Concert {number}"),
                description: "An evening".to_owned(),
                location: "Athens".to_owned(),
                kind: if number % 2 == 0 { "theatre" } else { "concert" }.to_owned(),
                date: "01-05-2026 20:00".to_owned(),
                current_quantity: shape.stock * shape.kinds.len() as i64,
            };
            let words = format!("{} {}", record.name, record.description).to_lowercase();
            let words = words.split_whitespace().filter(|word| word.len() >= 3).map(|word| self.keys.search_text(word));
            for key in words.chain([self.keys.search_type(&record.kind), self.keys.search_location(&record.location)]) {
                indexes.entry(key).or_default().push(event.clone());
            }
            // Two batches an event: for a moment the event is there without its tickets. The last one has the indexes.
            let mut tickets: Vec<(Blob, Blob)> = shape.kinds.iter().map(|kind| (self.keys.ticket(&event, kind), ticket.clone())).collect();
            if number == shape.events {
                tickets.extend(std::mem::take(&mut indexes).into_iter().map(|(key, events)| (key, json(&events))));
            }
            self.seed_batch(vec![(self.keys.event(&event), json(&record))]);
            self.seed_batch(tickets);
        }
    }

    pub(crate) fn seed_batch(&mut self, batch: Vec<(Blob, Blob)>) {
        let success = batch.into_iter().map(|(key, value)| put(key, value)).collect();
        self.etcd.request((SEEDER, Purpose::Seed, Vec::new()), Request::Txn(Txn { success, ..Txn::default() }));
    }

    pub fn keys(&self) -> &Keyspace {
        &self.keys
    }

    /// The revision of the last write.
    pub fn revision(&self) -> Revision {
        self.etcd.revision()
    }

    pub(crate) fn phase(&mut self, phase: Phase) {
        self.etcd.record(|at| Event::Phase(PhaseBegan { at, phase }));
    }

    pub fn wait(&mut self, span: Nanos) {
        self.etcd.wait(span);
    }

    /// A fault hits a member: it delivers nothing until the fault is healed.
    pub fn inject(&mut self, kind: &str, member: MemberIndex) -> u32 {
        let fault = self.faults;
        self.faults += 1;
        let target = FaultTarget::Members(TargetRole::Member(member));
        self.fault(fault, FaultStage::Planned { kind: kind.into(), target, due: 0, survivable: true, miss: None, by_hand: None });
        let is_killed = kind == "kill";
        let actions = is_killed.then(|| self.etcd.action(member, ProcessOperation::Kill)).into_iter().collect();
        self.fault(fault, FaultStage::Injected { members: vec![member], actions, leader: None });
        self.etcd.stop(member, is_killed.then_some(MemberChange::Exited { exit: ProcessExit::Signal(9), expected: true }));
        fault
    }

    /// The fault is healed: the member delivers what it missed to a new watch.
    pub fn heal(&mut self, fault: u32, member: MemberIndex) {
        self.etcd.start(member);
        self.etcd.deliver(member);
        let actions = vec![self.etcd.action(member, ProcessOperation::Start)];
        self.fault(fault, FaultStage::Healed { actions, recovered_after: 0 });
    }

    pub(crate) fn fault(&mut self, fault: u32, stage: FaultStage) {
        self.etcd.record(|at| Event::Fault(FaultEvent { fault, at, stage }));
    }

    /// Samples the status of every member; those that are down do not respond.
    pub fn sample(&mut self) {
        self.etcd.indices().for_each(|member| self.etcd.sample(member));
    }

    /// The members elect another leader: the raft term rises, which the next sample shows.
    pub fn change_leader(&mut self) {
        self.etcd.raft_term += 1;
    }

    /// One write of several keys (`None` deletes) that no request asked for, delivered by every member that can.
    pub fn write(&mut self, writes: Vec<(Blob, Option<Blob>)>) -> Revision {
        let put = |value| Put { value, ..Put::default() };
        self.etcd.write(writes.into_iter().map(|(key, value)| (key, value.map(put))).collect())
    }

    /// The current value of a key.
    pub fn value(&self, key: &Blob) -> Option<&Blob> {
        self.etcd.cluster.keys.get(key).map(|kv| &kv.value)
    }

    /// Changes the ticket's record by force: a write that no buyer asked for.
    pub fn force_ticket(&mut self, event: &str, kind: &str, change: impl FnOnce(&mut Ticket)) -> Revision {
        let key = self.keys.ticket(event, kind);
        let mut ticket: Ticket =
            self.value(&key).and_then(|value| serde_json::from_slice(value.as_bytes()).ok()).expect("the ticket exists");
        change(&mut ticket);
        self.write(vec![(key, Some(json(&ticket)))])
    }

    /// Nothing more will be done with an order.
    pub(crate) fn forget(&mut self, order: OrderKey) {
        self.placed.remove(&order);
    }

    /// The drain, both audits, and the end of the record.
    pub fn finish(mut self) -> Record {
        self.phase(Phase::Drain);
        self.close_workers();
        self.phase(Phase::Audit);
        self.sample();
        let content = self.etcd.cluster.keys.all();
        for stage in [AuditStage::Healed, AuditStage::Restarted] {
            self.etcd.indices().for_each(|member| self.etcd.audit(stage, member, &content, self.revision()));
        }
        self.end();
        self.cut()
    }

    /// No worker makes another call.
    pub(crate) fn close_workers(&mut self) {
        let closed = |(&worker, &last_sequence)| Event::WorkerClosed(WorkerClosed { worker, last_sequence });
        self.etcd.events.extend(self.etcd.calls.iter().map(closed));
    }

    /// The last sample, and the end of the record.
    pub(crate) fn end(&mut self) {
        self.sample();
        self.etcd.record(|at| Event::Ended(Ended { at, interrupted: false, stopped: None }));
    }

    /// The record as it is when the harness is killed now.
    pub fn cut(self) -> Record {
        Record { info: self.etcd.info, events: self.etcd.events }
    }
}
