use super::durability::Durability;
use super::raft::Raft;
use super::walkthrough::{Subject, Walkthroughs};
use crate::core::check::Check;
use crate::core::engine::Judge;
use crate::core::verdict::{Finding, Verdict};
use crate::testing::{Etcd, Record};
use ticketcd_history::MemberIndex;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::call::{CallId, Invoke, Return};
use ticketcd_history::driver::DriverIndex;
use ticketcd_history::event::{Event, MemberChange, MemberEvent};
use ticketcd_history::member::ProcessExit;
use ticketcd_history::protocol::{Command, Entry, LogPosition, Message, MessageBody, ProtocolEvent, Step, WalRecord};
use ticketcd_history::request::{Put, Range, Request};

const M1: MemberIndex = MemberIndex(0);
const M2: MemberIndex = MemberIndex(1);
const M3: MemberIndex = MemberIndex(2);

const NEW_ID: u64 = 99;

/// The end of the log of a new cluster.
const BOOTSTRAP: LogPosition = LogPosition { term: 1, index: 1 };

/// A history of three members, one step after the other.
struct Script {
    record: Record,
    calls: u32,
    ids: [u64; 3],
}

fn at(term: u64, index: u64) -> LogPosition {
    LogPosition { term, index }
}

fn entry(term: u64, index: u64) -> Entry {
    Entry { position: at(term, index), hash: term * 1_000 + index, is_conf_change: false, command: None }
}

fn change(index: u64, command: Command) -> Entry {
    Entry { is_conf_change: true, command: Some(command), ..entry(2, index) }
}

fn vote(term: u64) -> WalRecord {
    WalRecord::HardState { term, vote: 7, commit: 0 }
}

fn committed(commit: u64) -> WalRecord {
    WalRecord::HardState { term: 2, vote: 0, commit }
}

fn put() -> Request {
    Request::Put(Put { key: "a".into(), value: "1".into(), ..Put::default() })
}

fn read() -> Request {
    Request::Range(Range { key: "a".into(), ..Range::default() })
}

impl Script {
    /// m1 leads term 2, and has committed entry 2 with m2.
    fn new() -> Self {
        let mut script = Self { record: Etcd::default().finish(), calls: 0, ids: [1, 2, 3] };
        script.record.events.clear();
        for member in [M1, M2, M3] {
            script.step(member, Step::WalObserved).sync(member, WalRecord::Entry(Entry { is_conf_change: true, ..entry(1, 1) }));
        }
        script.elect(M1, M2, 2, BOOTSTRAP).replicate(M1, M2, BOOTSTRAP, entry(2, 2));
        script.send(M1, M2, 2, MessageBody::Heartbeat { commit: 2, context: None });
        script
    }

    fn now(&self) -> u64 {
        (self.record.events.len() as u64 + 1) * 1_000_000
    }

    fn step(&mut self, member: MemberIndex, step: Step) -> &mut Self {
        self.record.events.push(Event::Protocol(ProtocolEvent { member, at: self.now(), step }));
        self
    }

    fn send(&mut self, from: MemberIndex, to: MemberIndex, term: u64, body: MessageBody) -> &mut Self {
        self.step(from, Step::Sent(Message { to, term, body, dropped: false, sender_id: self.ids[from.index()], delayed: false }))
    }

    fn sync(&mut self, member: MemberIndex, record: WalRecord) -> &mut Self {
        self.step(member, Step::Synced(vec![record]))
    }

    fn elect(&mut self, candidate: MemberIndex, voter: MemberIndex, term: u64, last: LogPosition) -> &mut Self {
        self.sync(candidate, vote(term)).send(candidate, voter, term, MessageBody::VoteRequest { last });
        self.sync(voter, vote(term)).send(voter, candidate, term, MessageBody::VoteGranted)
    }

    fn append(&mut self, leader: MemberIndex, follower: MemberIndex, after: LogPosition, entry: Entry) -> &mut Self {
        self.send(leader, follower, entry.position.term, MessageBody::Append { after, entries: vec![entry], commit: 1 })
    }

    fn accept(&mut self, follower: MemberIndex, leader: MemberIndex, term: u64, index: u64) -> &mut Self {
        self.send(follower, leader, term, MessageBody::AppendAccepted { index })
    }

