//! Warns of a process that read and wrote steadily until a fault hit it, and then never again, although it kept running.
//!
//! Keep-alives and watches do not count as work, because a client library continues them after the thread that did the work has died. A
//! process may be silent for a good reason: it waits for a lock, has become the leader, or has stepped down.

use std::collections::BTreeMap;

use super::holdings::Holdings;
use super::load_end::LoadEnd;
use super::steps::Steps;
use super::warnings::Warnings;
use super::{Process, ProgramCall, SECOND, Unchecked};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::verdict::Anomaly;
use ticketcd_history::call::{CallOutcome, Return};
use ticketcd_history::event::{FaultEvent, FaultStage};
use ticketcd_history::request::Request;
use ticketcd_history::{Nanos, seconds};

pub static KIND: AnomalyKind =
    AnomalyKind::new("stalled", "A process stopped reading and writing during a fault and never resumed, although it kept running.")
        .with_details("Give every request a deadline, and retry or exit after an error.");

/// A process works steadily if it has completed at least this many requests, over at least [`SPAN_MIN`].
const REQUESTS_MIN: u64 = 5;
const SPAN_MIN: Nanos = SECOND / 2;

/// A process may be silent for this many times its longest pause.
const SILENCE_FACTOR: u64 = 3;

/// How long before and after a fault an interruption is still attributed to it. A fault is recorded slightly after it begins, and a request
/// may time out well after the fault has ended.
const BEFORE_FAULT: Nanos = SECOND / 5;
const AFTER_FAULT: Nanos = 2 * SECOND;

#[derive(Default)]
pub(super) struct Stalls {
    processes: BTreeMap<Process, Activity>,
    faults_in_force: u32,
    last_healed: Nanos,
}

/// The successful requests of one process.
struct Activity {
    first_success: Nanos,
    last_success: Nanos,
    last_call: ProgramCall,
    requests: u64,
    /// The longest time between two successful requests while there was no fault.
    longest_pause: Nanos,
    /// The sum of all such pauses.
    total_pause: Nanos,
    /// Whether a request has ever succeeded after an interruption.
    has_recovered: bool,
    /// What has gone wrong since the last successful request.
    interruption: Option<Interruption>,
}

struct Interruption {
    at: Nanos,
    /// The first error of a request, or `None` if the process only lost a connection.
    error: Option<String>,
}

impl Activity {
    fn is_steady(&self) -> bool {
        self.requests >= REQUESTS_MIN && self.last_success.saturating_sub(self.first_success) >= SPAN_MIN
    }

    /// Whether the process had several pauses of similar length, so that another request was to be expected. A few bursts at startup do not
    /// count.
    fn is_periodic(&self) -> bool {
        self.total_pause > SILENCE_FACTOR * self.longest_pause
    }
}

impl Stalls {
    pub(super) fn observe_fault(&mut self, event: &FaultEvent) {
        match event.stage {
            FaultStage::Injected { .. } => self.faults_in_force += 1,
            FaultStage::Healed { .. } => {
                self.faults_in_force = self.faults_in_force.saturating_sub(1);
                self.last_healed = event.at;
            }
            _ => {}
        }
    }

    /// Records a successful request as work, and a failed one as an interruption. Keep-alives are ignored.
    pub(super) fn observe_return(&mut self, call: ProgramCall, request: &Request, Return { done, outcome, .. }: &Return) {
        if matches!(request, Request::LeaseKeepAlive { .. }) {
            return;
        }
        if let CallOutcome::Unknown { message, .. } | CallOutcome::Refused { message, .. } = outcome {
            return self.record_interruption(call.process, *done, Some(message));
        }
        let activity = self.processes.entry(call.process).or_insert(Activity {
            first_success: *done,
            last_success: *done,
            last_call: call,
            requests: 0,
            longest_pause: 0,
            total_pause: 0,
            has_recovered: false,
            interruption: None,
        });
        if self.faults_in_force == 0 && activity.last_success > self.last_healed {
            let pause = done.saturating_sub(activity.last_success);
            activity.longest_pause = activity.longest_pause.max(pause);
            activity.total_pause += pause;
        }
        activity.last_success = *done;
        activity.last_call = call;
        activity.requests += 1;
        activity.has_recovered |= activity.interruption.take().is_some();
    }

