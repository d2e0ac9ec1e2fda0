//! The sets of operations that the search has tried, in little memory.

const BITS: usize = 64;

/// The set of operations that have been placed. Operations with a response are numbered apart from those without: the former are
/// nearly always a prefix of the history with few gaps, of which only the words from the first gap on are remembered.
pub(super) struct Placed {
    words: Vec<u64>,
    /// The first word of operations with a response.
    first_response_word: usize,
    /// Words from there on and before this one are full.
    full: usize,
    /// Words from this one on are empty.
    empty_from: usize,
}

impl Placed {
    pub(super) fn new(responded: usize, without_response: usize) -> Self {
        let first_response_word = without_response.div_ceil(BITS);
        let words = vec![0; first_response_word + responded.div_ceil(BITS)];
        Self { words, first_response_word, full: first_response_word, empty_from: first_response_word }
    }

    fn word_of(&self, has_response: bool, number: usize) -> usize {
        number / BITS + if has_response { self.first_response_word } else { 0 }
    }

    pub(super) fn contains(&self, has_response: bool, number: usize) -> bool {
        self.words[self.word_of(has_response, number)] & (1 << (number % BITS)) != 0
    }

    pub(super) fn insert(&mut self, has_response: bool, number: usize) {
        let word = self.word_of(has_response, number);
        self.words[word] |= 1 << (number % BITS);
        self.empty_from = self.empty_from.max(word + 1);
        while self.words.get(self.full) == Some(&u64::MAX) {
            self.full += 1;
        }
    }

    pub(super) fn remove(&mut self, has_response: bool, number: usize) {
        let word = self.word_of(has_response, number);
        self.words[word] &= !(1 << (number % BITS));
        self.full = if has_response { self.full.min(word) } else { self.full };
        while self.empty_from > self.first_response_word && self.words[self.empty_from - 1] == 0 {
            self.empty_from -= 1;
        }
    }

    /// The set in few machine words. Different sets have different words.
    pub(super) fn words(&self) -> Box<[u64]> {
        let (without_response, window) = (&self.words[..self.first_response_word], &self.words[self.full..self.empty_from.max(self.full)]);
        [&[self.full as u64][..], without_response, window].concat().into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn different_sets_have_different_words() {
        let mut seen = std::collections::HashSet::new();
        for first in 0..200 {
            let mut placed = Placed::new(200, 3);
            (0..first).for_each(|number| placed.insert(true, number));
            assert!(seen.insert(placed.words()), "{first}");
            for gap in [130, 199] {
                if gap > first {
                    placed.insert(true, gap);
                    assert!(seen.insert(placed.words()), "{first} and {gap}");
                    placed.remove(true, gap);
                }
            }
            placed.insert(false, 1);
            assert!(seen.insert(placed.words()));
        }
    }

    #[test]
    fn what_is_removed_leaves_no_trace() {
        let mut placed = Placed::new(200, 3);
        (0..100).for_each(|number| placed.insert(true, number));
        let before = placed.words();
        (100..200).for_each(|number| placed.insert(true, number));
        (100..200).rev().for_each(|number| placed.remove(true, number));
        assert_eq!(placed.words(), before);
    }
}
