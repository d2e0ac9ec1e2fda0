//! `crash_points`: crashes a member at each step of an operation in turn.
//!
//! The steps are not listed anywhere, because they differ between builds of etcd, and a bug may be a step too many. The operation runs once
//! undisturbed to find them. Each crash is then a fault of its own in the record, so that a finding names its step.
//!
//! With `change_state`, the crashes come after whole changes instead. The module `changes` lists those.

mod changes;
mod operation;

use std::fmt;
use std::time::{Duration, Instant};

use rand::seq::SliceRandom as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::limits;
use ticketcd_base::settings::problem::{Checked, Problem, span};
use ticketcd_base::settings::streams::stream;
use ticketcd_base::settings::units::{Span, Target};
use ticketcd_history::MemberIndex;
use ticketcd_history::fault::{ActionFailure, ActionResult, FaultAction, FaultEffect, ProcessAction, ProcessOperation};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use self::changes::Change;
pub use self::operation::DiskOperation;
use self::operation::{Execution, Urgency};
use super::membership::MEMBERS_MIN;
use super::{
    Aim, Facts, Fault, FaultExecutor, Inject, Injected, Injection, Interference, Kill, Pending, PowerLoss, Repetition, ResolvedTarget,
    Scope,
};
use crate::testbed::local::disk::steps::{Action, Step};
use crate::testbed::{Capabilities, Capability, NameOrder};

/// Crashes a member before each step that an operation takes on its disk, one step at a time and in an order that the seed chooses. After each
/// crash, ticketcd restarts the member, repeats the operation and compares the member's data with another member's.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CrashPoints {
    /// The operation to interrupt.
    pub during: DiskOperation,
    /// Also crash the member before each sync, with a power loss that takes some of the data that the sync would have saved. The crashes
    /// before writes and renames are always kills (SIGKILL).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub power_loss: bool,
    /// Begin no further crash after this time. By default, the crashes go on until every step is covered or the load ends.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_limit: Option<Span>,
}

/// The crashes that are still to come.
struct Agenda {
    during: DiskOperation,
    /// When the time limit is reached.
    deadline: Option<Instant>,
    points: Vec<Point>,
    /// The points at which no member has crashed yet. The next one is the last.
    pending: Vec<Point>,
}

/// Where a member is crashed.
#[derive(Clone, Copy)]
enum Point {
    Before(Step),
    After(Change),
}

/// Completes "a crash before …".
impl fmt::Display for Point {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Before(step) => step.fmt(formatter),
            Self::After(change) => write!(formatter, "the write that follows {}", change.name()),
        }
    }
}

impl Fault for CrashPoints {
    fn check(&self, scope: &Scope<'_>) -> Checked {
        if scope.members < MEMBERS_MIN {
            let message = format!("a cluster of {} cannot continue the operation while a member is down", scope.members);
            return Err(Problem::new(scope.at("during"), message).help("use `cluster.members = 3`"));
        }
        self.time_limit.map_or(Ok(()), |limit| span(&scope.at("time_limit"), limit, limits::SPAN_MAX))
    }

    fn facts(&self) -> Facts<'_> {
        let needs = &[Capability::StorageFaults, Capability::Kill, Capability::Start, Capability::DestructiveSteps];
        Facts { aim: Aim::Serving(Target::All), lasts: Duration::ZERO, needs, footprint: None }
    }

    fn interference(&self) -> Interference {
        Interference::Procedure
    }

    fn survivable(&self, testbed: &Capabilities) -> bool {
        testbed.syncs_writes || self.power_loss
    }

    fn inject(&self, executor: FaultExecutor, target: ResolvedTarget) -> Pending<'_, Injected> {
        Box::pin(async move {
            let agenda = self.agenda(&executor).await.map_err(not_crashed)?;
            Box::new(agenda).repeat(executor, target).await
        })
    }

    fn is_proved_by(&self, effect: &FaultEffect) -> bool {
        matches!(effect, FaultEffect::ProcessEnded { .. })
    }
}

impl CrashPoints {
    async fn agenda(&self, executor: &FaultExecutor) -> Result<Agenda, ActionFailure> {
        let deadline = self.time_limit.map(|limit| Instant::now() + limit.0);
        let points: Vec<Point> = match self.during {
            DiskOperation::ChangeState => Change::all().map(Point::After).collect(),
            _ => self.find_steps(executor).await?.into_iter().map(Point::Before).collect(),
        };
        let mut pending = points.clone();
        pending.shuffle(&mut stream(executor.seed, "crash points", executor.fault));
        pending.sort_by_key(|point| if let Point::Before(step) = point { self.during.urgency(*step) } else { Urgency::Usual });
        Ok(Agenda { during: self.during, deadline, points, pending })
    }

