use ticketcd_history::MemberIndex;
use ticketcd_history::annotation::QueryClosed;
use ticketcd_history::call::CallId;
use ticketcd_history::driver::Paused;
use ticketcd_history::event::{Ended, FaultEvent, FaultStage, MemberSample, MemberStatus, PhaseBegan};
use ticketcd_history::fault::{Leadership, ProcessOperation};
use ticketcd_history::metrics::HostSample;
use ticketcd_history::program::{ProgramChange, ProgramEvent};
use ticketcd_history::request::{Put, Range, Response, ResponseBody};

use super::*;
use crate::measuring::statistics::Statistics;
use crate::testing::done_to;

pub(super) const MILLISECOND: Nanos = 1_000_000;

pub(super) fn put() -> Request {
    Request::Put(Put::default())
}

pub(super) fn get() -> Request {
    Request::Range(Range::default())
}

pub(super) fn ok() -> CallOutcome {
    CallOutcome::Ok(Response { revision: 7, body: ResponseBody::Put { prev_kv: None }, member_id: 1, raft_term: 2 })
}

pub(super) fn timeout() -> CallOutcome {
    CallOutcome::Unknown { code: CallOutcome::TIMEOUT.to_owned(), message: String::new() }
}

/// A load of ten seconds. Times are in milliseconds.
#[derive(Default)]
pub(super) struct Load {
    pub(super) events: Vec<(Nanos, Event)>,
    faults: u32,
    may_idle: bool,
}

impl Load {
    pub(super) fn call(&mut self, request: Request, (sent, done): (u64, u64), outcome: CallOutcome, retried: bool) {
        let id = CallId { worker: self.events.len() as u32, sequence: 1 };
        let invoke = Invoke { id, member: MemberIndex(0), sent: sent * MILLISECOND, purpose: Purpose::Put, orders: Vec::new(), request };
        self.events.push((sent, Event::Invoke(invoke)));
        self.events.push((done, Event::Return(Return { id, done: done * MILLISECOND, outcome, retried })));
    }

    /// A request that succeeds every 10 ms, from the first moment to the last.
    pub(super) fn serve(&mut self, request: fn() -> Request, first: u64, last: u64) {
        (first..=last).step_by(10).for_each(|done| self.call(request(), (done - 2, done), ok(), false));
    }

    pub(super) fn fault(&mut self, from: u64, until: u64) {
        self.fault_on(&[0], from, until);
    }

    /// A fault on these members, injected while m1 leads.
    pub(super) fn fault_on(&mut self, members: &[u8], from: u64, until: u64) {
        let leader = Some(Leadership { member: MemberIndex(0), term: 2 });
        let injected = FaultStage::Injected { members: members.iter().copied().map(MemberIndex).collect(), actions: Vec::new(), leader };
        let healed = FaultStage::Healed { actions: Vec::new(), recovered_after: 0 };
        for (at, stage) in [(from, injected), (until, healed)] {
            self.events.push((at, Event::Fault(FaultEvent { fault: self.faults, at: at * MILLISECOND, stage })));
        }
        self.faults += 1;
    }

    /// Every 200 ms, three members report a leader (1 to 3) and their applied term, or do not respond.
    pub(super) fn report(&mut self, first: u64, last: u64, leader: Option<(u64, u64)>) {
        for (at, member) in (first..=last).step_by(200).flat_map(|at| (0..3).map(move |member| (at, member))) {
            let member_id = u64::from(member) + 1;
            let status = leader.map(|(leader_id, raft_term)| MemberStatus { member_id, leader_id, raft_term, ..MemberStatus::default() });
            self.events.push((at, Event::Sample(MemberSample { member: MemberIndex(member), at: at * MILLISECOND, status, took: 0 })));
        }
    }

    /// A write that takes a second ends every 10 ms, from the first moment to the last.
    fn serve_from_queue(&mut self, first: u64, last: u64) {
        (first..=last).step_by(10).for_each(|done| self.call(put(), (done.saturating_sub(1_000), done), ok(), false));
    }

    pub(super) fn statistics(mut self) -> Statistics {
        self.events.push((10_000, Event::Ended(Ended { at: 10_000 * MILLISECOND, interrupted: false, stopped: None })));
        for (at, phase) in [(0, Phase::Measurement), (10_000, Phase::LoadOver)] {
            self.events.push((at, Event::Phase(PhaseBegan { phase, at: at * MILLISECOND })));
        }
        self.events.sort_by_key(|(at, _)| *at);
        let mut statistics = Statistics::default();
        statistics.outages.may_idle = self.may_idle;
        self.events.iter().for_each(|(_, event)| statistics.observe(event));
        statistics
    }
}

