//! A user's program as the load of a run, behind the recording proxy.

use std::ffi::OsString;
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::path::Path;

use itertools::Itertools as _;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::event::{Event, Phase};
use ticketcd_history::invalid::{InvalidReason, RunStep};
use ticketcd_history::member::ProcessExit;
use ticketcd_history::program::{ProgramChange, ProgramEvent, ProgramInfo, ProgramStop};
use ticketcd_history::request::Request;
use ticketcd_history::run_info::{RunInfo, StockLayout, WorkloadKind};
use ticketcd_history::{MemberIndex, Nanos, io_reason};
use ticketcd_model::Keyspace;
use ticketcd_proxy::{Options, Ports, Proxy, Values};
use tokio::task::JoinSet;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::context::{HEALTH_TIMEOUT, RunContext, SEED_TIMEOUT, failed, unless_stopped};
use super::drain_and_audit::OpenShop;
use super::load_source::LoadSource;
use super::setup::RunError;
use crate::etcd::variables;
use crate::load::write_dataset;
use crate::net::own_process;
use crate::printable;
use crate::scenario::Scenario;
use crate::testbed::program::{self, Program};
use crate::testbed::{Capabilities, Route};

/// In the arguments of the program, this is replaced by its endpoints.
const PLACEHOLDER: &[u8] = b"{endpoints}";

/// Variables of etcdctl that are about another cluster than the run's, if they are set.
const OF_ANOTHER_CLUSTER: [&str; 4] = ["ETCDCTL_CACERT", "ETCDCTL_CERT", "ETCDCTL_KEY", "ETCDCTL_DISCOVERY_SRV"];

/// Workers that revoke the leases that the program has left.
const REVOKING_WORKERS: usize = 16;

/// A program that is about to run.
pub(super) struct Exec {
    command: Vec<OsString>,
    /// Those of the proxy.
    pub(super) ports: Ports,
}

impl Exec {
    /// # Errors
    /// When the command cannot be executed, or the cluster is none that a program can run on.
    pub(super) fn prepare(command: &[OsString], scenario: &Scenario, capabilities: &Capabilities) -> Result<Self, RunError> {
        let file = command.first().cloned().unwrap_or_default();
        program::find(&file).map_err(|error| {
            let file = printable::cell(&file.to_string_lossy());
            RunError::Refused(format!(
                "cannot run {file}: {}; name a program on the PATH, or its path, such as ./{file}",
                io_reason(&error)
            ))
        })?;
        if !(capabilities.owns_key_space && capabilities.collects_from_first_revision) {
            let what = "exec needs a new, empty cluster, to have its whole history";
            return Err(RunError::Refused(format!("{what}; remove cluster.snapshot and cluster.external")));
        }
        if scenario.cluster.tls {
            return Err(RunError::Refused("the proxy of exec cannot read requests under TLS; remove cluster.tls".to_owned()));
        }
        let ports = Ports::bind(scenario.cluster.members);
        let ports = ports.map_err(|error| RunError::NotCarriedOut(format!("cannot bind a port for the proxy: {}", io_reason(&error))))?;
        Ok(Self { command: command.to_vec(), ports })
    }

    /// Describes the run as one of this program.
    pub(super) fn describe(&self, scenario: &Scenario, info: &mut RunInfo) {
        let file = self.command.first().and_then(|file| Path::new(file).file_name());
        let name = file.unwrap_or_default().to_string_lossy().into_owned();
        info.strategy.clone_from(&name);
        info.workload = if scenario.program_sells() { WorkloadKind::Shop } else { WorkloadKind::Program };
        info.layout = StockLayout::Plain;
        // The program may compact past the proxy.
        info.testbed.records_every_compaction = false;
        info.program = Some(ProgramInfo { name, hashes_values: !scenario.program.record_values });
    }
}

/// The values that a run with a program records as they are.
pub(super) fn recorded_values(scenario: &Scenario, keys: &Keyspace) -> Values {
    match (scenario.program.record_values, scenario.program_sells()) {
        (true, _) => Values::All,
        (false, true) => Values::OfShop(keys.clone()),
        (false, false) => Values::None,
    }
}

/// A program whose load has begun.
pub(super) struct ProgramLoad<'context> {
    context: &'context RunContext<'context>,
    /// The program and its proxy, until the program has ended.
    running: Option<(Program, Proxy)>,
    /// Set if the program exited during the warm-up.
    exit: Option<ProcessExit>,
    steady_began: Nanos,
}

impl<'context> ProgramLoad<'context> {
    /// Writes the dataset, starts the program and waits until its load begins: what it does before that is the warm-up. `None` if the
    /// run is stopped first.
    pub(super) async fn start(context: &'context RunContext<'context>, exec: &Exec) -> Result<Option<Self>, InvalidReason> {
        let settings = &context.scenario.program;
        if context.scenario.program_sells() {
            context.enter(Phase::Seed).await;
            if let Some(catalogue) = unless_stopped(write_dataset(&context.workload_plan(), &context.seed_target()).await)? {
                context.show_catalogue(&catalogue);
            }
        }
        if context.stop.is_cancelled() {
            return Ok(None);
        }
        let proxy = start_proxy(context, exec).await?;
        context.enter(Phase::WarmUp).await;
        let mut program = start_program(context, exec).await?;
        let exit = tokio::select! {
            exit = program.exit() => Some(exit),
            () = proxy.await_beginning() => None,
            () = sleep(settings.start_timeout.0) => None,
            () = context.stop.cancelled() => None,
        };
        if let Some(steady_began) = proxy.began() {
            return Ok(Some(Self { context, running: Some((program, proxy)), exit, steady_began }));
        }
        end(context, program, exit, ProgramStop::RunStopped).await;
        proxy.stop().await;
        if !context.stop.is_cancelled() {
            return Err(InvalidReason::ProgramIdle { key: settings.begins_with_key.clone() });
        }
        revoke_leases(context).await;
        Ok(None)
    }
}

