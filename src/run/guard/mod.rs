//! Keeps a run from harming the other clients of an existing cluster. They have to put up with slower requests, but not with an alarm,
//! with late lease expiry, or with anything that outlasts the run.
//!
//! The guard works from the [`Footprint`] that the workload and each step declare. It describes them before the run (`description`),
//! rejects a run that does not fit, sets the pace of the load (`space`, `leases`), and accounts for what remains (`clean_up`).

mod clean_up;
mod commit;
mod description;
mod leases;
mod space;

use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use ticketcd_base::settings::footprint::{Blocked, Footprint};
use ticketcd_base::settings::units::Target;
use ticketcd_client::etcd::quota::{Quota, tombstone_bytes};
use ticketcd_client::record::Guest;
use ticketcd_history::event::LoadStopped;
use ticketcd_history::store::Feature;
use ticketcd_load::{Counts, LoadGenerator, Throttle};
use ticketcd_model::Keyspace;
use ticketcd_testbed::testbed::Prepared;
use ticketcd_testbed::testbed::external::FoundMember;
use tokio::task::JoinSet;

use super::context::RunContext;
use super::planned::PlannedRun;
use super::setup::RunError;
use crate::tasks::boxed;

/// The share of the free space that the keys before the load may fill.
const INITIAL_SHARE_MAX: f64 = 0.5;

/// What a run uses of an existing cluster, and what keeps it within that.
pub(super) struct Guard {
    members: Vec<FoundMember>,
    pub(super) keys: Keyspace,
    clients: u32,
    load: Footprint,
    /// The steps and faults by name, including the load's housekeeping.
    steps: Vec<(&'static str, Footprint)>,
    /// Whether the store has leases of its own. Others only imitate them for Kubernetes.
    has_leases: bool,
    allows_lease_backlog: bool,
    throttle: Arc<Throttle>,
    /// What sends the load, from its start until the clean-up.
    generator: Mutex<Option<Arc<dyn LoadGenerator>>>,
    /// The most leases per second that the load was ever allowed.
    lease_limit: OnceLock<u32>,
    stopped: OnceLock<LoadStopped>,
}

impl Guard {
    /// The guard of a run; `None` if the run starts a cluster for itself. Nothing is sent to the cluster.
    ///
    /// # Errors
    /// When the cluster has no room for the run.
    pub(super) fn admit(run: &PlannedRun, prepared: &Prepared, keys: &Keyspace) -> Result<Option<Self>, RunError> {
        if prepared.found().is_empty() {
            return Ok(None);
        }
        let (scenario, seed) = (&run.options.scenario, run.options.seed);
        let load = scenario.load.workload_settings().footprint(&scenario.workload_plan(seed, keys));
        // A step without a footprint is not available on an existing cluster.
        let faults = run.plan.faults.iter().filter_map(|fault| Some((fault.inject.name(), fault.inject.facts().footprint?)));
        let defragments = !scenario.load.housekeeping.defragment_every.0.is_zero();
        let housekeeping =
            defragments.then_some(("defragment", Footprint { blocked: Blocked::OneAtATime(Target::All), ..Footprint::NONE }));
        let guard = Self {
            members: prepared.found().to_vec(),
            keys: keys.clone(),
            clients: scenario.load.buyers,
            load: load.map_err(|error| RunError::Refused(error.to_string()))?,
            steps: faults.chain(housekeeping).collect(),
            has_leases: prepared.etcd().supports(Feature::Leases),
            allows_lease_backlog: scenario.cluster.allows_lease_backlog(),
            throttle: Arc::default(),
            generator: Mutex::default(),
            lease_limit: OnceLock::new(),
            stopped: OnceLock::new(),
        };
        guard.check_space().map(|()| Some(guard))
    }

