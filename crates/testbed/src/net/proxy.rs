//! A link proxy: listens on the TCP port that others know a member by, and forwards to the member's own address.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ticketcd_base::platform;
use ticketcd_client::etcd::{Endpoint, unix_socket};
use ticketcd_history::MemberIndex;
use tokio::io::AsyncReadExt as _;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::link_table::{Connection, Dialer, Direction, Flow, LinkTable};
use super::peer_header::{self, HEADER_BYTES_MAX};
use super::pump::{Cut, Pump, Stream};
use crate::protocol::PeerTap;

/// Pause after a failed accept: the process is out of descriptors, and some other connection has to end first.
const ACCEPT_PAUSE: Duration = Duration::from_millis(20);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// Other members.
    Peers,
    Clients,
}

/// What a proxy stands in front of.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProxyOptions {
    /// Who dials it.
    pub side: Side,
    pub member: MemberIndex,
    /// The local address it listens on; the port is a free one.
    pub listen: IpAddr,
    /// Where the member is reached.
    pub upstream: Endpoint,
}

/// A link proxy. It holds its port until it is dropped, whether its member runs or not; dropping it cuts every connection
/// through it.
#[derive(Debug)]
pub struct Proxy {
    address: SocketAddr,
    route: Arc<Route>,
    _running: DropGuard,
}

