//! Faults of members' processes, which differ in little but what is done to a process.
//!
//! `kill`, `terminate` and `restart` take members down and start them again on the data that they left; `crash_loop` does so
//! over and over. `pause` stops processes without ending them; `slow_cpu` stops and continues them in turn, as on a machine that is too
//! busy. `disconnect` takes containers off their network.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::footprint::Footprint;
use ticketcd_base::settings::limits;
use ticketcd_base::settings::problem::{Checked, between, span};
use ticketcd_base::settings::units::{Span, Target};
use ticketcd_client::etcd::Client;
use ticketcd_history::fault::{ActionOutcome, ActionResult, FaultAction, FaultEffect, ProcessAction, ProcessOperation};
use ticketcd_history::{MemberIndex, Nanos, nanos};
use tokio::task::JoinSet;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::settings::{Scope, one_second};
use super::{Aim, Facts, Fault, FaultExecutor, Healing, Injected, Injection, Pending, ResolvedTarget};
use crate::testbed::{Capability, Route};

/// With `slow_cpu` the process runs once in each period. It is as long as etcd's default heartbeat interval.
const PERIOD: Duration = Duration::from_millis(100);

/// Kills members (SIGKILL), and restarts them later.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Kill {
    /// The members to affect.
    pub target: Target,
    /// Time from when the members go down until they are restarted.
    #[serde(default = "one_second")]
    pub restart_after: Span,
}

impl Fault for Kill {
    fn check(&self, scope: &Scope<'_>) -> Checked {
        scope.target("target", self.target)?;
        scope.pause("restart_after", self.restart_after)
    }

    fn facts(&self) -> Facts<'_> {
        Facts {
            aim: Aim::Down(self.target),
            lasts: self.restart_after.0,
            needs: needs_to_kill(self.target),
            footprint: Some(Footprint::blocking(self.target)),
        }
    }

    fn inject(&self, executor: FaultExecutor, target: ResolvedTarget) -> Pending<'_, Injected> {
        Box::pin(take_down(executor, target.members, ProcessOperation::Kill))
    }

    fn is_proved_by(&self, effect: &FaultEffect) -> bool {
        matches!(effect, FaultEffect::ProcessEnded { .. })
    }
}

/// Shuts members down gracefully (SIGTERM, then SIGKILL if they do not exit), and restarts them later.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Terminate {
    /// The members to affect.
    pub target: Target,
    /// Time from when the members go down until they are restarted.
    #[serde(default = "one_second")]
    pub restart_after: Span,
}

impl Fault for Terminate {
    fn check(&self, scope: &Scope<'_>) -> Checked {
        scope.target("target", self.target)?;
        scope.pause("restart_after", self.restart_after)
    }

    fn facts(&self) -> Facts<'_> {
        Facts {
            aim: Aim::Down(self.target),
            lasts: self.restart_after.0,
            needs: needs_to_terminate(self.target),
            footprint: Some(Footprint::blocking(self.target)),
        }
    }

    fn inject(&self, executor: FaultExecutor, target: ResolvedTarget) -> Pending<'_, Injected> {
        Box::pin(take_down(executor, target.members, ProcessOperation::Terminate))
    }

    fn is_proved_by(&self, effect: &FaultEffect) -> bool {
        matches!(effect, FaultEffect::ProcessEnded { .. })
    }
}

/// Shuts members down gracefully (SIGTERM), and restarts them immediately.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Restart {
    /// The members to affect.
    pub target: Target,
}

impl Fault for Restart {
    fn check(&self, scope: &Scope<'_>) -> Checked {
        scope.target("target", self.target)
    }

    fn facts(&self) -> Facts<'_> {
        Facts {
            aim: Aim::Down(self.target),
            lasts: Duration::ZERO,
            needs: needs_to_terminate(self.target),
            footprint: Some(Footprint::blocking(self.target)),
        }
    }

    fn inject(&self, executor: FaultExecutor, target: ResolvedTarget) -> Pending<'_, Injected> {
        Box::pin(take_down(executor, target.members, ProcessOperation::Terminate))
    }

    fn is_proved_by(&self, effect: &FaultEffect) -> bool {
        matches!(effect, FaultEffect::ProcessEnded { .. })
    }
}

