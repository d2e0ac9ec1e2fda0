//! The limits of each warning: histories that differ in one request from one that is reported.

use super::{Acceptance, Conduct, NotChecked, NotCheckedCause, SECOND, Unchecked, WARNINGS};
use crate::core::check::FaultWindow;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::call::{CallId, CallOutcome, Invoke, Return};
use ticketcd_history::event::{Event, FaultEvent, FaultStage, Phase, PhaseBegan};
use ticketcd_history::fault::FaultEffect;
use ticketcd_history::member::ProcessExit;
use ticketcd_history::program::{Instance, OTHER_METHODS, ProgramChange, ProgramEvent, UNREADABLE_CONNECTION};
use ticketcd_history::request::{
    Compare, CompareTarget, KeyValue, Put, Range, RangeResponse, Relation, Request, Response, ResponseBody, ResponseOp, Txn, TxnOp,
    TxnResponse,
};
use ticketcd_history::restore::Restore;
use ticketcd_history::watch::{WatchBatch, WatchBody, WatchClosed, WatchEnd, WatchEvent, WatchOpened, WatchRole};
use ticketcd_history::{Blob, MemberIndex, Nanos, Revision};

const NONE: [&str; 0] = [];

/// A history, mostly of one key, in which each process has the worker and the stream of its own number.
struct History {
    conduct: Conduct,
    now: Nanos,
    stored: KeyValue,
    watches: u32,
    faults: Vec<FaultWindow>,
}

fn put(value: &str) -> Put {
    Put { key: "k".into(), value: value.into(), ..Put::default() }
}

impl History {
    fn new() -> Self {
        Self::with_conduct(Conduct::default())
    }

    fn with_conduct(conduct: Conduct) -> Self {
        let stored = KeyValue { key: "k".into(), mod_revision: 1, ..KeyValue::default() };
        let mut history = Self { conduct, now: 0, stored, watches: 0, faults: Vec::new() };
        for process in [1, 2] {
            for change in [ProgramChange::Worker { worker: process, process }, ProgramChange::WatchStream { stream: process, process }] {
                history.conduct.observe(&Event::Program(ProgramEvent { at: 0, change }));
            }
        }
        history.put(2, "first");
        history
    }

    fn tick(&mut self) -> Nanos {
        self.now += SECOND / 4;
        self.now
    }

    fn call(&mut self, process: u32, request: Request, body: Option<ResponseBody>) -> &mut Self {
        let id = CallId { worker: process, sequence: 1 };
        let invoke = Invoke { id, member: MemberIndex(0), sent: self.tick(), purpose: Purpose::Unstated, orders: Vec::new(), request };
        self.conduct.observe(&Event::Invoke(invoke));
        let outcome = match body {
            Some(body) => CallOutcome::Ok(Response { member_id: 1, revision: self.stored.mod_revision, raft_term: 1, body }),
            None => CallOutcome::Unknown { code: "Unavailable".to_owned(), message: "lost".to_owned() },
        };
        let returned = Return { id, done: self.tick(), outcome, retried: false };
        self.conduct.observe(&Event::Return(returned));
        self
    }

    fn commit(&mut self, value: &str) -> &mut Self {
        self.stored = KeyValue { value: value.into(), mod_revision: self.stored.mod_revision + 1, version: 1, ..self.stored.clone() };
        self.deliver(0)
    }

    fn message(&mut self, subscription: u32, body: WatchBody) -> &mut Self {
        let batch = WatchBatch { subscription, at: self.tick(), revision: self.stored.mod_revision, body };
        self.conduct.observe(&Event::WatchBatch(batch));
        self
    }

    /// The last write, to the collector, which is watch 0, or to a watch of the program.
    fn deliver(&mut self, subscription: u32) -> &mut Self {
        self.message(subscription, WatchBody::Events(vec![WatchEvent::new(false, self.stored.clone())]))
    }

    fn get(&mut self, process: u32) -> &mut Self {
        let found = RangeResponse { kvs: vec![self.stored.clone()], more: false, count: 1 };
        self.call(process, Request::Range(Range { key: "k".into(), ..Range::default() }), Some(ResponseBody::Range(found)))
    }

    fn put(&mut self, process: u32, value: &str) -> &mut Self {
        self.commit(value).call(process, Request::Put(put(value)), Some(ResponseBody::Put { prev_kv: None }))
    }

    fn put_if(&mut self, process: u32, key: &str, relation: Relation) -> &mut Self {
        let compare = Compare { key: key.into(), range_end: Blob::default(), target: CompareTarget::Version(0), relation };
        let txn = Txn { compares: vec![compare], success: vec![TxnOp::Put(put("guarded"))], failure: Vec::new() };
        let responses = vec![TxnResponse { revision: 0, body: ResponseOp::Put { prev_kv: None } }];
        self.commit("guarded").call(process, Request::Txn(txn), Some(ResponseBody::Txn { succeeded: true, responses }))
    }

