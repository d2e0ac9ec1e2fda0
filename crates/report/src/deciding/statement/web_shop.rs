//! What the description of a web shop leaves unchecked, and which setting would add it.

use ticketcd_judge::shop::revenue;
use ticketcd_judge::shop::web::{COMPLETE_LISTS, MATCHED_BY_QUANTITY, UNRESOLVED};

use crate::deciding::result::RunResult;
use crate::numbers::counted;

/// A sentence for each gap.
pub(crate) fn unchecked(result: &RunResult) -> Vec<String> {
    let Some(shop) = result.sources().api.filter(|_| result.load.orders() > 0) else { return Vec::new() };
    let has_amounts = shop.reports_amounts || shop.lists_amounts;
    let is_list_in_doubt = COMPLETE_LISTS.count_in(&result.checks) == Some(0);
    let gaps = [
        (!shop.reports_sold_out, "False \"sold out\" answers: add a rule to shop.buy.sold_out."),
        (!shop.reports_amounts, "The amounts charged: set shop.buy.amount."),
        (!shop.reads_stock && !shop.uses_keys, "The remaining stock: describe shop.stock."),
        (!shop.lists_orders && !shop.uses_keys, "Lost, duplicated and phantom orders, and the revenue: describe shop.orders."),
        (
            (shop.lists_orders && !has_amounts || shop.uses_keys) && result.finding(&revenue::CHECK).is_none(),
            "The revenue: set shop.orders.amount.",
        ),
        (
            shop.lists_orders && !shop.reads_stock && is_list_in_doubt,
            "Orders on further pages, and the revenue: describe shop.stock, or the pages of shop.orders.",
        ),
        (!shop.repeats_orders, "Repeated orders and double clicks: send {key} in shop.buy, if the shop takes an idempotency key."),
    ];
    gaps.into_iter().filter(|(is_gap, _)| *is_gap).map(|(_, gap)| gap.to_owned()).collect()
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