/// Repeatedly kills members (SIGKILL) and restarts them immediately.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CrashLoop {
    /// The members to affect.
    pub target: Target,
    /// How long each process runs before it is killed.
    #[serde(default = "one_second")]
    pub every: Span,
    /// How long the loop lasts.
    #[serde(rename = "for")]
    pub lasts: Span,
}

impl Fault for CrashLoop {
    fn check(&self, scope: &Scope<'_>) -> Checked {
        scope.target("target", self.target)?;
        span(&scope.at("every"), self.every, limits::SPAN_MAX)?;
        scope.lasts(self.lasts)
    }

    fn facts(&self) -> Facts<'_> {
        Facts {
            aim: Aim::Down(self.target),
            lasts: self.lasts.0,
            needs: needs_to_kill(self.target),
            footprint: Some(Footprint::blocking(self.target)),
        }
    }

    fn inject(&self, executor: FaultExecutor, target: ResolvedTarget) -> Pending<'_, Injected> {
        Box::pin(async move {
            let injection = injection_from_actions(&executor, executor.all(&target.members, ProcessOperation::Kill).await)?;
            // The loop starts now. Awaiting `heal` stops it and leaves the members running.
            let heal = spawn_until_healed(|stop| crash(executor, injection.members.clone(), self.every.0, stop));
            Ok(Injection { heal, ..injection })
        })
    }

    fn is_proved_by(&self, effect: &FaultEffect) -> bool {
        matches!(effect, FaultEffect::ProcessEnded { .. })
    }
}

/// Freezes members (SIGSTOP), and resumes them later (SIGCONT).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Pause {
    /// The members to affect.
    pub target: Target,
    /// How long the fault lasts.
    #[serde(rename = "for")]
    pub lasts: Span,
}

impl Fault for Pause {
    fn check(&self, scope: &Scope<'_>) -> Checked {
        scope.target("target", self.target)?;
        scope.lasts(self.lasts)
    }

    fn facts(&self) -> Facts<'_> {
        Facts {
            aim: Aim::Unwell(self.target),
            lasts: self.lasts.0,
            needs: &[Capability::Pause],
            footprint: Some(Footprint::blocking(self.target)),
        }
    }

    fn inject(&self, executor: FaultExecutor, target: ResolvedTarget) -> Pending<'_, Injected> {
        // One pause, which ends when the fault is healed.
        Box::pin(pause(executor, target.members, Duration::MAX, Duration::ZERO))
    }

    fn is_proved_by(&self, effect: &FaultEffect) -> bool {
        matches!(effect, FaultEffect::Paused { .. })
    }
}

/// Alternates SIGSTOP and SIGCONT, so that members run only part of the time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SlowCpu {
    /// The members to affect.
    pub target: Target,
    /// Percentage of the time that the process is allowed to run.
    #[schemars(range(min = 1, max = 99))]
    pub share_percent: u8,
    /// How long the fault lasts.
    #[serde(rename = "for")]
    pub lasts: Span,
}

impl Fault for SlowCpu {
    fn check(&self, scope: &Scope<'_>) -> Checked {
        scope.target("target", self.target)?;
        between(&scope.at("share_percent"), self.share_percent.into(), 1, 99)?;
        scope.lasts(self.lasts)
    }

    fn facts(&self) -> Facts<'_> {
        Facts {
            aim: Aim::Unwell(self.target),
            lasts: self.lasts.0,
            needs: &[Capability::Pause],
            footprint: Some(Footprint::blocking(self.target)),
        }
    }

    fn inject(&self, executor: FaultExecutor, target: ResolvedTarget) -> Pending<'_, Injected> {
        let running = PERIOD * u32::from(self.share_percent) / 100;
        Box::pin(pause(executor, target.members, PERIOD.saturating_sub(running), running))
    }

    fn is_proved_by(&self, effect: &FaultEffect) -> bool {
        matches!(effect, FaultEffect::Paused { .. })
    }
}

/// Detaches containers from their network, and reconnects them later.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Disconnect {
    /// The members to affect.
    pub target: Target,
    /// How long the fault lasts.
    #[serde(rename = "for")]
    pub lasts: Span,
}

