//! `ticketcd cluster`: a cluster in the foreground, to look at and to break.

mod fault;

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use clap::Subcommand;
use ticketcd_base::platform;
use ticketcd_base::terminal::note;
use ticketcd_client::etcd::Security;
use ticketcd_client::record::{Reader, Recorder, Sink};
use ticketcd_history::MemberIndex;
use ticketcd_history::event::{Event, MemberChange};
use ticketcd_judge::explain::Explain;
use ticketcd_testbed::testbed::{Cluster, Prepared, Route, StartOptions, Testbed, TestbedError};
use tokio_util::sync::CancellationToken;

use super::etcd_config::EtcdConfigFlag;
use super::run_flags::ClusterFlags;
use super::{Exit, Failure, cannot, interruptible, note_wrapped, print};
use fault::ControlSocket;

use crate::tasks::blocking;

/// How long a healthy member may take to describe itself.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);

/// How long the members are given to form a cluster.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Subcommand)]
pub(super) enum Command {
    /// Start a cluster and print its endpoints; Ctrl-C stops it and removes its data
    Up(Up),
    /// Inject or heal a fault in a cluster that is running in another terminal
    Fault(fault::Args),
}

#[derive(clap::Args)]
pub struct Up {
    /// Number of members
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=7))]
    members: u8,
    #[command(flatten)]
    cluster: ClusterFlags,
    /// Require TLS and client certificates. The certificates are generated at startup
    #[arg(long)]
    tls: bool,
    /// Enable authentication, with a new password for the user root
    #[arg(long)]
    auth: bool,
    /// Listen on this IP address, so that other machines can connect [default: 127.0.0.1]
    #[arg(long, value_name = "ADDRESS", value_parser = address)]
    listen: Option<IpAddr>,
    /// Pass an extra flag to every etcd member. For example, --etcd-flag=--snapshot-count=1000. You can repeat this flag
    #[arg(long = "etcd-flag", visible_alias = "flag", value_name = "FLAG", allow_hyphen_values = true)]
    flags: Vec<String>,
    #[command(flatten)]
    config: EtcdConfigFlag,
}

/// An address that clients can dial.
fn address(text: &str) -> Result<IpAddr, &'static str> {
    let address: IpAddr = text.parse().map_err(|_| "expected an IP address, such as 192.168.1.20")?;
    if address.is_unspecified() {
        return Err("clients cannot dial it: pass the address by which others reach this machine, such as 192.168.1.20");
    }
    Ok(address)
}

pub(super) async fn execute(command: Command) -> Result<Exit, Failure> {
    match command {
        Command::Up(up) => run(up).await,
        Command::Fault(args) => fault::execute(&args),
    }
}

async fn run(up: Up) -> Result<Exit, Failure> {
    let interrupted = interruptible("stopping the cluster")?;
    let flags = [up.config.flags(), up.flags].concat();
    let settings = up.cluster.apply(Cluster { members: up.members, flags, tls: up.tls, auth: up.auth, ..Cluster::default() });
    if let Some(advice) = settings.advice() {
        note_wrapped(&format!("note: {advice}"));
    }
    if up.listen.is_some_and(|address| !address.is_loopback()) && !settings.tls && !settings.auth {
        note_wrapped("warning: everyone on the network can read and write this cluster; --tls and --auth restrict it");
    }
    let prepared = blocking(move || Prepared::new(&settings)).await??;
    let (sink, recorder) = Recorder::start(vec![Box::new(ExitReporter)]).map_err(cannot(Failure::Internal, "start the recorder"))?;
    let mut options = StartOptions { shape_peers: true, shape_clients: true, ..StartOptions::new(platform::current().this_program()) };
    options.listen = up.listen.unwrap_or(options.listen);
    let outcome = run_until_interrupted(&prepared, options, sink, &interrupted).await;
    // It ends when every sink is gone, and each member's goes with its process.
    blocking(|| recorder.finish()).await?.map_err(|error| Failure::Internal(error.to_string()))?;
    outcome
}

/// Starts the cluster and keeps it until it is interrupted; no process is needed any more when this returns.
async fn run_until_interrupted(
    prepared: &Prepared,
    options: StartOptions,
    sink: Sink,
    interrupted: &CancellationToken,
) -> Result<Exit, Failure> {
    let testbed = Arc::new(prepared.start(options, sink).await?);
    let is_healthy = tokio::select! {
        healthy = testbed.await_healthy(HEALTH_TIMEOUT) => healthy.map(|()| true)?,
        () = interrupted.cancelled() => false,
    };
    if is_healthy {
        let _control = open_control(&testbed).await?;
        print(&endpoints(&testbed))?;
        interrupted.cancelled().await;
    }
    testbed.stop().await;
    Ok(Exit::PASS)
}

/// Opens the control socket. A partition needs the members' ids, because a peer connection names its sender by id; healthy members
/// report theirs.
async fn open_control(testbed: &Arc<Testbed>) -> Result<ControlSocket, Failure> {
    let clients = testbed.clients(Route::Harness, 1).await.map_err(TestbedError::from)?;
    for (member, client) in testbed.members().zip(clients) {
        let status = client.status(STATUS_TIMEOUT).await.map_err(TestbedError::from)?;
        testbed.links().learn(status.member_id, member);
    }
    ControlSocket::open(testbed).map_err(cannot(Failure::NotCarriedOut, "open the control socket"))
}

fn endpoints(testbed: &Testbed) -> String {
    let mut text = String::new();
    let mut urls = Vec::new();
    for member in testbed.members() {
        let Some(url) = testbed.advertised_url(member) else { continue };
        let pid = testbed.member(member).ok().and_then(|control| control.pid()).map(|pid| format!("  pid {pid}"));
        let log = testbed.log(member).map(|log| format!("  log {}", log.display()));
        text.push_str(&format!("{}  {url}{}{}\n", member.name(), pid.unwrap_or_default(), log.unwrap_or_default()));
        urls.push(url);
    }
    text.push_str(&format!("export ETCDCTL_ENDPOINTS={}\n", urls.join(",")));
    if let Ok(access) = testbed.access(MemberIndex(0), Route::Load) {
        text.push_str(&exports(&access.security));
    }
    text.push_str("ready: Ctrl-C stops the cluster and removes its data\n");
    text.push_str("in another terminal: ticketcd cluster fault kill m1, pause, partition, heal\n");
    text
}

/// The variables that give `etcdctl`, and this program, what the members demand of a client.
fn exports(security: &Security) -> String {
    let files = [("CACERT", &security.ca_certificate), ("CERT", &security.certificate), ("KEY", &security.key)];
    let files = files.into_iter().filter_map(|(name, path)| Some((name, path.as_ref()?.display().to_string())));
    let user = security.user.as_ref().map(|(name, password)| ("USER", format!("{name}:{password}")));
    files.chain(user).map(|(name, value)| format!("export ETCDCTL_{name}={value}\n")).collect()
}

/// Reports a member that exits unexpectedly.
struct ExitReporter;

impl Reader for ExitReporter {
    fn observe(&mut self, event: &Event) -> std::io::Result<()> {
        if let Event::Member(event) = event
            && let MemberChange::Exited { exit, expected: false } = &event.change
        {
            note(format_args!("{} exited unexpectedly: {}", event.member.name(), exit.in_words()));
        }
        Ok(())
    }
}
