//! What the description of a web shop leaves unchecked, and what became of the orders that it accepted.

use ticketcd_judge::core::evidence::Evidence;
use ticketcd_judge::shop::web::{ACCEPTED_LISTED, ACCEPTED_UNLISTED, ACCEPTED_UNLISTED_IN_STOCK, MATCHED_BY_QUANTITY, UNRESOLVED};
use ticketcd_judge::shop::{answers, oversell, revenue};

use crate::deciding::result::RunResult;
use crate::numbers::{count, counted, list};

/// One sentence. The guide has the setting that closes each gap.
pub(crate) fn unchecked(result: &RunResult) -> Option<String> {
    let sources = result.sources();
    let shop = sources.api.filter(|_| result.load.orders() > 0)?;
    let has = |evidence: &Evidence| evidence.count_in(&result.checks) > Some(0);
    let is_sold_out = result.tickets.as_ref().is_some_and(|tickets| tickets.sold >= tickets.stock);
    let is_sold_at_unknown_times = result.load.accepted() > 0 && is_sold_out && result.has_faults();
    let limit = match shop.limit_per_user {
        None => "limits per user",
        Some(_) if has(&answers::ORDERS_BEYOND_LIMIT) => "the limit per user under concurrent orders",
        Some(_) => "the limit per user (no order put it to the test)",
    };
    let gaps = [
        (shop.reports_sold_out && result.load.accepted() == 0, "false sell-outs"),
        (shop.reports_amounts && result.load.sold > 0, "amounts charged"),
        (sources.has_stock, "the remaining stock"),
        (shop.lists_orders || shop.uses_keys, "lost or duplicated orders"),
        (result.finding(&revenue::CHECK).is_some(), "revenue"),
        (shop.repeats_orders, "repeated orders"),
        (has(&answers::SEATS_CONFIRMED) || has(&oversell::SEAT_SALES), "seat numbers"),
        (!is_sold_at_unknown_times, "whether the faults came before the sell-out"),
        (has(&answers::RACES_FOR_LIMIT), limit),
        (false, "cancellations"),
        (false, "order lookups"),
    ];
    Some(format!("The checks did not cover {}.", list(gaps.into_iter().filter(|(is_seen, _)| !is_seen).map(|(_, gap)| gap), "or")))
}

/// These counts include the warm-up.
pub(crate) fn accepted_orders(result: &RunResult) -> Option<String> {
    let [listed, unlisted, in_stock] =
        [&ACCEPTED_LISTED, &ACCEPTED_UNLISTED, &ACCEPTED_UNLISTED_IN_STOCK].map(|orders| orders.count_in(&result.checks));
    let (listed, all) = (listed?, counted(listed? + unlisted?, "accepted order"));
    let dropped =
        in_stock.filter(|orders| *orders > 0).map(|orders| format!("; {} of the others asked for tickets that were left", count(orders)));
    Some(format!("the shop lists {} of {all} (warm-up included){}", count(listed), dropped.unwrap_or_default()))
}

/// How far the orders with an unknown outcome weaken a pass.
pub(crate) fn limit_of_pass(result: &RunResult) -> Option<String> {
    let [unresolved, by_quantity] =
        [&UNRESOLVED, &MATCHED_BY_QUANTITY].map(|orders| orders.count_in(&result.checks).filter(|orders| *orders > 0));
    let orders = counted(unresolved.or(by_quantity)?, "order");
    Some(match unresolved {
        Some(_) => format!("The outcome of {orders} is unknown, which could hide a mistake."),
        None => format!("Without shop.orders.key, {orders} with an unknown outcome could not be looked up, which could hide a mistake."),
    })
}