    fn without_response(&mut self, process: u32, value: &str) -> &mut Self {
        self.call(process, Request::Put(put(value)), None)
    }

    fn watch(&mut self, start_revision: Revision) -> &mut Self {
        self.watches += 1;
        let everything = WatchOpened::collector(self.watches, MemberIndex(0), start_revision, self.tick());
        let opened = WatchOpened { role: WatchRole::Client, stream: 1, key: "k".into(), range_end: Blob::default(), ..everything };
        self.conduct.observe(&Event::WatchOpened(opened));
        self.message(self.watches, WatchBody::Created)
    }

    fn end(&mut self, end: WatchEnd) -> &mut Self {
        let closed = WatchClosed { subscription: self.watches, at: self.tick(), read_until: 0, end };
        self.conduct.observe(&Event::WatchClosed(closed));
        self
    }

    fn record_change(&mut self, change: ProgramChange) -> &mut Self {
        self.conduct.observe(&Event::Program(ProgramEvent { at: self.now, change }));
        self
    }

    /// A revision that changes another key than `k`; without a lease it is a deletion.
    fn change(&mut self, key: &str, lease: Option<i64>) -> &mut Self {
        self.stored.mod_revision += 1;
        let version = lease.is_some().into();
        let kv =
            KeyValue { key: key.into(), mod_revision: self.stored.mod_revision, version, lease: lease.unwrap_or(0), ..KeyValue::default() };
        self.message(0, WatchBody::Events(vec![WatchEvent::new(lease.is_none(), kv)]))
    }

    fn write(&mut self, process: u32, key: &str) -> &mut Self {
        self.change(key, Some(0)).call(process, Request::Put(Put { key: key.into(), ..put("") }), Some(ResponseBody::Put { prev_kv: None }))
    }

    /// Puts a key with a new lease of 2 s, and renews that once.
    fn register(&mut self, process: u32, key: &str, id: i64) -> &mut Self {
        self.call(process, Request::LeaseGrant { id, ttl: 2 }, Some(ResponseBody::Lease { id, ttl: 2 })).change(key, Some(id));
        self.call(process, Request::LeaseKeepAlive { id }, Some(ResponseBody::Lease { id, ttl: 2 }))
    }

    fn queue(&mut self, process: u32, lease: i64) -> &mut Self {
        self.call(process, Request::Lock { name: "lock".into(), lease }, None).register(process, &format!("lock/{lease}"), lease)
    }

    /// The cluster is restored to its current revision. The timeline has already removed what was lost.
    fn restore(&mut self, bump: Revision) -> &mut Self {
        let restore = Restore { kept: self.stored.mod_revision, resumed: self.stored.mod_revision + bump };
        self.stored.mod_revision = restore.resumed;
        let event = FaultEvent { fault: 0, at: self.tick(), stage: FaultStage::Effect(FaultEffect::Restored(restore)) };
        self.conduct.observe(&Event::Fault(event));
        self
    }

    /// A fault of 3 s.
    fn fault(&mut self) -> &mut Self {
        let from = self.now;
        self.now += 3 * SECOND;
        self.faults.push(FaultWindow {
            fault: 0,
            name: "kill".to_owned(),
            members: Vec::new(),
            refusing_disks: Vec::new(),
            is_pause: false,
            corrupts: false,
            leader_sync_delay: None,
            ends_term: false,
            from,
            until: Some(self.now),
            survivable: true,
        });
        self
    }

    /// The load ends `seconds` later, with these processes alive.
    fn over(&mut self, seconds: u64, processes: &[u32]) -> &mut Self {
        self.now += seconds * SECOND;
        self.conduct.observe(&Event::Phase(PhaseBegan { phase: Phase::LoadOver, at: self.now }));
        self.record_change(ProgramChange::Running { processes: processes.to_vec() })
    }

    /// Processes of one instance that have sent nothing yet.
    fn spawn(&mut self, position: u8, processes: &[u32]) -> &mut Self {
        for &process in processes {
            self.record_change(ProgramChange::Belongs { process, instance: Instance { position } });
            self.record_change(ProgramChange::Worker { worker: process, process });
        }
        self
    }

    fn wait(&mut self, seconds: u64) -> &mut Self {
        self.now += seconds * SECOND;
        self
    }

    fn not_checked(&mut self) -> Vec<NotChecked> {
        std::mem::take(&mut self.conduct).finish(&self.faults).not_checked
    }

    /// Asserts why a kind of warning was not checked, or that it was.
    #[track_caller]
    fn assert_unchecked(&mut self, kind: &str, expected: Option<Unchecked>) {
        let reason = self.not_checked().into_iter().find(|other| other.warning == kind).map(|other| other.reason);
        assert_eq!(reason, expected.map(|reason| reason.to_string()), "{kind}");
    }

    /// When the first warning is dated, and the rows of its table without their times, which must be in order.
    fn table(&mut self) -> (f64, Vec<String>) {
        let first = std::mem::take(&mut self.conduct).finish(&self.faults).warnings.remove(0).first;
        let rows = first.table.unwrap().rows;
        assert!(rows.is_sorted_by(|one, next| one.at_seconds <= next.at_seconds));
        (first.at_seconds.unwrap(), rows.iter().map(|row| format!("{}: {} [{}]", row.actor, row.action, row.remark)).collect())
    }

