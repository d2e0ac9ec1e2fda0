use std::collections::BTreeMap;

use ticketcd_base::terminal::COLUMNS;
use ticketcd_history::annotation::RejectionCause;
use ticketcd_history::run_info::RunInfo;
use ticketcd_judge::core::verdict::{Finding, Verdict};

use super::*;
use crate::deciding::build::describe;
use crate::deciding::result::RunResult;
use crate::deciding::waivers::{WaiverResult, WaiverState};
use crate::measuring::bottleneck::{LimitKind, LimitResult};
use crate::measuring::statistics::{LoadResult, RejectedOrders, WarmUpResult};
use crate::measuring::windows::FaultResult;

fn verbose(result: &RunResult, screen: Screen) -> String {
    render_with(result, Verbosity::Verbose, screen)
}

fn finding(name: &str, verdict: Verdict) -> Finding {
    let evidence: BTreeMap<String, u64> = (1..9).map(|number| (format!("things_of_kind_{number}"), 1_000 * number)).collect();
    let reason = Some("a reason that is long enough to need a second line ".repeat(3).trim_end().to_owned());
    Finding { reason, evidence, ..crate::testing::finding(name, verdict, &[]) }
}

#[test]
fn no_line_of_the_checks_and_limits_is_wider_than_the_terminal() {
    let limited_by = LimitResult { by: LimitKind::Disk, sentence: "the disk is slow ".repeat(9), also: vec!["the quota ".repeat(12)] };
    let checks = vec![finding("conservation", Verdict::Pass), finding("real_time", Verdict::Unknown)];
    let load = LoadResult { achieved: 1, ..LoadResult::default() };
    let text = verbose(&RunResult { checks, limited_by, load, ..describe(RunInfo::default()) }, Screen::none());
    for line in text.lines() {
        assert!(line.chars().count() <= COLUMNS, "{line}");
    }
    assert!(text.contains("1,000 things of kind 1") && text.contains("8,000 things of kind 8"), "{text}");
    assert!(text.contains("  Bottleneck   the disk is slow"), "{text}");
}

fn ledger(evidence: &[(&str, u64)]) -> Vec<Finding> {
    vec![crate::testing::finding("ledger", Verdict::Violation, evidence)]
}

#[test]
fn a_load_that_was_stopped_in_the_warm_up_is_not_shown_as_selling_nothing() {
    let checks = ledger(&[("acknowledged", 57)]);
    let result = RunResult { verdict: RunVerdict::Violation, checks, ..describe(RunInfo::default()) };
    for text in [render(&result, Screen::none()), brief(&result, Screen::none())] {
        let unwrapped = text.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(unwrapped.contains("before the measurement window began") && unwrapped.contains("; 57"), "{text}");
        assert!(!text.contains("  Orders  "), "{text}");
        assert!(text.lines().all(|line| line.chars().count() <= COLUMNS), "{text}");
    }
}

#[test]
fn the_sentences_of_every_verdict_stand_in_one_column_and_the_checks_are_left_to_verbose() {
    for verdict in [RunVerdict::Unknown, RunVerdict::Invalid, RunVerdict::ObjectiveMissed, RunVerdict::ProgramFailed] {
        let (reasons, checks) = (vec!["Because.".to_owned()], vec![finding("real_time", Verdict::Unknown)]);
        let load = LoadResult { achieved: 1, ..LoadResult::default() };
        let text = render(&RunResult { verdict, reasons, checks, load, ..describe(RunInfo::default()) }, Screen::plain(200));
        let word = verdict_word(verdict).to_uppercase();
        let [first, second] = text.lines().skip_while(|line| !line.starts_with(&format!("  {word}  "))).next_array().unwrap();
        assert_eq!(first.len() - first[2 + word.len()..].trim_start().len(), second.find("Because.").unwrap(), "{text}");
        assert!(!text.contains("things of kind"), "{text}");
    }
}

#[test]
fn a_violation_is_explained_in_markdown() {
    let checks = vec![crate::testing::found_by_ledger("lost_order", "Order r-1-1 is on no member.")];
    let text = markdown(&RunResult { verdict: RunVerdict::Violation, checks, ..describe(RunInfo::default()) });
    for part in ["| ledger | ❌ violation |", "1 confirmed order was lost.", "Order r-1-1 is on no member.", "This happened once"] {
        assert!(text.contains(part), "{part} is not in: {text}");
    }
}

#[test]
fn a_synthetic_run_is_generated_again() {
    let line = |path: &str| {
        let mut result = describe(RunInfo::default());
        result.etcd.path = path.to_owned();
        last_line(&result, std::path::Path::new("g"), Screen::none())
    };
    assert!(line("/bin/etcd").ends_with("g · rerun: ticketcd rerun g"));
    assert!(line(&synthetic::origin("make it")).ends_with("g · rerun: make it --out NEW_DIR"));
    assert!(line("synthetic").ends_with(" · g"), "the command is not recorded");
}

