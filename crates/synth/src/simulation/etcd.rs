//! Calls to the simulated cluster, and the record of them.

use std::collections::BTreeMap;

use super::{Record, Shape, run_info};
use crate::cluster::Cluster;
use crate::run::{MILLISECOND, member_id};
use ticketcd_history::annotation::Purpose;
use ticketcd_history::api_error::ApiError;
use ticketcd_history::audit::AuditStage;
use ticketcd_history::call::{CallId, CallOutcome, Invoke, Return};
use ticketcd_history::event::{Ended, Event, MemberChange, MemberEvent};
use ticketcd_history::fault::{FaultEffect, FaultEvent, FaultStage, FaultTarget, TargetRole};
use ticketcd_history::request::{KeyValue, Put, Request, Response, ResponseBody};
use ticketcd_history::run_info::RunInfo;
use ticketcd_history::{Blob, MemberIndex, Nanos, OrderKey, Revision};

/// The worker of a call, its purpose and its orders.
pub(crate) type Caller = (u32, Purpose, Vec<OrderKey>);

/// A cluster that keeps its promises, with a record of every request. Each call is made by a worker, at the member of the worker's number.
/// By default there is one collector, which delivers every revision at once.
#[derive(Debug)]
pub struct Etcd {
    /// The record so far. Tests edit it to break a promise.
    pub events: Vec<Event>,
    pub(crate) info: RunInfo,
    pub(crate) cluster: Cluster,
    pub(super) members: Vec<Member>,
    pub(super) raft_term: u64,
    /// The watches that collectors have opened.
    pub(super) subscriptions: u32,
    pub(crate) now: Nanos,
    /// The time between two events.
    pub(crate) pace: Nanos,
    /// How many collectors, counted from the first member's, deliver every revision at once.
    pub(crate) prompt_collectors: usize,
    /// How many calls each worker made.
    pub(super) calls: BTreeMap<u32, u32>,
}

