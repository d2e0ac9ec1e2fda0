//! Executes the plan: waits, resolves, injects, watches, heals, waits for recovery, and records each step.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use ticketcd_client::etcd::maintainer::Maintainer;
use ticketcd_client::etcd::sampler::{NotInTime, View, await_view};
use ticketcd_client::record::Sink;
use ticketcd_history::event::{Event, FaultEvent, FaultStage, Invalid};
use ticketcd_history::fault::{FaultAction, FaultEffect, NoTarget, NotInjected, NotRecovered};
use ticketcd_history::invalid::InvalidReason;
use ticketcd_history::{MemberIndex, Nanos, nanos};
use ticketcd_model::Keyspace;
use tokio::sync::{Mutex, MutexGuard, mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use super::effects::Effects;
use super::executor::FaultExecutor;
use super::maintenance::{await_nospace, database_bytes};
use super::plan::{Plan, PlannedFault};
use super::target::{Aim, ResolvedTarget};
use super::{Inject, Instances};
use crate::protocol::log_lines::LogLines;
use crate::protocol::trigger::{Fired, Trigger, TriggerEvent};
use crate::testbed::Testbed;

/// How long a fault that is due waits for its target: an election after another fault takes up to a few seconds.
const TARGET_WAIT: Duration = Duration::from_secs(10);

/// How long the cluster may take to recover once no fault is active.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);

/// The same after Ctrl-C, when the user is waiting, and when the process of any member has ended by itself: nobody starts it again, and the
/// others may lack a quorum.
const SHORT_RECOVERY_TIMEOUT: Duration = Duration::from_secs(10);

/// How long after the load an alarm is still awaited, because the last writes may have raised one that no sample has shown yet.
const LAST_ALARM_WAIT: Duration = Duration::from_secs(1);

/// What ends faults early.
#[derive(Clone, Debug, Default)]
pub struct Ends {
    /// Everything in force is healed at once, and nothing more is injected.
    pub cancel: CancellationToken,
    /// The load is over: no fault that waits for the one before it is injected any more.
    pub load_over: CancellationToken,
}

/// What faults need from a run, besides its testbed.
#[derive(Debug, Default)]
pub struct RunServices {
    /// The instances of a program, if one makes the load.
    pub instances: Option<Arc<dyn Instances>>,
    pub maintainer: Option<Maintainer>,
    /// Where faults may write keys.
    pub keys: Keyspace,
}

/// Something that somebody asks for while the load runs, beside the plan.
#[derive(Debug)]
pub enum Intervention {
    /// Break something now. It is healed when the load ends, at the latest.
    Inject {
        inject: Inject,
        /// Gets its number in the record, or why there is nothing to break.
        response: oneshot::Sender<Result<u32, NoTarget>>,
    },
    /// Heal whatever is broken.
    Heal,
}

/// Waits for the ends of faults. One that panicked makes the run invalid.
async fn await_all<T: 'static>(faults: &mut JoinSet<T>, sink: &Sink) {
    while let Some(ended) = faults.join_next().await {
        if let Err(error) = ended {
            let reason = InvalidReason::FaultAborted { detail: error.to_string() };
            sink.record(Event::Invalid(Invalid { at: sink.now(), reason })).await;
        }
    }
}

/// Injects the faults of a run: those of its plan, and those that somebody asks for.
#[derive(Debug)]
pub struct Injector {
    executor: FaultExecutor,
    view: watch::Receiver<View>,
    sink: Sink,
    measurement_began: Nanos,
    ends: Ends,
    /// How many faults are injected and not healed.
    in_force: watch::Sender<usize>,
    /// Heals every fault that is in force.
    heal: watch::Sender<()>,
    /// Exclusive faults take turns. Otherwise all that wait for a leader would hit the first one together.
    turn: Mutex<()>,
    has_given_up: AtomicBool,
    /// How many faults were added to the plan while the load ran. They are numbered after the planned faults.
    added: AtomicU32,
    /// The step that has recovered from the NOSPACE alarm once, and is repeated when the alarm returns.
    repeated: watch::Sender<Option<Inject>>,
}

/// A fault that has all that it waited for.
struct Ready<'injector> {
    target: ResolvedTarget,
    /// The event that triggered it is held until it is injected.
    fired: Option<Fired>,
    /// Kept until it is healed.
    turn: Option<MutexGuard<'injector, ()>>,
    /// When the alarm that it responds to was raised. The fault counts from then.
    alarm: Option<Nanos>,
}

