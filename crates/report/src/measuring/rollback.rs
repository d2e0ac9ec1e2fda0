//! A rollback of the cluster's revision, as results report it. `deciding::rollback` finds it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_history::Revision;

use crate::numbers::{count, counted_were};

/// The cluster went back to an earlier revision, and lost the writes after it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Rollback {
    /// The highest revision that was seen before the first rollback.
    pub from_revision: Revision,
    /// The lowest revision that the cluster was seen to have after it.
    pub to_revision: Revision,
    /// When the first write after it was acknowledged, seconds since the run began.
    pub at_seconds: f64,
    /// How often the revision went back.
    pub times: u64,
    /// The acknowledged writes that were lost, in all rollbacks together.
    pub lost_writes: u64,
    /// Whether more may be lost: other clients or expiring leases made revisions too, and may have made the first ones after the rollback.
    pub is_lower_bound: bool,
    /// Whether the run is a violation, and no disagreement between members remains that the rollback does not explain.
    pub is_root_cause: bool,
}

impl Rollback {
    /// `The revision went back from 412 to 38, and 371 acknowledged writes were lost.`
    pub fn sentence(&self) -> String {
        let [from, to] = [self.from_revision, self.to_revision].map(|revision| count(revision.unsigned_abs()));
        let times = if self.times > 1 { format!("{} times, first ", count(self.times)) } else { String::new() };
        let at_least = if self.is_lower_bound { "at least " } else { "" };
        let writes_were = counted_were(self.lost_writes, "acknowledged write");
        format!("The revision went back {times}from {from} to {to}, and {at_least}{writes_were} lost.")
    }
}