/// The outages of writes and of reads in milliseconds, and the failed requests. For a fault, they are its share in the table.
pub(super) fn figures(statistics: &Statistics, window: &str) -> (Option<u64>, Option<u64>, u64) {
    let timeline = &statistics.timeline;
    let window = timeline.windows().into_iter().find(|candidate| candidate.name == window.into()).unwrap();
    let result = statistics.outages.measure(&window, &statistics.outages.context(timeline, Charge::Share));
    let length = |outage: Outage| (outage.seconds * 1e3).round() as u64;
    (result.write_outage.map(length), result.read_outage.map(length), result.failed_requests)
}

#[test]
fn an_outage_and_its_timeouts_belong_to_their_fault_although_they_outlast_it() {
    let mut load = Load::default();
    load.serve(put, 10, 2_990);
    load.fault(3_000, 3_500);
    load.call(put(), (2_995, 4_995), timeout(), false);
    load.call(put(), (3_400, 5_400), timeout(), false);
    load.serve(put, 4_150, 10_000);
    load.fault(5_000, 6_000);
    let statistics = load.statistics();
    assert_eq!(figures(&statistics, "steady"), (Some(1_160), None, 2));
    assert_eq!(figures(&statistics, "during fault 1"), (Some(1_160), None, 2));
    assert_eq!(figures(&statistics, "before fault 1").0, Some(10));
    assert_eq!(figures(&statistics, "after fault 1"), (Some(650), None, 0));
    assert_eq!(figures(&statistics, "during fault 2"), (Some(10), None, 0));
    let whole = statistics.outages.of_load(&statistics.timeline).unwrap();
    assert_eq!(whole.whole.write_outage.unwrap().start_seconds, 2.99);
    let writes: Vec<u64> = whole.intervals[29..43].iter().map(|interval| interval.writes).collect();
    assert_eq!((whole.interval_seconds, writes), (0.1, vec![10, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 5, 10]));
}

#[test]
fn the_time_in_which_a_class_does_not_tap_is_no_outage() {
    let mut load = Load { may_idle: true, ..Load::default() };
    load.call(put(), (1_500, 1_502), ok(), false);
    load.fault(3_000, 8_000);
    load.call(put(), (6_000, 6_400), ok(), false);
    assert_eq!(figures(&load.statistics(), "during fault 1").0, Some(400));
}

#[test]
fn a_shop_that_is_sold_out_is_not_down() {
    let mut load = Load::default();
    load.serve(put, 10, 2_000);
    load.serve(get, 5, 9_995);
    assert_eq!(figures(&load.statistics(), "steady"), (Some(10), Some(10), 0));
}

#[test]
fn writes_that_fail_or_wait_are_down_while_reads_succeed() {
    for (waited, outcome, outage, failed) in [((2_002, 2_003), timeout(), 8_000, 1), ((2_002, 12_000), ok(), 10_000, 0)] {
        let mut load = Load::default();
        load.serve(put, 10, 2_000);
        load.call(put(), waited, outcome, false);
        load.serve(get, 5, 9_995);
        assert_eq!(figures(&load.statistics(), "steady"), (Some(outage), Some(10), failed));
    }
}

#[test]
fn writes_are_down_while_their_clients_wait_for_the_reads_before_them() {
    let mut load = Load::default();
    load.serve(put, 10, 2_000);
    load.call(get(), (2_001, 3_500), ok(), false);
    load.serve(put, 3_510, 10_000);
    assert_eq!(figures(&load.statistics(), "steady"), (Some(1_500), Some(1_500), 0));
}

#[test]
fn neither_a_retried_attempt_nor_an_error_of_the_api_is_a_failed_request() {
    let refused = |message: &str| CallOutcome::Refused { code: "Unknown".to_owned(), message: message.to_owned() };
    let mut load = Load::default();
    load.serve(get, 10, 10_000);
    load.call(get(), (100, 101), refused("etcdserver: no leader"), true);
    load.call(get(), (200, 201), refused("etcdserver: mvcc: required revision has been compacted"), false);
    load.call(put(), (10_300, 10_301), refused("election: not leader"), false);
    let statistics = load.statistics();
    let availability = statistics.outages.of_load(&statistics.timeline).unwrap();
    assert_eq!(availability.sentence(), "longest: linearizable reads ≤10 ms; no request failed because of an outage, 1 retried");
}

