//! Why a run could not be carried out.

use std::io;
use std::path::PathBuf;

use ticketcd_history::io_reason;
use ticketcd_testbed::fault::{ReleaseOrderError, RestoreError, UnavailableFault};
use ticketcd_testbed::testbed::{Capability, MissingCapability, TestbedError};
use tokio::task::JoinError;

use super::directory::DirectoryError;

/// Why a run could not be carried out.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// The directory cannot be used.
    #[error("{0}")]
    Directory(#[from] DirectoryError),
    /// The testbed cannot be prepared: there is no etcd to run.
    #[error("{0}")]
    Testbed(#[from] TestbedError),
    /// The members cannot run the releases of the plan.
    #[error(transparent)]
    Releases(Box<ReleaseOrderError>),
    /// The tool that the plan's restores need is missing.
    #[error(transparent)]
    Restore(Box<RestoreError>),
    /// The testbed cannot inject a fault of the plan.
    #[error("{fault}. Skip what the cluster does not allow with --skip-unavailable-faults{remedy}", remedy = what_allows(.fault, *.has_pods))]
    Unavailable { fault: UnavailableFault, has_pods: bool },
    /// The testbed does not allow the load's housekeeping.
    #[error(
        "{0}; allow it with --allow {step}, set load.housekeeping.{step}_every to 0s, or skip it with --skip-unavailable-faults",
        step = housekeeping_step(*.0)
    )]
    NotAllowed(#[from] MissingCapability),
    /// The history cannot be written to the run directory.
    #[error("cannot record in {}: {}", directory.display(), io_reason(error))]
    Unrecordable { directory: PathBuf, error: io::Error },
    /// Any other reason for which the user has to change the scenario or the flags (exit code 64).
    #[error("{0}")]
    Refused(String),
    /// Any other failure of the environment (exit code 6).
    #[error("{0}")]
    NotCarriedOut(String),
    /// Ctrl-C came before there was anything to record.
    #[error("interrupted before the run began")]
    Interrupted,
    /// A bug in ticketcd.
    #[error("{0}")]
    Internal(String),
}

impl RunError {
    /// Whether the run never began, because its scenario cannot be carried out with this etcd on this machine.
    pub fn is_refusal(&self) -> bool {
        match self {
            Self::Testbed(_) | Self::Releases(_) | Self::Restore(_) | Self::Unavailable { .. } | Self::NotAllowed(_) | Self::Refused(_) => {
                true
            }
            Self::Directory(_) | Self::Unrecordable { .. } | Self::NotCarriedOut(_) | Self::Interrupted | Self::Internal(_) => false,
        }
    }
}

/// The name of a housekeeping step, both in `--allow` and in its scenario key.
fn housekeeping_step(missing: MissingCapability) -> &'static str {
    if missing.0 == Capability::Compact { "compact" } else { "defragment" }
}

/// How to allow a fault on an existing cluster, as the end of a sentence.
fn what_allows(fault: &UnavailableFault, has_pods: bool) -> &'static str {
    match fault.missing.0 {
        Capability::DestructiveSteps => ", or rehearse the step on a copy of your data with `cluster.snapshot`",
        Capability::Defragment => ", or allow the step with --allow defragment",
        Capability::Compact => ", or allow the step with --allow compact",
        Capability::Kill | Capability::Terminate | Capability::Start if has_pods => ", or let ticketcd delete pods with --allow delete-pod",
        Capability::Kill | Capability::Terminate | Capability::Start | Capability::Pause if !has_pods => {
            ", or put the commands that do this to a member in `cluster.external.hooks`"
        }
        _ => "",
    }
}

/// A task of the run has panicked.
impl From<JoinError> for RunError {
    fn from(error: JoinError) -> Self {
        Self::Internal(error.to_string())
    }
}
