//! On random runs, the statements agree with each other, and losing evidence never makes an objective look met.

use itertools::iproduct;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use ticketcd_base::terminal::Screen;
use ticketcd_history::annotation::{OrderClosed, OrderOutcome, Purpose, QueryClosed};
use ticketcd_history::call::{CallId, CallOutcome, Invoke, Return};
use ticketcd_history::event::{Event, FaultEvent, FaultStage};
use ticketcd_history::impact::{HeldBack, Impact};
use ticketcd_history::metrics::{Bucket, MemberMetrics, MetricsSample};
use ticketcd_history::request::{
    Compare, CompareTarget, Put, Range, RangeResponse, Relation, Request, Response, ResponseBody, ResponseOp, Txn, TxnOp, TxnResponse,
};
use ticketcd_history::{Blob, MemberIndex, Nanos, OrderKey};

use super::history::{History, MS, OPEN_LOOP, Run, failure, timeout};
use crate::deciding::objectives::ObjectiveOutcome::{Met, Missed, Unknown};
use crate::deciding::statement::claims;
use crate::deciding::statement::requests::Gap;
use crate::measuring::attempts::AttemptsResult;
use crate::measuring::bottleneck::LimitKind;
use crate::measuring::coverage::Guarantee;
use crate::measuring::failure_tally::MainCause;
use crate::measuring::orders::OrderCounts;
use crate::rendering::findings::Verbosity;
use crate::rendering::matrix::MatrixRow;
use crate::rendering::summary;

const LENGTH_MS: u64 = 4_000;
/// The operations of `kv` (three mixes), `kubernetes`, `api` and the shop (two mixes).
const MIXES: [&[Purpose]; 7] = [
    &[Purpose::Put],
    &[Purpose::Range],
    &[Purpose::Put, Purpose::Range],
    &[Purpose::Update, Purpose::Get],
    &[Purpose::Lease, Purpose::Lock, Purpose::Put],
    &[Purpose::Purchase],
    &[Purpose::Purchase, Purpose::Search],
];
/// The scenario of a program has arrivals too, but they are not used.
const PROGRAM: &str = "constant = { rate = 1 }";
const LOOPS: [&str; 3] = [OPEN_LOOP, "closed = {}", PROGRAM];
/// What each operation relies on, in the words of the line `Untested`.
const RELIED_ON: [(&[Purpose], &str); 4] = [
    (&[Purpose::Put, Purpose::Update, Purpose::Purchase], "writes"),
    (&[Purpose::Range, Purpose::Get, Purpose::Search], "linearizable reads"),
    (&[Purpose::Lease], "leases"),
    (&[Purpose::Lock], "locks"),
];
/// When a fault stops the cluster, and when it is healed: never, at the start, in the middle, and beyond the end.
const FAULTS_MS: [Option<(u64, u64)>; 4] = [None, Some((0, 900)), Some((1_500, 2_400)), Some((3_600, 4_800))];
const OBJECTIVES: [&str; 10] = [
    "outage.write.max below 500ms",
    "outage.read.max below 500ms",
    "put.response.max below 500ms",
    "range.response.p90 below 20ms",
    "purchase.response.p90 below 500ms",
    "operations_per_second above 24",
    "purchases_per_second above 17",
    "lock.response.max below 500ms",
    "members.fsync.max below 512ms",
    "members.fsync.max below 512ms during fault 1",
];

/// Evidence that a record may lack.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Loss {
    Nothing,
    /// Clients give up after 300 ms.
    SlowResponses,
    /// The member whose disk stalls cannot be read.
    MemberMetrics,
    /// The fault is missing from the history.
    Fault,
}

impl History {
    /// One request. `compares_hold` is none if it times out.
    fn request(&mut self, purpose: Purpose, orders: Vec<OrderKey>, [sent, done]: [Nanos; 2], compares_hold: Option<bool>) {
        let id = CallId { worker: self.workers, sequence: 1 };
        let (request, body) = match purpose {
            Purpose::Put => (Request::Put(Put::default()), ResponseBody::Put { prev_kv: None }),
            Purpose::Update | Purpose::Purchase => {
                let (key, range_end) = Default::default();
                let compares = vec![Compare { key, range_end, target: CompareTarget::Version(0), relation: Relation::Equal }];
                let succeeded = compares_hold == Some(true);
                let put = succeeded.then_some(TxnResponse { revision: 1, body: ResponseOp::Put { prev_kv: None } });
                let txn = Txn { compares, success: vec![TxnOp::Put(Put::default())], ..Txn::default() };
                (Request::Txn(txn), ResponseBody::Txn { succeeded, responses: Vec::from_iter(put) })
            }
            Purpose::Lease => (Request::LeaseGrant { id: 0, ttl: 60 }, ResponseBody::Lease { id: self.workers.into(), ttl: 60 }),
            Purpose::Lock => (Request::Lock { name: Blob::default(), lease: 1 }, ResponseBody::Lock { key: Blob::default() }),
            _ => (Request::Range(Range::default()), ResponseBody::Range(RangeResponse::default())),
        };
        let outcome = compares_hold.map_or_else(timeout, |_| CallOutcome::Ok(Response { member_id: 1, revision: 1, raft_term: 1, body }));
        self.events.push(Event::Invoke(Invoke { id, member: MemberIndex(0), sent, purpose, orders, request }));
        self.events.push(Event::Return(Return { id, done, outcome, retried: false }));
    }

