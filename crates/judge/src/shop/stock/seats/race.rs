//! Counts the transactions that tried to buy one of the last five seats.
//!
//! Only the end shows which seats those are. So every seat keeps its claims until five more seats have been sold after it.

use std::collections::VecDeque;

use itertools::Itertools as _;
use rustc_hash::FxHashMap;
use ticketcd_history::Blob;
use ticketcd_history::call::{CallId, CallOutcome, Invoke, Return};

const LAST_SEATS: usize = 5;

#[derive(Default)]
pub(super) struct Race {
    /// By the key of the seat.
    claims: FxHashMap<Blob, Vec<CallId>>,
    last_sold: VecDeque<Blob>,
}

impl Race {
    pub(super) fn call<'call>(
        &mut self,
        invoke: &Invoke,
        returned: &Return,
        seats: impl Iterator<Item = &'call Blob>,
        is_sold: impl Fn(&Blob) -> bool,
    ) {
        // A transaction that was refused never took part, and one that ticketcd lost on purpose may not have.
        if matches!(returned.outcome, CallOutcome::Refused { .. }) || returned.outcome == CallOutcome::lost() {
            return;
        }
        for seat in seats.filter(|seat| self.last_sold.contains(seat) || !is_sold(seat)) {
            self.claims.entry(seat.clone()).or_default().push(invoke.id);
        }
    }

    pub(super) fn sold(&mut self, seat: Blob) {
        self.last_sold.retain(|earlier| *earlier != seat);
        self.last_sold.push_back(seat);
        if self.last_sold.len() > LAST_SEATS
            && let Some(earlier) = self.last_sold.pop_front()
        {
            self.claims.remove(&earlier);
        }
    }

    pub(super) fn transactions(&self) -> Option<u64> {
        let claims = self.last_sold.iter().filter_map(|seat| self.claims.get(seat)).flatten();
        (self.last_sold.len() == LAST_SEATS).then(|| claims.unique().count() as u64)
    }
}
