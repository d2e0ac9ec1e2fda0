//! The user's command: it creates the pods of a run, starts the coordinator, and receives the record.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Child;
use std::sync::Arc;
use std::thread;
use std::time::Instant;

use ticketcd_base::printable;
use ticketcd_base::settings::units::Bound;
use ticketcd_base::terminal::announce;
use ticketcd_history::run_info::{EtcdInfo, PodInfo};
use ticketcd_history::{MemberIndex, io_reason};
use ticketcd_testbed::net::control::Token;
use ticketcd_testbed::testbed::kubernetes::manifests::{COORDINATOR, Manifests};
use ticketcd_testbed::testbed::kubernetes::{
    self, Deployment, Kubectl, KubernetesError, Layout, Pod, RelayError, SILENCE_MAX, UNUSED_TIMEOUT,
};
use ticketcd_testbed::testbed::{Capability, Cluster, CoordinatorSite, Kubernetes, Prepared, TestbedError};
use tokio_util::sync::CancellationToken;

use super::api::Api;
use super::existing::ExistingPods;
use super::inbox::Inbox;
use super::protocol::{FromCoordinator, HEARTBEAT, Job, Order, Outbox, ToCoordinator, VERSION};
use super::{loss, mirror};
use crate::run::plan::Draft;
use crate::run::{Recorded, RunError, RunOptions, directory, interrupt, note_left_out};
use crate::scenario::Scenario;
use crate::tasks::blocking;

impl From<KubernetesError> for RunError {
    fn from(error: KubernetesError) -> Self {
        if error.is_rejection() { Self::Refused(error.to_string()) } else { TestbedError::from(error).into() }
    }
}

/// The objects that a run would create, as one list. Kubernetes is not asked.
///
/// # Errors
/// What the run would be refused for.
pub(in crate::run) fn manifests(draft: &mut Draft) -> Result<serde_json::Value, RunError> {
    Ok(plan_objects(draft, &Token::random())?.list())
}

/// Makes a run, and copies its record into a directory of this machine. Without `interrupted` it watches for Ctrl-C by itself.
pub(in crate::run) async fn launch(mut draft: Draft, interrupted: Option<CancellationToken>) -> Result<Recorded, RunError> {
    if draft.options().page.is_some() {
        return Err(RunError::Refused("--live shows a run on this machine, and this one runs on Kubernetes".to_owned()));
    }
    let token = Token::random();
    let manifests = plan_objects(&mut draft, &token)?;
    let directory = directory::create_for(draft.options().directory.as_deref(), &draft.scenario().name)?;
    let is_default_directory = draft.options().directory.is_none();
    let job = if interrupted.is_none() { Job::RunAlone } else { Job::RunOneOfMany };
    let interrupted = interrupted.unwrap_or_default();
    let watch = || interrupt::watch(interrupted.clone(), "stopping the load, fetching what was recorded and deleting the pods");
    let watching = (job == Job::RunAlone).then(watch).transpose();
    let watching = watching.map_err(|error| RunError::Internal(format!("cannot watch for Ctrl-C: {}", io_reason(&error))))?;
    let launch = Launch { draft, manifests, token, job, directory: Some(directory.clone()), interrupted: interrupted.clone() };
    let conducted = blocking(move || launch.execute()).await?.map(drop);
    if let Some(watching) = watching {
        watching.abort();
    }
    if mirror::has_record(&directory) {
        return Ok(Recorded { directory, conducted });
    }
    if is_default_directory {
        // It is empty, unless the coordinator was lost at once.
        let _ = std::fs::remove_dir(&directory);
    }
    // Ctrl-C ends a `kubectl` too, whose failure says nothing then.
    Err(conducted.err().filter(|_| !interrupted.is_cancelled()).unwrap_or(RunError::Interrupted))
}

/// Starts the pods of a scenario only to find out about its etcd.
pub(in crate::run) async fn describe(scenario: &Scenario) -> Result<Prepared, RunError> {
    let Served { etcd, survives_quorum_loss } = without_run(&scenario.name, scenario.cluster.clone(), Job::Describe).await?;
    let capabilities = kubernetes::capabilities(&scenario.cluster).with(Capability::LoseQuorum, survives_quorum_loss);
    Ok(kubernetes::described(&scenario.cluster, capabilities, etcd.ok_or(RunError::Interrupted)?))
}

/// Removes the keys below a prefix from the existing cluster of a scenario. It takes a pod: only that reaches the members and has the Secret.
/// `quota` replaces the scenario's, and `is_confirmed` includes the keys that no marker vouches for.
///
/// # Errors
/// When the scenario names no such cluster, or the keys could not be removed.
pub async fn clean(scenario: &Scenario, prefix: String, quota: Option<Bound>, is_confirmed: bool) -> Result<(), RunError> {
    let mut cluster = scenario.cluster.clone();
    if !cluster.exists() || cluster.backend.coordinator_site() != CoordinatorSite::Pod {
        return Err(RunError::Refused(
            "the scenario does not specify an existing cluster on Kubernetes: use `ticketcd dataset clean`".to_owned(),
        ));
    }
    let external = cluster.external.get_or_insert_default();
    external.prefix = Some(prefix);
    external.quota = quota.or(external.quota);
    external.allow.clear();
    without_run(&scenario.name, cluster, Job::Clean { is_confirmed }).await.map(drop)
}

