//! The traits that a workload implements. Arrivals, counting, calibration and draining work the same way for every workload.

use std::any::Any;
use std::error::Error;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use ticketcd_base::platform::Supervision;
pub use ticketcd_base::settings::footprint::{Amount, Blocked, Footprint, Leases, Space};
use ticketcd_base::settings::generator::Generator;
use ticketcd_base::settings::limits;
use ticketcd_base::settings::problem::{Checked, Problem, between};
use ticketcd_base::settings::types::{Dataset, Housekeeping, Watchers};
use ticketcd_client::etcd::seeding::Target;
use ticketcd_client::etcd::{CallError, ClientError, CollectorProgress, RecordingClient, Watches};
use ticketcd_client::space::COPIED_VALUES;
use ticketcd_history::MemberIndex;
use ticketcd_history::run_info::EtcdInfo;
use ticketcd_history::store::Feature;
use ticketcd_model::Keyspace;
use tokio_util::sync::CancellationToken;

pub use super::sizes::SizeScope;
use super::throttle::Throttle;
use super::worker::{Pending, Worker};

/// The approximate number of bytes that etcd stores for each write, in addition to the key and the value.
pub const OVERHEAD_BYTES: u64 = 120;

/// The most that one operation can make the database grow, if it writes `bytes` in all and its largest value has `value_bytes`.
pub fn operation_bytes_max(bytes: u64, value_bytes: u64) -> u64 {
    bytes + COPIED_VALUES * value_bytes
}

/// The settings that a scenario gives a workload.
pub trait WorkloadSettings: Send + Sync {
    /// Validates the settings. `path` is their dotted path in the scenario, and `txn_operations_max` is the cluster's `--max-txn-ops`.
    fn check(&self, path: &str, txn_operations_max: u32) -> Checked;

    /// Validates the sizes of requests and responses, once [`check`](Self::check) has passed. By default they are all small.
    fn check_sizes(&self, _scope: &SizeScope<'_>) -> Checked {
        Ok(())
    }