fn load_of_program() -> Load {
    let started = ProgramEvent { at: 0, change: ProgramChange::Started { process: 1 } };
    Load { events: vec![(0, Event::Program(started))], faults: 0, may_idle: false }
}

#[test]
fn the_pauses_of_a_slow_program_are_no_outage_even_under_a_fault() {
    let mut load = load_of_program();
    for sent in [100, 2_000, 9_000] {
        load.call(put(), (sent, sent + 5), ok(), false);
    }
    load.fault(3_000, 4_000);
    assert_eq!(figures(&load.statistics(), "steady").0, Some(5));
}

#[test]
fn a_busy_program_that_a_fault_silences_has_an_outage() {
    let mut load = load_of_program();
    load.serve(put, 10, 3_000);
    load.fault(3_000, 4_000);
    load.serve(put, 5_000, 10_000);
    assert_eq!(figures(&load.statistics(), "steady").0, Some(2_000));
}

/// The longest time without a leader, in milliseconds.
pub(super) fn without_leader(statistics: &Statistics, window: &str) -> Option<u64> {
    let window = statistics.timeline.windows().into_iter().find(|candidate| candidate.name == window.into()).unwrap();
    statistics.outages.in_window(&window, &statistics.timeline).leader_outage.map(|outage| (outage.seconds * 1e3).round() as u64)
}

fn leaders(statistics: &Statistics) -> Vec<String> {
    let periods = statistics.outages.leader_periods(&statistics.timeline).into_iter();
    periods
        .map(|period| format!("{} in term {}: {} to {}", period.member, period.term, period.from_seconds, period.until_seconds))
        .collect()
}

#[test]
fn responses_from_the_queue_hide_neither_a_write_outage_nor_a_partitioned_leader() {
    let mut load = Load::default();
    load.serve_from_queue(10, 3_990);
    load.fault(3_005, 6_000);
    load.serve(put, 4_500, 10_000);
    load.report(0, 4_000, Some((1, 2)));
    load.report(4_200, 4_200, Some((2, 2)));
    load.report(4_400, 10_000, Some((2, 3)));
    let statistics = load.statistics();
    for window in ["steady", "during fault 1"] {
        assert_eq!((figures(&statistics, window).0, without_leader(&statistics, window)), (Some(1_500), Some(1_395)), "{window}");
    }
    assert_eq!(without_leader(&statistics, "before fault 1"), Some(0));
    assert_eq!(leaders(&statistics), ["m1 in term 2: 0 to 3.005", "m2 in term 3: 4.4 to 10"]);
}

#[test]
fn a_queue_is_no_outage_under_a_fault_that_leaves_the_quorum_alone() {
    let mut load = Load::default();
    load.serve_from_queue(10, 10_000);
    load.report(0, 10_000, Some((1, 2)));
    load.fault_on(&[2], 3_005, 6_000);
    let statistics = load.statistics();
    assert_eq!((figures(&statistics, "during fault 1").0, without_leader(&statistics, "during fault 1")), (Some(10), Some(0)));
}

#[test]
fn members_that_are_slow_to_report_have_a_leader_while_new_requests_succeed() {
    for (is_serving, expected, periods) in [(true, 0, 1), (false, 2_000, 2)] {
        let mut load = Load::default();
        load.report(0, 2_800, Some((1, 2)));
        load.report(3_000, 4_800, None);
        load.report(5_000, 10_000, Some((1, 2)));
        load.serve(put, 10, if is_serving { 10_000 } else { 2_990 });
        let statistics = load.statistics();
        assert_eq!((without_leader(&statistics, "steady"), leaders(&statistics).len()), (Some(expected), periods));
    }
}

#[test]
fn an_outage_is_not_charged_to_a_lasting_fault_that_the_cluster_was_surviving() {
    let mut load = Load::default();
    load.fault_on(&[0, 1, 2], 1, 9_000);
    load.serve(put, 10, 2_990);
    load.fault(3_000, 5_000);
    load.serve(put, 4_500, 10_000);
    let statistics = load.statistics();
    assert_eq!(["during fault 1", "during fault 2"].map(|window| figures(&statistics, window).0), [Some(10), Some(1_510)]);
    assert_eq!(without_leader(&statistics, "steady"), None, "no member was sampled");
}

