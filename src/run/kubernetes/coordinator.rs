//! The coordinator: the run itself, in its pod.

use std::fs;
use std::io::{self, ErrorKind};
use std::net::IpAddr;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use ticketcd_base::terminal::{Screen, announce, note};
use ticketcd_client::etcd::quota::Account;
use ticketcd_client::space::Plan;
use ticketcd_history::invalid::InvalidReason;
use ticketcd_history::run_info::PodInfo;
use ticketcd_model::Keyspace;
use ticketcd_report::summary;
use ticketcd_shop::dataset;
use ticketcd_testbed::net::control::Token;
use ticketcd_testbed::testbed::Prepared;
use ticketcd_testbed::testbed::kubernetes::manifests::WORK_DIRECTORY;
use ticketcd_testbed::testbed::kubernetes::{self, Disruption, Layout, RunPods, UNUSED_TIMEOUT};
use tokio_util::sync::CancellationToken;

use super::api::ApiClient;
use super::inbox::Inbox;
use super::mirror::Original;
use super::protocol::{FromCoordinator, HEARTBEAT, Job, Order, Outbox, Request, ToCoordinator, VERSION};
use crate::run::context::target;
use crate::run::plan::Draft;
use crate::run::site::Site;
use crate::run::{RunError, RunOptions, record};
use crate::scenario;
use crate::tasks::blocking;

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
    /// Cancelled once the user's command is gone, so that nobody receives the record.
    pub(in crate::run) fn abandoned(&self) -> &CancellationToken {
        &self.api.disconnected
    }

    /// Call it before the first write of keys that must not stay. The command can then name them, whatever happens to this pod.
    pub(in crate::run) async fn register_keys(&self, keys: &Keyspace) -> io::Result<()> {
        fs::write(keys_marker(), keys.prefix())?;
        self.api.request(Request::WritingKeys { prefix: keys.prefix().to_owned() }).await.map_err(io::Error::other)
    }

    /// Call it once they are removed. Either way reaches the command; if both fail, it warns needlessly.
    pub(in crate::run) async fn unregister_keys(&self) {
        let _ = fs::remove_file(keys_marker());
        let _ = self.api.request::<()>(Request::RemovedKeys).await;
    }

    /// Why the run is invalid if the pod of a member no longer responds.
    pub(in crate::run) fn unreachable(&self, role: String) -> InvalidReason {
        let node = self.pods.iter().find(|pod| pod.role == role).map_or("", |pod| &pod.node);
        InvalidReason::PodLost { detail: format!("it cannot be reached, so check its node, {node}"), role }
    }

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

/// Exists while the run has keys in an existing cluster.
fn keys_marker() -> PathBuf {
    Path::new(WORK_DIRECTORY).join("keys")
}

fn holder_socket() -> PathBuf {
    Path::new(WORK_DIRECTORY).join("coordinator.socket")
}

