//! What to change when most orders of a sale failed or were lost to conflicts.

use ticketcd_base::settings::metric::Unit;
use ticketcd_base::settings::types::Pinning;
use ticketcd_history::sources::Author;

use crate::deciding::objective_result::ObjectiveOutcome;
use crate::deciding::result::RunResult;
use crate::measuring::failure_causes::FailureCause;
use crate::numbers::{count, counted, percent};

/// A cause gets its own advice from this share of the failures on.
const CAUSE_SHARE_MIN: f64 = 0.25;
/// From this share of failed compares on, conflicts are what the cluster is busy with.
const CONFLICT_SHARE_MIN: f64 = 0.5;

const FEWER_RIVALS: &str = "Use fewer --buyers, or more events (dataset.events).";

/// A sentence for each remedy, or none if most orders were served.
pub(crate) fn for_unserved_orders(result: &RunResult) -> Vec<String> {
    let (load, strategy) = (&result.load, result.strategy.as_str());
    let orders = load.order_counts();
    if 2 * (orders.failed + orders.gave_up) <= load.orders() {
        return Vec::new();
    }
    let failed_by = |cause| {
        let failed: u64 = load.failures.iter().filter(|group| group.cause == cause).map(|group| group.operations).sum();
        (failed as f64 >= CAUSE_SHARE_MIN * (orders.failed + orders.gave_up) as f64).then(|| counted(failed, "operation"))
    };
    let down = failed_by(FailureCause::Down).filter(|_| load.members != Some(Pinning::Failover)).map(|failed| {
        format!("{failed} went to a member that was down. With --set load.members=failover, buyers move to a working member.")
    });
    let lost =
        load.attempts.map(|attempts| attempts.failed_compares as f64 / attempts.all() as f64).filter(|lost| *lost > CONFLICT_SHARE_MIN);
    let contention = match lost {
        Some(lost) => Some(format!("{} of the transactions lost a race for the same tickets.", percent(lost))),
        None => (orders.gave_up > orders.failed).then(|| format!("{} of the orders were given up.", count(orders.gave_up))),
    };
    let remedy = match strategy {
        _ if result.sources().author != Author::Ticketcd => FEWER_RIVALS,
        "batched" | "seats" | "naive-seats" => FEWER_RIVALS,
        _ => "Try --strategy batched, which combines the orders for an event in one transaction.",
    };
    let is_from_faults = load.failures.iter().all(|group| group.cause != FailureCause::Timeout || group.fault.is_some());
    let advice = if is_from_faults { " during or just after a fault. To wait for the recovery," } else { ". Use fewer --buyers, or" };
    // Waiting longer shortens neither a latency nor an outage.
    let was_too_slow =
        result.objectives.iter().any(|objective| objective.outcome == ObjectiveOutcome::Missed && objective.unit == Unit::Milliseconds);
    let timeouts = failed_by(FailureCause::Timeout).map(|failed| match (was_too_slow, is_from_faults) {
        (true, true) => format!("{failed} timed out during or just after a fault."),
        (true, false) => format!("{failed} timed out. Use fewer --buyers."),
        (false, _) => format!("{failed} timed out{advice} give requests more time with --set load.timeout=TIME."),
    });
    [down, contention.map(|cause| format!("{cause} {remedy}")), timeouts].into_iter().flatten().collect()
}
