//! What a workload provides to the rest of the program. Arrivals, counting, calibration and draining are the same for all of them.

use std::sync::Arc;

use ticketcd_base::settings::generator::Generator;
use ticketcd_base::settings::limits;
use ticketcd_base::settings::problem::{Checked, Problem, between};
use ticketcd_base::settings::types::{Dataset, Watchers};
use ticketcd_client::etcd::{CallError, CollectorProgress, RecordingClient, Watches};
use ticketcd_history::MemberIndex;
use ticketcd_history::run_info::EtcdInfo;
use ticketcd_history::store::Feature;
use ticketcd_model::Keyspace;
use ticketcd_shop::dataset::{Catalogue, DatasetError, Target};
use ticketcd_shop::shop::purchase::StrategyError;
use ticketcd_shop::shop::{Shop, Supervision};

use super::settings::Load;
use super::worker::{Pending, Worker};

/// Bytes that etcd stores beside a key and its value, about.
pub const OVERHEAD_BYTES: u64 = 120;

/// The settings of a workload in a scenario. `load` is the load that they are part of.
pub trait WorkloadSettings: Sync {
    /// Checks the bounds of the settings, which stand at `path`.
    fn check(&self, path: &str, txn_operations_max: u32) -> Checked;

    /// The weights of its operations, by name.
    fn weights(&self, load: &Load) -> Vec<(&'static str, u32)>;

    /// The operation whose latency `capacity` bounds by default.
    fn main_operation(&self) -> &'static str;

    /// The parts of etcd's API that it needs, of those that a compatible store may lack.
    fn needs(&self, load: &Load) -> Vec<Feature>;

    /// Whether it adds users and roles. That needs `cluster.auth`, and so a cluster that the run starts.
    fn manages_users(&self) -> bool {
        false
    }

    /// The settings of the watches that its clients open, if they open any.
    fn watches(&self, _load: &Load) -> Option<Watchers> {
        None
    }

    /// Estimates the space that it takes in an existing cluster after a number of operations.
    fn footprint(&self, plan: &WorkloadPlan<'_>, operations: f64) -> Result<Footprint, DatasetError>;

    /// Starts the workload in a driver, on the keys that the coordinator has [seeded](Self::seed).
    fn start(&self, context: &WorkloadContext<'_>) -> Result<Box<dyn ActiveWorkload>, DatasetError>;

    /// Writes the keys that exist before the load, and starts the workload on them.
    fn seed<'a>(&'a self, context: &'a WorkloadContext<'a>, target: &'a Target) -> Pending<'a, Result<Seeded, SeedError>>;

    /// Random settings, for `hunt`. `weights` are random weights for its operations, of which some are 0.
    fn generate(generator: &mut Generator<'_>, weights: [u32; 7]) -> Self
    where
        Self: Sized;
}

/// A workload in a run, with the state that its workers share.
pub trait ActiveWorkload: Send + Sync {
    /// The worker with this number, from 0. Its requests go through `client`.
    fn worker(self: Arc<Self>, number: u32, client: RecordingClient) -> Box<dyn Worker>;

    /// Ends what its workers share, after the last of them has ended.
    fn close(&self) -> Pending<'_, ()> {
        Box::pin(std::future::ready(()))
    }
}

/// What is known of a run before it starts.
#[derive(Clone, Copy)]
pub struct WorkloadPlan<'a> {
    pub load: &'a Load,
    pub dataset: &'a Dataset,
    pub seed: u64,
    pub keys: &'a Keyspace,
}

/// The run that a workload is started for.
pub struct WorkloadContext<'a> {
    pub plan: WorkloadPlan<'a>,
    /// The beginning of every order id.
    pub run_tag: &'a str,
    /// The date of purchases.
    pub date: &'a str,
    pub store: &'a EtcdInfo,
    /// Whether the cluster has no keys of others.
    pub owns_key_space: bool,
    pub progress: CollectorProgress,
    /// Present if the workload opens watches and this process runs its workers.
    pub watches: Option<Watches>,
    /// Absent in a driver, which runs no scripts.
    pub supervision: Option<Supervision<'a>>,
}

/// What a workload writes.
#[derive(Clone, Copy, Debug)]
pub struct Footprint {
    /// Keys before the load.
    pub keys: u64,
    /// Bytes that they take in the database.
    pub bytes: u64,
    /// Bytes that the load adds. Compaction returns them.
    pub load_bytes: u64,
}

/// A workload whose keys are written.
pub struct Seeded {
    pub workload: Box<dyn ActiveWorkload>,
    /// The shop and what it sells, if the workload has one.
    pub sale: Option<(Shop, Arc<Catalogue>)>,
}

impl Seeded {
    pub fn without_sale(workload: impl ActiveWorkload + 'static) -> Self {
        Self { workload: Box::new(workload), sale: None }
    }
}

/// Why the keys of a workload were not written.
#[derive(Debug, thiserror::Error)]
pub enum SeedError {
    #[error(transparent)]
    Dataset(#[from] DatasetError),
    #[error(transparent)]
    Call(#[from] CallError),
    /// The strategy could not move the stock to where it sells it from.
    #[error(transparent)]
    Stock(StrategyError),
    #[error("the run was stopped")]
    Stopped,
}

/// A client for the requests that seed a workload.
pub fn seeding_client(target: &Target) -> RecordingClient {
    RecordingClient::new(target.clients.clone(), MemberIndex(0), target.timeout, target.sink.clone())
}

/// Checks the weights of operations, of which at least one must not be 0.
pub fn check_weights<'key>(path: &str, weights: impl IntoIterator<Item = (&'key str, u32)>) -> Checked {
    let mut sum = 0;
    for (key, weight) in weights {
        between(&format!("{path}.{key}"), weight, 0, limits::WEIGHT_MAX)?;
        sum += weight;
    }
    if sum == 0 { Err(Problem::new(path, "every weight is 0, so there is nothing to do")) } else { Ok(()) }
}

/// The share of `weight` in the sum of `weights`.
pub fn share(weight: u32, weights: &[(&str, u32)]) -> f64 {
    let sum: f64 = weights.iter().map(|(_, weight)| f64::from(*weight)).sum();
    f64::from(weight) / sum.max(1.0)
}
