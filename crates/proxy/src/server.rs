//! A port for each member, and the connections that the program makes to them.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use ticketcd_client::etcd::{CollectorProgress, Endpoint};
use ticketcd_client::record::Sink;
use ticketcd_history::{Blob, MemberIndex, Nanos};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

use crate::connection;
use crate::journal::{Journal, Traffic};

/// Pause after a failed accept: the process is out of descriptors, and some other connection has to end first.
const ACCEPT_PAUSE: Duration = Duration::from_millis(20);

const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// A free port of the loopback interface for each member. They are taken before the members start, which list them as their own.
#[derive(Debug)]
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
        self.0.iter().map(|(_, address)| format!("http://{address}")).collect()
    }
}

pub struct Options {
    /// Where each member is reached, without TLS, in their order.
    pub members: Vec<Endpoint>,
    /// The counted load begins with the first put of a key with this prefix; if it is empty, with the first request that is recorded.
    pub begins_with_key: Blob,
    /// How far the collectors are, if there are any: a compaction is held back until one has its revision.
    pub collected: Option<CollectorProgress>,
    /// The process that has made a connection, by the dialer's address and the proxy's own; 0 if it is unknown, and none to refuse
    /// the connection. It may block.
    pub process_of: fn(SocketAddr, SocketAddr) -> Option<u32>,
}

/// A proxy that runs. Dropping it cuts its connections.
pub struct Proxy {
    traffic: Arc<Traffic>,
    tasks: TaskTracker,
    running: DropGuard,
}

/// What serves the port of one member.
struct Route {
    member: MemberIndex,
    endpoint: Endpoint,
    process_of: fn(SocketAddr, SocketAddr) -> Option<u32>,
    traffic: Arc<Traffic>,
    tasks: TaskTracker,
    running: CancellationToken,
}

impl Proxy {
    /// # Errors
    /// When the process is out of descriptors.
    pub fn start(ports: &Ports, options: Options, sink: Sink) -> io::Result<Self> {
        let Options { members, begins_with_key, collected, process_of } = options;
        let running = CancellationToken::new();
        let traffic = Arc::new(Traffic::new(sink, begins_with_key, collected));
        let proxy = Self { traffic: Arc::clone(&traffic), tasks: TaskTracker::new(), running: running.clone().drop_guard() };
        for ((member, endpoint), (listener, _)) in (0..).map(MemberIndex).zip(members).zip(&ports.0) {
            let listener = TcpListener::from_std(listener.try_clone()?)?;
            let route =
                Route { member, endpoint, process_of, traffic: Arc::clone(&traffic), tasks: proxy.tasks.clone(), running: running.clone() };
            proxy.tasks.spawn(Arc::new(route).accept(listener));
        }
        proxy.tasks.spawn(async move {
            while running.run_until_cancelled(sleep(SAMPLE_INTERVAL)).await.is_some() {
                traffic.sample().await;
            }
        });
        Ok(proxy)
    }

    /// When the counted load began, if it has. The proxy records that as the beginning of the steady phase.
    pub fn began(&self) -> Option<Nanos> {
        *self.traffic.began.borrow()
    }

    /// Waits until it has.
    pub async fn await_beginning(&self) {
        // The sender is this proxy's own.
        let _ = self.traffic.began.subscribe().wait_for(Option::is_some).await;
    }

    /// Cuts the connections, and returns when everything is recorded.
    pub async fn stop(self) {
        drop(self.running);
        self.tasks.close();
        self.tasks.wait().await;
        self.traffic.sample().await;
        self.traffic.record_unrecorded().await;
    }
}

impl Route {
    async fn accept(self: Arc<Self>, listener: TcpListener) {
        while let Some(accepted) = self.running.run_until_cancelled(listener.accept()).await {
            match accepted {
                Ok((program, from)) => drop(self.tasks.spawn(Arc::clone(&self).serve(program, from))),
                Err(_) => sleep(ACCEPT_PAUSE).await,
            }
        }
    }

    async fn serve(self: Arc<Self>, program: TcpStream, from: SocketAddr) {
        let Ok(own) = program.local_addr() else { return };
        let process_of = self.process_of;
        let Ok(Some(process)) = spawn_blocking(move || process_of(from, own)).await else { return };
        let journal = Journal::open(Arc::clone(&self.traffic), process, self.member);
        connection::carry(program, &self.endpoint, journal, self.running.child_token()).await;
    }
}
