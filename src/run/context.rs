//! The state that the phases of a run share: a healthy testbed that is described in `run.json`, and the tasks that observe it.

use std::fmt::Display;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use ticketcd_base::settings::units;
use ticketcd_client::etcd::audit::read_snapshot;
use ticketcd_client::etcd::collector::Collectors;
use ticketcd_client::etcd::maintainer::Maintainer;
use ticketcd_client::etcd::metrics::{MetricsReader, Source};
use ticketcd_client::etcd::probe::Prober;
use ticketcd_client::etcd::roll_call::{RollCall, is_majority_lost};
use ticketcd_client::etcd::sampler::{NotInTime, Sampler, View};
use ticketcd_client::etcd::{Client, ClientError, CollectedRange, RecordingClient, Watches};
use ticketcd_client::record::{DriverQueue, Sink};
use ticketcd_history::event::{Event, Phase, PhaseBegan};
use ticketcd_history::invalid::{InvalidReason, NeverHealthy, RunStep};
use ticketcd_history::run_dir::RunDir;
use ticketcd_history::run_info::{MemberInfo, RunInfo};
use ticketcd_history::snapshot::SnapshotStage;
use ticketcd_history::store::Feature;
use ticketcd_history::{MemberIndex, Revision, nanos};
use ticketcd_judge::explain::Explain as _;
use ticketcd_load::workload::SeedError;
use ticketcd_model::Keyspace;
use ticketcd_shop::dataset::{Catalogue, RETRY_TIMEOUT, Target};
use ticketcd_testbed::fault::{grow, make_leader};
use ticketcd_testbed::testbed::{Cluster, Route, StartOptions, Testbed, TestbedError};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::host;
use super::plan::{StartPart, write_info};
use super::resources::Resources;
use crate::drivers::{Drivers, Placement};
use crate::tasks::{OwnThread, spawn};

/// How long the members get to elect a leader when the cluster is new, and after everything was healed.
pub(super) const HEALTH_TIMEOUT: Duration = Duration::from_secs(60);

/// The timeout for a request that writes keys before the load, or removes them at the end.
pub(super) const SEED_TIMEOUT: Duration = Duration::from_secs(10);

/// How long the removal of keys is tried without a majority. It can succeed only if the cluster has members that the run does not know.
const NO_MAJORITY_TIMEOUT: Duration = Duration::from_secs(2);

/// How long the keys of a snapshot are still read once the run is stopped.
const STOPPED_READING_TIMEOUT: Duration = Duration::from_secs(10);

/// The revision at which the collectors begin on a new cluster.
const FIRST_REVISION: Revision = 1;

/// A run on a testbed that is up, with everything that observes it. It has no settings: each phase gets its own part of the plan.
pub(super) struct RunContext<'run> {
    pub(super) resources: &'run Resources,
    pub(super) control: &'run OwnThread,
    pub(super) sink: Sink,
    /// Ends the load early: on Ctrl-C, when a check reports a violation, or when the history cannot be written.
    pub(super) stop: CancellationToken,
    /// Whether the cluster failed to recover from a fault within the time allowed.
    pub(super) is_unrecovered: AtomicBool,
    pub(super) testbed: Arc<Testbed>,
    /// The harness's own clients, which bypass the link proxies.
    pub(super) direct: Vec<Client>,
    pub(super) sampler: Sampler,
    pub(super) collectors: Collectors,
    metrics: MetricsReader,
    roll_call: OnceLock<RollCall>,
    /// Samples this machine.
    host: AbortOnDropHandle<()>,
    _database_sizes: AbortOnDropHandle<()>,
    /// The clients' watches, if a workload that this process runs has any.
    pub(super) watches: Option<Watches>,
    /// The drivers, if the load runs in other processes.
    pub(super) drivers: Option<Arc<Drivers>>,
}

