//! A port for each member, and the connections that the program makes to them.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ticketcd_client::etcd::{CollectorProgress, Endpoint};
use ticketcd_client::record::Sink;
use ticketcd_history::program::Instance;
use ticketcd_history::{Blob, MemberIndex, Nanos};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

use crate::connection;
use crate::gates::Gates;
use crate::journal::{Journal, Traffic};
use crate::tls::Tls;

/// Pause after a failed accept: the process is out of descriptors, and some other connection has to end first.
const ACCEPT_PAUSE: Duration = Duration::from_millis(20);

const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// A free port of the loopback interface for each member. They are taken before the members start, which list them as their own.
#[derive(Debug, Default)]
pub struct Ports(Vec<(std::net::TcpListener, SocketAddr)>);

impl Ports {
    /// # Errors
    /// When there is no free port.
    pub fn bind(members: u8) -> io::Result<Self> {
        let bind = |_| {
            let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
            listener.set_nonblocking(true)?;
            listener.local_addr().map(|address| (listener, address))
        };
        (0..members).map(bind).collect::<io::Result<_>>().map(Self)
    }

    /// In the order of the members.
    pub fn urls(&self) -> Vec<String> {
        self.urls_with("http")
    }

    pub fn urls_with(&self, scheme: &str) -> Vec<String> {
        self.0.iter().map(|(_, address)| format!("{scheme}://{address}")).collect()
    }
}

/// The instance that a process belongs to. It may block.
pub type InstanceOf = Arc<dyn Fn(u32) -> Option<Instance> + Send + Sync>;

pub struct Options {
    /// Where each member is reached, in their order.
    pub members: Vec<Endpoint>,
    /// The counted load begins with the first put of a key with this prefix; if it is empty, with the first request that is recorded.
    pub begins_with_key: Blob,
    /// Whether the program's requests are the operations of the load. For a web shop, its buyers' orders are.
    pub is_load: bool,
    /// How far the collectors are, if there are any: a compaction is held back until one has its revision.
    pub collected: Option<CollectorProgress>,
    /// The process that has made a connection, by the dialer's address and the proxy's own; 0 if it is unknown, and none to refuse
    /// the connection. It may block.
    pub process_of: fn(SocketAddr, SocketAddr) -> Option<u32>,
    /// A process without an instance passes the gate of the first.
    pub instance_of: InstanceOf,
    pub gates: Arc<Gates>,
    /// Set if the members demand TLS.
    pub tls: Option<Tls>,
}

impl Options {
    /// For a program without instances, on members without TLS and without collectors.
    pub fn new(members: Vec<Endpoint>, process_of: fn(SocketAddr, SocketAddr) -> Option<u32>) -> Self {
        let instance_of = Arc::new(|_| None);
        Self {
            members,
            begins_with_key: Blob::default(),
            is_load: true,
            collected: None,
            process_of,
            instance_of,
            gates: Gates::new(1),
            tls: None,
        }
    }
}

/// A proxy that runs. Dropping it cuts its connections.
pub struct Proxy {
    server: Arc<Server>,
    running: DropGuard,
}

/// What serves the ports.
struct Server {
    options: Options,
    traffic: Arc<Traffic>,
    has_refused: AtomicBool,
    tasks: TaskTracker,
    running: CancellationToken,
}

impl Proxy {
    /// # Errors
    /// When the process is out of descriptors.
    pub fn start(ports: &Ports, options: Options, sink: Sink) -> io::Result<Self> {
        let running = CancellationToken::new();
        let traffic = Arc::new(Traffic::new(
            sink,
            options.is_load,
            options.begins_with_key.clone(),
            options.collected.clone(),
            Arc::clone(&options.gates),
        ));
        let server = Server {
            options,
            traffic: Arc::clone(&traffic),
            has_refused: false.into(),
            tasks: TaskTracker::new(),
            running: running.clone(),
        };
        let proxy = Self { server: Arc::new(server), running: running.clone().drop_guard() };
        let server = &proxy.server;
        for (member, (listener, _)) in (0..).map(MemberIndex).zip(&ports.0).take(server.options.members.len()) {
            server.tasks.spawn(Arc::clone(server).accept(member, TcpListener::from_std(listener.try_clone()?)?));
        }
        server.tasks.spawn(async move {
            while running.run_until_cancelled(sleep(SAMPLE_INTERVAL)).await.is_some() {
                traffic.sample().await;
            }
        });
        Ok(proxy)
    }

    /// Whether it has closed a connection because [`Options::process_of`] said so.
    pub fn has_refused(&self) -> bool {
        self.server.has_refused.load(Ordering::Relaxed)
    }

    /// Runs `set_up`. The requests until its end are recorded, but do not begin the load.
    pub async fn before_load<T>(&self, set_up: impl Future<Output = T>) -> T {
        self.server.traffic.is_setting_up.store(true, Ordering::Relaxed);
        let result = set_up.await;
        self.server.traffic.is_setting_up.store(false, Ordering::Relaxed);
        result
    }

    /// When the counted load began, if it has. The proxy records that as the beginning of the steady phase.
    pub fn began(&self) -> Option<Nanos> {
        *self.server.traffic.began.borrow()
    }

    /// Waits until it has.
    pub async fn await_beginning(&self) {
        // The sender is this proxy's own.
        let _ = self.server.traffic.began.subscribe().wait_for(Option::is_some).await;
    }

    /// Cuts the connections, and returns when everything is recorded.
    pub async fn stop(self) {
        drop(self.running);
        self.server.tasks.close();
        self.server.tasks.wait().await;
        self.server.traffic.sample().await;
        self.server.traffic.record_unrecorded().await;
    }
}

impl Server {
    async fn accept(self: Arc<Self>, member: MemberIndex, listener: TcpListener) {
        while let Some(accepted) = self.running.run_until_cancelled(listener.accept()).await {
            match accepted {
                Ok((program, from)) => drop(self.tasks.spawn(Arc::clone(&self).serve(member, program, from))),
                Err(_) => sleep(ACCEPT_PAUSE).await,
            }
        }
    }

    async fn serve(self: Arc<Self>, member: MemberIndex, program: TcpStream, from: SocketAddr) {
        let Ok(own) = program.local_addr() else { return };
        let process_of = self.options.process_of;
        let instance_of = Arc::clone(&self.options.instance_of);
        let identify = move || process_of(from, own).map(|process| (process, instance_of(process)));
        let Ok(Some((process, instance))) = spawn_blocking(identify).await else { return self.has_refused.store(true, Ordering::Relaxed) };
        let journal = Journal::open(Arc::clone(&self.traffic), process, instance, member);
        let Options { members, tls, .. } = &self.options;
        connection::carry(program, &members[member.index()], tls.as_ref(), journal, self.running.child_token()).await;
    }
}
