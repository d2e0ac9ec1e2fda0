//! Recoveries that lose more than they may, and legal ones that look similar.

use std::convert::Infallible;

use ticketcd_history::annotation::Purpose;
use ticketcd_history::call::{CallId, CallOutcome, Invoke, Return};
use ticketcd_history::event::{FaultEvent, MemberChange, MemberEvent, MemberSample, MemberStatus};
use ticketcd_history::fault::{ActionFailure, FaultEffect, FaultTarget, ProcessAction, TargetRole};
use ticketcd_history::member::ProcessExit;
use ticketcd_history::request::{Put, Range, Request, Response, ResponseBody};
use ticketcd_history::restore::Restore;
use ticketcd_history::watch::{WatchBatch, WatchBody, WatchOpened};
use ticketcd_history::{Nanos, Revision};

use super::*;
use crate::etcd::recovery::Recovery;
use crate::testing::Etcd;

const M1: MemberIndex = MemberIndex(0);
const M2: MemberIndex = MemberIndex(1);
const SIGTERM: ProcessExit = ProcessExit::Signal(15);
const SIGKILL: ProcessExit = ProcessExit::Signal(9);
const DONE: ActionResult = ActionResult::Succeeded(ActionOutcome::Done);
const NONE: [&str; 0] = [];

/// A history of recoveries that all start from m1. Each event takes a second.
#[derive(Default)]
struct History {
    events: Vec<Event>,
    faults: u32,
}

impl History {
    fn new() -> Self {
        let mut history = Self::default();
        history.start(M1).start(M2);
        // One planned step is enough to switch the rule on.
        let target = FaultTarget::Survivor(TargetRole::Any);
        history.fault(FaultStage::Planned {
            kind: "force_new_cluster".into(),
            target,
            due: 0,
            survivable: true,
            miss: None,
            by_hand: None,
        });
        history
    }

    fn now(&self) -> Nanos {
        self.events.len() as u64 * 1_000_000_000
    }

    fn add(&mut self, event: impl FnOnce(Nanos) -> Event) -> &mut Self {
        self.events.push(event(self.now()));
        self
    }

    fn fault(&mut self, stage: FaultStage) -> &mut Self {
        let fault = self.faults;
        self.add(|at| Event::Fault(FaultEvent { fault, at, stage }))
    }

    fn start(&mut self, member: MemberIndex) -> &mut Self {
        self.add(|at| Event::Member(MemberEvent { member, at, change: MemberChange::Started { incarnation: 1, pid: 7 } }))
    }

    fn exit(&mut self, exit: ProcessExit) -> &mut Self {
        self.add(|at| Event::Member(MemberEvent { member: M1, at, change: MemberChange::Exited { exit, expected: true } }))
    }

    fn status(&mut self, member: MemberIndex, revision: Revision) -> &mut Self {
        let status = Some(MemberStatus { revision, ..MemberStatus::default() });
        self.add(|at| Event::Sample(MemberSample { member, at, status, took: 1 }))
    }

    /// Sends a read to m1, and returns its id.
    fn send(&mut self) -> CallId {
        let (id, request) = (CallId { worker: self.events.len().try_into().unwrap(), sequence: 1 }, Request::Range(Range::default()));
        self.add(|sent| Event::Invoke(Invoke { id, member: M1, sent, purpose: Purpose::Unstated, orders: Vec::new(), request }));
        id
    }

    fn respond(&mut self, id: CallId, revision: Revision) -> &mut Self {
        let body: ResponseBody = Etcd::default().call(1, Request::Range(Range::default())).body;
        let outcome = CallOutcome::Ok(Response { member_id: 1, revision, raft_term: 2, body });
        self.add(|done| Event::Return(Return { id, done, outcome, retried: false }))
    }

    fn read(&mut self, revision: Revision) -> &mut Self {
        let id = self.send();
        self.respond(id, revision)
    }

    /// A watch on m1 receives revision 2.
    fn watch(&mut self) -> &mut Self {
        let mut etcd = Etcd::default();
        etcd.call(1, Request::Put(Put { key: "a".into(), ..Put::default() }));
        let has_events = |event: &Event| matches!(event, Event::WatchBatch(batch) if matches!(batch.body, WatchBody::Events(_)));
        let Some(Event::WatchBatch(batch)) = etcd.finish().events.into_iter().find(has_events) else { unreachable!() };
        self.add(|at| Event::WatchOpened(WatchOpened::collector(batch.subscription, M1, 1, at)));
        self.add(|at| Event::WatchBatch(WatchBatch { at, ..batch }))
    }

    fn snapshot(&mut self, revision: Revision, meanwhile: impl FnOnce(&mut Self) -> &mut Self) -> &mut Self {
        let (fault, at) = (self.faults, self.now());
        let actions = vec![FaultAction::Recovery { member: M1, step: RecoveryStep::SaveSnapshot, result: DONE }];
        meanwhile(self)
            .add(|_| Event::Fault(FaultEvent { fault, at, stage: FaultStage::Injected { members: vec![M1], actions, leader: None } }));
        self.fault(FaultStage::Effect(FaultEffect::SnapshotSaved { revision, bytes: 1, took: 1 }));
        self.faults += 1;
        self
    }

