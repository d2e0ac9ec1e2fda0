//! Prepares the run directory and everything else that a run needs before it starts.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use ticketcd_base::platform;
use ticketcd_base::settings::units::Span;
use ticketcd_client::gate::SaleGate;
use ticketcd_client::record::clock::wall_time;
use ticketcd_history::driver::DriverInfo;
use ticketcd_history::io_reason;
use ticketcd_history::run_dir::RunDir;
use ticketcd_history::run_info::{Detours, FORMAT_VERSION, Profile, RunInfo, TestbedInfo, WorkloadKind};
use ticketcd_model::Keyspace;
use ticketcd_testbed::fault::{Plan, ReleaseOrderError, RestoreError, UnavailableFault};
use ticketcd_testbed::testbed::{Capability, MissingCapability, Prepared, TestbedError};
use tokio::task::JoinError;
use tokio_util::sync::CancellationToken;

use super::directory::{self, DirectoryError};
use super::exec::Exec;
use super::guard::Guard;
use super::headroom::Shortened;
use super::inputs::Gathered;
use super::planned::PlannedRun;
use super::site::Site;
use super::steady_state::SteadyStateWatch;
use super::{RunOptions, host, sale};
use crate::drivers::Placement;
use crate::live::AuditProgress;
use crate::scenario::types::Strategy;
use crate::scenario::{RunKind, fingerprint};

/// How long a load may be extended, before the time scale is applied.
pub(crate) const EXTENSION_MAX: Span = Span::seconds(30);

/// Why a run could not be carried out.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// The directory cannot be used.
    #[error("{0}")]
    Directory(#[from] DirectoryError),
    /// The testbed cannot be prepared: there is no etcd to run.
    #[error("{0}")]
    Testbed(#[from] TestbedError),
    /// The members cannot run the releases of the plan.
    #[error(transparent)]
    Releases(Box<ReleaseOrderError>),
    /// The tool that the plan's restores need is missing.
    #[error(transparent)]
    Restore(Box<RestoreError>),
    /// The testbed cannot inject a fault of the plan.
    #[error("{fault}. Skip what the cluster does not allow with --skip-unavailable-faults{remedy}", remedy = what_allows(.fault, *.has_pods))]
    Unavailable { fault: UnavailableFault, has_pods: bool },
    /// The testbed does not allow the load's housekeeping.
    #[error(
        "{0}; allow it with --allow {step}, set load.housekeeping.{step}_every to 0s, or skip it with --skip-unavailable-faults",
        step = housekeeping_step(*.0)
    )]
    NotAllowed(#[from] MissingCapability),
    /// The history cannot be written to the run directory.
    #[error("cannot record in {}: {}", directory.display(), io_reason(error))]
    Unrecordable { directory: PathBuf, error: io::Error },
    /// Any other reason for which the user has to change the scenario or the flags (exit code 64).
    #[error("{0}")]
    Refused(String),
    /// Any other failure of the environment (exit code 6).
    #[error("{0}")]
    NotCarriedOut(String),
    /// Ctrl-C came before there was anything to record.
    #[error("interrupted before the run began")]
    Interrupted,
    /// A bug in ticketcd.
    #[error("{0}")]
    Internal(String),
}

/// The name of a housekeeping step, both in `--allow` and in its scenario key.
fn housekeeping_step(missing: MissingCapability) -> &'static str {
    if missing.0 == Capability::Compact { "compact" } else { "defragment" }
}

/// How to allow a fault on an existing cluster, as the end of a sentence.
fn what_allows(fault: &UnavailableFault, has_pods: bool) -> &'static str {
    match fault.missing.0 {
        Capability::DestructiveSteps => ", or rehearse the step on a copy of your data with `cluster.snapshot`",
        Capability::Defragment => ", or allow the step with --allow defragment",
        Capability::Compact => ", or allow the step with --allow compact",
        Capability::Kill | Capability::Terminate | Capability::Start if has_pods => ", or let ticketcd delete pods with --allow delete-pod",
        Capability::Kill | Capability::Terminate | Capability::Start | Capability::Pause if !has_pods => {
            ", or put the commands that do this to a member in `cluster.external.hooks`"
        }
        _ => "",
    }
}

/// A task of the run has panicked.
impl From<JoinError> for RunError {
    fn from(error: JoinError) -> Self {
        Self::Internal(error.to_string())
    }
}

