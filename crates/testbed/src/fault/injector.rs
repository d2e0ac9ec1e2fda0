//! Executes the plan: waits, resolves, injects, watches, heals, waits for recovery, and records each step.

mod injection;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ticketcd_client::etcd::maintainer::Maintainer;
use ticketcd_client::etcd::quorum::Reservation;
use ticketcd_client::etcd::sampler::{View, await_view};
use ticketcd_client::gate::{SaleGate, SalePoint};
use ticketcd_client::record::Sink;
use ticketcd_history::event::{Event, FaultEvent, FaultStage, Invalid};
use ticketcd_history::fault::{Assessment, FaultEffect, Miss, NoTarget, NotInjected};
use ticketcd_history::invalid::InvalidReason;
use ticketcd_history::{MemberIndex, Nanos, nanos};
use ticketcd_model::Keyspace;
use tokio::sync::{Mutex, MutexGuard, mpsc, oneshot, watch};
use tokio::task::{JoinError, JoinSet};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use super::admission::Rejection;
use super::executor::FaultExecutor;
use super::plan::{Plan, PlannedFault};
use super::target::{Aim, ResolvedTarget};
use super::turns::{LOOK_INTERVAL, Obstacle, Turn};
use super::{Inject, Instances, Repetition};
use crate::protocol::log_lines::LogLines;
use crate::protocol::trigger::{Fired, Trigger, TriggerEvent};
use crate::testbed::Testbed;

/// How long a fault that is due waits for its target once no other fault is going on: an election takes up to a few seconds.
const TARGET_WAIT: Duration = Duration::from_secs(10);

/// How long the cluster may take to recover once no fault is active.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);

/// How long after the load a fault's trigger is still awaited, because no sample may have shown the effect of the last writes yet.
const LAST_STATE_WAIT: Duration = Duration::from_secs(1);

/// What ends faults early.
#[derive(Clone, Debug, Default)]
pub struct Ends {
    /// Everything in force is healed at once, and nothing more is injected.
    pub cancel: CancellationToken,
    /// The load is over: no fault that waits for the one before it is injected any more.
    pub load_over: CancellationToken,
    /// Cancelled before `cancel` if the run itself has shortened its load. The remaining faults then count as not reached.
    pub shortened: CancellationToken,
}

/// What faults need from a run, besides its testbed.
#[derive(Debug, Default)]
pub struct RunServices {
    /// The instances of a program, if one makes the load.
    pub instances: Option<Arc<dyn Instances>>,
    pub maintainer: Option<Maintainer>,
    /// Where faults may write keys.
    pub keys: Keyspace,
    /// The settings of the members, which decide what etcd promises during a fault.
    pub cluster: crate::testbed::Cluster,
    /// Present if faults wait for the sale.
    pub gate: Option<Arc<SaleGate>>,
}

/// Something that somebody asks for while the load runs, beside the plan.
#[derive(Debug)]
pub enum Intervention {
    /// Break something now. It is healed when the load ends, at the latest.
    Inject {
        inject: Inject,
        /// Gets its number in the record, or why it is not injected.
        response: oneshot::Sender<Result<u32, Rejection>>,
    },
    /// Heal whatever is broken.
    Heal,
}

/// Waits for the ends of faults.
async fn await_all<T: 'static>(faults: &mut JoinSet<T>, sink: &Sink) {
    while let Some(ended) = faults.join_next().await {
        record_panic(ended.err(), sink).await;
    }
}

/// A fault that panicked makes the run invalid.
async fn record_panic(panic: Option<JoinError>, sink: &Sink) {
    if let Some(error) = panic {
        let reason = InvalidReason::FaultAborted { detail: error.to_string() };
        sink.record(Event::Invalid(Invalid { at: sink.now(), reason })).await;
    }
}

/// Injects the faults of a run: those of its plan, and those that somebody asks for.
#[derive(Debug)]
pub struct Injector {
    executor: FaultExecutor,
    view: watch::Receiver<View>,
    sink: Sink,
    gate: Option<Arc<SaleGate>>,
    measurement_began: Nanos,
    ends: Ends,
    /// How many faults are injected and not healed.
    in_force: watch::Sender<usize>,
    /// Heals every fault that is in force.
    heal: watch::Sender<()>,
    /// Exclusive faults take turns. Otherwise all that wait for a leader would hit the first one together.
    exclusion: Mutex<()>,
    has_given_up: AtomicBool,
    /// How many faults were added to the plan while the load ran. They are numbered after the planned faults.
    added: parking_lot::Mutex<u32>,
}

