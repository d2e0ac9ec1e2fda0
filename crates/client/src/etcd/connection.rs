//! How a connection to one member is made: Unix socket or TCP, with or without TLS. And how a silent one ends: HTTP/2 reports only
//! that it is gone, and a server that refuses a client says so, if at all, after the connection was made.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use etcd_client::{ConnectOptions, Error};
use parking_lot::Mutex;
use ticketcd_base::settings::types::KeepAlive;
use ticketcd_base::settings::units::Span;
use ticketcd_wire::transport::{self, Connector, Stream, Transport};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::time::timeout;
use tokio_util::io::InspectReader;

use super::client_error::ClientError;
use super::connect_failure::{self, ConnectFailure};
use super::dial::{origin, reach, server_name, uses_tls};
use super::endpoint::{Endpoint, Security};
use super::errors::{self, Cause};
use super::public_status::PublicStatus;
use super::readiness::{FrameObserver, Readiness};
use super::tls::Tls;

/// Longest time to agree on TLS, and to authenticate.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(3);
pub(super) const AUTHENTICATE_TIMEOUT: Duration = Duration::from_secs(5);
/// Longest time to find out what else responds at an endpoint. A wrong scheme is refused at once, unless both sides are busy.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// etcd closes a connection that pings more often (`--grpc-keepalive-min-time`), whatever interval a scenario sets.
const PING_SPACING: Duration = Duration::from_secs(5);

/// The keep-alive of clients without failover. Calls have timeouts of their own; this is for streams, and for calls that wait longer.
const KEEP_ALIVE: KeepAlive = KeepAlive { interval: Span::milliseconds(5_500), timeout: Span::seconds(2) };

/// The default of HTTP/2.
const NARROW_WINDOW_BYTES: u32 = 65_535;

/// How a client of HTTP/2 begins: the preface, and settings without any.
const HTTP_2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

/// An endpoint, and what its connections know of it: they share it.
pub(super) struct Remote {
    pub(super) endpoint: Endpoint,
    pub(super) security: Security,
    /// Tokens that were renewed, and are not in the record yet.
    pub(super) tokens: AtomicU32,
    /// Counts calls, which take the connections in turn.
    pub(super) turn: AtomicUsize,
    /// The id of its cluster; 0 until it is known.
    pub(super) cluster: AtomicU64,
    pub(super) public_status: PublicStatus,
    /// Whether a roll call has given its member up.
    pub(super) is_lost: AtomicBool,
    keep_alive: KeepAlive,
    /// The HTTP/2 flow-control window of each stream, in bytes.
    stream_window: u32,
    /// How long sent data may stay unacknowledged before the kernel closes a TCP connection.
    tcp_user_timeout: Option<Duration>,
    /// Whether its connection takes requests, if a balancer needs to know.
    readiness: Option<Arc<Readiness>>,
    has_responded: AtomicBool,
    /// Why the last connection ended without a response, if it did.
    failure: Mutex<Option<ConnectFailure>>,
}

impl Remote {
    pub(super) fn new(endpoint: &Endpoint, security: &Security) -> Arc<Self> {
        Arc::new(Self::unshared(endpoint, security))
    }

    /// The same for one connection of a balancer.
    pub(super) fn observed(endpoint: &Endpoint, security: &Security, keep_alive: KeepAlive, readiness: Arc<Readiness>) -> Arc<Self> {
        // As in grpc-go: a host that is down is then left after the timeout alone, without waiting for a ping.
        let tcp_user_timeout = (!keep_alive.interval.0.is_zero()).then_some(keep_alive.timeout.0);
        Arc::new(Self { keep_alive, tcp_user_timeout, readiness: Some(readiness), ..Self::unshared(endpoint, security) })
    }

    /// The same for a stream that is to block its member soon when it is not read.
    pub(super) fn narrow(endpoint: &Endpoint, security: &Security) -> Arc<Self> {
        Arc::new(Self { stream_window: NARROW_WINDOW_BYTES, ..Self::unshared(endpoint, security) })
    }

