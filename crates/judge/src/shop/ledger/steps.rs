//! Tables that show step by step what happened to one order.

use super::order::{Acknowledgement, Order};
use crate::core::anomaly_table::{AnomalyRow, AnomalyTable};
use ticketcd_history::{Nanos, OrderKey, Revision, seconds};

/// The order was written at revision `first`, and again at revision `again`.
pub(super) fn written_twice(key: OrderKey, first: Revision, again: Revision, at: Nanos) -> AnomalyTable {
    let second = AnomalyRow { at_seconds: Some(seconds(at)), ..step(buyer(key), again, "writes the same order again", "2", "should be 1") };
    table("One order was written twice, so its buyer was charged twice.", vec![written(key, first), second])
}

/// The order was written at revision `since`, and revision `removed` wrote its key without it.
pub(super) fn overwritten(key: OrderKey, since: Revision, removed: Revision, at: Nanos) -> AnomalyTable {
    let removal = step("a client".to_owned(), removed, "writes the user's purchases without it", "0", "should be 1");
    let rows = vec![written(key, since), AnomalyRow { at_seconds: Some(seconds(at)), ..removal }];
    table("An order was written, and a later write removed it.", rows)
}

/// The buyer was told that the order was sold, or the log has it, but it is missing where `finding` says.
pub(super) fn missing(key: OrderKey, order: &Order, finding: &str) -> AnomalyTable {
    let first = match order.acknowledgement {
        Acknowledgement::Sold => told(key, order, order.acknowledged_revision, "is told that the order is sold"),
        _ => written(key, order.log_revision),
    };
    table("An order that had been placed successfully is missing.", vec![first, step("etcd".to_owned(), 0, finding, "0", "should be 1")])
}

/// The buyer was told that the order was rejected, but etcd has it.
pub(super) fn rejected_but_written(key: OrderKey, order: &Order) -> AnomalyTable {
    let found = step("etcd".to_owned(), order.log_revision, "has the order", "1", "should be 0");
    table(
        "An order was written, although its buyer was told otherwise.",
        vec![told(key, order, 0, "is told that the order was rejected"), found],
    )
}

fn told(key: OrderKey, order: &Order, revision: Revision, action: &str) -> AnomalyRow {
    AnomalyRow { at_seconds: Some(seconds(order.at)), ..step(buyer(key), revision, action, "", "") }
}

fn written(key: OrderKey, revision: Revision) -> AnomalyRow {
    step(buyer(key), revision, "writes the order", "1", "")
}

fn buyer(key: OrderKey) -> String {
    format!("buyer {}", key.buyer)
}

/// A revision of 0 is not known.
fn step(actor: String, revision: Revision, action: &str, copies: &str, remark: &str) -> AnomalyRow {
    let [action, state, remark] = [action, copies, remark].map(str::to_owned);
    AnomalyRow { at_seconds: None, revision: (revision != 0).then_some(revision), actor, action, state, remark }
}

fn table(caption: &str, rows: Vec<AnomalyRow>) -> AnomalyTable {
    AnomalyTable { caption: caption.to_owned(), actor_heading: "who".to_owned(), state_heading: "copies in etcd".to_owned(), rows }
}
