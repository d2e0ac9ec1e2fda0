use super::{RECOVERY_MAX, Recovery};
use crate::core::engine::Judge;
use crate::core::verdict::{Finding, Verdict};
use crate::testing::{Record, RequestOutcome, Shape, Simulation};
use ticketcd_history::MemberIndex;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::call::{CallId, CallOutcome, Invoke, Return};
use ticketcd_history::event::{Event, FaultEvent, FaultStage, MemberChange, MemberEvent, MemberSample, MemberStatus, Phase, PhaseBegan};
use ticketcd_history::fault::{FaultEffect, HealthGap, NotRecovered};
use ticketcd_history::member::ProcessExit;
use ticketcd_history::request::{Put, Request};

const M2: MemberIndex = MemberIndex(1);

fn judge(record: &Record) -> Finding {
    let mut judge = Judge::new(&record.info, vec![Box::new(Recovery::default())]);
    record.events.iter().for_each(|event| judge.observe(event));
    judge.finish(None).findings.into_iter().find(|finding| finding.name == "recovery").unwrap()
}

fn verdict(finding: &Finding) -> (Verdict, Vec<&str>) {
    (finding.verdict, finding.anomalies.iter().map(|group| group.kind.as_str()).collect())
}

/// A member is killed and returns, and a buyer buys afterwards.
fn killed_and_healed(buys_afterwards: bool) -> Record {
    let mut shop = Simulation::new(&Shape::default());
    shop.buy(1, "ann", "e1", &[("pink", 1)], RequestOutcome::Responded);
    let fault = shop.inject("kill", M2);
    shop.buy(1, "ann", "e1", &[("pink", 1)], RequestOutcome::Responded);
    shop.heal(fault, M2);
    if buys_afterwards {
        shop.buy(2, "bob", "e1", &[("pink", 1)], RequestOutcome::Responded);
    }
    shop.finish()
}

fn exit(record: &mut Record, exit: ProcessExit) {
    let change = MemberChange::Exited { exit, expected: false };
    let position = record.events.len() - 1;
    record.events.insert(position, Event::Member(MemberEvent { member: M2, at: 1_000, change }));
}

#[test]
fn progress_after_healing_passes() {
    let finding = judge(&killed_and_healed(true));
    assert_eq!(verdict(&finding), (Verdict::Pass, vec![]), "{finding:#?}");
    let counts = ["faults_planned", "faults_injected", "faults_healed", "faults_followed_by_progress", "unexpected_exits"];
    assert_eq!(counts.map(|name| finding.evidence[name]), [1, 1, 1, 1, 0]);
}

#[test]
fn without_progress_after_healing_it_is_unknown() {
    let finding = judge(&killed_and_healed(false));
    assert_eq!(verdict(&finding), (Verdict::Unknown, vec![]), "{finding:#?}");
    assert!(finding.reason.unwrap().contains("kill of m2"));
}

#[test]
fn a_vote_that_nobody_gave_is_reported() {
    for (effect, kind) in [
        (FaultEffect::VoteWithoutPromotion { member: M2 }, "vote_without_promotion"),
        (FaultEffect::PromotedUnstarted { member: M2 }, "promoted_unstarted"),
        (FaultEffect::AddedBeyondQuorum { member: M2 }, "added_beyond_quorum"),
    ] {
        let mut record = killed_and_healed(true);
        let position = record.events.len() - 1;
        record.events.insert(position, Event::Fault(FaultEvent { fault: 0, at: 1_000, stage: FaultStage::Effect(effect) }));
        assert_eq!(verdict(&judge(&record)), (Verdict::Violation, vec![kind]));
    }
}

#[test]
fn a_fault_that_the_record_does_not_heal_is_unknown() {
    let mut shop = Simulation::new(&Shape::default());
    shop.sample();
    shop.inject("kill", M2);
    shop.buy(1, "ann", "e1", &[("pink", 1)], RequestOutcome::Responded);
    assert_eq!(verdict(&judge(&shop.cut())), (Verdict::Unknown, vec![]));
}

