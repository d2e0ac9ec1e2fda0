//! gRPC calls to one endpoint, directly on `h2`: those of this package, and those of `etcd-client`.
//!
//! `tonic`'s own channel passes each request through three more tasks, and writes each of 256 bytes or more with a system call of its own.
//! Here a call opens its stream itself, and requests that are ready together are written together.

mod body;
mod connection;
mod exchange;
mod keep_alive;
mod response;

use std::error::Error;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use etcd_client::Channel;
use h2::SendStream;
use http::header::{CONTENT_TYPE, HeaderName, HeaderValue, TE, USER_AGENT};
use http::uri::PathAndQuery;
use http::{Method, Request, Response, Uri};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;
use tonic::Status;
use tonic::body::Body;
use tower::util::BoxCloneSyncService;
use tower::{BoxError, service_fn};

use self::connection::Connection;
pub use self::connection::STREAM_WINDOW_BYTES;
use self::exchange::IdleStream;
pub use self::keep_alive::KeepAlive;
pub(crate) use self::response::{MESSAGE_PREFIX_BYTES, Messages};

const AGENT: HeaderValue = HeaderValue::from_static(concat!("ticketcd/", env!("CARGO_PKG_VERSION")));
const GRPC: HeaderValue = HeaderValue::from_static("application/grpc");
const TRAILERS: HeaderValue = HeaderValue::from_static("trailers");
const TOKEN: HeaderName = HeaderName::from_static("token");

/// The method that issues tokens. etcd would reject it for an expired one.
const AUTHENTICATE: &str = "/etcdserverpb.Auth/Authenticate";

/// Anything that bytes go through.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// Makes one connection to the endpoint, within a bounded time.
pub type Connector = Box<dyn Fn() -> Pin<Box<dyn Future<Output = Result<Box<dyn Stream>, BoxError>> + Send>> + Send + Sync>;

/// Why a call ended without a status from the server. It is the source of the status `Unavailable` that the caller gets.
#[derive(Clone, Debug, thiserror::Error)]
pub enum TransportError {
    /// With the error of the [`Connector`].
    #[error("{0}")]
    NotConnected(Arc<dyn Error + Send + Sync>),
    #[error("the connection was closed before the request was sent")]
    NotSent,
    /// The server states that it has not processed the request (RFC 9113, section 8.7).
    #[error("the server declined the request (GOAWAY or REFUSED_STREAM)")]
    Declined,
    #[error("no response to a keep-alive ping within {} ms", .0.as_millis())]
    PingTimeout(Duration),
    #[error("transport error: connection closed")]
    Closed,
    #[error("HTTP/2: {0}")]
    Protocol(Arc<h2::Error>),
}

impl TransportError {
    /// Whether it proves that the server has not processed the request.
    pub fn is_unprocessed(&self) -> bool {
        matches!(self, Self::NotConnected(_) | Self::NotSent | Self::Declined)
    }

    /// The transport error that caused a status, or `None` if the server sent the status.
    pub fn from_status(status: &Status) -> Option<&Self> {
        status.source()?.downcast_ref()
    }
}

impl From<TransportError> for Status {
    fn from(error: TransportError) -> Self {
        let mut status = Self::unavailable(error.to_string());
        status.set_source(Arc::new(error));
        status
    }
}

/// The result of an attempt to connect, once it has one.
type Attempt = watch::Receiver<Option<Result<Connection, TransportError>>>;

/// Connects for its first call, and again for the first call after a connection has ended.
pub struct Transport {
    origin: Uri,
    keep_alive: Option<KeepAlive>,
    /// The HTTP/2 flow-control window of each stream, in bytes.
    stream_window: u32,
    connect: Connector,
    /// The latest one.
    attempt: Mutex<Option<Attempt>>,
    token: Mutex<Option<HeaderValue>>,
    idle_streams: Mutex<Vec<IdleStream>>,
}

impl Transport {
    /// Requests name the scheme and authority of `origin`.
    pub fn new(origin: Uri, keep_alive: Option<KeepAlive>, stream_window: u32, connect: Connector) -> Arc<Self> {
        Arc::new(Self {
            origin,
            keep_alive,
            stream_window,
            connect,
            attempt: Mutex::default(),
            token: Mutex::default(),
            idle_streams: Mutex::default(),
        })
    }

    /// The channel over which `etcd-client` uses it.
    pub fn channel(self: Arc<Self>) -> Channel {
        Channel::Custom(BoxCloneSyncService::new(service_fn(move |request| Arc::clone(&self).forward(request))))
    }

    /// Connects now instead of for the first call.
    pub async fn connect(&self) -> Result<(), TransportError> {
        self.connection().await.map(drop)
    }

