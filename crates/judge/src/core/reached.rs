//! Tracks which revision a member or the cluster was known to have reached at each time.

use std::collections::VecDeque;

use crate::core::galloping::partition_point_from_end;
use ticketcd_history::{Nanos, Revision};

/// The revisions that a member or the whole cluster is known to have reached. Both the times and the revisions only increase.
pub(crate) struct Reached<Source = ()>(VecDeque<Mark<Source>>);

/// `source`, such as a response, showed at time `at` that `revision` had been reached.
#[derive(Clone, Copy)]
pub(crate) struct Mark<Source> {
    pub(crate) at: Nanos,
    pub(crate) revision: Revision,
    pub(crate) source: Source,
}

impl<Source> Default for Reached<Source> {
    fn default() -> Self {
        Self(VecDeque::new())
    }
}

impl<Source> Reached<Source> {
    /// Records that `revision` had been reached at time `at`, unless that or a higher revision is already known. A time that is out of
    /// order is moved up to the previous mark's time. That is safe, because a later time is a weaker claim.
    pub(crate) fn record(&mut self, at: Nanos, revision: Revision, source: Source) {
        match self.0.back() {
            None => self.0.push_back(Mark { at, revision, source }),
            Some(last) if revision > last.revision => self.0.push_back(Mark { at: at.max(last.at), revision, source }),
            Some(_) => {}
        }
    }

    /// The highest known revision, or 0 if none is known.
    pub(crate) fn newest(&self) -> Revision {
        self.0.back().map_or(0, |last| last.revision)
    }

    /// The mark of the highest revision that was known at or before time `at`.
    pub(crate) fn by(&self, at: Nanos) -> Option<&Mark<Source>> {
        self.0.get(partition_point_from_end(&self.0, self.0.len(), |mark| mark.at <= at).checked_sub(1)?)
    }

    /// The highest revision that was known at or before time `at`, or 0 if none was.
    pub(crate) fn revision_by(&self, at: Nanos) -> Revision {
        self.by(at).map_or(0, |mark| mark.revision)
    }

    /// The mark of the highest revision that was known strictly before time `at`. Events with equal times have no known order.
    pub(crate) fn before(&self, at: Nanos) -> Option<&Mark<Source>> {
        self.by(at.checked_sub(1)?)
    }

    /// The highest revision that was known strictly before time `at`, or 0 if none was.
    pub(crate) fn revision_before(&self, at: Nanos) -> Revision {
        self.before(at).map_or(0, |mark| mark.revision)
    }

    /// The earliest mark with a revision higher than `revision`.
    pub(crate) fn first_above(&self, revision: Revision) -> Option<&Mark<Source>> {
        self.0.get(partition_point_from_end(&self.0, self.0.len(), |mark| mark.revision <= revision))
    }

    /// Frees the marks that are only needed for questions about times before `at`.
    pub(crate) fn forget_before(&mut self, at: Nanos) {
        while self.0.get(1).is_some_and(|later| later.at < at) {
            self.0.pop_front();
        }
    }

    /// Forgets all but the last `count` marks.
    pub(crate) fn keep_last(&mut self, count: usize) {
        while self.0.len() > count {
            self.0.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_received_later_was_not_received_before() {
        let mut reached = Reached::default();
        // Responses are recorded out of order.
        for (at, revision) in [(10, 3), (30, 7), (20, 5), (40, 8), (25, 9)] {
            reached.record(at, revision, ());
        }
        assert_eq!([9, 10, 29, 30, 39, 40].map(|at| reached.revision_by(at)), [0, 3, 3, 7, 7, 9]);
        assert_eq!([0, 10, 11, 40, 41].map(|at| reached.revision_before(at)), [0, 0, 3, 7, 9]);
        assert_eq!(reached.newest(), 9);
    }
}
