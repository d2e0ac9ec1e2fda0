//! What kept the load from happening although etcd worked: credentials, the quota, or a limit of this machine.
//!
//! Checks see only the requests that were executed, so such a run would pass without having tested its scenario. It is invalid instead.
//! Errors that etcd returns for the content of a request, such as a compacted revision, are responses under test and no environment failure.

use std::collections::BTreeMap;

use itertools::Itertools as _;
use ticketcd_history::Nanos;
use ticketcd_history::annotation::Purpose;
use ticketcd_history::error_table::{self, Cause};
use ticketcd_history::event::{Event, FaultEvent, FaultStage, Phase};
use ticketcd_history::fault::{DiskChange, FaultAction};
use ticketcd_history::names::FaultKind;

use crate::measuring::failures::FailedRequest;
use crate::measuring::windows::{FOLLOW_ON_TIME, Timeline};

/// The share of the operations of one kind that a transient environment failure may stop. A few do not change what a run shows.
const STOPPED_SHARE_MAX: f64 = 0.05;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum EnvironmentFailure {
    /// etcd raised its NOSPACE alarm.
    Quota,
    /// This process or this machine has no file descriptor left.
    OpenFiles,
    /// This machine has no local port or socket buffer left.
    Sockets,
    /// etcd did not accept the user, its token or its permissions.
    Auth,
}

impl EnvironmentFailure {
    /// The environment failure that an error message names, if any.
    pub fn of(message: &str) -> Option<Self> {
        error_table::causes_in(message).find_map(|cause| match cause {
            Cause::NoSpace => Some(Self::Quota),
            Cause::OpenFiles => Some(Self::OpenFiles),
            Cause::Sockets => Some(Self::Sockets),
            Cause::TokenNotAccepted | Cause::WrongPassword | Cause::NotPermitted => Some(Self::Auth),
            _ => None,
        })
    }

    /// Whether one error is enough to invalidate a run. The alarm stays until someone disarms it. Without descriptors the link proxies
    /// and the collectors fail too, which is not recorded and looks like a fault.
    fn is_fatal(self) -> bool {
        matches!(self, Self::Quota | Self::OpenFiles)
    }

    /// Whether a fault may have caused it to a request or an operation between these moments.
    fn is_explained(self, from: Nanos, until: Nanos, timeline: &Timeline) -> bool {
        match self {
            Self::Quota => timeline.faults.iter().flat_map(|fault| &fault.actions).any(fills_a_disk),
            Self::OpenFiles => false,
            // A member that restarts forgets its tokens, and clients of one that is down connect again and again.
            Self::Sockets | Self::Auth => timeline.disturbed(from, until, FOLLOW_ON_TIME),
        }
    }
}

fn fills_a_disk(action: &FaultAction) -> bool {
    matches!(action, FaultAction::Disk { change: DiskChange::Full, .. })
}

/// How often an environment failure was met, and its first message.
#[derive(Debug, Default)]
pub(crate) struct Occurrences {
    pub(crate) count: u64,
    pub(crate) message: String,
}

impl Occurrences {
    fn add(&mut self, message: &str) {
        if self.count == 0 {
            message.clone_into(&mut self.message);
        }
        self.count += 1;
    }
}

/// The environment failures of a run that no fault explains.
#[derive(Debug, Default)]
pub struct EnvironmentFailures {
    /// Requests that met a fatal environment failure.
    requests: BTreeMap<EnvironmentFailure, Occurrences>,
    /// Operations of the counted load that a transient environment failure stopped, by their kind.
    stopped: BTreeMap<(EnvironmentFailure, Purpose), Occurrences>,
    /// All operations of the counted load, by their kind.
    operations: BTreeMap<Purpose, u64>,
    /// Whether `NOSPACE` is part of the scenario: the load raises the alarm itself, or a step recovers from it.
    expects_alarm: bool,
}