    fn warnings(&mut self) -> Vec<String> {
        std::mem::take(&mut self.conduct).finish(&self.faults).warnings.into_iter().map(|group| group.kind).collect()
    }
}

#[test]
fn a_script_loses_an_update_only_if_its_read_and_its_put_are_all_that_their_processes_send() {
    let overtaken = || {
        let mut history = History::new();
        history.spawn(0, &[3, 4, 5]).spawn(1, &[6]).get(3).put(2, "b");
        history
    };
    let (_, rows) = overtaken().put(4, "a").table();
    assert_eq!([&rows[0], &rows[2]], ["i1: reads k = first []", "i1: writes k = a [overwrites revision 3]"]);
    assert_eq!(overtaken().put_if(4, "k", Relation::Equal).warnings(), NONE);
    assert_eq!(overtaken().get(4).put(5, "a").warnings(), NONE, "it was read again");
    assert_eq!(overtaken().put_if(4, "k", Relation::Equal).put(5, "a").warnings(), NONE, "the read was used");
    assert_eq!(overtaken().get(4).get(4).put(5, "a").warnings(), NONE, "a longer process read it again");
    let watched = ProgramChange::WatchStream { stream: 1, process: 5 };
    assert_eq!(overtaken().record_change(watched).watch(3).deliver(1).put(4, "a").warnings(), NONE, "the script's watch showed it");
    let retried = overtaken().call(4, Request::Range(Range::default()), None).get(4).put(2, "c").put(5, "a").warnings();
    assert_eq!(retried, ["lost_update"]);
    assert_eq!(overtaken().put(6, "a").warnings(), NONE, "another instance");
    assert_eq!(overtaken().put(4, "a").get(3).warnings(), NONE, "the reader goes on");
    assert_eq!(overtaken().put(4, "a").get(4).warnings(), NONE, "the writer goes on");
    assert_eq!(overtaken().record_change(ProgramChange::WatchStream { stream: 3, process: 3 }).put(4, "a").warnings(), NONE);
    let exited = ProgramChange::InstanceExited { instance: Instance::default(), exit: ProcessExit::Code(1), stopped: None };
    assert_eq!(overtaken().record_change(exited).put(4, "a").warnings(), NONE, "the script began again");
}

#[test]
fn a_script_is_checked_for_lost_updates_only_if_another_instance_competed() {
    let twice = |second_instance| {
        let mut history = History::new();
        // Without the first put, which belongs to no instance.
        history.conduct = Conduct::default();
        history.stored.mod_revision = 1;
        history.spawn(0, &[3, 4]).spawn(second_instance, &[5]).get(3).put(4, "a").put(5, "b");
        history
    };
    twice(0).assert_unchecked("lost_update", Some(Unchecked::NoCompetingWrite));
    twice(1).assert_unchecked("lost_update", None);
}

#[test]
fn an_update_is_lost_only_if_a_put_after_a_read_has_no_compare() {
    let overtaken = || {
        let mut history = History::new();
        history.get(1).put(2, "b");
        history
    };
    assert_eq!(overtaken().put(1, "a").warnings(), ["lost_update"]);
    assert_eq!(overtaken().put_if(1, "other", Relation::Equal).warnings(), ["lost_update"], "the compare is on another key");
    assert_eq!(overtaken().put_if(1, "k", Relation::Greater).warnings(), ["lost_update"], "any version passes the compare");
    assert_eq!(overtaken().put_if(1, "k", Relation::Equal).warnings(), NONE);
    assert_eq!(overtaken().get(1).put(1, "a").warnings(), NONE, "it was read");
    assert_eq!(overtaken().watch(3).deliver(1).put(1, "a").warnings(), NONE, "a watch showed it");
    assert_eq!(History::new().put(2, "b").put(1, "a").warnings(), NONE, "a blind write");
    assert_eq!(History::new().get(1).get(1).put(1, "a").put(2, "b").put(1, "c").warnings(), NONE, "a blind write after an update");
}

#[test]
fn a_write_is_applied_twice_only_if_both_attempts_were_committed() {
    let lost = || {
        let mut history = History::new();
        history.commit("a").without_response(1, "a");
        history
    };
    assert_eq!(lost().put(1, "a").warnings(), ["applied_twice"]);
    assert_eq!(lost().commit("a").without_response(1, "a").warnings(), ["applied_twice"]);
    assert_eq!(lost().without_response(1, "a").warnings(), NONE, "the retry was not committed");
    assert_eq!(History::new().without_response(1, "a").put(1, "a").warnings(), NONE, "the first attempt was not committed");
    assert_eq!(lost().put(2, "a").warnings(), NONE, "another process");
    assert_eq!(lost().without_response(2, "a").put(1, "a").warnings(), NONE, "the other process may have written the revision");
    assert_eq!(lost().put(1, "a").put(1, "a").warnings(), NONE, "a heartbeat");
}

