//! Why a command failed, and the exit code that follows from it.
//!
//! An error whose exit code depends on its cause keeps its type until [`Failure::code`] looks at it. For example, an installation that
//! Ctrl-C has ended arrives inside the error of whatever needed that etcd, and its text would not tell it from a failed download.

use std::fmt::Display;
use std::io;
use std::panic::AssertUnwindSafe;
use std::path::PathBuf;

use ticketcd_base::printable;
use ticketcd_base::terminal::is_coloured;
use ticketcd_history::io_reason;
use ticketcd_shop::dataset::DatasetError;
use ticketcd_testbed::fault::{ReleaseOrderError, RestoreError};
use ticketcd_testbed::release::{ReleaseError, UpgradePathError};
use ticketcd_testbed::snapshot::Problem;
use ticketcd_testbed::testbed::TestbedError;
use ticketcd_testbed::testbed::kubernetes::KubernetesError;
use tokio::task::JoinError;

use super::Exit;
use crate::run::RunError;
use crate::run::inputs::InputError;
use crate::scenario::ScenarioError;

/// Why a command failed. The text says what failed, why, and what to do next.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// The command line or a file of the user is invalid.
    #[error("{0}")]
    Usage(String),
    /// Something that the command needs is missing or cannot be written.
    #[error("{0}")]
    NotCarriedOut(String),
    /// A bug in ticketcd.
    #[error("internal error (please report it): {0}")]
    Internal(String),
    /// The scenario is invalid; shown with the place.
    #[error(transparent)]
    Scenario(#[from] ScenarioError),
    /// A run could not be made.
    #[error(transparent)]
    Run(Box<RunError>),
    /// There is no supported upgrade between two releases.
    #[error(transparent)]
    UpgradePath(Box<UpgradePathError>),
    /// The shop's data could not be generated, written or removed.
    #[error(transparent)]
    Dataset(Box<DatasetError>),
    /// A recorded run cannot be repeated on this machine.
    #[error("cannot repeat {}: {error}{}", directory.display(), advice_on_repeating(error))]
    Repeat { directory: PathBuf, error: Box<InputError> },
}

fn advice_on_repeating(error: &InputError) -> &'static str {
    match error {
        InputError::UnknownEtcd { .. } | InputError::NoEtcd { .. } => {
            "\nTo choose the etcd yourself, use `ticketcd rerun --etcd VERSION|PATH`."
        }
        _ => "",
    }
}

/// Does the work of a command. A panic in it is an internal error, as any other.
pub fn guarded(work: impl FnOnce() -> Result<Exit, Failure>) -> Result<Exit, Failure> {
    // Nothing that the work changed is looked at afterwards.
    std::panic::catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str).or_else(|| panic.downcast_ref::<&str>().copied());
        Err(Failure::Internal(format!("panicked: {}", text.unwrap_or("no message"))))
    })
}

/// Makes a failure of this kind of an error of the system: "cannot read x: No such file or directory".
pub(super) fn cannot(kind: fn(String) -> Failure, what: impl Display) -> impl Fn(io::Error) -> Failure {
    move |error| kind(format!("cannot {what}: {}", io_reason(&error)))
}

impl Failure {
    pub(super) fn usage(text: impl Display) -> Self {
        Self::Usage(text.to_string())
    }

    pub(super) fn not_executed(text: impl Display) -> Self {
        Self::NotCarriedOut(text.to_string())
    }

    /// The exit code of the process. No other function chooses one for a command that has failed.
    pub fn code(&self) -> u8 {
        let usage_if = |is_usage: bool| if is_usage { Exit::USAGE } else { Exit::UNAVAILABLE };
        let of_named_etcd = |error: &ReleaseError| match error {
            ReleaseError::Interrupted => Exit::INTERRUPTED,
            error => usage_if(error.is_usage()),
        };
        // If ticketcd has chosen the etcd or the tool, the user's request cannot be at fault.
        let of_chosen_etcd = |error: &ReleaseError| match error {
            ReleaseError::Interrupted => Exit::INTERRUPTED,
            _ => Exit::UNAVAILABLE,
        };
        let of_testbed = |error: &TestbedError| match error {
            TestbedError::Release(error) => of_named_etcd(error),
            TestbedError::Snapshot(error) => match &*error.problem {
                Problem::NoTool(error) => of_chosen_etcd(error),
                _ => usage_if(error.is_usage()),
            },
            TestbedError::Kubernetes(KubernetesError::Interrupted) => Exit::INTERRUPTED,
            TestbedError::Kubernetes(KubernetesError::OnlyInRuns | KubernetesError::NoTicketcdImage | KubernetesError::NoEtcdImage) => {
                Exit::USAGE
            }
            _ => Exit::UNAVAILABLE,
        };
        let exit = match self {
            Self::Usage(_) | Self::Scenario(_) => Exit::USAGE,
            Self::NotCarriedOut(_) => Exit::UNAVAILABLE,
            Self::Internal(_) => Exit::INTERNAL,
            Self::Run(error) => match &**error {
                RunError::Directory(_) | RunError::Unavailable { .. } | RunError::NotAllowed(_) | RunError::Refused(_) => Exit::USAGE,
                RunError::Unrecordable { .. } | RunError::NotCarriedOut(_) => Exit::UNAVAILABLE,
                RunError::Interrupted => Exit::INTERRUPTED,
                RunError::Internal(_) => Exit::INTERNAL,
                RunError::Testbed(error) => of_testbed(error),
                RunError::Releases(error) => match &**error {
                    ReleaseOrderError::Unavailable { error, .. } => of_named_etcd(error),
                    _ => Exit::USAGE,
                },
                RunError::Restore(error) => match &**error {
                    RestoreError::Release(error) => of_named_etcd(error),
                    RestoreError::CannotBump(_) | RestoreError::CannotUseDisk(_) => Exit::USAGE,
                },
            },
            Self::UpgradePath(error) => match &**error {
                UpgradePathError::Release(error) => of_named_etcd(error),
                UpgradePathError::NoneOfLine { error, .. } => of_chosen_etcd(error),
                error => usage_if(error.is_usage()),
            },
            Self::Dataset(error) => usage_if(matches!(**error, DatasetError::Unsuitable(_) | DatasetError::NoPrefix)),
            Self::Repeat { error, .. } => match &**error {
                InputError::NoEtcd { error, .. } | InputError::Cache(error) => of_chosen_etcd(error),
                InputError::UnknownEtcd { .. } | InputError::Unwritable { .. } => Exit::UNAVAILABLE,
                _ => Exit::USAGE,
            },
        };
        exit.0
    }