impl EnvironmentFailures {
    /// Notes a request that failed. `timeline` has observed every event up to this one.
    pub fn observe(&mut self, event: &Event, timeline: &Timeline) {
        self.expects_alarm |= timeline.space_alarm.requested.is_some();
        if matches!(event, Event::Fault(FaultEvent { stage: FaultStage::Planned { kind: FaultKind::RecoverNospace, .. }, .. })) {
            self.expects_alarm = true;
            // The plan is recorded after the warm-up, which may have reached the quota already.
            self.requests.remove(&EnvironmentFailure::Quota);
        }
        let Some(request) = FailedRequest::of(event) else { return };
        // Writing the dataset reports its own failure.
        if timeline.phases.last().is_none_or(|(phase, _)| *phase == Phase::Seed) {
            return;
        }
        if let Some(environment_failure) = EnvironmentFailure::of(request.message)
            && environment_failure.is_fatal()
            && !(environment_failure == EnvironmentFailure::Quota && self.expects_alarm)
            && !environment_failure.is_explained(request.at, request.at, timeline)
        {
            self.requests.entry(environment_failure).or_default().add(request.message);
        }
    }

    /// Notes an operation of the counted load, with the error that made it fail, if there is one.
    pub(crate) fn note_operation(&mut self, purpose: Purpose, due: Nanos, done: Nanos, error: Option<&str>, timeline: &Timeline) {
        *self.operations.entry(purpose).or_default() += 1;
        if let Some(message) = error
            && let Some(environment_failure) = EnvironmentFailure::of(message)
            && !environment_failure.is_fatal()
            && !environment_failure.is_explained(due, done, timeline)
        {
            self.stopped.entry((environment_failure, purpose)).or_default().add(message);
        }
    }

    /// Whether etcd has rejected a write for its quota.
    pub fn has_reached_quota(&self) -> bool {
        self.requests.contains_key(&EnvironmentFailure::Quota)
    }

    /// Why the run is invalid: each environment failure once, with what it stopped.
    pub(crate) fn reasons(&self) -> Vec<Stopped<'_>> {
        let fatal = self.requests.iter().map(|(failure, failed)| Stopped { failure: *failure, failed, of_operations: None });
        let transient = self.stopped.iter().filter_map(|((failure, purpose), failed)| {
            let all = self.operations.get(purpose).copied().unwrap_or_default();
            let stopped = Stopped { failure: *failure, failed, of_operations: Some((*purpose, all)) };
            (failed.count as f64 > STOPPED_SHARE_MAX * all as f64).then_some(stopped)
        });
        fatal.chain(transient).unique_by(|stopped| stopped.failure).collect()
    }
}

/// What an environment failure stopped.
pub(crate) struct Stopped<'run> {
    pub(crate) failure: EnvironmentFailure,
    pub(crate) failed: &'run Occurrences,
    /// Their kind and the number of all such operations, if operations were counted and not requests.
    pub(crate) of_operations: Option<(Purpose, u64)>,
}

#[cfg(test)]
mod tests {
    use ticketcd_history::MemberIndex;
    use ticketcd_history::annotation::QueryClosed;
    use ticketcd_history::call::{CallId, CallOutcome, Return};
    use ticketcd_history::event::PhaseBegan;
    use ticketcd_history::fault::{FaultTarget, TargetRole};
    use ticketcd_history::watch::{WatchBatch, WatchBody};

    use super::*;
    use crate::measuring::statistics::Statistics;
    use crate::measuring::windows::{FaultHistory, SECOND};

    const NO_SPACE: &str = "etcdserver: mvcc: database space exceeded";
    const NO_FILES: &str = "tcp connect error: Too many open files";
    const NO_TOKEN: &str = "etcdserver: invalid auth token";

    /// A counted load with one operation per second.
    struct Load {
        statistics: Statistics,
        now: Nanos,
    }

    impl Load {
        /// With 100 puts that succeeded.
        fn new() -> Self {
            let mut statistics = Statistics::default();
            statistics.observe(&Event::Phase(PhaseBegan { phase: Phase::Measurement, at: 0 }));
            let mut load = Self { statistics, now: 0 };
            (0..100).for_each(|_| load.close(Purpose::Put, true));
            load
        }

        fn close(&mut self, purpose: Purpose, responded: bool) {
            let closed = QueryClosed { worker: 1, purpose, due: self.now, sent: self.now, done: self.now + 1, responded };
            self.statistics.observe(&Event::QueryClosed(closed));
            self.now += SECOND;
        }

