//! The conclusion of a run in which etcd violated a guarantee. In a sale, it begins with the harm to the buyers.

use itertools::Itertools as _;
use ticketcd_history::names::CheckName;
use ticketcd_judge::checks::is_of_shop;
use ticketcd_judge::core::verdict::Verdict;
use ticketcd_judge::known_bugs::KnownBug;

use super::shop::seller;
use super::{Cause, Conclusion, Culprit};
use crate::deciding::blame::fails_the_run;
use crate::deciding::blame::harm::Harms;
use crate::deciding::blame::shop::{is_seller_cleared, root_causes};
use crate::deciding::result::RunResult;
use crate::numbers::seconds;

const REPORT_IT: &str = "Repeat the run with the same seed to see whether it happens again. To report the bug, attach the run directory.";

const CHECKS_OF_RESPONSES: [CheckName; 8] = [
    CheckName::RealTime,
    CheckName::Reads,
    CheckName::Serializable,
    CheckName::Sessions,
    CheckName::Branch,
    CheckName::Responses,
    CheckName::Errors,
    CheckName::Watch,
];
const CHECKS_OF_DATA: [CheckName; 2] = [CheckName::Replicas, CheckName::Authorship];

/// The conclusion if the whole cluster went back in time. Every check fails then, but that need not be a bug of etcd.
pub(super) fn rollback<'run>(result: &RunResult, harms: &Harms<'run>) -> Option<Conclusion<'run>> {
    let rollback = result.rollback.as_ref()?.sentence();
    let find_out = "Find out whether the cluster was restored from a snapshot or lost its data during the run.";
    let Some(harm) = harms.all() else {
        return Some(Conclusion { headline: rollback, advice: vec![find_out.to_owned()], ..Conclusion::default() });
    };
    // Nobody else can have restored members that the run started.
    let (cause, advice) = if result.members.iter().any(|member| member.log.is_some()) {
        (fault(result, harms, "it lost writes that it had acknowledged"), REPORT_IT)
    } else {
        ("The whole cluster went back to an earlier state.".to_owned(), find_out)
    };
    let subject = harms.causes().next();
    let conclusion = Conclusion { headline: format!("{harm} {cause}"), subject, advice: vec![advice.to_owned()], ..Conclusion::default() };
    Some(conclusion.with_details([rollback].into_iter().chain(doubt(result, harms))))
}

/// None without causes. `guarantee` is what etcd broke, if that can have led to the violations `of_shop`.
pub(super) fn conclude<'run>(
    result: &'run RunResult,
    harms: &Harms<'run>,
    mut causes: Vec<Cause<'run>>,
    guarantee: Option<&str>,
    of_shop: &[Cause<'run>],
) -> Option<Conclusion<'run>> {
    let first = *causes.first()?;
    let store = store(result);
    let crash = crash(&first);
    let violation = match &crash {
        Some(crash) => format!("{store} crashed: {crash}"),
        None => format!("{store} violated a guarantee. {}", first.meaning()),
    };
    let states_meaning = crash.is_none() && (harms.all().is_none() || guarantee.is_none());
    let stated_meaning = states_meaning.then(|| first.meaning());
    let (headline, details): (_, Vec<_>) = match (harms.all(), guarantee) {
        (Some(harm), Some(guarantee)) => {
            let crashed = crash.map(|crash| format!("{store} also crashed: {crash}"));
            (format!("{harm} {}", fault(result, harms, guarantee)), doubt(result, harms).into_iter().chain(crashed).collect())
        }
        (Some(harm), None) => {
            let doubt = format!("That alone does not explain the harm, so its cause may be in {} or in etcd.", seller(result));
            (format!("{harm} {violation}"), vec![doubt])
        }
        (None, _) => (violation, Vec::from_iter(no_harm(result))),
    };
    let known = causes.iter().filter_map(|cause| KnownBug::named(cause.group.known_bug.as_deref()?)).map(|bug| bug.name).join(", ");
    let is_new = causes.iter().any(|cause| cause.group.known_bug.is_none());
    let blame = match (known.is_empty(), is_new) {
        (true, _) => result.etcd.release().map(|_| "This matches no known bug of etcd.".to_owned()),
        (false, false) => Some(format!("This is a known bug: {known}.")),
        (false, true) => Some(format!("Part of this is a known bug ({known}), and the rest matches none.")),
    };
    // One harm is shown before its cause, with a table if possible. That table is the whole story of an ignored compare.
    let roots = root_causes(of_shop, result);
    let is_root = |harm: &Cause<'_>| roots.iter().any(|root| root.group.kind == harm.group.kind);
    let shown = harms.causes().filter(is_root).min_by_key(|harm| harm.example.table.is_none());
    match shown {
        Some(harm) if harm.example.table.is_some() && first.is_ignored_compare() && is_seller_cleared(harms, result) => {
            causes[0].example = harm.example
        }
        _ => causes = shown.into_iter().chain(causes).collect(),
    }
    let details = result.rollback.iter().map(|rollback| rollback.sentence()).chain(details);
    let advice = Vec::from_iter(is_new.then(|| REPORT_IT.to_owned()));
    let culprit = Some(Culprit::Store { matches_known_bug: !known.is_empty() });
    let conclusion = Conclusion { headline, subject: Some(first), blame, culprit, stated_meaning, causes, advice, ..Conclusion::default() };
    Some(conclusion.with_details(details))
}

fn store(result: &RunResult) -> &'static str {
    if result.etcd.release().is_some() { "etcd" } else { "The store" }
}

/// The sentence after the harm. It blames etcd for the harm only if nothing else can have done it.
fn fault(result: &RunResult, harms: &Harms<'_>, guarantee: &str) -> String {
    let what = if is_seller_cleared(harms, result) { "is at fault" } else { "violated a guarantee" };
    format!("{} {what}: {guarantee}.", store(result))
}

fn doubt(result: &RunResult, harms: &Harms<'_>) -> Option<String> {
    (!is_seller_cleared(harms, result)).then(|| format!("That may be the cause, but the checks do not rule out {}.", seller(result)))
}

/// Only if the run was a sale, and all of the shop's checks passed. They look at orders, stock and revenue, so they cannot rule out that a
/// wrong response, or a difference in another key, has harmed a buyer.
fn no_harm(result: &RunResult) -> Option<String> {
    let verdict = result.checks.iter().filter(|finding| is_of_shop(&finding.name)).map(|finding| finding.verdict).max();
    if verdict != Some(Verdict::Pass) || result.tickets.is_none() {
        return None;
    }
    let has_failed =
        |checks: &[CheckName]| result.checks.iter().any(|finding| checks.contains(&finding.check()) && fails_the_run(result, finding));
    let sentence = if has_failed(&CHECKS_OF_RESPONSES) {
        "The orders and the revenue add up, but clients got outdated or wrong responses."
    } else if has_failed(&CHECKS_OF_DATA) {
        "The orders and the revenue add up."
    } else {
        "The shop's checks found no harm to buyers."
    };
    Some(sentence.to_owned())
}

/// `m2 panicked 10.3 s into the run.` None if the cause is not the end of a member.
fn crash(cause: &Cause<'_>) -> Option<String> {
    let Cause { example, group, .. } = cause;
    let member = example.members.first().filter(|_| cause.is_crash())?;
    let what = if group.kind.starts_with("panic") { "panicked" } else { "exited with a fatal error" };
    // A line without a time of its own has 0.
    let when = example.at_seconds.filter(|at| *at > 0.0).map(|at| format!(" {} into the run", seconds(at))).unwrap_or_default();
    Some(format!("{member} {what}{when}."))
}
