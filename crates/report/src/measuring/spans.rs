//! An index of spans of time, which finds those near a moment without looking at the others. A week can have tens of thousands of faults.

use std::collections::{BTreeMap, BTreeSet};

use itertools::Itertools as _;
use ticketcd_history::Nanos;

/// The beginning and the number of each span, grouped by a limit on their length. One long span therefore doesn't widen the search among
/// all the short ones.
#[derive(Default)]
pub(crate) struct Spans(BTreeMap<Nanos, BTreeSet<(Nanos, usize)>>);

impl Spans {
    pub(crate) fn insert(&mut self, number: usize, (from, until): (Nanos, Nanos)) {
        self.group(from, until).insert((from, number));
    }

    pub(crate) fn remove(&mut self, number: usize, (from, until): (Nanos, Nanos)) {
        self.group(from, until).remove(&(from, number));
    }

    /// The numbers of all spans that overlap the time between two moments, and of a few that ended shortly before, in ascending order.
    pub(crate) fn near(&self, from: Nanos, until: Nanos) -> impl Iterator<Item = usize> {
        let near =
            self.0.iter().flat_map(|(length, spans)| spans.range((from.saturating_sub(*length).min(until), 0)..=(until, usize::MAX)));
        near.map(|(_, number)| *number).sorted_unstable()
    }

    fn group(&mut self, from: Nanos, until: Nanos) -> &mut BTreeSet<(Nanos, usize)> {
        self.0.entry(until.saturating_sub(from).checked_next_power_of_two().unwrap_or(Nanos::MAX)).or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_span_without_an_end_is_found_without_those_in_between() {
        let mut spans = Spans::default();
        spans.insert(0, (5, Nanos::MAX));
        (1..100).for_each(|number| spans.insert(number, (number as Nanos * 10, number as Nanos * 10 + 4)));
        assert_eq!(spans.near(504, 510).collect_vec(), [0, 50, 51]);
        spans.remove(0, (5, Nanos::MAX));
        assert_eq!(spans.near(505, 509).count(), 0);
    }
}