    /// An operation that consists of one request.
    fn operation(&mut self, purpose: Purpose, [sent, done]: [Nanos; 2], compares_hold: Option<bool>) {
        let order = (purpose == Purpose::Purchase).then(|| self.place_order(sent));
        self.workers += 1;
        self.request(purpose, Vec::from_iter(order), [sent, done], compares_hold);
        let outcome = match compares_hold {
            Some(true) => OrderOutcome::Sold { revision: 1 },
            Some(false) => OrderOutcome::Conflict,
            None => OrderOutcome::Unknown,
        };
        let query = QueryClosed { worker: self.workers, purpose, due: sent, sent, done, responded: compares_hold.is_some() };
        let closed =
            order.map(|order| Event::OrderClosed(OrderClosed { order, done, outcome, paid_cents: 0, attempts: 1, seats: Vec::new() }));
        self.events.push(closed.unwrap_or(Event::QueryClosed(query)));
    }
}

fn random_run(seed: u64, mix: &[Purpose], arrivals: &'static str, fault: Option<(u64, u64)>, loss: Loss) -> Run {
    let (mut random, mut history) = (ChaCha8Rng::seed_from_u64(seed), History::lasting(LENGTH_MS * MS));
    (history.arrivals, history.is_program) = (Some(arrivals), arrivals == PROGRAM);
    if let Some((from, until)) = fault.filter(|_| loss != Loss::Fault) {
        history.fault(from * MS, until * MS);
    }
    for sent in (0..LENGTH_MS).step_by(40) {
        let (purpose, took, holds) = (mix[random.random_range(0..mix.len())], random.random_range(1..30), random.random_bool(0.7));
        let done = fault.filter(|(from, until)| (*from..*until).contains(&(sent + took))).map_or(sent, |(_, until)| until) + took;
        let gives_up = loss == Loss::SlowResponses && done > sent + 300;
        history.operation(purpose, [sent * MS, if gives_up { sent + 300 } else { done } * MS], (!gives_up).then_some(holds));
    }
    // The key that a client reads back when it closes.
    history.workers += 1;
    history.request(Purpose::Range, Vec::new(), [(LENGTH_MS + 900) * MS, (LENGTH_MS + 901) * MS], Some(true));
    for (at, member) in iproduct!((50..LENGTH_MS + 1_000).step_by(300), 0..2) {
        let stall = fault.filter(|_| member == 1);
        let fast = stall.filter(|(from, until)| (*from..*until).contains(&at)).map_or(at, |(from, _)| from);
        let slow = u64::from(stall.is_some_and(|(_, until)| at >= until));
        let buckets = [(1_000, fast), (512_000, slow)].map(|(above_us, count)| Bucket { above_us, at_most_us: Some(2 * above_us), count });
        let metrics = Box::new(MemberMetrics { fsync_buckets: buckets.into(), ..MemberMetrics::default() });
        let metrics = (member == 0 || loss != Loss::MemberMetrics).then_some(metrics);
        history.events.push(Event::Metrics(MetricsSample { member: MemberIndex(member), incarnation: 1, at: at * MS, metrics }));
    }
    // A record is in the order of time. The sort is stable, so an operation still ends after its request.
    history.events.sort_by_key(|event| match event {
        Event::Invoke(invoke) => invoke.sent,
        Event::Return(returned) => returned.done,
        Event::QueryClosed(closed) => closed.done,
        Event::OrderPlaced(placed) => placed.sent,
        Event::OrderClosed(closed) => closed.done,
        Event::Metrics(sample) => sample.at,
        Event::Fault(fault) => fault.at,
        Event::Phase(began) => began.at,
        _ => Nanos::MAX,
    });
    history.into_run()
}

