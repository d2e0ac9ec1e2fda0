//! The outcome of an objective, as `result.json` has it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::metric::Unit;
use ticketcd_base::settings::period::Period;

use crate::measuring::disk_latency::BucketBounds;
use crate::measuring::figure::Figure;
use crate::table::{BAD, DOUBTFUL, GOOD, Outcome};

/// An objective, with what was measured.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ObjectiveResult {
    /// Which figure.
    pub metric: String,
    /// Of which part of the run.
    pub phase: Period,
    /// It had to be less than this, as in the scenario.
    pub below: Option<String>,
    /// It had to be more than this, as in the scenario.
    pub above: Option<String>,
    /// The operations that it had to be computed from, at least.
    pub operations_min: Option<u32>,
    /// What it was; none when it could not be measured. For a percentile of disk writes, this is the upper bound of its bucket.
    pub measured: Option<f64>,
    /// Both bounds of that bucket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bucket: Option<BucketBounds>,
    /// Whether the true value may be any amount higher, because operations timed out, were shed or did not finish,
    /// because something was still going on when measuring ended, or because a member could not be measured.
    pub is_lower_bound: bool,
    /// How many operations it was computed from; none when it could not be measured.
    pub operations: Option<u64>,
    /// What that is counted in.
    pub unit: Unit,
    /// What follows.
    pub outcome: ObjectiveOutcome,
    /// The objective, and what was measured or why nothing was, in a sentence.
    pub sentence: String,
    /// The same without its warning that the latencies understate stalls, if it has one. A summary gives that warning once.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sentence_without_caveat: Option<String>,
}

impl ObjectiveResult {
    /// The metric with its bounds: `outage.write.max below 5s`.
    pub(crate) fn demand(&self) -> String {
        let bounds = [("below", &self.below), ("above", &self.above)];
        let bounds = bounds.into_iter().filter_map(|(side, bound)| Some(format!(" {side} {}", bound.as_ref()?)));
        std::iter::once(self.metric.clone()).chain(bounds).collect()
    }

    /// The measured value with its unit, or its bucket.
    pub(crate) fn value(&self) -> Option<String> {
        let in_cell = |value| Figure::exact(value, self.unit).at_least_if(self.is_lower_bound).in_cell();
        self.bucket.map(BucketBounds::in_table).or_else(|| self.measured.map(in_cell))
    }
}

/// The outcome of an objective.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ObjectiveOutcome {
    /// It holds, however long the operations that timed out or were shed would have taken.
    Met,
    /// It fails, whatever those operations would have taken.
    Missed,
    /// It could not be measured, it depends on those operations, or its bound lies inside a bucket of etcd's histogram.
    Unknown,
}

impl ObjectiveOutcome {
    pub(crate) fn shown(self) -> Outcome {
        match self {
            Self::Met => Outcome("met", GOOD),
            Self::Missed => Outcome("missed", BAD),
            Self::Unknown => Outcome("unknown", DOUBTFUL),
        }
    }
}