#[test]
fn a_pass_with_something_waived_does_not_say_that_nothing_is_wrong() {
    let waiver = |state| WaiverResult { issue: "etcd#1".to_owned(), check: "ledger".to_owned(), until: "2026-12-31".to_owned(), state };
    let shown = |state| {
        let anomalies = crate::testing::found_by_ledger("lost_order", "It is lost.").anomalies;
        let checks = vec![Finding { anomalies, ..finding("ledger", Verdict::Violation) }];
        let result = RunResult { verdict: RunVerdict::Pass, checks, known: vec![waiver(state)], ..describe(RunInfo::default()) };
        verbose(&result, Screen::none())
    };
    let waived = shown(WaiverState::Waived);
    assert!(!waived.contains("No ticket was oversold") && waived.contains("apart from known bugs"), "{waived}");
    assert!(waived.contains("etcd#1 and waived until 2026-12-31") && waived.contains("    waived    ledger"), "{waived}");
    assert!(shown(WaiverState::Expired).contains("    VIOLATION ledger"));
}

#[test]
fn the_parts_of_the_orders_add_up_and_a_rejection_has_its_cause() {
    let rejected = |cause, orders| RejectedOrders { cause, orders };
    let load = LoadResult {
        offered: 209,
        achieved: 604,
        sold: 100,
        sold_out: 58,
        rejected: 46,
        unknown: 5,
        cancelled: 3,
        order_outcomes: Some(crate::measuring::orders::OrderCounts {
            sold: 100,
            sold_out: 58,
            declined: 6,
            failed: 45,
            ..Default::default()
        }),
        rejected_by: vec![rejected(RejectionCause::Unavailable, 40), rejected(RejectionCause::NotPaid, 6)],
        warm_up: WarmUpResult { sold: 7, cancelled: 1 },
        began_seconds: 2.5,
        seconds: 10.0,
        ..LoadResult::default()
    };
    let checks = ledger(&[("acknowledged", 111)]);
    let text = verbose(&RunResult { load, checks, ..describe(RunInfo::default()) }, Screen::plain(200));
    for part in [
        "  Orders       209 = 100 sold + 58 sold out + 6 declined + 45 failed\n",
        "  Causes       of failed or declined orders: 40 × member unavailable, 6 × reserved but not paid\n",
        "measured from 2.5 s to 12.5 s: 209 operations offered, 604 completed (209 orders + 395 other)",
        "  Warm-up      7 orders sold and 1 cancelled before the measurement window",
    ] {
        assert!(text.contains(part), "{part} is not in:\n{text}");
    }
}

#[test]
fn every_time_counts_from_the_start_of_the_run_and_what_was_not_injected_has_a_reason() {
    let injected = FaultResult {
        kind: "kill".into(),
        target: "leader".to_owned(),
        members: Vec::new(),
        start_seconds: Some(3.0),
        end_seconds: Some(5.4),
        what_happened: "killed m2".to_owned(),
        ..FaultResult::default()
    };
    let reason = Some("the run was stopped before the fault could begin".to_owned());
    let not_injected =
        FaultResult { start_seconds: None, end_seconds: None, what_happened: String::new(), trouble: reason, ..injected.clone() };
    let load = LoadResult { achieved: 1, began_seconds: 2.0, ..LoadResult::default() };
    let text = verbose(&RunResult { load, faults: vec![injected, not_injected], ..describe(RunInfo::default()) }, Screen::plain(120));
    assert!(text.contains("1     5.0 – 7.4    kill (leader): killed m2\n"), "{text}");
    assert!(text.contains("2     not injected kill (leader): the run was stopped before the fault could begin\n"), "{text}");
}

#[test]
fn a_fault_that_met_no_request_says_so_in_every_summary() {
    let fault = |requests| FaultResult { start_seconds: Some(1.0), requests_met: Some(requests), ..FaultResult::default() };
    let result = RunResult { verdict: RunVerdict::Pass, faults: vec![fault(1), fault(0)], ..describe(RunInfo::default()) };
    assert!(render(&result, Screen::none()).contains("Fault 2: it met no request"));
    for text in [render(&result, Screen::none()), verbose(&result, Screen::none()), brief(&result, Screen::none())] {
        assert_eq!(text.matches("met no request").count(), 1, "{text}");
    }
}

#[test]
fn the_last_line_is_one_line_for_programs_and_wrapped_between_its_parts_on_a_terminal() {
    let result = describe(RunInfo::default());
    let directory = std::path::PathBuf::from(format!("reports/{}", "x".repeat(60)));
    assert_eq!(last_line(&result, &directory, Screen::none()).lines().count(), 1);
    let on_terminal = last_line(&result, &directory, Screen::plain(80));
    assert!(on_terminal.lines().last().is_some_and(|line| line.starts_with("rerun: ticketcd rerun reports/x")), "{on_terminal}");
}

#[test]
fn a_tall_summary_gives_up_empty_lines_but_keeps_its_tables_apart() {
    let summary = |faults: usize| format!("heading\n\nverdict\n\nsale\n\nfans\n\n{}\nuntested\n", "fault\n".repeat(faults));
    assert_eq!(on_one_screen(&summary(11)), summary(11));
    assert_eq!(on_one_screen(&summary(13)), format!("heading\nverdict\n\nsale\n\nfans\n\n{}untested\n", "fault\n".repeat(13)));
    assert_eq!(on_one_screen(&summary(30)), format!("heading\nverdict\nsale\nfans\n\n{}untested\n", "fault\n".repeat(30)));
}