/// Takes a fault off the count of those in force when it is dropped, also by a panic.
struct InForce<'a>(&'a watch::Sender<usize>);

impl Drop for InForce<'_> {
    fn drop(&mut self) {
        self.0.send_modify(|count| *count -= 1);
    }
}

impl Injector {
    /// An injector of faults on a testbed, whose steady phase begins at this moment. `view` must come from a sampler of the same testbed
    /// that runs longer.
    pub fn new(
        seed: u64,
        testbed: &Arc<Testbed>,
        view: watch::Receiver<View>,
        sink: &Sink,
        measurement_began: Nanos,
        ends: Ends,
    ) -> Arc<Self> {
        Self::with_services(seed, testbed, view, sink, measurement_began, ends, RunServices::default())
    }

    /// Creates an injector that can also hit a program's instances and run maintenance steps.
    pub fn with_services(
        seed: u64,
        testbed: &Arc<Testbed>,
        view: watch::Receiver<View>,
        sink: &Sink,
        measurement_began: Nanos,
        ends: Ends,
        services: RunServices,
    ) -> Arc<Self> {
        // A cluster in production has run for longer than its kernel keeps dirty pages. Otherwise a member that never syncs would lose
        // even its membership in a power cut, and wait for ever without an error.
        for disk in testbed.members().filter_map(|member| testbed.member(member).ok()?.disk().ok()) {
            disk.write_back();
        }
        let mut executor = FaultExecutor::new(testbed);
        executor.seed = seed;
        executor.instances = services.instances;
        executor.maintainer = services.maintainer;
        executor.keys = services.keys;
        let sink = sink.clone();
        Arc::new(Self {
            executor,
            view,
            sink,
            measurement_began,
            ends,
            in_force: watch::Sender::new(0),
            heal: watch::Sender::new(()),
            turn: Mutex::new(()),
            has_given_up: AtomicBool::new(false),
            added: AtomicU32::new(0),
            repeated: watch::Sender::new(None),
        })
    }

    /// Whether it has waited in vain for the recovery from a fault.
    pub fn has_given_up(&self) -> bool {
        self.has_given_up.load(Ordering::Relaxed)
    }

    /// Executes the plan and records each step. Begins by recording every fault as planned: call it before the load begins.
    ///
    /// Returns when every fault of it is healed and recovered from, or given up.
    pub async fn run(self: &Arc<Self>, plan: &Plan) {
        self.run_until(plan, &CancellationToken::new()).await;
    }

    /// The same for a load that may end before the plan: no fault is injected after `ended`, and those in force take their course.
    pub async fn run_until(self: &Arc<Self>, plan: &Plan, ended: &CancellationToken) {
        let timetable_over = CancellationToken::new();
        let timetable = plan.faults.len() - plan.accompanying.min(plan.faults.len());
        for (fault, planned) in (0..).zip(&plan.faults[..timetable]) {
            self.record_planned(fault, &planned.inject, planned.due).await;
        }
        let outcomes: Vec<_> = plan.faults.iter().map(|_| watch::Sender::new(false)).collect();
        let first_added = u32::try_from(plan.faults.len()).unwrap_or(u32::MAX);
        let (mut faults, mut accompanying) = (JoinSet::new(), JoinSet::new());
        for ((fault, planned), outcome) in (0..).zip(plan.faults.iter().cloned()).zip(&outcomes) {
            let injector = Arc::clone(self);
            if fault as usize >= timetable {
                let over = timetable_over.clone();
                accompanying.spawn(async move { injector.accompany(fault, planned, over).await });
                continue;
            }
            let previous = planned.follows.map(|follows| (outcomes[follows.fault].subscribe(), follows.after));
            let outcome = outcome.clone();
            let ended = ended.clone();
            faults.spawn(async move {
                let is_recovered = injector.execute(fault, &planned, previous, &ended).await;
                outcome.send_replace(is_recovered && injector.repeat(&planned.inject, first_added).await)
            });
        }
        // What waits for a fault that was not recovered from, or that panicked, ends with the senders.
        drop(outcomes);
        await_all(&mut faults, &self.sink).await;
        timetable_over.cancel();
        await_all(&mut accompanying, &self.sink).await;
    }

