//! What a fault is: a value that knows what it needs, what it hits, how it is injected and how it is healed.

use std::pin::Pin;
use std::time::Duration;

use ticketcd_base::settings::footprint::{Blocked, Footprint};
use ticketcd_base::settings::problem::Checked;
use ticketcd_client::etcd::sampler::View;
use ticketcd_history::fault::{FaultAction, FaultEffect, MaintenanceStep, NotInjected, NotRecovered};
use ticketcd_history::{MemberIndex, Nanos};
use tokio::sync::watch;

use super::{Aim, FaultExecutor, Interference, ResolvedTarget, Scope};
use crate::testbed::{Capabilities, Capability, MissingCapability};

/// Work that is in progress.
pub type Pending<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// A fault that was injected; or nothing was, because each of these actions failed.
pub type Injected = Result<Injection, Vec<FaultAction>>;

/// A fault, as it is written in a scenario.
pub trait Fault: Send + Sync {
    /// Whether its settings make sense.
    fn check(&self, scope: &Scope<'_>) -> Checked;

    /// What is known of it before it is injected.
    fn facts(&self) -> Facts<'_>;

    fn aim(&self) -> Aim<'_> {
        self.facts().aim
    }

    /// How long it is active before it is healed. Zero for a fault that needs no healing.
    fn lasts(&self) -> Duration {
        self.facts().lasts
    }

    /// How it can get in the way of other faults, which decides whether they wait for each other.
    fn interference(&self) -> Interference {
        Interference::of(self.aim())
    }

    /// The members of an existing cluster that it keeps from responding.
    fn blocked(&self) -> Blocked {
        self.facts().footprint.map_or(Blocked::None, |footprint| footprint.blocked)
    }

    /// Whether it can be injected on a testbed.
    ///
    /// # Errors
    /// The first capability that the testbed lacks.
    fn available(&self, testbed: &Capabilities) -> Result<(), MissingCapability> {
        let Facts { needs, footprint, .. } = self.facts();
        testbed.require(needs)?;
        // Only a cluster that the run has started has this capability.
        testbed.require(if footprint.is_some() { &[] } else { &[Capability::DestructiveSteps] })
    }

    /// Whether etcd promises to lose nothing by it. The cluster may stop serving for a while: losing a majority is survivable.
    ///
    /// Raft assumes that messages are lost, late and out of order, and that processes are slow or stop at any moment. But they must find
    /// again what they wrote before.
    fn survivable(&self, testbed: &Capabilities) -> bool {
        testbed.syncs_writes || !matches!(self.aim(), Aim::Down(_))
    }

    /// The state of the cluster that it responds to, if any. The fault and each of its repetitions wait for that state.
    fn trigger(&self) -> Option<&dyn StateTrigger> {
        None
    }

    fn inject(&self, executor: FaultExecutor, target: ResolvedTarget) -> Pending<'_, Injected>;

    /// Whether an observed effect shows that the fault did what it is for. Without such an effect, the fault has tested nothing.
    fn is_proved_by(&self, effect: &FaultEffect) -> bool;

    /// Waits for what it was injected for, beyond the time that it lasts, and returns what it saw. It may be dropped at any moment.
    fn settle(&self, _executor: FaultExecutor) -> Pending<'_, Result<Option<FaultEffect>, NotRecovered>> {
        Box::pin(std::future::ready(Ok(None)))
    }
}

/// A state of the cluster that a fault responds to, such as an alarm.
///
/// The state can arise for as long as the load runs, so the load's end is what ends such a fault, and the timetable does not wait for
/// its repetitions.
pub trait StateTrigger: Sync {
    /// What a user calls it, such as `NOSPACE alarm`.
    fn name(&self) -> &'static str;

    /// Waits until a sample that was taken after `since` shows the state, and returns when the state arose. The fault counts from then.
    fn arose(&self, view: watch::Receiver<View>, since: Nanos) -> Pending<'_, Nanos>;

    /// What to record if the load ends without the state.
    fn missed(&self, view: &View) -> NotInjected;
}

/// The next injection of a fault that stands for a series, with whatever the series must remember. Each injection is a fault of its own
/// in the record.
pub trait Repetition: Send {
    /// Whether the series goes on, now that the cluster has recovered from the previous injection.
    fn is_wanted(&self) -> bool {
        true
    }

    fn repeat(self: Box<Self>, executor: FaultExecutor, target: ResolvedTarget) -> Pending<'static, Injected>;
}

/// What is known of a fault before it is injected.
pub struct Facts<'a> {
    pub aim: Aim<'a>,
    /// How long it is active before it is healed. Zero for a fault that needs no healing.
    pub lasts: Duration,
    /// What it needs of the testbed.
    pub needs: &'static [Capability],
    /// What it uses of a cluster that has other clients. `None` if it must never run on such a cluster.
    pub footprint: Option<Footprint>,
}

/// A fault that was injected.
pub struct Injection {
    pub members: Vec<MemberIndex>,
    pub actions: Vec<FaultAction>,
    /// What it caused at once.
    pub effects: Vec<FaultEffect>,
    /// By how much it lasts longer than its settings say.
    pub extension: Duration,
    /// For how long it had been in force when its injection returned. That counts towards its length.
    pub head_start: Duration,
    /// Undoes the fault, from when it is first awaited.
    pub heal: Pending<'static, Healing>,
    /// Whether `heal` is the very work that the fault stands for, and so disturbs the members, as a defragmentation does.
    pub works_while_healing: bool,
    /// What to inject once the cluster has recovered, if the load still runs.
    pub next: Option<Box<dyn Repetition>>,
}

impl Injection {
    /// One that needs no healing.
    pub(super) fn over(members: Vec<MemberIndex>, actions: Vec<FaultAction>, effects: Vec<FaultEffect>) -> Self {
        Self::new(members, actions, effects, Box::pin(std::future::ready(Healing::default())))
    }

    pub fn new(members: Vec<MemberIndex>, actions: Vec<FaultAction>, effects: Vec<FaultEffect>, heal: Pending<'static, Healing>) -> Self {
        Self {
            members,
            actions,
            effects,
            extension: Duration::ZERO,
            head_start: Duration::ZERO,
            heal,
            works_while_healing: false,
            next: None,
        }
    }
}

#[derive(Default)]
pub struct Healing {
    pub actions: Vec<FaultAction>,
    /// What the fault had caused by then.
    pub effects: Vec<FaultEffect>,
}

impl Healing {
    /// Why the fault's work was not done, if it failed and left the cluster as it was.
    pub fn undone_work(&self) -> Option<&str> {
        match self.actions.first() {
            Some(FaultAction::MaintenanceFailed { detail, .. }) if self.is_complete() => Some(detail),
            _ => None,
        }
    }

    /// Whether no action failed.
    pub fn is_complete(&self) -> bool {
        self.actions.iter().all(|action| match action {
            FaultAction::Process(action) => action.result.is_ok(),
            // A failed compaction or defragmentation leaves the cluster as it was, but an alarm that stays does not.
            FaultAction::MaintenanceFailed { step, .. } => *step != MaintenanceStep::RecoverNospace,
            FaultAction::Maintenance(_) | FaultAction::CrashPoint { .. } | FaultAction::LoseResponses { .. } => true,
            FaultAction::Membership { result, .. } | FaultAction::Recovery { result, .. } => result.is_ok(),
            FaultAction::Links { .. } | FaultAction::ClusterVersion { .. } | FaultAction::Disk { .. } | FaultAction::Instance { .. } => {
                true
            }
        })
    }
}
