use ticketcd_history::MemberIndex;
use ticketcd_history::call::CallId;
use ticketcd_history::event::{FaultEvent, FaultStage, PhaseBegan};
use ticketcd_history::program::{ProgramChange, ProgramEvent};
use ticketcd_history::request::{Answer, AnswerBody, Put, Range};

use super::*;
use crate::measuring::statistics::Statistics;

const MILLISECOND: Nanos = 1_000_000;

fn put() -> Request {
    Request::Put(Put::default())
}

fn get() -> Request {
    Request::Range(Range::default())
}

fn ok() -> CallOutcome {
    CallOutcome::Ok(Answer { revision: 7, body: AnswerBody::Put { prev_kv: None }, member_id: 1, raft_term: 2 })
}

fn timeout() -> CallOutcome {
    CallOutcome::Unknown { code: CallOutcome::TIMEOUT.to_owned(), message: String::new() }
}

/// A load of ten seconds. Times are in milliseconds.
#[derive(Default)]
struct Load {
    events: Vec<(Nanos, Event)>,
    faults: u32,
}

impl Load {
    fn call(&mut self, request: Request, (sent, done): (u64, u64), outcome: CallOutcome, retried: bool) {
        let id = CallId { worker: self.events.len() as u32, sequence: 1 };
        let invoke = Invoke { id, member: MemberIndex(0), sent: sent * MILLISECOND, purpose: Purpose::Put, orders: Vec::new(), request };
        self.events.push((sent, Event::Invoke(invoke)));
        self.events.push((done, Event::Return(Return { id, done: done * MILLISECOND, outcome, retried })));
    }

    /// A request that succeeds every 10 ms, from the first moment to the last.
    fn serve(&mut self, request: fn() -> Request, first: u64, last: u64) {
        (first..=last).step_by(10).for_each(|done| self.call(request(), (done - 2, done), ok(), false));
    }

    fn fault(&mut self, from: u64, until: u64) {
        let injected = FaultStage::Injected { members: Vec::new(), actions: Vec::new(), leader: None };
        let healed = FaultStage::Healed { actions: Vec::new(), recovered_after: 0 };
        for (at, stage) in [(from, injected), (until, healed)] {
            self.events.push((at, Event::Fault(FaultEvent { fault: self.faults, at: at * MILLISECOND, stage })));
        }
        self.faults += 1;
    }

    fn statistics(mut self) -> Statistics {
        for (at, phase) in [(0, Phase::Steady), (10_000, Phase::LoadOver)] {
            self.events.push((at, Event::Phase(PhaseBegan { phase, at: at * MILLISECOND })));
        }
        self.events.sort_by_key(|(at, _)| *at);
        let mut statistics = Statistics::default();
        self.events.iter().for_each(|(_, event)| statistics.observe(event));
        statistics
    }
}

/// The outages of writes and of reads in milliseconds, and the failed requests.
fn figures(statistics: &Statistics, window: &str) -> (Option<u64>, Option<u64>, u64) {
    let timeline = &statistics.timeline;
    let window = timeline.windows().into_iter().find(|candidate| candidate.name == window).unwrap();
    let result = statistics.outages.of(&window, timeline);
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
fn a_shop_that_is_sold_out_is_not_down() {
    let mut load = Load::default();
    load.serve(put, 10, 2_000);
    load.serve(get, 5, 9_995);
    assert_eq!(figures(&load.statistics(), "steady"), (Some(10), Some(10), 0));
}

#[test]
fn writes_that_fail_or_wait_are_down_while_reads_succeed() {
    for (waited, outcome, failed) in [((2_002, 2_003), timeout(), 1), ((2_002, 12_000), ok(), 0)] {
        let mut load = Load::default();
        load.serve(put, 10, 2_000);
        load.call(put(), waited, outcome, false);
        load.serve(get, 5, 9_995);
        assert_eq!(figures(&load.statistics(), "steady"), (Some(8_000), Some(10), failed));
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
    let refused = |message: &str| CallOutcome::Refused { code: String::new(), message: message.to_owned() };
    let mut load = Load::default();
    load.serve(get, 10, 10_000);
    load.call(get(), (100, 101), refused("etcdserver: no leader"), true);
    load.call(get(), (200, 201), refused("etcdserver: mvcc: required revision has been compacted"), false);
    let statistics = load.statistics();
    let availability = statistics.outages.of_load(&statistics.timeline).unwrap();
    assert_eq!(availability.sentence(), "longest: linearizable reads 10 ms; no request failed, 1 retried");
}

fn load_of_program() -> Load {
    let started = ProgramEvent { at: 0, change: ProgramChange::Started { process: 1 } };
    Load { events: vec![(0, Event::Program(started))], faults: 0 }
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
