//! The operations that faults are made of, on one testbed. Faults overlap, so operations know for which fault they act.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use ticketcd_base::settings::footprint::Blocked;
use ticketcd_client::etcd::maintainer::Maintainer;
use ticketcd_client::etcd::sampler::View;
use ticketcd_history::fault::{ActionFailure, ActionOutcome, NoTarget, ProcessAction, ProcessOperation};
use ticketcd_history::{MemberIndex, nanos};
use ticketcd_model::Keyspace;
use tokio::task::JoinSet;

use super::Instances;
use super::links::{Links, both_ways};
use super::ownership::FaultOwnership;
use super::target::{self, Aim, Claim, ClusterState, MemberHealth, ResolvedTarget};
use super::turns::Turns;
use crate::net::LinkState;
use crate::release::EtcdBinary;
use crate::testbed::{Cluster, Termination, Testbed, TestbedError};

/// How long a member may take to exit after SIGTERM. A leader without followers may hang.
const TERMINATION_GRACE: Duration = Duration::from_secs(5);

/// The same in an upgrade or a recovery. There an operator waits for the member to exit, which takes about 8 s under load.
const OPERATOR_GRACE: Duration = Duration::from_secs(15);

/// The operations of one fault. Cloning shares what the faults of a testbed share.
#[derive(Clone, Debug)]
pub struct FaultExecutor {
    pub(super) fault: u32,
    /// Whether the scenario accepts that the fault has no effect.
    pub(super) may_miss: bool,
    /// What the fault blocks on an existing cluster.
    pub(super) blocked: Blocked,
    /// The seed of the run.
    pub(super) seed: u64,
    pub(super) testbed: Arc<Testbed>,
    pub(super) links: Arc<Links>,
    /// Those of the user's program, if one makes the load.
    pub(super) instances: Option<Arc<dyn Instances>>,
    /// Sends the requests of maintenance steps, if the faults are part of a run.
    pub(super) maintainer: Option<Maintainer>,
    /// The run's keys. A fault must write no others, because the checks take those for the user's data.
    pub(super) keys: Keyspace,
    /// The settings of the members.
    pub(super) cluster: Arc<Cluster>,
    pub(super) turns: Turns,
    ownership: Arc<Mutex<FaultOwnership>>,
    /// One operation on a process at a time, so that a start does not meet a kill half-way.
    member_locks: Arc<[tokio::sync::Mutex<()>]>,
    /// The fault that is rebuilding the cluster, if one is. No other fault may choose or start a member meanwhile.
    recovering: Arc<Mutex<Option<u32>>>,
    has_replaced: Arc<AtomicBool>,
}

impl FaultExecutor {
    /// The operations of the first fault on a testbed. Only faults stop and start its members while they use it.
    pub fn new(testbed: &Arc<Testbed>) -> Self {
        let links = Arc::new(Links::new(testbed.links().clone()));
        let member_locks = testbed.members().map(|_| tokio::sync::Mutex::default()).collect();
        Self {
            fault: 0,
            may_miss: false,
            blocked: Blocked::None,
            seed: 0,
            testbed: Arc::clone(testbed),
            links,
            instances: None,
            maintainer: None,
            keys: Keyspace::default(),
            cluster: Arc::default(),
            turns: Turns::default(),
            ownership: Arc::default(),
            member_locks,
            recovering: Arc::default(),
            has_replaced: Arc::default(),
        }
    }

    /// The operations of another fault on the same testbed.
    pub(super) fn of_fault(&self, fault: u32) -> Self {
        Self { fault, ..self.clone() }
    }

    /// One of ticketcd's own times, multiplied by the run's `time_scale`.
    pub(super) fn stretched(&self, time: Duration) -> Duration {
        self.maintainer.as_ref().map_or(time, |maintainer| maintainer.sink.stretched(time))
    }

