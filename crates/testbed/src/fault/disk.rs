//! `disk`: a member's disk is slow, full, or fails.

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::limits;
use ticketcd_base::settings::problem::{Checked, span};
use ticketcd_base::settings::units::{Span, Target};
use ticketcd_history::fault::{DiskChange, FaultAction, FaultEffect, ProcessOperation};
use ticketcd_history::nanos;

use super::{Aim, Facts, Fault, FaultExecutor, Healing, Injected, Injection, Interference, Pending, ResolvedTarget, Scope};
use crate::testbed::{Capabilities, Capability, DiskCounts, DiskState, Refusal};

/// How long a member that could not write may take to exit after the fault: it logs why first.
const EXIT_TIMEOUT: Duration = Duration::from_secs(2);

/// Makes disks slow, full or faulty.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Disk {
    /// The members whose disks are affected.
    pub target: Target,
    /// The kind of disk problem.
    pub trouble: DiskTrouble,
    /// How long the fault lasts.
    #[serde(rename = "for")]
    pub lasts: Span,
}

/// The kind of disk problem.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum DiskTrouble {
    /// Add this delay to every sync.
    SlowSync(Span),
    /// Add this delay to every sync of the database, and leave the WAL as fast as it is. The member then keeps up with Raft, but is late in
    /// applying entries.
    SlowDatabase(Span),
    /// The disk has no room for the copy that a defragmentation makes. The defragmentation must fail, and the member must keep working.
    NearlyFull,
    /// The disk has no free space. etcd exits when it needs more, and is restarted when the fault ends.
    Full,
    /// Writes and syncs fail. etcd exits, and is restarted when the fault ends.
    IoErrors,
}

impl Fault for Disk {
    fn check(&self, scope: &Scope<'_>) -> Checked {
        scope.target("target", self.target)?;
        match self.trouble {
            DiskTrouble::SlowSync(delay) => span(&scope.at("trouble.slow_sync"), delay, limits::SYNC_DELAY_MAX)?,
            DiskTrouble::SlowDatabase(delay) => span(&scope.at("trouble.slow_database"), delay, limits::SYNC_DELAY_MAX)?,
            DiskTrouble::NearlyFull | DiskTrouble::Full | DiskTrouble::IoErrors => {}
        }
        scope.lasts(self.lasts)
    }

    fn facts(&self) -> Facts<'_> {
        Facts {
            aim: Aim::Unwell(self.target),
            lasts: self.lasts.0,
            needs: &[Capability::StorageFaults, Capability::Start],
            footprint: None,
        }
    }

    /// Nothing can be restored onto a disk that refuses writes.
    fn interference(&self) -> Interference {
        match self.trouble {
            DiskTrouble::SlowSync(_) | DiskTrouble::SlowDatabase(_) => Interference::Processes,
            DiskTrouble::NearlyFull | DiskTrouble::Full | DiskTrouble::IoErrors => Interference::Operation,
        }
    }

    /// etcd acknowledges what is synced, and exits when it cannot write.
    fn survivable(&self, testbed: &Capabilities) -> bool {
        testbed.syncs_writes
    }

    fn inject(&self, executor: FaultExecutor, target: ResolvedTarget) -> Pending<'_, Injected> {
        let healthy = DiskState::default();
        let (state, change) = match self.trouble {
            DiskTrouble::SlowSync(Span(delay)) => (DiskState { sync_delay: delay, ..healthy }, DiskChange::Slow { delay: nanos(delay) }),
            DiskTrouble::SlowDatabase(Span(delay)) => {
                (DiskState { database_sync_delay: delay, ..healthy }, DiskChange::SlowDatabase { delay: nanos(delay) })
            }
            DiskTrouble::NearlyFull => (DiskState { refusal: Refusal::NearlyFull, ..healthy }, DiskChange::NearlyFull),
            DiskTrouble::Full => (DiskState { refusal: Refusal::Full, ..healthy }, DiskChange::Full),
            DiskTrouble::IoErrors => (DiskState { refusal: Refusal::Failing, ..healthy }, DiskChange::Failing),
        };
        // etcd may exit over it.
        let refuses = state.refusal >= Refusal::Full;
        let mut disks = Vec::new();
        for member in target.members {
            let Ok(control) = executor.testbed.member(member) else { continue };
            let Ok(disk) = control.disk() else { continue };
            let tolerance = refuses.then(|| control.tolerate_exits());
            let before = disk.counts();
            disk.demand(executor.fault, state);
            disks.push((member, control, disk, before, tolerance));
        }
        let members: Vec<_> = disks.iter().map(|(member, ..)| *member).collect();
        let actions = members.iter().map(|member| FaultAction::Disk { member: *member, change }).collect();
        let heal = Box::pin(async move {
            let mut healing = Healing::default();
            for (member, control, disk, before, tolerance) in disks {
                disk.withdraw(executor.fault);
                healing.actions.push(FaultAction::Disk { member, change: DiskChange::Restored });
                let DiskCounts { delayed_syncs, refused_writes } = disk.counts();
                let (syncs, writes) = (delayed_syncs - before.delayed_syncs, refused_writes - before.refused_writes);
                healing.effects.extend((syncs > 0).then_some(FaultEffect::SyncsDelayed { member, syncs }));
                healing.effects.extend((writes > 0).then_some(FaultEffect::WritesRefused { member, writes }));
                if refuses {
                    if writes > 0 {
                        // It usually has exited long ago.
                        let _ = tokio::time::timeout(EXIT_TIMEOUT, control.await_exit()).await;
                    }
                    drop(tolerance);
                    if !control.is_running() {
                        healing.effects.push(FaultEffect::ProcessEnded { member, times: 1 });
                        healing.actions.push(FaultAction::Process(executor.clone().apply(member, ProcessOperation::Start).await));
                    }
                }
                executor.release(member);
            }
            healing
        });
        Box::pin(std::future::ready(Ok(Injection::new(members, actions, Vec::new(), heal))))
    }

    fn is_proved_by(&self, effect: &FaultEffect) -> bool {
        match self.trouble {
            DiskTrouble::SlowSync(_) | DiskTrouble::SlowDatabase(_) => matches!(effect, FaultEffect::SyncsDelayed { .. }),
            DiskTrouble::NearlyFull | DiskTrouble::Full | DiskTrouble::IoErrors => matches!(effect, FaultEffect::WritesRefused { .. }),
        }
    }
}
