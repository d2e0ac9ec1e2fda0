//! Injects the faults of instances: chooses the target, and acts on its processes or on its gate in the proxy.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use itertools::Itertools as _;
use ticketcd_base::platform::Process;
use ticketcd_client::etcd::RecordingClient;
use ticketcd_client::etcd::maintainer::Maintainer;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::fault::{FaultAction, FaultEffect, InstanceOperation, InstanceRole};
use ticketcd_history::program::{Instance, queue_of};
use ticketcd_history::request::{Range, Request, Response, ResponseBody, Sort, SortOrder, SortTarget, prefix_end};
use ticketcd_history::{Blob, MemberIndex, Revision};
use ticketcd_proxy::{Closed, Gates, Losing};
use ticketcd_shop::shop::{delete, get, put};
use ticketcd_testbed::fault::{self, Healing, Injection, OnInstances, Pending};
use ticketcd_testbed::testbed::program::Processes;
use tokio::time::{sleep, timeout};

use super::instances::Instances;

/// How long a fault waits for an instance to hold something, and then for a write of that one.
const HOLDER_WAIT: Duration = Duration::from_secs(5);
const WRITE_WAIT: Duration = Duration::from_secs(2);

/// How long a process may take to stop after SIGSTOP.
const STOP_WAIT: Duration = Duration::from_secs(2);

const POLL_INTERVAL: Duration = Duration::from_millis(20);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

/// Put and deleted, so that there is a revision to compact at that no watch of the program has reached. A program that watches all keys
/// sees both changes.
const FILLER_KEY: &str = "ticketcd/break-watches";

#[derive(Clone)]
pub(super) struct InstanceFaults {
    pub(super) instances: Arc<Instances>,
    pub(super) gates: Arc<Gates>,
    /// Its clients go past the proxy.
    pub(super) maintainer: Maintainer,
    /// A shop loses the responses to some reads too, as ticketcd's own buyers do.
    pub(super) is_shop: bool,
}

impl fmt::Debug for InstanceFaults {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("InstanceFaults").finish_non_exhaustive()
    }
}

/// What a fault has to undo for one instance.
enum Undo {
    Resume(Instance),
    /// With the processes that were to die.
    Revive(Instance, Vec<Process>),
    Open(Closed),
    Deliver(Losing),
}

impl fault::Instances for InstanceFaults {
    fn inject(&self, operation: InstanceOperation, on: OnInstances, random: u64) -> Pending<'_, Injection> {
        Box::pin(async move {
            let (targets, closed) = self.choose(on.target.0, operation, random).await;
            let mut undo = Vec::from_iter(closed.map(Undo::Open));
            if undo.is_empty() {
                for instance in &targets {
                    undo.push(self.apply(operation, *instance, random).await);
                }
            }
            let mut effects = Vec::new();
            if operation == InstanceOperation::Pause {
                for instance in &targets {
                    effects.extend(timeout(STOP_WAIT, self.await_paused(*instance)).await.ok().flatten());
                }
            }
            let leases = self.gates.leases().into_iter().filter(|lease| on.plus_lease_ttl && targets.contains(&lease.instance));
            let extension = leases.map(|lease| lease.ttl).filter(|ttl| *ttl <= OnInstances::LEASE_TTL_MAX).max().unwrap_or_default();
            let actions = |operation| targets.iter().map(|instance| FaultAction::Instance { instance: *instance, operation }).collect();
            let heal = Box::pin(self.clone().heal(operation, undo, actions(InstanceOperation::Restore)));
            Injection { extension, ..Injection::new(Vec::new(), actions(operation), effects, heal) }
        })
    }
}

impl InstanceFaults {
    /// The instances to hit, and the gate of one that is already cut off in front of a write. Without a holder, it is any that runs.
    async fn choose(&self, role: InstanceRole, operation: InstanceOperation, random: u64) -> (Vec<Instance>, Option<Closed>) {
        let holders = match role {
            InstanceRole::All => return (self.instances.all().collect(), None),
            InstanceRole::Instance(instance) => return (vec![instance], None),
            InstanceRole::Any => Vec::new(),
            InstanceRole::Holder => {
                let mut holders = timeout(HOLDER_WAIT, self.await_holders()).await.unwrap_or_default();
                if operation == InstanceOperation::CutOff && !holders.is_empty() {
                    if let Ok(Some(closed)) = timeout(WRITE_WAIT, self.cut_writing_holder()).await {
                        return (vec![closed.instance()], Some(closed));
                    }
                    holders = timeout(HOLDER_WAIT, self.await_holders()).await.unwrap_or(holders);
                }
                holders
            }
        };
        let candidates = if holders.is_empty() { self.instances.running().await } else { holders };
        let chosen = random.checked_rem(candidates.len() as u64).map(|position| candidates[position as usize]);
        (vec![chosen.unwrap_or_default()], None)
    }

