//! A user's program as the load of a run, behind the recording proxy.
//!
//! The proxy times the program's requests, so objectives on their latency and on outages work as they do for any other load.

mod faults;
mod instances;
mod output;
mod web_shop;

use std::ffi::OsString;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use itertools::Itertools as _;
use ticketcd_base::printable;
use ticketcd_client::etcd::{Security, variables};
use ticketcd_history::annotation::Purpose;
use ticketcd_history::call::CallOutcome;
use ticketcd_history::event::Phase;
use ticketcd_history::invalid::{InvalidReason, RunStep};
use ticketcd_history::program::{ProgramInfo, ProgramStop};
use ticketcd_history::request::Request;
use ticketcd_history::run_info::{RunInfo, StockLayout, WorkloadKind};
use ticketcd_history::secrets;
use ticketcd_history::{MemberIndex, Nanos, io_reason};
use ticketcd_load::write_dataset;
use ticketcd_model::Keyspace;
use ticketcd_proxy::{Gates, Options, Ports, Proxy, Tls, TlsFiles, Values};
use ticketcd_shop::dataset::Dataset;
use ticketcd_shop::web;
use ticketcd_testbed::fault;
use ticketcd_testbed::net::own_process;
use ticketcd_testbed::testbed::{Capabilities, Route, local, program};
use tokio::task::JoinSet;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use self::faults::InstanceFaults;
use self::instances::{Instances, Launch};
pub(super) use self::web_shop::WebShopLoad;
use super::RunError;
use super::context::{HEALTH_TIMEOUT, RunContext, SEED_TIMEOUT, failed, unless_stopped};
use super::drain_and_audit::OpenShop;
use super::load_source::LoadSource;
use super::plan::ProgramPart;
use crate::scenario::Scenario;
use crate::tasks::boxed;

/// Workers that revoke the leases that the program has left.
const REVOKING_WORKERS: usize = 16;

/// A program that is about to run.
#[derive(PartialEq)]
pub(super) struct Exec {
    command: Vec<OsString>,
    setup: Option<OsString>,
    /// The URLs of the proxy, one for each member.
    pub(super) urls: Vec<String>,
    pub(super) web_shop: Option<Box<web::Setup>>,
}

impl Exec {
    /// Returns the program together with the ports that its proxy is going to listen on.
    ///
    /// # Errors
    /// When the command cannot be executed, or the cluster is none that a program can run on.
    pub(super) fn prepare(
        command: &[OsString],
        setup: Option<OsString>,
        scenario: &Scenario,
        seed: u64,
        keys: &Keyspace,
        capabilities: &Capabilities,
    ) -> Result<(Self, Ports), RunError> {
        secrets::add_from_command(command.iter().chain(&setup).filter_map(|word| word.to_str()));
        let file = command.first().cloned().unwrap_or_default();
        program::find(&file).map_err(|error| {
            let file = printable::cell(&file.to_string_lossy());
            RunError::Refused(format!("cannot run {file}: {}", io_reason(&error)))
        })?;
        if !(capabilities.owns_key_space && capabilities.collects_from_first_revision) {
            let what = "exec needs a new, empty cluster, so that it can record the whole history";
            return Err(RunError::Refused(format!("{what}; remove cluster.snapshot and cluster.external")));
        }
        let ports = Ports::bind(scenario.cluster.members);
        let ports = ports.map_err(|error| RunError::NotCarriedOut(format!("cannot bind a port for the proxy: {}", io_reason(&error))))?;
        let urls = ports.urls_with(if scenario.cluster.tls { "https" } else { "http" });
        let web_shop = scenario.shop.as_ref().map(|api| {
            let dataset = Dataset::generate(&scenario.dataset, seed, keys).map_err(|error| error.to_string())?;
            web::Setup::new(api, &dataset, keys, scenario.users_needed()).map(Box::new).map_err(|error| error.to_string())
        });
        let web_shop = web_shop.transpose().map_err(RunError::Refused)?;
        Ok((Self { command: command.to_vec(), setup, urls, web_shop }, ports))
    }

