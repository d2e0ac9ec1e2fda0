//! `power_loss`: the disks of members go off, the members are killed, and all or a part of what they had not synced is lost.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::problem::Checked;
use ticketcd_base::settings::streams::stream;
use ticketcd_base::settings::units::{Span, Target};
use ticketcd_history::fault::{ActionFailure, ActionResult, DiskChange, FaultAction, FaultEffect, ProcessAction, ProcessOperation};
use ticketcd_history::{MemberIndex, io_reason};
use tokio::task::{JoinSet, spawn_blocking};

use super::process_faults::{injection_from_actions, undo};
use super::settings::{Scope, one_second};
use super::{Aim, Facts, Fault, FaultExecutor, Healing, Injected, Injection, Pending, ResolvedTarget};
use crate::testbed::{Capabilities, Capability, Disk, Loss, NameOrder};

/// How long members run on after their disks went off. To etcd this is a slow sync that the cut interrupts; a build that acknowledges
/// a write before its sync has ended does so in this time.
const LAST_SYNC: Duration = Duration::from_millis(100);

/// Simulates a power loss: fsyncs stop completing, the members are killed (SIGKILL), and some or all of their unsynced data is lost. The
/// members are restarted later.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PowerLoss {
    /// The members to affect.
    pub target: Target,
    /// Time from when the members go down until they are restarted.
    #[serde(default = "one_second")]
    pub restart_after: Span,
    /// The file system model, which determines when file creations, renames and removals become durable.
    #[serde(default)]
    pub names: NameOrder,
    /// Lose all unsynced data, which is useful for reproducing a bug. By default, the seed determines how much is lost.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lose_all: bool,
}

/// What the cut did to one member.
struct Cut {
    kill: ProcessAction,
    /// `None` where the kill failed.
    loss: Option<io::Result<Loss>>,
}

impl Fault for PowerLoss {
    fn check(&self, scope: &Scope<'_>) -> Checked {
        scope.target("target", self.target)?;
        scope.pause("restart_after", self.restart_after)
    }

    fn facts(&self) -> Facts<'_> {
        let needs = &[Capability::StorageFaults, Capability::Kill, Capability::Start];
        Facts { aim: Aim::Down(self.target), lasts: self.restart_after.0, needs, footprint: None }
    }

    /// The fault asks whether acknowledged writes are durable. With `--unsafe-no-fsync` they are not, and the verdict must show it.
    fn survivable(&self, _: &Capabilities) -> bool {
        true
    }

    fn inject(&self, executor: FaultExecutor, target: ResolvedTarget) -> Pending<'_, Injected> {
        Box::pin(async move {
            let disk_of = |member: &MemberIndex| Some((*member, executor.testbed.member(*member).ok()?.disk().ok()?));
            let disks: Vec<_> = target.members.iter().filter_map(disk_of).collect();
            for (_, disk) in &disks {
                disk.switch_off();
            }
            tokio::time::sleep(LAST_SYNC).await;
            let cuts: JoinSet<_> = disks.into_iter().map(|(member, disk)| cut(executor.clone(), member, disk, self.clone())).collect();
            let mut cuts = cuts.join_all().await;
            cuts.sort_by_key(|cut| cut.kill.member);

            let Injection { members, actions: kills, .. } =
                injection_from_actions(&executor, cuts.iter().map(|cut| cut.kill.clone()).collect())?;
            let switched_off = members.iter().map(|member| FaultAction::Disk { member: *member, change: DiskChange::PoweredOff });
            let actions = switched_off.chain(kills).collect();
            let effects = cuts.iter().flat_map(Cut::effects).collect();
            Ok(Injection::new(members, actions, effects, Box::pin(restart(executor, cuts))))
        })
    }

    /// A member that had synced everything loses nothing, and that is a valid outcome.
    fn is_proved_by(&self, effect: &FaultEffect) -> bool {
        matches!(effect, FaultEffect::ProcessEnded { .. })
    }
}

impl Cut {
    fn effects(&self) -> Vec<FaultEffect> {
        let Some(loss) = &self.loss else { return Vec::new() };
        let member = self.kill.member;
        let Loss { bytes, name_changes } = loss.as_ref().copied().unwrap_or_default();
        let mut effects = vec![FaultEffect::ProcessEnded { member, times: 1 }];
        effects.extend((bytes > 0).then_some(FaultEffect::UnsyncedLost { member, bytes }));
        effects.extend((name_changes > 0).then_some(FaultEffect::NameChangesLost { member, changes: name_changes as u64 }));
        effects
    }
}

/// Kills a member whose disk is off, takes unsynced changes back, and switches the disk on again.
async fn cut(executor: FaultExecutor, member: MemberIndex, disk: Arc<Disk>, settings: PowerLoss) -> Cut {
    let mut random = stream(executor.seed, &format!("power loss of {}", member.name()), executor.fault);
    let lose = async {
        let disk = Arc::clone(&disk);
        disk.switch_on();
        spawn_blocking(move || disk.lose_unsynced(settings.names, settings.lose_all, &mut random)).await?
    };
    let (kill, loss) = executor.kill_then(member, lose).await;
    if loss.is_none() {
        disk.switch_on();
    }
    Cut { kill, loss }
}

/// Starts the members again. One whose loss is incomplete stays down: no power cut leaves such a disk, so etcd need not survive it.
async fn restart(executor: FaultExecutor, cuts: Vec<Cut>) -> Healing {
    let complete = cuts.iter().filter(|cut| matches!(cut.loss, Some(Ok(_)))).map(|cut| cut.kill.member);
    let mut healing = undo(executor, complete.collect(), ProcessOperation::Start).await;
    for Cut { kill, loss } in cuts {
        let Some(Err(error)) = loss else { continue };
        let detail = format!("its unsynced changes could not be undone: {}", io_reason(&error));
        let result = ActionResult::Failed(ActionFailure::Refused { detail });
        healing.actions.push(FaultAction::Process(ProcessAction { operation: ProcessOperation::Start, pid: None, result, ..kill }));
    }
    healing
}
