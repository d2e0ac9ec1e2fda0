//! The conclusion of a run in which the shop broke its rules, and etcd was not found to break any.

use itertools::Itertools as _;
use ticketcd_history::names::StrategyName;
use ticketcd_history::sources::Author;
use ticketcd_judge::program::kinds;
use ticketcd_judge::shop::oversell::{self, NEGATIVE_STOCK, OVERSOLD};
use ticketcd_judge::shop::{answers, conservation, ledger, revenue};

use super::{Cause, Conclusion, Culprit};
use crate::deciding::blame::harm::Harms;
use crate::deciding::blame::shop::{Doubt, Mistake};
use crate::deciding::result::{RunResult, groups, kind_of};
use crate::facts::Facts;
use crate::numbers::counted;
use crate::table::capitalized;

/// None without causes.
pub(super) fn conclude<'run>(
    result: &'run RunResult,
    harms: &Harms<'run>,
    causes: Vec<Cause<'run>>,
    doubt: Option<Doubt<'_>>,
) -> Option<Conclusion<'run>> {
    let first = causes.first()?;
    let headline = harms.worst().unwrap_or_else(|| first.meaning());
    let subject = Some(harms.causes().next().unwrap_or(*first));
    let seller = seller(result);
    if let Some(doubt) = doubt {
        let doubt = match doubt {
            Doubt::MembersDiffer => "the members do not have the same orders".to_owned(),
            Doubt::OpenChecks(names) => format!("these checks of etcd did not pass or could not run: {}", names.join(", ")),
        };
        let blame = Some(format!("The cause may be in {seller} or in etcd, because {doubt}."));
        return Some(Conclusion { headline, subject, blame, causes, ..Conclusion::default() });
    }
    let mistake = Mistake::behind(first, result);
    let what = mistake.map_or("is at fault", mistake_in_words);
    // This strategy is safe with its default settings.
    let is_blind = matches!(mistake, Some(Mistake::BlindRetry)) && built_in_strategy(result) == Some(&StrategyName::Optimistic);
    let setting = if is_blind { ", as it does with retry = \"blind\"" } else { "" };
    let blame = Some(format!("{} {what}{setting}. etcd kept its guarantees.", capitalized(&seller)));
    let advice = causes.iter().flat_map(|cause| advice(cause, result)).unique().collect();
    let is_split = matches!(mistake, Some(Mistake::SplitTransaction));
    let later = "A later transaction may have recorded the sale, but the tickets must add up at every revision.";
    // Lost updates leave too much stock, so a negative stock shows a second mistake.
    let negative = groups(&result.checks).map(Cause::new).find(|cause| cause.is(&NEGATIVE_STOCK) && cause.is_from_outside(result));
    let negative = negative.map(|cause| format!("The stock of {} ended below zero.", counted(cause.group.count, "ticket type")));
    let is_in_headline = harms.causes().next().is_some_and(|worst| worst.is(&NEGATIVE_STOCK));
    let details = is_split.then(|| later.to_owned()).into_iter().chain(negative.filter(|_| !is_in_headline));
    let culprit = Some(if built_in_strategy(result).is_some() { Culprit::Strategy } else { Culprit::UsersCode });
    Some(Conclusion { headline, subject, blame, culprit, causes, advice, ..Conclusion::default() }.with_details(details))
}

pub(super) fn seller(result: &RunResult) -> String {
    match result.sources().author {
        Author::WebShop => "your shop".to_owned(),
        Author::Program => "your program".to_owned(),
        Author::Script => "your purchase script".to_owned(),
        Author::Ticketcd => format!("the purchase strategy `{}`", result.strategy),
    }
}

fn built_in_strategy(result: &RunResult) -> Option<&StrategyName> {
    (result.sources().author == Author::Ticketcd).then_some(&result.strategy)
}

fn mistake_in_words(mistake: Mistake) -> &'static str {
    match mistake {
        Mistake::LostUpdate => "lost updates",
        Mistake::TakenSeat => "sold seats that were already taken",
        Mistake::UnfencedLock => "kept writing after it had lost its lock",
        Mistake::BlindRetry => "repeated orders that had already been carried out",
        Mistake::SplitTransaction => "took tickets from the stock without recording their sale in the same transaction",
        Mistake::EmptyPromise => "confirmed orders without storing them under their ids",
    }
}

