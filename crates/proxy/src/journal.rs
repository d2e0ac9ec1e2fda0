//! Requests as events of the run.
//!
//! The calls of a worker follow each other, and those of a program overlap. So each process has a pool of workers: a call takes one that
//! is idle, or a new one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use rustc_hash::FxHashMap;
use ticketcd_client::etcd::CollectorProgress;
use ticketcd_client::record::Sink;
use ticketcd_history::annotation::{Purpose, QueryClosed};
use ticketcd_history::call::{CallId, CallOutcome, Invoke, Return};
use ticketcd_history::event::{Event, LoadSample, Phase, PhaseBegan, WorkerClosed};
use ticketcd_history::program::{Instance, OTHER_METHODS, ProgramChange, ProgramEvent};
use ticketcd_history::request::{Put, Request, Response, ResponseBody, TxnOp};
use ticketcd_history::{Blob, MemberIndex, Nanos, Revision};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::gates::{Gate, Gates};

/// Kinds of unrecorded requests that are counted apart, and the letters of each name: a path may be anything.
const UNRECORDED_MAX: usize = 64;
const NAME_LETTERS_MAX: usize = 100;

/// The queue of the recorder is bounded by its number of events. Large messages wait until it would hold no more than this if all
/// events were as large, or no more than a few events.
const BACKLOG_BYTES_MAX: usize = 64 << 20;
const BACKLOG_EVENTS_MIN: usize = 4;

/// How long a compaction waits for a collector to have its revision: it may name one that does not exist.
const COLLECTING_TIMEOUT: Duration = Duration::from_secs(1);

const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// What all connections share.
pub(crate) struct Traffic {
    sink: Sink,
    is_load: bool,
    begins_with_key: Blob,
    collected: Option<CollectorProgress>,
    gates: Arc<Gates>,
    /// While this is set, no request begins the load.
    pub(crate) is_setting_up: AtomicBool,
    /// When the counted load began.
    pub(crate) began: watch::Sender<Option<Nanos>>,
    processes: Mutex<FxHashMap<u32, Process>>,
    unrecorded: Mutex<BTreeMap<String, u64>>,
    /// Requests of the counted load since the last sample.
    started: AtomicU64,
    in_flight: AtomicU32,
    /// How long producers had waited for the recorder at the last sample.
    waited: AtomicU64,
}

#[derive(Default)]
struct Process {
    connections: u32,
    /// The last call of each of its idle workers.
    idle: Vec<CallId>,
}

impl Traffic {
    pub(crate) fn new(sink: Sink, is_load: bool, begins_with_key: Blob, collected: Option<CollectorProgress>, gates: Arc<Gates>) -> Self {
        Self {
            waited: sink.waited().into(),
            sink,
            is_load,
            begins_with_key,
            collected,
            gates,
            is_setting_up: false.into(),
            began: watch::Sender::new(None),
            processes: Mutex::default(),
            unrecorded: Mutex::default(),
            started: AtomicU64::new(0),
            in_flight: AtomicU32::new(0),
        }
    }

    /// Records how the load went since the last time.
    pub(crate) async fn sample(&self) {
        if !self.is_load {
            return;
        }
        let started = self.started.swap(0, Ordering::Relaxed);
        let waited = self.sink.waited();
        let sample = LoadSample {
            at: self.sink.now(),
            offered: started,
            started,
            in_flight: self.in_flight.load(Ordering::Relaxed),
            recorder_wait: waited - self.waited.swap(waited, Ordering::Relaxed),
            ..LoadSample::default()
        };
        self.sink.record(Event::Load(sample)).await;
    }

    pub(crate) async fn record_unrecorded(&self) {
        let unrecorded = std::mem::take(&mut *self.unrecorded.lock());
        for (method, requests) in unrecorded {
            let change = ProgramChange::Unrecorded { method, requests };
            self.sink.record(Event::Program(ProgramEvent { at: self.sink.now(), change })).await;
        }
    }
}

/// A call in flight.
pub(crate) struct Call {
    id: CallId,
    sent: Nanos,
    pub(crate) request: Request,
}

/// The events of one connection.
pub(crate) struct Journal {
    traffic: Arc<Traffic>,
    process: u32,
    instance: Instance,
    /// Whether a fault has taken a response: the connection must end before the program gets it.
    pub(crate) has_lost_response: bool,
    pub(crate) member: MemberIndex,
    /// When the bytes arrived that are being read.
    pub(crate) now: Nanos,
    is_counted: bool,
    /// Not recorded yet.
    events: Vec<Event>,
    /// Workers that are idle once these events are recorded.
    freed: Vec<CallId>,
    /// Of these events: the bytes of the largest message, and the highest revision that is to be compacted.
    pub(crate) largest: usize,
    compacts_at: Revision,
}