impl Default for Etcd {
    fn default() -> Self {
        let mut etcd = Self { prompt_collectors: 1, ..Self::new(run_info(&Shape::default()), usize::MAX) };
        for member in etcd.indices() {
            etcd.record(|at| Event::Member(MemberEvent { member, at, change: MemberChange::Started { incarnation: 1, pid: 1 } }));
        }
        etcd.subscribe(MemberIndex(0));
        etcd
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Member {
    pub(crate) is_down: bool,
    pub(crate) is_learner: bool,
    /// How often it was started.
    pub(crate) incarnation: u32,
    /// The watch of its collector.
    pub(crate) subscription: u32,
    /// The last revision its collector delivered.
    pub(crate) delivered: Revision,
    /// The highest revision that it named in a response.
    pub(crate) responded: Revision,
}

impl Etcd {
    /// The cluster of a run before its members start. It keeps `retained` replaced values.
    pub(super) fn new(info: RunInfo, retained: usize) -> Self {
        let cluster = Cluster::new(&info, retained);
        let members = vec![Member { delivered: cluster.revision(), ..Member::default() }; info.members.len()];
        let (events, calls, prompt_collectors) = (Vec::new(), BTreeMap::new(), members.len());
        Self { events, info, cluster, members, raft_term: 2, subscriptions: 0, now: 0, pace: MILLISECOND, prompt_collectors, calls }
    }

    /// The revision of the last write.
    pub fn revision(&self) -> Revision {
        self.cluster.revision()
    }

    /// Executes a request and records its response.
    pub fn call(&mut self, worker: u32, request: Request) -> Response {
        self.request((worker, Purpose::Purchase, Vec::new()), request).clone()
    }

    /// Responds to a request that only reads, as a member would that is behind.
    pub fn call_at(&mut self, worker: u32, request: Request, revision: Revision) -> Response {
        self.request_at((worker, Purpose::Purchase, Vec::new()), request, revision).clone()
    }

    /// A request whose response is lost: it may have been executed.
    pub fn without_response(&mut self, worker: u32, request: Request, applied: bool) {
        let outcome = CallOutcome::Unknown { code: "Timeout".to_owned(), message: "no response".to_owned() };
        self.end_without_response(worker, &request, applied, outcome);
    }

    /// A request that is refused: it must not be executed.
    pub fn refused(&mut self, worker: u32, request: Request, applied: bool) {
        let outcome = CallOutcome::Refused { code: "Unavailable".to_owned(), message: "etcdserver: no leader".to_owned() };
        self.end_without_response(worker, &request, applied, outcome);
    }

    /// A request that fails with an error of the API, and is not executed.
    pub fn rejected(&mut self, worker: u32, request: Request, error: ApiError) {
        let outcome = CallOutcome::Refused { code: "Unknown".to_owned(), message: error.text().to_owned() };
        self.end_without_response(worker, &request, false, outcome);
    }

    /// A call that changes no key, with this response at the newest revision, whether that is right or not.
    pub fn responded(&mut self, worker: u32, request: Request, body: ResponseBody) {
        let id = self.invoke((worker, Purpose::Unstated, Vec::new()), request);
        self.response(id, self.revision(), body);
    }

    /// A call that changes nothing, and ends like this.
    pub fn ended(&mut self, worker: u32, request: Request, outcome: CallOutcome) {
        let id = self.invoke((worker, Purpose::Unstated, Vec::new()), request);
        self.end(id, outcome);
    }

    /// A lease expires, and its keys are deleted.
    pub fn expire(&mut self, lease: i64) -> Revision {
        self.cluster.end_lease(lease);
        self.deliver_at_once();
        self.revision()
    }

    /// Writes that no request asked for; `None` deletes.
    pub fn write(&mut self, writes: Vec<(Blob, Option<Put>)>) -> Revision {
        self.cluster.let_others_write();
        for (key, put) in writes {
            match put {
                Some(put) => self.cluster.keys.put(&key, put.value, put.lease),
                None => self.cluster.keys.delete(&key),
            }
        }
        self.cluster.keys.commit();
        self.deliver_at_once();
        self.revision()
    }

    pub fn key(&self, key: &str, revision: Revision) -> Option<KeyValue> {
        self.cluster.keys.get_at(&key.into(), revision).cloned()
    }

    /// Records an event at the next moment.
    pub fn record(&mut self, event: impl FnOnce(Nanos) -> Event) {
        let at = self.tick();
        self.events.push(event(at));
    }

    pub fn wait(&mut self, span: Nanos) {
        self.now += span;
    }

    /// Records this many faults that are in force together and never end, and an effect of the first one.
    pub fn overlapping_faults(&mut self, faults: u32, effect: FaultEffect) {
        let mut record = |fault, stage| self.record(|at| Event::Fault(FaultEvent { fault, at, stage }));
        for fault in 0..faults {
            let target = FaultTarget::Members(TargetRole::Any);
            record(fault, FaultStage::Planned { kind: "partition".into(), target, due: 0, survivable: true, miss: None, by_hand: None });
            record(fault, FaultStage::Injected { members: Vec::new(), actions: Vec::new(), leader: None });
        }
        record(0, FaultStage::Effect(effect));
    }

    /// Edits the last response.
    pub fn edit_response(&mut self, edit: impl FnOnce(&mut Response)) {
        edit(self.last_response());
    }

    pub(crate) fn last_response(&mut self) -> &mut Response {
        let response = self.events.iter_mut().rev().find_map(|event| match event {
            Event::Return(Return { outcome: CallOutcome::Ok(response), .. }) => Some(response),
            _ => None,
        });
        response.expect("a response was recorded")
    }

    /// The last audit, and the end of the record.
    pub fn finish(mut self) -> Record {
        self.indices().for_each(|member| self.audit(AuditStage::Healed, member, &[], self.revision()));
        self.record(|at| Event::Ended(Ended { at, interrupted: false, stopped: None }));
        Record { info: self.info, events: self.events }
    }

    /// The next moment.
    pub(crate) fn tick(&mut self) -> Nanos {
        self.now += self.pace;
        self.now
    }

    /// Executes a request: the recorded response.
    pub(crate) fn request(&mut self, caller: Caller, request: Request) -> &mut Response {
        let id = self.invoke(caller, request.clone());
        let body = self.execute(&request);
        self.response(id, self.revision(), body)
    }

    /// The same of a request that only reads, at a member that is behind.
    pub(crate) fn request_at(&mut self, caller: Caller, request: Request, revision: Revision) -> &mut Response {
        let id = self.invoke(caller, request.clone());
        self.response(id, revision, self.cluster.execute_at(&request, revision))
    }

    pub(crate) fn invoke(&mut self, (worker, purpose, orders): Caller, request: Request) -> CallId {
        let sequence = self.calls.entry(worker).or_default();
        *sequence += 1;
        let id = CallId { worker, sequence: *sequence };
        let member = self.serving(worker);
        self.record(|sent| Event::Invoke(Invoke { id, member, sent, purpose, orders, request }));
        id
    }

    /// Executes a request between its sending and its response.
    pub(crate) fn execute(&mut self, request: &Request) -> ResponseBody {
        let executed = self.cluster.execute(request, self.now + self.pace / 2);
        self.deliver_at_once();
        executed
    }

    pub(crate) fn response(&mut self, id: CallId, revision: Revision, body: ResponseBody) -> &mut Response {
        let member = self.serving(id.worker);
        let responded = &mut self.member(member).responded;
        *responded = revision.max(*responded);
        self.end(id, CallOutcome::Ok(Response { member_id: member_id(member), revision, raft_term: self.raft_term, body }));
        self.last_response()
    }

    pub(crate) fn end(&mut self, id: CallId, outcome: CallOutcome) {
        self.record(|done| Event::Return(Return { id, done, outcome, retried: false }));
    }

    pub(super) fn end_without_response(&mut self, worker: u32, request: &Request, applied: bool, outcome: CallOutcome) {
        let id = self.invoke((worker, Purpose::Purchase, Vec::new()), request.clone());
        if applied {
            self.execute(request);
        }
        self.end(id, outcome);
    }
}
