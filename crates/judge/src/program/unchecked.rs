//! Explains why a kind of warning could not have been raised in a run, and what would change that.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_history::program::{OTHER_METHODS, UNREADABLE_CONNECTION};
use ticketcd_history::{Nanos, Revision, seconds};

use super::SECOND;
use crate::core::anomaly_kind::AnomalyKind;

/// The least time that a process gets on a healthy cluster before we say that it did not recover. This is longer than gRPC's backoff after
/// an outage of a few seconds.
pub(super) const RECOVERY_MIN: Nanos = 4 * SECOND;

/// A kind of warning that this run could not have raised. Its absence says nothing about the program.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NotChecked {
    /// The kind of warning, such as `watch_lost`.
    pub warning: String,
    pub cause: NotCheckedCause,
    /// Why the warning could not have been raised.
    pub reason: String,
    /// What to change so that it is checked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub advice: Option<String>,
}

/// Why a kind of warning was not checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum NotCheckedCause {
    /// The program may have made the mistake, and the run cannot tell. The verdict is then unknown, unless
    /// `program.fail_on_warnings` is false.
    MissingEvidence,
    /// The situation in which the mistake does harm never arose. This does not change the verdict.
    NotProvoked,
    /// The program does not do what the warning is about. This does not change the verdict.
    NotApplicable,
}

/// Why a program may have a bug without getting a warning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unchecked {
    /// The proxy did not record some requests. They could excuse any process, so no warning is raised at all.
    Unrecorded,
    /// The proxy did not record some lease requests. This affects only the warnings that depend on who held a lease or a lock.
    UnrecordedLeases,
    /// The process behind some requests was not found. They are left out, because if several processes were treated as one, each would seem
    /// to have seen the others' writes.
    UnknownProcess,
    NoRequests,
    /// The log ends at this revision, but the program has seen a later one.
    LogEnds(Revision),
    OutsideInstances,
    StoppedEarly,
    /// The load ended this long after the last fault.
    ShortCalm(Nanos),
    StillRecovering,

    NoCompetingWrite,
    NoLostResponse,
    NothingUndone,
    NoBrokenWatch,
    NoChangeWhileReconnecting,
    NoChangeAfterList,
    NoChangeAfterLostWatch,
    NoExpiredHolder,
    NoExpiredRegistration,
    NoInterruptedWork,

    Exited,
    NoPuts,
    NoUpdates,
    NoWatches,
    NoWatchAfterList,
    NoLocks,
    NoRegistrations,
    NoSteadyWork,
    NoRestore,
}

struct Explanation {
    cause: NotCheckedCause,
    reason: String,
    advice: Option<&'static str>,
}

impl Unchecked {
    pub(super) fn cause(self) -> NotCheckedCause {
        self.explain().cause
    }

    pub(super) fn for_warning(self, kind: &AnomalyKind) -> NotChecked {
        let Explanation { cause, reason, advice } = self.explain();
        NotChecked { warning: kind.name.to_owned(), cause, reason, advice: advice.map(str::to_owned) }
    }

