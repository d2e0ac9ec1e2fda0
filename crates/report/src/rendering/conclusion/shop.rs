//! The conclusion of a run in which the shop broke its rules, and etcd was not found to break any.

use itertools::Itertools as _;
use ticketcd_judge::checks::is_of_shop;
use ticketcd_judge::core::verdict::Verdict;
use ticketcd_judge::shop::oversell::{TICKETS_OF_OVERSOLD_TYPES, TICKETS_OVERSOLD, TYPES_OVERSOLD};

use super::{Cause, Conclusion};
use crate::deciding::result::{RunKind, RunResult, revenue_by_source};
use crate::numbers::{count, counted, counted_were, money, times};
use crate::table::capitalized;

/// The anomalies that follow when the stock no longer matches the purchases.
const WRONG_STOCK: &[&str] = &[
    "oversold",
    "over_reserved",
    "negative_stock",
    "stock_above_total",
    "surplus_tickets",
    "vanished_tickets",
    "event_counter",
    "counters_differ_from_records",
    "refused_though_available",
];

/// Kinds of anomalies, each with the kinds that it leads to. A kind can only follow from one that is listed before it.
const CONSEQUENCES: &[(&str, &[&[&str]])] = &[
    ("fence_passed", &[WRONG_STOCK, &["lost_update", "lost_order", "receipts_differ_from_records"]]),
    ("double_release", &[WRONG_STOCK]),
    ("confirmed_after_expiry", &[WRONG_STOCK]),
    ("cancelled_twice", &[WRONG_STOCK, &["receipts_differ_from_records"]]),
    // The write that overwrites the stock also overwrites the user's other purchases.
    ("lost_update", &[WRONG_STOCK, &["lost_order", "cancelled_unbought", "receipts_differ_from_records"]]),
    ("duplicate_order", &[WRONG_STOCK, &["altered_order", "refused_but_applied", "receipts_differ_from_records"]]),
    ("lost_order", &[WRONG_STOCK, &["cancelled_unbought", "receipts_differ_from_records"]]),
    ("refused_but_applied", &[&["receipts_differ_from_records"]]),
    ("phantom_order", &[WRONG_STOCK, &["receipts_differ_from_records"]]),
    ("altered_order", &[WRONG_STOCK, &["receipts_differ_from_records"]]),
    ("surplus_tickets", &[WRONG_STOCK]),
    ("vanished_tickets", &[WRONG_STOCK]),
    ("oversold", &[WRONG_STOCK]),
    ("over_reserved", &[WRONG_STOCK]),
];

/// Unless these checks ran and passed, etcd may have invented a write or served a stale read, and the shop cannot be blamed.
const CHECKS_THAT_CLEAR_ETCD: [&str; 2] = ["authorship", "real_time"];

/// The ticket types of which more was sold than exists, at the end of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Oversold {
    pub types: u64,
    /// How many tickets these types have.
    pub stock: u64,
    /// How many more than that were sold.
    pub excess: u64,
}

/// None unless the check `oversell` reports an oversell that lasted until the end.
pub fn oversold(result: &RunResult) -> Option<Oversold> {
    let finding = result.finding("oversell").filter(|finding| finding.anomalies.iter().any(|group| group.kind == "oversold"))?;
    let [types, stock, excess] =
        [TYPES_OVERSOLD, TICKETS_OF_OVERSOLD_TYPES, TICKETS_OVERSOLD].map(|name| finding.evidence.get(name).copied());
    Some(Oversold { types: types?, stock: stock?, excess: excess? }).filter(|_| finding.verdict == Verdict::Violation)
}

/// None if nothing was `found`.
pub(super) fn conclude<'run>(result: &'run RunResult, found: &[Cause<'run>]) -> Option<Conclusion<'run>> {
    let causes = root_causes(found);
    let first = causes.first()?;
    let damage = oversell(result).unwrap_or_else(|| damage(first));
    let headline = std::iter::once(damage).chain(revenue_error(result)).join(" ");
    let seller = seller(result);
    if let Some(doubt) = doubt_about_etcd(result, first) {
        let blame = Some(format!("The cause may be in {seller} or in etcd, because {doubt}."));
        return Some(Conclusion { headline, blame, causes, ..Conclusion::default() });
    }
    let mistake = Mistake::behind(first, result);
    let what = mistake.map_or("is at fault", Mistake::in_words);
    let blame = Some(format!("{} {what}. etcd kept its guarantees.", capitalized(&seller)));
    let advice =
        causes.iter().filter_map(|cause| Mistake::behind(cause, result)).unique().flat_map(|mistake| mistake.fix(result)).collect();
    Some(Conclusion { headline, blame, causes, advice, ..Conclusion::default() })
}

/// The anomalies that follow from no other one that was found.
fn root_causes<'run>(found: &[Cause<'run>]) -> Vec<Cause<'run>> {
    let listed = |cause: &Cause<'_>| CONSEQUENCES.iter().position(|(kind, _)| cause.is(kind));
    // A purchase in two steps first loses tickets and then finds them again, so of these two kinds the earlier one is the cause.
    let rank = |cause: &Cause<'_>| listed(cause).map_or(usize::MAX, |position| position - usize::from(cause.is("vanished_tickets")));
    let mut explained: Vec<&str> = Vec::new();
    let mut roots = Vec::new();
    for cause in found.iter().sorted_by_key(|cause| rank(cause)) {
        if !explained.contains(&cause.group.kind.as_str()) {
            roots.push(*cause);
        }
        explained.extend(listed(cause).into_iter().flat_map(|position| CONSEQUENCES[position].1.concat()));
    }
    roots
}

