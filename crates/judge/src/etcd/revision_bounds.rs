//! The revisions at which a call can have taken effect, for responses that do not state theirs: errors, and those of the lease service.
//!
//! It is no lower than any revision that a response carried before the call was sent, and no higher than that of any linearizable call
//! that was sent after it ended.

use std::collections::VecDeque;
use std::ops::RangeInclusive;

use crate::core::reached::Reached;
use ticketcd_history::call::Invoke;
use ticketcd_history::request::Response;
use ticketcd_history::{Nanos, Revision};

/// Revisions whose time is remembered. For a call that outlasts them the lower bound is 0.
const REMEMBERED: usize = 1 << 15;

/// Calls that wait for their upper bound, each with what is to be judged of it.
pub(super) struct RevisionBounds<Claim> {
    known: Reached,
    /// When each ended, and its lower bound.
    waiting: VecDeque<(Nanos, Revision, Claim)>,
}

impl<Claim> Default for RevisionBounds<Claim> {
    fn default() -> Self {
        Self { known: Reached::default(), waiting: VecDeque::new() }
    }
}

impl<Claim> RevisionBounds<Claim> {
    /// A response carried a revision.
    pub(super) fn record(&mut self, done: Nanos, revision: Revision) {
        if revision > self.known.newest() {
            self.known.record(done, revision, ());
            self.known.keep_last(REMEMBERED);
        }
    }

    pub(super) fn lowest(&self, invoke: &Invoke) -> Revision {
        self.known.revision_before(invoke.sent)
    }

    pub(super) fn wait(&mut self, invoke: &Invoke, done: Nanos, claim: Claim) {
        self.waiting.push_back((done, self.lowest(invoke), claim));
    }

    /// The next waiting call that this one bounds, with its revisions.
    pub(super) fn next_bounded_by(&mut self, invoke: &Invoke, response: &Response) -> Option<(RangeInclusive<Revision>, Claim)> {
        let (_, lowest, claim) = self.waiting.pop_front_if(|(done, ..)| *done < invoke.sent && invoke.request.is_linearizable())?;
        Some((lowest..=response.revision, claim))
    }
}
