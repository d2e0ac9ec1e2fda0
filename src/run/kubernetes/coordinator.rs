//! The coordinator: the run itself, in its pod.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use ticketcd_history::invalid::InvalidReason;
use ticketcd_history::run_info::PodInfo;
use tokio_util::sync::CancellationToken;

use super::api::ApiClient;
use super::mirror::Original;
use super::protocol::{FromCoordinator, Job, Order, Outbox, Request, ToCoordinator, VERSION};
use crate::net::control::{self, Token};
use crate::run::setup::blocking;
use crate::run::{RunError, RunOptions, record};
use crate::scenario;
use crate::testbed::kubernetes::manifests::{SECRET_DIRECTORY, WORK_DIRECTORY};
use crate::testbed::kubernetes::{DeletablePods, Disruption, MemberPods, UNUSED_TIMEOUT};
use crate::testbed::{Backend, Cluster, External, Maintenance, Prepared};

/// How far the copy of the run directory is behind, on a fast connection.
const MIRROR_INTERVAL: Duration = Duration::from_millis(500);

/// How long the first process of the pod may take to listen.
const HOLDER_TIMEOUT: Duration = Duration::from_secs(10);

/// What a run needs to know where it is conducted in a pod.
pub(in crate::run) struct InPod {
    /// Where the other pods reach this one.
    pub(in crate::run) address: IpAddr,
    pub(in crate::run) token: Token,
    pub(in crate::run) drivers: Vec<IpAddr>,
    pub(in crate::run) pods: Vec<PodInfo>,
    /// Where every pod of the load has the password of the etcd user.
    pub(in crate::run) password_file: Option<PathBuf>,
    /// Whether the run shows its progress.
    pub(in crate::run) is_alone: bool,
    api: Arc<ApiClient>,
}

impl InPod {
    /// Why the run is invalid: the pods that were evicted or deleted, and the run's own reason unless it is about one of them.
    pub(in crate::run) async fn with_disruptions(&self, own: Option<InvalidReason>) -> Vec<InvalidReason> {
        let disruptions: Vec<Disruption> = self.api.request(Request::Disruptions).await.unwrap_or_else(|reason| {
            tracing::warn!("it is not known whether a pod was evicted: {reason}");
            Vec::new()
        });
        let is_explained = |own: &InvalidReason| matches!(own, InvalidReason::PodLost { role, .. } if disruptions.iter().any(|disruption| disruption.role == *role));
        let own = own.filter(|own| !is_explained(own));
        disruptions.into_iter().map(|Disruption { role, detail }| InvalidReason::PodLost { role, detail }).chain(own).collect()
    }
}

fn holder_socket() -> PathBuf {
    Path::new(WORK_DIRECTORY).join("coordinator.socket")
}

/// The first process of the coordinator's pod: it ends when the coordinator has, or when none comes. That ends the Job, and with it
/// every object of the run. The coordinator is a second process because Kubernetes would keep what the first one prints as a log.
pub fn hold() -> io::Result<()> {
    let listener = UnixListener::bind(holder_socket())?;
    let (connected, connection) = mpsc::channel();
    thread::spawn(move || connected.send(listener.accept()));
    let (mut coordinator, _) = connection.recv_timeout(UNUSED_TIMEOUT).map_err(|_| ErrorKind::TimedOut)??;
    io::copy(&mut coordinator, &mut io::sink()).map(drop)
}

fn connect_to_holder() -> io::Result<UnixStream> {
    let deadline = Instant::now() + HOLDER_TIMEOUT;
    loop {
        match UnixStream::connect(holder_socket()) {
            Err(_) if Instant::now() < deadline => thread::sleep(Duration::from_millis(20)),
            connected => return connected,
        }
    }
}

/// Carries out the order that comes on standard input.
///
/// # Errors
/// When the command that sent it is gone. How the run itself went is reported to that command.
pub async fn coordinate() -> io::Result<()> {
    let _holder = connect_to_holder()?;
    let launcher = Outbox::new(io::stdout());
    launcher.send(&VERSION)?;
    let ToCoordinator::Order(order) = control::receive(&mut io::stdin())? else { return Err(ErrorKind::InvalidData.into()) };
    let api = Arc::new(ApiClient::new(launcher.clone()));
    let interrupted = CancellationToken::new();
    let listening = thread::spawn({
        let api = Arc::clone(&api);
        let interrupted = interrupted.clone();
        let leaves_nothing = !order.members.is_empty();
        move || listen(&api, &interrupted, leaves_nothing)
    });
    let directory = Path::new(WORK_DIRECTORY).join("run");
    let (running, run_ended) = mpsc::channel();
    let mirroring = thread::spawn({
        let launcher = launcher.clone();
        let original = Original::new(directory.clone());
        move || mirror(original, &launcher, &run_ended)
    });
    let outcome = carry_out(*order, directory, api, &launcher, interrupted).await;
    drop(running);
    mirroring.join().map_err(|_| ErrorKind::Other)??;
    launcher.send(&FromCoordinator::Done(outcome.map_err(Into::into)))?;
    // The end of the pod could cut off what is still on its way.
    listening.join().map_err(|_| ErrorKind::Other.into())
}