#[test]
fn a_cluster_that_does_not_come_back_is_reported_and_is_unknown() {
    let mut record = killed_and_healed(true);
    let healed = record.events.iter_mut().find_map(|event| match event {
        Event::Fault(FaultEvent { stage: stage @ FaultStage::Healed { .. }, .. }) => Some(stage),
        _ => None,
    });
    *healed.unwrap() = FaultStage::NotRecovered {
        actions: Vec::new(),
        reason: NotRecovered::Unhealthy { missing: vec![HealthGap::Silent(M2)], waited: RECOVERY_MAX },
    };
    let finding = judge(&record);
    assert_eq!(verdict(&finding), (Verdict::Unknown, vec!["not_recovered"]));
    assert!(finding.reason.unwrap().contains("m2 does not respond"));
}

/// m2 is started after a fault, and the cluster is given up a minute later.
fn silent_after_start(edit: impl FnOnce(&mut Vec<Event>)) -> Finding {
    judge(&record_silent_after_start(edit))
}

fn record_silent_after_start(edit: impl FnOnce(&mut Vec<Event>)) -> Record {
    let mut record = killed_and_healed(true);
    let end = record.events.pop().unwrap();
    let started = MemberEvent { member: M2, at: RECOVERY_MAX, change: MemberChange::Started { incarnation: 2, pid: 7 } };
    record.events.push(Event::Member(started));
    for at in (60..120).map(|second| second * RECOVERY_MAX / 60) {
        for member in (0..3).map(MemberIndex) {
            let status = (member != M2).then(|| MemberStatus { leader_id: 1, ..MemberStatus::default() });
            record.events.push(Event::Sample(MemberSample { member, at, status, took: 1 }));
        }
    }
    edit(&mut record.events);
    let reason = NotRecovered::Unhealthy { missing: vec![HealthGap::Silent(M2)], waited: RECOVERY_MAX };
    let stage = FaultStage::NotRecovered { actions: Vec::new(), reason };
    record.events.extend([Event::Fault(FaultEvent { fault: 0, at: 2 * RECOVERY_MAX, stage }), end]);
    record.info.testbed.members_on_this_host = true;
    record
}

#[test]
fn a_member_that_hangs_at_its_start_is_a_violation_unless_it_had_responded_or_others_were_slow() {
    assert_eq!(verdict(&silent_after_start(|_| {})), (Verdict::Violation, vec!["not_restarted", "not_recovered"]));
    for (member, took) in [(M2, 1), (MemberIndex(0), 2_000_000_000)] {
        let sample = MemberSample { member, at: 2 * RECOVERY_MAX - 1, status: Some(MemberStatus::default()), took };
        assert_eq!(verdict(&silent_after_start(|events| events.push(Event::Sample(sample)))), (Verdict::Unknown, vec!["not_recovered"]));
    }
}

/// For 70 s, the others make progress, and m2 reports what `applied_by_m2` makes of their applied index.
fn beside_a_quorum(is_under_fault: bool, took: u64, applied_by_m2: fn(u64) -> Option<u64>) -> Finding {
    judge(&record_beside_a_quorum(is_under_fault, took, applied_by_m2))
}

fn record_beside_a_quorum(is_under_fault: bool, took: u64, applied_by_m2: fn(u64) -> Option<u64>) -> Record {
    let mut shop = Simulation::new(&Shape::default());
    shop.buy(1, "ann", "e1", &[("pink", 1)], RequestOutcome::Responded);
    shop.sample();
    if is_under_fault {
        shop.inject("partition", M2);
    }
    let mut record = shop.cut();
    let at = |second| second * RECOVERY_MAX / 60;
    for second in 1..=70 {
        for member in (0..3).map(MemberIndex) {
            let applied = if member == M2 { applied_by_m2(100 + second) } else { Some(100 + second) };
            let status = applied.map(|applied_index| MemberStatus { leader_id: 1, applied_index, ..MemberStatus::default() });
            record.events.push(Event::Sample(MemberSample { member, at: at(second), status, took }));
        }
    }
    record.events.push(Event::Phase(PhaseBegan { at: at(70), phase: Phase::Audit }));
    record.info.testbed.members_on_this_host = true;
    record
}

#[test]
fn no_member_is_stuck_because_ticketcd_was_frozen() {
    for frozen_until in [RECOVERY_MAX + RECOVERY_MAX / 10, u64::MAX] {
        let mut record = record_beside_a_quorum(false, 1, |_| None);
        record.events.retain(|event| !matches!(event, Event::Sample(sample) if (RECOVERY_MAX / 20..frozen_until).contains(&sample.at)));
        assert_eq!(judge(&record).anomalies, []);
    }
}

