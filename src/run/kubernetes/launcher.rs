//! The user's command: it creates the pods of a run, starts the coordinator, and receives the record.

use std::io::{self, BufReader, ErrorKind};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout};
use std::sync::Arc;
use std::thread;

use ticketcd_history::invalid::InvalidReason;
use ticketcd_history::run_dir::RunDir;
use ticketcd_history::run_info::{EtcdInfo, PodInfo};
use ticketcd_history::{MemberIndex, io_reason};
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::api::Api;
use super::mirror;
use super::protocol::{FromCoordinator, Job, Order, Outbox, ToCoordinator, VERSION};
use crate::net::control::{self, Token};
use crate::printable;
use crate::run::setup::{blocking, check_capabilities};
use crate::run::{Recorded, RunError, RunOptions, directory, interrupt, note_left_out};
use crate::scenario::{Scenario, limits};
use crate::terminal::announce;
use crate::testbed::kubernetes::manifests::{COORDINATOR, Manifests};
use crate::testbed::kubernetes::{self, Deployment, Kubectl, KubernetesError, Pod, UNUSED_TIMEOUT};
use crate::testbed::{Cluster, Maintenance, Prepared, TestbedError};

impl From<KubernetesError> for RunError {
    fn from(error: KubernetesError) -> Self {
        TestbedError::from(error).into()
    }
}

/// The objects that a run would create, as one list. Kubernetes is not asked.
///
/// # Errors
/// What the run would be refused for.
pub fn manifests(mut options: RunOptions) -> Result<serde_json::Value, RunError> {
    Ok(plan(&mut options, &Token::random())?.list())
}