/// The first process of the coordinator's pod: it ends when the coordinator has, or when none comes. That ends the Job, and with it
/// every object of the run. The coordinator is a second process because Kubernetes would keep what the first one prints as a log.
///
/// # Errors
/// When keys of the run are left. A command that lost its connection learns that from the container's exit code.
pub fn hold() -> io::Result<()> {
    let listener = UnixListener::bind(holder_socket())?;
    let (connected, connection) = mpsc::channel();
    thread::spawn(move || connected.send(listener.accept()));
    let (mut coordinator, _) = connection.recv_timeout(UNUSED_TIMEOUT).map_err(|_| ErrorKind::TimedOut)??;
    io::copy(&mut coordinator, &mut io::sink())?;
    if keys_marker().exists() { Err(io::Error::other("it ended without removing its keys")) } else { Ok(()) }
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

/// Executes the order that comes on standard input.
///
/// # Errors
/// When the command that sent it is gone. How the run itself went is reported to that command.
pub async fn coordinate() -> io::Result<()> {
    let _holder = connect_to_holder()?;
    let launcher = Outbox::new(io::stdout());
    launcher.send(&VERSION)?;
    let inbox = Inbox::new(io::stdin());
    let ToCoordinator::Order(order) = inbox.receive()? else { return Err(ErrorKind::InvalidData.into()) };
    let api = Arc::new(ApiClient::new(launcher.clone()));
    let interrupted = api.disconnected.child_token();
    let listening = thread::spawn({
        let api = Arc::clone(&api);
        let interrupted = interrupted.clone();
        let leaves_nothing = !order.layout.members.is_empty();
        move || listen(&inbox, &api, &interrupted, leaves_nothing)
    });
    let directory = Path::new(WORK_DIRECTORY).join("run");
    let (running, run_ended) = mpsc::channel();
    let mirroring = thread::spawn({
        let launcher = launcher.clone();
        let original = Original::new(directory.clone());
        move || mirror(original, &launcher, &run_ended)
    });
    let outcome = execute(*order, directory, Arc::clone(&api), &launcher, interrupted).await.map_err(Into::into);
    drop(running);
    let done = blocking(move || {
        mirroring.join().map_err(|_| ErrorKind::Other)??;
        launcher.send(&FromCoordinator::Done(outcome))
    });
    match api.disconnected.run_until_cancelled(done).await {
        Some(sent) => sent??,
        // Other threads may be blocked on the broken stream for ever.
        None => std::process::exit(0),
    }
    // The end of the pod could cut off what is still on its way.
    listening.join().map_err(|_| ErrorKind::Other.into())
}

/// Receives until the command disconnects or falls silent. Then a run on a cluster of its own has nothing to clean up; any other removes its keys.
fn listen(inbox: &Inbox, api: &ApiClient, interrupted: &CancellationToken, leaves_nothing: bool) {
    while let Ok(message) = inbox.receive() {
        match message {
            ToCoordinator::Interrupt => interrupted.cancel(),
            ToCoordinator::Response(number, response) => api.receive(number, response),
            ToCoordinator::Order(_) | ToCoordinator::Heartbeat => {}
        }
    }
    if leaves_nothing {
        std::process::exit(0);
    }
    api.disconnected.cancel();
}

/// Sends what is new in the run directory, and a heartbeat in case nothing is.
fn mirror(mut original: Original, launcher: &Outbox, run_ended: &mpsc::Receiver<()>) -> io::Result<()> {
    loop {
        let is_last = run_ended.recv_timeout(HEARTBEAT) != Err(mpsc::RecvTimeoutError::Timeout);
        original.send_changes(|name, offset, bytes| launcher.send_with(&FromCoordinator::File { name: name.to_owned(), offset }, bytes))?;
        if is_last {
            return Ok(());
        }
        launcher.send(&FromCoordinator::Heartbeat)?;
    }
}

async fn execute(
    order: Order,
    directory: PathBuf,
    api: Arc<ApiClient>,
    launcher: &Outbox,
    interrupted: CancellationToken,
) -> Result<(), RunError> {
    let Order {
        scenario,
        listed_events,
        skipped,
        seed,
        skip_unavailable_faults,
        fail_fast,
        checks_thoroughly,
        only_online_checks,
        is_verbose,
        job,
        layout,
        pods,
    } = order;
    let mut scenario =
        scenario::parse("scenario", &scenario).map_err(|error| RunError::Refused(error.to_string()))?.with_listed_events(listed_events);
    scenario.skipped.0 = skipped;
    let options = RunOptions {
        skip_unavailable_faults,
        fail_fast,
        checks_thoroughly,
        only_online_checks,
        is_verbose,
        ..RunOptions::new(scenario, seed, Some(directory))
    };
    let mut draft = Draft::new(options);
    let prepared = draft.prepare(Some(RunPods { layout: layout.clone(), deleter: Arc::clone(&api) as _ })).await?;
    match job {
        Job::Describe => {
            return launcher.send(&FromCoordinator::Etcd(prepared.etcd())).map_err(|error| RunError::NotCarriedOut(error.to_string()));
        }
        Job::Clean { is_confirmed } => return clean(&prepared, is_confirmed, interrupted).await,
        Job::RunAlone | Job::RunOneOfMany => {}
    }
    let Layout { coordinator: address, token, drivers, .. } = layout;
    let password_file = kubernetes::password_file(&draft.scenario().cluster);
    let in_pod = InPod { address, token, drivers, pods, password_file, is_alone: job == Job::RunAlone, api };
    record(draft, prepared, Site::Pod(in_pod), Some(interrupted)).await?.conducted
}

/// Removes ticketcd's keys and leases under the prefix that the settings name.
async fn clean(prepared: &Prepared, is_confirmed: bool, interrupted: CancellationToken) -> Result<(), RunError> {
    let keys = Keyspace::new(prepared.prefix(""));
    let clients = prepared.existing_clients().await?;
    let account = Account::open(&clients, prepared.external().and_then(|settings| settings.quota_bytes()), Plan::Finish).await;
    account.require_quota().map_err(|error| RunError::Refused(error.to_string()))?;
    account.unprotected().iter().for_each(|gap| tracing::warn!("{gap}"));
    let target = target(clients, account.unrecorded_sink(), interrupted);
    let mut clean_up = dataset::CleanUp::new(&keys, &target);
    if is_confirmed {
        clean_up.confirm();
    }
    clean_up.remove_all(|_| {}).await.map_err(|error| RunError::NotCarriedOut(error.to_string()))?;
    announce(&format!("Removed {} under {}.", clean_up.removed, keys.prefix()));
    // The pod has no terminal on which it could ask.
    if let Some(doubt) = clean_up.describe_unproven() {
        return Err(RunError::Refused(format!("{doubt} If you are sure that nobody needs them, pass --yes")));
    }
    // The pod's addresses and files are of no use to the user, so the command has no flags.
    if let Some(foreign) = clean_up.foreign_keys(Some("etcdctl")) {
        note(summary::foreign_keys(&foreign, Screen::of_stderr()).trim_end());
    }
    Ok(())
}