/// The usual advice is about ticketcd's own keys, and assumes that each write was seen.
fn web_shop_advice(cause: &Cause<'_>, result: &RunResult) -> Option<&'static str> {
    const AFTER_LOST_RESPONSE: &str = "After a lost response from etcd, look for the order before you repeat or refuse it. If the shop \
                                       sends a response without knowing the outcome, remove it from shop.buy.refused.";
    const PRICES: &str = "Charge and record the price of each ticket type times its quantity.";
    // The responses don't show why a shop sold too much. Only its requests to etcd can show that it lacks a compare.
    let has_lost_update = Facts::from(result).warnings().iter().any(|warning| warning.group.is(&kinds::LOST_UPDATE));
    let unless_lost_update =
        |advice| if has_lost_update { "Write the stock only if its mod_revision is unchanged since you read it." } else { advice };
    let oversold = "No lost update was found. Look for an order that bypasses the stock check, or for a write that refills the stock. If \
                    each instance seeds the stock when it is restarted, move that to --setup.";
    let surplus = "Compare the reported stock with the stock in etcd. If they differ, a cache has stopped following etcd, for example \
                   after its watch broke. Otherwise, an order did not lower the stock, or something refilled it.";
    let advice = [
        (&OVERSOLD, unless_lost_update(oversold)),
        (&conservation::SURPLUS_TICKETS, unless_lost_update(surplus)),
        (
            &conservation::VANISHED_TICKETS,
            "Look for a path that lowers the stock without storing an order, or that lowers it again after a lost response.",
        ),
        (&ledger::LOST_ORDER, "Confirm an order only once it is stored, and don't let another order overwrite it."),
        (&ledger::DUPLICATE_ORDER, "Store each order under its key, in a transaction that fails if that key exists."),
        (&ledger::PHANTOM_ORDER, AFTER_LOST_RESPONSE),
        (&ledger::REFUSED_BUT_APPLIED, AFTER_LOST_RESPONSE),
        (
            &oversell::SEAT_SOLD_TWICE,
            "Choose and take the seats in the transaction that stores the order, with a compare that they are free.",
        ),
        (&answers::WRONG_AMOUNT, PRICES),
        (&revenue::COUNTERS_DIFFER_FROM_RECORDS, PRICES),
    ];
    advice.into_iter().find(|(kind, _)| cause.is(kind) && cause.is_from_outside(result)).map(|(_, advice)| advice)
}

/// The usual advice asks for the stock and the purchase in one transaction, which a shop that reserves never has.
fn reservation_advice(cause: &Cause<'_>, result: &RunResult) -> Option<&'static str> {
    let too_many = "Record a purchase only if its reservation still exists, with a compare on the reservation in the same transaction. \
                    Return a reservation's tickets only once, and write the stock only if its mod_revision is unchanged.";
    let advice = [
        (&conservation::SURPLUS_TICKETS, too_many),
        (&OVERSOLD, too_many),
        (&answers::CONFIRMED_BEYOND_STOCK, too_many),
        (&conservation::VANISHED_TICKETS, conservation::ABANDONED_RESERVATION.details),
    ];
    advice.into_iter().find(|(kind, _)| result.reserves && cause.is(kind)).map(|(_, advice)| advice)
}

/// How to fix a cause, and for a built-in strategy how to see the fix at work.
fn advice(cause: &Cause<'_>, result: &RunResult) -> impl Iterator<Item = String> + use<> {
    let (mistake, is_script) = (Mistake::behind(cause, result), result.sources().author == Author::Script);
    let fix = match mistake {
        Some(Mistake::UnfencedLock) => Some("Fence the write: let its transaction check that the lock key still exists."),
        Some(Mistake::SplitTransaction) => Some("Change the stock and record the purchase in one transaction."),
        Some(Mistake::EmptyPromise) => {
            Some("Answer `sold` only once a transaction has stored the order's id, and `unknown` if you cannot tell.")
        }
        _ => web_shop_advice(cause, result).or_else(|| kind_of(cause.finding, cause.group).map(|kind| kind.details)),
    };
    // What is seen only from outside may have any cause, so the usual advice stays beside that about reservations.
    let of_reservations = reservation_advice(cause, result);
    let fix = fix.filter(|_| of_reservations.is_none() || cause.is_from_outside(result));
    let next = mistake.and_then(|mistake| match (mistake, built_in_strategy(result)) {
        (Mistake::SplitTransaction, _) if is_script => {
            Some("If it reserves on purpose, declare that with load.strategy.command.reserves_for.")
        }
        (Mistake::SplitTransaction, None) => Some("If it reserves on purpose, declare that with program.reserves_for."),
        (Mistake::BlindRetry, Some(StrategyName::Optimistic)) => Some("Try --set load.strategy.optimistic.retry=same-guard."),
        (Mistake::LostUpdate | Mistake::SplitTransaction, Some(strategy)) if *strategy != StrategyName::Optimistic => {
            Some("Try --strategy optimistic.")
        }
        (Mistake::TakenSeat, Some(strategy)) if *strategy != StrategyName::Seats => Some("Try --strategy seats."),
        (Mistake::UnfencedLock, Some(strategy)) if *strategy != StrategyName::FencedLock => Some("Try --strategy fenced-lock."),
        _ => None,
    });
    of_reservations.into_iter().chain(fix).chain(next).map(str::to_owned)
}
