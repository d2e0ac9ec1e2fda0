//! The seam between the phases of a load and what generates it: the workers of this process, or drivers.

use std::collections::VecDeque;
use std::ops::{Add, Sub};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use ticketcd_base::settings::types::Arrivals;
use ticketcd_history::Nanos;
use ticketcd_history::event::ShedOperation;
use tokio_util::sync::CancellationToken;

use super::worker::Pending;

pub trait Generator: Send + Sync {
    /// Generates load until `over`, and returns when no operation is in flight any more.
    fn generate<'a>(&'a self, interval: Interval, over: &'a CancellationToken) -> Pending<'a, ()>;

    /// What was counted so far, in all intervals.
    fn counts(&self) -> Counts;

    /// The shed operations whose waits have ended since the last call, at most `limit` of them.
    fn take_shed(&self, limit: usize) -> Vec<ShedOperation>;

    /// Closes every worker, and marks the record of every worker as complete.
    fn close(&self) -> Pending<'_, ()>;
}

/// Shed operations on their way into the record.
#[derive(Default)]
pub struct ShedQueue(Mutex<VecDeque<ShedOperation>>);

impl ShedQueue {
    pub fn extend(&self, shed: impl Iterator<Item = ShedOperation>) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).extend(shed);
    }

    /// Removes the oldest ones, at most `limit`.
    pub fn take(&self, limit: usize) -> Vec<ShedOperation> {
        let mut queue = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let taken = limit.min(queue.len());
        queue.drain(..taken).collect()
    }
}

/// A part of a load with one kind of arrivals.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Interval {
    pub arrivals: Arrivals,
    /// What shares of a rate refer to, operations a second.
    pub base_rate: f64,
    /// The number of the random stream that its arrivals are drawn from.
    pub stream: u32,
    pub duration: Duration,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts {
    /// Operations that were due.
    pub offered: u64,
    pub started: u64,
    /// Operations that were due but not started.
    pub shed: u64,
    /// Operations that were due while every buyer was busy, and were started later.
    pub waited_for_buyer: u64,
    /// Operations that are not in flight any more.
    pub ended: u64,
    /// Operations that ended with a response: not rejected, not unknown.
    #[serde(rename = "answered")]
    pub responded: u64,
    /// How long producers of events waited for the recorder.
    pub recorder_wait: Nanos,
}

impl Counts {
    fn combine(self, other: Self, each: fn(u64, u64) -> u64) -> Self {
        Self {
            offered: each(self.offered, other.offered),
            started: each(self.started, other.started),
            shed: each(self.shed, other.shed),
            waited_for_buyer: each(self.waited_for_buyer, other.waited_for_buyer),
            ended: each(self.ended, other.ended),
            responded: each(self.responded, other.responded),
            recorder_wait: each(self.recorder_wait, other.recorder_wait),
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