        fn with_rejected_puts(mut self, puts: u32, message: &str) -> Self {
            for sequence in 1..=puts {
                let outcome = CallOutcome::Refused { code: "Unknown".to_owned(), message: message.to_owned() };
                self.statistics.observe(&Event::Return(Return {
                    id: CallId { worker: 1, sequence },
                    done: self.now,
                    outcome,
                    retried: false,
                }));
                self.close(Purpose::Put, false);
            }
            self
        }

        /// With a fault that is in force from now on.
        fn with_fault(mut self, actions: Vec<FaultAction>) -> Self {
            let fault = FaultHistory { from: Some(self.now - 1), actions, ..FaultHistory::default() };
            self.statistics.timeline = self.statistics.timeline.with_faults(vec![fault]);
            self
        }

        fn reasons(&self) -> Vec<String> {
            self.statistics.environment_failures.reasons().iter().map(ToString::to_string).collect()
        }
    }

    #[test]
    fn one_request_beyond_the_quota_or_the_open_files_is_enough() {
        for (message, remedy) in [(NO_SPACE, "alarm disarm"), (NO_FILES, "ulimit")] {
            let reasons = Load::new().with_rejected_puts(1, message).reasons();
            assert!(matches!(&reasons[..], [reason] if reason.contains(message) && reason.contains(remedy)), "{reasons:?}");
        }
    }

    #[test]
    fn the_quota_does_not_invalidate_a_run_with_a_recovery_step() {
        let mut load = Load::new().with_rejected_puts(1, NO_SPACE);
        assert!(load.reasons()[0].contains("recover_nospace"));
        let target = FaultTarget::Members(TargetRole::All);
        let stage = FaultStage::Planned { kind: FaultKind::RecoverNospace, target, due: 0, survivable: true, miss: None, by_hand: None };
        load.statistics.observe(&Event::Fault(FaultEvent { fault: 0, at: load.now, stage }));
        assert_eq!(load.with_rejected_puts(50, NO_SPACE).reasons(), [""; 0]);
    }

    #[test]
    fn a_few_rejected_tokens_are_tolerated() {
        assert!(Load::new().with_rejected_puts(5, NO_TOKEN).reasons().is_empty());
        let reasons = Load::new().with_rejected_puts(6, NO_TOKEN).reasons();
        assert!(reasons[0].starts_with("etcd rejected the user: 6 of 106 put operations failed"), "{reasons:?}");
    }

    #[test]
    fn rejected_watches_count_although_they_are_a_small_part_of_the_load() {
        let mut load = Load::new();
        let reason = format!("rpc error: code = Unauthenticated desc = {NO_TOKEN}");
        let body = WatchBody::Cancelled { compact_revision: 0, reason };
        load.statistics.observe(&Event::WatchBatch(WatchBatch { subscription: 1, at: load.now, revision: 7, body }));
        load.close(Purpose::Watcher, false);
        assert!(load.reasons()[0].contains("1 of 1 board operations"), "{:?}", load.reasons());
        assert_eq!(load.statistics.load().outcomes.errors, 1, "a rejection is no timeout");
    }

    #[test]
    fn a_fault_explains_only_what_it_can_cause() {
        let under_a_fault = |message| Load::new().with_fault(Vec::new()).with_rejected_puts(50, message).reasons().len();
        assert_eq!([NO_TOKEN, NO_SPACE, NO_FILES].map(under_a_fault), [0, 1, 1]);
        let full = FaultAction::Disk { member: MemberIndex(0), change: DiskChange::Full };
        assert!(Load::new().with_fault(vec![full]).with_rejected_puts(50, NO_SPACE).reasons().is_empty());
    }

    #[test]
    fn an_error_about_the_request_itself_is_no_environment_failure() {
        for error in [
            "mvcc: required revision has been compacted",
            "mvcc: required revision is a future revision",
            "requested lease not found",
            "key not found",
            "lease already exists",
            "duplicate key given in txn request",
            "too many operations in txn request",
        ] {
            assert!(Load::new().with_rejected_puts(50, &format!("etcdserver: {error}")).reasons().is_empty(), "{error}");
        }
    }
}
