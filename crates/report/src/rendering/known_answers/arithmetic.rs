//! Histories whose true percentiles and rates follow from arithmetic.

use ticketcd_history::Nanos;
use ticketcd_history::annotation::{OrderClosed, OrderOutcome, Purpose, RejectionCause};
use ticketcd_history::call::CallOutcome;
use ticketcd_history::event::{Event, ShedOperation};
use ticketcd_history::request::{Response, ResponseBody};

use super::history::{History, MS, OPEN_LOOP, Run, failure, refusal, timeout};
use crate::deciding::matrix::MatrixRow;
use crate::deciding::objectives::ObjectiveOutcome::{self, Met, Missed, Unknown};
use crate::measuring::latency::{Clock, Statistic};
use crate::measuring::operations::OutcomeCounts;
use crate::measuring::statistics::LoadModel;

const THAW: Nanos = 6_000 * MS;

/// 200 writes a second for 10 s, of 1 ms each. The cluster is frozen from 3 s to 6 s, so 600 of the 2,000 writes would wait between 0 and
/// 3 s, and the true p90 is 2 s. `frozen` records what became of such a write.
fn freeze(mut frozen: impl FnMut(&mut History, Nanos)) -> History {
    let mut history = History::lasting(10_000 * MS);
    history.fault(3_000 * MS, THAW);
    for due in (0..2_000).map(|number| number * 5 * MS) {
        if (3_000 * MS..THAW).contains(&due) {
            frozen(&mut history, due);
        } else {
            history.query(Purpose::Put, due, due + MS, &[]);
        }
    }
    history
}

/// The same freeze with 8 clients, so that all later writes are shed.
fn freeze_with_few_clients(mut shed: impl FnMut(&mut History, Nanos)) -> History {
    freeze(|history, due| if due < 3_040 * MS { history.query(Purpose::Put, due, THAW, &[]) } else { shed(history, due) })
}

#[track_caller]
fn assert_near(measured: f64, expected: f64) {
    assert!((measured - expected).abs() <= 0.002 * expected, "{measured} is not {expected}");
}

#[track_caller]
fn assert_outcomes(run: &Run, expected: &[(&str, ObjectiveOutcome)]) {
    for (objective, outcome) in expected {
        let result = run.decide(objective);
        assert_eq!(result.outcome, *outcome, "{}", result.sentence);
    }
}

#[test]
fn a_freeze_with_enough_clients_is_measured_exactly() {
    let run = freeze(|history, due| history.query(Purpose::Put, due, THAW, &[])).into_run();
    let line = run.line(Purpose::Put, Clock::Response);
    for (measured, expected) in [(line.p50_ms, 1.0), (line.p90_ms, 2_000.0), (line.p99_ms, 2_900.0), (line.max_ms, 3_000.0)] {
        assert_near(measured, expected);
    }
    assert_near(line.mean_ms, (1_400.0 + 600.0 * 1_502.5) / 2_000.0);
    assert_eq!((line.at_least.len(), run.report.result.load.operations_per_second), (0, 200.0));
    assert_outcomes(&run, &[("put.response.p90 below 2100ms", Met), ("put.response.p90 above 2100ms", Missed)]);
}

