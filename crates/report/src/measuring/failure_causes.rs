//! Why operations failed, in the user's terms: by member and cause, with the fault that explains it. The errors' own texts stay in the history.

use std::cmp::Reverse;

use itertools::Itertools as _;
use rustc_hash::FxHashMap;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_history::call::CallOutcome;
use ticketcd_history::code::Code;
use ticketcd_history::error_table::{self, Cause};
use ticketcd_history::fault::{DiskChange, FaultAction, FaultTarget, Link, MaintenanceStep, ProcessAction, ProcessOperation};
use ticketcd_history::{MemberIndex, Nanos};

use crate::measuring::spool::{Record, Spool};
use crate::measuring::windows::{FOLLOW_ON_TIME, FaultHistory, FaultResult, SECOND, Timeline};
use crate::numbers::count;

/// Distinct error texts that are kept, at most: the text of an error may hold anything.
const ERRORS_MAX: usize = 100;
/// Causes that are reported: the most frequent ones.
const REPORTED_MAX: usize = 20;

pub(crate) const REQUESTED_ALARM: &str = "a client had raised the NOSPACE alarm on purpose";

/// Operations of the counted load that failed at one member for one cause.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FailureGroup {
    /// The member that their last request was sent to, where that is known: `m2`.
    pub member: Option<String>,
    /// What went wrong.
    pub cause: FailureCause,
    /// The text of the first such error.
    pub example: String,
    /// The fault that is the likeliest cause, by its position in the list of faults, from 1.
    pub fault: Option<usize>,
    /// Every fault that can explain the failures, the likeliest first.
    pub faults: Vec<usize>,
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
    /// The database had reached its quota.
    NoSpace,
    /// Another error.
    Other,
    /// A client had raised the NOSPACE alarm on purpose, so etcd rejected writes although the database had room.
    RequestedAlarm,
    /// ticketcd did not send the write, to protect the quota of an existing cluster.
    HeldBack,
}

impl FailureCause {
    pub(crate) fn of(code: &str, message: &str) -> Self {
        match Code::from_name(code) {
            Some(Code::NoMember) => Self::NoMember,
            Some(Code::NearQuota | Code::Unconfirmed) => Self::HeldBack,
            Some(code) if code.is_timeout() => Self::Timeout,
            Some(code) if error_table::is_connection_failure(code, message) => Self::Connection,
            _ => Self::of_text(message),
        }
    }

    /// The cause of a request that did not succeed.
    pub(crate) fn of_outcome(outcome: &CallOutcome) -> Self {
        match outcome {
            CallOutcome::Refused { code, message } | CallOutcome::Unknown { code, message } => Self::of(code, message),
            CallOutcome::Ok(_) => Self::Other,
        }
    }

    /// The cause of an error that is quoted without its code.
    pub(crate) fn of_text(text: &str) -> Self {
        let known = error_table::causes_in(text).find_map(|cause| match cause {
            Cause::Election => Some(Self::Election),
            Cause::NoSpace => Some(Self::NoSpace),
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
            FailureCause::NoSpace => format!("{member} rejected the write: database space exceeded"),
            FailureCause::RequestedAlarm => format!("{member} rejected the write because {REQUESTED_ALARM}"),
            FailureCause::NoMember if self.fault.is_some() => "no member was reachable".to_owned(),
            FailureCause::NoMember | FailureCause::HeldBack => example.clone(),
            FailureCause::Other if self.member.is_some() => format!("{member}: {example}"),
            FailureCause::Other => example.clone(),
        };
        let named = |number: &usize| match number.checked_sub(1).and_then(|index| faults.get(index)) {
            Some(fault) => format!("fault {number}: {}", fault.kind.in_words()),
            None => format!("fault {number}"),
        };
        let causes = self.fault.iter().chain(&self.faults).unique().map(named).join(", or ");
        format!("{} × {what}{}", count(self.operations), if causes.is_empty() { causes } else { format!(" ({causes})") })
    }
}

/// The request that made an operation fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedAttempt {
    pub member: Option<MemberIndex>,
    pub cause: FailureCause,
    pub sent: Nanos,
    pub done: Nanos,
}

impl FailedAttempt {
    /// Its cause, given what else happened in the run. The error alone does not tell a full database from a client's alarm.
    fn cause_in(&self, timeline: &Timeline) -> FailureCause {
        match self.cause {
            FailureCause::NoSpace if timeline.space_alarm.was_on_purpose(self.done) => FailureCause::RequestedAlarm,
            cause => cause,
        }
    }

