//! The end of the load. The liveness rules look back from there to see whether a process recovered from the faults.

use rustc_hash::FxHashSet;

use crate::core::check::FaultWindow;
use ticketcd_history::{Nanos, seconds};

use super::steps::Commits;
use super::unchecked::RECOVERY_MIN;
use super::{Process, Unchecked};

pub(super) struct LoadEnd<'run> {
    pub(super) at: Nanos,
    /// The processes that had made requests and were still alive.
    pub(super) running: &'run FxHashSet<Process>,
    pub(super) faults: &'run [FaultWindow],
    pub(super) commits: &'run Commits,
}

impl LoadEnd<'_> {
    /// When the last fault ended, or 0 if there was none. A fault that was never healed lasts until the end of the load.
    pub(super) fn last_fault_ended(&self) -> Nanos {
        self.faults.iter().map(|fault| fault.until.unwrap_or(self.at)).max().unwrap_or(0)
    }

    /// Returns why this run cannot show whether any process recovered: all have exited, or the load ended too soon after a fault.
    pub(super) fn why_recovery_is_unchecked(&self) -> Option<Unchecked> {
        let time_after_faults = self.at.saturating_sub(self.last_fault_ended());
        if self.running.is_empty() {
            return Some(Unchecked::Exited);
        }
        (!self.faults.is_empty() && time_after_faults < RECOVERY_MIN).then_some(Unchecked::ShortCalm(time_after_faults))
    }

    pub(super) fn is_running(&self, process: Process) -> bool {
        self.running.contains(&process)
    }

    /// Whether a process had enough time to recover from what happened at `since`. It must have had `needed` without faults in total, and
    /// [`RECOVERY_MIN`] without interruption at the end of the load.
    pub(super) fn had_time_to_recover(&self, since: Nanos, needed: Nanos) -> bool {
        let ended_healthy = self.at.saturating_sub(since.max(self.last_fault_ended())) >= RECOVERY_MIN;
        ended_healthy && self.fault_free_time_since(since) >= needed
    }

    /// The remark in a warning's table that says how long the process has had to recover.
    pub(super) fn recovery_remark(&self, since: Nanos) -> String {
        format!("after {:.1} s without faults", seconds(self.fault_free_time_since(since)))
    }

    /// How much of the time between `since` and the end of the load was free of faults. Overlapping faults are subtracted twice, which errs
    /// in the program's favour.
    pub(super) fn fault_free_time_since(&self, since: Nanos) -> Nanos {
        let fault_time = |fault: &FaultWindow| fault.until.unwrap_or(self.at).saturating_sub(fault.from.max(since));
        self.at.saturating_sub(since).saturating_sub(self.faults.iter().map(fault_time).sum())
    }
}
