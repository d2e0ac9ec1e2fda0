//! Random plans of whole runs, and the histories that they lead to. Times in a plan are milliseconds.

use std::ops::Range;

use itertools::Itertools as _;
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use proptest::sample::select;
use ticketcd_base::settings::types::Objective;
use ticketcd_history::annotation::{OrderClosed, OrderOutcome, OrderPlaced, Purpose, QueryClosed, RejectionCause};
use ticketcd_history::call::{CallId, CallOutcome, Invoke, Return};
use ticketcd_history::event::{
    Ended, Event, FaultEvent, FaultStage, LoadSample, MemberChange, MemberEvent, MemberSample, MemberStatus, Phase, PhaseBegan, RateStep,
    ShedOperation,
};
use ticketcd_history::fault::{FaultTarget, Leadership, TargetRole};
use ticketcd_history::member::ProcessExit;
use ticketcd_history::metrics::{Bucket, MemberMetrics, MetricsSample, Timer};
use ticketcd_history::request::{self, KeyValue, Put, Request, Response, ResponseBody, ResponseOp, Txn, TxnOp, TxnResponse};
use ticketcd_history::run_info::{FORMAT_VERSION, MemberInfo, RunInfo, TestbedInfo};
use ticketcd_history::watch::{WatchBatch, WatchBody, WatchEvent, WatchOpened};
use ticketcd_history::{Blob, MemberIndex, Nanos, OrderKey};
use ticketcd_judge::core::engine::Judge;
use ticketcd_judge::core::verdict::TicketSales;
use ticketcd_judge::etcd::leases::Leases;
use ticketcd_judge::etcd::leases::lateness::LeaseExpiry;

use super::history::{MS, refusal, timeout};
use crate::deciding::capacity;
use crate::measuring::latency::LatencyLine;
use crate::measuring::statistics::Statistics;

const LOAD: Range<u64> = 1_000..7_000;
/// Whatever ends at all has ended by then.
const DRAINED: u64 = 8_900;
const END: u64 = 10_000;
/// Each incident has its own part of the load, so that two elections never merge into one.
const SLOT: u64 = 2_000;
const READINGS: usize = 18;
const STEP_RATES: [u64; 4] = [100, 150, 225, 340];
pub(super) const KEYS_PER_TXN: u32 = 3;