#[test]
fn a_stuck_member_is_reported_although_the_drain_stops_it() {
    let mut record = record_beside_a_quorum(false, 1, |_| None);
    let audit = record.events.pop().unwrap();
    let at = RECOVERY_MAX + RECOVERY_MAX / 6;
    let stopped = MemberChange::Exited { exit: ProcessExit::Signal(9), expected: true };
    record.events.push(Event::Phase(PhaseBegan { at, phase: Phase::Drain }));
    record.events.extend([Event::Member(MemberEvent { member: M2, at, change: stopped }), audit]);
    assert_eq!(verdict(&judge(&record)), (Verdict::Violation, vec!["stuck_member"]));
}

#[test]
fn a_member_that_stays_dead_beside_a_healthy_quorum_is_a_violation() {
    let silent: fn(u64) -> Option<u64> = |_| None;
    for dead in [silent, |_| Some(100)] {
        assert_eq!(verdict(&beside_a_quorum(false, 1, dead)), (Verdict::Violation, vec!["stuck_member"]));
        assert_eq!(beside_a_quorum(true, 1, dead).anomalies, [], "a fault explains it");
        assert_eq!(beside_a_quorum(false, 2_000_000_000, dead).anomalies, [], "the machine is slow");
    }
    assert_eq!(beside_a_quorum(false, 1, |applied| Some(applied / 20)).anomalies, [], "it is slow, but alive");
}

const SECOND: u64 = 1_000_000_000;

/// The applied index of the members that have missed nothing.
const CLUSTER_INDEX: u64 = 9_000;

fn snapshot_applied(second: u64, index: u64) -> String {
    let ts = format!("2026-01-01T00:{:02}:{:02}Z", second / 60, second % 60);
    format!(r#"{{"level":"info","ts":"{ts}","msg":"applied snapshot","incoming-leader-snapshot-index":{index}}}"#)
}

/// The kinds of anomalies in a run in which m2 logged these lines, each with its known bug.
fn found_with_log(record: &Record, lines: &[&str]) -> Vec<String> {
    let mut info = record.info.clone();
    "2026-01-01T00:00:00Z".clone_into(&mut info.started);
    info.members[M2.index()].log = Some("m2.log".to_owned());
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("m2.log"), lines.join("\n")).unwrap();
    let mut judge = Judge::new(&info, vec![Box::new(Recovery::default())]);
    record.events.iter().for_each(|event| judge.observe(event));
    let finding = judge.finish(Some(directory.path())).findings.into_iter().find(|finding| finding.name == "recovery").unwrap();
    finding.anomalies.into_iter().map(|group| group.known_bug.unwrap_or(group.kind)).collect()
}

/// Gives every sample of the other members the index that they stay at.
fn make_idle(events: &mut [Event]) {
    for event in events {
        if let Event::Sample(MemberSample { member, status: Some(status), .. }) = event
            && *member != M2
        {
            status.applied_index = CLUSTER_INDEX;
        }
    }
}

/// m2 stays at applied index 8, and fails a write with `error` in each of these seconds.
fn refusing(seconds: u32, error: &str, index_of_others: fn(u32) -> u64) -> Record {
    let mut record = Simulation::new(&Shape::default()).cut();
    for second in 1..=10 {
        let at = u64::from(second) * SECOND;
        for member in (0..3).map(MemberIndex) {
            let applied_index = if member == M2 { 8 } else { index_of_others(second) };
            let status = Some(MemberStatus { leader_id: 1, applied_index, ..MemberStatus::default() });
            record.events.push(Event::Sample(MemberSample { member, at, status, took: 1 }));
        }
        if second <= seconds {
            let id = CallId { worker: 99, sequence: second };
            let request = Request::Put(Put::default());
            let outcome = CallOutcome::Refused { code: "ResourceExhausted".to_owned(), message: format!("etcdserver: {error}") };
            record.events.push(Event::Invoke(Invoke { id, member: M2, sent: at, purpose: Purpose::Barrier, orders: Vec::new(), request }));
            record.events.push(Event::Return(Return { id, done: at + 1, outcome, retried: false }));
        }
    }
    record.info.testbed.members_on_this_host = true;
    record
}

