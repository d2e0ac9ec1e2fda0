//! The counts that were last found to be right. Checking a count walks its whole range, and the fans who come after a sell-out ask for the
//! same count of the same hall again and again.

use rustc_hash::FxHashMap;
use ticketcd_history::request::{Range, RangeResponse};
use ticketcd_history::{Blob, Revision};

use super::response::View;

const RANGES_MAX: usize = 1_024;

/// The last right count of each range, by its first key. The state at a revision never changes, so the same response is right again.
#[derive(Default)]
pub(super) struct RightCounts(FxHashMap<Blob, Count>);

struct Count {
    range: Range,
    revision: Revision,
    found: RangeResponse,
}

impl RightCounts {
    pub(super) fn contains(&self, range: &Range, found: &RangeResponse, view: View<'_>) -> bool {
        let is_same = |known: &Count| known.revision == view.revision && known.range == *range && known.found == *found;
        is_plain_count(range, view) && self.0.get(&range.key).is_some_and(is_same)
    }

    pub(super) fn add(&mut self, range: &Range, found: &RangeResponse, view: View<'_>) {
        if !is_plain_count(range, view) {
            return;
        }
        if self.0.len() >= RANGES_MAX {
            self.0.clear();
        }
        self.0.insert(range.key.clone(), Count { range: range.clone(), revision: view.revision, found: found.clone() });
    }
}

/// A count within a transaction that writes may see only a part of its revision.
fn is_plain_count(range: &Range, view: View<'_>) -> bool {
    range.count_only && view.own_writes.is_none()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_response_to_the_same_count_at_the_same_revision_is_known() {
        let range = Range { key: "a".into(), range_end: "c".into(), count_only: true, ..Range::default() };
        let shorter = Range { range_end: "b".into(), ..range.clone() };
        let found = |count| RangeResponse { kvs: Vec::new(), more: false, count };
        let mut counts = RightCounts::default();
        counts.add(&range, &found(2), View::at(5));
        assert!(counts.contains(&range, &found(2), View::at(5)));
        assert!(!counts.contains(&range, &found(3), View::at(5)));
        assert!(!counts.contains(&range, &found(2), View::at(6)));
        assert!(!counts.contains(&shorter, &found(2), View::at(5)));
        assert!(!counts.contains(&range, &found(2), View { revision: 5, own_writes: Some(&[]) }));
    }
}