#[test]
fn an_outage_belongs_to_the_later_fault_even_if_that_takes_a_moment_to_act() {
    let mut load = Load::default();
    load.fault(1_000, 9_000);
    load.serve(put, 10, 3_050);
    load.fault(3_000, 5_000);
    load.serve(put, 4_500, 10_000);
    let statistics = load.statistics();
    assert_eq!(["during fault 1", "during fault 2"].map(|window| figures(&statistics, window).0), [Some(10), Some(1_450)]);
}

#[test]
fn the_metrics_during_a_fault_include_what_the_table_charges_to_another() {
    let mut load = Load::default();
    load.report(0, 10_000, Some((1, 2)));
    load.serve(put, 10, 2_990);
    load.fault_on(&[2], 2_995, 7_000);
    load.call(put(), (3_100, 5_100), timeout(), false);
    load.serve(put, 6_000, 10_000);
    load.events.push((1, Event::Sample(MemberSample { member: MemberIndex(4), at: 0, status: None, took: 0 })));
    load.fault(3_000, 7_000);
    let statistics = load.statistics();
    let of_follower = |charge| {
        let cost = statistics.outages.by_fault(&statistics.timeline, charge).remove(0).unwrap();
        (cost.write_outage.unwrap().seconds, cost.failed_requests)
    };
    assert_eq!([Charge::Share, Charge::InFull].map(of_follower), [(0.01, 0), (3.01, 1)]);
}

#[test]
fn an_election_counts_even_if_it_ends_after_the_load_or_never() {
    for (elected, expected) in [(Some((2, 3)), (1.0, false)), (None, (0.0, true))] {
        let mut load = Load::default();
        load.report(0, 9_400, Some((1, 2)));
        load.report(9_600, 10_400, None);
        load.report(10_600, 11_000, elected);
        let changes =
            crate::measuring::metrics::measure("leader_changes".parse().unwrap(), &"steady".into(), &load.statistics(), &[]).unwrap();
        assert_eq!((changes.value, changes.is_lower_bound()), expected);
    }
}

#[test]
fn an_outage_that_outlasts_the_load_is_a_lower_bound() {
    for (healed, served_again, expected) in [(14_000, 14_000, (2.0, true)), (8_500, 9_000, (1.0, false))] {
        let mut load = Load::default();
        load.serve(put, 10, 8_000);
        load.fault(8_000, healed);
        load.serve(put, served_again, 14_000);
        let statistics = load.statistics();
        let outage = statistics.outages.of_load(&statistics.timeline).unwrap().whole.write_outage.unwrap();
        assert_eq!((outage.seconds, outage.is_lower_bound), expected);
    }
}

#[test]
fn an_outage_that_outlasts_the_load_needs_no_fault() {
    for (last_served, outcome, expected) in [(8_800, timeout(), (1.2, true)), (8_800, ok(), (6.0, false)), (9_990, ok(), (0.01, false))] {
        let mut load = Load::default();
        load.serve(put, 10, last_served);
        load.call(put(), (last_served + 5, 14_800), outcome, false);
        let statistics = load.statistics();
        let outage = statistics.outages.of_load(&statistics.timeline).unwrap().whole.write_outage.unwrap();
        assert_eq!((outage.seconds, outage.is_lower_bound), expected);
    }
}

#[test]
fn a_late_timeout_at_one_member_is_no_outage_while_the_others_serve() {
    let mut load = Load::default();
    load.serve(put, 10, 9_990);
    load.call(put(), (9_995, 14_800), timeout(), false);
    let statistics = load.statistics();
    let outage = statistics.outages.of_load(&statistics.timeline).unwrap().whole.write_outage.unwrap();
    assert_eq!((outage.seconds, outage.is_lower_bound), (0.01, false));
}

#[test]
fn reads_after_the_load_do_not_give_a_load_of_writes_a_read_outage() {
    let mut load = Load::default();
    load.serve(put, 10, 10_000);
    load.call(get(), (10_001, 10_002), ok(), false);
    assert_eq!(figures(&load.statistics(), "steady"), (Some(10), None, 0));
}

