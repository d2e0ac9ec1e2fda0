//! Tests of the whole page.

use ticketcd_base::settings::metric::Unit;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::run_info::RunInfo;
use ticketcd_judge::core::verdict::{EventStock, Finding, StockSecond};

use ticketcd_judge::shop::oversell::{TICKETS_OF_OVERSOLD_TYPES, TICKETS_OVERSOLD, TYPES_OVERSOLD};

use super::*;
use crate::deciding::build::describe;
use crate::deciding::objectives::{ObjectiveOutcome, ObjectiveResult};
use crate::deciding::result::{MemberResult, RunResult, TicketsResult};
use crate::measuring::availability::{AvailabilityResult, LoadAvailability, Outage, RequestCounts};
use crate::measuring::latency::{Clock, PercentileDistribution, PercentilePoint, Statistic, Timed};
use crate::measuring::leadership::LeaderPeriod;
use crate::measuring::member_outages::{MemberOutage, OutageState};
use crate::measuring::series::SecondResult;
use crate::measuring::statistics::LoadResult;
use crate::measuring::windows::{FaultEventResult, FaultResult};
use crate::testing::found_by_ledger;

fn result() -> RunResult {
    let checks = vec![found_by_ledger("duplicate_order", "The buyer <script>alert(1)</script> was charged twice.")];
    let series = (0..12)
        .map(|second| SecondResult {
            second,
            length_seconds: 1.0,
            sold: if second == 5 { 0 } else { 900 },
            response_p99_ms: Some(if second == 5 { 2_000.0 } else { 6.0 }),
            response_at_least: Vec::from_iter((second == 5).then_some(Statistic::P99)),
            failed: if second == 5 { 364 } else { 0 },
            ..SecondResult::default()
        })
        .collect();
    let cost = AvailabilityResult {
        write_outage: Some(Outage { start_seconds: 4.6, seconds: 1.3, ..Outage::default() }),
        failed_requests: 364,
        ..AvailabilityResult::default()
    };
    let intervals =
        (0..120).map(|tick| RequestCounts { writes: if (46..59).contains(&tick) { 0 } else { 90 }, reads: 0, failed: 0 }).collect();
    let availability = Some(LoadAvailability { whole: cost.clone(), retried_requests: 0, interval_seconds: 0.1, intervals });
    let fault = FaultResult {
        kind: "kill".into(),
        target: "leader".to_owned(),
        name: "kill leader m1".to_owned(),
        is_aimed_at_leader: true,
        members: vec!["m1".to_owned()],
        start_seconds: Some(4.6),
        end_seconds: Some(6.4),
        what_happened: "m1 was killed".to_owned(),
        recovered_after_seconds: Some(0.734),
        without_sales_seconds: Some(1.3),
        availability: Some(cost.clone()),
        events: [(4.6, "killed m1"), (5.9, "m2 became the leader")]
            .map(|(at_seconds, text)| FaultEventResult { at_seconds, text: text.to_owned() })
            .into(),
        ..FaultResult::default()
    };
    let scenario = "flash-sale".to_owned();
    let at = |second, left, residual_cents| StockSecond { second, left, sold: 100 - left, residual_cents };
    let seconds = vec![at(0, 99, 0), at(4, 90, 0), at(8, 80, -4_990)];
    let stock = vec![EventStock { event: "e1".to_owned(), name: "Concert".to_owned(), seconds }];
    let distribution = |phase: &str, ms| PercentileDistribution {
        operation: Timed::All(Purpose::Purchase),
        phase: phase.into(),
        clock: Clock::Response,
        count: 10,
        points: vec![PercentilePoint { percentile: 50.0, ms }, PercentilePoint { percentile: 100.0, ms: 2.0 * ms }],
    };
    let distributions =
        [("steady", 3.0), ("before fault 1", 2.0), ("during fault 1", 8.0)].map(|(phase, ms)| distribution(phase, ms)).into();
    let member = |name: &str| MemberResult { name: name.to_owned(), id: String::new(), log: None, releases: Vec::new() };
    let led =
        |member: &str, term, from_seconds, until_seconds| LeaderPeriod { member: member.to_owned(), term, from_seconds, until_seconds };
    let down = MemberOutage { member: "m1".to_owned(), state: OutageState::Down, from_seconds: 4.6, until_seconds: 6.2 };
    let load = LoadResult {
        began_seconds: 20.0,
        seconds: 12.0,
        achieved: 2_000,
        failed_operations: 364,
        failure_tally: crate::measuring::failure_tally::FailureTally::made_up(364, 2_000, None),
        failed_share: Some(0.182),
        ..LoadResult::default()
    };
    RunResult {
        load,
        members: vec![member("m1"), member("m2")],
        leadership: vec![led("m1", 2, -5.0, 4.6), led("m2", 3, 5.9, 30.0)],
        member_outages: vec![down],
        availability,
        stock,
        distributions,
        verdict: RunVerdict::Violation,
        scenario,
        checks,
        series,
        faults: vec![fault],
        ..describe(RunInfo::default())
    }
}