pub(super) fn oversell(result: &RunResult) -> Option<String> {
    let Oversold { types, stock, excess } = oversold(result)?;
    let sold = count(stock.saturating_add(excess));
    let exist = format!("only {} {}", count(stock), if stock == 1 { "exists" } else { "exist" });
    Some(match result.tickets.as_ref().filter(|tickets| tickets.types > types) {
        Some(tickets) => {
            let (were, they) = if types == 1 { ("was", "It") } else { ("were", "They") };
            let (oversold, all, had) = (count(types), count(tickets.types), counted(stock, "ticket"));
            format!("{oversold} of {all} ticket types {were} oversold. {they} had {had}, and the shop sold {sold}.")
        }
        None => format!("{sold} tickets were sold, but {exist}."),
    })
}

/// What went wrong, where no ticket is oversold at the end.
fn damage(cause: &Cause<'_>) -> String {
    let number = cause.group.count;
    let orders = counted_were(number, "order");
    match cause.group.kind.as_str() {
        "lost_update" => format!("The stock is wrong: one sale overwrote another {}.", times(number)),
        "duplicate_order" => format!("{orders} carried out twice."),
        "lost_order" => format!("{orders} lost."),
        "refused_but_applied" => format!("{orders} rejected, but carried out nevertheless."),
        _ => cause.meaning(),
    }
}

/// By how much the purchase records differ from the stock counters or from the receipts, whichever is more.
pub(super) fn revenue_error(result: &RunResult) -> Option<String> {
    result.finding("revenue").filter(|finding| finding.verdict == Verdict::Violation)?;
    let sources = revenue_by_source(result);
    // The purchase records are the middle one of the sources.
    let error = sources.iter().tuple_windows().map(|((_, one), (_, next))| (one - next).abs()).max()?;
    (error > 0).then(|| format!("Revenue is off by {}.", money(error)))
}

fn seller(result: &RunResult) -> String {
    match result.strategy.as_str() {
        _ if result.kind() == RunKind::Program => "your program".to_owned(),
        "command" => "your purchase script".to_owned(),
        strategy => format!("the purchase strategy `{strategy}`"),
    }
}

/// Why the checks do not rule out that etcd is behind a cause; none if they do.
fn doubt_about_etcd(result: &RunResult, cause: &Cause<'_>) -> Option<String> {
    if cause.is("divergent_order") {
        return Some("the members do not have the same orders".to_owned());
    }
    // Only a comparison of the members with the log shows that etcd kept what was written.
    let needed = CHECKS_THAT_CLEAR_ETCD.into_iter().chain(cause.is("lost_order").then_some("replicas"));
    let not_run = needed.filter(|name| result.finding(name).is_none());
    let not_passed = result.checks.iter().filter(|finding| finding.verdict != Verdict::Pass && !is_of_shop(&finding.name));
    let open = not_passed.map(|finding| finding.name.as_str()).chain(not_run.map(|name| -> &str { name })).join(", ");
    (!open.is_empty()).then(|| format!("these checks of etcd did not pass or could not run: {open}"))
}

/// A well-known mistake in purchase code.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Mistake {
    LostUpdate,
    UnfencedLock,
    BlindRetry,
    SplitTransaction,
}

impl Mistake {
    fn behind(cause: &Cause<'_>, result: &RunResult) -> Option<Self> {
        let late_writes = result.finding("locks").and_then(|locks| locks.evidence.get("writes_after_lock_was_lost"));
        let has_lost_lock = late_writes.is_some_and(|writes| *writes > 0);
        match cause.group.kind.as_str() {
            // After a long stall, the overwritten sale is too old to be known, and only the surplus shows.
            "lost_update" | "surplus_tickets" if has_lost_lock => Some(Self::UnfencedLock),
            "lost_update" => Some(Self::LostUpdate),
            "duplicate_order" => Some(Self::BlindRetry),
            "vanished_tickets" => Some(Self::SplitTransaction),
            _ => None,
        }
    }

    fn in_words(self) -> &'static str {
        match self {
            Self::LostUpdate => "lost updates",
            Self::UnfencedLock => "kept writing after it had lost its lock",
            Self::BlindRetry => "repeated orders that had already been carried out",
            Self::SplitTransaction => "took tickets from the stock without recording their sale in the same transaction",
        }
    }

    /// How to fix it, and for a built-in strategy how to see the fix at work.
    fn fix(self, result: &RunResult) -> impl Iterator<Item = String> {
        let (fix, safe_strategy) = match self {
            Self::LostUpdate => ("Write only if the key's mod_revision is unchanged since the read.", "optimistic"),
            Self::UnfencedLock => ("Fence the write: let its transaction check that the lock key still exists.", "fenced-lock"),
            Self::BlindRetry => {
                ("When a response is lost, resend the same transaction with the same compares, or look for the order first.", "")
            }
            Self::SplitTransaction => ("Change the stock and record the purchase in one transaction.", "optimistic"),
        };
        let is_own_code = result.kind() == RunKind::Program || result.strategy == "command";
        let trial = match safe_strategy {
            safe if is_own_code || safe == result.strategy => None,
            "" => (result.strategy == "optimistic").then(|| "Try --set load.strategy.optimistic.retry=same-guard.".to_owned()),
            safe => Some(format!("Try --strategy {safe}.")),
        };
        std::iter::once(fix.to_owned()).chain(trial)
    }
}
