//! What came of a run, in the words of every output: what its verdict claims, its load line by line, and what was found.

use itertools::Itertools as _;
use ticketcd_base::settings::types::Pinning;
use ticketcd_base::terminal::Screen;
use ticketcd_history::annotation::Purpose;
use ticketcd_judge::core::verdict::{Anomaly, AnomalyGroup, Finding, Verdict};
use ticketcd_judge::explain::Explain;
use ticketcd_judge::known_defects::KnownDefect;

use crate::deciding::result::{RunResult, RunVerdict, groups};
use crate::deciding::waivers::{self, WaiverState};
use crate::measuring::bottleneck::LimitKind;
use crate::measuring::latency::{Clock, Statistic, Timed};
use crate::measuring::statistics::{LoadResult, WarmUpResult};
use crate::measuring::windows::FaultResult;
use crate::numbers::{count, counted, counted_of, mebibytes, percent, precise_percent, rate, seconds};
use crate::rendering::placement;
use crate::table::{Outcome, Table, capitalized};

/// Longest explanation of one anomaly, in lines.
const EXPLANATION_LINES_MAX: usize = 14;
/// Causes of failures that are named; `result.json` has more.
const CAUSES_MAX: usize = 6;

/// What a passed run may claim.
struct Claim {
    sentence: &'static str,
    /// The checks that must have passed, each with the evidence of which there must be some: a check that had nothing to look at
    /// shows nothing.
    checks: &'static [(&'static str, &'static str)],
}

const NO_STALE_READ: &str = "no stale read";

/// The claims, in the order of what matters most to a shop.
const CLAIMS: [Claim; 5] = [
    Claim { sentence: "no ticket oversold", checks: &[("oversell", "sales")] },
    Claim { sentence: "no order lost or duplicated", checks: &[("ledger", "acknowledged")] },
    Claim { sentence: "revenue adds up", checks: &[("revenue", "receipts")] },
    Claim { sentence: NO_STALE_READ, checks: &[("real_time", "operations_compared")] },
    Claim { sentence: "all members agree", checks: &[("divergence", "deliveries_compared"), ("replicas", "comparisons")] },
];

/// How many reads of a run were stale and allowed to be, if any was.
pub(crate) fn stale_reads(checks: &[Finding]) -> Option<String> {
    let finding = checks.iter().find(|finding| finding.name == "serializable" && finding.verdict == Verdict::Pass)?;
    let [stale, all] = ["reads_stale", "reads_judged"].map(|name| finding.evidence.get(name).copied().unwrap_or_default());
    let remark = finding.reason.as_deref().unwrap_or_default();
    (stale > 0).then(|| format!("{} of {} were stale. {remark}", count(stale), counted(all, "read")))
}

pub fn headline(result: &RunResult) -> String {
    let is_something_waived = result.known.iter().any(|waiver| waiver.state == WaiverState::Waived);
    match result.verdict {
        RunVerdict::Pass if is_something_waived => "No violation except known ones that are waived:".to_owned(),
        RunVerdict::Pass => claims(&result.checks),
        RunVerdict::Violation => "A guarantee was violated:".to_owned(),
        RunVerdict::Unknown => "No violation found, but not enough evidence for a pass:".to_owned(),
        RunVerdict::ObjectiveMissed => "No violation found, but an objective was missed:".to_owned(),
        RunVerdict::ProgramFailed => "The program failed:".to_owned(),
        RunVerdict::Invalid => "The run is invalid and shows nothing about the cluster:".to_owned(),
    }
}

/// What the checks that passed have shown, as a sentence.
fn claims(checks: &[Finding]) -> String {
    let has_shown = |(name, evidence): &(&str, &str)| {
        let mut passed = checks.iter().filter(|finding| finding.name == *name && finding.verdict == Verdict::Pass);
        passed.any(|finding| finding.evidence.get(*evidence).is_some_and(|count| *count > 0))
    };
    let has_stale_reads = stale_reads(checks).is_some();
    let wording = |claim: &Claim| match claim.sentence {
        // Others were stale, as they had asked for.
        NO_STALE_READ if has_stale_reads => "no stale linearizable read",
        sentence => sentence,
    };
    let shown: Vec<&str> = CLAIMS.iter().filter(|claim| claim.checks.iter().all(has_shown)).map(wording).collect();
    if shown.is_empty() {
        return "Every check passed, but the run has no sale, no compared read and no second member.".to_owned();
    }
    format!("{}.", capitalized(&shown.join(", ")))
}