    fn unshared(endpoint: &Endpoint, security: &Security) -> Self {
        Self {
            endpoint: endpoint.clone(),
            security: security.clone(),
            tokens: AtomicU32::new(0),
            turn: AtomicUsize::new(0),
            cluster: AtomicU64::new(0),
            public_status: PublicStatus::default(),
            is_lost: AtomicBool::new(false),
            keep_alive: KEEP_ALIVE,
            stream_window: transport::STREAM_WINDOW_BYTES,
            tcp_user_timeout: None,
            readiness: None,
            has_responded: AtomicBool::new(false),
            failure: Mutex::new(None),
        }
    }

    /// Waits for the response to a call that is not part of the record.
    pub(super) async fn ask<T>(&self, limit: Duration, call: impl Future<Output = Result<T, Error>>) -> Result<T, ClientError> {
        match timeout(limit, call).await {
            Ok(Ok(response)) => Ok(response),
            Ok(Err(error)) => Err(explain(self, &error).await),
            Err(_) => Err(ClientError::Timeout { endpoint: self.endpoint.clone(), after: limit }),
        }
    }
}

/// A connection of its own to the member, whose token `etcd-client` renews. Connecting is lazy, unless there is a user to authenticate.
pub(super) async fn open(remote: &Arc<Remote>) -> Result<etcd_client::Client, ClientError> {
    let transport = transport(remote)?;
    let open_with =
        |options| remote.ask(AUTHENTICATE_TIMEOUT, etcd_client::Client::from_channel(Arc::clone(&transport).channel(), options));
    let user = remote.security.user.as_ref();
    match open_with(user.map(|(name, password)| ConnectOptions::new().with_user(name, password).with_auto_token_refresh(true))).await {
        // Like `etcdctl`, it ignores the user if the cluster has no authentication.
        Err(error) if error.cause() == Some(Cause::NoUsers) => open_with(None).await,
        opened => opened,
    }
}

pub(super) fn transport(remote: &Arc<Remote>) -> Result<Arc<Transport>, ClientError> {
    let Remote { endpoint, security, .. } = &**remote;
    let with_tls = uses_tls(endpoint, security);
    if with_tls {
        // What is wrong with a file is reported before anything is sent.
        Tls::load(security, endpoint)?;
    }
    let KeepAlive { interval: Span(interval), timeout: Span(timeout) } = remote.keep_alive;
    let keep_alive = (!interval.is_zero()).then_some(transport::KeepAlive { interval, timeout, spacing: PING_SPACING });
    Ok(Transport::new(origin(endpoint, with_tls), keep_alive, remote.stream_window, connector(Arc::clone(remote))))
}

fn connector(remote: Arc<Remote>) -> Connector {
    Box::new(move || {
        let connecting = connect(Arc::clone(&remote));
        Box::pin(async { Ok(Box::new(connecting.await?) as Box<dyn Stream>) })
    })
}

/// Connects once.
async fn connect(remote: Arc<Remote>) -> Result<FirstResponse, ConnectFailure> {
    let Remote { endpoint, security, .. } = &*remote;
    let stream = reach(endpoint, remote.tcp_user_timeout).await?;
    if !uses_tls(endpoint, security) {
        return Ok(FirstResponse::new(stream, remote, None));
    }
    let tls = Tls::load(security, endpoint).map_err(|error| ConnectFailure::Credentials(error.to_string()))?;
    let connecting = tls.grpc.connect(server_name(endpoint, security)?, stream);
    let silent = || ConnectFailure::Handshake(format!("no response within {} s", HANDSHAKE_TIMEOUT.as_secs()));
    let stream = timeout(HANDSHAKE_TIMEOUT, connecting).await.map_err(|_| silent())?;
    let stream = stream.map_err(|error| connect_failure::of_tls(&error, &tls, security))?;
    Ok(FirstResponse::new(Box::new(stream), remote, Some(tls)))
}