    /// The positions of the faults that can explain this failure, the likeliest first. A recently healed fault counts only if no
    /// active fault can explain it.
    pub(crate) fn faults(&self, timeline: &Timeline) -> Vec<usize> {
        // A web shop's buyers notice the death of an instance before the kill is recorded.
        let is_of_shop = self.member.is_none() && self.cause == FailureCause::Other;
        let failed = if is_of_shop { self.done.saturating_add(SECOND / 10) } else { self.done };
        // The write that crosses the quota fails just before the alarm is raised, and a recovery step counts from the alarm.
        let done = if self.cause == FailureCause::NoSpace { self.done.saturating_add(SECOND) } else { failed };
        let attempt = Self { cause: self.cause_in(timeline), ..*self };
        let near = timeline.active(self.sent.saturating_sub(FOLLOW_ON_TIME - 1), done).filter(|(_, fault)| attempt.can_be_due_to(fault));
        let (active, healed): (Vec<_>, Vec<_>) = near.partition(|(_, fault)| fault.is_active(self.sent, failed));
        let likelihood = |fault: &FaultHistory| {
            let has_ended_member = self.member.is_some_and(|member| has_ended_process(fault, member));
            let explains_connection = self.cause == FailureCause::Connection && has_ended_member;
            (explains_connection, !fault.only_slows(), self.is_at_member_hit_by(fault), fault.is_active(self.sent, self.sent), fault.from)
        };
        let candidates = if active.is_empty() { healed } else { active };
        candidates.into_iter().sorted_by_key(|(_, fault)| Reverse(likelihood(fault))).map(|(index, _)| index).collect()
    }

    /// Whether a fault can explain this failure, even if another one is likelier.
    pub(crate) fn may_follow(&self, fault: &FaultHistory, timeline: &Timeline) -> bool {
        Self { cause: self.cause_in(timeline), ..*self }.can_be_due_to(fault)
    }

    /// A fault on a program's instance hits no member, and a failure without a member may have been at any.
    fn is_at_member_hit_by(&self, fault: &FaultHistory) -> bool {
        fault.members.is_empty() || self.member.is_none_or(|member| fault.members.contains(&member))
    }

    fn can_be_due_to(&self, fault: &FaultHistory) -> bool {
        let is_hit = self.is_at_member_hit_by(fault);
        let is_peer_link = |link: &Link| matches!(link, Link::Peer { .. });
        let only_hits_peer_links =
            fault.has_only(|action| matches!(action, FaultAction::Links { links, .. } if links.iter().all(is_peer_link)));
        let keeps_connections = only_hits_peer_links || fault.only_slows() || fault.maintenance().is_some();
        let fills_disk = |action: &FaultAction| matches!(action, FaultAction::Disk { change: DiskChange::Full, .. });
        match self.cause {
            cause if fault.target == Some(FaultTarget::Buyers) => cause == FailureCause::Connection,
            FailureCause::NoSpace => fault.maintenance() == Some(MaintenanceStep::RecoverNospace) || fault.actions.iter().any(fills_disk),
            // No other fault sends requests that change alarms.
            FailureCause::RequestedAlarm => matches!(fault.actions.first(), Some(FaultAction::CrashPoint { .. })),
            FailureCause::Timeout | FailureCause::HeldBack => is_hit || fault.can_stop_quorum,
            FailureCause::Election => (is_hit && !fault.only_hits_clients()) || fault.can_stop_quorum,
            FailureCause::Down | FailureCause::Connection => is_hit && !keeps_connections,
            FailureCause::NoMember => !keeps_connections,
            // Under the CORRUPT alarm, every member refuses writes.
            FailureCause::Other if fault.actions.iter().any(FaultAction::corrupts) => true,
            // A member that stops, has no disk space or is a learner has errors of its own. The network causes none of these.
            FailureCause::Other => is_hit && !fault.has_only(|action| matches!(action, FaultAction::Links { .. })),
        }
    }
}

impl Record for FailedAttempt {
    fn span(&self) -> (Nanos, Nanos) {
        (self.sent.min(self.done), self.done.max(self.sent))
    }
}

/// An operation that failed.
#[derive(Clone, Copy, Serialize, Deserialize)]
struct Failed {
    attempt: FailedAttempt,
    /// The position of its error.
    error: usize,
    due: Nanos,
    done: Nanos,
    is_order: bool,
}