    /// Makes the next call open a new connection. Calls in flight finish on the old one.
    pub fn reconnect(&self) {
        *self.attempt.lock() = None;
    }

    pub fn has_token(&self) -> bool {
        self.token.lock().is_some()
    }

    /// Sets etcd's auth token for all further calls.
    pub fn set_token(&self, token: HeaderValue) {
        *self.token.lock() = Some(token);
    }

    /// Calls a method that takes one message, and waits for the whole response.
    pub(crate) async fn call(&self, method: &'static str, message: Bytes) -> Result<Messages, Status> {
        self.begin_call(method, message).await?.receive_all().await
    }

    /// Calls a method that takes one message, and waits for the headers of the response.
    pub(crate) async fn begin_call(&self, method: &'static str, message: Bytes) -> Result<Messages, Status> {
        let connection = self.connection().await?;
        // An error in sending reaches the caller with the response.
        let (response, ()) = connection.send(self.head(method)?, |mut stream| drop(stream.send_data(message, true))).await?;
        Messages::from_response(response)
    }

    /// Calls a method that streams in both directions, and waits for the headers of the response.
    pub(crate) async fn stream(&self, method: &'static str, first: Bytes) -> Result<(SendStream<Bytes>, Messages), Status> {
        let connection = self.connection().await?;
        let begin = |mut stream: SendStream<Bytes>| {
            let _ = stream.send_data(first, false);
            stream
        };
        let (response, requests) = connection.send(self.head(method)?, begin).await?;
        Ok((requests, Messages::from_response(response)?))
    }

    fn head(&self, method: &'static str) -> Result<Request<()>, Status> {
        let mut head = Request::new(());
        *head.method_mut() = Method::POST;
        *head.uri_mut() = PathAndQuery::from_static(method).into();
        head.headers_mut().insert(TE, TRAILERS);
        head.headers_mut().insert(CONTENT_TYPE, GRPC);
        self.address(&mut head)?;
        Ok(head)
    }

    async fn forward(self: Arc<Self>, request: Request<Body>) -> Result<Response<Body>, BoxError> {
        let connection = self.connection().await.map_err(Status::from)?;
        let (head, messages) = request.into_parts();
        let mut head = Request::from_parts(head, ());
        self.address(&mut head)?;
        let (response, ()) = connection.send(head, |stream| body::send(messages, stream)).await.map_err(Status::from)?;
        Ok(response.map(Body::new))
    }

    /// Adds the server, the program and the token to a request that has only a path.
    fn address(&self, request: &mut Request<()>) -> Result<(), Status> {
        let mut uri = std::mem::take(request.uri_mut()).into_parts();
        uri.scheme = self.origin.scheme().cloned();
        uri.authority = self.origin.authority().cloned();
        *request.uri_mut() = Uri::from_parts(uri).map_err(|error| Status::internal(error.to_string()))?;
        request.headers_mut().insert(USER_AGENT, AGENT);
        if let Some(token) = &*self.token.lock()
            && request.uri().path() != AUTHENTICATE
        {
            request.headers_mut().insert(TOKEN, token.clone());
        }
        Ok(())
    }

    /// The connection that takes calls. All calls that find none wait for the same attempt.
    async fn connection(&self) -> Result<Connection, TransportError> {
        let mut attempt = {
            let mut latest = self.attempt.lock();
            let connecting = match latest.as_ref().map(Attempt::borrow).as_deref() {
                Some(Some(Ok(connection))) if let Some(open) = connection.if_open() => return Ok(open),
                Some(None) => latest.clone(),
                _ => None,
            };
            connecting.unwrap_or_else(|| latest.insert(self.start_attempt()).clone())
        };
        let result = attempt.wait_for(Option::is_some).await.ok().and_then(|result| result.clone());
        result.unwrap_or(Err(TransportError::NotSent))
    }

    /// Connects in a task of its own: otherwise calls whose timeout is shorter than a handshake would never get a connection.
    fn start_attempt(&self) -> Attempt {
        let (result, attempt) = watch::channel(None);
        let connecting = (self.connect)();
        let keep_alive = self.keep_alive;
        let origin = self.origin.clone();
        let stream_window = self.stream_window;
        tokio::spawn(async move {
            let connection = match connecting.await {
                Ok(stream) => Connection::open(stream, keep_alive, stream_window).await,
                Err(error) => Err(TransportError::NotConnected(error.into())),
            };
            if let Err(error) = &connection {
                tracing::debug!("cannot connect to {origin}: {error}");
            }
            result.send_replace(Some(connection));
        });
        attempt
    }
}

#[cfg(test)]
mod tests;