    /// The leader sends the entry before it syncs it, as it may.
    fn replicate(&mut self, leader: MemberIndex, follower: MemberIndex, after: LogPosition, entry: Entry) -> &mut Self {
        self.append(leader, follower, after, entry).sync(follower, WalRecord::Entry(entry));
        self.accept(follower, leader, entry.position.term, entry.position.index).sync(leader, WalRecord::Entry(entry))
    }

    fn heartbeat(&mut self, context: u64) -> &mut Self {
        self.send(M1, M2, 2, MessageBody::Heartbeat { commit: 2, context: Some(context) })
    }

    fn echo(&mut self, context: u64) -> &mut Self {
        self.send(M2, M1, 2, MessageBody::HeartbeatResponse { context: Some(context) })
    }

    /// The last message was dropped.
    fn dropped(&mut self) -> &mut Self {
        let Some(Event::Protocol(ProtocolEvent { step: Step::Sent(message), .. })) = self.record.events.last_mut() else { unreachable!() };
        message.dropped = true;
        self
    }

    /// The last message is delayed. Returns the step that delivers it.
    fn delayed(&mut self) -> Step {
        let Some(Event::Protocol(ProtocolEvent { step: Step::Sent(message), .. })) = self.record.events.last_mut() else { unreachable!() };
        message.delayed = true;
        Step::Delivered(message.clone())
    }

    fn commit(&mut self, commit: u64) -> &mut Self {
        self.send(M1, M2, 2, MessageBody::Heartbeat { commit, context: None })
    }

    /// Entries 3 and 4 replace m3 by a learner, which catches up.
    fn replace_m3(&mut self) -> &mut Self {
        self.replicate(M1, M2, at(2, 2), change(3, Command::RemoveMember(self.ids[2])));
        self.ids[2] = NEW_ID;
        self.replicate(M1, M2, at(2, 3), change(4, Command::AddLearner(NEW_ID))).commit(4);
        self.sync(M3, WalRecord::Snapshot(at(2, 4))).sync(M3, committed(4))
    }

    /// A call that succeeds, with what happens while it is in flight.
    fn call(&mut self, request: Request, meanwhile: impl FnOnce(&mut Self) -> &mut Self) -> &mut Self {
        let mut etcd = Etcd::default();
        etcd.call(1, request.clone());
        let outcome =
            etcd.finish().events.into_iter().find_map(|event| if let Event::Return(it) = event { Some(it.outcome) } else { None });
        self.calls += 1;
        let id = CallId { worker: 1, sequence: self.calls };
        self.record.events.push(Event::Invoke(Invoke {
            id,
            member: M1,
            sent: self.now(),
            purpose: Purpose::Purchase,
            orders: Vec::new(),
            request,
        }));
        meanwhile(self);
        self.record.events.push(Event::Return(Return { id, done: self.now(), outcome: outcome.unwrap(), retried: false }));
        self
    }

    /// A call of a driver, whose response may have come as late as this many steps after its place in the history.
    fn driver_call(&mut self, request: Request, steps: u64) -> &mut Self {
        self.call(request, |script| script);
        let [.., Event::Invoke(invoke), Event::Return(returned)] = &mut self.record.events[..] else { unreachable!() };
        invoke.id.worker = DriverIndex { position: 0 }.first_id();
        (returned.id, returned.done) = (invoke.id, returned.done + steps * 1_000_000);
        self
    }

    fn exit(&mut self, member: MemberIndex) -> &mut Self {
        let change = MemberChange::Exited { exit: ProcessExit::Signal(9), expected: true };
        self.record.events.push(Event::Member(MemberEvent { member, at: self.now(), change }));
        self
    }

