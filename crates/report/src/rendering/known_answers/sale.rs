//! Sales whose true figures follow from arithmetic, and that sold-out responses, a script or Ctrl-C could distort.

use itertools::Itertools as _;
use ticketcd_base::settings::types::Pinning;
use ticketcd_base::terminal::Screen;
use ticketcd_history::annotation::{OrderOutcome, Purpose, RejectionCause};
use ticketcd_history::call::CallOutcome;
use ticketcd_history::driver::Paused;
use ticketcd_history::event::{Event, FaultEvent, FaultStage, Interrupted, ShedOperation};
use ticketcd_history::fault::{FaultAction, Link, LinkChange, ProcessOperation};
use ticketcd_history::request::{Response, ResponseBody};
use ticketcd_history::run_info::MemberInfo;
use ticketcd_history::{MemberIndex, Nanos};

use super::agreement::assert_metrics_agree;
use super::history::{History, MS, Run, refusal, timeout};
use crate::deciding::objectives::ObjectiveOutcome::{self, Met, Missed, Unknown};
use crate::measuring::emergency_stop::EmergencyStop;
use crate::rendering::summary;
use crate::testing::done_to;

const SOLD: OrderOutcome = OrderOutcome::Sold { revision: 2 };

fn rejected(cause: RejectionCause, reason: &str) -> OrderOutcome {
    OrderOutcome::Rejected { reason: reason.to_owned(), cause }
}

/// A load of 10 s that sells 100 orders of a second each. The last one ends at 2 s.
fn sale() -> History {
    let mut history = History::lasting(10_000 * MS);
    (1..=100).for_each(|number| history.order(number * 10 * MS, (1_000 + number * 10) * MS, SOLD, &[], true));
    history
}

fn refuse(history: &mut History, moments: impl Iterator<Item = Nanos>, took: Nanos) {
    moments.for_each(|due| history.order(due, due + took, OrderOutcome::SoldOut, &[], false));
}

fn add_fault(history: &mut History, from: Nanos, until: Nanos, action: FaultAction) {
    let injected = FaultStage::Injected { members: vec![MemberIndex(0)], actions: vec![action], leader: None };
    let healed = FaultStage::Healed { actions: Vec::new(), recovered_after: 0 };
    history.events.extend([(from, injected), (until, healed)].map(|(at, stage)| Event::Fault(FaultEvent { fault: 0, at, stage })));
}

#[track_caller]
fn assert_outcomes(run: &Run, expected: &[(&str, ObjectiveOutcome)]) {
    for (objective, outcome) in expected {
        let result = run.decide(objective);
        assert_eq!(result.outcome, *outcome, "{}", result.sentence);
    }
}

#[track_caller]
fn assert_says(run: &Run, phrases: &[&str]) {
    let text = run.summary();
    for phrase in phrases {
        assert!(text.contains(phrase), "{phrase:?} is not in:\n{text}");
    }
}

#[test]
fn the_figures_describe_the_time_in_which_there_was_something_to_sell() {
    let mut history = sale();
    (0..25).for_each(|_| history.order(500 * MS, 510 * MS, rejected(RejectionCause::Unavailable, "down"), &[refusal()], true));
    refuse(&mut history, (0..20_000).map(|number| 2_001 * MS + number * MS / 4), MS);
    history.query(Purpose::Search, 8_000 * MS, 8_001 * MS, &[refusal()]);
    history.fault(1_000 * MS, 4_000 * MS);
    let run = history.into_run();
    assert_outcomes(
        &run,
        &[
            ("purchase.response.p99 below 500ms", Missed),
            ("purchase.response.p50 below 1100ms", Met),
            ("purchase.response.p50 below 1s after fault 1", Unknown),
            ("failed_share below 19%", Missed),
            ("failed_share below 21%", Met),
            ("purchases_per_second above 49", Met),
            ("purchases_per_second above 99 during fault 1", Met),
            ("operations_per_second above 51", Missed),
        ],
    );
    assert_says(
        &run,
        &[
            "got tickets 100 1.0 s 1.0 s 0 sold out 20,000 1.0 ms 1.0 ms 0 failed 25 10 ms 10 ms 0",
            "25 of 125 operations (20% until the last sale)",
            "50/s (100 orders sold in 2.0 s)",
            "8.0 s with nothing to sell: 20,000 sold-out responses and 1 other failed operation",
        ],
    );
    assert_metrics_agree(&run, &run.report.result, "purchase.response.p95");
    let page = std::fs::read_to_string(run.directory.path().join("report.html")).unwrap();
    assert!(page.contains("25 of 125 operations in the sale failed") && page.contains("1 failed afterwards"));
}