/// The source of a run's load, with the settings that are needed to start it.
pub(super) enum LoadOrigin {
    /// The scenario's workload, on workers of this process.
    Workers,
    /// The scenario's workload, on other processes.
    Drivers(Placement),
    /// The user's program, behind the recording proxy.
    Program(Exec),
}

/// Everything that is prepared before a run starts.
pub(super) struct Setup {
    pub(super) options: RunOptions,
    /// The scenario for the drivers, in TOML. Its times are as written, whereas those in `options` are scaled.
    pub(super) recorded: String,
    /// How much longer than planned the load may run to reach `load.operations_min` or a steady state.
    pub(super) extension_max: Duration,
    pub(super) steady_state: Option<SteadyStateWatch>,
    /// The factor that the scenario's times were multiplied by.
    pub(super) time_factor: f64,
    /// The faults to inject, and when to inject them.
    pub(super) plan: Plan,
    /// Present if a fault or the end of the load waits for the sale.
    pub(super) gate: Option<Arc<SaleGate>>,
    /// The absolute path of the run directory.
    pub(super) directory: PathBuf,
    pub(super) prepared: Prepared,
    /// The path of this program, which is executed again as the supervisor of members and scripts.
    pub(super) supervisor: PathBuf,
    pub(super) keys: Keyspace,
    /// The content of `run.json`, without the members.
    pub(super) info: RunInfo,
    pub(super) load: LoadOrigin,
    pub(super) site: Site,
    /// Set on an existing cluster.
    pub(super) guard: Option<Arc<Guard>>,
    /// Cancelled by Ctrl-C.
    pub(super) interrupted: CancellationToken,
    pub(super) shortened: Shortened,
    /// Cancelled when the load is stopped at its first violation.
    pub(super) violated: CancellationToken,
    pub(super) audit_progress: AuditProgress,
    pub(super) threads: host::Threads,
}