/// Receives until the command disconnects. Then a run on a cluster of its own has nothing to clean up; any other removes its keys.
fn listen(api: &ApiClient, interrupted: &CancellationToken, leaves_nothing: bool) {
    while let Ok(message) = control::receive(&mut io::stdin()) {
        match message {
            ToCoordinator::Interrupt => interrupted.cancel(),
            ToCoordinator::Response(number, response) => api.receive(number, response),
            ToCoordinator::Order(_) => {}
        }
    }
    if leaves_nothing {
        std::process::exit(0);
    }
    api.disconnect();
    interrupted.cancel();
}

fn mirror(mut original: Original, launcher: &Outbox, run_ended: &mpsc::Receiver<()>) -> io::Result<()> {
    loop {
        let is_last = run_ended.recv_timeout(MIRROR_INTERVAL) != Err(mpsc::RecvTimeoutError::Timeout);
        original.send_changes(|name, offset, bytes| launcher.send_with(&FromCoordinator::File { name: name.to_owned(), offset }, bytes))?;
        if is_last {
            return Ok(());
        }
    }
}

async fn carry_out(
    order: Order,
    directory: PathBuf,
    api: Arc<ApiClient>,
    launcher: &Outbox,
    interrupted: CancellationToken,
) -> Result<(), RunError> {
    let mut scenario = scenario::parse("scenario", &order.scenario).map_err(|error| RunError::Refused(error.to_string()))?;
    let mut password_file = None;
    let prepared = if scenario.cluster.exists() {
        let external = with_credentials(&scenario.cluster)?;
        password_file.clone_from(&external.password_file);
        prepare_existing(&mut scenario.cluster, external, &order, &api).await?
    } else {
        let pods = MemberPods { addresses: order.members, token: order.token.clone() };
        let cluster = scenario.cluster.clone();
        blocking(move || pods.prepare(&cluster)).await??
    };
    if order.job == Job::Describe {
        return launcher.send(&FromCoordinator::Etcd(prepared.etcd())).map_err(|error| RunError::NotCarriedOut(error.to_string()));
    }
    let Order { seed, skip_unavailable_faults, fail_fast, only_checks, job, token, address, drivers, pods, .. } = order;
    let options = RunOptions { skip_unavailable_faults, fail_fast, only_checks, ..RunOptions::new(scenario, seed, Some(directory)) };
    let in_pod = InPod { address, token, drivers, pods, password_file, is_alone: job == Job::RunAlone, api };
    record(options, prepared, Some(in_pod), Some(interrupted)).await?.conducted
}

/// The settings of an existing cluster, with the files of its Secret.
fn with_credentials(cluster: &Cluster) -> Result<External, RunError> {
    let external = cluster.external.clone().unwrap_or_default();
    let settings = cluster.kubernetes.clone().unwrap_or_default();
    let keys = &settings.secret_keys;
    let file = |key: &str| Some(Path::new(SECRET_DIRECTORY).join(key)).filter(|file| file.exists());
    let password_file = external.user.as_ref().and_then(|_| file(&keys.password));
    let external = External { cacert: file(&keys.cacert), cert: file(&keys.cert), key: file(&keys.key), password_file, ..external };
    if let (Some(user), None) = (&external.user, &external.password_file) {
        return Err(RunError::Refused(format!(
            "no password for user {user:?}: name a Secret with the key {} with --secret",
            keys.password
        )));
    }
    match settings.secret {
        Some(secret) if external.cacert.is_none() && external.cert.is_none() && external.password_file.is_none() => {
            Err(RunError::NotCarriedOut(format!(
                "the Secret {secret} does not exist in the namespace, or has neither {} nor {}; cluster.kubernetes.secret_keys names other keys",
                keys.cacert, keys.cert
            )))
        }
        _ => Ok(external),
    }
}

/// From inside Kubernetes it is a cluster at some endpoints, as any other. The scenario learns how many members it has.
async fn prepare_existing(
    cluster: &mut Cluster,
    mut external: External,
    order: &Order,
    api: &Arc<ApiClient>,
) -> Result<Prepared, RunError> {
    let mut deletable = None;
    if external.allow.contains(&Maintenance::DeletePod) {
        deletable = Some(DeletablePods::follow(&order.existing, order.address, Arc::clone(api) as _).await?);
    }
    let addresses: Vec<SocketAddr> = match &deletable {
        Some(pods) => pods.addresses(),
        None => order.existing.iter().map(|(_, address)| *address).collect(),
    };
    let with_tls = external.cacert.is_some() || external.cert.is_some() || external.insecure_skip_tls_verify;
    external.endpoints.extend(addresses.iter().map(|address| format!("{}://{address}", if with_tls { "https" } else { "http" })));
    let mut found = Cluster { backend: Backend::External, external: Some(external), kubernetes: None, ..cluster.clone() };
    let wanted = found.clone();
    let prepared = blocking(move || Prepared::new(&wanted)).await??;
    prepared.pin(&mut found);
    cluster.members = found.members;
    if let (true, Some(named), Some(found)) = (addresses.is_empty(), &mut cluster.external, found.external) {
        named.endpoints = found.endpoints;
    }
    Ok(match deletable {
        Some(pods) => pods.attach(prepared),
        None => prepared,
    })
}