#[test]
fn a_sale_that_stops_with_tickets_left_is_not_over() {
    let mut history = sale();
    refuse(&mut history, (0..1_000).map(|number| (2_001 + number) * MS), MS);
    (0..100).for_each(|_| history.order(5_000 * MS, 5_500 * MS, OrderOutcome::Unknown, &[timeout()], true));
    assert_outcomes(&history.into_run(), &[("purchases_per_second above 11", Missed), ("failed_share below 49%", Missed)]);
}

#[test]
fn refusals_for_another_event_dilute_no_share() {
    let mut history = sale();
    for _ in 0..50 {
        history.order(500 * MS, 1_000 * MS, OrderOutcome::Unknown, &[timeout()], true);
        history.order(500 * MS, 1_000 * MS, OrderOutcome::Conflict, &[], true);
    }
    refuse(&mut history, (0..10_000).map(|number| number * MS / 10), MS);
    let run = history.into_run();
    for metric in ["failed_share", "unknown_share", "conflict_share"] {
        assert_eq!(run.decide(&format!("{metric} below 1%")).measured, Some(0.25), "{metric}");
    }
    assert_says(&run, &["50 of 200 operations (25% without sold-out responses)", "sold out 10,000", "50 orders gave up"]);
    assert_metrics_agree(&run, &run.report.result, "purchase.response.p95");
}

#[test]
fn a_slow_refusal_still_counts_against_a_bound() {
    let mut history = sale();
    refuse(&mut history, (0..10).map(|number| number * MS), 3_000 * MS);
    let run = history.into_run();
    assert_outcomes(&run, &[("purchase.response.p99 below 2s", Missed), ("purchase.sold.response.p99 below 2s", Met)]);
    assert!(run.decide("purchase.response.p99 below 2s").sentence.contains("found the tickets sold out; for the others it was 1.0 s"));
}

#[test]
fn slow_refusals_hide_neither_behind_the_sales_nor_behind_the_sell_out() {
    let mut few = sale();
    refuse(&mut few, (0..3).map(|number| number * MS), 3_000 * MS);
    let mut late = sale();
    refuse(&mut late, (0..400).map(|number| (2_001 + number) * MS), 3_000 * MS);
    for (history, refusals) in [(few, 3), (late, 400)] {
        let run = history.into_run();
        let too_many = format!("orders.waited_over_bound below {refusals}");
        assert_outcomes(&run, &[("purchase.response.p95 below 2s", Missed), ("orders.got_tickets.p99 below 2s", Met), (&too_many, Missed)]);
        assert_says(&run, &[&format!("sold out {refusals} 3.0 s 3.0 s {refusals}")]);
    }
}

#[test]
fn an_order_that_timed_out_or_was_shed_has_a_row_with_lower_bounds() {
    let mut history = sale();
    history.order(0, 500 * MS, OrderOutcome::Unknown, &[timeout()], true);
    history.shed(1_000 * MS, 1, vec![ShedOperation { due: 10 * MS, waited: 1_500 * MS }]);
    let run = history.into_run();
    assert_says(&run, &["102 orders", "failed 1 ≥500 ms ≥500 ms ≥0", "shed (never sent) 1 ≥1.5 s ≥1.5 s 1"]);
    let outcomes = [1, 2, 3].map(|bound| run.decide(&format!("orders.waited_over_bound below {bound}")).outcome);
    assert_eq!(outcomes, [Missed, Unknown, Met]);
}

