//! The settings of the workload `auth`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::limits::SPAN_MAX;
use ticketcd_base::settings::problem::{Checked, span};
use ticketcd_base::settings::units::Span;
use ticketcd_client::etcd::seeding::Target;
use ticketcd_history::store::Feature;

use super::AuthWorkload;
use super::administrator::CYCLE;
use crate::worker::Pending;
use crate::workload::{
    Amount, Behaviours, Blocked, Footprint, Leases, OVERHEAD_BYTES, SeedError, Space, Started, WorkloadContext, WorkloadPlan,
    WorkloadSettings, check_weights, seeding_client,
};

const WRITES_PER_OPERATION_MAX: u64 = 3;

/// A workload of users with limited permissions. The first client is the administrator, and each of the others either acts as one of three
/// users or has no token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct AuthSettings {
    /// Weight of puts, including those with `prev_kv` or a lease.
    pub put: u32,
    /// Weight of range requests, including serializable ones.
    pub range: u32,
    /// Weight of transactions, including nested ones.
    pub txn: u32,
    /// Weight of deletes.
    pub delete: u32,
    /// Weight of requests that renew, inspect, list or revoke leases whose keys the user may not write.
    pub lease: u32,
    /// Weight of watches, including open-ended ones.
    pub watch: u32,
    /// Weight of requests that need the `root` role.
    pub admin: u32,
    /// Let the administrator also raise and disarm the `NOSPACE` alarm.
    pub raises_alarms: bool,
    /// The administrator changes users and roles during the first four ninths of each cycle of this length, and then rests.
    pub cycle: Span,
}

impl Default for AuthSettings {
    fn default() -> Self {
        Self { put: 20, range: 20, txn: 30, delete: 5, lease: 10, watch: 10, admin: 12, raises_alarms: true, cycle: Span(CYCLE) }
    }
}

impl WorkloadSettings for AuthSettings {
    fn check(&self, path: &str, _txn_operations_max: u32) -> Checked {
        span(&format!("{path}.cycle"), self.cycle, SPAN_MAX)?;
        check_weights(path, &self.weights())
    }

    fn manages_users(&self) -> bool {
        true
    }

    fn weights(&self) -> Vec<(&'static str, u32)> {
        vec![
            ("put", self.put),
            ("range", self.range),
            ("txn", self.txn),
            ("delete", self.delete),
            ("lease", self.lease),
            ("watch", self.watch),
            ("admin", self.admin),
        ]
    }

    fn main_operation(&self) -> &'static str {
        "put"
    }

    fn needs(&self) -> Vec<Feature> {
        vec![Feature::Transactions, Feature::Leases]
    }

    fn behaviours(&self) -> Behaviours {
        Behaviours { exercises_leases: true, ..Behaviours::default() }
    }

    /// The keys and values are few and small. This workload changes users and roles, so it never runs on an existing cluster.
    fn footprint(&self, plan: &WorkloadPlan<'_>) -> Result<Footprint, SeedError> {
        let operation_bytes_max = WRITES_PER_OPERATION_MAX * OVERHEAD_BYTES;
        Ok(Footprint {
            space: Space { bytes: Amount::growing(0.0, operation_bytes_max as f64), operation_bytes_max, ..Space::NONE },
            leases: Leases::held(plan.clients),
            watches: plan.clients,
            read_bytes: 0,
            blocked: Blocked::None,
        })
    }

    fn start(&self, context: &WorkloadContext<'_>) -> Started {
        Ok(Box::new(AuthWorkload::new(self, &context.plan)))
    }

    fn seed<'a>(&'a self, context: &'a WorkloadContext<'a>, target: &'a Target) -> Pending<'a, Started> {
        Box::pin(async move {
            let workload = AuthWorkload::new(self, &context.plan);
            workload.create_users_and_leases(seeding_client(target)).await?;
            Ok(Box::new(workload) as _)
        })
    }
}