#[test]
fn refused_writes_are_the_known_bug_only_after_a_snapshot_in_an_idle_cluster() {
    let idle: fn(u32) -> u64 = |_| CLUSTER_INDEX;
    let installed = snapshot_applied(1, CLUSTER_INDEX);
    let refused = refusing(6, "too many requests", idle);
    assert_eq!(found_with_log(&refused, &[&installed]), ["etcd/idle-snapshot"]);

    let nothing = [""; 0];
    assert_eq!(found_with_log(&refused, &[]), nothing, "it has no snapshot");
    assert_eq!(found_with_log(&refused, &[&snapshot_applied(5, CLUSTER_INDEX)]), nothing, "it was still installing");
    assert_eq!(found_with_log(&refused, &[&snapshot_applied(1, CLUSTER_INDEX - 1)]), nothing, "it has an entry to apply");
    assert_eq!(found_with_log(&refusing(2, "too many requests", idle), &[&installed]), nothing, "it was brief");
    assert_eq!(found_with_log(&refusing(6, "no leader", idle), &[&installed]), nothing, "it had another reason");
    let busy = refusing(6, "too many requests", |second| CLUSTER_INDEX + u64::from(second) - 1);
    assert_eq!(found_with_log(&busy, &[&installed]), nothing, "the cluster went on");
}

#[test]
fn a_silent_member_has_the_known_bug_only_if_it_refused_to_publish_after_the_last_entry() {
    let record = record_silent_after_start(|events| make_idle(events));
    let installed = snapshot_applied(61, CLUSTER_INDEX);
    let refused =
        r#"{"level":"warn","msg":"failed to publish local member to cluster through raft","error":"etcdserver: too many requests"}"#;
    assert_eq!(found_with_log(&record, &[&installed, refused]), ["etcd/idle-snapshot", "not_recovered"]);

    let timed_out = refused.replace("too many requests", "request timed out");
    let older = snapshot_applied(61, CLUSTER_INDEX - 1);
    let before_start = snapshot_applied(59, CLUSTER_INDEX);
    for log in [[installed.as_str(), &timed_out], [refused, &installed], [&older, refused], [&before_start, refused]] {
        assert_eq!(found_with_log(&record, &log), ["not_restarted", "not_recovered"], "{log:?}");
    }
}

#[test]
fn a_member_that_applies_nothing_after_a_snapshot_has_the_known_bug_only_if_there_is_nothing_to_apply() {
    let mut record = record_beside_a_quorum(false, 1, |_| Some(100));
    assert_eq!(found_with_log(&record, &[&snapshot_applied(2, 102)]), ["stuck_member"]);
    make_idle(&mut record.events);
    assert_eq!(found_with_log(&record, &[&snapshot_applied(2, CLUSTER_INDEX)]), ["etcd/idle-snapshot"]);
}

#[test]
fn an_exit_is_shown_with_the_last_lines_before_it() {
    let mut record = killed_and_healed(true);
    exit(&mut record, ProcessExit::Code(2));
    "2026-01-01T00:00:00Z".clone_into(&mut record.info.started);
    record.info.members[M2.index()].log = Some("m2.log".to_owned());
    let line = |second: u8, message: &str| format!(r#"{{"level":"info","ts":"2026-01-01T00:00:0{second}Z","msg":"{message}"}}"#);
    let trace = "panic: it broke\n\ngoroutine 1 [running]:\nmain.main()".to_owned();
    let log = [line(0, "one"), line(0, "two"), line(0, "three"), trace, line(1, "started again")].join("\n");
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("m2.log"), log).unwrap();

    let mut judge = Judge::new(&record.info, vec![Box::new(Recovery::default())]);
    record.events.iter().for_each(|event| judge.observe(event));
    let findings = judge.finish(Some(directory.path())).findings;
    let explanation = &findings[0].anomalies[0].first.explanation;
    assert_eq!(explanation[1..], ["Line 2 of its log: two", "Line 3 of its log: three", "Line 4 of its log: panic: it broke"]);
}

#[test]
fn a_write_that_takes_longer_than_a_minute_is_not_recovery() {
    let mut record = killed_and_healed(true);
    let mut healed = false;
    for event in &mut record.events {
        match event {
            Event::Fault(FaultEvent { stage: FaultStage::Healed { .. }, .. }) => healed = true,
            Event::Return(returned) if healed => returned.done += RECOVERY_MAX,
            _ => {}
        }
    }
    assert_eq!(verdict(&judge(&record)), (Verdict::Unknown, vec!["not_recovered"]));
}

