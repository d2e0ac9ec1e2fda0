//! What a violation did to the buyers. Every output takes its figures from here, so none can claim a harm that no check of the shop found.

use itertools::Itertools as _;
use ticketcd_judge::checks::is_of_shop;
use ticketcd_judge::core::anomaly_kind::AnomalyKind;
use ticketcd_judge::core::verdict::{Finding, Verdict};
use ticketcd_judge::shop::oversell::{OVERSOLD, TICKETS_OF_OVERSOLD_TYPES, TICKETS_OVERSOLD, TYPES_OVERSOLD};
use ticketcd_judge::shop::{answers, conservation, holds, indexes, ledger, locks, oversell, refusal, revenue};

use super::Cause;
use crate::deciding::result::{RunResult, groups};
use crate::deciding::run_facts::RunFacts;
use crate::deciding::waivers;
use crate::numbers::{count, counted, counted_were, list, money, times};
use crate::table::capitalized;

/// Whether a harm is mentioned after a worse one.
#[derive(Clone, Copy, PartialEq)]
enum Mention {
    Always,
    /// It is mostly another view of a worse harm, or matters little beside one.
    IfWorst,
}

/// The harms from the worst to the mildest. Kinds in one row show the same harm, as different checks see it.
static HARMS: &[(Mention, &[&AnomalyKind])] = &[
    (Mention::Always, &[&oversell::SEAT_SOLD_TWICE, &answers::SEAT_CONFIRMED_TWICE]),
    (Mention::IfWorst, &[&OVERSOLD]),
    (Mention::IfWorst, &[&answers::CONFIRMED_BEYOND_STOCK]),
    (Mention::Always, &[&ledger::LOST_ORDER]),
    (Mention::Always, &[&ledger::DUPLICATE_ORDER]),
    (Mention::Always, &[&ledger::REFUSED_BUT_APPLIED]),
    (Mention::Always, &[&ledger::DIVERGENT_ORDER]),
    (Mention::Always, &[&ledger::PHANTOM_ORDER]),
    (Mention::Always, &[&ledger::BLOCKED_SEAT]),
    (Mention::IfWorst, &[&ledger::ALTERED_ORDER]),
    (Mention::IfWorst, &[&ledger::WRONG_SEATS]),
    (Mention::IfWorst, &[&answers::WRONG_AMOUNT]),
    (Mention::IfWorst, &[&ledger::CANCELLED_TWICE]),
    (Mention::IfWorst, &[&ledger::CANCELLED_UNBOUGHT]),
    (Mention::IfWorst, &[&answers::LIMIT_EXCEEDED]),
    (Mention::IfWorst, &[&refusal::REFUSED_THOUGH_AVAILABLE, &answers::FALSE_SOLD_OUT]),
    (Mention::IfWorst, &[&refusal::STOPPED_SELLING]),
    (Mention::IfWorst, &[&oversell::OVER_RESERVED]),
    (Mention::IfWorst, &[&holds::EARLY_RELEASE]),
    (Mention::IfWorst, &[&holds::CONFIRMED_AFTER_EXPIRY]),
    (Mention::IfWorst, &[&holds::DOUBLE_RELEASE]),
    (Mention::IfWorst, &[&holds::UNRELEASED_PURCHASE]),
    (Mention::IfWorst, &[&holds::LEAKED_HOLD, &conservation::ABANDONED_RESERVATION]),
    (Mention::IfWorst, &[&conservation::LOST_UPDATE]),
    (Mention::IfWorst, &[&conservation::VANISHED_TICKETS]),
    (Mention::IfWorst, &[&conservation::SURPLUS_TICKETS]),
    (Mention::IfWorst, &[&oversell::NEGATIVE_STOCK]),
    (Mention::IfWorst, &[&oversell::STOCK_ABOVE_TOTAL]),
    (Mention::IfWorst, &[&oversell::TOTAL_CHANGED]),
    (Mention::IfWorst, &[&revenue::RECEIPTS_DIFFER_FROM_RECORDS, &revenue::COUNTERS_DIFFER_FROM_RECORDS]),
    (Mention::IfWorst, &[&conservation::EVENT_COUNTER]),
    (Mention::IfWorst, &[&ledger::UNREADABLE_VALUE]),
    (Mention::IfWorst, &[&locks::FENCE_PASSED]),
    (Mention::IfWorst, &[&indexes::MISSING_ENTRY, &indexes::WRONG_ENTRY, &indexes::DANGLING_ENTRY]),
];

/// The harms that one sentence lists.
const LISTED_MAX: usize = 3;