    /// Records that a request failed with `error`, or that the process lost a connection. Only the first time and the first error are kept.
    pub(super) fn record_interruption(&mut self, process: Process, at: Nanos, error: Option<&str>) {
        if let Some(activity) = self.processes.get_mut(&process) {
            let interruption = activity.interruption.get_or_insert(Interruption { at, error: None });
            interruption.error = interruption.error.take().or_else(|| error.map(str::to_owned));
        }
    }

    /// Adds a warning for each steadily working process that a fault interrupted and that never completed another request. Returns the
    /// reason if a stall could have gone unnoticed in this run. `is_standby` tells whether a process waits for a key to be released.
    pub(super) fn add_warnings(
        &self,
        holdings: &Holdings,
        is_standby: impl Fn(Process) -> bool,
        load_end: &LoadEnd<'_>,
        warnings: &mut Warnings,
    ) -> Option<Unchecked> {
        if !self.processes.values().any(Activity::is_steady) {
            return Some(Unchecked::NoSteadyWork);
        }
        let mut was_tested = false;
        let mut is_still_recovering = false;
        for (process, activity) in
            self.processes.iter().filter(|(process, activity)| activity.is_steady() && load_end.is_running(**process))
        {
            was_tested |= activity.has_recovered && !load_end.faults.is_empty();
            let Some(Interruption { at: interrupted, error }) = &activity.interruption else { continue };
            let Activity { last_call: call, last_success, .. } = *activity;
            let silence_allowed = SILENCE_FACTOR * activity.longest_pause;
            // Find a fault at the time of the interruption, before which the process had not already fallen silent.
            let mut faults = load_end
                .faults
                .iter()
                .filter(|fault| fault.is_in_force(interrupted.saturating_sub(AFTER_FAULT), interrupted + BEFORE_FAULT));
            let Some(fault) = faults.find(|fault| last_success + silence_allowed + BEFORE_FAULT >= fault.from) else { continue };
            // A process that only watches and renews its leases needs no request after a lost connection.
            let had_more_to_do = error.is_some() || activity.is_periodic();
            if !had_more_to_do || may_be_idle(*process, last_success, holdings) || is_standby(*process) {
                continue;
            }
            if !load_end.had_time_to_recover(*interrupted, silence_allowed) {
                is_still_recovering = true;
                continue;
            }
            let what = error.as_ref().map_or("it lost a connection".to_owned(), |error| format!("a request failed: {error}"));
            let explanation = vec![
                format!(
                    "Until {:.3} s {process} made {} successful requests; the last was {}.",
                    seconds(last_success),
                    activity.requests,
                    call.name()
                ),
                format!("At {:.3} s, during the {}, {what}.", seconds(*interrupted), fault.name),
                format!(
                    "The process ran for another {:.1} s on a healthy cluster without a successful read or write.",
                    seconds(load_end.fault_free_time_since(*interrupted))
                ),
            ];
            let mut steps = Steps::new(load_end.commits);
            steps.add_step(last_success, *process, format!("completes the last of {} requests", activity.requests));
            steps.add_step(*interrupted, *process, if error.is_some() { "sees a request fail" } else { "loses a connection" });
            steps.add_step(load_end.at, *process, "has completed none since").remark(load_end.recovery_remark(*interrupted));
            let table = Some(steps.into_table(format!("A process worked steadily until the {}, and never resumed.", fault.name)));
            warnings.add(&KIND, *interrupted, Anomaly { table, ..Anomaly::of_member(call.member, explanation) });
        }
        is_still_recovering.then_some(Unchecked::StillRecovering).or((!was_tested).then_some(Unchecked::NoInterruptedWork))
    }
}

/// Whether a lock or an election explains a process's silence: it is waiting for one, has lost its last one, or has changed its role.
fn may_be_idle(process: Process, silent_since: Nanos, holdings: &Holdings) -> bool {
    let is_waiting = holdings.lock_keys_of(process).any(|leased| leased.acquired.is_none() && leased.ended.is_none());
    let has_lost = holdings.lock_keys_of(process).next_back().is_some_and(|leased| holdings.expiry(leased).is_some());
    is_waiting || has_lost || holdings.has_changed_role_since(process, silent_since)
}