fn page(result: &RunResult) -> String {
    Page::new(result.into(), &[], None).to_string()
}

/// Asserts that the page has all of these parts, in this order.
fn assert_in_order(page: &str, parts: &[&str]) {
    let mut rest = page;
    for part in parts {
        (_, rest) = rest.split_once(part).unwrap_or_else(|| panic!("{part} is missing or out of order in {page}"));
    }
}

#[test]
fn the_verdict_and_its_cause_come_before_the_tiles_and_the_timeline() {
    let parts = [
        "<strong>violation</strong>",
        "was charged twice.",
        "<div class=\"errors\"><dt>Error rate</dt><dd>18%",
        "1.3 s<small>from 24.6 s",
        "id=\"findings\"",
        "An order was bought more than once.",
        "id=\"timeline\"",
        "id=\"faults\"",
        "50%: before 2.0 ms, during 8.0 ms",
        "✗ violation",
        "4,718 acknowledged",
        "25 s: Concert 90",
        "25 s: Concert 10",
        "28 s: Concert -50",
    ];
    let page = page(&result());
    assert_in_order(&page, &parts);
    assert_in_order(&page, &["24.5 s: writes 900", "24.6 s: writes 0"]);
}

#[test]
fn faults_errors_latency_and_members_share_one_time_axis() {
    let page = page(&result());
    let timeline = page.split("chart timeline").nth(1).and_then(|rest| rest.split("</figure>").next()).unwrap();
    let parts = [
        "class=\"span fault\" style=\"left:38.33%",
        "orders sold 0, failed 364",
        "p99 at least 2.0 s",
        "m1: leader in term 2 from 20.0 s to 24.6 s",
        "class=\"span down\" style=\"left:38.33%",
        "m1: follower from 26.2 s to 32.0 s",
        "m2: follower from 20.0 s to 24.6 s",
        "m2: no leader from 24.6 s to 25.9 s",
        "m2: leader in term 3 from 25.9 s to 32.0 s",
    ];
    assert_in_order(timeline, &parts);
    let axes = timeline.lines().filter(|line| line.contains("class=\"axis")).collect_vec();
    assert_eq!(axes, [axes[0]; 3], "each chart and the members' lanes repeat the same labels");
}

#[test]
fn how_far_the_sale_had_come_is_a_column_and_the_failed_operations_add_up() {
    let mut result = result();
    assert!(!page(&result).contains("Sold by then"));
    let fault = &mut result.faults[0];
    fault.sale_point = Some("it began with 25 of 100 tickets sold".to_owned());
    fault.tickets_sold = Some(25);
    fault.held_seconds = Some(1.5);
    fault.failed_operations = Some(360);
    fault.trouble = Some("m1 did not come back".to_owned());
    let page = page(&result);
    let parts = [
        "\"Sold by then\">25<",
        "\"Purchases held before\">1.5 s<",
        ">360<",
        "not due to a fault",
        ">4<",
        "Fault 1:</b> m1 did not come back",
    ];
    assert_in_order(&page, &parts);
    assert!(!page.contains("it began with"));
}

#[test]
fn the_events_of_overlapping_faults_are_listed_by_time() {
    let mut result = result();
    let events = vec![FaultEventResult { at_seconds: 5.0, text: "paused m2".to_owned() }];
    result.faults.push(FaultResult { events, ..result.faults[0].clone() });
    assert_in_order(&page(&result), &["24.60 s", "killed m1", "25.00 s", "paused m2", "25.90 s", "m2 became the leader"]);
}