/// Starts the pods of a cluster for a job that records nothing.
async fn without_run(name: &str, cluster: Cluster, job: Job) -> Result<Served, RunError> {
    let mut draft = Draft::new(RunOptions::new(Scenario { cluster, ..Scenario::new(name) }, 0, None));
    let token = Token::random();
    let manifests = plan_objects(&mut draft, &token)?;
    let interrupted = CancellationToken::new();
    let watching = interrupt::watch(interrupted.clone(), "deleting the pods").map_err(|error| RunError::Internal(io_reason(&error)))?;
    let launch = Launch { draft, manifests, token, job, directory: None, interrupted };
    let served = blocking(move || launch.execute()).await?;
    watching.abort();
    served
}

/// Rejects what pods cannot do, and then describes the objects to create.
fn plan_objects(draft: &mut Draft, token: &Token) -> Result<Manifests, RunError> {
    let capabilities = kubernetes::capabilities(&draft.scenario().cluster);
    let may_skip = draft.options().skip_unavailable_faults;
    if !draft.scenario().cluster.exists() {
        if may_skip {
            note_left_out(&draft.skip_unavailable(&capabilities));
        }
        draft.check_capabilities(&capabilities)?;
    } else if !may_skip {
        // The other checks need the number of members, which only the coordinator knows for an existing cluster.
        draft.check_faults(&capabilities)?;
    }
    let scenario = draft.scenario();
    // Waits for a cluster that does not recover take minutes, and the record has yet to be fetched.
    let deadline = 2 * (UNUSED_TIMEOUT + scenario.predicted());
    Ok(Manifests::new(&scenario.cluster, scenario.load.drivers.unwrap_or(0), deadline, token.digest())?)
}

struct Launch {
    draft: Draft,
    manifests: Manifests,
    token: Token,
    job: Job,
    /// Where the record goes.
    directory: Option<PathBuf>,
    interrupted: CancellationToken,
}

/// What was found out about the cluster.
struct Served {
    /// Set if that was the job.
    etcd: Option<EtcdInfo>,
    survives_quorum_loss: bool,
}

impl Launch {
    /// It blocks.
    fn execute(mut self) -> Result<Served, RunError> {
        let kubectl = Kubectl::of(&self.manifests.settings)?;
        let Kubectl { context, server, namespace, .. } = &kubectl;
        if self.job != Job::RunOneOfMany {
            announce(&format!("Kubernetes context {context} ({server}), namespace {namespace}"));
        }
        let settings = Kubernetes { context: Some(context.clone()), namespace: Some(namespace.clone()), ..self.manifests.settings.clone() };
        self.draft.pin_kubernetes(settings);
        Deployment::check_permissions(&kubectl, self.draft.scenario().cluster.deletes_pods())?;
        let existing = ExistingPods::find(&kubectl, &self.draft)?;
        self.manifests.nodes_of_existing = existing.pods.iter().map(|pod| pod.node().to_owned()).collect();

        let deployment = Deployment::create(kubectl.clone(), self.manifests.clone())?;
        if self.job == Job::RunAlone {
            announce(&format!("starting the pods of {}", self.manifests.name));
        }
        let pods = deployment.await_pods(&self.interrupted)?;
        let order = self.order(&pods, &existing, &kubectl.zones(pods.iter().chain(&existing.pods)))?;
        let coordinator = kubectl.exec(pods.first().map_or("", Pod::name), COORDINATOR, &["ticketcd", "pod", "coordinate"])?;
        let ExistingPods { guard, survives_quorum_loss, .. } = existing;
        let api = Arc::new(Api::new(deployment, pods, guard));
        let mut stream = Stream::new(coordinator)?;
        let served = self.serve_coordinator(&stream, order, &api);
        stream.is_silent = served.as_ref().is_err_and(|error| error.kind() == ErrorKind::TimedOut);
        let served = served.map_err(|error| loss::cause(&api, &error));
        let is_silent = stream.is_silent;
        drop(stream);
        let directory = self.directory.as_deref();
        let scenario = self.draft.scenario();
        let keys = directory.and_then(|directory| loss::settle_keys(&api, scenario, directory, is_silent, &self.interrupted));
        let etcd = match served {
            Ok(outcome) => outcome?,
            Err(cause) => loss::record(directory, &cause, keys).map(|()| None)?,
        };
        Ok(Served { etcd, survives_quorum_loss })
    }

