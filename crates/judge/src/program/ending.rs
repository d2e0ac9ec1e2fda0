//! The end of the load, from which the rules about liveness look back.

use crate::core::check::FaultWindow;
use ticketcd_history::Nanos;

use super::{Process, SECOND};

/// How long a process has had a healthy cluster, at least, before it is said not to have recovered. gRPC's backoff after an outage of a
/// few seconds is shorter.
pub(super) const RECOVERY_MIN: Nanos = 4 * SECOND;

pub(super) struct Ending<'run> {
    pub(super) at: Nanos,
    pub(super) running: &'run [u32],
    pub(super) faults: &'run [FaultWindow],
}

impl Ending<'_> {
    /// When the last fault was over.
    pub(super) fn healed(&self) -> Nanos {
        self.faults.iter().map(|fault| fault.until.unwrap_or(self.at)).max().unwrap_or(0)
    }

    /// Whether a process lived to the end, and has had this much time without a fault since some moment.
    pub(super) fn has_had(&self, process: Process, since: Nanos, needed: Nanos) -> bool {
        let is_calm = self.at.saturating_sub(since.max(self.healed())) >= RECOVERY_MIN;
        self.running.contains(&process.id) && is_calm && self.healthy_since(since) >= needed
    }

    /// Overlapping faults are subtracted twice, which is in favour of the program.
    pub(super) fn healthy_since(&self, since: Nanos) -> Nanos {
        let disturbed = |fault: &FaultWindow| fault.until.unwrap_or(self.at).saturating_sub(fault.from.max(since));
        self.at.saturating_sub(since).saturating_sub(self.faults.iter().map(disturbed).sum())
    }
}
