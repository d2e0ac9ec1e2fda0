//! Keeps a run from harming the other clients of an existing cluster. They have to put up with slower requests, but not with an alarm,
//! with late lease expiry, or with anything that outlasts the run.
//!
//! The guard works from the [`Footprint`] that the workload and each step declare. It describes them before the run (`description`),
//! rejects a run that does not fit, marks its prefix (`claim`), slows down a load that leaves leases behind (`leases`), stops one that runs out of room (`space`), and
//! reports what remains (`clean_up`). The seeding, the load and the clean-up draw on the guard's [`Account`].

mod claim;
mod clean_up;
mod description;
mod leases;
mod space;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use ticketcd_base::printable;
use ticketcd_base::settings::footprint::{Blocked, Footprint};
use ticketcd_base::settings::units::Target;
use ticketcd_client::etcd::quota::Account;
use ticketcd_client::record::Guest;
use ticketcd_client::space::{Cost, NearQuota, Plan, tombstone_bytes};
use ticketcd_history::MemberIndex;
use ticketcd_history::event::LoadStopped;
use ticketcd_history::store::Feature;
use ticketcd_load::{Counts, LoadGenerator, Throttle};
use ticketcd_model::Keyspace;
use ticketcd_testbed::testbed::Prepared;
use ticketcd_testbed::testbed::external::{External, FoundMember};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::RunError;
use super::context::RunContext;
use super::plan::Draft;
use crate::tasks::boxed;

/// The share of the free space that the keys before the load may fill.
const INITIAL_SHARE_MAX: f64 = 0.5;
/// How long a load waits for the commit of its initial keys.
const COMMIT_PATIENCE: Duration = Duration::from_secs(2);
const COMMIT_POLL_INTERVAL: Duration = Duration::from_millis(10);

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
    account: Account,
    throttle: Arc<Throttle>,
    /// What sends the load, from its start until the clean-up.
    generator: Mutex<Option<Arc<dyn LoadGenerator>>>,
    /// The most leases per second that the load was ever allowed.
    lease_limit: OnceLock<u32>,
    load_over: CancellationToken,
    stopped: OnceLock<LoadStopped>,
    tenure: Mutex<claim::Tenure>,
}

impl Guard {
    /// The guard of a run; `None` if the run starts a cluster for itself. Nothing is changed in the cluster.
    ///
    /// # Errors
    /// When the cluster has no room for the run, or its quota is unknown.
    pub(super) async fn admit(draft: &Draft, prepared: &Prepared, keys: &Keyspace) -> Result<Option<Self>, RunError> {
        if prepared.found().is_empty() {
            return Ok(None);
        }
        let scenario = draft.scenario();
        let load = scenario.load.workload_settings().footprint(&scenario.workload_plan(draft.options().seed, keys));
        let load = load.map_err(|error| RunError::Refused(error.to_string()))?;
        let named_quota = prepared.external().and_then(External::quota_bytes);
        let account = Account::open(&prepared.existing_clients().await?, named_quota, Plan::Load { clean_up_bytes: 0 }).await;
        account.require_quota().map_err(|error| RunError::Refused(error.to_string()))?;
        account.wallet().expect_operations_of(load.space.bytes.per_operation);
        // A step without a footprint is not available on an existing cluster.
        let faults = draft.faults().faults.iter().filter_map(|fault| Some((fault.inject.name(), fault.inject.facts().footprint?)));
        let defragments = !scenario.load.housekeeping.defragment_every.0.is_zero();
        let housekeeping =
            defragments.then_some(("defragment", Footprint { blocked: Blocked::OneAtATime(Target::All), ..Footprint::NONE }));
        let guard = Self {
            members: prepared.found().to_vec(),
            keys: keys.clone(),
            clients: scenario.load.concurrency(),
            load,
            steps: faults.chain(housekeeping).collect(),
            has_leases: prepared.etcd().supports(Feature::Leases),
            allows_lease_backlog: scenario.cluster.allows_lease_backlog(),
            throttle: Arc::new(Throttle::new(Arc::clone(account.wallet()))),
            account,
            generator: Mutex::default(),
            lease_limit: OnceLock::new(),
            load_over: CancellationToken::new(),
            stopped: OnceLock::new(),
            tenure: Mutex::default(),
        };
        guard.check_space().map(|()| Some(guard))
    }

