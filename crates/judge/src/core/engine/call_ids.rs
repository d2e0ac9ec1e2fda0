//! Verifies that the calls of each worker are numbered 1, 2, 3, … up to the number in its last event.
//!
//! A run records them so. A history that was edited or merged may not, and checks would then attribute its bugs to etcd: a write
//! whose request is missing has no author, and a response that is joined with another request contradicts it.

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
    /// Whether it belongs to the load. A run waits for each of these; helpers, such as a barrier that times out, may be dropped.
    is_of_load: bool,
    is_closed: bool,
}

impl CallIds {
    pub(super) fn invoked(&mut self, invoke: &Invoke) {
        let CallId { worker, sequence } = invoke.id;
        let state = self.workers.entry(worker).or_default();
        let before = state.last;
        state.last = before.max(sequence);
        state.is_of_load |= invoke.purpose == Purpose::Purchase && !invoke.orders.is_empty();
        if sequence <= before {
            self.note(CallFlaw::Duplicate { worker, sequence });
        } else if sequence - before > 1 {
            self.note(CallFlaw::Missing { worker, first: before + 1, last: sequence - 1 });
        }
    }

    /// A response has no open request.
    pub(super) fn unmatched(&mut self, CallId { worker, sequence }: CallId) {
        self.note(CallFlaw::ResponseWithoutRequest { worker, sequence });
    }

    pub(super) fn closed(&mut self, &WorkerClosed { worker, last_sequence }: &WorkerClosed) {
        let state = self.workers.entry(worker).or_default();
        state.is_closed = true;
        let recorded = state.last;
        match recorded.cmp(&last_sequence) {
            Ordering::Less => self.note(CallFlaw::Missing { worker, first: recorded + 1, last: last_sequence }),
            Ordering::Greater => self.note(CallFlaw::BeyondEnd { worker, sequence: recorded, last: last_sequence }),
            Ordering::Equal => {}
        }
    }

    /// A worker finished an operation of the load.
    pub(super) fn operated(&mut self, worker: u32) {
        self.workers.entry(worker).or_default().is_of_load = true;
    }

    pub(super) fn abandoned(&mut self) {
        self.was_abandoned = true;
    }

    /// The run has ended by itself. A worker of the load without its last event may have lost any number of calls with it.
    pub(super) fn ended(&mut self) {
        if self.was_abandoned {
            return;
        }
        let unclosed = self.workers.iter().filter(|(_, state)| state.is_of_load && !state.is_closed);
        for (worker, last) in unclosed.map(|(worker, state)| (*worker, state.last)).sorted_unstable() {
            self.note(CallFlaw::NotClosed { worker, last });
        }
    }

    /// What is wrong with the calls so far.
    pub(super) fn flaw(&self) -> Option<RecordFlaw> {
        self.first_flaw.map(|first| RecordFlaw::Calls { first, count: self.flaws })
    }

    #[cold]
    fn note(&mut self, flaw: CallFlaw) {
        self.first_flaw.get_or_insert(flaw);
        self.flaws += 1;
    }
}
