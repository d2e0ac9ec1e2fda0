//! What the restores of a scenario lost, as results report it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_history::{Revision, seconds};
use ticketcd_judge::core::restores::Loss;

use crate::numbers::{count, counted, counted_were, money};

/// The file in a run directory that lists the lost writes.
pub const LOST_WRITES: &str = "lost-writes.jsonl";

/// A `restore` or `force_new_cluster` step took the cluster back to an earlier revision. The lost writes don't count as a violation.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RestoreResult {
    /// The step's position in the list of faults, from 1.
    pub fault: u32,
    /// When the restored members were about to start, in seconds since the run began.
    pub at_seconds: f64,
    /// The highest revision that the cluster was seen to have before.
    pub from_revision: Revision,
    /// The last revision that survived.
    pub kept_revision: Revision,
    /// The revision that the cluster continued from. It is above `kept_revision` if the revision was bumped.
    pub resumed_revision: Revision,
    /// Acknowledged puts, deletions and transactions that were lost. `lost-writes.jsonl` lists them.
    pub lost_writes: u64,
    /// Confirmed purchases that were lost.
    pub lost_orders: u64,
    /// What the buyers had paid for those purchases.
    pub lost_cents: i64,
    /// Confirmed cancellations that were lost.
    pub lost_cancellations: u64,
}

impl RestoreResult {
    pub(crate) fn new(loss: &Loss) -> Self {
        Self {
            fault: loss.restore.fault.saturating_add(1),
            at_seconds: seconds(loss.restore.at),
            from_revision: loss.highest_revision,
            kept_revision: loss.restore.restore.kept,
            resumed_revision: loss.restore.restore.resumed,
            lost_writes: loss.writes.len() as u64,
            lost_orders: loss.orders,
            lost_cents: loss.paid_cents,
            lost_cancellations: loss.cancellations,
        }
    }

    /// `Fault 2 (restore) took the cluster from revision 412 back to 38. 371 acknowledged writes were lost; lost-writes.jsonl lists them.`
    pub fn sentence(&self, kind: &str) -> String {
        let [from, kept, resumed] = [self.from_revision, self.kept_revision, self.resumed_revision].map(|at| count(at.unsigned_abs()));
        let step = format!("Fault {} ({})", self.fault, kind.replace('_', " "));
        let change = if self.from_revision > self.kept_revision {
            format!("took the cluster from revision {from} back to {kept}")
        } else {
            format!("kept everything up to revision {kept}")
        };
        let bump =
            if self.resumed_revision > self.kept_revision { format!(" and bumped the revision to {resumed}") } else { String::new() };
        if self.lost_writes + self.lost_orders == 0 {
            return format!("{step} {change}{bump}. No acknowledged write was lost.");
        }
        let orders =
            (self.lost_orders > 0).then(|| format!("{} worth {}", counted(self.lost_orders, "order"), money(self.lost_cents.into())));
        let cancellations = (self.lost_cancellations > 0).then(|| counted(self.lost_cancellations, "cancellation"));
        let sales = itertools::join(orders.into_iter().chain(cancellations), " and ");
        let sales = if sales.is_empty() { sales } else { format!(", and with them {sales}") };
        format!("{step} {change}{bump}. {} lost{sales}; {LOST_WRITES} lists them.", counted_were(self.lost_writes, "acknowledged write"))
    }
}