    fn force_after(&mut self, exit: ProcessExit, result: ActionResult, kept: Revision) -> &mut Self {
        self.fault(FaultStage::Injected { members: vec![M1, M2], actions: Vec::new(), leader: None });
        self.exit(exit).start(M1).exit(SIGTERM).fault(FaultStage::Effect(FaultEffect::Restored(Restore::to(kept)))).start(M1);
        let actions = vec![
            FaultAction::Process(ProcessAction { member: M1, pid: None, operation: ProcessOperation::Terminate, result, etcd: None }),
            FaultAction::Recovery { member: M1, step: RecoveryStep::ForceNewCluster, result: DONE },
        ];
        self.fault(FaultStage::Healed { actions, recovered_after: 1 });
        self.faults += 1;
        self
    }

    fn force(&mut self, kept: Revision) -> &mut Self {
        self.force_after(SIGTERM, DONE, kept)
    }

    fn finding(&self) -> Finding {
        let info = Etcd::default().finish().info;
        let mut judge = RunJudge::new(&info, |_| vec![Box::new(Recovery::default())]);
        self.events.chunks(3).for_each(|events| judge.observe_batch(&Arc::new(events.to_vec())));
        let read = |observe: &mut dyn FnMut(&[Event])| {
            observe(&self.events);
            Ok::<(), Infallible>(())
        };
        let Ok(mut judgement) = judge.finish_with(None, Vec::new(), read);
        judgement.findings.remove(0)
    }

    fn anomalies(&self) -> Vec<String> {
        self.finding().anomalies.into_iter().map(|group| group.kind).collect()
    }
}

#[test]
fn a_survivor_must_keep_what_it_served_in_a_response_a_status_or_a_watch() {
    let ways: [fn(&mut History) -> &mut History; 3] = [|history| history.read(2), |history| history.status(M1, 2), History::watch];
    for serve in ways {
        assert_eq!(serve(&mut History::new()).force(1).anomalies(), ["survivor_lost_writes"]);
        assert_eq!(serve(&mut History::new()).force(2).anomalies(), NONE);
    }
}

#[test]
fn the_loss_is_explained_by_its_member_and_its_revisions() {
    let finding = History::new().status(M1, 9).force(5).finding();
    assert_eq!(finding.reason, None);
    let explanation = [
        "m1 had served revision 9 at 3.000 s.",
        "It was shut down cleanly at 5.000 s, and came back at revision 5 with --force-new-cluster.",
    ];
    assert_eq!(finding.anomalies[0].first.explanation, explanation);
}

#[test]
fn a_member_that_lags_may_lose_what_others_served() {
    assert_eq!(History::new().status(M2, 9).read(5).snapshot(5, |same| same).force(5).anomalies(), NONE);
}

#[test]
fn a_survivor_that_was_not_shut_down_cleanly_may_lose_what_it_served() {
    for (exit, result) in [
        (SIGKILL, ActionResult::Succeeded(ActionOutcome::KilledAfter { grace: 1 })),
        (ProcessExit::Code(2), DONE),
        (SIGTERM, ActionResult::Failed(ActionFailure::NotRunning)),
    ] {
        assert_eq!(History::new().read(9).force_after(exit, result, 5).anomalies(), NONE, "{exit:?}");
    }
}

#[test]
fn what_an_earlier_process_served_does_not_count() {
    for exit in [SIGKILL, SIGTERM] {
        let mut history = History::new();
        let slow = history.read(9).send();
        history.exit(exit).start(M1).respond(slow, 9).read(5);
        assert_eq!(history.snapshot(5, |same| same).force(5).anomalies(), NONE);
    }
}

#[test]
fn a_history_that_does_not_record_the_shutdown_accuses_nobody() {
    let mut history = History::new();
    history.read(9).force(5).events.pop();
    assert_eq!(history.anomalies(), NONE);
}

#[test]
fn a_snapshot_must_contain_what_was_served_before_its_request_and_nothing_later() {
    assert_eq!(History::new().read(9).snapshot(8, |history| history.read(12)).anomalies(), ["stale_snapshot"]);
    assert_eq!(History::new().read(9).snapshot(9, |history| history.read(12)).anomalies(), NONE);
    assert_eq!(History::new().read(9).snapshot(5, |history| history.exit(SIGKILL).start(M1).read(9)).anomalies(), NONE);
}

#[test]
fn each_recovery_is_judged_by_what_was_served_since_the_previous_one() {
    let after_a_legal_loss = |kept| {
        let mut history = History::new();
        history.read(9).force_after(SIGKILL, DONE, 5).read(7).snapshot(kept, |same| same).force(kept).anomalies()
    };
    assert_eq!(after_a_legal_loss(7), NONE);
    let mut found = after_a_legal_loss(6);
    found.sort();
    assert_eq!(found, ["stale_snapshot", "survivor_lost_writes"]);
}