impl Journal {
    /// `instance` is none for a program that has no named ones.
    pub(crate) fn open(traffic: Arc<Traffic>, process: u32, instance: Option<Instance>, member: MemberIndex) -> Self {
        traffic.processes.lock().entry(process).or_default().connections += 1;
        let mut journal = Self {
            now: traffic.sink.now(),
            traffic,
            process,
            instance: instance.unwrap_or_default(),
            has_lost_response: false,
            member,
            is_counted: false,
            events: Vec::new(),
            freed: Vec::new(),
            largest: 0,
            compacts_at: 0,
        };
        if let Some(instance) = instance {
            journal.push_change(ProgramChange::Belongs { process, instance });
        }
        journal
    }

    pub(crate) fn gate(&self) -> Arc<Gate> {
        Arc::clone(self.traffic.gates.of(self.instance))
    }

    /// The member or a fault has ended a connection that the program did not want to end.
    pub(crate) fn disconnected(&mut self) {
        self.push_change(ProgramChange::Disconnected { process: self.process });
    }

    pub(crate) fn read_clock(&mut self) {
        self.now = self.traffic.sink.now();
    }

    pub(crate) fn push(&mut self, event: Event) {
        self.events.push(event);
    }

    /// A number for a watch.
    pub(crate) fn next_subscription(&self) -> u32 {
        self.traffic.sink.next_subscription()
    }

    /// A number for a stream of watches. Those of collectors have the number of their watch.
    pub(crate) fn open_stream(&mut self) -> u32 {
        let stream = self.next_subscription();
        self.push_change(ProgramChange::WatchStream { stream, process: self.process });
        stream
    }

    /// Counts a request that is passed on without a record.
    pub(crate) fn pass(&self, what: &str) {
        let name: String = what.chars().take(NAME_LETTERS_MAX).collect();
        let mut unrecorded = self.traffic.unrecorded.lock();
        let name = if unrecorded.len() < UNRECORDED_MAX || unrecorded.contains_key(&name) { name } else { OTHER_METHODS.to_owned() };
        *unrecorded.entry(name).or_default() += 1;
    }

    pub(crate) fn invoke(&mut self, request: Request) -> Call {
        self.start(Some(&request));
        let last = self.take_worker();
        let id = CallId { sequence: last.sequence + 1, ..last };
        if let Request::Compact(compact) = &request {
            self.compacts_at = self.compacts_at.max(compact.revision);
        }
        if has_put(&request, |put| put.lease == 0) {
            self.traffic.gates.writes(self.instance);
        }
        self.traffic.in_flight.fetch_add(1, Ordering::Relaxed);
        let purpose = purpose(&request);
        self.push(Event::Invoke(Invoke { id, member: self.member, sent: self.now, purpose, orders: Vec::new(), request: request.clone() }));
        Call { id, sent: self.now, request }
    }

    fn is_lost(&self, request: &Request, response: &Response) -> bool {
        let gate = self.traffic.gates.of(self.instance);
        if response.wrote() { gate.loses_response() } else { matches!(request, Request::Range(_) | Request::Txn(_)) && gate.loses_read() }
    }

    pub(crate) fn finish(&mut self, Call { id, sent, request }: Call, mut outcome: CallOutcome) {
        match &outcome {
            CallOutcome::Ok(Response { body: ResponseBody::Lease { id, ttl }, .. }) => self.traffic.gates.lease(self.instance, *id, *ttl),
            CallOutcome::Ok(response) if self.is_lost(&request, response) => {
                self.has_lost_response = true;
                outcome = CallOutcome::lost();
            }
            _ => {}
        }
        if matches!(outcome, CallOutcome::Unknown { .. }) {
            self.traffic.sink.outstanding().add(&request, self.now);
        }
        self.traffic.in_flight.fetch_sub(1, Ordering::Relaxed);
        let responded = matches!(outcome, CallOutcome::Ok(_)) || outcome.api_error().is_some();
        self.push(Event::Return(Return { id, done: self.now, outcome, retried: false }));
        self.close_operation(id, purpose(&request), sent, responded);
    }