impl LoadSource for ProgramLoad<'_> {
    const MAY_END_EARLY: bool = true;

    fn steady_began(&self) -> Nanos {
        self.steady_began
    }

    async fn generate(&mut self, over: &CancellationToken) {
        let Some((mut program, proxy)) = self.running.take() else { return };
        let exit = match self.exit {
            Some(exit) => Some(exit),
            None => over.run_until_cancelled(program.exit()).await,
        };
        // The load is over with the program's exit, however long the proxy takes to stop.
        over.cancel();
        let reason = if self.context.stop.is_cancelled() { ProgramStop::RunStopped } else { ProgramStop::LoadOver };
        end(self.context, program, exit, reason).await;
        proxy.stop().await;
    }

    async fn close(self) -> Result<Option<OpenShop>, InvalidReason> {
        revoke_leases(self.context).await;
        Ok(None)
    }
}

/// The proxy reaches the members as any load does: faults of client links are between it and them.
async fn start_proxy(context: &RunContext<'_>, exec: &Exec) -> Result<Proxy, InvalidReason> {
    let testbed = &context.testbed;
    let mut listed = Vec::new();
    if let Some(client) = context.direct.first() {
        listed = client.member_list(HEALTH_TIMEOUT).await.map_err(failed(RunStep::Connect))?;
    }
    let urls = exec.ports.urls();
    if let Some(other) = listed.iter().flat_map(|member| &member.client_urls).find(|url| !urls.contains(url)) {
        return Err(failed(RunStep::StartProgram)(format!("a member advertises {other}, which leads past the proxy")));
    }
    let members = testbed.members().map(|member| testbed.access(member, Route::Load).map(|access| access.endpoint));
    let options = Options {
        members: members.try_collect().map_err(failed(RunStep::Connect))?,
        begins_with_key: context.scenario.program.begins_with_key.as_str().into(),
        collected: Some(context.collectors.collector_progress()),
        process_of: own_process,
    };
    Proxy::start(&exec.ports, options, context.sink.clone()).map_err(failed(RunStep::StartProgram))
}

async fn start_program(context: &RunContext<'_>, exec: &Exec) -> Result<Program, InvalidReason> {
    let endpoints = exec.ports.urls().join(",");
    let command = exec.command.iter().map(|word| with_endpoints(word.as_bytes(), &endpoints)).collect_vec();
    let access = context.testbed.access(MemberIndex(0), Route::Load).map_err(failed(RunStep::Connect))?;
    let (user, password) = access.security.user.unzip();
    let mut environment = vec![("ETCDCTL_ENDPOINTS", Some(endpoints)), (variables::USER, user), (variables::PASSWORD, password)];
    environment.extend(OF_ANOTHER_CLUSTER.map(|name| (name, None)));
    let program = Program::start(&context.setup.supervisor, &command, &environment).await.map_err(failed(RunStep::StartProgram))?;
    record(context, ProgramChange::Started { process: program.id() }).await;
    Ok(program)
}

fn with_endpoints(mut word: &[u8], endpoints: &str) -> OsString {
    let mut replaced = Vec::new();
    while let Some(at) = word.windows(PLACEHOLDER.len()).position(|part| part == PLACEHOLDER) {
        replaced.extend([&word[..at], endpoints.as_bytes()].concat());
        word = &word[at + PLACEHOLDER.len()..];
    }
    replaced.extend(word);
    OsString::from_vec(replaced)
}

/// Stops the program for this reason, unless it has an `exit`, and records its end.
async fn end(context: &RunContext<'_>, mut program: Program, exit: Option<ProcessExit>, reason: ProgramStop) {
    let change = match exit {
        Some(exit) => ProgramChange::Exited { exit, stopped: None },
        None => ProgramChange::Exited { exit: program.stop(context.scenario.program.stop_timeout.0).await, stopped: Some(reason) },
    };
    record(context, change).await;
}

async fn record(context: &RunContext<'_>, change: ProgramChange) {
    context.sink.record(Event::Program(ProgramEvent { at: context.sink.now(), change })).await;
}

/// A lease that expired during the audit would change the members while they are compared.
async fn revoke_leases(context: &RunContext<'_>) {
    let Some(client) = context.direct.first() else { return };
    // A member that is down is reported by the audit.
    let leases = client.leases(SEED_TIMEOUT).await.unwrap_or_default();
    let mut workers = JoinSet::new();
    for ids in leases.chunks(leases.len().div_ceil(REVOKING_WORKERS).max(1)).map(<[i64]>::to_vec) {
        let mut caller = context.caller(SEED_TIMEOUT);
        workers.spawn(async move {
            for id in ids {
                let outcome = caller.call(Purpose::Settle, &[], Request::LeaseRevoke { id }).await;
                if matches!(outcome, CallOutcome::Unknown { .. }) {
                    break;
                }
            }
            caller.close().await;
        });
    }
    workers.join_all().await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_placeholder_is_replaced_and_nothing_else() {
        assert_eq!(with_endpoints(b"--a={endpoints};{endpoints}{other}\xff", "E").as_bytes(), b"--a=E;E{other}\xff");
    }
}