/// What the shop's checks found that fails a run.
pub(crate) struct Harms<'run> {
    facts: RunFacts<'run>,
    /// The worst comes first.
    found: Vec<(Mention, Cause<'run>)>,
    /// Whether the sentences say by how much the revenue is off, after a worse harm.
    gives_amounts: bool,
}

impl<'run> Harms<'run> {
    pub(crate) fn of(facts: impl Into<RunFacts<'run>>) -> Self {
        let facts = facts.into();
        Self::in_findings(facts, facts.checks)
    }

    pub(crate) fn in_findings(facts: impl Into<RunFacts<'run>>, findings: &'run [Finding]) -> Self {
        let facts = facts.into();
        let failing = groups(findings).filter(|(finding, group)| waivers::standing(facts.known, finding, group).fails_run());
        let failing = failing.filter(|(finding, _)| is_of_shop(&finding.name)).map(Cause::new).collect_vec();
        let found = HARMS.iter().filter_map(|(mention, kinds)| {
            // Each check sees a part of the harm, so the highest count is the closest.
            let views = failing.iter().filter(|cause| kinds.iter().any(|kind| cause.is(kind)));
            Some((*mention, *views.rev().max_by_key(|cause| extent(cause))?))
        });
        let is_lasting_oversell = |cause: &Cause<'_>| cause.is(&OVERSOLD) && lasting_oversell(facts).is_some();
        Self { facts, found: found.sorted_by_key(|(_, cause)| !is_lasting_oversell(cause)).collect(), gives_amounts: true }
    }

    pub(crate) fn without_amounts(self) -> Self {
        Self { gives_amounts: false, ..self }
    }

    /// From the worst to the mildest.
    pub(crate) fn causes(&self) -> impl Iterator<Item = Cause<'run>> {
        self.found.iter().map(|(_, cause)| *cause)
    }

    /// The worst harm, and what it did to the revenue. `None` if there is no harm.
    pub(crate) fn worst(&self) -> Option<String> {
        self.sentences(1)
    }

    /// The same, with the next grave harms.
    pub(crate) fn all(&self) -> Option<String> {
        self.sentences(LISTED_MAX)
    }

    /// The harm of one kind, as a clause: `424 confirmed orders were lost`.
    fn clause(&self, kind: &AnomalyKind) -> Option<String> {
        self.causes().find(|cause| cause.is(kind)).map(|cause| clause(&cause, self.facts))
    }

    fn sentences(&self, listed_max: usize) -> Option<String> {
        let ((_, worst), others) = self.found.split_first()?;
        let oversell = if worst.is(&OVERSOLD) { oversell(self.facts) } else { None };
        let others = others.iter().filter(|(mention, _)| *mention == Mention::Always).map(|(_, cause)| cause);
        let listed = [worst].into_iter().chain(others).take(listed_max).skip(oversell.iter().len());
        let listed = list(listed.map(|cause| clause(cause, self.facts)), "and");
        let has_amount = self.causes().skip(1).any(|cause| cause.finding.is(&revenue::CHECK)) && !has_revenue_per_member(self.facts);
        let mut sentences = Vec::from_iter(oversell);
        if !listed.is_empty() {
            sentences.push(capitalized(&listed) + ".");
        }
        if self.gives_amounts
            && has_amount
            && let Some(error) = revenue_error(self.facts)
        {
            sentences.push(capitalized(&error) + ".");
        }
        Some(sentences.join(" "))
    }
}

/// How many seats or orders a harm has hit, or else how often it happened.
fn extent(cause: &Cause<'_>) -> u64 {
    let seats =
        [(&oversell::SEAT_SOLD_TWICE, &oversell::SEATS_SOLD_TWICE), (&answers::SEAT_CONFIRMED_TWICE, &answers::SEATS_CONFIRMED_TWICE)];
    seats.into_iter().find(|(kind, _)| cause.is(kind)).and_then(|(_, seats)| cause.finding.count(seats)).unwrap_or(cause.group.count)
}

