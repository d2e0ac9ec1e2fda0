//! Tables that show step by step what happened to one order.

use super::order::{Acknowledgement, Order};
use crate::core::anomaly_table::{ActorHeading, AnomalyRow, AnomalyTable, StateHeading};
use crate::shop::actor::Actor;
use ticketcd_history::{Nanos, Revision, seconds};

/// The order was written at revision `first`, and again at revision `again`.
pub(super) fn written_twice(buyer: &Actor, first: Revision, again: Revision, at: Nanos) -> AnomalyTable {
    let second = AnomalyRow { at_seconds: Some(seconds(at)), ..step(buyer, again, "writes the same order again", "2", "should be 1") };
    table(
        "This order was written twice, so its buyer was charged twice.",
        (first < again).then(|| written(buyer, first)).into_iter().chain([second]).collect(),
    )
}

/// The order was written at revision `since`, and revision `removed` wrote its key without it.
pub(super) fn overwritten(buyer: &Actor, since: Revision, removed: Revision, at: Nanos) -> AnomalyTable {
    let removal = step(&Actor::other("a client"), removed, "writes the user's purchases without it", "0", "should be 1");
    let rows = vec![written(buyer, since), AnomalyRow { at_seconds: Some(seconds(at)), ..removal }];
    table("An order was written, and a later write removed it.", rows)
}

/// The buyer was told that the order was sold, or the log has it, but it is missing where `finding` says.
pub(super) fn missing(buyer: &Actor, order: &Order, finding: &str) -> AnomalyTable {
    let (first, was) = match order.acknowledgement {
        Acknowledgement::Sold => (buyer_row(buyer, order, order.acknowledged_revision, "gets a confirmation"), "confirmed to its buyer"),
        _ => (written(buyer, order.log_revision), "written"),
    };
    table(&format!("An order that had been {was} is missing."), vec![first, step(&Actor::other("etcd"), 0, finding, "0", "should be 1")])
}

/// The buyer was told that the order was rejected, but etcd has it.
pub(super) fn rejected_but_written(buyer: &Actor, order: &Order) -> AnomalyTable {
    let found = step(&Actor::other("etcd"), order.log_revision, "has the order", "1", "should be 0");
    table(
        "An order was written, although its buyer was told otherwise.",
        vec![buyer_row(buyer, order, 0, "is told that the order was rejected"), found],
    )
}

fn buyer_row(buyer: &Actor, order: &Order, revision: Revision, action: &str) -> AnomalyRow {
    AnomalyRow { at_seconds: Some(seconds(order.at)), ..step(buyer, revision, action, "", "") }
}

fn written(buyer: &Actor, revision: Revision) -> AnomalyRow {
    step(buyer, revision, "writes the order", "1", "")
}

/// A revision of 0 is not known.
fn step(actor: &Actor, revision: Revision, action: &str, copies: &str, remark: &str) -> AnomalyRow {
    let [action, state, remark] = [action, copies, remark].map(str::to_owned);
    AnomalyRow { revision: (revision != 0).then_some(revision), state, remark, ..actor.row(action) }
}

fn table(caption: &str, rows: Vec<AnomalyRow>) -> AnomalyTable {
    AnomalyTable {
        caption_without_names: None,
        caption: caption.to_owned(),
        actor_heading: ActorHeading::Anyone,
        state_heading: StateHeading::Copies,
        rows,
    }
}