/// A fault that has all that it waited for.
struct Ready<'injector> {
    target: ResolvedTarget,
    /// The event that triggered it is held until it is injected.
    fired: Option<Fired>,
    /// Purchases are held in the same way.
    sale_point: Option<SalePoint<'injector>>,
    /// Kept until it is healed.
    exclusion: Option<MutexGuard<'injector, ()>>,
    /// Kept until the cluster has recovered from it.
    turn: Turn,
    /// Its members on an existing cluster, which count as blocked until it is healed.
    reservation: Option<Reservation>,
    /// When the state that it responds to arose. The fault counts from then.
    arose: Option<Nanos>,
    /// What to inject, unless this is the fault's first injection.
    repetition: Option<Box<dyn Repetition>>,
    miss: Miss,
}

impl Ready<'_> {
    fn new(target: ResolvedTarget, turn: Turn) -> Self {
        Self {
            target,
            fired: None,
            sale_point: None,
            exclusion: None,
            turn,
            reservation: None,
            arose: None,
            repetition: None,
            miss: Miss::Forbidden,
        }
    }
}

/// Who wants a fault.
#[derive(Clone, Copy)]
enum Origin {
    /// The plan has it, or a fault of the plan repeats itself.
    Plan(Miss),
    /// Somebody asked for it while the load ran.
    Hand,
}

/// A fault that was added to the plan while the load ran.
struct Added {
    fault: u32,
    target: ResolvedTarget,
    reservation: Option<Reservation>,
}

/// The cluster has recovered from an injection.
struct Recovered {
    next: Option<Box<dyn Repetition>>,
}

/// The faults of a plan that go on responding to their triggers until the load ends. Dropping this aborts them.
#[derive(Debug)]
#[must_use]
pub struct Repetitions {
    faults: JoinSet<()>,
    sink: Sink,
}

impl Repetitions {
    /// Returns when the last repetition is healed and recovered from, or given up.
    pub async fn finish(mut self) {
        await_all(&mut self.faults, &self.sink).await;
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
        executor.cluster = Arc::new(services.cluster);
        let sink = sink.clone();
        Arc::new(Self {
            executor,
            view,
            sink,
            gate: services.gate,
            measurement_began,
            ends,
            in_force: watch::Sender::new(0),
            heal: watch::Sender::new(()),
            exclusion: Mutex::new(()),
            has_given_up: AtomicBool::new(false),
            added: parking_lot::Mutex::new(0),
        })
    }

    /// Whether it has waited in vain for the recovery from a fault.
    pub fn has_given_up(&self) -> bool {
        self.has_given_up.load(Ordering::Relaxed)
    }

    /// Executes the plan and records each step. Begins by recording the required faults as planned: call it before the load begins.
    ///
    /// Returns when every fault of it is healed and recovered from, or given up, apart from the repetitions that wait for a trigger.
    pub async fn run(self: &Arc<Self>, plan: &Plan) -> Repetitions {
        self.run_until(plan, &CancellationToken::new()).await
    }

