//! The limits of each warning: histories that differ in one request from one that is reported.

use super::Conduct;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::call::{CallId, CallOutcome, Invoke, Return};
use ticketcd_history::event::Event;
use ticketcd_history::program::{ProgramChange, ProgramEvent};
use ticketcd_history::request::{
    Answer, AnswerBody, Guard, GuardTarget, KeyValue, Put, Range, RangeAnswer, Relation, Request, Txn, TxnAnswer, TxnAnswerBody, TxnOp,
};
use ticketcd_history::watch::{WatchBatch, WatchBody, WatchClosed, WatchEnd, WatchEvent, WatchOpened, WatchRole};
use ticketcd_history::{Blob, MemberIndex, Nanos, Revision};

const NONE: [&str; 0] = [];

/// A history of one key, in which each process has the worker and the stream of its own number.
struct History {
    conduct: Conduct,
    now: Nanos,
    stored: KeyValue,
    watches: u32,
}

fn put(value: &str) -> Put {
    Put { key: "k".into(), value: value.into(), ..Put::default() }
}

impl History {
    fn new() -> Self {
        let stored = KeyValue { key: "k".into(), mod_revision: 1, ..KeyValue::default() };
        let mut history = Self { conduct: Conduct::default(), now: 0, stored, watches: 0 };
        for process in [1, 2] {
            for change in [ProgramChange::Worker { worker: process, process }, ProgramChange::WatchStream { stream: process, process }] {
                history.conduct.observe(&Event::Program(ProgramEvent { at: 0, change }));
            }
        }
        history.put(2, "first");
        history
    }

    fn tick(&mut self) -> Nanos {
        self.now += 1_000_000_000;
        self.now
    }

    fn call(&mut self, process: u32, request: Request, body: Option<AnswerBody>) -> &mut Self {
        let id = CallId { worker: process, sequence: 1 };
        let invoke = Invoke { id, member: MemberIndex(0), sent: self.tick(), purpose: Purpose::Unstated, orders: Vec::new(), request };
        self.conduct.observe(&Event::Invoke(invoke));
        let outcome = match body {
            Some(body) => CallOutcome::Ok(Answer { member_id: 1, revision: self.stored.mod_revision, raft_term: 1, body }),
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
        let found = RangeAnswer { kvs: vec![self.stored.clone()], more: false, count: 1 };
        self.call(process, Request::Range(Range { key: "k".into(), ..Range::default() }), Some(AnswerBody::Range(found)))
    }

    fn put(&mut self, process: u32, value: &str) -> &mut Self {
        self.commit(value).call(process, Request::Put(put(value)), Some(AnswerBody::Put { prev_kv: None }))
    }

    fn put_if(&mut self, process: u32, key: &str, relation: Relation) -> &mut Self {
        let guard = Guard { key: key.into(), range_end: Blob::default(), target: GuardTarget::Version(0), relation };
        let txn = Txn { guards: vec![guard], success: vec![TxnOp::Put(put("guarded"))], failure: Vec::new() };
        let responses = vec![TxnAnswer { revision: 0, body: TxnAnswerBody::Put { prev_kv: None } }];
        self.commit("guarded").call(process, Request::Txn(txn), Some(AnswerBody::Txn { succeeded: true, responses }))
    }

    fn unanswered(&mut self, process: u32, value: &str) -> &mut Self {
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

    fn warnings(&mut self) -> Vec<String> {
        std::mem::take(&mut self.conduct).finish(&[]).into_iter().map(|group| group.kind).collect()
    }
}

#[test]
fn an_update_is_lost_only_under_an_unguarded_put_after_a_read() {
    let overtaken = || {
        let mut history = History::new();
        history.get(1).put(2, "b");
        history
    };
    assert_eq!(overtaken().put(1, "a").warnings(), ["lost_update"]);
    assert_eq!(overtaken().put_if(1, "other", Relation::Equal).warnings(), ["lost_update"], "the guard is on another key");
    assert_eq!(overtaken().put_if(1, "k", Relation::Greater).warnings(), ["lost_update"], "any version passes the guard");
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
        history.commit("a").unanswered(1, "a");
        history
    };
    assert_eq!(lost().put(1, "a").warnings(), ["applied_twice"]);
    assert_eq!(lost().commit("a").unanswered(1, "a").warnings(), ["applied_twice"]);
    assert_eq!(lost().unanswered(1, "a").warnings(), NONE, "the retry was not committed");
    assert_eq!(History::new().unanswered(1, "a").put(1, "a").warnings(), NONE, "the first attempt was not committed");
    assert_eq!(lost().put(2, "a").warnings(), NONE, "another process");
    assert_eq!(lost().unanswered(2, "a").put(1, "a").warnings(), NONE, "the revision may be that of the other process");
    assert_eq!(lost().put(1, "a").put(1, "a").warnings(), NONE, "a heartbeat");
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