    /// Describes the run as one of this program.
    pub(super) fn describe(&self, scenario: &Scenario, info: &mut RunInfo) {
        let file = self.command.first().and_then(|file| Path::new(file).file_name());
        let name = file.unwrap_or_default().to_string_lossy().into_owned();
        info.strategy = name.as_str().into();
        let web_shop = scenario.shop.as_ref().map(|api| api.info(scenario.program_sells()));
        info.workload = if scenario.program_sells() || web_shop.is_some() { WorkloadKind::Shop } else { WorkloadKind::Program };
        info.layout = StockLayout::Plain;
        info.reservation_nanos = scenario.program.reserves_for.map(|span| ticketcd_history::nanos(span.0));
        info.script_copies = None;
        // The program may compact past the proxy.
        info.testbed.records_every_compaction = false;
        // A program that makes its own load does not pass the sale gate.
        info.is_staged &= web_shop.is_some();
        info.program = Some(ProgramInfo { name, hashes_values: !scenario.program.record_values, web_shop });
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

/// The instances of a program, and their proxy.
struct Running {
    faults: Arc<InstanceFaults>,
    /// Each ends when its instance has ended for good.
    tasks: JoinSet<()>,
    proxy: Proxy,
}

impl Running {
    /// Writes the dataset and starts the program. `None` if the run is stopped first.
    async fn start(plan: ProgramPart<'_>, context: &RunContext<'_>) -> Result<Option<Self>, InvalidReason> {
        let ProgramPart { exec, is_shop, .. } = plan;
        if is_shop {
            context.enter(Phase::Seed).await;
        }
        if plan.needs_dataset
            && let Some(catalogue) = unless_stopped(write_dataset(&plan.shop.workload, &context.seed_target()).await)?
        {
            context.open_sale(&catalogue);
        }
        if context.stop.is_cancelled() {
            return Ok(None);
        }
        let instances = Instances::new(launch(plan, context)?).map_err(failed(RunStep::StartProgram))?;
        let gates = Gates::new(plan.settings.instances.unwrap_or(1));
        let proxy = start_proxy(plan, context, &instances, &gates).await?;
        if let Some(command) = &exec.setup {
            let set_up = proxy.before_load(instances.set_up(command, &context.stop)).await;
            if set_up.is_err() || context.stop.is_cancelled() {
                proxy.stop().await;
                revoke_leases(context).await;
                return set_up.map(|()| None).map_err(failed(RunStep::StartProgram));
            }
        }
        // A web shop is warmed up by its buyers, once it has its events.
        if exec.web_shop.is_none() {
            context.enter(Phase::WarmUp).await;
        }
        let tasks = instances.start().await.map_err(failed(RunStep::StartProgram))?;
        Ok(Some(Self {
            faults: Arc::new(InstanceFaults { instances, gates, maintainer: context.maintainer(plan.cluster), is_shop }),
            tasks,
            proxy,
        }))
    }

    /// Returns whether the proxy has refused connections of another user.
    async fn stop(mut self, reason: ProgramStop) -> bool {
        self.faults.instances.stop(reason).await;
        all_ended(&mut self.tasks).await;
        let has_refused = self.proxy.has_refused();
        self.proxy.stop().await;
        has_refused
    }
}

/// A program whose load has begun.
pub(super) struct ProgramLoad<'context> {
    context: &'context RunContext<'context>,
    /// Until the program has ended.
    running: Option<Running>,
    recovery_time: Duration,
    measurement_began: Nanos,
}

impl<'context> ProgramLoad<'context> {
    /// Writes the dataset, starts the program and waits until its load begins: what it does before that is the warm-up. `None` if the
    /// run is stopped first.
    pub(super) async fn start(plan: ProgramPart<'_>, context: &'context RunContext<'context>) -> Result<Option<Self>, InvalidReason> {
        let settings = plan.settings;
        let Some(mut running) = Running::start(plan, context).await? else { return Ok(None) };
        tokio::select! {
            () = all_ended(&mut running.tasks) => {}
            () = running.proxy.await_beginning() => {}
            () = sleep(settings.start_timeout.0) => {}
            () = context.stop.cancelled() => {}
        }
        if let Some(measurement_began) = running.proxy.began() {
            return Ok(Some(Self { context, running: Some(running), recovery_time: settings.recovery_time.0, measurement_began }));
        }
        let is_of_other_user = running.stop(ProgramStop::RunStopped).await;
        if !context.stop.is_cancelled() {
            let idle = InvalidReason::ProgramIdle { key: settings.begins_with_key.clone() };
            return Err(if is_of_other_user { InvalidReason::ProgramOfOtherUser } else { idle });
        }
        revoke_leases(context).await;
        Ok(None)
    }
}

#[async_trait]
impl LoadSource for ProgramLoad<'_> {
    fn may_end_early(&self) -> bool {
        true
    }

    fn measurement_began(&self) -> Nanos {
        self.measurement_began
    }

    fn instances(&self) -> Option<Arc<dyn fault::Instances>> {
        Some(Arc::clone(&self.running.as_ref()?.faults) as _)
    }

    fn calm_after_faults(&self) -> Duration {
        self.recovery_time
    }

    async fn generate(&mut self, over: &CancellationToken) {
        let Some(mut running) = self.running.take() else { return };
        over.run_until_cancelled(all_ended(&mut running.tasks)).await;
        // The load is over with the program's exit, however long the proxy takes to stop.
        over.cancel();
        let reason = if self.context.stop.is_cancelled() { ProgramStop::RunStopped } else { ProgramStop::LoadOver };
        if running.stop(reason).await {
            tracing::warn!("the proxy has closed connections because they came from a different user than the one who runs ticketcd");
        }
    }