/// Why the keys of a snapshot were not read.
#[derive(Debug, thiserror::Error)]
pub(super) enum SnapshotNotRead {
    #[error(transparent)]
    Request(#[from] ClientError),
    #[error("the run was stopped")]
    Stopped,
}

/// Returns a function for `map_err` that reports an error as a failure of `step`.
pub(super) fn failed<E: Display>(step: RunStep) -> impl Fn(E) -> InvalidReason {
    move |error| InvalidReason::StepFailed { step, detail: error.to_string() }
}

/// Converts the result of seeding. Returns `None` if the run was stopped in the meantime, because that does not make it invalid.
pub(super) fn unless_stopped<T>(seeded: Result<T, SeedError>) -> Result<Option<T>, InvalidReason> {
    match seeded {
        Ok(seeded) => Ok(Some(seeded)),
        Err(SeedError::Stopped) => Ok(None),
        Err(SeedError::Login(error)) => Err(failed(RunStep::Connect)(error)),
        Err(SeedError::Prepare(error)) => Err(failed(RunStep::PrepareStock)(error)),
        Err(error) => Err(failed(RunStep::Seed)(error)),
    }
}

/// Where keys are written before the load, or removed at the end. Lost members are left out, because each request would wait for them.
pub(super) fn target(mut clients: Vec<Client>, sink: Sink, stop: CancellationToken) -> Target {
    if is_majority_lost(&clients) {
        let clients = Vec::from_iter(clients.into_iter().min_by_key(Client::is_lost));
        return Target { clients, sink, timeout: NO_MAJORITY_TIMEOUT, retry_timeout: NO_MAJORITY_TIMEOUT, stop };
    }
    clients.retain(|client| !client.is_lost());
    Target { clients, sink, timeout: SEED_TIMEOUT, retry_timeout: RETRY_TIMEOUT, stop }
}

/// Starts the drivers of a run, or connects to their pods, if it has any. Each has its own queue in the recorder.
pub(super) async fn start_drivers(
    plan: &StartPart<'_>,
    resources: &Resources,
    queues: Vec<DriverQueue>,
    sink: &Sink,
) -> Result<Option<Arc<Drivers>>, InvalidReason> {
    if !plan.has_drivers {
        return Ok(None);
    }
    let placement = match resources.site.pod() {
        Some(in_pod) => Placement::Pods { addresses: in_pod.drivers.clone(), token: in_pod.token.clone() },
        None => Placement::Processes { program: plan.supervisor.to_owned() },
    };
    let throttle = resources.guard.as_ref().map(|guard| guard.throttle());
    let drivers = Drivers::start(placement, queues, throttle, sink).await.map_err(failed(RunStep::Start))?;
    Ok(Some(Arc::new(drivers)))
}

/// Starts the testbed, waits until it is healthy, begins to observe it, and writes `run.json`.
pub(super) async fn start_testbed<'run>(
    plan: &StartPart<'_>,
    resources: &'run Resources,
    control: &'run OwnThread,
    sink: Sink,
    drivers: Option<Arc<Drivers>>,
    stop: CancellationToken,
) -> Result<RunContext<'run>, InvalidReason> {
    // The live page can ask for a fault of any link. The proxies for that cost CPU time, so a live run is not a benchmark. On an existing
    // cluster its buttons need no proxy, and one would slow the load down.
    let is_live = resources.page.is_some() && !plan.cluster.exists();
    let mut options = StartOptions {
        log_directory: Some(RunDir::new(plan.directory).members()),
        awaited_log_texts: plan.faults.awaited_log_texts(),
        shape_peers: is_live || plan.faults.shapes_peers(),
        shape_clients: is_live || plan.faults.shapes_clients(),
        shape_disks: plan.faults.shapes_disks(),
        run_directory: Some(plan.directory.to_owned()),
        ..StartOptions::new(plan.supervisor.to_owned())
    };
    if let Some(urls) = plan.proxy_urls {
        options.listed_urls = urls.to_vec();
    }
    if let Some(in_pod) = resources.site.pod() {
        options.listen = in_pod.address;
    }
    let started = control.host(resources.prepared.start(options, sink.clone())).await;
    let testbed = Arc::new(started.map_err(failed(RunStep::Start))?);
    let context = observe(Arc::clone(&testbed), plan, resources, control, sink, drivers, stop).await;
    // Dropping a running testbed would block this thread until its members are gone, and with it the other runs of a series.
    if context.is_err() {
        testbed.stop().await;
    }
    context
}

