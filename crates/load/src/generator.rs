//! The interface between the phases of a load and what produces the load: either the workers of this process, or driver processes.

use std::collections::VecDeque;
use std::ops::{Add, Sub};
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::types::Arrivals;
use ticketcd_history::Nanos;
use ticketcd_history::event::ShedOperation;
use ticketcd_history::impact::HeldBack;
use tokio_util::sync::CancellationToken;

use super::worker::Pending;

/// Something that sends load to the cluster.
pub trait LoadGenerator: Send + Sync {
    /// Sends load until `stop` is cancelled, and returns once every operation in flight has ended.
    fn generate<'a>(&'a self, interval: Interval, stop: &'a CancellationToken) -> Pending<'a, ()>;

    /// The operation counts so far, summed over all intervals.
    fn counts(&self) -> Counts;

    /// Whether some of the workers are gone, so that their share of the load will never be sent.
    fn has_lost_workers(&self) -> bool {
        false
    }

    /// Removes and returns up to `limit` of the shed operations that have not been reported yet.
    fn take_shed(&self, limit: usize) -> Vec<ShedOperation>;

    /// Closes every worker, which marks that worker's part of the history as complete.
    fn close(&self) -> Pending<'_, ()>;
}

/// Shed operations that are waiting to be written to the history. An operation is shed if no worker becomes free for it in time.
#[derive(Default)]
pub struct ShedQueue(Mutex<VecDeque<ShedOperation>>);

impl ShedQueue {
    /// Appends operations to the queue.
    pub fn extend(&self, shed: impl Iterator<Item = ShedOperation>) {
        self.0.lock().extend(shed);
    }

    /// Removes and returns up to `limit` of the oldest operations.
    pub fn take(&self, limit: usize) -> Vec<ShedOperation> {
        let mut queue = self.0.lock();
        let count = limit.min(queue.len());
        queue.drain(..count).collect()
    }
}

/// A stretch of the load with a single arrival model, such as the warm-up or the measurement window.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Interval {
    pub arrivals: Arrivals,
    /// The calibrated rate in operations per second. A rate that is given as a percentage refers to it.
    pub base_rate: f64,
    /// The number of the random stream that the arrival times are sampled from.
    pub stream: u32,
    pub duration: Duration,
    /// How many operations become due at most, in all processes together.
    pub total: Option<u32>,
}

/// How many operations have reached each stage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts {
    /// Operations that became due.
    pub offered: u64,
    pub started: u64,
    /// Operations that became due but were never started.
    pub shed: u64,
    /// Operations that became due while every client was busy, and started later.
    #[serde(rename = "waited_for_buyer")]
    pub waited_for_client: u64,
    /// Operations that have ended, whatever their outcome.
    pub ended: u64,
    /// Operations that ended with a response, as opposed to being rejected or having an unknown outcome.
    #[serde(rename = "answered")]
    pub responded: u64,
    /// The total time spent waiting because the recorder's queue was full.
    pub recorder_wait: Nanos,
    /// Operations that the throttle delayed, or in an open-loop load dropped before they became due.
    pub held_back: HeldBack,
}

impl Counts {
    /// Applies `operator` to each pair of corresponding counts.
    fn combine(self, other: Self, operator: fn(u64, u64) -> u64) -> Self {
        Self {
            offered: operator(self.offered, other.offered),
            started: operator(self.started, other.started),
            shed: operator(self.shed, other.shed),
            waited_for_client: operator(self.waited_for_client, other.waited_for_client),
            ended: operator(self.ended, other.ended),
            responded: operator(self.responded, other.responded),
            recorder_wait: operator(self.recorder_wait, other.recorder_wait),
            held_back: HeldBack {
                for_leases: operator(self.held_back.for_leases, other.held_back.for_leases),
                for_space: operator(self.held_back.for_space, other.held_back.for_space),
                delayed_writes: operator(self.held_back.delayed_writes, other.held_back.delayed_writes),
            },
        }
    }
}

impl Add for Counts {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        self.combine(other, u64::saturating_add)
    }
}

impl Sub for Counts {
    type Output = Self;

    fn sub(self, earlier: Self) -> Self {
        self.combine(earlier, u64::saturating_sub)
    }
}
