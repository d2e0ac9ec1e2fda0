//! Limits the connections to a page, and finds out whose they are. They share the process's file descriptors with the run, which would be
//! invalid without any.

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::extract::connect_info::Connected;
use axum::serve::{IncomingStream, Listener};
use nix::unistd::geteuid;
use parking_lot::Mutex;
use ticketcd_base::platform::{self, DialingUser};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, Sleep, sleep};

use crate::tasks::blocking;

/// A phone needs two connections, and a whole class may share one address.
const PER_ADDRESS_MAX: usize = 1_000;
/// For all other machines together. The teacher's own browser always gets in.
const REMOTE_MAX: usize = 2_500;

/// Longer than a phone's request waits for news.
const IDLE_MAX: Duration = Duration::from_secs(45);

type Counts = Arc<Mutex<HashMap<IpAddr, usize>>>;

/// Closes a connection at once if it is beyond the limits.
pub(crate) struct LimitedListener {
    listener: TcpListener,
    open: Counts,
    /// Whether to ask the kernel about each connection. That slows down accepting, which a class of phones would notice.
    is_private: bool,
}

impl LimitedListener {
    pub(crate) fn new(listener: TcpListener, is_private: bool) -> Self {
        Self { listener, open: Counts::default(), is_private }
    }
}

impl Listener for LimitedListener {
    type Io = Connection;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Connection, SocketAddr) {
        loop {
            let (stream, peer) = Listener::accept(&mut self.listener).await;
            let is_owner = self.is_private && !is_from_stranger(&stream, peer).await;
            let address = peer.ip().to_canonical();
            let mut open = self.open.lock();
            let is_own = address.is_loopback() || stream.local_addr().is_ok_and(|local| local.ip() == peer.ip());
            let has_room = is_own || open.values().sum::<usize>() < REMOTE_MAX;
            if has_room && open.get(&address).is_none_or(|count| *count < PER_ADDRESS_MAX) {
                *open.entry(address).or_default() += 1;
                return (
                    Connection { stream, peer: Peer { address, is_owner }, open: Arc::clone(&self.open), idle: Box::pin(sleep(IDLE_MAX)) },
                    peer,
                );
            }
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }
}

/// Whether a connection comes from another user of this machine, or from one who has closed it to hide that. Root can read the run
/// directory anyway, and owns the relays that forward a port from outside a virtual machine or a container.
async fn is_from_stranger(stream: &TcpStream, dialer: SocketAddr) -> bool {
    let Ok(own) = stream.local_addr() else { return true };
    match blocking(move || platform::current().dialing_user(dialer, own)).await {
        Ok(DialingUser::Id(user)) => user != 0 && user != geteuid().as_raw(),
        // A connection that was reset leaves no socket to find, but its request can still be read.
        Ok(DialingUser::Unknown) => stream.peer_addr().is_err(),
        Ok(DialingUser::Gone) | Err(_) => true,
    }
}

/// Where a request came from.
#[derive(Clone, Copy)]
pub(crate) struct Peer {
    pub(super) address: IpAddr,
    /// Whether a private page's listener has found it to be the user who started ticketcd.
    pub(super) is_owner: bool,
}

impl Connected<IncomingStream<'_, LimitedListener>> for Peer {
    fn connect_info(stream: IncomingStream<'_, LimitedListener>) -> Self {
        stream.io().peer
    }
}

/// A connection that counts until it is dropped.
pub(crate) struct Connection {
    stream: TcpStream,
    peer: Peer,
    open: Counts,
    /// Ends when no response has been sent for too long. A phone that has left the room never closes its connections.
    idle: Pin<Box<Sleep>>,
}

impl Drop for Connection {
    fn drop(&mut self) {
        let mut open = self.open.lock();
        if let Some(others) = open.remove(&self.peer.address).map(|count| count - 1).filter(|others| *others > 0) {
            open.insert(self.peer.address, others);
        }
    }
}

impl AsyncRead for Connection {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.idle.as_mut().poll(context).is_ready() {
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.stream).poll_write(context, bytes));
        self.idle.as_mut().reset(Instant::now() + IDLE_MAX);
        Poll::Ready(written)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