#[test]
fn a_staged_sale_has_no_latency_or_rate_in_any_output() {
    let mut history = sale();
    history.is_staged = true;
    history.fault(1_000 * MS, 4_000 * MS);
    let run = history.into_run();
    let timings = ["purchase.response.p99 below 1h", "purchases_per_second above 0", "orders.waited_over_bound below 1"];
    assert_outcomes(&run, &timings.map(|objective| (objective, Unknown)));
    assert_outcomes(&run, &[("orders.got_tickets.count above 99", Met), ("failed_share below 1%", Met)]);
    let result = &run.report.result;
    let verbose = summary::render_with(result, summary::Verbosity::Verbose, Screen::plain(80));
    for text in [verbose, run.file("summary.md"), run.file("report.html")] {
        assert!(text.contains("for timings, use --fans"), "{text}");
        for timing in ["p50", "p99", "Throughput", "per second", "10/s", "aited over"] {
            assert!(!text.contains(timing), "{timing:?} is in:\n{text}");
        }
    }
    assert!(result.latency.is_empty() && !run.file("latency.hlog").contains("purchase"));
}

#[test]
fn quick_refusals_keep_no_emergency_stop_from_seeing_the_real_orders() {
    let stops = |condition: &str, history: &History| {
        let objective = toml::from_str(&format!("{condition}\nabort = true")).unwrap();
        let mut stop = EmergencyStop::new(&[objective]).unwrap();
        history.events.iter().sorted_by_key(|event| event.time()).any(|event| stop.observe(event).is_some())
    };
    let failures = "metric = 'failed_share'\nbelow = '5%'";
    // For each slow sale there is one failure, and 200 refusals for another event.
    let mut troubled = History::lasting(10_000 * MS);
    for due in (0..60).map(|number| number * 100 * MS) {
        troubled.order(due, due + 1_000 * MS, SOLD, &[], true);
        troubled.order(due, due + MS, rejected(RejectionCause::Unavailable, "down"), &[refusal()], true);
    }
    refuse(&mut troubled, (0..12_000).map(|number| 1_000 * MS + number * MS / 2), MS);
    assert!(stops(failures, &troubled) && stops("metric = 'purchase.response.p99'\nbelow = '500ms'", &troubled));

    let mut rare_sales = History::lasting(10_000 * MS);
    for due in (0..10).map(|number| number * 1_000 * MS) {
        rare_sales.order(due, due + MS, rejected(RejectionCause::Unavailable, "down"), &[refusal()], false);
        rare_sales.order(due, due + 2 * MS, SOLD, &[], true);
    }
    refuse(&mut rare_sales, (0..10_000).map(|number| number * MS), MS);
    assert!(stops(failures, &rare_sales));

    let mut healthy = sale();
    refuse(&mut healthy, (0..5).map(|number| number * MS), 1_800 * MS);
    refuse(&mut healthy, (0..5_000).map(|number| number * MS / 5), MS);
    assert!(!stops("metric = 'purchase.response.p99'\nbelow = '1500ms'", &healthy));

    let mut sold_out = sale();
    refuse(&mut sold_out, (0..7_000).map(|number| (2_001 + number) * MS), MS);
    for due in (0..30).map(|number| (3_000 + number * 200) * MS) {
        sold_out.order(due, due + MS, rejected(RejectionCause::Unavailable, "down"), &[refusal()], false);
    }
    assert!(!stops(failures, &sold_out));
}

#[test]
fn an_order_that_a_script_loses_has_failed() {
    let mut history = sale();
    (0..100).for_each(|_| history.order(MS, 2 * MS, rejected(RejectionCause::ScriptFailed, "the script ended"), &[], false));
    let run = history.into_run();
    assert_outcomes(&run, &[("failed_share below 49%", Missed)]);
    assert_says(
        &run,
        &["failed 100", "100 orders failed because of the script", "100 of 200 operations (50%), most often with \"the script ended\""],
    );
}