    /// The text for standard error, safe to print; with colours where they belong.
    pub fn for_stderr(&self) -> String {
        match self {
            // It cleans what others wrote before it colours it.
            Self::Scenario(error) => error.render(is_coloured(&io::stderr())),
            failure => printable::lines(&failure.to_string()).into_owned(),
        }
    }
}

/// What was to be done on another thread panicked.
impl From<JoinError> for Failure {
    fn from(error: JoinError) -> Self {
        Self::Internal(error.to_string())
    }
}

/// A result has no form in JSON.
impl From<serde_json::Error> for Failure {
    fn from(error: serde_json::Error) -> Self {
        Self::Internal(error.to_string())
    }
}

impl From<RunError> for Failure {
    fn from(error: RunError) -> Self {
        match error {
            // Its message must ask for a report.
            RunError::Internal(text) => Self::Internal(text),
            error => Self::Run(Box::new(error)),
        }
    }
}

impl From<TestbedError> for Failure {
    fn from(error: TestbedError) -> Self {
        RunError::Testbed(error).into()
    }
}

impl From<ReleaseError> for Failure {
    fn from(error: ReleaseError) -> Self {
        TestbedError::Release(error).into()
    }
}

impl From<UpgradePathError> for Failure {
    fn from(error: UpgradePathError) -> Self {
        Self::UpgradePath(Box::new(error))
    }
}

impl From<DatasetError> for Failure {
    fn from(error: DatasetError) -> Self {
        Self::Dataset(Box::new(error))
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_testbed::release::Version;
    use ticketcd_testbed::snapshot::SnapshotError;

    use super::*;

    #[test]
    fn a_panic_is_an_internal_error_that_asks_for_a_report() {
        let failure = guarded(|| panic!("number {}", 7)).unwrap_err();
        assert_eq!(failure.code(), 70);
        assert_eq!(failure.to_string(), "internal error (please report it): panicked: number 7");
        assert_eq!(guarded(|| Ok(Exit::UNKNOWN)).unwrap(), Exit::UNKNOWN);
    }

    /// The exit code of each way in which a command can come to need an etcd.
    fn codes(error: fn() -> ReleaseError) -> [u8; 7] {
        let (from, to) = (Version::new(3, 5, 32), Version::new(3, 7, 5));
        let snapshot = SnapshotError { path: PathBuf::new(), problem: Box::new(Problem::NoTool(error())) };
        let failures: [Failure; 7] = [
            error().into(),
            RunError::Releases(Box::new(ReleaseOrderError::Unavailable { fault: 1, error: Box::new(error()) })).into(),
            RunError::Restore(Box::new(RestoreError::Release(error()))).into(),
            UpgradePathError::from(error()).into(),
            UpgradePathError::NoneOfLine { line: from.line(), from, to, error: Box::new(error()) }.into(),
            TestbedError::Snapshot(snapshot).into(),
            Failure::Repeat {
                directory: PathBuf::new(),
                error: Box::new(InputError::NoEtcd { name: String::new(), error: Box::new(error()) }),
            },
        ];
        failures.map(|failure| failure.code())
    }

    #[test]
    fn the_reason_why_there_is_no_etcd_decides_the_exit_code_whatever_needed_it() {
        assert_eq!(codes(|| ReleaseError::Interrupted), [130; 7]);
        assert_eq!(codes(|| ReleaseError::NotAvailable { wanted: String::new(), tried: Vec::new(), destination: PathBuf::new() }), [6; 7]);
        assert_eq!(codes(|| ReleaseError::Malformed("banana".to_owned())), [64, 64, 64, 64, 6, 6, 6]);
    }
}