#[test]
fn the_same_write_after_a_new_step_is_no_retry() {
    let sell = |history: &mut History, left: &str| {
        let request = Request::Put(Put { key: "stock".into(), ..put(left) });
        history.change("stock", Some(0)).call(1, request, Some(ResponseBody::Put { prev_kv: None }));
    };
    let again_after = |left: Option<&str>| {
        let mut history = History::new();
        sell(&mut history, "9");
        history.commit("a").without_response(1, "a");
        left.into_iter().for_each(|left| sell(&mut history, left));
        history.put(1, "a").warnings()
    };
    assert_eq!(again_after(Some("8")), NONE);
    assert_eq!(again_after(Some("9")), ["applied_twice"], "both steps were repeated");
    assert_eq!(again_after(None), ["applied_twice"]);

    // The calls of a process take any idle worker, so the second sale and its note need not share one.
    let mut history = History::new();
    sell(&mut history, "9");
    history.commit("a").without_response(1, "a");
    sell(&mut history, "8");
    history.record_change(ProgramChange::Worker { worker: 3, process: 1 });
    assert_eq!(history.put(3, "a").warnings(), NONE);
}

#[test]
fn a_watch_has_a_gap_only_if_its_process_never_learns_of_a_change() {
    let ended = |end: WatchEnd| {
        let mut history = History::new();
        history.watch(0).put(2, "a").deliver(1).end(end);
        history
    };
    let broken = || ended(WatchEnd::EndedByMember);
    assert_eq!(broken().put(2, "b").watch(0).warnings(), ["watch_gap"]);
    assert_eq!(broken().put(2, "b").watch(5).warnings(), ["watch_gap"]);
    assert_eq!(broken().put(2, "b").get(2).watch(0).warnings(), ["watch_gap"], "another process read it");
    assert_eq!(broken().get(1).put(2, "b").watch(0).warnings(), ["watch_gap"], "it was read too early");
    assert_eq!(broken().put(2, "b").watch(4).warnings(), NONE);
    assert_eq!(broken().watch(0).warnings(), NONE, "nothing changed");
    assert_eq!(broken().put(2, "b").get(1).watch(0).warnings(), NONE, "list, then watch");
    assert_eq!(broken().put(2, "b").watch(0).get(1).warnings(), NONE, "watch, then list");
    assert_eq!(broken().put(2, "b").watch(0).watch(4).warnings(), NONE, "a new watch came before the resumed one");
    assert_eq!(ended(WatchEnd::Closed).put(2, "b").watch(0).warnings(), NONE);
}

fn after(steps: impl FnOnce(&mut History) -> &mut History) -> History {
    let mut history = History::new();
    steps(&mut history);
    history
}

#[test]
fn a_second_watch_hides_no_gap_of_the_first() {
    let broken = || after(|history| history.watch(0).watch(0).end(WatchEnd::EndedByMember).put(2, "b").deliver(1));
    assert_eq!(broken().watch(0).warnings(), ["watch_gap"]);
    assert_eq!(broken().watch(4).warnings(), NONE, "it resumes from where the other has come to");
}

#[test]
fn a_watch_after_a_list_must_begin_at_its_revision() {
    let listed = || after(|history| history.get(1).put(2, "b"));
    assert_eq!(listed().watch(0).warnings(), ["list_watch_gap"]);
    assert_eq!(listed().watch(3).warnings(), NONE);
    assert_eq!(listed().watch(0).get(1).warnings(), NONE, "it was read again");
    assert_eq!(listed().fault().fault().watch(0).warnings(), NONE, "the read was long before");
    assert_eq!(History::new().get(1).put(1, "a").watch(0).warnings(), NONE, "its own write");
}

#[test]
fn a_watch_is_lost_if_its_process_lives_on_without_it() {
    let broken = || after(|history| history.watch(0).end(WatchEnd::EndedByMember).fault());
    assert_eq!(broken().put(2, "b").over(5, &[1]).warnings(), ["watch_lost"]);
    assert_eq!(broken().over(5, &[1]).warnings(), NONE, "nothing changed");
    assert_eq!(broken().put(2, "b").over(1, &[1]).warnings(), NONE, "it has had no time");
    assert_eq!(broken().put(2, "b").over(5, &[2]).warnings(), NONE, "it has exited");
    assert_eq!(broken().watch(3).put(2, "b").over(5, &[1]).warnings(), NONE);
    assert_eq!(broken().get(1).put(2, "b").over(5, &[1]).warnings(), NONE, "it polls");
    assert_eq!(broken().queue(1, 1).put(2, "b").over(5, &[1]).warnings(), NONE, "it has become the holder");

    let mut retrying = broken();
    retrying.put(2, "b");
    for watch in 2..12 {
        retrying.watch(3).message(watch, WatchBody::Cancelled { compact_revision: 4, reason: String::new() }).end(WatchEnd::Cancelled);
    }
    assert_eq!(retrying.over(0, &[1]).warnings(), ["watch_lost"], "it asks for a compacted revision for ever");
}