#[test]
fn the_time_under_an_overlapping_fault_does_not_count() {
    let mut shop = Simulation::new(&Shape::default());
    let first = shop.inject("kill", M2);
    let second = shop.inject("pause", MemberIndex(2));
    shop.heal(first, M2);
    shop.heal(second, MemberIndex(2));
    shop.buy(1, "ann", "e1", &[("pink", 1)], RequestOutcome::Responded);
    let mut record = shop.finish();
    let mut first_is_healed = false;
    for event in &mut record.events {
        match event {
            Event::Fault(FaultEvent { fault: 0, stage: FaultStage::Healed { .. }, .. }) => first_is_healed = true,
            Event::Fault(FaultEvent { at, .. }) if first_is_healed => *at += 2 * RECOVERY_MAX,
            Event::Invoke(invoke) if first_is_healed => invoke.sent += 2 * RECOVERY_MAX,
            Event::Return(returned) if first_is_healed => returned.done += 2 * RECOVERY_MAX,
            _ => {}
        }
    }
    assert_eq!(verdict(&judge(&record)), (Verdict::Pass, vec![]));
}

#[test]
fn a_member_that_dies_by_itself_is_a_violation() {
    let mut record = killed_and_healed(true);
    exit(&mut record, ProcessExit::Code(2));
    let finding = judge(&record);
    assert_eq!(verdict(&finding), (Verdict::Violation, vec!["crashed"]));
    assert_eq!(finding.anomalies[0].first.members, ["m2"]);
    let mut aborted = killed_and_healed(true);
    exit(&mut aborted, ProcessExit::Signal(6));
    assert_eq!(judge(&aborted).verdict, Verdict::Violation);
}

#[test]
fn a_member_that_was_killed_from_outside_proves_nothing() {
    for end in [ProcessExit::Signal(9), ProcessExit::WithSupervisor, ProcessExit::Signal(15), ProcessExit::Code(137)] {
        let mut record = killed_and_healed(true);
        exit(&mut record, end);
        assert_eq!(verdict(&judge(&record)), (Verdict::Unknown, vec![]), "{end:?}");
    }
}

#[test]
fn without_faults_progress_is_enough_and_nothing_is_not() {
    let mut shop = Simulation::new(&Shape::default());
    shop.buy(1, "ann", "e1", &[("pink", 1)], RequestOutcome::Responded);
    assert_eq!(verdict(&judge(&shop.finish())), (Verdict::Pass, vec![]));
    let mut empty = Simulation::new(&Shape::default()).finish();
    empty.events.retain(|event| !matches!(event, Event::Return(_) | Event::Sample(_)));
    assert_eq!(verdict(&judge(&empty)), (Verdict::Unknown, vec![]));
}

#[test]
fn a_member_that_never_started_is_no_crash() {
    let mut record = killed_and_healed(true);
    let change = MemberChange::Exited { exit: ProcessExit::Code(2), expected: false };
    record.events.insert(0, Event::Member(MemberEvent { member: M2, at: 1, change }));
    assert_eq!(verdict(&judge(&record)), (Verdict::Pass, vec![]));
}

#[test]
fn a_member_whose_machine_failed_proves_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let mut record = killed_and_healed(true);
    exit(&mut record, ProcessExit::Code(1));
    for member in &mut record.info.members {
        member.log = Some(format!("{}.log", member.name));
    }
    let judge = |log: &str| {
        std::fs::write(directory.path().join("m2.log"), log).unwrap();
        let mut judge = Judge::new(&record.info, vec![Box::new(Recovery::default())]);
        record.events.iter().for_each(|event| judge.observe(event));
        judge.finish(Some(directory.path())).findings.into_iter().find(|finding| finding.name == "recovery").unwrap()
    };
    let finding = judge(r#"{"level":"fatal","ts":"2026-05-01T20:00:00Z","msg":"failed to save","error":"no space left on device"}"#);
    assert_eq!(verdict(&finding), (Verdict::Unknown, vec![]), "{finding:#?}");
    assert!(finding.reason.unwrap().contains("no space left on device"));
    assert_eq!(judge(r#"{"level":"fatal","msg":"failed to save"}"#).verdict, Verdict::Violation);
}