impl Failed {
    /// Its cause, given the faults that it belongs to.
    fn cause(&self, faults: &[usize], timeline: &Timeline) -> FailureCause {
        let attempt = self.attempt;
        let was_down =
            faults.first().zip(attempt.member).is_some_and(|(fault, member)| has_ended_process(&timeline.faults[*fault], member));
        if was_down && attempt.cause == FailureCause::Connection { FailureCause::Down } else { attempt.cause_in(timeline) }
    }

    /// The positions of the faults that it belongs to, the likeliest first. An order waits for other buyers, for locks and for the shop,
    /// so a fault can make it fail in ways that its last request doesn't show. It therefore belongs to a fault that it overlapped, unless
    /// its error proves another cause.
    fn faults(&self, timeline: &Timeline) -> Vec<usize> {
        let explaining = self.attempt.faults(timeline);
        let is_of_quota = matches!(self.attempt.cause, FailureCause::NoSpace | FailureCause::HeldBack);
        let Self { due, done, is_order, .. } = *self;
        if !is_order || !explaining.is_empty() || is_of_quota {
            return explaining;
        }
        let near = timeline.active(due.saturating_sub(FOLLOW_ON_TIME - 1), done);
        let with_effect = near.filter(|(_, fault)| fault.assessment.is_none_or(|assessment| assessment.had_effect));
        let likelihood = |fault: &FaultHistory| (fault.is_active(due, done), !fault.only_slows(), fault.can_stop_quorum, fault.from);
        with_effect.sorted_by_key(|(_, fault)| Reverse(likelihood(fault))).map(|(index, _)| index).collect()
    }
}

/// The operations that failed. They are grouped at the end, because a fault is recorded only once it is injected.
#[derive(Default)]
pub(crate) struct FailedOperations {
    failed: Spool<(Nanos, Failed)>,
    errors: Vec<String>,
}

impl FailedOperations {
    /// `due` and `done` are the times of the whole operation.
    pub(crate) fn add(&mut self, attempt: FailedAttempt, error: &str, [due, done]: [Nanos; 2], is_order: bool) {
        let known = self.errors.iter().position(|known| known == error);
        if known.is_none() && self.errors.len() < ERRORS_MAX {
            self.errors.push(error.to_owned());
        } else if known.is_none() && self.errors.len() == ERRORS_MAX {
            self.errors.push("another error".to_owned());
        }
        let error = known.unwrap_or(self.errors.len() - 1);
        let failed = Failed { attempt, error, due, done, is_order };
        self.failed.push((attempt.done, failed));
    }

    /// The cause and the error of each operation that `is_meant` accepts, given when it was due and when it ended.
    pub(crate) fn causes(
        &self,
        timeline: &Timeline,
        mut is_meant: impl FnMut(Nanos, Nanos) -> bool,
    ) -> impl Iterator<Item = (FailureCause, &str)> {
        let meant = self.failed.iter().map(|(_, failed)| failed).filter(move |failed| is_meant(failed.due, failed.done));
        meant.map(move |failed| (failed.cause(&failed.faults(timeline), timeline), self.errors[failed.error].as_str()))
    }

    /// For each fault, the operations of which it is the likeliest cause.
    pub(crate) fn by_fault(&self, timeline: &Timeline) -> Vec<u64> {
        let mut operations = vec![0; timeline.faults.len()];
        for (_, failed) in self.failed.iter() {
            if let Some(fault) = failed.faults(timeline).first() {
                operations[*fault] += 1;
            }
        }
        operations
    }

    /// The most frequent first.
    pub(crate) fn groups(&self, timeline: &Timeline) -> Vec<FailureGroup> {
        let mut groups = FxHashMap::default();
        for (_, failed @ Failed { attempt, error, .. }) in self.failed.iter() {
            let faults = failed.faults(timeline);
            let cause = failed.cause(&faults, timeline);
            let own_error = (cause == FailureCause::Other).then_some(error);
            let (_first_error, operations) = groups.entry((faults, attempt.member, cause, own_error)).or_insert((error, 0_u64));
            *operations += 1;
        }
        let groups = groups.into_iter().sorted_by_cached_key(|(key, (_, operations))| (Reverse(*operations), key.clone()));
        let groups = groups.take(REPORTED_MAX).map(|((faults, member, cause, _), (first_error, operations))| FailureGroup {
            member: member.map(MemberIndex::name),
            cause,
            example: self.errors[first_error].clone(),
            fault: faults.first().map(|index| index + 1),
            faults: faults.iter().map(|index| index + 1).collect(),
            operations,
        });
        groups.collect()
    }
}