#[test]
fn a_registration_is_lost_if_its_process_lives_on_without_it() {
    let expired = || after(|history| history.register(1, "service/a", 7).fault().change("service/a", None));
    assert_eq!(expired().over(5, &[1]).warnings(), ["registration_lost"]);
    assert_eq!(expired().over(1, &[1]).warnings(), NONE, "it has had no time");
    assert_eq!(expired().over(5, &[]).warnings(), NONE, "it has exited");
    assert_eq!(expired().register(1, "service/a", 8).over(5, &[1]).warnings(), NONE);
    assert_eq!(expired().register(1, "service/b", 8).over(5, &[1]).warnings(), NONE, "under another name");
    assert_eq!(expired().register(2, "service/b", 8).over(5, &[1]).warnings(), ["registration_lost"], "that is another process");
    assert_eq!(History::new().register(1, "service/a", 7).change("service/a", None).over(5, &[1]).warnings(), NONE, "it was deleted");
}

#[test]
fn a_stale_holder_writes_what_only_holders_write() {
    let queued = || after(|history| history.queue(1, 1).queue(2, 2).put(1, "a").write(1, "jobs/1"));
    let expire = |history: &mut History| _ = history.fault().change("lock/1", None);
    let succeeded = || {
        let mut history = queued();
        expire(&mut history);
        history.put(2, "b").write(2, "jobs/2");
        history
    };
    assert_eq!(succeeded().put(1, "c").warnings(), ["stale_holder"]);
    assert_eq!(succeeded().commit("c").without_response(1, "c").warnings(), ["stale_holder"], "it had given up on the write");
    assert_eq!(succeeded().put_if(1, "lock/2", Relation::Greater).warnings(), ["stale_holder"], "the compare fenced nothing");
    assert_eq!(succeeded().put_if(1, "k", Relation::Equal).warnings(), NONE);
    assert_eq!(succeeded().write(1, "jobs/3").write(1, "jobs/4").warnings(), ["stale_holder"]);
    assert_eq!(succeeded().write(1, "jobs/3").warnings(), NONE, "one write of another key");
    assert_eq!(succeeded().change("lock/2", None).queue(1, 3).put(1, "c").warnings(), NONE, "it holds again");

    let mut shared = queued();
    expire(shared.put(2, "as a waiter"));
    assert_eq!(shared.put(2, "b").put(1, "c").warnings(), NONE, "the lock does not protect the key");
}

#[test]
fn a_child_writes_under_the_lock_of_its_instance() {
    let with_children = |is_standby_writing: bool| {
        let mut history = History::new();
        for (process, position) in [(1, 0), (2, 1), (3, 0), (4, 1)] {
            history.record_change(ProgramChange::Belongs { process, instance: Instance { position } });
            history.record_change(ProgramChange::Worker { worker: process, process });
        }
        history.queue(1, 1).queue(2, 2).put(3, "a");
        if is_standby_writing {
            history.put(4, "without the lock");
        }
        history.fault().change("lock/1", None).put(4, "b").put(3, "c").warnings()
    };
    assert_eq!(with_children(false), ["stale_holder"]);
    assert_eq!(with_children(true), NONE, "the lock does not protect the key");
}

#[test]
fn a_process_has_stalled_if_a_fault_ended_its_steady_work() {
    let working = || after(|history| history.get(1).get(1).get(1).get(1).get(1));
    assert_eq!(working().fault().without_response(1, "a").over(5, &[1]).warnings(), ["stalled"]);
    assert_eq!(working().fault().record_change(ProgramChange::Disconnected { process: 1 }).over(5, &[1]).warnings(), ["stalled"]);
    assert_eq!(working().fault().over(5, &[1]).warnings(), NONE, "the fault did not touch it");
    assert_eq!(working().fault().without_response(1, "a").get(1).over(5, &[1]).warnings(), NONE);
    assert_eq!(working().fault().without_response(1, "a").over(5, &[]).warnings(), NONE, "it has exited");
    assert_eq!(working().queue(2, 2).queue(1, 1).fault().without_response(1, "a").over(5, &[1]).warnings(), NONE, "it waits for a lock");
    assert_eq!(History::new().get(1).fault().without_response(1, "a").over(5, &[1]).warnings(), NONE, "it never worked steadily");
}

#[test]
fn an_instance_is_warned_only_of_a_retry_that_undid_a_write() {
    let lost = || {
        let mut history = History::new();
        history
            .record_change(ProgramChange::Belongs { process: 1, instance: Instance::default() })
            .record_change(ProgramChange::Worker { worker: 1, process: 1 });
        history.commit("a").without_response(1, "a");
        history
    };
    assert_eq!(lost().put(1, "a").warnings(), NONE);
    lost().put(1, "a").assert_unchecked("applied_twice", Some(Unchecked::NothingUndone));
    assert_eq!(lost().put(2, "b").put(1, "a").warnings(), ["applied_twice"]);
}

