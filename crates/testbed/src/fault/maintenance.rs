//! Steps from etcd's maintenance guide, as faults.
//!
//! A step does its work as the healing of the fault, so the fault lasts exactly as long as the work does.

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::footprint::{Blocked, Footprint};
use ticketcd_base::settings::problem::Checked;
use ticketcd_base::settings::units::{Span, Target};
use ticketcd_client::etcd::maintainer::{Maintainer, StepOutcome};
use ticketcd_client::etcd::sampler::View;
use ticketcd_history::fault::{FaultAction, FaultEffect, MaintenanceStep, NotInjected};
use ticketcd_history::{MemberIndex, Nanos};
use tokio::sync::watch;

use super::{Aim, Facts, Fault, FaultExecutor, Healing, Injected, Injection, Pending, Repetition, ResolvedTarget, Scope, StateTrigger};
use crate::testbed::Capability;

/// Compacts the history of the key space, like `etcdctl compact`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Compact {
    /// Number of recent revisions to keep.
    pub keep_revisions: u32,
    /// Wait until every member has removed the old revisions from its database. Otherwise the step ends as soon as etcd accepts the
    /// request, and the members do the work afterwards.
    pub physical: bool,
}

impl Default for Compact {
    fn default() -> Self {
        Self { keep_revisions: 0, physical: true }
    }
}

impl Fault for Compact {
    fn check(&self, _: &Scope<'_>) -> Checked {
        Ok(())
    }

    fn facts(&self) -> Facts<'_> {
        Facts { aim: Aim::Serving(Target::All), lasts: Duration::ZERO, needs: &[Capability::DestructiveSteps], footprint: None }
    }

    fn inject(&self, executor: FaultExecutor, target: ResolvedTarget) -> Pending<'_, Injected> {
        let Self { keep_revisions, physical } = *self;
        step(executor, target.members, MaintenanceStep::Compact, move |maintainer| async move {
            maintainer.compact(keep_revisions, physical).await
        })
    }

    fn is_proved_by(&self, effect: &FaultEffect) -> bool {
        matches!(effect, FaultEffect::HistoryCompacted { .. })
    }
}

/// Defragments members, like `etcdctl defrag`. Several members are defragmented one after the other, and the leader last.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Defragment {
    /// The members to defragment.
    pub target: Target,
}

impl Fault for Defragment {
    fn check(&self, scope: &Scope<'_>) -> Checked {
        scope.target("target", self.target)
    }

    fn facts(&self) -> Facts<'_> {
        Facts {
            aim: Aim::Serving(self.target),
            lasts: Duration::ZERO,
            needs: &[Capability::Defragment],
            footprint: Some(Footprint { blocked: Blocked::OneAtATime(self.target), ..Footprint::NONE }),
        }
    }

    fn inject(&self, executor: FaultExecutor, target: ResolvedTarget) -> Pending<'_, Injected> {
        let members = target.members.clone();
        let named = self.target;
        step(executor, target.members, MaintenanceStep::Defragment, move |maintainer| async move {
            maintainer.defragment_target(named, members).await
        })
    }

    fn is_proved_by(&self, effect: &FaultEffect) -> bool {
        matches!(effect, FaultEffect::Defragmented { .. })
    }
}

/// Waits for the `NOSPACE` alarm, and then compacts, defragments every member and disarms the alarm. The step is repeated whenever the
/// alarm returns.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct RecoverNospace {
    /// Time from when the alarm is noticed until the recovery begins, like an operator's reaction time.
    pub delay: Span,
}

impl Fault for RecoverNospace {
    fn check(&self, scope: &Scope<'_>) -> Checked {
        scope.pause("delay", self.delay)
    }

    fn facts(&self) -> Facts<'_> {
        Facts { aim: Aim::Serving(Target::All), lasts: self.delay.0, needs: &[Capability::DestructiveSteps], footprint: None }
    }

    fn trigger(&self) -> Option<&dyn StateTrigger> {
        Some(self)
    }

    fn inject(&self, executor: FaultExecutor, target: ResolvedTarget) -> Pending<'_, Injected> {
        Box::new(self.clone()).repeat(executor, target)
    }

    fn is_proved_by(&self, effect: &FaultEffect) -> bool {
        matches!(effect, FaultEffect::AlarmDisarmed { .. })
    }
}