impl Proxy {
    /// Starts a proxy on a free port.
    ///
    /// # Errors
    /// When no port can be bound.
    pub async fn start(options: ProxyOptions, links: LinkTable) -> io::Result<Self> {
        let ProxyOptions { side, member, listen, upstream } = options;
        let listener = TcpListener::bind((listen, 0)).await?;
        let address = listener.local_addr()?;
        if side == Side::Peers {
            links.advertise(address.to_string(), member);
        }
        let running = CancellationToken::new();
        let upstream = watch::Sender::new(Upstream { address: upstream, is_vacated: false });
        let route = Arc::new(Route { side, member, upstream, links });
        tokio::spawn(running.clone().run_until_cancelled_owned(accept(listener, Arc::clone(&route), running.clone())));
        Ok(Self { address, route, _running: running.drop_guard() })
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The URL that others know the member by.
    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Forwards new connections to another address: a member may be reached elsewhere after a restart. Connections to the old one are cut,
    /// since nothing will come from there any more.
    pub fn redirect(&self, address: Endpoint) {
        self.route.upstream.send_replace(Upstream { address, is_vacated: false });
    }

    /// Refuses new connections until the next [`redirect`](Self::redirect). Call it when the member gives up its address, because the next
    /// container or pod that starts may get that address. Open connections stay, since they cannot reach anybody else.
    pub fn vacate(&self) {
        self.route.upstream.send_modify(|upstream| upstream.is_vacated = true);
    }
}

/// From whom to whom.
#[derive(Debug)]
struct Route {
    side: Side,
    member: MemberIndex,
    upstream: watch::Sender<Upstream>,
    links: LinkTable,
}

/// Where the member is reached.
#[derive(Debug)]
struct Upstream {
    address: Endpoint,
    /// Whether the member has left that address.
    is_vacated: bool,
}

async fn accept(listener: TcpListener, route: Arc<Route>, running: CancellationToken) {
    loop {
        match listener.accept().await {
            Ok((dialer, from)) => {
                tokio::spawn(serve(dialer, from, Arc::clone(&route), running.child_token()));
            }
            Err(_) => tokio::time::sleep(ACCEPT_PAUSE).await,
        }
    }
}

/// One connection, from its first byte to its last. One that another user of the machine made is refused.
async fn serve(mut dialer: TcpStream, from: SocketAddr, route: Arc<Route>, cut: CancellationToken) {
    let Ok(own) = dialer.local_addr() else { return };
    // It reads a file of the kernel's, as long as the machine has connections.
    let is_foreign = tokio::task::spawn_blocking(move || platform::current().is_other_user(from, own)).await.unwrap_or(false);
    let carried = if is_foreign { None } else { cut.run_until_cancelled(carry(&mut dialer, &route, &cut)).await };
    if !matches!(carried, Some(Ok(()))) {
        // The dialer sees a cut connection as a reset. Where that is not possible, a close serves.
        let _ = dialer.set_zero_linger();
    }
}

async fn carry(dialer: &mut TcpStream, route: &Route, cut: &CancellationToken) -> Result<(), Cut> {
    // Small messages must not wait for each other; without it they are only slower.
    let _ = dialer.set_nodelay(true);
    let (mut first, mut who, mut tap) = (Vec::new(), Dialer::Client, None);
    if route.side == Side::Peers {
        first = read_header(dialer).await.map_err(|_| Cut)?;
        who = route.links.dialer(&peer_header::parse(&first));
        if route.links.is_refused(route.member, who) {
            return Err(Cut);
        }
        tap = Some(PeerTap::new(route.member, &first, route.links.observer().is_some()));
    }
    let connection = route.links.register(Connection::new(route.member, who, tap, cut.clone()));
    await_handshake(&route.links, &connection, dialer, first.len()).await?;
    let mut upstream = route.upstream.subscribe();
    let mut while_dialing = upstream.clone();
    let address = upstream.borrow().address.clone();
    let forwarded = async {
        if let Endpoint::Unix(path) = &address {
            let member = unix_socket::connect(path).await.map_err(|_| Cut)?;
            return pump_both_ways(dialer, &member, &route.links, &connection, &first).await;
        }
        let parts = address.parts().ok_or(Cut)?;
        let member = tokio::select! {
            biased;
            // TCP repeats an unanswered attempt to connect, and would reach the next owner of the address.
            _ = while_dialing.wait_for(|now| now.is_vacated) => return Err(Cut),
            dialed = TcpStream::connect((parts.host, parts.port)) => dialed.map_err(|_| Cut)?,
        };
        let _ = member.set_nodelay(true);
        pump_both_ways(dialer, &member, &route.links, &connection, &first).await
    };
    tokio::select! {
        forwarded = forwarded => forwarded,
        // The member is reached elsewhere.
        _ = upstream.wait_for(|now| now.address != address) => Err(Cut),
    }
}

/// Carries both directions until both have ended. `first` was read from the dialer already.
async fn pump_both_ways<S: Stream>(
    dialer: &TcpStream,
    member: &S,
    links: &LinkTable,
    connection: &Connection,
    first: &[u8],
) -> Result<(), Cut> {
    let forward = Pump::new(dialer, member, links, connection, Direction::Forward);
    let backward = Pump::new(member, dialer, links, connection, Direction::Backward).responding(first);
    tokio::try_join!(forward.run(first), backward.run(&[]))?;
    Ok(())
}

/// Reads until the header of the first request is complete, or nothing more comes.
async fn read_header(dialer: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(1024);
    while bytes.len() < HEADER_BYTES_MAX && !peer_header::is_complete(&bytes) {
        if dialer.read_buf(&mut bytes).await? == 0 {
            break;
        }
    }
    Ok(bytes)
}

/// Waits until both directions are open.
///
/// # Errors
/// When one of them dropped traffic meanwhile: the dialer waited in vain.
async fn await_handshake(links: &LinkTable, connection: &Connection, dialer: &TcpStream, bytes_read: usize) -> Result<(), Cut> {
    let mut is_counted = false;
    let mut changes = links.changes();
    loop {
        let ports = Direction::BOTH.map(|direction| links.port(connection, direction));
        for (port, direction) in ports.iter().zip(Direction::BOTH) {
            if port.state.flow == Flow::Lost {
                connection.lose(direction);
            } else if port.state.flow == Flow::Open && connection.has_lost(direction) {
                return Err(Cut);
            }
        }
        if ports.iter().all(|port| port.state.flow == Flow::Open) {
            return Ok(());
        }
        let [forward, _] = &ports;
        // Nothing has been read from a client yet, so its first bytes wait in the socket.
        let waiting = async { if bytes_read > 0 { bytes_read } else { dialer.peek(&mut [0; 1024]).await.unwrap_or(0) } };
        tokio::select! {
            biased;
            bytes = waiting, if !is_counted => {
                forward.counters.stopped_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
                is_counted = true;
            }
            // The link table is borrowed here, so its channel cannot close.
            _ = changes.changed() => {}
        }
    }
}
