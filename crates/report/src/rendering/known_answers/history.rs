//! Synthetic histories of a load, and the run directories that are made of them.

use itertools::Itertools as _;
use ticketcd_base::settings::types::Pinning;
use ticketcd_base::terminal::Screen;
use ticketcd_history::annotation::{OrderClosed, OrderOutcome, OrderPlaced, Purpose, QueryClosed};
use ticketcd_history::call::{CallId, CallOutcome, Invoke, Return};
use ticketcd_history::event::{Ended, Event, FaultEvent, FaultStage, LoadSample, Phase, PhaseBegan, ShedOperation};
use ticketcd_history::program::ProgramInfo;
use ticketcd_history::request::{Put, Request};
use ticketcd_history::run_dir::RunDir;
use ticketcd_history::run_info::{FORMAT_VERSION, MemberInfo, RunInfo};
use ticketcd_history::writer::HistoryWriter;
use ticketcd_history::{MemberIndex, Nanos, OrderKey};

use crate::deciding::build::{Report, build};
use crate::deciding::objectives::{ObjectiveResult, judge};
use crate::deciding::terms::{ProgramTerms, Terms};
use crate::measuring::latency::{Clock, LatencyLine, Timed, line_of};
use crate::rendering::summary;
use crate::writing::write;

pub(super) const MS: Nanos = 1_000_000;

pub(super) const OPEN_LOOP: &str = "constant = { rate = 100 }";

/// A load that begins at 0. Every operation has a worker of its own.
pub(super) struct History {
    pub(super) events: Vec<Event>,
    length: Nanos,
    pub(super) workers: u32,
    /// The members that `run.json` lists.
    pub(super) members: Vec<MemberInfo>,
    /// The arrivals of its scenario, in TOML. Without them, the run has no readable scenario.
    pub(super) arrivals: Option<&'static str>,
    /// Whether the load is a user's program.
    pub(super) is_program: bool,
    pub(super) script_copies: Option<u32>,
    pub(super) is_staged: bool,
}

pub(super) fn failure(code: &str, message: &str) -> CallOutcome {
    CallOutcome::Unknown { code: code.to_owned(), message: message.to_owned() }
}

pub(super) fn timeout() -> CallOutcome {
    failure(CallOutcome::TIMEOUT, "no response within 500 ms")
}

pub(super) fn refusal() -> CallOutcome {
    CallOutcome::Refused { code: "Unavailable".to_owned(), message: "connection refused".to_owned() }
}

impl History {
    pub(super) fn lasting(length: Nanos) -> Self {
        let phases = [(Phase::Measurement, 0), (Phase::LoadOver, length)];
        Self {
            events: phases.map(|(phase, at)| Event::Phase(PhaseBegan { phase, at })).into(),
            length,
            workers: 0,
            members: Vec::new(),
            arrivals: None,
            is_program: false,
            script_copies: None,
            is_staged: false,
        }
    }

    /// An operation that is no order. It succeeds unless it has requests that fail.
    pub(super) fn query(&mut self, purpose: Purpose, due: Nanos, done: Nanos, failures: &[CallOutcome]) {
        self.requests(purpose, &[], due, done, failures);
        let responded = failures.is_empty();
        self.events.push(Event::QueryClosed(QueryClosed { worker: self.workers, purpose, due, sent: due, done, responded }));
    }

    /// An order, with those of its requests that fail. Reads do not name their order.
    pub(super) fn order(&mut self, due: Nanos, done: Nanos, outcome: OrderOutcome, failures: &[CallOutcome], has_written: bool) {
        let order = self.place_order(due);
        self.requests(Purpose::Purchase, &Vec::from_iter(has_written.then_some(order)), due, done, failures);
        self.events.push(Event::OrderClosed(OrderClosed {
            order,
            done,
            outcome,
            paid_cents: 0,
            attempts: has_written.into(),
            seats: Vec::new(),
        }));
    }

    pub(super) fn place_order(&mut self, due: Nanos) -> OrderKey {
        self.workers += 1;
        let order = OrderKey { buyer: self.workers, sequence: 1 };
        self.events.push(Event::OrderPlaced(OrderPlaced { order, user: "u".into(), event: "e".into(), items: Vec::new(), due, sent: due }));
        order
    }

    /// A write that is still in flight when the record ends.
    pub(super) fn unfinished_put(&mut self, sent: Nanos) {
        self.workers += 1;
        self.invoke(1, Purpose::Put, &[], sent);
    }

    /// A load sample that counts shed operations. Older records don't say how long they waited.
    pub(super) fn shed(&mut self, at: Nanos, shed: u64, shed_operations: Vec<ShedOperation>) {
        self.events.push(Event::Load(LoadSample { at, shed, shed_operations, ..LoadSample::default() }));
    }