    /// Runs the operation undisturbed.
    async fn find_steps(&self, executor: &FaultExecutor) -> Result<Vec<Step>, ActionFailure> {
        // The first preparation finds no key to delete, and a compaction after it would have fewer steps than the later ones.
        if self.during == DiskOperation::Compact {
            Execution::prepare(self.during, executor).await?;
        }
        let execution = Execution::prepare(self.during, executor).await?;
        drop(execution.disk.trace(execution.steps(), None));
        execution.run(&CancellationToken::new()).await;
        let mut steps = execution.disk.steps();
        // A sync changes nothing that a kill could lose, so a kill before it leaves the same files as a kill before the next step.
        steps.retain(|step| self.power_loss || step.action != Action::Sync);
        execution.disk.end_trace();
        if steps.is_empty() {
            return Err(ActionFailure::Refused { detail: self.during.why_not_seen() });
        }
        Ok(steps)
    }
}

impl Repetition for Agenda {
    fn is_wanted(&self) -> bool {
        !self.pending.is_empty() && self.deadline.is_none_or(|deadline| Instant::now() < deadline)
    }

    fn repeat(mut self: Box<Self>, executor: FaultExecutor, target: ResolvedTarget) -> Pending<'static, Injected> {
        Box::pin(async move {
            // An execution may skip a step that the first one took. That step stays uncovered.
            while let Some(point) = self.pending.pop() {
                let execution = Execution::prepare(self.during, &executor).await.map_err(not_crashed)?;
                let crashed = match point {
                    Point::Before(step) => self.crash_before(step, execution).await?,
                    Point::After(change) => self.crash_after(change, execution).await?,
                };
                if let Some(injection) = crashed {
                    // Getting a member to install a snapshot disturbs the others too.
                    return Ok(Injection { members: target.members, next: Some(self), ..injection });
                }
            }
            Ok(Injection::over(target.members, Vec::new(), Vec::new()))
        })
    }
}

impl Agenda {
    /// Runs the operation, and crashes the member before `step`. Returns `None` if the operation ended without that step.
    async fn crash_before(&self, step: Step, execution: Execution) -> Result<Option<Injection>, Vec<FaultAction>> {
        let has_stopped = execution.disk.trace(execution.steps(), Some(step));
        let crashed = CancellationToken::new();
        // It is a task because it must go on after the crash: a recorded call that is dropped would leave a gap in the history.
        let mut interrupted = AbortOnDropHandle::new(tokio::spawn({
            let (execution, crashed) = (execution.clone(), crashed.clone());
            async move {
                execution.run(&crashed).await;
                execution.disk.end_trace();
            }
        }));
        if has_stopped.await.is_err() {
            return Ok(None);
        }
        crashed.cancel();
        let mut injection = self.crash(Point::Before(step), &execution).await?;
        let restart = injection.heal;
        injection.heal = Box::pin(async move {
            execution.before_restart().await;
            let mut healing = restart.await;
            // The operation does not panic, and it is expected to fail because its member has crashed.
            let _ = (&mut interrupted).await;
            healing.effects.extend(execution.repeat_and_audit().await);
            healing
        });
        Ok(Some(injection))
    }

    /// Makes a change, and crashes the member once it has stored that. Returns `None` if other writes kept getting in between.
    async fn crash_after(&self, change: Change, execution: Execution) -> Result<Option<Injection>, Vec<FaultAction>> {
        let Some(series) = changes::make_last(change, &execution).await else { return Ok(None) };
        let mut injection = match self.crash(Point::After(change), &execution).await {
            Ok(injection) => injection,
            Err(failed) => {
                series.finish().await;
                return Err(failed);
            }
        };
        let restart = injection.heal;
        injection.heal = Box::pin(async move {
            let mut healing = restart.await;
            healing.effects.extend(series.audit_and_finish().await);
            healing
        });
        Ok(Some(injection))
    }

    async fn crash(&self, point: Point, execution: &Execution) -> Injected {
        let member = execution.member;
        let (target, restart_after) = (Target::Member(member.0), Span::default());
        let crash = if matches!(point, Point::Before(step) if step.action == Action::Sync) {
            Inject::PowerLoss(PowerLoss { target, restart_after, names: NameOrder::Journaled, lose_all: false })
        } else {
            Inject::Kill(Kill { target, restart_after })
        };
        let target = ResolvedTarget { members: vec![member], links: Vec::new(), claim: None };
        let mut injection = crash.inject(execution.executor.clone(), target).await?;
        let (operation, steps) = (self.during.name().to_owned(), self.points.iter().map(Point::to_string).collect());
        injection.actions.insert(0, FaultAction::CrashPoint { member, operation, step: point.to_string(), steps });
        Ok(injection)
    }
}

fn not_crashed(failure: ActionFailure) -> Vec<FaultAction> {
    let (member, operation, result) = (MemberIndex(0), ProcessOperation::Kill, ActionResult::Failed(failure));
    vec![FaultAction::Process(ProcessAction { member, pid: None, operation, result, etcd: None })]
}
