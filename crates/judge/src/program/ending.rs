//! The end of the load, from which the rules about liveness look back.

use rustc_hash::FxHashSet;

use crate::core::check::FaultWindow;
use ticketcd_history::{Nanos, seconds};

use super::steps::Commits;
use super::{Process, SECOND, Unchecked};

/// How long a process has had a healthy cluster, at least, before it is said not to have recovered. gRPC's backoff after an outage of a
/// few seconds is shorter.
pub(super) const RECOVERY_MIN: Nanos = 4 * SECOND;

pub(super) struct Ending<'run> {
    pub(super) at: Nanos,
    /// The processes that had made requests and were still alive.
    pub(super) running: &'run FxHashSet<Process>,
    pub(super) faults: &'run [FaultWindow],
    pub(super) commits: &'run Commits,
}

impl Ending<'_> {
    /// When the last fault was over.
    pub(super) fn healed(&self) -> Nanos {
        self.faults.iter().map(|fault| fault.until.unwrap_or(self.at)).max().unwrap_or(0)
    }

    /// Why no process at all can be said not to have recovered.
    pub(super) fn hindrance(&self) -> Option<Unchecked> {
        let calm = self.at.saturating_sub(self.healed());
        if self.running.is_empty() {
            return Some(Unchecked::Exited);
        }
        (!self.faults.is_empty() && calm < RECOVERY_MIN).then_some(Unchecked::ShortCalm(calm))
    }

    pub(super) fn is_running(&self, process: Process) -> bool {
        self.running.contains(&process)
    }

    /// Whether a process has had this much time without a fault since some moment.
    pub(super) fn has_had(&self, since: Nanos, needed: Nanos) -> bool {
        let is_calm = self.at.saturating_sub(since.max(self.healed())) >= RECOVERY_MIN;
        is_calm && self.healthy_since(since) >= needed
    }

    /// The remark on a process that has not recovered since some moment.
    pub(super) fn time_to_recover(&self, since: Nanos) -> String {
        format!("after {:.1} s without faults", seconds(self.healthy_since(since)))
    }

    /// Overlapping faults are subtracted twice, which is in favour of the program.
    pub(super) fn healthy_since(&self, since: Nanos) -> Nanos {
        let disturbed = |fault: &FaultWindow| fault.until.unwrap_or(self.at).saturating_sub(fault.from.max(since));
        self.at.saturating_sub(since).saturating_sub(self.faults.iter().map(disturbed).sum())
    }
}
