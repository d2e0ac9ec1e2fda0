//! A connection and its auth token. As in Go's client, a request whose token is rejected is sent again with a new one.
//!
//! `etcd-client` can do that, too, but only once, not after a change of users or roles, and not for an error within a stream.

use std::io::ErrorKind;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use etcd_client::{AuthClient, Error, ResponseHeader};
use ticketcd_wire::transport::Transport;
use tokio::sync::Mutex;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use super::client_error::ClientError;
use super::connection::{self, AUTHENTICATE_TIMEOUT, Remote};
use super::errors::{self, Cause};

/// How often a request is sent at most while its token is rejected. Users or roles may change again between two attempts.
const ATTEMPTS_MAX: u32 = 10;

/// When a login that renews the token is given up, so that another can begin. etcd sets no limit on the password check, so this one is
/// generous: on a member that always needs longer, no login succeeds, and the outcomes of its requests are unknown.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(30);

/// The boxed future of a rare request. Without the box, it would enlarge the future of every request, and each package that sends requests
/// would compile it again, together with the parts of `etcd-client` that it calls.
pub(super) type Boxed<'call, T> = Pin<Box<dyn Future<Output = Result<T, Error>> + Send + 'call>>;

pub(super) struct Channel {
    remote: Arc<Remote>,
    /// For the requests that `ticketcd_wire` encodes: keys, watches, leases, locks and elections.
    pub(super) transport: Arc<Transport>,
    /// For all other requests, over the same transport.
    pub(super) etcd: etcd_client::Client,
    /// How often the token has been renewed.
    generation: Arc<AtomicU64>,
    /// The one login that renews the token. All requests in flight are rejected together, and a password check is expensive. It outlives a
    /// request that times out, because etcd finishes every check: logins that began again and again would keep a busy member too slow for
    /// any of them.
    renewing: Mutex<Option<AbortOnDropHandle<Result<(), Error>>>>,
    /// Whether [`Self::connect`] has succeeded.
    pub(super) is_connected: AtomicBool,
}

/// How a call ended.
pub(super) struct Sent<T> {
    /// The result of the last attempt, or the error from renewing the token.
    pub(super) result: Result<T, Error>,
    /// Whether the member rejected an earlier attempt for its token.
    pub(super) was_rejected: bool,
}

impl Channel {
    /// Connecting is lazy, unless there is a user to authenticate.
    pub(super) async fn open(remote: &Arc<Remote>) -> Result<Self, ClientError> {
        let channel = Self::open_lazily(remote).await?;
        channel.log_in(AUTHENTICATE_TIMEOUT).await?;
        Ok(channel)
    }

    /// Connects and logs in ahead of the first call. Returns whether the member was reached.
    pub(super) async fn connect(&self, login_timeout: Duration) -> Result<bool, ClientError> {
        if !self.transport.has_token() {
            self.log_in(login_timeout).await?;
        }
        let is_connected = self.transport.connect().await.is_ok();
        self.is_connected.store(is_connected, Ordering::Relaxed);
        Ok(is_connected)
    }

    /// Like `etcdctl`, it ignores the user if the cluster has no authentication.
    async fn log_in(&self, timeout: Duration) -> Result<(), ClientError> {
        match self.remote.ask(timeout, self.authenticate()).await {
            Err(error) if error.cause() != Some(Cause::NoUsers) => Err(error),
            _ => Ok(()),
        }
    }

    /// Opens a channel without logging in, so the member does not have to be running. The first request that needs a token fetches one.
    pub(super) async fn open_lazily(remote: &Arc<Remote>) -> Result<Self, ClientError> {
        let transport = connection::transport(remote)?;
        let etcd = etcd_client::Client::from_channel(Arc::clone(&transport).channel(), None).await;
        let etcd = etcd.map_err(|error| ClientError::from_etcd(&remote.endpoint, &error))?;
        Ok(Self {
            remote: Arc::clone(remote),
            transport,
            etcd,
            generation: Arc::default(),
            renewing: Mutex::new(None),
            is_connected: AtomicBool::new(false),
        })
    }

    /// Gets a token for its user, if it has one.
    fn authenticate(&self) -> Boxed<'static, ()> {
        let remote = Arc::clone(&self.remote);
        let etcd = self.etcd.auth_client();
        let transport = Arc::clone(&self.transport);
        Box::pin(async move {
            let Some((user, password)) = &remote.security.user else { return Ok(()) };
            fetch_token(etcd, &transport, user, password).await.map(drop)
        })
    }

    /// Gets the token for all further calls. Returns the header of that response.
    pub(super) async fn authenticate_as(&self, user: &str, password: &str) -> Result<Option<ResponseHeader>, Error> {
        fetch_token(self.etcd.auth_client(), &self.transport, user, password).await
    }

    /// Makes a call, and repeats it with a new token whenever the member rejects the token.
    pub(super) async fn send<'call, T, F>(&'call self, call: impl Fn(&'call Self) -> F) -> Sent<T>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let mut attempts = 1;
        loop {
            let generation = self.generation.load(Ordering::Acquire);
            let result = call(self).await;
            let is_rejected = result.as_ref().is_err_and(errors::is_token_refused);
            if !is_rejected || self.remote.security.user.is_none() || attempts == ATTEMPTS_MAX {
                return Sent { result, was_rejected: attempts > 1 };
            }
            if let Err(error) = self.renew(generation).await {
                return Sent { result: Err(error), was_rejected: true };
            }
            attempts += 1;
        }
    }

    /// Renews the token of the generation `rejected`, unless another request has already renewed it.
    fn renew(&self, rejected: u64) -> Boxed<'_, ()> {
        Box::pin(async move {
            let mut renewing = self.renewing.lock().await;
            // A login that ended while nobody waited has either advanced the generation, or failed for a reason that may be gone.
            renewing.take_if(|login| login.is_finished());
            if self.generation.load(Ordering::Acquire) == rejected {
                let ended = renewing.get_or_insert_with(|| self.start_renewal()).await;
                *renewing = None;
                ended.map_err(|error| Error::IoError(error.into()))??;
            }
            Ok(())
        })
    }

    fn start_renewal(&self) -> AbortOnDropHandle<Result<(), Error>> {
        let login = self.authenticate();
        let remote = Arc::clone(&self.remote);
        let generation = Arc::clone(&self.generation);
        AbortOnDropHandle::new(tokio::spawn(async move {
            timeout(RENEWAL_TIMEOUT, login).await.map_err(|_| Error::IoError(ErrorKind::TimedOut.into()))??;
            generation.fetch_add(1, Ordering::Release);
            remote.tokens.fetch_add(1, Ordering::Relaxed);
            Ok(())
        }))
    }
}

async fn fetch_token(mut etcd: AuthClient, transport: &Transport, user: &str, password: &str) -> Result<Option<ResponseHeader>, Error> {
    let mut response = etcd.authenticate(user.to_owned(), password.to_owned()).await?;
    let token = response.token().parse().map_err(|_| Error::InvalidArgs("the auth token is not a valid header value".to_owned()))?;
    transport.set_token(token);
    Ok(response.take_header())
}
