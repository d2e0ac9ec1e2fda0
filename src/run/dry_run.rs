//! A dry run: the checks that come before a run, as far as they need nothing to be started or downloaded.

use std::path::Path;

use ticketcd_testbed::fault::{Plan, check_named_releases};

use super::planned::PlannedRun;
use super::{Preflight, RunError, RunOptions, inspect, kubernetes, launcher, note_left_out, prepare};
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
    let mut run = PlannedRun::new(options);
    let needs_program = run.fault_for_program().is_some() || run.options.scenario.shop.is_some();
    if run.options.kind == RunKind::Workload && needs_program && run.options.scenario.load.drivers.is_none() {
        // A web shop and faults that target a program only make sense under `exec`, so that is what such a scenario is validated for.
        run.options.kind = RunKind::Program { command: Vec::new(), setup: None };
    }
    run.check_program()?;
    let details = if !launcher::is_local(&run.options.scenario) {
        Some(DryRunDetails::Manifests(kubernetes::manifests(&mut run)?))
    } else if let Some(capabilities) = run.options.scenario.cluster.known_capabilities() {
        note_left_out(&run.skip_unavailable(&capabilities));
        run.check_capabilities(&capabilities)?;
        check_files_exist(&run.options.scenario)?;
        check_named_releases(&run.plan, &run.options.scenario.cluster).map_err(|error| RunError::Releases(error.into()))?;
        None
    } else {
        let prepared = prepare(&mut run, None).await?;
        note_left_out(&run.skip_unavailable(&prepared.capabilities()));
        inspect(&mut run, &prepared).await?.map(DryRunDetails::Preflight)
    };
    let RunOptions { scenario, kind, seed, .. } = run.options;
    Ok(DryRun { scenario: scenario.scaled(), kind, plan: run.plan, seed, details })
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
