//! The settings of the workload `coordination`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::generator::Generator;
use ticketcd_base::settings::limits::SPAN_MAX;
use ticketcd_base::settings::problem::{Checked, Problem, between, span};
use ticketcd_base::settings::units::Span;
use ticketcd_client::etcd::seeding::Target;
use ticketcd_history::store::Feature;

use super::{CoordinationWorkload, LEASE_TTL};
use crate::worker::Pending;
use crate::workload::{
    Amount, Behaviours, Blocked, Footprint, Leases, OVERHEAD_BYTES, RandomWeights, SeedError, Space, Started, WorkloadContext,
    WorkloadPlan, WorkloadSettings, check_weights,
};

const WRITES_PER_OPERATION_MAX: u64 = 3;
/// The usual length of a key.
const KEY_BYTES: u32 = 32;
const NAMES_MAX: u32 = 1_000;

/// A workload for the lock and election APIs, in which each client keeps a lease alive. Some clients give up while they are waiting, and
/// some revoke their lease.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct CoordinationSettings {
    /// Weight of the sequence `Lock`, put while holding the lock, `Unlock`.
    pub lock: u32,
    /// Weight of `Campaign`, `Proclaim`, `Leader` and `Resign`.
    pub election: u32,
    /// Number of locks, and also the number of elections. All clients share them.
    pub names: u32,
    /// The TTL of each client's lease, rounded up to seconds. Clients wait for a lock for up to half as long.
    pub lease_ttl: Span,
    /// How long a client holds each lock or leadership. Set it to measure the grants per second and the time to acquire a lock; no
    /// client then gives up on purpose. By default, clients hold it for a random time of up to a fifteenth of `lease_ttl`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hold: Option<Span>,
}

impl Default for CoordinationSettings {
    fn default() -> Self {
        Self { lock: 1, election: 1, names: 2, lease_ttl: Span(LEASE_TTL), hold: None }
    }
}

impl WorkloadSettings for CoordinationSettings {
    fn check(&self, path: &str, _txn_operations_max: u32) -> Checked {
        between(&format!("{path}.names"), self.names, 1, NAMES_MAX)?;
        span(&format!("{path}.lease_ttl"), self.lease_ttl, SPAN_MAX)?;
        if self.hold.is_some_and(|hold| hold.0 >= self.lease_ttl.0 / 2) {
            let message = "must be shorter than half of `lease_ttl`, because the lease is not renewed while a client waits or holds";
            return Err(Problem::new(format!("{path}.hold"), message)
                .help(format!("raise {path}.lease_ttl"))
                .range("below half of `lease_ttl`"));
        }
        check_weights(path, &self.weights())
    }

    fn weights(&self) -> Vec<(&'static str, u32)> {
        vec![("lock", self.lock), ("election", self.election)]
    }

    fn main_operation(&self) -> &'static str {
        "lock"
    }

    fn needs(&self) -> Vec<Feature> {
        vec![Feature::Leases, Feature::Locks]
    }

    fn behaviours(&self) -> Behaviours {
        Behaviours { exercises_leases: true, abandons_waits: true, ..Behaviours::default() }
    }

    fn footprint(&self, plan: &WorkloadPlan<'_>) -> Result<Footprint, SeedError> {
        let operation_bytes_max = WRITES_PER_OPERATION_MAX * (u64::from(KEY_BYTES) + plan.keys.prefix().len() as u64 + OVERHEAD_BYTES);
        Ok(Footprint {
            space: Space {
                bytes: Amount::growing(0.0, operation_bytes_max as f64),
                operation_bytes_max,
                // Each client has a session key and a place in one queue, and each lock protects one key.
                request_bytes: operation_bytes_max,
                keys: Amount::growing(0.0, 2.0).adding_at_most((2 * plan.clients + self.names).into()),
                key_bytes: KEY_BYTES,
            },
            leases: Leases::held(plan.clients),
            // A member watches the queue for each client that waits.
            watches: plan.clients,
            read_bytes: 0,
            blocked: Blocked::None,
        })
    }

    fn start(&self, context: &WorkloadContext<'_>) -> Started {
        Ok(Box::new(CoordinationWorkload::new(self, &context.plan)))
    }

    /// Only starts the workload, because it needs no initial keys.
    fn seed<'a>(&'a self, context: &'a WorkloadContext<'a>, _: &'a Target) -> Pending<'a, Started> {
        Box::pin(async move { self.start(context) })
    }

    /// Samples the number of locks and elections on a logarithmic scale, and keeps the default weights.
    fn generate(random: &mut Generator<'_>, _: &mut RandomWeights) -> Self {
        Self { names: random.magnitude(1, 20), ..Self::default() }
    }
}