/// A harm with its count. Kinds that are not counted in seats or orders say how often they happened.
fn clause(cause: &Cause<'_>, facts: RunFacts<'_>) -> String {
    let number = extent(cause);
    let group = cause.group;
    let [orders, seats, reservations] = ["order", "seat", "reservation"].map(|noun| counted_were(number, noun));
    let of_ledger = |what| orders_or_cancellations(cause, what);
    let often = format!("in {}", counted(number, "case"));
    let types = counted(number, "ticket type");
    let twice = if number == group.count { "twice" } else { "more than once" };
    // A web shop's books may show only sums. Such an anomaly stands for any number of orders, and its severity is a number of tickets.
    let is_of_sums = cause.is_from_outside(facts) && (group.first.orders.is_empty() || group.last.orders.is_empty());
    // Only what is found in a member's final data names that member. No write need have caused it.
    let is_of_final_data = !group.first.members.is_empty() || !group.last.members.is_empty();
    let at_least = |noun| format!("{}{}", if number > 1 { "at least " } else { "" }, counted_were(group.worst.severity, noun));
    match cause {
        _ if is_lower_bound(cause, facts) => format!("at least {seats} sold {twice}"),
        _ if is_double_sale(cause) => format!("{seats} sold {twice}"),
        _ if cause.is(&OVERSOLD) => format!("a ticket type was oversold by {} during the sale", counted(group.worst.severity, "ticket")),
        _ if cause.is(&answers::CONFIRMED_BEYOND_STOCK) => format!("{orders} confirmed beyond the stock"),
        _ if cause.is(&ledger::LOST_ORDER) && is_of_sums => format!("{} lost", at_least("confirmed ticket")),
        _ if cause.is(&ledger::LOST_ORDER) => lost_orders(cause),
        _ if cause.is(&ledger::DUPLICATE_ORDER) => of_ledger("carried out more than once"),
        _ if cause.is(&ledger::REFUSED_BUT_APPLIED) => of_ledger("rejected but carried out nevertheless"),
        _ if cause.is(&ledger::DIVERGENT_ORDER) => of_ledger("stored on some members but missing on others"),
        _ if cause.is(&ledger::PHANTOM_ORDER) && is_of_sums => format!("{} sold without an order that explains it", at_least("ticket")),
        _ if cause.is(&ledger::PHANTOM_ORDER) => format!("{orders} stored that no buyer had placed"),
        _ if cause.is(&ledger::BLOCKED_SEAT) => {
            let members_recounted = oversell::MEMBERS_RECOUNTED.count_in(facts.checks).unwrap_or(0);
            let place = if (group.first.members.len() as u64) < members_recounted { " on some members" } else { "" };
            format!("{seats} blocked by cancelled or missing orders{place}")
        }
        _ if cause.is(&ledger::ALTERED_ORDER) => format!("{orders} not stored as placed and confirmed"),
        _ if cause.is(&ledger::WRONG_SEATS) => {
            format!("the receipt, the purchase record and the hall disagree about the seats of {}", counted(number, "order"))
        }
        _ if cause.is(&answers::WRONG_AMOUNT) => format!("{orders} charged the wrong amount"),
        _ if cause.is(&ledger::CANCELLED_TWICE) => format!("a cancelled order was refunded again {often}"),
        _ if cause.is(&ledger::CANCELLED_UNBOUGHT) => format!("{orders} refunded without having been bought"),
        _ if cause.is(&answers::LIMIT_EXCEEDED) => format!("a user got more tickets than the limit allows {often}"),
        _ if cause.is(&refusal::REFUSED_THOUGH_AVAILABLE) => format!("{orders} refused as sold out while tickets were left"),
        // Only the refusals that no order in flight can explain are counted.
        _ if cause.is(&answers::FALSE_SOLD_OUT) => format!("at least {orders} refused as sold out while tickets were left"),
        _ if cause.is(&refusal::STOPPED_SELLING) => format!("{} stopped selling while tickets were left", counted(number, "event")),
        _ if cause.is(&oversell::OVER_RESERVED) => format!("tickets that do not exist were reserved {often}"),
        _ if cause.is(&holds::EARLY_RELEASE) => format!("{reservations} released too early"),
        _ if cause.is(&holds::CONFIRMED_AFTER_EXPIRY) => format!("{reservations} confirmed after expiring"),
        _ if cause.is(&holds::DOUBLE_RELEASE) => format!("reserved tickets were returned to the stock a second time {often}"),
        _ if cause.is(&holds::UNRELEASED_PURCHASE) => format!("{reservations} still blocking tickets after the purchase"),
        _ if cause.is(&holds::LEAKED_HOLD) => format!("{reservations} never released"),
        _ if cause.is(&conservation::ABANDONED_RESERVATION) => format!("reserved tickets were abandoned {often}"),
        _ if cause.is(&conservation::LOST_UPDATE) => format!("the stock is wrong: one sale overwrote another {}", times(number)),
        _ if cause.is(&conservation::VANISHED_TICKETS) && is_of_sums => {
            format!("the stock of {types} fell by more than the orders explain")
        }
        _ if cause.is(&conservation::VANISHED_TICKETS) && is_of_final_data => {
            "some tickets were neither sold nor left in the end".to_owned()
        }
        _ if cause.is(&conservation::VANISHED_TICKETS) => format!("tickets left the stock in a write that recorded no sale {often}"),
        _ if cause.is(&conservation::SURPLUS_TICKETS) && is_of_sums => format!("the stock of {types} is higher than the orders leave it"),
        _ if cause.is(&conservation::SURPLUS_TICKETS) => format!("the stock gained tickets that do not exist {often}"),
        _ if cause.is(&oversell::NEGATIVE_STOCK) && cause.is_from_outside(facts) => format!("the stock of {types} ended below zero"),
        _ if cause.is(&oversell::NEGATIVE_STOCK) => format!("the stock fell below zero {often}"),
        _ if cause.is(&oversell::STOCK_ABOVE_TOTAL) => format!("the stock rose above its total {often}"),
        _ if cause.is(&oversell::TOTAL_CHANGED) => format!("the number of tickets that exist changed {often}"),
        _ if cause.finding.is(&revenue::CHECK) => {
            revenue_error(facts).unwrap_or_else(|| format!("revenue does not add up in {}", counted(number, "place")))
        }
        _ if cause.is(&conservation::EVENT_COUNTER) => format!("an event showed the wrong number of tickets {often}"),
        _ if cause.is(&ledger::UNREADABLE_VALUE) => format!("the shop stored {} that cannot be read", counted(number, "value")),
        _ if cause.is(&locks::FENCE_PASSED) => format!("a buyer wrote under another buyer's lock {often}"),
        _ => format!("the search index was wrong in {}", counted(number, "place")),
    }
}

