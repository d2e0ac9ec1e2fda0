//! A connection and its auth token. As in Go's client, a request whose token is rejected is sent again with a new one.
//!
//! `etcd-client` can do that, too, but only once, not after a change of users or roles, and not for an error within a stream.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use etcd_client::Error;
use tokio::sync::Mutex;

use super::client_error::ClientError;
use super::connection::{self, Remote, Renewal};
use super::errors;

/// How often a request is sent whose token is rejected: users or roles may change again meanwhile.
const ATTEMPTS_MAX: u32 = 10;

pub(super) struct Channel {
    remote: Arc<Remote>,
    connection: etcd_client::Client,
    /// Counts its tokens.
    generation: AtomicU64,
    /// All requests in flight are rejected together, and checking a password is expensive for a member: only one of them authenticates.
    renewing: Mutex<()>,
}

/// How a call ended.
pub(super) struct Sent<T> {
    /// Of its last attempt, or the error of authenticating again.
    pub(super) result: Result<T, Error>,
    /// Whether the member rejected an earlier attempt for its token.
    pub(super) was_rejected: bool,
}

impl Channel {
    pub(super) async fn open(remote: &Arc<Remote>) -> Result<Self, ClientError> {
        Ok(Self::over(connection::open(remote, Renewal::ByCaller).await?, remote))
    }

    /// The same without a token, so that the member need not be there: the first request that is rejected for that gets one.
    pub(super) async fn open_lazily(remote: &Arc<Remote>) -> Result<Self, ClientError> {
        Ok(Self::over(connection::open_as(remote, None, Renewal::ByCaller).await?, remote))
    }

    fn over(connection: etcd_client::Client, remote: &Arc<Remote>) -> Self {
        Self { remote: Arc::clone(remote), connection, generation: AtomicU64::new(0), renewing: Mutex::new(()) }
    }

    /// Makes a call, and again with a new token while the member rejects that.
    pub(super) async fn send<'call, T, F>(&'call self, call: impl Fn(&'call etcd_client::Client) -> F) -> Sent<T>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let mut attempts = 1;
        loop {
            let generation = self.generation.load(Ordering::Acquire);
            let result = call(&self.connection).await;
            let is_rejected = result.as_ref().is_err_and(errors::is_token_refused);
            if !is_rejected || self.remote.security.user.is_none() || attempts == ATTEMPTS_MAX {
                return Sent { result, was_rejected: attempts > 1 };
            }
            // Boxed, so that the future of every request is not as large as that of this rare case.
            if let Err(error) = Box::pin(self.renew(generation)).await {
                return Sent { result: Err(error), was_rejected: true };
            }
            attempts += 1;
        }
    }

    /// Replaces a token, unless another request has done that.
    async fn renew(&self, rejected: u64) -> Result<(), Error> {
        let _alone = self.renewing.lock().await;
        if self.generation.load(Ordering::Acquire) == rejected {
            // Clones share their token. The user is named again: the cluster may have had none when the connection was made.
            self.connection.clone().update_user(self.remote.security.user.clone()).await?;
            self.generation.fetch_add(1, Ordering::Release);
            self.remote.tokens.fetch_add(1, Ordering::Relaxed);
        }
        Ok(())
    }
}
