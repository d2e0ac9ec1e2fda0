//! The settings of the workload `coordination`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::generator::Generator;
use ticketcd_base::settings::problem::{Checked, between};
use ticketcd_history::store::Feature;
use ticketcd_shop::dataset::{DatasetError, Target};

use super::CoordinationWorkload;
use crate::settings::Load;
use crate::worker::Pending;
use crate::workload::{
    ActiveWorkload, Footprint, OVERHEAD_BYTES, SeedError, Seeded, WorkloadContext, WorkloadPlan, WorkloadSettings, check_weights,
};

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
}

impl Default for CoordinationSettings {
    fn default() -> Self {
        Self { lock: 1, election: 1, names: 2 }
    }
}

impl CoordinationSettings {
    fn mix(&self) -> [(&'static str, u32); 2] {
        [("lock", self.lock), ("election", self.election)]
    }
}

impl WorkloadSettings for CoordinationSettings {
    fn check(&self, path: &str, _: u32) -> Checked {
        between(&format!("{path}.names"), self.names, 1, 1_000)?;
        check_weights(path, self.mix())
    }

    fn weights(&self, _: &Load) -> Vec<(&'static str, u32)> {
        self.mix().to_vec()
    }

    fn main_operation(&self) -> &'static str {
        "lock"
    }

    fn needs(&self, _: &Load) -> Vec<Feature> {
        vec![Feature::Leases, Feature::Locks]
    }

    fn footprint(&self, _: &WorkloadPlan<'_>, operations: f64) -> Result<Footprint, DatasetError> {
        // No operation writes more than three times.
        Ok(Footprint { keys: 0, bytes: 0, load_bytes: 3 * operations as u64 * OVERHEAD_BYTES })
    }

    fn start(&self, context: &WorkloadContext<'_>) -> Result<Box<dyn ActiveWorkload>, DatasetError> {
        Ok(Box::new(CoordinationWorkload::new(self, &context.plan)))
    }

    fn seed<'a>(&'a self, context: &'a WorkloadContext<'a>, _: &'a Target) -> Pending<'a, Result<Seeded, SeedError>> {
        Box::pin(async move { Ok(Seeded::without_sale(CoordinationWorkload::new(self, &context.plan))) })
    }

    fn generate(generator: &mut Generator<'_>, _: [u32; 7]) -> Self {
        Self { names: generator.magnitude(1, 20), ..Self::default() }
    }
}
