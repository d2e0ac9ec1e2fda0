//! Verifies that each worker's calls are numbered 1, 2, 3, … up to the number in the worker's last event.
//!
//! A run always records them that way, but a history that was edited or merged may differ. The checks would then blame etcd for the flaws
//! of the history: a write whose request is missing has no author, and a response that is paired with the wrong request contradicts it.

use std::cmp::Ordering;

use itertools::Itertools as _;
use rustc_hash::FxHashMap;

use ticketcd_history::annotation::Purpose;
use ticketcd_history::call::{CallId, Invoke};
use ticketcd_history::event::WorkerClosed;
use ticketcd_history::integrity::{CallFlaw, RecordFlaw};

#[derive(Default)]
pub(super) struct CallIds {
    workers: FxHashMap<u32, Worker>,
    /// Whether the run gave up or lost a driver, which leaves workers unclosed.
    was_abandoned: bool,
    first_flaw: Option<CallFlaw>,
    flaws: u64,
}

#[derive(Default)]
struct Worker {
    /// Its highest sequence number so far.
    last: u32,
    /// Whether it generates load. A run waits for such workers to close, but may drop helpers, such as a barrier that timed out.
    is_load_worker: bool,
    is_closed: bool,
}

impl CallIds {
    /// Checks that a request has its worker's next sequence number.
    pub(super) fn observe_request(&mut self, invoke: &Invoke) {
        let CallId { worker, sequence } = invoke.id;
        let state = self.workers.entry(worker).or_default();
        let before = state.last;
        state.last = before.max(sequence);
        state.is_load_worker |= invoke.purpose == Purpose::Purchase && !invoke.orders.is_empty();
        if sequence <= before {
            self.record_flaw(CallFlaw::Duplicate { worker, sequence });
        } else if sequence - before > 1 {
            self.record_flaw(CallFlaw::Missing { worker, first: before + 1, last: sequence - 1 });
        }
    }

    /// Records a response for which no request is open.
    pub(super) fn observe_unmatched_response(&mut self, CallId { worker, sequence }: CallId) {
        self.record_flaw(CallFlaw::ResponseWithoutRequest { worker, sequence });
    }

    /// Checks that the history contains exactly as many calls as the worker says it made.
    pub(super) fn observe_worker_closed(&mut self, &WorkerClosed { worker, last_sequence }: &WorkerClosed) {
        let state = self.workers.entry(worker).or_default();
        state.is_closed = true;
        let recorded = state.last;
        match recorded.cmp(&last_sequence) {
            Ordering::Less => self.record_flaw(CallFlaw::Missing { worker, first: recorded + 1, last: last_sequence }),
            Ordering::Greater => self.record_flaw(CallFlaw::BeyondEnd { worker, sequence: recorded, last: last_sequence }),
            Ordering::Equal => {}
        }
    }

    /// Marks a worker as one that generates load, and must therefore be closed before the run ends.
    pub(super) fn mark_as_load_worker(&mut self, worker: u32) {
        self.workers.entry(worker).or_default().is_load_worker = true;
    }

    /// Records that the run gave up or lost a driver, so that unclosed workers are expected.
    pub(super) fn mark_run_abandoned(&mut self) {
        self.was_abandoned = true;
    }

    /// At the end of a run, records a flaw for each load worker that was not closed, because any number of its calls may be missing too.
    pub(super) fn check_workers_closed(&mut self) {
        if self.was_abandoned {
            return;
        }
        let unclosed = self.workers.iter().filter(|(_, state)| state.is_load_worker && !state.is_closed);
        for (worker, last) in unclosed.map(|(worker, state)| (*worker, state.last)).sorted_unstable() {
            self.record_flaw(CallFlaw::NotClosed { worker, last });
        }
    }

    /// The first flaw in the calls and the number of flaws so far, or `None` if there is none.
    pub(super) fn flaw(&self) -> Option<RecordFlaw> {
        self.first_flaw.map(|first| RecordFlaw::Calls { first, count: self.flaws })
    }

    #[cold]
    fn record_flaw(&mut self, flaw: CallFlaw) {
        self.first_flaw.get_or_insert(flaw);
        self.flaws += 1;
    }
}