    /// The name and the relative weight of each kind of operation.
    fn weights(&self) -> Vec<(&'static str, u32)>;

    /// The operation whose latency `ticketcd capacity` limits by default.
    fn main_operation(&self) -> &'static str;

    /// The optional parts of etcd's API that the workload needs. An etcd-compatible store may lack them.
    fn needs(&self) -> Vec<Feature>;

    /// Whether the workload adds users and roles. If so, it needs `cluster.auth`, and therefore a cluster that the run starts itself.
    fn manages_users(&self) -> bool {
        false
    }

    /// The settings of the watches that the clients open, or `None` if they open no watches.
    fn watches(&self) -> Option<Watchers> {
        None
    }

    /// The unusual things that the workload does with these settings. By default there are none.
    fn behaviours(&self) -> Behaviours {
        Behaviours::default()
    }

    /// Declares what the workload uses of the resources that it shares with other clients. On an existing cluster, the run is described,
    /// admitted and slowed down by this declaration, so err on the high side.
    fn footprint(&self, plan: &WorkloadPlan<'_>) -> Result<Footprint, SeedError>;

    /// Estimates the space in the footprint, for plans and progress. Override this if the footprint takes long to compute.
    fn estimated_space(&self, plan: &WorkloadPlan<'_>) -> Space {
        self.footprint(plan).map_or(Space::NONE, |footprint| footprint.space)
    }

    /// The orders that the load places, and the sales among them.
    fn estimated_orders(&self, _plan: &WorkloadPlan<'_>) -> [Amount; 2] {
        [Amount::NONE; 2]
    }

    /// How many operations it takes to sell every ticket. Infinite if that never happens.
    fn operations_to_sell_out(&self, _plan: &WorkloadPlan<'_>) -> f64 {
        f64::INFINITY
    }

    /// How long the keys that the load creates last, if they do not pile up.
    fn key_lifetime(&self) -> Option<Duration> {
        None
    }

    /// Writes the keys that must exist before the load, and then starts the workload.
    fn seed<'a>(&'a self, context: &'a WorkloadContext<'a>, target: &'a Target) -> Pending<'a, Started>;

    /// Starts the workload without writing any keys. A driver process calls this after the coordinator has called [`seed`](Self::seed).
    fn start(&self, context: &WorkloadContext<'_>) -> Started;

    /// Generates random settings for `ticketcd hunt`. A workload that does not override this gets its default settings.
    fn generate(_random: &mut Generator<'_>, _weights: &mut RandomWeights) -> Self
    where
        Self: Default,
    {
        Self::default()
    }
}

/// A workload that is ready to run, or the reason why it could not be started.
pub type Started = Result<Box<dyn ActiveWorkload>, SeedError>;

/// A running workload, which holds the state that its workers share.
pub trait ActiveWorkload: Any + Send + Sync {
    /// Creates the worker with this number, counted from 0. The worker sends its requests through `client`.
    fn worker(self: Arc<Self>, number: u32, client: RecordingClient) -> Box<dyn Worker>;

    /// Sets up what this process holds throughout the load, such as watches and leases, before any worker starts. By default there is nothing.
    fn open<'a>(&'a self, _opening: Opening<'a>) -> Pending<'a, Result<(), SeedError>> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// Releases what the workers share, after the last worker has been closed. By default there is nothing to release.
    fn close(&self) -> Pending<'_, ()> {
        Box::pin(std::future::ready(()))
    }
}

/// What a workload gets in each process that runs its workers.
pub struct Opening<'a> {
    /// The number of processes that share the load, and this process's position among them, from 0.
    pub processes: usize,
    pub position: usize,
    /// A client that reaches the members in the same way as the workers do. Fork it to send requests.
    pub client: &'a RecordingClient,
    /// The number of members.
    pub members: usize,
    /// Cancelled when the run is stopped early.
    pub stop: &'a CancellationToken,
    /// Present on an existing cluster. Ask it before granting a lease that is left to expire.
    pub throttle: Option<&'a Arc<Throttle>>,
}

impl Opening<'_> {
    /// This process's share of `count` things that are numbered from 0, such as watchers. The shares differ in size by at most one.
    pub fn share_of(&self, count: u32) -> Range<u32> {
        let boundary = |position: usize| (u64::from(count) * position as u64 / self.processes.max(1) as u64) as u32;
        boundary(self.position)..boundary(self.position + 1)
    }
}

/// What a workload knows about a run before the run starts.
#[derive(Clone, Copy)]
pub struct WorkloadPlan<'a> {
    /// The number of clients, over all processes.
    pub clients: u32,
    /// How long the load runs, excluding the warm-up.
    pub duration: Duration,
    pub housekeeping: &'a Housekeeping,
    /// The scenario's `[dataset]` table.
    pub dataset: &'a Dataset,
    pub seed: u64,
    pub keys: &'a Keyspace,
}

/// What a workload gets from the run that starts it.
pub struct WorkloadContext<'a> {
    pub plan: WorkloadPlan<'a>,
    /// A short text that distinguishes this run's ids from those of other runs.
    pub run_tag: &'a str,
    /// The date and time of the run, for records that contain one.
    pub date: &'a str,
    pub store: &'a EtcdInfo,
    /// Whether every key in the cluster belongs to this run.
    pub owns_key_space: bool,
    /// How far the collectors have got. A collector is a watch that records every revision of one member for the checks.
    pub progress: CollectorProgress,
    /// Present if the workload opens watches and its workers run in this process.
    pub watches: Option<Watches>,
    /// How child processes are supervised. Absent in a driver, which starts none.
    pub supervision: Option<Supervision<'a>>,
}