impl Setup {
    /// Creates the run directory and writes the resolved scenario and its inputs into it. The run uses only keys within `keys`.
    pub(super) fn new(
        PlannedRun { mut options, plan }: PlannedRun,
        prepared: Prepared,
        inputs: Gathered,
        run_tag: String,
        keys: Keyspace,
        site: Site,
    ) -> Result<Self, RunError> {
        let in_pod = site.pod();
        let supervisor = platform::current().this_program();
        // The recorded scenario keeps the times as they were written, along with their factor. The run itself uses the scaled times.
        let recorded = options.scenario.to_toml();
        let Span(extension_max) = options.scenario.time_factor().times(EXTENSION_MAX);
        let time_factor = options.scenario.time_factor().into();
        let skipped = std::mem::take(&mut options.scenario.skipped.0);
        options.scenario = options.scenario.scaled();
        let scenario = &options.scenario;
        let capabilities = prepared.capabilities();
        let load = match (&options.kind, scenario.load.drivers.unwrap_or(0)) {
            (RunKind::Program { command, setup }, _) => {
                LoadOrigin::Program(Exec::prepare(command, setup.clone(), &options, &keys, &capabilities)?)
            }
            (RunKind::Workload, 0) => LoadOrigin::Workers,
            (RunKind::Workload, _) => LoadOrigin::Drivers(match in_pod {
                Some(in_pod) => Placement::Pods { addresses: in_pod.drivers.clone(), token: in_pod.token.clone() },
                None => Placement::Processes { program: supervisor.clone() },
            }),
        };
        let directory = directory::create_for(options.directory.as_deref(), &scenario.name)?;
        let unwritable = |error| DirectoryError::Unwritable { path: directory.clone(), error };
        fs::create_dir(RunDir::new(&directory).members()).map_err(unwritable)?;
        let scenario_sha256 = fingerprint(&inputs.scenario);
        inputs.write(&directory).map_err(unwritable)?;
        let script = if let Strategy::Command(script) = &scenario.load.strategy { Some(script) } else { None };
        // After a downgrade, members may stop keeping lease checkpoints on disk.
        let keeps_release = !plan.faults.iter().any(|fault| fault.inject.kind().changes_release());
        let lease_checkpoints = if keeps_release { scenario.cluster.lease_checkpoints(&prepared.etcd().version) } else { None };
        let script_copies = match script {
            Some(script) if scenario.load.drivers.is_none() => Some(script.copies_for(scenario.load.buyers)),
            // If there are drivers, each of them starts its own copies of the script.
            _ => None,
        };
        let mut info = RunInfo {
            format_version: FORMAT_VERSION,
            scenario: scenario.name.clone(),
            scenario_sha256,
            seed: options.seed,
            run_tag,
            prefix: keys.prefix().to_owned(),
            strategy: scenario.load.subject().into(),
            workload: WorkloadKind::named(scenario.load.workload.name()),
            layout: scenario.load.strategy.layout(),
            reservation_nanos: script.and_then(|script| script.reserves_for).map(|span| ticketcd_history::nanos(span.0)),
            script_copies,
            started: wall_time().to_rfc3339_opts(chrono::SecondsFormat::AutoSi, true),
            tool_version: env!("CARGO_PKG_VERSION").to_owned(),
            tool_profile: Some(Profile::CURRENT),
            etcd: prepared.etcd(),
            members: Vec::new(),
            left_out_members: prepared.left_out().to_vec(),
            testbed: TestbedInfo {
                owns_key_space: capabilities.owns_key_space,
                collects_from_first_revision: capabilities.collects_from_first_revision,
                restarts_for_audit: capabilities.restarts_for_audit,
                members_on_this_host: capabilities.members_on_this_host,
                records_every_compaction: capabilities.owns_key_space && !scenario.cluster.compacts_by_itself(),
                auto_compaction: scenario.cluster.retention(),
                lease_checkpoints,
                records_protocol: scenario.cluster.record_protocol,
                grew: scenario.cluster.grows,
                gateway: capabilities.gateway,
                restored: prepared.snapshot().map(|snapshot| snapshot.restored),
                peer_round_trip: scenario.cluster.round_trip_range(),
                detours: Detours {
                    peers: in_pod.is_some() && (plan.shapes_peers() || scenario.cluster.has_peer_latency()),
                    clients: in_pod.is_some() && plan.shapes_clients() && scenario.load.drivers.is_some(),
                },
            },
            host: host::describe(),
            expect: scenario.expect.clone(),
            drivers: DriverInfo::sharing(scenario.load.buyers, scenario.load.drivers.unwrap_or(0)),
            pods: in_pod.map(|in_pod| in_pod.pods.clone()).unwrap_or_default(),
            program: None,
            skipped,
        };
        if let LoadOrigin::Program(exec) = &load {
            exec.describe(scenario, &mut info);
        }
        let setup = Self {
            steady_state: SteadyStateWatch::of(&options),
            gate: sale::gate(scenario, &plan, time_factor),
            options,
            extension_max,
            time_factor,
            recorded,
            plan,
            directory,
            prepared,
            supervisor,
            keys,
            info,
            load,
            site,
            guard: None,
            interrupted: CancellationToken::new(),
            shortened: Shortened::default(),
            violated: CancellationToken::new(),
            audit_progress: AuditProgress::default(),
            threads: host::Threads::default(),
        };
        // `run.json` is written again once the members are known. Writing it now keeps the run directory readable after an early failure.
        setup.write_info(&setup.info)?;
        Ok(setup)
    }

    pub(super) fn write_info(&self, info: &RunInfo) -> Result<(), RunError> {
        let path = RunDir::new(&self.directory).run_info();
        let text = serde_json::to_vec_pretty(info).map_err(|error| RunError::Internal(error.to_string()))?;
        fs::write(&path, text).map_err(|error| DirectoryError::Unwritable { path, error }.into())
    }
}

/// Creates a unique tag for a run. Every order id of the run begins with this tag.
pub(super) fn new_run_tag() -> String {
    format!("r{}", base36(wall_time().timestamp_millis().unsigned_abs()))
}

/// The current local time, in the shop's date format.
pub(crate) fn purchase_date() -> String {
    wall_time().with_timezone(&chrono::Local).format("%d-%m-%Y %H:%M").to_string()
}

/// Formats a number with only letters and digits, so that it can be part of an order id.
pub(crate) fn base36(mut number: u64) -> String {
    const DIGITS: &[u8; 36] = b"0123456789abcdefghijklmnopqrstuvwxyz";
    let mut digits = Vec::new();
    while number > 0 || digits.is_empty() {
        digits.push(char::from(DIGITS[(number % 36) as usize]));
        number /= 36;
    }
    digits.iter().rev().collect()
}