#[test]
fn a_warning_is_accepted_by_its_kind_and_its_prefix() {
    let accepting = |warning: &str, prefix: &str| {
        let acceptance = Acceptance { warning: warning.to_owned(), prefix: prefix.to_owned(), reason: "harmless".to_owned() };
        History::with_conduct(Conduct::accepting(&[acceptance])).get(1).put(2, "b").put(1, "a").warnings()
    };
    assert_eq!(accepting("lost_update", "k"), NONE);
    assert_eq!(accepting("lost_update", "other"), ["lost_update"]);
    assert_eq!(accepting("watch_gap", "k"), ["lost_update"]);
}

#[test]
fn a_key_that_is_left_to_expire_is_no_lost_registration() {
    let warnings = |history: &mut History| history.change("marker", None).over(5, &[1]).warnings();
    let marked = || after(|history| history.register(1, "marker", 7));
    assert_eq!(warnings(marked().wait(3)), NONE, "there was no fault");
    assert_eq!(warnings(marked().wait(2).fault()), NONE, "the renewals had ended before the fault");
    assert_eq!(warnings(marked().call(1, Request::LeaseKeepAlive { id: 7 }, None).wait(3)), ["registration_lost"], "a renewal failed");

    let lease = || Some(ResponseBody::Lease { id: 7, ttl: 10 });
    let mut refreshed_once = History::new();
    refreshed_once.call(1, Request::LeaseGrant { id: 7, ttl: 10 }, lease()).change("marker", Some(7));
    refreshed_once.call(1, Request::LeaseKeepAlive { id: 7 }, lease()).fault().wait(8);
    assert_eq!(warnings(&mut refreshed_once), NONE, "one renewal right after the grant is no habit");
}

#[test]
fn a_service_that_only_watches_after_its_start_has_not_stalled() {
    let started = || after(|history| history.get(1).get(1).get(1).wait(2).get(1).get(1).watch(0).fault());
    let disconnected = || ProgramChange::Disconnected { process: 1 };
    assert_eq!(started().record_change(disconnected()).over(20, &[1]).warnings(), NONE);
    assert_eq!(
        started().record_change(disconnected()).without_response(1, "a").over(20, &[1]).warnings(),
        ["stalled"],
        "it had more to do"
    );
}

#[test]
fn a_standby_that_watches_the_leaders_key_has_not_stalled() {
    let refused = || {
        let absent = Compare { key: "k".into(), range_end: Blob::default(), target: CompareTarget::Version(0), relation: Relation::Equal };
        let txn = Txn { compares: vec![absent], success: vec![TxnOp::Put(Put { lease: 7, ..put("me") })], failure: Vec::new() };
        let failed = ResponseBody::Txn { succeeded: false, responses: Vec::new() };
        after(|history| history.get(1).get(1).get(1).get(1).get(1).call(1, Request::Txn(txn), Some(failed)))
    };
    let hit = |history: &mut History| history.fault().record_change(ProgramChange::Disconnected { process: 1 }).over(5, &[1]).warnings();
    assert_eq!(hit(refused().watch(3)), NONE);
    assert_eq!(hit(&mut refused()), ["stalled"], "without a watch it would have to poll");
}

#[test]
fn a_kind_that_does_not_apply_to_the_program_is_listed_as_not_checked() {
    let not_checked = History::new().over(5, &[1, 2]).not_checked();
    assert!(not_checked.iter().map(|kind| kind.warning.as_str()).eq(WARNINGS.map(|kind| kind.name)));
    assert!(not_checked.iter().all(|kind| kind.cause != NotCheckedCause::MissingEvidence), "{not_checked:?}");
}

#[test]
fn a_safety_warning_is_checked_only_if_the_run_provoked_it() {
    History::new().get(2).put(2, "a").assert_unchecked("lost_update", Some(Unchecked::NoCompetingWrite));
    History::new().get(1).put_if(1, "k", Relation::Equal).assert_unchecked("lost_update", None);
    History::new().without_response(1, "a").assert_unchecked("applied_twice", Some(Unchecked::NoLostResponse));
    History::new().commit("a").without_response(1, "a").assert_unchecked("applied_twice", None);
    History::new().watch(0).assert_unchecked("watch_gap", Some(Unchecked::NoBrokenWatch));
    let broken = || after(|history| history.watch(0).end(WatchEnd::EndedByMember));
    broken().watch(0).assert_unchecked("watch_gap", Some(Unchecked::NoChangeWhileReconnecting));
    broken().watch(3).assert_unchecked("watch_gap", None);
    broken().put(2, "b").watch(0).get(1).assert_unchecked("watch_gap", None);
    History::new().get(1).watch(0).assert_unchecked("list_watch_gap", Some(Unchecked::NoChangeAfterList));
    History::new().get(1).watch(3).assert_unchecked("list_watch_gap", None);
    History::new().queue(1, 1).queue(2, 2).assert_unchecked("stale_holder", Some(Unchecked::NoExpiredHolder));
    History::new().queue(1, 1).queue(2, 2).fault().change("lock/1", None).assert_unchecked("stale_holder", None);
}

