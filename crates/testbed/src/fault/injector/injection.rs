//! One fault from its injection until the cluster has recovered from it.

use std::pin::pin;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ticketcd_client::etcd::sampler::await_view;
use ticketcd_client::gate::SalePoint;
use ticketcd_history::event::{Event, FaultStage, Invalid};
use ticketcd_history::fault::{ActionFailure, ActionResult, Assessment, FaultAction, FaultEffect, Miss, NotInjected, NotRecovered};
use ticketcd_history::invalid::InvalidReason;
use ticketcd_history::{MemberIndex, Nanos, nanos};
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::{Injector, RECOVERY_TIMEOUT, Ready, Recovered};
use crate::fault::Inject;
use crate::fault::effects::Effects;
use crate::fault::plan::PlannedFault;
use crate::fault::target::Aim;

/// The same after Ctrl-C, when the user is waiting, and when the process of any member has ended by itself: nobody starts it again, and the
/// others may lack a quorum.
const SHORT_RECOVERY_TIMEOUT: Duration = Duration::from_secs(10);

/// How long purchases wait for a fault that is being injected. A slow one, such as a graceful shutdown, must meet a sale that is running.
const SALE_HOLD_MAX: Duration = Duration::from_millis(250);

/// Takes a fault off the count of those in force when it is dropped, also by a panic.
struct InForce<'a>(&'a watch::Sender<usize>);

impl Drop for InForce<'_> {
    fn drop(&mut self) {
        self.0.send_modify(|count| *count -= 1);
    }
}

/// An attempt that did not put the fault in force.
struct FailedInjection {
    at: Nanos,
    actions: Vec<FaultAction>,
    /// Whether no other fault was in force meanwhile.
    was_alone: bool,
}

impl FailedInjection {
    /// Whether it did nothing at all, because another fault had just cost its members their processes.
    fn was_forestalled(&self) -> bool {
        let found_no_process = |action: &FaultAction| matches!(action, FaultAction::Process(action) if action.result == ActionResult::Failed(ActionFailure::NotRunning));
        !self.was_alone && !self.actions.is_empty() && self.actions.iter().all(found_no_process)
    }
}

impl Injector {
    /// Like [`Self::inject`], for a fault of the plan.
    pub(super) async fn inject_planned(
        &self,
        fault: u32,
        planned: &PlannedFault,
        ready: Ready<'_>,
        over: &CancellationToken,
    ) -> Option<Recovered> {
        // The event or the share that a fault waited for does not come again, and nor does the turn of an exclusive fault.
        let can_come_later = planned.when.is_none() && !planned.is_exclusive;
        match self.try_inject(fault, &planned.inject, ready, over).await {
            Ok(recovered) => recovered,
            Err(failed) if can_come_later && failed.was_forestalled() => self.inject_after_others(fault, planned, failed, over).await,
            Err(failed) => self.give_up(fault, failed).await,
        }
    }

    /// Gives a fault a second chance when no other is in force. A member that is dying of a failing disk still counts as running, but
    /// cannot be paused any more.
    async fn inject_after_others(
        &self,
        fault: u32,
        planned: &PlannedFault,
        failed: FailedInjection,
        over: &CancellationToken,
    ) -> Option<Recovered> {
        self.executor.of_fault(fault).release_all();
        let alone = async {
            self.in_force.subscribe().wait_for(|faults| *faults == 0).await.ok()?;
            self.await_target(fault, &planned.inject, None, self.target_wait()).await.ok()
        };
        let ready = tokio::select! {
            biased;
            () = self.ends.cancel.cancelled() => None,
            () = self.ends.load_over.cancelled() => None,
            ready = alone => ready,
        };
        let Some(ready) = ready else {
            self.executor.of_fault(fault).release_all();
            return self.give_up(fault, failed).await;
        };
        self.inject(fault, &planned.inject, Ready { miss: planned.miss, ..ready }, over).await
    }

    async fn give_up(&self, fault: u32, failed: FailedInjection) -> Option<Recovered> {
        self.record(fault, failed.at, FaultStage::NotInjected(NotInjected::Failed { actions: failed.actions })).await;
        None
    }

    /// One fault from its injection on. `over` heals it before its time, like an interruption and somebody who heals everything.
    pub(super) async fn inject(&self, fault: u32, inject: &Inject, ready: Ready<'_>, over: &CancellationToken) -> Option<Recovered> {
        match self.try_inject(fault, inject, ready, over).await {
            Ok(recovered) => recovered,
            Err(failed) => self.give_up(fault, failed).await,
        }
    }