    /// Chooses what the fault hits, and claims it. `cause` is the member that triggered it: that one is preferred, and counts as responding.
    pub(super) fn resolve(&self, aim: Aim<'_>, view: &View, cause: Option<MemberIndex>) -> Result<ResolvedTarget, NoTarget> {
        let mut order = target::order(self.testbed.size(), self.seed, self.fault);
        order.sort_by_key(|member| Some(*member) != cause);
        // Locked until the target is claimed, so that two faults do not choose the same member.
        let mut ownership = self.ownership.lock();
        let health = |member: MemberIndex| {
            let is_running = !self.is_other_recovering() && self.testbed.member(member).is_ok_and(|control| control.is_running());
            let is_responding = Some(member) == cause || view.member(member).is_some_and(|entry| entry.responding);
            // A paused survivor could not be shut down cleanly.
            let is_unfit = matches!(aim, Aim::Survivor(_)) && ownership.has(member, Claim::Paused);
            ownership.health(member, is_running && !is_unfit, is_responding)
        };
        let health: Vec<_> = self.testbed.members().map(health).collect();
        // The view is a moment old: it may still show a leader that another fault has just killed.
        let is_there = |leader: &MemberIndex| health.get(leader.index()).is_some_and(|health| *health != MemberHealth::Down);
        let leader = view.leader().filter(is_there);
        let target = aim.resolve(&ClusterState { leader, former_leader: view.former_leader(), health, order })?;
        if let Some(claim) = target.claim {
            target.members.iter().for_each(|member| ownership.claim(self.fault, *member, claim));
        }
        Ok(target)
    }

    /// Reserves all members for this fault. Returns false if another fault has reserved them.
    pub(super) fn begin_recovery(&self) -> bool {
        *self.recovering.lock().get_or_insert(self.fault) == self.fault
    }

    pub(super) fn end_recovery(&self) {
        *self.recovering.lock() = None;
    }

    fn is_other_recovering(&self) -> bool {
        self.recovering.lock().is_some_and(|fault| fault != self.fault)
    }

    /// Gives up the fault's claim on a member.
    pub fn release(&self, member: MemberIndex) {
        self.ownership.lock().release(self.fault, member);
    }

    /// Does something to several members at the same time.
    pub(super) async fn all(&self, members: &[MemberIndex], operation: ProcessOperation) -> Vec<ProcessAction> {
        let tasks: JoinSet<_> = members.iter().map(|member| self.clone().apply(*member, operation)).collect();
        let mut actions = tasks.join_all().await;
        actions.sort_by_key(|action| action.member);
        actions
    }

    /// Does something to several members, one after the other.
    pub(super) async fn each(&self, members: &[MemberIndex], operation: ProcessOperation) -> Vec<ProcessAction> {
        let mut actions = Vec::new();
        for member in members {
            actions.push(self.clone().apply(*member, operation).await);
        }
        actions
    }

    /// Does something to a member's process. What needs more than the member has a method of its own: [`Self::replace`], [`Self::rejoin`].
    pub(super) async fn apply(self, member: MemberIndex, operation: ProcessOperation) -> ProcessAction {
        let outcome = async {
            let control = self.testbed.member(member)?;
            match operation {
                _ if self.is_other_recovering() && operation != ProcessOperation::Resume => return Ok(ActionOutcome::LeftToRecovery),
                ProcessOperation::Kill => {
                    control.kill().await?;
                    self.ownership.lock().process_ended(member);
                }
                ProcessOperation::Terminate => return self.terminate(member, TERMINATION_GRACE).await,
                ProcessOperation::Start if control.is_running() => return Ok(ActionOutcome::AlreadyRunning),
                ProcessOperation::Start => control.start().await?,
                ProcessOperation::Pause => {
                    self.ownership.lock().claim(self.fault, member, Claim::Paused);
                    control.pause().await.inspect_err(|_| _ = self.ownership.lock().resume(self.fault, member))?;
                }
                ProcessOperation::Resume => {
                    let early_outcome = self.ownership.lock().resume(self.fault, member);
                    match early_outcome {
                        Some(outcome) => return Ok(outcome),
                        None if control.is_running() => control.resume().await?,
                        None => return Ok(ActionOutcome::ProcessEnded),
                    }
                }
                ProcessOperation::Disconnect => control.disconnect().await?,
                ProcessOperation::Reconnect => control.reconnect().await?,
                ProcessOperation::Replace | ProcessOperation::StartEmpty => unreachable!("{operation:?} has a method of its own"),
            }
            Ok(ActionOutcome::Done)
        };
        self.operate(member, operation, outcome).await
    }

    /// Shuts a member down as an operator does, who waits longer for it than the fault `terminate`.
    pub(super) async fn shut_down(&self, member: MemberIndex) -> ProcessAction {
        self.operate(member, ProcessOperation::Terminate, self.terminate(member, OPERATOR_GRACE)).await
    }