    /// Whether the keys before the load, and their removal, leave room for a load in the fullest member.
    fn check_space(&self) -> Result<(), RunError> {
        let Some((member, quota)) = self.quotas().min_by_key(|(member, quota)| free_bytes(member, *quota)) else { return Ok(()) };
        let (free, initial) = (free_bytes(member, quota), self.load.space.bytes.initial as u64);
        let needed = initial + self.clean_up_bytes(self.load.space.keys.initial);
        let state =
            format!("the database of {} has {} of its quota of {}", member.index.name(), size(member.database_bytes), size(quota.0));
        if free == 0 {
            return Err(RunError::Refused(format!(
                "{state}, and a run stays below 90% of the quota. Compact and defragment the cluster first, or raise --quota-backend-bytes"
            )));
        }
        if initial as f64 > free as f64 * INITIAL_SHARE_MAX || needed > free {
            return Err(RunError::Refused(format!(
                "the run writes {} before the load begins, and there is room for {} until the cluster's quota comes near; the keys may \
                 fill half of that. Make the dataset smaller (dataset.events, dataset.users, or the keys of the workload)",
                size(initial),
                size(free)
            )));
        }
        if needed + self.load.space.operation_bytes_max >= free {
            let largest = size(self.load.space.operation_bytes_max);
            return Err(RunError::Refused(format!(
                "{state}, and a single operation can make it grow by up to {largest}, because etcd copies recent values with every commit. Use \
                 smaller values, or raise --quota-backend-bytes"
            )));
        }
        Ok(())
    }

    /// The members that have a quota.
    fn quotas(&self) -> impl Iterator<Item = (&FoundMember, Quota)> {
        self.members.iter().filter_map(|member| Some((member, Quota::of(member.quota_bytes, member.database_bytes)?)))
    }

    /// The bytes that removing this many of the run's keys adds to the database.
    fn clean_up_bytes(&self, keys: f64) -> u64 {
        (keys * tombstone_bytes(self.keys.prefix().len() + self.load.space.key_bytes as usize) as f64) as u64
    }

    /// Whether the leases that the load leaves behind are limited.
    fn limits_leases(&self) -> bool {
        let leases = self.load.leases;
        self.has_leases && !self.allows_lease_backlog && (leases.per_operation() > 0.0 || leases.expiring.initial > 0.0)
    }

    pub(super) fn throttle(&self) -> Arc<Throttle> {
        Arc::clone(&self.throttle)
    }

    /// Sets the first pace, and keeps adjusting it until the returned tasks are dropped. Call it before the first write.
    pub(super) async fn begin(self: &Arc<Self>, context: &RunContext<'_>) -> JoinSet<()> {
        let (sink, clients) = (&context.sink, &context.direct);
        sink.become_guest(Guest::new(self.keys.prefix(), 0, self.has_leases));
        let mut tasks = JoinSet::new();
        let brake = space::Brake::new(Arc::clone(self), clients.clone(), sink.clock());
        tasks.spawn(boxed(brake.watch(context.sampler.view(), context.stop.clone())));
        if self.limits_leases() {
            let limiter = leases::Limiter::measure(Arc::clone(self), clients.clone(), sink.clone()).await;
            tasks.spawn(boxed(limiter.watch()));
        }
        tasks
    }

    /// Lets the guard count the operations of the load.
    pub(super) fn observe(&self, generator: Arc<dyn LoadGenerator>) {
        *self.generator.lock() = Some(generator);
    }

    fn counts(&self) -> Counts {
        self.generator.lock().as_ref().map(|generator| generator.counts()).unwrap_or_default()
    }

    /// Why the guard stopped the load, if it did.
    pub(super) fn stopped(&self) -> Option<LoadStopped> {
        self.stopped.get().cloned()
    }
}

fn free_bytes(member: &FoundMember, quota: Quota) -> u64 {
    quota.planned_max().saturating_sub(member.database_bytes)
}

pub(super) fn size(bytes: u64) -> String {
    ticketcd_report::numbers::size(bytes as f64 / f64::from(1 << 20))
}