fn assert_statements_agree(run: &Run, mix: &[Purpose]) {
    let result = &run.report.result;
    let (load, text) = (&result.load, summary::render_with(result, Verbosity::Verbose, Screen::plain(400)));
    let availability = &result.availability.as_ref().unwrap().whole;
    let has_reads = mix.iter().any(|purpose| matches!(purpose, Purpose::Range | Purpose::Get | Purpose::Search));
    assert_eq!(run.report.statistics.reliance.has(Guarantee::LinearizableReads), has_reads, "{text}");
    assert!(availability.read_outage.is_some() || !has_reads, "{text}");
    assert_eq!(text.contains("no request failed"), load.failed_operations == 0, "{text}");
    assert_eq!(text.contains("most often with"), load.failed_operations > 1, "{text}");
    assert_eq!(crate::deciding::statement::most_often(&load.failure_tally).starts_with(", with "), load.failed_operations == 1, "{text}");
    assert_eq!(load.attempts.is_some(), mix.contains(&Purpose::Update) || mix.contains(&Purpose::Purchase), "{text}");
    let untested = result.coverage.summary().unwrap_or_default();
    let unused = untested.split('.').find(|sentence| sentence.contains("did not exercise")).unwrap_or_default();
    for (purposes, name) in RELIED_ON {
        assert_eq!(unused.contains(name), !purposes.iter().any(|purpose| mix.contains(purpose)), "{name}: {untested}\n{text}");
    }
    assert!(has_reads || !claims::sentences(result).concat().contains("linearizable"), "{text}");
    let OrderCounts { sold, gave_up, failed, .. } = load.order_counts();
    assert_eq!((sold + gave_up + failed, sold > 0), (load.orders(), mix.contains(&Purpose::Purchase)), "{text}");
    let row = MatrixRow::new(result, String::new());
    assert_eq!((row.sold, row.conflict, row.failed), (sold, gave_up, Some(failed)));
    let has_row = |name: &str, count: u64| {
        text.lines()
            .any(|line| line.trim().strip_prefix(name).and_then(|cells| cells.split_whitespace().next()) == Some(&count.to_string()))
    };
    assert!([("gave up", gave_up), ("failed", failed)].iter().all(|(name, count)| *count == 0 || has_row(name, *count)), "{text}");
    assert!(load.operations_per_second <= load.offered as f64 / load.seconds, "{text}");
    assert!(result.limited_by.by != LimitKind::Nothing || load.succeeded_in_time() * 10 >= load.offered * 9, "{text}");
}

#[test]
#[ignore = "slow"]
fn statements_agree_and_less_evidence_never_meets_an_objective() {
    for (seed, (mix, arrivals, fault)) in (0..).zip(iproduct!(MIXES, LOOPS, FAULTS_MS)) {
        // A program's orders are not recorded.
        if arrivals == PROGRAM && mix.contains(&Purpose::Purchase) {
            continue;
        }
        let whole = random_run(seed, mix, arrivals, fault, Loss::Nothing);
        assert_statements_agree(&whole, mix);
        // Each run takes a while, so only open-loop loads lose evidence under every fault.
        if fault.is_none() || (u64::is_multiple_of(seed, 2) && arrivals != OPEN_LOOP) {
            continue;
        }
        let not_met: Vec<_> = OBJECTIVES.into_iter().filter(|objective| whole.decide(objective).outcome != Met).collect();
        for loss in [Loss::SlowResponses, Loss::MemberMetrics, Loss::Fault] {
            let less = random_run(seed, mix, arrivals, fault, loss);
            assert_statements_agree(&less, mix);
            for after in not_met.iter().map(|objective| less.decide(objective)) {
                assert_ne!(after.outcome, Met, "seed {seed}, without {loss:?}: {}", after.sentence);
            }
        }
    }
}

#[test]
fn an_outage_of_a_run_without_the_probe_is_shown_as_an_upper_bound() {
    let mut history = History::lasting(1_000 * MS);
    (0..100).for_each(|number| history.operation(Purpose::Put, [number * 10 * MS, (number * 10 + 1) * MS], Some(true)));
    let text = summary::render_with(&history.into_run().report.result, Verbosity::Verbose, Screen::plain(400));
    assert!(text.contains("longest: writes ≤10 ms"), "{text}");
}