/// How many of the orders that a harm has hit were cancellations.
fn cancellations_among(cause: &Cause<'_>) -> u64 {
    let counted = ledger::CANCELLATIONS_AMONG.iter().find(|(kind, _)| cause.is(kind));
    counted.and_then(|(_, evidence)| cause.finding.count(evidence)).unwrap_or(0)
}

/// `4 cancellations were {what}`. The ledger counts a cancellation as an order, but a reader does not.
fn orders_or_cancellations(cause: &Cause<'_>, what: &str) -> String {
    let all = cause.group.count;
    match cancellations_among(cause) {
        0 => format!("{} {what}", counted_were(all, "order")),
        cancellations if cancellations == all => format!("{} {what}", counted_were(all, "cancellation")),
        cancellations => format!("{} {what} (including {})", counted_were(all, "order"), counted(cancellations, "cancellation")),
    }
}

/// An order that got no response can be lost too, once it has been written.
fn lost_orders(cause: &Cause<'_>) -> String {
    let all = cause.group.count;
    let confirmed = all.saturating_sub(cause.finding.count(&ledger::UNACKNOWLEDGED_LOST).unwrap_or(0));
    let cancellations = cancellations_among(cause);
    let noun = if cancellations == all { "cancellation" } else { "order" };
    let parts = [
        (0 < confirmed && confirmed < all).then(|| format!("{} of them confirmed", count(confirmed))),
        (0 < cancellations && cancellations < all).then(|| format!("including {}", counted(cancellations, "cancellation"))),
    ];
    let parts = parts.into_iter().flatten().join(", ");
    let lost = counted_were(all, &format!("{} {noun}", if confirmed == all { "confirmed" } else { "stored" }));
    if parts.is_empty() { format!("{lost} lost") } else { format!("{lost} lost ({parts})") }
}

/// The ticket types of which more was sold than exists, at the end of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Oversold {
    pub(crate) types: u64,
    /// How many tickets these types have.
    pub(crate) stock: u64,
    /// How many more than that were sold.
    pub(crate) excess: u64,
}

/// None unless the check `oversell` reports an oversell that lasted until the end.
pub(crate) fn oversold(result: &RunResult) -> Option<Oversold> {
    lasting_oversell(result.into())
}

fn lasting_oversell(facts: RunFacts<'_>) -> Option<Oversold> {
    let finding = facts.finding(&oversell::CHECK).filter(|finding| finding.anomalies.iter().any(|group| group.is(&OVERSOLD)))?;
    if finding.verdict != Verdict::Violation {
        return None;
    }
    Some(Oversold {
        types: finding.count(&TYPES_OVERSOLD)?,
        stock: finding.count(&TICKETS_OF_OVERSOLD_TYPES)?,
        excess: finding.count(&TICKETS_OVERSOLD)?,
    })
}