    pub(super) fn fault(&mut self, from: Nanos, until: Nanos) {
        let injected = FaultStage::Injected { members: Vec::new(), actions: Vec::new(), leader: None };
        let healed = FaultStage::Healed { actions: Vec::new(), recovered_after: 0 };
        self.events.extend([(from, injected), (until, healed)].map(|(at, stage)| Event::Fault(FaultEvent { fault: 0, at, stage })));
    }

    pub(super) fn requests(&mut self, purpose: Purpose, orders: &[OrderKey], sent: Nanos, done: Nanos, outcomes: &[CallOutcome]) {
        self.workers += 1;
        for (outcome, sequence) in outcomes.iter().zip(1..) {
            let id = self.invoke(sequence, purpose, orders, sent);
            self.events.push(Event::Return(Return { id, done, outcome: outcome.clone(), retried: false }));
        }
    }

    fn invoke(&mut self, sequence: u32, purpose: Purpose, orders: &[OrderKey], sent: Nanos) -> CallId {
        let (id, request) = (CallId { worker: self.workers, sequence }, Request::Put(Put::default()));
        self.events.push(Event::Invoke(Invoke { id, member: MemberIndex(0), sent, purpose, orders: orders.to_vec(), request }));
        id
    }

    /// Writes the history, which ends a second after its load, and then all result files.
    pub(super) fn into_run(mut self) -> Run {
        let program = self.is_program.then(|| ProgramInfo { name: "program".to_owned(), ..ProgramInfo::default() });
        let info = RunInfo {
            format_version: FORMAT_VERSION,
            members: self.members,
            program,
            script_copies: self.script_copies,
            is_staged: self.is_staged,
            ..RunInfo::default()
        };
        self.events.push(Event::Ended(Ended { at: self.length + 1_000 * MS, interrupted: false, stopped: None }));
        Run::of(&info, &self.events, self.arrivals.unwrap_or_default())
    }
}

pub(super) fn terms(_: &str, arrivals: &str) -> Result<Terms, toml::de::Error> {
    Ok(Terms {
        names_buyers: false,
        amounts: Default::default(),
        scenario_sha256: String::new(),
        objectives: Vec::new(),
        known: Vec::new(),
        arrivals: toml::from_str(arrivals)?,
        buyers: 10,
        wait_bound: None,
        in_flight_min: None,
        reaches: Vec::new(),
        members: Pinning::Pinned,
        keys_per_txn: None,
        is_to_sell: false,
        may_oversell: false,
        advice: Vec::new(),
        program: ProgramTerms::default(),
    })
}

pub(super) struct Run {
    pub(super) report: Report,
    pub(super) directory: tempfile::TempDir,
}

impl Run {
    /// Writes a run directory, and then all result files. `arrivals` is as in [`History`].
    pub(super) fn of(info: &RunInfo, events: &[Event], arrivals: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let run = RunDir::new(directory.path());
        run.write_info(info).unwrap();
        std::fs::write(run.scenario(), arrivals).unwrap();
        let mut history = HistoryWriter::create(&run.history()).unwrap();
        events.iter().for_each(|event| history.append(event).unwrap());
        history.finish(run.bound_files().unwrap()).unwrap();
        let report = build(directory.path(), terms).unwrap();
        write(&report, directory.path()).unwrap();
        Self { report, directory }
    }

    /// One of its result files.
    pub(super) fn file(&self, name: &str) -> String {
        std::fs::read_to_string(self.directory.path().join(name)).unwrap()
    }

    /// Its summary on a terminal, with single spaces between the words.
    pub(super) fn summary(&self) -> String {
        summary::render(&self.report.result, Screen::plain(400)).split_whitespace().join(" ")
    }

    pub(super) fn line(&self, purpose: Purpose, clock: Clock) -> &LatencyLine {
        line_of(&self.report.result.latency, Timed::All(purpose), &"steady".into(), clock).unwrap()
    }

    /// Decides an objective such as `put.response.p90 below 1s`, which may be followed by a phase.
    pub(super) fn decide(&self, objective: &str) -> ObjectiveResult {
        let words: Vec<&str> = objective.splitn(4, ' ').collect();
        let phase = words.get(3).unwrap_or(&"steady");
        let objective = toml::from_str(&format!("metric = {:?}\n{} = {:?}\nphase = {phase:?}", words[0], words[1], words[2])).unwrap();
        judge(&[objective], &self.report.statistics, &self.report.result.latency).remove(0)
    }
}
