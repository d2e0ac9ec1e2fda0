//! A process that read and wrote steadily until a fault hit it, and never again, although it lived on.
//!
//! Keep-alives and watches do not count: a library goes on with them after the thread that did the work has died. A process has a reason
//! to be silent if it waits for a lock, has become the leader, or has stepped down.

use std::collections::BTreeMap;

use super::ending::Ending;
use super::holdings::Holdings;
use super::warnings::Warnings;
use super::{Process, SECOND, Sent};
use crate::core::anomaly_kind::AnomalyKind;
use crate::core::verdict::Anomaly;
use ticketcd_history::call::{CallOutcome, Return};
use ticketcd_history::event::{FaultEvent, FaultStage};
use ticketcd_history::request::Request;
use ticketcd_history::{Nanos, seconds};

pub(super) static KIND: AnomalyKind = AnomalyKind::new(
    "stalled",
    "A process worked until a fault, and never again, although it kept running. Give each request a deadline, and retry or exit after an error.",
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
    /// What first went wrong after the last: when, and with which error. Without one, it lost a connection.
    hit: Option<(Nanos, Option<String>)>,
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
            hit: None,
        });
        if self.faults_in_force == 0 && work.last.1 > self.last_healed {
            work.longest_pause = work.longest_pause.max(done.saturating_sub(work.last.1));
        }
        work.last = (call, *done);
        work.requests += 1;
        work.hit = None;
    }

    pub(super) fn hit(&mut self, process: Process, at: Nanos, error: Option<&str>) {
        if let Some(work) = self.processes.get_mut(&process) {
            work.hit.get_or_insert_with(|| (at, error.map(str::to_owned)));
        }
    }

    pub(super) fn judge(&self, holdings: &Holdings, ending: &Ending<'_>, warnings: &mut Warnings) {
        for (process, work) in &self.processes {
            let Some((hit, error)) = &work.hit else { continue };
            let (call, last) = work.last;
            let patience = PAUSES * work.longest_pause;
            let mut faults = ending.faults.iter().filter(|fault| fault.is_in_force(hit.saturating_sub(AFTER_FAULT), hit + BEFORE_FAULT));
            let Some(fault) = faults.find(|fault| last + patience + BEFORE_FAULT >= fault.from) else { continue };
            let is_steady = work.requests >= REQUESTS_MIN && last - work.first >= SPAN_MIN;
            if !is_steady || !ending.has_had(*process, *hit, patience) || has_reason(*process, last, holdings) {
                continue;
            }
            let what = error.as_ref().map_or("it lost a connection".to_owned(), |error| format!("a request failed: {error}"));
            let explanation = vec![
                format!("Until {:.3} s {process} made {} successful requests; the last was {}.", seconds(last), work.requests, call.name()),
                format!("At {:.3} s, under the {}, {what}.", seconds(*hit), fault.name),
                format!(
                    "The process ran for another {:.1} s with a healthy cluster, and no read or write of it succeeded.",
                    seconds(ending.healthy_since(*hit))
                ),
            ];
            warnings.add(&KIND, *hit, Anomaly::of_member(call.member, explanation));
        }
    }
}

fn has_reason(process: Process, silent_since: Nanos, holdings: &Holdings) -> bool {
    let is_waiting = holdings.contested_by(process).any(|entry| entry.held.is_none() && entry.ended.is_none());
    let has_lost = holdings.contested_by(process).next_back().is_some_and(|entry| holdings.expiry(entry).is_some());
    is_waiting || has_lost || holdings.has_other_role(process, silent_since)
}
