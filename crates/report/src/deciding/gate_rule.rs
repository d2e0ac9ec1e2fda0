//! What a gate demands, as a comparison and a matrix record it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// However few operations the baseline failed, the candidate's share of failures may be this much higher.
const FAILED_SHARE_SLACK: f64 = 0.01;

/// What a gate demands of a candidate.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GateRule {
    /// The share by which a metric may become worse.
    pub threshold: f64,
    /// The names of the gated metrics. If there are none, the gate chooses them.
    pub metrics: Vec<String>,
}

impl GateRule {
    /// By how much the share of failed operations may grow from the baseline's. A threshold that was chosen for a latency, such as
    /// 40%, would let a candidate fail that share of its operations, so it applies to the baseline's failures instead.
    pub(crate) fn failed_share_threshold(&self, baseline: f64) -> f64 {
        (self.threshold * baseline).max(FAILED_SHARE_SLACK).min(self.threshold)
    }
}

/// What `run --gate` was asked to do.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GatePlan {
    /// What it demands of the candidate.
    pub rule: GateRule,
    /// The time within which it adds pairs.
    pub budget_seconds: u64,
}
