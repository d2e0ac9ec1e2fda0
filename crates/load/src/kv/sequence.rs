//! The key numbers of a load with `sequential_keys`.

use std::ops::Range;

/// Hands out consecutive numbers. The processes of a load take blocks of them in turn, so together they count as one process would.
pub(super) struct Sequence {
    /// As many numbers as a transaction needs.
    block_length: u64,
    next_block: u64,
    processes: u64,
    /// What is left of the block that single keys are taken from.
    singles: Range<u64>,
}

impl Sequence {
    pub(super) fn new(block_length: u32, position: usize, processes: usize) -> Self {
        Self { block_length: block_length.into(), next_block: position as u64, processes: processes as u64, singles: 0..0 }
    }

    /// The first of `count` new numbers. `count` is 1, or the length of a block.
    pub(super) fn take(&mut self, count: u32) -> u64 {
        if count > 1 {
            return self.take_block().start;
        }
        if self.singles.is_empty() {
            self.singles = self.take_block();
        }
        self.singles.next().unwrap_or_default()
    }

    fn take_block(&mut self) -> Range<u64> {
        let first = self.next_block * self.block_length;
        self.next_block += self.processes;
        first..first + self.block_length
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn processes_that_mix_puts_and_transactions_leave_no_gap_and_repeat_no_number() {
        let mut numbers = Vec::new();
        for (position, counts) in [[1, 1, 2, 2], [2, 1, 2, 1], [2, 2, 1, 1]].into_iter().enumerate() {
            let mut sequence = Sequence::new(2, position, 3);
            for count in counts {
                let first = sequence.take(count);
                numbers.extend(first..first + u64::from(count));
            }
        }
        numbers.sort_unstable();
        assert_eq!(numbers, Vec::from_iter(0..18));
    }
}
