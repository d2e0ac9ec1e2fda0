use std::time::Duration;

use ticketcd_history::annotation::Purpose;
use ticketcd_history::call::{CallId, CallOutcome, Invoke, Return};
use ticketcd_history::event::{Ended, Event, FaultEvent, FaultStage, PhaseBegan};
use ticketcd_history::event::{MemberSample, MemberStatus};
use ticketcd_history::fault::{
    ActionOutcome, Assessment, FaultAction, FaultEffect, FaultTarget, Leadership, Link, LinkChange, Miss, ProcessAction, ProcessOperation,
    TargetRole,
};
use ticketcd_history::request::{Put, Request, Response, ResponseBody};
use ticketcd_history::run_info::{MemberInfo, RunInfo};
use ticketcd_history::{MemberIndex, Nanos};

use super::*;
use crate::deciding::requested::RequestStatus::{NotTested, Skipped, Tested};
use crate::deciding::result::RunVerdict::{Invalid, Unknown};
use crate::deciding::result::{RunResult, TicketsResult};
use crate::deciding::waivers::{WaiverResult, WaiverState};
use crate::measuring::majority::Majority;
use crate::testing::finding;

const MEMBERS: [MemberIndex; 3] = [MemberIndex(0), MemberIndex(1), MemberIndex(2)];
const LEADER: MemberIndex = MEMBERS[0];
const M2: MemberIndex = MEMBERS[1];
const M3: MemberIndex = MEMBERS[2];
const MS: Nanos = 1_000_000;

/// A fault in a load of ten seconds.
#[derive(Clone)]
struct Fault {
    member: MemberIndex,
    action: FaultAction,
    span_ms: [Nanos; 2],
    effects: Vec<FaultEffect>,
    miss: Miss,
}

fn kill(member: MemberIndex, span_ms: [Nanos; 2]) -> Fault {
    let killed = ProcessAction { member, pid: None, operation: ProcessOperation::Kill, result: Ok(ActionOutcome::Done).into(), etcd: None };
    let effects = vec![FaultEffect::ProcessEnded { member, times: 1 }];
    Fault { member, action: FaultAction::Process(killed), span_ms, effects, miss: Miss::Forbidden }
}

fn cut(links: Vec<Link>, effects: &[FaultEffect]) -> Fault {
    Fault { action: FaultAction::Links { links, change: LinkChange::Holding }, effects: effects.to_vec(), ..kill(M2, [2_000, 6_000]) }
}

fn idle(miss: Miss) -> Fault {
    Fault { miss, ..cut(vec![Link::ToMember(M2)], &[]) }
}

fn history(faults: &[Fault], mut events: Vec<Event>) -> Vec<Event> {
    events.extend([(Phase::Measurement, 0), (Phase::LoadOver, 10_000 * MS)].map(|(phase, at)| Event::Phase(PhaseBegan { phase, at })));
    for (member_id, member) in (1..).zip(MEMBERS) {
        let status = MemberStatus { member_id, leader_id: 1, raft_term: 2, ..MemberStatus::default() };
        events.push(Event::Sample(MemberSample { member, at: 0, status: Some(status), took: 0 }));
    }
    for (number, fault) in (0..).zip(faults.iter().cloned()) {
        let [from, until] = fault.span_ms.map(|ms| ms * MS);
        let leader = Some(Leadership { member: LEADER, term: 2 });
        let mut stages = vec![
            (
                0,
                FaultStage::Planned {
                    kind: "fault".into(),
                    target: FaultTarget::Members(TargetRole::Any),
                    due: from,
                    survivable: true,
                    miss: None,
                    by_hand: None,
                },
            ),
            (from, FaultStage::Injected { members: vec![fault.member], actions: vec![fault.action], leader }),
        ];
        stages.extend(fault.effects.iter().map(|effect| (until, FaultStage::Effect(*effect))));
        // The healing takes a while, as it does with the hooks of an existing cluster.
        let healed = until + 500 * MS;
        stages.push((healed, FaultStage::Assessed(Assessment { from, until, had_effect: !fault.effects.is_empty(), miss: fault.miss })));
        stages.push((healed, FaultStage::Healed { actions: Vec::new(), recovered_after: 0 }));
        events.extend(stages.into_iter().map(|(at, stage)| Event::Fault(FaultEvent { fault: number, at, stage })));
    }
    events.push(Event::Ended(Ended { at: 20_000 * MS, interrupted: false, stopped: None }));
    events.sort_by_key(Event::time);
    events
}