#[test]
fn shed_operations_wait_until_a_client_is_free() {
    let run = freeze_with_few_clients(|history, due| history.shed(THAW, 1, vec![ShedOperation { due, waited: THAW - due }])).into_run();
    let load = &run.report.result.load;
    assert_eq!(load.outcomes, OutcomeCounts { succeeded: 1_408, shed: 592, ..OutcomeCounts::default() });
    assert_eq!(load.operations_per_second, 140.8);
    let line = run.line(Purpose::Put, Clock::Response);
    assert_eq!([Statistic::P50, Statistic::P90].map(|statistic| line.figure(statistic).with_unit()), ["1.0 ms", "at least 2.0 s"]);
    assert!(MatrixRow::new(&run.report.result, String::new()).lower_bounds.contains("put.response.p90"));
    assert_outcomes(
        &run,
        &[
            ("put.response.p50 below 2ms", Met),
            ("put.response.p50 above 2ms", Missed),
            ("put.response.p90 below 500ms", Missed),
            ("put.response.p90 above 1700ms", Met),
            ("put.response.p90 below 1h", Unknown),
            ("put.response.p90 above 1h", Unknown),
            ("put.response.mean below 1h", Unknown),
            ("put.service.p90 below 500ms", Unknown),
            ("put.service.p50 below 500ms", Met),
            ("put.response.p50 below 1s during fault 1", Missed),
            ("put.response.max below 2ms after fault 1", Met),
        ],
    );
    let expected = "put.response.p90 was at least 2.0 s; required: below 3.5 s (the true value is unknown because 592 operations were shed; \
                    to decide it, add clients (load.buyers))";
    assert_eq!(run.decide("put.response.p90 below 3500ms").sentence, expected);
}

#[test]
fn an_older_record_proves_shorter_waits_but_never_longer_ones() {
    let mut history = freeze_with_few_clients(|_, _| {});
    for (second, shed) in [(3, 0), (4, 192), (5, 200), (6, 200), (10, 0)] {
        history.shed(second * 1_000 * MS, shed, Vec::new());
    }
    let run = history.into_run();
    // No operation ended between 3 s and 6 s, so those that were shed by 5 s had waited 100 ms and were to wait another second.
    assert_near(run.line(Purpose::Put, Clock::Response).p90_ms, 1_100.0);
    assert_eq!(run.report.result.load.offered, 2_000);
    assert_outcomes(&run, &[("put.response.p90 below 500ms", Missed), ("put.response.p90 below 3s", Unknown)]);
}

#[test]
fn shed_operations_are_divided_among_the_kinds_of_the_mix() {
    let mut history = History::lasting(1_000 * MS);
    for number in 0..100 {
        history.query(if number % 4 == 0 { Purpose::Range } else { Purpose::Put }, number * MS, (number + 1) * MS, &[]);
    }
    history.shed(1_000 * MS, 40, vec![ShedOperation { due: 500 * MS, waited: 300 * MS }; 40]);
    let run = history.into_run();
    assert_eq!([Purpose::Put, Purpose::Range].map(|purpose| run.line(purpose, Clock::Response).unmeasured.shed), [30, 10]);
}

#[test]
fn a_lock_that_was_shed_was_not_acquired_in_time_either() {
    let mut history = History::lasting(1_000 * MS);
    for number in 0..100 {
        history.query(Purpose::Acquire, number * MS, (number + 1) * MS, &[]);
        history.query(Purpose::Lock, number * MS, (number + 2) * MS, &[]);
    }
    history.shed(1_000 * MS, 40, vec![ShedOperation { due: 500 * MS, waited: 300 * MS }; 40]);
    let run = history.into_run();
    assert_eq!(run.report.result.load.outcomes, OutcomeCounts { succeeded: 100, shed: 40, ..OutcomeCounts::default() });
    assert_outcomes(&run, &[("acquire.response.p90 below 100ms", Missed), ("acquire.response.p90 below 1s", Unknown)]);
}

#[test]
fn a_timeout_is_a_lower_bound_on_both_clocks() {
    let timing_out = |history: &mut History, due: Nanos| match due + 500 * MS {
        given_up if given_up < THAW => history.query(Purpose::Put, due, given_up, &[timeout()]),
        _ => history.query(Purpose::Put, due, THAW, &[]),
    };
    let run = freeze(timing_out).into_run();
    assert_eq!(run.report.result.load.failed_share, Some(0.25));
    for clock in ["response", "service"] {
        for (objective, outcome) in
            [("p90 below 1s", Unknown), ("max below 3s", Unknown), ("p90 below 400ms", Missed), ("p50 below 1s", Met)]
        {
            assert_outcomes(&run, &[(&format!("put.{clock}.{objective}"), outcome)]);
        }
    }
    assert!(run.decide("put.response.max below 3s").sentence.contains("500 operations timed out; to decide it, raise load.timeout"));
}

