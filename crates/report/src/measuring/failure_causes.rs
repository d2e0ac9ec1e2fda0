//! Why operations failed, in the user's terms: by member and cause, with the fault that explains it. The errors' own texts stay in the history.

use std::cmp::Reverse;

use itertools::Itertools as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_history::code::Code;
use ticketcd_history::error_table::{self, Cause};
use ticketcd_history::fault::{FaultAction, ProcessAction, ProcessOperation};
use ticketcd_history::{MemberIndex, Nanos};

use crate::measuring::windows::{FaultHistory, FaultResult, Timeline};
use crate::numbers::count;

/// Distinct error texts that are kept, at most: the text of an error may hold anything.
const ERRORS_MAX: usize = 100;
/// Causes that are reported: the most frequent ones.
const REPORTED_MAX: usize = 20;

/// Operations of the counted load that failed at one member for one cause.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FailureGroup {
    /// The member that their last request was sent to, where that is known: `m2`.
    pub member: Option<String>,
    /// What went wrong.
    pub cause: FailureCause,
    /// The text of the first such error.
    pub example: String,
    /// The fault that explains it, by its position in the list of faults, from 1.
    pub fault: Option<usize>,
    /// How many operations.
    pub operations: u64,
}

/// What went wrong with a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum FailureCause {
    /// A fault had ended the member's process.
    Down,
    /// The connection was refused, or broke.
    Connection,
    /// The member did not respond in time.
    Timeout,
    /// The member had no leader, or the leader changed.
    Election,
    /// A client with failover had a connection to no member.
    NoMember,
    /// Another error.
    Other,
}

impl FailureCause {
    pub(crate) fn of(code: &str, message: &str) -> Self {
        match Code::from_name(code) {
            Some(Code::NoMember) => Self::NoMember,
            Some(code) if code.is_timeout() => Self::Timeout,
            Some(code) if error_table::is_connection_failure(code, message) => Self::Connection,
            _ => Self::of_text(message),
        }
    }

    /// The cause of an error that is quoted without its code.
    pub(crate) fn of_text(text: &str) -> Self {
        let known = error_table::causes_in(text).find_map(|cause| match cause {
            Cause::Election => Some(Self::Election),
            Cause::Timeout => Some(Self::Timeout),
            Cause::Connection => Some(Self::Connection),
            _ => None,
        });
        known.unwrap_or(Self::Other)
    }
}

impl FailureGroup {
    /// `736 × m2 was down (fault 1: kill)`. Without a fault, the error's own text is all that explains it.
    pub(crate) fn phrase(&self, faults: &[FaultResult]) -> String {
        let member = self.member.as_deref().unwrap_or("a member");
        let example = &self.example;
        let what = match self.cause {
            FailureCause::Down => format!("{member} was down"),
            FailureCause::Connection if self.fault.is_some() => format!("the connection to {member} failed"),
            FailureCause::Connection => format!("the connection to {member} failed: {example}"),
            FailureCause::Timeout => format!("{member} did not respond in time"),
            FailureCause::Election => format!("{member} lost its leader"),
            FailureCause::NoMember if self.fault.is_some() => "no member was reachable".to_owned(),
            FailureCause::NoMember => example.clone(),
            FailureCause::Other if self.member.is_some() => format!("{member}: {example}"),
            FailureCause::Other => example.clone(),
        };
        let named = |number: usize| Some(format!(" (fault {number}: {})", faults.get(number.checked_sub(1)?)?.kind.replace('_', " ")));
        format!("{} × {what}{}", count(self.operations), self.fault.and_then(named).unwrap_or_default())
    }
}

/// The request that made an operation fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FailedAttempt {
    pub member: Option<MemberIndex>,
    pub cause: FailureCause,
    pub sent: Nanos,
    pub done: Nanos,
}

/// The operations that failed. They are grouped at the end, because a fault is recorded only once it is injected.
#[derive(Debug, Default)]
pub(crate) struct FailedOperations {
    /// Each with the position of its error.
    attempts: Vec<(FailedAttempt, usize)>,
    errors: Vec<String>,
}

impl FailedOperations {
    pub(crate) fn add(&mut self, attempt: FailedAttempt, error: &str) {
        let known = self.errors.iter().position(|known| known == error);
        if known.is_none() && self.errors.len() < ERRORS_MAX {
            self.errors.push(error.to_owned());
        } else if known.is_none() {
            return;
        }
        self.attempts.push((attempt, known.unwrap_or(self.errors.len() - 1)));
    }