    /// Does what somebody asks for until the load ends. Faults have numbers from `first` on, beyond those of the plan.
    pub async fn intervene(self: &Arc<Self>, first: u32, mut asked: mpsc::Receiver<Intervention>) {
        let mut faults = JoinSet::new();
        loop {
            let intervention = tokio::select! {
                biased;
                () = self.ends.cancel.cancelled() => None,
                () = self.ends.load_over.cancelled() => None,
                intervention = asked.recv() => intervention,
            };
            let Some(intervention) = intervention else { break };
            let Intervention::Inject { inject, response } = intervention else {
                self.heal.send_replace(());
                continue;
            };
            let due = Duration::from_nanos(self.sink.now().saturating_sub(self.measurement_began));
            let next = first + self.added.load(Ordering::Relaxed);
            // A fault without a target is reported to the caller, and does not count as a fault of the run.
            let target = self.executor.of_fault(next).resolve(inject.aim(), &self.view.borrow(), None);
            // Who asked may have gone.
            let _ = response.send(target.as_ref().map(|_| next).map_err(|reason| *reason));
            let Ok(target) = target else { continue };
            self.added.fetch_add(1, Ordering::Relaxed);
            self.record_planned(next, &inject, due).await;
            let injector = Arc::clone(self);
            faults.spawn(async move {
                injector.inject(next, &inject, Ready { target, fired: None, turn: None, alarm: None }, &injector.ends.load_over).await
            });
        }
        await_all(&mut faults, &self.sink).await;
    }

    /// Repeats the plan's recovery from NOSPACE whenever the alarm returns, until the load ends or a recovery fails. Each repetition is a
    /// fault of its own, so that every outage is reported. Run this in the same task as [`Self::intervene`], which also numbers faults
    /// from `first` on.
    pub async fn repeat_recoveries(&self, first: u32) {
        let mut repeated = self.repeated.subscribe();
        let recovered = async { repeated.wait_for(Option::is_some).await.ok()?.clone() };
        let Some(inject) = self.ends.load_over.run_until_cancelled(recovered).await.flatten() else { return };
        while !self.ends.load_over.is_cancelled() {
            let Some(Ok(Some(alarm))) = self.ends.cancel.run_until_cancelled(self.alarm_for(&inject)).await else { return };
            if self.inject_again(&inject, first, Some(alarm)).await != Some(true) {
                return;
            }
        }
    }

    /// Repeats a fault for as long as it asks for that and the load runs. Returns whether the cluster recovered each time.
    async fn repeat(&self, inject: &Inject, first: u32) -> bool {
        while inject.is_repeated(&self.executor) && !self.ends.load_over.is_cancelled() && !self.ends.cancel.is_cancelled() {
            match self.inject_again(inject, first, None).await {
                Some(true) => {}
                Some(false) => return false,
                None => break,
            }
        }
        true
    }

    /// Injects a fault of the plan once more, under the next free number from `first` on. Returns whether the cluster recovered, or `None`
    /// if the fault has no target.
    async fn inject_again(&self, inject: &Inject, first: u32, alarm: Option<Nanos>) -> Option<bool> {
        let target = self.executor.resolve(inject.aim(), &self.view.borrow(), None).ok()?;
        let fault = first + self.added.fetch_add(1, Ordering::Relaxed);
        let due = alarm.unwrap_or_else(|| self.sink.now()).saturating_sub(self.measurement_began);
        self.record_planned(fault, inject, Duration::from_nanos(due)).await;
        Some(self.inject(fault, inject, Ready { target, fired: None, turn: None, alarm }, &self.ends.load_over).await)
    }

    /// Waits for the NOSPACE alarm if the fault responds to it, and returns when the alarm was raised.
    ///
    /// # Errors
    /// When the load ends without the alarm.
    async fn alarm_for(&self, inject: &Inject) -> Result<Option<Nanos>, NotInjected> {
        if !inject.awaits_nospace() {
            return Ok(None);
        }
        let too_late = async {
            self.ends.load_over.cancelled().await;
            tokio::time::sleep(LAST_ALARM_WAIT).await;
        };
        tokio::select! {
            alarm = await_nospace(self.view.clone(), self.sink.now()) => Ok(Some(alarm)),
            () = too_late => Err(NotInjected::NoAlarm { database_bytes: database_bytes(&self.view.borrow()) }),
        }
    }