    /// Like [`Self::inject`], but leaves it to the caller to record a failed injection.
    async fn try_inject(
        &self,
        fault: u32,
        inject: &Inject,
        ready: Ready<'_>,
        over: &CancellationToken,
    ) -> Result<Option<Recovered>, FailedInjection> {
        let Ready { target, fired, sale_point, exclusion, turn, reservation, arose, repetition, miss } = ready;
        let mut executor = self.executor.of_fault(fault);
        executor.may_miss = miss == Miss::Allowed;
        executor.blocked = inject.blocked();
        let mut heal = self.heal.subscribe();
        let before = self.view.borrow().clone();
        self.in_force.send_modify(|count| *count += 1);
        let in_force = InForce(&self.in_force);
        let others = self.in_force.subscribe();
        let began_alone = *others.borrow() == 1;
        let has_been_alone = || began_alone && others.has_changed().is_ok_and(|has_changed| !has_changed);
        let at = arose.unwrap_or_else(|| self.sink.now());
        let mut injecting = match repetition {
            Some(repetition) => repetition.repeat(executor.clone(), target),
            None => inject.inject(executor.clone(), target),
        };
        let in_time = if sale_point.is_some() { timeout(self.sink.stretched(SALE_HOLD_MAX), &mut injecting).await.ok() } else { None };
        let sale_reached = sale_point.map(SalePoint::release);
        let injected = if let Some(injected) = in_time { injected } else { injecting.await };
        let injection = injected.map_err(|actions| FailedInjection { at, actions, was_alone: has_been_alone() })?;
        turn.injected();
        let from = self.sink.now();
        // An instance is hit when it has been chosen, which may take a while.
        let at = if matches!(inject.aim(), Aim::Instances(_)) { from } else { at };
        // The event that triggered it goes on.
        drop(fired);
        let members = injection.members;
        let injected = FaultStage::Injected { members: members.clone(), actions: injection.actions, leader: before.leadership() };
        self.record(fault, at, injected).await;
        let had_effect_at_once = injection.effects.iter().any(|effect| inject.is_proved_by(effect));
        self.record_effects(fault, sale_reached.into_iter().chain(injection.effects).collect()).await;

        let mut effects = Effects::new(&before, &members, at);
        let end = async {
            let settled = async {
                tokio::time::sleep((inject.lasts() + injection.extension).saturating_sub(injection.head_start)).await;
                inject.settle(executor).await
            };
            tokio::select! {
                settled = settled => settled,
                () = self.ends.cancel.cancelled() => Ok(None),
                () = over.cancelled() => Ok(None),
                // The sender is this injector's own.
                _ = heal.changed() => Ok(None),
            }
        };
        let settled = self.watch_until(end, fault, &mut effects).await;

        let until = self.sink.now();
        let mut healing =
            if injection.works_while_healing { self.watch_until(injection.heal, fault, &mut effects).await } else { injection.heal.await };
        let was_alone = has_been_alone();
        drop(in_force);
        drop(exclusion);
        turn.healed();
        drop(reservation);
        let is_complete = healing.is_complete();
        // Another fault may be meant to interrupt a step. Without one, the run did not measure what it was asked to.
        if let Some(detail) = healing.undone_work().filter(|_| was_alone) {
            let reason = InvalidReason::FaultAborted { detail: format!("{detail} (fault {}, {})", fault + 1, inject.name()) };
            self.sink.record(Event::Invalid(Invalid { at: self.sink.now(), reason })).await;
        }
        let settled = settled.map(|seen| healing.effects.extend(seen));
        let had_effect = had_effect_at_once || healing.effects.iter().any(|effect| inject.is_proved_by(effect));
        // A restore is already in the history, because it must be there before any client reaches the new cluster.
        healing.effects.retain(|effect| !matches!(effect, FaultEffect::Restored(_)));
        self.record_effects(fault, healing.effects).await;
        self.record(fault, self.sink.now(), FaultStage::Assessed(Assessment { from, until, had_effect, miss })).await;
        let healed = self.sink.now();
        let recovery = self.watch_until(self.recovery(&members, healed), fault, &mut effects).await;
        self.has_given_up.fetch_or(recovery.is_err(), Ordering::Relaxed);
        let (at, actions) = (self.sink.now(), healing.actions);
        let stage = match recovery.and(settled) {
            _ if !is_complete => FaultStage::NotRecovered { actions, reason: NotRecovered::HealingFailed },
            Err(reason) => FaultStage::NotRecovered { actions, reason },
            Ok(()) => FaultStage::Healed { actions, recovered_after: at.saturating_sub(healed) },
        };
        let is_recovered = matches!(stage, FaultStage::Healed { .. });
        self.record(fault, at, stage).await;
        Ok(is_recovered.then_some(Recovered { next: injection.next }))
    }

    /// Waits for something and records meanwhile what the fault visibly causes.
    async fn watch_until<T>(&self, end: impl Future<Output = T>, fault: u32, effects: &mut Effects) -> T {
        let mut view = self.view.clone();
        let mut end = pin!(end);
        let mut is_sampled = true;
        loop {
            let ended = tokio::select! {
                ended = &mut end => Some(ended),
                changed = view.changed(), if is_sampled => {
                    is_sampled = changed.is_ok();
                    None
                }
            };
            let new = effects.note(&view.borrow_and_update());
            self.record_effects(fault, new).await;
            if let Some(ended) = ended {
                return ended;
            }
        }
    }

    /// Waits until these members follow a leader again. While other faults are in force etcd promises no recovery, so that
    /// the time begins anew whenever one begins or is healed.
    ///
    /// # Errors
    /// What was missing when the time was over.
    async fn recovery(&self, members: &[MemberIndex], healed: Nanos) -> Result<(), NotRecovered> {
        let mut view = self.view.clone();
        let mut in_force = self.in_force.subscribe();
        let mut has_ended = false;
        loop {
            let is_interrupted = self.ends.cancel.is_cancelled();
            let limit =
                self.executor.testbed.loading_time() + if is_interrupted || has_ended { SHORT_RECOVERY_TIMEOUT } else { RECOVERY_TIMEOUT };
            let others = *in_force.borrow_and_update();
            tokio::select! {
                recovered = await_view(&mut view, limit, |view| view.healthy(members, healed)) => match recovered {
                    Ok(_) => return Ok(()),
                    Err(late) if !late.is_sampled => return Err(NotRecovered::NotSampled),
                    Err(_) if others > 0 => {}
                    Err(late) => return Err(NotRecovered::Unhealthy { missing: late.missing, waited: nanos(late.after) }),
                },
                // Another fault may start the member. The sender is this injector's own.
                _ = in_force.changed() => has_ended = false,
                _ = self.executor.testbed.await_any_exit(), if others == 0 && !has_ended => has_ended = true,
                () = self.ends.cancel.cancelled(), if !is_interrupted => {}
            }
        }
    }
}