fn statistics(faults: &[Fault]) -> Statistics {
    let mut statistics = Statistics::default();
    history(faults, Vec::new()).iter().for_each(|event| statistics.observe(event));
    statistics
}

#[test]
fn a_fault_without_an_effect_is_excused_only_by_the_three_exceptions() {
    let (peer_link, stopped) = (|| vec![Link::Peer { from: LEADER, to: M2 }], FaultEffect::TrafficStopped { bytes: 1 });
    let random_kill = Fault { miss: Miss::AmongRandom, ..kill(M3, [8_000, 9_000]) };
    for (case, faults, expected) in [
        ("with an effect", vec![kill(M2, [1_000, 2_000])], (Tested, None)),
        ("without one", vec![idle(Miss::Forbidden)], (NotTested, Some(Invalid))),
        ("after the load", vec![kill(M2, [10_500, 11_000])], (NotTested, Some(Unknown))),
        ("allowed to miss", vec![idle(Miss::Allowed)], (Skipped, None)),
        ("one of several random faults", vec![idle(Miss::AmongRandom), random_kill], (Skipped, None)),
        ("the only random fault", vec![idle(Miss::AmongRandom), kill(M3, [8_000, 9_000])], (NotTested, Some(Invalid))),
        ("its target is dead", vec![idle(Miss::Forbidden), kill(M2, [1_000, 7_000])], (Skipped, None)),
        ("another member is dead", vec![idle(Miss::Forbidden), kill(M3, [1_000, 7_000])], (NotTested, Some(Invalid))),
        ("its target dies just before the end", vec![idle(Miss::Forbidden), kill(M2, [5_500, 7_000])], (NotTested, Some(Invalid))),
        ("its target is only partitioned", vec![idle(Miss::Forbidden), cut(peer_link(), &[stopped])], (NotTested, Some(Invalid))),
        ("a follower off its link is dead", vec![cut(peer_link(), &[]), kill(M3, [1_000, 7_000])], (NotTested, Some(Invalid))),
        ("two idle faults on one target", vec![idle(Miss::Forbidden), idle(Miss::Forbidden)], (NotTested, Some(Invalid))),
    ] {
        let statistics = statistics(&faults);
        let first = faults::entries(&statistics, Amounts::default(), None).remove(0);
        assert_eq!((first.to_result().status, first.verdict()), expected, "{case}");
    }
}

#[test]
fn a_fault_that_waited_for_others_until_the_load_ended_is_excused_only_if_it_may_miss() {
    let end = 10_000 * MS;
    for (miss, expected) in [(Miss::Allowed, (Skipped, None)), (Miss::Forbidden, (NotTested, Some(Unknown)))] {
        let stages = [
            FaultStage::Planned {
                kind: "fault".into(),
                target: FaultTarget::Members(TargetRole::Any),
                due: 0,
                survivable: true,
                miss: None,
                by_hand: None,
            },
            FaultStage::Assessed(Assessment { from: end, until: end, had_effect: false, miss }),
            FaultStage::NotInjected(ticketcd_history::fault::NotInjected::LoadOver),
        ];
        let events = stages.map(|stage| Event::Fault(FaultEvent { fault: 0, at: end, stage }));
        let mut statistics = Statistics::default();
        history(&[], events.into()).iter().for_each(|event| statistics.observe(event));
        let entry = faults::entries(&statistics, Amounts::default(), None).remove(0);
        assert_eq!((entry.to_result().status, entry.verdict()), expected);
    }
}

