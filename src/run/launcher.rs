//! Where a run is conducted: in this process, or in a pod. The table of backends says which one a backend needs.
//!
//! Either way the coordinator [prepares](prepare) its testbed through that table and [records](record) an ordinary run.

use ticketcd_testbed::testbed::{CoordinatorSite, Prepared};
use tokio_util::sync::CancellationToken;

use super::planned::PlannedRun;
use super::{Recorded, RunError, kubernetes, prepare, record};
use crate::scenario::Scenario;
use crate::tasks::blocking;

/// Starts the coordinator of a run, and leaves the record in a directory of this machine.
#[derive(Clone, Copy)]
pub(super) struct Launcher(CoordinatorSite);

impl Launcher {
    pub(super) fn of(scenario: &Scenario) -> Self {
        Self(scenario.cluster.backend.coordinator_site())
    }

    /// Whether the load can be a program of this machine.
    pub(super) fn is_local(self) -> bool {
        self.0 == CoordinatorSite::ThisMachine
    }

    /// Makes a run. Without `interrupted` it watches for Ctrl-C by itself.
    pub(super) async fn launch(self, mut run: PlannedRun, interrupted: Option<CancellationToken>) -> Result<Recorded, RunError> {
        match self.0 {
            CoordinatorSite::ThisMachine => {
                let prepared = prepare(&mut run, None).await?;
                record(run, prepared, None, interrupted).await
            }
            CoordinatorSite::Pod => kubernetes::launch(run, interrupted).await,
        }
    }

    /// Finds out which etcd the cluster has, and what may be done to it.
    pub(super) async fn describe(self, scenario: &Scenario) -> Result<Prepared, RunError> {
        match self.0 {
            CoordinatorSite::ThisMachine => {
                let cluster = scenario.cluster.clone();
                Ok(blocking(move || Prepared::new(&cluster)).await??)
            }
            CoordinatorSite::Pod => kubernetes::describe(scenario).await,
        }
    }
}
