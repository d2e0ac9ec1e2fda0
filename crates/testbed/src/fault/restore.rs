//! The steps of etcd's disaster recovery: save a snapshot, restore the cluster from it, and force a new cluster out of one survivor.
//!
//! A restore and a forced new cluster lose data by design. Each records the revision that survived before any client can reach the new
//! cluster, because the checks, the collectors and the load all have to know which cluster a response came from.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::problem::{Checked, Problem};
use ticketcd_base::settings::units::{ReleaseLine, Span, Target};
use ticketcd_history::fault::{
    ActionFailure, ActionOutcome, ActionResult, FaultAction, FaultEffect, ProcessAction, ProcessOperation, RecoveryStep,
};
use ticketcd_history::{MemberIndex, nanos, restore};

use super::membership::{Joining, join};
use super::process_faults::ended_by;
use super::settings::{Scope, one_second};
use super::{
    Aim, Facts, Fault, FaultExecutor, Healing, Inject, Injected, Injection, Interference, Pending, Plan, PlannedFault, ResolvedTarget,
};
use crate::release::{self, Etcdutl, ReleaseError, Version};
use crate::testbed::recovery::Backup;
use crate::testbed::{Capability, Cluster, PerMember};

/// The largest bump, which leaves a cluster as many revisions as it could ever use.
const BUMP_MAX: u64 = 1 << 48;

/// Saves a snapshot of one member, as `etcdctl snapshot save` does. A later `restore` uses the newest snapshot.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SaveSnapshot {
    /// The member that sends the snapshot: `leader`, `follower`, `any` or a member's name.
    #[serde(default = "any")]
    pub target: Target,
}

fn any() -> Target {
    Target::Any
}

impl Fault for SaveSnapshot {
    fn check(&self, scope: &Scope<'_>) -> Checked {
        check_one_member(scope, "target", self.target)
    }

    fn facts(&self) -> Facts<'_> {
        Facts { aim: Aim::Serving(self.target), lasts: Duration::ZERO, needs: &[Capability::Restore], footprint: None }
    }

    fn interference(&self) -> Interference {
        Interference::Backup
    }

    fn inject(&self, executor: FaultExecutor, target: ResolvedTarget) -> Pending<'_, Injected> {
        Box::pin(async move {
            // The settings were checked: it is one.
            let member = target.members[0];
            // A restore that is due meanwhile waits for this lock.
            let mut backup = executor.testbed.backup.lock().await;
            let began = Instant::now();
            let saved = async { Ok(executor.testbed.member(member)?.save_snapshot(executor.testbed.loading_time()).await?) }.await;
            let actions = vec![action(member, RecoveryStep::SaveSnapshot, &saved)];
            let Ok((path, revisions, bytes)) = saved else { return Err(actions) };
            *backup = Some(Backup { path, revisions });
            let saved = FaultEffect::SnapshotSaved { revision: revisions.current, bytes, took: nanos(began.elapsed()) };
            Ok(Injection::over(target.members, actions, vec![saved]))
        })
    }

    fn is_proved_by(&self, effect: &FaultEffect) -> bool {
        matches!(effect, FaultEffect::SnapshotSaved { .. })
    }
}

/// Kills all members (SIGKILL) and restores each from the last `save_snapshot`, with `etcdutl snapshot restore`. Later writes are lost.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Restore {
    /// Adds this number to the revision and marks it as compacted (`--bump-revision` and `--mark-compacted`), so that clients notice the
    /// restore. etcd's manual suggests 1,000,000,000. With 0, the cluster uses the lost revisions again.
    #[serde(default)]
    pub bump_revision: u64,
    /// Time from the crash until the restore begins.
    #[serde(default)]
    pub after: Span,
}

impl Fault for Restore {
    fn check(&self, scope: &Scope<'_>) -> Checked {
        if self.bump_revision > BUMP_MAX {
            let problem =
                Problem::new(scope.at("bump_revision"), format!("is more than {BUMP_MAX}")).range(format!("0 to 2^{}", BUMP_MAX.ilog2()));
            return Err(problem.help("1_000_000_000 is enough for a week of 1,500 writes per second"));
        }
        scope.pause("after", self.after)
    }

