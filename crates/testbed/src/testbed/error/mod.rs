//! What can go wrong with a testbed.

pub(super) mod hazard;

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use ticketcd_base::printable;
use ticketcd_client::etcd::ClientError;
use ticketcd_history::member::ProcessExit;
use ticketcd_history::{MemberIndex, io_reason};

use hazard::Hazard;

use super::MissingCapability;
use crate::release::ReleaseError;
use crate::snapshot::SnapshotError;

/// A testbed could not be prepared or started, or one of its members could not be controlled.
#[derive(Debug, thiserror::Error)]
pub enum TestbedError {
    /// etcd is not available.
    #[error(transparent)]
    Release(#[from] ReleaseError),
    /// Members cannot begin with the snapshot.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// The container engine cannot be used.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// Kubernetes cannot be used.
    #[error(transparent)]
    Kubernetes(#[from] KubernetesError),
    /// An external cluster is not fit for a run, or could not be controlled.
    #[error(transparent)]
    External(#[from] ExternalError),
    /// It is not possible on this testbed.
    #[error(transparent)]
    Impossible(#[from] MissingCapability),
    #[error("there is no member {0}")]
    NoSuchMember(String),
    /// Each member was to have an etcd of its own, and there are fewer.
    #[error("no etcd is specified for {}", .0.name())]
    NoEtcd(MemberIndex),
    /// The member's process is not running.
    #[error("{0} is not running")]
    NotRunning(String),
    /// The member's process is running already.
    #[error("{0} is already running")]
    AlreadyRunning(String),
    /// An operation on a file, a port or a process failed.
    #[error("cannot {what}: {reason}")]
    Failed { what: String, reason: String },
    /// A client of a member cannot be made.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// A member ended while the testbed waited for its health.
    #[error("{} exited ({exit}){}; see its log {}", member.name(), quoted(reason.as_deref()), log.display())]
    Exited {
        member: MemberIndex,
        exit: ProcessExit,
        /// The reason that its log gives.
        reason: Option<String>,
        log: PathBuf,
    },
    /// A signal was sent, but the process that responds for the member still runs.
    #[error("{member} still runs as process {pid}")]
    WithoutEffect { member: String, pid: u32 },
    /// The process that responds on a member's socket is none of those that were started for it.
    #[error("process {pid} listens on the socket of {}, and it was not started for this member", member.name())]
    ForeignProcess { member: MemberIndex, pid: u32 },
    /// A member did not become healthy in time.
    #[error("{} is not healthy after {} s{}", member.name(), waited.as_secs(), quoted(reason.as_deref()))]
    NotHealthy {
        member: MemberIndex,
        waited: Duration,
        /// The reason that its log gives.
        reason: Option<String>,
    },
}

/// The container engine could not be used.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct EngineError(pub(super) String);

/// An external cluster is not fit for a run, or could not be controlled. The text names the next step.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct ExternalError(pub(super) String);

/// A run on Kubernetes could not be started. A `role` is `coordinator`, or the name of a member or a driver.
#[derive(Debug, thiserror::Error)]
pub enum KubernetesError {
    #[error("only `run`, `capacity` and `verify` start a cluster on Kubernetes")]
    OnlyInRuns,
    #[error("no ticketcd image is specified: build one from deploy/Containerfile, and pass --ticketcd-image or set TICKETCD_IMAGE")]
    NoTicketcdImage,
    #[error("no etcd image is specified: pass --image, or --selector for an existing cluster")]
    NoEtcdImage,
    #[error("kubectl is not on the PATH: install it to run on Kubernetes")]
    NoKubectl,
    #[error("kubectl cannot {what}: {reason}")]
    Kubectl { what: String, reason: String },
    #[error("you lack permissions in the namespace {namespace}: {missing}. deploy/kubernetes/role.yaml has the Role that a run needs")]
    Forbidden { namespace: String, missing: String },
    #[error("the image {image} cannot be pulled: {reason}. Check its name, or set cluster.kubernetes.image_pull_secret")]
    NotPulled { image: String, reason: String },
    #[error(
        "the pod of {role} cannot be scheduled: {reason}. {}Check its resources and storage class, or wait longer with \
         cluster.kubernetes.schedule_timeout",
        limited_by(constraints)
    )]
    Unschedulable { role: String, reason: String, constraints: Vec<&'static str> },
    #[error("the pod of {role} did not start: {reason}")]
    NotStarted { role: String, reason: String },
    #[error(
        "the coordinator cannot reach the pod of {role}: {reason}. A NetworkPolicy or a service mesh must allow traffic between the pods of \
         the run; cluster.kubernetes.pod sets their labels and annotations"
    )]
    Unreachable { role: String, reason: String },
    #[error("the image {image} has no working etcd on its PATH: {reason}")]
    NoEtcd { image: String, reason: String },
    #[error("interrupted before the pods were running")]
    Interrupted,
    #[error("no password for user {user:?}: use --secret to pass a Secret that has the key {key}")]
    NoPassword { user: String, key: String },
    #[error(
        "the Secret {secret} does not exist in the namespace, or has neither {cacert} nor {cert}; to use other keys, set \
         cluster.kubernetes.secret_keys"
    )]
    NoCredentials { secret: String, cacert: String, cert: String },
    #[error("the pod {pod} must not be deleted: {}", printable::text(&hazard.to_string()))]
    UnsafeDeletion { pod: String, hazard: Hazard },
    #[error(
        "no pod can be deleted safely: the selected pods are not exactly the voting members of the cluster, so it is not known how many \
         may be down. Select all members, or omit --allow delete-pod"
    )]
    OtherMembers,
    #[error("deleting a pod needs --allow delete-pod")]
    DeletionNotAllowed,
    #[error("the replacement of the pod {pod} is not {state} after {} s", waited.as_secs())]
    NotReplaced { pod: String, state: &'static str, waited: Duration },
    #[error("the member in the pod {0} still responds after its deletion")]
    StillResponds(String),
    #[error("the member in the new pod {0} does not respond")]
    DoesNotRespond(String),
    #[error(transparent)]
    Relay(#[from] RelayError),
}

impl KubernetesError {
    /// Whether the run was rejected for what it asks, so that trying again does not help.
    pub fn is_rejection(&self) -> bool {
        matches!(self, Self::NoPassword { .. } | Self::UnsafeDeletion { .. } | Self::OtherMembers)
    }
}

/// The user's command did not execute a request of the coordinator, which has no access to the API server.
#[derive(Debug, thiserror::Error, serde::Serialize, serde::Deserialize)]
pub enum RelayError {
    #[error("the command that started the run is gone")]
    Disconnected,
    #[error("the command that started the run is a different build of ticketcd")]
    Malformed,
    /// The text of the command's own error.
    #[error("{0}")]
    Failed(String),
}

fn limited_by(constraints: &[&str]) -> String {
    match constraints {
        [] => String::new(),
        keys => format!("These settings under cluster.kubernetes limit its nodes, so add nodes or relax them: {}. ", keys.join(", ")),
    }
}

fn quoted(reason: Option<&str>) -> String {
    reason.map(|reason| format!(": {reason}")).unwrap_or_default()
}

impl TestbedError {
    /// Wraps an error of the operating system with the operation that failed.
    pub(super) fn io(what: impl Into<String>) -> impl FnOnce(io::Error) -> Self {
        move |error| Self::Failed { what: what.into(), reason: io_reason(&error) }
    }
}