    /// Whether the keys before the load, and their removal, leave room for a load in the fullest member.
    fn check_space(&self) -> Result<(), RunError> {
        let Some(fullest) = self.account.fullest() else { return Ok(()) };
        let limit = self.account.wallet().terms().writes;
        let space = self.load.space;
        let initial = space.bytes.initial as u64;
        let needed = initial + self.clean_up_bytes(space.keys.initial);
        let state = self.describe_state(&fullest);
        if limit.room == 0 {
            return Err(RunError::Refused(format!(
                "{state}, and a run stays below 90% of the quota. Compact and defragment the cluster first, or raise --quota-backend-bytes"
            )));
        }
        if initial as f64 > limit.room as f64 * INITIAL_SHARE_MAX || needed > limit.room {
            return Err(RunError::Refused(format!(
                "the run writes {} before the load begins, and there is room for {} until the cluster's quota comes near; the keys may \
                 fill half of that. Make the dataset smaller (dataset.events, dataset.users, or the keys of the workload)",
                size(initial),
                size(limit.room)
            )));
        }
        let request = Cost { bytes: space.request_bytes, ..Cost::default() };
        let operation_bytes = space.operation_bytes_max.max(request.room_needed(limit.window));
        if needed + operation_bytes >= limit.room {
            return Err(RunError::Refused(format!(
                "{state}, and a single operation needs room for up to {}, because etcd copies recent values with every commit and other \
                 runs may be writing too. Use smaller values, or raise --quota-backend-bytes",
                size(operation_bytes)
            )));
        }
        Ok(())
    }

    /// The place of a member in the run, unless the run does not use it.
    fn index_of(&self, member_id: u64) -> Option<MemberIndex> {
        self.members.iter().find(|member| member.id == member_id).map(|member| member.index)
    }

    fn describe_state(&self, member: &NearQuota) -> String {
        let name = self.index_of(member.member_id).map_or_else(|| printable::cell(&member.name), MemberIndex::name);
        let has = if member.is_silent { "had, when it stopped responding," } else { "has" };
        format!("the database of {name} {has} {} of its quota of {}", size(member.database_bytes), size(member.quota.0))
    }

    /// What an average operation is expected to add to the database.
    pub(super) fn operation_bytes(&self) -> f64 {
        self.load.space.bytes.per_operation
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
        let sink = &context.sink;
        let clients = &context.direct;
        sink.become_guest(Guest::new(self.keys.prefix(), 0, self.has_leases).paying_from(Arc::clone(self.account.wallet())));
        let mut tasks = JoinSet::new();
        let brake = space::Brake::new(Arc::clone(self), clients.clone());
        tasks.spawn(boxed(brake.watch(context.stop.clone())));
        if self.limits_leases() {
            let limiter = leases::Limiter::measure(Arc::clone(self), clients.clone(), sink.clone()).await;
            tasks.spawn(boxed(limiter.watch()));
        }
        tasks
    }

    /// Lets the writes that finish the run use the room that the load has set aside. Call it when the load is over.
    pub(super) fn end_load(&self) {
        self.load_over.cancel();
    }

    /// Lets the guard count the operations of the load. It waits a moment for the initial keys to be committed, because the first
    /// operations would otherwise be held back, and the load would count as slowed.
    pub(super) async fn begin_load(&self, generator: Arc<dyn LoadGenerator>) {
        *self.generator.lock() = Some(generator);
        let deadline = Instant::now() + COMMIT_PATIENCE;
        while self.account.wallet().is_tight() && Instant::now() < deadline {
            sleep(COMMIT_POLL_INTERVAL).await;
        }
    }

    fn counts(&self) -> Counts {
        self.generator.lock().as_ref().map(|generator| generator.counts()).unwrap_or_default()
    }

    /// Why the guard stopped the load, if it did.
    pub(super) fn stopped(&self) -> Option<LoadStopped> {
        self.stopped.get().cloned()
    }
}

pub(super) fn size(bytes: u64) -> String {
    ticketcd_report::numbers::size(bytes as f64 / f64::from(1 << 20))
}