    async fn await_holders(&self) -> Vec<Instance> {
        loop {
            let holders = self.holders().await;
            if !holders.is_empty() {
                return holders;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// A write of another instance waits only while the holders are looked up.
    async fn cut_writing_holder(&self) -> Option<Closed> {
        loop {
            let closed = self.gates.close_at_next_write().await?;
            if self.holders().await.contains(&closed.instance()) {
                return Some(closed);
            }
        }
    }

    /// The instances with the most leased keys, not counting those that wait in the queue of a lock or an election.
    async fn holders(&self) -> Vec<Instance> {
        let mut held: BTreeMap<Instance, usize> = BTreeMap::new();
        for lease in self.gates.leases().into_iter().filter(|lease| lease.ttl <= OnInstances::LEASE_TTL_MAX) {
            let Some(ResponseBody::LeaseTimeToLive { keys, .. }) = self.ask(Request::LeaseTimeToLive { id: lease.id, keys: true }).await
            else {
                continue;
            };
            for key in keys {
                if !self.is_waiting(&key, lease.id).await {
                    *held.entry(lease.instance).or_default() += 1;
                }
            }
        }
        held.into_iter().max_set_by_key(|(_, keys)| *keys).into_iter().map(|(instance, _)| instance).collect()
    }

    async fn is_waiting(&self, key: &Blob, lease: i64) -> bool {
        let Some(queue) = queue_of(key.as_bytes(), lease) else { return false };
        let sort = Sort { order: SortOrder::Ascend, target: SortTarget::CreateRevision };
        let oldest =
            Range { key: queue.to_vec().into(), range_end: prefix_end(queue), limit: 1, keys_only: true, sort, ..Range::default() };
        !matches!(self.ask(Request::Range(oldest)).await, Some(ResponseBody::Range(found)) if found.kvs.iter().any(|kv| kv.key == *key))
    }

    /// A read, from the first member that responds.
    async fn ask(&self, request: Request) -> Option<ResponseBody> {
        for client in &self.maintainer.clients {
            if let CallOutcome::Ok(response) = client.call(&request, REQUEST_TIMEOUT).await {
                return Some(response.body);
            }
        }
        None
    }

    /// Waits until the operating system shows an instance stopped. `None` if it does not run.
    async fn await_paused(&self, instance: Instance) -> Option<FaultEffect> {
        while !self.instances.processes(instance).await?.alive().iter().any(|process| process.state == 'T') {
            sleep(POLL_INTERVAL).await;
        }
        Some(FaultEffect::InstancePaused { instance })
    }

    /// Acts on an instance even if it has exited or is idle. The fault then counts as injected, but may have no effect.
    async fn apply(&self, operation: InstanceOperation, instance: Instance, random: u64) -> Undo {
        match operation {
            InstanceOperation::Pause => {
                self.instances.processes(instance).await.into_iter().for_each(Processes::pause);
                Undo::Resume(instance)
            }
            InstanceOperation::Kill => {
                let processes = self.instances.processes(instance).await.map(Processes::alive).unwrap_or_default();
                self.instances.kill(instance).await;
                Undo::Revive(instance, processes)
            }
            InstanceOperation::LoseResponses => Undo::Deliver(self.gates.lose_responses(instance, random, self.is_shop)),
            InstanceOperation::BreakWatches => {
                let closed = self.gates.close(instance);
                self.gates.reset(instance);
                Undo::Open(closed)
            }
            InstanceOperation::CutOff | InstanceOperation::Restore => Undo::Open(self.gates.close(instance)),
        }
    }

    async fn heal(self, operation: InstanceOperation, undo: Vec<Undo>, actions: Vec<FaultAction>) -> Healing {
        let mut effects = Vec::new();
        if operation == InstanceOperation::BreakWatches {
            effects.extend(self.compact().await.map(|revision| FaultEffect::Compacted { revision }));
        }
        let (mut responses, mut bytes, mut streams) = (0, 0, 0);
        for step in undo {
            match step {
                Undo::Resume(instance) => self.instances.processes(instance).await.into_iter().for_each(Processes::resume),
                Undo::Revive(instance, processes) => {
                    let has_ended = processes.iter().any(|process| !process.still_runs());
                    effects.extend(has_ended.then_some(FaultEffect::InstanceEnded { instance }));
                    self.instances.revive(instance);
                }
                Undo::Open(closed) if operation == InstanceOperation::BreakWatches => streams += closed.broken_watch_streams(),
                Undo::Open(closed) => bytes += closed.held_bytes(),
                Undo::Deliver(losing) => responses += losing.lost(),
            }
        }
        effects.extend((responses > 0).then_some(FaultEffect::ResponsesLost { responses }));
        effects.extend((bytes > 0).then_some(FaultEffect::TrafficStopped { bytes }));
        effects.extend((streams > 0).then_some(FaultEffect::WatchesBroken { streams }));
        Healing { actions, effects }
    }

    /// Compacts behind everything that the program has seen, by the first member that does it.
    async fn compact(&self) -> Option<Revision> {
        let Maintainer { clients, sink, .. } = &self.maintainer;
        let mut caller = RecordingClient::new(clients.clone(), MemberIndex(0), REQUEST_TIMEOUT, sink.clone());
        let mut compacted = None;
        for _ in clients {
            compacted = self.compact_by(&mut caller).await;
            if compacted.is_some() {
                break;
            }
            caller.rotate();
        }
        caller.close().await;
        compacted
    }

    async fn compact_by(&self, caller: &mut RecordingClient) -> Option<Revision> {
        let mut call = async |request| match caller.call(Purpose::Housekeeping, &[], request).await {
            CallOutcome::Ok(Response { revision, .. }) => Some(revision),
            _ => None,
        };
        call(Request::Put(put(FILLER_KEY.into(), Blob::default()))).await?;
        let revision = call(Request::Delete(delete(get(FILLER_KEY.into())))).await?;
        let revision = self.maintainer.await_collected(revision).await;
        call(Request::compact(revision)).await?;
        self.maintainer.collected.note_compaction(revision);
        Some(revision)
    }
}
