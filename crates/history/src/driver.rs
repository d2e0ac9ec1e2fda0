//! Drivers: processes that each run a part of the load.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::Nanos;
use crate::coding::recorded;

/// Drivers of a run, at most.
pub const DRIVERS_MAX: u8 = 64;

/// The position of a driver in the run's list of drivers, from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct DriverIndex {
    pub position: u8,
}

recorded!(DriverIndex { position });

impl DriverIndex {
    /// Numbers of workers, and of watches, that each process may give out.
    const IDS_EACH: u32 = 50_000_000;

    /// The first N.
    pub fn all(count: u8) -> impl Iterator<Item = Self> {
        (0..count).map(|position| Self { position })
    }

    /// `d1` is the first.
    pub fn name(self) -> String {
        format!("d{}", u32::from(self.position) + 1)
    }

    /// The driver that a worker runs in. None for a worker of the coordinator.
    pub fn of_worker(worker: u32) -> Option<Self> {
        Some(Self { position: u8::try_from((worker / Self::IDS_EACH).checked_sub(1)?).ok()? })
    }

    /// The number of its first worker, and of its first watch. Those of the coordinator begin at 0.
    pub fn first_id(self) -> u32 {
        (u32::from(self.position) + 1).saturating_mul(Self::IDS_EACH)
    }
}

const _: () = assert!((DRIVERS_MAX as u64 + 1) * DriverIndex::IDS_EACH as u64 <= u32::MAX as u64);

/// A driver, in `run.json`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DriverInfo {
    /// The numbers of its buyers.
    pub buyers: Range<u32>,
}

impl DriverInfo {
    /// This many drivers, with equal shares of the buyers.
    pub fn sharing(buyers: u32, drivers: u8) -> Vec<Self> {
        // It is at most `buyers`.
        let first = |position: u8| (u64::from(buyers) * u64::from(position) / u64::from(drivers)) as u32;
        (0..drivers).map(|position| Self { buyers: first(position)..first(position + 1) }).collect()
    }
}

/// A driver's clock and CPU time, about once a second.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DriverSample {
    pub driver: DriverIndex,
    pub at: Nanos,
    /// By how many nanoseconds its clock is ahead of the coordinator's.
    pub offset: i64,
    /// By how much any of its times since the last sample may be off, in either direction.
    pub error: Nanos,
    /// Its CPU time so far, microseconds.
    pub cpu_us: u64,
    /// By how much it slept longer than it wanted to, microseconds so far: it waited for a CPU.
    pub late_us: u64,
    /// Whether it runs on the coordinator's machine.
    pub is_local: bool,
}

recorded!(DriverSample { driver, at, offset, error, cpu_us, late_us, is_local });

/// A process of a run with drivers was frozen, as when its machine is paused or swaps. Whatever it was timing took that much longer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Paused {
    pub from: Nanos,
    pub until: Nanos,
    /// None for the coordinator.
    pub driver: Option<DriverIndex>,
}

recorded!(Paused { from, until, driver });

/// The record lacks what a driver did from this time on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DriverLost {
    pub driver: DriverIndex,
    pub at: Nanos,
    pub cause: DriverLoss,
}

recorded!(DriverLost { driver, at, cause });

/// Why a driver was lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum DriverLoss {
    /// Its connection ended.
    Disconnected,
    /// It did not respond to a poll in time.
    Silent,
    /// It sent something that is no response to a poll.
    Malformed,
    /// Its clock jumped, or drifted faster than clocks do.
    ClockJumped,
    /// Polls took too long to bound the offset of its clock.
    ClockUncertain,
}

recorded!(number DriverLoss { 0 => Disconnected, 1 => Silent, 2 => Malformed, 3 => ClockJumped, 4 => ClockUncertain });

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_buyer_belongs_to_one_driver() {
        let shares: Vec<_> = DriverInfo::sharing(100, 3).into_iter().map(|driver| driver.buyers).collect();
        assert_eq!(shares, [0..33, 33..66, 66..100]);
        assert_eq!(DriverInfo::sharing(100, 0), []);
    }
}
