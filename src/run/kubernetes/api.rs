//! What the user's command does with the API server on behalf of the coordinator, which has no credentials for it.

use std::collections::HashMap;
use std::io;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::sync::oneshot;

use super::protocol::{FromCoordinator, Outbox, Request};
use crate::testbed::kubernetes::{Deployment, Kubectl, Pod, PodDeleter};

/// How long a StatefulSet may take to replace a pod.
const REPLACEMENT_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The shortest grace period. None at all would let two pods use one volume at the same time.
const ABRUPT_SECONDS: u32 = 1;

/// The command's end.
pub(super) struct Api {
    pub(super) kubectl: Kubectl,
    pub(super) deployment: Deployment,
    /// The pods of the run.
    pub(super) pods: Vec<Pod>,
    /// Selects the pods that the user allows to delete, if any.
    pub(super) deletable: Option<String>,
    /// The uids of those that were deleted.
    pub(super) deleted: Mutex<Vec<String>>,
}

impl Api {
    /// It blocks.
    pub(super) fn respond(&self, request: Request) -> Result<Value, String> {
        match request {
            Request::Disruptions => Ok(json!(self.deployment.disruptions(&self.pods).map_err(|error| error.to_string())?)),
            Request::DeletePod { name, is_graceful } => self.delete(&name, is_graceful).map(|()| Value::Null),
            Request::Replacement { name } => self.await_replacement(&name).map(|address| json!(address)),
        }
    }

    /// The pod with this name, if it is one that may be deleted.
    fn deletable(&self, name: &str) -> Result<Option<Pod>, String> {
        let selector = self.deletable.as_deref().ok_or("that needs --allow delete-pod")?;
        Ok(self.kubectl.pods(selector).map_err(|error| error.to_string())?.into_iter().find(|pod| pod.name() == name))
    }

    fn delete(&self, name: &str, is_graceful: bool) -> Result<(), String> {
        let pod = self.deletable(name)?.ok_or("it does not exist any more")?;
        self.deleted.lock().unwrap_or_else(PoisonError::into_inner).push(pod.uid().to_owned());
        self.kubectl.delete("pod", name, (!is_graceful).then_some(ABRUPT_SECONDS)).map_err(|error| error.to_string())
    }

    fn await_replacement(&self, name: &str) -> Result<IpAddr, String> {
        let is_new = |pod: &Pod| !self.deleted.lock().unwrap_or_else(PoisonError::into_inner).iter().any(|uid| uid == pod.uid());
        let deadline = Instant::now() + REPLACEMENT_TIMEOUT;
        while Instant::now() < deadline {
            if let Some(address) = self.deletable(name)?.filter(is_new).and_then(|pod| pod.address()) {
                return Ok(address);
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        Err(format!("no new one runs after {} s", REPLACEMENT_TIMEOUT.as_secs()))
    }
}

type Responder = oneshot::Sender<Result<Value, String>>;

/// The coordinator's end.
#[derive(Debug)]
pub(super) struct ApiClient {
    launcher: Outbox,
    requests: AtomicU64,
    /// None once the command has disconnected.
    waiting: Mutex<Option<HashMap<u64, Responder>>>,
}

impl ApiClient {
    pub(super) fn new(launcher: Outbox) -> Self {
        Self { launcher, requests: AtomicU64::new(0), waiting: Mutex::new(Some(HashMap::new())) }
    }

    pub(super) async fn request<Response: DeserializeOwned>(&self, request: Request) -> Result<Response, String> {
        const GONE: &str = "the command that started the run is gone";
        let number = self.requests.fetch_add(1, Ordering::Relaxed);
        let (responder, response) = oneshot::channel();
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner).as_mut().ok_or(GONE)?.insert(number, responder);
        let launcher = self.launcher.clone();
        // It may have to wait for a part of the run directory.
        let sent = tokio::task::spawn_blocking(move || launcher.send(&FromCoordinator::Request(number, request))).await;
        sent.map_err(io::Error::from).flatten().map_err(|_| GONE)?;
        serde_json::from_value(response.await.map_err(|_| GONE)??).map_err(|error| error.to_string())
    }

    pub(super) fn receive(&self, number: u64, response: Result<Value, String>) {
        let responder = self.waiting.lock().unwrap_or_else(PoisonError::into_inner).as_mut().and_then(|waiting| waiting.remove(&number));
        // The fault that made the request may have been given up.
        let _ = responder.map(|responder| responder.send(response));
    }

    pub(super) fn disconnect(&self) {
        *self.waiting.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }
}

#[async_trait]
impl PodDeleter for ApiClient {
    async fn delete(&self, pod: &str, is_graceful: bool) -> Result<(), String> {
        self.request(Request::DeletePod { name: pod.to_owned(), is_graceful }).await
    }

    async fn await_replacement(&self, pod: &str) -> Result<IpAddr, String> {
        self.request(Request::Replacement { name: pod.to_owned() }).await
    }
}