#[test]
fn a_percentile_is_exact_as_long_as_enough_operations_were_measured() {
    for (timeouts, outcome) in [(10, Met), (11, Unknown)] {
        let mut history = History::lasting(1_000 * MS);
        (timeouts..100).for_each(|number| history.query(Purpose::Put, number * MS, (number + 1) * MS, &[]));
        (0..timeouts).for_each(|number| history.query(Purpose::Put, number * MS, (number + 500) * MS, &[timeout()]));
        assert_outcomes(&history.into_run(), &[("put.response.p90 below 1s", outcome)]);
    }
}

#[test]
fn an_operation_has_timed_out_whichever_of_its_requests_did() {
    let rejected = |cause, reason: &str| OrderOutcome::Rejected { reason: reason.to_owned(), cause };
    let no_member = CallOutcome::Refused { code: CallOutcome::NO_MEMBER.to_owned(), message: "no member was ready".to_owned() };
    let mut history = History::lasting(1_000 * MS);
    for failures in [vec![timeout(), refusal()], vec![no_member], vec![failure("Unavailable", "etcdserver: request timed out")]] {
        history.query(Purpose::Lock, 0, 500 * MS, &failures);
    }
    for (outcome, failures, has_written) in [
        (rejected(RejectionCause::TimedOut, "a read failed"), vec![], false),
        (rejected(RejectionCause::NoLock, "no lease was granted: no response within 500 ms"), vec![timeout()], false),
        (rejected(RejectionCause::ReservationLost, "it is unknown whether the tickets are reserved"), vec![timeout()], true),
        (OrderOutcome::Unknown, vec![timeout(), failure("Unavailable", "http2 error")], true),
        // The wait for a lock ran out.
        (OrderOutcome::Conflict, vec![timeout()], false),
        (OrderOutcome::Sold { revision: 2 }, vec![], true),
    ] {
        history.order(0, 500 * MS, outcome, &failures, has_written);
    }
    let run = history.into_run();
    assert_eq!(run.report.result.load.outcomes, OutcomeCounts { succeeded: 2, timed_out: 7, ..OutcomeCounts::default() });
    let purchases = run.line(Purpose::Purchase, Clock::Response);
    assert_eq!((purchases.count, purchases.unmeasured.timed_out, purchases.unmeasured.gave_up), (6, 4, 1));
    assert_outcomes(&run, &[("purchase.sold.response.max below 1s", Unknown), ("lock.service.p50 below 1s", Unknown)]);
}

#[test]
fn rejected_operations_are_left_out_and_the_objective_says_so() {
    let run = freeze(|history, due| history.query(Purpose::Put, due, due + 1_000, &[refusal()])).into_run();
    let result = run.decide("put.response.max below 250ms");
    assert_eq!(result.sentence, "put.response.max was 1.0 ms; required: below 250 ms (600 failed operations are left out)");
    assert_outcomes(&run, &[("put.response.max below 250ms", Met), ("put.response.max below 250ms during fault 1", Unknown)]);
}

#[test]
fn an_objective_under_faults_says_that_a_closed_loop_cannot_measure_a_stall() {
    let mut run = freeze(|_, _| {}).into_run();
    run.report.statistics.model = Some(LoadModel::ClosedLoop);
    let has_caveat = |objective| run.decide(objective).sentence.contains("the latencies understate stalls");
    assert_eq!(["put.response.p99 below 1s", "put.response.p99 below 1s after fault 1"].map(has_caveat), [true, false]);
}