    fn facts(&self) -> Facts<'_> {
        Facts { aim: Aim::Cluster, lasts: self.after.0, needs: &[Capability::Restore], footprint: None }
    }

    fn inject(&self, executor: FaultExecutor, target: ResolvedTarget) -> Pending<'_, Injected> {
        Box::pin(async move {
            let backup = executor.testbed.backup.lock().await.clone();
            let backup = backup.ok_or_else(|| not_begun(RecoveryStep::RestoreSnapshot, "no snapshot has been saved"))?;
            let (actions, effects) = lose(&executor, &target.members, RecoveryStep::RestoreSnapshot).await?;
            let (members, bump) = (target.members.clone(), self.bump_revision);
            let heal = Box::pin(async move {
                let mut healing = Healing::default();
                // What failed is among the actions.
                let _ = restore_all(&executor, &members, backup.path, backup.revisions.restored(bump), bump, &mut healing).await;
                executor.end_recovery();
                healing
            });
            Ok(Injection::new(target.members, actions, effects, heal))
        })
    }

    fn is_proved_by(&self, effect: &FaultEffect) -> bool {
        matches!(effect, FaultEffect::Restored(_))
    }
}

async fn restore_all(
    executor: &FaultExecutor,
    members: &[MemberIndex],
    snapshot: PathBuf,
    restore: restore::Restore,
    bump: u64,
    healing: &mut Healing,
) -> Result<(), ActionFailure> {
    for member in members {
        let restored = async { Ok(executor.testbed.member(*member)?.restore_snapshot(snapshot.clone(), bump).await?) }.await;
        healing.actions.push(action(*member, RecoveryStep::RestoreSnapshot, &restored));
        restored?;
    }
    executor.testbed.announce_restore(executor.fault, restore).await;
    healing.effects.push(FaultEffect::Restored(restore));
    healing.actions.extend(executor.all(members, ProcessOperation::Start).await.into_iter().map(FaultAction::Process));
    Ok(())
}

/// The restores of a plan cannot be carried out.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    #[error(transparent)]
    Release(#[from] ReleaseError),
    #[error("the restore tool of etcd {0} cannot bump the revision; use the newest patch release, or remove `bump_revision`")]
    CannotBump(Version),
    #[error("etcd {0} cannot be restored onto the disks that faults of storage need; use etcd 3.5 or later, or remove those faults")]
    CannotUseDisk(Version),
}

/// Finds or installs the `etcdutl` that the restores of a plan need, so that this does not happen while the cluster is down. It blocks.
///
/// # Errors
/// When the tool is not available, or is too old for the plan.
pub fn prepare_restores(plan: &Plan, cluster: &Cluster) -> Result<(), RestoreError> {
    let bump = |fault: &PlannedFault| if let Inject::Restore(restore) = &fault.inject { Some(restore.bump_revision) } else { None };
    let Some(bump) = plan.faults.iter().filter_map(bump).max() else { return Ok(()) };
    for name in cluster.etcd.iter().flat_map(PerMember::named) {
        let etcd = release::resolve(Some(name))?;
        // The tool of etcd 3.4 insists on creating the data directory, and a disk is mounted there already.
        if plan.shapes_disks() && etcd.version.line() < ReleaseLine::new(3, 5) {
            return Err(RestoreError::CannotUseDisk(etcd.version));
        }
        if !Etcdutl::of(&etcd)?.can_bump() && bump > 0 {
            return Err(RestoreError::CannotBump(etcd.version));
        }
    }
    Ok(())
}

/// Kills all members but one (SIGKILL), and restarts the survivor with `--force-new-cluster`. The others then join again with empty disks.
/// Writes that the survivor did not know to be committed are lost.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ForceNewCluster {
    /// The member that survives: `leader`, `follower`, `any` or a member's name.
    #[serde(default = "any")]
    pub survivor: Target,
    /// Time from the loss of the quorum until the survivor is restarted.
    #[serde(default = "one_second")]
    pub after: Span,
}

impl Fault for ForceNewCluster {
    fn check(&self, scope: &Scope<'_>) -> Checked {
        check_one_member(scope, "survivor", self.survivor)?;
        scope.pause("after", self.after)
    }