    /// `pods` are those of the run: the coordinator, the members, the drivers.
    fn order(&self, pods: &[Pod], existing: &ExistingPods, zones: &BTreeMap<String, String>) -> Result<Order, RunError> {
        let RunOptions { scenario, seed, skip_unavailable_faults, fail_fast, checks_thoroughly, only_online_checks, is_verbose, .. } =
            self.draft.options().clone();
        let mut addresses = pods.iter().filter_map(Pod::address);
        let coordinator = addresses.next().ok_or_else(|| RunError::Internal("the coordinator has no address".to_owned()))?;
        let members = addresses.by_ref().take(if scenario.cluster.exists() { 0 } else { scenario.cluster.members.into() }).collect();
        let port = self.manifests.settings.port;
        let client_address = |pod: &Pod| Some((pod.name().to_owned(), SocketAddr::new(pod.address()?, port)));
        let info = |(role, pod): (String, &Pod)| PodInfo {
            role,
            name: pod.name().to_owned(),
            node: pod.node().to_owned(),
            zone: zones.get(pod.node()).cloned(),
        };
        let of_existing = (0..).map(MemberIndex).map(MemberIndex::name).zip(&existing.pods);
        let layout = Layout {
            coordinator,
            members,
            drivers: addresses.collect(),
            token: self.token.clone(),
            existing: existing.pods.iter().filter_map(client_address).collect(),
            survives_quorum_loss: existing.survives_quorum_loss,
        };
        Ok(Order {
            scenario: scenario.to_toml(),
            listed_events: scenario.listed_events(),
            skipped: scenario.skipped.0.clone(),
            seed,
            skip_unavailable_faults,
            fail_fast,
            checks_thoroughly,
            only_online_checks,
            is_verbose,
            job: self.job,
            layout,
            pods: pods.iter().map(|pod| (pod.role(), pod)).chain(of_existing).map(info).collect(),
        })
    }

    /// Serves the coordinator until it is done, and returns how that went. Fails when the stream does.
    fn serve_coordinator(&self, stream: &Stream, order: Order, api: &Arc<Api>) -> io::Result<Result<Option<EtcdInfo>, RunError>> {
        let version: String = stream.input.receive()?;
        if version != VERSION {
            let other =
                format!("the image has ticketcd {}, and this is {VERSION}: use an image of this version", printable::cell(&version));
            return Ok(Err(RunError::Refused(other)));
        }
        stream.output.send(&ToCoordinator::Order(Box::new(order)))?;
        let served = CancellationToken::new();
        let _serving = served.clone().drop_guard();
        let (interrupted, output) = (self.interrupted.clone(), stream.output.clone());
        thread::spawn(move || beat(&output, &interrupted, &served));
        let mut etcd = None;
        loop {
            match stream.input.receive()? {
                FromCoordinator::File { name, offset } => {
                    let bytes = stream.input.receive_bytes()?;
                    let directory = self.directory.as_deref().ok_or(ErrorKind::InvalidData)?;
                    if let Err(error) = mirror::apply(directory, &name, offset, &bytes) {
                        return Ok(Err(RunError::Unrecordable { directory: directory.to_owned(), error }));
                    }
                }
                FromCoordinator::Request(number, request) => {
                    let api = Arc::clone(api);
                    let output = stream.output.clone();
                    // Several pods may be awaited at the same time.
                    thread::spawn(move || {
                        let response = api.respond(request).map_err(|error| RelayError::Failed(error.to_string()));
                        // The last holder deletes the pods, which must not be left to a thread that nobody waits for.
                        drop(api);
                        output.send(&ToCoordinator::Response(number, response))
                    });
                }
                FromCoordinator::Etcd(described) => etcd = Some(described),
                FromCoordinator::Heartbeat => {}
                FromCoordinator::Done(outcome) => return Ok(outcome.map(|()| etcd).map_err(RunError::from)),
            }
        }
    }
}

/// Shows the coordinator that the command is there, and passes Ctrl-C on. A stream that broke is noticed by its reader.
fn beat(coordinator: &Outbox, interrupted: &CancellationToken, served: &CancellationToken) -> io::Result<()> {
    while !served.is_cancelled() {
        coordinator.send(if interrupted.is_cancelled() { &ToCoordinator::Interrupt } else { &ToCoordinator::Heartbeat })?;
        thread::sleep(HEARTBEAT);
    }
    Ok(())
}

/// The standard input and output of the coordinator, through `kubectl exec`.
struct Stream {
    kubectl: Child,
    input: Inbox,
    output: Outbox,
    /// Whether the coordinator was given up, because nothing came from it any more.
    is_silent: bool,
}

impl Stream {
    fn new(mut kubectl: Child) -> Result<Self, RunError> {
        let pipes = kubectl.stdout.take().zip(kubectl.stdin.take());
        let (input, output) = pipes.ok_or_else(|| RunError::Internal("kubectl has no pipes".to_owned()))?;
        Ok(Self { kubectl, input: Inbox::new(input), output: Outbox::new(output), is_silent: false })
    }
}

impl Drop for Stream {
    /// Ends a coordinator that is not done yet, and waits a while for that unless it is silent.
    fn drop(&mut self) {
        if !self.is_silent {
            self.output.close();
            let deadline = Instant::now() + SILENCE_MAX;
            while Instant::now() < deadline && self.input.receive_bytes().is_ok() {}
        }
        // It has usually exited, and neither changes how the run went.
        let _ = self.kubectl.kill();
        let _ = self.kubectl.wait();
    }
}
