//! Revisions that were known to be reached, and since when.

use std::collections::VecDeque;

use crate::core::galloping::partition_point_from_end;
use ticketcd_history::{Nanos, Revision};

/// Revisions that a member, or the whole cluster, is known to have reached, each with the moment from which on and with what showed it. Both
/// only increase.
pub(crate) struct Reached<Source = ()>(VecDeque<Mark<Source>>);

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
    /// Notes a revision, unless one as high is known. What is recorded out of order counts from the time of the one before it: that only
    /// lowers what is known at a time.
    pub(crate) fn note(&mut self, at: Nanos, revision: Revision, source: Source) {
        let last = self.0.back().map_or((0, 0), |last| (last.at, last.revision));
        if self.0.is_empty() || revision > last.1 {
            self.0.push_back(Mark { at: at.max(last.0), revision, source });
        }
    }

    /// The highest revision that is known.
    pub(crate) fn newest(&self) -> Revision {
        self.0.back().map_or(0, |last| last.revision)
    }

    /// The highest revision that was known by a time.
    pub(crate) fn by(&self, at: Nanos) -> Option<&Mark<Source>> {
        self.0.get(partition_point_from_end(&self.0, self.0.len(), |mark| mark.at <= at).checked_sub(1)?)
    }

    /// The same, without what showed it; 0 if none was known.
    pub(crate) fn revision_by(&self, at: Nanos) -> Revision {
        self.by(at).map_or(0, |mark| mark.revision)
    }

    /// The highest revision that was known before a time. Of two things at the same time, neither is known to come first.
    pub(crate) fn before(&self, at: Nanos) -> Option<&Mark<Source>> {
        self.by(at.checked_sub(1)?)
    }

    /// The same, without what showed it; 0 if none was known.
    pub(crate) fn revision_before(&self, at: Nanos) -> Revision {
        self.before(at).map_or(0, |mark| mark.revision)
    }

    pub(crate) fn first_above(&self, revision: Revision) -> Option<&Mark<Source>> {
        self.0.get(partition_point_from_end(&self.0, self.0.len(), |mark| mark.revision <= revision))
    }

    /// Forgets what was known before a time.
    pub(crate) fn forget_before(&mut self, at: Nanos) {
        while self.0.get(1).is_some_and(|later| later.at < at) {
            self.0.pop_front();
        }
    }

    /// Forgets all but the last so many revisions.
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
            reached.note(at, revision, ());
        }
        assert_eq!([9, 10, 29, 30, 39, 40].map(|at| reached.revision_by(at)), [0, 3, 3, 7, 7, 9]);
        assert_eq!([0, 10, 11, 40, 41].map(|at| reached.revision_before(at)), [0, 0, 3, 7, 9]);
        assert_eq!(reached.newest(), 9);
    }
}