#[test]
fn an_outage_in_the_last_moments_is_a_lower_bound_if_the_leader_is_gone() {
    let mut load = Load::default();
    load.serve(put, 10, 9_940);
    load.fault(9_945, 12_000);
    load.call(put(), (9_950, 9_960), timeout(), false);
    load.report(0, 9_800, Some((1, 2)));
    load.report(9_950, 10_950, None);
    load.report(11_100, 12_000, Some((2, 3)));
    let mut statistics = load.statistics();
    statistics.timeline.last = 12_000 * MILLISECOND;
    let whole = statistics.outages.of_load(&statistics.timeline).unwrap().whole;
    let outages = [whole.write_outage, whole.leader_outage].map(|outage| outage.map(|outage| (outage.seconds, outage.is_lower_bound)));
    assert_eq!(outages, [Some((0.06, true)), Some((1.155, false))], "the next leader was seen after the load");
}

#[test]
fn a_leader_that_keeps_its_role_is_not_lost_because_its_followers_are_silent() {
    for (leader_id, are_paused, expected) in [(1, false, 0), (0, false, 2_000), (1, true, 2_000)] {
        let mut load = Load::default();
        if are_paused {
            let actions = [1, 2].map(|member| done_to(member, ProcessOperation::Pause)).to_vec();
            let stage = FaultStage::Injected { members: Vec::new(), actions, leader: None };
            load.events.push((3_000, Event::Fault(FaultEvent { fault: 0, at: 3_000 * MILLISECOND, stage })));
        }
        load.report(0, 2_800, Some((1, 2)));
        load.report(3_000, 4_800, None);
        for (_, event) in &mut load.events {
            if let Event::Sample(MemberSample { member: MemberIndex(0), status: status @ None, .. }) = event {
                *status = Some(MemberStatus { member_id: 1, leader_id, raft_term: 2, ..MemberStatus::default() });
            }
        }
        load.report(5_000, 10_000, Some((1, 2)));
        load.serve(put, 10, 2_990);
        assert_eq!(without_leader(&load.statistics(), "steady"), Some(expected));
    }
}

#[test]
fn a_wait_that_was_given_up_on_purpose_is_no_failed_request() {
    let down = CallOutcome::Refused { code: "Unavailable".to_owned(), message: "tcp connect error: Connection refused".to_owned() };
    for (outcome, responded, failed) in
        [(timeout(), Some(true), 0), (timeout(), Some(false), 1), (timeout(), None, 1), (down, Some(true), 1)]
    {
        let (mut load, purpose) = (Load::default(), Purpose::Lock);
        load.call(Request::Lock { name: "lock".into(), lease: 1 }, (100, 180), outcome, false);
        if let (_, Event::Invoke(invoke)) = &mut load.events[0] {
            invoke.purpose = purpose;
        }
        let closed = |responded| QueryClosed { worker: 0, purpose, due: 0, sent: 0, done: 180 * MILLISECOND, responded };
        load.events.extend(responded.map(|responded| (181, Event::QueryClosed(closed(responded)))));
        assert_eq!(figures(&load.statistics(), "steady").2, failed, "{responded:?}");
    }
}

#[test]
fn an_outage_that_a_fault_begins_just_before_the_end_of_the_load_is_followed_to_its_end() {
    let mut load = Load::default();
    load.serve(put, 10, 9_950);
    load.fault(9_955, 11_500);
    load.call(put(), (9_960, 11_450), ok(), false);
    assert_eq!(figures(&load.statistics(), "steady").0, Some(1_500));
}

#[test]
fn no_outage_begins_before_the_first_request() {
    let mut load = Load::default();
    load.fault(1, 3_000);
    load.call(put(), (1_200, 1_500), ok(), false);
    load.serve(put, 1_510, 10_000);
    let statistics = load.statistics();
    assert_eq!(["steady", "during fault 1"].map(|window| figures(&statistics, window).0), [Some(300); 2]);
}

#[test]
fn an_outage_without_the_probe_is_an_upper_bound_unless_it_is_a_programs_own() {
    for (mut load, expected) in [(Load::default(), "≤3.1 s"), (load_of_program(), "3.1 s")] {
        load.serve(put, 10, 1_990);
        load.fault(2_000, 4_000);
        load.call(put(), (1_995, 5_000), timeout(), false);
        load.serve(put, 5_060, 9_990);
        let statistics = load.statistics();
        let cost = statistics.outages.by_fault(&statistics.timeline, Charge::Share).remove(0).unwrap();
        assert_eq!(cost.write_outage.unwrap().length(), expected);
    }
}