    fn explain(self) -> Explanation {
        const RECORDABLE: &str = "use uncompressed gRPC, or the JSON gateway over HTTP/1.1";
        const LONGER: &str = "raise load.duration, or program.recovery_time if load.ends_with_faults is set";
        const BREAK_WATCHES: &str = "add a break_watches fault, or use --instances 3";
        const CUT_OFF: &str = "use --instances 3, whose default scenario lets a lease expire";
        let missing = |reason: &str, advice| Explanation { cause: NotCheckedCause::MissingEvidence, reason: reason.to_owned(), advice };
        let not_provoked =
            |reason: &str, advice| Explanation { cause: NotCheckedCause::NotProvoked, reason: reason.to_owned(), advice: Some(advice) };
        let not_applicable = |reason: &str| Explanation { cause: NotCheckedCause::NotApplicable, reason: reason.to_owned(), advice: None };
        match self {
            Self::Unrecorded => missing("the proxy could not record some reads, writes or watch events", Some(RECORDABLE)),
            Self::UnrecordedLeases => missing("the proxy could not record some lease, lock or election requests", Some(RECORDABLE)),
            Self::UnknownProcess => missing("the process behind a connection was not found (on macOS this needs lsof)", None),
            Self::NoRequests => missing("no request was recorded", Some("connect to the endpoints in ETCDCTL_ENDPOINTS")),
            Self::LogEnds(revision) => missing(&format!("the log of revisions is incomplete after revision {revision}"), None),
            Self::OutsideInstances => missing(
                "requests came from a process outside the instances, so faults aimed at an instance may have missed it",
                Some("start the service directly instead of through a daemon such as Docker"),
            ),
            Self::StoppedEarly => missing("the run was stopped before the end of the load", None),
            Self::ShortCalm(calm) => {
                // Rounded down, so that it never equals what is needed.
                let (calm, needed) = ((seconds(calm) * 10.0).floor() / 10.0, seconds(RECOVERY_MIN));
                missing(&format!("the load ended {calm:.1} s after the last fault, and a program gets {needed} s to recover"), Some(LONGER))
            }
            Self::StillRecovering => missing("the load ended while a process still had time to recover", Some(LONGER)),

            Self::NoCompetingWrite => not_provoked("no two writers competed for a key that the program updates", "use --instances 3"),
            Self::NoLostResponse => not_provoked("no applied write lost its response", "add a lose_responses fault, or use --instances 3"),
            Self::NothingUndone => not_provoked(
                "a write was applied twice, but with --instances that counts only if it undoes another write",
                "run a lose_responses fault without --instances",
            ),
            Self::NoBrokenWatch => not_provoked("no watch of a running process broke", BREAK_WATCHES),
            Self::NoChangeWhileReconnecting => not_provoked("no watch was reopened after its keys had changed", BREAK_WATCHES),
            Self::NoChangeAfterList => {
                not_provoked("no key changed between a list and its watch", "let another process write these keys during startup")
            }
            Self::NoChangeAfterLostWatch => {
                not_provoked("a broken watch was never reopened, but its keys did not change", "let another process write these keys")
            }
            Self::NoExpiredHolder => not_provoked("no lease expired on a lock or an election that another process wanted", CUT_OFF),
            Self::NoExpiredRegistration => not_provoked("no lease expired while a running process was keeping it alive", CUT_OFF),
            Self::NoInterruptedWork => not_provoked("no fault interrupted a process at work", "add a fault that kills the majority"),

            Self::Exited => not_applicable("no process that made requests ran until the end"),
            Self::NoPuts => not_applicable("the program puts no keys"),
            Self::NoUpdates => not_applicable("no process reads a key and then puts it"),
            Self::NoWatches => not_applicable("the program has no watches"),
            Self::NoWatchAfterList => not_applicable("no process lists keys and then watches them"),
            Self::NoLocks => not_applicable("the program uses no locks or elections"),
            Self::NoRegistrations => not_applicable("the program keeps no leased key alive"),
            Self::NoRestore => not_applicable("the cluster was not restored"),
            Self::NoSteadyWork => not_applicable("no process reads or writes steadily"),
        }
    }
}

impl fmt::Display for Unchecked {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.explain().reason)
    }
}

/// What evidence is missing if the proxy forwarded calls of `method` without recording them, or `None` if no rule needs those calls.
pub(super) fn evidence_hidden_by(method: &str) -> Option<Unchecked> {
    // A request to the JSON gateway over HTTP/2 is counted under its path, which starts with the API version.
    let name = ["v3/", "v3beta/"].iter().find_map(|version| method.strip_prefix(version)).unwrap_or(method);
    let is_any_of = |prefixes: &[&str]| prefixes.iter().any(|prefix| name.starts_with(prefix));
    // Observing an election is never recorded, and no rule depends on it.
    if is_any_of(&["v3electionpb.Election/Observe", "election/observe"]) {
        None
    } else if is_any_of(&["etcdserverpb.Lease/", "v3lockpb.Lock/", "v3electionpb.Election/", "lease/", "kv/lease/", "lock/", "election/"]) {
        Some(Unchecked::UnrecordedLeases)
    } else {
        is_any_of(&["etcdserverpb.KV/", "etcdserverpb.Watch/", "kv/", "watch", UNREADABLE_CONNECTION, OTHER_METHODS])
            .then_some(Unchecked::Unrecorded)
    }
}