    /// Waits for the event of a trigger.
    ///
    /// # Errors
    /// When the load ends before.
    async fn triggered(&self, trigger: Trigger) -> Result<Fired, NotInjected> {
        let missed = |occurred| NotInjected::NotTriggered { occurred, needed: trigger.nth };
        let testbed = &self.executor.testbed;
        if let TriggerEvent::Log(text) = &trigger.event {
            let members = testbed.members().filter(|member| trigger.concerns(*member));
            let mut lines = LogLines::from_now(members.filter_map(|member| Some((member, testbed.log(member)?))));
            let mut last = None;
            for occurred in 0..trigger.nth {
                last = Some(self.ends.load_over.run_until_cancelled(lines.next_with(text)).await.ok_or(missed(occurred))?);
            }
            return last.map(Fired::past).ok_or(missed(0));
        }
        let mut armed = testbed.links().observer().ok_or(missed(0))?.triggers.arm(trigger.clone());
        let fired = self.ends.load_over.run_until_cancelled(&mut armed.fired).await;
        fired.and_then(Result::ok).ok_or_else(|| missed(armed.occurred()))
    }

    /// When a fault that follows no other is due.
    fn moment(&self, planned: &PlannedFault) -> Instant {
        self.sink.instant(self.measurement_began.saturating_add(nanos(planned.due))).into()
    }

    /// Waits until the fault with this outcome was recovered from and every member is healthy; returns when that was.
    ///
    /// # Errors
    /// Why no fault is to follow it.
    async fn recovered_from(&self, mut outcome: watch::Receiver<bool>) -> Result<Instant, NotInjected> {
        let recovered = async {
            outcome.wait_for(|is_recovered| *is_recovered).await.map_err(|_| NotInjected::PreviousFailed)?;
            let (mut view, since) = (self.view.clone(), self.sink.now());
            while await_view(&mut view, RECOVERY_TIMEOUT, |view| view.all_healthy(since)).await.is_err_and(|late| late.is_sampled) {}
            Ok(Instant::now())
        };
        tokio::select! {
            biased;
            recovered = recovered => recovered,
            () = self.ends.load_over.cancelled() => Err(NotInjected::LoadOver),
        }
    }

    /// A random fault of a load that ends with its timetable: it is part of the record only if it is due before that.
    async fn accompany(&self, fault: u32, planned: PlannedFault, over: CancellationToken) {
        let due = self.moment(&planned);
        tokio::select! {
            biased;
            () = over.cancelled() => return,
            () = self.ends.cancel.cancelled() => return,
            () = self.ends.load_over.cancelled() => return,
            () = tokio::time::sleep_until(due) => {}
        }
        self.record_planned(fault, &planned.inject, planned.due).await;
        self.execute(fault, &planned, None, &CancellationToken::new()).await;
    }

    async fn record_planned(&self, fault: u32, inject: &Inject, due: Duration) {
        let survivable = inject.survivable(&self.executor.testbed.capabilities());
        let stage = FaultStage::Planned { kind: inject.name().to_owned(), target: inject.aim().recorded(), due: nanos(due), survivable };
        self.record(fault, self.sink.now(), stage).await;
    }

    /// One fault, from waiting until it is due to the recovery after it. Returns whether the cluster recovered. One that follows another is
    /// due so long after the recovery from that one.
    async fn execute(
        &self,
        fault: u32,
        planned: &PlannedFault,
        previous: Option<(watch::Receiver<bool>, Duration)>,
        ended: &CancellationToken,
    ) -> bool {
        let due = async {
            let due = match previous {
                None => self.moment(planned),
                Some((outcome, after)) => self.recovered_from(outcome).await? + after,
            };
            tokio::time::sleep_until(due).await;
            Ok::<_, NotInjected>(())
        };
        let resolved = async {
            // The alarm may be raised before the fault is due.
            let ((), alarm) = tokio::try_join!(due, self.alarm_for(&planned.inject))?;
            let fired = match &planned.when {
                Some(trigger) => Some(self.triggered(trigger.generated(self.executor.seed, fault)).await?),
                None => None,
            };
            // Bounded, so that the waits of many faults do not add up on a cluster that has no leader any more.
            let turn = if planned.is_exclusive { timeout(TARGET_WAIT, self.turn.lock()).await.ok() } else { None };
            let cause = fired.as_ref().map(|fired| fired.member);
            let resolve = |view: &View| self.executor.of_fault(fault).resolve(planned.inject.aim(), view, cause);
            let late = |late: NotInTime<_>| NotInjected::NoTarget { reason: late.missing, waited: nanos(late.after) };
            await_view(&mut self.view.clone(), TARGET_WAIT, resolve).await.map(|target| Ready { target, fired, turn, alarm }).map_err(late)
        };
        let resolved = tokio::select! {
            // In this order nothing is injected after an interruption, and no claim is forgotten.
            biased;
            () = self.ends.cancel.cancelled() => Err(NotInjected::Interrupted),
            () = ended.cancelled(), if !planned.inject.awaits_nospace() => Err(NotInjected::LoadOver),
            resolved = resolved => resolved,
        };
        match resolved {
            Ok(ready) if ready.alarm.is_some() => {
                let is_recovered = self.inject(fault, &planned.inject, ready, &self.ends.load_over).await;
                self.repeated.send_replace(is_recovered.then(|| planned.inject.clone()));
                is_recovered
            }
            Ok(ready) => self.inject(fault, &planned.inject, ready, &CancellationToken::new()).await,
            Err(reason) => {
                self.record(fault, self.sink.now(), FaultStage::NotInjected(reason)).await;
                false
            }
        }
    }

