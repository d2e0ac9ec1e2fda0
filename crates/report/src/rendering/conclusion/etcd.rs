//! The conclusion of a run in which etcd violated a guarantee.

use itertools::Itertools as _;
use ticketcd_judge::known_bugs::KnownBug;

use super::shop::harm;
use super::{Cause, Conclusion, check_names};
use crate::deciding::blame::shop::{is_harm_of_compares, root_causes};
use crate::deciding::result::RunResult;
use crate::numbers::seconds;

/// The conclusion if the whole cluster went back in time. Every check fails then, but that need not be a bug of etcd.
pub(super) fn rollback(result: &RunResult) -> Option<Conclusion<'static>> {
    let rollback = result.rollback.as_ref()?;
    let advice = "Find out whether the cluster was restored from a snapshot or lost its data during the run.".to_owned();
    Some(Conclusion { headline: rollback.sentence(), advice: vec![advice], ..Conclusion::default() })
}

/// None without causes. The violations `of_shop` are only mentioned, unless they are the harm of an ignored compare.
pub(super) fn conclude<'run>(result: &'run RunResult, mut causes: Vec<Cause<'run>>, of_shop: &[Cause<'run>]) -> Option<Conclusion<'run>> {
    let first = *causes.first()?;
    let is_etcd = result.etcd.release().is_some();
    let store = if is_etcd { "etcd" } else { "The store" };
    // Only a transaction of an order can have harmed the sale.
    let harmed = root_causes(of_shop, result).into_iter().next().filter(|_| first.is_ignored_compare() && !first.example.orders.is_empty());
    let is_explained = harmed.is_some_and(|harmed| is_harm_of_compares(&harmed, result));
    let applied = format!("applied {} whose compare was false.", if first.group.count == 1 { "a transaction" } else { "transactions" });
    let headline = match (crash(&first), harmed) {
        (Some(crash), _) => format!("{store} crashed: {crash}"),
        (None, Some(harmed)) if is_explained => format!("{} {store} is at fault: it {applied}", harm(&harmed, result)),
        (None, Some(harmed)) => format!("{store} {applied} {}", harm(&harmed, result)),
        (None, None) => format!("{store} violated a guarantee. {}", first.meaning()),
    };
    // The shop's table shows such a transaction in terms of tickets.
    if let Some(harmed) = harmed.filter(|harmed| is_explained && harmed.example.table.is_some()) {
        causes[0].example = harmed.example;
    }
    let known = causes.iter().filter_map(|cause| KnownBug::named(cause.group.known_bug.as_deref()?)).map(|bug| bug.name).join(", ");
    let is_new = causes.iter().any(|cause| cause.group.known_bug.is_none());
    let blame = match (known.is_empty(), is_new) {
        (true, _) => is_etcd.then(|| "This matches no known bug of etcd.".to_owned()),
        (false, false) => Some(format!("This is a known bug: {known}.")),
        (false, true) => Some(format!("Part of this is a known bug ({known}), and the rest matches none.")),
    };
    let shop = format!("The shop's checks failed too ({}), but that may be a consequence.", check_names(of_shop));
    let advice = "Run the command on the last line to see whether it happens again. To report the bug, attach the run directory.";
    let advice = Vec::from_iter(is_new.then(|| advice.to_owned()));
    let details =
        result.rollback.iter().map(|rollback| rollback.sentence()).chain((!of_shop.is_empty() && !is_explained).then_some(shop)).collect();
    Some(Conclusion { headline, blame, details, causes, advice, ..Conclusion::default() })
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