#[test]
fn a_figure_that_violates_something_is_highlighted() {
    let mut result = result();
    result.tickets =
        Some(TicketsResult { stock: 88, sold: 183, types: 1, types_sold_out: 1, types_sold_out_in_faults: 0, last_sale_seconds: None });
    result.checks.push(Finding { name: "oversell".to_owned(), ..found_by_ledger("oversold", "It is oversold.") });
    let missed = |phase: &str| ObjectiveResult {
        bucket: None,
        metric: "outage.write.max".to_owned(),
        phase: phase.into(),
        below: Some("1s".to_owned()),
        above: None,
        operations_min: None,
        measured: Some(1_300.0),
        operations: None,
        is_lower_bound: false,
        unit: Unit::Milliseconds,
        outcome: ObjectiveOutcome::Missed,
        sentence: String::new(),
        sentence_without_caveat: None,
    };
    result.objectives = vec![missed("steady"), missed("during fault 1")];
    let parts = [
        "<div class=\"violation\"><dt>Tickets sold</dt><dd>183 of 88",
        "<div class=\"violation\"><dt>Longest write outage</dt><dd>1.3 s<small>missed the objective",
        "<div class=\"violation\"><dt>outage.write.max during fault 1</dt><dd>1.3 s",
    ];
    assert_in_order(&page(&result), &parts);

    let evidence = [(&TYPES_OVERSOLD, 1), (&TICKETS_OF_OVERSOLD_TYPES, 30), (&TICKETS_OVERSOLD, 20)];
    result.checks.last_mut().unwrap().evidence.extend(evidence.map(|(evidence, count)| (evidence.name.to_owned(), count)));
    assert_in_order(&page(&result), &["<dt>Tickets oversold</dt><dd>20<small>50 of 30 sold in 1 ticket type"]);
}

#[test]
fn every_link_of_the_contents_leads_to_a_section_and_details_start_collapsed() {
    for result in [result(), describe(RunInfo::default())] {
        let page = page(&result);
        let anchors: Vec<&str> = page.split("href=\"#").skip(1).filter_map(|rest| rest.split('"').next()).collect();
        assert_eq!(anchors.len(), page.matches("<h2").count() + 1, "one for each heading, and one for the verdict");
        assert!(anchors.iter().all(|id| page.matches(&format!(" id=\"{id}\"")).count() == 1), "{anchors:?}");
        assert!(!page.contains(" open>") && !page.contains("NaN"));
    }
}

#[test]
fn a_check_says_what_it_verifies() {
    let ledger = ticketcd_judge::checks::check_infos().into_iter().find(|check| check.name == "ledger").unwrap();
    assert_in_order(&page(&result()), &["id=\"checks\"", "<b>ledger</b>", ledger.promise]);
}

#[test]
fn a_benchmark_has_no_buyers_and_no_strategy() {
    let load = LoadResult { offered: 9, achieved: 5, shed: 4, seconds: 1.0, ..LoadResult::default() };
    let series = vec![SecondResult { achieved: 5, shed: 4, requests_in_flight: 64, ..SecondResult::default() }];
    let page = page(&RunResult { strategy: "kv".into(), load, series, ..describe(RunInfo::default()) });
    assert_in_order(&page, &["Workload kv", "0 s: requests 64"]);
    assert!(["buyer", "strategy", "ticket types", "orders"].iter().all(|word| !page.to_lowercase().contains(word)), "{page}");
}

/// What etcd, a scenario or a script wrote is text on the page and never markup, and nothing is loaded from anywhere.
#[test]
fn a_page_escapes_what_it_shows_and_loads_nothing() {
    let mut result = result();
    let markup = || "\"><script>".to_owned();
    (result.faults[0].kind, result.faults[0].events[0].text, result.members[0].name, result.stock[0].name) =
        (markup().into(), markup(), markup(), markup());
    let page = page(&result);
    assert!(!page.contains("<script") && page.contains("script&#62;alert"), "the explanation is not escaped");
    assert!(!page.contains("http://") && !page.contains("https://") && !page.contains("url("), "the page refers to something outside");
}