#[test]
fn an_order_that_overlapped_a_fault_belongs_to_it_although_none_of_its_requests_failed() {
    let mut history = sale();
    let links = vec![Link::Peer { from: MemberIndex(0), to: MemberIndex(1) }];
    add_fault(&mut history, 3_000 * MS, 4_000 * MS, FaultAction::Links { links, change: LinkChange::Restored });
    for due in [0, 2_000, 3_500, 8_000].map(|due| due * MS) {
        history.order(due, due + 1_500 * MS, rejected(RejectionCause::TimedOut, "the free seats were not counted in time"), &[], false);
    }
    let result = history.into_run().report.result;
    assert_eq!((result.faults[0].failed_operations, result.unexplained_failures()), (Some(2), 2));
}

#[test]
fn what_ctrl_c_cuts_short_is_unfinished_and_belongs_to_no_fault() {
    let mut history = sale();
    history.fault(3_000 * MS, 10_000 * MS);
    history.order(3_000 * MS, 5_000 * MS, OrderOutcome::Unknown, &[timeout()], true);
    history.events.push(Event::Interrupted(Interrupted { at: 9_000 * MS }));
    for outcome in [OrderOutcome::Unknown, OrderOutcome::Conflict, SOLD] {
        history.order(7_000 * MS, 9_001 * MS, outcome, &[timeout()], true);
    }
    let run = history.into_run();
    assert_says(&run, &["104 orders", "got tickets 101 ", "failed 1 ", "unfinished 2 "]);
    assert_eq!(run.report.result.faults[0].failed_operations, Some(1));
}

#[test]
fn a_freeze_of_ticketcd_without_drivers_is_named_and_decides_no_objective() {
    let mut history = sale();
    history.events.push(Event::Paused(Paused { from: 500 * MS, until: 1_300 * MS, driver: None }));
    let run = history.into_run();
    assert_outcomes(&run, &[("purchase.response.p99 below 500ms", Unknown)]);
    assert_says(&run, &["ticketcd itself was frozen for 800 ms"]);
}

#[test]
fn buyers_who_stay_with_a_dead_member_are_pointed_out() {
    let mut history = sale();
    history.members = vec![MemberInfo { name: String::new(), member_id: 0, endpoint: String::new(), log: None }; 3];
    add_fault(&mut history, 3_000 * MS, 4_000 * MS, done_to(0, ProcessOperation::Kill));
    (0..20).for_each(|_| history.order(3_500 * MS, 3_501 * MS, rejected(RejectionCause::Unavailable, "down"), &[refusal()], true));
    let mut result = history.into_run().report.result;
    for (members, is_said) in [(Pinning::Pinned, true), (Pinning::Failover, false)] {
        result.load.members = Some(members);
        let text = summary::render(&result, Screen::plain(400));
        assert_eq!(text.contains("20 operations failed because buyers stayed with a member that was down"), is_said, "{text}");
    }
}

#[test]
fn background_requests_change_no_figure_of_the_buyers() {
    let with = |outcomes: &[CallOutcome]| {
        let mut history = sale();
        // The buyers' writes fail for three seconds, whatever the background clients experience.
        for due in (20..50).map(|tenth| tenth * 100 * MS) {
            history.order(due, due + 100 * MS, OrderOutcome::Unknown, &[timeout()], true);
            history.requests(Purpose::Background, &[], due, due + 100 * MS, outcomes);
        }
        history.into_run()
    };
    let written = CallOutcome::Ok(Response { revision: 2, body: ResponseBody::Put { prev_kv: None }, member_id: 0, raft_term: 0 });
    let alone = with(&[]).report.result;
    let mut beside = with(&[written, refusal()]);
    assert_says(&beside, &["60 requests from other clients (30 failed)"]);
    let beside = &mut beside.report.result;
    assert!(beside.load.background.take().is_some());
    assert!(alone.availability.is_some());
    assert_eq!(beside.load, alone.load);
    assert_eq!(beside.availability, alone.availability);
    assert_eq!(beside.latency, alone.latency);
}
