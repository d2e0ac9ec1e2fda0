//! Exit codes, what they mean in help texts and manual pages, and failures.

use std::fmt::Display;
use std::io;
use std::panic::AssertUnwindSafe;

use ticketcd_base::printable;
use ticketcd_base::terminal::{Screen, is_coloured};
use ticketcd_history::io_reason;
use ticketcd_testbed::testbed::TestbedError;
use ticketcd_testbed::testbed::kubernetes::KubernetesError;
use tokio::task::JoinError;

use super::{buy, compare};
use crate::run::RunError;
use crate::scenario::ScenarioError;

/// The exit code of a command that completed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Exit(pub u8);

impl Exit {
    /// Pass, or done.
    pub const PASS: Self = Self(0);
    /// A safety violation.
    pub const VIOLATION: Self = Self(1);
    /// Of `buy`: nothing was bought.
    pub const NOT_SOLD: Self = Self(1);
    /// Not enough evidence for a verdict; of `buy`: the outcome is unknown.
    pub const UNKNOWN: Self = Self(2);
    /// Correct, but an objective was missed.
    pub const OBJECTIVE_MISSED: Self = Self(3);
    /// Not the verdict that `--expect` names.
    pub const UNEXPECTED: Self = Self(5);
    pub const INTERRUPTED: Self = Self(130);
}

/// An exit code, a word for it, and what it means.
pub(super) type CodeMeaning = (u8, &'static str, &'static str);

/// The exit code of each verdict. A violation dominates everything.
const VERDICTS: [CodeMeaning; 11] = [
    (0, "pass", "every guarantee held, and there was enough evidence to tell"),
    (1, "violation", "a guarantee was violated"),
    (2, "unknown", "no violation was found, but there was not enough evidence for a pass"),
    (3, "objective", "no violation was found, but an objective was missed"),
    (
        4,
        "invalid",
        "the test did not run as planned: the cluster never became healthy, the load was not generated, or a fault was not injected",
    ),
    (5, "unexpected", "the verdict is not the one given with --expect"),
    (6, "unavailable", "the command could not run: etcd is not available, or a file cannot be written"),
    (7, "program", "the program under `exec` failed, or caused a warning with --fail-on-warnings"),
    (64, "usage", "invalid command line or scenario; nothing was changed"),
    (70, "internal", "internal error (please report it)"),
    (130, "interrupted", "the run was interrupted; everything recorded until then was checked"),
];

/// The commands that exit with the code of a verdict.
const JUDGING: [&str; 9] = ["verify", "run", "exec", "capacity", "rehearse", "rerun", "hunt", "canary", "check"];

/// The exit codes of a command, by its name, where its manual page has them. The program itself is `ticketcd`.
pub(super) fn of_command(name: &str) -> Option<&'static [CodeMeaning]> {
    match name {
        "buy" => Some(&buy::EXIT_CODES),
        "compare" => Some(&compare::EXIT_CODES),
        name if name == "ticketcd" || JUDGING.contains(&name) => Some(&VERDICTS),
        _ => None,
    }
}

/// What follows the help of a command: its exit codes. Those of verdicts are listed once, in the help of the program.
pub(super) fn after_help(name: &str, screen: Screen) -> Option<String> {
    if JUDGING.contains(&name) {
        return Some("`ticketcd --help` lists the exit codes.".to_owned());
    }
    let line = |(code, word, meaning): &CodeMeaning| screen.wrapped(&format!("  {code:<4} {word:<13} "), meaning);
    let codes: String = of_command(name)?.iter().map(line).collect();
    Some(format!("Exit codes:\n{}", codes.trim_end()))
}

/// Why a command failed. The text names what failed, on what, why, and what to do next.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// 64: the command line or a file of the user is invalid.
    #[error("{0}")]
    Usage(String),
    /// 64: the scenario is invalid; shown with the place.
    #[error(transparent)]
    Scenario(#[from] ScenarioError),
    /// 6: the command could not be executed: something it needs is missing or cannot be written.
    #[error("{0}")]
    NotCarriedOut(String),
    /// 130: interrupted before there was anything to check.
    #[error("{0}")]
    Interrupted(String),
    /// 70: an internal error.
    #[error("internal error (please report it): {0}")]
    Internal(String),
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

    /// The process exit code.
    pub fn code(&self) -> u8 {
        match self {
            Self::Usage(_) | Self::Scenario(_) => 64,
            Self::NotCarriedOut(_) => 6,
            Self::Interrupted(_) => Exit::INTERRUPTED.0,
            Self::Internal(_) => 70,
        }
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
            RunError::Directory(_) | RunError::Unavailable { .. } | RunError::NotAllowed(_) | RunError::Refused(_) => Self::usage(error),
            RunError::Testbed(error) => error.into(),
            RunError::Unrecordable { .. } | RunError::NotCarriedOut(_) => Self::NotCarriedOut(error.to_string()),
            RunError::Interrupted => Self::Interrupted(error.to_string()),
            RunError::Internal(text) => Self::Internal(text),
        }
    }
}

impl From<TestbedError> for Failure {
    fn from(error: TestbedError) -> Self {
        match error {
            TestbedError::Release(error) => error.into(),
            TestbedError::Snapshot(error) if error.is_usage() => Self::usage(error),
            TestbedError::Kubernetes(KubernetesError::Interrupted) => Self::Interrupted(error.to_string()),
            TestbedError::Kubernetes(KubernetesError::OnlyInRuns | KubernetesError::NoTicketcdImage | KubernetesError::NoEtcdImage) => {
                Self::usage(error)
            }
            error => Self::not_executed(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_is_an_internal_error_that_asks_for_a_report() {
        let failure = guarded(|| panic!("number {}", 7)).unwrap_err();
        assert_eq!(failure.code(), 70);
        assert_eq!(failure.to_string(), "internal error (please report it): panicked: number 7");
        assert_eq!(guarded(|| Ok(Exit::UNKNOWN)).unwrap(), Exit::UNKNOWN);
    }

    #[test]
    fn the_meaning_of_a_code_continues_below_its_beginning() {
        let text = after_help("ticketcd", Screen::plain(60)).unwrap();
        assert!(text.lines().all(|line| line.chars().count() <= 60), "{text}");
        let lines: Vec<&str> = text.lines().skip_while(|line| !line.starts_with("  6    unavailable   ")).collect();
        assert!(lines[0][21..].starts_with("the command") && lines[1].starts_with(&" ".repeat(21)), "{text}");
    }
}
