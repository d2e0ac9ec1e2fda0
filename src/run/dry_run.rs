//! A dry run: the checks that come before a run, as far as they need nothing to be started or downloaded.

use std::path::Path;

use super::launcher::Launcher;
use super::setup::check_capabilities;
use super::{Preflight, RunError, RunOptions, check_program_settings, inspect, kubernetes, note_left_out, prepare};
use crate::scenario::Scenario;

/// What a run would do.
#[derive(Clone, Debug)]
pub struct DryRun {
    /// The scenario, without the faults that the run would skip.
    pub scenario: Scenario,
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
pub async fn dry_run(mut options: RunOptions) -> Result<DryRun, RunError> {
    check_program_settings(&options)?;
    let details = if !Launcher::of(&options.scenario).is_local() {
        Some(DryRunDetails::Manifests(kubernetes::manifests(&mut options)?))
    } else if let Some(capabilities) = options.scenario.cluster.known_capabilities() {
        note_left_out(&options.leave_out(&capabilities));
        check_capabilities(&options.scenario, options.seed, &capabilities)?;
        check_files_exist(&options.scenario)?;
        None
    } else {
        let prepared = prepare(&mut options.scenario, options.seed, None).await?;
        note_left_out(&options.leave_out(&prepared.capabilities()));
        inspect(&options, &prepared).await?.map(DryRunDetails::Preflight)
    };
    Ok(DryRun { scenario: options.scenario, details })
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