    /// The finding of `durability` if m3 then logs that it starts in this term with a log that ends at `last`.
    fn after_start_of_m3(&mut self, term: u64, last: LogPosition) -> Finding {
        let directory = tempfile::tempdir().unwrap();
        let LogPosition { term: last_term, index } = last;
        let message = format!("newRaft 3 [peers: [1,2,3], term: {term}, commit: 2, applied: 0, lastindex: {index}, lastterm: {last_term}]");
        let line = format!(r#"{{"level":"info","ts":"2026-05-01T20:00:30Z","logger":"raft","msg":"{message}"}}"#);
        let start = r#"{"level":"info","ts":"2026-05-01T20:00:00Z","msg":"starting an etcd server"}"#;
        std::fs::write(directory.path().join("m3.log"), [start, start, &line].join("\n")).unwrap();
        self.record.info.members[M3.index()].log = Some("m3.log".to_owned());
        self.findings_with(Some(directory.path())).remove(1)
    }

    fn findings(&self) -> Vec<Finding> {
        self.findings_with(None)
    }

    fn findings_with(&self, directory: Option<&std::path::Path>) -> Vec<Finding> {
        let info = &self.record.info;
        let checks: Vec<Box<dyn Check>> = vec![Box::new(Raft::new(info)), Box::new(Durability::new(info))];
        let mut judge = Judge::new(info, checks);
        self.record.events.iter().for_each(|event| judge.observe(event));
        judge.finish(directory).findings
    }

    fn kinds(&self) -> Vec<String> {
        self.findings().into_iter().flat_map(|finding| finding.anomalies).map(|group| group.kind).collect()
    }

    fn verdicts(&self) -> Vec<Verdict> {
        self.findings().iter().map(|finding| finding.verdict).collect()
    }
}

#[test]
fn a_write_a_read_and_a_change_of_leader_pass() {
    let mut script = Script::new();
    script.call(put(), |script| script.replicate(M1, M2, at(2, 2), entry(2, 3)));
    script.call(read(), |script| script.heartbeat(1).echo(1));
    script.elect(M2, M1, 3, at(2, 3)).replicate(M2, M1, at(2, 3), entry(3, 4));
    script.send(M2, M1, 3, MessageBody::Heartbeat { commit: 4, context: None });
    assert_eq!(script.verdicts(), [Verdict::Pass; 2]);
    let findings = script.findings();
    assert_eq!((findings[0].evidence["elections"], findings[0].evidence["linearizable_reads"], findings[1].evidence["writes"]), (2, 1, 1));
}

#[test]
fn a_run_without_the_protocol_has_neither_check() {
    let mut script = Script::new();
    script.record.events.clear();
    assert_eq!(script.call(put(), |script| script).call(read(), |script| script).verdicts(), []);
}

#[test]
fn a_second_vote_in_a_term_elects_a_second_leader() {
    let mut script = Script::new();
    assert_eq!(script.elect(M3, M2, 2, BOOTSTRAP).kinds(), ["double_vote"]);
    assert_eq!(script.send(M3, M2, 2, MessageBody::Heartbeat { commit: 0, context: None }).kinds(), ["double_vote", "two_leaders"]);
}

#[test]
fn a_dropped_vote_elects_nobody() {
    let mut script = Script::new();
    script.elect(M2, M3, 3, at(2, 2)).dropped().append(M2, M3, at(2, 2), entry(3, 3));
    assert_eq!(script.kinds(), ["unelected_leader"]);
}

#[test]
fn a_vote_for_a_stale_log_lets_a_committed_entry_be_replaced() {
    let mut script = Script::new();
    assert_eq!(script.elect(M3, M2, 3, BOOTSTRAP).kinds(), ["vote_for_stale_log"]);
    assert_eq!(script.append(M3, M2, BOOTSTRAP, entry(3, 2)).kinds(), ["vote_for_stale_log", "committed_entry_replaced"]);
}

#[test]
fn an_entry_that_was_acknowledged_and_not_committed_may_be_replaced() {
    let mut script = Script::new();
    // m1 crashes before its own sync, and then votes for m3.
    script.replicate(M1, M3, BOOTSTRAP, entry(2, 2));
    script.append(M1, M2, at(2, 2), entry(2, 3)).sync(M2, WalRecord::Entry(entry(2, 3))).accept(M2, M1, 2, 3);
    script.elect(M3, M1, 3, at(2, 2)).replicate(M3, M2, at(2, 2), entry(3, 3));
    assert_eq!(script.verdicts(), [Verdict::Pass; 2]);
}

#[test]
fn a_synced_entry_must_be_the_one_that_was_sent_and_a_recovered_one_may_be_torn() {
    let torn = WalRecord::Entry(Entry { hash: 0, ..entry(2, 2) });
    assert_eq!(Script::new().sync(M3, torn).kinds(), ["entry_mismatch"]);
    assert_eq!(Script::new().step(M3, Step::Recovered(vec![torn])).verdicts(), [Verdict::Pass; 2]);
}

#[test]
fn a_request_has_one_entry_but_a_retry_has_its_own_and_empty_entries_are_all_alike() {
    let kinds = |command, hashes: [u64; 2]| {
        let mut script = Script::new();
        script.replicate(M1, M2, at(2, 2), Entry { hash: hashes[0], command, ..entry(2, 3) });
        script.replicate(M1, M2, at(2, 3), Entry { hash: hashes[1], command, ..entry(2, 4) }).kinds()
    };
    let write = Some(Command::write(b"a", b"1"));
    assert_eq!(kinds(write, [7, 7]), ["repeated_entry"]);
    assert!(kinds(write, [7, 8]).is_empty() && kinds(None, [7, 7]).is_empty());
}

#[test]
fn a_commit_needs_an_acknowledgement_that_was_not_dropped() {
    let mut script = Script::new();
    script.append(M1, M2, at(2, 2), entry(2, 3)).sync(M2, WalRecord::Entry(entry(2, 3))).accept(M2, M1, 2, 3).dropped();
    assert_eq!(script.send(M1, M3, 2, MessageBody::Heartbeat { commit: 3, context: None }).kinds(), ["commit_without_quorum"]);
}

#[test]
fn a_quorum_does_not_commit_an_entry_of_an_earlier_term() {
    let mut script = Script::new();
    script.sync(M1, WalRecord::Entry(entry(2, 3))).elect(M1, M2, 3, at(2, 3));
    script.send(M1, M2, 3, MessageBody::Append { after: at(2, 2), entries: vec![entry(2, 3), entry(3, 4)], commit: 2 });
    script.sync(M2, WalRecord::Entry(entry(2, 3))).accept(M2, M1, 3, 3);
    assert_eq!(script.send(M1, M2, 3, MessageBody::Heartbeat { commit: 3, context: None }).kinds(), ["commit_without_quorum"]);
}

#[test]
fn a_read_needs_a_confirmed_round_that_began_after_it() {
    assert_eq!(Script::new().call(read(), |script| script).kinds(), ["unconfirmed_read"]);
    assert_eq!(Script::new().call(read(), |script| script.heartbeat(1).echo(1).dropped()).kinds(), ["unconfirmed_read"]);
    assert_eq!(Script::new().heartbeat(1).call(read(), |script| script.heartbeat(1).echo(1)).kinds(), ["unconfirmed_read"]);
    let serializable = Request::Range(Range { key: "a".into(), serializable: true, ..Range::default() });
    assert_eq!(Script::new().call(serializable, |script| script).verdicts(), [Verdict::Pass; 2]);
}

#[test]
fn a_new_leader_begins_a_round_only_after_a_commit_in_its_term() {
    let round_after = |meanwhile: fn(&mut Script) -> &mut Script| {
        let mut script = Script::new();
        meanwhile(script.elect(M2, M3, 3, at(2, 2))).send(M2, M3, 3, MessageBody::Heartbeat { commit: 2, context: Some(1) }).kinds()
    };
    assert_eq!(round_after(|script| script.append(M2, M1, at(2, 2), entry(3, 3))), ["read_before_commit"]);
    assert_eq!(round_after(|script| script.append(M2, M1, at(2, 2), entry(3, 3)).accept(M1, M2, 3, 2)), ["read_before_commit"]);
    assert_eq!(round_after(|script| script.replicate(M2, M1, at(2, 2), entry(3, 3))), [""; 0]);
}

#[test]
fn a_vote_needs_its_own_sync_or_that_of_a_later_term() {
    let granted_after = |record| Script::new().sync(M3, record).send(M3, M2, 3, MessageBody::VoteGranted).kinds();
    assert_eq!(granted_after(WalRecord::HardState { term: 3, vote: 0, commit: 0 }), ["vote_before_sync"]);
    assert!(granted_after(WalRecord::HardState { term: 4, vote: 0, commit: 0 }).is_empty());
}

#[test]
fn an_acknowledgement_needs_every_entry_or_a_snapshot() {
    let accepted_after = |step| Script::new().step(M3, step).accept(M3, M1, 2, 3).kinds();
    let entries = [2, 3].map(|index| WalRecord::Entry(entry(2, index)));
    assert_eq!(accepted_after(Step::Synced(vec![entries[0]])), ["ack_before_sync"]);
    assert_eq!(accepted_after(Step::Synced(vec![entries[1]])), ["ack_before_sync"]);
    assert!(accepted_after(Step::Recovered(entries.to_vec())).is_empty());
    let snapshot = WalRecord::Snapshot(at(2, 3));
    assert_eq!(accepted_after(Step::Synced(vec![snapshot, committed(2)])), ["ack_before_sync"]);
    assert!(accepted_after(Step::Synced(vec![snapshot, committed(3)])).is_empty());
    assert!(accepted_after(Step::Synced(vec![committed(3), snapshot])).is_empty());
}

#[test]
fn an_early_acknowledgement_is_shown_after_the_steps_of_its_entries() {
    let mut script = Script::new();
    script.append(M1, M3, at(2, 2), entry(2, 3)).append(M1, M2, at(2, 2), entry(2, 3)).accept(M2, M1, 2, 3);
    let findings = script.findings();
    let steps: Vec<_> =
        findings[1].anomalies[0].first.sequence.iter().map(|step| format!("{} {} {}", step.from, step.to, step.label)).collect();
    let expected = [
        "m1 m2 MsgApp term 2, entry 2, commit 1",
        "m2 m2 fsync of entry 2",
        "m1 m2 MsgApp term 2, entry 3, commit 1",
        "m2 m1 MsgAppResp term 2, index 3",
    ];
    assert_eq!(steps, expected);
}

#[test]
fn a_write_needs_the_syncs_of_a_quorum() {
    assert_eq!(Script::new().call(put(), |script| script.sync(M1, WalRecord::Entry(entry(2, 3)))).kinds(), ["response_before_sync"]);
}

#[test]
fn a_transaction_needs_syncs_only_if_the_branch_that_ran_wrote() {
    use ticketcd_history::request::{Put, Txn, TxnOp};

    let put = || vec![TxnOp::Put(Put { key: "a".into(), ..Put::default() })];
    let without_syncs = |txn| Script::new().call(Request::Txn(txn), |script| script).kinds();
    assert_eq!(without_syncs(Txn { success: put(), ..Txn::default() }), ["response_before_sync"]);
    assert_eq!(without_syncs(Txn { failure: put(), ..Txn::default() }), [""; 0]);
}

#[test]
fn a_drivers_response_may_stand_before_its_cause_until_its_latest_time() {
    let write = |steps| Script::new().driver_call(put(), steps).replicate(M1, M2, at(2, 2), entry(2, 3)).heartbeat(1).kinds();
    assert!(write(4).is_empty());
    assert_eq!(write(3), ["response_before_sync"]);
    let read = |steps| Script::new().driver_call(read(), steps).heartbeat(1).echo(1).heartbeat(2).kinds();
    assert!(read(2).is_empty());
    assert_eq!(read(1), ["unconfirmed_read"]);
}

#[test]
fn what_was_not_decoded_is_no_violation() {
    let mut script = Script::new();
    script.step(M2, Step::UndecodedTraffic).step(M3, Step::UndecodedWal).accept(M3, M1, 2, 9).call(read(), |script| script);
    assert_eq!(script.verdicts(), [Verdict::Unknown; 2]);
}

#[test]
fn quorums_are_not_counted_after_a_change_of_membership_that_was_not_decoded() {
    let mut script = Script::new();
    script.append(M1, M2, at(2, 2), Entry { is_conf_change: true, ..entry(2, 3) });
    script.send(M1, M2, 2, MessageBody::Heartbeat { commit: 3, context: None }).call(read(), |script| script);
    assert_eq!(script.verdicts(), [Verdict::Pass; 2]);
    assert!(script.findings()[0].reason.as_ref().unwrap().contains("change of membership"));
}

#[test]
fn a_delayed_acknowledgement_counts_from_its_delivery() {
    for (is_delivered, expected) in [(false, &["commit_without_quorum"][..]), (true, &[])] {
        let mut script = Script::new();
        let delivery = script.append(M1, M2, at(2, 2), entry(2, 3)).sync(M2, WalRecord::Entry(entry(2, 3))).accept(M2, M1, 2, 3).delayed();
        if is_delivered {
            script.step(M2, delivery);
        }
        assert_eq!(script.commit(3).kinds(), expected);
    }
}

#[test]
fn a_learner_counts_towards_no_quorum_until_its_promotion_is_proposed() {
    assert_eq!(Script::new().replace_m3().replicate(M1, M3, at(2, 4), entry(2, 5)).commit(5).kinds(), ["commit_without_quorum"]);
    assert_eq!(Script::new().replace_m3().elect(M2, M3, 3, at(2, 4)).append(M2, M3, at(2, 4), entry(3, 5)).kinds(), ["unelected_leader"]);
    let mut script = Script::new();
    script.replace_m3().replicate(M1, M3, at(2, 4), entry(2, 5)).append(M1, M2, at(2, 5), change(6, Command::AddVoter(NEW_ID)));
    assert_eq!(script.commit(5).verdicts(), [Verdict::Pass; 2]);
}

#[test]
fn a_replacement_is_not_bound_by_the_vote_of_its_predecessor() {
    let mut script = Script::new();
    script.elect(M1, M3, 3, at(2, 2)).replace_m3().elect(M2, M3, 3, at(2, 4));
    assert_eq!(script.verdicts(), [Verdict::Pass; 2]);
}

#[test]
fn an_entry_that_overwrites_another_needs_its_own_sync() {
    let mut script = Script::new();
    script.sync(M1, WalRecord::Entry(entry(2, 3))).elect(M2, M3, 3, at(2, 2)).append(M2, M1, at(2, 2), entry(3, 3));
    assert_eq!(script.accept(M1, M2, 3, 3).kinds(), ["ack_before_sync"]);
}

#[test]
fn the_syncs_of_another_write_do_not_make_a_write_durable() {
    let beside = |command| Script::new().call(put(), |script| script.replicate(M1, M2, at(2, 2), Entry { command, ..entry(2, 3) })).kinds();
    assert_eq!(beside(Some(Command::write(b"a", b"2"))), ["response_before_sync"]);
    assert!(beside(Some(Command::write(b"a", b"1"))).is_empty());
}

#[test]
fn a_snapshot_needs_a_backend_with_its_entries() {
    let committed = |index| Step::BackendCommitted { index };
    let snapshot_after = |step| Script::new().step(M1, committed(Some(1))).step(M1, step).sync(M1, WalRecord::Snapshot(at(2, 2))).kinds();
    assert_eq!(snapshot_after(Step::SnapshotSaved { index: 2 }), ["snapshot_before_commit"]);
    for step in [committed(Some(2)), committed(None), Step::SnapshotReceived { index: 2 }] {
        assert!(snapshot_after(step).is_empty());
    }
}

#[test]
fn a_snapshot_that_could_not_be_checked_is_named() {
    let reason = |index| {
        let mut script = Script::new();
        script.step(M1, Step::BackendCommitted { index }).sync(M1, WalRecord::Snapshot(at(2, 2)));
        script.findings().into_iter().find(|finding| finding.name == "durability").unwrap().reason
    };
    assert_eq!(reason(Some(2)), None);
    assert!(reason(None).unwrap().contains("snapshots were not checked"));
}

#[test]
fn the_wal_is_kept_from_the_last_snapshot_on() {
    let kept_from = |index| Script::new().sync(M1, WalRecord::Snapshot(at(2, 2))).step(M1, Step::WalReleased { index }).kinds();
    assert!(kept_from(3).is_empty());
    assert_eq!(kept_from(4), ["wal_released_early"]);
}

#[test]
fn a_walkthrough_has_the_steps_of_its_own_entry_or_term() {
    let own = Entry { command: Command::of(&put()), ..entry(2, 4) };
    let mut script = Script::new();
    script.call(put(), |script| script.replicate(M1, M2, at(2, 2), entry(2, 3)).commit(3).replicate(M1, M2, at(2, 3), own));
    script.commit(4).commit(4).elect(M2, M3, 3, at(2, 4)).append(M2, M3, at(2, 4), entry(3, 5)).elect(M3, M1, 4, at(2, 4));
    let mut walkthroughs = Walkthroughs::default();
    script.record.events.iter().for_each(|event| walkthroughs.observe(event));
    let found = walkthroughs.finish();
    let lines = |place: usize| found[place].steps.iter().map(|step| format!("{} {}", step.from, step.label)).collect::<Vec<_>>();
    assert_eq!([found[0].subject, found[1].subject], [Subject::Purchase, Subject::Election]);
    let purchase = [
        "client request",
        "m1 MsgApp term 2, entry 4, commit 1",
        "m2 fsync of entry 4",
        "m2 MsgAppResp term 2, index 4",
        "m1 fsync of entry 4",
        "m1 response: OK",
        "m1 MsgHeartbeat term 2, commit 4",
    ];
    assert_eq!(lines(0), purchase);
    let election = [
        "m2 fsync of term 3, vote",
        "m2 MsgVote term 3, log ends at 4 of term 2",
        "m3 fsync of term 3, vote",
        "m3 MsgVoteResp term 3, granted",
        "m2 MsgApp term 3, entry 5, commit 1",
    ];
    assert_eq!(lines(1), election);
}

#[test]
fn releases_may_encode_the_entries_of_a_new_cluster_differently() {
    let kinds = |term: u64, added_by_m2: u64| {
        let added = |hash, id| WalRecord::Entry(Entry { position: at(term, 9), hash, ..change(9, Command::AddVoter(id)) });
        Script::new().sync(M1, added(36, 1)).sync(M2, added(37, added_by_m2)).kinds()
    };
    assert_eq!(kinds(1, 1), [""; 0]);
    assert_eq!(kinds(1, 2), ["entry_mismatch"]);
    assert_eq!(kinds(2, 1), ["entry_mismatch"]);
}

#[test]
fn a_recorded_protocol_without_messages_is_unknown() {
    let mut script = Script::new();
    script.record.info.testbed.records_protocol = true;
    assert_eq!(script.verdicts(), [Verdict::Pass; 2]);
    script.call(put(), |script| script.replicate(M1, M2, at(2, 2), entry(2, 3)));
    script.record.events.retain(|event| !matches!(event, Event::Protocol(ProtocolEvent { step: Step::Sent(_), .. })));
    assert_eq!(script.verdicts(), [Verdict::Unknown; 2]);
}

/// m3 has synced entries 2 to 5 of term 2, and then entries 3 and 4 of term 3 in their place.
fn with_overwritten_tail() -> Script {
    let mut script = Script::new();
    let entries = [(2, 2), (2, 3), (2, 4), (2, 5), (3, 3), (3, 4)].map(|(term, index)| WalRecord::Entry(entry(term, index)));
    script.step(M3, Step::Synced(entries.to_vec())).sync(M3, vote(3));
    script
}

#[test]
fn a_member_restarts_with_the_log_that_it_synced() {
    let after_start = |last| with_overwritten_tail().exit(M3).after_start_of_m3(3, last);
    let right = after_start(at(3, 4));
    assert_eq!((right.verdict, right.evidence["restarts"]), (Verdict::Pass, 1));
    for (last, harm) in [(at(2, 5), "overwritten"), (at(3, 3), "has lost entries")] {
        let group = after_start(last).anomalies.remove(0);
        assert_eq!(group.kind, "wrong_log_after_restart");
        assert!(group.first.explanation[0].contains("entry 4 of term 3") && group.first.explanation[2].contains(harm), "{group:?}");
    }
}

#[test]
fn a_member_may_restart_with_any_part_of_what_it_wrote_and_never_synced() {
    let unsynced = || Step::Recovered([5, 6].map(|index| WalRecord::Entry(entry(3, index))).to_vec());
    let verdict = |index| with_overwritten_tail().exit(M3).step(M3, unsynced()).after_start_of_m3(3, at(3, index)).verdict;
    assert_eq!([4, 5, 6, 7].map(verdict), [Verdict::Pass, Verdict::Pass, Verdict::Pass, Verdict::Violation]);
}

#[test]
fn a_start_on_a_new_disk_or_at_a_snapshot_is_not_compared() {
    let on_new_disk = with_overwritten_tail().exit(M3).after_start_of_m3(0, at(0, 0));
    let committed = Step::BackendCommitted { index: Some(4) };
    let at_snapshot =
        with_overwritten_tail().step(M3, committed).sync(M3, WalRecord::Snapshot(at(3, 4))).exit(M3).after_start_of_m3(3, at(2, 5));
    for finding in [on_new_disk, at_snapshot] {
        assert_eq!((finding.verdict, finding.evidence["restarts"]), (Verdict::Pass, 0));
    }
}

#[test]
fn a_start_is_not_compared_after_a_hole_in_the_wal_or_if_its_exit_is_uncertain() {
    assert_eq!(with_overwritten_tail().exit(M3).step(M1, Step::UndecodedWal).after_start_of_m3(3, at(3, 9)).verdict, Verdict::Unknown);
    assert_eq!(with_overwritten_tail().exit(M3).exit(M3).after_start_of_m3(3, at(3, 9)).evidence["restarts"], 0);
}