#[derive(Clone, Debug)]
pub(super) struct Plan {
    pub(super) members: u8,
    pub(super) operations: Vec<Operation>,
    pub(super) incidents: [Incident; 3],
    /// Faults that have no effect of their own.
    pub(super) faults: Vec<Fault>,
    pub(super) leases: Vec<Lease>,
    /// How hard a member works before each reading of its metrics, from 0 to 5.
    pub(super) usage: Vec<u8>,
    /// When the process of the last member ends.
    pub(super) exit: Option<u64>,
    /// When the watch on the last member falls silent.
    pub(super) silence: Option<u64>,
    pub(super) is_search: bool,
    /// Whether the last sale took the last ticket.
    pub(super) is_sold_out: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Operation {
    pub(super) kind: Kind,
    pub(super) end: End,
    pub(super) due: u64,
    pub(super) queued: u64,
    pub(super) took: u64,
    pub(super) member: u8,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Kind {
    Sale,
    SoldOut,
    Conflict,
    Query(Purpose),
    AbandonedLock,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum End {
    Served,
    Error,
    Timeout,
    Never,
    Shed,
}

/// Each part counts from `start`, within the incident's slot. The leader is always m1, and each election gives it a new term.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Incident {
    pub(super) start: u64,
    /// The member that a fault hits, and for how long.
    pub(super) fault: Option<(u8, u64)>,
    /// For how long nothing succeeds.
    pub(super) outage: u64,
    /// When the members stop reporting their leader, and for how long.
    pub(super) election: Option<(u64, u64)>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Fault {
    pub(super) from: u64,
    pub(super) length: u64,
    pub(super) member: u8,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Lease {
    pub(super) ttl_seconds: u64,
    /// When it is renewed, and whether that gets a response.
    pub(super) keep_alive: Option<(u64, bool)>,
    pub(super) late: u64,
}

pub(super) fn election() -> impl Strategy<Value = (u64, u64)> {
    (0..500_u64, 250..700_u64)
}

pub(super) fn operations() -> impl Strategy<Value = Operation> {
    use Kind::{AbandonedLock, Conflict, Query, Sale, SoldOut};
    let [put, range, lock] = [Purpose::Put, Purpose::Range, Purpose::Lock].map(Query);
    let kinds = select(vec![put, put, put, range, range, Sale, Sale, Sale, SoldOut, Conflict, lock, AbandonedLock]);
    let ends = prop_oneof![40 => Just(End::Served), 2 => Just(End::Error), 1 => select(vec![End::Timeout, End::Never, End::Shed])];
    let took = prop_oneof![8 => 1..60_u64, 1 => 60..1_500_u64];
    (kinds, ends, 900..6_900_u64, 0..90_u64, took, 0..5_u8).prop_map(|(kind, end, due, queued, took, member)| Operation {
        kind,
        end,
        due,
        queued,
        took,
        member,
    })
}

pub(super) fn plans() -> impl Strategy<Value = Plan> {
    let outage = prop_oneof![Just(0), 0..1_500_u64];
    let incident = (0..600_u64, option::of((prop_oneof![Just(0), 0..5_u8], 200..1_800_u64)), outage, option::weighted(0.3, election()))
        .prop_map(|(start, fault, outage, election)| Incident { start, fault, outage, election });
    let lease = (2..5_u64, option::of((1_000..2_000_u64, prop::bool::weighted(0.9))), prop_oneof![0..500_u64, 0..4_000_u64])
        .prop_map(|(ttl_seconds, keep_alive, late)| Lease { ttl_seconds, keep_alive, late });
    let cluster = (select(vec![3_u8, 5]), vec(0..6_u8, 1..20), option::weighted(0.3, LOAD), option::weighted(0.1, LOAD));
    (vec(operations(), 10..70), prop::array::uniform3(incident), vec(lease, 0..4), cluster, prop::bool::weighted(0.2)).prop_map(
        |(mut operations, incidents, leases, (members, usage, exit, silence), has_only_puts)| {
            // A shed operation has no kind, so its figures are known only if there is just one.
            operations.retain(|operation| operation.end != End::Shed || has_only_puts && operation.due >= LOAD.start);
            operations.iter_mut().filter(|_| has_only_puts).for_each(|operation| operation.kind = Kind::Query(Purpose::Put));
            Plan { members, operations, incidents, faults: Vec::new(), leases, usage, exit, silence, is_search: false, is_sold_out: false }
                .settled()
        },
    )
}

/// What each step of a search must meet.
pub(super) fn step_objective() -> Objective {
    toml::from_str("metric = 'put.response.p90'\nbelow = '500ms'").unwrap()
}

impl Operation {
    pub(super) fn done(&self) -> u64 {
        (self.due + self.queued + self.took).min(DRAINED)
    }
}

impl Plan {
    fn incidents(&self) -> impl Iterator<Item = (u64, &Incident)> {
        // Faults begin between the moments at which anything else happens.
        (0..).zip(&self.incidents).map(|(slot, incident)| (LOAD.start + slot * SLOT + incident.start + 1, incident))
    }

    /// The last election may outlast the load.
    fn elections(&self) -> impl Iterator<Item = Range<u64>> {
        let limits = [LOAD.start + SLOT - 200, LOAD.start + 2 * SLOT - 200, DRAINED - 200];
        self.incidents().zip(limits).filter_map(|((start, incident), limit)| {
            incident.election.map(|(after, length)| start + after..(start + after + length).min(limit))
        })
    }

    pub(super) fn all_faults(&self) -> Vec<Fault> {
        let of_incidents =
            self.incidents().filter_map(|(from, incident)| incident.fault.map(|(member, length)| Fault { from, length, member }));
        of_incidents.chain(self.faults.iter().copied()).collect()
    }

    fn term(&self, at: u64) -> u64 {
        2 + self.elections().filter(|election| election.end <= at).count() as u64
    }

    /// The same plan, in which every operation times out that would have been served in an outage or an election.
    pub(super) fn settled(mut self) -> Self {
        let stalls = self.incidents().map(|(start, incident)| start..start + incident.outage).chain(self.elections()).collect_vec();
        for operation in &mut self.operations {
            if operation.end == End::Served && stalls.iter().any(|stall| stall.contains(&operation.done())) {
                operation.end = End::Timeout;
            }
        }
        self
    }

    pub(super) fn info(&self) -> RunInfo {
        let member =
            |index: u8| MemberInfo { name: MemberIndex(index).name(), member_id: u64::from(index) + 1, endpoint: String::new(), log: None };
        let testbed = TestbedInfo { owns_key_space: true, collects_from_first_revision: true, ..TestbedInfo::default() };
        RunInfo { format_version: FORMAT_VERSION, members: (0..self.members).map(member).collect(), testbed, ..RunInfo::default() }
    }

    pub(super) fn history(&self) -> Vec<Event> {
        let mut writer = Writer { plan: self, events: Vec::new(), commits: Vec::new(), sequences: vec![0; self.operations.len() + 20] };
        for (phase, at) in [(Phase::Measurement, LOAD.start), (Phase::LoadOver, LOAD.end), (Phase::Drain, DRAINED + 50)] {
            writer.push(at * MS, Event::Phase(PhaseBegan { at: at * MS, phase }));
        }
        self.operations.iter().zip(20..).for_each(|(operation, worker)| writer.operation(operation, worker));
        self.leases.iter().zip(1..).for_each(|(lease, id)| writer.lease(lease, id));
        writer.faults();
        (0..self.members).for_each(|member| writer.member(member));
        writer.load();
        writer.finish()
    }

    /// The statistics without the detour through a run directory, and the latency lines that no metric can do without.
    pub(super) fn measured(&self, history: &[Event]) -> (Statistics, Vec<LatencyLine>) {
        let (info, mut statistics) = (self.info(), Statistics::default());
        let mut judge = Judge::new(&info, vec![Box::new(Leases::new(&info))]);
        for event in history {
            statistics.observe(event);
            judge.observe(event);
        }
        statistics.finish(self.is_sold_out.then_some(&TicketSales { stock: 1, sold: 1, ..TicketSales::default() }));
        statistics.lease_expiry = LeaseExpiry::extract(&mut judge.finish(None).findings);
        statistics.capacity = capacity::result(&statistics, &[step_objective()], &[], false);
        let lines = statistics.deliveries.lines(1.0);
        (statistics, lines)
    }
}

struct Writer<'plan> {
    plan: &'plan Plan,
    events: Vec<(Nanos, Event)>,
    /// Each change to a key: when it was committed, the position of its response among the events, and its event.
    commits: Vec<(Nanos, Option<usize>, WatchEvent)>,
    sequences: Vec<u32>,
}

impl Writer<'_> {
    fn push(&mut self, at: Nanos, event: Event) {
        self.events.push((at, event));
    }

    fn invoke(&mut self, worker: u32, member: u8, sent: Nanos, purpose: Purpose, orders: &[OrderKey], request: Request) -> CallId {
        self.sequences[worker as usize] += 1;
        let (id, member) = (CallId { worker, sequence: self.sequences[worker as usize] }, MemberIndex(member % self.plan.members));
        self.push(sent, Event::Invoke(Invoke { id, member, sent, purpose, orders: orders.to_vec(), request }));
        id
    }

    fn fail(&mut self, id: CallId, done: Nanos, outcome: CallOutcome) {
        self.push(done, Event::Return(Return { id, done, outcome, retried: false }));
    }

    fn respond(&mut self, id: CallId, done: Nanos, body: ResponseBody, put: Put) {
        let response = Response { member_id: 1, revision: 1, raft_term: self.plan.term(done / MS), body };
        if response.wrote() {
            let kv = KeyValue { key: put.key, lease: put.lease, version: 1, ..KeyValue::default() };
            self.commits.push((done, Some(self.events.len()), WatchEvent::new(false, kv)));
        }
        self.fail(id, done, CallOutcome::Ok(response));
    }

    fn operation(&mut self, operation: &Operation, worker: u32) {
        let Operation { kind, end, member, .. } = *operation;
        // No two operations share a moment.
        let [due, sent, done] =
            [operation.due, operation.due + operation.queued, operation.done()].map(|at| at * MS + 1_000 + u64::from(worker));
        if end == End::Shed {
            let shed_operations = vec![ShedOperation { due, waited: done - due }];
            let at = LOAD.end * MS + u64::from(worker);
            return self.push(at, Event::Load(LoadSample { at, shed: 1, shed_operations, ..LoadSample::default() }));
        }
        let put = request::put(Blob::from(format!("key{worker}").into_bytes()), Blob::default());
        let read = (Request::Range(request::get(put.key.clone())), ResponseBody::Range(request::RangeResponse::default()));
        let txn = |succeeded: bool| {
            let responses = Vec::from_iter(succeeded.then_some(TxnResponse { revision: 1, body: ResponseOp::Put { prev_kv: None } }));
            let txn = Txn { success: vec![TxnOp::Put(put.clone()); KEYS_PER_TXN as usize], ..Txn::create(put.clone()) };
            (Request::Txn(txn), ResponseBody::Txn { succeeded, responses })
        };
        let (purpose, (request, body)) = match kind {
            Kind::Sale | Kind::Conflict => (Purpose::Purchase, txn(kind == Kind::Sale)),
            Kind::SoldOut => (Purpose::Purchase, read),
            Kind::Query(Purpose::Range) => (Purpose::Range, read),
            Kind::Query(Purpose::Txn) => (Purpose::Txn, txn(true)),
            Kind::Query(purpose) => (purpose, (Request::Put(put.clone()), ResponseBody::Put { prev_kv: None })),
            Kind::AbandonedLock => (Purpose::Lock, (Request::Lock { name: put.key.clone(), lease: 0 }, ResponseBody::Unlock)),
        };
        let order = OrderKey { buyer: worker, sequence: 1 };
        if purpose == Purpose::Purchase {
            self.push(sent, Event::OrderPlaced(OrderPlaced { order, user: "u".into(), event: "e".into(), items: Vec::new(), due, sent }));
        } else if kind == Kind::AbandonedLock {
            let id = self.invoke(worker, member, sent, Purpose::Lease, &[], Request::Leases);
            self.respond(id, sent, ResponseBody::Leases(Vec::new()), Put::default());
        }
        let orders = Vec::from_iter(matches!(kind, Kind::Sale | Kind::Conflict).then_some(order));
        let id = self.invoke(worker, member, sent, purpose, &orders, request);
        match end {
            End::Never | End::Shed => return,
            End::Error => self.fail(id, done, refusal()),
            End::Served if kind != Kind::AbandonedLock => self.respond(id, done, body, put),
            End::Served | End::Timeout => self.fail(id, done, timeout()),
        }
        if purpose != Purpose::Purchase {
            return self.push(done, Event::QueryClosed(QueryClosed { worker, purpose, due, sent, done, responded: end == End::Served }));
        }
        let rejected = |cause| OrderOutcome::Rejected { reason: "it failed".to_owned(), cause };
        let outcome = match (kind, end) {
            (_, End::Error) => rejected(RejectionCause::Unavailable),
            (Kind::SoldOut, End::Timeout) => rejected(RejectionCause::TimedOut),
            (_, End::Timeout) => OrderOutcome::Unknown,
            (Kind::SoldOut, _) => OrderOutcome::SoldOut,
            (Kind::Conflict, _) => OrderOutcome::Conflict,
            _ => OrderOutcome::Sold { revision: 1 },
        };
        self.push(done, Event::OrderClosed(OrderClosed { order, done, outcome, paid_cents: 0, attempts: 1, seats: Vec::new() }));
    }

    fn lease(&mut self, lease: &Lease, id: u32) {
        let (granted, ttl, lease_id) = (u64::from(id) * 10, lease.ttl_seconds as i64, i64::from(id));
        let body = || ResponseBody::Lease { id: lease_id, ttl };
        let put = Put { lease: lease_id, ..request::put(Blob::from(format!("leased{id}").into_bytes()), Blob::default()) };
        let call = self.invoke(id, 0, (granted - 1) * MS, Purpose::Seed, &[], Request::LeaseGrant { id: lease_id, ttl });
        self.respond(call, granted * MS, body(), Put::default());
        let call = self.invoke(id, 0, (granted + 1) * MS, Purpose::Seed, &[], Request::Put(put.clone()));
        self.respond(call, (granted + 2) * MS, ResponseBody::Put { prev_kv: None }, put.clone());
        if let Some((at, is_acknowledged)) = lease.keep_alive {
            let call = self.invoke(id, 0, (at - 1) * MS, Purpose::Seed, &[], Request::LeaseKeepAlive { id: lease_id });
            if is_acknowledged { self.respond(call, at * MS, body(), Put::default()) } else { self.fail(call, at * MS, timeout()) }
        }
        let expired = lease.keep_alive.map_or(granted, |(at, _)| at) + lease.ttl_seconds * 1_000 + lease.late;
        if expired < DRAINED {
            self.commits.push((
                expired * MS + u64::from(id),
                None,
                WatchEvent::new(true, KeyValue { key: put.key, ..KeyValue::default() }),
            ));
        }
    }

    fn faults(&mut self) {
        for (Fault { from, length, member }, fault) in self.plan.all_faults().into_iter().zip(0..) {
            // Half of the faults on followers are partitions, in which clients can hang although the cluster is up.
            if member % self.plan.members != 0 && length % 2 == 1 {
                let target = FaultTarget::Isolate(TargetRole::Minority);
                let stage = FaultStage::Planned { kind: "partition".into(), target, due: 0, survivable: true, miss: None, by_hand: None };
                self.push(0, Event::Fault(FaultEvent { fault, at: 0, stage }));
            }
            let leader = Some(Leadership { member: MemberIndex(0), term: self.plan.term(from) });
            let injected = FaultStage::Injected { members: vec![MemberIndex(member % self.plan.members)], actions: Vec::new(), leader };
            let healed = FaultStage::Healed { actions: Vec::new(), recovered_after: length * MS / 4 };
            for (at, stage) in [(from, injected), (from + length, healed)].map(|(at, stage)| (at * MS + MS / 2, stage)) {
                self.push(at, Event::Fault(FaultEvent { fault, at, stage }));
            }
        }
    }

    /// A member's status and metrics.
    fn member(&mut self, index: u8) {
        let (plan, member, member_id) = (self.plan, MemberIndex(index), u64::from(index) + 1);
        let elections = plan.elections().collect_vec();
        for at in (0..END).step_by(200) {
            let leader_id = u64::from(!elections.iter().any(|election| election.contains(&at)));
            let raft_term = 2 + elections.iter().filter(|election| election.end <= at).count() as u64;
            let status = Some(MemberStatus { member_id, leader_id, raft_term, ..MemberStatus::default() });
            self.push(at * MS, Event::Sample(MemberSample { member, at: at * MS, status, took: 0 }));
        }
        let exit = plan.exit.filter(|_| index + 1 == plan.members);
        if let Some(at) = exit.map(|at| at * MS) {
            let change = MemberChange::Exited { exit: ProcessExit::Signal(9), expected: true };
            self.push(at, Event::Member(MemberEvent { member, at, change }));
        }
        let buckets = (0..6).map(|power| Bucket { above_us: 500 << power, at_most_us: Some(1_000 << power), count: 0 }).collect_vec();
        let mut metrics = MemberMetrics { fsync_buckets: buckets.clone(), backend_commit_buckets: buckets, ..MemberMetrics::default() };
        let usage = plan.usage.iter().cycle().skip(usize::from(index) * 7).take(READINGS);
        for (level, at) in usage.map(|level| usize::from(*level)).zip((250..).step_by(500)) {
            let write = |timer: &mut Timer, bucket: &mut Bucket, count: u64| {
                (timer.count, timer.sum_us) = (timer.count + count, timer.sum_us + count * (bucket.above_us + 1));
                bucket.count += count;
            };
            write(&mut metrics.fsync, &mut metrics.fsync_buckets[level], 3);
            write(&mut metrics.backend_commit, &mut metrics.backend_commit_buckets[level / 2], 1);
            let level = level as u64 + 1;
            (metrics.resident_bytes, metrics.database_bytes) = (level << 22, level << 20);
            metrics.cpu_us += level * 50_000;
            let metrics = exit.is_none_or(|exit| at < exit).then(|| Box::new(metrics.clone()));
            self.push(at * MS, Event::Metrics(MetricsSample { member, incarnation: 1, at: at * MS, metrics }));
        }
    }

    /// The steps of a search, and the write that ends the drain.
    fn load(&mut self) {
        let length = (LOAD.end - LOAD.start) / STEP_RATES.len() as u64;
        for (rate, from) in STEP_RATES.into_iter().zip((LOAD.start..).step_by(length as usize)).filter(|_| self.plan.is_search) {
            let (from, until) = ((from + 1) * MS, (from + length) * MS);
            let step = RateStep { from, until, millihertz: rate * 1_000, offered: 0, shed: 0, started: 0, responded: 0 };
            self.push((DRAINED + 10) * MS, Event::RateStep(step));
        }
        let put = request::put("barrier".into(), Blob::default());
        let call = self.invoke(0, 0, 9_000 * MS, Purpose::Barrier, &[], Request::Put(put.clone()));
        self.respond(call, 9_001 * MS, ResponseBody::Put { prev_kv: None }, put);
    }

    /// Gives each commit its revision and delivers it to the watch on each member, the later the higher that member's number.
    fn finish(mut self) -> Vec<Event> {
        let members = self.plan.members;
        (0..members).for_each(|member| self.push(0, Event::WatchOpened(WatchOpened::collector(member.into(), MemberIndex(member), 1, 0))));
        let commits = std::mem::take(&mut self.commits).into_iter().sorted_by_key(|(at, ..)| *at);
        for ((committed, position, mut event), revision) in commits.zip(2..) {
            (event.kv.mod_revision, event.kv.create_revision) = (revision, if event.deleted { 0 } else { revision });
            if let Some((_, Event::Return(Return { outcome: CallOutcome::Ok(response), .. }))) = position.map(|at| &mut self.events[at]) {
                response.revision = revision;
            }
            for member in 0..members {
                let at = committed + u64::from(member) * 7 * MS;
                if member + 1 < members || self.plan.silence.is_none_or(|silence| at < silence * MS) {
                    let body = WatchBody::Events(vec![event.clone()]);
                    self.push(at, Event::WatchBatch(WatchBatch { subscription: member.into(), at, revision, body }));
                }
            }
        }
        self.push(END * MS, Event::Ended(Ended { at: END * MS, interrupted: false, stopped: None }));
        self.events.into_iter().sorted_by_key(|(at, _)| *at).map(|(_, event)| event).collect()
    }
}
