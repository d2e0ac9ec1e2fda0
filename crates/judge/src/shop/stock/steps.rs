//! Tables that show step by step how the stock of a ticket type became wrong.

use super::conflict::{Conflict, Sale};
use super::expired_lock::ExpiredLock;
use super::ticket::TicketStock;
use crate::core::anomaly_table::{AnomalyRow, AnomalyTable};
use ticketcd_history::{Nanos, seconds};

/// Who read which stock, and whose write overwrote whose. The log has no reads, so those rows have no time.
pub(in crate::shop) fn conflict_table(conflict: &Conflict) -> AnomalyTable {
    let Conflict { erased, by, really, sales_between } = conflict;
    let seen = by.computed_from();
    let reads = |sale: &Sale| row(None, sale.buyer(), format!("reads {seen}"), seen);
    let writes = |sale: &Sale| row(Some(sale.at), sale.buyer(), format!("{}, writes {}", sale.action(), sale.left), sale.left);
    let mut rows = Vec::new();
    let caption = match erased {
        Some(erased) => {
            let is_same_read = erased.computed_from() == seen;
            rows.extend(is_same_read.then(|| reads(erased)));
            rows.extend([reads(by), writes(erased)]);
            if *sales_between > 0 || erased.left != *really {
                let action = match sales_between {
                    0 => "change the stock".to_owned(),
                    1 => "make 1 more sale".to_owned(),
                    sales => format!("make {sales} more sales"),
                };
                rows.push(row(None, "others".to_owned(), action, *really));
            }
            if is_same_read {
                "Two buyers read the same stock, and the later write overwrote the earlier one."
            } else {
                "The stock changed after a buyer had read it, and the buyer's write overwrote that change."
            }
        }
        None => {
            rows.push(before(*really));
            "A buyer wrote a stock that does not match what was left in etcd."
        }
    };
    let remark = correction(really.saturating_sub(by.taken()));
    rows.push(AnomalyRow { remark, ..writes(by) });
    let state_heading = by.shard.map_or_else(|| "stock in etcd".to_owned(), |number| format!("stock in shard {number}"));
    table(caption, state_heading, rows)
}

/// The table of a conflict, with the grants and the expiry of the lock that should have prevented it.
pub(super) fn expired_lock_table(lock: &ExpiredLock) -> AnomalyTable {
    let mut table = conflict_table(&lock.conflict);
    // Both buyers read the same stock, so the table begins with their reads.
    let [next, stalled, writes @ ..] = table.rows.as_slice() else { return table };
    let step = |at, actor: &str, action: String| AnomalyRow {
        at_seconds: Some(seconds(at)),
        actor: actor.to_owned(),
        action,
        ..AnomalyRow::default()
    };
    let reads = [
        step(lock.granted, &stalled.actor, "gets the lock".to_owned()),
        stalled.clone(),
        step(lock.expired, &stalled.actor, "loses the lock: its lease expires".to_owned()),
        step(lock.granted_again, &next.actor, "gets the lock".to_owned()),
        next.clone(),
    ];
    table.rows = [&reads, writes].concat();
    table.caption =
        "A buyer's lock expired before it wrote. Another buyer got the lock, and the late write overwrote that buyer's sale.".to_owned();
    table
}

/// The remark on a write that should have left this stock.
pub(in crate::shop) fn correction(left: i64) -> String {
    if left < 0 { "should have been refused".to_owned() } else { format!("should be {left}") }
}

/// What the last revision, which was delivered `at`, did to a ticket type. The `remark` says what is wrong with the result.
pub(in crate::shop) fn change_table(ticket: &TicketStock, at: Nanos, caption: &str, remark: String) -> AnomalyTable {
    let (actor, action) = last_change(ticket);
    let change = AnomalyRow { remark, ..row(Some(at), actor, action, ticket.available().unwrap_or(0)) };
    table(caption, "stock in etcd".to_owned(), vec![before(ticket.available_before()), change])
}

/// How a revision changed an event's counter without changing its tickets by the same amount, or the other way round.
pub(in crate::shop) fn counter_table(changed: Option<&TicketStock>, at: Nanos, counter: i64, left: i64) -> AnomalyTable {
    let (actor, action) = changed.map_or_else(|| (UNKNOWN.to_owned(), "writes the counter".to_owned()), last_change);
    let change = AnomalyRow { remark: format!("should be {left}"), ..row(Some(at), actor, action, counter) };
    table("After this write, the event's counter no longer matched the sum of its tickets.", "event counter".to_owned(), vec![change])
}

/// The log does not say who wrote a revision that has no order in it.
const UNKNOWN: &str = "someone";

/// Who changed a ticket type in its last revision, and how. A batch has one row for all its orders.
fn last_change(ticket: &TicketStock) -> (String, String) {
    match ticket.last_sales().collect::<Vec<_>>().as_slice() {
        [] => (UNKNOWN.to_owned(), "writes without recording a purchase".to_owned()),
        [sale] => (sale.buyer(), sale.action()),
        sales => ("several".to_owned(), format!("place {} orders in one transaction", sales.len())),
    }
}

fn before(stock: i64) -> AnomalyRow {
    row(None, String::new(), "(before)".to_owned(), stock)
}

fn row(at: Option<Nanos>, actor: String, action: String, stock: i64) -> AnomalyRow {
    AnomalyRow { at_seconds: at.map(seconds), actor, action, state: stock.to_string(), ..AnomalyRow::default() }
}

fn table(caption: &str, state_heading: String, rows: Vec<AnomalyRow>) -> AnomalyTable {
    AnomalyTable { caption: caption.to_owned(), actor_heading: "buyer".to_owned(), state_heading, rows }
}