/// Makes a run, and copies its record into a directory of this machine. Without `interrupted` it watches for Ctrl-C by itself.
pub(in crate::run) async fn launch(mut options: RunOptions, interrupted: Option<CancellationToken>) -> Result<Recorded, RunError> {
    if options.page.is_some() {
        return Err(RunError::Refused("--live shows a run on this machine, and this one runs on Kubernetes".to_owned()));
    }
    let token = Token::random();
    let manifests = plan(&mut options, &token)?;
    let directory = directory::create_for(options.directory.as_deref(), &options.scenario.name)?;
    let is_default_directory = options.directory.is_none();
    let job = if interrupted.is_none() { Job::RunAlone } else { Job::RunOneOfMany };
    let interrupted = interrupted.unwrap_or_default();
    let watch = || interrupt::watch(interrupted.clone(), "stopping the load, fetching what was recorded and deleting the pods");
    let watching = (job == Job::RunAlone).then(watch).transpose();
    let watching = watching.map_err(|error| RunError::Internal(format!("cannot watch for Ctrl-C: {}", io_reason(&error))))?;
    let launch = Launch { options, manifests, token, job, directory: Some(directory.clone()), interrupted: interrupted.clone() };
    let conducted = blocking(move || launch.carry_out()).await?.map(drop);
    if let Some(watching) = watching {
        watching.abort();
    }
    if has_record(&directory) {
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
    let only_cluster = Scenario { cluster: scenario.cluster.clone(), ..Scenario::new(&scenario.name) };
    let mut options = RunOptions::new(only_cluster, 0, None);
    let token = Token::random();
    let manifests = plan(&mut options, &token)?;
    let interrupted = CancellationToken::new();
    let watching = interrupt::watch(interrupted.clone(), "deleting the pods").map_err(|error| RunError::Internal(io_reason(&error)))?;
    let launch = Launch { options, manifests, token, job: Job::Describe, directory: None, interrupted };
    let etcd = blocking(move || launch.carry_out()).await?;
    watching.abort();
    Ok(kubernetes::described(&scenario.cluster, etcd?.ok_or(RunError::Interrupted)?))
}

/// Rejects what pods cannot do, before anything is created.
fn plan(options: &mut RunOptions, token: &Token) -> Result<Manifests, RunError> {
    let scenario = &mut options.scenario;
    let capabilities = kubernetes::capabilities(&scenario.cluster);
    // How many members an existing cluster has is known to the coordinator only.
    if options.skip_unavailable_faults && !scenario.cluster.exists() {
        note_left_out(&scenario.leave_out_unavailable(&capabilities));
    }
    if !scenario.cluster.exists() {
        check_capabilities(scenario, options.seed, &capabilities)?;
    } else if !options.skip_unavailable_faults {
        scenario.fault_plan(options.seed).check(&capabilities)?;
    }
    // Waits for a cluster that does not recover take minutes, and the record has yet to be fetched.
    let deadline = 2 * (UNUSED_TIMEOUT + scenario.predicted());
    Ok(Manifests::new(&scenario.cluster, scenario.load.drivers.unwrap_or(0), deadline, token.digest())?)
}

fn has_record(directory: &Path) -> bool {
    let run = RunDir::new(directory);
    run.read_info().is_ok() && run.history().exists()
}

struct Launch {
    options: RunOptions,
    manifests: Manifests,
    token: Token,
    job: Job,
    /// Where the record goes.
    directory: Option<PathBuf>,
    interrupted: CancellationToken,
}

impl Launch {
    /// Returns the cluster's etcd, if that was the job. It blocks.
    fn carry_out(mut self) -> Result<Option<EtcdInfo>, RunError> {
        let kubectl = Kubectl::of(&self.manifests.settings)?;
        let Kubectl { context, server, namespace } = &kubectl;
        if self.job != Job::RunOneOfMany {
            announce(&format!("Kubernetes context {context} ({server}), namespace {namespace}"));
        }
        // The record names where the run was, and a rerun goes there again.
        let cluster = &mut self.options.scenario.cluster;
        let settings = cluster.kubernetes.insert(self.manifests.settings.clone());
        settings.context = Some(context.clone());
        settings.namespace = Some(namespace.clone());
        let deletes_pods = cluster.external.as_ref().is_some_and(|external| external.allow.contains(&Maintenance::DeletePod));
        Deployment::check_permissions(&kubectl, deletes_pods)?;
        let existing = existing_pods(&kubectl, cluster, deletes_pods)?;
        let deletable = cluster.selector().filter(|_| deletes_pods).map(str::to_owned);

        let deployment = Deployment::create(kubectl.clone(), self.manifests.clone())?;
        if self.job == Job::RunAlone {
            announce(&format!("starting the pods of {}", self.manifests.name));
        }
        let pods = deployment.await_pods(&self.interrupted)?;
        let order = self.order(&pods, &existing)?;
        let coordinator = kubectl.exec(pods.first().map_or("", Pod::name), COORDINATOR, &["ticketcd", "pod", "coordinate"])?;
        let api = Arc::new(Api { kubectl, deployment, pods, deletable, deleted: Default::default() });
        let mut stream = Stream::of(coordinator)?;
        match self.follow(&mut stream, order, &api) {
            Ok(outcome) => outcome,
            Err(error) => self.note_loss(&api, &error).map(|()| None),
        }
    }

    /// `pods` are those of the run: the coordinator, the members, the drivers.
    fn order(&self, pods: &[Pod], existing: &[Pod]) -> Result<Order, RunError> {
        let RunOptions { scenario, seed, skip_unavailable_faults, fail_fast, only_checks, .. } = self.options.clone();
        let mut addresses = pods.iter().filter_map(Pod::address);
        let address = addresses.next().ok_or_else(|| RunError::Internal("the coordinator has no address".to_owned()))?;
        let members = addresses.by_ref().take(if scenario.cluster.exists() { 0 } else { scenario.cluster.members.into() }).collect();
        let port = self.manifests.settings.port;
        let client_address = |pod: &Pod| Some((pod.name().to_owned(), SocketAddr::new(pod.address()?, port)));
        let info = |(role, pod): (String, &Pod)| PodInfo { role, name: pod.name().to_owned(), node: pod.node().to_owned() };
        let of_existing = (0..).map(MemberIndex).map(MemberIndex::name).zip(existing);
        Ok(Order {
            scenario: scenario.to_toml(),
            seed,
            skip_unavailable_faults,
            fail_fast,
            only_checks,
            job: self.job,
            token: self.token.clone(),
            address,
            members,
            drivers: addresses.collect(),
            existing: existing.iter().filter_map(client_address).collect(),
            pods: pods.iter().map(|pod| (pod.role(), pod)).chain(of_existing).map(info).collect(),
        })
    }

    /// Serves the coordinator until it is done, and returns how that went. Fails when the stream does.
    fn follow(&self, stream: &mut Stream, order: Order, api: &Arc<Api>) -> io::Result<Result<Option<EtcdInfo>, RunError>> {
        let version: String = control::receive(&mut stream.input)?;
        if version != VERSION {
            let other =
                format!("the image has ticketcd {}, and this is {VERSION}: use an image of this version", printable::cell(&version));
            return Ok(Err(RunError::Refused(other)));
        }
        stream.output.send(&ToCoordinator::Order(Box::new(order)))?;
        let _passing_on = AbortOnDropHandle::new(Handle::current().spawn(pass_on(self.interrupted.clone(), stream.output.clone())));
        let mut etcd = None;
        loop {
            match control::receive(&mut stream.input)? {
                FromCoordinator::File { name, offset } => {
                    let bytes = control::receive_bytes(&mut stream.input)?;
                    let directory = self.directory.as_deref().ok_or(ErrorKind::InvalidData)?;
                    if let Err(error) = mirror::apply(directory, &name, offset, &bytes) {
                        return Ok(Err(RunError::NotCarriedOut(format!(
                            "cannot record in {}: {}",
                            directory.display(),
                            io_reason(&error)
                        ))));
                    }
                }
                FromCoordinator::Request(number, request) => {
                    let api = Arc::clone(api);
                    let output = stream.output.clone();
                    // Several pods may be awaited at the same time.
                    thread::spawn(move || {
                        let response = api.respond(request);
                        // The last holder deletes the pods, which must not be left to a thread that nobody waits for.
                        drop(api);
                        output.send(&ToCoordinator::Response(number, response))
                    });
                }
                FromCoordinator::Etcd(described) => etcd = Some(described),
                FromCoordinator::Done(outcome) => return Ok(outcome.map(|()| etcd).map_err(RunError::from)),
            }
        }
    }

    /// The stream to the coordinator broke: what there is of the record is that of an invalid run.
    fn note_loss(&self, api: &Api, error: &io::Error) -> Result<(), RunError> {
        let disruptions = api.deployment.disruptions(&api.pods).unwrap_or_default();
        let disruption = disruptions.into_iter().find(|disruption| disruption.role == COORDINATOR).map(|disruption| disruption.detail);
        let detail = disruption.unwrap_or_else(|| match error.kind() {
            ErrorKind::InvalidData => "its image has another build of ticketcd".to_owned(),
            _ => "the connection to it ended".to_owned(),
        });
        let Some(directory) = self.directory.as_deref().filter(|directory| has_record(directory)) else {
            return Err(KubernetesError::NotStarted { role: COORDINATOR.to_owned(), reason: detail }.into());
        };
        let marked = mirror::mark_invalid(directory, InvalidReason::PodLost { role: COORDINATOR.to_owned(), detail });
        marked.map_err(|error| RunError::NotCarriedOut(format!("cannot record in {}: {}", directory.display(), io_reason(&error))))
    }
}

async fn pass_on(interrupted: CancellationToken, coordinator: Outbox) {
    interrupted.cancelled().await;
    // A stream that broke is noticed by its reader.
    let _ = coordinator.send(&ToCoordinator::Interrupt);
}

/// The pods that the selector of a cluster matches; none without a selector.
fn existing_pods(kubectl: &Kubectl, cluster: &Cluster, are_deleted: bool) -> Result<Vec<Pod>, RunError> {
    let Some(selector) = cluster.selector() else { return Ok(Vec::new()) };
    let pods = kubectl.pods(selector)?;
    if !u8::try_from(pods.len()).is_ok_and(|count| limits::MEMBERS.contains(&count)) {
        let (count, namespace, most) = (pods.len(), &kubectl.namespace, limits::MEMBERS.end());
        let matched = format!("{selector} matches {count} pods in the namespace {namespace}, and an etcd cluster has 1 to {most} members");
        return Err(RunError::Refused(format!("{matched}: check --selector and --namespace")));
    }
    if let Some(pod) = pods.iter().find(|pod| pod.address().is_none()) {
        return Err(RunError::NotCarriedOut(format!("the pod {} is not running: a run needs every member that it selects", pod.name())));
    }
    if let Some(pod) = pods.iter().find(|pod| are_deleted && !pod.survives_deletion()) {
        let needed = "only a pod of a StatefulSet with a persistent volume comes back with its data";
        return Err(RunError::Refused(format!("the pod {} must not be deleted: {needed}. Leave --allow delete-pod out", pod.name())));
    }
    Ok(pods)
}

/// The standard input and output of the coordinator, through `kubectl exec`.
struct Stream {
    kubectl: Child,
    input: BufReader<ChildStdout>,
    output: Outbox,
}

impl Stream {
    fn of(mut kubectl: Child) -> Result<Self, RunError> {
        let pipes = kubectl.stdout.take().zip(kubectl.stdin.take());
        let (input, output) = pipes.ok_or_else(|| RunError::Internal("kubectl has no pipes".to_owned()))?;
        Ok(Self { kubectl, input: BufReader::new(input), output: Outbox::new(output) })
    }
}

impl Drop for Stream {
    /// A coordinator that is not done yet removes its keys from an existing cluster before its pod is deleted.
    fn drop(&mut self) {
        self.output.close();
        // Neither changes how the run went.
        let _ = io::copy(&mut self.input, &mut io::sink());
        let _ = self.kubectl.wait();
    }
}