#[test]
fn a_latency_that_includes_ticketcds_own_waits_misses_no_objective() {
    let mut run = random_run(0, &[Purpose::Put], OPEN_LOOP, None, Loss::Nothing);
    let mut outcome = |held_back: HeldBack| {
        run.report.statistics.impact = Some(Impact { held_back, ..Impact::default() });
        run.decide("put.response.p50 below 0.001ms").outcome
    };
    assert_eq!(outcome(HeldBack { for_space: 1, ..HeldBack::default() }), Missed);
    assert_eq!(outcome(HeldBack { delayed_writes: 1, ..HeldBack::default() }), Unknown);
}

#[test]
fn attempts_are_counted_for_each_success() {
    let mut history = History::lasting(1_000 * MS);
    for (number, holds) in (0..).zip([Some(false), Some(false), Some(true), None, Some(false), Some(true)]) {
        // One client sends them all.
        history.request(Purpose::Update, Vec::new(), [number * 10 * MS, (number * 10 + 1) * MS], holds);
    }
    let run = history.into_run();
    assert_eq!(run.report.result.load.attempts, Some(AttemptsResult { succeeded: 2, failed_compares: 3, failed_in_a_row_max: 2 }));
    assert_eq!(run.decide("attempts_per_success below 2").sentence, "attempts_per_success was 2.5; required: below 2");
}

#[test]
fn a_recovery_is_timed_from_the_healing_and_is_open_if_it_never_ends() {
    let mut history = History::lasting(20_000 * MS);
    let injected = || FaultStage::Injected { members: Vec::new(), actions: Vec::new(), leader: None };
    let healed = FaultStage::Healed { actions: Vec::new(), recovered_after: 8_600 * MS };
    let stages = [(0, 1_000, injected()), (0, 12_000, healed), (1, 15_000, injected())];
    history.events.extend(stages.map(|(fault, at, stage)| Event::Fault(FaultEvent { fault, at: at * MS, stage })));
    let run = history.into_run();
    let outcomes = ["8s", "9s during fault 1", "9s"].map(|bound| run.decide(&format!("recovery.max below {bound}")).outcome);
    assert_eq!(outcomes, [Missed, Met, Unknown]);
}

#[test]
fn the_same_error_at_two_members_counts_as_one() {
    let mut history = History::lasting(1_000 * MS);
    let refused = |member: &str| failure("Unavailable", &format!("unix connect error: /tmp/{member}/client:1: Connection refused"));
    for (outcome, times) in [(timeout(), 3), (refused("m2"), 2), (refused("m3"), 2)] {
        (0..times).for_each(|_| history.query(Purpose::Put, MS, 2 * MS, std::slice::from_ref(&outcome)));
    }
    assert_eq!(history.into_run().report.result.load.failure_tally.main_cause(), Some(&MainCause::Error("Connection refused".to_owned())));
}

#[test]
fn failures_away_from_faults_have_their_own_cause() {
    let mut history = History::lasting(20_000 * MS);
    history.fault(0, 2_000 * MS);
    (0..50).for_each(|_| history.query(Purpose::Put, 500 * MS, 501 * MS, &[failure("Unavailable", "etcdserver: no leader")]));
    (0..5).for_each(|_| history.query(Purpose::Put, 15_000 * MS, 15_001 * MS, &[failure("Internal", "bad luck")]));
    let report = history.into_run().report;
    let tallies = [report.result.load.failure_tally, report.statistics.undisturbed()];
    let causes = [(55, "etcdserver: no leader"), (5, "bad luck")].map(|(failed, error)| (failed, Some(MainCause::Error(error.to_owned()))));
    assert_eq!(tallies.map(|tally| (tally.outcomes().failed(), tally.main_cause().cloned())), causes);
}

#[test]
fn conflicts_during_a_fault_are_not_those_of_the_calm_time() {
    let mut history = History::lasting(20_000 * MS);
    history.fault(2_000 * MS, 6_000 * MS);
    for (sent, holds) in (3_000..3_030).map(|at| (at, false)).chain((15_000..15_010).map(|at| (at, true))) {
        history.operation(Purpose::Update, [sent * MS, (sent + 1) * MS], Some(holds));
    }
    let statistics = history.into_run().report.statistics;
    let calm = statistics.timeline.longest_calm().unwrap();
    assert_eq!((calm.from, calm.until), (9_000 * MS, 20_000 * MS));
    assert_eq!([statistics.attempts_lost_share(), statistics.attempts_lost_share_in(&calm)], [0.75, 0.0]);
}

#[test]
fn a_fault_after_the_sale_is_not_said_to_have_met_no_purchase() {
    assert_eq!(Gap::AfterSale.to_string(), "the sale was already over, so the fault could not interrupt it");
}