    async fn terminate(&self, member: MemberIndex, grace: Duration) -> Result<ActionOutcome, TestbedError> {
        let termination = self.testbed.member(member)?.terminate(grace).await?;
        Ok(self.ended(member, termination, grace))
    }

    /// Ends a member's process, if one runs, and starts another etcd on the data it left, with the same settings.
    pub async fn replace(&self, member: MemberIndex, etcd: &EtcdBinary) -> ProcessAction {
        let replaced = async {
            let termination = self.testbed.member(member)?.replace(etcd, OPERATOR_GRACE).await?;
            self.has_replaced.store(true, Ordering::Relaxed);
            Ok(self.ended(member, termination, OPERATOR_GRACE))
        };
        let action = self.operate(member, ProcessOperation::Replace, replaced).await;
        let pid = self.testbed.member(member).ok().and_then(|control| control.pid());
        ProcessAction { pid, etcd: Some(etcd.version.to_string()), ..action }
    }

    /// Whether any fault has given a member another etcd.
    pub(super) fn has_replaced(&self) -> bool {
        self.has_replaced.load(Ordering::Relaxed)
    }

    /// Whether a member runs, and no fault affects it or its links with `peer`.
    pub(super) fn is_undisturbed(&self, member: MemberIndex, peer: MemberIndex) -> bool {
        let links = both_ways(&[member], &[peer], self.testbed.size());
        let is_running = self.testbed.member(member).is_ok_and(|control| control.is_running());
        self.ownership.lock().health(member, is_running, true) == MemberHealth::Up
            && links.into_iter().all(|link| self.testbed.links().state(link) == LinkState::default())
    }

    /// Starts a member on an empty disk, as a new one of a cluster of these members.
    pub(super) async fn rejoin(&self, member: MemberIndex, members: Vec<(String, String)>) -> ProcessAction {
        let started = async { self.testbed.member(member)?.rejoin(members).await.map(|()| ActionOutcome::Done) };
        self.operate(member, ProcessOperation::StartEmpty, started).await
    }

    /// Kills a member, and awaits `afterwards` if that succeeded, before any other fault can start the member.
    pub(super) async fn kill_then<T>(&self, member: MemberIndex, afterwards: impl Future<Output = T>) -> (ProcessAction, Option<T>) {
        let mut output = None;
        let killed = async {
            self.testbed.member(member)?.kill().await?;
            self.ownership.lock().process_ended(member);
            output = Some(afterwards.await);
            Ok(ActionOutcome::Done)
        };
        let action = self.operate(member, ProcessOperation::Kill, killed).await;
        (action, output)
    }

    /// Executes one operation on a member's process.
    async fn operate(
        &self,
        member: MemberIndex,
        operation: ProcessOperation,
        outcome: impl Future<Output = Result<ActionOutcome, TestbedError>>,
    ) -> ProcessAction {
        let _lock = match self.member_locks.get(member.index()) {
            Some(lock) => Some(lock.lock().await),
            None => None,
        };
        let pid = || self.testbed.member(member).ok()?.pid();
        // One that is ended has none afterwards, and one that is started has none before.
        let before = pid();
        let result = outcome.await.map_err(ActionFailure::from).into();
        ProcessAction { member, pid: before.or_else(pid), operation, result, etcd: None }
    }

    /// How a member's process ended that was asked to, and killed after `grace`.
    fn ended(&self, member: MemberIndex, termination: Termination, grace: Duration) -> ActionOutcome {
        self.ownership.lock().process_ended(member);
        match termination {
            Termination::Graceful => ActionOutcome::Done,
            Termination::Killed => ActionOutcome::KilledAfter { grace: nanos(grace) },
        }
    }
}

impl From<TestbedError> for ActionFailure {
    fn from(error: TestbedError) -> Self {
        match error {
            TestbedError::NoSuchMember(_) => Self::NoSuchMember,
            TestbedError::NotRunning(_) => Self::NotRunning,
            TestbedError::AlreadyRunning(_) => Self::AlreadyRunning,
            TestbedError::WithoutEffect { pid, .. } => Self::WithoutEffect { pid },
            error => Self::Refused { detail: error.to_string() },
        }
    }
}
