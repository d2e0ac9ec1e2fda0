//! What the user's command does with the API server on behalf of the coordinator, which has no credentials for it.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use ticketcd_testbed::testbed::kubernetes::{DeletionGuard, Deployment, KubernetesError, Pod, PodDeleter, REPLACEMENT_TIMEOUT, RelayError};
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use super::protocol::{FromCoordinator, Outbox, Request};
use crate::tasks::blocking;

/// A command that takes longer to respond counts as gone: a connection can break without being closed.
const RESPONSE_TIMEOUT: Duration = REPLACEMENT_TIMEOUT.saturating_mul(2);

/// The command's end.
pub(super) struct Api {
    pub(super) deployment: Deployment,
    /// The pods of the run.
    pub(super) pods: Vec<Pod>,
    /// Set where the user allows the deletion of members.
    guard: Option<DeletionGuard>,
    unremoved_prefix: Mutex<Option<String>>,
}

impl Api {
    pub(super) fn new(deployment: Deployment, pods: Vec<Pod>, guard: Option<DeletionGuard>) -> Self {
        Self { deployment, pods, guard, unremoved_prefix: Mutex::default() }
    }

    /// It blocks.
    pub(super) fn respond(&self, request: Request) -> Result<Value, KubernetesError> {
        let guard = || self.guard.as_ref().ok_or(KubernetesError::DeletionNotAllowed);
        match request {
            Request::Disruptions => return Ok(json!(self.deployment.disruptions(&self.pods)?)),
            Request::Replacement { name } => return Ok(json!(guard()?.await_replacement(&name)?)),
            Request::DeletePod { name, is_graceful, silent } => guard()?.delete(&name, is_graceful, &silent)?,
            Request::Readiness => guard()?.await_readiness()?,
            Request::WritingKeys { prefix } => *self.unremoved_prefix.lock() = Some(prefix),
            Request::RemovedKeys => *self.unremoved_prefix.lock() = None,
        }
        Ok(Value::Null)
    }

    /// The prefix of the run's keys in an existing cluster, until the coordinator reports that it has removed them.
    pub(super) fn unremoved_prefix(&self) -> Option<String> {
        self.unremoved_prefix.lock().clone()
    }
}

type Responder = oneshot::Sender<Result<Value, RelayError>>;

/// The coordinator's end.
#[derive(Debug)]
pub(super) struct ApiClient {
    launcher: Outbox,
    requests: AtomicU64,
    waiting: Mutex<HashMap<u64, Responder>>,
    /// Cancelled once the command is gone.
    pub(super) disconnected: CancellationToken,
}

impl ApiClient {
    pub(super) fn new(launcher: Outbox) -> Self {
        Self { launcher, requests: AtomicU64::new(0), waiting: Mutex::default(), disconnected: CancellationToken::new() }
    }

    pub(super) async fn request<Response: DeserializeOwned>(&self, request: Request) -> Result<Response, RelayError> {
        let exchange = tokio::time::timeout(RESPONSE_TIMEOUT, self.exchange(request));
        let Some(Ok(Some(response))) = self.disconnected.run_until_cancelled(exchange).await else {
            self.disconnected.cancel();
            return Err(RelayError::Disconnected);
        };
        serde_json::from_value(response?).map_err(|_| RelayError::Malformed)
    }

    /// `None` when the stream is broken.
    async fn exchange(&self, request: Request) -> Option<Result<Value, RelayError>> {
        let number = self.requests.fetch_add(1, Ordering::Relaxed);
        let (responder, response) = oneshot::channel();
        self.waiting.lock().insert(number, responder);
        let launcher = self.launcher.clone();
        // It may have to wait for a part of the run directory.
        blocking(move || launcher.send(&FromCoordinator::Request(number, request))).await.ok()?.ok()?;
        response.await.ok()
    }

    pub(super) fn receive(&self, number: u64, response: Result<Value, RelayError>) {
        // The fault that made the request may have been given up.
        let _ = self.waiting.lock().remove(&number).map(|responder| responder.send(response));
    }
}

#[async_trait]
impl PodDeleter for ApiClient {
    async fn delete(&self, pod: &str, is_graceful: bool, silent: Vec<String>) -> Result<(), RelayError> {
        self.request(Request::DeletePod { name: pod.to_owned(), is_graceful, silent }).await
    }

    async fn await_replacement(&self, pod: &str) -> Result<IpAddr, RelayError> {
        self.request(Request::Replacement { name: pod.to_owned() }).await
    }

    async fn await_readiness(&self) -> Result<(), RelayError> {
        self.request(Request::Readiness).await
    }
}