impl Repetition for RecoverNospace {
    fn repeat(self: Box<Self>, executor: FaultExecutor, target: ResolvedTarget) -> Pending<'static, Injected> {
        let injected =
            step(executor, target.members, MaintenanceStep::RecoverNospace, |maintainer| async move { maintainer.recover_nospace().await });
        Box::pin(async move { Ok(Injection { next: Some(self), ..injected.await? }) })
    }
}

impl StateTrigger for RecoverNospace {
    fn name(&self) -> &'static str {
        "NOSPACE alarm"
    }

    fn arose(&self, view: watch::Receiver<View>, since: Nanos) -> Pending<'_, Nanos> {
        Box::pin(await_nospace(view, since))
    }

    fn missed(&self, view: &View) -> NotInjected {
        NotInjected::NoAlarm { database_bytes: database_bytes(view) }
    }
}

fn step<Work: Future<Output = StepOutcome> + Send + 'static>(
    executor: FaultExecutor,
    members: Vec<MemberIndex>,
    step: MaintenanceStep,
    work: impl FnOnce(Maintainer) -> Work,
) -> Pending<'static, Injected> {
    let injection = executor.maintainer.map(work).map(|work| {
        let heal = Box::pin(async move {
            let StepOutcome { effects, failures } = work.await;
            Healing { actions: failures, effects }
        });
        Injection { works_while_healing: true, ..Injection::new(members, vec![FaultAction::Maintenance(step)], Vec::new(), heal) }
    });
    Box::pin(std::future::ready(injection.ok_or_else(Vec::new)))
}

/// Waits until the leader reports the NOSPACE alarm in a status that was requested after `since`. Returns when it was last seen without
/// the alarm, which is at most one sample before the alarm was raised.
///
/// Only the leader counts, because a member that is cut off goes on reporting an alarm that the others have disarmed.
async fn await_nospace(mut view: watch::Receiver<View>, since: Nanos) -> Nanos {
    let mut last_clear = since;
    loop {
        match leader_alarm(&view.borrow_and_update(), since) {
            Some((_, true)) => return last_clear,
            Some((asked, false)) => last_clear = asked,
            None => {}
        }
        if view.changed().await.is_err() {
            return std::future::pending().await;
        }
    }
}

/// When the leader was last asked, if that was after `since`, and whether it reported the alarm.
fn leader_alarm(view: &View, since: Nanos) -> Option<(Nanos, bool)> {
    let leader = view.member(view.leader()?).filter(|leader| leader.is_newer_than(since))?;
    Some((leader.asked_at?, leader.current()?.errors.iter().any(|error| error.contains("NOSPACE"))))
}

/// The size of the leader's database, or 0 without a leader.
fn database_bytes(view: &View) -> u64 {
    view.leader().and_then(|leader| view.member(leader)?.status.as_ref()).map_or(0, |status| status.database_bytes.unsigned_abs())
}

#[cfg(test)]
mod tests {
    use ticketcd_history::event::MemberStatus;

    use super::*;

    /// Notes a sample of three members that follow `leader`, of which those in `alarmed` report the alarm.
    fn sample(view: &mut View, asked: Nanos, leader: u64, alarmed: &[u8]) {
        for index in 0..3 {
            let errors = alarmed.contains(&index).then(|| "memberID:7 alarm:NOSPACE ".to_owned()).into_iter().collect();
            let status =
                MemberStatus { member_id: u64::from(index) + 1, leader_id: leader, raft_term: asked, errors, ..MemberStatus::default() };
            view.note(MemberIndex(index), asked, Some(status));
        }
    }

    #[test]
    fn only_a_fresh_status_of_the_leader_shows_the_alarm() {
        let mut view = View::new(3);
        sample(&mut view, 10, 1, &[0, 1, 2]);
        assert_eq!(leader_alarm(&view, 5), Some((10, true)));
        assert_eq!(leader_alarm(&view, 15), None);
        sample(&mut view, 20, 1, &[2]);
        assert_eq!(leader_alarm(&view, 15), Some((20, false)));
    }

    #[test]
    fn the_former_leader_is_the_one_before_the_latest_change() {
        let mut view = View::new(3);
        let former = [(10, 1), (20, 1), (30, 3), (40, 3), (50, 2)].map(|(asked, leader)| {
            sample(&mut view, asked, leader, &[]);
            view.former_leader().map(MemberIndex::index)
        });
        assert_eq!(former, [None, None, Some(0), Some(0), Some(2)]);
    }
}