#[test]
fn what_is_in_flight_when_the_record_ends_is_unfinished() {
    let mut history = History::lasting(1_000 * MS);
    history.unfinished_put(500 * MS);
    history.place_order(800 * MS);
    let run = history.into_run();
    assert_eq!(run.report.result.load.outcomes, OutcomeCounts { unfinished: 2, ..OutcomeCounts::default() });
    let longest = |purpose| run.line(purpose, Clock::Response).figure(Statistic::Max).with_unit();
    assert_eq!([Purpose::Put, Purpose::Purchase].map(longest), ["at least 1.5 s", "at least 1.2 s"]);
}

#[test]
fn housekeeping_is_timed_but_is_not_load() {
    let mut history = History::lasting(1_000 * MS);
    history.query(Purpose::Put, 0, MS, &[]);
    history.query(Purpose::Housekeeping, 0, 20 * MS, &[]);
    history.query(Purpose::Defragment, 0, 500 * MS, &[timeout()]);
    let result = history.into_run().report.result;
    assert_eq!((result.load.offered, result.load.failed_share, result.load.operations_per_second), (1, Some(0.0), 1.0));
    let names: Vec<String> = result.latency.iter().filter(|line| line.clock == Clock::Response).map(|line| line.operation.name()).collect();
    assert_eq!(names, ["put", "compact", "defragment"]);
}

/// 100 writes a second for 3 s, each of which ends when `done` says.
fn open_loop(done: impl Fn(u64, Nanos) -> Nanos) -> Run {
    let mut history = History::lasting(3_000 * MS);
    history.arrivals = Some(OPEN_LOOP);
    (0..300).for_each(|number| history.query(Purpose::Put, number * 10 * MS, done(number, number * 10 * MS), &[]));
    history.into_run()
}

#[test]
fn a_cluster_that_keeps_up_reports_the_offered_rate_whatever_its_latency() {
    for leader_ms in [1, 250, 1_200] {
        // Two of three writes go through a follower, and take twice as long.
        let run = open_loop(|number, due| due + leader_ms * MS * if number % 3 == 0 { 1 } else { 2 });
        let result = &run.report.result;
        assert_eq!((result.load.operations_per_second, result.load.succeeded_late), (100.0, 0), "{leader_ms} ms");
        assert_eq!(result.series.iter().map(|second| second.achieved).sum::<u64>(), 300);
        assert_eq!(run.line(Purpose::Put, Clock::Response).per_second, 100.0);
    }
}

#[test]
fn a_little_jitter_at_the_end_does_not_lower_the_rate() {
    let run = open_loop(|_, due| due + if due < 2_500 * MS { 500 } else { 560 } * MS);
    assert_eq!(run.report.result.load.operations_per_second, 100.0);
}

#[test]
fn a_queue_that_is_served_after_the_load_does_not_raise_the_rate() {
    let half_as_fast = open_loop(|number, _| (number * 20 + 10) * MS);
    assert_eq!((half_as_fast.report.result.load.operations_per_second, half_as_fast.report.result.load.succeeded_late), (50.0, 150));
    let frozen_at_the_end = open_loop(|_, due| if due < 1_500 * MS { due + MS } else { 3_001 * MS });
    assert_eq!(frozen_at_the_end.report.result.load.operations_per_second, 50.0);
}

#[test]
fn a_steady_rate_is_steady_in_the_last_second_too() {
    for (milliseconds, seconds) in [(3_010, 3), (3_490, 3), (3_600, 4), (200, 1)] {
        let mut history = History::lasting(milliseconds * MS);
        (0..milliseconds / 10).for_each(|number| history.query(Purpose::Put, number * 10 * MS, number * 10 * MS + MS, &[]));
        let series = history.into_run().report.result.series;
        assert_eq!(series.len(), seconds);
        series.iter().for_each(|second| assert_near(second.per_second(second.achieved), 100.0));
    }
}

