//! What ticketcd itself did to a figure. `deciding/own_doing.rs` works out whether that may have decided an objective.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::fate::Demand;
use ticketcd_base::settings::metric::{Metric, Timed, Unit};

use crate::measuring::drivers::Interruption;
use crate::measuring::statistics::Statistics;
use crate::measuring::windows::Window;

/// A reason why a figure may describe ticketcd, and not the cluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Doubt {
    /// ticketcd held operations back to spare an existing cluster. The load was lighter than requested.
    Slowed,
    /// What ticketcd held back were fans, whose waits run from their arrival and so include that delay.
    DelayedFans,
    /// The figure was timed across the clocks of two processes, and may be off by this much.
    ClockError { ms: f64 },
    /// Writes waited for room in an existing cluster.
    DelayedWrites { writes: u64 },
    /// Processes of ticketcd were frozen or lost.
    Paused {
        /// The process that was gone longest.
        longest: Interruption,
        /// For how long they were gone, all together.
        seconds: f64,
        /// Whether the run had only one process, so that the whole load stood still.
        stopped_whole_load: bool,
    },
}

/// Every doubt about the figures of one time.
pub(crate) fn during(window: &Window, statistics: &Statistics) -> Vec<Doubt> {
    let drivers = &statistics.resources.drivers;
    let mut doubts = Vec::new();
    if statistics.was_slowed() {
        doubts.push(Doubt::Slowed);
        if statistics.fates.as_ref().is_some_and(|fates| fates.of == Demand::Fans) {
            doubts.push(Doubt::DelayedFans);
        }
    }
    let ms = drivers.widening_ms();
    if ms > 0.0 {
        doubts.push(Doubt::ClockError { ms });
    }
    let writes = statistics.impact.as_ref().map_or(0, |impact| impact.held_back.delayed_writes);
    if writes > 0 {
        doubts.push(Doubt::DelayedWrites { writes });
    }
    let interruptions = drivers.interruptions(window);
    if let Some(longest) = interruptions.first() {
        doubts.push(Doubt::Paused {
            longest: longest.clone(),
            seconds: interruptions.iter().map(|interruption| interruption.seconds).sum(),
            stopped_whole_load: drivers.is_one_process(),
        });
    }
    doubts
}

impl Doubt {
    /// Whether it can have changed this metric.
    pub(crate) fn affects(&self, metric: Metric) -> bool {
        match *self {
            Self::Slowed | Self::Paused { .. } => true,
            Self::DelayedFans => matches!(metric, Metric::Fates(_)) || timed(metric).is_some() || metric.unit() == Unit::Share,
            Self::ClockError { .. } => matches!(metric, Metric::Outage(_)) || matches!(timed(metric), Some(Timed::Delivery(_))),
            Self::DelayedWrites { .. } => !matches!(metric, Metric::Members(_)),
        }
    }
}

/// The operations whose latency a metric is, if it is one.
pub(crate) fn timed(metric: Metric) -> Option<Timed> {
    match metric {
        Metric::Latency { operation, .. } | Metric::SlowestMember { operation, .. } => Some(operation),
        _ => None,
    }
}