    /// The most frequent first.
    pub(crate) fn groups(&self, timeline: &Timeline) -> Vec<FailureGroup> {
        let keyed = self.attempts.iter().map(|(attempt, error)| {
            let (cause, fault) = explain(attempt, timeline);
            let own_error = (cause == FailureCause::Other).then_some(*error);
            ((fault, attempt.member, cause, own_error), *error)
        });
        let groups = keyed.into_group_map().into_iter().sorted_by_key(|(key, errors)| (Reverse(errors.len()), *key));
        let groups = groups.take(REPORTED_MAX).map(|((fault, member, cause, _), errors)| FailureGroup {
            member: member.map(MemberIndex::name),
            cause,
            example: self.errors[errors[0]].clone(),
            fault: fault.map(|index| index + 1),
            operations: errors.len() as u64,
        });
        groups.collect()
    }
}

/// The cause of a failure, and the position of its fault. Of several faults, one that hit the request's member explains it best.
fn explain(attempt: &FailedAttempt, timeline: &Timeline) -> (FailureCause, Option<usize>) {
    let faults = timeline.faults_of_request(attempt.sent, attempt.done);
    let has_ended = |index: &&usize| attempt.member.is_some_and(|member| has_ended_process(&timeline.faults[**index], member));
    let has_hit = |index: &&usize| attempt.member.is_some_and(|member| timeline.faults[**index].described.members.contains(&member.name()));
    match faults.iter().find(has_ended) {
        Some(fault) if attempt.cause == FailureCause::Connection => (FailureCause::Down, Some(*fault)),
        _ => (attempt.cause, faults.iter().find(has_hit).or(faults.first()).copied()),
    }
}

fn has_ended_process(fault: &FaultHistory, member: MemberIndex) -> bool {
    use ProcessOperation::{Kill, Replace, Terminate};
    let ends = |action: &FaultAction| matches!(action, FaultAction::Process(ProcessAction { member: hit, operation: Kill | Terminate | Replace, .. }) if *hit == member);
    fault.actions.iter().any(ends)
}

#[cfg(test)]
mod tests {
    use ticketcd_history::fault::{ActionOutcome, ActionResult};

    use super::*;
    use crate::measuring::windows::SECOND;

    fn fault(kind: &str, operation: ProcessOperation, member: MemberIndex, from: Nanos, until: Nanos) -> FaultHistory {
        FaultHistory {
            described: FaultResult { kind: kind.to_owned(), members: vec![member.name()], ..FaultResult::default() },
            from: Some(from * SECOND),
            until: Some(until * SECOND),
            actions: vec![FaultAction::Process(ProcessAction {
                member,
                pid: None,
                operation,
                result: ActionResult::Succeeded(ActionOutcome::Done),
                etcd: None,
            })],
            ..FaultHistory::default()
        }
    }

    #[test]
    fn errors_are_grouped_by_member_and_cause_under_the_fault_that_explains_them() {
        let faults = vec![
            fault("pause", ProcessOperation::Pause, MemberIndex(0), 1, 9),
            fault("kill", ProcessOperation::Kill, MemberIndex(1), 2, 4),
        ];
        let timeline = Timeline { faults, ..Timeline::default() };
        let mut failed = FailedOperations::default();
        for (member, at, code, message) in [
            (1, 2, "Unknown", "transport error"),
            (1, 3, "Unavailable", "unix connect error: /tmp/m2/client:1: Connection refused"),
            (1, 3, "Unavailable", "http2 error"),
            (0, 3, "Timeout", "no response within 2000 ms"),
            (0, 5, "Unavailable", "etcdserver: request timed out"),
            (2, 20, "Unavailable", "tcp connect error: Too many open files"),
            (2, 21, "ResourceExhausted", "etcdserver: too many requests"),
        ] {
            let cause = FailureCause::of(code, message);
            failed.add(FailedAttempt { member: Some(MemberIndex(member)), cause, sent: at * SECOND, done: at * SECOND + 1 }, message);
        }
        let described: Vec<FaultResult> = timeline.faults.iter().map(|fault| fault.described.clone()).collect();
        let phrases: Vec<String> = failed.groups(&timeline).iter().map(|group| group.phrase(&described)).collect();
        let expected = [
            "3 × m2 was down (fault 2: kill)",
            "2 × m1 did not respond in time (fault 1: pause)",
            "1 × the connection to m3 failed: tcp connect error: Too many open files",
            "1 × m3: etcdserver: too many requests",
        ];
        assert_eq!(phrases, expected);
    }
}