/// What the verdict claims, and why.
pub(crate) fn verdict(result: &RunResult) -> Vec<String> {
    let mut sentences = vec![headline(result)];
    if result.interrupted {
        let when = match result.load.seconds {
            load if load > 0.0 => format!("{} into the measurement window", seconds(load)),
            _ => "before the measurement window".to_owned(),
        };
        sentences.push(format!("The run was interrupted {when}; the verdict covers what was recorded."));
    }
    sentences.extend(result.reasons.iter().cloned());
    let waived = result.known.iter().filter(|waiver| waiver.state == WaiverState::Waived);
    sentences.extend(waived.map(|waiver| waiver.sentence()));
    sentences
}

/// The load: labels, and the parts of what stands behind each.
pub(crate) fn load(result: &RunResult) -> Vec<(&'static str, Vec<String>)> {
    let RunResult { load, checks, limited_by, resources, .. } = result;
    if load.offered == 0 && load.achieved == 0 {
        if result.program.is_some() {
            return Vec::new();
        }
        // The run was stopped before, by `--fail-fast`, by Ctrl-C or because it failed. Without a ledger, or without its evidence,
        // nothing is claimed about earlier sales.
        let sold = of_ledger(checks, "acknowledged").filter(|sold| *sold > 0);
        let before = sold.map(|sold| format!("; {} acknowledged before that", counted(sold, "order"))).unwrap_or_default();
        return vec![(
            "Load",
            vec![format!("the run was stopped before the measurement window began, during or before the warm-up{before}")],
        )];
    }
    let mut lines = if load.orders() > 0 { orders(result) } else { Vec::new() };
    lines.extend((load.unknown > 0).then(|| ("Unknown", vec![unanswered(load.unknown, checks)])));
    lines.push(("Load", vec![offered(load)]));
    lines.extend(load.members.map(|mode| ("Clients", vec![clients(mode).to_owned()])));
    lines.extend(result.availability.as_ref().map(|availability| ("Outage", vec![availability.sentence()])));
    lines.push(("Failed", failed(load, &result.faults)));
    lines.extend(load.start_lateness.as_ref().map(|lateness| ("Starts", vec![lateness.sentence()])));
    if load.warm_up.sold > 0 {
        let WarmUpResult { sold, cancelled } = load.warm_up;
        let cancelled = if cancelled > 0 { format!(" and {} cancelled", count(cancelled)) } else { String::new() };
        let sentence = format!("{} sold{cancelled} before that, in addition; the checks cover them too", counted(sold, "order"));
        lines.push(("Warm-up", vec![sentence]));
    }
    if load.fairness.buyers_tried > 0 {
        let most = load.fairness.largest_share.map(|share| format!("; busiest buyer: {:.1}% of orders", share * 100.0));
        let [served, tried] = [load.fairness.buyers_served, load.fairness.buyers_tried].map(count);
        lines.push(("Buyers", vec![format!("{served} of {tried} got at least one order{}", most.unwrap_or_default())]));
    }
    let members = resources.members.iter().map(|member| {
        let [memory, database] = [member.resident_mib, member.database_mib].map(mebibytes);
        format!("{}: {memory} memory, {database} database, {} CPU", member.name, percent(member.cpu_percent / 100.0))
    });
    lines.push(("Members", members.collect()));
    lines.extend(placement::lines(result));
    if limited_by.by != LimitKind::NotKnown {
        lines.push(("Limit", vec![limited_by.sentence.clone()]));
        lines.extend(limited_by.also.iter().map(|sentence| ("", vec![format!("also near its limit: {sentence}")])));
    }
    if load.recorder_wait_seconds > 0.01 * load.seconds {
        lines.push(("", vec![format!("all buyers together waited {} for the recorder", seconds(load.recorder_wait_seconds))]));
    }
    lines.retain(|(_, parts)| !parts.is_empty());
    lines
}

pub(crate) fn load_table(result: &RunResult) -> Table {
    Table::new(&["", "measurement window"]).with(load(result).into_iter().map(|(label, parts)| [label.to_owned(), parts.join(" · ")]))
}