    /// Counts an operation of the load: a request, or else a watch.
    pub(crate) fn start(&mut self, request: Option<&Request>) {
        if !self.is_counted {
            let prefix = self.traffic.begins_with_key.as_bytes();
            let begins = prefix.is_empty() || request.is_some_and(|request| has_put(request, |put| put.key.as_bytes().starts_with(prefix)));
            let now = self.now;
            if begins
                && !self.traffic.is_setting_up.load(Ordering::Relaxed)
                && self.traffic.began.send_if_modified(|began| began.is_none() && began.replace(now).is_none())
                && self.traffic.is_load
            {
                self.push(Event::Phase(PhaseBegan { at: now, phase: Phase::Measurement }));
            }
            self.is_counted = self.traffic.began.borrow().is_some();
        }
        self.traffic.started.fetch_add(self.is_counted.into(), Ordering::Relaxed);
    }

    /// A watch that was requested at `sent` was created, or not.
    pub(crate) fn finish_watch(&mut self, sent: Nanos, responded: bool) {
        let worker = self.take_worker();
        self.close_operation(worker, Purpose::Watch, sent, responded);
    }

    /// Records the events so far. It returns when the bytes that caused them may go on.
    pub(crate) async fn flush(&mut self) {
        let Traffic { sink, collected, processes, .. } = &*self.traffic;
        let backlog_max = (BACKLOG_BYTES_MAX / std::mem::take(&mut self.largest).max(1)).max(BACKLOG_EVENTS_MIN);
        while sink.backlog() > backlog_max {
            sleep(POLL_INTERVAL).await;
        }
        for event in self.events.drain(..) {
            sink.record(event).await;
        }
        if !self.freed.is_empty() {
            processes.lock().entry(self.process).or_default().idle.append(&mut self.freed);
        }
        // What is compacted before a collector has it would be missing in the evidence.
        if let (revision @ 1.., Some(collected)) = (std::mem::take(&mut self.compacts_at), collected) {
            let deadline = Instant::now() + COLLECTING_TIMEOUT;
            while collected.newest() < revision && Instant::now() < deadline {
                sleep(POLL_INTERVAL).await;
            }
        }
    }

    /// The connection has ended, and all its calls with it. The workers of a process end with its last connection.
    pub(crate) async fn close(mut self) {
        self.flush().await;
        for last in self.leave() {
            self.push(Event::WorkerClosed(WorkerClosed { worker: last.worker, last_sequence: last.sequence }));
        }
        self.flush().await;
    }

    fn leave(&self) -> Vec<CallId> {
        let mut processes = self.traffic.processes.lock();
        let process = processes.entry(self.process).or_default();
        process.connections -= 1;
        if process.connections > 0 { Vec::new() } else { processes.remove(&self.process).unwrap_or_default().idle }
    }

    fn push_change(&mut self, change: ProgramChange) {
        self.push(Event::Program(ProgramEvent { at: self.now, change }));
    }

    fn take_worker(&mut self) -> CallId {
        let idle = self.freed.pop().or_else(|| self.traffic.processes.lock().get_mut(&self.process)?.idle.pop());
        idle.unwrap_or_else(|| {
            let worker = self.traffic.sink.next_worker();
            self.push_change(ProgramChange::Worker { worker, process: self.process });
            CallId { worker, sequence: 0 }
        })
    }

    fn close_operation(&mut self, last: CallId, purpose: Purpose, sent: Nanos, responded: bool) {
        if self.traffic.is_load {
            self.push(Event::QueryClosed(QueryClosed { worker: last.worker, purpose, due: sent, sent, done: self.now, responded }));
        }
        self.freed.push(last);
    }
}

/// Under which name its latency is reported.
fn purpose(request: &Request) -> Purpose {
    match request {
        Request::Range(_) => Purpose::Range,
        Request::Put(_) => Purpose::Put,
        Request::Delete(_) => Purpose::Delete,
        Request::Txn(_) => Purpose::Txn,
        Request::LeaseGrant { .. } | Request::LeaseKeepAlive { .. } | Request::LeaseRevoke { .. } => Purpose::Lease,
        Request::LeaseTimeToLive { .. } | Request::Leases => Purpose::Lease,
        Request::Lock { .. } | Request::Unlock { .. } => Purpose::Lock,
        Request::Election(_) => Purpose::Election,
        _ => Purpose::Unstated,
    }
}

fn has_put(request: &Request, is_wanted: impl Fn(&Put) -> bool) -> bool {
    match request {
        Request::Put(put) => is_wanted(put),
        Request::Txn(txn) => txn.operations().any(|operation| matches!(operation, TxnOp::Put(put) if is_wanted(put))),
        _ => false,
    }
}