#[test]
fn a_liveness_warning_is_checked_only_if_the_program_had_time_to_recover() {
    let hit = || {
        let mut history = History::new();
        history.register(1, "service/a", 7).watch(0).get(1).get(1).get(1).end(WatchEnd::EndedByMember).fault();
        history.without_response(1, "a").change("service/a", None).register(1, "service/a", 8).watch(3).fault();
        history
    };
    for kind in ["watch_lost", "registration_lost", "stalled"] {
        hit().over(3, &[1]).assert_unchecked(kind, Some(Unchecked::ShortCalm(3 * SECOND)));
        hit().over(5, &[]).assert_unchecked(kind, Some(Unchecked::Exited));
        hit().assert_unchecked(kind, Some(Unchecked::StoppedEarly));
    }
    hit().over(5, &[1]).assert_unchecked("watch_lost", None);
    hit().over(5, &[1]).assert_unchecked("stalled", None);
    let broken = || after(|history| history.watch(0).end(WatchEnd::EndedByMember));
    broken().put(2, "b").over(1, &[1]).assert_unchecked("watch_lost", Some(Unchecked::StillRecovering));
    broken().over(5, &[1]).assert_unchecked("watch_lost", Some(Unchecked::NoChangeAfterLostWatch));
    let expired = || after(|history| history.register(1, "service/a", 7).fault().wait(5).change("service/a", None));
    expired().over(1, &[1]).assert_unchecked("registration_lost", Some(Unchecked::StillRecovering));
    expired().register(1, "service/a", 8).over(1, &[1]).assert_unchecked("registration_lost", None);
}

#[test]
fn a_process_that_is_not_found_matters_only_during_the_load() {
    let unchecked = |history: &mut History| {
        history.record_change(ProgramChange::Worker { worker: 3, process: 0 }).without_response(3, "last").conduct.unchecked()
    };
    assert_eq!(unchecked(&mut History::new()), Some(Unchecked::UnknownProcess));
    assert_eq!(unchecked(History::new().over(5, &[1])), None);
}

#[test]
fn a_process_outside_the_instances_may_have_escaped_their_faults() {
    let exited = ProgramChange::InstanceExited { instance: Instance::default(), exit: ProcessExit::Code(0), stopped: None };
    History::new().watch(0).over(5, &[1]).record_change(exited).assert_unchecked("watch_lost", Some(Unchecked::OutsideInstances));
}

#[test]
fn unrecorded_requests_leave_the_warnings_that_depend_on_them_unchecked() {
    let missing = |method: &str| {
        let unrecorded = ProgramChange::Unrecorded { method: method.to_owned(), requests: 1 };
        let not_checked = History::new().over(5, &[1]).record_change(unrecorded).not_checked();
        not_checked.iter().filter(|kind| kind.cause == NotCheckedCause::MissingEvidence).count()
    };
    for method in ["etcdserverpb.KV/Put (compressed)", "v3/kv/put", "v3beta/watch", UNREADABLE_CONNECTION, OTHER_METHODS] {
        assert_eq!(missing(method), WARNINGS.len(), "{method}");
    }
    for method in ["etcdserverpb.Lease/LeaseKeepAlive (compressed)", "v3lockpb.Lock/Lock", "v3/kv/lease/revoke", "v3/election/campaign"] {
        assert_eq!(missing(method), 5, "{method}");
    }
    for method in ["v3electionpb.Election/Observe", "v3/election/observe", "v3/auth/authenticate", "etcdserverpb.Cluster/MemberList"] {
        assert_eq!(missing(method), 0, "{method}");
    }
}

#[test]
fn a_lost_update_is_explained_by_its_three_steps() {
    let (_, rows) = History::new().get(1).put(2, "b").put(1, "a").table();
    assert_eq!(rows, ["process A: reads k = first []", "process B: writes k = b []", "process A: writes k = a [overwrites revision 3]"]);
}

#[test]
fn a_delayed_write_of_a_stale_holder_is_dated_when_it_was_applied() {
    let mut history = after(|history| history.queue(1, 1).queue(2, 2).put(1, "a"));
    let (id, request) = (CallId { worker: 1, sequence: 9 }, Request::Put(put("late")));
    let invoke = Invoke { id, member: MemberIndex(0), sent: history.tick(), purpose: Purpose::Unstated, orders: Vec::new(), request };
    history.conduct.observe(&Event::Invoke(invoke));
    history.fault().change("lock/1", None).put(2, "b").commit("late");
    let applied = history.now;
    let response =
        Response { member_id: 1, revision: history.stored.mod_revision, raft_term: 1, body: ResponseBody::Put { prev_kv: None } };
    history.conduct.observe(&Event::Return(Return { id, done: applied + SECOND, outcome: CallOutcome::Ok(response), retried: false }));
    let (at, rows) = history.table();
    assert_eq!((at * 1e9).round() as Nanos, applied);
    let expected = [
        "process A: acquires lock/ []",
        "process A: sends a write of k []",
        "etcd: expires that lease []",
        "process B: writes k as the new holder []",
        "process A: has its delayed write applied [does not hold the lock]",
    ];
    assert_eq!(rows, expected);
}