/// What an error means: the member's response, or why there is no connection to it.
async fn explain(remote: &Remote, error: &Error) -> ClientError {
    let Remote { endpoint, security, .. } = remote;
    let failure = errors::connect_failure(error).cloned().or_else(|| remote.failure.lock().take());
    let Some(mut failure) = failure else { return ClientError::from_etcd(endpoint, error) };
    // A member that has served before does so still: it has ended, or something between it and this machine has cut the connection.
    if failure.may_be_other_scheme() && !remote.has_responded.load(Ordering::Relaxed) {
        failure = timeout(PROBE_TIMEOUT, other_scheme(endpoint, security)).await.ok().flatten().unwrap_or(failure);
    }
    ClientError::NotConnected { endpoint: endpoint.clone(), failure }
}

/// Tries the endpoint without TLS if it is reached with TLS, and the other way round. Returns the failure to report if it gets a response.
async fn other_scheme(endpoint: &Endpoint, security: &Security) -> Option<ConnectFailure> {
    let mut stream = reach(endpoint, None).await.ok()?;
    if uses_tls(endpoint, security) {
        stream.write_all(HTTP_2_PREFACE).await.ok()?;
        // The kind of a frame follows its length; a server begins with its settings.
        let mut frame = [0; 4];
        stream.read_exact(&mut frame).await.ok()?;
        return (frame[3] == 4).then_some(ConnectFailure::ServesWithoutTls);
    }
    let anyone = Security { skip_verification: true, ..Security::default() };
    let handshake = Tls::load(&anyone, endpoint).ok()?.grpc.connect(server_name(endpoint, security).ok()?, stream).await;
    // Who refuses with an alert speaks TLS, too.
    handshake.err().is_none_or(|error| connect_failure::is_alert(&error)).then_some(ConnectFailure::ServesWithTls)
}

/// What an HTTP/1 server begins its responses with.
const HTTP_1: &[u8] = b"HTTP/1";

/// A connection, with what it takes to say why it ends until it responds.
struct FirstResponse {
    stream: Box<dyn Stream>,
    waiting: Option<Arc<Remote>>,
    tls: Option<Arc<Tls>>,
}

impl FirstResponse {
    fn new(mut stream: Box<dyn Stream>, remote: Arc<Remote>, tls: Option<Arc<Tls>>) -> Self {
        if let Some(mut observer) = remote.readiness.clone().map(FrameObserver::new) {
            stream = Box::new(InspectReader::new(stream, move |bytes| observer.observe(bytes)));
        }
        Self { stream, waiting: Some(remote), tls }
    }

    /// Notes an error that comes before the first response, and passes it on.
    fn noted(&self, error: io::Error) -> io::Error {
        let Some(remote) = &self.waiting else { return error };
        let failure = self.tls.as_ref().map_or(ConnectFailure::Closed, |tls| connect_failure::of_tls(&error, tls, &remote.security));
        let mut known = remote.failure.lock();
        // Reading may find a reason after writing has failed without one.
        if known.is_none() || failure != ConnectFailure::Closed {
            *known = Some(failure);
        }
        error
    }
}

impl AsyncRead for FirstResponse {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(context, buffer)).map_err(|error| self.noted(error))?;
        if buffer.filled().len() == before {
            self.noted(io::ErrorKind::UnexpectedEof.into());
        } else if let Some(remote) = self.waiting.take() {
            let is_http_1 = buffer.filled()[before..].starts_with(HTTP_1);
            *remote.failure.lock() = is_http_1.then_some(ConnectFailure::OtherProtocol);
            remote.has_responded.fetch_or(!is_http_1, Ordering::Relaxed);
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for FirstResponse {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes).map_err(|error| self.noted(error))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context).map_err(|error| self.noted(error))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