    fn facts(&self) -> Facts<'_> {
        Facts { aim: Aim::Survivor(self.survivor), lasts: self.after.0, needs: &[Capability::Restore], footprint: None }
    }

    fn inject(&self, executor: FaultExecutor, target: ResolvedTarget) -> Pending<'_, Injected> {
        Box::pin(async move {
            // The settings were checked: it is one.
            let survivor = target.members[0];
            let members: Vec<_> = executor.testbed.members().collect();
            let lost: Vec<_> = executor.testbed.members().filter(|member| *member != survivor).collect();
            let (actions, effects) = lose(&executor, &lost, RecoveryStep::ForceNewCluster).await?;
            let heal = Box::pin(async move {
                let mut healing = Healing::default();
                // What failed is among the actions.
                let _ = rebuild_from(&executor, survivor, &lost, &mut healing).await;
                executor.end_recovery();
                healing
            });
            Ok(Injection::new(members, actions, effects, heal))
        })
    }

    fn is_proved_by(&self, effect: &FaultEffect) -> bool {
        matches!(effect, FaultEffect::Restored(_))
    }
}

async fn rebuild_from(
    executor: &FaultExecutor,
    survivor: MemberIndex,
    lost: &[MemberIndex],
    healing: &mut Healing,
) -> Result<(), ActionFailure> {
    if !lost.is_empty() {
        executor.testbed.member(survivor)?.await_not_leading().await;
    }
    // An operator shuts it down cleanly. A kill could lose its latest commit index, which etcd does not sync.
    healing.actions.extend(of_running(vec![executor.shut_down(survivor).await]));
    let kept = async { Ok(executor.testbed.member(survivor)?.force_new_cluster(executor.testbed.loading_time()).await?) }.await;
    healing.actions.push(action(survivor, RecoveryStep::ForceNewCluster, &kept));
    let kept = kept?;
    // A newer snapshot would bring back writes that are reported as lost now.
    executor.testbed.backup.lock().await.take_if(|backup| backup.revisions.current > kept);
    executor.testbed.announce_restore(executor.fault, restore::Restore::to(kept)).await;
    healing.effects.push(FaultEffect::Restored(restore::Restore::to(kept)));
    healing.actions.push(FaultAction::Process(executor.clone().apply(survivor, ProcessOperation::Start).await));
    for member in lost {
        join(executor, *member, Joining::default(), healing).await?;
    }
    Ok(())
}

/// Begins a recovery by killing members, and keeps other faults from starting them again on their old data.
async fn lose(
    executor: &FaultExecutor,
    members: &[MemberIndex],
    step: RecoveryStep,
) -> Result<(Vec<FaultAction>, Vec<FaultEffect>), Vec<FaultAction>> {
    if !executor.begin_recovery() {
        return Err(not_begun(step, "another recovery is still in progress"));
    }
    let actions = of_running(executor.all(members, ProcessOperation::Kill).await);
    let effects = ended_by(&actions);
    Ok((actions, effects))
}

/// The actions that ended a process. A member that another fault had ended already needed no action.
fn of_running(ends: Vec<ProcessAction>) -> Vec<FaultAction> {
    let actions = ends.into_iter();
    actions.filter(|action| action.result != ActionResult::Failed(ActionFailure::NotRunning)).map(FaultAction::Process).collect()
}

fn not_begun(step: RecoveryStep, why: &str) -> Vec<FaultAction> {
    vec![action::<()>(MemberIndex(0), step, &Err(ActionFailure::Refused { detail: why.to_owned() }))]
}

fn action<T>(member: MemberIndex, step: RecoveryStep, result: &Result<T, ActionFailure>) -> FaultAction {
    FaultAction::Recovery { member, step, result: result.as_ref().map(|_| ActionOutcome::Done).map_err(Clone::clone).into() }
}

fn check_one_member(scope: &Scope<'_>, key: &str, target: Target) -> Checked {
    if target.may_be_several() {
        let problem = Problem::new(scope.at(key), format!("must be a single member, and {target} may be several"));
        return Err(problem.help("name \"leader\", \"follower\", \"any\" or a member such as \"m2\""));
    }
    scope.target(key, target)
}