// Unlike under a partition nobody reaches the member, the harness included, its kernel knows that there is no way out, and it may have
// another address when it is back.
impl Fault for Disconnect {
    fn check(&self, scope: &Scope<'_>) -> Checked {
        scope.target("target", self.target)?;
        scope.lasts(self.lasts)
    }

    fn facts(&self) -> Facts<'_> {
        Facts { aim: Aim::Unwell(self.target), lasts: self.lasts.0, needs: &[Capability::Disconnect], footprint: None }
    }

    fn inject(&self, executor: FaultExecutor, target: ResolvedTarget) -> Pending<'_, Injected> {
        Box::pin(async move {
            let injection = injection_from_actions(&executor, executor.each(&target.members, ProcessOperation::Disconnect).await)?;
            let members = injection.members.clone();
            let heal = spawn_until_healed(|stop| async move {
                let probes: JoinSet<_> = members.iter().map(|member| probe_until(executor.clone(), *member, stop.clone())).collect();
                stop.cancelled().await;
                let effects = probes.join_all().await.into_iter().flatten().collect();
                Healing { effects, ..undo(executor, members, ProcessOperation::Reconnect).await }
            });
            Ok(Injection { heal, ..injection })
        })
    }

    fn is_proved_by(&self, effect: &FaultEffect) -> bool {
        matches!(effect, FaultEffect::Unreachable { .. })
    }
}

/// Asks a member for its status, and reports it as unreachable unless it has responded by the time of `stop`.
async fn probe_until(executor: FaultExecutor, member: MemberIndex, stop: CancellationToken) -> Option<FaultEffect> {
    let access = executor.testbed.access(member, Route::Harness).ok()?;
    let client = Client::connect_lazily(&access.endpoint, &access.security).await.ok()?;
    let status = stop.run_until_cancelled(client.status(limits::TIMEOUT_MAX)).await;
    status.is_none_or(|status| status.is_err()).then_some(FaultEffect::Unreachable { member })
}

fn needs_to_kill(target: Target) -> &'static [Capability] {
    match target {
        Target::Majority | Target::All => &[Capability::Kill, Capability::Start, Capability::LoseQuorum],
        _ => &[Capability::Kill, Capability::Start],
    }
}

fn needs_to_terminate(target: Target) -> &'static [Capability] {
    match target {
        Target::Majority | Target::All => &[Capability::Terminate, Capability::Start, Capability::LoseQuorum],
        _ => &[Capability::Terminate, Capability::Start],
    }
}

/// Ends the processes of members; healing starts them again.
pub(super) async fn take_down(executor: FaultExecutor, members: Vec<MemberIndex>, end: ProcessOperation) -> Injected {
    let Injection { members, actions, .. } = injection_from_actions(&executor, executor.all(&members, end).await)?;
    let effects = ended_by(&actions);
    let heal = Box::pin(undo(executor, members.clone(), ProcessOperation::Start));
    Ok(Injection::new(members, actions, effects, heal))
}

/// The exits that these kills or shutdowns caused. Such an action succeeds only once the process is gone.
pub(super) fn ended_by(actions: &[FaultAction]) -> Vec<FaultEffect> {
    let ended = |action: &FaultAction| match action {
        FaultAction::Process(ProcessAction {
            member,
            result: ActionResult::Succeeded(ActionOutcome::Done | ActionOutcome::KilledAfter { .. }),
            ..
        }) => Some(FaultEffect::ProcessEnded { member: *member, times: 1 }),
        _ => None,
    };
    actions.iter().filter_map(ended).collect()
}

/// Heals members by an operation, and gives up the claim on each. They are healed at the same time, because a member of an existing
/// cluster counts as started when it responds, which it does not before a majority runs.
pub(super) async fn undo(executor: FaultExecutor, members: Vec<MemberIndex>, operation: ProcessOperation) -> Healing {
    let actions = executor.all(&members, operation).await;
    members.iter().for_each(|member| executor.release(*member));
    Healing { actions: actions.into_iter().map(FaultAction::Process).collect(), ..Healing::default() }
}

