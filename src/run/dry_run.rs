//! A dry run: the checks that come before a run, as far as they need nothing to be started or downloaded.

use std::path::Path;

use ticketcd_testbed::fault::{Plan, check_named_releases};

use super::plan::{Draft, inspect};
use super::{Preflight, RunError, RunOptions, kubernetes, launcher, note_left_out};
use crate::scenario::{RunKind, Scenario};

/// What a run would do.
#[derive(Clone, Debug)]
pub struct DryRun {
    /// The scenario, without the faults that the run would skip.
    pub scenario: Scenario,
    pub kind: RunKind,
    pub plan: Plan,
    pub seed: u64,
    pub details: Option<DryRunDetails>,
}

/// What a backend can add to the plan.
#[derive(Clone, Debug)]
pub enum DryRunDetails {
    /// What the run finds on an existing cluster, and what it would write there.
    Preflight(Preflight),
    /// The objects that the run would create on Kubernetes, as one list.
    Manifests(serde_json::Value),
}

/// Finds out what a run would do, without changing anything.
///
/// # Errors
/// When the run would be refused.
pub async fn dry_run(options: RunOptions) -> Result<DryRun, RunError> {
    let mut draft = Draft::for_dry_run(options);
    draft.check_program()?;
    let details = if !launcher::is_local(draft.scenario()) {
        Some(DryRunDetails::Manifests(kubernetes::manifests(&mut draft)?))
    } else if let Some(capabilities) = draft.scenario().cluster.known_capabilities() {
        note_left_out(&draft.skip_unavailable(&capabilities));
        draft.check_capabilities(&capabilities)?;
        check_files_exist(draft.scenario())?;
        check_named_releases(draft.faults(), &draft.scenario().cluster).map_err(|error| RunError::Releases(error.into()))?;
        None
    } else {
        let prepared = draft.prepare(None).await?;
        note_left_out(&draft.skip_unavailable(&prepared.capabilities()));
        inspect(&mut draft, &prepared).await?.map(DryRunDetails::Preflight)
    };
    let options = draft.options();
    Ok(DryRun {
        scenario: draft.scenario().scaled(),
        kind: options.kind.clone(),
        plan: draft.faults().clone(),
        seed: options.seed,
        details,
    })
}

/// A version of etcd could only be checked by downloading it, but a path can be checked now.
fn check_files_exist(scenario: &Scenario) -> Result<(), RunError> {
    let cluster = &scenario.cluster;
    let binaries = cluster.etcd.iter().flat_map(|etcd| etcd.named()).filter(|etcd| etcd.starts_with(['.', '/']));
    let mut files = binaries.map(|etcd| ("etcd", Path::new(etcd))).chain(cluster.snapshot.as_deref().map(|path| ("snapshot", path)));
    match files.find(|(_, path)| !path.exists()) {
        Some((what, path)) => Err(RunError::Refused(format!("no {what} at {}: no such file", path.display()))),
        None => Ok(()),
    }
}
