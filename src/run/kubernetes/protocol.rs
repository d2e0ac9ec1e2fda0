//! What the user's command and the coordinator send each other. The coordinator begins, with its version.

use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::catalogue::ListedEvent;
use ticketcd_history::run_info::{EtcdInfo, PodInfo};
use ticketcd_testbed::net::control;
use ticketcd_testbed::testbed::TestbedError;
use ticketcd_testbed::testbed::kubernetes::{Layout, RelayError};

use crate::run::RunError;

/// Both must be the same program: the messages are no interface.
pub(super) const VERSION: &str = env!("CARGO_PKG_VERSION");

/// How often each side shows that it is there.
pub(super) const HEARTBEAT: Duration = Duration::from_millis(500);

/// What the coordinator is to do.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Order {
    /// In TOML.
    pub(super) scenario: String,
    pub(super) listed_events: Vec<ListedEvent>,
    pub(super) skipped: Vec<ticketcd_history::run_info::Skipped>,
    pub(super) seed: u64,
    pub(super) skip_unavailable_faults: bool,
    pub(super) fail_fast: bool,
    pub(super) checks_thoroughly: bool,
    pub(super) only_online_checks: Option<Vec<String>>,
    #[serde(default)]
    pub(super) is_verbose: bool,
    pub(super) job: Job,
    pub(super) layout: Layout,
    pub(super) pods: Vec<PodInfo>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Job {
    /// Only report the cluster's etcd.
    Describe,
    /// Only remove the keys below the prefix of the scenario. If the user has confirmed it, that includes those without a marker.
    Clean {
        is_confirmed: bool,
    },
    /// A run that shows its progress.
    RunAlone,
    RunOneOfMany,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum ToCoordinator {
    Order(Box<Order>),
    /// Ctrl-C.
    Interrupt,
    Heartbeat,
    /// The response to the request with this number, in JSON; or why it failed.
    Response(u64, Result<serde_json::Value, RelayError>),
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum FromCoordinator {
    /// The bytes of a file of the run directory from this offset on follow. Nothing of the file lies behind them.
    File {
        name: String,
        offset: u64,
    },
    Request(u64, Request),
    Etcd(EtcdInfo),
    Heartbeat,
    /// The last message.
    Done(Result<(), Failed>),
}

/// What the coordinator needs the command for.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Request {
    /// The pods of the run that were evicted or deleted.
    Disruptions,
    DeletePod {
        name: String,
        is_graceful: bool,
        /// The pods of other members that do not respond.
        silent: Vec<String>,
    },
    /// The address of the pod that replaces a deleted one.
    Replacement {
        name: String,
    },
    /// Waits until the replacements are ready.
    Readiness,
    /// The run is about to write keys below this prefix that must not stay.
    WritingKeys {
        prefix: String,
    },
    RemovedKeys,
}

/// A [`RunError`] of the coordinator, as far as its exit code and its text go. The user has not chosen the pod's directory, so a failure
/// there is never a refusal.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Failed {
    Refused(String),
    NotCarriedOut(String),
    Internal(String),
}

impl From<RunError> for Failed {
    fn from(error: RunError) -> Self {
        let text = error.to_string();
        match error {
            RunError::Unavailable { .. } | RunError::NotAllowed(_) | RunError::Refused(_) => Self::Refused(text),
            RunError::Releases(_) | RunError::Restore(_) => Self::Refused(text),
            RunError::Testbed(TestbedError::Kubernetes(error)) if error.is_rejection() => Self::Refused(text),
            RunError::Internal(_) => Self::Internal(text),
            _ => Self::NotCarriedOut(text),
        }
    }
}

impl From<Failed> for RunError {
    fn from(failed: Failed) -> Self {
        match failed {
            Failed::Refused(text) => Self::Refused(text),
            Failed::NotCarriedOut(text) => Self::NotCarriedOut(text),
            Failed::Internal(text) => Self::Internal(text),
        }
    }
}

/// One direction of the stream, for several threads. Cloning shares it.
#[derive(Clone)]
pub(super) struct Outbox(Arc<Mutex<Box<dyn Write + Send>>>);

impl Outbox {
    pub(super) fn new(stream: impl Write + Send + 'static) -> Self {
        Self(Arc::new(Mutex::new(Box::new(stream))))
    }

    pub(super) fn send(&self, message: &impl Serialize) -> io::Result<()> {
        control::send(&mut *self.0.lock(), message)
    }

    /// Sends a message and the bytes that follow it.
    pub(super) fn send_with(&self, message: &impl Serialize, bytes: &[u8]) -> io::Result<()> {
        let mut stream = self.0.lock();
        control::send(&mut *stream, message)?;
        control::send_bytes(&mut *stream, bytes)
    }

    /// Ends the stream. What is sent afterwards goes nowhere.
    pub(super) fn close(&self) {
        *self.0.lock() = Box::new(io::sink());
    }
}

impl std::fmt::Debug for Outbox {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("Outbox")
    }
}