/// Waits until the testbed is healthy, adds its members to `run.json`, and starts the tasks that observe it.
async fn observe<'run>(
    testbed: Arc<Testbed>,
    plan: &StartPart<'_>,
    resources: &'run Resources,
    control: &'run OwnThread,
    sink: Sink,
    drivers: Option<Arc<Drivers>>,
    stop: CancellationToken,
) -> Result<RunContext<'run>, InvalidReason> {
    let healthy = async {
        if plan.cluster.grows {
            let grown = grow(&testbed, prober(plan.cluster, plan.keys, Vec::new(), &sink), HEALTH_TIMEOUT).await;
            grown.map_err(|failure| failed(RunStep::Grow)(failure.in_words()))?;
        }
        // This fails immediately if a member exits, for example because of an unknown flag, instead of waiting for the timeout.
        testbed.await_healthy(HEALTH_TIMEOUT).await.map_err(|error| not_usable(&error))?;
        if let Some(leader @ units::Target::Member(index)) = plan.cluster.leader {
            let moved = make_leader(&testbed, MemberIndex(index), HEALTH_TIMEOUT).await;
            moved.map_err(|failure| failed(RunStep::Start)(format!("{leader} did not become the leader: {}", failure.in_words())))?;
        }
        let direct = testbed.clients(Route::Harness, 1).await.map_err(failed(RunStep::Connect))?;
        // The sampler has its own connections, so that no poll waits behind the collectors.
        let sampling = testbed.sampler(sink.clone());
        let sampler = control.host(sampling).await.map_err(failed(RunStep::Connect))?;
        let gaps = |late: NotInTime| InvalidReason::NeverHealthy(NeverHealthy::Gaps { waited: nanos(late.after), missing: late.missing });
        sampler.await_all_healthy(HEALTH_TIMEOUT).await.map_err(gaps)?;
        Ok((direct, sampler))
    };
    let (direct, sampler) = tokio::select! {
        healthy = healthy => healthy?,
        () = stop.cancelled() => return Err(InvalidReason::InterruptedBeforeHealthy),
    };
    let view = sampler.view();
    let mut members = Vec::new();
    for member in testbed.members() {
        let member_id = view.borrow().member(member).and_then(|view| view.status.as_ref()).map(|status| status.member_id);
        // Every healthy member has reported its id.
        let member_id = member_id.ok_or_else(|| failed(RunStep::Describe)(format!("{} did not report its id", member.name())))?;
        testbed.links().learn(member_id, member);
        let log = testbed.log(member).map(|log| log.strip_prefix(plan.directory).unwrap_or(log).display().to_string());
        let access = testbed.access(member, Route::Load).map_err(failed(RunStep::Describe))?;
        members.push(MemberInfo { name: member.name(), member_id, endpoint: access.endpoint.to_string(), log });
    }
    write_info(plan.directory, &RunInfo { members, ..plan.info.clone() }).map_err(failed(RunStep::Describe))?;
    let mut collected = if testbed.capabilities().collects_from_first_revision {
        CollectedRange::from(FIRST_REVISION)
    } else {
        let under_prefix = CollectedRange::under_prefix(plan.keys.prefix(), &direct, HEALTH_TIMEOUT).await;
        under_prefix.map_err(failed(RunStep::Connect))?
    };
    collected.previous = !plan.info.etcd.supports(Feature::KeyVersions);
    let collectors = Collectors::start(&direct, &sink, collected);
    let metrics = MetricsReader::start(metrics_sources(&testbed), &sink);
    let host = AbortOnDropHandle::new(spawn(host::watch(sink.clone(), resources.threads.clone())));
    let database_sizes = AbortOnDropHandle::new(spawn(follow_database_sizes(view, Arc::downgrade(&testbed))));
    let mut watches = None;
    if let Some(settings) = &plan.watches {
        // Watches take the load's route to a member, and are subject to the same faults.
        let clients = testbed.clients(Route::Load, 1).await.map_err(failed(RunStep::Connect))?;
        let progress = collectors.collector_progress();
        watches = Some(Watches::start_on(&plan.info.etcd, &clients, settings, plan.request_timeout, progress, &sink));
    }
    Ok(RunContext {
        resources,
        control,
        sink,
        stop,
        is_unrecovered: AtomicBool::new(false),
        testbed,
        direct,
        sampler,
        collectors,
        metrics,
        roll_call: OnceLock::new(),
        host,
        _database_sizes: database_sizes,
        watches,
        drivers,
    })
}

/// Lets the testbed's timeouts grow with the members' databases.
async fn follow_database_sizes(mut view: watch::Receiver<View>, testbed: Weak<Testbed>) {
    while view.changed().await.is_ok() {
        let Some(testbed) = testbed.upgrade() else { return };
        let view = view.borrow();
        for status in testbed.members().filter_map(|member| view.member(member)?.status.as_ref()) {
            testbed.note_database_size(status.database_bytes.unsigned_abs());
        }
    }
}

pub(super) fn prober(cluster: &Cluster, keys: &Keyspace, clients: Vec<Client>, sink: &Sink) -> Prober {
    Prober { clients, limits: cluster.limits(), keys: keys.clone(), sink: sink.clone() }
}

/// Converts the error of a testbed that did not become healthy into the reason why the run is invalid.
fn not_usable(error: &TestbedError) -> InvalidReason {
    InvalidReason::NeverHealthy(match error {
        TestbedError::ForeignProcess { member, pid } => return InvalidReason::ForeignProcess { member: *member, pid: *pid },
        TestbedError::Exited { member, exit, reason, .. } => NeverHealthy::Exited { member: *member, exit: *exit, reason: reason.clone() },
        TestbedError::NotHealthy { member, waited, reason } => {
            NeverHealthy::Unhealthy { member: *member, waited: nanos(*waited), reason: reason.clone() }
        }
        error => NeverHealthy::NotAsked { detail: error.to_string() },
    })
}