/// Unusual things that a workload does. `ticketcd hunt` uses them to predict which code paths and known bugs of etcd a run can reach.
#[derive(Clone, Copy, Debug, Default)]
pub struct Behaviours {
    /// Leases are a main subject of the workload, and exist throughout the load.
    pub exercises_leases: bool,
    /// Clients give up while they wait for a lock or an election.
    pub abandons_waits: bool,
    /// Transactions are large enough to fill a WAL segment within seconds.
    pub writes_large_txns: bool,
    /// Transactions that write also read an old revision.
    pub reads_old_revisions_in_writes: bool,
    /// Some watches ask etcd to split large responses into fragments.
    pub requests_watch_fragments: bool,
    /// Some watches start so far in the past that etcd needs several batches to catch them up.
    pub watches_from_far_behind: bool,
}

/// Why a workload could not be started.
#[derive(Debug, thiserror::Error)]
pub enum SeedError {
    /// The workload's dataset could not be generated, written or verified.
    #[error(transparent)]
    Dataset(Box<dyn Error + Send + Sync>),
    #[error(transparent)]
    Call(#[from] CallError),
    /// The dataset was written, but the workload could not rearrange it for the load.
    #[error(transparent)]
    Prepare(Box<dyn Error + Send + Sync>),
    #[error(
        "the cluster rejected some of the {count} watchers, or did not confirm them in time; check the user's permissions, or use fewer"
    )]
    Watchers { count: u32 },
    #[error("the load is to go to the leader, but no member says that it is the leader; check that the leader is among the endpoints")]
    NoLeader,
    #[error(transparent)]
    Login(ClientError),
    #[error("the run was stopped")]
    Stopped,
}

/// Random weights for the operations of a generated workload. They are sampled before the workload is chosen, so every workload takes
/// the same number of values from the random stream.
pub struct RandomWeights {
    weights: Vec<u32>,
    used: usize,
}

impl RandomWeights {
    /// The chance, in percent, that each weight in turn is above 0. Changing these changes the scenario of every seed.
    const NONZERO_PERCENTS: &[u32] = &[90, 50, 50, 30, 50, 30, 50];

    /// Samples all the weights at once.
    pub fn sample(random: &mut Generator<'_>) -> Self {
        Self { weights: Self::NONZERO_PERCENTS.iter().map(|percent| random_weight(random, *percent)).collect(), used: 0 }
    }

    /// Returns the next weight, starting over when all have been used. The first is rarely 0, so give it to the most important operation.
    pub fn next_weight(&mut self) -> u32 {
        let weight = self.weights[self.used % self.weights.len()];
        self.used += 1;
        weight
    }
}

/// With a chance of `nonzero_percent`, returns a weight from 1 to 100, sampled on a logarithmic scale. Otherwise returns 0.
pub fn random_weight(random: &mut Generator<'_>, nonzero_percent: u32) -> u32 {
    if random.percent(nonzero_percent) { random.magnitude(1, 100) } else { 0 }
}

/// Creates a client of the first member, for the requests that write a workload's initial keys.
pub fn seeding_client(target: &Target) -> RecordingClient {
    RecordingClient::new(target.clients.clone(), MemberIndex(0), target.timeout, target.sink.clone())
}

/// Checks that no weight is above the limit and that at least one is above 0. `path` is the scenario table that holds the weights.
pub fn check_weights(path: &str, weights: &[(&str, u32)]) -> Checked {
    let mut sum = 0;
    for &(key, weight) in weights {
        between(&format!("{path}.{key}"), weight, 0, limits::WEIGHT_MAX)?;
        sum += weight;
    }
    if sum == 0 { Err(Problem::new(path, "every weight is 0, so there is nothing to do")) } else { Ok(()) }
}

/// Returns `weight` as a fraction of the sum of `weights`.
pub fn fraction_of_mix(weight: u32, weights: &[(&str, u32)]) -> f64 {
    let sum: f64 = weights.iter().map(|(_, weight)| f64::from(*weight)).sum();
    f64::from(weight) / sum.max(1.0)
}
