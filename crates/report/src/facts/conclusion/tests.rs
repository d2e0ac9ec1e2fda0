//! What the conclusion says, and whom it blames.

use ticketcd_history::run_info::{MemberInfo, RunInfo};
use ticketcd_judge::core::verdict::{Anomaly, LogLine, RevenueRow, Verdict};

use super::*;
use crate::deciding::build::describe;
use crate::deciding::result::{TicketsResult, with_escaped_text};
use crate::testing::{finding, found_by_ledger};

fn conclusion(result: &RunResult) -> Conclusion<'_> {
    Facts::from(result).conclusion()
}

fn headline(result: &RunResult) -> String {
    conclusion(result).headline
}

/// A finding with one anomaly of each of these kinds; a pass if there are none.
fn found(name: &str, kinds: &[&str], evidence: &[(&str, u64)]) -> Finding {
    let anomalies: Vec<_> = kinds.iter().flat_map(|kind| found_by_ledger(kind, "It happened.").anomalies).collect();
    let verdict = if kinds.is_empty() { Verdict::Pass } else { Verdict::Violation };
    Finding { anomalies, ..finding(name, verdict, evidence) }
}

/// A run with these findings, in which the checks that clear etcd have passed.
fn violated(strategy: &str, mut checks: Vec<Finding>) -> RunResult {
    checks.extend(["authorship", "real_time"].map(|name| found(name, &[], &[])));
    let members = vec![MemberInfo { name: "m2".to_owned(), member_id: 2, endpoint: String::new(), log: Some("members/m2.log".to_owned()) }];
    RunResult { verdict: RunVerdict::Violation, checks, ..describe(RunInfo { strategy: strategy.into(), members, ..RunInfo::default() }) }
}

fn naive(types: u64) -> RunResult {
    let oversold = [("types_oversold", 2), ("tickets_of_oversold_types", 88), ("tickets_oversold", 95)];
    let checks = vec![
        found("oversell", &["oversold"], &oversold),
        found("conservation", &["event_counter", "lost_update", "vanished_tickets"], &[]),
        found("revenue", &["counters_differ_from_records"], &[]),
    ];
    let revenue = vec![RevenueRow { counters_cents: 100, records_cents: 531_910, receipts_cents: 531_910, ..RevenueRow::default() }];
    let tickets =
        Some(TicketsResult { stock: 1_000, sold: 500, types, types_sold_out: 2, types_sold_out_in_faults: 0, last_sale_seconds: None });
    RunResult { revenue, tickets, ..violated("naive", checks) }
}

fn kinds(conclusion: &Conclusion<'_>) -> Vec<String> {
    conclusion.causes.iter().map(|cause| cause.group.kind.clone()).collect()
}

#[test]
fn an_oversell_has_one_cause_and_its_headline_has_the_figures() {
    let result = naive(2);
    let conclusion = conclusion(&result);
    assert_eq!(conclusion.headline, "183 tickets were sold, but only 88 exist. Revenue is off by 5,318.10.");
    assert_eq!(conclusion.blame.as_deref(), Some("The purchase strategy `naive` lost updates. etcd kept its guarantees."));
    assert_eq!(kinds(&conclusion), ["lost_update"]);
    assert_eq!(conclusion.failed_checks, ["oversell", "conservation", "revenue"]);
    assert!(conclusion.advice[1].ends_with("Try --strategy optimistic."));
    assert!(headline(&naive(12)).starts_with("2 of 12 ticket types were oversold. They had 88 tickets, and the shop sold 183."));
}

#[test]
fn an_ignored_compare_leads_the_headline_with_its_oversell_and_is_its_cause_only_in_safe_code() {
    let broken = |strategy: &str, of_authorship: &[&str]| {
        let mut result = RunResult { strategy: strategy.into(), revenue: Vec::new(), ..naive(2) };
        let mut branch = found("branch", &["guard_ignored"], &[]);
        branch.anomalies[0].first.orders = vec!["r1-1-1".to_owned()];
        result.checks.splice(3.., [found("real_time", &["stale_read"], &[]), found("authorship", of_authorship, &[]), branch]);
        conclusion(&result).sentences().join(" ")
    };
    let (harm, applied) = ("183 tickets were sold, but only 88 exist.", "applied a transaction whose compare was false.");
    let safe = broken("optimistic", &["written_despite_compare"]);
    assert!(safe.contains(harm) && safe.contains(&format!(" is at fault: it {applied}")) && !safe.contains("may be"), "{safe}");
    let script = broken("command", &[]);
    assert!(
        script.contains(harm)
            && script.contains(applied)
            && !script.contains("at fault")
            && script.contains("do not rule out your purchase script"),
        "{script}"
    );
    // If revisions differ from their requests, the compares were judged by a wrong log.
    assert!(!broken("optimistic", &["altered"]).contains(applied));
}