#[test]
fn a_write_between_two_faults_ends_the_first_outage_although_its_response_follows_the_second_fault() {
    let mut load = Load::default();
    load.serve(put, 10, 1_600);
    load.fault(1_601, 6_000);
    load.fault(3_000, 6_000);
    load.call(put(), (2_950, 3_020), ok(), false);
    load.serve(put, 4_500, 10_000);
    let statistics = load.statistics();
    assert_eq!(
        ["steady", "during fault 1", "during fault 2"].map(|window| figures(&statistics, window).0),
        [1_550, 1_420, 1_550].map(Some)
    );
}

#[test]
fn a_silent_leader_still_leads_while_a_majority_follows_it() {
    let without_leader = |silent_members: u8| {
        let mut load = Load::default();
        load.report(0, 10_000, Some((1, 2)));
        for (at, event) in &mut load.events {
            if let Event::Sample(sample) = event
                && sample.member.0 < silent_members
                && (2_000..6_000).contains(at)
            {
                sample.status = None;
            }
        }
        load.serve(put, 10, 2_000);
        load.serve(put, 6_000, 10_000);
        let statistics = load.statistics();
        statistics.outages.of_load(&statistics.timeline).unwrap().whole.leader_outage.unwrap().seconds.round()
    };
    assert_eq!([1, 2].map(without_leader), [0.0, 4.0]);
}

#[test]
fn an_old_run_shows_a_pause_of_ticketcd_only_in_its_samples() {
    let mut load = Load::default();
    load.serve(put, 10, 1_000);
    load.serve(put, 9_000, 10_000);
    for (at, late_ms) in [(3_500, 0), (6_000, 1_500)] {
        load.events.push((at, Event::Host(HostSample { at: at * MILLISECOND, own_late_us: late_ms * 1_000, ..HostSample::default() })));
    }
    assert_eq!(figures(&load.statistics(), "steady").0, Some(6_500));
}

fn own_pause(from_ms: u64, until_ms: u64) -> Event {
    Event::Paused(Paused { from: from_ms * MILLISECOND, until: until_ms * MILLISECOND, driver: None })
}

#[test]
fn a_pause_of_ticketcd_is_not_an_outage_unless_a_fault_was_in_force() {
    let outage = |late_ms: u64, has_fault: bool| {
        let mut load = Load::default();
        load.serve(put, 10, 2_500);
        load.serve(put, 8_520, 10_000);
        load.events.push((8_500, own_pause(8_500 - late_ms, 8_500)));
        if has_fault {
            load.fault(2_400, 8_000);
        }
        figures(&load.statistics(), "steady").0
    };
    assert_eq!([outage(6_000, false), outage(0, false), outage(6_000, true)], [Some(20), Some(6_020), Some(6_020)]);
}

#[test]
fn an_outage_counts_on_both_sides_of_a_pause_of_ticketcd() {
    let mut load = Load::default();
    load.serve(put, 10, 1_000);
    load.serve(put, 9_000, 10_000);
    load.events.push((6_000, own_pause(4_500, 6_000)));
    assert_eq!(figures(&load.statistics(), "steady").0, Some(6_500));
}

#[test]
fn a_fault_is_not_charged_with_the_outage_before_it() {
    let mut load = Load::default();
    load.serve(put, 10, 3_000);
    load.fault(3_000, 6_000);
    load.fault(5_500, 6_500);
    load.serve(put, 6_000, 10_000);
    let statistics = load.statistics();
    assert_eq!(["during fault 1", "during fault 2"].map(|window| figures(&statistics, window).0), [Some(3_000), Some(500)]);
}

#[test]
fn an_outage_that_only_a_retry_after_the_load_ends_is_a_lower_bound() {
    let mut load = Load::default();
    load.serve(put, 10, 8_000);
    load.fault(8_000, 9_500);
    load.call(put(), (8_001, 11_001), timeout(), true);
    load.call(put(), (11_002, 11_005), ok(), false);
    let statistics = load.statistics();
    let outage = statistics.outages.of_load(&statistics.timeline).unwrap().whole.write_outage.unwrap();
    assert_eq!((outage.seconds, outage.is_lower_bound), (2.0, true));
}