/// A fault of these actions, without healing. It hits the members on which they did not fail; the claim on the others is released.
pub(super) fn injection_from_actions(executor: &FaultExecutor, actions: Vec<ProcessAction>) -> Injected {
    let (done, failed): (Vec<&ProcessAction>, Vec<_>) = actions.iter().partition(|action| action.result.is_ok());
    failed.iter().for_each(|action| executor.release(action.member));
    let members: Vec<_> = done.iter().map(|action| action.member).collect();
    let actions = actions.into_iter().map(FaultAction::Process).collect();
    if members.is_empty() { Err(actions) } else { Ok(Injection::over(members, actions, Vec::new())) }
}

/// Starts a task that keeps a fault up until it is stopped, and heals it then. Returns what stops it.
fn spawn_until_healed<Task: Future<Output = Healing> + Send + 'static>(
    task: impl FnOnce(CancellationToken) -> Task,
) -> Pending<'static, Healing> {
    let stop = CancellationToken::new();
    let task = AbortOnDropHandle::new(tokio::spawn(task(stop.clone())));
    Box::pin(async move {
        stop.cancel();
        // After a panic the members do not recover, which is reported.
        task.await.unwrap_or_default()
    })
}

/// Starts members that were just killed, and kills them again, until it is stopped.
///
/// Each start replays what the one before had begun: a member that survives one crash may not survive one in the middle of its recovery.
async fn crash(executor: FaultExecutor, members: Vec<MemberIndex>, every: Duration, stop: CancellationToken) -> Healing {
    let mut crashes: BTreeMap<_, _> = members.iter().map(|member| (*member, 1)).collect();
    loop {
        // One that cannot be started is reported when the fault is healed.
        executor.all(&members, ProcessOperation::Start).await;
        if stop.run_until_cancelled(sleep(every)).await.is_none() || !executor.may_block_again(&members, &stop).await {
            let effects = crashes.into_iter().map(|(member, times)| FaultEffect::ProcessEnded { member, times }).collect();
            return Healing { effects, ..undo(executor, members, ProcessOperation::Start).await };
        }
        for action in executor.all(&members, ProcessOperation::Kill).await {
            *crashes.entry(action.member).or_default() += u32::from(action.result == ActionResult::Succeeded(ActionOutcome::Done));
        }
    }
}

/// Pauses members and lets them run in turn, until it is healed.
async fn pause(executor: FaultExecutor, members: Vec<MemberIndex>, paused: Duration, running: Duration) -> Injected {
    let injection = injection_from_actions(&executor, executor.all(&members, ProcessOperation::Pause).await)?;
    let members = injection.members.clone();
    let controls = members.iter().filter_map(|member| executor.testbed.member(*member).ok());
    let head_start = controls.map(|control| control.pause_confirmation()).max().unwrap_or_default();
    let heal = spawn_until_healed(|stop| async move {
        // How often the operating system showed each member paused, and for how long: not what was asked for.
        let mut shown: BTreeMap<MemberIndex, (u32, Nanos)> = BTreeMap::new();
        loop {
            let since = Instant::now();
            // Another fault may kill a member before its pause is over, so the look at the end is not enough.
            let mut seen_paused = BTreeMap::new();
            let mut is_over = false;
            while !is_over && since.elapsed() < paused {
                let until_next_look = since.elapsed().max(PERIOD).min(paused.saturating_sub(since.elapsed()));
                is_over = stop.run_until_cancelled(sleep(until_next_look)).await.is_none();
                for member in &members {
                    if let Ok(control) = executor.testbed.member(*member)
                        && control.is_paused().await == Some(true)
                    {
                        seen_paused.insert(*member, nanos(head_start + since.elapsed()));
                    }
                }
            }
            for (member, length) in seen_paused {
                let (times, total) = shown.entry(member).or_default();
                *times += 1;
                *total += length;
            }
            let resumed = executor.all(&members, ProcessOperation::Resume).await;
            if is_over || stop.run_until_cancelled(sleep(running)).await.is_none() || !executor.may_block_again(&members, &stop).await {
                members.iter().for_each(|member| executor.release(*member));
                let effects = shown.into_iter().map(|(member, (times, total))| FaultEffect::Paused { member, times, total }).collect();
                return Healing { actions: resumed.into_iter().map(FaultAction::Process).collect(), effects };
            }
            // One whose process has ended meanwhile is paused again when it is back.
            executor.all(&members, ProcessOperation::Pause).await;
        }
    });
    Ok(Injection { heal, head_start, ..injection })
}
