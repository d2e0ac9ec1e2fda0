//! Where a run is conducted: in this process, or in a pod. The table of backends says which one a backend needs.
//!
//! Either way the coordinator [prepares](Draft::prepare) its testbed through that table and [records](record) an ordinary run.

use ticketcd_testbed::testbed::{CoordinatorSite, Prepared};
use tokio_util::sync::CancellationToken;

use super::plan::Draft;
use super::site::Site;
use super::{Recorded, RunError, inputs, kubernetes, record};
use crate::scenario::Scenario;
use crate::tasks::blocking;

/// Whether the coordinator runs in this process. Only then can the load be a program of this machine.
pub(super) fn is_local(scenario: &Scenario) -> bool {
    scenario.cluster.backend.coordinator_site() == CoordinatorSite::ThisMachine
}

/// Starts the coordinator of a run, and leaves the record in a directory of this machine. Without `interrupted` it watches for Ctrl-C
/// by itself.
pub(super) async fn launch(mut draft: Draft, interrupted: Option<CancellationToken>) -> Result<Recorded, RunError> {
    draft.learn_secrets()?;
    match draft.scenario().cluster.backend.coordinator_site() {
        CoordinatorSite::ThisMachine => {
            if let Some(script) = inputs::missing_script(draft.scenario()) {
                return Err(RunError::Refused(format!(
                    "the script {script} does not exist; a relative path starts at the current directory, so run ticketcd there or correct the \
                     path"
                )));
            }
            let prepared = draft.prepare(None).await?;
            record(draft, prepared, Site::Here, interrupted).await
        }
        CoordinatorSite::Pod => {
            let dataset = draft.scenario().dataset.clone();
            kubernetes::launch(draft, interrupted).await.inspect(|recorded| inputs::adopt(&recorded.directory, &dataset))
        }
    }
}

/// Finds out which etcd the cluster of a scenario has, and what may be done to it. On Kubernetes that takes a start of its pods.
///
/// # Errors
/// What a run on it would be refused for.
pub async fn describe(scenario: &Scenario) -> Result<Prepared, RunError> {
    match scenario.cluster.backend.coordinator_site() {
        CoordinatorSite::ThisMachine => {
            let cluster = scenario.cluster.clone();
            Ok(blocking(move || Prepared::new(&cluster)).await??)
        }
        CoordinatorSite::Pod => kubernetes::describe(scenario).await,
    }
}