    async fn close(self: Box<Self>) -> Result<Option<OpenShop>, InvalidReason> {
        revoke_leases(self.context).await;
        Ok(None)
    }
}

/// The proxy reaches the members as any load does: faults of client links are between it and them.
async fn start_proxy(
    plan: ProgramPart<'_>,
    context: &RunContext<'_>,
    instances: &Arc<Instances>,
    gates: &Arc<Gates>,
) -> Result<Proxy, InvalidReason> {
    let exec = plan.exec;
    let testbed = &context.testbed;
    let mut listed = Vec::new();
    if let Some(client) = context.direct.first() {
        listed = client.member_list(HEALTH_TIMEOUT).await.map_err(failed(RunStep::Connect))?;
    }
    if let Some(other) = listed.iter().flat_map(|member| &member.client_urls).find(|url| !exec.urls.contains(url)) {
        return Err(failed(RunStep::StartProgram)(format!("a member advertises {other}, which bypasses the proxy")));
    }
    let members = testbed.members().map(|member| testbed.access(member, Route::Load).map(|access| access.endpoint));
    let instances = Arc::clone(instances);
    let options = Options {
        members: members.try_collect().map_err(failed(RunStep::Connect))?,
        begins_with_key: plan.settings.begins_with_key.as_str().into(),
        is_load: exec.web_shop.is_none(),
        collected: Some(context.collectors.collector_progress()),
        process_of: own_process,
        instance_of: Arc::new(move |process| instances.identify(process)),
        gates: Arc::clone(gates),
        tls: tls(&security(context)?).transpose().map_err(failed(RunStep::StartProgram))?,
    };
    Proxy::start(&context.resources.proxy_ports, options, context.sink.clone()).map_err(failed(RunStep::StartProgram))
}

fn security(context: &RunContext<'_>) -> Result<Security, InvalidReason> {
    Ok(context.testbed.access(MemberIndex(0), Route::Load).map_err(failed(RunStep::Connect))?.security)
}

/// The proxy presents the members' certificate to the program, and all instances share one client certificate.
fn tls(security: &Security) -> Option<std::io::Result<Tls>> {
    let authority = security.ca_certificate.as_deref()?;
    let (certificate, key) = local::member_identity(authority);
    let client = (security.certificate.as_deref()?, security.key.as_deref()?);
    Some(Tls::new(&TlsFiles { authority, member: (&certificate, &key), client }))
}

/// The program gets the variables of etcdctl. Those that this cluster does not need are removed: they are about another one.
fn launch(plan: ProgramPart<'_>, context: &RunContext<'_>) -> Result<Launch, InvalidReason> {
    let exec = plan.exec;
    let Security { user, ca_certificate, certificate, key, .. } = security(context)?;
    let (user, password) = user.unzip();
    if let Some(password) = &password {
        secrets::add(variables::PASSWORD, password);
    }
    let mut environment = vec![
        ("ETCDCTL_ENDPOINTS", Some(exec.urls.join(","))),
        (variables::USER, user),
        (variables::PASSWORD, password),
        ("ETCDCTL_DISCOVERY_SRV", None),
    ];
    let files = [("ETCDCTL_CACERT", ca_certificate), ("ETCDCTL_CERT", certificate), ("ETCDCTL_KEY", key)];
    environment.extend(files.map(|(name, path)| (name, path.map(|path| path.display().to_string()))));
    Ok(Launch {
        supervisor: plan.supervisor.to_owned(),
        command: exec.command.clone(),
        endpoints: exec.urls.clone(),
        environment,
        settings: plan.settings.clone(),
        logs: plan.directory.join("instances"),
        sink: context.sink.clone(),
    })
}

/// Cancel safe.
async fn all_ended(tasks: &mut JoinSet<()>) {
    while tasks.join_next().await.is_some() {}
}

/// A lease that expired during the audit would change the members while they are compared.
async fn revoke_leases(context: &RunContext<'_>) {
    let Some(client) = context.direct.first() else { return };
    // A member that is down is reported by the audit.
    let leases = client.leases(SEED_TIMEOUT).await.unwrap_or_default();
    let mut workers = JoinSet::new();
    for ids in leases.chunks(leases.len().div_ceil(REVOKING_WORKERS).max(1)).map(<[i64]>::to_vec) {
        let mut caller = context.caller(SEED_TIMEOUT);
        workers.spawn(boxed(async move {
            for id in ids {
                let outcome = caller.call(Purpose::Settle, &[], Request::LeaseRevoke { id }).await;
                if matches!(outcome, CallOutcome::Unknown { .. }) {
                    break;
                }
            }
            caller.close().await;
        }));
    }
    workers.join_all().await;
}
