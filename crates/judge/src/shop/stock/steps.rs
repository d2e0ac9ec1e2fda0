//! Tables that show step by step how the stock of a ticket type became wrong.

use std::cmp::Ordering;

use super::conflict::{Conflict, StockChange};
use super::expired_lock::ExpiredLock;
use super::ticket::TicketStock;
use crate::core::anomaly_table::{ActorHeading, AnomalyRow, AnomalyTable, StateHeading};
use crate::shop::actor::Actor;
use ticketcd_history::{Nanos, seconds};

/// Who read which stock, and whose write overwrote whose.
pub(in crate::shop) fn conflict_table(conflict: &Conflict) -> AnomalyTable {
    conflict_table_with(conflict, Vec::new())
}

/// The same with further `rows`, which come before the wrong write.
fn conflict_table_with(conflict: &Conflict, mut rows: Vec<AnomalyRow>) -> AnomalyTable {
    let Conflict { erased, by, really, sales_between } = conflict;
    let reads = |sale: &StockChange, seen| {
        sale.read_at.map(|at| AnomalyRow { is_read: true, ..row(Some(at), &sale.buyer(), format!("reads {seen}"), seen) })
    };
    let writes = |sale: &StockChange| row(Some(sale.at), &sale.buyer(), format!("{}, writes {}", sale.action(), sale.left), sale.left);
    let caption = match erased {
        Some(erased) => {
            let is_same_read = erased.read_at.is_some();
            rows.extend([erased, by].into_iter().filter_map(|sale| reads(sale, by.computed_from())).chain([writes(erased)]));
            rows.sort_by(|one, other| one.at_seconds.partial_cmp(&other.at_seconds).unwrap_or(Ordering::Equal));
            // A serializable read can return a stock that etcd no longer has.
            rows.iter_mut().filter(|row| row.at_seconds > Some(seconds(erased.at))).for_each(|row| row.state.clear());
            if *sales_between > 0 || erased.left != *really {
                let action = match sales_between {
                    0 => "change the stock".to_owned(),
                    1 => "make 1 more sale".to_owned(),
                    sales => format!("make {sales} more sales"),
                };
                rows.push(row(None, &Actor::other("others"), action, *really));
            }
            if is_same_read {
                "Two buyers read the same stock, and the later write overwrote the earlier one."
            } else {
                "The stock changed after a buyer had read it, and the buyer's write overwrote that change."
            }
        }
        None => {
            rows.push(reads(by, *really).unwrap_or_else(|| before(*really)));
            "The stock did not change by the number of tickets in the order."
        }
    };
    let remark = correction(really.saturating_sub(by.taken()));
    rows.push(AnomalyRow { remark, ..writes(by) });
    let state_heading = by.shard.map_or(StateHeading::Stock, StateHeading::StockInShard);
    table(caption, state_heading, rows)
}

/// The table of a conflict, with the grants and the expiry of the lock that should have prevented it.
pub(super) fn expired_lock_table(lock: &ExpiredLock) -> AnomalyTable {
    let stalled = lock.conflict.by.buyer();
    let next = lock.conflict.erased.as_ref().map(StockChange::buyer).unwrap_or_default();
    let step = |at, actor: &Actor, action: String| AnomalyRow { at_seconds: Some(seconds(at)), ..actor.row(action) };
    let rows = vec![
        step(lock.granted, &stalled, "gets the lock".to_owned()),
        step(lock.expired, &stalled, "loses the lock: its lease expires".to_owned()),
        step(lock.granted_again, &next, "gets the lock".to_owned()),
    ];
    let mut table = conflict_table_with(&lock.conflict, rows);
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
    let change = AnomalyRow { remark, ..row(Some(at), &actor, action, ticket.available().unwrap_or(0)) };
    table(caption, StateHeading::Stock, vec![before(ticket.available_before()), change])
}

/// How a revision changed an event's counter without changing its tickets by the same amount, or the other way round.
pub(in crate::shop) fn counter_table(changed: Option<&TicketStock>, at: Nanos, counter: i64, left: i64) -> AnomalyTable {
    let (actor, action) = changed.map_or_else(|| (Actor::other(UNKNOWN), "writes the counter".to_owned()), last_change);
    let change = AnomalyRow { remark: format!("should be {left}"), ..row(Some(at), &actor, action, counter) };
    table("After this write, the event's counter no longer matched the sum of its tickets.", StateHeading::EventCounter, vec![change])
}

/// The log does not say who wrote a revision that has no order in it.
const UNKNOWN: &str = "someone";

/// Who changed a ticket type in its last revision, and how. A batch has one row for all its orders.
fn last_change(ticket: &TicketStock) -> (Actor, String) {
    match ticket.last_sales().collect::<Vec<_>>().as_slice() {
        [] if ticket.sold_in_revision != 0 => (Actor::other(UNKNOWN), "removes a purchase".to_owned()),
        [] => (Actor::other(UNKNOWN), "writes without recording a purchase".to_owned()),
        [sale] => (sale.buyer(), sale.action()),
        sales => (Actor::other("several"), format!("place {} orders in one transaction", sales.len())),
    }
}

fn before(stock: i64) -> AnomalyRow {
    row(None, &Actor::default(), "(before)".to_owned(), stock)
}

fn row(at: Option<Nanos>, actor: &Actor, action: String, stock: i64) -> AnomalyRow {
    AnomalyRow { at_seconds: at.map(seconds), state: stock.to_string(), ..actor.row(action) }
}

fn table(caption: &str, state_heading: StateHeading, rows: Vec<AnomalyRow>) -> AnomalyTable {
    AnomalyTable { caption_without_names: None, caption: caption.to_owned(), actor_heading: ActorHeading::Buyer, state_heading, rows }
}
