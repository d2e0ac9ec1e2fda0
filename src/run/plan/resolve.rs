//! The way from a draft to a plan: the last adaptations, the checks against the cluster, and the creation of the run directory.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use ticketcd_base::platform;
use ticketcd_base::terminal::{Screen, note};
use ticketcd_history::run_dir::RunDir;
use ticketcd_history::run_info::EtcdInfo;
use ticketcd_judge::known_bugs::outdated_table_remark;
use ticketcd_model::Keyspace;
use ticketcd_proxy::Ports;
use ticketcd_testbed::fault;
use ticketcd_testbed::testbed::Prepared;
use tokio_util::sync::CancellationToken;

use super::{Draft, LoadOrigin, OnlineChecks, RunPlan, info};
use crate::live::AuditProgress;
use crate::run::directory::{self, DirectoryError};
use crate::run::exec::Exec;
use crate::run::guard::Guard;
use crate::run::headroom::Shortened;
use crate::run::inputs::Gathered;
use crate::run::resources::Resources;
use crate::run::site::Site;
use crate::run::stamps::new_run_tag;
use crate::run::steady_state::SteadyStateWatch;
use crate::run::{Preflight, RunError, host, note_left_out, quorum, sale};
use crate::scenario::{RunKind, Scenario, fingerprint};
use crate::tasks::blocking;

/// Decides everything about a run that this process conducts, and creates its run directory. `interrupted` ends the run early.
///
/// # Errors
/// When the run is refused, or its directory cannot be written.
pub(in crate::run) async fn resolve(
    mut draft: Draft,
    mut prepared: Prepared,
    site: Site,
    interrupted: CancellationToken,
) -> Result<(RunPlan, Resources), RunError> {
    let is_alone = match site.pod() {
        Some(pod) => pod.is_alone,
        None => !draft.options().is_quiet,
    };
    note_left_out(&draft.skip_unavailable(&prepared.capabilities()));
    let etcd = prepared.etcd();
    if is_alone {
        warn_of_release(&etcd);
    }
    let run_tag = new_run_tag();
    let keys = Keyspace::new(prepared.prefix(&run_tag));
    draft.check_capabilities(&prepared.capabilities())?;
    note_left_out(&quorum::admit(&mut draft, &prepared).await?);

    // That was the last adaptation.
    let draft = draft;
    let guard = admit(&draft, &mut prepared, &keys).await?;
    let recorded = draft.scenario().clone();
    let inputs = blocking(move || Gathered::of(recorded, &etcd)).await?;
    let scenario = draft.scenario().scaled();
    let (origin, proxy_ports) = choose_origin(&draft, &scenario, &keys, &prepared)?;
    let scenario_sha256 = fingerprint(&inputs.scenario);
    let directory = create_directory(&draft, inputs)?;
    let mut info = info::describe(&draft, &scenario, &prepared, &site, &keys, run_tag, scenario_sha256);
    if let LoadOrigin::Program(exec) = &origin {
        exec.describe(&scenario, &mut info);
    }
    // `run.json` is written again once the members are known. Writing it now keeps the run directory readable after an early failure.
    info::write_info(&directory, &info)?;

    let options = draft.options();
    let plan = RunPlan {
        scenario_text: draft.scenario().to_toml(),
        time_factor: draft.scenario().time_factor(),
        faults: draft.faults().clone(),
        origin,
        has_class: options.classroom.is_some(),
        online_checks: OnlineChecks {
            fail_fast: options.fail_fast,
            is_thorough: options.checks_thoroughly,
            only: options.only_online_checks.clone(),
        },
        budget: options.budget,
        awaits_steady_state: options.awaits_steady_state && scenario.may_await_steady_state(),
        is_alone,
        is_verbose: options.is_verbose,
        scenario,
        keys,
        directory,
        supervisor: platform::current().this_program(),
        info,
    };
    let resources = Resources {
        prepared,
        site,
        guard: guard.map(Arc::new),
        proxy_ports,
        page: options.page.clone(),
        classroom: options.classroom.clone(),
        gate: sale::gate(&plan.scenario, &plan.faults, plan.time_factor.into()),
        steady_state: if plan.awaits_steady_state { Some(SteadyStateWatch::new(&plan.scenario.load.arrivals)) } else { None },
        interrupted,
        shortened: Shortened::default(),
        violated: CancellationToken::new(),
        audit_progress: AuditProgress::default(),
        threads: host::Threads::default(),
    };
    Ok((plan, resources))
}

/// Checks that a prepared cluster allows the run, and inspects the cluster if it already exists. Nothing is changed in the cluster.
pub(in crate::run) async fn inspect(draft: &mut Draft, prepared: &Prepared) -> Result<Option<Preflight>, RunError> {
    draft.check_capabilities(&prepared.capabilities())?;
    note_left_out(&quorum::admit(draft, prepared).await?);
    let keys = Keyspace::new(prepared.prefix(&new_run_tag()));
    let Some(guard) = Guard::admit(draft, prepared, &keys).await? else { return Ok(None) };
    Preflight::inspect(draft, prepared, &guard).await.map(Some)
}

fn warn_of_release(etcd: &EtcdInfo) {
    if let Some(bug) = &etcd.known_bad {
        tracing::warn!("etcd {} {bug}. Choose another release with --etcd, unless you want to reproduce it", etcd.version);
    }
    if let Some(remark) = etcd.release().and_then(outdated_table_remark) {
        note(remark);
    }
}

/// Checks that the run has the releases and tools that its faults need, and that an existing cluster can take it. Returns the guard of
/// such a cluster.
async fn admit(draft: &Draft, prepared: &mut Prepared, keys: &Keyspace) -> Result<Option<Guard>, RunError> {
    draft.check_releases(prepared).await?;
    let faults = draft.faults().clone();
    let cluster = draft.scenario().cluster.clone();
    blocking(move || fault::prepare_restores(&faults, &cluster)).await?.map_err(|error| RunError::Restore(error.into()))?;
    let guard = Guard::admit(draft, prepared, keys).await?;
    if let Some(guard) = &guard {
        let preflight = Preflight::inspect(draft, prepared, guard).await?;
        note(preflight.render(Screen::of_stderr()).trim_end());
    }
    prepared.try_writes(keys).await?;
    Ok(guard)
}

/// Decides what sends the load. For a user's program, this also takes the ports of the recording proxy.
fn choose_origin(draft: &Draft, scenario: &Scenario, keys: &Keyspace, prepared: &Prepared) -> Result<(LoadOrigin, Ports), RunError> {
    let options = draft.options();
    match &options.kind {
        RunKind::Program { command, setup } => {
            let (exec, ports) = Exec::prepare(command, setup.clone(), scenario, options.seed, keys, &prepared.capabilities())?;
            Ok((LoadOrigin::Program(exec), ports))
        }
        RunKind::Workload if scenario.load.drivers.is_some_and(|drivers| drivers > 0) => Ok((LoadOrigin::Drivers, Ports::default())),
        RunKind::Workload => Ok((LoadOrigin::Workers, Ports::default())),
    }
}

/// Creates the run directory, and writes the scenario and its inputs into it.
fn create_directory(draft: &Draft, inputs: Gathered) -> Result<PathBuf, RunError> {
    let directory = directory::create_for(draft.options().directory.as_deref(), &draft.scenario().name)?;
    let unwritable = |error| DirectoryError::Unwritable { path: directory.clone(), error };
    fs::create_dir(RunDir::new(&directory).members()).map_err(unwritable)?;
    inputs.write(&directory).map_err(unwritable)?;
    Ok(directory)
}
