//! Searches a sorted list from its end. Checks keep long lists in time order and nearly always look for one of the last entries. A binary
//! search would start far from that entry, with a cache miss at every step.

use std::ops::Index;

/// Like `slice::partition_point`, returns the number of leading entries for which `is_before` holds. The time is logarithmic in the
/// distance of that point from the end.
pub(crate) fn partition_point_from_end<List>(list: &List, length: usize, is_before: impl Fn(&List::Output) -> bool) -> usize
where
    List: Index<usize> + ?Sized,
{
    let (mut low, mut high) = (0, length);
    let mut step = 1;
    while low < high {
        // The step doubles until it would pass the middle of the remaining range. From then on this is a binary search.
        let probe = high - step.min((high - low).div_ceil(2));
        if is_before(&list[probe]) {
            low = probe + 1;
        } else {
            high = probe;
            step = step.saturating_mul(2);
        }
    }
    low
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn it_finds_every_point_in_few_steps() {
        for length in [0, 1, 2, 3, 7, 8, 9, 1_000] {
            let list: Vec<usize> = (0..length).collect();
            for point in 0..=length {
                let steps = Cell::new(0);
                let is_before = |entry: &usize| {
                    steps.set(steps.get() + 1);
                    *entry < point
                };
                assert_eq!(partition_point_from_end(&list, length, is_before), point);
                let behind = length - point;
                assert!(steps.get() <= 2 * (behind + 1).ilog2() + 2, "{} steps to {point} of {length}", steps.get());
            }
        }
    }
}