#[test]
fn a_stall_at_the_start_does_not_excuse_one_at_the_end() {
    let mut history = History::lasting(3_000 * MS);
    history.arrivals = Some(OPEN_LOOP);
    history.fault(0, 1_000 * MS);
    for due in (0..300).map(|number| number * 10 * MS) {
        history.query(Purpose::Put, due, if due < 2_100 * MS { due.max(1_000 * MS) + MS } else { 3_001 * MS }, &[]);
    }
    assert_eq!(history.into_run().report.result.load.operations_per_second, 70.0);
}

#[test]
fn a_latency_objective_is_not_met_by_the_few_operations_that_succeeded() {
    for (rejected, outcome) in [(50, Met), (51, Unknown)] {
        let mut history = History::lasting(1_000 * MS);
        for operation in 0..100 {
            history.query(Purpose::Put, operation * MS, (operation + 5) * MS, &Vec::from_iter((operation < rejected).then(refusal)));
        }
        assert_eq!(history.into_run().decide("put.response.p99 below 1s").outcome, outcome);
    }
}

#[test]
fn a_script_that_hangs_after_its_write_does_not_take_the_failed_read_of_another_buyer() {
    let mut history = History::lasting(1_000 * MS);
    let order = history.place_order(0);
    let written = Response { member_id: 1, revision: 2, raft_term: 1, body: ResponseBody::Put { prev_kv: None } };
    history.requests(Purpose::Purchase, &[order], 0, MS, &[CallOutcome::Ok(written)]);
    history.requests(Purpose::Purchase, &[], 400 * MS, 450 * MS, &[failure("Unavailable", "http2 error")]);
    history.events.push(Event::OrderClosed(OrderClosed {
        seats: Vec::new(),
        order,
        done: 500 * MS,
        outcome: OrderOutcome::Unknown,
        paid_cents: 0,
        attempts: 1,
    }));
    assert_eq!(history.into_run().report.result.load.outcomes, OutcomeCounts { timed_out: 1, ..OutcomeCounts::default() });
}

#[test]
fn the_start_up_of_a_script_is_named_if_it_took_much_of_the_measurement() {
    let notes = |first_ms: Nanos| {
        let mut history = History::lasting(5_000 * MS);
        history.script_copies = Some(1);
        history.order(first_ms * MS, 4_000 * MS, OrderOutcome::Unknown, &[timeout()], true);
        history.into_run().report.result.notes.concat()
    };
    assert!(notes(3_500).contains("Your script sent nothing for the first 3.5 s"));
    assert!(!notes(100).contains("Your script"));
}

#[test]
fn a_latency_says_that_it_leaves_out_refusals() {
    let mut history = History::lasting(1_000 * MS);
    history.order(0, MS, OrderOutcome::SoldOut, &[], false);
    history.order(0, 200 * MS, OrderOutcome::Sold { revision: 2 }, &[], true);
    let text = history.into_run().summary();
    assert!(text.contains("got tickets 1 200 ms 200 ms 0 sold out"), "{text}");
}

#[test]
fn an_unknown_order_fails_with_the_error_of_its_read() {
    let mut history = History::lasting(1_000 * MS);
    history.order(0, MS, OrderOutcome::Unknown, &[failure("Unavailable", "http2 error")], false);
    // A read explains only one order.
    history.order(0, 2 * MS, OrderOutcome::Unknown, &[], false);
    let expected = OutcomeCounts { errors: 1, timed_out: 1, ..OutcomeCounts::default() };
    assert_eq!(history.into_run().report.result.load.outcomes, expected);
}

#[test]
fn an_objective_that_is_met_despite_timeouts_shows_the_upper_bound() {
    let mut history = History::lasting(1_000 * MS);
    for (ms, failures) in [(1, vec![timeout()]), (20, Vec::new()), (40, Vec::new())] {
        history.query(Purpose::Put, 0, ms * MS, &failures);
    }
    let sentence = history.into_run().decide("put.response.p50 below 1s").sentence;
    assert!(sentence.starts_with("put.response.p50 was between 20 ms and 40 ms; required: below 1 s"), "{sentence}");
}