#[test]
fn a_fault_after_the_sale_needs_an_excuse_of_its_own() {
    for (first, late, expected) in [
        (Miss::Forbidden, Miss::Forbidden, (NotTested, Some(Unknown))),
        (Miss::AmongRandom, Miss::Forbidden, (NotTested, Some(Unknown))),
        (Miss::Forbidden, Miss::Allowed, (Skipped, None)),
        (Miss::AmongRandom, Miss::AmongRandom, (Skipped, None)),
        (Miss::Forbidden, Miss::AmongRandom, (NotTested, Some(Unknown))),
    ] {
        let target = FaultTarget::Members(TargetRole::Any);
        let stages = [
            FaultStage::Planned { kind: "fault".into(), target, due: 60_000 * MS, survivable: true, miss: Some(late), by_hand: None },
            FaultStage::NotInjected(ticketcd_history::fault::NotInjected::LoadOver),
        ];
        let never_due = stages.map(|stage| Event::Fault(FaultEvent { fault: 1, at: 10_000 * MS, stage }));
        let mut statistics = Statistics::default();
        let met_sale = Fault { miss: first, ..kill(M2, [1_000, 2_000]) };
        history(&[met_sale], never_due.into()).iter().for_each(|event| statistics.observe(event));
        statistics.timeline.faults[1].is_after_sale = true;
        let entry = faults::entries(&statistics, Amounts::default(), None).remove(1);
        assert_eq!((entry.to_result().status, entry.verdict()), expected, "{first:?}, then {late:?}");
    }
}

#[test]
fn random_faults_of_which_none_came_are_not_tested() {
    let statistics = statistics(&[kill(M2, [1_000, 2_000])]);
    let entries = faults::entries(&statistics, Amounts { needs_random_fault: true, ..Amounts::default() }, None);
    assert_eq!(entries.iter().map(Entry::verdict).collect::<Vec<_>>(), [None, Some(Unknown)]);
}

#[test]
fn a_load_that_ends_before_its_duration_or_total_is_marked_whatever_stopped_it() {
    let lasting = |seconds| Amounts { duration: Some(Duration::from_secs(seconds)), ..Amounts::default() };
    let near_quota = LoadStopped::NearQuota { member: Some(M2), database_bytes: 9, quota_bytes: 10, name: None };
    for (amounts, stopped, is_marked) in [
        (lasting(10), None, false),
        (lasting(60), None, true),
        (Amounts { total: Some(1), ..Amounts::default() }, None, true),
        (Amounts::default(), Some(near_quota), true),
    ] {
        let mut statistics = statistics(&[]);
        statistics.stopped = stopped;
        let verdict = entries((&RunResult::default()).into(), &statistics, amounts)[0].verdict();
        assert_eq!(verdict, is_marked.then_some(Unknown), "{amounts:?}");
        let Account { requested, stopped_early, .. } = settle((&RunResult::default()).into(), &statistics, amounts);
        let result = RunResult { requested, stopped_early, ..RunResult::default() };
        assert_eq!((result.stopped_early, result.was_cut_short()), (is_marked, is_marked), "{amounts:?}");
    }
    let tickets =
        Some(TicketsResult { stock: 5, sold: 5, types: 1, types_sold_out: 1, types_sold_out_in_faults: 0, last_sale_seconds: None });
    let result = RunResult { tickets, checks: vec![finding("ledger", Verdict::Violation, &[])], ..RunResult::default() };
    let note = |amounts| planned_end((&result).into(), &statistics(&[]), amounts).map(|note| note.to_string());
    assert_eq!(note(lasting(10)), None);
    assert!(note(lasting(60)).unwrap().contains("stopped early, after a violation"));
    assert!(note(Amounts { ends_sold_out: true, ..Amounts::default() }).unwrap().contains("every ticket was sold"));
    assert_eq!(Note::TotalReached(300).to_string(), "The load ended when it reached 300 operations (load.total).");
}

#[test]
fn a_sale_that_is_to_sell_out_is_unknown_unless_it_did() {
    let statistics = statistics(&[]);
    let verdict = |sold, types_sold_out, total| {
        let tickets =
            Some(TicketsResult { stock: 5, sold, types: 1, types_sold_out, types_sold_out_in_faults: 0, last_sale_seconds: None });
        let result = RunResult { tickets, ..RunResult::default() };
        let amounts = Amounts { ends_sold_out: true, total, ..Amounts::default() };
        entries((&result).into(), &statistics, amounts)[0].verdict()
    };
    assert_eq!([verdict(4, 0, None), verdict(4, 0, Some(0))], [Some(Unknown); 2]);
    assert_eq!([verdict(5, 1, None), verdict(4, 1, None)], [None; 2]);
}

