//! The acknowledged write of each revision.

use rustc_hash::FxHashMap;

use ticketcd_history::Revision;
use ticketcd_history::call::CallId;

/// Revisions in a page. On a cluster that others use too, it may have only one that the run wrote.
const PAGE: Revision = 32;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Acknowledgement {
    pub(super) call: CallId,
    /// The hash of what its revision contains; 0 until that is known.
    pub(super) content: u64,
}

type Page = [Option<Acknowledgement>; PAGE as usize];

/// Acknowledged writes by their revisions. Revisions follow each other: those of a page are next to each other in memory, where a
/// table of millions would have each in another place.
#[derive(Default)]
pub(super) struct Acknowledgements(FxHashMap<Revision, Box<Page>>);

impl Acknowledgements {
    /// The write that was acknowledged with a revision, if one was.
    pub(super) fn at(&mut self, revision: Revision) -> &mut Option<Acknowledgement> {
        let page = self.0.entry(revision.div_euclid(PAGE)).or_insert_with(|| Box::new([None; PAGE as usize]));
        &mut page[revision.rem_euclid(PAGE) as usize]
    }

    /// All of them, in no order.
    pub(super) fn iter(&self) -> impl Iterator<Item = (Revision, Acknowledgement)> {
        self.0.iter().flat_map(|(number, page)| {
            let first = number * PAGE;
            (0..).zip(page.iter()).filter_map(move |(place, acknowledgements)| Some((first + place, (*acknowledgements)?)))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_write_is_found_by_its_revision() {
        let mut acknowledgements = Acknowledgements::default();
        let revisions = [2, 3, 31, 32, 33, 1_000_000_007, i64::MAX, i64::MIN, -1];
        let write = |sequence| Acknowledgement { call: CallId { worker: 1, sequence }, content: 0 };
        for (sequence, revision) in (0..).zip(revisions) {
            assert_eq!(acknowledgements.at(revision).replace(write(sequence)), None);
        }
        for (sequence, revision) in (0..).zip(revisions) {
            assert_eq!(*acknowledgements.at(revision), Some(write(sequence)));
            acknowledgements.at(revision).as_mut().unwrap().content = 7;
        }
        assert!(acknowledgements.at(4).is_none() && acknowledgements.at(1_000_000_006).is_none());
        let mut all: Vec<(Revision, u64)> =
            acknowledgements.iter().map(|(revision, acknowledgements)| (revision, acknowledgements.content)).collect();
        all.sort_unstable();
        let mut expected = revisions.map(|revision| (revision, 7));
        expected.sort_unstable();
        assert_eq!(all, expected);
    }
}
