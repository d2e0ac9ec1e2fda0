//! Where a run happens: members, how clients reach them, and what may be done to them.
//!
//! Other modules ask a [`Testbed`] for its [`Capabilities`] and for the [`MemberControl`] of each member, and never for its kind: a backend
//! is a folder here that implements `Source` (`prepare.rs`) and `MemberRunner` (`runner.rs`), and a line in `backends.rs`. No backend knows another.
//!
//! A testbed is used in two steps. [`Prepared`] has found everything that a start needs and knows the capabilities, so that
//! a run that the testbed does not support is refused before anything runs. [`Prepared::start`] starts the members.

mod backends;
mod capabilities;
pub mod docker;
mod error;
pub mod external;
mod flags;
mod health;
mod host;
pub mod kubernetes;
mod lifecycle;
pub mod local;
mod member;
mod prepare;
pub(crate) mod recovery;
mod runner;
mod settings;

use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use ticketcd_base::cleaner::Cleaner;
use ticketcd_history::MemberIndex;
use tokio::sync::watch;
use tokio::task::JoinSet;

pub use backends::{CoordinatorSite, Provided};
pub use capabilities::{Capabilities, Capability, MissingCapability};
pub use error::{EngineError, TestbedError};
pub use host::disk::{Disk, DiskCounts, DiskState, Loss, NameOrder, Refusal};
pub use host::program;
pub use lifecycle::Lifecycle;
pub use member::{Member, MemberControl, Termination};
pub use prepare::{Prepared, StartOptions};
pub use runner::Server;
pub use settings::{Backend, Cluster, Domain, External, JwtMethod, Kubernetes, Maintenance, PeerLink, PerMember, SecretKeys};

use ticketcd_client::etcd::quorum::QuorumGuard;
use ticketcd_client::etcd::sampler::Sampler;
use ticketcd_client::etcd::{Client, ClientError, Endpoint, Security};
use ticketcd_client::record::Sink;

use crate::net::{LinkTable, Proxy, ProxyOptions, Side};

/// Where link proxies listen for what is on this machine.
const LOOPBACK: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

/// How long each step may take by which members come to demand a user.
const USER_TIMEOUT: Duration = Duration::from_secs(10);

/// A testbed that was started. Share it in an `Arc`. Dropping it ends every process that it started.
#[derive(Debug)]
pub struct Testbed {
    members: Vec<MemberControl>,
    links: LinkTable,
    capabilities: Capabilities,
    /// Whether members are still to demand a user of clients, once they are healthy.
    demands_user: AtomicBool,
    /// The largest database that a member has had.
    database_bytes: AtomicU64,
    /// The member that is removed from the cluster while it runs.
    pub(crate) leaving: watch::Sender<Option<MemberIndex>>,
    /// The newest snapshot that was saved of the cluster.
    pub(crate) backup: tokio::sync::Mutex<Option<recovery::Backup>>,
    /// Set on an existing cluster. Whatever blocks a member has to ask it first.
    pub(crate) quorum: Option<Arc<QuorumGuard>>,
    /// They hold their ports, whether their members run or not.
    _proxies: Vec<Proxy>,
    /// Remove what members leave behind. So they are dropped last.
    cleaners: Mutex<Vec<Cleaner>>,
}

/// Which way a client goes to a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    /// As the load does: through the link proxy when client links are shaped.
    Load,
    /// As the harness does (samples, collectors, audits): past every link proxy, so that no fault of links touches it.
    Harness,
}

/// How a client reaches a member.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Access {
    pub endpoint: Endpoint,
    pub security: Security,
}

impl Access {
    /// A client of the member, with this many connections; connecting itself is lazy.
    pub async fn connect(&self, channels: u16) -> Result<Client, ClientError> {
        Client::connect(&self.endpoint, &self.security, channels).await
    }
}

impl Testbed {
    /// Members that nothing else belongs to. Of what is `possible` on their backend, the testbed can do what they were started with.
    fn new(members: Vec<MemberControl>, links: LinkTable, possible: Capabilities) -> Self {
        let started = [
            (Capability::ShapePeerLinks, members.iter().all(|member| links.has_peer_proxy(member.index()))),
            (Capability::ShapeClientLinks, members.iter().all(|member| member.load.endpoint != member.harness.endpoint)),
            (Capability::StorageFaults, members.iter().all(|member| member.disk().is_ok())),
        ];
        let missing = started.into_iter().filter(|(_, is_started)| !is_started);
        let capabilities = missing.fold(possible, |capabilities, (capability, _)| capabilities.with(capability, false));
        Self {
            members,
            links,
            capabilities,
            demands_user: AtomicBool::new(false),
            database_bytes: AtomicU64::new(0),
            leaving: watch::Sender::new(None),
            backup: tokio::sync::Mutex::default(),
            quorum: None,
            _proxies: Vec::new(),
            cleaners: Mutex::default(),
        }
    }

    /// What may be done on it.
    pub fn capabilities(&self) -> Capabilities {
        self.capabilities
    }

    /// What is added to every wait for a member's health, because it has a large database to load.
    pub fn loading_time(&self) -> Duration {
        crate::snapshot::loading_time(self.database_bytes.load(Ordering::Relaxed))
    }

    /// Makes [`Self::loading_time`] allow for a database of this size.
    pub fn note_database_size(&self, bytes: u64) {
        self.database_bytes.fetch_max(bytes, Ordering::Relaxed);
    }

    /// The positions of all members, running or not.
    pub fn members(&self) -> impl Iterator<Item = MemberIndex> + use<> {
        (0..).map(MemberIndex).take(self.size())
    }