/// How fast orders were sold, and what became of them: the parts add up to the whole. Then why orders were rejected.
fn orders(result: &RunResult) -> Vec<(&'static str, Vec<String>)> {
    let load = &result.load;
    let mut sold = vec![format!("{} in {}: {}", counted(load.sold, "order"), seconds(load.seconds), rate(load.purchases_per_second))];
    if let Some(line) = result.steady_main(Clock::Response).filter(|line| line.operation == Timed::All(Purpose::Purchase)) {
        let figures = [Statistic::P50, Statistic::P95, Statistic::P99, Statistic::Max].map(|of| line.figure(of).with_unit());
        let [p50, p95, p99, max] = figures;
        sold[0].push_str(&format!("; response time p50 {p50}"));
        sold.extend([format!("p95 {p95}"), format!("p99 {p99}"), format!("max {max}")]);
    }
    let mut orders = present(&[
        (load.sold, "sold"),
        (load.sold_out, "sold out"),
        (load.conflict, "abandoned after conflicts"),
        (load.rejected, "rejected"),
        (load.unknown, "without response"),
    ]);
    if orders.len() > 1 {
        orders[0] = format!("{} placed: {}", count(load.orders()), orders[0]);
    } else {
        orders.clear();
    }
    let because = load.rejected_by.iter().map(|rejected| format!("{} {}", count(rejected.orders), rejected.cause.in_words()));
    vec![("Sold", sold), ("Orders", orders), ("Rejected", because.collect())]
}

/// Which member each request went to: the cost of a fault depends on it.
fn clients(mode: Pinning) -> &'static str {
    match mode {
        Pinning::Pinned => "pinned: each stays with one member, also while it is down",
        Pinning::Balanced => "balanced: each operation goes to the next member, also if it is down",
        Pinning::Failover => "failover: requests go to the members that are connected, as with etcd's Go client",
    }
}

/// The operations that failed, and their causes, which add up to them.
pub(crate) fn failed(load: &LoadResult, faults: &[FaultResult]) -> Vec<String> {
    let failed = load.failed_operations.unwrap_or(load.failed);
    if failed == 0 {
        return Vec::new();
    }
    let share = load.failed_share.map(|share| format!(" ({})", precise_percent(share))).unwrap_or_default();
    let mut parts = vec![format!("{} of {}{share}", count(failed), counted(load.achieved, "operation"))];
    let mut left = failed;
    for group in load.failures.iter().take(CAUSES_MAX) {
        left = left.saturating_sub(group.operations);
        parts.push(group.phrase(faults));
    }
    parts.extend((left > 0 && left < failed).then(|| format!("{} × another cause", count(left))));
    parts
}

/// The numbers of which there are any, each with its name.
fn present(numbers: &[(u64, &str)]) -> Vec<String> {
    numbers.iter().filter(|(number, _)| *number > 0).map(|(number, name)| format!("{} {name}", count(*number))).collect()
}

/// Evidence of the ledger, which knows every order of the run.
fn of_ledger(checks: &[Finding], name: &str) -> Option<u64> {
    checks.iter().find(|finding| finding.name == "ledger")?.evidence.get(name).copied()
}

/// The counted load: when it was, and what was offered and done.
fn offered(load: &LoadResult) -> String {
    let [began, ended] = [load.began_seconds, load.began_seconds + load.seconds].map(seconds);
    let others = load.achieved.saturating_sub(load.orders());
    let (offered, completed) = (counted(load.offered, "operation"), count(load.achieved));
    let mut text = format!("counted from {began} to {ended}: {offered} offered, {completed} completed");
    if others > 0 && load.orders() > 0 {
        text.push_str(&format!(": {} and {} queries and cancellations", counted(load.orders(), "order"), count(others)));
    }
    // The rate is that of the operations that succeeded.
    let succeeded = if load.succeeded() < load.achieved { format!(", {} succeeded", count(load.succeeded())) } else { String::new() };
    text.push_str(&format!("{succeeded} ({})", rate(load.operations_per_second)));
    if load.shed > 0 {
        text.push_str(&format!(", {} shed because every buyer was busy", count(load.shed)));
    }
    text.extend(load.calibrated_per_second.map(|calibrated| format!("; 100% = {}", rate(calibrated))));
    text
}

/// The outcome of unanswered orders. The ledger resolves all orders of the run, those of the warm-up and cancellations included.
fn unanswered(counted_unknown: u64, checks: &[Finding]) -> String {
    let evidence = |name: &str| of_ledger(checks, name);
    let sentence = format!("{} got no response", counted(counted_unknown, "order"));
    let (Some(all), Some(applied), Some(absent)) = (evidence("unknown"), evidence("unknown_applied"), evidence("unknown_absent")) else {
        return sentence;
    };
    let unresolved = all.saturating_sub(applied + absent);
    let outcomes = present(&[(applied, "applied"), (absent, "not applied"), (unresolved, "cannot be resolved")]).join(", ");
    if all == counted_unknown {
        format!("{sentence}; found by order id: {outcomes}")
    } else {
        format!("{sentence} ({} in the whole run, with warm-up and cancellations); found by order id: {outcomes}", count(all))
    }
}