#[test]
fn a_watch_must_not_resume_from_a_revision_that_a_restore_has_lost() {
    let restored = |bump| {
        let mut history = History::new();
        history.watch(3).end(WatchEnd::EndedByMember).restore(bump);
        history
    };
    assert_eq!(restored(0).watch(5).over(1, &[1]).warnings(), ["watch_ahead"], "it is still waiting");
    assert_eq!(restored(0).watch(5).put(2, "a").put(2, "b").put(2, "c").over(1, &[1]).warnings(), ["watch_ahead"], "it missed two changes");
    assert_eq!(restored(0).watch(3).put(2, "a").deliver(2).over(1, &[1]).warnings(), NONE, "it had seen nothing that was lost");
    assert_eq!(restored(0).watch(5).end(WatchEnd::Closed).get(1).watch(3).put(2, "a").over(1, &[1]).warnings(), NONE, "it noticed");
    assert_eq!(restored(0).put(2, "a").put(2, "b").get(1).watch(5).over(1, &[1]).warnings(), NONE, "it read the keys again");
    assert_eq!(restored(1_000).watch(5).put(2, "a").over(1, &[1]).warnings(), NONE, "etcd cancels it");
    let mut reconnected = History::new();
    reconnected.watch(3).end(WatchEnd::EndedByMember).watch(5).end(WatchEnd::EndedByMember).restore(0).watch(5);
    assert_eq!(reconnected.put(2, "a").put(2, "b").over(1, &[1]).warnings(), ["watch_ahead"], "it resumed correctly before the restore");
    History::new().watch(5).assert_unchecked("watch_ahead", Some(Unchecked::NoRestore));
}

#[test]
fn a_watch_that_is_given_up_during_a_fault_must_be_resumed() {
    let silent = || after(|history| history.watch(0).put(2, "a").deliver(1).put(2, "b"));
    assert_eq!(silent().fault().end(WatchEnd::Closed).watch(5).warnings(), ["watch_gap"]);
    assert_eq!(silent().fault().end(WatchEnd::Closed).watch(4).warnings(), NONE);
    assert_eq!(silent().fault().end(WatchEnd::Closed).get(1).watch(5).warnings(), NONE);
    assert_eq!(silent().fault().end(WatchEnd::Closed).wait(9).watch(5).warnings(), NONE, "it had lost interest");
    assert_eq!(silent().wait(3).end(WatchEnd::Closed).watch(5).warnings(), NONE, "there was no fault");
}

#[test]
fn a_repeated_unlock_makes_a_stale_holder() {
    let unlock = || Request::Delete(ticketcd_history::request::Delete { key: "lock/1".into(), ..Default::default() });
    let second_turn = || after(|history| history.queue(1, 1).put(1, "a").call(1, unlock(), None).change("lock/1", None).queue(1, 1));
    assert_eq!(second_turn().change("lock/1", None).queue(2, 2).put(2, "b").put(1, "c").warnings(), ["stale_holder"]);
    assert_eq!(second_turn().put(1, "c").change("lock/1", None).queue(2, 2).put(2, "b").warnings(), NONE);
}

#[test]
fn leases_leak_only_if_the_old_ones_are_renewed_and_never_used_again() {
    let warnings = |renews: bool, reuses: bool| {
        let (mut history, granted) = (History::new(), |id| Some(ResponseBody::Lease { id, ttl: 60 }));
        (1..=20).for_each(|id| _ = history.call(1, Request::LeaseGrant { id, ttl: 60 }, granted(id)).change("status", Some(id)));
        (1..=20).filter(|_| reuses).for_each(|id| _ = history.change("status", Some(id)));
        (1..=16).filter(|_| renews).for_each(|id| _ = history.call(1, Request::LeaseKeepAlive { id }, granted(id)));
        history.over(0, &[1]).warnings()
    };
    assert_eq!(warnings(true, false), ["lease_leak"]);
    assert_eq!([warnings(false, false), warnings(true, true)], [NONE; 2]);
}

#[test]
fn a_read_that_its_processes_own_put_overtook_is_no_basis_for_the_next_put() {
    let warnings = |sent| {
        let mut history = History::new();
        let found = RangeResponse { kvs: vec![history.stored.clone()], more: false, count: 1 };
        history.put(1, "a").now = sent;
        history.call(1, Request::Range(Range { key: "k".into(), ..Range::default() }), Some(ResponseBody::Range(found)));
        history.wait(9).put(1, "b").warnings()
    };
    assert_eq!(warnings(0), NONE);
    assert_eq!(warnings(9 * SECOND), ["lost_update"], "it was a stale read after the put");
}
