//! How many operations failed, and why. The count and the cause always come from the same operations.

use std::cmp::Reverse;

use itertools::Itertools as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_history::Nanos;
use ticketcd_history::call::CallOutcome;

use crate::measuring::failure_causes::{FailedOperations, FailureCause};
use crate::measuring::failures::RequestErrors;
use crate::measuring::operations::{OutcomeCounts, Sample};
use crate::measuring::windows::Timeline;

/// The failures among some operations. Its fields are private, so that nobody can pair a count with a cause from another time.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct FailureTally {
    /// What became of the operations.
    outcomes: OutcomeCounts,
    /// Why most of those that failed did so, if that was recorded.
    main_cause: Option<MainCause>,
}

/// The most common cause of some failures.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum MainCause {
    /// A fault had ended the member's process.
    MemberDown,
    /// A client with failover had a connection to no member.
    NoMember,
    /// A fault dropped the request or its response.
    Dropped,
    /// This error, which etcd returned because a client had raised the NOSPACE alarm on purpose.
    RequestedAlarm(String),
    /// This error.
    Error(String),
}

/// The operations of a load, and why some of them failed.
pub(crate) struct FailureLog<'run> {
    pub(crate) failed: &'run FailedOperations,
    pub(crate) errors: &'run RequestErrors,
    pub(crate) timeline: &'run Timeline,
}

impl FailureTally {
    /// Counts the operations that `is_meant` accepts, given when each was due and when it ended.
    pub(crate) fn of(samples: impl Iterator<Item = Sample>, log: &FailureLog<'_>, mut is_meant: impl FnMut(Nanos, Nanos) -> bool) -> Self {
        let mut outcomes = OutcomeCounts::default();
        samples.filter(|sample| sample.is_load() && is_meant(sample.due, sample.done())).for_each(|sample| outcomes.add(sample.outcome));
        let causes = log.failed.causes(log.timeline, is_meant).counts();
        let causes = causes.into_iter().map(|((cause, text), operations)| (cause, log.errors.quoted_in(text), operations));
        Self { outcomes, main_cause: main_cause(&causes.sorted().collect_vec()) }
    }

    /// For a result that a test has made up.
    #[cfg(test)]
    pub(crate) fn made_up(errors: u64, ended: u64, main_cause: Option<MainCause>) -> Self {
        Self { outcomes: OutcomeCounts { errors, succeeded: ended - errors, ..OutcomeCounts::default() }, main_cause }
    }

    pub fn outcomes(&self) -> OutcomeCounts {
        self.outcomes
    }

    pub fn main_cause(&self) -> Option<&MainCause> {
        self.main_cause.as_ref()
    }
}

/// `failures` are the numbers of operations by cause and error.
fn main_cause(failures: &[(FailureCause, &str, usize)]) -> Option<MainCause> {
    let by_cause = failures.iter().map(|(cause, _, operations)| (*cause, *operations)).into_grouping_map().sum();
    let (cause, _) = by_cause.into_iter().min_by_key(|(cause, operations)| (Reverse(*operations), *cause))?;
    // The text would only name a socket or a port.
    match cause {
        FailureCause::Down => return Some(MainCause::MemberDown),
        FailureCause::NoMember => return Some(MainCause::NoMember),
        _ => {}
    }
    let of_cause = failures.iter().filter(|(of, error, _)| *of == cause && !error.is_empty());
    let error = main_error(&of_cause.map(|(_, error, operations)| (*error, *operations)).collect_vec())?;
    // The recorded text is the same for a request that never reached etcd.
    if matches!(CallOutcome::lost(), CallOutcome::Unknown { message, .. } if error.ends_with(message.as_str())) {
        return Some(MainCause::Dropped);
    }
    Some(if cause == FailureCause::RequestedAlarm {
        MainCause::RequestedAlarm(error.to_owned())
    } else {
        MainCause::Error(error.to_owned())
    })
}

/// Errors that differ only in what precedes their cause, such as the address of a member, count as one, and only that cause is quoted.
fn main_error<'text>(errors: &[(&'text str, usize)]) -> Option<&'text str> {
    let root_cause = |error: &'text str| error.rsplit(": ").next().unwrap_or_default();
    let alike = errors.iter().into_group_map_by(|(error, _)| root_cause(error));
    let operations = |alike: &[&(&str, usize)]| alike.iter().map(|(_, operations)| operations).sum::<usize>();
    let (root, alike) = alike.into_iter().min_by_key(|(root, alike)| (Reverse(operations(alike)), *root))?;
    Some(alike.iter().map(|(error, _)| *error).all_equal_value().unwrap_or(root))
}