fn has_ended_process(fault: &FaultHistory, member: MemberIndex) -> bool {
    use ProcessOperation::{Kill, Replace, Terminate};
    let ends = |action: &FaultAction| matches!(action, FaultAction::Process(ProcessAction { member: hit, operation: Kill | Terminate | Replace, .. }) if *hit == member);
    fault.actions.iter().any(ends)
}

#[cfg(test)]
mod tests {
    use ticketcd_history::fault::LinkChange;

    use super::*;

    fn fault(kind: &str, operation: ProcessOperation, member: MemberIndex, from: Nanos, until: Nanos) -> FaultHistory {
        FaultHistory {
            described: FaultResult { kind: kind.into(), members: vec![member.name()], ..FaultResult::default() },
            members: vec![member],
            from: Some(from * SECOND),
            until: Some(until * SECOND),
            actions: vec![crate::testing::done_to(member.0, operation)],
            ..FaultHistory::default()
        }
    }

    #[test]
    fn errors_are_grouped_by_member_and_cause_under_the_fault_that_explains_them() {
        let faults = vec![
            fault("pause", ProcessOperation::Pause, MemberIndex(0), 1, 9),
            fault("kill", ProcessOperation::Kill, MemberIndex(1), 2, 4),
        ];
        let timeline = Timeline::default().with_faults(faults);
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
            let (sent, done) = (at * SECOND, at * SECOND + 1);
            failed.add(FailedAttempt { member: Some(MemberIndex(member)), cause, sent, done }, message, [sent, done], false);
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

    #[test]
    fn a_maintenance_step_explains_only_what_it_can_cause() {
        let step = |step, from, until| FaultHistory {
            actions: vec![FaultAction::Maintenance(step)],
            ..fault("step", ProcessOperation::Pause, MemberIndex(0), from, until)
        };
        let faults = vec![step(MaintenanceStep::Defragment, 1, 5), step(MaintenanceStep::RecoverNospace, 20, 25)];
        let timeline = Timeline::default().with_faults(faults);
        let faults = |member, cause, at| FailedAttempt { member: Some(MemberIndex(member)), cause, sent: at, done: at }.faults(&timeline);
        assert_eq!(faults(0, FailureCause::Timeout, 2 * SECOND), [0]);
        assert_eq!(faults(1, FailureCause::Timeout, 2 * SECOND), [0; 0]);
        assert_eq!(faults(0, FailureCause::Connection, 2 * SECOND), [0; 0]);
        assert_eq!(faults(0, FailureCause::NoSpace, 2 * SECOND), [0; 0]);
        assert_eq!(faults(2, FailureCause::NoSpace, 20 * SECOND - 1), [1]);
    }

    #[test]
    fn a_failure_is_attributed_to_every_fault_that_can_explain_it_and_to_no_other() {
        let links = vec![Link::Peer { from: MemberIndex(0), to: MemberIndex(1) }];
        let latency = FaultHistory {
            members: [0, 1, 2].map(MemberIndex).to_vec(),
            can_stop_quorum: true,
            actions: vec![FaultAction::Links { links, change: LinkChange::Delaying { delay: 1, jitter: 0 } }],
            ..fault("latency", ProcessOperation::Pause, MemberIndex(0), 0, 10)
        };
        let leader_killed = FaultHistory { can_stop_quorum: true, ..fault("kill", ProcessOperation::Kill, MemberIndex(0), 2, 5) };
        let follower_paused = fault("pause", ProcessOperation::Pause, MemberIndex(1), 20, 25);
        let timeline = Timeline::default().with_faults(vec![latency, leader_killed, follower_paused]);
        let faults = |member, cause, sent: u64| {
            FailedAttempt { member: Some(MemberIndex(member)), cause, sent: sent * SECOND, done: (sent + 2) * SECOND }.faults(&timeline)
        };
        assert_eq!(faults(2, FailureCause::Timeout, 1), [1, 0]);
        assert_eq!(faults(0, FailureCause::Connection, 3), [1]);
        assert_eq!(faults(2, FailureCause::Connection, 3), [0; 0]);
        assert_eq!(faults(1, FailureCause::Timeout, 21), [2]);
        assert_eq!(faults(2, FailureCause::Timeout, 21), [0; 0]);
    }
}