/// What the numbers of the checks count: more than the counted load. The sum is shown where it is one.
pub(crate) fn whole_run(result: &RunResult) -> String {
    let load = &result.load;
    let parts = [
        (load.sold, "sold"),
        (load.cancelled, "cancelled"),
        (load.warm_up.sold, "sold in the warm-up"),
        (load.warm_up.cancelled, "cancelled in the warm-up"),
    ];
    let sum: u64 = parts.iter().map(|(number, _)| number).sum();
    if of_ledger(&result.checks, "acknowledged") != Some(sum) || sum == load.sold {
        return "(of the whole run)".to_owned();
    }
    format!("(of the whole run: {} acknowledged = {})", counted(sum, "order"), present(&parts).join(" + "))
}

/// The checks and the objectives, each with its reason or its evidence.
pub(crate) fn checks(result: &RunResult, show: fn(Outcome) -> String) -> Table {
    let mut table = Table::new(&["check", "!verdict", "evidence"]).named("checks");
    for finding in &result.checks {
        let outcome = waivers::outcome(finding, &result.known);
        let evidence = Some(evidence(finding).join(", ")).filter(|evidence| !evidence.is_empty());
        let remarks = finding.reason.iter().chain(&evidence).join("\n");
        table.row(outcome.1.class, String::new(), [finding.name.clone(), show(outcome), remarks]);
    }
    for objective in &result.objectives {
        let outcome = objective.outcome.shown();
        table.row(outcome.1.class, String::new(), ["objective".to_owned(), show(outcome), objective.sentence.clone()]);
    }
    table
}

/// Explains what was found: the first and the worst anomaly of each kind.
pub(crate) fn explanations(findings: &[Finding], screen: Screen) -> String {
    let mut text = String::new();
    for (finding, group) in groups(findings) {
        let title = format!("{} · {}", finding.name, group_title(group));
        text.push_str(&format!("\n{}{}", screen.wrapped("  ", &title), explanation(&group.first, screen)));
        if let Some(KnownDefect { name, title, .. }) = group.known_defect.as_deref().and_then(KnownDefect::named) {
            text.push_str(&screen.wrapped("    ", &format!("This is a known bug of etcd, {name}: {title}.")));
            text.push_str(&format!(
                "    To waive it, and nothing else, add this to the scenario:\n      [[known]]\n      issue = \"{name}\"\n      \
                 check = \"{}\"\n      until = \"YYYY-MM-DD\"\n",
                finding.name
            ));
        }
        text.extend(worst_case(group).map(|worst| format!("    Worst case:\n{}", explanation(worst, screen))));
    }
    text
}

/// The worst anomaly of a kind, unless that is the first.
pub(crate) fn worst_case(group: &AnomalyGroup) -> Option<&Anomaly> {
    (group.count > 1 && group.worst != group.first).then_some(&group.worst)
}

/// A kind of anomaly in a line: what, how often, since when.
pub(crate) fn group_title(group: &AnomalyGroup) -> String {
    let times = if group.count == 1 { "once".to_owned() } else { format!("{} times, first", count(group.count)) };
    let consequence = group.consequence_of.as_ref().map(|cause| format!(" (a consequence of {cause})")).unwrap_or_default();
    let at = group.first.at_seconds.map(|at| format!(" at {at:.3} s")).unwrap_or_default();
    format!("{}, {times}{at}{consequence}", group.kind.replace('_', " "))
}

pub(crate) fn explanation(anomaly: &Anomaly, screen: Screen) -> String {
    sentences(anomaly, EXPLANATION_LINES_MAX).iter().map(|sentence| screen.wrapped("    ", sentence)).collect()
}

/// The explanation of an anomaly, at most so many sentences of it, and the faults that were active.
pub(crate) fn sentences(anomaly: &Anomaly, max: usize) -> Vec<String> {
    let mut sentences: Vec<String> = anomaly.explanation.iter().take(max).cloned().collect();
    if anomaly.explanation.len() > max {
        sentences.push(format!("… {} more sentences in result.json", anomaly.explanation.len() - max));
    }
    if !anomaly.faults.is_empty() {
        sentences.push(format!("Active faults: {}.", anomaly.faults.join("; ")));
    }
    sentences
}