#[test]
fn a_shop_that_reserves_gets_advice_on_reservations_and_an_example_of_the_oversold_type() {
    let concluded = |reserves: bool, key_of_surplus: &str| {
        let mut checks = vec![found("oversell", &["oversold"], &[]), found("conservation", &["surplus_tickets"], &[])];
        checks[0].anomalies[0].first.keys = vec!["ticket:1".to_owned()];
        checks[1].anomalies[0].first.keys = vec![key_of_surplus.to_owned()];
        let result = with_escaped_text(&RunResult { reserves, ..violated("command", checks) });
        let conclusion = conclusion(&result);
        (kinds(&conclusion).join(" "), conclusion.advice.join(" "))
    };
    let (_, usual) = concluded(false, "ticket:1");
    assert!(usual.starts_with("Compute the stock"), "{usual}");
    for (key, kind) in [("ticket:1", "surplus_tickets"), ("ticket:2", "oversold")] {
        let (shown, advice) = concluded(true, key);
        assert_eq!(shown, kind);
        assert!(advice.starts_with("Record a purchase only if its reservation still exists") && !advice.contains(&usual), "{advice}");
    }
}

#[test]
fn the_key_that_differs_is_shown_instead_of_the_hash() {
    for found_kinds in [&["different_hash"][..], &["different_hash", "different_content"]] {
        let result = violated("optimistic", vec![found("replicas", found_kinds, &[])]);
        assert_eq!(kinds(&conclusion(&result)), [*found_kinds.last().unwrap()]);
    }
}

#[test]
fn the_shop_is_blamed_only_if_the_checks_clear_etcd() {
    let mut result = naive(2);
    result.checks.last_mut().unwrap().verdict = Verdict::Unknown;
    let blame = |result: &RunResult| conclusion(result).blame.unwrap();
    assert!(blame(&result).starts_with("The cause may be in") && blame(&result).contains("real_time"), "{}", blame(&result));
    result.checks.pop();
    assert!(blame(&result).contains("real_time") && conclusion(&result).advice.is_empty());
    result.checks.push(found("real_time", &["stale_read"], &[]));
    let conclusion = conclusion(&result);
    assert!(conclusion.headline.ends_with("etcd violated a guarantee: it answered requests from outdated data."), "{conclusion:?}");
    assert_eq!(kinds(&conclusion), ["lost_update", "stale_read"]);
    assert_eq!(conclusion.sentences()[2..], ["That may be the cause, but the checks do not rule out the purchase strategy `naive`."]);
}

/// A sale by seat with 424 lost orders, and with this `evidence` about them.
fn lost_orders(evidence: &[(&str, u64)], mut others: Vec<Finding>) -> RunResult {
    others.insert(0, found("ledger", &["lost_order"], evidence));
    others[0].anomalies[0].count = 424;
    let tickets = Some(TicketsResult {
        stock: 5_000,
        sold: 5_000,
        types: 1,
        types_sold_out: 1,
        types_sold_out_in_faults: 0,
        last_sale_seconds: None,
    });
    RunResult { tickets, ..violated("seats", others) }
}

#[test]
fn the_harm_comes_first_and_then_the_guarantee_that_explains_it_best() {
    let mut twice = found("answers", &["seat_confirmed_twice"], &[("seats_confirmed_twice", 336)]);
    twice.anomalies[0].count = 336;
    let result = lost_orders(&[], vec![twice, found("real_time", &["stale_read"], &[]), found("authorship", &["two_authors"], &[])]);
    let harm = "336 seats were sold twice and 424 confirmed orders were lost.";
    assert_eq!(headline(&result), format!("{harm} etcd is at fault: it acknowledged writes that it did not keep."));
    assert_eq!(kinds(&conclusion(&result)), ["seat_confirmed_twice", "two_authors"]);
    assert!(crate::markdown(&result).contains("5,000 of 5,000 sold on record, but 336 seats were sold twice"));
    assert!(Facts::from(&result).finding_in_words(&result.checks[0]).starts_with("424 confirmed orders were lost. "));
    assert!(Facts::from(&result).finding_in_words(&result.checks[3]).starts_with(harm));
}

#[test]
fn an_order_counts_as_confirmed_only_if_its_buyer_was_told_so() {
    let lost = |evidence| headline(&lost_orders(evidence, Vec::new()));
    assert_eq!(lost(&[("unacknowledged_orders_lost", 4)]), "424 stored orders were lost (420 of them confirmed).");
    assert_eq!(lost(&[("cancellations_lost", 1)]), "424 confirmed orders were lost (including 1 cancellation).");
}