    /// How many members it has, running or not.
    pub fn size(&self) -> usize {
        self.members.len()
    }

    /// The control of a member.
    pub fn member(&self, member: MemberIndex) -> Result<MemberControl, TestbedError> {
        self.members.get(member.index()).cloned().ok_or_else(|| TestbedError::NoSuchMember(member.name()))
    }

    /// How clients reach a member.
    pub fn access(&self, member: MemberIndex, route: Route) -> Result<Access, TestbedError> {
        let member = self.member(member)?;
        Ok(match route {
            Route::Load => member.load.clone(),
            Route::Harness => member.harness.clone(),
        })
    }

    /// The URL that a member advertises to clients: any etcd client on this machine reaches it there.
    pub fn advertised_url(&self, member: MemberIndex) -> Option<String> {
        Some(self.members.get(member.index())?.advertised_url.clone())
    }

    /// Where a member's log is, if the testbed keeps it.
    pub fn log(&self, member: MemberIndex) -> Option<&Path> {
        self.members.get(member.index())?.log.as_deref()
    }

    /// A client of each member, in their order.
    ///
    /// # Errors
    /// When a client cannot be made; connecting itself is lazy.
    pub async fn clients(&self, route: Route, channels: u16) -> Result<Vec<Client>, ClientError> {
        let mut clients = Vec::new();
        for access in self.members().filter_map(|member| self.access(member, route).ok()) {
            clients.push(access.connect(channels).await?.guarded_by(self.quorum.clone()));
        }
        Ok(clients)
    }

    /// Starts sampling the status of every member.
    pub async fn sampler(&self, sink: Sink) -> Result<Sampler, ClientError> {
        Ok(Sampler::sparing(self.leaving.subscribe(), self.clients(Route::Harness, 1).await?, sink))
    }

    /// The state of every link.
    pub fn links(&self) -> &LinkTable {
        &self.links
    }

    /// Waits until every member reports itself healthy: it responds, and can read at the quorum. Clients are let in from then on.
    ///
    /// # Errors
    /// When a member ends meanwhile, or the time is over.
    pub async fn await_healthy(&self, timeout: Duration) -> Result<(), TestbedError> {
        health::await_healthy(&self.members, timeout + self.loading_time()).await?;
        self.demand_user().await
    }

    /// Waits for the first member of a cluster that has yet to grow, as [`Self::await_healthy`] waits for all.
    pub(crate) async fn await_first_healthy(&self, timeout: Duration) -> Result<(), TestbedError> {
        self.await_member_healthy(MemberIndex(0), timeout).await?;
        self.demand_user().await
    }

    async fn demand_user(&self) -> Result<(), TestbedError> {
        let mut first = self.access(MemberIndex(0), Route::Harness)?;
        if let Some((user, password)) = first.security.user.take().filter(|_| self.demands_user.load(Ordering::Relaxed)) {
            // The user of the clients is created by one that has none yet.
            first.connect(1).await?.enable_authentication(&user, &password, USER_TIMEOUT).await?;
            self.demands_user.store(false, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Waits until one member reports itself healthy, as for [`Self::await_healthy`].
    ///
    /// # Errors
    /// When it ends meanwhile, or the time is over.
    pub async fn await_member_healthy(&self, member: MemberIndex, timeout: Duration) -> Result<(), TestbedError> {
        health::await_healthy(&[self.member(member)?], timeout + self.loading_time()).await
    }

    /// Waits until a member's process is not running, and returns which. Waits for ever on a testbed that cannot know.
    pub async fn await_any_exit(&self) -> MemberIndex {
        let exit = |member: MemberControl| async move {
            member.await_exit().await;
            member.index()
        };
        first(self.members.iter().cloned().map(exit).collect()).await
    }

    /// Waits until something else removes the container of a member, and returns its member and its name. Waits for ever on a testbed
    /// without containers.
    pub async fn await_removed_container(&self) -> (MemberIndex, String) {
        let removal = |member: MemberControl| async move { (member.index(), member.runner.await_removal().await) };
        first(self.members.iter().cloned().map(removal).collect()).await
    }

    /// Restores every link, ends every process that the testbed started, and removes what it keeps. A cluster that existed before
    /// goes on; only what the run has broken is healed.
    pub async fn stop(&self) {
        self.links.heal_all();
        let mut ends: JoinSet<()> = self.members.iter().cloned().map(|member| async move { member.stop().await }).collect();
        while ends.join_next().await.is_some() {}
        let cleaners = std::mem::take(&mut *self.cleaners.lock());
        // It waits for the processes that remove it.
        let _ = tokio::task::spawn_blocking(|| drop(cleaners)).await;
    }
}

/// What the first of these tasks returns.
async fn first<T: 'static>(mut tasks: JoinSet<T>) -> T {
    match tasks.join_next().await {
        Some(Ok(first)) => first,
        // Without members there is nothing to wait for; and no task here panics.
        _ => std::future::pending().await,
    }
}

/// Starts a link proxy in front of a member.
async fn start_proxy(side: Side, member: MemberIndex, listen: IpAddr, to: Endpoint, links: &LinkTable) -> Result<Proxy, TestbedError> {
    let options = ProxyOptions { side, member, listen, upstream: to };
    Proxy::start(options, links.clone()).await.map_err(TestbedError::io(format!("bind a port on {listen}")))
}

/// What is not there needs no removal.
fn ignore_missing(removed: io::Result<()>) -> io::Result<()> {
    removed.or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(()) } else { Err(error) })
}