#[test]
fn a_waived_violation_does_not_excuse_a_short_load() {
    let amounts = Amounts { duration: Some(Duration::from_secs(60)), ..Amounts::default() };
    let statistics = statistics(&[]);
    let verdict = |state| {
        let waiver = WaiverResult { issue: "ours".to_owned(), check: "ledger".to_owned(), until: "2026-01-31".to_owned(), state };
        let checks = vec![crate::testing::found_by_ledger("lost_order", "It is lost.")];
        let result = RunResult { checks, known: vec![waiver], ..RunResult::default() };
        entries((&result).into(), &statistics, amounts)[0].verdict()
    };
    assert_eq!([verdict(WaiverState::Waived), verdict(WaiverState::Expired)], [Some(Unknown), None]);
}

#[test]
fn a_sale_that_a_recount_shows_as_sold_out_has_not_stalled() {
    let mut statistics = statistics(&[]);
    statistics.stopped = Some(LoadStopped::Stalled { waited: 10_000 * MS });
    let has_stalled = |sold| {
        let tickets =
            Some(TicketsResult { stock: 5, sold, types: 1, types_sold_out: 1, types_sold_out_in_faults: 0, last_sale_seconds: None });
        let result = RunResult { tickets, checks: vec![finding("divergence", Verdict::Violation, &[])], ..RunResult::default() };
        matches!(load((&result).into(), &statistics, Amounts::default()), Outcome::NotTested(Gap::Stalled, _))
    };
    assert_eq!([has_stalled(4), has_stalled(5)], [true, false]);
}

/// Whether a write lacked a majority, and if so, whether the proxies prove that.
fn lacks_majority(faults: &[Fault], member: MemberIndex, span_ms: [Nanos; 2]) -> Option<bool> {
    let ([sent, done], id) = (span_ms.map(|ms| ms * MS), CallId { worker: 1, sequence: 1 });
    let response = Response { member_id: 1, revision: 7, raft_term: 2, body: ResponseBody::Put { prev_kv: None } };
    let write = vec![
        Event::Invoke(Invoke { id, member, sent, purpose: Purpose::Put, orders: Vec::new(), request: Request::Put(Put::default()) }),
        Event::Return(Return { id, done, outcome: CallOutcome::Ok(response), retried: false }),
    ];
    let members = MEMBERS.map(|member| MemberInfo { name: member.name(), member_id: 1, endpoint: String::new(), log: Some(String::new()) });
    let (mut statistics, mut majority) = (Statistics::default(), Majority::new(&RunInfo { members: members.into(), ..RunInfo::default() }));
    for event in history(faults, write) {
        statistics.observe(&event);
        majority.observe(&event, &statistics.timeline);
    }
    majority.finish(&statistics.timeline).map(|write| write.is_cut_proved)
}

#[test]
fn a_write_is_held_against_the_faults_only_if_it_lies_wholly_inside_them() {
    let (stopped, leaked) = (FaultEffect::TrafficStopped { bytes: 1 }, FaultEffect::TrafficDelivered { bytes: 1 });
    let into_m2 = || vec![Link::Peer { from: LEADER, to: M2 }, Link::Peer { from: M3, to: M2 }];
    let (inside, dead) = ([3_000, 3_010], kill(M3, [1_000, 7_000]));
    for (case, faults, member, write, expected) in [
        ("one dead, and a fake partition", vec![dead.clone(), cut(into_m2(), &[])], LEADER, inside, Some(false)),
        ("a proxy that only counts", vec![cut(into_m2(), &[stopped, leaked])], M2, inside, Some(false)),
        ("a real partition", vec![cut(into_m2(), &[stopped])], M2, inside, Some(true)),
        ("one dead, and a real partition", vec![dead.clone(), cut(into_m2(), &[stopped])], LEADER, inside, Some(true)),
        ("a dead member that responds", vec![dead.clone()], M3, inside, Some(false)),
        ("the majority's side", vec![cut(into_m2(), &[stopped])], LEADER, inside, None),
        ("a way through a third member", vec![cut(into_m2()[..1].to_vec(), &[stopped])], M2, inside, None),
        ("sent before the fault", vec![cut(into_m2(), &[stopped])], M2, [1_990, 3_000], None),
        ("acknowledged during the healing", vec![dead], M3, [6_000, 7_200], None),
    ] {
        assert_eq!(lacks_majority(&faults, member, write), expected, "{case}");
    }
}