    /// The same from its injection on. `over` heals it before its time, like an interruption and somebody who heals everything.
    async fn inject(&self, fault: u32, inject: &Inject, ready: Ready<'_>, over: &CancellationToken) -> bool {
        let Ready { target, fired, turn, alarm } = ready;
        let executor = self.executor.of_fault(fault);
        let mut heal = self.heal.subscribe();
        let before = self.view.borrow().clone();
        self.in_force.send_modify(|count| *count += 1);
        let in_force = InForce(&self.in_force);
        let others = self.in_force.subscribe();
        let began_alone = *others.borrow() == 1;
        let at = alarm.unwrap_or_else(|| self.sink.now());
        let injection = match inject.inject(executor.clone(), target).await {
            Ok(injection) => injection,
            Err(actions) => {
                self.record(fault, at, FaultStage::NotInjected(NotInjected::Failed { actions })).await;
                return false;
            }
        };
        // An instance is hit when it has been chosen, which may take a while.
        let at = if matches!(inject.aim(), Aim::Instances(_)) { self.sink.now() } else { at };
        // The event that triggered it goes on.
        drop(fired);
        let members = injection.members;
        let is_maintenance = matches!(injection.actions.first(), Some(FaultAction::Maintenance(_)));
        let injected = FaultStage::Injected { members: members.clone(), actions: injection.actions, leader: before.leadership() };
        self.record(fault, at, injected).await;
        self.record_effects(fault, injection.effects).await;

        let mut effects = Effects::new(&before, &members, at);
        let end = async {
            let settled = async {
                tokio::time::sleep(inject.lasts() + injection.extension).await;
                inject.settle(executor).await
            };
            tokio::select! {
                settled = settled => settled,
                () = self.ends.cancel.cancelled() => Ok(()),
                () = over.cancelled() => Ok(()),
                // The sender is this injector's own.
                _ = heal.changed() => Ok(()),
            }
        };
        let settled = self.watch_until(end, fault, &mut effects).await;

        // A maintenance step does its work here, and that work is what disturbs the members.
        let healing = if is_maintenance { self.watch_until(injection.heal, fault, &mut effects).await } else { injection.heal.await };
        let was_alone = began_alone && others.has_changed().is_ok_and(|has_changed| !has_changed);
        drop(in_force);
        drop(turn);
        let is_complete = healing.is_complete();
        // Another fault may be meant to interrupt a step. Without one, the run did not measure what it was asked to.
        if let Some(FaultAction::MaintenanceFailed { detail, .. }) = healing.actions.first().filter(|_| was_alone && is_complete) {
            let reason = InvalidReason::FaultAborted { detail: format!("{detail} (fault {}, {})", fault + 1, inject.name()) };
            self.sink.record(Event::Invalid(Invalid { at: self.sink.now(), reason })).await;
        }
        // One that was cut short may not have come to anything.
        if !inject.had_effect(&healing.effects) && !self.ends.cancel.is_cancelled() {
            let reason = InvalidReason::FaultWithoutEffect { fault, kind: inject.name().to_owned() };
            self.sink.record(Event::Invalid(Invalid { at: self.sink.now(), reason })).await;
        }
        self.record_effects(fault, healing.effects).await;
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
        is_recovered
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
                if is_interrupted || has_ended { SHORT_RECOVERY_TIMEOUT } else { RECOVERY_TIMEOUT + self.executor.testbed.loading_time() };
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

    async fn record_effects(&self, fault: u32, effects: Vec<FaultEffect>) {
        for effect in effects {
            self.record(fault, self.sink.now(), FaultStage::Effect(effect)).await;
        }
    }

    async fn record(&self, fault: u32, at: Nanos, stage: FaultStage) {
        self.sink.record(Event::Fault(FaultEvent { fault, at, stage })).await;
    }
}