fn oversell(facts: RunFacts<'_>) -> Option<String> {
    let Oversold { types, stock, excess } = lasting_oversell(facts)?;
    let sold = count(stock.saturating_add(excess));
    let exist = format!("only {} {}", count(stock), if stock == 1 { "exists" } else { "exist" });
    Some(match facts.tickets.filter(|tickets| tickets.types > types) {
        Some(tickets) => {
            let (were, they) = if types == 1 { ("was", "It") } else { ("were", "They") };
            let oversold = count(types);
            let all = count(tickets.types);
            let had = counted(stock, "ticket");
            format!("{oversold} of {all} ticket types {were} oversold. {they} had {had}, and the shop sold {sold}.")
        }
        None => format!("{sold} tickets were sold, but {exist}."),
    })
}

/// By how much the purchase records differ from the stock counters or from the receipts, whichever is more.
fn revenue_error(facts: RunFacts<'_>) -> Option<String> {
    let mut sources = facts.revenue_by_source();
    // A web shop's stock page may be a stale cache, which costs no money.
    if facts.sources.has_stock && !facts.sources.has_shop_keys && !sources.is_empty() {
        sources.remove(0);
    }
    // The purchase records are the middle one of the sources.
    let error = sources.iter().tuple_windows().map(|((_, one), (_, next))| (one - next).abs()).max()?;
    (error > 0 && !has_unreadable_values(facts)).then(|| format!("revenue is off by {}", money(error)))
}

/// If so, the sums of the sale are incomplete.
fn has_unreadable_values<'run>(facts: impl Into<RunFacts<'run>>) -> bool {
    facts.into().finding(&ledger::CHECK).is_some_and(|finding| finding.anomalies.iter().any(|group| group.is(&ledger::UNREADABLE_VALUE)))
}

/// Whether the members hold different orders, so that the revenue is only that of one member.
pub(crate) fn has_revenue_per_member<'run>(facts: impl Into<RunFacts<'run>>) -> bool {
    groups(facts.into().checks).any(|(_, group)| group.is(&ledger::DIVERGENT_ORDER))
}

/// The number of tickets sold, or its range if the members differ: `9,998 to 10,000`. The error says why there is no such number.
pub(crate) fn tickets_sold(result: &RunResult, sold: u64) -> Result<String, &'static str> {
    if has_unreadable_values(result) {
        return Err("not counted, because some values cannot be read");
    }
    if oversell::MEMBERS_RECOUNTED.count_in(&result.checks) == Some(0) {
        return Err("not counted, because the members disagreed and none could be read in the end");
    }
    Ok(match oversell::SALES_SPREAD.count_in(&result.checks) {
        Some(spread @ 1..) => format!("{} to {}", count(sold.saturating_sub(spread)), count(sold)),
        _ => count(sold),
    })
}

/// How many seats were sold twice, by the check that has seen most of them, and whether that is a lower bound.
pub(crate) fn seats_sold_twice(result: &RunResult) -> Option<String> {
    let cause = Harms::of(result).causes().find(is_double_sale)?;
    Some(format!("{}{}", if is_lower_bound(&cause, result.into()) { "at least " } else { "" }, counted(extent(&cause), "seat")))
}

/// Without a single log, no check sees every double sale. The final data lacks those that a cancellation has ended, and the receipts lack
/// those whose buyer got no response.
fn is_lower_bound(cause: &Cause<'_>, facts: RunFacts<'_>) -> bool {
    let is_recounted = oversell::MEMBERS_RECOUNTED.count_in(facts.checks).is_some();
    is_double_sale(cause) && is_recounted && oversell::SEATS_SOLD_TWICE.count_in(facts.checks) > Some(0)
}

fn is_double_sale(cause: &Cause<'_>) -> bool {
    cause.is(&oversell::SEAT_SOLD_TWICE) || cause.is(&answers::SEAT_CONFIRMED_TWICE)
}

/// Why the number of tickets sold is not as healthy as it looks, as a clause.
pub(crate) fn behind_tickets_sold(result: &RunResult) -> Option<String> {
    let harms = Harms::of(result);
    let kinds = [
        &oversell::SEAT_SOLD_TWICE,
        &answers::SEAT_CONFIRMED_TWICE,
        &ledger::LOST_ORDER,
        &ledger::DUPLICATE_ORDER,
        &ledger::DIVERGENT_ORDER,
        &ledger::BLOCKED_SEAT,
    ];
    kinds.into_iter().find_map(|kind| harms.clause(kind))
}

#[cfg(test)]
mod tests {
    use ticketcd_judge::checks::check_infos;

    use super::*;

    #[test]
    fn every_anomaly_of_the_shop_is_a_harm() {
        for kind in check_infos().iter().filter(|check| is_of_shop(check.name)).flat_map(|check| check.kinds) {
            assert_eq!(HARMS.iter().filter(|(_, kinds)| kinds.contains(kind)).count(), 1, "{}", kind.name);
        }
    }
}