/// The evidence of a check, each count with its name. Every check counts what a run could have had: what this one had not is noise.
pub(crate) fn evidence(finding: &Finding) -> Vec<String> {
    let counts = finding.evidence.iter().filter(|(_, number)| **number > 0);
    counts.map(|(name, number)| counted_of(*number, &name.replace('_', " "))).collect()
}
#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use ticketcd_history::run_info::RunInfo;
    use ticketcd_judge::checks::{check_names, standard_checks};
    use ticketcd_judge::core::engine::Judge;

    use super::*;
    use crate::deciding::build::describe;

    fn finding(name: &str, verdict: Verdict, evidence: &[(&str, u64)]) -> Finding {
        let evidence: BTreeMap<String, u64> = evidence.iter().map(|(name, count)| ((*name).to_owned(), *count)).collect();
        Finding { name: name.to_owned(), verdict, reason: None, evidence, anomalies: Vec::new(), revenue: Vec::new(), stock: Vec::new() }
    }

    fn passed(checks: Vec<Finding>) -> String {
        headline(&RunResult { verdict: RunVerdict::Pass, checks, ..describe(RunInfo::default()) })
    }

    #[test]
    fn a_pass_claims_what_was_checked_and_nothing_else() {
        let all = || {
            vec![
                finding("oversell", Verdict::Pass, &[("sales", 7)]),
                finding("ledger", Verdict::Pass, &[("acknowledged", 7)]),
                finding("revenue", Verdict::Pass, &[("receipts", 7)]),
                finding("real_time", Verdict::Pass, &[("operations_compared", 9)]),
                finding("divergence", Verdict::Pass, &[("deliveries_compared", 9)]),
                finding("replicas", Verdict::Pass, &[("comparisons", 2)]),
            ]
        };
        let whole = "No ticket oversold, no order lost or duplicated, revenue adds up, no stale read, all members agree.";
        assert_eq!(passed(all()), whole);
        // Nothing was bought, or the check was not made.
        let mut checks = all();
        for finding in &mut checks[..3] {
            finding.evidence.values_mut().for_each(|count| *count = 0);
        }
        assert_eq!(passed(checks), "No stale read, all members agree.");
        assert_eq!(passed(all().split_off(3)), "No stale read, all members agree.");
        let mut checks = all();
        checks[1].verdict = Verdict::Unknown;
        assert_eq!(passed(checks), "No ticket oversold, revenue adds up, no stale read, all members agree.");
        let mut checks = all();
        checks.push(finding("serializable", Verdict::Pass, &[("reads_judged", 9), ("reads_stale", 2)]));
        assert!(passed(checks).contains("no stale linearizable read"));
        // One of the two checks of a claim is not enough.
        assert_eq!(passed(all().split_off(5)), "Every check passed, but the run has no sale, no compared read and no second member.");
    }

    #[test]
    fn every_claim_rests_on_a_check_that_counts_that_evidence() {
        let info = RunInfo::default();
        let judgement = Judge::new(&info, standard_checks(&info)).finish(None);
        for (name, evidence) in CLAIMS.iter().flat_map(|claim| claim.checks) {
            assert!(check_names().contains(name), "{name}");
            let finding = judgement.findings.iter().find(|finding| finding.name == *name).unwrap();
            assert!(finding.evidence.contains_key(*evidence), "{name} counts no {evidence}: {:?}", finding.evidence);
        }
    }

    #[test]
    fn unanswered_orders_are_resolved_for_the_counted_load_or_the_whole_run() {
        let shown = |counted, all, applied, absent| {
            unanswered(
                counted,
                &[finding("ledger", Verdict::Pass, &[("unknown", all), ("unknown_applied", applied), ("unknown_absent", absent)])],
            )
        };
        assert_eq!(shown(1, 1, 0, 1), "1 order got no response; found by order id: 1 not applied");
        assert_eq!(shown(3, 3, 1, 1), "3 orders got no response; found by order id: 1 applied, 1 not applied, 1 cannot be resolved");
        let whole = shown(2, 1_004, 1_000, 4);
        assert!(
            whole.ends_with("(1,004 in the whole run, with warm-up and cancellations); found by order id: 1,000 applied, 4 not applied"),
            "{whole}"
        );
        assert_eq!(unanswered(2, &[]), "2 orders got no response");
    }
}
