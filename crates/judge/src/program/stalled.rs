//! A process that read and wrote steadily until a fault hit it, and never again, although it lived on.
//!
//! Keep-alives and watches do not count: a library goes on with them after the thread that did the work has died. A process has a reason
//! to be silent if it waits for a lock, has become the leader, or has stepped down.

use std::collections::BTreeMap;

use super::ending::Ending;
use super::holdings::Holdings;
use super::steps::Steps;
use super::warnings::Warnings;
use super::{Process, SECOND, Sent, Unchecked};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::verdict::Anomaly;
use ticketcd_history::call::{CallOutcome, Return};
use ticketcd_history::event::{FaultEvent, FaultStage};
use ticketcd_history::request::Request;
use ticketcd_history::{Nanos, seconds};

pub(super) static KIND: AnomalyKind = AnomalyKind::new(
    "stalled",
    "A process stopped reading and writing during a fault and never resumed, although it kept running. Give every request a deadline, and retry or exit after an error.",
);

/// What shows that a process works steadily: so many requests, over so long.
const REQUESTS_MIN: u64 = 5;
const SPAN_MIN: Nanos = SECOND / 2;

/// How many times its longest pause a process may be silent.
const PAUSES: u64 = 3;

/// A fault is recorded a little after it begins, and a request may time out a while after its end.
const BEFORE_FAULT: Nanos = SECOND / 5;
const AFTER_FAULT: Nanos = 2 * SECOND;

#[derive(Default)]
pub(super) struct Stalls {
    processes: BTreeMap<Process, Work>,
    faults_in_force: u32,
    last_healed: Nanos,
}

struct Work {
    first: Nanos,
    /// The last request that succeeded, and when.
    last: (Sent, Nanos),
    requests: u64,
    /// Between two of them, without a fault.
    longest_pause: Nanos,
    /// The sum of all such pauses.
    pauses: Nanos,
    /// Whether it has gone on working after something went wrong.
    has_recovered: bool,
    /// When something first went wrong after the last, and the first error since. Without an error, it only lost a connection.
    hit: Option<(Nanos, Option<String>)>,
}

impl Work {
    fn is_steady(&self) -> bool {
        self.requests >= REQUESTS_MIN && self.last.1.saturating_sub(self.first) >= SPAN_MIN
    }

    /// Whether it had several pauses of similar length, so that a next request was to be expected. A few bursts at startup are not that.
    fn is_periodic(&self) -> bool {
        self.pauses > PAUSES * self.longest_pause
    }
}

impl Stalls {
    pub(super) fn fault(&mut self, event: &FaultEvent) {
        match event.stage {
            FaultStage::Injected { .. } => self.faults_in_force += 1,
            FaultStage::Healed { .. } => {
                self.faults_in_force = self.faults_in_force.saturating_sub(1);
                self.last_healed = event.at;
            }
            _ => {}
        }
    }

    pub(super) fn returned(&mut self, call: Sent, request: &Request, Return { done, outcome, .. }: &Return) {
        if matches!(request, Request::LeaseKeepAlive { .. }) {
            return;
        }
        if let CallOutcome::Unknown { message, .. } | CallOutcome::Refused { message, .. } = outcome {
            return self.hit(call.process, *done, Some(message));
        }
        let work = self.processes.entry(call.process).or_insert(Work {
            first: *done,
            last: (call, *done),
            requests: 0,
            longest_pause: 0,
            pauses: 0,
            has_recovered: false,
            hit: None,
        });
        if self.faults_in_force == 0 && work.last.1 > self.last_healed {
            let pause = done.saturating_sub(work.last.1);
            work.longest_pause = work.longest_pause.max(pause);
            work.pauses += pause;
        }
        work.last = (call, *done);
        work.requests += 1;
        work.has_recovered |= work.hit.take().is_some();
    }

    pub(super) fn hit(&mut self, process: Process, at: Nanos, error: Option<&str>) {
        if let Some(work) = self.processes.get_mut(&process) {
            let (_, first_error) = work.hit.get_or_insert((at, None));
            *first_error = first_error.take().or_else(|| error.map(str::to_owned));
        }
    }

    /// Returns why a stall could have gone unnoticed, if it could. `is_standby` tells whether a process waits for a key to be released.
    pub(super) fn judge(
        &self,
        holdings: &Holdings,
        is_standby: impl Fn(Process) -> bool,
        ending: &Ending<'_>,
        warnings: &mut Warnings,
    ) -> Option<Unchecked> {
        if !self.processes.values().any(Work::is_steady) {
            return Some(Unchecked::NoSteadyWork);
        }
        let mut is_provoked = false;
        let mut is_undecided = false;
        for (process, work) in self.processes.iter().filter(|(process, work)| work.is_steady() && ending.is_running(**process)) {
            is_provoked |= work.has_recovered && !ending.faults.is_empty();
            let Some((hit, error)) = &work.hit else { continue };
            let (call, last) = work.last;
            let patience = PAUSES * work.longest_pause;
            let mut faults = ending.faults.iter().filter(|fault| fault.is_in_force(hit.saturating_sub(AFTER_FAULT), hit + BEFORE_FAULT));
            let Some(fault) = faults.find(|fault| last + patience + BEFORE_FAULT >= fault.from) else { continue };
            // A process that only watches and renews its leases needs no request after a lost connection.
            let had_more_to_do = error.is_some() || work.is_periodic();
            if !had_more_to_do || has_reason(*process, last, holdings) || is_standby(*process) {
                continue;
            }
            if !ending.has_had(*hit, patience) {
                is_undecided = true;
                continue;
            }
            let what = error.as_ref().map_or("it lost a connection".to_owned(), |error| format!("a request failed: {error}"));
            let explanation = vec![
                format!("Until {:.3} s {process} made {} successful requests; the last was {}.", seconds(last), work.requests, call.name()),
                format!("At {:.3} s, during the {}, {what}.", seconds(*hit), fault.name),
                format!(
                    "The process ran for another {:.1} s on a healthy cluster without a successful read or write.",
                    seconds(ending.healthy_since(*hit))
                ),
            ];
            let mut steps = Steps::new(ending.commits);
            steps.step(last, *process, format!("completes the last of {} requests", work.requests));
            steps.step(*hit, *process, if error.is_some() { "has a request fail" } else { "loses a connection" });
            steps.step(ending.at, *process, "has completed none since").remark(ending.time_to_recover(*hit));
            let table = Some(steps.into_table(format!("A process worked steadily until the {}, and never resumed.", fault.name)));
            warnings.add(&KIND, *hit, Anomaly { table, ..Anomaly::of_member(call.member, explanation) });
        }
        is_undecided.then_some(Unchecked::StillRecovering).or((!is_provoked).then_some(Unchecked::NoInterruptedWork))
    }
}

fn has_reason(process: Process, silent_since: Nanos, holdings: &Holdings) -> bool {
    let is_waiting = holdings.contested_by(process).any(|entry| entry.held.is_none() && entry.ended.is_none());
    let has_lost = holdings.contested_by(process).next_back().is_some_and(|entry| holdings.expiry(entry).is_some());
    is_waiting || has_lost || holdings.has_other_role(process, silent_since)
}