    /// The same for a load that may end before the plan: no fault is injected after `ended`, and those in force take their course.
    pub async fn run_until(self: &Arc<Self>, plan: &Plan, ended: &CancellationToken) -> Repetitions {
        let timetable_over = CancellationToken::new();
        let timetable = plan.faults.len().saturating_sub(plan.accompanying + plan.late);
        for (fault, planned) in (0..).zip(&plan.faults[..timetable]) {
            self.record_planned(fault, &planned.inject, planned.due, Origin::Plan(planned.miss)).await;
        }
        let outcomes: Vec<_> = (0..timetable).map(|_| watch::Sender::new(false)).collect();
        let first_added = u32::try_from(plan.faults.len()).unwrap_or(u32::MAX);
        let mut faults = JoinSet::new();
        for ((fault, planned), outcome) in (0..).zip(plan.faults.iter().cloned()).zip(&outcomes) {
            let injector = Arc::clone(self);
            let previous = planned.follows.map(|follows| (outcomes[follows.fault].subscribe(), follows.after));
            let outcome = outcome.clone();
            let ended = ended.clone();
            faults.spawn(async move {
                let Some(recovered) = injector.execute(fault, &planned, previous, &ended).await else { return };
                let repeated = injector.repeat(&planned.inject, recovered, first_added);
                // The timetable cannot wait for repetitions that end only with the load.
                if planned.inject.trigger().is_some() {
                    outcome.send_replace(true);
                    drop(outcome);
                    repeated.await;
                } else {
                    outcome.send_replace(repeated.await);
                }
            });
        }
        // A sender is dropped when its fault is over, whether or not it was recovered from, and even by a panic.
        let outcomes: Vec<_> = outcomes.into_iter().map(|outcome| outcome.subscribe()).collect();
        let await_timetable = async {
            for mut outcome in outcomes {
                while outcome.changed().await.is_ok() {}
            }
            timetable_over.cancel();
        };
        tokio::join!(await_timetable, self.execute_when_due(plan, timetable, if plan.accompanying > 0 { &timetable_over } else { ended }));
        Repetitions { faults, sink: self.sink.clone() }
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
            // A fault that is rejected is reported to the caller, and does not count as a fault of the run.
            let turn = self.executor.turns.queue(inject.interference());
            let added = self.add(&inject, &turn, first, self.sink.now(), Origin::Hand).await;
            // Who asked may have gone.
            let _ = response.send(added.as_ref().map(|added| added.fault).map_err(Rejection::clone));
            let Ok(Added { fault, target, reservation }) = added else { continue };
            let ready = Ready { reservation, ..Ready::new(target, turn) };
            let injector = Arc::clone(self);
            faults.spawn(async move { injector.inject(fault, &inject, ready, &injector.ends.load_over).await });
        }
        await_all(&mut faults, &self.sink).await;
    }

    /// Injects the repetitions of a fault for as long as it has any and the load runs. Returns whether the cluster recovered each time.
    async fn repeat(&self, inject: &Inject, mut previous: Recovered, first: u32) -> bool {
        while let Some(repetition) = previous.next.filter(|next| next.is_wanted() && !self.ends.load_over.is_cancelled()) {
            let Some(Ok(arose)) = self.ends.cancel.run_until_cancelled(self.await_state(inject)).await else { break };
            let turn = self.executor.turns.queue(inject.interference());
            let Some(Added { fault, target, reservation }) = self.add_in_turn(inject, &turn, first, arose).await else { break };
            let ready = Ready { reservation, arose, repetition: Some(repetition), miss: Miss::Allowed, ..Ready::new(target, turn) };
            let Some(recovered) = self.inject(fault, inject, ready, &self.ends.load_over).await else { return false };
            previous = recovered;
        }
        true
    }

    /// Adds a repetition to the plan as soon as no other fault is in its way, unless the load ends first.
    async fn add_in_turn(&self, inject: &Inject, turn: &Turn, first: u32, arose: Option<Nanos>) -> Option<Added> {
        loop {
            match self.add(inject, turn, first, arose.unwrap_or_else(|| self.sink.now()), Origin::Plan(Miss::Allowed)).await {
                Err(Rejection::OtherFault) => tokio::time::sleep(LOOK_INTERVAL).await,
                added => return added.ok(),
            }
            if self.ends.load_over.is_cancelled() || self.ends.cancel.is_cancelled() {
                return None;
            }
        }
    }

    /// Adds a fault to the plan under the next free number from `first` on, if it can be injected now.
    async fn add(&self, inject: &Inject, turn: &Turn, first: u32, due: Nanos, origin: Origin) -> Result<Added, Rejection> {
        let (fault, target) = {
            let mut added = self.added.lock();
            let fault = first + *added;
            let resolve = || self.executor.of_fault(fault).resolve(inject.aim(), &self.view.borrow(), None);
            let target = turn.begin(resolve).map_err(|obstacle| match obstacle {
                Obstacle::OtherFault => Rejection::OtherFault,
                Obstacle::NoTarget { reason, .. } => Rejection::NoTarget(reason),
            })?;
            *added += 1;
            (fault, target)
        };
        let executor = self.executor.of_fault(fault);
        let reservation = executor.admit(inject.blocked(), &target.members).await.map_err(|risk| {
            executor.release_all();
            // The next fault gets its number, unless a later one has been added meanwhile.
            let mut added = self.added.lock();
            if first + *added == fault + 1 {
                *added -= 1;
            }
            Rejection::QuorumAtRisk(risk)
        })?;
        self.record_planned(fault, inject, Duration::from_nanos(due.saturating_sub(self.measurement_began)), origin).await;
        Ok(Added { fault, target, reservation })
    }

    /// Waits for the state that a fault responds to, if it has one, and returns when the state arose.
    ///
    /// # Errors
    /// When the load ends without the state.
    async fn await_state(&self, inject: &Inject) -> Result<Option<Nanos>, NotInjected> {
        let Some(trigger) = inject.trigger() else { return Ok(None) };
        let too_late = async {
            self.ends.load_over.cancelled().await;
            tokio::time::sleep(LAST_STATE_WAIT).await;
        };
        tokio::select! {
            arose = trigger.arose(self.view.clone(), self.sink.now()) => Ok(Some(arose)),
            () = too_late => Err(trigger.missed(&self.view.borrow())),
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

    /// Executes the faults from position `first` on. Each is part of the record only if it is due before `over` and the end of the load.
    async fn execute_when_due(self: &Arc<Self>, plan: &Plan, first: usize, over: &CancellationToken) {
        let mut faults = JoinSet::new();
        for (fault, planned) in (0..).zip(&plan.faults).skip(first) {
            tokio::select! {
                biased;
                () = over.cancelled() => break,
                () = self.ends.cancel.cancelled() => break,
                () = self.ends.load_over.cancelled() => break,
                () = tokio::time::sleep_until(self.moment(planned)) => {}
            }
            self.record_planned(fault, &planned.inject, planned.due, Origin::Plan(planned.miss)).await;
            let (injector, planned) = (Arc::clone(self), planned.clone());
            faults.spawn(async move { drop(injector.execute(fault, &planned, None, &CancellationToken::new()).await) });
            while let Some(ended) = faults.try_join_next() {
                record_panic(ended.err(), &self.sink).await;
            }
        }
        await_all(&mut faults, &self.sink).await;
    }

    async fn record_planned(&self, fault: u32, inject: &Inject, due: Duration, origin: Origin) {
        let survivable = inject.survivable(&self.executor.testbed.capabilities());
        let target = match (inject.aim(), &self.executor.instances) {
            (Aim::Instances(role), Some(instances)) => instances.target(role),
            (aim, _) => aim.recorded(),
        };
        let (miss, by_hand) = match origin {
            Origin::Plan(miss) => (miss, None),
            Origin::Hand => (Miss::Forbidden, serde_json::to_string(inject).ok()),
        };
        let stage = FaultStage::Planned { kind: inject.kind(), target, due: nanos(due), survivable, miss: Some(miss), by_hand };
        self.record(fault, self.sink.now(), stage).await;
    }

    /// One fault, from waiting until it is due to the recovery after it. Returns `None` unless the cluster recovered. One that follows
    /// another is due so long after the recovery from that one.
    async fn execute(
        &self,
        fault: u32,
        planned: &PlannedFault,
        previous: Option<(watch::Receiver<bool>, Duration)>,
        ended: &CancellationToken,
    ) -> Option<Recovered> {
        let sale_point = self.gate.as_ref().and_then(|gate| gate.point(fault));
        // These report for themselves what they were waiting for when the load ended.
        let notices_end = planned.inject.trigger().is_some() || sale_point.is_some();
        let ends_with_load = planned.inject.trigger().is_some() || matches!(planned.inject, Inject::LoseResponses(_));
        let due = async {
            let due = match previous {
                None => self.moment(planned),
                Some((outcome, after)) => self.recovered_from(outcome).await? + after,
            };
            tokio::time::sleep_until(due).await;
            Ok::<_, NotInjected>(())
        };
        let mut was_due = false;
        let resolved = async {
            // The state may arise before the fault is due.
            let ((), arose) = tokio::try_join!(due, self.await_state(&planned.inject))?;
            let fired = match (&sale_point, &planned.when) {
                (Some(point), _) => {
                    self.ends.load_over.run_until_cancelled(point.reached()).await.ok_or_else(|| point.missed())?;
                    None
                }
                (None, Some(trigger)) => Some(self.triggered(trigger.generated(self.executor.seed, fault)).await?),
                (None, None) => None,
            };
            was_due = true;
            // Bounded, so that the waits of many faults do not add up on a cluster that has no leader any more.
            let patience = self.target_wait();
            let exclusion = if planned.is_exclusive { timeout(patience, self.exclusion.lock()).await.ok() } else { None };
            let cause = fired.as_ref().map(|fired| fired.member);
            let ready = self.await_target(fault, &planned.inject, cause, patience).await?;
            Ok(Ready { fired, exclusion, arose, miss: planned.miss, ..ready })
        };
        let resolved = tokio::select! {
            // In this order nothing is injected after an interruption, and no claim is forgotten.
            biased;
            () = self.ends.cancel.cancelled() => {
                Err(if self.ends.shortened.is_cancelled() { NotInjected::LoadOver } else { NotInjected::Interrupted })
            }
            () = ended.cancelled(), if !notices_end => Err(NotInjected::LoadOver),
            resolved = resolved => resolved,
        };
        match resolved {
            Ok(ready) => {
                let over = if ends_with_load { self.ends.load_over.clone() } else { CancellationToken::new() };
                self.inject_planned(fault, planned, Ready { sale_point, ..ready }, &over).await
            }
            Err(reason) => {
                // It may have been stopped while it was looking at the cluster, with its target already claimed.
                self.executor.of_fault(fault).release_all();
                self.record_effects(fault, Vec::from_iter(sale_point.and_then(SalePoint::abandon))).await;
                let now = self.sink.now();
                // A fault that was kept waiting until the load ended is judged like one that comes after the load.
                if was_due && reason == NotInjected::LoadOver {
                    let assessment = Assessment { from: now, until: now, had_effect: false, miss: planned.miss };
                    self.record(fault, now, FaultStage::Assessed(assessment)).await;
                }
                self.record(fault, now, FaultStage::NotInjected(reason)).await;
                None
            }
        }
    }

    fn target_wait(&self) -> Duration {
        self.sink.stretched(TARGET_WAIT) + self.executor.testbed.loading_time()
    }

    /// Waits until a fault has a target that the cluster can spare. `cause` is the member that triggered the fault.
    async fn await_target(
        &self,
        fault: u32,
        inject: &Inject,
        cause: Option<MemberIndex>,
        target_wait: Duration,
    ) -> Result<Ready<'static>, NotInjected> {
        let executor = self.executor.of_fault(fault);
        let turn = executor.turns.queue(inject.interference());
        let mut patience = None;
        loop {
            let target = self.await_turn(&turn, target_wait, |view| executor.resolve(inject.aim(), view, cause)).await?;
            let patience = patience.get_or_insert_with(|| executor.patience());
            let risk = match executor.admit(inject.blocked(), &target.members).await {
                Ok(reservation) => return Ok(Ready { reservation, ..Ready::new(target, turn) }),
                Err(risk) => risk,
            };
            // Another member may have the role by the next look.
            executor.release_all();
            turn.wait_again();
            if !patience.await_next_look(&self.ends.load_over).await {
                return Err(NotInjected::QuorumAtRisk(risk));
            }
        }
    }

    /// Waits until no other fault is in the way, and `resolve` finds the target. Other faults may delay that for as long as the load
    /// runs, so `target_wait` counts only from their end.
    async fn await_turn(
        &self,
        turn: &Turn,
        target_wait: Duration,
        resolve: impl Fn(&View) -> Result<ResolvedTarget, NoTarget>,
    ) -> Result<ResolvedTarget, NotInjected> {
        let mut view = self.view.clone();
        let mut undisturbed_since = Instant::now();
        loop {
            let begun = turn.begin(|| resolve(&view.borrow_and_update()));
            match begun {
                Ok(target) => return Ok(target),
                Err(Obstacle::NoTarget { reason, is_during_fault: false }) => {
                    if undisturbed_since.elapsed() >= target_wait {
                        return Err(NotInjected::NoTarget { reason, waited: nanos(undisturbed_since.elapsed()) });
                    }
                }
                Err(_) if self.ends.load_over.is_cancelled() => return Err(NotInjected::LoadOver),
                Err(_) => undisturbed_since = Instant::now(),
            }
            tokio::select! {
                Ok(()) = view.changed() => {}
                () = tokio::time::sleep(LOOK_INTERVAL) => {}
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