fn metrics_sources(testbed: &Testbed) -> Vec<Source> {
    // Behind a gateway, each request may reach a different member, and the difference between two members' counters means nothing.
    if testbed.capabilities().gateway.is_some() {
        return Vec::new();
    }
    let source = |member| {
        let access = testbed.access(member, Route::Harness).ok()?;
        let control = testbed.member(member).ok()?;
        Some(Source { endpoint: access.endpoint, security: access.security, incarnation: Box::new(move || control.incarnation()) })
    };
    testbed.members().filter_map(source).collect()
}

impl RunContext<'_> {
    /// Records that a phase begins.
    pub(super) async fn enter(&self, phase: Phase) {
        self.sink.record(Event::Phase(PhaseBegan { at: self.sink.now(), phase })).await;
        if phase == Phase::LoadOver {
            self.metrics.sample_now();
        }
    }

    /// Begins to give up on the members of an existing cluster that don't respond. The run's own faults must be over, because the
    /// recovery from them gets more time.
    pub(super) fn begin_roll_call(&self) {
        if !self.testbed.capabilities().owns_key_space {
            self.roll_call.get_or_init(|| RollCall::start(&self.direct));
        }
    }

    /// Returns once the run should end as soon as it can. A run that has shortened its own load takes the time to reach a verdict,
    /// unless the user presses Ctrl-C.
    pub(super) async fn hurried(&self) {
        self.stop.cancelled().await;
        if !self.is_hurried() {
            self.resources.interrupted.cancelled().await;
        }
    }

    pub(super) fn is_hurried(&self) -> bool {
        self.resources.interrupted.is_cancelled() || (self.stop.is_cancelled() && !self.resources.shortened.token.is_cancelled())
    }

    /// Records the keys of the snapshot that the members began with, if there is one. Ctrl-C cuts a long read short.
    pub(super) async fn read_snapshot(&self, stage: SnapshotStage, keys: &Keyspace) -> Result<(), SnapshotNotRead> {
        let Some(snapshot) = self.resources.prepared.snapshot() else { return Ok(()) };
        let given_up = async {
            self.hurried().await;
            tokio::time::sleep(STOPPED_READING_TIMEOUT).await;
        };
        tokio::select! {
            read = read_snapshot(stage, keys.prefix(), &snapshot.boundaries, &self.direct, &self.sink) => Ok(read?),
            () = given_up => Err(SnapshotNotRead::Stopped),
        }
    }

    pub(super) fn seed_target(&self) -> Target {
        target(self.direct.clone(), self.sink.clone(), self.stop.clone())
    }

    /// Tells the faults that wait for the sale, and the live page, what is on sale.
    pub(super) fn open_sale(&self, catalogue: &Catalogue) {
        if let Some(gate) = &self.resources.gate {
            gate.open(catalogue.stock());
        }
        if let Some(page) = &self.resources.page {
            page.sells(catalogue);
        }
    }

    /// Creates a recording client for the harness's own requests, which bypass the link proxies.
    pub(super) fn caller(&self, timeout: Duration) -> RecordingClient {
        RecordingClient::new(self.direct.clone(), MemberIndex(0), timeout, self.sink.clone())
    }

    /// Creates a client for maintenance requests, which bypass the link proxies.
    pub(super) fn maintainer(&self, cluster: &Cluster) -> Maintainer {
        let collected = self.collectors.collector_progress();
        let quota_bytes = cluster.quota_bytes();
        Maintainer { clients: self.direct.clone(), collected, quota_bytes, is_measured: true, sink: self.sink.clone() }
    }

    /// Clients that take the load's route to each member, over one connection.
    pub(super) async fn connect(&self) -> Result<Vec<Client>, InvalidReason> {
        self.testbed.clients(Route::Load, 1).await.map_err(failed(RunStep::Connect))
    }

    /// Closes the watches of the load, as [`Watches::close`] does. This is also the last step for the drivers.
    pub(super) async fn close_watches(&self, revision: Revision, grace: Duration) {
        if let Some(watches) = &self.watches {
            watches.close(revision, grace).await;
        }
        if let Some(drivers) = &self.drivers {
            drivers.finish(revision, grace).await;
        }
    }

    /// The version of etcd that each member runs. A fault may have replaced the releases that the members started with.
    pub(super) fn versions(&self) -> Vec<String> {
        let view = self.sampler.view().borrow().clone();
        let reported = |member| Some(view.member(member)?.status.as_ref()?.version()?.to_owned());
        let started = self.testbed.members().zip(self.resources.prepared.versions());
        started.map(|(member, version)| reported(member).unwrap_or_else(|| version.to_string())).collect()
    }

    /// Ends the tasks that observe the testbed, and returns it.
    pub(super) async fn stop_observing(self) -> Arc<Testbed> {
        self.close_watches(0, Duration::ZERO).await;
        self.collectors.stop().await;
        self.sampler.stop().await;
        self.metrics.stop().await;
        self.host.abort();
        // The task was aborted, so an error is expected.
        let _ = self.host.await;
        self.testbed
    }
}
