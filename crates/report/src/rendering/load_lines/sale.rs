//! The lines that explain a sale's figures: the load that they leave out, and settings that spoilt the sale.

use itertools::Itertools as _;
use ticketcd_base::settings::types::Pinning;

use super::duration;
use crate::deciding::result::RunResult;
use crate::deciding::statement::notes::Note;
use crate::measuring::failure_causes::{FailureCause, FailureGroup};
use crate::measuring::orders::OrderCounts;
use crate::measuring::windows::FaultResult;
use crate::numbers::{counted, list};

/// Conflicts have spoilt a sale if this share of its orders gave up. Some do in any sale with contention.
const GAVE_UP_SHARE: f64 = 0.25;

/// Pinned buyers have spoilt a sale if they cost this share of its orders.
const PINNED_SHARE: f64 = 0.1;

/// The load after the last sale.
pub(super) fn afterwards(result: &RunResult) -> Option<String> {
    let load = &result.load;
    let sale = load.sale?;
    let orders = load.order_counts().without(&sale.orders);
    let failed = load.failed_operations.saturating_sub(sale.counts.outcomes.failed());
    let other_failures = failed.saturating_sub(orders.all_failed());
    let shed = load.shed.saturating_sub(sale.counts.outcomes.shed);
    let mut parts = Vec::new();
    match orders.total() {
        0 => {}
        all if all == orders.sold_out => parts.push(counted(all, "more sold-out response")),
        all => parts.push(format!("{} ({})", counted(all, "more order"), orders.unsold().join(", "))),
    }
    if other_failures > 0 {
        parts.push(counted(other_failures, "other failed operation"));
    }
    if shed > 0 {
        parts.push(counted(shed, "shed operation"));
    }
    let idle_seconds = load.seconds_after_sale();
    let length = duration(idle_seconds);
    (idle_seconds > 0.0 && !parts.is_empty()).then(|| format!("{length} with nothing to sell: {}", list(parts.iter(), "and")))
}

/// The orders after the last sale, if the load was set to end at the sell-out and they are all there is to say.
pub(super) fn last_orders(result: &RunResult) -> Option<OrderCounts> {
    let orders = result.load.order_counts().without(&result.load.sale?.orders);
    let is_brief = result.notes.contains(&Note::SoldOut.to_string()) && result.load.shed == 0;
    (is_brief && orders.total() > 0).then_some(orders)
}

/// Whether a cause has cost at least a share of the orders that were not answered "sold out".
fn has_spoilt_sale(result: &RunResult, lost: u64, share_min: f64) -> bool {
    let orders = result.load.order_counts();
    let share = lost as f64 / orders.total().saturating_sub(orders.sold_out).max(1) as f64;
    result.is_sale() && share >= share_min
}

pub(super) fn conflicts(result: &RunResult) -> Option<String> {
    let gave_up = result.load.order_counts().gave_up;
    if !has_spoilt_sale(result, gave_up, GAVE_UP_SHARE) {
        return None;
    }
    Some(format!("{} gave up after conflicts with other buyers; try another --strategy", counted(gave_up, "order")))
}

/// The failures at members that a fault had hit, if the buyers could not leave those members.
pub(super) fn pinned(result: &RunResult) -> Option<String> {
    if result.load.members != Some(Pinning::Pinned) {
        return None;
    }
    let is_at_hit_member = |group: &&FailureGroup| {
        let fault = group.fault.and_then(|number| result.faults.get(number.checked_sub(1)?));
        let (Some(fault), Some(member)) = (fault, &group.member) else { return false };
        // Without a quorum, no other member could have served them either.
        let hit = result.faults.iter().filter(|other| overlap(fault, other)).flat_map(|other| &other.members);
        fault.members.contains(member) && 2 * hit.unique().count() < result.members.len()
    };
    let groups = || result.load.failures.iter().filter(is_at_hit_member);
    let failed: u64 = groups().map(|group| group.operations).sum();
    if !has_spoilt_sale(result, failed, PINNED_SHARE) {
        return None;
    }
    // A client with failover leaves a member that is down, but not one that merely stops responding.
    let while_down: u64 = groups().filter(|group| group.cause == FailureCause::Down).map(|group| group.operations).sum();
    let cause = if while_down == failed { "was down" } else { "a fault had hit" };
    let advice = if 2 * while_down > failed { "; try --set load.members=failover" } else { "" };
    Some(format!("{} failed because buyers stayed with a member that {cause}{advice}", counted(failed, "operation")))
}

fn overlap(one: &FaultResult, other: &FaultResult) -> bool {
    let began_before_end =
        |fault: &FaultResult, of: &FaultResult| fault.start_seconds.is_some_and(|start| of.end_seconds.is_none_or(|end| start <= end));
    began_before_end(one, other) && began_before_end(other, one)
}