#[test]
fn a_crash_or_a_rollback_follows_the_harm_and_a_crash_alone_is_not_its_cause() {
    let harm = "424 confirmed orders were lost.";
    let crashed = conclusion(&lost_orders(&[], vec![panic_of_m2()])).sentences().join(" ");
    assert!(crashed.starts_with(&format!("{harm} etcd crashed: m2")) && crashed.contains("does not explain the harm"), "{crashed}");
    let mut result = lost_orders(&[], vec![panic_of_m2(), found("divergence", &["members_disagree"], &[])]);
    let diverged = conclusion(&result).sentences().join(" ");
    assert!(diverged.starts_with(&format!("{harm} etcd is at fault: its members")) && diverged.contains("also crashed"), "{diverged}");

    result.rollback = Some(crate::rollback::Rollback {
        from_revision: 900,
        to_revision: 400,
        at_seconds: 1.0,
        times: 1,
        lost_writes: 500,
        is_lower_bound: false,
        is_root_cause: true,
    });
    assert_eq!(headline(&result), format!("{harm} etcd is at fault: it lost writes that it had acknowledged."));
    result.members[0].log = None;
    assert_eq!(headline(&result), format!("{harm} The whole cluster went back to an earlier state."));
}

#[test]
fn a_harm_that_is_unproven_or_was_not_found_is_not_claimed() {
    let mut result = lost_orders(&[], vec![found("raft", &["committed_entry_replaced"], &[])]);
    result.checks[0].verdict = Verdict::Unknown;
    let text = |result: &RunResult| conclusion(result).sentences().join(" ");
    assert!(text(&result).starts_with("etcd violated") && !text(&result).contains("harm"), "{}", text(&result));
    result.checks[0] = found("ledger", &[], &[]);
    assert!(text(&result).ends_with("The shop's checks found no harm to buyers."), "{}", text(&result));
    result.checks.push(found("reads", &["wrong_count"], &[]));
    assert!(text(&result).ends_with("but clients got outdated or wrong responses."), "{}", text(&result));
}

#[test]
fn cancellations_are_not_called_orders() {
    let headline_with = |cancellations| {
        let mut ledger = found("ledger", &["refused_but_applied"], &[("cancellations_rejected_but_applied", cancellations)]);
        ledger.anomalies[0].count = 4;
        headline(&violated("seats", vec![ledger]))
    };
    assert_eq!(headline_with(4), "4 cancellations were rejected but carried out nevertheless.");
    assert_eq!(headline_with(1), "4 orders were rejected but carried out nevertheless (including 1 cancellation).");
}

#[test]
fn the_tickets_line_agrees_with_the_headline_and_shows_that_members_differ() {
    let summary = |of_oversell: Finding| {
        let twice = found("answers", &["seat_confirmed_twice"], &[("seats_confirmed_twice", 9)]);
        crate::markdown(&lost_orders(&[], vec![of_oversell, twice]))
    };
    let evidence = [("seats_sold_twice", 7), ("members_recounted", 3), ("sales_spread", 2)];
    let differing = summary(found("oversell", &["seat_sold_twice"], &evidence));
    assert!(differing.contains("4,998 to 5,000 sold from a stock of 5,000, at least 9 seats more than once"), "{differing}");
    let unread = summary(found("oversell", &[], &[("members_recounted", 0)]));
    assert!(unread.contains("not counted") && !unread.contains("5,000 of 5,000"), "{unread}");
}

#[test]
fn each_mistake_has_its_own_advice_and_independent_causes_are_all_explained() {
    let lost_update = || found("conservation", &["lost_update"], &[]);
    let lock = violated("lock", vec![lost_update(), found("locks", &[], &[("writes_after_lock_was_lost", 3)])]);
    assert!(conclusion(&lock).advice[1].ends_with("Try --strategy fenced-lock."));
    let two_step = violated("two-step", vec![found("conservation", &["vanished_tickets", "surplus_tickets"], &[])]);
    assert_eq!(kinds(&conclusion(&two_step)), ["vanished_tickets"]);
    assert!(conclusion(&two_step).details[0].1.starts_with("A later transaction may have recorded the sale"));
    let script = violated("command", vec![lost_update(), found("ledger", &["lost_order", "duplicate_order"], &[])]);
    let conclusion = conclusion(&script);
    assert_eq!(kinds(&conclusion), ["lost_update", "duplicate_order"]);
    assert!(conclusion.blame.unwrap().starts_with("Your purchase script lost updates."));
    assert!(conclusion.advice.len() == 2 && conclusion.advice.iter().all(|advice| !advice.contains("strategy")));
}

fn panic_of_m2() -> Finding {
    let mut logs = found("logs", &["panic"], &[]);
    let log_line = Some(LogLine { number: 412, message: "panic: no".to_owned() });
    logs.anomalies[0].first = Anomaly { log_line, at_seconds: Some(10.3), members: vec!["m2".to_owned()], ..Anomaly::default() };
    logs
}

#[test]
fn a_crash_is_explained_by_the_members_log() {
    let result = violated("kv", vec![found("recovery", &["unexpected_exit"], &[]), panic_of_m2()]);
    let conclusion = conclusion(&result);
    assert_eq!(conclusion.sentences(), ["etcd crashed: m2 panicked 10.3 s into the run.", "This matches no known bug of etcd."]);
    assert_eq!(kinds(&conclusion), ["panic"]);
    assert_eq!(conclusion.causes[0].log_location(&result).as_deref(), Some("members/m2.log:412"));
}
